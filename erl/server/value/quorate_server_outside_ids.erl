%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The request ids that Quorate didn't make, such as those of webhooks, in calls without
%% `keep_for'. Pure; a part of quorate_server_requests, whose map of ids it changes.
%%
%% Such an id begins as a short one, with a second entry that marks it. When a short id would be
%% forgotten, a marked one is `retained' instead: for 96 hours, or until it is the oldest of too
%% many. It then counts toward no other limit, so it can't cause the refusal of a call.
%%
%% A retained id keeps its real time. It needs no mark, since no other id is as old as the horizon.
%% Release 0.13 takes both it and a mark for ids that have expired, and forgets them.
-module(quorate_server_outside_ids).

-export([keep_ms/0, is_outside/1, new/0, mark/3, load/4, retain/3, release/3, prune/3, until/1]).

-export_type([outside/0]).

-type time() :: integer(). % Unix time in ms
-type ids() :: #{term() => {time(), quorate_server_requests:outcome()}}.
%% With the keys that have changed in the ids.
-type change() :: {outside(), ids(), Changed :: [term()]}.

-record(outside, {retained = gb_sets:new() :: gb_sets:set({time(), Id :: term()}),
                  marks = 0 :: non_neg_integer(),
                  newest = 0 :: time(),
                  %% The retained ids with large replies, the newest first.
                  large = [] :: [{Id :: term(), time(), Size :: pos_integer()}],
                  has_more_large = false :: boolean()}).

-opaque outside() :: #outside{}.

-define(KEEP_MS, (96 * 3600000)).
-define(MARK(Id), {'$quorate_outside', Id}).
%% Larger replies share a limit, beyond which the oldest are dropped. Their ids stay.
-define(SMALL_REPLY, 64).
-define(REPLIES_MAX, (256 * 1024)).

-spec keep_ms() -> pos_integer().
keep_ms() -> ?KEEP_MS.

%% @doc Returns whether a call has such an id.
-spec is_outside(Meta :: map()) -> boolean().
is_outside(#{keep_for := _}) -> false;
is_outside(#{id := {<<"qr-", _:13/binary, "-", _:20/binary>>, _}}) -> false;
is_outside(#{id := _}) -> true.

-spec new() -> outside().
new() -> #outside{}.

-spec mark(term(), ids(), outside()) -> change().
mark(Id, Ids, Outside) ->
    {count_mark(Id, Ids, Outside), Ids#{?MARK(Id) => {0, none}}, [?MARK(Id)]}.

%% @doc Takes a stored entry, unless it is an id that has not expired yet.
-spec load(term(), Horizon :: time(), ids(), outside()) -> change() | other.
load(?MARK(Id), _, Ids, Outside) when is_map_key(Id, Ids) ->
    {count_mark(Id, Ids, Outside), Ids, []};
load(?MARK(_) = Key, _, Ids, Outside) ->
    {Outside, maps:remove(Key, Ids), [Key]};
load(Id, Horizon, Ids, Outside) ->
    case Ids of
        #{Id := {Time, _} = Entry} when Time =< Horizon, not is_map_key(?MARK(Id), Ids) ->
            {add(Id, Entry, Outside), Ids, []};
        #{} ->
            other
    end.

%% @doc Puts an id that has just expired back, if it is marked.
-spec retain({term(), {time(), quorate_server_requests:outcome()}}, ids(), outside()) -> change().
retain({Id, Entry}, Ids, #outside{marks = Marks} = Outside) when is_map_key(?MARK(Id), Ids) ->
    {add(Id, Entry, Outside#outside{marks = Marks - 1}), maps:remove(?MARK(Id), Ids#{Id => Entry}),
     [?MARK(Id)]};
retain(_, Ids, Outside) ->
    {Outside, Ids, []}.

%% @doc Before an id gets a new entry: if it is retained, it becomes a marked id again.
-spec release(term(), ids(), outside()) -> change() | other.
release(Id, Ids, #outside{retained = Retained} = Outside) ->
    {Time, _} = map_get(Id, Ids),
    case gb_sets:is_member({Time, Id}, Retained) of
        true -> mark(Id, Ids, Outside#outside{retained = gb_sets:delete({Time, Id}, Retained)});
        false -> other
    end.

%% @doc Forgets the ids that are too old or too many, and the replies that don't fit.
-spec prune({Now :: time(), Max :: pos_integer()}, ids(), outside()) -> change().
prune({Now, Max}, Ids, Outside) -> drop_replies(drop_ids(Now - ?KEEP_MS, Max, {Outside, Ids, []})).

%% @doc Returns the time until which ids are kept, or 0.
-spec until(outside()) -> time().
until(#outside{marks = Marks, retained = Retained, newest = Newest}) ->
    case Marks =:= 0 andalso gb_sets:is_empty(Retained) of
        true -> 0;
        false -> Newest + ?KEEP_MS
    end.

%% Internals

count_mark(Id, Ids, #outside{marks = Marks, newest = Newest} = Outside) ->
    Outside#outside{marks = Marks + 1, newest = max(Newest, element(1, map_get(Id, Ids)))}.

add(Id, {Time, Outcome}, #outside{retained = Retained, newest = Newest, large = Large} = Before) ->
    Outside = Before#outside{retained = gb_sets:add({Time, Id}, Retained),
                             newest = max(Newest, Time)},
    case erlang:external_size(Outcome) of
        Size when Size =< ?SMALL_REPLY -> Outside;
        Size -> Outside#outside{large = [{Id, Time, Size} | Large], has_more_large = true}
    end.

drop_ids(Limit, Max, {#outside{retained = Retained} = Outside, Ids, Changed} = Before) ->
    Count = gb_sets:size(Retained),
    case gb_sets:next(gb_sets:iterator(Retained)) of
        {{Time, Id} = Oldest, _} when Time < Limit; Count > Max ->
            Rest = Outside#outside{retained = gb_sets:delete(Oldest, Retained)},
            drop_ids(Limit, Max, {Rest, maps:remove(Id, Ids), [Id | Changed]});
        _ ->
            Before
    end.

drop_replies({#outside{has_more_large = false}, _, _} = Change) ->
    Change;
drop_replies({#outside{large = Large} = Outside, Ids, Changed}) ->
    {Kept, Dropped} = fit([Each || {Id, Time, _} = Each <- Large,
                                   #{Id := {Own, {ok, _}}} <- [Ids], Own =:= Time], ?REPLIES_MAX),
    {Outside#outside{large = Kept, has_more_large = false},
     maps:merge(Ids, maps:from_list([{Id, {Time, none}} || {Id, Time, _} <- Dropped])),
     [Id || {Id, _, _} <- Dropped] ++ Changed}.

fit([], _) ->
    {[], []};
fit([{_, _, Size} = First | Rest], Room) when Size =< Room ->
    {Kept, Dropped} = fit(Rest, Room - Size),
    {[First | Kept], Dropped};
fit([First | Rest], Room) ->
    {Kept, Dropped} = fit(Rest, Room),
    {Kept, [First | Dropped]}.
