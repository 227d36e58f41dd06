%% SPDX-License-Identifier: Apache-2.0
%% What a member sends to a collector, checked against the official schema of OTLP.
-module(trace_export_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4]).

-define(TRACE, "4bf92f3577b34da6a3ce929d0e0e4736").

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [requests_follow_the_schema].

init_per_suite(Config) ->
    [{context, quorate_ct:start(trace_export)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

requests_follow_the_schema(Config) ->
    Context = ?config(context, Config),
    case validate(Context, [<<"{}">>]) of
        {2, _, Why} -> {skip, binary_to_list(Why)};
        {0, <<"0\n">>, _} -> check(Context, export(Context))
    end.

check(Context, Requests) ->
    Count = length(binary:matches(iolist_to_binary(Requests), <<"startTimeUnixNano">>)),
    ?assertEqual({0, <<(integer_to_binary(Count))/binary, "\n">>, <<>>},
                 validate(Context, Requests)),
    %% The check can fail.
    [?assertMatch({1, _, _},
                  validate(Context, [binary:replace(R, Right, Wrong, [global]) || R <- Requests]))
     || {Right, Wrong} <- [{<<"\"links\"">>, <<"\"link\"">>}, {<<?TRACE>>, <<"4bf92f35">>}]],
    ok.

%% Returns requests with every kind of span and field.
export(Context) ->
    Collector = ct_alert_receiver:start(),
    [Member] = quorate_ct:members(Context, ["q1"],
                                  ["--trace-export-url",
                                   ct_alert_receiver:url(Collector, "")]),
    Worker = quorate_ct:node(Context, "w1"),
    Member = quorate_ct:await_leader(Worker, [Member]),
    _ = quorate_ct:await_worker(Worker, Member, quorate_ct:attach(Worker, [Member], #{})),
    Options = #{traceparent => <<"00-" ?TRACE "-00f067aa0ba902b7-01">>, timeout => 30000},
    Odd = <<"\"}]\\ \n<script>é"/utf8>>,
    {ok, _} = call(Worker, quorate, create_sandbox, [<<"a\"b">>, ct_counter:spec(), Options]),
    {error, _} = call(Worker, quorate, create_sandbox,
                      [broken, {erlang, error, [broken]}, Options]),
    ok = quorate_ct:ask(Worker, Member, {tracing, trace_operation},
                        [<<"order">>, Odd, #{Odd => [<<0, 255>>, 1.5, 1 bsl 70, make_ref()]}]),
    Wanted = ["\"name\":\"ownership\"", "\"name\":\"start_function\"", "\"name\":\"commit\"",
              "\"kind\":2", "\"kind\":3", "\"status\"", "\"links\"", "\"intValue\"",
              "\"metadata\"", "\"w1@", ?TRACE],
    Requests = fun() -> ct_alert_receiver:requests(Collector, "/v1/traces") end,
    true = await(all_kinds, fun() ->
        All = iolist_to_binary(Requests()),
        lists:all(fun(Text) -> string:find(All, Text) =/= nomatch end, Wanted)
    end),
    Result = Requests(),
    ok = ct_alert_receiver:stop(Collector),
    Result.

validate(#{work := Work} = Context, Requests) ->
    Files = [begin
                 File = filename:join(Work, "request" ++ integer_to_list(N) ++ ".json"),
                 ok = file:write_file(File, Request),
                 File
             end || {N, Request} <- lists:enumerate(Requests)],
    quorate_ct:run(Context, filename:join(quorate_ct:top(), "test/lib/otlp_schema.sh"), Files).
