%% SPDX-License-Identifier: Apache-2.0
%% The second part of the soak test. In each round, servers are created, written by concurrent
%% callers, put to sleep, evicted, woken and deleted. Each count must be exact, and neither the
%% members nor the workers may grow after a warm-up.
-module(soak_servers).

-export([run/1]).

-define(KEYS, 512).
-define(WRITES, 20).
-define(ROUNDS, 64).
-define(GROWTH_MAX_KIB, 4096).
%% Half of the rounds are the warm-up: even with small buffers, members grow for about 30 rounds.
-define(ARGS, ["--sleeping-max", "0", "--snapshot-log-size", "1MiB",
               "--trace-buffer-size", "1MiB"]).

-spec run(map()) -> 0 | 1.
run(Context) ->
    Names = ["s1", "s2", "s3"],
    [Member | _] = Members = quorate_ct:members(Context, Names, ?ARGS),
    Workers = [quorate_ct:worker(Context, Name, Members, #{}) || Name <- ["v", "w"]],
    _ = [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- Workers],
    %% A server that stops while it is being moved starts again.
    ok = quorate_ct:call(hd(Workers), quorate, pause_moves, [3600000]),
    Samples = [begin
                   lifecycle(Workers),
                   [heap_kib(quorate_ct:os_pid(Context, Name)) || Name <- Names]
                       ++ [quorate_ct:on(Worker, fun node_kib/0) || Worker <- Workers]
               end || _ <- lists:seq(1, ?ROUNDS)],
    [Warm, Last] = [least(Quarter, Samples) || Quarter <- [3, 4]],
    io:format("soak: ~b writes to servers; members and workers have ~w KiB, then ~w KiB~n",
              [?ROUNDS * ?KEYS * (?WRITES + 1), Warm, Last]),
    case lists:max(lists:zipwith(fun erlang:'-'/2, Last, Warm)) =< ?GROWTH_MAX_KIB of
        true -> io:format("soak: servers passed~n"), 0;
        false -> io:format("soak: FAILED, a member or a worker grows~n"), 1
    end.

lifecycle([First, Second]) ->
    each(First, fun(Server) ->
        _ = [{ok, Count} = call(Server, add) || Count <- lists:seq(1, ?WRITES)],
        {ok, _} = call(Server, sleep)
    end),
    true = quorate_ct:await(evicted, fun() ->
        maps:get(sandboxes_evicted, quorate_ct:call(First, quorate, status, [])) =:= ?KEYS
    end),
    each(Second, fun(Server) ->
        {ok, ?WRITES + 1} = call(Server, add),
        ok = quorate_server:delete(Server)
    end).

call(Server, Request) -> quorate_server:call(Server, Request, 30000).

each(Worker, Fun) ->
    Jobs = [fun() -> Fun({servers_counter, Key}) end || Key <- lists:seq(1, ?KEYS)],
    _ = quorate_ct:call(Worker, servers_load, together, [Jobs], 120000),
    ok.

%% Of each member and worker, in one quarter of the rounds.
least(Quarter, Samples) ->
    [First | Rest] = lists:sublist(Samples, (Quarter - 1) * ?ROUNDS div 4 + 1, ?ROUNDS div 4),
    lists:foldl(fun(Sample, Least) -> lists:zipwith(fun min/2, Sample, Least) end, First, Rest).

heap_kib(OsPid) ->
    {ok, Text} = file:read_file(io_lib:format("/proc/~b/status", [OsPid])),
    {match, [Kib]} = re:run(Text, "RssAnon:\\s+(\\d+)", [{capture, all_but_first, list}]),
    list_to_integer(Kib).

node_kib() ->
    lists:foreach(fun garbage_collect/1, processes()),
    erlang:memory(total) div 1024.
