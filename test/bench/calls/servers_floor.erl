%% SPDX-License-Identifier: Apache-2.0
%% The least that a durable write takes on three nodes: a gen_server on a fixed node for each key,
%% and on each node an appender that fsyncs whatever has arrived. The reply waits for two of the
%% three. No ownership, no fencing, no index, and nothing is ever read back.
-module(servers_floor).
-export([start/3, call/2]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(FILE_SIZE, (1024 * 1024)).

%% On each node.
start(Nodes, Keys, Dir) ->
    Path = filename:join(Dir, "floor-" ++ atom_to_list(node())),
    %% Page by page, or the kernel may cache and write the file in far larger pieces.
    {ok, Zeros} = file:open(Path, [write, raw]),
    [ok = file:write(Zeros, <<0:4096/unit:8>>) || _ <- lists:seq(1, 2 * ?FILE_SIZE div 4096)],
    ok = file:sync(Zeros),
    ok = file:close(Zeros),
    register(floor_appender, spawn(fun() ->
                                        {ok, File} = file:open(Path, [read, write, raw, sync]),
                                        append(File, 0)
                                end)),
    register(floor_sender, spawn(fun() -> send(Nodes, 1) end)),
    Servers = [{list_to_atom("servers_floor_" ++ integer_to_list(Key)),
                lists:nth(1 + erlang:phash2(Key, length(Nodes)), Nodes)}
               || Key <- lists:seq(1, Keys)],
    [{ok, _} = gen_server:start({local, Name}, ?MODULE, Key, [])
     || {Key, {Name, Node}} <- lists:enumerate(Servers), Node =:= node()],
    persistent_term:put(?MODULE, list_to_tuple(Servers)).

call(Key, Request) -> gen_server:call(element(Key, persistent_term:get(?MODULE)), Request, 60000).

init(Key) -> {ok, {Key, 0, rand:bytes(256)}}.

handle_call(get, _, {_, Count, _} = State) ->
    {reply, Count, State};
handle_call(add, From, {Key, Count, Data}) ->
    State = {Key, Count + 1, Data},
    floor_sender ! {write, {From, Count + 1}, term_to_binary(State)},
    {noreply, State}.

handle_cast(_, State) -> {noreply, State}.

%% One batch of a node is under way at a time. The next one is what has come meanwhile.
send(Nodes, Number) ->
    receive {write, Reply, Bytes} -> erlang:yield() end,
    {Replies, Records} = lists:unzip([{Reply, Bytes} | writes()]),
    Batch = iolist_to_binary(Records),
    [{floor_appender, Node} ! {append, self(), Number, Batch} || Node <- Nodes],
    ok = await(Number, length(Nodes) div 2 + 1),
    [gen_server:reply(From, Count) || {From, Count} <- Replies],
    send(Nodes, Number + 1).

writes() -> receive {write, Reply, Bytes} -> [{Reply, Bytes} | writes()] after 0 -> [] end.

await(_, 0) -> ok;
await(Number, Left) ->
    receive
        {flushed, Number} -> await(Number, Left - 1);
        {flushed, _} -> await(Number, Left)
    end.

append(File, At) ->
    Batches = receive {append, _, _, _} = First -> [First | appends()] end,
    Bytes = [Batch || {append, _, _, Batch} <- Batches],
    ok = file:pwrite(File, At, Bytes),
    [Sender ! {flushed, Number} || {append, Sender, Number, _} <- Batches],
    append(File, (At + iolist_size(Bytes)) rem ?FILE_SIZE).

appends() -> receive {append, _, _, _} = Batch -> [Batch | appends()] after 0 -> [] end.
