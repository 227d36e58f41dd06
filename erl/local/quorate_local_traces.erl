%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The spans and their subscribers in local mode. It keeps the newest spans that this node
%% reports; there are none of members and ownerships.
-module(quorate_local_traces).

-export([new/0, settings/0, add/2, answer/3, down/2]).

-export_type([traces/0]).

-define(SPANS_MAX, 10000).
-define(SLOW_MS, 1000).

-record(traces, {spans = queue:new() :: queue:queue(quorate_trace:span()),
                 count = 0 :: non_neg_integer(),
                 subscribers = #{} :: #{reference() => pid()}}).

-opaque traces() :: #traces{}.

-spec new() -> traces().
new() -> #traces{}.

%% @doc For the message `attached'.
-spec settings() -> map().
settings() -> #{on => true, sample_one_in => 0, slow_ms => ?SLOW_MS}.

-spec add(quorate_trace:span(), traces()) -> traces().
add(Span, #traces{spans = Spans, count = ?SPANS_MAX} = Traces) ->
    add(Span, Traces#traces{spans = queue:drop(Spans), count = ?SPANS_MAX - 1});
add(Span, #traces{spans = Spans, count = Count, subscribers = Subscribers} = Traces) ->
    _ = [Pid ! {quorate, trace, Span} || Pid <- maps:values(Subscribers)],
    Traces#traces{spans = queue:in(Span, Spans), count = Count + 1}.

%% @doc Answers a call about traces; `none' for other calls.
-spec answer(atom(), [term()], traces()) -> {term(), traces()} | none.
answer(subscribe, [traces, Pid], #traces{subscribers = Subscribers} = Traces) when is_pid(Pid) ->
    Ref = erlang:monitor(process, Pid),
    {{ok, Ref}, Traces#traces{subscribers = Subscribers#{Ref => Pid}}};
answer(unsubscribe, [Ref], #traces{subscribers = Subscribers} = Traces)
  when is_map_key(Ref, Subscribers) ->
    true = erlang:demonitor(Ref, [flush]),
    {ok, down(Ref, Traces)};
answer(unsubscribe, [_], Traces) ->
    {{error, not_found}, Traces};
answer(get_local_traces, [Id], Traces) ->
    {lists:filter(has_id(Id), sorted(Traces)), Traces};
answer(correlate_traces, [Id, Options], Traces) ->
    {whole_traces(has_id(Id), Options, Traces), Traces};
answer(slow_and_failed_requests, [Options], Traces) ->
    IsProblem = fun(#{duration := Us} = Span) ->
                        is_map_key(error, Span) orelse Us >= ?SLOW_MS * 1000
                end,
    {whole_traces(IsProblem, Options, Traces), Traces};
answer(_, _, _) ->
    none.

-spec down(reference(), traces()) -> traces().
down(Ref, #traces{subscribers = Subscribers} = Traces) ->
    Traces#traces{subscribers = maps:remove(Ref, Subscribers)}.

%% Internals

sorted(#traces{spans = Spans}) ->
    lists:sort(fun(#{timestamp := A}, #{timestamp := B}) -> A =< B end, queue:to_list(Spans)).

has_id(Given) ->
    Id = quorate_local_input:id(Given),
    Trace = case {quorate_trace_context:parse(Id),
                  quorate_trace_context:parse(<<"00-", Id/binary, "-0000000000000001-00">>)} of
                {{OfParent, _, _}, _} -> OfParent;
                {_, {Bare, _, _}} -> Bare;
                _ -> none
            end,
    fun(#{trace_id := Own} = Span) ->
            Own =:= Trace orelse maps:get(operation_id, Span, maps:get(sandbox, Span, none)) =:= Id
    end.

whole_traces(Matches, Options, Traces) ->
    _ = quorate_local_input:options(Options, []),
    Spans = sorted(Traces),
    Ids = maps:from_keys([Trace || #{trace_id := Trace} <- lists:filter(Matches, Spans)], true),
    {ok, #{spans => [Span || #{trace_id := Trace} = Span <- Spans, is_map_key(Trace, Ids)],
           missing => [], clocks => #{}, truncated => false}}.
