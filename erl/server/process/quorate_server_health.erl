%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reports a server's problems to the health checks (quorate_server_findings), and clears them
%% when they are over: timers and work that keep failing, held work, work that a timer keeps
%% replacing, hung jobs, late messages, a state that can't be loaded, and request ids that are
%% refused after a wrong clock. A part of the server's process.
%%
%% What it has reported is in the process dictionary, because the rollback of a batch must not undo
%% it.
-module(quorate_server_health).

-include("../../base/servers/quorate_failures.hrl").
-include("../quorate_server_process.hrl").

-export([timer_failed/1, loaded/3, not_started/3, waits/2, outbox/3, outbox_refused/2]).
-export([request_found/2, horizon/1]).
-export([outbox_full/3, timer_replaced/4, task_ended/3, jobs_hung/2, firings_dropped/2]).

%% Work is reported once a timer has replaced it this often in a row.
-define(REPLACED_MIN, 3).
-define(LAG_MS, 60000).
%% Bytes of a receiver's id. The text of an isolated server's finding has at most 255.
-define(RECEIVER_MAX, 100).
%% The reason of a timer's last failure, while any timer has failures.
-define(TIMER, '$quorate_timer_failure').
%% The work that a timer keeps replacing: `jobs', and `{task, Name}'.
-define(REPLACED, '$quorate_replaced_work').
%% Since a refusal: the counts of all work and of the stuck work, and the finding.
-define(FULL, '$quorate_full_outbox').
-define(FULL_LOGGED, '$quorate_full_outbox_logged').
-define(LOG_MS, 60000).

%% @doc Notes why a timer has failed.
-spec timer_failed(Reason :: term()) -> ok.
timer_failed(Reason) ->
    _ = put(?TIMER, quorate_reason:kind(Reason)),
    ok.

