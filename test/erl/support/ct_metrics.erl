%% SPDX-License-Identifier: Apache-2.0
%% Reads what a member serves by HTTP.
-module(ct_metrics).
-include_lib("common_test/include/ct.hrl").

-export([metric/2, listen/1, get/2, get/3]).

-define(LONG_MS, 30000).

metric(Name, Config) ->
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, ?config(http, Config),
                                   [binary, {active, false}, {packet, line}]),
    ok = gen_tcp:send(Socket, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    find_metric(Name, Socket).

find_metric(Name, Socket) ->
    {ok, Line} = gen_tcp:recv(Socket, 0, ?LONG_MS),
    case string:prefix(Line, Name) of
        nomatch -> find_metric(Name, Socket);
        Value -> ok = gen_tcp:close(Socket), binary_to_integer(string:trim(Value))
    end.

listen(Port) ->
    ["--http-listen", "127.0.0.1:" ++ integer_to_list(Port)].

get(Port, Path) ->
    get(Port, Path, []).

get(Port, Path, Headers) ->
    Url = lists:flatten(io_lib:format("http://127.0.0.1:~b~s", [Port, Path])),
    {ok, {{_, Status, _}, _, Body}} =
        httpc:request(get, {Url, Headers}, [], [{body_format, binary}]),
    {Status, Body}.
