%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says to which run a kept event belongs, and when that run is over. A run is one execution of
%% the function of a task or a job. Except for keep/1, a part of the server's process.
%%
%% A run outlasts its task: callbacks may read its events until its result is saved, and subscribers
%% should have the view with that result before they drop the events. The store
%% (quorate_server_kept) learns of a run only by its first event, so other tasks cost it nothing.
-module(quorate_server_runs).

-include("../quorate_server_process.hrl").

-export([start/4, finished/1, close_saved/1, keep/1, read/1]).

%% `phase' is shared with the task's processes, which may outlive the run.
-record(run, {about :: quorate_server_kept:run(),
              job :: {quorate_outbox:key(), quorate_outbox:serial()} | none,
              phase :: atomics:atomics_ref()}).

-define(UNUSED, 0).
-define(USED, 1).
-define(CLOSED, 2).
%% In a server's dictionary, by name: the runs with a task, and those whose task has ended.
-define(RUNNING, '$quorate_running_runs').
-define(FINISHED, '$quorate_finished_runs').
%% In a task's dictionary.
-define(RUN, '$quorate_run').
%% How many parents of a process are searched for the task.
-define(DEPTH, 8).

%% @doc Ends the earlier run with this name. Returns the function for the task of the new run.
-spec start(Name :: term(), fun(() -> Value), quorate_server_callback:context(), #server{}) ->
          fun(() -> Value).
start(Name, Fun, Meta, #server{id = Id, epoch = Epoch}) ->
    ok = close(Name),
    Number = erlang:unique_integer([monotonic, positive]),
    Run = #run{about = #{id => Id, epoch => Epoch, server => self(), name => Name,
                         number => Number, began => Number},
               job = maps:get(job, Meta, none), phase = atomics:new(1, [])},
    ok = put_runs(?RUNNING, (runs(?RUNNING))#{Name => Run}),
    fun() -> _ = put(?RUN, Run), Fun() end.

%% @doc Notes that the task of a run has returned, or was killed.
-spec finished(Name :: term()) -> ok.
finished(Name) ->
    {#run{phase = Phase} = Run, Others} = maps:take(Name, runs(?RUNNING)),
    ok = put_runs(?RUNNING, Others),
    case atomics:compare_exchange(Phase, 1, ?UNUSED, ?CLOSED) of
        ok -> ok;
        ?USED -> put_runs(?FINISHED, (runs(?FINISHED))#{Name => Run})
    end.

%% @doc Between two batches: ends the finished runs, except those whose job is still in the outbox.
-spec close_saved(#server{}) -> ok.
close_saved(#server{data = #data{store = Store}}) ->
    Outbox = quorate_server_value:outbox(Store),
    maps:foreach(fun(Name, #run{job = Job}) -> has_job(Job, Outbox) orelse close(Name) end,
                 runs(?FINISHED)).

%% @doc See {@link quorate_server:publish/2}.
-spec keep(Event :: term()) -> ok | {error, {badarg, not_in_task}}.
keep(Event) ->
    case current() of
        #run{about = About, phase = Phase} ->
            _ = atomics:compare_exchange(Phase, 1, ?UNUSED, ?USED),
            quorate_server_kept:keep(About, quorate_untrusted:encode(Event),
                                     fun() -> atomics:get(Phase, 1) =:= ?USED end);
        none ->
            {error, {badarg, not_in_task}}
    end.

%% @doc See {@link quorate_server:kept_events/1}.
-spec read(Name :: term()) -> {ok | gap, [term()]} | {error, {badarg, not_in_callback}}.
read(Name) ->
    case {quorate_server_nested:is_server(), runs(?RUNNING), runs(?FINISHED)} of
        {false, _, _} -> {error, {badarg, not_in_callback}};
        {true, #{Name := Run}, _} -> events(Run);
        {true, _, #{Name := Run}} -> events(Run);
        {true, _, _} -> {ok, []}
    end.

%% Internals

runs(Key) ->
    case get(Key) of
        undefined -> #{};
        Runs -> Runs
    end.

put_runs(Key, Runs) when map_size(Runs) =:= 0 -> _ = erase(Key), ok;
put_runs(Key, Runs) -> _ = put(Key, Runs), ok.

has_job(none, _) ->
    false;
has_job(_, none) ->
    false;
has_job({Key, Number}, Outbox) ->
    case quorate_outbox:find(Key, Outbox) of
        #{number := Number} -> true;
        _ -> false
    end.

close(Name) ->
    case maps:take(Name, runs(?FINISHED)) of
        {#run{about = About, phase = Phase}, Others} ->
            ok = atomics:put(Phase, 1, ?CLOSED),
            ok = quorate_server_kept:close(About),
            put_runs(?FINISHED, Others);
        error ->
            ok
    end.

events(#run{about = About}) ->
    {Status, Log} = quorate_server_kept:read(About),
    {Status, quorate_server_replay:events(Log)}.

%% The `$callers' of a callback may have a task that has called the server. It has no run, though.
current() ->
    case {get(?RUN), quorate_server_nested:is_server()} of
        {undefined, true} -> none;
        {undefined, false} -> inherited(callers() ++ parents(self(), ?DEPTH));
        {Run, _} -> Run
    end.

callers() ->
    case get('$callers') of
        Callers when is_list(Callers) -> Callers;
        _ -> []
    end.

parents(Pid, Depth) when Depth > 0, node(Pid) =:= node() ->
    case process_info(Pid, parent) of
        {parent, Parent} when is_pid(Parent) -> [Parent | parents(Parent, Depth - 1)];
        _ -> []
    end;
parents(_, _) ->
    [].

%% A server ends the search: the processes beyond it have only called it.
inherited([Pid | Rest]) when is_pid(Pid), node(Pid) =:= node() ->
    Dictionary = case process_info(Pid, dictionary) of
                     {dictionary, Entries} -> Entries;
                     undefined -> []
                 end,
    case {lists:keyfind(?RUN, 1, Dictionary), quorate_server_nested:is_server(Dictionary)} of
        {{_, Run}, _} -> Run;
        {false, true} -> none;
        {false, false} -> inherited(Rest)
    end;
inherited([_ | Rest]) ->
    inherited(Rest);
inherited([]) ->
    none.
