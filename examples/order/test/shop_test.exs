# SPDX-License-Identifier: Apache-2.0
defmodule ShopTest do
  use Quorate.Case, async: true, clock: :manual, await_jobs: true
  alias Quorate.Server
  alias Shop.{Mock, Order}

  @moduletag :capture_log
  @reservations for supplier <- [:frames, :saddles, :wheels], do: {:reservation, supplier}

  test "an order that is paid and approved is shipped" do
    place_and_pay(500)
    assert {:ok, [%{status: :awaiting, waits_for: :approval}]} = Server.work({Order, 1})
    :ok = Shop.decide(1, :approved)
    hours(2)
    assert Shop.status(1) == :shipped
    assert Mock.effects(1) == [:shipment, charge: 500, mail: :please_approve] ++ @reservations
  end

  test "an approval after the reminder counts, also across a crash" do
    place_and_pay(500)
    hours(48)
    assert {:mail, :reminder} in Mock.effects(1)
    crash!(Order, 1)
    :ok = Shop.decide(1, :approved)
    hours(2)
    assert Shop.status(1) == :shipped
  end

  test "without a decision in three days, the order is refunded" do
    place_and_pay(500)
    hours(71)
    assert Shop.status(1) == :open
    hours(1)
    assert Shop.status(1) == {:canceled, :not_approved}
    assert Mock.effects(1) == [mail: :please_approve, mail: :reminder]
    assert Shop.decide(1, :approved) == {:error, :closed}
  end

  test "a missing payment cancels the order" do
    :ok = Shop.place(1, 500)
    hours(1)
    assert {Shop.status(1), Mock.effects(1)} == {{:canceled, :not_paid}, []}
  end

  test "if one supplier is sold out, the others are canceled" do
    place_and_pay(1_000_000)
    :ok = Shop.decide(1, :approved)
    await_tasks()
    assert {Shop.status(1), Mock.effects(1)} == {{:canceled, :sold_out}, [mail: :please_approve]}
  end

  test "the first decision counts, even before the payment" do
    :ok = Shop.place(1, 500)
    :ok = Shop.decide(1, :rejected)
    assert Shop.decide(1, :approved) == {:error, :answered}
    for _ <- 1..2, do: :ok = Shop.payment_webhook(1, :paid)
    await_tasks()
    assert {Shop.status(1), Mock.effects(1)} == {{:canceled, :rejected}, [mail: :please_approve]}
  end

  test "an order that an operator gives up is undone" do
    place_and_pay(500)
    assert {:ok, %{changed: 1}} = Server.fail_jobs({Order, 1}, status: :awaiting)
    await_tasks()
    assert {Shop.status(1), Mock.effects(1)} == {{:canceled, :failed}, [mail: :please_approve]}
  end

  test "the order is also undone if its cancellation is given up" do
    place_and_pay(500)
    :sys.suspend(Mock)
    on_exit(fn -> :sys.resume(Mock) end)
    assert {:ok, %{changed: 1}} = Server.fail_jobs({Order, 1}, status: :awaiting)
    await_job(:running)
    crash!(Order, 1)
    await_job(:waiting)
    assert {:ok, %{changed: 1}} = Server.fail_jobs({Order, 1}, status: :waiting)
    :sys.resume(Mock)
    await_tasks()
    assert {Shop.status(1), Mock.effects(1)} == {{:canceled, :failed}, [mail: :please_approve]}
  end

  defp await_job(status) do
    with {:ok, %{jobs: []}} <- Server.jobs({Order, 1}, status: status), do: await_job(status)
  end

  defp place_and_pay(cents) do
    :ok = Shop.place(1, cents)
    :ok = Shop.payment_webhook(1, :paid)
    await_tasks()
  end

  defp hours(count) do
    advance(:timer.hours(count))
    await_tasks()
  end
end
