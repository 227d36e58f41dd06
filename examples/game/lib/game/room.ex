# SPDX-License-Identifier: Apache-2.0
defmodule Game.Room do
  @moduledoc "The supervision tree of one room."
  use Supervisor

  @defaults %{matches: 21, turn_ms: 30_000, think_ms: 1000, grace_ms: 60_000}

  def start_link({room, options}) do
    rules = Enum.into([room: room] ++ options, @defaults)
    Supervisor.start_link(__MODULE__, rules, name: Game.name(room, :room))
  end

  @impl true
  def init(rules) do
    children = [{Game.Chat, rules.room}, {Game.Bot, rules}, {Game.Table, rules}]
    Supervisor.init(children, strategy: :one_for_one)
  end
end
