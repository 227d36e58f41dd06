# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.ConfigSync do
  @moduledoc """
  One configuration for the cluster: keys and values in the replicated log, with revisions.

  `get/1` and `value/2` read this node's copy, and work without a majority. A change is first
  validated by the callbacks on all connected workers, and is then applied on each worker.

      defmodule Shop.Limits do
        @behaviour Quorate.ConfigSync

        @impl true
        def validate(%{"shop.max_items" => n}) when not is_integer(n), do: {:error, :not_a_number}
        def validate(_config), do: :ok
      end

      Quorate.ConfigSync.register(Shop.Limits, prefix: "shop.")

  A member offers the same functions in its module `config_sync`, apart from those for callbacks.
  """

  alias Quorate.Options

  @typedoc "Up to 255 bytes of printable ASCII, without spaces or `=`. Returned as a string."
  @type key :: :quorate_config_sync.key()
  @type revision :: :quorate_config_sync.revision()
  @type error :: {:error, :quorate_config_sync.reason() | :not_started}
  @type result :: {:ok, :quorate_config_sync.outcome()} | error()

  @doc "Validates the values, which have string keys. It must have no side effects."
  @callback validate(%{String.t() => term()}) :: :ok | {:error, term()}

  @doc "Puts the values into effect. It may be called again with the same values."
  @callback apply(%{String.t() => term()}) :: :ok | {:error, term()}

  @optional_callbacks validate: 1, apply: 1

  @doc """
  Returns the value of a key for this node, and the revision of the whole configuration, for use in
  the option `:expect`.

      iex> {:ok, %{revision: revision}} = Quorate.ConfigSync.set(greeting: "hello")
      iex> {:ok, "hello", ^revision} = Quorate.ConfigSync.get(:greeting)
      iex> Quorate.ConfigSync.get(:farewell)
      {:error, :not_found}
  """
  @spec get(key()) :: {:ok, term(), revision()} | error()
  defdelegate get(key), to: :quorate_config_sync

  @doc """
  Returns the value of a key, or `default` whenever `get/1` returns an error.

      iex> Quorate.ConfigSync.value(:farewell, "bye")
      "bye"
  """
  @spec value(key(), term()) :: term()
  defdelegate value(key, default \\ nil), to: :quorate_config_sync

  @doc """
  Sends the caller `{:quorate_config, key, {:ok, value} | {:error, :not_found}, revision}` with the
  current value, and then with newer values, in order. Some values may be skipped.

      iex> :ok = Quorate.ConfigSync.watch(:farewell)
      iex> receive do: ({:quorate_config, :farewell, result, _revision} -> result)
      {:error, :not_found}
  """
  @spec watch(key()) :: :ok | error()
  defdelegate watch(key), to: :quorate_config_sync

  @doc "Ends a `watch/1` of the caller."
  @spec unwatch(key()) :: :ok | error()
  defdelegate unwatch(key), to: :quorate_config_sync

  @doc """
  Registers the callbacks of a module on this node. If the node already has its copy, they have
  been called with the current values when this returns. Each call runs in a temporary process.

  Options: `:prefix`, the beginning of the keys that the module gets; `:timeout`, after which a
  callback is killed (10,000 ms; the validation before a change gets at most 5,000 ms). It is also
  killed at 256 MiB.
  """
  @spec register(module(), Quorate.options()) :: :ok | error()
  def register(module, options \\ []),
    do: :quorate_config_sync.register(module, Options.to_map(options))

  @doc "Removes the callbacks of a module from this node."
  @spec unregister(module()) :: :ok | error()
  defdelegate unregister(module), to: :quorate_config_sync

  @doc """
  Sets keys atomically. After `{:ok, _}` the change stands, even if workers are listed as
  `:refused` or `:silent`. After `{:error, :timeout}` the outcome is unknown. After
  `{:error, :store_unavailable}` it is in force, but a takeover by `postgres_failover` would undo
  it, so repeat the call. After any other error nothing has changed.

  ## Options

    * `:expect` - proceed only if the whole configuration still has this revision, from `get`.
    * `:delete` - keys to delete in the same change.
    * `:label` - set the values only for [workers with this
      label](configuration.md#values-for-some-workers).
    * `:hidden` - keep the values out of lists, diffs and logs; a key stays hidden until
      `hidden: false`.
    * `:validate` - `false` skips the first validation.
    * `:wait` - how long to wait for workers to apply it; 5,000 ms.
    * `:timeout` - for the whole call; 30,000 ms.

  ## Examples

      iex> {:ok, %{revision: revision}} = Quorate.ConfigSync.set(seats: 10)
      iex> {:ok, %{refused: []}} = Quorate.ConfigSync.set([seats: 11], expect: revision)
      iex> {:error, {:stale_revision, _}} = Quorate.ConfigSync.set([seats: 12], expect: revision)
  """
  @spec set(:quorate_config_sync.values(), Quorate.options()) :: result()
  def set(values, options \\ []), do: :quorate_config_sync.set(values, Options.to_map(options))

  @doc "Deletes the general values of keys, or those for the option `:label`. Otherwise as `set/2`."
  @spec delete(key() | [key()], Quorate.options()) :: result()
  def delete(keys, options \\ []), do: :quorate_config_sync.delete(keys, Options.to_map(options))

  @doc """
  Gives all keys the values that they had at a revision. That is a new revision, and is validated
  as in `set/2`.

      iex> {:ok, %{revision: revision}} = Quorate.ConfigSync.set(colour: :red)
      iex> {:ok, _} = Quorate.ConfigSync.set(colour: :blue)
      iex> [%{key: "colour", old: :red, new: :blue}] = Quorate.ConfigSync.diff(revision)
      iex> {:ok, _} = Quorate.ConfigSync.revert(revision)
      iex> Quorate.ConfigSync.value(:colour)
      :red
  """
  @spec revert(revision(), Quorate.options()) :: result()
  def revert(revision, options \\ []),
    do: :quorate_config_sync.revert(revision, Options.to_map(options))

  @doc "Lists the values of all labels. Options: `:prefix`, `:consistency` and `:timeout`."
  @spec list(Quorate.options()) :: %{revision: revision(), keys: [map()]} | error()
  def list(options \\ []), do: :quorate_config_sync.list(Options.to_map(options))

  @doc """
  Lists the last changes, newest first. Options: `:key`, `:limit`, `:consistency` and `:timeout`.
  """
  @spec history(Quorate.options()) :: [map()] | error()
  def history(options \\ []), do: :quorate_config_sync.history(Options.to_map(options))

  @doc "Lists the values that differ between two revisions."
  @spec diff(revision() | :current, revision() | :current) :: [map()] | error()
  defdelegate diff(from, to \\ :current), to: :quorate_config_sync

  @doc "Asks all workers which revision they have applied."
  @spec status() :: map() | error()
  defdelegate status(), to: :quorate_config_sync

  @doc "The same as `set/1`."
  @spec apply_configuration(:quorate_config_sync.values()) :: result()
  defdelegate apply_configuration(values), to: :quorate_config_sync

  @doc """
  Waits until all workers have applied the newest revision. Callbacks that have failed are called
  again. Options: `:wait` and `:timeout`, as for `set/2`.

      iex> Quorate.ConfigSync.sync_configuration_across_cluster()
      :ok
  """
  @spec sync_configuration_across_cluster(Quorate.options()) ::
          :ok | {:error, {:sync_failed, [node()]}} | error()
  def sync_configuration_across_cluster(options \\ []),
    do: :quorate_config_sync.sync_configuration_across_cluster(Options.to_map(options))
end
