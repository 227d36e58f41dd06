%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the views and events of an isolated server to its relays, by the rules for replies.
%% A part of the proxy's process.
-module(quorate_isolated_feed).

-export([update/2, publish/4]).

%% What the inside was last told, and whether a refusal was logged.
-define(WATCHED, '$quorate_is_watched').
-define(REFUSED, '$quorate_notice_refused').

%% @doc Between a write and its answer: tells the inside whether it has to make a view.
-spec update(quorate:id(), quorate_isolated_vm:vm()) -> ok.
update(Id, Vm) ->
    IsWatched = quorate_server_watchers:is_watched(Id),
    case put(?WATCHED, IsWatched) =:= true of
        IsWatched -> ok;
        _ -> quorate_isolated_vm:send({watched, IsWatched}, Vm)
    end.

%% @doc The term may have the atoms of `Modules'.
-spec publish(quorate:id(), quorate:epoch(), binary(), Modules :: [module()]) -> ok.
publish(Id, Epoch, Bytes, Modules) ->
    case quorate_server_watchers:is_watched(Id) of
        true -> pass_on(Id, Epoch, Bytes, Modules);
        false -> ok
    end.

pass_on(Id, Epoch, Bytes, Modules) ->
    case quorate_untrusted:decode(Bytes) of
        {ok, {event, Event}} -> quorate_server_watchers:event(Id, Epoch, Event);
        {ok, {changed, View}} -> quorate_server_watchers:changed(Id, Epoch, {changed, View});
        {ok, deleted} -> quorate_server_watchers:changed(Id, Epoch, deleted);
        {ok, _} -> refuse(Id, malformed);
        {error, Why} ->
            case is_tuple(Why) andalso quorate_untrusted:learn_atoms(Modules) of
                true -> publish(Id, Epoch, Bytes, []);
                false -> refuse(Id, Why)
            end
    end.

refuse(Id, Why) ->
    _ = put(?REFUSED, true) =:= true orelse
        logger:error("quorate: a view or an event of the isolated server ~ts is not published, "
                     "because it breaks the rules for replies: ~0tp", [quorate_log:text(Id), Why]),
    ok.
