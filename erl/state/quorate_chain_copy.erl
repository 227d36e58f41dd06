%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts a chained sandbox with a conflict copy that is a chain, too: that of a revert, or of
%% a sandbox from another cluster. A part of quorate_conflict.
-module(quorate_chain_copy).

-export([open/3, to_keep/2, take/4, merge/3, timers/1]).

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
%% yet gets the copy's history as well. `Change' may have a state in place of the copy's.
-spec take(quorate_history:history(), About :: term(), quorate_chain_store:change(),
           quorate_chain_store:store()) ->
          {ok, quorate_chain_store:store()} | {error, quorate:reason()}.
take(History, #{revert := Version}, Change, Store) ->
    put_newest(Change#{reverted_to => Version}, History, Store);
take(History, _, Change, Store) ->
    case quorate_chain_store:adopt(History, Store) of
        {ok, Adopted} when is_map_key(state, Change) ->
            put_newest(Change, History, Adopted);
        {ok, Adopted} ->
            {ok, quorate_chain_store:restored(unix_ms(), Adopted)};
        exists ->
            put_newest(Change, History, Store)
    end.

%% @doc Makes a state that a policy has merged of both sides the next version. It gets the timers of
%% both; for the same key, that of the owner.
-spec merge(State :: term(), quorate_history:history() | none, quorate_chain_store:store()) ->
          {ok, quorate_chain_store:store()} | {error, quorate:reason()}.
merge(State, History, Store) ->
    Change = #{state => quorate_chain_store:encode(State)},
    Both = maps:merge(timers(History, Store), quorate_chain_store:timers(Store)),
    case quorate_chain_store:put(Change#{timers => quorate_timer_set:new(Both)}, Store) of
        {error, {badarg, {limit, timers}}} ->
            logger:warning("quorate: a merged state keeps only the timers of its owner, because "
                           "those of both sides exceed the limit; the conflict copy has the rest"),
            quorate_chain_store:put(Change, Store);
        Put ->
            Put
    end.

%% @doc Returns the timers with which the state of a copy returns.
-spec timers(quorate_history:history() | none) -> quorate_timers:timers().
timers(none) ->
    #{};
timers(History) ->
    {_, {_, Bytes}} = quorate_history:newest(History),
    quorate_timers:restored(unix_ms(), quorate_timers:decode(Bytes)).

%% Internals

history(none, Stored, Limits) ->
    quorate_history:open(Stored, Limits, 0);
%% A backup may have the writes of a deployment that was reverted later.
history(Release, Stored, Limits) ->
    History = quorate_chain_release:open(Stored, 0),
    {{Epoch, Seq}, _} = quorate_history:newest(History),
    quorate_history:configure(
      Limits, case quorate_chain_return:rollback(unix_ms(), History, Release) of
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

unix_ms() -> os:system_time(millisecond).

timers(History, Store) ->
    case quorate_chain_store:has_timers(Store) of
        true -> timers(History);
        false -> #{}
    end.

put_newest(Change, History, Store) ->
    {_, {State, _}} = quorate_history:newest(History),
    Timers = quorate_timer_set:new(timers(History, Store)),
    quorate_chain_store:put(maps:merge(#{state => State, timers => Timers}, Change), Store).
