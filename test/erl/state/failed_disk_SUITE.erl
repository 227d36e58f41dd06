%% SPDX-License-Identifier: Apache-2.0
%% One member's disk hangs, vanishes, returns, turns read-only, and is finally deleted. The disk is
%% ext4 on a loop device, which takes root. These cases mostly wait, so they run in parallel.
-module(failed_disk_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(KEY, 1).

-record(run, {context :: quorate_ct:context(),
              worker :: quorate_ct:peer(),
              victim :: quorate_ct:member(),
              others :: [quorate_ct:member()],
              mount :: file:filename(),
              receiver :: pid(),
              http :: inet:port_number()}).

suite() -> [{timetrap, {seconds, 240}}].

all() -> [embedded_member, {group, roles}].

groups() -> [{roles, [parallel], [leader, follower, single_node]}].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)}, {receiver, ct_alert_receiver:start()} | Config].

%% A process that waits for a frozen file system can't be killed.
end_per_testcase(Case, Config) ->
    Context = ?config(context, Config),
    Mount = mount_point(Context),
    _ = os:cmd(lists:concat(["mountpoint -q ", Mount, " && fsfreeze --unfreeze ", Mount])),
    ok = quorate_ct:end_all(Context),
    _ = os:cmd("umount --lazy " ++ Mount),
    ok = ct_alert_receiver:stop(?config(receiver, Config)),
    Logs = filename:join(?config(priv_dir, Config), Case),
    ok = filelib:ensure_path(Logs),
    quorate_ct:stop(Context, Logs).

leader(Config) -> in_cluster(leader, Config).

follower(Config) -> in_cluster(follower, Config).

in_cluster(Role, Config) ->
    #run{context = Context, victim = Victim} = Run = start(["q1", "q2", "q3"], Config),
    ok = go_through_faults(Role, Run),
    ok = delete_directory(Run),
    Count = add(Run),
    ok = quorate_ct:kill_member(Context, Victim),
    ?assertEqual(Count, stored(Run)).

%% Follows the advice of the finding.
single_node(Config) ->
    #run{context = #{work := Work} = Context, victim = Victim} = Run = start(["q1"], Config),
    ok = go_through_faults(leader, Run),
    Count = add(Run),
    ok = delete_directory(Run),
    ?assertMatch({error, _}, try_add(Run)),
    Url = filename:join(Work, "backups"),
    ?assertMatch({0, _, _}, cli(Run, ["backup", "create", Url])),
    {0, Listing, _} = quorate_ct:run(Context, quorate, ["backup", "list", Url, "-o", "json"]),
    {match, [Cluster]} = re:run(Listing, "\"cluster\": ?\"(\\w+)\"", [{capture, [1], list}]),
    ok = quorate_ct:end_all(Context),
    New = Run#run{worker = start_nodes(Context, [Victim])},
    ?assertMatch({0, _, _}, cli(New, ["backup", "restore", Url, "--cluster", Cluster])),
    ?assertEqual(Count, stored(New)).

