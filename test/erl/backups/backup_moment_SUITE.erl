%% SPDX-License-Identifier: Apache-2.0
%% A backup of a cluster in use is one moment. Three loads each keep an invariant between ids that
%% are in different pages of the copy, and none of their calls may fail.
-module(backup_moment_SUITE).
-behaviour(quorate_server).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).

-define(FILLERS, 2200).
-define(PAIRS, 50).
-define(PAYERS, 8).
-define(PAUSE_MS, 500).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [an_incremental_backup, evicted_states, a_member_returns, a_pause_ends_by_itself,
     the_command_is_killed, beside_the_last_release].

not_in_postgres() ->
    #{a_member_returns => "no state becomes unreachable, for which the copy would wait"}.

init_per_testcase(Case, Config) ->
    #{work := Work} = Context = quorate_ct:start(Case),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    Args = [Arg || Case =:= evicted_states, Arg <- ["--sleeping-max", "4"]],
    [A, B, C] = [quorate_ct:member(Context, Name, Voters, Args) || {Name, _} <- Voters],
    Third = case Case of
                beside_the_last_release -> C#{program => upgrade_release:program()};
                _ -> C
            end,
    Members = [quorate_ct:start_member(Context, Member) || Member <- [A, B, Third]],
    Cluster = ct_cluster:with(Context, Members, [{url, filename:join(Work, "backups")} | Config]),
    %% Its writes go through another member than the command's calls.
    [{worker, worker("w", B, Cluster)} | Cluster].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

%% This module is the server: an account, which sleeps and is evicted between its calls.
options() -> #{name => "Account", sleep_after => 100}.
init(_) -> {ok, 0}.

handle_call(get, _, Balance) -> {reply, Balance, Balance};
handle_call(open, _, _) -> {reply, ok, 1};
handle_call({pay, To}, _, Balance) -> {reply, ok, Balance - 1, [{send, {?MODULE, To}, paid}]}.

handle_cast(paid, Balance) -> {noreply, Balance + 1}.

%% Cases

