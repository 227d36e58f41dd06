%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stands in for the modules that need the worker's tables and processes, in an isolated
%% virtual machine (quorate_host). The proxy calls the real modules (quorate_isolated).
-module(quorate_inside_worker).
-behaviour(quorate_server_worker).
-behaviour(quorate_server_stops).
-behaviour(quorate_permit).
-behaviour(quorate_server_findings).
-behaviour(quorate_time_zone).

-export([relocate/3, follow/4, may_run/4, begin_timer/3, count_failure/1, count_exception/2]).
-export([count_outcomes/1, note_gave_up/2, note_loading/1, time/2]).
-export([put_tasks/2, is_stopping/1, may_begin_job/1, count_cut/1, count_failed/1]).
-export([had_outage/2]).
-export([request/2, report_start/1, release/1, report/3, clear/2, offset/2]).

-define(CLOCK_MS, 1000).

%% As quorate_server_worker

-spec relocate(quorate:id(), module(), non_neg_integer()) -> boolean().
relocate(_, _, Vsn) -> quorate_inside:request({relocate, Vsn}, <<>>).

-spec follow(quorate:id(), map(), module(), map()) -> ok.
follow(_, _, _, _) -> ok.

-spec may_run(quorate:id(), map(), module(), map()) -> true.
may_run(_, _, _, _) -> true.

%% The worker has to know of the timer before its callback can end this machine.
-spec begin_timer(quorate:id(), term(), quorate_timers:timer()) -> ok.
begin_timer(_, Name, _) -> quorate_inside:request({firing, quorate_untrusted:key(Name)}, <<>>).

-spec count_failure(failed_calls | failed_checkpoints | no_code) -> ok.
count_failure(Kind) -> quorate_inside:tell({failed, Kind}).

-spec count_exception(atom(), quorate_server_callback:exception()) -> ok.
count_exception(Callback, Exception) ->
    quorate_inside:tell({exception, quorate_exception:summary(Callback, Exception)}).

-spec count_outcomes(quorate_server_metrics:outcomes()) -> ok.
count_outcomes(Outcomes) -> quorate_inside:tell({outcomes, Outcomes}).

-spec note_gave_up(quorate:id(), quorate_server_gave_up:job()) -> ok.
note_gave_up(_, #{id := Id, function := Function, reason := Reason, attempts := Attempts}) ->
    quorate_inside:tell({gave_up, Id, quorate_untrusted:text(Function, 255), Reason, Attempts}).

-spec note_loading(boolean()) -> ok.
note_loading(IsLoading) -> quorate_inside:tell({loading, IsLoading}).

%% The worker's correction is reused for a moment. A step of the clock ends that moment too.
-spec time(quorate_clock:kind(), integer()) -> integer().
time(Kind, Own) ->
    case get({?MODULE, Kind}) of
        {Asked, Answer} when abs(Own - Asked) < ?CLOCK_MS ->
            Answer + Own - Asked;
        _ ->
            Answer = quorate_inside:request({time, Kind, Own}, <<>>),
            _ = put({?MODULE, Kind}, {Own, Answer}),
            Answer
    end.

%% As quorate_server_stops

-spec put_tasks(quorate:id(), quorate_task_table:tasks()) -> ok.
put_tasks(_, Tasks) -> quorate_inside:tell({tasks, Tasks}).

-spec is_stopping(quorate:id()) -> boolean().
is_stopping(_) -> quorate_inside:request({jobs, is_stopping}, <<>>).

-spec may_begin_job(quorate:id()) -> boolean().
may_begin_job(_) -> quorate_inside:request({jobs, may_begin}, <<>>).

-spec had_outage(quorate:id(), quorate:epoch()) -> boolean().
had_outage(_, Epoch) -> quorate_inside:request({had_outage, Epoch}, <<>>).

-spec count_cut(quorate:id()) -> ok.
count_cut(_) -> quorate_inside:tell({jobs, was_cut}).

-spec count_failed(quorate:id()) -> ok.
count_failed(_) -> quorate_inside:tell({jobs, has_failed}).

%% As quorate_permit

-spec request(pos_integer(), quorate_permit:request()) -> pos_integer().
request(Ticket, Request) ->
    ok = quorate_inside:tell({permit, Ticket, maps:without([id, scope], Request)}),
    Ticket.

-spec report_start(pos_integer()) -> ok.
report_start(Ticket) -> quorate_inside:tell({permit, Ticket, started}).

-spec release(pos_integer()) -> ok.
release(Ticket) -> quorate_inside:tell({permit, Ticket, release}).

%% As quorate_server_findings

-spec report(quorate:id(), quorate_server_findings:kind(), binary() | earlier) -> ok.
report(_, Kind, Text) -> quorate_inside:tell({finding, Kind, Text}).

-spec clear(quorate:id(), quorate_server_findings:kind()) -> ok.
clear(_, Kind) -> quorate_inside:tell({finding, Kind, clear}).

%% As quorate_time_zone

-spec offset(binary(), integer()) -> {ok, integer()} | {error, quorate_time_zone:why()}.
offset(Zone, Seconds) -> quorate_inside:request({time_zone, Zone, Seconds}, <<>>).
