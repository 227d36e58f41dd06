# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.View do
  @moduledoc """
  The optional `view/1` of a `Quorate.Server`; see [Subscriptions and reads](subscriptions.md).

  A server only defines the function. It gets this behaviour if it marks the function with `@impl`,
  so a module with a `view/1` for another purpose compiles without a warning.
  """

  @doc """
  Returns what subscribers, readers and projections get; by default the whole state.

  It also runs outside of the server, so it may depend only on what `c:Quorate.Server.save/1` keeps.
  """
  @callback view(Quorate.Server.state()) :: term()
end
