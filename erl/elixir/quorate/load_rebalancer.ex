# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LoadRebalancer do
  @moduledoc """
  Moves sandboxes, so that the workers have an even load.

  The same functions as `load_rebalancer` on a member.
  """

  @doc """
  Returns whether the load of the workers is uneven, or about to become even.

      iex> Quorate.LoadRebalancer.needs_rebalancing()
      false
  """
  @spec needs_rebalancing() :: boolean() | {:error, Quorate.reason()}
  defdelegate needs_rebalancing(), to: :quorate

  @doc """
  Evens out the load now, also by sandboxes that don't move by themselves. Doesn't wait.

      iex> Quorate.LoadRebalancer.rebalance_cluster()
      :ok
  """
  @spec rebalance_cluster() :: :ok | {:error, Quorate.reason()}
  defdelegate rebalance_cluster(), to: :quorate

  @doc """
  Returns what `rebalance_cluster/0` would move, and moves nothing.

      iex> {:ok, %{moves: []}} = Quorate.LoadRebalancer.plan()
  """
  @spec plan(map()) :: {:ok, :quorate.plan()} | {:error, Quorate.reason()}
  defdelegate plan(options \\ %{}), to: :quorate, as: :plan_moves

  @doc """
  Carries out a plan, and returns when it has ended.

      iex> {:ok, plan} = Quorate.LoadRebalancer.plan()
      iex> {:ok, %{end: :done, moved: 0}} = Quorate.LoadRebalancer.execute(plan)
  """
  @spec execute(:quorate.plan(), map()) ::
          {:ok, :quorate.plan_result()} | {:error, Quorate.reason()}
  defdelegate execute(plan, options \\ %{}), to: :quorate, as: :execute_plan

  @doc """
  Ends a plan that is being carried out.

      iex> {:ok, plan} = Quorate.LoadRebalancer.plan()
      iex> Quorate.LoadRebalancer.abort(plan)
      {:error, :not_found}
  """
  @spec abort(:quorate.plan()) :: :ok | {:error, Quorate.reason()}
  defdelegate abort(plan), to: :quorate, as: :abort_plan

  @doc """
  For this time, in milliseconds, no sandbox moves for an even load.

      iex> Quorate.LoadRebalancer.pause(60_000)
      :ok
      iex> Quorate.LoadRebalancer.resume()
      :ok
  """
  @spec pause(pos_integer()) :: :ok | {:error, Quorate.reason()}
  defdelegate pause(period), to: :quorate, as: :pause_moves

  @doc "Ends a pause."
  @spec resume() :: :ok | {:error, Quorate.reason()}
  defdelegate resume(), to: :quorate, as: :resume_moves
end
