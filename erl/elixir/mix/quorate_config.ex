# SPDX-License-Identifier: Apache-2.0
defmodule Mix.Quorate.Config do
  @moduledoc false
  # Reads a project's configuration of Quorate from its syntax. Evaluating it would need
  # production's environment.

  @typedoc "A key with the syntax of its value, or a place whose keys only show at runtime."
  @type entry :: {:set, atom(), Macro.t()} | {:unknown, place :: String.t()}

  @doc "Returns what production's files set, including the keys of `:settings`."
  @spec production() :: [entry()]
  def production do
    paths = Path.wildcard("config/**/*.exs") -- ~w(config/dev.exs config/test.exs)
    Enum.flat_map(paths, &read(File.read!(&1), &1))
  end

  @spec read(String.t(), Path.t()) :: [entry()]
  def read(text, path) do
    case Code.string_to_quoted(text) do
      {:ok, code} -> entries(code, path)
      {:error, _} -> [{:unknown, path}]
    end
  end

  @spec values([entry()], [atom()]) :: [Macro.t()]
  def values(entries, keys), do: for({:set, key, value} <- entries, key in keys, do: value)

  defp entries({{:., _, [{:__aliases__, _, [:Config]}, :config]}, meta, arguments}, path),
    do: entries({:config, meta, arguments}, path)

  defp entries({:|>, _, [first, {call, meta, rest}]}, path) when is_list(rest),
    do: entries({call, meta, [first | rest]}, path)

  defp entries({:config, meta, [application | rest]}, path) do
    place = "#{path}:#{meta[:line]}"

    case {application, rest} do
      {:quorate, [pairs]} -> pairs(pairs, place)
      {:quorate, [key, value]} -> pairs([{key, value}], place)
      {other, _} when is_atom(other) -> []
      _ -> [{:unknown, place}]
    end
  end

  defp entries({form, _, [condition, [{:do, _} | _] = blocks]}, path)
       when form in [:if, :unless] do
    case in_production(condition) do
      :unknown -> entries(blocks, path)
      holds? -> entries(if(holds? == (form == :if), do: blocks[:do], else: blocks[:else]), path)
    end
  end

  defp entries({:case, _, [{:config_env, _, _}, [do: clauses]]}, path) when is_list(clauses) do
    clauses
    |> Enum.reject(&match?({:->, _, [[env], _]} when is_atom(env) and env != :prod, &1))
    |> entries(path)
  end

  defp entries({call, _, arguments}, path), do: entries([call, arguments], path)
  defp entries({left, right}, path), do: entries([left, right], path)
  defp entries(list, path) when is_list(list), do: Enum.flat_map(list, &entries(&1, path))
  defp entries(_, _), do: []

  defp in_production({operator, _, [{:config_env, _, _}, env]}) do
    cond do
      operator == :== and is_atom(env) -> env == :prod
      operator == :!= and is_atom(env) -> env != :prod
      operator == :in and is_list(env) and Enum.all?(env, &is_atom/1) -> :prod in env
      true -> :unknown
    end
  end

  defp in_production(_), do: :unknown

  defp pairs({:%{}, _, pairs}, place), do: pairs(pairs, place)

  defp pairs(pairs, place) when is_list(pairs) do
    Enum.flat_map(pairs, fn
      {:settings, settings} -> pairs(settings, place)
      {key, value} when is_atom(key) -> [{:set, key, value}]
      {{:__aliases__, _, _}, _} -> []
      _ -> [{:unknown, place}]
    end)
  end

  defp pairs(_, place), do: [{:unknown, place}]
end
