%% SPDX-License-Identifier: Apache-2.0
%% What a member serves over HTTP: its paths, and its metrics with their types and labels.
-module(compat_http).
-export([answers/2, probes/1, api_answer/2]).

%% In the answers of /api/, these depend on the moment or on the machine.
-define(VARIES, [verdict, findings, more, notes, load, silent_ms, rtt, failover, failover_age_ms,
                 alerts, points, names, missing, memory, reductions, messages, state, owners_since,
                 unheard, groups, one_way, object, not_evictable, disk_limit, warning,
                 {rows, resources}, {rows, owners}, {rows, spans}, {rows, events}]).
%% These metrics appear some time after the start.
-define(AT_TIMES, "^quorate_alerts$|^quorate_capacity_f|^quorate_health_findings$").

%% [{Label, Answer}]. Id: of a sandbox.
answers(Port, Id) ->
    Paths = ["/livez", "/readyz", "/readyz?verbose", "/readyz?exclude=leader,states", "/quorumz",
             "/startupz", "/metrics", "/", "/no/such/path"],
    {200, Page} = get(Port, "/metrics"),
    {200, Checks} = get(Port, "/readyz?verbose"),
    [{["GET ", Path], integer_to_atom(element(1, get(Port, Path)))} || Path <- Paths]
        ++ [{"checks of /readyz", {words, atoms(find("^\\[.\\] (\\w+)", Checks))}}]
        ++ [{["metric ", Name], {binary_to_atom(Type), {words, labels(Name, Page)}}}
            || [Name, Type] <- find("^# TYPE (\\w+) (\\w+)", Page),
               re:run(Name, ?AT_TIMES) =:= nomatch]
        ++ [{["GET /api/", Path], json(Path, api(Port, string:replace(Path, "ID", Id)))}
            || Path <- api()].

%% The port of `probe_listen'.
probes(Port) ->
    [{["GET ", Path, " of probe_listen"], integer_to_atom(element(1, get(Port, Path)))}
     || Path <- ["/startupz", "/readyz", "/livez", "/metrics"]].

-spec api_answer(inet:port_number(), string()) -> {Label :: iolist(), Shape :: term()}.
api_answer(Port, Path) -> {["GET /api/", Path], json(Path, api(Port, Path))}.

api() ->
    ["status", "health", "members", "partitions", "replicas", "workers", "heaviest", "capacity",
     "alerts", "backups", "config", "config-history", "store", "deployments", "metrics?limit=1",
     "sandboxes?search=ID&status=running&limit=1", "sandboxes?limit=x", "sandbox?id=ID",
     "sandbox?id=nobody", "traces?id=ID", "violations", "events", "events?after=1", "nothing",
     "servers", "servers?module=compat_server", "server-keys?prefix=ID&status=awake&limit=1",
     "server?id=ID", "server?id=nobody", "jobs?status=failed&limit=1", "jobs?do=summary",
     "jobs?do=count&servers=compat_workflow", "jobs?do=gave_up", "jobs?do=not_loading",
     "jobs?status=lost"].

%% A member answers `pending' until it has asked a worker.
api(Port, Path) ->
    compat:await(Path, fun() ->
        {_, Body} = Answer = get(Port, ["/api/", Path]),
        case compat_json:decode(Body) of
            {ok, #{status := <<"pending">>}} -> pending;
            _ -> {true, Answer}
        end
    end).

json("servers" ++ _, {Status, Body}) ->
    {ok, #{total := Total} = Json} = compat_json:decode(Body),
    {integer_to_atom(Status), {words, lists:sort(maps:keys(Json))},
     {words, lists:sort(maps:keys(Total))}};
json("traces" ++ _, {Status, Spans}) ->
    json("", {Status, <<"{\"spans\":", Spans/binary, "}">>});
json(_, {Status, Body}) ->
    {ok, Json} = compat_json:decode(Body),
    {integer_to_atom(Status),
     compat_shape:of_term(compat_shape:loosen(?VARIES, compat_json:rounded(Json)))}.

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
