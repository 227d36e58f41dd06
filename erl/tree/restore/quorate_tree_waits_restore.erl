%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives a new server the timers, monitors and mail of a saved one. It runs in that server,
%% which is suspended: {@link start/1} before the state is unpacked, because that needs the new
%% references, and {@link finish/3} afterwards.
-module(quorate_tree_waits_restore).

-export([start/1, finish/3]).

-export_type([resumed/0]).

-include("../quorate_tree_waits.hrl").

-record(resumed,
        {known :: #known{},
         refs :: #{Old :: reference() => reference()},
         %% What arrives at once, the last first. A state machine sends its timeouts itself.
         due = [] :: [{message | timeout, term()} | {idle, {integer(), integer(), term()}}],
         expected = #{} :: quorate_tree_crashes:expected(),
         timeouts = [] :: [{Type :: term(), Due :: integer(), Message :: term()}],
         durable = none :: quorate_tree_init_waits:stored() | none,
         work = [] :: [tuple()],                          % the items of work that has ended
         loop = none :: quorate_tree_otp:loop() | none}). % if its timeout has to end

-opaque resumed() :: #resumed{}.

%% A shorter timeout of `init' may have fired before the saved process had its hook.
-define(UNSEEN_MS, 1000).

%% @doc Returns the new reference for each saved one.
-spec start(quorate_tree_waits_stored:opened()) -> {#{reference() => reference()}, resumed()}.
start(#{items := All, history := History, own := Own, hints := Hints} = Saved) ->
    {Updated, #events{loop = Loop}} = quorate_tree_waits_read:update(),
    Items = unless_doubled(All, History, Updated),
    Monitors = [Item || {{How, _, _, _}, _} = Item <- Items, ?IS_MONITOR(How)],
    Messages = [Item || {{How, At, _, _}, _} = Item <- Items, How =:= mail orelse At =/= none],
    Awaited = [awaited(How, unpack(Term, #{})) || {{How, _, _, Term}, _} <- Messages],
    ok = drop_sent(Messages, Awaited, Saved),
    Merged = Updated#known{
              ended = Own ++ Updated#known.ended, hints = Hints ++ Updated#known.hints,
              history = quorate_tree_init_timers:merge(Updated#known.history, History),
              started = erlang:monotonic_time(nanosecond)},
    {Paired, Known} = replace(Items, Awaited, maps:merge(History, maps:with([is_whole], Saved)),
                              Merged),
    Same = [{Ref, Ref} || {{_, _, Id, {_, Handles}}, _} <- Messages,
                          Ref <- [Id | [Old || {Old, Old} <- maps:to_list(Handles)]],
                          is_reference(Ref)],
    New = #resumed{known = Known, refs = maps:from_list(Same),
                   loop = replaced_timeout(Loop, Messages, Awaited, Saved)},
    ok = quorate_tree_timeout:put_outcome(maps:get(timeout, History, undefined)),
    Now = erlang:monotonic_time(millisecond),
    {Later, Due} = lists:partition(fun({{_, At, _, _}, _}) ->
                                           At =/= none andalso At - Known#known.offset > Now
                                   end, Messages),
    Monitored = case Paired of
                    none -> monitor_all(Monitors, Saved, New);
                    #{} -> monitor_exactly(Items, Paired, New#resumed{durable = History})
                end,
    Resumed = lists:foldl(fun add_due/2, lists:foldl(fun arm/2, Monitored, Later), Due),
    {Resumed#resumed.refs, Resumed}.

%% @doc Returns the state, or doesn't return because the server enters its loop again.
-spec finish(State, {module(), quorate_tree_process:first()}, resumed()) -> State.
finish(State, {Module, First}, Before) ->
    #resumed{known = Known, due = Due, loop = Loop} = Resumed = add_signals(Module, Before),
    ok = quorate_tree_crashes:expect(Resumed#resumed.expected, Known#known.wrapper),
    ok = quorate_tree_waits_read:keep(Known),
    Deliver = fun() -> deliver(lists:reverse(Due)) end,
    Running = [Each || {_, #wait{how = behaviour}} = Each <- maps:to_list(Known#known.waits)],
    Hook = fun quorate_tree_hook:hook/3,
    case {First, Resumed#resumed.timeouts} of
        {#{behaviour := gen_statem}, Saved} when Saved =/= []; Running =/= [] ->
            Timeouts = Saved ++ [Each || {Type, _, _} = Each
                                             <- kept_timeouts(Running, Saved, State, First),
                                         not has_begun(Type, Resumed)],
            _ = [quorate_tree_waits_read:cancel(Ref, Wait) || {Ref, Wait} <- Running],
            quorate_tree_otp:set_timeouts(Module, State, {Timeouts, Deliver}, Hook);
        _ when Loop =/= none ->
            _ = [quorate_tree_waits_read:cancel(Ref, Wait) || {Ref, Wait} <- Running],
            ok = Deliver(),
            quorate_tree_otp:cancel_timeout(Loop, State, Hook);
        _ ->
            ok = Deliver(),
            State
    end.

%% Internals

unpack({Packed, Handles}, Refs) ->
    quorate_tree_handles:unpack(Packed, maps:merge(Handles, maps:intersect(Handles, Refs))).

%% Timers are compared by the message with which they were set.
awaited(mail, {timeout, Ref, Message}) when is_reference(Ref) -> Message;
awaited(_, Message) -> Message.

%% Internals: what the new process has begun

%% Without the trace the timers of `init' can't be canceled, so their loops have to start over.
unless_doubled(Items, History, #known{hints = Hints}) ->
    Kinds = quorate_tree_init_timers:of_init(History),
    IsOfInit = fun(interval, {_, Message}) ->
                       is_map_key({interval, quorate_tree_init_timers:kind(Message)},
                                  maps:get(begun, History, #{}));
                  (_, Message) ->
                       lists:member(quorate_tree_init_timers:kind(Message), Kinds)
               end,
    case lists:keymember(untraced, 1, Hints) of
        true -> [Item || {{How, _, _, Term}, _} = Item <- Items, How =/= mail,
                         not IsOfInit(How, unpack(Term, #{}))];
        false -> Items
    end.

replace(Items, _, #{begun := _} = History, Known) ->
    quorate_tree_durable_restore:start([{How, At, Id, unpack(Term, #{})}
                                        || {{How, At, Id, Term}, _} <- Items], History, Known);
replace(_, Awaited, History, Known) ->
    {none, replace_timers(Awaited, History, Known)}.

has_begun(_, #resumed{durable = none}) -> false;
has_begun(Type, #resumed{durable = History}) -> quorate_tree_init_waits:has_begun(Type, History).

replace_timers(Awaited, History, #known{waits = Waits} = Known) ->
    Own = [{Ref, Wait, erlang:read_timer(Ref)}
           || {Ref, #wait{how = How} = Wait} <- maps:to_list(Waits),
              How =:= given orelse quorate_tree_waits_read:is_own(Wait)],
    Mailbox = quorate_tree_mailbox:messages(),
    %% Of the fired timers with one message, only the last can still be in the mailbox.
    Fired = maps:from_list([{quorate_tree_waits_read:message(Ref, Wait), {Ref, Wait#wait.message}}
                            || {Ref, Wait, false} <- Own]),
    New = [{Ref, Wait#wait.message} || {Ref, Wait, Ms} <- Own, is_integer(Ms)]
        ++ maps:values(maps:with(Mailbox, Fired)),
    Replaced = quorate_tree_init_timers:replaced(New, Awaited, History),
    _ = [quorate_tree_waits_read:cancel(Ref, map_get(Ref, Waits)) || Ref <- Replaced],
    Known#known{waits = maps:without(Replaced, Waits)}.

%% Drops what the restored processes have sent without their states. New code may have a further
%% loop, so it loses only one message for each that was saved, first those of the same kinds.
drop_sent(_, _, #{sent := None}) when map_size(None) =:= 0 ->
    ok;
drop_sent(Items, Awaited, #{sent := Sent, is_whole := IsWhole}) ->
    Mailbox = quorate_tree_mailbox:messages(),
    From = fun(Sender) -> [Message || Message <- Mailbox, quorate_tree_otp:is_mail(Message),
                                      maps:get(erlang:phash2(Message), Sent, none) =:= Sender]
           end,
    Kinds = lists:usort(lists:map(fun quorate_tree_init_timers:kind/1, Awaited)),
    {Alike, Others} = lists:partition(fun(Message) ->
                                              Kind = quorate_tree_init_timers:kind(Message),
                                              lists:member(Kind, Kinds)
                                      end, From(self)),
    Count = case IsWhole of
                true -> length(Others);
                false -> max(0, length([Item || {{mail, _, _, _}, _} = Item <- Items])
                                - length(Alike))
            end,
    _ = [receive Message -> ok after 0 -> ok end
         || Message <- From(sibling) ++ Alike ++ lists:sublist(Others, Count)],
    ok.

replaced_timeout(none, _, _, _) ->
    none;
replaced_timeout(#{message := Message} = Loop, Items, Awaited, #{history := History} = Saved) ->
    Kinds = lists:map(fun quorate_tree_init_timers:kind/1, [Message | Awaited]),
    HasEnded = case History of
                   #{stopped_on := Last} when Last =:= hd(Kinds) -> false;
                   #{begun := _} ->
                       map_get(is_whole, Saved)
                           orelse lists:keymember(hd(Kinds), 1, maps:get(init, History, []));
                   #{timeout := Outcome} -> Outcome =:= canceled;
                   #{} -> map_get(is_whole, Saved) andalso maps:get(ms, Loop, long) >= ?UNSEEN_MS
               end,
    case HasEnded orelse lists:keymember(timeout, 1, [Item || {Item, _} <- Items])
        orelse quorate_tree_init_timers:is_replaced(hd(Kinds), tl(Kinds), History) of
        true -> ok = quorate_tree_timeout:cancel(), Loop;
        false -> none
    end.

%% Those that a release has added to `init', unless the machine has left their state.
kept_timeouts(Running, Saved, {Name, _}, #{timeouts := OfInit, state_name := FirstName}) ->
    [{Type, Due, Message}
     || {Ref, #wait{message = Type, due = Due}} <- Running, is_integer(erlang:read_timer(Ref)),
        not lists:keymember(Type, 1, Saved), is_tuple(Type) orelse Name =:= FirstName,
        {_, Message} <- [lists:keyfind(Type, 1, OfInit)]].

%% Internals: monitors

%% A monitor of the new `init' stands for a saved monitor of the same process, or else for one of
%% the old `init', which had found another process under a name.
monitor_all([], _, Resumed) ->
    Resumed;
monitor_all(Items, #{is_whole := IsWhole}, #resumed{known = #known{waits = Waits}} = Before) ->
    {_, Listed} = process_info(self(), monitors),
    Running = maps:from_keys([Target || {_, Target} <- Listed], true),
    Made = maps:groups_from_list(fun({_, #wait{to = To, message = Tag}}) -> {To, Tag} end,
                                 [Each || {_, #wait{how = How, detail = none}} = Each
                                              <- maps:to_list(Waits), ?IS_MONITOR(How)]),
    Step = fun({{How, _, _, Term}, _} = Item, {Left, Unmatched, Resumed}) ->
                   Key = unpack(Term, #{}),
                   case Left of
                       #{Key := [{Ref, _} | Rest]} ->
                           {Left#{Key := Rest}, Unmatched, reuse(Ref, Key, Running, Item, Resumed)};
                       #{} when How =:= first_monitor -> {Left, [Item | Unmatched], Resumed};
                       #{} -> {Left, Unmatched, add_monitor(Item, Resumed)}
                   end
           end,
    {Others, OfInit, Matched} = lists:foldl(Step, {Made, [], Before}, Items),
    %% The first call of a dynamic child may have come before its hook.
    Surplus = max(0, length(OfInit) - length(lists:append(maps:values(Others)))),
    lists:foldr(fun add_monitor/2, Matched,
                [Item || {{_, _, _, {_, Handles}}, _} = Item <- lists:sublist(OfInit, Surplus),
                         IsWhole orelse [Pid || {Pid, Pid} <- maps:to_list(Handles)] =/= []]).

%% A `DOWN' that was handled before the restore has left no trace in the state.
reuse(Ref, {To, _}, Running, Item, Resumed) ->
    case is_map_key(quorate_tree_events:listed(To), Running) of
        true -> expect({monitor, Ref}, Item, put_ref(Ref, Item, Resumed));
        false -> true = erlang:demonitor(Ref, [flush]), add_monitor(Item, Resumed)
    end.

add_monitor({{How, _, _, Term}, _} = Item, Resumed) ->
    {To, Tag} = unpack(Term, #{}),
    ok = quorate_tree_stall:before_monitor(To),
    Ref = erlang:monitor(process, To, [{tag, Tag}]),
    expect({monitor, Ref}, Item,
           put_wait(Ref, #wait{how = How, to = To, message = Tag}, Item, Resumed)).

%% Internals: the monitors and work of a durable tree

monitor_exactly(Items, Paired, #resumed{known = Known, refs = Refs, durable = History} = Before) ->
    HasWork = quorate_tree_work_table:running(self()) =/= [],
    Again = maps:from_keys(maps:values(Paired), true),
    Ended = [Item || {{work, _, _, Term}, _} = Item <- Items,
                     quorate_tree_interrupted:has_ended(unpack(Term, Paired), Again, HasWork)],
    OfWork = [Ref || {{work, _, _, {Packed, _}}, _} <- Items,
                     {Ref, _} <- map_get(monitors, quorate_tree_handles:unpack(Packed, #{}))],
    Dead = maps:from_list([{Ref, make_ref()} || Ref <- OfWork ++ map_get(dead_monitors, History),
                                                not is_map_key(Ref, Paired)]),
    Resumed = Before#resumed{known = Known#known{dead_monitors = maps:values(Dead)},
                             refs = maps:merge(maps:merge(Refs, Dead), Paired), work = Ended},
    lists:foldl(fun add_monitor/2, Resumed,
                [{{monitor, none, Id, Term}, Blame}
                 || {{How, _, Id, Term}, Blame} <- Items, ?IS_MONITOR(How),
                    not is_map_key(Id, Paired)]).

%% They follow the saved mail, which may have the results. Only now is `trap_exit' restored.
add_signals(_, #resumed{work = []} = Resumed) ->
    Resumed;
add_signals(Module, #resumed{work = Items, known = Known, refs = Refs} = Resumed) ->
    {_, Traps} = process_info(self(), trap_exit),
    Ended = [{unpack(Term, Refs), Item} || {{_, _, _, Term}, _} = Item <- Items],
    Reports = quorate_tree_interrupted:report([Work || {Work, _} <- Ended], Traps),
    ok = quorate_tree_interrupted:log(Module, Reports),
    Hints = [{interrupted, [Type]} || #{told := nobody, type := Type} <- Reports],
    Noted = Known#known{interrupted = Reports, hints = Hints ++ Known#known.hints},
    lists:foldl(fun({Signal, Item}, Acc) -> add_message(Signal, Item, Acc) end,
                Resumed#resumed{known = Noted},
                [{Signal, Item} || {Work, Item} <- Ended,
                                   Signal <- quorate_tree_interrupted:signals(Work, Traps)]).

%% Internals: timers and mail

arm({{How, At, Id, Term}, _} = Item, #resumed{known = Known, timeouts = Timeouts} = Resumed) ->
    Due = At - Known#known.offset,
    case {How, unpack(Term, Resumed#resumed.refs)} of
        {machine, {Type, Message}} ->
            expect({timeout, Type}, Item,
                   Resumed#resumed{timeouts = [{Type, max(Due, quorate_deadline:in(0)), Message}
                                               | Timeouts]});
        {interval, {Ms, Message}} ->
            Since = Due - ?ROUNDING_MS - Ms,
            Wait = #wait{how = {lost, timer_module}, to = self(), message = none,
                         detail = #interval{since = Since, ms = Ms, message = Message}},
            Ref = quorate_tree_runtime:send_interval(Since, Ms, Message),
            expect({message, Message}, Item, put_wait(Ref, Wait, Item, Resumed));
        {timeout, Message} ->
            ok = quorate_tree_timeout:start(Due, Id, Message),
            expect({message, Message}, Item, Resumed);
        {_, Message} ->
            Ref = erlang:How(Due, self(), Message, [{abs, true}]),
            Wait = #wait{how = How, to = self(), message = Message, due = Due - ?ROUNDING_MS},
            expect({message, quorate_tree_waits_read:message(Ref, Wait)}, Item,
                   put_wait(Ref, Wait, Item, Resumed))
    end.

%% What is overdue goes into the mailbox, so it is handled in order, and before the first call.
add_due({{How, At, Id, Term}, _} = Item, #resumed{known = Known, due = Due} = Resumed) ->
    case {How, unpack(Term, Resumed#resumed.refs)} of
        {machine, {Type, _}} ->
            arm(Item, Resumed#resumed{due = [{timeout, Type} | Due]});
        %% One tick stands for all that were missed, since its handler may cancel the interval.
        {interval, {Ms, Message}} ->
            Late = erlang:monotonic_time(millisecond) + Known#known.offset - At,
            Next = At + Late + Ms - Late rem max(1, Ms),
            arm({{interval, Next, Id, Term}, element(2, Item)},
                add_message(Message, Item, Resumed));
        {timeout, Message} ->
            Idle = {idle, {At - Known#known.offset, Id, Message}},
            expect({message, Message}, Item, Resumed#resumed{due = [Idle | Due]});
        {_, Message} ->
            add_message(quorate_tree_waits_read:message(Id, #wait{how = How, message = Message}),
                        Item, Resumed)
    end.

add_message(Message, Item, #resumed{due = Due} = Resumed) ->
    expect({message, Message}, Item, Resumed#resumed{due = [{message, Message} | Due]}).

put_wait(Ref, Wait, Item, #resumed{known = #known{waits = Before} = Known} = Resumed) ->
    Waits = Before#{Ref => Wait#wait{began = erlang:monotonic_time(nanosecond)}},
    put_ref(Ref, Item, Resumed#resumed{known = Known#known{waits = Waits}}).

put_ref(_, {{_, _, none, _}, _}, Resumed) -> Resumed;
put_ref(Ref, {{_, _, Old, _}, _}, #resumed{refs = Refs} = Resumed) ->
    Resumed#resumed{refs = Refs#{Old => Ref}}.

expect(Event, {_, Blame}, #resumed{expected = Expected} = Resumed) ->
    Resumed#resumed{expected = Expected#{Event => Blame}}.

deliver([]) ->
    ok;
deliver(Due) ->
    quorate_tree_mailbox:put_first([message(Each) || Each <- Due]).

message({message, Message}) ->
    Message;
message({timeout, Type}) ->
    quorate_tree_otp:await_timeout(Type);
message({idle, {At, Ms, Message}}) ->
    ok = quorate_tree_timeout:fired(At, Ms, Message),
    Message.
