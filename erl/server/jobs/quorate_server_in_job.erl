%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What runs in the processes of a job: the call of its function, and `job/0', `state/0',
%% `step/3', `snooze/1' and `is_stopping/0'. quorate_server_steps is the server's side of a step.
%%
%% Stored errors of steps name this module, which explains them.
-module(quorate_server_in_job).

-include("../quorate_server.hrl").
-include("quorate_server_run.hrl").

-export([attempt/2, is_own/0, job/0, state/0, is_stopping/0, snooze/1, step/3]).
-export([in_ecto_step/1, idempotency_key/2, ask/2, format_error/2]).

%% How often the write of a step is tried. A refusal may be due to another change in the same batch,
%% and giving up would execute the step again.
-define(SAVES_MAX, 3).
-define(LOOK_MS, 20).
-define(IN_ECTO_STEP, '$quorate_in_ecto_step').

%% @doc Calls the function of a job, in the task of its run.
-spec attempt({module(), atom(), [term()]}, timeout()) -> term().
attempt({Module, Function, Args}, Timeout) ->
    ok = watch(quorate_explore_hooks:timeout(Timeout)),
    try apply(Module, Function, Args)
    catch throw:{?SNOOZE, _} = Snooze -> Snooze
    end.

%% @doc Returns whether the calling process is the task of a job itself.
-spec is_own() -> boolean().
is_own() ->
    case quorate_server_run:own() of
        #run{job = {_, _}} -> true;
        _ -> false
    end.

%% @doc See {@link quorate_server:job/0}.
-spec job() -> quorate_server:job() | undefined.
job() ->
    case quorate_server_run:find() of
        #run{about = About} -> About;
        undefined -> undefined
    end.

%% @doc See {@link quorate_server:state/0}.
-spec state() -> term().
state() ->
    case quorate_server_run:find() of
        #run{job = {_, _}, id = Id} = Run ->
            ok = quorate_explore_hooks:pass(Id, reads_state),
            case after_write(state, Run, ?SAVES_MAX) of
                {ok, State} -> State;
                {error, run_ended} -> fail(not_in_job);
                {error, Why} -> fail({no_state, Why})
            end;
        _ ->
            fail(not_in_job)
    end.

%% @doc See {@link quorate_server:is_stopping/0}.
-spec is_stopping() -> boolean().
is_stopping() ->
    case quorate_server_run:find() of
        #run{job = {_, _}, id = Id} -> (quorate_host:stops()):is_stopping(Id);
        _ -> false
    end.

%% @doc See {@link quorate_server:snooze/1}.
-spec snooze(integer()) -> no_return().
snooze(Ms) when is_integer(Ms), Ms < 1 bsl 32 ->
    is_own() orelse error(not_in_job),
    throw({?SNOOZE, max(0, Ms)});
snooze(Ms) ->
    error({badarg, {snooze, Ms}}).

%% @doc See {@link quorate_server:step/3}.
-spec step(term(), fun(() -> Value) | fun((binary()) -> Value), Options :: term()) -> Value.
step(Name, Fun, Options) when is_function(Fun, 0) ->
    step(Name, fun(_) -> Fun() end, Options);
step(Name, Fun, Options) when is_function(Fun, 1) ->
    SavesError = saves_error(Options),
    Key = quorate_untrusted:key(Name),
    byte_size(Key) =< quorate_outbox:name_max() orelse fail({badarg, step_name}),
    case quorate_server_run:find() of
        #run{job = {_, _}} = Run ->
            case ask({open, Key}, Run) of
                {ok, new} -> return(execute(Name, Key, Fun, SavesError, Run));
                {ok, {Saved, false}} -> return(Saved);
                {ok, {Saved, true}} -> ok = quorate_server_run:leave_gap(), return(Saved);
                {error, Why} -> fail(reason(Why, Name))
            end;
        _ ->
            fail(not_in_job)
    end;
step(_, _, _) ->
    fail({badarg, step_function}).

%% @doc Calls the function of a `Quorate.Ecto.step/4', in which no other step may be executed.
-spec in_ecto_step(fun(() -> Value)) -> Value.
in_ecto_step(Fun) ->
    undefined = put(?IN_ECTO_STEP, true),
    try Fun()
    after erase(?IN_ECTO_STEP)
    end.

%% @doc See {@link quorate_server:idempotency_key/2}.
-spec idempotency_key(JobId :: binary(), EncodedStep :: binary()) -> binary().
idempotency_key(Id, Key) -> binary:encode_hex(erlang:md5([Id, Key])).

%% @doc Sends a request about a step or a wait. There is no timeout: the server answers, or exits if
%% it can't write.
-spec ask(quorate_server_steps:request(), quorate_server_run:run()) -> {ok | error, term()}.
ask(Request, #run{id = Id, server = Server, task = Task}) ->
    Ref = monitor(process, Server),
    Server ! {?OUTBOX, {step, Task, {self(), Ref}, Request}},
    receive
        {Ref, Answer} ->
            true = demonitor(Ref, [flush]),
            ok = case Answer of
                     {ok, new} when Request =/= state -> ok; % a gate follows
                     _ -> quorate_explore_hooks:take_turn(Id)
                 end,
            Answer;
        {'DOWN', Ref, process, _, _} ->
            {error, run_ended}
    end.

%% @doc Explains the errors of a step, for erl_error and Elixir's `ErlangError'.
-spec format_error(term(), erlang:stacktrace()) -> #{general => binary()}.
format_error(Reason, _) -> #{general => list_to_binary(explain(Reason))}.

%% Internals

%% Tells the server when the attempt exceeds its timeout. The timer is a process that ends with the
%% task, so that it leaves the server no message.
watch(infinity) ->
    ok;
