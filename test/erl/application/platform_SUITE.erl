%% SPDX-License-Identifier: Apache-2.0
%% What a platform gives to a node with an embedded member: variables, names and volumes.
-module(platform_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4]).

-define(ELSEWHERE, #{place => #{host => "localhost", longnames => false}}).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [one_stop_timeout, variables_without_an_effect, variables_take_effect_or_are_reported,
     whose_data_are_named, projects_keep_their_states_apart,
     all_nodes_are_renamed, commands_without_a_member,
     settings_without_a_member_are_reported, a_closed_node_has_a_closed_member].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

a_closed_node_has_a_closed_member(Config) ->
    Closed = {"QUORATE_ONLY_LOCAL", "true"},
    [begin
         {ok, #{own := Own}} = read(Settings, #{is_closed => IsClosed}),
         ?assertEqual(Expected, lists:member(Closed, maps:get(environment, Own, [])), Settings)
     end || {Settings, IsClosed, Expected} <- [{[], true, true}, {[], false, false},
                                               {[{listen, "10.0.0.1:4370"}], true, false}]],
    case test_net:build("qp" ++ os:getpid(), [1, 2]) of
        {ok, Net} ->
            try only_local(?config(context, Config), Net) after test_net:tear_down(Net) end;
        {error, Why} ->
            ct_net:skip(Why)
    end.

only_local(#{work := Work} = Context, Net) ->
    _ = ct_net:start_member(Context, Net, 1, [1], ["--only-local=true"]),
    Target = lists:concat([ct_net:member(1), "=", test_net:address(1), ":4370"]),
    Ask = fun(Host) ->
        element(1, quorate_ct:run(Context, os:find_executable("ip"),
                                  ["netns", "exec", test_net:ns(Net, Host), quorate_ct:program(),
                                   "status", "--target", Target, "--timeout", "2s",
                                   "--cookie-file", filename:join(Work, "cookie")]))
    end,
    await(answers, fun() -> Ask(1) =:= 0 end),
    ?assertEqual(69, Ask(2)).

one_stop_timeout(_) ->
    Read = fun(Settings, Variable) ->
        case read(Settings, #{stop_timeout => Variable}) of
            {ok, Config} -> maps:get(stop_timeout, Config, default);
            {error, "quorate: QUORATE_STOP_TIMEOUT_MS is" ++ _} -> error
        end
    end,
    OfMember = #{stop_timeout_ms => "7s"},
    [?assertEqual(Expected, Read(Settings, Variable), {Settings, Variable})
     || {Settings, Variable, Expected} <-
            [{[], "", default}, {[], " \r", default}, {[], "60000\r", 60000}, {[], "1.5m", 90000},
             {[], "1h 30M", 5400000}, {[], "2 hours", 7200000}, {[], "soon", error},
             {[], "5", error}, {[], "1s5", error}, {[{stop_timeout, 5000}], "1m", 5000},
             {[{member, {existing, [q@h]}}], "1m", 60000},
             {[{settings, OfMember}], "1m", 7000},
             {[{settings, OfMember}, {stop_timeout, 9000}], "1m", 9000},
             {[{member, {supervised, #{settings => OfMember}}}], "", 7000}]].

variables_without_an_effect(_) ->
    Count = fun(Settings, Name, Value) ->
        {ok, #{own := Own}} = read(Settings, #{}),
        length(quorate_variables:ignored(Settings, Own, [{"QUORATE_" ++ Name, Value}]))
    end,
    [?assertEqual(Expected, Count(Settings, Name, Value), {Settings, Name, Value})
     || {Settings, Name, Value, Expected} <-
            [{[], "PEERS", "a", 1}, {[], "PEERS", " ", 0}, {[{peers, "a"}], "PEERS", "a", 0},
             {[{peers, nil}], "PEERS", "a", 1}, {[], "DATA_DIR", "/data", 1},
             {[{member, {supervised, #{data_dir => "/data"}}}], "DATA_DIR", "/data", 0},
             {[], "VOTERS", "5", 1}, {[], "VOTERS", "3", 0}, {[], "VOTE", "false", 0},
             {[{settings, #{voters => 5}}], "VOTERS", "7", 0}, {[], "CLUSTER_SIZE", "3", 0},
             {[{member, {existing, [q@h]}}], "DATA_DIR", "/data", 0}]].

variables_take_effect_or_are_reported(Config) ->
    Node = boot(Config, "app", #{}),
    [true = call(Node, os, putenv, ["QUORATE_" ++ Name, Value])
     || {Name, Value} <- [{"STOP_TIMEOUT_MS", "1.5m"}, {"PEERS", "a.test"}, {"CLUSTER", "shop"},
                          {"COLOUR", "red"}, {"SERVICE_HOST", "10.0.0.1"}, {"LOG_TO", ""}]],
    _ = ct_nodes:run_application(Node, []),
    ?assertEqual(90000, call(Node, quorate_leaving, left_ms, [])),
    [ok = await_log(Config, Node, Pattern)
     || Pattern <- ["QUORATE_PEERS has no effect.*config :quorate, peers: ",
                    "QUORATE_CLUSTER has no effect", "have no effect: \\S*QUORATE_COLOUR"]],
    ?assertEqual(nomatch, re:run(ct_fleet:log(?config(context, Config), Node),
                                 "QUORATE_(STOP_TIMEOUT_MS|CLUSTER_SIZE|SERVICE_HOST)")).

settings_without_a_member_are_reported(Config) ->
    Node = boot(Config, "app", #{}),
    Settings = [{member, {existing, ['q@127.0.0.1']}}, {settings, [{shed_load, true}, {zone, a}]}],
    ok = call(Node, application, set_env, [[{quorate, Settings}], [{persistent, true}]]),
    {ok, _} = call(Node, application, ensure_all_started, [quorate]),
    ok = await_log(Config, Node, "ignores these settings: \\[shed_load\\]; set them on each").

%% Three nodes of another application have run on this machine, and one of ours on another address.
whose_data_are_named(Config) ->
    Node = boot(Config, "shop1", #{}),
    Dir = call(Node, quorate_data_dir, default, ['shop1@127.0.0.1']),
    Leave = fun(Owner, Members) ->
        File = filename:join([filename:dirname(Dir), Owner, "identity"]),
        ok = filelib:ensure_dir(File),
        ok = file:write_file(File, ["name quorate-", Owner, "\ncluster 00000000000000aa\n"
                                    | [["member 1 2 quorate-", Name, " -\n"] || Name <- Members]]),
        ok = call(Node, quorate_data_dir, prepare, [Dir, 'quorate-shop1@127.0.0.1'])
    end,
    Others = [lists:concat([app, N, "@127.0.0.1"]) || N <- [1, 2, 3]],
    ok = call(Node, logger, set_primary_config, [level, none]),
    [Leave(Owner, Others) || Owner <- Others],
    ok = call(Node, logger, set_primary_config, [level, notice]),
    Leave(hd(Others), Others),
    %% This member is between two starts, since its cluster merges into another cluster.
    Joining = filename:join([filename:dirname(Dir), "app4@127.0.0.1", "joining"]),
    ok = filelib:ensure_dir(Joining),
    ok = file:write_file(Joining, ""),
    Leave("app4@127.0.0.1", ["app4@127.0.0.1"]),
    Leave("shop1@127.0.0.9", ["shop1@127.0.0.9" | Others]),
    ok = await_log(Config, Node, "shop1@127.0.0.9 --rename quorate-shop1@127.0.0.1 --cluster 0+aa"),
    ?assertEqual(nomatch, re:run(ct_fleet:log(?config(context, Config), Node), "app[1234]@")).

%% The directory is older than both projects, as after an upgrade. Mix is only pretended.
projects_keep_their_states_apart(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Run = fun(Project, Settings) ->
        ok = quorate_ct:end_all(Context),
        Node = ct_nodes:boot(Context, "dev"),
        ok = filelib:ensure_path(filename:join(Work, Project)),
        ok = call(Node, file, set_cwd, [filename:join(Work, Project)]),
        Project =:= "none" orelse quorate_ct:on(Node, fun() ->
            register('Elixir.Mix.State', spawn(timer, sleep, [infinity]))
        end),
        ct_nodes:run_application(Node, Settings)
    end,
    lists:foreach(fun(Settings) ->
        {Id, _} = Box = ct_nodes:create(Run("none", Settings), box),
        ok = ct_nodes:kept(Run("shop", Settings), Box),
        Blog = Run("blog", Settings),
        Post = ct_nodes:create(Blog, post),
        ?assertEqual({error, not_found}, call(Blog, quorate, sandbox, [Id])),
        ok = ct_nodes:kept(Run("shop", Settings), Box),
        ok = ct_nodes:kept(Run("blog", Settings), Post)
    end, [[], [{member, local}]]).

%% The test follows the advice of the node, and then the manual.
all_nodes_are_renamed(Config) ->
    Context = ?config(context, Config),
    Old = ct_fleet:form(Context, ["a", "b", "c"], [{on_stop, stay}, {cluster_size, 3}]),
    Box = ct_nodes:create(hd(Old), box),
    Dirs = [call(Node, quorate_data_dir, default, [Name]) || #{node := Name} = Node <- Old],
    [ok = quorate_ct:kill_node(Context, Node) || Node <- Old],
    true = await(stopped, fun() -> not lists:any(fun quorate_data_dir:is_in_use/1, Dirs) end),

    A = boot(Config, "a", ?ELSEWHERE),
    _ = call(A, application, load, [quorate]),
    ok = call(A, application, set_env, [quorate, data_dir, hd(Dirs)]),
    {error, {quorate, {Text, _}}} = call(A, application, ensure_all_started, [quorate]),
    {match, [Command]} = re:run(Text, "`quorate (recover apply .*)`", [{capture, [1], list}]),
    ["recover", "apply", Own | Flags] = string:lexemes(Command, " "),
    ?assertEqual(hd(Dirs), Own),
    %% Only the newest directory is accepted as the first.
    {value, Newest} = lists:search(fun(Dir) ->
        Args = ["recover", "apply", Dir | Dirs -- [Dir]] ++ Flags,
        {Status, _, Errors} = quorate_ct:run(Context, quorate, Args),
        ?assert(Status =:= 0 orelse string:find(Errors, "lacks entries") =/= nomatch, Errors),
        Status =:= 0
    end, Dirs),

    _ = ct_nodes:run_application(A, [{data_dir, Newest}, {cluster_size, 3}]),
    ok = ct_nodes:kept(A, Box),
    Joins = [{found, false}, {cluster_size, 3}],
    New = [A | [ct_nodes:run_application(boot(Config, Name, ?ELSEWHERE), Joins)
                || Name <- ["b", "c"]]],
    ok = ct_nodes:connect(New),
    true = ct_nodes:await_one(New),
    [ok = ct_fleet:await_members(Node, New, []) || Node <- New],
    ct_nodes:kept(lists:last(New), Box).

commands_without_a_member(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Script = "File.cd!(hd(System.argv())); Mix.start(); defmodule Shop do use Mix.Project; "
             "def project, do: [app: :shop, version: ~s(1.0.0)] end; "
             "Mix.Tasks.Quorate.run([~s(sandboxes)])",
    Ebin = filename:dirname(filename:absname(code:which(quorate))),
    {_, _, Advice} = quorate_ct:run(Context, os:find_executable("elixir"),
                                    ["-pa", Ebin, "-e", Script, "--", Work]),
    ?assertMatch({match, _}, re:run(Advice, "local mode.*Quorate.sandboxes"), Advice),
    {69, _, Errors} = ct_fleet:cli(Context, #{node => 'shop@127.0.0.1'}, ["status"]),
    ?assertMatch({match, _}, re:run(Errors, "application on the node shop@127.0.0.1"), Errors).

%% Internals

read(Settings, Defaults) ->
    quorate_app_settings:read(Settings, 'a@h',
                              Defaults#{data_dir => fun(_) -> "d" end, owner => fun(_) -> none end,
                                        host => fun(_) -> "127.0.0.1" end}).

%% The node logs into the file that its member writes to.
boot(Config, Name, Options) ->
    Node = ct_nodes:boot(?config(context, Config), Name, Options),
    ok = call(Node, logger, set_primary_config, [level, notice]),
    ok = call(Node, logger, remove_handler, [default]),
    ok = call(Node, logger, add_handler,
              [default, logger_std_h, #{config => #{type => standard_error}}]),
    Node.

await_log(Config, Node, Pattern) -> ct_fleet:await_log(?config(context, Config), Node, Pattern).
