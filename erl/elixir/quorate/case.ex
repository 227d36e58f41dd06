# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Case do
  @moduledoc """
  An ExUnit case for code that uses `Quorate.Server` or [trees](trees.md).

      defmodule Shop.CartTest do
        use Quorate.Case, async: true

        test "a cart outlives a crash" do
          Shop.Cart.add(1, :apples)
          crash!(Shop.Cart, 1)
          assert Shop.Cart.items(1) == [:apples]
        end
      end

  Each test has its own keys, locks and subscriptions, so tests may use the same ids at once.
  Its servers are deleted when it ends. The keys are shared with the servers that the test calls,
  with its tasks, with processes from `start_supervised/2`, and with those given to `allow/1`.

  These options also work as tags:

    * `clock: :manual`: only `advance/1` moves the clock of the servers.
    * `await_jobs: true`: before each timer, `advance/1` waits up to 5 s for running work. The
      `:timeout` of jobs follows the test's clock.
    * `repeat_projections: true`: `project/3` gets each version twice, as it may after a failover,
      and `await_tasks/1` raises if a projection fails.
    * `skip_pauses: true`: `await_tasks/1` repeats failed work at once, such as a job that `crash!/2`
      has interrupted.
    * `delete_trees: true`: the trees that the test has created are deleted when it ends.
    * `strict_trees: true`: the test fails if a tree that it has created gets a
      [hint](tree-hints.md). Otherwise hints are only printed after the suite. To see their effects,
      `crash!/2`, `sleep!/2` and `move!/2` then give the tasks of a tree's start up to 2 s.

  The other options are those of `ExUnit.Case`. After `use MyApp.DataCase` or another case template,
  write `use Quorate.Case` without them. Plain sandboxes and names are not isolated.

  For a tree, `sleep!/2`, `crash!/2` and `move!/2` take its `Quorate.Supervisor` and its id there, as
  in `sleep!(Game.Rooms, 7)`, or `Quorate.Tree` and the id of its sandbox. They raise if a part of
  the tree isn't carried. A tree sleeps only once its tasks have ended, so interrupt those
  with `crash!/2`. After `init`, a tree's servers have the test that started it in `$callers`,
  where Mox and Ecto's sandbox look. Tests share the ids of trees, so async tests need their own.

  Tests call the functions of this module without its name. A test module's own or imported
  function with the same name and arity wins. If the compiler doesn't find a function outside the
  tests, as in an attribute, add `import Quorate.Case`.
  """

  @wait_ms 15_000
  # Their names in a scope; see :quorate_server_table.has_flag/1.
  @flags [
    repeat_projections: "repeat",
    skip_pauses: "skip",
    await_jobs: "jobs",
    strict_trees: "strict"
  ]

  defmacro __using__(options) do
    is_case = Keyword.has_key?(__CALLER__.macros, ExUnit.Case)

    {own, options} =
      if Keyword.keyword?(options),
        do: Keyword.split(options, [:clock, :delete_trees | Keyword.keys(@flags)]),
        else: {[], options}

    imports = Quorate.Case.Imports.needed(__CALLER__, Quorate.Generated.helpers())

    quote do
      unquote(unless is_case, do: quote(do: use(ExUnit.Case, unquote(options))))

      unquote(
        if imports != [], do: quote(do: import(Quorate.Case, only: unquote(imports), warn: false))
      )

      import Kernel, except: [defmodule: 2]
      import Quorate.Generated, only: [defmodule: 2], warn: false
      Quorate.Generated.add_helpers(__MODULE__)

      setup context do
        on_exit(Quorate.Case.__set_up__(unquote(own), context))
      end
    end
  end

  @doc false
  @spec __set_up__(keyword(), map()) :: (() -> :ok)
  # Each schedule of Quorate.Explore has its keys and its clock already.
  def __set_up__(_options, %{quorate_explore: :inside}), do: fn -> :ok end

  def __set_up__(options, tags) do
    flags = for {key, name} <- @flags, flag?(key, Map.get(tags, key, options[key])), do: name
    clean_up = __isolate__(options[:clock], tags[:clock], flags)
    if :erlang.module_loaded(DBConnection), do: Quorate.Case.Finisher.start()
    scope = :quorate_server_table.scope()
    deletes = flag?(:delete_trees, Map.get(tags, :delete_trees, options[:delete_trees]))
    is_strict = :quorate_server_table.has_flag(:strict_trees)

    fn ->
      hints = if is_strict, do: Quorate.Case.Trees.hints(scope), else: []
      if deletes, do: Enum.each(:quorate_test_trees.created_in(scope), &delete_quietly/1)
      clean_up.()
      Quorate.Case.Trees.refuse!(hints)
    end
  end

  @doc false
  @spec __isolate__(term(), term(), [String.t()]) :: (() -> :ok)
  def __isolate__(option \\ nil, tag \\ nil, flags \\ []) do
    # Waits for the member after a Node.start/1 in test_helper.exs.
    with {:error, reason} <- Quorate.version() do
      raise "Quorate.Case needs a running Quorate, but calls answer #{inspect(reason)}; " <>
              "start the application :quorate, and don't set autostart: false"
    end

    # The context of a test may have a :clock of its own.
    start =
      case if(tag in [:manual, :running], do: tag, else: option || :running) do
        :manual -> "manual-#{System.os_time(:millisecond)}"
        :running -> "test-#{System.os_time(:second)}"
        other -> raise ArgumentError, ":clock is :manual or :running, got: #{inspect(other)}"
      end

    scope = "#{start}-#{System.unique_integer([:positive])}+#{Enum.join(flags, "+")}:"
    :ok = :quorate_server_table.put_scope(self(), scope)

    fn ->
      :ok = :quorate_server_table.delete_scope(scope)
      delete_all(scope, scope)
      :quorate_lock_scope.delete_all(scope)
    end
  end

  @doc "Lets another process of this node, given by pid or name, use the keys of this test."
  @spec allow(GenServer.server()) :: :ok
  def allow(process) do
    pid = GenServer.whereis(process) || raise ArgumentError, "no process #{inspect(process)}"
    :quorate_server_table.put_scope(pid, :quorate_server_table.scope())
  end

  @doc """
  Kills a server or a tree, and waits until it has been restarted from its saved state.

  A running projection may finish first, and so may an Ecto query or transaction of a task, a job or
  a callback, for about three seconds. Killing it would close the test's connection to the database.
  """
  @spec crash!(module(), Quorate.Server.key()) :: :ok
  def crash!(module, key) do
    {kind, id} = target!(module, key)
    %{pid: pid} = running!(id, kind)
    killer = if kind == :tree, do: :quorate_test_trees, else: :quorate_server_interrupt
    :ok = :erpc.call(node(pid), killer, :crash, [pid], 4 * @wait_ms)

    with :timeout <- await(fn -> running!(id, kind).pid != pid end),
         do: raise("#{kind} #{id} did not restart in time")

    if kind == :tree, do: await_hints(), else: :ok
  end

  @doc "Puts a server or a tree to sleep, and waits for that. The next call loads its saved state."
  @spec sleep!(module(), Quorate.Server.key()) :: :ok
  def sleep!(module, key) do
    {kind, id} = target!(module, key)
    %{epoch: epoch} = ok!(Quorate.sandbox(id), id, kind)
    # The cluster wakes a server or a tree at once if its timer is due by the real clock.
    may_wake = kind == :tree or :quorate_server_table.is_manual()

    has_slept = fn ->
      case ok!(Quorate.sandbox(id), id, kind) do
        %{status: :sleeping} -> true
        %{epoch: later} when may_wake and later > epoch -> true
        %{moving: true} -> false
        %{} -> Quorate.sleep(id) && false
      end
    end

    with :timeout <- await(has_slept) do
      cause = if kind == :tree, do: Quorate.Case.Trees.why_awake(id, @wait_ms)
      raise "#{kind} #{id} did not sleep in time#{cause}"
    end
  end

  @doc "Moves a server or a tree to another node, and returns that node. Raises if there is none."
  @spec move!(module(), Quorate.Server.key()) :: node()
  def move!(module, key) do
    {kind, id} = target!(module, key)
    %{worker: from} = running!(id, kind)
    workers = with {:error, _} = error <- Quorate.workers(), do: ok!(error, id, kind)
    nodes = for %{name: node, up: true, serves: :all, standing: :open} <- workers, do: node
    to = List.first(nodes -- [from]) || raise "move!/2 needs a second node that runs Quorate"
    clock = [:quorate_server_table.scope(), :quorate_server_table.offset()]
    :ok = :erpc.call(to, :quorate_server_clock, :share, clock, @wait_ms)
    ok!(:quorate.move_sandbox(id, to, %{timeout: @wait_ms}), id, kind).worker
  end

  @doc """
  Waits until the tasks, jobs, messages and projections of this test's servers are done, with all
  that they cause, and their results are saved. Raises after `timeout` milliseconds.

  It doesn't wait for held work, for a job that waits in `Quorate.Server.await/2` or sleeps, or for
  the pause after a failed attempt; `advance/1` ends timeouts, sleeps and pauses. An attempt that
  `crash!/2` interrupts has failed too. With the option `skip_pauses: true` it ends all pauses and
  snoozes itself, but no wait, and raises for work that has failed 25 times in a row.
  """
  @spec await_tasks(pos_integer()) :: :ok
  def await_tasks(timeout \\ @wait_ms) do
    result =
      if explored?(),
        do: :quorate_explore.await_tasks(),
        else: :quorate_server_clock.await_tasks(timeout)

    case result do
      :ok -> :ok
      {:error, {:busy, ids}} -> raise still_working(ids, timeout)
      {:error, {:failing, id, work}} -> raise failing(id, work)
      {:error, reason} -> raise "the servers could not be asked: #{inspect(reason)}"
    end
  end

  @doc """
  Advances the clock of this test's servers by `ms` milliseconds. Their timers fire in order,
  including those set along the way, and their effects are saved when this returns. `:delete_after`
  and `Quorate.Server.now/0` follow that clock; `:sleep_after` doesn't. It overtakes running jobs,
  unless the test has the option `await_jobs: true`.

  With that option, it waits for up to 5 s of real time. It then moves on, and doesn't wait for that
  work again in the same call. If a test blocks a job on purpose, tag it with `await_jobs: false` to
  save the 5 s.
  """
  @spec advance(non_neg_integer()) :: :ok
  def advance(ms) do
    clock = if explored?(), do: :quorate_explore, else: :quorate_server_clock

    with {:error, reason} <- clock.advance(ms),
         do: raise("the clock of the servers could not be advanced: #{inspect(reason)}")
  end

  @doc """
  Returns the saved state of a server, as `c:Quorate.Server.save/1` returned it. Raises if there is
  none.
  """
  @spec saved(module(), Quorate.Server.key()) :: term()
  def saved(module, key) do
    id = Quorate.Server.id({module, key})

    with {:ok, value, _version} <- Quorate.recover_state(id),
         {:ok, saved} <- :quorate_server_value.saved(value) do
      saved
    else
      none when none in [:error, {:error, :not_found}] -> raise "server #{id} has no saved state"
      error -> ok!(error, id)
    end
  end

  @doc """
  Replaces a server with a sleeping one with this saved state, for example to test
  `c:Quorate.Server.load/2`. The option `:vsn` defaults to the module's.
  """
  @spec put_saved(module(), Quorate.Server.key(), term(), keyword()) :: :ok
  def put_saved(module, key, saved, options \\ []) do
    id = Quorate.Server.id({module, key})
    {:ok, address} = :quorate_server_options.address({module, key})
    given = ok!(:quorate_server_options.read(module), id)
    {spec, sandbox_options} = :quorate_server_options.sandbox(address, given)
    value = :quorate_server_value.wrap(Keyword.get(options, :vsn, given.vsn), saved)

    _ = delete_quietly(id)
    # With these options only the server could write. It adds them when it needs them.
    plain = sandbox_options |> Map.drop([:history, :timers]) |> Map.put(:timeout, @wait_ms)
    ok!(:quorate.create_sandbox(id, spec, plain), id)
    sleep!(module, key)
    # A sleeping sandbox takes writes of its last epoch.
    ok!(Quorate.replicate_state(id, ok!(Quorate.sandbox(id), id).epoch, value), id)
    :ok
  end

  defp target!(module, key) do
    if id = Quorate.Case.Trees.id(module, key) do
      :ok = Quorate.Case.Trees.carried!(id)
      :ok = await_hints()
      {:tree, id}
    else
      {:server, Quorate.Server.id({module, key})}
    end
  end

  # That lets the tasks of a start finish, which another test may want to interrupt.
  defp await_hints do
    if :quorate_server_table.has_flag(:strict_trees), do: :quorate_tree_watcher.await(), else: :ok
  end

  defp explored?, do: :quorate_explore_hooks.is_explored(:quorate_server_table.scope())

  defp flag?(_key, value) when value in [nil, true, false], do: value

  defp flag?(key, value),
    do: raise(ArgumentError, "#{inspect(key)} is a boolean, got: #{inspect(value)}")

  defp still_working(ids, timeout) do
    work = for id <- ids, {:ok, work} <- [Quorate.Server.work(id)], item <- work, do: item
    "still working after #{timeout} ms: #{Enum.join(ids, ", ")}#{advice(work)}"
  end

  defp failing(id, work) do
    "the #{work.kind} of server #{id} fails with #{work[:reason]}; the log has the cause" <>
      advice([work])
  end

  defp advice(work) do
    if Enum.any?(work, &(&1.kind == :projection)) do
      "\nproject/3 must return :ok even for a version that it has written before. Async tests " <>
        "that write the same row block each other in PostgreSQL, or deadlock. " <>
        "Quorate.Projection.upsert/6 takes care of both; otherwise give each test its own keys."
    else
      ""
    end
  end

  # Quorate.stop_sandbox/1 would warn of unfinished work, which a test may well leave.
  defp delete_quietly(id), do: :quorate_client.once(:quorate, :stop_sandbox, [id], @wait_ms)

  defp running!(id, kind), do: ok!(Quorate.await_sandbox(id, timeout: @wait_ms), id, kind)

  defp ok!(result, id, kind \\ :server)
  defp ok!({:ok, value}, _, _), do: value

  defp ok!({:error, :not_found}, id, :server),
    do: raise("server #{id} doesn't exist; call it first")

  defp ok!({:error, reason}, id, kind), do: raise("#{kind} #{id}: #{inspect(reason)}")

  defp await(check, until \\ System.monotonic_time(:millisecond) + @wait_ms) do
    cond do
      check.() -> :ok
      System.monotonic_time(:millisecond) > until -> :timeout
      true -> Process.sleep(2) && await(check, until)
    end
  end

  defp delete_all(scope, after_id) do
    options = [prefix: scope, after: after_id, consistency: :linearizable]

    case Quorate.sandboxes(options) do
      [_ | _] = sandboxes ->
        sandboxes
        |> Task.async_stream(&delete_quietly(&1.id), max_concurrency: 32, timeout: :infinity)
        |> Stream.run()

        delete_all(scope, List.last(sandboxes).id)

      _ ->
        :ok
    end
  end
end
