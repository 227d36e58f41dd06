# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.Mock do
  @moduledoc "In place of your clients for the model, the tools and mail."
  require Logger

  def plan(prompt), do: [{:search, prompt}, {:open_ticket, prompt}]

  # Like a real tool, it has another result each time.
  def run_tool({tool, _argument}, _idempotency_key), do: "#{tool} #{:rand.uniform(1_000_000_000)}"

  # Repeats the prompt. It hangs at the word "hmm", so that you can try a stop or a crash.
  def stream(prompt, _results, max_tokens) do
    String.split("You said: " <> prompt)
    |> Stream.take(max_tokens)
    |> Stream.each(&Process.sleep(if &1 == "hmm", do: :infinity, else: 20))
    |> Stream.map(&(&1 <> " "))
  end

  def send_mail(to, text, _idempotency_key), do: Logger.info("mail to #{to}: #{text}")
end
