%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a running server has to know of its outbox without reading all items. Pure.
%% quorate_outbox updates it with each change, and it is never stored.
%%
%% An item is in some *classes*, each sorted by a value of the item, and adds to some *sums*. The
%% index also logs the keys that have changed, as hints for those who compare two outboxes.
-module(quorate_outbox_index).

-include("quorate_failures.hrl").

-export([new/0, put_item/5, put_position/5, log/3]).
-export([sum/2, counts/1, size/2, first/2, last/2, first_after/3, next/2, until/3, take/4, list/2]).
-export([bounds/1, vacant/1, set_at/1, changed_since/2]).

-export_type([index/0, class/0, sum/0]).

%% The classes, with what sorts them:
%%
%%   delivery, due     the time of the next attempt, of a queue of messages and of anything else
%%   wait              the deadline of an awaiting job
%%   running, queued   since when
%%   held              nothing
%%   troubled          of an item that has failed or can't get its permit: the time of its next
%%                     attempt, or `infinity' if that no longer matters for the health checks
%%   replaced          how often in a row a timer has replaced the job
%%   {Kind, Name}      the number of a job behind a namesake (quorate_server_namesakes)
%%   behind            when a waiting one of those has to be put off
%%   check             when a sender has to be asked
-type class() :: delivery | due | wait | running | queued | held | troubled | replaced | behind
               | check | {waiting | failed | finished, Name :: binary()}.
%% `waits' and `released' count the items with `signals' and `is_released', and `results' is bytes.
-type sum() :: jobs | messages | projections | held | failed | failing | signals | waits | results
             | released | namesakes | {streams, quorate:id()}.
-type key() :: quorate_outbox:key() | quorate_outbox:sender().
-type entry() :: {Order :: term(), key()}.

-record(index, {classes = #{} :: #{class() => gb_sets:set(entry())},
                sums = #{} :: #{sum() => pos_integer()},
                vacant = #{} :: #{Name :: binary() => true},
                set_at = 0 :: integer(),
                changes = 0 :: non_neg_integer(),
                log = [] :: [key()],              % the latest of those, the newest first
                logged = 0 :: non_neg_integer()}).

-opaque index() :: #index{}.

%% Each change of an item runs these.
-compile({inline, [sum/2, with_class/4, replaced/1, kind/2]}).

-spec new() -> index().
new() -> #index{}.

