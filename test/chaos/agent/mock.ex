# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.Mock do
  @moduledoc """
  Replaces the example's mock. It records each call, and gives each result and token the number of
  its run. The prompt names the stage at which each run waits until the round releases it.
  """
  alias AgentChaos.Ledger

  @tokens 60
  @held_after 40

  def plan(hold) do
    result = execute(0, hold, nil, [])
    [{1, hold, result}, {2, hold, result}]
  end

  def run_tool({stage, hold, plan}, key), do: execute(stage, hold, key, [{0, plan}])

  def stream(hold, results, _max_tokens) do
    %{key: chat, run: run} = Quorate.Server.job()
    record(3, nil, for({:tool, {stage, _, _}, result} <- results, do: {stage, result}))

    Stream.map(1..@tokens, fn index ->
      if index == @held_after + 1, do: wait(hold == "3", 2 + @held_after)
      if index <= @held_after and not Ledger.released?(chat), do: Process.sleep(20)
      "#{run}:#{index} "
    end)
  end

  def send_mail(tenant, _text, key),
    do: Ledger.record(tenant, {:mail, tenant, key, System.os_time(:millisecond)})

  def tokens, do: @tokens

  defp execute(stage, hold, key, inputs) do
    record(stage, key, inputs)
    wait(hold == to_string(stage), max(stage - 1, 0))
    Quorate.Server.job().run
  end

  defp record(stage, key, inputs) do
    %{key: chat, run: run} = Quorate.Server.job()
    call = %{chat: chat, run: run, stage: stage, key: key, inputs: inputs, at: Ledger.now()}
    Ledger.record(chat, {:call, call})
  end

  defp wait(false, _published), do: :ok

  defp wait(true, published) do
    %{key: chat, run: run} = Quorate.Server.job()
    Ledger.record(chat, {:held, chat, %{run: run, node: Ledger.host(), published: published}})
    Enum.find(Stream.interval(50), fn _ -> Ledger.released?(chat) end)
  end
end
