%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the views and events of an isolated server to its relays, by the rules for replies.
%% A part of the proxy's process.
-module(quorate_isolated_feed).

-export([update/2, publish/4, keep/5, run/3]).

%% What the inside was last told, and whether a refusal was logged.
-define(WATCHED, '$quorate_is_watched').
-define(REFUSED, '$quorate_notice_refused').
%% A unique integer from before the first kept event.
-define(BEGAN, '$quorate_kept_since').
%% Each event takes the name of its run to each relay.
-define(NAME_MAX, 1024).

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

%% @doc Keeps an event of the run with this number and encoded name. A refused event or name
%% leaves a gap. The store gets what this node has encoded, so that no relay decodes untrusted
%% bytes.
-spec keep(quorate:id(), quorate:epoch(), {non_neg_integer(), Name :: binary()}, binary(),
           Modules :: [module()]) -> ok.
keep(Id, Epoch, {Number, EncodedName}, Bytes, Modules) ->
    {Name, Decoded} = case decode_name(EncodedName, Modules) of
                          {ok, Given} -> {Given, quorate_untrusted:decode(Bytes, Modules)};
                          {error, Fault} -> {{unsafe_name, Number}, {error, {name, Fault}}}
                      end,
    Event = case Decoded of
                {ok, Term} -> quorate_untrusted:encode(Term);
                {error, _} when Bytes =:= <<>> -> skipped;
                {error, Why} -> ok = refuse(Id, Why), refused
            end,
    quorate_server_kept:keep((run(Id, Epoch, Number))#{name := Name}, Event, fun() -> true end).

%% @doc Describes a run for the store, without its name.
-spec run(quorate:id(), quorate:epoch(), non_neg_integer()) -> quorate_server_kept:run().
run(Id, Epoch, Number) ->
    _ = get(?BEGAN) =:= undefined andalso put(?BEGAN, erlang:unique_integer([monotonic, positive])),
    #{id => Id, epoch => Epoch, server => self(), number => Number, name => none,
      began => get(?BEGAN)}.

pass_on(Id, Epoch, Bytes, Modules) ->
    case quorate_untrusted:decode(Bytes, Modules) of
        {ok, {event, Event}} -> quorate_server_watchers:event(Id, Epoch, Event);
        {ok, {changed, View}} -> quorate_server_watchers:changed(Id, Epoch, {changed, View});
        {ok, deleted} -> quorate_server_watchers:changed(Id, Epoch, deleted);
        {ok, _} -> refuse(Id, malformed);
        {error, Why} -> refuse(Id, Why)
    end.

decode_name(Bytes, _) when byte_size(Bytes) > ?NAME_MAX -> {error, too_large};
decode_name(Bytes, Modules) -> quorate_untrusted:decode(Bytes, Modules).

refuse(Id, Why) ->
    _ = put(?REFUSED, true) =:= true orelse
        logger:error("quorate: a view or an event of the isolated server ~ts is not published, "
                     "because it breaks the rules for replies: ~0tp", [quorate_log:text(Id), Why]),
    ok.
