# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.ConflictResolver do
  @moduledoc """
  Lists, reads and restores *conflict copies*: the last states of sandboxes that ran twice.

  A member offers the same functions in its module `conflict_resolver`. To decide conflicts
  yourself, write a module with the behaviour `:quorate_conflict`, and name it in the option
  `:conflict` of `Quorate.create_sandbox/3`:

      defmodule MyApp.Merge do
        @behaviour :quorate_conflict

        @impl true
        def resolve(_id, %{state: {:ok, a}}, %{state: {:ok, b}}), do: {:merge, Map.merge(a, b)}
        def resolve(_id, _registered, _duplicate), do: :registered
      end

  Each side is a map with `epoch` and `state` (`{:ok, state}` or `:undefined`). Return
  `:registered`, `:duplicate` or `{:merge, state}`. The callback runs after both instances have
  stopped, and is limited to 5 s and 256 MiB. If it fails, the default policy decides. When clusters
  merge, a merged state keeps both sides' timers.

  ## Examples

      iex> {:ok, _} = Quorate.create_sandbox("frank", {MyApp.Counter, 0})
      iex> Quorate.ConflictResolver.copies("frank")
      []
      iex> Quorate.ConflictResolver.resolve_duplicate_sandboxes("frank")
      :ok
      iex> Quorate.ConflictResolver.copy("frank", 1)
      {:error, :not_found}
      iex> Quorate.ConflictResolver.restore_copy("frank", 1)
      {:error, :not_found}
      iex> Quorate.ConflictResolver.discard_copy("frank", 1)
      {:error, :not_found}
      iex> Quorate.stop_sandbox("frank")
      :ok
  """
  alias Quorate.Options

  @type conflict :: :quorate.conflict()

  @doc "Lists the conflict copies of all sandboxes, oldest first."
  @spec conflicts() :: [conflict()] | {:error, Quorate.reason()}
  defdelegate conflicts(), to: :quorate

  @doc """
  Lists the conflict copies of one sandbox.

  Each record has these keys:

    * `:copy`, `:id` - the copy's number and sandbox.
    * `:epoch`, `:size` - the epoch that wrote the state, and its size in bytes.
    * `:time` - Unix time in seconds.
    * `:status` - `:kept` or `:restoring`.
    * `:about` - for a duplicate, a map with `worker`, `policy`, `owner_epoch` and `decision`, plus
      `why` if there is no state (`:no_checkpoint`, `:not_running`, `:checkpoint_failed`,
      `:checkpoint_timeout`). For a state that a copy replaced, `worker`, `decision: :replaced` and
      `replaced_by`, plus `backup` after a sandbox restore; a lock's has `lock_epoch` instead of
      `worker`. For a state from a merged cluster, `guest` (that cluster's name), plus `worker` if
      it was running.
    * `:outcome` - after a restore, a map with `kept` (`:duplicate`, `:registered` or `:merged`) and
      `by`, plus `failed` and `why` if the callback failed.

  A [revert](history.md#reverting) makes a temporary copy with `about: %{revert: version}`, which
  doesn't count toward the [limits](conflicts.md#conflict-copies) or displace other copies. If the
  revert is interrupted, the copy stays until you discard it, or until any revert more than a day
  later.
  """
  @spec copies(Quorate.id()) :: [conflict()] | {:error, Quorate.reason()}
  def copies(id) do
    with :ok <- Options.check_id(id), do: :quorate.copies(id)
  end

  @doc "Returns the state in a conflict copy, or `:undefined` if the duplicate provided none."
  @spec copy(Quorate.id(), pos_integer()) ::
          {:ok, term(), Quorate.version()} | {:error, Quorate.reason()}
  def copy(id, copy) do
    with :ok <- Options.check_id(id), do: :quorate.copy(id, copy)
  end

  @doc """
  Restarts a sandbox with the state of a conflict copy, and returns once it runs.

  The replaced state becomes a conflict copy. With `how: :resolve` the callback of the
  sandbox's conflict policy chooses the state.
  """
  @spec restore_copy(Quorate.id(), pos_integer(), Quorate.options()) ::
          {:ok, Quorate.sandbox()} | {:error, Quorate.reason()}
  def restore_copy(id, copy, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.restore_copy(id, copy, Options.to_map(options))
  end

  @doc "Deletes a conflict copy with its state."
  @spec discard_copy(Quorate.id(), pos_integer()) :: :ok | {:error, Quorate.reason()}
  def discard_copy(id, copy) do
    with :ok <- Options.check_id(id), do: :quorate.discard_copy(id, copy)
  end

  @doc "Deletes all conflict copies of a sandbox, except a copy that is being restored."
  @spec discard_copies(Quorate.id()) :: :ok | {:error, Quorate.reason()}
  def discard_copies(id) do
    with :ok <- Options.check_id(id), do: :quorate.discard_copies(id)
  end

  @doc """
  Asks every worker to stop the sandbox if it runs it without owning it.

  Does not wait for the duplicates to stop. Errors: `:not_found`.
  """
  @spec resolve_duplicate_sandboxes(Quorate.id()) :: :ok | {:error, Quorate.reason()}
  def resolve_duplicate_sandboxes(id) do
    with :ok <- Options.check_id(id), do: :quorate.resolve_duplicate_sandboxes(id)
  end
end
