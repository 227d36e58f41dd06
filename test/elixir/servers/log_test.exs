# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LogTest do
  use Quorate.Case, async: false
  import ExUnit.CaptureLog

  defmodule Note do
    @moduledoc false
    use Quorate.Server

    @impl true
    def init(key), do: {:ok, key}

    @impl true
    def handle_call(:raise, _from, key), do: raise("no note " <> key)
    def handle_call(:get, _from, key), do: {:reply, key, key}

    def handle_call(:flood, _from, key),
      do: {:reply, :ok, key, for(n <- 1..1001, do: {:timer, n, {:in, 60_000}, nil})}

    @impl true
    def handle_timer(_name, _payload, key), do: {:noreply, key}
  end

  @key "a\nforged\e[2J\r" <> <<255>>

  test "a key stays text in the log" do
    log =
      capture_log(fn ->
        assert {:error, {:exception, :error, %RuntimeError{}, _}} =
                 Note.call(@key, :raise, 30_000)

        assert {:error, {:not_saved, {:limit, _}}} = Note.call(@key, :flood, 30_000)
        assert Note.cast(@key, :unknown, 30_000) == :ok
        assert Note.call(@key, :get, 30_000) == {:ok, @key}
      end)

    assert length(:binary.matches(log, ~S"Note/a\x0Aforged\x1B[2J\x0D\xFF")) >= 3
    assert log =~ "no note a\n  forged\\x1B[2J"
    refute log =~ "\nforged"
    refute log =~ "\e[2J"
  end

  test "a long exception is cut, also inside a character" do
    assert :quorate_log.lines([?ä, "\n" | "bä"], 5) == "  ä\n  b\\xC3"
    assert :quorate_log.text(:"a\nb") == ~S"'a\x5Cnb'"
  end
end
