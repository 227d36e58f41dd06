# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.ServerImports do
  @moduledoc false
  # Elixir refuses a module that both defines cast/3 and calls an imported cast/3, such as that of
  # Ecto.Changeset. Only such a server loses its generated cast/3; an import alone is no conflict.

  @doc "Follows the definitions after the generated functions."
  @spec watch(module()) :: :ok
  def watch(module) do
    Module.put_attribute(module, :on_definition, __MODULE__)
    Module.put_attribute(module, :before_compile, __MODULE__)
    Module.register_attribute(module, :quorate_cast, accumulate: true)
  end

  @spec __on_definition__(Macro.Env.t(), atom(), atom(), [Macro.t()], term(), term()) :: :ok
  def __on_definition__(%{module: module}, _kind, name, arguments, _guards, body) do
    cond do
      name == :cast and length(arguments) >= 3 ->
        Module.put_attribute(module, :quorate_cast, :overridden)

      contains?(body, &unqualified?/1) ->
        Module.put_attribute(module, :quorate_cast, {name, length(arguments)})

      true ->
        :ok
    end
  end

  # The compiler has turned each call of an import into a remote call.
  defmacro __before_compile__(%{module: module}) do
    users = Module.get_attribute(module, :quorate_cast)

    if :overridden not in users and contains?(bodies(module, users), &remote?/1) and
         not contains?(bodies(module, Module.definitions_in(module)), &unqualified?/1),
       do: Module.delete_definition(module, {:cast, 3})

    nil
  end

  defp bodies(module, functions) do
    for function <- functions,
        {:v1, _kind, _meta, clauses} <- [Module.get_definition(module, function)],
        {_meta, _arguments, _guards, body} <- clauses,
        do: body
  end

  defp contains?(code, found?) do
    code |> Macro.prewalk(&unpipe/1) |> Macro.prewalker() |> Enum.any?(found?)
  end

  defp unpipe({:|>, _, [first, {:cast, meta, rest}]}) when is_list(rest),
    do: {:cast, meta, [first | rest]}

  defp unpipe(code), do: code

  defp unqualified?(code),
    do: match?({:cast, _, [_, _, _]}, code) or match?({:/, _, [{:cast, _, _}, 3]}, code)

  defp remote?(code), do: match?({:., _, [_, :cast]}, code)
end
