# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.Generated do
  @moduledoc false
  # The functions that `use Quorate.Server` and `use Quorate.Case` bring give way to a module's own
  # and imported functions. Elixir refuses a module that both defines a function and calls an import
  # of that name and arity, and also a call that two imports fit. So nothing is imported, and the
  # end of the module decides which functions stay. An import that is never called is no conflict.

  @doc "Notes the unqualified calls in the following definitions, for these generated functions."
  @spec watch(module(), [{atom(), arity()}]) :: :ok
  def watch(module, generated) do
    Module.put_attribute(
      module,
      :quorate_generated,
      generated ++ Module.get_attribute(module, :quorate_generated, [])
    )

    Module.register_attribute(module, :quorate_calls, accumulate: true)
    Module.put_attribute(module, :on_definition, __MODULE__)
  end

  @spec __on_definition__(Macro.Env.t(), atom(), atom(), [Macro.t()], term(), term()) :: :ok
  def __on_definition__(env, _kind, name, arguments, guards, body) do
    calls = local_calls([arguments, guards, body])
    has_import = Enum.any?(calls, &match?({:import, _}, &1))

    Enum.each(calls, fn call ->
      may_be_imported = has_import or Macro.Env.lookup_import(env, call) != []
      Module.put_attribute(env.module, :quorate_calls, {call, may_be_imported})
    end)

    Enum.each(
      calls_of_macros(env, {name, length(arguments)}, body),
      &Module.put_attribute(env.module, :quorate_calls, {&1, true})
    )
  end

  @doc "Returns the functions that the module calls only through an import."
  @spec imported(module()) :: [{atom(), arity()}]
  def imported(module) do
    # In these clauses an imported function has become a remote call, and a macro is expanded.
    code =
      for function <- Module.definitions_in(module),
          {:v1, _kind, _meta, clauses} <- [Module.get_definition(module, function)],
          {_meta, _arguments, _guards, body} <- clauses,
          do: body

    local = local_calls(code)
    remote = for {:., _, [_, name]} <- Macro.prewalker(code), into: MapSet.new(), do: name

    for {{name, _} = call, may_be_imported} <- Module.get_attribute(module, :quorate_calls),
        call not in local and (may_be_imported or name in remote),
        uniq: true,
        do: call
  end

  @doc "Returns the functions that `use Quorate.Case` brings."
  @spec helpers() :: [{atom(), arity()}]
  def helpers do
    for {name, _} = function <- Quorate.Case.__info__(:functions),
        not String.starts_with?(Atom.to_string(name), "_"),
        do: function
  end

  @doc "Defines the functions of `Quorate.Case` privately, at the end of the module."
  @spec add_helpers(module()) :: :ok
  def add_helpers(module) do
    watch(module, helpers())
    Module.put_attribute(module, :before_compile, {__MODULE__, :__helpers__})
  end

  defmacro __helpers__(%{module: module}) do
    for {name, arity} = function <- helpers() -- imported(module),
        not Module.defines?(module, function) do
      arguments = Macro.generate_arguments(arity, __MODULE__)

      quote do
        defp unquote(name)(unquote_splicing(arguments)),
          do: Quorate.Case.unquote(name)(unquote_splicing(arguments))

        defoverridable [unquote(function)]
      end
    end
  end

  @doc "Replaces `Kernel.defmodule/2` in a test module, so that nested modules have the helpers."
  defmacro defmodule(name, do: block) do
    quote do
      Kernel.defmodule unquote(name) do
        Quorate.Generated.add_helpers(__MODULE__)
        unquote(block)
      end
    end
  end

  @doc "Returns the unqualified calls and captures in this code."
  @spec local_calls(Macro.t()) :: MapSet.t({atom(), arity()})
  def local_calls(code) do
    {_, calls} = Macro.prewalk(code, MapSet.new(), &note_call/2)
    calls
  end

  # Returns the unqualified calls of generated names that the macros in a new clause have written.
  # That takes a second expansion, so it is only done if the clause has a remote call of such a name
  # that its source lacks, or if a macro of such a name is imported.
  defp calls_of_macros(env, function, body) do
    with {:v1, _kind, _meta, [_ | _] = clauses} <- Module.get_definition(env.module, function),
         {_meta, _arguments, _guards, expanded} = List.last(clauses),
         macros = Enum.flat_map(env.macros, &Keyword.keys(elem(&1, 1))),
         names = macros ++ (names_called(expanded) -- names_called(body)),
         generated = Module.get_attribute(env.module, :quorate_generated),
         [_ | _] = suspects <- Enum.filter(generated, &(elem(&1, 0) in names)) do
      calls = body |> Macro.prewalk(&expand(&1, env, suspects)) |> local_calls()
      Enum.filter(suspects, &(&1 in calls))
    else
      _ -> []
    end
  end

  defp names_called(code) do
    Enum.flat_map(Macro.prewalker(code), fn
      {:., _, [_, name]} -> [name]
      {name, _, arguments} when is_atom(name) and is_list(arguments) -> [name]
      _ -> []
    end)
  end

  # Leaves out the calls that a macro's own module has imported, which conflict with nothing.
  defp expand({:quote, _, [_ | _]}, _env, _suspects), do: nil

  defp expand({name, meta, arguments} = call, env, suspects) when is_list(arguments) do
    cond do
      {name, length(arguments)} not in suspects -> expand_macro(call, env, suspects)
      List.keymember?(meta[:imports] || [], length(arguments), 0) -> arguments
      true -> call
    end
  end

  defp expand(code, _env, _suspects), do: code

  # A macro may fail here, since this environment lacks the imports and variables of the clause.
  defp expand_macro(call, env, suspects) do
    case Macro.expand_once(call, env) do
      ^call -> call
      expanded -> expand(expanded, env, suspects)
    end
  rescue
    _ -> call
  end

  defp note_call({:quote, _, [_ | _]}, calls), do: {nil, calls}

  defp note_call({:|>, _, [first, {name, meta, rest}]}, calls) when is_list(rest),
    do: note_call({name, meta, [first | rest]}, calls)

  defp note_call({:|>, _, [first, {name, meta, _no_parentheses}]}, calls),
    do: note_call({name, meta, [first]}, calls)

  defp note_call({:&, _, [{:/, _, [{name, _, context}, arity]}]}, calls)
       when is_atom(name) and is_atom(context) and is_integer(arity),
       do: {nil, MapSet.put(calls, {name, arity})}

  defp note_call({name, _, arguments} = call, calls) when is_atom(name) and is_list(arguments),
    do: {call, MapSet.put(calls, {name, length(arguments)})}

  defp note_call(code, calls), do: {code, calls}
end
