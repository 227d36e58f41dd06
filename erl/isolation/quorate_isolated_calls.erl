%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The calls that a proxy has passed inside, by their numbers. A call may never be answered, so
%% those whose callers have stopped monitoring the proxy are forgotten. The callers of another node
%% may share a monitor (quorate_route_calls).
-module(quorate_isolated_calls).

-export([new/0, add/2, add/3, take/2, askers/1, are_awaited/1, excuse/1]).

-export_type([calls/0, asker/0]).

-record(calls, {next = 1 :: pos_integer(),
                pending = #{} :: #{pos_integer() => asker()},
                excused = #{} :: #{pos_integer() => asker()}, % delay no suspension
                sweep_at :: pos_integer()}).

-opaque calls() :: #calls{}.
%% The tag is that of a call, or what the proxy has to know of its own request.
-type asker() :: {pid(), Tag :: term()}.

-define(SWEEP_MIN, 1024).
-define(KEPT_MAX, 50000).

-spec new() -> calls().
new() -> #calls{sweep_at = ?SWEEP_MIN}.

-spec add(asker(), calls()) -> {pos_integer(), calls()}.
add(From, #calls{next = Number, pending = Pending, sweep_at = At} = Calls)
  when map_size(Pending) < At ->
    {Number, Calls#calls{next = Number rem 16#ffffffff + 1, pending = Pending#{Number => From}}};
add(From, #calls{next = Next, pending = Pending, excused = Excused} = Calls) ->
    Kept = maps:filter(fun(Number, _) -> (Next - Number) band 16#ffffffff =< ?KEPT_MAX end,
                       awaited(Pending)),
    add(From, Calls#calls{pending = Kept, excused = maps:intersect(Kept, Excused),
                          sweep_at = max(?SWEEP_MIN, 2 * map_size(Kept))}).

%% @doc A server's caller with `await' repeats its call, and so delays no suspension.
-spec add(asker(), Request :: term(), calls()) -> {pos_integer(), calls()}.
add(From, {'$quorate_server', _, #{await := true}}, Before) ->
    {Number, #calls{excused = Excused} = Calls} = add(From, Before),
    {Number, Calls#calls{excused = Excused#{Number => From}}};
add(From, _, Calls) ->
    add(From, Calls).

-spec take(non_neg_integer(), calls()) -> {asker(), calls()} | error.
take(Number, #calls{pending = Pending, excused = Excused} = Calls) ->
    case maps:take(Number, Pending) of
        {From, Rest} -> {From, Calls#calls{pending = Rest, excused = maps:remove(Number, Excused)}};
        error -> error
    end.

-spec askers(calls()) -> [asker()].
askers(#calls{pending = Pending}) -> maps:values(Pending).

%% @doc Returns whether a caller waits for a call that has come after {@link excuse/1}.
-spec are_awaited(calls()) -> boolean().
are_awaited(#calls{pending = Pending, excused = Excused}) ->
    map_size(awaited(maps:without(maps:keys(Excused), Pending))) > 0.

-spec excuse(calls()) -> calls().
excuse(#calls{pending = Pending} = Calls) -> Calls#calls{excused = Pending}.

%% Internals

awaited(Pending) when map_size(Pending) =:= 0 ->
    Pending;
awaited(Pending) ->
    {monitored_by, Watchers} = process_info(self(), monitored_by),
    Callers = maps:from_keys([origin(Watcher) || Watcher <- Watchers], true),
    maps:filter(fun(_, {Caller, _}) -> is_map_key(origin(Caller), Callers) end, Pending).

origin(Pid) when node(Pid) =/= node() -> node(Pid);
origin(Local) -> Local.
