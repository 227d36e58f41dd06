%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a listing shows of the things that a job has saved: always their names, and with the
%% option `values' also their values. `Decode' only marks the terms of an isolated server.
-module(quorate_server_job_values).

-export([names/2, values/3, value/3, steps/1]).

-type decode() :: fun((binary()) -> term()).

%% The values of a job share JOB_MAX bytes, and each gets between VALUE_MIN and VALUE_MAX.
-define(JOB_MAX, (1024 * 1024)).
-define(VALUE_MIN, 128).
-define(VALUE_MAX, 16384).
-define(HINT, <<"a step has saved this error, so a plain retry raises it again; give the step's "
                "name to retry_jobs in the option forget">>).

%% @doc Returns the keys `steps', `step_order' and `signals', and after a saved error
%% `failed_steps' and `hint'. Steps that 0.13 has saved have no position, and come first.
-spec names(quorate_outbox:item(), decode()) -> map().
names(Job, Decode) ->
    Sorted = fun(Names) -> lists:sort(lists:map(Decode, Names)) end,
    Order = maps:get(order, Job, #{}),
    InOrder = [Step || {_, Step} <- lists:sort([{maps:get(Name, Order, 0), Decode(Name)}
                                                || Name <- steps(Job)])],
    Row = #{steps => lists:sort(InOrder), step_order => InOrder,
            signals => Sorted(maps:keys(signals(Job)))},
    case failed_steps(Job, Decode) of
        [] -> Row;
        Failed -> Row#{failed_steps => Sorted(Failed), hint => ?HINT}
    end.

%% @doc Returns the keys `values' and `options'. The values of the names in a list are whole; the
%% limits of the outbox bound their size.
-spec values(Wanted :: boolean() | [binary()], quorate_outbox:item(), decode()) -> map().
values(false, _, _) ->
    #{};
values(Wanted, Job, Decode) ->
    Max = size_max(Wanted, Job),
    [Steps, Errors, Signals] =
        [select(Wanted, Saved)
         || Saved <- [maps:get(steps, Job, #{}), maps:get(step_errors, Job, #{}), signals(Job)]],
    Value = fun(Bytes) -> value(Bytes, Max, Decode) end,
    Named = fun(Read, Pairs) -> maps:from_list([{Decode(N), Read(Each)} || {N, Each} <- Pairs]) end,
    Large = [Name || {Name, Bytes} <- Steps ++ Errors ++ [{N, B} || {N, Bs} <- Signals, B <- Bs],
                     byte_size(Bytes) > Max],
    Result = maps:map(fun(_, Bytes) -> Value(Bytes) end, maps:with([result], Job)),
    #{options => quorate_server_job_options:of_job(Job),
      values => Result#{steps => Named(Value, Steps), step_errors => Named(Value, Errors),
                        signals => Named(fun(Kept) -> lists:map(Value, Kept) end, Signals),
                        truncated => lists:map(Decode, lists:usort(Large))}}.

%% @doc Decodes a value, and shortens it to `Max' bytes.
-spec value(binary(), Max :: pos_integer(), decode()) -> term().
value(Bytes, Max, Decode) when byte_size(Bytes) =< Max ->
    Decode(Bytes);
value(Bytes, Max, Decode) ->
    case Decode(Bytes) of
        {'$quorate_isolated', _} -> Decode(quorate_untrusted:encode('...'));
        Term -> quorate_user_term:shorten(Term, Max)
    end.

%% @doc Returns the encoded names of the steps and waits that have a saved result or error.
-spec steps(quorate_outbox:item()) -> [binary()].
steps(Job) -> maps:keys(maps:merge(maps:get(steps, Job, #{}), maps:get(step_errors, Job, #{}))).

%% Internals

signals(Job) ->
    maps:from_list([{Name, lists:map(fun without_ok/1, Kept)}
                    || {Name, [_ | _] = Kept} <- maps:to_list(maps:get(signals, Job, #{}))]).

%% A signal is stored as the result of its wait, `{ok, Value}'.
without_ok(<<131, 104, 2, 119, 2, "ok", Value/binary>>) -> <<131, Value/binary>>.

%% A job that has failed under 0.7.0 lacks `raised'.
failed_steps(#{at := failed, raised := Names, step_errors := Errors}, _) ->
    maps:keys(maps:with(Names, Errors));
failed_steps(#{at := failed, error := Bytes, step_errors := _} = Job, Decode) ->
    case Decode(Bytes) of
        {'$quorate_isolated', _} -> [];
        Error -> quorate_server_failures:saved_errors(Error, Job)
    end;
failed_steps(_, _) ->
    [].

select(true, Saved) -> maps:to_list(Saved);
select(Names, Saved) -> maps:to_list(maps:with(Names, Saved)).

size_max(true, Job) ->
    Count = 1 + length(steps(Job)) + quorate_outbox:signal_count(Job),
    max(?VALUE_MIN, min(?VALUE_MAX, ?JOB_MAX div Count));
size_max(_, _) ->
    quorate_server_outbox:size_max().
