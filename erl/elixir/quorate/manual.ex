# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Manual do
  @moduledoc false
  # The tables of callbacks, actions, options and errors are those of the manual. Module docs
  # take them from there at compile time; packaging/doc_chunks.escript does the same for Erlang.

  @page Path.expand("../../../docs/guides/server-api.md", __DIR__)
  @external_resource @page
  # The package has the manual. A copy of the sources without it must compile too.
  @text if File.exists?(@page), do: File.read!(@page)

  @doc "Returns the text below a heading such as `## Errors`, up to the next heading of its level."
  @spec section(String.t()) :: String.t()
  def section(heading), do: section(@text, heading)

  @doc false
  @spec section(String.t() | nil, String.t()) :: String.t()
  def section(nil, _heading), do: "See [the manual](server-api.md)."

  def section(page, heading) do
    [marks, _title] = String.split(heading, " ", parts: 2)
    [_, rest] = String.split(page, "\n#{heading}\n")

    rest
    |> String.split(["\n## ", "\n#{marks} "])
    |> hd()
    |> String.replace(~r/^<!-- .* -->\n/m, "")
    # On HexDocs all pages are in one folder.
    |> String.replace(~r"\]\((\.\./[a-z/]*/|\.\./)", "](")
    |> String.trim()
  end
end
