# SPDX-License-Identifier: Apache-2.0
# The application of dashboard_jobs_SUITE.
defmodule Shop.Card do
  @derive {Inspect, except: [:number]}
  defstruct number: "hidden-field"
end

defmodule Shop.Checkout do
  use Quorate.Server, timeline: true, on_failure: :keep
  alias Quorate.Server

  def init(_key), do: {:ok, {:new, %Shop.Card{}}}
  def save({status, card}), do: {status, card.number}
  def load(1, {status, number}), do: {status, %Shop.Card{number: number}}
  def handle_call(actions, _from, {_, card}), do: {:reply, :ok, {:open, card}, actions}
  def handle_async(_name, {:ok, status}, {_, card}), do: {:noreply, {status, card}}
  def handle_timer(_name, _payload, state), do: {:noreply, state}

  def run(address) do
    Server.step({:reserve, address}, fn -> Process.sleep(200) end)

    Server.step(:charge, fn ->
      Process.sleep(400)
      Server.job().run > 1 or raise "the bank has declined\e[2J the card"
      %{id: "ch_3Nq8", card: %Shop.Card{}}
    end)

    {:ok, _} = Server.await(:approval, timeout: :timer.hours(72))
    Server.step(:ship, fn -> Process.sleep(300) && :shipped end)
  end
end

defmodule Shop.Order do
  use Quorate.Server, on_failure: :keep
  alias Quorate.Server

  def init(_key), do: {:ok, :new}
  def save(state), do: state

  def load(1, state),
    do: if(Application.get_env(:shop, :loads_fail), do: raise("in-the-state"), else: state)

  def handle_call({:act, actions}, _from, _state), do: {:reply, :ok, :placed, actions}
  def handle_call(:get, _from, state), do: {:reply, state, state}
  def handle_timer(_name, _payload, state), do: {:noreply, state}

  def handle_async(:receipt, _, state),
    do: if(Application.get_env(:shop, :fixed), do: {:noreply, state}, else: raise("a bug"))

  def handle_async(_name, {:ok, result}, _state), do: {:noreply, result}
  def handle_async(_name, {:exit, _}, _state), do: {:noreply, :refunded}

  # Returns the run that has charged the card.
  def fulfil(address, _card) do
    charged = Server.step(:charge, fn -> Server.job().run end)
    Server.step({:reserve, address}, fn -> :ok end)
    Application.get_env(:shop, :fixed) || raise ArgumentError, "no such address: #{address}"
    {:shipped, charged}
  end

  def bill(address) do
    Server.step({:charge, 1}, fn -> {:ok, %{id: "ch_3Nq8", cents: 1250, card: %Shop.Card{}}} end)
    {:ok, zip} = Server.await(:zip)
    Server.step(:ship, fn -> raise "no zip code #{zip} for #{address}" end, save_error: true)
  end

  def approve, do: Server.await(:approval, timeout: :timer.hours(72))
  def cool_off, do: Server.sleep(:cool_off, :timer.hours(24))

  def notify(fields), do: Map.fetch!(fields, :email)
end
