%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds in the trace of one tree what a move would repeat or break. Only one-way effects
%% count, because a trace can't tell whether a call reads or writes.
-module(quorate_tree_effects).

-export([new/1, of_crash/2, add/2, key/1, has_tasks/1]).

-export_type([effects/0, verdict/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

-dialyzer({no_improper_lists, sent/4}).

-type verdict() :: quorate_tree_hints:finding() | {module(), start_effect, refuted}.
%% The part of this server's start that has led to what a process is doing.
-type cause() :: {Server :: pid(), quorate_tree_hint_text:evidence()}.

%% A server is `early' from the end of `init' until it has its hook. Then nothing shows which
%% callback runs, so `mail' and `listens' tell what it can be.
-record(actor, {server = none :: pid() | none,        % itself, or the owner of a task
                module :: module() | undefined,
                doing = work :: cause() | early | work | terminate,
                until = infinity :: integer() | infinity, % the end of a task's start, nanoseconds
                mail = [] :: [cause() | work],        % of the messages that the tree has sent it
                listens = false :: boolean(),         % it has a timer or a subscription
                is_late = false :: boolean(),         % a running tree has started it
                muted = 0 :: non_neg_integer(),       % its depth in the logger and in telemetry
                lookup = none :: {registry, atom()} | aliased | none,
                guard = unknown :: works | no_name | adapter | unknown,
                marks = [] :: [asked | after_start | restored | hooked]}).

-record(effects, {leader :: pid() | none,
                  actors = #{} :: #{pid() => #actor{}},
                  causes = #{} :: #{Key :: term() => cause()}, % of messages, by `key/1'
                  held = [] :: [{Server :: pid(), quorate_tree_config:hint(), map()}],
                  told = [] :: [{module(), quorate_tree_config:hint()}],
                  is_complete = true :: boolean()}).

-opaque effects() :: #effects{}.

-define(TASKS_NS, 2000000000).
%% Such a timer stands for a message.
-define(AT_ONCE_MS, 1).
%% What such a part of a start causes in turn is named after it.
-define(IS_CAUSE(During), (During =/= init andalso During =/= continue andalso During =/= start)).

%% @doc Takes the group leader of the tree.
-spec new(pid()) -> effects().
new(Leader) -> #effects{leader = Leader}.

-spec of_crash(pid(), module()) -> effects().
of_crash(Pid, Module) ->
    put_actor(Pid, #actor{server = Pid, module = Module, guard = works}, #effects{leader = none}).

%% @doc What a server has done is held until `started' names it, so fresh children get no hint.
%% After `incomplete' events are missing.
-spec add(TraceMessage :: tuple() | {started, [{pid(), module(), atom()}]} | incomplete,
          effects()) -> {[verdict()], effects()}.
add(incomplete, Effects) ->
    {[], Effects#effects{is_complete = false}};
add({started, Servers}, Before) ->
    Name = fun({Pid, Module, Guard}, Acc) ->
                   Actor = actor(Pid, Acc),
                   put_actor(Pid, Actor#actor{server = Pid, module = Module, guard = Guard}, Acc)
           end,
    {Verdicts, #effects{told = Told} = Effects} = verdicts(lists:foldl(Name, Before, Servers)),
    {lists:usort([{Module, start_effect, refuted}
                  || Effects#effects.is_complete, {Pid, Module, _} <- Servers,
                     has_mark(restored, actor(Pid, Effects)),
                     not lists:member({Module, start_effect}, Told)]) ++ Verdicts, Effects};
add(Event, Effects) ->
    Pid = element(2, Event),
    verdicts(event(Event, Pid, in_time(element(tuple_size(Event), Event), actor(Pid, Effects)),
                   Effects)).

%% @doc Returns what identifies a message. Only the reference of a task's result is known before.
-spec key(Message :: term()) -> reference() | integer().
key({Ref, _}) when is_reference(Ref) -> Ref;
key(Message) -> erlang:phash2(Message).

%% @doc Returns whether a task of a start still runs, and its effects would count.
-spec has_tasks(effects()) -> boolean().
has_tasks(#effects{actors = Actors}) ->
    Now = erlang:monotonic_time(nanosecond),
    [] =/= [Pid || {Pid, #actor{until = Until}} <- maps:to_list(Actors), is_integer(Until),
                   Until > Now, is_process_alive(Pid)].

%% Internals: what a process is doing

actor(Pid, #effects{actors = Actors}) -> maps:get(Pid, Actors, #actor{}).

put_actor(Pid, Actor, #effects{actors = Actors} = Effects) ->
    Effects#effects{actors = Actors#{Pid => Actor}}.

has_mark(Mark, #actor{marks = Marks}) -> lists:member(Mark, Marks).

in_time(Now, #actor{until = Until} = Actor) when Now > Until -> Actor#actor{doing = work};
in_time(_, Actor) -> Actor.

doing(#actor{doing = early, server = Pid, module = Module} = Actor) ->
    case {Actor#actor.mail, after_init(Module)} of
        {[], none} when Actor#actor.listens -> work;
        {[], During} when During =/= none -> {Pid, #{during => During}};
        {[work | _], _} -> work;
        {[Cause], none} -> Cause;
        _ -> {Pid, #{during => start}}
    end;
doing(#actor{doing = Doing}) ->
    Doing.

after_init(Module) ->
    case {is_machine(Module), erlang:function_exported(Module, handle_continue, 2)} of
        {true, _} -> event;
        {false, true} -> continue;
        {false, false} -> none
    end.

is_machine(Module) -> erlang:function_exported(Module, callback_mode, 0).

event({_, _, spawned, Parent, Call, Now}, Pid, _, Effects) ->
    Starter = in_time(Now, actor(Parent, Effects)),
    put_actor(Pid, case quorate_tree_runtime:spawned_server(Call) of
                       {Module, _} ->
                           #actor{server = Pid, module = Module, doing = {Pid, #{during => init}},
                                  is_late = has_mark(hooked, Starter)};
                       none ->
                           task(Starter, Now)
                   end, Effects);
event(_, _, #actor{server = none}, Effects) ->
    Effects;
event({_, _, call, {Module, Name, _}, _}, Pid, #actor{muted = Depth} = Actor, Effects)
  when ?IS_REPORTER(Module, Name) ->
    put_actor(Pid, Actor#actor{muted = Depth + 1}, Effects);
event({_, _, return_from, {Module, Name, _}, _, _}, Pid, #actor{muted = Depth} = Actor, Effects)
  when ?IS_REPORTER(Module, Name) ->
    put_actor(Pid, Actor#actor{muted = max(0, Depth - 1)}, Effects);
event(_, _, #actor{muted = Depth}, Effects) when Depth > 0 ->
    Effects;
event({_, _, call, {quorate_tree_trace, mark, _}, Mark, _}, Pid, Actor, Effects) ->
    marked(Mark, Pid, Actor, Effects);
event({_, _, call, {proc_lib, init_ack, _}, _, _}, Pid, #actor{server = Pid} = Actor, Effects) ->
    put_actor(Pid, Actor#actor{doing = early}, Effects);
event({_, _, call, {_, terminate, _}, crashed, _}, Pid, Actor, Effects) ->
    put_actor(Pid, Actor#actor{doing = terminate}, Effects);
event({_, _, End, {_, terminate, _}, _, _}, Pid, Actor, Effects)
  when End =:= return_from; End =:= exception_from ->
    put_actor(Pid, Actor#actor{doing = work}, Effects);
event({_, _, call, {erlang, send_after, _}, {[Ms, To, Message | _], _}, _}, _, Actor, Effects)
  when Ms =< ?AT_ONCE_MS, To =:= Actor#actor.server ->
    pass_cause(Message, To, doing(Actor), Effects);
event({_, _, call, {Module, Name, _}, {_, _}, _}, Pid, Actor, Effects)
  when Module =:= timer; Name =:= send_after; Name =:= start_timer; Name =:= register;
       Name =:= join ->
    put_actor(Pid, Actor#actor{listens = true}, Effects);
event({_, _, return_from, {?TASK_SUPERVISOR, _, _}, Result, Now}, _, Actor, Effects) ->
    #actor{server = Server, doing = Doing} = Task = task(Actor, Now),
    case Result of
        {ok, Pid} when node(Pid) =:= node() -> put_actor(Pid, Task, Effects);
        #{pid := Pid, ref := Ref} when node(Pid) =:= node() ->
            pass_cause({Ref, result}, Server, Doing, put_actor(Pid, Task, Effects));
        _ -> Effects
    end;
event({_, _, send, Message, To, _}, _, Actor, Effects) ->
    sent(Message, quorate_tree_events:process(To), Actor, Effects);
event(Event, Pid, Actor, Effects) ->
    called(Event, Pid, Actor, Effects).

task(#actor{server = Server, module = Module, until = Until} = Parent, Now) ->
    Task = #actor{server = Server, module = Module, muted = Parent#actor.muted},
    case doing(Parent) of
        {_, #{during := During}} = Cause when ?IS_CAUSE(During) ->
            Task#actor{doing = Cause, until = min(Until, Now + ?TASKS_NS)};
        {Origin, _} ->
            Task#actor{doing = {Origin, #{during => task}}, until = min(Until, Now + ?TASKS_NS)};
        Doing ->
            Task#actor{doing = Doing}
    end.

marked({handles, Key}, Pid, Actor, #effects{causes = Causes} = Effects) ->
    Doing = case has_mark(restored, Actor) of
                true -> work;
                false -> maps:get(Key, Causes, work)
            end,
    add_mark(hooked, Pid, Actor#actor{doing = Doing},
             Effects#effects{causes = maps:remove(Key, Causes)});
marked({after_start, Key}, Pid, Actor, #effects{causes = Causes} = Effects) ->
    add_mark(after_start, Pid, Actor, Effects#effects{causes = maps:remove(Key, Causes)});
marked({restored, _}, Pid, Actor, Effects) ->
    add_mark(restored, Pid, Actor#actor{doing = work}, Effects);
marked({asked, restoring}, Pid, Actor, Effects) ->
    add_mark(asked, Pid, Actor, Effects);
marked(_, _, _, Effects) ->
    Effects.

add_mark(Mark, Pid, #actor{marks = Marks} = Actor, Effects) ->
    put_actor(Pid, Actor#actor{marks = lists:usort([Mark | Marks])}, Effects).

%% What a server of the tree does on this message is a part of the sender's start.
pass_cause(Message, To, {Origin, Evidence}, #effects{causes = Causes} = Effects) ->
    Cause = case Evidence of
                #{during := During} when ?IS_CAUSE(During) -> {Origin, Evidence};
                _ when To =:= Origin -> {Origin, maps:merge(#{during => message}, tag(Message))};
                _ -> {Origin, #{during => sibling}}
            end,
    add_mail(Cause, To, Effects#effects{causes = Causes#{key(Message) => Cause}});
pass_cause(_, To, _, Effects) ->
    add_mail(work, To, Effects).

add_mail(Cause, To, Effects) ->
    #actor{mail = Mail} = Receiver = actor(To, Effects),
    put_actor(To, Receiver#actor{mail = lists:usort([Cause | Mail])}, Effects).

tag(?CAST(Request)) -> tag(Request);
tag(Tag) when is_atom(Tag) -> #{message => Tag};
tag(Tuple) when is_atom(element(1, Tuple)) -> #{message => element(1, Tuple)};
tag(_) -> #{}.

%% Internals: effects

sent({Ref, _} = Result, Ref, #actor{server = Owner, until = Until} = Task, Effects)
  when is_integer(Until) ->
    pass_cause(Result, Owner, doing(Task), Effects);
%% Whoever has started a child of a running tree may call it before it has its hook.
sent(?REPLY(Alias, _), Alias, #actor{server = Pid, doing = early} = Actor, Effects) ->
    OfCall = [Each || Actor#actor.is_late,
                      {Of, start_effect, #{during := During}} = Each <- Effects#effects.held,
                      Of =:= Pid, During =/= init],
    Effects#effects{held = Effects#effects.held -- OfCall};
sent(Message, To, #actor{module = Module} = Actor, Effects) when is_pid(To) ->
    case {kind(Message), doing(Actor), is_own(To, Effects)} of
        {other, _, _} ->
            Effects;
        {{How, _}, terminate, _} ->
            case To =:= Actor#actor.server orelse quorate_tree_outside:is_system(To) of
                true -> Effects;
                false -> effect(receiver(How, To), #{}, Actor, Effects)
            end;
        {_, Doing, true} ->
            pass_cause(Message, To, Doing, Effects);
        {{How, Content}, Doing, false} ->
            HasPid = has_server(Content, Effects),
            IsEffect = case Doing of
                           work -> HasPid;
                           _ -> How =/= ask % each start repeats that call with its new pid
                       end,
            case IsEffect andalso is_client(To, Module) of
                true -> effect(receiver(How, To), #{has_pid => HasPid}, Actor, Effects);
                false -> Effects
            end
    end;
sent(_, _, _, Effects) ->
    Effects.

kind(?CALL(_, {?TAG, Request, _, _})) -> {ask, Request};
kind(?CALL(_, Request)) -> {ask, Request};
kind(?CAST(Request)) -> {cast, Request};
kind({?TAG, {post, _, Message}}) -> kind(Message);
kind({?TAG, {ask, _, _, Request}}) -> {ask, Request};
kind(Message) when element(1, Message) =:= ?TAG; element(1, Message) =:= system;
                   element(1, Message) =:= io_request; element(1, Message) =:= file_request ->
    other;
kind({ack, _, _}) -> other; % the end of `init'
kind(Message) when is_tuple(Message) ->
    case lists:any(fun is_address/1, [Message | tuple_to_list(Message)]) of
        true -> {ask, []}; % a call without `gen_server', as to a pool
        false -> {send, Message}
    end;
kind(Message) ->
    {send, Message}.

is_address({Pid, Ref}) -> is_pid(Pid) andalso is_reference(Ref);
is_address(_) -> false.

receiver(How, To) -> {How, quorate_tree_outside:name(To)}.

is_own(Pid, #effects{actors = Actors, leader = Leader}) ->
    is_map_key(Pid, Actors)
        orelse is_pid(Pid) andalso node(Pid) =:= node()
               andalso process_info(Pid, group_leader) =:= {group_leader, Leader}.

%% A member is a hidden node. Quorate's application may not be loaded, as in `check/3'.
is_client(To, _) when node(To) =/= node() ->
    lists:member(node(To), nodes());
is_client(To, Module) ->
    quorate_tree_name_table:address(To) =/= error
        orelse quorate_tree_outside:is_event_manager(To, Module)
        orelse quorate_tree_outside:is_client(To, Module)
               andalso not quorate_tree_outside:is_system(To).

has_server(Pid, Effects) when is_pid(Pid) -> (actor(Pid, Effects))#actor.server =:= Pid;
has_server({Pid, Tag}, _) when is_pid(Pid), is_reference(Tag) orelse hd(Tag) =:= alias -> false;
has_server([Head | Tail], Effects) -> has_server(Head, Effects) orelse has_server(Tail, Effects);
has_server(Tuple, Effects) when is_tuple(Tuple) -> has_server(tuple_to_list(Tuple), Effects);
has_server(#{} = Map, Effects) -> has_server([maps:keys(Map), maps:values(Map)], Effects);
has_server(_, _) -> false.

called({_, _, call, Function, writes, _}, _, Actor, Effects) ->
    effect({call, Function}, #{}, Actor, Effects);
called({_, _, call, {pg, _, _}, monitors, _}, _, #actor{server = Server} = Actor, Effects) ->
    case doing(Actor) of
        work -> hold(Server, pg_monitor, #{}, Effects);
        _ -> Effects
    end;
called({_, _, call, {ets, _, _}, {Table, {Code, _, _} = Caller}, _}, _, Actor, Effects)
  when is_atom(Table); is_reference(Table) ->
    case quorate_tree_events:caller(Caller) =:= user andalso is_outside_table(Table, Effects)
        andalso quorate_tree_outside:is_users_code(Code, Actor#actor.module) of
        true ->
            Cause = case doing(Actor) of {_, Evidence} -> Evidence; _ -> #{} end,
            hold(Actor#actor.server, outside_table, Cause#{name => ets:info(Table, name)}, Effects);
        false ->
            Effects
    end;
called({_, _, call, {'Elixir.Registry', dispatch, _}, Registry, _}, _, Actor, Effects)
  when is_atom(Registry) ->
    case registry(Registry, Effects) of
        own -> Effects;
        duplicate -> effect({dispatch, Registry}, #{}, Actor,
                            local_registry({dispatch, Registry}, Actor, Effects));
        _ -> effect({dispatch, Registry}, #{}, Actor, Effects)
    end;
called({_, _, call, _, aliased, _}, Pid, Actor, Effects) ->
    put_actor(Pid, Actor#actor{lookup = aliased}, Effects);
called({_, _, call, {'Elixir.Registry', Name, _}, {[First | _], Caller}, _}, Pid, Actor, Effects)
  when Name =:= lookup; Name =:= whereis_name ->
    case quorate_tree_outside:is_quorate(Caller) of
        true -> Effects;
        false -> put_actor(Pid, Actor#actor{lookup = lookup(First, Actor, Effects)}, Effects)
    end;
called({_, _, call, {'Elixir.Registry', send, _}, {to, Name}, _}, Pid, Actor, Effects) ->
    Lookup = lookup(Name, Actor, Effects),
    found(case Lookup of none -> []; _ -> quorate_tree_outside:holders(Name) end, Pid,
          Actor#actor{lookup = Lookup}, Effects);
called({_, _, return_from, {'Elixir.Registry', _, _}, Result, _}, Pid,
       #actor{lookup = {registry, _}} = Actor, Effects) ->
    found(Result, Pid, Actor, Effects);
called(_, _, _, Effects) ->
    Effects.

lookup(Name, Actor, Effects) when tuple_size(Name) >= 2 ->
    lookup(element(1, Name), Actor, Effects);
lookup(Registry, #actor{lookup = Before}, Effects) ->
    case registry(Registry, Effects) of
        Keys when Keys =:= duplicate; Keys =:= unique, Before =/= aliased -> {registry, Registry};
        _ -> none
    end.

found(Result, Pid, #actor{lookup = Lookup} = Actor, Before) ->
    Effects = put_actor(Pid, Actor#actor{lookup = none}, Before),
    case {Lookup, finds_others(Result, Effects)} of
        {{registry, Registry}, true} -> local_registry({lookup, Registry}, Actor, Effects);
        _ -> Effects
    end.

registry(Registry, Effects) when is_atom(Registry) ->
    case is_own(whereis(Registry), Effects) of
        true -> own;
        false -> quorate_tree_outside:registry(Registry)
    end;
registry(_, _) ->
    other.

is_outside_table(Table, Effects) ->
    try not is_own(ets:info(Table, owner), Effects) andalso quorate_tree_outside:is_table(Table, [])
    catch error:badarg -> false % that reference is no table
    end.

%% The processes of a tree move together. Each start of a named process asks for its name.
finds_others([], _) -> true;
finds_others(Found, Effects) when is_list(Found) ->
    lists:any(fun({Pid, _}) -> finds_others(Pid, Effects) end, Found);
finds_others(Pid, Effects) -> is_pid(Pid) andalso not is_own(Pid, Effects).

local_registry({_, Registry} = Effect, #actor{server = Server}, Effects) ->
    hold(Server, local_registry, #{effect => Effect, name => Registry}, Effects).

effect(Effect, Given, #actor{server = Server} = Actor, Effects) ->
    Evidence = Given#{effect => Effect},
    case {doing(Actor), Given} of
        {{Origin, Cause}, _} -> hold(Origin, start_effect, maps:merge(Cause, Evidence), Effects);
        {terminate, _} -> hold(Server, terminate_effect, Evidence, Effects);
        {work, #{has_pid := true}} -> hold(Server, pid_handed_out, Evidence, Effects);
        {work, _} -> Effects
    end.

%% Internals: verdicts

hold(Server, Reason, Evidence, #effects{held = Held} = Effects) ->
    Effects#effects{held = lists:uniq(Held ++ [{Server, Reason, Evidence}])}.

%% A message with a pid comes first, because `restoring/0' is no remedy for it.
verdicts(#effects{held = Held, told = Told} = Effects) ->
    IsUnknown = fun({Pid, _, _}) -> (actor(Pid, Effects))#actor.guard =:= unknown end,
    {Waiting, Ready} = lists:partition(IsUnknown, Held),
    {WithPid, Others} =
        lists:partition(fun({_, _, Evidence}) -> maps:get(has_pid, Evidence, false) end, Ready),
    New = lists:uniq(fun subject/1,
                     [Verdict || {Pid, Reason, Evidence} <- WithPid ++ Others,
                                 Verdict <- verdict(Reason, Evidence, actor(Pid, Effects)),
                                 not lists:member(subject(Verdict), Told)]),
    {New, Effects#effects{held = Waiting, told = lists:map(fun subject/1, New) ++ Told}}.

subject({Module, Reason, _}) -> {Module, Reason}.

verdict(start_effect, Evidence, #actor{module = Module, guard = Guard} = Actor) ->
    case {Guard =:= works andalso has_mark(asked, Actor), has_mark(restored, Actor), Evidence} of
        {false, _, _} -> [{Module, start_effect, Evidence#{guard => Guard}}];
        {true, true, _} -> [{Module, start_effect, Evidence#{guard => ignored}}];
        {true, false, #{has_pid := true}} -> verdict(pid_handed_out, Evidence, Actor);
        {true, false, _} -> []
    end;
verdict(Reason, Evidence, #actor{module = Module} = Actor) ->
    case lists:member(Reason, [pid_handed_out, pg_monitor]) andalso has_mark(after_start, Actor) of
        true -> [];
        false -> [{Module, Reason, Evidence}]
    end.
