# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# shellcheck disable=SC2154 # `run` sets $page
# For `run`: the pages whose blocks are parts of a project, and need code around them.

page_names() {
    check_page 1 -- elixir
    cat >names.block <<END
# iex --name names@127.0.0.1 --cookie secret -S mix
defmodule Shop.Clock do
  use Agent
  def start_link(options), do: Agent.start_link(fn -> :noon end, options)
end
$(block elixir)
# A moment later:
is_pid(GenServer.whereis({:via, Quorate, :clock}))
# => true
Agent.get({:via, Quorate, :clock}, & &1)
# => :noon
END
    run_elixir names-singleton names.block
}

page_servers() {
    check_page 6 'elixir cart' 'elixir request_id' -- 'elixir '{token,preview,checkout,webhook}
    cat >servers.block <<END
$(block 'elixir cart')
$(block 'elixir request_id')
{user, item, event_id} = {8, :plums, "event-1"}
$(block 'elixir webhook')
$(block 'elixir webhook')
Shop.Cart.items(8)
# => [:plums]
defmodule Shop.Session do
  use Quorate.Server
$(block 'elixir token')
end
Shop.Session.call!(1, :token) == Shop.Session.peek!(1).token
# => true
defmodule Blog.Preview, do: def(fetch(url), do: "title of " <> url)
defmodule Blog.Post do
  use Quorate.Server
  def init(_id), do: {:ok, %{url: nil, title: nil}}
$(block 'elixir preview')
end
Blog.Post.call!(1, {:link, "a"})
# A moment later:
Blog.Post.peek!(1)
# => %{title: "title of a"}
defmodule Shop.Order do
  use Quorate.Server
  def init(_number), do: {:ok, [:figs]}
$(block 'elixir checkout')
  def handle_cast({:items, items}, _order), do: {:noreply, {:ordered, items}}
end
Shop.Order.call!(1, {:check_out, 2})
# A moment later:
{Shop.Order.peek(1), Shop.Order.peek(2)}
# => {{:error, :not_found}, {:ok, {:ordered, [:figs]}}}
END
    run_elixir servers-elixir servers.block
}

page_jobs() {
    check_page 4 'elixir jobs' -- 'elixir '{answers,names,periodic}
    parse periodic
    cat >jobs.block <<END
$(block 'elixir jobs')
defmodule Shop.Moody do
  def charge(0, _), do: {:error, :declined}
  def charge(_, _), do: Agent.get_and_update(Shop.Moody, fn [next | rest] -> {next, rest} end)
end
Agent.start(fn -> [error: {:rate_limited, 1}, error: :down, ok: "receipt"] end, name: Shop.Moody)
defmodule Shop.Careful do
  use Quorate.Server
  def init(_order), do: {:ok, :new}
  def handle_call(cents, _from, :new) do
    job = {:job, :charge, {Shop.Careful, :charge, [cents]}, max_attempts: 2, backoff: 1}
    {:reply, :ok, :paying, [job]}
  end
$(block 'elixir answers' | sed 's/Shop.Provider/Shop.Moody/')
end
for cents <- 0..1, do: Shop.Careful.call!(cents, cents)
# A moment later:
{Shop.Careful.peek!(0), Shop.Careful.peek!(1)}
# => {:declined, {:paid, "receipt"}}
defmodule Shop.Mailer, do: def(invite(_to), do: :sent)
defmodule Shop.Team do
  use Quorate.Server
  def init(_id), do: {:ok, %{}}
$(block 'elixir names')
end
Shop.Team.call!(1, {:invite, ["ann", "bob"]})
# A moment later:
Shop.Team.peek(1)
# => {:ok, %{"ann" => :invited, "bob" => :invited}}
END
    run_elixir jobs-elixir jobs.block
}

# The model fails once, after the first step.
page_long-jobs() {
    check_page 3 -- 'elixir '{steps,save_error,stopping}
    parse save_error
    cat >long-jobs.block <<END
# iex -S mix
defmodule Research.Model do
  def ask!(prompt) do
    run = Quorate.Server.job().run
    if run == 1 and prompt =~ "Write", do: exit(:provider_is_down), else: "#{prompt} (#{run})"
  end
end
$(block 'elixir steps')
Research.call!(1, {:research, "bees"})
# A moment later:
Research.peek!(1)
# => {:done, "Write: Plan: bees (1) (2)"}
defmodule Translation do
  use Quorate.Server
  alias Quorate.Server
  def init(_key), do: {:ok, :new}
  def handle_call(pages, _, :new), do: {:reply, :ok, [], [{:job, 1, {Translation, :translate, [pages]}}]}
  def handle_async(1, {:ok, pages}, []), do: {:noreply, pages}
$(block 'elixir stopping')
end
Translation.call!(1, ["a", "b"])
# A moment later:
Translation.peek!(1)
# => ["Translate: a (1)", "Translate: b (1)"]
END
    run_elixir long-jobs-elixir long-jobs.block
}

