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

  test "steps and job/0 work in the tasks of a job" do
    Research.call!("topic", :ask)
    await_tasks()
    first = %{key: "topic", run: 1}
    assert Research.call!("topic", :result) == {:ok, {[first, first], 2}}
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