%% @doc Follows the change of an item. `Work' has all items after that change.
-spec put_item(quorate_outbox:key(), Old :: Item, New :: Item, Work :: map(), index()) -> index()
          when Item :: quorate_outbox:item() | none.
put_item(Key, Old, New, Work, Before) ->
    Index = update(Key, entries(Key, Old), entries(Key, New), log(Key, map_size(Work), Before)),
    case is_map_key(namesakes, Before#index.sums) orelse is_map_key(namesakes, Index#index.sums) of
        true ->
            lists:foldl(fun(Name, Next) -> note_vacancy(Name, Work, Next) end,
                        note_pause(New, Index),
                        [quorate_outbox:job_name({Key, Job}) || #{call := _} = Job <- [Old, New]]);
        false ->
            note_pause(New, Index)
    end.

%% @doc Notes a change that affects no class and no sum. `Size' is the number of items. Whoever has
%% missed more changes than there are items can as well compare them all.
-spec log(key(), Size :: non_neg_integer(), index()) -> index().
log(Key, Size, #index{changes = Changes, logged = Logged} = Index) when Logged > 2 * Size + 64 ->
    Index#index{changes = Changes + 1, log = [Key], logged = 1};
log(Key, _, #index{changes = Changes, log = Log, logged = Logged} = Index) ->
    Index#index{changes = Changes + 1, log = [Key | Log], logged = Logged + 1}.

%% @doc Follows the change of a sender's position. `Count' is the number of senders after it.
-spec put_position(quorate_outbox:sender(), Old :: Position, New :: Position,
                   Count :: non_neg_integer(), index()) -> index()
          when Position :: quorate_outbox:position() | none.
put_position(Sender, Old, New, Count, Index) ->
    update(Sender, of_position(Sender, Old), of_position(Sender, New), log(Sender, Count, Index)).

-spec sum(sum(), index()) -> non_neg_integer().
sum(Sum, #index{sums = Sums}) ->
    case Sums of
        #{Sum := Value} -> Value;
        #{} -> 0
    end.

%% @doc Returns the message of the outbox's timer.
-spec counts(index()) -> quorate_outbox:counts().
counts(#index{sums = Sums} = Index) ->
    Counts = #{jobs => sum(jobs, Index), messages => sum(messages, Index),
               projections => sum(projections, Index), held => sum(held, Index)},
    case is_map_key(failed, Sums) orelse is_map_key(failing, Sums) of
        true -> maps:merge(Counts, maps:with([failed, failing], Sums));
        false -> Counts
    end.

-spec size(class(), index()) -> non_neg_integer().
size(Class, Index) -> with_class(Class, fun gb_sets:size/1, 0, Index).

-spec first(class(), index()) -> entry() | none.
first(Class, Index) -> with_class(Class, fun gb_sets:smallest/1, none, Index).

-spec last(class(), index()) -> entry() | none.
last(Class, Index) -> with_class(Class, fun gb_sets:largest/1, none, Index).

%% @doc Returns the first time of a class after this one.
-spec first_after(class(), integer(), index()) -> integer() | infinity.
first_after(Class, Time, #index{classes = Classes}) when is_map_key(Class, Classes) ->
    case gb_sets:next(gb_sets:iterator_from({Time + 1, 0}, map_get(Class, Classes))) of
        {{At, _}, _} -> At;
        none -> infinity
    end;
first_after(_, _, _) ->
    infinity.

%% @doc Returns the next time after this one at which an item or a check is due.
-spec next(integer(), index()) -> integer() | infinity.
next(Time, Index) ->
    min(min(first_after(delivery, Time, Index), first_after(due, Time, Index)),
        min(first_after(wait, Time, Index), first_after(check, Time, Index))).

%% @doc Returns what the timer of the outbox depends on: the first time of each class that gets due,
%% and the last one of the items that are running, queued or held.
-spec bounds(index()) -> [{due | running | queued | held, integer() | infinity}].
bounds(#index{classes = Classes}) ->
    bounds([delivery, due, wait, check, running, queued, held], Classes).

bounds([Class | Rest], Classes) ->
    case Classes of
        #{Class := Set} when Class =:= running; Class =:= queued; Class =:= held ->
            [{Class, element(1, gb_sets:largest(Set))} | bounds(Rest, Classes)];
        #{Class := Set} -> [{due, element(1, gb_sets:smallest(Set))} | bounds(Rest, Classes)];
        #{} -> bounds(Rest, Classes)
    end;
bounds([], _) ->
    [].

%% @doc Returns the keys of a class up to a time.
-spec until(class(), integer(), index()) -> [key()].
until(Class, Time, #index{classes = Classes} = Index) when is_map_key(Class, Classes) ->
    take(Class, Time, {size(Class, Index), #{}}, Index);
until(_, _, _) ->
    [].

%% @doc As {@link until/3}, for at most `Count' keys that are not in the map.
-spec take(class(), integer(), {Count :: integer(), Except :: map()}, index()) -> [key()].
take(Class, Time, {Count, Except}, #index{classes = Classes})
  when Count > 0, is_map_key(Class, Classes) ->
    take_next(gb_sets:next(gb_sets:iterator(map_get(Class, Classes))), Time, Count, Except);
take(_, _, _, _) ->
    [].

-spec list(class(), index()) -> [key()].
list(Class, Index) -> [Key || {_, Key} <- with_class(Class, fun gb_sets:to_list/1, [], Index)].

%% @doc Returns the names whose job has ended or given up, and has a namesake to follow it.
-spec vacant(index()) -> [Name :: binary()].
vacant(#index{vacant = Names}) -> maps:keys(Names).

%% @doc Returns a time after which no pause of an item has begun.
-spec set_at(index()) -> integer().
set_at(#index{set_at = At}) -> At.

%% @doc Returns the keys that have probably changed since an earlier index. Some are missing if that
%% was long ago, or was rolled back.
-spec changed_since(Earlier :: index(), index()) -> [key()].
changed_since(#index{changes = Earlier}, #index{changes = Changes, log = Log}) ->
    lists:usort(lists:sublist(Log, max(0, Changes - Earlier))).

%% Internals: the sums and the classes of an item

entries(_, none) ->
    {[], []};
entries(Key, Item) ->
    {[kind(Key, Item) | parts(Item, state(Item))],
     [time(Item) | trouble(Key, Item) ++ replaced(Item) ++ namesake(Item)]}.

of_position(_, none) ->
    {[], []};
of_position({Id, _}, Position) ->
    {[{{streams, Id}, 1}], [{check, quorate_outbox:check_at(Position)}]}.

kind(project, _) -> {projections, 1};
kind(_, #{messages := Messages}) -> {messages, length(Messages)};
kind(_, _) -> {jobs, 1}.

state(#{at := held} = Item) -> [{held, quorate_outbox:count([Item])}];
state(#{at := failed}) -> [{failed, 1}];
state(#{failures := 0}) -> [];
state(Item) ->
    IsFailing = case Item of
                    #{messages := _, pause := Pause} -> Pause > quorate_outbox:outage_pause();
                    #{} -> quorate_outbox:is_failing(Item)
                end,
    case IsFailing of
        true -> [{failing, 1}];
        false -> []
    end.

parts(#{signals := _} = Job, Sums) ->
    parts(maps:remove(signals, Job),
          [{waits, 1}, {signals, quorate_outbox:signal_count(Job)} | Sums]);
parts(#{result := Bytes} = Item, Sums) ->
    parts(maps:remove(result, Item), [{results, byte_size(Bytes)} | Sums]);
parts(#{is_released := _}, Sums) -> [{released, 1} | Sums];
parts(#{name := _}, Sums) -> [{namesakes, 1} | Sums];
parts(_, Sums) -> Sums.

time(#{at := running, since := Since} = Job) -> {running, max(Since, maps:get(woke_at, Job, 0))};
time(#{at := queued, queued_at := At}) -> {queued, At};
time(#{at := held}) -> {held, 0};
time(#{at := failed}) -> {wait, infinity};
time(#{at := awaiting, wait := #{until := Until}}) -> {wait, Until};
time(#{at := At, to := _} = Queue) when not is_map_key(result, Queue) -> {delivery, At};
time(#{at := At}) -> {due, At}.

trouble(Key, #{at := At}) when Key =:= project; At =:= held; At =:= failed -> [];
trouble(_, #{name := _} = Job) when not is_map_key(result, Job) -> [];
trouble(_, #{at := queued, obstacle := _}) -> [{troubled, infinity}];
trouble(_, #{reason := _, failures := Count}) when Count >= ?FAILURES_MIN -> [{troubled, infinity}];
trouble(_, #{reason := _, at := At}) when is_integer(At) -> [{troubled, At}];
trouble(_, _) -> [].

replaced(#{replaced := Count, at := At}) when At =/= failed -> [{replaced, Count}];
replaced(_) -> [].

namesake(#{name := Name, number := Number} = Job) ->
    case Job of
        #{result := _} -> [{{finished, Name}, Number}];
        #{at := failed} -> [{{failed, Name}, Number}];
        #{at := queued} -> [{{waiting, Name}, Number}, {behind, 0}];
        #{at := At} when is_integer(At) -> [{{waiting, Name}, Number}, {behind, At}];
        #{} -> [{{waiting, Name}, Number}]
    end;
namesake(_) ->
    [].

note_vacancy(Name, Work, #index{vacant = Vacant} = Index) ->
    Followers = case Work of
                    #{{job, Name} := #{at := failed}} -> size({waiting, Name}, Index);
                    #{{job, Name} := _} -> 0;
                    #{} -> size({waiting, Name}, Index) + size({failed, Name}, Index)
                end,
    Index#index{vacant = case Followers of
                             0 -> maps:remove(Name, Vacant);
                             _ -> Vacant#{Name => true}
                         end}.

note_pause(#{at := At} = Item, #index{set_at = Before} = Index) when is_integer(At) ->
    Index#index{set_at = max(Before, At - quorate_outbox:pause_of(Item))};
note_pause(_, Index) ->
    Index.

%% Internals: changes

update(_, Same, Same, Index) ->
    Index;
update(Key, {OldSums, Old}, {NewSums, New}, #index{classes = Classes, sums = Sums} = Index) ->
    Index#index{sums = add(NewSums -- OldSums, 1, add(OldSums -- NewSums, -1, Sums)),
                classes = insert(New -- Old, Key, delete(Old -- New, Key, Classes))}.

add([{Sum, Value} | Rest], Sign, Sums) ->
    case maps:get(Sum, Sums, 0) + Sign * Value of
        0 -> add(Rest, Sign, maps:remove(Sum, Sums));
        Total -> add(Rest, Sign, Sums#{Sum => Total})
    end;
add([], _, Sums) ->
    Sums.

insert([{Class, Order} | Rest], Key, Classes) ->
    Set = case Classes of
              #{Class := Others} -> gb_sets:insert({Order, Key}, Others);
              #{} -> gb_sets:singleton({Order, Key})
          end,
    insert(Rest, Key, Classes#{Class => Set});
insert([], _, Classes) ->
    Classes.

delete([{Class, Order} | Rest], Key, Classes) ->
    Set = map_get(Class, Classes),
    delete(Rest, Key, case gb_sets:size(Set) of
                          1 -> maps:remove(Class, Classes);
                          _ -> Classes#{Class := gb_sets:delete({Order, Key}, Set)}
                      end);
delete([], _, Classes) ->
    Classes.

%% Internals: reading

with_class(Class, Read, Default, #index{classes = Classes}) ->
    case Classes of
        #{Class := Set} -> Read(Set);
        #{} -> Default
    end.

take_next({{At, Key}, Rest}, Time, Count, Except) when At =< Time, Count > 0 ->
    case Except of
        #{Key := _} -> take_next(gb_sets:next(Rest), Time, Count, Except);
        #{} -> [Key | take_next(gb_sets:next(Rest), Time, Count - 1, Except)]
    end;
take_next(_, _, _, _) ->
    [].
