%% SPDX-License-Identifier: Apache-2.0
%% Traces in a cluster of three members and two workers, in local mode, and across three hosts.
%% The clocks of the member q3 and of the worker w2 are 100 s ahead. Only w1 has OpenTelemetry.
-module(tracing_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4, on/2]).

-define(LONG, #{timeout => 40000}).
-define(PARENT, <<"00f067aa0ba902b7">>).
-define(AHEAD_US, 100000000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [{group, cluster}, local_mode, failover_across_three_hosts].

groups() ->
    [{cluster, [],
      [a_request_is_one_trace, bare_calls_carry_a_context, malformed_contexts_are_ignored,
       a_server_continues_the_trace, calls_in_one_batch_share_the_write, opentelemetry,
       tracestate_reaches_servers_and_tasks,
       slow_and_failed_requests_are_kept, events_of_all_nodes_are_in_order, bad_events,
       subscribers_get_the_spans_of_all_nodes, a_flood_is_dropped_and_counted,
       the_command_line, a_move_is_a_trace, missing_nodes_are_named]}].

init_per_suite(Config) ->
    [{context, quorate_ct:start(tracing)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_group(cluster, Config) ->
    Context = ?config(context, Config),
    Ahead = ct_clock:ahead(Context, 100),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    [HttpPort] = quorate_ct:free_ports(1),
    Args = ["--trace-slow-ms", "1500ms"],
    Http = ["--http-listen", "127.0.0.1:" ++ integer_to_list(HttpPort)],
    [Q1, Q2, _] = Members =
        [quorate_ct:start_member(In, quorate_ct:member(Context, Name, Voters, Args ++ More))
         || {Name, In, More} <- [{"q1", Context, Http}, {"q2", Context, []}, {"q3", Ahead, []}]],
    [W1, W2] = Nodes = [quorate_ct:node(Context, "w1"), quorate_ct:node(Ahead, "w2")],
    ok = on(W1, fun ct_otel:install/0),
    _ = quorate_ct:await_leader(W1, Members),
    true = await(newest_version, fun() ->
        lists:all(fun(M) -> maps:get(cluster_version, quorate_ct:ask(W1, M, {quorate, status}, []),
                                     0) >= 4
                  end, Members)
    end),
    _ = [quorate_ct:await_worker(W, M, quorate_ct:attach(W, [M], #{}))
         || {W, M} <- [{W1, Q1}, {W2, Q2}]],
    ok = ct_nodes:connect(Nodes),
    [{members, Members}, {workers, Nodes}, {http, HttpPort} | Config].

end_per_group(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Requests

a_request_is_one_trace(Config) ->
    [#{node := W1Node} = W1, _] = ?config(workers, Config),
    [#{node := Q1} | _] = Members = ?config(members, Config),
    Leader = lead(lists:nth(2, Members), Config),
    {Trace, Header} = new_trace(),
    {ok, #{epoch := Epoch, worker := Worker}} =
        call(W1, quorate, create_sandbox,
             [one, ct_counter:spec(), #{traceparent => Header, timeout => 30000}]),
    Spans = spans(W1, Trace),
    Chain = [{<<"create_sandbox">>, W1Node}, {<<"quorate:create_sandbox">>, Q1},
             {<<"forward">>, Q1}, {<<"quorate:create_sandbox">>, Leader}],
    ?assertEqual(Chain ++ [{<<"commit">>, Leader}], path(last(<<"commit">>, Spans), Spans)),
    #{links := [#{relation := ownership, trace_id := Ownership}], sandbox := <<"one">>} =
        last(<<"await_start">>, Spans),
    ?assertMatch(#{parent_id := ?PARENT, kind := client}, last(<<"create_sandbox">>, Spans)),
    Started = await_span(W1, Ownership, <<"start_function">>),
    ?assertMatch([{<<"ownership">>, _}, {<<"start">>, _}, {<<"start_function">>, Worker}],
                 path(last(<<"start_function">>, Started), Started)),
    ?assertMatch([#{attributes := #{cause := <<"created">>, epoch := Epoch},
                    links := [#{relation := request, trace_id := Trace}]}],
                 named(<<"ownership">>, Started)),
    %% The sandbox id finds both traces.
    ?assertEqual(lists:sort([Trace, Ownership]),
                 lists:usort([T || #{trace_id := T} <- spans(W1, one)]) -- problems(W1)).

bare_calls_carry_a_context(Config) ->
    [W1, _] = ?config(workers, Config),
    [#{node := Q1} | _] = ?config(members, Config),
    Labelled = fun(Label, Call) ->
                       on(W1, fun() -> _ = seq_trace:set_token(label, Label),
                                       Answer = Call(),
                                       _ = seq_trace:set_token([]),
                                       Answer
                              end)
               end,
    Ways = [fun() -> rpc:call(Q1, quorate, version, []) end,
            fun() -> erpc:call(Q1, quorate, version, []) end,
            fun() -> gen_server:call({quorate, Q1}, {quorate, version, []}, 30000) end],
    [begin
         {Trace, Header} = new_trace(),
         ?assertMatch(<<_/binary>>, Labelled({traceparent, Header}, Way)),
         ?assertMatch([#{name := <<"quorate:version">>, parent_id := ?PARENT, node := Q1}],
                      spans(W1, Trace))
     end || Way <- Ways],
    %% The labels of other tracers may have any size.
    Deep = lists:foldl(fun(_, Term) -> [Term] end, [], lists:seq(1, 100)),
    [?assertMatch(<<_/binary>>, Labelled(Label, Way))
     || Way <- Ways, Label <- [7, Deep, lists:seq(1, 100000), {traceparent, 7}]],
    {Trace, Header} = new_trace(),
    Options = #{traceparent => binary_to_list(Header), rf => 3, timeout => 30000},
    {ok, _} = call(W1, rpc, call, [Q1, quorate, create_sandbox,
                                   [bare, ct_counter:spec(), Options]]),
    ?assertMatch([_ | _], named(<<"commit">>, spans(W1, Trace))).

malformed_contexts_are_ignored(Config) ->
    [W1, _] = ?config(workers, Config),
    [#{node := Q1} | _] = ?config(members, Config),
    {Trace, Header} = new_trace(),
    Bad = [<<>>, nil, 7, "x", [-1], <<Header/binary, "x">>, <<Header/binary, "-x">>,
           binary_part(Header, 0, 54), <<"ff", (binary_part(Header, 2, 53))/binary>>,
           <<"00-", Trace/binary, "-0000000000000000-01">>,
           <<"00-", Trace/binary, "-", ?PARENT/binary, "-0g">>],
    Ways = [fun(Text) -> call(W1, quorate, token, [?LONG#{traceparent => Text}]) end,
            fun(Text) -> call(W1, rpc, call, [Q1, quorum_manager, token,
                                              [?LONG#{traceparent => Text}]])
            end],
    [{ok, _} = Way(Text) || Way <- Ways, Text <- Bad],
    ?assertEqual([], spans(W1, Trace)),
    Typed = [<<" ", (string:uppercase(Header))/binary, "\r\n">>,
             <<"01", (binary_part(Header, 2, 53))/binary, "-more">>],
    [{ok, _} = Way(Text) || Way <- Ways, Text <- Typed],
    ?assertEqual(4, length(named(<<"quorum_manager:token">>, spans(W1, Header)))).

a_server_continues_the_trace(Config) ->
    [#{node := Caller} = W1, #{node := Owner} = W2] = ?config(workers, Config),
    [_, #{node := Q2} | _] = ?config(members, Config),
    ok = place(cart, W2, W1),
    {Trace, Header} = new_trace(),
    Run = fun(_, Items) ->
                  ok = quorate_tracing:trace_operation("order-1", added, #{item => pear}),
                  {reply, logger:get_process_metadata(), [pear | Items]}
          end,
    {ok, Metadata} = call(W1, ct_server, call, ["cart", {run, Run}, #{traceparent => Header}]),
    Spans = await_span(W1, "order-1", <<"save">>),
    #{span_id := Callback} = last(<<"handle_call">>, Spans),
    ?assertMatch(#{trace_id := Trace, span_id := Callback}, Metadata),
    ?assertEqual([{<<"call">>, Caller}, {<<"handle_call">>, Owner}, {<<"added">>, Owner}],
                 path(last(<<"added">>, Spans), Spans)),
    %% The server has got an outbox if the cluster had its version by then.
    Write = case call(W1, quorate_chain_store, read, [<<"ct_server/cart">>, 0, 30000]) of
                {ok, _, #{outbox := true}} -> <<"write_chain">>;
                {ok, _, #{}} -> <<"replicate_state">>
            end,
    ?assertEqual([{<<"call">>, Caller}, {<<"save">>, Owner}, {Write, Owner},
                  {<<"state_replicator:", Write/binary>>, Q2}, {<<"replicas">>, Q2},
                  {<<"replica">>, Q2}],
                 path(last(<<"replica">>, Spans), Spans)),
    ?assert(length(lists:usort([M || #{attributes := #{member := M}} <- Spans])) >= 2),
    %% The next call is outside of that trace.
    Look = fun(_, Items) -> {reply, {quorate_tracing:traceparent(), logger:get_process_metadata()},
                             Items}
           end,
    {ok, {undefined, After}} = call(W1, ct_server, run, ["cart", Look]),
    ?assertNot(is_map_key(trace_id, After)).

calls_in_one_batch_share_the_write(Config) ->
    [W1, _] = ?config(workers, Config),
    ok = place(batch, W1, W1),
    [{First, _}, {Second, _}] = Traces = [new_trace(), new_trace()],
    %% A batch ends after 10 ms, which a busy machine may exceed.
    true = await(one_batch, fun() ->
        [{ok, _}, {ok, _}] = on(W1, fun() ->
            Pid = ct_server:hold("batch"),
            Refs = ct_server:send_calls(Pid, [fun() -> ct_server:call("batch", {add, H},
                                                                      #{traceparent => H})
                                              end || {_, H} <- Traces]),
            Pid ! go,
            ct_server:results(Refs)
        end),
        [] =/= [T || #{links := [#{relation := batch, trace_id := T}]} <- spans(W1, Second),
                     T =:= First]
    end).

opentelemetry(Config) ->
    [W1, _] = ?config(workers, Config),
    ok = place(otel, W1, W1),
    {Trace, _} = new_trace(),
    Run = fun(_, Items) ->
                  Seen = ct_otel:current(),
                  {ok, _} = ct_otel:with_span(Trace, <<"1111111111111111">>, 1,
                                              fun() -> quorate:token(?LONG) end),
                  {reply, Seen, Items}
          end,
    {ok, Seen} = on(W1, fun() -> ct_otel:with_span(Trace, ?PARENT, 1,
                                                   fun() -> ct_server:run("otel", Run) end)
                        end),
    Spans = spans(W1, Trace),
    ?assertMatch(#{parent_id := ?PARENT}, last(<<"call">>, Spans)),
    ?assertEqual({Trace, maps:get(span_id, last(<<"handle_call">>, Spans)), 1}, Seen),
    ?assertMatch(#{parent_id := <<"1111111111111111">>}, last(<<"token">>, Spans)),
    ?assertEqual({ok, undefined},
                 call(W1, ct_server, run,
                      ["otel", fun(_, S) -> {reply, ct_otel:current(), S} end])),
    %% Of a trace that isn't sampled, only the failure is kept.
    {Other, _} = new_trace(),
    {error, {exception, error, no, _}} =
        on(W1, fun() ->
            ct_otel:with_span(Other, ?PARENT, 0, fun() ->
                {ok, _} = ct_server:call("otel", items),
                ct_server:run("otel", fun(_, _) -> error(no) end)
            end)
        end),
    ?assertMatch([#{name := <<"call">>, error := <<"exception">>, parent_id := ?PARENT}],
                 [Span || #{duration := Us} = Span <- spans(W1, Other),
                          Us < 1500000 orelse is_map_key(error, Span)]).

%% The node of the relay has no OpenTelemetry.
tracestate_reaches_servers_and_tasks(Config) ->
    [W1, W2] = ?config(workers, Config),
    ok = place(vendor, W1, W1),
    ok = place(relay, W2, W1),
    {Trace, _} = new_trace(),
    State = <<"dd=s:2,ot=th:8">>,
    Ask = fun() ->
        Self = self(),
        Task = {async, tell, fun() -> Self ! {task, ct_otel:headers()} end},
        Look = fun(_, S) -> {reply, ct_otel:headers(), S, [Task]} end,
        {ok, {ok, InCall}} =
            ct_server:run("relay", fun(_, S) -> {reply, ct_server:run("vendor", Look), S} end),
        receive {task, InTask} -> [maps:get(<<"tracestate">>, H, none) || H <- [InCall, InTask]] end
    end,
    [?assertEqual([State, State], on(W1, fun() -> ct_otel:with_headers(Headers, Ask) end))
     || Flags <- ["-01", "-00"],
        Headers <- [#{<<"traceparent">> => iolist_to_binary(["00-", Trace, "-", ?PARENT, Flags]),
                      <<"tracestate">> => State}]],
    ?assertEqual([none, none], on(W1, fun() -> ct_otel:with_span(Trace, ?PARENT, 1, Ask) end)).

slow_and_failed_requests_are_kept(Config) ->
    [W1, _] = ?config(workers, Config),
    [Q1, Q2 | _] = ?config(members, Config),
    Leader = lead(Q2, Config),
    Failed = metric("quorate_worker_calls_failed_total", Config),
    {ok, _} = call(W1, quorate, create_sandbox, [slow, ct_counter:spec(#{wait => 1600}), ?LONG]),
    {error, {exception, _, _, _}} = call(W1, ct_server, run, ["bad", fun(_, _) -> error(no) end]),
    {error, not_found} = call(W1, quorate, call, [nobody, get, ?LONG]),
    {error, {stale_epoch, _}} = call(W1, quorate, replicate_state, [slow, 1, state, ?LONG]),
    {ok, #{spans := Spans}} = call(W1, quorate_tracing, slow_and_failed_requests, [?LONG]),
    Of = fun(Id) -> [Span || #{sandbox := Own} = Span <- Spans, Own =:= Id] end,
    %% Without any context, the leader's spans are in the same trace.
    ?assertMatch([{<<"quorate:create_sandbox">>, _}, {<<"forward">>, _},
                  {<<"quorate:create_sandbox">>, Leader}, {<<"await_start">>, Leader}],
                 path(last(<<"await_start">>, Of(<<"slow">>)), Spans)),
    ?assertMatch([_], [S || #{error := <<"exception">>} = S <- Of(<<"ct_server/bad">>)]),
    ?assertEqual([], [S || #{error := _} = S <- Of(<<"nobody">>)]),
    [Trace] = [T || #{error := <<"stale_epoch">>, trace_id := T} <- Of(<<"slow">>)],
    ?assertMatch({match, _},
                 re:run(quorate_ct:log_of(?config(context, Config), Q1),
                        ["event=request_failed call=state_replicator:replicate_state "
                         "error=stale_epoch took_ms=[0-9]+ trace_id=", Trace])),
    true = await(counted, fun() -> metric("quorate_worker_calls_failed_total", Config) > Failed
                          end),
    ?assert(metric("quorate_worker_calls_total", Config) >= Failed + 2).

%% Events

events_of_all_nodes_are_in_order(Config) ->
    [#{node := N1} = W1, #{node := N2} = W2] = ?config(workers, Config),
    [#{node := M1} = Q1, #{node := M2} = Q2, #{node := M3} = Q3] = ?config(members, Config),
    Steps = [{W2, N2}, {Q1, M1}, {Q3, M3}, {W1, N1}, {Q2, M2}],
    [begin
         Args = [42, step, #{at => Node}],
         ok = case Where of
                  #{peer := _} -> call(Where, quorate_tracing, trace_operation, Args);
                  _ -> quorate_ct:ask(W1, Where, {tracing, trace_operation}, Args)
              end,
         timer:sleep(100)
     end || {Where, Node} <- Steps],
    %% The events are further apart than the uncertainty of the clocks.
    #{spans := Events, clocks := Clocks} = await(exact_clocks, fun() ->
        {ok, #{missing := [], clocks := C} = Found} =
            call(W1, quorate_tracing, correlate_traces, ["42", ?LONG]),
        lists:max([U || #{uncertainty := U} <- maps:values(C)]) < 40000 andalso {true, Found}
    end),
    ?assertEqual([{Node, step, <<"42">>, #{at => Node}} || {_, Node} <- Steps],
                 [{N, T, Id, M} || #{node := N, type := T, operation_id := Id, metadata := M}
                                       <- Events]),
    ?assertMatch([_], lists:usort([T || #{trace_id := T} <- Events])),
    ?assertEqual(#{N1 => 0, N2 => 1, M2 => 0, M3 => 1},
                 maps:map(fun(_, #{ahead := Us}) -> round(Us / ?AHEAD_US) end, Clocks)),
    ?assertMatch([#{node := M1}, #{node := N1}], call(W1, quorate_tracing, get_local_traces, [42])),
    ?assertMatch([#{node := M3}], quorate_ct:ask(W1, Q3, {tracing, get_local_traces}, [42])).

bad_events(Config) ->
    [W1, _] = ?config(workers, Config),
    [Q1 | _] = ?config(members, Config),
    Nested = fun(Levels) -> lists:foldl(fun(_, T) -> {T} end, x, lists:seq(1, Levels)) end,
    Biggest = binary:copy(<<"x">>, 16 * 1024 - 6),
    [begin
         ?assertEqual({error, {badarg, id}}, Record([<<>>, t, #{}])),
         ?assertEqual({error, {badarg, id}}, Record([make_ref(), t, #{}])),
         ?assertEqual({error, {badarg, type}}, Record([bad, {t}, #{}])),
         ?assertEqual({error, {badarg, meta}}, Record([bad, t, <<Biggest/binary, "xx">>])),
         ?assertEqual({error, {badarg, meta}}, Record([bad, t, Nested(33)])),
         [ok = Record([bad, "t", Metadata]) || Metadata <- [Nested(32), Biggest]]
     end || Record <- [fun(Args) -> call(W1, quorate_tracing, trace_operation, Args) end,
                       fun(Args) -> quorate_ct:ask(W1, Q1, {tracing, trace_operation}, Args) end]],
    ?assertEqual(lists:sort([Nested(32), Nested(32), Biggest, Biggest]),
                 lists:sort([M || #{type := <<"t">>, metadata := M} <- spans(W1, bad)])).

subscribers_get_the_spans_of_all_nodes(Config) ->
    [#{node := N1} = W1, #{node := N2}] = ?config(workers, Config),
    [_, _, #{node := M3}] = ?config(members, Config),
    Nodes = on(W1, fun() ->
        {ok, Ref} = quorate:subscribe(traces, self()),
        Next = fun(Id, Ms) -> receive {quorate, trace, #{operation_id := Id, node := N}} -> N
                              after Ms -> none
                              end
               end,
        Record = fun(Node, Module, Id) -> erpc:call(Node, Module, trace_operation, [Id, t, []]) end,
        Sources = [{N1, quorate_tracing}, {N2, quorate_tracing}, {M3, tracing}],
        _ = [await(following, fun() -> ok = Record(N, M, atom_to_binary(N)),
                                       Next(atom_to_binary(N), 500) =:= N
                              end) || {N, M} <- Sources],
        [ok = Record(N, M, live) || {N, M} <- Sources],
        Got = [Next(<<"live">>, Ms) || Ms <- [15000, 15000, 15000, 200]],
        ok = quorate:unsubscribe(Ref),
        Got
    end),
    ?assertEqual(lists:sort([N1, N2, M3, none]), lists:sort(Nodes)).

a_flood_is_dropped_and_counted(Config) ->
    [W1, _] = ?config(workers, Config),
    Before = metric("quorate_spans_dropped_total", Config),
    Filler = binary:copy(<<"x">>, 8000),
    Refused = on(W1, fun() ->
        length([N || N <- lists:seq(1, 5000),
                     quorate_tracing:trace_operation(flood, t, Filler) =:= {error, busy}])
    end),
    ?assert(Refused > 0),
    true = await(counted, fun() -> metric("quorate_spans_dropped_total", Config) >= Before + Refused
                          end),
    ?assertMatch({ok, #{truncated := true, spans := [_ | _]}},
                 call(W1, quorate_tracing, correlate_traces, [flood, ?LONG])),
    %% Other kinds of spans have their own memory.
    ?assertMatch([_ | _], named(<<"ownership">>, spans(W1, one))),
    true = await(recovered, fun() -> call(W1, quorate_tracing, trace_operation, [x, t, 1]) =:= ok
                            end).

the_command_line(Config) ->
    [W1, W2] = ?config(workers, Config),
    ok = place(drawn, W2, W1),
    {Trace, Header} = new_trace(),
    Run = fun(_, Items) ->
                  ok = quorate_tracing:trace_operation(<<"a\e[2J">>, <<"b\nc">>, [<<"\e">>]),
                  {reply, ok, Items}
          end,
    true = await(budget, fun() -> call(W2, quorate_tracing, trace_operation, [x, t, 1]) =:= ok end),
    {ok, ok} = call(W1, ct_server, call, ["drawn", {run, Run}, #{traceparent => Header}]),
    {0, Text, <<>>} = trace([" " ++ binary_to_list(string:uppercase(Trace))], Config),
    ?assertEqual(nomatch, binary:match(Text, <<"\e">>)),
    Row = fun(Name) ->
                  {match, Numbers} = re:run(Text, [Name, " +\\S+ +([0-9.]+) +([0-9.]+)"],
                                            [multiline, {capture, all_but_first, binary}]),
                  [binary_to_float(N) || N <- Numbers]
          end,
    %% The callback's clock is 100 s ahead, and it is drawn within its call.
    {[_, CallMs], [StartMs, TookMs]} = {Row("^call"), Row("[|`]- handle_call")},
    ?assert(StartMs + TookMs =< CallMs + 0.02),
    ?assertMatch({match, _}, re:run(Text, "`- b\\?c .* event +operation=a\\?\\[2J metadata=")),
    ?assertMatch({match, _}, re:run(Text, "^clock: w2@\\S+ is (9[0-9]|10[0-9])[0-9]{3}\\.\\d\\d ms "
                                          "\\(\\+/- [0-9.]+\\) ahead of", [multiline])),
    {0, Json, <<>>} = trace([binary_to_list(Header), "-o", "json"], Config),
    ?assertMatch(#{<<"schema">> := <<"quorate.trace/1">>,
                   <<"spans">> := [#{<<"trace_id">> := Trace} | _]}, ct_json:decode(Json)),
    {0, Problems, <<>>} = trace([], Config),
    ?assertMatch({match, _}, re:run(Problems, "^trace [0-9a-f]{32} ", [multiline])),
    ?assertMatch({78, _, <<"quorate: no spans have this id", _/binary>>}, trace(["none"], Config)).

%% Ownerships

a_move_is_a_trace(Config) ->
    [#{node := N1} = W1, #{node := N2} = W2] = ?config(workers, Config),
    ok = place(moved, W1, W1),
    Id = <<"ct_server/moved">>,
    {ok, #{epoch := Epoch}} = call(W2, quorate, move_sandbox, [Id, N2, ?LONG]),
    [#{trace_id := Trace, attributes := Attributes, links := Links}] =
        [S || #{attributes := #{epoch := E}} = S <- spans(W1, Id), E =:= Epoch],
    ?assertEqual(#{cause => <<"moved">>, epoch => Epoch, worker => atom_to_binary(N2),
                   previous_worker => atom_to_binary(N1)}, Attributes),
    Spans = await_span(W1, Trace, <<"start_function">>),
    ?assertEqual([<<"handover">>, <<"ownership">>, <<"placement">>, <<"recover_state">>,
                  <<"replica">>, <<"start">>, <<"start_function">>],
                 lists:usort([Name || #{name := Name} <- Spans])),
    [Previous] = [T || #{relation := previous_ownership, trace_id := T} <- Links],
    ?assertMatch([#{attributes := #{epoch := Before}}] when Before < Epoch,
                 named(<<"ownership">>, spans(W1, Previous))),
    %% Every member has it.
    [true = await(copy, fun() ->
                Own = quorate_ct:ask(W1, M, {tracing, get_local_traces}, [Trace]),
                length(named(<<"ownership">>, Own)) =:= 1
            end) || M <- ?config(members, Config)].

%% Also without a majority.
missing_nodes_are_named(Config) ->
    Context = ?config(context, Config),
    [W1, #{node := N2, os_pid := Frozen}] = ?config(workers, Config),
    [#{node := M1}, #{node := M2} = Q2, #{node := M3} = Q3] = ?config(members, Config),
    ok = quorate_ct:signal(Frozen, "STOP"),
    [ok = quorate_ct:kill_member(Context, M) || M <- [Q2, Q3]],
    true = await(named, fun() ->
        {ok, #{missing := Missing, spans := Spans}} =
            call(W1, rpc, call, [M1, tracing, correlate_traces, [one, #{timeout => 4000}]]),
        [_ | _] = named(<<"ownership">>, Spans),
        lists:sort(Missing) =:= lists:sort([N2, M2, M3])
    end),
    ok = quorate_ct:signal(Frozen, "CONT").

%% Other deployments

local_mode(Config) ->
    Context = ?config(context, Config),
    Node = ct_nodes:start(Context, "alone", [{member, local}, {data_dir, temporary}]),
    {Trace, Header} = new_trace(),
    on(Node, fun() ->
        {ok, Ref} = quorate:subscribe(traces, self()),
        {ok, 1} = quorate_tracing:with_traceparent(Header, fun() ->
            ok = quorate_tracing:trace_operation(order, began, #{}),
            ct_server:call("cart", {add, pear})
        end),
        receive {quorate, trace, #{name := <<"save">>, trace_id := Trace}} -> ok end,
        ok = quorate:unsubscribe(Ref),
        {error, not_found} = quorate:unsubscribe(Ref),
        {error, _} = ct_server:run("cart", fun(_, _) -> error(no) end)
    end),
    Spans = spans(Node, order),
    ?assertMatch([{<<"call">>, _}, {<<"save">>, _}, {<<"replicate_state">>, _}],
                 path(last(<<"replicate_state">>, Spans), Spans)),
    ?assertEqual(Spans, spans(Node, Trace)),
    ?assertMatch([#{type := began}], call(Node, quorate_tracing, get_local_traces, [order])),
    {ok, #{spans := Problems}} = call(Node, quorate_tracing, slow_and_failed_requests, []),
    ?assertMatch([_], [S || #{error := <<"exception">>} = S <- Problems]),
    quorate_ct:end_all(Context).

%% Runs the command of the manual, and compares the trees.
failover_across_three_hosts(Config) ->
    case test_net:build("qtr" ++ os:getpid(), [1, 2, 3]) of
        {ok, Net} ->
            Context = ?config(context, Config),
            try fail_over(Context, Net)
            after
                ok = quorate_ct:end_all(Context),
                ok = test_net:tear_down(Net)
            end;
        {error, Why} ->
            ct_net:skip(Why)
    end.

fail_over(#{work := Work} = Shared, Net) ->
    Context = Shared#{work := filename:join(Work, "hosts")},
    Cookie = filename:join([Work, "hosts", "cookie"]),
    ok = filelib:ensure_dir(Cookie),
    ok = file:make_link(filename:join(Work, "cookie"), Cookie),
    Hosts = [1, 2, 3],
    _ = [ct_net:start_member(Context, Net, I, Hosts, []) || I <- Hosts],
    [App1, App2, App3] = Apps =
        [quorate_ct:attach(ct_net:node(Context, Net, "app" ++ integer_to_list(I), I, Hosts),
                           [#{node => list_to_atom(ct_net:member(I))}], #{}) || I <- Hosts],
    true = ct_nodes:await_one(Apps, 60000),
    _ = await(leader, fun() ->
        Member = list_to_atom(ct_net:member(2)),
        element(1, call(App2, quorate, transfer_leadership, [Member])) =:= ok
    end),
    [ok = call(App2, quorate, cordon, [N]) || #{node := N} <- [App2, App3]],
    {ok, _} = call(App1, quorate, create_sandbox, ["user-42", ct_counter:spec(), ?LONG]),
    {ok, {ok, 1}} = call(App1, quorate, call, ["user-42", add, 30000]),
    ok = call(App2, quorate, uncordon, [maps:get(node, App3)]),
    ok = test_net:link(Net, 1, down),
    true = quorate_ct:await(failed_over, fun() ->
        case call(App2, quorate, sandbox, ["user-42"]) of
            {ok, #{status := running, worker := Worker}} -> Worker =:= maps:get(node, App3);
            _ -> false
        end
    end, 60000),
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/operations/tracing.md")),
    {match, [Command, Printed]} = re:run(Page, "^\\$ quorate (trace user-42.*?)\n(.*?)^```",
                                         [multiline, dotall, {capture, all_but_first, list}]),
    Args = ["netns", "exec", test_net:ns(Net, 2), quorate_ct:program()
            | string:lexemes(Command, " ")],
    true = await(the_tree_of_the_manual, fun() ->
        {0, Text, <<>>} = quorate_ct:run(Context, os:find_executable("ip"), Args,
                                         #{env => [{"QUORATE_COOKIE_FILE", Cookie}]}),
        ct:log("~ts", [Text]),
        [_, Failover] = shapes(Printed),
        lists:member(Failover, shapes(Text))
    end).

%% For each trace its cause, and its spans with their depths. The numbers depend on the
%% machine, and so does whether a step is repeated.
shapes(Text) ->
    Find = fun(In, Pattern) ->
                   re:run(In, Pattern, [global, multiline, {capture, all_but_first, binary}])
           end,
    [{Find(Trace, "cause=(\\S+)"),
      lists:usort([{byte_size(Indent), Name, Name =:= <<"start_function">> andalso Node}
                   || [Indent, Name, Node] <- Rows])}
     || Trace <- re:split(Text, "\n\n"),
        {match, Rows} <- [Find(Trace, "^([|` -]*)([a-z_]+) +(\\S+@\\S+) +[0-9]")]].

%% Helpers

new_trace() ->
    Trace = quorate_trace_context:new_trace_id(),
    {Trace, <<"00-", Trace/binary, "-", ?PARENT/binary, "-01">>}.

spans(Node, Id) ->
    {ok, #{spans := Spans, missing := []}} =
        call(Node, quorate_tracing, correlate_traces, [Id, ?LONG]),
    Spans.

%% A span is recorded when it ends, which may be after the caller has its answer.
await_span(Node, Id, Name) ->
    await({span, Name}, fun() -> Spans = spans(Node, Id),
                                 named(Name, Spans) =/= [] andalso {true, Spans}
                        end).

%% The traces of requests that only a busy machine has made slow.
problems(Node) ->
    {ok, #{spans := Spans}} = call(Node, quorate_tracing, slow_and_failed_requests, [?LONG]),
    [T || #{trace_id := T, parent_id := undefined, kind := server} <- Spans].

named(Name, Spans) -> [Span || #{name := Own} = Span <- Spans, Own =:= Name].

last(Name, Spans) -> lists:last(named(Name, Spans)).

%% From the root to a span.
path(#{name := Name, node := Node, parent_id := Parent}, Spans) ->
    lists:append([path(Span, Spans) || #{span_id := Id} = Span <- Spans, Id =:= Parent])
        ++ [{Name, Node}].

lead(#{node := Node}, Config) ->
    [W1, _] = ?config(workers, Config),
    true = await(leads, fun() -> call(W1, quorate, transfer_leadership, [Node]) =:= {ok, Node} end),
    #{node := Node} = quorate_ct:await_leader(W1, ?config(members, Config)),
    Node.

%% Gives a server a state and an owner, and the caller a route to it.
place(Name, #{node := Owner}, Caller) ->
    Key = atom_to_list(Name),
    {ok, _} = call(Caller, ct_server, call, [Key, {add, first}]),
    {ok, _} = call(Caller, quorate, move_sandbox, ["ct_server/" ++ Key, Owner, ?LONG]),
    ok = call(Caller, quorate, pin, ["ct_server/" ++ Key]),
    {ok, _} = call(Caller, ct_server, call, [Key, items]),
    ok.

trace(Args, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [#{node := Q1} | _] = ?config(members, Config),
    quorate_ct:run(Context, quorate, ["trace", "-t", atom_to_list(Q1), "--timeout", "40s",
                                      "--cookie-file", filename:join(Work, "cookie") | Args]).

metric(Name, Config) ->
    Port = ?config(http, Config),
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
    ok = gen_tcp:send(Socket, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n"
                              "Connection: close\r\n\r\n"),
    {match, [Value]} = re:run(read_all(Socket), ["^", Name, " (\\d+)"],
                              [multiline, {capture, all_but_first, binary}]),
    binary_to_integer(Value).

read_all(Socket) ->
    case gen_tcp:recv(Socket, 0, 30000) of
        {ok, Data} -> [Data | read_all(Socket)];
        {error, closed} -> ok = gen_tcp:close(Socket), []
    end.
