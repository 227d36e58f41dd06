%% SPDX-License-Identifier: Apache-2.0
%% History, conditional writes and durable timers on one node. Each case runs with a member, and in
%% local mode. history_cluster_SUITE has what needs several nodes.
-module(history_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_any_term, [write/2, write/3, read/1, run/2, await/2, sleep/1, kill/1]).
-import(ct_reminder, [add/3, items/1, id/1]).
-import(ct_history, [state_at/2, text/2, timers/1]).

-define(HOUR, {in, 3600000}).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [{group, member}, {group, local}].

groups() ->
    Cases = [versions, reverting, a_deleted_state, thinning, turned_on_and_off, refusals,
             conditional_writes, conditional_writers_race, timers_in_a_write, timers_wake,
             timers_with_checkpoints, a_crash_repeats_a_timer, a_revert_restores_timers,
             a_named_receiver, limits_of_timers, server_history, a_large_server, server_timers,
             a_failing_timer, delete_after, a_revert_postpones_delete_after,
             restart_of_the_application],
    [{member, [], Cases}, {local, [], Cases}].

init_per_group(Mode, Config) ->
    Context = quorate_ct:start(history),
    Node = quorate_ct:node(Context, atom_to_list(Mode), #{name => Mode =:= member}),
    _ = ct_nodes:run_application(Node, [{member, local} || Mode =:= local]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config].

end_per_group(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_testcase(Case, Config) ->
    [{test, Case} | Config].

end_per_testcase(_, _) ->
    ok.

%% The fun gets an id, or a key.
on_node(Config, Fun) ->
    Id = atom_to_binary(?config(test, Config)),
    quorate_ct:on(?config(node, Config), fun() ->
        ok = ct_reminder:configure(#{}),
        _ = Fun(Id),
        ok
    end).

create(Id, Options) ->
    Saves = not is_map(maps:get(checkpoint, Options, manual)),
    {ok, _} = quorate:create_sandbox(Id, ct_any_term:spec(Saves),
                                     maps:merge(#{checkpoint => manual}, Options)).

listed(Id) ->
    {ok, Rows} = quorate:state_history(Id),
    [Version || #{version := Version} <- Rows].

inside(Id, Fun) -> run(Id, fun(State) -> {Fun(), State} end).

%% History

versions(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{history => true}),
    ?assertEqual({ok, []}, quorate:state_history(Id)),
    Written = [{write(Id, State), State} || N <- lists:seq(1, 10), State <- [text(4096, N)]],
    Check = fun() ->
        ?assertEqual(lists:reverse([Version || {Version, _} <- Written]), listed(Id)),
        [?assertEqual(State, state_at(Id, Version)) || {Version, State} <- Written],
        ?assertEqual(text(4096, 9), state_at(Id, previous)),
        ?assertEqual(text(4096, 10), state_at(Id, {time, os:system_time(millisecond)})),
        ?assertEqual({error, not_found}, quorate:state_at(Id, {time, 1})),
        ?assertEqual(text(4096, 10), element(2, quorate:recover_state(Id)))
    end,
    Check(),
    sleep(Id),
    Check(),
    ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(Id)),
    ?assertEqual(text(4096, 10), read(Id)),
    _ = write(Id, small),
    kill(Id),
    ?assertEqual(small, read(Id)),
    [?assertEqual(State, state_at(Id, Version)) || {Version, State} <- Written]
end).

reverting(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{history => true}),
    [Good, Bad] = [write(Id, State) || State <- [good, bad]],
    ?assertMatch({ok, #{status := running}}, quorate:revert_state(Id, Good)),
    ?assertEqual(good, read(Id)),
    ?assertMatch({ok, [#{reverted_to := Good}, #{version := Bad}, #{version := Good}]},
                 quorate:state_history(Id)),
    %% It can be undone, also while the sandbox sleeps.
    sleep(Id),
    {ok, _} = quorate:revert_state(Id, previous),
    ?assertEqual(bad, read(Id)),
    ?assertEqual(4, length(listed(Id)))
end).

a_deleted_state(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{history => true}),
    Version = write(Id, precious),
    {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
    ok = quorate:delete_state(Id, Epoch),
    ?assertEqual({error, not_found}, quorate:recover_state(Id)),
    ?assertMatch({ok, [#{size := 0}, _]}, quorate:state_history(Id)),
    kill(Id),
    ?assertEqual([], read(Id)),
    {ok, _} = quorate:revert_state(Id, Version),
    ?assertEqual(precious, read(Id)),
    %% Stopping the sandbox deletes its history.
    ok = quorate:stop_sandbox(Id),
    create(Id, #{history => true}),
    ?assertEqual({ok, []}, quorate:state_history(Id))
end).

thinning(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{history => true}),
    Written = maps:from_list([{write(Id, text(512, N)), N} || N <- lists:seq(1, 300)]),
    Kept = listed(Id),
    ?assert(length(Kept) =< 64 + 129),
    [?assertEqual(text(512, map_get(Version, Written)), state_at(Id, Version)) || Version <- Kept],
    [Gone | _] = [V || V <- maps:keys(Written) -- Kept, V > lists:last(Kept)],
    Nearest = lists:max([V || V <- Kept, V < Gone]),
    ?assertMatch({ok, _, #{version := Nearest, exact := false}}, quorate:state_at(Id, Gone)),
    ?assertEqual({error, {thinned, Nearest}}, quorate:revert_state(Id, Gone)),
    ?assertEqual(text(512, 300), read(Id))
end).

turned_on_and_off(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{}),
    _ = write(Id, plain),
    ?assertEqual({error, {badarg, no_history}}, quorate:state_history(Id)),
    ok = quorate:change_sandbox(Id, #{history => #{max_age => infinity}}),
    _ = write(Id, first),
    ?assertEqual(plain, state_at(Id, previous)),
    ok = quorate:change_sandbox(Id, #{history => false}),
    ?assertEqual({error, {badarg, no_history}}, quorate:state_at(Id, previous)),
    _ = write(Id, second),
    kill(Id),
    ?assertEqual(second, read(Id))
end).

refusals(Config) -> on_node(Config, fun(Id) ->
    [?assertMatch({Options, {error, {badarg, _}}},
                  {Options, quorate:create_sandbox(Id, ct_any_term:spec(true), Options)})
     || Options <- [#{history => yes}, #{history => #{max_age => 0}}, #{history => #{days => 1}},
                    #{history => #{max_size => 1 bsl 40}}, #{timers => 1}, #{patches => false}]],
    ?assertEqual({error, not_found}, quorate:state_history(Id)),
    ?assertEqual({error, not_found}, quorate:revert_state(Id, previous)),
    create(Id, #{history => true}),
    _ = write(Id, only),
    ?assertEqual({error, {badarg, at}}, quorate:state_at(Id, yesterday)),
    ?assertEqual({error, not_found}, quorate:revert_state(Id, previous)),
    ?assertEqual({error, {badarg, no_timers}},
                 inside(Id, fun() -> quorate:set_timer(key, ?HOUR, message) end)),
    ?assertEqual({ok, []}, quorate:timers(Id))
end).

%% Conditional writes

conditional_writes(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{}),
    ?assertEqual({error, {conflict, undefined}}, write(Id, a, #{expect => {1, 1}})),
    {ok, #{version := First}} = write(Id, a, #{expect => undefined}),
    ?assertEqual({error, {conflict, First}}, write(Id, b, #{expect => undefined})),
    {ok, #{version := Second}} = write(Id, b, #{expect => First}),
    ?assertEqual({error, {conflict, Second}}, write(Id, c, #{expect => First})),
    sleep(Id),
    ?assertEqual(b, read(Id)),
    {ok, b, Current} = quorate:recover_state(Id),
    ?assertMatch({ok, _}, write(Id, c, #{expect => Current}))
end).

conditional_writers_race(Config) -> on_node(Config, fun(Id) ->
    {ok, #{epoch := Epoch}} = create(Id, #{}),
    _ = write(Id, 0),
    Add = fun Again() ->
        {ok, Count, Version} = quorate:recover_state(Id),
        case quorate:replicate_state(Id, Epoch, Count + 1, #{expect => Version}) of
            {ok, _} -> ok;
            {error, {conflict, _}} -> Again()
        end
    end,
    Writers = [spawn_monitor(fun() -> [Add() || _ <- lists:seq(1, 10)] end) || _ <- [1, 2, 3, 4]],
    [receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(normal, Reason) end
     || {_, Ref} <- Writers],
    ?assertMatch({ok, 40, _}, quorate:recover_state(Id))
end).

%% Timers of sandboxes

timers_in_a_write(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true}),
    {ok, _} = write(Id, [], #{timers => #{a => {?HOUR, x}, b => {?HOUR, y}, c => {?HOUR, z}}}),
    ?assertMatch({ok, [#{key := a, message := x, failures := 0}, _, _]}, quorate:timers(Id)),
    {ok, _} = write(Id, [], #{timers => #{a => cancel, b => {{at, 1}, replaced}}}),
    await(Id, [{b, replaced}]),
    ?assertEqual([c], timers(Id)),
    ok = inside(Id, fun() -> quorate:cancel_timer(c) end),
    ?assertEqual([], timers(Id)),
    kill(Id),
    ?assertEqual([{b, replaced}], read(Id))
end).

timers_wake(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true, sleep_after => 100}),
    At = os:system_time(millisecond) + 500,
    {ok, _} = write(Id, [], #{timers => #{soon => {At, x}, later => {?HOUR, y}}}),
    await(Id, [{soon, x}]),
    ?assert(os:system_time(millisecond) >= At),
    quorate_ct:await(sleeps, fun() ->
        maps:get(status, element(2, quorate:sandbox(Id))) =:= sleeping
    end),
    ?assertEqual([later], timers(Id))
end).

timers_with_checkpoints(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true, checkpoint => #{interval => 3600000}}),
    ok = run(Id, fun([]) -> {quorate:set_timer(a, ?HOUR, x), [set]} end),
    await(Id, [set]),
    ?assertEqual([a], timers(Id)),
    ok = inside(Id, fun() -> quorate:set_timer(a, {in, 0}, x) end),
    await(Id, [{a, x}, set]),
    ?assertEqual([], timers(Id))
end).

%% The child takes the message, and dies before it has saved its effect.
a_crash_repeats_a_timer(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true}),
    ?assertMatch({error, {ended, killed}}, quorate:call(Id, {run, fun(_) ->
        ok = quorate:set_timer(a, {in, 0}, x),
        receive {quorate_timer, a, x} -> exit(self(), kill) end
    end}, 30000)),
    await(Id, [{a, x}]),
    kill(Id),
    ?assertEqual({[{a, x}], []}, {read(Id), timers(Id)})
end).

a_revert_restores_timers(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true, history => true}),
    {ok, #{version := Version}} = write(Id, [], #{timers => #{a => {?HOUR, x}}}),
    {ok, _} = write(Id, [paid], #{timers => #{a => cancel, b => {?HOUR, y}}}),
    {ok, _} = quorate:revert_state(Id, Version),
    ?assertEqual({[], [a]}, {read(Id), timers(Id)}),
    ?assertMatch({ok, [#{timers := 1, next_timer := _} | _]}, quorate:state_history(Id))
end).

a_named_receiver(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true}),
    _ = inside(Id, fun() -> spawn_link(fun() ->
        ok = quorate:receive_timers(),
        ok = quorate:set_timer(a, {in, 0}, x),
        receive {quorate_timer, a, x} -> {ok, _} = quorate:replicate_state(by_receiver) end
    end) end),
    await(Id, by_receiver),
    ?assertEqual({[], []}, {read(Id), timers(Id)})
end).

limits_of_timers(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true}),
    Timers = fun(Count) -> #{timers => maps:from_keys(lists:seq(1, Count), {?HOUR, x})} end,
    {ok, _} = write(Id, kept, Timers(1000)),
    [?assertMatch({error, {badarg, _}}, write(Id, refused, Options))
     || Options <- [Timers(1001), #{timers => #{1 => {?HOUR, <<0:65536/unit:8>>}}},
                    #{timers => #{1 => {tomorrow, x}}}, #{timers => [1]}]],
    ?assertMatch({{ok, kept, _}, 1000}, {quorate:recover_state(Id), length(timers(Id))})
end).

%% Servers

server_history(Config) -> on_node(Config, fun(Key) ->
    ok = ct_reminder:configure(#{history => true}),
    Server = {ct_reminder, Key},
    [{ok, ok} = add(Key, Item, []) || Item <- [a, b, c]],
    {ok, [_, _, First]} = quorate_server:history(Server),
    ?assertMatch({ok, [b, a], _}, quorate_server:state_at(Server, previous)),
    ok = quorate_server:revert(Server, First),
    ?assertEqual([a], items(Key)),
    {ok, #{epoch := Epoch}} = quorate:sandbox(id(Key)),
    ?assertEqual({error, not_owner}, quorate:replicate_state(id(Key), Epoch, foreign)),
    ok = quorate_server:delete(Server),
    ?assertEqual([], items(Key))
end).

%% It is small and plain at first.
a_large_server(Config) -> on_node(Config, fun(Key) ->
    ok = ct_server:configure(#{}),
    Items = [small, text(100000, 1) | lists:seq(1, 140)],
    [{ok, _} = ct_server:call(Key, {add, Item}) || Item <- Items],
    ?assertEqual(lists:reverse(Items), ct_server:saved(Key)),
    kill(quorate_server:id({ct_server, Key})),
    {ok, _} = ct_server:call(Key, {add, restarted}, #{request_id => true}),
    sleep(quorate_server:id({ct_server, Key})),
    ?assertEqual({ok, [restarted | lists:reverse(Items)]}, ct_server:call(Key, items))
end).

server_timers(Config) -> on_node(Config, fun(Key) ->
    ok = ct_reminder:configure(#{sleep_after => 100}),
    Again = fun(Items) -> {noreply, [first | Items], [{timer, a, {in, 300}, second}]} end,
    {ok, ok} = add(Key, set, [{timer, a, {in, 300}, Again}, {timer, b, ?HOUR, x},
                              {timer, c, ?HOUR, x}, {cancel, b}]),
    await_saved(Key, [{a, second}, first, set]),
    ?assertMatch({ok, [#{key := c}]}, quorate_server:timers({ct_reminder, Key})),
    {ok, ok} = add(Key, last, [{timer, c, {in, 0}, fun(_) -> delete end}]),
    quorate_ct:await(deleted, fun() ->
        quorate_server:state_at({ct_reminder, Key}, latest) =:= {error, not_found}
    end)
end).

await_saved(Key, Items) ->
    quorate_ct:await({Key, Items}, fun() ->
        case quorate_server:state_at({ct_reminder, Key}, latest) of
            {ok, Items, _} -> true;
            _ -> false
        end
    end).

a_failing_timer(Config) -> on_node(Config, fun(Key) ->
    Flaky = fun(Items) -> {noreply, [persistent_term:get(?MODULE) | Items]} end,
    {ok, ok} = add(Key, set, [{timer, a, {in, 0}, Flaky}]),
    quorate_ct:await(failed, fun() ->
        {ok, [#{failures := Failures}]} = quorate_server:timers({ct_reminder, Key}),
        Failures > 0
    end),
    ?assertEqual([set], items(Key)),
    ok = persistent_term:put(?MODULE, repaired),
    await_saved(Key, [repaired, set])
end).

delete_after(Config) -> on_node(Config, fun(Key) ->
    ok = ct_reminder:configure(#{delete_after => 500, sleep_after => 100}),
    Since = os:system_time(millisecond),
    {ok, ok} = quorate_server:call({ct_reminder, Key}, {add, a, []}, #{timeout => 30000}),
    quorate_ct:await(gone, fun() -> quorate:sandbox(id(Key)) =:= {error, not_found} end),
    ?assert(os:system_time(millisecond) - Since >= 500)
end).

%% Otherwise an old version would be deleted at once, with the history.
a_revert_postpones_delete_after(Config) -> on_node(Config, fun(Key) ->
    ok = ct_reminder:configure(#{delete_after => 3600000, history => true}),
    {ok, ok} = add(Key, a, []),
    {ok, [#{version := First, next_timer := Due} | _]} = quorate:state_history(id(Key)),
    quorate_ct:await(later, fun() -> os:system_time(millisecond) + 3600000 > Due end),
    {ok, ok} = add(Key, b, []),
    ok = quorate_server:revert({ct_reminder, Key}, First),
    ?assertMatch({ok, [#{reverted_to := First, next_timer := At} | _]} when At > Due,
                 quorate:state_history(id(Key)))
end).

restart_of_the_application(Config) -> on_node(Config, fun(Id) ->
    create(Id, #{timers => true, history => true}),
    Version = write(Id, old),
    {ok, _} = write(Id, [], #{timers => #{a => {{in, 1500}, x}}}),
    ok = quorate:sleep(Id),
    ok = application:stop(quorate),
    {ok, _} = application:ensure_all_started(quorate),
    await(Id, [{a, x}]),
    ?assertEqual(old, state_at(Id, Version))
end).
