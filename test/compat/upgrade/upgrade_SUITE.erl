%% SPDX-License-Identifier: Apache-2.0
%% A cluster of the first release becomes the present version, one process after another,
%% while it is used. Its members and the applications of its workers are replaced apart from
%% each other, so that each version of one meets each version of the other.
-module(upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% Silence of the old leader, an election, and whoever asks has found the new one.
-define(LEADER_CHANGE_MS, 2500).
%% Until what ran on a worker that was stopped gracefully runs elsewhere.
-define(TAKEOVER_MS, 4000).
%% The least, so that there are snapshots.
-define(ARGS, ["--snapshot-log-size", "1MiB"]).
%% So soon all members have agreed on the next version, if nobody holds it.
-define(RAISE_MS, 1000).
-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 100}).
%% Of those whose callers must not be interrupted: no sandbox of ours fits there.
-define(NO_ROOM, #{cpu => 1, memory => 1, sandboxes => 1}).
-define(RESOURCES, #{cpu => 100, memory => 10}).
-define(IDS, [<<"base 1">>, <<"base 2">>, <<"base 3">>, <<"base 4">>]).
%% What a member logs when it does not understand another one, or an agent.
-define(TROUBLE, ["apply_failed", "peer_cut", "frame_refused", "handshake_failed",
                  "member_refused", "refused_by_member", "attach_refused",
                  "attach_list_refused", "forbidden", "snapshot_refused", "snapshot_useless",
                  "snapshot_unreadable", "log_write_failed", "start_failed"]).

suite() ->
    [{timetrap, {seconds, 400}}].

all() ->
    [forward_back_and_forward].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    Names = ["u1", "u2", "u3"],
    Voters = lists:zip(Names, quorate_ct:free_ports(3)),
    Members = [quorate_ct:start_member(Context, version(old, quorate_ct:member(Context, Name,
                                                                               Voters, ?ARGS)))
               || Name <- Names],
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    Workers = [worker(Context, Name, old, Members, ?CAPACITY) || Name <- ["w1", "w2", "w3"]],
    Callers = [worker(Context, Name, Version, Members, ?NO_ROOM)
               || {Name, Version} <- [{"old", old}, {"new", new}]],
    _ = [quorate_ct:await_worker(Client, hd(Members), Worker) || Worker <- Workers ++ Callers],
    [{context, Context}, {client, Client}, {members, Members}, {workers, Workers},
     {callers, Callers} | Config].

end_per_testcase(_, Config) ->
    %% Why a member did not come back.
    _ = [ct:pal("~ts", [Line]) || Line <- trouble(?config(members, Config), Config)],
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

forward_back_and_forward(Config) ->
    Members = [{member, I} || I <- [1, 2, 3]],
    Workers = [{worker, I} || I <- [1, 2, 3]],
    Hosts = lists:append([[{worker, I}, {member, I}] || I <- [1, 2, 3]]),
    Record = sink(Config),
    Loads = load(Config),
    Cluster = {?config(members, Config), ?config(workers, Config)},
    Last = lists:foldl(fun({Version, Parts}, Before) ->
        lists:foldl(fun(Part, Now) ->
            Next = replace(Part, Version, Now, Config),
            _ = [ok = hold(Next, Config) || {Part, Version} =:= {{member, 1}, new}],
            Next
        end, Before, Parts)
    end, Cluster, [{new, Members ++ Workers}, {old, Members ++ Workers}, {new, Hosts}]),
    ok = raise(Last, Config),
    ok = nothing_is_lost([{What, upgrade_load:stop(Load)} || {What, Load} <- Loads], Last, Config),
    ok = one_owner_each(Record, Last, Config).

%% Versions

version(old, Member) -> Member#{program => filename:join(first_release(), "priv/quorate")};
version(new, Member) -> maps:remove(program, Member).

ebin(old) -> #{ebin => filename:join(first_release(), "ebin")};
ebin(new) -> #{}.

first_release() ->
    filename:join(quorate_ct:top(), "_build/upgrade/0.1/quorate").

worker(Context, Name, Version, Members, Capacity) ->
    Worker = quorate_ct:node(Context, Name, ebin(Version)),
    ok = quorate_ct:call(Worker, application, load, [quorate]),
    ok = quorate_ct:call(Worker, application, set_env,
                         [[{quorate, [{member, {existing, [N || #{node := N} <- Members]}},
                                      {capacity, Capacity}]}]]),
    {ok, _} = quorate_ct:call(Worker, application, ensure_all_started, [quorate]),
    Worker.

%% One is stopped gracefully, as a service manager does it, and started in the other version.
%% All members then answer all there is to ask, and the new one leads.
replace({Kind, I} = Part, Version, {Members, Workers} = Cluster, Config) ->
    {Ms, Next} = quorate_ct:take_time(fun() ->
        case Kind of
            member ->
                {setnth(I, Members, replace_member(I, Version, Members, Config)),
                 Workers};
            worker ->
                {Members, setnth(I, Workers, replace_worker(lists:nth(I, Workers), Version,
                                                            Cluster, Config))}
        end
    end),
    {Now, _} = Next,
    Client = ?config(client, Config),
    _ = quorate_ct:await_leader(Client, Now),
    {CallsMs, _} = quorate_ct:take_time(fun() ->
        [?assertEqual({M, []}, {M, upgrade_calls:wrong(Client, M, id(Part, Version, M))})
         || #{node := _} = M <- order(Part, Now)]
    end),
    ct:log("~s ~b is ~s after ~b ms; calls took ~b ms", [Kind, I, Version, Ms, CallsMs]),
    ?assertEqual([], trouble(Now, Config)),
    Next.

%% Who was replaced is asked last, and leads from then on.
order({member, I}, Members) ->
    {Before, [Replaced | After]} = lists:split(I - 1, Members),
    Before ++ After ++ [Replaced];
order({worker, _}, [One | _]) ->
    [One].

id({Kind, I}, Version, #{node := Node}) ->
    iolist_to_binary(io_lib:format("~s ~b ~s ~s", [Kind, I, Version, Node])).

setnth(I, List, New) ->
    lists:sublist(List, I - 1) ++ [New | lists:nthtail(I, List)].

%% The second one is behind then, so that it needs a snapshot: from the third one, which is
%% still of the other version.
replace_member(2, Version, [_, Member, #{node := Leader} = Third], Config) ->
    Context = ?config(context, Config),
    {ok, Leader} = ct_cluster:transfer_leadership(?config(client, Config), Third,
                                                  map_get(node, Third)),
    ?assertEqual(0, quorate_ct:stop_member(Context, Member, "TERM")),
    Before = count("snapshot_taken", Third, Config),
    true = quorate_ct:await(snapshots, fun() ->
        ok = upgrade_load:fill_log(hd(?config(callers, Config))),
        count("snapshot_taken", Third, Config) >= Before + 2
    end),
    Installed = count("snapshot_installed", Member, Config),
    New = quorate_ct:start_member(Context, version(Version, Member)),
    true = quorate_ct:await(snapshot_installed, fun() ->
        count("snapshot_installed", Member, Config) > Installed
    end),
    New;
replace_member(I, Version, Members, Config) ->
    Context = ?config(context, Config),
    Member = lists:nth(I, Members),
    ?assertEqual(0, quorate_ct:stop_member(Context, Member, "TERM")),
    quorate_ct:start_member(Context, version(Version, Member)).

count(Event, Member, Config) ->
    length(binary:matches(quorate_ct:log_of(?config(context, Config), Member),
                          list_to_binary(["event=", Event, " "]))).

replace_worker(#{peer := Peer, node := Node} = Worker, Version, {Members, _}, Config) ->
    Ref = monitor(process, Peer),
    ok = quorate_ct:call(Worker, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok end,
    [Name, _] = string:split(atom_to_list(Node), "@"),
    New = worker(?config(context, Config), Name, Version, Members, ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), hd(Members), New),
    New.

%% The version of the cluster

%% Held at the first one, it stays as it is for all, also when that one is started again.
hold({[First | _], _}, Config) ->
    cluster_version(First, "--hold", Config).

%% As an operator does it.
cluster_version(#{node := Node, port := Port}, Option, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    {0, _, _} = quorate_ct:run(Context, quorate,
                               ["cluster", "version", Option,
                                "--cookie-file", filename:join(Work, "cookie"),
                                "--target", lists:concat([Node, "=127.0.0.1:", Port])]),
    ok.

raise({[First, Second, Third] = Members, _}, Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Versions = fun() ->
        [maps:get(version, quorate_ct:ask(Client, M, {quorum_manager, cluster_version}, []))
         || M <- Members]
    end,
    %% All members know the next one by now, and have had the time to say so.
    receive after ?RAISE_MS -> ok end,
    ?assertEqual([1, 1, 1], Versions()),
    ok = cluster_version(First, "--release", Config),
    #{known := Newest} = quorate_ct:ask(Client, First, {quorum_manager, cluster_version}, []),
    {Ms, true} = quorate_ct:take_time(fun() ->
        quorate_ct:await(raised, fun() -> Versions() =:= [Newest, Newest, Newest] end)
    end),
    ct:pal("the version of the cluster is raised ~b ms after its release", [Ms]),
    ?assertEqual(0, quorate_ct:stop_member(Context, Third, "TERM")),
    {78, Log} = quorate_ct:failed_start(Context, version(old, Third)),
    ok = quorate_ct:says(Log, "start_failed", ["identity"]),
    ct:pal("the first release then says:~n~ts", [Log]),
    _ = quorate_ct:start_member(Context, Third),
    _ = quorate_ct:await_leader(Client, Members),
    ?assertEqual([], upgrade_calls:wrong(Client, Second, <<"raised">>)),
    ok.

trouble(Members, Config) ->
    Context = ?config(context, Config),
    [Line || Member <- Members,
             Line <- binary:split(quorate_ct:log_of(Context, Member), <<"\n">>, [global]),
             Event <- ?TROUBLE,
             binary:match(Line, list_to_binary(["event=", Event, " "])) =/= nomatch,
             not is_hang_up(Line)].

%% A node that is stopped while it dials leaves a handshake unfinished. One that doesn't
%% understand the other side never gets a link, which the calls show.
is_hang_up(Line) ->
    re:run(Line, "event=handshake_failed .* reason=\"(the peer closed the connection|"
                 "connection reset by peer|broken pipe)\"") =/= nomatch.

%% Load

%% Sandboxes that write to the sink and save what they count.
sink(Config) ->
    Context = #{work := Work} = ?config(context, Config),
    Record = filename:join(?config(priv_dir, Config), "record"),
    Path = filename:join(Work, "sink"),
    _ = quorate_ct:process(Context, "sink", os:find_executable("erl"),
                           test_sink:arguments(Path, Record)),
    true = quorate_ct:await(sink, fun() -> filelib:is_file(Record) end),
    Spec = test_sink_sandbox:spec(#{sink => Path, write_ms => 20, save_ms => 50}),
    [Member | _] = ?config(members, Config),
    _ = [{ok, _} = quorate_ct:ask(?config(client, Config), Member, {quorate, create_sandbox},
                                  [Id, Spec, #{resources => ?RESOURCES}]) || Id <- ?IDS],
    Record.

load(Config) ->
    [{What, upgrade_load:start(Caller, Load)}
     || Caller <- ?config(callers, Config),
        {What, Load} <- [{names, names}, {reads, {reads, ?IDS}}]].

nothing_is_lost(Answers, {[Member | _], _}, Config) ->
    Gap = fun(Load, Whats) ->
        lists:max([upgrade_load:longest_gap(Whats, All) || {L, All} <- Answers, L =:= Load])
    end,
    Names = Gap(names, [register, unregister]),
    Reads = Gap(reads, [sandbox]),
    Calls = Gap(reads, [call]),
    ct:pal("longest time without an answer: registrations ~b ms, reads ~b ms, calls of "
           "sandboxes ~b ms~n~p",
           [Names, Reads, Calls, [upgrade_load:count(All) || {_, All} <- Answers]]),
    ?assertEqual([], lists:append([upgrade_load:strange(All) || {_, All} <- Answers])),
    Held = lists:sort(lists:append([upgrade_load:held(All) || {names, All} <- Answers])),
    Known = quorate_ct:ask(?config(client, Config), Member, {consistency_manager, names}, []),
    ?assertEqual(Held, lists:sort([Name || #{name := Name} <- Known])),
    ?assert(length(Held) > 100),
    ?assertWithin(?LEADER_CHANGE_MS, Names),
    ?assertWithin(?LEADER_CHANGE_MS, Reads),
    ?assertWithin(?TAKEOVER_MS, Calls),
    ok.

one_owner_each(Record, {[Member | _], _}, Config) ->
    #{accepted := Accepted, gaps := Gaps} = Summary = test_sink:summary(Record),
    ct:pal("~b writes by ~b owners, the longest time between two owners ~b ms",
           [Accepted, length(?IDS) + length(Gaps),
            lists:max([Us || {_, _, _, Us} <- Gaps]) div 1000]),
    ?assertMatch(#{stale := 0, out_of_order := [], lost := []}, Summary),
    Saved = test_sink:acknowledged(Record),
    ?assertEqual(lists:sort(?IDS), lists:sort(maps:keys(Saved))),
    _ = [begin
             {ok, Found, _} = quorate_ct:ask(?config(client, Config), Member,
                                             {state_replicator, recover_state}, [Id]),
             ?assert(Found >= Count)
         end || {Id, Count} <- maps:to_list(Saved)],
    ok.
