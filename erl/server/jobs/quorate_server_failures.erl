%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The jobs that give up, and those that stay as `failed' by the option `on_failure': reports
%% them, and carries out an operator's decision to retry, fail or discard them. A part of the
%% server's process.
-module(quorate_server_failures).

-include("../quorate_server_process.hrl").

-export([with_default/2, gave_up/4, log_dropped/3, change/3]).

-export_type([action/0, choice/0]).

-type action() :: retry | fail | discard.
%% A job as the operator has seen it, and for a retry its new call.
-type choice() :: {quorate_server_jobs:job(), {State :: atom(), Runs :: non_neg_integer()},
                   Call :: binary() | same}.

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
        true -> ok;
        false -> ok = (quorate_host:worker()):note_gave_up(Id, Job#{attempts => Attempts})
    end,
    quorate_server_telemetry:gave_up(Attempts, Job#{kept => IsKept}).

%% @doc Logs the failed jobs among items that are about to be dropped.
-spec log_dropped([{quorate_outbox:key(), quorate_outbox:item() | none}], Cause :: string(),
                  quorate:id()) -> ok.
log_dropped(Items, Cause, Id) ->
    case [quorate_etf:decode(Name) || {{job, Name}, #{at := failed}} <- Items] of
        [] -> ok;
        Names -> logger:warning("quorate: server ~ts drops the failed jobs ~0tP, which can't be "
                                "retried any more, because ~ts",
                                [quorate_log:text(Id), Names, 30, Cause])
    end.

%% @doc Changes the jobs that are still as the operator has seen them, and returns their count. So a
%% request that is repeated, or that two operators make at once, has its effect once.
-spec change(action(), [choice()], #server{}) -> {{ok, non_neg_integer()}, #server{}}.
change(Action, Choices, #server{id = Id} = Server) ->
    Now = quorate_server_table:now(),
    case [{Key, with_call(Call, find(Job, Server))}
          || {{Key, _} = Job, Seen, Call} <- Choices, is_as_seen(Seen, find(Job, Server))] of
        [] ->
            {{ok, 0}, Server};
        Jobs ->
            logger:info("quorate: server ~ts is to ~ts ~b jobs",
                        [quorate_log:text(Id), Action, length(Jobs)]),
            Change = fun(Outbox) ->
                lists:foldl(fun(Job, Before) -> change(Action, Now, Job, Before) end, Outbox, Jobs)
            end,
            {{ok, length(Jobs)}, quorate_server_outbox:change(Change, Server)}
    end.

%% Internals

find(Job, Server) -> quorate_server_outbox:find_job(Job, Server).

is_as_seen(_, none) -> false;
is_as_seen(Seen, Job) ->
    Seen =:= {quorate_server_job_states:state(Job), quorate_server_job_states:runs(Job)}.

with_call(same, Job) -> Job;
with_call(Call, Job) -> Job#{call := Call}.

%% A job that waits for something other than the time of its next attempt keeps waiting.
change(retry, Now, {Key, Job}, Outbox) ->
    case lists:member(quorate_server_job_states:state(Job), [failed, scheduled]) of
        true -> quorate_outbox:put(Key, quorate_server_job_states:move(retry, Now, Job), Outbox);
        false -> quorate_outbox:put(Key, Job, Outbox)
    end;
change(fail, Now, {Key, Job}, Outbox) ->
    Result = quorate_untrusted:encode({exit, last_error(Job)}),
    quorate_outbox:put(Key, quorate_server_job_states:move({abandon, Result}, Now, Job), Outbox);
change(discard, _, {Key, _}, Outbox) ->
    quorate_outbox:remove(Key, Outbox).

last_error(#{error := Error}) -> quorate_etf:decode(Error);
last_error(#{}) -> abandoned.
