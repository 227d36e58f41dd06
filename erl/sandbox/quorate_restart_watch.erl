%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices when a supervisor restarts a child in a sandbox that is no tree, for deployments
%% and for checkpoints.
%%
%% Supervisors count their restarts in a local function, `add_restart/1'. A meta trace of it reports
%% those at any depth, whatever the log level. It sends the user's processes nothing, so it can
%% neither fail a start nor keep a sandbox awake.
-module(quorate_restart_watch).
-behaviour(gen_server).

-export([start_link/0, started/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% A table of {Module, IsTraced}.
-define(TRIED, ?MODULE).
-define(TRACE_MS, 5000).
-define(COMMON, [supervisor, 'Elixir.DynamicSupervisor', supervisor2, supervisor3]).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Notes the start of a child. If it has loaded a module of supervisors, waits until that is
%% traced, so that no restart after the start is missed.
-spec started(quorate_spec:child(), pid()) -> ok.
started(#{start := {Own, _, _}}, _) when Own =:= quorate_server; Own =:= quorate_tree ->
    ok;
started(_, Pid) ->
    {Root, _, _} = proc_lib:translate_initial_call(Pid),
    Used = lists:filter(fun quorate_spec:is_other_supervisor/1, [Root]) ++ ?COMMON,
    try
        _ = [gen_server:call(?MODULE, {trace, Module}, ?TRACE_MS)
             || Module <- Used, erlang:module_loaded(Module), not ets:member(?TRIED, Module)],
        ok
    catch
        %% This server is restarting or slow. The next start asks again.
        error:badarg -> log_unwatched();
        exit:_ -> log_unwatched()
    end.

log_unwatched() ->
    logger:notice("quorate: a sandbox starts before its supervisors are watched, so health may "
                  "miss an early restart of a child").

-spec init([]) -> {ok, none}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ?TRIED = ets:new(?TRIED, [named_table]),
    {ok, none}.

-spec handle_call({trace, module()}, gen_server:from(), none) -> {reply, ok, none}.
handle_call({trace, Module}, _, none) ->
    _ = ets:member(?TRIED, Module) orelse ets:insert(?TRIED, {Module, trace(Module)}),
    {reply, ok, none}.

-spec handle_cast(term(), none) -> {noreply, none}.
handle_cast(_, none) -> {noreply, none}.

-spec handle_info(term(), none) -> {noreply, none}.
handle_info({trace_ts, Supervisor, call, _, _}, none) ->
    ok = case process_info(Supervisor, group_leader) of
             {_, Leader} -> restarted(Supervisor, quorate_node_table:context(Leader));
             undefined -> ok % it has given up
         end,
    {noreply, none};
handle_info(_, none) ->
    {noreply, none}.

-spec terminate(term(), none) -> ok.
terminate(_, none) ->
    _ = [erlang:trace_pattern({Module, add_restart, 1}, false, [meta])
         || {Module, true} <- ets:tab2list(?TRIED),
            erlang:trace_info({Module, add_restart, 1}, meta) =:= {meta, self()}],
    ok.

%% Internals

trace(Module) ->
    Function = {Module, add_restart, 1},
    IsTraced = quorate_process_index:is_free(Function)
        andalso erlang:trace_pattern(Function, true, [{meta, self()}]) =:= 1,
    _ = IsTraced orelse logger:notice("quorate: restarts by ~ts can't be traced, so deployments "
                                      "and health miss them; use the option tree: true", [Module]),
    IsTraced.

%% A tree counts its crashes itself, and restores the child.
restarted(Supervisor, {ok, Id, _}) ->
    case {quorate_node_table:is_tree(Id), quorate_node_table:sandbox(Id)} of
        {false, {ok, Sandbox, _}} ->
            Sandbox ! {child_restarted, Supervisor},
            quorate_deployment_table:count_restart(Id);
        _ ->
            ok
    end;
restarted(_, error) ->
    ok.
