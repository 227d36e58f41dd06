%% SPDX-License-Identifier: Apache-2.0
%% The log of an embedded member goes through Logger, and normal operation warns of nothing.
-module(member_log_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [problems_go_through_logger, start_join_and_stop_warn_of_nothing].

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
    _ = ct_nodes:run_application(C, []),
    true = ct_nodes:await_one(Nodes, 60000),
    ok = ct_nodes:kept(C, Sandbox),
    ?assertEqual([], [{Name, text(Event)}
                      || #{name := Name} = Node <- Nodes, #{level := Level} = Event <- logged(Node),
                         logger:compare_levels(Level, warning) =/= lt]).

%% Helpers

start(Name, Config) ->
    Node = ct_nodes:boot(?config(context, Config), Name),
    ok = quorate_ct:load(Node, [?MODULE]),
    ok = quorate_ct:call(Node, ?MODULE, collect, []),
    ct_nodes:run_application(Node, [{settings, #{replace_well_ms => 500}}]).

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
