# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.RepeatedCallsTest do
  use Quorate.Case, async: false

  defmodule Account do
    @moduledoc false
    use Quorate.Server, max_long_request_ids: 1

    @impl true
    def init(_key), do: {:ok, 0}

    @impl true
    def handle_call({:credit, amount}, _from, sum), do: {:reply, sum + amount, sum + amount}
    def handle_call(:balance, _from, sum), do: {:reply, sum, sum}
  end

  defp credit(id),
    do:
      Account.call!(1, {:credit, 5}, request_id: id, keep_for: :timer.hours(96), timeout: 30_000)

  test "a webhook is credited once, or refused with the remedy" do
    assert [credit("evt_1"), credit("evt_1")] == [5, 5]

    error =
      assert_raise Quorate.Error, ~r/without effect.*:max_long_request_ids/, fn ->
        credit("evt_2")
      end

    assert error.reason == {:not_saved, {:limit, :long_request_ids}}
    assert Account.call!(1, :balance, idempotent: true, timeout: 30_000) == 5
  end

  test "keep_for needs a request id" do
    assert_raise ArgumentError, ~r/needs a :request_id/, fn ->
      Account.call(1, {:credit, 5}, keep_for: 1000)
    end
  end
end
