%% SPDX-License-Identifier: Apache-2.0
%% Backups, restores and merges of clusters whose sandboxes are mostly evicted. Some sandboxes have
%% large specifications, so that the manifest has several parts.
-module(evicted_backups_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_eviction, [ask/4, block/1, manager/3, on_client/2, term/1]).

-define(KEYS, 2400).
-define(KEPT, 20).
-define(CALL_MS, 60000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [{group, life}, a_merge_of_evicted_sandboxes].

%% A sequence: the first case fills the cluster, and each later case uses the backups before it.
groups() ->
    [{life, [sequence],
      [a_restore_evicts, a_backup_loads_nothing, unchanged_parts_are_kept, changes_are_found,
       no_sandbox_is_missed_on_its_way, single_sandboxes, a_damaged_part, a_final_backup,
       an_interrupted_restore, due_sandboxes_are_evicted_until_the_end]}].

init_per_suite(Config) ->
    #{work := Work} = Context = quorate_ct:start(evicted_backups),
    [{context, Context}, {url, filename:join(Work, "backups")} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_group(life, Config) ->
    Client = quorate_ct:node(?config(context, Config), "client"),
    cluster(["q1", "q2", "q3"], [{client, Client} | Config]).

end_per_group(life, Config) ->
    quorate_ct:end_all(?config(context, Config)).

a_restore_evicts(Config) ->
    Import = fun(Bytes) -> manager(import_page, #{run => 1, bytes => Bytes}, Config) end,
    ?assertEqual({error, in_use}, Import(page([1]))),
    ok = manager(begin_restore, #{run => 1, name => <<"fill">>, epoch => 1}, Config),
    [?assertEqual({error, {badarg, bytes}}, Import(Bytes))
     || Bytes <- [<<>>, <<(page([1]))/binary, 0>>, page(lists:duplicate(513, 1)),
                  iolist_to_binary([block(record(1)), block(<<104, 2, 106>>)])]],
    on_client(fun() -> [ok = Import(page(lists:seq(N, N + 47))) || N <- lists:seq(1, ?KEYS, 48)]
              end, Config),
    await_evicted(Config),
    Epoch = epoch(2, Config),
    ok = Import(page([3, 2, 1, ?KEYS])),
    ?assertEqual(Epoch, epoch(2, Config)),
    ?assertEqual({error, not_found}, manager(end_restore, #{run => 1, sandboxes => ?KEPT}, Config)),
    ok = manager(end_restore, #{run => 1, sandboxes => ?KEYS}, Config),
    ?assertEqual([id(N) || N <- lists:seq(1, ?KEYS)], listed(Config)).

%% The large states fill more than a page. Loading other sandboxes has them evicted again.
a_backup_loads_nothing(Config) ->
    on_client(fun() -> [write(N, rand:bytes(1500000), Config) || N <- lists:seq(101, 104)] end,
              Config),
    [load(N, Config) || N <- lists:seq(1, ?KEYS, 50) -- [101]],
    await_evicted(Config),
    Before = loaded(Config),
    ?assertMatch(#{<<"sandboxes">> := ?KEYS, <<"changed">> := ?KEYS}, backup("create", [], Config)),
    ?assertEqual(Before, loaded(Config)),
    ?assertMatch([_, _], objects("*.part", Config)),
    ?assertMatch(#{<<"states">> := ?KEYS}, backup("verify", [], Config)).

unchanged_parts_are_kept(Config) ->
    Parts = objects("*.part", Config),
    ?assertMatch(#{<<"sandboxes">> := ?KEYS, <<"changed">> := 0}, backup("create", [], Config)),
    ?assertEqual(Parts, objects("*.part", Config)),
    [N | _] = loaded(Config),
    write(N, -N, Config),
    ?assertMatch(#{<<"sandboxes">> := ?KEYS, <<"changed">> := 1}, backup("create", [], Config)),
    ?assertMatch([_], objects("*.part", Config) -- Parts),
    ?assertEqual(-N, maps:get(<<"state">>, backup("show", [id(N)], Config))),
    write(N, N, Config),
    ?assertMatch(#{<<"changed">> := 1}, backup("create", [], Config)).

%% Through a member that has missed them.
changes_are_found(Config) ->
    [Asked | Others] = ?config(members, Config),
    Rest = [{members, Others} | Config],
    ok = quorate_ct:kill_member(?config(context, Config), Asked),
    _ = quorate_ct:await_leader(?config(client, Config), Others),
    [write(N, -N, Rest) || N <- changed()],
    ok = ask(quorate, stop_sandbox, [id(5)], Rest),
    await_evicted(Rest),
    _ = quorate_ct:start_member(?config(context, Config), Asked),
    _ = quorate_ct:await_leader(?config(client, Config), [Asked | Others]),
    Count = length(changed()),
    ?assertMatch(#{<<"changed">> := Count}, backup("create", [], Config)),
    ?assertEqual(expected(), exported([], Config)).

no_sandbox_is_missed_on_its_way(Config) ->
    Load = fun Load() ->
        load(5 + rand:uniform(?KEYS - 5), Config),
        receive stop -> ok after 5 -> Load() end
    end,
    Readers = [spawn_monitor(Load) || _ <- [1, 2, 3, 4]],
    [?assertMatch(#{<<"sandboxes">> := ?KEYS - 1}, backup("create", Args, Config))
     || Args <- [["--full"], [], []]],
    ?assertEqual([Id || {Id, _} <- expected()], listed(Config)),
    [begin Pid ! stop, receive {'DOWN', Ref, _, _, Why} -> normal = Why end end
     || {Pid, Ref} <- Readers],
    ?assertEqual(expected(), exported([], Config)).

single_sandboxes(Config) ->
    ?assertEqual([Row || {<<"key-11", _/binary>>, _} = Row <- expected()],
                 exported(["--prefix", "key-11"], Config)),
    [ok = ask(quorate, stop_sandbox, [id(N)], Config) || N <- [6, 1500]],
    ?assertMatch(#{<<"created">> := 2},
                 backup("restore", ["--sandbox", id(6), "--sandbox", id(1500)], Config)),
    ?assertEqual([6, 1500], [read(N, Config) || N <- [6, 1500]]),
    ?assertMatch(#{<<"found">> := [_, _, _, _]}, backup("find", [id(5)], Config)),
    {_, Output, _} = run(["sandbox", "erase", id(9), "--repository", ?config(url, Config),
                          "-o", "json"], Config),
    ?assertMatch(#{<<"existed">> := true, <<"series_with_data">> := [_, _]},
                 ct_json:decode(Output)),
    ?assertMatch(#{<<"erased">> := 1, <<"sandboxes">> := ?KEYS - 2},
                 backup("drill", ["--dir", filename:dirname(?config(url, Config))], Config)).

a_damaged_part(Config) ->
    Part = lists:last(objects("*.part", Config)),
    ok = ct_backup:flip(Part),
    refused("verify", [], {65, ".part is damaged"}, Config),
    #{<<"backup">> := Name} = backup("create", [], Config),
    ?assertMatch(#{<<"states">> := ?KEYS - 2}, backup("verify", ["--backup", Name], Config)),
    ok = ct_backup:flip(Part).

a_final_backup(Config) ->
    await_evicted(Config),
    [N | _] = lists:seq(10, 40) -- loaded(Config),
    refused("restore", [], {78, "it has 2398 sandboxes"}, Config),
    ?assertMatch(#{<<"changed">> := 0}, backup("create", ["--final"], Config)),
    ?assertMatch({error, {stale_epoch, _}},
                 ask(state_replicator, replicate_state, [id(N), epoch(N, Config), late], Config)).

%% Twice up to a damaged pack: of the first backup, and then of the newest backup.
an_interrupted_restore(Given) ->
    #{cluster := Old} = ask(cluster_merger, look, [], Given),
    [ok = quorate_ct:kill_member(?config(context, Given), M) || M <- ?config(members, Given)],
    Config = cluster(["r1"], Given),
    Packs = [hd(objects("*-000002.pack", Config)), lists:last(objects("*-000003.pack", Config))],
    First = filename:basename(filename:dirname(hd(Packs))),
    lists:foreach(fun ct_backup:flip/1, Packs),
    [begin
         refused("restore", ["--cluster", Old | Args], {65, "is incomplete"}, Config),
         await_evicted(Config)
     end || Args <- [["--backup", First], []]],
    lists:foreach(fun ct_backup:flip/1, Packs),
    #{<<"restored_earlier">> := Earlier} = backup("restore", ["--cluster", Old], Config),
    ?assert(Earlier > ?KEYS div 2),
    ?assertMatch(#{<<"kind">> := <<"full">>}, backup("create", [], Config)),
    ?assertEqual(lists:keydelete(id(9), 1, expected()), exported([], Config)).

due_sandboxes_are_evicted_until_the_end(Given) ->
    Config = cluster(["s1"], Given),
    Page = iolist_to_binary([[block(record(N, #{timers => true, outbox => true})), due(N)]
                             || N <- lists:seq(1, 200, 2)]),
    ok = manager(begin_restore, #{run => 1, name => <<"fill">>, epoch => 1}, Config),
    ok = manager(import_page, #{run => 1, bytes => Page, wake => true}, Config),
    await_evicted(Config),
    ok = manager(end_restore, #{run => 1, sandboxes => 100}, Config),
    true = quorate_ct:await(awake, fun() ->
        length([Row || #{status := unplaced} = Row <- ask(quorate, sandboxes, [], Config)]) =:= 100
    end).

%% Neither cluster looks empty, and the id that both have gets a conflict copy.
a_merge_of_evicted_sandboxes(Config) ->
    Settings = [{settings, #{sleeping_max => 0}}],
    [A, B] = Nodes = [ct_nodes:start(?config(context, Config), N, Settings) || N <- ["a", "b"]],
    [begin
         _ = ct_nodes:create(Node, Name),
         ok = quorate_ct:call(Node, quorate, change_sandbox,
                              [ct_nodes:id(Name), #{checkpoint => #{interval => 60000}}]),
         ok = quorate_ct:call(Node, quorate, sleep, [ct_nodes:id(Name)])
     end || {Node, Own} <- [{A, a}, {B, b}], Name <- [Own, both]],
    [true = quorate_ct:await(evicted, fun() ->
         maps:get(sandboxes_evicted, quorate_ct:call(Node, quorate, status, [])) =:= 2
     end) || Node <- Nodes],
    [?assertMatch(#{has_data := true}, ct_nodes:look(Node)) || Node <- Nodes],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    [true = quorate_ct:await(Name, fun() ->
         quorate_ct:call(A, quorate, call, [ct_nodes:id(Name), get]) =:= {ok, 2}
     end) || Name <- [a, b, both]],
    Both = ct_nodes:id(both),
    true = quorate_ct:await(copy, fun() ->
        Copies = quorate_ct:call(A, quorate, conflicts, []),
        is_list(Copies) andalso [Id || #{id := Id} <- Copies] =:= [Both]
    end).

%% Helpers

id(N) -> <<"key-", (integer_to_binary(10000 + N))/binary>>.
changed() -> lists:seq(101, 104) ++ lists:seq(7, ?KEYS, 60).

expected() ->
    [{id(N), case lists:member(N, changed()) of true -> -N; false -> N end}
     || N <- lists:seq(1, ?KEYS) -- [5]].

%% A stored state with a timer that is long overdue.
due(Term) ->
    Timers = #{overdue => quorate_timers:once(1, overdue)},
    {ok, Encoded} = quorate_timers:encode(Timers),
    State = term_to_binary(Term),
    Head = #{version => {1, 1}, time => 1, state_size => byte_size(State),
             timers_size => byte_size(Encoded), after_gap => false,
             extras => quorate_chain:extras(quorate_timer_set:new(Timers), none)},
    block([quorate_chain:magic(),
           quorate_chain:encode({Head, {whole, <<State/binary, Encoded/binary>>}})]).

page(Numbers) -> iolist_to_binary([[block(record(N)), term(N)] || N <- Numbers]).

record(N) ->
    record(N, #{}).

record(N, Options) ->
    Spec = ct_counter:spec(#{padding => [<<0:(8 * 62000)>> || N rem 8 =:= 0]}),
    [<<1, 0:64>>, block(id(N)), <<1, 1, 5, 0, 0:64>>, term(Spec), term(Options), block([])].

cluster(Names, Config) ->
    Args = ["--await-restore", "--sleeping-max", integer_to_list(?KEPT)],
    Members = quorate_ct:members(?config(context, Config), Names, Args),
    ct_backup:await_version(?config(client, Config), Members),
    [{members, Members} | Config].

epoch(N, Config) ->
    {ok, #{epoch := Epoch}} = ask(quorate, sandbox, [id(N)], Config),
    Epoch.

read(N, Config) ->
    {ok, State, _} = ask(state_replicator, recover_state, [id(N)], Config),
    State.

load(N, Config) ->
    ok = ask(quorate, unpin, [id(N)], Config).

%% A replica misses the write unless it knows that the sandbox is loaded.
write(N, State, Config) ->
    load(N, Config),
    [#{} = manager(status, #{consistency => linearizable}, [{members, [Member]} | Config])
     || Member <- ?config(members, Config)],
    {ok, _} = ask(state_replicator, replicate_state, [id(N), epoch(N, Config), State], Config).

await_evicted(Config) ->
    true = quorate_ct:await(evicted, fun() ->
        #{sandboxes := All} = manager(status, #{consistency => linearizable}, Config),
        All - maps:get(sandboxes_evicted, ask(quorate, status, [], Config)) =< ?KEPT
    end, ?CALL_MS).

%% As earlier releases list them.
listed(Config) ->
    on_client(fun() -> listed(<<>>, Config) end, Config).

listed(After, Config) ->
    {ok, Page} = manager(list_sandboxes, #{'after' => After}, Config),
    case [binary:part(Record, 13, 9) || <<Size:32, Record:Size/binary>> <= Page] of
        [] -> [];
        Ids -> Ids ++ listed(lists:last(Ids), Config)
    end.

%% The numbers of the sandboxes that are not evicted.
loaded(Config) ->
    on_client(fun() -> loaded(<<>>, Config) end, Config).

loaded(After, Config) ->
    {ok, Last, Rows} = manager(export_page, #{'after' => After, epoch => 1 bsl 62}, Config),
    [binary_to_integer(binary:part(Record, 18, 4))
     || <<_, Stamp:64, _:128, Size:32, Record:Size/binary, 0:32>> <= Rows, Stamp =:= 0]
        ++ [N || Last =/= <<>>, N <- loaded(Last, Config)].

exported(Args, Config) ->
    {0, Output, _} = run(args("export", Args, Config), Config),
    lists:sort([{Id, State} || Line <- binary:split(Output, <<"\n">>, [global, trim]),
                               #{<<"id">> := Id, <<"state">> := State} <- [ct_json:decode(Line)]]).

objects(Pattern, Config) -> filelib:wildcard(?config(url, Config) ++ "/backups/*/" ++ Pattern).

env(Config) -> ct_backup:target(?config(context, Config), hd(?config(members, Config))).
args(Command, Args, Config) -> ["backup", Command, ?config(url, Config) | Args].
run(Args, Config) -> ct_backup:run(?config(context, Config), env(Config), Args).

backup(Command, Args, Config) ->
    ct_backup:json(?config(context, Config), env(Config), args(Command, Args, Config)).

refused(Command, Args, Outcome, Config) ->
    ct_backup:refused(?config(context, Config), env(Config), args(Command, Args, Config), Outcome).
