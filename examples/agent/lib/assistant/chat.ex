# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.Chat do
  @moduledoc "One chat. Each turn reserves credit, runs a job for the answer, and settles the cost."
  use Quorate.Server, handle_delete: true
  alias Assistant.{Account, Mock}
  alias Quorate.{Server, Tape}

  @impl true
  def init(key), do: {:ok, %{key: key, current: nil, turns: Tape.new()}}

  @impl true
  def view(chat), do: %{chat | turns: Tape.last(chat.turns, 20)}

  @impl true
  def handle_call({:ask, tenant, prompt}, _from, %{current: nil} = chat) do
    turn = %{id: System.os_time(), tenant: tenant, prompt: prompt}
    reserve = {:send, {Account, tenant}, {:reserve, chat.key, turn.id, max_tokens()}}
    {:reply, :ok, %{chat | current: turn}, [reserve]}
  end

  def handle_call({:ask, _, _}, _from, chat), do: {:reply, {:error, :answering}, chat}
  def handle_call(:stop, _from, %{current: nil} = chat), do: {:reply, :ok, chat}

  def handle_call(:stop, _from, chat) do
    {:noreply, chat, actions} = finish(chat, :stopped, elem(Server.kept_events(:answer), 1))
    {:reply, :ok, chat, [{:cancel_task, :answer} | actions]}
  end

  @impl true
  def handle_cast({:granted, id}, %{current: %{id: id} = turn} = chat) do
    options = [limit: {:model, turn.tenant}, timeout: :timer.minutes(5)]
    {:noreply, chat, [{:job, :answer, {__MODULE__, :answer, []}, options}]}
  end

  def handle_cast({:refused, id}, %{current: %{id: id}} = chat), do: finish(chat, :no_credit, [])
  # That turn was stopped or deleted before the account had answered.
  def handle_cast({_verdict, _id}, chat), do: {:noreply, chat}

  @impl true
  def handle_async(:answer, {:ok, events}, chat), do: finish(chat, :done, events)
  def handle_async(:answer, {:exit, _reason}, chat), do: finish(chat, :failed, [])

  @impl true
  def handle_delete(_reason, %{current: nil}), do: []
  def handle_delete(_reason, chat), do: elem(finish(chat, :deleted, []), 2)

  @doc "The job. After a crash it runs again, and each finished step returns its saved result."
  def answer do
    prompt = Server.state().current.prompt

    results =
      for {call, index} <- Enum.with_index(Server.step(:plan, fn -> Mock.plan(prompt) end)) do
        result = Server.step({:tool, index}, fn key -> Mock.run_tool(call, key) end)
        # Outside the step, so that a later run shows the finished steps again.
        show({:tool, call, result})
      end

    results ++ Enum.map(Mock.stream(prompt, results, max_tokens()), &show({:token, &1}))
  end

  # The most that one answer can cost.
  defp max_tokens, do: Application.get_env(:assistant, :max_tokens, 200)

  defp show(event), do: tap(event, &Server.publish(&1, keep: true))

  # The answer and its bill are saved in one write, so each answer is charged once.
  defp finish(%{current: turn} = chat, status, events) do
    tools = for {:tool, call, result} <- events, do: {call, result}
    tokens = for {:token, text} <- events, do: text
    finished = Map.merge(turn, %{status: status, tools: tools, answer: Enum.join(tokens)})
    settle = {:send, {Account, turn.tenant}, {:settle, chat.key, length(tokens)}}
    {:noreply, %{chat | current: nil, turns: Tape.append(chat.turns, [finished])}, [settle]}
  end
end
