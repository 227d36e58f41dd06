# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.History do
  @moduledoc """
  The earlier states of a sandbox that has the option `:history`; see [the guide](history.md).
  `Quorate.Server` has the same functions for servers.

      iex> {:ok, _} = Quorate.create_sandbox("hanna", {MyApp.Counter, 0}, history: true)
      iex> for _ <- 1..3, do: Quorate.call("hanna", :next)
      [ok: 1, ok: 2, ok: 3]
      iex> {:ok, [_third, _second, first]} = Quorate.History.versions("hanna")
      iex> {:ok, 1, %{exact: true}} = Quorate.History.state_at("hanna", first)
      iex> {:ok, _sandbox} = Quorate.History.revert("hanna", first)
      iex> Quorate.call("hanna", :next)
      {:ok, 2}
      iex> Quorate.stop_sandbox("hanna")
      :ok

  Each function has the option `:timeout`, and the errors `:not_found` and
  `{:badarg, :no_history}`.
  """
  alias Quorate.Options

  @typedoc """
  A kept version. `:time` is Unix time in milliseconds, `:size` is 0 for a deleted state, and
  `:after_gap` says that the versions just before this one were dropped.
  """
  @type version :: :quorate.state_version()
  @typedoc "A version, a time, `:previous` or `:latest`."
  @type at :: :quorate.at() | DateTime.t()

  @doc """
  Lists the kept versions, newest first, without waking the sandbox. To count states by `:vsn`, see
  `Quorate.Server.versions/1`.
  """
  @spec versions(Quorate.id(), Quorate.options()) ::
          {:ok, [version()]} | {:error, Quorate.reason()}
  def versions(id, options \\ []) do
    with :ok <- Options.check_id(id), do: :quorate.state_history(id, Options.to_map(options))
  end

  @doc """
  Returns the state at a version or a time. If that state may have been dropped, this is the last
  kept state before it, with `exact: false`.
  """
  @spec state_at(Quorate.id(), at(), Quorate.options()) ::
          {:ok, term(), version()} | {:error, Quorate.reason()}
  def state_at(id, at, options \\ []) do
    with :ok <- Options.check_id(id), do: :quorate.state_at(id, at, Options.to_map(options))
  end

  @doc """
  Restarts a sandbox with an earlier state and the timers of that state. This is a new version, so
  it can be undone. A version that was dropped is refused with `{:thinned, nearest}`. So is a time
  whose version may have been dropped; `exact: false` takes the last kept state before it instead.
  A time in the future is refused.

  The jobs and messages that overdue timers start are [held](job-lifecycle.md#overdue-timers), and
  so are a tree's overdue timers themselves. `hold_timers: false` lets them run.
  """
  @spec revert(Quorate.id(), at(), Quorate.options()) ::
          {:ok, Quorate.sandbox()} | {:error, Quorate.reason()}
  def revert(id, at, options \\ []) do
    with :ok <- Options.check_id(id), do: :quorate.revert_state(id, at, Options.to_map(options))
  end
end
