%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The jobs that give up, and those that stay as `failed' by the option `on_failure': reports
%% them, and carries out an operator's decision to retry, fail or discard them. A part of the
%% server's process.
-module(quorate_server_failures).

-include("../quorate_server_process.hrl").

-export([with_default/2, gave_up/4, note_saved_errors/4, saved_errors/2]).
-export([log_dropped/3, log_refused/4, change/4, was_changed_by/2]).

-export_type([action/0, correction/0, choice/0]).

-type action() :: retry | fail | discard.
%% What a retry changes besides the call: the encoded names of the steps and waits that run again,
%% and the options.
-type correction() :: #{forget => [binary()], job_options => quorate_server_job_options:changes()}.
%% A job as the operator has seen it, and for a retry its new call.
-type choice() :: {quorate_server_jobs:job(), {State :: atom(), Runs :: non_neg_integer()},
                   Call :: binary() | same}.

%% In the server's dictionary: the jobs that log_refused/4 has named, and until when.
-define(LOGGED, '$quorate_refused_jobs').
-define(LOG_MS, 60000).
%% A job keeps the ids of this many actions.
-define(ACTIONS_MAX, 16).

%% @doc Applies the server's option `on_failure' to the fields of a new job. Only `keep' is stored.
-spec with_default(quorate_server_job_options:fields(), #server{}) ->
          quorate_server_job_options:fields().
with_default(Fields, #server{options = Options}) ->
    case maps:get(on_failure, Fields, maps:get(on_failure, Options, handle_async)) of
        keep -> Fields#{on_failure => keep};
        handle_async -> maps:remove(on_failure, Fields)
    end.

%% @doc Counts and publishes the end of a job's last attempt. `Item' is the job after that.
-spec gave_up(quorate_outbox:key(), quorate_outbox:item(), Error :: term(), #server{}) -> ok.
gave_up({job, Name}, #{call := Call, attempts := Attempts, reason := Reason} = Item, Error,
        #server{id = Id}) ->
    ok = (quorate_host:stops()):count_failed(Id),
    Job = #{name => quorate_etf:decode(Name), id => quorate_outbox:job_id(Id, Item),
            function => quorate_job_text:function(quorate_job_text:call(Call)),
            reason => Reason, error => Error},
    IsKept = is_map_key(on_failure, Item),
    case IsKept of
        true ->
            ok;
        false ->
            Doubt = quorate_server_doubt:describe(map_get(id, Job), Item, fun quorate_etf:decode/1),
            Row = maps:merge(Doubt, Job#{attempts => Attempts}),
            ok = (quorate_host:worker()):note_gave_up(Id, Row)
    end,
    quorate_server_telemetry:gave_up(Attempts, Job#{kept => IsKept}).

%% @doc If a job gives up with the saved error of a step, logs that step, and notes it in `raised'.
-spec note_saved_errors(quorate_outbox:key(), quorate_outbox:item(), Error :: term(), #server{}) ->
          quorate_outbox:item().
note_saved_errors({job, Name}, Job, Error, #server{id = Id}) ->
    case saved_errors(Error, Job) of
        [] ->
            maps:remove(raised, Job);
        Steps ->
            Remedy = case Job of
                         #{on_failure := keep} -> "after the fix, give these names to retry_jobs";
                         #{} -> "if on_failure kept the job, retry_jobs could take these names"
                     end,
            logger:error("quorate: the job ~0tP of server ~ts has failed with the saved error of "
                         "the steps ~0tP, which each run raises again; ~ts in the option forget",
                         [quorate_redact:term(quorate_etf:decode(Name)), 20, quorate_log:text(Id),
                          quorate_redact:term(lists:map(fun quorate_etf:decode/1, Steps)), 30,
                          Remedy]),
            Job#{raised => Steps}
    end.

%% @doc Returns the steps whose saved error is the error of their job. The job has rescued the
%% others, and forgetting them would change its course. A reason that Elixir has turned into an
%% exception is recognized by its stack trace.
-spec saved_errors(Error :: term(), quorate_outbox:item()) -> [Name :: binary()].
saved_errors(Error, Job) ->
    Saved = [{Name, quorate_etf:decode(Bytes)}
             || {Name, Bytes} <- maps:to_list(maps:get(step_errors, Job, #{}))],
    {Reason, Frames} = case Error of
                           {Why, [{_, _, _, _} | _] = All} when length(All) > 0 ->
                               {Why, calls(All)};
                           _ ->
                               {Error, none}
                       end,
    Alike = [{Name, Its} || {Name, {Class, Its, Stack}} <- Saved,
                            {Class, Its} =:= {exit, Error}
                                orelse Frames =/= none andalso lists:prefix(Frames, calls(Stack))],
    case [Name || {Name, Its} <- Alike, Its =:= Reason] of
        [] -> [Name || {Name, _} <- Alike];
        Equal -> Equal
    end.

%% @doc Logs that `if_exists' drops a new job; for `keep' only beside a failed job, which never
%% makes way. Each job is named once a minute, so that a repeated call can't flood the log.
-spec log_refused(keep | error, Name :: term(), Existing :: quorate_outbox:item() | none,
                  quorate:id()) -> ok.
log_refused(IfExists, Name, #{at := At, number := Number}, Id)
  when At =:= failed; IfExists =:= error ->
    Now = quorate_deadline:now_ms(),
    {Logged, Until} = case get(?LOGGED) of
                          {_, End} = Recent when End > Now -> Recent;
                          _ -> {#{}, Now + ?LOG_MS}
                      end,
    _ = put(?LOGGED, {Logged#{Number => true}, Until}),
    case Logged of
        #{Number := _} -> ok;
        #{} when At =/= failed ->
            logger:warning("quorate: server ~ts drops each new job ~0tP, because an unfinished "
                           "job has that name, and if_exists has no caller to refuse; check "
                           "job_info/1 first, or use another name",
                           [quorate_log:text(Id), quorate_redact:term(Name), 20]);
        #{} -> logger:warning("quorate: server ~ts drops each new job ~0tP, because a failed job "
                              "has that name, and the new job may not replace it; call "
                              "retry_jobs, fail_jobs or discard_jobs",
                              [quorate_log:text(Id), quorate_redact:term(Name), 20])
    end;
log_refused(_, _, _, _) ->
    ok.

%% @doc Logs the held and the failed jobs among items that are about to be dropped.
-spec log_dropped([{quorate_outbox:key(), quorate_outbox:item() | none}], Cause :: string(),
                  quorate:id()) -> ok.
log_dropped(Items, Cause, Id) ->
    case [quorate_etf:decode(Name) || {{job, Name}, #{at := held}} <- Items] of
        [] -> ok;
        Held -> logger:warning("quorate: server ~ts drops the held jobs ~0tP, because ~ts; check "
                               "whether they had run before the restore or revert",
                               [quorate_log:text(Id), quorate_redact:term(Held), 30, Cause])
    end,
    case [quorate_etf:decode(Name) || {{job, Name}, #{at := failed}} <- Items] of
        [] -> ok;
        Names -> logger:warning("quorate: server ~ts drops the failed jobs ~0tP, which can't be "
                                "retried any more, because ~ts",
                                [quorate_log:text(Id), quorate_redact:term(Names), 30, Cause])
    end.

%% @doc Changes the jobs that are still as the operator has seen them, and returns their count. So a
%% request that is repeated, or that two operators make at once, has its effect once.
-spec change(action() | correction(), [choice()], Digest :: binary() | none, #server{}) ->
          {{ok, non_neg_integer()}, #server{}}.
change(Action, Choices, Digest, #server{id = Id} = Server) ->
    Now = quorate_server_table:now(),
    case [{Key, note_action(Digest, with_call(Call, find(Job, Server)))}
          || {{Key, _} = Job, Seen, Call} <- Choices, applies(Action, Seen, find(Job, Server)),
             not was_changed_by(Digest, find(Job, Server))] of
        [] ->
            {{ok, 0}, Server};
        Jobs ->
            logger:info("quorate: server ~ts is to ~ts ~b jobs",
                        [quorate_log:text(Id), verb(Action), length(Jobs)]),
            Change = fun(Outbox) ->
                lists:foldl(fun(Job, Before) -> decide(Action, Now, Job, Before) end, Outbox, Jobs)
            end,
            {{ok, length(Jobs)}, quorate_server_outbox:change(Change, keep_state(Action, Server))}
    end.

%% @doc `Digest' stands for the id of an action (quorate_server_job_cursor).
-spec was_changed_by(Digest :: binary() | none, quorate_outbox:item()) -> boolean().
was_changed_by(Digest, Job) -> lists:member(Digest, maps:get(corrected, Job, [])).

%% Internals

note_action(none, Job) -> Job;
note_action(Digest, Job) ->
    Job#{corrected => lists:sublist([Digest | maps:get(corrected, Job, [])], ?ACTIONS_MAX)}.

find(Job, Server) -> quorate_server_outbox:find_job(Job, Server).

calls(Stack) ->
    [Frame || {Module, _, _, _} = Frame <- Stack, Module =/= quorate_explore_hooks].

verb(#{}) -> correct;
verb(Action) -> Action.

%% As for a new job with these options: a server without a saved state never sleeps.
keep_state(#{job_options := #{on_failure := keep}}, Server) ->
    quorate_server_batch:keep_state(Server);
keep_state(#{job_options := #{limit := {_, _}}}, Server) -> quorate_server_batch:keep_state(Server);
keep_state(_, Server) -> Server.

applies(_, _, none) ->
    false;
applies(#{forget := Names} = Correction, Seen, Job) ->
    quorate_server_job_states:has_any(Names, Job)
        andalso applies(maps:remove(forget, Correction), Seen, Job);
%% A due job enters its limiter's queue without a write, so the operator can't have seen that.
applies(#{}, {scheduled, Runs}, #{at := queued} = Job) ->
    Runs =:= quorate_server_job_states:runs(Job);
applies(_, Seen, Job) ->
    Seen =:= {quorate_server_job_states:state(Job), quorate_server_job_states:runs(Job)}.

with_call(same, Job) -> Job;
with_call(Call, Job) -> Job#{call := Call}.

decide(#{} = Correction, Now, {Key, Job}, Outbox) ->
    quorate_outbox:put(Key, quorate_server_job_states:move({correct, Correction}, Now, Job),
                       Outbox);
%% A job that waits for something other than the time of its next attempt keeps waiting.
decide(retry, Now, {Key, Job}, Outbox) ->
    case lists:member(quorate_server_job_states:state(Job), [failed, scheduled]) of
        true -> quorate_outbox:put(Key, quorate_server_job_states:move(retry, Now, Job), Outbox);
        false -> quorate_outbox:put(Key, Job, Outbox)
    end;
decide(fail, Now, {Key, Job}, Outbox) ->
    Result = quorate_untrusted:encode({exit, last_error(Job)}),
    quorate_outbox:put(Key, quorate_server_job_states:move({abandon, Result}, Now, Job), Outbox);
decide(discard, _, {Key, _}, Outbox) ->
    quorate_outbox:remove(Key, Outbox).

last_error(#{error := Error}) -> quorate_etf:decode(Error);
last_error(#{}) -> abandoned.
