%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc One run of a job's function, as its own processes see it: which job it is, and its steps.
%% quorate_server_steps is the server's side.
-module(quorate_server_in_job).

-include("../quorate_server.hrl").

-export([enter/3, is_own/0, job/0, is_stopping/0, step/2]).
-export([format_error/2]).

-record(run, {job :: quorate_server:job(), id :: quorate:id(), server :: pid(), task :: pid()}).

-define(RUN, '$quorate_job').
-define(NAME_MAX, 1024).
%% A write is also refused for the change of a caller that shares it, and a result is costly.
-define(SAVES_MAX, 3).
-define(ANCESTORS_MAX, 16).

%% @doc Makes the calling process that of a run.
-spec enter(quorate_server:job(), quorate:id(), Server :: pid()) -> ok.
enter(Job, Id, Server) ->
    _ = put(?RUN, #run{job = Job, id = Id, server = Server, task = self()}),
    ok.

%% @doc Returns whether the calling process is that of a run itself.
-spec is_own() -> boolean().
is_own() -> get(?RUN) =/= undefined.

%% @doc See {@link quorate_server:job/0}.
-spec job() -> quorate_server:job() | undefined.
job() ->
    case find() of
        #run{job = Job} -> Job;
        undefined -> undefined
    end.

%% @doc See {@link quorate_server:is_stopping/0}.
-spec is_stopping() -> boolean().
is_stopping() ->
    case find() of
        #run{id = Id} -> quorate_server_worker:is_stopping(Id);
        undefined -> false
    end.

%% @doc See {@link quorate_server:step/2}.
-spec step(term(), fun(() -> Value) | fun((binary()) -> Value)) -> Value.
step(Name, Fun) when is_function(Fun, 0) ->
    step(Name, fun(_) -> Fun() end);
step(Name, Fun) when is_function(Fun, 1) ->
    Key = quorate_untrusted:key(Name),
    byte_size(Key) =< ?NAME_MAX orelse fail({badarg, step_name}),
    case find() of
        undefined ->
            fail(not_in_job);
        Run ->
            case ask({open, Key}, Run) of
                {ok, {saved, Value}} -> Value;
                {ok, new} -> execute(Name, Key, Fun, Run);
                {error, Why} -> fail(reason(Why, Name))
            end
    end;
step(_, _) ->
    fail({badarg, step_function}).

%% @doc Explains the errors of a step, for erl_error and Elixir's `ErlangError'.
-spec format_error(term(), erlang:stacktrace()) -> #{general => binary()}.
format_error(Reason, _) -> #{general => list_to_binary(explain(Reason))}.

%% Internals: finding the run

find() ->
    case get(?RUN) of
        undefined -> find(self(), ?ANCESTORS_MAX);
        Run -> Run
    end.

%% A Task has its owner in `$callers'; any other process belongs to its parent. The search ends at a
%% server and its tasks, since they also have their callers there, which may be other jobs.
find(Pid, Left) when is_pid(Pid), node(Pid) =:= node(), Left > 0 ->
    case process_info(Pid, [dictionary, parent]) of
        [{dictionary, Dictionary}, {parent, Parent}] ->
            case maps:from_list(Dictionary) of
                #{?RUN := Run} -> Run;
                #{?IDENTITY := _} -> undefined;
                #{'$callers' := [Caller | _]} -> find(Caller, Left - 1);
                #{} -> find(Parent, Left - 1)
            end;
        undefined ->
            undefined
    end;
find(_, _) ->
    undefined.

%% Internals: steps

execute(Name, Key, Fun, #run{job = #{id := Id}, server = Server, task = Task} = Run) ->
    try
        Value = Fun(binary:encode_hex(erlang:md5([Id, Key]))),
        erlang:external_size(Value) =< quorate_server_outbox:size_max()
            orelse fail({step_too_large, Name}),
        case save({save, Key, quorate_untrusted:encode(Value)}, Run, ?SAVES_MAX) of
            {ok, ok} -> Value;
            {error, Why} -> fail(reason(Why, Name))
        end
    catch
        Class:Reason:Stack ->
            Server ! {?OUTBOX, {step, Task, none, {abandon, Key}}},
            erlang:raise(Class, Reason, Stack)
    end.

save(Request, Run, Left) ->
    case ask(Request, Run) of
        {error, {not_saved, _}} when Left > 1 -> save(Request, Run, Left - 1);
        Answer -> Answer
    end.

%% There is no timeout: the server answers, or exits if it can't write.
ask(Request, #run{server = Server, task = Task}) ->
    Ref = monitor(process, Server),
    Server ! {?OUTBOX, {step, Task, {self(), Ref}, Request}},
    receive
        {Ref, Answer} -> true = demonitor(Ref, [flush]), Answer;
        {'DOWN', Ref, process, _, _} -> {error, run_ended}
    end.

reason({not_saved, Why}, Name) -> {step_not_saved, Name, Why};
reason(run_ended, _) -> not_in_job;
reason(Why, Name) -> {Why, Name}.

-spec fail(term()) -> no_return().
fail(Reason) -> erlang:error(Reason, none, [{error_info, #{module => ?MODULE}}]).

explain(not_in_job) ->
    "step/2 works only in a job and in its tasks, and only until that run of the job ends";
explain({badarg, step_name}) ->
    "the name of a step has at most 1 KiB; use an id or a number in it, and not the input";
explain({badarg, step_function}) ->
    "step/2 takes a name, and a function that gets no argument or the idempotency key";
explain({repeated_step, _}) ->
    "this run already has a step with this name; in a loop, add the index to the name";
explain({step_too_large, _}) ->
    "the result doesn't fit into the 16 MiB of the server's outbox; store it elsewhere, and "
    "return its address";
explain({outbox_full, _}) ->
    "the steps, jobs and messages of this server fill the 16 MiB of its outbox; "
    "quorate_server:work/1 lists the work that has to end first";
explain({too_many_steps, _}) ->
    "a job has at most 10,000 steps; continue in a new job";
explain({step_not_saved, _, unsupported}) ->
    "steps need cluster version 6; finish the upgrade";
explain({step_not_saved, _, _}) ->
    "the server can't save its state, and has logged why".
