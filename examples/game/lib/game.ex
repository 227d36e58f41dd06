# SPDX-License-Identifier: Apache-2.0
defmodule Game do
  @moduledoc "The lobby. Players take turns to remove up to three matches; the last match wins."

  alias Quorate.Tree.Registry

  def open(room, options \\ []) do
    Quorate.ensure_sandbox("room:" <> room, {Game.Room, {room, options}}, tree: [save_calls: true])
  end

  def close(room), do: Quorate.stop_sandbox("room:" <> room)

  def rooms,
    do:
      for(
        %{id: "room:" <> room} <- Quorate.sandboxes(prefix: "room:", consistency: :linearizable),
        do: room
      )

  def open?(room), do: Registry.lookup(Game.Names, {room, :table}) != []

  def name(room, part), do: {:via, Registry, {Game.Names, {room, part}}}

  def registry,
    do: {Registry, keys: :unique, name: Game.Names, sandbox_id: &("room:" <> elem(&1, 0))}
end
