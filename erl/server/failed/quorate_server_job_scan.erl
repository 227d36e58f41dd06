%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the jobs of many servers from their stored values, in the order of their ids, and
%% wakes none. For failed and failing jobs the members list only the servers with a job mark, which
%% makes the scan `indexed'. Its memory is bounded: one page of ids, and the values of one group of
%% concurrent reads.
-module(quorate_server_job_scan).

-export([fold/4, status/1, concurrently/2]).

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
               ids :: [quorate:id()],          % the rest of the page
               page_end :: binary() | last,    % the id after which the next page begins
               has_taken = false :: boolean(), % a group, so there is a result to return
               ending :: ending()}).

-define(PAGE, 1000).
%% With so many errors the others would most likely fail too.
-define(ERRORS_MAX, 100).
%% Calls are repeated for this long, so that the election of a leader doesn't end a long scan.
-define(RETRY_MS, 15000).
-define(PAUSE_MS, 100).

%% @doc `Reduce' runs in the process that has read a server, so that only its result is copied.
-spec fold(quorate_server_job_query:query(), Reduce :: fun((quorate:id(), found()) -> Value),
           take(Value, Acc), Acc) -> {ok, ending(), Acc} | {error, quorate_server:reason()}.
fold(#{servers := Servers, 'after' := {Id, JobId}} = Query, Reduce, Take, Acc) ->
    Ending = #{next => quorate_server_job_query:cursor(Id, JobId), errors => []},
    IsBegun = quorate_server_job_query:cursor(Id, all) =/= map_get(next, Ending),
    {Ids, PageEnd} = case Servers of
                         {id, Only} -> {[Only], last};
                         {prefix, Prefix} when IsBegun,
                                               binary_part(Id, 0, byte_size(Prefix)) =:= Prefix ->
                             {[Id], Id};
                         {prefix, _} -> {[], Id}
                     end,
    scan(#scan{query = Query, ids = Ids, page_end = PageEnd, ending = Ending,
               is_indexed = PageEnd =/= last andalso quorate_server_job_query:is_indexed(Query)},
         Reduce, Take, Acc).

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
%% errors. A function that can hang has to end its process in time, by the signal `kill'.
-spec concurrently(fun((quorate:id(), Input) -> {ok, Value} | {error, quorate_server:reason()}),
                   [{quorate:id(), Input}]) -> {[{quorate:id(), Value}], errors()}.
concurrently(Fun, Inputs) ->
    Caller = self(),
    Scope = quorate_server_table:scope(),
    Start = fun(Id, Input) ->
        spawn_monitor(fun() ->
                              ok = quorate_server_table:adopt_scope(Scope),
                              Caller ! {self(), Fun(Id, Input)}
                      end)
    end,
    Processes = [{Id, Start(Id, Input)} || {Id, Input} <- Inputs],
    Results = [{Id, result(Process)} || {Id, Process} <- Processes],
    {[{Id, Value} || {Id, {ok, Value}} <- Results], [{Id, Why} || {Id, {error, Why}} <- Results]}.

%% Internals

scan(#scan{ids = [], page_end = last, ending = Ending}, _, _, Acc) ->
    {ok, Ending#{next := undefined}, Acc};
scan(#scan{ids = [], query = #{servers := {prefix, Prefix}}, ending = Ending} = Scan, Reduce, Take,
     Acc) ->
    case next_page(Scan) of
        {ok, Next} ->
            scan(Next, Reduce, Take, Acc);
        {error, Reason} when Scan#scan.has_taken ->
            {ok, Ending#{errors := map_get(errors, Ending) ++ [{Prefix, Reason}]}, Acc};
        {error, Reason} ->
            {error, Reason}
    end;
scan(#scan{query = Query, ids = Ids, ending = #{errors := Earlier} = Before} = Scan, Reduce, Take,
     Acc) ->
    {Group, Rest} = lists:split(min(map_get(group, Query), length(Ids)), Ids),
    IsIndexed = Scan#scan.is_indexed,
    {Values, Unread} = concurrently(fun(Id, _) -> read(Id, Query, IsIndexed, Reduce) end,
                                    [{Id, none} || Id <- Group]),
    {Step, Failed, Taken} = Take(Values, Before, Acc),
    Errors = Earlier ++ Unread ++ Failed,
    Ending = #{next => quorate_server_job_query:cursor(lists:last(Group), all), errors => Errors},
    HasMore = Rest =/= [] orelse Scan#scan.page_end =/= last,
    IsOver = length(Errors) >= ?ERRORS_MAX
        orelse quorate_deadline:now_ms() >= map_get(until, Query),
    case {Step, Query, Errors} of
        {_, #{servers := {id, _}}, [{_, Reason} | _]} -> {error, Reason};
        {{stop, Next}, _, _} -> {ok, Ending#{next := Next}, Taken};
        {continue, _, _} when HasMore, IsOver -> {ok, Ending, Taken};
        {continue, _, _} ->
            scan(Scan#scan{ids = Rest, has_taken = true, ending = Ending}, Reduce, Take, Taken)
    end.

%% Only ids with a slash can be those of servers.
next_page(#scan{query = #{servers := {prefix, Prefix}}, page_end = After} = Scan) ->
    Range = maps:filter(fun(_, Given) -> Given =/= <<>> andalso Given =/= false end,
                        #{prefix => Prefix, 'after' => After, failed_jobs => Scan#scan.is_indexed}),
    Options = Range#{limit => ?PAGE, consistency => linearizable},
    case retry(fun() -> quorate_client:sandboxes(Options) end) of
        Rows when is_list(Rows) ->
            {ok, Scan#scan{ids = [Id || #{id := Id} <- Rows, binary:match(Id, <<"/">>) =/= nomatch],
                           page_end = case length(Rows) < ?PAGE of
                                          true -> last;
                                          false -> map_get(id, lists:last(Rows))
                                      end}};
        %% Below cluster version 7 there are no marks.
        {error, Reason} when Scan#scan.is_indexed, Reason =:= unsupported;
                             Reason =:= {badarg, {unknown_option, failed_jobs}} ->
            next_page(Scan#scan{is_indexed = false});
        {error, Reason} ->
            {error, Reason}
    end.

%% An isolated server can store any term as a job, so an exception here means `corrupt'.
read(Id, Query, IsMarked, Reduce) ->
    case retry(fun() -> quorate_outbox_client:jobs(Id) end) of
        {ok, {All, Decode}} ->
            try
                Matching = [{quorate_outbox:job_id(Id, Job), Pair}
                            || {_, Job} = Pair <- All,
                               quorate_server_job_query:matches(Query, Id, Pair, status(Job))],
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

result({Pid, Monitor}) ->
    receive
        {Pid, Result} -> true = demonitor(Monitor, [flush]), Result;
        {'DOWN', Monitor, process, _, killed} -> {error, timeout};
        {'DOWN', Monitor, process, _, Reason} -> {error, {ended, Reason}}
    end.

retry(Call) -> quorate_deadline:retry(Call, repeatable, ?PAUSE_MS, quorate_deadline:in(?RETRY_MS)).
