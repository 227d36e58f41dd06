# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TreeTest do
  # Trees of Elixir's own kinds of processes, and what check/3 says of them.
  use ExUnit.Case

  import Quorate.Eventually
  alias Quorate.Tree

  @moduletag :capture_log
  @wait [timeout: 30_000]

  defmodule Box do
    use GenServer
    def start_link(key), do: GenServer.start_link(__MODULE__, nil, name: via(key))
    def via(key), do: {:via, Registry, {Quorate.TreeTest.Names, key}}
    def put(key, fun), do: GenServer.call(via(key), fun)
    def init(nil), do: {:ok, nil}
    def handle_call(:get, _, state), do: {:reply, state, state}
    def handle_call(fun, _, _), do: {:reply, :ok, fun.()}
  end

  defmodule Session do
    use Supervisor
    def start_link(_), do: Supervisor.start_link(__MODULE__, nil)

    def init(nil) do
      children = [
        {Registry, keys: :unique, name: Quorate.TreeTest.Names},
        %{id: :count, start: {Agent, :start_link, [fn -> 0 end, [name: Box.via(:count)]]}},
        {DynamicSupervisor, name: Box.via(:boxes), strategy: :one_for_one, max_restarts: 99},
        {Task.Supervisor, name: Box.via(:tasks)}
      ]

      Supervisor.init(children, strategy: :one_for_one)
    end

    def open(key, restart \\ :permanent) do
      spec = Supervisor.child_spec({Box, key}, restart: restart)
      {:ok, _} = DynamicSupervisor.start_child(Box.via(:boxes), spec)
      Agent.cast(Box.via(:count), &(&1 + 1))
    end

    def count, do: Agent.get(Box.via(:count), & &1)
  end

  describe "a sandbox" do
    setup do
      {:ok, _} = Quorate.create_sandbox("session", Session, [tree: true] ++ @wait)

      on_exit(fn ->
        :ok = Quorate.stop_sandbox("session")
        eventually(fn -> Quorate.sandbox("session") == {:error, :not_found} end)
      end)
    end

    test "check/3 advises fixed partitions" do
      for {options, reasons} <- [
            {[], [:partitions]},
            {[partitions: System.schedulers_online() + 1], []}
          ] do
        spec = {PartitionSupervisor, [child_spec: DynamicSupervisor, name: :parts] ++ options}
        assert {:ok, %{hints: hints}} = Tree.check(spec, [], fn _ -> :ok end)
        assert Enum.map(hints, & &1.reason) == reasons
      end
    end

    test "keeps agents, dynamic children, their names and regular expressions" do
      for key <- [:permanent, :temporary] do
        assert Tree.run("session", {Session, :open, [key, key]}, @wait) == {:ok, :ok}
        make = fn -> Regex.compile!("^#{key}$", "i") end
        assert Quorate.call({"session", key}, make, [save: true] ++ @wait) == {:ok, :ok}
      end

      Process.exit(GenServer.whereis(Box.via(:permanent)), :kill)
      assert {:ok, %Regex{}} = Quorate.call({"session", :permanent}, :get, @wait)
      :ok = Quorate.sleep("session")
      eventually(fn -> match?({:ok, %{status: :sleeping}}, Quorate.sandbox("session")) end)

      assert Tree.run("session", {Session, :count, []}, @wait) == {:ok, 2}
      assert {:ok, regex} = Quorate.call({"session", Box.via(:temporary)}, :get, @wait)
      assert "Temporary" =~ regex
      assert "permanent" =~ GenServer.call(Box.via(:permanent), :get)
      assert {:ok, %{not_carried: [], set_aside: []}} = Tree.info("session")
    end

    test "names a task while it runs" do
      work = {Task.Supervisor, :start_child, [Box.via(:tasks), Process, :sleep, [:infinity]]}
      assert {:ok, {:ok, task}} = Tree.run("session", work, [save: true] ++ @wait)
      assert {:ok, %{not_carried: [], awake: [%{reason: :work} | _]}} = Tree.info("session")
      Process.exit(task, :shutdown)
      eventually(fn -> match?({:ok, %{awake: [], set_aside: []}}, Tree.info("session")) end)
    end
  end

  describe "check/3" do
    test "a task that loads defaults doesn't overwrite the restored state" do
      load = fn ->
        Process.sleep(50)
        Agent.update(__MODULE__, fn _ -> :default end)
      end

      store = %{id: :store, start: {Agent, :start_link, [fn -> nil end, [name: __MODULE__]]}}
      start = {Supervisor, :start_link, [[store, {Task, load}], [strategy: :one_for_one]]}

      assert {:ok, %{warnings: warnings}} =
               Tree.check(start, [], fn _ ->
                 eventually(fn -> Agent.get(__MODULE__, & &1) == :default end)
                 Agent.update(__MODULE__, fn _ -> :changed end)
               end)

      refute Enum.any?(warnings, &(&1.reason == :differs))
    end

    test "tells what is carried, and what production can't see" do
      test = self()

      changes = [
        fine: fn -> 1 end,
        subscriber: fn -> %{owner: {test, :atomics.new(1, [])}} end,
        timer: fn -> is_reference(Process.send_after(test, :late, 60_000)) end,
        key: fn -> elem(Registry.register(Quorate.TreeTest.Names, :second, nil), 0) end,
        clock: fn -> System.monotonic_time(:millisecond) + 500 end,
        fun: fn -> fn -> 1 end end
      ]

      assert {:ok, report} =
               Tree.check(Session, [], fn _ ->
                 for {key, _} <- changes, do: Session.open(key)
                 Supervisor.count_children(Box.via(:boxes))
                 for {key, fun} <- changes, do: Box.put(key, fun)
               end)

      assert [%{path: [_, 2], field: [:state, :owner, 2], reason: :atomics}] = report.not_carried

      assert %{status: :carried} = Enum.find(report.children, &(&1.path == [:count]))

      assert Enum.sort(for w <- report.warnings, do: {List.last(w.path), w.reason}) == [
               {5, :monotonic_time},
               {6, :anonymous_function},
               {Quorate.TreeTest.Names, :fixed_name}
             ]

      assert Enum.any?(report.hints, &(&1.reason == :timer_for_other))
      assert Process.whereis(Quorate.TreeTest.Names) == nil
    end

    test "refuses isolation, and passes failures on" do
      assert Tree.check(Session, [isolation: true], & &1) == {:error, {:badarg, :isolation}}
      assert {:error, {:start_failed, _}} = Tree.check({Box, :no_registry}, [], & &1)
      assert_raise RuntimeError, fn -> Tree.check(Session, true, fn _ -> raise "bug" end) end
      assert {:ok, %{not_carried: [], warnings: []}} = Tree.check({Agent, &Map.new/0}, [], & &1)
    end
  end

  defmodule Buffer do
    use GenServer

    def start_link(sink), do: GenServer.start_link(__MODULE__, sink)

    def init(sink) do
      Process.flag(:trap_exit, true)
      {:ok, {sink, []}}
    end

    def handle_call(line, _from, {sink, lines}), do: {:reply, :ok, {sink, [line | lines]}}

    def terminate(_reason, {sink, lines}) do
      :logger.error("the buffer stops with ~b lines", [length(lines)])
      Enum.each(lines, &Agent.update(sink, Map, :put, [&1, 1]))
    end
  end

  @tag :capture_log
  test "check/3 warns of a buffer that terminate flushes, but not of its log" do
    Process.register(start_supervised!({Agent, &Map.new/0}), Buffer.Sink)
    check = &Quorate.Tree.check({Buffer, Buffer.Sink}, [], &1)

    assert {:ok, %{warnings: []}} = check.(fn _ -> :ok end)
    assert {:ok, %{warnings: [%{reason: :terminate_sends}]}} = check.(&GenServer.call(&1, "line"))
    refute_received _

    options = [children: %{Buffer => :skip_terminate}]

    assert {:ok, %{warnings: [], not_carried: []}} =
             Tree.check({Buffer, Buffer.Sink}, options, &GenServer.call(&1, "line"))
  end
end
