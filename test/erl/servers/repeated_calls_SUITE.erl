%% SPDX-License-Identifier: Apache-2.0
%% The options `idempotent' and `keep_for' of calls, with a member and in local mode, and while a
%% worker is frozen or killed.
-module(repeated_calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [call/2, call/3, await_status/2]).
-import(ct_single_node, [configure/1, id/1, on_node/2, sleep/1, writes/1]).

-define(DAY_MS, (24 * 3600000)).
-define(LONG(Id), #{request_id => Id, keep_for => 3 * ?DAY_MS, timeout => 60000}).
-define(SAFE, #{idempotent => true, timeout => 60000}).
-define(FULL, {not_saved, {limit, long_request_ids}}).
-define(HAS_WORKERS(Case), (Case =:= a_frozen_worker orelse Case =:= a_killed_worker)).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, member}, {group, local}, {group, isolated}, a_frozen_worker, a_killed_worker].

groups() ->
    Cases = [an_idempotent_call_is_repeated, wrong_options, long_ids_stay, long_ids_have_a_limit,
             long_ids_keep_no_server_awake, outside_ids_stay, the_oldest_outside_id_goes,
             outside_ids_lose_large_replies, a_short_keep_for_outlasts_no_sleep],
    [{member, [], Cases}, {local, [], Cases}, {isolated, [], [an_isolated_server]}].

%% keys/1 leaves out a server with only long ids since cluster version 6.
init_per_group(local, Config) ->
    ct_single_node:start(local, Config);
init_per_group(_, Given) ->
    Config = ct_single_node:start(member, Given),
    quorate_ct:await(version_6, fun() ->
        case quorate_ct:call(?config(node, Config), quorate, status, []) of
            #{cluster_version := Version} -> Version >= 6;
            _ -> false
        end
    end),
    Config.

end_per_group(Mode, Config) -> ct_single_node:stop(Mode, Config).

init_per_testcase(Case, Config) when ?HAS_WORKERS(Case) ->
    [{context, quorate_ct:start(Case)} | Config];
init_per_testcase(Case, Config) ->
    [{test, Case} | Config].

end_per_testcase(Case, Config) when ?HAS_WORKERS(Case) -> ct_cluster:stop(Config);
end_per_testcase(_, _) -> ok.

