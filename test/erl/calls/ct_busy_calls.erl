%% SPDX-License-Identifier: Apache-2.0
%% Concurrent calls to the key 1 of ct_server, for clusters of one release and of two. The
%% functions run on a worker.
-module(ct_busy_calls).
-include_lib("stdlib/include/assert.hrl").

-export([deferred_replies/1, large_replies/1, many_ids/1, move/1, id/0]).

-define(CALLERS, 8).
%% Several fragments of the distribution protocol.
-define(REPLY_BYTES, 300000).
-define(IDS, 300).

id() -> quorate_server:id({ct_server, 1}).

%% A move waits for the last of ten deferred replies, whose caller may have no monitor of its own.
deferred_replies([Here, There]) ->
    {ok, 1} = ct_server:call(1, {add, 0}),
    move(There),
    Self = self(),
    Defer = fun(From, Items) -> Self ! {deferred, From}, {noreply, Items} end,
    Calls = [begin
                 {_, Ref} = spawn_monitor(fun() -> exit({result, ct_server:run(1, Defer)}) end),
                 receive {deferred, From} -> {Ref, From} end
             end || _ <- lists:seq(1, 10)],
    Answer = fun({Ref, From}) ->
        gen_server:reply(From, late),
        ?assertEqual([{ok, late}], ct_server:results([Ref]))
    end,
    lists:foreach(Answer, lists:droplast(Calls)),
    {_, Move} = spawn_monitor(fun() -> exit({result, move(Here)}) end),
    true = quorate_ct:await(hidden, fun() ->
        erpc:call(There, quorate_node_table, child, [id()]) =:= error
    end),
    timer:sleep(200), % for a move that doesn't wait
    Answer(lists:last(Calls)),
    [true] = ct_server:results([Move]).

move(To) ->
    true = quorate_ct:await({moved, To}, fun() ->
        _ = ct_server:call(1, items),
        case quorate:move_sandbox(id(), To, #{timeout => 30000}) of
            {ok, #{worker := To}} -> true;
            _ -> false
        end
    end).

%% Each call without a request id succeeds, and runs once.
large_replies(Nodes) ->
    Tables = [erpc:call(Node, ets, new, [?MODULE, [named_table, public, duplicate_bag,
                                                   {heir, erpc:call(Node, erlang, whereis, [init]),
                                                    none}]]) || Node <- Nodes],
    Delete = fun(_) -> ok = quorate_server:delete({ct_server, 1}, 30000) end,
    Sleep = fun(_) -> ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id()) end) end,
    Made = [during(fun() -> Change(hd(Nodes -- [Owner])) end, Owner, Nodes)
            || Owner <- Nodes, Change <- [fun move/1, Sleep, Delete]],
    Ran = [erpc:call(Node, ets, tab2list, [Table]) || {Node, Table} <- lists:zip(Nodes, Tables)],
    ?assertEqual(lists:sort(lists:flatten(Made)), lists:sort(lists:append(Ran))).

during(Change, Owner, Nodes) ->
    {ok, _} = ct_server:call(1, {add, first}),
    move(Owner),
    Server = ct_server:hold(1),
    [Node] = Nodes -- [Owner],
    Start = fun() -> [erpc:send_request(Node, fun() -> [large(N) || N <- [1, 2, 3]] end)
                      || _ <- lists:seq(1, ?CALLERS)] end,
    Before = queued(?CALLERS, Server, Start),
    Changing = erpc:send_request(node(), Change),
    After = Start(),
    Server ! go,
    _ = erpc:receive_response(Changing),
    [erpc:receive_response(Request) || Request <- Before ++ After].

queued(Count, Server, Start) ->
    Started = Start(),
    true = quorate_ct:await(queued, fun() ->
        erpc:call(node(Server), erlang, process_info, [Server, message_queue_len])
            >= {message_queue_len, Count}
    end),
    Started.

large(N) ->
    Call = {self(), N},
    {ok, <<_:?REPLY_BYTES/binary>>} = ct_server:run(1, fun(_, Items) ->
        true = ets:insert(?MODULE, Call),
        {reply, <<0:?REPLY_BYTES/unit:8>>, [N | Items]}
    end),
    Call.

%% The server has the option `history'. Each owner knows the ids of all earlier owners.
many_ids(Nodes) ->
    {ok, 1} = ct_server:call(1, {add, first}),
    All = lists:foldl(fun(Owner, Earlier) ->
        move(Owner),
        ?assertEqual(Earlier, add([Id || {Id, _} <- Earlier])),
        Earlier ++ add([quorate_server:request_id() || _ <- lists:seq(1, ?IDS)])
    end, [], Nodes ++ [hd(Nodes)]),
    Count = length(All) + 1,
    ?assertEqual(lists:seq(2, Count), lists:sort([N || {_, {ok, N}} <- All])),
    [{_, {ok, _}}] = add([quorate_server:request_id()]),
    ?assertMatch({ok, [_ | Items]} when length(Items) =:= Count,
                 quorate_server:peek({ct_server, 1}, 30000)),
    ?assertMatch({ok, Items, _} when length(Items) =:= Count,
                 quorate_server:state_at({ct_server, 1}, previous)),
    ?assertMatch({ok, {_, 1, #{requests := {_, Ids}}}, _} when map_size(Ids) =:= Count,
                 quorate:recover_state(id())).

add(Ids) ->
    Groups = maps:groups_from_list(fun(Id) -> erlang:phash2(Id, ?CALLERS) end, Ids),
    Add = fun(Id) -> {Id, ct_server:call(1, {add, 0}, #{request_id => Id})} end,
    Requests = [erpc:send_request(node(), lists, map, [Add, Own]) || Own <- maps:values(Groups)],
    Replies = maps:from_list(lists:flatmap(fun erpc:receive_response/1, Requests)),
    [{Id, map_get(Id, Replies)} || Id <- Ids].
