# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.WaitsTest do
  use Quorate.Case, async: false, clock: :manual, await_jobs: true, skip_pauses: true
  import ExUnit.CaptureLog
  alias Quorate.Server

  defmodule Flow do
    use Quorate.Server

    def init(_key), do: {:ok, :new}
    def handle_call(actions, _from, state), do: {:reply, Server.job_info(:flow), state, actions}
    def handle_async(:flow, result, _state), do: {:noreply, result}

    def until(date) do
      Server.sleep(:date, date)
      {Server.step(:now, &Server.now/0), Server.await(:answer, timeout: DateTime.add(date, 60))}
    end

    # Each wait follows tasks that have only just delivered their results.
    def after_tasks do
      for round <- 1..50 do
        Task.await(Task.async(fn -> :ok end))
        Enum.to_list(Task.async_stream(1..3, & &1))
        Server.await({:round, round}, timeout: 0)
      end
    end

    def beside_a_task do
      Task.async(Process, :sleep, [:infinity])
      Server.await(:answer)
    end
  end

  test "a sleep and a timeout may end at a DateTime" do
    date = DateTime.add(Server.now(), 400 * 86_400)
    assert start(:until, [date]) == nil
    assert %{status: :awaiting, wait: :date} = Flow.call!(1, [], 60_000)
    advance(:timer.hours(24 * 401))
    await_tasks()
    assert Flow.peek!(1) == {:ok, {date, :timeout}}
  end

  test "tasks that have been awaited don't prevent a wait" do
    start(:after_tasks, [])
    assert Flow.peek!(1) == {:ok, List.duplicate(:timeout, 50)}
  end

  test "a wait beside a running task fails, and the log says why" do
    assert capture_log(fn -> start(:beside_a_task, []) end) =~ "await or stop them first"
    assert {:exit, {%ErlangError{original: {:cannot_wait, :beside_tasks}}, _}} = Flow.peek!(1)
  end

  test "outside a server" do
    assert catch_error(Server.await(:answer)) == :not_in_job
    assert_raise ArgumentError, ~r/only in a callback/, fn -> Server.job_info(:flow) end
    assert Server.ended_job() == nil
  end

  defp start(function, args) do
    info = Flow.call!(1, [{:job, :flow, {Flow, function, args}, max_attempts: 1}], 60_000)
    await_tasks()
    info
  end
end
