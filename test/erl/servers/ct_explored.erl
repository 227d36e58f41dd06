%% SPDX-License-Identifier: Apache-2.0
%% Small correct applications with their tests, for explore_SUITE and test/bench/explore.
-module(ct_explored).
-behaviour(quorate_server).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_explored_page, [open/1, open/2, click/2, notices/1]).
-import(quorate_explore, [concurrently/1, await_tasks/0, advance/1]).

correct() ->
    [transfers, steps, parallel_steps, expiry, limits, nested, subscription, projection]
        ++ races() ++ subscribers().

subscribers() -> [page, clicking_pages, reacting_page, streaming_page, deleted_page].

%% In each of these, one event releases several processes, or the real time could decide an order.
races() -> [repeated_calls, tickets, answered_together, one_limit, sleeps].

run(Name, Options) when is_atom(Name) ->
    run(fun ?MODULE:Name/0, Options);
run(Test, Options) ->
    quorate_explore:run(Test, Options).

fails(Test, Options, Text) ->
    Result = run(Test, Options),
    Report = quorate_explore:format(Result),
    ?assertNotEqual(nomatch, string:find(Report, Text), Report),
    {error, Failure} = Result,
    Failure.

call(Key, Request) ->
    {ok, Reply} = quorate_server:call(server(Key), Request, #{request_id => true}),
    Reply.

server(Key) when is_atom(Key) -> {?MODULE, atom_to_binary(Key)};
server(Key) -> {?MODULE, Key}.

act(Key, Actions) -> call(Key, {act, Actions}).

log(Key) ->
    {ok, Log} = quorate_server:peek(server(Key)),
    Log.

%% The world outside is the mailbox of the test.
effect(What) ->
    [Test] = quorate_server_table:scope_users(quorate_server_table:scope()),
    Test ! {effect, What}.

effects() ->
    {messages, Messages} = process_info(self(), messages),
    [What || {effect, What} <- Messages].

%% The tests. Some keys are random, as those from a database would be.

transfers() ->
    [A, B] = [rand:uniform(1 bsl 50) || _ <- [a, b]],
    concurrently([fun() -> act(A, [send(B, 1), send(c, 2), send(B, 3)]) end,
                  fun() -> act(B, [send(c, {forward, A, 4})]) end]),
    ?assertEqual([[4], [1, 3], [2]], [log(Key) || Key <- [A, B, c]]).

%% A step may run again, but never after the next one has begun. A server without a state would
%% save each change at once, and so hide a missing write.
steps() ->
    call(a, {add, placed}),
    act(a, [{job, pay, {?MODULE, in_order, [[charge, ship]]}}]),
    await_tasks(),
    ?assertEqual(lists:sort(effects()), effects()),
    ?assertMatch([{charge, _}, {ship, _}], lists:usort(effects())),
    ?assertEqual([placed, {pay, {ok, done}}], log(a)).

parallel_steps() ->
    act(a, [{job, ask, {?MODULE, at_once, [[x, y]]}, #{timeout => 60000}}]),
    await_tasks(),
    ?assertMatch([{x, _}, {y, _}], lists:usort(effects())),
    ?assertEqual([{ask, {ok, [x, y]}}], log(a)).

expiry() ->
    act(a, [{timer, expire, {in, 900000}, none}, {timer, tick, {every, 600000}, none}]),
    [Paid, ok] = concurrently([fun() -> call(a, pay) end, fun() -> advance(1000) end]),
    advance(900000),
    ?assertEqual([Paid], log(a)).

limits() ->
    ok = quorate_server:set_limit(one, #{concurrency => 1}),
    ok = quorate_server:set_limit(slow, #{rate => {1, minute}}),
    Job = fun(Limit) -> {job, Limit, {?MODULE, in_order, [[]]}, #{limit => Limit}} end,
    concurrently([fun() -> act(Key, [Job(one), Job(slow)]) end || Key <- [a, b]]),
    [?assertEqual([{one, {ok, done}}, {slow, {ok, done}}], lists:sort(log(Key))) || Key <- [a, b]].

nested() ->
    ?assertEqual([ok, ok, ok], concurrently([fun() -> call(a, {through, c, 1}) end,
                                             fun() -> call(a, {through, c, 2}) end,
                                             fun() -> call(b, later) end])),
    ?assertEqual([1, 2], lists:sort(log(c))).

subscription() ->
    call(a, {add, 1}),
    {ok, [1]} = quorate_server:subscribe(server(a)),
    act(b, [send(a, 2)]),
    await_tasks(),
    call(a, {add, 3}),
    receive {quorate_server, _, {changed, [1, 2, 3]}} -> ok end.

projection() ->
    concurrently([fun() -> {ok, ok} = quorate_server:call({ct_explored_row, 1}, add) end
                  || _ <- [1, 2]]),
    ?assertMatch({_, 2}, lists:max(effects())).

%% A crash of a server that waits for another has three calls sent again.
repeated_calls() ->
    concurrently([fun() -> call(a, {through, c, N}) end || N <- [1, 2, 3]]),
    ?assertEqual([1, 2, 3], lists:sort(log(c))).

%% Two senders wait for their tickets while the receiver waits for another server.
tickets() ->
    concurrently([fun() -> act(b, [send(a, 1)]) end, fun() -> act(d, [send(a, 2)]) end,
                  fun() -> call(a, {ask, c, later}) end]),
    ?assertEqual([1, 2], lists:sort(log(a))).

%% The next calls depend on which client continues first.
answered_together() ->
    Order = atomics:new(1, []),
    call(b, {add, 0}),
    Client = fun(Own) ->
        ok = call(a, meet),
        case atomics:add_get(Order, 1, 1) of Own -> call(b, {add, Own}); _ -> act(b, []) end
    end,
    concurrently([fun() -> Client(Own) end || Own <- [1, 2]]),
    ?assert(lists:member(lists:sort(log(b)), [[0], [0, 1, 2]])).

one_limit() ->
    ok = quorate_server:set_limit(one, #{concurrency => 1}),
    Job = fun(Name) -> {job, Name, {?MODULE, in_order, [[]]}, #{limit => one}} end,
    Keys = [rand:uniform(1 bsl 50) || _ <- [a, b]],
    concurrently([fun() -> act(Key, [Job(x), Job(y)]) end || Key <- Keys]),
    [?assertEqual([{x, {ok, done}}, {y, {ok, done}}], lists:sort(log(Key))) || Key <- Keys].

%% By the real clock, the timer is due while the server sleeps.
sleeps() ->
    call(a, {add, 1}),
    call(a, {stop, [{timer, expire, {in, 1}, none}]}),
    call(b, {add, 1}),
    advance(1),
    await_tasks(),
    ?assertEqual([1, expired], log(a)).

page() ->
    Page = open(a),
    concurrently([fun() -> call(a, {add, N}) end || N <- [1, 2]]),
    ?assertEqual([1, 2], shown(Page)).

%% Each page sees its own change at once.
clicking_pages() ->
    Client = fun(N) ->
        Page = open(a),
        click(Page, fun() -> call(a, {add, N}) end),
        ?assert(lists:member(N, shown(Page))),
        Page
    end,
    Test = self(),
    Pages = concurrently([fun() -> put('$ancestors', [Test]), Client(N) end || N <- [1, 2]]),
    ?assertEqual([[1, 2], [1, 2]], lists:map(fun shown/1, Pages)).

%% One subscriber copies the views to a server that has another subscriber.
reacting_page() ->
    open(a, fun({changed, View}) -> call(b, {add, lists:sort(View)}) end),
    Page = open(b),
    concurrently([fun() -> call(a, {add, 1}) end, fun() -> act(c, [send(a, 2)]) end]),
    ?assert(lists:member([1, 2], shown(Page))).

streaming_page() ->
    Early = open(a, fun({ended, _}) -> call(b, {add, ended}); (_) -> ok end),
    act(a, [{job, j, {?MODULE, stream, []}}]),
    call(a, {add, 1}),
    Late = open(a),
    await_tasks(),
    ?assertEqual([[1, {j, {ok, done}}]], lists:usort([shown(Early), shown(Late)])),
    ?assertEqual([Name || {started, Name} <- notices(Early)],
                 [Name || {ended, Name} <- notices(Early)]).

deleted_page() ->
    Page = open(a),
    {ok, ok} = quorate_server:call(server(a), {add, 1}),
    ok = quorate_server:delete(server(a)),
    call(a, {add, 2}),
    call(a, {stop, []}),
    act(b, [send(a, 3)]),
    await_tasks(),
    ?assertEqual([2, 3], shown(Page)).

shown(Page) -> lists:sort(ct_explored_page:view(Page)).

send(Key, Message) -> {send, server(Key), Message}.

%% The jobs

in_order(Names) ->
    [quorate_server:step(Name, fun(Key) -> effect({Name, Key}) end) || Name <- Names],
    done.

stream() ->
    ok = quorate_server:publish(first, #{keep => true}),
    in_order([think]),
    ok = quorate_server:publish(second, #{keep => true}),
    done.

at_once(Names) ->
    Job = self(),
    Callers = [Job | get('$callers')],
    Step = fun(Name) ->
        put('$callers', Callers),
        quorate_server:step(Name, fun(Key) -> timer:sleep(1), effect({Name, Key}), Name end)
    end,
    Pids = [spawn_link(fun() -> Job ! {self(), Step(Name)} end) || Name <- Names],
    [receive {Pid, Result} -> Result end || Pid <- Pids].

%% The server, whose state is a log

init(_) -> {ok, []}.

view([slow_view] = Log) -> timer:sleep(20), Log;
view(Log) -> Log.

handle_call({act, Actions}, _, Log) ->
    {reply, ok, Log, Actions};
handle_call({stop, Actions}, _, Log) ->
    {stop, normal, ok, Log, Actions};
handle_call({add, Entry}, _, Log) ->
    {reply, ok, Log ++ [Entry]};
handle_call({add, Entry, Actions}, _, Log) ->
    {reply, ok, Log ++ [Entry], Actions};
handle_call({run, Fun}, _, Log) ->
    {reply, Fun(), Log};
handle_call(pay, _, []) ->
    {reply, paid, [paid], [{cancel, expire}]};
handle_call(pay, _, [expired] = Log) ->
    {reply, expired, Log};
handle_call({through, Key, Entry}, _, Log) ->
    {ok, ok} = quorate_server:call(server(Key), {add, Entry}, #{request_id => Entry}),
    {reply, ok, Log};
handle_call({ask, Key, Request}, _, Log) ->
    {reply, quorate_server:call(server(Key), Request), Log};
handle_call(meet, From, Log) ->
    case erase(caller) of
        undefined -> put(caller, From), {noreply, Log};
        First -> {reply, ok, Log, [{reply, First, ok}]}
    end;
handle_call(later, From, Log) ->
    put(caller, From),
    {noreply, Log, [{timer, answer, {in, 100}, none}]}.

handle_cast({forward, Key, Entry}, Log) -> {noreply, Log, [send(Key, Entry)]};
handle_cast(Entry, Log) -> {noreply, Log ++ [Entry]}.

handle_async(Name, Result, Log) -> {noreply, Log ++ [{Name, Result}]}.

handle_timer(expire, _, Log) -> {noreply, Log ++ [expired]};
handle_timer(answer, _, Log) -> {noreply, Log, [{reply, get(caller), ok}]};
handle_timer(note, _, Log) -> {noreply, Log ++ [quorate_server:now()]};
handle_timer(tick, _, Log) -> {noreply, Log}.
