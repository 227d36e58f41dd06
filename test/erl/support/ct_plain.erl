%% SPDX-License-Identifier: Apache-2.0
%% A gen_server that runs the functions that it is sent, and a supervisor around it. Neither knows
%% of Quorate.
-module(ct_plain).

-export([start_link/0, start_link/1, start_with/2, supervisor/1, supervisor/2, child/1, crash/1]).
-export([init/1, handle_call/3, handle_cast/2, terminate/2]).

start_link() -> start_link(#{}).

start_link(Context) -> start_with(fun() -> ok end, Context).

start_with(Init, #{state := {ok, Saved}}) -> gen_server:start_link(?MODULE, {Init, Saved}, []);
start_with(Init, _) -> gen_server:start_link(?MODULE, {Init, new}, []).

supervisor(Restarts) -> supervisor:start_link(?MODULE, Restarts).

supervisor(Restarts, _Context) -> supervisor(Restarts).

child(Supervisor) ->
    [{_, Pid, _, _}] = supervisor:which_children(Supervisor),
    Pid.

%% Returns when the supervisor has restarted its child.
crash(Supervisor) ->
    Pid = child(Supervisor),
    true = exit(Pid, kill),
    quorate_ct:await(restarted, fun() -> child(Supervisor) =/= Pid end).

init({Init, State}) ->
    _ = Init(),
    {ok, State};
init(Restarts) ->
    {ok, {#{intensity => Restarts}, [#{id => leaf, start => {?MODULE, start_link, []}}]}}.

handle_call(get, _, State) ->
    {reply, State, State};
handle_call({put, State}, _, _) ->
    {reply, ok, State};
handle_call({run, Fun}, _, State) ->
    {reply, Fun(), State};
handle_call({exit_when, signaled, Reason}, _, State) ->
    _ = process_flag(trap_exit, true),
    _ = put(answer, Reason),
    {reply, ok, State};
handle_call({exit_when, Moment, Reason}, From, State) ->
    gen_server:reply(From, ok),
    ok = wait(Moment),
    {stop, Reason, State}.

handle_cast(_, State) -> {noreply, State}.

terminate(_, _) ->
    case get(answer) of
        undefined -> ok;
        Reason -> exit(Reason)
    end.

wait(Moment) ->
    case has_come(Moment) of
        true -> ok;
        false -> receive after 20 -> wait(Moment) end
    end.

has_come(now) -> true;
has_come(node_stops) -> quorate_leaving:is_announced();
has_come(hidden) -> quorate_node_table:child(quorate:sandbox_id()) =:= error;
has_come(suspended) -> receive {system, _, suspend} -> true after 0 -> false end.
