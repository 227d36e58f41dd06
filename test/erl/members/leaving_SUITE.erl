%% SPDX-License-Identifier: Apache-2.0
%% Nodes without settings are stopped in the orders of real platforms, and no state is lost.
-module(leaving_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(STATES, 100).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [restart_moves_nothing_and_replacement_loses_nothing, one_node_is_replaced,
     blue_green, three_to_one_to_zero_and_back, four_stop_together,
     handover_begins_at_sigterm, too_little_time_is_an_error, runners_get_no_vote,
     empty_disks_under_the_old_names, restarts_beside_a_standby_leave_no_folder].

init_per_suite(Config) ->
    [{context, quorate_ct:start(leaving)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Each old node exits before its successor starts, as with `maxSurge: 0'.
restart_moves_nothing_and_replacement_loses_nothing(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = ct_fleet:form(Context, ["a1", "a2", "a3"], []),
    [ok = ct_fleet:await_own_member(Node) || Node <- [A, B, C]],
    ok = ct_fleet:fill(B, ?STATES),
    Before = identity(A),
    ok = ct_fleet:stop([A]),
    [Again] = ct_fleet:start(Context, ["a1"], [B, C]),
    ok = ct_fleet:await_members(B, [A, B, C], []),
    ?assertEqual(Before, identity(Again)),
    [?assertEqual(nomatch, binary:match(ct_fleet:log(Context, Node), <<"voter_left">>))
     || Node <- [A, B, C]],
    [New | _] = lists:foldl(fun(Name, [Old | Others]) ->
        ok = ct_fleet:stop([Old]),
        Nodes = Others ++ ct_fleet:start(Context, [Name], Others),
        ok = ct_fleet:await_members(hd(Others), Nodes, []),
        Nodes
    end, [Again, B, C], ["a4", "a5", "a6"]),
    ct_fleet:kept(New, ?STATES).

%% More states than the throttled re-replication moves in four seconds.
one_node_is_replaced(Config) ->
    Context = ?config(context, Config),
    [Old] = ct_fleet:form(Context, ["b1"], []),
    ok = ct_fleet:fill(Old, 2000),
    [New] = ct_fleet:start(Context, ["b2"], [Old], [{found, false}]),
    ok = ct_fleet:await_members(New, [Old], [New]),
    ok = ct_fleet:stop([Old]),
    ok = ct_fleet:kept(New, 2000),
    ct_fleet:await_members(New, [New], []).

blue_green(Config) ->
    Context = ?config(context, Config),
    Blue = ct_fleet:form(Context, ["c1", "c2", "c3"], []),
    ok = ct_fleet:fill(hd(Blue), ?STATES),
    Green = ct_fleet:start(Context, ["c4", "c5", "c6"], Blue, [{found, false}]),
    ok = ct_fleet:await_members(hd(Green), Blue, Green),
    ok = ct_fleet:stop(Blue),
    ok = ct_fleet:kept(hd(Green), ?STATES),
    ct_fleet:await_members(hd(Green), Green, []).

%% The nodes that left first start first, and have to wait for the last node's disk.
three_to_one_to_zero_and_back(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = ct_fleet:form(Context, ["d1", "d2", "d3"], []),
    ok = ct_fleet:fill(C, ?STATES),
    ok = ct_fleet:stop([A, B]),
    ok = ct_fleet:kept(C, ?STATES),
    ok = ct_fleet:await_members(C, [C], []),
    ok = ct_fleet:await_complete(Context, C),
    {75, _, Why} = ct_fleet:cli(Context, C, ["wait", "--for", "tolerance", "--timeout", "2"]),
    ?assertMatch(<<_/binary>>, string:find(Why, "one more voter")),
    ok = ct_fleet:stop([C]),
    ok = ct_fleet:await_log(Context, C, "event=last_member states=100 .*only copy"),
    Early = [ct_nodes:boot(Context, Name) || Name <- ["d1", "d2"]],
    [ok = peer:cast(Peer, application, ensure_all_started, [quorate]) || #{peer := Peer} <- Early],
    true = quorate_ct:await(awaited, fun() ->
        {_, Text, _} = ct_fleet:cli(Context, A, ["health"]),
        re:run(Text, "waiting for .*quorate-d3@", [{capture, none}]) =:= match
    end),
    [Last] = ct_fleet:start(Context, ["d3"], Early),
    {0, _, _} = ct_fleet:cli(Context, Last, ["wait", "--for", "tolerance", "--timeout", "50"]),
    ok = ct_fleet:await_members(Last, [A, B, C], []),
    ct_fleet:kept(Last, ?STATES).

four_stop_together(Config) ->
    Context = ?config(context, Config),
    Voters = ct_fleet:form(Context, ["e1", "e2", "e3"], []),
    Standby = ct_fleet:start(Context, ["e4"], Voters),
    ok = ct_fleet:await_members(hd(Voters), Voters, Standby),
    ok = ct_fleet:fill(hd(Voters), ?STATES),
    ok = ct_fleet:stop(Voters ++ Standby),
    [?assertEqual(nomatch, binary:match(ct_fleet:log(Context, Node), <<"leave_failed">>))
     || Node <- Voters ++ Standby],
    Nodes = ct_fleet:start(Context, ["e4", "e3", "e2", "e1"], []),
    true = ct_nodes:await_one(Nodes, 60000),
    ct_fleet:kept(hd(Nodes), ?STATES).

%% The applications of the stopping nodes don't stop until the test lets them.
handover_begins_at_sigterm(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = ct_fleet:form(Context, ["f1", "f2", "f3"], []),
    ok = ct_fleet:fill(B, ?STATES),
    [Standby] = ct_fleet:start(Context, ["f4"], [A, B, C], [{found, false}]),
    ok = ct_fleet:await_members(B, [A, B, C], [Standby]),
    ok = stop_slowly(Standby),
    true = quorate_ct:await(standby_stops, fun() ->
        {_, _, Why} = ct_fleet:cli(Context, Standby, ["probe", "ready"]),
        binary:match(Why, <<"stop">>) =/= nomatch
    end),
    %% The only standby is stopping, so the voter keeps its vote, and its replicas don't count.
    ok = stop_slowly(A),
    true = quorate_ct:await(replicas_are_missing, fun() ->
        element(1, ct_fleet:cli(Context, B, ["wait", "--for", "replicas", "--timeout", "1"])) =:= 75
    end),
    ok = ct_fleet:await_members(B, [A, B, C], [Standby]),
    [New] = ct_fleet:start(Context, ["f5"], [B, C], [{found, false}]),
    ok = ct_fleet:await_members(B, [B, C, New], [A, Standby]),
    ok = ct_fleet:await_complete(Context, B),
    [ok = quorate_ct:signal(OsPid, "KILL") || #{os_pid := OsPid} <- [A, Standby]],
    ok = ct_fleet:await_members(B, [B, C, New], []),
    ct_fleet:kept(B, ?STATES).

%% The successor's member is frozen, so that no time would be enough.
too_little_time_is_an_error(Config) ->
    #{work := Work, cookie := Cookie} = Context = ?config(context, Config),
    Dir = filename:join(Work, "g1"),
    Test = self(),
    Erl = os:find_executable("erl"),
    Args = ["-noinput", "-name", "g1@127.0.0.1", "-setcookie", atom_to_list(Cookie),
            "-start_epmd", "false", "-pa", filename:dirname(code:which(ct_counter)),
            filename:dirname(code:which(quorate)), "-quorate", "stop_timeout", "1500",
            "-quorate", "data_dir", "\"" ++ Dir ++ "\"",
            "-eval", "{ok, _} = application:ensure_all_started(quorate)"],
    _ = spawn_link(fun() -> Test ! {exited, quorate_ct:run(Context, Erl, Args)} end),
    Old = #{node => 'g1@127.0.0.1'},
    ok = ct_fleet:await_complete(Context, Old),
    [New] = ct_fleet:start(Context, ["g2"], [Old], [{found, false}]),
    ok = ct_fleet:await_members(New, [Old], [New]),
    ok = ct_fleet:fill(New, ?STATES),
    Member = member_pid(New),
    ok = quorate_ct:signal(Member, "STOP"),
    ok = quorate_ct:call(New, rpc, call, ['g1@127.0.0.1', init, stop, []]),
    {Status, Output, Errors} = receive {exited, Result} -> Result end,
    ok = quorate_ct:signal(Member, "CONT"),
    Log = <<Output/binary, Errors/binary>>,
    ?assertEqual(75, Status, Log),
    ?assertMatch({match, _}, re:run(Log, "leaving vote=\\w+ states=\\d+ left_ms="), Log),
    ?assertMatch({match, _},
                 re:run(Log, ["leave_failed .*states=100 .*start it again .* on ", Dir]), Log),
    %% The advice works.
    [Again] = ct_fleet:start(Context, ["g1"], [New], [{data_dir, Dir}]),
    ok = ct_fleet:await_complete(Context, New),
    ok = ct_fleet:stop([Again]),
    ct_fleet:kept(New, ?STATES).

runners_get_no_vote(Config) ->
    Context = ?config(context, Config),
    [Server] = ct_fleet:form(Context, ["h1"], []),
    ok = ct_fleet:fill(Server, ?STATES),
    Runners = lists:append(
                [ct_fleet:start(Context, [Name], [Server], [{found, false}, Setting])
                 || {Name, Setting} <- [{"h2", {vote, false}}, {"h3", {data_dir, temporary}},
                                        {"h4", {capacity, #{sandboxes => 0}}}]]),
    true = ct_nodes:await_one([Server | Runners], 60000),
    [ok = ct_fleet:await_complete(Context, Runner) || Runner <- Runners],
    %% This node asks later than the runners, and is the only one that is taken in.
    Standby = ct_fleet:start(Context, ["h5"], [Server], [{found, false}]),
    ok = ct_fleet:await_members(Server, [Server], Standby),
    [ok = peer:cast(Peer, erlang, halt, []) || #{peer := Peer} <- Runners],
    ok = ct_fleet:await_exit(Runners),
    ct_fleet:kept(Server, ?STATES).

%% Nobody waits until the former member counts as lost.
empty_disks_under_the_old_names(Config) ->
    Context = ?config(context, Config),
    First = ct_fleet:form(Context, ["i1", "i2", "i3"], []),
    ok = ct_fleet:fill(hd(First), ?STATES),
    [New | _] = lists:foldl(fun(_, [#{name := Name} = Old | Others]) ->
        Dir = data_dir(Old),
        ok = ct_fleet:stop([Old]),
        ok = file:del_dir_r(Dir),
        [Again] = ct_fleet:start(Context, [Name], Others, [{found, false}]),
        ok = ct_fleet:await_members(Again, [Again | Others], []),
        Others ++ [Again]
    end, First, First),
    [?assertEqual(nomatch, binary:match(ct_fleet:log(Context, Node), <<"voter_lost">>))
     || Node <- First],
    ct_fleet:kept(New, ?STATES).

%% Two nodes restart in turn, so each restart hands everything over.
restarts_beside_a_standby_leave_no_folder(Config) ->
    Context = ?config(context, Config),
    [A] = ct_fleet:form(Context, ["j1"], []),
    ok = ct_fleet:fill(A, ?STATES),
    [B] = ct_fleet:start(Context, ["j2"], [A], [{found, false}]),
    [Voter, Standby] = lists:foldl(fun(_, [#{name := Name} = Old, Next]) ->
        ok = ct_fleet:await_members(Next, [Old], [Next]),
        ok = ct_fleet:stop([Old]),
        ok = ct_fleet:await_members(Next, [Next], []),
        [Next | ct_fleet:start(Context, [Name], [Next])]
    end, [A, B], [1, 2, 3]),
    ok = ct_fleet:await_members(Standby, [Voter], [Standby]),
    [?awaitMatch([], filelib:wildcard(filename:join(data_dir(Node), "before-*")))
     || Node <- [Voter, Standby]],
    ct_fleet:kept(Standby, ?STATES).

%% Internals

data_dir(Node) ->
    quorate_ct:on(Node, fun() -> quorate_data_dir:default(node()) end).

identity(Node) ->
    {ok, Text} = file:read_file(filename:join(data_dir(Node), "identity")),
    {match, [Id]} = re:run(Text, "^id (\\S+)$", [multiline, {capture, [1], binary}]),
    Id.

member_pid(Node) ->
    {ok, Text} = file:read_file(filename:join(data_dir(Node), "lock")),
    element(1, string:to_integer(Text)).

%% Sends SIGTERM to a node with an application that never finishes its stop.
stop_slowly(#{os_pid := OsPid} = Node) ->
    ok = quorate_ct:call(Node, application, load, [{application, slow, [{mod, {?MODULE, []}}]}]),
    ok = quorate_ct:call(Node, application, start, [slow]),
    quorate_ct:signal(OsPid, "TERM").

start(_, _) ->
    {ok, spawn_link(timer, sleep, [infinity])}.

prep_stop(_) ->
    timer:sleep(infinity).
