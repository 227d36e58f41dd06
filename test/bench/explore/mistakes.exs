# SPDX-License-Identifier: Apache-2.0
# Runs the `explore` tests of examples/agent on its code with each of six mistakes, and replays
# each failure. STORY=1 prints the reports.
defmodule Mistakes do
  @example "examples/agent"
  @replays if System.get_env("SHORT") == "1", do: 2, else: 50
  @settle "settle = {:send, {Account, turn.tenant}, {:settle, chat.key, length(tokens)}}"

  @mistakes [
    stale_grant: [
      {"{:granted, id}, %{current: %{id: id} = turn}", "{:granted, _}, %{current: %{} = turn}"}
    ],
    stale_refusal: [
      {"{:refused, id}, %{current: %{id: id}}", "{:refused, _}, %{current: %{}}"}
    ],
    no_late_clause: [{"def handle_cast({_verdict, _id}, chat), do: {:noreply, chat}", ""}],
    no_key: [{"fn key -> Mock.run_tool(call, key)", "fn -> Mock.run_tool(call, make_ref())"}],
    task_for_job: [
      {@settle,
       "settle = {:async, {:settle, turn.id}, fn -> Account.cast(turn.tenant, {:settle, chat.key, length(tokens)}) end}"},
      {"def handle_async(:answer, {:ok,",
       "def handle_async({:settle, _}, _, chat), do: {:noreply, chat}\ndef handle_async(:answer, {:ok,"}
    ],
    charge_in_job: [
      {":answer, []}", ":answer, [turn.tenant]}"},
      {"def answer do",
       """
       def answer(tenant) do
         events = answer()
         Account.call!(tenant, {:top_up, -Enum.count(events, &match?({:token, _}, &1))})
         events
       end

       def answer do
       """},
      {"chat.key, length(tokens)}", "chat.key, if(status == :done, do: 0, else: length(tokens))}"}
    ]
  ]

  def main do
    Code.put_compiler_option(:ignore_module_conflict, true)
    Application.put_all_env(Config.Reader.read!("#{@example}/config/config.exs"))

    Application.put_all_env(
      quorate: [member: :local, data_dir: :temporary],
      assistant: [max_tokens: 3, token_ms: 0]
    )

    {:ok, _} = Application.ensure_all_started(:quorate)
    ExUnit.start(autorun: false, seed: String.to_integer(System.get_env("SEED", "1")))
    {:ok, _, _} = Kernel.ParallelCompiler.require(Path.wildcard("#{@example}/lib/**/*.ex"))

    compile("test/explore_test.exs", [
      {"faults: @faults, extended: true",
       "[extended: true] ++ Process.get(:options, faults: @faults)"}
    ])

    [shared | _] =
      tests = [
        :"test two chats share the credit for one answer",
        :"test a question after a top-up is answered"
      ]

    {:ok, _} = run(shared, faults: 0)
    {cpu, _} = :erlang.statistics(:runtime)
    {:ok, text} = run(shared, faults: 1, budget: :infinity)
    [_, count] = Regex.run(~r/all (\d+) schedules/, text)
    ms = (elem(:erlang.statistics(:runtime), 0) - cpu) / String.to_integer(count)
    IO.puts("correct code: #{count} schedules pass, #{Float.round(ms, 1)} ms of CPU each")

    unless Enum.all?(Enum.map(@mistakes, &find(&1, tests))), do: System.halt(1)
  end

  # All tests run with one fault before any runs with two.
  defp find({name, changes}, tests) do
    compile("lib/assistant/chat.ex", changes)

    {us, found} =
      :timer.tc(fn ->
        Enum.find_value(for(faults <- 1..2, test <- tests, do: {test, faults}), fn {test, faults} ->
          with {:error, report} <- run(test, faults: faults), do: {test, report}, else: (_ -> nil)
        end)
      end)

    with {test, report} <- found do
      [_, schedule] = Regex.run(~r/^Schedule (.*):/, report)
      [_, plan] = Regex.run(~r/replay: "(.*)"/, report)
      expected = {:error, String.replace(report, ~r/^Schedule \d+/, "Schedule 1")}

      same =
        Enum.count(1..@replays, fn _ ->
          without_data(run(test, replay: plan)) == without_data(expected)
        end)

      IO.puts(
        "#{name}: schedule #{schedule}, after #{div(us, 1000)} ms; #{same} of #{@replays} replays are the same"
      )

      if System.get_env("STORY"), do: IO.puts(report)
      same == @replays
    else
      nil -> IO.puts("#{name}: not found") && false
    end
  end

  # The tools have random results.
  defp without_data({result, text}), do: {result, String.replace(text, ~r/(:answer: ).*/, "\\1")}

  defp compile(file, changes) do
    changes
    |> Enum.reduce(File.read!("#{@example}/#{file}"), fn {old, new}, source ->
      unless source =~ old, do: raise("#{file} doesn't contain #{old}")
      String.replace(source, old, new)
    end)
    |> Code.compile_string(file)
  end

  defp run(test, options) do
    Process.put(:options, options)
    context = %{module: Assistant.ExploreTest, test: test, describe: nil}
    {:ok, ExUnit.CaptureIO.capture_io(fn -> apply(context.module, test, [context]) end)}
  rescue
    error in ExUnit.AssertionError -> {:error, error.message}
  end
end

# A replay shows Quorate's log.
Logger.configure(level: :none)
Mistakes.main()
