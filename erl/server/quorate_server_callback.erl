%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the user's code for a server: a callback in the server's process, or a task in a
%% process of its own. The code gets the `$callers' and the Logger metadata of the caller, so that
%% test mocks and log lines follow the request. An exception is logged and returned as an error, and
%% the result of a callback is checked and brought into one form.
-module(quorate_server_callback).

-export([become/4, run/3, result/3, start_task/2, describe/1]).

-export_type([context/0, result/0, exception/0]).

%% Describes the process on whose behalf the code runs.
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
-define(ATTEMPTS, 5).

%% @doc Labels the calling process for Logger, Observer and crash reports. In a test, the test's
%% processes become its `$callers', so that callbacks without a local caller find the test's mocks.
-spec become(quorate:id(), module(), binary(), Scope :: binary()) -> ok.
become(Id, Module, Key, Scope) ->
    _ = case quorate_server_table:scope_users(Scope) of
            [] -> none;
            Pids -> put('$callers', Pids)
        end,
    _ = put('$process_label', {Module, Key}),
    ok = quorate_server_telemetry:identify({Module, Key}),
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
            Exception = {exception, Class, Reason, lists:takewhile(fun is_users/1, Stack)},
            ok = log(What, Exception),
            ok = quorate_server_code:count_exception(What, Exception),
            ok = quorate_server_code:count_failure(failed_calls),
            {error, Exception}
    after
        leave(Own)
    end.

%% @doc Returns the result of a callback in one form. Raises `bad_return' for an invalid one.
-spec result(module(), atom(), term()) -> result().
result(Module, Callback, Returned) ->
    case parse(Callback, Returned) of
        {_, _, []} = Result ->
            Result;
        {Reply, Next, Actions} ->
            are_actions(Actions) orelse bad(Module, Callback, Returned),
            lists:keymember(timer, 1, Actions)
                andalso not erlang:function_exported(Module, handle_timer, 3)
                andalso error({missing_callback, {Module, handle_timer, 3}}),
            {Reply, Next, lists:map(fun with_attempts/1, Actions)};
        error ->
            bad(Module, Callback, Returned)
    end.

%% @doc Starts a linked task with the context of the calling process, which gets the message
%% `{?MODULE, Task, {ok, Value} | {exit, Reason}}'.
-spec start_task(async | job | project, fun(() -> term())) -> pid().
start_task(What, Fun) ->
    Scope = quorate_server_table:scope(),
    Context = quorate_trace:pass_on(quorate_trace:current(),
                                    #{caller => self(), callers => callers(get('$callers')),
                                      logger => logger:get_process_metadata()}),
    Label = get('$process_label'),
    Server = self(),
    Identity = quorate_server_telemetry:identity(),
    spawn_link(fun() ->
                       ok = quorate_server_telemetry:identify(Identity),
                       _ = put('$process_label', {What, Label}),
                       ok = quorate_server_table:adopt_scope(Scope),
                       Server ! {?MODULE, self(), task_result(run(What, Context, Fun))}
               end).

%% @doc Returns an exception as text for the log, in Elixir's words where Elixir runs.
-spec describe(exception()) -> unicode:chardata().
describe({exception, Class, Reason, Stack}) ->
    Elixir = 'Elixir.Exception',
    Text = case erlang:module_loaded(elixir) of
               true -> apply(Elixir, format, [Class, Reason, Stack]);
               false -> erl_error:format_exception(Class, Reason, Stack)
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
    _ = process_info(self(), trap_exit) =:= {trap_exit, true} orelse process_flag(trap_exit, true),
    logger:set_process_metadata(metadata(Own)).

metadata(undefined) -> #{};
metadata(Metadata) -> Metadata.

callers(undefined) -> [];
callers(Callers) -> Callers.

%% A stack trace is cut at the first frame of Quorate's own modules.
is_users({Module, _, _, _}) ->
    not lists:member(Module, [?MODULE, quorate_server_process, quorate_server_loader,
                              quorate_server_value, quorate_server_telemetry]);
is_users(_) ->
    true.

