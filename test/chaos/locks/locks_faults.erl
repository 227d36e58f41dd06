%% SPDX-License-Identifier: Apache-2.0
%% The hosts, their processes and their faults. Faults overlap, but a host has one at a time.
-module(locks_faults).

-export([net/0, members/0, start/1, inject/2, leader/0, ended/1, wakes/1, stop_nodes/1]).

-export_type([hosts/0, wake/0]).

-define(MEMBERS, [1, 2, 3]).
-define(NODES, [4, 5, 6, 7]).
-define(LIBRARY_NODES, [8, 9]).
-define(ALL, ?MEMBERS ++ ?NODES ++ ?LIBRARY_NODES).
-define(PORT, "9000").
-define(ERL_FLAGS,
        "-noinput +S 1 +sbwt none +sbwtdcpu none +sbwtdio none -setcookie locks -start_epmd false").
-define(WAIT_MS, 120000).
-define(FAULTS, [{Action, Target} || Action <- [kill, freeze, cut],
                                     Target <- [leader, follower, node, node, library_node]]
                ++ [{isolate, leader}, {deafen, leader}, {transfer, leader}]).

-record(hosts, {context :: map(),
                pids = #{} :: #{test_net:host() => pos_integer()},
                wakes = [] :: [wake()],
                faults = #{} :: #{test_net:host() => {Action :: atom(), UntilMs :: integer()}}}).

-opaque hosts() :: #hosts{}.

%% The end of a freeze.
-type wake() :: {test_net:host(), Us :: integer()}.

-spec net() -> test_net:net().
net() -> #{name => "locks", hosts => ?ALL}.

-spec members() -> [node()].
members() -> [member(Host) || Host <- ?MEMBERS].

member(Host) -> list_to_atom(lists:concat([member, Host, "@", test_net:address(Host)])).

%% Processes

%% `taken_at' is an argument of locks_node:main/1.
-spec start(#{work := file:filename(), seed := integer(), taken_at := integer()}) -> hosts().
start(Context) ->
    _ = [run(Context, Host, "epmd", ["epmd"]) || Host <- ?MEMBERS ++ ?LIBRARY_NODES],
    Hosts = lists:foldl(fun launch/2, #hosts{context = Context}, ?MEMBERS),
    _ = test_cluster:await("a cluster that has locks", fun has_locks/0, ?WAIT_MS),
    lists:foldl(fun launch/2, Hosts, ?NODES ++ ?LIBRARY_NODES).

%% A new cluster raises its version a moment after its start.
has_locks() ->
    Answers = erpc:multicall(members(), quorum_manager, renew_lock, [probe, 1], 1000),
    lists:usort(Answers) =:= [{ok, {error, expired}}] orelse Answers.

launch(Host, #hosts{context = Context, pids = Pids} = Hosts) ->
    Hosts#hosts{pids = Pids#{Host => run(Context, Host, "host", command(Host, Context))}}.

run(Context, Host, Log, Command) ->
    test_cluster:start_program(Context, lists:concat([Log, Host]), "ip",
                               ["netns", "exec", test_net:ns(net(), Host) | Command]).

%% The hosts share their processes, but a frozen node must wake up, as on a host of its own.
command(Host, #{work := Work}) when Host =< 3 ->
    [os:getenv("CHAOS_PROGRAM"), "start", "--name", atom_to_list(member(Host)),
     "--cookie-file", filename:join(Work, "cookie"),
     "--data-dir", filename:join(Work, lists:concat([member, Host])),
     "--on-hung-worker", "report", "--found=true",
     "--listen", [test_net:address(Host), ":", ?PORT]
     | lists:append([["--member", lists:concat([member(H), "=", test_net:address(H), ":", ?PORT])]
                     || H <- ?MEMBERS])];
command(Host, #{work := Work, seed := Seed}) when Host >= 8 ->
    ["erl" | string:lexemes(?ERL_FLAGS, " ")]
    ++ ["-name", lists:concat([library, Host, "@", test_net:address(Host)]),
        "-pa", filename:join(Work, "plain"), os:getenv("CHAOS_EBIN"),
        "-run", "locks_library", "main", lists:concat([Work, "/plain/history", Host]),
        integer_to_list(Seed + rand:uniform(1 bsl 30)), integer_to_list(Host)
        | [atom_to_list(Member) || Member <- members()]];
command(Host, #{work := Work, seed := Seed, taken_at := TakenAt}) ->
    {Erl, Dir} = case {Host rem 2, os:getenv("CHAOS_OTP29")} of
                     {1, [_ | _] = Root} -> {["chroot", Root, "/usr/bin/erl"], "/tmp"};
                     _ -> {["erl"], filename:join(Work, "plain")}
                 end,
    Erl ++ string:lexemes(?ERL_FLAGS " -dist_listen false", " ")
    ++ ["-name", lists:concat([plain, Host, "@", test_net:address(Host)]), "-pa", Dir,
        "-run", "locks_node", "main", lists:concat([Dir, "/history", Host]),
        integer_to_list(Seed + rand:uniform(1 bsl 30)), integer_to_list(TakenAt)
        | [atom_to_list(Member) || Member <- members()]].

%% The hosts whose process has ended by itself.
-spec ended(hosts()) -> [test_net:host()].
ended(#hosts{pids = Pids, faults = Faults}) ->
    [Host || {Host, Pid} <- maps:to_list(Pids),
             not is_map_key(Host, Faults), not test_cluster:is_running(Pid)].

-spec wakes(hosts()) -> [wake()].
wakes(#hosts{wakes = Wakes}) -> Wakes.

-spec stop_nodes(hosts()) -> ok.
stop_nodes(#hosts{pids = Pids}) ->
    test_cluster:signal_all("KILL", maps:values(maps:without(?MEMBERS, Pids))).

%% The leader of the newest term that a member names.
-spec leader() -> {Term :: pos_integer(), test_net:host()} | none.
leader() ->
    Named = [{Term, Host} || {ok, #{term := Term, leader := Leader}}
                                 <- erpc:multicall(members(), quorate, status, [], 200),
                             Host <- ?MEMBERS, member(Host) =:= Leader],
    case Named of
        [] -> none;
        _ -> lists:max(Named)
    end.

%% Faults

%% Injects all kinds of faults in a random order, again and again, and repairs them in the end.
-spec inject(hosts(), pos_integer()) -> hosts().
inject(Hosts, Seconds) ->
    inject(Hosts, [], now_ms() + 1000 * Seconds).

inject(Hosts, [], EndMs) ->
    case now_ms() < EndMs of
        true -> inject(Hosts, shuffle(?FAULTS), EndMs);
        false -> repair(Hosts, infinity)
    end;
inject(Hosts, [{Action, Target} | Plan] = All, EndMs) ->
    _ = [throw({failed, io_lib:format("the process of host ~b has ended", [Host])})
         || Host <- ended(Hosts)],
    Repaired = repair(Hosts, now_ms()),
    case candidates(Target, leader()) -- maps:keys(Repaired#hosts.faults) of
        [] ->
            timer:sleep(100),
            _ = [throw({failed, "no leader is elected"}) || now_ms() > EndMs + ?WAIT_MS],
            inject(Repaired, All, EndMs);
        Free ->
            Hit = begin_fault(Repaired, Action, Target, hd(shuffle(Free))),
            timer:sleep(200 + rand:uniform(1200)),
            inject(Hit, Plan, EndMs)
    end.

candidates(node, _) -> ?NODES;
candidates(library_node, _) -> ?LIBRARY_NODES;
candidates(_, none) -> [];
candidates(leader, {_, Leader}) -> [Leader];
candidates(follower, {_, Leader}) -> ?MEMBERS -- [Leader].

begin_fault(#hosts{pids = Pids, faults = Faults} = Hosts, Action, Target, Host) ->
    Ms = 300 + rand:uniform(2700),
    chaos_log:event("~s the ~s on host ~b, for ~b ms", [Action, Target, Host, Ms]),
    chaos_log:count({Action, Target}),
    _ = case Action of
            kill -> test_cluster:kill(maps:get(Host, Pids));
            freeze -> test_cluster:signal(maps:get(Host, Pids), "STOP");
            transfer -> rpc:call(member(Host), quorum_manager, transfer_leadership,
                                 [member(Host rem 3 + 1)], 1000);
            _ -> ok
        end,
    set_rules(Hosts#hosts{faults = Faults#{Host => {Action, now_ms() + Ms}}}).

repair(#hosts{faults = Faults} = Hosts, NowMs) ->
    Due = [{Host, Action} || {Host, {Action, UntilMs}} <- maps:to_list(Faults), UntilMs =< NowMs],
    lists:foldl(fun end_fault/2, Hosts, Due).

end_fault({Host, Action}, #hosts{faults = Faults} = Hosts) ->
    chaos_log:event("host ~b is repaired", [Host]),
    Repaired = set_rules(Hosts#hosts{faults = maps:remove(Host, Faults)}),
    case Action of
        kill -> launch(Host, Repaired);
        freeze -> wake(Host, Repaired);
        _ -> Repaired
    end.

wake(Host, #hosts{pids = Pids, wakes = Wakes} = Hosts) ->
    At = locks_history:now_us(),
    ok = test_cluster:signal(maps:get(Host, Pids), "CONT"),
    Hosts#hosts{wakes = [{Host, At} | Wakes]}.

set_rules(#hosts{faults = Faults} = Hosts) ->
    Cuts = [Cut || {Host, {Action, _}} <- maps:to_list(Faults), Cut <- cuts(Action, Host)],
    ok = test_net:rules(net(), test_net:drop_all(Cuts)),
    Hosts.

%% The plain nodes still reach a leader that is isolated or deaf.
cuts(cut, Host) -> both_ways(Host, ?ALL);
cuts(isolate, Host) -> both_ways(Host, ?MEMBERS);
cuts(deafen, Host) -> [{Other, Host} || Other <- ?MEMBERS];
cuts(_, _) -> [].

both_ways(Host, Others) ->
    [Cut || Other <- Others, Cut <- [{Host, Other}, {Other, Host}]].

shuffle(Items) ->
    [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- Items])].

now_ms() -> erlang:monotonic_time(millisecond).
