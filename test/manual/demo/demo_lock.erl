%% SPDX-License-Identifier: Apache-2.0
%% A step of `make demo': a node without Quorate takes over another's lock and state.
-module(demo_lock).

-import(demo_words, [say/2, claim/2]).
-import(demo_rpc, [show_on/2]).

-export([play/1]).

-define(TTL_MS, 5000).
-define(WAIT_MS, 60000).

-spec play(demo_hosts:hosts()) -> ok.
play(#{members := [Q1, Q2 | _]} = Hosts) ->
    say("~n== 7. Without the library: a plain node takes over another's lock and state", []),
    [{P1, OsPid1}, {P2, OsPid2}] = [demo_hosts:start_plain(Name, Hosts) || Name <- ["p1", "p2"]],
    say("   p1 and p2 are Erlang nodes that don't run Quorate.", []),
    _ = [true = erpc:call(Node, net_kernel, connect_node, [Member])
         || {Node, Member} <- [{P1, Q1}, {P2, Q2}]],
    SentAt = erlang:monotonic_time(millisecond),
    {ok, #{epoch := First}} = show_on(P1, acquire(Q1, p1)),
    {ok, _} = show_on(P1, save(Q1, First, 1, {sent, 41})),
    {error, {locked, #{epoch := First}}} = show_on(P2, acquire(Q2, p2)),
    say("   p1 freezes (kill -STOP), so it doesn't renew its lock.", []),
    test_cluster:signal(OsPid1, "STOP"),
    ok = show_on(P2, {Q2, quorum_manager, await_unlock, [mailer, First]}),
    {ok, #{epoch := Second, state := State}} = show_on(P2, acquire(Q2, p2)),
    Waited = erlang:monotonic_time(millisecond) - SentAt,
    claim("p2 has the lock and p1's state, but only since p1's time has ended",
          State =:= {sent, 41} andalso Second > First andalso Waited >= ?TTL_MS),
    {ok, _} = show_on(P2, save(Q2, Second, 1, {sent, 42})),
    say("   p1 wakes up, and continues where it was.", []),
    test_cluster:signal(OsPid1, "CONT"),
    Late = show_on(P1, save(Q1, First, 2, {sent, 0})),
    {ok, Stored, _} = demo_rpc:call({Q1, state_replicator, recover_state, [mailer]}),
    claim("its write is refused, and p2's state stays",
          lists:member(Late, [{error, {stale_epoch, Second}}, {error, expired}])
              andalso Stored =:= {sent, 42}),
    test_cluster:signal_all("KILL", [OsPid1, OsPid2]).

acquire(Member, Holder) ->
    Options = #{ttl => ?TTL_MS, holder => Holder, timeout => ?WAIT_MS},
    {Member, quorum_manager, acquire_lock, [mailer, Options]}.

save(Member, Epoch, Seq, State) ->
    Options = #{seq => Seq, timeout => ?WAIT_MS},
    {Member, state_replicator, replicate_state, [mailer, Epoch, State, Options]}.