an_incremental_backup(Config) ->
    ok = fill(Config),
    Backups = under_load(fun() -> [create(Config), create(Config)] end, Config),
    ?assertMatch([#{<<"kind">> := <<"full">>, <<"one_moment">> := true},
                  #{<<"kind">> := <<"incremental">>, <<"one_moment">> := true}], Backups),
    ?assertEqual([true, true], listed(Config)),
    restores_one_moment(lists:last(Backups), quorate, Config).

evicted_states(Config) ->
    ok = fill(Config),
    await(evicted, fun() ->
        map_get(sandboxes_evicted, ask(quorate, status, [], Config)) > ?FILLERS - 100
    end),
    Backup = under_load(fun() -> create(Config) end, Config),
    ?assertMatch(#{<<"one_moment">> := true}, Backup),
    %% The last release can read what this one has amended.
    restores_one_moment(Backup, upgrade_release:program(), Config).

%% The copy waits for the states that only the third member has, so that returns in the middle.
a_member_returns(Config) ->
    Context = ?config(context, Config),
    [_, _, Third] = ?config(members, Config),
    ok = fill(Config),
    on(?config(worker, Config), fun() ->
        [begin
             {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{rf => 1, ttl => 60000}),
             {ok, _} = quorate:replicate_state(Id, Epoch, Id, #{seq => 1})
         end || N <- lists:seq(1, 30), Id <- [<<"Account/m", N:16>>]]
    end),
    Backup = under_load(fun() ->
        0 = quorate_ct:stop_member(Context, Third, "TERM"),
        Self = self(),
        _ = spawn_link(fun() -> Self ! {created, create(Config)} end),
        await(begun, fun() -> filelib:is_file(?config(url, Config) ++ "/repository") end),
        _ = quorate_ct:start_member(Context, Third),
        receive {created, Created} -> Created end
    end, Config),
    ?assertMatch(#{<<"one_moment">> := true}, Backup),
    restores_one_moment(Backup, quorate, Config).

%% The caller asks for no further round, as a command that hangs.
a_pause_ends_by_itself(Config) ->
    Changes = fun(Run, Round) ->
        ask(backup_manager, changes, [#{run => Run, round => Round}], Config)
    end,
    Write = fun() -> {ok, _} = ask(state_replicator, replicate_state, [<<"a">>, x], Config) end,
    Write(),
    %% Only a round that is short begins a pause.
    Pause = fun() ->
        Run = erlang:unique_integer([positive]),
        {ok, <<>>, false} = Changes(Run, 0),
        {ok, _, true} = Changes(Run, 1),
        Run
    end,
    await(a_write_waits, fun() ->
        {Us, Run} = timer:tc(fun() -> Begun = Pause(), Write(), Begun end),
        ?assertEqual({ok, <<1:32, "a">>, false}, Changes(Run, 2)),
        ?assertEqual({error, interrupted}, Changes(Run, 2)),
        Us >= (?PAUSE_MS - 10) * 1000
    end).

%% The kills come later and later, until a backup ends in time.
the_command_is_killed(Config) ->
    Kill = fun Kill(Ms) ->
        Args = ["-s", "KILL", io_lib:format("~.3f", [Ms / 1000]), quorate_ct:program()
                | args("create", ["--force"], Config)],
        case run(os:find_executable("timeout"), Args, Config) of
            {137, _, _} -> Kill(Ms + 1 + Ms div 8);
            {0, Output, _} -> ct_json:decode(Output)
        end
    end,
    ?assertMatch(#{<<"one_moment">> := true}, under_load(fun() -> Kill(5) end, Config)).

beside_the_last_release(Config) ->
    [A, B, Old] = ?config(members, Config),
    Create = fun(Members) ->
        Asking = [{members, Members} | Config],
        {0, Output, Errors} = run(quorate, args("create", [], Asking), Asking),
        ?assertNotEqual(nomatch, string:find(Errors, "is not one moment, because")),
        ?assertNotEqual(nomatch, string:find(Errors, "older release")),
        #{<<"one_moment">> := false} = ct_json:decode(Output)
    end,
    [_, #{<<"cluster">> := Cluster}] =
        under_load(fun() -> [Create([A, B, Old]), Create([Old, A, B])] end, Config),
    ?assertEqual([false, false], listed(Config)),
    New = replace_cluster(Config),
    {0, Output, Errors} = run(quorate, args("restore", ["--cluster", Cluster], New), New),
    ?assertMatch(#{<<"one_moment">> := false}, ct_json:decode(Output)),
    ?assertNotEqual(nomatch, string:find(Errors, "is not one moment")).

%% The loads

%% A payer comes before the fillers, and its payee after them.
pay(_) ->
    [From, To] = [key(Prefix, rand:uniform(?PAIRS)) || Prefix <- [a, z]],
    {ok, ok} = quorate_server:call({?MODULE, From}, {pay, To}).

%% An account is deleted once the next one is open, at the other end of the ids.
relay(N) ->
    {ok, ok} = quorate_server:call({?MODULE, runner(N)}, open),
    N =:= 1 orelse (ok = quorate_server:delete({?MODULE, runner(N - 1)})).

%% The first state is written without an epoch, and the last under a lock.
count(#{node := Member}, N) ->
    {ok, _} = rpc:call(Member, state_replicator, replicate_state, [<<"A">>, N]),
    {ok, #{epoch := Epoch}} = quorate:acquire_lock(<<"z">>, #{ttl => 10000}),
    {ok, _} = quorate:replicate_state(<<"z">>, Epoch, N, #{seq => 1}),
    ok = quorate:release_lock(<<"z">>, Epoch).

key(Prefix, N) -> iolist_to_binary([atom_to_list(Prefix), integer_to_list(N)]).
runner(N) -> key(element(1 + N rem 2, {b, y}), N).

under_load(Work, Config) ->
    Worker = ?config(worker, Config),
    Count = fun(N) -> count(hd(?config(members, Config)), N) end,
    Loads = on(Worker, fun() ->
        [begin Step(1), Step(2), spawn(fun() -> repeat(Step, 3) end) end
         || Step <- [fun relay/1, Count | lists:duplicate(?PAYERS, fun pay/1)]]
    end),
    timer:sleep(4 * map_get(sleep_after, options())),
    Result = Work(),
    ?assertEqual([stopped], on(Worker, fun() -> lists:usort([stop(Load) || Load <- Loads]) end)),
    Result.

repeat(Step, N) ->
    Outcome = catch Step(N),
    case Outcome of
        {'EXIT', _} -> receive {stop, From} -> From ! {self(), Outcome} end;
        _ -> receive {stop, From} -> From ! {self(), stopped}
             after rand:uniform(40) - 1 -> repeat(Step, N + 1)
             end
    end.

stop(Load) ->
    Load ! {stop, self()},
    receive {Load, Outcome} -> Outcome end.

restores_one_moment(#{<<"cluster">> := Cluster}, Program, Config) ->
    [Member] = ?config(members, New = replace_cluster(Config)),
    ?assertMatch({0, _, _}, run(Program, args("verify", [], New), New)),
    ?assertMatch({0, _, _}, run(Program, args("restore", ["--cluster", Cluster], New), New)),
    Worker = worker("restored", Member, New),
    [First, Last] = [State || Id <- [<<"A">>, <<"z">>],
                              {ok, State, _} <- [ask(state_replicator, recover_state, [Id], New)]],
    ?assert(First =:= Last orelse First =:= Last + 1, {First, Last}),
    Runners = on(Worker, fun() ->
        {ok, Keys} = quorate_server:keys(?MODULE, #{limit => 10000}),
        lists:sort([binary_to_integer(N) || <<Prefix, N/binary>> <- Keys,
                                            Prefix =:= $b orelse Prefix =:= $y])
    end),
    ?assert(case Runners of [_] -> true; [N, Next] -> Next =:= N + 1; _ -> false end, Runners),
    ?awaitMatch(0, on(Worker, fun() ->
        {ok, Held} = quorate_server:held_work(all),
        _ = [quorate_server:release_work(Id) || Id <- Held],
        lists:sum([Balance || Prefix <- [a, z], Pair <- lists:seq(1, ?PAIRS),
                              {ok, Balance} <- [quorate_server:call({?MODULE, key(Prefix, Pair)},
                                                                    get)]])
    end)).

%% Helpers

fill(Config) ->
    #{node := Member} = hd(?config(members, Config)),
    on(?config(client, Config), fun() ->
        Import = fun(N) -> ct_backup:import(Member, key('Account/n', N), sleeping, N, 60000) end,
        Lanes = [spawn_monitor(fun() -> [ok = Import(N) || N <- lists:seq(Lane, ?FILLERS, 100)] end)
                 || Lane <- lists:seq(1, 100)],
        lists:foreach(fun({_, Ref}) -> receive {'DOWN', Ref, _, _, Why} -> normal = Why end end,
                      Lanes)
    end).

worker(Name, Member, Config) ->
    Worker = quorate_ct:worker(?config(context, Config), Name, [Member], #{sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.

replace_cluster(Config) ->
    Context = ?config(context, Config),
    ok = quorate_ct:kill_node(Context, ?config(worker, Config)),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- ?config(members, Config)],
    [{members, ct_backup:cluster(Context, ?config(client, Config), ["r1"])} | Config].

create(Config) ->
    {0, Output, Errors} = run(quorate, args("create", [], Config), Config),
    ?assertEqual(nomatch, string:find(Errors, "moment")),
    ct_json:decode(Output).

listed(Config) ->
    {0, Output, _} = run(quorate, args("list", [], Config), Config),
    [IsMoment || #{<<"one_moment">> := IsMoment} <- map_get(<<"backups">>, ct_json:decode(Output))].

args(Command, Args, Config) -> ["backup", Command, ?config(url, Config), "-o", "json" | Args].

run(Program, Args, Config) ->
    Context = ?config(context, Config),
    quorate_ct:run(Context, Program, [unicode:characters_to_list(Arg) || Arg <- Args],
                   #{env => ct_backup:target(Context, hd(?config(members, Config))),
                     timeout => 120000}).

ask(Module, Function, Args, Config) ->
    quorate_ct:ask(?config(client, Config), hd(?config(members, Config)), {Module, Function}, Args).
