# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Server do
  @moduledoc """
  A durable process for each key: started by the first call, on one node of the cluster at a
  time, with a state that survives crashes, deployments and the loss of that node.

      defmodule Shop.Cart do
        use Quorate.Server
        def add(user, item), do: call!(user, {:add, item})
        def items(user), do: call!(user, :items)
        def init(_user), do: {:ok, []}
        def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
        def handle_call(:items, _from, items), do: {:reply, items, items}
      end

      iex> Shop.Cart.add("alice", :apples)
      :ok
      iex> Shop.Cart.items("alice")
      [:apples]
      iex> Shop.Cart.keys()
      {:ok, ["alice"]}
      iex> Shop.Cart.delete("alice")
      :ok

  There is nothing to add to a supervision tree. The rules:

    * **A changed state is durable before any later reply is sent.** Waiting calls share one write.
    * An exception fails that call only, and the state stays as it was.
    * An idle server sleeps, and the next call wakes it.
    * No exit reason deletes a state; only `delete/2`, a callback, `:delete_after` and an operator
      do.
    * Timers are saved with the state, wake the server, and change the state once.
    * [Jobs](jobs.md), [messages](messages.md) and [projections](projections.md) are saved with the
      state, and repeated after failures.
    * A call with `:request_id` is retried across a failover, and takes effect once.

  [The guide](servers.md) explains them, and `Quorate.Case` helps with tests.

  ## Functions

  `use Quorate.Server` defines `call/2,3`, `call!/2,3`, `cast/2,3`, `delete/1,2` and `keys/0,1`.
  They are the functions of this module with a key in place of `{module, key}`, and can be
  overridden. It also defines `subscribe/1,2`, `subscribe!/1,2`, `unsubscribe/1`, `peek/1,2`,
  `peek!/1,2` and `read/2,3`, each unless the module has its own. A key is a string or an integer;
  `42` and `"42"` are the same key.

  A module that calls an imported function with one of these names, such as `cast/3` of
  `Ecto.Changeset`, doesn't get that function. It still has the others, and can call
  `Quorate.Server.cast/3`.

  ## Callbacks

  #{Quorate.Manual.section("## Callbacks")}

  ## Actions

  #{Quorate.Manual.section("## Actions")}

  ## Options

  #{Quorate.Manual.section("## Options")}
  """

  @type key :: String.t() | integer()
  @type server :: {module(), key()}
  @type state :: term()
  @typedoc "See `Quorate.Error`."
  @type reason :: :quorate_server.reason()
  @typedoc "For the action `:reply`, or `GenServer.reply/2`. Its pid is not the caller's."
  @type from :: :quorate_server.from()
  @typedoc "[Actions](#module-actions). `:cancel` ends a timer, `:cancel_task` a job or a task."
  @type action ::
          {:reply, from(), term()}
          | {:publish, term()}
          | {:after_save, (() -> term())}
          | {:async, term(), (() -> term())}
          | {:job, term(), {module(), atom(), [term()]}}
          | {:job, term(), {module(), atom(), [term()]}, :quorate_server.job_options()}
          | {:signal, job :: term(), signal :: term(), value :: term()}
          | {:send, server(), term()}
          | {:send, server(), term(), :quorate_server.attempt_options()}
          | {:cancel_task, term()}
          | {:timer, term(), time(), term()}
          | {:cancel, term()}
  @typedoc """
  The time of a [timer](timers.md).

  ## Cron expressions

  The five fields are the minute, hour, day of the month, month (1 to 12, or `jan`) and day of the
  week (0 to 7, or `sun`; both 0 and 7 are Sunday). Each is `*`, a value, a range (`9-17`), an
  interval, or a comma-separated list of these: `*/15 9-17/2 * * sat,sun`. `@hourly`, `@daily`,
  `@midnight`, `@weekly`, `@monthly`, `@yearly` and `@annually` replace a whole expression.

    * When daylight saving time begins, the times in the skipped hour fire once together, at the end
      of the gap.
    * When it ends, the times in the repeated hour fire only the first time, so `*/5 * * * *` pauses
      for an hour. Use `"Etc/UTC"` for such work.
    * After an outage, all missed times fire once together.
    * A timer that is set again with the same expression and zone keeps its next time, and gets the
      new payload.
    * An invalid expression, one that never fires (`0 0 30 2 *`), or an unknown zone fails the
      callback with an error that names the cause, and nothing is saved.
    * If the server moves to a node that doesn't know the zone, `c:handle_timer/3` doesn't run. The
      timer fails, with the cause in the log, and is retried until the node knows the zone.
  """
  @type time ::
          {:in, non_neg_integer()}
          | {:at, DateTime.t() | integer()}
          | {:every, pos_integer()}
          | {:cron, String.t(), Calendar.time_zone()}
  @typedoc """
  `:stop` saves the state, and puts the server to sleep once the tasks, jobs and messages among its
  actions have had their turn. `:delete` deletes the state, and allows no job, task or timer.
  """
  @type result ::
          {:noreply, state()}
          | {:noreply, state(), [action()]}
          | {:stop, reason :: term(), state()}
          | {:stop, reason :: term(), state(), [action()]}
          | :delete
          | {:delete, [action()]}

  @doc """
  Returns the state of a key that has no saved state. The key is always a string.

  This state is not saved until a callback changes it, so `init/1` may run more than once.
  """
  @callback init(key :: String.t()) :: {:ok, state()}

  @doc "Handles a call. `:stop` and `:delete` work as in `t:result/0`."
  @callback handle_call(request :: term(), from(), state()) ::
              {:reply, term(), state()}
              | {:reply, term(), state(), [action()]}
              | {:stop, reason :: term(), reply :: term(), state()}
              | {:stop, reason :: term(), reply :: term(), state(), [action()]}
              | {:delete, reply :: term()}
              | {:delete, reply :: term(), [action()]}
              | {:noreply, state()}
              | {:noreply, state(), [action()]}
              | {:stop, reason :: term(), state()}

  @doc "Handles a cast, or a [message](messages.md) from another server."
  @callback handle_cast(request :: term(), state()) :: result()

  @doc "Handles any other message. Messages reach a server only while it is awake."
  @callback handle_info(message :: term(), state()) :: result()

  @doc """
  Handles a message that was returned after its receiver failed `:max_attempts` times. The message
  has not changed the receiver's state, and never will. Without this callback, it is retried hourly.
  """
  @callback handle_undelivered(to :: server(), message :: term(), reason :: term(), state()) ::
              result()

  @doc "Handles the result of a task or a job. If it raises for a job, it is retried."
  @callback handle_async(name :: term(), {:ok, term()} | {:exit, term()}, state()) :: result()

  @doc """
  Handles a timer, never before its time, even if the server was asleep.
  If it raises, the timer is retried, with pauses that double from a second to an hour.
  """
  @callback handle_timer(name :: term(), payload :: term(), state()) :: result()

  @doc """
  Runs whenever the state has been loaded, after `c:init/1` or `c:load/2`: the place to subscribe,
  or to restart unfinished `:async` work. The context has `:key`, `:id` and `:epoch`. After a
  recompilation it runs again in the same process.
  """
  @callback resume(state(), :quorate_server.context()) ::
              {:ok, state()} | {:ok, state(), [action()]}

  @doc "Returns the part of the state to save. Leave out pids and caches."
  @callback save(state()) :: term()

  @doc """
  Rebuilds the state from what was saved under the version `vsn`.

  Needed for each earlier `:vsn`, and for the current one if there is a `c:save/1`. A state that
  is newer than the code is never loaded or overwritten.
  """
  @callback load(vsn :: non_neg_integer(), saved :: term()) :: state()

  @optional_callbacks handle_cast: 2, handle_info: 2, handle_async: 3, handle_timer: 3
  @optional_callbacks handle_undelivered: 4
  @optional_callbacks resume: 2, save: 1, load: 2

  # Callbacks of GenServer that a ported module may still have.
  @unused %{
    terminate: "The state is already saved; for effects, return the action {:after_save, fun}.",
    handle_continue: "Use resume/2, or return the action {:async, name, fun}."
  }

  # A module gets the behaviour of these callbacks only if it marks them with @impl.
  @marked %{
    {:view, 1} => Quorate.View,
    {:dump, 2} => Quorate.Server.Optional,
    {:handle_delete, 2} => Quorate.Server.Optional
  }

  @generated [call: 2, call: 3, call!: 2, call!: 3, cast: 2, cast: 3] ++
               [delete: 1, delete: 2, keys: 0, keys: 1, options: 0]
  # Many modules have these names already, also as macros, or from another `use`. So they are only
  # defined at the end of the module.
  @late [subscribe: 1, subscribe: 2, subscribe!: 1, subscribe!: 2, unsubscribe: 1] ++
          [peek: 1, peek: 2, peek!: 1, peek!: 2, read: 2, read: 3]

  defmacro __using__(options) do
    check_literals(options)

    # Other modules may have a project/3 of their own.
    projects? = is_list(options) and Keyword.get(options, :project, false) != false

    quote do
      @behaviour Quorate.Server
      if unquote(projects?), do: @behaviour(Quorate.Projection)
      @on_definition Quorate.Server
      @before_compile Quorate.Server
      @after_compile Quorate.Server

      @doc false
      def __quorate_options__, do: unquote(options)

      unquote_splicing(Enum.map(@generated, &generate/1))
      Quorate.Generated.watch(__MODULE__, unquote(@generated ++ @late))
    end
  end

  defp generate({name, arity} = function) do
    arguments = Macro.generate_arguments(arity, __MODULE__)

    quote do
      unless Module.defines?(__MODULE__, unquote(function)) do
        @doc false
        def unquote(name)(unquote_splicing(arguments)), do: unquote(forward(name, arguments))
        defoverridable [unquote(function)]
      end
    end
  end

  defp forward(:options, []), do: quote(do: __quorate_options__())

  defp forward(:keys, arguments),
    do: quote(do: Quorate.Server.keys(__MODULE__, unquote_splicing(arguments)))

  defp forward(name, [key | rest]),
    do:
      quote(do: Quorate.Server.unquote(name)({__MODULE__, unquote(key)}, unquote_splicing(rest)))

  @doc false
  defmacro __before_compile__(%{module: module}) do
    imported = Quorate.Generated.imported(module)

    for function <- imported,
        function in @generated,
        {:v1, _kind, meta, _clauses} <- [Module.get_definition(module, function)],
        meta[:context] == __MODULE__,
        do: Module.delete_definition(module, function)

    for function <- @late -- imported,
        not Module.overridable?(module, function),
        do: generate(function)
  end

  @doc false
  @spec __on_definition__(Macro.Env.t(), atom(), atom(), [Macro.t()], term(), term()) :: :ok
  def __on_definition__(env, :def, name, [_, _], _guards, _body) when is_map_key(@unused, name) do
    IO.warn("Quorate.Server never calls #{name}/2. #{@unused[name]}", Macro.Env.stacktrace(env))
  end

  def __on_definition__(%{module: module}, :def, name, arguments, _guards, _body)
      when is_map_key(@marked, {name, length(arguments)}) do
    callback = {name, length(arguments)}
    own = @marked[callback]
    behaviours = Module.get_attribute(module, :behaviour)

    if Module.get_attribute(module, :impl) in [true, __MODULE__, own] and
         not Enum.any?(behaviours -- [own], &has_callback?(&1, callback)) do
      unless own in behaviours, do: Module.put_attribute(module, :behaviour, own)
      Module.delete_attribute(module, :impl)
      Module.put_attribute(module, :impl, own)
    end

    :ok
  end

  def __on_definition__(_env, _kind, _name, _arguments, _guards, _body), do: :ok

  @doc false
  @spec __after_compile__(Macro.Env.t(), binary()) :: :ok
  def __after_compile__(%{module: module}, _bytecode) do
    case check_options(module) do
      {:error, {:badarg, what}} ->
        raise ArgumentError, "use Quorate.Server: " <> Quorate.Error.bad_argument(what)

      _ ->
        :ok
    end
  end

  @doc """
  Calls a server, and starts or wakes it if necessary.

  The last argument is a timeout, or these options:

  #{Quorate.Manual.section("### Of a call")}

  `Quorate.Error` lists the errors. An invalid key or option raises an `ArgumentError`.

      iex> id = Quorate.Server.request_id()
      iex> Shop.Cart.call("bob", {:add, :pears}, request_id: id)
      {:ok, :ok}
      iex> Shop.Cart.call("bob", {:add, :pears}, request_id: id)
      {:ok, :ok}
      iex> Shop.Cart.items("bob")
      [:pears]
      iex> Shop.Cart.call("nobody", :items, create: false)
      {:error, :not_found}
  """
  @spec call(server(), term(), timeout() | keyword()) :: {:ok, term()} | {:error, reason()}
  def call(server, request, options \\ []),
    do: server |> check_key() |> :quorate_server.call(request, options) |> checked(server)

  @doc "Like `call/3`, but returns the reply itself, or raises a `Quorate.Error`."
  @spec call!(server(), term(), timeout() | keyword()) :: term()
  def call!(server, request, options \\ []), do: server |> call(request, options) |> ok!(server)

  @doc """
  Puts a request for `c:handle_cast/2` into the mailbox of a server, and starts or wakes the
  server if necessary. The option is `:timeout`.

  The request is lost if the server exits before it has saved the result.
  """
  @spec cast(server(), term(), timeout() | keyword()) :: :ok | {:error, reason()}
  def cast(server, request, options \\ []),
    do: server |> check_key() |> :quorate_server.cast(request, options) |> checked(server)

  @doc """
  Deletes the state of a server, if it has one. The next call starts from `c:init/1`. The options
  are `:timeout`, and `force: true`, which skips `c:Quorate.Server.Optional.handle_delete/2`.
  """
  @spec delete(server(), timeout() | keyword()) :: :ok | {:error, reason()}
  def delete(server, options \\ []),
    do: server |> check_key() |> :quorate_server.delete(options) |> checked(server)

  @doc """
  Lists the keys that have a saved state, as sorted strings, without waking any server.

  Options: at most `:limit` keys, only those after the key `:after`, and only those that begin with
  `:prefix`, such as `"acme/"`. The cost of such a page doesn't depend on the number of keys. For
  job limits, see `limit/1`.
  """
  @spec keys(module(), keyword()) :: {:ok, [String.t()]} | {:error, reason()}
  def keys(module, options \\ []),
    do: module |> :quorate_server.keys(options) |> checked({module, options[:after]})

  @doc """
  Returns the current view (`Quorate.View`) of a server, and sends the calling process its later
  views and events, until `unsubscribe/1` or the exit of the process. The options are `:timeout`,
  and `:replay` for the [kept events](streams.md) of tasks and jobs.

  The messages are `{:quorate_server, {module, key}, notice}`, with the key as a string, and
  `{:changed, view}`, `{:event, event}` or `:deleted` as the notice. A subscriber sees only durable
  states, in order, and eventually the newest; see [the guide](subscriptions.md).

  ## Limits and failures

    * A subscriber's node checks for missed changes about every 5 s, so a restored state arrives
      even if the server is asleep. It checks less often if it follows more than 2,500 servers, or
      states above 1 MB.
    * A subscriber's call returns `:timeout` if the notice of its change doesn't arrive in time. It
      returns without that notice if `view/1` fails, or if the subscriber has too many unread
      notices.
    * A server's notices stop while a subscriber has 256 of its views or 4,096 of its events unread,
      or 4 MiB of that kind. For all servers together, the limit is 8 MiB of memory.
    * A view of 8 KiB or more travels to other nodes as a patch, so appending to a long transcript
      sends little more than the addition. Each change still costs CPU time for the whole view, and
      each subscriber gets all of it. A [tape](tapes.md) avoids both.

  With `:replay`:

    * Events lost between nodes are fetched again, leaving no gap. A subscriber whose node is cut
      off for a whole run never sees that run, but gets the view with its result.
    * Once a subscriber has 1,024 unread events, further events arrive later, in a batch. It misses
      them only if it is at one of the limits above when the run ends: it then gets a
      `:gap`, or nothing if it also missed the run's `:started`.
    * A canceled job runs until the callback's write completes, so subscribers may get a few more
      events than that callback read with `kept_events/1`.

  ## Examples

      iex> Quorate.Server.subscribe({Shop.Cart, "carol"})
      {:ok, []}
      iex> Shop.Cart.add("carol", :plums)
      iex> receive do: ({:quorate_server, {Shop.Cart, "carol"}, notice} -> notice)
      {:changed, [:plums]}
  """
  @spec subscribe(server(), timeout() | keyword()) :: {:ok, term()} | {:error, reason()}
  def subscribe(server, options \\ []),
    do: server |> check_key() |> :quorate_server.subscribe(options) |> checked(server)

  @doc "Like `subscribe/2`, but returns the view itself, or raises a `Quorate.Error`."
  @spec subscribe!(server(), timeout() | keyword()) :: term()
  def subscribe!(server, options \\ []), do: server |> subscribe(options) |> ok!(server)

  @doc "Ends a subscription of the calling process, and removes its unread messages."
  @spec unsubscribe(server()) :: :ok
  def unsubscribe(server),
    do: server |> check_key() |> :quorate_server.unsubscribe() |> checked(server)

  @doc """
  In a task or a job: sends an event to the server's subscribers, at once and at most once.

  Callbacks return the action `{:publish, event}`, which waits for their write.
  """
  @spec publish(term()) :: :ok
  def publish(event) do
    with {:error, _} <- :quorate_server.publish(event),
         do: raise(ArgumentError, "publish/1 works only in a task or a job of a server")
  end

  @doc """
  Like `publish/1`. With `keep: true` the event also stays in memory until the run of this task or
  job is over, for subscribers with `replay: true` and for `kept_events/1`. See
  [the guide](streams.md).

  ## Limits

  Once encoded, the kept events can take 1 MiB for one run, 8 MiB for one server, and 64 MiB for one
  node. The memory that a run's name takes counts toward the last two limits. When a run reaches a
  limit, it stops keeping events, and a warning is logged. `publish/2` doesn't raise, and still
  sends them. A subscriber that keeps up misses nothing, while one that joins later gets the first
  events, a `:gap`, and then the new events. For longer output, publish fewer and larger pieces, or
  split the work into several jobs.

  The events and job names of an [isolated server](isolation.md) must follow the same rules as its
  replies, and an encoded name can be up to 1 KiB. An event that breaks these rules is logged, and
  leaves a gap. If the name breaks them, all events of the run are replaced by a gap, and its
  notices carry the name `{:unsafe_name, number}`.
  """
  @spec publish(term(), keyword()) :: :ok
  def publish(event, options) do
    case :quorate_server.publish(event, options) do
      {:error, {:badarg, where}} when where in [:not_in_server, :not_in_task] ->
        raise ArgumentError, "publish/2 works only in a task or a job of a server"

      result ->
        checked(result, {__MODULE__, nil})
    end
  end

  @doc """
  In a callback: returns the events that the current run of a task or a job has kept so far, oldest
  first. With `:gap` they are only the first events, because of a limit.

  It also works in `c:handle_async/3`, for example to save a partial answer after the last attempt
  has failed. If there is no run, the list is empty.
  """
  @spec kept_events(term()) :: {:ok | :gap, [term()]}
  def kept_events(name) do
    with {:error, _} <- :quorate_server.kept_events(name),
         do: raise(ArgumentError, "kept_events/1 works only in a callback of a server")
  end

  @doc """
  Returns the view of the last acknowledged state, or `{:error, :not_found}`.

  It doesn't wake the server or renew `:delete_after`: `c:load/2` and `view/1` run in the caller.
  An isolated server therefore returns `{:error, :isolated}`. The option is `:timeout`.

  If a server crashes during a write, its caller gets no answer, and the restart may drop that
  write. `peek/1` waits for the restart, unless the server's node doesn't answer. `stream/2` doesn't
  wait, and may show such a dropped write.
  """
  @spec peek(server(), timeout() | keyword()) :: {:ok, term()} | {:error, reason()}
  def peek(server, options \\ []),
    do: server |> check_key() |> :quorate_server.peek(options) |> checked(server)

  @doc "Like `peek/2`, but returns the view itself, or raises a `Quorate.Error`."
  @spec peek!(server(), timeout() | keyword()) :: term()
  def peek!(server, options \\ []), do: server |> peek(options) |> ok!(server)

  @doc """
  Returns a range of the [tape](tapes.md) in this field of a server's state. It takes `:timeout`,
  and has the options and errors of `Quorate.Tape.read/2`.

  Like `peek/2`, it sees every acknowledged write, doesn't wake the server or renew `:delete_after`,
  and returns `:not_found` or `:isolated`. A running server answers from memory. For a sleeping or
  busy server, the caller loads the whole state.
  """
  @spec read(server(), term(), keyword()) ::
          {:ok, Quorate.Tape.excerpt()} | {:error, {:trimmed, pos_integer()} | :reset | reason()}
  def read(server, field, options \\ []),
    do: server |> check_key() |> :quorate_server.read(field, options) |> checked(server)

  @doc """
  Returns a lazy stream of `{key, view}`, read as by `peek/2`, in the order of `keys/2`.

  It takes `:after` and `:prefix`, and raises a `Quorate.Error` for a key that can't be read.
  For a module with `:isolation` the result is `{:error, :isolated}`. To stream a job's events
  instead, see `:streams` in `Quorate.LiveView.follow/4`.
  """
  @spec stream(module(), keyword()) :: Enumerable.t() | {:error, reason()}
  def stream(module, options \\ []) do
    with {:ok, stream} <-
           module |> :quorate_server.stream(options) |> checked({module, options[:after]}) do
      Stream.unfold(stream, fn stream ->
        case :quorate_server.next(stream) do
          {key, {:ok, view}, rest} -> {{key, view}, rest}
          {key, {:error, reason}, _} -> raise Quorate.Error, reason: reason, server: {module, key}
          {:error, reason} -> raise Quorate.Error, reason: reason, server: {module, "*"}
          :done -> nil
        end
      end)
    end
  end

  @doc """
  Applies a function to each saved state of a module, for example to [repair a bug's
  damage](bad-deployment.md#repair-the-states). It wakes only the servers whose states change.

      Quorate.Server.update_all(Shop.Cart, {Shop.Repairs, :tax, []}, dry_run: true)

  **Deploy the fix for the bug first**, because callers keep working during the update, and it never
  revisits a key.

  ## The function

  Pass `{module, function, args}` or a two-argument function. It gets the key as a string, the state
  as converted by `load/2`, and then `args`. Its module must be deployed on all nodes, though a
  function typed into IEx works too. It returns one of these:

    * `:same` - nothing is written, and a sleeping server stays asleep.
    * `{:ok, state}` - the state is saved. An equal state counts as `:same`.
    * `{:ok, state, actions}` - the state is saved together with these
      [actions](server-api.md#actions).
    * `:delete` - the state is deleted, as by `delete/1`.

  The function first runs on your node, on the saved state. If it returns a change, it runs again on
  the server's current state, between two calls. No caller's write is lost, and histories,
  projections and subscribers see an ordinary write. The update doesn't postpone `delete_after`, and
  never creates a key. A server that it wakes runs `resume/2` as usual, and goes back to sleep once
  its jobs and messages have had their turn.

  **The function must be pure, and return `:same` for its own result.** Quorate checks this before
  each write, on the state as `save/1` and `load/2` would restore it. A key that fails the check
  stays unchanged, and is reported as `:not_idempotent`. To add a credit or start a job once, record
  that in the state, and return `:same` if it is already recorded.

  ## Options

    * `:dry_run` - only counts, and returns up to ten `samples`. It wakes no server. The default is
      `false`.
    * `:concurrency` - how many keys are handled at a time, up to 1,024. Lower it to spare a busy
      cluster, or if states are large: the calling node holds this many states. The default is 32.
    * `:after` - begins after this key. Keys are sorted as strings.
    * `:prefix` - handles only the keys that begin with this string.
    * `:timeout` - how long your code may take for one state. A server handles no calls while the
      function runs on its state. The default is 5,000.
    * `:max_failures` - the update stops once this many keys have failed, or never with `:infinity`.
      The default is 100.
    * `:progress` - a function that gets the report so far, about once a second and at the end.

  ## Results

  The result is `{:ok, report}`, even if some keys failed, so **check that `failed` is empty**.

    * `:same`, `:changed` - numbers of keys. A deletion counts as a change.
    * `:failed` - `{key, reason}` for the first 1,000 failed keys. After the first 100, exceptions
      are shortened and lack a stack trace.
    * `:failed_count` - the number of failed keys.
    * `:samples` - in a dry run: `{key, state, new_state}`, with `:deleted` for a deletion.
    * `:last` - while the update is unfinished: the last key handled.

  A key can fail for these reasons:

    * `{:exception, kind, reason, stacktrace}` - the function, `load/2` or `save/1` raised, or the
      function's result is invalid.
    * `:function_timeout` - one of them exceeded `timeout` and was killed.
    * `:not_idempotent` - the function would change its own result again.
    * [an error of a call](server-api.md#errors) - the state can't be read or saved. After
      `:timeout` and `{:ended, why}` it may have changed; after any other reason it has not.

  ## Interruptions

  An update waits out elections and failovers. If it gives up, it returns
  `{:error, {:stopped, why, report}}`, where `why` is `:max_failures`, a refusal, or a cluster error
  such as `:no_quorum`.

  After any interruption, including the loss of the calling node, repeat the update: states that it
  already changed now count as `same`. Pass `after: report.last` to skip the keys that it has
  handled, including the failed ones. The calling node logs the start, the result, and the last key
  every ten seconds.

  ## Refusals

  Except in a dry run, all workers must have the same code. The update checks this at the start and
  once a second.

    * `{:in_progress, number}` - a [canary or blue-green release](releases.md) of the module's `app`
      is open, and its rollback could drop the writes. Finish it, or roll it back.
    * `{:different_code, nodes}` - these workers have another `vsn`, or another version of the
      function's module. Finish the deployment.
    * `{:unreachable, nodes}` - these workers are up, but don't answer the calling node. Check the
      network.
    * `:forbidden` - the calling node lacks the [right](security.md#roles) to change states.
    * `:isolated` - the states of [isolated](isolation.md) servers can't be loaded outside them, not
      even in a dry run. Add a clause to `handle_call/3`, and call each key.
  """
  @spec update_all(module(), :quorate_server.update_function(), keyword()) ::
          {:ok, :quorate_server.update_report()} | {:error, :quorate_server.update_error()}
  def update_all(module, function, options \\ []),
    do: module |> :quorate_server.update_all(function, options) |> checked({module, nil})

  @doc """
  Counts the saved states of a module by their `:vsn`, without waking any server. For earlier
  states, see `history/1` and `Quorate.History.versions/2`.

  If it can't read a state, it returns an error rather than an incomplete count.
  """
  @spec versions(module()) ::
          {:ok, %{non_neg_integer() => pos_integer()}}
          | {:error, {:unreadable, String.t(), term()} | reason()}
  def versions(module), do: module |> :quorate_server.versions() |> checked({module, nil})

  @doc """
  Saves each state of an older `:vsn` under the current `:vsn`, or under `:save_as`. Options and
  results are those of `update_all/3`. Histories and backups keep their old states, which still need
  `c:load/2`.

  It wakes only the servers with old states.
  """
  @spec upgrade(module(), keyword()) ::
          {:ok, :quorate_server.update_report()} | {:error, :quorate_server.update_error()}
  def upgrade(module, options \\ []),
    do: module |> :quorate_server.upgrade(options) |> checked({module, nil})

  @doc """
  Lists the kept versions of a server with the option `:history`, newest first. For past metrics,
  see `Quorate.history/1`.
  """
  @spec history(server()) :: {:ok, [Quorate.History.version()]} | {:error, reason()}
  def history(server), do: server |> check_key() |> :quorate_server.history() |> checked(server)

  @doc """
  Returns what a server and its jobs have done, oldest first, without waking it. It takes a server
  or its id, and reads any `:history`. With `timeline: true` that keeps the last 100 writes whole.

      Quorate.Server.timeline({Shop.Order, 17}, values: true)
      # => {:ok, [..., %{event: :step, job: :fulfill, name: :charge, run: 2, value: receipt}, ...]}

  Each event has the `:version` of its write, and its Unix time `:at` in milliseconds, by the real
  clock even in tests. Changes of the state that share a write are one event. The events of a job
  have its name as `:job`, and its `:id`.

  | `:event` | meaning | further keys | `:value` |
  |---|---|---|---|
  | `:state` | the state has changed | `:vsn` | as `c:save/1` returned it |
  | `:job` | a job was added | `:function` | its call |
  | `:queued` | it waits for its limit, or for another [rule](job-limits.md#what-waits) | `:limit`, `:tenant`, `:rule`, `:until` | |
  | `:run` | a run begins | `:run` | |
  | `:step`, `:step_error` | a step was saved | `:name`, `:run`, `:duration` | its result or error |
  | `:error` | an attempt has failed | `:reason`, `:run`, `:duration` | with `on_failure: :keep` |
  | `:paused` | after an error, a snooze or a stop | `:until` | |
  | `:wait` | a run has ended at a wait | `:name`, `:until`, `:signal` | |
  | `:signal` | a signal has arrived | `:name` | its value |
  | `:wait_ended` | with the `:outcome` `:ok` or `:timeout` | `:name`, `:duration` | its result |
  | `:failed`, `:held` | the job needs an operator | | |
  | `:retried`, `:released` | by an operator | | |
  | `:forgotten` | a retry has dropped a step | `:name` | |
  | `:result` | with the `:outcome` `:ok` or `:error` | `:run`, `:duration` | the job's result |
  | `:callback_error` | `c:handle_async/3` has failed | `:reason` | |
  | `:ended` | the job is gone | `:outcome` | |
  | `:reverted` | an earlier state has returned | `:to`, unless from a backup | |
  | `:gap` | something may be missing | `:cause` | |

  A job that has ended without a saved result was `:canceled`, which includes replaced and
  discarded. After a gap, or without the option `:timeline`, that outcome is `:unknown`.

  The event that ends a run or a job names the [steps in doubt](workflows.md#steps-in-doubt) at that
  time, with the keys `:in_doubt`, `:next_step_in_doubt` and `:warning` of `jobs/2`.

  Only the end of a step is saved. Its `:duration` therefore counts from the run's previous step
  or start, and is too short for parallel steps. [Telemetry](telemetry.md) has the exact durations.

  The events with the version of a gap happened at some time within it. Its `:cause` is one of:

    * `:dropped` - the history has dropped writes, or began later than the server.
    * `:restart` - without the option `:timeline`, writes before a restart may be gone unnoticed.
    * `:restore` - a restore or a recovery may have undone writes of a server with jobs.
    * `:too_large` - a result didn't fit beside the state.
    * `:timeout` - there was no time left to read the earlier writes.

  ## Options

    * `:values` - `true` adds `:value`. Above 16 KiB it is shortened, with `truncated: true`. A list
      of names of steps, signals or jobs adds only their values, whole. The names and values of an
      isolated server need `Quorate.IsolationEnforcer.decode/1`.
    * `:timeout` - 10,000 ms by default.
  """
  @spec timeline(server() | String.t(), keyword() | map()) ::
          {:ok, [:quorate_server.timeline_event()]} | {:error, reason()}
  def timeline(server, options \\ []) do
    server = if is_binary(server), do: server, else: check_key(server)
    for_servers(server, &:quorate_server.timeline(&1, options))
  end

  @doc "Returns an earlier state, as `c:save/1` returned it; see `Quorate.History.state_at/3`."
  @spec state_at(server(), Quorate.History.at()) ::
          {:ok, term(), Quorate.History.version()} | {:error, reason()}
  def state_at(server, at),
    do: server |> check_key() |> :quorate_server.state_at(at) |> checked(server)

  @doc """
  Restarts a server with an earlier state and its timers; see `Quorate.History.revert/3`. The options
  are `:exact`, `:hold_timers`, and `:timeout` for the restart (60,000 ms).
  """
  @spec revert(server(), Quorate.History.at(), timeout() | keyword()) :: :ok | {:error, reason()}
  def revert(server, at, options \\ []),
    do: server |> check_key() |> :quorate_server.revert(at, options) |> checked(server)

  @doc """
  Lists the timers of a server, earliest first, without waking it. They include Quorate's own,
  such as `:"$outbox"`.
  """
  @spec timers(server()) :: {:ok, [:quorate.timer()]} | {:error, reason()}
  def timers(server), do: server |> check_key() |> :quorate_server.timers() |> checked(server)

  @doc """
  In a job and its tasks: returns a map that describes this run.

    * `:id` - the same in every run, and unique among all jobs.
    * `:key` - the key of the job's server.
    * `:run` - starts at 1, and grows with every restart of the function, whatever the cause.
    * `:attempt` - starts at 1, and grows after each failure. A snooze or a deployment doesn't raise
      it, and a saved step resets it.

  A [revert or a restore](job-lifecycle.md#held-work) returns a job to its earlier steps and `run`.
  """
  @spec job() :: :quorate_server.job() | nil
  def job, do: with(:undefined <- :quorate_server.job(), do: nil)

  @doc """
  In a job and its tasks: returns the current state of its server, once that is saved. Unlike a copy
  in the job's arguments, it costs no write.

  The server keeps handling calls, so a repeated run may get a later state. Where that matters, put
  the turn's number in the arguments, or read the state in a `step/2`.
  """
  @spec state() :: state()
  defdelegate state(), to: :quorate_server

  @doc """
  In a job and its tasks: calls the function, and saves its result under this name. Later runs of
  the job get that result without the call. The function may take the step's idempotency key. See
  [Long jobs](long-jobs.md).

  #{Quorate.Manual.section("## Errors of steps")}
  """
  @spec step(term(), (() -> result) | (String.t() -> result)) :: result when result: term()
  defdelegate step(name, fun), to: :quorate_server

  @doc """
  Like `step/2`. With `save_error: true` an exception in the function is saved too, and later runs
  raise it again without the call. Use that for a step whose exception the job rescues.
  """
  @spec step(term(), (() -> result) | (String.t() -> result), save_error: boolean()) :: result
        when result: term()
  defdelegate step(name, fun, options), to: :quorate_server

  @doc """
  In a job's own process: returns the value of a signal, which a callback sends with the action
  `:signal`. If the signal isn't there yet, the run ends, and the job starts again from its first
  line when the signal arrives or the wait times out. The result is saved like that of a step. See
  [Workflows](workflows.md).

    * `:timeout`: milliseconds from the run that first reaches the wait, a `DateTime`, or
      `:infinity`, the default. With 0, it takes only a signal that has already arrived.
    * `:signal`: the name of the signal, by default that of the wait. `signal: nil` waits for a
      signal named `nil`.

  ## Signals that no wait takes

    * A second signal of one name queues behind the first, for a later wait. A warning is logged,
      unless a wait with another name has taken the first.
    * After the wait's deadline, the caller still gets its reply, and the signal is kept for a later
      wait. To tell the caller that it is too late, keep the deadline in the state.
    * A signal whose name differs from the wait's, like `"approval"` from `:approval`, is kept, and
      the job keeps waiting. `jobs/2` shows both names, in `signals` and `waits_for`.
    * If the job returns without waiting for a signal, the signal is dropped, with a warning.
    * If the job is canceled or replaced, its signals go with it. The new job starts without
      signals, steps or waits.
    * While the job is paused, queued, failed or held, its signals are kept.

  ## Errors

  #{Quorate.Manual.section("## Errors of waits")}
  """
  @spec await(term(), timeout: :quorate_server.wait_time() | :infinity, signal: term()) ::
          {:ok, term()} | :timeout
  defdelegate await(name, options \\ []), to: :quorate_server

  @doc """
  In a job's own process: continues after this many milliseconds, or at this `DateTime`, and never
  earlier. The run that first reaches the sleep fixes its end. It ends the run as `await/2` does. To
  put a server to sleep instead, see `Quorate.sleep/1`.
  """
  @spec sleep(term(), :quorate_server.wait_time()) :: :ok
  defdelegate sleep(name, time), to: :quorate_server

  @doc """
  In a callback: returns the `:id` and the `:status` of this server's job, and what it waits for.
  `nil` means that there is no such job, or it already has its result, so a signal would be dropped.

  The keys for a wait are those of `jobs/2`. They don't tell whether a running job has passed a
  wait.
  """
  @spec job_info(term()) :: :quorate_server.job_info() | nil
  def job_info(name) do
    with :undefined <- :quorate_server.job_info(name), do: nil
  catch
    :error, :not_in_callback ->
      raise ArgumentError, "job_info/1 works only in a callback of a server"
  end

  @doc """
  In `c:handle_async/3`: returns the `:id` of the job whose result it received, for
  `idempotency_key/2`. For the result of a task, and elsewhere, it returns `nil`.
  """
  @spec ended_job() :: :quorate_server.ended_job() | nil
  def ended_job, do: with(:undefined <- :quorate_server.ended_job(), do: nil)

  @doc """
  In `c:handle_async/3`: returns the results of that job's steps and waits by their names, even if
  the job has given up. It returns `nil` where `ended_job/0` does, and if the steps didn't fit
  beside the result, into the outbox's 16 MiB and the state's 64 MiB.
  """
  @spec ended_steps() :: %{optional(term()) => term()} | nil
  def ended_steps, do: with(:undefined <- :quorate_server.ended_steps(), do: nil)

  @doc """
  Returns the idempotency key that the step with this name gets in the job with this id, whether or
  not the step has run. Use it to undo a step whose outcome is unknown.
  """
  @spec idempotency_key(String.t(), term()) :: String.t()
  defdelegate idempotency_key(job_id, step), to: :quorate_server

  @doc """
  In a job and its tasks: returns whether its server is about to stop, move or sleep, and so will
  cut the job short if it takes too long. Elsewhere it returns `false`.
  """
  @spec stopping?() :: boolean()
  defdelegate stopping?(), to: :quorate_server, as: :is_stopping

  @doc """
  In a job: ends this attempt without counting it, and repeats it after about this many
  milliseconds. It throws, so it must not be inside a `catch`.
  """
  @spec snooze(integer()) :: no_return()
  def snooze(ms) do
    :quorate_server_in_job.is_own() ||
      raise ArgumentError, "snooze/1 works only in the process of a job"

    unless is_integer(ms) and ms <= 0xFFFFFFFF,
      do: raise(ArgumentError, "snooze/1 takes milliseconds, got: #{inspect(ms)}")

    :quorate_server.snooze(ms)
  end

  @doc """
  Returns a [limit for jobs](job-limits.md) as this node knows it, with periods in ms. It is
  unrelated to the page size `:limit` of `keys/2` and `jobs/2`.
  """
  @spec limit(atom() | String.t()) :: {:ok, :quorate_server.limit()} | {:error, term()}
  def limit(name), do: name |> :quorate_server.limit() |> checked({name, nil})

  @doc """
  Defines a [limit for jobs](job-limits.md) for the whole cluster, overriding the setting
  `:limits`. The change is durable; under `Quorate.Case` it applies to the calling test only.

    * `concurrency: n` - at most `n` attempts run at a time.
    * `rate: {n, period}` - at most `n` attempts start within any period: `:second`, `:minute`,
      `:hour`, `:day`, or milliseconds. They may all start at once.
    * `per_tenant: [...]` - the same two keys, for each tenant.

  Counts range from 1 to 1,000,000. A name is an atom or a string of up to 64 ASCII characters. A
  tenant is an atom, an integer or a string of up to 255 bytes. Jobs without a tenant count as one
  tenant.

  The change is stored as `job_limits.NAME` in the [cluster's configuration](configuration.md), so
  it has a history and requires the right to change that. `quorate config set` accepts the JSON that
  `quorate config get` prints, such as `{"concurrency": 20, "rate": [500, "minute"]}`, and refuses
  an invalid limit.

  ## When a limit is exceeded

  A `concurrency` can be exceeded only in these cases:

    * A node is cut off or frozen for more than ten seconds, or doesn't answer while another node
      takes over the granting. Its places go to other jobs, although its attempts may still be
      running.
    * A job leaves processes running that are not linked to it, or it succeeds and leaves linked
      ones. `concurrency` counts only the job's own attempt.

  A `rate` can be exceeded only in these:

    * The node that grants the places stops, or is cut off. A `rate` with a period of up to a minute
      restarts its period, so each such event can add `n` starts.
    * A server is blocked between its job's turn and the start, for longer than both a minute and
      the period. Another job gets the turn, and the late job starts too.
    * A rate is added, or its period is made longer. It misses starts that the earlier definition
      didn't count, or had already forgotten.
    * The server `quorate.limits/NAME` is deleted, or restored from a backup. A `rate` forgets the
      starts since then.
    * The granting node stops while the rate has more than 100,000 counters. Each tenant has one for
      each hundredth of the period in which it started a job. That can exceed the `per_tenant` rate
      of the tenants with the oldest starts, because at most that many counters are saved. A warning
      is logged.

  A limit can also be too strict: a turn in progress when a node fails counts as a start, and a lost
  node's places stay taken for ten seconds.
  """
  @spec set_limit(atom() | String.t(), :quorate_server.limit()) :: :ok | {:error, term()}
  def set_limit(name, limit), do: name |> :quorate_server.set_limit(limit) |> checked({name, nil})

  @doc "Undoes `set_limit/2`, so that the setting `:limits` applies again."
  @spec reset_limit(atom() | String.t()) :: :ok | {:error, term()}
  def reset_limit(name), do: name |> :quorate_server.reset_limit() |> checked({name, nil})

  @doc """
  Starts no more attempts under a limit until `resume_limit/1`, even if the limit is set or reset
  meanwhile. Running attempts continue.
  """
  @spec pause_limit(atom() | String.t()) :: :ok | {:error, term()}
  def pause_limit(name), do: name |> :quorate_server.pause_limit() |> checked({name, nil})

  @doc "Undoes `pause_limit/1`."
  @spec resume_limit(atom() | String.t()) :: :ok | {:error, term()}
  def resume_limit(name), do: name |> :quorate_server.resume_limit() |> checked({name, nil})

  @doc """
  Lists the [outbox](job-lifecycle.md#the-outbox) of a server or an id, oldest first, without waking
  the server. Each item has these keys:

    * `:kind` - `:job`, with `name`, `id`, `call` and `attempts`; `:message`, with `to` and
      `message`; or `:projection`.
    * `:status` - `:running`; `:waiting` for the next attempt at the time `at`; `:queued` since
      `queued_at`, for its [`limit`](job-limits.md) or as a projection [for its
      turn](projections.md#a-few-at-a-time); [`:awaiting`](workflows.md#finding-waiting-jobs) a
      signal or a time; [`:failed`](jobs.md#keeping-failed-jobs); or
      [`:held`](job-lifecycle.md#held-work).
    * `:since` - Unix time in milliseconds.
    * `:failures`, `:reason` - failures in a row, and the kind of the last error. The messages to
      one receiver share them.

  For jobs, use `jobs/2`, which shows more, and searches many servers. For an
  [isolated](isolation.md) server, decode the terms with `Quorate.IsolationEnforcer.decode/1`.
  """
  @spec work(server() | String.t()) :: {:ok, [:quorate_server.work()]} | {:error, reason()}
  def work(server), do: for_servers(server, &:quorate_server.work/1)

  @doc """
  Lists the ids of the servers that hold work of an earlier state, without waking any server. Takes
  a server, an id, a module or `:all`. The option `:kind` is as for `release_work/2`.
  """
  @spec held_work(:quorate_server.servers(), keyword()) ::
          {:ok, [String.t()]} | {:error, reason()}
  def held_work(servers, options \\ []),
    do: for_servers(servers, &:quorate_server.held_work(&1, options))

  @doc """
  Runs the work with this status now, and returns the count. Held work may have run before.

  In place of a status it takes the options `:status`, which is `:held` by default, and `:kind`:
  `:job`, `:message` or `:projection`.

  It takes a server, an id, a module or `:all`. Given a module or `:all`, it reads every server's
  state, which is slow with millions of keys. If some servers fail, it continues with the rest and
  returns an error.
  """
  @spec release_work(:quorate_server.servers(), :held | :waiting | keyword()) ::
          {:ok, non_neg_integer()} | {:error, reason()}
  def release_work(servers, status \\ :held),
    do: for_servers(servers, &:quorate_server.release_work(&1, status))

  @doc """
  Drops the work with this status without a callback, and returns its count. It drops only the first
  waiting message to each receiver. The options are those of `release_work/2`.
  """
  @spec discard_work(:quorate_server.servers(), :held | :waiting | :queued | keyword()) ::
          {:ok, non_neg_integer()} | {:error, reason()}
  def discard_work(servers, status \\ :held),
    do: for_servers(servers, &:quorate_server.discard_work(&1, status))

  @doc """
  Has servers accept new request ids again, after a clock was ahead (the health check
  `request_horizon_ahead`), and returns how many had refused them. A call from that period can then
  run twice, if it is retried with its id. Correct the clocks first.
  """
  @spec reset_request_horizon(:quorate_server.servers()) ::
          {:ok, non_neg_integer()} | {:error, reason()}
  def reset_request_horizon(servers),
    do: for_servers(servers, &:quorate_server.reset_request_horizon/1)

  @doc """
  Returns a page of [jobs](jobs.md), without waking any server.

      Quorate.Server.jobs(Shop.Order, status: :failed, error: KeyError)

  Select servers by `{module, key}`, an id, a module, `:all`, or `{:name, "Shop.Order"}` on a node
  without the module. The second argument has the filters and the options.

  ## Filters

  A job must match all filters. A filter that happens to match nothing returns an empty result. A
  misspelled filter or status is an error, and so is a selection that can never match: an id without
  a slash, a module that isn't a server, or an `older_than` that isn't below `newer_than`. `jobs/2`
  ignores a filter or option that is `nil`. The *actions* `retry_jobs/2`, `fail_jobs/2` and
  `discard_jobs/2` take the same filters, but reject `nil`, except for `after`, so that a missing id
  never selects all jobs.

    * `:status` - one or a list of the [statuses](job-lifecycle.md#statuses), or `:failing` for jobs
      that have failed three times in a row and continue. The default is all for `jobs/2`, and
      `:failed` for the actions.
    * `:name` - the job's name, or its *label*: `:invite` also matches `{:invite, address}`. A
      complete name as `quorate jobs list` prints it, such as `"{:invite, 7}"`, is compared as text,
      and never evaluated. The names of an isolated server aren't printed.
    * `:function` - `Shop.Mailer`, `{Shop.Mailer, :invite}`, `&Shop.Mailer.invite/1`, or text such
      as `"Shop.Mailer.invite/1"` and `"mailer:invite"`.
    * `:error` - the kind of the last error, such as `KeyError`, `:timeout` or `"undef"`. Erlang's
      word for an error and Elixir's exception match each other. For a queued job also its
      [obstacle](job-limits.md#what-waits), such as `"unknown_limit mail"`.
    * `:wait` - the name or the label of the wait at which the job stands, also as printed. The
      command line and the dashboard lack this filter.
    * `:older_than`, `:newer_than` - milliseconds since its creation, or its last retry or release.
    * `:id` - the id of one job.

  `:failed` and `:failing` are indexed. Any other query reads the servers that have work, and those
  that sleep with a timer. **With `delete_after` or cron timers that is every key**, which takes
  minutes for a million. All keys are also read while a worker isn't connected to this node.

  ## Options

    * `:limit` - jobs per page: 100 by default, and at most 10,000.
    * `:after` - the `next` of an earlier result. The query is complete only when `next` is `nil`.
    * `:timeout` - returns with a `next` after about this many milliseconds; unlimited by default.
    * `:values` - `true`, or a list of names: adds the saved values and options.
    * `summary: true` - returns `count`, `groups` and `functions` in place of `jobs`.

  ## Result

  The result is `{:ok, %{jobs: jobs, next: next, errors: errors}}`, ordered by server id. Each job
  has these keys:

    * `:server`, `:key`, `:id` - the server's id and key, and the job's id.
    * `:name`, `:call` - its name, and its `{module, function, args}`.
    * `:steps`, `:signals` - the names of its saved steps and waits, and of the signals that no wait
      has taken. Both are sorted by name. `:step_order` has the steps and waits in the order in
      which they were saved.
    * `:label`, `:function` - its label and function, as text.
    * `:status`, `:attempts`, `:failures` - its status, the attempts that count toward
      `max_attempts`, and its failures in a row.
    * `:since`, `:at` - when it was created or last retried, and when its pause or wait ends, in
      Unix milliseconds.
    * `:limit`, `:tenant`, `:queued_at` - for a job with a [limit](job-limits.md).
    * `:rule`, `:until` - [what holds a queued job back](job-limits.md#what-waits), and the earliest
      time at which a rate allows its start.
    * `:wait`, `:waits_for`, `:waiting_since` - for an [awaiting job](workflows.md): the name of its
      wait or sleep, the name of the signal, which a sleep doesn't have, and the start of the wait.
    * `:reason` - the kind of the last error; for a finished job, that of `handle_async/3`.
    * `:error` - only with `on_failure: :keep`: the last error, usually `{exception, stacktrace}`,
      with the exception shortened to 16 KiB. Its strings and collections get shorter, and its
      structs keep their fields.
    * `:failed_at` - when such a job gave up.
    * `:in_doubt` - if steps have begun and were not saved: the `:name` and `:idempotency_key` of
      each. They [may have taken effect](workflows.md#steps-in-doubt).
    * `:next_step_in_doubt` - `true` after a crash, or if not all names fitted into the write: a step
      that is not named may have run. With either key, `:warning` says so in words.
    * `:failed_steps`, `:hint` - if it gave up with an error that a step has saved: the names to
      `:forget` in `retry_jobs/2`, and that advice as text.

  For an [isolated](isolation.md) server, decode `name`, `call`, `error` and each saved name and
  value with `Quorate.IsolationEnforcer.decode/1`.

  `groups` and `functions` are the parts of a summary.
  `groups` counts the jobs by `module`, `label`, `function`, `status` and `reason`, with the `since`
  of the oldest, and `is_string: true` if the label is a string. `functions` counts the jobs that
  still need each function, and says whether it is `missing` on the calling node. Both return up to
  1,000 rows, largest first. After a [rename](changing-servers.md#renaming-a-module), `functions`
  has the new name, and the filter `function` takes both. That needs the former module's name in the
  option `name`: with any other `name`, a function that still works is listed as missing.

  `errors` lists `{id, reason}` for each omitted server. The call returns early with a `next` after
  100 errors, or if the next servers can't be listed; the last error then carries the prefix of
  their ids. If that happens before any server was read, or in a call for a single server, the call
  returns the error itself.

  ## Saved values

  With `values: true`, each job also has `options`, with the `max_attempts`, `timeout` and
  `on_failure` that it was saved with, and any `backoff` and `limit`. Its `values` are a map:

    * `:steps` - the result of each step and wait, by name. A wait has `{:ok, value}` or `:timeout`,
      and a sleep `:ok`.
    * `:step_errors` - `{kind, reason, stacktrace}` for each step that has saved an error.
    * `:signals` - the values of the kept signals by name, as lists with the oldest first.
    * `:result` - only for a finished job: what `handle_async/3` gets.
    * `:truncated` - the names whose values are shortened.

  A value is shortened to 16 KiB, or further if the job's values could otherwise exceed about 1 MiB.
  It keeps its outline, with `...` for what is left out. A struct that is still too large without
  its long strings becomes its name, so that no hidden field can show. An isolated server's large
  value is replaced entirely. To read whole values, pass their names, as in
  `values: [{:charge, 1}]`; the `result` is then whole too. A page ends early, with a `next`, once
  it has 4 MiB of values.
  """
  @spec jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def jobs(servers, options \\ []), do: for_jobs(servers, &:quorate_server.jobs(&1, options))

  @doc """
  Runs the [failed jobs](jobs.md#keeping-failed-jobs) now, or those that match the filters, with all
  their attempts.

  A job keeps its id and its idempotency keys, and continues after its saved steps. With
  `status: :finished`, `c:handle_async/3` gets the saved result again instead. A retry never runs
  held work.

      Quorate.Server.retry_jobs(Shop.Order, call: fn {module, :ship, args} -> {module, :send, args} end)
      Quorate.Server.retry_jobs(Shop.Order, forget: [:ship], job_options: [timeout: 60_000])

  Like `fail_jobs/2` and `discard_jobs/2`, it takes the servers and filters of `jobs/2`, and returns
  `{:ok, %{matched: n, changed: n, skipped: n, errors: errors, error_count: n, next: next,
  action_id: id}}`. A job is skipped if it is running, if it is finished and `status` doesn't name
  `:finished`, or if it has run or ended since the action read it. Each job therefore changes only
  once, even if two operators act simultaneously. If no failed job matches, or all are skipped, the
  result has a `hint`, which is also logged if you gave an `id` or a `wait`. [The life of a
  job](job-lifecycle.md#what-you-can-do) shows the effect of each action on each status.

  ## Options

    * `dry_run: true` - only counts the jobs, in `matched`, and tries `call` on them.
    * `:progress` - a function that gets the result so far, about once a second.
    * `:after`, `:timeout` - as for `jobs/2`. This `timeout` limits the call; a job's own is in
      `job_options`.
    * `:action_id` - a string of up to 255 bytes; generated by default. The action skips the jobs
      that were changed under this id.
    * `:forget`, `:job_options` - for a retry: see below.
    * `:call` - for a retry: a function that rewrites a job's `{module, function, args}`. If it
      raises, or takes over 5 seconds for one server, that server is left unchanged and listed in
      `errors`.
    * `:max_queued` - for a retry: how many retried jobs may wait for their limits at a time; 1,000
      by default. Beyond that the call waits for them to start, so that new jobs don't queue behind
      the whole backlog.

  An action runs in the calling process. To continue it, call it again with any `next` that it has
  reported as `after`, or with the same `action_id`. Each job changes once, even if it has failed
  again, because it keeps the ids of its last 16 actions. A call with neither is a new action.
  `max_queued` doesn't count the jobs that an earlier call has queued.

  An action requires the *state* [right](security.md#roles), and is recorded in the [audit
  log](audit-log.md).

  ## Correcting a job

  `forget`, `job_options` and `call` can be combined, and are saved in one write. The job keeps its
  id and its idempotency keys. They are options of `retry_jobs/2` only: the command line and the
  dashboard don't have them.

  **`forget: [names]`** drops the saved results and errors of these steps and waits, so that they
  run again. Give complete names: `:charge` doesn't stand for `{:charge, 1}`. A job that has none of
  the names is skipped. A dry run also returns the names that it found, in `forgotten_steps`, and
  those that stay in the same jobs, in `kept_steps`; up to 10,000 of each.

    * **The names apply to every selected job**, whether its step has failed or succeeded, and
      whether it stands at the wait or has passed it. Narrow the selection with `wait`, `error` or
      `id`.
    * **A forgotten step keeps its idempotency key.** A provider that remembers the key returns its
      first answer, or refuses different parameters. One that doesn't know the key repeats the
      effect. If you need a new key, rename the step in the code.
    * **All other steps stay**, even those that used the forgotten result. Name them too if they
      must run again. A step inside another step runs again only if the outer step does.
    * **A forgotten wait needs a new signal, and gets a new deadline.** The signal that it took is
      gone. Kept signals stay, so if one of that name is listed in `signals`, the wait takes it at
      once. If that is wrong too, forget the wait again.
    * With `status: :awaiting`, the job runs again now. Name the wait at which it stands if new code
      has removed or changed that wait. Otherwise the job returns to it with the same deadline, and
      takes any signal that has arrived by its return, even a late one.

  **`job_options: [...]`** changes any of `timeout`, `max_attempts`, `backoff`, `limit` and
  `on_failure`, which take the [usual values](server-api.md#of-a-job-or-a-message).
  `timeout: :infinity` and `limit: nil` remove these two. A `limit` replaces the tenant too, so give
  `{name, tenant}` if the job has one. A job whose limit changes gives up its place under the old
  limit, and counts toward `max_queued`. An awaiting job keeps waiting.

  A retry doesn't check that a new function or limit exists, since only the server's node can tell,
  and it ignores a name in `forget` that the job lacks. Compare `forgotten_steps` with your list,
  and correct one job before the others.

  ## Common corrections

    * The job fails with the old error, which a step with `save_error` has saved. The listing names
      it in `failed_steps`. Pass `id: job.id, forget: job.failed_steps`.
    * The job has saved a wrong value, and hasn't failed because it is waiting. Find it with
      `values: true` and no `status`. Pass `status: job.status, id: job.id, forget: [:amount]`.
    * The job still has its old `timeout`, `max_attempts` or `backoff`. Pass
      `job_options: [timeout: 60_000]`.
    * The job is queued for a misspelled limit. Pass
      `status: :queued, id: job.id, job_options: [limit: {:carrier, job.tenant}]`.
    * The job stands at a wait that you have removed, renamed or shortened. Pass
      `status: :awaiting, wait: :cool_off, forget: [:cool_off]`. Without `wait`, jobs that have
      passed it would wait again.
    * The job began before you added `on_failure: :keep`. Pass
      `status: [:awaiting, :waiting, :queued], job_options: [on_failure: :keep]`.

  Where the options mention `job`, call `retry_jobs(job.server, options)` for each job of a listing.
  One list of names for all jobs would repeat a step that has failed in some of them, but succeeded
  in others.
  """
  @spec retry_jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def retry_jobs(servers, options \\ []),
    do: for_jobs(servers, &:quorate_server.retry_jobs(&1, options))

  @doc """
  Ends the failed jobs, or those that match the filters of `jobs/2`. `c:handle_async/3` gets
  `{:exit, error}` with their last error, or else `:abandoned`. See `retry_jobs/2` for the options
  and the result.
  """
  @spec fail_jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def fail_jobs(servers, options \\ []),
    do: for_jobs(servers, &:quorate_server.fail_jobs(&1, options))

  @doc """
  Drops the failed jobs, or those that match the filters of `jobs/2`, without a callback. See
  `retry_jobs/2` for the options and the result.
  """
  @spec discard_jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def discard_jobs(servers, options \\ []),
    do: for_jobs(servers, &:quorate_server.discard_jobs(&1, options))

  @doc """
  Calls `project/3` again for one server or all servers of a module, with a new version.
  Wakes each server, and returns once all have saved that request.
  """
  @spec reproject(module() | server()) :: :ok | {:error, reason()}
  def reproject(servers), do: for_servers(servers, &:quorate_server.reproject/1)

  @doc """
  Waits until these servers have no tasks, jobs, messages or projections left, except failed jobs.
  Takes a server, an id, a module or `:all`.

  A call returns before such work is done. If a script such as `mix run priv/repo/seeds.exs` exits
  then, the work waits until the application next runs. So end the script with this function. Tests
  use `Quorate.Case.await_tasks/1`.

  It also waits for paused and held work, and for as long as the states change. In a busy cluster,
  name only the servers that your script called. After `timeout` milliseconds it returns the ids
  that are `:unfinished`, and `work/1` shows what is left.
  """
  @spec await_work(:quorate_server.servers(), timeout()) ::
          :ok | {:error, {:unfinished, [String.t()]} | reason()}
  def await_work(servers \\ :all, timeout \\ 60_000),
    do: for_servers(servers, &:quorate_server.await_work(&1, timeout))

  @doc "Returns the time by which timers fire. `Quorate.Case.advance/1` moves it in a test."
  @spec now() :: DateTime.t()
  def now, do: DateTime.from_unix!(:quorate_server.now(), :millisecond)

  @doc "Returns the id of a server, for the functions of `Quorate` and the command line."
  @spec id(server()) :: String.t()
  def id(server) do
    {:ok, %{id: id}} =
      server |> check_key() |> :quorate_server_options.address() |> checked(server)

    id
  end

  @doc """
  Returns a new request id that contains the time.

  If a call with such an id comes after `:keep_request_ids`, it fails with `:expired` and doesn't
  run. An id of your own counts as new once it is forgotten.
  """
  @spec request_id() :: String.t()
  defdelegate request_id(), to: :quorate_server

  defp has_callback?(behaviour, callback) do
    match?({:module, _}, Code.ensure_compiled(behaviour)) and
      function_exported?(behaviour, :behaviour_info, 1) and
      callback in behaviour.behaviour_info(:callbacks)
  end

  # Any other value may differ at run time.
  defp check_literals(options) do
    literals =
      for {key, value} <- if(Keyword.keyword?(options), do: Map.new(options), else: []),
          match?({:-, _, [number]} when is_number(number), value) or Macro.quoted_literal?(value),
          not Enum.any?(Macro.prewalker(value), &match?({:__aliases__, _, _}, &1)),
          do: {key, value |> Code.eval_quoted() |> elem(0)}

    with {:error, {:badarg, what}} <- :quorate_server_options.check_for_cluster(literals),
         do: raise(ArgumentError, "use Quorate.Server: " <> Quorate.Error.bad_argument(what))
  end

  # Options may read the configuration, which need not exist at compile time.
  defp check_options(module) do
    :quorate_server_options.check(module.__quorate_options__())
  rescue
    _ -> :unknown
  end

  defp ok!({:ok, value}, _server), do: value
  defp ok!({:error, reason}, server), do: raise(Quorate.Error, reason: reason, server: server)

  defp for_jobs(servers, fun) do
    with {:ok, %{next: :undefined} = result} <- for_servers(servers, fun),
         do: {:ok, %{result | next: nil}}
  end

  defp for_servers({_, _} = server, fun), do: server |> check_key() |> fun.() |> checked(server)
  defp for_servers(servers, fun), do: servers |> fun.() |> checked({servers, nil})

  defp check_key({_, key} = server) when is_binary(key) or is_integer(key), do: server
  defp check_key({_, _} = server), do: checked({:error, {:badarg, :key}}, server)

  defp check_key(other),
    do: raise(ArgumentError, "expected {module, key}, got: #{inspect(other)}")

  # A key of the right type may come from a URL. Plug reads :plug_status from any exception.
  defp checked({:error, {:badarg, :key}}, {module, key}) do
    error =
      ArgumentError.exception(
        "a key of #{inspect(module)} is an integer or a non-empty string, of at most 255 " <>
          "bytes together with the server's name; got: #{inspect(key, printable_limit: 80)}"
      )

    raise if is_binary(key) or is_integer(key), do: Map.put(error, :plug_status, 404), else: error
  end

  defp checked({:error, {:badarg, what}}, {module, _}),
    do: raise(ArgumentError, "#{inspect(module)}: #{Quorate.Error.bad_argument(what)}")

  defp checked(result, _), do: result
end
