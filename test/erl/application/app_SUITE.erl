%% SPDX-License-Identifier: Apache-2.0
%% The application `quorate' on a node: with a member of its own, which must
%% never outlive the node, and with members that run by themselves.
-module(app_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(GONE_MS, 1000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [embedded_by_default, not_distributed, restart_keeps_the_data,
     node_killed_keeps_the_data, another_name_finds_the_data, data_of_another_name_are_named,
     each_run_has_an_empty_directory, member_killed_is_started_again,
     alone_and_slow_to_start, not_alone_and_slow_to_start,
     a_port_that_is_taken_is_waited_for, stop_ends_the_member, member_ends_with_its_node,
     member_ends_with_its_node_20, node_killed_while_starting, node_halts, existing_members,
     links_that_are_only_set_up_if_asked_for, existing_members_that_are_not_there, wrong_program,
     program_is_no_member, exit_status_is_lost, other_folder_of_that_name, unknown_setting,
     flags_for_the_nodes_are_no_settings, wrong_settings,
     settings_that_only_the_member_knows, data_directory_in_use,
     supervised_with_voters, a_node_that_stops_hands_over_first, under_another_supervisor,
     functions_without_the_application].

init_per_suite(Config) ->
    [{context, quorate_ct:start(app)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% No process of a case may be there after it.
end_per_testcase(_, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    ok = quorate_ct:end_all(Context),
    quorate_ct:await(no_member_left, fun() -> members_in(Work) =:= [] end).

%% With a member of its own

%% No configuration whatever.
embedded_by_default(Config) ->
    Node = node(Config, "embedded"),
    {Took, {ok, _}} = quorate_ct:take_time(fun() -> start(Node) end),
    ct:pal("started in ~b ms", [Took]),
    Status = quorate_ct:call(Node, quorate, status, []),
    #{name := 'quorate-embedded@127.0.0.1', role := leader, quorum := true, members := 1,
      workers := 1} = Status,
    [#{name := 'embedded@127.0.0.1', up := true}] = quorate_ct:call(Node, quorate, workers, []),
    {ok, #{status := running, worker := 'embedded@127.0.0.1', pid := Pid, epoch := Epoch}} =
        quorate_ct:call(Node, quorate, create_sandbox, [box, ct_counter:spec()]),
    {ok, 1} = quorate_ct:call(Node, ct_counter, add, [Pid]),
    ?assertEqual({ok, 1, {Epoch, 1}}, quorate_ct:call(Node, quorate, recover_state, [box])),
    %% A member is no node of theirs: they see it only if they look.
    ?assertEqual([], quorate_ct:call(Node, erlang, nodes, [])),
    ?assertEqual(['quorate-embedded@127.0.0.1'], quorate_ct:call(Node, erlang, nodes, [hidden])),
    %% Its data are in a directory of its own, under the user's.
    #{work := Work} = ?config(context, Config),
    [Identity] = filelib:wildcard(filename:join(Work, "embedded-home/**/identity")),
    ?assertNotEqual(nomatch, string:find(Identity, "embedded@127.0.0.1")).

%% It starts, idle, and one line says what to do.
not_distributed(Config) ->
    #{work := Work} = ?config(context, Config),
    Node = node(Config, "nobody", #{name => false}),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, notice]),
    Log = filename:join(Work, "idle.log"),
    ok = quorate_ct:call(Node, logger, add_handler,
                         [log, logger_std_h, #{config => #{file => Log}}]),
    ok = quorate_ct:call(Node, ct_slow_app, start_for, [0]),
    ok = quorate_ct:call(Node, logger_std_h, filesync, [log]),
    {ok, Text} = file:read_file(Log),
    [Line] = [L || L <- string:split(Text, "\n", all), string:find(L, "quorate:") =/= nomatch],
    one_line(Line, ["not distributed", "idle", "-sname", "autostart"]),
    Pid = quorate_ct:call(Node, erlang, whereis, [init]),
    [?assertEqual({F, {error, not_distributed}}, {F, quorate_ct:call(Node, quorate, F, A)})
     || {F, A} <- [{status, []}, {create_sandbox, [x, ct_counter:spec()]}, {sandbox, [x]},
                   {ensure_sandbox, [x, ct_counter:spec()]}, {await_sandbox, [x]},
                   {stop_sandbox, [x]}, {retry_sandbox, [x]}, {move_sandbox, [x, y]},
                   {change_sandbox, [x, #{}]}, {sandboxes, []}, {members, []},
                   {workers, []}, {replicate_state, [x]}, {recover_state, [x]}, {get_state, [x]},
                   {check_epoch, [x, 1]}, {whereis, [x]}, {lookup, [x]}, {names, []},
                   {execute_with_quorum, [{erlang, node, []}]}, {detect_partition, []},
                   {subscribe, [partition, Pid]}, {conflicts, []}, {copies, [x]},
                   {restore_copy, [x, 1]}, {select_optimal_node, [#{}]}, {add_member, [x, #{}]},
                   {remove_member, [x]}, {transfer_leadership, [x]},
                   {replicate_state, [x, 1, y]}, {register, [x, Pid, #{}]},
                   {unregister, [x, Pid]}, {token, []}]],
    ?assertEqual(undefined, quorate_ct:call(Node, quorate, whereis_name, [x])).

restart_keeps_the_data(Config) ->
    Node = node(Config, "again"),
    {ok, _} = start(Node),
    {Epoch, Pid} = counter(Node, kept, 3),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    ?assertNot(quorate_ct:call(Node, erlang, is_process_alive, [Pid])),
    {ok, _} = start(Node),
    kept(Node, kept, Epoch, 3).

node_killed_keeps_the_data(Config) ->
    Node = node(Config, "phoenix"),
    {ok, _} = start(Node),
    {Epoch, _} = counter(Node, kept, 3),
    ok = quorate_ct:kill_node(?config(context, Config), Node),
    Reborn = node(Config, "phoenix"),
    {ok, _} = start(Reborn),
    kept(Reborn, kept, Epoch, 3).

%% As with each deployment, where the name is that of a container.
another_name_finds_the_data(Config) ->
    #{work := Work} = ?config(context, Config),
    Dir = [{data_dir, filename:join(Work, "volume")}],
    Node = node(Config, "monday"),
    {ok, _} = start(Node, Dir),
    {Epoch, _} = counter(Node, kept, 3),
    ok = quorate_ct:kill_node(?config(context, Config), Node),
    Renamed = node(Config, "tuesday"),
    {ok, _} = start(Renamed, Dir),
    kept(Renamed, kept, Epoch, 3).

data_of_another_name_are_named(Config) ->
    #{work := Work} = ?config(context, Config),
    Data = {"XDG_DATA_HOME", filename:join(Work, "data-home")},
    Start = fun(Name) ->
        Node = quorate_ct:node(?config(context, Config), Name, #{env => [Data]}),
        Log = filename:join(Work, Name ++ ".warnings"),
        ok = quorate_ct:call(Node, logger, set_primary_config, [level, warning]),
        ok = quorate_ct:call(Node, logger, add_handler,
                             [log, logger_std_h, #{config => #{file => Log}}]),
        {ok, _} = start(Node),
        ok = quorate_ct:call(Node, logger_std_h, filesync, [log]),
        {ok, Text} = file:read_file(Log),
        {Node, string:find(Text, "is empty, but") =/= nomatch andalso Text}
    end,
    {First, false} = Start("june"),
    %% One that runs has its data.
    {_, false} = Start("july"),
    ok = quorate_ct:kill_node(?config(context, Config), First),
    quorate_ct:await(member_gone, fun() -> length(members_in(Work)) =:= 1 end),
    {_, Text} = Start("august"),
    [?assertNotEqual({nomatch, Dir}, {string:find(Text, Dir), Dir})
     || Dir <- ["data-home/quorate/june@127.0.0.1", "data-home/quorate/august@127.0.0.1"]],
    ?assertEqual(nomatch, string:find(Text, "july")).

%% With `temporary', and where `mix test' runs: a module Mix says that here.
each_run_has_an_empty_directory(Config) ->
    #{work := Work} = ?config(context, Config),
    Data = {"XDG_DATA_HOME", filename:join(Work, "tests-home")},
    Mix = mix_in_environment(test),
    Start = fun(Name, Settings, Loaded) ->
        Node = quorate_ct:node(?config(context, Config), Name, #{env => [Data]}),
        [{module, 'Elixir.Mix'} =
             quorate_ct:call(Node, code, load_binary, ['Elixir.Mix', "mix", Code])
         || Code <- Loaded],
        {ok, _} = start(Node, Settings),
        Node
    end,
    lists:foreach(fun({Settings, Loaded}) ->
        First = Start("tests", Settings, Loaded),
        {Epoch, _} = counter(First, kept, 3),
        ok = quorate_ct:call(First, application, stop, [quorate]),
        {ok, _} = start(First, Settings),
        %% It is the same run.
        kept(First, kept, Epoch, 3),
        Other = Start("others", Settings, Loaded),
        ok = quorate_ct:kill_node(?config(context, Config), First),
        quorate_ct:await(member_gone, fun() -> length(members_in(Work)) =:= 1 end),
        Second = Start("tests", Settings, Loaded),
        ?assertEqual({error, not_found}, quorate_ct:call(Second, quorate, sandbox, [kept])),
        %% What ended has left nothing; what runs is left alone.
        ?assertEqual(2, length(filelib:wildcard(
                                 filename:join(Work, "tests-home/quorate/temporary/*")))),
        [ok = quorate_ct:kill_node(?config(context, Config), N) || N <- [Other, Second]],
        quorate_ct:await(members_gone, fun() -> members_in(Work) =:= [] end)
    end, [{[{data_dir, temporary}], []}, {[], [Mix]}]),
    Third = Start("tests", [], [mix_in_environment(dev)]),
    _ = counter(Third, kept, 3),
    ?assertMatch([_], filelib:wildcard(
                        filename:join(Work, "tests-home/quorate/tests@127.0.0.1/identity"))).

mix_in_environment(Name) ->
    {ok, 'Elixir.Mix', Code} =
        compile:forms([{attribute, 1, module, 'Elixir.Mix'}, {attribute, 1, export, [{env, 0}]},
                       {function, 1, env, 0, [{clause, 1, [], [], [{atom, 1, Name}]}]}]),
    Code.

%% The sandboxes do not even notice.
member_killed_is_started_again(Config) ->
    Node = node(Config, "keeper"),
    {ok, _} = start(Node),
    {Epoch, Pid} = counter(Node, kept, 3),
    [Member] = member_pids(Node),
    ok = quorate_ct:signal(Member, "KILL"),
    true = quorate_ct:await(another_member, fun() ->
        case member_pids(Node) of
            [Other] when Other =/= Member ->
                quorate_ct:call(Node, quorate, has_quorum, []);
            _ ->
                false
        end
    end),
    {ok, #{epoch := Epoch, pid := Pid, status := running}} =
        quorate_ct:await(sandbox_known, fun() ->
            case quorate_ct:call(Node, quorate, sandbox, [kept]) of
                {ok, #{status := running}} = Found -> {true, Found};
                _ -> false
            end
        end),
    {ok, 4} = quorate_ct:call(Node, ct_counter, add, [Pid]).

%% It has a million names, say, and the lease lasts 2.5 s. While it does not run, nobody can
%% give them to others: they stay.
alone_and_slow_to_start(Config) ->
    Node = node(Config, "slow"),
    {ok, _} = start(Node, [{daemon_path, slow_program(Config, "slow", 4)}]),
    Named = named_process(Node),
    {Epoch, Pid} = counter(Node, kept, 3),
    [Member] = member_pids(Node),
    {Took, true} = quorate_ct:take_time(fun() ->
        ok = quorate_ct:signal(Member, "KILL"),
        has_quorum_again(Node)
    end),
    ?assert(Took > 3500),
    {ok, #{epoch := Epoch, pid := Pid, status := running}} =
        quorate_ct:call(Node, quorate, sandbox, [kept]),
    {ok, 4} = quorate_ct:call(Node, ct_counter, add, [Pid]),
    ?assertEqual(Named, quorate_ct:call(Node, quorate, whereis_name, [there])),
    %% And the lease is one that ends, as ever.
    [Again] = member_pids(Node),
    ok = quorate_ct:signal(Again, "STOP"),
    ok = await_within(5000, ended, fun() ->
        not quorate_ct:call(Node, erlang, is_process_alive, [Named])
    end),
    ok = quorate_ct:signal(Again, "CONT").

%% The others may give away what it had.
not_alone_and_slow_to_start(Config) ->
    [Port, OtherPort] = quorate_ct:free_ports(2),
    Node = node(Config, "slowtoo"),
    {ok, _} = start(Node, [{daemon_path, slow_program(Config, "slowtoo", 4)},
                           {listen, {"127.0.0.1", Port}}]),
    #{name := Own} = quorate_ct:call(Node, quorate, status, []),
    Context = ?config(context, Config),
    Join = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Own, Port])),
    #{node := Other} = Joiner = quorate_ct:start_member(
        Context, quorate_ct:member(Context, "other", [{"other", OtherPort}], ["--join", Join])),
    true = quorate_ct:await(other_answers, fun() ->
        is_binary(quorate_ct:ask(Node, Joiner, {quorate, version}, []))
    end),
    Address = "127.0.0.1:" ++ integer_to_list(OtherPort),
    {ok, [_, _]} = quorate_ct:call(Node, quorate, add_member, [Other, #{address => Address}]),
    Named = named_process(Node),
    [Member] = member_pids(Node),
    ok = quorate_ct:signal(Member, "KILL"),
    await_within(3500, ended, fun() ->
        not quorate_ct:call(Node, erlang, is_process_alive, [Named])
    end).

%% The member, but from the second start on it takes some seconds more.
slow_program(Config, Name, Seconds) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, Name ++ ".sh"),
    ok = file:write_file(File, io_lib:format(
        "#!/bin/sh\n[ -e '~s.once' ] && sleep ~b\n: >'~s.once'\nexec '~s' \"$@\"\n",
        [File, Seconds, File, quorate_ct:program()])),
    ok = file:change_mode(File, 8#755),
    File.

named_process(Node) ->
    Pid = quorate_ct:call(Node, erlang, spawn, [timer, sleep, [infinity]]),
    yes = quorate_ct:call(Node, quorate, register_name, [there, Pid]),
    Pid.

has_quorum_again(Node) ->
    quorate_ct:await(has_quorum, fun() ->
        quorate_ct:call(Node, quorate, has_quorum, []) =:= true
    end).

%% After the start of the application for as long as it takes, and also then while it
%% may be the member before that has it.
a_port_that_is_taken_is_waited_for(Config) ->
    [Port] = quorate_ct:free_ports(1),
    Node = node(Config, "patient"),
    Free = take_port(Port, 1000),
    {ok, _} = start(Node, [{listen, {"127.0.0.1", Port}}]),
    receive Free -> ok after 0 -> ct:fail(port_was_taken) end,
    [Member] = member_pids(Node),
    %% Else the next member may be the first to get the port.
    ok = quorate_ct:call(Node, sys, suspend, [quorate_member]),
    ok = quorate_ct:signal(Member, "KILL"),
    FreeAgain = take_port(Port, 1000),
    ok = quorate_ct:call(Node, sys, resume, [quorate_member]),
    true = quorate_ct:await(another_member, fun() ->
        quorate_ct:call(Node, quorate, has_quorum, [])
    end),
    receive FreeAgain -> ok after 0 -> ct:fail(port_was_taken) end.

%% As soon as it is free, for so long; the message tells when that is over.
take_port(Port, Ms) ->
    Test = self(),
    Ref = make_ref(),
    _ = spawn_link(fun() ->
        Socket = take_port(Port),
        Test ! {taken, Ref},
        ok = timer:sleep(Ms),
        Test ! Ref,
        ok = gen_tcp:close(Socket)
    end),
    receive {taken, Ref} -> Ref end.

take_port(Port) ->
    case gen_tcp:listen(Port, [{ip, {127, 0, 0, 1}}, {reuseaddr, true}]) of
        {ok, Socket} -> Socket;
        {error, eaddrinuse} -> take_port(Port)
    end.

stop_ends_the_member(Config) ->
    Node = node(Config, "stopper"),
    {ok, _} = start(Node),
    [Member] = member_pids(Node),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    %% Whoever starts one next finds the directory free.
    ?assertNot(quorate_ct:is_os_process(Member)).

member_ends_with_its_node(Config) ->
    Node = node(Config, "mortal"),
    {ok, _} = start(Node),
    [Member] = member_pids(Node),
    ok = quorate_ct:kill_node(?config(context, Config), Node),
    await_within(?GONE_MS, member_gone, fun() -> not quorate_ct:is_os_process(Member) end).

%% Twenty times, five at once, with sandboxes that write.
member_ends_with_its_node_20(Config) ->
    Tell = self(),
    [begin
         Runs = [spawn_link(fun() -> Tell ! {self(), end_of(Config, 5 * Round + N)} end)
                 || N <- lists:seq(1, 5)],
         [receive {Run, Result} -> ?assertEqual(gone, Result) end || Run <- Runs]
     end || Round <- lists:seq(0, 3)],
    ok.

end_of(Config, N) ->
    Node = node(Config, "twenty" ++ integer_to_list(N)),
    {ok, _} = start(Node),
    {_, Pid} = counter(Node, busy, 1),
    _ = quorate_ct:on(Node, fun() -> spawn(fun() -> count(Pid) end) end),
    [Member] = member_pids(Node),
    ok = quorate_ct:kill_node(?config(context, Config), Node),
    ok = await_within(?GONE_MS, {member_gone, N},
                      fun() -> not quorate_ct:is_os_process(Member) end),
    gone.

count(Pid) ->
    {ok, _} = ct_counter:add(Pid),
    count(Pid).

%% At whatever point of the start: no member stays behind.
node_killed_while_starting(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [begin
         Node = node(Config, "early" ++ integer_to_list(Ms)),
         Starter = spawn(fun() -> start(Node) end),
         receive
         after Ms -> ok
         end,
         ok = quorate_ct:kill_node(Context, Node),
         true = exit(Starter, kill),
         await_within(?GONE_MS, {no_member_left, Ms}, fun() -> members_in(Work) =:= [] end)
     end || Ms <- [0, 20, 40, 60, 80, 120, 200]],
    ok.

node_halts(Config) ->
    Node = node(Config, "halting"),
    {ok, _} = start(Node),
    [Member] = member_pids(Node),
    #{peer := Peer} = Node,
    ok = peer:cast(Peer, erlang, halt, [0]),
    await_within(3000, member_gone, fun() -> not quorate_ct:is_os_process(Member) end).

%% With other members

existing_members(Config) ->
    Context = ?config(context, Config),
    [Member] = quorate_ct:members(Context, ["standalone"]),
    Node = node(Config, "attached"),
    {ok, _} = start(Node, [{member, {existing, ['standalone@127.0.0.1']}},
                           {capacity, #{cpu => 1500, memory => 512, sandboxes => 7}}]),
    ?assertEqual([], member_pids(Node)),
    #{capacity := #{cpu := 1500, memory := 512, sandboxes := 7}} =
        quorate_ct:await_worker(Node, Member, Node),
    {Epoch, _} = counter(Node, kept, 2),
    %% The node goes, the member stays, and remembers.
    ok = quorate_ct:kill_node(Context, Node),
    Reborn = node(Config, "attached"),
    {ok, _} = start(Reborn, [{member, {existing, ['standalone@127.0.0.1']}}]),
    kept(Reborn, kept, Epoch, 2),
    ?assertEqual(0, quorate_ct:stop_member(Context, Member, "TERM")).

%% By a setting of the kernel application: the first one, or also a second one.
links_that_are_only_set_up_if_asked_for(Config) ->
    [Member] = quorate_ct:members(?config(context, Config), ["asked"]),
    [begin
         Node = node(Config, Auto, #{args => ["-kernel", "dist_auto_connect", Auto]}),
         {ok, _} = start(Node, [{member, {existing, ['asked@127.0.0.1']}}]),
         Attached = fun() -> quorate_ct:call(Node, quorate_agent, await_attached, [1]) =:= ok
                                 andalso quorate_ct:call(Node, quorate, has_quorum, []) end,
         true = quorate_ct:await({attached, Auto}, Attached),
         _ = quorate_ct:call(Node, erlang, disconnect_node, ['asked@127.0.0.1']),
         true = quorate_ct:await({again, Auto}, fun() ->
             quorate_ct:call(Node, erlang, nodes, [hidden]) =:= ['asked@127.0.0.1']
         end)
     end || Auto <- ["never", "once"]],
    ?assertEqual(0, quorate_ct:stop_member(?config(context, Config), Member, "TERM")).

%% A cluster may be down while a node starts: it attaches later.
existing_members_that_are_not_there(Config) ->
    Context = ?config(context, Config),
    [Port] = quorate_ct:free_ports(1),
    Member = quorate_ct:member(Context, "late", [{"late", Port}], []),
    Node = node(Config, "early"),
    {ok, _} = start(Node, [{member, {existing, ['late@127.0.0.1']}}]),
    {Took, Answer} = quorate_ct:take_time(fun() -> quorate_ct:call(Node, quorate, status, []) end),
    ?assertMatch({error, _}, Answer),
    ?assertWithin(7000, Took),
    _ = quorate_ct:start_member(Context, Member),
    _ = quorate_ct:await_worker(Node, Member, Node),
    {ok, _} = quorate_ct:call(Node, quorate, create_sandbox, [box, ct_counter:spec()]),
    ?assertEqual(0, quorate_ct:stop_member(Context, Member, "TERM")).

%% Configuration

wrong_program(Config) ->
    Node = node(Config, "noprogram"),
    Text = reason(start(Node, [{daemon_path, "/no/such/quorate"}])),
    one_line(Text, ["/no/such/quorate", "daemon_path"]).

%% It is a program, but none of ours: said within a bounded time.
program_is_no_member(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "false"),
    ok = file:write_file(File, "#!/bin/sh\nexit 78\n"),
    ok = file:change_mode(File, 8#755),
    Node = node(Config, "badprogram"),
    Text = reason(start(Node, [{daemon_path, File}])),
    one_line(Text, ["78"]).

%% If a member exits before its cookie is written, the port closes with `epipe' and without an exit
%% status. Here the first start ends like that, and the second start tells the cause.
exit_status_is_lost(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "early.sh"),
    ok = file:write_file(File, "#!/bin/sh\n[ -e \"$0.once\" ] && exit 64\n: >\"$0.once\"\n"
                               "while read -r line; do :; done\n"),
    ok = file:change_mode(File, 8#755),
    Node = node(Config, "pipe"),
    Starter = erpc:send_request(node(), fun() -> start(Node, [{daemon_path, File}]) end),
    true = quorate_ct:await(first_start, fun() -> filelib:is_regular(File ++ ".once") end),
    [true] = quorate_ct:on(Node, fun() ->
        [exit(Port, epipe) || Port <- erlang:ports(), erlang:port_info(Port, name) =:= {name, File}]
    end),
    one_line(reason(erpc:receive_response(Starter)), ["exit code 64"]).

%% `quorate-docs' looks like the application's folder, with `docs' for a version.
other_folder_of_that_name(Config) ->
    #{work := Work} = ?config(context, Config),
    Ebin = filename:join([Work, "quorate-docs", "ebin"]),
    ok = filelib:ensure_dir(filename:join(Ebin, "x")),
    {ok, Program} = quorate_member:find_program(#{daemon_path => undefined}),
    true = code:add_patha(Ebin),
    try
        ?assertEqual({ok, Program}, quorate_member:find_program(#{daemon_path => undefined}))
    after
        true = code:del_path(Ebin)
    end.

unknown_setting(Config) ->
    Node = node(Config, "unknown"),
    one_line(reason(start(Node, [{colour, red}])), ["colour"]).

%% The module quorate_epmd has them from the same place.
flags_for_the_nodes_are_no_settings(Config) ->
    Flags = ["-quorate", "epmd_nodes", "[]", "-quorate", "epmd_fallback", "true"],
    {ok, _} = start(node(Config, "flagged", #{args => Flags})),
    %% In a file of settings they would have no effect.
    one_line(reason(start(node(Config, "unflagged"), [{epmd_nodes, []}])), ["epmd_nodes"]).

wrong_settings(Config) ->
    Node = node(Config, "wrong"),
    [begin
         one_line(reason(start(Node, Settings)), Says),
         ok = quorate_ct:call(Node, application, unload, [quorate])
     end || {Settings, Says} <- [{[{member, somewhere}], ["member"]},
                                 {[{member, {existing, []}}], ["existing"]},
                                 {[{capacity, #{cpu => -1}}], ["capacity"]},
                                 {[{capacity, many}], ["capacity"]},
                                 {[{listen, 4370}], ["listen"]},
                                 {[{members, [{'other@127.0.0.1', {"127.0.0.1", 4370}}]}],
                                  ["members"]}]],
    %% Nothing of that was in the way of the right ones.
    {ok, _} = start(Node, []).

%% It gets them: it refuses a wrong one, which nobody waits to become right.
settings_that_only_the_member_knows(Config) ->
    Node = node(Config, "passed"),
    {Took, Refused} = quorate_ct:take_time(fun() ->
        start(Node, [{settings, #{lease_profile => slow}}])
    end),
    one_line(reason(Refused), ["quorate-passed@127.0.0.1", "exit code 64"]),
    ?assertWithin(10000, Took),
    {ok, _} = start(Node, [{settings, #{lease_profile => fast, role => ["nobody@*=client"]}}]),
    ?assertMatch(#{quorum := true}, quorate_ct:call(Node, quorate, status, [])).

data_directory_in_use(Config) ->
    #{work := Work} = ?config(context, Config),
    Dir = filename:join(Work, "shared"),
    First = node(Config, "first"),
    {ok, _} = start(First, [{data_dir, Dir}]),
    Second = node(Config, "second"),
    one_line(reason(start(Second, [{data_dir, Dir}])), [Dir]),
    ?assert(quorate_ct:call(First, quorate, has_quorum, [])).

%% Each node brings a voter; none of them can begin alone.
with_voters(Config, Names) ->
    Voters = [{list_to_atom("m-" ++ N ++ "@127.0.0.1"), {"127.0.0.1", P}}
              || {N, P} <- lists:zip(Names, quorate_ct:free_ports(3))],
    Nodes = [node(Config, N) || N <- Names],
    Tell = self(),
    Starters = [spawn_link(fun() ->
        Settings = [{member, {supervised, #{name => Own, members => Voters}}}],
        Tell ! {self(), start(Node, Settings)}
    end) || {Node, {Own, _}} <- lists:zip(Nodes, Voters)],
    [receive {S, Result} -> {ok, _} = Result end || S <- Starters],
    true = ct_nodes:await_one(Nodes),
    Nodes.

supervised_with_voters(Config) ->
    Context = ?config(context, Config),
    [One | _] = Nodes = with_voters(Config, ["v1", "v2", "v3"]),
    %% Each is at home with its embedded member, though another one may have granted its first
    %% lease.
    Homes = [{N, list_to_atom("m-" ++ atom_to_list(N))} || #{node := N} <- Nodes],
    true = quorate_ct:await(at_home, fun() ->
        Rows = quorate_ct:call(One, quorate, workers, []),
        lists:sort([{N, M} || #{name := N, member := M} <- Rows]) =:= Homes
    end),
    {ok, #{epoch := Epoch, worker := Owner, pid := Pid}} =
        quorate_ct:call(One, quorate, create_sandbox, [moved, ct_counter:spec()]),
    {ok, 1} = quorate_ct:call(One, ct_counter, add, [Pid]),
    %% A host is lost: worker and member at once. Nobody saw the worker die.
    {[Lost], [Left | _]} = lists:partition(fun(#{node := N}) -> N =:= Owner end, Nodes),
    ok = quorate_ct:kill_node(Context, Lost),
    quorate_ct:await(owned_elsewhere, fun() ->
        case quorate_ct:call(Left, quorate, sandbox, [moved]) of
            {ok, #{epoch := E, status := running, pid := New}} when E > Epoch ->
                1 =:= quorate_ct:call(Left, ct_counter, get, [New]);
            _ ->
                false
        end
    end).

%% The user's applications need their time to end; nobody waits for that.
a_node_that_stops_hands_over_first(Config) ->
    Nodes = with_voters(Config, ["s1", "s2", "s3"]),
    [ok = quorate_ct:call(Node, ct_slow_app, start_for, [2000]) || Node <- Nodes],
    [Stopped, Left, _] = Nodes,
    #{node := Name} = Stopped,
    Count = list_to_integer(os:getenv("SANDBOXES", "300")), % more, to measure it
    [{ok, _} = quorate_ct:call(Left, quorate, create_sandbox, [integer_to_list(N),
                                                               ct_counter:spec()])
     || N <- lists:seq(1, Count)],
    Before = quorate_ct:call(Left, quorate, sandboxes, [#{worker => Name}]),
    ?assert(length(Before) > Count div 6),
    #{peer := Peer} = Stopped,
    Ref = erlang:monitor(process, Peer),
    {Took, true} = quorate_ct:take_time(fun() ->
        ok = quorate_ct:call(Stopped, init, stop, []),
        quorate_ct:await(run_elsewhere, fun() ->
            Running = [W || #{worker := W, status := running}
                                <- quorate_ct:call(Left, quorate, sandboxes, [])],
            length(Running) =:= Count andalso not lists:member(Name, Running)
        end)
    end),
    ct:pal("~b of ~b sandboxes ran elsewhere after ~b ms", [length(Before), Count, Took]),
    ?assertWithin(2000, Took),
    receive {'DOWN', Ref, process, Peer, _} -> ok after 15000 -> ct:fail(still_there) end.

under_another_supervisor(Config) ->
    Node = node(Config, "guest"),
    ok = quorate_ct:call(Node, application, load, [quorate]),
    ok = quorate_ct:call(Node, application, set_env, [quorate, autostart, false]),
    ok = quorate_ct:call(Node, application, set_env, [quorate, name, 'mine@127.0.0.1']),
    {ok, _} = quorate_ct:call(Node, application, ensure_all_started, [quorate]),
    ?assertEqual([], member_pids(Node)),
    Sup = quorate_ct:on(Node, fun() ->
        {ok, Pid} = supervisor:start_link(?MODULE, [quorate:child_spec([])]),
        true = unlink(Pid),
        Pid
    end),
    {_, _} = counter(Node, box, 1),
    ?assertMatch([_], member_pids(Node)),
    %% The settings of the application count here as well.
    ?assertMatch(#{name := 'mine@127.0.0.1'}, quorate_ct:call(Node, quorate, status, [])),
    ok = quorate_ct:call(Node, supervisor, terminate_child, [Sup, quorate]),
    ?assertEqual([], member_pids(Node)),
    {ok, _} = quorate_ct:call(Node, supervisor, restart_child, [Sup, quorate]),
    ?assertMatch([_], member_pids(Node)).

%% A supervisor of the user's.
init(Children) ->
    {ok, {#{}, Children}}.

%% Answers, no crashes.
functions_without_the_application(Config) ->
    Node = node(Config, "bare"),
    [?assertEqual({F, {error, no_member}}, {F, quorate_ct:call(Node, quorate, F, A)})
     || {F, A} <- [{status, []}, {sandbox, [x]}, {create_sandbox, [x, ct_counter:spec()]},
                   {stop_sandbox, [x]}, {replicate_state, [x, 1, y]}, {recover_state, [x]}]],
    ?assertEqual(false, quorate_ct:call(Node, quorate, has_quorum, [])),
    ?assertEqual(undefined, quorate_ct:call(Node, quorate, whereis_name, [x])).

%% Internals

node(Config, Name) ->
    node(Config, Name, #{}).

%% Each has a home of its own, where its data will be.
node(Config, Name, Options) ->
    #{work := Work} = Context = ?config(context, Config),
    Home = filename:join(Work, Name ++ "-home"),
    ok = filelib:ensure_dir(filename:join(Home, "x")),
    quorate_ct:node(Context, Name, Options#{env => [{"HOME", Home}, {"XDG_DATA_HOME", ""}]}).

start(Node) ->
    quorate_ct:call(Node, application, ensure_all_started, [quorate]).

start(Node, Settings) ->
    _ = quorate_ct:call(Node, application, load, [quorate]),
    [ok = quorate_ct:call(Node, application, set_env, [quorate, Key, Value])
     || {Key, Value} <- Settings],
    start(Node).

await_within(LimitMs, What, Check) ->
    {Took, true} = quorate_ct:take_time(fun() -> quorate_ct:await(What, Check) end),
    ?assertWithin(LimitMs, Took).

%% What the user sees of a start that failed.
reason({error, {quorate, {Text, {quorate_app, start, _}}}}) -> Text.

one_line(Text, Names) ->
    ?assertEqual(nomatch, string:find(Text, "\n")),
    [?assertNotEqual({nomatch, Name}, {string:find(Text, Name), Name}) || Name <- Names].

%% A sandbox that counted.
counter(Node, Id, Count) ->
    {ok, #{epoch := Epoch, pid := Pid}} =
        quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_counter:spec()]),
    [{ok, N} = quorate_ct:call(Node, ct_counter, add, [Pid]) || N <- lists:seq(1, Count)],
    {Epoch, Pid}.

%% It runs again, under a greater epoch, with what it had.
kept(Node, Id, Epoch, Count) ->
    {NewEpoch, Pid} = quorate_ct:await(runs_again, fun() ->
        case quorate_ct:call(Node, quorate, sandbox, [Id]) of
            {ok, #{status := running, epoch := E, pid := P}} when E > Epoch -> {true, {E, P}};
            _ -> false
        end
    end),
    ?assert(NewEpoch > Epoch),
    ?assertEqual(Count, quorate_ct:call(Node, ct_counter, get, [Pid])).

%% The processes that a node has as ports and that are members.
member_pids(Node) ->
    OsPids = quorate_ct:on(Node, fun() ->
        [OsPid || Port <- erlang:ports(), {os_pid, OsPid} <- [erlang:port_info(Port, os_pid)],
                  is_integer(OsPid)]
    end),
    [OsPid || OsPid <- OsPids, is_member(OsPid)].

is_member(OsPid) ->
    [Program | _] = binary:split(command_line(integer_to_list(OsPid)), <<0>>),
    filename:basename(Program) =:= <<"quorate">>.

%% All members on this machine with something of this directory in their
%% command line.
members_in(Work) ->
    [Pid || Pid <- filelib:wildcard("[0-9]*", "/proc"),
            binary:match(command_line(Pid), list_to_binary(Work)) =/= nomatch,
            is_member(list_to_integer(Pid))].

command_line(Pid) ->
    case file:read_file("/proc/" ++ Pid ++ "/cmdline") of
        {ok, Text} -> Text;
        {error, _} -> <<>>
    end.
