# SPDX-License-Identifier: Apache-2.0
defmodule Game.DurabilityTest do
  use Quorate.Case, async: true, delete_trees: true, strict_trees: true

  alias Game.{Chat, Table}

  @moduletag :capture_log

  # Tests share the ids of trees, so each has a room of its own.
  setup do
    %{room: "#{System.unique_integer([:positive])}"}
  end

  test "all of a room is carried", %{room: room} do
    play = fn _root ->
      :ok = Table.join(room, "ann")
      :ok = Table.take(room, "ann", 2)
      Chat.say(room, "ann", "hello")
    end

    # The first player has canceled the timer that closes an empty room, and it should stay so.
    assert {:ok, %{not_carried: [], hints: [%{reason: :timer_stays_ended}]}} =
             Quorate.Tree.check({Game.Room, {room, think_ms: 20_000}}, [], play)
  end

  test "a move, the chat and the bot's thinking outlive a crash", %{room: room} do
    {:ok, _} = Game.open(room, think_ms: 200)
    assert room in Game.rooms()
    Chat.say(room, "ann", "good luck")
    assert Chat.lines(room) == [{"ann", "good luck"}]
    :ok = Table.join(room, "ann")
    :ok = Table.take(room, "ann", 2)
    crash!(Game.Rooms, room)

    assert_receive {:table, %{turn: "ann", matches: 16}}
    assert Chat.lines(room) == [{"ann", "good luck"}]
  end

  test "the turn timer ends a turn after a crash", %{room: room} do
    {:ok, _} = Game.open(room, turn_ms: 200)
    :ok = Table.join(room, "ann")
    crash!(Game.Rooms, room)

    assert_receive {:table, %{turn: :bot, matches: 21}}
  end

  test "the room still watches its players after a crash", %{room: room} do
    {:ok, _} = Game.open(room)
    {:ok, bob} = Agent.start(fn -> Table.join(room, "bob") end)
    :ok = Table.join(room, "ann")
    crash!(Game.Rooms, room)
    assert Table.view(room).online == ["ann", "bob"]
    Process.exit(bob, :kill)

    assert_receive {:table, %{online: ["ann"]}}
  end
end
