%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts a chained sandbox with a conflict copy that is a chain, too: that of a revert, or of
%% a sandbox from another cluster. A part of quorate_conflict.
-module(quorate_chain_copy).

-export([open/3, to_keep/2, take/3]).

%% @doc Returns the state in a copy, and its chain unless it is a plain state. Throws `unreadable'.
-spec open(quorate:id(), {quorate:version(), binary()}, Options :: map()) ->
          {undefined | {ok, term()}, quorate_history:history() | none}.
open(Id, {_, <<131, Value/binary>> = Bytes} = Stored, Options) ->
    try
        case quorate_chain:decode(Value) of
            plain ->
                {state(Bytes), none};
            _ ->
                History = history(quorate_chain_release:new(Id), Stored,
                                  quorate_history:limits(Options)),
                {_, {State, _}} = quorate_history:newest(History),
                {state(State), History}
        end
    catch
        error:badarg -> throw(unreadable)
    end.

%% @doc Returns what a copy of a stored value holds: its chain, which has the timers, or else its
%% plain state.
-spec to_keep(quorate_history:stored(), State :: term()) -> term().
to_keep({_, <<131, Value/binary>>}, State) ->
    case quorate_chain:decode(Value) of
        plain -> State;
        _ -> {'$quorate_chain', Value}
    end;
to_keep(none, State) ->
    State.

%% @doc Makes the state and the timers of the copy the next version. A sandbox that has no value
%% yet gets the copy's history as well.
-spec take(quorate_history:history(), About :: term(), quorate_chain_store:store()) ->
          {ok, quorate_chain_store:store()} | {error, quorate:reason()}.
take(History, #{revert := Version}, Store) ->
    put_newest(#{reverted_to => Version}, History, Store);
take(History, _, Store) ->
    case quorate_chain_store:adopt(History, Store) of
        {ok, Adopted} ->
            Timers = quorate_chain_store:timers(Adopted),
            case restored(Timers) of
                Timers -> {ok, Adopted};
                _ -> put_newest(#{}, History, Adopted)
            end;
        exists ->
            put_newest(#{}, History, Store)
    end.

%% Internals

history(none, Stored, Limits) ->
    quorate_history:open(Stored, Limits, 0);
%% A backup may have the writes of a deployment that was reverted later.
history(Release, Stored, Limits) ->
    History = quorate_chain_release:open(Stored, 0),
    {{Epoch, Seq}, _} = quorate_history:newest(History),
    quorate_history:configure(
      Limits, case quorate_chain_release:base(History, Release) of
                  {Base, Extras} ->
                      quorate_history:add({{Epoch, Seq + 1}, 0}, Base, Extras, History);
                  none -> History
              end).

state(<<>>) ->
    undefined;
state(Bytes) ->
    case quorate_etf:decode(Bytes) of
        undefined -> undefined;
        State -> {ok, State}
    end.

restored(Timers) -> quorate_timers:restored(os:system_time(millisecond), Timers).

put_newest(Change, History, Store) ->
    {_, {State, Bytes}} = quorate_history:newest(History),
    Timers = case quorate_chain_store:has_timers(Store) of
                 true -> restored(quorate_timers:decode(Bytes));
                 false -> #{}
             end,
    quorate_chain_store:put(Change#{state => State, timers => Timers}, Store).
