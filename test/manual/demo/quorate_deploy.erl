%% SPDX-License-Identifier: Apache-2.0
%% The demonstration of releases: a canary of a shop's new version, its automatic rollback with the
%% states, and then blue-green under load. The two versions are in the folder `shop'.
-module(quorate_deploy).

-import(demo_words, [say/2, fail/2]).

-export([main/1, on_carts/1]).

-define(CARTS, 200).
-define(WAIT_MS, 60000).
-define(OLD, "1.0.0").
-define(NEW, "2.0.0").

main([Program, Ebin, Work, Cookie, Here]) ->
    Context = #{program => Program, ebin => Ebin, work => Work, cookie => Cookie,
                sources => filename:join(Here, "shop")},
    ok = file:set_cwd(Work),
    test_cluster:main(Work, fun demo_words:say/2, fun() -> story(Context) end).

story(Context) ->
    say("== Three members, and a worker with version ~s of a shop", [?OLD]),
    {Members, _} = lists:unzip(test_cluster:start_members(Context, ["q1", "q2", "q3"])),
    Cluster = Context#{members => Members},
    {Old, OldPid} = worker(Cluster, "blue", ?OLD),
    expect("carts have tea", #{{ok, ok} => ?CARTS}, carts(Old, {add, tea})),
    say("~n== A worker with version ~s, whose carts have a new format", [?NEW]),
    {New, _} = worker(Cluster, "green", ?NEW),
    Count = canary(Cluster, Old),
    blue_green(Cluster, New, Count),
    test_cluster:kill(OldPid),
    expect("carts have their totals, without the old worker", #{<<"EUR">> => ?CARTS},
           [Currency || {ok, {_, Currency}} <- carts(New, total)]),
    0.

%% Returns the number of carts in the canary.
canary(Cluster, Worker) ->
    quorate(Cluster, 0, "deploy plan shop --canary 10% --limit 3"),
    {ok, #{ids := Ids}} =
        erpc:call(Worker, quorate_deployment, plan, [shop, #{canary => 10, limit => ?CARTS}]),
    {Count, Epochs} = {length(Ids), epochs(Worker, Ids)},
    say("~n== A canary; then every customer adds coffee", []),
    quorate(Cluster, 0, "deploy start shop --canary 10% --drop-writes --min-healthy-time 1s --wait "
                        "--timeout 2m"),
    _ = carts(Worker, {add, coffee}),
    expect("carts have coffee, on both versions",
           #{{ok, {?NEW, [coffee, tea]}} => Count, {ok, {?OLD, [coffee, tea]}} => ?CARTS - Count},
           carts(Worker, items)),
    say("~n== Customers ask for their totals, and version ~s crashes: it lacks a setting", [?NEW]),
    Failed = [Reason || {error, Reason} <- carts(Worker, total)],
    say("   ~b calls have failed", [length(Failed)]),
    true = test_cluster:await("the rollback", fun() ->
        {ok, #{status := Status}} = erpc:call(Worker, quorate_deployment, status, [shop]),
        Status =:= rolled_back
    end, ?WAIT_MS),
    quorate(Cluster, 1, "deploy status shop --wait"),
    expect("carts are on the old version; those of the canary have their earlier states",
           #{{ok, {?OLD, [tea]}} => Count, {ok, {?OLD, [coffee, tea]}} => ?CARTS - Count},
           carts(Worker, items)),
    epochs(Worker, Ids) =:= Epochs orelse fail("a cart outside the canary was restarted", []),
    say("   ok: no other cart was restarted", []),
    Count.

blue_green(Cluster, Worker, Count) ->
    say("~n== With the setting, blue-green; customers keep adding milk", []),
    quorate(Cluster, 0, "config set shop.currency=EUR"),
    Self = self(),
    Load = spawn_link(fun() -> Self ! {self(), load(Worker)} end),
    quorate(Cluster, 0, "deploy start shop --blue-green --auto-promote --drop-writes "
                        "--min-healthy-time 1s --wait --timeout 2m"),
    Load ! stop,
    Replies = receive {Load, Result} -> Result end,
    expect("calls have succeeded", #{{ok, ok} => length(Replies)}, Replies),
    Milk = lists:duplicate(length(Replies) div ?CARTS, milk),
    expect("carts are on the new version, with all their milk",
           #{{ok, {?NEW, Milk ++ [tea]}} => Count,
             {ok, {?NEW, [coffee | Milk] ++ [tea]}} => ?CARTS - Count},
           carts(Worker, items)).

load(Worker) ->
    carts(Worker, {add, milk}) ++ receive stop -> [] after 200 -> load(Worker) end.

expect(What, Expected, Values) ->
    Counts = maps:map(fun(_, Same) -> length(Same) end,
                      maps:groups_from_list(fun(Value) -> Value end, Values)),
    Counts =:= Expected orelse fail("~s: expected ~0p, got ~0p", [What, Expected, Counts]),
    say("   ok: all ~b ~s", [length(Values), What]).

%% Builds a version of the application, and starts a worker with it.
worker(#{sources := Sources, members := Members} = Cluster, Name, Vsn) ->
    Dir = filename:absname(filename:join("shop-" ++ Vsn, "ebin")),
    ok = filelib:ensure_path(Dir),
    {ok, Module} = compile:file(filename:join([Sources, Vsn, "shop_cart"]), [{outdir, Dir}]),
    App = {application, shop, [{vsn, Vsn}, {modules, [Module]}, {applications, [quorate]}]},
    ok = file:write_file(filename:join(Dir, "shop.app"), io_lib:format("~p.~n", [App])),
    Args = ["-pa", Dir, "-quorate", "member", io_lib:format("~0p", [{existing, Members}]),
            "-quorate", "releases", "[shop]"],
    Eval = "{ok, _} = application:ensure_all_started(shop).",
    {Worker, _} = Started = test_cluster:start_erl(Cluster, Name, Args, Eval),
    true = test_cluster:await("the worker", fun() -> offers(Worker, Vsn) end, ?WAIT_MS),
    Started.

offers(Worker, Vsn) ->
    try
        #{apps := [#{offered := Offered}]} = erpc:call(Worker, quorate_deployment, list, [], 3000),
        lists:member(list_to_binary(Vsn), [Text || #{vsn := Text} <- Offered])
    catch
        _:_ -> false
    end.

epochs(Worker, Except) ->
    [{Id, Epoch} || #{id := Id, epoch := Epoch} <- erpc:call(Worker, quorate, sandboxes, []),
                    not lists:member(Id, Except)].

carts(Worker, Request) -> erpc:call(Worker, ?MODULE, on_carts, [Request]).

on_carts(Request) ->
    test_release:each(fun(N) -> quorate_server:call({shop_cart, N}, Request, ?WAIT_MS) end,
                      lists:seq(1, ?CARTS)).

quorate(Cluster, Status, Line) ->
    demo_words:quorate(Cluster, string:lexemes(Line, " "), Status).
