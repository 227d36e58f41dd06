# SPDX-License-Identifier: Apache-2.0
# A file that a former owner cannot change (docs/fencing.md). Running it creates the directory cart.
#
# An owner may delete earlier owners' files; any that reappear are ignored. Two processes of one
# owner must not write concurrently, because they share a file name.
defmodule FencedFile do
  # An owner calls this first, and may repeat it. From then on nobody reads what former
  # owners write. The new owner takes over their last value.
  def claim(dir, epoch) do
    File.mkdir_p!(dir)
    unless epoch in epochs(dir), do: put(dir, epoch, "claim")

    case read(dir) do
      {:claimed, ^epoch} -> write(dir, epoch, last_value(dir))
      {:ok, ^epoch, _bytes} -> :ok
      {:claimed, newer} -> {:error, {:stale_epoch, newer}}
      {:ok, newer, _bytes} -> {:error, {:stale_epoch, newer}}
    end
  end

  # The epoch in the file's name is the fence. The check only informs a former owner.
  def write(dir, epoch, bytes) do
    put(dir, epoch, "value:" <> bytes)

    case epochs(dir) do
      [^epoch | _] -> :ok
      [newer | _] -> {:error, {:stale_epoch, newer}}
    end
  end

  def read(dir) do
    [epoch | _] = epochs(dir)

    case File.read!(path(dir, epoch)) do
      "value:" <> bytes -> {:ok, epoch, bytes}
      "claim" -> {:claimed, epoch}
    end
  end

  defp last_value(dir) do
    Enum.find_value(epochs(dir), "", fn epoch ->
      case File.read(path(dir, epoch)) do
        {:ok, "value:" <> bytes} -> bytes
        _claim_or_deleted -> nil
      end
    end)
  end

  # Atomic: the file is synced before it is renamed.
  defp put(dir, epoch, bytes) do
    draft = path(dir, epoch) <> ".draft"
    File.write!(draft, bytes, [:sync])
    File.rename!(draft, path(dir, epoch))
  end

  # The newest first.
  defp epochs(dir) do
    names = for name <- File.ls!(dir), Path.extname(name) == "", do: name
    names |> Enum.map(&String.to_integer/1) |> Enum.sort(:desc)
  end

  defp path(dir, epoch), do: Path.join(dir, Integer.to_string(epoch))
end

:ok = FencedFile.claim("cart", 41)
:ok = FencedFile.write("cart", 41, "apples")
:ok = FencedFile.claim("cart", 58)
:ok = FencedFile.claim("cart", 58)
FencedFile.read("cart")
# => {:ok, 58, "apples"}
:ok = FencedFile.write("cart", 58, "apples, pears")
FencedFile.write("cart", 41, "apples, plums")
# => {:error, {:stale_epoch, 58}}
FencedFile.read("cart")
# => {:ok, 58, "apples, pears"}
FencedFile.claim("cart", 41)
# => {:error, {:stale_epoch, 58}}
