%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The names of local mode. They live in memory, like their processes. Pure.
-module(quorate_local_names).

-export([new/0, count/1, register/5, update/4, unregister/3, lookup/2, list/2]).

-export_type([names/0]).

-opaque names() :: gb_trees:tree(binary(), quorate:entry()).

-define(META_MAX, 16384).
-define(LIST_MAX, 10000).

-spec new() -> names().
new() -> gb_trees:empty().

-spec count(names()) -> non_neg_integer().
count(Names) -> gb_trees:size(Names).

-spec register(term(), pid(), term(), quorate:epoch(), names()) ->
          {quorate:result(quorate:epoch()), names()}.
register(_, Pid, _, _, Names) when node(Pid) =/= node() ->
    {{error, {badarg, not_a_worker}}, Names};
register(Name, Pid, Meta, Epoch, Names) ->
    _ = quorate_local_input:bytes(Meta, ?META_MAX, meta),
    case lookup(Name, Names) of
        {ok, #{pid := Holder}} ->
            {{error, {already_exists, Holder}}, Names};
        {error, not_found} ->
            Entry = #{name => Name, pid => Pid, epoch => Epoch, meta => Meta},
            {{ok, Epoch}, gb_trees:insert(quorate_local_input:name(Name), Entry, Names)}
    end.

-spec update(term(), pid(), term(), names()) -> {ok | {error, not_found}, names()}.
update(Name, Pid, Meta, Names) ->
    _ = quorate_local_input:bytes(Meta, ?META_MAX, meta),
    case lookup(Name, Names) of
        {ok, #{pid := Pid} = Entry} ->
            {ok, gb_trees:update(quorate_local_input:name(Name), Entry#{meta := Meta}, Names)};
        _ ->
            {{error, not_found}, Names}
    end.

-spec unregister(term(), pid(), names()) -> {ok | {error, not_found}, names()}.
unregister(Name, Pid, Names) ->
    case lookup(Name, Names) of
        {ok, #{pid := Pid}} -> {ok, gb_trees:delete(quorate_local_input:name(Name), Names)};
        _ -> {{error, not_found}, Names}
    end.

-spec lookup(term(), names()) -> {ok, quorate:entry()} | {error, not_found}.
lookup(Name, Names) ->
    case gb_trees:lookup(quorate_local_input:name(Name), Names) of
        {value, Entry} -> {ok, Entry};
        none -> {error, not_found}
    end.

-spec list(map(), names()) -> [quorate:entry()].
list(#{worker := Worker}, _) when Worker =/= node() ->
    [];
list(Options, Names) ->
    After = case Options of
                #{'after' := Name} -> quorate_local_input:name(Name);
                #{} -> <<>>
            end,
    take(gb_trees:next(gb_trees:iterator_from(<<After/binary, 0>>, Names)),
         min(?LIST_MAX, maps:get(limit, Options, ?LIST_MAX))).

%% Internals

take({_, Entry, Iterator}, Left) when Left > 0 -> [Entry | take(gb_trees:next(Iterator), Left - 1)];
take(_, _) -> [].
