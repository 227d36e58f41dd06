# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.CheckpointsTest do
  # Checkpoints of the process types of Elixir and OTP.
  use ExUnit.Case

  import Quorate.Eventually
  alias Quorate.StateCheckpointer

  @wait 30_000

  defmodule Server do
    use GenServer
    def start_link(count), do: GenServer.start_link(__MODULE__, count)
    def init(count), do: {:ok, count}
    def handle_call(:hibernate, _, count), do: {:reply, :ok, count, :hibernate}
    def work, do: Process.sleep(:infinity)
  end

  defmodule Machine do
    def callback_mode, do: :handle_event_function
    def init(data), do: {:ok, :idle, data}
    def handle_event(_, _, _, _), do: :keep_state_and_data
  end

  # Neither a task nor a plain process answers system messages, whatever its function is called.
  defmodule Job do
    def init(_), do: Process.sleep(:infinity)
    def start_plain, do: {:ok, :proc_lib.spawn_link(__MODULE__, :init, [nil])}
    def start_hibernating, do: {:ok, :proc_lib.spawn_link(__MODULE__, :hibernate, [])}

    def hibernate do
      receive do
        _ -> hibernate()
      after
        0 -> :proc_lib.hibernate(__MODULE__, :hibernate, [])
      end
    end

    # Calls the function with more frames on the stack than a stack trace shows.
    def deep(0, fun), do: fun.()
    def deep(depth, fun) when rem(depth, 2) == 0, do: hd([deep(depth - 1, fun) | id([])])
    def deep(depth, fun), do: elem({deep(depth - 1, fun), id(nil)}, id(0))
    def id(term), do: Function.identity(term)
  end

  defmodule Tree do
    def start_link(%{state: saved}) do
      count = with {:ok, %{agent: count}} <- saved, do: count, else: (_ -> 0)

      children = [
        child(:agent, Agent, [fn -> count end, [name: Tree.Counter]]),
        child(:sleepy, Agent, [fn -> :zzz end, [hibernate_after: 0]]),
        child(:by_mfa, Agent, [Function, :identity, [:mfa]]),
        child(:server, Server, [1]),
        child(:machine, :gen_statem, [Machine, 2, []]),
        child(:events, :gen_event, []),
        child(:task, Task, [Job, :init, [nil]]),
        child(:task_of_a_server, Task, [Server, :work, []]),
        child(:deep_task, Task, [Job, :deep, [30, &Server.work/0]]),
        child(:tasks, Task.Supervisor, [[name: Tree.Tasks]]),
        child(:dynamic, DynamicSupervisor, [[name: Tree.Dynamic]]),
        child(:inner, Supervisor, [
          [child(:agent, Agent, [fn -> 3 end])],
          [strategy: :one_for_one]
        ])
      ]

      Supervisor.start_link(children, strategy: :one_for_one)
    end

    def child(id, module, args), do: %{id: id, start: {module, :start_link, args}}
  end

  @empty %{
    agent: 0,
    sleepy: :zzz,
    by_mfa: :mfa,
    server: 1,
    machine: {:idle, 2},
    events: [],
    tasks: [],
    dynamic: [],
    inner: %{agent: 3}
  }

  setup context do
    id = Atom.to_string(context.test)
    spec = %{id: Tree, start: {Tree, :start_link, []}, type: :supervisor}
    {:ok, %{pid: pid}} = Quorate.create_sandbox(id, spec, checkpoint: %{}, timeout: @wait)
    on_exit(fn -> Quorate.stop_sandbox(id) end)
    %{id: id, pid: pid}
  end

  test "each type of process is saved, at any depth", %{id: id, pid: pid} do
    assert saved(id) == @empty

    {_, server, _, _} = List.keyfind(Supervisor.which_children(pid), :server, 0)
    :ok = GenServer.call(server, :hibernate)
    {:ok, _} = Task.Supervisor.start_child(Tree.Tasks, &Server.work/0)
    Task.Supervisor.async_nolink(Tree.Tasks, Job, :init, [nil])
    {:ok, inner} = DynamicSupervisor.start_child(Tree.Dynamic, {DynamicSupervisor, []})
    {:ok, _} = DynamicSupervisor.start_child(inner, {Agent, fn -> 4 end})
    assert saved(id) == %{@empty | dynamic: [[4]]}
    assert :quorate_checkpoint_health.summary() == %{}
  end

  test "an agent that is busy deep in a call is awaited", %{id: id} do
    test = self()

    wait = fn ->
      send(test, :begun)
      Process.sleep(100)
    end

    Agent.cast(Tree.Counter, fn count -> Job.deep(30, wait) && count + 1 end)
    assert_receive :begun, @wait
    assert saved(id).agent == 1
  end

  test "plain processes are left out, and reported", %{id: id, pid: pid} do
    for start <- [:start_plain, :start_hibernating],
        do: {:ok, _} = Supervisor.start_child(pid, %{id: start, start: {Job, start, []}})

    assert saved(id) == @empty
    assert :quorate_checkpoint_health.summary() == %{checkpoints_incomplete: {1, id}}

    # The member drops its finding with the next keep-alive, and later tests expect none.
    :ok = Quorate.stop_sandbox(id)
    eventually(fn -> Quorate.HealthChecker.node_health_check().findings == [] end)
  end

  test "a tree that falls asleep keeps each call that its agent has answered", %{id: id} do
    agent = Process.whereis(Tree.Counter)
    {:ok, _} = DynamicSupervisor.start_child(Tree.Dynamic, {Server, 5})
    caller = Task.async(fn -> count_until_exit(agent, 0) end)
    :ok = Quorate.sleep(id)
    answered = Task.await(caller, @wait)

    assert {:ok, saved, _} = Quorate.recover_state(id)
    assert saved == %{@empty | agent: answered, dynamic: [5]}
    {:ok, _} = Quorate.await_sandbox(id, timeout: @wait)
    assert Agent.get(Tree.Counter, & &1) == answered
  end

  defp count_until_exit(agent, last) do
    Agent.get_and_update(agent, &{&1 + 1, &1 + 1}, @wait)
  catch
    :exit, _ -> last
  else
    count -> count_until_exit(agent, count)
  end

  defp saved(id) do
    assert StateCheckpointer.checkpoint_now(id, timeout: @wait) == :ok
    {:ok, state, _} = Quorate.recover_state(id)
    state
  end
end
