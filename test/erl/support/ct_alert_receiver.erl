%% SPDX-License-Identifier: Apache-2.0
%% An HTTP server on the loopback that keeps the requests that it has accepted.
-module(ct_alert_receiver).
-behaviour(gen_server).

-export([start/0, stop/1, url/2, answer/3, requests/2, refused/2, url_file/3]).
-export([init/1, handle_call/3, handle_cast/2]).

-spec start() -> pid().
start() ->
    {ok, Pid} = gen_server:start(?MODULE, [], []),
    Pid.

-spec stop(pid()) -> ok.
stop(Receiver) -> gen_server:stop(Receiver).

-spec url(pid(), string()) -> string().
url(Receiver, Path) ->
    "http://127.0.0.1:" ++ integer_to_list(gen_server:call(Receiver, port)) ++ Path.

%% The status for further requests to a path; 200 at first.
-spec answer(pid(), string(), 200..599 | hang) -> ok.
answer(Receiver, Path, Status) -> gen_server:call(Receiver, {answer, Path, Status}).

%% The bodies that got the status 200, the oldest first.
-spec requests(pid(), string()) -> [binary()].
requests(Receiver, Path) ->
    [Body || {200, Body} <- gen_server:call(Receiver, {requests, Path})].

%% All other bodies.
-spec refused(pid(), string()) -> [binary()].
refused(Receiver, Path) ->
    [Body || {Status, Body} <- gen_server:call(Receiver, {requests, Path}), Status =/= 200].

%% Writes a file with a URL, for a setting.
-spec url_file(quorate_ct:context(), string(), string()) -> file:filename().
url_file(#{work := Work}, Name, Url) ->
    File = filename:join(Work, Name ++ ".url"),
    ok = file:write_file(File, [Url, "\n"]),
    ok = file:change_mode(File, 8#600),
    File.

init([]) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, {127, 0, 0, 1}}, {active, false},
                                        {packet, http}, {backlog, 64}]),
    {ok, Port} = inet:port(Listener),
    Server = self(),
    _ = spawn(fun() -> accept(Server, Listener) end),
    {ok, #{port => Port, statuses => #{}, requests => []}}.

handle_call(port, _, #{port := Port} = State) ->
    {reply, Port, State};
handle_call({answer, Path, Status}, _, #{statuses := Statuses} = State) ->
    {reply, ok, State#{statuses := Statuses#{Path => Status}}};
handle_call({requests, Path}, _, #{requests := Requests} = State) ->
    {reply, lists:reverse([Request || {P, Request} <- Requests, P =:= Path]), State};
handle_call({request, Path, Body}, _, #{statuses := Statuses, requests := Requests} = State) ->
    Status = maps:get(Path, Statuses, 200),
    {reply, Status, State#{requests := [{Path, {Status, Body}} | Requests]}}.

handle_cast(_, State) -> {noreply, State}.

accept(Server, Listener) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} ->
            _ = spawn(fun() -> accept(Server, Listener) end),
            %% A sender may be killed in the middle of a request.
            try serve(Server, Socket) catch error:{badmatch, {error, _}} -> ok end;
        {error, closed} ->
            ok
    end.

serve(Server, Socket) ->
    {ok, {http_request, _, {abs_path, Path}, _}} = gen_tcp:recv(Socket, 0),
    Size = content_length(Socket, 0),
    ok = inet:setopts(Socket, [{packet, raw}]),
    {ok, Body} = case Size of
                     0 -> {ok, <<>>};
                     _ -> gen_tcp:recv(Socket, Size)
                 end,
    case gen_server:call(Server, {request, Path, Body}) of
        hang -> gen_tcp:recv(Socket, 0);
        Status -> gen_tcp:send(Socket, ["HTTP/1.1 ", integer_to_list(Status), " Status\r\n"
                                        "Connection: close\r\nContent-Length: 4\r\n\r\ndone"])
    end.

content_length(Socket, Size) ->
    {ok, Line} = gen_tcp:recv(Socket, 0),
    case Line of
        {http_header, _, 'Content-Length', _, Text} ->
            content_length(Socket, list_to_integer(Text));
        {http_header, _, _, _, _} -> content_length(Socket, Size);
        http_eoh -> Size
    end.
