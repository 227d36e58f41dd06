%% SPDX-License-Identifier: Apache-2.0
%% History, appends and durable timers with three members and two workers. KILLS sets the number of
%% rounds of timers_survive_kills.
-module(history_cluster_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_any_term, [write/2, write/3, read/1, await/2]).
-import(quorate_ct, [on/2]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(SERVERS, lists:seq(1, 8)).

suite() ->
    [{timetrap, {seconds, 120 + 10 * kills()}}].

all() ->
    [from_another_node, commands, a_replica_misses_appends, more_replicas, the_largest_state,
     from_a_backup, a_restore_is_undone, a_merge, all_members_restart, timers_survive_kills].

not_in_postgres() ->
    #{a_replica_misses_appends => "it is about the repair of a member's replica",
      more_replicas => "it copies a state to more members"}.

init_per_suite(Given) ->
    Config = ct_cluster:start(quorate_ct:start(history_cluster), Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    ct_cluster:workers(["a", "b"], ?CAPACITY, [], Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

kills() -> list_to_integer(os:getenv("KILLS", "3")).

create(Worker, Id, Options) ->
    {ok, Sandbox} = quorate_ct:call(Worker, quorate, create_sandbox,
                                    [Id, ct_any_term:spec(true), Options#{checkpoint => manual}]),
    Sandbox.

%% Writes versions that differ in a few bytes.
write_texts(Worker, Id, Numbers) ->
    on(Worker, fun() -> [{write(Id, text(N)), N} || N <- Numbers] end).

text(N) -> ct_history:text(65536, N).

check_texts(Worker, Id, Written) ->
    on(Worker, fun() ->
        [?assertEqual({Version, true}, {Version, text(N) =:= ct_history:state_at(Id, Version)})
         || {Version, N} <- Written],
        ok
    end).

%% Waits until a member's own replica has this state.
await_replica(Config, Member, Id, State) ->
    quorate_ct:await({replica, Id}, fun() ->
        case quorate_ct:ask(?config(client, Config), Member, {state_replicator, get_state}, [Id]) of
            {ok, State, _} -> true;
            _ -> false
        end
    end, 60000).

from_another_node(Config) ->
    Id = <<"moved">>,
    Workers = ?config(workers, Config),
    #{worker := Owner, epoch := Epoch} = create(hd(Workers), Id, #{history => true}),
    [#{node := Target} = Other] = [W || #{node := Node} = W <- Workers, Node =/= Owner],
    [{First, _} | _] = Before = write_texts(Other, Id, [1, 2, 3]),
    Direct = on(Other, fun() ->
        ?assertMatch({error, {conflict, _}},
                     quorate:replicate_state(Id, Epoch, lost, #{expect => First})),
        {ok, #{version := Version}} = quorate:replicate_state(Id, Epoch, text(4)),
        {ok, #{worker := Target}} = quorate:move_sandbox(Id, Target),
        ?assert(text(4) =:= read(Id)),
        ?assertMatch({error, {stale_epoch, _}}, quorate:replicate_state(Id, Epoch, lost)),
        Version
    end),
    check_texts(Other, Id, Before ++ [{Direct, 4} | write_texts(Other, Id, [5, 6])]),
    %% A node without the application can read the history, but not overwrite it.
    Ask = fun(F, A) ->
        quorate_ct:ask(?config(client, Config), hd(?config(members, Config)), F, A)
    end,
    {ok, #{epoch := Next}} = Ask({quorate, sandbox}, [Id]),
    ?assertEqual({error, not_owner}, Ask({state_replicator, replicate_state}, [Id, Next, lost])),
    ?assertEqual({error, not_owner}, Ask({state_replicator, delete_state}, [Id, Next])),
    ?assertMatch({ok, {_, 1, _}, _}, Ask({state_replicator, state_at}, [Id, First])).

commands(Config) ->
    [W | _] = ?config(workers, Config),
    _ = create(W, <<"cli">>, #{history => true}),
    [{Epoch, Seq}, _] = on(W, fun() -> [write(<<"cli">>, #{n => N}) || N <- [1, 2]] end),
    First = lists:concat([Epoch, ".", Seq]),
    Run = fun(Args) -> ct_cli:quorate(Config, ["state" | Args]) end,
    Says = fun(Args, Pattern) ->
        {Status, Out, Error} = Run(Args),
        ?assertMatch({_, _, {match, _}}, {Out, Error, re:run([Out, Error], Pattern)}),
        Status
    end,
    0 = Says(["history", "cli"], ["^VERSION +TIME +BYTES +TIMERS +NOTE\n.*\n", First, " +20"]),
    0 = Says(["show", "cli"], "{\"n\":2}"),
    0 = Says(["show", "cli", First], "{\"n\":1}"),
    0 = Says(["show", "cli", "previous", "--output", "json"],
             "quorate.state/1.*\"state\":{\"n\":1}"),
    0 = Says(["revert", "cli", First], "running"),
    ?assertEqual(#{n => 1}, on(W, fun() -> read(<<"cli">>) end)),
    0 = Says(["history", "cli"], ["revert to ", First]),
    [?assertEqual(78, Says([Command, Id, "1h"], Pattern))
     || Command <- ["show", "revert"],
        {Id, Pattern} <- [{"cli", "not found; its oldest version is [0-9]+[.][0-9]+ of 2"},
                          {"nobody", "not_found.*no such member or sandbox"}]],
    _ = on(W, fun() -> ct_history:vandalize(1) end),
    0 = Says(["show", "ct_outbox/1", "previous"], "\\[\"good\"\\]"),
    ?assertMatch({ok, {_, 1, #{state := [good]}}, _},
                 quorate_ct:ask(?config(client, Config), hd(?config(members, Config)),
                                {state_replicator, state_at}, [<<"ct_outbox/1">>, previous])),
    0 = Says(["revert", "ct_outbox/1", "previous", "--exact"], "running"),
    ?assertEqual({ok, {view, [good]}}, on(W, fun() -> quorate_server:peek({ct_outbox, 1}) end)),
    ok = on(W, fun() -> ct_history:schedule(2) end),
    [begin
         0 = Says(["revert", "ct_outbox/2", "previous", "--exact"], "running"),
         ?assertEqual({[good, bad], Timers}, on(W, fun() -> ct_history:items_and_timers(2) end))
     end || Timers <- [[], [{t, first}]]],
    [ok = on(W, fun() -> quorate:stop_sandbox(ct_outbox:id(Key)) end) || Key <- [1, 2]],
    %% Early releases didn't mark the versions that change only a server's outbox.
    _ = create(W, <<"unmarked">>, #{history => true}),
    on(W, fun() ->
        [write(<<"unmarked">>, {quorate_server, 1, #{vsn => 1, state => State, outbox => Outbox}})
         || {State, Outbox} <- [{good, 1}, {bad, 2}, {bad, 3}, {bad, 4}]],
        ?assertMatch({ok, {_, 1, #{state := good}}, _}, quorate:state_at(<<"unmarked">>, previous))
    end),
    0 = Says(["show", "unmarked", "previous"], "good"),
    ?assertNotEqual(0, Says(["revert", "cli", "yesterday"], "give a version")),
    ?assertNotEqual(0, Says(["revert", "cli"], "previous")).

%% Each member misses some appends. The next write or a repair must bring it up to date.
a_replica_misses_appends(Config) ->
    {Id, Context} = {<<"missed">>, ?config(context, Config)},
    [W | _] = ?config(workers, Config),
    _ = create(W, Id, #{history => true}),
    Written = lists:append([begin
        Before = write_texts(W, Id, [N]),
        ok = quorate_ct:kill_member(Context, Member),
        Missed = write_texts(W, Id, [N + 1, N + 2]),
        _ = quorate_ct:start_member(Context, Member),
        _ = quorate_ct:await_leader(?config(client, Config), ?config(members, Config)),
        After = write_texts(W, Id, [N + 3]),
        await_replica(Config, Member, Id, text(N + 3)),
        Before ++ Missed ++ After
    end || {N, Member} <- lists:zip([10, 20, 30], ?config(members, Config))]),
    check_texts(W, Id, Written).

more_replicas(Config) ->
    Id = <<"spread">>,
    [W | _] = ?config(workers, Config),
    _ = create(W, Id, #{history => true, rf => 1}),
    Before = write_texts(W, Id, [1, 2, 3]),
    ok = quorate_ct:call(W, quorate, change_sandbox, [Id, #{rf => 3}]),
    During = write_texts(W, Id, lists:seq(4, 20)),
    [await_replica(Config, Member, Id, text(20)) || Member <- ?config(members, Config)],
    check_texts(W, Id, Before ++ During ++ write_texts(W, Id, [21])).

%% LARGEST_MIB=63 is the largest accepted size.
the_largest_state(Config) ->
    [W | _] = ?config(workers, Config),
    Size = list_to_integer(os:getenv("LARGEST_MIB", "2")) bsl 20,
    _ = create(W, <<"large">>, #{history => true}),
    on(W, fun() ->
        Text = rand:bytes(Size),
        [First, _, _] = [write(<<"large">>, {N, Text}) || N <- [1, 2, 3]],
        {ok, _} = quorate:revert_state(<<"large">>, First, #{timeout => 60000}),
        ?assert({1, Text} =:= read(<<"large">>)),
        ok = quorate:stop_sandbox(<<"large">>)
    end).

%% A backup has no alarms, so a sleeping sandbox with timers must wake after its restore.
from_a_backup(Config) ->
    Id = <<"restored">>,
    [W | _] = ?config(workers, Config),
    #{epoch := Epoch} = create(W, Id, #{history => true, timers => true}),
    Written = write_texts(W, Id, [1, 2, 3]),
    on(W, fun() ->
        {ok, _} = write(Id, text(4), #{timers => #{a => {{in, 3600000}, x}}}),
        ct_any_term:sleep(Id)
    end),
    Url = filename:join(maps:get(work, ?config(context, Config)), "backups"),
    Backup = fun(Args) ->
        ?assertMatch({0, _, _}, ct_cli:quorate(Config, ["backup" | Args]))
    end,
    Backup(["create", Url]),
    ok = quorate_ct:call(W, quorate, stop_sandbox, [Id]),
    Backup(["restore", Url, "--sandbox", "restored"]),
    on(W, fun() ->
        ?assertEqual([a], ct_history:timers(Id)),
        ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(Id)),
        ?assert(text(4) =:= read(Id)),
        ?assertMatch({ok, #{status := running, epoch := Next}} when Next > Epoch,
                     quorate:sandbox(Id))
    end),
    check_texts(W, Id, Written ++ write_texts(W, Id, [5])).

%% A copy without a state replaces nothing, and the copy of a replaced state has its timers.
a_restore_is_undone(Config) ->
    Id = <<"undone">>,
    [W | _] = ?config(workers, Config),
    #{epoch := Epoch} = create(W, Id, #{timers => true}),
    Url = filename:join(maps:get(work, ?config(context, Config)), "undone"),
    Backup = fun(Args) ->
        ?assertMatch({0, _, _}, ct_cli:quorate(Config, ["backup" | Args]))
    end,
    Timer = {{in, 3600000}, x},
    {ok, _} = on(W, fun() -> write(Id, old, #{timers => #{a => Timer}}) end),
    Backup(["create", Url]),
    {ok, _} = on(W, fun() -> write(Id, new, #{timers => #{a => cancel, b => Timer}}) end),
    Backup(["restore", Url, "--sandbox", "undone"]),
    on(W, fun() ->
        ?assertEqual({old, [a]}, {read(Id), ct_history:timers(Id)}),
        [Copy] = [C || #{copy := C, about := #{decision := replaced}} <- quorate:copies(Id)],
        ?assertMatch({ok, new, _}, quorate:copy(Id, Copy)),
        {ok, _} = quorate:restore_copy(Id, Copy),
        ?assertEqual({new, [b]}, {read(Id), ct_history:timers(Id)}),
        _ = create_here(<<"stateless">>),
        {ok, #{epoch := Other}} = quorate:sandbox(<<"stateless">>),
        ok = quorate:delete_state(<<"stateless">>, Other),
        {ok, {_, <<131, Empty/binary>>}, _} = quorate_chain_store:read(<<"stateless">>, 0, 50000),
        {ok, None} = quorate_call:once(conflict_resolver, keep_copy,
                                       [Id, Epoch + 1, {'$quorate_chain', Empty}, #{}], 50000),
        {ok, _} = quorate:restore_copy(Id, None),
        ?assertEqual(new, read(Id))
    end).

create_here(Id) ->
    {ok, _} = quorate:create_sandbox(Id, ct_any_term:spec(true),
                                     #{timers => true, checkpoint => manual}),
    write(Id, deleted).

%% Two further clusters, each with a sandbox that sleeps. Either cluster may be the source, and the
%% first timer may be due before, during or after the merge.
a_merge(Config) ->
    Context = ?config(context, Config),
    Nodes = [ct_nodes:start(Context, Name) || Name <- ["left", "right"]],
    Boxes = [begin
         Id = list_to_binary(Name),
         true = ct_nodes:await_one([Node]),
         _ = create(Node, Id, #{history => true, timers => true}),
         {Node, Id, write_texts(Node, Id, [1, 2, 3])}
     end || #{name := Name} = Node <- Nodes],
    [on(Node, fun() ->
         Timers = #{soon => {{in, 1500}, x}, far => {{in, 3600000}, y}},
         {ok, _} = write(Id, [], #{timers => Timers}),
         ok = quorate:sleep(Id)
     end) || {Node, Id, _} <- Boxes],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, 60000),
    _ = ct_backup:await_same_cluster(Nodes),
    [begin
         on(Node, fun() ->
             await(Id, [{soon, x}]),
             ?assertEqual({[{soon, x}], [far]}, {read(Id), ct_history:timers(Id)})
         end),
         check_texts(Node, Id, Written)
     end || {Node, Id, Written} <- Boxes],
    [ok = quorate_ct:kill_node(Context, Node) || Node <- Nodes].

all_members_restart(Config) ->
    {Id, Context} = {<<"restarted">>, ?config(context, Config)},
    [W | _] = ?config(workers, Config),
    _ = create(W, Id, #{history => true, timers => true}),
    Written = write_texts(W, Id, [1, 2, 3]),
    on(W, fun() ->
        {ok, _} = write(Id, [], #{timers => #{a => {{in, 2000}, x}}}),
        ok = quorate:sleep(Id)
    end),
    [ok = quorate_ct:kill_member(Context, M) || M <- ?config(members, Config)],
    _ = [quorate_ct:start_member(Context, M) || M <- ?config(members, Config)],
    _ = quorate_ct:await_leader(?config(client, Config), ?config(members, Config)),
    on(W, fun() -> await(Id, [{a, x}]) end),
    check_texts(W, Id, Written).

%% In each round, every server gets a timer, and a worker or the leader is killed at about its time.
timers_survive_kills(Config) ->
    Rounds = lists:seq(1, kills()),
    [W | _] = lists:foldl(fun(Round, Workers) -> kill_round(Round, Workers, Config) end,
                          ?config(workers, Config), Rounds),
    on(W, fun() ->
        [begin
             quorate_ct:await({fired, Key}, fun() ->
                 quorate_server:timers({ct_reminder, Key}) =:= {ok, []}
             end, 60000),
             ?assertEqual({Key, Rounds},
                          {Key, lists:sort([Round || {Round, fired} <- ct_reminder:items(Key)])})
         end || Key <- ?SERVERS],
        ok
    end).

kill_round(Round, [W, V], Config) ->
    {Context, Members} = {?config(context, Config), ?config(members, Config)},
    [ok = quorate_ct:call(Node, ct_reminder, configure, [#{sleep_after => 100}]) || Node <- [W, V]],
    on(W, fun() ->
        [{ok, ok} = ct_reminder:add(Key, set, [{timer, Round, {in, rand:uniform(400)}, fired}])
         || Key <- ?SERVERS],
        timer:sleep(rand:uniform(400))
    end),
    case Round rem 3 of
        0 ->
            Leader = quorate_ct:await_leader(?config(client, Config), Members),
            ok = quorate_ct:kill_member(Context, Leader),
            _ = quorate_ct:start_member(Context, Leader),
            [V, W];
        _ ->
            ok = quorate_ct:kill_node(Context, W),
            [V, quorate_ct:worker(Context, lists:concat([w, Round]), Members, ?CAPACITY)]
    end.
