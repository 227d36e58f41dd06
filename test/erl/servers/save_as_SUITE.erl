%% SPDX-License-Identifier: Apache-2.0
%% The option `save_as'. The image `a' keeps a list, `b' a map that it saves as a list, and `c'
%% saves the map.
-module(save_as_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(MS, 60000).
-define(KEYS, 12).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    [{local, [], [the_old_shape_is_saved, a_lossy_write_is_refused, a_newer_state_stays_newer,
                  only_what_save_keeps_counts, code_changes_during_a_call, updates_and_upgrades,
                  a_release_reports_it, wrong_options]},
     {cluster, [], [deployments_under_load]}].

init_per_group(cluster, Given) ->
    Config = ct_cluster:start(quorate_ct:start(save_as), ct_cluster:long_leases(), Given),
    ct_cluster:workers(["a", "b"], #{}, [], Config);
init_per_group(local, Config) ->
    ct_single_node:start(local, Config).

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

image(a) ->
    ["init(_) -> {ok, []}.",
     "handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]}."];
image(b) ->
    ["options() -> #{vsn => 2, save_as => 1}.", "dump(1, #{items := Items}) -> Items."
     | image(new)];
image(c) ->
    ["options() -> #{vsn => 2}." | image(new)];
image(new) ->
    ["init(_) -> {ok, load(1, [])}.",
     "load(1, Items) -> #{items => Items, note => none}; load(2, Cart) -> Cart.",
     "view(#{items := Items}) -> Items.",
     "handle_call({add, Item}, _, #{items := Items} = Cart) ->"
     "    {reply, ok, Cart#{items := [Item | Items]}};"
     "handle_call({note, Note}, _, Cart) -> {reply, ok, Cart#{note := Note}};"
     "handle_call(Fun, _, Cart) -> Fun(Cart)."].

%% The module has the name of the case.
on_node(Config, Fun) -> ct_single_node:on_node(Config, Fun).

load(Image) when is_atom(Image) -> load(image(Image));
load(Functions) -> ok = ct_code:load(get(test), Functions).

call(Key, Request) -> quorate_server:call({get(test), Key}, Request, ?MS).

stored(Key) ->
    {ok, {quorate_server, 1, #{vsn := Vsn, state := State}}, _} =
        quorate:recover_state(quorate_server:id({get(test), Key})),
    {Vsn, State}.

%% Cases

the_old_shape_is_saved(Config) -> on_node(Config, fun() ->
    load(a),
    {ok, ok} = call(1, {add, a}),
    load(b),
    _ = [{ok, ok} = call(Key, {add, b}) || Key <- [1, 2]],
    ?assertEqual([{1, [b, a]}, {1, [b]}], [stored(1), stored(2)]),
    Version = fun() -> element(3, quorate:recover_state(quorate_server:id({get(test), 1}))) end,
    Before = Version(),
    {ok, ok} = call(1, {note, none}),
    ?assertEqual(Before, Version()),
    load(a),
    {ok, ok} = call(1, {add, c}),
    ?assertEqual({1, [c, b, a]}, stored(1))
end).

a_lossy_write_is_refused(Config) -> on_node(Config, fun() ->
    load(b),
    {ok, ok} = call(1, {add, a}),
    Write = fun() -> ?assertEqual({error, {not_saved, lossy_dump}}, call(1, {note, secret})) end,
    ?assertEqual([[get(test), 1, [note], 30]], ct_job:logged("they differ at", Write)),
    ?assertMatch({error, {not_saved, {exception, error, function_clause, _}}},
                 call(1, fun(_) -> {reply, ok, no_cart} end)),
    {ok, ok} = call(1, {add, b}),
    ?assertEqual({1, [b, a]}, stored(1))
end).

a_newer_state_stays_newer(Config) -> on_node(Config, fun() ->
    load(b),
    _ = [{ok, ok} = call(Key, {add, a}) || Key <- [1, 2]],
    load(c),
    Raise = fun() ->
        ok = logger:set_primary_config(level, notice),
        [{ok, ok} = call(Key, {note, new}) || Key <- [1, 2]]
    end,
    ?assertMatch([_], [Text || [<<_/binary>> = Text] <- ct_job:logged("quorate: ", Raise),
                               string:find(Text, "of vsn 1 under 2") =/= nomatch]),
    load(b),
    {ok, ok} = call(1, {add, b}),
    ?assertEqual({2, #{items => [b, a], note => new}}, stored(1)),
    ok = quorate_server:delete({get(test), 1}, ?MS),
    {ok, ok} = call(1, {add, c}),
    ?assertEqual({1, [c]}, stored(1))
end).

only_what_save_keeps_counts(Config) -> on_node(Config, fun() ->
    load(["save(Cart) -> Cart#{note := none}." | image(b)]),
    _ = [{ok, ok} = call(1, Request) || Request <- [{note, cache}, {add, a}]],
    ?assertEqual({1, [a]}, stored(1))
end).

%% The result of the old code must not end the way back, which the new code asks for.
code_changes_during_a_call(Config) -> on_node(Config, fun() ->
    load(c),
    Module = get(test),
    Change = fun(Cart) -> ok = ct_code:load(Module, image(b)), {reply, ok, Cart#{items := [a]}} end,
    ?assertEqual({error, {not_saved, code_changed}}, call(1, Change)),
    {ok, ok} = call(1, {add, b}),
    ?assertEqual({1, [b]}, stored(1))
end).

updates_and_upgrades(Config) -> on_node(Config, fun() ->
    Module = get(test),
    _ = [begin load(Image), {ok, ok} = call(Key, {add, a}) end
         || {Key, Image} <- [{0, ["options() -> #{vsn => 0}." | image(a)]}, {1, a}, {2, c}]],
    Load = "load(Old, Items) when Old < 2 -> #{items => Items, note => none}.",
    load([case Text of "load(" ++ _ -> Load; _ -> Text end || Text <- image(b)]),
    ?assertMatch({ok, #{same := 2, changed := 1, failed := []}}, quorate_server:upgrade(Module)),
    ?assertEqual({ok, #{1 => 2, 2 => 1}}, quorate_server:versions(Module)),
    Note = fun(_, Cart) -> {ok, Cart#{note := new}} end,
    Lossy = [{Key, {not_saved, lossy_dump}} || Key <- [<<"0">>, <<"1">>]],
    [?assertMatch({ok, #{changed := 1, failed := Lossy}},
                  quorate_server:update_all(Module, Note, #{dry_run => IsDry}))
     || IsDry <- [true, false]]
end).

%% The members keep the writes of a release whose numbers are those of the release before.
a_release_reports_it(Config) -> on_node(Config, fun() ->
    Module = get(test),
    Name = atom_to_binary(Module),
    ok = application:load({application, carts, [{vsn, "1"}, {modules, [Module]}]}),
    Numbers = fun(Image) ->
        load(["options() -> (own())#{app => carts}."
              | [case Text of "options" ++ Rest -> "own" ++ Rest; _ -> Text end
                 || Text <- image(Image)]]),
        ok = quorate_release:load(#{carts => #{schema => 0}}),
        #{releases := Offer} = quorate_release:offer(),
        {binary:decode_unsigned(binary_part(Offer, byte_size(Offer), -4)),
         quorate_release:server_vsn(<<"carts">>, <<Name/binary, "/1">>)}
    end,
    try ?assertEqual([{1, 2}, {2, 2}], lists:map(Numbers, [b, c]))
    after quorate_release:load(#{})
    end
end).

wrong_options(Config) -> on_node(Config, fun() ->
    [begin
         load(Functions),
         ?assertEqual({error, {badarg, save_as}}, call(1, {add, a}))
     end || Functions <- [["options() -> #{vsn => 2, save_as => 2}." | tl(image(b))],
                          [hd(image(b)) | image(new)],
                          lists:sublist(image(b), 2) ++ image(a)]]
end).

%% Each deployment restarts one node after the other, while the other node writes and reads.
deployments_under_load(Config) ->
    [One, Other] = Workers = ?config(workers, Config),
    Members = ?config(members, Config),
    _ = [ok = quorate_ct:call(Node, ct_code, load, [cart, image(a)]) || Node <- Workers],
    Replace = fun(Node, Caller, Image, First) ->
        Writer = quorate_ct:on(Caller, fun() -> spawn(fun() -> write(First) end) end),
        ok = quorate_ct:call(Node, application, stop, [quorate]),
        ok = quorate_ct:call(Node, ct_code, load, [cart, image(Image)]),
        {ok, _} = quorate_ct:call(Node, application, ensure_all_started, [quorate]),
        _ = quorate_ct:await_worker(?config(client, Config), hd(Members), Node),
        %% Half of the servers run on each image.
        quorate_ct:on(Caller, fun() ->
            _ = [move(Key, map_get(node, Node)) || Key <- lists:seq(1, ?KEYS, 2)],
            Ref = monitor(process, Writer),
            Writer ! stop,
            receive {'DOWN', Ref, _, _, Reason} -> {next, Next} = Reason, Next end
        end)
    end,
    Deploy = fun({Image, Versions}, First) ->
        Next = Replace(Other, One, Image, Replace(One, Other, Image, First)),
        ?assertEqual({ok, Versions}, quorate_ct:call(One, quorate_server, versions, [cart])),
        Next
    end,
    Images = [{b, #{1 => ?KEYS}}, {a, #{1 => ?KEYS}}, {b, #{1 => ?KEYS}}, {c, #{2 => ?KEYS}},
              {b, #{2 => ?KEYS}}],
    ct:pal("~b rounds of writes", [lists:foldl(Deploy, 1, Images) - 1]).

move(Key, Node) ->
    Id = quorate_server:id({cart, Key}),
    quorate_ct:await({moved, Key}, fun() ->
        _ = quorate:move_sandbox(Id, Node, #{timeout => ?MS}),
        case quorate:sandbox(Id) of
            {ok, #{worker := Node, status := running}} -> true;
            _ -> false
        end
    end).

%% Each round adds its number to each cart, and finds all earlier numbers there. The last round
%% begins after the request to stop.
write(Round) ->
    IsLast = receive stop -> true after 5 -> false end,
    Options = #{request_id => true, timeout => ?MS},
    [begin
         ?assertEqual({ok, ok}, quorate_server:call({cart, Key}, {add, Round}, Options)),
         ?assertEqual({ok, lists:seq(Round, 1, -1)},
                      quorate_ct:retry(peek, [busy],
                                       fun() -> quorate_server:peek({cart, Key}, ?MS) end))
     end || Key <- lists:seq(1, ?KEYS)],
    case IsLast of
        true -> exit({next, Round + 1});
        false -> write(Round + 1)
    end.
