# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.UseTest do
  # A module's own or imported function wins over each name that `use` brings. The names come from
  # the modules, so a new name is tested too.
  use ExUnit.Case, async: false
  import ExUnit.CaptureIO

  # With this import, `use Quorate.Case` doesn't register the module with the running ExUnit.
  @case """
  import ExUnit.Case, warn: false
  import Quorate.UseTest.Setup
  use Quorate.Case
  """
  @server """
  use Quorate.Server, name: "used"
  def init(_key), do: {:ok, nil}
  def handle_call(_request, _from, state), do: {:reply, :ok, state}
  """

  defmodule Setup do
    @moduledoc false
    defmacro setup(_context, _block), do: nil
  end

  defmodule LateCall do
    @moduledoc false
    defmacro __before_compile__(_env), do: quote(do: def(late, do: allow(:nobody)))
  end

  for {title, use} <- ["Quorate.Case": @case, "Quorate.Server": @server] do
    test "a module's own function wins over #{title}" do
      use = unquote(use)
      names = names(use)

      for kind <- ["def", "defp"],
          own = definitions(kind, names),
          calls = calls(names),
          lines <- [[use, own, calls], [use, calls, own], [own, use, calls]],
          do: assert_wins(lines, names)
    end

    test "an imported function wins over #{title}" do
      use = unquote(use)
      names = names(use)
      import = "import #{inspect(compile([definitions("def", names)]))}"
      macros = "import #{inspect(compile([definitions("defmacro", names)]))}"

      for lines <- [
            [use, import, calls(names)],
            [import, use, calls(names)],
            [use, calls(names, import)],
            [use, import, captures(names)],
            [use, macros, calls(names)],
            [use, calls(names, macros)]
          ],
          do: assert_wins(lines, names)
    end

    test "a function with default arguments wins over #{title}" do
      use = unquote(use)
      names = names(use)

      own =
        for {name, arities} <- Enum.group_by(names, &elem(&1, 0), &elem(&1, 1)) do
          "def #{name}(#{list(Enum.max(arities) + 1, "_ \\\\ nil")}), do: :own\n"
        end

      assert_wins([use, calls(names), own], names)
    end
  end

  test "a server keeps its options and its other functions" do
    import = "import Map, only: [keys: 1]"
    module = compile([@server, import, "def options, do: keys(%{red: 1})"])
    assert module.options() == [:red]
    assert Quorate.Server.id({module, 1}) == "used/1"
    assert {:ok, :ok} = module.call(1, :anything)
    assert {:ok, []} = module.keys()
    assert :ok = module.delete(1)

    assert function_exported?(compile([@server, "def f(m), do: Map.keys(m)"]), :keys, 1)
  end

  test "a test module reaches the other helpers, also from nested modules and late definitions" do
    module =
      compile([
        @case,
        "@before_compile Quorate.UseTest.LateCall",
        "defmodule Nested, do: def(run, do: allow(:nobody))",
        "def advance(_), do: :own",
        "def nested, do: Nested.run()",
        "def direct, do: allow(advance(1) && :nobody)",
        "def piped, do: :nobody |> allow()",
        "def captured, do: Enum.each([:nobody], &allow/1)"
      ])

    for function <- [:nested, :late, :direct, :piped, :captured] do
      assert_raise ArgumentError, "no process :nobody", fn -> apply(module, function, []) end
    end
  end

  defp names(@case), do: public(Quorate.Case)
  defp names(@server), do: public(compile([@server])) -- [init: 1, handle_call: 3]

  defp public(module),
    do: Enum.reject(module.__info__(:functions), &String.starts_with?("#{elem(&1, 0)}", "__"))

  defp definitions(kind, names),
    do: for({name, arity} <- names, do: "#{kind} #{name}(#{list(arity, "_")}), do: :own\n")

  defp calls(names, first \\ "") do
    calls = Enum.map_join(names, ", ", fn {name, arity} -> "#{name}(#{list(arity, "1")})" end)
    "def run do\n#{first}\n[#{calls}] end"
  end

  defp captures(names) do
    calls = for {name, arity} <- names, do: "apply(&#{name}/#{arity}, [#{list(arity, "1")}])"
    "def run, do: [#{Enum.join(calls, ", ")}]"
  end

  defp list(count, text), do: text |> List.duplicate(count) |> Enum.join(", ")

  defp assert_wins(lines, [_ | _] = names),
    do: assert(Enum.zip(names, compile(lines).run()) == Enum.map(names, &{&1, :own}))

  defp compile(lines) do
    module = Module.concat(__MODULE__, "Module#{System.unique_integer([:positive])}")
    source = "defmodule #{inspect(module)} do\n#{Enum.join(lines, "\n")}\nend"
    assert {source, capture_io(:stderr, fn -> Code.compile_string(source) end)} == {source, ""}
    module
  end
end
