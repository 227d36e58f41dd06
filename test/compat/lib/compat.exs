# SPDX-License-Identifier: Apache-2.0
# A program that uses the Elixir modules: a list of {label, answer}.
alias Quorate.{ConflictResolver, ConsistencyManager, NodeSelector, PartitionDetector}
alias Quorate.{QuorumManager, StateReplicator}

defmodule CompatCounter do
  use GenServer
  def start_link(first, context), do: GenServer.start_link(__MODULE__, {first, context})
  def init(all), do: {:ok, all}
  def handle_call(:id, _from, {_, context} = all), do: {:reply, context.id, all}
end

defmodule CompatTree do
  use Quorate.Supervisor
  def start_link(arg), do: Quorate.Supervisor.start_link(__MODULE__, arg, name: __MODULE__)

  def init(first),
    do: Quorate.Supervisor.init(extra_arguments: [first], max_restarts: 5, max_seconds: 10)
end

defmodule CompatCart do
  use Quorate.Server, name: "cart", vsn: 2, sleep_after: 60_000, history: [max_age: 60_000]
  def init(_key), do: {:ok, []}
  def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
  def handle_cast(_request, items), do: {:noreply, items}
end

me = self()
holder = spawn(fn -> Process.sleep(:infinity) end)
{:ok, sandbox} = created = Quorate.create_sandbox("ex", {CompatCounter, 1}, timeout: 4000, rf: 1)
{:ok, reference} = subscribed = Quorate.subscribe(:partition, me)
{:ok, tree} = Supervisor.start_link([{CompatTree, 21}], strategy: :one_for_one)

{:ok, plain} =
  Supervisor.start_link(
    [{Quorate.Registry, keys: :unique, name: ExReg}, {Quorate.Supervisor, name: ExSup}],
    strategy: :one_for_one
  )

Process.unlink(tree)
Process.unlink(plain)
child = Supervisor.child_spec({CompatCounter, 1}, id: "c")
started = Quorate.Supervisor.start_child(ExSup, child)

attempt = fn fun ->
  try do
    fun.()
  rescue
    e -> {:raised, e.__struct__}
  end
end

