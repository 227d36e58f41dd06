%% SPDX-License-Identifier: Apache-2.0
%% @doc The default callback of checkpoints: reads the state of a sandbox's process. A new
%% owner's start function gets the result.
%%
%% ```
%%   gen_server   its state
%%   gen_statem   {State, Data}
%%   gen_event    [{Handler, Id, State}]
%%   supervisor   #{ChildId => the child's state}; a list if the children have no ids
%% '''
%%
%% The state of the supervisor itself is left out, since it is about processes that will be
%% gone. So is a child without a state, for example a task. A child that is being restarted
%% makes the checkpoint fail: a checkpoint without it would replace an older one that has its
%% state.
-module(quorate_checkpoint).

-export([take/2, can_suspend/1]).

%% @doc Returns the state of a process. Exits after `Timeout' ms.
-spec take(pid(), pos_integer()) -> term().
take(Pid, Timeout) ->
    take_until(Pid, erlang:monotonic_time(millisecond) + Timeout).

%% @doc Returns whether {@link take/2} works while this process is suspended.
-spec can_suspend(pid()) -> boolean().
can_suspend(Pid) ->
    kind(Pid) =:= generic.

%% Internals

take_until(Pid, Until) ->
    case kind(Pid) of
        supervisor ->
            %% The strategy is the second field of a supervisor's state in all releases of
            %% OTP.
            case element(3, sys:get_state(Pid, left(Until))) of
                simple_one_for_one -> nameless(children(Pid, Until), Until);
                _ -> named(children(Pid, Until), Until)
            end;
        dynamic_supervisor ->
            nameless(children(Pid, Until), Until);
        _ ->
            sys:get_state(Pid, left(Until))
    end.

children(Pid, Until) ->
    [{Id, Child} || {Id, Child, _, _} <- gen_server:call(Pid, which_children, left(Until))].

left(Until) ->
    max(0, Until - erlang:monotonic_time(millisecond)).

%% Finds the behaviour by the initial call. A process of kind `other' may not answer system
%% messages.
kind(Pid) ->
    case proc_lib:initial_call(Pid) of
        {supervisor, _, _} -> supervisor;
        {'Elixir.DynamicSupervisor', init, _} -> dynamic_supervisor;
        {gen_event, init_it, _} -> generic;
        {_, init, [_]} -> generic;
        _ -> other
    end.

named(Children, Until) ->
    maps:from_list([{Id, State} || {Id, Pid} <- Children, {ok, State} <- [state(Id, Pid, Until)]]).

state(_, undefined, _) ->
    none;
state(Id, restarting, _) ->
    exit({restarting, Id});
state(_, Pid, Until) ->
    case kind(Pid) of
        other -> none;
        _ -> {ok, take_until(Pid, Until)}
    end.

%% Children without ids come and go, so one that has just ended is left out.
nameless(Children, Until) ->
    [State || {_, Pid} <- Children, is_pid(Pid), {ok, State} <- [state_or_gone(Pid, Until)]].

state_or_gone(Pid, Until) ->
    try
        state(undefined, Pid, Until)
    catch
        exit:Reason ->
            case is_process_alive(Pid) of
                true -> exit(Reason);
                false -> none
            end
    end.
