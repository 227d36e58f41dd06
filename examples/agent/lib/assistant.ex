# SPDX-License-Identifier: Apache-2.0
defmodule Assistant do
  @moduledoc "An AI chat service. Each chat and each tenant's account is a `Quorate.Server`."
  alias Assistant.{Account, Chat}

  # With these options a call is repeated across a failover, and takes effect once.
  @once [request_id: true, timeout: 15_000]

  @doc "Adds credit, in tokens."
  def top_up(tenant, tokens) when is_integer(tokens) and tokens > 0,
    do: Account.call!(tenant, {:top_up, tokens}, @once)

  @doc "Mails the tenant what it has spent, each day at 8:00 in this time zone."
  def send_digests(tenant, zone), do: Account.call!(tenant, {:send_digests, zone}, @once)

  @doc "Starts an answer at the tenant's expense, unless the chat is still answering."
  def ask(chat, tenant, prompt) when is_binary(tenant) and is_binary(prompt),
    do: Chat.call!(chat, {:ask, tenant, prompt}, @once)

  @doc "Stops the answer. What the model has written so far is kept, and charged."
  def stop(chat), do: Chat.call!(chat, :stop, @once)

  @doc "Returns a chat, and sends the caller the running answer from its start, and all changes."
  def watch(chat), do: Quorate.Server.subscribe!({Chat, chat}, replay: true, timeout: 15_000)
end
