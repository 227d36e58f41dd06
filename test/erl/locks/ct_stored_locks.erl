%% SPDX-License-Identifier: Apache-2.0
%% Locks of each kind, for the suites that take their states through a merge, a restore or a loss.
%% `At' is a node that makes the calls by `rpc', and the member that it calls.
-module(ct_stored_locks).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([at/2, embedded/1, await_version/1, ask/4, locks/3, states/3]).
-export([hold/4, acquire/2, acquire/3, write/4, put/3, read/2, release/3, released/3, copies/2]).
-export([ephemeral/2, await_no_record/2]).
-export([fill/2, check/2, held_for_nobody/3, assert_fenced/3, assert_verified/2, now_ms/0]).

-export_type([at/0]).

-type at() :: {quorate_ct:peer(), node()}.

-define(PASSING, [no_quorum, busy, timeout, store_unavailable]).
%% Nothing in a test takes so long, so such a lock stays held without renewals.
-define(LONG_MS, 60000).

-spec at(quorate_ct:peer(), quorate_ct:member()) -> at().
at(Client, #{node := Member}) -> {Client, Member}.

-spec embedded(ct_nodes:ct_node()) -> at().
embedded(#{node := Name} = Node) -> {Node, ct_nodes:own_member(Name)}.

await_version(At) ->
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION, quorum := true},
                ask(At, quorate, status, [])),
    At.

ask({Client, Member}, Module, Function, Args) ->
    quorate_ct:call(Client, rpc, call, [Member, Module, Function, Args, 50000]).

locks(At, Function, Args) -> ask(At, quorum_manager, Function, Args).

states(At, Function, Args) -> ask(At, state_replicator, Function, Args).

now_ms() -> erlang:monotonic_time(millisecond).

%% Single locks

%% Acquires a lock, and writes a state. Returns the epoch.
hold(At, Id, State, Ttl) ->
    #{epoch := Epoch} = acquire(At, Id, #{ttl => Ttl}),
    {ok, _} = write(At, Id, Epoch, State),
    Epoch.

%% Leaves an unlocked id with a state. Returns its last epoch.
released(At, Id, State) ->
    Epoch = hold(At, Id, State, ?LONG_MS),
    ok = release(At, Id, Epoch),
    Epoch.

%% Acquires an id that has no record. Returns the epoch.
ephemeral(At, Id) ->
    #{epoch := Epoch, ephemeral := true} = acquire(At, Id, #{ttl => ?LONG_MS, ephemeral => true}),
    Epoch.

await_no_record(At, Id) -> ?awaitMatch({error, not_found}, locks(At, lock_info, [Id])).

