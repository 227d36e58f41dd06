# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.StateCheckpointer do
  @moduledoc """
  Schedules and takes checkpoints: Quorate reads the state of a sandbox's processes, and saves it.

  A member offers the same functions in its module `state_checkpointer`.

      iex> {:ok, _} = Quorate.create_sandbox("frank", {MyApp.Counter, 0})
      iex> Quorate.StateCheckpointer.checkpoint_now("frank")
      {:error, {:badarg, :no_checkpoint}}
      iex> Quorate.StateCheckpointer.schedule_checkpoints("frank", interval: 60_000)
      :ok
      iex> Quorate.StateCheckpointer.checkpoint_now("frank")
      :ok
      iex> {:ok, _state, _version} = Quorate.recover_state("frank")
      iex> Quorate.stop_sandbox("frank")
      :ok
  """

  alias Quorate.Options

  @doc """
  Turns on the periodic checkpoints of a sandbox, or changes them, while it keeps running.

  The options replace the earlier ones:

    * `:interval` - milliseconds between checkpoints; 30,000 by default.
    * `:callback` - `{module, function}`, which gets the sandbox's pid and returns the state to
      save. By default the state of the process, or of all children of a supervisor.

  `:manual` turns them off for a sandbox that saves every change itself. The sandbox's own pid
  stands for the default options.

  Reading and writing a checkpoint each time out after 5 s, and each timeout doubles the limit, up
  to 80 s. If a checkpoint fails, the previous state remains and `quorate health` reports the
  failure.
  """
  @spec schedule_checkpoints(Quorate.id(), Quorate.options() | :manual | pid()) ::
          :ok | {:error, Quorate.reason()}
  def schedule_checkpoints(id, options \\ %{})

  def schedule_checkpoints(id, pid) when is_pid(pid) do
    with :ok <- Options.check_id(id), do: :quorate.schedule_checkpoints(id, pid)
  end

  def schedule_checkpoints(id, options), do: Quorate.change_sandbox(id, checkpoint: options)

  @doc """
  Takes a checkpoint now. `:ok` means that a majority of the replicas has a state with all calls
  that the sandbox had answered before. Option: `:timeout`.

  A sandbox's own servers can't call this function; they use `Quorate.replicate_state/1`.
  """
  @spec checkpoint_now(Quorate.id(), Quorate.options()) :: :ok | {:error, Quorate.reason()}
  def checkpoint_now(id, options \\ %{}) do
    with :ok <- Options.check_id(id),
         do: :quorate.checkpoint_now(id, Options.to_map(options))
  end
end
