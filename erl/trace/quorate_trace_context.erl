%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The trace context of a process: the span that its next calls become children of.
%%
%% The first of these counts: a context that Quorate has set, the current span of OpenTelemetry,
%% a `seq_trace' label `{traceparent, Text}'. OpenTelemetry is no dependency: it is used if the
%% node has its API, and only through functions.
-module(quorate_trace_context).

-export([find_otel/0, current/1, parse/1, format/1, new_trace_id/0, new_span_id/0]).
-export([of_operation/1, with/2, adopt/3, log_keys/0, tracestate/2, with_tracestate/3]).
-export([to_otel/2, of_hex/1]).

-export_type([context/0, otel/0]).

%% Each call runs these.
-compile({inline, [of_label/0]}).

%% Lower-case hexadecimal ids. Callers send it to servers on nodes of other releases.
-type context() :: {TraceId :: binary(), SpanId :: binary() | undefined, IsSampled :: boolean()}.
-type otel() :: {Tracer :: module(), Span :: module(), Ctx :: module(),
                 Propagator :: module() | none} | none.

-define(KEY, '$quorate_trace').
-define(STATE, '$quorate_tracestate').
%% 32 entries of the greatest size.
-define(STATE_SIZE_MAX, 16448).

-spec find_otel() -> otel().
find_otel() ->
    Needed = [{otel_tracer, current_span_ctx, 0}, {otel_tracer, from_remote_span, 3},
              {otel_span, hex_span_ctx, 1}, {otel_ctx, attach, 1}],
    W3c = otel_propagator_trace_context,
    case lists:all(fun exists/1, Needed) of
        true -> {otel_tracer, otel_span, otel_ctx,
                 case exists({W3c, extract, 5}) of true -> W3c; false -> none end};
        false -> none
    end.

-spec current(otel()) -> context() | none.
current(Otel) ->
    case get(?KEY) of
        undefined when Otel =:= none -> of_label();
        undefined -> of_otel(Otel);
        Context -> Context
    end.

