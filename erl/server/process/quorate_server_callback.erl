%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the user's code for a server: a callback in the server's process, or a task in a
%% process of its own. The code gets the `$callers' and the Logger metadata of the caller, so that
%% test mocks and log lines follow the request. An exception is logged and returned as an error, and
%% the result of a callback is checked and brought into one form.
-module(quorate_server_callback).

-include("../quorate_server.hrl").

-export([become/4, run/3, report/3, result/3, start_task/3, end_task/2, describe/1]).

-export_type([context/0, result/0, exception/0]).

%% Each call runs these.
-compile({inline, [enter/1, leave/1, metadata/1]}).

%% Describes the process on whose behalf the code runs. For the log of a failure it may have the
%% name of a `timer', or of a `task' with the `run' of a job, or say that it `repeats'.
-type context() :: #{caller => pid(), callers => [pid()], logger => logger:metadata(), _ => _}.
%% The reply, if any; the new state (with `stop' the server then sleeps) or a deletion; the actions.
-type result() :: {{ok, Reply :: term()} | none, {state | stop, State :: term()} | delete,
                   [quorate_server:action() | stored_action()]}.
%% Jobs and messages with their options filled in. The last form is a message that
%% quorate_server_outbox:prepare/2 has encoded.
-type stored_action() :: {job, term(), term(), quorate_server_job_options:fields()}
                       | {send, term(), term(), MaxAttempts :: pos_integer()}
                       | {send, quorate:id(), To :: binary(), Message :: binary(), pos_integer()}.
-type exception() :: {exception, error | exit | throw, term(), erlang:stacktrace()}.

-define(LOG_BYTES, 4000).

%% @doc Labels the calling process for Logger, Observer and crash reports. In a test, the test's
%% processes become its `$callers', so that callbacks without a local caller find the test's mocks.
-spec become(quorate:id(), module(), binary(), Scope :: binary()) -> ok.
become(Id, Module, Key, Scope) ->
    _ = case quorate_server_table:scope_users(Scope) of
            [] -> none;
            Pids -> put('$callers', Pids)
        end,
    _ = put('$process_label', {Module, Key}),
    _ = put(?IDENTITY, {Module, Key}),
    logger:set_process_metadata(#{sandbox => Id}).

%% @doc Runs a function, and logs its exception under the name `What'.
-spec run(atom(), context(), fun(() -> Value)) -> {ok, Value} | {error, exception()}.
run(What, #{trace := Trace} = Context, Fun) ->
    Id = maps:get(sandbox, metadata(logger:get_process_metadata()), <<>>),
    Run = fun() -> run(What, maps:remove(trace, Context), Fun) end,
    quorate_trace_context:with_tracestate(Trace, maps:get(tracestate, Context, none),
                                          fun() -> quorate_trace:serve(Trace, What, Id, Run) end);
run(What, Context, Fun) ->
    Own = enter(Context),
    try
        {ok, quorate_server_telemetry:callback(What, Context, Fun)}
    catch
        Class:Reason:Stack ->
            Exception = {exception, Class, Reason, users_frames(Stack)},
            ok = report(What, Context, Exception),
            ok = (quorate_host:worker()):count_failure(failed_calls),
            {error, Exception}
    after
        leave(Own)
    end.

%% @doc Logs and counts an exception.
-spec report(atom(), context(), exception()) -> ok.
report(What, Context, Exception) ->
    Id = maps:get(sandbox, metadata(logger:get_process_metadata()), <<"?">>),
    logger:error("quorate: ~ts of server ~ts failed~ts~n~ts",
                 [What, quorate_log:text(Id), sequel(What, Context), describe(Exception)],
                 #{crash_reason => crash_reason(quorate_server_mistakes:hide_state(Exception))}),
    ok = quorate_explore_hooks:note({raised, What, Exception}),
    (quorate_host:worker()):count_exception(What, Exception).

%% @doc Returns the result of a callback in one form. Raises `bad_return' for an invalid one.
-spec result(module(), atom(), term()) -> result().
result(Module, Callback, Returned) ->
    case quorate_server_returns:parse(Callback, Returned) of
        {ok, {_, _, []} = Result} ->
            Result;
        {ok, {_, _, Actions} = Result} ->
            lists:keymember(timer, 1, Actions)
                andalso not erlang:function_exported(Module, handle_timer, 3)
                andalso error({missing_callback, {Module, handle_timer, 3}}),
            case [Why || {timer, _, Time, _} <- Actions,
                         {error, Why} <- [quorate_cron:check_zone(Module, Time)]] of
                [] -> Result;
                [Reason | _] -> error(Reason)
            end;
        {error, _} ->
            error({bad_return, {Module, Callback, Returned}})
    end.

%% @doc Starts a linked task with the context of the calling process, which gets the message
%% `{?MODULE, Task, {ok, Value} | {exit, Reason}}'. `About' is added to the context.
-spec start_task(async | job | project, About :: context(), fun(() -> term())) -> pid().
start_task(What, About, Fun) ->
    Scope = quorate_server_table:scope(),
    Context = quorate_trace:pass_on(quorate_trace:current(),
                                    About#{caller => self(), callers => callers(get('$callers')),
                                           logger => logger:get_process_metadata()}),
    Label = get('$process_label'),
    Server = self(),
    Identity = get(?IDENTITY),
    spawn_link(fun() ->
                       _ = put(?IDENTITY, Identity),
                       _ = put('$process_label', {What, Label}),
                       ok = quorate_server_table:adopt_scope(Scope),
                       Run = fun() -> task_result(run(What, Context, Fun)) end,
                       Server ! {?MODULE, self(),
                                 quorate_explore_hooks:task(Scope, What, About, Run)}
               end).

%% @doc In the task of a job that is about to exit without returning: closes its spans, and reports
%% this value as its result.
-spec end_task(Server :: pid(), term()) -> ok.
end_task(Server, Value) ->
    ok = quorate_server_telemetry:end_job(),
    ok = quorate_trace:end_job(),
    Server ! {?MODULE, self(), quorate_explore_hooks:end_run({ok, Value})},
    true = unlink(Server),
    ok.

%% @doc Returns an exception as text for the log, in Elixir's words where Elixir runs.
-spec describe(exception()) -> unicode:chardata().
describe({exception, Class, Reason, Stack} = Exception) ->
    Frames = quorate_server_mistakes:without_state(Stack),
    Text = case quorate_server_mistakes:explain(Exception) of
               none -> format(Class, Reason, Frames);
               {ok, Mistake} when is_atom(Reason) -> [Mistake, $\n, format(Class, Reason, Frames)];
               {ok, Mistake} -> Mistake
           end,
    quorate_log:lines(Text, ?LOG_BYTES).

%% Internals

%% Takes on the caller's `$callers' and Logger metadata, and returns what leave/1 restores.
enter(Context) ->
    Callers = get('$callers'),
    _ = case Context of
            #{caller := Caller} when node(Caller) =:= node() ->
                put('$callers', [Caller | maps:get(callers, Context, [])]);
            #{} ->
                none
        end,
    Own = logger:get_process_metadata(),
    _ = case Context of
            #{logger := #{} = Metadata} ->
                logger:set_process_metadata(maps:merge(Metadata, metadata(Own)));
            #{} ->
                none
        end,
    {Callers, Own}.

%% Metadata that a callback sets lasts for that callback. The server has to keep trapping exits:
%% it saves at its stop, and a linked process must not end it.
leave({Callers, Own}) ->
    _ = case Callers of
            undefined -> erase('$callers');
            _ -> put('$callers', Callers)
        end,
    %% Reading the flag costs a tenth of setting it.
    _ = case process_info(self(), trap_exit) of
            {trap_exit, true} -> true;
            {trap_exit, false} -> process_flag(trap_exit, true)
        end,
    logger:set_process_metadata(metadata(Own)).

metadata(undefined) -> #{};
metadata(Metadata) -> Metadata.

callers(undefined) -> [];
callers(Callers) -> Callers.

%% A stack trace is cut at the first frame of Quorate's own modules. The hook of a step lies between
%% two frames of the user, so hooks are only left out.
users_frames(Stack) ->
    [Frame || Frame <- lists:takewhile(fun is_users/1, Stack),
              element(1, Frame) =/= quorate_explore_hooks].

is_users({Module, _, _, _}) ->
    not lists:member(Module, [?MODULE, quorate_server_process, quorate_server_loader,
                              quorate_server_value, quorate_server_telemetry,
                              quorate_server_tasks]);
is_users(_) ->
    true.

format(Class, Reason, Stack) ->
    Elixir = 'Elixir.Exception',
    case erlang:module_loaded(elixir) of
        true -> apply(Elixir, format, [Class, quorate_exception:explained(Reason, Stack), Stack]);
        false -> erl_error:format_exception(Class, Reason, Stack)
    end.

%% Says which work has failed, and what follows.
sequel(job, #{task := Name, run := Run}) ->
    {Attempt, Next} = quorate_server_run:describe_attempt(Run),
    io_lib:format(" (~0tP, ~ts); ~ts", [quorate_redact:term(Name), 20, Attempt, Next]);
sequel(async, #{task := Name}) ->
    io_lib:format(" (~0tP); it is not repeated, and handle_async/3 gets the error",
                  [quorate_redact:term(Name), 20]);
sequel(handle_timer, #{timer := Name}) ->
    io_lib:format("; the state is unchanged, and the timer ~0tP is repeated after a pause",
                  [quorate_redact:term(Name), 20]);
sequel(handle_delete, #{timer := _}) ->
    "; delete_after tries again after a pause, unless delete_waits_for is nothing";
sequel(handle_delete, _) ->
    "; the state stays, and the option force of delete/2 would skip this callback";
sequel(project, _) ->
    "; the state is saved, and the projection is repeated after a pause";
sequel(after_save, _) ->
    "; the state is saved, and the function is not repeated";
sequel(_, #{repeats := true}) ->
    "; the state is unchanged, and the callback is repeated after a pause";
sequel(_, _) ->
    "; the state is unchanged".

%% The form in which error trackers read the Logger metadata `crash_reason'.
crash_reason({exception, throw, Value, Stack}) ->
    {{nocatch, Value}, Stack};
crash_reason({exception, Class, Reason, Stack}) ->
    Elixir = 'Elixir.Exception',
    case erlang:module_loaded(elixir) of
        true ->
            Explained = quorate_exception:explained(Reason, Stack),
            {apply(Elixir, normalize, [Class, Explained, Stack]), Stack};
        false ->
            {Reason, Stack}
    end.

task_result({ok, Value}) -> {ok, Value};
task_result({error, {exception, exit, Reason, _}}) -> {exit, Reason};
task_result({error, Exception}) -> {exit, crash_reason(Exception)}.
