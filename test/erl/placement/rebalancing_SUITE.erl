%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes move by themselves to workers that have less to do. QUORATE_BALANCE_SANDBOXES:
%% their number (60).
-module(rebalancing_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-compile({no_auto_import, [node/1]}).

-define(CAPACITY, #{cpu => 64000, memory => 65536}).
-define(CHECKPOINT, #{checkpoint => #{interval => 60000}}).
%% In percent of the mean.
-define(MOST, 110).

suite() ->
    [{timetrap, {minutes, 10}}].

all() ->
    [another_worker_joins, who_finds_no_place_holds_up_nobody, only_when_asked,
     the_configuration_overrides_the_setting,
     plans_are_carried_out, plans_end_early, choices_are_explained,
     not_while_a_voter_is_away].

init_per_suite(Config) ->
    %% Only the leader knows of a request to rebalance, and counts its moves. So it must not change.
    ct_cluster:start(quorate_ct:start(rebalancing), ["--lease-profile", "patient"], Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:workers(ct_cluster:names(Case, 3), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% It gets its part, by as few moves as possible, and no call fails.
another_worker_joins(Config) ->
    [W | _] = ?config(workers, Config),
    ok = quorate_ct:call(W, quorate, pause_moves, [600000]),
    Ids = created(W, "joins", count(), ?CHECKPOINT),
    Before = epochs(W, Ids),
    Callers = quorate_ct:on(W, fun() ->
        [spawn(?MODULE, calls, [list_to_tuple(Ids), 0]) || _ <- lists:seq(1, 4)]
    end),
    Had = counts(W),
    _ = join(Config, "fourth"),
    ok = quorate_ct:call(W, quorate, resume_moves, []),
    {Took, _} = quorate_ct:take_time(fun() -> await_even(W, 4) end),
    Calls = quorate_ct:on(W, fun() -> [ct_callers:stop(Pid) || Pid <- Callers] end),
    Moves = moves_until_even(Config),
    After = epochs(W, Ids),
    Moved = [Id || Id <- Ids, map_get(Id, Before) =/= map_get(Id, After)],
    Have = counts(W),
    Fewest = lists:sum([max(0, Count - map_get(Name, Have)) || {Name, Count} <- maps:to_list(Had)]),
    Above = lists:sum([max(0, Count - ?MOST * count() div 400) || Count <- maps:values(Had)]),
    ct:pal("even after ~b ms: from ~w to ~w by ~b moves, ~b for ~b % of the mean; ~b calls",
           [Took, maps:values(Had), maps:values(Have), length(Moved), Above, ?MOST,
            lists:sum(Calls)]),
    ?assert(10 * length(Moved) =< 11 * Fewest),
    %% None has moved twice.
    ?assertEqual(Moves, length(Moved)).

%% Only one worker could run it, and that one is lost.
who_finds_no_place_holds_up_nobody(Config) ->
    [W, _, Lost] = ?config(workers, Config),
    ok = quorate_ct:call(W, quorate, label_worker, [node(Lost), #{gpu => yes}]),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox,
                              [picky, ct_counter:spec(), #{placement => #{required =>
                                                                              #{gpu => yes}}}]),
    ok = quorate_ct:kill_node(?config(context, Config), Lost),
    _ = created(W, "held_up", 40, ?CHECKPOINT),
    _ = join(Config, "held_up_fourth"),
    await_even(W, 3),
    {ok, #{id := Id, epoch := Epoch, worker := From}} =
        quorate_ct:call(W, quorate, create_sandbox, [planned, ct_counter:spec()]),
    Move = #{id => Id, epoch => Epoch, to => hd(maps:keys(counts(W)) -- [From])},
    ?assertMatch({ok, #{'end' := done, moved := 1}},
                 quorate_ct:call(W, quorate, execute_plan, [#{plan => 1, moves => [Move]}])),
    ?assertMatch({ok, #{status := unplaced}}, quorate_ct:call(W, quorate, sandbox, [picky])).

not_while_a_voter_is_away(Config) ->
    [W | _] = ?config(workers, Config),
    Away = lists:last(?config(members, Config)),
    _ = created(W, "away", 60, ?CHECKPOINT),
    #{node := New} = join(Config, "away_fourth"),
    ok = quorate_ct:kill_member(?config(context, Config), Away),
    receive after 7000 -> ok end,
    ?assertEqual(0, maps:get(New, counts(W))),
    _ = quorate_ct:start_member(?config(context, Config), Away),
    await_even(W, 4).

%% What the leader knew when it chose.
choices_are_explained(Config) ->
    [W | _] = ?config(workers, Config),
    {ok, #{worker := Node}} =
        quorate_ct:call(W, quorate, create_sandbox,
                        [why, ct_counter:spec(), #{resources => #{cpu => 1000, memory => 64}}]),
    {ok, #{node := Node, cpu := 1000, memory := 64, candidates := Candidates}} =
        quorate_ct:call(W, quorate, explain, [why]),
    ?assert(length(Candidates) >= length(?config(workers, Config))),
    [#{node := Node, score := Score}] = [C || #{verdict := chosen} = C <- Candidates],
    ?assert(Score > 0.0),
    ?assertEqual([], [C || #{verdict := fits, score := Other} = C <- Candidates,
                           Other > Score + 2.0]),
    ?assertEqual({error, not_found}, quorate_ct:call(W, quorate, explain, [nobody])),
    {0, Text, <<>>} = run(Config, ["explain", "why"]),
    ?assertMatch({match, _}, re:run(Text, [atom_to_binary(Node), " +chosen"])).

%% By default only sandboxes with checkpoints move.
the_configuration_overrides_the_setting(Config) ->
    [W | _] = ?config(workers, Config),
    _ = created(W, "configured", 40, #{}),
    _ = join(Config, "configured_fourth"),
    {ok, _} = quorate_ct:call(W, quorate_config_sync, set, [#{rebalance => all}]),
    try await_even(W, 4)
    after {ok, _} = quorate_ct:call(W, quorate_config_sync, delete, [rebalance])
    end.

%% Those without checkpoints would lose what they have in memory.
only_when_asked(Config) ->
    [W | _] = ?config(workers, Config),
    _ = created(W, "asked", 60, #{}),
    #{node := New} = join(Config, "asked_fourth"),
    receive after 7000 -> ok end,
    ?assertEqual(0, maps:get(New, counts(W))),
    ?assert(quorate_ct:call(W, quorate, needs_rebalancing, [])),
    ok = quorate_ct:call(W, quorate, rebalance_cluster, []),
    await_even(W, 4),
    true = quorate_ct:await(done, fun() ->
        not quorate_ct:call(W, quorate, needs_rebalancing, [])
    end).

%% A plan moves nothing. What has changed since is left out, and named.
plans_are_carried_out(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Ask = fun(Function, Args) -> quorate_ct:call(W, quorate, Function, Args) end,
    [First | _] = Ids = crowded(W, "planned"),
    {ok, #{moves := Moves, whole := true, mean := Mean, workers := Loads} = Plan} =
        Ask(plan_moves, []),
    ?assertEqual(length(Ids), maps:get(node(W), counts(W))),
    ?assert(length(Moves) >= length(Ids) div 2),
    {ok, #{moves := [_], whole := false}} = Ask(plan_moves, [#{limit => 1}]),
    {0, Table, <<>>} = run(Config, ["rebalance", "plan"]),
    ?assertEqual(length(Moves) + 1, length(string:lexemes(Table, "\n"))),
    [?assert(After =< 1.1 * Mean + 1.0) || #{load_after := After} <- Loads],
    [#{id := Gone}, #{id := Elsewhere, to := To} | _] = Moves,
    ok = Ask(stop_sandbox, [Gone]),
    [Other] = [N || #{node := N} <- Workers, N =/= node(W), N =/= To],
    {ok, _} = Ask(move_sandbox, [Elsewhere, Other]),
    {ok, #{'end' := done, moved := Moved, outdated := Outdated, left := []}} =
        Ask(execute_plan, [Plan]),
    ?assertEqual(lists:sort([Gone, Elsewhere]), lists:sort(Outdated)),
    ?assertEqual(length(Moves) - 2, Moved),
    Owners = owners(W),
    [?assertEqual(Target, map_get(Id, Owners))
     || #{id := Id, to := Target} <- Moves, Id =/= Gone, Id =/= Elsewhere],
    %% It says where each one is to be, so it may be repeated.
    ?assertMatch({ok, #{moved := Moved}}, Ask(execute_plan, [Plan])),
    ?assertEqual({error, {badarg, plan}}, Ask(execute_plan, [#{moves => First}])).

%% In a pause plans wait, also for the next leader.
plans_end_early(Config) ->
    [W | _] = ?config(workers, Config),
    Ask = fun(Function, Args) -> quorate_ct:call(W, quorate, Function, Args) end,
    Ids = crowded(W, "paused"),
    {ok, Plan} = Ask(plan_moves, []),
    ?assertEqual({error, {badarg, period}}, Ask(pause_moves, [0])),
    ok = Ask(pause_moves, [60000]),
    {ok, #{rebalancing_paused_s := Left}} = {ok, Ask(status, [])},
    ?assert(Left > 50 andalso Left =< 61),
    %% The leader answers 150 ms before the deadline, unless it is paused just then.
    {ok, #{'end' := timeout, moved := 0}} = quorate_ct:retry(answered, [timeout], fun() ->
        Ask(execute_plan, [Plan, #{timeout => 500}])
    end),
    Tell = self(),
    _ = spawn_link(fun() -> Tell ! {ended, Ask(execute_plan, [Plan])} end),
    true = quorate_ct:await(aborted, fun() -> Ask(abort_plan, [Plan]) =:= ok end),
    {ok, #{'end' := aborted, moved := 0, left := NotMoved}} =
        receive {ended, Result} -> Result end,
    ?assertEqual(length(maps:get(moves, Plan)), length(NotMoved)),
    ?assertEqual({error, not_found}, Ask(abort_plan, [Plan])),
    _ = spawn_link(fun() -> Tell ! {ended, Ask(execute_plan, [Plan])} end),
    #{leader := Before} = Ask(status, []),
    [Next | _] = [N || #{node := N} <- ?config(members, Config), N =/= Before],
    _ = Ask(transfer_leadership, [Next]),
    ?assertEqual(length(Ids), maps:get(node(W), counts(W))),
    {0, <<>>, <<>>} = run(Config, ["rebalance", "pause", "70000"]),
    ?assertMatch(#{rebalancing_paused_s := More} when More > 60, Ask(status, [])),
    {0, <<>>, <<>>} = run(Config, ["rebalance", "resume"]),
    {ok, #{'end' := done, left := []}} = receive {ended, Done} -> Done end.

%% Internals

run(Config, Words) ->
    [#{node := Member, port := Port} | _] = ?config(members, Config),
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Member, Port])),
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate, Words ++ ["-t", Target, "--cookie-file",
                                               filename:join(Work, "cookie")]).

%% All on one worker, and none moves by itself.
crowded(W, Prefix) ->
    Ids = created(W, Prefix, 30, #{}),
    Here = node(W),
    [{ok, _} = quorate_ct:call(W, quorate, move_sandbox, [Id, Here]) || Id <- Ids],
    Ids.

node(#{node := Node}) -> Node.

owners(W) ->
    maps:from_list([{Id, Worker} || #{id := Id, worker := Worker} <- list(W, sandboxes)]).

%% These lists are a member's own copy, which a linearizable read brings up to date.
list(W, What) ->
    {ok, _} = quorate_ct:call(W, quorate, token, []),
    quorate_ct:call(W, quorate, What, []).

count() ->
    list_to_integer(os:getenv("QUORATE_BALANCE_SANDBOXES", "60")).

join(Config, Name) ->
    [M | _] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), Name, Members, ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), M, Worker),
    Worker.

created(W, Prefix, Count, Options) ->
    Ids = [iolist_to_binary([Prefix, $-, integer_to_list(N)]) || N <- lists:seq(1, Count)],
    Results = quorate_ct:call(W, ?MODULE, create, [Ids, Options], infinity),
    ?assertEqual([], Results),
    Ids.

%% On a worker: those that failed.
create(Ids, Options) ->
    Each = length(Ids) div 32 + 1,
    Patient = Options#{timeout => 30000},
    Self = self(),
    Creators = [spawn_link(fun() ->
        Self ! {self(), [Error || Id <- Part,
                                  {error, _} = Error <-
                                      [quorate:create_sandbox(Id, ct_counter:spec(), Patient)]]}
    end) || Part <- parts(Ids, Each)],
    lists:append([receive {Creator, Errors} -> Errors end || Creator <- Creators]).

parts(Ids, Each) when length(Ids) =< Each -> [Ids];
parts(Ids, Each) ->
    {Part, Rest} = lists:split(Each, Ids),
    [Part | parts(Rest, Each)].

epochs(W, Ids) ->
    Rows = list(W, sandboxes),
    maps:with(Ids, maps:from_list([{Id, Epoch} || #{id := Id, epoch := Epoch} <- Rows])).

counts(W) ->
    maps:from_list([{Name, Count} || #{name := Name, sandboxes := Count, up := true} <-
                                         list(W, workers)]).

%% How many the leader says that it has made, once it is done.
moves_until_even(Config) ->
    #{members := Members, context := Context} = maps:from_list(Config),
    quorate_ct:await(end_of_moves, fun() ->
        Logs = [quorate_ct:log_of(Context, M) || M <- Members],
        case re:run(Logs, "event=load_evened_out moves=(\\d+)", [{capture, [1], binary}]) of
            {match, [Moves]} -> {true, binary_to_integer(Moves)};
            nomatch -> false
        end
    end, 120000).

await_even(W, Workers) ->
    quorate_ct:await(even, fun() ->
        Counts = maps:values(counts(W)),
        length(Counts) =:= Workers
            andalso 100 * lists:max(Counts) =< ?MOST * lists:sum(Counts) / Workers + 100
    end, 120000).

%% Calls until it is stopped; how often.
calls(Ids, Count) ->
    receive
        {stop, From} -> From ! {self(), Count}
    after 0 ->
        Id = element(rand:uniform(tuple_size(Ids)), Ids),
        case quorate:call(Id, add, 20000) of
            {ok, {ok, _}} ->
                calls(Ids, Count + 1);
            Failed ->
                receive {stop, From} -> From ! {self(), {call_failed, {Id, Failed}}} end
        end
    end.
