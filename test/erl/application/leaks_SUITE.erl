%% SPDX-License-Identifier: Apache-2.0
%% What ordinary use must not leave behind on a node. Before 25.3, OTP never frees an alias that is
%% active when its process exits (OTP-18496). test/chaos/soak looks for all other growth.
-module(leaks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(LIVES, 48).
%% Long-lived processes hold some, such as the monitors of routes to the accounts.
-define(MORE_MAX, 8).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [churn_leaves_nothing, calls_that_time_out_leave_no_alias, the_start_names_a_leaking_otp].

init_per_suite(Config) ->
    Context = quorate_ct:start(leaks),
    Nodes = [ct_nodes:run_application(ct_nodes:boot(Context, Name, #{args => ["+Muatags", "true"]}),
                                      []) || Name <- ["a", "b"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    _ = [ok = quorate_ct:call(Node, ct_churn, prepare, []) || Node <- Nodes],
    [{context, Context}, {nodes, Nodes} | Config].

end_per_suite(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

churn_leaves_nothing(Config) ->
    [Node | _] = Nodes = ?config(nodes, Config),
    Live = fun(Kind, Count) ->
        _ = [ok = quorate_ct:call(Node, ct_churn, life, [Kind, erlang:unique_integer([positive])])
             || _ <- lists:seq(1, Count)],
        ok
    end,
    [begin
         ok = Live(Kind, ?LIVES div 3),
         leaves_no_alias(Kind, Nodes, fun() -> Live(Kind, ?LIVES) end)
     end || Kind <- ct_churn:kinds()],
    %% Each server has been deleted, or falls asleep.
    ?awaitMatch([[], []], [quorate_ct:call(Each, quorate_server_table, uses, []) || Each <- Nodes]).

%% Each call comes from a new process, and so has a carrier.
calls_that_time_out_leave_no_alias(Config) ->
    [Caller, #{node := Owner}] = Nodes = ?config(nodes, Config),
    Pid = quorate_ct:on(Caller, fun() ->
        {ok, _} = quorate:create_sandbox(<<"slow">>, ct_counter:spec(), #{timeout => 30000}),
        {ok, #{pid := Moved}} = quorate:move_sandbox(<<"slow">>, Owner, #{timeout => 30000}),
        ok = sys:suspend(Moved),
        Moved
    end),
    leaves_no_alias(timeouts, Nodes, fun() ->
        quorate_ct:on(Caller, fun() ->
            Answers = [erpc:call(node(), quorate, call, [<<"slow">>, get, 50], 30000)
                       || _ <- lists:seq(1, ?LIVES)],
            ?assertEqual([{error, timeout}], lists:usort(Answers)),
            sys:resume(Pid)
        end)
    end).

the_start_names_a_leaking_otp(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Node = ct_nodes:boot(Context, "logging"),
    File = filename:join(Work, "warnings"),
    ok = quorate_ct:on(Node, fun() ->
        ok = logger:set_primary_config(level, warning),
        logger:add_handler(file, logger_std_h, #{config => #{file => File}})
    end),
    _ = ct_nodes:run_application(Node, []),
    ok = quorate_ct:call(Node, logger_std_h, filesync, [file]),
    {ok, Log} = file:read_file(File),
    {ok, Version} = file:read_file(filename:join([code:root_dir(), "releases",
                                                  erlang:system_info(otp_release), "OTP_VERSION"])),
    ?assertEqual(re:run(Version, "^25\\.[0-2]\\b") =/= nomatch,
                 string:find(Log, "use OTP 25.3 or later") =/= nomatch).

%% Helpers

leaves_no_alias(What, Nodes, Work) ->
    Before = aliases(Nodes),
    ok = Work(),
    true = quorate_ct:await(What, fun() ->
        More = aliases(Nodes) - Before,
        More =< ?MORE_MAX orelse {more_aliases, More}
    end).

aliases(Nodes) -> lists:sum([quorate_ct:call(Node, ct_memory, aliases, []) || Node <- Nodes]).
