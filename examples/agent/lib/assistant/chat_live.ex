# SPDX-License-Identifier: Apache-2.0
# The example runs without Phoenix. In a Phoenix application, route `live "/chats/:id"` here.
if Code.ensure_loaded?(Phoenix.LiveView) do
  defmodule Assistant.ChatLive do
    @moduledoc "Shows a chat. Each turn and each token is sent only once."
    use Phoenix.LiveView

    @impl true
    def mount(%{"id" => id}, _session, socket) do
      options = [tapes: [:turns], streams: [partial: :answer]]
      {:ok, Quorate.LiveView.follow(socket, :chat, {Assistant.Chat, id}, options)}
    end

    @impl true
    def render(assigns) do
      ~H"""
      <div id="turns" phx-update="stream">
        <p :for={{id, %{element: t}} <- @streams.turns} id={id}><b>{t.prompt}</b> {t.answer} ({t.status})</p>
      </div>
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
