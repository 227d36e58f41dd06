# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.SubscriptionsTest do
  use Quorate.Case, async: false, clock: :manual
  alias Quorate.Server

  defmodule Room do
    @moduledoc false
    use Quorate.Server

    defstruct cards: [], secret: 42

    def init(_key), do: {:ok, %Room{}}
    def view(%{cards: [:broken | _]}), do: raise("no view")
    def view(%Room{} = room), do: room.cards

    def handle_call({:add, card}, _from, room), do: {:reply, :ok, add(room, card)}
    def handle_call(actions, _from, room), do: {:reply, :ok, room, actions}
    def handle_cast(card, room), do: {:noreply, add(room, card)}
    def handle_timer(name, _payload, room), do: {:noreply, add(room, name)}
    def handle_async(name, {:ok, actions}, room), do: {:noreply, add(room, name), actions}

    def slowly(actions), do: Process.sleep(30) && Server.publish(:working) && actions

    defp add(room, card), do: %{room | cards: [card | room.cards]}
  end

  test "the subscriptions of two tests don't meet" do
    assert Server.subscribe({Room, 1}) == {:ok, []}

    other =
      Task.async(fn ->
        clean_up = Quorate.Case.__isolate__()
        {:ok, []} = Server.subscribe({Room, 1})
        Room.call!(1, {:add, :theirs})
        assert_received {:quorate_server, {Room, "1"}, {:changed, [:theirs]}}
        clean_up.()
      end)

    Task.await(other, 30_000)
    Room.call!(1, {:add, :ours})
    assert_received {:quorate_server, {Room, "1"}, {:changed, [:ours]}}
    refute_received {:quorate_server, _, _}
  end

  test "view/1 compiles without a warning, with and without @impl" do
    for {impl, n} <- Enum.with_index(["", "@impl true", "@impl Quorate.Server"]) do
      source = """
      defmodule Quorate.SubscriptionsTest.View#{n} do
        use Quorate.Server
        #{impl}
        def view(state), do: state
        @impl true
        def init(_key), do: {:ok, 0}
        @impl true
        def handle_call(_, _, state), do: {:reply, :ok, state}
      end
      """

      assert ExUnit.CaptureIO.capture_io(:stderr, fn -> Code.compile_string(source) end) == ""
    end
  end

  test "a reader converts the struct of a renamed module" do
    put_saved(Room, 1, %{__struct__: Gone.Room, cards: [:old]})
    assert Server.peek({Room, 1}) == {:ok, [:old]}
  end

  test "await_tasks/0 waits for jobs and their messages, and a job publishes" do
    Server.subscribe({Room, 1})
    Room.call!(1, [{:job, :job, {Room, :slowly, [[{:send, {Room, 2}, :sent}]]}}])
    await_tasks()
    assert Enum.to_list(Server.stream(Room)) == [{"1", [:job]}, {"2", [:sent]}]
    assert_received {:quorate_server, _, {:event, :working}}
    assert_received {:quorate_server, _, {:changed, [:job]}}
  end

  @tag :capture_log
  test "a failed job waits for advance/1" do
    Room.call!(1, [{:job, :job, {:erlang, :exit, [:failed]}}])
    await_tasks()
    assert {:ok, [%{attempts: 1, status: :waiting}]} = Server.work({Room, 1})
    advance(1500)
    await_tasks()
    assert {:ok, [%{attempts: 2, status: :waiting}]} = Server.work({Room, 1})
    Room.call!(1, [{:cancel_task, :job}])
  end

  test "a stream is lazy, and names the key that fails" do
    for {key, card} <- [{1, :a}, {2, :broken}, {3, :c}], do: Room.call!(key, {:add, card})
    assert Enum.take(Server.stream(Room), 1) == [{"1", [:a]}]
    assert Enum.to_list(Server.stream(Room, after: 2)) == [{"3", [:c]}]
    assert_raise Quorate.Error, ~r/"2".*no view/s, fn -> Enum.to_list(Server.stream(Room)) end
    assert_raise ArgumentError, fn -> Server.stream(Room, limit: 1) end
    assert_raise ArgumentError, fn -> Server.publish(:outside) end
  end

  test "only advance/1 moves a manual clock, and exactly" do
    began = Server.now()
    Room.call!(1, [{:timer, :rang, {:in, 10}, nil}])
    Process.sleep(50)
    sleep!(Room, 1)
    advance(9)
    assert Server.peek({Room, 1}) == {:ok, []}
    advance(1)
    assert Server.peek({Room, 1}) == {:ok, [:rang]}
    assert DateTime.diff(Server.now(), began, :millisecond) == 10
  end

  @tag clock: :running
  test "a tag chooses the clock of one test" do
    Server.subscribe({Room, 1})
    Room.call!(1, [{:timer, :rang, {:in, 10}, nil}])
    assert_receive {:quorate_server, _, {:changed, [:rang]}}
  end

  test "await_tasks/0 also waits for the tasks that follow" do
    second = {:async, :second, fn -> Room.slowly([]) end}
    Room.call!(1, [{:async, :first, fn -> Room.slowly([second]) end}])
    await_tasks()
    assert Server.peek({Room, 1}) == {:ok, [:second, :first]}

    Room.call!(1, [{:async, :endless, fn -> Process.sleep(:infinity) end}])
    assert_raise RuntimeError, ~r/still working.*Room\/1/, fn -> await_tasks(20) end
    Room.call!(1, [{:cancel_task, :endless}])
  end

  test "move!/2 needs a second node" do
    Room.call!(1, {:add, :a})
    assert_raise RuntimeError, ~r/second node/, fn -> move!(Room, 1) end
  end
end
