%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out {@link quorate_tree:check/3}. The tree runs under the same wrapper as in a
%% sandbox. A call trace finds the losses that no snapshot can see.
-module(quorate_tree_check).

-export([check/3]).

-include("quorate_tree.hrl").

-import(quorate_tree_value, [parts/1]).

-define(STEP_MS, 60000).
%% For children that a timer of `init' starts.
-define(SETTLE_MS, 100).
-define(TIMERS, [{erlang, send_after}, {erlang, start_timer}, {timer, send_interval},
                 {timer, apply_after}, {timer, apply_interval}]).
-define(JOINS, [{'Elixir.Registry', register}, {pg, join}]).
-define(CLOCKS, [{erlang, monotonic_time}]).
-define(WRITES, [insert, insert_new, update_counter, update_element]).
%% Their tables hold no data of the user.
-define(SYSTEM, [kernel, stdlib, elixir, logger, ex_unit, mix, quorate]).

-spec check(term(), term(), fun((pid()) -> term())) ->
          {ok, quorate_tree:report()} | {error, term()}.
check(Spec, Given, Exercise) when is_function(Exercise, 1) ->
    case tree_options(quorate_input:options(Given)) of
        {ok, Options} ->
            case quorate_spec:parse(quorate_tree_spec:spec(Spec)) of
                {ok, #{start := Start}} -> run({Start, Options}, Exercise);
                {error, Reason} -> {error, {badarg, Reason}}
            end;
        {error, Why} ->
            {error, {badarg, Why}}
    end;
check(_, _, _) ->
    {error, {badarg, function}}.

%% Internals

%% Code that is to be isolated must not run here.
tree_options(#{isolation := Policy}) when Policy =/= false, Policy =/= nil ->
    {error, isolation};
tree_options(#{tree := Tree}) -> quorate_tree_spec:user_options(Tree);
tree_options(Options) -> quorate_tree_spec:user_options(Options).

run(Tree, Exercise) ->
    try
        {Info, Value, Warnings, Watched} =
            with_tree(Tree, undefined, fun(Wrapper) -> exercise(Wrapper, Tree, Exercise) end),
        Flushes = flushes(Watched),
        Again = fun(Stored) -> with_tree(Tree, {ok, Stored}, fun settled/1) end,
        #{children := Children, not_carried := Problems} = Info,
        {ok, #{children => [maps:without([pid, restarts], Child) || Child <- Children],
               not_carried => Problems,
               warnings => lists:uniq(Warnings ++ Flushes ++ functions(Value)
                                      ++ differences(Value, Again(Again(Value)), Problems))}}
    catch
        throw:{?MODULE, Reason} -> {error, Reason}
    end.

%% The function runs in the caller, so that the assertions of a test work in it.
with_tree({Start, Options}, Stored, Fun) ->
    Leader = quorate_group_leader:start(),
    Caller = self(),
    {Parent, Ref} =
        spawn_monitor(fun() -> parent(Caller, Leader, [Start, Options, Stored, none]) end),
    try
        receive
            {Parent, {ok, Wrapper}} -> Fun(Wrapper);
            {Parent, {error, Reason}} -> throw({?MODULE, {start_failed, Reason}});
            {Parent, ignore} -> throw({?MODULE, {start_failed, ignore}})
        after ?STEP_MS ->
            true = exit(Parent, kill),
            ok = end_all(Leader),
            throw({?MODULE, {start_failed, timeout}})
        end
    after
        Parent ! stop,
        receive {'DOWN', Ref, process, _, _} -> ok end
    end.

parent(Caller, Leader, Args) ->
    _ = process_flag(trap_exit, true),
    Ref = erlang:monitor(process, Caller),
    true = group_leader(Leader, self()),
    Started = apply(quorate_tree_wrapper, start_link, Args),
    Caller ! {self(), Started},
    receive stop -> ok; {'DOWN', Ref, process, _, _} -> ok end,
    case Started of
        {ok, Wrapper} ->
            true = exit(Wrapper, shutdown),
            receive {'EXIT', Wrapper, _} -> ok after 5000 -> ok end;
        _ ->
            ok
    end,
    end_all(Leader).

end_all(Leader) ->
    ok = quorate_process_tree:reap_all([{[], Leader}], []),
    true = exit(Leader, kill),
    ok.

ask(Wrapper, Request) ->
    try gen_server:call(Wrapper, {?TAG, Request, false, 5000}, ?STEP_MS) of
        {?TAG, {ok, Result}} -> Result;
        {?TAG, {error, Reason}} -> throw({?MODULE, {checkpoint_failed, Reason}});
        {?TAG, retry} -> throw({?MODULE, {ended, unknown}})
    catch
        exit:{Reason, _} -> throw({?MODULE, {ended, Reason}})
    end.

settled(Wrapper) ->
    receive after ?SETTLE_MS -> element(1, ask(Wrapper, checkpoint)) end.

exercise(Wrapper, Tree, Exercise) ->
    #{children := [#{pid := Root, module := Module} | _] = First} = ask(Wrapper, info),
    Calls = traced([self() | [Pid || #{pid := Pid} <- First]], fun() -> Exercise(Root) end),
    Value = settled(Wrapper),
    #{children := Children} = Info = ask(Wrapper, info),
    Entries = maps:from_list(entries(Value)),
    Unadapted = [{Child, Entry} || #{path := Path, status := carried} = Child <- Children,
                                   #{Path := #{body := _} = Entry} <- [Entries],
                                   not is_map_key(adapter, Entry)],
    Unseen = [quorate_tree_report:problem(Path, Of, {Reason, []})
              || {#{path := Path, module := Of, pid := Pid}, Entry} <- Unadapted,
                 Call <- maps:get(Pid, Calls, []), Reason <- unseen(Call, parts(Entry))],
    Own = [Wrapper | [Pid || #{pid := Pid} <- Children]],
    Tables = [quorate_tree_report:problem([], Module, {outside_table, [ets:info(Table, name)]})
              || {table, Table} <- maps:keys(Calls), Owner <- [ets:info(Table, owner)],
                 is_pid(Owner), not lists:member(Owner, Own), is_users(Owner)],
    Warnings = Unseen ++ Tables ++ twin(Tree, Module, Children),
    Watched = [Child || {Child, _} <- Unadapted, not skips_terminate(Child, Tree),
                        watch_terminate(Child)],
    {Info, Value, Warnings, Watched}.

is_users(Owner) ->
    case {application:get_application(Owner), proc_lib:translate_initial_call(Owner)} of
        {_, {'Elixir.Registry.Partition', _, _}} -> false;
        {{ok, Application}, _} -> not lists:member(Application, ?SYSTEM);
        {undefined, _} -> true
    end.

%% A twin has the same arguments, so it may also collide in names that they determine.
twin({{_, _, Args}, _} = Tree, Module, Children) ->
    Given = leaves(Args),
    Fresh = [[root | Path] || #{path := Path, status := fresh} <- Children],
    Fixed = [quorate_tree_report:problem(Path, Of, {fixed_name, [Name]})
             || #{path := Path, module := Of, name := Name} <- Children, Name =/= undefined,
                is_atom(Name), not is_derived(Name, Given),
                not lists:member(lists:droplast([root | Path]), Fresh)],
    case lists:all(fun(#{name := Name}) -> Name =:= undefined end, Children) of
        true ->
            try with_tree(Tree, undefined, fun(_) -> [] end)
            catch throw:{?MODULE, _} -> [quorate_tree_report:problem([], Module, {fixed_name, []})]
            end;
        false ->
            Fixed
    end.

is_derived(Name, Given) ->
    lists:any(fun(Leaf) ->
                      case quorate_node_table:id(quorate_input:id(Leaf)) of
                          {ok, <<_, _/binary>> = Text} ->
                              binary:match(atom_to_binary(Name), Text) =/= nomatch;
                          _ ->
                              false
                      end
              end, Given).

leaves([Head | Tail]) -> leaves(Head) ++ leaves(Tail);
leaves([]) -> [];
leaves(Tuple) when is_tuple(Tuple) -> leaves(tuple_to_list(Tuple));
leaves(Map) when is_map(Map) -> leaves(maps:to_list(Map));
leaves(Leaf) -> [Leaf].

%% Internals: comparing

entries({?TAG, 1, #{root := Root}}) -> quorate_tree_value:entries([], Root).

functions(Value) ->
    [quorate_tree_report:problem(Path, Module, {anonymous_function, []})
     || {Path, #{module := Module} = Entry} <- entries(Value),
        Packed <- parts(Entry) ++ [Start || {request, _, Start} <- maps:values(Entry)],
        {function, _} <- maps:values(quorate_tree_handles:names_in(Packed))].

differences(Before, After, Problems) ->
    {Old, New} = {contents(Before), contents(After)},
    [quorate_tree_report:problem(Path, Module, {differs, []})
     || {Path, Module, _} <- lists:sort((Old -- New) ++ (New -- Old)),
        not lists:any(fun(#{path := Named}) -> lists:prefix(Named, Path) end, Problems)].

contents(Value) ->
    [{Path, Module, {quorate_tree_terms:mask(maps:find(state, Saved)),
                     lists:sort([{Name, lists:sort(quorate_tree_terms:mask(Rows))}
                                 || {Name, Rows} <- Tables])}}
     || #{status := saved, path := Path, module := Module, tables := Tables} = Saved
            <- quorate_tree_value:states(Value)].

%% Internals: `terminate'

