%% SPDX-License-Identifier: Apache-2.0
%% What subscriptions, messages and streams cost: `make bench QUORATE_BENCH_ONLY=live'. This module
%% is also the server. The variables begin with QUORATE_BENCH_:
%%
%%   BEFORE       a built checkout to compare the CPU time of a write with
%%   PARTS        some of write,subscribers,tokens,views,messages,stream
%%   ROUNDS 61, WRITES 2000 (in a round), SUBSCRIBERS 1000, CHANGES 1000, ACCOUNTS 1000,
%%   MESSAGES 30000, SLEEPERS 100000
-module(quorate_live).
-behaviour(quorate_server).

-export([main/1, init/1, handle_call/3, handle_cast/2, handle_async/3, answer/1]).

-import(test_release, [each/3]).

-define(WAIT_MS, 120000).
-define(CALLERS, 64).
%% Longer than a server delays the removal of finished work.
-define(QUIET_MS, 6000).

init(_) -> {ok, 0}.

handle_call(add, _, Count) -> {reply, ok, Count + 1};
handle_call(get, _, Count) -> {reply, Count, Count};
handle_call(sleep, _, Count) -> {stop, normal, ok, Count + 1};
handle_call({ask, Pid}, _, Count) -> {reply, ok, Count, [{job, answer, {?MODULE, answer, [Pid]}}]};
handle_call({texts, Texts}, _, _) -> {reply, ok, Texts};
handle_call({append, Text}, _, Texts) -> {reply, ok, Texts ++ [Text]};
handle_call({pay, To}, _, Count) -> {reply, ok, Count - 1, [{send, {?MODULE, To}, credit}]}.

handle_cast(credit, Count) -> {noreply, Count + 1}.

handle_async(answer, {ok, ok}, Count) -> {noreply, Count + 1}.

answer(Pid) ->
    lists:foreach(fun(N) ->
                          ok = quorate_server:publish(N, #{keep => true}),
                          _ = N =:= 96 andalso erlang:send(Pid, middle),
                          timer:sleep(10)
                  end, lists:seq(1, 200)).

-spec main([string()]) -> no_return().
main([Program, Ebin, Work, Cookie]) ->
    Context = #{program => Program, ebin => Ebin, work => Work, cookie => Cookie},
    Parts = string:lexemes(os:getenv("QUORATE_BENCH_PARTS",
                                     "write,subscribers,tokens,views,messages,stream"), ","),
    test_cluster:main(Work, fun() ->
        io:format("| servers | result |~n|---|---|~n"),
        _ = [part(Part, Context) || Part <- Parts],
        0
    end).

part("write", Context) ->
    case os:getenv("QUORATE_BENCH_BEFORE", "") of
        "" -> row("CPU of a write", "not compared: set QUORATE_BENCH_BEFORE", []);
        Top -> write(Context#{member_arguments => ["--busy-poll-us", "0"]}, Top)
    end;
part(Part, Context) ->
    Measure = map_get(Part, #{"subscribers" => fun subscribers/1, "messages" => fun messages/1,
                              "tokens" => fun tokens/1, "views" => fun views/1,
                              "stream" => fun stream/1}),
    {Workers, _} = Cluster = start(Context, Part, 3),
    Nodes = [Node || {Node, _} <- Workers],
    erpc:call(hd(Nodes), fun() -> Measure(Nodes) end),
    stop(Cluster).

start(Context, Name, Count) ->
    Members = test_cluster:start_members(Context, [Name ++ [$q, N] || N <- "123"]),
    Nodes = [Node || {Node, _} <- Members],
    Workers = [test_cluster:start_erl(
                 Context, Name ++ [$w, $0 + N],
                 ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none", "-quorate", "member",
                  io_lib:format("~0p", [{existing, lists:uniq([lists:nth(N, Nodes) | Nodes])}])],
                 "{ok, _} = application:ensure_all_started(quorate).") || N <- lists:seq(1, Count)],
    Ask = fun(Function, Args) -> rpc:call(element(1, hd(Workers)), quorate, Function, Args) end,
    await("the workers", fun() ->
        length([up || [_ | _] = Rows <- [Ask(workers, [])], #{serves := all} <- Rows]) =:= Count
            andalso Ask(pause_moves, [3600000]) =:= ok
    end),
    {Workers, Members}.

stop({Workers, Members}) ->
    test_cluster:signal_all("KILL", [OsPid || {_, OsPid} <- Workers ++ Members]).

%% Both clusters work in turn, with the leader beside the worker.
write(Context, Top) ->
    Earlier = Context#{program := filename:join(Top, "priv/quorate"),
                       ebin := filename:join(Top, "_build/prod/lib/quorate/ebin")},
    [Now, Before] = Clusters = [start(Context, "now", 1), start(Earlier, "before", 1)],
    _ = [await("the leader", fun() ->
             rpc:call(First, quorum_manager, transfer_leadership, [First]) =:= {ok, First}
         end) || {_, [{First, _} | _]} <- Clusters],
    [_WarmUp | Rounds] = [case Round rem 2 of
                              0 -> [cpu(Cluster) || Cluster <- [Now, Before]];
                              1 -> lists:reverse([cpu(Cluster) || Cluster <- [Before, Now]])
                          end || Round <- lists:seq(0, size_of("ROUNDS", 61))],
    _ = [row("CPU of a write over the other checkout, " ++ Whose, "~.3f [~.3f..~.3f]",
             [median(Ratios), lists:min(Ratios), lists:max(Ratios)])
         || {N, Whose} <- [{1, "worker"}, {2, "worker and members"}],
            Ratios <- [[element(N, A) / element(N, B) || [A, B] <- Rounds]]],
    lists:foreach(fun stop/1, Clusters).

cpu({[{Node, _}] = Workers, Members}) ->
    Read = fun() -> [cpu_ns(OsPid) || {_, OsPid} <- Workers ++ Members] end,
    Before = Read(),
    erpc:call(Node, fun() ->
        Count = size_of("WRITES", 2000) div 16,
        each(fun(Key) -> times(Count, fun() -> call(Key, add) end) end, lists:seq(1, 16), 16)
    end),
    Used = lists:zipwith(fun erlang:'-'/2, Read(), Before),
    {hd(Used), lists:sum(Used)}.

cpu_ns(OsPid) ->
    lists:sum([element(1, string:to_integer(Text))
               || File <- filelib:wildcard(lists:concat(["/proc/", OsPid, "/task/*/schedstat"])),
                  {ok, Text} <- [file:read_file(File)]]).

%% The following run on the first worker.

subscribers([_, Other, _] = Nodes) ->
    _ = [begin call(Key, add), {ok, _} = quorate:move_sandbox(id(Key), node()) end
         || Key <- [1, 2, 3]],
    Changes = size_of("CHANGES", 1000),
    Self = self(),
    Listener = subscriber(Other, 2, fun() -> Self ! {arrived, now_ns()} end),
    Delay = fun(Key, Send) ->
        call(Key, add),
        Replied = now_ns(),
        Send(),
        receive {arrived, At} -> (At - Replied) / 1000 end
    end,
    {Notices, Plain} = lists:unzip([{Delay(2, fun() -> ok end), Delay(3, fun() -> Listener ! 1 end)}
                                    || _ <- lists:seq(1, Changes)]),
    row("delay from the reply to a remote subscriber, over a plain message",
        "~.2f (medians ~.1f and ~.1f us)",
        [median(Notices) / median(Plain), median(Notices), median(Plain)]),
    Sent = fun() ->
        Before = packets(Nodes),
        times(Changes, fun() -> call(1, add) end),
        (packets(Nodes) - Before) / Changes
    end,
    Without = Sent(),
    Count = size_of("SUBSCRIBERS", 1000),
    _ = [subscriber(lists:nth(1 + N rem 3, Nodes), 1, fun() -> ok end) || N <- lists:seq(1, Count)],
    With = Sent(),
    row("messages between workers for a change",
        "~.2f with ~b subscribers on three nodes, ~.2f without", [With, Count, Without]).

subscriber(Node, Key, Notify) ->
    Self = self(),
    Listen = fun Listen() -> receive _ -> Notify(), Listen() end end,
    Pid = spawn(Node, fun() ->
        Self ! {self(), quorate_server:subscribe({?MODULE, Key}, ?WAIT_MS)},
        Listen()
    end),
    receive {Pid, Result} -> {ok, _} = Result, Pid end.

packets(Nodes) ->
    lists:sum([Count || From <- Nodes, To <- Nodes -- [From],
                        {ok, Count} <- [erpc:call(From, net_kernel, node_info, [To, out])]]).

tokens(Nodes) ->
    call(1, {ask, self()}),
    receive middle -> ok end,
    Page = fun() ->
        {ok, _} = quorate_server:subscribe({?MODULE, 1}, #{replay => true, timeout => ?WAIT_MS}),
        page([])
    end,
    Pages = [Tokens || {ok, Tokens} <- erpc:multicall(Nodes, Page, ?WAIT_MS)],
    row("tokens of 200 that a page gets if it joins in the middle", "~w on the three nodes, ~s",
        [[length(Tokens) || Tokens <- Pages],
         case lists:usort(Pages) =:= [lists:seq(1, 200)] of
             true -> "in order";
             false -> "WRONG"
         end]).

page(Tokens) ->
    receive
        {quorate_server, _, {kept, answer, More}} -> page(Tokens ++ More);
        {quorate_server, _, {ended, answer}} -> Tokens
    end.

views(Nodes) ->
    _ = [call(Key, {texts, [rand:bytes(1000) || _ <- lists:seq(1, 1000)]}) || Key <- [1, 2]],
    {_, _, Without} = appends(2, 0, Nodes),
    Self = self(),
    _ = [subscriber(Node, 1, fun() -> Self ! changed end) || Node <- Nodes],
    timer:sleep(1000), % a new relay reads the state a second time, after its registration
    {First, Workers, All} = appends(1, length(Nodes), Nodes),
    row("bytes for adding 1 KB to a view of 1 MB, with a subscriber on each of three nodes",
        "~b between workers (the first change ~b); ~b with all their traffic to and from members, "
        "which is ~b without subscribers", [Workers, First, All, Without]).

%% The changes last for longer than the pause between a relay's checks, whose reads count too.
appends(Key, Subscribers, Nodes) ->
    Append = fun() ->
        call(Key, {append, rand:bytes(1000)}),
        times(Subscribers, fun() -> receive changed -> ok end end)
    end,
    Count = 1 + size_of("CHANGES", 1000) div 25,
    {Workers, Members} = bytes(Nodes),
    Append(),
    {First, _} = bytes(Nodes),
    times(Count - 1, fun() -> timer:sleep(300), Append() end),
    {AllWorkers, AllMembers} = bytes(Nodes),
    {First - Workers, (AllWorkers - Workers) div Count,
     (AllWorkers + AllMembers - Workers - Members) div Count}.

bytes(Nodes) ->
    Own = fun() ->
        [{lists:member(Peer, Nodes), count(Port, send_oct), count(Port, recv_oct)}
         || {Peer, Port} <- erlang:system_info(dist_ctrl)]
    end,
    All = lists:append([erpc:call(Node, Own) || Node <- Nodes]),
    {lists:sum([Sent || {true, Sent, _} <- All]),
     lists:sum([Sent + Received || {false, Sent, Received} <- All])}.

count(Port, Key) ->
    {ok, [{Key, Count}]} = inet:getstat(Port, [Key]),
    Count.

%% It counts until the last confirmation is saved.
messages(Nodes) ->
    Count = size_of("ACCOUNTS", 1000),
    Accounts = lists:seq(1, Count),
    Pay = fun(From) -> call(From, {pay, 1 + (From - 1 + rand:uniform(Count - 1)) rem Count}) end,
    _ = each(Pay, Accounts, ?CALLERS),
    Before = quiet_writes(Nodes, writes(Nodes)),
    Messages = size_of("MESSAGES", 30000),
    {Us, _} = timer:tc(fun() ->
        each(fun(_) -> Pay(rand:uniform(Count)) end, lists:seq(1, Messages), ?CALLERS)
    end),
    Writes = quiet_writes(Nodes, writes(Nodes)) - Before,
    0 = lists:sum(each(fun(Key) -> call(Key, get) end, Accounts, ?CALLERS)),
    row("durable writes for each message", "~.2f (~b accounts, ~b messages, ~b a second)",
        [Writes / Messages, Count, Messages, Messages * 1000000 div Us]).

quiet_writes(Nodes, Before) ->
    timer:sleep(?QUIET_MS),
    case writes(Nodes) of
        Before -> Before;
        More when More > Before -> quiet_writes(Nodes, More)
    end.

writes(Nodes) ->
    Own = fun() -> [element(2, quorate_server_watchers:version(Id, Epoch))
                    || #{id := Id, epoch := Epoch} <- quorate_node_table:list()]
          end,
    lists:sum(lists:append([erpc:call(Node, Own) || Node <- Nodes])).

%% Calls are timed for a part of the servers.
stream(_) ->
    Count = size_of("SLEEPERS", 100000),
    _ = each(fun(Key) -> call(Key, sleep) end, lists:seq(1, Count), 2 * ?CALLERS),
    Sleeping = fun() -> map_get(sandboxes_sleeping, quorate:status()) end,
    await("all to sleep", fun() -> Sleeping() =:= Count end),
    {ok, Stream} = quorate_server:stream(?MODULE),
    Read = fun() -> read(Stream, 0, []) end,
    {Us, {Count, Sizes}} = erpc:call(node(), timer, tc, [Read], 10 * ?WAIT_MS),
    {Late, Early} = lists:split(length(Sizes) div 2, Sizes),
    row("`stream` over sleeping servers",
        "~b in ~.2f s; ~b woke; at most ~b KiB in the first half, ~b KiB in the second",
        [Count, Us / 1.0e6, Count - Sleeping()
         | [lists:max([0 | Half]) div 1024 || Half <- [Early, Late]]]),
    Few = min(1000, Count div 5),
    [begin
         {CallUs, _} = timer:tc(fun() -> each(fun(Key) -> call(Key, get) end, Keys, Callers) end),
         row("its speed over calls", "~.1f with ~b at a time",
             [CallUs / length(Keys) / (Us / Count), Callers])
     end || {Callers, Keys} <- [{1, lists:seq(1, Few)}, {?CALLERS, lists:seq(Few + 1, 5 * Few)}]].

read(Stream, Count, Sizes) ->
    case quorate_server:next(Stream) of
        {_, {ok, 1}, Rest} ->
            read(Rest, Count + 1,
                 [element(2, process_info(self(), memory)) || Count rem 250 =:= 0] ++ Sizes);
        done ->
            {Count, Sizes}
    end.

call(Key, Request) ->
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, ?WAIT_MS),
    Reply.

id(Key) -> quorate_server:id({?MODULE, Key}).

times(Count, Fun) -> lists:foreach(fun(_) -> Fun() end, lists:seq(1, Count)).

now_ns() -> os:system_time(nanosecond).

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).

size_of(Name, Default) ->
    list_to_integer(os:getenv("QUORATE_BENCH_" ++ Name, integer_to_list(Default))).

await(What, Check) -> test_cluster:await(What, Check, ?WAIT_MS).

row(What, Format, Args) -> io:format("| ~s | " ++ Format ++ " |~n", [What | Args]).
