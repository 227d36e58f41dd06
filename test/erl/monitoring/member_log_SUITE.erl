%% SPDX-License-Identifier: Apache-2.0
%% The log of an embedded member goes through Logger, and normal operation warns of nothing.
-module(member_log_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [problems_go_through_logger, start_join_and_stop_warn_of_nothing,
     a_wait_for_nodes_begins_with_a_notice, an_exit_to_rejoin_is_no_warning,
     remedies_name_settings].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(member_log)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

problems_go_through_logger(Config) ->
    #{node := Node} = A = start("a", Config),
    Member = ct_nodes:own_member(Node),
    ?assertEqual([], [Event || #{meta := #{quorate_event := Event}} <- logged(A)]),
    Target = ["--target", atom_to_list(Member), "--timeout", "30000"],
    Cookie = filename:join(maps:get(work, ?config(context, Config)), "wrong"),
    {0, _, _} = quorate_ct:run(?config(context, Config), quorate,
                               ["cookie", "new", "--file", Cookie]),
    {69, _, _} = quorate_ct:run(?config(context, Config), quorate,
                                ["status", "--cookie-file", Cookie | Target]),
    ?assertMatch(#{level := warning, meta := #{quorate_member := Member}},
                 await_event(A, <<"handshake_failed">>)),
    #{} = quorate_ct:call(A, quorate, set_log_level, [all, info]),
    ?assertMatch(#{level := notice}, await_event(A, <<"log_level">>)),
    ok = quorate_ct:call(A, application, stop, [quorate]),
    Errors = filename:join(maps:get(work, ?config(context, Config)), "a.log"),
    ?assertEqual({ok, <<>>}, file:read_file(Errors)).

%% Leases are long, so that a loaded machine causes no real problem.
start_join_and_stop_warn_of_nothing(Config) ->
    [A, _, C] = Nodes = [start(Name, Config) || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, 60000),
    true = quorate_ct:await(voters, fun() ->
        Members = quorate_ct:call(A, quorate, members, []),
        is_list(Members) andalso length([x || #{standing := voter} <- Members]) =:= 3
    end, 60000),
    Sandbox = ct_nodes:create(A, kept),
    %% A member logs no partition in its first seconds.
    true = quorate_ct:await(old_enough, fun() ->
        maps:get(uptime_ms, quorate_ct:call(A, quorate, status, [])) > 5000
    end),
    ok = quorate_ct:call(C, application, stop, [quorate]),
    true = quorate_ct:await(missed, fun() ->
        maps:get(members_up, quorate_ct:call(A, quorate, status, [])) =:= 2
    end),
    ?assertMatch(<<"Start the application on that node", _/binary>>,
                 await_advice(A, member_down, "its node is c@127.0.0.1")),
    _ = ct_nodes:run_application(C, []),
    true = ct_nodes:await_one(Nodes, 60000),
    ok = ct_nodes:kept(C, Sandbox),
    %% leaks_SUITE checks on which releases of OTP the start warns.
    ?assertEqual([], [{Name, text(Event)}
                      || #{name := Name} = Node <- Nodes, #{level := Level} = Event <- logged(Node),
                         logger:compare_levels(Level, warning) =/= lt,
                         string:find(text(Event), "OTP-18496") =:= nomatch]).

a_wait_for_nodes_begins_with_a_notice(Config) ->
    Node = ct_nodes:run_application(boot("a", Config),
                                    [{cluster_size, 3}, {settings, #{log_level => info}}]),
    ?assertMatch(#{level := notice}, await_event(Node, <<"members_awaited">>)),
    ?assertMatch(#{level := notice}, await_text(Node, "nothing is created before 3 nodes")).

%% The node writes a line to a member that is just exiting, and so doesn't get its exit status.
an_exit_to_rejoin_is_no_warning(Config) ->
    #{work := Work} = ?config(context, Config),
    Program = filename:join(Work, "member.sh"),
    ok = file:write_file(Program, ["#!/bin/sh\ncd '", Work, "'\n"
                                   "[ -e joining ] && exec cat >/dev/null\n"
                                   "while read -r line && [ \"$line\" != 'worker starting' ]\n"
                                   "do :; done\n"
                                   ": >joining; echo 'ready q@h 1'; exec <&- 2>&-\n"
                                   "while echo; do sleep 0.1; done\n"]),
    ok = file:change_mode(Program, 8#755),
    Node = boot("a", Config),
    Member = #{name => q@h, data_dir => Work, daemon_path => Program, listen => {"127.0.0.1", 0},
               members => [], join => [], tls => none},
    _ = quorate_ct:call(Node, erlang, spawn, [fun() ->
        ok = quorate_node_table:new(),
        ok = quorate_lease_end:new(),
        {ok, _} = quorate_member:start_link(Member),
        timer:sleep(infinity)
    end]),
    ?assertMatch(#{level := notice}, await_text(Node, "the member q@h")).

remedies_name_settings(Config) ->
    Node = boot("a", Config),
    Line = <<"level=error event=start_failed why=\"give --join, or another --data-dir\"">>,
    ok = quorate_ct:call(Node, quorate_member_log, log, [q@h, Line]),
    ?assertMatch(#{level := error}, await_text(Node, "give join, or another data_dir")).

%% Helpers

await_advice(Node, Check, Detail) ->
    quorate_ct:await(Check, fun() ->
        case quorate_ct:call(Node, quorate, perform_health_check, []) of
            #{findings := Findings} ->
                hd([{true, Advice} || #{name := Name, detail := Text, advice := Advice} <- Findings,
                                      Name =:= Check, string:find(Text, Detail) =/= nomatch]
                   ++ [false]);
            {error, _} ->
                false
        end
    end).

await_text(Node, Text) ->
    quorate_ct:await(Text, fun() ->
        hd([{true, Event} || Event <- logged(Node), string:find(text(Event), Text) =/= nomatch]
           ++ [false])
    end).

start(Name, Config) ->
    ct_nodes:run_application(boot(Name, Config), [{settings, #{replace_well_ms => 500}}]).

boot(Name, Config) ->
    Node = ct_nodes:boot(?config(context, Config), Name),
    ok = quorate_ct:load(Node, [?MODULE]),
    ok = quorate_ct:call(Node, ?MODULE, collect, []),
    Node.

collect() ->
    true = os:unsetenv("QUORATE_LOG_TO"),
    ok = logger:set_primary_config(level, notice),
    Self = self(),
    _ = spawn(fun() ->
        Self ! {created, ets:new(?MODULE, [named_table, public, ordered_set])},
        receive after infinity -> ok end
    end),
    receive {created, _} -> logger:add_handler(?MODULE, ?MODULE, #{}) end.

log(Event, _) ->
    ets:insert(?MODULE, {erlang:unique_integer([monotonic]), Event}).

logged(Node) ->
    [Event || {_, Event} <- quorate_ct:call(Node, ets, tab2list, [?MODULE])].

await_event(Node, Name) ->
    quorate_ct:await(Name, fun() ->
        case [Event || #{meta := #{quorate_event := Found}} = Event <- logged(Node),
                       Found =:= Name] of
            [First | _] -> {true, First};
            [] -> false
        end
    end).

text(Event) ->
    unicode:characters_to_binary(logger_formatter:format(Event, #{template => [msg]})).
