# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Projection.Text do
  @moduledoc false
  # Adapts the strings of a row to their columns. A value that the database refuses would keep the
  # row from ever being updated, and users can type any bytes.

  @replacement "\uFFFD"
  @text_types ~w(text character citext json)

  @doc "Whether the arguments have a string that only some column types of PostgreSQL take as it is."
  @spec needs_types?(String.t() | module(), String.t(), term()) :: boolean()
  def needs_types?(table, key, change) do
    strings = strings(change)

    Enum.any?([key | strings], &(not String.valid?(&1) or String.contains?(&1, <<0>>))) or
      (is_binary(table) and Enum.any?(strings, &(uuid(&1) != &1)))
  end

  @doc "Adapts the columns to their SQL types."
  @spec for_postgres([{String.t(), term()}], %{String.t() => String.t()}) :: [
          {String.t(), term()}
        ]
  def for_postgres(columns, types) do
    for {name, value} <- columns do
      type = Map.get(types, name, "text")

      cond do
        String.starts_with?(type, "uuid") -> {name, map(value, &uuid/1)}
        not String.starts_with?(type, @text_types) -> {name, value}
        # With the byte in hexadecimal, different keys keep different rows.
        name == "key" -> {name, without(value, [<<0>>], &(@replacement <> Base.encode16(&1)))}
        true -> {name, without(value, [<<0>>], fn _ -> @replacement end)}
      end
    end
  end

  @doc "Replaces the invalid UTF-8 in all strings of a term."
  @spec valid(term()) :: term()
  def valid(term), do: without(term, [], fn _ -> @replacement end)

  defp without(term, refused, replace) do
    map(term, fn text ->
      if String.valid?(text) and not Enum.any?(refused, &String.contains?(text, &1)) do
        text
      else
        for point <- String.codepoints(text), into: "" do
          if String.valid?(point) and point not in refused, do: point, else: replace.(point)
        end
      end
    end)
  end

  # The driver takes a UUID only as its 16 bytes.
  defp uuid(
         <<a::8-bytes, ?-, b::4-bytes, ?-, c::4-bytes, ?-, d::4-bytes, ?-, e::12-bytes>> = text
       ) do
    case Base.decode16(a <> b <> c <> d <> e, case: :mixed) do
      {:ok, bytes} -> bytes
      :error -> text
    end
  end

  defp uuid(text), do: text

  defp map(text, fun) when is_binary(text), do: fun.(text)
  defp map([head | tail], fun), do: [map(head, fun) | map(tail, fun)]

  defp map(%{} = map, fun),
    do: Map.new(Map.to_list(map), fn {key, value} -> {map(key, fun), map(value, fun)} end)

  defp map(other, _fun), do: other

  defp strings(text) when is_binary(text), do: [text]
  defp strings([head | tail]), do: strings(head) ++ strings(tail)
  defp strings({key, value}), do: strings([key, value])
  defp strings(%{} = map), do: strings(Map.to_list(map))
  defp strings(_other), do: []
end
