%% SPDX-License-Identifier: Apache-2.0
%% Members on other file systems and under limits of their host. The file systems are images on
%% loop devices, which takes root.
-module(file_systems_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [a_full_store_is_a_finding_until_states_are_deleted, a_small_address_space_lowers_the_limit,
     without_fallocate, a_full_btrfs, power_cuts, status_says_why_commits_are_not_paced,
     a_restart_on_a_full_disk_is_critical].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(hosts)} | Config].

end_per_testcase(_, Config) ->
    ok = quorate_ct:end_all(?config(context, Config)),
    _ = os:cmd("umount --lazy " ++ mount_point(Config)),
    ct_cluster:stop(Config).

a_full_store_is_a_finding_until_states_are_deleted(Config) ->
    {Member, Worker} = start(member(["--state-map-size", "16MiB"], Config), Config),
    Ids = fill(Worker, 1),
    [{error, no_space} = save(Worker, hd(Ids), 2000000) || _ <- [1, 2, 3]],
    await(fun() -> lists:member(states_failing, findings(Worker)) end),
    ?assertMatch({_, _}, binary:match(log(Member, Config), <<"event=states_failing">>)),
    ?assertNotEqual([], findings(Worker) -- [states_failing]),
    [ok = quorate_ct:call(Worker, quorate, stop_sandbox, [Id]) || Id <- Ids],
    await(fun() -> save(Worker, again, 100) =:= ok andalso findings(Worker) =:= [] end).

fill(Worker, Id) ->
    case save(Worker, Id, 200000) of
        ok -> [Id | fill(Worker, Id + 1)];
        {error, no_space} -> [Id]
    end.

