%% SPDX-License-Identifier: Apache-2.0
%% Stands in for the library opentelemetry_api, which Debian doesn't have: modules with the
%% functions that Quorate calls. A span is no record here, so matching one would fail.
-module(ct_otel).
-compile({no_auto_import, [link/1]}).

-export([install/0, with_span/4, current/0, with_headers/2, headers/0, delegate/3]).
-export([current_span_ctx/0, from_remote_span/3, set_current_span/2, hex_span_ctx/1,
         get_current/0, attach/1, detach/1, inject/4, extract/5]).
-export([install_sdk/0, span/2, exported/0]).
-export([get_tracer/0, get_application_tracer/1, link/1, start_span/4, is_recording/1,
         set_status/3, end_span/1]).

install() ->
    ok = delegate(otel_tracer, [{current_span_ctx, 0}, {from_remote_span, 3},
                                {set_current_span, 2}, {start_span, 4}]),
    ok = delegate(otel_span, [{hex_span_ctx, 1}, {is_recording, 1}, {set_status, 3},
                              {end_span, 1}]),
    ok = delegate(otel_propagator_trace_context, [{inject, 4}, {extract, 5}]),
    delegate(otel_ctx, [{get_current, 0}, {attach, 1}, {detach, 1}]).

with_span(Trace, Span, Flags, Fun) ->
    Started = from_remote_span(binary_to_integer(Trace, 16), binary_to_integer(Span, 16), Flags),
    Token = attach(set_current_span(get_current(), Started)),
    try Fun() after detach(Token) end.

current() ->
    case current_span_ctx() of
        undefined ->
            undefined;
        {_, _, Flags} = Span ->
            #{otel_trace_id := Trace, otel_span_id := Id} = hex_span_ctx(Span),
            {iolist_to_binary(Trace), iolist_to_binary(Id), Flags}
    end.

current_span_ctx() -> maps:get(span, get_current(), undefined).

from_remote_span(Trace, Span, Flags) -> {Trace, Span, Flags}.

set_current_span(Ctx, Span) -> maps:remove(state, Ctx#{span => Span}).

%% As the instrumentation of an HTTP server, and of an HTTP client.
with_headers(Headers, Fun) ->
    Token = attach(extract(get_current(), Headers, fun maps:keys/1, fun maps:get/2, [])),
    try Fun() after detach(Token) end.

headers() -> inject(get_current(), #{}, fun maps:put/3, []).

inject(#{span := Span} = Ctx, Carrier, Set, _) ->
    #{otel_trace_id := T, otel_span_id := S, otel_trace_flags := F} = hex_span_ctx(Span),
    Parent = Set(<<"traceparent">>, iolist_to_binary(["00-", T, "-", S, "-", F]), Carrier),
    case Ctx of
        #{state := State} -> Set(<<"tracestate">>, State, Parent);
        _ -> Parent
    end;
inject(_, Carrier, _, _) ->
    Carrier.

extract(Ctx, Carrier, _, Get, _) ->
    [_ | Fields] = binary:split(Get(<<"traceparent">>, Carrier), <<"-">>, [global]),
    Ctx#{span => list_to_tuple([binary_to_integer(Field, 16) || Field <- Fields]),
         state => Get(<<"tracestate">>, Carrier)}.

hex_span_ctx({Trace, Span, Flags}) ->
    [T, S, F] = [string:right(string:lowercase(integer_to_list(Number, 16)), Digits, $0)
                 || {Number, Digits} <- [{Trace, 32}, {Span, 16}, {Flags, 2}]],
    #{otel_trace_id => T, otel_span_id => list_to_binary(S), otel_trace_flags => F}.

get_current() ->
    case get(?MODULE) of
        undefined -> #{};
        Ctx -> Ctx
    end.

attach(Ctx) -> put(?MODULE, Ctx).

detach(Token) -> put(?MODULE, Token).

%% The SDK, after install/0: it samples everything, and keeps the spans in a table.
install_sdk() ->
    Heir = spawn(timer, sleep, [infinity]),
    ?MODULE = ets:new(?MODULE, [named_table, public, {heir, Heir, none}]),
    delegate(opentelemetry, [{get_tracer, 0}, {get_application_tracer, 1}, {link, 1}]).

%% A span of the application's.
span(Name, Fun) ->
    Span = start_span(get_current(), get_tracer(), Name, #{}),
    Token = attach(set_current_span(get_current(), Span)),
    try Fun() after detach(Token), end_span(Span) end.

exported() -> [Span || {_, #{ended := true} = Span} <- ets:tab2list(?MODULE)].

get_tracer() -> {?MODULE, []}.

get_application_tracer(_) -> get_tracer().

link({_, Id, _}) -> Id.

start_span(Ctx, {?MODULE, []}, Name, Options) ->
    {Trace, Parent, _} = case Ctx of
                             #{span := {_, _, _} = Current} -> Current;
                             #{} -> {rand:uniform(1 bsl 127), none, 1}
                         end,
    Id = rand:uniform(1 bsl 63),
    true = ets:insert(?MODULE, {Id, Options#{name => Name, id => Id, parent => Parent}}),
    {Trace, Id, 1}.

is_recording({_, Id, _}) -> ets:member(?MODULE, Id).

set_status(Span, error, Message) -> update(Span, #{error => Message}).

end_span(Span) -> update(Span, #{ended => true}).

update({_, Id, _}, Changes) ->
    ets:insert(?MODULE, {Id, maps:merge(ets:lookup_element(?MODULE, Id, 2), Changes)}).

delegate(Module, Functions) -> delegate(Module, ?MODULE, Functions).

%% Loads a module whose functions call those of `To'.
delegate(Module, To, Functions) ->
    Forms = [begin
                 Args = [{var, 1, list_to_atom([$A + I])} || I <- lists:seq(1, Arity)],
                 Call = {call, 1, {remote, 1, {atom, 1, To}, {atom, 1, Name}}, Args},
                 {function, 1, Name, Arity, [{clause, 1, Args, [], [Call]}]}
             end || {Name, Arity} <- Functions],
    {ok, Module, Binary} = compile:forms([{attribute, 1, module, Module},
                                          {attribute, 1, export, Functions} | Forms]),
    {module, Module} = code:load_binary(Module, "ct_otel", Binary),
    ok.
