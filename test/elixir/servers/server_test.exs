# SPDX-License-Identifier: Apache-2.0
defmodule Shop.Cart do
  @moduledoc "The example of Quorate.Server's documentation."
  use Quorate.Server
  def add(user, item), do: call!(user, {:add, item})
  def items(user), do: call!(user, :items)
  def init(_user), do: {:ok, []}
  def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
  def handle_call(:items, _from, items), do: {:reply, items, items}
end

defmodule Quorate.ServerTest do
  use Quorate.Case, async: false
  import ExUnit.CaptureLog
  import Quorate.Eventually
  require Logger
  alias Shop.Cart

  doctest Quorate.Server
  doctest Quorate.Error

  defmodule Profile do
    @moduledoc false
    use Quorate.Server, name: "profile", vsn: 2, placement: [preferred: [disk: :ssd]]
    defstruct [:name, tags: [:new]]

    @impl true
    def init(key), do: {:ok, %__MODULE__{name: key}}

    @impl true
    def load(1, name), do: %__MODULE__{name: name}

    @impl true
    def handle_call({:run, fun}, from, profile), do: fun.(from, profile)
    def handle_call(:get, _from, profile), do: {:reply, profile, profile}
  end

  defmodule Forker do
    @moduledoc false
    use Quorate.Server, budget: [processes: 5, action: :stop]

    def init(_key), do: {:ok, 0}
    def handle_call(:forks, _from, forks), do: {:reply, forks, forks}

    def handle_call(:fork, _from, forks) do
      tasks = for _ <- 1..10, do: elem(Task.start(Process, :sleep, [:infinity]), 1)
      {:reply, tasks, forks + 1}
    end
  end

  defp run(key, fun), do: Profile.call!(key, {:run, fn _, state -> {:reply, fun.(), state} end})

  test "outlives a crash and sleep" do
    Cart.add(1, :apples)
    for _ <- 1..5, do: crash!(Cart, 1)
    Cart.add("1", :pears)
    sleep!(Cart, 1)
    assert saved(Cart, 1) == [:pears, :apples]
    assert Cart.items(1) == [:pears, :apples]
  end

  @tag :capture_log
  test "its budget stops a server and its tasks, and a retry finds its state" do
    id = Quorate.Server.id({Forker, 1})
    assert Forker.call!(1, :forks) == 0
    tasks = Forker.call!(1, :fork)
    eventually(fn -> match?({:ok, %{status: {:failed, _}}}, Quorate.sandbox(id)) end)

    assert {:ok, %{status: {:failed, {:quorate_halt, {:budget_exceeded, %{limit: 5}}}}}} =
             Quorate.sandbox(id)

    refute Enum.any?(tasks, &Process.alive?/1)
    violations = fn -> Quorate.IsolationEnforcer.violations(id) end
    eventually(fn -> match?([%{kind: :budget_processes}], violations.()) end)
    assert Quorate.retry_sandbox(id) == :ok
    assert Forker.call!(1, :forks) == 1
  end

  test "each test has its own keys, which it shares with its processes" do
    assert Cart.keys() == {:ok, []}
    Cart.add(1, :test)
    Task.await(Task.async(fn -> Cart.add(1, :task) end))
    Agent.get(start_supervised!({Agent, fn -> 0 end}), fn _ -> Cart.add(1, :supervised) end)
    run(1, fn -> Cart.add(1, :server) end)

    test = self()
    stranger = spawn(fn -> for _ <- 1..2, do: receive(do: (f -> send(test, {:got, f.()}))) end)
    send(stranger, fn -> Quorate.Server.id({Cart, 1}) end)
    assert_receive {:got, "Shop.Cart/1"}, 10_000
    allow(stranger)
    send(stranger, fn -> Cart.items(1) end)
    assert_receive {:got, [:server, :supervised, :task, :test]}, 10_000
  end

  test "the servers of a test are deleted at its end" do
    {id, clean_up} =
      Task.await(
        Task.async(fn ->
          clean_up = Quorate.Case.__isolate__()
          Cart.add(1, :apples)
          {Quorate.Server.id({Cart, 1}), clean_up}
        end),
        30_000
      )

    assert {:ok, _} = Quorate.sandbox(id)
    clean_up.()
    assert Quorate.sandbox(id) == {:error, :not_found}
  end

  test "callbacks and tasks have the caller's $callers and Logger metadata, and a label" do
    Logger.metadata(request_id: "abc")
    look = fn -> {Process.get(:"$callers"), Logger.metadata(), Process.get(:"$process_label")} end
    {callers, metadata, label} = Task.await(Task.async(fn -> run(7, look) end), 30_000)
    assert [_task, test] = callers
    assert test == self()
    assert metadata[:request_id] == nil
    assert label == {Profile, "7"}

    assert {[^test], metadata, _} = run(7, look)
    assert Map.new(metadata) == %{request_id: "abc", sandbox: Quorate.Server.id({Profile, 7})}

    task = fn -> send(test, {:task, look.()}) && Process.sleep(:infinity) end
    Profile.call!(7, {:run, fn _, state -> {:reply, :ok, state, [{:async, :a, task}]} end})
    assert_receive {:task, {[_server, ^test], metadata, _}}, 10_000
    assert metadata[:request_id] == "abc"
  end

  test "an exception fails that call, and the error says why" do
    log =
      capture_log(fn ->
        error = assert_raise Quorate.Error, fn -> run(1, fn -> raise "no stock" end) end
        assert %{outcome: :no_effect, server: {Profile, 1}} = error
        assert {:exception, :error, %RuntimeError{}, [_ | _]} = error.reason
        assert Exception.message(error) =~ ~r/Profile 1 failed without effect.*no stock/s
      end)

    assert log =~ "(RuntimeError) no stock"
  end

  test "old states are converted, and structs get their new fields" do
    put_saved(Profile, 1, "ann", vsn: 1)
    assert Profile.call!(1, :get) == %Profile{name: "ann", tags: [:new]}
    put_saved(Profile, 1, Map.delete(%Profile{name: "bob"}, :tags))
    assert Profile.call!(1, :get) == %Profile{name: "bob", tags: [:new]}
  end

  test "a pid in the state is reported in tests" do
    keep_pid = {:run, fn _, profile -> {:reply, :ok, %{profile | tags: [self()]}} end}
    assert capture_log(fn -> Profile.call!(1, keep_pid) end) =~ "invalid after a restart"
  end

  test "a deleted server is gone" do
    Cart.add(1, :apples)
    assert Cart.delete(1) == :ok
    assert_raise RuntimeError, ~r/no saved state/, fn -> saved(Cart, 1) end
    eventually(fn -> Quorate.sandbox(Quorate.Server.id({Cart, 1})) == {:error, :not_found} end)
  end

  test "wrong keys and options raise" do
    for key <- [nil, :alice, 1.5, "", ~c"alice", {1, 2}, %{}, String.duplicate("x", 256)] do
      assert_raise ArgumentError, ~r/a key of Shop.Cart is/, fn -> Cart.items(key) end
    end

    assert_raise ArgumentError, ~r/unknown option :retry/, fn ->
      Cart.call(1, :items, retry: 1)
    end

    assert_raise ArgumentError, ~r/:timeout is/, fn -> Cart.call(1, :items, -1) end

    for {options, message} <- [
          {[sleep_afer: 1000], "unknown option :sleep_afer"},
          {[sleep_after: 5], "at least 100"},
          {[mode: :available], "always strong"},
          {[name: "a/b"], "without a slash"}
        ] do
      assert_raise ArgumentError, ~r/#{message}/, fn ->
        Code.eval_quoted(
          quote do
            defmodule unquote(Module.concat(__MODULE__, "M#{:erlang.phash2(options)}")) do
              use Quorate.Server, unquote(options)
              def init(_), do: {:ok, 0}
              def handle_call(_, _, state), do: {:reply, state, state}
            end
          end
        )
      end
    end
  end
end

defmodule Quorate.CaseAfterTemplateTest do
  use ExUnit.Case, async: true
  use Quorate.Case

  test "isolates keys after another `use`" do
    assert Quorate.Server.id({Shop.Cart, 1}) =~ ~r"^test-.*:Shop.Cart/1$"
  end
end
