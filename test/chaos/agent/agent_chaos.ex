# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos do
  @moduledoc """
  `make chaos AGENT=1`. In each round 24 chats ask at once, their jobs wait at different stages, and
  the node of a streaming job has a fault. Then the jobs finish, and the ledger is checked. Beside
  them, other jobs keep three limits full (`AgentChaos.Limits`), and orders wait for signals
  (`AgentChaos.Orders`). Failed jobs are retried (`AgentChaos.Retries`).
  """
  alias AgentChaos.{Callers, Check, Ledger, Limits, Mode, Nodes, Orders, Retries, Store}
  alias Assistant.{Account, Chat}

  @faults ~w(stop drain overrun move crash disconnect flap freeze kill outage restart)
  @graceful ~w(stop drain overrun move)
  # The credit covers four answers of a tenant's six chats, so at least one of them streams.
  @holds ~w(0 1 2 3 3 3)
  @credit 800
  # Each isolated chat boots a virtual machine.
  @tenants if Mode.isolation?(), do: 2, else: 4
  @answers 4 * @tenants
  # A job gets 17 s of the default stop_timeout, less 1 ms for each server. One that fits takes less.
  @share_ms 16_000
  @fits_ms 6_500

  def main do
    seed = String.to_integer(System.fetch_env!("SEED"))
    :rand.seed(:exsss, seed)
    faults = String.split(System.get_env("FAULTS", ""), [",", " "], trim: true)

    unless Enum.all?(faults, &(&1 in @faults)),
      do: raise("FAULTS may have only #{Enum.join(@faults, ", ")}")

    faults = if faults == [], do: Enum.shuffle(@faults), else: faults
    modes = Enum.join(["AGENT=1" | Mode.chosen()], " ")
    again = "make chaos #{modes} SEED=#{seed} FAULTS=#{Enum.join(faults, ",")}"
    Store.start()

    try do
      for {fault, number} <- Enum.with_index(faults, 1), do: round(fault, "#{number}")
      IO.puts("passed: #{again}")
    catch
      {:violations, violations} ->
        for text <- Enum.take(violations, 20), do: IO.puts("VIOLATION: agent: #{text}")
        IO.puts("FAILED: #{again}")
        System.halt(1)
    end

    # Else they would write to their disks while these are being removed.
    Nodes.kill_all()
    Store.stop()
  end

  defp round(fault, id) do
    began = Ledger.now()
    Nodes.mend()
    Ledger.record(id, {:round, fault})
    Limits.start(id)
    operator = Retries.start(id)
    tenants = for n <- 1..@tenants, do: "#{id}-tenant-#{n}"
    chats = for tenant <- tenants, {hold, n} <- Enum.with_index(@holds), do: {tenant, n, hold}
    each(tenants, &Nodes.call(&2, Assistant, :top_up, [&1, @credit]))
    {held, pages} = ask(id, Enum.shuffle(chats))
    limiter = Limits.await_full(id)

    {_, %{node: victim}} = Enum.find(Enum.shuffle(held), &streams?/1)
    others = Nodes.all() -- [victim]
    callers = Callers.start(id, &move(&1, victim))
    orders = Orders.start(id)
    tapes = AgentChaos.Tapes.start(id, others, &move(&1, victim))
    digests = Enum.map(tenants, &schedule_digest(&1, victim))
    Nodes.call(victim, Quorate, :sleep, [id(Account, hd(tenants))])
    struck = for {chat, %{node: ^victim}} <- held, do: chat
    fault_ms = if fault in ~w(crash disconnect flap), do: 1000, else: 5000
    pages = pages ++ open_pages(Map.keys(held), others, fault_ms)
    pages = Enum.filter(pages, fn {_, node, _} -> node in others end)

    at = Ledger.now()
    Ledger.record(id, {:fault, at, victim})
    strike(fault, victim, %{id: id, struck: struck, pages: pages, held: held, node: hd(others)})
    check(id, fault, accounts(hd(others), chats) ++ digests(hd(others), id, digests))
    details = %{name: fault, at: at, victim: victim, limiter: limiter, node: hd(others)}
    check(id, fault, Limits.finish(id, details))
    check(id, fault, Orders.finish(id, orders))
    check(id, fault, AgentChaos.Tapes.finish(id, tapes, fault))
    check(id, fault, Callers.finish(id, callers, hd(others)))
    check(id, fault, Retries.finish(id, operator, hd(others)))
    check(id, fault, AgentChaos.Timelines.check(id, orders, hd(others)))
    Mode.await_effect(hd(others), {Chat, hd(struck)})
    report(id, fault, began)
  end

  # Returns the jobs once they all wait, and pages that have joined before, during and after that.
  defp ask(id, chats) do
    keys = for {tenant, n, _} <- chats, do: "#{tenant}-#{n}"

    # As Assistant.ask/3, with time for all isolated chats to boot.
    options = [request_id: true, timeout: 50_000]

    each(chats, fn {tenant, n, hold}, node ->
      :ok = Nodes.call(node, Chat, :call!, ["#{tenant}-#{n}", {:ask, tenant, hold}, options])
    end)

    pages = open_pages(keys, Nodes.all(), 1000)

    Ledger.await("the verdicts of the accounts", fn ->
      held = held(id)
      for chat <- keys, not is_map_key(held, chat), Enum.empty?(peek(Chat, chat).turns), do: chat
    end)

    held = held(id)
    if map_size(held) != @answers, do: throw({:violations, ["credit for #{map_size(held)} jobs"]})
    {held, Enum.filter(pages, fn {chat, _, _} -> is_map_key(held, chat) end)}
  end

  # Jobs that fit finish on their node.
  defp strike("stop", victim, round) do
    Nodes.signal(victim, "TERM")
    finish(round, "stop", @fits_ms)
    await_clean_exit(victim)
  end

  defp strike("drain", victim, round) do
    drain = Task.async(fn -> Nodes.call(round.node, Quorate, :drain, [victim]) end)
    finish(round, "drain", @fits_ms)
    :ok = Task.await(drain, :infinity)
    :ok = Nodes.call(round.node, Quorate, :uncordon, [victim])
  end

  defp strike("disconnect", victim, round) do
    Nodes.call(round.node, Node, :disconnect, [victim])
    finish(round, "disconnect")
  end

  defp strike("flap", _victim, round) do
    for _ <- 1..5 do
      for a <- Nodes.all(), b <- Nodes.all(), a < b, do: Nodes.call(a, Node, :disconnect, [b])
      Process.sleep(Enum.random(200..1200))
    end

    finish(round, "flap")
  end

  # Without a majority of the members all leases expire, and all jobs run again.
  defp strike("outage", victim, round) do
    Store.outage([victim, Enum.random(Nodes.all() -- [victim])])
    Nodes.mend()
    unless Mode.postgres?(), do: await_new_runs(round)
    finish(round, "outage")
  end

  defp strike("restart", _victim, round) do
    Nodes.kill_all()
    Nodes.mend()
    await_new_runs(round)
    finish(%{round | pages: []}, "restart")
  end

  # The frozen jobs continue beside their successors.
  defp strike("freeze", victim, round) do
    Nodes.signal(victim, "STOP", :host)
    await_new_runs(round)
    Nodes.signal(victim, "CONT", :host)
    finish(round, "freeze")
  end

  defp strike(fault, victim, round) do
    interrupt(fault, victim, round)
    await_new_runs(round)
    finish(round, fault)
  end

  defp interrupt("overrun", victim, _round) do
    Nodes.signal(victim, "TERM")
    await_clean_exit(victim)
  end

  defp interrupt("kill", victim, _round) do
    Nodes.signal(victim, "KILL", :host)
    Nodes.await_exit(victim)
  end

  defp interrupt("move", _victim, round),
    do: each(struck_ids(round), fn id, _ -> move(id, round.node) end)

  defp interrupt("crash", victim, round) do
    for id <- struck_ids(round) do
      {:ok, %{pid: pid}} = Nodes.call(victim, Quorate, :await_sandbox, [id])
      Process.exit(pid, :kill)
    end
  end

  defp struck_ids(round),
    do:
      Enum.map(round.struck, &id(Chat, &1)) ++
        Callers.ids(round.id) ++ AgentChaos.Tapes.ids(round.id)

  defp await_new_runs(%{id: id, struck: struck, held: before}) do
    Ledger.await("new runs", fn ->
      held = held(id)
      Enum.filter(struck, &(held[&1].run == before[&1].run))
    end)
  end

  defp await_clean_exit(node) do
    status = Nodes.await_exit(node)
    if status != 0, do: throw({:violations, ["stop: #{node} exits with #{status}"]})
  end

  # Further pages join, and all pages catch up. After at least `ms`, one answer of the victim is
  # stopped, and the others go on.
  defp finish(%{id: id, node: node} = round, fault, ms \\ 0) do
    until = Ledger.now() + ms
    pages = round.pages ++ open_pages(Map.keys(round.held), [node], 0)

    await_pages(id, fault, pages, "the events so far", fn notices,
                                                          %{run: run, published: count} ->
      page = Check.read(notices)
      notices != [] and (page.gap or (page.count == count and page.run in [nil, run]))
    end)

    Process.sleep(max(until - Ledger.now(), 0))
    {chat, %{published: count}} = Enum.find(Map.take(held(id), round.struck), &streams?/1)
    # A server cancels a job just after its reply, so only the second reply proves the job's end.
    for _ <- 1..2, do: :ok = Nodes.call(node, Assistant, :stop, [chat])
    Ledger.release(id)
    [turn] = Enum.to_list(peek(Chat, chat, node).turns)
    kept = length(turn.tools) + length(String.split(turn.answer))
    if kept != count, do: check(id, fault, ["the stop of #{chat} kept #{kept} of #{count}"])

    await_pages(id, fault, pages, "the saved answer", fn notices, _job ->
      match?(%{saved: {_, _}, open: false}, Check.read(notices))
    end)
  end

  defp open_pages(chats, nodes, max_ms) do
    for chat <- chats, node <- nodes do
      page = {chat, node, System.unique_integer([:positive])}
      Node.spawn(node, AgentChaos.Host, :page, [page, Enum.random(0..max_ms)])
      page
    end
  end

  # A broken promise ends the wait, which it might otherwise prolong for a minute.
  defp await_pages(id, fault, pages, what, has?) do
    Ledger.await("pages: #{what}", fn ->
      notices = Check.notices(check(id, fault, []))
      held = held(id)
      Enum.reject(pages, fn {chat, _, _} = page -> has?.(notices[page] || [], held[chat]) end)
    end)
  end

  defp check(id, fault, others) do
    entries = Ledger.read(id)
    cuts = if fault in ~w(stop drain overrun), do: Check.stop(entries, @share_ms), else: []
    pages = Check.pages(entries, fault not in @graceful)

    case cuts ++ Check.steps(entries) ++ pages ++ others do
      [] -> entries
      violations -> throw({:violations, violations})
    end
  end

  defp accounts(node, chats) do
    Enum.flat_map(Enum.group_by(chats, &elem(&1, 0)), fn {tenant, own} ->
      Ledger.await("settlements", fn -> Map.keys(peek(Account, tenant, node).reserved) end)
      turns = for {_, n, _} <- own, turn <- peek(Chat, "#{tenant}-#{n}", node).turns, do: turn
      Check.account(peek(Account, tenant, node), turns, @credit)
    end)
  end

  # The digest is due during the fault. Its timer is set on another node, and moves to the victim.
  defp schedule_digest(tenant, victim) do
    move(id(Account, tenant), Enum.random(Nodes.all() -- [victim]))
    due = System.os_time(:second) + Enum.random(3..6)
    zone = "Offset/#{8 * 3600 - rem(due, 86_400)}"
    :ok = Nodes.call(victim, Assistant, :send_digests, [tenant, zone])
    in_time = System.os_time(:second) < due
    move(id(Account, tenant), victim)
    {tenant, 1000 * due, in_time}
  end

  # A timer that a slow machine has set after 8:00 is first due on the next day.
  defp digests(node, id, digests) do
    for {tenant, due, true} <- digests do
      Ledger.await("digest", fn ->
        [tenant] -- for {:mail, to, _, _} <- Ledger.read(id), do: to
      end)

      {:ok, timers} = Nodes.call(node, Quorate.Server, :timers, [{Account, tenant}])
      Check.digest(Ledger.read(id), tenant, due, Enum.find(timers, &(&1.key == :digest)).at)
    end
    |> Enum.concat()
  end

  defp report(id, fault, began) do
    entries = Ledger.read(id)
    runs = for {:call, call} <- entries, uniq: true, do: {call.chat, call.run}
    gaps = for {:page, page, {:gap, _}} <- entries, uniq: true, do: page

    IO.puts(
      "#{fault}: #{length(runs)} runs for #{@answers} answers, " <>
        "#{map_size(Check.notices(entries))} pages, #{length(gaps)} with a gap, " <>
        "#{Limits.summary(id)}, #{Orders.summary(id)}, #{Retries.summary(id)}, " <>
        "#{AgentChaos.Tapes.summary(id)}, #{div(Ledger.now() - began, 1000)} s"
    )
  end

  defp move(id, to) do
    Ledger.await("the move of #{id}", fn ->
      case Nodes.call(to, Quorate, :move_sandbox, [id, to, [timeout: 30_000]]) do
        {:ok, _} -> []
        error -> [error]
      end
    end)
  end

  defp held(id), do: for({:held, chat, job} <- Ledger.read(id), into: %{}, do: {chat, job})
  defp streams?({_chat, job}), do: job.published > 2
  defp id(module, key), do: "#{inspect(module)}/#{key}"

  # Only a subscription has the view of an isolated server. It ends with the call's process.
  defp peek(module, key, node \\ hd(Nodes.all())) do
    read = if module == Chat and Mode.isolation?(), do: :subscribe!, else: :peek!
    Nodes.call(node, Quorate.Server, read, [{module, key}, [timeout: 30_000]])
  end

  # Runs the function for all items at once, each with a random node.
  defp each(items, fun) do
    tasks =
      for item <- items, do: Task.async(Kernel, :apply, [fun, [item, Enum.random(Nodes.all())]])

    Task.await_many(tasks, :infinity)
  end
end