skips_terminate(#{path := Path, module := Module}, {_, Options}) ->
    Id = case Path of
             [] -> root;
             _ -> {id, lists:last(Path)}
         end,
    quorate_tree_walk:rule(Id, Module, carry, Options) =:= skip_terminate.

%% It runs after the last save, so a buffer that it flushes returns, and is flushed again. Messages
%% are traced from its call on, which includes those for files and database connections.
watch_terminate(#{module := Module, pid := Pid}) ->
    Pattern = [{'_', [], [{enable_trace, send}, {message, false}]}],
    _ = erlang:trace_pattern({Module, terminate, '_'}, Pattern, []),
    erlang:trace_info(Pid, tracer) =:= {tracer, []} andalso erlang:trace(Pid, true, [call]) =:= 1.

flushes(Watched) ->
    Ref = erlang:trace_delivered(all),
    receive {trace_delivered, all, Ref} -> ok end,
    [quorate_tree_report:problem(Path, Module, {terminate_sends, []})
     || #{path := Path, module := Module, pid := Pid} <- Watched,
        lists:member(send, take_events(Pid))].

take_events(Pid) ->
    receive
        Event when element(1, Event) =:= trace, element(2, Event) =:= Pid ->
            [element(3, Event) | take_events(Pid)]
    after 0 ->
        []
    end.

%% Internals: the trace

unseen({{Module, Function, _}, Result}, Parts) ->
    IsSaved = fun() -> lists:member(Result, saved_leaves(Parts)) end,
    case {lists:member({Module, Function}, ?TIMERS), lists:member({Module, Function}, ?JOINS)} of
        {true, _} when is_reference(Result) ->
            when_true(is_integer(erlang:read_timer(Result)) andalso not IsSaved(), untracked_timer);
        {true, _} -> [untracked_timer];
        {_, true} -> [registry_key];
        _ -> when_true(has_time_near(Result, saved_leaves(Parts)), monotonic_time)
    end.

when_true(true, Reason) -> [Reason];
when_true(false, _) -> [].

saved_leaves(Parts) -> leaves([quorate_tree_handles:unpack(Packed, #{}) || Packed <- Parts]).

%% The monotonic clock begins at a huge negative number, so this also finds deadlines.
has_time_near(Time, Leaves) ->
    lists:any(fun(Leaf) -> is_integer(Leaf) andalso abs(Leaf - Time) =< abs(Time) div 10 end,
              Leaves).

%% The patterns stay, because other checks may be running. They cost nothing in other processes.
traced(Pids, Fun) ->
    Return = [{'_', [], [{message, {caller}}, {return_trace}]}],
    _ = [erlang:trace_pattern({Module, Function, '_'}, Return, [])
         || {Module, Function} <- ?TIMERS ++ ?JOINS ++ ?CLOCKS,
            code:ensure_loaded(Module) =:= {module, Module}],
    _ = erlang:trace_pattern({proc_lib, init_ack, '_'}, true, []),
    Table = [{['$1' | lists:duplicate(N, '_')], [], [{message, '$1'}]} || N <- [1, 2, 3]],
    _ = [erlang:trace_pattern({ets, Function, '_'}, Table, []) || Function <- ?WRITES],
    Tracer = spawn_link(fun() -> collect(#{}, #{}) end),
    try
        _ = [erlang:trace(Pid, true, [call, arity, set_on_spawn, {tracer, Tracer}])
             || Pid <- Pids, node(Pid) =:= node(), erlang:trace_info(Pid, tracer) =:= {tracer, []}],
        _ = Fun(),
        receive after ?SETTLE_MS -> ok end,
        Ref = erlang:trace_delivered(all),
        receive {trace_delivered, all, Ref} -> Tracer ! {result, self(), Ref} end,
        receive {Ref, Calls} -> Calls end
    after
        true = unlink(Tracer),
        exit(Tracer, kill)
    end.

%% What `init' does is done again, and the timeouts of state machines are carried.
collect(Calls, Callers) ->
    receive
        {trace, Pid, call, {proc_lib, init_ack, _}} ->
            Clocks = [Call || {{_, monotonic_time, _}, _} = Call <- maps:get(Pid, Calls, [])],
            collect(Calls#{Pid => Clocks}, Callers);
        {trace, _, call, {ets, _, _}, Table} when is_atom(Table); is_reference(Table) ->
            collect(Calls#{{table, Table} => []}, Callers);
        {trace, Pid, call, _, Caller} ->
            collect(Calls, Callers#{Pid => Caller});
        {trace, Pid, return_from, {_, start_timer, _}, _}
          when element(1, map_get(Pid, Callers)) =:= gen_statem ->
            collect(Calls, Callers);
        {trace, Pid, return_from, Function, Result} ->
            Recent = lists:sublist([{Function, Result} | maps:get(Pid, Calls, [])], 1000),
            collect(Calls#{Pid => Recent}, Callers);
        {result, From, Ref} ->
            From ! {Ref, Calls};
        _ ->
            collect(Calls, Callers)
    end.
