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
    Due = lists:keysort(2, [Item || {Type, At, _, _} = Item <- Items,
                                    Type =:= mail orelse At =< Now]),
    case {How, quorate_tree_hook:handling(Stamps)} of
        {_, none} -> Entry;
        {stopped, Last} -> spend(causes(Last, Due, Entry), Now, Entry);
        {failed, _} -> Entry#{failed_at => Now}
    end;
after_exit(_, _, Entry) ->
    Entry.

%% @doc A durable tree would take a loop of `init' whose timer is set aside for one that has ended.
-spec after_set_aside([quorate_tree_waits_stored:item()], Entry) -> Entry
          when Entry :: quorate_tree_value:entry().
after_set_aside(Items, Entry) ->
    Timers = [Item || {How, Due, _, _} = Item <- Items, How =:= mail orelse Due =/= none],
    case {Timers, history(Entry)} of
        {[Timer | _], #{begun := _}} -> mark(Timer, Entry);
        _ -> Entry
    end.

%% Internals

%% The likeliest comes first. A countdown stops on a later message than the saved one.
causes({Kind, _} = Last, Items, Entry) ->
    History = history(Entry),
    Prints = [{Item, quorate_tree_init_timers:fingerprint(message(Item))} || Item <- Items],
    [Item || {Item, Print} <- Prints, Print =:= Last]
        ++ [Item || {Item, {Same, _}} <- Prints, Same =:= Kind]
        ++ [Item || Item <- Items, Later <- quorate_tree_init_timers:chain(message(Item), History),
                    erlang:phash2(Later) =:= Kind].

message({machine, _, _, Packed}) -> element(1, decode(Packed));
message({interval, _, _, Packed}) -> element(2, decode(Packed));
message({_, _, _, Packed}) -> decode(Packed).

spend([], Now, Entry) ->
    Entry#{failed_at => Now};
spend([Item | _], _, #{pending := Items} = Entry) ->
    mark(Item, Entry#{pending := lists:delete(Item, Items)}).

mark({How, _, _, _} = Item, Entry) ->
    Before = history(Entry),
    Hash = quorate_tree_init_timers:hash(message(Item)),
    History = case How of
                  _ when is_map_key(begun, Before) ->
                      Before#{spent => [Hash],
                              stopped_on => quorate_tree_init_timers:kind(message(Item))};
                  timeout -> Before#{timeout => fired};
                  _ -> Before#{spent => [Hash]} % so the same timer of the new `init' runs
              end,
    Entry#{history => term_to_binary(History, [{minor_version, 2}])}.

history(#{history := Bytes}) -> decode(Bytes);
history(#{}) -> #{}.

decode({Bytes, _}) -> decode(Bytes);
decode(Bytes) -> quorate_etf:decode(Bytes).