%% @doc Reads a `traceparent' of W3C Trace Context, a binary or a string, as members do.
-spec parse(term()) -> context() | none.
parse(Text) when is_list(Text) ->
    try parse(list_to_binary(Text))
    catch error:badarg -> none
    end;
parse(<<Blank, Rest/binary>>) when Blank =:= $\s; Blank =:= $\t; Blank =:= $\r; Blank =:= $\n ->
    parse(Rest);
parse(<<Version:2/binary, $-, Trace:32/binary, $-, Span:16/binary, $-, Flags:2/binary,
        Rest/binary>>) ->
    try [binary:decode_hex(Hex) || Hex <- [Version, Trace, Span, Flags]] of
        [<<Number>>, <<T:128>> = TraceId, <<S:64>> = SpanId, <<_:7, Sampled:1>>]
          when Number < 255, T > 0, S > 0 ->
            case is_end(Rest, Number) of
                true -> {hex(TraceId), hex(SpanId), Sampled =:= 1};
                false -> none
            end;
        _ ->
            none
    catch
        error:badarg -> none
    end;
parse(_) ->
    none.

-spec format(context()) -> binary().
format({Trace, Span, true}) -> <<"00-", Trace/binary, "-", Span/binary, "-01">>;
format({Trace, Span, false}) -> <<"00-", Trace/binary, "-", Span/binary, "-00">>.

%% @doc Doesn't touch the caller's random seed, which tests repeat.
-spec new_trace_id() -> binary().
new_trace_id() -> hex(unique()).

-spec new_span_id() -> binary().
new_span_id() -> hex(binary_part(unique(), 0, 8)).

%% @doc Outside a trace, the events of an operation are a trace of their own. Members derive the
%% same id.
-spec of_operation(binary()) -> context().
of_operation(Id) -> {hex(erlang:md5(Id)), undefined, true}.

%% @doc Runs code of Quorate's in a context.
-spec with(context() | undefined, fun(() -> Result)) -> Result.
with(Context, Fun) -> with_key(?KEY, Context, Fun).

%% @doc Returns the `tracestate' header that this process has for a trace; empty if it has none.
-spec tracestate(context(), otel()) -> binary().
tracestate({Trace, _, _}, {_, _, Ctx, Propagator}) when Propagator =/= none ->
    case Propagator:inject(Ctx:get_current(), #{}, fun maps:put/3, []) of
        #{<<"traceparent">> := <<_:3/binary, Trace:32/binary, _/binary>>} = Headers ->
            iolist_to_binary(maps:get(<<"tracestate">>, Headers, <<>>));
        _ ->
            received_state(Trace)
    end;
tracestate({Trace, _, _}, _) ->
    received_state(Trace).

%% @doc Runs a function with the `tracestate' of a caller, for {@link adopt/3} and further calls.
-spec with_tracestate(context() | none, term(), fun(() -> Result)) -> Result.
with_tracestate({Trace, _, _}, State, Fun)
  when is_binary(State), byte_size(State) =< ?STATE_SIZE_MAX ->
    with_key(?STATE, {Trace, State}, Fun);
with_tracestate(_, _, Fun) ->
    Fun().

%% @doc Runs code of the user's in a context, which its log lines and its own spans see too.
-spec adopt(context(), otel(), fun(() -> Result)) -> Result.
adopt({Trace, Span, _} = Context, Otel, Fun) ->
    Before = metadata(),
    ok = logger:update_process_metadata(#{trace_id => Trace, span_id => Span}),
    try
        in_otel(Context, Otel, Fun)
    after
        Keys = log_keys(),
        case maps:merge(maps:without(Keys, metadata()), maps:with(Keys, Before)) of
            Empty when map_size(Empty) =:= 0 -> logger:unset_process_metadata();
            Metadata -> logger:set_process_metadata(Metadata)
        end
    end.

%% @doc Returns the keys of Logger metadata that name a span.
-spec log_keys() -> [atom()].
log_keys() -> [trace_id, span_id, otel_trace_id, otel_span_id, otel_trace_flags].

%% @doc Returns a context of OpenTelemetry in which a new span becomes a child of this one.
-spec to_otel(context(), otel()) -> term().
to_otel({_, undefined, _}, {Tracer, _, Ctx, _}) ->
    Tracer:set_current_span(Ctx:get_current(), undefined);
to_otel(Context, {Tracer, _, Ctx, _} = Otel) ->
    case Tracer:current_span_ctx() =/= undefined andalso of_otel(Otel) =:= Context of
        true -> Ctx:get_current();
        false -> remote(Context, tracestate(Context, Otel), Otel)
    end.

%% @doc Reads `otel_span:hex_span_ctx/1'. Without its SDK, OpenTelemetry makes ids of zeros.
-spec of_hex(term()) -> context() | none.
of_hex(#{otel_trace_id := Trace, otel_span_id := Span, otel_trace_flags := Flags}) ->
    case {iolist_to_binary(Trace), iolist_to_binary(Span)} of
        {<<"00000000000000000000000000000000">>, _} -> of_label();
        {<<_:32/binary>> = TraceId, <<_:16/binary>> = SpanId} ->
            {TraceId, SpanId, iolist_to_binary(Flags) =:= <<"01">>};
        _ -> of_label()
    end;
of_hex(_) ->
    of_label().

%% Internals

exists({Module, Function, Arity}) ->
    code:ensure_loaded(Module) =:= {module, Module}
        andalso erlang:function_exported(Module, Function, Arity).

with_key(Key, Value, Fun) ->
    Before = put(Key, Value),
    try Fun()
    after
        _ = Before =:= undefined andalso erase(Key),
        _ = Before =:= undefined orelse put(Key, Before)
    end.

received_state(Trace) ->
    case get(?STATE) of
        {Trace, State} -> State;
        _ -> <<>>
    end.

of_label() ->
    case erlang:seq_trace_info(label) of
        {label, {traceparent, Text}} -> parse(Text);
        _ -> none
    end.

of_otel({Tracer, SpanModule, _, _}) ->
    case Tracer:current_span_ctx() of
        undefined -> of_label();
        Span -> of_hex(SpanModule:hex_span_ctx(Span))
    end.

%% A span that the user starts within must become the context, so only OpenTelemetry gets it.
in_otel(Context, none, Fun) ->
    with(Context, Fun);
in_otel({Trace, _, _} = Context, {_, _, Ctx, _} = Otel, Fun) ->
    Token = Ctx:attach(remote(Context, received_state(Trace), Otel)),
    try with(undefined, Fun)
    after Ctx:detach(Token)
    end.

%% Only a propagator can give a span a state. An invalid state must not fail the call.
remote({Trace, Span, IsSampled}, State, {Tracer, _, Ctx, Propagator})
  when State =:= <<>>; Propagator =:= none ->
    Remote = Tracer:from_remote_span(binary_to_integer(Trace, 16), binary_to_integer(Span, 16),
                                     case IsSampled of true -> 1; false -> 0 end),
    Tracer:set_current_span(Ctx:get_current(), Remote);
remote(Context, State, {_, _, Ctx, Propagator} = Otel) ->
    Headers = #{<<"traceparent">> => format(Context), <<"tracestate">> => State},
    try Propagator:extract(Ctx:get_current(), Headers, fun maps:keys/1, fun maps:get/2, [])
    catch error:_ -> remote(Context, <<>>, Otel)
    end.

metadata() ->
    case logger:get_process_metadata() of
        undefined -> #{};
        Metadata -> Metadata
    end.

%% Later versions may add fields.
is_end(<<$-, _/binary>>, Version) -> Version > 0;
is_end(Rest, _) -> [C || <<C>> <= Rest, not lists:member(C, " \t\r\n")] =:= [].

unique() -> erlang:md5(term_to_binary({make_ref(), os:getpid(), os:system_time()})).

%% In lower case, four digits at a time.
hex(Bytes) when byte_size(Bytes) rem 2 =:= 0 ->
    <<<<(Digits bor 16#20202020):32>> || <<Digits:32>> <= binary:encode_hex(Bytes)>>.
