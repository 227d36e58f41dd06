# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.StepsTest do
  use Quorate.Case, async: false, skip_pauses: true
  alias Quorate.Server

  defmodule Research do
    @moduledoc false
    use Quorate.Server

    def init(_key), do: {:ok, nil}
    def handle_call(:result, _from, result), do: {:reply, result, result}
    def handle_call(:ask, _from, nil), do: {:reply, :ok, nil, [{:job, :j, {Research, :run, []}}]}
    def handle_async(:j, result, nil), do: {:noreply, result}

    def run do
      search = fn n ->
        Server.step({:search, n}, fn -> Map.take(Server.job(), [:key, :run]) end)
      end

      found = for {:ok, job} <- Task.async_stream(1..2, search, timeout: :infinity), do: job
      if Server.job().run == 1, do: Server.snooze(0)
      {found, Server.job().run}
    end
  end

  defmodule Failing do
    @moduledoc false
    use Quorate.Server

    def init(_key), do: {:ok, nil}
    def handle_call(action, _from, nil), do: {:reply, :ok, nil, [action]}

    def handle_async(:j, {:exit, _}, nil) do
      send(:steps_test, {:alive, Enum.filter(Agent.get(:steps_tasks, & &1), &Process.alive?/1)})
      {:noreply, nil}
    end

    def run(how, supervisor) do
      job = self()

      hang = fn ->
        Process.flag(:trap_exit, true)
        task = self()
        Agent.update(:steps_tasks, &[task | &1])
        send(job, :began)
        Process.sleep(:infinity)
      end

      Task.async(fn -> Task.await(Task.async(hang), :infinity) end)
      Task.async(fn -> Enum.to_list(Task.async_stream([1], fn _ -> hang.() end)) end)
      Task.Supervisor.async(supervisor, hang)
      for _ <- 1..3, do: receive(do: (:began -> :ok))
      if how == :link, do: Task.await(Task.async(fn -> exit(:shutdown) end), :infinity)
      raise "failed"
    end
  end

  for how <- [:raise, :link], kind <- [:job, :async] do
    @tag :capture_log
    test "the tasks of a #{kind} are gone after a #{how}" do
      Process.register(self(), :steps_test)
      agent = start_supervised!({Agent, fn -> [] end})
      Process.register(agent, :steps_tasks)
      args = [unquote(how), start_supervised!(Task.Supervisor)]

      actions = %{
        job: {:job, :j, {Failing, :run, args}, max_attempts: 1},
        async: {:async, :j, fn -> apply(Failing, :run, args) end}
      }

      Failing.call!(1, actions[unquote(kind)])
      assert_receive {:alive, alive}, 30_000
      assert alive == []
    end
  end

  test "steps and job/0 work in the tasks of a job" do
    Research.call!("topic", :ask)
    await_tasks()
    first = %{key: "topic", run: 1}
    assert Research.call!("topic", :result) == {:ok, {[first, first], 2}}
  end

  defmodule Poller do
    @moduledoc false
    use Quorate.Server
    defstruct [:id]

    def init(_key), do: {:ok, []}
    def handle_call(actions, _from, log), do: {:reply, :ok, log, actions}
    def handle_timer(name, actions, log), do: {:noreply, log ++ [name], actions}
    def handle_async(_name, result, log), do: {:noreply, log ++ [result]}

    def poll, do: if(Server.job().run < 5, do: Server.snooze(60_000), else: Process.sleep(100))
    def steps(names), do: Enum.each(names, &Server.step(&1, fn -> :ok end))
  end

  @tag clock: :manual, await_jobs: true
  test "advance/1 waits for jobs, and for their next runs" do
    job = {:job, :j, {Poller, :poll, []}, timeout: 1}
    Poller.call!(1, [{:timer, :due, {:in, 1000}, [job]}, {:timer, :late, {:in, 600_000}, []}])
    advance(3_600_000)
    assert Poller.peek!(1) == [:due, {:ok, :ok}, :late]
  end

  @tag clock: :manual, await_jobs: true, capture_log: true
  test "the timeout of a job follows the clock" do
    job = {:job, :j, {Process, :sleep, [:infinity]}, timeout: 600_000, max_attempts: 1}
    timers = for ms <- [599_999, 600_001], do: {:timer, ms, {:in, ms}, []}
    Poller.call!(1, [job | timers])
    advance(3_600_000)
    assert Poller.peek!(1) == [599_999, {:exit, :timeout}, 600_001]
  end

  test "a struct of the application in the name of a step is logged" do
    log =
      ExUnit.CaptureLog.capture_log(fn ->
        names = [{:day, ~D[2026-01-01]}, {:poll, struct(Poller)}]
        Poller.call!(1, [{:job, :j, {Poller, :steps, [names]}}])
        await_tasks()
      end)

    assert log =~ "contains the struct Quorate.StepsTest.Poller"
    refute log =~ "Date"
  end

  test "a step outside a job raises with its cause" do
    text =
      try do
        Server.step(:a, fn -> :a end)
      catch
        :error, :not_in_job -> Exception.format(:error, :not_in_job, __STACKTRACE__)
      end

    assert text =~ "works only in a job"
  end
end
