%% SPDX-License-Identifier: Apache-2.0
%% Large trees for the part `sizes' of trees_bench. Each has the counter `a'. This runs on its node.
-module(trees_large).
-export([create/2, add/2, neighbor/1, wake/1, finish/2, refuse/1]).
-export([start_link/1, init/1, handle_call/3]).

-define(WAIT, #{timeout => 120000}).

create(Kind, Count) ->
    Id = list_to_binary(lists:concat([Kind, "-", Count])),
    {ok, #{pid := Root}} =
        quorate:create_sandbox(Id, {?MODULE, start_link, [{Kind, Count}]}, ?WAIT#{tree => true}),
    [fill(Kind, N, Root) || Kind =:= rooms orelse Kind =:= pool, N <- lists:seq(1, Count)],
    add(Id, 3),
    Id.

add(Id, Calls) ->
    lists:foreach(fun(_) -> {ok, _} = quorate:call({Id, a}, add, ?WAIT#{save => true}) end,
                  lists:seq(1, Calls)).

%% The reductions of an idle child, which are 0 unless it is read or frozen.
neighbor(Id) ->
    {ok, Pid} = quorate:call({Id, 1}, pid),
    add(Id, 2),
    {_, Before} = process_info(Pid, reductions),
    add(Id, 5),
    (element(2, process_info(Pid, reductions)) - Before) / 5.

wake(Id) ->
    ok = quorate:sleep(Id),
    await_sleep(Id),
    {Before, _} = statistics(exact_reductions),
    {ok, _} = quorate:call({Id, a}, add, ?WAIT),
    [{"reductions", float(element(1, statistics(exact_reductions)) - Before)}].

%% Until the supervisor answers again.
finish(Id, Count) ->
    {ok, #{pid := Root}} = quorate:sandbox(Id),
    Pool = pool(Root),
    Pids = [Pid || {_, Pid, _, _} <- lists:sublist(supervisor:which_children(Pool), Count)],
    Times = [element(1, timer:tc(fun() -> gen_server:stop(Pid), sys:statistics(Pool, get) end))
             || Pid <- Pids],
    [{"us", float(quorate_bench:median(Times))}].

refuse(Id) ->
    {Us, {error, {not_saved, _}}} = timer:tc(quorate, call, [{Id, a}, share, ?WAIT#{save => true}]),
    Us / 1000.

fill(pool, _, Parent) ->
    {ok, _} = supervisor:start_child(pool(Parent), []);
fill(rooms, N, Root) ->
    {ok, Room} = supervisor:start_child(Root, supervisor({room, N}, room)),
    fill(pool, N, Room).

pool(Parent) -> element(2, lists:keyfind(pool, 1, supervisor:which_children(Parent))).

await_sleep(Id) ->
    case quorate:sandbox(Id) of
        {ok, #{status := sleeping}} -> ok;
        _ -> timer:sleep(10), await_sleep(Id)
    end.

%% The tree

start_link(Shape) -> supervisor:start_link(?MODULE, Shape).

init(counter) ->
    {ok, {0, element(1, rand:bytes_s(256, rand:seed_s(exsss)))}};
init({table, Access, Rows}) ->
    {ok, ets:insert(ets:new(?MODULE, [Access]), [{N, N, item} || N <- lists:seq(1, Rows)])};
init(pool) ->
    {ok, {#{strategy => simple_one_for_one}, [(server(child, counter))#{restart => transient}]}};
init(room) ->
    {ok, {#{}, [supervisor(pool, pool)]}};
init({Kind, Count}) ->
    Others = case Kind of
                 children -> [server(N, counter) || N <- lists:seq(1, Count)];
                 pool -> [supervisor(pool, pool)];
                 rooms -> [];
                 Access -> [server(1, {table, Access, Count})]
             end,
    {ok, {#{}, [server(a, counter) | Others]}}.

handle_call(add, _, {Count, Data}) -> {reply, Count + 1, {Count + 1, Data}};
handle_call(pid, _, State) -> {reply, self(), State};
handle_call(share, _, _) -> {reply, ok, lists:foldl(fun(_, T) -> {T, T} end, 0, lists:seq(1, 27))}.

server(Id, Arg) -> #{id => Id, start => {gen_server, start_link, [?MODULE, Arg, []]}}.

supervisor(Id, Shape) -> #{id => Id, start => {?MODULE, start_link, [Shape]}, type => supervisor}.
