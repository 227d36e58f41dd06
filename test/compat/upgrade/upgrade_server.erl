%% SPDX-License-Identifier: Apache-2.0
%% A server with history that counts its calls and its timers, and callers that keep it busy. Each
%% call has a request id and sets a timer, so both counts show a lost or a repeated change.
-module(upgrade_server).
-export([options/0, init/1, handle_call/3, handle_timer/3]).
-export([call/3, start_load/1, progress/1, stop_load/1]).

%% So large a state is written as patches.
-define(BALLAST, 20000).
-define(PAUSE_MS, 150).
-define(CALL_MS, 20000).

options() -> #{history => true, keep_request_ids => 3600000}.

init(_Key) -> {ok, #{calls => 0, fired => 0, ballast => rand:bytes(?BALLAST)}}.

handle_call({add, TimerMs}, _, #{calls := Calls} = State) ->
    {reply, Calls + 1, State#{calls := Calls + 1}, [{timer, Calls + 1, {in, TimerMs}, ring}]};
handle_call(count, _, #{calls := Calls} = State) ->
    {reply, Calls + 1, State#{calls := Calls + 1}};
handle_call(get, _, #{calls := Calls, fired := Fired} = State) ->
    {reply, {Calls, Fired}, State}.

handle_timer(_, ring, #{fired := Fired} = State) -> {noreply, State#{fired := Fired + 1}}.

%% On a worker

%% Repeats the call while the cluster can't answer. Any other error fails the caller.
call(Key, Request, Id) ->
    case quorate_server:call({?MODULE, Key}, Request, #{request_id => Id, timeout => ?CALL_MS}) of
        {ok, Reply} -> Reply;
        {error, Reason} when Reason =:= timeout; Reason =:= no_quorum; Reason =:= no_member ->
            receive after ?PAUSE_MS -> call(Key, Request, Id) end;
        {error, Reason} -> error({call_failed, Key, Id, Reason})
    end.

start_load(Key) ->
    spawn(fun() ->
        self() ! next,
        try load(Key, [])
        catch error:Reason -> failed(Reason)
        end
    end).

%% The number of replies so far.
progress(Load) -> length(ask(Load, replies)).

%% The replies, the oldest first. That of the Nth call has the request id {Load, N}.
stop_load(Load) -> ask(Load, stop).

ask(Load, What) ->
    Load ! {What, self()},
    receive
        {Load, {ok, Replies}} -> Replies;
        {Load, {error, Reason}} -> error(Reason)
    end.

load(Key, Replies) ->
    receive
        {What, From} ->
            From ! {self(), {ok, lists:reverse(Replies)}},
            What =:= stop orelse load(Key, Replies);
        next ->
            Reply = call(Key, {add, 100}, {self(), length(Replies) + 1}),
            _ = erlang:send_after(?PAUSE_MS, self(), next),
            load(Key, [Reply | Replies])
    end.

failed(Reason) ->
    receive {_, From} -> From ! {self(), {error, Reason}} end.
