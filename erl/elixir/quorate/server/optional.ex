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

  @optional_callbacks dump: 2
end
