%% SPDX-License-Identifier: Apache-2.0
%% A cluster chooses its voters by itself: it grows from one to three, and a voter that is
%% lost permanently gets a successor. Nobody runs `quorate member' here.
-module(voter_choice_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(LOST_MS, 1500).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [one_becomes_three, lost_voter_is_replaced, dropped_one_returns, empty_disk_under_the_old_name,
     minority_changes_nothing, leaders_that_change_often_replace,
     who_leaves_gives_its_vote_away, last_two_become_one].

init_per_suite(Config) ->
    [{context, quorate_ct:start(healing)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Each case has members of its own: names that begin with the case's letter.
init_per_testcase(Case, Config) ->
    Letter = [$a + length(lists:takewhile(fun(Name) -> Name =/= Case end, all()))],
    Client = quorate_ct:node(?config(context, Config), Letter ++ "client"),
    [{letter, Letter}, {client, Client} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Never two voters: the third one makes them three.
one_becomes_three(Config) ->
    [First] = founders(Config, ["1"]),
    Second = joiner(Config, "2", [First]),
    ok = await_standings(Config, First, [{First, voter}, {Second, learner}]),
    Third = joiner(Config, "3", [Second]),
    All = [First, Second, Third],
    [ok = await_standings(Config, M, [{V, voter} || V <- All]) || M <- All],
    %% Members show the new voters before the change is committed and logged.
    true = logs(Config, [First], <<"event=voters_grown">>),
    ?assertEqual([<<"3">>], voter_counts(Config, First)),
    _ = quorate_ct:await_leader(?config(client, Config), All).

lost_voter_is_replaced(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = founders(Config, ["1", "2", "3"]),
    {Leader, [Other, Lost]} = quorate_ct:leader(Client, Members),
    Worker = quorate_ct:worker(Context, ?config(letter, Config) ++ "_w", [Leader, Other], #{}),
    _ = quorate_ct:await_worker(Client, Leader, Worker),
    {ok, _} = create(Config, Leader, <<"kept">>),
    New = joiner(Config, "4", [Other]),
    Voters = [{M, voter} || M <- Members],
    ok = await_standings(Config, Leader, [{New, learner} | Voters]),
    quorate_ct:kill_member(Context, Lost),
    ok = await_voters(Config, New, [Leader, Other, New]),
    true = logs(Config, [Leader, Other], <<"event=voter_lost">>),
    true = logs(Config, [Leader, Other], <<"event=voter_replaced">>),
    %% A second one may go now.
    quorate_ct:kill_member(Context, Other),
    _ = quorate_ct:await_leader(Client, [Leader, New]),
    {ok, _} = create(Config, New, <<"later">>),
    %% Who was replaced is one of them again, with the whole log.
    _ = quorate_ct:start_member(Context, Lost),
    ok = await_voters(Config, New, [Leader, Lost, New]),
    [{ok, _} = quorate_ct:ask(Client, Lost, {quorate, sandbox}, [Id])
     || Id <- [<<"kept">>, <<"later">>]].

%% The leader is lost. No state needs the disk, so the lost one
%% is dropped. When it returns, it puts its files aside, and is a new member. It was
%% one of the first voters, and must not found their cluster again.
dropped_one_returns(Config) ->
    Context = ?config(context, Config),
    Members = founders(Config, ["1", "2", "3"]),
    {#{dir := Dir} = Lost, [A, B]} = quorate_ct:leader(?config(client, Config), Members),
    New = joiner(Config, "4", [A]),
    ok = await_standings(Config, A, [{New, learner} | [{M, voter} || M <- Members]]),
    Before = id_of(Dir),
    quorate_ct:kill_member(Context, Lost),
    Healed = [{M, voter} || M <- [A, B, New]],
    ok = await_standings(Config, A, Healed),
    _ = quorate_ct:start_member(Context, Lost),
    [ok = await_standings(Config, M, [{Lost, learner} | Healed]) || M <- [A, Lost]],
    [Aside] = filelib:wildcard(filename:join(Dir, "before-*")),
    ?assertEqual(Before, id_of(Aside)),
    ?assertNotEqual(Before, id_of(Dir)),
    %% After a restart it is still the new one.
    quorate_ct:kill_member(Context, Lost),
    _ = quorate_ct:start_member(Context, Lost),
    ok = await_standings(Config, Lost, [{Lost, learner} | Healed]).

%% It knows only one member, not the leader, and gets the vote that it had.
empty_disk_under_the_old_name(Config) ->
    Context = ?config(context, Config),
    Members = founders(Config, ["1", "2", "3"]),
    {Leader, [Other, #{dir := Dir} = Lost]} = quorate_ct:leader(?config(client, Config), Members),
    quorate_ct:kill_member(Context, Lost),
    ok = file:del_dir_r(Dir),
    New = quorate_ct:start_member(Context, Lost#{args := settings() ++ joins([Other])}),
    true = logs(Config, [Leader, Other], <<"event=name_passed_on">>),
    true = logs(Config, [Leader, Other], <<"event=voter_replaced">>),
    %% No state needs the old disk.
    [ok = await_standings(Config, M, [{V, voter} || V <- Members]) || M <- [Leader, New]],
    quorate_ct:kill_member(Context, Leader),
    _ = quorate_ct:await_leader(?config(client, Config), [Other, New]).

%% Neither one of three, nor one of three with a newcomer, however long it lasts.
minority_changes_nothing(Config) ->
    Context = ?config(context, Config),
    Members = founders(Config, ["1", "2", "3"]),
    {Leader, Others} = quorate_ct:leader(?config(client, Config), Members),
    New = joiner(Config, "4", [Leader]),
    ok = await_standings(Config, Leader, [{New, learner} | [{M, voter} || M <- Members]]),
    [quorate_ct:kill_member(Context, M) || M <- Others],
    ok = timer:sleep(3 * ?LOST_MS),
    ok = await_standings(Config, Leader, [{New, learner} | [{M, voter} || M <- Members]]),
    [quorate_ct:start_member(Context, M) || M <- Others],
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    ok = await_standings(Config, New, [{New, learner} | [{M, voter} || M <- Members]]).

%% None of them leads for as long as it takes until a member is lost.
leaders_that_change_often_replace(Config) ->
    Client = ?config(client, Config),
    Members = founders(Config, ["1", "2", "3"]),
    {Leader, [Other, Lost]} = quorate_ct:leader(Client, Members),
    New = joiner(Config, "4", [Leader]),
    ok = await_standings(Config, Leader, [{New, learner} | [{M, voter} || M <- Members]]),
    quorate_ct:kill_member(?config(context, Config), Lost),
    true = quorate_ct:await(replaced, fun() ->
        ok = timer:sleep(?LOST_MS * 2 div 3),
        lists:member({maps:get(node, New), voter}, standings(Config, Leader)) orelse begin
            {From, [#{node := To}]} = quorate_ct:leader(Client, [Leader, Other]),
            _ = quorate_ct:ask(Client, From, {quorum_manager, transfer_leadership}, [To]),
            false
        end
    end).

%% Also the leader, at once, without waiting until it counts as lost.
who_leaves_gives_its_vote_away(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = founders(Config, ["1", "2", "3"], ["--on-stop", "leave"]),
    {Leader, [A, B]} = quorate_ct:leader(Client, Members),
    Worker = quorate_ct:worker(Context, ?config(letter, Config) ++ "_w", [A, B], #{}),
    _ = quorate_ct:await_worker(Client, A, Worker),
    {ok, _} = create(Config, A, <<"kept">>),
    New = joiner(Config, "4", [A]),
    ok = await_standings(Config, New, [{New, learner} | [{M, voter} || M <- Members]]),
    {Ms, 0} = quorate_ct:take_time(fun() -> quorate_ct:stop_member(Context, Leader, "TERM") end),
    ?assertWithin(4000, Ms),
    ok = await_voters(Config, New, [A, B, New]),
    %% Its state is elsewhere, too. `replicas' is a local read, so A catches up first.
    {ok, _} = quorate_ct:ask(Client, A, {quorate, sandbox}, [<<"kept">>]),
    {ok, Replicas} = quorate_ct:ask(Client, A, {state_replicator, replicas}, [<<"kept">>]),
    ?assertEqual(lists:sort([N || #{node := N} <- [A, B, New]]), lists:sort(Replicas)),
    _ = quorate_ct:await_leader(Client, [A, B, New]),
    %% Nobody can take the next one, but the other two are there.
    {Soon, 0} = quorate_ct:take_time(fun() -> quorate_ct:stop_member(Context, A, "TERM") end),
    ?assertWithin(2000, Soon),
    _ = quorate_ct:await_leader(Client, [B, New]).

%% One of three is lost, and one is to leave: the third one continues alone.
last_two_become_one(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = founders(Config, ["1", "2", "3"], ["--on-stop", "leave"]),
    {Leader, [A, B]} = quorate_ct:leader(Client, Members),
    quorate_ct:kill_member(Context, B),
    true = quorate_ct:await(missed, fun() ->
        #{members_up := Up} = quorate_ct:ask(Client, A, {quorate, status}, []),
        Up =:= 2
    end),
    0 = quorate_ct:stop_member(Context, Leader, "TERM"),
    _ = quorate_ct:await_leader(Client, [A]),
    {ok, _} = quorate_ct:ask(Client, A, {quorum_manager, token}, []).

%% Internals

settings() ->
    ["--voters", "3", "--replace-after-ms", integer_to_list(?LOST_MS),
     "--replace-well-ms", "300"].

founders(Config, Numbers) ->
    founders(Config, Numbers, []).

founders(Config, Numbers, Args) ->
    Names = [?config(letter, Config) ++ N || N <- Numbers],
    Members = quorate_ct:members(?config(context, Config), Names, settings() ++ Args),
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    %% Before, the cluster does nothing by itself.
    true = quorate_ct:await(version, fun() ->
        #{cluster_version := Version} = quorate_ct:ask(?config(client, Config), hd(Members),
                                                       {quorate, status}, []),
        Version >= 3
    end),
    Members.

%% One that waits to be taken in; it is told of these members.
joiner(Config, Number, Members) ->
    Name = ?config(letter, Config) ++ Number,
    [Port] = quorate_ct:free_ports(1),
    Member = quorate_ct:member(?config(context, Config), Name, [{Name, Port}],
                               settings() ++ joins(Members)),
    quorate_ct:start_member(?config(context, Config), Member).

joins(Members) ->
    lists:append([["--join", lists:flatten(io_lib:format("~s=127.0.0.1:~b", [N, P]))]
                  || #{node := N, port := P} <- Members]).

create(Config, Member, Id) ->
    quorate_ct:ask(?config(client, Config), Member, {quorate, create_sandbox},
                   [Id, ct_counter:spec()]).

await_standings(Config, Member, Expected) ->
    Wanted = lists:sort([{Node, Standing} || {#{node := Node}, Standing} <- Expected]),
    true = quorate_ct:await({standings, Wanted}, fun() -> Wanted =:= standings(Config, Member) end),
    ok.

%% Whoever else is a member.
await_voters(Config, Member, Members) ->
    Wanted = lists:sort([{Node, voter} || #{node := Node} <- Members]),
    true = quorate_ct:await({voters, Wanted}, fun() ->
        case standings(Config, Member) of
            down -> false;
            Rows -> Wanted =:= [Row || {_, voter} = Row <- Rows]
        end
    end),
    ok.

standings(Config, Member) ->
    case quorate_ct:ask(?config(client, Config), Member, {quorate, members}, []) of
        {badrpc, nodedown} -> down; % it begins anew
        Rows -> lists:sort([{Name, Standing} || #{name := Name, standing := Standing} <- Rows])
    end.

id_of(Dir) ->
    {ok, Text} = file:read_file(filename:join(Dir, "identity")),
    {match, [Id]} = re:run(Text, "^id (\\S+)$", [multiline, {capture, [1], binary}]),
    Id.

voter_counts(Config, Member) ->
    Log = quorate_ct:log_of(?config(context, Config), Member),
    {match, Counts} = re:run(Log, "event=voters_grown voters=(\\d)",
                             [global, {capture, [1], binary}]),
    lists:append(Counts).

%% Whichever of them leads.
logs(Config, Members, Text) ->
    quorate_ct:await(Text, fun() ->
        lists:any(fun(Member) ->
            nomatch =/= binary:match(quorate_ct:log_of(?config(context, Config), Member), Text)
        end, Members)
    end).
