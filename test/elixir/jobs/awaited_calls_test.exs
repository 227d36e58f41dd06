# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.AwaitedCallsTest do
  use Quorate.Case, async: false

  defmodule Checkout do
    @moduledoc false
    use Quorate.Server

    @impl true
    def init(_key), do: {:ok, nil}

    @impl true
    def handle_call({:pay, test}, from, nil),
      do: {:noreply, from, [{:job, :pay, {__MODULE__, :pay, [test]}, backoff: 1}]}

    @impl true
    def handle_async(:pay, {:ok, :silent}, _from), do: {:noreply, nil}
    def handle_async(:pay, {:ok, receipt}, from), do: {:noreply, nil, [{:reply, from, receipt}]}

    def pay(nil), do: :silent

    def pay(test) do
      send(test, {:paying, self()})
      receive do: (receipt -> receipt)
    end
  end

  test "the caller gets the result after a crash" do
    request = {:pay, self()}
    caller = Task.async(fn -> Checkout.call!(1, request, await: true, timeout: :infinity) end)
    assert_receive {:paying, _}, 30_000
    crash!(Checkout, 1)
    advance(1000)
    assert_receive {:paying, job}, 30_000
    send(job, :receipt)
    assert Task.await(caller, 30_000) == :receipt
  end

  test "errors name the remedy" do
    assert_raise Quorate.Error, ~r/return the action {:reply, from, result}/, fn ->
      Checkout.call!(1, {:pay, nil}, await: true, timeout: 30_000)
    end

    assert_raise ArgumentError, ~r/true or false/, fn -> Checkout.call(1, :any, await: 1) end
  end
end
