# SPDX-License-Identifier: Apache-2.0
# The application of dashboard_servers_SUITE.
defmodule Shop.Cart do
  use Quorate.Server, history: true

  @derive {Inspect, except: [:card]}
  defstruct items: [], card: "hidden-field"

  def init(_key), do: {:ok, %__MODULE__{}}

  # Only load/2 makes the struct that hides the card.
  def save(cart), do: {cart.items, cart.card}

  def load(1, {items, card}) do
    if Application.get_env(:shop, :loads_fail), do: raise(card)
    %__MODULE__{items: items, card: card}
  end

  def handle_call(:count, _from, cart), do: {:reply, length(cart.items), cart}

  def handle_call({:add, item}, _from, cart),
    do: {:reply, :ok, update_in(cart.items, &[item | &1])}

  def handle_call({:act, actions}, _from, cart), do: {:reply, :ok, cart, actions}
  def handle_call({:wait, ms}, _from, cart), do: {:reply, Process.sleep(ms), cart}
  def handle_call({:pay, field}, _from, cart), do: {:reply, total(cart, field), cart}

  def handle_cast({:gift, :card}, cart), do: {:noreply, cart}

  def handle_timer(:remind, text, _cart), do: raise(text)
  def handle_timer(_name, _payload, cart), do: {:noreply, cart}

  def handle_async(_name, _result, cart), do: {:noreply, cart}

  defp total(cart, field), do: length(cart.items) - Map.fetch!(cart, field)
end
