%% SPDX-License-Identifier: Apache-2.0
%% The rows of servers_bench. Rows with a count of operations scale it with QUORATE_BENCH_MS.
-module(servers_rows).
-export([all/0, prepare/3]).
-import(servers_load, [run/4, everywhere/2]).
-import(quorate_bench, [ms/0]).

-define(KEYS, 1000).
-define(SAVERS, 24).
-define(ZIPF_RATE, 600).
-define(CALL_MS, 60000).

%% {Name, title, work, contenders beside Quorate}
all() ->
    [{read_64, "read, 1,000 keys, 64 callers", {hot, get, 64}, [floor]},
     {write_1, "write, 1,000 keys, 1 caller", {hot, add, 1}, [floor]},
     {write_64, "write, 1,000 keys, 64 callers", {hot, add, 64}, [floor]},
     {write_512, "write, 1,000 keys, 512 callers", {hot, add, 512}, [floor, ra]},
     {ids_100, "write with 100 kept request ids, 1 caller", {ids, 100}, []},
     {ids_5000, "write with 5,000 kept request ids, 1 caller", {ids, 5000}, []},
     {big, "change of one entry of a 1 MB map, 1 caller", {map, 1000000}, []},
     {create, "new key and write, 64 callers", create, []},
     {wake, "wake and write, 64 callers", {wake, 64}, []},
     {wake_1, "wake and write, 1 caller", {wake, 1}, []},
     {sleep, "going to sleep, 512 at a time", sleep, []},
     {zipf_awake, "600 writes a second by Zipf's law, all keys awake", {zipf, awake}, []},
     {zipf, "the same, keys asleep after a fifth of the run", {zipf, sleeping}, []},
     {state_4k, "replicate_state of 4 KiB, 24 callers", {state, 4096}, [ra]},
     {state_64k, "replicate_state of 64 KiB, 24 callers", {state, 65536}, [ra]}].

%% Prepares one measurement. Returns the function to measure, or that and its cleanup.
prepare({hot, Request, Callers}, Kind, Nodes) ->
    Call = once({hot, Kind, Nodes}, fun() -> start_hot(Kind, Nodes) end),
    fun() -> run(Nodes, Callers, {ms, ms()}, fun(_) -> Call(rand:uniform(?KEYS), Request) end) end;
