# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Account do
  @moduledoc "The invoices of one bidder."
  use Quorate.Server

  @impl true
  def init(_bidder), do: {:ok, %{}}

  # A lot may bill more than once, at any later time. The key makes that harmless.
  @impl true
  def handle_call({:bill, lot, price}, _from, invoices),
    do: {:reply, :ok, Map.put(invoices, lot, price)}

  def handle_call(:invoices, _from, invoices), do: {:reply, invoices, invoices}
end
