# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Account do
  @moduledoc "The invoices of one bidder."
  use Quorate.Server

  @impl true
  def init(_bidder), do: {:ok, %{}}

  @impl true
  def handle_cast({:bill, lot, price}, invoices), do: {:noreply, Map.put(invoices, lot, price)}

  @impl true
  def handle_call(:invoices, _from, invoices), do: {:reply, invoices, invoices}
end
