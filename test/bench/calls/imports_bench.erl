%% SPDX-License-Identifier: Apache-2.0
%% Counts what a member does for each key of a restore, and a standby for each key of its copy. The
%% disk is slow at first (slow_start.c). The limits are several times the usual counts, which
%% vary with the size of the batches.
-module(imports_bench).
-export([main/0]).

-define(KEYS, 20000).
-define(SLEEPING_MAX, 1000).
%% For 1,000 keys.
-define(LIMITS, #{waits => 10, flushes => 50, written_kb => 12000}).

main() ->
    true = os:putenv("LD_PRELOAD", keys_cluster:path(["slow_start.so"])),
    true = os:putenv("QUORATE_SLEEPING_MAX", integer_to_list(?SLEEPING_MAX)),
    #{nodes := [Voter]} = Cluster = keys_cluster:new(1, 1, members),
    ok = keys_cluster:fill(Cluster, ?KEYS),
    await(Voter, sandboxes_evicted, ?KEYS - 3 * ?SLEEPING_MAX),
    OfImport = excess("import", Voter),
    Standby = keys_cluster:node(2, Cluster),
    calls_kit:connect(Standby, Voter),
    await(Standby, standby_ready, 1),
    OfCopy = excess("copy", Standby),
    calls_kit:stop([Voter, Standby]),
    {too_expensive, []} = {too_expensive, OfImport ++ OfCopy}.

await(Node, Metric, Least) ->
    ok = calls_kit:until(fun() -> map_get(Metric, calls_kit:metrics(Node)) >= Least end, 120000).

excess(Title, Node) ->
    Counts = [{Name, 1000 * Count / ?KEYS, map_get(Name, ?LIMITS)}
              || {Name, Count} <- counts(Node)],
    [io:format("~-7s ~-11s ~9.1f for 1,000 keys, at most ~b~n", [Title, Name, Count, Limit])
     || {Name, Count, Limit} <- Counts],
    [{Title, Name} || {Name, Count, Limit} <- Counts, Count > Limit].

counts(Node) ->
    {ok, Waits} = file:read_file(filename:join(calls_kit:dir(Node), "entries.mdb.waits")),
    {ok, Io} = file:read_file(["/proc/", calls_kit:member_pid(Node), "/io"]),
    {match, [Written]} = re:run(Io, "wchar: (\\d+)", [{capture, [1], binary}]),
    [{waits, byte_size(Waits)}, {flushes, map_get(flushes, calls_kit:sample([Node]))},
     {written_kb, binary_to_integer(Written) / 1000}].
