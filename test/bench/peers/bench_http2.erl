%% SPDX-License-Identifier: Apache-2.0
%% The least of HTTP/2 (RFC 9113) that a call of gRPC needs: one call at a time on a
%% connection, headers without compression. Whether it worked shows the message that came.
-module(bench_http2).

-export([connect/1, call/3]).
-export([open_stream/2, send_message/2, receive_message/1]).

-export_type([connection/0]).

-record(connection, {socket :: gen_tcp:socket(),
                     host :: binary(),
                     stream = 1 :: pos_integer(),       % of the next call
                     window = 65535 :: integer(),       % bytes that may still be sent
                     first_window = 65535 :: integer(), % the same of a new stream
                     frame_max = 16384 :: pos_integer(),
                     input = <<>> :: binary()}).
-opaque connection() :: #connection{}.

%% Types of frames, and flags.
-define(DATA, 0).
-define(HEADERS, 1).
-define(RST_STREAM, 3).
-define(SETTINGS, 4).
-define(PING, 6).
-define(GOAWAY, 7).
-define(WINDOW_UPDATE, 8).
-define(END_STREAM, 1).
-define(ACK, 1).
-define(END_HEADERS, 4).

-define(INITIAL_WINDOW_SIZE, 4).
-define(MAX_FRAME_SIZE, 5).
-define(WINDOW_MORE, 16#3fffffff).
-define(TIMEOUT_MS, 20000).

%% Lets the other side send as much as it likes.
-spec connect(inet:port_number()) -> connection().
connect(Port) ->
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port,
                                   [binary, {active, false}, {nodelay, true}]),
    Settings = <<?INITIAL_WINDOW_SIZE:16, ?WINDOW_MORE:32>>,
    ok = gen_tcp:send(Socket, [<<"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n">>,
                               frame(?SETTINGS, 0, 0, Settings),
                               frame(?WINDOW_UPDATE, 0, 0, <<?WINDOW_MORE:32>>)]),
    #connection{socket = Socket, host = iolist_to_binary(io_lib:format("127.0.0.1:~b", [Port]))}.

