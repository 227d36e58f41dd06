# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Timelines do
  @moduledoc """
  Compares the timelines of the orders and of the retried jobs with what their runs have recorded.
  The steps of the orders go through `step/2` of this module. An order makes fewer than 100 writes,
  so its timeline may have no gap.
  """
  alias AgentChaos.{Ledger, Nodes, Retries}
  alias Quorate.Server

  def step(name, fun) do
    %{key: order, run: run} = Server.job()

    value =
      Server.step(name, fn key ->
        Ledger.record(order, {:executed, order, name, run})
        if is_function(fun, 1), do: fun.(key), else: fun.()
      end)

    Ledger.record(order, {:returned, order, name, value})
    value
  end

  @doc "Returns the violations, once the jobs of a round have ended."
  def check(id, orders, node) do
    {of_orders, of_retries} = {Ledger.read("#{id}orders"), Ledger.read("#{id}retries")}
    retried = for {:passed, %{key: key}} <- of_retries, uniq: true, do: key

    Enum.flat_map(orders, fn {key, decision, _} ->
      differences(key, order(of_orders, key, decision, read(node, {Shop.Order, key})))
    end) ++
      Enum.flat_map(retried, &differences(&1, retried(of_retries, &1, read(node, {Retries, &1}))))
  end

  defp order(entries, key, decision, events) do
    executed = for {:executed, ^key, name, run} <- entries, do: {name, run}
    steps = for {:returned, ^key, name, value} <- entries, uniq: true, do: {name, value}
    waits = for {:result, ^key, name, value, _} <- entries, uniq: true, do: {name, value}
    signals = for {:signaled, ^key, name, value, _} <- entries, do: {name, value}
    result = if decision == :approved, do: :shipped, else: {:canceled, decision}

    [
      gaps: {told(events, :gap, :cause), []},
      steps: {Enum.sort(told(events, :step, :value)), Enum.sort(steps)},
      waits: {told(events, :wait_ended, :value), waits},
      signals: {told(events, :signal, :value), signals},
      results: {told(events, :result, :value), [nil: {:ok, result}]},
      endings: {told(events, :ended, :outcome), [nil: :ok]}
    ] ++ runs(events, executed)
  end

  # Each retry forgets the draft. The other steps are numbered.
  defp retried(entries, key, events) do
    drafts = for {:drafts, %{key: ^key, run: run}, _} <- entries, do: {:draft, run}
    executed = for {:executes, %{key: ^key} = step, _, _} <- entries, do: {step.number, step.run}
    passed = for {:passed, %{key: ^key, number: number}} <- entries, uniq: true, do: number
    steps = for {name, _} <- told(events, :step, :value), name != :draft, do: name
    [steps: {Enum.sort(steps), Enum.sort(passed)}] ++ runs(events, drafts ++ executed)
  end

  # A run may be interrupted before it records anything, and a step before it is saved.
  defp runs(events, executed) do
    whole = events |> Enum.reverse() |> Enum.take_while(&(&1.event != :gap))
    runs = for {_, run} <- told(whole, :run, :run), do: run
    first = if length(whole) == length(events), do: 1, else: Enum.min(runs)

    [
      missing_runs: {for({_, run} <- executed, run >= first, run not in runs, do: run), []},
      invented_steps: {told(events, :step, :run) -- executed, []}
    ]
  end

  defp told(events, kind, field),
    do: for(%{:event => ^kind, ^field => value} = event <- events, do: {event[:name], value})

  defp differences(key, pairs) do
    for {what, {told, recorded}} <- pairs, told != recorded do
      "timelines: #{key} has the #{what} #{inspect(told)} instead of #{inspect(recorded)}"
    end
  end

  defp read(node, server) do
    {:ok, events} = Nodes.call(node, Server, :timeline, [server, [values: true, timeout: 50_000]])
    for event <- events, do: Map.new(event, fn {key, term} -> {key, unmarked(term)} end)
  end

  defp unmarked({:"$quorate_isolated", bytes}), do: :erlang.binary_to_term(bytes)
  defp unmarked(term), do: term
end
