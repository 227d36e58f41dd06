# SPDX-License-Identifier: Apache-2.0
defmodule Game.Table do
  @moduledoc "The game of one room. Each process that has joined gets `{:table, view}` on changes."
  use GenServer

  def start_link(rules), do: GenServer.start_link(__MODULE__, rules, name: name(rules.room))
  def join(room, player), do: GenServer.call(name(room), {:join, player}, 15_000)
  def take(room, player, count), do: GenServer.call(name(room), {:take, player, count})
  def view(room), do: GenServer.call(name(room), :view)

  defp name(room), do: Game.name(room, :table)

  @impl true
  def init(rules) do
    # The first of `seats` has the turn.
    table = %{rules: rules, matches: rules.matches, seats: [], online: %{}, turn: nil, grace: nil}
    {:ok, close_if_empty(table)}
  end

  @impl true
  def handle_call({:join, player}, {pid, _}, table) do
    table = close_if_empty(put_in(table.online[Process.monitor(pid)], {player, pid}))

    case table.seats do
      [] -> {:reply, :ok, begin_turn(table, [player, :bot])}
      seats -> {:reply, :ok, publish(%{table | seats: Enum.uniq(seats ++ [player])})}
    end
  end

  def handle_call({:take, player, count}, _from, %{seats: [player | _]} = table) do
    if count in 1..min(3, table.matches),
      do: {:reply, :ok, table |> remove(player, count) |> next_turn()},
      else: {:reply, {:error, :bad_count}, table}
  end

  def handle_call({:take, _, _}, _from, table), do: {:reply, {:error, :not_your_turn}, table}
  def handle_call(:view, _from, table), do: {:reply, to_view(table), table}

  # A player keeps the seat, because a page that has lost its node comes back.
  @impl true
  def handle_info({:DOWN, monitor, :process, _, _}, table),
    do: {:noreply, publish(close_if_empty(%{table | online: Map.delete(table.online, monitor)}))}

  def handle_info({:timeout, timer, :turn}, %{turn: timer} = table) do
    Game.Chat.say(table.rules.room, :table, "#{hd(table.seats)} ran out of time")
    {:noreply, next_turn(table)}
  end

  def handle_info({:timeout, timer, :grace}, %{grace: timer} = table) do
    Task.start(Game, :close, [table.rules.room])
    {:noreply, close_if_empty(table)}
  end

  def handle_info({:timeout, _canceled, _}, table), do: {:noreply, table}

  defp remove(%{matches: last} = table, player, last) do
    Game.Chat.say(table.rules.room, :table, "#{player} wins")
    %{table | matches: table.rules.matches}
  end

  defp remove(table, _, count), do: %{table | matches: table.matches - count}

  defp next_turn(%{seats: [done | others]} = table), do: begin_turn(table, others ++ [done])

  defp begin_turn(table, seats) do
    if table.turn, do: Process.cancel_timer(table.turn)
    if hd(seats) == :bot, do: Game.Bot.your_turn(table.rules.room, table.matches)

    publish(%{table | seats: seats, turn: :erlang.start_timer(table.rules.turn_ms, self(), :turn)})
  end

  defp close_if_empty(table) do
    if table.grace, do: Process.cancel_timer(table.grace)
    grace = if table.online == %{}, do: :erlang.start_timer(table.rules.grace_ms, self(), :grace)
    %{table | grace: grace}
  end

  defp publish(table) do
    pids = for {_, {_, pid}} <- table.online, uniq: true, do: pid
    for pid <- pids, do: send(pid, {:table, to_view(table)})
    table
  end

  defp to_view(table) do
    online = for {_, {player, _}} <- table.online, uniq: true, do: player
    %{matches: table.matches, turn: List.first(table.seats), online: Enum.sort(online)}
  end
end
