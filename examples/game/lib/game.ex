# SPDX-License-Identifier: Apache-2.0
defmodule Game do
  @moduledoc "The lobby. Players take turns to remove up to three matches; the last match wins."

  alias Quorate.Supervisor, as: DynamicSupervisor
  alias Quorate.Tree.Registry

  def children do
    [
      {Registry, keys: :unique, name: Game.Names, prefix: "room:", sandbox_id: &elem(&1, 0)},
      {DynamicSupervisor, name: Game.Rooms, registry: Game.Names, key: &{elem(&1, 0), :room}}
    ]
  end

  def open(room, options \\ []),
    do: DynamicSupervisor.start_child(Game.Rooms, {Game.Room, {room, options}})

  def close(room) do
    case Registry.lookup(Game.Names, {room, :room}) do
      [{pid, _}] -> DynamicSupervisor.terminate_child(Game.Rooms, pid)
      [] -> {:error, :not_found}
    end
  end

  def rooms, do: DynamicSupervisor.child_ids(Game.Rooms)

  def open?(room), do: GenServer.whereis(name(room, :table)) != nil

  def name(room, part), do: {:via, Registry, {Game.Names, {room, part}}}
end
