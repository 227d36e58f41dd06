# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Registry do
  @moduledoc """
  A registry like Elixir's `Registry`, with one process for each key in the whole cluster.

      {Quorate.Registry, keys: :unique, name: MyApp.Registry}

      iex> {:ok, _} = Quorate.Registry.start_link(keys: :unique, name: MyApp.Registry)
      iex> via = {:via, Quorate.Registry, {MyApp.Registry, "alice", %{floor: 2}}}
      iex> {:ok, pid} = Agent.start(fn -> 41 end, name: via)
      iex> {:error, {:already_started, ^pid}} = Agent.start(fn -> 0 end, name: via)
      iex> Agent.get({:via, Quorate.Registry, {MyApp.Registry, "alice"}}, & &1)
      41
      iex> Quorate.Registry.lookup(MyApp.Registry, "alice") == [{pid, %{floor: 2}}]
      true
      iex> Quorate.Registry.keys(MyApp.Registry, pid)
      ["alice"]
      iex> Quorate.Registry.count(MyApp.Registry)
      1
      iex> Agent.stop(pid)
      :ok

  ## Differences from Registry and Horde

    * A key belongs to one process **in the cluster**. There are never two, whereas Horde kills one
      of two processes when a partition heals. So `register/3` and `lookup/2` ask a majority, and
      return `{:error, :no_quorum}` without one, never an empty list. Calls through `:via` names use
      a cache on the calling node, and may be [one lease period old](guarantees.md#names).
    * A process with a key is killed when its node loses its lease, by default after 2.5 s without a
      majority, because a process of another node may get the key then. `Quorate.singleton/1`
      restarts it. Since the lease belongs to the node, the process must be on the calling node,
      which must be a worker.
    * A registry is only a name, and need not be started, because the members store the keys.
      `start_link/1` exists for supervision trees, and replaces `use Horde.Registry`.
    * Retrying after a lost reply must be safe, so a second `register` by the same process returns
      `{:ok, pid}`, and the first value stays.
    * A key is any term without funs, of up to about 220 bytes in external format (255 with the name
      of the registry). A value can be up to 16 KiB. Every member keeps both in its log and in
      memory.
    * `update_value/3` writes to the log, and may return `{:error, reason}`. After `:timeout` the
      value may still change.
    * `send/2` returns the pid, and exits with `{:badarg, {name, message}}` without a receiver, like
      `:global.send/2`.
    * `select/2` doesn't raise. It returns `{:error, {:badarg, :match_spec}}` for a malformed
      pattern, and `[]` for a valid pattern that isn't a triple.
    * There are no duplicate keys (use `:pg`), no listeners (use monitors) and no `meta` (use
      `:persistent_term`, which is also local to one node).
    * Horde's `set_members` and `:members` aren't needed: nodes that share members form one cluster.

  `select` and `count` read every key in the registry, and `keys` every key on one node, in pages of
  5,000 and within 5 s. Each page is linearizable, but together they aren't a snapshot. With
  hundreds of thousands of keys, don't call these functions on every request.

  `whereis_name`, which `:via` uses, returns `:undefined` both for a free name and without a
  majority. `whereis` and `lookup` distinguish the two cases. Starting a process under a `:via` name
  without a majority returns `{:error, {:already_started, :undefined}}`.

  ## How keys are stored

  A key is the name `{:quorate_registry, registry, key}` of `{:via, Quorate, _}`. A binary key is
  stored unchanged. Other terms use a canonical external form, on which all OTP releases agree: maps
  are sorted by the bytes of their keys, atoms are UTF-8, and `-0.0` is `0.0`. `1` and `1.0` are
  different keys, as are `"a"` and `:a`.

  See [Migrating from Horde](migrating.md).
  """
  alias Quorate.Options

  @type registry :: atom()
  @type key :: term()
  @type value :: term()
  @type reason :: :quorate_registry.reason()

  @doc """
  Returns a child specification for a supervisor.

      iex> Quorate.Registry.child_spec(keys: :unique, name: MyApp.Names).id
      MyApp.Names
      iex> Quorate.Registry.child_spec(keys: :duplicate, name: MyApp.Names)
      ** (ArgumentError) keys: only :unique is supported; use :pg for groups of processes
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    :ok = Options.check_registry(options)
    %{id: options[:name], start: {__MODULE__, :start_link, [options]}}
  end

  @doc "Starts a process under the name of the registry. Options: `:name`, `:keys`."
  @spec start_link(keyword()) :: {:ok, pid()} | {:error, term()}
  def start_link(options) do
    :ok = Options.check_registry(options)
    :quorate_registry.start_link(options)
  end

  @doc """
  Registers the calling process.

      iex> Quorate.Registry.register(MyApp.Registry, {:room, 1}, :open) == {:ok, self()}
      true
      iex> Task.async(fn -> Quorate.Registry.register(MyApp.Registry, {:room, 1}, 0) end)
      ...> |> Task.await() == {:error, {:already_registered, self()}}
      true
      iex> Quorate.Registry.values(MyApp.Registry, {:room, 1}, self())
      [:open]
      iex> Quorate.Registry.unregister(MyApp.Registry, {:room, 1})
      :ok
      iex> Quorate.Registry.lookup(MyApp.Registry, {:room, 1})
      []
  """
  @spec register(registry(), key(), value()) ::
          {:ok, pid()} | {:error, {:already_registered, pid()} | reason()}
  defdelegate register(registry, key, value), to: :quorate_registry

  @doc "Frees a key of the calling process."
  @spec unregister(registry(), key()) :: :ok | {:error, reason()}
  defdelegate unregister(registry, key), to: :quorate_registry

  @doc """
  Changes the value of a key of the calling process, and returns the new and the old value.

      iex> {:ok, _} = Quorate.Registry.register(MyApp.Registry, "dave", 1)
      iex> Quorate.Registry.update_value(MyApp.Registry, "dave", &(&1 + 1))
      {2, 1}
      iex> Quorate.Registry.update_value(MyApp.Registry, "nobody", &(&1 + 1))
      :error
  """
  @spec update_value(registry(), key(), (value() -> value())) ::
          {value(), value()} | :error | {:error, reason()}
  defdelegate update_value(registry, key, update), to: :quorate_registry

  @doc """
  Calls a function with the result of `lookup/2`, unless no process has the key. The options are
  ignored, since a key has one process.

      iex> {:ok, _} = Quorate.Registry.register(MyApp.Registry, "erin", :hello)
      iex> Quorate.Registry.dispatch(MyApp.Registry, "erin", fn [{pid, v}] -> send(pid, v) end)
      :ok
      iex> receive do: (message -> message)
      :hello
  """
  @spec dispatch(registry(), key(), (list() -> term()) | {module(), atom(), list()}, keyword()) ::
          :ok | {:error, reason()}
  def dispatch(registry, key, function, _options \\ []),
    do: :quorate_registry.dispatch(registry, key, function)

  @doc "Returns `[{pid, value}]` for the process that has the key, else `[]`."
  @spec lookup(registry(), key()) :: [{pid(), value()}] | {:error, reason()}
  defdelegate lookup(registry, key), to: :quorate_registry

  @doc "Like `lookup/2`, with a `:via` name."
  @spec lookup({:via, module(), {registry(), key()} | {registry(), key(), value()}}) ::
          [{pid(), value()}] | {:error, reason()}
  defdelegate lookup(via), to: :quorate_registry

  @doc """
  Like `lookup/2`, but returns `[]` if the value doesn't match the pattern and the guards.

      iex> {:ok, _} = Quorate.Registry.register(MyApp.Registry, "carol", {:floor, 2})
      iex> Quorate.Registry.match(MyApp.Registry, "carol", {:floor, :_}) == [{self(), {:floor, 2}}]
      true
      iex> Quorate.Registry.count_match(MyApp.Registry, "carol", {:floor, :"$1"}, [{:>, :"$1", 2}])
      0
      iex> Quorate.Registry.unregister_match(MyApp.Registry, "carol", {:floor, :_})
      :ok
      iex> Quorate.Registry.lookup({:via, Quorate.Registry, {MyApp.Registry, "carol"}})
      []
  """
  @spec match(registry(), key(), term(), [term()]) :: [{pid(), value()}] | {:error, reason()}
  def match(registry, key, pattern, guards \\ []),
    do: :quorate_registry.match(registry, key, pattern, guards)

  @doc "Returns the length of what `match/4` returns: 1 or 0."
  @spec count_match(registry(), key(), term(), [term()]) ::
          non_neg_integer() | {:error, reason()}
  def count_match(registry, key, pattern, guards \\ []),
    do: :quorate_registry.count_match(registry, key, pattern, guards)

  @doc "Frees a key of the calling process, if its value matches as in `match/4`."
  @spec unregister_match(registry(), key(), term(), [term()]) :: :ok | {:error, reason()}
  def unregister_match(registry, key, pattern, guards \\ []),
    do: :quorate_registry.unregister_match(registry, key, pattern, guards)

  @doc """
  Returns the process that has the key, and its epoch, the fencing token.

      iex> Quorate.Registry.whereis(MyApp.Registry, "nobody")
      {:error, :not_found}
  """
  @spec whereis(registry(), key()) :: {:ok, pid(), Quorate.epoch()} | {:error, reason()}
  defdelegate whereis(registry, key), to: :quorate_registry

  @doc "Lists the keys of a process."
  @spec keys(registry(), pid()) :: [key()] | {:error, reason()}
  defdelegate keys(registry, pid), to: :quorate_registry

  @doc "Returns `[value]` if the process has the key, else `[]`."
  @spec values(registry(), key(), pid()) :: [value()] | {:error, reason()}
  defdelegate values(registry, key, pid), to: :quorate_registry

  @doc "Counts the keys."
  @spec count(registry()) :: non_neg_integer() | {:error, reason()}
  defdelegate count(registry), to: :quorate_registry

  @doc """
  Applies a match specification to `{key, pid, value}` of every key.

      iex> {:ok, _} = Quorate.Registry.register(MyApp.Registry, "bob", 7)
      iex> spec = [{{:"$1", :_, :"$2"}, [{:>, :"$2", 5}], [{{:"$1", :"$2"}}]}]
      iex> Quorate.Registry.select(MyApp.Registry, spec)
      [{"bob", 7}]
      iex> Quorate.Registry.unregister(MyApp.Registry, "bob")
      :ok
  """
  @spec select(registry(), :ets.match_spec()) :: [term()] | {:error, reason()}
  defdelegate select(registry, spec), to: :quorate_registry

  @doc "Counts the keys for whose `{key, pid, value}` a match specification returns `true`."
  @spec count_select(registry(), :ets.match_spec()) :: non_neg_integer() | {:error, reason()}
  defdelegate count_select(registry, spec), to: :quorate_registry

  @doc "Registers a process, for `:via`."
  @spec register_name({registry(), key()} | {registry(), key(), value()}, pid()) :: :yes | :no
  defdelegate register_name(via, pid), to: :quorate_registry

  @doc "Returns the process that has the key, for `:via`."
  @spec whereis_name({registry(), key()} | {registry(), key(), value()}) :: pid() | :undefined
  defdelegate whereis_name(via), to: :quorate_registry

  @doc "Frees a key, for `:via`."
  @spec unregister_name({registry(), key()} | {registry(), key(), value()}) :: :ok
  defdelegate unregister_name(via), to: :quorate_registry

  @doc "Sends a message to the owner of a key, for `:via`; exits with `{:badarg, _}` without one."
  @spec send({registry(), key()} | {registry(), key(), value()}, term()) :: pid()
  defdelegate send(via, message), to: :quorate_registry
end
