%% SPDX-License-Identifier: Apache-2.0
%% Moves money between the children of trees with saved calls, while children crash, nodes die and
%% links are cut. Three hosts have a member and a worker each. SEED and ROUNDS choose the faults.
%% Each tree also has a clerk, whose acknowledged timers and monitors must each be handled once.
%% Vouchers are trees that a call ends, so only one caller of each may get a reply.
%% Durable diaries must keep all that a reply has shown, including that of a read.
%% Tills always owe the reply to a long poll. Before each fault a higher version of their code is
%% loaded, and each state must be converted once. Host 3 has the next release of an application,
%% whose deployments are rolled back while its vouchers end.
-module(tree_chaos_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).

-define(HOSTS, [1, 2, 3]).
-define(BANKS, [north, south, west]).
-define(FAULTS, [crashes, move, kill, cut, deploy]).
-define(DIARIES, [red, green]).
-define(TILLS, [left, right, deployed]).
-define(CALLERS, 9).
-define(WAIT, #{timeout => 40000}).

suite() -> [{timetrap, {minutes, 30}}].

all() -> [no_money_is_lost].

init_per_suite(Config) ->
    case test_net:build("qt" ++ os:getpid(), ?HOSTS) of
        {ok, Net} -> [{net, Net}, {context, quorate_ct:start(tree_chaos)} | Config];
        {error, Why} -> ct_net:skip(Why)
    end.

end_per_suite(Config) ->
    ok = ct_cluster:stop(Config),
    test_net:tear_down(?config(net, Config)).

no_money_is_lost(Config) ->
    Seed = list_to_integer(os:getenv("SEED", "1")),
    _ = rand:seed(exsss, Seed),
    _ = [ets:new(Table, [named_table, public])
         || Table <- [workers, acknowledged, promises, tills]],
    true = ets:insert(tills, {vsn, 1}),
    [start_member(Host, Config) || Host <- ?HOSTS],
    [start_worker(Host, Config) || Host <- ?HOSTS],
    lists:foreach(fun create/1, ?BANKS),
    Callers = [ct_trees:async(fun() -> rand:seed(exsss, {Seed, N, 0}), transfers(N, 1) end)
               || N <- lists:seq(1, ?CALLERS)],
    Clients = [ct_trees:async(fun() -> rand:seed(exsss, {Seed, N, 1}), appointments(Bank, 1) end)
               || {N, Bank} <- lists:enumerate(?BANKS)],
    [until_ok(fun() -> ct_diary:create(Diary) end) || Diary <- ?DIARIES],
    Writers = [ct_trees:async(fun() -> rand:seed(exsss, {Seed, N, 2}), write(Diary) end)
               || {N, Diary} <- lists:enumerate(?DIARIES ++ ?DIARIES)],
    lists:foreach(fun open_till/1, ?TILLS),
    Payers = [ct_trees:async(fun() -> rand:seed(exsss, {Seed, N, 3}), pay(Till, 0, 0) end)
              || {N, Till} <- lists:enumerate(?TILLS)],
    Pollers = [ct_trees:async(fun() -> rand:seed(exsss, {Seed, N, 4}), poll(Till, 0) end)
               || {N, Till} <- lists:enumerate(?TILLS)],
    Vouchers = [Each || _ <- lists:seq(1, list_to_integer(os:getenv("ROUNDS", "1"))),
                        {_, Fault} <- lists:sort([{rand:uniform(), F} || F <- ?FAULTS]),
                        Each <- with_vouchers(Fault, Config)],
    [Pid ! stop || {Pid, _} <- Callers ++ Clients ++ Writers ++ Payers ++ Pollers],
    Attempts = lists:sum([ct_trees:result(Caller) || Caller <- Callers]),
    lists:foreach(fun check/1, ?BANKS),
    lists:zipwith(fun check_clerk/2, ?BANKS, lists:map(fun ct_trees:result/1, Clients)),
    Payments = lists:map(fun payments/1, Vouchers),
    ?assertEqual(1, lists:max([Count || {_, Count} <- Payments]), Payments),
    lists:foreach(fun ct_trees:result/1, Writers),
    lists:foreach(fun check_diary/1, ?DIARIES),
    lists:zipwith3(fun check_till/3, ?TILLS, Payers, Pollers),
    {ok, Starts} = file:consult(audits(Config)),
    ct:pal("~b of ~b transfers acknowledged; ~b starts audited",
           [ets:info(acknowledged, size), Attempts, length(Starts)]),
    ?assertMatch([_, _, _ | _], Starts),
    ?assertEqual([], [Start || {_, Sum} = Start <- Starts, Sum =/= 0]).

check(Bank) ->
    Bookings = until_ok(fun() -> quorate_tree:run(Bank, {ct_bank, bookings, [Bank]}, ?WAIT) end),
    ByKey = maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, N}) -> N end, Bookings),
    ?assertEqual(#{}, maps:filter(fun(_, Amounts) -> lists:sort(Amounts) =/= [-1, 1] end, ByKey)),
    ?assertEqual([], [Key || [Key] <- ets:match(acknowledged, {'$1', Bank}),
                             not is_map_key(Key, ByKey)]).

check_clerk(Bank, Acknowledged) ->
    Expected = [Message || N <- Acknowledged, Message <- [{ring, N}, {down, N}]],
    Log = fun() -> until_ok(fun() -> quorate:call({Bank, clerk}, get) end) end,
    ?assertMatch([_, _, _ | _], Acknowledged),
    ?awaitMatch([], Expected -- Log()),
    All = Log(),
    ?assertEqual([], All -- lists:usort(All)).

payments({Id, Callers}) ->
    Results = lists:map(fun ct_trees:result/1, Callers),
    Last = until_ok(fun() ->
        case ct_voucher:redeem(call, Id, 5000) of
            {error, not_found} -> {ok, gone};
            Result -> Result
        end
    end),
    {Id, length([paid || {ok, ok} <- [{ok, Last} | Results]])}.

check_diary(Diary) ->
    Entries = until_ok(fun() -> ct_diary:settled_entries(Diary) end),
    {Ways, Promises} = lists:unzip([Each || [Each] <- ets:match(promises, {'_', Diary, '$1'})]),
    ct:pal("diary ~w: ~b replies, ~b entries, ~b tasks interrupted",
           [Diary, length(Ways), length(Entries), length([Key || {Key, interrupted} <- Entries])]),
    ?assertEqual([], ct_diary:ways() -- Ways),
    ct_diary:check(Promises, Entries).

check_till(Till, Payer, Poller) ->
    Bounds = ct_trees:result(Payer),
    ok = check_euros(until_ok(fun() -> ask_till(Till, euros, 5000) end), Bounds),
    #{first := First, conversions := Steps, vsn := Last} =
        until_ok(fun() -> ask_till(Till, history, 5000) end),
    Replies = ct_trees:result(Poller),
    ct:pal("till ~w: ~w payments, ~b polls answered, converted ~w", [Till, Bounds, Replies, Steps]),
    ?assert(Replies > 0),
    ?assertEqual(ets:lookup_element(tills, vsn, 2), Last),
    {From, To} = lists:unzip(Steps),
    ?assertEqual([First | To], From ++ [Last]),
    ?assertEqual(lists:usort([First | To]), [First | To]).

check_euros(Euros, {Acknowledged, Attempts} = Bounds) ->
    ?assert(Euros == round(Euros) andalso Euros >= Acknowledged andalso Euros =< Attempts,
            {Euros, Bounds}).

%% The auditor's adapter, which runs at each start of a tree, before any call.

save(Bank) -> Bank.

restore(Bank, _) ->
    Sum = lists:sum([Amount || {_, Amount} <- ct_bank:bookings(Bank)]),
    ok = file:write_file(os:getenv("AUDITS"), io_lib:format("~w.~n", [{Bank, Sum}]), [append, raw]),
    Bank.

%% The load

create(Bank) ->
    Options = ?WAIT#{tree => #{children => #{auditor => ?MODULE}, save_calls => true}},
    until_ok(fun() -> quorate:ensure_sandbox(Bank, {ct_bank, Bank}, Options) end),
    until_ok(fun() -> quorate_tree:run(Bank, {ct_bank, open, [Bank]}, ?WAIT#{save => true}) end),
    Hire = {supervisor, start_child, [ct_bank:name(Bank, root), ct_plant:named(teller(Bank), 0)]},
    until_ok(fun() -> quorate_tree:run(Bank, Hire, ?WAIT#{save => true}) end),
    Clerk = {supervisor, start_child, [ct_bank:name(Bank, root),
                                       (ct_waiter:child(ct_bank:name(Bank, clerk)))#{id := clerk}]},
    until_ok(fun() -> quorate_tree:run(Bank, Clerk, ?WAIT#{save => true}) end),
    until_ok(fun() -> {quorate:schedule_checkpoints(Bank, #{interval => 50}), ok} end).

transfers(Caller, Count) ->
    Bank = lists:nth(Caller rem length(?BANKS) + 1, ?BANKS),
    From = pick([a, b, c]),
    Work = {ct_bank, transfer, [Bank, {Caller, Count}, From, pick([a, b, c] -- [From])]},
    case anywhere(fun() -> transfer(Caller rem 2, Bank, Work) end) of
        {ok, ok} -> ets:insert(acknowledged, {{Caller, Count}, Bank});
        {error, _} -> timer:sleep(10)
    end,
    receive stop -> Count after rand:uniform(10) -> transfers(Caller, Count + 1) end.

%% Half of the callers use a name, as unchanged code would.
transfer(0, Bank, Work) ->
    quorate_tree:run(Bank, Work, #{save => true, timeout => 1500});
transfer(1, Bank, {Module, Function, Args}) ->
    Request = {ask, fun(_) -> apply(Module, Function, Args) end},
    try {ok, gen_server:call(teller(Bank), Request, 1500)}
    catch exit:Reason -> {error, Reason}
    end.

teller(Bank) -> {via, quorate_tree, {Bank, teller}}.

%% Sets a timer, and joins with a process that soon exits. Returns the acknowledged numbers.
appointments(Bank, N) ->
    [Delay, Stay] = [rand:uniform(1500) || _ <- [timer, member]],
    Result = anywhere(fun() ->
        Steps = [{timer, Delay, {ring, N}}, {keep, N, {monitor, spawn(timer, sleep, [Stay])}}],
        quorate:call({Bank, clerk}, Steps, #{save => true, timeout => 1500})
    end),
    Later = receive stop -> [] after 50 -> appointments(Bank, N + 1) end,
    case Result of
        {ok, ok} -> [N | Later];
        {error, _} -> Later
    end.

issue(Options) ->
    Ids = [integer_to_binary(erlang:unique_integer([positive])) || _ <- lists:seq(1, 12)],
    [until_ok(fun() -> ct_voucher:issue(Id, #{}, Options) end) || Id <- Ids],
    Ids.

%% Each host tries each voucher, around the beginning of the next fault.
redeem(Ids) ->
    [{Id, [redeem(Id, Host, pick(ct_voucher:ways()), rand:uniform(800)) || Host <- ?HOSTS]}
     || Id <- Ids].

redeem(Id, Host, Way, Delay) ->
    ct_trees:async(fun() ->
        timer:sleep(Delay),
        at(Host, fun() -> ct_voucher:redeem(Way, Id, 12000) end)
    end).

write(Diary) ->
    [begin timer:sleep(rand:uniform(30)), use(Way, Diary) end || Way <- ct_diary:ways()],
    receive stop -> ok after 0 -> write(Diary) end.

use(Way, Diary) ->
    Key = erlang:unique_integer(),
    case anywhere(fun() -> ct_diary:use(Way, Diary, Key) end) of
        {ok, Promise} -> ets:insert(promises, {Key, Diary, {Way, Promise}});
        {error, _} -> false
    end.

open_till(Till) ->
    Options = maps:from_list([{app, shop} || Till =:= deployed]),
    All = maps:merge(?WAIT#{tree => true}, Options),
    until_ok(fun() -> quorate:ensure_sandbox(Till, ct_till:child(Till), All) end).

pay(Till, Acknowledged, Attempts) ->
    Ask = fun(Request) -> anywhere(fun() -> ask_till(Till, Request, 1500) end) end,
    Paid = Acknowledged + length([ok || {ok, ok} <- [Ask({add, 1})]]),
    _ = [check_euros(Euros, {Paid, Attempts + 1}) || {ok, Euros} <- [Ask(euros)]],
    _ = rand:uniform(10) =:= 1 andalso Ask(release),
    receive stop -> {Paid, Attempts + 1}
    after rand:uniform(50) -> pay(Till, Paid, Attempts + 1)
    end.

poll(Till, Replies) ->
    Next = case anywhere(fun() -> ask_till(Till, poll, 4000) end) of
               {ok, released} -> Replies + 1;
               {error, _} -> timer:sleep(10), Replies
           end,
    receive stop -> Next after 0 -> poll(Till, Next) end.

ask_till(Till, Request, Ms) ->
    try {ok, gen_server:call({via, quorate_tree, Till}, Request, Ms)}
    catch exit:Reason -> {error, Reason}
    end.

await_progress() ->
    Count = fun(Caller) -> length(ets:match(acknowledged, {{Caller, '_'}, '_'})) end,
    [await({progress, Caller}, fun() -> Count(Caller) > Before + 3 end)
     || {Caller, Before} <- [{Each, Count(Each)} || Each <- lists:seq(1, ?CALLERS)]].

anywhere(Fun) -> at(pick(?HOSTS), Fun).

at(Host, Fun) ->
    try on(ets:lookup_element(workers, Host, 2), Fun)
    catch exit:Reason -> {error, Reason} % that node was killed
    end.

until_ok(Fun) ->
    await(Fun, fun() -> case anywhere(Fun) of {ok, Value} -> {true, Value}; _ -> false end end).

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% The faults

with_vouchers(Fault, Config) ->
    ok = hot_load(),
    Vouchers = case Fault of
                   deploy -> deploy(issue(#{app => shop}), issue(#{app => shop}));
                   _ -> Redeemed = redeem(issue(#{})), fault(Fault, Config), Redeemed
               end,
    await_progress(),
    Vouchers.

hot_load() ->
    Vsn = ets:update_counter(tills, vsn, 1),
    lists:foreach(fun({_, Host}) -> ok = at(Host, fun() -> ct_till:load(Vsn) end) end,
                  lists:sort([{rand:uniform(), Host} || Host <- ?HOSTS])).

%% The early vouchers end during the promotion, and the late ones during the rollback. Their exits
%% may pause the deployment.
deploy(Early, Late) ->
    Options = #{canary => 50, min_healthy_time => 0, auto_revert => false},
    #{deployment := Number} = until_ok(fun() -> quorate_deployment:start(shop, Options) end),
    Await = fun() -> until_ok(fun() -> quorate_deployment:await(Number, 40000) end) end,
    _ = Await(),
    First = redeem(Early),
    _ = until_ok(fun() -> quorate_deployment:promote(Number) end),
    _ = Await(),
    [await(redeemed, fun() -> not is_process_alive(Pid) end) || {_, All} <- First, {Pid, _} <- All],
    ?assertMatch([_ | _], [Id || Id <- Early, {ok, #{status := {failed, ended_in_deployment}}}
                                                  <- [anywhere(fun() -> quorate:sandbox(Id) end)]]),
    Second = redeem(Late),
    timer:sleep(rand:uniform(800)),
    _ = until_ok(fun() -> quorate_deployment:rollback(Number) end),
    ?assertMatch(#{status := rolled_back}, Await()),
    First ++ Second.

fault(crashes, _) ->
    [begin
         timer:sleep(rand:uniform(30)),
         use(cast, Diary),
         anywhere(fun() -> ct_diary:crash(Diary) end)
     end || _ <- lists:seq(1, 20), Diary <- ?DIARIES],
    [begin
         timer:sleep(rand:uniform(30)),
         Work = {ct_bank, kill, [Bank, pick([a, b, c, clerk])]},
         anywhere(fun() -> quorate_tree:run(Bank, Work) end)
     end || _ <- lists:seq(1, 30), Bank <- ?BANKS];
fault(move, _) ->
    [until_ok(fun() -> quorate:move_sandbox(Id, node(), ?WAIT) end)
     || Id <- ?BANKS ++ ?DIARIES ++ [left, right]];
fault(kill, Config) ->
    {Host, Worker} = owner(pick(?BANKS)),
    bring_diary(Worker),
    ok = quorate_ct:kill_node(?config(context, Config), Worker),
    _ = quorate_ct:kill_process(?config(context, Config), "q" ++ integer_to_list(Host), "KILL"),
    await_progress(),
    start_member(Host, Config),
    start_worker(Host, Config);
fault(cut, Config) ->
    Bank = pick(?BANKS),
    {Host, Worker} = owner(Bank),
    bring_diary(Worker),
    Cuts = [Cut || Other <- ?HOSTS -- [Host], Cut <- [{Host, Other}, {Other, Host}]],
    ok = test_net:rules(?config(net, Config), test_net:drop_all(Cuts)),
    %% The owner still has its lease, but can no longer save.
    Work = {ct_bank, transfer, [Bank, {cut, erlang:unique_integer()}, a, b]},
    ?assertMatch({error, _}, at(Host, fun() -> transfer(0, Bank, Work) end)),
    await(failover, fun() -> element(1, owner(Bank)) =/= Host end),
    ok = test_net:rules(?config(net, Config), []).

bring_diary(#{node := Node}) ->
    Diary = pick(?DIARIES),
    [until_ok(fun() -> quorate:move_sandbox(Id, Node, ?WAIT) end)
     || Id <- [pick([left, right]), Diary]],
    [use(Way, Diary) || Way <- [start_task, cast]].

owner(Bank) ->
    #{worker := Node} = until_ok(fun() -> quorate:await_sandbox(Bank, #{timeout => 500}) end),
    hd([Each || {_, #{node := Name}} = Each <- ets:tab2list(workers), Name =:= Node]).

%% The hosts

start_member(Host, Config) ->
    ct_net:start_member(?config(context, Config), ?config(net, Config), Host, ?HOSTS, []).

start_worker(Host, Config) ->
    Entries = [[Name, "=", test_net:address(I), Port]
               || I <- ?HOSTS, {Name, Port} <- [{ct_net:member(I), ":4370"},
                                                {[name(I), "@", test_net:address(I)], ":4371"}]],
    Env = [{"QUORATE_EPMD_NODES", lists:flatten(lists:join(",", Entries))},
           {"AUDITS", audits(Config)}],
    Node = quorate_ct:node(?config(context, Config), name(Host),
                           #{netns => test_net:ns(?config(net, Config), Host), env => Env,
                             place => #{host => test_net:address(Host)},
                             args => ["-epmd_module", "quorate_epmd", "-connect_all", "false"]}),
    Release = case Host of 3 -> "2"; _ -> "1" end,
    ok = quorate_ct:call(Node, test_release, install, [#{shop => #{vsn => Release}}]),
    ok = quorate_ct:call(Node, ct_till, load, [ets:lookup_element(tills, vsn, 2)]),
    Members = [#{node => list_to_atom(ct_net:member(I))} || I <- lists:uniq([Host | ?HOSTS])],
    ets:insert(workers, {Host, quorate_ct:attach(Node, Members, #{sandboxes => 100})}).

name(Host) -> "w" ++ integer_to_list(Host).

audits(Config) -> filename:join(?config(priv_dir, Config), "audits").
