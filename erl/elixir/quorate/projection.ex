# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Projection do
  @moduledoc """
  The callback of a `Quorate.Server` with the option `project: true`, which adds this behaviour. See
  [Projections](projections.md).
  """

  @doc """
  Writes the newest view into a table of the application, at least once.
  It runs in a process of its own. Versions sort in the order of the writes.
  """
  @callback project(key :: String.t(), {:changed, term()} | :deleted, version :: String.t()) ::
              :ok
end
