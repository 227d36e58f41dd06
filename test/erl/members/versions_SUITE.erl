%% SPDX-License-Identifier: Apache-2.0
%% The version of a cluster, which is written where an older program sees it first. The upgrade
%% suites test its hold and its floor.
-module(versions_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).


suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [a_new_cluster_has_the_version, directory_of_a_later_version, failed_for_good_is_tried_again,
     runs_where_its_code_is, ensured_by_many].

init_per_suite(Config) ->
    Context = quorate_ct:start(versions),
    [{context, Context}, {client, quorate_ct:node(Context, "client")} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

a_new_cluster_has_the_version(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    [A, B, C] = Members = quorate_ct:members(Context, ["a1", "a2", "a3"]),
    _ = [await_version(Client, M, ?NEWEST_VERSION) || M <- Members],
    [?assertEqual(<<"quorate 3">>, first_line(M)) || M <- Members],
    _ = quorate_ct:await_leader(Client, Members),
    true = quorate_ct:await(known, fun() ->
        #{known := ?NEWEST_VERSION, held := false, members := Known} = version(Client, B),
        maps:values(Known) =:= [?NEWEST_VERSION, ?NEWEST_VERSION, ?NEWEST_VERSION]
    end),
    ?assertMatch(#{cluster_version := ?NEWEST_VERSION},
                 quorate_ct:ask(Client, C, {quorate, status}, [])),
    {error, already_raised} = quorate_ct:ask(Client, A, {quorum_manager, hold_cluster_version}, []),
    {78, _, Why} = cluster_version(Config, A, ["--hold"]),
    ?assertNotEqual(nomatch, binary:match(Why, <<"older releases can no longer start">>)),
    ?assertNotEqual(nomatch, binary:match(Why, <<"ask an upgraded one">>)),
    {0, Json, _} = cluster_version(Config, A, ["-o", "json"]),
    ?assertMatch(#{<<"schema">> := <<"quorate.cluster_version/1">>,
                   <<"version">> := ?NEWEST_VERSION},
                 ct_json:decode(Json)),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members],
    %% It is the same after a restart, from the log or from a snapshot.
    _ = [quorate_ct:start_member(Context, M) || M <- Members],
    _ = await_version(Client, A, ?NEWEST_VERSION),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members].

