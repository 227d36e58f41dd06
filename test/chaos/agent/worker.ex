# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Worker do
  @moduledoc """
  A server that keeps a limit full. Its key begins with its ledger. Each attempt records its start,
  and each process of an attempt under `:places` records five times a second that it is alive.
  """
  use Quorate.Server, AgentChaos.Mode.server_options()
  alias AgentChaos.Ledger
  alias Quorate.Server

  @beat_ms 200
  # A task that its attempt has left behind overlaps many later attempts.
  @abandoned_beats 15

  @impl true
  def init(_key), do: {:ok, nil}

  @impl true
  def handle_call({:fill, limit, count}, _from, nil),
    do: {:reply, :ok, {limit, count}, Enum.map(1..count, &job(&1, limit, &1))}

  @impl true
  def handle_async(_slot, _result, {{:daily, _}, _} = state), do: {:noreply, state}

  def handle_async(slot, _result, {limit, number}),
    do: {:noreply, {limit, number + 1}, [job(slot, limit, number + 1)]}

  def attempt({name, tenant}, number) do
    at = Ledger.now()
    %{id: id, key: key, run: run} = Server.job()
    attempt = %{limit: name, tenant: tenant, key: key, job: id, run: run, node: Ledger.host()}
    Ledger.record(key, {:start, attempt, at})
    if name == :places, do: work(rem(number, 5), attempt), else: :ok
  end

  defp job(slot, limit, number),
    do: {:job, slot, {__MODULE__, :attempt, [limit, number]}, limit: limit, backoff: @beat_ms}

  # A later run must refund again, although the shipment would succeed now.
  defp work(0, attempt) do
    try do
      Server.step(:ship, fn -> ship(attempt) end, save_error: true)
    rescue
      RuntimeError ->
        Server.step(:refund, fn -> Ledger.record(attempt.key, {:refunded, attempt}) end)
    end

    work(1, attempt)
  end

  defp work(kind, %{run: 1} = attempt) when kind < 4 do
    [task, _] = start_tasks(attempt, @abandoned_beats)
    beat(attempt, 2)

    case kind do
      1 -> raise "a planned failure"
      2 -> Server.snooze(0)
      3 -> Task.await(task, @beat_ms)
    end
  end

  defp work(_kind, attempt), do: Task.await_many(start_tasks(attempt, 3), :infinity)

  defp ship(%{run: 1}), do: raise("out of stock")
  defp ship(attempt), do: Ledger.record(attempt.key, {:shipped, attempt})

  # The second task has a task of its own.
  defp start_tasks(attempt, beats) do
    start = fn -> Task.async(fn -> beat(attempt, beats) end) end
    [start.(), Task.async(fn -> Task.await(start.(), :infinity) end)]
  end

  defp beat(attempt, count) do
    Enum.each(1..count, fn _ ->
      Process.sleep(@beat_ms)
      Ledger.record(attempt.key, {:alive, attempt, Ledger.now()})
    end)
  end
end
