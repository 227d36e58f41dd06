%% SPDX-License-Identifier: Apache-2.0
%% How a node gets into local mode and out of it, and what its directory withstands.
%% single_node_SUITE tests what works there.
-module(local_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("kernel/include/file.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [choice_of_the_mode, locked_and_durable, damaged_files, a_member_takes_over,
     local_mode_stays_if_in_use, an_idle_node_gets_a_name, in_a_supervision_tree,
     other_systems_skip_the_program, production_stays_idle, production_keeps_local_states,
     a_data_home_without_a_home, only_a_missing_home_is_called_so, a_start_names_its_directory,
     a_local_start_says_that_it_has_states, adopt_after_without_a_unit].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

choice_of_the_mode(_) ->
    Choose = fun(Member, HasName, IsLinux, IsDevelopment) ->
                     quorate_mode:choose(Member, #{has_name => HasName, is_linux => IsLinux,
                                                   is_development => IsDevelopment})
             end,
    Both = [true, false],
    ?assertEqual([{local, setting}],
                 lists:usort([Choose(local, N, L, D) || N <- Both, L <- Both, D <- Both])),
    ?assertEqual({local, no_name}, Choose(embedded, false, true, true)),
    ?assertEqual([{local, no_linux}], lists:usort([Choose(embedded, N, false, true) || N <- Both])),
    ?assertEqual([member, member], [Choose(embedded, true, true, D) || D <- Both]),
    %% A release never chooses it.
    ?assertEqual([idle, idle, unsupported],
                 [Choose(embedded, N, L, false) || {N, L} <- [{false, true}, {false, false},
                                                              {true, false}]]),
    ?assertEqual([member, idle], [Choose({existing, [a@b]}, N, false, true) || N <- Both]).

