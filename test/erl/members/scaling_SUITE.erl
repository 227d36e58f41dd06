%% SPDX-License-Identifier: Apache-2.0
%% More nodes than voters and standbys, and which member a worker uses.
-module(scaling_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [eleventh_node_is_a_plain_worker, cluster_size_counts_spare_members, workers_spread].

init_per_suite(Config) ->
    [{context, quorate_ct:start(scaling)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

eleventh_node_is_a_plain_worker(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "aclient"),
    [First | _] = Ten = members(Context, "a", 10, []),
    ok = await_count(Client, First, 10),
    Settings = [{join, [{maps:get(node, First), {"127.0.0.1", maps:get(port, First)}}]},
                {settings, #{voters => 3}}],
    Node = ct_nodes:start(Context, "a11", Settings),
    ok = ct_fleet:await_complete(Context, Node),
    ok = ct_fleet:fill(Node, 1),
    true = quorate_ct:await(healthy, fun() ->
        element(1, ct_fleet:cli(Context, Node, ["health"])) =:= 0 orelse timer:sleep(200)
    end),
    %% After a restart only its member knows the others.
    ok = ct_fleet:stop([Node]),
    Again = ct_nodes:start(Context, "a11", []),
    ok = ct_fleet:await_complete(Context, Again),
    ok = ct_fleet:kept(Again, 1),
    %% All ten stop at once. The spare member gets a place, the vote and the state.
    [ok = quorate_ct:signal(quorate_ct:os_pid(Context, name(Member)), "TERM") || Member <- Ten],
    ok = ct_fleet:await_members(Again, [Again], []),
    ok = ct_fleet:kept(Again, 1),
    ?assertEqual([], [Member || Member <- Ten,
                                binary:match(quorate_ct:log_of(Context, Member), <<"leave_failed">>)
                                    =/= nomatch]),
    ct_fleet:await_own_member(Again).

cluster_size_counts_spare_members(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "bclient"),
    Size = ["--cluster-size", "12"],
    [First | _] = members(Context, "b", 11, Size),
    %% Eight members: a cluster that is not bootstrapped has one voter.
    ok = await_count(Client, First, 8),
    true = quorate_ct:await(awaited, fun() ->
        binary:match(quorate_ct:log_of(Context, First), <<"members=11 cluster_size=12">>)
            =/= nomatch
    end, 60000),
    ?assertEqual(false, quorate_ct:ask(Client, First, {quorum_manager, has_quorum}, [])),
    _ = ct_fleet:joiner(Context, "b12", First, ["--vote", "false" | Size]),
    true = quorate_ct:await(founded, fun() ->
        quorate_ct:ask(Client, First, {quorum_manager, has_quorum}, [])
    end, 60000),
    await_count(Client, First, 10).

%% The first member of the list is crowded by workers that know no other member.
workers_spread(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "cclient"),
    [First | _] = Members = quorate_ct:members(Context, ["c1", "c2", "c3"]),
    _ = quorate_ct:await_leader(Client, Members),
    _ = [quorate_ct:worker(Context, "cw" ++ integer_to_list(N), [First], #{}) || N <- [1, 2, 3, 4]],
    Later = [quorate_ct:worker(Context, "cw" ++ integer_to_list(N), Members, #{})
             || N <- [5, 6, 7, 8]],
    true = quorate_ct:await(spread, fun() ->
        Used = [Member || #{name := Name, member := Member}
                              <- quorate_ct:ask(Client, First, {quorate, workers}, []),
                          #{node := Node} <- Later, Node =:= Name],
        length(Used) =:= 4 andalso length(lists:usort(Used)) > 1
    end).

%% Internals

members(Context, Letter, Count, Args) ->
    [First] = quorate_ct:members(Context, [Letter ++ "1"], ["--voters", "3" | Args]),
    [First | [ct_fleet:joiner(Context, Letter ++ integer_to_list(N), First, Args)
              || N <- lists:seq(2, Count)]].

name(#{node := Node}) ->
    hd(string:split(atom_to_list(Node), "@")).

await_count(Client, Member, Count) ->
    true = quorate_ct:await({members, Count}, fun() ->
        case quorate_ct:ask(Client, Member, {quorate, status}, []) of
            #{members := Count, members_up := Count} -> true;
            _ -> false
        end
    end, 60000),
    ok.
