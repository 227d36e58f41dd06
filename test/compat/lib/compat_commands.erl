%% SPDX-License-Identifier: Apache-2.0
%% The commands for states, configuration, deployments, backups, PostgreSQL, security and
%% monitoring, and all that is served over HTTP, on a member with two workers and a database.
-module(compat_commands).
-export([run/0]).
-import(compat, [on/2, work/1]).

-define(MEMBER, 'shop@127.0.0.1').
-define(SERVER, "compat_server/1").
%% These keys are null at some moments.
-define(VARIES, [failures, silent_ms, arguments, object, warning]).

run() ->
    ok = compat_postgres:start(),
    Member = member(?MEMBER, 11, ["--http-listen", address(12), "--probe-listen", address(13)]),
    [Worker | _] = Workers = [worker(N) || N <- [1, 2]],
    _ = [{ok, _} = on(Worker, fun() -> quorate_server:call(Server, {add, 1}, 30000) end)
         || Server <- [{compat_server, 1}, {compat_server, 1}, {compat_server, 2},
                       {compat_server, 3}, {compat_cart, 1}]],
    ok = on(Worker, fun() -> compat_box:exceed_budget(<<"greedy">>) end),
    states(),
    records(Worker),
    held_work(Worker),
    doubts(Worker),
    tree(Worker),
    locks(),
    names(Worker),
    failed_sandboxes(Worker),
    jobs(Worker),
    config(),
    security(),
    monitoring(),
    store(),
    backups(),
    deploy(Worker, fun() -> http(Worker) end),
    final_backup(),
    #{cluster := Cluster} = compat:ask(?MEMBER, store_manager, status, []),
    _ = compat:kill(Member),
    lists:foreach(fun compat:kill_node/1, Workers),
    put({word, "CLUSTER"}, binary_to_list(Cluster)),
    successors().

http(Worker) ->
    {ok, _} = on(Worker, fun() -> quorate_server:call({compat_server, 1}, get, 30000) end),
    [compat_cli:compare(Label, Shape)
     || {Label, Shape} <- compat_http:answers(compat:base() + 12, ?SERVER)
                              ++ compat_http:probes(compat:base() + 13)].

states() ->
    both(["sandbox show SERVER", "state history SERVER", "state show SERVER",
          "state show SERVER previous", "state revert SERVER previous",
          "sandboxes --prefix compat_server/1"]),
    once(["state show nobody", "state history nobody", "state revert SERVER yesterday",
          "state revert SERVER previous --exact",
          "sandbox show nobody", "sandbox stop compat_server/2", "sandbox stop nobody",
          "recover states nobody@127.0.0.1", "cluster merge apply 0123456789abcdef0"]).

