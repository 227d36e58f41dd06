%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sums up the trace events of one process until it takes them. A process may never do so, so
%% everything is bounded except for what the runtime holds as well.
-module(quorate_tree_events).

-export([add/2, put/3, prune/2, canceled/3, listed/1, due/2, references/2, tokens/1]).
-export([caller/1, process/1, hint/2, monitors/1]).

-include("../quorate_tree_otp.hrl").
-include("../quorate_tree_waits.hrl").

%% A state often keeps the reference of a timer that has fired.
-define(ENDED_MAX, 1000).
-define(REMOVED_MAX, 100000).
-define(SENT_MAX, 10000).
-define(MONITORS_MAX, 1000).
-define(ROOM_MIN, 32).
%% Asking the runtime whether a timer has fired would cost more than tracing it.
-define(FIRED_MS, 1000).

-spec add(TraceMessage :: tuple(), #events{}) -> #events{}.
add({_, _, call, {quorate_tree_trace, mark, _}, Mark, _}, Events) ->
    marked(Mark, Events);
add({_, _, call, {proc_lib, init_ack, _}, _, Now}, Events) ->
    Events#events{started = Now};
add({_, _, call, ?EXIT_FUNCTION, shutdown, Now}, Events) ->
    Events#events{shut_down = {raised, Now}};
add({_, _, call, {erlang, _, 2}, own_shutdown, Now}, Events) ->
    Events#events{shut_down = {signaled, Now}};
add({_, _, call, {rand, _, _}, How, _}, Events) when How =:= seeded; How =:= unseeded ->
    Events#events{generator = How};
add({_, _, call, {'Elixir.Registry', dispatch, _}, Registry, _}, Events) when is_atom(Registry) ->
    hint({local_dispatch, [Registry]}, Events); % quorate_tree_losses looks at the registry
add({_, _, call, {'Elixir.Registry', lookup, _}, {[Registry, _], Caller}, _}, Events)
  when is_atom(Registry) ->
    case caller(Caller) of % only `check/3' traces this
        user -> hint({local_dispatch, [Registry]}, Events);
        _ -> Events
    end;
add({_, _, spawn, _, Call, _}, Events) ->
    case quorate_tree_runtime:is_async(Call) of
        true -> Events#events{has_task = true};
        false -> Events
    end;
add({_, _, return_from, {?TASK_SUPERVISOR, async, _}, _, _}, Events) ->
    Events#events{has_task = true};
add({_, _, call, ?LOOP_FUNCTION, Loop, _}, Events) ->
    Events#events{loop = quorate_tree_otp:loop(Loop)};
add({_, _, call, Function, {Args, Caller}, Now}, #events{calls = Calls} = Events)
  when is_list(Args) ->
    Events#events{calls = Calls#{Function => {Args, caller(Caller), Now}}};
add({_, _, call, {timer, cancel, _}, {_, Ref}, Now}, Events) ->
    remove(Ref, Now, Events);
%% The process checks its timers and monitors itself, so it can do without these in `removed'.
add({_, _, call, {erlang, _, _}, Ref, _}, #events{waits = Waits, removed = Removed} = Events)
  when map_size(Removed) >= ?ENDED_MAX, not is_map_key(Ref, Waits) ->
    Events;
add({_, _, call, {erlang, _, _}, Ref, Now}, Events) when is_reference(Ref) ->
    remove(Ref, Now, Events);
add({_, Pid, return_from, {Module, Name, _} = Function, Result, Now}, Before)
  when is_map_key(Function, Before#events.calls) ->
    {{Args, Caller, Called}, Calls} = maps:take(Function, Before#events.calls),
    Events = Before#events{calls = Calls},
    case effect({Module, Name, Args}, Result, Caller, {Pid, Called, Now}) of
        {Key, #wait{} = Wait} -> put(Key, Wait#wait{began = Now}, with_history(Pid, Wait, Events));
        {Key, removed} -> remove(Key, Now, Events);
        none -> Events
    end;
add({_, Pid, send, Message, To, _}, #events{sent = own, cause = Cause} = Events) ->
    case process(To) of
        Pid ->
            Events#events{history = quorate_tree_init_timers:began(Message, Cause,
                                                                   Events#events.history)};
        _ ->
            Events
    end;
add({_, _, send, _, _, _} = Event, #events{sent = Sent} = Events)
  when map_size(Sent) >= ?SENT_MAX ->
    add(Event, hint({too_many, [early_messages]}, Events#events{sent = #{}}));
add({_, _, send, Message, To, _}, #events{sent = #{} = Sent} = Events) ->
    Events#events{sent = Sent#{{process(To), erlang:phash2(Message)} => true}};
add(_, Events) ->
    Events.

-spec put(term(), #wait{}, #events{}) -> #events{}.
put(Key, #wait{how = How} = Given, #events{waits = Waits, room = Room} = Events) ->
    Wait = case How of
               {lost, _} -> Given#wait{message = Events#events.cause};
               _ -> Given
           end,
    Events#events{waits = Waits#{Key => Wait#wait{cause = Events#events.cause}}, room = Room - 1}.

-spec hint(quorate_tree_value:problem(), #events{}) -> #events{}.
hint(Hint, #events{hints = Hints} = Events) -> Events#events{hints = lists:usort([Hint | Hints])}.

%% @doc Forgets the timers that have fired, and the monitors that have ended.
-spec prune(pid(), #events{}) -> #events{}.
prune(Pid, #events{waits = Before, ended = Ended} = Events) ->
    Past = quorate_deadline:in(0) - ?FIRED_MS,
    All = maps:to_list(Before),
    Over = [Each || {_, #wait{due = Due}} = Each <- All, Due < Past] ++ ended_monitors(Pid, All),
    Waits = maps:without([Key || {Key, _} <- Over], Before),
    Own = [Ref || {Key, Wait} <- Over, Ref <- references(Key, Wait)] ++ Ended,
    {Newer, Older} = lists:split(min(?ENDED_MAX, length(Own)), Own),
    Events#events{waits = Waits, ended = Newer, room = max(?ROOM_MIN, map_size(Waits)),
                  demonitored = lists:sublist(monitors(Over) ++ Events#events.demonitored,
                                              ?ENDED_MAX),
                  older = quorate_tree_ended:add(Older, Events#events.older)}.

%% @doc Notes the end of a wait at a time in nanoseconds. Canceling a fired timer changes nothing.
-spec canceled(#wait{}, integer(), quorate_tree_init_timers:history()) ->
          quorate_tree_init_timers:history().
canceled(#wait{how = How, due = Due, message = Message}, Now, History)
  when ?IS_TIMER(How), Now < (Due - 1) * 1000000 ->
    quorate_tree_init_timers:canceled(Message, History);
canceled(_, _, History) ->
    History.

%% @doc Returns the target of a monitor as `process_info/2' lists it.
-spec listed(term()) -> term().
listed(Name) when is_atom(Name) -> {Name, node()};
listed(Target) -> Target.

%% @doc Returns the millisecond in which a timer fires that is set at a time in nanoseconds.
-spec due(integer(), non_neg_integer()) -> integer().
due(Now, Ms) -> erlang:convert_time_unit(Now, nanosecond, millisecond) + 1 + Ms.

%% @doc Returns the references that are only ids once a wait has ended.
-spec references(Key :: term(), #wait{}) -> [reference()].
references(Ref, #wait{how = How, message = Message}) when ?IS_TIMER(How) -> [Ref | tokens(Message)];
references(Ref, #wait{how = How, detail = none}) when ?IS_MONITOR(How) -> [Ref];
references(_, _) -> [].

-spec monitors([{Key :: term(), #wait{}}]) -> [reference()].
monitors(Waits) -> [Ref || {Ref, #wait{how = How}} <- Waits, ?IS_MONITOR(How)].

%% @doc Returns the references by which a process recognizes the message of its current timer. One
%% beside a pid is a caller's address instead.
-spec tokens(Message :: term()) -> [reference()].
tokens(Ref) when is_reference(Ref) -> [Ref];
tokens({Pid, _}) when is_pid(Pid) -> [];
tokens(Tuple) when is_tuple(Tuple) -> lists:flatmap(fun tokens/1, tuple_to_list(Tuple));
tokens(_) -> [].

-spec process(Destination :: term()) -> term().
process(Name) when is_atom(Name) -> whereis(Name);
process({Name, Node}) when Node =:= node() -> whereis(Name);
process(Other) -> Other.

%% @doc The calls of a `library' are left out. Quorate itself adds the timers that it restores.
-spec caller(Function :: term()) -> user | behaviour | request | library.
caller({Module, _, _}) when ?SETS_TIMEOUTS(Module) -> behaviour;
caller({quorate_tree_deferred, send_after, _}) -> user;
caller({?CALL_MODULE, do_send_request, _}) -> request;
caller({?CALL_MODULE, _, _}) -> library;
caller({Module, _, _}) when is_atom(Module) ->
    case atom_to_binary(Module) of
        <<"quorate_", _/binary>> -> library;
        _ -> user
    end;
caller(_) -> user.

%% Internals

marked({cause, Cause}, Events) -> Events#events{cause = Cause};
marked({sent, Sent}, Events) -> Events#events{sent = Sent};
marked(_, Events) -> Events.

effect(_, _, library, _) ->
    none;
effect({erlang, How, [Time, To, Message | Options]}, Ref, Caller, {_, _, Now})
  when ?IS_TIMER(How) ->
    Due = case lists:member({abs, true}, lists:append(Options)) of
              true -> Time;
              false -> due(Now, Time)
          end,
    {Ref, #wait{how = case Caller of user -> How; _ -> Caller end, to = To, message = Message,
                due = Due}};
effect({erlang, monitor, [Type, To | Given]}, Ref, Caller, _)
  when Caller =/= behaviour, Type =/= time_offset ->
    Options = lists:append(Given),
    Detail = case {Caller, Type, lists:keydelete(tag, 1, Options)} of
                 {request, _, _} -> request;
                 {_, process, []} -> none;
                 _ -> of_work
             end,
    {Ref, #wait{how = monitor, to = To, message = tag(Options), detail = Detail}};
effect({_, Name, [Options]}, {Pid, Ref}, _, _) when Name =:= spawn_opt; Name =:= spawn_monitor ->
    Tag = tag([Option || {monitor, OfMonitor} <- Options, Option <- OfMonitor]),
    {Ref, #wait{how = monitor, to = Pid, message = Tag, detail = of_work}};
effect({timer, send_interval, [Ms, Message]}, Result, Caller, {Pid, _, _} = Context) ->
    effect({timer, send_interval, [Ms, Pid, Message]}, Result, Caller, Context);
effect({timer, send_interval, [Ms, To, Message]}, {ok, {interval, Ref}}, _, {_, Called, _}) ->
    Since = erlang:convert_time_unit(Called, nanosecond, millisecond),
    {Ref, #wait{how = {lost, timer_module}, to = To,
                detail = #interval{since = Since, ms = Ms, message = Message}}};
effect({timer, Name, [Ms | Args]}, {ok, {Type, Ref}}, _, {_, _, Now})
  when Type =:= once; Type =:= interval ->
    {Ref, #wait{how = {lost, timer_module}, to = [Name | lists:filter(fun erlang:is_atom/1, Args)],
                due = case Type of once -> due(Now, Ms); interval -> never end}};
effect({'Elixir.Registry', Name, [Registry, Key | Args]}, Result, _, _) ->
    case {Name, Result} of
        {register, {ok, _}} -> subscription({Registry, Key}, {key, {registered, hd(Args)}});
        {unregister, _} -> {{Registry, Key}, removed};
        {unregister_match, _} -> subscription({Registry, Key}, {key, changed});
        {update_value, {_, Old}} when element(1, Result) =/= Old ->
            subscription({Registry, Key}, {key, changed});
        _ -> none
    end;
effect({pg, Name, [_, _] = Args}, Result, Caller, Context) ->
    effect({pg, Name, [pg | Args]}, Result, Caller, Context);
effect({pg, Name, [Scope, Group, Members]}, _, _, {Pid, _, _}) ->
    case {lists:usort(lists:flatten([Members])), Name} of
        {[Pid], _} ->
            %% It may have joined twice, or again since.
            case Name =:= join orelse lists:member(Pid, pg:get_local_members(Scope, Group)) of
                true -> subscription({Scope, Group}, {group, changed});
                false -> {{Scope, Group}, removed}
            end;
        {_, join} -> subscription({Scope, Group, others}, none);
        {_, leave} -> {{Scope, Group, others}, removed}
    end;
effect({net_kernel, monitor_nodes, [IsOn | Options]}, ok, _, _) ->
    node_monitor(IsOn, Options -- [[]]);
effect({erlang, monitor_node, [Node, IsOn | _]}, _, _, _) ->
    node_monitor(IsOn, Node);
effect(_, _, _, _) ->
    none.

tag(MonitorOptions) -> proplists:get_value(tag, MonitorOptions, 'DOWN').

subscription(Key, Detail) -> {Key, #wait{how = {lost, registry_key}, detail = Detail}}.

node_monitor(true, Which) -> {{monitor, nodes, Which}, #wait{how = {lost, node_monitor}}};
node_monitor(_, Which) -> {{monitor, nodes, Which}, removed}.

with_history(Pid, #wait{how = How, to = To, message = Message}, #events{history = History} = Events)
  when ?IS_TIMER(How), To =:= Pid orelse is_atom(To) ->
    Events#events{history = quorate_tree_init_timers:began(Message, Events#events.cause, History)};
with_history(_, _, Events) ->
    Events.

remove(Key, Now, #events{waits = Waits, ended = Ended, removed = Removed} = Events) ->
    case maps:take(Key, Waits) of
        {#wait{detail = {_, _}}, Rest} -> % the process may know an earlier registration
            remove(Key, Now, Events#events{waits = Rest});
        {Wait, Rest} ->
            Events#events{demonitored = monitors([{Key, Wait}]) ++ Events#events.demonitored,
                          waits = Rest, ended = references(Key, Wait) ++ Ended,
                          history = canceled(Wait, Now, Events#events.history)};
        error when map_size(Removed) < ?REMOVED_MAX ->
            Events#events{removed = Removed#{Key => Now}};
        error ->
            hint({too_many, [cancellations]}, Events)
    end.

ended_monitors(Pid, Waits) ->
    case [Each || {_, #wait{how = monitor}} = Each <- Waits] of
        Monitors when length(Monitors) > ?MONITORS_MAX ->
            Running = case process_info(Pid, monitors) of
                          {_, Listed} -> maps:from_keys(Listed, true);
                          undefined -> #{}
                      end,
            [Each || {_, #wait{to = To}} = Each <- Monitors,
                     not is_map_key({process, listed(To)}, Running),
                     not is_map_key({port, To}, Running)];
        _ ->
            []
    end.
