# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Lot do
  @moduledoc "One lot: `:open`, then `:billing` and `:sold`, or `:unsold` without a bid."
  use Quorate.Server, sleep_after: :timer.minutes(1)

  defstruct [:key, :title, :minimum, :bidder, :price, status: :new]

  @impl true
  def init(key), do: {:ok, %__MODULE__{key: key}}

  # A crash or a move has cancelled the task that bills the winner.
  @impl true
  def resume(%{status: :billing} = lot, _context), do: {:ok, lot, [bill(lot)]}
  def resume(lot, _context), do: {:ok, lot}

  @impl true
  def handle_call(:get, _from, %{status: :new} = lot), do: {:reply, nil, lot}
  def handle_call(:get, _from, lot), do: {:reply, lot, lot}

  def handle_call({:open, title, minimum}, _from, %{status: :new} = lot),
    do: changed(%{lot | title: title, minimum: minimum, status: :open})

  def handle_call({:bid, bidder, amount}, _from, %{status: :open} = lot) do
    least = if lot.price, do: lot.price + 1, else: lot.minimum

    if amount >= least,
      do: changed(%{lot | bidder: bidder, price: amount}),
      else: {:reply, {:error, {:at_least, least}}, lot}
  end

  def handle_call(:close, _from, %{status: :open, bidder: nil} = lot),
    do: changed(%{lot | status: :unsold})

  def handle_call(:close, _from, %{status: :open} = lot),
    do: changed(%{lot | status: :billing}, [bill(lot)])

  def handle_call(_request, _from, lot), do: {:reply, {:error, {:status, lot.status}}, lot}

  @impl true
  def handle_async(:bill, {:ok, :ok}, lot) do
    lot = %{lot | status: :sold}
    {:noreply, lot, [announce(lot)]}
  end

  def handle_async(:bill, {:exit, _reason}, lot), do: {:noreply, lot, [bill(lot, 1000)]}

  defp changed(lot, actions \\ []), do: {:reply, :ok, lot, [announce(lot) | actions]}

  defp announce(lot) do
    watchers = fn -> :pg.get_members(Auction.Watchers, lot.key) end
    {:after_save, fn -> Enum.each(watchers.(), &send(&1, {:lot, lot})) end}
  end

  defp bill(lot, delay \\ 0) do
    {:async, :bill,
     fn ->
       Process.sleep(delay)
       Auction.Account.call!(lot.bidder, {:bill, lot.key, lot.price})
     end}
  end
end
