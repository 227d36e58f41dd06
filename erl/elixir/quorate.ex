# SPDX-License-Identifier: Apache-2.0
defmodule Quorate do
  @moduledoc """
  Sandboxes with one owner and a state that survives.

  A *sandbox* is a child specification under an id: the supervision tree of one
  user, tenant or session. Quorate runs it on one of the worker nodes, never on
  two at once. When that node is lost, Quorate starts the sandbox on another one
  with its last acknowledged state.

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

  Every function answers within its deadline: 5 seconds, or `:timeout` in its
  options, which may be a map or a keyword list. Without a majority the answer
  is `{:error, :no_quorum}`, and nothing was changed.

  Without configuration the application starts a member beside a distributed
  node. To start it under a supervisor of your own, set
  `config :quorate, autostart: false` and see `child_spec/1`.
  """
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
  @type options :: map() | keyword()

  @doc """
  Returns a child specification for a supervisor of your own.

  The settings are those of the application's environment.

      iex> Quorate.child_spec(data_dir: "/var/lib/my_app").type
      :supervisor
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(settings) do
    %{
      :quorate.child_spec(settings)
      | id: __MODULE__,
        start: {__MODULE__, :start_link, [settings]}
    }
  end

  @doc "Starts a member as configured, and attaches this node as a worker."
  @spec start_link(keyword()) :: {:ok, pid()} | {:error, term()}
  defdelegate start_link(settings \\ []), to: :quorate

  @doc """
  Returns a child specification for a process that runs once in the cluster, under its
  registered name.

  All nodes may have it in their supervision trees. The child runs on one of them; on each
  of the others a process waits to take its place. A child that is killed because its node
  lost its lease is started again once the name is free, and the supervisor does not count
  that as a failure.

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
  Returns the version of the member.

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

  @doc "As `status/0`, with the options `:consistency` and `:timeout`."
  @spec status(options()) :: map() | {:error, reason()}
  def status(options), do: :quorate.status(Map.new(options))

  @doc """
  Lists the members, and whether each is up.

      iex> Enum.map(Quorate.members(), & &1.role)
      [:leader]
  """
  @spec members() :: [map()] | {:error, reason()}
  defdelegate members(), to: :quorate

  @doc """
  Lists the worker nodes with their capacity and load.

      iex> node() in Enum.map(Quorate.workers(), & &1.name)
      true
  """
  @spec workers() :: [map()] | {:error, reason()}
  defdelegate workers(), to: :quorate

  @doc """
  Creates a sandbox and waits until it runs.

  Options:

    * `:resources`: the needs of the sandbox, `%{cpu: millicores, memory: mib}`, and others
      as in `%{custom: %{gpu: 1}}`
    * `:rf`: the number of replicas of its state, 1 to 7, by default 3
    * `:priority`: 0 to 9; the highest is started first
    * `:timeout`: milliseconds
    * `:checkpoint`: Quorate saves the state every `interval` if it has changed;
      `%{interval: ms, callback: {module, function}}`, both optional
    * `:restarts`: how often a failed child is restarted on its worker, before another
      worker gets the sandbox; `%{max: n, period: ms}`, by default 3 in 5000
    * `:placement`: what it demands of its worker, such as
      `%{required: %{disk: :ssd}, group: :shop, max_per_worker: 1}`
      (docs/placement.md, What a sandbox demands)
    * `:mode`: `:strong` (default), or `:available`: the sandbox goes on without a majority,
      and may run twice until the cluster heals
    * `:conflict`: the policy for a sandbox that ran twice, see `Quorate.ConflictResolver`

  Without a majority the answer is `{:error, :no_quorum}`, except with `mode: :available`:
  such a sandbox starts if a worker has room, and has the status `:provisional` and the
  epoch 0 until the cluster heals.

      iex> {:ok, sandbox} = Quorate.create_sandbox("bob", {MyApp.Counter, 0}, timeout: 2000)
      iex> {sandbox.id, sandbox.status, sandbox.worker == node()}
      {"bob", :running, true}
      iex> Quorate.stop_sandbox("bob")
      :ok
  """
  @spec create_sandbox(id(), spec(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def create_sandbox(id, spec, options \\ %{}) do
    :quorate.create_sandbox(id, child(spec), Map.new(options))
  end

  @doc """
  Stops a sandbox, and deletes it with its state.

      iex> Quorate.stop_sandbox("nobody")
      {:error, :not_found}
  """
  @spec stop_sandbox(id()) :: :ok | {:error, reason()}
  defdelegate stop_sandbox(id), to: :quorate

  @doc """
  Creates the sandbox if there is none under this id, and returns it once it runs.

  Takes the options of `create_sandbox/3`. An existing sandbox keeps its own specification
  and options.

      iex> {:ok, created} = Quorate.ensure_sandbox("erin", {MyApp.Counter, 41})
      iex> {:ok, found} = Quorate.ensure_sandbox("erin", {MyApp.Counter, 0})
      iex> found.pid == created.pid
      true
      iex> Quorate.stop_sandbox("erin")
      :ok
  """
  @spec ensure_sandbox(id(), spec(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def ensure_sandbox(id, spec, options \\ %{}) do
    :quorate.ensure_sandbox(id, child(spec), Map.new(options))
  end

  @doc """
  Returns the sandbox once its process can be called.

  Waits, 5 seconds or `:timeout`, while the sandbox starts, or moves away from a lost
  worker.

      iex> Quorate.await_sandbox("nobody")
      {:error, :not_found}
  """
  @spec await_sandbox(id(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def await_sandbox(id, options \\ %{}), do: :quorate.await_sandbox(id, Map.new(options))

  @doc """
  Calls the process of a sandbox, or of a `:via` name, and returns `{:ok, reply}`.

  Waits while the sandbox starts, or moves away from a lost worker. The request is sent
  only once: after `{:error, :timeout}` and `{:error, {:ended, reason}}` it may have been
  carried out.

      iex> {:ok, _} = Quorate.create_sandbox("grace", {MyApp.Counter, 41})
      iex> Quorate.call("grace", :next)
      {:ok, 42}
      iex> Quorate.stop_sandbox("grace")
      :ok
      iex> Quorate.call("grace", :next)
      {:error, :not_found}
  """
  @spec call(id() | {:via, module(), term()}, term(), pos_integer()) ::
          {:ok, term()} | {:error, reason()}
  def call(target, request, timeout \\ 5000), do: :quorate.call(target, request, timeout)

  @doc """
  Returns a name for calls to a sandbox, wherever it runs.

  Each use finds the current owner, as `await_sandbox/2` does, and waits at most
  `timeout` ms for it. A call in the moment of its end exits, as with any process.

      iex> {:ok, _} = Quorate.create_sandbox("frank", {MyApp.Counter, 41})
      iex> GenServer.call(Quorate.via("frank"), :next)
      42
      iex> Quorate.stop_sandbox("frank")
      :ok
  """
  @spec via(id(), pos_integer()) :: {:via, module(), :quorate.sandbox_name()}
  def via(id, timeout \\ 5000) do
    {:via, :quorate, name} = :quorate.via(id, timeout)
    {:via, __MODULE__, name}
  end

  @doc """
  Starts a failed sandbox again, with its state. Has no effect on a running one.

      iex> Quorate.retry_sandbox("nobody")
      {:error, :not_found}
  """
  @spec retry_sandbox(id()) :: :ok | {:error, reason()}
  defdelegate retry_sandbox(id), to: :quorate

  @doc """
  Moves a sandbox to another worker, with its state, and returns it once it runs there.

  Callers that use `via/2` or `await_sandbox/2` wait meanwhile. If the last state can't be
  saved, the sandbox stays where it is: `{:error, :not_moved}`. The option is `:timeout`.

      iex> Quorate.move_sandbox("nobody", node())
      {:error, :not_found}
  """
  @spec move_sandbox(id(), node(), Enumerable.t()) :: {:ok, map()} | {:error, reason()}
  def move_sandbox(id, worker, options \\ %{}),
    do: :quorate.move_sandbox(id, worker, Map.new(options))

  @doc """
  Changes options of a sandbox while it exists: `:resources`, `:rf`, `:priority`, `:conflict`,
  `:checkpoint`, `:restarts`, `:sleep_after`, `:placement`. Those that are not given stay.

      iex> Quorate.change_sandbox("nobody", priority: 7)
      {:error, :not_found}
  """
  @spec change_sandbox(id(), Enumerable.t()) :: :ok | {:error, reason()}
  def change_sandbox(id, options), do: :quorate.change_sandbox(id, Map.new(options))

  @doc """
  Puts a sandbox to sleep, and doesn't wait for that.

  Its last state is saved, and its processes end. It needs no room on a worker until somebody
  calls it, by `call/3` or `via/2`, or wakes it. It must have checkpoints, and not be pinned.

      iex> {:ok, _} = Quorate.create_sandbox("heidi", {MyApp.Counter, 41}, checkpoint: %{})
      iex> Quorate.sleep("heidi")
      :ok
      iex> Quorate.call("heidi", :next)
      {:ok, 42}
      iex> Quorate.stop_sandbox("heidi")
      :ok
  """
  @spec sleep(id()) :: :ok | {:error, reason()}
  defdelegate sleep(id), to: :quorate

  @doc """
  Wakes a sandbox, on any worker, and returns it once it runs. The option is `:timeout`.

      iex> Quorate.wake("nobody")
      {:error, :not_found}
  """
  @spec wake(id(), Enumerable.t()) :: {:ok, map()} | {:error, reason()}
  def wake(id, options \\ %{}), do: :quorate.wake(id, Map.new(options))

  @doc """
  Pins a sandbox to its worker: it moves only by `move_sandbox/3`, and as the last one from a
  drained worker. `unpin/1` takes it back.

      iex> Quorate.pin("nobody")
      {:error, :not_found}
  """
  @spec pin(id()) :: :ok | {:error, reason()}
  defdelegate pin(id), to: :quorate

  @doc "Takes `pin/1` back."
  @spec unpin(id()) :: :ok | {:error, reason()}
  defdelegate unpin(id), to: :quorate

  @doc """
  Gives a worker no more sandboxes. Those that it has stay. This lasts until `uncordon/1`, also
  when the node is restarted.

      iex> Quorate.cordon(:nobody@nowhere)
      {:error, :unknown_worker}
  """
  @spec cordon(node()) :: :ok | {:error, reason()}
  defdelegate cordon(worker), to: :quorate

  @doc "Gives a worker sandboxes again, and ends a drain."
  @spec uncordon(node()) :: :ok | {:error, reason()}
  defdelegate uncordon(worker), to: :quorate

  @doc """
  Cordons a worker, moves its sandboxes to others, and returns once none is left, so that the
  node can be stopped.

  After `:timeout` ms (60,000) the rest stays there, and the answer is
  `{:error, {:left, ids}}` with the first 100.
  """
  @spec drain(node(), Enumerable.t()) :: :ok | {:error, reason()}
  def drain(worker, options \\ %{}), do: :quorate.drain(worker, Map.new(options))

  @doc """
  Sets the labels of a worker, in place of earlier ones. `workers/0` returns them, with binaries
  as keys and values.
  """
  @spec label_worker(node(), map()) :: :ok | {:error, reason()}
  defdelegate label_worker(worker, labels), to: :quorate

  @doc """
  Returns a sandbox: its epoch, status, worker and process.

  The read is linearizable: it sees everything acknowledged before the call. With
  `consistency: :local` it reads this member's copy, without asking the others; the answer
  then has `:applied_index`, the last log entry that the copy includes.

      iex> Quorate.sandbox("nobody")
      {:error, :not_found}
      iex> Quorate.sandbox("nobody", consistency: :local)
      {:error, :not_found}
  """
  @spec sandbox(id(), options()) :: {:ok, sandbox()} | {:error, reason()}
  def sandbox(id, options \\ %{}), do: :quorate.sandbox(id, Map.new(options))

  @doc """
  Lists sandboxes, sorted by id.

  Options: at most `:limit`, only ids after `:after`, only those on `:worker`.

      iex> {:ok, _} = Quorate.create_sandbox("carol", {MyApp.Counter, 0})
      iex> Enum.map(Quorate.sandboxes(limit: 1, after: "carl"), & &1.id)
      ["carol"]
      iex> Quorate.stop_sandbox("carol")
      :ok
  """
  @spec sandboxes(options()) :: [sandbox()] | {:error, reason()}
  def sandboxes(options \\ %{}), do: :quorate.sandboxes(Map.new(options))

  @doc """
  Saves the state of the sandbox that the calling process belongs to.

  `{:ok, _}` means that a majority of its replicas has the state on disk.

      iex> Quorate.replicate_state(:nowhere)
      {:error, {:badarg, :not_in_sandbox}}
  """
  @spec replicate_state(term()) :: {:ok, map()} | {:error, reason()}
  defdelegate replicate_state(state), to: :quorate

  @doc "As `replicate_state/1`, with the option `:timeout`."
  @spec replicate_state(term(), options()) :: {:ok, map()} | {:error, reason()}
  def replicate_state(state, options), do: :quorate.replicate_state(state, Map.new(options))

  @doc "Saves the state of a sandbox; see `Quorate.StateReplicator.replicate_state/4`."
  @spec replicate_state(id(), epoch(), term(), options()) :: {:ok, map()} | {:error, reason()}
  def replicate_state(id, epoch, state, options \\ %{}) do
    :quorate.replicate_state(id, epoch, state, Map.new(options))
  end

  @doc """
  Returns the newest acknowledged state, from a majority of the replicas.

      iex> Quorate.recover_state("nobody")
      {:error, :not_found}
  """
  @spec recover_state(id()) :: {:ok, term(), version()} | {:error, reason()}
  defdelegate recover_state(id), to: :quorate

  @doc "Returns the state in this member's own replica, which may be out of date."
  @spec get_state(id()) :: {:ok, term(), version()} | {:error, reason()}
  defdelegate get_state(id), to: :quorate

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
  Checks whether an epoch is the current owner's.

      iex> {:ok, %{epoch: epoch}} = Quorate.create_sandbox("dave", {MyApp.Counter, 0})
      iex> Quorate.check_epoch("dave", epoch)
      {:ok, :current}
      iex> Quorate.check_epoch("dave", epoch - 1) == {:error, {:stale_epoch, epoch}}
      true
      iex> Quorate.stop_sandbox("dave")
      :ok
  """
  @spec check_epoch(id(), epoch()) :: {:ok, :current} | {:error, reason()}
  defdelegate check_epoch(id, epoch), to: :quorate

  @doc "Returns whether the member that this node talks to can reach a majority."
  @spec has_quorum() :: boolean()
  defdelegate has_quorum(), to: :quorate

  @doc "Runs a function only if a majority answers; see `Quorate.QuorumManager`."
  @spec execute_with_quorum({module(), atom(), [term()]} | (() -> term()), options()) ::
          {:ok, term(), non_neg_integer()} | {:error, term()}
  def execute_with_quorum(work, options \\ %{}),
    do: :quorate.execute_with_quorum(work, Map.new(options))

  @doc "Returns the worker on which a sandbox with these needs would start."
  @spec select_optimal_node(map()) :: {:ok, node()} | {:error, reason()}
  def select_optimal_node(resources \\ %{}), do: :quorate.select_optimal_node(resources)

  @doc """
  Returns the 20 heaviest sandboxes of the cluster by `:memory`, `:reductions`, `:messages`
  and `:state`; see `:quorate.heaviest/0`.

      iex> Quorate.heaviest().missing
      []
  """
  @spec heaviest() :: map() | {:error, reason()}
  defdelegate heaviest(), to: :quorate

  @doc """
  Returns the main metrics of the connected member for the last 15 minutes: one point per
  second, the newest first, at most `:limit` points.

      iex> length(Quorate.history(limit: 1).points) <= 1
      true
  """
  @spec history(options()) :: map() | {:error, reason()}
  def history(options \\ %{}), do: :quorate.history(Map.new(options))

  @doc """
  Returns the log level of the connected member.

      iex> Quorate.log_level().parts
      %{}
  """
  @spec log_level() :: map() | {:error, reason()}
  defdelegate log_level(), to: :quorate

  @doc """
  Sets the log level of the connected member until its next start, for `:all` or one part.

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

  The option `:address` is the string `"HOST:PORT"` under which the others reach it.
  """
  @spec add_member(node(), options()) :: {:ok, [node()]} | {:error, reason()}
  def add_member(member, options), do: :quorate.add_member(member, Map.new(options))

  @doc "Removes a member, running or lost, and returns the remaining voters."
  @spec remove_member(node(), options()) :: {:ok, [node()]} | {:error, reason()}
  def remove_member(member, options \\ %{}),
    do: :quorate.remove_member(member, Map.new(options))

  @doc """
  Makes a voter the leader, and waits until it is.

      iex> Quorate.transfer_leadership(:"nobody@127.0.0.1")
      {:error, :not_found}
  """
  @spec transfer_leadership(node(), options()) :: {:ok, node()} | {:error, reason()}
  def transfer_leadership(member, options \\ %{}),
    do: :quorate.transfer_leadership(member, Map.new(options))

  @doc """
  Registers a process under a name that is unique in the cluster, for
  `{:via, Quorate, name}`.

  The name is freed when the process ends. The process is killed if its node loses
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

  It looks in the memory of this node first, so the answer may be as old as a lease
  (docs/guarantees.md, Names). `Quorate.ConsistencyManager.whereis/1` always asks the cluster.
  """
  @spec whereis_name(term()) :: pid() | :undefined
  defdelegate whereis_name(name), to: :quorate

  @doc "Frees a name."
  @spec unregister_name(term()) :: :ok
  defdelegate unregister_name(name), to: :quorate

  @doc "Sends a message to the process with this name; exits with `{:badarg, _}` if there is none."
  @spec send(term(), term()) :: pid()
  defdelegate send(name, message), to: :quorate

  # A module or {module, argument} means the module's own child_spec/1.
  defp child({module, function, args} = mfa)
       when is_atom(module) and is_atom(function) and is_list(args),
       do: mfa

  defp child(spec) when is_atom(spec) or tuple_size(spec) == 2,
    do: Supervisor.child_spec(spec, [])

  defp child(spec), do: spec

  @doc """
  Subscribes a process to partitions.

  The process gets `{:quorate, :partition, report}` and `{:quorate, :healed, report}`. The
  member `node(reference)` keeps the subscription until the process ends or the connection
  to the member is lost. With `:clusters` the process gets
  `{:quorate, :clusters_apart, [cluster]}` while connected nodes belong to another cluster that
  can't become one with this one.

      iex> {:ok, reference} = Quorate.subscribe(:partition, self())
      iex> Quorate.unsubscribe(reference)
      :ok
  """
  @spec subscribe(:partition | :clusters, pid()) :: {:ok, reference()} | {:error, reason()}
  defdelegate subscribe(topic, pid), to: :quorate

  @doc "Ends a subscription."
  @spec unsubscribe(reference()) :: :ok | {:error, reason()}
  defdelegate unsubscribe(reference), to: :quorate
end
