%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The newest violations in local mode, within the limits of a member.
-module(quorate_local_violations).

-export([new/0, add/2, list/2]).

-export_type([violations/0]).

-define(ROWS_MAX, 4096).
-define(OBJECTS_MAX, 64).

-opaque violations() :: [quorate:violation()]. % the newest first

-spec new() -> violations().
new() -> [].

-spec add([quorate_violations:report()], violations()) -> violations().
add(Reports, Rows) ->
    lists:sublist(lists:foldl(fun add_one/2, Rows, Reports), ?ROWS_MAX).

-spec list([term()], violations()) -> [quorate:violation()].
list([], Rows) ->
    Rows;
list([Given], Rows) ->
    Id = quorate_local_input:id(Given),
    [Row || #{sandbox := Of} = Row <- Rows, Of =:= Id].

%% Internals

add_one({Id, Kind, Object, Count}, Rows) ->
    Now = os:system_time(millisecond),
    Sandbox = case Id of <<>> -> undefined; _ -> Id end,
    Added = merge(#{sandbox => Sandbox, kind => Kind, object => Object, count => Count,
                    worker => node(), first => Now, last => Now}, Rows),
    case [Row || #{sandbox := Of, object := <<_/binary>>} = Row <- Added, Of =:= Sandbox] of
        Own when length(Own) > ?OBJECTS_MAX ->
            Oldest = lists:last(Own),
            merge(Oldest#{object := undefined, last := Now}, lists:delete(Oldest, Added));
        _ ->
            Added
    end.

merge(#{sandbox := Sandbox, kind := Kind, object := Object, count := Count} = Row, Rows) ->
    IsSame = fun(#{sandbox := S, kind := K, object := O}) ->
                     S =:= Sandbox andalso K =:= Kind andalso O =:= Object
             end,
    case lists:partition(IsSame, Rows) of
        {[#{count := Before, first := First}], Others} ->
            [Row#{count := Before + Count, first := First} | Others];
        {[], _} ->
            [Row | Rows]
    end.
