%% SPDX-License-Identifier: Apache-2.0
%% What one moment costs: backups of KEYS sleeping sandboxes beside 1,000 writes a second to a tenth
%% of them, and writes without a backup. Clusters of this release and of the last take turns.
%% LAST_PROGRAM is an optimized build of that, which test/bench/run makes.
-module(backup_cost_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(STATE_SIZE, 256).
-define(PAGE, 500).
-define(IMPORTERS, 4).
-define(WRITES_IN_10_MS, 10).
-define(CALLERS, 64).
-define(CALL_MS, 60000).
-define(WARM_MS, 500).

suite() -> [{timetrap, {minutes, 30}}].

all() -> [both_releases].

init_per_suite(Config) -> [{context, quorate_ct:start(backup_cost)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

both_releases(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Clusters = [cluster(Context, Client, Name, Program)
                || {Name, Program} <- [{"last", os:getenv("LAST_PROGRAM")},
                                       {"this", quorate_ct:program()}]],
    Rows = [{Name, measure(Cluster)} || Round <- lists:seq(1, number("QUORATE_BENCH_ROUNDS", 5)),
                                        #{name := Name} = Cluster <- in_turn(Round, Clusters)],
    ct:pal("median (least to most)~n~s",
           [[report(Key, Rows) || Key <- [full_ms, incremental_ms, longest_write_ms, moments,
                                          writes_a_second]]]).

in_turn(Round, Clusters) when Round rem 2 =:= 0 -> lists:reverse(Clusters);
in_turn(_, Clusters) -> Clusters.

number(Variable, Default) -> list_to_integer(os:getenv(Variable, integer_to_list(Default))).

cluster(#{work := Work} = Context, Client, Name, Program) ->
    Voters = lists:zip([Name ++ [N] || N <- "123"], quorate_ct:free_ports(3)),
    Members = [quorate_ct:start_member(Context, Member#{program => Program})
               || {Each, _} <- Voters, Member <- [quorate_ct:member(Context, Each, Voters, [])]],
    true = ct_backup:await_version(Client, Members),
    [First, #{node := Second}, _] = Members,
    Keys = number("KEYS", 100000),
    Owned = quorate_ct:call(Client, ?MODULE, fill, [Second, Keys], 600000),
    #{name => Name, context => Context, program => Program, client => Client, member => First,
      target => {Second, Owned}, url => filename:join(Work, Name ++ "_backups")}.

measure(#{client := Client, target := Target} = Cluster) ->
    Load = quorate_ct:on(Client, fun() -> spawn(fun() -> load(Target, now_ms(), 0, 0) end) end),
    timer:sleep(?WARM_MS),
    {FullUs, Full} = timer:tc(fun() -> backup(["--full"], Cluster) end),
    {IncrementalUs, Incremental} = timer:tc(fun() -> backup([], Cluster) end),
    LongestMs = quorate_ct:on(Client, fun() ->
        Load ! {stop, self()},
        receive {longest, Ms} -> Ms end
    end),
    timer:sleep(?WARM_MS),
    RunMs = number("QUORATE_BENCH_MS", 2000),
    Counts = quorate_ct:on(Client, fun() ->
        Until = now_ms() + RunMs,
        in_lanes(?CALLERS, fun(Lane) -> write_until(Target, Lane, Until, 0) end)
    end),
    Row = #{full_ms => FullUs div 1000, incremental_ms => IncrementalUs div 1000,
            longest_write_ms => LongestMs, writes_a_second => lists:sum(Counts) * 1000 div RunMs,
            moments => length([true || #{<<"one_moment">> := true} <- [Full, Incremental]])},
    ct:pal("~s: ~0p", [map_get(name, Cluster), Row]),
    Row.

backup(Args, #{context := Context, program := Program, member := Member, url := Url}) ->
    {0, Output, _} =
        quorate_ct:run(Context, Program, ["backup", "create", Url, "-o", "json" | Args],
                       #{env => ct_backup:target(Context, Member), timeout => 600000}),
    ct_json:decode(Output).

report(Key, Rows) ->
    [Last, This] = [lists:sort([map_get(Key, Row) || {Of, Row} <- Rows, Of =:= Name])
                    || Name <- ["last", "this"]],
    io_lib:format("~-18s last release ~-26s this one ~-26s~s~n",
                  [Key, spread(Last), spread(This),
                   [io_lib:format(" ratio ~.2f", [median(This) / median(Last)])
                    || median(Last) > 0]]).

spread(Sorted) -> io_lib:format("~b (~b to ~b)", [median(Sorted), hd(Sorted), lists:last(Sorted)]).

median(Sorted) -> lists:nth((length(Sorted) + 1) div 2, Sorted).

%% On the client

now_ms() -> erlang:monotonic_time(millisecond).

call(Member, Module, Function, Args) ->
    gen_server:call({quorate, Member}, {Module, Function, Args}, ?CALL_MS).

%% Returns the ids and the epochs of the keys that are written, none of which is evicted.
fill(Member, Keys) ->
    Restore = fun Again(Function, Map) ->
        case call(Member, backup_manager, Function, [Map#{run => 1}]) of
            ok -> ok;
            {error, Why} when Why =:= busy; Why =:= timeout -> Again(Function, Map)
        end
    end,
    ok = Restore(begin_restore, #{name => <<"fill">>, epoch => 1}),
    _ = in_lanes(?IMPORTERS, fun(Lane) ->
        [ok = Restore(import_page, #{bytes => page(lists:seq(N, min(N + ?PAGE - 1, Keys)))})
         || N <- lists:seq(1, Keys, ?PAGE), N div ?PAGE rem ?IMPORTERS =:= Lane - 1]
    end),
    ok = Restore(end_restore, #{sandboxes => Keys}),
    Load = fun(Lane) ->
        [begin
             {ok, #{epoch := Epoch}} = call(Member, quorate, sandbox, [Id]),
             {ok, _, _, _, _} = call(Member, backup_manager, export, [#{id => Id, birth => Epoch}]),
             {Id, Epoch}
         end || N <- lists:seq(Lane, Keys div 10, ?CALLERS), Id <- [id(10 * N)]]
    end,
    %% Each pass evicts a tenth as many of them as it loads.
    _ = [in_lanes(?CALLERS, Load) || _ <- lists:seq(1, 4)],
    list_to_tuple(lists:append(in_lanes(?CALLERS, Load))).

%% In the order of the stores.
id(N) -> ct_backup:id(100000000 + N).

page(Numbers) ->
    << <<(byte_size(Block)):32, Block/binary>>
       || N <- Numbers, <<131, State/binary>> <- [term_to_binary(rand:bytes(?STATE_SIZE))],
          Block <- [ct_backup:record(id(N), 0, sleeping), State] >>.

%% Two writes of a key may overtake each other.
write({Member, Owned}, Index) ->
    {Id, Epoch} = element(Index, Owned),
    Options = #{seq => 1 + erlang:unique_integer([positive, monotonic]), timeout => ?CALL_MS},
    case call(Member, state_replicator, replicate_state,
              [Id, Epoch, rand:bytes(?STATE_SIZE), Options]) of
        {ok, _} -> ok;
        {error, {stale_version, _}} -> ok
    end.

write_until(Target, Index, Until, Count) ->
    case now_ms() < Until of
        true -> ok = write(Target, Index), write_until(Target, Index, Until, Count + 1);
        false -> Count
    end.

in_lanes(Count, Work) ->
    Lanes = [spawn_monitor(fun() -> exit({done, Work(N)}) end) || N <- lists:seq(1, Count)],
    [receive {'DOWN', Ref, _, _, Why} -> {done, Result} = Why, Result end || {_, Ref} <- Lanes].

%% Each write has a process of its own, so the rate doesn't depend on the answers.
load({Member, Owned} = Target, DueMs, Open, LongestMs) ->
    receive
        {'DOWN', _, _, _, Why} ->
            {took, Ms} = Why,
            load(Target, DueMs, Open - 1, max(Ms, LongestMs));
        {stop, From} ->
            Rest = [receive {'DOWN', _, _, _, Why} -> {took, Ms} = Why, Ms end
                    || _ <- lists:seq(1, Open)],
            From ! {longest, lists:max([LongestMs | Rest])}
    after max(0, DueMs - now_ms()) ->
        _ = [start_write({Member, {element(rand:uniform(tuple_size(Owned)), Owned)}})
             || _ <- lists:seq(1, ?WRITES_IN_10_MS)],
        load(Target, DueMs + 10, Open + ?WRITES_IN_10_MS, LongestMs)
    end.

%% With only its own key, since a process gets a copy of its function's terms.
start_write(Target) ->
    spawn_monitor(fun() ->
        {Us, ok} = timer:tc(fun() -> write(Target, 1) end),
        exit({took, Us div 1000})
    end).
