%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The calls about earlier states and timers, which the members answer.
-module(quorate_history_client).

-export([versions/2, state_at/3, revert/3, timers/2]).

%% @doc See {@link quorate:state_history/1}.
-spec versions(quorate:any_id(), map()) -> quorate:result([quorate:state_version()]).
versions(Id, Options) -> read(state_history, [Id], Options).

%% @doc See {@link quorate:state_at/2}.
-spec state_at(quorate:any_id(), quorate:at(), map()) ->
          {ok, term(), quorate:state_version()} | {error, quorate:reason()}.
state_at(Id, At, Options) -> read(state_at, [Id, at(At)], Options).

%% @doc See {@link quorate:revert_state/2}.
-spec revert(quorate:any_id(), quorate:at(), map()) -> quorate:result(quorate:sandbox()).
revert(Id, At, Options) ->
    known(quorate_client:once(state_replicator, revert_state, [Id, at(At), Options],
                              quorate_client:timeout(Options))).

%% @doc See {@link quorate:timers/1}.
-spec timers(quorate:any_id(), map()) -> quorate:result([quorate:timer()]).
timers(Id, Options) ->
    case read(timers, [Id], Options) of
        {ok, Timers} -> {ok, quorate_timers:list(Timers)};
        {error, Reason} -> {error, Reason}
    end.

%% Internals

read(Function, Args, Options) ->
    known(quorate_client:read(state_replicator, Function, Args ++ [Options], Options)).

known({error, {undef, _}}) -> {error, unsupported};
known(Answer) -> Answer.

at(#{'__struct__' := 'Elixir.DateTime' = Module} = Time) ->
    {time, Module:to_unix(Time, millisecond)};
at({time, #{} = Time}) -> at(Time);
at(#{version := Version}) -> Version;
at(At) -> At.
