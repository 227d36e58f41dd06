# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.Mock do
  @moduledoc "In place of your clients for the model, the tools and mail."
  require Logger

  def plan(prompt), do: [{:search, prompt}, {:open_ticket, prompt}]

  # Like a real tool, it has another result each time. A test can start an agent that notes the
  # calls as a provider would: once for each key.
  def run_tool({tool, _argument} = call, idempotency_key) do
    if agent = Process.whereis(__MODULE__),
      do: Agent.update(agent, &Map.put(&1, idempotency_key, call))

    "#{tool} #{:rand.uniform(1_000_000_000)}"
  end

  # Repeats the prompt. It hangs at the word "hmm", so that you can try a stop or a crash.
  def stream(prompt, _results, max_tokens) do
    pause = Application.get_env(:assistant, :token_ms, 20)

    String.split("You said: " <> prompt)
    |> Stream.take(max_tokens)
    |> Stream.each(&Process.sleep(if &1 == "hmm", do: :infinity, else: pause))
    |> Stream.map(&(&1 <> " "))
  end

  def send_mail(to, text, _idempotency_key), do: Logger.info("mail to #{to}: #{text}")
end
