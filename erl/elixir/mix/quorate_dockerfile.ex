# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Quorate.Dockerfile do
  @moduledoc false
  # Finds out whether a stage of a Dockerfile has Debian's packages.

  @debian ~r/\b(debian|ubuntu|bullseye|bookworm|trixie|jammy|noble)\b|^(elixir|erlang)(:|$)/
  @others ~r/alpine|distroless|wolfi|chainguard|fedora|centos|rocky|suse|linux:|\bubi\d|^scratch$/

  @doc """
  Returns the image of the last stage in this text, and whether that stage has `apt-get`, by the
  name of its image or the package manager that it runs.
  """
  @spec last_stage(String.t()) :: {image :: String.t(), apt :: :yes | :no | :unknown}
  def last_stage(text) do
    text
    |> String.replace(~r/^[ \t]*#.*\n?/m, "")
    |> String.replace(~r/\\[ \t]*\n/, " ")
    |> String.split("\n")
    |> Enum.map(&String.split/1)
    |> Enum.reduce({%{}, []}, fn
      [instruction | words], seen -> read(String.upcase(instruction), words, seen)
      [], seen -> seen
    end)
    |> case do
      {_, [{_, stage} | _]} -> stage
      {_, []} -> {"", :unknown}
    end
  end

  # Only the arguments before the first stage apply to FROM.
  defp read("ARG", words, {arguments, []}) do
    pairs =
      for word <- words, [name, value] <- [String.split(word, "=", parts: 2)], do: {name, value}

    {Enum.into(pairs, arguments, fn {name, value} -> {name, expand(value, arguments)} end), []}
  end

  defp read("FROM", words, {arguments, stages}) do
    words = Enum.reject(words, &String.starts_with?(&1, "--"))
    image = words |> Enum.at(0, "") |> expand(arguments) |> String.downcase()
    {_, stage} = List.keyfind(stages, image, 0, {image, {image, by_name(image)}})
    {arguments, [{String.downcase(Enum.at(words, 2, "")), stage} | stages]}
  end

  defp read("RUN", words, {arguments, [{name, {image, :unknown}} | earlier]}),
    do: {arguments, [{name, {image, by_command(words)}} | earlier]}

  defp read(_, _, seen), do: seen

  defp by_name(image) do
    cond do
      image =~ @others -> :no
      image =~ @debian and not String.contains?(image, "$") -> :yes
      true -> :unknown
    end
  end

  defp by_command(words) do
    cond do
      "apt-get" in words -> :yes
      Enum.any?(words, &(&1 in ~w(apk dnf microdnf yum zypper pacman))) -> :no
      true -> :unknown
    end
  end

  defp expand(word, arguments) do
    Regex.replace(~r/\$\{?(\w+)\}?/, String.replace(word, ["\"", "'"], ""), fn whole, name ->
      Map.get(arguments, name, whole)
    end)
  end
end
