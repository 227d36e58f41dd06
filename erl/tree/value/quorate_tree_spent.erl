%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the exit of a server means for the timers in its last entry, which its successor gets.
%% After a crash in the middle of a message, each timer that was due has used one of its attempts.
%% For the timer on which it has stopped normally, the first of these rows decides:
%%
%% ```
%%   `init' has begun it                          spent; that of the new `init' runs
%%   it is steady, and the reason {shutdown, _}   it returns as after a crash: a poller reconnects
%%   it has come before, or that is the reason    set aside: a poller, or a countdown that is over
%%   otherwise                                    spent, or each successor would stop on it too
%% '''
%%
%% The first row doesn't apply if that `init' has got `false' from quorate_tree:restoring/0, since
%% the new one may skip the timer.
-module(quorate_tree_spent).

-export([after_exit/3, set_aside/3, after_set_aside/2]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

%% @doc Also returns an entry for {@link set_aside/3}. quorate_tree_waits_stored:set_aside/1 counts
%% the attempts by `failed_at'.
-spec after_exit(Reason :: term(), #proc{}, Entry) -> {Entry, Aside :: Entry}
          when Entry :: quorate_tree_value:entry() | none.
after_exit(_, #proc{saved = {restore, _}}, Entry) ->
    {Entry, none};
after_exit(Reason, #proc{first = #{stamps := Stamps}} = Proc, #{pending := Items} = Entry) ->
    Now = os:system_time(millisecond) + 10, % saved deadlines are rounded up
    Due = lists:sort(fun(A, B) -> quorate_tree_item:due(A) =< quorate_tree_item:due(B) end,
                     [Item || Item <- Items, quorate_tree_item:how(Item) =:= mail
                                                 orelse quorate_tree_item:due(Item) =< Now]),
    case quorate_tree_hook:handling(Stamps) of
        none ->
            {Entry, none};
        {Kind, _} = Last ->
            Repeat = quorate_tree_hook:repeat(Stamps),
            Causes = [Item || has_stopped(Reason, Proc), Item <- causes(Last, Due, Entry)],
            case fate(Causes, Reason, Repeat, Entry) of
                failed -> {Entry#{failed_at => Now}, none};
                returns -> {with_repeat(Kind, Repeat, Entry#{failed_at => Now}), none};
                {spent, Item} -> {spend(Item, Entry), none};
                {doubtful, Item} -> {spend(Item, Entry), aside(Item, Entry)}
            end
    end;
after_exit(_, _, Entry) ->
    {Entry, none}.

%% @doc A child may stop like this in each of its rounds, so only its last such timer is kept.
-spec set_aside(quorate_tree:path(), quorate_tree_value:entry() | none, Aside) -> Aside
          when Aside :: [quorate_tree_value:aside()].
set_aside(_, none, Aside) ->
    Aside;
set_aside(Path, New, Aside) ->
    Earlier = [Each || {At, message, #{has_stopped := true} = Old} = Each <- Aside, At =:= Path,
                       kind(Old) =:= kind(New)],
    [{Path, message, New} | Aside -- Earlier].

%% @doc A restore would take a loop of `init' whose timer is set aside for one that has ended.
-spec after_set_aside([quorate_tree_item:item()], Entry) -> Entry
          when Entry :: quorate_tree_value:entry().
after_set_aside(Items, Entry) ->
    Timers = lists:filter(fun quorate_tree_item:is_message/1, Items),
    case {Timers, quorate_tree_history:is_durable(quorate_tree_history:of_entry(Entry))} of
        {[Timer | _], true} -> mark(Timer, Entry);
        _ -> Entry
    end.

%% Internals

has_stopped(shutdown, Proc) -> quorate_tree_shutdown:is_deliberate(shutdown, Proc);
has_stopped(Reason, _) -> not quorate_spec:restarts(transient, Reason).

fate([], _, _, _) ->
    failed;
fate([Item | _], Reason, Repeat, Entry) ->
    case {is_of_init(Item, Entry), message(Item), Reason, Repeat} of
        {true, _, _, _} -> {spent, Item};
        {_, ?CAST(_), _, _} -> {spent, Item};
        {_, _, {shutdown, _}, {steady, _}} -> returns;
        {_, _, {shutdown, _}, first} -> unless_mail(Item);
        {_, _, _, first} -> {spent, Item};
        _ -> {doubtful, Item}
    end.

unless_mail(Item) ->
    case quorate_tree_item:how(Item) of
        mail -> {spent, Item};
        _ -> {doubtful, Item}
    end.

is_of_init(Item, Entry) ->
    History = quorate_tree_history:of_entry(Entry),
    Begun = [Kind || {Type, Kind} <- maps:keys(maps:get(begun, History, #{})),
                     lists:member(Type, [timer, interval, timeout])],
    not is_map_key(is_first_init, History)
        andalso lists:member(quorate_tree_init_timers:kind(message(Item)),
                             Begun ++ quorate_tree_init_timers:of_init(History)).

%% The entry may be older than that knowledge, and the successor may stop at once too.
with_repeat(Kind, Repeat, Entry) ->
    History = quorate_tree_history:of_entry(Entry),
    Repeats = maps:get(repeats, History, #{}),
    quorate_tree_history:put(History#{repeats => Repeats#{Kind => Repeat}}, Entry).

aside(Item, Entry) ->
    (maps:with([module, name, hash], Entry))#{pending => [Item], has_stopped => true}.

kind(#{pending := [Item]}) -> quorate_tree_init_timers:kind(message(Item)).

%% The likeliest comes first. A countdown stops on a later message than the saved one.
causes({Kind, _} = Last, Items, Entry) ->
    History = quorate_tree_history:of_entry(Entry),
    Prints = [{Item, quorate_tree_init_timers:fingerprint(message(Item))} || Item <- Items],
    [Item || {Item, Print} <- Prints, Print =:= Last]
        ++ [Item || {Item, {Same, _}} <- Prints, Same =:= Kind]
        ++ [Item || Item <- Items, Later <- quorate_tree_init_timers:chain(message(Item), History),
                    erlang:phash2(Later) =:= Kind].

message(Item) ->
    case {quorate_tree_item:how(Item), quorate_tree_item:decode(Item)} of
        {machine, {Type, _}} -> Type;
        {interval, {_, Tick}} -> Tick;
        {_, Message} -> Message
    end.

spend(Item, #{pending := Items} = Entry) ->
    mark(Item, Entry#{pending := lists:delete(Item, Items)}).

mark(Item, Entry) ->
    Before = quorate_tree_history:of_entry(Entry),
    Hash = quorate_tree_init_timers:hash(message(Item)),
    History = case {quorate_tree_history:is_durable(Before), quorate_tree_item:how(Item)} of
                  {true, _} ->
                      Before#{spent => [Hash],
                              stopped_on => quorate_tree_init_timers:kind(message(Item))};
                  {false, timeout} -> Before#{timeout => fired};
                  {false, _} -> Before#{spent => [Hash]} % so that timer of the new `init' runs
              end,
    quorate_tree_history:put(History, Entry).
