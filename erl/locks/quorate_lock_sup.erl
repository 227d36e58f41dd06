%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Supervises the guards of {@link quorate:with_lock/3}, so that a node that stops ends their
%% functions and releases their locks. Its table has these rows:
%%
%% ```
%%   {{Runner, Id}, waits | runs}   for each call
%%   {closes_at, Deadline}          during a stop: until when functions may run, and begin
%% '''
-module(quorate_lock_sup).
-behaviour(supervisor).

-export([start_link/0, start_guard/1, note/3, forget/2, is_runner/2]).
-export([close_at/1, is_closed/0, has_functions/0, await_functions/1]).
-export([init/1]).

%% For a guard to end its function's programs, to release the lock, and to await its renewers.
-define(SHUTDOWN_MS, 8000).
%% Longer than it takes to pass a lock on to the next waiter.
-define(LOOK_MS, 50).

-spec start_link() -> supervisor:startlink_ret().
start_link() ->
    supervisor:start_link({local, ?MODULE}, ?MODULE, []).

-spec start_guard(quorate_lock_guard:call()) -> {ok, pid()} | not_running.
start_guard(Call) ->
    try is_closed() orelse supervisor:start_child(?MODULE, [Call]) of
        true -> not_running;
        {ok, Guard} -> {ok, Guard}
    catch
        exit:{_, {gen_server, call, _}} -> not_running
    end.

-spec note(quorate:id(), Runner :: pid(), waits | runs) -> ok.
note(Id, Runner, Status) ->
    true = ets:insert(?MODULE, {{Runner, Id}, Status}),
    ok.

-spec forget(quorate:id(), Runner :: pid()) -> ok.
forget(Id, Runner) ->
    true = with_table(fun() -> ets:delete(?MODULE, {Runner, Id}) end, true),
    ok.

%% @doc Returns whether this process runs a function under the lock of this id.
-spec is_runner(quorate:id(), term()) -> boolean().
is_runner(Id, Pid) -> lookup({Pid, Id}) =/= [].

%% @doc At the beginning of a stop: sets the time after which no function begins, unless it is set.
-spec close_at(quorate_deadline:deadline()) -> ok.
close_at(Until) ->
    _ = with_table(fun() -> ets:insert_new(?MODULE, {closes_at, Until}) end, false),
    ok.

-spec is_closed() -> boolean().
is_closed() -> lists:any(fun({_, At}) -> quorate_deadline:left(At) =:= 0 end, lookup(closes_at)).

-spec has_functions() -> boolean().
has_functions() -> is_any_running(calls()).

%% @doc During a stop: waits while any of the present calls runs its function, at most until this
%% time or that of {@link close_at/1}. Later calls don't count, or a steady stream of them would use
%% up the time of the node's applications.
-spec await_functions(quorate_deadline:deadline() | infinity) -> ok.
await_functions(Until) ->
    Calls = calls(),
    await(Calls, is_any_running(Calls), lists:min([Until | [At || {_, At} <- lookup(closes_at)]])).

-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {write_concurrency, true}]),
    {ok, {#{strategy => simple_one_for_one},
          [#{id => guard, start => {quorate_lock_guard, start_link, []}, restart => temporary,
             shutdown => ?SHUTDOWN_MS}]}}.

%% Internals

%% It takes two looks in a row that find nothing, since a waiter may be about to get its turn.
await([], _, _) ->
    ok;
await(Calls, WasRunning, Until) ->
    receive after ?LOOK_MS -> ok end,
    Left = [Call || Call <- Calls, lookup(Call) =/= []],
    IsRunning = is_any_running(Left),
    case (WasRunning orelse IsRunning) andalso quorate_deadline:now_ms() < Until of
        true -> await(Left, IsRunning, Until);
        false -> ok
    end.

calls() -> [Call || {{_, _} = Call, _} <- with_table(fun() -> ets:tab2list(?MODULE) end, [])].

is_any_running(Calls) -> lists:any(fun(Call) -> lookup(Call) =:= [{Call, runs}] end, Calls).

lookup(Key) -> with_table(fun() -> ets:lookup(?MODULE, Key) end, []).

with_table(Fun, Default) ->
    try Fun()
    catch error:badarg -> Default % Quorate has stopped
    end.
