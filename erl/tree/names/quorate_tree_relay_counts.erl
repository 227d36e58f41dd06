%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts the calls that pass a relay, for the finding `sandbox_calls_failing'. Runs in the
%% relay.
%%
%% A call doesn't tell its timeout, so an answer may come after its caller has given up. A caller
%% monitors the relay while it waits. So it has given up as many of its calls as it lacks monitors.
-module(quorate_tree_relay_counts).

-export([asked/1, answered/1, failed/2]).

-include("quorate_tree_relay.hrl").

-record(caller, {calls = 0 :: non_neg_integer(),
                 given_up = 0 :: non_neg_integer(), % of these, at the last look
                 since :: integer()}).              % since when it has had calls

-define(CALLERS, '$quorate_relay_callers').
-define(NEXT_LOOK, '$quorate_relay_next_look').
%% A look costs as much as there are monitors and callers. So it is only for slow calls, and rarer
%% in a crowd.
-define(SLOW_MS, 20).
-define(LOOKED_AT_A_MS, 10).

-dialyzer({no_opaque, is_call/1}).

-spec asked(#mail{}) -> ok.
asked(#mail{sender = Sender} = Mail) ->
    case {is_call(Mail), callers()} of
        {true, #{Sender := #caller{calls = Calls} = Caller} = Callers} ->
            put_callers(Callers#{Sender := Caller#caller{calls = Calls + 1}});
        {true, Callers} ->
            put_callers(Callers#{Sender => #caller{calls = 1, since = quorate_deadline:now_ms()}});
        {false, _} ->
            ok
    end.

%% @doc Call it before the answer is sent, which ends the caller's monitor.
-spec answered(#mail{}) -> ok.
answered(#mail{sender = Sender} = Mail) ->
    case is_call(Mail) of
        true -> ok = look_if_slow(Sender), quorate_trace:count(settle(Sender));
        false -> ok
    end.

%% @doc A lookup that fails counts too, because its call is never made.
-spec failed(#mail{}, Reason :: term()) -> ok.
failed(#mail{sender = Sender, asker = Asker} = Mail, Reason) ->
    case {is_call(Mail), Asker} of
        {true, _} -> _ = settle(Sender), quorate_trace:count({error, Reason});
        {false, {alias, _}} -> quorate_trace:count({error, Reason});
        {false, _} -> ok
    end.

%% Internals

%% Quorate's own calls have a carrier, and count themselves.
is_call(#mail{asker = {call, {_, [[alias | _] | _]}}}) -> false;
is_call(#mail{asker = {call, _}}) -> true;
is_call(_) -> false.

%% The oldest call of a caller is the first to be answered, and to be given up.
settle(Sender) ->
    case callers() of
        #{Sender := #caller{calls = 1} = Caller} = Callers ->
            ok = put_callers(maps:remove(Sender, Callers)),
            result(Caller);
        #{Sender := #caller{calls = Calls, given_up = GivenUp} = Caller} = Callers ->
            Rest = Caller#caller{calls = Calls - 1, given_up = max(0, GivenUp - 1)},
            ok = put_callers(Callers#{Sender := Rest}),
            result(Caller);
        #{} ->
            {ok, answered}
    end.

result(#caller{given_up = 0}) -> {ok, answered};
result(#caller{}) -> {error, timeout}.

look_if_slow(Sender) ->
    Now = quorate_deadline:now_ms(),
    case {callers(), get(?NEXT_LOOK)} of
        {#{Sender := #caller{since = Since}} = Callers, At}
          when Now - Since >= ?SLOW_MS, At =:= undefined orelse Now >= At ->
            look(Callers, Now);
        _ ->
            ok
    end.

look(Callers, Now) ->
    {_, Watchers} = process_info(self(), monitored_by),
    Monitors = maps:groups_from_list(fun(Watcher) -> Watcher end, Watchers),
    Work = length(Watchers) + map_size(Callers),
    _ = put(?NEXT_LOOK, Now + max(?SLOW_MS, Work div ?LOOKED_AT_A_MS)),
    put_callers(maps:map(fun(Pid, #caller{calls = Calls} = Caller) ->
        Caller#caller{given_up = max(0, Calls - length(maps:get(Pid, Monitors, [])))}
    end, Callers)).

callers() ->
    case get(?CALLERS) of
        undefined -> #{};
        Callers -> Callers
    end.

put_callers(Callers) ->
    _ = put(?CALLERS, Callers),
    ok.
