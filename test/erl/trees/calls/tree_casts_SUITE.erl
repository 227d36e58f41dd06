%% SPDX-License-Identifier: Apache-2.0
%% Casts between trees whose node stops, what a node's relays may cost, and a full connection.
-module(tree_casts_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

-define(WAIT_MS, 60000).
-define(WAIT, #{timeout => ?WAIT_MS}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [casts_outlast_their_node, the_last_node_logs_its_casts, a_queue_is_bounded,
     a_queue_uses_free_memory, a_few_relays_stay,
     relays_make_room_for_processes, relays_make_room_in_memory, a_blocked_restore_is_logged].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% The trees of a pair count to each other. Half of them cast to a looked-up pid.
casts_outlast_their_node(Given) ->
    Config = ct_cluster:start(?config(context, Given), [], Given),
    Leaver = worker("leaver", Config),
    Numbers = lists:seq(0, 11),
    on(Leaver, fun() -> [create(N, {0, []}) || N <- Numbers] end),
    Home = worker("home", Config),
    on(Leaver, fun() ->
        [ok = call(N, fun(State) -> self() ! {count, to(N bxor 1)}, State end) || N <- Numbers],
        await_casts(Numbers),
        ok = application:stop(quorate)
    end),
    on(Home, fun() ->
        await_casts(Numbers),
        [?assertEqual(lists:seq(1, length(Got)), Got) || N <- Numbers, Got <- [received(N)]]
    end).

the_last_node_logs_its_casts(Config) -> on(local([], Config), fun() ->
    create(1, 0),
    ok = quorate_agent:leave(),
    ct_trees:follow_log(),
    ok = gen_server:cast(name(1), 1),
    ok = application:stop(quorate),
    ct_trees:await_log("may be lost")
end).

%% The tree waits in its init.
a_queue_is_bounded(Config) -> flood(20, 32, Config).

a_queue_uses_free_memory(Config) -> flood(200, 50, Config).

flood(FreeMib, KeptMib, Config) -> on(local([], Config), fun() ->
    set_free_memory(FreeMib, Config),
    create(1, {0, []}),
    true = ct_releases:sleep(id(1)),
    ct_trees:follow_log(),
    true = register(?MODULE, self()),
    [gen_server:cast(name(1), {N, Mib}) || Mib <- [binary:copy(<<0>>, 1 bsl 20)],
                                           N <- lists:seq(1, 100)],
    Root = ct_trees:reached(),
    ?assertExit({busy, _}, gen_server:call(name(1), get, 20000)),
    ct_trees:await_log("may be lost (busy)"),
    Root ! go,
    ?awaitMatch([_ | _], catch received(1)),
    ?assertEqual(lists:seq(1, KeptMib), received(1))
end).

relays_make_room_for_processes(Config) -> on(local(["+P", "1024"], Config), fun() ->
    {Kept, Relays} = look_up(400),
    ?assertEqual(Relays, alive(Relays)),
    fill_with_processes(730),
    assert_oldest_leave(Kept, Relays)
end).

%% Something else has filled the node, so their exit would gain nothing.
a_few_relays_stay(Config) -> on(local(["+P", "8192"], Config), fun() ->
    set_free_memory(50, Config),
    fill_with_processes(6000),
    {_, Relays} = look_up(300),
    ?awaitMatch(301, ets:info(quorate_tree_relay_limit, size)),
    timer:sleep(3500), % for a pass of the server, and the exits that would follow it
    ?assertEqual(Relays, alive(Relays))
end).

relays_make_room_in_memory(Config) -> on(local([], Config), fun() ->
    set_free_memory(5, Config),
    {Kept, Relays} = look_up(300),
    assert_oldest_leave(Kept, Relays)
end).

%% The oldest relays are of a running tree, monitored, and linked. A tree can have many names.
look_up(Count) ->
    [Running, Monitored, Linked, First] =
        [begin create(N, 0), quorate_tree:whereis_name(id(N)) end || N <- [1, 2, 3, 4]],
    _ = monitor(process, Monitored),
    true = link(Linked),
    [true = ct_releases:sleep(id(N)) || N <- [2, 3, 4]],
    {[Running, Monitored, Linked],
     [First | [begin timer:sleep(1), quorate_tree_names:lasting_relay({id(4), {name, N}}) end
               || N <- lists:seq(1, Count)]]}.

assert_oldest_leave(Kept, Relays) ->
    ?awaitMatch([], alive(lists:sublist(Relays, 10))),
    ?assertEqual([lists:last(Relays) | Kept], alive([lists:last(Relays) | Kept])),
    ?assertEqual(0, gen_server:call(quorate_tree:whereis_name(id(4)), get, ?WAIT_MS)).

a_blocked_restore_is_logged(Config) ->
    Context = ?config(context, Config),
    [Home, #{node := Far, os_pid := OsPid}] =
        [quorate_ct:node(Context, Name) || Name <- ["home", "far"]],
    _ = ct_nodes:run_application(Home, [{member, local}, {data_dir, temporary}]),
    Member = on(Home, fun() ->
        Pid = spawn(Far, timer, sleep, [infinity]),
        ct_trees:create([ct_plant:server(a, 0)]),
        {ok, ok} = ct_trees:saved(a, fun(_) -> {monitor(process, Pid), Pid} end),
        true = ct_trees:sleep(),
        Pid
    end),
    ok = quorate_ct:signal(OsPid, "STOP"),
    try on(Home, fun() ->
        _ = [spawn(erlang, send, [Member, <<0:(1 bsl 23)>>]) || _ <- lists:seq(1, 64)],
        ?awaitMatch(nosuspend, erlang:send(Member, probe, [nosuspend])),
        ct_trees:follow_log(),
        Caller = ct_trees:async(fun() -> ct_trees:state(a) end),
        ct_trees:await_log("waits for the full connection"),
        true = erlang:disconnect_node(Far),
        ct_trees:result(Caller)
    end)
    after
        quorate_ct:signal(OsPid, "CONT")
    end.

%% The server

init(State) ->
    case whereis(?MODULE) of
        undefined -> ok;
        Test -> Test ! {reached, self()}, receive go -> ok end
    end,
    {ok, State}.

handle_call(Request, From, State) -> ct_plant:handle_call(Request, From, State).

handle_cast({N, _}, {Sent, Got}) -> {noreply, {Sent, [N | Got]}}.

handle_info({count, To}, {Sent, Got}) ->
    ok = gen_server:cast(To, {Sent + 1, <<>>}),
    _ = erlang:send_after(5, self(), {count, To}),
    {noreply, {Sent + 1, Got}}.

%% Helpers

fill_with_processes(Count) ->
    [spawn_link(timer, sleep, [infinity])
     || _ <- lists:seq(erlang:system_info(process_count), Count)].

%% Only the relays see this control group.
set_free_memory(Mib, Config) ->
    Dir = ?config(priv_dir, Config),
    [ok = file:write_file(filename:join(Dir, File), integer_to_list(Size bsl 20))
     || {File, Size} <- [{"memory.max", 1000}, {"memory.current", 1000 - Mib}]],
    Name = quorate_tree_relay_limit,
    ok = supervisor:terminate_child(quorate_sup, Name),
    {ok, _} = gen_server:start_link({local, Name}, Name, {#{}, [{v2, Dir}]}, []).

to(N) when N < 6 -> name(N);
to(N) -> quorate_tree:whereis_name(id(N)).

await_casts(Numbers) ->
    [?awaitMatch(true, length(received(N)) > Before + 10)
     || {N, Before} <- [{Each, length(received(Each))} || Each <- Numbers]].

received(N) -> lists:reverse(element(2, call(N, get))).

alive(Pids) -> lists:filter(fun erlang:is_process_alive/1, Pids).

id(N) -> integer_to_binary(N).

name(N) -> {via, quorate_tree, id(N)}.

call(N, Request) -> gen_server:call(name(N), Request, ?WAIT_MS).

create(N, State) ->
    Start = {gen_server, start_link, [name(N), ?MODULE, State, []]},
    {ok, _} = quorate:create_sandbox(id(N), Start, ?WAIT#{tree => true}).

local(Args, Config) ->
    Node = quorate_ct:node(?config(context, Config), "local", #{name => false, args => Args}),
    _ = ct_nodes:run_application(Node, [{member, local}, {data_dir, temporary}]),
    Node.

worker(Name, Config) ->
    [Member | _] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), Name, Members, #{sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.
