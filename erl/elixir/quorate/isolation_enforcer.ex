# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.IsolationEnforcer do
  @moduledoc """
  Lists [violations](violations.md): what sandboxes were denied, and the budgets that they exceeded.

  The same functions as `isolation_enforcer` on a member.
  """

  @typedoc "See `t::quorate.violation/0`."
  @type violation :: :quorate.violation()

  @doc """
  Returns the violations of all sandboxes, the newest first.

      iex> is_list(Quorate.IsolationEnforcer.violations())
      true
  """
  @spec violations() :: [violation()] | {:error, Quorate.reason()}
  defdelegate violations(), to: :quorate

  @doc """
  Returns the violations of a sandbox, the newest first, also after it has stopped.

      iex> Quorate.IsolationEnforcer.violations("no such id")
      []
  """
  @spec violations(Quorate.id()) :: [violation()] | {:error, Quorate.reason()}
  def violations(id), do: with(:ok <- Quorate.Options.check_id(id), do: :quorate.violations(id))
end
