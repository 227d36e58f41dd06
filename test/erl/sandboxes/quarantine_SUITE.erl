%% SPDX-License-Identifier: Apache-2.0
%% The trial of a quarantined sandbox, on real nodes. The unit tests have its rules.
-module(quarantine_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096}).
-define(ID, <<"suspect">>).
-define(QUARANTINED, {failed, quarantined}).

suite() ->
    [{timetrap, {seconds, 240}}].

all() ->
    [a_false_quarantine_ends, poison_costs_one_more_node].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(trial),
                     ["--quarantine-trial-after-ms", "200", "--rebalance", "none"], Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, ask({quorate, status}, [], Config)),
    ct_cluster:workers(ct_cluster:names(Case, 2), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

a_false_quarantine_ends(Config) ->
    {File, [W | _]} = quarantine(harmless, Config),
    ok = file:delete(File),
    allow_trials(Config),
    quorate_ct:await(its_state, fun() ->
        quorate_ct:call(W, quorate, call, [?ID, get]) =:= {ok, 13}
    end),
    quorate_ct:await(healthy, fun() -> details(Config) =:= [] end).

poison_costs_one_more_node(Config) ->
    {File, Workers} = quarantine(poison, Config),
    Before = filelib:file_size(File),
    allow_trials(Config),
    HasFailed = fun(Status) ->
        Status =:= ?QUARANTINED
            andalso [Detail || Detail <- details(Config),
                               string:find(Detail, "the last in its trial") =/= nomatch] =/= []
    end,
    _ = ct_node_killer:replace_until(HasFailed, ?ID, Workers, ?CAPACITY, Config),
    ?assertEqual(Before + 1, filelib:file_size(File)).

%% Helpers

%% The state with one replica holds the trial back. It sleeps, so that it is no suspect.
quarantine(Name, Config) ->
    [W | _] = Workers = ?config(workers, Config),
    File = filename:join(maps:get(work, ?config(context, Config)), Name),
    Call = fun(Function, Args) -> quorate_ct:call(W, quorate, Function, Args) end,
    {ok, _} = Call(create_sandbox, [<<"single">>, ct_counter:spec(),
                                    #{rf => 1, checkpoint => #{}}]),
    ok = Call(sleep, [<<"single">>]),
    {ok, #{epoch := Epoch}} = Call(create_sandbox, [?ID, {ct_node_killer, start, [File]}]),
    {ok, _} = Call(replicate_state, [?ID, Epoch, 13]),
    ok = file:write_file(File, <<>>),
    {File, ct_node_killer:replace_until(fun(Status) -> Status =:= ?QUARANTINED end, ?ID, Workers,
                                   ?CAPACITY, Config)}.

allow_trials(Config) ->
    ok = ask({quorate, stop_sandbox}, [<<"single">>], Config).

details(Config) ->
    #{findings := Findings} = ask({health_checker, perform_health_check}, [], Config),
    [Detail || #{name := sandbox_quarantined, detail := Detail} <- Findings].

ask(Function, Args, Config) ->
    quorate_ct:ask(?config(client, Config), hd(?config(members, Config)), Function, Args).
