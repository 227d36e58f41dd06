%% SPDX-License-Identifier: Apache-2.0
%% A server for tests of jobs, which keeps only the sorted names of the finished jobs. It was
%% renamed from the Elixir module `Former'.
-module(ct_limits).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

%% For which nothing may start.
-define(QUIET_MS, 300).

options() -> #{name => "Former"}.

init(_) -> {ok, []}.

handle_call(Request, From, Names) -> ct_outbox:handle_call(Request, From, Names).

handle_async(Name, {ok, _}, Names) -> {noreply, lists:sort([ct_outbox:checked(Name) | Names])}.

%% Jobs

%% Tells when it ran, in microseconds of the host's clock.
timed(Collector, Tag, Ms) ->
    Began = os:system_time(microsecond),
    timer:sleep(Ms),
    Collector ! {ran, Tag, Began, os:system_time(microsecond)},
    ok.

%% Runs the function that the test answers with.
ask(Test, Tag) ->
    Test ! {started, Tag, self(), quorate_server:job()},
    receive Fun -> Fun() end.

job(Tag, Options) -> {job, Tag, {?MODULE, ask, [self(), Tag]}, Options}.

started() ->
    receive {started, Tag, Pid, Job} -> {Tag, Pid, Job} after 30000 -> error(nothing_started) end.

%% Exactly this many start.
started(Count) ->
    Started = [started() || _ <- lists:seq(1, Count)],
    receive {started, Tag, _, _} -> error({also_started, Tag}) after ?QUIET_MS -> Started end.

%% Until the limiter runs, and this many jobs have their places in its queue.
await_places(Count) ->
    true = quorate_ct:await({places, Count}, fun() ->
        Limiter = limiter(),
        is_pid(Limiter) andalso
            map_get(waiting, quorate_limit_queue:usage(element(3, sys:get_state(Limiter))))
                =:= Count
    end).

finish({_, Pid, _}) -> Pid ! fun() -> ok end.

limiter() -> quorate:whereis_name({quorate_limiter, quorate_server_table:scope(), <<"l">>}).
