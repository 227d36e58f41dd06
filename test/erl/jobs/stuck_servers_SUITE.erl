%% SPDX-License-Identifier: Apache-2.0
%% Callbacks that hang or keep failing, together with restarts, `delete_after' and health. This
%% module is also the server, whose state is the list of its jobs' results, and a log handler.
-module(stuck_servers_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [await/3, finding/2]).

suite() -> [{timetrap, {seconds, 90}}].

all() ->
    [the_only_attempt_survives_its_callback, a_callback_costs_one_attempt_at_most,
     delete_after_waits_for_a_result, delete_after_logs_unfinished_jobs, a_hang_is_reported,
     findings_outlive_their_node, failed_jobs_hide_no_finding].

init_per_suite(Config) ->
    Context = quorate_ct:start(stuck),
    Node = ct_nodes:run_application(quorate_ct:node(Context, "a"),
                                    [{settings, #{sleeping_max => 0}}]),
    [{context, Context}, {node, Node} | Config].

end_per_suite(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

the_only_attempt_survives_its_callback(Config) -> on_node(#{}, Config, fun() ->
    act("only", [job(#{max_attempts => 1})]),
    Hanging = callback({ok, 1}),
    ?assertMatch({ok, #{jobs := [#{status := finished}]}},
                 quorate_server:jobs({?MODULE, "only"})),
    exit(Hanging, kill),
    callback({ok, 1}) ! go,
    ?awaitMatch({ok, [{ok, 1}]}, quorate_server:peek({?MODULE, "only"}))
end).

a_callback_costs_one_attempt_at_most(Config) -> on_node(#{}, Config, fun() ->
    act("twice", [job(#{})]),
    exit(callback({ok, 1}), kill),
    exit(callback({ok, 2}), kill),
    callback({ok, 2}) ! go,
    ?awaitMatch({ok, [{ok, 2}]}, quorate_server:peek({?MODULE, "twice"}))
end).

%% The pauses between the callbacks add up to more than `delete_after'.
delete_after_waits_for_a_result(Config) -> on_node(#{delete_after => 1400}, Config, fun() ->
    act("kept", [job(#{})]),
    _ = [callback({ok, 1}) ! Answer || Answer <- [raise, raise, go]],
    ?awaitMatch({error, not_found}, quorate_server:peek({?MODULE, "kept"}))
end).

delete_after_logs_unfinished_jobs(Config) -> on_node(#{delete_after => 300,
                                                       delete_waits_for => nothing},
                                                     Config, fun() ->
    act("dropped", [job(#{limit => unknown})]),
    await_log("dropped.* with the unfinished jobs \\[j\\]"),
    ?awaitMatch({error, not_found}, quorate_server:peek({?MODULE, "dropped"}))
end).

%% The server `slow' is in a callback at each look, but never in the same.
a_hang_is_reported(Config) -> on_node(#{}, Config, fun() ->
    act("hung", [job(#{})]),
    Hanging = callback({ok, 1}),
    _ = [begin
             Slow = ct_server:hold("slow"),
             look(),
             Slow ! go
         end || _ <- [1, 2, 3]],
    await(findings, servers_hung, [finding("no progress", {?MODULE, "hung"})]),
    await_log("hung.* has been busy for over a minute.*handle_async"),
    Hanging ! go,
    ?awaitMatch({ok, [_]}, quorate_server:peek({?MODULE, "hung"})),
    act("hung", []),
    look(),
    await(findings, servers_hung, [])
end).

findings_outlive_their_node(Config) -> on_node(#{history => true}, Config, fun() ->
    act("sender", [{send, {ct_outbox, 1}, poison, #{max_attempts => 1}}]),
    act("held", [job(#{limit => unknown})]),
    {ok, _, Version} = quorate:recover_state(ct_outbox:id({?MODULE, "held"})),
    act("held", [{cancel_task, j}]),
    ok = quorate_server:revert({?MODULE, "held"}, Version),
    Check = fun() ->
        await(findings, work_held, [finding("job", {?MODULE, "held"})]),
        await(findings, work_failing, [finding("message: error: no_good", {?MODULE, "sender"})])
    end,
    Check(),
    _ = [ct_outbox:sleep({?MODULE, Key}) || Key <- ["sender", "held"]],
    ok = application:stop(quorate),
    ok = application:start(quorate),
    Check(),
    ?assertEqual({ok, 1}, quorate_server:discard_work({?MODULE, "held"})),
    ?assertEqual({ok, 1}, quorate_server:discard_work({?MODULE, "sender"}, waiting)),
    ?awaitMatch([], quorate:sandboxes(#{failed_jobs => true}))
end).

%% The servers with failed jobs fill the first page of the marked servers.
failed_jobs_hide_no_finding(Config) -> on_node(#{}, Config, fun() ->
    ok = logger:set_primary_config(level, none),
    Failing = {job, j, {erlang, error, [no_good]}, #{on_failure => keep, max_attempts => 1}},
    _ = [act("failed " ++ integer_to_list(N), [Failing]) || N <- lists:seq(1, 1000)],
    act("last", [{send, {ct_outbox, 1}, poison, #{max_attempts => 1}}]),
    ?awaitMatch(1001, length(quorate:sandboxes(#{failed_jobs => true, limit => 2000}))),
    ct_outbox:sleep({?MODULE, "last"}),
    ok = application:stop(quorate),
    ok = application:start(quorate),
    true = quorate_ct:await(reported, fun() ->
        lists:keymember(ct_outbox:id({?MODULE, "last"}), 1, quorate_server_findings:list(work))
    end, 50000)
end).

%% Helpers

on_node(Options, Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        ok = persistent_term:put(?MODULE, {self(), Options}),
        ok = logger:set_primary_config(level, warning),
        ok = logger:add_handler(?MODULE, ?MODULE, #{}),
        try Fun() after logger:remove_handler(?MODULE) end
    end).

test() -> element(1, persistent_term:get(?MODULE)).

act(Key, Actions) -> {ok, ok} = quorate_server:call({?MODULE, Key}, Actions, 30000).

job(Options) -> {job, j, {?MODULE, run_number, []}, Options}.

%% Returns the server once it is in `handle_async/3', where it waits for `go' or `raise'.
callback(Expected) ->
    receive {callback, Server, Result} -> ?assertEqual(Expected, Result), Server
    after 20000 -> error(no_callback)
    end.

look() ->
    quorate_hang_watch ! look,
    sys:get_state(quorate_hang_watch).

await_log(Pattern) ->
    receive {logged, Text} -> re:run(Text, Pattern, [unicode]) =/= nomatch orelse await_log(Pattern)
    after 20000 -> error({not_logged, Pattern})
    end.

log(Event, _) -> test() ! {logged, logger_formatter:format(Event, #{})}.

%% The server

options() -> element(2, persistent_term:get(?MODULE)).

init(_) -> {ok, new}.

handle_call(Actions, _, new) -> {reply, ok, [], Actions};
handle_call(Actions, _, Results) -> {reply, ok, Results, Actions}.

handle_async(j, Result, Results) ->
    test() ! {callback, self(), Result},
    receive
        go -> {noreply, [Result | Results]};
        raise -> error(no_good)
    end.

run_number() -> map_get(run, quorate_server:job()).
