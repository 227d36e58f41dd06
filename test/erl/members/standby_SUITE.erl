%% SPDX-License-Identifier: Apache-2.0
%% A standby copies the states before a voter leaves, and new members are ready only then. The
%% members are standalone; test/chaos/deploy does the same with embedded members.
-module(standby_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(STATES, 200).
-define(WAIT_MS, 90000).

suite() ->
    [{timetrap, {minutes, 4}}].

all() ->
    [voters_are_replaced_under_writes, all_voters_leave_at_once, readiness_waits_once,
     a_spare_waits_for_the_standby, a_standby_without_space_is_not_ready,
     a_new_voter_waits_for_its_replicas].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% With one replica, a write is lost unless the successor gets it from the leaver.
voters_are_replaced_under_writes(Config) ->
    Context = ?config(context, Config),
    {Old, New, Worker} = cluster(Context, ?STATES, #{}),
    Writers = [quorate_ct:on(Worker, fun() -> start_writer(N, Replicas, Size) end)
               || {N, {Replicas, Size}} <- lists:enumerate([{3, 10}, {3, 100000}, {2, 20000}
                                                            | lists:duplicate(6, {1, 10})])],
    lists:foreach(fun({Voter, Standby}) ->
        ok = await_ready(Context, join(Context, Standby, Voter, [])),
        ?assert(copied(Worker, Standby) >= ?STATES),
        ok = remove(Context, [Voter]),
        ok = ct_fleet:await_log(Context, Standby, "event=replicas_taken_over")
    end, lists:zip(Old, New)),
    [?assertEqual(ok, quorate_ct:on(Worker, fun() -> stop_writer(Pid) end)) || Pid <- Writers],
    ok = await_complete(Context, hd(New)),
    [_ = quorate_ct:kill_member(Context, Member) || Member <- New],
    [_ = quorate_ct:start_member(Context, joining(Member, hd(Old), [])) || Member <- New],
    ct_fleet:kept(Worker, ?STATES).

all_voters_leave_at_once(Config) ->
    Context = ?config(context, Config),
    {Old, New, Worker} = cluster(Context, ?STATES, #{}),
    [ok = await_ready(Context, join(Context, Member, hd(Old), [])) || Member <- New],
    ?assertMatch([Copied, 0, 0] when Copied >= ?STATES,
                 [copied(Worker, Member) || Member <- New]),
    ok = remove(Context, Old),
    ok = await_complete(Context, hd(New)),
    ct_fleet:kept(Worker, ?STATES).

readiness_waits_once(Config) ->
    Context = ?config(context, Config),
    {[A, _, C], [D, E, _], _} = cluster(Context, 10, #{}),
    _ = quorate_ct:kill_member(Context, C),
    Standby = join(Context, D, A, []),
    ok = await_reason(Context, Standby, "the voter c@.* is stopping or down"),
    ok = await_reason(Context, restart(Context, Standby), "the voter c@"),
    ok = await_ready(Context, restart(Context, A)),
    ok = await_ready(Context, join(Context, E, A, ["--await-replicas=false"])),
    _ = quorate_ct:start_member(Context, C),
    ok = await_ready(Context, Standby),
    _ = quorate_ct:kill_member(Context, C),
    await_ready(Context, restart(Context, Standby)).

%% A spare member without an Erlang node is never ready, so its file shows the check.
a_spare_waits_for_the_standby(Config) ->
    Context = ?config(context, Config),
    {[A, _, C], _, _} = cluster(Context, 10, #{}),
    Standbys = [ct_fleet:joiner(Context, [$s, N], A, []) || N <- "1234567"],
    [ok = await_ready(Context, Standby) || Standby <- Standbys],
    _ = quorate_ct:kill_member(Context, C),
    Spare = ct_fleet:joiner(Context, "spare", A, []),
    Runner = ct_fleet:joiner(Context, "runner", A, ["--vote=false"]),
    ok = await_reason(Context, Spare, "until a standby could take over"),
    ok = await_reason(Context, Runner, "waits to be added"),
    ?assertEqual([true, false], [is_awaiting(Member) || Member <- [Spare, Runner]]),
    _ = quorate_ct:start_member(Context, C),
    true = quorate_ct:await(passed, fun() -> not is_awaiting(Spare) end, ?WAIT_MS).

%% If the voter is stopped nevertheless, the other replicas keep the states.
a_standby_without_space_is_not_ready(Config) ->
    Context = ?config(context, Config),
    {[A, B, _], [D | _], Worker} = cluster(Context, 10, #{}),
    State = rand:bytes(2000000),
    ok = ct_fleet:save_all(Worker, 10, State),
    Standby = join(Context, D, B, ["--state-map-size", "16MiB"]),
    ok = await_reason(Context, Standby, "can't copy the states: .*(space|full)"),
    ok = remove(Context, [A]),
    ok = ct_fleet:await_log(Context, Standby, "event=takeover_cancelled cause=no_space"),
    [?assert(State =:= quorate_ct:on(Worker, fun() -> read(integer_to_binary(N)) end))
     || N <- lists:seq(1, 10)].

%% The old voter has exited before the new member starts.
a_new_voter_waits_for_its_replicas(Config) ->
    Context = ?config(context, Config),
    {[A, B, _], [D | _], Worker} =
        cluster(Context, 1000, #{args => ["--replace-after-ms", "60000"]}),
    ok = remove(Context, [A]),
    ok = await_ready(Context, join(Context, D, B, [])),
    Rows = quorate_ct:ask(Worker, D, {quorate, replicas}, []),
    ?assertMatch([#{states := 1000, stores := true}],
                 [Row || #{name := Name} = Row <- Rows, Name =:= map_get(node, D)]).

%% Members

%% Returns three voters, three members that are not started, and a worker that knows them all.
cluster(Context, States, Options) ->
    {First, Later} = lists:split(3, lists:zip([[N] || N <- "abcdef"], quorate_ct:free_ports(6))),
    Args = ["--voters", "3" | maps:get(args, Options, [])],
    Old = [quorate_ct:start_member(
             Context, maps:merge(Options, quorate_ct:member(Context, Name, First, Args)))
           || {Name, _} <- First],
    New = [quorate_ct:member(Context, Name, [Pair], []) || {Name, _} = Pair <- Later],
    Worker = quorate_ct:worker(Context, "w", Old ++ New, #{}),
    ok = quorate_ct:load(Worker, [?MODULE]),
    Leader = quorate_ct:await_leader(Worker, Old),
    true = quorate_ct:await(raised, fun() ->
        map_get(cluster_version, quorate_ct:ask(Worker, Leader, {quorate, status}, [])) >= 4
    end, ?WAIT_MS),
    ok = ct_fleet:fill(Worker, States),
    {Old, New, Worker}.

joining(Member, #{node := Node, port := Port}, Args) ->
    Member#{args := ["--voters", "3", "--join", lists:concat([Node, "=127.0.0.1:", Port]) | Args]}.

join(Context, Member, Known, Args) ->
    quorate_ct:start_member(Context, joining(Member, Known, Args)).

restart(Context, Member) ->
    _ = quorate_ct:kill_member(Context, Member),
    quorate_ct:start_member(Context, Member).

remove(Context, Members) ->
    Codes = ct_fleet:each(fun(M) -> quorate_ct:stop_member(Context, M, "TERM") end, Members),
    ?assertEqual([0], lists:usort(Codes)),
    lists:foreach(fun(#{dir := Dir}) -> ok = file:del_dir_r(Dir) end, Members).

cli(#{work := Work} = Context, #{node := Node}, Words) ->
    quorate_ct:run(Context, quorate, Words ++ ["-t", atom_to_list(Node),
                                               "--cookie-file", filename:join(Work, "cookie")]).

await_probe(Context, #{node := Node} = Member, Check) ->
    true = quorate_ct:await({probe, Node}, fun() ->
        ok = timer:sleep(150),
        Check(cli(Context, Member, ["probe", "ready"]))
    end, ?WAIT_MS),
    ok.

await_ready(Context, Member) ->
    await_probe(Context, Member, fun({Code, _, _}) -> Code =:= 0 end).

await_reason(Context, Member, Pattern) ->
    await_probe(Context, Member, fun({Code, _, Why}) ->
        ?assertNotEqual(0, Code),
        re:run(Why, Pattern, [{capture, none}]) =:= match
    end).

is_awaiting(#{dir := Dir}) ->
    filelib:is_regular(filename:join(Dir, "state.awaited")).

await_complete(Context, Member) ->
    ?assertMatch({0, _, _}, cli(Context, Member, ["wait", "--for", "replicas", "--timeout", "50"])).

copied(Worker, Member) ->
    map_get(states_copied, quorate_ct:ask(Worker, Member, {quorate, status}, [])).

%% Writers, on the worker. Each reads its last acknowledged write before the next write.

start_writer(N, Replicas, Size) ->
    Id = <<"writer", (integer_to_binary(N))/binary>>,
    {ok, _} = quorate:create_sandbox(Id, ct_counter:spec(), #{rf => Replicas, timeout => 30000}),
    spawn(fun() ->
        try write(Id, 1, rand:bytes(Size))
        catch _:Reason -> receive {stop, From} -> From ! {self(), {Id, Reason}} end
        end
    end).

write(Id, Count, Padding) ->
    {ok, _} = retry(fun() ->
        case quorate:sandbox(Id) of
            {ok, #{epoch := Epoch}} -> quorate:replicate_state(Id, Epoch, {Count, Padding});
            Error -> Error
        end
    end),
    ok = timer:sleep(50),
    ?assertMatch({Count, Padding}, read(Id)),
    receive {stop, From} -> From ! {self(), ok}
    after 0 -> write(Id, Count + 1, Padding)
    end.

stop_writer(Pid) ->
    Pid ! {stop, self()},
    receive {Pid, Result} -> Result end.

read(Id) ->
    {ok, State, _} = retry(fun() -> quorate:recover_state(Id, 10000) end),
    State.

retry(Call) ->
    quorate_ct:retry(call, [no_quorum, timeout, no_member], Call).
