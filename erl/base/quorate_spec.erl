%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Parses the specification and the options of a sandbox.
%%
%% A specification is a child specification of a supervisor (map or tuple), or just
%% `{Module, Function, Args}'. The function gets one more argument at the end: the context of
%% the sandbox.
-module(quorate_spec).

-export([parse/1, adapt/2, checkpoint/1, restarts/1, restarts/2, sleep_after/1]).
-export([root/1, user_module/1, check_budget/1, warn_of_local_funs/1]).
-export([in_handover/1, ending/1, is_other_supervisor/1]).

-export_type([child/0, checkpoint/0, restarts/0, reason/0]).

-type child() :: #{start := {module(), atom(), [term()]},
                   restart := restart(),
                   shutdown := brutal_kill | timeout(),
                   type := worker | supervisor,
                   is_untyped => true,
                   has_default_restart => true,  % and a `type'
                   quorate_creator => binary(), % see quorate_first_start
                   quorate_birth => integer(),  % see quorate_birth
                   quorate_parent => binary(),  % see quorate_prefixes
                   needs_isolation => true}.
%% `unless_stopped' is the default of a process tree. Its supervisor exits with `shutdown'
%% when it gives up. For a `transient' child that would be a normal end, which deletes the
%% state. `is_untyped': the specification has neither `type' nor `restart'; see {@link adapt/2}.
-type restart() :: permanent | transient | temporary | unless_stopped.
-type checkpoint() :: #{interval := pos_integer(), pause => pos_integer(),
                        callback := {module(), atom()} | get_state}.
-type restarts() :: {Max :: non_neg_integer(), PeriodMs :: pos_integer()}.
-type reason() :: {bad_spec, term()}.

-define(CHECKPOINT_INTERVAL_MS, 30000).
-define(WORKER_SHUTDOWN_MS, 5000).
-define(RESTARTS_MAX, 3).
-define(RESTARTS_PERIOD_MS, 5000).
-define(RESTARTS_MAX_MAX, 1000).
-define(SLEEP_AFTER_MIN_MS, 100).
%% More is a number of bytes, by mistake.
-define(BUDGET_MIB_MAX, 999999).
%% The longest time of a timer.
-define(SLEEP_AFTER_MAX_MS, 16#ffffffff).

%% @doc Parses a specification. The default of `restart' is `transient': a child that ends
%% normally has done its work.
-spec parse(term()) -> {ok, child()} | {error, reason()}.
parse(#{start := Start} = Map) ->
    Type = maps:get(type, Map, worker),
    Untyped = case Map of
                  #{restart := _} -> #{};
                  #{type := _} -> #{has_default_restart => true};
                  #{} -> #{is_untyped => true}
              end,
    Marks = maps:merge(Untyped, maps:with([quorate_creator, quorate_birth, quorate_parent], Map)),
    check(Marks#{start => Start, type => Type,
                 restart => maps:get(restart, Map, restart(Type)),
                 shutdown => maps:get(shutdown, Map, shutdown(Type))});
parse({_, Start, Restart, Shutdown, Type, _}) ->
    check(#{start => Start, type => Type, restart => Restart,
            shutdown => Shutdown});
