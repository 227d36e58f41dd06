# SPDX-License-Identifier: Apache-2.0
# Quorate doesn't depend on LiveView. These stand in for the functions that it calls.
defmodule Phoenix.LiveView do
  @moduledoc false
  @after_compile __MODULE__
  def __after_compile__(_env, code), do: :persistent_term.put(__MODULE__, code)

  def connected?(socket), do: socket.transport_pid != nil
  def put_private(socket, key, value), do: put_in(socket.private[key], value)

  # As in LiveView, a stream has only the changes since the last render, and a reset keeps those.
  def stream(socket, name, items, reset: true) do
    socket = put_in(socket.streams[name], %{pending(socket, name) | reset?: true})
    Enum.reduce(items, socket, &stream_insert(&2, name, &1))
  end

  def stream_insert(socket, name, %{id: id} = item),
    do:
      update_in(socket.streams[name].items, &(Enum.reject(&1, fn i -> i.id == id end) ++ [item]))

  def stream_delete(socket, name, %{id: id}),
    do: update_in(socket.streams[name], &Map.update(&1, :deleted, [id], fn ids -> [id | ids] end))

  defp pending(socket, name), do: Map.get(socket.streams, name, %{reset?: false, items: []})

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

  defmodule Ledger do
    @moduledoc false
    use Quorate.Server, history: true
    alias Quorate.Tape
    def init(_key), do: {:ok, %{lines: Tape.new()}}
    def view(ledger), do: %{lines: Tape.last(ledger.lines, 3)}
    def change(key, change), do: call!(key, change, request_id: true, timeout: 60_000)

    def handle_call(changes, _from, %{lines: tape}) do
      tape =
        Enum.reduce(changes, tape, fn {name, arg}, tape -> apply(Tape, name, [tape, arg]) end)

      {:reply, :ok, %{lines: tape}}
    end
  end

  @slow [timeout: 60_000]

  test "a stream follows a tape through a gap, a crash, trims, reverts and a deletion" do
    Ledger.change(1, append: Enum.to_list(1..5))
    options = [tapes: [:lines]] ++ @slow
    assert socket(nil) |> follow(:ledger, {Ledger, 1}, options) |> shown(:lines) == [3, 4, 5]
    socket = socket() |> follow(:ledger, {Ledger, 1}, options) |> render()

    # Returns the rendered socket, once it has been sent only these elements.
    sent = fn socket, changes, elements ->
      Ledger.change(1, changes)
      {:halt, socket} = next(socket)
      assert %{reset?: false, items: items} = socket.streams.lines
      assert Enum.map(items, & &1.element) == Enum.to_list(elements)
      render(socket)
    end

    socket = socket |> sent.([append: [6]], [6]) |> sent.([append: Enum.to_list(7..20)], 7..20)
    crash!(Ledger, 1)
    socket = sent.(socket, [append: [21]], [21])
    assert shown(socket, :lines) == Enum.to_list(3..21)
    socket = sent.(socket, [trim: 1], [])
    assert shown(socket, :lines) == [21]

    :ok = Quorate.Server.revert({Ledger, 1}, :previous)
    socket = until(socket, &(shown(&1, :lines) == [19, 20, 21]))
    socket = sent.(socket, [append: [:undone]], [:undone])
    :ok = Quorate.Server.revert({Ledger, 1}, :previous)
    Ledger.change(1, append: [22])
    socket = until(socket, &(List.last(shown(&1, :lines)) == 22))
    assert shown(socket, :lines) in [[20, 21, 22], [19, 20, 21, 22]]

    # The page has missed elements that are trimmed by now.
    Ledger.change(1, append: Enum.to_list(23..30), trim: 5)
    socket = until(socket, &(shown(&1, :lines) == [28, 29, 30]))
    :ok = Ledger.delete(1, @slow)
    socket = until(socket, &(shown(&1, :lines) == []))
    assert socket |> sent.([append: [:new]], [:new]) |> shown(:lines) == [:new]
  end

  test "a gap is never filled from another tape" do
    Ledger.change(1, append: [1])
    socket = socket() |> follow(:ledger, {Ledger, 1}, [tapes: [:lines]] ++ @slow) |> render()
    Ledger.change(1, append: Enum.to_list(2..9))
    :ok = Ledger.delete(1, @slow)
    Ledger.change(1, append: [1 | List.duplicate(:other, 9)])
    {:halt, socket} = next(socket)
    assert shown(socket, :lines) == [7, 8, 9]
    assert until(socket, &(:other in shown(&1, :lines))) |> shown(:lines) |> List.last() == :other
  end

  test "a tape needs an excerpt in the view, and its own stream" do
    for {message, server, options} <- [
          {~r/needs an excerpt in the view/, {Room, 1}, tapes: [:cards]},
          {~r/:tapes is a list/, {Ledger, 1}, tapes: :lines},
          {~r/used twice/, {Ledger, 1}, tapes: [:lines], streams: [lines: :job]}
        ],
        do: assert_raise(ArgumentError, message, fn -> follow(socket(), :a, server, options) end)
  end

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

  test "a stream gets each event once, from a late start through a crash to the saved answer" do
    Chat.call!(1, {:ask, self()}, @slow)
    Enum.each(["a", "b"], &tell_job/1)
    assert_receive {:job, job}, 60_000
    options = [streams: [partial: :answer]] ++ @slow
    assert socket(nil) |> follow(:chat, {Chat, 1}, options) |> shown(:partial) == []

    socket = socket() |> follow(:chat, {Chat, 1}, @slow) |> follow(:chat, {Chat, 1}, options)
    socket = socket |> render() |> until(&(shown(&1, :partial) == ["a", "b"]))
    send(job, "c")
    assert {:halt, socket} = next(socket)
    assert %{reset?: false, items: [%{events: ["c"]}]} = socket.streams.partial
    assert shown(socket, :partial) == ["a", "b", "c"]

    assert_receive {:job, ^job}, 60_000
    crash!(Chat, 1)
    tell_job("x")
    socket = until(socket, &("x" in shown(&1, :partial)))
    assert shown(socket, :partial) == ["x"]

    tell_job(:done)
    assert until(socket, &(shown(&1, :partial) == [])).assigns.chat == [["x"]]
  end

  test "each stream has the events of its own job and key, up to a gap" do
    streams = [{"second", {:tool, 2}}, first: {:tool, 1}]

    socket =
      socket()
      |> follow(:one, {Chat, 1}, [streams: streams, replay: :lists] ++ @slow)
      |> follow(:two, {Chat, 2}, [streams: [other: {:tool, 1}]] ++ @slow)
      |> notify(1, started: {:tool, 1}, started: {:tool, 2}, started: :unshown)
      |> notify(2, started: {:tool, 1})
      |> notify(1, [{:kept, {:tool, 1}, [:a]}, {:kept, {:tool, 2}, [:b]}, {:kept, :unshown, [:c]}])
      |> notify(2, [{:kept, {:tool, 1}, [:d]}, {:kept, {:tool, 1}, [:e, :f]}])
      |> notify(1, [{:gap, {:tool, 1}}, {:kept, {:tool, 1}, [:hole]}, {:kept, {:tool, 2}, [:g]}])

    all = &for(stream <- [:first, "second", :other], do: shown(&1, stream))
    assert all.(socket) == [[:a], [:b, :g], [:d, :e, :f]]
    assert socket.assigns.lists == %{{:tool, 1} => [:a], {:tool, 2} => [:b, :g], unshown: [:c]}
    assert all.(notify(socket, 1, started: {:tool, 1})) == [[], [:b, :g], [:d, :e, :f]]
    assert all.(notify(socket, 2, ended: {:tool, 1})) == [[:a], [:b, :g], []]

    assert_raise ArgumentError, ~r/:other is used twice/, fn ->
      follow(socket, :three, {Chat, 3}, streams: [other: :answer])
    end
  end

  test "another call fills a stream again, even before its last item is rendered" do
    options = [streams: [partial: :answer], forward: [:kept]] ++ @slow
    socket = follow(socket(), :chat, {Chat, 1}, options)
    socket = notify(socket, 1, [{:started, :answer}, {:kept, :answer, ["a"]}])
    {:cont, socket} = hook(socket, {:quorate_server, {Chat, "1"}, {:kept, :answer, ["b"]}})

    assert socket |> follow(:chat, {Chat, 2}, options) |> shown(:partial) == []
    socket = follow(%{socket | page: %{}}, :chat, {Chat, 1}, options)
    assert socket |> notify(1, [{:kept, :answer, ["c"]}]) |> shown(:partial) == ["a", "b", "c"]
  end

  test "the cost of an event for a stream doesn't grow with the events before it" do
    socket = follow(socket(), :chat, {Chat, 1}, [streams: [partial: :answer]] ++ @slow)

    [{reductions, bytes}, {late_reductions, late_bytes}] =
      for earlier <- [200, 50_000] do
        notices = [{:started, :answer}, {:kept, :answer, List.duplicate("token", earlier)}]
        socket = notify(socket, 1, notices)
        event = {:quorate_server, {Chat, "1"}, {:kept, :answer, ["token"]}}
        {:halt, %{streams: sent, assigns: assigns}} = hook(socket, event)
        # The least of several counts, because a garbage collection adds reductions.
        counts = for _ <- 1..10, do: reductions(fn -> hook(socket, event) end)
        {Enum.min(counts), :erlang.external_size({sent, assigns})}
      end

    assert late_reductions <= 1.2 * reductions
    assert late_bytes == bytes
  end

  test "kept events outside their place raise" do
    for {message, fun} <- [
          {~r/only in a task or a job/, fn -> Quorate.Server.publish(1, keep: true) end},
          {~r/did you mean :keep/, fn -> Quorate.Server.publish(1, kep: true) end},
          {~r/only in a callback/, fn -> Quorate.Server.kept_events(:answer) end},
          {~r/true or false/, fn -> Chat.subscribe(1, replay: :all) end},
          {~r/name of an assign/, fn -> follow(socket(), :chat, {Chat, 1}, replay: true) end},
          {~r/:streams is a list/,
           fn -> follow(socket(), :chat, {Chat, 1}, streams: :partial) end},
          {~r/used twice/, fn -> follow(socket(), :chat, {Chat, 1}, streams: [a: 1, a: 2]) end},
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
    do: %{
      assigns: %{},
      private: %{},
      hooks: [],
      transport_pid: transport,
      streams: %{},
      page: %{}
    }

  # Applies the changes of the streams to `page`, as a browser does. An id is on a page only once.
  defp render(socket) do
    page =
      Map.new(socket.streams, fn {name, %{reset?: reset?, items: items} = stream} ->
        before = if reset?, do: [], else: Map.get(socket.page, name, [])
        kept = Enum.reject(before, &(elem(&1, 0) in Map.get(stream, :deleted, [])))
        content = &{&1.id, &1[:events] || [&1.element]}
        {name, Enum.reduce(items, kept, &List.keystore(&2, &1.id, 0, content.(&1)))}
      end)

    streams = Map.new(page, fn {name, _} -> {name, %{reset?: false, items: []}} end)
    %{socket | page: page, streams: streams}
  end

  defp shown(socket, stream), do: Enum.flat_map(render(socket).page[stream], &elem(&1, 1))

  defp until(socket, done?) do
    socket = render(socket)
    if done?.(socket), do: socket, else: socket |> next() |> elem(1) |> until(done?)
  end

  defp notify(socket, key, notices) do
    Enum.reduce(notices, render(socket), fn notice, socket ->
      socket |> hook({:quorate_server, {Chat, "#{key}"}, notice}) |> elem(1) |> render()
    end)
  end

  defp reductions(fun) do
    {:reductions, before} = Process.info(self(), :reductions)
    fun.()
    {:reductions, now} = Process.info(self(), :reductions)
    now - before
  end

  defp next(socket) do
    assert_receive {:quorate_server, _, _} = message
    hook(socket, message)
  end

  defp hook(%{hooks: [{_, hook}]} = socket, message), do: hook.(message, socket)

  defp subscribed,
    do: Enum.filter(1..3, &:quorate_server_relay.is_subscribed(Quorate.Server.id({Room, &1})))
end
