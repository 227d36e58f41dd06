%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Searches for the processes that have survived their parents (quorate_descendants).
%%
%% A search examines every process of the node, and much work can crash at once, as when a database
%% fails. So the callers that arrive during a search share the next search. It runs at normal
%% priority, so that it delays no renewal of a lock or a lease.
-module(quorate_orphan_search).
-behaviour(gen_server).

-export([start_link/0, find/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type asked() :: [{gen_server:from(), [quorate_descendants:key()]}].

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Searches in the calling process where Quorate doesn't run, as in an isolated sandbox.
-spec find([quorate_descendants:key()]) -> [pid()].
find(Keys) ->
    try gen_server:call(?MODULE, {find, Keys}, infinity)
    catch exit:_ -> of_keys(Keys, search(Keys))
    end.

-spec init([]) -> {ok, asked()}.
init([]) ->
    {ok, []}.

-spec handle_call(term(), gen_server:from(), asked()) ->
          {noreply, asked()} | {reply, {error, unknown}, asked()}.
handle_call({find, Keys}, From, Asked) ->
    _ = Asked =:= [] andalso (self() ! search),
    {noreply, [{From, Keys} | Asked]};
handle_call(_, _, Asked) ->
    {reply, {error, unknown}, Asked}.

-spec handle_cast(term(), asked()) -> {noreply, asked()}.
handle_cast(_, Asked) ->
    {noreply, Asked}.

%% Hibernates to free the list of all processes.
-spec handle_info(term(), asked()) -> {noreply, asked()} | {noreply, asked(), hibernate}.
handle_info(search, Asked) ->
    Found = search(lists:append([Keys || {_, Keys} <- Asked])),
    lists:foreach(fun({From, Keys}) -> gen_server:reply(From, of_keys(Keys, Found)) end, Asked),
    {noreply, [], hibernate};
handle_info(_, Asked) ->
    {noreply, Asked}.

%% Internals

search(Keys) ->
    maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, Pid}) -> Pid end,
                          quorate_descendants:orphans(maps:from_keys(Keys, true))).

of_keys(Keys, Found) -> lists:usort(lists:append([maps:get(Key, Found, []) || Key <- Keys])).
