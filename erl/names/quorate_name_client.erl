%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Registers processes under names, and frees names, in the calling process. The name
%% keeper of the process's node ({@link quorate_name_monitor}) learns of a name before the
%% member does.
-module(quorate_name_client).

-export([register/3, unregister/2, if_alive/1, life/1, ask_its_node/2, seeks_name/1]).

-define(TIMEOUT_MS, 5000).
%% Timeout for asking a process's node whether the process has ended.
-define(ASK_MS, 500).
%% In the dictionary of a process that has asked for a name for itself, until it gets one.
-define(SEEKS_NAME, '$quorate_seeks_name').

%% @doc See {@link quorate:register/3}.
-spec register(quorate:name(), pid(), map()) ->
          quorate:result(quorate:epoch()) | {error, {badarg, not_a_worker | not_alive}}.
register(Name, Pid, Meta) ->
    _ = Pid =:= self() andalso put(?SEEKS_NAME, true),
    Result = claim(Name, Pid, Meta),
    _ = Pid =:= self() andalso element(1, Result) =:= ok andalso erase(?SEEKS_NAME),
    Result.

%% @doc Returns whether a process has a name, or has asked for one.
-spec seeks_name(pid()) -> boolean().
seeks_name(Pid) -> has_asked(Pid) orelse quorate_name_monitor:names_of(Pid) =/= [].

has_asked(Pid) when node(Pid) =:= node() ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} -> lists:keymember(?SEEKS_NAME, 1, Dictionary);
        undefined -> false
    end;
has_asked(_) ->
    false.

claim(Name, Pid, Meta) ->
    %% All calls of one registration share a deadline.
    Until = quorate_deadline:in(?TIMEOUT_MS),
    ok = quorate_mode:await_member(?TIMEOUT_MS),
    case quorate_mode:can_call() of
        true ->
            case register_once(Name, Pid, Meta, Until) of
                {error, {already_exists, Other}} ->
                    instead(if_alive(Other), Name, Other, {Pid, Meta}, Until);
                Answer ->
                    Answer
            end;
        false ->
            {error, not_distributed}
    end.

%% @doc See {@link quorate:unregister/2}.
-spec unregister(quorate:name(), pid()) -> ok | {error, quorate:reason()}.
unregister(Name, Pid) ->
    unregister(Name, Pid, ?TIMEOUT_MS).

unregister(Name, Pid, Timeout) ->
    _ = node(Pid) =:= node() andalso quorate_name_monitor:hide(Name, Pid),
    case free(Name, Pid, Timeout) of
        {error, no_member} ->
            {error, quorate_client:no_member()};
        {error, Reason} when Reason =/= not_found ->
            {error, Reason};
        Answer ->
            ok = quorate_name_cache:forget(Name),
            ok = quorate_name_monitor:forget(Name, Pid),
            Answer
    end.

%% @doc Returns the process, or undefined if it has ended. The name of an ended process is
%% freed a moment later, and a caller that has seen the end may look up the name before that.
%% If the process's node doesn't answer, the process counts as alive.
-spec if_alive(pid()) -> pid() | undefined.
if_alive(Pid) ->
    case life(Pid) of
        ended -> undefined;
        _ -> Pid
    end.

%% @doc Returns whether a process has ended; `unknown' if its node doesn't answer.
-spec life(pid()) -> alive | ended | unknown.
life(Pid) when node(Pid) =:= node() ->
    life_of(is_process_alive(Pid));
life(Pid) ->
    case ask_its_node(Pid, {erlang, is_process_alive, [Pid]}) of
        {ok, IsAlive} -> life_of(IsAlive);
        not_ours_to_connect -> alive;
        _ -> unknown
    end.

%% @doc Returns the result of a function on the node of a process; `undefined' if that node
%% doesn't have the function, `unknown' if it doesn't answer.
-spec ask_its_node(pid(), {module(), atom(), [term()]}) ->
          {ok, term()} | undefined | unknown | not_ours_to_connect.
ask_its_node(Pid, {Module, Function, Args}) ->
    case reach(node(Pid)) of
        reached ->
            try
                {ok, quorate_remote:erpc(node(Pid), Module, Function, Args, ?ASK_MS)}
            catch
                error:{exception, undef, [{Module, Function, _, _} | _]} -> undefined;
                _:_ -> unknown
            end;
        unreachable ->
            unknown;
        not_ours_to_connect ->
            not_ours_to_connect
    end.

%% Internals

life_of(true) -> alive;
life_of(false) -> ended.

%% With `dist_auto_connect' set, connecting nodes is left to the user.
reach(Node) ->
    case {lists:member(Node, nodes(connected)), application:get_env(kernel, dist_auto_connect)} of
        {true, _} -> reached;
        {false, {ok, _}} -> not_ours_to_connect;
        {false, undefined} ->
            case quorate_call:connected(Node, ?ASK_MS) of
                true -> reached;
                false -> unreachable
            end
    end.

%% A child that is restarted at once finds the name of its predecessor, which has ended and
%% whose name is about to be freed.
instead(Other, _, Other, _, _) ->
    {error, {already_exists, Other}};
instead(undefined, Name, Other, {Pid, Meta}, Until) ->
    case unregister(Name, Other, quorate_deadline:timeout(Until)) of
        {error, Reason} when Reason =/= not_found -> {error, Reason};
        _ -> register_once(Name, Pid, Meta, Until)
    end.

register_once(Name, Pid, Meta, Until) when node(Pid) =:= node() ->
    case quorate_name_monitor:expect(Name, Pid) of
        {ok, Keeper} -> registered(ask(Name, Pid, Meta, Until), {Name, Pid}, Keeper, Until);
        {error, Reason} -> {error, Reason}
    end;
register_once(Name, Pid, Meta, Until) ->
    registered(ask(Name, Pid, Meta, Until), {Name, Pid}, none, Until).

ask(Name, Pid, Meta, Until) ->
    quorate_call:once(consistency_manager, register, [Name, Pid, Meta],
                      quorate_deadline:timeout(Until)).

free(Name, Pid, Timeout) ->
    quorate_call:repeatable(consistency_manager, unregister, [Name, Pid], Timeout, fun
        ({error, not_found} = Answer) ->
            %% If the node still has the name, the lost attempt before has freed it.
            case lists:member(Name, quorate_name_monitor:names_of(Pid)) of
                true -> ok;
                false -> Answer
            end;
        (Answer) ->
            Answer
    end).

%% After a timeout the registration may still happen, so the process stays watched.
registered({ok, Epoch}, Named, Keeper, Until) ->
    confirm(Epoch, Named, Keeper, Until);
registered({error, timeout}, _, _, _) ->
    {error, timeout};
registered({error, Reason}, {Name, Pid}, _, _) ->
    ok = quorate_name_monitor:drop(Name, Pid),
    {error, Reason}.

%% The name keeper of the process's node must have the name. Otherwise the name would not be
%% freed when the process ends, and the process not killed when the lease ends. Without time
%% left to free the name, it ends with the lease.
confirm(Epoch, {Name, Pid}, Keeper, Until) ->
    case quorate_name_monitor:confirm(Keeper, Name, Epoch, Pid) of
        ok ->
            {ok, Epoch};
        {error, Reason} ->
            _ = free(Name, Pid, quorate_deadline:timeout(Until)),
            {error, Reason}
    end.
