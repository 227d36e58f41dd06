# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Tape do
  @moduledoc """
  An append-only value for the state of a `Quorate.Server`, such as a transcript or a ledger. In a
  field of a state that is a map or a struct, an append costs the same at any size. See [the
  guide](tapes.md).

      iex> tape = Tape.append(Tape.new([:a, :b]), [:c, :d])
      iex> Enum.to_list(Tape.last(tape, 2))
      [:c, :d]
      iex> {:ok, page} = Tape.read(tape, limit: 3)
      iex> tape |> Tape.trim(Tape.bookmark(page)) |> Tape.to_list()
      [:d]

  All functions are pure. Elements are stored encoded, so `c:Quorate.Server.load/2` doesn't convert
  them: keep the clauses for their old forms. Structs get their new fields, but follow a renamed
  module only in `Quorate.Server.read/3`, so prefer plain maps.
  """

  defstruct count: 0, bytes: 0, bookmark: {0, 0}, blocks: []

  @typedoc "Its fields are private."
  @type t :: :quorate_tape.tape()
  @typedoc "See `Quorate.Tape.Excerpt`."
  @type excerpt :: :quorate_tape.excerpt()
  @typedoc """
  `{position, checksum}`. Positions count from 1, and survive a trim. The checksum covers all
  elements up to that position, so a bookmark doesn't fit a tape that has other elements there, as
  after a revert, a restore or a deletion.
  """
  @type bookmark :: :quorate_tape.bookmark()

  @doc "Returns a tape with these elements."
  @spec new([term()]) :: t()
  def new(elements \\ []), do: append(:quorate_tape.new(), elements)

  @doc "Adds a list of elements at the end."
  @spec append(t(), [term()]) :: t()
  def append(%__MODULE__{} = tape, elements) when is_list(elements),
    do: :quorate_tape.append(tape, elements)

  @doc """
  Drops the oldest elements: all but this many, or those up to a bookmark. A bookmark that doesn't
  fit drops nothing. Earlier versions in a history or a backup keep the elements.
  """
  @spec trim(t(), non_neg_integer() | bookmark()) :: t()
  defdelegate trim(tape, keep), to: :quorate_tape

  @doc "Returns the number of elements, without those that were trimmed."
  @spec count(t() | excerpt()) :: non_neg_integer()
  defdelegate count(tape), to: :quorate_tape

  @doc "Returns the bookmark of the end of a tape or an excerpt."
  @spec bookmark(t() | excerpt()) :: bookmark()
  defdelegate bookmark(tape), to: :quorate_tape

  @doc "Returns at most this many of the newest elements, oldest first."
  @spec last(t(), non_neg_integer()) :: excerpt()
  defdelegate last(tape, count), to: :quorate_tape

  @doc """
  Returns a range of elements, by default the oldest.

    * `:limit` - at most this many; 100 by default.
    * `:after` - begins after this bookmark or position. The error `{:trimmed, first}` says that the
      tape now begins at the later position `first`, and `:reset` that the bookmark doesn't fit.
    * `:before` - ends before this bookmark or position. Without `:after`, it pages backwards.
  """
  @spec read(t(), keyword()) :: {:ok, excerpt()} | {:error, {:trimmed, pos_integer()} | :reset}
  def read(tape, options \\ []) do
    with {:error, {:badarg, what}} <- :quorate_tape.read(tape, options),
         do: raise(ArgumentError, Quorate.Error.bad_argument(what))
  end

  @doc "Decodes all elements, oldest first."
  @spec to_list(t() | excerpt()) :: [term()]
  defdelegate to_list(tape), to: :quorate_tape

  @doc "Returns each element of an excerpt with its bookmark."
  @spec with_bookmarks(excerpt()) :: [{term(), bookmark()}]
  defdelegate with_bookmarks(excerpt), to: :quorate_tape

  @doc """
  Returns the part of an excerpt that follows a bookmark, for a subscriber that keeps a copy.

    * `{:ok, excerpt}` - the new elements, maybe none.
    * `:gap` - the excerpt begins after the bookmark, or ends before it, like a notice that a read
      has overtaken. Call `Quorate.Server.read/3` with `after: bookmark`.
    * `:reset` - the bookmark doesn't fit this tape. Drop the copy, and begin again.
  """
  @spec since(excerpt(), bookmark()) :: {:ok, excerpt()} | :gap | :reset
  defdelegate since(excerpt, bookmark), to: :quorate_tape

  defimpl Inspect do
    @moduledoc false
    def inspect(tape, _options), do: "#Quorate.Tape<count: #{tape.count}, bytes: #{tape.bytes}>"
  end
end
