# SPDX-License-Identifier: Apache-2.0
defmodule GameTest do
  # These tests also pass without Quorate.
  use ExUnit.Case

  alias Game.{Chat, Player, Room, Table}

  @moduletag :capture_log

  test "a chat keeps its lines" do
    start_supervised!({Chat, "red"})
    Chat.say("red", "ann", "hello")
    assert Chat.lines("red") == [{"ann", "hello"}]
  end

  test "the bot answers a move" do
    start_supervised!({Room, {"red", think_ms: 0}})
    :ok = Table.join("red", "ann")
    assert Table.take("red", "ann", 4) == {:error, :bad_count}
    :ok = Table.take("red", "ann", 2)
    assert_receive {:table, %{turn: "ann", matches: 16}}
  end

  test "a player joins again after a lost connection, and gets each view once" do
    start_supervised!({Room, {"red", []}})
    player = start_supervised!({Player, {"red", "ann", self()}})
    assert_receive {:table, %{online: ["ann"]}}
    send(player, {:nodedown, :other@host})
    assert_receive {:table, %{online: ["ann"]}}

    :ok = Table.take("red", "ann", 2)
    assert_receive {:table, view}
    assert view.matches == 19
  end

  test "the lobby opens, lists and closes rooms" do
    {:ok, pid} = Game.open("blue")
    assert Game.open("blue") == {:error, {:already_started, pid}}
    assert GenServer.whereis(Game.name("blue", :room)) == pid
    assert "blue" in Game.rooms()

    assert Game.close("blue") == :ok
    refute Process.alive?(pid)
    assert Game.close("blue") == {:error, :not_found}
  end

  test "an empty room closes" do
    {:ok, pid} = Game.open("green", grace_ms: 200)
    monitor = Process.monitor(pid)

    assert_receive {:DOWN, ^monitor, _, _, _}
    refute Game.open?("green")
  end
end
