# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Mode do
  @moduledoc "What EVICT=1, STORE=postgres and ISOLATION=1 change."
  alias AgentChaos.{Ledger, Nodes, Store}

  # At compile time, because an isolated server has no environment.
  @modes %{
    "EVICT=1" => System.get_env("EVICT") == "1",
    "STORE=postgres" => System.get_env("QUORATE_TEST_STORE") == "postgres",
    "ISOLATION=1" => System.get_env("ISOLATION") == "1"
  }

  @policy [
    priority: :normal,
    send: [Assistant.Account],
    limits: [:model, :places, :pace, :daily],
    functions: [ledger: {Ledger, :serve, []}]
  ]

  def chosen, do: for({mode, true} <- @modes, do: mode)
  def evict?, do: "EVICT=1" in chosen()
  def postgres?, do: "STORE=postgres" in chosen()
  def isolation?, do: "ISOLATION=1" in chosen()

  @doc "The options of the chats and of the servers with limits."
  def server_options do
    cond do
      evict?() -> [sleep_after: 200]
      # Otherwise the virtual machines of earlier rounds would fill the memory.
      isolation?() -> [sleep_after: 10_000]
      true -> []
    end ++ if isolation?(), do: [isolation: @policy], else: []
  end

  @doc "Waits for evidence that each chosen mode is in effect. `server` has a saved state."
  def await_effect(node, server) do
    Ledger.await("the effect of the modes", fn ->
      Enum.reject(chosen(), &effect?(&1, node, server))
    end)
  end

  defp effect?("EVICT=1", node, _),
    do: Nodes.call(node, :quorate, :status, []).sandboxes_evicted > 0

  defp effect?("STORE=postgres", _node, _server), do: Store.in_postgres?()

  defp effect?("ISOLATION=1", node, server),
    do: Nodes.call(node, Quorate.Server, :peek, [server]) == {:error, :isolated}
end
