%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices when a supervisor in a plain sandbox restarts a child, for deployments and for
%% quorate_checkpoint_losses.
%%
%% Supervisors count their restarts in a local function, `add_restart/1'. A meta trace of it reports
%% those at any depth, whatever the log level. It sends the user's processes nothing, so it can
%% neither fail a start nor keep a sandbox awake.
-module(quorate_restart_watch).
-behaviour(gen_server).

-export([start_link/0, started/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% Whether each module of supervisors is traced.
-type modules() :: #{module() => boolean()}.

-define(COMMON, [supervisor, 'Elixir.DynamicSupervisor', supervisor2, supervisor3]).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Notes the start of a child, which may have loaded a module of supervisors.
-spec started(quorate_spec:child(), pid()) -> ok.
started(#{start := {Own, _, _}}, _) when Own =:= quorate_server; Own =:= quorate_tree -> ok;
started(_, Pid) -> gen_server:cast(?MODULE, {started, Pid}).

-spec init([]) -> {ok, modules()}.
init([]) ->
    _ = process_flag(trap_exit, true),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), modules()) -> {reply, {error, unknown}, modules()}.
handle_call(_, _, Modules) -> {reply, {error, unknown}, Modules}.

-spec handle_cast({started, pid()}, modules()) -> {noreply, modules()}.
handle_cast({started, Pid}, Modules) ->
    {Root, _, _} = proc_lib:translate_initial_call(Pid),
    Used = lists:filter(fun quorate_spec:is_other_supervisor/1, [Root]) ++ ?COMMON,
    New = [{Module, trace(Module)} || Module <- lists:usort(Used), not is_map_key(Module, Modules),
                                      erlang:module_loaded(Module)],
    {noreply, maps:merge(Modules, maps:from_list(New))}.

-spec handle_info(term(), modules()) -> {noreply, modules()}.
handle_info({trace_ts, Supervisor, call, _, _}, Modules) ->
    ok = case process_info(Supervisor, group_leader) of
             {_, Leader} -> restarted(Supervisor, quorate_node_table:context(Leader));
             undefined -> ok % it has given up
         end,
    {noreply, Modules};
handle_info(_, Modules) ->
    {noreply, Modules}.

-spec terminate(term(), modules()) -> ok.
terminate(_, Modules) ->
    _ = [erlang:trace_pattern({Module, add_restart, 1}, false, [meta])
         || Module <- maps:keys(Modules),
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
