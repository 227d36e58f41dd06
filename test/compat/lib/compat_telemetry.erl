%% SPDX-License-Identifier: Apache-2.0
%% The telemetry events of a worker, with the keys of their measurements and metadata. The worker
%% has lib/telemetry.erl in place of the library.
-module(compat_telemetry).
-export([note/3, answers/0]).

-define(EVENTS, [[sandbox, started], [sandbox, crashed], [sandbox, stopped], [state, written],
                 [call, stop]]).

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
    [{io_lib:format("telemetry ~w", [[quorate | Event]]), await(Event)} || Event <- ?EVENTS].

await(Event) ->
    compat:await(Event, fun() ->
        case persistent_term:get({?MODULE, [quorate | Event]}, none) of
            none -> false;
            Keys -> {true, Keys}
        end
    end).
