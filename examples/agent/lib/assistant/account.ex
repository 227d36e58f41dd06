# SPDX-License-Identifier: Apache-2.0
defmodule Assistant.Account do
  @moduledoc "The credit of one tenant. Chats reserve it before they work, so it's never overdrawn."
  use Quorate.Server
  alias Assistant.{Chat, Mock}

  # `reserved` is the part of `credit` that each chat may use; `spent` counts from the last digest.
  defstruct [:tenant, credit: 0, reserved: %{}, spent: 0]

  @impl true
  def init(tenant), do: {:ok, %__MODULE__{tenant: tenant}}

  @impl true
  def handle_call({:top_up, tokens}, _from, account),
    do: {:reply, :ok, %{account | credit: account.credit + tokens}}

  def handle_call({:send_digests, zone}, _from, account),
    do: {:reply, :ok, account, [{:timer, :digest, {:cron, "0 8 * * *", zone}, nil}]}

  @impl true
  def handle_cast({:reserve, chat, turn, tokens}, account) do
    if account.credit - Enum.sum(Map.values(account.reserved)) >= tokens,
      do: {:noreply, put_in(account.reserved[chat], tokens), [tell(chat, {:granted, turn})]},
      else: {:noreply, account, [tell(chat, {:refused, turn})]}
  end

  # A chat's messages arrive in order, so this always follows its reservation.
  def handle_cast({:settle, chat, tokens}, account) do
    account = %{account | credit: account.credit - tokens, spent: account.spent + tokens}
    {:noreply, %{account | reserved: Map.delete(account.reserved, chat)}}
  end

  @impl true
  def handle_timer(:digest, nil, account) do
    text = "You have used #{account.spent} tokens, and have #{account.credit} left."
    mail = {:job, :mail, {__MODULE__, :mail, [account.tenant, text]}}
    {:noreply, %{account | spent: 0}, [mail]}
  end

  @impl true
  def handle_async(:mail, _result, account), do: {:noreply, account}

  @doc "The job of the digest. Its id is the same in each run, so the provider sends one mail."
  def mail(tenant, text), do: Mock.send_mail(tenant, text, Quorate.Server.job().id)

  defp tell(chat, message), do: {:send, {Chat, chat}, message}
end
