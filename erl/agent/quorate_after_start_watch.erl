%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the trees of this node that are still handling their messages of
%% {@link quorate_tree:after_start/1}, for `quorate wait --for starts'. A question would disturb a
%% server's timeout, so it only reads what each server's hook has recorded.
-module(quorate_after_start_watch).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% The stamp of the last message that a server was seen to take, and how many more are its own.
-type watch() :: {quorate_tree_hook:stamp(), Left :: integer(), HasBegun :: boolean()}.
-type watched() :: #{pid() => {SinceMs :: integer(), watch()}}.

%% Several looks fit into the time for which a review waits for early crashes.
-define(LOOK_MS, 500).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, watched()}.
init([]) ->
    ok = quorate_start_failures:put_in_after_start([]),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), watched()) -> {reply, {error, unknown}, watched()}.
handle_call(_, _, Watched) -> {reply, {error, unknown}, Watched}.

%% quorate_tree_after_start sends this when it has put the messages into a server's mailbox.
-spec handle_cast({released, pid(), pos_integer(), quorate_tree_hook:stamp()}, watched()) ->
          {noreply, watched()}.
handle_cast({released, Pid, Count, Stamp}, Watched) ->
    _ = map_size(Watched) =:= 0 andalso erlang:send_after(?LOOK_MS, self(), look),
    {noreply, Watched#{Pid => {quorate_deadline:now_ms(), {Stamp, Count, false}}}}.

-spec handle_info(term(), watched()) -> {noreply, watched()}.
handle_info(look, Before) ->
    Watched = maps:filtermap(fun look/2, Before),
    Trees = [{Since, Id} || {Pid, {Since, {_, _, true}}} <- maps:to_list(Watched),
                            {ok, Id} <- [quorate_tree_names:tree_of(Pid)]],
    ok = quorate_start_failures:put_in_after_start(Trees),
    _ = map_size(Watched) > 0 andalso erlang:send_after(?LOOK_MS, self(), look),
    {noreply, Watched};
handle_info(_, Watched) ->
    {noreply, Watched}.

%% Internals

look(Pid, {Since, Before}) ->
    case next(Pid, Before) of
        {true, Watch} -> {true, {Since, Watch}};
        false -> false
    end.

next(Pid, Watch) ->
    case quorate_tree_hook:stamps(Pid) of
        none -> false;
        Stamps -> next(quorate_tree_hook:stamp(Stamps), quorate_tree_hook:handling(Stamps), Watch)
    end.

%% A server that is always busy has finished once it has taken more messages than it was given.
next(Stamp, _, {Released, _, false} = Watch) when Stamp < Released -> {true, Watch};
next(_, none, _) -> false;
next(Stamp, _, {Stamp, _, _} = Watch) -> {true, Watch};
next(_, _, {_, 0, _}) -> false;
next(Stamp, _, {_, Left, _}) -> {true, {Stamp, Left - 1, true}}.
