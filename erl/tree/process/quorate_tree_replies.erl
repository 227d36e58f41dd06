%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds deferred replies for {@link quorate_tree:check/3}. Saved calls share a snapshot, so a
%% saved call whose reply waits for another saved call keeps that call from being saved.
-module(quorate_tree_replies).

-export([new/0, event/2, has_deferred/1]).

-export_type([replies/0]).

%% The request that a server is handling, and those that it has handled without a reply.
-type replies() :: {Current :: [{gen_server:from(), term()}], Deferred :: [term()]} | unwatched.

-define(DEFERRED_MAX, 100).

%% @doc For the hook of the calling server.
-spec new() -> replies().
new() ->
    case quorate_tree_names:surroundings() of
        check -> {[], []};
        _ -> unwatched
    end.

%% @doc Calls within the tree are never saved calls.
-spec event(quorate_tree_otp:call_event(), replies()) -> replies().
event({call, {Caller, _} = From, Request}, {_, Deferred}) ->
    case quorate_tree_relay_protocol:is_own(Caller) of
        true -> {[], Deferred};
        false -> {[{From, Request}], Deferred}
    end;
event({reply, From}, {[{From, _}], Deferred}) ->
    {[], Deferred};
event(handled, {[{_, Request}], Deferred}) ->
    {[], lists:sublist(lists:uniq([Request | Deferred]), ?DEFERRED_MAX)};
event(_, Replies) ->
    Replies.

%% @doc Returns whether a server has deferred a reply.
-spec has_deferred(replies()) -> boolean().
has_deferred({_, Deferred}) -> Deferred =/= [];
has_deferred(unwatched) -> false.
