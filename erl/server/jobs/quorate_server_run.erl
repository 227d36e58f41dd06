%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A run: one execution of the function of a task or a job. This module finds the run to which
%% a process belongs, and has what the server and the run's processes share: whether the run has
%% kept events, and whether it has saved a step.
%%
%% A run with kept events outlasts its task: callbacks may read the events until the result is
%% saved, and subscribers should have the view with that result before they drop the events. The
%% store (quorate_server_kept) learns of a run only by its first event, so other runs cost nothing.
-module(quorate_server_run).

-include("../quorate_server.hrl").
-include("quorate_server_run.hrl").

-export([new/3, clock/0, open/1, task_ended/1, close/1, read/1]).
-export([enter/1, own/0, find/0, server_id/0, keep/1, leave_gap/0, in_step/2]).
-export([note_progress/1, describe_attempt/1]).

-export_type([run/0]).

-type run() :: #run{}.

%% The flags of a run, and the values of the first.
-define(EVENTS, 1).
-define(PROGRESS, 2).
-define(UNUSED, 0).
-define(USED, 1).
-define(CLOSED, 2).
%% In a server's dictionary, where its callbacks can reach them: the open runs by name.
-define(OPEN, '$quorate_runs').
%% In a task's dictionary.
-define(RUN, '$quorate_run').
%% In the dictionary of a process that executes a step: the run, with `in_steps'.
-define(STEP, '$quorate_step').
-define(SEARCH_MAX, 64). % processes

%% In the server

-spec new(quorate:id(), quorate:epoch(), Name :: term()) -> run().
new(Id, Epoch, Name) ->
    #run{id = Id, epoch = Epoch, server = self(), name = Name, flags = atomics:new(2, []),
         number = erlang:unique_integer([monotonic, positive]), progress_at = clock()}.

%% @doc Returns a monotonic time in ms, which a test can advance.
-spec clock() -> integer().
clock() -> quorate_deadline:now_ms() + quorate_server_table:offset().

%% @doc Lets callbacks read the events of a run. An earlier run with its name must be closed.
-spec open(run()) -> ok.
open(#run{name = Name} = Run) -> put_open((open_runs())#{Name => Run}).

%% @doc Closes a run whose task has returned or was killed, unless it has kept events.
-spec task_ended(run()) -> closed | has_events.
task_ended(#run{name = Name, flags = Flags}) ->
    case atomics:compare_exchange(Flags, ?EVENTS, ?UNUSED, ?CLOSED) of
        ok -> ok = put_open(maps:remove(Name, open_runs())), closed;
        ?USED -> has_events
    end.

%% @doc Closes a run that has kept events.
-spec close(run()) -> ok.
close(#run{name = Name, flags = Flags} = Run) ->
    ok = atomics:put(Flags, ?EVENTS, ?CLOSED),
    ok = (quorate_host:kept()):close(log(Run)),
    put_open(maps:remove(Name, open_runs())).

%% @doc See {@link quorate_server:kept_events/1}.
-spec read(Name :: term()) -> {ok | gap, [term()]} | {error, {badarg, not_in_callback}}.
read(Name) ->
    case {quorate_server_nested:is_server(), open_runs()} of
        {false, _} ->
            {error, {badarg, not_in_callback}};
        {true, #{Name := Run}} ->
            {Status, Log} = (quorate_host:kept()):read(log(Run)),
            {Status, quorate_server_replay:events(Log)};
        {true, _} ->
            {ok, []}
    end.

%% In the processes of a run

%% @doc Makes the calling process the task of a run.
-spec enter(run()) -> ok.
enter(Run) ->
    _ = put(?RUN, Run#run{task = self()}),
    ok.

%% @doc Returns the run whose task is the calling process.
-spec own() -> run() | undefined.
own() -> get(?RUN).

%% @doc Returns the run to which the calling process belongs: as its task, or through the processes
%% for which it works (`$callers', which an Elixir Task has), or else through its parent.
-spec find() -> run() | undefined.
find() ->
    case {get(?STEP), own()} of
        {undefined, undefined} -> search([self()], []);
        {undefined, Run} -> Run;
        {Run, _} -> Run
    end.

%% @doc In the function of a step: returns the id of the job's server.
-spec server_id() -> quorate:id().
server_id() -> (get(?STEP))#run.id.

