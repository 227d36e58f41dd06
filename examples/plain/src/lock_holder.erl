%% Runs a service while this node holds a lock, and kills it before the lock can expire. Calls to
%% members and the service's start can block, so two other processes make them.
-module(lock_holder).
-behaviour(gen_statem).

-export([start_link/3]).
-export([init/1, callback_mode/0, handle_event/4, terminate/3]).

-define(RENEW_MS, 3000).
-define(MARGIN_MS, 1000).  % for a busy node to notice the deadline, and to kill the service

%% Module:start_link(Lock, Saved) starts the service, which may be a supervisor.
-spec start_link([node(), ...], binary(), module()) -> gen_statem:start_ret().
start_link(Members, Id, Module) ->
    gen_statem:start_link(?MODULE, #{members => Members, id => Id, module => Module}, []).

-spec callback_mode() -> handle_event_function.
callback_mode() -> handle_event_function.

-spec init(map()) -> {ok, standby, map()}.
init(Data) ->
    process_flag(trap_exit, true),
    process_flag(priority, high),
    {ok, standby, start_renewer(Data)}.

-spec handle_event(info | state_timeout, term(), standby | active, map()) ->
          gen_statem:event_handler_result(standby | active).
handle_event(info, {acquired, Lock, Saved}, standby, #{module := Module} = Data) ->
    logger:notice("~p is active under epoch ~b", [Module, lock_client:epoch(Lock)]),
    Runner = proc_lib:spawn_link(fun() -> run(Module, Lock, Saved) end),
    {next_state, active, Data#{lock => Lock, runner => Runner}, deadline(Lock)};
handle_event(info, {renewed, Lock}, active, Data) ->
    {keep_state, Data#{lock := Lock}, deadline(Lock)};
handle_event(state_timeout, deadline, active, Data) ->
    stand_by(not_renewed, Data);
handle_event(info, {'EXIT', Pid, Reason}, State, #{renewer := Renewer} = Data)
  when Pid =:= Renewer; State =:= active, Pid =:= map_get(runner, Data) ->
    case Reason of
        {shutdown, {lock_lost, Why}} -> stand_by(Why, Data);
        _ -> {stop, Reason}
    end;
handle_event(info, _FromAnEarlierLock, _State, _Data) ->
    keep_state_and_data.

%% The standby starts as soon as the lock is released, so the service must have stopped by then.
-spec terminate(term(), standby | active, map()) -> term().
terminate(_Reason, standby, #{renewer := Renewer}) ->
    kill_tree(Renewer);
terminate(_Reason, active, #{renewer := Renewer, runner := Runner, lock := Lock}) ->
    kill_tree(Runner),
    kill_tree(Renewer),
    lock_client:release(Lock).

%% Losing the lock is no crash: an outage would exceed any supervisor's restart limit.
stand_by(Why, #{module := Module} = Data) ->
    terminate(Why, active, Data),
    logger:warning("~p has lost its lock: ~0p", [Module, Why]),
    {next_state, standby, start_renewer(Data)}.

deadline(Lock) ->
    {state_timeout, lock_client:held_until(Lock) - ?MARGIN_MS, deadline, [{abs, true}]}.

start_renewer(#{members := Members, id := Id} = Data) ->
    Holder = self(),
    Data#{renewer => proc_lib:spawn_link(fun() ->
        {Lock, Saved} = lock_client:acquire(Members, Id),
        Holder ! {acquired, Lock, Saved},
        renew(Holder, Lock)
    end)}.

renew(Holder, Lock) ->
    timer:sleep(?RENEW_MS),
    case lock_client:renew(Lock) of
        {ok, Renewed} -> Holder ! {renewed, Renewed}, renew(Holder, Renewed);
        {error, Reason} -> exit({shutdown, {lock_lost, Reason}})
    end.

run(Module, Lock, Saved) ->
    process_flag(trap_exit, true),
    {ok, Service} = Module:start_link(Lock, Saved),
    receive {'EXIT', _ServiceOrHolder, Reason} -> kill_tree(Service), exit(Reason) end.

%% A child that traps exits would outlive its parent, so each process gets its own kill.
kill_tree(Root) ->
    Monitors = [{monitor(process, Pid), exit(Pid, kill)} || Pid <- suspend_tree(Root)],
    [receive {'DOWN', Monitor, _, _, _} -> ok end || {Monitor, _} <- Monitors].

%% Without `asynchronous', a process in a long native call would delay all kills.
suspend_tree(Pid) ->
    Candidates = try erlang:suspend_process(Pid, [asynchronous]),
                     element(2, process_info(Pid, links))
                 catch error:_ -> processes()  % it has exited
                 end,
    [Pid | [Below || Child <- Candidates, is_pid(Child), node(Child) =:= node(),
                     process_info(Child, parent) =:= {parent, Pid}, Below <- suspend_tree(Child)]].
