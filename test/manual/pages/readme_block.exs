# SPDX-License-Identifier: Apache-2.0
# Evaluates a block of the README as iex would, expression by expression; a
# line `# => pattern` is what the value before must match. Exit code 0 if all
# went well, 1 with what did not.
# After a comment that begins with "A moment later", the expression before the next `# =>` is
# repeated until it matches. So no page needs a polling loop.
defmodule ReadmeBlock do
  @moduledoc false

  # Less than the time that `run` gives a block.
  @wait_ms 55_000

  def run(file) do
    state = %{value: nil, bindings: [], source: "", last: nil, until: nil}

    case file |> File.read!() |> String.split("\n") |> Enum.reduce(state, &line/2) do
      %{source: ""} -> :ok
      %{source: source} -> fail("unfinished:\n#{source}")
    end
  end

  defp line("# => " <> pattern = line, %{source: ""} = state) do
    with_value = [{:value__, state.value} | state.bindings]
    {matches, _} = Code.eval_string("match?(#{pattern}, value__)", with_value)

    cond do
      matches ->
        %{state | until: nil}

      state.until != nil and now() < state.until ->
        Process.sleep(50)
        line(line, evaluate(state.last, state))

      true ->
        fail("expected #{pattern}\ngot      #{inspect(state.value)}")
    end
  end

  defp line("# =>" <> _ = line, _), do: fail("nothing to compare with: #{line}")
  defp line("# A moment later" <> _, state), do: %{state | until: now() + @wait_ms}
  defp line("#" <> _, state), do: state

  # An expression goes on as long as the parser wants more.
  defp line(line, state) do
    source = state.source <> line <> "\n"

    case {String.trim(source), Code.string_to_quoted(source)} do
      {"", _} -> %{state | source: ""}
      {_, {:ok, quoted}} -> evaluate(quoted, state)
      {_, {:error, {_, _, ""}}} -> %{state | source: source}
      {_, {:error, why}} -> fail("#{inspect(why)} in\n#{source}")
    end
  end

  defp evaluate(quoted, state) do
    {value, bindings} = Code.eval_quoted(quoted, state.bindings)
    %{state | value: value, bindings: bindings, source: "", last: quoted}
  end

  defp now, do: System.monotonic_time(:millisecond)

  defp fail(text) do
    IO.puts(text)
    System.halt(1)
  end
end

[file] = System.argv()
ReadmeBlock.run(file)
System.halt(0)