directory_of_a_later_version(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    [#{dir := Dir} = Member] = quorate_ct:members(Context, ["d1"]),
    _ = await_version(Client, Member, ?NEWEST_VERSION),
    ok = quorate_ct:kill_member(Context, Member),
    File = filename:join(Dir, "identity"),
    {ok, Text} = file:read_file(File),
    Newest = integer_to_list(?NEWEST_VERSION),
    Later = binary:replace(Text, list_to_binary(["cluster_version ", Newest]),
                           <<"cluster_version 99">>),
    ok = file:write_file(File, Later),
    {78, Log} = quorate_ct:failed_start(Context, Member),
    ok = quorate_ct:says(Log, "start_failed", [Dir, "version 99", "versions up to " ++ Newest]),
    {ok, Later} = file:read_file(File).

%% A first creation is answered when it has failed often enough; somebody may mend what
%% was wrong, and need not create it again.
failed_for_good_is_tried_again(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    [Member] = quorate_ct:members(Context, ["e1"]),
    _ = await_version(Client, Member, ?NEWEST_VERSION),
    Worker = quorate_ct:worker(Context, "e_worker", [Member], #{}),
    _ = quorate_ct:await_worker(Client, Member, Worker),
    Spec = #{id => counter, start => {ct_mended, start_link, []}},
    {error, {start_failed, _}} = quorate_ct:ask(Client, Member, {quorate, create_sandbox},
                                                [<<"mended">>, Spec]),
    {ok, #{status := {failed, _}}} = sandbox(Client, Member),
    ok = deploy(Worker, "ct_mended"),
    {0, _, _} = quorate(Config, Member, ["sandbox", "retry", "mended"]),
    true = quorate_ct:await(runs, fun() ->
        {ok, #{status := Status}} = sandbox(Client, Member),
        Status =:= running
    end),
    {78, _, _} = quorate(Config, Member, ["sandbox", "retry", "nobody"]),
    ok = quorate_ct:kill_node(Context, Worker),
    ok = quorate_ct:kill_member(Context, Member).

%% Two applications share the members, and one worker of three has the code. Another one has
%% it, too, and is to run none.
runs_where_its_code_is(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    [Member] = quorate_ct:members(Context, ["g1"]),
    _ = await_version(Client, Member, ?NEWEST_VERSION),
    Closed = quorate_ct:worker(Context, "g_closed", [Member], #{sandboxes => 0}),
    ok = deploy(Closed, "ct_wares"),
    Workers = [quorate_ct:worker(Context, Name, [Member], #{}) || Name <- ["g_a", "g_b", "g_c"]],
    _ = [quorate_ct:await_worker(Client, Member, Worker) || Worker <- Workers],
    Create = fun(I) ->
        quorate_ct:ask(Client, Member, {quorate, create_sandbox},
                       [integer_to_binary(I), #{start => {ct_wares, start_link, []}}])
    end,
    %% Nobody has it: the answer says so, after one try of each.
    {error, {start_failed, {error, undef, [{ct_wares, _, _, _} | _]}}} = Create(0),
    #{node := Owner} = Last = lists:last(Workers),
    ok = deploy(Last, "ct_wares"),
    [?assertMatch({ok, #{status := running, worker := Owner}}, Create(I)) || I <- lists:seq(1, 10)],
    _ = [ok = quorate_ct:kill_node(Context, Worker) || Worker <- [Closed | Workers]],
    ok = quorate_ct:kill_member(Context, Member).

%% Whoever wants one gets the same one, and waits for it as long as it takes to start.
ensured_by_many(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    [Member] = quorate_ct:members(Context, ["f1"]),
    _ = await_version(Client, Member, ?NEWEST_VERSION),
    Worker = quorate_ct:worker(Context, "f_worker", [Member], #{}),
    _ = quorate_ct:await_worker(Client, Member, Worker),
    ok = quorate_ct:load(Worker, [ct_counter]),
    Ensure = fun(Wait) ->
        {ok, #{status := running, pid := Pid}} =
            quorate_ct:ask(Client, Member, {quorate, ensure_sandbox},
                           [<<"wanted">>, ct_counter:spec(#{wait => Wait}), #{timeout => 9000}]),
        Pid
    end,
    Self = self(),
    _ = [spawn_link(fun() -> Self ! {pid, Ensure(500)} end) || _ <- lists:seq(1, 5)],
    Pids = [receive {pid, Pid} -> Pid end || _ <- lists:seq(1, 5)],
    ?assertMatch([_], lists:usort([Ensure(0) | Pids])),
    ok = quorate_ct:kill_node(Context, Worker),
    ok = quorate_ct:kill_member(Context, Member).

%% Internals

%% A module whose start_link/1 starts a process that does nothing.
deploy(Worker, Name) ->
    quorate_ct:on(Worker, fun() ->
        {ok, Form1} = parse("-module(" ++ Name ++ ")."),
        {ok, Form2} = parse("-export([start_link/1])."),
        {ok, Form3} = parse("start_link(_) -> {ok, spawn_link(timer, sleep, [infinity])}."),
        {ok, Module, Code} = compile:forms([Form1, Form2, Form3]),
        {module, Module} = code:load_binary(Module, Name ++ ".beam", Code),
        ok
    end).

parse(Text) ->
    {ok, Tokens, _} = erl_scan:string(Text),
    erl_parse:parse_form(Tokens).

sandbox(Client, Member) ->
    quorate_ct:ask(Client, Member, {quorate, sandbox}, [<<"mended">>]).

version(Client, Member) ->
    quorate_ct:ask(Client, Member, {quorum_manager, cluster_version}, []).

await_version(Client, Member, Version) ->
    quorate_ct:await({version, Version}, fun() ->
        case version(Client, Member) of
            #{version := Version} -> true;
            _ -> false
        end
    end).

first_line(#{dir := Dir}) ->
    {ok, Text} = file:read_file(filename:join(Dir, "identity")),
    hd(binary:split(Text, <<"\n">>)).

cluster_version(Config, Member, Args) ->
    quorate(Config, Member, ["cluster", "version" | Args]).

quorate(Config, #{node := Node, port := Port}, Args) ->
    #{work := Work} = Context = ?config(context, Config),
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    quorate_ct:run(Context, quorate, Args ++ ["--cookie-file", filename:join(Work, "cookie"),
                                              "--target", Target]).
