%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with what 0.10.0 adds to trees, jobs and the database's schema, and the
%% fixtures with what 0.11.0 adds to trees.
-module(compat_write_rooms).
-export([on_members/0, in_postgres/0, durable/0, children/0, tree_parts/0, tree_origins/0]).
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

-spec durable() -> ok.
durable() ->
    {Member, Worker} = start(durable, []),
    [Cancel, Interval, Join, Monitor, Link] =
        [durable(Worker, atom_to_binary(Request), Request)
         || Request <- [cancel, interval, join, monitor, link]],
    [ok, ok] = [sleep(Worker, Id) || Id <- [Cancel, Join]],
    Pids = on(Worker, fun() -> [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, 40)] end),
    Room = durable(Worker, <<"members">>, {members, Pids}),
    Facts = [{received, Room, all_left}, {call, compat_room, timers, [Cancel], []},
             call(Cancel, {put, draft, 1}, ok), stored(Cancel, draft, 1),
             {call, compat_durable, is_member, [Join], true}, {received, Interval, beat},
             {received, Monitor, {down, interrupted}}, {received, Link, {exit, interrupted}}],
    compat_write_servers:finish("durable", [Member], [Worker], [], [{open, members} | Facts]).

durable(Worker, Id, Request) ->
    ok = create(Worker, Id, {compat_durable, start_link, [Id]}, #{durable => true}, [Request]),
    Id.

%% Their specifications name their creator. Only a failed start without a state reads that.
-spec children() -> ok.
children() ->
    {Member, Worker} = start(children, []),
    [Open, Refusing, Finished] = [<<"room:open">>, <<"room:refusing">>, <<"room:finished">>],
    ok = on(Worker, fun() ->
        {ok, _} = compat_durable:start_child({compat_room, start_link, [Open]}, #{}),
        ok = compat_room:call(Open, {put, score, 1}),
        {ok, _} = compat_durable:start_child({compat_durable, refuse_once, [Refusing]},
                                             #{tree => true}),
        {ok, _} = compat_durable:start_child({compat_room, start_link, [Finished]}, #{}),
        finish_unreported(Finished)
    end),
    Facts = [call(Open, {get, score}, 1), call(Refusing, {get, score}, none),
             {call, compat_durable, is_deleted, [Finished], true},
             {call, compat_durable, scores, [], [{<<"open">>, 1}, {<<"refusing">>, none}]}],
    compat_write_servers:finish("children", [Member], [Worker], [], [{open, members} | Facts]).

%% The log keeps the sandbox, so only its state says that it has finished.
finish_unreported(Id) ->
    {ok, Sandbox, _} = quorate_node_table:sandbox(Id),
    ok = sys:suspend(Sandbox),
    {ok, #{pid := Pid}} = quorate:sandbox(Id),
    ok = gen_server:stop(Pid),
    {ok, {_, _, #{finished := 0}}, _} = quorate:recover_state(Id),
    ok.

-spec tree_parts() -> ok.
tree_parts() ->
    {Member, Worker} = start(tree_parts, []),
    ok = on(Worker, fun compat:start_elixir/0), % before the trace looks for `Registry'
    Parts = [fun extras/1, fun registry_key/1, fun handlers/1, fun unconverted/1, fun other_work/1,
             fun crashed_root/1, fun spent_timers/1, fun full_history/1, fun had_waits/1],
    Facts = lists:append([Part(Worker) || Part <- Parts]),
    compat_write_servers:finish("tree_parts", [Member], [Worker], [?ADAPTER],
                                [{open, members} | Facts]).

-spec tree_origins() -> ok.
tree_origins() ->
    {Member, Worker} = start(tree_origins, []),
    Facts = restored(compat_write_servers:numbered(Member), Worker) ++ adopted(Worker),
    compat_write_servers:finish("tree_origins", [Member], [Worker], [], [{open, members} | Facts]).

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

%% The parts that 0.11.0 adds

extras(Worker) ->
    Id = part(Worker, <<"extras">>, plain, true, [{label, lobby}, {algorithm, exrop}]),
    [call(Id, labels, {lobby, #{label => lobby}}), call(Id, algorithm, exrop)].

registry_key(Worker) ->
    [call(part(Worker, <<"key">>, registry, #{durable => true}, [{register, 7}]), values, [7])].

handlers(Worker) ->
    Id = part(Worker, <<"handlers">>, events, true, []),
    {error, {not_carried, _}} = on(Worker, fun() -> quorate:call(Id, add_handler, ?SAVED) end),
    _ = on(Worker, fun() -> quorate:checkpoint_now(Id) end),
    [set_aside(Id, not_carried, [{compat_tree_parts, false, #{events => 7}}])].

%% The child gets its adapter together with its new version.
unconverted(Worker) ->
    Id = <<"unconverted">>,
    ok = file:write_file(work(?ADAPTER), load(Worker, compat_price_adapter, [])),
    _ = load(Worker, compat_price, [{d, 'FIRST_VERSION'}]),
    ok = create(Worker, Id, {compat_price, start_link, []}, true, [{set, 7}]),
    ok = sleep(Worker, Id),
    _ = load(Worker, compat_price, []),
    {ok, ok} = on(Worker, fun() ->
        Rules = #{compat_price => compat_price_adapter},
        ok = quorate:change_sandbox(Id, #{tree => #{children => Rules}}),
        quorate:call(Id, {set, 8}, ?SAVED)
    end),
    [set_aside(Id, unconverted, #{amount => 7})].

other_work(Worker) ->
    Silent = on(Worker, fun() -> spawn(timer, sleep, [infinity]) end),
    Socket = part(Worker, <<"socket">>, plain, #{durable => true}, [socket]),
    Request = part(Worker, <<"request">>, plain, #{durable => true}, [{request, Silent}]),
    Reply = part(Worker, <<"reply">>, plain, #{durable => true}, []),
    _ = on(Worker, fun() -> spawn(compat_room, call, [Reply, defer]) end),
    true = await_saved(Worker, Reply, fun(Value) ->
        _ = on(Worker, fun() -> quorate:checkpoint_now(Reply) end),
        maps:get(work, Value, []) =/= []
    end),
    [{received, Request, interrupted}
     | [{call, quorate_tree, info, [Id], {ok, #{interrupted => [#{type => Type}]}}}
        || {Id, Type} <- [{Socket, socket}, {Request, request}, {Reply, reply}]]].

%% It sleeps until it is called.
crashed_root(Worker) ->
    Id = <<"crashed">>,
    Spec = #{id => Id, start => {compat_tree_parts, start_link, [Id, plain]}, restart => temporary},
    ok = create(Worker, Id, Spec, #{durable => true}, [{put, score, 3}]),
    {error, {ended, crash}} = on(Worker, fun() -> quorate:call(Id, crash) end),
    [{call, quorate, sandbox, [Id], {ok, #{status => sleeping}}}, call(Id, {get, score}, 3)].

%% Without `spent' and `stopped_on' in the history, the timer of the next `init' would not run.
spent_timers(Worker) ->
    [begin
         Start = {compat_tree_parts, start_link, [Id, expiring]},
         Spec = #{id => Id, start => Start, restart => permanent},
         ok = create(Worker, Id, Spec, Tree, [{put, score, 1}]),
         true = await_saved(Worker, Id, fun(#{root := #{history := History}}) ->
             is_map_key(Key, binary_to_term(History))
         end),
         {received, Id, expired}
     end || {Id, Tree, Key} <- [{<<"spent">>, true, spent},
                                {<<"stopped on">>, #{durable => true}, stopped_on}]].

full_history(Worker) ->
    Timers = [{timer, 0, list_to_atom([N])} || N <- lists:seq(1, 100)],
    Id = part(Worker, <<"full">>, waiting, true, Timers),
    [{call, quorate_tree, info, [Id], {ok, #{hints => [#{reason => too_many}]}}}].

%% Only its origin exempts it from `tree_carry => state'. That setting stays, so this comes last.
had_waits(Worker) ->
    Id = room(Worker, <<"had waits">>, true, [{timer, 1000, early}]),
    Setting = record(Worker, {call, quorate_tree_config, configure_carry, [state]}),
    {received, _, early} = record(Worker, {received, Id}),
    ok = sleep(Worker, Id),
    true = await_saved(Worker, Id, fun(#{origin := #{had_waits := true}, root := Root}) ->
        maps:with([pending, history, format], Root) =:= #{}
    end),
    [Setting, call(Id, {timer, ?HOUR_MS, late}, ok), {asleep, Id, sleeping},
     {call, compat_room, timers, [Id], [late]}].

%% Its origin has the time of the restore.
restored(Member, Worker) ->
    Id = room(Worker, <<"restored">>, #{durable => true, wake_for_timers => true},
              [{timer, ?HOUR_MS, late}]),
    Repository = work("tree-repository"),
    {0, _} = compat_open:backup("create", [Repository], Member),
    ok = on(Worker, fun() -> quorate:stop_sandbox(Id) end),
    {0, _} = compat_open:backup("restore", [Repository, "--sandbox", Id, "--yes"], Member),
    ok = on(Worker, fun() -> compat_room:call(Id, {put, score, 4}) end),
    true = await_saved(Worker, Id, fun(#{origin := Origin}) -> is_map_key(restored, Origin) end),
    [call(Id, {get, score}, 4), {call, compat_room, timers, [Id], [late]}].

%% A sandbox with checkpoints that has become a durable tree: `adopt => {durable, true}'.
adopted(Worker) ->
    Id = <<"adopted">>,
    Start = {quorate_supervisor, start_without_context, [compat_room, start_link, [Id]]},
    ok = on(Worker, fun() ->
        {ok, _} = quorate:create_sandbox(Id, Start, #{checkpoint => #{interval => ?HOUR_MS}}),
        {ok, ok} = quorate:call(Id, {put, score, 5}),
        quorate:change_sandbox(Id, #{tree => #{durable => true}})
    end),
    [call(Id, {get, score}, 5), call(Id, {put, draft, 1}, ok), stored(Id, draft, 1)].

part(Worker, Id, Kind, Tree, Requests) ->
    ok = create(Worker, Id, {compat_tree_parts, start_link, [Id, Kind]}, Tree,
                [{put, score, 0} | Requests]),
    Id.

await_saved(Worker, Id, IsReady) ->
    compat:await({saved, Id}, fun() ->
        {ok, {_, _, Value}, _} = on(Worker, fun() -> quorate:recover_state(Id) end),
        IsReady(Value)
    end).

set_aside(Id, Status, State) -> {call, compat_tree_parts, set_aside, [Id], [{Status, State}]}.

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