%% The gate fails even without states, and the backup includes evicted sandboxes.
embedded_member(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Dir = filename:join(Work, "data"),
    [Node] = ct_fleet:start(Context, ["a"], [], [{data_dir, Dir},
                                                 {ownership_journal, #{size => 262144}},
                                                 {settings, #{sleeping_max => 0}}]),
    Call = fun(Module, Function, Args) -> quorate_ct:call(Node, Module, Function, Args) end,
    Gate = ["wait", "--for", "replicas", "--timeout"],
    ok = file:rename(Dir, Dir ++ ".away"),
    ?awaitMatch(#{failed_disks := 1}, Call(quorate, status, [])),
    ?assertMatch({75, _, _}, ct_fleet:cli(Context, Node, Gate ++ ["1"])),
    ok = quorate_ct:on(Node, fun fill_journal_file/0),
    ok = file:rename(Dir ++ ".away", Dir),
    ?assertMatch({0, _, _}, ct_fleet:cli(Context, Node, Gate ++ ["50"])),
    [{ok, 1} = Call(ct_count_server, call, [Key, add]) || Key <- [1, 2]],
    Sleep = fun(Key) -> Call(quorate, sleep, [Call(ct_count_server, id, [Key])]) end,
    ok = Sleep(1),
    ?awaitMatch(#{sandboxes_evicted := 1}, Call(quorate, status, [])),
    ?awaitMatch({error, enoent}, file:del_dir_r(Dir)),
    ?awaitMatch(#{failed_disks := 1}, Call(quorate, status, [])),
    _ = Sleep(2),
    {0, Json, _} = ct_fleet:cli(Context, Node, ["backup", "create", Dir ++ ".saved", "-o", "json"]),
    ?assertMatch({match, _}, re:run(Json, "\"sandboxes\": ?2\\b")).

%% A restart of the node's journal would create a new directory, in the way of the old one.
fill_journal_file() ->
    Journal = whereis(quorate_journal),
    [ok = quorate_journal:record(running, #{id => <<N:200/unit:8>>, epoch => 1})
     || N <- lists:seq(1, 500)],
    gen_server:call(Journal, flush, infinity).

go_through_faults(Role, Run) ->
    lists:foreach(fun(Fault) ->
        ok = give_role(Role, Run),
        Before = add(Run),
        ok = is_healthy(Run),
        Acknowledged = Fault(Run),
        ok = is_healthy(Run),
        ?assert(stored(Run) >= lists:max([Before | Acknowledged]))
    end, [fun hang/1, fun mount_over/1, fun replace_by_copy/1, fun turn_read_only/1]),
    give_role(Role, Run).

%% The faults. Each returns the counts that were acknowledged meanwhile.

%% Nothing is written to the single node, so only its probe can notice.
hang(#run{mount = Mount, receiver = Receiver} = Run) ->
    Standing = maps:with([role, term, members_up], status(Run)),
    ok = shell(["mountpoint -q ", Mount, " && fsfreeze --freeze ", Mount]),
    Acknowledged = add_with_majority(Run),
    ?assertMatch(#{severity := warning}, is_failing(disk_hung, Run)),
    ?assertEqual(1, metric("quorate_disk_hung ", Run)),
    ?awaitMatch({match, _}, re:run(ct_alert_receiver:requests(Receiver, "/alerts"), "disk_hung")),
    ?assertEqual(Standing, maps:with([role, term, members_up], status(Run))),
    ok = shell(["fsfreeze --unfreeze ", Mount]),
    Acknowledged.

mount_over(#run{victim = #{dir := Dir}} = Run) ->
    ok = shell(["mount -t tmpfs none ", Dir]),
    ?assertMatch(#{severity := critical}, is_failing(data_dir_missing, Run)),
    ?assertEqual(1, metric("quorate_data_dir_missing ", Run)),
    Acknowledged = add_with_majority(Run),
    ok = shell(["umount --lazy ", Dir]),
    Acknowledged.

%% With one more member down, the victim's vote still makes a majority, and its copy doesn't.
replace_by_copy(#run{context = Context, victim = #{dir := Dir}, others = Others} = Run) ->
    ok = shell(["cd ", filename:dirname(Dir), " && mkdir copy && ",
                "cp q1/identity q1/log q1/*.wal q1/state.* copy && mv q1 away && mv -T copy q1"]),
    _ = is_failing(data_dir_missing, Run),
    Down = [lists:last(Others) || Others =/= []],
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Down],
    Epoch = create(Run, plain, test_crowd:spec()),
    ?assertMatch({error, Reason} when Reason =:= io; Reason =:= timeout; Reason =:= no_quorum,
                 call(Run, quorate, replicate_state, [plain, Epoch, lost])),
    ?assertMatch({0, _, _}, gate("quorum", 40, Run)),
    _ = [quorate_ct:start_member(Context, Member) || Member <- Down],
    %% The next fault drops what the file system hasn't committed, which may be the last rename.
    ok = shell(["cd ", filename:dirname(Dir), " && mv q1 copy && mv -T away q1 && sync -f q1"]),
    [].

%% As after an error of the device. The member exits at the next write to its log.
turn_read_only(#run{context = Context, victim = Victim, mount = Mount} = Run) ->
    ok = shell(["mountpoint -q ", Mount, " && mount -o remount,abort ", Mount]),
    true = quorate_ct:await(noticed, fun() ->
        not quorate_ct:is_running(Context, Victim) orelse findings(disk_failing, Run) =/= []
    end),
    ?assertMatch({75, _, _}, gate("replicas", 1, Run)),
    _ = call(Run, quorate, create_sandbox, [late, test_crowd:spec(), #{timeout => 2000}]),
    ?awaitMatch(false, quorate_ct:is_running(Context, Victim)),
    ?assertMatch({75, _, _}, gate("tolerance", 1, Run)),
    Acknowledged = add_with_majority(Run),
    ok = shell(["umount ", Mount, " && mount -o loop ", Mount, ".image ", Mount]),
    _ = quorate_ct:start_member(Context, Victim),
    Acknowledged.

%% The member also outlasts the end of its log's segment, though it can't create another file.
delete_directory(#run{victim = #{dir := Dir}} = Run) ->
    ?awaitMatch({error, enoent}, file:del_dir_r(Dir)),
    _ = is_failing(data_dir_missing, Run),
    lists:foreach(fun(N) ->
        Values = #{filler => <<N:60000/unit:8>>},
        await_ok(fun() -> call(Run, quorate_config_sync, apply_configuration, [Values]) end)
    end, lists:seq(1, 160)),
    _ = is_failing(data_dir_missing, Run),
    ok.

%% What operators see

is_failing(Check, #run{context = Context, victim = Victim} = Run) ->
    ?awaitMatch([_], findings(Check, Run)),
    ?awaitMatch(#{failure_tolerance := 0, failed_disks := 1, states_complete := 0}, status(Run)),
    [?assertMatch({75, _, _}, gate(What, 1, Run)) || What <- ["replicas", "tolerance"]],
    ?assertMatch({0, _, _}, cli(Context, Victim, ["probe", "ready"])),
    hd(findings(Check, Run)).

is_healthy(#run{others = Others} = Run) ->
    [?awaitMatch([], findings(Check, Run)) || Check <- [disk_hung, disk_failing, data_dir_missing]],
    [?assertMatch({0, _, _}, gate(What, 50, Run))
     || What <- ["replicas" | ["tolerance" || Others =/= []]]],
    ok.

findings(Check, #run{worker = Worker} = Run) ->
    case quorate_ct:ask(Worker, witness(Run), {health_checker, perform_health_check}, []) of
        #{findings := All} -> [Finding || #{name := Name} = Finding <- All, Name =:= Check];
        Error -> Error
    end.

metric(Name, #run{http = Port}) -> ct_metrics:metric(Name, [{http, Port}]).

%% Only the victim's event loop can answer this.
status(#run{worker = Worker, victim = Victim}) ->
    quorate_ct:ask(Worker, Victim, {quorate, status}, [#{consistency => local}]).

gate(What, Seconds, Run) ->
    cli(Run, ["wait", "--for", What, "--timeout", integer_to_list(Seconds)]).

cli(#run{context = Context} = Run, Words) -> cli(Context, witness(Run), Words).

cli(Context, Member, Words) -> ct_cli:quorate([{context, Context}, {members, [Member]}], Words).

witness(#run{victim = Victim, others = Others}) -> hd(Others ++ [Victim]).

%% States

try_add(Run) -> call(Run, ct_count_server, call, [?KEY, add, #{timeout => 3000}]).

add(Run) -> await_ok(fun() -> try_add(Run) end).

add_with_majority(#run{others = Others} = Run) -> [add(Run) || Others =/= []].

%% A server that wakes reads its state from the disks.
stored(Run) ->
    Get = fun() -> call(Run, ct_count_server, call, [?KEY, get, #{timeout => 3000}]) end,
    _ = await_ok(Get),
    ?awaitMatch(ok, call(Run, quorate, sleep, [call(Run, ct_count_server, id, [?KEY])])),
    await_ok(Get).

create(Run, Id, Spec) ->
    map_get(epoch, await_ok(fun() -> call(Run, quorate, ensure_sandbox, [Id, Spec]) end)).

await_ok(Call) ->
    quorate_ct:await(answer, fun() ->
        case Call() of
            {ok, Value} -> {true, Value};
            {error, Reason} -> ct:log("~p", [Reason]), false
        end
    end, 60000).

call(#run{worker = Worker}, Module, Function, Args) ->
    quorate_ct:call(Worker, Module, Function, Args).

%% The cluster

start(Names, Config) ->
    Context = ?config(context, Config),
    Receiver = ?config(receiver, Config),
    Mount = mount_point(Context),
    ok = shell(["mkdir ", Mount, " && truncate -s 300M ", Mount, ".image && mkfs.ext4 -q ", Mount,
                ".image && mount -o loop ", Mount, ".image ", Mount]),
    Url = ct_alert_receiver:url(Receiver, "/alerts"),
    Args = ["--alert-webhook-url-file", ct_alert_receiver:url_file(Context, "alerts", Url),
            "--alert-warning-after-ms", "0"],
    Voters = lists:zip(Names, quorate_ct:free_ports(length(Names))),
    [First | Others] = [quorate_ct:member(Context, Name, Voters, Args) || Name <- Names],
    [Http] = quorate_ct:free_ports(1),
    Victim = First#{dir := filename:join(Mount, "q1"),
                    args := ct_metrics:listen(Http) ++ map_get(args, First)},
    #run{context = Context, worker = start_nodes(Context, Others ++ [Victim]), victim = Victim,
         others = Others, mount = Mount, receiver = Receiver, http = Http}.

start_nodes(Context, Members) ->
    _ = [quorate_ct:start_member(Context, Member) || Member <- Members],
    Node = quorate_ct:node(Context, "worker"),
    Leader = quorate_ct:await_leader(Node, Members),
    Worker = quorate_ct:attach(Node, Members, #{}),
    _ = quorate_ct:await_worker(Worker, Leader, Worker),
    Worker.

give_role(leader, #run{victim = Victim} = Run) -> make_leader(Victim, Run);
give_role(follower, Run) -> make_leader(witness(Run), Run).

make_leader(#{node := Name} = Member, #run{worker = Worker, victim = Victim} = Run) ->
    true = quorate_ct:await({leader, Name}, fun() ->
        _ = call(Run, quorate, transfer_leadership, [Name]),
        quorate_ct:await_leader(Worker, [Victim | Run#run.others]) =:= Member
    end),
    ok.

mount_point(#{work := Work}) -> filename:join(Work, "disk").

shell(Command) -> ?assertEqual("done\n", os:cmd(lists:concat(Command ++ [" && echo done"]))).
