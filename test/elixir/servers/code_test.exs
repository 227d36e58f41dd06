# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.CodeTest do
  use Quorate.Case, async: false
  import ExUnit.CaptureIO

  # A call runs a function of the state, which returns the next state.
  @callbacks """
  def init(_key), do: {:ok, nil}
  def handle_call(fun, _from, state), do: {:reply, fun.(state), fun.(state)}
  """

  test "a running server gets the new field of a struct that it has saved" do
    define(CodeItem, "defstruct [:name]")
    define(CodeCart, "use Quorate.Server\n" <> @callbacks)
    run(CodeCart, fn _ -> [struct(CodeItem, name: :pear)] end)
    define(CodeItem, "defstruct [:name, count: 1]")
    assert [%{name: :pear, count: 1}] = run(CodeCart, & &1)
  end

  test "a struct deep in a large state costs at most one failed call" do
    define(CodeLine, "defstruct [:name]")
    define(CodeOrder, "use Quorate.Server\n" <> @callbacks)
    run(CodeOrder, fn _ -> {Enum.to_list(1..1000), struct(CodeLine)} end)
    define(CodeLine, "defstruct [:name, count: 1]")
    add = fn {list, line} -> {list, %{line | count: 2}} end
    ExUnit.CaptureLog.capture_log(fn -> Quorate.Server.call({CodeOrder, 1}, add) end)
    assert {_, %{count: 2}} = run(CodeOrder, add)
  end

  test "structs follow two renames, also if the state is not saved in between" do
    rename(nil, CodeFirst, "")
    run(CodeFirst, fn _ -> struct(CodeFirst, parts: [struct(CodeFirst.Part)]) end)
    rename(CodeFirst, CodeSecond, "")
    assert %{__struct__: CodeSecond} = run(CodeSecond, & &1)
    rename(CodeSecond, CodeThird, "")
    assert %{__struct__: CodeThird, parts: [%{__struct__: CodeThird.Part}]} = run(CodeThird, & &1)
  end

  test "load/2 may match the new name of the struct, or the old name" do
    for {key, pattern} <- [{2, "__MODULE__"}, {3, "CodeBefore"}] do
      rename(nil, CodeBefore, "")
      run(CodeBefore, fn _ -> struct(CodeBefore) end, key)
      load = "def load(1, %{__struct__: #{pattern}} = old), do: %{old | parts: :converted}"
      rename(CodeBefore, CodeAfter, load, 2)
      assert %{__struct__: CodeAfter, parts: :converted} = run(CodeAfter, & &1, key)
      Enum.each([CodeAfter, CodeAfter.Part], &remove/1)
    end
  end

  test "callbacks of GenServer that never run cause a warning at compile time" do
    warnings =
      capture_io(:stderr, fn ->
        define(CodePorted, """
        use Quorate.Server
        #{@callbacks}
        def terminate(_reason, _state), do: :ok
        def handle_continue(_, state), do: {:noreply, state}
        """)
      end)

    assert warnings =~ "never calls terminate/2"
    assert warnings =~ "never calls handle_continue/2"

    assert capture_io(:stderr, fn -> define(CodePlain, "use Quorate.Server\n" <> @callbacks) end) ==
             ""
  end

  defp run(module, fun, key \\ 1), do: Quorate.Server.call!({module, key}, fun, 30_000)

  defp define(module, body) do
    remove(module)
    Code.compile_string("defmodule #{inspect(module)} do\n#{body}\nend")
  end

  defp rename(old, new, body, vsn \\ 1) do
    if old, do: Enum.each([old, Module.concat(old, Part)], &remove/1)
    define(Module.concat(new, Part), "defstruct [:name]")

    define(new, """
    use Quorate.Server, name: "renamed", vsn: #{vsn}
    defstruct [:parts]
    #{@callbacks}
    #{body}
    """)
  end

  defp remove(module) do
    :code.purge(module)
    :code.delete(module)
    :code.purge(module)
  end
end
