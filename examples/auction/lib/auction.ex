# SPDX-License-Identifier: Apache-2.0
defmodule Auction do
  @moduledoc """
  An auction house. Each lot and each account is a `Quorate.Server`, so bids on one lot are decided
  one after another, on whichever node they arrive, and an accepted bid survives the loss of a node.
  """
  alias Auction.{Account, Lot}

  # Long enough for a failover.
  @timeout 15_000

  @doc "Opens a lot."
  def open(lot, title, minimum) when is_integer(minimum) and minimum > 0,
    do: Lot.call!(lot, {:open, title, minimum}, request_id: true, timeout: @timeout)

  @doc """
  Bids on a lot. A form that may be submitted twice passes an id from
  `Quorate.Server.request_id/0`, and gets the same answer both times.
  """
  def bid(lot, bidder, amount, id \\ true) when is_binary(bidder) and is_integer(amount),
    do: Lot.call!(lot, {:bid, bidder, amount}, request_id: id, timeout: @timeout)

  @doc "Closes a lot. The highest bidder is billed in the background, exactly once."
  def close(lot), do: Lot.call!(lot, :close, request_id: true, timeout: @timeout)

  @doc "Lists the lots, without waking them."
  def lots, do: for({_key, lot} <- Quorate.Server.stream(Lot), do: lot)

  @doc "Returns the prices of the lots that a bidder has won."
  def invoices(bidder), do: Account.call!(bidder, :invoices, @timeout)

  @doc "Returns a lot, and sends the calling process its saved changes, on any node."
  def watch(lot), do: Quorate.Server.subscribe({Lot, lot}, @timeout)
end
