# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Retries do
  @moduledoc """
  Servers whose job gives up after each new step, and is kept. Throughout a round an operator retries
  these jobs from a random node, so the fault finds jobs and retries at any stage. Its retries
  have the job forget a step and a wait, and change its timeout. A signal stays kept until the end.
  """
  use Quorate.Server, [timeline: true] ++ AgentChaos.Mode.server_options()
  alias AgentChaos.{Check, Ledger, Nodes}
  alias Quorate.Server

  @pause_ms 300

  @doc "Starts a job on each node, and returns the operator once each job has been retried."
  def start(id) do
    options = [request_id: true, timeout: 50_000]

    for {key, node} <- Enum.zip(servers(id), Nodes.all()),
        do: :ok = Nodes.call(node, __MODULE__, :call!, [key, :begin, options])

    operator = spawn(&operate/0)
    await_steps(id, 1, 0)
    operator
  end

  @doc "After the fault: waits until each job continues, lets the jobs end, and checks the round."
  def finish(id, operator, node) do
    await_steps(id, 0, Ledger.now())
    Ledger.release(ledger(id))

    Ledger.await("retries: the results", fn ->
      Enum.reject(servers(id), &(results(node, &1) == [{:ok, {:ok, :kept}}]))
    end)

    Process.exit(operator, :kill)
    Check.retries(Ledger.read(ledger(id)))
  end

  def summary(id),
    do: "#{Enum.count(Ledger.read(ledger(id)), &(elem(&1, 0) == :executes))} retried steps"

  @impl true
  def init(_key), do: {:ok, []}

  @impl true
  def handle_call(:begin, _from, results) do
    job = {:job, :steps, {__MODULE__, :run, []}, on_failure: :keep, max_attempts: 1}
    {:reply, :ok, results, [job, {:signal, :steps, :end, :kept}]}
  end

  def handle_call(:results, _from, results), do: {:reply, results, results}

  @impl true
  def handle_async(:steps, result, results), do: {:noreply, [result | results]}

  def run do
    %{key: key, run: run} = Server.job()
    Server.step(:draft, &Ledger.record(key, {:drafts, %{key: key, run: run}, &1}))
    :timeout = Server.await(:veto, timeout: 0)
    steps(1)
  end

  defp steps(number) do
    %{key: key, run: run} = Server.job()
    step = %{key: key, number: number, run: run}

    executed_in =
      Server.step(number, fn idempotency_key ->
        Ledger.record(key, {:executes, step, idempotency_key, Ledger.now()})
        run
      end)

    Ledger.record(key, {:passed, step})

    cond do
      executed_in != run -> steps(number + 1)
      Ledger.released?(key) -> Server.await(:end, timeout: 0)
      true -> raise "a planned failure"
    end
  end

  # A retry on a frozen node continues later, beside its successors.
  defp operate do
    retry = &:rpc.call(Enum.random(Nodes.all()), Server, :retry_jobs, [__MODULE__, &1], 2000)
    options = [timeout: Enum.random([600_000, :infinity])]

    # A job that was interrupted before its first step has nothing to forget.
    with {:ok, %{skipped: skipped}} when skipped > 0 <-
           retry.(forget: [:draft, :veto], job_options: options),
         do: retry.([])

    Process.sleep(@pause_ms)
    operate()
  end

  defp await_steps(id, after_run, since) do
    Ledger.await("retries: further steps", fn ->
      servers(id) --
        for {:executes, %{key: key, run: run}, _, at} <- Ledger.read(ledger(id)),
            run > after_run and at >= since,
            do: key
    end)
  end

  defp results(node, key),
    do: Nodes.call(node, __MODULE__, :call!, [key, :results, [idempotent: true, timeout: 50_000]])

  defp servers(id), do: for(n <- 1..length(Nodes.all()), do: "#{ledger(id)}-#{n}")
  defp ledger(id), do: "#{id}retries"
end
