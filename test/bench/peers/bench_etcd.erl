%% SPDX-License-Identifier: Apache-2.0
%% What Quorate is compared with: etcd, by its gRPC interface. Messages are those of etcd's
%% rpc.proto, encoded by hand: few fields are needed.
-module(bench_etcd).

-export([start/2, register/1, read/1, store/1]).
-export([field/2, fields/1]).

-define(MEMBERS, 3).

%% Three members on this machine, whose names begin with Prefix; returns the ports for clients.
-spec start(map(), string()) -> {[inet:port_number()], OsPids :: [pos_integer()]}.
start(#{work := Work} = Context, Prefix) ->
    Name = fun(I) -> Prefix ++ "etcd" ++ integer_to_list(I) end,
    Clients = test_cluster:free_ports(?MEMBERS),
    Peers = test_cluster:free_ports(?MEMBERS),
    All = lists:join(",", [[Name(I), "=", url(Port)] || {I, Port} <- lists:enumerate(Peers)]),
    Pids = [
        test_cluster:start_program(Context, Name(I), "etcd", [
            "--name", Name(I),
            "--data-dir", filename:join(Work, Name(I)),
            "--listen-client-urls", url(Client),
            "--advertise-client-urls", url(Client),
            "--listen-peer-urls", url(Peer),
            "--initial-advertise-peer-urls", url(Peer),
            "--initial-cluster", All,
            "--log-level", "error"
        ])
     || {I, {Client, Peer}} <- lists:enumerate(lists:zip(Clients, Peers))
    ],
    true = test_cluster:await("etcd", fun() -> lists:all(fun serves/1, Clients) end, 20000),
    {Clients, Pids}.

url(Port) -> "http://127.0.0.1:" ++ integer_to_list(Port).

serves(Port) ->
    try (store({[Port], 1}))() of
        ok -> true
    catch
        _:_ -> false
    end.

%% What one caller does.

%% A unique key: a transaction that writes it if it was never created.
-spec register([inet:port_number()]) -> fun(() -> ok).
register(Ports) ->
    Owner = term_to_binary(self()),
    caller(Ports, fun() ->
        Key = unique(),
        Compare = [field(2, 1), field(3, Key), field(5, 0)], % its create_revision is 0
        Put = field(2, [field(1, Key), field(2, Owner)]),
        {<<"/etcdserverpb.KV/Txn">>, [field(1, Compare), field(2, Put)]}
    end).

%% Linearizable, as all reads that don't ask for less.
-spec read([inet:port_number()]) -> fun(() -> ok).
read(Ports) ->
    Key = unique(),
    ok = (caller(Ports, fun() -> put_request(Key, <<"value">>) end))(),
    caller(Ports, fun() -> {<<"/etcdserverpb.KV/Range">>, field(1, Key)} end).

-spec store({[inet:port_number()], pos_integer()}) -> fun(() -> ok).
store({Ports, Size}) ->
    Key = unique(),
    caller(Ports, fun() -> put_request(Key, bench_server:next_value(Size)) end).

put_request(Key, Value) ->
    {<<"/etcdserverpb.KV/Put">>, [field(1, Key), field(2, Value)]}.

%% Each caller has a connection of its own, to any member.
caller(Ports, Request) ->
    Port = lists:nth(rand:uniform(length(Ports)), Ports),
    put(?MODULE, bench_http2:connect(Port)),
    fun() ->
        {Path, Message} = Request(),
        {<<_, _/binary>>, Connection} = bench_http2:call(Path, Message, get(?MODULE)),
        put(?MODULE, Connection),
        ok
    end.

unique() ->
    term_to_binary({node(), erlang:unique_integer([positive]), erlang:system_time()}).

%% A field of a message of Protocol Buffers.
-spec field(pos_integer(), non_neg_integer() | iodata()) -> iodata().
field(Number, Value) when is_integer(Value) -> [varint(Number bsl 3), varint(Value)];
field(Number, Value) -> [varint(Number bsl 3 bor 2), varint(iolist_size(Value)), Value].

varint(N) when N < 128 -> [N];
varint(N) -> [N band 127 bor 128 | varint(N bsr 7)].

%% The fields of a message by their numbers. Of a repeated field it keeps the last value.
-spec fields(binary()) -> #{pos_integer() => non_neg_integer() | binary()}.
fields(Message) -> fields(Message, #{}).

fields(<<>>, Fields) ->
    Fields;
fields(Message, Fields) ->
    {Tag, AfterTag} = take_varint(Message),
    {Value, Rest} = take_value(Tag band 7, take_varint(AfterTag)),
    fields(Rest, Fields#{Tag bsr 3 => Value}).

take_value(0, {Integer, Rest}) -> {Integer, Rest};
take_value(2, {Size, Rest}) -> split_binary(Rest, Size).

take_varint(<<0:1, Low:7, Rest/binary>>) ->
    {Low, Rest};
take_varint(<<1:1, Low:7, More/binary>>) ->
    {High, Rest} = take_varint(More),
    {High bsl 7 bor Low, Rest}.