%% @doc Notes the outcome of a load. A failing `init/1' is not reported: a caller may just have used
%% an invalid key, and no saved state is at risk.
-spec loaded(init | load, ok | {error | retry, term()}, quorate:id()) -> ok.
loaded(_, ok, Id) -> ok = tell(start, undefined, Id), tell(load, undefined, Id);
loaded(init, {error, {exception, _, _, _}}, _) -> ok;
loaded(_, {error, Reason}, Id) -> tell(load, quorate_reason:kind(Reason), Id);
loaded(_, {retry, _}, _) -> ok.

%% @doc Notes that a saved state has failed to load, even if the server then moves to other code.
-spec not_started(init | load, Reason :: term(), quorate:id()) -> ok.
not_started(init, _, _) -> ok;
not_started(load, {newer_state, Saved, Own}, Id) ->
    tell(start, quorate_reason:newer_state(Saved, Own), Id);
not_started(load, Reason, Id) -> tell(start, quorate_reason:kind(Reason), Id).

%% @doc Runs when the server begins to wait for a message. Checks the timers the `first' time, and
%% `again' only while some have failures. The reason of failures from before this process is
%% `earlier'.
-spec waits(first | again, #server{}) -> ok.
waits(When, #server{id = Id, data = #data{store = Store}, is_deleted = IsDeleted} = Server) ->
    case When of
        first -> horizon(Server);
        again -> ok
    end,
    case IsDeleted of
        true -> loaded(load, ok, Id);
        false -> ok
    end,
    case get(?TIMER) of
        undefined when When =:= again ->
            ok;
        Known ->
            Failures = quorate_timer_set:failures(quorate_server_value:timer_set(Store)),
            Reason = case Known of undefined -> earlier; _ -> Known end,
            case lists:max([0 | maps:values(Failures)]) of
                0 -> _ = erase(?TIMER), tell(timer, undefined, Id);
                Few when Few < ?FAILURES_MIN -> _ = put(?TIMER, Reason), tell(timer, undefined, Id);
                _ -> _ = put(?TIMER, Reason), tell(timer, Reason, Id)
            end
    end.

%% @doc Takes the decision about a call with a request id.
-spec request_found(term(), #server{}) -> ok.
request_found(Found, Server) ->
    case {Found, get({?MODULE, horizon})} of
        {{error, expired}, _} -> horizon(Server);
        {_, {told, <<_/binary>>}} -> horizon(Server);
        _ -> ok
    end.

%% @doc Reports a horizon of request ids that lies in the future (quorate_server_requests).
-spec horizon(#server{}) -> ok.
horizon(#server{id = Id, data = #data{requests = Requests}}) ->
    case quorate_server_requests:horizon(Requests) of
        0 -> ok;
        Horizon -> tell(horizon, ahead(Horizon - quorate_server_requests:time(now)), Id)
    end.

%% @doc Looks at the outbox after a change.
-spec outbox(Now :: integer(), quorate_outbox:outbox(), #server{}) -> ok.
outbox(Now, Outbox, #server{id = Id, module = Module}) ->
    Index = quorate_outbox:index(Outbox),
    Keys = [project | [Key || {_, Key} <- [quorate_outbox_index:last(held, Index),
                                           quorate_outbox_index:last(troubled, Index)]]],
    Find = fun(Key) -> quorate_outbox:find(Key, Outbox) end,
    ok = tell(late_message, late_message(Outbox, Module), Id),
    Problems = maps:from_list([Found || Key <- Keys, Found <- problem(Now, Key, Find(Key))]
                              ++ still_full(Outbox)),
    case is_map_key(held, Problems) andalso get({?MODULE, held}) =:= undefined of
        true -> warn_held(quorate_outbox:sum(held, Outbox), Id);
        false -> ok
    end,
    ok = case {quorate_outbox_index:last(replaced, Index), get(?REPLACED)} of
             {none, []} -> ok;
             {none, _} -> replaced(jobs, false, Id);
             {{Count, _}, _} -> replaced(jobs, Count >= ?REPLACED_MIN, Id)
         end,
    ok = tell(work, maps:get(work, Problems, undefined), Id),
    ok = tell(held, with_amount(maps:get(held, Problems, undefined), Outbox), Id),
    tell(projection, maps:get(projection, Problems, undefined), Id).

%% @doc Notes that the outbox can't be saved.
-spec outbox_refused(Reason :: term(), quorate:id()) -> ok.
outbox_refused(Reason, Id) ->
    tell(work, quorate_reason:kind({not_saved, Reason}), Id).

%% @doc Notes that the outbox has refused work, with its usage of the exceeded limit. That is normal
%% while it drains. But failed jobs and kept signals stay, so it is reported if they take half.
-spec outbox_full(quorate_outbox:outbox(), {count | bytes, Used :: non_neg_integer()},
                  quorate:id()) -> ok.
outbox_full(Outbox, {Unit, Used}, Id) ->
    case get(?FULL) =:= undefined andalso 2 * stuck(Unit, Outbox) >= Used of
        true ->
            Jobs = quorate_outbox:sum(failed, Outbox),
            Text = iolist_to_binary(io_lib:format("outbox full of ~b failed jobs and ~b untaken "
                                                  "signals", [Jobs, stuck(count, Outbox) - Jobs])),
            ok = log_full(Text, Id),
            _ = put(?FULL, {{quorate_outbox:usage(Outbox), stuck(count, Outbox)}, Text}),
            tell(work, Text, Id);
        false ->
            ok
    end.

%% @doc Notes that a timer has replaced unfinished work, for the `Count'th time in a row. `Options'
%% are those of the job, or for a task those of the server.
-spec timer_replaced(Timer :: term(), {job | task, Name :: term()}, pos_integer(),
                     quorate:id()) -> ok.
timer_replaced(Timer, {Kind, Name} = Work, Count, Id) ->
    case Count of
        ?REPLACED_MIN ->
            logger:warning("quorate: the timer ~0tP of server ~ts has replaced the unfinished ~ts "
                           "~0tP ~b times in a row, so that work may never finish; use a job "
                           "that has no if_exists, or a longer period",
                           [quorate_redact:term(Timer), 20, quorate_log:text(Id), Kind,
                            quorate_redact:term(Name), 20, Count]);
        _ ->
            ok
    end,
    case Kind =:= task andalso Count >= ?REPLACED_MIN of
        true -> replaced(Work, true, Id);
        false -> ok
    end.

%% @doc Notes the end of a task that a timer had replaced `Count' times. The outbox tells that of a
%% job.
-spec task_ended(Name :: term(), Count :: non_neg_integer(), quorate:id()) -> ok.
task_ended(Name, Count, Id) when Count >= ?REPLACED_MIN -> replaced({task, Name}, false, Id);
task_ended(_, _, _) -> ok.

%% @doc Notes which jobs have made no progress for an hour.
-spec jobs_hung(Names :: [term()], quorate:id()) -> ok.
jobs_hung([], Id) ->
    tell(hung_job, undefined, Id);
jobs_hung(Names, Id) ->
    case get({?MODULE, hung_job}) of
        {told, <<"job">>} ->
            ok;
        _ ->
            logger:warning("quorate: the jobs ~0tP of server ~ts have run for an hour without "
                           "saving a step; if they hang, interrupt them, and give them a timeout",
                           [quorate_redact:term(Names), 30, quorate_log:text(Id)]),
            tell(hung_job, <<"job">>, Id)
    end.

%% @doc Notes the jobs that seem to hang, each with the firings that were dropped for it.
-spec firings_dropped([{Name :: term(), pos_integer()}], #server{}) -> ok.
firings_dropped(Jobs, #server{id = Id, module = Module}) ->
    case {[Name || {Name, Count} <- Jobs, Count >= ?FAILURES_MIN,
                   not quorate_health_config:accepts(Module, timer)], get({?MODULE, dropped})} of
        {[], _} ->
            tell(dropped, undefined, Id);
        {_, {told, <<_/binary>>}} ->
            ok;
        {Names, _} ->
            logger:warning("quorate: server ~ts keeps dropping the firings of a timer, because the "
                           "jobs ~0tP neither end nor save a step; if they hang, interrupt them, "
                           "and give them a timeout",
                           [quorate_log:text(Id), quorate_redact:term(Names), 30]),
            tell(dropped, <<"a job hangs, and needs a timeout; its later runs are dropped">>,
                 Id)
    end.

%% Internals

late_message(Outbox, Module) ->
    case quorate_server_late_messages:find(Outbox) of
        {ok, Receiver} ->
            case quorate_health_config:accepts(Module, message) of
                true -> undefined;
                false -> <<"a message to \"", (short(Receiver))/binary, "\" waits">>
            end;
        none ->
            undefined
    end.

short(Receiver) -> binary_part(Receiver, 0, min(byte_size(Receiver), ?RECEIVER_MAX)).

ahead(Ms) when Ms > 0 -> <<(integer_to_binary(ceil(Ms / 60000)))/binary, " min ahead">>;
ahead(_) -> undefined.

log_full(Text, Id) ->
    Now = quorate_deadline:now_ms(),
    case get(?FULL_LOGGED) of
        At when is_integer(At), Now - At < ?LOG_MS ->
            ok;
        _ ->
            _ = put(?FULL_LOGGED, Now),
            logger:error("quorate: server ~ts refuses new work with busy, because it has an ~ts, "
                         "which stay until you act; list the jobs with jobs/2, and call "
                         "retry_jobs, fail_jobs or discard_jobs", [quorate_log:text(Id), Text])
    end.

%% The finding lasts until some work leaves, or is retried.
still_full(Outbox) ->
    case get(?FULL) of
        undefined ->
            [];
        {{Count, Stuck}, Text} ->
            case quorate_outbox:usage(Outbox) >= Count andalso stuck(count, Outbox) >= Stuck of
                true -> [{work, Text}];
                false -> _ = erase(?FULL), []
            end
    end.

stuck(count, Outbox) -> quorate_outbox:sum(failed, Outbox) + quorate_outbox:sum(signals, Outbox);
stuck(bytes, Outbox) -> lists:sum([stuck_bytes(Item) || {_, Item} <- quorate_outbox:items(Outbox)]).

stuck_bytes(#{at := failed} = Job) -> erlang:external_size(Job);
stuck_bytes(Item) -> iolist_size(maps:values(maps:get(signals, Item, #{}))).

replaced(Work, IsReplaced, Id) ->
    Others = lists:delete(Work, case get(?REPLACED) of undefined -> []; Known -> Known end),
    All = case IsReplaced of true -> [Work | Others]; false -> Others end,
    _ = put(?REPLACED, All),
    case lists:sort(All) of
        [] -> tell(replaced, undefined, Id);
        [jobs | _] -> tell(replaced, <<"job">>, Id);
        [{task, _} | _] -> tell(replaced, <<"task">>, Id)
    end.

with_amount(undefined, _) ->
    undefined;
with_amount(Kind, Outbox) ->
    case quorate_outbox:sum(held, Outbox) of
        Count when Count > 1 -> <<(integer_to_binary(Count))/binary, " jobs or messages">>;
        _ -> Kind
    end.

warn_held(Count, Id) ->
    logger:warning("quorate: server ~ts holds ~b jobs or messages of an earlier state, which may "
                   "have been carried out before; call release_work or discard_work",
                   [quorate_log:text(Id), Count]).

%% Returns the kind and the text of an item's finding, if it has one. `at' is the time of its next
%% attempt, or `held', or `queued' for a permit. `obstacle' is the limiter's reason why that wait
%% may not end. An item that keeps failing is reported after several failures, with a long pause
%% ahead, or if it is a projection that lags.
problem(_, Key, #{at := held}) ->
    [{held, kind(Key)}];
problem(_, _, #{at := failed}) ->
    []; % the members count these, by quorate_server_job_mark
problem(_, _, #{name := _, call := _} = Job) when not is_map_key(result, Job) ->
    []; % it waits for its namesake
problem(_, project, #{obstacle := Text}) ->
    [{projection, Text}];
problem(_, _, #{at := queued, obstacle := Text}) ->
    [{work, <<"job: ", Text/binary>>}];
problem(Now, Key, #{failures := Failures, since := Since, at := At, reason := Reason} = Item)
  when Failures >= ?FAILURES_MIN; is_integer(At), At - Now > ?LAG_MS;
       Key =:= project, Now - Since >= ?LAG_MS ->
    case {Key, Item} of
        {project, _} -> [{projection, Reason}];
        %% After a temporary error the trouble is the receiver's: an outage, a quarantine or a full
        %% outbox. So the finding names the receiver.
        {{send, Receiver, _}, #{is_postponed := true}} ->
            [{work, <<"message: ", Reason/binary, " at \"", (short(Receiver))/binary, "\"">>}];
        _ -> [{work, <<(kind(Key))/binary, ": ", Reason/binary>>}]
    end;
problem(_, _, _) ->
    [].

kind(project) -> <<"projection">>;
kind({job, _}) -> <<"job">>;
kind({send, _, _}) -> <<"message">>.

%% Reports a finding, or clears it if `Text' is `undefined', but only if that is a change. The first
%% success also clears what a crashed process of this ownership has reported.
tell(Kind, Text, Id) ->
    case put({?MODULE, Kind}, {told, Text}) of
        {told, Text} -> ok;
        _ when Text =:= undefined -> (quorate_host:findings()):clear(Id, Kind);
        _ -> (quorate_host:findings()):report(Id, Kind, Text)
    end.
