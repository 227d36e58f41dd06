# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Server.Optional do
  @moduledoc """
  The callbacks of a `Quorate.Server` that run only with their option.

  A server gets this behaviour if it marks one of them with `@impl`, so a module can have functions
  of these names for other purposes.
  """

  @doc """
  With the option `:save_as`: returns the state in the shape of that older `vsn`, which is stored.
  See [the guide](changing-servers.md#a-new-shape-of-the-state).

  Each write passes the result to `c:Quorate.Server.load/2`, and fails with
  `{:not_saved, :lossy_dump}` unless that restores all that `c:Quorate.Server.save/1` keeps. So
  neither function may read the clock or draw random numbers. A state that is already saved under a
  higher `vsn` is never dumped.
  """
  @callback dump(save_as :: non_neg_integer(), Quorate.Server.state()) :: term()

  @doc """
  With the option `handle_delete: true`: returns the last actions of a server, such as messages that
  release what it has reserved. They are saved with the deletion, and can't be jobs, tasks or timers.

  The reason is `:request` for `Quorate.Server.delete/2` and `Quorate.Server.update_all/3`, and
  `:idle` for `:delete_after`. If the callback raises, or the outbox is full, the state stays: the
  request fails, and `:delete_after` tries again like a timer. `force: true` and
  `delete_waits_for: :nothing` delete regardless.

  It doesn't run for a key without a saved state, when another callback returns `:delete`, for
  `quorate sandbox delete` and `erase`, or when an isolated server is too slow to answer a request.
  """
  @callback handle_delete(:request | :idle, Quorate.Server.state()) :: [Quorate.Server.action()]

  @optional_callbacks dump: 2, handle_delete: 2
end
