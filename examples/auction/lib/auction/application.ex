# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Application do
  @moduledoc false
  use Application

  # Lots and accounts are not listed here: their first call starts them.
  @impl true
  def start(_type, _args) do
    watchers = %{id: :watchers, start: {:pg, :start_link, [Auction.Watchers]}}
    Supervisor.start_link([watchers], strategy: :one_for_one)
  end
end
