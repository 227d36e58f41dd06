%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The counters of this node for each server module, and the exceptions since the last report.
%% quorate_server_reporter takes them once a second. Servers in the scope of a test are not counted.
%%
%% A call is counted by its caller, so its latency includes the wake, the mailbox and the write.
%% Reading the clock would cost a local call several percent, so only a sample of a busy module's
%% calls is timed.
-module(quorate_server_metrics).

-export([new/0, begin_call/1, end_call/2, plain_call/1, exception/2, job/2, module/1]).
-export([outcomes/1, outcomes/2]).
-export([take_counts/0, take_exceptions/0, put_report/1, has_report/0, take_report/0]).

-export_type([call/0, counts/0, outcomes/0, functions/0]).

%% Each call runs this.
-compile({inline, [now_us/0]}).

-opaque call() :: atomics:atomics_ref() | none
                | {atomics:atomics_ref(), Weight :: pos_integer(), BeganUs :: integer()}.
%% `buckets' are those of HISTOGRAM_NETWORK (metrics/histogram.h).
-type counts() :: #{calls | errors | raised | exceptions | cut_jobs | failed_jobs | job_errors
                    | sum_us => non_neg_integer(),
                    buckets => [non_neg_integer()],
                    outcomes => #{work() => ended()}, functions => functions()}.
%% `outcomes' has the work that `functions' doesn't name.
-type functions() :: #{work() => [{Function :: binary(), ended()}]}.
-type ended() :: {Succeeded :: non_neg_integer(), Failed :: non_neg_integer()}.
-type work() :: job | cast | task | message.
%% Work that has ended. `failed' means that it won't be retried. `Function' may be empty.
-type outcomes() :: {work(), Function :: binary(), succeeded | failed, Count :: pos_integer()}.

-define(COUNTERS, ?MODULE).
-define(PENDING, quorate_server_exceptions).
-define(REPORT, quorate_server_report).
%% As SERVER_MODULES_MAX of the members.
-define(MODULES_MAX, 100).
-define(OTHER, <<"(other)">>).
-define(PENDING_MAX, 32).

