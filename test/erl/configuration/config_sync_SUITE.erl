%% SPDX-License-Identifier: Apache-2.0
%% The cluster's configuration. The first cases run both in a cluster and in local mode.
-module(config_sync_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(CALLBACK, ct_config_callback).
-define(PATIENT, #{wait => 30000}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [{group, cluster}, {group, faults}, {group, local}, {group, lifetimes}].

groups() ->
    Both = [keys_and_revisions, history_diff_and_revert, bad_input_changes_nothing, hidden_values,
            one_refusal_changes_nothing, failed_callbacks_are_reported, two_operators_at_once,
            watchers_get_values_in_order],
    Slow = [the_largest_configuration, a_callback_that_hangs_blocks_nobody],
    [{cluster, [], Both ++ [plain_rpc, labels, settings_of_members]},
     {faults, [], Slow ++ [findings, the_command_line, a_missed_change_is_sent_again,
                           a_worker_that_was_away, a_lost_leader, without_a_majority]},
     {local, [], Both ++ Slow ++ [calls_of_a_module_never_overlap, a_restart_keeps_it]},
     {lifetimes, [], [a_merge_keeps_both_configurations, a_backup_has_it,
                      replace_after_ms_takes_effect]}].

init_per_group(Group, Config) when Group =:= cluster; Group =:= faults ->
    Cluster = ct_cluster:start(quorate_ct:start(config_sync), ct_cluster:long_leases(), Config),
    with_callbacks(ct_cluster:workers(["w1", "w2"], ?CAPACITY, [], Cluster));
init_per_group(local, Config) ->
    #{work := Work} = Context = quorate_ct:start(config_sync),
    Node = ct_nodes:start(Context, "local", [{member, local},
                                             {data_dir, filename:join(Work, "data")}]),
    with_callbacks([{context, Context}, {workers, [Node]} | Config]);
init_per_group(lifetimes, Config) ->
    [{context, quorate_ct:start(config_sync)} | Config].

end_per_group(_, Config) ->
    ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    _ = proplists:is_defined(workers, Config) andalso clear(Config),
    Config.

with_callbacks(Config) ->
    [ok = on(W, register, [?CALLBACK, #{prefix => "cb."}]) || W <- workers(Config)],
    Config.

clear(Config) ->
    quorate_ct:await(cleared, fun() ->
        case sync(Config, list, []) of
            #{keys := []} ->
                sync(Config, sync_configuration_across_cluster, []) =:= ok;
            #{keys := Rows} ->
                [sync(Config, delete, [[Key || #{key := Key, label := L} <- Rows, L =:= Label],
                                       [{label, Label} || Label =/= undefined]])
                 || Label <- lists:usort([L || #{label := L} <- Rows])],
                false;
            {error, _} ->
                false
        end
    end).

%% In a cluster and in local mode

keys_and_revisions(Config) ->
    Nodes = names(Config),
    Value = {tuple, #{"list" => [1.5, self]}},
    {ok, #{revision := First} = Outcome} =
        sync(Config, set, [#{a => 1, "b" => Value, <<"shop.c">> => <<>>}, ?PATIENT]),
    ?assertMatch(#{changed := true, applied := Nodes, refused := [], silent := []}, Outcome),
    [?assertEqual({ok, Value, First}, on(W, get, [b])) || W <- workers(Config)],
    ?assertMatch({ok, #{revision := First, changed := false}},
                 sync(Config, set, [[{a, 1}], #{delete => []}])),
    Second = set(Config, #{a => 2}, #{expect => First, delete => [b]}),
    ?assertEqual({error, {stale_revision, Second}},
                 sync(Config, set, [#{a => 3}, #{expect => First}])),
    ?assertEqual({error, not_found}, sync(Config, get, ["b"])),
    ?assertEqual({ok, <<>>, Second}, sync(Config, get, ['shop.c'])),
    ?assertMatch(#{revision := Second,
                   keys := [#{key := <<"a">>, value := 2, revision := Second, label := undefined},
                            #{key := <<"shop.c">>, revision := First, hidden := false}]},
                 sync(Config, list, [])),
    ?assertMatch(#{keys := [#{key := <<"shop.c">>}]}, sync(Config, list, [#{prefix => shop}])),
    ?assertMatch({ok, #{changed := true}}, sync(Config, delete, ["shop.c", ?PATIENT])),
    ?assertMatch({ok, #{changed := false}}, sync(Config, delete, [[b, "shop.c"]])),
    ?assertEqual(default, sync(Config, value, ['shop.c', default])),
    await_status(Config, [applied || _ <- Nodes]).

history_diff_and_revert(Config) ->
    First = set(Config, #{a => 1, b => 1}),
    Second = set(Config, #{a => 2, c => 2}, #{delete => b}),
    Third = set(Config, #{c => 3}),
    ?assertMatch([#{revision := Third, previous := Second, action := set, keys := [<<"c">>]},
                  #{revision := Second, keys := [<<"a">>, <<"b">>, <<"c">>], time_ms := _}],
                 sync(Config, history, [#{limit => 2}])),
    ?assertMatch([#{revision := Second} | _], sync(Config, history, [#{key => a}])),
    Row = #{label => undefined, hidden => false},
    ?assertEqual([Row#{key => <<"a">>, change => changed, old => 1, new => 2},
                  Row#{key => <<"b">>, change => deleted, old => 1},
                  Row#{key => <<"c">>, change => added, new => 3}],
                 sync(Config, diff, [First, current])),
    {ok, #{revision := Fourth}} = sync(Config, revert, [First, ?PATIENT]),
    ?assertEqual([], sync(Config, diff, [Fourth, First])),
    ?assertEqual({ok, 1, Fourth}, sync(Config, get, [b])),
    ?assertMatch([#{action := revert} | _], sync(Config, history, [])),
    ?assertEqual({error, {unknown_revision, Fourth + 1}}, sync(Config, revert, [Fourth + 1])).

bad_input_changes_nothing(Config) ->
    Revision = set(Config, #{a => 1}),
    [?assertEqual({Args, {error, Reason}}, {Args, sync(Config, Function, Args)})
     || {Function, Args, Reason} <-
            [{set, [#{a => 2, "two words" => 1}], {badarg, key}},
             {set, [#{{a} => 1}], {badarg, key}},
             {set, [#{lists:duplicate(256, $k) => 1}], {badarg, key}},
             {set, [[a]], {badarg, values}},
             {set, [#{a => 2, <<"a">> => 3}], {duplicate_key, <<"a">>}},
             {set, [#{a => 2}, #{delete => a}], {duplicate_key, <<"a">>}},
             {set, [#{a => 2}, #{label => zone}], {badarg, label}},
             {set, [#{a => 2}, #{expect => -1}], {badarg, expect}},
             {set, [#{a => 2}, #{lable => x}], {badarg, {unknown_option, lable}}},
             {set, [#{a => 2}, nonsense], {badarg, options}},
             {delete, [[a, {b}]], {badarg, key}},
             {revert, [first], {badarg, revision}},
             {get, [<<>>], {badarg, key}},
             {register, [lists], {badarg, module}},
             {register, [?CALLBACK, #{timeout => 0}], {badarg, timeout}}]],
    [?assertMatch({error, {invalid_setting, <<_/binary>>}}, sync(Config, set, [Values#{a => 2}]))
     || Values <- [#{ttl_owner_ms => 9000}, #{rebalance => some}, #{log_level => 3},
                   #{replace_after_ms => -1}, #{replace_well_ms => "soon"}]],
    ?assertEqual({error, {too_large, <<"big">>}},
                 sync(Config, set, [#{a => 2, big => <<0:65536/unit:8>>}])),
    ?assertMatch(#{revision := Revision, keys := [#{value := 1}]}, sync(Config, list, [])).

%% The revert deletes 512 KiB and sets 512 KiB.
the_largest_configuration(Config) ->
    Table = fun(Letter) -> maps:from_list([{[Letter | integer_to_list(N)], <<N:97/unit:8>>}
                                           || N <- lists:seq(1000, 5095)])
            end,
    Full = set(Config, Table($a)),
    ?assertMatch(#{keys := 4096, size := 524288}, sync(Config, status, [])),
    [?assertEqual({error, {too_large, configuration}}, sync(Config, set, [Values]))
     || Values <- [#{one_more => 1}, #{a1000 => <<0:98/unit:8>>}, Table($b)]],
    {ok, _} = sync(Config, delete, [maps:keys(Table($a))]),
    set(Config, Table($b)),
    {ok, #{revision := Last, silent := []}} = sync(Config, revert, [Full, ?PATIENT]),
    [?assertEqual({ok, <<5095:97/unit:8>>, Last}, on(W, get, [a5095])) || W <- workers(Config)].

hidden_values(Config) ->
    First = set(Config, #{token => one}, #{hidden => true}),
    Second = set(Config, #{token => two}),
    ?assertEqual({ok, two, Second}, sync(Config, get, [token])),
    #{keys := [Row]} = sync(Config, list, []),
    [Difference] = sync(Config, diff, [First, Second]),
    [?assertEqual(#{hidden => true}, maps:with([hidden, value, old, new], R))
     || R <- [Row, Difference]],
    set(Config, #{token => two}, #{hidden => false}),
    ?assertMatch(#{keys := [#{value := two}]}, sync(Config, list, [])).

one_refusal_changes_nothing(Config) ->
    Revision = set(Config, #{'cb.n' => 1}),
    Node = lists:last(names(Config)),
    Try = fun(How) ->
        {error, {refused, [#{worker := Node, module := ?CALLBACK, reason := Reason}]}} =
            sync(Config, set, [#{'cb.n' => 2, 'cb.mode' => {validate, Node, How}}]),
        Reason
    end,
    ?assertEqual(not_here, Try(refuse)),
    ?assertEqual({bad_return, nonsense}, Try(nonsense)),
    ?assertMatch(<<"{crashed,[1,2,3", _/binary>>, Try(crash)),
    [begin
         ?assertEqual({ok, 1, Revision}, on(W, get, ['cb.n'])),
         ?assertEqual(#{<<"cb.n">> => 1}, applied(W))
     end || W <- workers(Config)].

failed_callbacks_are_reported(Config) ->
    set(Config, #{'cb.n' => 1}),
    #{node := Node} = Last = lists:last(workers(Config)),
    Others = names(Config) -- [Node],
    ok = quorate_ct:call(Last, ?CALLBACK, break, [true]),
    ?assertMatch({ok, #{applied := Others, refused := [Node], silent := [],
                        reasons := [#{worker := Node, module := ?CALLBACK, reason := broken}]}},
                 sync(Config, set, [#{'cb.n' => 2}, ?PATIENT])),
    ?assertEqual({#{<<"cb.n">> => 1}, 2}, {applied(Last), on(Last, value, ['cb.n', none])}),
    await_status(Config, [applied || _ <- Others] ++ [refused]),
    ?assertEqual({error, {sync_failed, [Node]}},
                 sync(Config, sync_configuration_across_cluster, [?PATIENT])),
    ok = quorate_ct:call(Last, ?CALLBACK, break, [false]),
    ?assertEqual(ok, sync(Config, sync_configuration_across_cluster, [?PATIENT])),
    ?assertEqual(#{<<"cb.n">> => 2}, applied(Last)),
    %% A worker that has missed the validation does it before it applies.
    ?assertMatch({ok, #{refused := [Node]}},
                 sync(Config, set, [#{'cb.mode' => {validate, Node, refuse}},
                                    ?PATIENT#{validate => false}])),
    ?assertEqual(#{<<"cb.n">> => 2}, applied(Last)).

a_callback_that_hangs_blocks_nobody(Config) ->
    #{node := Node} = Last = lists:last(workers(Config)),
    ok = on(Last, register, [?CALLBACK, #{prefix => "cb.", timeout => 3000}]),
    {ok, #{changed := true, refused := [], silent := Silent}} =
        sync(Config, set, [#{'cb.mode' => {apply, Node, hang}}, #{wait => 100}]),
    ?assert(lists:member(Node, Silent)),
    {ok, #{revision := Revision}} = sync(Config, set, [#{other => 1}, #{wait => 0}]),
    quorate_ct:await(read, fun() -> on(Last, get, [other]) =:= {ok, 1, Revision} end),
    quorate_ct:await(killed, fun() ->
        [timeout] =:= [Why || #{reasons := Rows} <- [sync(Config, status, [])],
                              #{reason := Why} <- Rows]
    end),
    set(Config, #{'cb.mode' => none}),
    ok = on(Last, register, [?CALLBACK, #{prefix => "cb.", timeout => 200}]),
    ?assertMatch({error, {refused, [#{worker := Node, reason := timeout}]}},
                 sync(Config, set, [#{'cb.mode' => {validate, Node, loop}}])),
    ok = on(Last, register, [?CALLBACK, #{prefix => "cb."}]).

%% Each change is valid on its own, and both together are not.
two_operators_at_once(Config) ->
    [First | _] = Workers = workers(Config),
    Both = fun(One, Other, Options) ->
        Nodes = [N || #{node := N} <- [First, lists:last(Workers)]],
        quorate_ct:on(First, fun() ->
            Calls = [erpc:send_request(N, quorate_config_sync, set, [Values, Options])
                     || {N, Values} <- lists:zip(Nodes, [One, Other])],
            lists:sort([erpc:receive_response(Call) || Call <- Calls])
        end)
    end,
    Revision = set(Config, #{'cb.low' => 1, 'cb.high' => 9}),
    ?assertMatch([{error, {stale_revision, New}}, {ok, #{revision := New}}],
                 Both(#{a => 1}, #{a => 2}, #{expect => Revision})),
    ?assertMatch([{error, {refused, _}}, {ok, _}], Both(#{'cb.low' => 6}, #{'cb.high' => 4}, #{})),
    [{ok, #{revision := One}}, {ok, #{revision := Other}}] = Both(#{b => 1}, #{c => 1}, #{}),
    ?assertNotEqual(One, Other),
    ?assertMatch([#{keys := [_]}, #{keys := [_]}], sync(Config, history, [#{limit => 2}])).

watchers_get_values_in_order(Config) ->
    Seen = quorate_ct:on(hd(workers(Config)), fun() ->
        ok = quorate_config_sync:watch(n),
        Set = fun(Values) -> {ok, _} = quorate_config_sync:set(Values, #{wait => 0}) end,
        [Set(#{n => N}) || N <- lists:seq(1, 10)],
        Before = watched_until({ok, 10}),
        Set(#{other => 1}),
        ok = supervisor:terminate_child(quorate_sup, quorate_config_watchers),
        {ok, _} = quorate_config_sync:delete(n),
        {ok, _} = supervisor:restart_child(quorate_sup, quorate_config_watchers),
        Before ++ watched_until({error, not_found})
    end),
    ?assertMatch([{_, {error, not_found}} | _], Seen),
    ?assertEqual(lists:sort(Seen), Seen),
    Values = [N || {_, {ok, N}} <- Seen],
    ?assertEqual(lists:sort(Values), Values).

watched_until(Last) ->
    receive
        {quorate_config, n, Last, Revision} -> [{Revision, Last}];
        {quorate_config, n, Value, Revision} -> [{Revision, Value} | watched_until(Last)]
    end.

%% In local mode

calls_of_a_module_never_overlap(Config) ->
    [#{node := Node} = Worker] = workers(Config),
    ok = on(Worker, register, [?CALLBACK, #{prefix => "cb.", timeout => 60000}]),
    Seen = quorate_ct:on(Worker, fun() ->
        Set = fun(Values) -> {ok, _} = quorate_config_sync:set(Values, #{wait => 0}) end,
        Set(#{'cb.mode' => {apply, Node, {wait_for, self()}}}),
        Waiting = receive {waiting, Pid} -> Pid end,
        ok = quorate_config_sync:unregister(?CALLBACK),
        Set(#{'cb.mode' => none}),
        Call = erpc:send_request(Node, quorate_config_sync, register,
                                 [?CALLBACK, #{prefix => "cb."}]),
        Early = erpc:wait_response(Call, 300),
        Waiting ! continue,
        Early =:= no_response andalso erpc:receive_response(Call)
    end),
    ?assertEqual({ok, #{<<"cb.mode">> => none}}, {Seen, applied(Worker)}).

a_restart_keeps_it(Config) ->
    [Node] = workers(Config),
    Revision = set(Config, #{'cb.n' => 7}),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    true = quorate_ct:call(Node, persistent_term, erase, [?CALLBACK]),
    ok = quorate_ct:call(Node, application, start, [quorate]),
    ?assertEqual({ok, 7, Revision}, on(Node, get, ['cb.n'])),
    quorate_ct:await(applied, fun() -> applied(Node) =:= #{<<"cb.n">> => 7} end),
    ?assert(set(Config, #{'cb.n' => 8}) > Revision),
    ?assertMatch([#{old := 7}], sync(Config, diff, [Revision, current])).

%% In a cluster

plain_rpc(Config) ->
    [A, B, C] = ?config(members, Config),
    {ok, #{revision := Revision}} = rpc(Config, A, apply_configuration, [#{max => 100}]),
    quorate_ct:await(synced, fun() -> rpc(Config, B, sync_configuration_across_cluster, []) =:= ok
                             end),
    ?assertEqual({ok, 100, Revision}, rpc(Config, C, get, [max])),
    ?assertEqual(#{revision => Revision, value => 100}, rpc(Config, C, watch, [max])),
    %% The read alone may take that long.
    ?assertEqual({error, timeout}, quorate_ct:retry(watched, [no_quorum], fun() ->
        rpc(Config, C, watch, [max, #{'after' => Revision, timeout => 200}])
    end)).

labels(Config) ->
    [#{node := First} = W1, W2] = workers(Config),
    Label = fun(Labels) -> ok = quorate_ct:call(W1, quorate, label_worker, [First, Labels]) end,
    Label(#{zone => a, rack => <<"7">>}),
    set(Config, #{'cb.url' => general}),
    set(Config, #{'cb.url' => of_zone}, #{label => #{zone => a}}),
    set(Config, #{'cb.url' => elsewhere}, #{label => "zone=b"}),
    ?assertEqual([of_zone, general], [maps:get(<<"cb.url">>, applied(W)) || W <- [W1, W2]]),
    set(Config, #{'cb.url' => of_rack}, #{label => [{rack, 7}]}),
    ?assertEqual(of_rack, on(W1, value, ['cb.url', none])),
    [?assertMatch({ok, Value, _}, rpc(Config, hd(?config(members, Config)), get, ['cb.url', Which]))
     || {Which, Value} <- [{#{}, general}, {#{worker => First}, of_rack},
                           {#{label => "zone=b"}, elsewhere}]],
    ?assertMatch({error, {refused, [#{worker := First}]}},
                 sync(Config, set, [#{'cb.mode' => {validate, First, refuse}},
                                    #{label => "zone=a"}])),
    Label(#{zone => b}),
    quorate_ct:await(relabelled, fun() -> applied(W1) =:= #{<<"cb.url">> => elsewhere} end),
    Label(#{}).

settings_of_members(Config) ->
    Await = fun(Settings, Level) ->
        [quorate_ct:await({Level, M}, fun() ->
             case {rpc(Config, M, status, []), ask(Config, M, quorate, log_level)} of
                 {#{settings := Settings}, #{level := Level}} -> true;
                 _ -> false
             end
         end) || M <- ?config(members, Config)]
    end,
    set(Config, #{rebalance => none, log_level => "WARN", replace_after_ms => <<"1h">>,
                  replace_well_ms => 500}),
    Await(#{rebalance => none, log_level => warn, replace_after_ms => 3600000,
            replace_well_ms => 500}, warn),
    {ok, _} = sync(Config, delete, [[rebalance, log_level, replace_after_ms, replace_well_ms]]),
    Await(#{}, info).

findings(Config) ->
    #{node := Node} = Last = lists:last(workers(Config)),
    Await = fun(Expected) ->
        [quorate_ct:await({findings, M}, fun() ->
             #{findings := All} = ask(Config, M, health_checker, perform_health_check),
             Expected =:= [{About, Detail} || #{name := config_refused, about := About,
                                                detail := Detail} <- All]
         end) || M <- ?config(members, Config)]
    end,
    ok = quorate_ct:call(Last, ?CALLBACK, break, [true]),
    {ok, _} = sync(Config, set, [#{'cb.n' => 1}]),
    Await([{Node, <<"ct_config_callback">>}]),
    ?assertMatch({1, _, <<>>}, cli(Config, ["status"])),
    ok = quorate_ct:call(Last, ?CALLBACK, break, [false]),
    ?assertMatch({0, <<>>, <<>>}, cli(Config, ["sync"])),
    Await([]).

the_command_line(Config) ->
    #{work := Work} = ?config(context, Config),
    File = filename:join(Work, "shop.ini"),
    ok = file:write_file(File, <<16#EF, 16#BB, 16#BF, "[shop]\r\nmax = 50 \r\nname = Tea\r\n">>),
    {0, Json, <<>>} = cli(Config, ["set", "--file", File, "zones=[\"a\"]", "-o", "json"]),
    #{<<"revision">> := First, <<"changed">> := true} = ct_json:decode(Json),
    Revision = integer_to_list(First),
    ?assertEqual([50, <<"Tea">>, [<<"a">>]],
                 [sync(Config, value, [Key, none]) || Key <- ['shop.max', 'shop.name', zones]]),
    ?assertEqual({0, <<"Tea\n">>, <<>>}, cli(Config, ["get", "shop.name"])),
    Watcher = ["config", "watch", "shop.max" | target(Config)],
    quorate_ct:process(?config(context, Config), "watch", quorate_ct:program(), Watcher),
    Watched = fun(Text) ->
        quorate_ct:await(Text, fun() -> file:read_file(Work ++ "/watch.log") =:= {ok, Text} end)
    end,
    Watched(<<"50\n">>),
    [begin
         {Code, Output, Errors} = cli(Config, Args),
         ?assertMatch({_, Status, _, {match, _}},
                      {Args, Code, Errors, re:run([Output, Errors], Pattern)})
     end || {Args, Status, Pattern} <-
                [{["set", "shop.max", "60", "--expect", Revision], 0, "applied +w1@\\S+ w2@"},
                 {["set", "shop.max=70", "--expect", Revision], 75, "nothing was changed"},
                 {["set", "pin=1", "--hidden", "--label", "zone=a"], 0, "refused +-"},
                 {["list"], 0, "pin +zone=a +\\d+ +\\(hidden\\)\n.*\nshop.name +- +\\d+ +\"Tea\""},
                 {["diff", Revision], 0, "shop.max +- +50 +60"},
                 {["history", "shop.max", "--limit", "1"], 0, "KEYS\n.* set +shop.max\n$"},
                 {["history", "-o", "json"], 0, "\"config_history\":\\[\\{"},
                 {["set", "cb.low=2", "cb.high=1"], 65, "w1@.* ct_config_callback .*low_above"},
                 {["set", "rebalance=some"], 65, "rebalance: 'some'"},
                 {["set", "ttl_owner_ms=9000"], 65, "lease times are local"},
                 {["set", "voters=5"], 0, "doesn't change the members' setting"},
                 {["set", File], 64, "--file PATH"},
                 {["set", "--file", Work ++ "/none"], 74, "No such file"},
                 {["get", "nothing"], 65, "not set"},
                 {["revert", "1"], 65, "doesn't have the revision 1"}]],
    Watched(<<"50\n60\n">>),
    {0, _, _} = cli(Config, ["delete", "shop.max"]),
    Watched(<<"50\n60\n(not set)\n">>),
    {0, _, _} = cli(Config, ["revert", Revision]),
    ?assertEqual([], sync(Config, diff, [First, current])).

a_missed_change_is_sent_again(Config) ->
    Last = lists:last(workers(Config)),
    set(Config, #{a => 1, b => 1}),
    ok = quorate_ct:call(Last, quorate_config_table, put,
                         [#{source => none, position => {1, 0}, items => <<>>, labels => #{}}]),
    Revision = set(Config, #{b => 2}),
    ?assertEqual([{ok, 1, Revision}, {ok, 2, Revision}], [on(Last, get, [Key]) || Key <- [a, b]]).

%% The worker is frozen during the change, and has the start order waiting when it continues.
a_worker_that_was_away(Config) ->
    [W1, #{node := Away, os_pid := OsPid} = W2] = workers(Config),
    Spec = {?CALLBACK, start_link, [n]},
    Seen = fun(Id) ->
        quorate_ct:await(Id, fun() ->
            case quorate_ct:call(W2, quorate, sandbox, [Id]) of
                {ok, #{status := running, pid := Pid}} when node(Pid) =:= Away ->
                    case quorate_ct:call(W2, erlang, process_info, [Pid, dictionary]) of
                        {dictionary, [{value, Value}]} -> {true, Value};
                        _ -> false
                    end;
                _ ->
                    false
            end
        end)
    end,
    ok = quorate_ct:call(W1, quorate, label_worker, [Away, #{away => yes}]),
    Options = #{placement => #{required => #{away => yes}}},
    set(Config, #{n => 1}),
    ok = quorate_ct:signal(OsPid, "STOP"),
    Frozen = sync(Config, set, [#{n => 2}, #{validate => false, wait => 100}]),
    _ = quorate_ct:call(W1, quorate, create_sandbox, [frozen, Spec, Options#{timeout => 500}]),
    ok = quorate_ct:signal(OsPid, "CONT"),
    quorate_ct:await(created, fun() ->
        element(1, quorate_ct:call(W1, quorate, ensure_sandbox, [frozen, Spec, Options])) =:= ok
    end),
    {ok, #{silent := Silent}} = Frozen,
    ?assert(lists:member(Away, Silent)),
    ?assertEqual(2, Seen(frozen)),
    %% After a restart it gets the sandbox back at once.
    ok = quorate_ct:call(W2, application, stop, [quorate]),
    {ok, _} = sync(Config, set, [#{n => 3}]),
    ok = quorate_ct:call(W2, application, start, [quorate]),
    ?assertEqual(3, Seen(frozen)),
    ok = quorate_ct:call(W1, quorate, stop_sandbox, [frozen]).

%% Each acknowledged change is made once, whenever the leader is lost.
a_lost_leader(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    {Leader, [#{node := Asked} | _]} = quorate_ct:leader(Client, ?config(members, Config)),
    Before = set(Config, #{n => 0}),
    Parent = self(),
    spawn_link(fun() ->
        Parent ! {counted, quorate_ct:on(Client, fun() -> count(Asked, 1, Before) end)}
    end),
    quorate_ct:await(begun, fun() -> sync(Config, value, [n, 0]) > 3 end),
    ok = quorate_ct:kill_member(Context, Leader),
    ?assertEqual(ok, receive {counted, Outcome} -> Outcome end),
    quorate_ct:start_member(Context, Leader),
    quorate_ct:await_leader(Client, ?config(members, Config)),
    [quorate_ct:await(agreed, fun() -> on(W, value, [n, 0]) =:= 60 end) || W <- workers(Config)].

count(_, 61, _) ->
    ok;
count(Member, N, Revision) ->
    Options = #{expect => Revision, wait => 0, timeout => 30000},
    case rpc:call(Member, config_sync, set, [#{n => N}, Options]) of
        {ok, #{revision := Next, changed := true}} -> count(Member, N + 1, Next);
        {error, no_quorum} -> timer:sleep(50), count(Member, N, Revision);
        Other -> {N, Other}
    end.

without_a_majority(Config) ->
    Context = ?config(context, Config),
    Revision = set(Config, #{n => 1}),
    [ok = quorate_ct:kill_member(Context, M) || M <- ?config(members, Config)],
    ?assertMatch({error, _}, sync(Config, set, [#{n => 2}, #{timeout => 300}])),
    [?assertEqual({ok, 1, Revision}, on(W, get, [n])) || W <- workers(Config)],
    [First | _] = [quorate_ct:start_member(Context, M) || M <- ?config(members, Config)],
    quorate_ct:await(kept, fun() -> rpc(Config, First, get, [n]) =:= {ok, 1, Revision} end).

%% With clusters of their own

a_merge_keeps_both_configurations(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = Nodes = [ct_nodes:start(Context, Name) || Name <- ["a", "b", "c"]],
    Revisions = [settled_set(Node, #{Name => 1, shared => Name})
                 || #{name := Name} = Node <- Nodes],
    [ct_nodes:create(Node, Name) || #{name := Name} = Node <- ct_nodes:by_age([A, B])],
    ok = ct_nodes:connect(Nodes),
    ct_nodes:await_one(Nodes),
    Seen = fun(Node) -> [on(Node, get, [Key]) || Key <- [a, b, c, shared]] end,
    quorate_ct:await(agreed, fun() ->
        case lists:usort([Seen(Node) || Node <- [A, B, C]]) of
            [[{ok, 1, _}, {ok, 1, _}, {ok, 1, _}, {ok, Shared, _}]] -> Shared =/= "c";
            _ -> false
        end
    end),
    ?assert(settled_set(C, #{later => 1}) > lists:max(Revisions)),
    quorate_ct:end_all(Context).

a_backup_has_it(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [Old, New] = [[{members, quorate_ct:members(Context, [Name])}, {client, Client} | Config]
                  || Name <- ["old", "new"]],
    Call = fun(Cluster, Function, Args) ->
        quorate_ct:await(Function, fun() ->
            case rpc(Cluster, hd(?config(members, Cluster)), Function, Args) of
                {_, Why} when Why =:= nodedown; Why =:= no_quorum; Why =:= unsupported -> false;
                Answer -> {true, Answer}
            end
        end)
    end,
    {ok, _} = Call(Old, set, [#{a => 1, rebalance => none}]),
    {ok, #{revision := Revision}} = Call(Old, set, [#{a => 2}, #{label => "z=1", hidden => true}]),
    {ok, #{revision := AtBoot}} = Call(New, set, [#{a => 0, at_boot => 0}]),
    Backup = fun(Cluster, Args) ->
        ?assertMatch({0, _, _}, quorate_ct:run(Context, quorate, ["backup" | Args]
                                               ++ [Work ++ "/backups" | target(Cluster)]))
    end,
    Backup(Old, ["create", "--final"]),
    ?assertEqual({error, busy}, Call(Old, set, [#{a => 3}])),
    Backup(New, ["restore"]),
    Rows = fun(Cluster) ->
        [maps:remove(revision, Row) || Row <- maps:get(keys, Call(Cluster, list, []))]
    end,
    ?assertEqual(Rows(Old), Rows(New)),
    {ok, 2, Restored} = Call(New, get, [a, #{label => "z=1"}]),
    ?assert(Restored > Revision),
    ?assertMatch([#{action := restore, previous := AtBoot} | _], Call(New, history, [])),
    ?assertMatch(#{settings := #{rebalance := none}}, Call(New, status, [])).

%% Without the setting, a cluster with a list of members never gives up a member.
replace_after_ms_takes_effect(Config) ->
    Context = ?config(context, Config),
    ok = quorate_ct:end_all(Context),
    Cluster = ct_cluster:start(Context, Config),
    {Leader, [Follower, _]} =
        quorate_ct:leader(?config(client, Cluster), ?config(members, Cluster)),
    Set = fun(Values) ->
        quorate_ct:await(Values, fun() ->
            element(1, rpc(Cluster, Leader, set, [Values])) =:= ok
        end)
    end,
    Set(#{replace_well_ms => 500}), % a new cluster needs all members to raise its version
    ok = quorate_ct:kill_member(Context, Follower),
    Await = fun(IsLost) ->
        quorate_ct:await({lost, IsLost}, fun() ->
            [IsLost] =:= [Lost || #{up := false, lost := Lost, silent_ms := Ms}
                                      <- ask(Cluster, Leader, quorate, members), Ms > 1000]
        end)
    end,
    Await(false),
    Set(#{replace_after_ms => "1s"}),
    Await(true).

%% Helpers

workers(Config) -> ?config(workers, Config).

names(Config) -> [Node || #{node := Node} <- workers(Config)].

on(Worker, Function, Args) -> quorate_ct:call(Worker, quorate_config_sync, Function, Args).

sync(Config, Function, Args) -> on(hd(workers(Config)), Function, Args).

applied(Worker) -> quorate_ct:call(Worker, ?CALLBACK, applied, []).

set(Config, Values) -> set(Config, Values, #{}).

%% Returns the revision, once all workers have applied it.
set(Config, Values, Options) ->
    {ok, #{revision := Revision, refused := [], silent := Silent}} =
        sync(Config, set, [Values, maps:merge(?PATIENT, Options)]),
    %% A worker may be changing its member.
    Silent =:= [] orelse quorate_ct:await(synced, fun() ->
        sync(Config, sync_configuration_across_cluster, []) =:= ok
    end),
    Revision.

%% A new cluster may still be electing its leader, or changing its members.
settled_set(Node, Values) ->
    quorate_ct:await(set, fun() ->
        case on(Node, set, [Values]) of
            {ok, #{revision := Revision}} -> {true, Revision};
            {error, _} -> false
        end
    end).

await_status(Config, Statuses) ->
    quorate_ct:await(Statuses, fun() ->
        Statuses =:= [Status || #{workers := Rows} <- [sync(Config, status, [])],
                                #{status := Status} <- Rows]
    end).

rpc(Config, Member, Function, Args) ->
    quorate_ct:ask(?config(client, Config), Member, {config_sync, Function}, Args).

ask(Config, Member, Module, Function) ->
    quorate_ct:ask(?config(client, Config), Member, {Module, Function}, []).

cli(Config, Args) ->
    quorate_ct:run(?config(context, Config), quorate, ["config" | Args] ++ target(Config)).

target(Config) ->
    #{work := Work} = ?config(context, Config),
    #{node := Node} = hd(?config(members, Config)),
    ["--target", atom_to_list(Node), "--cookie-file", filename:join(Work, "cookie")].
