%% SPDX-License-Identifier: Apache-2.0
%% The ownership journals of nodes that had a cluster each before they met: `quorate verify'
%% compares owners within one cluster, and proves that the ones of the cluster that merged
%% had ended.
-module(merge_journals_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(SHARED, <<"user-42">>).

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [who_met_is_proven, members_killed_meanwhile_violate_nothing].

init_per_suite(Config) ->
    [{context, quorate_ct:start(meeting_journals)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Both have run the same id, each in its own cluster, and some of their own.
who_met_is_proven(Config) ->
    Names = ["olga", "paul"],
    Nodes = [Node | _] = [ct_nodes:start(?config(context, Config), Name) || Name <- Names],
    _ = [create(N, Id) || #{name := Name} = N <- Nodes, Id <- [?SHARED, list_to_binary(Name)]],
    ok = ct_nodes:connect(Nodes),
    _ = ct_nodes:await_one(Nodes),
    ok = ct_nodes:await_restored(Node),
    _ = [ct_nodes:owner(N, Id)
         || N <- Nodes, Id <- [?SHARED | [list_to_binary(Name) || Name <- Names]]],
    {ok, #{epoch := Epoch}} = quorate_ct:call(Node, quorate, sandbox, [?SHARED]),
    Cluster = await_cluster(Nodes),
    _ = [ok = quorate_ct:call(N, application, stop, [quorate]) || N <- Nodes],
    Files = files(Config, Names),
    {0, #{<<"verdict">> := <<"ok">>, <<"clusters">> := 2, <<"taken_over">> := 1,
          <<"unread">> := 0, <<"unseen">> := 0, <<"proven">> := Proven}} = verify(Config, Files),
    %% The guest's two had ended before they began again, and so had the shared one of the host.
    ?assert(lists:sum(maps:values(Proven)) >= 3),
    %% A second owner in the same cluster is found, and in another one it is no matter.
    {1, #{<<"findings">> := Findings}} = verify(Config, [forge(Config, Epoch, Cluster) | Files]),
    ?assertMatch([_ | _], [F || #{<<"reason">> := <<"two owners ran at the same time">>} = F
                                    <- Findings]),
    {0, #{<<"clusters">> := 3}} = verify(Config, [forge(Config, Epoch, Cluster bxor 1) | Files]).

%% The one that merges and the one that stays, at any step.
members_killed_meanwhile_violate_nothing(Config) ->
    _ = rand:seed(exsss, 19),
    [begin
         Names = [Name ++ integer_to_list(N) || Name <- ["rosa", "sven"]],
         Nodes = [ct_nodes:start(?config(context, Config), Name) || Name <- Names],
         _ = [create(Node, Id) || #{name := Name} = Node <- Nodes,
                                  Id <- [?SHARED, list_to_binary(Name)]],
         ok = ct_nodes:connect(Nodes),
         _ = [begin
                  ok = timer:sleep(rand:uniform(500)),
                  ct_nodes:kill_member(Node)
              end || Node <- Nodes],
         _ = await_cluster(Nodes),
         _ = ct_nodes:await_one(Nodes),
         ok = ct_nodes:await_restored(hd(Nodes)),
         _ = [ct_nodes:owner(Node, ?SHARED) || Node <- Nodes],
         {0, #{<<"clusters">> := 2, <<"taken_over">> := 1}} = await_verdict(Config, Names),
         ok = quorate_ct:end_all(?config(context, Config))
     end || N <- [1, 2]],
    ok.

%% Internals

%% The cluster may not be bootstrapped yet.
create(Node, Id) ->
    {ok, _} = quorate_ct:retry({created, Id}, [no_quorum], fun() ->
        quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_counter:spec()])
    end),
    true.

%% The number of the cluster that the members of all nodes are in at last.
await_cluster(Nodes) ->
    quorate_ct:await(one_cluster, fun() ->
        case lists:usort([cluster(Node) || Node <- Nodes]) of
            [Cluster] when is_integer(Cluster) -> {true, Cluster};
            _ -> false
        end
    end, 60000).

%% The number of the cluster that a node's embedded member is in.
cluster(#{node := Node} = On) ->
    Member = ct_nodes:own_member(Node),
    case quorate_ct:call(On, quorate_merge, look, [Member]) of
        {ok, #{cluster := Digits}} when is_binary(Digits) -> binary_to_integer(Digits, 16);
        _ -> Node % it is not there, or knows none yet
    end.

%% The journal of one more worker, which has had the shared sandbox all the time.
forge(Config, Epoch, Cluster) ->
    #{work := Work} = ?config(context, Config),
    #{boot_id := Boot} = quorate_os:identity(),
    Path = filename:join(Work, "forged.ownership"),
    Open = #{code => worker, worker => <<"zoe@127.0.0.1">>, run => <<"a run that's new">>,
             first => 1, resolution => 10, boot => Boot},
    Begin = #{id => ?SHARED, epoch => Epoch, lease => 1, cluster => Cluster},
    End = #{id => ?SHARED, epoch => Epoch, code => stopped},
    Clock = quorate_os:clock(),
    ok = file:write_file(Path, [<<"QUORATEJ", 3:16>>, quorate_journal:encode(open, 1, Open),
                                quorate_journal:encode(starting, 1, Begin),
                                quorate_journal:encode(ended, Clock, End)]),
    Path.

%% The journals of running nodes may lack their last records, which leaves the proof incomplete.
await_verdict(Config, Names) ->
    quorate_ct:await(verdict, fun() ->
        case verify(Config, files(Config, Names)) of
            {2, _} -> ok = timer:sleep(200), false;
            Verdict -> {true, Verdict}
        end
    end).

verify(Config, Files) -> ct_cli:verify(Config, Files).

files(Config, Names) ->
    #{work := Work} = ?config(context, Config),
    Add = fun(File, Files) -> [File | Files] end,
    lists:append([filelib:fold_files(filename:join(Work, Name ++ "-home"), "\\.ownership$", true,
                                     Add, []) || Name <- Names]).
