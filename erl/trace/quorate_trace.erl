%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records the spans of this node, and counts its calls (docs/operations/tracing.md).
%%
%% A call that isn't traced costs two readings of the clock and a counter: it gets a span only
%% if it turns out to be slow or to fail. The settings come from the member.
-module(quorate_trace).

-export([new/0, configure/1, count/1, take_counts/0, current/0]).
-export([with/2, adopt/2, request/3, member_call/2, serve/4, event/3]).
-export([share/1, shared/3, pass_on/2, end_job/0]).

-import(quorate_trace_context, [new_span_id/0, new_trace_id/0]).

-export_type([context/0, span/0]).

%% Each call runs these.
-compile({inline, [config/0, is_on/0, otel/0, context/3, count/2, failure/1, traced_member_call/2,
                   keep_unanswered/4]}).

-type context() :: quorate_trace_context:context().
-type span() :: quorate_tracing:span().

-record(config, {is_on :: boolean(),
                 one_in :: non_neg_integer(),
                 slow :: pos_integer(), % in the unit of os:perf_counter/0
                 counts :: counters:counters_ref(),
                 otel :: quorate_trace_context:otel()}).

%% A sampled span that has begun.
-record(open, {parent_id :: binary() | undefined,
               own :: context(),
               span :: map(),
               began :: integer(),
               in_sdk = none :: quorate_trace_sdk:span() | none}).

