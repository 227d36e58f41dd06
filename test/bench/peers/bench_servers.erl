%% SPDX-License-Identifier: Apache-2.0
%% Servers: shared writes, many keys, and reads. Each write counts, and saves the count with 256
%% bytes. The other contenders are the same gen_server with another way to save. They have a fixed
%% node for each key, and so pay nothing for ownership.
-module(bench_servers).

-export([start/1, one_key/0, many_keys/0, reads/1]).
%% Run on the nodes.
-export([start_plain/2, start_link/1, writer/1, time_reads/0]).
%% Of both quorate_server and gen_server.
-export([init/1, handle_call/3]).

-define(KEYS, 1000).
-define(BYTES, 256).
-define(CALL_MS, 60000).
-define(READS, 20).
-define(PARTS, 2000).

%% The server `one' and the sandbox `by-hand' run on the first node.
-spec start([node()]) -> ok.
start([First | _] = Nodes) ->
    {ok, _} = erpc:call(First, quorate, create_sandbox, [<<"by-hand">>, {?MODULE, start_link, []}]),
    Create = fun(Key) -> {ok, _} = quorate_server:call({?MODULE, Key}, add, ?CALL_MS) end,
    Read = fun(Key) -> {ok, _} = quorate_server:call({?MODULE, Key}, get, ?CALL_MS) end,
    _ = erpc:call(First, lists, map, [Create, [<<"one">> | lists:seq(1, ?KEYS)]], infinity),
    [begin
         {ok, _} = erpc:call(First, quorate, move_sandbox, [Id, First]),
         ok = erpc:call(First, quorate, pin, [Id])
     end || Id <- [<<"by-hand">>, <<"bench_servers/one">>]],
    [begin
         Pids = [erpc:call(lists:nth(1 + Key rem length(Nodes), Nodes), ?MODULE, start_plain,
                           [Store, Key]) || Key <- lists:seq(1, ?KEYS)],
         [ok = erpc:call(Node, persistent_term, put, [{?MODULE, Store}, list_to_tuple(Pids)])
          || Node <- Nodes]
     end || Store <- [ra, mnesia, mnesia_fsync]],
    %% The other contenders know their pids by now, so each node gets its routes.
    [erpc:call(Node, lists, foreach, [Read, lists:seq(1, ?KEYS)], infinity) || Node <- Nodes],
    ok.

%% The contenders, as bench_server:load/3 takes them.
-spec one_key() -> [{atom(), term()}].
one_key() -> [{Name, {apply, ?MODULE, writer, {one, Name}}} || Name <- [quorate, by_hand]].

-spec many_keys() -> [{atom(), term()}].
many_keys() ->
    [{Name, {apply, ?MODULE, writer, {many, Name}}} || Name <- [quorate, ra, mnesia, mnesia_fsync]].

-spec writer({one | many, atom()}) -> fun(() -> term()).
writer({one, quorate}) ->
    fun() -> {ok, _} = quorate_server:call({?MODULE, <<"one">>}, add, ?CALL_MS) end;
writer({one, by_hand}) ->
    fun() -> {ok, _} = quorate:call(<<"by-hand">>, add, ?CALL_MS) end;
writer({many, quorate}) ->
    fun() -> {ok, _} = quorate_server:call({?MODULE, rand:uniform(?KEYS)}, add, ?CALL_MS) end;
writer({many, Store}) ->
    Pids = persistent_term:get({?MODULE, Store}),
    fun() -> gen_server:call(element(rand:uniform(?KEYS), Pids), add, ?CALL_MS) end.

-spec reads(node()) -> ok.
reads(Node) ->
    Rounds = [erpc:call(Node, ?MODULE, time_reads, [], infinity)
              || _ <- lists:seq(1, quorate_bench:rounds())],
    io:format("~n~-44s us~n", ["a read, 1 caller, same node"]),
    [io:format("  ~-42s ~s~n", [Label, quorate_bench:spread("", Figures)])
     || {Label, Figures} <- [{"quorate_server:call", [Server || {Server, _} <- Rounds]},
                             {"gen_server:call by pid", [Plain || {_, Plain} <- Rounds]},
                             {"ratio", [Server / Plain || {Server, Plain} <- Rounds]}]],
    ok.

%% In turn, in small parts, so that a change of the machine's speed affects both.
-spec time_reads() -> {float(), float()}.
time_reads() ->
    Pid = start_plain(none, 0),
    Server = fun() -> {ok, _} = quorate_server:call({?MODULE, <<"one">>}, get) end,
    Plain = fun() -> gen_server:call(Pid, get) end,
    {Servers, Plains} = lists:unzip([{each(Server), each(Plain)} || _ <- lists:seq(1, ?PARTS)]),
    ok = gen_server:stop(Pid),
    {quorate_bench:median(Servers), quorate_bench:median(Plains)}.

each(Call) ->
    Since = erlang:monotonic_time(nanosecond),
    ok = repeat(Call, ?READS),
    (erlang:monotonic_time(nanosecond) - Since) / 1000 / ?READS.

repeat(_, 0) -> ok;
repeat(Call, Count) -> _ = Call(), repeat(Call, Count - 1).

-spec start_plain(atom(), integer()) -> pid().
start_plain(Store, Key) ->
    {ok, Pid} = gen_server:start(?MODULE, {Store, Key}, []),
    Pid.

-spec start_link(quorate:context()) -> gen_server:start_ret().
start_link(_) -> gen_server:start_link(?MODULE, {by_hand, 0}, []).

init({ra, Key}) ->
    {ok, _, Leader} = ra:members({bench_ra, node()}),
    init({{ra, Leader}, Key});
init({Store, Key}) -> {ok, {Store, Key, {0, rand:bytes(?BYTES)}}};
init(Key) -> init({none, Key}).

handle_call(get, _, {_, _, {Count, _}} = State) ->
    {reply, Count, State};
handle_call(add, _, {Store, Key, {Count, Bytes}}) ->
    ok = save(Store, {Store, Key}, {Count + 1, Bytes}),
    {reply, Count + 1, {Store, Key, {Count + 1, Bytes}}}.

save(none, _, _) ->
    ok;
save(by_hand, _, Value) ->
    {ok, _} = quorate:replicate_state(Value, #{timeout => ?CALL_MS}),
    ok;
save({ra, Leader}, {_, Key}, Value) ->
    {ok, ok, _} = ra:process_command(Leader, {store, Key, Value}, ?CALL_MS),
    ok;
%% On three nodes, but on no disk yet.
save(mnesia, Key, Value) ->
    {atomic, ok} = mnesia:sync_transaction(fun() -> mnesia:write({states, Key, Value}) end),
    ok;
%% On the disks of a majority, as with Quorate and ra.
save(mnesia_fsync, Key, Value) ->
    ok = save(mnesia, Key, Value),
    [Other | _] = mnesia:system_info(running_db_nodes) -- [node()],
    [{ok, ok}, {ok, ok}] = erpc:multicall([node(), Other], mnesia, sync_log, []),
    ok.
