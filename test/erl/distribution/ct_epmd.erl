%% SPDX-License-Identifier: Apache-2.0
%% Asks a port mapper for its names.
-module(ct_epmd).

-export([has_names/2]).

has_names(Port, Names) ->
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
    ok = gen_tcp:send(Socket, <<1:16, $n>>),
    Text = read_all(Socket, <<>>),
    lists:all(fun(Name) ->
                  binary:match(Text, list_to_binary(["name ", Name, " at"])) =/= nomatch
              end, Names).

read_all(Socket, Text) ->
    case gen_tcp:recv(Socket, 0, 5000) of
        {ok, More} -> read_all(Socket, <<Text/binary, More/binary>>);
        {error, closed} -> Text
    end.
