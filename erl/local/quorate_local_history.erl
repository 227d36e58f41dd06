%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What members do with chains (quorate_chain), for local mode. Pure. A stored value is as in
%% a start order. Errors are thrown as `{error, Reason}'.
-module(quorate_local_history).

-export([append/4, state/1, versions/2, state_at/3, timers/1, find/3, revert/4]).

-export_type([revert/0]).

-type stored() :: quorate_history:stored().
-opaque revert() :: {quorate:version(), quorate_history:content()}.

%% @doc Returns the value after a `write_chain'.
-spec append(stored(), quorate:epoch(), binary(), Base :: term()) -> binary().
append(_, _, Bytes, none) ->
    <<131, Bytes/binary>>;
append({{Epoch, Seq}, Value}, Epoch, Bytes, {Seq, Size, _}) when byte_size(Value) =:= Size + 1 ->
    <<Value/binary, Bytes/binary>>;
append(_, _, _, _) ->
    throw({error, {behind, none}}).

%% @doc Answers `recover_state'.
-spec state(stored()) -> {ok, term(), quorate:version()}.
state(Stored) ->
    {_, Content} = newest(Stored),
    {ok, decode(Content), element(1, Stored)}.

-spec versions(stored(), Options :: map()) -> {ok, [quorate:state_version()]}.
versions(Stored, Options) ->
    {ok, [quorate_chain:describe(Head) || Head <- quorate_history:heads(open(Stored, Options))]}.

-spec state_at(stored(), term(), Options :: map()) -> {ok, term(), map()}.
state_at(Stored, latest, _) ->
    History = quorate_history:open(Stored, none, 0),
    state_in(locate(latest, Stored, quorate_history:heads(History)), History);
state_at(Stored, At, Options) ->
    History = open(Stored, Options),
    state_in(locate(At, Stored, quorate_history:heads(History)), History).

-spec timers(stored()) -> {ok, quorate_timers:timers()}.
timers(none) ->
    {ok, #{}};
timers(Stored) ->
    {_, {_, Timers}} = newest(Stored),
    {ok, quorate_timers:decode(Timers)}.

%% @doc Returns the version that `revert_state' means.
-spec find(stored(), term(), Options :: map()) -> revert().
find(Stored, At, Options) ->
    History = open(Stored, Options),
    case {locate(At, Stored, quorate_history:heads(History)), At} of
        {{_, #{version := Version}, false}, {Epoch, _}} when is_integer(Epoch) ->
            throw({error, {thinned, Version}});
        {{Place, #{version := Version}, _}, _} ->
            {Version, quorate_history:content(Place, History)}
    end.

%% @doc Returns the value with that version as its newest one.
-spec revert(stored(), revert(), quorate:version(), Options :: map()) -> binary().
revert(Stored, {Earlier, {Old, Bytes}}, Version, Options) ->
    Now = os:system_time(millisecond),
    Before = quorate_history:open(Stored, quorate_history:limits(Options), Now),
    {_, {Present, _}} = quorate_history:newest(Before),
    State = quorate_outbox_return:replace_encoded(Old, Present),
    Timers = quorate_timers:restored(Now, quorate_timers:decode(Bytes)),
    {ok, Restored} = quorate_timers:encode(Timers),
    Extras = quorate_chain:extras(quorate_timer_set:new(Timers), Earlier),
    History = quorate_history:add({Version, Now}, {State, Restored}, Extras, Before),
    <<131, (quorate_history:bytes_from(0, quorate_history:compact(Now, History)))/binary>>.

%% Internals

newest(none) -> throw({error, not_found});
newest(Stored) -> quorate_history:newest(quorate_history:open(Stored, none, 0)).

%% The history begins with the first write after the option was set.
open(Stored, Options) ->
    case {quorate_history:limits(Options), Stored} of
        {none, _} when is_map_key(app, Options) -> open(Stored, Options#{history => true});
        {none, _} -> throw({error, {badarg, no_history}});
        {Limits, {_, <<131, 16#C8, _/binary>>}} -> quorate_history:open(Stored, Limits, 0);
        {Limits, _} -> quorate_history:open(none, Limits, 0)
    end.

decode({<<>>, _}) -> throw({error, not_found});
decode({State, _}) -> quorate_etf:decode(State).

state_in({Place, Head, IsExact}, History) ->
    {_, Timers} = Content = quorate_history:content(Place, History),
    Row = (quorate_chain:describe(Head))#{exact => IsExact},
    {ok, decode(Content), with_digest(quorate_timers:as_set(quorate_timers:decode(Timers)), Row)}.

with_digest(Timers, Row) when map_size(Timers) =:= 0 ->
    Row;
with_digest(Timers, Row) ->
    <<Digest:64, _/binary>> = erlang:md5(term_to_binary(Timers, [deterministic])),
    Row#{timers_digest => Digest}.

locate(latest, _, Heads) ->
    first(fun(_, _) -> true end, 1, true, Heads);
locate(previous, _, Heads) ->
    first(fun(Place, _) -> Place =:= 2 end, 1, true, Heads);
locate({time, Ms}, _, Heads) when is_integer(Ms), Ms >= 0 ->
    first(fun(_, #{time := Time}) -> Time =< Ms end, 1, true, Heads);
locate({Epoch, Seq} = At, Stored, Heads) when is_integer(Epoch), is_integer(Seq) ->
    Stored =/= none andalso At =< element(1, Stored) orelse throw({error, not_found}),
    {Place, #{version := Found} = Head, IsExact} =
        first(fun(_, #{version := Version}) -> Version =< At end, 1, true, Heads),
    {Place, Head, IsExact orelse Found =:= At};
locate(_, _, _) ->
    throw({error, {badarg, at}}).

first(Is, Place, IsExact, [#{after_gap := IsAfterGap} = Head | Older]) ->
    case Is(Place, Head) of
        true -> {Place, Head, IsExact};
        false -> first(Is, Place + 1, not IsAfterGap, Older)
    end;
first(_, _, _, []) ->
    throw({error, not_found}).
