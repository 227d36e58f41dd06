%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The steps of jobs: results that are saved by name in the job's item, under `steps'. A part
%% of the server's process; quorate_server_in_job is the job's side.
%%
%% A run opens a step, executes it unless it is saved, and has its result saved. Only the current
%% run of a job may do that, and a run begins after a write of its own. So each run finds all steps
%% that were saved before it began, and no saved result is ever replaced.
-module(quorate_server_steps).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([handle/4, save_waiting/1]).

-type request() :: {open | abandon, Name :: binary()} | {save, Name :: binary(), binary()}.

-define(STEPS_MAX, 10000).
-define(SMALL_RESULT, 1024).

%% @doc Handles a request of a process of the run `Task'.
-spec handle(Task :: pid(), gen_server:from() | none, request(), #server{}) -> #server{}.
handle(Task, From, Request, Server) ->
    case {find(Task, Server), Request} of
        {none, {abandon, _}} -> Server;
        {none, _} -> reply(From, {error, run_ended}, Server);
        {_, {abandon, Name}} -> change_names(Task, fun(All) -> maps:remove(Name, All) end, Server);
        {Job, {open, Name}} -> open(Name, From, Task, Job, Server);
        {Job, {save, Name, Result}} -> save(Name, Result, From, Task, Job, Server)
    end.

%% @doc Adds the results that are in the mailbox to the batch, before a stop ends their runs.
-spec save_waiting(#server{}) -> #server{}.
save_waiting(Server) ->
    receive
        {?OUTBOX, {step, Task, From, {save, _, _} = Request}} ->
            save_waiting(handle(Task, From, Request, Server))
    after 0 ->
        Server
    end.

%% Internals

find(Task, #server{tasks = Tasks} = Server) ->
    case Tasks of
        #{Task := #task{meta = #{job := {Key, Number}}}} ->
            case quorate_server_outbox:find(Key, Server) of
                #{number := Number} = Item -> {Key, Item};
                _ -> none
            end;
        #{} ->
            none
    end.

open(Name, From, Task, {_, Item} = Job, #server{tasks = Tasks} = Server) ->
    #task{steps = Names} = map_get(Task, Tasks),
    Steps = maps:get(steps, Item, #{}),
    case {is_taken(maps:get(Name, Names, none)), Steps} of
        {true, _} ->
            reply(From, {error, repeated_step}, Server);
        {false, #{Name := Bytes}} ->
            Value = quorate_server_loader:update(quorate_etf:decode(Bytes), Server),
            reply(From, {ok, {saved, Value}}, put_name(Task, Name, done, Server));
        {false, #{}} when map_size(Steps) >= ?STEPS_MAX; map_size(Names) >= ?STEPS_MAX ->
            reply(From, {error, too_many_steps}, Server);
        {false, #{}} ->
            case used(Server) < quorate_server_outbox:size_max() of
                true -> open_new(Name, From, Task, Job, Server);
                false -> reply(From, {error, outbox_full}, Server)
            end
    end.

open_new(Name, {Pid, _} = From, Task, Job, Server) ->
    case allow_steps(Job, Server) of
        {ok, Allowed} -> reply(From, {ok, new}, put_name(Task, Name, Pid, Allowed));
        {{error, Reason}, Refused} -> reply(From, {error, {not_saved, Reason}}, Refused)
    end.

%% A step whose process was killed, as after the timeout of a Task, may be tried again.
is_taken(none) -> false;
is_taken(done) -> true;
is_taken(Pid) -> is_process_alive(Pid).

%% An item with steps needs the sandbox option `job_options', which members of earlier releases
%% refuse. That has to show before the step is executed, and must not fail the open batch.
allow_steps({_, #{steps := _}}, Server) ->
    {ok, Server};
allow_steps({Key, _}, #server{data = #data{store = Store}} = Before) ->
    case quorate_server_value:has_job_options(Store) of
        true ->
            {ok, Before};
        false ->
            {_, Server} = quorate_server_actions:commit(Before),
            quorate_server_actions:commit(change(Key, fun(Job) -> Job#{steps => #{}} end, Server))
    end.

%% Progress makes this attempt the first one again.
save(Name, Result, From, Task, {Key, Item}, #server{tasks = Tasks} = Server) ->
    {Max, Error} = limit(Result),
    case used(Server) + byte_size(Name) + byte_size(Result) =< Max of
        true ->
            ok = quorate_server_callback:note_progress((map_get(Task, Tasks))#task.meta),
            Steps = (maps:get(steps, Item, #{}))#{Name => Result},
            Put = fun(Job) -> Job#{steps => Steps, attempts := 1, failures := 0} end,
            quorate_server_batch:answer({From, wrapped}, {ok, ok},
                                        change(Key, Put, put_name(Task, Name, done, Server)));
        false ->
            reply(From, {error, Error}, Server)
    end.

%% The outbox may have filled while the step ran, and its result is paid for. So a small one may use
%% twice the limit, as the callbacks that drain the outbox do.
limit(Result) when byte_size(Result) =< ?SMALL_RESULT ->
    {2 * quorate_server_outbox:size_max(), outbox_full};
limit(_) ->
    {quorate_server_outbox:size_max(), step_too_large}.

used(Server) -> element(2, quorate_outbox:usage(quorate_server_outbox:get(Server))).

change(Key, Change, Server) ->
    case quorate_server_outbox:find(Key, Server) of
        none -> Server;
        Job -> quorate_server_outbox:change(fun(O) -> quorate_outbox:put(Key, Change(Job), O) end,
                                            Server)
    end.

put_name(Task, Name, Value, Server) ->
    change_names(Task, fun(Names) -> Names#{Name => Value} end, Server).

change_names(Task, Change, #server{tasks = Tasks} = Server) ->
    #task{steps = Names} = Run = map_get(Task, Tasks),
    Server#server{tasks = Tasks#{Task := Run#task{steps = Change(Names)}}}.

reply(From, Answer, Server) ->
    ok = quorate_server_batch:send({From, wrapped}, Answer),
    Server.
