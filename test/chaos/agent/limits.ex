# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Limits do
  @moduledoc """
  Keeps three limits full during a round, and compares what really ran with them. The exceptions
  are those of "When a limit is exceeded" in `Quorate.Server.set_limit/2`.
  """
  alias AgentChaos.{Check, Ledger, Mode, Nodes, Worker}

  @period_ms 3000
  @places [concurrency: 3, per_tenant: [concurrency: 2]]
  @pace 6
  @pace_of_tenant 4
  # The daily rate grows by this much in each round, so it holds only if no round's starts are lost.
  @daily 3
  @daily_of_tenant 2
  # On a busy machine a job may read the clock this long after it was started.
  @lag_ms 1000

  @doc "Sets the limits, and starts a server for each node under both `:places` and `:pace`."
  def start(id) do
    pace = [rate: {@pace, @period_ms}, per_tenant: [rate: {@pace_of_tenant, @period_ms}]]

    daily = [
      rate: {@daily * String.to_integer(id), :day},
      per_tenant: [rate: {@daily_of_tenant, :day}]
    ]

    for {name, limit} <- [places: @places, pace: pace, daily: daily],
        do: :ok = Nodes.call(hd(Nodes.all()), Quorate.Server, :set_limit, [name, limit])

    for {key, {node, limit, count}} <- busy(id), do: fill(node, key, limit, count)
    fill_daily(id, "early", Enum.random(Nodes.all()))
  end

  @doc "Waits until the limits have been reached. Returns the process that grants the short rate."
  def await_full(id) do
    Ledger.await("limits: full limits", fn ->
      entries = entries(id)

      reached = [
        places: Check.most_running(entries) >= @places[:concurrency],
        pace: length(Check.starts(entries, :pace)) >= @pace,
        daily: length(Check.starts(entries, :daily)) >= @daily_of_tenant
      ]

      for {name, false} <- reached, do: name
    end)

    limiter(hd(Nodes.all()))
  end

  @doc "After the fault: waits until all servers start jobs again, removes them, and checks the round."
  def finish(id, %{node: node} = fault) do
    late = fill_daily(id, "late", node)
    await_starts(id, [late], 0)
    await_starts(id, Map.keys(busy(id)), Ledger.now())
    restarts = if restarts_rate?(fault), do: 1, else: 0

    for key <- [key(id, "early"), late | Map.keys(busy(id))],
        do: :ok = Nodes.call(node, Quorate.Server, :delete, [{Worker, key}, 30_000])

    entries = entries(id)
    pace = {@period_ms - @lag_ms, fault.at, restarts}

    Check.concurrency(Enum.reject(entries, &frozen?(&1, fault)), @places) ++
      Check.rate(entries, :pace, {@pace, @pace_of_tenant}, pace) ++
      Check.rate(entries, :daily, {@daily, @daily_of_tenant}, {:timer.hours(24), fault.at, 0}) ++
      Check.branches(entries)
  end

  def summary(id) do
    entries = entries(id)
    counts = for name <- [:places, :pace, :daily], do: length(Check.starts(entries, name))
    "#{Enum.join(counts, "+")} starts under limits"
  end

  # The granting node has stopped, or was cut off from the members.
  defp restarts_rate?(%{name: "restart"}), do: true

  defp restarts_rate?(%{name: "outage"} = fault),
    do: not Mode.postgres?() and limiter(fault.node) != fault.limiter

  defp restarts_rate?(fault),
    do: fault.name in ~w(stop overrun freeze kill) and node(fault.limiter) == fault.victim

  # A frozen node's places go to other jobs, and its attempts continue afterwards.
  defp frozen?({_kind, %{node: node}, at}, %{name: "freeze"} = fault),
    do: node == fault.victim and at >= fault.at

  defp frozen?(_entry, _fault), do: false

  defp await_starts(id, keys, since) do
    Ledger.await("limits: further starts", fn ->
      keys -- for {:start, %{key: key}, at} <- entries(id), at >= since, do: key
    end)
  end

  # Two of the three servers share a tenant, so the bounds of tenants and of the whole both matter.
  defp busy(id) do
    for {name, count} <- [places: 2, pace: 6],
        {node, tenant} <- Enum.zip(Nodes.all(), ~w(big big small)),
        into: %{},
        do: {key(id, "#{name}-#{node}"), {node, {name, "#{id}-#{tenant}"}, count}}
  end

  defp fill_daily(id, name, node) do
    key = key(id, name)
    fill(node, key, {:daily, key}, @daily_of_tenant + 2)
    key
  end

  defp fill(node, key, limit, count) do
    options = [request_id: true, timeout: 50_000]
    :ok = Nodes.call(node, Worker, :call!, [key, {:fill, limit, count}, options])
  end

  defp limiter(node) do
    {:ok, pid, _epoch} = Nodes.call(node, :quorate, :whereis, [{:quorate_limiter, "", "pace"}])
    pid
  end

  defp entries(id), do: Ledger.read(key(id, ""))
  defp key(id, name), do: "#{id}limits-#{name}"
end