a_small_address_space_lowers_the_limit(Config) ->
    Script = filename:join(?config(priv_dir, Config), "limited"),
    ok = file:write_file(Script, ["#!/bin/sh\nulimit -v 4000000\nexec '", quorate_ct:program(),
                                  "' \"$@\"\n"]),
    ok = file:change_mode(Script, 8#755),
    {Member, Worker} = start((member([], Config))#{program => Script}, Config),
    ?assertEqual([ok, ok], [save(Worker, a, Size) || Size <- [100, 100000]]),
    ok = quorate_ct:says(log(Member, Config), "states_limit_lowered", ["limit=1073741824"]).

without_fallocate(Config) ->
    {Member, Worker} = start(on_disk("ext3", Config), Config),
    ?assertEqual([ok, ok, ok], [save(Worker, Id, Size)
                                || {Id, Size} <- [{a, 100}, {b, 20000}, {a, 101}]]),
    ok = restart(Member, Worker, Config),
    await(fun() -> save(Worker, c, 100) =:= ok end).

%% As on ext4: the member keeps running, reads states, and restarts.
a_full_btrfs(Config) ->
    {Member, Worker} = start(on_disk("btrfs", Config), Config),
    ok = save(Worker, a, 100),
    Mount = mount_point(Config),
    _ = [os:cmd(lists:concat(["dd if=/dev/zero of=", Mount, "/fill", N, " bs=", Size, "; sync -f ",
                              Mount])) || {N, Size} <- [{1, "1M"}, {2, "4k"}, {3, "4k"}]],
    ?assertEqual({error, enospc}, file:write_file(filename:join(Mount, "more"), <<0:8000000>>)),
    _ = [save(Worker, a, 100) || _ <- [1, 2]],
    IsRead = fun() ->
        case quorate_ct:call(Worker, quorate, recover_state, [a]) of
            {ok, State, _} -> byte_size(State) =:= 100;
            {error, _} -> false
        end
    end,
    await(IsRead),
    ok = restart(Member, Worker, Config),
    await(IsRead).

power_cuts(Config) ->
    {Member, Worker} = start(on_disk("ext4", Config), Config),
    Context = ?config(context, Config),
    lists:foreach(fun(Count) ->
        Saved = quorate_ct:on(Worker, fun() -> [write({Count, N}) || N <- lists:seq(1, Count)] end),
        ok = quorate_ct:kill_member(Context, Member),
        ok = cut_power(mount_point(Config)),
        _ = quorate_ct:await_leader(Worker, [quorate_ct:start_member(Context, Member)]),
        [await(fun() -> has_state(Worker, Id, State) end) || {Id, State} <- Saved]
    end, [20, 150]).

write({Round, N}) ->
    Id = integer_to_binary(1000 * Round + N),
    Ensure = fun() -> quorate:ensure_sandbox(Id, test_crowd:spec()) end,
    {ok, #{epoch := Epoch}} = quorate_ct:retry(created, [no_capacity], Ensure),
    State = rand:bytes(2 * N * N),
    {ok, _} = quorate:replicate_state(Id, Epoch, State),
    {Id, State}.

%% ext4 stops without writing its cache or its journal: EXT4_IOC_SHUTDOWN with NOLOGFLUSH.
cut_power(Mount) ->
    Cached = filename:join(Mount, "cached"),
    ok = file:write_file(Cached, "only in the cache"),
    Shutdown = "import fcntl, os, struct, sys; "
               "fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack(\"I\", 2))",
    ?assertEqual("mounted\n",
                 os:cmd(lists:concat(["mountpoint -q ", Mount, " && python3 -c '", Shutdown, "' ",
                                      Mount, " && umount ", Mount, " && mount -o loop ", Mount,
                                      ".image ", Mount, " && echo mounted"]))),
    ?assertNotEqual({ok, <<"only in the cache">>}, file:read_file(Cached)),
    _ = file:delete(Cached),
    ok.

has_state(Worker, Id, State) ->
    case quorate_ct:call(Worker, quorate, recover_state, [Id]) of
        {ok, Found, _} -> ?assertEqual(State, Found), true;
        {error, _} -> false
    end.

status_says_why_commits_are_not_paced(Config) ->
    Mount = mount_point(Config),
    ok = file:make_dir(Mount),
    "" = os:cmd("mount -t tmpfs none " ++ Mount),
    Pacing = fun(Node, Member) ->
        map_get(pacing, quorate_ct:ask(Node, Member, {quorate, status}, []))
    end,
    {#{args := Args} = Member, Worker} =
        start((member([], Config))#{dir := filename:join(Mount, "q1")}, Config),
    ?assertEqual(unsupported_file_system, Pacing(Worker, Member)),
    ok = restart(Member#{args := ["--pace-commits=false" | Args]}, Worker, Config),
    ?assertEqual(disabled, Pacing(Worker, Member)).

a_restart_on_a_full_disk_is_critical(Config) ->
    Context = ?config(context, Config),
    Mount = mount_point(Config),
    ok = file:make_dir(Mount),
    "" = os:cmd("mount -t tmpfs -o size=200m none " ++ Mount),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    [First | Others] = [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters],
    [Full | Rest] = [quorate_ct:start_member(Context, Member)
                     || Member <- [First#{dir := filename:join(Mount, "q1")} | Others]],
    Worker = quorate_ct:worker(Context, "worker", Rest, #{}),
    _ = quorate_ct:await_worker(Worker, Full, Worker),
    ok = quorate_ct:kill_member(Context, Full),
    Fill = filename:join(Mount, "fill"),
    _ = os:cmd("cat /dev/zero >" ++ Fill),
    _ = quorate_ct:start_member(Context, Full),
    Found = fun() ->
        #{findings := Findings} = quorate_ct:call(Worker, quorate, perform_health_check, []),
        [Check || #{name := Check} <- Findings, Check =:= log_full orelse Check =:= not_ready]
    end,
    await(fun() -> lists:member(log_full, Found()) end),
    ?assertMatch([_], binary:matches(log(Full, Config), <<"event=identity_write_failed">>)),
    ok = file:delete(Fill),
    await(fun() -> Found() =:= [] end).

%% Internals

member(Args, Config) ->
    [Port] = quorate_ct:free_ports(1),
    quorate_ct:member(?config(context, Config), "q1", [{"q1", Port}], Args).

mount_point(Config) -> filename:join(maps:get(work, ?config(context, Config)), "disk").

on_disk(Type, Config) ->
    Mount = mount_point(Config),
    Image = Mount ++ ".image",
    ok = file:make_dir(Mount),
    Said = os:cmd(lists:concat(["truncate -s 300M ", Image, " && mkfs.", Type, " -q ", Image,
                                " && mount -o loop ", Image, " ", Mount, " && echo mounted"])),
    ?assertMatch({true, _}, {lists:suffix("mounted\n", Said), Said}),
    (member([], Config))#{dir := filename:join(Mount, "q1")}.

start(Member, Config) ->
    Context = ?config(context, Config),
    _ = quorate_ct:start_member(Context, Member),
    Node = quorate_ct:node(Context, "w"),
    ok = quorate_ct:load(Node, [test_crowd]),
    _ = quorate_ct:await_leader(Node, [Member]),
    Worker = quorate_ct:attach(Node, [Member], #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    {Member, Worker}.

restart(Member, Worker, Config) ->
    Context = ?config(context, Config),
    ?assertEqual(0, quorate_ct:stop_member(Context, Member, "TERM")),
    _ = quorate_ct:await_leader(Worker, [quorate_ct:start_member(Context, Member)]),
    ok.

save(Worker, Id, Size) ->
    quorate_ct:on(Worker, fun() ->
        case quorate:ensure_sandbox(Id, test_crowd:spec()) of
            {ok, #{epoch := Epoch}} ->
                written(quorate:replicate_state(Id, Epoch, rand:bytes(Size)));
            Error ->
                Error
        end
    end).

written({ok, _}) -> ok;
written(Error) -> Error.

%% Those about states.
findings(Worker) ->
    #{findings := Findings} = quorate_ct:call(Worker, quorate, node_health_check, []),
    [Check || #{name := Check} <- Findings, lists:prefix("states_", atom_to_list(Check))].

log(Member, Config) -> quorate_ct:log_of(?config(context, Config), Member).

await(Fun) -> true = quorate_ct:await(condition, Fun, ?WAIT_MS).