# The sleep of a day is cut to a millisecond.
page_ecto() {
    check_page 2 -- 'elixir '{checkout,oban}
    parse checkout oban
}

page_workflows() {
    check_page 6 -- 'elixir '{workflow,reminder,result,compensation,timeline,archive}
    parse reminder
    parse compensation
    cat >workflows.block <<END
# iex -S mix
defmodule Shop.Mailer, do: def(ask_for_approval!(_cents, _key), do: :ok)
defmodule Shop.Provider, do: def(refund!(_cents, idempotency_key: _key), do: :ok)
$(block 'elixir workflow' | sed 's/:timer.hours(24)/1/')
Shop.Refund.call!(1, {:request, 250})
Shop.Refund.call!(1, {:decide, :approved})
# A moment later:
Shop.Refund.peek!(1)
# => :refunded
$(block 'elixir result')
END
    run_elixir workflows-elixir workflows.block
    # The same module with the clauses of the archive, and a stand-in for the table.
    cat >timeline.block <<END
# iex -S mix
defmodule Shop.Mailer, do: def(ask_for_approval!(_cents, _key), do: :ok)
defmodule Shop.Provider, do: def(refund!(_cents, idempotency_key: _key), do: :ok)
defmodule Table, do: def(upsert(_, _, key, change, _), do: :persistent_term.put(key, change))
$(block 'elixir workflow' |
        sed 's/:timer.hours(24)/1/; s/:keep$/&, timeline: true, project: true/; /def handle_async/d; $d')
$(block 'elixir archive' | sed 's/Quorate.Projection/Table/; s/^./  &/')
end
Shop.Refund.call!(17, {:request, 250})
Shop.Refund.call!(17, {:decide, :approved})
:ok = Quorate.Server.await_work(Shop.Refund)
$(block 'elixir timeline')
:persistent_term.get("17")
# => {:changed, %{status: "refunded", finished_at: %DateTime{}, receipt: :ok}}
END
    run_elixir workflows-timeline timeline.block
}

# The model hangs after two tokens. A further call tells when the server has them.
page_streams() {
    check_page 3 'elixir late' -- 'elixir '{chat,steps}
    parse steps
    local so_far='def handle_call(:so_far, _, s), do: {:reply, Quorate.Server.kept_events(:answer), s}'
    cat >streams.block <<END
# iex -S mix
defmodule Talk.Model do
  def stream(_prompt), do: Stream.concat(["Once", " upon"], Stream.timer(600_000))
end
$(block 'elixir chat' | sed "/def init/a $so_far")
Talk.Chat.call!(1, {:ask, "Tell a story"})
# A moment later:
Talk.Chat.call!(1, :so_far)
# => {:ok, ["Once", " upon"]}
$(block 'elixir late')
END
    run_elixir streams-elixir streams.block
}

page_messages() {
    check_page 2 'elixir messages' -- 'elixir refusal'
    cat >messages.block <<END
$(block 'elixir messages')
defmodule Bank.Polite do
  use Quorate.Server
  def init(name), do: Bank.Account.init(name)
  def handle_call(to, _from, 100), do: {:reply, :ok, 0, [{:send, {Bank.Polite, to}, {:credit, 100, "ann"}}]}
$(block 'elixir refusal' | sed 's/Bank.Account/Bank.Polite/')
end
Bank.Polite.call!("ann", "closed")
# A moment later:
Bank.Polite.peek!("ann")
# => 100
END
    run_elixir messages-elixir messages.block
}

page_subscriptions() {
    check_page 3 'elixir subscriptions' -- 'elixir '{follow,page}
    parse follow
    cat >subscriptions.block <<END
$(block 'elixir subscriptions')
last_key = "4"
$(block 'elixir page')
# => [{"42", ["Ship it"]}]
END
    run_elixir subscriptions-elixir subscriptions.block
}