-define(CALLS, 1).
-define(ERRORS, 2).
-define(RAISED, 3).
-define(EXCEPTIONS, 4).
-define(CUT_JOBS, 5).
-define(FAILED_JOBS, 6).
-define(JOB_ERRORS, 7).
-define(SUM_US, 8).
-define(FIRST_BUCKET, 9).
-define(LAST_BUCKET, 25).
%% Each kind of work has a counter of its successes, followed by that of its failures.
-define(OUTCOMES, #{job => 26, cast => 28, task => 30, message => 32}).
-define(SIZE, 33).
-define(FIRST_BOUND_US, 100).

%% @doc Creates the tables. The calling process owns them.
-spec new() -> ok.
new() ->
    _ = [persistent_term:erase(Key) || {{?MODULE, _} = Key, _} <- persistent_term:get()],
    _ = [ets:new(Table, [named_table, public]) || Table <- [?COUNTERS, ?PENDING, ?REPORT]],
    quorate_function_outcomes:new().

%% @doc Counts a call. The weights are primes, so that few patterns of calls repeat in step.
-spec begin_call(#{module := module(), id := quorate:id(), scope := binary(), _ => _}) -> call().
begin_call(#{scope := <<>>, module := Module} = Address) ->
    case persistent_term:get({?MODULE, Module}, none) of
        none ->
            first_call(Address);
        Counters ->
            case atomics:add_get(Counters, ?CALLS, 1) of
                N when N =< 256 -> {Counters, 1, now_us()};
                N when N =< 4096, N rem 7 =:= 0 -> {Counters, 7, now_us()};
                N when N > 4096, N rem 61 =:= 0 -> {Counters, 61, now_us()};
                _ -> Counters
            end
    end;
begin_call(#{}) ->
    none.

%% @doc Counts the result of a call, and returns it.
-spec end_call(call(), Result) -> Result.
end_call({Counters, Weight, Began}, Result) ->
    Us = now_us() - Began,
    ok = atomics:add(Counters, ?SUM_US, Weight * Us),
    ok = atomics:add(Counters, bucket(Us, ?FIRST_BOUND_US, ?FIRST_BUCKET), Weight),
    end_call(Counters, Result);
end_call(Counters, {error, Reason} = Result) when Counters =/= none, Reason =/= not_found ->
    ok = atomics:add(Counters, ?ERRORS, 1),
    _ = has_raised(Reason) andalso atomics:add(Counters, ?RAISED, 1),
    Result;
end_call(_, Result) ->
    Result.

%% @doc Counts the answer of the calling server to gen_server:call/3, whose caller counts nothing.
-spec plain_call(Result :: term()) -> ok.
plain_call(Result) ->
    case cached_counters() of
        none ->
            ok;
        Counters ->
            _ = end_call(Counters, Result),
            atomics:add(Counters, ?CALLS, 1)
    end.

%% @doc Counts an exception of a server on this node. Exceptions that differ only in their keys and
%% messages are a group, and a report has the first of each group.
-spec exception(quorate:id(), quorate_exception:summary()) -> ok.
exception(Id, Summary) ->
    Module = module(Id),
    Group = erlang:phash2({Module, maps:remove(message, Summary)}, 1 bsl 32),
    case counters(Module) of
        none ->
            ok;
        Counters ->
            _ = (ets:info(?PENDING, size) < ?PENDING_MAX orelse ets:member(?PENDING, Group))
                andalso ets:update_counter(?PENDING, Group, 1,
                                           {Group, 0, Summary#{id => Id, module => Module}}),
            case Summary of
                #{callback := <<"job">>} -> atomics:add(Counters, ?JOB_ERRORS, 1);
                #{} -> ok
            end,
            atomics:add(Counters, ?EXCEPTIONS, 1)
    end.

%% @doc Counts a job that a stop has cut short, or that has given up.
-spec job(was_cut | has_failed, quorate:id()) -> ok.
job(What, Id) ->
    case {counters(module(Id)), What} of
        {none, _} -> ok;
        {Counters, was_cut} -> atomics:add(Counters, ?CUT_JOBS, 1);
        {Counters, has_failed} -> atomics:add(Counters, ?FAILED_JOBS, 1)
    end.

%% @doc Counts outcomes of the calling server.
-spec outcomes(outcomes()) -> ok.
outcomes(Outcomes) -> add_outcomes(cached_counters(), Outcomes).

-spec outcomes(quorate:id(), outcomes()) -> ok.
outcomes(Id, Outcomes) -> add_outcomes(counters(module(Id)), Outcomes).

%% @doc Returns the name of a server's module, as its id has it.
-spec module(quorate:id()) -> binary().
module(Id) -> binary:copy(hd(binary:split(Id, <<"/">>))).

%% @doc Returns the counts that are not 0, and resets them.
-spec take_counts() -> #{Module :: binary() => counts()}.
take_counts() ->
    Functions = quorate_function_outcomes:take(),
    Take = fun(Counters) when is_map_key(Counters, Functions) ->
                   (take(Counters))#{functions => map_get(Counters, Functions)};
              (Counters) ->
                   take(Counters)
           end,
    maps:from_list([{Module, Counts} || {Module, Counters} <- ets:tab2list(?COUNTERS),
                                        Counts <- [Take(Counters)], map_size(Counts) > 0]).

-spec take_exceptions() -> [map()].
take_exceptions() ->
    [Summary#{group => Group, count => Count}
     || [Group] <- ets:match(?PENDING, {'$1', '_', '_'}),
        {_, Count, Summary} <- ets:take(?PENDING, Group)].

%% @doc Leaves a report for the next keep-alive.
-spec put_report(map()) -> ok.
put_report(Report) ->
    true = ets:insert(?REPORT, {servers, Report}),
    ok.

-spec has_report() -> boolean().
has_report() -> ets:member(?REPORT, servers).

%% @doc Returns the keys for a keep-alive.
-spec take_report() -> #{servers => map()}.
take_report() -> maps:from_list(ets:take(?REPORT, servers)).

%% Internals

now_us() -> erlang:monotonic_time(microsecond).

bucket(Us, Bound, Index) when Us =< Bound; Index =:= ?LAST_BUCKET -> Index;
bucket(Us, Bound, Index) -> bucket(Us, 2 * Bound, Index + 1).

has_raised({exception, _, _, _}) -> true;
has_raised({not_saved, Reason}) -> has_raised(Reason);
has_raised(_) -> false.

first_call(#{module := Module, id := Id} = Address) ->
    case counters(module(Id)) of
        none -> none;
        Counters -> ok = persistent_term:put({?MODULE, Module}, Counters), begin_call(Address)
    end.

add_outcomes(none, _) -> ok;
add_outcomes(Counters, {Kind, <<>>, succeeded, Count}) ->
    atomics:add(Counters, map_get(Kind, ?OUTCOMES), Count);
add_outcomes(Counters, {Kind, <<>>, failed, Count}) ->
    atomics:add(Counters, map_get(Kind, ?OUTCOMES) + 1, Count);
add_outcomes(Counters, {Kind, _, Outcome, Count} = Outcomes) ->
    case quorate_function_outcomes:add(Counters, Outcomes) of
        ok -> ok;
        full -> add_outcomes(Counters, {Kind, <<>>, Outcome, Count})
    end.

cached_counters() ->
    case get(?MODULE) of
        undefined -> _ = put(?MODULE, own_counters()), get(?MODULE);
        Counters -> Counters
    end.

own_counters() ->
    case ets:whereis(?COUNTERS) =/= undefined andalso quorate_server_table:scope() =:= <<>> of
        true ->
            case quorate_node_table:context(group_leader()) of
                {ok, Id, _} -> counters(module(Id));
                error -> none
            end;
        false ->
            none
    end.

%% There is no table while Quorate doesn't run, and in an isolated virtual machine.
counters(Module) ->
    try
        case {ets:lookup(?COUNTERS, Module), ets:info(?COUNTERS, size)} of
            {[{_, Counters}], _} ->
                Counters;
            {[], Size} when Size >= ?MODULES_MAX, Module =/= ?OTHER ->
                counters(?OTHER);
            {[], _} ->
                _ = ets:insert_new(?COUNTERS, {Module, atomics:new(?SIZE, [])}),
                counters(Module)
        end
    catch
        error:badarg -> none
    end.

take(Counters) ->
    {Numbers, Buckets} = lists:split(?SUM_US, [atomics:exchange(Counters, Index, 0)
                                               || Index <- lists:seq(1, ?LAST_BUCKET)]),
    Pairs = lists:zip([calls, errors, raised, exceptions, cut_jobs, failed_jobs, job_errors,
                       sum_us], Numbers),
    Taken = maps:from_list([Pair || {_, Number} = Pair <- Pairs, Number > 0]),
    with_outcomes(Counters, case lists:sum(Buckets) > 0 of
                                true -> Taken#{buckets => Buckets};
                                false -> Taken
                            end).

with_outcomes(Counters, Counts) ->
    Taken = [{Kind, {atomics:exchange(Counters, At, 0), atomics:exchange(Counters, At + 1, 0)}}
             || {Kind, At} <- maps:to_list(?OUTCOMES)],
    case [Pair || {_, Numbers} = Pair <- Taken, Numbers =/= {0, 0}] of
        [] -> Counts;
        Ended -> Counts#{outcomes => maps:from_list(Ended)}
    end.