acquire(At, Id) -> acquire(At, Id, #{ttl => ?LONG_MS}).

%% Waits for the lock as a standby does.
acquire(At, Id, Options) ->
    quorate_ct:await({acquired, Id}, fun() ->
        case locks(At, acquire_lock, [Id, Options#{timeout => 30000}]) of
            {ok, Lock} ->
                {true, Lock};
            {error, {locked, #{epoch := Epoch}}} ->
                _ = locks(At, await_unlock, [Id, Epoch, #{timeout => 30000}]),
                false;
            {error, Reason} ->
                ?assert(lists:member(Reason, ?PASSING), {Id, Reason}),
                false
        end
    end).

%% Each call has a greater `seq' than the calls before it.
write(At, Id, Epoch, State) ->
    Options = #{seq => erlang:unique_integer([positive, monotonic]), timeout => 30000},
    settled(fun() -> states(At, replicate_state, [Id, Epoch, State, Options]) end).

%% Writes without an epoch.
put(At, Id, State) -> settled(fun() -> states(At, replicate_state, [Id, State]) end).

read(At, Id) ->
    case settled(fun() -> states(At, recover_state, [Id]) end) of
        {ok, State, _} -> {ok, State};
        Error -> Error
    end.

release(At, Id, Epoch) -> settled(fun() -> locks(At, release_lock, [Id, Epoch]) end).

%% The states in the conflict copies of an id, the oldest first.
copies(At, Id) ->
    Rows = settled(fun() -> ask(At, conflict_resolver, copies, [Id]) end),
    [begin
         {ok, State, _} = settled(fun() -> ask(At, conflict_resolver, copy, [Id, Copy]) end),
         State
     end || Copy <- lists:sort([Number || #{copy := Number} <- Rows])].

%% Returns the epoch of a lock that nobody holds, and that is above the former holder's.
held_for_nobody(At, Id, Before) ->
    {error, {locked, #{epoch := Epoch, holder := nobody}}} =
        settled(fun() -> locks(At, acquire_lock, [Id]) end),
    ?assert(Epoch > Before),
    assert_fenced(At, Id, Before),
    Epoch.

assert_fenced(At, Id, Epoch) ->
    ?assertEqual({error, expired}, settled(fun() -> locks(At, renew_lock, [Id, Epoch]) end)),
    ?assertMatch({error, {stale_epoch, _}}, write(At, Id, Epoch, late)).

%% `quorate verify' finds nothing in the journals of these members, which it stops.
assert_verified(Context, Members) ->
    [0 = quorate_ct:stop_member(Context, M, "TERM") || M <- Members],
    {Code, Json, Errors} =
        quorate_ct:run(Context, quorate, ["verify", "-o", "json" | [D || #{dir := D} <- Members]]),
    ?assertMatch({0, #{<<"findings">> := []}}, {Code, ct_json:decode(Json)}, Errors).

%% A lock of each kind

%% Returns their last epochs, by kind.
fill(At, Prefix) ->
    #{epoch := Empty} = acquire(At, id(Prefix, empty)),
    ok = release(At, id(Prefix, empty), Empty),
    {ok, #{version := {Unowned, 1}}} = put(At, id(Prefix, unowned), state(unowned)),
    Ended = ephemeral(At, id(Prefix, ended)),
    ok = release(At, id(Prefix, ended), Ended),
    #{prefix => Prefix, empty => Empty, unowned => Unowned, ended => Ended,
      ephemeral => ephemeral(At, id(Prefix, ephemeral)),
      released => released(At, id(Prefix, released), state(released)),
      large => released(At, id(Prefix, large), state(large)),
      undefined => released(At, id(Prefix, undefined), undefined),
      held => hold(At, id(Prefix, held), state(held), ?LONG_MS)}.

%% Checks that each lock is in another cluster with its state and its kind, and that only the held
%% locks make the next holder wait.
check(At, #{prefix := Prefix, held := Held} = Epochs) ->
    ?assertEqual({error, not_found}, read(At, id(Prefix, empty))),
    [?assertEqual({Kind, {ok, state(Kind)}}, {Kind, read(At, id(Prefix, Kind))})
     || Kind <- [held, released, large, unowned]],
    Nobody = held_for_nobody(At, id(Prefix, held), Held),
    ok = release(At, id(Prefix, held), Nobody),
    ?assertEqual({error, {badarg, needs_epoch}}, put(At, id(Prefix, released), other)),
    ?assertMatch({ok, _}, put(At, id(Prefix, unowned), state(unowned))),
    [begin
         #{epoch := Epoch} = Lock = acquire(At, id(Prefix, Kind)),
         ?assert(Epoch > map_get(Kind, Epochs)),
         ?assertEqual({Kind, expected(Kind)}, {Kind, maps:find(state, Lock)}),
         ok = release(At, id(Prefix, Kind), Epoch),
         ?assertEqual([], copies(At, id(Prefix, Kind)))
     end || Kind <- [empty, held, released, large, unowned, undefined]],
    check_ephemeral(At, Epochs).

check_ephemeral(At, #{prefix := Prefix, ephemeral := Held, ended := Ended}) ->
    Id = id(Prefix, ephemeral),
    {error, {locked, #{epoch := Nobody, holder := nobody}}} =
        settled(fun() -> locks(At, acquire_lock, [Id, #{ephemeral => true}]) end),
    ?assert(Nobody > Held),
    ?assertEqual({error, expired}, settled(fun() -> locks(At, renew_lock, [Id, Held]) end)),
    ok = release(At, Id, Nobody),
    [begin
         await_no_record(At, Free),
         Epoch = ephemeral(At, Free),
         ?assert(Epoch > Last),
         ok = release(At, Free, Epoch)
     end || {Free, Last} <- [{Id, Nobody}, {id(Prefix, ended), Ended}]],
    ok.

id(Prefix, Kind) -> iolist_to_binary([Prefix, "/", atom_to_list(Kind)]).

expected(empty) -> error;
expected(undefined) -> {ok, undefined};
expected(Kind) -> {ok, state(Kind)}.

state(large) -> binary:copy(<<"large">>, 60000);
state(Kind) -> #{kind => Kind}.

settled(Call) -> quorate_ct:retry(answer, ?PASSING, Call).
