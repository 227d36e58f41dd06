# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Orders do
  @moduledoc """
  Runs examples/order beside the chats. Payments and decisions arrive around the fault, some before
  their waits and some after the reminder. The example's waits go through `await/2` and `sleep/2`
  of this module, which record what each run sees.
  """
  alias AgentChaos.{Check, Ledger, Mode, Nodes}
  alias Quorate.Server

  # Each isolated order boots a virtual machine.
  @count if Mode.isolation?(), do: 3, else: 12
  @spread_ms 4000

  @doc "Places the orders. Returns the tasks that answer them."
  def start(id) do
    for number <- 1..@count do
      order = "#{id}orders-#{number}"
      send_until_saved(order, {:place, 500})
      decision = if rem(number, 4) == 0, do: :rejected, else: :approved
      delays = for _ <- 1..2, do: Enum.random(0..@spread_ms)
      {order, decision, Task.async(fn -> answer(rem(number, 3), order, decision, delays) end)}
    end
  end

  @doc "After the fault: waits until all orders have ended, and returns the violations."
  def finish(id, orders) do
    Task.await_many(for({_, _, task} <- orders, do: task), :infinity)
    keys = for {order, _, _} <- orders, do: order

    Ledger.await("signals: the end of the orders", fn ->
      with [] <- Check.waits(entries(id)), do: Enum.reject(keys, &ended?/1)
    end)

    entries = entries(id)

    Check.waits(entries) ++
      Enum.flat_map(orders, fn {order, decision, _} -> Check.order(entries, order, decision) end)
  end

  def summary(id) do
    results = for {:result, order, name, result, _} <- entries(id), do: {order, name, result}
    {timeouts, others} = Enum.split_with(Enum.uniq(results), &(elem(&1, 2) == :timeout))
    "#{length(others)}+#{length(timeouts)} waits and timeouts"
  end

  def await(name, options),
    do: observe(name, options[:signal] || name, options[:timeout], &Server.await(&1, options))

  def sleep(name, ms), do: observe(name, nil, ms, &Server.sleep(&1, ms))

  defp observe(name, signal, ms, wait) do
    order = Server.job().key
    Ledger.record(order, {:reached, order, name, signal, Ledger.now() + ms})
    result = wait.(name)
    Ledger.record(order, {:result, order, name, result, Ledger.now()})
    result
  end

  # The decision comes before its wait, during the first wait, or after that has timed out.
  defp answer(kind, order, decision, [first, second]) do
    Process.sleep(first)
    if kind == 0, do: signal(order, :approval, decision)
    signal(order, :payment, :paid)
    if kind == 2, do: await_reminder(order), else: Process.sleep(div(second, 2))
    if kind != 0, do: signal(order, :approval, decision)
  end

  # A fault may last longer than Ledger.await/2 waits. A missing reminder shows in the result.
  defp await_reminder(order) do
    Enum.find(1..1200, fn _ ->
      Process.sleep(100)
      Enum.any?(Ledger.read(order), &match?({:effect, ^order, {:mail, :reminder}, _}, &1))
    end)
  end

  defp signal(order, name, value) do
    with :ok <- send_until_saved(order, {:answer, name, value}),
         do: Ledger.record(order, {:signaled, order, name, value, Ledger.now()})
  end

  # As a provider repeats its webhook. The order recognizes the copies.
  defp send_until_saved(order, request, tries \\ 600) do
    options = [idempotent: true, timeout: 15_000]
    Nodes.call(Enum.random(Nodes.all()), Shop.Order, :call!, [order, request, options])
  catch
    _, _ when tries > 0 -> Process.sleep(200) && send_until_saved(order, request, tries - 1)
  end

  defp ended?(order), do: Enum.any?(Nodes.all(), &ended?(order, &1))

  defp ended?(order, node) do
    Nodes.call(node, Server, :work, [{Shop.Order, order}]) == {:ok, []}
  catch
    # That node has stopped.
    _, _ -> false
  end

  defp entries(id), do: Ledger.read("#{id}orders")
end

defmodule Shop.Mock do
  @moduledoc "Replaces the mock of examples/order, and records each call."
  alias AgentChaos.Ledger

  def charge!(order, _cents, key), do: record(order, :charge, key)
  def mail!(order, text, key), do: record(order, {:mail, text}, key)
  def ship!(order, key), do: record(order, :shipment, key)
  def undo!(order, key), do: record(order, :undo, key)

  def reserve!(order, supplier, _cents, key),
    do: record(order, {:reservation, supplier}, key) && :reserved

  defp record(order, effect, key), do: Ledger.record(order, {:effect, order, effect, key})
end
