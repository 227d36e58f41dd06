# SPDX-License-Identifier: Apache-2.0
defmodule Game.Bot do
  @moduledoc "Plays in each room, after thinking for a moment."
  use GenServer

  def start_link(rules),
    do: GenServer.start_link(__MODULE__, rules, name: Game.name(rules.room, :bot))

  def your_turn(room, matches), do: GenServer.cast(Game.name(room, :bot), {:your_turn, matches})

  @impl true
  def init(rules), do: {:ok, rules}

  @impl true
  def handle_cast({:your_turn, matches}, rules) do
    Process.send_after(self(), {:take, max(rem(matches, 4), 1)}, rules.think_ms)
    {:noreply, rules}
  end

  @impl true
  def handle_info({:take, count}, rules) do
    Game.Table.take(rules.room, :bot, count)
    {:noreply, rules}
  end
end
