# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.HealthChecker do
  @moduledoc """
  Lists the cluster's problems, when they began, and how to fix them.

  The same functions as `health_checker` on a member.
  """

  @doc """
  Returns the problems in the cluster, as seen by the connected member.

      iex> %{verdict: verdict} = Quorate.HealthChecker.perform_health_check()
      iex> verdict in [:ok, :warning, :critical]
      true
  """
  @spec perform_health_check() :: map() | {:error, Quorate.reason()}
  defdelegate perform_health_check(), to: :quorate

  @doc """
  Returns the problems of the connected member only.

      iex> %{findings: findings} = Quorate.HealthChecker.node_health_check()
      iex> Enum.filter(findings, &(&1.severity == :critical))
      []
  """
  @spec node_health_check() :: map() | {:error, Quorate.reason()}
  defdelegate node_health_check(), to: :quorate
end
