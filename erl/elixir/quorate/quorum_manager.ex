# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.QuorumManager do
  @moduledoc """
  Checks for a majority of the members, runs functions only with one, and grants
  [locks](locks.md).

  A member offers the same functions in its module `quorum_manager`.
  """
  alias Quorate.Options

  @doc """
  Returns whether the member that this node talks to can reach a majority.

      iex> Quorate.QuorumManager.has_quorum()
      true
  """
  @spec has_quorum() :: boolean()
  defdelegate has_quorum(), to: :quorate

  @doc """
  Returns the status of the member and of the cluster, as `Quorate.status/0`.

      iex> Quorate.QuorumManager.status().members
      1
  """
  @spec status() :: map() | {:error, Quorate.reason()}
  defdelegate status(), to: :quorate

  @doc "Makes a voter the leader, as `Quorate.transfer_leadership/2`."
  @spec transfer_leadership(node(), Quorate.options()) ::
          {:ok, node()} | {:error, Quorate.reason()}
  def transfer_leadership(member, options \\ %{}),
    do: Quorate.transfer_leadership(member, options)

  @doc """
  Returns a fencing token by a linearizable read: a number that never decreases.

      iex> {:ok, first} = Quorate.QuorumManager.token()
      iex> {:ok, second} = Quorate.QuorumManager.token()
      iex> second >= first
      true
  """
  @spec token() :: {:ok, non_neg_integer()} | {:error, Quorate.reason()}
  defdelegate token(), to: :quorate

  @doc """
  Like `token/0`, with options. `required: k` makes it an error if the member reaches fewer
  than `k` members, itself included.

      iex> Quorate.QuorumManager.token(required: 2)
      {:error, {:too_few_members, 1}}
  """
  @spec token(Quorate.options()) :: {:ok, non_neg_integer()} | {:error, term()}
  def token(options), do: :quorate.token(Options.to_map(options))

  @doc """
  Runs a fun or `{module, function, args}`, but only if a majority of the members responds first.

  The function runs in a new process, and is not stopped if the majority is lost while it runs.
  The returned token can fence its effects.

  Options: `:node`, where it runs (default: this node); `:required`, as in `token/1`; `:timeout`.
  A number in their place is `:required`, and `nil` stands for no options.
  Errors: `{:exception, kind, reason}` if the function fails. After `:timeout` the function may
  have run, or may still be running.

      iex> {:ok, 3, token} = Quorate.QuorumManager.execute_with_quorum(fn -> 1 + 2 end)
      iex> {:ok, now} = Quorate.QuorumManager.token()
      iex> now >= token
      true
      iex> {:ok, here, _} = Quorate.QuorumManager.execute_with_quorum({Kernel, :node, []})
      iex> here == node()
      true
      iex> Quorate.QuorumManager.execute_with_quorum(fn -> exit(:no) end)
      {:error, {:exception, :exit, :no}}
      iex> Quorate.QuorumManager.execute_with_quorum(fn -> 1 end, required: 3)
      {:error, {:too_few_members, 1}}
  """
  @spec execute_with_quorum(mfa_or_fun, Quorate.options() | pos_integer() | nil) ::
          {:ok, term(), non_neg_integer()} | {:error, term()}
        when mfa_or_fun: {module(), atom(), [term()]} | (() -> term())
  def execute_with_quorum(work, options \\ %{})

  def execute_with_quorum(work, required) when is_integer(required) or is_nil(required),
    do: :quorate.execute_with_quorum(work, required)

  def execute_with_quorum(work, options),
    do: :quorate.execute_with_quorum(work, Options.to_map(options))

  @doc """
  Takes the lock of an id, and returns its epoch with the last saved `:state`, if there is one.

  The lock lasts `:waited` + `:ttl` milliseconds from the moment this call was made, and
  `renew_lock/3` extends it. Unlike `Quorate.with_lock/3`, nothing stops a holder whose time is over.

  Options: `:ttl`, from 1,000 to 60,000 ms (10,000); `:wait`, how long to queue for the lock (0 ms),
  which is added to the default `:timeout`; `:ephemeral`, for a lock without a state that leaves no
  record; `:holder`, any term for display (this node); `:rf`; `:timeout`.
  Errors: `{:locked, %{epoch: epoch, holder: holder}}`, `:already_exists` (the
  id of a sandbox), `:state_lost`, `:too_many_locks`, `:unsupported`. After `:timeout`, the lock may
  be held for nobody until its `:ttl` ends.

      iex> alias Quorate.{QuorumManager, StateReplicator}
      iex> {:ok, %{epoch: epoch}} = QuorumManager.acquire_lock("billing", holder: :ann)
      iex> {:ok, _} = StateReplicator.replicate_state("billing", epoch, 41, seq: 1)
      iex> {:error, {:locked, %{holder: :ann}}} = QuorumManager.acquire_lock("billing")
      iex> :ok = QuorumManager.renew_lock("billing", epoch)
      iex> :ok = QuorumManager.release_lock("billing", epoch)
      iex> :ok = QuorumManager.await_unlock("billing", epoch)
      iex> {:ok, %{epoch: next, state: 41}} = QuorumManager.acquire_lock("billing")
      iex> :ok = QuorumManager.release_lock("billing", next)
      iex> Quorate.stop_sandbox("billing")
      :ok
  """
  @spec acquire_lock(Quorate.id(), Quorate.options()) ::
          {:ok, :quorate.lock()} | {:error, Quorate.reason()}
  def acquire_lock(id, options \\ %{}) do
    with :ok <- Options.check_id(id), do: :quorate.acquire_lock(id, Options.of_lock(options))
  end

  @doc """
  Extends a lock to its `:ttl` from the moment this call was made. After `{:error, :expired}` the
  holder must stop acting; after other errors it still has its earlier time. Option: `:timeout`.
  """
  @spec renew_lock(Quorate.id(), Quorate.epoch(), Quorate.options()) ::
          :ok | {:error, Quorate.reason()}
  def renew_lock(id, epoch, options \\ %{}) do
    with :ok <- Options.check_id(id), do: :quorate.renew_lock(id, epoch, Options.to_map(options))
  end

  @doc """
  Ends the lock of this epoch, and keeps its state. Returns `:ok` even if that lock has ended
  already. Option: `:timeout`.
  """
  @spec release_lock(Quorate.id(), Quorate.epoch(), Quorate.options()) ::
          :ok | {:error, Quorate.reason()}
  def release_lock(id, epoch, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.release_lock(id, epoch, Options.to_map(options))
  end

  @doc """
  Waits until the lock of this epoch has been released, or has expired. Option: `:timeout`, an hour
  by default.
  """
  @spec await_unlock(Quorate.id(), Quorate.epoch(), Quorate.options()) ::
          :ok | {:error, Quorate.reason()}
  def await_unlock(id, epoch, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.await_unlock(id, epoch, Options.to_map(options))
  end

  @doc """
  Lists the ids that have a lock, or a state without an owner, sorted by id. Options: `:limit`,
  `:after`, `:prefix`, `:consistency`, `:timeout`.
  """
  @spec locks(Quorate.options()) :: [:quorate.lock_info()] | {:error, Quorate.reason()}
  def locks(options \\ %{}), do: :quorate.locks(Options.to_map(options))

  @doc "Returns one row of `locks/1`, by a linearizable read."
  @spec lock_info(Quorate.id()) :: {:ok, :quorate.lock_info()} | {:error, Quorate.reason()}
  def lock_info(id) do
    with :ok <- Options.check_id(id), do: :quorate.lock_info(id)
  end
end