%% @doc See {@link quorate_server:publish/2}.
-spec keep(Event :: term()) -> ok | {error, {badarg, not_in_task}}.
keep(Event) -> append(quorate_untrusted:encode(Event)).

%% @doc Tells the readers of the run's events that those of a saved step are missing here.
-spec leave_gap() -> ok.
leave_gap() ->
    _ = append(skipped),
    ok.

%% @doc Calls the function of a step. Also returns whether it has kept events, in this process or in
%% the processes below it.
-spec in_step(run(), fun(() -> Value)) -> {Value, HasEvents :: boolean()}.
in_step(#run{in_steps = Outer} = Run, Fun) ->
    Flag = atomics:new(1, []),
    Before = put(?STEP, Run#run{in_steps = [Flag | Outer]}),
    try Fun() of
        Value -> {Value, atomics:get(Flag, 1) =:= ?USED}
    after
        case Before of
            undefined -> erase(?STEP);
            _ -> put(?STEP, Before)
        end
    end.

%% In both

%% @doc Notes that a job has saved a step, which makes this attempt the first one again.
-spec note_progress(run()) -> ok.
note_progress(#run{flags = Flags}) -> atomics:put(Flags, ?PROGRESS, 1).

%% @doc For the log of a job's failure: which attempt has failed, and what follows.
-spec describe_attempt(run()) -> {Attempt :: unicode:chardata(), Next :: string()}.
describe_attempt(#run{about = #{attempt := Counted}, max_attempts = Max, flags = Flags} = Run) ->
    Attempt = case atomics:get(Flags, ?PROGRESS) of 0 -> Counted; 1 -> 1 end,
    {io_lib:format("attempt ~b of ~b", [Attempt, max(Attempt, Max)]),
     case Attempt < Max of
         true -> "it is repeated after a pause";
         false when Run#run.is_kept -> "that was its last attempt, and it is kept for retry_jobs";
         false -> "that was its last attempt, and handle_async/3 gets the error"
     end}.

%% Internals

append(Event) ->
    case find() of
        #run{flags = Flags, in_steps = Steps} = Run ->
            lists:foreach(fun(Flag) -> ok = atomics:put(Flag, 1, ?USED) end, Steps),
            _ = atomics:compare_exchange(Flags, ?EVENTS, ?UNUSED, ?USED),
            (quorate_host:kept()):keep(log(Run), Event,
                                       fun() -> atomics:get(Flags, ?EVENTS) =:= ?USED end);
        undefined ->
            {error, {badarg, not_in_task}}
    end.

open_runs() ->
    case get(?OPEN) of
        undefined -> #{};
        Runs -> Runs
    end.

put_open(Runs) when map_size(Runs) =:= 0 -> _ = erase(?OPEN), ok;
put_open(Runs) -> _ = put(?OPEN, Runs), ok.

log(#run{id = Id, epoch = Epoch, server = Server, name = Name, number = Number}) ->
    #{id => Id, epoch => Epoch, server => Server, name => Name, number => Number, began => Number}.

%% Searches depth first. A server or its projection ends the search, because the processes beyond
%% it have only called it, and may be other jobs.
search([Pid | Rest], Seen) when length(Seen) < ?SEARCH_MAX ->
    case look_at(Pid, Seen) of
        {#{?STEP := Run}, _} -> Run;
        {#{?RUN := Run}, _} -> Run;
        {#{?IDENTITY := _}, _} -> undefined;
        {#{'$callers' := Callers}, Parent} when length(Callers) > 0 ->
            search(Callers ++ [Parent | Rest], [Pid | Seen]);
        {#{}, Parent} -> search([Parent | Rest], [Pid | Seen]);
        none -> search(Rest, Seen)
    end;
search(_, _) ->
    undefined.

look_at(Pid, Seen) ->
    case is_pid(Pid) andalso node(Pid) =:= node() andalso not lists:member(Pid, Seen) of
        true -> dictionary_and_parent(process_info(Pid, [dictionary, parent]));
        false -> none
    end.

dictionary_and_parent([{_, Dictionary}, {_, Parent}]) -> {maps:from_list(Dictionary), Parent};
dictionary_and_parent(undefined) -> none.
