%% SPDX-License-Identifier: Apache-2.0
%% What a member serves over HTTP: its paths, and its metrics with their types and labels.
-module(compat_http).
-export([answers/1]).

%% [{Label, Answer}]
answers(Port) ->
    Paths = ["/livez", "/readyz", "/readyz?verbose", "/readyz?exclude=leader,states", "/quorumz",
             "/metrics", "/no/such/path"],
    {200, Page} = get(Port, "/metrics"),
    {200, Checks} = get(Port, "/readyz?verbose"),
    [{["GET ", Path], integer_to_atom(element(1, get(Port, Path)))} || Path <- Paths]
        ++ [{"checks of /readyz", {words, atoms(find("^\\[.\\] (\\w+)", Checks))}}]
        ++ [{["metric ", Name], {binary_to_atom(Type), {words, labels(Name, Page)}}}
            || [Name, Type] <- find("^# TYPE (\\w+) (\\w+)", Page)].

labels(Name, Page) ->
    Sets = find(["^", Name, "(?:_bucket|_sum|_count)?\\{(.*)\\}"], Page),
    atoms(find("(\\w+)=\"", Sets)).

find(Pattern, Text) ->
    case re:run(Text, Pattern, [global, multiline, {capture, all_but_first, binary}]) of
        {match, Found} -> Found;
        nomatch -> []
    end.

atoms(Found) ->
    lists:usort([binary_to_atom(Word) || [Word] <- Found]).

integer_to_atom(Status) ->
    list_to_atom("status_" ++ integer_to_list(Status)).

get(Port, Path) ->
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
    ok = gen_tcp:send(Socket, ["GET ", Path, " HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                               "Connection: close\r\n\r\n"]),
    <<"HTTP/1.1 ", Status:3/binary, Rest/binary>> = iolist_to_binary(read(Socket)),
    [_, Body] = binary:split(Rest, <<"\r\n\r\n">>),
    {binary_to_integer(Status), Body}.

read(Socket) ->
    case gen_tcp:recv(Socket, 0, 10000) of
        {ok, Bytes} -> [Bytes | read(Socket)];
        {error, closed} -> []
    end.
