%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The caller's side of {@link quorate:with_lock/3}. A call has three more processes:
%%
%% ```
%%   caller ---- spawns ----> runner     runs the function, once the guard tells it to
%%      ^                       |
%%      +---- monitors ------ guard      ends the runner in time, and releases (quorate_lock_guard)
%%                              |
%%                            renewer    makes the calls that can block (quorate_lock_renewer)
%% '''
%%
%% The runner is the caller's child, so it belongs to the caller's sandbox or application. The guard
%% is not, because it has to release the lock when those are killed.
-module(quorate_with_lock).

-export([run/3, save/2]).

-export_type([request/0]).

%% The options of acquire_lock, except that `wait' may be `infinity'.
-type request() :: #{wait := timeout(), ttl := pos_integer(), ephemeral := boolean(),
                     holder => term(), rf => term()}.

-define(WAIT_MS, 60000).
-define(TTL_MS, 10000).
-define(START_MS, 5000).
-define(PAUSE_MS, 100).

%% @doc See {@link quorate:with_lock/3}.
-spec run(quorate:any_id(), term(), map()) -> {ok, term()} | {error, term()}.
run(Given, Fun, Options) ->
    case {quorate_node_table:id(Given), request(maps:to_list(Options), defaults())} of
        {error, _} -> {error, {badarg, id}};
        _ when not is_function(Fun, 0), not is_function(Fun, 1) -> {error, {badarg, function}};
        {_, {error, Reason}} -> {error, Reason};
        {{ok, Id}, {ok, Request}} -> start(Id, Fun, Request)
    end.

%% @doc See {@link quorate:save_lock_state/2}. A repeated write keeps its number, so it can't
%% replace a later write.
-spec save(term(), term()) -> ok | {error, quorate:reason()}.
save(#{id := Id, epoch := Epoch, ttl := Ttl, writes := Writes}, State) ->
    Args = [Id, Epoch, State, #{seq => atomics:add_get(Writes, 1, 1), timeout => Ttl}],
    Write = fun() -> quorate_client:write(state_replicator, replicate_state, Args, Ttl) end,
    case quorate_deadline:retry(Write, lock, ?PAUSE_MS, quorate_deadline:in(Ttl)) of
        {ok, _} -> ok;
        {error, Reason} -> {error, Reason}
    end;
save(#{id := _, epoch := _}, _) ->
    {error, {badarg, ephemeral}};
save(_, _) ->
    {error, {badarg, lock}}.

%% Internals: options

defaults() -> #{wait => ?WAIT_MS, ttl => ?TTL_MS, ephemeral => true}.

request([], Request) ->
    {ok, Request};
request([{wait, Ms} | Rest], Request) when is_integer(Ms), Ms >= 0; Ms =:= infinity ->
    request(Rest, Request#{wait := Ms});
request([{ttl, Ms} | Rest], Request) when is_integer(Ms), Ms >= 1000, Ms =< 60000 ->
    request(Rest, Request#{ttl := Ms});
request([{state, HasState} | Rest], Request) when is_boolean(HasState) ->
    request(Rest, Request#{ephemeral := not HasState});
request([{Key, Value} | Rest], Request) when Key =:= holder; Key =:= rf ->
    request(Rest, Request#{Key => Value});
request([{Key, _} | _], _) when Key =:= wait; Key =:= ttl; Key =:= state ->
    {error, {badarg, Key}};
request([{Key, _} | _], _) ->
    {error, {badarg, {unknown_option, Key}}}.

%% Internals: the caller

start(Id, Fun, Request) ->
    ok = quorate_mode:await_member(?START_MS),
    {parent, Parent} = process_info(self(), parent),
    case quorate_lock_sup:is_inside(Id, [self(), Parent | callers()]) of
        true -> {error, already_held};
        false -> guard(Id, Fun, Request)
    end.

callers() ->
    case get('$callers') of
        Callers when is_list(Callers) -> Callers;
        _ -> []
    end.

guard(Id, Fun, Request) ->
    Tag = make_ref(),
    {Runner, RunnerMonitor} = spawn_runner(Tag, Fun),
    Outcome = case quorate_lock_sup:start_guard(#{id => Id, request => Request, tag => Tag,
                                                  caller => self(), runner => Runner}) of
                  {ok, Guard} -> await_guard(Guard, Tag, Id, Runner);
                  not_running -> true = exit(Runner, kill), {error, quorate_client:no_member()}
              end,
    receive {'DOWN', RunnerMonitor, process, _, _} -> ok end,
    Result = receive {Tag, result, Any} -> Any after 0 -> none end,
    conclude(Outcome, Result).

%% A guard that is killed can't end the function, so the caller does.
await_guard(Guard, Tag, Id, Runner) ->
    Monitor = erlang:monitor(process, Guard),
    receive
        {Tag, outcome, Outcome} ->
            true = erlang:demonitor(Monitor, [flush]),
            Outcome;
        {'DOWN', Monitor, process, _, _} ->
            ok = quorate_descendants:kill(Runner, fun quorate_lock_sup:runners_of/1),
            ok = quorate_lock_sup:forget(Id, self(), Runner),
            {error, {lock_lost, shutdown}}
    end.

conclude(returned, {ok, Value}) -> {ok, Value};
conclude(returned, {Class, Reason, Stack}) -> erlang:raise(Class, Reason, Stack);
conclude({exited, Reason}, _) -> exit(Reason);
conclude({error, Reason}, _) -> {error, Reason}.

%% Internals: the runner

spawn_runner(Tag, Fun) ->
    Caller = self(),
    Inherit = inheritance(),
    Trace = quorate_trace:current(),
    spawn_monitor(fun() ->
        Inherit(),
        Monitor = erlang:monitor(process, Caller),
        receive
            {Tag, run, Guard, Lock} ->
                true = erlang:demonitor(Monitor, [flush]),
                Caller ! {Tag, result, quorate_trace:adopt(Trace, fun() -> call(Fun, Lock) end)},
                linger(Tag, Guard);
            {'DOWN', Monitor, process, _, _} ->
                ok
        end
    end).

inheritance() ->
    Callers = [self() | callers()],
    Metadata = logger:get_process_metadata(),
    Scope = quorate_server_table:scope(),
    fun() ->
        _ = put('$callers', Callers),
        _ = is_map(Metadata) andalso logger:set_process_metadata(Metadata),
        _ = Scope =:= <<>> orelse quorate_server_table:adopt_scope(Scope),
        ok
    end.

call(Fun, Lock) ->
    try
        case is_function(Fun, 0) of
            true -> {ok, Fun()};
            false -> {ok, Fun(Lock)}
        end
    catch
        Class:Reason:Stack -> {Class, Reason, Stack}
    end.

%% Its links lead the guard to its descendants. It outlives them and exits normally, so that other
%% processes that it has linked to get no fatal signal.
linger(Tag, Guard) ->
    _ = process_flag(trap_exit, true),
    Monitor = erlang:monitor(process, Guard),
    Guard ! {Tag, returned},
    receive
        {Tag, exit} -> ok;
        {'DOWN', Monitor, process, _, _} -> ok
    end.
