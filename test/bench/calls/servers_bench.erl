%% SPDX-License-Identifier: Apache-2.0
%% What the work of durable servers costs three default nodes, beside other builds of Quorate, the
%% floor (servers_floor) and ra. Each build has a cluster; the floor and ra share a further
%% cluster, so that their background work counts for no build. The script `run' lists the variables.
-module(servers_bench).
-export([main/0]).
-import(quorate_bench, [ms/0, rounds/0, median/1, spread/2]).

-define(COLUMNS, [{rate, "a second"}, {p50, "p50 us"}, {cpu, "cpu us"}, {beam_cpu, "nodes"},
                  {member_cpu, "members"}, {reductions, "reds"}, {messages, "msgs"},
                  {entries, "entries"}, {flushes, "fsyncs"}, {sent, "sent B"}]).

main() ->
    Rows = rows(words("QUORATE_BENCH_ROWS", "")),
    Builds = [["quorate", os:getenv("QUORATE_EBIN")]
              | [string:split(Word, "=") || Word <- words("QUORATE_BENCH_BUILDS", "")]]
        ++ [["peers", os:getenv("QUORATE_EBIN")] || lists:flatmap(fun peers/1, Rows) =/= []],
    Clusters = servers_load:together([fun() -> cluster(I, Name, Ebin) end
                                      || {I, [Name, Ebin]} <- lists:enumerate(Builds)]),
    io:format("~-14s~s~n", ["an operation", [io_lib:format("~9s", [T]) || {_, T} <- ?COLUMNS]]),
    Results = maps:from_list([row(Row, Clusters) || Row <- Rows]),
    [compare(Row, Base, Results) || {Row, Base} <- [{ids_5000, ids_100}, {zipf, zipf_awake}],
                                    is_map_key(Row, Results), is_map_key(Base, Results)],
    [calls_kit:stop(Nodes) || #{nodes := Nodes} <- Clusters].

words(Variable, Default) -> string:lexemes(os:getenv(Variable, Default), " ,").

rows([]) ->
    servers_rows:all();
rows(Names) ->
    [case lists:keyfind(list_to_atom(Name), 1, rows([])) of
         false -> error({unknown_row, Name, [element(1, Row) || Row <- rows([])]});
         Row -> Row
     end || Name <- Names].

%% The nodes, the leader's first, and what they use while idle.
cluster(I, Name, Ebin) ->
    Settings = #{lease_profile => patient, log_level => warn},
    All = calls_kit:cluster(lists:seq(3 * I - 2, 3 * I), Settings, Ebin),
    Leader = calls_kit:leader(All),
    Nodes = [Leader | All -- [Leader]],
    ok = calls_kit:call(Leader, quorate, pause_moves, [3600000]),
    settle(),
    Before = calls_kit:sample(Nodes),
    timer:sleep(max(1000, ms())),
    #{name => Name, kind => quorate, nodes => Nodes,
      idle => calls_kit:minus(calls_kit:sample(Nodes), Before)}.

%% Work that follows the answers, such as the stores' commits, belongs to the measurement.
settle() -> timer:sleep(min(600, ms() div 3)).

peers({_, _, _, Peers}) ->
    Wanted = words("QUORATE_BENCH_PEERS", "floor ra"),
    [Peer || Peer <- Peers, lists:member(atom_to_list(Peer), Wanted)].

row({Name, Title, Work, _} = Row, [Own | _] = Clusters) ->
    Contenders = [C || #{name := Label} = C <- Clusters, Label =/= "peers"]
        ++ [C#{name := atom_to_list(Peer), kind := Peer}
            || #{name := "peers"} = C <- Clusters, Peer <- peers(Row)],
    Rounds = [[prepared(Work, C, fun(Run) -> measure(Run, C) end) || C <- Contenders]
              || _ <- lists:seq(1, rounds())],
    [{_, Ours} | Others] = Results = [{Label, [lists:nth(I, Round) || Round <- Rounds]}
                                      || {I, #{name := Label}} <- lists:enumerate(Contenders)],
    io:format("~n~s: ~s~n", [Name, Title]),
    [io:format("  ~-12s~s~n", [Label, [cell(median(column(Key, Of))) || {Key, _} <- ?COLUMNS]])
     || {Label, Of} <- Results],
    io:format("  ~-16s~s~n", ["messages", spread("", column(messages, Ours))]),
    [io:format("  over ~-11scpu ~s   a second ~s   p50 ~s~n",
               [Label | [ratio(Key, Ours, Theirs) || Key <- [cpu, rate, p50]]])
     || {Label, Theirs} <- Others],
    [prepared(Work, Own, fun(Run) -> profile(filename:join(Dir, Name), Run, Own) end)
     || Dir <- [os:getenv("QUORATE_BENCH_PERF", "")], Dir =/= ""],
    {Name, Results}.

compare(Row, Base, Results) ->
    io:format("~n~s over ~s~n", [Row, Base]),
    [io:format("  ~-16scpu ~s~n", [Label, ratio(cpu, A, B)])
     || {{Label, A}, {_, B}} <- lists:zip(map_get(Row, Results), map_get(Base, Results))].

column(Key, Rounds) -> [maps:get(Key, Round) || Round <- Rounds].

cell(Value) when Value < 30 -> io_lib:format("~9.2f", [float(Value)]);
cell(Value) -> io_lib:format("~9b", [round(Value)]).

ratio(Key, As, Bs) ->
    spread("", [A / max(B, 0.001) || {A, B} <- lists:zip(column(Key, As), column(Key, Bs))]).

prepared(Work, #{kind := Kind, nodes := Nodes}, Use) ->
    {Us, Prepared} = timer:tc(servers_rows, prepare, [Work, Kind, Nodes]),
    Us > 10000 andalso settle(),
    case Prepared of
        {Run, Cleanup} -> Result = Use(Run), Cleanup(), settle(), Result;
        Run -> Use(Run)
    end.

measure(Run, #{kind := Kind, nodes := Nodes, idle := #{us := IdleUs} = Idle}) ->
    Before = calls_kit:sample(Nodes),
    {RunUs, {Count, Times}} = timer:tc(Run),
    settle(),
    #{us := Us} = Used = calls_kit:minus(calls_kit:sample(Nodes), Before),
    Each = maps:map(fun(member_cpu, _) when Kind =/= quorate -> 0;
                       (Key, Value) -> max(0, Value - maps:get(Key, Idle) * Us / IdleUs) / Count
                    end, Used),
    Each#{cpu => maps:get(beam_cpu, Each) + maps:get(member_cpu, Each),
          rate => Count * 1.0e6 / RunUs, p50 => median(Times)}.

%% A further run under perf, which records until its command has read a line.
profile(Path, Run, #{nodes := Nodes}) ->
    ok = filelib:ensure_dir(Path),
    Pids = lists:join(",", [[Pid, ",", calls_kit:member_pid(N)] || #{os_pid := Pid} = N <- Nodes]),
    Script = "perf record -q -N -g -F 2000 -o \"$1.data\" -p $2 -- sh -c 'echo; read line' && "
             "for by in comm comm,dso sym; do perf report -i \"$1.data\" --stdio -q --no-children "
             "-g none --percent-limit 0.1 --sort $by | grep .; echo; done >\"$1.txt\"",
    Port = open_port({spawn_executable, "/bin/sh"},
                     [{args, ["-c", Script, "sh", Path, lists:flatten(Pids)]}, exit_status]),
    receive {Port, Started} -> {data, _} = Started end,
    Run(),
    port_command(Port, "\n"),
    receive {Port, {exit_status, Status}} -> 0 = Status end,
    io:format("  profile: ~ts.txt~n", [Path]).
