# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.ExploreTest do
  use Quorate.Case
  import Quorate.Explore
  alias Assistant.{Account, Chat, Mock}

  # Each further fault multiplies the schedules: try FAULTS=2 mix test.
  @faults String.to_integer(System.get_env("FAULTS", "1"))

  # Each answer costs three tokens, which come at once.
  setup_all do
    Application.put_all_env(assistant: [max_tokens: 3, token_ms: 0])

    on_exit(fn -> Enum.each([:max_tokens, :token_ms], &Application.delete_env(:assistant, &1)) end)
  end

  setup do
    start_supervised!(%{id: Mock, start: {Agent, :start_link, [&Map.new/0, [name: Mock]]}})
    :ok
  end

  explore "two chats share the credit for one answer", faults: @faults, extended: true do
    Assistant.top_up("acme", 5)
    concurrently([fn -> ask_stop_ask(1) end, fn -> Assistant.ask(2, "acme", "three") end])

    chats = [Chat.peek!(1), Chat.peek!(2)]
    account = Account.peek!("acme")
    tokens = for chat <- chats, turn <- chat.turns, token <- String.split(turn.answer), do: token
    tool_calls = Agent.get(Mock, &Map.values/1)

    assert Enum.all?(chats, &(&1.current == nil)), "a turn never ends"
    assert account.credit >= 0, "the account is overdrawn"
    assert account.reserved == %{}, "a reservation stays"
    assert account.credit == 5 - length(tokens), "the bill is wrong"
    assert tool_calls == Enum.uniq(tool_calls), "a tool ran twice"
  end

  explore "a question after a top-up is answered", faults: @faults, extended: true do
    Assistant.ask(1, "acme", "one")
    Assistant.stop(1)
    Assistant.top_up("acme", 10)
    Assistant.ask(1, "acme", "two")
    await_tasks()
    assert %{prompt: "two", status: :done} = Enum.at(Chat.peek!(1).turns, -1)
  end

  defp ask_stop_ask(chat) do
    Assistant.ask(chat, "acme", "one")
    Assistant.stop(chat)
    Assistant.ask(chat, "acme", "two")
  end
end
