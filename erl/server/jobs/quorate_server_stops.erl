%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the tasks and jobs of a server and a graceful stop of its sandbox see each other. The
%% stop waits for running work, and no job begins during it. A behaviour of quorate_host.
-module(quorate_server_stops).

-export([put_tasks/2, is_stopping/1, may_begin_job/1, count_cut/1, count_failed/1]).
-export([had_outage/2]).

-callback put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
-callback is_stopping(quorate:id()) -> boolean().
-callback may_begin_job(quorate:id()) -> boolean().
-callback had_outage(quorate:id(), quorate:epoch()) -> boolean().
-callback count_cut(quorate:id()) -> ok.
-callback count_failed(quorate:id()) -> ok.

%% @doc Publishes the tasks of the calling server on its worker.
-spec put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
put_tasks(Id, Tasks) -> quorate_task_table:put(Id, Tasks).

-spec is_stopping(quorate:id()) -> boolean().
is_stopping(Id) -> quorate_task_wait:is_stopping(Id).

%% @doc A server announces the job and then checks for a stop, while a stop is announced and then
%% checks for jobs, so at least one sees the other. Whether the job begins or not, the server must
%% then call {@link put_tasks/2}, which replaces the announcement.
-spec may_begin_job(quorate:id()) -> boolean().
may_begin_job(Id) ->
    ok = quorate_task_table:expect_job(Id),
    not is_stopping(Id).

%% @doc Returns whether the owner with this epoch was stopped by an outage, and has not crashed.
-spec had_outage(quorate:id(), quorate:epoch()) -> boolean().
had_outage(Id, Epoch) -> quorate_outages:has_ended(Id, Epoch).

%% @doc Counts a job that a stop has cut short, except in a test.
-spec count_cut(quorate:id()) -> ok.
count_cut(Id) -> count(was_cut, Id).

%% @doc Counts a job that has given up, except in a test.
-spec count_failed(quorate:id()) -> ok.
count_failed(Id) -> count(has_failed, Id).

count(What, Id) ->
    case quorate_server_table:scope() of
        <<>> -> quorate_server_metrics:job(What, Id);
        _ -> ok
    end.
