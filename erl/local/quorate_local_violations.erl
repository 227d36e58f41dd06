%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The newest violations in local mode, within the limits of a member.
-module(quorate_local_violations).

-export([new/0, add/2, list/2]).

-export_type([violations/0]).

-define(ROWS_MAX, 4096).
-define(OBJECTS_MAX, 64).

%% The rows of each sandbox, the newest first, with the number of their last report.
-type rows() :: #{quorate:id() | undefined => [{pos_integer(), quorate:violation()}]}.
-opaque violations() :: {Reports :: non_neg_integer(), rows()}.

-spec new() -> violations().
new() -> {0, #{}}.

-spec add([quorate_violations:report()], violations()) -> violations().
add(Reports, Violations) ->
    {Number, Rows} = lists:foldl(fun add_one/2, Violations, Reports),
    case maps:fold(fun(_, Own, Sum) -> Sum + length(Own) end, 0, Rows) > ?ROWS_MAX of
        true -> {Number, maps:groups_from_list(fun({_, #{sandbox := Sandbox}}) -> Sandbox end,
                                               lists:sublist(newest_first(Rows), ?ROWS_MAX))};
        false -> {Number, Rows}
    end.

-spec list([term()], violations()) -> [quorate:violation()].
list([], {_, Rows}) ->
    [Row || {_, Row} <- newest_first(Rows)];
list([Given], {_, Rows}) ->
    [Row || {_, Row} <- maps:get(quorate_local_input:id(Given), Rows, [])].

%% Internals

newest_first(Rows) ->
    lists:reverse(lists:keysort(1, lists:append(maps:values(Rows)))).

add_one({Id, Kind, Object, Count}, {Number, Rows}) ->
    Now = os:system_time(millisecond),
    Sandbox = case Id of <<>> -> undefined; _ -> Id end,
    Added = merge(Number + 1, #{sandbox => Sandbox, kind => Kind, object => Object, count => Count,
                                worker => node(), first => Now, last => Now},
                  maps:get(Sandbox, Rows, [])),
    Own = case [Row || {_, #{object := <<_/binary>>}} = Row <- Added] of
              Objects when length(Objects) > ?OBJECTS_MAX ->
                  {_, Oldest} = Row = lists:last(Objects),
                  merge(Number + 1, Oldest#{object := undefined, last := Now},
                        lists:delete(Row, Added));
              _ ->
                  Added
          end,
    {Number + 1, Rows#{Sandbox => Own}}.

%% The object of a budget is a measured value, which replaces the one before.
merge(Number, #{kind := Kind, object := Object, count := Count} = Row, Own) ->
    IsValue = is_binary(Object) andalso lists:prefix("budget_", atom_to_list(Kind)),
    IsSame = fun({_, #{kind := K, object := O}}) ->
                     K =:= Kind andalso (O =:= Object orelse IsValue andalso is_binary(O))
             end,
    case lists:partition(IsSame, Own) of
        {[{_, #{count := Before, first := First}}], Others} ->
            [{Number, Row#{count := Before + Count, first := First}} | Others];
        {[], _} ->
            [{Number, Row} | Own]
    end.
