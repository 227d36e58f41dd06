# SPDX-License-Identifier: Apache-2.0
# A supervision tree that knows nothing of Quorate.
defmodule UserSessionSupervisor do
  use Supervisor

  def start_link(tabs), do: Supervisor.start_link(__MODULE__, tabs)

  @impl true
  def init(tabs) do
    tabs = for tab <- tabs, do: Supervisor.child_spec(Session.Part, id: {:tab, tab})
    start = {Supervisor, :start_link, [tabs, [strategy: :one_for_one]]}

    children = [
      Supervisor.child_spec(Session.Part, id: :cart),
      %{id: :tabs, start: start, type: :supervisor},
      Supervisor.child_spec(Session.Part, id: :uploads)
    ]

    Supervisor.init(children, strategy: :one_for_one)
  end
end

defmodule Session.Part do
  use GenServer

  def start_link(_), do: GenServer.start_link(__MODULE__, %{items: %{}})

  @impl true
  def init(state), do: {:ok, state}

  @impl true
  def handle_call(:pid, _, state), do: {:reply, self(), state}

  def handle_call({:watch, pid}, _, state) do
    Process.send_after(self(), {:expire, 7}, 600_000)
    {:reply, :ok, put_in(state.items[Process.monitor(pid)], pid)}
  end

  def handle_call({:count, key}, _, state),
    do: {:reply, :ok, put_in(state.items[key], :atomics.new(1, []))}

  def handle_call({:put, key, value}, _, state),
    do: {:reply, :ok, put_in(state.items[key], value)}
end
