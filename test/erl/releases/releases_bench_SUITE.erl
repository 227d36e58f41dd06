%% SPDX-License-Identifier: Apache-2.0
%% Measures deployments for c_src/node/releases/README.md:
%% three members, a worker of each release, and
%% default settings. RELEASE_SANDBOXES sets the number of sandboxes, and RELEASE_RUNS the runs.
-module(releases_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(test_release, [each/3, call/2]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 100000}).
-define(WAIT_MS, 600000).
-define(CALLERS, 16).
-define(CALL_EVERY_MS, 10).

suite() -> [{timetrap, {minutes, 30}}].

all() -> [deployments].

init_per_suite(Config) -> ct_cluster:start(quorate_ct:start(releases_bench), Config).

end_per_suite(Config) -> ct_cluster:stop(Config).

deployments(Config) ->
    {Context, Client, Members} =
        {?config(context, Config), ?config(client, Config), ?config(members, Config)},
    true = ct_backup:await_version(Client, Members),
    [Old, New] = [worker(Vsn, Config) || Vsn <- [1, 2]],
    Count = list_to_integer(os:getenv("RELEASE_SANDBOXES", "10000")),
    Runs = lists:seq(1, list_to_integer(os:getenv("RELEASE_RUNS", "3"))),
    Ids = [test_release:id(shop, N) || N <- lists:seq(1, Count)],
    on(Old, fun() ->
        each(fun(Id) -> {ok, _} = test_release:create(shop, Id), call(Id, add) end, Ids, 128)
    end),
    Kill = fun() ->
        Leader = quorate_ct:await_leader(Client, Members),
        ok = quorate_ct:kill_member(Context, Leader),
        Leader
    end,
    _ = [say("bad canary", bad_canary(Old, New, Ids, fun() -> none end)) || _ <- Runs],
    _ = [begin
             #{killed := Leader} = Result = bad_canary(Old, New, Ids, Kill),
             say("bad canary, leader killed", maps:remove(killed, Result)),
             _ = quorate_ct:start_member(Context, Leader),
             true = ct_backup:await_version(Client, Members)
         end || _ <- Runs],
    ok = quorate_ct:call(New, test_release, put_fault, [shop, none]),
    _ = [say("blue-green", on(Old, fun() -> blue_green(Ids) end)) || _ <- Runs],
    ?assertEqual([], on(Old, fun test_release:too_new/0)).

worker(Vsn, Config) ->
    Node = quorate_ct:node(?config(context, Config), "w" ++ integer_to_list(Vsn)),
    ok = quorate_ct:call(Node, test_release, install,
                         [#{shop => #{vsn => integer_to_list(Vsn), schema => Vsn}}]),
    Worker = quorate_ct:attach(Node, ?config(members, Config), ?CAPACITY),
    on(Worker, fun() -> ct_releases:await_offers(Vsn) end),
    Worker.

on(Node, Fun) -> quorate_ct:call(Node, erlang, apply, [Fun, []], ?WAIT_MS).

say(What, Result) -> io:format(user, "~s: ~0p~n", [What, Result]).

now_ms() -> erlang:monotonic_time(millisecond).

await(Status) ->
    quorate_ct:await(Status, fun() ->
        case quorate_deployment:status(shop) of
            {ok, #{status := Now}} when Now =:= Status; Now =:= healthy, Status =:= observing ->
                {true, ok};
            _ ->
                false
        end
    end, 600000).

epochs(Ids) ->
    each(fun(Id) -> {ok, #{epoch := Epoch}} = quorate:sandbox(Id), Epoch end, Ids, 32).

%% The new release writes its schema and then crashes. The time is from `start' until all chosen
%% sandboxes have answered on the old release. The leader is killed at the first crash.
bad_canary(Old, New, Ids, Kill) ->
    ok = quorate_ct:call(New, test_release, put_fault, [shop, crashes]),
    Chosen = on(Old, fun() -> ct_releases:chosen(shop, 5) end),
    Epochs = on(Old, fun() -> epochs(Ids -- Chosen) end),
    Begin = now_ms(),
    on(Old, fun() ->
        {ok, _} = quorate_deployment:start(shop, #{canary => 5, drop_writes => true}),
        ok = await(observing),
        {error, _} = quorate:call(hd(Chosen), add)
    end),
    Killed = Kill(),
    on(Old, fun() ->
        _ = each(fun(Id) -> quorate:call(Id, add, 30000) end, lists:sublist(Chosen, 50), 50),
        ok = await(rolled_back),
        ?assertEqual(["1"], lists:usort(each(fun(Id) -> element(1, call(Id, get)) end, Chosen, 32)))
    end),
    Ms = now_ms() - Begin,
    ?assertEqual(Epochs, on(Old, fun() -> epochs(Ids -- Chosen) end)),
    #{ms => Ms, chosen => length(Chosen), killed => Killed}.

%% The time is from `start' until all sandboxes run on the new release.
blue_green(Ids) ->
    {Self, Table} = {self(), list_to_tuple(Ids)},
    Callers = [spawn_link(fun() -> Self ! {self(), calls(Table, [])} end)
               || _ <- lists:seq(1, ?CALLERS)],
    Begin = now_ms(),
    {ok, _} = quorate_deployment:start(shop, #{canary => 100, drop_writes => true}),
    ok = await_running(length(Ids)),
    Moved = now_ms(),
    Calls = lists:append([begin Pid ! stop, receive {Pid, Own} -> Own end end || Pid <- Callers]),
    ?assertEqual([], [Error || {_, {error, _} = Error} <- Calls]),
    {ok, _} = quorate_deployment:rollback(shop),
    ok = await(rolled_back),
    _ = each(fun(Id) -> {"1", _} = call(Id, get) end, Ids, 128),
    #{ms => Moved - Begin, calls => length(Calls), rollback_ms => now_ms() - Moved,
      slowest_call_ms => lists:max([Us || {Us, _} <- Calls]) div 1000}.

await_running(Count) ->
    case quorate_deployment:status(shop) of
        {ok, #{sandboxes := #{running := Count}}} -> ok;
        {ok, #{sandboxes := _}} -> receive after 50 -> await_running(Count) end
    end.

calls(Table, Done) ->
    receive
        stop -> Done
    after ?CALL_EVERY_MS ->
        Id = element(rand:uniform(tuple_size(Table)), Table),
        calls(Table, [timer:tc(quorate, call, [Id, add]) | Done])
    end.