log(What, Exception) ->
    Id = maps:get(sandbox, metadata(logger:get_process_metadata()), <<"?">>),
    logger:error("quorate: ~ts of server ~ts failed; the state is unchanged~n~ts",
                 [What, quorate_log:text(Id), describe(Exception)],
                 #{crash_reason => crash_reason(Exception)}).

%% The form in which error trackers read the Logger metadata `crash_reason'.
crash_reason({exception, throw, Value, Stack}) ->
    {{nocatch, Value}, Stack};
crash_reason({exception, Class, Reason, Stack}) ->
    Elixir = 'Elixir.Exception',
    case erlang:module_loaded(elixir) of
        true -> {apply(Elixir, normalize, [Class, Reason, Stack]), Stack};
        false -> {Reason, Stack}
    end.

task_result({ok, Value}) -> {ok, Value};
task_result({error, {exception, exit, Reason, _}}) -> {exit, Reason};
task_result({error, Exception}) -> {exit, crash_reason(Exception)}.

parse(resume, {ok, State}) -> {none, {state, State}, []};
parse(resume, {ok, State, Actions}) -> {none, {state, State}, Actions};
parse(resume, _) -> error;
parse(handle_call, {reply, Reply, State}) -> {{ok, Reply}, {state, State}, []};
parse(handle_call, {reply, Reply, State, Actions}) -> {{ok, Reply}, {state, State}, Actions};
parse(handle_call, {stop, _, Reply, State}) -> {{ok, Reply}, {stop, State}, []};
parse(handle_call, {delete, Reply}) -> {{ok, Reply}, delete, []};
parse(handle_timer, delete) -> {none, delete, []};
parse(_, {noreply, State}) -> {none, {state, State}, []};
parse(_, {noreply, State, Actions}) -> {none, {state, State}, Actions};
parse(_, {stop, _, State}) -> {none, {stop, State}, []};
parse(_, _) -> error.

are_actions([]) -> true;
are_actions([{reply, {Pid, _}, _} | Rest]) when is_pid(Pid) -> are_actions(Rest);
are_actions([{publish, _} | Rest]) -> are_actions(Rest);
are_actions([{after_save, Fun} | Rest]) when is_function(Fun, 0) -> are_actions(Rest);
are_actions([{async, _, Fun} | Rest]) when is_function(Fun, 0) -> are_actions(Rest);
are_actions([{timer, _, {every, Ms}, _} | Rest]) ->
    quorate_timers:every(Ms, none, 0) =/= error andalso are_actions(Rest);
are_actions([{timer, _, Time, _} | Rest]) ->
    quorate_timers:time(Time, os:system_time(millisecond)) =/= error andalso are_actions(Rest);
are_actions([{cancel, _} | Rest]) -> are_actions(Rest);
are_actions([{cancel_task, _} | Rest]) -> are_actions(Rest);
are_actions([{Kind, To, What} | Rest]) when Kind =:= job; Kind =:= send ->
    are_actions([{Kind, To, What, []} | Rest]);
are_actions([{job, _, {M, F, Args}, Options} | Rest])
  when is_atom(M), is_atom(F), length(Args) >= 0 ->
    element(1, quorate_server_job_options:parse(Options)) =:= ok andalso are_actions(Rest);
are_actions([{send, {Module, _}, _, Options} | Rest]) when is_atom(Module) ->
    max_attempts(Options) =/= error andalso are_actions(Rest);
are_actions(_) -> false.

with_attempts({job, Name, Call}) ->
    {job, Name, Call, #{max => ?ATTEMPTS}};
with_attempts({job, Name, Call, Options}) ->
    {ok, Fields} = quorate_server_job_options:parse(Options),
    {job, Name, Call, maps:merge(#{max => ?ATTEMPTS}, Fields)};
with_attempts({send, To, Message}) ->
    {send, To, Message, ?ATTEMPTS};
with_attempts({send, To, Message, Options}) ->
    {send, To, Message, max_attempts(Options)};
with_attempts(Action) ->
    Action.

max_attempts([]) -> ?ATTEMPTS;
max_attempts([{max_attempts, Max}]) when is_integer(Max), Max > 0 -> Max;
max_attempts(#{} = Options) -> max_attempts(maps:to_list(Options));
max_attempts(_) -> error.

-spec bad(module(), atom(), term()) -> no_return().
bad(Module, Callback, Returned) ->
    error({bad_return, {Module, Callback, Returned}}).
