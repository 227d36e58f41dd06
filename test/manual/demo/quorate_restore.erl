%% SPDX-License-Identifier: Apache-2.0
%% The demonstration of a restore: a cluster with shopping carts is backed up, loses all members
%% with their disks, and comes back on new members.
-module(quorate_restore).

-import(demo_words, [say/2, fail/2]).

-export([main/1, on_carts/2]).

-define(CARTS, 200).
-define(CHANGED, 10).
-define(WAIT_MS, 60000).
-define(OPTIONS, #{request_id => true, timeout => ?WAIT_MS}).

main([Program, Ebin, Work, Cookie, _]) ->
    Context = #{program => Program, ebin => Ebin, work => Work, cookie => Cookie},
    ok = file:set_cwd(Work),
    test_cluster:main(Work, fun demo_words:say/2, fun() -> story(Context) end).

story(Context) ->
    say("== Three members and a worker run ~b shopping carts", [?CARTS]),
    Old = start(Context, ["q1", "q2", "q3"], "w1"),
    _ = carts(Old, ?CARTS, fun(N) -> {add, N} end),
    say("~n== A full backup, encrypted", []),
    _ = quorate(Old, ["cookie", "new", "--file", "backup.key"]),
    _ = backup(Old, "create", []),
    say("~n== ~b carts change; the next backup has only these", [?CHANGED]),
    _ = carts(Old, ?CHANGED, fun(_) -> {add, later} end),
    _ = backup(Old, "create", []),
    say("~n== A drill restores the backup into a temporary member", []),
    _ = backup(Old, "drill", ["--dir", "."]),
    Before = carts(Old, ?CARTS, fun(_) -> items end),
    #{cluster := Cluster} = look(hd(maps:get(members, Old))),
    Highest = lists:max(epochs(Old)),
    say("~n== All members and the worker are killed, and all disks are deleted", []),
    lists:foreach(fun test_cluster:kill/1, maps:get(pids, Old)),
    [ok = file:del_dir_r(Dir) || Dir <- ["q1", "q2", "q3"]],
    say("~n== Three new members wait for the restore", []),
    New = start(Context#{member_arguments => ["--await-restore"]}, ["r1", "r2", "r3"], "w2"),
    _ = backup(New, "list", []),
    _ = backup(New, "restore", ["--cluster", binary_to_list(Cluster)]),
    check(New, Before, Highest).

check(New, Before, Highest) ->
    say("~n== Every cart is asked for its items", []),
    After = carts(New, ?CARTS, fun(_) -> items end),
    After =:= Before orelse fail("these carts differ: ~w", [Before -- After]),
    say("   ok: all ~b carts have the items that they had", [?CARTS]),
    lists:min(epochs(New)) > Highest orelse fail("an epoch is not above ~b", [Highest]),
    say("   ok: every epoch is higher than those of the old cluster", []),
    0.

start(Context, Names, WorkerName) ->
    {Members, Pids} = lists:unzip(test_cluster:start_members(Context, Names)),
    Setting = io_lib:format("~0p", [{existing, Members}]),
    {Worker, Pid} = test_cluster:start_erl(Context, WorkerName, ["-quorate", "member", Setting],
                                           "{ok, _} = application:ensure_all_started(quorate)."),
    true = test_cluster:await("the cluster", fun() -> is_ready(Members, Worker) end, ?WAIT_MS),
    Context#{members => Members, worker => Worker, pids => [Pid | Pids]}.

is_ready(Members, Worker) ->
    try
        [#{up := true}] = erpc:call(Worker, quorate, workers, [], 3000),
        lists:all(fun(Member) -> maps:get(version, look(Member)) >= 4 end, Members)
    catch
        error:_ -> false
    end.

look(Member) ->
    erpc:call(Member, cluster_merger, look, [], 3000).

epochs(#{worker := Worker}) ->
    [Epoch || #{epoch := Epoch} <- erpc:call(Worker, quorate, sandboxes, [])].

carts(#{worker := Worker}, Count, Request) ->
    erpc:call(Worker, ?MODULE, on_carts, [Count, Request]).

%% Calls the carts 1 to Count at once, and returns their replies in that order.
on_carts(Count, Request) ->
    Call = fun(N) -> exit(quorate_server:call({demo_cart, N}, Request(N), ?OPTIONS)) end,
    Calls = [{N, spawn_monitor(fun() -> Call(N) end)} || N <- lists:seq(1, Count)],
    [receive
         {'DOWN', Ref, process, _, Result} ->
             {ok, Reply} = Result,
             {N, Reply}
     end || {N, {_, Ref}} <- Calls].

backup(Cluster, Command, Args) ->
    quorate(Cluster, ["backup", Command, "backups", "--key-file", "backup.key" | Args]).

quorate(Cluster, Args) -> demo_words:quorate(Cluster, Args, 0).
