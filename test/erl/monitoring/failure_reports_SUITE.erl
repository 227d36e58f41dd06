%% SPDX-License-Identifier: Apache-2.0
%% What can be seen of a cluster when something is wrong with it: failures are told, and
%% what is not current has an age.
-module(failure_reports_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

%% After that a row is worth a look (SILENT_MS_MIN).
-define(SILENT_MS, 2000).

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [a_start_is_quiet, a_failed_sandbox_is_told, any_reason_has_room,
     what_is_not_current_has_an_age].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(visible), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:workers(ct_cluster:names(Case, 1), #{}, [?MODULE, ct_counter], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% None of the members was there when the first one started.
a_start_is_quiet(Config) ->
    Context = ?config(context, Config),
    [?assertEqual([], [Line || Line <- string:split(quorate_ct:log_of(Context, M), "\n", all),
                               string:find(Line, "level=warn") =/= nomatch])
     || M <- ?config(members, Config)],
    %% What continues is told.
    [First, Second | _] = ?config(members, Config),
    ok = quorate_ct:kill_member(Context, Second),
    ok = logged(Context, First, <<"event=partition ">>),
    _ = quorate_ct:start_member(Context, Second),
    ok = logged(Context, First, <<"event=partition_healed ">>).

logged(Context, M, Event) ->
    true = quorate_ct:await(Event, fun() ->
        binary:match(quorate_ct:log_of(Context, M), Event) =/= nomatch
    end),
    ok.

%% On its worker and by the leader; and what was too long for the log can be read.
a_failed_sandbox_is_told(Config) ->
    Context = #{work := Work} = ?config(context, Config),
    Client = ?config(client, Config),
    Members = [First | _] = ?config(members, Config),
    [W] = ?config(workers, Config),
    Log = filename:join(Work, "worker.warnings"),
    ok = quorate_ct:call(W, logger, set_primary_config, [level, warning]),
    ok = quorate_ct:call(W, logger, add_handler, [log, logger_std_h, #{config => #{file => Log}}]),
    {error, {start_failed, Reason}} =
        quorate_ct:call(W, quorate, create_sandbox,
                        ["a \"b", {?MODULE, start_in_vain, []}, #{timeout => 30000}]),
    ?assertMatch({match, _}, re:run(Reason, "badmatch.*failure_reports_SUITE.*start_in_vain")),
    #{node := Worker} = W,
    Told = [Line || M <- Members, Line <- string:split(quorate_ct:log_of(Context, M), "\n", all),
                    string:find(Line, "id=\"a ?b\"") =/= nomatch,
                    string:find(Line, atom_to_list(Worker)) =/= nomatch],
    ?assertMatch([_, _, _, _, _], Told),
    ?assertNotEqual(nomatch, string:find(lists:last(Told), "level=error event=sandbox_failed ")),
    [?assertNotEqual(nomatch, string:find(Line, "level=warn event=sandbox_start_failed "))
     || Line <- lists:droplast(Told)],
    ok = quorate_ct:call(W, logger_std_h, filesync, [log]),
    {ok, Here} = file:read_file(Log),
    ?assertMatch({match, [_, _, _, _, _]},
                 re:run(Here, "quorate: sandbox a \"b, epoch \\d+, failed here: .*badmatch",
                        [global])),
    ?assertMatch(#{sandboxes := 1, sandboxes_failed := 1},
                 quorate_ct:ask(Client, First, {quorate, status}, [])),
    ok = quorate_ct:call(W, quorate, stop_sandbox, ["a \"b"]),
    ?assertMatch(#{sandboxes := 0, sandboxes_failed := 0},
                 quorate_ct:ask(Client, First, {quorate, status}, [])).

start_in_vain(_) ->
    error({badmatch, lists:seq(1, 100000)}).

any_reason_has_room(_) ->
    [begin
         Short = quorate_reason:short(Reason),
         ?assert(byte_size(term_to_binary(Short)) =< 1024),
         ?assert(byte_size(Short) > 100)
     end || Reason <- [binary:copy(<<"x">>, 2000), binary:copy(<<"\x{1f600}"/utf8>>, 2000),
                       lists:duplicate(300, $\x{1f600}), lists:seq(1, 100000),
                       {error, badarg, [{m, f, [binary:copy(<<0>>, 1000000)], []}]}]],
    ?assertEqual(noproc, quorate_reason:short(noproc)).

what_is_not_current_has_an_age(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    [W] = ?config(workers, Config),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox, [old, ct_counter:spec()]),
    {_, [Asked, Other]} = quorate_ct:leader(Client, Members),
    Silences = fun(Function) ->
        [Ms || #{silent_ms := Ms} <- quorate_ct:ask(Client, Asked, {quorate, Function}, [])]
    end,
    [true = quorate_ct:await({current, Rows}, fun() ->
         length([Ms || Ms <- Silences(Rows), Ms < ?SILENT_MS]) =:= Count
     end) || {Rows, Count} <- [{members, 3}, {workers, 1}, {sandboxes, 1}]],
    %% A frozen member has its links for 15 s.
    Frozen = quorate_ct:os_pid(Context, name(Other)),
    ok = quorate_ct:signal(Frozen, "STOP"),
    true = quorate_ct:await(silent_member, fun() ->
        lists:any(fun(Ms) -> is_integer(Ms) andalso Ms >= ?SILENT_MS end, Silences(members))
    end),
    ?assertMatch(#{up := true}, row(Client, Asked, Other)),
    ?assertMatch({match, _},
                 re:run(table(Context, Asked, "members"), name(Other) ++ ".* \\d+ s\n")),
    %% Without a majority nobody takes the sandbox from a worker that is gone.
    [quorate_ct:kill_member(Context, M) || M <- Members -- [Asked]],
    ok = quorate_ct:kill_node(Context, W),
    true = quorate_ct:await(silent_worker, fun() ->
        %% Workers of earlier cases have no lease.
        Known = [Ms || Ms <- Silences(workers) ++ Silences(sandboxes), is_integer(Ms)],
        length(Known) =:= 2 andalso lists:min(Known) >= ?SILENT_MS
    end),
    [?assertMatch({match, _}, re:run(table(Context, Asked, Command), " \\d+ s( |\n)"))
     || Command <- ["workers", "sandboxes"]],
    {ok, #{silent_ms := Ms, consistency := local}} =
        quorate_ct:ask(Client, Asked, {quorate, sandbox}, [old, #{consistency => local}]),
    ?assert(Ms >= ?SILENT_MS).

row(Client, Asked, #{node := Node}) ->
    [Row] = [Row || #{name := N} = Row <- quorate_ct:ask(Client, Asked, {quorate, members}, []),
                    N =:= Node],
    Row.

name(#{node := Node}) ->
    hd(string:split(atom_to_list(Node), "@")).

table(#{work := Work} = Context, #{node := Node, port := Port}, Command) ->
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    {0, Text, _} = quorate_ct:run(Context, quorate, [Command, "--target", Target, "--cookie-file",
                                                     filename:join(Work, "cookie")]),
    Text.
