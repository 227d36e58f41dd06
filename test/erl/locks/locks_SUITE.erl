%% SPDX-License-Identifier: Apache-2.0
%% Locks with a state, and states without an owner, as a node without the library uses them.
-module(locks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(LONG, #{ttl => 60000}).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [the_next_holder_gets_the_state, one_of_many_acquires, a_lock_expires_after_its_ttl,
     renewals_and_refusals_write_nothing, standbys_wait_at_any_member,
     a_standby_waits_for_its_epoch, a_large_state, states_without_an_owner,
     writers_without_an_epoch_queue, an_owners_state_needs_its_epoch,
     calls_for_sandboxes_are_refused, only_an_unlocked_id_is_deleted, bad_input_creates_nothing,
     a_new_leader_keeps_the_lock, all_members_are_killed, a_lone_member_sends_standbys_away,
     a_new_leader_ends_many_locks].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(locks), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    _ = ct_cluster:settled(Config),
    Config.

%% Locks

the_next_holder_gets_the_state(Config) ->
    [A, B, C] = ?config(members, Config),
    Id = ?FUNCTION_NAME,
    {ok, #{epoch := First} = Lock} = ask(Config, A, acquire_lock, [Id, ?LONG#{holder => ann}]),
    ?assertEqual(#{epoch => First, ttl => 60000}, Lock),
    [?assertEqual({error, {locked, #{epoch => First, holder => ann}}},
                  ask(Config, M, acquire_lock, [Id]))
     || M <- [A, B, C]],
    [?assertMatch({ok, #{version := {First, N}}}, write(Config, M, Id, First, N))
     || {N, M} <- [{1, A}, {2, B}, {3, C}]],
    [?assertEqual(ok, ask(Config, M, renew_lock, [Id, First])) || M <- [A, B, C]],
    [?assertEqual(ok, ask(Config, M, release_lock, [Id, First])) || M <- [B, C]],
    ?assertEqual({error, expired}, ask(Config, C, renew_lock, [Id, First])),
    _ = ct_cluster:settled(Config),
    ?assertEqual({error, expired}, write(Config, A, Id, First, 4)),
    ?assertEqual({ok, 3, {First, 3}}, ask(Config, B, recover_state, [Id])),
    {ok, #{epoch := Second, ttl := 10000, state := 3}} = ask(Config, C, acquire_lock, [Id]),
    ?assert(Second > First),
    _ = ct_cluster:settled(Config),
    [?assertEqual({error, {stale_epoch, Second}}, write(Config, M, Id, First, 5))
     || M <- [A, B, C]],
    %% The former holder's release doesn't end the new lock.
    ?assertEqual(ok, ask(Config, A, release_lock, [Id, First])),
    ?assertEqual({error, {locked, #{epoch => Second, holder => undefined}}},
                 ask(Config, A, acquire_lock, [Id])),
    ?assertEqual(ok, ask(Config, A, release_lock, [Id, Second])).

%% Those who lose the race are refused without an entry of the log.
one_of_many_acquires(Config) ->
    Id = ?FUNCTION_NAME,
    Before = commit_index(Config),
    Answers = at_once(Config, [{M, acquire_lock, [Id, ?LONG]}
                               || _ <- lists:seq(1, 30), M <- ?config(members, Config)]),
    [Epoch] = [Epoch || {ok, #{epoch := Epoch}} <- Answers],
    ?assertEqual(89, length([E || {error, {locked, #{epoch := E}}} <- Answers, E =:= Epoch])),
    ?assertEqual(Before + 1, commit_index(Config)),
    ok = ask(Config, release_lock, [Id, Epoch]).

a_lock_expires_after_its_ttl(Config) ->
    Id = ?FUNCTION_NAME,
    Sent = erlang:monotonic_time(millisecond),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, #{ttl => 1000}]),
    ?assertEqual(ok, ask(Config, await_unlock, [Id, Epoch])),
    ?assert(erlang:monotonic_time(millisecond) - Sent >= 1000),
    ?assertEqual({error, expired}, ask(Config, renew_lock, [Id, Epoch])),
    {ok, #{epoch := Next}} = ask(Config, acquire_lock, [Id]),
    ok = ask(Config, release_lock, [Id, Next]).

%% The renewals last longer than the `ttl'.
renewals_and_refusals_write_nothing(Config) ->
    Id = ?FUNCTION_NAME,
    Members = ?config(members, Config),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, #{ttl => 4000}]),
    Until = erlang:monotonic_time(millisecond) + 4500,
    Before = commit_index(Config),
    true = quorate_ct:await(renewed, fun() ->
        [ok = ask(Config, M, renew_lock, [Id, Epoch]) || M <- Members],
        [{error, {locked, _}} = ask(Config, M, acquire_lock, [Id]) || M <- Members],
        {error, {badarg, needs_epoch}} = ask(Config, replicate_state, [Id, x]),
        {error, expired} = ask(Config, renew_lock, [Id, Epoch - 1]),
        ok = ask(Config, release_lock, [Id, Epoch - 1]),
        erlang:monotonic_time(millisecond) > Until
    end),
    ?assertEqual(Before, commit_index(Config)),
    [?assertEqual(nomatch, re:run(quorate_ct:log_of(?config(context, Config), M),
                                  "error=(locked|expired)"))
     || M <- Members],
    ok = ask(Config, release_lock, [Id, Epoch]).

standbys_wait_at_any_member(Config) ->
    Id = ?FUNCTION_NAME,
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, ?LONG]),
    Standbys = [standby(Config, M, Id, Epoch) || M <- ?config(members, Config)],
    [?assertEqual({error, timeout}, ask(Config, M, await_unlock, [Id, Epoch, #{timeout => 200}]))
     || M <- ?config(members, Config)],
    ?assertEqual([waiting, waiting, waiting], [answer(Standby, 0) || Standby <- Standbys]),
    ok = ask(Config, release_lock, [Id, Epoch]),
    ?assertEqual([ok, ok, ok], [answer(Standby, 20000) || Standby <- Standbys]),
    %% A call that is meant to wait is neither slow nor a failure.
    [?assertEqual(nomatch, binary:match(quorate_ct:log_of(?config(context, Config), M),
                                        <<"await_unlock">>))
     || M <- ?config(members, Config)].

%% A member that is behind doesn't have the lock yet, which is not its end.
a_standby_waits_for_its_epoch(Config) ->
    Id = ?FUNCTION_NAME,
    {ok, #{epoch := Earlier}} = ask(Config, acquire_lock, [Id]),
    ok = ask(Config, release_lock, [Id, Earlier]),
    _ = ct_cluster:settled(Config),
    Next = Earlier + 2,
    ?assertEqual({error, timeout}, ask(Config, await_unlock, [Id, Next, #{timeout => 200}])),
    Standby = standby(Config, hd(?config(members, Config)), Id, Next),
    {ok, #{epoch := Next}} = ask(Config, acquire_lock, [Id, ?LONG]),
    ?assertEqual(waiting, answer(Standby, 200)),
    ok = ask(Config, release_lock, [Id, Next]),
    ?assertEqual(ok, answer(Standby, 20000)).

a_large_state(Config) ->
    Id = ?FUNCTION_NAME,
    {_, [Follower, Other]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    State = crypto:strong_rand_bytes(8 * 1024 * 1024),
    {ok, _} = ask(Config, Follower, replicate_state, [Id, State]),
    {ok, #{epoch := Epoch, state := Got}} = ask(Config, Other, acquire_lock, [Id]),
    ?assert(Got =:= State),
    ok = ask(Config, release_lock, [Id, Epoch]).

%% States without an owner

states_without_an_owner(Config) ->
    Id = ?FUNCTION_NAME,
    ?assertEqual({error, not_found}, ask(Config, recover_state, [Id])),
    [begin
         {ok, #{version := Version}} = ask(Config, M, replicate_state, [Id, #{by => Node}]),
         [?assertEqual({ok, #{by => Node}, Version}, ask(Config, Reader, recover_state, [Id]))
          || Reader <- ?config(members, Config)]
     end || #{node := Node} = M <- ?config(members, Config)].

writers_without_an_epoch_queue(Config) ->
    Id = ?FUNCTION_NAME,
    States = lists:zip(lists:seq(1, 60),
                       lists:append(lists:duplicate(20, ?config(members, Config)))),
    Answers = at_once(Config, [{M, replicate_state, [Id, N]} || {N, M} <- States]),
    Written = [{Version, N} || {{ok, #{version := Version}}, {N, _}} <- lists:zip(Answers, States)],
    ?assertEqual(60, length(lists:ukeysort(1, Written))),
    {Last, State} = lists:max(Written),
    ?assertEqual({ok, State, Last}, ask(Config, recover_state, [Id])).

an_owners_state_needs_its_epoch(Config0) ->
    Config = ct_cluster:workers(["owner"], #{}, [], Config0),
    Refusal = {error, {badarg, needs_epoch}},
    {ok, _} = ask(Config, create_sandbox, [room, ct_counter:spec()]),
    ?assertEqual(Refusal, ask(Config, replicate_state, [room, x])),
    ?assertEqual({error, already_exists}, ask(Config, acquire_lock, [room])),
    ok = ask(Config, stop_sandbox, [room]),
    {ok, _} = ask(Config, replicate_state, [room, first]),
    {ok, #{epoch := Epoch, state := first}} = ask(Config, acquire_lock, [room]),
    ?assertEqual(Refusal, ask(Config, replicate_state, [room, x])),
    ok = ask(Config, release_lock, [room, Epoch]),
    ?assertEqual(Refusal, ask(Config, replicate_state, [room, x])),
    ?assertMatch({ok, first, _}, ask(Config, recover_state, [room])),
    [Worker] = ?config(workers, Config),
    ok = quorate_ct:call(Worker, application, stop, [quorate]),
    quorate_ct:kill_node(?config(context, Config), Worker).

%% Refusals

calls_for_sandboxes_are_refused(Config) ->
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [held, ?LONG]),
    {ok, _} = ask(Config, replicate_state, [unowned, 1]),
    _ = ct_cluster:settled(Config),
    Spec = ct_counter:spec(),
    Calls = [{create_sandbox, [Spec]}, {ensure_sandbox, [Spec]}, {sandbox, []},
             {sandbox, [#{consistency => local}]}, {wake, []}, {sleep, []}, {pin, []},
             {change_sandbox, [#{priority => 1}]}, {move_sandbox, ['w@127.0.0.1']},
             {delete_state, [Epoch]}],
    [begin
         {error, {badarg, {not_a_sandbox, Remedy}}} = ask(Config, M, Function, [Id | Args]),
         ?assertNotEqual(nomatch, binary:match(Remedy, <<"stop_sandbox">>))
     end || Id <- [held, unowned], {Function, Args} <- Calls, M <- ?config(members, Config)],
    ok = ask(Config, release_lock, [held, Epoch]).

only_an_unlocked_id_is_deleted(Config) ->
    Id = ?FUNCTION_NAME,
    [A | _] = ?config(members, Config),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, ?LONG]),
    {ok, _} = write(Config, A, Id, Epoch, 1),
    ?assertMatch({error, {locked, #{epoch := Epoch}}}, ask(Config, stop_sandbox, [Id])),
    ok = ask(Config, release_lock, [Id, Epoch]),
    ?assertEqual(ok, ask(Config, stop_sandbox, [Id])),
    ?assertEqual({error, not_found}, ask(Config, recover_state, [Id])),
    {ok, #{epoch := Next} = Lock} = ask(Config, acquire_lock, [Id]),
    ?assertNot(is_map_key(state, Lock)),
    ok = ask(Config, release_lock, [Id, Next]).

bad_input_creates_nothing(Config) ->
    Id = ?FUNCTION_NAME,
    Before = commit_index(Config),
    [?assertEqual({error, {badarg, What}}, ask(Config, acquire_lock, [Id, Options]))
     || {What, Options} <- [{ttl, #{ttl => 10}}, {ttl, #{ttl => 60001}}, {ttl, #{ttl => infinity}},
                            {ttl, #{ttl => 1.0e4}}, {rf, #{rf => 0}},
                            {holder, #{holder => binary:copy(<<0>>, 600)}},
                            {wait, #{wait => true}}, {wait, #{wait => 3600001}},
                            {ephemeral, #{ephemeral => 1}},
                            {{unknown_option, queue}, #{queue => true}}]],
    ?assertEqual({error, {badarg, id}}, ask(Config, acquire_lock, [{a, tuple}])),
    ?assertEqual({error, {badarg, epoch}}, ask(Config, renew_lock, [Id, undefined])),
    ?assertEqual(Before, commit_index(Config)),
    ?assertEqual({error, not_found}, ask(Config, stop_sandbox, [Id])),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id]),
    ?assertEqual({error, {badarg, seq}}, ask(Config, replicate_state, [Id, Epoch, x])),
    ?assertEqual({error, not_found}, ask(Config, recover_state, [Id])),
    ok = ask(Config, release_lock, [Id, Epoch]).

%% Failures of members

a_new_leader_keeps_the_lock(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    {Leader, [A, B]} = quorate_ct:leader(Client, ?config(members, Config)),
    {ok, #{epoch := Kept}} = ask(Config, A, acquire_lock, [kept, ?LONG]),
    {ok, _} = write(Config, Leader, kept, Kept, 1),
    {ok, #{epoch := Left}} = ask(Config, A, acquire_lock, [left, #{ttl => 1000}]),
    ok = quorate_ct:kill_member(Context, Leader),
    _ = quorate_ct:await_leader(Client, [A, B]),
    ?assertEqual(ok, ask(Config, B, await_unlock, [left, Left])),
    ?assertEqual(ok, ask(Config, B, renew_lock, [kept, Kept])),
    ok = ask(Config, A, release_lock, [kept, Kept]),
    {ok, #{epoch := Next, state := 1}} = ask(Config, B, acquire_lock, [kept]),
    ok = ask(Config, A, release_lock, [kept, Next]),
    quorate_ct:start_member(Context, Leader).

all_members_are_killed(Config) ->
    Id = ?FUNCTION_NAME,
    Context = ?config(context, Config),
    [A | _] = Members = ?config(members, Config),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, ?LONG#{holder => ann}]),
    {ok, _} = write(Config, A, Id, Epoch, 1),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members],
    _ = [quorate_ct:start_member(Context, M) || M <- Members],
    _ = ct_cluster:settled(Config),
    ?assertEqual({error, {locked, #{epoch => Epoch, holder => ann}}},
                 ask(Config, acquire_lock, [Id])),
    ?assertEqual(ok, ask(Config, renew_lock, [Id, Epoch])),
    ?assertEqual({ok, 1, {Epoch, 1}}, ask(Config, recover_state, [Id])),
    ok = ask(Config, release_lock, [Id, Epoch]).

a_lone_member_sends_standbys_away(Config) ->
    Id = ?FUNCTION_NAME,
    Context = ?config(context, Config),
    [A | Others] = ?config(members, Config),
    {ok, #{epoch := Epoch}} = ask(Config, acquire_lock, [Id, ?LONG]),
    Standby = standby(Config, A, Id, Epoch),
    [ok = quorate_ct:kill_member(Context, M) || M <- Others],
    ?assertEqual({error, no_quorum}, answer(Standby, 40000)),
    ?assertEqual({error, no_quorum}, ask(Config, A, renew_lock, [Id, Epoch])),
    [quorate_ct:start_member(Context, M) || M <- Others].

%% A new leader seals each lock before it expires. That is no more work than an acquisition.
a_new_leader_ends_many_locks(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    {Leader, [A, B]} = quorate_ct:leader(Client, ?config(members, Config)),
    Held = fun() -> maps:get(locks_held, ask(Config, A, status, [])) end,
    Others = Held(),
    Calls = [{A, acquire_lock, [N, #{ttl => 2000, timeout => 20000}]} || N <- lists:seq(1, 4000)],
    {AcquiringUs, Answers} = timer:tc(fun() -> at_once(Config, Calls) end),
    ok = quorate_ct:kill_member(Context, Leader),
    _ = quorate_ct:await_leader(Client, [A, B]),
    ?assertEqual([], [Answer || {error, _} = Answer <- Answers]),
    Began = erlang:monotonic_time(millisecond),
    true = quorate_ct:await(expiries, fun() -> Held() =< Others end),
    LateMs = erlang:monotonic_time(millisecond) - Began - 2000,
    ct:log("acquired in ~b ms, ended ~b ms late", [AcquiringUs div 1000, LateMs]),
    quorate_ct:start_member(Context, Leader),
    ?assertWithin(3000 + 3 * AcquiringUs div 1000, LateMs).

%% Helpers

module_of(Function) when Function =:= acquire_lock; Function =:= renew_lock;
                         Function =:= release_lock; Function =:= await_unlock ->
    quorum_manager;
module_of(Function) when Function =:= replicate_state; Function =:= recover_state;
                         Function =:= delete_state ->
    state_replicator;
module_of(_) ->
    quorate.

ask(Config, Function, Args) ->
    ask(Config, hd(?config(members, Config)), Function, Args).

ask(Config, Member, Function, Args) ->
    quorate_ct:ask(?config(client, Config), Member, {module_of(Function), Function}, Args).

%% The state is its own `seq'.
write(Config, Member, Id, Epoch, N) ->
    ask(Config, Member, replicate_state, [Id, Epoch, N, #{seq => N}]).

commit_index(Config) ->
    maps:get(commit_index, ask(Config, ct_cluster:settled(Config), status, [])).

%% Sends all calls before it waits for an answer.
at_once(Config, Calls) ->
    quorate_ct:on(?config(client, Config), fun() ->
        Requests = [gen_server:send_request({quorate, Node}, {module_of(Function), Function, Args})
                    || {#{node := Node}, Function, Args} <- Calls],
        [begin {reply, Answer} = gen_server:receive_response(Request, 20000), Answer end
         || Request <- Requests]
    end).

standby(Config, #{node := Node}, Id, Epoch) ->
    Parent = self(),
    spawn_link(fun() ->
        Args = [Node, quorum_manager, await_unlock, [Id, Epoch]],
        Parent ! {self(), quorate_ct:call(?config(client, Config), rpc, call, Args)}
    end).

answer(Standby, Timeout) ->
    receive {Standby, Answer} -> Answer after Timeout -> waiting end.
