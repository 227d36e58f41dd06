# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Tape.Excerpt do
  @moduledoc """
  Consecutive elements of a `Quorate.Tape`, for a view or a reply. It is an `Enumerable` of these
  elements, and knows their bookmarks. Its fields are private.
  """

  defstruct first: 1, start: {0, 0}, elements: [], sums: <<>>

  defimpl Enumerable do
    @moduledoc false
    def count(excerpt), do: {:ok, Quorate.Tape.count(excerpt)}
    def member?(excerpt, element), do: {:ok, :lists.member(element, excerpt.elements)}
    def slice(_excerpt), do: {:error, __MODULE__}
    def reduce(excerpt, acc, fun), do: Enumerable.reduce(excerpt.elements, acc, fun)
  end

  defimpl Inspect do
    @moduledoc false
    def inspect(%{elements: elements}, options) do
      list = Inspect.Algebra.to_doc(elements, options)
      Inspect.Algebra.concat(["#Quorate.Tape.Excerpt<", list, ">"])
    end
  end
end
