# SPDX-License-Identifier: Apache-2.0
defmodule Game.Chat do
  @moduledoc "The last lines of a room's chat, in an ETS table."
  use GenServer

  @kept 100

  def start_link(room), do: GenServer.start_link(__MODULE__, nil, name: Game.name(room, :chat))
  def say(room, who, text), do: GenServer.call(Game.name(room, :chat), {:say, who, text})
  def lines(room), do: GenServer.call(Game.name(room, :chat), :lines)

  @impl true
  def init(nil), do: {:ok, {:ets.new(:lines, [:ordered_set]), 0}}

  @impl true
  def handle_call({:say, who, text}, _from, {table, count}) do
    :ets.insert(table, {count, who, text})
    :ets.delete(table, count - @kept)
    {:reply, :ok, {table, count + 1}}
  end

  def handle_call(:lines, _from, {table, _} = state),
    do: {:reply, for({_, who, text} <- :ets.tab2list(table), do: {who, text}), state}
end
