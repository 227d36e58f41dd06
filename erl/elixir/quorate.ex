# SPDX-License-Identifier: Apache-2.0
defmodule Quorate do
  @moduledoc """
  Processes with at most one owner in the cluster, and durable state.

  Most applications need only `Quorate.Server`, which is built on this module.

  A *sandbox* is a child specification with an id: the process or supervision tree
  of one user, tenant or session. Quorate runs it on one worker node, never on two
  at once. If that node fails, Quorate restarts the sandbox on another worker with
  its last acknowledged state.

      defmodule MyApp.Counter do
        use GenServer

        # The last argument is the context: id, epoch, state and version.
        def start_link(first, context) do
          GenServer.start_link(__MODULE__, {first, context})
        end

        def init({_first, %{state: {:ok, count}}}), do: {:ok, count}
        def init({first, %{state: :undefined}}), do: {:ok, first}

        def handle_call(:next, _from, count) do
          {:ok, _} = Quorate.replicate_state(count + 1)
          {:reply, count + 1, count + 1}
        end
      end

      iex> {:ok, sandbox} = Quorate.create_sandbox("alice", {MyApp.Counter, 41})
      iex> GenServer.call(sandbox.pid, :next)
      42
      iex> {:error, {:already_exists, same}} = Quorate.create_sandbox("alice", {MyApp.Counter, 0})
      iex> same.epoch == sandbox.epoch
      true
      iex> {:ok, 42, _version} = Quorate.recover_state("alice")
      iex> Quorate.stop_sandbox("alice")
      :ok

  Plain processes can have a name that is unique in the cluster:

      iex> {:ok, pid} = Agent.start(fn -> :here end, name: {:via, Quorate, :where})
      iex> Agent.get({:via, Quorate, :where}, & &1)
      :here
      iex> Agent.stop(pid)
      :ok

  ## Ids, options and errors

  An id is a binary, an atom or an integer, and is returned as a binary: `42` and
  `"42"` are the same id. `nil` is refused with `{:error, {:badarg, :id}}`.

  Options, nested options included, are keyword lists or maps. An option set to
  `nil` counts as not given.

  Every function returns within its deadline: 5 seconds for most, or the option `:timeout`
  in milliseconds (`:infinity` means the maximum, one hour). Besides the errors
  listed for it, any function may return `{:error, :no_quorum}` (no majority;
  nothing was changed), `{:error, :timeout}` (the outcome is unknown), and the other
  [general errors](errors.md).

  ## Starting

  Without configuration the application starts a member beside a distributed
  node. To start it under your own supervisor, set
  `config :quorate, autostart: false` and see `child_spec/1`.
  """
  alias Quorate.Options
  import Kernel, except: [send: 2]

  @type id :: :quorate.any_id()
  @type epoch :: :quorate.epoch()
  @type version :: :quorate.version()
  @type sandbox :: :quorate.sandbox()
  @type reason :: :quorate.reason()
  @typedoc "The last argument of a sandbox's start function."
  @type context :: :quorate.context()
  @typedoc "A child specification in any form that supervisors take, or an MFA."
  @type spec :: :quorate.spec() | Supervisor.child_spec() | module() | {module(), term()}
  @typedoc "A keyword list or a map."
  @type options :: map() | keyword()

  @doc """
  Returns a child specification for your own supervisor.

  The settings are those of the application's environment.

      iex> Quorate.child_spec(data_dir: "/var/lib/my_app").type
      :supervisor
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(settings) do
    %{
      :quorate.child_spec(settings)
      | id: __MODULE__,
        start: {__MODULE__, :start_link, [:quorate_setting.hide(settings)]}
    }
  end

  @doc """
  Starts the embedded member, if one is configured, and attaches this node as a worker. `settings`
  override the [application environment](settings.md). Returns `:ignore` if the application
  has already started Quorate with the same settings.
  """
  @spec start_link(keyword()) :: {:ok, pid()} | :ignore | {:error, term()}
  defdelegate start_link(settings \\ []), to: :quorate

  @doc """
  Returns a child specification for a process that runs once in the cluster, under its registered
  name.

  Every node may have it in its supervision tree. The child runs on one node, and the other nodes
  stand by to take over. A child that is killed because its node lost its lease is restarted once
  the name is free, and the supervisor does not count that as a failure. The command `quorate names`
  shows where it runs, as does `node(GenServer.whereis(name))`.

  The child needs a name `{:via, Quorate, name}`. If it hasn't asked for such a name 500 ms after
  its start, it is stopped, and the start fails with `{:no_cluster_name, text}`.

      iex> name = {:via, Quorate, :clock}
      iex> clock = %{id: :clock, start: {Agent, :start_link, [fn -> 12 end, [name: name]]}}
      iex> {:ok, supervisor} = Supervisor.start_link([Quorate.singleton(clock)], strategy: :one_for_one)
      iex> Agent.get(name, & &1)
      12
      iex> Supervisor.stop(supervisor)
      :ok
  """
  @spec singleton(Supervisor.child_spec() | module() | {module(), term()}) ::
          Supervisor.child_spec()
  def singleton(child), do: :quorate_singleton.child_spec(Supervisor.child_spec(child, []))

  @doc """
  Returns the release of the member that this node is attached to.

      iex> Quorate.version() =~ ~r/^\\d+\\.\\d+\\.\\d+$/
      true
  """
  @spec version() :: binary() | {:error, reason()}
  defdelegate version(), to: :quorate

  @doc """
  Returns the status of the member, and of the cluster as this member sees it.

  The read is linearizable: it sees everything acknowledged before the call, and the answer
  has `consistency: :linearizable`. Without a majority, or with the option
  `consistency: :local`, the answer comes from this member's copy, and has
  `consistency: :local`.

      iex> Quorate.status().quorum
      true
      iex> Quorate.status(consistency: :local).consistency
      :local
  """
  @spec status() :: map() | {:error, reason()}
  defdelegate status(), to: :quorate

  @doc "Like `status/0`, with the options `:consistency` and `:timeout`."
  @spec status(options()) :: map() | {:error, reason()}
  def status(options), do: :quorate.status(Options.to_map(options))

  @doc """
  Lists the members with their name, address, role, membership status (`:standing`), and whether
  they are up.

      iex> Enum.map(Quorate.members(), & &1.role)
      [:leader]
  """
  @spec members() :: [map()] | {:error, reason()}
  defdelegate members(), to: :quorate

  @doc """
  Lists the worker nodes with their capacity, load, labels and scheduling status (`:standing`).

      iex> node() in Enum.map(Quorate.workers(), & &1.name)
      true
  """
  @spec workers() :: [map()] | {:error, reason()}
  defdelegate workers(), to: :quorate

  @doc """
  Creates a sandbox and waits until it runs.

  The start function in `spec` gets the `t:context/0` as an extra last argument. So `{MyApp.Cart,
  arg}` usually calls `MyApp.Cart.start_link(arg, context)`. If that function is exported only
  without the context, as in an ordinary supervisor or server, the sandbox is a `Quorate.Tree`.

  ## Options

    * `:tree` - `true`, or the [options of a tree](tree-details.md#options), makes it a tree even if
      the start function could take a context. An isolated tree needs this option. With `false`,
      `checkpoint: :manual` or a checkpoint callback, the sandbox is never a tree.
    * `:checkpoint` - `[interval: ms, callback: {module, function}]`, both optional. Saves the
      state every `:interval` (30,000) ms if it has changed. Or `:manual`: the sandbox saves every
      change itself with `replicate_state/1`, and may still sleep and move.
    * `:sleep_after` - the sandbox sleeps after this many ms without use; see `sleep/1`. Requires
      `:checkpoint`.
    * `:restarts` - `[max: 3, period: 5000]`: how often a crashed child is restarted on its worker
      before it moves to another worker.
    * `:history`, `:patches`, `:timers` - with `true` it has [earlier states, small
      writes](history.md), or [durable timers](timers.md).
    * `:app` - the application whose deployments it follows; see `Quorate.Deployment`.
    * `:isolation` - a policy, such as `[]` or `[network: ["api.example.com:443"]]`: the sandbox
      runs [isolated](isolation.md), in its own confined virtual machine.
    * `:budget` - `[memory: mib, processes: n, messages: n, reductions: per_second, action: :report]`:
      [limits](budgets.md) that catch mistakes; the other actions are `:restart` and `:stop`. A
      budget is not a security boundary.
    * `:resources` - `[cpu: millicores, memory: mib, custom: [gpu: 1]]`.
    * `:placement` - [constraints](placement.md), such as `[required: [disk: :ssd], group: :shop,
      max_per_worker: 1]`.
    * `:profile` - how the first worker is chosen: `:spread` (default), `:balanced`, `:pack` or
      `:random`.
    * `:priority` - 0 to 9; default 5. Higher priorities are restarted first.
    * `:rf` - the number of replicas of the state, 1 to 7; default 3.
    * `:store` - `:members` or `:postgres`, where the state is kept; the default is the members'
      setting `state_store`. Changing it moves the state.
    * `:mode` - `:strong` (default) or `:available`. An available sandbox keeps running without a
      majority, and may run twice during a partition. If it is created without a majority, it has
      the status `:provisional` and epoch 0 until the partition heals.
    * `:conflict` - the policy for a sandbox that ran twice; see `Quorate.ConflictResolver`.
    * `:allow_move` - a module that may veto moves; see `:quorate_move_policy`.
    * `:timeout` - the deadline of this call.

  ## Errors

  `{:already_exists, sandbox}`, `:no_capacity`, `{:no_capacity, reasons}`, `{:start_failed,
  reason}`. After `:timeout`, `sandbox/2` tells whether the sandbox was created.

  ## Examples

      iex> {:ok, sandbox} = Quorate.create_sandbox("bob", {MyApp.Counter, 0}, timeout: 9000)
      iex> {sandbox.id, sandbox.status, sandbox.worker == node()}
      {"bob", :running, true}
      iex> Quorate.stop_sandbox("bob")
      :ok
  """
  @spec create_sandbox(id(), spec(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def create_sandbox(id, spec, options \\ %{}) do
    options = Options.to_map(options)

    with :ok <- Options.check_id(id),
         {:ok, child} <- Options.child(spec, options),
         do: :quorate.create_sandbox(id, child, options)
  end

  @doc """
  Stops a sandbox, and **deletes it with its state**.

  To free its memory and keep the state, use `sleep/1`.

      iex> Quorate.stop_sandbox("nobody")
      {:error, :not_found}
  """
  @spec stop_sandbox(id()) :: :ok | {:error, reason()}
  def stop_sandbox(id) do
    with :ok <- Options.check_id(id), do: :quorate.stop_sandbox(id)
  end

  @doc """
  Stops a sandbox, and deletes it with its state, its history and its conflict copies. Backups keep
  the sandbox; see `quorate sandbox erase`.

      iex> Quorate.erase_sandbox("nobody")
      :ok
  """
  @spec erase_sandbox(id()) :: :ok | {:error, reason()}
  def erase_sandbox(id) do
    with :ok <- Options.check_id(id), do: :quorate.erase_sandbox(id)
  end

  @doc """
  Creates a sandbox unless it exists, and returns it once it runs.

  An existing sandbox keeps its specification and options. Options and errors are those of
  `create_sandbox/3`, except `:already_exists`.

      iex> {:ok, created} = Quorate.ensure_sandbox("erin", {MyApp.Counter, 41})
      iex> {:ok, found} = Quorate.ensure_sandbox("erin", {MyApp.Counter, 0})
      iex> found.pid == created.pid
      true
      iex> Quorate.stop_sandbox("erin")
      :ok
  """
  @spec ensure_sandbox(id(), spec(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def ensure_sandbox(id, spec, options \\ %{}) do
    options = Options.to_map(options)

    with :ok <- Options.check_id(id),
         {:ok, child} <- Options.child(spec, options),
         do: :quorate.ensure_sandbox(id, child, options)
  end

  @doc """
  Returns a sandbox once its process can be called.

  Waits up to `:timeout` while the sandbox starts, moves or fails over, and wakes it if it sleeps.
  Errors: `:not_found`, `{:start_failed, reason}`, `:no_capacity`.

      iex> Quorate.await_sandbox("nobody")
      {:error, :not_found}
  """
  @spec await_sandbox(id(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def await_sandbox(id, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.await_sandbox(id, Options.to_map(options))
  end

  @doc """
  Calls the process of a sandbox, or of a `:via` name, and returns `{:ok, reply}`.

  Waits while the sandbox starts, moves or fails over, and wakes it if it sleeps.

  The request is delivered at most once. It may have been processed after `{:error, :timeout}`,
  and after `{:error, {:ended, reason}}`, which means that the process exited before it replied.
  Other errors: `:not_found`, `{:start_failed, reason}`, `:no_capacity`, `:unreachable`.
  The last argument is a timeout, or the options `:timeout` and `:traceparent`.

  `{id, child}` calls a child of a [tree](trees.md), once its state is restored. A tree's reply
  comes only when the call's changes are saved, unless you pass `save: false`. Further errors:
  `:no_child`, `:ambiguous`, and those of `Quorate.Tree.run/3`. A saved call that is still
  unanswered a minute after its timeout rolls the tree back, including other callers' unsaved
  changes.

      iex> {:ok, _} = Quorate.create_sandbox("grace", {MyApp.Counter, 41})
      iex> Quorate.call("grace", :next)
      {:ok, 42}
      iex> Quorate.stop_sandbox("grace")
      :ok
      iex> Quorate.call("grace", :next)
      {:error, :not_found}
  """
  @spec call(target | {target, Quorate.Tree.child()}, term(), timeout() | keyword()) ::
          :quorate_tree.result(term())
        when target: id() | {:via, module(), term()}
  def call(target, request, timeout \\ 5000) do
    with :ok <- Options.check_id(with({id, _child} <- target, do: id)),
         do: :quorate.call(target, request, timeout)
  end

  @doc """
  Casts to the child `{id, child}` of a [tree](trees.md), or with an id alone to its root.

  It waits through moves and restarts for up to 15 seconds, wakes the tree, and returns once the
  message is in the child's mailbox. A process of that tree doesn't wait. The message arrives at
  most once, and its effect is saved with the next checkpoint or saved call.

  Errors: those of `call/3`; `{:badarg, :not_a_tree}`.
  """
  @spec cast(target | {target, Quorate.Tree.child()}, term()) :: :ok | {:error, term()}
        when target: id() | {:via, module(), term()}
  def cast(target, request) do
    with :ok <- Options.check_id(with({id, _child} <- target, do: id)),
         do: :quorate.cast(target, request)
  end

  @doc """
  Returns a name that resolves to the process of a sandbox, wherever it runs.

  Each use waits at most `timeout` ms for the sandbox, as `await_sandbox/2` does. If the process
  dies during the call, the caller exits; `call/3` returns an error instead. Raises
  `ArgumentError` if `id` is `nil`.

      iex> {:ok, _} = Quorate.create_sandbox("frank", {MyApp.Counter, 41})
      iex> GenServer.call(Quorate.via("frank"), :next)
      42
      iex> Quorate.stop_sandbox("frank")
      :ok
  """
  @spec via(id(), timeout()) :: {:via, module(), :quorate.sandbox_name()}
  def via(id, timeout \\ 5000) do
    if id == nil, do: raise(ArgumentError, "nil is not a sandbox id")
    {:via, :quorate, name} = :quorate.via(id, timeout)
    {:via, __MODULE__, name}
  end

  @doc """
  Restarts a failed sandbox with its state. Has no effect on a running sandbox.

      iex> Quorate.retry_sandbox("nobody")
      {:error, :not_found}
  """
  @spec retry_sandbox(id()) :: :ok | {:error, reason()}
  def retry_sandbox(id) do
    with :ok <- Options.check_id(id), do: :quorate.retry_sandbox(id)
  end

  @doc """
  Moves a sandbox with its state to another worker, and returns it once it runs there.

  Callers that use `call/3` or `via/2` wait during the move. The only option is `:timeout`.

  Errors: `:not_moved` (the final state could not be saved, or `:allow_move` vetoed; the sandbox
  keeps running where it is), `:not_found`, `:unknown_worker`, `:worker_not_ready`,
  `:no_capacity`, `:moving`, `:sleeping`.

      iex> Quorate.move_sandbox("nobody", node())
      {:error, :not_found}
  """
  @spec move_sandbox(id(), node(), options()) :: {:ok, map()} | {:error, reason()}
  def move_sandbox(id, worker, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.move_sandbox(id, worker, Options.to_map(options))
  end

  @doc """
  Changes options of a sandbox without restarting it.

  Accepts `:resources`, `:rf`, `:store`, `:priority`, `:conflict`, `:allow_move`, `:checkpoint`,
  `:budget`, `:restarts`, `:sleep_after` and `:placement`; see `create_sandbox/3`. Options that are not given
  keep their values. Errors: `:not_found`, `:no_capacity`, `{:badarg, :no_checkpoint}`.

  It can also add `:history`, `:patches`, `:timers` and `:app`, and add or replace `:isolation`,
  which restarts the sandbox.

  `:spec` replaces the specification from the next start or restart on. A sandbox that has failed
  or is in backoff is started at once, unless it is quarantined.

  `:tree` replaces the options of a [tree](trees.md), but keeps `:wake_for_timers` if you omit it. A
  sandbox with default checkpoints restarts as a tree with its state, or stays as it is after
  `{:badarg, {:tree, why}}`.

      iex> Quorate.change_sandbox("nobody", priority: 7)
      {:error, :not_found}
  """
  @spec change_sandbox(id(), options()) :: :ok | {:error, reason()}
  def change_sandbox(id, options) do
    with :ok <- Options.check_id(id),
         {:ok, changes} <- Options.changes(id, options),
         do: :quorate.change_sandbox(id, changes)
  end

  @doc """
  Puts a sandbox to sleep, without waiting. To pause a job, see `Quorate.Server.sleep/2`.

  Its state is saved and its processes are stopped. It uses no capacity on any worker until
  `call/3`, `via/2`, `wake/2` or a timer restarts it. It stays awake if the save fails or its
  worker is lost first, which `sandbox/1` shows. Errors: `:not_found`,
  `{:badarg, :no_checkpoint}`, `:pinned`, `:busy` (it is starting or moving).

      iex> {:ok, _} = Quorate.create_sandbox("heidi", {MyApp.Counter, 41}, checkpoint: %{})
      iex> Quorate.sleep("heidi")
      :ok
      iex> Quorate.call("heidi", :next)
      {:ok, 42}
      iex> Quorate.stop_sandbox("heidi")
      :ok
  """
  @spec sleep(id()) :: :ok | {:error, reason()}
  def sleep(id) do
    with :ok <- Options.check_id(id), do: :quorate.sleep(id)
  end

  @doc """
  Wakes a sleeping sandbox on any worker, and returns it once it runs.

  The only option is `:timeout`. Errors: `:not_found`, `:no_capacity`, `{:start_failed, reason}`.

      iex> Quorate.wake("nobody")
      {:error, :not_found}
  """
  @spec wake(id(), options()) :: {:ok, map()} | {:error, reason()}
  def wake(id, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.wake(id, Options.to_map(options))
  end

  @doc """
  Pins a sandbox to its worker.

  The rebalancer leaves it there, and a drain moves it last. It can still be moved by
  `move_sandbox/3`, or by a failover.

      iex> Quorate.pin("nobody")
      {:error, :not_found}
  """
  @spec pin(id()) :: :ok | {:error, reason()}
  def pin(id) do
    with :ok <- Options.check_id(id), do: :quorate.pin(id)
  end

  @doc "Unpins a sandbox, so that the rebalancer may move it."
  @spec unpin(id()) :: :ok | {:error, reason()}
  def unpin(id) do
    with :ok <- Options.check_id(id), do: :quorate.unpin(id)
  end

  @doc """
  Stops placing sandboxes on a worker.

  Its current sandboxes stay. The cordon survives restarts of the node, until `uncordon/1`.

      iex> Quorate.cordon(:nobody@nowhere)
      {:error, :unknown_worker}
  """
  @spec cordon(node()) :: :ok | {:error, reason()}
  defdelegate cordon(worker), to: :quorate

  @doc "Lets a worker accept sandboxes again, and cancels a drain."
  @spec uncordon(node()) :: :ok | {:error, reason()}
  defdelegate uncordon(worker), to: :quorate

  @doc """
  Cordons a worker, moves its sandboxes to other workers, and returns once none is left, so that
  the node can be stopped.

  Errors: `:unknown_worker`; `{:left, ids}` after `:timeout` (60,000 ms), with the first 100
  sandboxes that are still there.

  With `await_starts: true` it also waits until they run again, or else returns
  `{:error, {:not_started, [{id, reason}]}}`.
  """
  @spec drain(node(), options()) :: :ok | {:error, reason()}
  def drain(worker, options \\ %{}), do: :quorate.drain(worker, Options.to_map(options))

  @doc """
  Replaces all labels of a worker.

  Placement constraints refer to labels, and `workers/0` returns them as binaries. Errors:
  `:unknown_worker`, `{:badarg, :labels}`.

      iex> Quorate.label_worker(node(), zone: :a, gpu: "2")
      :ok
      iex> Quorate.label_worker(node(), [])
      :ok
  """
  @spec label_worker(node(), options()) :: :ok | {:error, reason()}
  defdelegate label_worker(worker, labels), to: :quorate

  @doc """
  Returns a sandbox: its epoch, status, worker and process.

  The read is linearizable: it sees everything acknowledged before the call. With
  `consistency: :local` it reads this member's copy, unless the id may be evicted; the answer
  then has `:applied_index`, the last log entry that the copy includes.

      iex> Quorate.sandbox("nobody")
      {:error, :not_found}
      iex> Quorate.sandbox("nobody", consistency: :local)
      {:error, :not_found}
  """
  @spec sandbox(id(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def sandbox(id, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.sandbox(id, Options.to_map(options))
  end

  @doc """
  Lists sandboxes, sorted by id.

  Options: at most `:limit` (10,000, also the maximum), only ids after `:after`, only ids that
  begin with `:prefix`, only those on `:worker`. Reads this member's copy, unless `:consistency` is
  `:linearizable`. Evicted sandboxes are read from a majority, or from PostgreSQL.

      iex> {:ok, _} = Quorate.create_sandbox("carol", {MyApp.Counter, 0})
      iex> Enum.map(Quorate.sandboxes(limit: 1, after: "carl"), & &1.id)
      ["carol"]
      iex> Quorate.stop_sandbox("carol")
      :ok
  """
  @spec sandboxes(options()) :: [sandbox()] | {:error, reason()}
  def sandboxes(options \\ %{}), do: :quorate.sandboxes(Options.to_map(options))

  @doc """
  Saves the state of the sandbox that the calling process belongs to.

  `{:ok, _}` means that a majority of its replicas has the state on disk. Errors: `{:stale_epoch,
  current}` (the sandbox has a newer owner), `:no_space`, `:io`, and `{:badarg, _}` outside a
  sandbox or for a state above 64 MiB.

      iex> Quorate.replicate_state(:nowhere)
      {:error, {:badarg, :not_in_sandbox}}
  """
  @spec replicate_state(term()) :: {:ok, map()} | {:error, reason()}
  defdelegate replicate_state(state), to: :quorate

  @doc "Like `replicate_state/1`, with the options of `Quorate.StateReplicator.replicate_state/4`."
  @spec replicate_state(term(), options()) :: {:ok, map()} | {:error, reason()}
  def replicate_state(state, options),
    do: :quorate.replicate_state(state, Options.to_map(options))

  @doc "Saves the state of a sandbox; see `Quorate.StateReplicator.replicate_state/4`."
  @spec replicate_state(id(), epoch(), term(), options()) :: {:ok, map()} | {:error, reason()}
  def replicate_state(id, epoch, state, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.replicate_state(id, epoch, state, Options.to_map(options))
  end

  @doc """
  Reads the last acknowledged state from a majority of the replicas.

      iex> Quorate.recover_state("nobody")
      {:error, :not_found}
  """
  @spec recover_state(id()) :: {:ok, term(), version()} | {:error, reason()}
  def recover_state(id) do
    with :ok <- Options.check_id(id), do: :quorate.recover_state(id)
  end

  @doc "Lists the kept versions of a state; see `Quorate.History.versions/2`."
  @spec state_history(id(), options()) :: {:ok, [Quorate.History.version()]} | {:error, reason()}
  defdelegate state_history(id, options \\ []), to: Quorate.History, as: :versions

  @doc "Returns an earlier state; see `Quorate.History.state_at/3`."
  @spec state_at(id(), Quorate.History.at(), options()) ::
          {:ok, term(), Quorate.History.version()} | {:error, reason()}
  defdelegate state_at(id, at, options \\ []), to: Quorate.History

  @doc "Restarts a sandbox with an earlier state; see `Quorate.History.revert/3`."
  @spec revert_state(id(), Quorate.History.at(), options()) ::
          {:ok, sandbox()} | {:error, reason()}
  defdelegate revert_state(id, at, options \\ []), to: Quorate.History, as: :revert

  @doc """
  Sets or replaces a durable timer of the calling process's sandbox, which needs `timers: true`. At
  that time the child gets `{:quorate_timer, key, message}`.

  A server's [limits](timers.md#limits) apply, and there are no periodic or cron timers. In a
  supervision tree, one process calls `Quorate.receive_timers/0` each time it starts; timers wait
  until then.

  With periodic checkpoints, setting, canceling or firing a timer starts a checkpoint, which saves
  the change with the state. Otherwise the change is saved before the function returns.
  `replicate_state(state, timers: %{key => {time, message}})` saves the state and the timer in one
  write, and `key => :cancel` removes a timer.

  The receiver's first save after taking the message removes the timer; if it crashes before that,
  the message comes again. Without periodic checkpoints, save the state or cancel the timer when you
  handle it. A sandbox that [runs twice](conflicts.md) fires its timers twice.
  """
  @spec set_timer(term(), DateTime.t() | :quorate.timer_time(), term()) ::
          :ok | {:error, reason()}
  defdelegate set_timer(key, time, message), to: :quorate

  @doc "Cancels a timer, if it exists. Its message may already be in the mailbox."
  @spec cancel_timer(term()) :: :ok | {:error, reason()}
  defdelegate cancel_timer(key), to: :quorate

  @doc "Makes the calling process the receiver of its sandbox's timers, instead of the child."
  @spec receive_timers() :: :ok | {:error, reason()}
  defdelegate receive_timers(), to: :quorate

  @doc "Lists the saved timers of a sandbox, earliest first, without waking it."
  @spec timers(id()) :: {:ok, [:quorate.timer()]} | {:error, reason()}
  def timers(id) do
    with :ok <- Options.check_id(id), do: :quorate.timers(id)
  end

  @doc """
  Reads the state from the member's local replica, which may be stale or missing. A state in
  PostgreSQL is read from there, and an evicted sandbox needs a majority.
  """
  @spec get_state(id()) :: {:ok, term(), version()} | {:error, reason()}
  def get_state(id) do
    with :ok <- Options.check_id(id), do: :quorate.get_state(id)
  end

  @doc """
  Returns the epoch of the sandbox that the calling process belongs to.

  Raises an error in any other process.

      iex> Quorate.epoch()
      ** (ErlangError) Erlang error: :not_in_sandbox
  """
  @spec epoch() :: epoch()
  defdelegate epoch(), to: :quorate

  @doc """
  Returns the id of the sandbox that the calling process belongs to.

  Raises an error in any other process.
  """
  @spec sandbox_id() :: binary()
  defdelegate sandbox_id(), to: :quorate

  @doc """
  Checks that an epoch belongs to the current owner of a sandbox; see [fencing](fencing.md).

      iex> {:ok, %{epoch: epoch}} = Quorate.create_sandbox("dave", {MyApp.Counter, 0})
      iex> Quorate.check_epoch("dave", epoch)
      {:ok, :current}
      iex> Quorate.check_epoch("dave", epoch - 1) == {:error, {:stale_epoch, epoch}}
      true
      iex> Quorate.stop_sandbox("dave")
      :ok
  """
  @spec check_epoch(id(), epoch()) :: {:ok, :current} | {:error, reason()}
  def check_epoch(id, epoch) do
    with :ok <- Options.check_id(id), do: :quorate.check_epoch(id, epoch)
  end

  @doc """
  Waits for the [lock](locks.md) of an id, runs the function, and releases the lock. Queued
  callers get their turns in order.

      iex> Quorate.with_lock("invoice:42", fn -> :sent end)
      {:ok, :sent}
      iex> Quorate.with_lock("invoice:42", fn lock -> is_integer(lock.epoch) end, wait: 1_000)
      {:ok, true}

  The function runs in its own process, which inherits `$callers` and the Logger metadata. That
  process, its linked descendants and the programs behind their ports are ended before the lock is
  released or can expire, and if the caller exits. An exception is raised again in the caller.

  Options:

    * `:wait` - how long to wait for the lock, also through an outage: milliseconds or `:infinity`
      (60,000)
    * `:timeout` - how long the function may run, in milliseconds. It is then ended, and the result
      is `{:error, {:lock_lost, :function_timeout}}`. There is no limit by default
    * `:ttl` - how long the lock outlasts a crashed node, from 1,000 to 60,000 ms (10,000). The
      function may run for any time
    * `:state` - if `true`, the function's argument has the last saved `:state`, if there is one,
      and it can call `save_lock_state/2`. Otherwise the lock leaves nothing behind
    * `:holder`, `:rf` - as in `Quorate.QuorumManager.acquire_lock/2`

  Only `{:error, {:lock_lost, why}}` means that the function has begun, and it may have done all or
  part of its work. Other errors: `{:locked, %{epoch: epoch, holder: holder}}` after the wait;
  `:already_held` inside a function that has this lock, or in one of its tasks; `:already_exists` for
  the id of a sandbox; `:unsupported` while members of 0.13 hold the cluster version at 8.
  """
  @spec with_lock(id(), (() -> result) | (:quorate.held_lock() -> result), options()) ::
          {:ok, result} | {:error, reason()}
        when result: term()
  def with_lock(id, fun, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.with_lock(id, fun, Options.of_function(options))
  end

  @doc """
  Saves a state under a lock of `with_lock/3` that has `state: true`. `:ok` means that a majority
  has it on disk. After an unclear answer it repeats the write, for up to the lock's `:ttl`.

      iex> count = fn lock -> Quorate.save_lock_state(lock, Map.get(lock, :state, 0) + 1) end
      iex> {:ok, :ok} = Quorate.with_lock("runs", count, state: true)
      iex> Quorate.with_lock("runs", & &1.state, state: true)
      {:ok, 1}
      iex> Quorate.stop_sandbox("runs")
      :ok
  """
  @spec save_lock_state(:quorate.held_lock(), term()) :: :ok | {:error, reason()}
  defdelegate save_lock_state(lock, state), to: :quorate

  @doc "Returns whether the member that this node is attached to can reach a majority."
  @spec has_quorum() :: boolean()
  defdelegate has_quorum(), to: :quorate

  @doc "Runs a function only if a majority answers; see `Quorate.QuorumManager`."
  @spec execute_with_quorum({module(), atom(), [term()]} | (() -> term()), options()) ::
          {:ok, term(), non_neg_integer()} | {:error, term()}
  def execute_with_quorum(work, options \\ %{}),
    do: :quorate.execute_with_quorum(work, Options.to_map(options))

  @doc "Returns the worker on which a sandbox with these resources would be placed."
  @spec select_optimal_node(options()) :: {:ok, node()} | {:error, reason()}
  def select_optimal_node(resources \\ %{}), do: :quorate.select_optimal_node(resources)

  @doc """
  Returns the 20 heaviest sandboxes of the cluster by `:memory`, `:reductions`, `:messages`,
  `:state` and `:cpu`; see `:quorate.heaviest/0`.

      iex> Quorate.heaviest().missing
      []
  """
  @spec heaviest() :: map() | {:error, reason()}
  defdelegate heaviest(), to: :quorate

  @doc """
  Returns the counts, calls, errors and latency of each module of servers; see
  `:quorate.server_modules/0`.
  """
  @spec server_modules() :: [map()] | {:error, reason()}
  defdelegate server_modules(), to: :quorate

  @doc """
  Returns the status of the cluster's backups: the `:phase`, and `:last_backup` and `:last_drill`,
  which are `:undefined` or maps with `:name`, `:time_ms`, `:duration_ms`, `:sandboxes` and `:size`.

      iex> Quorate.backups().phase
      :running
  """
  @spec backups() :: map() | {:error, reason()}
  defdelegate backups(), to: :quorate

  @doc """
  Returns the main metrics of the connected member for the last 15 minutes: one point per
  second, newest first, at most `:limit` points. For earlier states, see `Quorate.Server.history/1`.

      iex> length(Quorate.history(limit: 1).points) <= 1
      true
  """
  @spec history(options()) :: map() | {:error, reason()}
  def history(options \\ %{}), do: :quorate.history(Options.to_map(options))

  @doc """
  Returns when disks, state stores and workers will be full, and whether all sandboxes would fit
  without a worker or a zone; see `:quorate.capacity/0`.

      iex> Enum.find(Quorate.capacity().resources, &(&1.resource == :sandboxes)).limit
      1_000_000
  """
  @spec capacity() :: map() | {:error, reason()}
  defdelegate capacity(), to: :quorate

  @doc """
  Returns the connected member's alert receivers, and its pending and firing alerts.

      iex> Quorate.alerts().receivers
      []
  """
  @spec alerts() :: map() | {:error, reason()}
  defdelegate alerts(), to: :quorate

  @doc """
  Sends a test alert to each receiver of the connected member, and returns their answers.

      iex> Quorate.test_alerts()
      []
  """
  @spec test_alerts() :: [map()] | {:error, reason()}
  defdelegate test_alerts(), to: :quorate

  @doc """
  Returns the newest management calls in the [audit log](audit-log.md), oldest first. Options:
  `:limit` and `:timeout`.

      iex> Enum.any?(Quorate.audit_log(limit: 100), &(&1.function == "quorate:audit_log"))
      true
  """
  @spec audit_log(options()) :: [map()] | {:error, reason()}
  def audit_log(options \\ []), do: :quorate.audit_log(Quorate.Options.to_map(options))

  @doc """
  Returns the log level of the connected member.

      iex> Quorate.log_level().parts
      %{}
  """
  @spec log_level() :: map() | {:error, reason()}
  defdelegate log_level(), to: :quorate

  @doc """
  Sets the log level of the connected member until it restarts, for `:all` or one subsystem.

      iex> Quorate.set_log_level(:links, :debug).parts
      %{links: :debug}
      iex> Quorate.set_log_level(:links, :default).parts
      %{}
  """
  @spec set_log_level(atom(), :error | :warn | :info | :debug | :default) ::
          map() | {:error, reason()}
  defdelegate set_log_level(part, level), to: :quorate

  @doc """
  Adds a member that was started with `--join`, and returns all voters.

  Options: `:address` (required), the `"HOST:PORT"` at which the other members reach it;
  `:timeout` (60,000 ms). Errors: `:already_member`, `:unreachable`, `{:refused, why}`,
  `:stalled`, `:too_slow`, `:limit` (7 voters), `:busy` (another membership change is in
  progress).
  """
  @spec add_member(node(), options()) :: {:ok, [node()]} | {:error, reason()}
  def add_member(member, options), do: :quorate.add_member(member, Options.to_map(options))

  @doc """
  Removes a running or failed member, and returns the remaining voters.

  The only option is `:timeout` (60,000 ms). Errors: `:not_found`, `:last_member`,
  `{:holds_states, count}`, `:busy`.
  """
  @spec remove_member(node(), options()) :: {:ok, [node()]} | {:error, reason()}
  def remove_member(member, options \\ %{}),
    do: :quorate.remove_member(member, Options.to_map(options))

  @doc """
  Makes a voter the leader, and waits until it leads.

  The only option is `:timeout` (60,000 ms). Errors: `:not_found`, `:not_a_voter`, `:not_up`,
  `:not_taken_over`.

      iex> Quorate.transfer_leadership(:"nobody@127.0.0.1")
      {:error, :not_found}
  """
  @spec transfer_leadership(node(), options()) :: {:ok, node()} | {:error, reason()}
  def transfer_leadership(member, options \\ %{}),
    do: :quorate.transfer_leadership(member, Options.to_map(options))

  @doc """
  Registers a process under a name that is unique in the cluster, for
  `{:via, Quorate, name}`.

  The name is freed when the process exits. The process is killed if its node loses
  its lease, because another node may get the name then.

      iex> Quorate.register_name(:me, self())
      :yes
      iex> Quorate.whereis_name(:me) == self()
      true
      iex> Quorate.send(:me, :hello)
      iex> receive do: (message -> message)
      :hello
      iex> Quorate.unregister_name(:me)
      :ok
      iex> Quorate.whereis_name(:me)
      :undefined
  """
  @spec register_name(term(), pid()) :: :yes | :no
  defdelegate register_name(name, pid), to: :quorate

  @doc """
  Returns the process with this name, for calls and messages.

  It looks in this node's cache first, and keeps working without a majority while the node has a
  lease:

    * A process of this node is found while it lives. If another node has freed its name, the cache
      is wrong until the next lease renewal.
    * A process of another node is found from the first lookup until it exits. The cache may be
      wrong for up to one lease, if the name was freed while the process lives, or its node is
      frozen.
    * An `:available` sandbox of this node is found while it lives, even without a lease.

  Otherwise the cluster is asked, and if it doesn't answer, a `:via` call exits with `:noproc`. A
  node caches up to a million names of other nodes, which takes about 250 MB if they are short. It
  monitors the processes of the first 200,000, and learns about the exit of the others at its next
  lease renewal.

  So this function says where to send a message, not who owns the name. If you need the owner, use
  `Quorate.ConsistencyManager.whereis/1`, or set
  [`lookups`](settings.md#settings-of-the-application) to `:cluster`, which makes each lookup a
  linearizable read. After its host was suspended, a node may use older answers for a few
  milliseconds.
  """
  @spec whereis_name(term()) :: pid() | :undefined
  defdelegate whereis_name(name), to: :quorate

  @doc "Unregisters a name, whichever process has it."
  @spec unregister_name(term()) :: :ok
  defdelegate unregister_name(name), to: :quorate

  @doc "Sends a message to the process with this name; exits with `{:badarg, _}` if there is none."
  @spec send(term(), term()) :: pid()
  defdelegate send(name, message), to: :quorate

  @doc """
  Subscribes a process to events.

  With `:partition` the process gets `{:quorate, :partition, report}` and `{:quorate, :healed,
  report}`. With `:clusters` it gets `{:quorate, :clusters_apart, [cluster]}` while connected
  nodes belong to a cluster that can't be merged with this cluster. With `:traces` it gets
  `{:quorate, :trace, span}`; see `Quorate.Tracing`.

  The member `node(reference)` stores the subscription until the process exits or the connection
  to that member is lost. A subscriber is dropped if 64 MiB of output are queued for its node.
  `:clusters_apart` comes every minute, and finally once with an empty list.

      iex> {:ok, reference} = Quorate.subscribe(:partition, self())
      iex> Quorate.unsubscribe(reference)
      :ok
  """
  @spec subscribe(:partition | :clusters | :traces, pid()) ::
          {:ok, reference()} | {:error, reason()}
  defdelegate subscribe(topic, pid), to: :quorate

  @doc "Cancels a subscription."
  @spec unsubscribe(reference()) :: :ok | {:error, reason()}
  defdelegate unsubscribe(reference), to: :quorate
end
