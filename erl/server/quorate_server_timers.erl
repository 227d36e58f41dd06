%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The durable timers of a server, and its option `delete_after'. A part of the server's
%% process. A timer is removed in the batch that has the effect of its callback, so it changes the
%% state once.
-module(quorate_server_timers).

-include("quorate_server_process.hrl").

-export([action/2, arm/1, pause/1, next_due/1, handled/2, failed/3, touch/1, expire/2, is_own/1]).

%% The key of the timer of `delete_after'. Its message is the value of the option.
-define(DELETE, '$delete_after').
-define(RETRY_MS, 1000).
-define(RETRY_MAX_MS, 3600000).
-define(PAUSE_MS, 5000).
%% The wall clock may be set. Looking at it counts as use, so it must not keep a server awake.
-define(LOOK_MS, 60000).

%% @doc Carries out the action `timer' or `cancel'.
-spec action(quorate_server:action(), #server{}) -> #server{}.
action({timer, Name, Time, Payload}, Server) ->
    change(Name, {quorate_timers:time(Time, unix_ms()), Payload, 0}, Server);
action({cancel, Name}, Server) ->
    change(Name, cancel, Server).

%% @doc Has the process get `{timeout, Ref, ?ALARM}' no later than its earliest timer is due.
-spec arm(#server{}) -> #server{}.
arm(#server{alarm = Alarm} = Server) ->
    case {quorate_timers:earliest(timers(Server)), Alarm} of
        {infinity, _} -> Server;
        {At, {Armed, _}} when Armed =< At -> Server;
        {At, _} -> start(At, max(0, At - unix_ms()), Server)
    end.

%% @doc After a refused write, the timers that were due are due again.
-spec pause(#server{}) -> #server{}.
pause(Server) ->
    case next_due(Server) of
        none -> arm(Server);
        _ -> start(0, ?PAUSE_MS, Server)
    end.

-spec next_due(#server{}) -> {Name :: term(), quorate_timers:timer()} | none.
next_due(Server) ->
    case quorate_timers:due(unix_ms(), timers(Server)) of
        [First | _] -> First;
        [] -> none
    end.

-spec handled(Name :: term(), #server{}) -> #server{}.
handled(Name, Server) -> change(Name, cancel, Server).

%% @doc Repeats a timer after a pause that doubles with each failure.
-spec failed(Name :: term(), quorate_timers:timer(), #server{}) -> #server{}.
failed(Name, {_, Payload, Failures}, Server) ->
    Pause = min(?RETRY_MS bsl min(Failures, 16), ?RETRY_MAX_MS),
    change(Name, {unix_ms() + Pause, Payload, Failures + 1}, Server).

%% @doc Postpones the deletion after a call or a cast. If that would be the only change, it
%% postpones it by a tenth more, so that most reads need no write.
-spec touch(#server{}) -> #server{}.
touch(#server{options = #{delete_after := Ms}, data = #data{state = {loaded, _}}} = Server) ->
    Due = unix_ms() + Ms + 1,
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

timers(#server{data = #data{store = Store}}) -> quorate_server_store:timers(Store).

change(Name, Change, Server) -> quorate_server_batch:change_timers(#{Name => Change}, Server).

start(At, Ms, #server{alarm = Alarm, options = #{sleep_after := SleepAfter}} = Server) ->
    _ = [erlang:cancel_timer(Ref) || {_, Ref} <- [Alarm]],
    Look = case SleepAfter of
               infinity -> ?LOOK_MS;
               _ -> 2 * SleepAfter + ?LOOK_MS
           end,
    Server#server{alarm = {At, erlang:start_timer(min(Ms, Look), self(), ?ALARM)}}.
