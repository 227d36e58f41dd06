%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Steps in doubt: steps that have begun and were not saved, and so may have taken effect.
%%
%% Only the server's memory knows that a step has begun. The names go into the job's item, under
%% `open', with a write that happens anyway: that of another step, or of the run's end. A crash
%% loses them, so the next owner sets `interrupted' instead. quorate_server_job_states clears both.
%% A cancelled job has no item any more, so the outbox keeps its two fields under `canceled'.
-module(quorate_server_doubt).

-include("../quorate_server_process.hrl").
-include("quorate_server_run.hrl").

-export([add/3, note_end/2, note_lost/2, note_canceled/2, of_removed/3, describe/3]).

-define(FIELDS, [open, interrupted]).
%% Of the names of one job. Further steps stay unnamed, as after a crash.
-define(NAMES_MAX, 1000).
-define(BYTES_MAX, 16384).

-define(NAMED, "each step in doubt has begun and was not saved, so it may have taken effect").
-define(UNNAMED, "a run was interrupted, so the next step may have run").

%% In the server

%% @doc Adds steps to those in doubt. All jobs together use at most half of the room beside the
%% state, since a refused write would lose the end of their runs.
-spec add(Names :: [binary()], quorate_outbox:item(), #server{}) -> quorate_outbox:item().
add([], Job, _) ->
    Job;
add(Names, Job, #server{data = #data{store = Store}} = Server) ->
    #{work := Work} = quorate_server_outbox:get(Server),
    Known = maps:get(open, Job, []),
    Room = min(?BYTES_MAX - erlang:external_size(Known),
               quorate_server_value:room(Store) div (2 * map_size(Work))),
    New = lists:usort(Names) -- Known,
    case lists:sublist(fitting(New, Room), max(0, ?NAMES_MAX - length(Known))) of
        New -> Job#{open => Known ++ New};
        Some -> Job#{open => Known ++ Some, interrupted => true}
    end.

%% @doc Notes the unsaved steps of a run that has ended, or is about to be killed.
-spec note_end(Task :: pid(), #server{}) -> #server{}.
note_end(Task, Server) ->
    case quorate_server_tasks:find(Task, Server) of
        #run{job = {_, _} = Job} = Run ->
            note(Job, fun(Item) -> add(unsaved(Run), Item, Server) end, Server);
        _ ->
            Server
    end.

%% @doc Notes that nobody knows how far the last run of a job got.
-spec note_lost(quorate_server_jobs:job(), #server{}) -> #server{}.
note_lost(Job, Server) -> note(Job, fun(Item) -> Item#{interrupted => true} end, Server).

%% @doc Before a callback cancels or replaces the job with this name. Only a timeline reads the
%% record, in the version that lacks the job, so it replaces the records of earlier writes.
-spec note_canceled(Name :: term(), #server{}) -> #server{}.
note_canceled(Name, #server{options = #{history := History}} = Server) when History =/= false ->
    case quorate_server_outbox:find({job, quorate_untrusted:key(Name)}, Server) of
        #{number := Number} = Item ->
            Ended = case {quorate_server_tasks:find_named(Name, Server), Item} of
                        {#run{job = {_, Number}} = Run, _} -> add(unsaved(Run), Item, Server);
                        {_, #{at := running}} -> Item#{interrupted => true};
                        _ -> Item
                    end,
            put_canceled(Number, maps:with(?FIELDS, Ended), Server);
        none ->
            Server
    end;
note_canceled(_, Server) ->
    Server.

%% In a reader

%% @doc Returns a job with what was in doubt at its removal. `After' is the first outbox without it.
%% If writes may be missing in between, they may have saved any step.
-spec of_removed(quorate_outbox:item(), After :: quorate_outbox:outbox() | none,
                 MayLackWrites :: boolean()) -> quorate_outbox:item().
of_removed(#{number := Number} = Job, After, MayLackWrites) ->
    case {canceled(After), Job} of
        {#{Number := Fields}, _} ->
            maps:merge(maps:without(?FIELDS, Job), maps:with(?FIELDS, Fields));
        {_, #{result := _}} -> Job;
        _ when MayLackWrites -> maps:without(?FIELDS, Job);
        {_, #{at := running}} -> Job#{interrupted => true};
        _ -> Job
    end.

%% @doc Returns those of the keys `in_doubt', `next_step_in_doubt' and `warning' that apply.
-spec describe(JobId :: binary(), quorate_outbox:item(), fun((binary()) -> term())) -> map().
describe(JobId, Job, Decode) ->
    Steps = [#{name => Decode(Name),
               idempotency_key => quorate_server_in_job:idempotency_key(JobId, Name)}
             || <<Name/binary>> <- lists:sublist(maps:get(open, Job, []), ?NAMES_MAX),
                not is_saved(Name, Job)],
    case {Steps, is_map_key(interrupted, Job)} of
        {[], false} -> #{};
        {[], true} -> #{next_step_in_doubt => true, warning => <<?UNNAMED>>};
        {_, false} -> #{in_doubt => Steps, warning => <<?NAMED>>};
        {_, true} -> #{in_doubt => Steps, next_step_in_doubt => true,
                       warning => <<?NAMED, "; ", ?UNNAMED>>}
    end.

%% Internals

unsaved(#run{steps = Steps, abandoned = Abandoned}) ->
    maps:keys(Abandoned) ++ [Name || {Name, Opener} <- maps:to_list(Steps), is_pid(Opener)].

fitting([], _) ->
    [];
fitting([Name | Names], Room) ->
    case Room - erlang:external_size(Name) of
        Left when Left >= 0 -> [Name | fitting(Names, Left)];
        _ -> []
    end.

note({Key, _} = Job, Change, Server) ->
    case quorate_server_outbox:find_job(Job, Server) of
        none -> Server;
        Item -> quorate_server_outbox:note_item(Key, Change(Item), Server)
    end.

put_canceled(Number, Fields, #server{data = #data{store = Store}} = Server) ->
    Saved = maps:keys(canceled(quorate_server_value:saved_outbox(Store))),
    quorate_server_outbox:change(fun(Outbox) ->
        Outbox#{canceled => (maps:without(Saved, canceled(Outbox)))#{Number => Fields}}
    end, Server).

canceled(#{canceled := Jobs}) -> Jobs;
canceled(_) -> #{}.

%% A step that 0.9.0 has saved still has its name in `open'.
is_saved(Name, Job) ->
    is_map_key(Name, maps:get(steps, Job, #{}))
        orelse is_map_key(Name, maps:get(step_errors, Job, #{})).
