# SPDX-License-Identifier: Apache-2.0
# Quorate doesn't depend on LiveView. These stand in for the four functions that it calls.
defmodule Phoenix.LiveView do
  @moduledoc false
  @after_compile __MODULE__
  def __after_compile__(_env, code), do: :persistent_term.put(__MODULE__, code)

  def connected?(socket), do: socket.transport_pid != nil
  def put_private(socket, key, value), do: put_in(socket.private[key], value)

  def attach_hook(socket, id, :handle_info, hook) do
    if List.keymember?(socket.hooks, id, 0), do: raise(ArgumentError, "hook already attached")
    %{socket | hooks: socket.hooks ++ [{id, hook}]}
  end
end

defmodule Phoenix.Component do
  @moduledoc false
  def assign(socket, key, value), do: put_in(socket.assigns[key], value)
end

defmodule Quorate.LiveViewTest do
  use Quorate.Case, async: false
  import Quorate.LiveView

  defmodule Room do
    @moduledoc false
    use Quorate.Server
    def init(_key), do: {:ok, %{cards: [], secret: 1}}
    def view(%{cards: [:broken | _]}), do: raise("no view")
    def view(room), do: room.cards
    def add(key, card), do: call!(key, {:add, card}, request_id: true, timeout: 60_000)

    def handle_call({:add, card}, _from, room),
      do: {:reply, :ok, %{room | cards: [card | room.cards]}}

    def handle_call(actions, _from, room), do: {:reply, :ok, room, actions}
  end

  defmodule Chat do
    @moduledoc false
    use Quorate.Server
    def init(_key), do: {:ok, []}

    def handle_call({:ask, test}, _from, chat),
      do: {:reply, :ok, chat, [{:job, :answer, {__MODULE__, :answer, [test]}}]}

    def handle_async(:answer, {:ok, :done}, chat) do
      {:ok, tokens} = Quorate.Server.kept_events(:answer)
      {:noreply, [tokens | chat]}
    end

    def answer(test) do
      send(test, {:job, self()})

      receive do
        :done ->
          :done

        token ->
          Task.await(Task.async(Quorate.Server, :publish, [token, [keep: true]]), :infinity)
          answer(test)
      end
    end
  end

  @slow [timeout: 60_000]

  test "a second assign has the kept events, from a late start to the saved answer" do
    Chat.call!(1, {:ask, self()}, @slow)
    tell_job("a")
    tell_job("b")
    assert_receive {:job, job}, 60_000
    options = [replay: :partial, forward: [:ended]] ++ @slow
    assert follow(socket(nil), :chat, {Chat, 1}, options).assigns == %{chat: [], partial: %{}}

    socket = socket() |> follow(:chat, {Chat, 1}, @slow) |> follow(:chat, {Chat, 1}, options)
    assert {:halt, %{assigns: %{partial: %{answer: []}}} = socket} = next(socket)
    assert {:halt, %{assigns: %{partial: %{answer: ["a", "b"]}}} = socket} = next(socket)

    assert follow(socket, :other, {Chat, 1}, [replay: :too] ++ @slow).assigns.too.answer ==
             ~w(a b)

    {:halt, cut} = hook(socket, {:quorate_server, {Chat, "1"}, {:gap, :answer}})
    {:halt, cut} = hook(cut, {:quorate_server, {Chat, "1"}, {:kept, :answer, ["z"]}})
    assert cut.assigns.partial == %{answer: ["a", "b"]}

    send(job, "c")
    tell_job(:done)
    assert {:halt, %{assigns: %{partial: %{answer: ["a", "b", "c"]}}} = socket} = next(socket)
    assert {:halt, %{assigns: %{chat: [["a", "b", "c"]]}} = socket} = next(socket)
    assert {:cont, socket} = next(socket)
    assert socket.assigns.partial == %{}
  end

  test "kept events outside their place raise" do
    for {message, fun} <- [
          {~r/only in a task or a job/, fn -> Quorate.Server.publish(1, keep: true) end},
          {~r/did you mean :keep/, fn -> Quorate.Server.publish(1, kep: true) end},
          {~r/only in a callback/, fn -> Quorate.Server.kept_events(:answer) end},
          {~r/true or false/, fn -> Chat.subscribe(1, replay: :all) end},
          {~r/name of an assign/, fn -> follow(socket(), :chat, {Chat, 1}, replay: true) end},
          {~r/of its own/, fn -> follow(socket(), :chat, {Chat, 1}, replay: :chat) end}
        ],
        do: assert_raise(ArgumentError, message, fun)
  end

  test "an assign follows a server from an unknown key through a crash to its deletion" do
    socket = follow(socket(), :room, {Room, 1}, @slow)
    assert socket.assigns.room == []
    assert Room.keys() == {:ok, []}

    Room.add(1, :a)
    assert {:halt, %{assigns: %{room: [:a]}} = socket} = next(socket)
    crash!(Room, 1)
    Room.add(1, :b)
    assert {:halt, %{assigns: %{room: [:b, :a]}} = socket} = next(socket)
    Room.call!(1, [{:publish, :chime}], @slow)
    assert {:halt, ^socket} = next(socket)
    :ok = Room.delete(1, @slow)
    assert {:halt, %{assigns: %{room: []}} = socket} = next(socket)
    Room.add(1, :c)
    assert {:halt, %{assigns: %{room: [:c]}}} = next(socket)
  end

  test "a disconnected render wakes nothing, and leaves the subscriptions as they were" do
    Room.add(1, :a)
    sleep!(Room, 1)
    assert follow(socket(nil), :room, {Room, 1}, @slow).assigns.room == [:a]
    assert follow(socket(), :room, {Room, 1}, @slow).assigns.room == [:a]
    assert {:ok, %{status: :sleeping}} = Quorate.sandbox(Quorate.Server.id({Room, 1}))

    assert follow(socket(nil), :room, {Room, 2}, @slow).assigns.room == []
    assert Room.subscribe!(3, @slow) == []
    assert follow(socket(nil), :room, {Room, 3}, @slow).assigns.room == []
    assert subscribed() == [1, 3]
    assert Room.keys() == {:ok, ["1"]}
  end

  test "another call replaces the subscription, unless another assign needs it" do
    socket = socket() |> follow(:room, {Room, 1}, @slow) |> follow(:room, {Room, "1"}, @slow)
    Room.add(1, :unread)
    Room.add(2, :a)
    socket = follow(socket, :room, {Room, 2}, @slow)
    assert {socket.assigns.room, subscribed()} == {[:a], [2]}
    refute_received {:quorate_server, _, _}

    socket = follow(socket, :other, {Room, 2}, @slow)
    Room.add(2, :b)
    assert {:halt, %{assigns: %{room: [:b, :a], other: [:b, :a]}} = socket} = next(socket)
    socket = follow(socket, :room, {Room, 3}, @slow)
    assert subscribed() == [2, 3]
    assert socket |> unfollow(:other) |> unfollow(:none) |> Map.get(:assigns) == socket.assigns
    assert subscribed() == [3]
  end

  test "a follow and the page's own subscription end separately" do
    socket = follow(socket(), :room, {Room, 1}, @slow)
    Room.subscribe!(1, @slow)
    Room.add(1, :a)
    :ok = Room.unsubscribe(1)
    assert {:halt, %{assigns: %{room: [:a]}} = socket} = next(socket)
    Room.add(1, :b)
    assert {:halt, %{assigns: %{room: [:b, :a]}} = socket} = next(socket)

    Room.subscribe!(2, @slow)
    socket = socket |> follow(:room, {Room, 2}, @slow) |> follow(:room, {Room, 3}, @slow)
    Room.subscribe!(3, @slow)
    unfollow(socket, :room)
    assert subscribed() == [2, 3]
    for key <- [2, 3], do: Room.unsubscribe(key)
    assert subscribed() == []
  end

  test "a URL with an impossible key gives 404" do
    for key <- [String.duplicate("k", 300), "", 10 ** 300],
        fun <- [&follow(socket(nil), :room, {Room, &1}), &Room.add(&1, :a), &Room.peek!/1],
        do: assert(%{plug_status: 404} = assert_raise(ArgumentError, fn -> fun.(key) end))

    refute Map.has_key?(assert_raise(ArgumentError, fn -> Room.peek!(nil) end), :plug_status)
  end

  test "a LiveView without the needed functions is named" do
    code = :persistent_term.get(Phoenix.LiveView)
    on_exit(fn -> :code.load_binary(Phoenix.LiveView, [], code) end)
    true = :code.delete(Phoenix.LiveView)
    assert_raise RuntimeError, ~r/0\.20 or later/, fn -> follow(socket(nil), :room, {Room, 1}) end
  end

  test "handle_info/2 gets the forwarded notices, and all other messages" do
    socket = follow(socket(), :room, {Room, 1}, [forward: [:event, :deleted]] ++ @slow)
    Room.add(1, :a)
    assert {:halt, socket} = next(socket)
    Room.call!(1, [{:publish, :chime}], @slow)
    assert {:cont, ^socket} = next(socket)
    :ok = Room.delete(1, @slow)
    assert {:cont, %{assigns: %{room: []}}} = next(socket)
    assert hook(socket, :tick) == {:cont, socket}
    assert hook(socket, {:quorate_server, {Room, "2"}, {:changed, [:x]}}) == {:cont, socket}
  end

  test "a view that can't be had raises with the status for Phoenix" do
    Room.add(1, :a)
    Room.add(2, :broken)

    for socket <- [socket(nil), socket()] do
      follow = &follow(socket, :room, {Room, &1}, [create: false] ++ @slow)
      assert follow.(1).assigns.room == [:a]
      assert assert_raise(Quorate.Error, fn -> follow.(2) end).plug_status == 500
      assert assert_raise(Quorate.Error, fn -> follow.(3) end).plug_status == 404
    end
  end

  test "mistakes name themselves" do
    component = put_in(socket().assigns[:myself], 1)

    for {message, arguments} <- [
          {~r/expected \{module, key\}/, [socket(), :room, Room]},
          {~r/expected follow\(socket, :assign/, [socket(), {Room, 1}, :room]},
          {~r/a key of/, [socket(), :room, {Room, nil}]},
          {~r/unknown keys \[:foward\]/, [socket(), :room, {Room, 1}, [foward: []]]},
          {~r/:forward is a list/, [socket(), :room, {Room, 1}, [forward: [:events]]]},
          {~r/LiveComponent/, [component, :room, {Room, 1}]}
        ],
        do:
          assert_raise(ArgumentError, message, fn ->
            apply(Quorate.LiveView, :follow, arguments)
          end)
  end

  test "a server has subscribe and peek" do
    assert Room.peek(1, @slow) == {:error, :not_found}
    assert assert_raise(Quorate.Error, fn -> Room.peek!(1, @slow) end).reason == :not_found
    assert Room.subscribe(1, @slow) == {:ok, []}
    Room.add(1, :a)
    assert_received {:quorate_server, {Room, "1"}, {:changed, [:a]}}
    assert Room.peek!(1, @slow) == [:a]
    assert {Room.unsubscribe(1), subscribed()} == {:ok, []}
  end

  test "a macro, or an overridable function of another `use`, wins over them" do
    source = """
    defmodule Quorate.LiveViewTest.Own do
      def subscribe(_), do: :earlier
      defoverridable subscribe: 1
      use Quorate.Server
      def init(_key), do: {:ok, 0}
      def handle_call(_request, _from, state), do: {:reply, :ok, state}
      defmacrop peek(_), do: :macro
      def run, do: {subscribe(1), peek(1)}
    end
    """

    assert {[{module, _}], ""} =
             ExUnit.CaptureIO.with_io(:stderr, fn -> Code.compile_string(source) end)

    assert module.run() == {:earlier, :macro}
  end

  defp tell_job(message) do
    assert_receive {:job, job}, 60_000
    send(job, message)
  end

  defp socket(transport \\ self()),
    do: %{assigns: %{}, private: %{}, hooks: [], transport_pid: transport}

  defp next(socket) do
    assert_receive {:quorate_server, _, _} = message
    hook(socket, message)
  end

  defp hook(%{hooks: [{_, hook}]} = socket, message), do: hook.(message, socket)

  defp subscribed,
    do: Enum.filter(1..3, &:quorate_server_relay.is_subscribed(Quorate.Server.id({Room, &1})))
end
