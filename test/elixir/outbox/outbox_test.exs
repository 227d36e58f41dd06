# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.OutboxTest do
  use Quorate.Case, async: false, clock: :manual
  import ExUnit.CaptureIO
  import Quorate.Eventually
  alias Quorate.Server

  defmodule Order do
    @moduledoc false
    use Quorate.Server, history: true, project: true

    @impl true
    def init(_key), do: {:ok, []}

    @impl true
    def handle_call(actions, _from, log), do: {:reply, :ok, [:called | log], actions}

    @impl true
    def handle_async(:charge, result, log), do: {:noreply, [result | log]}

    @impl true
    def project(_key, _change, _version), do: :ok

    def charge, do: if(Server.job().attempt == 1, do: exit(:declined), else: :charged)
  end

  defp await_status(status),
    do: eventually(fn -> match?({:ok, [%{status: ^status}]}, Server.work({Order, 1})) end)

  @tag :capture_log
  test "a job waits for the clock, and is held after a revert" do
    Order.call!(1, [{:job, :charge, {Order, :charge, []}, max_attempts: 2}], 30_000)
    assert await_status(:waiting)
    advance(1000)
    assert eventually(fn -> saved(Order, 1) == [{:ok, :charged}, :called] end)
    assert Server.revert({Order, 1}, :previous) == :ok
    assert await_status(:held)
    assert Server.held_work(Order) == {:ok, [Server.id({Order, 1})]}
    assert Server.discard_work(:all) == {:ok, 1}
    assert Server.release_work({Order, 1}) == {:ok, 0}
    assert Server.job() == nil
  end

  @tag :capture_log
  test "errors name their cause" do
    assert_raise Quorate.Error, ~r/can't send a message to {Nobody, 1}/, fn ->
      Order.call!(1, [{:send, {Nobody, 1}, :hello}], 30_000)
    end

    assert_raise ArgumentError, ~r/:status/, fn -> Server.release_work(Order, :running) end
  end

  test "a project/3 without the option is no callback" do
    source = """
    defmodule Quorate.OutboxTest.Planner do
      use Quorate.Server
      @impl true
      def init(_key), do: {:ok, 0}
      @impl true
      def handle_call(_request, _from, state), do: {:reply, state, state}
      def project(a, b, c), do: a + b + c
    end
    """

    refute capture_io(:stderr, fn -> Code.compile_string(source) end) =~ "project/3"
  end
end
