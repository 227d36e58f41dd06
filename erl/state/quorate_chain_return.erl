%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes the record with which an earlier state returns to its chain. Its timers follow
%% quorate_timers:restored/2, and its outbox quorate_outbox_return. Pure.
-module(quorate_chain_return).

-export([rollback/3, restore/2]).

-export_type([stored/0]).

-type stored() :: {quorate_history:content(), Extras :: binary()}.

%% @doc If the newest record is reverted, returns that of its base. It belongs to no deployment.
-spec rollback(Now :: integer(), quorate_history:history(),
               quorate_chain_release:release() | none) -> stored() | none.
rollback(_, _, none) ->
    none;
rollback(Now, History, Release) ->
    case quorate_chain_release:base(History, Release) of
        {#{version := Version} = Head, {Base, Timers}} ->
            {_, {Dropped, _}} = quorate_history:newest(History),
            Content = {quorate_outbox_return:replace_encoded(Base, Dropped), Timers},
            record(Now, Content, Version, maps:remove(deployment, quorate_chain:describe(Head)));
        _ ->
            none
    end.

%% @doc For a cluster that was restored or adopted at that time. Returns `none' unless the timers
%% have to change, so only the first owner of a state adds a record.
-spec restore(At :: integer(), quorate_history:history()) -> stored() | none.
restore(At, History) ->
    case quorate_history:newest(History) of
        {_, {_, Bytes} = Content} ->
            Timers = quorate_timers:decode(Bytes),
            case quorate_timers:restored(At, Timers) of
                Timers -> none;
                _ -> record(At, Content, none, quorate_chain_release:origin(History))
            end;
        none ->
            none
    end.

%% Internals

record(Now, {State, Bytes}, RevertedTo, Origin) ->
    Timers = quorate_timers:restored(Now, quorate_timers:decode(Bytes)),
    {ok, Encoded} = quorate_timers:encode(Timers),
    Release = quorate_chain:release_extra(maps:get(deployment, Origin, 0),
                                          maps:get(schema, Origin, none)),
    Extras = quorate_chain:extras(quorate_timer_set:new(Timers), RevertedTo),
    {{State, Encoded}, <<Extras/binary, Release/binary>>}.
