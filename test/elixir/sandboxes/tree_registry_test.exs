# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TreeRegistryTest do
  use Quorate.Case

  import ExUnit.CaptureLog
  alias Quorate.Tree.Registry

  @moduletag :capture_log
  @names __MODULE__.Names

  defmodule Room do
    use GenServer
    def start_link(key), do: GenServer.start_link(__MODULE__, nil, name: via(key))
    def via(key), do: {:via, Registry, {Quorate.TreeRegistryTest.Names, key, :open}}
    def run(key, fun), do: GenServer.call(via(key), fun, 30_000)
    def init(nil), do: {:ok, []}
    def handle_call(:seen, _, seen), do: {:reply, seen, seen}
    def handle_call(fun, _, seen), do: {:reply, fun.(), seen}
    def handle_cast(message, seen), do: {:noreply, seen ++ [message]}
    def handle_info(message, seen), do: {:noreply, seen ++ [message]}
  end

  test "a key is the id of its sandbox" do
    start_supervised!({Elixir.Registry, keys: :unique, name: @names})
    assert Registry.lookup(@names, 7001) == []
    assert {:noproc, _} = catch_exit(Room.run(7001, :seen))
    assert_raise ArgumentError, fn -> Registry.send({@names, 7001}, :hello) end
    assert_raise ArgumentError, ~r/ensure_sandbox/, fn -> Registry.register(@names, 7001, 1) end
    assert {:error, {%ArgumentError{}, _}} = GenServer.start(Room, nil, name: Room.via(7001))
    assert_raise ArgumentError, ~r/sandbox_id/, fn -> Room.run({:room, 7001}, :seen) end
    assert_raise ArgumentError, ~r/unknown registry/, fn -> Registry.lookup(Nowhere, 7001) end

    create(7001, {Room, 7001})
    assert [{pid, :open}] = Registry.lookup(@names, 7001)
    assert Room.start_link(7001) == {:error, {:already_started, pid}}
    GenServer.cast(Room.via(7001), 1)
    send(pid, 2)
    Registry.dispatch(@names, 7001, fn [{pid, :open}] -> send(pid, 3) end)
    assert Registry.send({@names, 7001}, 4) == 4
    assert Quorate.cast({7001, []}, 5) == :ok
    assert Room.run(7001, :seen) == [1, 2, 3, 4, 5]
    assert Room.run(7001, fn -> Registry.lookup(@names, 7001) == [{self(), :open}] end)
    assert Room.run(7001, fn -> Registry.keys(@names, self()) end) == [7001]
    assert capture_log(fn -> Registry.count(@names) end) =~ "Quorate.sandboxes"
  end

  test "a function derives the id, and trees reach each other" do
    to_id = fn key -> with {room, _} <- key, do: "room:#{room}", else: (_ -> nil) end
    start_supervised!({Registry, keys: :unique, name: @names, sandbox_id: to_id})
    for room <- [1, 2], do: create("room:#{room}", {Room, {room, :table}})

    {:ok, _} = Room.run({2, :table}, fn -> Registry.register(@names, {2, :extra}, 5) end)
    assert [{_, 5}] = Registry.lookup(@names, {2, :extra})
    assert Registry.lookup(@names, {1, :extra}) == []

    assert Room.run({1, :table}, fn -> Room.run({2, :extra}, &Quorate.sandbox_id/0) end) ==
             "room:2"

    assert start_supervised!({Room, :lobby}) == GenServer.whereis(Room.via(:lobby))
  end

  test "a duplicate registry stays local" do
    start_supervised!({Registry, keys: :duplicate, name: @names})
    {:ok, _} = Registry.register(@names, "topic", 1)
    assert Registry.lookup(@names, "topic") == [{self(), 1}]
  end

  test "an isolated tree needs no registry of its own" do
    start_supervised!({Registry, keys: :unique, name: @names})
    name = Room.via("confined")
    agent = {Agent, :start_link, [Kernel, :abs, [1], [name: name]]}
    spec = {Supervisor, :start_link, [[%{id: :a, start: agent}], [strategy: :one_for_one]]}
    create("confined", spec, tree: [save_calls: true], isolation: [priority: :normal])
    :ok = Agent.update(name, Kernel, :+, [1], 30_000)
    catch_exit(Agent.update(name, Kernel, :/, [0], 30_000))
    assert Agent.get(name, Kernel, :abs, [], 30_000) == 2
  end

  test "check/3 runs the client functions" do
    start_supervised!({Registry, keys: :unique, name: @names})
    exercise = fn root -> assert Task.await(Task.async(Room, :run, ["x", &self/0])) == root end
    assert {:ok, %{warnings: []}} = Quorate.Tree.check({Room, "x"}, [], exercise)
  end

  test "check/3 reaches another tree, and finds calls without the alias" do
    start_supervised!({Registry, keys: :unique, name: @names})
    create("neighbor", {Room, "neighbor"})
    assert hints(fn -> Room.run("x", :seen) end) == []
    assert hints(fn -> Room.run("x", fn -> Room.run("neighbor", :seen) end) end) == [:calls_tree]
    plain = {:via, Elixir.Registry, {@names, "x"}}
    assert hints(fn -> GenServer.call(plain, :seen) end) == [:bypasses_quorate]
  end

  test "check/3 doesn't take a batched request to a member for a pid that is handed out" do
    start_supervised!({Registry, keys: :unique, name: @names})
    create("batched", {Room, "batched"})
    {_, pending} = :quorate_node_table.connection(hd(:quorate_node_table.members()))

    call = fn ->
      :atomics.add(pending, 1, 100)
      Room.run("batched", :seen)
    end

    assert hints(fn -> Room.run("x", call) end) == [:calls_tree]
    :atomics.put(pending, 1, 0)
  end

  test "the Registry of this Elixir has the tables in which a starting subscriber is hidden" do
    newer = if Version.match?(System.version(), ">= 1.19.0"), do: [{:duplicate, :key}], else: []

    for keys <- [:duplicate | newer], partitions <- [1, 3], key <- ["news", %{id: :_}] do
      start_supervised!({Registry, keys: keys, name: Topics, partitions: partitions})
      other = start_supervised!({Agent, fn -> Registry.register(Topics, key, nil) end})
      {:ok, _} = Registry.register(Topics, key, nil)
      assert :quorate_tree_runtime.hide_registration(self(), {Topics, key}, nil) == :ok
      assert Registry.lookup(Topics, key) == [{other, nil}]
      assert Registry.keys(Topics, self()) == [key]
      :ok = Registry.unregister(Topics, key)
      Enum.each([Agent, Topics], &stop_supervised!/1)
    end
  end

  test "a duplicate registry gets a hint, unless it belongs to PubSub" do
    start_supervised!({Registry, keys: :unique, name: @names})
    start_supervised!({Registry, keys: :duplicate, name: Topics})
    start_supervised!({Registry, keys: :duplicate, name: Bus, meta: [pubsub: :adapter]})
    publish = fn key, to -> Room.run(key, fn -> Registry.dispatch(to, "news", & &1) end) end
    assert hints(fn -> publish.("x", Topics) end) == [:local_registry, :local_dispatch]
    assert hints(fn -> publish.("x", Bus) end) == []
    create("publisher", {Room, "publisher"})
    publish.("publisher", Topics)
    assert {:ok, %{hints: hints}} = Quorate.Tree.info("publisher")
    assert %{field: [Topics]} = List.last(hints)
  end

  test "check/3 names a task that has already ended after its owner" do
    start_supervised!({Registry, keys: :unique, name: @names})

    work = fn ->
      ref = Process.monitor(Task.async(Kernel, :abs, [1]).pid)
      receive do: ({:DOWN, ^ref, _, _, _} -> :ok)
    end

    {:ok, report} = Quorate.Tree.check({Room, "x"}, [], fn _ -> Room.run("x", work) end)

    assert [%{type: :task, name: "Quorate.TreeRegistryTest.Room"}] = report.interrupted
  end

  defp hints(exercise) do
    options = [tree: true, other_trees: true]
    {:ok, report} = Quorate.Tree.check({Room, "x"}, options, fn _ -> exercise.() end)
    Enum.map(report.hints, & &1.reason)
  end

  test "run/3 warns once if a server takes its process for a client" do
    watch = fn pid -> fn _ -> Process.monitor(pid) && nil end end

    await_exit = fn pid ->
      Process.monitor(pid) && receive(do: ({:DOWN, _, _, ^pid, _} -> :ok))
    end

    for {how, client} <- [
          {nil, fn agent, _ -> Task.await(Task.async(Agent, :get, [agent, & &1])) end},
          {"monitored", &Agent.update(&1, watch.(&2))},
          {"monitored", &Agent.cast(&1, fn _ -> await_exit.(&2) |> watch.(&2).() end)},
          {"linked", &Agent.update(&1, fn _ -> Process.link(&2) end)},
          {"saved in a state", &Agent.cast(&1, fn _ -> &2 end)}
        ] do
      id = "run-#{System.unique_integer([:positive])}"
      name = {:via, :quorate_tree, id}
      create(id, {Agent, :start_link, [Kernel, :abs, [1], [name: name]]})
      run = {:erlang, :apply, [fn -> client.(name, self()) end, []]}

      log =
        capture_log(fn ->
          for _ <- 1..2 do
            {:ok, _} = Quorate.Tree.run(id, run, timeout: 30_000)
            :ok = :quorate.checkpoint_now(id, %{timeout: 30_000})
          end
        end)

      found = Regex.scan(~r/#{id}:.* was (.*), but .*Tree.Registry/, log, capture: :all_but_first)
      assert List.flatten(found) == List.wrap(how)
    end
  end

  defp create(id, spec, options \\ [tree: true]) do
    on_exit(fn -> Quorate.stop_sandbox(id) end)
    {:ok, _} = Quorate.ensure_sandbox(id, spec, [timeout: 30_000] ++ options)
  end
end
