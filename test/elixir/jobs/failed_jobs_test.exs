# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.FailedJobsTest do
  use Quorate.Case, async: false, skip_pauses: true
  @moduletag :capture_log
  alias Quorate.Server

  defmodule Order do
    use Quorate.Server, on_failure: :keep
    def init(_key), do: {:ok, :new}

    def handle_call({:ship, address}, _from, :new),
      do: {:reply, :ok, :shipping, [{:job, :ship, {__MODULE__, :ship, [address]}}]}

    def handle_async(:ship, result, :shipping), do: {:noreply, result}

    def ship(address) do
      paid_in = Server.step(:pay, fn -> Server.job().run end)
      {paid_in, Map.fetch!(address, :city)}
    end
  end

  test "a failed job is listed, and continues with other arguments" do
    Order.call!(1, {:ship, %{}})
    await_tasks()
    assert Order.peek!(1) == :shipping

    assert {:ok, %{jobs: [job], next: nil}} = Server.jobs(Order, status: :failed, error: KeyError)
    assert %{key: "1", attempts: 5, steps: [:pay], error: {%KeyError{}, [_ | _]}} = job
    assert job.function == "Quorate.FailedJobsTest.Order.ship/1"

    fix = fn {module, :ship, [address]} -> {module, :ship, [Map.put(address, :city, "Oslo")]} end
    assert {:ok, %{changed: 1}} = Server.retry_jobs(:all, function: &Order.ship/1, call: fix)
    await_tasks()
    assert Order.peek!(1) == {:ok, {1, "Oslo"}}
  end

  test "a misspelled filter raises" do
    assert_raise ArgumentError, ~r/did you mean :status/, fn -> Server.jobs(Order, stauts: 1) end
    assert_raise ArgumentError, ~r/:failed/, fn -> Server.fail_jobs(Order, status: :faild) end
  end
end