%% Returns the message that the method answers.
-spec call(binary(), iodata(), connection()) -> {binary(), connection()}.
call(Path, Message, #connection{stream = Stream, first_window = Window} = Connection) ->
    Data = iolist_to_binary([<<0, (iolist_size(Message)):32>>, Message]),
    Headers = frame(?HEADERS, ?END_HEADERS, Stream, headers(Path, Connection)),
    Sent = send(Stream, Headers, Data, Window, Connection#connection{stream = Stream + 2}),
    {<<0, Size:32, Answer:Size/binary>>, Done} = answer(Stream, <<>>, Sent),
    {Answer, Done}.

%% A connection for one call that streams in both directions. Its messages must be small, because
%% each is taken to be one frame.
-spec open_stream(binary(), inet:port_number()) -> connection().
open_stream(Path, Port) ->
    #connection{stream = Stream} = Connection = connect(Port),
    ok = write(Connection, frame(?HEADERS, ?END_HEADERS, Stream, headers(Path, Connection))),
    Connection.

-spec send_message(iodata(), connection()) -> connection().
send_message(Message, #connection{stream = Stream, window = Window} = Connection) ->
    Data = [<<0, (iolist_size(Message)):32>>, Message],
    true = iolist_size(Data) =< Window,
    ok = write(Connection, frame(?DATA, 0, Stream, Data)),
    Connection#connection{window = Window - iolist_size(Data)}.

-spec receive_message(connection()) -> {binary(), connection()}.
receive_message(#connection{stream = Stream} = Connection) ->
    case receive_frame(Connection) of
        {?DATA, _, Stream, Data, Next} ->
            <<0, Size:32, Message:Size/binary>> = Data,
            {Message, Next};
        Other ->
            receive_message(handle(Other))
    end.

%% `:method POST' and `:scheme http' are in the static table of HPACK (RFC 7541), and so are
%% the names of the next three; the last one has its name with it.
headers(Path, #connection{host = Host}) ->
    [<<16#83, 16#86, 16#04>>, text(Path), <<16#01>>, text(Host),
     <<16#0f, 16#10>>, text(<<"application/grpc">>), <<0>>, text(<<"te">>), text(<<"trailers">>)].

text(Text) when byte_size(Text) < 127 -> [byte_size(Text), Text].

frame(Type, Flags, Stream, Body) ->
    [<<(iolist_size(Body)):24, Type, Flags, Stream:32>>, Body].

%% Sends as much as both windows allow, and waits for more.
send(Stream, Before, Data, Window, #connection{window = All, frame_max = Max} = Connection) ->
    case lists:min([Window, All, Max, byte_size(Data)]) of
        Size when Size =:= byte_size(Data) ->
            ok = write(Connection, [Before, frame(?DATA, ?END_STREAM, Stream, Data)]),
            Connection#connection{window = All - Size};
        Size when Size > 0 ->
            <<Part:Size/binary, Rest/binary>> = Data,
            ok = write(Connection, [Before, frame(?DATA, 0, Stream, Part)]),
            send(Stream, [], Rest, Window - Size, Connection#connection{window = All - Size});
        _ ->
            ok = write(Connection, Before),
            {More, Wider} = await_window(Stream, Connection),
            send(Stream, [], Data, Window + More, Wider)
    end.

await_window(Stream, Connection) ->
    case receive_frame(Connection) of
        {?WINDOW_UPDATE, _, Stream, <<More:32>>, Next} -> {More, Next};
        {?WINDOW_UPDATE, _, 0, <<More:32>>, Next} -> {0, widen(More, Next)};
        Other -> await_window(Stream, handle(Other))
    end.

answer(Stream, Data, Connection) ->
    case receive_frame(Connection) of
        {?DATA, Flags, Stream, Part, Next} when Flags band ?END_STREAM =/= 0 ->
            {<<Data/binary, Part/binary>>, Next};
        {?DATA, _, Stream, Part, Next} ->
            answer(Stream, <<Data/binary, Part/binary>>, Next);
        {?HEADERS, Flags, Stream, _, Next} when Flags band ?END_STREAM =/= 0 ->
            {Data, Next};
        Other ->
            answer(Stream, Data, handle(Other))
    end.

%% Frames that are about the connection.
handle({?SETTINGS, 0, _, Settings, Connection}) ->
    ok = write(Connection, frame(?SETTINGS, ?ACK, 0, <<>>)),
    lists:foldl(fun set/2, Connection, [{Id, Value} || <<Id:16, Value:32>> <= Settings]);
handle({?PING, 0, _, Body, Connection}) ->
    ok = write(Connection, frame(?PING, ?ACK, 0, Body)),
    Connection;
handle({?WINDOW_UPDATE, _, 0, <<More:32>>, Connection}) ->
    widen(More, Connection);
handle({Type, _, _, Body, _}) when Type =:= ?RST_STREAM; Type =:= ?GOAWAY ->
    error({refused, Type, Body});
handle({_, _, _, _, Connection}) ->
    Connection.

set({?INITIAL_WINDOW_SIZE, Size}, Connection) -> Connection#connection{first_window = Size};
set({?MAX_FRAME_SIZE, Size}, Connection) -> Connection#connection{frame_max = Size};
set(_, Connection) -> Connection.

widen(More, #connection{window = Window} = Connection) ->
    Connection#connection{window = Window + More}.

write(#connection{socket = Socket}, Bytes) ->
    gen_tcp:send(Socket, Bytes).

receive_frame(#connection{input = <<Size:24, Type, Flags, Stream:32, Body:Size/binary,
                                    Rest/binary>>} = Connection) ->
    {Type, Flags, Stream, Body, Connection#connection{input = Rest}};
receive_frame(#connection{socket = Socket, input = Input} = Connection) ->
    {ok, More} = gen_tcp:recv(Socket, 0, ?TIMEOUT_MS),
    receive_frame(Connection#connection{input = <<Input/binary, More/binary>>}).
