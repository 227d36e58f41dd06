%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives a new server the timers, monitors and mail of a saved one. It runs in that server,
%% which is suspended: {@link start/1} before the state is unpacked, because that needs the new
%% references, and {@link finish/3} afterwards.
%%
%% What happens to the waits of the new `init' is up to quorate_tree_plain_restore or
%% quorate_tree_durable_restore, depending on the tree that has saved the entry.
-module(quorate_tree_waits_restore).

-export([start/1, finish/3]).

-import(quorate_tree_resumed, [unpack/2, add_message/3, put_wait/4, expect/3]).

-export_type([resumed/0]).

-include("../quorate_tree_waits.hrl").
-include("quorate_tree_resumed.hrl").

-opaque resumed() :: #resumed{}.

%% @doc Returns the new reference for each saved one.
-spec start(quorate_tree_waits_stored:opened()) -> {#{reference() => reference()}, resumed()}.
start(#{items := All, history := History, own := Own, hints := Hints} = Saved) ->
    {Updated, #events{loop = Loop}} = quorate_tree_waits_read:update(),
    Items = unless_doubled(All, History, Updated),
    Messages = [Each || {Item, _} = Each <- Items, quorate_tree_item:is_message(Item)],
    Awaited = lists:map(fun awaited/1, Messages),
    ok = drop_sent(Messages, Awaited, Saved),
    Known = Updated#known{
              ended = Own ++ Updated#known.ended, hints = Hints ++ Updated#known.hints,
              history = quorate_tree_init_timers:merge(Updated#known.history, History),
              started = erlang:monotonic_time(nanosecond)},
    Rules = rules(History),
    Empty = #resumed{rules = Rules, history = maps:merge(History, maps:with([is_whole], Saved)),
                     known = Known, refs = same_references(Messages)},
    Replaced = Rules:end_waits_of_init(Items, Awaited, Empty),
    New = Replaced#resumed{loop = replaced_timeout(Loop, Messages, Awaited, Replaced)},
    ok = quorate_tree_timeout:put_outcome(maps:get(timeout, History, undefined)),
    Now = erlang:monotonic_time(millisecond) + Known#known.offset,
    {Later, Due} = lists:partition(fun(Each) -> is_later(Each, Now) end, Messages),
    Monitored = Rules:add_monitors(Items, New),
    Resumed = lists:foldl(fun add_due/2, lists:foldl(fun arm/2, Monitored, Later), Due),
    {Resumed#resumed.refs, Resumed}.

%% @doc Returns the state, or doesn't return because the server enters its loop again.
-spec finish(State, {module(), quorate_tree_process:first()}, resumed()) -> State.
finish(State, {Module, First}, Before) ->
    #resumed{known = Known, due = Due, loop = Loop} = Resumed = add_signals(Module, Before),
    ok = quorate_tree_crashes:expect(Resumed#resumed.expected, Known#known.wrapper),
    ok = quorate_tree_repeats:restore(Resumed#resumed.expected, Resumed#resumed.history, State),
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

rules(History) ->
    case quorate_tree_history:is_durable(History) of
        true -> quorate_tree_durable_restore;
        false -> quorate_tree_plain_restore
    end.

how({Item, _}) -> quorate_tree_item:how(Item).

is_later({Item, _}, UnixMs) ->
    Due = quorate_tree_item:due(Item),
    Due =/= none andalso Due > UnixMs.

%% Timers are compared by the message with which they were set.
awaited(Saved) ->
    case {how(Saved), unpack(Saved, #{})} of
        {mail, {timeout, Ref, Message}} when is_reference(Ref) -> Message;
        {_, Message} -> Message
    end.

%% The references of timers and messages stay, unless a timer is set again.
same_references(Messages) ->
    Unchanged = fun({_, Handles}) -> [Old || {Old, Old} <- maps:to_list(Handles)] end,
    maps:from_list([{Ref, Ref} || {Item, _} <- Messages,
                                  Ref <- [quorate_tree_item:id(Item)
                                          | Unchanged(quorate_tree_item:term(Item))],
                                  is_reference(Ref)]).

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
        true -> [Each || Each <- Items, how(Each) =/= mail,
                         not IsOfInit(how(Each), unpack(Each, #{}))];
        false -> Items
    end.

has_begun(Type, #resumed{rules = Rules, history = History}) -> Rules:has_begun(Type, History).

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
                false -> max(0, length([Each || Each <- Items, how(Each) =:= mail])
                                - length(Alike))
            end,
    _ = [receive Message -> ok after 0 -> ok end
         || Message <- From(sibling) ++ Alike ++ lists:sublist(Others, Count)],
    ok.

replaced_timeout(none, _, _, _) ->
    none;
replaced_timeout(#{message := Message} = Loop, Items, Awaited, Resumed) ->
    #resumed{rules = Rules, history = History} = Resumed,
    [Kind | Kinds] = lists:map(fun quorate_tree_init_timers:kind/1, [Message | Awaited]),
    case Rules:has_timeout_ended(Loop, History)
        orelse lists:member(timeout, lists:map(fun how/1, Items))
        orelse quorate_tree_init_timers:is_replaced(Kind, Kinds, History) of
        true -> ok = quorate_tree_timeout:cancel(), Loop;
        false -> none
    end.

%% Those that a release has added to `init', unless the machine has left their state.
kept_timeouts(Running, Saved, {Name, _}, #{timeouts := OfInit, state_name := FirstName}) ->
    [{Type, Due, Message}
     || {Ref, #wait{message = Type, due = Due}} <- Running, is_integer(erlang:read_timer(Ref)),
        not lists:keymember(Type, 1, Saved), is_tuple(Type) orelse Name =:= FirstName,
        {_, Message} <- [lists:keyfind(Type, 1, OfInit)]].

%% Internals: interrupted work

%% They follow the saved mail, which may have the results. Only now is `trap_exit' restored.
add_signals(_, #resumed{work = []} = Resumed) ->
    Resumed;
add_signals(Module, #resumed{work = Items, known = Known, refs = Refs} = Resumed) ->
    {_, Traps} = process_info(self(), trap_exit),
    Ended = [{unpack(Item, Refs), Item} || Item <- Items],
    Reports = quorate_tree_interrupted:report([Work || {Work, _} <- Ended], Traps),
    ok = quorate_tree_interrupted:log(Module, Reports),
    Hints = [{interrupted, [Type]} || #{told := nobody, type := Type} <- Reports],
    Noted = Known#known{interrupted = Reports, hints = Hints ++ Known#known.hints},
    lists:foldl(fun({Signal, Item}, Acc) -> add_message(Signal, Item, Acc) end,
                Resumed#resumed{known = Noted},
                [{Signal, Item} || {Work, Item} <- Ended,
                                   Signal <- quorate_tree_interrupted:signals(Work, Traps)]).

%% Internals: timers and mail

arm({Timer, _} = Item, #resumed{known = Known, timeouts = Timeouts} = Resumed) ->
    Due = quorate_tree_item:due(Timer) - Known#known.offset,
    case {how(Item), unpack(Item, Resumed#resumed.refs)} of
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
            ok = quorate_tree_timeout:start(Due, quorate_tree_item:id(Timer), Message),
            expect({message, Message}, Item, Resumed);
        {How, Message} ->
            Ref = erlang:How(Due, self(), Message, [{abs, true}]),
            Wait = #wait{how = How, to = self(), message = Message, due = Due - ?ROUNDING_MS},
            expect({message, quorate_tree_waits_read:message(Ref, Wait)}, Item,
                   put_wait(Ref, Wait, Item, Resumed))
    end.

%% What is overdue goes into the mailbox, so it is handled in order, and before the first call.
add_due({Timer, Blame} = Item, #resumed{known = Known, due = Due} = Resumed) ->
    {At, Id} = {quorate_tree_item:due(Timer), quorate_tree_item:id(Timer)},
    case {how(Item), unpack(Item, Resumed#resumed.refs)} of
        {machine, {Type, _}} ->
            arm(Item, Resumed#resumed{due = [{timeout, Type} | Due]});
        %% One tick stands for all that were missed, since its handler may cancel the interval.
        {interval, {Ms, Message}} ->
            Late = erlang:monotonic_time(millisecond) + Known#known.offset - At,
            Next = At + Late + Ms - Late rem max(1, Ms),
            arm({quorate_tree_item:with_due(Next, Timer), Blame},
                add_message(Message, Item, Resumed));
        {timeout, Message} ->
            Idle = {idle, {At - Known#known.offset, Id, Message}},
            expect({message, Message}, Item, Resumed#resumed{due = [Idle | Due]});
        {How, Message} ->
            add_message(quorate_tree_waits_read:message(Id, #wait{how = How, message = Message}),
                        Item, Resumed)
    end.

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
