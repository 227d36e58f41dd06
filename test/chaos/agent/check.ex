# SPDX-License-Identifier: Apache-2.0
defmodule AgentChaos.Check do
  @moduledoc "Compares the ledger of a round with the promises. Each function returns violations."

  @doc "A job that fits is not cut: no second run begins within `share` ms of the stop."
  def stop(entries, share) do
    for {:fault, began, _victim} <- entries,
        {:call, %{run: run, at: at, chat: chat}} <- entries,
        run > 1 and at - began < share,
        uniq: true,
        do: "stop: the job of #{chat} was cut before it had its #{share} ms"
  end

  @doc """
  A step's first saved result counts, and no later run executes it. A run that has reached a stage
  has saved the steps before it.
  """
  def steps(entries) do
    calls = for {:call, call} <- entries, do: call

    repeated =
      for %{chat: chat} = step <- calls,
          %{chat: ^chat} = later <- calls,
          step.stage < later.stage and step.run > later.run,
          uniq: true,
          do: "steps: run #{step.run} of #{chat} executed the saved step #{step.stage}"

    results =
      for(call <- calls, {stage, result} <- call.inputs, do: {{call.chat, stage}, result}) ++
        for {:page, {chat, _, _}, {:kept, _, events}} <- entries,
            {:tool, {stage, _, _}, result} <- events,
            do: {{chat, stage}, result}

    keys = for %{key: key} = call <- calls, key != nil, do: {{call.chat, call.stage}, key}

    repeated ++
      ambiguous("steps: several results", results) ++
      ambiguous("steps: several idempotency keys", keys) ++
      ambiguous("steps: one key for several steps", for({step, key} <- keys, do: {key, step}))
  end

  @doc """
  A page gets the events of each run in order and once, and all events of the saved answer. Only
  after a fault may it be told of a gap instead, or be cut off during the whole run.
  """
  def pages(entries, may_have_gaps) do
    {before, since} = Enum.split_while(entries, &(not match?({:fault, _, _}, &1)))
    # The pages of a node that stops may lose their streams a moment before they end.
    victims = for {:fault, _, victim} <- since, do: victim

    calm =
      for {:page, {_, node, _}, _} = entry <- since,
          not may_have_gaps,
          node not in victims,
          do: entry

    gaps = for {:page, page, {:gap, _}} <- before ++ calm, do: {page, "a gap without a fault"}

    wrong =
      for {page, notices} <- notices(entries),
          not may_have_gaps or {:started, :answer} in notices,
          why = read(notices).wrong,
          do: {page, why}

    for {page, why} <- gaps ++ wrong, do: "pages: #{inspect(page)} got #{why}"
  end

  @doc """
  A signal is kept until one wait takes it, and each wait has the same result in every run. A job
  records a deadline before it asks for the wait, so the real deadline is never earlier.
  """
  def waits(entries) do
    results = for {:result, order, name, result, _} <- entries, do: {{order, name}, result}

    waits =
      for {:result, order, name, result, at} <- entries do
        {_, _, _, signal, due} = Enum.find(entries, &match?({:reached, ^order, ^name, _, _}, &1))
        %{order: order, name: name, signal: signal, result: result, due: due, at: at}
      end

    takers = for %{result: {:ok, _}} = wait <- waits, do: {{wait.order, wait.signal}, wait.name}

    lost =
      for %{result: :timeout, order: order, signal: signal} = wait <- waits,
          {:signaled, ^order, ^signal, _, at} <- entries,
          at < wait.due,
          do: "signals: the wait #{wait.name} of #{order} has missed its signal"

    early =
      for wait <- waits,
          wait.result in [:ok, :timeout] and wait.at < wait.due,
          do: "signals: the wait #{wait.name} of #{wait.order} has ended early"

    Enum.uniq(lost ++ early) ++
      ambiguous("signals: several results of a wait", results) ++
      ambiguous("signals: several waits for one signal", takers)
  end

  @doc "An approved order is charged and shipped with one key each, and a rejected order is undone."
  def order(entries, order, decision) do
    calls = for {:effect, ^order, effect, key} <- entries, uniq: true, do: {effect, key}
    undone = for {:undo, key} <- calls, do: key

    left =
      for {effect, key} <- calls, effect in [:charge, :shipment], key not in undone, do: effect

    if left == if(decision == :approved, do: [:charge, :shipment], else: []),
      do: [],
      else: ["signals: the #{decision} order #{order} has the effects #{inspect(left)}"]
  end

  def notices(entries) do
    pairs = for {:page, page, notice} <- entries, do: {page, notice}
    Enum.group_by(pairs, &elem(&1, 0), &elem(&1, 1))
  end

  @doc """
  Follows notices as a page does. `count` is the position of the last event, `run` that of the last
  token, `done` the last run that the page has followed without a gap, and `saved` the last event of
  the saved answer.
  """
  def read(notices) do
    page = %{open: false, gap: false, count: 0, run: nil, done: 0, saved: nil, wrong: nil}
    page = Enum.reduce(notices, page, &if(&2.wrong, do: &2, else: take(&1, &2)))
    last = {page.run, page.count}

    if page.saved in [nil, last] or page.open or page.gap,
      do: page,
      else: %{page | wrong: page.wrong || "up to #{inspect(last)} of #{inspect(page.saved)}"}
  end

  @doc "Each answer is complete or was stopped, is from one run, and is charged once."
  def account(account, turns, credit) do
    answers = for turn <- turns, do: {turn.status, String.split(turn.answer)}
    cost = Enum.sum(for {_, tokens} <- answers, do: length(tokens))

    for({status, tokens} <- answers, not whole?(status, tokens), do: "a turn is #{status}") ++
      if account.credit == credit - cost,
        do: [],
        else: ["#{account.tenant} has #{account.credit} of #{credit}, after answers for #{cost}"]
  end

  @doc "A digest is sent once and not early, and the next one is due a day later."
  def digest(entries, tenant, due, next) do
    mails = for {:mail, ^tenant, key, at} <- entries, uniq: true, do: {key, at >= due}

    if match?([{_, true}], mails) and next == due + :timer.hours(24),
      do: [],
      else: [
        "digest: #{tenant}, due at #{due}, got #{inspect(mails)}, and is next due at #{next}"
      ]
  end

  @doc "No more attempts have a living process than the limit allows, in all and for each tenant."
  def concurrency(entries, limit) do
    for {whose, own, max} <-
          shares(entries, {limit[:concurrency], limit[:per_tenant][:concurrency]}),
        most_running(own) > max,
        do:
          "limits: #{most_running(own)} attempts of #{whose} ran at once, under a concurrency of #{max}"
  end

  @doc "An attempt runs at least from its start until the last sign of life of any of its processes."
  def most_running(entries) do
    signs = for {_kind, %{limit: :places} = attempt, at} <- entries, do: {attempt, at}

    # Within one millisecond, ends come before starts.
    changes =
      for {_, times} <- Enum.group_by(signs, &elem(&1, 0), &elem(&1, 1)),
          change <- [{Enum.min(times), 1}, {Enum.max(times), -1}],
          do: change

    changes
    |> Enum.sort()
    |> Enum.scan(0, fn {_, by}, sum -> sum + by end)
    |> Enum.max(fn -> 0 end)
  end

  @doc """
  No `window` has more starts than the rate allows, in all and for each tenant. Each of the
  `restarts` of its period allows as many again, once the fault has begun.
  """
  def rate(entries, name, maxima, {window, fault_at, restarts}) do
    Enum.flat_map(shares(entries, maxima), fn {whose, own, max} ->
      times = starts(own, name)

      excessive =
        for last <- times,
            count = Enum.count(times, &(&1 <= last and &1 > last - window)),
            count > max * if(last >= fault_at, do: 1 + restarts, else: 1),
            do: count

      for count <- Enum.take(Enum.sort(excessive, :desc), 1),
          do: "limits: #{count} starts of #{whose} in #{window} ms, but #{name} allows #{max}"
    end)
  end

  def starts(entries, name), do: for({:start, %{limit: ^name}, at} <- entries, do: at)

  @doc "A job that has refunded after a saved error never ships."
  def branches(entries) do
    for {:refunded, %{job: job, key: key}} <- entries,
        {:shipped, %{job: ^job}} <- entries,
        uniq: true,
        do: "steps: a job of #{key} has both refunded and shipped"
  end

  @doc "A retried job repeats its forgotten step and no other, with the same idempotency keys."
  def retries(entries) do
    passed_in =
      Enum.group_by(
        for({:passed, step} <- entries, do: step),
        &{&1.key, &1.number},
        & &1.run
      )

    repeated =
      for {:executes, %{key: key, number: number, run: run}, _, _} <- entries,
          Enum.any?(Map.get(passed_in, {key, number}, []), &(&1 < run)),
          do: "retries: the retried run #{run} of #{key} has repeated its step #{number}"

    keys = for {:executes, step, key, _} <- entries, do: {{step.key, step.number}, key}
    drafts = for {:drafts, step, key} <- entries, do: {{step.key, :draft}, key}

    unforgotten =
      for {{key, _}, 1} <- Enum.frequencies_by(drafts, &elem(&1, 0)),
          do: "retries: #{key} has never repeated its forgotten step"

    repeated ++ unforgotten ++ ambiguous("retries: several idempotency keys", keys ++ drafts)
  end

  defp shares(entries, {max, max_of_tenant}) do
    tenants = Enum.group_by(entries, &elem(&1, 1).tenant)

    [
      {"all tenants", entries, max}
      | for({tenant, own} <- tenants, do: {tenant, own, max_of_tenant})
    ]
  end

  defp ambiguous(what, pairs) do
    for {key, [_, _ | _] = all} <- Enum.group_by(Enum.uniq(pairs), &elem(&1, 0), &elem(&1, 1)),
        do: "#{what}: #{inspect(key)} has #{inspect(all)}"
  end

  defp whole?(:done, [first | _] = tokens) do
    {run, _} = position({:token, first})
    tokens == for index <- 1..Assistant.Mock.tokens(), do: "#{run}:#{index}"
  end

  defp whole?(status, tokens), do: status == :stopped or {status, tokens} == {:no_credit, []}

  defp take(:joined, page), do: page
  defp take({:gap, :answer}, page), do: %{page | gap: true}

  defp take({:started, :answer}, %{open: false} = page),
    do: %{page | open: true, gap: false, count: 0, run: nil}

  defp take({:ended, :answer}, %{open: true} = page),
    do: %{page | open: false, done: if(page.gap, do: page.done, else: page.run || page.done)}

  defp take({:kept, :answer, events}, %{open: true} = page),
    do: Enum.reduce(events, page, &if(&2.wrong, do: &2, else: add(position(&1), &2)))

  defp take({:changed, %{turns: %{elements: []}}}, page), do: page

  defp take({:changed, %{turns: %{elements: [turn]}}}, page) do
    tokens = for token <- String.split(turn.answer), do: position({:token, token})
    %{page | saved: List.last(tokens, {nil, length(turn.tools)})}
  end

  defp take(notice, page), do: %{page | wrong: "#{inspect(notice)} out of turn"}

  defp add({run, count}, page) do
    follows = count == page.count + 1 or (page.gap and count > page.count)

    if follows and page.run in [nil, run] and (run == nil or run > page.done),
      do: %{page | run: run, count: count},
      else: %{page | wrong: "#{inspect({run, count})} after #{inspect(page)}"}
  end

  # An event's run, if it shows it, and its place in that run.
  defp position({:tool, {stage, _, _}, _result}), do: {nil, stage}

  defp position({:token, text}) do
    [run, index] = text |> String.trim() |> String.split(":")
    {String.to_integer(run), 2 + String.to_integer(index)}
  end
end
