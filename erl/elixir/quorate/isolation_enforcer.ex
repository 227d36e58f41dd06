# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.IsolationEnforcer do
  @moduledoc """
  [Isolates](isolation.md) sandboxes, and lists [violations](budgets.md#violations): what
  sandboxes were denied, and the budgets that they exceeded.

  The functions of `isolation_enforcer` on a member, and those for the code on both sides of the
  boundary.
  """

  @typedoc "See `t::quorate.violation/0`."
  @type violation :: :quorate.violation()

  @typedoc "A map or a keyword list; see `t::quorate.policy/0`."
  @type policy :: :quorate.policy()

  @doc """
  Isolates an existing sandbox by restarting it with its state, and returns once it runs under the
  policy, or sleeps. The policy [stays with the id](isolation.md#enforced-policies).
  Replacing a policy needs the right to manage.

      iex> Quorate.IsolationEnforcer.enforce_sandbox_isolation("cart", read: ["/etc/../root"])
      {:error, {:badarg, {:isolation, {:read, "/etc/../root contains .."}}}}
  """
  @spec enforce_sandbox_isolation(Quorate.id(), policy()) :: :ok | {:error, Quorate.reason()}
  def enforce_sandbox_isolation(id, policy) do
    with :ok <- Quorate.Options.check_id(id), do: :quorate.enforce_sandbox_isolation(id, policy)
  end

  @doc """
  Returns the policies that are enforced, in the order of their ids.

  The records are limited to 512 KiB in total, which any client can fill.

  A path or host name stays allowed if both the record and a new policy cover it. An address or
  function needs an identical entry in both. A cut-off worker can start an `available` sandbox under
  a recorded id, though the members never accept it.

      iex> Quorate.IsolationEnforcer.enforced_policies()
      []
  """
  @spec enforced_policies() :: [:quorate.enforced_policy()] | {:error, Quorate.reason()}
  def enforced_policies, do: :quorate.enforced_policies()

  @doc """
  Removes the record of an enforced policy, which needs the right to manage. A sandbox that exists
  stays isolated.

      iex> Quorate.IsolationEnforcer.remove_enforced_policy("no such id")
      {:error, :not_found}
  """
  @spec remove_enforced_policy(Quorate.id()) :: :ok | {:error, Quorate.reason()}
  def remove_enforced_policy(id) do
    with :ok <- Quorate.Options.check_id(id), do: :quorate.remove_enforced_policy(id)
  end

  @doc """
  Returns the policy of a sandbox with all defaults under `:isolation`, and while it runs what
  enforces the policy under `:enforcement`. The rest explains its placement.
  """
  @spec explain(Quorate.id()) :: {:ok, map()} | {:error, Quorate.reason()}
  def explain(id), do: with(:ok <- Quorate.Options.check_id(id), do: :quorate.explain(id))

  @doc """
  Calls a function of the policy from inside an isolated sandbox; see `:quorate.call_function/3`.

  A sandbox can run 16 functions at a time; further calls return `{:error, :busy}`. The isolated
  code chooses the timeout (5 s by default, at most an hour). Exceptions could contain a secret, and
  reach the caller only as `{:error, :failed}`.

      iex> Quorate.IsolationEnforcer.call_function(:charge, 100)
      {:error, {:badarg, :not_isolated}}
  """
  @spec call_function(atom(), term(), timeout()) :: {:ok, term()} | {:error, term()}
  defdelegate call_function(name, argument, timeout \\ 5000), to: :quorate

  @doc """
  Decodes a state or a timer that an isolated sandbox has stored, unless it contains funs, pids or
  unknown atoms.

      iex> bytes = :erlang.term_to_binary(&System.halt/0)
      iex> Quorate.IsolationEnforcer.decode({:"$quorate_isolated", bytes})
      {:error, :function}
  """
  @spec decode(term()) :: {:ok, term()} | {:error, term()}
  defdelegate decode(stored), to: :quorate, as: :decode_isolated

  @doc """
  Returns the violations of all sandboxes, newest first.

  Each is a map with `sandbox`, `kind`, `object`, `count`, `worker`, and the times `first` and
  `last` in Unix milliseconds. Objects are truncated to 255 bytes, with unprintable bytes shown as
  `\\xNN`. The budget kinds are `:budget_memory`, `:budget_processes`, `:budget_messages` and
  `:budget_reductions`.

  An isolated sandbox has these further kinds, each with its object:

    * `:read`, `:write` - the path; `write` includes chmod, rename and removal.
    * `:exec` - the call or the program, for a new process or thread.
    * `:socket` - `tcp`, `udp`, `unix`, `raw`, `other`, or the call.
    * `:syscall` - the name of any other system call, such as `kill` or `ptrace`.
    * `:network` - the host and port.
    * `:function`, `:api` - the name that the policy lacks, the function of `quorate`,
      `send:MODULE`, or `limit:NAME`.
    * `:memory` - the limit.
    * `:channel` - the frame's defect; the VM restarts.
    * `:output` - `bytes dropped`, with their number as the count.

  ## Examples

      iex> is_list(Quorate.IsolationEnforcer.violations())
      true
  """
  @spec violations() :: [violation()] | {:error, Quorate.reason()}
  defdelegate violations(), to: :quorate

  @doc """
  Returns the violations of a sandbox, newest first, even after it has stopped.

      iex> Quorate.IsolationEnforcer.violations("no such id")
      []
  """
  @spec violations(Quorate.id()) :: [violation()] | {:error, Quorate.reason()}
  def violations(id), do: with(:ok <- Quorate.Options.check_id(id), do: :quorate.violations(id))
end
