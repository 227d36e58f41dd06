# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.StateReplicator do
  @moduledoc """
  Saves and reads the states of sandboxes, on a majority of their replicas.

  A member offers the same functions in its module `state_replicator`.

      iex> {:ok, %{epoch: epoch}} = Quorate.create_sandbox("erin", {MyApp.Counter, 0})
      iex> {:ok, %{version: {^epoch, 1}}} =
      ...>   Quorate.StateReplicator.replicate_state("erin", epoch, %{cart: ["tea"]})
      iex> {:ok, state, {^epoch, 1}} = Quorate.StateReplicator.recover_state("erin")
      iex> state
      %{cart: ["tea"]}
      iex> Quorate.StateReplicator.replicate_state("erin", epoch - 1, :old) ==
      ...>   {:error, {:stale_epoch, epoch}}
      true
      iex> {:ok, [_member]} = Quorate.StateReplicator.replicas("erin")
      iex> Quorate.stop_sandbox("erin")
      :ok
  """
  alias Quorate.Options

  @doc """
  Saves a state without naming an epoch: that of the calling sandbox, or of an id that nobody owns.
  It can never overwrite the state of another owner.

  Among the writers of an id without an owner, the last one wins, and a call that has timed out may
  take effect later. `Quorate.stop_sandbox/1` deletes such a state. Errors:
  `{:badarg, :needs_epoch}` if the id is another sandbox, or was ever
  [locked](`Quorate.QuorumManager.acquire_lock/2`); `{:badarg, {:tree, :replicate_state}}` in a
  tree; `:unsupported` in local mode, unless the id is the caller's.

      iex> {:ok, _} = Quorate.StateReplicator.replicate_state("theme", %{color: :blue})
      iex> {:ok, state, _version} = Quorate.StateReplicator.recover_state("theme")
      iex> state
      %{color: :blue}
      iex> Quorate.stop_sandbox("theme")
      :ok
  """
  @spec replicate_state(Quorate.id(), term()) :: {:ok, map()} | {:error, Quorate.reason()}
  def replicate_state(id, state) do
    with :ok <- Options.check_id(id), do: :quorate.save_state(id, state)
  end

  @doc """
  Saves the state of a sandbox. `{:ok, _}` means that a majority of its replicas has the state on
  disk.

  The owner's node numbers the writes of an epoch in call order. Options: `:seq` sets that number,
  to repeat a write after a timeout; `:timeout`; `:expect` saves the state only if the current one
  has that version (`:undefined`: if there is none); `:timers` sets and cancels [durable
  timers](timers.md) in the same write. Errors: `{:stale_epoch, current}`,
  `{:stale_version, version}`, `{:conflict, version}`, `:not_found`, `:no_space`, `:io`.

      iex> {:ok, %{epoch: epoch}} = Quorate.create_sandbox("stock", {MyApp.Counter, 0})
      iex> write = &Quorate.StateReplicator.replicate_state("stock", epoch, &1, expect: &2)
      iex> {:ok, %{version: first}} = write.(10, :undefined)
      iex> {:ok, %{version: second}} = write.(9, first)
      iex> {:error, {:conflict, ^second}} = write.(8, first)
      iex> Quorate.stop_sandbox("stock")
      :ok
  """
  @spec replicate_state(Quorate.id(), Quorate.epoch(), term(), Quorate.options()) ::
          {:ok, map()} | {:error, Quorate.reason()}
  def replicate_state(id, epoch, state, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.replicate_state(id, epoch, state, Options.to_map(options))
  end

  @doc "Returns the newest acknowledged state, from a majority of the replicas."
  @spec recover_state(Quorate.id()) ::
          {:ok, term(), Quorate.version()} | {:error, Quorate.reason()}
  def recover_state(id) do
    with :ok <- Options.check_id(id), do: :quorate.recover_state(id)
  end

  @doc "Returns the state in this member's own replica, which may be out of date."
  @spec get_state(Quorate.id()) :: {:ok, term(), Quorate.version()} | {:error, Quorate.reason()}
  def get_state(id) do
    with :ok <- Options.check_id(id), do: :quorate.get_state(id)
  end

  @doc "Deletes the state of a sandbox, unless the sandbox has a newer epoch."
  @spec delete_state(Quorate.id(), Quorate.epoch()) :: :ok | {:error, Quorate.reason()}
  def delete_state(id, epoch) do
    with :ok <- Options.check_id(id), do: :quorate.delete_state(id, epoch)
  end

  @doc "Lists the members that hold the state of a sandbox."
  @spec replicas(Quorate.id()) :: {:ok, [node()]} | {:error, Quorate.reason()}
  def replicas(id) do
    with :ok <- Options.check_id(id), do: :quorate.replicas(id)
  end
end
