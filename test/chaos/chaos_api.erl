%% SPDX-License-Identifier: Apache-2.0
%% Questions to members and workers from a node of the controller's host, hidden from
%% them, each with a time of its own; the controller has it run them.
-module(chaos_api).

-export([members/0, member/1, workers/0, worker/1, address/1, nodes_text/0]).
-export([generation/1, put_generation/2, generations_max/0]).
-export([statuses/0, leader/0, ask/3, on_workers/3, on_workers/4, picture/0, sandboxes/0]).
-export([store_status/0]).

-define(ASK_MS, 1500).
-define(WORKER_PORT, 4370).
-define(MEMBER_PORT, 4380).
%% Everybody is told at the start where all members will ever be.
-define(GENERATIONS_MAX, 60).

%% The member that a host has now: each one that is replaced permanently has a successor of
%% another name and port.
-spec member(chaos_host:host()) -> node().
member(Host) -> member(Host, generation(Host)).

member(Host, Generation) ->
    list_to_atom(lists:concat(["q", Host, "x", Generation, "@", test_net:address(Host)])).

-spec worker(chaos_host:host()) -> node().
worker(Host) -> list_to_atom(lists:concat(["w", Host, "@", test_net:address(Host)])).

%% Where the member of a host listens.
-spec address(chaos_host:host()) -> string().
address(Host) -> address(Host, generation(Host)).

address(Host, Generation) ->
    lists:concat([test_net:address(Host), ":", ?MEMBER_PORT + Generation]).

%% How many members a host has lost.
-spec generation(chaos_host:host()) -> non_neg_integer().
generation(Host) -> persistent_term:get({?MODULE, Host}, 0).

-spec put_generation(chaos_host:host(), non_neg_integer()) -> ok.
put_generation(Host, Generation) -> persistent_term:put({?MODULE, Host}, Generation).

-spec generations_max() -> pos_integer().
generations_max() -> ?GENERATIONS_MAX.

-spec members() -> [node()].
members() -> [member(H) || H <- chaos_plan:hosts()].

-spec workers() -> [node()].
workers() -> [worker(H) || H <- chaos_plan:hosts()].

%% Where all of them are: nobody has an epmd.
-spec nodes_text() -> string().
nodes_text() ->
    Workers = [io_lib:format("~s=~s:~b", [worker(H), test_net:address(H), ?WORKER_PORT])
               || H <- chaos_plan:hosts()],
    Members = [io_lib:format("~s=~s", [member(H, G), address(H, G)])
               || H <- chaos_plan:hosts(), G <- lists:seq(0, ?GENERATIONS_MAX)],
    lists:flatten(lists:join(",", Workers ++ Members)).

%% What each member says of itself, without asking the others.
-spec statuses() -> [{node(), map() | {error, term()}}].
statuses() ->
    each(members(), fun(M) ->
        rpc:call(M, quorate, status, [#{consistency => local}], ?ASK_MS)
    end).

%% Whom most of those that have a quorum take for the leader.
-spec leader() -> node() | undefined.
leader() ->
    Named = lists:sort([L || {_, #{leader := L, quorum := true}} <- statuses(), L =/= undefined]),
    Counted = lists:keysort(2, [{L, length([X || X <- Named, X =:= L])}
                                || L <- lists:usort(Named)]),
    case lists:reverse(Counted) of
        [{Leader, _} | _] -> Leader;
        [] -> undefined
    end.

%% What each member that answers knows about the database.
-spec store_status() -> [map()].
store_status() ->
    Ask = fun(M) -> rpc:call(M, store_manager, status, [], ?ASK_MS) end,
    [Status || {_, #{} = Status} <- each(members(), Ask)].

%% One after another until one answers.
-spec ask(module(), atom(), [term()]) -> term().
ask(M, F, A) ->
    ask(members(), M, F, A, {error, no_member}).

ask([], _, _, _, Last) ->
    Last;
ask([Member | Others], M, F, A, _) ->
    case rpc:call(Member, M, F, A, 6000) of
        {badrpc, _} = Last -> ask(Others, M, F, A, Last);
        {error, _} = Last -> ask(Others, M, F, A, Last);
        Answer -> Answer
    end.

-spec on_workers(module(), atom(), [term()]) -> [{node(), term()}].
on_workers(M, F, A) ->
    on_workers(M, F, A, ?ASK_MS).

-spec on_workers(module(), atom(), [term()], pos_integer()) -> [{node(), term()}].
on_workers(M, F, A, TimeoutMs) ->
    each(workers(), fun(W) -> rpc:call(W, M, F, A, TimeoutMs) end).

%% How all stands: members, workers, sandboxes, and what runs where.
-spec picture() -> map().
picture() ->
    Statuses = statuses(),
    Workers = ask(quorate, workers, []),
    Rows = ask(quorate, sandboxes, []),
    #{statuses => Statuses,
      workers => Workers,
      sandboxes => without_servers(Rows),
      quarantined => quarantined(Rows),
      local => on_workers(chaos_worker, local, [])}.

%% Without the servers, which sleep and wake all the time.
-spec sandboxes() -> [quorate:sandbox()] | term().
sandboxes() ->
    without_servers(ask(quorate, sandboxes, [])).

without_servers(Rows) when is_list(Rows) ->
    [Row || #{id := Id} = Row <- Rows, not chaos_server:is_server(Id)];
without_servers(Error) ->
    Error.

quarantined(Rows) when is_list(Rows) ->
    [Id || #{id := Id, status := {failed, quarantined}} <- Rows];
quarantined(_) ->
    [].

%% All at once.
each(Nodes, Fun) ->
    Self = self(),
    Asked = [{N, spawn_monitor(fun() -> Self ! {self(), Fun(N)} end)} || N <- Nodes],
    [{N, receive
             {Pid, Answer} -> true = erlang:demonitor(Ref, [flush]), Answer;
             {'DOWN', Ref, process, Pid, Why} -> {error, Why}
         end} || {N, {Pid, Ref}} <- Asked].
