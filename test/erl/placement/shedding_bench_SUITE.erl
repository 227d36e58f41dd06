%% SPDX-License-Identifier: Apache-2.0
%% Measures `shed_load' with real CPU quotas and memory limits, so it needs root. Five clusters run
%% side by side. Each has a minute to settle, and must then make no move for QUIET_S (300) seconds.
-module(shedding_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_loaded, [ask/3, use/3]).

-define(QUOTA, 300). % millicores
-define(LIMIT_MIB, 600).
-define(SETTLE_S, 60).
-define(WINDOW_S, 5). % loads are means over this time

suite() -> [{timetrap, {minutes, 20}}].

all() -> [{group, clusters}].

groups() ->
    [{clusters, [parallel], [six_servers_become_busy, one_is_too_hot_for_any_worker,
                             another_program, memory_is_kept, workers_share_a_host]}].

%% The load that takes 15 % of a quota is measured before anything else runs.
init_per_suite(Config) -> [{busy, ct_busy:cpu(0.15 * ?QUOTA)} | Config].

end_per_suite(_) -> ok.

init_per_testcase(Case, Config) ->
    Groups = [begin {ok, Group} = new_group(Case, Name), Group end
              || Name <- ct_cluster:names(Case, 3)],
    [{groups, Groups}, {cluster, ct_loaded:start(Case, ["--shed-load=true"])} | Config].

new_group(memory_is_kept, Name) -> test_cgroup:new(Name, ?LIMIT_MIB bsl 20);
new_group(_, Name) -> test_cgroup:new_cpu(Name, ?QUOTA).

end_per_testcase(_, Config) ->
    try ct_loaded:stop(?config(cluster, Config), Config)
    after lists:foreach(fun test_cgroup:delete/1, ?config(groups, Config))
    end.

six_servers_become_busy(Config) ->
    {Workers, Servers} = set_up(Config, [limited, limited, limited], 100),
    #{moves := Moves, even_s := Seconds, peak := Peak} =
        observe(?FUNCTION_NAME, Workers, lists:sublist(Servers, 50, 6), ?config(busy, Config)),
    ?assert(Peak > 40),
    ?assert(Moves =< 12),
    ?assertNotEqual(never, Seconds).

one_is_too_hot_for_any_worker(Config) ->
    {Workers, [Server | _]} = set_up(Config, [limited, limited, limited], 10),
    {loops, Loops} = ?config(busy, Config),
    ?assertMatch(#{even_s := never},
                 observe(?FUNCTION_NAME, Workers, [Server], {loops, 8 * Loops})).

another_program(Config) ->
    {Workers, Servers} = set_up(Config, [host, limited, limited], 10),
    fill_host(Config),
    ?assertMatch(#{moves := 0, even_s := never}, observe(?FUNCTION_NAME, Workers, Servers, idle)).

%% One binary in a hundred keeps the carriers of all.
memory_is_kept(Config) ->
    {[A | _] = Workers, Servers} = set_up(Config, [limited, limited, limited], 10),
    _ = quorate_ct:call(A, erlang, spawn, [fun() ->
        All = [binary:copy(<<N:64>>, 5000) || N <- lists:seq(1, 9000)],
        put(kept, [Binary || <<N:64, _/binary>> = Binary <- All, N rem 100 =:= 0]),
        true = garbage_collect(),
        receive after infinity -> ok end
    end]),
    ?assertMatch(#{even_s := never},
                 observe(?FUNCTION_NAME, Workers, lists:sublist(Servers, 4), {table, 15})).

workers_share_a_host(Config) ->
    {[_, B, _] = Workers, Servers} = set_up(Config, [host, host, limited], 10),
    fill_host(Config),
    _ = observe(?FUNCTION_NAME, Workers, lists:sublist(Servers, 4), ?config(busy, Config)),
    ?assertEqual([10], ct_loaded:counts([B])).

%% Internals

%% Returns the workers, and the servers of the first.
set_up(Config, Kinds, Each) ->
    Names = ["a", "b", "c"],
    Options = fun(limited, Group) -> #{group => Group, memory => 5};
                 (host, _) -> #{cpu => real, memory => 5}
              end,
    [A | _] = Workers =
        [ct_loaded:worker(?config(cluster, Config), Name, Options(Kind, Group))
         || {Name, Kind, Group} <- lists:zip3(Names, Kinds, ?config(groups, Config))],
    ok = ask(A, pause_moves, [600000]),
    [Servers | _] = [ct_loaded:servers(W, Name, Each) || {W, Name} <- lists:zip(Workers, Names)],
    ok = ask(A, resume_moves, []),
    {Workers, Servers}.

%% Takes only the CPU time that the other clusters leave.
fill_host(Config) ->
    #{context := Context} = ?config(cluster, Config),
    [quorate_ct:process(Context, lists:concat([spinner, N]), "chrt",
                        ["--idle", "0", "sh", "-c", "while :; do :; done"])
     || N <- lists:seq(1, erlang:system_info(logical_processors_online))].

observe(Case, Workers, Servers, Load) ->
    Last = lists:last(Workers),
    QuietS = list_to_integer(os:getenv("QUIET_S", "300")),
    Caller = quorate_ct:call(Last, erlang, spawn, [fun() -> call(Servers, 0, []) end]),
    Start = erlang:monotonic_time(millisecond),
    _ = use(Last, Servers, Load),
    Loads = [loads_at(Start + 1000 * Second, Workers) || Second <- lists:seq(1, ?SETTLE_S)],
    Differences = [difference(lists:sublist(Loads, From, ?WINDOW_S))
                   || From <- lists:seq(1, ?SETTLE_S - ?WINDOW_S + 1)],
    Epochs = ct_loaded:epochs(Last),
    receive after 1000 * QuietS -> ok end,
    Later = maps:to_list(ct_loaded:epochs(Last)) -- maps:to_list(Epochs),
    {Calls, Failed} = quorate_ct:call(Last, ct_callers, stop, [Caller]),
    Result = #{moves => moves(Last), peak => lists:max(Differences), even_s => even_s(Differences),
               difference => lists:last(Differences), later_moves => length(Later),
               calls => Calls, failed_calls => length(Failed), counts => ct_loaded:counts(Workers)},
    ct:pal("~s: ~w", [Case, Result]),
    ?assertEqual([], Failed),
    ?assertEqual([], Later),
    Result.

loads_at(Time, Workers) ->
    receive after max(0, Time - erlang:monotonic_time(millisecond)) -> ct_loaded:loads(Workers) end.

difference(Loads) ->
    Means = [lists:sum(Column) div length(Column)
             || Column <- tuple_to_list(lists:unzip3([list_to_tuple(Row) || Row <- Loads]))],
    lists:max(Means) - lists:min(Means).

%% The second from which on the workers differ by less than 40 points.
even_s(Differences) ->
    case lists:takewhile(fun(Points) -> Points < 40 end, lists:reverse(Differences)) of
        [] -> never;
        Even -> ?SETTLE_S - length(Even) + 1
    end.

%% All automatic moves, by the member's log.
moves(#{cluster := #{context := Context, member := Member}}) ->
    case re:run(quorate_ct:log_of(Context, Member),
                "(?:shedding_load|load_evened_out) moves=(\\d+)",
                [global, {capture, [1], binary}]) of
        {match, Rounds} -> lists:sum([binary_to_integer(Count) || [Count] <- Rounds]);
        nomatch -> 0
    end.

call([Server | Others], Count, Failed) ->
    receive
        {stop, From} -> From ! {self(), {Count, Failed}}
    after 50 ->
        Errors = [Error || {error, Error} <- [quorate_server:call(Server, node)]],
        call(Others ++ [Server], Count + 1, Errors ++ Failed)
    end.
