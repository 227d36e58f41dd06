%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out the requests of `quorate work', which quorate_job_requests has read.
-module(quorate_work_requests).

-export([run/2]).

-define(ROWS_DEFAULT, 100).
%% Keeps an answer below the 1 MiB that members take.
-define(ROWS_MAX, 1000).
-define(TEXT_MAX, 200).

-spec run(map(), Report :: fun((map()) -> ok)) -> {ok, map()} | {error, term()}.
run(#{do := Do} = Request, Report) ->
    How = map_get(Do, #{list_work => list, release_work => release, discard_work => discard}),
    Given = maps:map(fun(status, [Status]) -> Status;
                        (_, Value) -> Value
                     end, maps:without([do, servers, details, limit, worker], Request)),
    case quorate_server_work:filter(How, Given) of
        {ok, Filter} -> run(How, Filter, Request, Report);
        {error, _} -> {error, {badarg, work_filter}}
    end.

%% Internals

run(list, Filter, #{servers := Servers, details := HasDetails} = Request, _) ->
    Limit = min(maps:get(limit, Request, ?ROWS_DEFAULT), ?ROWS_MAX),
    Add = fun({Id, Work}, #{matched := Count, work := Rows} = Found) ->
                  Shown = lists:sublist(Work, max(0, Limit - Count)),
                  Found#{matched := Count + length(Work),
                         work := Rows ++ [row(Id, Each, HasDetails) || Each <- Shown]}
          end,
    %% In this order, a timer that fires meanwhile is counted, or its work is listed.
    case quorate_server_work:count_overdue(Servers, Filter) of
        {ok, Overdue} ->
            quorate_server_work:fold_work(Servers, Filter, Add,
                                          #{matched => 0, work => [], overdue_servers => Overdue});
        {error, Reason} ->
            {error, Reason}
    end;
run(How, Filter, #{servers := Servers}, Report) ->
    Progress = fun(Count) -> Report(#{matched => Count, changed => Count}) end,
    case quorate_server_work:change(How, Servers, Filter, Progress) of
        {ok, Count} -> {ok, #{matched => Count, changed => Count}};
        {error, Reason} -> {error, Reason}
    end.

row(Id, Work, HasDetails) ->
    Row = maps:filtermap(fun(Key, Value) -> field(Key, Value, HasDetails) end, Work#{server => Id}),
    maps:merge(Row, quorate_limit_rows:job(Work, HasDetails)).

%% An isolated server may have stored anything.
field(Key, _, _) when Key =:= server; Key =:= kind; Key =:= status; Key =:= id -> true;
field(since, Time, _) -> is_integer(Time) andalso abs(Time) < 1 bsl 53;
field(Key, Term, true) when Key =:= name; Key =:= to; Key =:= message ->
    {true, text(Term)};
field(_, _, _) -> false.

text({'$quorate_isolated', <<Bytes/binary>>}) ->
    case quorate_untrusted:decode(Bytes) of
        {ok, Term} -> quorate_user_term:line(without_structs(Term), ?TEXT_MAX);
        {error, Why} -> outline(Bytes, Why)
    end;
text(Term) ->
    quorate_user_term:text(Term, ?TEXT_MAX).

%% Printing a struct would run the code of its module on the data of an isolated server.
without_structs(#{'__struct__' := _} = Struct) ->
    <<"#", (quorate_reason:kind(Struct))/binary, "<...>">>;
without_structs(#{} = Map) -> maps:from_list(without_structs(maps:to_list(Map)));
without_structs([Head | Tail]) -> [without_structs(Head) | without_structs(Tail)];
without_structs(Tuple) when is_tuple(Tuple) ->
    list_to_tuple(without_structs(tuple_to_list(Tuple)));
without_structs(Other) -> Other.

%% For a term that can't be decoded safely, for example because it has a pid or a new atom.
outline(Bytes, Why) ->
    Label = try quorate_job_text:label(Bytes) catch error:_ -> <<"other">> end,
    Line = binary:replace(quorate_untrusted:text(Label, ?TEXT_MAX), <<"\n">>, <<"?">>, [global]),
    <<Line/binary, " ... (", (quorate_reason:kind(Why))/binary, ")">>.