an_idempotent_call_is_repeated(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    Writes = writes(1),
    ?assertEqual({ok, [a]}, call(1, items, ?SAFE)),
    ?assertEqual(Writes, writes(1)),
    ?assertEqual({ok, 2}, call(1, counted(fun die_once/1), ?SAFE)),
    ?assertMatch({error, {ended, _}}, call(1, counted(fun die_once/1), #{idempotent => false})),
    ?assertMatch({error, {exception, error, 1, _}}, call(1, counted(fun erlang:error/1), ?SAFE))
end).

%% A request that replies with the number of its runs.
counted(Run) ->
    Runs = atomics:new(1, []),
    {run, fun(_, Items) -> N = atomics:add_get(Runs, 1, 1), _ = Run(N), {reply, N, Items} end}.

die_once(1) -> exit(self(), kill), receive after infinity -> ok end;
die_once(_) -> ok.

wrong_options(Config) -> on_node(Config, fun() ->
    [?assertEqual({error, {badarg, Key}}, call(1, items, Options))
     || {Key, Options} <- [{idempotent, #{idempotent => yes}}, {keep_for, #{keep_for => 1000}}]
            ++ [{keep_for, #{request_id => x, keep_for => Ms}} || Ms <- [0, infinity, 1 bsl 60]]],
    ?assertEqual([{ok, 1}, {ok, 2}], [call(1, {add, a}, ?LONG(nil)) || _ <- [1, 2]])
end).

long_ids_stay(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}, ?LONG(long)),
    {ok, 2} = call(1, {add, b}, #{request_id => true}),
    {ok, 3} = call(1, {add, c}, #{request_id => prolonged}),
    ?assertEqual({ok, 3}, call(1, {add, c}, ?LONG(prolonged))),
    ok = configure(#{options => #{keep_request_ids => 1}}),
    sleep(1),
    quorate_ct:await(short_id_expired, fun() ->
        ?assertEqual({ok, 1}, call(1, {add, a}, ?LONG(long))),
        ids(id(1)) =:= [long, prolonged, {'$quorate_outside', prolonged}]
    end),
    ?assertEqual({ok, 3}, call(1, {add, c}, #{request_id => prolonged})),
    ?assertEqual({ok, [c, b, a]}, call(1, items))
end).

ids(Id) ->
    {ok, {_, 1, #{requests := Requests}}, _} = quorate:recover_state(Id),
    lists:sort(maps:keys(element(2, quorate_untrusted:trust(Requests)))).

long_ids_have_a_limit(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{max_request_ids => 2, max_long_request_ids => 3,
                                  keep_request_ids => 3600000}}),
    [{ok, N} = call(1, {add, N}, ?LONG(N)) || N <- [1, 2, 3]],
    sleep(1),
    ?assertEqual({error, ?FULL}, call(1, {add, 4}, ?LONG(4))),
    ?assertEqual({ok, 2}, call(1, {add, 2}, ?LONG(2))),
    [{ok, N} = call(1, {add, N}, #{request_id => N}) || N <- [4, 5]],
    ?assertEqual({error, busy}, call(1, {add, 6}, #{request_id => 6})),
    %% This id has run, and can't be kept for longer.
    {error, Reason} = call(1, {add, 5}, (?LONG(5))#{timeout => 500}),
    ?assertEqual(unknown, quorate_server:outcome(Reason)),
    ?assertEqual({ok, [5, 4, 3, 2, 1]}, call(1, items)),
    Large = {run, fun(_, Items) -> {reply, <<0:(8 bsl 20)/unit:8>>, Items} end},
    {ok, _} = call(2, Large, ?LONG(1)),
    ?assertEqual({error, ?FULL}, call(2, {add, a}, ?LONG(2))),
    ?assertEqual({ok, 1}, call(2, {add, a}, #{request_id => 2}))
end).

long_ids_keep_no_server_awake(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{sleep_after => 200, keep_request_ids => 1}}),
    {ok, []} = call(1, items, ?LONG(x)),
    [{ok, 1} = call(Key, {add, a}, ?LONG(x)) || Key <- [2, 3]],
    ok = quorate_server:delete({ct_server, 2}, 60000),
    [await_status(Key, sleeping) || Key <- [1, 2, 3]],
    ?assertEqual({ok, [<<"3">>]}, quorate_server:keys(ct_server)),
    ?assertEqual({error, reply_lost}, call(2, {add, a}, ?LONG(x))),
    {ok, 1} = call(1, {add, a}),
    await_status(1, sleeping),
    ?assertEqual({ok, [<<"1">>, <<"3">>]}, quorate_server:keys(ct_server)),
    ?assertEqual({ok, []}, quorate_server:timers({ct_server, 1})),
    %% It wakes for its removal.
    {ok, []} = quorate_ct:retry(call, [expired], fun() ->
        call(4, items, #{request_id => x, keep_for => 2000})
    end),
    await_status(4, not_found)
end).

outside_ids_stay(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{keep_request_ids => 500, sleep_after => 200}}),
    [{ok, 1} = add(Key, hook) || Key <- [1, 2]],
    ok = quorate_server:delete({ct_server, 2}, 60000),
    [await_status(Key, sleeping) || Key <- [1, 2]],
    [begin
         expire(1),
         ?assertEqual([{ok, 1}, {error, reply_lost}], [add(Key, hook) || Key <- [1, 2]]),
         await_status(1, sleeping)
     end || _ <- [marked, retained]],
    ?assertEqual({ok, [<<"1">>]}, quorate_server:keys(ct_server)),
    ?assertEqual({ok, 1}, call(1, {add, hook}, ?LONG(hook))),
    ?assertEqual({ok, [hook]}, call(1, items))
end).

the_oldest_outside_id_goes(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{keep_request_ids => 500, max_request_ids => 3,
                                  max_long_request_ids => 1}}),
    [begin {ok, N} = add(1, N), expire(1) end || N <- [1, 2, 3, 4]],
    sleep(1),
    ?assertEqual([{ok, 2}, {ok, 3}, {ok, 4}], [add(1, N) || N <- [2, 3, 4]]),
    ?assertEqual({ok, 5}, call(1, {add, long}, ?LONG(long))),
    ?assertEqual({ok, 6}, add(1, 1))
end).

outside_ids_lose_large_replies(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{keep_request_ids => 500}}),
    Reply = <<0:200000/unit:8>>,
    Large = fun(Id) ->
        call(1, {run, fun(_, Items) -> {reply, Reply, [Id | Items]} end}, #{request_id => Id})
    end,
    [begin {ok, Reply} = Large(Id), expire(1) end || Id <- [old, new]],
    ?assertEqual([{error, reply_lost}, {ok, Reply}], [Large(Id) || Id <- [old, new]]),
    ?assertEqual({ok, [new, old]}, call(1, items))
end).

a_short_keep_for_outlasts_no_sleep(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{keep_request_ids => 500}}),
    Add = fun() -> call(1, {add, a}, #{request_id => again, keep_for => 1}) end,
    {ok, 1} = Add(),
    sleep(1),
    expire(1),
    ?assertEqual({ok, 2}, Add())
end).

add(Key, Id) ->
    quorate_ct:retry(call, [expired, busy],
                     fun() -> call(Key, {add, Id}, #{request_id => Id}) end).

%% Returns once the server has forgotten an id of Quorate's that is newer than all others.
expire(Key) ->
    Now = quorate_clock:read(now),
    quorate_ct:await(expired, fun() ->
        _ = call(Key, items, #{request_id => true}),
        {ok, {_, 1, #{requests := {Horizon, _}}}, _} = quorate:recover_state(id(Key)),
        Horizon > Now orelse timer:sleep(200) =/= ok
    end).

an_isolated_server(Config) -> on_node(Config, fun() ->
    Server = {ct_isolated_server, 1},
    Add = fun() -> quorate_server:call(Server, {add, a}, ?LONG(x)) end,
    ?assertEqual([{ok, ok}, {ok, ok}], [Add(), Add()]),
    ?assertEqual({ok, [a]}, quorate_server:call(Server, get, ?SAFE)),
    ok = quorate_server:delete(Server, 60000),
    quorate_ct:await(sleeping, fun() ->
        case quorate:sandbox(quorate_server:id(Server)) of
            {ok, #{status := Status}} -> Status =:= sleeping;
            {error, Reason} -> ?assertNotEqual(not_found, Reason), false
        end
    end, 90000),
    ?assertEqual({ok, []}, quorate_server:keys(ct_isolated_server)),
    ?assertEqual([x], ids(quorate_server:id(Server)))
end).

%% No connection breaks, so only the loss of the lease tells the caller to try again. Until then the
%% call waits, and a slow server gets no second copy of it.
a_frozen_worker(Config) ->
    {#{os_pid := OsPid} = Owner, Caller} = owner_and_caller(Config),
    Slow = quorate_ct:on(Owner, fun() ->
        persistent_term:put(slow, counted(fun(_) -> timer:sleep(1500) end)),
        {run, fun(From, Items) -> (element(2, persistent_term:get(slow)))(From, Items) end}
    end),
    ?assertEqual({ok, 1}, quorate_ct:call(Caller, ct_server, call, [1, Slow, ?SAFE], infinity)),
    ok = quorate_ct:signal(OsPid, "STOP"),
    ?assertEqual({ok, [a]}, quorate_ct:call(Caller, ct_server, call, [1, items, ?SAFE], infinity)),
    quorate_ct:signal(OsPid, "KILL").

%% The read has reached its server when the node is killed.
a_killed_worker(Config) ->
    {#{node := Node}, Caller} = owner_and_caller(Config),
    Read = {run, fun(_, Items) ->
                         _ = node() =:= Node andalso kill_this_node(),
                         {reply, {node(), Items}, Items}
                 end},
    ?assertEqual({ok, {map_get(node, Caller), [a]}},
                 quorate_ct:call(Caller, ct_server, call, [1, Read, ?SAFE], infinity)).

kill_this_node() ->
    _ = os:cmd("kill -9 " ++ os:getpid()),
    timer:sleep(infinity).

owner_and_caller(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Owner = quorate_ct:worker(Context, "owner", Members, #{}),
    quorate_ct:await_worker(Owner, Member, Owner),
    {ok, 1} = quorate_ct:call(Owner, ct_server, call, [1, {add, a}]),
    Caller = quorate_ct:worker(Context, "caller", Members, #{}),
    quorate_ct:await_worker(Caller, Member, Caller),
    {Owner, Caller}.
