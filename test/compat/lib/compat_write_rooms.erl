%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with what 0.10.0 adds to trees, jobs and the database's schema.
-module(compat_write_rooms).
-export([on_members/0, in_postgres/0]).
%% For compat_write_durable.
-export([start/2, room/4, create/5, load/3, call/3, stored/3]).
-import(compat, [on/2, work/1]).
-import(compat_facts, [record/2]).
-import(compat_write_jobs, [act/3]).
-import(compat_write_servers, [sleep/2]).

-define(ADAPTER, "compat_price_adapter.beam").
-define(DUMP, "rooms.sql").
-define(SAVED, #{save => true, timeout => 30000}).
-define(KEPT, #{on_failure => keep, max_attempts => 1}).
-define(HOUR_MS, 3600000).
%% After the fixture is written, and before the time at which it is opened.
-define(DUE_MS, 55000).

-spec on_members() -> ok.
on_members() ->
    {Member, Worker} = start(rooms, []),
    Parts = [fun saved_calls/1, fun state_only/1, fun relay/1, fun adapter/1, fun generator/1,
             fun patches/1, fun poison/1, fun failed_step/1, fun interrupted/1, fun canceled/1,
             fun asked_patches/1, fun mail/1, fun left_out/1, fun held/1, fun timeout/1,
             fun alarm/1],
    Facts = lists:append([Part(Worker) || Part <- Parts]),
    compat_write_servers:finish("rooms", [Member], [Worker], [?ADAPTER], [{open, members} | Facts]).

%% The schema has the function `write_one', through which these facts write rows and patches.
-spec in_postgres() -> ok.
in_postgres() ->
    ok = compat_postgres:start(),
    _ = compat_postgres:sql("DROP SCHEMA IF EXISTS quorate CASCADE"),
    {#{name := Name} = Member, Worker} =
        start(rooms_postgres, ["--state-store", "postgres" | compat_postgres:arguments()]),
    ok = compat_open:accept_database(Name),
    Writes = saved_calls(Worker) ++ patches(Worker),
    %% After an adoption the timer runs for the time that it had left, which is too long to wait.
    Facts = Writes ++ [lists:keyfind(awake, 1, alarm(Worker))],
    #{cluster := Cluster} = compat:ask(Name, store_manager, status, []),
    0 = compat:stop(Member),
    ok = compat:kill_node(Worker),
    <<"t\n">> = compat_postgres:sql("SELECT count(*) > 0 FROM quorate.patches"),
    ok = compat_postgres:dump(work(?DUMP)),
    compat_write:keep("rooms_postgres", [Member], [?DUMP],
                      [{open, {postgres, ?DUMP}}, {cluster, binary_to_list(Cluster)} | Facts]).

start(Short, Arguments) ->
    [#{name := Name} = Member] = compat_write:members([Short], Arguments),
    ok = compat_write_faults:await_version(Name),
    {Member, compat:worker("worker", compat_write:settings([Name]), [])}.

%% Trees

saved_calls(Worker) ->
    All = room(Worker, <<"saves all">>, #{save_calls => true}, []),
    Some = room(Worker, <<"saves some">>, #{save_calls => fun compat_room:must_save/1}, []),
    [call(All, {put, draft, 1}, ok), stored(All, draft, 1),
     call(Some, {put, score, 2}, ok), stored(Some, score, 2),
     call(Some, {put, draft, 3}, ok), stored(Some, draft, none)].

state_only(Worker) ->
    lists:append([[call(room(Worker, Id, #{carry => Carry}, []), {timer, ?HOUR_MS, late}, ok),
                   {asleep, Id, sleeping}, {call, compat_room, timers, [Id], Timers}]
                  || {Id, Carry, Timers} <- [{<<"carries all">>, all, [late]},
                                             {<<"carries state">>, state, []}]]).

%% The pid and its monitor outlast the node that has looked the other tree up.
relay(Worker) ->
    Watched = room(Worker, <<"watched">>, true, [{put, score, 7}]),
    Id = room(Worker, <<"watcher">>, true, [{watch, Watched}]),
    ok = sleep(Worker, Watched),
    [call(Id, {get, received}, none), call(Id, {forward, {get, score}}, 7),
     {call, quorate, stop_sandbox, [Watched], ok}, {received, Id, down}].

%% `code_change' needs the entry's `adapter_code', and the new key needs its `shape'.
adapter(Worker) ->
    Id = <<"price">>,
    ok = file:write_file(work(?ADAPTER), load(Worker, compat_price_adapter, [])),
    _ = load(Worker, compat_price, [{d, 'FIRST_VERSION'}]),
    Tree = #{children => #{compat_price => compat_price_adapter}, carry => all},
    ok = create(Worker, Id, {compat_price, start_link, []}, Tree, [{set, 7}]),
    ok = sleep(Worker, Id),
    [{call, quorate, call, [Id, get, 30000], {ok, #{amount => 700, unit => cents}}}].

generator(Worker) ->
    {_, State} = rand:uniform_s(rand:seed_s(exsss, 42)),
    {Second, _} = rand:uniform_s(State),
    [call(room(Worker, <<"dice">>, true, [{seed, 42}, roll]), roll, Second)].

%% Its options don't ask for patches. It stays awake, so only a patch has its last score.
patches(Worker) ->
    Id = <<"large">>,
    Board = compat:pattern(1, 32768),
    ok = create(Worker, Id, {compat_room, start_link, [Id]}, #{save_calls => true},
                [{put, board, Board} | [{put, score, N} || N <- [1, 2, 3]]]),
    [stored(Id, score, 3), call(Id, {get, score}, 3), call(Id, {put, score, 4}, ok),
     {asleep, Id, sleeping}, call(Id, {get, score}, 4),
     call(Id, {checksum, board}, erlang:crc32(Board))].

%% Its option is `true', whereas that of the large tree is `auto'.
asked_patches(Worker) ->
    Id = room(Worker, <<"patched">>, true, [{put, score, 5}]),
    ok = on(Worker, fun() -> quorate:change_sandbox(Id, #{patches => true}) end),
    [call(Id, {get, score}, 5)].

mail(Worker) ->
    [{received, room(Worker, <<"polling">>, true, [poll]), poll}].

%% A port can't be carried, so the entry has `is_partial'.
left_out(Worker) ->
    Port = on(Worker, fun() -> hd(erlang:ports()) end),
    Id = room(Worker, <<"partial">>, true, [{timer, ?HOUR_MS, Port}, {timer, ?HOUR_MS, late}]),
    [{call, compat_room, timers, [Id], [late]}].

poison(Worker) ->
    Id = room(Worker, <<"poisoned">>, true, [{timer, 2000, poison}]),
    Aside = {ok, #{set_aside => [#{path => [], reason => message}]}},
    true = compat:await(set_aside, fun() ->
        compat_facts:keys_of(Aside, on(Worker, fun() -> quorate_tree:info(Id) end)) =:= Aside
    end),
    ok = sleep(Worker, Id),
    [{call, quorate_tree, info, [Id], Aside}, {call, quorate_tree, resend, [Id, all], ok},
     {received, Id, poison}].

held(Worker) ->
    Id = room(Worker, <<"held">>, true, []),
    ok = on(Worker, fun() -> quorate:change_sandbox(Id, #{history => true}) end),
    {ok, _} = on(Worker, fun() ->
        {ok, ok} = quorate:call(Id, {timer, 1000, charge}, ?SAVED),
        {ok, _, Version} = quorate:recover_state(Id),
        timer:sleep(1100),
        quorate:revert_state(Id, Version, #{hold_timers => true})
    end),
    ok = sleep(Worker, Id),
    [{call, quorate_tree, info, [Id], {ok, #{set_aside => [#{path => [], reason => held}]}}},
     call(Id, {get, received}, none), {call, quorate_tree, resend, [Id, all], ok},
     {received, Id, charge}].

%% The timeout would be overdue, but starts over after a sleep.
timeout(Worker) ->
    Id = room(Worker, <<"idle">>, true, [{timeout, ?DUE_MS}]),
    [{call, compat_room, timers, [Id], [timeout]}, call(Id, {get, received}, none)].

%% The stored timer `$wake' wakes it once, and its stored option after the next sleep.
alarm(Worker) ->
    Id = room(Worker, <<"alarm">>, #{wake_for_timers => true}, [{timer, ?DUE_MS, tick}]),
    [{awake, Id, running}, {received, Id, tick}, {call, quorate, timers, [Id], {ok, []}},
     {wakes_again, Id, running}].

room(Worker, Id, Tree, Requests) ->
    ok = create(Worker, Id, {compat_room, start_link, [Id]}, Tree, Requests),
    ok = sleep(Worker, Id),
    Id.

%% No checkpoint may save what a call has left unsaved.
create(Worker, Id, Start, Tree, Requests) ->
    Options = #{tree => Tree, checkpoint => #{interval => ?HOUR_MS}},
    on(Worker, fun() ->
        {ok, _} = quorate:create_sandbox(Id, Start, Options),
        lists:foreach(fun(Request) -> {ok, _} = quorate:call(Id, Request, ?SAVED) end, Requests)
    end).

load(Worker, Module, Options) ->
    Source = compat:here(filename:join("lib", Module)),
    {ok, Module, Beam} = compile:file(Source, [binary, deterministic | Options]),
    {module, Module} = on(Worker, fun() -> code:load_binary(Module, "", Beam) end),
    Beam.

call(Id, Request, Reply) -> {call, compat_room, call, [Id, Request], Reply}.

stored(Id, Key, Value) -> {call, compat_room, stored, [Id, Key], Value}.

%% Steps in doubt

failed_step(Worker) ->
    Server = {compat_order, "failed step"},
    {Run, Step} = enter_step(Worker, Server),
    fail = on(Worker, fun() -> Run ! fail end),
    failed(Worker, Server, #{in_doubt => [Step]}).

interrupted(Worker) ->
    Server = {compat_order, "interrupted"},
    _ = enter_step(Worker, Server),
    true = on(Worker, fun() ->
        exit(quorate_server_table:process(quorate_server:id(Server)), kill)
    end),
    failed(Worker, Server, #{next_step_in_doubt => true}).

canceled(Worker) ->
    Server = {compat_order, "canceled"},
    {_, Step} = enter_step(Worker, Server),
    ok = act(Worker, Server, [{cancel_task, pay}]),
    ok = sleep(Worker, Server),
    [{in_doubt, Server, [{ended, [Step]}]}].

enter_step(Worker, {_, Key} = Server) ->
    ok = act(Worker, Server, [{job, pay, {compat_order, stall, [Key]}, ?KEPT}]),
    {Run, StepKey} = compat:await(step, fun() ->
        Found = on(Worker, fun() -> persistent_term:get(Server, none) end),
        Found =/= none andalso {true, Found}
    end),
    {Run, #{name => charge, idempotency_key => StepKey}}.

failed(Worker, Server, Doubt) ->
    {failed, _, #{id := Id}} = record(Worker, {failed, Server}),
    ok = sleep(Worker, Server),
    [{failed, Server, Doubt#{id => Id}}].
