# SPDX-License-Identifier: Apache-2.0
# A socket of these stand-ins has the rows of its page.
defmodule Phoenix.LiveView do
  @moduledoc false
  def connected?(_socket), do: true
  def put_private(socket, key, value), do: put_in(socket.private[key], value)
  def attach_hook(socket, _id, :handle_info, hook), do: %{socket | hook: hook}
  def stream(socket, _name, items, reset: true), do: %{socket | rows: items}
  def stream_insert(socket, _name, item), do: %{socket | rows: socket.rows ++ [item]}

  def stream_delete(socket, _name, %{id: id}),
    do: %{socket | rows: Enum.reject(socket.rows, &(&1.id == id))}
end

defmodule Phoenix.Component do
  @moduledoc false
  def assign(socket, key, value), do: put_in(socket.assigns[key], value)
end

defmodule AgentChaos.Tapes do
  @moduledoc """
  Servers on the node of the fault, whose tapes are appended to, trimmed, reverted and deleted
  throughout a round. Pages on the other nodes follow them with `Quorate.LiveView.follow/4`. Each
  element names the one before it, so a page can tell a gap, a repetition, or a mix of two tapes.
  """
  use Quorate.Server, [history: true] ++ AgentChaos.Mode.server_options()
  alias AgentChaos.{Ledger, Nodes}
  alias Quorate.{Server, Tape}

  @servers 2
  @pause_ms 100
  @options [request_id: true, timeout: 50_000]

  def ids(id), do: for(key <- keys(id), do: "#{inspect(__MODULE__)}/#{key}")

  @doc "Returns the pages and the writers, once each page has rows."
  def start(id, nodes, move) do
    for key <- keys(id), do: :ok = Nodes.call(hd(nodes), __MODULE__, :call!, [key, 1, @options])
    Enum.each(ids(id), move)
    pages = for key <- keys(id), node <- nodes, do: {key, Node.spawn(node, fn -> page(key) end)}
    Ledger.await("tapes: the pages", fn -> for {_, pid} <- pages, rows(pid) == [], do: pid end)
    seed = :rand.uniform(1_000_000)
    {pages, for(key <- keys(id), do: spawn(fn -> write(key, nodes, seed) end)), nodes}
  end

  @doc "After the fault: each page has to end up with the end of its tape."
  def finish(id, {pages, writers, [node | _]}, fault) do
    for writer <- writers do
      ref = Process.monitor(writer)
      send(writer, :stop)
      receive do: ({:DOWN, ^ref, _, _, reason} -> :normal = reason)
    end

    # No page outlives a restart of all nodes.
    pages = if fault == "restart", do: [], else: pages

    Ledger.await("tapes: pages that equal their tapes", fn ->
      Enum.reject(pages, &equal?(&1, node))
    end)

    for {_, pid} <- pages, do: Process.exit(pid, :kill)
    for {:torn, key, rows} <- Ledger.read(ledger(id)), do: "tapes: #{key} showed #{inspect(rows)}"
  end

  def summary(id), do: "#{Enum.count(Ledger.read(ledger(id)), &(&1 == :shown))} views of tapes"

  @impl true
  def init(_key), do: {:ok, %{lines: Tape.new()}}

  @impl true
  def view(state), do: %{lines: Tape.last(state.lines, 3)}

  @impl true
  def handle_call(:all, _from, state), do: {:reply, Tape.to_list(state.lines), state}

  def handle_call({:trim, keep}, _from, state),
    do: {:reply, :ok, %{lines: Tape.trim(state.lines, keep)}}

  def handle_call(count, _from, %{lines: tape}) do
    before = Enum.find_value(Tape.last(tape, 1), &elem(&1, 0))
    names = for _ <- 1..count, do: :rand.uniform(1_000_000_000)
    {:reply, :ok, %{lines: Tape.append(tape, Enum.zip(names, [before | names]))}}
  end

  defp keys(id), do: for(n <- 1..@servers, do: "#{ledger(id)}-#{n}")
  defp ledger(id), do: "#{id}tapes"

  defp write(key, nodes, seed) do
    :rand.seed(:exsss, {seed, :erlang.phash2(key), 0})

    {function, args} =
      case :rand.uniform(30) do
        1 -> {:delete, []}
        2 -> {:revert, [:previous, [timeout: 10_000]]}
        n when n < 7 -> {:call, [{:trim, Enum.random(1..30)}, @options]}
        _ -> {:call, [Enum.random([1, 1, 2, 8]), @options]}
      end

    attempt(Enum.random(nodes), function, [{__MODULE__, key} | args])

    receive do
      :stop -> :ok
    after
      @pause_ms -> write(key, nodes, seed + 1)
    end
  end

  # Whether a change has taken effect doesn't matter here, and its node may be down.
  defp attempt(node, function, args) do
    Nodes.call(node, Server, function, args)
  catch
    :error, {:erpc, _} -> :failed
  end

  defp equal?({key, pid}, node) do
    tape = Nodes.call(node, __MODULE__, :call!, [key, :all, @options])
    shown = Enum.map(rows(pid), & &1.element)
    shown == Enum.take(tape, -max(3, length(shown)))
  end

  defp rows(pid) do
    ref = Process.monitor(pid)
    send(pid, {:rows, self(), ref})

    receive do
      {^ref, rows} -> Process.demonitor(ref, [:flush]) && rows
      {:DOWN, ^ref, _, _, why} -> throw({:violations, ["tapes: a page exits: #{inspect(why)}"]})
    end
  end

  # As a browser does, it loads the page again after an error.
  defp page(key) do
    socket = %{assigns: %{}, private: %{}, hook: nil, rows: []}
    options = [tapes: [:lines], timeout: 50_000]
    show(Quorate.LiveView.follow(socket, :view, {__MODULE__, key}, options), key)
  rescue
    Quorate.Error -> Server.unsubscribe({__MODULE__, key}) && page(key)
  end

  defp show(socket, key) do
    receive do
      {:rows, pid, ref} ->
        send(pid, {ref, socket.rows})
        show(socket, key)

      notice ->
        {:halt, %{rows: rows} = socket} = socket.hook.(notice, socket)
        whole? = Enum.all?(Enum.zip(rows, Enum.drop(rows, 1)), &follows?/1)
        Ledger.record(key, if(whole?, do: :shown, else: {:torn, key, rows}))
        show(socket, key)
    end
  end

  defp follows?({%{id: id, element: {name, _}}, %{id: next, element: {_, before}}}),
    do: next == id + 1 and before == name
end
