%% SPDX-License-Identifier: Apache-2.0
%% A second process of a member, on a copy of its data directory, harms neither the first process
%% nor its cluster.
-module(clones_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [fill/3, has_finding/3, kill/2, read/2, settled/2, start/2, status/2,
                      witnessed/3]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [a_clone_is_refused_also_during_restarts, a_copy_at_other_addresses_stays_apart,
     a_clone_is_refused_during_a_partial_partition].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

a_clone_is_refused_also_during_restarts(Config) ->
    {T, [A, B, #{args := Args} = C] = Members, _} = ct_evicting:cluster(Config, 3, []),
    ok = ct_evicting:copy_running(T, C, copy_dir(C)),
    Ids = fill(T, [3], 5),
    [witnessed(T, M, [M | Members -- [M]]) || M <- [A, B]],
    ["--http-listen", _ | Settings] = Args,
    Clone = start_clone(T, C, hd(quorate_ct:free_ports(1)), ["--log-level", "debug" | Settings]),
    [ok = await_log(T, M, "event=member_cloned") || M <- [A, B]],
    ?awaitMatch(true, has_finding(T, C, member_cloned)),
    %% The clone reaches the restarted member before the first process does, and before B has
    %% reported that process.
    kill(T, A),
    [signal(T, M, "STOP") || M <- [B, C]],
    start(T, A),
    ok = await_log(T, A, "event=peer_cut .*older"),
    [signal(T, M, "CONT") || M <- [B, C]],
    ?awaitMatch(2, count_logged(T, A, "event=member_cloned")),
    %% The clone pauses for at least 0.5 s between its attempts at each of the two members.
    kill(T, C),
    Attempts = count_logged(T, Clone, "event=peer_up"),
    ?awaitMatch(true, count_logged(T, Clone, "event=peer_up") > Attempts + 24),
    start(T, C),
    settled(T, Members),
    is_unharmed(T, Members, Ids),
    kill(T, Clone),
    ?awaitMatch(false, has_finding(T, C, member_cloned)).

a_copy_at_other_addresses_stays_apart(Config) ->
    {#{context := #{work := Work}} = T, Members, _} = ct_evicting:cluster(Config, 3, []),
    [ok = ct_evicting:copy_running(T, M, copy_dir(M)) || M <- Members],
    Ids = fill(T, [3], 5),
    Places = [{M, Port, lists:concat([Node, "=127.0.0.1:", Port])}
              || {#{node := Node} = M, Port} <- lists:zip(Members, quorate_ct:free_ports(3))],
    List = lists:append([["--member", Target] || {_, _, Target} <- Places]),
    Start = fun({M, Port, _}) -> start_clone(T, M, Port, ["--log-level", "debug" | List]) end,
    First = Start(hd(Places)),
    ?awaitMatch(true, count_logged(T, First, "event=(dial_failed|peer_up)") > 6),
    ?assertEqual(0, count_logged(T, First, "event=peer_up")),
    lists:foreach(Start, tl(Places)),
    [?assertMatch({0, _, _},
                  ct_evicting:run(T, ["wait", "--timeout", "50", "-t", Target,
                                      "--cookie-file", filename:join(Work, "cookie")]))
     || {_, _, Target} <- Places],
    is_unharmed(T, Members, Ids).

a_clone_is_refused_during_a_partial_partition(Config) ->
    case test_net:build("qc" ++ os:getpid(), [1, 2, 3, 4]) of
        {ok, Net} ->
            try partial_partition(?config(context, Config), Net)
            after test_net:tear_down(Net)
            end;
        {error, Why} ->
            ct_net:skip(Why)
    end.

%% The copy is younger than the cut, so its log has all that A knows of.
partial_partition(#{work := Work} = Context, Net) ->
    T = #{context => Context},
    Hosts = [1, 2, 3],
    [A, _, C] = Members = [#{node => list_to_atom(ct_net:member(I))} || I <- Hosts],
    _ = [ct_net:start_member(Context, Net, I, Hosts, []) || I <- Hosts],
    [ok = await_log(T, M, "event=cluster_version version=([7-9]|\\d\\d)") || M <- Members],
    Ups = fun() -> count_logged(T, A, "event=member_up member=q3") end,
    ?awaitMatch(1, Ups()),
    ok = test_net:rules(Net, test_net:drop_all([{1, 3}, {3, 1}])),
    ok = await_log(T, A, "event=member_down peer=q3"),
    Dir = filename:join(Work, name(C)),
    signal(T, C, "STOP"),
    ok = test_net:shell([["cp -a ", Dir, " ", Dir, ".copy"]]),
    signal(T, C, "CONT"),
    _ = quorate_ct:process(Context, "clone", os:find_executable("ip"),
                           ["netns", "exec", test_net:ns(Net, 4), quorate_ct:program(), "start",
                            "--name", ct_net:member(3), "--data-dir", Dir ++ ".copy",
                            "--cookie-file", filename:join(Work, "cookie"), "--epmd=false",
                            "--listen", test_net:address(4) ++ ":0"]),
    ?awaitMatch(true, Ups() > 1 orelse count_logged(T, A, "event=member_cloned") > 0),
    ?assertEqual(1, Ups()),
    ok = test_net:rules(Net, []),
    ?awaitMatch(2, Ups()),
    ?assertEqual(0, count_logged(T, A, "event=member_cloned .*address=" ++ test_net:address(3))).

%% Internals

is_unharmed(T, Members, Ids) ->
    [?assertMatch(#{members_outdated := 0, members_up := 3}, status(T, M)) || M <- Members],
    [?assertEqual(0, count_logged(T, M, "event=(member_)?outdated")) || M <- Members],
    ?assertEqual([1], lists:usort(read(T, Ids))).

copy_dir(#{dir := Dir}) -> Dir ++ ".copy".

%% The result only names the process and its log.
start_clone(#{context := #{work := Work} = Context}, #{node := Node} = Member, Port, Settings) ->
    Name = "clone-" ++ name(Member),
    _ = quorate_ct:process(Context, Name, quorate_ct:program(),
                           ["start", "--name", atom_to_list(Node), "--data-dir", copy_dir(Member),
                            "--cookie-file", filename:join(Work, "cookie"), "--epmd=false",
                            "--listen", lists:concat(["127.0.0.1:", Port]) | Settings]),
    #{node => list_to_atom(Name ++ "@127.0.0.1")}.

name(#{node := Node}) -> hd(string:split(atom_to_list(Node), "@")).

signal(#{context := Context}, Member, Signal) ->
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, name(Member)), Signal).

await_log(#{context := Context}, Member, Pattern) -> ct_fleet:await_log(Context, Member, Pattern).

count_logged(#{context := Context}, Member, Pattern) ->
    case re:run(quorate_ct:log_of(Context, Member), Pattern, [global]) of
        {match, Matches} -> length(Matches);
        nomatch -> 0
    end.
