# SPDX-License-Identifier: Apache-2.0
defmodule AssistantTest do
  use Quorate.Case, async: true, clock: :manual, skip_pauses: true
  import ExUnit.CaptureLog
  alias Assistant.{Account, Chat}

  @moduletag :capture_log

  setup do
    :ok = Assistant.top_up("acme", 1000)
  end

  test "an answer is saved with its tool calls, and charged" do
    :ok = Assistant.ask(1, "acme", "hello")
    await_tasks()
    assert [%{status: :done, answer: "You said: hello ", tools: [_, _]}] = turns(1)
    assert balance("acme") == {997, %{}}
  end

  test "a page that opens late gets the answer from its start" do
    events = start_answer(1, "acme")
    assert [{:tool, _, _}, {:tool, _, _}, {:token, "You "}, {:token, "said: "}] = events
    assert Task.await(Task.async(fn -> Assistant.watch(1) && next_run(1) end), 60_000) == events
  end

  test "a stop keeps the partial answer, and charges only that" do
    start_answer(1, "acme")
    assert Assistant.ask(1, "acme", "hello") == {:error, :answering}
    :ok = Assistant.stop(1)
    await_tasks()
    assert [%{status: :stopped, answer: "You said: ", tools: [_, _]}] = turns(1)
    assert balance("acme") == {998, %{}}
  end

  test "a stop right after the question frees the credit for the next one" do
    :ok = Assistant.ask(1, "acme", "hmm")
    :ok = Assistant.stop(1)
    :ok = Assistant.ask(1, "acme", "hello")
    await_tasks()
    assert [%{status: :stopped} = stopped, %{status: :done}] = turns(1)
    assert balance("acme") == {997 - length(String.split(stopped.answer)), %{}}
  end

  test "a deletion during an answer frees the credit" do
    start_answer(1, "acme")
    :ok = Chat.delete(1)
    await_tasks()
    assert balance("acme") == {1000, %{}}
  end

  test "after a crash the finished steps are shown again, and are not repeated" do
    events = start_answer(1, "acme")
    crash!(Chat, 1)
    # The next attempt follows a pause.
    advance(1000)
    assert next_run(1) == events
  end

  test "a tenant's fifth answer waits for a place, and another tenant's doesn't" do
    for chat <- 1..4, do: start_answer(chat, "acme")
    Assistant.watch(5)
    :ok = Assistant.ask(5, "acme", "hmm")
    :ok = Assistant.top_up("globex", 1000)
    start_answer(6, "globex")
    refute_received {:quorate_server, {Chat, "5"}, {:started, :answer}}
    :ok = Assistant.stop(1)
    assert [_ | _] = next_run(5)
  end

  test "24 chats at once get no more than the credit, and each answer is charged once" do
    Enum.each(1..24, &Assistant.watch/1)
    asks = for chat <- 1..24, do: Task.async(Assistant, :ask, [chat, "acme", "hmm"])
    assert Enum.uniq(Task.await_many(asks, 60_000)) == [:ok]

    # The credit covers five answers, which hang until they are stopped.
    for _ <- 1..19, do: assert_receive({:quorate_server, _, {:changed, %{current: nil}}})

    assert_receive {:quorate_server, {Chat, first}, {:started, :answer}}
    collect(first, [])
    Enum.each(1..24, &Assistant.stop/1)
    crash!(Account, "acme")
    await_tasks()
    stopped = for chat <- 1..24, %{status: :stopped} = turn <- turns(chat), do: turn
    tokens = Enum.flat_map(stopped, &String.split(&1.answer))
    assert length(stopped) == 5
    assert balance("acme") == {1000 - length(tokens), %{}}
  end

  test "each day's digest has what was spent since the one before" do
    :ok = Assistant.send_digests("acme", "Etc/UTC")
    :ok = Assistant.ask(1, "acme", "hello")
    await_tasks()

    for spent <- [3, 0] do
      log = capture_log(fn -> advance(:timer.hours(24)) && await_tasks() end)
      assert log =~ "mail to acme: You have used #{spent} tokens, and have 997 left."
    end
  end

  defp turns(chat), do: Enum.to_list(Chat.peek!(chat).turns)
  defp balance(tenant), do: then(Account.peek!(tenant), &{&1.credit, &1.reserved})

  defp start_answer(chat, tenant) do
    Assistant.watch(chat)
    :ok = Assistant.ask(chat, tenant, "hmm")
    next_run(chat)
  end

  # Returns the events of a run up to the word "hmm": two tool calls and two tokens.
  defp next_run(chat) do
    key = to_string(chat)
    assert_receive {:quorate_server, {Chat, ^key}, {:started, :answer}}
    collect(key, [])
  end

  defp collect(_key, events) when length(events) >= 4, do: events

  defp collect(key, events) do
    assert_receive {:quorate_server, {Chat, ^key}, {:kept, :answer, more}}
    collect(key, events ++ more)
  end
end
