# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LimitsTest do
  use Quorate.Case, async: false, clock: :manual
  alias Quorate.Server

  defmodule Chat do
    @moduledoc false
    use Quorate.Server

    def init(_key), do: {:ok, []}
    def handle_call(:answers, _from, answers), do: {:reply, answers, answers}
    def handle_call(actions, _from, answers), do: {:reply, :ok, answers, actions}
    def handle_async(name, result, answers), do: {:noreply, answers ++ [{name, result}]}

    def ask(not_before) do
      if DateTime.compare(Server.now(), not_before) == :lt, do: Server.snooze(30_000)
      Server.job().attempt
    end
  end

  test "a snooze is no attempt, and await_tasks waits for queued jobs" do
    assert Server.set_limit(:model, concurrency: 1, per_tenant: [rate: {99, :minute}]) == :ok
    assert {:ok, %{per_tenant: %{rate: {99, 60_000}}}} = Server.limit("model")
    ask = {Chat, :ask, [DateTime.add(Server.now(), 30)]}
    options = [limit: {:model, "acme"}, max_attempts: 1, timeout: 60_000]
    Chat.call!(1, for(name <- 1..3, do: {:job, name, ask, options}))
    await_tasks()
    assert Chat.call!(1, :answers) == []
    advance(30_000)
    await_tasks()
    assert Enum.sort(Chat.call!(1, :answers)) == for(name <- 1..3, do: {name, {:ok, 1}})
    assert Server.reset_limit(:model) == :ok
    assert Server.limit(:model) == {:error, :unknown_limit}
  end

  test "mistakes raise with their cause" do
    assert_raise ArgumentError, ~r/the count of a rate is a number from 1/, fn ->
      Server.set_limit(:model, rate: {0, :minute})
    end

    assert_raise ArgumentError, ~r/only in the process of a job/, fn -> Server.snooze(1) end
  end
end
