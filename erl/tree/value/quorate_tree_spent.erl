%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the exit of a server means for the timers in its last entry, which its successor gets.
%% A timer on which it has stopped normally is spent, or each successor would stop on it too. After
%% any other exit in the middle of a message, each timer that was due has used one of its attempts.
-module(quorate_tree_spent).

-export([after_exit/3, after_set_aside/2]).

-include("../quorate_tree.hrl").

%% @doc quorate_tree_waits_stored:set_aside/1 counts the attempts by `failed_at'.
-spec after_exit(stopped | failed, #proc{}, Entry) -> Entry
          when Entry :: quorate_tree_value:entry() | none.
after_exit(_, #proc{saved = {restore, _}}, Entry) ->
    Entry;
after_exit(How, #proc{first = #{stamps := Stamps}}, #{pending := Items} = Entry) ->
    Now = os:system_time(millisecond) + 10, % saved deadlines are rounded up
    Due = lists:sort(fun(A, B) -> quorate_tree_item:due(A) =< quorate_tree_item:due(B) end,
                     [Item || Item <- Items, quorate_tree_item:how(Item) =:= mail
                                                 orelse quorate_tree_item:due(Item) =< Now]),
    case {How, quorate_tree_hook:handling(Stamps)} of
        {_, none} -> Entry;
        {stopped, Last} -> spend(causes(Last, Due, Entry), Now, Entry);
        {failed, _} -> Entry#{failed_at => Now}
    end;
after_exit(_, _, Entry) ->
    Entry.

%% @doc A durable tree would take a loop of `init' whose timer is set aside for one that has ended.
-spec after_set_aside([quorate_tree_item:item()], Entry) -> Entry
          when Entry :: quorate_tree_value:entry().
after_set_aside(Items, Entry) ->
    Timers = lists:filter(fun quorate_tree_item:is_message/1, Items),
    case {Timers, quorate_tree_history:is_durable(quorate_tree_history:of_entry(Entry))} of
        {[Timer | _], true} -> mark(Timer, Entry);
        _ -> Entry
    end.

%% Internals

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

spend([], Now, Entry) ->
    Entry#{failed_at => Now};
spend([Item | _], _, #{pending := Items} = Entry) ->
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
