%% SPDX-License-Identifier: Apache-2.0
%% A member of 0.13 tracks no writes, and answers no question about them. The gate for replicas must
%% still work in each mix of the releases, on the way up and on the way back.
-module(replicas_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [up_back_and_up].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

up_back_and_up(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    Members = [start(Context, quorate_ct:member(Context, Name, Voters, []), old)
               || {Name, _} <- Voters],
    ok = ct_bursts:write(Client, quorate_ct:await_leader(Client, Members), 0, 100),
    true = quorate_ct:await(version, fun() ->
        lists:all(fun(Member) ->
            maps:get(cluster_version, quorate_ct:ask(Client, Member, {quorate, status}, [])) =:= 9
        end, Members)
    end),
    Steps = [{Member, Release} || Release <- [new, old, new], Member <- Members],
    _ = [restart(Context, Client, Members, Round, Step) || {Round, Step} <- lists:enumerate(Steps)],
    %% These writes are too large for the links, so only the new release gets them everywhere.
    ok = ct_bursts:write(Client, hd(Members), 10, 102400),
    ok = ct_bursts:await_gate(Context, lists:last(Members)),
    ?assertEqual([[10], [10], [10]], [ct_bursts:stored(Client, Member) || Member <- Members]).

restart(Context, Client, Members, Round, {Member, Release}) ->
    Others = Members -- [Member],
    0 = quorate_ct:stop_member(Context, Member, "TERM"),
    _ = quorate_ct:await_leader(Client, Others),
    ok = ct_bursts:write(Client, lists:nth(1 + Round rem 2, Others), Round, 100),
    _ = start(Context, Member, Release),
    _ = [ok = ct_bursts:await_gate(Context, Each) || Each <- Members],
    ?assertEqual([Round], ct_bursts:stored(Client, Member)),
    _ = [?assertEqual(nomatch, binary:match(quorate_ct:log_of(Context, Each), <<"malformed">>))
         || Each <- Members],
    ok.

start(Context, Member, old) ->
    _ = quorate_ct:start_member(Context, Member#{program => upgrade_release:program()}),
    Member;
start(Context, Member, new) ->
    quorate_ct:start_member(Context, Member).
