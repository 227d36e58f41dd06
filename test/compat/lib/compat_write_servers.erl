%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures that compat_open opens: servers in each place where their states are stored.
-module(compat_write_servers).
-export([names/0, fixture/1]).
-export([await_evicted/1, call/3, finish/5, numbered/1, sleep/2, sleepers/3, snapshot/2]).
-import(compat, [ask/4, on/2, work/1]).
-import(compat_facts, [record/2]).

-define(DAY_MS, 86400000).
%% Longer than the writing of a fixture takes, and over when it is opened a minute later.
-define(DUE_MS, 45000).
-define(SNAPSHOTS, ["--snapshot-log-size", "1MiB"]).
-define(EVICTS, ["--sleeping-max", "0"]).

names() ->
    ["servers", "deployment", "local", "backup", "encrypted", "restored", "postgres", "evicted",
     "parts", "trials", "kept"].

%% Three members that are killed, with a snapshot, a log after it, and audit files.
fixture("servers") ->
    [#{name := Name} = First | _] = Members =
        compat_write:members([servers1, servers2, servers3],
                             ["--role", "client@*=client" | ?SNAPSHOTS]),
    Worker = worker(Members),
    {Servers, Late} = servers(Worker),
    Facts = cluster(Name, Worker) ++ isolated(Name, Worker),
    {0, _} = compat_open:backup("create", [work("thrown-away")], numbered(First)),
    ok = snapshot(Members, Worker),
    Due = Late(),
    Client = compat:node("client", ["-pa", work("ebin")]),
    {error, forbidden} = on(Client, fun() -> rpc:call(Name, quorate, cordon, ['x@y']) end),
    compat:stop_node(Client),
    Audit = compat:await(audit, fun() ->
        Rows = [Row || #{function := Function} = Row <- ask(Name, quorate, audit_log, []),
                       Function =/= <<"quorate:audit_log">>],
        lists:any(fun(#{result := Result}) -> Result =:= <<"error: forbidden">> end, Rows)
            andalso {true, [{audit, Row} || Row <- Rows]}
    end),
    Asleep = [{answer, quorate, sandbox, [Id], ask(Name, quorate, sandbox, [Id])}
              || Id <- [<<"compat_server/asleep">>, <<"isolated">>]],
    Backup = maps:with([phase, last_backup], ask(Name, backup_manager, status, [])),
    finish("servers", Members, [Worker], [],
           [{open, members}, {answer, backup_manager, status, [], Backup},
            {answer, config_sync, history, [], ask(Name, config_sync, history, [])}
            | Asleep ++ Audit ++ Due ++ Servers ++ Facts]);

%% A canary with a new schema, whose rollback drops its writes.
fixture("deployment") ->
    [#{name := Name}] = Members = compat_write:members([deployment], ?SNAPSHOTS),
    Old = worker(Members),
    Keys = [1, 2, 3, 40, 50, 600, 700, 8000, 9000, 12345],
    Add = fun(N) -> [{ok, _} = call(Old, {compat_cart, Key}, {add, N * Key}) || Key <- Keys] end,
    _ = Add(1),
    New = worker("second", 2, Members),
    Rules = #{canary => 30, auto_revert => false, min_healthy_time => 0,
              healthy_deadline => ?DAY_MS, progress_deadline => ?DAY_MS, tolerance => 2},
    {ok, _} = ask(Name, deployment, start, [shop, Rules]),
    ok = healthy(Name),
    _ = Add(10),
    First = [record(Old, {cart, Key}) || Key <- Keys],
    ok = snapshot(Members, Old),
    {ok, _} = ask(Name, deployment, promote, [shop, #{canary => 55}]),
    ok = healthy(Name),
    _ = Add(100),
    Carts = [record(Old, {cart, Key}) || Key <- Keys],
    ["1", "2"] = lists:usort([Vsn || {cart, _, {ok, {Vsn, _}}} <- Carts]),
    {ok, #{from := From, to := To} = Status} = ask(Name, deployment, status, [shop]),
    Kept = maps:with([deployment, app, canary, rollback, started_ms, options, moved], Status),
    Open = Kept#{from => maps:remove(workers, From), to => maps:remove(workers, To)},
    %% Each cart goes back to what it had when it left the old release.
    Back = [case {Early, Late} of
                {"2", _} -> Key;
                {_, "2"} -> 11 * Key;
                _ -> 111 * Key
            end || {{cart, Key, {ok, {Early, _}}}, {cart, _, {ok, {Late, _}}}}
                       <- lists:zip(First, Carts)],
    finish("deployment", Members, [Old, New], ["shop-1", "shop-2"],
           [{open, members}, {shop, [1, 2]}, {answer, deployment, status, [shop], {ok, Open}}
            | Carts ++ [{rolled_back, Keys, [{ok, {"1", Count}} || Count <- Back]}]]);

fixture("local") ->
    Dir = work("local"),
    Worker = compat:worker("local", [{member, local}, {data_dir, Dir}], []),
    {Servers, Late} = servers(Worker),
    Due = outboxes(Worker, continues) ++ Late(),
    ok = compat:kill_node(Worker),
    compat_write:keep_files("local", [{none, "local"}], ["local"],
                            [{open, local} | Due ++ Servers]);

%% Evicted sandboxes in a snapshot and in the log after it, and an evicted sandbox that was removed.
fixture("evicted") ->
    [#{name := Name}] = Members = compat_write:members([evicted], ?EVICTS ++ ?SNAPSHOTS),
    Worker = worker(Members),
    {Servers, Late} = servers(Worker),
    [{saved, Removed, _, _}, {saved, Woken, _, _} | _] = Sleepers = sleepers(Worker, 5, 10),
    ok = await_evicted(Name),
    Policy = policy(Worker),
    {0, _} = compat_open:backup("create", [work("noted")], numbered(hd(Members))),
    ok = snapshot(Members, Worker),
    ok = on(Worker, fun() -> quorate:stop_sandbox(Removed) end),
    {ok, _} = on(Worker, fun() -> quorate:wake(Woken) end),
    _ = [ok = sleep(Worker, Id) || Id <- [Woken, {compat_server, "large"}, {compat_counter, 1}]],
    Due = outboxes(Worker, continues) ++ Late(),
    ok = await_evicted(Name),
    Noted = maps:with([repositories], ask(Name, backup_manager, status, [])),
    Counts = maps:with([sandboxes], ask(Name, quorate, status, [])),
    Ids = [maps:with([id], Row) || Row <- ask(Name, quorate, sandboxes, [])],
    finish("evicted", Members, [Worker], [],
           [{open, members}, {answer, quorate, status, [], Counts},
            {answer, quorate, sandboxes, [], Ids},
            {answer, quorate, sandbox, [Woken], ask(Name, quorate, sandbox, [Woken])},
            {call, quorate, sandbox, [Removed], {error, not_found}},
            {answer, backup_manager, status, [], Noted}, Policy
            | tl(Sleepers) ++ Due ++ Servers]);

fixture("trials") -> compat_write_faults:trials();

fixture("kept") -> compat_write_faults:kept();

fixture("backup") -> repository("backup", none);

%% Like `encrypted', format 2 with evicted sandboxes whose records fill a part.
fixture("parts") ->
    ok = repository("parts", none),
    [_, _] = filelib:wildcard(work("parts/backups/*/*.part")),
    ok;

fixture("encrypted") ->
    {0, _} = compat:command(["cookie", "new", "--file", work("key")]),
    ok = repository("encrypted", "key"),
    [_, _] = filelib:wildcard(work("encrypted/backups/*/*.part")),
    ok;

%% The log of a cluster that was restored from a backup.
fixture("restored") ->
    {Cluster, Facts} = backed_up(origin, [work("origin-repository")]),
    [#{name := Name} = Member] = compat_write:members([restored], ["--await-restore"]),
    ok = compat_open:restore([work("origin-repository")], Cluster, numbered(Member)),
    Restore = maps:with([phase, restore], ask(Name, backup_manager, status, [])),
    finish("restored", [Member], [], [],
           [{open, members}, {answer, backup_manager, status, [], Restore} | Facts]);

fixture("postgres") ->
    ok = compat_postgres:start(),
    [#{name := Name} = Member] =
        compat_write:members([postgres], ["--state-store", "postgres"
                                          | ?EVICTS ++ compat_postgres:arguments()]),
    true = compat:await(database, fun() ->
        maps:get(postgres, ask(Name, store_manager, status, [])) =:= ready
    end),
    Worker = worker([Member]),
    {Servers, Late} = servers(Worker),
    Facts = cluster(Name, Worker) ++ sleepers(Worker, 3, 10),
    Due = outboxes(Worker, continues) ++ Late(),
    ok = await_evicted(Name),
    #{on_members := 0, cluster := Cluster} = ask(Name, store_manager, status, []),
    %% The configuration and the revoked certificates reach the database a moment later.
    timer:sleep(3000),
    137 = compat:kill(Member),
    ok = compat:kill_node(Worker),
    ok = compat_postgres:dump(work("dump.sql")),
    {ok, Dump} = file:read_file(work("dump.sql")),
    {match, _} = re:run(Dump, "^COPY quorate.evicted .*\n(?!\\\\\\.)", [multiline]),
    compat_write:keep("postgres", [Member], ["dump.sql"],
                      [{open, {postgres, "dump.sql"}}, {cluster, binary_to_list(Cluster)}
                       | Due ++ Servers ++ Facts]).

repository(Title, KeyFile) ->
    Repository = [work(Title) | [Word || KeyFile =/= none, Word <- ["--key-file", work(KeyFile)]]],
    {Cluster, Facts} = backed_up(list_to_atom(Title ++ "_origin"), Repository),
    {0, Json} = compat_open:backup("list", ["-o", "json" | Repository], none),
    {ok, #{backups := [_, _] = Rows}} = compat_json:decode(Json),
    compat_write:keep_files(Title, [{list_to_atom(Title ++ "@127.0.0.1"), "new"}],
                            [Title | [KeyFile || KeyFile =/= none]],
                            [{open, {repository, Title, KeyFile}}, {cluster, Cluster},
                             {backups, [Name || #{name := Name} <- Rows]} | Facts]).

%% A full backup, an incremental backup, and then an erasure.
backed_up(Short, [Dir | Key] = Repository) ->
    [#{name := Name} = Member] = compat_write:members([Short], ?EVICTS),
    Worker = worker([Member]),
    {Servers, Late} = servers(Worker),
    Facts = cluster(Name, Worker) ++ padding(Short, Name, Worker),
    {ok, _} = call(Worker, {compat_counter, "erased"}, {add, 1}),
    {0, _} = compat_open:backup("create", Repository, numbered(Member)),
    Due = outboxes(Worker, restored) ++ Late(),
    {0, _} = compat_open:backup("create", Repository, numbered(Member)),
    Erased = <<"compat_counter/erased">>,
    {0, _} = compat:command(["sandbox", "erase", Erased, "--repository", Dir | Key]
                            ++ compat_open:target(numbered(Member))),
    {0, List} = compat_open:backup("list", ["-o", "json" | Repository], none),
    {ok, #{backups := [#{cluster := Cluster} | _]}} = compat_json:decode(List),
    137 = compat:kill(Member),
    ok = compat:kill_node(Worker),
    {binary_to_list(Cluster),
     Due ++ Servers ++ [{call, quorate, sandbox, [Erased], {error, not_found}} | Facts]}.

padding(Short, Member, Worker) when Short =:= parts_origin; Short =:= encrypted_origin ->
    Facts = sleepers(Worker, 170, 60000),
    ok = await_evicted(Member),
    [hd(Facts), lists:last(Facts)];
padding(_, _, _) ->
    [].

%% Their specifications have about Size bytes.
sleepers(Worker, Count, Size) ->
    [begin
         Id = <<"sleeper/", (integer_to_binary(1000 + N))/binary>>,
         {ok, #{pid := Pid}} = on(Worker, fun() ->
             quorate:create_sandbox(Id, {compat_box, start_link, [<<0:Size/unit:8>>]},
                                    #{checkpoint => manual})
         end),
         _ = save(Worker, Pid, N, #{}),
         ok = sleep(Worker, Id),
         {saved, Id, latest, N}
     end || N <- lists:seq(1, Count)].

%% Until each sleeping sandbox is evicted.
await_evicted(Member) ->
    true = compat:await(evicted, fun() ->
        Count = length([Id || #{id := Id, status := sleeping}
                                  <- ask(Member, quorate, sandboxes, [])]),
        #{sandboxes_evicted := Evicted} = ask(Member, quorate, status, []),
        Evicted =:= Count orelse Evicted
    end),
    ok.

%% What every store can hold. Returns the facts, and a function that makes the last changes and
%% returns their facts.
servers(Worker) ->
    [Small, Large, Asleep, Reverted, Due] =
        [{compat_server, Key} || Key <- ["small", "large", "asleep", "reverted", "due"]],
    [Plain, Timed, Patched] = [{compat_counter, Key} || Key <- [1, <<"žluť"/utf8>>, "patched"]],
    Do = fun(Server, Requests) -> [{ok, _} = call(Worker, Server, R) || R <- Requests] end,
    Timer = fun(Name, Ms) -> {timer, Name, {in, Ms}, {payload, Name}} end,
    Edits = [{text, compat:pattern(91, 40000)}, {edit, 100, $a}, {edit, 30000, $b}],
    _ = [Do(Server, Edits) || Server <- [Large, Patched]],
    _ = [Do(Server, [{add, 1}, {add, 2}]) || Server <- [Small, Asleep, Reverted, Plain, Timed]],
    _ = [Do(Server, [{actions, [Timer(day, ?DAY_MS), Timer({week, 1}, 7 * ?DAY_MS),
                                Timer(canceled, ?DAY_MS)]}, {actions, [{cancel, canceled}]}])
         || Server <- [Small, Asleep, Timed]],
    ok = on(Worker, fun() -> quorate_server:revert(Reverted, previous) end),
    Generated = on(Worker, fun quorate_server:request_id/0),
    Requests = [record(Worker, {request, Server, Id, {add, N}})
                || Server <- [Small, Large, Asleep, Plain, Timed],
                   {Id, N} <- [{<<"click-7">>, 10}, {Generated, 20}]],
    All = [Small, Large, Asleep, Reverted, Plain, Timed, Patched],
    States = [record(Worker, {server, Server}) || Server <- All],
    ok = sleep(Worker, Asleep),
    Versions = [record(Worker, {version, Server, Version})
                || Server <- [Small, Large, Asleep, Reverted],
                   #{version := Version} <- history(Worker, Server)],
    Timers = [record(Worker, {call, quorate_server, timers, [Server]})
              || Server <- [Small, Asleep, Timed, Plain]],
    Continued = [{continues, Server, {Count + 1000, Text, Fired}}
                 || {server, Server, {ok, {Count, Text, Fired}}} <- States, Server =/= Reverted],
    [Undone] = [At || {version, Server, At, {{3, _, _}, _}} <- Versions, Server =:= Reverted],
    {ok, _} = on(Worker, fun() -> quorate_config_sync:set(#{<<"shop.limit">> => 50}) end),
    Late = fun() ->
        _ = Do(Due, [{actions, [Timer(soon, ?DUE_MS)]}]),
        ok = sleep(Worker, Due),
        {ok, _} = on(Worker, fun() -> quorate_config_sync:set(#{late => {a, [1.5]}}) end),
        [{fired, Due, [{soon, {payload, soon}}]}]
    end,
    {Versions ++ Timers ++ box(Worker) ++ Requests ++ States
     ++ [{reverted, Reverted, Undone, {ok, {3, 0, []}}} | Continued]
     ++ [{call, quorate_config_sync, value, [Key, none], Value}
         || {Key, Value} <- [{<<"shop.limit">>, 50}, {late, {a, [1.5]}}]],
     Late}.

%% Periodic timers, and outboxes with each kind of work: waiting, and held after a revert. A restore
%% holds the waiting jobs and messages too.
outboxes(Worker, Fate) ->
    [Periodic, Waiting, Held] = [{compat_outbox, Key} || Key <- ["periodic", "waiting", "held"]],
    {ok, ok} = call(Worker, Periodic, {actions, [{timer, tick, {every, ?DUE_MS}, tock},
                                                 {timer, daily, {every, ?DAY_MS}, news}]}),
    {ok, Timers} = on(Worker, fun() -> quorate_server:timers(Periodic) end),
    Phases = [{Key, Every, At rem Every} || #{key := Key, every := Every, at := At} <- Timers],
    true = compat:await(projected, fun() -> rows(Worker, Periodic) =:= [] end),
    ok = sleep(Worker, Periodic),
    ok = on(Worker, fun() ->
        ok = compat_outbox:block(true),
        _ = [ok = compat_work:fail(Key, "from " ++ Key) || {_, Key} <- [Held, Waiting]],
        {ok, ok} = quorate_server:call(Held, {actions, []}),
        quorate_server:revert(Held, previous)
    end),
    [{periodic, Periodic, {{tick, tock}, Phases}}
     | outbox(Worker, Held, true) ++ outbox(Worker, Waiting, Fate =:= restored)]
        ++ steps(Worker) ++ queued(Worker) ++ long_ids(Worker) ++ cron(Worker).

%% On a blocked worker. The saved step must not run again, and the next step must get the same key.
steps(Worker) ->
    Server = {compat_outbox, "steps"},
    Options = #{max_attempts => 1000, backoff => 1000, timeout => 60000},
    {ok, ok} = call(Worker, Server,
                    {actions, [{job, report, {compat_outbox, steps, []}, Options}]}),
    StepKey = fun() -> on(Worker, fun compat_outbox:step_key/0) end,
    true = compat:await(second_step, fun() -> is_binary(StepKey()) end),
    [{steps, Server, {ok, [{report, {ok, {{saved_while_blocked, true}, StepKey()}}}]}}].

%% The job stays queued until the check defines its limit.
queued(Worker) ->
    Server = {compat_outbox, "queued"},
    Limit = #{concurrency => 2, rate => {5, 60000}, per_tenant => #{concurrency => 1}},
    ok = on(Worker, fun() -> quorate_server:set_limit(stored, Limit) end),
    {ok, ok} = call(Worker, Server, {actions, [{job, charge, {compat_outbox, run, [90]},
                                                #{limit => {later, <<"acme">>}}}]}),
    {queued, _, [#{id := Id} = Row]} = record(Worker, {queued, Server}),
    [{limit, stored, {ok, Limit}},
     {queued, Server, [maps:with([name, id, call, limit, tenant, attempts], Row)]},
     {call, quorate_server, set_limit, [later, #{concurrency => 1}], ok},
     {job, Server, {ok, [{charge, {ok, {90, Id}}}]}}].

%% Of a server with a state, and of a deleted server, which only these ids keep.
long_ids(Worker) ->
    [Kept, Deleted] = [{compat_webhook, Key} || Key <- ["kept", "deleted"]],
    [{_, _, _, {ok, 5}} = Fact, {_, _, _, {ok, 5}}] =
        [record(Worker, {long_id, Server, <<"event-1">>}) || Server <- [Kept, Deleted]],
    ok = on(Worker, fun() -> quorate_server:delete(Deleted) end),
    _ = [ok = sleep(Worker, Server) || Server <- [Kept, Deleted]],
    [{call, quorate_server, keys, [compat_webhook], {ok, [<<"kept">>]}}, Fact,
     {long_id, Deleted, <<"event-1">>, {error, reply_lost}}].

%% The first timer fires after the writing has ended, and before the fixture is opened.
cron(Worker) ->
    [Minutely, Leap] = [{compat_outbox, Key} || Key <- ["minutely", "leap"]],
    true = compat:await(early_in_a_minute, fun() -> os:system_time(second) rem 60 < 35 end),
    _ = [{ok, ok} = call(Worker, Server, {actions, [{timer, bell, {cron, Times, "UTC"}, ring}]})
         || {Server, Times} <- [{Minutely, "* * * * *"}, {Leap, "30 8 29 feb *"}]],
    [{call, _, _, _, {ok, MinutelyTimers}}, {call, _, _, _, {ok, LeapTimers}}] =
        [record(Worker, {call, quorate_server, timers, [Server]}) || Server <- [Minutely, Leap]],
    Cron = fun(Timers) -> [maps:with([at, cron, zone], T) || #{key := bell} = T <- Timers] end,
    [#{cron := Expression}] = Cron(MinutelyTimers),
    [{cron, Minutely, {{bell, ring}, [Expression]}}, {cron_at, Leap, Cron(LeapTimers)}].

outbox(Worker, {Module, Key} = Server, IsHeld) ->
    Rows = [maps:with([kind, since, name, id, call, to, message], Row)
            || #{kind := Kind} = Row <- rows(Worker, Server), Kind =/= projection],
    [Id] = [Id || #{kind := job, id := Id} <- Rows],
    View = [{charge, {ok, {250, Id}}}],
    [{held, Server, [Row || IsHeld, Row <- Rows]}, {job, Server, {ok, View}},
     {message, {Module, "from " ++ Key}, {ok, [{message, {credit, 30}}]}},
     {projection, list_to_binary(Key), {changed, View}}].

rows(Worker, Server) ->
    {ok, Rows} = on(Worker, fun() -> quorate_server:work(Server) end),
    Rows.

policy(Worker) ->
    ok = on(Worker, fun() -> compat_work:enforce(<<"enforced">>) end),
    {call, _, _, _, [_]} = record(Worker, {call, quorate, enforced_policies, []}).

%% A sandbox with history and a timer that is no server.
box(Worker) ->
    Options = #{history => true, timers => true, checkpoint => manual, budget => #{memory => 64}},
    {ok, #{pid := Pid}} = on(Worker, fun() ->
        quorate:create_sandbox(<<"box">>, {compat_box, start_link, [box]}, Options)
    end),
    First = save(Worker, Pid, first, #{}),
    Second = save(Worker, Pid, second, #{timers => #{key => {{in, ?DAY_MS}, ring}}}),
    {call, _, _, _, {ok, [_]}} = Timers = record(Worker, {call, quorate, timers, [<<"box">>]}),
    [{saved, <<"box">>, map_get(version, First), first},
     {saved, <<"box">>, map_get(version, Second), second}, Timers].

%% What only a cluster has.
cluster(Member, Worker) ->
    {ok, #{pid := Pid, epoch := Epoch}} = on(Worker, fun() ->
        quorate:create_sandbox(<<"plain">>, {compat_box, start_link, [plain]})
    end),
    _ = save(Worker, Pid, plain, #{}),
    {ok, _} = ask(Member, conflict_resolver, keep_copy, [<<"plain">>, Epoch, [kept], #{}]),
    ok = ask(Member, security, revoke, [<<"0A1B">>]),
    {release, shop, [_]} = Release = record(Worker, {release, shop}),
    [{saved, <<"plain">>, latest, plain}, {copies, <<"plain">>, [[kept]]}, Release,
     policy(Worker), record(Worker, {call, quorate_security, revoked, []})].

%% It sleeps, so that the check needs no host that can isolate.
isolated(Member, Worker) ->
    Id = <<"isolated">>,
    Options = #{isolation => #{memory => 300, priority => normal}, checkpoint => manual,
                timeout => 30000},
    {ok, #{pid := Pid}} = on(Worker, fun() ->
        quorate:create_sandbox(Id, {compat_box, start_link, [isolated]}, Options)
    end),
    _ = save(Worker, Pid, [<<"inside">>], #{}),
    ok = sleep(Worker, Id),
    {ok, Explained} = ask(Member, node_selector, explain, [Id]),
    [{saved, Id, latest, {isolated, {ok, [<<"inside">>]}}},
     {answer, node_selector, explain, [Id], {ok, maps:with([isolation], Explained)}}].

healthy(Member) ->
    true = compat:await(healthy, fun() ->
        {ok, #{status := Status}} = ask(Member, deployment, status, [shop]),
        Status =:= healthy
    end),
    ok.

snapshot(Members, Worker) ->
    Files = fun(#{dir := Dir}) -> filelib:wildcard(Dir ++ "/*.snap") end,
    Before = lists:flatmap(Files, Members),
    ok = on(Worker, fun() -> compat_write:fill_log(120) end),
    true = compat:await(snapshots, fun() ->
        lists:all(fun(Member) -> Files(Member) -- Before =/= [] end, Members)
    end),
    ok.

worker(Members) -> worker("worker", 1, Members).

worker(Name, Release, Members) ->
    _ = compat_shop:build(work(""), Release),
    [First | _] = Names = [N || #{name := N} <- Members],
    Worker = compat_shop:worker(Name, work(""), Release, compat_write:settings(Names)),
    ok = compat_shop:await(First, Release),
    Worker.

numbered(#{name := Name, number := Number, dir := Dir}) -> {Name, Number, Dir}.

call(Worker, Server, Request) ->
    on(Worker, fun() -> quorate_server:call(Server, Request, 30000) end).

save(Worker, Pid, State, Options) ->
    {ok, Written} = on(Worker, fun() -> gen_server:call(Pid, {save, State, Options}) end),
    Written.

history(Worker, Server) ->
    {ok, Rows} = on(Worker, fun() -> quorate_server:history(Server) end),
    Rows.

sleep(Worker, {_, _} = Server) ->
    sleep(Worker, on(Worker, fun() -> quorate_server:id(Server) end));
sleep(Worker, Id) ->
    on(Worker, fun() ->
        ok = quorate:sleep(Id),
        true = compat:await(sleeps, fun() ->
            {ok, #{status := Status}} = quorate:sandbox(Id),
            Status =:= sleeping
        end),
        ok
    end).

finish(Title, Members, Workers, Files, Facts) ->
    _ = [137 = compat:kill(Member) || Member <- Members],
    lists:foreach(fun compat:kill_node/1, Workers),
    compat_write:keep(Title, Members, Files, Facts).
