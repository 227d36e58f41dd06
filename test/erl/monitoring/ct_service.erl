%% SPDX-License-Identifier: Apache-2.0
%% An HTTP or HTTPS server on the loopback whose answers come from a function, and S3 in memory.
%% Both end with the process that has started them.
-module(ct_service).

-export([start/1, start/2, url/2, requests/1, bucket/1, error_code/2]).

-type request() :: #{method := binary(), path := binary(), headers := #{binary() => binary()},
                     body := binary(), number := pos_integer(), ms := integer()}.
-type answer() :: {200..599, Headers :: [iodata()], Body :: iodata()}.
-type handler() :: fun((request()) -> answer()).
-type service() :: #{port := inet:port_number(), transport := gen_tcp | ssl, log := ets:table()}.

-spec start(handler()) -> service().
start(Handler) -> start(gen_tcp, Handler, []).

-spec start(handler(), [ssl:tls_server_option()]) -> service().
start(Handler, Tls) ->
    {ok, _} = application:ensure_all_started(ssl),
    start(ssl, Handler, Tls).

-spec url(service(), string()) -> string().
url(#{port := Port, transport := Transport}, Path) ->
    lists:concat([maps:get(Transport, #{gen_tcp => http, ssl => https}), "://127.0.0.1:", Port,
                  Path]).

%% The oldest first.
-spec requests(service()) -> [request()].
requests(#{log := Log}) -> [Request || {_, Request} <- ets:tab2list(Log)].

%% A bucket at a path. It checks no signature.
-spec bucket(string()) -> handler().
bucket(Root) ->
    Objects = ets:new(objects, [public, ordered_set]),
    fun(#{method := Method, path := Path, body := Body}) ->
        case string:prefix(Path, Root) of
            nomatch -> error_code(404, "NoSuchBucket");
            Rest -> s3(Method, string:trim(Rest, leading, "/"), Body, Objects)
        end
    end.

-spec error_code(400..599, string()) -> answer().
error_code(Status, Code) -> {Status, [], ["<Error><Code>", Code, "</Code></Error>"]}.

%% Internals

s3(<<"GET">>, <<"?", Query/binary>>, _, Objects) ->
    Prefix = proplists:get_value(<<"prefix">>, uri_string:dissect_query(Query)),
    Rows = [["<Contents><Key>", Key, "</Key><Size>", integer_to_list(byte_size(Bytes)),
             "</Size></Contents>"]
            || {Key, Bytes} <- ets:tab2list(Objects), string:prefix(Key, Prefix) =/= nomatch],
    {200, [], ["<ListBucketResult>", Rows, "</ListBucketResult>"]};
s3(<<"GET">>, Key, _, Objects) ->
    hd([{200, [], Bytes} || {_, Bytes} <- ets:lookup(Objects, Key)]
       ++ [error_code(404, "NoSuchKey")]);
s3(<<"PUT">>, Key, Body, Objects) ->
    true = ets:insert(Objects, {Key, Body}),
    {200, [], ""};
s3(<<"DELETE">>, Key, _, Objects) ->
    true = ets:delete(Objects, Key),
    {204, [], ""}.

start(Transport, Handler, Tls) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, {127, 0, 0, 1}}, {active, false}]),
    {ok, Port} = inet:port(Listener),
    Service = #{port => Port, transport => Transport, log => ets:new(log, [public, ordered_set])},
    _ = spawn(fun() -> accept(Listener, Tls, Service, Handler) end),
    Service.

accept(Listener, Tls, Service, Handler) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} ->
            %% A client may give up in the middle of a request.
            try serve(secure(Socket, Tls), Service, Handler)
            catch error:{badmatch, {error, _}} -> gen_tcp:close(Socket)
            end,
            accept(Listener, Tls, Service, Handler);
        {error, _} ->
            ok
    end.

secure(Socket, []) ->
    Socket;
secure(Socket, Tls) ->
    {ok, Secure} = ssl:handshake(Socket, Tls),
    Secure.

serve(Socket, #{transport := Transport, log := Log}, Handler) ->
    Number = ets:info(Log, size) + 1,
    Request = (read(Transport, Socket, <<>>))#{number => Number,
                                               ms => erlang:monotonic_time(millisecond)},
    true = ets:insert(Log, {Number, Request}),
    {Status, Headers, Body} = Handler(Request),
    ok = Transport:send(Socket, ["HTTP/1.1 ", integer_to_list(Status), " Status\r\n",
                                 [[Header, "\r\n"] || Header <- Headers],
                                 "Connection: close\r\nContent-Length: ",
                                 integer_to_list(iolist_size(Body)), "\r\n\r\n", Body]),
    Transport:close(Socket).

read(Transport, Socket, Before) ->
    {ok, More} = Transport:recv(Socket, 0),
    Bytes = <<Before/binary, More/binary>>,
    case parse(binary:split(Bytes, <<"\r\n\r\n">>)) of
        false -> read(Transport, Socket, Bytes);
        Request -> Request
    end.

parse([Head, Body]) ->
    [First | Lines] = binary:split(Head, <<"\r\n">>, [global]),
    [Method, Path, _] = string:lexemes(First, " "),
    Headers = maps:from_list([{string:lowercase(Name), string:trim(Value)}
                              || Line <- Lines, [Name, Value] <- [string:split(Line, ":")]]),
    byte_size(Body) >= binary_to_integer(maps:get(<<"content-length">>, Headers, <<"0">>))
        andalso #{method => Method, path => Path, headers => Headers, body => Body};
parse(_) ->
    false.
