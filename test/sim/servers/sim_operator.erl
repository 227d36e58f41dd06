%% SPDX-License-Identifier: Apache-2.0
%% What an operator does in a schedule: deploys, waits, and ends failed jobs. After the oracle, some
%% seeds also update, revert and delete one of their servers.
-module(sim_operator).

-export([deploy/1, pass_time/0, drain/1, peek/1, run/2]).

-import(sim_oracle, [require/2]).

-define(ROUNDS, 10).

%% The next load converts the state, and changes the options of the sandbox.
-spec deploy(sim_app:name()) -> ok.
deploy(Name) ->
    Options = sim_ledger:get({options, Name}),
    sim_ledger:put({options, Name}, Options#{vsn => maps:get(vsn, Options, 1) + 1, priority => 7}).

%% Nothing calls the servers, so their work has to end by itself.
-spec pass_time() -> ok.
pass_time() ->
    ok = quorate_explore:advance(timer:hours(3)),
    quorate_explore:await_tasks().

%% Only the failed jobs that are kept need help.
-spec drain([sim_app:name()]) -> ok.
drain(Names) -> drain(Names, ?ROUNDS).

%% A late write that the server has started without makes it `busy' until its next write.
-spec peek(sim_app:name()) -> sim_app:log().
peek(Name) ->
    case quorate_server:peek(sim_app:server(Name)) of
        {ok, Log} -> Log;
        {error, not_found} -> [];
        {error, busy} -> _ = quorate_server:call(sim_app:server(Name), stop), peek(Name)
    end.

%% A crash can still interrupt each of these actions, so only those that succeed are checked.
-spec run(sim_app:name(), Options :: map()) -> ok.
run(Name, Options) ->
    {ok, #{jobs := Jobs}} = quorate_server:jobs(sim_app:server(Name)),
    require(Jobs =:= [], {work_is_left, Name}),
    ok = update(Name),
    _ = is_map_key(project, Options) andalso reproject(Name),
    _ = is_map_key(history, Options) andalso revert(Name),
    case quorate_server:delete(sim_app:server(Name)) of
        ok -> require(peek(Name) =:= [], {deletion_is_lost, Name});
        {error, _} -> ok
    end.

%% Internals

drain(Names, Rounds) when Rounds > 0 ->
    ok = pass_time(),
    case [Name || Name <- Names, {ok, Work} <- [quorate_server:work(sim_app:server(Name))],
                  lists:any(fun(#{status := Status}) -> Status =:= failed end, Work)] of
        [] ->
            ok;
        Failed ->
            _ = [quorate_server:fail_jobs(sim_app:server(Name)) || Name <- Failed],
            drain(Names, Rounds - 1)
    end.

update(Name) ->
    Log = peek(Name),
    ok = deploy(Name),
    _ = quorate_server:call(sim_app:server(Name), stop),
    {ok, _} = quorate_server:upgrade(Name),
    require(peek(Name) =:= Log, {upgrade_changed_the_state, Name}),
    {ok, #{changed := Changed}} = quorate_server:update_all(Name, fun sim_app:update/2),
    require(Changed =:= 0 orelse peek(Name) =:= Log ++ [{updated}], {update_is_lost, Name}),
    {ok, Versions} = quorate_server:versions(Name),
    require(maps:values(Versions) =:= [1], {server_is_not_listed, Name}).

reproject(Name) ->
    Before = length(sim_ledger:notes()),
    Result = quorate_server:reproject(Name),
    ok = pass_time(),
    Views = [View || {projected, Of, _, {changed, View}} <- since(Before), Of =:= Name],
    require(Result =/= ok orelse lists:member(peek(Name), Views), {projection_is_behind, Name}).

%% The jobs of an earlier state are held until they are released or discarded.
revert(Name) ->
    Server = sim_app:server(Name),
    {ok, Versions} = quorate_server:history(Server),
    At = sim_ledger:pick(revert, [previous | [Version || #{version := Version} <- Versions]]),
    Before = length(sim_ledger:notes()),
    case quorate_server:state_at(Server, At) of
        {ok, State, _} -> hold(quorate_server:revert(Server, At), Name, sim_app:view(Name, State),
                               Before);
        {error, not_found} -> ok
    end.

hold({error, not_found}, _, _, _) ->
    ok;
hold(ok, Name, Log, Before) ->
    Server = sim_app:server(Name),
    ok = pass_time(),
    require(lists:prefix(Log, peek(Name)), {revert_is_lost, Name}),
    #{added := Jobs} = sim_model:replay(Log),
    Begun = [Tag || {began, Tag, _, _, _} <- since(Before), is_map_key(Tag, Jobs)],
    require(Begun =:= [], {held_job_ran, Begun}),
    {ok, _} = case sim_ledger:happens(release, 50) of
                  true -> quorate_server:release_work(Server);
                  false -> quorate_server:discard_work(Server)
              end,
    ok = drain([Name]),
    require(quorate_server:held_work(Server) =:= {ok, []}, {work_stays_held, Name}),
    require(quorate_server:await_work(Server, 1000) =:= ok, {work_is_left, Name}).

since(Count) -> lists:nthtail(Count, sim_ledger:notes()).