answers = [
  {"Quorate.create_sandbox/3", created},
  {"Quorate.create_sandbox/2 again", Quorate.create_sandbox("ex", {CompatCounter, 1})},
  {"Quorate.version/0", Quorate.version()},
  {"Quorate.status/0", Quorate.status()},
  {"Quorate.status/1", Quorate.status(consistency: :local)},
  {"Quorate.members/0", Quorate.members()},
  {"Quorate.workers/0", Quorate.workers()},
  {"Quorate.sandbox/1", Quorate.sandbox("ex")},
  {"Quorate.sandbox/2", Quorate.sandbox("ex", consistency: :local)},
  {"Quorate.sandboxes/1", Quorate.sandboxes(limit: 1, after: "e")},
  {"Quorate.replicate_state/1 outside", Quorate.replicate_state(1)},
  {"Quorate.replicate_state/4", Quorate.replicate_state("ex", sandbox.epoch, [1], timeout: 4000)},
  {"Quorate.recover_state/1", Quorate.recover_state("ex")},
  {"Quorate.check_epoch/2", Quorate.check_epoch("ex", sandbox.epoch)},
  {"Quorate.epoch/0 outside", attempt.(fn -> Quorate.epoch() end)},
  {"Quorate.has_quorum/0", Quorate.has_quorum()},
  {"Quorate.execute_with_quorum/2", Quorate.execute_with_quorum(fn -> 1 end, required: 1)},
  {"Quorate.select_optimal_node/0", Quorate.select_optimal_node()},
  {"Quorate.transfer_leadership/1 nobody", Quorate.transfer_leadership(:"nobody@127.0.0.1")},
  {"Quorate.remove_member/1 nobody", Quorate.remove_member(:"nobody@127.0.0.1")},
  {"Quorate.register_name/2", Quorate.register_name(:ex, holder)},
  {"Quorate.whereis_name/1", Quorate.whereis_name(:ex)},
  {"Quorate.send/2", Quorate.send(:ex, :hello)},
  {"Quorate.unregister_name/1", Quorate.unregister_name(:ex)},
  {"Quorate.subscribe/2", subscribed},
  {"Quorate.unsubscribe/1", Quorate.unsubscribe(reference)},
  {"Quorate.child_spec/1", Quorate.child_spec([])},
  {"{:via, Quorate, _}", elem(Agent.start(fn -> 1 end, name: {:via, Quorate, "agent ex"}), 0)},
  {"ConsistencyManager.register/3", ConsistencyManager.register("e", holder, %{a: 1})},
  {"ConsistencyManager.whereis/2", ConsistencyManager.whereis("e", consistency: :local)},
  {"ConsistencyManager.lookup/2", ConsistencyManager.lookup("e", consistency: :local)},
  {"ConsistencyManager.names/1", ConsistencyManager.names(limit: 1)},
  {"ConsistencyManager.unregister/2", ConsistencyManager.unregister("e", holder)},
  {"NodeSelector.select/2", NodeSelector.select(%{cpu: 1}, %{})},
  {"NodeSelector.select_optimal_node/1", NodeSelector.select_optimal_node(%{cpu: 1})},
  {"PartitionDetector.detect_partition/0", PartitionDetector.detect_partition()},
  {"PartitionDetector.partition_report/0", PartitionDetector.partition_report()},
  {"PartitionDetector.expected_nodes/0", PartitionDetector.expected_nodes()},
  {"PartitionDetector.set_expected_nodes/1", PartitionDetector.set_expected_nodes([])},
  {"QuorumManager.token/1", QuorumManager.token(required: 1)},
  {"QuorumManager.status/0", QuorumManager.status()},
  {"QuorumManager.has_quorum/0", QuorumManager.has_quorum()},
  {"QuorumManager.execute_with_quorum/1",
   QuorumManager.execute_with_quorum({:erlang, :node, []})},
  {"StateReplicator.replicate_state/3", StateReplicator.replicate_state("ex", sandbox.epoch, 2)},
  {"StateReplicator.recover_state/1", StateReplicator.recover_state("ex")},
  {"StateReplicator.replicas/1", StateReplicator.replicas("ex")},
  {"StateReplicator.delete_state/2", StateReplicator.delete_state("ex", sandbox.epoch)},
  {"ConflictResolver.conflicts/0", ConflictResolver.conflicts()},
  {"ConflictResolver.copies/1", ConflictResolver.copies("nobody")},
  {"ConflictResolver.copy/2 nobody", ConflictResolver.copy("ex", 99_999)},
  {"ConflictResolver.discard_copy/2 nobody", ConflictResolver.discard_copy("ex", 99_999)},
  {"ConflictResolver.restore_copy/2 nobody", ConflictResolver.restore_copy("ex", 99_999)},
  {"ConflictResolver.resolve_duplicate_sandboxes/1",
   ConflictResolver.resolve_duplicate_sandboxes("ex")},
  {"Quorate.Supervisor.start_child/2", started},
  {"Quorate.Supervisor.start_child/2 again", Quorate.Supervisor.start_child(ExSup, child)},
  {"Quorate.Supervisor.start_child/3 of a module's own",
   Quorate.Supervisor.start_child(CompatTree, %{id: 1, start: {CompatCounter, :start_link, []}},
     priority: 9
   )},
  {"Quorate.Supervisor.which_children/1", Quorate.Supervisor.which_children(ExSup)},
  {"Quorate.Supervisor.count_children/1", Quorate.Supervisor.count_children(ExSup)},
  {"Quorate.Supervisor.child/2", Quorate.Supervisor.child(ExSup, "c")},
  {"Quorate.Supervisor.whereis/2", Quorate.Supervisor.whereis(ExSup, "c")},
  {"Quorate.Supervisor.sandbox_id/2", Quorate.Supervisor.sandbox_id(ExSup, "c")},
  {"{:via, Quorate.Supervisor, _}",
   GenServer.call({:via, Quorate.Supervisor, {ExSup, "c"}}, :id)},
  {"Quorate.Supervisor.terminate_child/2", Quorate.Supervisor.terminate_child(ExSup, "c")},
  {"Quorate.Registry.register/3", Quorate.Registry.register(ExReg, "k", 1)},
  {"Quorate.Registry.lookup/2", Quorate.Registry.lookup(ExReg, "k")},
  {"Quorate.Registry.keys/2", Quorate.Registry.keys(ExReg, me)},
  {"Quorate.Registry.values/3", Quorate.Registry.values(ExReg, "k", me)},
  {"Quorate.Registry.count/1", Quorate.Registry.count(ExReg)},
  {"Quorate.Registry.whereis/2", Quorate.Registry.whereis(ExReg, "k")},
  {"Quorate.Registry.select/2",
   Quorate.Registry.select(ExReg, [{{:"$1", :"$2", :"$3"}, [], [:"$1"]}])},
  {"Quorate.Registry.update_value/3", Quorate.Registry.update_value(ExReg, "k", &(&1 + 1))},
  {"Quorate.Registry.dispatch/3",
   Quorate.Registry.dispatch(ExReg, "k", fn [{_, 2}] -> :done end)},
  {"Quorate.Registry.unregister/2", Quorate.Registry.unregister(ExReg, "k")},
  {"{:via, Quorate.Registry, _}",
   elem(Agent.start(fn -> 1 end, name: {:via, Quorate.Registry, {ExReg, "a"}}), 0)},
  {"use Quorate.Server: call/2", CompatCart.call(1, {:add, :tea})},
  {"use Quorate.Server: call!/3", CompatCart.call!(1, {:add, :tea}, request_id: true)},
  {"use Quorate.Server: call!/3 nobody",
   try do
     CompatCart.call!(2, {:add, :tea}, create: false)
   rescue
     error -> error
   end},
  {"use Quorate.Server: call!/3 with keep_for",
   CompatCart.call!(1, {:add, :tea}, request_id: "event", keep_for: 60_000)},
  {"Quorate.Server.call!/2", Quorate.Server.call!({CompatCart, 1}, {:add, :tea})},
  {"Quorate.Server.stopping?/0 outside", attempt.(fn -> Quorate.Server.stopping?() end)},
  {"Quorate.Server.await_work/0", Quorate.Server.await_work()},
  {"use Quorate.Server: cast/2", CompatCart.cast(1, :nothing)},
  {"use Quorate.Server: keys/0", CompatCart.keys()},
  {"Quorate.Dashboard.init/1", Map.new(Quorate.Dashboard.init(states: true))},
  {"Quorate.Dashboard.init/1 with actions", Map.new(Quorate.Dashboard.init(actions: true))},
  {"Quorate.History.versions/1", Quorate.History.versions("cart/1")},
  {"use Quorate.Server: delete/1", CompatCart.delete(1)},
  {"Quorate.stop_sandbox/1", Quorate.stop_sandbox("ex")}
]

answers
