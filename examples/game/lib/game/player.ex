# SPDX-License-Identifier: Apache-2.0
defmodule Game.Player do
  @moduledoc "Stands in for a player's page, and passes the views of the table on to a process."
  use GenServer

  def start_link({room, name, screen}),
    do: GenServer.start_link(__MODULE__, %{room: room, name: name, screen: screen})

  @impl true
  def init(player) do
    :ok = :net_kernel.monitor_nodes(true)
    {:ok, join(player)}
  end

  # A room takes a closed connection for the exit of its players on the other side.
  @impl true
  def handle_info({:nodedown, _}, player), do: {:noreply, join(player)}
  def handle_info({:nodeup, _}, player), do: {:noreply, player}

  def handle_info({:table, _} = view, player) do
    send(player.screen, view)
    {:noreply, player}
  end

  defp join(player) do
    :ok = Game.Table.join(player.room, player.name)
    player
  end
end