# The job always fails, and then pauses for at least half an hour.
page_job-lifecycle() {
    check_page 3 'elixir '{work,held} -- text
    cat >waiting.block <<END
# iex -S mix
defmodule Shop.Payment do
  use Quorate.Server, history: true
  def init(_order), do: {:ok, :new}
  def handle_call(:pay, _from, :new),
    do: {:reply, :ok, :paying, [{:job, :charge, {Kernel, :exit, [:down]}, backoff: 3_600_000}]}
  def handle_call(:cancel, _from, :paying), do: {:reply, :ok, :canceled, [{:cancel_task, :charge}]}
  def handle_async(:charge, _result, _status), do: {:noreply, :failed}
end
Shop.Payment.call!(7, :pay)
# A moment later:
$(block 'elixir work')
Shop.Payment.call!(7, :cancel)
:ok = Quorate.Server.revert({Shop.Payment, 7}, :previous)
# A moment later:
$(block 'elixir held')
END
    run_elixir job-lifecycle-elixir waiting.block
}

# A node with an embedded member, which the shell blocks ask. Each deployment replaces the module.
page_bad-deployment() {
    check_page 12 'elixir '{dry_run,repair,retry,values,forget,finished,offer} -- \
        'elixir '{order,refund} 'sh '{look,decide,plain}
    local name
    for name in look decide plain; do block "sh $name" >"bad-$name.sh"; done
    cat >bad-deployment.block <<END
# iex --name bad@127.0.0.1 --cookie secret -S mix
Code.put_compiler_option(:ignore_module_conflict, true)
env = [{"QUORATE_TARGET", "quorate-bad@127.0.0.1"}, {"RELEASE_COOKIE", "secret"}]
sh = &System.cmd("bash", &1, env: env, stderr_to_stdout: true)
failed = fn -> with {:ok, page} <- Quorate.Server.jobs(Shop.Order, status: :failed), do: length(page.jobs) end
Agent.start(fn -> 0 end, name: Shop.Payments)
defmodule Shop.Payments do
  def charge!(_key), do: Agent.update(Shop.Payments, &(&1 + 1))
  def refund!(cents, _key) when is_integer(cents), do: :ok
end
defmodule Shop.Mailer, do: def(ask_for_amount!(_key), do: :sent)
defmodule Shop.Carrier do
  def ship!(<<_::binary-5>>), do: :parcel
  def ship!(zip), do: raise(ArgumentError, "no such zip code: #{zip}")
end
$(block 'elixir order' | sed 's/on_failure: :keep/&, sleep_after: 600_000/; s/\[zip\]}/&, max_attempts: 1/')
for number <- 1..50, do: Shop.Order.call!(number, {:place, if(number <= 4, do: "02134", else: "94103")})
# A moment later:
failed.()
# => 4
# A moment later:
elem(sh.(["-c", "quorate health"]), 0) =~ "jobs_failed"
# => true
{seen, 0} = sh.(["-eu", "bad-look.sh"])
for text <- [~r/4 +Shop.Order +fulfil +Shop.Order.fulfil.1 +failed +ArgumentError/, "no such zip code: 2134"], do: seen =~ text
# => [true, true]
# A moment later:
Enum.count(Quorate.Server.stream(Shop.Order), &match?({_, %{status: :shipped}}, &1))
# => 46
$(block 'elixir order' | sed '/String.to_integer/d')
$(block 'elixir dry_run')
$(block 'elixir repair')
{_, 0} = sh.(["-eu", "bad-decide.sh"])
# A moment later:
{Shop.Order.peek!(4).status, failed.()}
# => {:to_refund, 3}
{retried, 0} = sh.(["-eu", "bad-plain.sh"])
retried =~ ~r/3 jobs match.*changed +3/s
# => true
# A moment later:
failed.()
# => 3
$(block 'elixir retry')
# A moment later:
for number <- 1..3, do: Shop.Order.peek!(number).status
# => [:shipped, :shipped, :shipped]
Agent.get(Shop.Payments, & &1)
# => 50
$(block 'elixir refund' | sed 's/timeout: 10_000/max_attempts: 1/')
for request <- [:request, {:approve, "12,50"}], do: Shop.Refund.call!(4, request)
# A moment later:
$(block 'elixir values')
$(block 'elixir forget')
# A moment later:
$(block 'elixir finished')
$(block 'elixir refund' | sed 's/:payed/:paid/')
$(block 'elixir offer')
# A moment later:
Shop.Refund.peek!(4)
# => :paid
END
    run_elixir bad-deployment-story bad-deployment.block
}

