%% SPDX-License-Identifier: Apache-2.0
%% The third part of the soak test. Three nodes with embedded members carry the steady churn of
%% ct_churn, and are measured after each round, when none of its lives is under way. A line is
%% fitted to the live memory of each node and member, and may rise by at most one byte for each
%% operation.
-module(soak_growth).

-export([main/1]).
-export([fill/2, churn/3, node_parts/0]).

-define(NAMES, ["a", "b", "c"]).
-define(BYTES_MAX, 1.0).
-define(ROUND_MS, 30000).
%% At the end of a round, for idle processes to exit and for the sample.
-define(QUIET_MS, 5000).
%% Workers remember the sandboxes that have ended for ten minutes, and a little longer.
-define(WARM_UP_S, 720).
-define(ROUNDS_MIN, 16).
%% Several parts rise and fall, like the log between two snapshots. Their least size in this many
%% rounds counts.
-define(WINDOW, 4).
-define(HEAP_SAMPLE_MS, 200).
-define(FREED_NAMES, 65536).
-define(DECISIONS, 25000).
-define(FILLERS, 32).
-define(CALL_MS, 600000).
%% Bounded tables look like a leak until they are full (docs/reference/limits.md).
-define(SETTINGS, #{snapshot_log_size => "1MiB", trace_buffer_size => "1MiB", sleeping_max => 0,
                    lease_profile => patient}).

-spec main([string()]) -> no_return().
main([Seconds, Rate, Preload]) ->
    Context = quorate_ct:start(soak_growth),
    Status = try
                 run(Context, list_to_integer(Seconds), list_to_integer(Rate), Preload)
             catch Class:Reason:Stack ->
                 io:format("soak: ~p~n", [{Class, Reason, Stack}]),
                 1
             end,
    ok = quorate_ct:stop(Context, os:getenv("SOAK_LOGS", "/nonexistent")),
    halt(Status).

