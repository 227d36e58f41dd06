%% SPDX-License-Identifier: Apache-2.0
%% Hosts that vanish without closing their connections, while these are full. The runtime then
%% suspends whoever signals through them, until `net_ticktime'. So a case that ends with the
%% connection still open and full has shown that nobody waited for it.
%%
%% Hosts 1 to 3 have members. The workers a and d are on host 1, c is on host 3, and b on host 4;
%% d uses the member of host 3.
-module(full_connection_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

-define(MEMBERS, [1, 2, 3]).
-define(WORKERS, [{a, 1, 4401, 1}, {b, 4, 4402, 2}, {c, 3, 4403, 3}, {d, 1, 4404, 3}]).
-define(CALL_MS, 30000).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [a_queue_keeps_the_order_and_has_a_limit, an_exit_does_not_repeat_an_answered_call,
     workers_learn_of_subscribers_after_a_disconnection, nobody_waits_for_a_vanished_host,
     a_node_exits_beside_a_full_connection, a_node_exits_after_it_gave_up_a_full_connection].

init_per_suite(Config) ->
    case test_net:build("qf" ++ os:getpid(), [4 | ?MEMBERS]) of
        {ok, Net} -> start(Net, quorate_ct:start(full_connection), Config);
        {error, Why} -> ct_net:skip(Why)
    end.

end_per_suite(Config) ->
    ok = quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)),
    test_net:tear_down(?config(net, Config)).

end_per_testcase(_, Config) ->
    mend(Config).

a_queue_keeps_the_order_and_has_a_limit(Config) ->
    [A, B] = workers([a, b], Config),
    Receiver = on(B, fun() -> spawn(fun() -> collect([]) end) end),
    ok = cut(4, [1], Config),
    ok = fill(A, name(B)),
    {Sender, Sent} = on(A, fun() ->
        Self = self(),
        Pid = spawn(fun() ->
            Ballast = <<0:(1 bsl 20)/unit:8>>,
            Self ! [N || N <- lists:seq(1, 200),
                         quorate_remote:send(Receiver, {N, Ballast}, noconnect) =:= ok],
            receive last -> send_last(Receiver) end
        end),
        receive Numbers -> {Pid, Numbers} end
    end),
    ?assert(length(Sent) > 50 andalso length(Sent) < 100, length(Sent)),
    ok = mend(Config),
    last = quorate_ct:call(A, erlang, send, [Sender, last]),
    Collected = fun() -> on(B, fun() -> collected(Receiver) end) end,
    ?assertEqual(Sent, quorate_ct:await(last, Collected)).

%% The exit signal of a server that moves races with its queued replies.
an_exit_does_not_repeat_an_answered_call(Config) ->
    [A, B, D] = workers([a, b, d], Config),
    Id = place("moves", A),
    _ = on(B, fun() -> in_background(fun() -> call("moves", add_later, #{}) end) end),
    Server = await_held(A),
    Add = fun() -> in_background(fun() -> call("moves", add, #{}) end) end,
    Callers = [on(B, Add) || _ <- lists:seq(1, 20)],
    true = quorate_ct:await(calls, fun() ->
        {messages, Messages} = quorate_ct:call(A, erlang, process_info, [Server, messages]),
        length([Call || {'$gen_call', _, _} = Call <- Messages]) =:= 20
    end),
    ok = cut(4, [1], Config),
    ok = fill(A, name(B)),
    continue = quorate_ct:call(A, erlang, send, [Server, continue]),
    ?assertEqual({ok, 21}, on(A, fun() -> call("moves", get, #{}) end)),
    ?assertMatch({ok, _}, quorate_ct:call(A, quorate, move_sandbox, [Id, name(D)])),
    ?assertEqual({ok, 21}, on(A, fun() -> call("moves", get, #{}) end)),
    ?assert(is_full(A, name(B))),
    ok = mend(Config),
    Results = [on(B, fun() -> result(Caller) end) || Caller <- Callers],
    ct:log("~p", [Results]),
    [case Result of {ok, N} -> ?assert(N =< 21); _ -> ?assertMatch({error, {ended, _}}, Result) end
     || Result <- Results],
    ?assertEqual({ok, 21}, on(A, fun() -> call("moves", get, #{}) end)).

%% As after `global' has disconnected them. The server doesn't run, so its relay monitors nobody.
workers_learn_of_subscribers_after_a_disconnection(Config) ->
    [A, B] = workers([a, b], Config),
    Subscriber = subscribe(B, "later"),
    Id = quorate_ct:call(A, quorate_server, id, [{?MODULE, "later"}]),
    IsKnown = fun() -> quorate_ct:call(A, quorate_server_watchers, is_watched, [Id]) end,
    true = quorate_ct:await(known, IsKnown),
    Watchers = quorate_ct:call(A, erlang, whereis, [quorate_server_watchers]),
    %% Otherwise the worker might not have forgotten the relay yet.
    ok = quorate_ct:call(A, sys, suspend, [Watchers]),
    true = quorate_ct:call(B, erlang, disconnect_node, [name(A)]),
    true = quorate_ct:await(down, fun() -> on(A, fun() ->
        {messages, Messages} = process_info(Watchers, messages),
        lists:keymember('DOWN', 1, Messages)
    end) end),
    ok = quorate_ct:call(A, sys, resume, [Watchers]),
    _ = quorate_ct:call(A, sys, get_state, [Watchers]),
    true = quorate_ct:await(known_again, IsKnown),
    _ = place("later", A),
    {ok, 1} = on(A, fun() -> call("later", add, #{}) end),
    true = await_notice(B, Subscriber, {event, added}).

nobody_waits_for_a_vanished_host(Config) ->
    [A, B, C, D] = workers([a, b, c, d], Config),
    _ = [place(Key, Worker) || {Key, Worker} <- [{"room", A}, {"mail", A}, {"own", D},
                                                 {"cart", C}, {"list", C}, {"seen", C}]],
    {ok, _} = quorate_ct:call(C, quorate, create_sandbox, [<<"plain">>, ct_counter:spec()]),
    {ok, _} = quorate_ct:call(C, quorate, move_sandbox, [<<"plain">>, name(C)]),
    {ok, _} = on(C, fun() -> quorate:register(named, spawn(timer, sleep, [infinity]), #{}) end),
    true = is_pid(quorate_ct:call(A, quorate, whereis_name, [named])),
    %% The first job puts the limiter on its node.
    [runs, runs] = [on(W, fun() -> job(Key) end) || {W, Key} <- [{C, "cart"}, {A, "mail"}]],
    Subscriber = subscribe(A, "seen"),
    _ = subscribe(C, "room"),
    _ = on(C, fun() -> in_background(fun() -> call("room", add_later, #{}) end) end),
    Server = await_held(A),
    Member = list_to_atom(ct_net:member(3)),
    ?assertEqual([D, C], [W || W <- [A, B, D, C],
                               hd(quorate_ct:call(W, quorate_node_table, members, [])) =:= Member]),
    ok = cut(3, [1, 2, 4], Config),
    Full = [{A, name(C)}, {D, name(C)}, {D, Member}],
    [ok = fill(From, To) || {From, To} <- Full],
    continue = quorate_ct:call(A, erlang, send, [Server, continue]),
    Short = #{timeout => 1000},
    Cases =
        [{A, fun() -> {error, _} = call("list", get, Short) end},
         {A, fun() -> {error, _} = call("list", get, Short#{idempotent => true}) end},
         {A, fun() -> quorate_server:cast({?MODULE, "list"}, ignored, Short) end},
         {A, fun() -> quorate_server:peek({?MODULE, "list"}, Short) end},
         {A, fun() -> quorate_server:keys(?MODULE) end},
         {A, fun() -> quorate:call(<<"plain">>, get, 1000) end},
         {A, fun() -> {error, _} = quorate:call({via, quorate, named}, get, 1000) end},
         {A, fun() -> {error, _} = quorate:execute_with_quorum({erlang, node, []},
                                                               Short#{node => name(C)}) end},
         {A, fun() -> {ok, 1} = call("cart", add, #{request_id => true}) end},
         {A, fun() -> {ok, 1} = call("seen", add, #{request_id => true}) end},
         {A, fun() -> runs = job("mail") end},
         {A, fun() -> {ok, _} = quorate_ct:retry(subscribed, [timeout, no_quorum], fun() ->
                                    quorate_server:subscribe({?MODULE, "room"})
                                end) end},
         {B, fun() -> {ok, 1} = call("room", get, #{request_id => true}) end},
         {D, fun() -> {ok, 1} = call("own", add, #{request_id => true}) end}],
    Started = [{W, on(W, fun() -> in_background(fun() -> timer:tc(Fun) end) end)}
               || {W, Fun} <- Cases],
    Results = [on(W, fun() -> result(Pid) end) || {W, Pid} <- Started],
    ct:log("~p", [Results]),
    ?assertEqual([], [Crash || {crashed, _, _} = Crash <- Results]),
    true = await_notice(A, Subscriber, {changed, 1}),
    [?assert(is_full(From, To), To) || {From, To} <- Full],
    [?assertWithin(4000, Us div 1000) || {Us, _} <- lists:sublist(Results, 3)].

%% The runtime flushes its ports before it exits. The host stays lost, so that would never end.
a_node_exits_beside_a_full_connection(Config) ->
    [A, #{peer := Peer} = B] = workers([a, b], Config),
    ok = cut(4, [1], Config),
    ok = fill(B, name(A)),
    OsPid = quorate_ct:call(B, os, getpid, []),
    ok = peer:cast(Peer, init, stop, []),
    true = quorate_ct:await(exit, fun() -> not filelib:is_dir("/proc/" ++ OsPid) end).

%% As after `net_ticktime'. The port is closing already, and still has its output.
a_node_exits_after_it_gave_up_a_full_connection(Config) ->
    [A, #{peer := Peer} = C] = workers([a, c], Config),
    true = quorate_ct:await(connected, fun() ->
        quorate_ct:call(C, net_adm, ping, [name(A)]) =:= pong
    end),
    ok = cut(3, [1], Config),
    ok = fill(C, name(A)),
    true = quorate_ct:call(C, erlang, disconnect_node, [name(A)]),
    OsPid = quorate_ct:call(C, os, getpid, []),
    ok = peer:cast(Peer, init, stop, []),
    true = quorate_ct:await(exit, fun() -> not filelib:is_dir("/proc/" ++ OsPid) end, 60000).

%% The server

init(_) -> {ok, 0}.

handle_call(get, _, N) ->
    {reply, N, N};
handle_call(keep, _, N) ->
    {reply, N, N, [{timer, keep, {in, 3600000}, none}]};
handle_call(add, _, N) ->
    {reply, N + 1, N + 1, [{publish, added}]};
handle_call(add_later, _, N) ->
    true = register(held, self()),
    receive continue -> true = unregister(held), {reply, N + 1, N + 1}
    after ?CALL_MS -> exit(forgotten)
    end;
handle_call({job, Whom}, _, N) ->
    {reply, ok, N, [{job, tell, {erlang, send, [Whom, runs]}, [{limit, api}]}]}.

handle_cast(_, N) -> {noreply, N}.

handle_async(_, _, N) -> {noreply, N}.

handle_timer(_, _, N) -> {noreply, N}.

%% On workers

call(Key, Request, Options) ->
    quorate_server:call({?MODULE, Key}, Request, maps:merge(#{timeout => ?CALL_MS}, Options)).

job(Key) ->
    {ok, ok} = call(Key, {job, self()}, #{request_id => true}),
    receive runs -> runs after ?CALL_MS -> never end.

in_background(Fun) ->
    spawn(fun() ->
                  Result = try Fun() catch _:Reason:Stack -> {crashed, Reason, Stack} end,
                  receive {result, Pid} -> Pid ! {self(), Result} end
          end).

result(Pid) ->
    Pid ! {result, self()},
    receive {Pid, Result} -> Result end.

send_last(Receiver) ->
    case quorate_remote:send(Receiver, last, noconnect) of
        ok -> ok;
        unsent -> receive after 10 -> send_last(Receiver) end
    end.

collect(Numbers) ->
    receive
        {N, _} when is_integer(N) -> collect([N | Numbers]);
        last -> _ = put(numbers, lists:reverse(Numbers)), timer:sleep(infinity)
    end.

collected(Receiver) ->
    case process_info(Receiver, dictionary) of
        {_, [{numbers, Numbers}]} -> {true, Numbers};
        _ -> false
    end.

%% Internals

start(Net, Context, Config) ->
    %% The cases choose the worker of each server.
    _ = [ct_net:start_member(Context, Net, I, ?MEMBERS, ["--rebalance", "none"]) || I <- ?MEMBERS],
    Entries = [[ct_net:member(I), "=", test_net:address(I), ":4370"] || I <- ?MEMBERS]
        ++ [io_lib:format("~s@~s=~s:~b", [Name, Address, Address, Port])
            || {Name, Host, Port, _} <- ?WORKERS, Address <- [test_net:address(Host)]],
    Env = [{"QUORATE_EPMD_NODES", lists:flatten(lists:join(",", Entries))}],
    Workers = [{Name, start_worker(Context, Net, Env, Worker)}
               || {Name, _, _, _} = Worker <- ?WORKERS],
    Nodes = [name(Worker) || {_, Worker} <- Workers],
    [true = quorate_ct:call(Worker, net_kernel, connect_node, [Node])
     || {_, Worker} <- Workers, Node <- Nodes],
    [{net, Net}, {context, Context} | Workers ++ Config].

%% Without `global', a disconnection hits only the two nodes. A worker is given one member, and
%% learns of the others from it. It would otherwise prefer that of its host, or whichever is ready.
start_worker(Context, Net, Env, {Name, Host, _, First}) ->
    Peer = quorate_ct:node(Context, atom_to_list(Name),
                           #{netns => test_net:ns(Net, Host), env => Env,
                             place => #{host => test_net:address(Host)},
                             args => ["-epmd_module", "quorate_epmd", "-connect_all", "false"]}),
    Member = #{node => list_to_atom(ct_net:member(First))},
    ok = quorate_ct:call(Peer, application, set_env,
                         [quorate, limits, #{api => #{concurrency => 4}}, [{persistent, true}]]),
    Worker = quorate_ct:attach(Peer, [Member], #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    Worker.

workers(Names, Config) -> [?config(Name, Config) || Name <- Names].

name(#{node := Node}) -> Node.

place(Key, Worker) ->
    on(Worker, fun() ->
        {ok, 0} = call(Key, keep, #{request_id => true}),
        Id = quorate_server:id({?MODULE, Key}),
        {ok, _} = quorate:move_sandbox(Id, node()),
        Id
    end).

await_held(Worker) ->
    quorate_ct:await(held, fun() ->
        case quorate_ct:call(Worker, erlang, whereis, [held]) of
            undefined -> false;
            Pid -> {true, Pid}
        end
    end).

subscribe(Worker, Key) ->
    on(Worker, fun() ->
        Self = self(),
        Pid = spawn(fun() -> Self ! quorate_server:subscribe({?MODULE, Key}), timer:sleep(infinity)
                    end),
        receive Result -> {ok, _} = Result, Pid end
    end).

await_notice(Worker, Subscriber, Notice) ->
    quorate_ct:await(Notice, fun() ->
        {_, Messages} = quorate_ct:call(Worker, erlang, process_info, [Subscriber, messages]),
        lists:keymember(Notice, 3, Messages)
    end).

cut(Host, Others, Config) ->
    test_net:rules(?config(net, Config),
                   test_net:drop_all([{Host, I} || I <- Others] ++ [{I, Host} || I <- Others])).

mend(Config) -> test_net:rules(?config(net, Config), []).

%% 20 MB are more than the kernel takes, so the sender stays suspended.
fill(Worker, Node) ->
    _ = on(Worker, fun() ->
        Ballast = <<0:50000/unit:8>>,
        spawn(fun() -> [erlang:send({nobody, Node}, Ballast, [noconnect]) || _ <- lists:seq(1, 400)]
              end)
    end),
    true = quorate_ct:await({full, Node}, fun() -> is_full(Worker, Node) end),
    ok.

%% Several times, since the kernel may still be taking data.
is_full(Worker, Node) ->
    on(Worker, fun() ->
        lists:all(fun(_) ->
                          ok = timer:sleep(10),
                          erlang:send({nobody, Node}, probe, [noconnect, nosuspend]) =:= nosuspend
                  end, lists:seq(1, 5))
    end).
