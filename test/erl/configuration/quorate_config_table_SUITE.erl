%% SPDX-License-Identifier: Apache-2.0
%% A worker's copy of the cluster's configuration, without a cluster.
-module(quorate_config_table_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(TABLE, quorate_config_table).
-define(KEYS, [<<"a.1">>, <<"a.2">>, <<"b">>]).

all() ->
    [patches_and_tables_agree_with_a_model, late_and_unfitting_updates,
     a_patch_costs_the_same_in_a_large_table].

init_per_testcase(_, Config) ->
    ok = ?TABLE:new(),
    Config.

end_per_testcase(_, _) ->
    ets:delete(?TABLE).

patches_and_tables_agree_with_a_model(_) ->
    _ = rand:seed(exsss, 1),
    ok = ?TABLE:put(whole(0, #{})),
    {Items, _, _} = lists:foldl(fun step/2, {#{}, #{}, ?TABLE:view(<<"a.">>)}, lists:seq(1, 2000)),
    ok = ?TABLE:put(patch(2000, 2001, maps:map(fun(_, _) -> item(<<>>) end, Items))),
    ?assertEqual([head, last, revision, serial],
                 lists:sort([element(1, Row) || Row <- ets:tab2list(?TABLE)])).

step(Revision, {Before, Had, View}) ->
    Patch = maps:from_list([{{any(?KEYS), any([<<>>, <<"r=1">>, <<"z=1">>])},
                             {any([<<>>, <<1>>, <<2>>]), any([true, false]), 0}} || _ <- [1, 2]]),
    Items = quorate_config_items:patch(Patch, Before),
    Changed = fun(Key, New) -> New =/= map_get(Key, model(Before, Had)) end,
    ?assertEqual(maps:filter(Changed, model(Items, Had)),
                 ?TABLE:effect(quorate_config_items:encode(Patch))),
    Others = maps:from_keys(any([[], [<<"z">>], [<<"r">>, <<"z">>]]), <<"1">>),
    Labels = any([Had, Had, Had, Others]),
    Update = any([whole(Revision, Items), patch(Revision - 1, Revision, Patch)]),
    ok = ?TABLE:put(Update#{labels := Labels}),
    Model = maps:filter(fun(_, {Value, _}) -> Value =/= <<>> end, model(Items, Labels)),
    ?assertEqual([{ok, Value, Revision} || {_, {Value, _}} <- lists:sort(maps:to_list(Model))],
                 [Found || Key <- ?KEYS, Found <- [?TABLE:lookup(Key)], Found =/= not_found]),
    #{revision := Revision, values := Values, hidden := Hidden} = Next = ?TABLE:follow(View),
    ?assertEqual(maps:remove(<<"b">>, Model),
                 maps:map(fun(Key, Value) -> {Value, is_map_key(Key, Hidden)} end, Values)),
    {Items, Labels, any([View, Next, Next])}.

model(Items, Labels) ->
    Order = [<<Name/binary, "=1">> || Name <- lists:sort(maps:keys(Labels))] ++ [<<>>],
    Fitting = fun(Key) ->
        [{Value, IsHidden} || Label <- Order, #{{Key, Label} := {Value, IsHidden, _}} <- [Items]]
    end,
    maps:from_list([{Key, hd(Fitting(Key) ++ [{<<>>, false}])} || Key <- ?KEYS]).

late_and_unfitting_updates(_) ->
    Key = fun(Value) -> #{{<<"k">>, <<>>} => item(Value)} end,
    Seen = fun(Update) -> ok = ?TABLE:put(Update), {?TABLE:lookup(<<"k">>), ?TABLE:report()} end,
    Asks = #{config => incomplete},
    ?assertEqual({none, Asks}, Seen(patch(0, 5, Key(<<5>>)))),
    [?assertEqual({{ok, <<5>>, 5}, #{}}, Seen(Update))
     || Update <- [whole(5, Key(<<5>>)), patch(4, 5, Key(<<5>>)), patch(3, 4, Key(<<4>>)),
                   whole(4, #{})]],
    ?assertEqual({{ok, <<5>>, 5}, Asks}, Seen(patch(6, 7, Key(<<7>>)))),
    ?assertEqual({{ok, <<7>>, 7}, #{}}, Seen(whole(7, Key(<<7>>)))),
    ?assertEqual({{ok, <<7>>, 2}, #{}}, Seen((whole(2, Key(<<7>>)))#{source := recovered})).

%% Work on all keys would take a reduction or more for each key.
a_patch_costs_the_same_in_a_large_table(_) ->
    Keys = [{integer_to_binary(N), <<>>} || N <- lists:seq(1, 4096)],
    ok = ?TABLE:put(whole(1, maps:from_keys(Keys, item(<<1>>)))),
    View = ?TABLE:follow(?TABLE:view(<<>>)),
    #{items := Items} = Update = patch(1, 2, #{hd(Keys) => item(<<2>>)}),
    _ = process_flag(min_heap_size, 1000000), % a collection would count too
    _ = process_flag(min_bin_vheap_size, 1000000),
    true = erlang:garbage_collect(),
    {reductions, Before} = process_info(self(), reductions),
    #{<<"1">> := {<<2>>, false}} = ?TABLE:effect(Items),
    ok = ?TABLE:put(Update),
    #{values := #{<<"1">> := <<2>>}} = ?TABLE:follow(View),
    {reductions, After} = process_info(self(), reductions),
    ?assertMatch(Used when Used < 4096, After - Before).

whole(Revision, Items) ->
    #{source => member, position => {Revision, 0}, labels => #{},
      items => quorate_config_items:encode(Items)}.

patch(Base, Revision, Items) -> (whole(Revision, Items))#{base => Base}.

item(Value) -> {Value, false, 0}.

any(List) -> lists:nth(rand:uniform(length(List)), List).
