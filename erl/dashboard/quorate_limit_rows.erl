%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says why a job is queued, for the rows of the command line and the dashboard. A tenant is
%% the user's data, so only a row with details has it.
-module(quorate_limit_rows).

-export([job/2, event/2]).

-define(TENANT_MAX, 255).

%% @doc Takes a row of quorate_server:work/1 or jobs/2. A server that sleeps learns of a pause only
%% when it wakes, so the limit in force takes precedence.
-spec job(map(), HasDetails :: boolean()) -> map().
job(#{status := queued, limit := Name} = Job, HasDetails) ->
    Row = event(Job, HasDetails),
    case {quorate_limit_config:get_limit(Name), Row} of
        {{ok, _}, #{rule := forbidden_limit}} ->
            Row;
        {{ok, #{paused := true} = Limit}, _} ->
            maps:remove(until, Row#{rule => paused, settings => settings(Limit)});
        {{ok, Limit}, #{rule := paused}} ->
            maps:remove(rule, Row#{settings => settings(Limit)});
        {{ok, Limit}, _} ->
            Row#{settings => settings(Limit)};
        {{error, _}, _} ->
            Row
    end;
job(#{}, _) ->
    #{}.

%% @doc Takes an event `queued' of a timeline.
-spec event(map(), HasDetails :: boolean()) -> map().
event(Event, HasDetails) ->
    maps:filtermap(fun(Key, Value) -> field(Key, Value, HasDetails) end, Event).

%% Internals

%% An isolated server may have stored anything as its limit or its tenant.
field(Key, _, _) when Key =:= rule; Key =:= until -> true;
field(limit, Name, _) -> quorate_limit:name(Name) =:= {ok, Name};
field(tenant, <<_, _/binary>> = Tenant, true) ->
    {true, quorate_untrusted:text(Tenant, ?TENANT_MAX)};
field(_, _, _) -> false.

settings(Limit) -> maps:from_list(lists:flatmap(fun setting/1, maps:to_list(Limit))).

setting({rate, {Count, Ms}}) -> [{rate, Count}, {period_ms, Ms}];
setting({per_tenant, Bounds}) -> lists:flatmap(fun tenant_setting/1, maps:to_list(Bounds));
setting(Other) -> [Other].

tenant_setting({rate, {Count, Ms}}) -> [{tenant_rate, Count}, {tenant_period_ms, Ms}];
tenant_setting({concurrency, Count}) -> [{tenant_concurrency, Count}].
