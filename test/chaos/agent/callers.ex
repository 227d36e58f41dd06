# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Callers do
  @moduledoc """
  Callers with `await: true`, whose servers are on the node of the fault. Most jobs end at a random
  time around the fault, and the others after it. A caller repeats its call only if its own node is
  lost, with the same request id.
  """
  use Quorate.Server, AgentChaos.Mode.server_options()
  alias AgentChaos.{Ledger, Nodes}
  alias Quorate.Server

  @callers 1..12

  @doc "Returns the callers once their jobs have begun. `place` moves a sandbox to the victim."
  def start(id, place) do
    callers =
      for key <- servers(id), number <- @callers do
        request = {:run, number, if(number > 3, do: Enum.random(500..12_000), else: :infinity)}
        node = Enum.random(Nodes.all())
        {key, number, Task.async(fn -> wait(node, key, request) end)}
      end

    Ledger.await("callers: the jobs", fn ->
      Enum.reject(servers(id), &(ask(hd(Nodes.all()), &1, :begun) >= Enum.count(@callers)))
    end)

    Enum.each(ids(id), place)
    callers
  end

  def ids(id), do: for(key <- servers(id), do: "#{inspect(__MODULE__)}/#{key}")

  @doc "After the fault: ends the remaining jobs, and returns the violations."
  def finish(id, callers, node) do
    for key <- servers(id), do: :ok = ask(node, key, :finish)
    answers = Task.yield_many(Enum.map(callers, &elem(&1, 2)), 60_000)

    wrong =
      for {{key, number, _}, {_, answer}} <- Enum.zip(callers, answers),
          answer != {:ok, {:ok, {key, number}}},
          do: "callers: #{number} of #{key} lacks its result, and has #{inspect(answer)}"

    wrong ++
      for key <- servers(id),
          ask(node, key, :begun) != Enum.count(@callers),
          do: "callers: #{key} has run a call twice"
  end

  @impl true
  def init(_key), do: {:ok, {0, %{}}}

  @impl true
  def handle_call({:run, number, ms}, from, {count, callers}) do
    job = {:job, number, {__MODULE__, :run, [number, ms]}}
    {:noreply, {count + 1, Map.put(callers, number, from)}, [job]}
  end

  def handle_call(:begun, _from, {count, _} = state), do: {:reply, count, state}

  def handle_call(:finish, _from, {_, callers} = state),
    do: {:reply, :ok, state, for({number, _} <- callers, do: {:signal, number, :finish, nil})}

  @impl true
  def handle_async(number, {_, result}, {count, callers}) do
    {from, others} = Map.pop!(callers, number)
    {:noreply, {count, others}, [{:reply, from, result}]}
  end

  def run(number, ms) do
    Server.await(:finish, timeout: ms)
    {Server.job().key, number}
  end

  defp wait(node, key, {:run, number, _} = request) do
    options = [await: true, request_id: number, timeout: :infinity]

    case :rpc.call(node, __MODULE__, :call, [key, request, options]) do
      {:badrpc, reason} when reason in [:nodedown, {:EXIT, :killed}] ->
        Process.sleep(200)
        wait(Enum.random(Nodes.all()), key, request)

      answer ->
        answer
    end
  end

  defp ask(node, key, request),
    do: Nodes.call(node, __MODULE__, :call!, [key, request, [idempotent: true, timeout: 50_000]])

  defp servers(id), do: ["#{id}-callers-1", "#{id}-callers-2"]
end
