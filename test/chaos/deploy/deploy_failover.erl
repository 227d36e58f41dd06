%% SPDX-License-Identifier: Apache-2.0
%% `make chaos DEPLOY=1 FAILOVER=chaos': one, two or three pods with `postgres_failover' meet each
%% fault once, in a random order. `FAILOVER=targets' measures instead (deploy_failover_times).
-module(deploy_failover).

-export([run/2, start/3, finish/1, cut/3, by_rank/1]).

-import(deploy_platform, [pods/1, add/2, restart/2, remove/2, await/1, await_whole/1,
                          shuffle/1]).

-define(FAULTS, [wipe, crash, stop, cut_nodes, cut_database, isolate, freeze, freeze_members,
                 restart_database, promote, promote_and_wipe, switch_over, lose_commits]).
%% A successor waits for a little more than 6 s with these settings.
-define(PAST_TAKEOVER_MS, 9000).
%% Until the fence of a node that has resumed has certainly run.
-define(RESUME_MS, 1000).

-spec run(string(), map()) -> ok.
run("targets", Options) ->
    deploy_failover_times:run(Options);
run("chaos", #{seed := Seed} = Options) ->
    Nodes = deploy:number("NODES", Seed rem 3 + 1),
    chaos_log:say("seed ~b: ~b nodes with postgres_failover", [Seed, Nodes]),
    Settings = [{adopt_after, 5000} | [{cluster_size, Nodes} || Seed rem 2 =:= 0]],
    ok = file:make_dir(work("repository")),
    ok = file:change_mode(work("repository"), 8#777),
    Started = back_up(start(Nodes, Settings, Options)),
    Ended = back_up(lists:foldl(fun step/2, Started, deploy:chosen("FAULTS", ?FAULTS, Seed))),
    true = filelib:file_size(work("configured")) > 0,
    finish(Ended);
run(Other, _) ->
    throw({unknown, "FAILOVER", Other, [chaos, targets]}).

%% Starts a database and this many pods, and creates the sandboxes.
-spec start(pos_integer(), [{atom(), term()}], map()) -> deploy_platform:platform().
start(Nodes, Settings, #{states := States, hosts := Hosts} = Options) ->
    Database = deploy_database:start(),
    Own = [{postgres_failover, true}, {postgres_url, deploy_database:url(Database)},
           {peers, ["app-nodes.svc.test"]},
           {settings, #{replace_after_ms => 8000, replace_well_ms => 2000}}],
    New = deploy_platform:new(Options#{net => #{name => "deploy", hosts => Hosts},
                                       database => Database, settings => Settings ++ Own,
                                       env => [{"DEPLOY_STATES", integer_to_list(States)}]}),
    Empty = await_whole((deploy_platform:scale(Nodes, New))#{states := 0}),
    _ = deploy_pod:call(hd(pods(Empty)), deploy_app, fill, [States]),
    _ = [begin ok = file:write_file(work(Name), <<>>), ok = file:change_mode(work(Name), 8#666) end
         || Name <- ["payments", "configured", "filled"]],
    await_terms(await_whole(Empty#{states := States})).

%% Checks the states and the bank, and ends everything.
-spec finish(deploy_platform:platform()) -> ok.
finish(#{states := States, database := Database} = Platform) ->
    [Pod | _] = Pods = pods(Platform),
    States = length(deploy_pod:call(Pod, deploy_app, read_all, [States])),
    ok = deploy_bank:close(),
    await(fun() ->
        case deploy_pod:call(Pod, deploy_bank, audit, []) of
            {ok, Payments} -> chaos_log:say("the sum holds after ~b payments", [Payments]), true;
            Wrong -> Wrong
        end
    end),
    await(fun() ->
        Mark = "/quorate/*/before-*/state.succeeded",
        case [Dir || #{disk := Disk} <- Pods, Dir <- filelib:wildcard(work(Disk ++ Mark))] of
            [] -> true;
            Left -> {still_set_aside, Left}
        end
    end),
    _ = lists:foldl(fun deploy_platform:kill/2, Platform, Pods),
    deploy_database:stop(Database).

%% These pods don't reach the database, and those not the other pods.
-spec cut([deploy_pod:pod()], [deploy_pod:pod()], deploy_platform:platform()) -> ok.
cut(FromDatabase, FromPods, #{database := Database, hosts := Hosts}) ->
    deploy_database:cut(Database, [Host || #{host := Host} <- FromDatabase],
                        [{Host, Other} || #{host := Host} <- FromPods, Other <- Hosts -- [Host]]).

%% The pods, that of the leader first.
-spec by_rank(deploy_platform:platform()) -> [deploy_pod:pod()].
by_rank(Platform) ->
    {Leaders, Others} = lists:partition(fun(#{node := Node} = Pod) ->
        Member = list_to_atom(lists:concat(["quorate-", Node])),
        {ok, #{leads := Leads}} = deploy_pod:call(Pod, quorate_merge, look, [Member]),
        Leads
    end, pods(Platform)),
    Leaders ++ shuffle(Others).

%% Internals

step(Name, #{database := Database} = Platform) ->
    chaos_log:say("~s", [Name]),
    Sql = "SELECT cluster FROM quorate.clusters WHERE states > 0",
    Before = deploy_database:sql(Database, Sql),
    #{database := Now} = Whole = await_terms(await_whole(fault(Name, Platform))),
    After = deploy_database:sql(Now, Sql),
    _ = After =/= Before andalso chaos_log:say("  a successor has taken over", []),
    true = deploy_pod:call(hd(pods(Whole)), deploy_upkeep, check_config, []),
    %% So there are often several takeovers between two backups.
    case rand:uniform(2) of
        1 -> back_up(Whole);
        2 -> Whole
    end.

back_up(Platform) ->
    Number = maps:get(backups, Platform, 0) + 1,
    ok = deploy_pod:call(deploy_platform:pick(pods(Platform)), deploy_upkeep, back_up, [Number]),
    chaos_log:say("  backup ~b is taken, pruned and restored from", [Number]),
    Platform#{backups => Number}.

%% Only once the terms say that commits are synchronous may the standby be promoted.
await_terms(#{database := Database} = Platform) ->
    await(fun() ->
        Sql = "SELECT obstacle = 1 AND synchronous FROM quorate.terms "
              "JOIN quorate.clusters USING (key, owner, generation) WHERE states > 0",
        deploy_database:sql(Database, Sql) =:= <<"t">> orelse no_terms
    end),
    Platform.

%% At least a majority of the voters, with the leader.
majority(Platform) ->
    Pods = by_rank(Platform),
    lists:sublist(Pods, min(length(Pods), length(Pods) div 3 + rand:uniform(2))).

some(Platform) ->
    Pods = shuffle(pods(Platform)),
    lists:sublist(Pods, rand:uniform(length(Pods))).

%% Often ends near the moment of a takeover.
pause() ->
    timer:sleep(3000 + rand:uniform(?PAST_TAKEOVER_MS - 3000)).

fault(wipe, Platform) ->
    wipe(majority(Platform), Platform);
fault(crash, Platform) ->
    Pods = majority(Platform),
    Killed = lists:foldl(fun deploy_platform:kill/2, Platform, Pods),
    ok = pause(),
    element(2, restart(Pods, Killed));
fault(stop, Platform) ->
    Pods = pods(Platform),
    Stopped = remove(Pods, Platform),
    element(2, case rand:uniform(2) of
                   1 -> add(length(Pods), Stopped);
                   2 -> restart(Pods, Stopped)
               end);
fault(cut_nodes, Platform) ->
    for_a_while([], pods(Platform), Platform);
fault(cut_database, Platform) ->
    for_a_while(some(Platform), [], Platform);
%% The majority keeps running, and nobody can tell it of its successor.
fault(isolate, Platform) ->
    Pods = majority(Platform),
    Others = [Host || Host <- maps:get(hosts, Platform), not lists:member(Host, hosts(Pods))],
    ok = deploy_database:cut(maps:get(database, Platform), hosts(Pods),
                             [{Host, Other} || Host <- hosts(Pods), Other <- Others]),
    {New, Larger} = add(1, Platform),
    _ = deploy_platform:await_ready({New, Larger}),
    _ = deploy_pod:call(hd(New), deploy_app, write_all, [maps:get(states, Platform)]),
    ok = timer:sleep(?RESUME_MS),
    ok = cut([], [], Platform),
    remove([hd(Pods)], await_whole(Larger));
fault(freeze, Platform) ->
    Pods = majority(Platform),
    ok = deploy_ledger:note_frozen([Node || #{node := Node} <- Pods]),
    ok = freeze(Pods, all),
    ok = timer:sleep(?RESUME_MS),
    ok = deploy_ledger:note_frozen([]),
    Platform;
fault(freeze_members, Platform) ->
    ok = freeze(majority(Platform), member),
    Platform;
fault(restart_database, #{database := Database} = Platform) ->
    ok = deploy_database:interrupt(Database, rand:uniform(?PAST_TAKEOVER_MS)),
    Platform;
fault(promote, #{database := Database} = Platform) ->
    Platform#{database := deploy_database:promote(Database)};
fault(switch_over, #{database := Database} = Platform) ->
    ok = make_asynchronous(Platform),
    Platform#{database := deploy_database:switch_over(Database)};
fault(lose_commits, #{database := Database, states := States} = Platform) ->
    ok = make_asynchronous(Platform),
    [#{node := Node} = Pod | _] = pods(Platform),
    Sql = "SELECT owner, generation FROM quorate.clusters WHERE states > 0",
    Before = deploy_database:sql(Database, Sql),
    Write = fun() -> deploy_pod:call(Pod, deploy_app, write_all, [States]) end,
    NobodyContinues = fun(Outdated) ->
        ok = timer:sleep(?PAST_TAKEOVER_MS),
        Before = deploy_database:sql(Outdated, Sql)
    end,
    Complete = deploy_database:promote_outdated(Database, Write, NobodyContinues),
    Member = list_to_atom(lists:concat(["quorate-", Node])),
    await(fun() ->
        Accept = [Member, store_manager, accept, [#{hold_timers => false}]],
        case deploy_pod:call(Pod, rpc, call, Accept) of
            {ok, _} -> true;
            Refused -> Refused
        end
    end),
    Platform#{database := Complete};
fault(promote_and_wipe, Platform) ->
    Pods = majority(Platform),
    Killed = lists:foldl(fun deploy_platform:kill/2, Platform, Pods),
    element(2, add(length(Pods), fault(promote, Killed))).

%% Also outwaits the starts and removals of members, right after which nothing can be proven.
make_asynchronous(#{database := Database}) ->
    ok = deploy_database:make_asynchronous(Database),
    await(fun() ->
        Sql = "SELECT synchronous FROM quorate.terms "
              "JOIN quorate.clusters USING (key, owner, generation) WHERE states > 0",
        deploy_database:sql(Database, Sql) =:= <<"f">> orelse still_synchronous
    end),
    timer:sleep(?PAST_TAKEOVER_MS).

wipe(Pods, Platform) ->
    Killed = lists:foldl(fun deploy_platform:kill/2, Platform, Pods),
    ok = timer:sleep(rand:uniform(?PAST_TAKEOVER_MS)),
    element(2, add(length(Pods), Killed)).

for_a_while(FromDatabase, FromPods, Platform) ->
    ok = cut(FromDatabase, FromPods, Platform),
    ok = pause(),
    ok = cut([], [], Platform),
    Platform.

freeze(Pods, Whom) ->
    _ = [ok = deploy_pod:signal(Pod, Whom, "STOP") || Pod <- Pods],
    ok = pause(),
    _ = [ok = deploy_pod:signal(Pod, Whom, "CONT") || Pod <- Pods],
    ok.

hosts(Pods) -> [Host || #{host := Host} <- Pods].

work(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name).
