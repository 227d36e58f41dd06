%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells quorate_server_findings when a server's timers keep failing or its state can't be
%% loaded, and when that is over. A part of the server's process. What it knows is in the process
%% dictionary, because the rollback of a batch must not undo it.
-module(quorate_server_health).

-include("quorate_server_process.hrl").

-export([timer_failed/1, loaded/3, waits/2]).

%% After this many failures in a row a timer is reported.
-define(FAILURES_MIN, 3).
%% The reason of a timer's last failure, while any timer has failures.
-define(TIMER, '$quorate_timer_failure').
%% What was reported of it.
-define(REPORTED, '$quorate_timer_finding').
%% What was reported of the last load.
-define(LOAD, '$quorate_load_finding').

%% @doc Notes why a timer has failed.
-spec timer_failed(Reason :: term()) -> ok.
timer_failed(Reason) ->
    _ = put(?TIMER, quorate_reason:kind(Reason)),
    ok.

%% @doc Notes the outcome of a load. A failing `init/1' concerns one key that may be invalid, and no
%% state.
-spec loaded(init | load, ok | {error | retry, term()}, quorate:id()) -> ok.
loaded(_, ok, Id) -> tell(?LOAD, undefined, Id, load);
loaded(init, {error, {exception, _, _, _}}, _) -> ok;
loaded(_, {error, Reason}, Id) -> tell(?LOAD, quorate_reason:kind(Reason), Id, load);
loaded(_, {retry, _}, _) -> ok.

%% @doc Looks at the timers at the start, and after each batch while some have failures.
-spec waits(first | again, #server{}) -> ok.
waits(When, #server{id = Id, data = #data{store = Store}, is_deleted = IsDeleted}) ->
    _ = IsDeleted andalso tell(?LOAD, undefined, Id, load),
    case get(?TIMER) of
        undefined when When =:= again ->
            ok;
        Known ->
            Timers = quorate_timers:list(quorate_server_value:timers(Store)),
            case lists:max([0 | [Failures || #{failures := Failures} <- Timers]]) of
                0 -> _ = erase(?TIMER), tell(?REPORTED, undefined, Id, timer);
                Most -> failing(Most, case Known of undefined -> earlier; _ -> Known end, Id)
            end
    end.

%% Internals

failing(Failures, Reason, Id) ->
    _ = put(?TIMER, Reason),
    tell(?REPORTED, case Failures >= ?FAILURES_MIN of true -> Reason; false -> undefined end,
         Id, timer).

%% Tells only of changes. The first success also clears what a crashed process of this ownership
%% has reported.
tell(Key, Text, Id, Kind) ->
    case put(Key, {told, Text}) of
        {told, Text} -> ok;
        _ when Text =:= undefined -> quorate_server_findings:clear(Id, Kind);
        _ -> quorate_server_findings:report(Id, Kind, Text)
    end.
