%% Runs a service while this node holds a lock, and kills it before the lock can expire.
%% A call to a member can block, so a second process acquires and renews the lock.
-module(lock_holder).
-behaviour(gen_statem).

-export([start_link/3]).
-export([init/1, callback_mode/0, standby/3, active/3, terminate/3]).

-define(RENEW_MS, 3000).
%% The time that a busy node may need to notice its deadline and to kill the service.
-define(MARGIN_MS, 1000).

-record(data, {module :: module(),
               renewer :: pid(),
               lock :: lock_client:lock() | undefined,
               service :: pid() | undefined}).

%% Module:start_link(Lock, Saved) starts the service. It must return at once, because this
%% process can't watch the deadline meanwhile.
-spec start_link([node(), ...], binary(), module()) -> gen_statem:start_ret().
start_link(Members, Id, Module) ->
    gen_statem:start_link(?MODULE, {Members, Id, Module}, []).

-spec callback_mode() -> state_functions.
callback_mode() ->
    state_functions.

-spec init({[node(), ...], binary(), module()}) -> {ok, standby, #data{}}.
init({Members, Id, Module}) ->
    process_flag(trap_exit, true),
    Holder = self(),
    Renewer = proc_lib:spawn_link(fun() -> acquire(Holder, Members, Id) end),
    {ok, standby, #data{module = Module, renewer = Renewer}}.

-spec standby(info, term(), #data{}) -> gen_statem:event_handler_result(active).
standby(info, {acquired, Lock, Saved}, #data{module = Module} = Data) ->
    {ok, Service} = Module:start_link(Lock, Saved),
    logger:notice("~p is active under epoch ~b", [Module, lock_client:epoch(Lock)]),
    {next_state, active, Data#data{lock = Lock, service = Service}, deadline(Lock)};
standby(info, {'EXIT', _Renewer, Reason}, _Data) ->
    {stop, Reason}.

-spec active(info | state_timeout, term(), #data{}) -> gen_statem:event_handler_result(active).
active(info, {renewed, Lock}, Data) ->
    {keep_state, Data#data{lock = Lock}, deadline(Lock)};
active(state_timeout, deadline, _Data) ->
    {stop, {shutdown, not_renewed}};
active(info, {'EXIT', _RenewerOrService, Reason}, _Data) ->
    {stop, Reason}.

%% The standby starts as soon as the lock is released, so the service must have stopped by then.
-spec terminate(term(), standby | active, #data{}) -> ok.
terminate(_Reason, standby, #data{renewer = Renewer}) ->
    kill(Renewer);
terminate(_Reason, active, #data{renewer = Renewer, service = Service, lock = Lock}) ->
    kill(Service),
    kill(Renewer),
    lock_client:release(Lock).

deadline(Lock) ->
    {state_timeout, lock_client:held_until(Lock) - ?MARGIN_MS, deadline, [{abs, true}]}.

kill(Pid) ->
    Monitor = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Monitor, process, Pid, _} -> ok end.

%% The second process

-spec acquire(pid(), [node(), ...], binary()) -> no_return().
acquire(Holder, Members, Id) ->
    {Lock, Saved} = lock_client:acquire(Members, Id),
    Holder ! {acquired, Lock, Saved},
    renew(Holder, Lock).

renew(Holder, Lock) ->
    timer:sleep(?RENEW_MS),
    case lock_client:renew(Lock) of
        {ok, Renewed} ->
            Holder ! {renewed, Renewed},
            renew(Holder, Renewed);
        {error, Reason} ->
            exit({shutdown, Reason})
    end.
