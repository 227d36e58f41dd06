%% SPDX-License-Identifier: Apache-2.0
%% Three nodes with disks: how many copies the cluster has while nodes stop or fail, and whether
%% it says so.
-module(copies_left_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4]).

-define(STATES, 6).
-define(SMALL, 0).
-define(LARGE, lists:seq(1, 10)).
-define(KEEP_SIZE, [{cluster_size, 3}, {on_stop, keep_size}]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [keep_size_survives_the_loss_of_the_last_disk, keep_size_hands_over_to_a_standby,
     a_warning_says_that_one_copy_is_left, a_note_says_what_a_new_node_waits_for,
     a_voter_with_a_full_store_is_not_counted, an_expected_node_is_missed].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(copies_left)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

keep_size_survives_the_loss_of_the_last_disk(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = form(Context, ?KEEP_SIZE),
    Times = [element(1, timer:tc(ct_fleet, stop, [[Node]])) || Node <- [A, B]],
    ?awaitMatch(false, call(C, quorate, has_quorum, [])),
    {Last, ok} = timer:tc(ct_fleet, stop, [[C]]),
    ct:log("microseconds until each exit: ~p", [Times ++ [Last]]),
    [?assertWithin(12000, Us div 1000) || Us <- [Last | Times]],
    [Again, _] = ct_fleet:start(Context, ["a", "b"], [], ?KEEP_SIZE),
    ok = ct_fleet:kept(Again, ?STATES),
    ?assertMatch([{_, voter, true}, {_, voter, true}, {_, voter, false}],
                 ct_fleet:standings(Again)).

keep_size_hands_over_to_a_standby(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = Voters = form(Context, ?KEEP_SIZE),
    [D] = ct_fleet:start(Context, ["d"], Voters, ?KEEP_SIZE),
    ok = ct_fleet:await_members(A, Voters, [D]),
    ok = ct_fleet:stop([A]),
    ok = ct_fleet:stop([B]),
    ok = ct_fleet:kept(C, ?STATES),
    ?awaitMatch([{_, voter, false}, {_, voter, true}, {_, voter, true}], ct_fleet:standings(D)).

a_warning_says_that_one_copy_is_left(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = form(Context, [{cluster_size, 3}]),
    ok = ct_fleet:stop([A]),
    ?assertEqual([], details(C, findings, one_copy_left)),
    ok = ct_fleet:stop([B]),
    ?assertMatch([<<"one copy", _/binary>>], details(C, findings, one_copy_left)).

a_note_says_what_a_new_node_waits_for(Config) ->
    Context = ?config(context, Config),
    Reason = <<"this new cluster waits for cluster_size members">>,
    [A] = ct_fleet:start(Context, ["a"], [], [{cluster_size, 2}]),
    ?awaitMatch([Reason], details(A, notes, node_waiting)),
    ?awaitMatch({_, _}, binary:match(output(Context, A, ["probe", "ready"]), Reason)),
    [_] = ct_fleet:start(Context, ["b"], [A], [{cluster_size, 2}]),
    ?awaitMatch([], details(A, notes, node_waiting)).

%% Small states still fit between the large ones.
a_voter_with_a_full_store_is_not_counted(Config) ->
    Context = ?config(context, Config),
    [A, B] = ct_fleet:start(Context, ["a", "b"], [], [{cluster_size, 3}]),
    [#{node := Name} = C] =
        ct_fleet:start(Context, ["c"], [A, B],
                       [{cluster_size, 3}, {settings, #{state_map_size => "16MiB"}}]),
    Full = ct_nodes:own_member(Name),
    true = ct_nodes:await_one([A, B, C], 60000),
    ?awaitMatch(#{failure_tolerance := 1}, call(A, quorate, status, [])),
    Writer = quorate_ct:on(A, fun() -> spawn(fun keep_writing/0) end),
    ?awaitMatch(#{failure_tolerance := 0, failing_voters := [Full]}, call(B, quorate, status, [])),
    Gate = ["wait", "--for", "tolerance", "--timeout"],
    {75, _, Why} = ct_fleet:cli(Context, B, Gate ++ ["3"]),
    [Detail] = details(B, findings, no_failure_tolerance),
    [?assertMatch({_, _}, binary:match(Text, atom_to_binary(Full))) || Text <- [Why, Detail]],
    true = call(A, erlang, exit, [Writer, kill]),
    [?awaitMatch(ok, call(A, quorate_server, delete, [{?MODULE, Key}])) || Key <- ?LARGE],
    ?awaitMatch({ok, ok}, call(A, quorate_server, call, [{?MODULE, ?SMALL}, 9])),
    ?assertMatch({0, _, _}, ct_fleet:cli(Context, B, Gate ++ ["50"])).

an_expected_node_is_missed(Config) ->
    Context = ?config(context, Config),
    Expected = ['x@127.0.0.1', 'y@127.0.0.1'],
    [A] = ct_fleet:start(Context, ["a"], [], [{expected_nodes, Expected}]),
    ?awaitMatch(#{verdict := major_partition, missing := Expected},
                call(A, quorate, partition_report, [])).

%% The server

init(_) -> {ok, <<>>}.

handle_call(Size, _, _) -> {reply, ok, crypto:strong_rand_bytes(Size)}.

%% Internals

keep_writing() ->
    _ = [quorate_server:call({?MODULE, Key}, Size)
         || Large <- ?LARGE, {Key, Size} <- [{Large, 2000000}, {?SMALL, 9}]],
    ok = timer:sleep(1000),
    keep_writing().

form(Context, Settings) ->
    [First | _] = Nodes = ct_fleet:form(Context, ["a", "b", "c"], Settings),
    ok = ct_fleet:fill(First, ?STATES),
    ok = ct_fleet:await_complete(Context, First),
    Nodes.

output(Context, Node, Words) ->
    {_, Out, Errors} = ct_fleet:cli(Context, Node, Words),
    <<Out/binary, Errors/binary>>.

details(#{node := Name} = Node, Kind, Check) ->
    case call(Node, rpc, call,
              [ct_nodes:own_member(Name), health_checker, perform_health_check, []]) of
        #{} = Health -> [Text || #{name := Found, detail := Text} <- maps:get(Kind, Health, []),
                                 Found =:= Check];
        Error -> Error
    end.
