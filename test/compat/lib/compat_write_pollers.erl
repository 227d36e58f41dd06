%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with the keys that 0.12.0 adds to the states and specifications of trees. Each
%% part waits until its key is stored, and returns what that key means for the user.
-module(compat_write_pollers).
-export([pollers/0, guarded/0]).
-import(compat, [on/2, work/1]).
-import(compat_facts, [record/2]).
-import(compat_write_rooms, [start/2, room/4, create/5, load/3, call/3]).
-import(compat_write_durable, [await_saved/3]).
-import(compat_write_servers, [sleep/2]).

-define(ACCOUNT, "compat_account.beam").
%% Only its own facts wake such a tree.
-define(DURABLE, #{durable => true, wake_for_timers => false}).
%% Longer than a save takes, so that the timer is in it.
-define(FIRST_MS, 1000).

-spec pollers() -> ok.
pollers() ->
    {Member, Worker} = start(pollers, []),
    Parts = [fun crashed/1, fun postponed/1, fun steady/1, fun stopped/1, fun first_state/1,
             fun hot_loaded/1, fun birth/1, fun parent/1],
    Facts = lists:append([Part(Worker) || Part <- Parts]),
    compat_write_servers:finish("pollers", [Member], [Worker], [?ACCOUNT],
                                [{open, members} | Facts]).

%% Without `is_first_init' its timer would be left to the next `init', which sets none.
-spec guarded() -> ok.
guarded() ->
    {Member, Worker} = start(guarded, []),
    Id = <<"guarded">>,
    ok = create(Worker, Id, permanent(Id, start_guarded), ?DURABLE, [{put, score, 1}]),
    ok = sleep_once_saved(Worker, Id, fun(Value) ->
        is_steady(Value) andalso is_map_key(is_first_init, history(Value))
    end),
    compat_write_servers:finish("guarded", [Member], [Worker], [],
                                [{open, members}, {call, compat_poller, reconnects, [Id], true}]).

%% Other messages that are set aside cause only a note. No other tree has a failing timer so far.
crashed(Worker) ->
    Id = poller(Worker, <<"crashed">>, poison, fun(Value) -> is_aside(has_crashed, Value) end),
    [call(Id, {get, received}, none), {call, compat_poller, has_failing_timer, [], true},
     {call, quorate_tree, resend, [Id, all], ok}, {received, Id, poison}].

%% Without `retries' it would crash three times, and then pause for 8 s. The setting stays.
postponed(Worker) ->
    Setting = record(Worker, {call, application, set_env, [quorate, tree_retry_timers, true]}),
    Id = poller(Worker, <<"postponed">>, crash, fun(#{root := Root}) ->
        [Failures || {_, _, _, Failures} <- maps:get(retries, Root, [])] =:= [3]
    end),
    [Setting, {call, compat_poller, next_pause, [Id], #{crashes => 1, seconds => 16}}].

%% Without `repeats' its timer would be set aside when it stops to reconnect.
steady(Worker) ->
    Id = poller(Worker, <<"steady">>, poll, fun is_steady/1),
    [{call, compat_poller, reconnects, [Id], true}].

%% Without `has_stopped' the next such timer would be set aside beside it, instead of replacing it.
stopped(Worker) ->
    Id = poller(Worker, <<"stopped">>, close, fun(Value) -> is_aside(has_stopped, Value) end),
    [{call, quorate_tree, info, [Id], {ok, #{set_aside => [#{reason => message}], timers => []}}},
     {call, compat_poller, stop_again, [Id], [message]}].

first_state(Worker) ->
    Id = <<"account">>,
    ok = file:write_file(work(?ACCOUNT), load(Worker, compat_account, [])),
    ok = create(Worker, Id, {compat_account, start_link, []}, ?DURABLE, [deposit]),
    ok = sleep(Worker, Id),
    true = await_saved(Worker, Id, fun(#{root := Root}) -> is_map_key(init_hash, Root) end),
    [{call, compat_poller, advice, [Id], [state_from_database]}].

%% Version 2 has saved a state of version 1, which the next start has to convert.
hot_loaded(Worker) ->
    Id = <<"price">>,
    _ = load(Worker, compat_price, [{d, 'FIRST_VERSION'}]),
    ok = create(Worker, Id, {compat_price, start_link, []}, true, [{set, 7}]),
    _ = load(Worker, compat_price, []),
    {ok, ok} = on(Worker, fun() -> quorate:call(Id, {set, 8}, #{save => true}) end),
    ok = sleep(Worker, Id),
    [{call, quorate, call, [Id, get, 30000], {ok, #{amount => 800}}}].

birth(Worker) ->
    Id = room(Worker, <<"first of its id">>, true, [{put, score, 1}]),
    #{quorate_birth := _} = specification(Worker, Id),
    [{call, compat_poller, pid_of_deleted, [Id], {1, exits}}].

%% No node starts its supervisor. Without `quorate_parent' the listing would be empty.
parent(Worker) ->
    Id = <<"room:orphan">>,
    Start = {compat_room, start_link, [Id]},
    {ok, _} = on(Worker, fun() -> compat_durable:start_child(Start, #{}) end),
    ok = sleep(Worker, Id),
    #{quorate_parent := <<"rooms">>} = specification(Worker, Id),
    [call(Id, {get, score}, none), {call, compat_poller, listing, [], not_started}].

poller(Worker, Id, Message, IsReady) ->
    ok = create(Worker, Id, permanent(Id, start_link), ?DURABLE, [{timer, ?FIRST_MS, Message}]),
    ok = sleep_once_saved(Worker, Id, IsReady),
    Id.

permanent(Id, Start) -> #{id => Id, start => {compat_poller, Start, [Id]}, restart => permanent}.

sleep_once_saved(Worker, Id, IsReady) ->
    true = await_saved(Worker, Id, fun(Value) ->
        _ = on(Worker, fun() -> quorate:checkpoint_now(Id) end),
        IsReady(Value)
    end),
    ok = sleep(Worker, Id),
    true = await_saved(Worker, Id, IsReady),
    ok.

is_steady(Value) -> lists:keymember(steady, 1, maps:values(maps:get(repeats, history(Value), #{}))).

history(#{root := #{history := History}}) -> binary_to_term(History).

is_aside(Key, #{aside := Aside}) ->
    lists:any(fun({_, _, Entry}) -> is_map_key(Key, Entry) end, Aside).

specification(Worker, Id) ->
    {ok, #{spec := Spec}} =
        on(Worker, fun() -> quorate_client:read(quorate, specification, [Id]) end),
    Spec.
