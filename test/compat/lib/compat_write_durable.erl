%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with what 0.11.0 adds to trees.
-module(compat_write_durable).
-export([durable/0, children/0, tree_parts/0, tree_origins/0, await_saved/3]).
-import(compat, [on/2, work/1]).
-import(compat_facts, [record/2]).
-import(compat_write_rooms, [start/2, room/4, create/5, load/3, call/3, stored/3]).
-import(compat_write_servers, [sleep/2]).

-define(ADAPTER, "compat_price_adapter.beam").
-define(SAVED, #{save => true, timeout => 30000}).
-define(HOUR_MS, 3600000).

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

%% The parts of these fixtures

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
    Setting = record(Worker, {call, application, set_env, [quorate, tree_carry, state]}),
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
