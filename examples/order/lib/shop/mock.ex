# SPDX-License-Identifier: Apache-2.0
defmodule Shop.Mock do
  @moduledoc """
  In place of your clients for payments, suppliers, shipping and mail. Like real providers, it
  carries out each idempotency key once. It keeps the effects in memory.
  """
  use Application

  @impl true
  def start(_type, _args), do: Agent.start_link(fn -> %{} end, name: __MODULE__)

  def charge!(order, cents, key), do: record(order, key, {:charge, cents})
  def mail!(order, text, key), do: record(order, key, {:mail, text})
  def ship!(order, key), do: record(order, key, :shipment)

  # No wheels fit a bicycle of 10,000 or more.
  def reserve!(_order, :wheels, cents, _key) when cents >= 1_000_000, do: :sold_out

  def reserve!(order, supplier, _cents, key),
    do: with(:ok <- record(order, key, {:reservation, supplier}), do: :reserved)

  # A request with this key that arrives afterwards has no effect either.
  def undo!(order, key), do: update(order, &Map.put(&1, key, :undone))

  @doc "Returns what is in effect for an order, sorted."
  def effects(order) do
    id = id(order)
    effects = Agent.get(__MODULE__, &Map.get(&1, id, %{}))
    Enum.sort(for {_key, effect} <- effects, effect != :undone, do: effect)
  end

  defp record(order, key, effect), do: update(order, &Map.put_new(&1, key, effect))

  defp update(order, change) do
    id = id(order)
    Agent.update(__MODULE__, &Map.put(&1, id, change.(Map.get(&1, id, %{}))))
  end

  # Each test has ids of its own.
  defp id(order), do: Quorate.Server.id({Shop.Order, order})
end
