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
  overridden. It also defines `subscribe/1,2`, `subscribe!/1,2`, `unsubscribe/1`, `peek/1,2` and
  `peek!/1,2`, each unless the module has its own. A key is a string or an integer; `42` and `"42"`
  are the same key.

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

  @generated [call: 2, call: 3, call!: 2, call!: 3, cast: 2, cast: 3] ++
               [delete: 1, delete: 2, keys: 0, keys: 1, options: 0]
  # Many modules have these names already, also as macros, or from another `use`. So they are only
  # defined at the end of the module.
  @late [subscribe: 1, subscribe: 2, subscribe!: 1, subscribe!: 2, unsubscribe: 1] ++
          [peek: 1, peek: 2, peek!: 1, peek!: 2]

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

  def __on_definition__(%{module: module}, :def, :view, [_], _guards, _body) do
    if Module.get_attribute(module, :impl) in [true, __MODULE__, Quorate.View] and
         not Enum.any?(Module.get_attribute(module, :behaviour), &has_view?/1) do
      Module.put_attribute(module, :behaviour, Quorate.View)
      Module.delete_attribute(module, :impl)
      Module.put_attribute(module, :impl, Quorate.View)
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
  Deletes the state of a server, if it has one. The next call starts from `c:init/1`. The option
  is `:timeout`.
  """
  @spec delete(server(), timeout() | keyword()) :: :ok | {:error, reason()}
  def delete(server, options \\ []),
    do: server |> check_key() |> :quorate_server.delete(options) |> checked(server)

  @doc """
  Lists the keys that have a saved state, as sorted strings, without waking any server.

  Options: at most `:limit` keys, only those after the key `:after`. For job limits, see `limit/1`.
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
  job is over, for subscribers with `replay: true` and for `kept_events/1`. Beyond a limit it is
  sent without being kept; see [the guide](streams.md).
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
  """
  @spec peek(server(), timeout() | keyword()) :: {:ok, term()} | {:error, reason()}
  def peek(server, options \\ []),
    do: server |> check_key() |> :quorate_server.peek(options) |> checked(server)

  @doc "Like `peek/2`, but returns the view itself, or raises a `Quorate.Error`."
  @spec peek!(server(), timeout() | keyword()) :: term()
  def peek!(server, options \\ []), do: server |> peek(options) |> ok!(server)

  @doc """
  Returns a lazy stream of `{key, view}`, read as by `peek/2`, in the order of `keys/2`.

  It begins after the key `:after`, and raises a `Quorate.Error` for a key that can't be read.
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
  Applies a function to each saved state of a module, and wakes only the servers whose states change.

  The function gets the key and the state, and returns `:same`, `{:ok, state}`,
  `{:ok, state, actions}` or `:delete`. It runs several times for a key, so it must be pure, and
  return `:same` for its own result.

      Quorate.Server.update_all(Shop.Cart, {Shop.Repairs, :tax, []}, dry_run: true)

  The options are `:dry_run`, `:concurrency`, `:after`, `:timeout`, `:max_failures` and `:progress`;
  see [Updating many states](updating-states.md).
  """
  @spec update_all(module(), :quorate_server.update_function(), keyword()) ::
          {:ok, :quorate_server.update_report()} | {:error, :quorate_server.update_error()}
  def update_all(module, function, options \\ []),
    do: module |> :quorate_server.update_all(function, options) |> checked({module, nil})

  @doc """
  Counts the saved states of a module by their `:vsn`, without waking any server. For earlier
  states, see `history/1` and `Quorate.History.versions/2`.
  """
  @spec versions(module()) ::
          {:ok, %{non_neg_integer() => pos_integer()}}
          | {:error, {:unreadable, String.t(), term()} | reason()}
  def versions(module), do: module |> :quorate_server.versions() |> checked({module, nil})

  @doc """
  Saves each state of an older `:vsn` under the current `:vsn`. Options and results are those of
  `update_all/3`. Histories and backups keep their old states, which still need `c:load/2`.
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

  @doc "Returns an earlier state, as `c:save/1` returned it; see `Quorate.History.state_at/3`."
  @spec state_at(server(), Quorate.History.at()) ::
          {:ok, term(), Quorate.History.version()} | {:error, reason()}
  def state_at(server, at),
    do: server |> check_key() |> :quorate_server.state_at(at) |> checked(server)

  @doc """
  Restarts a server with an earlier state and its timers; see `Quorate.History.revert/3`. The options
  are `:exact`, and `:timeout` for the restart (60,000 ms). With `hold_timers: true`, the jobs and
  messages that overdue timers start are held too.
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
  In a job and its tasks: returns the job's `:id`, which is the same in each attempt, and the `:key`
  of its server. `:run` increases each time the function starts; `:attempt` only after a failure.
  """
  @spec job() :: :quorate_server.job() | nil
  def job, do: with(:undefined <- :quorate_server.job(), do: nil)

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
      `:infinity`, the default.
    * `:signal`: the name of the signal, by default that of the wait.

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
  Lists the [unfinished work](waiting-work.md) of a server or an id, oldest first, without waking
  the server. `:waiting` is the pause after a failure, whereas `:awaiting` is a wait for a signal;
  see [The life of a job](job-lifecycle.md).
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
  Returns a page of the jobs of a server, an id, a module or `:all`, without waking any server. With
  `summary: true` it counts them by kind and by function, and with `values: true` it returns what
  they have saved. [Job queries](job-queries.md) has the filters and the results.

      Quorate.Server.jobs(Shop.Order, status: :failed, error: KeyError)
  """
  @spec jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def jobs(servers, options \\ []), do: for_jobs(servers, &:quorate_server.jobs(&1, options))

  @doc """
  Continues the [failed jobs](jobs.md#keeping-failed-jobs), or those that match the
  [filters](job-queries.md), after their saved steps and with the same idempotency keys. It never
  runs held work. With `call:` each job gets another function or other arguments:

      Quorate.Server.retry_jobs(Shop.Order, call: fn {module, :ship, args} -> {module, :send, args} end)

  `forget:` makes saved steps and waits run again, `job_options:` changes the saved options, and
  `status: :finished` offers results to `c:handle_async/3` again. See
  [Correcting a job](job-queries.md#correcting-a-job). Calls with the same `action_id:` change each
  job once.

      Quorate.Server.retry_jobs(Shop.Order, forget: [:ship], job_options: [timeout: 60_000])
  """
  @spec retry_jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def retry_jobs(servers, options \\ []),
    do: for_jobs(servers, &:quorate_server.retry_jobs(&1, options))

  @doc """
  Ends the failed jobs, or those that match the [filters](job-queries.md), and gives
  `handle_async/3` their last error, or else `:abandoned`.
  """
  @spec fail_jobs(:quorate_server.job_servers(), keyword() | map()) ::
          {:ok, map()} | {:error, reason()}
  def fail_jobs(servers, options \\ []),
    do: for_jobs(servers, &:quorate_server.fail_jobs(&1, options))

  @doc """
  Drops the failed jobs, or those that match the [filters](job-queries.md), without a callback.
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
  Waits until these servers have no tasks, jobs, messages or projections left, for example at the
  end of a script that seeds data. Takes a server, an id, a module or `:all`.

  It also waits for paused and held work, and for as long as the states change. After `timeout`
  milliseconds it returns the ids that are `:unfinished`. Tests use `Quorate.Case.await_tasks/1`.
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

  defp has_view?(behaviour) do
    match?({:module, _}, Code.ensure_compiled(behaviour)) and
      function_exported?(behaviour, :behaviour_info, 1) and
      {:view, 1} in behaviour.behaviour_info(:callbacks)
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
