%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The wall clock for data that expires, checked against the members' clocks.
%%
%% With each renewal of the lease, the member says what time most members have
%% (cluster/clocks.h). That is kept as an offset from the monotonic clock, so a step of this node's
%% clock is seen at once. While the clocks agree, all three times are simply this node's:
%%
%% ```
%%   now      the best guess, for time stamps: the members' time if they outvote this node
%%   passed   for deleting: no later than most members' clocks; 0 while those are unknown
%%   steady   as `passed', and without a recent step forward, even if all clocks have made it
%% '''
%%
%% Local mode sends no time, and so corrects nothing.
-module(quorate_clock).

-export([read/1, correct/2, put_members/1, put_steady/1]).

-export_type([kind/0]).

-type kind() :: now | passed | steady.

%% Data may expire this much too early.
-define(AHEAD_MS, 5000).
%% Larger, because a slow link makes clocks look late, and a late time stamp gets a call refused.
-define(OUTVOTED_MS, 30000).

%% @doc Returns Unix time in ms.
-spec read(kind()) -> integer().
read(Kind) -> correct(Kind, os:system_time(millisecond)).

%% @doc The same for a reading of this node's clock that was just taken.
-spec correct(kind(), integer()) -> integer().
correct(steady, Own) ->
    Now = quorate_deadline:now_ms(),
    case quorate_node_table:clock(steady) of
        Offset when is_integer(Offset), Own > Now + Offset + ?AHEAD_MS ->
            min(Now + Offset, correct(passed, Own));
        _ ->
            correct(passed, Own)
    end;
correct(Kind, Own) ->
    case quorate_node_table:clock(members) of
        {_, _, _} = Members ->
            Now = quorate_deadline:now_ms(),
            Now + offset(Kind, Own - Now, Members);
        unknown when Kind =:= passed -> 0;
        _ -> Own
    end.

%% @doc Takes the member's message `attached' or `renewed'. It may have been under way since the
%% request that it answers.
-spec put_members(Message :: term()) -> ok.
put_members(#{time := {Earliest, Latest, Count}, clock := Asked})
  when is_integer(Earliest), is_integer(Latest), is_integer(Count), is_integer(Asked) ->
    Now = quorate_deadline:now_ms(),
    Age = max(0, quorate_os:clock() - Asked),
    quorate_node_table:put_clock(members, {Earliest - Now, Latest + Age - Now, Count});
put_members(#{time := unknown}) ->
    case quorate_node_table:clock(members) of
        none -> quorate_node_table:put_clock(members, unknown);
        _ -> ok
    end;
put_members(_) ->
    quorate_node_table:put_clock(members, none).

%% @doc Sets the wall clock's offset from the monotonic clock, without its recent steps forward.
-spec put_steady(integer()) -> ok.
put_steady(Offset) -> quorate_node_table:put_clock(steady, Offset).

%% Internals

%% A single member outvotes nobody: its clock is as likely to be wrong as this node's.
offset(passed, Own, {Earliest, _, _}) when Own > Earliest + ?AHEAD_MS -> Earliest;
offset(_, Own, {Earliest, _, Count}) when Count > 1, Own < Earliest - ?OUTVOTED_MS -> Earliest;
offset(now, Own, {_, Latest, Count}) when Count > 1, Own > Latest + ?OUTVOTED_MS -> Latest;
offset(_, Own, _) -> Own.
