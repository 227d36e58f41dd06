%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The route cache: which process of another node runs a sandbox. A call by id that finds a
%% route here costs the messages of a call by pid, and none to a member.
%%
%% ```
%%   calling node                                     owner's node
%%   caller -> this table <- quorate_route_holder <-> quorate_route_grants <- move, sleep, stop
%% '''
%%
%% The members say who the owner is; the owner's node then grants the route. All routes to a node
%% are valid during one session, which that node extends on request by at most 500 ms, and never
%% beyond its lease. So no route leads to a former owner. The holder uses only the first part of a
%% session, so that few requests go to a frozen node. It keeps renewing the session for some seconds
%% after a call, so that the next call needn't wait. After that a node without calls sends nothing.
%%
%% Before a graceful move, sleep or stop the owner revokes the route. The holder closes it, waits
%% until the callers that have entered it have sent their requests, and confirms.
%%
%% A server that has just started needs no grant: the holder *adopts* the process in the member's
%% answer. A server is dead before its lease is over, so the session suffices; and its exit reason
%% tells a late caller to try again. Other callers don't use such a route. A route that is used
%% often gets its grant, so that a move doesn't have to serve its calls.
-module(quorate_routes).

-export([find/2, enter/2, enter/3, leave/1, adopt/2, fetch/2, fetch/3, prefetch/2, was_dead/2,
         is_tree/1, put_tree/1, clear/0]).

-export_type([route/0, kind/0]).

-include("quorate_routes.hrl").

%% Each remote call runs these.
-compile({inline, [serves/2, lookup/1, is_connected/1, has_session/2, has_caught_up/2]}).

-type route() :: #route{}.
%% What is called. With `guess' the result `not_found' may be outdated.
-type kind() :: any | {server, guess | check}.

%% A node that takes longer to extend a session may be frozen; the members know its successor.
-define(RENEW_MS, 100).
-define(FETCH_MS, 500).
-define(ADOPTED_USES, 4).

%% @doc Returns the process of a sandbox, if this node has a valid route. Takes at most a half of
%% `Timeout' ms.
-spec find(quorate:any_id(), pos_integer()) -> pid() | undefined.
find(Id, Timeout) ->
    case valid(any, Id, Timeout) of
        #route{pid = Pid, senders = Senders, holder = Holder} ->
            case has_caught_up(Holder, Timeout) andalso atomics:get(Senders, 1) >= 0 of
                true -> Pid;
                false -> undefined
            end;
        none ->
            undefined
    end.

%% @doc As {@link find/2}, and makes a revocation wait for {@link leave/1}.
-spec enter(quorate:any_id(), pos_integer()) -> {ok, pid(), route()} | none.
enter(Id, Timeout) -> enter(any, Id, Timeout).

%% @doc For a request of `quorate_server' the route may be an adopted route.
-spec enter(kind(), quorate:any_id(), pos_integer()) -> {ok, pid(), route()} | none.
enter(Kind, Id, Timeout) ->
    case valid(Kind, Id, Timeout) of
        #route{pid = Pid, senders = Senders} = Route ->
            case atomics:add_get(Senders, 1, 1) > 0 of
                true -> {ok, Pid, Route};
                false -> ok = leave(Route), none
            end;
        none ->
            none
    end.