%% The members wrap the specification of an isolated sandbox.
parse({quorate_isolated, start_link, [Spec]}) ->
    case parse(Spec) of
        {ok, Child} -> {ok, Child#{needs_isolation => true}};
        {error, Reason} -> {error, Reason}
    end;
parse({Module, Function, Args}) ->
    parse(#{start => {Module, Function, Args}});
parse(Other) ->
    {error, {bad_spec, Other}}.

%% @doc Gives a running child the `restart' of a supervisor if it is a supervisor, and its
%% specification doesn't say what it is.
-spec adapt(child(), pid() | undefined) -> child().
adapt(#{is_untyped := true} = Child, Pid) when is_pid(Pid) ->
    case proc_lib:translate_initial_call(Pid) of
        {supervisor, _, _} -> Child#{restart := restart(supervisor)};
        {supervisor_bridge, _, _} -> Child#{restart := restart(supervisor)};
        {quorate_tree_wrapper, _, _} -> adapt(Child, root(Pid));
        {Module, _, _} ->
            case is_other_supervisor(Module) of
                true -> Child#{restart := restart(supervisor)};
                false -> Child
            end
    end;
adapt(Child, _) ->
    Child.

%% @doc Returns what the wrapper of a tree needs to interpret the exit of its root.
-spec ending(child()) -> #{restart := restart(), is_untyped => true, has_default_restart => true}.
ending(Child) -> maps:with([restart, is_untyped, has_default_restart], Child).

%% @doc Libraries have copies of OTP's supervisor, such as supervisor3.
-spec is_other_supervisor(module()) -> boolean().
is_other_supervisor(Module) ->
    lists:all(fun({Function, Arity}) -> erlang:function_exported(Module, Function, Arity) end,
              [{which_children, 1}, {restart_child, 2}, {check_childspecs, 1}, {handle_call, 3}]).

%% @doc Returns the user's process below the wrapper of a tree.
-spec root(Wrapper :: pid()) -> pid() | undefined.
root(Wrapper) ->
    case process_info(Wrapper, dictionary) of
        {_, Dictionary} -> proplists:get_value('$quorate_tree_root', Dictionary);
        undefined -> undefined
    end.

%% @doc Returns the module of a start function, or the one that a tree's wrapper starts.
-spec user_module({module(), atom(), [term()]}) -> module().
user_module({quorate_tree, start_link, [{_, _, _} = Start, _]}) -> user_module(Start);
user_module({quorate_tree_spec, start_module, [Module, _]}) -> Module;
user_module({Module, _, _}) -> Module.

%% @doc Returns the checkpoint settings in the options of a sandbox.
-spec checkpoint(term()) -> {ok, checkpoint() | manual | none} | {error, reason()}.
checkpoint(#{checkpoint := manual}) ->
    {ok, manual};
checkpoint(#{checkpoint := #{} = Checkpoint}) ->
    Defaults = #{interval => ?CHECKPOINT_INTERVAL_MS, callback => get_state},
    check_checkpoint(Checkpoint, maps:merge(Defaults, Checkpoint));
checkpoint(#{checkpoint := Other}) ->
    {error, {bad_spec, {checkpoint, Other}}};
checkpoint(_) ->
    {ok, none}.

%% @doc Returns the restart limit in the options of a sandbox: how often within which time a
%% failed child is restarted on its worker.
-spec restarts(term()) -> {ok, restarts()} | {error, reason()}.
restarts(#{restarts := Given}) when is_map(Given) ->
    case maps:merge(#{max => ?RESTARTS_MAX, period => ?RESTARTS_PERIOD_MS}, Given) of
        #{max := Max, period := Period} = All
          when map_size(All) =:= 2, is_integer(Max), Max >= 0, Max =< ?RESTARTS_MAX_MAX,
               is_integer(Period), Period > 0 ->
            {ok, {Max, Period}};
        _ ->
            {error, {bad_spec, {restarts, Given}}}
    end;
restarts(#{restarts := Given}) ->
    {error, {bad_spec, {restarts, Given}}};
restarts(_) ->
    {ok, {?RESTARTS_MAX, ?RESTARTS_PERIOD_MS}}.

%% @doc Returns after which time without use a sandbox is to sleep. Without checkpoints it would
%% lose what it has in memory.
-spec sleep_after(term()) -> {ok, pos_integer() | infinity} | {error, reason() | no_checkpoint}.
sleep_after(#{sleep_after := infinity}) ->
    {ok, infinity};
sleep_after(#{sleep_after := Ms} = Options)
  when is_integer(Ms), Ms >= ?SLEEP_AFTER_MIN_MS, Ms =< ?SLEEP_AFTER_MAX_MS ->
    case Options of
        #{checkpoint := _} -> {ok, Ms};
        #{} -> {error, no_checkpoint}
    end;
sleep_after(#{sleep_after := Given}) ->
    {error, {bad_spec, {sleep_after, Given}}};
sleep_after(_) ->
    {ok, infinity}.

%% @doc Checks the value of the option `budget', as the members do (c_src/api/budget.c).
-spec check_budget(term()) -> ok | {error, budget | {budget, Key :: term()}}.
check_budget(#{} = Budget) ->
    case {[Key || {Key, Value} <- maps:to_list(Budget), not is_in_budget(Key, Value)],
          maps:keys(Budget)} of
        {[Key | _], _} -> {error, {budget, Key}};
        {[], [action]} -> {error, budget};
        {[], _} -> ok
    end;
check_budget(_) ->
    {error, budget}.

%% @doc Returns whether a child that ended with this reason is restarted.
-spec restarts(restart(), term()) -> boolean().
restarts(permanent, _) -> true;
restarts(temporary, _) -> false;
restarts(unless_stopped, shutdown) -> true;
restarts(unless_stopped, Reason) -> restarts(transient, Reason);
restarts(transient, normal) -> false;
restarts(transient, shutdown) -> false;
restarts(transient, {shutdown, Why}) -> is_failed_call(Why);
restarts(transient, _) -> true.

%% @doc Returns the `restart' that applies while a node hands its sandboxes over. That sends
%% `shutdown' to linked processes, and makes calls fail, so neither may delete a state.
-spec in_handover(restart()) -> permanent | unless_stopped.
in_handover(permanent) -> permanent;
in_handover(_) -> unless_stopped.

%% @doc Logs a warning, once per module, if a start function's arguments contain an anonymous
%% function. The specification is stored, and such a function is valid only for one version of the
%% module that defines it.
-spec warn_of_local_funs(term()) -> ok.
warn_of_local_funs([Head | Tail]) when is_atom(Head); is_binary(Head); is_number(Head) ->
    warn_of_local_funs(Tail);
warn_of_local_funs([Head | Tail]) ->
    ok = warn_of_local_funs(Head),
    warn_of_local_funs(Tail);
warn_of_local_funs(Tuple) when is_tuple(Tuple) ->
    warn_of_local_funs(tuple_to_list(Tuple));
warn_of_local_funs(Map) when is_map(Map) ->
    warn_of_local_funs([maps:keys(Map) | maps:values(Map)]);
warn_of_local_funs(Fun) when is_function(Fun) ->
    {module, Module} = erlang:fun_info(Fun, module),
    Key = {?MODULE, local_fun, Module},
    case erlang:fun_info(Fun, type) =:= {type, local} andalso not persistent_term:get(Key, false) of
        true ->
            ok = persistent_term:put(Key, true),
            logger:warning("quorate: a sandbox specification contains an anonymous function of "
                           "module ~tp. The sandbox can't start once that module has changed. "
                           "Pass an exported function instead; change_sandbox with the option "
                           "spec replaces a stored specification", [Module]);
        false ->
            ok
    end;
warn_of_local_funs(_) ->
    ok.

%% Internals

is_in_budget(action, Action) ->
    lists:member(Action, [report, restart, stop]);
is_in_budget(memory, MiB) ->
    is_integer(MiB) andalso MiB > 0 andalso MiB =< ?BUDGET_MIB_MAX;
is_in_budget(Key, Limit) ->
    lists:member(Key, [processes, messages, reductions])
        andalso is_integer(Limit) andalso Limit > 0 andalso Limit < 1 bsl 63.

%% A call to a process that shuts down exits with `{shutdown, {Module, Function, Args}}'. The
%% caller has crashed; it has not finished its work.
is_failed_call({Module, Function, Args}) when is_atom(Module), is_atom(Function), is_list(Args) ->
    true;
is_failed_call({shutdown, Why}) ->
    is_failed_call(Why);
is_failed_call(_) ->
    false.

restart(supervisor) -> unless_stopped;
restart(_) -> transient.

shutdown(supervisor) -> infinity;
shutdown(_) -> ?WORKER_SHUTDOWN_MS.

check(#{start := {M, F, A}, restart := Restart, shutdown := Shutdown, type := Type} = Child)
  when is_atom(M), is_atom(F), is_list(A),
       (Restart =:= permanent orelse Restart =:= transient orelse Restart =:= temporary
        orelse Restart =:= unless_stopped),
       (Shutdown =:= brutal_kill orelse Shutdown =:= infinity
        orelse (is_integer(Shutdown) andalso Shutdown >= 0)),
       (Type =:= worker orelse Type =:= supervisor) ->
    {ok, Child};
check(Child) ->
    {error, {bad_spec, Child}}.

check_checkpoint(Given, #{interval := Interval, callback := Callback} = Checkpoint)
  when map_size(Checkpoint) =:= 2, is_integer(Interval), Interval > 0 ->
    case Callback of
        {M, F} when is_atom(M), is_atom(F) -> {ok, Checkpoint};
        get_state -> {ok, Checkpoint};
        _ -> {error, {bad_spec, {checkpoint, Given}}}
    end;
check_checkpoint(Given, _) ->
    {error, {bad_spec, {checkpoint, Given}}}.
