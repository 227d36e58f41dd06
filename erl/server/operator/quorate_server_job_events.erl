%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells from two versions of a job's item what has happened to it, for
%% quorate_server_timeline. Pure. The user's terms stay encoded.
-module(quorate_server_job_events).

-export([changed/3, removed/2]).

-import(quorate_server_job_states, [state/1, runs/1]).

%% How the later version follows the earlier one. `complete': directly, and with the option
%% `timeline', so a result would have been saved.
-type link() :: complete | incomplete | reverted.

%% An encoded `{ok, Value}'.
-define(OK(Value), <<131, 104, 2, 119, 2, "ok", Value/binary>>).
%% The reason of the failure that is counted before `handle_async/3' runs.
-define(EXPECTED, <<"not_saved">>).

%% @doc The steps that a revert brings back are not new.
-spec changed(link(), Before :: quorate_outbox:item() | none, quorate_outbox:item()) -> [map()].
changed(reverted, _, _) ->
    [#{event => held}];
changed(_, Same, Same) ->
    [];
changed(Link, none, #{call := Call} = Job) ->
    Function = quorate_job_text:function(quorate_job_text:call(Call)),
    [#{event => job, function => Function, value => Call}
     | changed(Link, #{at => 0, since => 0, runs => 0, failures => 0}, Job)];
changed(_, Before, Job) ->
    New = added(steps, Before, Job),
    {Waits, Results} = lists:partition(fun({Name, _}) -> wait(Name, Before, Job) =/= none end, New),
    Passed = [{wait(Name, Before, Job), Result} || {Name, Result} <- Waits],
    Steps = [#{event => Kind, name => Name, value => Bytes}
             || {Kind, Saved} <- [{step, Results}, {step_error, added(step_errors, Before, Job)}],
                {Name, Bytes} <- Saved],
    OfRun = run(Before, Job) ++ Steps ++ failure(Passed ++ Steps =/= [], Before, Job)
        ++ result(Before, Job),
    decision(Before, Job) ++ forgotten(Before, Job) ++ signals(Passed, Before, Job)
        ++ lists:map(fun wait_ended/1, Passed) ++ queued(Before, Job)
        ++ [Event#{run => runs(Job)} || Event <- OfRun]
        ++ callback(Before, Job) ++ status(Before, Job).

-spec removed(link(), quorate_outbox:item()) -> [map()].
removed(_, #{result := Result}) -> [#{event => ended, outcome => outcome(Result)}];
removed(incomplete, _) -> [#{event => ended, outcome => unknown}];
removed(_, _) -> [#{event => ended, outcome => canceled}].

%% Internals

added(Field, Before, Job) ->
    Earlier = maps:get(Field, Before, #{}),
    lists:sort([Pair || {Name, Bytes} = Pair <- maps:to_list(maps:get(Field, Job, #{})),
                        maps:get(Name, Earlier, none) =/= Bytes]).

decision(#{at := At}, #{at := At}) -> [];
decision(#{at := held}, _) -> [#{event => released}];
decision(#{at := failed}, #{at := At} = Job) when At =/= held, not is_map_key(result, Job) ->
    [#{event => retried}];
decision(_, _) -> [].

forgotten(_, #{result := _}) ->
    [];
forgotten(Before, Job) ->
    [#{event => forgotten, name => Name}
     || Name <- quorate_server_job_values:steps(Before) -- quorate_server_job_values:steps(Job)].

%% After a short wait the rule is saved only with the start of the run.
queued(Before, #{limit := {Limit, Tenant}} = Job) ->
    Keys = quorate_queued_job:rule(Job),
    HasNewRule = is_map_key(rule, Keys)
        andalso maps:find(rule, Keys) =/= maps:find(rule, quorate_queued_job:rule(Before)),
    case {state(Before), state(Job)} of
        {queued, _} when not HasNewRule -> [];
        {From, To} when From =:= queued; To =:= queued ->
            [Keys#{event => queued, limit => Limit, tenant => Tenant}];
        _ -> []
    end;
queued(_, #{}) ->
    [].

run(Before, Job) ->
    case runs(Job) > runs(Before) of
        true -> [#{event => run}];
        false -> []
    end.

%% Progress resets the count of failures. Those of a finished job belong to its callback.
failure(_, #{result := _}, _) -> [];
failure(_, _, #{result := ?OK(_)}) -> [];
failure(_, _, #{result := _, reason := ?EXPECTED}) -> [];
failure(HasProgress, #{failures := Earlier}, #{failures := Count, reason := Reason} = Job)
  when Count > Earlier; HasProgress, Count > 0 ->
    case Job of
        #{error := Error} -> [#{event => error, reason => text(Reason), value => Error}];
        #{} -> [#{event => error, reason => text(Reason)}]
    end;
failure(_, _, _) -> [].

result(Before, #{result := Result}) when not is_map_key(result, Before) ->
    [#{event => result, outcome => outcome(Result), value => Result}];
result(_, _) ->
    [].

outcome(?OK(_)) -> ok;
outcome(_) -> error.

%% If the expected failure is counted again, the callback has crashed, or its write was refused.
callback(Before, #{result := Result, failures := Count, reason := Reason}) when Count > 0 ->
    HasFailed = case Before of
                    #{result := _, failures := Count, reason := Reason} -> false;
                    #{result := _, reason := ?EXPECTED} -> true;
                    #{result := _} -> Reason =/= ?EXPECTED;
                    #{} -> Reason =/= ?EXPECTED andalso outcome(Result) =:= ok
                end,
    case HasFailed of
        true -> [#{event => callback_error, reason => text(Reason)}];
        false -> []
    end;
callback(_, _) ->
    [].

text(Reason) -> quorate_untrusted:text(Reason, 255).

status(#{at := awaiting, wait := Same}, #{at := awaiting, wait := Same}) ->
    [];
status(Before, Job) ->
    case {state(Before), state(Job)} of
        {_, awaiting} -> [(maps:with([name, signal, until], map_get(wait, Job)))#{event => wait}];
        {running, scheduled} -> [#{event => paused, until => map_get(at, Job)}];
        {Same, Same} -> [];
        {_, State} when State =:= failed; State =:= held -> [#{event => State}];
        _ -> []
    end.

%% Internals: waits and signals

%% The result of a wait is saved as a step. Versions that 0.8.0 wrote lack `passed', so a wait
%% that was over at once is then recognized only if its signal has the same name.
wait(Name, _, #{passed := #{name := Its} = Wait}) when Its =:= Name -> Wait;
wait(Name, #{wait := #{name := Its} = Wait}, _) when Its =:= Name -> Wait;
wait(Name, _, #{signals := Signals}) when map_get(Name, Signals) =:= [] ->
    #{name => Name, signal => Name};
wait(_, _, _) -> none.

wait_ended({Wait, Result}) ->
    Outcome = case {Wait, outcome(Result)} of
                  {#{signal := _}, error} -> timeout;
                  _ -> ok
              end,
    (maps:with([name, signal], Wait))#{event => wait_ended, outcome => Outcome, value => Result}.

%% A signal that ends a wait at once is never stored among the kept signals.
signals(Passed, Before, Job) ->
    Taken = maps:from_list([{Name, [Result]} || {#{signal := Name}, ?OK(_) = Result} <- Passed]),
    All = maps:merge_with(fun(_, First, Kept) -> First ++ Kept end, Taken,
                          maps:get(signals, Job, #{})),
    [#{event => signal, name => Name, value => <<131, Value/binary>>}
     || {Name, Results} <- lists:sort(maps:to_list(All)),
        ?OK(Value) <- arrived(maps:get(Name, maps:get(signals, Before, #{}), []), Results)].

arrived(Earlier, Results) ->
    case lists:prefix(Earlier, Results) of
        true -> lists:nthtail(length(Earlier), Results);
        false -> arrived(tl(Earlier), Results)
    end.
