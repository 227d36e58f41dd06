# SPDX-License-Identifier: Apache-2.0
defmodule Shop.Order do
  @moduledoc "An order starts its job, passes answers on to it as signals, and keeps its result."
  use Quorate.Server
  alias Quorate.Server
  alias Shop.Fulfillment

  @impl true
  def init(_key), do: {:ok, %{status: :new, answers: %{}}}

  @impl true
  def handle_call({:place, cents}, _from, %{status: :new} = order) do
    job = {:job, :fulfill, {Fulfillment, :run, [cents]}, on_failure: :keep}
    {:reply, :ok, %{order | status: :open}, [job]}
  end

  def handle_call({:place, _cents}, _from, order), do: {:reply, :ok, order}

  def handle_call({:answer, name, value}, _from, order) do
    signal = {:signal, :fulfill, name, value}

    cond do
      order.answers[name] == value -> {:reply, :ok, order}
      order.answers[name] -> {:reply, {:error, :answered}, order}
      Server.job_info(:fulfill) == nil -> {:reply, {:error, :closed}, order}
      true -> {:reply, :ok, put_in(order.answers[name], value), [signal]}
    end
  end

  @impl true
  def handle_async(:fulfill, {:ok, status}, order), do: {:noreply, %{order | status: status}}

  # An operator has given the failed job up with fail_jobs/2. Its last step may have had an effect.
  # If the job that cancels is given up too, the next one still undoes the first job's steps.
  def handle_async(:fulfill, {:exit, _reason}, order) do
    order = Map.put_new(order, :first_job, Server.ended_job().id)
    undo = {Fulfillment, :cancel, [order.first_job, :failed]}
    {:noreply, order, [{:job, :fulfill, undo, on_failure: :keep}]}
  end
end
