%% SPDX-License-Identifier: Apache-2.0
%% The spans of servers, for handlers of `telemetry' and for an application's OpenTelemetry SDK.
%% This module is also the server.
-module(server_telemetry_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [a_call_its_callbacks_and_its_write, exceptions_and_errors, timers, tasks, jobs, steps,
     every_kind_of_write, handlers_are_noticed_at_once, the_sdk_gets_a_complete_tree].

init_per_suite(Config) ->
    Context = quorate_ct:start(server_telemetry),
    Collector = ct_alert_receiver:start(),
    Export = ["--trace-export-url", ct_alert_receiver:url(Collector, "")],
    [Member] = quorate_ct:members(Context, ["q1"], Export),
    Node = quorate_ct:node(Context, "w1"),
    ok = quorate_ct:on(Node, fun() -> ok = ct_otel:install(), ct_telemetry_table:install() end),
    Member = quorate_ct:await_leader(Node, [Member]),
    _ = quorate_ct:await_worker(Node, Member, quorate_ct:attach(Node, [Member], #{})),
    [{context, Context}, {node, Node}, {collector, Collector} | Config].

end_per_suite(Config) ->
    ok = ct_alert_receiver:stop(?config(collector, Config)),
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

a_call_its_callbacks_and_its_write(Config) ->
    attached([quorate, server], Config, fun() ->
        ok = change(7, one, []),
        ?assertMatch({stop, #{operation := call, result := ok, request := _}}, span(call, "7")),
        ?assertMatch({stop, #{callback := init}}, span(callback, "7")),
        ?assertMatch({stop, #{callback := handle_call}}, span(callback, "7")),
        ?assertMatch({stop, #{size := Size}} when Size > 0, span(write, "7")),
        ok = change(7, one, []), % no write
        {stop, _} = span(call, "7"),
        {stop, _} = span(callback, "7"),
        ?assertEqual({messages, []}, process_info(self(), messages)),
        ok = quorate_server:cast({?MODULE, 7}, two),
        ?assertMatch({stop, #{operation := cast, request := two}}, span(call, "7")),
        ?assertMatch({stop, #{callback := handle_cast}}, span(callback, "7")),
        ok = quorate_server:delete({?MODULE, 7}),
        ?assertMatch({stop, #{operation := delete, result := ok}}, span(call, "7"))
    end).

exceptions_and_errors(Config) ->
    attached([quorate, server], Config, fun() ->
        {error, not_found} = quorate_server:call({?MODULE, "bad"}, get, #{create => false}),
        ?assertMatch({stop, #{result := not_found, error := not_found}}, span(call, "bad")),
        {error, {exception, throw, ball, Stack}} = run("bad", fun() -> throw(ball) end),
        ?assertEqual([?MODULE], lists:usort([Module || {Module, _, _, _} <- Stack])),
        {stop, #{callback := init}} = span(callback, "bad"),
        [?assertMatch({exception, #{kind := throw, reason := ball,
                                    stacktrace := [{?MODULE, _, _, _} | _]}}, span(Name, "bad"))
         || Name <- [call, callback]],
        {error, {not_saved, _}} = change("bad", unsavable, []),
        ?assertMatch({exception, #{kind := error, reason := unsavable}}, span(write, "bad")),
        ?assertMatch({stop, #{result := not_saved}}, span(call, "bad")),
        {error, {not_saved, Why}} = change("bad", x, [{timer, t, {in, 9999}, <<0:800000>>}]),
        ?assertMatch({exception, #{reason := {not_saved, Why}}}, span(write, "bad"))
    end).

timers(Config) ->
    attached([quorate, server, timer], Config, fun() ->
        ok = change("timed", 1, [{timer, good, {in, 0}, ok}]),
        ?assertMatch({stop, #{name := good}}, span(timer, "timed")),
        ok = change("timed", 1, [{timer, bad, {in, 0}, raise}]),
        ?assertMatch({exception, #{name := bad, reason := function_clause}}, span(timer, "timed")),
        ok = quorate_server:delete({?MODULE, "timed"})
    end).

tasks(Config) ->
    attached([quorate, server, task], Config, fun() ->
        ok = change("task", 1, [{async, good, fun() -> ok end}]),
        ?assertMatch({stop, #{name := good}}, span(task, "task")),
        ok = change("task", 1, [{async, bad, fun() -> exit(no) end}]),
        ?assertMatch({exception, #{name := bad, kind := exit, reason := no}}, span(task, "task"))
    end).

jobs(Config) ->
    attached([quorate, server, job], Config, fun() ->
        ok = change("job", 1, [{job, mail, {?MODULE, second_attempt, []}}]),
        {exception, #{id := Id} = First} = span(job, "job"),
        ?assertMatch(#{name := mail, attempt := 1, reason := {badmatch, #{id := Id}}}, First),
        ?assertMatch({stop, #{name := mail, attempt := 2, id := Id}}, span(job, "job")),
        ok = change("job", 2, [{job, waits, {quorate_server, await, [signal]}}]),
        ?assertMatch({stop, #{name := waits}}, span(job, "job")),
        ok = change("job", 3, [{cancel_task, waits}])
    end).

second_attempt() -> #{attempt := 2} = quorate_server:job().

%% Also in a process of the job. A saved step has no span in a later run.
steps(Config) ->
    attached([quorate, server, step], Config, fun() ->
        ok = change("steps", 1, [{job, order, {?MODULE, three_steps, []}}]),
        ?assertMatch({stop, #{name := a, job := order, run := 1, id := _}}, span(step, "steps")),
        ?assertMatch({stop, #{name := b, run := 1}}, span(step, "steps")),
        ?assertMatch({exception, #{name := b, run := 2, reason := no}}, span(step, "steps")),
        ?assertMatch({stop, #{name := c, run := 2}}, span(step, "steps"))
    end).

three_steps() ->
    #{run := Run} = quorate_server:job(),
    ok = quorate_server:step(a, fun() -> ok end),
    Second = fun() when Run =:= 1 -> quorate_server:snooze(0); () -> exit(no) end,
    try quorate_server:step(b, Second, #{save_error => true}) catch exit:no -> ok end,
    {_, Ref} = spawn_opt(fun() -> quorate_server:step(c, fun() -> ok end) end, [link, monitor]),
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% Chains: a first state, a large state, a patch, only a timer; and a sandbox with a history.
every_kind_of_write(Config) ->
    attached([quorate, state], Config, fun() ->
        Written = fun(Id) ->
            {ok, _, {Epoch, _} = Version} = quorate:recover_state(Id),
            receive
                {[_, _, written], #{duration := _}, #{id := Id, version := Version} = Metadata} ->
                    ?assertEqual(#{id => Id, epoch => Epoch, version => Version}, Metadata)
            after 20000 -> error({no_event, Id, Version})
            end
        end,
        Big = <<0:200000>>,
        [begin
             ok = change("writes", State, Actions),
             Written(quorate_server:id({?MODULE, "writes"}))
         end || {State, Actions} <- [{1, []}, {{2, Big}, []}, {{3, Big}, []},
                                     {{3, Big}, [{timer, t, {in, 3600000}, ok}]}]],
        {ok, #{pid := Pid}} = quorate:create_sandbox(kept, ct_counter:spec(), #{history => #{}}),
        {ok, 1} = ct_counter:add(Pid),
        Written(<<"kept">>)
    end).

%% Also after a restart of the library. Other handlers cost servers nothing.
handlers_are_noticed_at_once(Config) ->
    attached([other], Config, fun() ->
        Check = fun() ->
            true = await(no_handlers, fun() -> not quorate_telemetry_handlers:any() end),
            ok = ct_telemetry_table:attach([quorate, server, call]),
            ?assert(quorate_telemetry_handlers:any()),
            ok = change("noticed", 1, []),
            {stop, _} = span(call, "noticed"),
            ok = ct_telemetry_table:detach(self())
        end,
        Check(),
        Check(),
        ok = gen_server:stop(telemetry_handler_table),
        true = await(unknown, fun quorate_telemetry_handlers:any/0),
        ok = ct_telemetry_table:start(),
        Check()
    end).

the_sdk_gets_a_complete_tree(Config) ->
    Spans = quorate_ct:on(?config(node, Config), fun() ->
        ok = ct_otel:install_sdk(),
        Task = {async, t, fun() -> ct_otel:span(<<"http">>, fun() -> ok end) end},
        Query = fun() -> ct_otel:span(<<"query">>, fun() -> {reply, ok, 1, [Task]} end) end,
        ct_otel:span(<<"request">>, fun() ->
            {ok, ok} = run("tree", Query),
            {error, _} = run("tree", fun() -> error(secret) end)
        end),
        await(task, fun() ->
            Ended = ct_otel:exported(),
            paths(<<"handle_async">>, Ended) =/= [] andalso {true, ct_otel:exported()}
        end)
    end),
    ?assertEqual([<<"request">>], lists:usort([hd(path(Span, Spans)) || Span <- Spans])),
    ?assertEqual([[<<"request">>, <<"call">>, <<"handle_call">>, <<"query">>]],
                 paths(<<"query">>, Spans)),
    ?assertMatch([[_, <<"call">>, <<"async">> | _]], paths(<<"http">>, Spans)),
    ?assertMatch([[_, <<"call">>, <<"save">>, _] | _], paths(<<"write_chain">>, Spans)),
    ?assertEqual([<<"call">>, <<"handle_call">>],
                 lists:sort([Name || #{name := Name, error := <<"exception">>} <- Spans])),
    %% The member exports its own spans below these, and none of these again.
    Has = fun(Text) ->
        Requests = ct_alert_receiver:requests(?config(collector, Config), "/v1/traces"),
        string:find(iolist_to_binary(Requests), iolist_to_binary(Text)) =/= nomatch
    end,
    Field = fun(Key, Id) -> io_lib:format("\"~s\":\"~16.16.0b\"", [Key, Id]) end,
    [Write | _] = [Id || #{name := <<"write_chain">>, id := Id} <- Spans],
    [true = await(Marker, fun() ->
         ok = quorate_ct:call(?config(node, Config), quorate_tracing, trace_operation,
                              [last, Marker, #{}]),
         Has(atom_to_list(Marker)) andalso Has(Field(parentSpanId, Write))
     end) || Marker <- [first_marker, second_marker]],
    ?assertEqual([], [Span || #{id := Id} = Span <- Spans, Has(Field(spanId, Id))]).

%% Helpers

attached(Prefix, Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        ok = ct_telemetry_table:attach(Prefix),
        try Fun(), ok after ct_telemetry_table:detach(self()) end
    end).

run(Key, Fun) -> quorate_server:call({?MODULE, Key}, Fun, 30000).

change(Key, State, Actions) ->
    case run(Key, fun() -> {reply, ok, State, Actions} end) of
        {ok, ok} -> ok;
        Error -> Error
    end.

%% Returns the end of the next span, which must follow the conventions of telemetry:span/3.
span(Name, Text) ->
    Key = list_to_binary(Text),
    receive
        {[quorate, server, Name, start], #{system_time := _, monotonic_time := Began},
         #{module := ?MODULE, key := Key, telemetry_span_context := Ref} = First} ->
            receive
                {[quorate, server, Name, End], #{duration := Took, monotonic_time := Now},
                 #{telemetry_span_context := Ref} = Last} ->
                    ?assertEqual({Now - Began, First}, {Took, maps:with(maps:keys(First), Last)}),
                    {End, Last}
            end
    after 20000 -> error({no_span, Name, Key})
    end.

paths(Name, Spans) -> [path(Span, Spans) || #{name := Each} = Span <- Spans, Each =:= Name].

path(#{name := Name, parent := none}, _) ->
    [Name];
path(#{name := Name, parent := Parent}, Spans) ->
    hd([path(Span, Spans) || #{id := Id} = Span <- Spans, Id =:= Parent] ++ [[missing]]) ++ [Name].

%% The server

init(_) -> {ok, 0}.

handle_call(Fun, _, _) -> Fun().

handle_cast(State, _) -> {noreply, State}.

handle_timer(_, ok, State) -> {noreply, State}.

handle_async(_, _, State) -> {noreply, State}.

save(unsavable) -> error(unsavable);
save(State) -> State.

load(_, State) -> State.
