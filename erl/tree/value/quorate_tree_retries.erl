%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A timer that keeps crashing its process gets a later
%% deadline instead of being set aside. It stays an ordinary timer of that process: it replaces the
%% timer of the new `init', its reference cancels it, and any release can restore it.
%%
%% The key `retries' of the entry counts its failures, until the process no longer has a timer with
%% that message and deadline.
-module(quorate_tree_retries).

-export([key/3, is_timer/2, is_postponed/2, postpone/3, keep/2, failing/2]).

-export_type([retry/0]).

-include("../quorate_tree.hrl").

%% `Series' is the hash by which its first crashes were counted.
-type retry() :: {MessageHash :: integer(), Due :: integer(), Series :: integer(),
                  Failures :: pos_integer()}.
-type entry() :: quorate_tree_value:entry().
-type item() :: quorate_tree_item:item().

%% Each restore converts a deadline between two clocks.
-define(SAME_MS, 50).

%% @doc Returns what a crash on a postponed timer counts as. Unlike the key of other items, it stays
%% the same in the snapshots of the pause.
-spec key(quorate_tree:path(), entry(), item()) -> quorate_tree_crashes:key() | none.
key(Path, Entry, Item) ->
    case find(Item, Entry) of
        {_, _, Series, Failures} -> attempt(Path, Series, Failures);
        none -> none
    end.

%% @doc A snapshot may find the message of a timer in the mailbox. A tree knows which kinds
%% of messages its timers have.
-spec is_timer(item(), entry()) -> boolean().
is_timer(Item, Entry) ->
    case quorate_tree_item:how(Item) of
        mail ->
            Kinds = maps:get(timers, quorate_tree_history:of_entry(Entry), []),
            lists:member(quorate_tree_init_timers:kind(message(Item)), Kinds)
                orelse is_postponed(Item, Entry);
        _ ->
            quorate_tree_item:is_message(Item)
    end.

-spec is_postponed(item(), entry()) -> boolean().
is_postponed(Item, Entry) -> find(Item, Entry) =/= none.

%% @doc The first pause is 8 s. That is longer than the usual period of a supervisor, which would
%% otherwise add the next crash to the first three, and give up.
-spec postpone({item(), quorate_tree_crashes:key()}, quorate_tree_crashes:counts(), entry()) ->
          entry().
postpone({Item, {Path, Hash}}, Counts, #{pending := Items} = Entry) ->
    Old = find(Item, Entry),
    {Series, Before} = case Old of
                           {_, _, First, Count} -> {First, Count};
                           none -> {Hash, quorate_tree_crashes:limit()}
                       end,
    Failures = failures(Path, Series, Before, Counts),
    Due = os:system_time(millisecond) + quorate_timers:pause(Failures),
    Retries = lists:delete(Old, maps:get(retries, Entry, [])),
    Entry#{pending := [as_timer(Item, Due) | lists:delete(Item, Items)],
           retries => [{hash(Item), Due, Series, Failures} | Retries]}.

%% @doc Adds the retries that are still pending to a new entry.
-spec keep(New :: entry(), Earlier :: entry()) -> entry().
keep(#{pending := Items} = New, #{retries := _} = Earlier) ->
    case lists:usort([find(Item, Earlier) || Item <- Items]) -- [none] of
        [] -> New;
        Retries -> New#{retries => Retries}
    end;
keep(New, _) ->
    New.

%% @doc Lists the processes with a postponed timer, and those whose loop has ended because a crash
%% or a stop has set its timer aside. A countdown that is over looks the same, so the setting
%% `health_accepts' can leave these out.
-spec failing([{quorate_tree:path(), #proc{}}], [quorate_tree_value:aside()]) ->
          [{quorate_tree:path(), module(), postponed | set_aside | stopped}].
failing(Procs, Aside) ->
    [{Path, Module, postponed}
     || {Path, #proc{module = Module, saved = #{retries := _}}} <- Procs]
        ++ [{Path, Module, Why}
            || {Path, message, #{pending := Timers} = Ended} <- Aside, Why <- cause(Ended),
               {_, #proc{module = Module, saved = #{} = Entry}} <- [lists:keyfind(Path, 1, Procs)],
               not lists:all(fun(Timer) -> runs_again(Timer, Entry) end, Timers),
               not quorate_health_config:accepts(Module, timer)].

%% Internals

cause(#{has_crashed := true}) -> [set_aside];
cause(#{has_stopped := true}) -> [stopped];
cause(#{}) -> [].

find(Item, #{retries := Retries}) ->
    case [Retry || quorate_tree_item:is_message(Item), {Hash, Due, _, _} = Retry <- Retries,
                   has_deadline(Due, quorate_tree_item:due(Item)), hash(Item) =:= Hash] of
        [First | _] -> First;
        [] -> none
    end;
find(_, _) ->
    none.

has_deadline(Due, none) -> Due - ?SAME_MS =< os:system_time(millisecond); % it is in the mailbox
has_deadline(Due, Own) -> abs(Own - Due) =< ?SAME_MS.

attempt(Path, Series, Failures) -> {Path, erlang:phash2({Series, Failures})}.

%% The entry may be older than the last attempts, if the tree wasn't saved during their pauses.
failures(Path, Series, Failures, Counts) ->
    case is_map_key(attempt(Path, Series, Failures), Counts) of
        true -> failures(Path, Series, Failures + 1, Counts);
        false -> Failures
    end.

as_timer(Item, Due) ->
    case quorate_tree_item:how(Item) of
        mail -> quorate_tree_item:new(send_after, Due, none, quorate_tree_item:term(Item));
        _ -> quorate_tree_item:with_due(Due, Item)
    end.

runs_again(Timer, Entry) ->
    Awaited = [Item || Item <- maps:get(pending, Entry, []), quorate_tree_item:is_message(Item)],
    lists:member(hash(Timer), lists:map(fun hash/1, Awaited))
        orelse quorate_tree_init_timers:doubles_loop(message(Timer),
                                                     lists:map(fun message/1, Awaited),
                                                     quorate_tree_history:of_entry(Entry)).

hash(Item) -> quorate_tree_init_timers:hash(message(Item)).

message(Item) ->
    case quorate_tree_item:decode(Item) of
        {timeout, Ref, Message} when is_reference(Ref) -> Message;
        Message -> Message
    end.
