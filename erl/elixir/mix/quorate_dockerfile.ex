# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Quorate.Dockerfile do
  @moduledoc false
  # Finds out whether a stage of a Dockerfile has Debian's packages.

  @debian ~r/\b(debian|ubuntu|bullseye|bookworm|trixie|jammy|noble)\b|^(elixir|erlang)(:|$)/

  @doc """
  Returns the image of the last stage in this text, and whether that stage is known to have
  `apt-get`: by the name of its image, or because it runs that command.
  """
  @spec last_stage(String.t()) :: {image :: String.t(), has_apt? :: boolean()}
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
      {_, []} -> {"", false}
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
    has_apt? = image =~ @debian and not (image =~ ~r/alpine|distroless|\$/)
    {_, stage} = List.keyfind(stages, image, 0, {image, {image, has_apt?}})
    {arguments, [{String.downcase(Enum.at(words, 2, "")), stage} | stages]}
  end

  defp read("RUN", words, {arguments, [{name, {image, has_apt?}} | earlier]}),
    do: {arguments, [{name, {image, has_apt? or "apt-get" in words}} | earlier]}

  defp read(_, _, seen), do: seen

  defp expand(word, arguments) do
    Regex.replace(~r/\$\{?(\w+)\}?/, String.replace(word, ["\"", "'"], ""), fn whole, name ->
      Map.get(arguments, name, whole)
    end)
  end
end