page_alerts() {
    check_page 2 -- elixir json
    (umask 077 && echo http://127.0.0.1:1/ | tee slack_url >heartbeat_url)
    printf '%s\n' 'import Config' "$(block elixir | sed "s,/run/secrets,$PWD,")" >alerts.exs
    cat >alerts.block <<'END'
# iex --name alerts@127.0.0.1 --cookie secret -pa _build/prod/lib/quorate/ebin
Application.put_all_env(Config.Reader.read!("alerts.exs"), persistent: true)
{:ok, _} = Application.ensure_all_started(:quorate)
Enum.sort(for receiver <- :quorate.alerts().receivers, do: receiver.kind)
# => [:heartbeat, :slack]
END
    run_elixir alerts-settings alerts.block
}

# parse NAME...: blocks that need Phoenix or Ecto are only parsed.
parse() {
    local name file
    file=$(basename "$page" .md)-syntax
    for name in "$@"; do block "elixir $name"; done >"$file.ex"
    expect 0 "$file" elixir -e "Code.string_to_quoted!(File.read!(\"$file.ex\"))"
}

page_phoenix() {
    check_page 4 -- 'elixir '{model,chat,live,test}
    parse live test
    cat >tutorial.block <<END
# iex -S mix
$(block 'elixir model')
$(block 'elixir chat')
Assistant.Chat.ask("first", "demo", "hello")
Quorate.Server.await_work({Assistant.Chat, "first"})
for turn <- Assistant.Chat.peek!("first").turns, do: {turn.status, tl(turn.events)}
# => [{:done, [token: "You ", token: "said: ", token: "hello "]}]
Assistant.Chat.ask("first", "demo", "hmm")
Assistant.Chat.stop_answer("first")
for turn <- Assistant.Chat.peek!("first").turns, do: turn.status
# => [:done, :stopped]
END
    run_elixir phoenix-chat tutorial.block
}

# The chat of the first page, with the changes of the second.
page_phoenix-credit() {
    check_page 7 -- 'elixir '{account,paying,limits,reports,test,seeds,router}
    parse reports test router
    printf '%s\n' 'import Config' "$(block 'elixir limits')" >credit.exs
    cat >credit.block <<END
# iex -pa _build/prod/lib/quorate/ebin
Application.put_all_env(Config.Reader.read!("credit.exs"), persistent: true)
Application.put_env(:quorate, :member, :local, persistent: true)
{:ok, _} = Application.ensure_all_started(:quorate)
defmodule Assistant.Repo do
  def __adapter__, do: Ecto.Adapters.Postgres
  def query!(_sql, _row, _options), do: :ok
end
$(page=$top/docs/start/phoenix.md block 'elixir model')
$(page=$top/docs/start/phoenix.md block 'elixir chat' | sed '/The next page replaces both/,$d; s/on_failure: :keep/&, handle_delete: true/')
$(block 'elixir paying' | sed 's/^./  &/')
end
$(block 'elixir account')
$(block 'elixir seeds')
for _ <- 1..2, do: Assistant.Seeds.run()
for tenant <- ["demo", "poor"], do: Assistant.Chat.ask(tenant, tenant, "hello")
# A moment later:
{Assistant.Account.peek!("demo"), for(turn <- Assistant.Chat.peek!("poor").turns, do: turn.status)}
# => {%{credit: 9997}, [:no_credit]}
Assistant.Chat.ask("gone", "demo", "hmm")
Assistant.Chat.delete("gone")
Quorate.Server.await_work()
{:ok, %{pid: account}} = Quorate.sandbox(Quorate.Server.id({Assistant.Account, "demo"}))
:sys.get_state(account)
# => %{credit: 9997, reserved: %{}}
Assistant.Account.cast("poor", {:settle, "a chat of the first page", 4})
Assistant.Account.top_up("poor", 1, "a cent")
Assistant.Account.peek!("poor")
# => %{credit: 1}
END
    run_elixir phoenix-credit credit.block
}

# The repository keeps the values of each key's last statement. projection_test.exs runs
# the SQL in real databases.
page_projections() {
    check_page 4 -- 'elixir '{room,query,erase,fill}
    parse query
    cat >projections.block <<END
# iex -S mix
defmodule Chat.Repo do
  def __adapter__, do: Ecto.Adapters.Postgres
  def query!("SELECT" <> _, _, _options), do: %{rows: [["users"]]}
  def query!(_sql, [key | row], _options), do: Agent.update(Chat.Repo, &Map.put(&1, key, row))
end
$(block 'elixir room')
defmodule Chat.Erasing do
$(block 'elixir erase')
end
Agent.start(fn -> %{} end, name: Chat.Repo)
for user <- ["ann", "bob"], do: Chat.Room.call!("lobby", {:join, user})
$(block 'elixir fill')
Chat.Erasing.project("gone", :deleted, String.duplicate("0", 32))
Agent.get(Chat.Repo, & &1)
# => %{"lobby" => ["", _, false, 2], "gone" => ["", _, true, 0]}
END
    run_elixir projections-room projections.block
}

# test/packages runs the tests of the cart in a project.
page_testing-applications() {
    check_page 4 -- 'elixir '{cart_test,order_test,payment_test,projection_test}
    parse projection_test
    cat >payment.block <<END
# iex -S mix
ExUnit.start(autorun: false)
$(page=${page%/*}/jobs.md block 'elixir jobs' | sed -n '/^defmodule/,/^end/p')
$(page=${page%/*}/timers.md block 'elixir timers' | sed -n '/^defmodule/,/^end/p')
$(block 'elixir order_test')
$(block 'elixir payment_test')
ExUnit.run()
# => %{total: 2, failures: 0}
END
    run_elixir testing-applications-payment payment.block
}

page_changing-servers() {
    check_page 4 -- 'elixir '{counts,split,upgrade,cache}
    cat >changing.block <<END
# iex -S mix
defmodule Shop.Before do
  use Quorate.Server, name: "Shop.Counts"
  def init(_user), do: {:ok, []}
  def handle_call(item, _from, items), do: {:reply, :ok, [item | items]}
end
for _ <- 1..2, do: Shop.Before.call!(1, :apples)
$(block 'elixir counts' | sed 's/Shop.Cart/Shop.Counts/')
Shop.Counts.peek!(1)
# => %{apples: 2}
Shop.Counts.call!(2, {:add, :figs})
{Shop.Before.peek!(2), Shop.Counts.delete(2)}
# => {[:figs], :ok}
Code.put_compiler_option(:ignore_module_conflict, true)
$(block 'elixir counts' | sed 's/Shop.Cart/Shop.Counts/; s/, save_as: 1//; /def dump/d')
$(block 'elixir upgrade' | sed 's/Shop.Cart/Shop.Counts/')
defmodule Shop.Cached do
  use Quorate.Server
$(block 'elixir cache')
  def handle_call(item, _from, _cart), do: {:reply, :ok, %{items: [item], prices: :cached}}
end
Shop.Cached.call!(1, :apples)
Shop.Cached.peek!(1)
# => %{items: [:apples], prices: %{}}
END
    run_elixir changing-servers-states changing.block
    cat >split.block <<END
# iex -S mix
defmodule Split.Before do
  use Quorate.Server, name: "Split.Account"
  def init(_tenant), do: {:ok, %{credit: 0, reserved: %{}}}
  def handle_call(credit, _from, account), do: {:reply, :ok, %{account | credit: credit}}
end

Split.Before.call!("demo", 70)

defmodule Split.Account do
$(block 'elixir split' | sed 's/^./  &/')
  def project(_tenant, _change, _version), do: :ok
end

Split.Account.peek("demo")
# => {:ok, %{credit: 70}}
END
    run_elixir changing-servers-split split.block
}

page_tapes() {
    check_page 3 -- 'elixir '{chat,read,archive}
    cat >tapes.block <<END
# iex -S mix
defmodule Support.Archive, do: def(put!(_key, [{"hello", {1, _}} | _]), do: :ok)
$(block 'elixir chat' | sed '$d')
$(block 'elixir archive' | sed 's/^./  &/')
end
$(block 'elixir read')
Support.Chat.call!(1, :archive)
# A moment later:
Enum.to_list(Support.Chat.peek!(1).messages)
# => []
END
    run_elixir tapes-elixir tapes.block
}

page_timers() {
    check_page 4 'elixir timers' 'elixir cron' -- 'elixir '{resume,schedule}
    parse schedule
    blocks elixir timers
    blocks elixir cron
    cat >resume.block <<END
# iex -S mix
defmodule Shop.Closed do
  use Quorate.Server
  def init(_number), do: {:ok, %{status: :closed, closed_at: ~U[2020-01-01 00:00:00Z]}}
  def handle_call(:start, _from, order), do: {:reply, :ok, order}
$(block 'elixir resume')
end
Shop.Closed.subscribe!(1)
Shop.Closed.call!(1, :start)
receive do: ({:quorate_server, _, {:changed, %{status: status}}} when status != :closed -> status)
# => :archived
END
    run_elixir timers-resume resume.block
}

page_phoenix-production() {
    check_page 6 -- 'sh '{nodes,restart,rolling}
    { block 'sh nodes' && block 'sh restart' && block 'sh rolling'; } >production.sh
    expect 0 phoenix-production-syntax bash -n production.sh
}
