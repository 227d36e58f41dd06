%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the jobs of many servers from their stored values, in the order of their ids, and
%% wakes none. For failed and failing jobs the members list only the servers with a job mark, which
%% makes the scan `indexed'. For other jobs it reads the servers of quorate_server_with_work. Its
%% memory is bounded: one page of ids, and the values of one group of concurrent reads.
-module(quorate_server_job_scan).

-export([fold/4, status/1, each/2]).

-export_type([found/0, ending/0, errors/0]).

%% `jobs' are those that match, sorted by their ids. `decode' decodes their stored terms.
%% `is_stale': the server has a job mark, but no failed or failing job.
-type found() :: #{jobs := [{quorate_outbox:key(), quorate_outbox:item()}],
                   decode := fun((binary()) -> term()) | none,
                   is_stale := boolean()}.
-type errors() :: [{quorate:id(), quorate_server:reason()}].
%% How a scan has ended. `next' is the option `after' that continues it, unless it is complete.
-type ending() :: #{next := binary() | undefined, errors := errors()}.
%% Gets the results of a group, and how the scan would end before that group. It returns the errors
%% that it has met, and where to continue if it stops within the group.
-type take(Value, Acc) :: fun(([{quorate:id(), Value}], ending(), Acc) ->
                                  {continue | {stop, Next :: binary()}, errors(), Acc}).

-record(scan, {query :: quorate_server_job_query:query(),
               is_indexed :: boolean(),
               pages :: quorate_pagination:pages(),
               has_taken = false :: boolean(), % a group, so there is a result to return
               ending :: ending()}).

-define(PAGE, 1000).
%% With so many errors the others would most likely fail too.
-define(ERRORS_MAX, 100).

%% @doc `Reduce' runs in the process that has read a server, so that only its result is copied.
-spec fold(quorate_server_job_query:query(), Reduce :: fun((quorate:id(), found()) -> Value),
           take(Value, Acc), Acc) -> {ok, ending(), Acc} | {error, quorate_server:reason()}.
fold(#{servers := Servers, 'after' := {Id, JobId}} = Query, Reduce, Take, Acc) ->
    Ending = #{next => quorate_server_job_query:cursor(Id, JobId), errors => []},
    IsBegun = quorate_server_job_query:cursor(Id, all) =/= map_get(next, Ending),
    IsIndexed = element(1, Servers) =:= prefix andalso quorate_server_job_query:is_indexed(Query),
    Pages = case Servers of
                {id, Only} ->
                    quorate_pagination:only(Only);
                {prefix, Prefix} ->
                    Later = pages(IsIndexed, Prefix, Id),
                    case IsBegun andalso binary:longest_common_prefix([Id, Prefix])
                        =:= byte_size(Prefix) of
                        true -> quorate_pagination:add_first(Id, Later);
                        false -> Later
                    end
            end,
    scan(#scan{query = Query, pages = Pages, ending = Ending, is_indexed = IsIndexed}, Reduce, Take,
         Acc).

%% @doc Returns the status of a job, as listings show it.
-spec status(quorate_outbox:item()) -> atom().
status(Job) ->
    case {quorate_server_job_states:state(Job),
          quorate_outbox:status(quorate_server_table:now(), Job)} of
        {finished, _} -> finished;
        %% A due job enters its limiter's queue without a write, so it is still stored as scheduled.
        {scheduled, running} when is_map_key(limit, Job) -> queued;
        {_, Status} -> Status
    end.

%% @doc Calls a function for each server in a process of its own, and returns the values and the
%% errors.
-spec each(fun((quorate:id(), Input) -> {ok, Value} | {error, quorate_server:reason()}),
           [{quorate:id(), Input}]) -> {[{quorate:id(), Value}], errors()}.
each(Fun, Inputs) ->
    Results = quorate_server_pages:concurrently(fun({Id, Input}) -> Fun(Id, Input) end, Inputs),
    Pairs = lists:zip([Id || {Id, _} <- Inputs], Results),
    {[{Id, Value} || {Id, {ok, Value}} <- Pairs], [{Id, Why} || {Id, {error, Why}} <- Pairs]}.

%% Internals

pages(true, Prefix, After) ->
    quorate_server_pages:new(#{prefix => Prefix, limit => ?PAGE, failed_jobs => true}, After, id);
pages(false, Prefix, After) ->
    quorate_server_with_work:pages(Prefix, After, ?PAGE).

scan(#scan{query = Query, pages = Before, ending = Ending} = Scan, Reduce, Take, Acc) ->
    case quorate_pagination:next(map_get(group, Query), Before) of
        {ok, Ids, Pages} ->
            take(of_servers(Ids, Query), Scan#scan{pages = Pages}, Reduce, Take, Acc);
        done ->
            {ok, Ending#{next := undefined}, Acc};
        {error, Reason} when Scan#scan.has_taken ->
            #{servers := {prefix, Prefix}} = Query,
            {ok, Ending#{errors := map_get(errors, Ending) ++ [{Prefix, Reason}]}, Acc};
        {error, Reason} ->
            {error, Reason}
    end.

%% Only listed ids with a slash can be those of servers.
of_servers(Ids, #{servers := {id, _}}) -> Ids;
of_servers(Ids, _) -> [Id || Id <- Ids, binary:match(Id, <<"/">>) =/= nomatch].

take([], Scan, Reduce, Take, Acc) ->
    scan(Scan, Reduce, Take, Acc);
take(Group, #scan{query = Query, ending = #{errors := Earlier} = Before} = Scan, Reduce, Take,
     Acc) ->
    IsIndexed = Scan#scan.is_indexed,
    {Values, Unread} = each(fun(Id, _) -> read(Id, Query, IsIndexed, Reduce) end,
                            [{Id, none} || Id <- Group]),
    {Step, Failed, Taken} = Take(Values, Before, Acc),
    Errors = Earlier ++ Unread ++ Failed,
    Ending = #{next => quorate_server_job_query:cursor(lists:last(Group), all), errors => Errors},
    HasMore = quorate_pagination:has_more(Scan#scan.pages),
    IsOver = length(Errors) >= ?ERRORS_MAX
        orelse quorate_deadline:now_ms() >= map_get(until, Query),
    case {Step, Query, Errors} of
        {_, #{servers := {id, _}}, [{_, Reason} | _]} -> {error, Reason};
        {{stop, Next}, _, _} -> {ok, Ending#{next := Next}, Taken};
        {continue, _, _} when HasMore, IsOver -> {ok, Ending, Taken};
        {continue, _, _} ->
            scan(Scan#scan{has_taken = true, ending = Ending}, Reduce, Take, Taken)
    end.

%% An isolated server can store any term as a job, so an exception here means `corrupt'.
read(Id, Query, IsMarked, Reduce) ->
    case quorate_server_pages:retry(fun() -> quorate_outbox_client:jobs(Id) end) of
        {ok, {All, Decode}} ->
            try
                Matching = [{quorate_outbox:job_id(Id, Job), Pair}
                            || {_, Job} = Pair <- All,
                               quorate_server_job_query:matches(Query, {Id, Decode}, Pair,
                                                                status(Job))],
                IsStale = IsMarked andalso not lists:any(fun needs_mark/1, All),
                {ok, Reduce(Id, #{jobs => [Pair || {_, Pair} <- lists:keysort(1, Matching)],
                                  decode => Decode, is_stale => IsStale})}
            catch
                error:_ -> {error, corrupt}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

needs_mark({_, Job}) -> status(Job) =:= failed orelse quorate_outbox:is_failing(Job).
