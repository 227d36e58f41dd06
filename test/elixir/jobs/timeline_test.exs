# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TimelineTest do
  use Quorate.Case, async: false, await_jobs: true, skip_pauses: true
  alias Quorate.Server

  @moduletag :capture_log

  defmodule Archive do
    use Quorate.Server

    def init(_key), do: {:ok, :new}
    def handle_call(actions, _from, state), do: {:reply, Server.ended_steps(), state, actions}

    def handle_async(_name, {outcome, _}, _state) do
      if :persistent_term.erase(__MODULE__), do: Process.exit(self(), :kill)
      {:noreply, {outcome, Server.ended_steps(), Map.keys(Server.ended_job() || %{})}}
    end

    def run(ending) do
      Server.step(:charge, fn -> 17 end)
      Server.await(:veto, timeout: 0)
      ending == :ok or raise "a bug"
    end

    def large, do: Server.step(:large, fn -> :binary.copy(<<0>>, 9_000_000) end)
  end

  defmodule Order do
    use Quorate.Server, timeline: true

    defdelegate init(key), to: Archive
    defdelegate handle_call(actions, from, state), to: Archive
    defdelegate handle_async(name, result, state), to: Archive
  end

  @steps %{charge: 17, veto: :timeout}

  test "handle_async/3 reads the steps of a job that has succeeded or given up" do
    assert {:ok, @steps, keys} = run(Archive, {:job, :j, {Archive, :run, [:ok]}})
    assert Enum.sort(keys) == [:id, :key]
    assert {:exit, @steps, _} = run(Archive, {:job, :j, {Archive, :run, [:bug]}})
    assert run(Archive, {:job, :j, {Kernel, :abs, [1]}}) == {:ok, %{}, keys}
    assert run(Archive, {:async, :task, fn -> :ok end}) == {:ok, nil, []}
  end

  test "the steps outlast a crash of the callback" do
    :persistent_term.put(Archive, :crash)
    assert {:ok, @steps, _} = run(Archive, {:job, :j, {Archive, :run, [:ok]}, max_attempts: 1})
  end

  test "steps that don't fit beside the result give way to it" do
    assert {:ok, nil, [_, _]} = run(Archive, {:job, :j, {Archive, :large, []}})
  end

  test "a timeline has the step and the result" do
    run(Order, {:job, :j, {Archive, :run, [:ok]}})
    {:ok, events} = Server.timeline({Order, 1}, values: true)
    told = for event <- events, event.event in [:step, :result, :gap], do: event[:value]
    assert told == [17, {:ok, true}]
  end

  test "mistakes raise" do
    run(Archive, {:async, :task, fn -> :ok end})
    assert_raise ArgumentError, ~r/history: true/, fn -> Server.timeline({Archive, 1}) end
    assert_raise ArgumentError, ~r/\{module, key\}/, fn -> Server.timeline(Order) end
    assert_raise ArgumentError, ~r/value/, fn -> Server.timeline({Order, 1}, value: true) end
  end

  defp run(module, action) do
    assert module.call!(1, [action], 60_000) == nil
    await_tasks()
    module.peek!(1)
  end
end
