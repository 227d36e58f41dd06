%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns of a full limit whose jobs don't end while others wait. Jobs that wait for other jobs
%% of their own limit cause that, and never recover.
-module(quorate_limit_stall).

-export([check/4]).

%% A running job, with the time for which it has had its place.
-type running() :: {Ms :: integer(), quorate_limiter:work()}.

-define(STALL_MS, 45000).
-define(NAMES_MAX, 10).

%% @doc Returns whether it has logged a warning.
-spec check(quorate_limit:name(), quorate_limit:limit(), [running()],
            quorate_limit_queue:queue()) -> boolean().
check(Name, Limit, Running, Queue) ->
    case blocking(Limit, [Work || {Ms, Work} <- Running, Ms >= ?STALL_MS], Queue) of
        [] ->
            false;
        Jobs ->
            Names = [[quorate_log:text(maps:get(name, Job, <<"a job">>)), " of ",
                      quorate_log:text(map_get(id, Job))]
                     || Job <- lists:sublist(Jobs, ?NAMES_MAX)],
            logger:warning("quorate: jobs wait for the limit ~ts, whose places have been held for "
                           "more than ~b s by ~b jobs, such as ~ts; if these wait for jobs of the "
                           "same limit, use two limits, and if they hang, give them a timeout",
                           [Name, ?STALL_MS div 1000, length(Jobs), lists:join(", ", Names)]),
            true
    end.

%% Internals

blocking(#{concurrency := Max}, Old, _) when length(Old) >= Max ->
    Old;
blocking(#{per_tenant := #{concurrency := Max}}, Old, Queue) ->
    Tenants = maps:groups_from_list(fun(#{tenant := Tenant}) -> Tenant end, Old),
    [Job || {Tenant, Jobs} <- maps:to_list(Tenants), length(Jobs) >= Max,
            quorate_limit_queue:has_waiting(Tenant, Queue), Job <- Jobs];
blocking(#{}, _, _) ->
    [].
