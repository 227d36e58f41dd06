%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the deadline of a `gen_server' timeout, in that server. Each system message restarts
%% the timeout, and none can set it. So from a reading or a restore until the next message, a timer
%% stands in for it.
-module(quorate_tree_timeout).

-export([first/1, event/1, read/2, start/3, fired/3, cancel/0, without_own/1]).
-export([outcome/0, put_outcome/1]).

-export_type([outcome/0]).

-include("../quorate_tree_waits.hrl").

%% How the last timeout that was seen has ended.
-type outcome() :: fired | canceled | undefined.

-record(timeout, {timer = none :: reference() | none,
                  due = 0 :: integer(),
                  ms = 0 :: non_neg_integer(),
                  message :: term()}).

-define(KEY, '$quorate_tree_timeout').
-define(IDLE_SINCE, '$quorate_tree_idle_since').
-define(OUTCOME, '$quorate_tree_timeout_outcome').

%% @doc Notes the timeout of `init', and returns its message.
-spec first(quorate_tree_otp:loop() | none) -> [term()].
first(none) ->
    [];
first(#{message := Message}) ->
    ok = event(done),
    _ = put(?KEY, #timeout{message = Message}),
    [Message].

-spec event(quorate_tree_otp:message()) -> ok.
event(done) ->
    _ = put(?IDLE_SINCE, erlang:monotonic_time(millisecond)),
    ok;
event(Event) ->
    case get(?KEY) of
        undefined -> ok;
        #timeout{message = Message} when Event =:= {message, Message} -> finish(fired);
        #timeout{} -> finish(canceled)
    end.

%% @doc Returns the running timeout.
-spec read(quorate_tree_otp:loop() | none, #{term() => #wait{}}) ->
          [{Due :: integer(), Ms :: non_neg_integer(), Message :: term()}].
read(Loop, Waits) ->
    Now = erlang:monotonic_time(millisecond),
    case {get(?KEY), Loop} of
        {#timeout{timer = Timer, due = Due, ms = Ms, message = Message}, _} when Timer =/= none ->
            [{Due, Ms, Message}];
        {_, none} ->
            [];
        {_, #{timer := Ref, message := Message}} when is_map_key(Ref, Waits) ->
            #wait{began = Began, due = Due} = map_get(Ref, Waits),
            [{Due, max(0, Due - quorate_tree_events:due(Began, 0)), Message}];
        {_, #{ms := Ms, message := Message}} when Ms > 0 ->
            Due = min(Now, get(?IDLE_SINCE)) + 1 + Ms,
            ok = start(Due, Ms, Message),
            [{Due, Ms, Message}];
        {_, #{message := Message}} ->
            [{Now, 0, Message}]
    end.

%% @doc A timeout that is due comes before any message from now on.
-spec start(Due :: integer(), Ms :: non_neg_integer(), Message :: term()) -> ok.
start(Due, Ms, Message) ->
    case Due > erlang:monotonic_time(millisecond) of
        true -> keep(erlang:send_after(Due, self(), Message, [{abs, true}]), Due, Ms, Message);
        false -> self() ! Message, fired(Due, Ms, Message)
    end.

%% @doc Notes a timeout that is due, and whose message the caller puts into the mailbox.
-spec fired(Due :: integer(), Ms :: non_neg_integer(), Message :: term()) -> ok.
fired(Due, Ms, Message) -> keep(make_ref(), Due, Ms, Message).

-spec cancel() -> ok.
cancel() ->
    case erase(?KEY) of
        #timeout{timer = Timer, message = Message} when Timer =/= none ->
            case erlang:cancel_timer(Timer) of
                false -> receive Message -> ok after 0 -> ok end;
                _ -> ok
            end;
        _ ->
            ok
    end.

%% @doc Removes the message of the timer from a copy of the mailbox.
-spec without_own([term()]) -> [term()].
without_own(Mail) ->
    case get(?KEY) of
        #timeout{timer = Timer, message = Message} when Timer =/= none, Mail =/= [] ->
            case erlang:read_timer(Timer) of
                false -> lists:delete(Message, Mail);
                _ -> Mail
            end;
        _ ->
            Mail
    end.

-spec outcome() -> outcome().
outcome() -> get(?OUTCOME).

-spec put_outcome(outcome()) -> ok.
put_outcome(undefined) -> ok;
put_outcome(Outcome) -> _ = put(?OUTCOME, Outcome), ok.

%% Internals

finish(Outcome) ->
    ok = put_outcome(Outcome),
    cancel().

keep(Timer, Due, Ms, Message) ->
    _ = put(?KEY, #timeout{timer = Timer, due = Due, ms = Ms, message = Message}),
    ok.
