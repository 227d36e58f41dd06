# SPDX-License-Identifier: Apache-2.0
defmodule Shop do
  @moduledoc "Orders that wait for a payment and an approval. Each order is a `Quorate.Server`."
  alias Shop.Order

  # The order recognizes a repeated request, so these calls are retried across a failover.
  @retry [idempotent: true, timeout: 15_000]

  @doc "Places an order, and starts its payment."
  def place(order, cents) when is_integer(cents) and cents > 0,
    do: Order.call!(order, {:place, cents}, @retry)

  @doc "For the webhook of the payment provider, which may deliver each event several times."
  def payment_webhook(order, outcome) when outcome in [:paid, :declined],
    do: Order.call!(order, {:answer, :payment, outcome}, @retry)

  @doc "For the buttons of the person who approves orders. The first decision counts."
  def decide(order, decision) when decision in [:approved, :rejected],
    do: Order.call!(order, {:answer, :approval, decision}, @retry)

  @doc "Returns `:open`, `:shipped` or `{:canceled, reason}`."
  def status(order), do: Order.peek!(order).status
end
