%% SPDX-License-Identifier: Apache-2.0
%% The telemetry events of a worker, with the keys of their measurements and metadata. The worker
%% has lib/telemetry.erl in place of the library.
-module(compat_telemetry).
-export([note/3, answers/0]).

-define(EVENTS, [[sandbox, started], [sandbox, crashed], [sandbox, stopped], [state, written],
                 [call, stop], [server, permit], [limit, usage], [server, job, give_up]]).
-define(SPANS, [call, callback, timer, task, job, step, write]).

note(Event, Measurements, Metadata) ->
    case persistent_term:get({?MODULE, Event}, none) of
        none -> persistent_term:put({?MODULE, Event}, {keys(Measurements), keys(Metadata)});
        _ -> ok
    end.

keys(Map) -> {words, lists:sort(maps:keys(Map))}.

%% On the only worker of a cluster: [{Label, Answer}].
answers() ->
    {ok, #{pid := Pid}} = quorate:create_sandbox(telemetry, {compat_box, start_link, [x]}),
    {ok, _} = gen_server:call(Pid, {save, 1}),
    ok = gen_server:cast(Pid, fail),
    _ = await([sandbox, crashed]),
    ok = quorate:stop_sandbox(telemetry),
    ok = quorate_server:set_limit(telemetry, #{concurrency => 1}),
    Actions = [{timer, timer, {in, 1}, payload}, {async, task, fun() -> ok end},
               {job, job, {compat_outbox, run, [1]}, #{limit => telemetry}}],
    {ok, ok} = quorate_server:call({compat_outbox, 1}, {actions, Actions}, 30000),
    {error, _} = quorate_server:call({compat_outbox, 1}, fail, 30000),
    _ = await([server, job, stop]),
    ok = compat_jobs:keep_failed({compat_workflow, 1}),
    ok = compat_jobs:place_order(1),
    Spans = [[server, Span, End] || Span <- ?SPANS, End <- [start, stop]]
            ++ [[server, Span, exception] || Span <- [call, callback, job]],
    Answers = [{io_lib:format("telemetry ~w", [[quorate | Event]]), await(Event)}
               || Event <- ?EVENTS ++ Spans],
    _ = [ok = quorate:stop_sandbox(quorate_server:id({Module, 1}))
         || Module <- [compat_outbox, compat_workflow, compat_order]],
    Answers.

await(Event) ->
    compat:await(Event, fun() ->
        case persistent_term:get({?MODULE, [quorate | Event]}, none) of
            none -> false;
            Keys -> {true, Keys}
        end
    end).