records(Worker) ->
    ok = on(Worker, fun() -> compat_work:enforce(<<"enforced">>) end),
    {ok, #{epoch := Epoch}} = compat:ask(?MEMBER, quorate, sandbox, [<<?SERVER>>]),
    Keep = fun() ->
        {ok, _} = compat:ask(?MEMBER, conflict_resolver, keep_copy, [<<?SERVER>>, Epoch, x, #{}])
    end,
    _ = Keep(),
    both(["isolation list", "conflict list", "conflict list SERVER", "recover evicted",
          "recover evicted --list", "recover evicted --adopt", "recover evicted --delete-states"]),
    once(["recover evicted --adopt --sandbox nobody", "recover evicted --adopt --delete-states"]),
    once(["isolation remove enforced", "isolation remove nobody", "conflict discard SERVER"]),
    _ = Keep(),
    once(["conflict discard --prefix compat_server/ -o json"]).

%% The revert brings the ended job back.
held_work(Worker) ->
    ok = on(Worker, fun() -> compat_jobs:place_order(1) end),
    both(["timeline compat_order/1", "timeline compat_order/1 --values"]),
    once(["timeline compat_order/2", "state revert compat_order/1 previous --hold-timers"]),
    both(["work list", "work release compat_order --kind job --dry-run"]),
    once(["work release --kind message --yes -o json", "work discard",
          "work discard compat_order/1 --status held --yes -o json",
          "sandbox stop compat_order/1 --yes"]).

doubts(Worker) ->
    ok = on(Worker, fun() -> compat_jobs:keep_failed({compat_order, 3}, in_doubt) end),
    both(["jobs list compat_order/3", "timeline compat_order/3"]),
    api("jobs?servers=compat_order/3"),
    ok = on(Worker, fun() -> quorate:stop_sandbox(<<"compat_order/3">>) end).

tree(Worker) ->
    ok = on(Worker, fun compat_trees:open_room/0),
    api("tree?id=room"),
    ok = on(Worker, fun() -> quorate:stop_sandbox(<<"room">>) end).

locks() ->
    {ok, _} = compat:ask(?MEMBER, quorum_manager, acquire_lock,
                         [<<"billing/1">>, #{ttl => 60000, holder => me}]),
    both(["locks", "lock show billing/1"]),
    api("locks?prefix=bill&limit=1"),
    once(["locks --prefix bill -o json", "lock show nobody", "lock delete billing/1 --yes",
          "lock release billing/1 999999", "lock release billing/1", "lock delete billing/1"]).

names(Worker) ->
    {ok, _} = on(Worker, fun() ->
        quorate:register(clock, spawn(timer, sleep, [infinity]), #{})
    end),
    both(["names"]).

failed_sandboxes(Worker) ->
    Id = <<"refusing">>,
    lists:foreach(fun(Command) ->
        {error, {start_failed, _}} =
            on(Worker, fun() -> quorate:create_sandbox(Id, {compat_box, refuse, []}) end),
        once([Command]),
        ok = on(Worker, fun() -> quorate:stop_sandbox(Id) end)
    end, ["sandbox retry --all", "sandbox retry --all --prefix refus -o json"]).

api(Path) ->
    {Label, Shape} = compat_http:api_answer(compat:base() + 12, Path),
    compat_cli:compare(Label, Shape).

%% Leaves a failed job for the HTTP API.
jobs(Worker) ->
    Fail = fun() -> ok = on(Worker, fun() -> compat_jobs:keep_failed({compat_workflow, 1}) end) end,
    ok = Fail(),
    both(["jobs list", "jobs list compat_workflow --summary", "jobs retry --dry-run"]),
    once(["jobs list compat_workflow/1 --status failed,failing --name pay --error declined "
          "--function compat_workflow:refuse --newer-than 1h --limit 5 -o json",
          "jobs list --older-than 1h --id 0123456789ABCDEF0123456789ABCDEF -o json",
          "jobs list compat_workflow/1 --values -o json",
          "jobs retry --action-id fix --dry-run -o json",
          "jobs list nobody", "jobs list --status lost", "jobs retry"]),
    _ = [begin once([Command]), ok = Fail() end
         || Command <- ["jobs retry --yes -o json", "jobs fail --yes -o json",
                        "jobs discard --yes -o json", "jobs discard compat_workflow --yes"]],
    ok.

config() ->
    ok = file:write_file(work("values.ini"), "[shop]\nopen = true\n"),
    put({word, "VALUES"}, work("values.ini")),
    once(["config set shop.limit=1"]),
    #{revision := First} = compat:ask(?MEMBER, config_sync, list, []),
    put({word, "REVISION"}, integer_to_list(First)),
    once(["config set shop.limit=2 --expect REVISION -o json",
          "config set shop.limit=3 --expect REVISION"]),
    both(["config get shop.limit", "config list --prefix shop.", "config history --limit 1",
          "config diff REVISION", "config sync", "config status"]),
    once(["config set --file VALUES --force", "config set shop.token=x --hidden --label zone=a",
          "config get nobody", "config delete shop.open", "config delete shop.limit -o json",
          "config revert REVISION -o json", "config revert REVISION"]).

deploy(Worker, WhileOpen) ->
    Start = "deploy start shop --no-auto-revert --min-healthy-time 0 --wait ",
    Write = fun() ->
        {ok, _} = on(Worker, fun() -> quorate_server:call({compat_cart, 1}, {add, 1}, 30000) end)
    end,
    both(["deploy plan shop --canary 100% --to 2 --limit 1"]),
    once(["deploy start shop", "deploy status nothing",
          Start ++ "--canary 99.99% --max-parallel 8 --tolerance 2% -o json"]),
    _ = Write(),
    both(["deploy status shop", "deploy pause shop"]),
    _ = WhileOpen(),
    once(["deploy status shop --wait", "deploy finish shop",
          "deploy promote shop --wait -o json", "deploy rollback shop --wait -o json"]),
    both(["deploy list", "deploy dropped shop"]),
    once(["deploy discard shop -o json", Start ++ "--blue-green", "deploy finish shop -o json",
          "deploy forget shop"]).

security() ->
    both(["security credentials", "security identity shop1@127.0.0.1", "security disconnect",
          "audit --limit 3"]),
    once(["security identity nobody@127.0.0.1", "security revoke 0A1B"]),
    both(["security revoked"]),
    json("security check", [verdict, {rows, findings}]).

monitoring() ->
    both(["violations", "violations SERVER"]),
    once(["probe startup", "probe ready", "probe live", "alert test"]),
    json("capacity", [{rows, resources}, failover, failover_age_ms, not_evictable, disk_limit]),
    json("alert list", [alerts]),
    json("trace SERVER", [{rows, spans}, missing, clocks]),
    json("trace", [spans, missing, clocks, truncated]).

store() ->
    once(["store migrate members", "store accept", "store migrate postgres -o json",
          "store accept --dry-run", "store start-empty", "store dismiss 0123456789abcdef"]),
    both(["store status"]).

backups() ->
    put({word, "URL"}, work("repository")),
    put({word, "KEY"}, work("new cookie")),
    both(["backup create URL --key-file KEY", "backup drill URL --key-file KEY --dir HERE",
          "backup restore URL --key-file KEY --sandbox SERVER"]),
    once(["sandbox erase compat_server/3 --repository URL --key-file KEY -o json",
          "sandbox erase nobody", "backup create URL --key-file KEY --full"]),
    _ = [tell(Command ++ Output, [], [])
         || Command <- ["backup list URL --key-file KEY", "backup verify URL --key-file KEY",
                        "backup find URL SERVER --key-file KEY",
                        "backup show URL SERVER --key-file KEY",
                        "backup prune URL --key-file KEY --keep 2"], Output <- ["", " -o json"]],
    put({word, "LOCAL"}, work("loaded")),
    _ = [tell(Command ++ " --key-file KEY", [], [])
         || Command <- ["backup export URL --sandbox SERVER",
                        "backup export URL --sandbox SERVER --etf", "backup find URL nobody",
                        "backup load URL --dir LOCAL --no-timers -o json"]],
    tell("backup list URL", [], []).

final_backup() ->
    once(["backup create URL --key-file KEY --final -o json",
          "backup resume URL --key-file KEY"]).

%% New clusters, after the loss of the member.
successors() ->
    Adopter = member('adopter@127.0.0.1', 11, ["--await-restore"]),
    once(["store adopt", "store adopt --cluster CLUSTER --force -o json"]),
    _ = compat:kill(Adopter),
    Restored = member('restored@127.0.0.1', 11, ["--await-restore"]),
    once(["backup restore URL --key-file KEY",
          "backup restore URL --key-file KEY --cluster CLUSTER -o json"]),
    _ = compat:kill(Restored),
    Copy = member('copy@127.0.0.1', 11, ["--await-restore"]),
    once(["backup restore URL --key-file KEY --copy --no-timers -o json"]),
    compat:kill(Copy).

member(Name, Number, Arguments) ->
    Text = atom_to_list(Name),
    Member = compat_cli:start(Text, ["--name", Text, "--data-dir", work(Text),
                                     "--listen", address(Number), "--cookie-file", work("cookie"),
                                     "--lease-profile", "patient", "--rebalance", "none",
                                     "--trace-sample-one-in", "1"
                                     | compat_postgres:arguments() ++ Arguments], []),
    true = compat_cli:ready(Member),
    put(target, Text ++ "=" ++ address(Number)),
    true = compat:await(database, fun() ->
        maps:get(postgres, compat:ask(Name, store_manager, status, [])) =:= ready
    end),
    Member.

worker(N) ->
    _ = compat_shop:build(work(""), N),
    Worker = compat_shop:worker("shop" ++ integer_to_list(N), work(""), N,
                                [{member, {existing, [?MEMBER]}}, {ownership_journal, off},
                                 {max_load, #{memory => 100}}]),
    ok = compat_shop:await(?MEMBER, N),
    Worker.

address(Number) -> "127.0.0.1:" ++ integer_to_list(compat:base() + Number).

both(Commands) -> once([Command ++ Output || Command <- Commands, Output <- ["", " -o json"]]).

once(Commands) -> lists:foreach(fun(Command) -> tell(Command, live(), []) end, Commands).

json(Command, Loose) -> tell(Command ++ " -o json", live(), Loose).

live() -> ["-t", get(target), "--cookie-file", work("cookie"), "--timeout", "25s"].

%% Progress goes to standard error, and is not recorded.
tell(Command, More, Loose) ->
    Words = [case Word of
                 "SERVER" -> ?SERVER;
                 "HERE" -> work("");
                 _ -> case get({word, Word}) of undefined -> Word; Value -> Value end
             end || Word <- string:lexemes(Command, " ")],
    Program = filename:join([compat:product(), "priv", "quorate"]),
    Result = compat:command("/bin/sh", ["-c", "exec \"$@\" 2>/dev/null", "sh", Program
                                        | Words ++ More], []),
    compat_cli:compare(Command, compat_cli:shape(Result, ?VARIES ++ Loose)).
