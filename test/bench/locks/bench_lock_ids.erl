%% SPDX-License-Identifier: Apache-2.0
%% The part `ids' of the group `locks': with_lock on IDS distinct ids must leave nothing behind.
-module(bench_lock_ids).

-export([measure/2, run/2]).

-define(CALLERS, 64).
-define(STEPS, 10).
-define(SAMPLE_MS, 10).
-define(WAIT_MS, 120000).

-spec measure(map(), pos_integer()) -> ok.
measure(#{work := Work} = Context, Ids) ->
    [{Member, OsPid} | _] = Members = start_members(Context),
    Node = start_library(Context, [Name || {Name, _} <- Members]),
    Dir = filename:join(Work, "idsq1"),
    Each = Ids div (?STEPS * ?CALLERS) + 1,
    io:format("~nwith_lock on distinct ids; one member, with a log of 1 MiB~n"
              "  ids        a second  records  state files, bytes  least heap, bytes~n"),
    lists:foreach(fun(Step) ->
        Request = erpc:send_request(Node, timer, tc, [?MODULE, run, [Step, Each]]),
        {Us, Heap} = least_heap(Request, Dir, lists:concat([Work, "/heap.", OsPid]), none),
        Records = erpc:call(Member, quorum_manager, locks, [#{consistency => linearizable}]),
        Files = filelib:wildcard(filename:join(Dir, "{state,entries}.*")),
        io:format("  ~-10b ~8b ~8b ~19b ~18w~n",
                  [Step * Each * ?CALLERS, Each * ?CALLERS * 1000000 div Us, length(Records),
                   lists:sum(lists:map(fun filelib:file_size/1, Files)), Heap])
    end, lists:seq(1, ?STEPS)),
    test_cluster:signal_all("KILL", [Pid || {_, Pid} <- Members]).

%% The heap is least right after a snapshot. Samples before the first snapshot don't count.
least_heap(Request, Dir, HeapFile, Least) ->
    case erpc:wait_response(Request, ?SAMPLE_MS) of
        {response, {Us, ok}} ->
            {Us, Least};
        no_response when Least =:= none ->
            Samples = [heap_bytes(HeapFile) || _ <- filelib:wildcard("*.snap", Dir)],
            least_heap(Request, Dir, HeapFile, lists:min([none | Samples]));
        no_response ->
            least_heap(Request, Dir, HeapFile, min(Least, heap_bytes(HeapFile)))
    end.

heap_bytes(File) ->
    {ok, <<Small:64/signed-native, Large:64/signed-native>>} = file:read_file(File),
    Small + Large.

%% On the node with the library.
-spec run(pos_integer(), pos_integer()) -> ok.
run(Step, Each) ->
    Callers = [spawn_monitor(fun() ->
                   lists:foreach(fun(N) ->
                       Id = iolist_to_binary(io_lib:format("~b/~b/~b", [Step, Caller, N])),
                       {ok, N} = quorate:with_lock(Id, fun() -> N end)
                   end, lists:seq(1, Each))
               end) || Caller <- lists:seq(1, ?CALLERS)],
    lists:foreach(fun({_, Monitor}) ->
        receive {'DOWN', Monitor, _, _, Reason} -> normal = Reason end
    end, Callers).

%% test/chaos/soak/heap.c counts their live heap.
start_members(#{work := Work} = Context) ->
    true = os:putenv("SOAK_HEAP", filename:join(Work, "heap")),
    true = os:putenv("LD_PRELOAD", filename:join(Work, "heap.so")),
    Small = Context#{member_arguments => ["--snapshot-log-size", "1MiB"]},
    Members = bench_lock_quorate:start(Small, "ids"),
    true = os:unsetenv("LD_PRELOAD"),
    Members.

start_library(Context, Members) ->
    {Node, _} = test_cluster:start_erl(Context, "library", ["+sbwt", "none"], "ok."),
    true = test_cluster:await(Node, fun() -> net_adm:ping(Node) =:= pong end, ?WAIT_MS),
    ok = erpc:call(Node, application, set_env, [quorate, member, {existing, Members}]),
    {ok, _} = erpc:call(Node, application, ensure_all_started, [quorate]),
    Node.
