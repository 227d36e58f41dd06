# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LiveView do
  @moduledoc """
  Keeps the view of a `Quorate.Server` in an assign of a Phoenix LiveView.

      def mount(%{"id" => id}, _session, socket) do
        {:ok, Quorate.LiveView.follow(socket, :room, {Board.Room, id})}
      end

  The page needs no `handle_info/2`. Quorate doesn't depend on LiveView; only an application that
  calls this module does, and needs LiveView 0.20 or later. See [the guide](phoenix.md).
  """
  @compile {:no_warn_undefined, [Phoenix.Component, Phoenix.LiveView]}

  alias Quorate.LiveView.Tapes
  alias Quorate.Server

  @typedoc "The socket of a LiveView."
  @type socket :: struct()

  @of_runs [:started, :kept, :gap, :ended]
  @notices [:changed, :event, :deleted | @of_runs]

  @doc """
  Assigns the current view of a server to `name`, and in a connected LiveView each later view, even
  across a crash or a failover. It wakes a server only where `Quorate.Server.subscribe/2` does.

  A key without a saved state has the view of what `init/1` returns, as does a deleted key.
  Another call with the same `name`, as from `handle_params/3`, replaces the subscription. The
  page's own `Quorate.Server.unsubscribe/1` doesn't end it; `unfollow/2` does.

  Options:

    * `:create`: with `false`, a key without a saved state raises, and Phoenix answers 404
    * `:forward`: the notices that also reach your `handle_info/2`, after the assign has changed: a
      list of `:changed`, `:event` and `:deleted`, and with `:streams` or `:replay` of `:started`,
      `:kept`, `:gap` and `:ended`. By default there are none, so events are dropped.
    * `:streams`: LiveView streams for the [kept events](streams.md#in-a-liveview) of tasks and jobs.
      With `[partial: :answer]`, the events of the job `:answer` are appended to `@streams.partial`,
      in items of the form `%{id: id, events: list}`. The page renders and sends only the new events.
      To iterate over servers instead, see `Quorate.Server.stream/2`.
    * `:replay`: a second assign, with a map from the name of each running task or job to the list
      of its kept events. After a gap the list stops growing. Each event makes the page render and
      send the whole list again, so prefer `:streams` for tokens.
    * `:tapes`: LiveView streams for [tapes](tapes.md#in-a-liveview). With `[:messages]`, the state
      has a tape under that key, and the view an excerpt of its end. `@streams.messages` begins with
      that excerpt, gets each later element once, and loses those that are trimmed. Its items are
      `%{id: position, element: element}`. It begins again with the excerpt after a revert or a
      deletion, and if elements that the page has missed can't be read.
    * `:timeout`: for each read, in milliseconds (5,000)

  Raises a `Quorate.Error` if the view can't be read. It doesn't work in a LiveComponent, which gets
  no messages: follow the server in the LiveView, and pass the assign on.

  ## Streams

    * **An item holds any number of events.** A page that opens late or reconnects gets the earlier
      events in one item. Each item is an element in the browser, and thousands of elements slow
      down its updates, so publish a very long text in larger pieces.
    * **The stream is cleared when a run starts or ends**, and is empty in the first, disconnected
      render.
    * **After a gap the stream stops growing**, so that the page shows the true beginning of the
      answer instead of a text with a hole.
    * **Keep the container on the page**: use `hidden` rather than `:if`, because LiveView forgets
      items once it has rendered. If you must remove the container, call `follow/4` again when it
      comes back, which refills the stream.
    * **Each job needs its own stream**, as in `streams: [partial: :answer, progress: {:tool, 1}]`.
      Stream names can be atoms or strings, and must be unique on the page, even if it follows
      several servers.
  """
  @spec follow(socket(), atom(), Server.server(), keyword()) :: socket()
  def follow(socket, name, server, options \\ []) do
    options = check(socket, name, options)
    check_live_view()
    server = with_string_key(server)
    unless options.create, do: ensure_saved(server, options.timeout)

    entry = Map.put(options, :server, server)

    socket =
      if Phoenix.LiveView.connected?(socket),
        do: subscribe(socket, name, entry),
        else: Phoenix.Component.assign(socket, name, read(server, entry.timeout))

    socket |> assign_runs(entry) |> fill_streams(entry) |> Tapes.fill(name, entry)
  end

  @doc """
  Stops following the server of an assign, if it has one. The assign keeps its last view, and its
  streams keep their items.
  """
  @spec unfollow(socket(), atom()) :: socket()
  def unfollow(socket, name) do
    case followed(socket) do
      %{^name => %{server: server}} = all ->
        socket |> put_followed(Map.delete(all, name)) |> unsubscribe_unless_followed(server)

      %{} ->
        socket
    end
  end

  defp subscribe(socket, name, %{server: server} = entry) do
    before = followed(socket)
    socket = socket |> attach_hook() |> put_followed(Map.put(before, name, entry))

    case before do
      # A new read could overtake the notices in the mailbox, which would then bring older views.
      %{^name => %{server: ^server} = old} -> add_replay(socket, old, entry)
      %{^name => old} -> socket |> assign_current(name) |> unsubscribe_unless_followed(old.server)
      %{} -> assign_current(socket, name)
    end
  end

  defp add_replay(socket, old, entry) do
    if replays?(entry) and not replays?(old), do: subscribe!(entry)
    socket
  end

  defp replays?(entry), do: entry.replay != nil or entry.streams != []

  defp attach_hook(%{private: %{quorate_followed: _}} = socket), do: socket

  defp attach_hook(socket),
    do: Phoenix.LiveView.attach_hook(socket, __MODULE__, :handle_info, &handle_info/2)

  defp handle_info({:quorate_server, server, notice}, socket) do
    entries = for {_, %{server: ^server}} = pair <- followed(socket), do: pair
    kind = if is_tuple(notice), do: elem(notice, 0), else: notice

    socket =
      if kind in @of_runs and entries != [] do
        show_run(socket, server, Keyword.values(entries), notice)
      else
        Enum.reduce(entries, socket, &show(&2, &1, notice))
      end

    if entries == [] or Enum.any?(entries, fn {_, entry} -> kind in entry.forward end),
      do: {:cont, socket},
      else: {:halt, socket}
  end

  defp handle_info(_message, socket), do: {:cont, socket}

  defp show(socket, {name, entry}, {:changed, view}),
    do: socket |> Phoenix.Component.assign(name, view) |> Tapes.update(name, entry)

  defp show(socket, {name, entry}, :deleted),
    do: socket |> assign_current(name) |> Tapes.update(name, entry)

  defp show(socket, _followed, {:event, _}), do: socket

  defp show_run(socket, server, entries, notice) do
    job = elem(notice, 1)
    {change, runs} = update_runs(runs(socket, server), notice)
    streams = for entry <- entries, {stream, ^job} <- entry.streams, do: stream
    socket = put_runs(socket, Map.put(all_runs(socket), server, runs))
    entries |> Enum.reduce(socket, &assign_runs(&2, &1)) |> update_streams(streams, change)
  end

  # A run has its events newest first, so that adding some doesn't copy the others. Events after a
  # gap are left out, so that a page shows only the true beginning of an answer.
  defp update_runs(runs, {:started, job}), do: {:clear, Map.put(runs, job, {:ok, []})}
  defp update_runs(runs, {:ended, job}), do: {:clear, Map.delete(runs, job)}

  defp update_runs(runs, notice) do
    job = elem(notice, 1)

    case {runs, notice} do
      {%{^job => {:ok, events}}, {:kept, _, more}} ->
        {{:append, more}, %{runs | job => {:ok, Enum.reverse(more, events)}}}

      {%{^job => {:ok, events}}, {:gap, _}} ->
        {:none, %{runs | job => {:gap, events}}}

      _ ->
        {:none, runs}
    end
  end

  defp assign_runs(socket, %{replay: nil}), do: socket

  defp assign_runs(socket, %{replay: assign, server: server}) do
    lists =
      Map.new(runs(socket, server), fn {job, {_, events}} -> {job, Enum.reverse(events)} end)

    Phoenix.Component.assign(socket, assign, lists)
  end

  defp update_streams(socket, _streams, :none), do: socket

  defp update_streams(socket, streams, :clear),
    do: Enum.reduce(streams, socket, &Phoenix.LiveView.stream(&2, &1, [], reset: true))

  defp update_streams(socket, streams, {:append, events}) do
    item = %{id: last_item(socket) + 1, events: events}
    socket = Phoenix.LiveView.put_private(socket, :quorate_last_item, item.id)
    Enum.reduce(streams, socket, &Phoenix.LiveView.stream_insert(&2, &1, item))
  end

  # After a forwarded notice the last item may not be rendered yet, and a reset doesn't remove such
  # an item. An item with the same id replaces it.
  defp fill_streams(socket, %{streams: streams, server: server}) do
    id = last_item(socket)

    Enum.reduce(streams, socket, fn {stream, job}, socket ->
      {_, events} = Map.get(runs(socket, server), job, {:ok, []})
      items = if id == 0, do: [], else: [%{id: id, events: Enum.reverse(events)}]
      Phoenix.LiveView.stream(socket, stream, items, reset: true)
    end)
  end

  defp last_item(socket), do: Map.get(socket.private, :quorate_last_item, 0)

  defp runs(socket, server), do: Map.get(all_runs(socket), server, %{})
  defp all_runs(socket), do: Map.get(socket.private, :quorate_runs, %{})
  defp put_runs(socket, all), do: Phoenix.LiveView.put_private(socket, :quorate_runs, all)

  defp assign_current(socket, name),
    do: Phoenix.Component.assign(socket, name, subscribe!(Map.fetch!(followed(socket), name)))

  defp subscribe!(%{server: server} = entry) do
    options = [timeout: entry.timeout, replay: replays?(entry)]
    :quorate_server_relay.hold(Server.id(server), fn -> Server.subscribe!(server, options) end)
  end

  defp unsubscribe_unless_followed(socket, server) do
    if Enum.any?(Map.values(followed(socket)), &(&1.server == server)) do
      socket
    else
      :quorate_server_relay.release(server)
      put_runs(socket, Map.delete(all_runs(socket), server))
    end
  end

  defp followed(socket), do: Map.get(socket.private, :quorate_followed, %{})
  defp put_followed(socket, all), do: Phoenix.LiveView.put_private(socket, :quorate_followed, all)

  # Only a subscription has a view for an unknown key, an isolated server or a state of newer code.
  # It also waits out the errors of a failover.
  defp read(server, timeout) do
    case Server.peek(server, timeout) do
      {:ok, view} -> view
      {:error, reason} when reason in [:timeout, :no_quorum] -> fail(server, reason)
      {:error, _} -> subscribe_briefly(server, timeout)
    end
  end

  # The process of a disconnected render serves further requests, or is a test that has subscribed.
  defp subscribe_briefly(server, timeout) do
    was_subscribed = :quorate_server_relay.is_subscribed(Server.id(server))
    view = Server.subscribe!(server, timeout)
    unless was_subscribed, do: Server.unsubscribe(server)
    view
  end

  defp ensure_saved(server, timeout) do
    case :quorate_server_view.is_saved(server, timeout) do
      {:ok, true} -> :ok
      {:ok, false} -> fail(server, :not_found)
      {:error, reason} -> fail(server, reason)
    end
  end

  defp fail(server, reason), do: raise(Quorate.Error, reason: reason, server: server)

  # As in notices. Server.id/1 raises for an invalid server or key.
  defp with_string_key(server) do
    _ = Server.id(server)
    {module, key} = server
    {module, to_string(key)}
  end

  defp check_live_view do
    unless Code.ensure_loaded?(Phoenix.LiveView) and
             function_exported?(Phoenix.LiveView, :put_private, 3),
           do: raise("follow/4 needs version 0.20 or later of the dependency :phoenix_live_view")
  end

  defp check(%{assigns: %{myself: _}}, _name, _options) do
    raise ArgumentError,
          "a LiveComponent gets no messages; call follow/4 in its LiveView, and pass the assign on"
  end

  defp check(%{private: _, assigns: _} = socket, name, options)
       when is_atom(name) and is_list(options) do
    defaults = [create: true, forward: [], replay: nil, streams: [], tapes: [], timeout: 5000]
    options = Keyword.validate!(options, defaults)

    if options[:replay] == name,
      do: raise(ArgumentError, ":replay needs an assign of its own, got: #{inspect(name)}")

    for {key, value} <- options, expected = expected(key, value) do
      raise ArgumentError, "#{inspect(key)} is #{expected}, got: #{inspect(value)}"
    end

    entry = Map.new(options)
    entries = socket |> followed() |> Map.put(name, entry) |> Map.values()
    check_unique(Enum.flat_map(entries, &(&1.tapes ++ Enum.map(&1.streams, fn {s, _} -> s end))))
    entry
  end

  defp check(_socket, _name, _options),
    do: raise(ArgumentError, "expected follow(socket, :assign, {module, key}, options)")

  defp check_unique(streams) do
    with [stream | _] <- streams -- Enum.uniq(streams) do
      raise ArgumentError,
            "each job or tape needs its own stream, but #{inspect(stream)} is used twice"
    end
  end

  defp expected(:create, value), do: unless(is_boolean(value), do: "a boolean")

  defp expected(:forward, value) do
    unless is_list(value) and Enum.all?(value, &(&1 in @notices)),
      do: "a list of :changed, :event, :deleted, :started, :kept, :gap and :ended"
  end

  defp expected(:replay, value) do
    unless is_atom(value) and not is_boolean(value), do: "the name of an assign, such as :partial"
  end

  defp expected(:streams, value) do
    pair? = &match?({stream, _job} when is_atom(stream) or is_binary(stream), &1)

    unless is_list(value) and Enum.all?(value, pair?),
      do: "a list of streams with the names of their jobs, such as [partial: :answer]"
  end

  defp expected(:tapes, value) do
    unless is_list(value) and Enum.all?(value, &is_atom/1),
      do: "a list of the fields that have tapes, such as [:messages]"
  end

  defp expected(:timeout, value) do
    unless value == :infinity or (is_integer(value) and value > 0),
      do: "a positive number of milliseconds, or :infinity"
  end
end
