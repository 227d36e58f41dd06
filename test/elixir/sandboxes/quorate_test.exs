# SPDX-License-Identifier: Apache-2.0
defmodule QuorateTest do
  use ExUnit.Case, async: false

  import Quorate.Eventually

  doctest Quorate, import: false
  doctest Quorate.ConfigSync
  doctest Quorate.ConsistencyManager
  doctest Quorate.Deployment
  doctest Quorate.History
  doctest Quorate.NodeSelector
  doctest Quorate.HealthChecker
  doctest Quorate.IsolationEnforcer
  doctest Quorate.PartitionDetector
  doctest Quorate.ConflictResolver
  doctest Quorate.QuorumManager
  doctest Quorate.Security
  doctest Quorate.StateCheckpointer
  doctest Quorate.StateReplicator
  doctest Quorate.Tracing

  setup :await_freed_names

  defp sandbox(spec, options \\ %{}) do
    id = "test-#{System.unique_integer([:positive])}"
    {:ok, sandbox} = Quorate.create_sandbox(id, spec, options)
    on_exit(fn -> Quorate.stop_sandbox(id) end)
    sandbox
  end

  test "a sandbox knows its id and epoch" do
    sandbox = sandbox({MyApp.Counter, 0})
    assert GenServer.call(sandbox.pid, :context) == {sandbox.id, sandbox.epoch}
  end

  test "every form of a child specification is taken" do
    start = {MyApp.Counter, :start_link, [7]}

    for spec <- [{MyApp.Counter, 7}, start, %{id: 1, start: start}, %{start: start}] do
      assert GenServer.call(sandbox(spec).pid, :next) == 8
    end
  end

  test "an integer is an id, and nil is not" do
    assert {:ok, %{id: "42", epoch: epoch}} = Quorate.ensure_sandbox(42, {MyApp.Counter, 0})
    assert Quorate.call(42, :next, :infinity) == {:ok, 1}
    assert GenServer.call(Quorate.via(42, :infinity), :next) == 2
    assert {:ok, _} = Quorate.replicate_state(42, epoch, 7)
    assert {:ok, 7, _} = Quorate.recover_state("42")
    assert Quorate.stop_sandbox(42) == :ok

    for result <- [
          Quorate.create_sandbox(nil, {MyApp.Counter, 0}),
          Quorate.ensure_sandbox(nil, {MyApp.Counter, 0}),
          Quorate.call(nil, :next),
          Quorate.sandbox(nil),
          Quorate.stop_sandbox(nil),
          Quorate.StateReplicator.recover_state(nil)
        ],
        do: assert(result == {:error, {:badarg, :id}})

    assert_raise ArgumentError, fn -> Quorate.via(nil) end
  end

  test "nested options are keyword lists or maps, and nil is not given" do
    sandbox =
      sandbox({MyApp.Counter, 0},
        checkpoint: [interval: 1000, callback: nil],
        resources: [cpu: 1, custom: []],
        restarts: [max: 1],
        placement: [group: :shop, forbidden: [disk: :tape]],
        priority: nil,
        timeout: :infinity
      )

    assert Quorate.change_sandbox(sandbox.id, restarts: [max: 2], checkpoint: []) == :ok
    assert {:ok, _} = Quorate.await_sandbox(sandbox.id, timeout: :infinity)
    assert Quorate.select_optimal_node(cpu: 1) == {:ok, node()}
    assert {:ok, %{moves: []}} = Quorate.LoadRebalancer.plan(limit: 1)

    start_supervised!(
      {Quorate.Supervisor, name: Keywords, context: false, checkpoint: [interval: 1000]}
    )

    child = %{id: 1, start: {Agent, :start_link, [fn -> 1 end]}}
    assert {:ok, _} = Quorate.Supervisor.start_child(Keywords, child, restarts: [max: 1])
    assert Quorate.Supervisor.terminate_child(Keywords, 1) == :ok
  end

  defmodule Plain do
    @moduledoc false
    use Agent
    def start_link(_arg), do: Agent.start_link(fn -> :plain end)
  end

  test "a start function without the context gives a tree, or else a hint" do
    assert {:error, {:start_failed, {:error, :undef, [{Plain, :start_link, 2, [hint: hint]}]}}} =
             Quorate.create_sandbox("plain", Plain, tree: false)

    assert hint =~ "QuorateTest.Plain.start_link/2 is not exported"
    assert {:ok, _} = Quorate.create_sandbox("plain", Plain)
    assert {:ok, %{children: [_]}} = Quorate.Tree.info("plain")
    :ok = Quorate.stop_sandbox("plain")
  end

  test "a wrong specification is refused at once" do
    assert {:error, {:badarg, {:bad_spec, _}}} = Quorate.create_sandbox("bad", %{start: :x})
  end

  test "changes of members take a list of options as all else does" do
    nobody = :"nobody@127.0.0.1"

    for options <- [[timeout: 5000], %{timeout: 5000}] do
      assert {:error, :not_found} = Quorate.transfer_leadership(nobody, options)
      assert {:error, :not_found} = Quorate.remove_member(nobody, options)
    end

    assert {:error, {:badarg, :address}} = Quorate.add_member(nobody, address: "nowhere")
  end

  test "a start that fails says why" do
    missing = {MyApp.Counter, :no_such_function, []}
    assert {:error, {:start_failed, _}} = Quorate.create_sandbox("missing", missing)
    Quorate.stop_sandbox("missing")
  end

  test "whoever sees a process end may start the next one at once" do
    name = {:via, Quorate, :successors}

    for n <- 1..100 do
      {:ok, pid} = Agent.start(fn -> n end, name: name)
      assert Agent.get(name, & &1) == n
      assert {:error, {:already_started, ^pid}} = Agent.start(fn -> 0 end, name: name)
      ref = Process.monitor(pid)
      Process.exit(pid, :kill)
      assert_receive {:DOWN, ^ref, :process, ^pid, :killed}
    end

    assert Quorate.whereis_name(:successors) == :undefined
  end

  test "a crashed child starts again with its acknowledged state" do
    sandbox = sandbox({MyApp.Counter, 10})
    assert GenServer.call(sandbox.pid, :next) == 11
    GenServer.cast(sandbox.pid, :crash)

    again =
      eventually(fn ->
        {:ok, now} = Quorate.sandbox(sandbox.id)
        now.status == :running and now.pid != sandbox.pid and now
      end)

    assert GenServer.call(again.pid, :next) == 12
  end

  test "checkpoints save what changed" do
    sandbox = sandbox({MyApp.Counter, 1}, checkpoint: %{interval: 20})
    GenServer.cast(sandbox.pid, {:put, 99})

    eventually(fn -> match?({:ok, 99, _}, Quorate.recover_state(sandbox.id)) end)
    {:ok, 99, version} = Quorate.recover_state(sandbox.id)
    GenServer.cast(sandbox.pid, {:put, 100})
    eventually(fn -> match?({:ok, 100, _}, Quorate.recover_state(sandbox.id)) end)
    {:ok, 100, later} = Quorate.recover_state(sandbox.id)
    # Only one more write for one change.
    assert later == put_elem(version, 1, elem(version, 1) + 1)
  end

  test "a name is free again when its process has ended" do
    {:ok, pid} = Agent.start(fn -> 1 end, name: {:via, Quorate, "free"})

    assert {:error, {:already_started, ^pid}} =
             Agent.start(fn -> 2 end, name: {:via, Quorate, "free"})

    Process.exit(pid, :kill)
    eventually(fn -> Quorate.whereis_name("free") == :undefined end)
  end

  test "a callback of ours merges what was kept with what is there" do
    %{id: id, epoch: epoch, pid: pid} = sandbox({MyApp.Counter, 1}, conflict: MyApp.Merge)
    assert GenServer.call(pid, :next) == 2
    # As an agent keeps what a duplicate had.
    {:ok, copy} = :quorate_call.once(:conflict_resolver, :keep_copy, [id, epoch, 40, %{}], 5000)

    assert {:ok, 40, _} = Quorate.ConflictResolver.copy(id, copy)
    {:ok, again} = Quorate.ConflictResolver.restore_copy(id, copy, how: :resolve)
    assert again.epoch > epoch
    assert GenServer.call(again.pid, :next) == 43

    assert [%{copy: ^copy, outcome: %{kept: :merged, by: MyApp.Merge}}, %{copy: replaced}] =
             Quorate.ConflictResolver.copies(id)

    assert {:ok, 2, _} = Quorate.ConflictResolver.copy(id, replaced)
    assert :ok = Quorate.ConflictResolver.discard_copy(id, replaced)
    assert [%{copy: ^copy}] = Quorate.ConflictResolver.copies(id)
    assert copy in Enum.map(Quorate.ConflictResolver.conflicts(), & &1.copy)
    assert :ok = Quorate.ConflictResolver.discard_copies(id)
    assert [] = Quorate.ConflictResolver.copies(id)
  end

  test "sending to a name that nobody has exits with badarg" do
    assert catch_exit(Quorate.send(:nobody, :hello)) == {:badarg, {:nobody, :hello}}
  end

  test "the module of a supervisor is a child specification" do
    assert %{id: Quorate, start: {Quorate, :start_link, [[]]}} =
             Supervisor.child_spec(Quorate, [])
  end

  test "a member is called by rpc without any code of ours" do
    [%{name: member}] = Quorate.members()
    assert %{quorum: true} = :rpc.call(member, :quorum_manager, :status, [])
    assert %{quorum: true} = :erpc.call(member, :quorum_manager, :status, [])
  end
end
