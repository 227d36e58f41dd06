# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Store do
  @moduledoc "The store of the states, and its outage."
  alias AgentChaos.{Ledger, Mode, Nodes}

  @compile {:no_warn_undefined, :test_postgres}
  # Writes wait that long, for more than two periods of the short rate, and then succeed.
  @postgres_ms 7_000
  # Longer than a lease.
  @members_ms 12_000

  @doc "Starts PostgreSQL, if it is chosen. Nodes that start afterwards keep their states there."
  def start do
    if Mode.postgres?() do
      [top, data] =
        Enum.map([System.fetch_env!("CHAOS_TOP"), Ledger.work("postgres")], &to_charlist/1)

      server = :test_postgres.new(top, data)
      for {name, value} <- :test_postgres.env(server), do: :os.putenv(name, value)
      Process.put(__MODULE__, server)
    end
  end

  def stop, do: if(Mode.postgres?(), do: :ok = :test_postgres.kill(Process.get(__MODULE__)))

  def in_postgres? do
    sql = "SELECT count(*) > 0 FROM quorate.states"
    :test_postgres.sql(Process.get(__MODULE__), sql) == {:ok, "t"}
  end

  @doc "No write succeeds for a while: PostgreSQL crashes, or the members of these nodes freeze."
  def outage(nodes) do
    if Mode.postgres?() do
      stop()
      Process.sleep(@postgres_ms)
      :test_postgres.start(Process.get(__MODULE__))
    else
      for node <- nodes, do: Nodes.signal(node, "STOP", :member)
      Process.sleep(@members_ms)
      for node <- nodes, do: Nodes.signal(node, "CONT", :member)
    end
  end
end
