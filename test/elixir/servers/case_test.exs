# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.CaseTest do
  # How Quorate.Case treats unfinished work, and how a script waits for it.
  use Quorate.Case, async: false, clock: :manual
  import ExUnit.CaptureLog
  alias Quorate.Server

  defmodule Chat do
    @moduledoc false
    use Quorate.Server, project: true
    @compile {:no_warn_undefined, DBConnection}

    def run(key, actions), do: call!(key, actions, request_id: true, timeout: 60_000)
    def init(_key), do: {:ok, []}
    def handle_call(actions, _from, log), do: {:reply, :ok, [:called | log], actions}
    def handle_cast(actions, log), do: {:noreply, [:cast | log], actions}
    def handle_async(_name, result, log), do: {:noreply, [result | log]}

    def project("slow", _change, _version), do: query()
    def project("seen", change, version), do: note({change, version})
    def project("broken", _change, _version), do: {:error, :down}

    def project("once", _change, version),
      do: if(noted?(version), do: :stale, else: note(version))

    def project(_key, _change, _version), do: :ok

    def query do
      note({:began, self()})
      Process.sleep(100)
      note({:ended, self()})
    end

    def query_and_hang, do: DBConnection.run(&query/0) && Process.sleep(:infinity)
    def hang_once, do: if(Server.job().attempt == 1, do: Process.sleep(:infinity), else: :answer)
    def fail, do: exit(:declined)

    def notes, do: Agent.get(__MODULE__, &Enum.reverse/1, :infinity)
    defp note(note), do: Agent.update(__MODULE__, &[note | &1], :infinity)
    defp noted?(note), do: note in notes()
  end

  # Only the name of the module on the stack matters.
  setup_all do
    Code.compile_string("defmodule DBConnection, do: def(run(query), do: {:ok, query.()})")
    on_exit(fn -> :code.delete(DBConnection) end)
    start_supervised!(%{id: Chat, start: {Agent, :start_link, [fn -> [] end, [name: Chat]]}})
    :ok
  end

  setup do: Agent.update(Chat, fn _ -> [] end, :infinity)

  for {title, interrupt} <- [
        {"crash!/2", quote(do: crash!(Chat, var!(key)))},
        {"sleep!/2", quote(do: sleep!(Chat, var!(key)))},
        {"put_saved/3", quote(do: put_saved(Chat, var!(key), []))}
      ] do
    @tag :capture_log
    test "#{title} lets a running projection finish" do
      key = "slow"
      Chat.run(key, [])
      pid = await_query()
      unquote(interrupt)
      assert {:ended, pid} in Chat.notes()
    end
  end

  @tag :capture_log
  test "crash!/2 and a cancellation let the query of a job finish, but not the job" do
    for interrupt <- [&crash!(Chat, &1), &Chat.run(&1, [{:cancel_task, :job}])] do
      Agent.update(Chat, fn _ -> [] end, :infinity)
      key = System.unique_integer([:positive])
      Chat.run(key, [{:job, :job, {Chat, :query_and_hang, []}}])
      pid = await_query()
      monitor = Process.monitor(pid)
      interrupt.(key)
      assert_receive {:DOWN, ^monitor, :process, _, :killed}
      assert {:ended, pid} in Chat.notes()
    end
  end

  test "a projection finishes before the on_exit that would close the database" do
    Chat.run("slow", [])
    pid = await_query()
    # ExUnit would stop this child with a time limit, which a stalled machine could exceed.
    {:ok, supervisor} = ExUnit.fetch_test_supervisor()
    [{_, finisher, _, [Quorate.Case.Finisher]}] = Supervisor.which_children(supervisor)
    GenServer.stop(finisher)
    assert {:ended, pid} in Chat.notes()
  end

  test "the cleanup lets a projection finish, and doesn't warn of unfinished work" do
    {{pid, id}, log} =
      with_log(fn ->
        Task.await(
          Task.async(fn ->
            clean_up = Quorate.Case.__isolate__()
            Chat.run("slow", [{:job, :job, {Chat, :hang_once, []}}])
            result = {await_query(), Server.id({Chat, "slow"})}
            clean_up.()
            result
          end),
          :infinity
        )
      end)

    assert {:ended, pid} in Chat.notes()
    refute log =~ id
  end

  @tag :capture_log
  test "without an option a job stays paused after a crash" do
    Chat.run(1, [{:job, :job, {Chat, :hang_once, []}}])
    crash!(Chat, 1)
    await_tasks(60_000)
    assert {:ok, [%{kind: :job, status: :waiting}]} = Server.work({Chat, 1})
  end

  @tag [capture_log: true, skip_pauses: true]
  test "skip_pauses repeats an interrupted job, and a failing job to its last attempt" do
    now = Server.now()
    Chat.run(1, [{:job, :job, {Chat, :hang_once, []}}])
    crash!(Chat, 1)
    Chat.run(2, [{:job, :job, {Chat, :fail, []}, max_attempts: 3}])
    await_tasks(60_000)
    assert saved(Chat, 1) == [{:ok, :answer}, :called]
    assert saved(Chat, 2) == [{:exit, :declined}, :called]
    assert Server.now() == now
  end

  @tag [capture_log: true, skip_pauses: true]
  test "skip_pauses gives up on work that always fails" do
    Chat.run("broken", [])

    assert_raise RuntimeError, ~r/projection of server .*broken fails with/, fn ->
      await_tasks(60_000)
    end
  end

  @tag [capture_log: true, repeat_projections: true]
  test "repeat_projections finds a project/3 that can't take a version twice" do
    Chat.run("seen", [])
    await_tasks(60_000)
    assert [{{:changed, [:called]}, _} = call, call] = Chat.notes()
    Chat.run("once", [])

    assert_raise RuntimeError, ~r/once fails.*\n.*version that it has written before/, fn ->
      await_tasks(60_000)
    end
  end

  test "without that option a version is projected once" do
    Chat.run("seen", [])
    await_tasks(60_000)
    assert [_] = Chat.notes()
  end

  test "await_work/2 waits for casts, tasks, messages and projections" do
    :ok = Chat.cast(1, [{:async, :task, &Chat.query/0}], 60_000)
    assert Server.await_work({Chat, 1}) == :ok
    assert saved(Chat, 1) == [{:ok, :ok}, :cast]

    Chat.run(2, [{:send, {Chat, "slow"}, []}])
    assert Server.await_work() == :ok
    assert [began: _, ended: _, began: _, ended: _] = Chat.notes()
  end

  @tag :capture_log
  test "await_work/2 names the servers whose work is unfinished" do
    Chat.run(1, [{:job, :job, {Chat, :fail, []}}])
    assert Server.await_work(Chat, 50) == {:error, {:unfinished, [Server.id({Chat, 1})]}}
    assert_raise ArgumentError, ~r/:timeout/, fn -> Server.await_work(Chat, 0) end
  end

  defp await_query, do: Quorate.Eventually.eventually(fn -> Chat.notes()[:began] end)
end