watch(Ms) ->
    #run{task = Task} = Run = quorate_server_run:own(),
    Scope = quorate_server_table:scope(),
    _ = spawn(fun() ->
                      ok = quorate_server_table:adopt_scope(Scope),
                      watch(Ms, monitor(process, Task), Run)
              end),
    ok.

%% The clock of a test may jump or stand still, so it is polled.
watch(Ms, Monitor, #run{server = Server, task = Task, deadline = At} = Run) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after case At of infinity -> Ms; _ -> ?LOOK_MS end ->
        case At =:= infinity orelse At =< quorate_server_table:now() of
            true -> Server ! {?OUTBOX, {timeout, Task}};
            false -> watch(Ms, Monitor, Run)
        end
    end.

saves_error(#{} = Options) -> saves_error(maps:to_list(Options));
saves_error([]) -> false;
saves_error([{save_error, SavesError}]) when is_boolean(SavesError) -> SavesError;
saves_error(_) -> fail({badarg, step_options}).

return({value, Value}) -> Value;
return({error, {Class, Reason, Stack}}) -> erlang:raise(Class, Reason, Stack).

call(Fun, IdempotencyKey, SavesError) ->
    try {value, Fun(IdempotencyKey)}
    catch
        throw:{?SNOOZE, _} = Snooze -> throw(Snooze);
        Class:Reason:Stack when SavesError ->
            {error, {Class, Reason, quorate_exception:without_arguments(Stack)}}
    end.

execute(Name, Key, Fun, SavesError, #run{about = #{id := Id}, server = Server} = Run) ->
    Call = fun() -> call(Fun, idempotency_key(Id, Key), SavesError) end,
    try
        ok = check_transaction(Name, Run),
        {{Kind, Term} = Outcome, HasEvents} =
            quorate_explore_hooks:step(Run#run.id, Name, fun() -> measure(Name, Call, Run) end),
        erlang:external_size(Term) =< quorate_server_outbox:size_max()
            orelse fail({step_too_large, Name}),
        case after_write({save, Key, {Kind, quorate_untrusted:encode(Term), HasEvents}}, Run,
                         ?SAVES_MAX) of
            {ok, ok} -> Outcome;
            {error, Why} -> fail(reason(Why, Name))
        end
    catch
        Class:Reason:Stack ->
            Server ! {?OUTBOX, {step, Run#run.task, none, {abandon, Key}}},
            erlang:raise(Class, Reason, Stack)
    end.

%% A rollback would undo the step's rows, and later runs would skip the step. In a transaction that
%% the job has opened itself this is only reported: programs use such steps for other effects.
check_transaction(Name, #run{id = Id}) ->
    get(?IN_ECTO_STEP) =:= undefined orelse fail({step_in_transaction, Name}),
    case quorate_server_transactions:is_inside() of
        true ->
            ok = (quorate_host:findings()):report(Id, transaction, <<"step">>),
            logger:warning("quorate: the step ~0tP of server ~ts runs inside Repo.transaction. A "
                           "rollback would lose its rows, because later runs skip a saved step. "
                           "Write them with Quorate.Ecto.step/3, outside the transaction",
                           [quorate_redact:term(Name), 20, quorate_log:text(Id)]);
        false ->
            ok
    end.

measure(Name, Call, #run{about = #{id := Id, key := Key, run := Number}} = Run) ->
    case quorate_telemetry_handlers:any() of
        true ->
            Metadata = #{name => Name, job => Run#run.name, id => Id, run => Number},
            quorate_server_telemetry:step({Run#run.module, Key}, Metadata,
                                          fun() -> quorate_server_run:in_step(Run, Call) end);
        false ->
            quorate_server_run:in_step(Run, Call)
    end.

after_write(Request, Run, Left) ->
    case ask(Request, Run) of
        {error, {not_saved, _}} when Left > 1 -> after_write(Request, Run, Left - 1);
        Answer -> Answer
    end.

reason({not_saved, Why}, Name) -> {step_not_saved, Name, Why};
reason(run_ended, _) -> not_in_job;
reason(Why, Name) -> {Why, Name}.

-spec fail(term()) -> no_return().
fail(Reason) -> erlang:error(Reason, none, [{error_info, #{module => ?MODULE}}]).

explain(not_in_job) ->
    "step/2, like state/0, works only in a job and in its tasks, and only until that run of the "
    "job ends; in a test, have the server start the job";
explain({no_state, _}) ->
    "the server can't load or save its state, and has logged why";
explain({badarg, step_name}) ->
    "the name of a step can be up to 1 KiB; use an id or a number in it, not the input";
explain({badarg, step_function}) ->
    "step/2 takes a name, and a function that gets no argument or the idempotency key";
explain({badarg, step_options}) ->
    "the only option of a step is save_error, which is true or false";
explain({repeated_step, _}) ->
    "this run already has a step or a wait with this name; in a loop, add the index to the name";
explain({step_in_transaction, _}) ->
    "a step inside Quorate.Ecto.step/3 would stay saved after a rollback; run its queries without "
    "a step, and move other effects before or after the outer step";
explain({step_too_large, _}) ->
    "the result doesn't fit into the 16 MiB of the server's outbox; store it elsewhere, and "
    "return its address";
explain({outbox_full, _}) ->
    "the steps, jobs and messages of this server fill the 16 MiB of its outbox; "
    "quorate_server:work/1 lists the work that has to end first";
explain({too_many_steps, _}) ->
    "a job has at most 10,000 steps; continue in a new job";
explain({step_not_saved, _, _}) ->
    "the server can't save its state, and has logged why".
