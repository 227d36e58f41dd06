# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Supervisor do
  @moduledoc """
  A supervisor like Elixir's `DynamicSupervisor`, whose children are sandboxes.

      {Quorate.Supervisor, name: MyApp.Users}

      iex> {:ok, _} = Quorate.Supervisor.start_link(name: MyApp.Users)
      iex> child = Supervisor.child_spec({MyApp.Counter, 41}, id: "alice")
      iex> {:ok, pid} = Quorate.Supervisor.start_child(MyApp.Users, child)
      iex> {:error, {:already_started, ^pid}} = Quorate.Supervisor.start_child(MyApp.Users, child)
      iex> GenServer.call({:via, Quorate.Supervisor, {MyApp.Users, "alice"}}, :next)
      42
      iex> Quorate.Supervisor.which_children(MyApp.Users) == [{"alice", pid, :worker, :dynamic}]
      true
      iex> Quorate.Supervisor.count_children(MyApp.Users)
      %{active: 1, specs: 1, supervisors: 0, workers: 1}
      iex> Quorate.Supervisor.terminate_child(MyApp.Users, "alice")
      :ok

  The process under the supervisor's name only holds the options. Start it on each node
  that calls `start_child/2`. Options: `:name`; `:max_restarts` and `:max_seconds`, counted
  for each child; `:extra_arguments`; `:context`; `:await_start`; and those of
  `Quorate.create_sandbox/3`, for all children, except `:history`, `:patches` and `:timers`.

      defmodule MyApp.Tenants do
        use Quorate.Supervisor

        def start_link(arg), do: Quorate.Supervisor.start_link(__MODULE__, arg, name: __MODULE__)

        @impl true
        def init(_arg), do: Quorate.Supervisor.init(max_restarts: 5, priority: 7)
      end

  See [Migrating from Horde](migrating.md).

  ## With a registry

  With the option `:registry`, the children are [trees](trees.md) that have their names in that
  `Quorate.Tree.Registry`. Start both on every node, the registry first:

      {Quorate.Tree.Registry, keys: :unique, name: Game.Names, prefix: "room:"},
      {Quorate.Supervisor, name: Game.Rooms, registry: Game.Names}

  `start_child(Game.Rooms, {Game.Room, 7})` then starts the sandbox `"room:7"`, whose child id is
  `"7"`. The `:id` in the specification is ignored.

    * `:key` - a function that returns the key which a child registers. It gets the first argument
      of the start function, or as many as it takes. By default the first argument is the key.
    * `:prefix` - by default the registry's. All sandboxes whose ids begin with it are children,
      however they were created. Pass it if the registry has none, because its keys or its
      `:sandbox_id` give whole ids. `start_link/1` raises if it overlaps with another supervisor's.
    * `:tree` - the [options of the trees](tree-details.md#options). An existing tree keeps its
      options until `Quorate.change_sandbox/2`.

  These rules then take precedence over the rest of this page:

    * `start_child/3`, `{:already_started, pid}`, `which_children/1` and the registry's `lookup`
      give one node the same pid for a child. It is a small local process that passes messages on,
      and lasts until the child is deleted. Links and exit signals don't reach the child. A node that
      runs short of processes ends those of sleeping children, unless they are monitored or linked.
      A later child with the same id gets another pid.
    * `{:via, Quorate.Supervisor, {supervisor, id}}` leads to that pid, or to the root if that is a
      supervisor. Like a key, it wakes the child and waits through moves.
    * `start_child/3` waits for a child that is starting, and wakes a sleeping child. It returns
      `{:error, {:id_taken, id, remedy}}` if the sandbox exists with another start module. If the
      child is deleted meanwhile, it starts another.
    * If `init` refuses the first start, the caller gets its `{:error, reason}` or `:ignore`, and
      nothing remains. A child stays if it has a saved state, if the call has timed out, or if the
      worker lacks its start function.
    * `terminate_child/2` takes the id, that pid, or the pid of any process of the tree.
    * Listings wake no child, and sleeping children count as `:active`. If over 1,000 children
      sleep, `which_children/1` starts no process for them, and lists `:undefined`. Prefer
      `child_ids/1`.
    * Listings confirm the running children with their nodes, in one request for each node, so they
      omit a child that has just ended. They wait up to a second for a node that doesn't answer, and
      then list its children.
    * A node that has never started the supervisor doesn't know its prefix. There listings and
      lookups return `{:error, {:not_started, remedy}}`, and the `:via` name raises.

  ## Differences from DynamicSupervisor and Horde

    * A child runs **once in the cluster**, on any of the workers, which needs the child's code.
      When its node stops or loses its lease, the child starts elsewhere with its saved state; Horde
      restarts it without a state. Children keep running when their supervisor stops.
    * In a `DynamicSupervisor`, children have no ids. Here each needs an id that is unique in the
      supervisor, and `which_children/1` returns it instead of `:undefined`.
    * Where `which_children` returns the type and the modules, they are always `:worker` and
      `:dynamic`, because members don't read specifications.
    * Starting, stopping and listing children need a majority. Calls through `:via` names use a
      cache.
    * Since a majority has to record it, an exit shows a moment later in lists, counts and lookups.
      `start_child/3` waits for that, and returns no pid that it knows to be dead.
    * The start function gets the context (id, epoch, state, version) as an extra last argument.
      If it takes no such argument, the child is a [tree](trees.md), as it is with `tree: true`, or
      with `context: false` and automatic checkpoints. `context: false` alone omits the argument,
      and saves nothing.
    * `terminate_child/2` **deletes the state**. There are no stopped children, and no
      `restart_child` or `delete_child`.
    * In OTP, a failed start leaves nothing. Here the child stays after its five attempts until it
      is terminated, because it may already have a state.
    * In OTP, a start function may return `:ignore`. Here that is a failed start, because a child
      needs a process.
    * `restart: :permanent` is the default here too, unlike in `Quorate.create_sandbox/3`. A
      `:transient` child is restarted after a failed call or a linked process's `:shutdown`, because
      it hasn't finished. [Only a child that finishes](lifecycle.md#when-a-sandbox-is-deleted) loses
      its state, even if it is `:temporary`.
    * An unfinished `:temporary` child starts again after a deployment, a move or a failover; see
      below.
    * A child that uses up its restarts, by default 3 in 5 s, moves to another worker. The
      supervisor never exits because of its children.
    * `:max_children` can only be `:infinity`. A worker's `capacity` limits its sandboxes.
    * `:profile`, `:resources`, `:priority` and `:placement`, for the supervisor or for one child,
      replace Horde's `distribution_strategy` and `process_redistribution`.

  ## Work that must not repeat

  A task that has sent a mail, but hasn't exited when its node stops, sends it again on the next
  node. To run it at most once, save a mark first, and do nothing if the context has it:

      def start_link(mail, context) do
        Task.start_link(fn ->
          if context.state == :undefined do
            {:ok, _} = Quorate.replicate_state(:begun)
            Mailer.deliver(mail)
          end
        end)
      end

  An interrupted task then stays unfinished, as under a local `Task.Supervisor`. For work that must
  finish, use a [job](jobs.md).

  ## Additional errors

    * `{:error, :no_quorum}` - this side of a partition has no majority. Report it to your caller;
      nothing was changed.
    * `{:error, :timeout}` - the outcome is unknown. Check with `lookup` or `child`.
    * `{:error, :already_present}` - a starting, unplaced, sleeping or failed child has the id.
      `Quorate.Supervisor.child` shows its status.
    * `{:error, {:start_failed, reason}}` - the start function failed. Fix the cause, and call
      `Quorate.retry_sandbox/1`; `terminate_child` also deletes the state.
    * `{:error, :no_capacity}` - no worker has capacity for its `:resources`. Add workers.

  ```elixir
  # iex --name errors@127.0.0.1 --cookie secret -pa _build/prod/lib/quorate/ebin
  {:ok, _} = Application.ensure_all_started(:quorate)
  {:ok, _} = Quorate.Supervisor.start_link(name: Sup)
  # Keys and ids have a size limit.
  Quorate.Registry.register(Reg, String.duplicate("x", 300), nil)
  # => {:error, {:badarg, {:key, {:too_long, 300, _}}}}
  # A fun can't be a key, because it changes with the code of its module.
  Quorate.Registry.register(Reg, fn -> 1 end, nil)
  # => {:error, {:badarg, {:key, :has_fun}}}
  Quorate.Supervisor.start_child(Sup, %{start: {Agent, :start_link, []}})
  # => {:error, {:badarg, :no_id}}
  # A child that failed to start stays for inspection, and keeps its id.
  bad = %{id: :bad, start: {Agent, :no_such_function, []}}
  Quorate.Supervisor.start_child(Sup, bad)
  # => {:error, {:start_failed, _}}
  Quorate.Supervisor.start_child(Sup, bad)
  # => {:error, :already_present}
  Quorate.Supervisor.which_children(Sup)
  # => [{:bad, :undefined, :worker, :dynamic}]
  Quorate.Supervisor.whereis(Sup, :bad)
  # => {:error, :not_running}
  Quorate.Supervisor.terminate_child(Sup, :bad)
  # => :ok
  # Without a member the result is an error, never a misleading empty list.
  :ok = Application.stop(:quorate)
  Quorate.Registry.lookup(Reg, "alice")
  # => {:error, :no_member}
  Quorate.Supervisor.which_children(Sup)
  # => {:error, :no_member}
  Agent.start(fn -> 1 end, name: {:via, Quorate.Registry, {Reg, "alice"}})
  # => {:error, {:already_started, :undefined}}
  ```
  """
  alias Quorate.Options

  @type name :: atom()
  @type child_id :: term()
  @type child :: {child_id(), pid() | :restarting | :undefined, :worker, :dynamic}
  @type reason :: :quorate_supervisor.reason()
  @typedoc "A child specification in any form that supervisors take."
  @type spec :: Supervisor.child_spec() | :supervisor.child_spec() | module() | {module(), term()}

  @doc "Returns the options of the supervisor."
  @callback init(init_arg :: term()) :: {:ok, keyword()} | :ignore

  @doc false
  defmacro __using__(options) do
    quote location: :keep, bind_quoted: [options: options] do
      @behaviour Quorate.Supervisor

      @doc false
      def child_spec(arg) do
        Supervisor.child_spec(
          %{id: __MODULE__, start: {__MODULE__, :start_link, [arg]}},
          unquote(Macro.escape(options))
        )
      end

      defoverridable child_spec: 1
    end
  end

  @doc """
  Returns a child specification for a supervisor.

      iex> Quorate.Supervisor.child_spec(name: MyApp.Rooms).id
      MyApp.Rooms
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    :ok = Options.check_name(options)
    %{id: options[:name], start: {__MODULE__, :start_link, [options]}}
  end

  @doc """
  Starts the process that holds the options.

      iex> Quorate.Supervisor.start_link(name: MyApp.Rooms, members: :auto)
      ** (ArgumentError) unknown option :members: not needed; nodes join by `config :quorate`
  """
  @spec start_link(keyword()) :: {:ok, pid()} | {:error, term()}
  def start_link(options) do
    :ok = Options.check_name(options)

    case :quorate_supervisor.start_link(with_registry(options, options[:registry])) do
      {:error, {:badarg, what}} -> Options.explain(what)
      started -> started
    end
  end

  @doc "Starts the process that holds the options, for a module with this behaviour."
  @spec start_link(module(), term(), keyword()) :: {:ok, pid()} | :ignore | {:error, term()}
  def start_link(module, init_arg, options) do
    case module.init(init_arg) do
      {:ok, given} -> start_link(Keyword.merge(given, options))
      :ignore -> :ignore
    end
  end

  @doc "Returns `{:ok, options}`, for `init/1` of a module with this behaviour."
  @spec init(keyword()) :: {:ok, keyword()}
  def init(options) when is_list(options), do: {:ok, options}

  @doc """
  Starts a child on one of the workers, and waits until it runs.

  The options override those of the supervisor. Errors: `{:already_started, pid}`, a running child
  has the id; `:already_present`, another child has the id and does not run now;
  `{:start_failed, reason}`, the start failed on several workers. A failed child stays in
  `which_children/1` until it is terminated.

  With `await_start: true`, a caller waits for a child that another caller is starting, and gets
  `{:already_started, pid}`, as from `DynamicSupervisor`.

      iex> Quorate.Supervisor.start_child(MyApp.Users, %{start: {MyApp.Counter, :start_link, [0]}})
      {:error, {:badarg, :no_id}}
  """
  @spec start_child(name(), spec(), Quorate.options()) :: :quorate_supervisor.start_result()
  def start_child(supervisor, spec, options \\ %{}) do
    options = Options.to_map(options)

    with {:ok, child} <- child(supervisor, spec, options),
         do: :quorate_supervisor.start_child(supervisor, child, options)
  end

  @doc """
  Stops a child, given by its id or its pid, and deletes it **with its state**.

      iex> Quorate.Supervisor.terminate_child(MyApp.Users, "nobody")
      {:error, :not_found}
  """
  @spec terminate_child(name(), child_id() | pid()) :: :ok | {:error, reason()}
  defdelegate terminate_child(supervisor, id_or_pid), to: :quorate_supervisor

  @doc """
  Lists the children with their ids, wherever they run.

  The pid is `:restarting` while the child starts or waits for a worker, and `:undefined` if
  it sleeps or failed to start.
  """
  @spec which_children(name()) :: [child()] | {:error, reason()}
  defdelegate which_children(supervisor), to: :quorate_supervisor

  @doc """
  Lists the ids of all children, and wakes none.

  With the option `:registry` they are strings, even if the keys are integers.
  """
  @spec child_ids(name()) :: [child_id()] | {:error, reason()}
  defdelegate child_ids(supervisor), to: :quorate_supervisor

  @doc "Counts the children; `:active` ones have a process."
  @spec count_children(name()) :: map() | {:error, reason()}
  defdelegate count_children(supervisor), to: :quorate_supervisor

  @doc "Returns the sandbox of a child: its epoch, status, worker and pid."
  @spec child(name(), child_id()) :: {:ok, Quorate.sandbox()} | {:error, reason()}
  defdelegate child(supervisor, id), to: :quorate_supervisor

  @doc """
  Returns the process of a child, and its epoch, the fencing token.

      iex> Quorate.Supervisor.whereis(MyApp.Users, "nobody")
      {:error, :not_found}
  """
  @spec whereis(name(), child_id()) ::
          {:ok, pid(), Quorate.epoch()} | {:error, :not_running | reason()}
  defdelegate whereis(supervisor, id), to: :quorate_supervisor

  @doc """
  Returns the id of a child's sandbox, for the functions of `Quorate`.

  It is `"NAME/ID"`, with at most 255 bytes. In `NAME`, `/` and `%` become `%2F` and `%25`. `ID` is
  encoded like a key of `Quorate.Registry`.

      iex> Quorate.Supervisor.sandbox_id(MyApp.Users, "alice")
      {:ok, "Elixir.MyApp.Users/alice"}
  """
  @spec sandbox_id(name(), child_id()) :: {:ok, binary()} | {:error, reason()}
  defdelegate sandbox_id(supervisor, id), to: :quorate_supervisor

  @doc "Returns the process of a child, for `{:via, Quorate.Supervisor, {supervisor, id}}`."
  @spec whereis_name({name(), child_id()}) :: pid() | :undefined
  defdelegate whereis_name(via), to: :quorate_supervisor

  @doc "Sends a message to a child, for `:via`; exits with `{:badarg, _}` if it does not run."
  @spec send({name(), child_id()}, term()) :: pid()
  defdelegate send(via, message), to: :quorate_supervisor

  defp with_registry(options, registry)
       when registry in [nil, :quorate_tree] or not is_atom(registry),
       do: options

  defp with_registry(options, registry) do
    prefix =
      options[:prefix] || Quorate.Tree.Registry.__prefix__(registry) ||
        raise ArgumentError,
              "start {Quorate.Tree.Registry, keys: :unique, name: #{inspect(registry)}, " <>
                "prefix: \"room:\"} before this supervisor, with a prefix of your choice"

    to_id = &Quorate.Tree.Registry.__sandbox_id__(registry, &1)
    Keyword.merge(options, registry: {registry, to_id}, prefix: prefix)
  end

  # The option :isolation may also be the supervisor's. Even a tree needs its id here.
  defp child(supervisor, spec, options)
       when is_atom(supervisor) and (is_atom(spec) or tuple_size(spec) == 2) do
    with {:ok, own} <- :quorate_named_options.options(:supervisor, supervisor),
         do: Options.child(spec, own |> Map.merge(options) |> Map.delete(:tree))
  end

  defp child(_supervisor, spec, _options), do: {:ok, spec}
end
