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

  defmodule Defined do
    @moduledoc false
    defmacro __before_compile__(%{module: module}) do
      names = Enum.uniq(Module.definitions_in(module) ++ Module.overridables_in(module))
      quote(do: def(defined, do: unquote(names)))
    end
  end

  defmodule LateCall do
    @moduledoc false
    defmacro __before_compile__(_env), do: quote(do: def(late, do: allow(:nobody)))
  end

  # Its macros write calls of a function that their caller imports, or that they import themselves.
  defmodule Library do
    @moduledoc false
    defmacro call_of(name, arguments), do: {name, [], arguments}

    defmacro importing(module, name, arguments) do
      quote do
        import unquote(module)
        unquote({name, [], arguments})
      end
    end

    defmacro qualified, do: quote(do: :gen_server.cast(:nobody, :hello) && Keyword.keys([]))

    import Keyword, only: [delete: 2]
    defmacro hygienic, do: quote(do: delete([], :key))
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

    test "an import that only a macro calls wins over #{title}" do
      use = unquote(use)
      names = names(use)
      functions = inspect(compile([definitions("def", names)]))
      macros = inspect(compile([definitions("defmacro", names)]))

      for {import, call} <- [
            {"import #{functions}", "Library.call_of("},
            {"import #{macros}", "Library.call_of("},
            {"", "Library.importing(#{functions}, "}
          ] do
        calls = for {name, arity} <- names, do: "#{call}:#{name}, [#{list(arity, "1")}])"
        run = "def run, do: [#{Enum.join(calls, ", ")}]"
        assert_wins([use, "require Quorate.UseTest.Library, as: Library", import, run], names)
      end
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

  # A further name could collide with a name in a user's module.
  test "use Quorate.Server brings the names of 0.6.0, and read" do
    module = compile([@server, "def imports, do: __ENV__.functions ++ __ENV__.macros"])

    assert Enum.sort(module.__info__(:functions)) -- [handle_call: 3, imports: 0, init: 1] ==
             [__quorate_options__: 0, call: 2, call: 3, call!: 2, call!: 3, cast: 2, cast: 3] ++
               [delete: 1, delete: 2, keys: 0, keys: 1, options: 0, peek: 1, peek: 2, peek!: 1] ++
               [
                 peek!: 2,
                 read: 2,
                 read: 3,
                 subscribe: 1,
                 subscribe: 2,
                 subscribe!: 1,
                 subscribe!: 2,
                 unsubscribe: 1
               ]

    assert module.__info__(:macros) == []
    assert Enum.uniq(Keyword.keys(module.imports())) == [Kernel]
    assert Keyword.get_values(module.__info__(:attributes), :behaviour) == [[Quorate.Server]]

    assert callbacks(Quorate.Server) ==
             {[handle_call: 3, init: 1],
              [handle_async: 3, handle_cast: 2, handle_info: 2, handle_timer: 3] ++
                [handle_undelivered: 4, load: 2, resume: 2, save: 1]}

    assert Quorate.View.behaviour_info(:callbacks) == [view: 1]
    assert Quorate.Projection.behaviour_info(:callbacks) == [project: 3]
  end

  test "use Quorate.Case brings the names of 0.6.0" do
    module =
      compile([
        @case,
        "@before_compile Quorate.UseTest.Defined",
        "def imports, do: __ENV__.functions ++ __ENV__.macros"
      ])

    assert Enum.sort(module.defined()) -- [imports: 0] ==
             [advance: 1, allow: 1, await_tasks: 0, await_tasks: 1, crash!: 2, move!: 2] ++
               [put_saved: 3, put_saved: 4, saved: 2, sleep!: 2]

    assert Keyword.drop(module.imports(), [Kernel, ExUnit.Case, Setup]) ==
             [{Quorate.Generated, [defmodule: 2]}]

    assert Keyword.get_values(module.__info__(:attributes), :behaviour) == []
  end

  test "the helpers work outside the functions of a test module" do
    protocol = inspect(__MODULE__.Runs)
    Code.compile_string("defprotocol #{protocol}, do: def(run(term))")

    own = """
    import List, only: [first: 1]
    def advance(_), do: first([:own])
    def own, do: advance(1)
    """

    for code <- [
          "@all [&allow/1]\ndef run, do: hd(@all).(:nobody)",
          "for f <- [&allow/1], do: def(run, do: unquote(f).(:nobody))",
          "defimpl #{protocol}, for: Atom, do: def(run(name), do: allow(name))\n" <>
            "def run, do: #{protocol}.run(:nobody)",
          ~s|def run, do: Code.eval_string("allow(:nobody)", [], __ENV__)|
        ] do
      module = compile([@case, code, own], :from_file)
      assert_raise ArgumentError, "no process :nobody", &module.run/0
      assert module.own() == :own
    end
  end

  test "other functions also win outside the functions of a test module" do
    other = inspect(compile([definitions("def", names(@case))]))
    using = inspect(compile(["defmacro __using__(_), do: quote(do: import(#{other}))"]))
    held = "@own allow(1)\ndef run, do: @own"
    evaluates = ~s|def run, do: Code.eval_string("1") && String.trim("allow(1)") && allow(1)|

    for lines <- [
          ["import #{other}", @case, held],
          [@case, "import #{other}", held],
          [@case, "use #{using}", held],
          [@case, evaluates, "def allow(_), do: :own"]
        ],
        do: assert(compile(lines, :from_file).run() == :own)
  end

  test "a macro's qualified calls and own imports take no function from a server" do
    library = "require Quorate.UseTest.Library, as: Library"
    module = compile([@server, library, "def run, do: {Library.qualified(), Library.hygienic()}"])
    assert names(@server) -- public(module) == []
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

  defp callbacks(behaviour) do
    optional = behaviour.behaviour_info(:optional_callbacks)
    {Enum.sort(behaviour.behaviour_info(:callbacks) -- optional), Enum.sort(optional)}
  end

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

  defp compile(lines, how \\ :from_text) do
    module = Module.concat(__MODULE__, "Module#{System.unique_integer([:positive])}")
    source = "defmodule #{inspect(module)} do\n#{Enum.join(lines, "\n")}\nend"
    file = Path.join(System.tmp_dir!(), "#{inspect(module)}.exs")

    if how == :from_file do
      File.write!(file, source)
      on_exit(fn -> File.rm!(file) end)
    end

    assert {source, capture_io(:stderr, fn -> Code.compile_string(source, file) end)} ==
             {source, ""}

    module
  end
end
