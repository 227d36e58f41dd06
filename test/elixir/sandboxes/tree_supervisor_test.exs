# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TreeSupervisorTest do
  use Quorate.Case, delete_trees: true

  import ExUnit.CaptureLog
  alias __MODULE__.{Chats, Names, Rooms, Topics}
  alias Quorate.Supervisor, as: DynamicSupervisor
  alias Quorate.Tree.Registry

  @moduletag :capture_log

  defmodule Room do
    use GenServer, restart: :transient

    def start_link(key, registry \\ Names),
      do: GenServer.start_link(__MODULE__, key, name: {:via, Registry, {registry, key}})

    def run(pid, fun) when is_pid(pid), do: GenServer.call(pid, fun, 30_000)
    def run(key, fun), do: GenServer.call({:via, Registry, {Names, key}}, fun, 30_000)

    def init("banned"), do: {:stop, :banned}
    def init("ignored"), do: :ignore
    def init("asks"), do: {:ok, Process.put(:"$answer", Quorate.Tree.restoring?()) || 0}
    def init(_key), do: Process.flag(:trap_exit, true) || {:ok, 0}

    def handle_call(:add, _from, count), do: {:reply, count + 1, count + 1}
    def handle_call({:put, state}, _from, _), do: {:reply, :ok, state}
    def handle_call(fun, _from, count), do: {:reply, fun.(), count}

    def terminate(_reason, pid) when is_pid(pid), do: send(pid, :terminated)
    def terminate(_reason, _count), do: :ok
  end

  setup do
    start_supervised!({Registry, keys: :unique, name: Names, prefix: "hall:"})
    start_supervised!({DynamicSupervisor, name: Rooms, registry: Names, timeout: 30_000})
    on_exit(fn -> Application.delete_env(:quorate, :local_keys) end)
    assert DynamicSupervisor.child_ids(Rooms) == []
    :ok
  end

  test "a room that starts at boot knows when it is restored" do
    room = [supervisor: Rooms, child: {Room, "asks"}, tree: [durable: true]]
    start_supervised!({Quorate.Ensure, room})
    started? = fn _ -> Process.sleep(10) && Registry.lookup(Names, "asks") != [] end
    assert Enum.find(1..3000, started?)
    answer = fn -> Room.run("asks", fn -> Process.get(:"$answer") end) end
    refute answer.()
    assert Room.run("asks", :add) == 1
    sleep!(Rooms, "asks")
    assert answer.()
  end

  test "starts, lookups and listings give the same pid" do
    {:ok, pid} = open(7)
    assert open(7) == {:error, {:already_started, pid}}
    assert open("7") == {:error, {:already_started, pid}}
    assert Registry.lookup(Names, 7) == [{pid, nil}]
    assert Registry.keys(Names, pid) == [7]
    assert Room.run(pid, :add) == 1

    sleep!(Rooms, 7)
    assert DynamicSupervisor.which_children(Rooms) == [{"7", pid, :worker, :dynamic}]
    assert DynamicSupervisor.child_ids(Rooms) == ["7"]
    assert DynamicSupervisor.count_children(Rooms).active == 1
    assert {:ok, %{status: :sleeping}} = Quorate.sandbox("hall:7")
    assert Room.run(pid, :add) == 2

    sleep!(Quorate.Tree, "hall:7")
    assert DynamicSupervisor.terminate_child(Rooms, pid) == :ok
    refute Process.alive?(pid)
    {:ok, next} = open(7)
    assert DynamicSupervisor.terminate_child(Rooms, pid) == {:error, :not_found}
    assert Room.run(next, :add) == 1
    assert DynamicSupervisor.terminate_child(Rooms, Room.run(7, &self/0)) == :ok
  end

  test "an existing tree is a child, and a listing finds its key while it sleeps" do
    {:ok, _} = Quorate.ensure_sandbox("hall:1", {Room, 1}, tree: true, timeout: 30_000)
    sleep!(Rooms, 1)
    assert [{"1", pid, _, _}] = DynamicSupervisor.which_children(Rooms)
    assert {:ok, %{status: :sleeping}} = Quorate.sandbox("hall:1")
    assert Registry.lookup(Names, 1) == [{pid, nil}]
    assert open(1) == {:error, {:already_started, pid}}
  end

  test "a refused start leaves nothing" do
    assert open("banned") == {:error, :banned}
    assert open("ignored") == :ignore
    assert Quorate.sandboxes(prefix: "hall:", consistency: :linearizable) == []
  end

  test "two kinds of process share a key" do
    {:ok, room} = open(7)
    other = %{start: {Agent, :start_link, [7]}}
    assert {:error, {:id_taken, "hall:7", _}} = DynamicSupervisor.start_child(Rooms, other)

    for prefix <- [nil, "hall", "hall:vip:"] do
      assert_raise ArgumentError, ~r/overlaps .* its own/, fn ->
        DynamicSupervisor.start_link(name: Chats, registry: Names, prefix: prefix)
      end
    end

    start_supervised!({Registry, keys: :unique, name: Topics, prefix: "topic:"})
    start_supervised!({DynamicSupervisor, name: Chats, registry: Topics, timeout: 30_000})
    {:ok, chat} = DynamicSupervisor.start_child(Chats, {Room, :start_link, [7, Topics]})
    assert [{"7", ^chat, _, _}] = DynamicSupervisor.which_children(Chats)
    assert DynamicSupervisor.terminate_child(Chats, room) == {:error, :not_found}
    assert DynamicSupervisor.terminate_child(Chats, 7) == :ok
    assert [{"7", ^room, _, _}] = DynamicSupervisor.which_children(Rooms)
  end

  test "isolated children, whose key is in a later argument" do
    start_supervised!({Registry, keys: :unique, name: Topics, prefix: "topic:"})
    key = fn _, _, _, [name: {:via, _, {_, key}}] -> key end
    options = [registry: Topics, key: key, isolation: [priority: :normal], timeout: 30_000]
    start_supervised!({DynamicSupervisor, [name: Chats] ++ options})
    agent = &{Agent, :start_link, [Kernel, :abs, [&1], [name: {:via, Registry, {Topics, 7}}]]}

    assert {:error, _} = DynamicSupervisor.start_child(Chats, agent.("no number"))
    assert DynamicSupervisor.child_ids(Chats) == []
    {:ok, pid} = DynamicSupervisor.start_child(Chats, agent.(1))
    assert DynamicSupervisor.start_child(Chats, agent.(1)) == {:error, {:already_started, pid}}
    :ok = Agent.update(pid, Kernel, :+, [1], 30_000)
    crash!(Chats, 7)
    assert Agent.get(pid, Kernel, :abs, [], 30_000) == 2
  end

  test "mistakes name their remedy" do
    assert_raise ArgumentError, ~r/prefix: .* before this supervisor/, fn ->
      DynamicSupervisor.start_link(name: Chats, registry: Topics)
    end

    assert {:error, {:badarg, {:key, remedy}}} = open(id: 7)
    assert remedy =~ "option key"
    unnamed = {Agent, :start_link, [Map, :new, []]}
    assert capture_log(fn -> DynamicSupervisor.start_child(Rooms, unnamed) end) =~ "option key"
    assert_raise ArgumentError, ~r/local_keys: true/, fn -> Registry.register(Names, 7, nil) end
  end

  test "OTP's functions don't take it for a supervisor without children" do
    {:ok, _} = open(7)

    assert capture_log(fn -> assert Supervisor.which_children(Rooms) == {:error, :unknown} end) =~
             "use the function of that name in Quorate.Supervisor"
  end

  test "with local_keys a test starts a process itself" do
    Application.put_env(:quorate, :local_keys, true)
    pid = start_supervised!({Room, 7})
    assert Registry.lookup(Names, 7) == [{pid, nil}]
    assert Room.start_link(7) == {:error, {:already_started, pid}}
    assert open(7) == {:error, {:already_started, pid}}
    assert_raise RuntimeError, ~r/is no tree/, fn -> sleep!(Rooms, 7) end

    {:ok, tree} = open(8)
    assert Registry.lookup(Names, 8) == [{tree, nil}]
    assert Room.run(8, fn -> Room.run(7, &self/0) end) == pid

    {:ok, agent} = Agent.start_link(fn -> 1 end, name: {:via, :quorate_tree, "hall:9"})
    assert :quorate_tree.whereis_name("hall:9") == agent
  end

  test "crash! restarts a tree with its saved state, without terminate" do
    {:ok, pid} = open(7)
    :ok = Room.run(pid, {:put, self()})
    before = Room.run(pid, &self/0)
    crash!(Rooms, 7)
    assert Room.run(pid, &self/0) != before
    assert :sys.get_state(pid) == self()
    refute_received :terminated
  end

  test "the helpers raise if something isn't carried" do
    for id <- [7, 8], do: {:ok, _} = open(id, tree: true)
    assert {{:not_carried, _}, _} = catch_exit(Room.run(7, {:put, :atomics.new(1, [])}))
    assert_raise RuntimeError, ~r/not carried.*atomics/s, fn -> sleep!(Rooms, 7) end
    assert_raise RuntimeError, ~r/not carried.*atomics/s, fn -> crash!(Rooms, 7) end
    {:ok, _} = Room.run(8, fn -> :timer.apply_after(600_000, Kernel, :abs, [1]) end)
    assert_raise RuntimeError, ~r/not carried.*timer/s, fn -> sleep!(Rooms, 8) end
  end

  test "a tree works for its test after each start" do
    {:ok, _} = open(7)
    {:ok, _} = Room.run(7, fn -> open(8) end)

    for id <- [7, 8], restart <- [&sleep!/2, &crash!/2] do
      restart.(Rooms, id)
      assert self() in Room.run(id, fn -> Process.get(:"$callers", []) end)
    end
  end

  test "delete_trees spares a tree that the test has only found" do
    {:ok, _} = open(7)

    other_test = fn ->
      clean_up = Quorate.Case.__set_up__([delete_trees: true], %{})
      {:error, {:already_started, _}} = open(7)
      {:ok, _} = open(8)
      clean_up.()
    end

    Task.await(Task.async(other_test), :infinity)
    assert DynamicSupervisor.child_ids(Rooms) == ["7"]
  end

  defp open(key, options \\ []), do: DynamicSupervisor.start_child(Rooms, {Room, key}, options)
end
