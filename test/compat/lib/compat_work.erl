%% SPDX-License-Identifier: Apache-2.0
%% The functions for subscriptions, reads that wake nothing, periodic timers, the outbox, jobs
%% and enforced policies: parts of compat_features. `Tell' calls a function, and notes its answer.
-module(compat_work).
-export([servers/3, policies/2, enforce/1, fail/2]).

-define(HOUR_MS, 3600000).

servers(_, member, _) ->
    ok;
servers(Tell, Form, Key) ->
    subscriptions(Tell, {compat_outbox, Key}),
    stream(Tell, Form),
    outbox(Tell, <<"work ", Key/binary>>),
    long_job(Tell, {compat_outbox, <<"long ", Key/binary>>}),
    limits(Tell, {compat_outbox, <<"limited ", Key/binary>>}),
    cron(Tell, {compat_outbox, <<"with cron ", Key/binary>>}).

long_job(Tell, Server) ->
    Tell(subscribe, [Server, #{replay => true}], " with replay"),
    ok = act(Server, [{job, explore, {compat_outbox, explore, []},
                       #{timeout => 30000, backoff => {10, 100}}}]),
    Tell(note, [notices(Server)], " of the notices of a job with kept events"),
    ok = quorate_server:unsubscribe(Server),
    Tell(await_work, [Server, 30000], ""),
    Tell(step, [name, fun() -> ok end], " outside"),
    Tell(publish, [token, #{keep => true}], " outside"),
    Tell(kept_events, [explore], " outside").

%% As a tuple, so that their order is recorded.
notices({Module, Key} = Server) ->
    receive
        {quorate_server, {Module, Key}, {ended, _} = Last} -> {Last};
        {quorate_server, {Module, Key}, Notice} -> erlang:insert_element(1, notices(Server), Notice)
    after 30000 -> {timeout}
    end.

limits(Tell, Server) ->
    Limit = #{concurrency => 1, rate => {5, minute}, per_tenant => #{concurrency => 1}},
    Tell(limit, [model], " unknown"),
    Tell(set_limit, [model, #{concurrency => 0}], " invalid"),
    Tell(set_limit, [model, Limit], ""),
    Tell(limit, [model], ""),
    Tell(reset_limit, [model], ""),
    ok = act(Server, [{job, charge, {compat_outbox, run, [1]}, #{limit => {unknown, acme}}}]),
    ok = await_work(Server, fun([#{status := queued, reason := _}]) -> true; (_) -> false end),
    Tell(work, [Server], " that is queued"),
    Tell(await_work, [Server, 200], " that is unfinished"),
    Tell(discard_work, [Server, queued], " that is queued").

cron(Tell, Server) ->
    Set = fun(Times) -> {actions, [{timer, bell, {cron, Times, "Etc/UTC"}, ring}]} end,
    Tell(call, [Server, Set("0 0 29 feb */7")], " with a cron timer"),
    {ok, Timers} = quorate_server:timers(Server),
    Tell(note, [[Timer || #{key := bell} = Timer <- Timers]], " of a cron timer").

subscriptions(Tell, Server) ->
    Tell(peek, [Server], " nobody"),
    Tell(subscribe, [Server], ""),
    Notice = fun(Label) ->
        Tell(note, [receive {quorate_server, _, _} = Message -> Message after 30000 -> none end],
             Label)
    end,
    ok = act(Server, [{publish, chime}]),
    Notice(" of an event"),
    ok = act(Server, [{job, announce, {compat_outbox, announce, []}}]),
    Notice(" of an event with job/0"),
    Notice(" of a change"),
    Tell(peek, [Server, 30000], ""),
    Tell(unsubscribe, [Server], ""),
    Tell(publish, [chime], " outside"),
    Tell(job, [], " outside"),
    ok = act(Server, [{timer, tick, {every, ?HOUR_MS}, payload}]),
    ok = await_work(Server, fun(Rows) -> Rows =:= [] end),
    {ok, Timers} = quorate_server:timers(Server),
    Tell(note, [[Timer || #{key := tick} = Timer <- Timers]], " of a periodic timer"),
    Tell(reproject, [Server], "").

stream(Tell, erlang) ->
    {ok, Stream} = quorate_server:stream(compat_cart, #{'after' => <<"zz">>}),
    Tell(next, [Stream], " at the end"),
    {ok, All} = quorate_server:stream(compat_outbox),
    {Key, Result, _} = quorate_server:next(All),
    Tell(note, [{Key, Result}], " of next/1");
stream(Tell, elixir) ->
    Tell(note, ['Elixir.Enum':take('Elixir.Quorate.Server':stream(compat_outbox), 1)],
         " of stream/1").

outbox(Tell, Key) ->
    Server = {compat_outbox, Key},
    ok = block(true),
    ok = fail(Key, <<"to ", Key/binary>>),
    {ok, Failing} = quorate_server:work(Server),
    Tell(note, [[maps:without([status, at], Row) || Row <- Failing]], " of work/1 that fails"),
    ok = act(Server, []),
    ok = quorate_server:revert(Server, previous),
    ok = block(false),
    ok = await_work(Server, fun(Rows) -> [S || #{status := S} <- Rows] =:= [held, held] end),
    Tell(note, [[{Kind, Status} || #{kind := Kind, status := Status} <- work(Server)]],
         " of work/1 that is held"),
    Tell(held_work, [compat_outbox], ""),
    Tell(discard_work, [Server, waiting], ""),
    Tell(release_work, [Server], ""),
    ok = await_work(Server, fun(Rows) -> Rows =:= [] end),
    Tell(work, [Server], " that is done"),
    Tell(discard_work, [all], ""),
    Tell(release_work, [Server, waiting], "").

policies(Tell, Id) ->
    Tell(enforce_sandbox_isolation, [asleep(<<"enforced ", Id/binary>>), #{memory => 300}],
         " that sleeps"),
    Tell(enforced_policies, [], ""),
    _ = [Tell(remove_enforced_policy, [<<"enforced ", Id/binary>>], Label)
         || Label <- ["", " again"]],
    quorate:stop_sandbox(<<"enforced ", Id/binary>>).

%% Leaves the record of a policy. The sandbox never runs with it, so any host will do.
enforce(Id) ->
    ok = quorate:enforce_sandbox_isolation(asleep(Id), #{memory => 300}),
    quorate:stop_sandbox(Id).

asleep(Id) ->
    {ok, _} = quorate:create_sandbox(Id, {compat_box, start_link, [x]}, #{checkpoint => manual}),
    ok = quorate:sleep(Id),
    true = compat:await(sleeps, fun() ->
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end),
    Id.

%% On a blocked worker: returns when a job, a message and the projection of this key have failed.
fail(Key, To) ->
    ok = act({compat_outbox, Key}, compat_outbox:work(To)),
    await_work({compat_outbox, Key}, fun(Rows) ->
        lists:sort([Kind || #{kind := Kind, failures := N} <- Rows, N > 0])
            =:= [job, message, projection]
    end).

block(IsBlocked) ->
    lists:foreach(fun(#{name := Node}) -> erpc:call(Node, compat_outbox, block, [IsBlocked]) end,
                  quorate:workers()).

act(Server, Actions) ->
    {ok, ok} = quorate_server:call(Server, {actions, Actions}, 30000),
    ok.

work(Server) ->
    {ok, Rows} = quorate_server:work(Server),
    Rows.

await_work(Server, Fits) ->
    true = compat:await({work, Server}, fun() -> Rows = work(Server), Fits(Rows) orelse Rows end),
    ok.
