%% SPDX-License-Identifier: Apache-2.0
%% A supervision tree with a table and dynamic children. The fixtures contain its name, its child
%% ids and its states, so these must stay as they are.
-module(compat_tree).
-export([start_link/0, start_counter/0, init/1, handle_call/3]).

start_link() -> supervisor:start_link(?MODULE, root).

start_counter() -> gen_server:start_link(?MODULE, counter, []).

init(root) ->
    {ok, {#{}, [counter(cash), counter(spare), counter(cache),
                #{id => pool, type => supervisor,
                  start => {supervisor, start_link, [?MODULE, pool]}},
                #{id => index,
                  start => {gen_server, start_link, [?MODULE, {index, self()}, []]}}]}};
init(pool) ->
    {ok, {#{strategy => simple_one_for_one}, [counter(dynamic)]}};
init(counter) ->
    {ok, 0};
init({index, Root}) ->
    {ok, #{root => Root, table => ets:new(index, [])}}.

handle_call({add, N}, _, Count) ->
    {reply, Count + N, Count + N};
handle_call({open, Name}, _, #{root := Root, table := Table} = Index) ->
    {pool, Pool, _, _} = lists:keyfind(pool, 1, supervisor:which_children(Root)),
    {ok, Pid} = supervisor:start_child(Pool, []),
    {reply, ets:insert_new(Table, {Name, Pid}), Index};
handle_call({add, Name, N}, _, #{table := Table} = Index) ->
    {reply, gen_server:call(ets:lookup_element(Table, Name, 2), {add, N}), Index}.

counter(Id) -> #{id => Id, start => {?MODULE, start_counter, []}}.
