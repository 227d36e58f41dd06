%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The saved starts of one limit: a server whose key is the limit's name. Only a rate with a
%% long period has such a server (erl/limiter/README.md).
%%
%% The limiter that has last read the starts is the only one that may change them. So a limiter
%% that has been replaced can't grant a start that its successor doesn't know.
-module(quorate_limit_starts).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3]).

-export_type([start/0, changes/0]).

%% The Unix time is rounded up, so that many starts share an entry. `none': no tenant is counted.
-type start() :: {At :: integer(), quorate_limit:tenant() | none}.
-type changes() :: #{start() => integer()}.
-type state() :: #{writer := binary(), serial := non_neg_integer(), starts := changes()}.
-type request() :: {read, Writer :: binary()}
                 | {change, Writer :: binary(), Serial :: pos_integer(), changes(),
                    ExpiredUntil :: integer()}.

-define(ENTRIES_MAX, 100000).
%% Twice the longest period.
-define(DELETE_MS, (48 * 3600 * 1000)).

-spec options() -> #{name := binary(), delete_after := pos_integer()}.
options() -> #{name => <<"quorate.limits">>, delete_after => ?DELETE_MS}.

-spec init(term()) -> {ok, state()}.
init(_) -> {ok, #{writer => <<>>, serial => 0, starts => #{}}}.

%% Both requests can be repeated.
-spec handle_call(request(), term(), state()) ->
          {reply, {starts, changes()} | saved | {forgot_tenants, pos_integer()} | replaced,
           state()}.
handle_call({read, Writer}, _, #{writer := Writer, starts := Starts} = State) ->
    {reply, {starts, Starts}, State};
handle_call({read, Writer}, _, #{starts := Starts} = State) ->
    {reply, {starts, Starts}, State#{writer := Writer, serial := 0}};
handle_call({change, Writer, Serial, _, _}, _, #{writer := Writer, serial := Last} = State)
  when Serial =< Last ->
    {reply, saved, State};
handle_call({change, Writer, Serial, Changes, ExpiredUntil}, _,
            #{writer := Writer, starts := Before} = State) ->
    Starts = maps:filter(fun({At, _}, Count) -> At > ExpiredUntil andalso Count > 0 end,
                         maps:merge_with(fun(_, Old, New) -> Old + New end, Before, Changes)),
    {Reply, Bounded} = bound(Starts),
    {reply, Reply, State#{serial := Serial, starts := Bounded}};
handle_call({change, _, _, _, _}, _, State) ->
    {reply, replaced, State}.

%% Internals

%% The oldest tenth of the entries lose their tenants, and still count for the whole limit.
bound(Starts) when map_size(Starts) =< ?ENTRIES_MAX ->
    {saved, Starts};
bound(Starts) ->
    Excess = map_size(Starts) - ?ENTRIES_MAX + ?ENTRIES_MAX div 10,
    {Oldest, Others} = lists:split(Excess, lists:sort(maps:to_list(Starts))),
    Merge = fun({{At, _}, Count}, Map) ->
        maps:update_with({At, none}, fun(Sum) -> Sum + Count end, Count, Map)
    end,
    {{forgot_tenants, Excess}, lists:foldl(Merge, maps:from_list(Others), Oldest)}.
