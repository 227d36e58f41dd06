%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the sandbox option `job_status' in line with the stored outbox. By that mark the
%% members count and list the servers with failed or failing jobs, without reading any state
%% (docs/internals/outbox.md#failed-jobs). A part of quorate_server_writer.
%%
%% The mark `failed' is set before the write that has a failed job, and cleared after the write that
%% has none, so that no crash can hide such a job. The mark has the owner's epoch, since members
%% must refuse that of a former owner.
-module(quorate_server_job_mark).

-export([of_options/1, before_write/4, follow/3]).

-export_type([mark/0]).

%% `unknown': the outcome of the last change is.
-type mark() :: none | failing | failed | unknown.
-type owner() :: {quorate:id(), quorate:epoch()}.

-define(FOLLOW_MS, 2000).

-spec of_options(map()) -> mark().
of_options(#{job_status := {Mark, _}}) -> Mark;
of_options(#{}) -> none.

%% @doc Takes the counts of the outbox that is about to be written.
-spec before_write(Counts :: map(), mark(), owner(), Timeout :: pos_integer()) ->
          {ok, mark()} | {error, term()}.
before_write(#{failed := _}, Mark, Owner, Timeout) when Mark =/= failed ->
    case set(failed, Owner, Timeout) of
        ok -> {ok, failed};
        {error, Reason} -> {error, Reason}
    end;
before_write(_, Mark, _, _) ->
    {ok, Mark}.

%% @doc Takes the counts of the stored outbox. After a failure the next write or start tries again.
%% Below cluster version 7 there are no marks, and listings read all servers.
-spec follow(Counts :: map(), mark(), owner()) -> mark().
follow(Counts, Mark, Owner) ->
    case wanted(Counts) of
        Mark ->
            Mark;
        Wanted ->
            case set(Wanted, Owner, ?FOLLOW_MS) of
                ok -> Wanted;
                {error, unsupported} when Wanted =/= failed -> Wanted;
                {error, _} -> unknown
            end
    end.

%% Internals

wanted(#{failed := _}) -> failed;
wanted(#{failing := _}) -> failing;
wanted(#{}) -> none.

set(Mark, {Id, Epoch}, Timeout) ->
    case quorate_client:repeatable(quorate, change_sandbox, [Id, #{job_status => {Mark, Epoch}}],
                                   Timeout) of
        {error, {badarg, {unknown_option, job_status}}} -> {error, unsupported};
        Answer -> Answer
    end.
