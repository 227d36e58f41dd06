%% SPDX-License-Identifier: Apache-2.0
%% A single node gives new servers their options for jobs in advance, and still merges into a
%% cluster of an earlier release that doesn't know these options.
-module(merge_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 200}}].

all() ->
    [into_version_6, into_version_3].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

into_version_6(Config) ->
    Node = single_node(Config),
    ?assertEqual({ok, 1}, call(Node, 2, {job, #{on_failure => keep}})),
    ?assertEqual({ok, 1}, call(Node, 3, add)),
    ?assertEqual([job_options, job_states, outbox, timers], options(Node, 3)),
    ok = merge(Node, "0.6.0", Config),
    ?assertEqual([{ok, 2}, {ok, 2}, {ok, 2}], [call(Node, Key, add) || Key <- [1, 2, 3]]),
    ?assertEqual([job_options, outbox, timers], options(Node, 3)).

%% That version has no chains, so the state arrives as a plain value.
into_version_3(Config) ->
    Node = single_node(Config),
    ok = merge(Node, "0.3", Config),
    true = quorate_ct:await(answer, fun() -> call(Node, 1, get) =:= {ok, 1} end, ?WAIT_MS).

single_node(Config) ->
    Node = start("new", #{}, Config),
    IsKnown = fun() -> quorate_ct:call(Node, quorate_node_table, has_long_chains, []) end,
    true = quorate_ct:await(version, IsKnown),
    ?assertEqual({ok, 1}, call(Node, 1, add)),
    ?assertEqual([job_options, outbox, timers], options(Node, 1)),
    Node.

%% A cluster with several voters is always the target.
merge(Node, Release, Config) ->
    Ebin = upgrade_release:path(Release, "ebin"),
    Old = [start(Name, #{ebin => Ebin}, Config) || Name <- ["anna", "bert", "cleo"]],
    ok = ct_nodes:connect(Old),
    true = ct_nodes:await_one(Old, ?WAIT_MS),
    true = quorate_ct:await(voters, fun() ->
        maps:get(failure_tolerance, quorate_ct:call(hd(Old), quorate, status, [])) =:= 1
    end, ?WAIT_MS),
    ok = ct_nodes:connect(Old ++ [Node]),
    true = ct_nodes:await_one(Old ++ [Node], ?WAIT_MS),
    ok.

start(Name, Options, Config) ->
    ct_nodes:run_application(ct_nodes:boot(?config(context, Config), Name, Options), []).

call(Node, Key, Request) ->
    quorate_ct:call(Node, quorate_server, call, [{?MODULE, Key}, Request, ?WAIT_MS div 2]).

options(Node, Key) ->
    Id = quorate_ct:call(Node, quorate_server, id, [{?MODULE, Key}]),
    {ok, _, Options} = quorate_ct:call(Node, quorate_chain_store, read, [Id, 0, ?WAIT_MS]),
    [Option || Option <- [job_options, job_states, outbox, timers], is_map_key(Option, Options)].

%% The server

init(_) -> {ok, 0}.

handle_call(get, _, Count) -> {reply, Count, Count};
handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call({job, Options}, From, _) -> {noreply, From, [{job, j, {erlang, abs, [1]}, Options}]}.

handle_async(j, {ok, Count}, From) -> {noreply, Count, [{reply, From, Count}]}.
