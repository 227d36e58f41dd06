# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Explore do
  @moduledoc """
  Runs a test many times, with up to a given number of faults and delays, and tells the story of the
  first order of events that fails.

      defmodule Shop.OrderTest do
        use Quorate.Case, async: true
        import Quorate.Explore

        explore "the last item is sold once", faults: 2, extended: true do
          Shop.Stock.add("lamp", 1)
          concurrently([fn -> Shop.Order.place(1, "lamp") end, fn -> Shop.Order.place(2, "lamp") end])
          assert Enum.count([1, 2], &(Shop.Order.status(&1) == :paid)) <= 1
        end
      end

  One such order is a *schedule*. Each schedule is like a test of its own: it has a new process, new
  keys and a manual clock, and runs the module's `setup` and `on_exit` callbacks. So it also has its
  own mocks and its own SQL sandbox. The servers are the real ones, in local mode.

  [Exploring schedules](exploring.md) explains the faults and what isn't covered, and follows a
  bug from its report to its fix. In Erlang, use `:quorate_explore`.

  ## Time

  The clock is manual, so read it with `Quorate.Server.now/0`. It moves:

    * by `advance/1`, which fires the timers in order, and lets their work finish on the way;
    * by the fault `:timer`, but never as far as `delete_after`;
    * when nothing else can happen: to the end of a pause, a snooze or a [rate](job-limits.md), to a
      timer that may answer a waiting call, or to the `timeout` of a job that hangs. Timers that are
      due by then fire too.

  Otherwise, timers don't fire and jobs' waits don't end. Like `concurrently/1`, `await_tasks/0`
  waits for the servers' work. `Process.sleep/1` doesn't help, because no event happens while a
  process sleeps. Remove sleeps from mocks too, because every schedule waits for them. Give
  `assert_receive` a timeout of several seconds, or call `await_tasks/0` first. Apart from the fault
  `:timeout`, a call times out only if nothing else can happen for that long.

  ## Mocks, Ecto and other processes

  `setup_all` runs only once, so create everything that a test changes in `setup` or in the body.

    * Mox - set stubs in `setup` or in the body. Prefer `stub` to `expect`, because a fault may
      repeat a call. `setup :verify_on_exit!` verifies each schedule.
    * Ecto's SQL sandbox - `use MyApp.DataCase` as usual: each schedule gets a new sandbox. All its
      processes share one connection, so no fault happens inside a transaction.
    * an Agent or a GenServer - start it with `start_supervised!/1`. A process of your application
      that calls servers needs `Quorate.Case.allow/1`, and you have to reset its state.
    * other tests - `async: true` works, unless the tests share a named process.

  The same faults must lead to the same events. Keys, ids and other data may differ between
  executions. But if random numbers, the real clock, `Process.send_after/3` or data from an earlier
  schedule decide what happens next, the test fails as nondeterministic, and shows where two
  executions diverged. A process that waits for something outside the test holds up the other events
  for about two seconds, and then runs alongside them.

  ## Details of the extended faults

  **Timeouts** hit calls from jobs, tasks and callbacks, even with a request id, unless they have
  `timeout: :infinity`. They hit a call of the test, its clients or its pages only if its `timeout`
  is shorter than the default of 5 s. If the test then fails with that error, or calls a callback
  that raises it, the schedule passes. With `interrupt_calls: true`, the test's other calls time out
  too, and it has to handle every timeout.

  **Subscribers** have handled the newest view when `concurrently/1` or `await_tasks/0` returns, so
  check a page there. That includes a LiveView with `follow/4`. A skip loses no events.

  **Request ids** age only by `advance/1`, and an id never expires while a call with it is in
  flight. To test a webhook, deliver it, advance by the provider's longest retry interval, and
  deliver it again. Without `extended`, the id keeps working, and the test logs a warning. Expired
  request ids still count toward `max_request_ids`.
  """

  @compile {:no_warn_undefined, [ExUnit, ExUnit.AssertionError, ExUnit.OnExitHandler]}
  @on_exit_ms 60_000

  @doc """
  Defines a test that runs its body with up to `:faults` faults and delays, the fewest first.

  A schedule fails in these cases:

    * The body, one of its clients, or an `on_exit` callback raises.
    * A callback, task, job or projection raises. List expected exceptions in
      `allow: [Shop.Declined]`. You needn't list those caused by a fault that interrupts a call or
      times it out, as from `call!/3`.
    * Work can never finish: a job hangs or snoozes forever, or a message is never accepted. This
      includes work left at the end of the body, but not unfired timers, held work, kept failed
      jobs, or jobs in `Quorate.Server.await/2` or `Quorate.Server.sleep/2`.

  Otherwise the test prints what it has covered. It has the tag `:explore`, and ignores ExUnit's
  `timeout`. As with `ExUnit.Case.test/3`, a pattern for the context may precede the block.

  ## Options

    * `:faults` - the maximum number of faults in a schedule. The default is 1.
    * `:extended` - if `true`, a cast may be handled late, a call may time out and run later, a
      subscriber may skip a view, and `Quorate.Case.advance/1` expires request ids. Set it in new
      tests. The default is `false`, so that existing tests keep their schedules and their
      `:replay` strings.
    * `:budget` - stops after this many milliseconds, or `:infinity`. The default is 30,000.
    * `:seed` - the order of the schedules with the same number of faults. The default is ExUnit's
      seed, so that runs that exhaust their budget cover different schedules.
    * `:replay` - runs only this schedule, given as the text from a report.
      The `replay` string refers to internal positions, not to the report's line numbers. In the
      log, ids carry a prefix for the schedule.
    * `:allow` - the exceptions that the servers' code may raise: a list of their modules, or a
      function that gets the exception, or `{:exit, reason}` or `{:throw, value}`.
    * `:without` - kinds of faults to leave out: `:delay`, `:crash`, `:sleep`, `:timer`, `:fail`,
      `:repeat`, and the extended faults `:late`, `:timeout` and `:skip`.
    * `:interrupt_calls` - if `true`, a crash or a timeout may fail any call of the test itself.
    * `:timeout` - a schedule fails if nothing happens for this many milliseconds. The default is
      10,000.
    * `:max_events` - a schedule fails after this many events. The default is 10,000.
  """
  defmacro explore(name, options \\ [], block) do
    case options do
      {:%{}, _, _} -> define(name, [], options, block)
      _ -> define(name, options, quote(do: _), block)
    end
  end

  @doc "Like `explore/3`, with a pattern for the context."
  defmacro explore(name, options, context, block), do: define(name, options, context, block)

  @doc """
  Runs each function in its own process, as clients of the servers, and returns their results.

  It returns once the functions have returned and the servers have finished all their tasks, jobs,
  messages and projections. It raises if a function does. Only for the body of `explore/3`.
  """
  @spec concurrently([(() -> result)]) :: [result] when result: term()
  def concurrently(functions) do
    unless :quorate_explore_hooks.is_explored(:quorate_server_table.scope()),
      do: raise("concurrently/1 works only in the body of explore/3")

    :quorate_explore.concurrently(functions)
  end

  defp define(name, options, pattern, block) do
    {body, rest} = Keyword.pop!(block, :do)

    {inline, clauses} =
      Enum.split_with(rest, fn {key, _} -> key not in ~w(rescue catch after)a end)

    body = if clauses == [], do: body, else: quote(do: try(unquote([do: body] ++ clauses)))

    quote do
      require ExUnit.Case

      unless Module.has_attribute?(__MODULE__, :quorate_explores) do
        Module.put_attribute(__MODULE__, :quorate_explores, true)
        @before_compile Quorate.Explore
      end

      @tag explore: true, quorate_explore: :outside, timeout: :infinity
      ExUnit.Case.test unquote(name), context do
        options = unquote(options) ++ unquote(inline)
        Quorate.Explore.__run__(context, options, fn unquote(pattern) -> unquote(body) end)
      end
    end
  end

  # The `setup` callbacks run in each schedule instead of around them. ExUnit has no public way to
  # do that, and a SQL sandbox or a named process can exist only once.
  @doc false
  defmacro __before_compile__(_env) do
    quote do
      defoverridable __ex_unit__: 2
      def __ex_unit__(:setup, %{quorate_explore: :outside} = context), do: context
      def __ex_unit__(kind, context), do: super(kind, context)
    end
  end

  @doc false
  @spec __run__(map(), keyword(), (map() -> term())) :: :ok
  def __run__(%{module: module} = context, options, body) do
    setup = fn ->
      :ok = ExUnit.OnExitHandler.register(self())

      module.__ex_unit__(
        :setup,
        Map.merge(context, %{quorate_explore: :inside, test_pid: self()})
      )
    end

    options =
      %{seed: ExUnit.configuration()[:seed] || 0}
      |> Map.merge(Map.new(options))
      |> Map.update(:allow, allow([]), &allow/1)
      |> Map.merge(%{setup: setup, cleanup: &run_on_exit/1})

    case run(body, options) do
      {:ok, _} = result ->
        name = String.replace_prefix("#{context.test}", "test ", "")
        IO.puts("\nexplore #{inspect(name)}: #{:quorate_explore.format(result)}")

      {:error, failure} ->
        report(failure)
    end
  end

  defp run(body, options) do
    :quorate_explore.run(body, options)
  catch
    :error, :not_local_mode ->
      raise "explore/3 needs Quorate in local mode; start the application :quorate on a node " <>
              "without a name, or run these tests with --exclude explore"

    :error, {:badarg, {:unknown_option, key}} ->
      raise ArgumentError, "explore/3 has no option #{inspect(key)}"

    :error, {:badarg, key} ->
      raise ArgumentError, "invalid option of explore/3: #{inspect([{key, options[key]}])}"
  end

  defp allow(modules) when is_list(modules),
    do: allow(&(is_exception(&1) and &1.__struct__ in modules))

  defp allow(fun) when is_function(fun, 1) do
    fn kind, reason, stack ->
      try do
        !!fun.(exception(kind, reason, stack))
      rescue
        FunctionClauseError -> false
      end
    end
  end

  defp allow(other), do: other

  # The second clause is the exit of a linked task that has raised.
  defp exception(:error, reason, stack), do: Exception.normalize(:error, reason, stack)
  defp exception(:exit, {error, stack}, _) when is_exception(error) and is_list(stack), do: error
  defp exception(kind, reason, _stack), do: {kind, reason}

  defp run_on_exit(pid) do
    with {kind, reason, stack} <- ExUnit.OnExitHandler.run(pid, @on_exit_ms),
         do: :erlang.raise(if(kind in [:error, :throw], do: kind, else: :exit), reason, stack)
  end

  # ExUnit shows the code and the two sides of a failed assertion below the story.
  @spec report(:quorate_explore.failure()) :: no_return()
  defp report(
         %{cause: {_, :error, %{__struct__: ExUnit.AssertionError} = error, stack}} = failure
       ) do
    story = IO.chardata_to_string(:quorate_explore_story.failure(failure))
    reraise %{error | message: story <> "\n" <> to_string(error.message)}, stack
  end

  defp report(failure) do
    message = :quorate_explore.format({:error, failure})
    reraise ExUnit.AssertionError, [message: message], []
  end
end
