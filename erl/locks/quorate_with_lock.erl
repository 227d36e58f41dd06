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

-include("../base/servers/quorate_server_marks.hrl").

-export([run/3, save/2]).

-export_type([request/0]).

%% The options of acquire_lock, except that `wait' may be `infinity'.
-type request() :: #{wait := timeout(), ttl := pos_integer(), ephemeral := boolean(),
                     holder => term(), rf => term()}.

-define(WAIT_MS, 60000).
-define(TTL_MS, 10000).
-define(START_MS, 5000).
-define(PAUSE_MS, 100).
%% The longest time of a timer.
-define(TIMEOUT_MAX_MS, 16#ffffffff).

%% @doc See {@link quorate:with_lock/3}.
-spec run(quorate:any_id(), term(), map()) -> {ok, term()} | {error, term()}.
run(Given, Fun, Options) ->
    case {quorate_node_table:id(Given), request(maps:to_list(Options), defaults())} of
        {error, _} -> {error, {badarg, id}};
        _ when not is_function(Fun, 0), not is_function(Fun, 1) -> {error, {badarg, function}};
        {_, {error, _} = Error} -> quorate_locks:explain(Error, Options);
        {{ok, Id}, {ok, Request}} -> start(Id, Fun, Request)
    end.

%% @doc See {@link quorate:save_lock_state/2}. A repeated write keeps its number, so it can't
%% replace a later write.
-spec save(term(), term()) -> ok | {error, quorate:reason()}.
save(#{epoch := Epoch, ttl := Ttl, writes := {Id, Writes}}, State) ->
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

defaults() -> #{wait => ?WAIT_MS, ttl => ?TTL_MS, ephemeral => true, timeout => infinity}.

request([], Request) ->
    {ok, Request};
request([{wait, Ms} | Rest], Request) when is_integer(Ms), Ms >= 0; Ms =:= infinity ->
    request(Rest, Request#{wait := Ms});
request([{ttl, Ms} | Rest], Request) when is_integer(Ms), Ms >= 1000, Ms =< 60000 ->
    request(Rest, Request#{ttl := Ms});
request([{timeout, Ms} | Rest], Request)
  when is_integer(Ms), Ms > 0, Ms =< ?TIMEOUT_MAX_MS; Ms =:= infinity ->
    request(Rest, Request#{timeout := Ms});
request([{state, HasState} | Rest], Request) when is_boolean(HasState) ->
    request(Rest, Request#{ephemeral := not HasState});
request([{Key, Value} | Rest], Request) when Key =:= holder; Key =:= rf ->
    request(Rest, Request#{Key => Value});
request([{Key, _} | _], _) when Key =:= wait; Key =:= ttl; Key =:= state; Key =:= timeout ->
    {error, {badarg, Key}};
request([{Key, _} | _], _) ->
    {error, {badarg, {unknown_option, Key}}}.

%% Internals: the caller

start(Given, Fun, Request) ->
    ok = quorate_mode:await_member(?START_MS),
    Id = quorate_lock_scope:enter(Given),
    {parent, Parent} = process_info(self(), parent),
    case is_held_by(Id, [self(), Parent]) orelse is_held_by(Id, [self() | callers()]) of
        true -> {error, already_held};
        false -> guard(Id, with_id(Given, Fun), Request)
    end.

with_id(_, Fun) when is_function(Fun, 0) -> fun(_) -> Fun() end;
with_id(Id, Fun) -> fun(Lock) -> Fun(Lock#{id => Id}) end.

callers() ->
    case get('$callers') of
        Callers when is_list(Callers) -> Callers;
        _ -> []
    end.

%% Each process of the chain works for the next one.
is_held_by(Id, Chain) ->
    case lists:splitwith(fun(Pid) -> not quorate_lock_sup:is_runner(Id, Pid) end, Chain) of
        {_, []} ->
            false;
        {Between, [Runner | _]} ->
            lists:all(fun is_awaited/1, lists:zip(Between, tl(Between ++ [Runner])))
    end.

%% A server's job outlives the call that has started it, and nobody waits for a cast.
is_awaited({Pid, Caller}) ->
    not quorate_descendants:is_server(Pid) orelse lists:member({process, Pid}, monitors(Caller)).

monitors(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, monitors) of
        {monitors, Monitors} -> Monitors;
        undefined -> []
    end;
monitors(_) ->
    [].

guard(Id, Fun, Options) ->
    Tag = make_ref(),
    {Runner, RunnerMonitor} = spawn_runner(Tag, Fun),
    {Timeout, Request} = maps:take(timeout, Options),
    Call = #{id => Id, request => Request, timeout => Timeout, tag => Tag, caller => self(),
             runner => Runner},
    Outcome = case quorate_lock_sup:start_guard(Call) of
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
            ok = quorate_descendants:stop([Runner], #{}),
            ok = quorate_lock_sup:forget(Id, Runner),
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
        ok = quorate_descendants:attach(),
        Inherit(),
        Monitor = erlang:monitor(process, Caller),
        receive
            {Tag, run, Guard, Lock} ->
                true = erlang:demonitor(Monitor, [flush]),
                ok = quorate_descendants:mark(Guard),
                Result = quorate_trace:adopt(Trace, fun() -> call(Fun, Lock) end),
                Caller ! {Tag, result, Result},
                finish(Result, Tag, Guard);
            {'DOWN', Monitor, process, _, _} ->
                ok
        end
    end).

inheritance() ->
    Callers = [self() | callers()],
    Metadata = logger:get_process_metadata(),
    Scope = quorate_server_table:scope(),
    Server = for_server(get(?SERVER)),
    fun() ->
        _ = Server =:= undefined orelse put(?SERVER, Server),
        _ = put('$callers', Callers),
        _ = is_map(Metadata) andalso logger:set_process_metadata(Metadata),
        _ = Scope =:= <<>> orelse quorate_server_table:adopt_scope(Scope),
        ok
    end.

%% So that a call that leads back to the server is recognized as a deadlock.
for_server(Id) when is_binary(Id) -> {for, Id};
for_server(Other) -> Other.

call(Fun, Lock) ->
    try {ok, Fun(Lock)}
    catch Class:Reason:Stack -> {Class, Reason, Stack}
    end.

%% Most functions leave nothing, which saves the guard a look and a message.
finish(Result, Tag, Guard) ->
    case quorate_descendants:is_alone() of
        true -> Guard ! {Tag, returned_alone}, ok;
        false -> linger(Result, Tag, Guard)
    end.

%% Its links lead the guard to its descendants. It outlives them and exits normally, so that other
%% processes that it has linked to get no fatal signal.
linger(Result, Tag, Guard) ->
    _ = process_flag(trap_exit, true),
    _ = element(1, Result) =:= ok orelse quorate_descendants:signal_remote_links(),
    Monitor = erlang:monitor(process, Guard),
    Guard ! {Tag, returned},
    receive
        {Tag, exit} -> ok;
        {'DOWN', Monitor, process, _, _} -> ok
    end.
