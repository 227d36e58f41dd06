# SPDX-License-Identifier: Apache-2.0
# The example runs without Phoenix. In a Phoenix application, route `live "/chats/:id"` here.
if Code.ensure_loaded?(Phoenix.LiveView) do
  defmodule Assistant.ChatLive do
    @moduledoc "Shows a chat. The running answer is a stream, so each token is sent only once."
    use Phoenix.LiveView

    @impl true
    def mount(%{"id" => id}, _session, socket) do
      options = [streams: [partial: :answer]]
      {:ok, Quorate.LiveView.follow(socket, :chat, {Assistant.Chat, id}, options)}
    end

    @impl true
    def render(assigns) do
      ~H"""
      <p :for={turn <- @chat.turns}><b>{turn.prompt}</b> {turn.answer} ({turn.status})</p>
      <p hidden={!@chat.current}>
        <b>{@chat.current[:prompt]}</b>
        <span id="partial" phx-update="stream">
          <span :for={{id, item} <- @streams.partial} id={id}>{Enum.map(item.events, &text/1)}</span>
        </span>
      </p>
      """
    end

    defp text({:tool, {tool, _argument}, _result}), do: "[#{tool}] "
    defp text({:token, token}), do: token
  end
end
