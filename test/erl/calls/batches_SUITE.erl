%% SPDX-License-Identifier: Apache-2.0
%% Writes that share their messages, from the calling node to the replicas and back.
-module(batches_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [results/1]).

-define(WRITES, 48).
-define(WAIT_MS, 60000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [each_call_has_its_outcome, a_batch_stays_a_batch, a_frozen_replica_delays_no_others].

init_per_suite(Config) ->
    Context = quorate_ct:start(batches),
    {Ports, HttpPorts} = lists:split(3, quorate_ct:free_ports(6)),
    Voters = lists:zip(["q1", "q2", "q3"], Ports),
    [First | _] = Members =
        [quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, Args))
         || {{Name, _}, Http} <- lists:zip(Voters, HttpPorts),
            Args <- [["--http-listen", lists:concat(["127.0.0.1:", Http])]]],
    Worker = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Worker, First, Worker),
    true = ct_backup:await_version(Worker, Members),
    _ = quorate_ct:settled(Worker, Members),
    [{context, Context}, {worker, Worker}, {http_ports, HttpPorts} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

each_call_has_its_outcome(Config) -> on(Config, fun() ->
    [{_, EpochA} = A, {_, EpochB} = B, {_, EpochC} = C] = [create(Id, #{}) || Id <- [a, b, c]],
    Large = rand:bytes(100000),
    {ok, _} = (write(B, Large, 5))(),
    ?assertMatch([{ok, #{version := {EpochA, 7}}},
                  {error, {stale_version, {EpochB, 5}}},
                  {error, {stale_epoch, EpochC}},
                  {error, not_found},
                  {error, {badarg, seq}},
                  {ok, Large, {EpochB, 5}},
                  {error, {undef, {no, such, 0}}},
                  {ok, #{version := {EpochC, 3}}}],
                 results(send([write(A, first, 7),
                               write(B, old, 4),
                               write({c, EpochA}, stale, 9),
                               write({none, EpochA}, unknown, 1),
                               write(A, bad, -1),
                               fun() -> quorate:recover_state(b) end,
                               fun() -> quorate_client:read(no, such, []) end,
                               write(C, last, 3)]))),
    ?assertMatch([{ok, first, _}, {ok, Large, _}, {ok, last, _}],
                 [quorate:recover_state(Id) || Id <- [a, b, c]])
end).

%% Alone, a write is four frames between the members. Heartbeats count too, so it may need a repeat.
a_batch_stays_a_batch(Config) -> on(Config, fun() ->
    Sandboxes = [create(I, #{}) || I <- lists:seq(1, ?WRITES)],
    {Connection, _} = ct_batches:connection(member()),
    1 = erlang:trace(Connection, true, ['receive']),
    quorate_ct:await(few_messages, fun() ->
        Seq = erlang:unique_integer([monotonic, positive]),
        Before = frames(Config),
        Results = results(send([write(Sandbox, Seq, Seq) || Sandbox <- Sandboxes])),
        Frames = frames(Config) - Before,
        ?assertEqual([{Epoch, Seq} || {_, Epoch} <- Sandboxes],
                     [Version || {ok, #{version := Version}} <- Results]),
        messages_with(?WRITES) =< ?WRITES div 4 andalso Frames < 2 * ?WRITES
    end)
end).

a_frozen_replica_delays_no_others(Config) ->
    {Pair, Trio, [Node | _]} = on(Config, fun() ->
        Two = create(pair, #{rf => 2}),
        {ok, Replicas} = quorate_client:read(state_replicator, replicas, [pair]),
        {Two, create(trio, #{}), Replicas -- [member()]}
    end),
    [Name, _] = string:split(atom_to_list(Node), "@"),
    OsPid = quorate_ct:os_pid(?config(context, Config), Name),
    on(Config, fun() ->
        quorate_ct:signal(OsPid, "STOP"),
        [Slow, Quick] = send([write(Pair, slow, 1), write(Trio, quick, 1)]),
        ?assertMatch([{ok, _}], results([Quick])),
        ?assertMatch([{ok, _}], results(send([write(Trio, next, 2)]))),
        receive {'DOWN', Slow, _, _, Early} -> error({no_majority, Early}) after 0 -> ok end,
        quorate_ct:signal(OsPid, "CONT"),
        ?assertMatch([{ok, _}], results([Slow]))
    end).

on(Config, Fun) -> quorate_ct:on(?config(worker, Config), Fun).

member() -> hd(quorate_node_table:members()).

send(Funs) -> ct_batches:send(member(), Funs).

create(Id, Options) ->
    {ok, #{epoch := Epoch}} =
        quorate:create_sandbox(Id, ct_counter:spec(), Options#{timeout => ?WAIT_MS}),
    {Id, Epoch}.

write({Id, Epoch}, State, Seq) ->
    fun() -> quorate:replicate_state(Id, Epoch, State, #{seq => Seq, timeout => ?WAIT_MS}) end.

frames(Config) ->
    lists:sum([ct_metrics:metric("quorate_links_frames_received_total ", [{http, Port}])
               || Port <- ?config(http_ports, Config)]).

messages_with(Answers) when Answers =< 0 ->
    0;
messages_with(Answers) ->
    receive
        {trace, _, 'receive', {quorate, 1, answers, List}} ->
            1 + messages_with(Answers - length(List))
    end.
