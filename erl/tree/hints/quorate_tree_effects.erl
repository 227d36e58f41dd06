%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds in the trace of one tree what a move would repeat or break. Only one-way effects
%% count, because a trace can't tell whether a call reads or writes. It knows what each process is
%% doing, so it also asks quorate_tree_risks.
-module(quorate_tree_effects).

-export([new/1, of_crash/2, add/2, has_tasks/1]).

-export_type([effects/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

-dialyzer({no_improper_lists, sent/4}).

%% The part of this server's start that has led to what a process is doing.
-type cause() :: {Server :: pid(), quorate_tree_hint_text:evidence()}.
-type starter() :: {Server :: pid(), quorate_tree_hint_text:evidence()}.

%% A server is `early' from the end of `init' until it has its hook. Then nothing shows which
%% callback runs, so `mail' and `listens' tell what it can be.
-record(actor, {server = none :: pid() | none,        % itself, or the owner of a task
                module :: module() | undefined,
                doing = work :: cause() | early | work | terminate,
                until = infinity :: integer() | infinity, % the end of a task's start, nanoseconds
                mail = [] :: [cause() | work],        % of the messages that the tree has sent it
                mailed = [] :: [quorate_tree_hint_text:callback()], % that get those messages
                listens = false :: boolean(),         % it has a timer or a subscription
                is_late = false :: boolean(),         % a running tree has started it
                muted = 0 :: non_neg_integer(),       % its depth in the logger and in telemetry
                lookup = none :: {registry, atom()} | aliased | none,
                callback = #{} :: quorate_tree_hint_text:evidence(),
                %% The messages of `after_start', and those that it has yet to handle.
                after_start = [] :: [quorate_tree_hint_text:callback()],
                due = [] :: [Key :: term()],
                cures = none :: term() | none, % it handles that one of them
                starter = none :: starter() | none,   % of itself, or of a supervisor's next child
                guard = unknown :: works | no_name | adapter | unknown,
                marks = [] :: [asked | restored | hooked]}).

-record(effects, {leader :: pid() | none,
                  actors = #{} :: #{pid() => #actor{}},
                  causes = #{} :: #{Key :: term() => cause()}, % of messages, by their keys
                  held = [] :: [{Server :: pid(), quorate_tree_config:hint() | cure, term()}],
                  told = [] :: [{module(), quorate_tree_config:hint(), cured | found}],
                  risks = quorate_tree_risks:new() :: quorate_tree_risks:risks(),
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
-spec add(TraceMessage :: tuple() | {started, [{pid(), module(), atom()}]} | incomplete
          | {unmatched, [{pid(), module()}]}, effects()) ->
          {[quorate_tree_hints:verdict()], effects()}.
add({unmatched, Children}, Effects) ->
    verdicts(lists:foldl(fun unmatched/2, Effects, Children));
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
                     not lists:member({Module, start_effect, false}, Told)]) ++ Verdicts, Effects};
add(Event, Effects) ->
    Pid = element(2, Event),
    Actor = in_time(element(tuple_size(Event), Event), actor(Pid, Effects)),
    verdicts(event(Event, Pid, Actor, with_risks(Event, Actor, Effects))).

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
                                  is_late = has_mark(hooked, Starter), callback = in(init),
                                  starter = starter(Starter)};
                       none ->
                           task(Starter, Now)
                   end, Effects);
event({_, _, exit, _, _}, Pid, #actor{server = Server}, Effects) when Server =/= Pid ->
    Effects#effects{actors = maps:remove(Pid, Effects#effects.actors)};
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
    put_actor(Pid, Actor#actor{doing = early, callback = #{}}, Effects);
event({_, _, call, {_, terminate, _}, crashed, _}, Pid, Actor, Effects) ->
    put_actor(Pid, Actor#actor{doing = terminate, callback = in(terminate)}, Effects);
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
    Receiver = quorate_tree_events:process(To),
    sent(Message, Receiver, Actor, note_request(Message, Receiver, Actor, Effects));
event(Event, Pid, Actor, Effects) ->
    called(Event, Pid, Actor, Effects).

task(#actor{server = Server, module = Module, until = Until} = Parent, Now) ->
    Task = #actor{server = Server, module = Module, muted = Parent#actor.muted,
                  callback = where(Server, Parent), cures = Parent#actor.cures},
    case doing(Parent) of
        {_, #{during := During}} = Cause when ?IS_CAUSE(During) ->
            Task#actor{doing = Cause, until = min(Until, Now + ?TASKS_NS)};
        {Origin, _} ->
            Task#actor{doing = {Origin, #{during => task}}, until = min(Until, Now + ?TASKS_NS)};
        Doing ->
            Task#actor{doing = Doing}
    end.

marked({handles, none}, Pid, Actor, Effects) ->
    add_mark(hooked, Pid, Actor#actor{doing = work, callback = #{}, cures = none}, Effects);
marked({handles, OfStart, Key, Callback}, Pid, Actor, #effects{causes = Causes} = Effects) ->
    Doing = case has_mark(restored, Actor) of
                true -> work;
                false -> maps:get(OfStart, Causes, work)
            end,
    Cures = case lists:member(Key, Actor#actor.due) of
                true -> Key;
                false -> none
            end,
    put_actor(Pid, Actor#actor{doing = Doing, callback = #{callback => Callback}, cures = Cures},
              Effects#effects{causes = maps:remove(OfStart, Causes)});
marked({done, _, _}, Pid, #actor{due = Due, cures = Key} = Actor, Effects) ->
    put_actor(Pid, Actor#actor{due = lists:delete(Key, Due)}, Effects);
marked({after_start, Key, Callbacks}, Pid, Actor, #effects{causes = Causes} = Effects) ->
    put_actor(Pid, Actor#actor{after_start = Callbacks ++ Actor#actor.after_start,
                               due = [Key || _ <- Callbacks] ++ Actor#actor.due},
              Effects#effects{causes = maps:remove(Key, Causes)});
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
                _ when To =:= Origin ->
                    {Origin, (quorate_tree_marks:tag(Message))#{during => message}};
                _ -> {Origin, #{during => sibling}}
            end,
    Key = quorate_tree_marks:key(Message),
    add_mail(Cause, {To, Message}, Effects#effects{causes = Causes#{Key => Cause}});
pass_cause(Message, To, _, Effects) ->
    add_mail(work, {To, Message}, Effects).

add_mail(Cause, {To, Message}, Effects) ->
    #actor{mail = Mail, mailed = Mailed} = Receiver = actor(To, Effects),
    Callbacks = case {has_mark(hooked, Receiver), quorate_tree_marks:callback(Message)} of
                    {false, #{message := _} = Callback} -> lists:usort([Callback | Mailed]);
                    _ -> Mailed % a message without a tag is usually a reply
                end,
    put_actor(To, Receiver#actor{mail = lists:usort([Cause | Mail]), mailed = Callbacks}, Effects).

in(Callback) -> #{callback => #{name => Callback}}.

%% Where a process does something for a server. That may be in the module of a sibling.
where(Server, #actor{server = Server, doing = early, module = Module} = Actor) ->
    case {after_init(Module), Actor#actor.mailed} of
        {continue, []} -> in(handle_continue);
        {continue, Mailed} -> #{candidates => [#{name => handle_continue} | Mailed]};
        {_, [Callback]} -> #{callback => Callback};
        {_, Mailed} -> #{candidates => Mailed}
    end;
where(Server, #actor{server = Server, callback = Callback}) ->
    Callback;
where(_, #actor{server = Sibling, module = Module} = Actor) ->
    case where(Sibling, Actor) of
        #{callback := Callback} -> #{callback => Callback#{module => Module}};
        #{} -> in(init)
    end.

%% Internals: who has started a child

note_request(?CALL(_, {start_child, _}), To, #actor{server = Server} = Actor, Effects)
  when is_map_key(To, Effects#effects.actors) ->
    put_actor(To, (actor(To, Effects))#actor{starter = {Server, where(Server, Actor)}}, Effects);
note_request(_, _, _, Effects) ->
    Effects.

starter(#actor{module = Module, starter = Starter})
  when Module =:= supervisor; Module =:= 'Elixir.DynamicSupervisor' -> Starter;
starter(#actor{server = none}) -> none;
starter(#actor{server = Server} = Actor) -> {Server, where(Server, Actor)}.

unmatched({Pid, Module}, Effects) ->
    case actor(Pid, Effects) of
        #actor{starter = {Server, Where}} ->
            hold(Server, duplicate_child, Where#{name => Module}, Effects);
        #actor{} ->
            hold(Pid, duplicate_child, #{}, Effects)
    end.

%% Internals: risks

with_risks(_, #actor{server = Server, muted = Depth, doing = Doing}, Effects)
  when Server =:= none; Depth > 0; Doing =:= terminate ->
    Effects;
with_risks(Event, #actor{server = Server, module = Module} = Actor, Effects) ->
    {Phase, {Origin, Cause}} = case {Actor#actor.cures, doing(Actor)} of
                                   {none, {_, _} = OfStart} -> {start, OfStart};
                                   {none, _} -> {work, {Server, #{}}};
                                   _ -> {after_start, {Server, #{}}}
                               end,
    Context = #{server => Server, module => Module, phase => Phase,
                is_own => fun(Pid) -> is_own(Pid, Effects) end},
    {Found, Risks} = quorate_tree_risks:add(Event, Context, Effects#effects.risks),
    Hold = fun({cure, Cure}, Acc) ->
                   hold(Server, cure, Cure, Acc);
              ({state_from_database, _}, Acc) when Origin =/= Server ->
                   Acc; % it answers a sibling
              ({Reason, Evidence}, Acc) ->
                   found(Reason, maps:merge(maps:with([during], Cause), Evidence), Actor, Acc)
           end,
    lists:foldl(Hold, Effects#effects{risks = Risks}, Found).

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
called({_, _, call, {file, _, _} = Function, {stores, _}, _}, _, Actor, Effects) ->
    effect({call, Function}, #{}, Actor, Effects);
called({_, _, call, {pg, _, _}, monitors, _}, _, #actor{server = Server} = Actor, Effects) ->
    case doing(Actor) of
        work when Actor#actor.cures =/= none -> hold(Server, cure, group_monitor, Effects);
        work -> found(pg_monitor, #{}, Actor, Effects);
        _ -> Effects
    end;
called({_, _, call, {ets, _, _}, {Table, {Code, _, _} = Caller}, _}, _, Actor, Effects)
  when is_atom(Table); is_reference(Table) ->
    case quorate_tree_events:caller(Caller) =:= user andalso is_outside_table(Table, Effects)
        andalso quorate_tree_outside:is_users_code(Code, Actor#actor.module) of
        true ->
            Cause = case doing(Actor) of {_, Evidence} -> Evidence; _ -> #{} end,
            found(outside_table, Cause#{name => ets:info(Table, name)}, Actor, Effects);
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
    looked_up(case Lookup of none -> []; _ -> quorate_tree_outside:holders(Name) end, Pid,
              Actor#actor{lookup = Lookup}, Effects);
called({_, _, return_from, {'Elixir.Registry', _, _}, Result, _}, Pid,
       #actor{lookup = {registry, _}} = Actor, Effects) ->
    looked_up(Result, Pid, Actor, Effects);
called(_, _, _, Effects) ->
    Effects.

lookup(Name, Actor, Effects) when tuple_size(Name) >= 2 ->
    lookup(element(1, Name), Actor, Effects);
lookup(Registry, #actor{lookup = Before}, Effects) ->
    case registry(Registry, Effects) of
        Keys when Keys =:= duplicate; Keys =:= unique, Before =/= aliased -> {registry, Registry};
        _ -> none
    end.

looked_up(Result, Pid, #actor{lookup = Lookup} = Actor, Before) ->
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

local_registry({_, Registry} = Effect, Actor, Effects) ->
    found(local_registry, #{effect => Effect, name => Registry}, Actor, Effects).

effect(Effect, Given, #actor{server = Server, cures = Cures} = Actor, Effects) ->
    Evidence = Given#{effect => Effect},
    case {doing(Actor), Given} of
        {{Origin, Cause}, _} ->
            Where = where(Origin, Actor),
            hold(Origin, start_effect, maps:merge(Where, maps:merge(Cause, Evidence)), Effects);
        {terminate, _} -> found(terminate_effect, Evidence, Actor, Effects);
        {work, #{has_pid := true}} when Cures =/= none -> hold(Server, cure, pid, Effects);
        {work, #{has_pid := true}} -> found(pid_handed_out, Evidence, Actor, Effects);
        {work, _} -> Effects
    end.

%% Internals: verdicts

found(Reason, Evidence, #actor{server = Server} = Actor, Effects) ->
    hold(Server, Reason, maps:merge(where(Server, Actor), Evidence), Effects).

hold(Server, Reason, Evidence, #effects{held = Held} = Effects) ->
    Effects#effects{held = lists:uniq(Held ++ [{Server, Reason, Evidence}])}.

%% A cure comes first. Then comes a message with a pid, because `restoring/0' is no remedy for it.
verdicts(#effects{held = []} = Effects) ->
    {[], Effects};
verdicts(#effects{held = Held, told = Told} = Effects) ->
    {Waiting, Ready} = lists:partition(fun(Each) -> must_wait(Each, Effects) end, Held),
    Rank = fun({_, cure, _}) -> 1; ({_, _, #{has_pid := true}}) -> 2; (_) -> 3 end,
    New = lists:uniq(fun subject/1,
                     [Verdict || {Pid, Reason, Evidence}
                                     <- lists:sort(fun(A, B) -> Rank(A) =< Rank(B) end, Ready),
                                 Verdict <- verdict(Reason, Evidence, actor(Pid, Effects)),
                                 not lists:member(subject(Verdict), Told)]),
    {New, Effects#effects{held = Waiting, told = lists:map(fun subject/1, New) ++ Told}}.

%% The cure may be about to come.
must_wait({Pid, Reason, _}, Effects) ->
    #actor{guard = Guard, due = Due} = actor(Pid, Effects),
    Guard =:= unknown orelse Due =/= [] andalso is_curable(Reason).

is_curable(Reason) -> lists:member(Reason, quorate_tree_hints:cured_by(any)).

subject({_, _, cured} = Cure) -> Cure;
subject({Module, Reason, _}) -> {Module, Reason, found}.

verdict(cure, Cure, #actor{module = Module}) ->
    [{Module, Reason, cured} || Reason <- quorate_tree_hints:cured_by(Cure)];
verdict(start_effect, Evidence, #actor{module = Module, guard = Guard} = Actor) ->
    case {Guard =:= works andalso has_mark(asked, Actor), has_mark(restored, Actor), Evidence} of
        {false, _, _} -> [{Module, start_effect, Evidence#{guard => Guard}}];
        {true, true, _} -> [{Module, start_effect, Evidence#{guard => ignored}}];
        {true, false, #{has_pid := true}} -> verdict(pid_handed_out, Evidence, Actor);
        {true, false, _} -> []
    end;
%% Each start repeats that work, unless `restoring/0' guards it.
verdict(interrupted_work, #{during := _} = Evidence, Actor) ->
    [Verdict || has_mark(asked, Actor), not has_mark(restored, Actor),
                Verdict <- verdict(interrupted_work, maps:remove(during, Evidence), Actor)];
verdict(interrupted_work, #{effect := {starts, server}} = Evidence, #actor{module = Module}) ->
    [{Module, interrupted_work, Evidence}];
verdict(duplicate_child, Evidence, #actor{module = Module, guard = Guard}) ->
    [{Module, duplicate_child, Evidence#{guard => Guard}}];
verdict(Reason, Evidence, #actor{module = Module, after_start = Callbacks}) ->
    case Callbacks =/= [] andalso is_curable(Reason) of
        true -> [{Module, Reason, Evidence#{after_start => Callbacks}}];
        false -> [{Module, Reason, Evidence}]
    end.
