# SPDX-License-Identifier: Apache-2.0
defmodule Quorate.LiveView.Tapes do
  @moduledoc false
  # The option `:tapes` of `follow/4`. A stream always has consecutive elements of its tape, up to
  # the end of the excerpt in the view, and at least that excerpt. For each stream the socket keeps
  # the position of the first item, and the bookmark of the last.
  @compile {:no_warn_undefined, Phoenix.LiveView}

  alias Quorate.Tape

  @doc "Fills the streams with the excerpts of the view in the assign."
  @spec fill(Quorate.LiveView.socket(), atom(), map()) :: Quorate.LiveView.socket()
  def fill(socket, name, entry),
    do: Enum.reduce(entry.tapes, socket, &refill(&2, &1, excerpt(socket.assigns[name], &1)))

  @doc "Has the streams follow a new view."
  @spec update(Quorate.LiveView.socket(), atom(), map()) :: Quorate.LiveView.socket()
  def update(socket, name, entry) do
    Enum.reduce(entry.tapes, socket, fn field, socket ->
      excerpt = excerpt(socket.assigns[name], field)
      {first, bookmark} = socket.private.quorate_tapes[field]

      # After the revert of a trim, the excerpt may begin before the stream.
      with true <- first <= start(excerpt),
           {:ok, items} <- missing(excerpt, bookmark, field, entry) do
        items
        |> Enum.reduce(socket, &Phoenix.LiveView.stream_insert(&2, field, &1))
        |> drop(field, first..(excerpt.first - 1)//1)
        |> note(field, max(first, excerpt.first), excerpt)
      else
        _ -> refill(socket, field, excerpt)
      end
    end)
  end

  # The tape may be ahead of the view, or be another one by now. So this reads only up to the
  # excerpt, and checks that the two fit together.
  defp missing(excerpt, {position, _} = bookmark, field, entry) do
    with :gap <- since(excerpt, bookmark),
         true <- position < start(excerpt),
         options = [after: bookmark, limit: start(excerpt) - 1 - position, timeout: entry.timeout],
         {:ok, between} <- :quorate_server.read(entry.server, field, options),
         {:ok, later} <- since(excerpt, Tape.bookmark(between)),
         do: {:ok, items(between) ++ later}
  end

  defp since(excerpt, bookmark),
    do: with({:ok, new} <- Tape.since(excerpt, bookmark), do: {:ok, items(new)})

  defp refill(socket, field, excerpt) do
    socket
    |> Phoenix.LiveView.stream(field, items(excerpt), reset: true)
    |> note(field, start(excerpt), excerpt)
  end

  defp drop(socket, field, positions),
    do: Enum.reduce(positions, socket, &Phoenix.LiveView.stream_delete(&2, field, %{id: &1}))

  defp note(socket, field, first, excerpt) do
    all = Map.get(socket.private, :quorate_tapes, %{})
    shown = {first, Tape.bookmark(excerpt)}
    Phoenix.LiveView.put_private(socket, :quorate_tapes, Map.put(all, field, shown))
  end

  defp items(excerpt),
    do:
      for(
        {element, id} <- Enum.with_index(excerpt, start(excerpt)),
        do: %{id: id, element: element}
      )

  defp start(%{start: {before, _}}), do: before + 1

  defp excerpt(view, field) do
    case view do
      %{^field => %Tape.Excerpt{} = excerpt} ->
        excerpt

      _ ->
        raise ArgumentError,
              ":tapes needs an excerpt in the view, such as " <>
                "%{#{field}: Quorate.Tape.last(state.#{field}, 20)}"
    end
  end
end
