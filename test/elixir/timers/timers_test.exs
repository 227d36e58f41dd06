# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TimersTest do
  use Quorate.Case, async: false

  @day :timer.hours(24)

  defmodule Subscription do
    @moduledoc false
    use Quorate.Server, history: [max_age: :infinity], delete_after: :timer.hours(24 * 100)

    def init(_user), do: {:ok, []}

    def handle_call({:start, time}, _from, bills),
      do: {:reply, :ok, [:started | bills], [{:timer, :bill, time, 1}]}

    def handle_call(:bills, _from, bills), do: {:reply, bills, bills}

    def handle_timer(:bill, month, bills),
      do: {:noreply, [month | bills], [{:timer, :bill, {:in, :timer.hours(24 * 30)}, month + 1}]}
  end

  test "advancing the clock fires timers in order, also of a sleeping server" do
    Subscription.call!(1, {:start, {:in, @day}})
    advance(div(@day, 2))
    assert saved(Subscription, 1) == [:started]
    sleep!(Subscription, 1)
    advance(65 * @day)
    assert saved(Subscription, 1) == [3, 2, 1, :started]
    crash!(Subscription, 1)
    {:ok, timers} = Quorate.Server.timers({Subscription, 1})
    assert [%{key: :bill, message: 4}, %{key: :"$delete_after"}] = timers
  end

  test "a time may be a DateTime" do
    Subscription.call!(1, {:start, {:at, DateTime.add(Quorate.Server.now(), 3600)}})
    advance(:timer.hours(2))
    assert Subscription.call!(1, :bills) == [1, :started]

    assert {:ok, [1, :started], _} =
             Quorate.Server.state_at({Subscription, 1}, DateTime.utc_now())
  end

  test "calls postpone delete_after, and timers don't" do
    Subscription.call!(1, {:start, {:in, @day}})
    advance(90 * @day)
    Subscription.call!(1, :bills)
    advance(90 * @day)
    assert [6 | _] = saved(Subscription, 1)
    advance(30 * @day)
    assert Subscription.call(1, :bills, create: false) == {:error, :not_found}
  end

  test "a state that a test has put gets a history" do
    put_saved(Subscription, 1, [:old])
    Subscription.call!(1, {:start, {:in, @day}})
    assert Quorate.Server.revert({Subscription, 1}, :previous) == :ok
    assert Subscription.call!(1, :bills) == [:old]
  end
end
