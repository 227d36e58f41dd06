%% SPDX-License-Identifier: Apache-2.0
%% Three default nodes whose links (wire.c) and disks (disk.c) have delays, and their keys.
-module(trips_cluster).
-export([start/1, start_ra/1, delays/2, operations/0, on/2, ask/2, ask/3, new_key/0, key_on/1,
         asleep/3, setting/2, is_wanted/1]).
-import(servers_load, [together/1]).

%% Returns the nodes, the leader's first.
start(Settings) ->
    All = calls_kit:cluster([1, 2, 3], Settings#{lease_profile => patient, log_level => warn},
                            os:getenv("QUORATE_EBIN")),
    [calls_kit:connect(A, B) || A <- All, B <- All, A =/= B],
    %% A new cluster raises its version after its members have joined.
    timer:sleep(2000),
    [Leader] = [N || N <- All, maps:get(log_is_leader, metrics(N)) == 1],
    ok = calls_kit:call(Leader, quorate, pause_moves, [3600000]),
    [Leader | All -- [Leader]].

%% Returns the leader of ra, which is on the first node.
start_ra([#{node := First} = L | _] = Nodes) ->
    ok = calls_kit:call(L, bench_ra, start, [[Node || #{node := Node} <- Nodes],
                                             os:getenv("BENCH_DIR")]),
    {bench_ra, First}.

%% Sets the microseconds of each `link' and each `disk', or only of the disk of the node `slow';
%% and the `iops' of each disk.
delays(Nodes, Delays) ->
    Disks = [case maps:get(slow, Delays, N) of
                 N -> maps:get(disk, Delays, 0);
                 _ -> maps:get(other_disks, Delays, 0)
             end || {_, N} <- lists:sort([{Name, N} || #{name := Name} = N <- Nodes])],
    Operation = case Delays of
                    #{iops := Iops} -> 1000000 div Iops;
                    #{} -> 0
                end,
    Numbers = lists:duplicate(9, maps:get(link, Delays, 0)) ++ Disks ++ [Operation],
    %% Not truncated, since it is mapped.
    {ok, File} = file:open(os:getenv("BENCH_DELAYS"), [read, write, raw]),
    ok = file:write(File, << <<Us:32/native>> || Us <- Numbers >>),
    ok = file:close(File).

%% The operations of each disk so far.
operations() ->
    {ok, <<_:13/binary-unit:32, Counts:3/binary-unit:32, _/binary>>} =
        file:read_file(os:getenv("BENCH_DELAYS")),
    [Count || <<Count:32/native>> <= Counts].

on(N, Fun) -> calls_kit:call(N, erlang, apply, [Fun, []]).

metrics(N) -> calls_kit:call(N, calls_kit, metrics, [N]).

ask(Key, Request) -> ask(Key, Request, #{}).

ask(Key, Request, Options) ->
    {ok, Reply} = quorate_server:call({trips_server, Key}, Request, Options#{timeout => 30000}),
    Reply.

new_key() -> rand:uniform(1 bsl 50).

%% A key that this node owns, and that no other node has called.
key_on(#{node := Node} = N) ->
    Key = new_key(),
    case on(N, fun() -> ask(Key, add) end) of
        Node -> Key;
        _ -> key_on(N)
    end.

%% Keys that are `sleeping' or `evicted', and that only this node has called.
asleep(Kind, N, Count) ->
    Keys = [new_key() || _ <- lists:seq(1, Count)],
    on(N, fun() -> together([fun() -> ask(Key, add), ask(Key, sleep) end || Key <- Keys]) end),
    timer:sleep(100),
    ok = on(N, fun() -> calls_kit:until(fun() -> lists:all(fun sleeps/1, Keys) end, 20000) end),
    ok = calls_kit:until(fun() -> Kind =:= sleeping orelse are_evicted(metrics(N)) end, 20000),
    Keys.

sleeps(Key) ->
    {ok, #{id := Id}} = quorate_server_options:address({trips_server, Key}),
    {ok, #{status := Status}} = quorate:sandbox(Id),
    Status =:= sleeping.

are_evicted(#{sandboxes_sleeping := All, sandboxes_evicted := Evicted}) -> All =:= Evicted.

setting(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

is_wanted(Row) ->
    Wanted = string:lexemes(os:getenv("QUORATE_BENCH_ROWS", ""), " ,"),
    Wanted =:= [] orelse lists:member(atom_to_list(Row), Wanted).
