# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Nodes do
  @moduledoc "Starts and signals the three nodes."
  alias AgentChaos.Ledger

  @nodes [:"a@127.0.0.1", :"b@127.0.0.1", :"c@127.0.0.1"]

  def all, do: @nodes

  @doc "Starts the nodes that don't run, and waits until any node may fail."
  def mend do
    Ledger.await("a whole cluster", fn ->
      for node <- @nodes, not running?(node), do: start(node)
      Enum.reject(@nodes, &whole?/1)
    end)
  end

  def call(node, module, function, args), do: :erpc.call(node, module, function, args, 60_000)

  @doc "Signals a node, with `:host` also all that it has started, or with `:member` only that."
  def signal(node, signal, whom \\ :node) do
    {:os_pid, pid} = Port.info(Process.get(node), :os_pid)

    [_ | _] =
      pids =
      case whom do
        :node ->
          [pid]

        :host ->
          [pid | descendants(pid)]

        :member ->
          Enum.filter(descendants(pid), &(File.read("/proc/#{&1}/comm") == {:ok, "quorate\n"}))
      end

    # A short-lived descendant may have exited by now.
    System.cmd("bash", ["-c", "kill -#{signal} #{Enum.join(pids, " ")} 2>/dev/null"])
    :ok
  end

  def kill_all do
    running = Enum.filter(@nodes, &running?/1)
    for node <- running, do: signal(node, "KILL", :host)
    Enum.each(running, &await_exit/1)
  end

  def await_exit(node) do
    port = Process.get(node)

    receive do
      {^port, {:exit_status, status}} -> status
    after
      60_000 -> throw({:violations, ["stop: #{node} doesn't exit"]})
    end
  end

  defp running?(node), do: Process.get(node) != nil and Port.info(Process.get(node)) != nil

  defp start(node) do
    code = [Ledger.work("ebin"), System.fetch_env!("QUORATE_EBIN")]
    libraries = for app <- [:elixir, :logger], do: Application.app_dir(app, "ebin")

    args =
      ["-c", ~S(exec erl "$@" >>"$0" 2>&1), Ledger.work("#{node}.log")] ++
        ~w(-noinput +Bd +S 1 +sbwt none +sbwtdcpu none +sbwtdio none -name #{node}) ++
        ~w(-setcookie chaos -s Elixir.AgentChaos.Host boot -pa) ++ code ++ libraries

    bash = System.find_executable("bash")
    Process.put(node, Port.open({:spawn_executable, bash}, [:exit_status, args: args]))
  end

  defp descendants(parent) do
    for pid <- File.ls!("/proc"),
        {:ok, stat} <- [File.read("/proc/#{pid}/stat")],
        pid =~ ~r/^\d+$/ and stat =~ ~r/\) . #{parent} /,
        descendant <- [pid | descendants(pid)],
        do: descendant
  end

  defp whole?(node) do
    workers = call(node, :quorate, :workers, [])
    open = for %{name: name, up: true, serves: :all, standing: :open} <- workers, do: name
    status = call(node, :quorate, :status, [])
    # Limits and cron timers need that version, which a new cluster has yet to reach.
    Enum.sort(open) == @nodes and status.failure_tolerance == 1 and status.cluster_version >= 7
  catch
    # It is still starting.
    _, _ -> false
  end
end
