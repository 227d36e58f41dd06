%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Chooses the earlier versions of a state that a compaction keeps. Pure.
%%
%% Versions are listed from the newest on. The newest one is whole, and each older one is whole or
%% a patch against the version before it in the list. The gaps between kept versions grow with
%% their age. A version that was current for long stays, since dropping it leaves a long gap.
%%
%% A server also writes for its outbox and its request ids. Such fillers go first, and leave no gap,
%% so that they displace no version of the state.
-module(quorate_thinning).

-export([thin/3]).

-export_type([limits/0]).

%% `room' is a hard limit; `max_size' doesn't apply to the versions up to the previous state. A
%% version in `keep' is dropped only together with all older versions. The `recent' newest
%% versions are kept besides, as far as the others leave room for them.
-type limits() :: #{max_age := pos_integer() | infinity, max_size := non_neg_integer(),
                    room := integer(), keep => [quorate:version()], recent => pos_integer()}.
-type versions() :: [quorate_chain:entry(), ...].

%% The newest version, and 64 earlier ones.
-define(COUNT_MAX, 65).
%% The newest, the one before it, and the oldest.
-define(COUNT_MIN, 3).

-spec thin(versions(), Now :: integer(), limits()) -> versions().
thin(Versions, Now, #{recent := Count, max_age := MaxAge, max_size := MaxSize} = Limits) ->
    All = expire(Versions, Now, MaxAge),
    %% The oldest of these writes shows only as the difference from the version before it.
    add_recent(min(Count + 1, length(All)), All, thin(All, Now, maps:remove(recent, Limits)),
               min(MaxSize, map_get(room, Limits)));
thin(Versions, Now, #{max_age := MaxAge, max_size := MaxSize, room := Room} = Limits) ->
    Pinned = maps:get(keep, Limits, []),
    [{Head, _} = Newest | Older] = All = expire(Versions, Now, MaxAge),
    States = case length(All) > ?COUNT_MAX orelse size_of(Older) > min(Room, MaxSize) of
                 true -> without_fillers(Newest, Older, Pinned);
                 false -> All
             end,
    Keep = [Version || {#{version := Version}, _}
                           <- last_change(States) ++ element(2, previous(States))] ++ Pinned,
    Count = case quorate_chain:is_filler(Head) of
                true -> ?COUNT_MAX + 1;
                false -> ?COUNT_MAX
            end,
    Recent = reduce(States, Now, Count, Keep),
    {Same, Previous} = previous(Recent),
    fit(Recent, Now, min(Room, max(MaxSize, size_of(Same ++ Previous))), Keep).

%% Internals

add_recent(0, _, Thinned, _) ->
    Thinned;
add_recent(Count, All, Thinned, Max) ->
    {Recent, [Last | Older]} = lists:split(Count - 1, All),
    IsOlder = maps:from_list([{key(Record), true} || Record <- Older]),
    Both = Recent ++ connect(Last, Older, [R || R <- Thinned, is_map_key(key(R), IsOlder)]),
    case size_of(tl(Both)) =< Max of
        true -> Both;
        false -> add_recent(7 * Count div 8, All, Thinned, Max)
    end.

%% Continues after `Newer' with what thinning has left of the `Older' versions.
connect(Newer, [], []) ->
    [Newer];
connect(Newer, _, []) ->
    [after_gap(Newer)];
connect(Newer, Older, [{Head, _} = Next | Thinned]) ->
    {Dropped, [{_, Body} | _]} = lists:splitwith(fun(R) -> key(R) =/= key(Next) end, Older),
    Rest = [{Head, combine([Body | lists:reverse([Each || {_, Each} <- Dropped])])} | Thinned],
    case lists:all(fun({Each, _}) -> quorate_chain:is_filler(Each) end, Dropped) of
        true -> [Newer | Rest];
        false -> [after_gap(Newer) | Rest]
    end.

%% In a chain from another cluster, a version may repeat.
key({#{version := Version, time := Time}, _}) -> {Version, Time}.

without_fillers(Newer, Older, Pinned) ->
    IsFiller = fun({#{version := Version} = Head, _}) ->
                       quorate_chain:is_filler(Head) andalso not lists:member(Version, Pinned)
               end,
    case lists:splitwith(IsFiller, Older) of
        {Fillers, [{Head, Body} | Rest]} ->
            Dropped = lists:reverse([Each || {_, Each} <- Fillers]),
            [Newer | without_fillers({Head, combine([Body | Dropped])}, Rest, Pinned)];
        {_, []} ->
            [Newer | Older]
    end.

%% Returns the versions after and before the last change of the state or of the user's timers.
last_change(Versions) ->
    IsFiller = fun({Head, _}) -> quorate_chain:is_filler(Head) end,
    lists:sublist(lists:dropwhile(IsFiller, Versions), 2).

%% Returns the earlier versions that have the newest state, and the version before them, if any.
previous([{Newest, _} | Older]) ->
    Since = quorate_chain:state_since(Newest),
    {Same, Rest} = lists:splitwith(fun({Head, _}) -> quorate_chain:state_since(Head) =:= Since end,
                                   Older),
    {Same, lists:sublist(Rest, 1)}.

%% The age of a version counts from the write that replaced it.
expire([{#{time := Time}, _} = Newer, _ | _], Now, MaxAge)
  when is_integer(MaxAge), Now - Time > MaxAge ->
    [after_gap(Newer)];
expire([Newer | Older], Now, MaxAge) ->
    [Newer | expire(Older, Now, MaxAge)];
expire([], _, _) ->
    [].

%% Patches of different places add up, so that dropping versions in between saves nothing. Then
%% the oldest versions go.
fit([Newest | Older] = Versions, Now, Max, Keep) ->
    case size_of(Older) of
        Size when Size =< Max; Older =:= [] ->
            Versions;
        Size ->
            [_ | Fewer] = Thinner = reduce(Versions, Now, 3 * length(Versions) div 4, Keep),
            case 8 * size_of(Fewer) =< 7 * Size of
                true -> fit(Thinner, Now, Max, Keep);
                false -> newest_within(Max, Newest, Older)
            end
    end.

newest_within(Left, Newer, [Record | Older]) ->
    case Left - quorate_chain:size(Record) of
        Less when Less >= 0 -> [Newer | newest_within(Less, Record, Older)];
        _ -> [after_gap(Newer)]
    end;
newest_within(_, Oldest, []) ->
    [Oldest].

size_of(Records) -> lists:sum([quorate_chain:size(Record) || Record <- Records]).

after_gap({Head, Body}) -> {Head#{after_gap := true}, Body}.

%% Drops versions until at most `Count' are left.
reduce(Versions, _, Count, _) when length(Versions) =< Count; length(Versions) =< ?COUNT_MIN ->
    Versions;
reduce([Newest | Older], Now, Count, Keep) ->
    Marks = choose(ages(Older, Now, 0), max(Count, ?COUNT_MIN) - 1, 1 / 64),
    merge(Newest, [{case lists:member(Version, Keep) of true -> keep; false -> Mark end, Record}
                   || {Mark, {#{version := Version}, _} = Record} <- lists:zip(Marks, Older)], []).

%% Versions of one millisecond count as a millisecond apart.
ages([{#{time := Time}, _} | Older], Now, Before) ->
    Age = max(Now - Time, Before + 1),
    [Age | ages(Older, Now, Age)];
ages([], _, _) ->
    [].

%% Allows longer gaps, in proportion to the age, until few enough versions are kept.
choose([First | Rest] = Ages, Count, Ratio) ->
    Marks = [keep | mark(Rest, First, Ratio)],
    case length([keep || keep <- Marks]) =< Count of
        true -> Marks;
        false -> choose(Ages, Count, 1.25 * Ratio)
    end.

mark([_, Older | Rest], Kept, Ratio) when Older - Kept =< Ratio * Kept ->
    [drop | mark([Older | Rest], Kept, Ratio)];
mark([Age | Rest], _, Ratio) ->
    [keep | mark(Rest, Age, Ratio)];
mark([], _, _) ->
    [].

%% `Dropped' are the bodies between the last kept version and this one, the oldest first.
merge(Newer, [{drop, {_, Body}} | Older], Dropped) ->
    merge(Newer, Older, [Body | Dropped]);
merge(Newer, [{keep, Record} | Older], []) ->
    [Newer | merge(Record, Older, [])];
merge(Newer, [{keep, {Head, Body}} | Older], Dropped) ->
    [after_gap(Newer) | merge({Head, combine([Body | Dropped])}, Older, [])];
merge(Oldest, [], []) ->
    [Oldest].

%% In halves, since a patch grows with each one that is added to it.
combine([{whole, _} = Body | _]) ->
    Body;
combine([Body]) ->
    Body;
combine(Bodies) ->
    {Older, Newer} = lists:split(length(Bodies) div 2, Bodies),
    case combine(Older) of
        {whole, _} = Body ->
            Body;
        {next, Patch} ->
            case combine(Newer) of
                {whole, Base} -> {whole, quorate_patch:apply(Patch, Base)};
                {next, First} -> {next, quorate_patch:compose(First, Patch)}
            end
    end.
