# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.ThirteenSystemsTest do
  @moduledoc "The main calls of each system, in their shortest form: by `rpc`, and by the wrapper."
  use ExUnit.Case, async: false

  defmodule Saver do
    @moduledoc "Runs functions inside its sandbox."
    use GenServer

    def start_link(arg), do: GenServer.start_link(__MODULE__, arg)
    def start_link(arg, _context), do: start_link(arg)

    @impl true
    def init(arg), do: {:ok, arg}

    @impl true
    def handle_call(fun, _from, state), do: {:reply, fun.(), state}
  end

  defp call(:rpc, system, function, args),
    do: :rpc.call(Quorate.status().name, system, function, args)

  defp call(:wrapper, :quorate, function, args), do: apply(Quorate, function, args)

  defp call(:wrapper, system, function, args),
    do: apply(Module.concat(Quorate, Macro.camelize("#{system}")), function, args)

  defp sandbox(id, options \\ []) do
    on_exit(fn -> Quorate.stop_sandbox(id) end)
    assert {:ok, %{pid: pid}} = Quorate.create_sandbox(id, {Saver, 0}, options)
    pid
  end

  for way <- [:rpc, :wrapper] do
    describe "#{way}" do
      @describetag way: way

      test "execute_with_quorum takes a fun, and nil or a number", %{way: way} do
        run = &call(way, :quorum_manager, :execute_with_quorum, [fn -> {node(), 7} end | &1])
        here = node()

        for required <- [[], [nil], [1]], do: assert({:ok, {^here, 7}, _} = run.(required))
        assert run.([2]) == {:error, {:too_few_members, 1}}
        assert run.([0]) == {:error, {:badarg, :required}}
      end

      test "replicate_state and recover_state need no epoch", %{way: way} do
        id = "unowned-#{way}"
        on_exit(fn -> Quorate.stop_sandbox(id) end)

        for state <- [%{user_id: 123}, %{user_id: 124}] do
          assert {:ok, %{version: version}} =
                   call(way, :state_replicator, :replicate_state, [id, state])

          assert call(way, :state_replicator, :recover_state, [id]) == {:ok, state, version}
        end

        assert {:error, {:badarg, {:not_a_sandbox, remedy}}} =
                 call(way, :quorate, :create_sandbox, [id, {Saver, :start_link, [0]}])

        assert remedy =~ "stop_sandbox"
      end

      test "schedule_checkpoints takes the sandbox's own pid", %{way: way} do
        id = "checkpoints-#{way}"
        pid = sandbox(id)
        schedule = &call(way, :state_checkpointer, :schedule_checkpoints, [id, &1])

        assert {:error, {:badarg, {:checkpoint, remedy}}} = schedule.(self())
        assert remedy =~ "interval"
        assert Quorate.StateCheckpointer.checkpoint_now(id) == {:error, {:badarg, :no_checkpoint}}
        assert schedule.(pid) == :ok
        assert Quorate.StateCheckpointer.checkpoint_now(id) == :ok
      end

      test "enforce_sandbox_isolation asks for a policy in place of a pid", %{way: way} do
        id = "isolation-#{way}"

        assert {:error, {:badarg, {:isolation, {:policy, remedy}}}} =
                 call(way, :isolation_enforcer, :enforce_sandbox_isolation, [id, sandbox(id)])

        assert remedy =~ "give a policy"
      end

      test "trace_operation needs no metadata", %{way: way} do
        id = "operation-#{way}"
        assert call(way, :tracing, :trace_operation, [id, :create]) == :ok
        assert call(way, :tracing, :trace_operation, [id, :stop, %{by: 1}]) == :ok
        assert {:ok, %{spans: spans}} = call(way, :tracing, :correlate_traces, [id])
        assert Enum.map(spans, &{&1.type, &1.metadata}) == [create: %{}, stop: %{by: 1}]
      end

      test "the calls about the whole cluster", %{way: way} do
        id = "single-#{way}"
        sandbox(id)

        assert :ok = call(way, :conflict_resolver, :resolve_duplicate_sandboxes, [id])
        assert call(way, :partition_detector, :detect_partition, []) == :no_partition
        assert call(way, :node_selector, :select_optimal_node, [%{cpu: 1}]) == {:ok, node()}
        assert call(way, :load_rebalancer, :rebalance_cluster, []) == :ok
        assert %{verdict: _, findings: _} = call(way, :health_checker, :perform_health_check, [])
        assert %{verdict: _, findings: _} = call(way, :health_checker, :node_health_check, [])
        assert %{} = call(way, :security, :setup_secure_cluster, [])
        assert {:ok, []} = call(way, :consistency_manager, :resolve_registry_conflicts, [])
        assert :ok = call(way, :config_sync, :sync_configuration_across_cluster, [])
      end
    end
  end

  test "a member creates a module's sandbox as a tree" do
    on_exit(fn -> Quorate.stop_sandbox("bare") end)

    assert {:error, {:badarg, {:spec, remedy}}} =
             call(:rpc, :quorate, :create_sandbox, ["bare", {Saver, 0}])

    assert remedy =~ "tree => true"
    assert {:ok, %{epoch: epoch}} = call(:rpc, :quorate, :create_sandbox, ["bare", Saver])
    assert {:ok, %{children: [%{module: Saver}]}} = Quorate.Tree.info("bare")
    assert {:ok, %{epoch: ^epoch}} = call(:rpc, :quorate, :ensure_sandbox, ["bare", Saver])
  end

  test "inside a sandbox, replicate_state/2 saves only its own state" do
    [own, other] = [sandbox("own"), sandbox("other")]
    tree = sandbox("a tree", tree: true)

    save = fn pid, id, state ->
      GenServer.call(pid, fn -> Quorate.StateReplicator.replicate_state(id, state) end)
    end

    {:ok, %{epoch: epoch}} = Quorate.sandbox("own")

    assert {:ok, %{version: {^epoch, 1}}} = save.(own, "own", 1)
    assert {:ok, %{version: {^epoch, 2}}} = save.(own, :own, 2)
    assert save.(other, "own", 3) == {:error, {:badarg, :needs_epoch}}
    assert Quorate.StateReplicator.replicate_state("own", 4) == {:error, {:badarg, :needs_epoch}}
    assert Quorate.StateReplicator.recover_state("own") == {:ok, 2, {epoch, 2}}
    assert save.(tree, "a tree", 5) == {:error, {:badarg, {:tree, :replicate_state}}}
  end
end
