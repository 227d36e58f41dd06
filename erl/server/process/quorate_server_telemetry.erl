%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Publishes the telemetry events below `[quorate, server]' (docs/reference/telemetry.md): a
%% span around each call, callback, timer, task, job, step and write. The events are those of
%% `telemetry:span/3', except that a returned error can also end a span as an exception.
%%
%% With no handler attached to these events, a span only reads a flag. A `sys' debug function in the
%% process of the library `telemetry' keeps the flag current.
-module(quorate_server_telemetry).

-include("../quorate_server.hrl").

-export([call/3, callback/3, task/3, write/2, permit/2, gave_up/2]).
-export([end_job/0, step/3]).

%% Each call runs these.
-compile({inline, [own_span/4]}).

%% Under ?IDENTITY in the process dictionary: the server that the spans of the process name.
-type identity() :: {module(), Key :: binary()} | undefined.
-type ending() :: {stop | exception, Metadata :: map()}.

%% In the dictionary of a job's task: its open span.
-define(JOB, '$quorate_job_span').

%% @doc Runs a request with all its attempts. The caller has checked that there are handlers.
-spec call(quorate_server_options:address(), term(), fun(() -> Result)) -> Result.
call(#{module := Module, key := Key}, Body, Fun) ->
    span(call, {Module, Key}, request(Body), Fun, fun answered/1).

%% @doc Runs a callback. Tasks and jobs have their spans from {@link task/3}.
-spec callback(atom(), quorate_server_callback:context(), fun(() -> Result)) -> Result.
callback(What, _, Fun) when What =:= options; What =:= async; What =:= job ->
    Fun();
callback(handle_timer, Context, Fun) ->
    own_span(timer, #{name => maps:get(timer, Context, undefined)}, Fun, fun returned/1);
callback(What, _, Fun) ->
    own_span(callback, #{callback => What}, Fun, fun returned/1).

%% @doc Runs the function of a task, or one attempt of a job.
-spec task(task | job, map(), fun(() -> Result)) -> Result.
task(Kind, Metadata, Fun) -> own_span(Kind, Metadata, Fun, fun returned/1).

%% @doc Runs the function of a step, in any process of its job. The caller has checked that there
%% are handlers.
-spec step(identity(), map(), fun(() -> Result)) -> Result.
step(Identity, Metadata, Fun) -> span(step, Identity, Metadata, Fun, fun stepped/1).

%% @doc Ends the span of a job whose function won't return, because it waits.
-spec end_job() -> ok.
end_job() ->
    case erase(?JOB) of
        {Began, Metadata} -> finish(job, Began, Metadata, {stop, #{}});
        undefined -> ok
    end.

%% @doc Runs the write of a value with this many bytes.
-spec write(non_neg_integer(), fun(() -> Result)) -> Result.
write(Size, Fun) -> own_span(write, #{size => Size}, Fun, fun written/1).

%% @doc Reports that a job or a projection got its permit after this many ms.
-spec permit(For :: tuple(), non_neg_integer()) -> ok.
permit(For, Ms) ->
    case {quorate_telemetry_handlers:any(), get(?IDENTITY)} of
        {true, {Module, Key}} ->
            Metadata = case For of
                           {job, Limit, _} -> #{kind => job, limit => Limit};
                           {project, _} -> #{kind => projection}
                       end,
            quorate_telemetry:execute([quorate, server, permit],
                                      #{wait => erlang:convert_time_unit(Ms, millisecond, native)},
                                      Metadata#{module => Module, key => Key});
        _ ->
            ok
    end.

%% @doc Tells that a job has given up after this many attempts.
-spec gave_up(non_neg_integer(), map()) -> ok.
gave_up(Attempts, Metadata) ->
    case {quorate_telemetry_handlers:any(), get(?IDENTITY)} of
        {true, {Module, Key}} ->
            quorate_telemetry:execute([quorate, server, job, give_up], #{attempts => Attempts},
                                      Metadata#{module => Module, key => Key});
        _ ->
            ok
    end.

%% Internals

request({Operation, Request}) -> #{operation => Operation, request => Request};
request(Operation) -> #{operation => Operation}.

answered({error, {exception, Class, Reason, Stack}}) -> exception(Class, Reason, Stack);
answered({error, Reason} = Error) ->
    {stop, #{result => quorate_telemetry:result(Error), error => Reason}};
answered(_) -> {stop, #{result => ok}}.

returned(_) -> {stop, #{}}.

stepped({{error, {Class, Reason, Stack}}, _}) -> exception(Class, Reason, Stack);
stepped(_) -> {stop, #{}}.

written({ok, _}) -> {stop, #{}};
written({_, {exception, Class, Reason, Stack}}) -> exception(Class, Reason, Stack);
written({_, Reason}) -> exception(exit, {not_saved, Reason}, []).

exception(throw, {'$quorate_snooze', _}, _) ->
    {stop, #{}};
exception(Class, Reason, Stack) ->
    {exception, #{kind => Class, reason => Reason, stacktrace => Stack}}.

own_span(Name, Metadata, Fun, Ending) ->
    case quorate_telemetry_handlers:any() of
        true -> span(Name, get(?IDENTITY), Metadata, Fun, Ending);
        false -> Fun()
    end.

-spec span(atom(), identity(), map(), fun(() -> Result), fun((Result) -> ending())) -> Result.
span(_, undefined, _, Fun, _) ->
    Fun();
span(Name, {Module, Key}, Given, Fun, Ending) ->
    Metadata = Given#{module => Module, key => Key, telemetry_span_context => make_ref()},
    Began = erlang:monotonic_time(),
    ok = quorate_telemetry:execute([quorate, server, Name, start],
                                   #{monotonic_time => Began, system_time => erlang:system_time()},
                                   Metadata),
    _ = case Name of job -> put(?JOB, {Began, Metadata}); _ -> undefined end,
    try Fun() of
        Result ->
            ok = finish(Name, Began, Metadata, Ending(Result)),
            Result
    catch
        Class:Reason:Stack ->
            ok = finish(Name, Began, Metadata, exception(Class, Reason, Stack)),
            erlang:raise(Class, Reason, Stack)
    end.

finish(Name, Began, Metadata, {Event, More}) ->
    Now = erlang:monotonic_time(),
    Measurements = (maps:with([size], Metadata))#{duration => Now - Began, monotonic_time => Now},
    quorate_telemetry:execute([quorate, server, Name, Event], Measurements,
                              maps:merge(Metadata, More)).
