%% SPDX-License-Identifier: Apache-2.0
%% Nodes with `cluster_size' before all are there: what they answer, and what they say.
-module(cluster_size_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-import(ct_nodes, [connect/1, await_one/1, create/2, kept/2]).
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [each_kind_of_missing_node_is_named, lines_are_steady_and_repeated, who_only_joins_says_so,
     only_a_long_wait_is_a_warning,
     what_keeps_two_clusters_apart_is_named, the_first_disk_is_lost,
     the_application_waits_for_the_members_name, a_port_table_needs_no_name, one_is_no_size].

init_per_suite(Config) ->
    [{context, quorate_ct:start(awaiting)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

each_kind_of_missing_node_is_named(_) ->
    Mine = #{awaits => 6, founders => #{there => [b, a], silent => [c, d], needed => []}},
    ?assertEqual([{notice, <<"quorate: nothing is created before 6 nodes are one cluster "
                             "(cluster_size); joined: a, b; connected, but not joined: d, e; "
                             "joined, but unreachable: c; not seen yet: 1">>}],
                 lines(Mine, [{Member, #{}} || Member <- [b, d, e]])).

lines_are_steady_and_repeated(_) ->
    Mine = #{cluster_size => 3},
    Differs = [{b, #{cluster_size => 5}}, {c, #{cluster_size => 3}}, {older, #{}}],
    {Counts, _} = lists:mapfoldl(fun({Now, Neighbours}, Told) ->
        {Lines, Told1} = quorate_formation_log:next(Mine, Neighbours, Now, Told),
        {length(Lines), Told1}
    end, quorate_formation_log:new(), [{0, Differs}, {500, []}, {1000, Differs}, {2000, Differs},
                                  {61000, Differs}, {62000, Differs}]),
    ?assertEqual([0, 0, 0, 1, 0, 1], Counts).

only_a_long_wait_is_a_warning(_) ->
    Mine = #{awaits => 3, founders => #{there => [a, b, c], silent => [], needed => []}},
    {Lines, _} = lists:mapfoldl(fun(Now, Told) ->
        quorate_formation_log:next(Mine, [], Now, Told)
    end, quorate_formation_log:new(), [0, 1000, 30000, 31000, 90000, 91000]),
    ?assertMatch([[], [{notice, <<"quorate: 3 nodes have joined", _/binary>> = Text}], [],
                  [{warning, Text}], [], [{warning, Text}]], Lines).

who_only_joins_says_so(_) ->
    ?assertMatch([{notice, <<"quorate: this node only joins", _/binary>>}],
                 lines(#{stray => true, is_listed => false}, [])).

what_keeps_two_clusters_apart_is_named(_) ->
    Mine = #{cluster => <<"1">>, version => 9, quorum => true},
    Theirs = Mine#{cluster := <<"2">>},
    ?assertEqual([], lines(Mine, [{b, Theirs}, {c, Mine#{quorum := false}}])),
    [begin
         [{warning, Line}] = lines(maps:merge(Mine, Here), [{b, maps:merge(Theirs, There)}]),
         ?assertNotEqual(nomatch, string:find(Line, Text))
     end || {Here, There, Text} <- [{#{}, #{version => 8}, "9 here and 8 there"},
                                    {#{}, #{quorum => false}, "other cluster has no majority"},
                                    {#{quorum => false}, #{}, "this node has no majority"}]].

%% The member that the other one has joined begins again. What the line says helps.
the_first_disk_is_lost(Config) ->
    Context = ?config(context, Config),
    [First, Second] = Nodes = ct_nodes:by_age([start(Config, Name, 3) || Name <- ["wa", "wb"]]),
    [?assertEqual({Call, {error, no_quorum}}, {Call, quorate_ct:call(First, quorate, Call, Args)})
     || {Call, Args} <- [{token, []}, {execute_with_quorum, [{erlang, node, []}]},
                         {sandbox, [box]}, {recover_state, [box]}]],
    ?assertNot(quorate_ct:call(First, quorate, has_quorum, [])),
    ?assertMatch(#{quorum := false}, quorate_ct:call(First, quorate, status, [])),
    ?assertMatch({75, _, _}, wait(Config, First, "1")),
    ok = connect(Nodes),
    says(Config, Second, "joined: quorate-wa@127.0.0.1, quorate-wb@127.0.0.1; connected, but not "
                         "joined: none; joined, but unreachable: none; not seen yet: 1"),
    ok = quorate_ct:kill_node(Context, First),
    Anew = start_empty(Config, First, 2),
    ok = connect([Anew, Second]),
    says(Config, Anew, ["connected, but not joined: ", member(Second)]),
    says(Config, Anew, ["cluster_size is 2 here and 3 at ", member(Second)]),
    says(Config, Second, [member(First), " has lost the disk"]),
    says(Config, Second, ["event=founding_stuck needs=", member(First)]),
    ok = quorate_ct:kill_node(Context, Second),
    Again = start_empty(Config, Second, 2),
    ok = connect([Anew, Again]),
    ?assertMatch({0, _, _}, wait(Config, Again, "20")),
    kept(Anew, create(Again, box)).

%% As while the member of a killed node is still stopping.
the_application_waits_for_the_members_name(Config) ->
    Context = ?config(context, Config),
    Node = ct_nodes:boot(Context, "late"),
    Epmd = take_name(<<"quorate-late">>, Context),
    Test = self(),
    _ = spawn_link(fun() -> Test ! {started, ct_nodes:run_application(Node, [])} end),
    says(Config, Node, "event=ready"),
    receive {started, _} -> ct:fail(started_too_early) after 11000 -> ok end,
    ?assertEqual(undefined, quorate_ct:call(Node, erlang, whereis, [quorate_agent])),
    ok = gen_tcp:close(Epmd),
    receive {started, _} -> kept(Node, create(Node, box)) end.

a_port_table_needs_no_name(Config) ->
    Context = ?config(context, Config),
    Node = ct_nodes:boot(Context, "table", #{args => ["-epmd_module", "quorate_epmd"]}),
    Epmd = take_name(<<"quorate-table">>, Context),
    _ = ct_nodes:run_application(Node, []),
    kept(Node, create(Node, box)),
    ok = gen_tcp:close(Epmd).

take_name(Name, #{epmd_port := Port}) ->
    {ok, Epmd} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
    Alive = <<$x, 1:16, $H, 0, 6:16, 5:16, (byte_size(Name)):16, Name/binary, 0:16>>,
    ok = gen_tcp:send(Epmd, <<(byte_size(Alive)):16, Alive/binary>>),
    {ok, <<_, 0, _/binary>>} = gen_tcp:recv(Epmd, 0),
    Epmd.

%% Such clusters never had several voters, so they become one.
one_is_no_size(Config) ->
    Nodes = [start(Config, Name, 1) || Name <- ["oa", "ob"]],
    Boxes = [create(Node, Name) || #{name := Name} = Node <- Nodes],
    ok = connect(Nodes),
    _ = await_one(Nodes),
    [kept(hd(Nodes), Box) || Box <- Boxes].

%% Internals

lines(Mine, Neighbours) ->
    {[], Told} = quorate_formation_log:next(Mine, Neighbours, 0, quorate_formation_log:new()),
    element(1, quorate_formation_log:next(Mine, Neighbours, 10000, Told)).

%% The node logs into the file that its member writes to.
start(Config, Name, Size) ->
    Node = ct_nodes:boot(?config(context, Config), Name),
    ok = quorate_ct:on(Node, fun() ->
        ok = logger:remove_handler(default),
        ok = logger:set_primary_config(level, notice),
        logger:add_handler(default, logger_std_h, #{config => #{type => standard_error}})
    end),
    ct_nodes:run_application(Node, [{cluster_size, Size}]).

start_empty(Config, #{name := Name}, Size) ->
    #{work := Work} = ?config(context, Config),
    Home = filename:join(Work, Name ++ "-home"),
    ok = file:rename(Home, Home ++ "-away"),
    start(Config, Name, Size).

wait(Config, Node, Seconds) ->
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate, ["wait", "--timeout", Seconds, "--target", member(Node),
                                      "--cookie-file", filename:join(Work, "cookie")]).

member(#{node := Node}) -> atom_to_list(ct_nodes:own_member(Node)).

says(Config, Node, Text) ->
    true = quorate_ct:await({says, lists:flatten(Text)}, fun() ->
        string:find(quorate_ct:log_of(?config(context, Config), Node), Text) =/= nomatch
    end).
