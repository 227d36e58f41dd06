# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Dashboard.JSON do
  @moduledoc false
  # Encodes as the members do. OTP has a JSON encoder only since release 27.

  @spec encode(term()) :: iodata()
  def encode(none) when none in [nil, :undefined], do: "null"
  def encode(value) when is_boolean(value) or is_number(value), do: to_string(value)
  def encode(atom) when is_atom(atom), do: encode(Atom.to_string(atom))
  def encode({:json, encoded}), do: encoded
  def encode(list) when is_list(list), do: [?[, Enum.map_intersperse(list, ?,, &encode/1), ?]]
  def encode(%{} = map), do: [?{, Enum.map_intersperse(map, ?,, &pair/1), ?}]

  def encode(bytes) when is_binary(bytes) do
    text = if String.valid?(bytes), do: bytes, else: :unicode.characters_to_binary(bytes, :latin1)
    [?", for(<<byte <- text>>, into: "", do: escape(byte)), ?"]
  end

  defp pair({key, value}), do: [encode(key), ?:, encode(value)]

  defp escape(byte) when byte < 32 or byte in [?", ?\\], do: "\\u00" <> Base.encode16(<<byte>>)
  defp escape(byte), do: <<byte>>
end
