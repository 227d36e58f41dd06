# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Case.Imports do
  @moduledoc false
  # The helpers of `Quorate.Case` are private functions of a test module (`Quorate.Generated`). Its
  # attributes, a `for` around its tests, a `defimpl` and `Code.eval_string/3` can't call those, and
  # need an import. But an import conflicts with another function of its name. A macro doesn't see
  # the code that follows it, so this module reads the source file. In doubt it imports nothing, and
  # the user writes `import Quorate.Case`.

  @definitions [:def, :defp, :defmacro, :defmacrop, :defdelegate, :defguard, :defguardp]
  @typespecs [:spec, :type, :typep, :opaque, :callback, :macrocallback]
  @blocks [:->, :if, :unless, :describe, :defmodule]

  @doc "Returns the helpers that the `use` in this environment has to import."
  @spec needed(Macro.Env.t(), [{atom(), arity()}]) :: [{atom(), arity()}]
  def needed(env, helpers) do
    with false <- Keyword.has_key?(env.functions, Quorate.Case),
         {:ok, source} <- File.read(env.file),
         {:ok, file} <- parse(source) do
      code = Enum.find_value(Macro.prewalker(file), [], &after_use(&1, env.line))
      calls = Quorate.Generated.local_calls([outside_functions(code), evaluated(code)])

      for helper <- helpers,
          helper in calls,
          Macro.Env.lookup_import(env, helper) == [],
          not Enum.any?(Macro.prewalker(code), &may_bring?(&1, helper, env)),
          do: helper
    else
      _ -> []
    end
  end

  defp parse(source), do: Code.string_to_quoted(source, warnings: false, emit_warnings: false)

  defp after_use({:__block__, _, block}, line) do
    case Enum.drop_while(block, &(not use_at?(&1, line))) do
      [_use | rest] -> rest
      [] -> nil
    end
  end

  defp after_use(_code, _line), do: nil

  defp use_at?({:use, meta, _}, line), do: meta[:line] == line
  defp use_at?(_code, _line), do: false

  defp outside_functions({:defimpl, _, _} = code), do: code
  defp outside_functions({:quote, _, _}), do: []
  defp outside_functions({:@, _, [{name, _, _}]}) when name in @typespecs, do: []
  defp outside_functions({:@, _, [{_name, _, value}]}), do: value

  # Any other macro, such as `test`, may put its arguments into a function.
  defp outside_functions({name, meta, arguments}) when is_atom(name) and is_list(arguments) do
    arity = length(arguments)

    if name in @blocks or Macro.special_form?(name, arity) or Macro.operator?(name, arity),
      do: {name, meta, outside_functions(arguments)},
      else: for({:unquote, _, [fragment]} <- Macro.prewalker(arguments), do: fragment)
  end

  defp outside_functions({remote, meta, arguments}) when is_list(arguments),
    do: {remote, meta, outside_functions(arguments)}

  defp outside_functions({left, right}), do: {outside_functions(left), outside_functions(right)}
  defp outside_functions(list) when is_list(list), do: Enum.map(list, &outside_functions/1)
  defp outside_functions(leaf), do: leaf

  # The text may reach `eval_string` through a variable, so each text of the module counts.
  defp evaluated(code) do
    if Enum.any?(Macro.prewalker(code), &match?({:., _, [_, :eval_string]}, &1)) do
      for text when is_binary(text) <- Macro.prewalker(code),
          String.valid?(text),
          {:ok, parsed} <- [parse(text)],
          do: parsed
    end
  end

  defp may_bring?({kind, _, [head | _]}, {name, _}, _env) when kind in @definitions,
    do: match?({^name, _, _}, head) or match?({:when, _, [{^name, _, _} | _]}, head)

  defp may_bring?({:use, _, [module | _]}, _helper, env),
    do: Macro.expand(module, env) not in [Quorate.Server, GenServer]

  defp may_bring?({:import, _, [name | _]}, {function, arity}, env) do
    with module when is_atom(module) <- Macro.expand(name, env),
         {:module, _} <- Code.ensure_compiled(module) do
      function_exported?(module, function, arity) or macro_exported?(module, function, arity)
    else
      _ -> true
    end
  end

  defp may_bring?(_code, _helper, _env), do: false
end
