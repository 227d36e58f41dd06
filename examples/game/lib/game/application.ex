# SPDX-License-Identifier: Apache-2.0
defmodule Game.Application do
  @moduledoc false
  use Application

  @impl true
  def start(_type, _args), do: Supervisor.start_link(Game.children(), strategy: :one_for_one)
end