%% The path is too long for a socket address.
locked_and_durable(Config) ->
    Dir = filename:join(work(Config), lists:duplicate(120, $d)),
    Settings = [{member, "local"}, {data_dir, Dir}],
    OfNewCluster = os:system_time(second) bsl 20,
    First = start(Config, "first", Settings),
    [{ok, N} = call(First, 1, {add, N}) || N <- [1, 2]],
    {ok, #{epoch := Epoch}} = quorate_ct:call(First, quorate, sandbox, ["ct_server/1"]),
    ?assert(Epoch > OfNewCluster),
    Second = boot(Config, "second"),
    ?assertMatch({match, _}, re:run(refusal(Second, Settings), "another running node uses .*ddd")),
    quorate_ct:kill_node(?config(context, Config), First),
    _ = ct_nodes:run_application(Second, Settings),
    ?assertEqual({ok, [2, 1]}, call(Second, 1, items)),
    ?assertMatch({ok, #{epoch := Next}} when Next > Epoch,
                 quorate_ct:call(Second, quorate, sandbox, ["ct_server/1"])),
    ?assertMatch([_], filelib:wildcard("local/lock-*", Dir)),
    ?assertEqual({error, unsupported}, quorate_ct:call(Second, quorate, cordon, [nonode@nohost])),
    refuses_isolation(Second).

refuses_isolation(Node) ->
    Spec = {ct_isolated, start_link, []},
    [?assertMatch({error, {badarg, {isolation, {mode, <<"local mode", _/binary>>}}}},
                  quorate_ct:call(Node, Module, Function, Args))
     || {Module, Function, Args}
            <- [{quorate, create_sandbox, [a, Spec, #{isolation => #{}}]},
                {quorate, ensure_sandbox, ["ct_server/1", Spec, #{isolation => #{}}]},
                {quorate, change_sandbox, ["ct_server/1", #{isolation => #{}}]},
                {quorate_server, call, [{ct_isolated_server, 1}, get, 30000]}]],
    ?assertEqual({error, unsupported},
                 quorate_ct:call(Node, quorate, enforce_sandbox_isolation, ["ct_server/1", #{}])),
    ?assertMatch([#{id := <<"ct_server/1">>}], quorate_ct:call(Node, quorate, sandboxes, [])).

%% A damaged file is never taken for an empty state.
damaged_files(Config) ->
    Dir = filename:join(work(Config), "data"),
    Node = start(Config, "node", [{member, local}, {data_dir, Dir}]),
    {ok, 1} = call(Node, 1, {add, a}),
    Damage = fun(Pattern) ->
                     ok = quorate_ct:call(Node, application, stop, [quorate]),
                     [File] = filelib:wildcard(filename:join([Dir, "local", Pattern])),
                     {ok, Bytes} = file:read_file(File),
                     ok = file:write_file(File, binary_part(Bytes, 0, byte_size(Bytes) - 1))
             end,
    Damage("*.state"),
    _ = ct_nodes:run_application(Node, []),
    ?assertEqual({error, {start_failed, {unreadable_state, corrupt}}},
                 quorate_ct:call(Node, quorate, wake, ["ct_server/1", #{timeout => 30000}])),
    ?assertMatch({error, _}, quorate_ct:call(Node, ct_server, call, [1, items, #{timeout => 300}])),
    Damage("*.sandbox"),
    ?assertMatch({match, _}, re:run(refusal(Node, []), "can't read .*sandbox \\(corrupt\\)")).

a_member_takes_over(Config) ->
    Dir = filename:join(work(Config), "data"),
    Node = ct_nodes:run_application(under_mix(boot(Config, "node")), [{data_dir, Dir}]),
    ?assertMatch(#{mode := local}, quorate_ct:call(Node, quorate, status, [])),
    %% The very next call goes to the member.
    ?assertEqual({ok, 1}, with_name(Node, fun() -> ct_server:call(1, {add, a}) end)),
    ?assertMatch([#{role := leader}], quorate_ct:call(Node, quorate, members, [])),
    ?assertEqual([], filelib:wildcard("local/*.sandbox", Dir)).

local_mode_stays_if_in_use(Config) ->
    Node = ct_nodes:run_application(under_mix(boot(Config, "node")), []),
    Log = log(Config, Node),
    {ok, 1} = call(Node, 1, {add, a}),
    Pid = quorate_ct:call(Node, ct_server, pid, [1]),
    ?assertEqual({ok, 2}, with_name(Node, fun() -> ct_server:call(1, {add, b}) end)),
    ?assertEqual(pid_number(Pid), pid_number(quorate_ct:call(Node, ct_server, pid, [1]))),
    ?assertEqual({ok, 1}, call(Node, 2, {add, a})),
    ?assertMatch(#{mode := local}, quorate_ct:call(Node, quorate, status, [])),
    await_line(Log, "warning: .*stays in local mode"),
    %% A second run in the same project starts, too.
    Second = ct_nodes:run_application(under_mix(boot(Config, "second")), []),
    ?assertEqual({error, not_distributed}, call(Second, 1, items)),
    #{node := Other} = ct_nodes:start(?config(context, Config), "other"),
    pong = quorate_ct:call(Node, net_adm, ping, [Other]),
    await_line(Log, "error: .*local mode, and is connected to other@").

an_idle_node_gets_a_name(Config) ->
    Node = start(Config, "node", []),
    ?assertEqual({error, not_distributed}, call(Node, 1, items)),
    ?assertMatch({ok, _}, with_name(Node, fun() -> quorate:register(me, self(), #{}) end)),
    ?assertEqual({ok, 1}, call(Node, 1, {add, a})),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    ?assertEqual({error, no_member}, call(Node, 1, items)).

production_stays_idle(Config) ->
    Dir = filename:join(work(Config), "data"),
    Node = in_production(under_mix(boot(Config, "node"))),
    Log = log(Config, Node),
    _ = ct_nodes:run_application(Node, [{data_dir, Dir}]),
    ?assertEqual({error, not_distributed}, call(Node, 1, {add, a})),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    await_line(Log, "warning: .*MIX_ENV=prod.*has no name; run a release.*set member to local"),
    %% With a name, but from a build without the program.
    Lib = filename:join(work(Config), "quorate"),
    ok = filelib:ensure_path(filename:join(Lib, "priv")),
    ok = file:write_file(filename:join(Lib, "priv/program-missing"), "no compiler"),
    ok = file:make_symlink(filename:dirname(code:which(quorate)), filename:join(Lib, "ebin")),
    true = with_name(Node, fun() ->
        true = os:putenv("PATH", Lib),
        code:replace_path(quorate, filename:join(Lib, "ebin"))
    end),
    ?assertEqual({error, not_distributed}, call(ct_nodes:run_application(Node, []), 1, items)),
    await_line(Log, "warning: .*MIX_ENV=prod.*could not make the member's program"),
    ?assertNot(filelib:is_dir(Dir)),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    ?assertEqual({ok, 1}, call(ct_nodes:run_application(Node, [{member, local}]), 1, {add, a})),
    {ok, #file_info{mode = Mode}} = file:read_file_info(filename:join(Dir, "local")),
    ?assertEqual(8#700, Mode band 8#777).

production_keeps_local_states(Config) ->
    Node = ct_nodes:run_application(under_mix(boot(Config, "node")), []),
    {ok, 1} = call(Node, 1, {add, a}),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    Log = log(Config, Node),
    ?assertEqual({ok, [a]}, call(ct_nodes:run_application(in_production(Node), []), 1, items)),
    await_line(Log, "warning: .*local mode in production.*No other instance sees them").

a_data_home_without_a_home(Config) ->
    Erl = ["env -u HOME XDG_DATA_HOME=", work(Config), " erl -noshell -pa ",
           filename:dirname(code:which(quorate)),
           " -eval 'io:format(\"~0p\", [catch quorate_data_dir:default(a@b)]), halt().'"],
    ?assertEqual("\"" ++ work(Config) ++ "/quorate/a@b\"", os:cmd(Erl)).

only_a_missing_home_is_called_so(Config) ->
    Ask = fun(Environment, Before) ->
        os:cmd(["cd ", work(Config), " && mkdir -p cwd && cd cwd && env ", Environment,
                " erl -noshell -pa ", filename:dirname(code:which(quorate)),
                " -eval 'code:del_path(\".\"), ", Before,
                "io:format(\"~0p\", [quorate_sup:local_place([{member, local}])]), halt().'"])
    end,
    ?assertMatch("{error,\"quorate: HOME is not set" ++ _, Ask("-u HOME -u XDG_DATA_HOME", "")),
    %% The default directory of an unnamed node depends on its working directory.
    ?assertMatch({match, _}, re:run(Ask("HOME=" ++ work(Config), "file:del_dir(\"../cwd\"), "),
                                    "no default data directory.*enoent.*set data_dir")).

%% Outside Mix and rebar3, nodes of the same name get the same directory.
a_start_names_its_directory(Config) ->
    Node = ct_nodes:boot(?config(context, Config), "node"),
    Log = log(Config, Node),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, info]),
    _ = ct_nodes:run_application(Node, []),
    await_line(Log, "info: .*data directory /.*/quorate/node@127.0.0.1, which is new"),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    _ = ct_nodes:run_application(Node, []),
    await_line(Log, "notice: .*data directory /.*/quorate/node@127.0.0.1, which has data from an "
                    "earlier run.*same name.*data_dir").

a_local_start_says_that_it_has_states(Config) ->
    Node = ct_nodes:run_application(under_mix(boot(Config, "node")), []),
    {ok, 1} = call(Node, 1, {add, a}),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    Log = log(Config, Node),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, notice]),
    _ = ct_nodes:run_application(Node, []),
    await_line(Log, "notice: .*are kept in /.*, which has states from an earlier run").

adopt_after_without_a_unit(Config) ->
    Node = ct_nodes:boot(?config(context, Config), "node"),
    Log = log(Config, Node),
    _ = ct_nodes:run_application(Node, [{adopt_after, <<"60">>}]),
    await_line(Log, "warning: .*adopt_after is 60 ms.*\"60s\"").

%% Without `autostart => false'.
in_a_supervision_tree(Config) ->
    Node = ct_nodes:start(?config(context, Config), "node"),
    Start = fun(Settings) ->
                    quorate_ct:call(Node, supervisor, start_child,
                                    [kernel_safe_sup, quorate:child_spec(Settings)])
            end,
    {error, {Text, _}} = Start([{cluster, shop}]),
    ?assertNotEqual(nomatch, string:find(Text, "autostart: false")),
    ?assertEqual({ok, undefined}, Start([])),
    ?assertEqual({ok, 1}, call(Node, 1, {add, a})).

other_systems_skip_the_program(Config) ->
    Work = work(Config),
    Script = filename:join([Work, "packaging", "build.sh"]),
    [ok = filelib:ensure_path(filename:join(Work, Dir)) || Dir <- ["packaging", "priv"]],
    [{ok, _} = file:copy(filename:join(quorate_ct:top(), File), filename:join(Work, File))
     || File <- ["packaging/build.sh", "packaging/target.sh"]],
    ok = file:write_file(filename:join(Work, "uname"), "#!/bin/sh\necho Darwin\n"),
    ok = file:change_mode(filename:join(Work, "uname"), 8#755),
    Output = os:cmd(["QUORATE_PROGRAM= PATH='", Work, "':$PATH bash '", Script,
                     "' dev 2>&1; echo exit $?"]),
    ?assertMatch({match, _}, re:run(Output, "only on Linux.*darwin\n.*local mode.*\nexit 0\n")).

%% Helpers

work(Config) -> maps:get(work, ?config(context, Config)).

boot(Config, Name) ->
    quorate_ct:node(?config(context, Config), Name, #{name => false,
                                                      env => [{"XDG_DATA_HOME", ""}]}).

start(Config, Name, Settings) -> ct_nodes:run_application(boot(Config, Name), Settings).

%% The packages' tests run the real Mix and rebar3.
under_mix(Node) ->
    true = quorate_ct:on(Node, fun() ->
        register('Elixir.Mix.State', spawn(timer, sleep, [infinity]))
    end),
    Node.

in_production(Node) ->
    true = quorate_ct:call(Node, os, putenv, ["MIX_ENV", "prod"]),
    Node.

with_name(Node, Fun) ->
    quorate_ct:on(Node, fun() ->
        {ok, _} = net_kernel:start(['late@127.0.0.1', longnames]),
        Fun()
    end).

call(Node, Key, Request) -> quorate_ct:call(Node, ct_server, call, [Key, Request]).

pid_number(Pid) -> tl(string:lexemes(pid_to_list(Pid), ".")).

refusal(Node, Settings) ->
    _ = quorate_ct:call(Node, application, load, [quorate]),
    ok = quorate_ct:call(Node, application, set_env, [[{quorate, Settings}]]),
    {error, {Text, _}} = quorate_ct:call(Node, application, start, [quorate]),
    Text.

log(Config, Node) ->
    File = filename:join(work(Config), "logger.log"),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, warning]),
    ok = quorate_ct:call(Node, logger, remove_handler, [default]),
    ok = quorate_ct:call(Node, logger, add_handler,
                         [log, logger_std_h, #{config => #{file => File}}]),
    {Node, File}.

await_line({Node, File}, Pattern) ->
    true = quorate_ct:await(Pattern, fun() ->
        ok = quorate_ct:call(Node, logger_std_h, filesync, [log]),
        {ok, Text} = file:read_file(File),
        re:run(Text, Pattern) =/= nomatch
    end).
