%% SPDX-License-Identifier: Apache-2.0
%% What `previous' means for a server that also writes for its outbox, with a member and in local
%% mode. history_cluster_SUITE has the commands.
-module(previous_state_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [call/2, call/3]).
-import(ct_single_node, [configure/1, id/1, on_node/2]).
-import(ct_history, [items_and_timers/1, schedule/1, vandalize/1]).

-define(EXACT, #{exact => true, timeout => 60000}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, member}, {group, local}, {group, isolated}].

groups() ->
    Cases = [all_functions_agree, writes_displace_no_state, there_is_no_other_state,
             a_timer_makes_a_version, a_timer_outlasts_compactions],
    [{member, [], Cases}, {local, [], Cases}, {isolated, [], [an_isolated_server]}].

init_per_group(isolated, Config) -> init_per_group(member, Config);
init_per_group(Mode, Config) -> ct_single_node:start(Mode, Config).

end_per_group(Mode, Config) -> ct_single_node:stop(Mode, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

all_functions_agree(Config) -> on_node(Config, fun() ->
    Id = vandalize(1),
    {ok, [good], Row} = quorate_server:state_at({ct_outbox, 1}, previous),
    ?assertMatch({ok, {_, 1, #{state := [good]}}, Row}, quorate:state_at(Id, previous)),
    {ok, _} = quorate:revert_state(Id, previous, ?EXACT),
    ?assertEqual({ok, {view, [good]}}, quorate_server:peek({ct_outbox, 1}, 60000))
end).

%% A revert takes back one change of a timer, also if writes for the outbox have followed.
a_timer_makes_a_version(Config) -> on_node(Config, fun() ->
    ok = schedule(3),
    ok = quorate_server:revert({ct_outbox, 3}, previous, ?EXACT),
    ?assertEqual({[good, bad], []}, items_and_timers(3)),
    %% A revert has no mark that compares it with the version before it.
    ok = quorate_server:revert({ct_outbox, 3}, previous, ?EXACT),
    ?assertEqual({[good, bad], [{t, first}]}, items_and_timers(3)),
    [begin
         Before = items_and_timers(3),
         ok = ct_outbox:act(3, [], [Action]),
         ok = quorate_server:revert({ct_outbox, 3}, previous, ?EXACT),
         ?assertEqual(Before, items_and_timers(3))
     end || Action <- [{timer, t, {in, 3600000}, second}, {timer, p, {every, 3600000}, first},
                       {cancel, t}]]
end).

a_timer_outlasts_compactions(Config) -> on_node(Config, fun() ->
    _ = vandalize(4),
    [ct_outbox:act(4, [], [{timer, t, {in, 3600000}, N}]) || N <- lists:seq(1, 100)],
    [{ok, ok} = quorate_server:call({ct_outbox, 4}, {[], []}, #{request_id => N, timeout => 60000})
     || N <- lists:seq(1, 150)],
    ok = quorate_server:revert({ct_outbox, 4}, previous, ?EXACT),
    ?assertEqual({[good, bad], [{t, 99}]}, items_and_timers(4))
end).

%% A compaction may leave 66 versions, and the next comes within 128 writes. With fewer writes than
%% their sum, the history could still be complete.
writes_displace_no_state(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{history => true}}),
    [{ok, N} = call(1, {add, N}) || N <- lists:seq(1, 10)],
    [{ok, _} = call(1, items, #{request_id => N}) || N <- lists:seq(1, 200)],
    {ok, Rows} = quorate_server:history({ct_server, 1}),
    ?assert(length(Rows) =< 66 + 128),
    ?assertEqual(lists:seq(1, 10),
                 lists:usort([hd(element(2, quorate_server:state_at({ct_server, 1}, Row)))
                              || Row <- Rows])),
    ok = quorate_server:revert({ct_server, 1}, previous, ?EXACT),
    ?assertEqual({ok, lists:seq(9, 1, -1)}, call(1, items))
end).

%% The first version of the second server has only a request id.
there_is_no_other_state(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{history => true}}),
    {ok, []} = call(2, items, #{request_id => first}),
    [begin
         {ok, 1} = call(Key, {add, a}),
         {ok, [a]} = call(Key, items, #{request_id => read}),
         ?assertEqual({error, not_found}, quorate:revert_state(id(Key), previous)),
         ?assertEqual({error, not_found}, quorate_server:revert({ct_server, Key}, previous)),
         ?assertEqual({ok, [a]}, call(Key, items))
     end || Key <- [1, 2]]
end).

%% The member's own answer shows that the worker has marked the versions.
an_isolated_server(Config) -> on_node(Config, fun() ->
    Server = {ct_isolated_server, 1},
    [{ok, _} = quorate_server:call(Server, Request, #{request_id => true, timeout => 60000})
     || Request <- [{add, good}, {add, bad}, get, get]],
    {ok, {_, 1, #{state := State}}, _} =
        quorate_client:repeatable(state_replicator, state_at,
                                  [quorate_server:id(Server), previous], 60000),
    ?assertEqual({ok, [good]}, quorate:decode_isolated(State))
end).
