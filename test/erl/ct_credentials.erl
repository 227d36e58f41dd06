%% SPDX-License-Identifier: Apache-2.0
%% Runs the steps of docs/operations/rotation.md, and looks at the links of nodes.
-module(ct_credentials).

-export([step/3, controller/2, relink/2, watch_links/1, await_down/2, start_calls/2, end_calls/1]).

%% Runs the block of shell commands whose first line begins so, in the suite's directory.
-spec step(quorate_ct:context(), string(), [{string(), string()}]) -> binary().
step(#{work := Work} = Context, Title, Env) ->
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/operations/rotation.md")),
    {match, [Block]} = re:run(Page, ["```sh\n(# \\Q", Title, "\\E.*?)```"],
                              [dotall, {capture, [1], list}]),
    Script = "set -e; cd \"$1\"; PROGRAM=$2; quorate() { \"$PROGRAM\" \"$@\"; }\n" ++ Block,
    {0, Output, _} = quorate_ct:run(Context, "/bin/sh",
                                    ["-c", Script, "sh", Work, quorate_ct:program()],
                                    #{env => Env}),
    Output.

-spec controller(quorate_ct:peer(), node()) -> pid() | port() | undefined.
controller(Peer, Node) ->
    proplists:get_value(Node, quorate_ct:call(Peer, erlang, system_info, [dist_ctrl])).

%% Replaces the link between two nodes, with a single attempt.
-spec relink(quorate_ct:peer(), quorate_ct:peer()) -> pong | pang.
relink(#{node := From} = Peer, #{node := To} = Other) ->
    Old = controller(Other, From),
    _ = quorate_ct:call(Peer, erlang, disconnect_node, [To]),
    true = quorate_ct:await({unlinked, From, To}, fun() ->
        Old =:= undefined orelse controller(Other, From) =/= Old
    end),
    quorate_ct:call(Peer, net_adm, ping, [To]).

%% Notes when each link of a node first goes down. The clocks of the nodes are this host's.
-spec watch_links(quorate_ct:peer()) -> ok.
watch_links(Peer) ->
    quorate_ct:on(Peer, fun() ->
        Caller = self(),
        spawn(fun() ->
            ?MODULE = ets:new(?MODULE, [named_table]),
            ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
            Caller ! watching,
            note_downs()
        end),
        receive watching -> ok end
    end).

note_downs() ->
    receive
        {nodedown, Node, _} -> ets:insert_new(?MODULE, {Node, os:system_time(millisecond)});
        _ -> ok
    end,
    note_downs().

-spec await_down(quorate_ct:peer(), node()) -> UnixMs :: integer().
await_down(Peer, Node) ->
    quorate_ct:await({down, Node}, fun() ->
        case quorate_ct:call(Peer, ets, lookup, [?MODULE, Node]) of
            [{_, Time}] -> {true, Time};
            [] -> false
        end
    end).

%% Calls these counters in turn, each call with a write, until end_calls/1.
-spec start_calls(quorate_ct:peer(), [binary()]) -> ok.
start_calls(Peer, Ids) ->
    true = quorate_ct:on(Peer, fun() ->
        register(ct_caller, spawn(fun() -> call(Ids, 0, []) end))
    end),
    ok.

-spec end_calls(quorate_ct:peer()) -> {Count :: non_neg_integer(), Failures :: [term()]}.
end_calls(Peer) ->
    quorate_ct:on(Peer, fun() -> ct_caller ! {stop, self()}, receive {calls, All} -> All end end).

call([Id | Others], Count, Failures) ->
    receive
        {stop, From} -> From ! {calls, {Count, Failures}}
    after 20 ->
        case quorate:call(Id, add, 30000) of
            {ok, {ok, _}} -> call(Others ++ [Id], Count + 1, Failures);
            Failure -> call(Others ++ [Id], Count + 1, [{Id, Failure} | Failures])
        end
    end.
