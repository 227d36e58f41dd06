# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Lot do
  @moduledoc "One lot: `:open`, then `:sold`, or `:unsold` without a bid."
  use Quorate.Server, sleep_after: :timer.minutes(1)

  defstruct [:key, :title, :minimum, :bidder, :price, status: :new]

  @impl true
  def init(key), do: {:ok, %__MODULE__{key: key}}

  @impl true
  def handle_call({:open, title, minimum}, _from, %{status: :new} = lot),
    do: {:reply, :ok, %{lot | title: title, minimum: minimum, status: :open}}

  def handle_call({:bid, bidder, amount}, _from, %{status: :open} = lot) do
    least = if lot.price, do: lot.price + 1, else: lot.minimum

    if amount >= least,
      do: {:reply, :ok, %{lot | bidder: bidder, price: amount}},
      else: {:reply, {:error, {:at_least, least}}, lot}
  end

  def handle_call(:close, _from, %{status: :open, bidder: nil} = lot),
    do: {:reply, :ok, %{lot | status: :unsold}}

  # The bill is saved in the same write as the sale.
  def handle_call(:close, _from, %{status: :open} = lot) do
    bill = {:send, {Auction.Account, lot.bidder}, {:bill, lot.key, lot.price}}
    {:reply, :ok, %{lot | status: :sold}, [bill]}
  end

  def handle_call(_request, _from, lot), do: {:reply, {:error, {:status, lot.status}}, lot}
end