run(#{work := Work} = Context, Seconds, Rate, Preload) ->
    true = os:putenv("LD_PRELOAD", Preload),
    true = os:putenv("SOAK_HEAP", filename:join(Work, "heap")),
    Nodes = [ct_nodes:start(Context, Name, [{settings, ?SETTINGS},
                                            {data_dir, filename:join(Work, Name)}])
             || Name <- ?NAMES],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    _ = [ok = quorate_ct:call(Node, ct_churn, prepare, []) || Node <- Nodes],
    _ = [ok = quorate_ct:call(hd(Nodes), ?MODULE, fill, Arguments, ?CALL_MS)
         || Arguments <- [[name, ?FREED_NAMES], [empty_sandbox, ?DECISIONS]]],
    PerSet = lists:sum([ct_churn:operations(Kind) || Kind <- ct_churn:kinds()]),
    Sets = max(1, Rate * ?ROUND_MS div 1000 div PerSet div length(Nodes)),
    PerRound = Sets * PerSet * length(Nodes),
    Samples = [{Round * PerRound, round(Work, Nodes, Round, Sets)}
               || Round <- lists:seq(1, Seconds * 1000 div ?ROUND_MS)],
    judge([Sample || {Operations, _} = Sample <- Samples,
                     Operations > ?WARM_UP_S * 1000 div ?ROUND_MS * PerRound]).

%% Returns the bytes by owner and part.
round(Work, Nodes, Round, Sets) ->
    Ends = erlang:monotonic_time(millisecond) + ?ROUND_MS,
    Churn = fun(Place, Node) ->
        First = (Round * length(Nodes) + Place) * Sets,
        Arguments = [First, Sets, (?ROUND_MS - ?QUIET_MS) div Sets],
        ok = quorate_ct:call(Node, ?MODULE, churn, Arguments, ?CALL_MS)
    end,
    Churns = [spawn_monitor(fun() -> Churn(Place, Node) end)
              || {Place, Node} <- lists:enumerate(Nodes)],
    Heaps = [begin
                 timer:sleep(?HEAP_SAMPLE_MS),
                 [{Name, member_parts(Work, Name)} || Name <- ?NAMES]
             end || _ <- lists:seq(1, (?ROUND_MS - ?QUIET_MS) div ?HEAP_SAMPLE_MS)],
    ok = await(Churns),
    timer:sleep(max(?QUIET_MS, Ends - erlang:monotonic_time(millisecond))),
    Members = [{{member, Name}, least([member_parts(Work, Name)
                                       | proplists:get_all_values(Name, lists:append(Heaps))])}
               || Name <- ?NAMES],
    Workers = [{{node, Name}, quorate_ct:call(Node, ?MODULE, node_parts, [])}
               || #{name := Name} = Node <- Nodes],
    Sample = maps:from_list(Members ++ Workers),
    io:format("soak: round ~b: ~w KiB~n",
              [Round, [total(Parts) div 1024 || {_, Parts} <- lists:sort(maps:to_list(Sample))]]),
    Sample.

member_parts(Work, Name) ->
    {ok, Pid} = file:read_file(filename:join([Work, Name, "lock"])),
    {ok, <<Small:64/signed-native, Large:64/signed-native>>} =
        file:read_file(filename:join(Work, <<"heap.", (string:trim(Pid))/binary>>)),
    #{small_blocks => Small, large_blocks => Large}.

total(Parts) -> lists:sum(maps:values(Parts)).

%% A part that some samples lack has had the size 0.
least([First | _] = Samples) ->
    maps:map(fun(Key, _) -> lists:min([maps:get(Key, Parts, 0) || Parts <- Samples]) end, First).

%% The verdict

judge(Samples) when length(Samples) < ?ROUNDS_MIN ->
    io:format("soak: FAILED, too short to see a slope~n"),
    1;
judge([{_, First} | _] = Samples) ->
    Slopes = [report(Owner, [{Operations, map_get(Owner, All)} || {Operations, All} <- Samples])
              || Owner <- lists:sort(maps:keys(First))],
    case lists:max(Slopes) =< ?BYTES_MAX of
        true -> io:format("soak: growth passed~n"), 0;
        false -> io:format("soak: FAILED, a node or a member grows~n"), 1
    end.

%% Each part has its own line, so that the steps of one don't drown the slope of another.
report({Kind, Name}, Rounds) ->
    Series = [{X, least([Parts || {_, Parts} <- lists:sublist(Rounds, I, ?WINDOW)])}
              || {I, {X, _}} <- lists:enumerate(Rounds), I + ?WINDOW - 1 =< length(Rounds)],
    Keys = lists:usort(lists:append([maps:keys(Parts) || {_, Parts} <- Series])),
    Slopes = [{slope([{X, maps:get(Key, Parts, 0)} || {X, Parts} <- Series]), Key} || Key <- Keys],
    Sum = lists:sum([Slope || {Slope, _} <- Slopes]),
    io:format("soak: ~s ~s grows by ~.2f bytes an operation~s~n",
              [Kind, Name, Sum, [io_lib:format("; ~0p ~.2f", [Key, Slope])
                                 || {Slope, Key} <- lists:reverse(lists:sort(Slopes)),
                                    abs(Slope) >= ?BYTES_MAX / 10]]),
    Sum.

%% The median of the slopes between all pairs (Theil-Sen), which outliers don't disturb.
slope(Points) ->
    Slopes = lists:sort([(Y2 - Y1) / (X2 - X1) || {X1, Y1} <- Points, {X2, Y2} <- Points, X2 > X1]),
    lists:nth((length(Slopes) + 1) div 2, Slopes).

%% On a node

%% Members remember freed names and placement decisions. The churn would take long to fill these
%% tables.
-spec fill(name | empty_sandbox, pos_integer()) -> ok.
fill(Kind, Count) ->
    Fill = fun(Filler) ->
        _ = [ok = ct_churn:life(Kind, (1 bsl 30) + I) || I <- lists:seq(Filler, Count, ?FILLERS)],
        ok
    end,
    await([spawn_monitor(fun() -> Fill(Filler) end) || Filler <- lists:seq(1, ?FILLERS)]).

%% Begins one life of each kind at this interval.
-spec churn(pos_integer(), pos_integer(), non_neg_integer()) -> ok.
churn(First, Sets, IntervalMs) ->
    Kinds = lists:enumerate(ct_churn:kinds()),
    await(lists:append([begin
                            timer:sleep(IntervalMs),
                            [spawn_monitor(ct_churn, life, [Kind, Set * length(Kinds) + Place])
                             || {Place, Kind} <- Kinds]
                        end || Set <- lists:seq(First, First + Sets - 1)])).

await(Processes) ->
    _ = [normal = receive {'DOWN', Ref, process, _, Why} -> Why end || {_, Ref} <- Processes],
    ok.

%% The two indexes keep thousands of rows of ended processes and tables, and then drop them at once.
%% A restart empties them; `room-soak' of test/bench checks their bounds.
-spec node_parts() -> #{term() => integer()}.
node_parts() ->
    _ = [begin
             ok = supervisor:terminate_child(quorate_sup, Index),
             {ok, _} = supervisor:restart_child(quorate_sup, Index)
         end || Index <- [quorate_process_index, quorate_table_index]],
    ct_memory:parts().
