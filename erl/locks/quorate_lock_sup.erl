%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Supervises the guards of {@link quorate:with_lock/3}, so that a node that stops ends their
%% functions and releases their locks. Its table has two rows for each call, for calls that are
%% made inside the function of another call:
%%
%% ```
%%   {{runs, Runner, Id}}       the same id would wait for itself
%%   {{calls, Caller}, Runner}  the inner function has to end with the outer function
%% '''
-module(quorate_lock_sup).
-behaviour(supervisor).

-export([start_link/0, start_guard/1, note/3, forget/3, is_inside/2, runners_of/1]).
-export([init/1]).

%% For a guard to end its function, and to release the lock.
-define(SHUTDOWN_MS, 5000).

-spec start_link() -> supervisor:startlink_ret().
start_link() ->
    supervisor:start_link({local, ?MODULE}, ?MODULE, []).

-spec start_guard(quorate_lock_guard:call()) -> {ok, pid()} | not_running.
start_guard(Call) ->
    try
        {ok, _} = supervisor:start_child(?MODULE, [Call])
    catch
        exit:{_, {gen_server, call, _}} -> not_running
    end.

-spec note(quorate:id(), Caller :: pid(), Runner :: pid()) -> ok.
note(Id, Caller, Runner) ->
    true = ets:insert(?MODULE, [{{runs, Runner, Id}}, {{calls, Caller}, Runner}]),
    ok.

-spec forget(quorate:id(), Caller :: pid(), Runner :: pid()) -> ok.
forget(Id, Caller, Runner) ->
    try
        true = ets:delete(?MODULE, {runs, Runner, Id}),
        true = ets:delete(?MODULE, {calls, Caller}),
        ok
    catch
        error:badarg -> ok % Quorate has stopped
    end.

%% @doc Returns whether one of these processes runs a function under the lock of this id.
-spec is_inside(quorate:id(), [term()]) -> boolean().
is_inside(Id, Pids) ->
    lists:any(fun(Pid) -> lookup({runs, Pid, Id}) =/= [] end, Pids).

%% @doc Returns the runner of the call that this process is waiting in, if any.
-spec runners_of(pid()) -> [pid()].
runners_of(Caller) ->
    [Runner || {_, Runner} <- lookup({calls, Caller})].

-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {write_concurrency, true}]),
    {ok, {#{strategy => simple_one_for_one},
          [#{id => guard, start => {quorate_lock_guard, start_link, []}, restart => temporary,
             shutdown => ?SHUTDOWN_MS}]}}.

%% Internals

lookup(Key) ->
    try ets:lookup(?MODULE, Key)
    catch error:badarg -> []
    end.
