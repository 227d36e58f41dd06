%% SPDX-License-Identifier: Apache-2.0
%% A server whose tasks and jobs follow a script, and keep their events. Its state is the list of
%% their results, each with the events that the server could read then.
-module(ct_streams).
-behaviour(quorate_server).

-export([configure/1, call/1, start/2, job/0, tell/2, follow/0, next/0, take/2, until/1, id/0]).
-export([options/0, init/1, handle_call/3, handle_async/3, run/1]).
-export([move/1]).

-define(SERVER, {?MODULE, <<"1">>}).

configure(Options) -> persistent_term:put(?MODULE, Options).

call(Request) ->
    {ok, Reply} = quorate_server:call(?SERVER, Request, 60000),
    Reply.

%% Starts a job, and returns its process once that has done the script.
start(Name, Script) ->
    ok = call({actions, [{job, Name, {?MODULE, run, [Script ++ [{ask, self()}]]},
                          #{backoff => {1, 1}}}]}),
    job().

job() -> receive {job, Pid} -> Pid after 60000 -> error(no_job) end.

%% Returns when the job has done this script too.
tell(Job, Script) ->
    Job ! {script, Script ++ [{ask, self()}]},
    Job = job().

follow() ->
    {ok, View} = quorate_server:subscribe(?SERVER, #{replay => true, timeout => 60000}),
    View.

next() -> receive {quorate_server, ?SERVER, Notice} -> Notice after 60000 -> error(no_notice) end.

%% The next notices have exactly this many events, in any number of lists.
take(_, 0) ->
    [];
take(Name, Count) ->
    {kept, Name, [_ | _] = Events} = next(),
    Events ++ take(Name, Count - length(Events)).

%% Returns the notices up to this one, with adjacent lists of events joined.
until(Last) ->
    case next() of
        Last -> [Last];
        Notice -> join(Notice, until(Last))
    end.

join({kept, Name, Events}, [{kept, Name, More} | Rest]) -> [{kept, Name, Events ++ More} | Rest];
join(Notice, Rest) -> [Notice | Rest].

id() -> quorate_server:id(?SERVER).

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, []}.

handle_call({actions, Actions}, _, Results) -> {reply, ok, Results, Actions};
handle_call({add, Result}, _, Results) -> {reply, ok, [Result | Results]};
handle_call({read, Name}, _, Results) -> {reply, quorate_server:kept_events(Name), Results};
handle_call(keep, _, Results) -> {reply, quorate_server:publish(1, #{keep => true}), Results};
handle_call({stop, Name}, _, Results) ->
    {reply, ok, [{stopped, quorate_server:kept_events(Name)} | Results], [{cancel_task, Name}]}.

handle_async(Name, {_, _}, Results) ->
    {noreply, [{Name, quorate_server:kept_events(Name)} | Results]}.

run(Script) -> lists:foreach(fun step/1, Script).

step({keep, Events}) -> [ok = quorate_server:publish(Event, #{keep => true}) || Event <- Events];
step({large, Count, Size}) -> step({keep, [<<N:Size/unit:8>> || N <- lists:seq(1, Count)]});
step({publish, Event}) -> quorate_server:publish(Event);
step({ask, Pid}) -> Pid ! {job, self()}, receive {script, Script} -> run(Script) end;
step({call, Fun}) -> Fun();
step(keep_pid) -> step({keep, [self()]});
step(wait) -> timer:sleep(infinity);
step({parallel, Scripts}) ->
    Monitors = [spawn_monitor(fun() -> run(Script) end) || Script <- Scripts],
    [receive {'DOWN', Ref, process, _, Reason} -> normal = Reason end || {_, Ref} <- Monitors].

move(To) ->
    {ok, _} = quorate_ct:retry(moved, [busy, moving, worker_not_ready],
                               fun() -> quorate:move_sandbox(id(), To, #{timeout => 60000}) end).
