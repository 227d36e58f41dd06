%% SPDX-License-Identifier: Apache-2.0
%% Replicas that missed writes, states that lost most replicas, and epochs after recoveries.
%% QUORATE_STALE_STATES: the number of states (1,000).
-module(catch_up_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 240}}].

all() ->
    [a_returning_member_catches_up, a_burst_reaches_every_disk, the_surviving_copy_is_accepted,
     two_recoveries_of_one_copy].

init_per_suite(Config) ->
    [{context, quorate_ct:start(catch_up)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_testcase(Case, Config) ->
    [{client, quorate_ct:node(?config(context, Config), lists:concat([Case, "_c"]))} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% When the states count as complete, the member's own disk has them, without any other member.
a_returning_member_catches_up(Config) ->
    Context = ?config(context, Config),
    Count = list_to_integer(os:getenv("QUORATE_STALE_STATES", "1000")),
    [A, B, Away] = start(["a1", "a2", "a3"], Config),
    Boxes = create(Count, A, Config),
    ok = write(Boxes, A, old, Config),
    ok = quorate_ct:kill_member(Context, Away),
    _ = quorate_ct:await_leader(?config(client, Config), [A, B]),
    ok = write(Boxes, A, new, Config),
    {Took, _} = quorate_ct:take_time(fun() ->
        _ = quorate_ct:start_member(Context, Away),
        await_complete(A, Config)
    end),
    ct:pal("~b stale states were current ~b ms after the member's start", [Count, Took]),
    [ok = quorate_ct:kill_member(Context, M) || M <- [A, B]],
    ?assertEqual([new], read(Boxes, Away, get_state, Config)),
    %% Once for each pass, and a link that comes up late begins another pass.
    ?assertNotEqual(nomatch, binary:match(quorate_ct:log_of(Context, Away),
                                          <<"event=replicas_caught_up repaired=">>)).

%% A link takes 64 large messages at a time, so most writes to a paused member are dropped, and no
%% link breaks. Nothing but the gate lies between the last write and the end of the other members.
a_burst_reaches_every_disk(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = start(["d1", "d2", "d3"], Config),
    {Leader, [Paused, Other]} = quorate_ct:leader(Client, Members),
    ok = ct_bursts:write(Client, Leader, 1, 10),
    ok = ct_bursts:await_gate(Context, Leader),
    [Name, _] = string:split(atom_to_list(maps:get(node, Paused)), "@"),
    OsPid = quorate_ct:os_pid(Context, Name),
    ok = quorate_ct:signal(OsPid, "STOP"),
    ok = ct_bursts:write(Client, Leader, 2, 102400),
    ok = quorate_ct:signal(OsPid, "CONT"),
    ok = ct_bursts:await_gate(Context, Other),
    [ok = quorate_ct:kill_member(Context, M) || M <- [Leader, Other]],
    ?assertEqual([2], ct_bursts:stored(Client, Paused)).

%% Two of five members are lost. Some states had two of their three replicas there.
the_surviving_copy_is_accepted(Config) ->
    Context = ?config(context, Config),
    [A, B, C | Lost] = start(["b1", "b2", "b3", "b4", "b5"], Config),
    Boxes = create(60, A, Config),
    ok = write(Boxes, A, new, Config),
    %% A restart has each member check its replicas, so that all three have the last write.
    ok = quorate_ct:kill_member(Context, C),
    _ = quorate_ct:start_member(Context, C),
    _ = quorate_ct:await_leader(?config(client, Config), [A, B, C | Lost]),
    [await_complete(M, Config) || M <- [A, B, C]],
    [ok = quorate_ct:kill_member(Context, M) || M <- Lost],
    Leader = quorate_ct:await_leader(?config(client, Config), [A, B, C]),
    Accept = fun() -> ask(Leader, {quorum_manager, accept_surviving_replicas}, [[]], Config) end,
    Stranded = quorate_ct:await(noticed, fun() ->
        case ask(Leader, {quorate, status}, [], Config) of
            #{members_up := 3, states_unreachable := N} -> {true, N};
            _ -> false
        end
    end),
    ?assert(Stranded > 0),
    ?assertEqual(#{accepted => 0, awaiting_members => Stranded, without_copy => 0}, Accept()),
    #{node := Name, port := Port} = A,
    {0, Json, _} = quorate_ct:run(Context, quorate,
                                  ["recover", "states", "-o", "json", "--cookie-file",
                                   filename:join(maps:get(work, Context), "cookie"),
                                   "--target", lists:concat([Name, "=127.0.0.1:", Port])
                                   | [atom_to_list(Node) || #{node := Node} <- Lost]]),
    ?assertNotEqual(nomatch, string:find(Json, lists:concat(["\"accepted\":", Stranded]))),
    true = quorate_ct:await(moved, fun() ->
        maps:with([states_unreachable, states_moving], ask(Leader, {quorate, status}, [], Config))
            =:= #{states_unreachable => 0, states_moving => 0}
    end),
    [{ok, _} = ct_cluster:remove_member(?config(client, Config), A, M) || M <- Lost],
    await_complete(Leader, Config),
    ?assertEqual([new], read(Boxes, A, recover_state, Config)),
    ok = write(Boxes, A, later, Config),
    ?assertEqual(#{accepted => 0, awaiting_members => 0, without_copy => 0}, Accept()).

%% The second recovery knows nothing of the first, and neither does a new cluster.
two_recoveries_of_one_copy(Config) ->
    Context = ?config(context, Config),
    [#{dir := Dir} = A | _] = Members = start(["c1", "c2", "c3"], Config),
    Token = fun() ->
        quorate_ct:await(token, fun() ->
            case ask(A, {quorum_manager, token}, [], Config) of
                {ok, Number} -> {true, Number};
                _ -> false
            end
        end)
    end,
    Before = Token(),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members],
    "" = os:cmd(lists:concat(["cp -a '", Dir, "' '", Dir, ".copy'"])),
    Recover = fun() ->
        {0, Plan, _} = quorate_ct:run(Context, quorate, ["recover", "plan", Dir]),
        {match, [Id]} = re:run(Plan, "cluster +([0-9a-f]{16})", [{capture, [1], list}]),
        {0, _, _} = quorate_ct:run(Context, quorate, ["recover", "apply", Dir, "--cluster", Id]),
        _ = quorate_ct:start_member(Context, A),
        _ = quorate_ct:await_leader(?config(client, Config), [A]),
        Number = lists:last([Token() || _ <- lists:seq(1, 20)]),
        ok = quorate_ct:kill_member(Context, A),
        Number
    end,
    First = Recover(),
    ok = file:del_dir_r(Dir),
    ok = file:rename(Dir ++ ".copy", Dir),
    Second = Recover(),
    ?assert(Before < First),
    ?assert(First + 1000 < Second),
    ?assert(Second < (os:system_time(second) + 1) bsl 20).

%% Helpers

start(Names, Config) ->
    Members = quorate_ct:members(?config(context, Config), Names),
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    Members.

ask(Member, Function, Args, Config) ->
    quorate_ct:ask(?config(client, Config), Member, Function, Args).

await_complete(Member, Config) ->
    true = quorate_ct:await(complete, fun() ->
        case ask(Member, {quorate, status}, [], Config) of
            #{states := All, states_complete := All} -> true;
            _ -> false
        end
    end, 120000).

%% The worker is killed, so that no restart changes an epoch.
create(Count, #{node := Node} = Member, Config) ->
    Context = ?config(context, Config),
    Name = lists:concat([w, erlang:unique_integer([positive])]),
    Worker = quorate_ct:worker(Context, Name, [Member], #{sandboxes => Count}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Boxes = each(lists:seq(1, Count), Config, fun(N) ->
        Id = integer_to_binary(N),
        {ok, #{epoch := Epoch}} = erpc:call(Node, quorate, create_sandbox, [Id, ct_counter:spec()]),
        {Id, Epoch}
    end),
    ok = quorate_ct:kill_node(Context, Worker),
    Boxes.

write(Boxes, #{node := Node}, Tag, Config) ->
    _ = each(Boxes, Config, fun({Id, Epoch}) ->
        {ok, _} = erpc:call(Node, state_replicator, replicate_state,
                            [Id, Epoch, {Tag, <<0:32768>>}])
    end),
    ok.

read(Boxes, #{node := Node}, Function, Config) ->
    lists:usort(each(Boxes, Config, fun({Id, _}) ->
        case erpc:call(Node, state_replicator, Function, [Id]) of
            {ok, {Tag, _}, _} -> Tag;
            Other -> Other
        end
    end)).

%% On the client, by 50 processes.
each(Items, Config, Fun) ->
    quorate_ct:call(?config(client, Config), ?MODULE, in_parallel, [Items, Fun], 200000).

in_parallel(Items, Fun) ->
    Parts = maps:values(maps:groups_from_list(fun(Item) -> erlang:phash2(Item, 50) end, Items)),
    Calls = [erpc:send_request(node(), lists, map, [Fun, Part]) || Part <- Parts],
    lists:append([erpc:receive_response(Call) || Call <- Calls]).