%% A member's defaults. Replacing a persistent term makes the runtime scan all processes.
-define(DEFAULTS, #{on => true, sample_one_in => 0, slow_ms => 1000}).
-define(SUCCEEDED, 1).
-define(FAILED, 2).
-define(SHARED, '$quorate_trace_shared').
%% In the dictionary of a job's task: its open span.
-define(JOB, '$quorate_trace_job').

-spec new() -> ok.
new() ->
    Counts = case config() of
                 #config{counts = Existing} -> Existing;
                 off -> counters:new(2, [write_concurrency])
             end,
    ok = quorate_trace_buffer:new(),
    put_config(?DEFAULTS, Counts, quorate_trace_context:find_otel()).

%% @doc Takes the settings from the message `attached'.
-spec configure(term()) -> ok.
configure(Attached) ->
    case {config(), Attached} of
        {off, _} ->
            ok;
        {#config{counts = Counts, otel = Otel},
         #{tracing := #{on := true, sample_one_in := OneIn, slow_ms := SlowMs} = Settings}}
          when is_integer(OneIn), OneIn >= 0, OneIn =< 1 bsl 32, is_integer(SlowMs), SlowMs > 0 ->
            put_config(Settings, Counts, Otel);
        {#config{counts = Counts, otel = Otel}, _} ->
            put_config(maps:update(on, false, ?DEFAULTS), Counts, Otel)
    end.

-spec is_on() -> boolean().
is_on() ->
    case config() of
        #config{is_on = IsOn} -> IsOn;
        off -> false
    end.

%% @doc Counts a call that doesn't pass {@link request/3}.
-spec count({ok | error, term()}) -> ok.
count(Result) ->
    case config() of
        #config{counts = Counts} -> _ = count(Counts, Result), ok;
        off -> ok
    end.

%% @doc Returns the calls since the last time, for a keep-alive.
-spec take_counts() -> #{calls => {All :: pos_integer(), Failed :: non_neg_integer()}}.
take_counts() ->
    case config() of
        #config{counts = Counts} ->
            Succeeded = take(Counts, ?SUCCEEDED),
            Failed = take(Counts, ?FAILED),
            case Succeeded + Failed of
                Calls when Calls > 0 -> #{calls => {Calls, Failed}};
                _ -> #{}
            end;
        off ->
            #{}
    end.

-spec current() -> context() | none.
current() -> quorate_trace_context:current(otel()).

%% @doc Adds a context to what a server or a task gets.
-spec pass_on(context() | none, map()) -> map().
pass_on(none, Meta) ->
    Meta;
pass_on(Context, Meta) ->
    case quorate_trace_context:tracestate(Context, otel()) of
        <<>> -> Meta#{trace => Context};
        State -> Meta#{trace => Context, tracestate => State}
    end.

%% @doc Runs a call with its option `traceparent'. A malformed one is ignored.
-spec with(term(), fun(() -> Result)) -> Result.
with(Traceparent, Fun) ->
    case quorate_trace_context:parse(Traceparent) of
        none -> Fun();
        Context -> quorate_trace_context:with(Context, Fun)
    end.

%% @doc Runs code of the user's in a context.
-spec adopt(context() | none, fun(() -> Result)) -> Result.
adopt(none, Fun) -> Fun();
adopt(Context, Fun) -> quorate_trace_context:adopt(Context, otel(), Fun).

%% @doc Makes a call that passes no member. `Fun' gets the context for the callee.
-spec request(binary(), Target :: term(), fun((context() | none) -> Result)) -> Result.
request(Name, Target, Fun) ->
    case config() of
        #config{otel = Otel, counts = Counts, slow = Slow} = Config ->
            Began = os:perf_counter(),
            case context(quorate_trace_context:current(Otel), Began, Config) of
                {_, _, true} = Parent when Config#config.is_on ->
                    Span = #{name => Name, kind => client, sandbox => Target},
                    count(Counts, within(Parent, Span, fun(Own, _) -> as(Own, Fun) end));
                Context ->
                    Result = count(Counts, Fun(Context)),
                    _ = (os:perf_counter() - Began >= Slow orelse failure(Result) =/= none)
                        andalso keep(Context, #{name => Name, sandbox => Target}, Began, Result),
                    Result
            end;
        off ->
            Fun(none)
    end.

%% @doc Makes a call to a member, which samples it, and keeps it if it is slow or fails. Only the
%% caller knows of calls that get no answer.
-spec member_call({module(), atom(), [term()]}, fun((tuple()) -> Result)) -> Result.
member_call({Module, _, _} = Request, Fun) ->
    case Module =/= tracing andalso is_on() of
        true -> traced_member_call(Request, Fun);
        false -> Fun(Request)
    end.

traced_member_call({Module, Function, Args} = Request, Fun) ->
    Send = fun(Context) ->
                   Fun({Module, Function, Args,
                        {traceparent, quorate_trace_context:format(Context)}})
           end,
    Began = os:perf_counter(),
    case current() of
        {_, _, true} = Parent ->
            within(Parent, #{name => atom_to_binary(Function), kind => client},
                   fun(Own, _) -> Send(Own) end);
        none ->
            keep_unanswered(none, Function, Began, Fun(Request));
        Context ->
            keep_unanswered(Context, Function, Began, Send(Context))
    end.

%% @doc Continues a trace in a callback or a start function of a sandbox.
-spec serve(context() | none, atom(), Id :: term(), fun(() -> Result)) -> Result.
serve({_, _, true} = Parent, What, Id, Fun) ->
    case is_on() of
        true ->
            Span = #{name => atom_to_binary(What), kind => server, sandbox => Id},
            within(Parent, Span, fun(Own, InSdk) ->
                adopt(Own, fun() -> ok = quorate_trace_sdk:make_current(InSdk), Fun() end)
            end);
        false ->
            adopt(Parent, Fun)
    end;
serve(Context, _, _, Fun) ->
    adopt(Context, Fun).

%% @doc Ends the span of a job whose function won't return, because it waits.
-spec end_job() -> ok.
end_job() ->
    _ = case erase(?JOB) of
            undefined -> ok;
            Open -> close(Open, ok)
        end,
    ok.

%% @doc Records a user's event.
-spec event(binary(), atom() | binary(), term()) -> ok | {error, busy}.
event(Operation, Type, Metadata) ->
    Name = case is_atom(Type) of true -> atom_to_binary(Type); false -> Type end,
    Parent = case current() of
                 none -> quorate_trace_context:of_operation(Operation);
                 Context -> Context
             end,
    Event = #{name => Name, kind => event, operation_id => Operation, type => Type,
              metadata => Metadata, timestamp => os:system_time(microsecond), duration => 0},
    case is_on() of
        true -> quorate_trace_buffer:add(event, span(Parent, new_span_id(), Event));
        false -> ok
    end.

%% @doc Notes a trace that waits for the next {@link shared/3} of this process.
-spec share(context()) -> ok.
share({_, _, true} = Context) ->
    _ = is_on() andalso put(?SHARED, [Context | sharing(get(?SHARED))]),
    ok;
share(_) ->
    ok.

%% @doc Runs work that several calls wait for, such as one write. Its own calls belong to the
%% first of their traces, and the others link to that. `Fun' returns `{Outcome, _}'.
-spec shared(atom(), Id :: term(), fun(() -> Result)) -> Result.
shared(What, Id, Fun) ->
    case erase(?SHARED) of
        undefined ->
            Fun();
        Contexts ->
            [First | Others] = lists:uniq(lists:reverse(Contexts)),
            Span = #{name => atom_to_binary(What), kind => internal, sandbox => Id},
            #open{own = {Trace, OwnId, _} = Own, in_sdk = InSdk} = Open = open(First, Span, []),
            Linked = Span#{links => [#{trace_id => Trace, span_id => OwnId, relation => batch}]},
            Links = case InSdk of
                        none -> [];
                        _ -> [InSdk]
                    end,
            close_after([Open | [open(Other, Linked, Links) || Other <- Others]],
                        fun() -> quorate_trace_context:with(Own, Fun) end,
                        fun({Outcome, _}) -> Outcome end)
    end.

%% Internals: settings

config() -> persistent_term:get(?MODULE, off).

otel() ->
    case config() of
        #config{otel = Otel} -> Otel;
        off -> none
    end.

%% Putting an equal term changes nothing.
put_config(#{on := IsOn, sample_one_in := OneIn, slow_ms := SlowMs}, Counts, Otel) ->
    Slow = erlang:convert_time_unit(SlowMs, millisecond, perf_counter),
    persistent_term:put(?MODULE, #config{is_on = IsOn, one_in = OneIn, slow = Slow,
                                         counts = Counts, otel = Otel}).

%% Internals: counts

take(Counts, Index) ->
    Count = counters:get(Counts, Index),
    ok = counters:sub(Counts, Index, Count),
    Count.

count(Counts, {ok, _} = Result) ->
    ok = counters:add(Counts, ?SUCCEEDED, 1),
    Result;
count(Counts, Result) ->
    ok = counters:add(Counts, case failure(Result) of none -> ?SUCCEEDED; _ -> ?FAILED end, 1),
    Result.

%% Returns a word for the error. Details may contain the user's data.
failure({ok, _}) -> none;
failure({error, Reason}) -> word(Reason);
failure({stop, {shutdown, _}, _}) -> start_failed;
failure(_) -> none.

word(Reason) when Reason =:= not_found; Reason =:= already_exists; Reason =:= badarg -> none;
word(Reason) when is_atom(Reason) -> Reason;
word(Reason) when is_atom(element(1, Reason)) -> word(element(1, Reason));
word(_) -> error.

%% Internals: spans

%% The clock is random enough, and needs no shared state.
context(none, Now, #config{one_in = OneIn}) when OneIn > 0 ->
    case erlang:phash2(Now, OneIn) of
        0 -> {new_trace_id(), undefined, true};
        _ -> none
    end;
context(Context, _, _) ->
    Context.

as(Context, Fun) -> quorate_trace_context:with(Context, fun() -> Fun(Context) end).

sharing(undefined) -> [];
sharing(Contexts) -> Contexts.

within(Parent, Span, Fun) ->
    #open{own = Own, in_sdk = InSdk} = Open = open(Parent, Span, []),
    _ = case Span of #{name := <<"job">>, kind := server} -> put(?JOB, Open); #{} -> undefined end,
    close_after([Open], fun() -> Fun(Own, InSdk) end, fun(Result) -> Result end).

%% Members don't export a span with the attribute `exporter'. Below a root that the SDK has dropped
%% nothing is sampled, since the SDK would export it without a parent.
open({Trace, ParentId, _} = Parent, Span, Links) ->
    Began = os:perf_counter(),
    case quorate_trace_sdk:start(Parent, with_sandbox(Span), Links, otel()) of
        {ok, Own, InSdk} ->
            #open{parent_id = ParentId, own = Own, began = Began, in_sdk = InSdk,
                  span = Span#{attributes => #{exporter => <<"application">>}}};
        Without ->
            #open{parent_id = ParentId, began = Began, span = Span,
                  own = {Trace, new_span_id(), {Without, ParentId} =/= {dropped, undefined}}}
    end.

close_after(Spans, Fun, Outcome) ->
    try Fun() of
        Result ->
            lists:foreach(fun(Open) -> close(Open, Outcome(Result)) end, Spans),
            Result
    catch
        Class:Reason:Stack ->
            _ = [quorate_trace_sdk:finish(InSdk, exception) || #open{in_sdk = InSdk} <- Spans],
            erlang:raise(Class, Reason, Stack)
    end.

close(#open{parent_id = ParentId, own = {Trace, Own, _}, span = Span} = Open, Result) ->
    ok = quorate_trace_sdk:finish(Open#open.in_sdk, failure(Result)),
    record({Trace, ParentId, true}, Own, Span, Open#open.began, Result).

keep_unanswered(Context, Function, Began, {error, Reason} = Result)
  when Reason =:= timeout; Reason =:= no_member ->
    _ = keep(Context, #{name => atom_to_binary(Function)}, Began, Result),
    Result;
keep_unanswered(_, _, _, Result) ->
    Result.

%% Asks the buffer first, since ids are expensive when all calls fail.
keep(Context, Span, Began, Result) ->
    is_on() andalso quorate_trace_buffer:has_space(problem)
        andalso record(or_new(Context), new_span_id(), Span#{kind => client}, Began, Result).

or_new(none) -> {new_trace_id(), undefined, false};
or_new(Context) -> Context.

record(Parent, Own, Span, Began, Result) ->
    Took = max(0, os:perf_counter() - Began),
    Duration = erlang:convert_time_unit(Took, perf_counter, microsecond),
    Timed = with_sandbox(Span#{timestamp => os:system_time(microsecond) - Duration,
                               duration => Duration}),
    _ = case {failure(Result), config()} of
            {none, #config{slow = Slow}} when Took < Slow ->
                quorate_trace_buffer:add(sampled, span(Parent, Own, Timed));
            {none, _} ->
                quorate_trace_buffer:add(problem, span(Parent, Own, Timed));
            {Word, _} ->
                quorate_trace_buffer:add(problem,
                                         span(Parent, Own, Timed#{error => atom_to_binary(Word)}))
        end,
    ok.

span({Trace, Parent, _}, Own, Span) ->
    Span#{trace_id => Trace, span_id => Own, parent_id => Parent, node => node(),
          attributes => maps:get(attributes, Span, #{})}.

%% A target may be a name, or no id at all.
with_sandbox(#{sandbox := Target} = Span) ->
    case quorate_node_table:id(Target) of
        {ok, Id} when byte_size(Id) > 0, byte_size(Id) < 256 -> Span#{sandbox := Id};
        _ -> maps:remove(sandbox, Span)
    end;
with_sandbox(Span) ->
    Span.
