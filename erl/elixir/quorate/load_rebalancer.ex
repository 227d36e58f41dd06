# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LoadRebalancer do
  @moduledoc """
  Rebalances the load of the workers by moving sandboxes.

  A member offers the same functions in its module `load_rebalancer`.
  """

  @doc """
  Returns whether a move would even out the declared or measured load of the workers, or
  rebalancing is in progress.

      iex> Quorate.LoadRebalancer.needs_rebalancing()
      false
  """
  @spec needs_rebalancing() :: boolean() | {:error, Quorate.reason()}
  defdelegate needs_rebalancing(), to: :quorate

  @doc """
  Starts rebalancing, and does not wait for it.

  Unlike automatic rebalancing it also moves sandboxes without checkpoints, which restart with
  their last saved state. Pinned sandboxes stay. Measured load moves only sandboxes that keep
  their state.

      iex> Quorate.LoadRebalancer.rebalance_cluster()
      :ok
  """
  @spec rebalance_cluster() :: :ok | {:error, Quorate.reason()}
  defdelegate rebalance_cluster(), to: :quorate

  @doc """
  Returns the moves that `rebalance_cluster/0` would make, each with its `:reason`, without moving
  anything.

  Options: `:limit` (1,000 moves) and `:timeout`. You may delete entries from `:moves` before you
  pass the plan to `execute/2`.

  The reasons are:

    * `:resources`, `:count` - the sandbox evens out the declared resources, or the number of
      sandboxes.
    * `:cpu`, `:memory` - the sandbox uses much of that on a hot worker.
    * `:hot_worker` - the sandbox leaves a worker that something else keeps hot; this never happens
      automatically.

  While resources or counts need rebalancing, a plan shows only those moves, because they change the
  measured load.

  ## Examples

      iex> {:ok, %{moves: []}} = Quorate.LoadRebalancer.plan()
  """
  @spec plan(Quorate.options()) :: {:ok, :quorate.plan()} | {:error, Quorate.reason()}
  defdelegate plan(options \\ %{}), to: :quorate, as: :plan_moves

  @doc """
  Executes a plan, and returns when it has finished, or after `:timeout` (60,000 ms).

  The result lists sandboxes that were stopped or changed their owner since the plan as
  `:outdated`, and sandboxes that could not move as `:left`: there was no capacity, or their final
  state couldn't be saved. A plan survives a change of leader; `abort/1` cancels it.

      iex> {:ok, plan} = Quorate.LoadRebalancer.plan()
      iex> {:ok, %{end: :done, moved: 0}} = Quorate.LoadRebalancer.execute(plan)
  """
  @spec execute(:quorate.plan(), Quorate.options()) ::
          {:ok, :quorate.plan_result()} | {:error, Quorate.reason()}
  defdelegate execute(plan, options \\ %{}), to: :quorate, as: :execute_plan

  @doc """
  Aborts a running plan, so that it starts no further moves. Errors: `:not_found`.

      iex> {:ok, plan} = Quorate.LoadRebalancer.plan()
      iex> Quorate.LoadRebalancer.abort(plan)
      {:error, :not_found}
  """
  @spec abort(:quorate.plan()) :: :ok | {:error, Quorate.reason()}
  defdelegate abort(plan), to: :quorate, as: :abort_plan

  @doc """
  Pauses rebalancing and running plans for `period` milliseconds, at most 7 days.

  Manual moves and drains still work.

      iex> Quorate.LoadRebalancer.pause(60_000)
      :ok
      iex> Quorate.LoadRebalancer.resume()
      :ok
  """
  @spec pause(pos_integer()) :: :ok | {:error, Quorate.reason()}
  defdelegate pause(period), to: :quorate, as: :pause_moves

  @doc "Resumes rebalancing after `pause/1`."
  @spec resume() :: :ok | {:error, Quorate.reason()}
  defdelegate resume(), to: :quorate, as: :resume_moves
end
