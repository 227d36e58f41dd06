# SPDX-License-Identifier: Apache-2.0
defmodule Shop.Fulfillment do
  @moduledoc "The job of an order. Each wait ends a run, and the next run skips the saved steps."
  alias Quorate.Server
  alias Shop.Mock

  @suppliers [:frames, :wheels, :saddles]
  @pay_within :timer.hours(1)
  @remind_after :timer.hours(48)
  @decide_within :timer.hours(24)
  @pack_for :timer.hours(2)

  def run(cents) do
    %{id: job, key: order} = Server.job()
    Server.step(:charge, &Mock.charge!(order, cents, &1))

    with {:ok, :paid} <- Server.await(:payment, timeout: @pay_within) do
      Server.step(:ask, &Mock.mail!(order, :please_approve, &1))

      approval =
        with :timeout <- Server.await(:approval, timeout: @remind_after) do
          Server.step(:remind, &Mock.mail!(order, :reminder, &1))
          Server.await(:late_approval, signal: :approval, timeout: @decide_within)
        end

      reserve = fn at -> Server.step({:reserve, at}, &Mock.reserve!(order, at, cents, &1)) end

      with {:ok, :approved} <- approval,
           parts = Enum.to_list(Task.async_stream(@suppliers, reserve, timeout: :infinity)),
           true <- Enum.all?(parts, &(&1 == {:ok, :reserved})) do
        Server.sleep(:packing, @pack_for)
        Server.step(:ship, &Mock.ship!(order, &1))
        :shipped
      else
        {:ok, :rejected} -> cancel(job, :rejected)
        :timeout -> cancel(job, :not_approved)
        false -> cancel(job, :sold_out)
      end
    else
      _declined_or_timeout -> cancel(job, :not_paid)
    end
  end

  @doc """
  Undoes the steps of a job. The providers find each by its idempotency key, and ignore a key that
  they have never seen. So this is also right for a step whose outcome is unknown.
  """
  def cancel(job, reason) do
    order = Server.job().key

    for step <- [:ship | Enum.map(@suppliers, &{:reserve, &1})] ++ [:charge] do
      Server.step({:undo, step}, fn -> Mock.undo!(order, Server.idempotency_key(job, step)) end)
    end

    {:canceled, reason}
  end
end
