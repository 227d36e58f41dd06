%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The rules of releases for the chain of a sandbox with the option `app'; a part of
%% quorate_chain_store. test/sim/models/rollback.py checks them:
%%
%% <ul>
%% <li>Each record names the schema and the deployment that wrote it.</li>
%% <li>An owner begins with the newest record whose deployment was not reverted.</li>
%% <li>The record with which a deployment began, its base, stays until that is finished.</li>
%% </ul>
%%
%% The newest record of a reverted deployment stays, too, until an operator discards it, or its
%% server is deleted.
-module(quorate_chain_release).

-export([new/1, open/2, base/2, pin/3, fit/3, forget/2, extras/1, deployment/1, has_pins/1]).
-export([check/2, origin/1]).

-export_type([release/0]).

-record(release, {id :: quorate:id(),
                  deployment :: non_neg_integer(),
                  schema :: non_neg_integer() | none,
                  reverted :: [pos_integer()],
                  pins = [] :: [{quorate_deployment_table:pin(), quorate_history:pinned()}]}).

-opaque release() :: #release{}.

%% More than the head and the extras of a record.
-define(HEAD_SIZE, 128).

%% @doc Returns `none' for a sandbox without the option `app'.
-spec new(quorate:id()) -> release() | none.
new(Id) ->
    case quorate_deployment_table:granted(Id) of
        #{app := App, deployment := Number, reverted := Reverted} ->
            #release{id = Id, deployment = Number, schema = quorate_release:schema(App),
                     reverted = Reverted -- [Number]};
        none ->
            none
    end.

%% @doc Reads a stored value with all of its records, whatever the limits of its history.
-spec open(quorate_history:stored(), Now :: integer()) -> quorate_history:history().
open(Stored, Now) -> quorate_history:open(Stored, #{max_age => infinity}, Now).

%% @doc If the newest record is reverted, returns the record to go back to.
-spec base(quorate_history:history(), release()) -> quorate_history:pinned() | none.
base(History, #release{reverted = Reverted}) ->
    case first(fun(Number) -> not lists:member(Number, Reverted) end, History) of
        [{Place, Head}] when Place > 1 -> {Head, quorate_history:content(Place, History)};
        _ -> none
    end.

%% @doc Finds the records that must stay. A sandbox without a record gets an empty base, so a
%% missing base never means that there was no state.
-spec pin(quorate:epoch(), quorate_history:history(), release()) ->
          {quorate_history:history(), release()}.
pin(Epoch, History, #release{deployment = Own, reverted = Reverted} = Release) ->
    IsBase = fun(Number) -> not lists:member(Number, [Own | Reverted]) end,
    Found = [{Place, Head, {base, Own}} || Own =/= 0, {Place, Head} <- first(IsBase, History)]
        ++ [{Place, Head, {dropped, Number}}
            || Number <- Reverted, {Place, Head} <- first(fun(N) -> N =:= Number end, History)],
    Pins = [{Why, {Head, quorate_history:content(Place, History)}}
            || {Place, Head, Why} <- lists:sort(Found), quorate_deployment_table:is_needed(Why)],
    Empty = case Own =/= 0 andalso quorate_history:newest(History) =:= none of
                true ->
                    [{{base, Own}, quorate_history:empty({Epoch, 0}, os:system_time(millisecond))}];
                false ->
                    []
            end,
    with_pins(Pins ++ Empty, History, Release).

%% @doc Before a write of this size: releases what is no longer needed. `error': the write and the
%% base don't fit into one value. Dropped states give way, or a rollback could block a sandbox.
-spec fit(non_neg_integer(), quorate_history:history(), release() | none) ->
          {ok, quorate_history:history(), release() | none} | error.
fit(Size, History, #release{id = Id, pins = [_ | _] = Before} = Release) ->
    Needed = [Pin || {Why, _} = Pin <- Before, quorate_deployment_table:is_needed(Why)],
    Bases = [Pin || {{base, _}, _} = Pin <- Needed],
    case [Pins || Pins <- [Needed, Bases], Size + size_of(Pins) =< quorate_history:content_max()] of
        [Before | _] ->
            {ok, History, Release};
        [Pins | _] ->
            _ = Pins =:= Needed orelse
                logger:warning("quorate: sandbox ~ts discards the state that a rollback has "
                               "dropped, because its own state needs the space",
                               [quorate_log:text(Id)]),
            {Pinned, Next} = with_pins(Pins, History, Release),
            {ok, Pinned, Next};
        [] ->
            error
    end;
fit(_, History, Release) ->
    {ok, History, Release}.

%% @doc For a deleted server: releases all but the base, which then stays no longer than its pin.
-spec forget(quorate_history:history(), release() | none) ->
          {quorate_history:history(), release() | none}.
forget(History, #release{pins = Pins} = Release) ->
    with_pins([{Why, {quorate_chain:mark_deleted(Head), Content}}
               || {{base, _} = Why, {Head, Content}} <- Pins], History, Release);
forget(History, none) ->
    {History, none}.

%% @doc Returns the extra of a new record.
-spec extras(release() | none) -> binary().
extras(#release{deployment = Number, schema = Schema}) ->
    quorate_chain:release_extra(Number, Schema);
extras(none) ->
    <<>>.

-spec deployment(release() | none) -> non_neg_integer().
deployment(#release{deployment = Number}) -> Number;
deployment(none) -> 0.

%% @doc Returns whether the chain keeps a state that a removal of the sandbox would lose.
-spec has_pins(release() | none) -> boolean().
has_pins(#release{pins = Pins}) ->
    lists:any(fun({Why, {_, Content}}) ->
                      Content =/= {<<>>, <<>>} andalso quorate_deployment_table:is_needed(Why)
              end, Pins);
has_pins(none) ->
    false.

%% @doc Returns the schema and the deployment of the newest record, as far as it names them.
-spec origin(quorate_history:history()) -> map().
origin(History) ->
    case quorate_history:heads(History) of
        [Head | _] -> maps:with([schema, deployment], quorate_chain:describe(Head));
        [] -> #{}
    end.

%% @doc The last guard, for states that come from another cluster, or from log entries that a
%% recovery has lost.
-spec check(Origin :: map(), release() | none) -> ok | {newer_schema, integer(), integer()}.
check(#{schema := Stored}, #release{schema = Own}) when is_integer(Own), Stored > Own ->
    {newer_schema, Stored, Own};
check(_, _) ->
    ok.

%% Internals

%% Returns the newest record whose deployment passes the test, with its place.
first(Is, History) ->
    lists:sublist([{Place, Head}
                   || {Place, Head} <- lists:enumerate(quorate_history:heads(History)),
                      Is(maps:get(deployment, quorate_chain:describe(Head), 0))], 1).

with_pins(Pins, History, Release) ->
    {quorate_history:pin([Record || {_, Record} <- Pins], History), Release#release{pins = Pins}}.

size_of(Pins) ->
    lists:sum([?HEAD_SIZE + byte_size(State) + byte_size(Timers)
               || {_, {_, {State, Timers}}} <- Pins]).