prepare({ids, Kept}, quorate, Nodes) ->
    Prefix = unique(),
    Each = min(2 * Kept - 2, ms() div 2),
    Keys = ms() div 2 div Each,
    Add = fun(I) -> ask(key(Prefix, 1 + I rem Keys), add, #{request_id => true}) end,
    [place(Nodes, key(Prefix, I)) || I <- lists:seq(1, Keys)],
    run(Nodes, 64, Keys * (Kept - Each div 2), Add),
    {fun() -> run(Nodes, 1, Keys * Each, Add) end, fun() -> sleep(Nodes, Prefix, Keys) end};
prepare({map, Bytes}, quorate, Nodes) ->
    once({map, Nodes}, fun() ->
        place(Nodes, <<"map">>),
        run(Nodes, 1, 1, fun(_) -> ask(<<"map">>, {grow, Bytes}) end)
    end),
    fun() -> run(Nodes, 1, {ms, ms()}, fun(_) -> ask(<<"map">>, add) end) end;
prepare(create, quorate, Nodes) ->
    Prefix = unique(),
    {fun() -> write(Nodes, 64, Prefix, ms()) end, fun() -> sleep(Nodes, Prefix, ms()) end};
prepare({wake, Callers}, quorate, Nodes) ->
    once({cold, Nodes}, fun() -> write(Nodes, 64, "cold", ms()), sleep(Nodes, "cold", ms()) end),
    Count = min(ms(), Callers * ms() div 10),
    {fun() -> write(Nodes, Callers, "cold", Count) end, fun() -> sleep(Nodes, "cold", Count) end};
prepare(sleep, quorate, Nodes) ->
    write(Nodes, 64, "cold", ms()),
    fun() -> sleep(Nodes, "cold", ms()) end;
prepare({zipf, awake}, quorate, Nodes) ->
    write(Nodes, 64, "zipf", zipf_keys()),
    {fun() -> zipf(Nodes, fun(I) -> ask(key("zipf", I), add) end) end,
     fun() -> sleep(Nodes, "zipf", zipf_keys()) end};
prepare({zipf, sleeping}, quorate, Nodes) ->
    Add = fun(I) -> {ok, _} = quorate_server:call({servers_sleeper, I}, add, ?CALL_MS) end,
    once({zipf, Nodes}, fun() ->
        Ms = max(100, ms()),
        everywhere(Nodes, fun() -> persistent_term:put(servers_sleeper, Ms) end),
        until_asleep(Nodes, fun() -> run(Nodes, 64, zipf_keys(), Add) end)
    end),
    fun() -> until_asleep(Nodes, fun() -> zipf(Nodes, Add) end) end;
prepare({state, Bytes}, Kind, Nodes) ->
    Save = once({state, Kind, Nodes}, fun() -> start_savers(Kind, Nodes) end),
    Values = list_to_tuple([rand:bytes(Bytes) || _ <- lists:seq(1, 4)]),
    Op = fun(Caller) -> Save(Caller, next_value(Values)) end,
    fun() -> run(Nodes, ?SAVERS, {ms, ms()}, Op) end.

%% Each node calls each key several times, so that it has all routes.
start_hot(quorate, Nodes) ->
    run(Nodes, 64, ?KEYS, fun(I) -> ask(I, add) end),
    Read = fun(I) -> [ask(I, get) || _ <- lists:seq(1, 4)] end,
    everywhere(Nodes, fun() -> servers_load:callers(16, {1, 1}, ?KEYS, Read) end),
    fun ask/2;
start_hot(floor, Nodes) ->
    everywhere(Nodes, fun() -> servers_floor:start(names(Nodes), ?KEYS, dir()) end),
    fun servers_floor:call/2;
start_hot(ra, Nodes) ->
    start_ra(Nodes),
    Pids = [calls_kit:call(lists:nth(1 + Key rem length(Nodes), Nodes), bench_servers, start_plain,
                           [ra, Key]) || Key <- lists:seq(1, ?KEYS)],
    everywhere(Nodes, fun() -> persistent_term:put(?MODULE, list_to_tuple(Pids)) end),
    fun(Key, Request) ->
        gen_server:call(element(Key, persistent_term:get(?MODULE)), Request, ?CALL_MS)
    end.

%% Each caller saves the state of a sandbox of its own, wherever that runs.
start_savers(quorate, [First | _]) ->
    Create = fun(Id) ->
        {ok, #{epoch := Epoch}} =
            calls_kit:call(First, quorate, create_sandbox, [Id, calls_box:spec()]),
        {Id, Epoch}
    end,
    Sandboxes = list_to_tuple([Create(key("saver", I)) || I <- lists:seq(1, ?SAVERS)]),
    fun(Caller, Value) ->
        {Id, Epoch} = element(Caller, Sandboxes),
        {ok, _} = quorate:replicate_state(Id, Epoch, Value)
    end;
start_savers(ra, [#{node := Leader} | _] = Nodes) ->
    start_ra(Nodes),
    fun(Caller, Value) ->
        {ok, ok, _} = ra:process_command({bench_ra, Leader}, {store, Caller, Value}, ?CALL_MS)
    end.

%% Each value of a caller differs from the one before.
next_value(Values) ->
    Index = case get(value) of undefined -> 1; Last -> 1 + Last rem tuple_size(Values) end,
    put(value, Index),
    element(Index, Values).

start_ra(Nodes) ->
    once(ra, fun() -> ok = calls_kit:call(hd(Nodes), bench_ra, start, [names(Nodes), dir()]) end).

%% A row with few keys would depend on their nodes. They run on the follower without the caller.
place([_, #{node := Node}, _] = Nodes, Key) ->
    run(Nodes, 1, 1, fun(_) ->
        ask(Key, add),
        {ok, _} = quorate:move_sandbox(<<"servers_counter/", Key/binary>>, Node),
        ask(Key, add)
    end).

write(Nodes, Callers, Prefix, Count) ->
    run(Nodes, Callers, Count, fun(I) -> ask(key(Prefix, I), add) end).

zipf_keys() -> 3 * ms().

%% As many calls as there are keys, of which key K gets about the share 1/K. The rate is fixed,
%% since it decides how many calls find their key asleep.
zipf(Nodes, Op) ->
    Keys = zipf_keys(),
    Start = os:system_time(millisecond) + 100,
    run(Nodes, 64, Keys, fun(I) ->
        timer:sleep(max(0, Start + I * 1000 div ?ZIPF_RATE - os:system_time(millisecond))),
        Op(trunc(math:pow(Keys + 1, erlang:phash2({zipf, I}, 1 bsl 24) / (1 bsl 24))))
    end).

%% Returns when the keys that `Fun' has started are asleep.
until_asleep([Leader | _], Fun) ->
    Awake = fun() ->
        #{sandboxes := All, sandboxes_sleeping := Sleeping} = calls_kit:metrics(Leader),
        All - Sleeping
    end,
    Before = Awake(),
    Done = Fun(),
    ok = calls_kit:until(fun() -> Awake() =< Before end, ?CALL_MS),
    Done.

%% Returns when the leader has recorded it.
sleep([Leader | _] = Nodes, Prefix, Count) ->
    Sleeping = fun() -> maps:get(sandboxes_sleeping, calls_kit:metrics(Leader)) end,
    Before = Sleeping(),
    Done = run(Nodes, 512, Count, fun(I) -> sleep(key(Prefix, I)) end),
    ok = calls_kit:until(fun() -> Sleeping() >= Before + Count end, ?CALL_MS),
    Done.

%% Older releases can lose the request to sleep.
sleep(Key) ->
    Ref = monitor(process, ask(Key, sleep)),
    receive {'DOWN', Ref, _, _, _} -> ok after 10000 -> sleep(Key) end.

ask(Key, Request) -> ask(Key, Request, #{}).

ask(Key, Request, Options) ->
    {ok, Reply} =
        quorate_server:call({servers_counter, Key}, Request, Options#{timeout => ?CALL_MS}),
    Reply.

once(Key, Fun) ->
    get(Key) =:= undefined andalso put(Key, Fun()),
    get(Key).

key(Prefix, I) -> calls_box:id(Prefix, I).
unique() -> integer_to_list(erlang:unique_integer([positive])).
names(Nodes) -> [Node || #{node := Node} <- Nodes].
dir() -> os:getenv("BENCH_DIR").
