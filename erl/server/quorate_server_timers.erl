%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The durable timers of a server, and its option `delete_after'. A part of the server's
%% process. A timer is removed in the batch that has the effect of its callback, so it changes the
%% state once.
-module(quorate_server_timers).

-include("quorate_server_process.hrl").

-export([action/2, resumed/2, arm/1, pause/1, has_rung/1, next_due/1, handled/3, failed/3]).
-export([touch/1, expire/2, is_own/1]).

%% The key of the timer of `delete_after'. Its message is the value of the option.
-define(DELETE, '$delete_after').
%% The leader wakes a server by its own clock, which may be this far ahead.
-define(EARLY_MS, 1000).
%% Between reading the clock in resume/2 and its result.
-define(SAME_MS, 10).
-define(PAUSE_MS, 5000).
%% The wall clock may be set. Looking at it counts as use, so it must not keep a server awake.
-define(LOOK_MS, 60000).

%% @doc Carries out the action `timer' or `cancel'.
-spec action(quorate_server:action(), #server{}) -> #server{}.
action(Action, #server{data = #data{renewals = Renewals} = Data} = Server) ->
    Name = element(2, Action),
    #server{data = Changed} = Next = change(Name, timer(Action, Data), Server),
    Next#server{data = Changed#data{renewals = maps:remove(Name, Renewals)}}.

%% @doc Takes the actions out of those of resume/2 that would replace a timer that is due: it may
%% be the reason why the server was woken. They follow once that timer is handled, unless they only
%% set the same timer again.
-spec resumed([quorate_server:action()], #server{}) -> {[quorate_server:action()], #server{}}.
resumed(Actions, #server{data = Data} = Server) ->
    Soon = unix_ms() + ?EARLY_MS,
    Due = maps:filter(fun(_, Timer) -> element(1, Timer) =< Soon orelse element(3, Timer) > 0 end,
                      timers(Server)),
    Last = maps:from_list([{element(2, Action), Action} || Action <- Actions, is_timer(Action)]),
    Held = maps:filter(fun(Name, Action) -> is_map_key(Name, Due) andalso sets(Action) end, Last),
    Renewals = maps:filter(fun(Name, Action) -> not is_same(Action, map_get(Name, Due)) end, Held),
    {[Action || Action <- Actions,
                not (is_timer(Action) andalso is_map_key(element(2, Action), Held))],
     Server#server{data = Data#data{renewals = Renewals}}}.

%% @doc Has the process get `{timeout, Ref, ?ALARM}' no later than its earliest timer is due.
-spec arm(#server{}) -> #server{}.
arm(#server{alarm = Alarm} = Server) ->
    case {quorate_timers:earliest(timers(Server)), Alarm} of
        {infinity, _} -> Server;
        {At, {Armed, _, _}} when Armed =:= paused; Armed =< At -> Server;
        {At, _} -> start(At, max(0, At - unix_ms()), Server)
    end.

%% @doc After a refused write, the timers that were due are due again. Further refusals don't
%% prolong the pause.
-spec pause(#server{}) -> #server{}.
pause(#server{alarm = {paused, _, _}} = Server) ->
    Server;
pause(Server) ->
    case next_due(Server) of
        none -> arm(Server);
        _ -> start(paused, ?PAUSE_MS, Server)
    end.

%% @doc Returns whether the message of the alarm was sent. A callback may have received it.
-spec has_rung(#server{}) -> boolean().
has_rung(#server{alarm = {_, _, Rings}}) -> quorate_deadline:now_ms() >= Rings;
has_rung(#server{alarm = none}) -> false.

-spec next_due(#server{}) -> {Name :: term(), quorate_timers:timer()} | none.
next_due(Server) ->
    case quorate_timers:due(unix_ms(), timers(Server)) of
        [First | _] -> First;
        [] -> none
    end.

-spec handled(Name :: term(), quorate_timers:timer(), #server{}) -> #server{}.
handled(Name, Timer, Before) ->
    Server = change(Name, quorate_timers:next(unix_ms(), Timer), Before),
    case Server#server.data of
        #data{renewals = #{Name := Action}} -> action(Action, Server);
        #data{} -> Server
    end.

-spec failed(Name :: term(), quorate_timers:timer(), #server{}) -> #server{}.
failed(Name, Timer, Server) -> change(Name, quorate_timers:failed(unix_ms(), Timer), Server).

%% @doc Postpones the deletion after a call or a cast. If that would be the only change, it
%% postpones it by a tenth more, so that most reads need no write.
-spec touch(#server{}) -> #server{}.
touch(#server{options = #{delete_after := Ms}, data = #data{state = {loaded, _}}} = Server) ->
    Due = delay_start() + Ms + 1,
    case {timers(Server), quorate_server_batch:has_state(Server), Server#server.batch} of
        {#{?DELETE := {At, Ms, _}}, _, _} when At >= Due -> Server;
        {_, false, _} -> Server;
        {_, true, none} -> change(?DELETE, {Due + Ms div 10, Ms, 0}, Server);
        {_, true, _} -> change(?DELETE, {Due, Ms, 0}, Server)
    end;
touch(Server) ->
    Server.

%% @doc Returns whether a timer is that of `delete_after'.
-spec is_own(Name :: term()) -> boolean().
is_own(Name) -> Name =:= ?DELETE.

%% @doc Handles that timer, by the option in the present code.
-spec expire(quorate_timers:timer(), #server{}) -> #server{}.
expire({At, Before, _}, #server{options = #{delete_after := Ms}} = Server) when Ms > Before ->
    change(?DELETE, {At + Ms - Before, Ms, 0}, Server);
expire(_, #server{options = #{delete_after := _}, data = #data{requests = Requests}} = Server) ->
    Forgotten = quorate_server_requests:forget_replies(Requests),
    quorate_server_batch:delete(quorate_server_batch:put_requests(Forgotten, Server));
expire(_, Server) ->
    change(?DELETE, cancel, Server).

%% Internals

unix_ms() -> quorate_server_table:now().

%% Delays are rounded up by a millisecond, which a manual clock doesn't need.
delay_start() ->
    case quorate_server_table:is_manual() of
        true -> unix_ms() - 1;
        false -> unix_ms()
    end.

timers(#server{data = #data{store = Store}}) -> quorate_server_value:timers(Store).

is_timer(Action) -> element(1, Action) =:= cancel orelse sets(Action).

sets(Action) -> element(1, Action) =:= timer.

%% resume/2 may derive a deadline from the state, as a time or as the delay that is left. A timer
%% with failures has the time of its next attempt.
is_same({timer, _, {every, _}, _}, _) ->
    false;
is_same({timer, _, Time, Payload}, {At, Payload, Failures}) ->
    Now = unix_ms(),
    New = quorate_timers:time(Time, Now),
    New =< Now orelse (Failures =:= 0 andalso New =< At + ?SAME_MS);
is_same(_, _) ->
    false.

%% A periodic timer that is set again unchanged keeps its phase.
timer({timer, Name, {every, Ms}, Payload}, #data{store = Store}) ->
    case quorate_server_value:timers(Store) of
        #{Name := {_, Payload, _, {Ms, _}} = Same} -> Same;
        #{} -> quorate_timers:every(Ms, Payload, delay_start())
    end;
timer({timer, _, Time, Payload}, _) ->
    {quorate_timers:time(Time, delay_start()), Payload, 0};
timer({cancel, _}, _) ->
    cancel.

change(Name, Change, Server) -> quorate_server_batch:change_timers(#{Name => Change}, Server).

start(At, Ms, #server{alarm = Alarm, options = #{sleep_after := SleepAfter}} = Server) ->
    _ = [erlang:cancel_timer(Ref) || {_, Ref, _} <- [Alarm]],
    Look = case SleepAfter of
               infinity -> ?LOOK_MS;
               _ -> 2 * SleepAfter + ?LOOK_MS
           end,
    Wait = case Ms > 0 andalso At =/= paused andalso quorate_server_table:is_manual() of
               true -> Look;
               false -> min(Ms, Look)
           end,
    Server#server{alarm = {At, erlang:start_timer(Wait, self(), ?ALARM),
                           quorate_deadline:in(Wait)}}.
