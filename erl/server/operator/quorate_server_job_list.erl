%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc {@link quorate_server:jobs/2}: a page of the jobs that match a query, or a summary of all.
-module(quorate_server_job_list).

-export([list/2]).

%% A summary counts jobs by function, and in groups (group/2). This limits the size of both lists;
%% jobs that would need a further row only count toward the total.
-define(GROUPS_MAX, 1000).
%% A page ends early once its jobs have this many bytes of values.
-define(VALUES_MAX, (4 * 1024 * 1024)).

-spec list(term(), term()) ->
          {ok, quorate_server:job_page() | quorate_server:job_summary()}
        | {error, quorate_server:reason()}.
list(Servers, Options) ->
    case quorate_server_job_query:parse(list, Servers, Options) of
        {ok, #{summary := true} = Query} -> summary(Query);
        {ok, Query} -> page(Query);
        {error, Reason} -> {error, Reason}
    end.

%% Internals: pages

%% One job beyond the limit shows that there is another page.
page(#{limit := Limit, values := Values} = Query) ->
    Describe = fun(Id, #{jobs := Jobs, decode := Decode}) ->
        [maps:merge(row(Id, Pair, Decode), quorate_server_job_values:values(Values, Job, Decode))
         || {_, Job} = Pair <- lists:sublist(Jobs, Limit + 1)]
    end,
    Take = fun(Found, _, {Before, Room}) ->
        case fill([Row || {_, Rows} <- Found, Row <- Rows], Before, Room) of
            {full, {[#{server := Id, id := JobId} | _], _} = Page} ->
                {{stop, quorate_server_job_query:cursor(Id, JobId)}, [], Page};
            {open, Page} ->
                {continue, [], Page}
        end
    end,
    case quorate_server_job_scan:fold(Query, Describe, Take, {[], {Limit, ?VALUES_MAX}}) of
        {ok, Ending, {Jobs, _}} -> {ok, Ending#{jobs => lists:reverse(Jobs)}};
        {error, Reason} -> {error, Reason}
    end.

fill([], Page, Room) ->
    {open, {Page, Room}};
fill([Row | Rest], Page, {Count, Bytes}) when Count > 0, Bytes > 0 ->
    fill(Rest, [Row | Page], {Count - 1, Bytes - erlang:external_size(maps:get(values, Row, []))});
fill(_, Page, Room) ->
    {full, {Page, Room}}.

row(Id, {_, Job} = Pair, Decode) ->
    Work = maps:remove(kind, quorate_outbox_client:describe_job(Id, Pair, Decode)),
    Error = maps:map(fun(_, Bytes) -> Decode(Bytes) end, maps:with([error], Job)),
    Row = lists:foldl(fun(More, Before) -> maps:merge(Before, More) end, Work,
                      [maps:remove(module, group(Id, Pair)), maps:with([failed_at], Job), Error,
                       quorate_server_job_values:names(Job, Decode),
                       quorate_server_doubt:describe(map_get(id, Work), Job, Decode)]),
    Row#{server => Id, key => element(2, split(Id))}.

%% Returns the name of a server's module, and its key.
split(Id) ->
    Scope = quorate_server_table:scope(),
    Size = byte_size(Scope),
    Own = case Id of
              <<Scope:Size/binary, Rest/binary>> -> Rest;
              _ -> Id
          end,
    [Name, Key] = binary:split(Own, <<"/">>),
    {Name, Key}.

%% Internals: summaries

summary(Query) ->
    Describe = fun(Id, #{jobs := Jobs}) ->
        Saved = lists:usort([quorate_job_text:call(Call) || {_, #{call := Call}} <- Jobs]),
        Present = maps:from_list([{F, quorate_server_job_code:present(Id, F)} || F <- Saved]),
        [{group(Id, Pair), map_get(quorate_job_text:call(Call), Present), Since}
         || {_, #{call := Call, since := Since}} = Pair <- Jobs]
    end,
    Take = fun(Found, _, Sums) ->
        {continue, [], lists:foldl(fun add/2, Sums, [Job || {_, Jobs} <- Found, Job <- Jobs])}
    end,
    case quorate_server_job_scan:fold(Query, Describe, Take, {0, #{}, #{}}) of
        {ok, Ending, {Total, Groups, Functions}} ->
            {ok, Ending#{
                   count => Total,
                   groups => largest_first([Group#{count => Count, since => Since}
                                            || {Group, {Count, Since}} <- maps:to_list(Groups)]),
                   functions => largest_first([function(Name, Count)
                                               || {Name, {Count, _}} <- maps:to_list(Functions)])}};
        {error, Reason} ->
            {error, Reason}
    end.

group(Id, {{job, Name}, #{call := Call} = Job}) ->
    Reason = case Job of
                 #{reason := Text} -> #{reason => text(Text)};
                 #{at := queued, obstacle := Text} -> #{reason => text(Text)};
                 #{} -> #{}
             end,
    Group = Reason#{module => element(1, split(Id)), label => quorate_job_text:label(Name),
                    function => quorate_job_text:function(quorate_job_text:call(Call)),
                    status => quorate_server_job_scan:status(Job)},
    case quorate_job_text:is_string(Name) of
        true -> Group#{is_string => true};
        false -> Group
    end.

text(Bytes) -> quorate_untrusted:text(Bytes, 255).

%% A finished job doesn't need its function any more.
add({#{status := finished} = Group, _, Since}, {Total, Groups, Functions}) ->
    {Total + 1, count(Group, Since, Groups), Functions};
add({Group, Function, Since}, {Total, Groups, Functions}) ->
    {Total + 1, count(Group, Since, Groups), count(Function, Since, Functions)}.

count(Key, Since, Sums) ->
    case Sums of
        #{Key := {Count, Oldest}} -> Sums#{Key := {Count + 1, min(Since, Oldest)}};
        #{} when map_size(Sums) < ?GROUPS_MAX -> Sums#{Key => {1, Since}};
        #{} -> Sums
    end.

largest_first(Rows) -> [Row || {_, Row} <- lists:sort([{-N, Row} || #{count := N} = Row <- Rows])].

function(Name, Count) ->
    #{function => quorate_job_text:function(Name), count => Count,
      missing => quorate_server_job_code:is_missing(Name)}.
