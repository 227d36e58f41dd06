# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.TapeTest do
  # A chat whose list becomes a tape, with all that a growing server uses.
  use Quorate.Case, async: false
  import ExUnit.CaptureIO
  alias Quorate.{Server, Tape}

  doctest Tape

  defmodule Message do
    @moduledoc false
    defstruct [:text, role: :user]
  end

  defmodule Chat do
    @moduledoc false
    use Server, vsn: 2, save_as: 1, handle_delete: true

    @impl true
    def init(_key), do: {:ok, load(1, [])}

    @impl true
    def load(1, messages), do: %{messages: Tape.new(messages)}

    @impl true
    def dump(1, chat), do: Tape.to_list(chat.messages)

    @impl true
    def handle_call(:trim, _from, chat),
      do: {:reply, :ok, %{messages: Tape.trim(chat.messages, 1)}}

    def handle_call(text, _from, chat),
      do: {:reply, :ok, add(chat, text), [{:job, :answer, {__MODULE__, :answer, []}}]}

    @impl true
    def handle_async(:answer, {:ok, text}, chat), do: {:noreply, add(chat, text)}

    @impl true
    def handle_delete(reason, chat),
      do: [{:send, {Quorate.TapeTest.Log, 1}, {reason, Tape.count(chat.messages)}}]

    def answer, do: Enum.map_join(Tape.last(Server.state().messages, 2), "+", & &1.text)

    defp add(chat, text), do: %{messages: Tape.append(chat.messages, [%Message{text: text}])}
  end

  defmodule Log do
    @moduledoc false
    use Server
    def init(_key), do: {:ok, nil}
    def handle_call(_request, _from, last), do: {:reply, last, last}
    def handle_cast(message, _last), do: {:noreply, message}
  end

  @slow [timeout: 60_000]

  test "a list of older structs becomes a tape, which a job and a caller read" do
    put_saved(Chat, 1, [%{__struct__: Message, text: "a"}], vsn: 1)
    Chat.call!(1, "b", @slow)
    await_tasks()
    assert {:ok, page} = Chat.read(1, :messages, [after: 1] ++ @slow)
    assert Enum.to_list(page) == [%Message{text: "b"}, %Message{text: "a+b"}]
    assert Server.versions(Chat) == {:ok, %{1 => 1}}

    # A list has no positions.
    ExUnit.CaptureLog.capture_log(fn ->
      error = assert_raise Quorate.Error, ~r/:save_as/, fn -> Chat.call!(1, :trim, @slow) end
      assert error.plug_status == 500
    end)

    :ok = Chat.delete(1, @slow)
    await_tasks()
    assert Log.peek!(1, @slow) == {:request, 3}
  end

  test "a tape prints briefly, and an excerpt is an enumerable" do
    tape = Tape.new(Enum.to_list(1001..2000))
    assert inspect(tape) =~ ~r/^#Quorate.Tape<count: 1000, bytes: \d+>$/
    assert Map.keys(tape) == Map.keys(%Tape{}) and Tape.new() == %Tape{}
    last = Tape.last(tape, 2)
    assert Map.keys(last) == Map.keys(%Tape.Excerpt{})
    assert inspect(last) == "#Quorate.Tape.Excerpt<[1999, 2000]>"
    assert {Enum.count(last), 2000 in last, Enum.at(last, -1)} == {2, true, 2000}
  end

  test "mistakes name themselves" do
    Chat.call!(1, "a", @slow)

    for {message, fun} <- [
          {~r/has a tape/, fn -> Chat.read(1, :mesages, @slow) end},
          {~r/take a bookmark/, fn -> Chat.read(1, :messages, after: "1") end},
          {~r/:limit; expected a positive/, fn -> Tape.read(Tape.new(), limit: 0) end},
          {~r/non-empty string/, fn -> Chat.keys(prefix: nil) end}
        ],
        do: assert_raise(ArgumentError, message, fun)
  end

  test "a module keeps its own functions of these names, without a warning" do
    source = """
    defmodule Quorate.TapeTest.Own do
      use Quorate.Server, handle_delete: false
      @impl true
      def init(_key), do: {:ok, 0}
      @impl true
      def handle_call(state, _from, _state), do: {:reply, :ok, state}
      def handle_delete(_socket, _id), do: raise("unrelated")
      def dump(_state, _file), do: raise("unrelated")
      def read(key, field, options \\\\ []), do: {key, field, options}
    end
    """

    assert {[{module, _}], ""} = with_io(:stderr, fn -> Code.compile_string(source) end)
    assert module.call!(1, 1, @slow) == :ok and module.delete(1, @slow) == :ok
    assert module.read(1, 2) == {1, 2, []}
  end
end