%% @doc Notes that the caller has sent its request.
-spec leave(route()) -> ok.
leave(#route{senders = Senders}) ->
    atomics:sub(Senders, 1, 1).

%% @doc Adds a route to a server that the leader has just returned, without waiting for its node.
-spec adopt(quorate:sandbox(), pos_integer()) -> ok.
adopt(#{id := Id, pid := Pid} = Sandbox, Timeout)
  when is_pid(Pid), not is_map_key(moving, Sandbox) ->
    case holder(Id, Pid) of
        {ok, Holder, _} -> ask(Holder, {adopt, Id, Pid}, min(?RENEW_MS, Timeout div 4), ok);
        none -> ok
    end;
adopt(_, _) ->
    ok.

%% @doc Asks the node of the process that the members have named for a route. `closed': the process
%% has exited, or is about to. `unknown': its node doesn't answer. `uncached': the cache is off,
%% or the node is not connected.
-spec fetch(quorate:any_id(), pid()) -> granted | closed | unknown | uncached.
fetch(Id, Pid) ->
    fetch(Id, Pid, ?FETCH_MS).

%% @doc As {@link fetch/2}, within `Timeout' ms.
-spec fetch(quorate:any_id(), pid(), timeout()) -> granted | closed | unknown | uncached.
fetch(AnyId, Pid, Timeout) ->
    case holder(AnyId, Pid) of
        {ok, Holder, Id} -> ask(Holder, {fetch, Id, Pid}, Timeout, unknown);
        none -> uncached
    end.

%% @doc As {@link fetch/2}, without waiting.
-spec prefetch(quorate:any_id(), pid()) -> ok.
prefetch(AnyId, Pid) ->
    case holder(AnyId, Pid) of
        {ok, Holder, Id} -> gen_server:cast(Holder, {fetch, Id, Pid});
        none -> ok
    end.

%% @doc For a caller whose monitor has reported `noproc': returns true if that proves that the
%% process was dead before the request arrived. It doesn't if `noproc' may be the exit reason.
-spec was_dead(route(), pos_integer()) -> boolean().
was_dead(#route{pid = Pid, holder = Holder}, Timeout) ->
    ask(Holder, {was_dead, Pid}, Timeout, false).

-spec is_tree(route()) -> boolean().
is_tree(#route{senders = Senders}) -> atomics:get(Senders, ?IS_TREE) =:= 1.

-spec put_tree(route()) -> ok.
put_tree(#route{senders = Senders}) -> atomics:put(Senders, ?IS_TREE, 1).

%% @doc Forgets all routes, because this node may now belong to another cluster.
-spec clear() -> ok.
clear() ->
    try
        true = ets:delete_all_objects(?ROUTES),
        ok
    catch
        error:badarg -> ok
    end.

%% Internals

%% The caller looks whether the route is closed after this: a revocation comes before the answer
%% that extends the session.
valid(Kind, AnyId, Timeout) ->
    case lookup(quorate_node_table:id(AnyId)) of
        [#route{pid = Pid} = Route] ->
            case serves(Kind, Route) andalso is_connected(Pid)
                andalso has_session(Route, Timeout) of
                true -> Route;
                false -> none
            end;
        [] ->
            none
    end.

serves(Kind, #route{id = Id, pid = Pid, senders = Senders, holder = Holder}) ->
    case {atomics:get(Senders, ?IS_ADOPTED), Kind} of
        {0, _} ->
            true;
        {_, {server, _}} ->
            _ = atomics:add_get(Senders, ?USES, 1) =:= ?ADOPTED_USES
                andalso gen_server:cast(Holder, {fetch, Id, Pid}),
            true;
        {_, any} ->
            false
    end.

lookup({ok, Id}) ->
    try
        ets:lookup(?ROUTES, Id)
    catch
        error:badarg -> [] % Quorate doesn't run here
    end;
lookup(error) ->
    [].

%% The caller may learn of a lost connection before the holder does.
is_connected(Pid) ->
    lists:member(node(Pid), nodes(connected)).

has_session(#route{session = Session, holder = Holder}, Timeout) ->
    Now = quorate_deadline:now_ms(),
    _ = atomics:get(Session, ?USED_AT) =:= Now orelse atomics:put(Session, ?USED_AT, Now),
    RenewAt = atomics:get(Session, ?RENEW_AT),
    Until = atomics:get(Session, ?UNTIL),
    case Now < Until of
        true when Now < RenewAt ->
            true;
        true ->
            _ = RenewAt =/= ?FOREVER
                andalso atomics:compare_exchange(Session, ?RENEW_AT, RenewAt, ?FOREVER) =:= ok
                andalso gen_server:cast(Holder, renew),
            true;
        false ->
            %% A node that has answered a moment ago is unlikely to have a successor.
            Wait = max(?RENEW_MS, Until + ?SESSION_MS - Now),
            ask(Holder, renew, min(Wait, Timeout div 4), false)
                andalso quorate_deadline:now_ms() < atomics:get(Session, ?UNTIL)
    end.

%% A caller that has just seen the process crash wants its successor, but the holder may not have
%% read its own 'DOWN' yet.
has_caught_up(Holder, Timeout) ->
    process_info(Holder, status) =:= {status, waiting}
        orelse ask(Holder, sync, min(?RENEW_MS, Timeout div 4), false).

holder(AnyId, Pid) ->
    case node(Pid) =/= node() andalso quorate_lookup:is_in_memory() andalso is_connected(Pid) of
        true ->
            case {quorate_node_table:id(AnyId), holder(node(Pid))} of
                {{ok, Id}, {ok, Holder}} -> {ok, Holder, Id};
                _ -> none
            end;
        false ->
            none
    end.

holder(Node) ->
    try [Holder || {_, Holder} <- ets:lookup(?HOLDERS, Node), is_process_alive(Holder)] of
        [Holder] -> {ok, Holder};
        [] -> quorate_route_sup:start_child(quorate_route_holder, Node)
    catch
        error:badarg -> error % Quorate doesn't run here
    end.

ask(Holder, Request, Timeout, Otherwise) ->
    try
        gen_server:call(Holder, Request, Timeout)
    catch
        exit:_ -> Otherwise
    end.
