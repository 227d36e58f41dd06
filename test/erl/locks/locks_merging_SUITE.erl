%% SPDX-License-Identifier: Apache-2.0
%% Default nodes merge although they have locks, and no holder's promised time is cut short.
-module(locks_merging_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_stored_locks, [acquire/2, ask/4, copies/2, held_for_nobody/3, hold/4, locks/3, now_ms/0,
                          put/3, read/2, release/3, released/3, write/4]).

-define(LONG_MS, 60000).
-define(SHORT_MS, 8000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [each_kind_is_carried, evicted_locks_are_carried, both_clusters_have_the_id,
     an_ephemeral_lock_takes_no_state_along, changes_during_the_copy, a_source_that_resumes].

init_per_suite(Config) -> [{context, quorate_ct:start(locks_merging)} | Config].

end_per_suite(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) -> quorate_ct:end_all(?config(context, Config)).

%% The source has nothing but locks. Its last lock ends by itself, a whole `ttl' after the merge.
each_kind_is_carried(Config) ->
    {Nodes, Target, Source} = pair(Config, "kinds", []),
    Own = hold(Target, <<"own">>, own, ?LONG_MS),
    Epochs = ct_stored_locks:fill(Source, "a"),
    Sent = now_ms(),
    _ = hold(Source, <<"short">>, short, ?SHORT_MS),
    merge(Nodes),
    ?assertMatch(#{state := short}, acquire(Target, <<"short">>)),
    ?assert(now_ms() - Sent >= ?SHORT_MS),
    ct_stored_locks:check(Target, Epochs),
    ?assertEqual(ok, locks(Target, renew_lock, [<<"own">>, Own])).

evicted_locks_are_carried(Config) ->
    {Nodes, Target, Source} = pair(Config, "evicted", [{settings, #{sleeping_max => 0}}]),
    Epochs = ct_stored_locks:fill(Source, "a"),
    ?awaitMatch(#{locks_evicted := 5}, ask(Source, quorate, status, [])),
    merge(Nodes),
    ct_stored_locks:check(Target, Epochs).

both_clusters_have_the_id(Config) ->
    {[TargetNode, SourceNode] = Nodes, Target, Source} = pair(Config, "both", []),
    Leave = fun(At, _, Id, held, State) -> hold(At, Id, State, ?LONG_MS);
               (At, _, Id, released, State) -> released(At, Id, State);
               (At, _, Id, unowned, State) ->
                   {ok, #{version := {Epoch, 1}}} = put(At, Id, State),
                   Epoch;
               (_, Node, Id, sandbox, _) -> element(2, ct_nodes:create(Node, binary_to_atom(Id)))
            end,
    Both = fun(Id, InTarget, InSource) ->
        {Leave(Target, TargetNode, Id, InTarget, target),
         Leave(Source, SourceNode, Id, InSource, source)}
    end,
    Held = [{Id, Both(Id, InTarget, InSource)}
            || {Id, InTarget, InSource} <- [{<<"a">>, held, held}, {<<"b">>, held, released},
                                            {<<"c">>, released, held}, {<<"d">>, unowned, held}]],
    _ = Both(<<"e">>, unowned, released),
    _ = Both(<<"f">>, unowned, unowned),
    _ = Both(<<"g">>, released, sandbox),
    _ = Both(<<"h">>, sandbox, held),
    %% The holder with the longer time counts.
    _ = ct_stored_locks:acquire(Target, <<"i">>, #{ttl => 1000}),
    _ = hold(Source, <<"i">>, source, ?LONG_MS),
    #{epoch := Empty} = acquire(Target, <<"j">>),
    ok = release(Target, <<"j">>, Empty),
    _ = released(Source, <<"j">>, source),
    merge(Nodes),
    [begin
         Nobody = held_for_nobody(Target, Id, max(InTarget, InSource)),
         ct_stored_locks:assert_fenced(Target, Id, InTarget),
         ok = release(Target, Id, Nobody)
     end || {Id, {InTarget, InSource}} <- Held],
    [?assertEqual({error, {badarg, needs_epoch}}, put(Target, Id, x)) || Id <- [<<"d">>, <<"e">>]],
    ?assertMatch({ok, _}, put(Target, <<"f">>, target)),
    [?assertMatch({_, #{state := target}, [source]}, {Id, acquire(Target, Id), copies(Target, Id)})
     || Id <- [<<"a">>, <<"b">>, <<"c">>, <<"d">>, <<"e">>, <<"f">>]],
    ?assertMatch({#{state := target}, [2]}, {acquire(Target, <<"g">>), copies(Target, <<"g">>)}),
    ct_nodes:kept(TargetNode, {<<"h">>, 0}),
    ?assertEqual([source], copies(Target, <<"h">>)),
    Nobody = held_for_nobody(Target, <<"i">>, 0),
    ?assertEqual({error, timeout},
                 locks(Target, await_unlock, [<<"i">>, Nobody, #{timeout => 2000}])),
    %% A lock that has never saved loses, as a sandbox does.
    ?assertMatch(#{state := source}, acquire(Target, <<"j">>)),
    ?awaitMatch([], copies(Target, <<"j">>)).

%% An id that is ephemeral in one cluster must not be deleted with the other cluster's state.
an_ephemeral_lock_takes_no_state_along(Config) ->
    {Nodes, Target, Source} = pair(Config, "ephemeral", []),
    Stateful = [{<<"a">>, Target, Source, fun ct_stored_locks:released/3},
                {<<"b">>, Source, Target, fun ct_stored_locks:released/3},
                {<<"c">>, Target, Source, fun(At, Id, State) -> hold(At, Id, State, ?LONG_MS) end},
                {<<"d">>, Source, Target, fun(At, Id, State) -> hold(At, Id, State, ?LONG_MS) end}],
    Held = [{Id, max(Leave(WithState, Id, kept), ct_stored_locks:ephemeral(Without, Id))}
            || {Id, WithState, Without, Leave} <- Stateful],
    Both = lists:max([ct_stored_locks:ephemeral(At, <<"both">>) || At <- [Target, Source]]),
    merge(Nodes),
    [begin
         ok = release(Target, Id, held_for_nobody(Target, Id, Epoch)),
         ?assertMatch({_, #{state := kept}}, {Id, acquire(Target, Id)})
     end || {Id, Epoch} <- Held],
    {error, {locked, #{epoch := Nobody, holder := nobody}}} =
        locks(Target, acquire_lock, [<<"both">>]),
    ?assert(Nobody > Both),
    ok = release(Target, <<"both">>, Nobody),
    ct_stored_locks:await_no_record(Target, <<"both">>).

%% The locks were copied once before the source is suspended.
changes_during_the_copy(Config) ->
    {[_, SourceNode] = Nodes, Target, {_, Member} = Source} = pair(Config, "late", []),
    Written = hold(Source, <<"written">>, old, ?LONG_MS),
    Released = hold(Source, <<"released">>, old, ?LONG_MS),
    _ = released(Source, <<"acquired">>, old),
    Call = fun(M, F, A) -> rpc:call(Member, M, F, A) end,
    intercept(SourceNode, fun(suspend) ->
        {ok, _} = Call(state_replicator, replicate_state,
                       [<<"written">>, Written, new, #{seq => 1 bsl 40}]),
        ok = Call(quorum_manager, release_lock, [<<"released">>, Released]),
        {ok, _} = Call(quorum_manager, acquire_lock, [<<"acquired">>, #{ttl => ?LONG_MS}]),
        {ok, _} = Call(state_replicator, replicate_state, [<<"created">>, new]);
                             (depart) ->
        [Call(quorum_manager, acquire_lock, [<<"released">>, #{timeout => 500}]),
         Call(quorum_manager, renew_lock, [<<"written">>, Written, #{timeout => 500}]),
         Call(state_replicator, replicate_state, [<<"written">>, Written, x, #{seq => 1 bsl 41}])];
                             (_) ->
        ok
    end),
    merge(Nodes),
    ?assertMatch([{error, _}, {error, _}, {error, _}], seen(SourceNode, depart)),
    [held_for_nobody(Target, Id, Written) || Id <- [<<"written">>, <<"acquired">>]],
    ?assertMatch(#{state := old}, acquire(Target, <<"released">>)),
    ?assertEqual([{ok, new}, {ok, new}],
                 [read(Target, Id) || Id <- [<<"written">>, <<"created">>]]).

%% The merge has sealed the state, so the holder must learn that its lock has ended.
a_source_that_resumes(Config) ->
    {[_, SourceNode] = Nodes, _, Source} = pair(Config, "stays", []),
    Epoch = hold(Source, <<"held">>, kept, ?LONG_MS),
    _ = ct_stored_locks:ephemeral(Source, <<"ephemeral">>),
    intercept(SourceNode, fun(depart) -> refuse;
                             (receive_guest) -> persistent_term:get({?MODULE, depart}, ok);
                             (_) -> ok
                          end),
    ok = ct_nodes:connect(Nodes),
    ?awaitMatch(refuse, seen(SourceNode, depart)),
    ?awaitMatch(#{phase := works}, ct_nodes:look(SourceNode)),
    ?assertEqual({error, expired}, locks(Source, renew_lock, [<<"held">>, Epoch])),
    {error, {locked, #{epoch := Locked}}} = locks(Source, acquire_lock, [<<"held">>]),
    ok = release(Source, <<"held">>, Locked),
    #{epoch := Next, state := kept} = acquire(Source, <<"held">>),
    ?assertMatch({ok, _}, write(Source, <<"held">>, Next, new)),
    {error, {locked, #{epoch := Ephemeral}}} = locks(Source, acquire_lock, [<<"ephemeral">>]),
    ok = release(Source, <<"ephemeral">>, Ephemeral),
    ct_stored_locks:await_no_record(Source, <<"ephemeral">>).

%% Internals

pair(Config, Name, Settings) ->
    Started = [ct_nodes:start(?config(context, Config), Name ++ N, Settings) || N <- ["1", "2"]],
    Nodes = ct_nodes:in_order(Started),
    [Target, Source] = [ct_stored_locks:await_version(ct_stored_locks:embedded(N)) || N <- Nodes],
    {Nodes, Target, Source}.

merge([Target, Source] = Nodes) ->
    #{cluster := Cluster} = ct_nodes:look(Target),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    true = ct_backup:await_same_cluster(Nodes),
    ?assertMatch(#{cluster := Cluster}, ct_nodes:look(Source)).

%% Runs `Before' before each step of the merge. The step fails if it returns `refuse'.
intercept(Node, Before) ->
    ok = quorate_ct:call(Node, ct_merge_steps, intercept, [fun(Step, _, Call) ->
        Result = Before(Step),
        ok = persistent_term:put({?MODULE, Step}, Result),
        case Result of
            refuse -> {error, refused};
            _ -> Call()
        end
    end]).

seen(Node, Step) -> quorate_ct:call(Node, persistent_term, get, [{?MODULE, Step}, none]).
