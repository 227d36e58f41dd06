%% SPDX-License-Identifier: Apache-2.0
%% Jobs of ct_outbox that wait. They need no messages, so they also run in isolated servers.
-module(ct_wait).
-compile([export_all, nowarn_export_all]).

%% The action for a job that makes these calls of quorate_server, and returns their results.
job(Name, Calls) -> job(Name, Calls, []).

job(Name, Calls, Options) -> {job, Name, {?MODULE, run, [Calls]}, Options}.

run(Calls) -> [apply(quorate_server, Function, Args) || {Function, Args} <- Calls].

%% The last wait finds a signal only if that was doubled.
remind() ->
    Await = fun(Name, Ms) -> quorate_server:await(Name, #{signal => answer, timeout => Ms}) end,
    Answers = case Await(first, 3600000) of
                  timeout -> [timeout, Await(second, infinity)];
                  Answer -> [Answer]
              end,
    Answers ++ [Await(last, 0)].

signal(Key, Job, Signal, Value) -> ct_outbox:act(Key, [], [{signal, Job, Signal, Value}]).

%% Waits until the only job of a server has reached this wait, and returns its row.
reached(Key, Wait) ->
    Row = fun() -> [Job || {ok, [Job]} <- [quorate_server:work(ct_outbox:id(Key))]] end,
    true = quorate_ct:await({reached, Wait}, fun() ->
        [Wait] =:= [quorate_untrusted:trust(Name) || #{status := awaiting, wait := Name} <- Row()]
    end),
    hd(Row()).
