%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds in the trace of one tree what a lost node or a move would take from its servers: a
%% cast, a broadcast, work, local data, or the meaning of a looked-up pid. It also sees the cures on
%% the message of `after_start'. A part of quorate_tree_effects, which tells whose an event is.
-module(quorate_tree_risks).

-export([new/0, add/3]).

-export_type([risks/0, context/0, risk/0]).

-include("../quorate_tree_otp.hrl").

%% `server' is the process itself, or the owner of a task.
-type context() :: #{server := pid(), module := module(), phase := start | after_start | work,
                     is_own := fun((pid()) -> boolean())}.
-type risk() :: {quorate_tree_config:hint(), quorate_tree_hint_text:evidence()}
              | {cure, quorate_tree_hints:cure()}.

-record(risks, {casts = #{} :: #{{To :: pid(), Key :: term()} => pos_integer()}, % within the tree
                has_own_cast = #{} :: #{pid() => boolean()},  % in its present callback
                tasks = #{} :: #{pid() => [linked | unlinked]}, % that it has yet to await
                relays = #{} :: #{pid() => boolean()}}).

-opaque risks() :: #risks{}.

-define(ASK_MS, 1000).
%% A function of the user that ends with a write leaves these as its caller.
-define(ITERATORS, [lists, maps, 'Elixir.Enum', 'Elixir.Task.Supervised', proc_lib]).
-define(WRITE_MODES, [write, append, exclusive]).

-spec new() -> risks().
new() -> #risks{}.

-spec add(TraceMessage :: tuple(), context(), risks()) -> {[risk()], risks()}.
add({_, _, send, ?CAST(_) = Cast, Destination, _}, #{is_own := IsOwn}, Risks) ->
    To = quorate_tree_events:process(Destination),
    case is_pid(To) andalso IsOwn(To) of
        true -> {[], count_cast({To, quorate_tree_marks:key(Cast)}, 1, Risks)};
        false -> {[], Risks}
    end;
add({_, Pid, call, {quorate_tree_trace, mark, _}, {handles, _, Key, _}, _}, _, Risks) ->
    IsOwn = is_map_key({Pid, Key}, Risks#risks.casts),
    {[], count_cast({Pid, Key}, -1,
                    Risks#risks{has_own_cast = (Risks#risks.has_own_cast)#{Pid => IsOwn}})};
add({_, Pid, call, {quorate_tree_trace, mark, _}, {done, IsChanged, Pids}, _}, Context, Before) ->
    Risks = lists:foldl(fun note_relay/2, Before, Pids),
    Casts = case IsChanged andalso not maps:get(Pid, Risks#risks.has_own_cast, true) of
                true -> [{unsaved_cast, #{}}];
                false -> []
            end,
    Relays = [{looked_up_pid, #{}} || Each <- Pids, map_get(Each, Risks#risks.relays)],
    Tasks = [unawaited(Link, Context) || Link <- maps:get(Pid, Risks#risks.tasks, [])],
    {Casts ++ Relays ++ Tasks, Risks#risks{tasks = maps:remove(Pid, Risks#risks.tasks)}};
%% That is how `Task.await' ends. A kill fails the callback together with such a task.
add({_, Pid, call, {erlang, demonitor, _}, _, _}, _, #risks{tasks = Tasks} = Risks) ->
    case Tasks of
        #{Pid := [_ | Rest]} -> {[], Risks#risks{tasks = Tasks#{Pid := Rest}}};
        #{} -> {[], Risks}
    end;
add(Event, #{server := Pid, module := Module, phase := Phase} = Context, Risks)
  when element(2, Event) =:= Pid ->
    case started(Event, Module) of
        none -> {subscribed(Event, Pid) ++ used(Event, Context), Risks};
        {async, _} when Phase =:= start -> {[], Risks};
        {async, Link} ->
            Tasks = maps:update_with(Pid, fun(All) -> [Link | All] end, [Link], Risks#risks.tasks),
            {[], Risks#risks{tasks = Tasks}};
        Work -> {[work(Work, Phase)], Risks}
    end;
add(Event, Context, Risks) ->
    {used(Event, Context), Risks}.

%% Internals: casts and relays

count_cast(Key, Change, #risks{casts = Casts} = Risks) ->
    case maps:get(Key, Casts, 0) + Change of
        Count when Count > 0 -> Risks#risks{casts = Casts#{Key => Count}};
        _ -> Risks#risks{casts = maps:remove(Key, Casts)}
    end.

note_relay(Pid, #risks{relays = Known} = Risks) when is_map_key(Pid, Known) ->
    Risks;
note_relay(Pid, #risks{relays = Known} = Risks) ->
    Risks#risks{relays = Known#{Pid => is_relay(Pid)}}.

is_relay(Pid) when node(Pid) =:= node() ->
    true; % the server has checked that
is_relay(Pid) ->
    try lists:member(node(Pid), nodes()) andalso error =/=
            quorate_remote:erpc(node(Pid), quorate_tree_name_table, address, [Pid], ?ASK_MS)
    catch _:_ -> false % that node doesn't run Quorate
    end.

%% Internals: work

started({_, _, spawn, _, Call, _}, Module) ->
    case quorate_tree_runtime:is_async(Call) of
        true -> {async, linked};
        false -> spawned(quorate_tree_runtime:spawned(Call), Call, Module)
    end;
started({_, _, return_from, {?TASK_SUPERVISOR, Function, _}, _, _}, _) ->
    case Function of
        async -> {async, linked};
        async_nolink -> {async, unlinked};
        start_child -> task
    end;
started({_, _, send, ?CALL(_, {start_child, Child}), _, _}, _)
  when element(1, element(1, Child)) =:= 'Elixir.Task', element(2, Child) =:= temporary ->
    task;
started(_, _) ->
    none.

spawned(task, _, _) ->
    task;
spawned(Server, Call, Module) when Server =:= server; Server =:= detached ->
    case quorate_tree_runtime:spawned_unlinked_server(Call) of
        {ok, 'Elixir.Agent.Server'} -> server;
        {ok, Code} -> if_users(server, Code, Module);
        error -> none % it is carried, or reported as a link
    end;
spawned({Code, _}, _, Module) ->
    if_users(process, Code, Module).

if_users(Work, Code, Module) ->
    case is_users(Code, Module) of
        true -> Work;
        false -> none
    end.

is_users(Code, Module) ->
    quorate_tree_outside:is_users_code(Code, Module)
        andalso not quorate_tree_outside:is_library(Code).

work(Work, after_start) when Work =/= server -> {cure, work};
work(Work, _) -> {interrupted_work, #{effect => {starts, Work}}}.

%% A save would find the same about a linked task, and one hint is enough.
unawaited(_, #{phase := after_start}) ->
    {cure, work};
unawaited(Link, #{server := Pid}) ->
    case {Link, process_info(Pid, trap_exit)} of
        {linked, {trap_exit, false}} -> {ignored_down, #{}};
        _ -> work(task, work)
    end.

%% Internals: subscriptions and data

subscribed({_, _, call, {'Elixir.Registry', register, _}, {[Registry, Key, _], Caller}, _}, Pid) ->
    subscription(key, {Registry, Key}, Caller, Pid);
subscribed({_, _, call, {pg, join, _}, {Args, Caller}, _}, Pid) ->
    [Members, Group, Scope | _] = lists:reverse([pg | Args]),
    [Risk || lists:member(Pid, lists:flatten([Members])),
             Risk <- subscription(group, {Scope, Group}, Caller, Pid)];
subscribed(_, _) ->
    [].

subscription(Kind, {Name, _} = Place, Caller, Pid) ->
    case is_atom(Name) andalso not quorate_tree_outside:is_quorate(Caller)
        andalso quorate_tree_subscriptions:is_outside(Kind, Place, Pid) of
        true -> [{missed_broadcast, #{effect => {subscribes, Kind}, name => Name}}];
        false -> []
    end.

used({Kind, Pid, call, {?QUERY_MODULE, _, _} = Function, Now}, Context) ->
    used({Kind, Pid, call, Function, reads, Now}, Context);
used({_, _, call, _, reads, _}, #{phase := start}) ->
    [{state_from_database, #{effect => reads}}];
used({_, _, call, _, reads, _}, #{phase := after_start}) ->
    [{cure, read}];
used({_, _, send, ?CALL(_, _), To, _}, #{phase := after_start}) ->
    Pid = quorate_tree_events:process(To),
    case is_pid(Pid) andalso not quorate_tree_outside:is_system(Pid) of
        true -> [{cure, read}];
        false -> []
    end;
used({_, _, call, Function, {stores, Caller}, _}, #{module := Module}) ->
    stores(Function, Caller, Module);
used({_, _, call, Function, {opens, Modes, Caller}, _}, #{module := Module})
  when length(Modes) > 0 ->
    [Risk || Modes -- ?WRITE_MODES =/= Modes, Risk <- stores(Function, Caller, Module)];
used(_, _) ->
    [].

stores(Function, {Code, _, _, Place}, Module) ->
    Risk = #{effect => {call, Function}},
    case {is_users(Code, Module), Place, lists:member(Code, ?ITERATORS)} of
        {true, {File, Line}, _} -> [{local_storage, Risk#{place => {File, [Line]}}}];
        {false, _, false} -> [];
        _ -> [{local_storage, Risk}]
    end;
stores(Function, _, _) ->
    [{local_storage, #{effect => {call, Function}}}].
