%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the process of a sandbox for a call, and waits while the sandbox starts or
%% moves away from a lost worker. Wakes one that sleeps.
%%
%% The members return the current owner, so a former owner is never found. They learn of the
%% end of a worker later than nodes that can't reach it. So if the owner has ended or can't
%% be reached, they are asked again until the owner changes.
-module(quorate_locator).

-export([await/2, await/3, await_way/3]).

%% The first pause between two questions. It is short, since most starts and moves take
%% milliseconds.
-define(PAUSE_MIN_MS, 4).
-define(PAUSE_MAX_MS, 200).

%% How to find out whether a process can be called, and by which way.
-type look() :: fun((pid()) -> {alive, Way :: term()} | ended | unknown).

%% @doc Returns the sandbox once it runs and its process can be called.
-spec await(quorate:any_id(), pos_integer()) -> quorate:result(quorate:sandbox()).
await(Id, Timeout) when is_integer(Timeout), Timeout > 0 ->
    sandbox(ask({Id, until(Timeout), fun look/1}, ?PAUSE_MIN_MS));
await(_, _) ->
    {error, {badarg, timeout}}.

%% @doc As {@link await/2}, for a sandbox that a member has just returned.
-spec await(quorate:any_id(), quorate:sandbox(), Until :: integer()) ->
          quorate:result(quorate:sandbox()).
await(Id, Sandbox, Until) ->
    sandbox(consider(Sandbox, {Id, Until, fun look/1}, ?PAUSE_MIN_MS)).

%% @doc As {@link await/2}, and returns the process, and the way that `Look' has found to it;
%% `direct' if its node doesn't answer.
-spec await_way(quorate:any_id(), pos_integer(), look()) ->
          {ok, pid(), Way :: term()} | {error, quorate:reason()}.
await_way(Id, Timeout, Look) ->
    case ask({Id, until(Timeout), Look}, ?PAUSE_MIN_MS) of
        {ok, #{pid := Pid}, Way} -> {ok, Pid, Way};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

until(Timeout) -> erlang:monotonic_time(millisecond) + Timeout.

left(Until) -> Until - erlang:monotonic_time(millisecond).

look(Pid) ->
    case quorate_name_client:life(Pid) of
        alive -> {alive, direct};
        Other -> Other
    end.

sandbox({ok, Sandbox, _}) -> {ok, Sandbox};
sandbox({error, Reason}) -> {error, Reason}.

ask({Id, Until, _} = Wanted, Pause) ->
    case quorate_client:sandbox(Id, #{timeout => max(1, left(Until))}) of
        {ok, Sandbox} -> consider(Sandbox, Wanted, Pause);
        {error, Reason} -> {error, Reason}
    end.

consider(#{status := {failed, Reason}}, _, _) ->
    {error, {start_failed, Reason}};
consider(#{status := sleeping}, {Id, Until, _} = Wanted, Pause) ->
    case quorate_client:wake(Id, #{timeout => max(1, left(Until))}) of
        {ok, Sandbox} -> consider(Sandbox, Wanted, Pause);
        {error, sleeping} -> again(Wanted, Pause); % it ran meanwhile
        {error, Reason} -> {error, Reason}
    end;
%% The leader places those first that somebody waits for there. Not every cluster and role can.
consider(#{status := unplaced}, {Id, Until, _} = Wanted, Pause) ->
    case quorate_client:wake(Id, #{timeout => max(1, left(Until))}) of
        {ok, Sandbox} -> consider(Sandbox, Wanted, Pause);
        _ -> again(Wanted, Pause)
    end;
%% It is about to end here: a call could come too late.
consider(#{moving := true}, Wanted, _) ->
    again(Wanted, ?PAUSE_MIN_MS);
consider(#{pid := Pid} = Sandbox, {_, Until, Look} = Wanted, Pause) when is_pid(Pid) ->
    case {Look(Pid), left(Until) > Pause} of
        {{alive, Way}, _} -> {ok, Sandbox, Way};
        %% No other worker owns the sandbox, and a call may still reach this one.
        {unknown, false} -> {ok, Sandbox, direct};
        _ -> again(Wanted, Pause)
    end;
consider(_, Wanted, Pause) ->
    again(Wanted, Pause).

again({_, Until, _} = Wanted, Pause) ->
    case left(Until) of
        Left when Left > Pause ->
            receive after Pause -> ask(Wanted, min(Pause + Pause div 2, ?PAUSE_MAX_MS)) end;
        Left ->
            receive after max(0, Left) -> {error, timeout} end
    end.
