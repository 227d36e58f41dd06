%% SPDX-License-Identifier: Apache-2.0
%% The page of a tree in a real browser, on the nodes of dashboard_servers_SUITE.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves pictures, in light and dark
-module(dashboard_trees_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-import(ct_browser, [await/2, texts/2]).
-import(ct_dashboard_shop, [api/3, await_texts/3, get/3, on/3, open/3]).

-define(MEMBER, {9470, "/"}).
-define(PLUG, {4000, "/admin/quorate"}).
-define(STATES, {4000, "/states/"}).
-define(LOCAL, {4001, "/admin/quorate"}).
-define(SESSION, 'Elixir.UserSessionSupervisor').
-define(KEY, <<"<b>in-the-state">>).
-define(WAIT_MS, 60000).

suite() -> [{timetrap, {minutes, 5}}].

all() ->
    [failed_starts_are_in_the_headline, a_tree_is_drawn, the_page_wakes_nothing, an_isolated_tree,
     hints_are_shown, local_mode, a_large_tree_is_cut, a_malformed_description_is_refused].

init_per_suite(Config) -> ct_dashboard_shop:start(dashboard_trees, <<"trees.exs">>, Config).

end_per_suite(Config) -> ct_dashboard:stop(Config).

end_per_testcase(_, Config) -> ct_dashboard:browser_verdict(Config).

%% Cases

%% The tree returns to the other node, so the verdict stays `ok'.
failed_starts_are_in_the_headline(Config) ->
    Init = "init(_) -> {ok, 0}.",
    on(Config, caller, fun() ->
        ok = ct_code:load(room, [Init]),
        {ok, _} = quorate:create_sandbox(room, {gen_server, start_link, [room, [], []]},
                                         #{tree => true, timeout => ?WAIT_MS})
    end),
    on(Config, web, fun() ->
        ok = ct_code:load(room, ["-vsn(2).", Init, "code_change(_, _, _) -> error(bug)."]),
        quorate:move_sandbox(room, node(), #{timeout => ?WAIT_MS})
    end),
    B = open(Config, ?MEMBER, ""),
    true = await(B, "texts('.hero.warning').join().includes('Saved states fail to start on shop')"),
    ok = on(Config, web, fun() -> quorate:stop_sandbox(room) end),
    true = await(B, "!texts('.hero').join().includes('Saved states')").

a_tree_is_drawn(Config) ->
    Began = os:system_time(millisecond),
    on(Config, caller, fun troubled_session/0),
    B = open(Config, ?MEMBER, "sandbox?id=user_session_1"),
    true = await(B, "!!$('.not_carried td') && !!$('.set_aside td')"),
    ?assertEqual([<<"root">>, <<"cart">>, <<"tabs">>] ++ lists:duplicate(12, <<"{tab, _}">>)
                 ++ [<<"3 more">>, <<"uploads">>], texts(B, ".branch")),
    ?assertEqual([<<"1">>], texts(B, ".tree tr:nth-child(2) td.number")),
    ?assertMatch([<<"uploadsSession.Part">>, <<"state.items._">>, _, <<_, _/binary>>],
                 texts(B, ".not_carried td")),
    ?assert(lists:member(<<"tabs / {tab, closed}">>, texts(B, ".set_aside .id"))),
    ?assertMatch([<<"cartSession.Part">>, <<"{expire, _}">>, _], texts(B, ".timers td")),
    ?assertMatch([_, <<"<", _/binary>>], texts(B, ".monitors td")),
    ?assertEqual([], texts(B, "pre.state")),
    #{<<"details">> := #{<<"saved_at">> := At}} = api(Config, ?MEMBER, "tree?id=user_session_1"),
    ?assert(At >= Began andalso At =< os:system_time(millisecond)),
    screenshots(B, "atoms"),
    ct_dashboard_shop:check_api(Config, ["tree?id=user_session_1", "sandbox?id=user_session_1"]),
    ?assertMatch({403, _, _}, get(Config, ?PLUG, "api/tree-terms?id=user_session_1")),
    B = open(Config, ?STATES, "sandbox?id=user_session_1"),
    await_texts(B, ".not_carried [data-title=Field]",
                [<<"state.items.\"", ?KEY/binary, "\"">>]),
    ?assert(lists:member(<<"{tab, 2}">>, texts(B, ".branch"))),
    ?assertNotEqual(nomatch, string:find(lists:last(texts(B, "pre.state")), ?KEY)),
    ?assertEqual([], texts(B, "main b")),
    ct_dashboard:assert_readable(B, "tree", [1280, 400]),
    screenshots(B, "terms").

the_page_wakes_nothing(Config) ->
    on(Config, caller, fun() -> create(idle, ?SESSION, []) end),
    B = open(Config, ?PLUG, "sandbox?id=idle"),
    true = await(B, "texts('.branch').length === 4"),
    on(Config, caller, fun() -> exit(element(2, quorate:call({idle, cart}, pid)), kill) end),
    true = await(B, "($('.tree button').click(), texts('.tile strong')[1] === '1')"),
    ok = on(Config, caller, fun() -> quorate:change_sandbox(idle, #{sleep_after => 4000}) end),
    true = await(B, "texts('.empty strong').some((text) => text.endsWith('run now'))"),
    ?awaitMatch(#{<<"status">> := <<"not_running">>}, api(Config, ?MEMBER, "tree?id=idle")),
    ?assertEqual(#{<<"status">> => <<"not_running">>}, api(Config, ?STATES, "tree-terms?id=idle")),
    ?assertMatch({ok, #{status := sleeping}}, on(Config, web, fun() -> quorate:sandbox(idle) end)).

an_isolated_tree(Config) ->
    on(Config, caller, fun() ->
        create(confined, ct_tally, [{isolation, ct_isolated:policy(#{})}]),
        ok = 'Elixir.Quorate':change_sandbox(confined, [{spec, {ct_tally, 1}}])
    end),
    await_texts(open(Config, ?PLUG, "sandbox?id=confined"), ".branch",
                [<<"root">>, <<"a">>, <<"b">>]),
    ?assertMatch(#{<<"details">> := #{<<"states">> := []}},
                 api(Config, ?STATES, "tree-terms?id=confined")).

hints_are_shown(Config) ->
    on(Config, caller, fun() ->
        Spec = {ct_plant, start_link, [#{since => erlang:monotonic_time()}]},
        {ok, _} = quorate:create_sandbox(timed, Spec, #{tree => #{durable => true},
                                                        timeout => ?WAIT_MS})
    end),
    B = open(Config, ?MEMBER, "sandbox?id=timed"),
    true = await(B, "texts('.advice td').join().includes('a monotonic time in the field since')"),
    screenshots(B, "advice"),
    #{advice := [#{message := Message}]} =
        show(#{advice => [#{module => <<"isolated">>, reason => founder, message => ?KEY}]}),
    ?assertMatch(<<"It monitors a start argument", _/binary>>, Message).

local_mode(Config) ->
    on(Config, local, fun() -> create(laptop, ?SESSION, []) end),
    await_texts(open(Config, ?LOCAL, "sandbox?id=laptop"), ".branch",
                [<<"root">>, <<"cart">>, <<"tabs">>, <<"uploads">>]).

a_large_tree_is_cut(_) ->
    Many = [(row([pool, N]))#{restarts := N div 10000} || N <- lists:seq(1, 10000)],
    #{children := Rows, counts := #{children := 10003}} =
        show(#{children => [row([]), row([pool]) | Many] ++ [row([last])]}),
    ?assertMatch([_, #{id := <<"pool">>, more := 9987} | _], Rows),
    ?assertMatch([#{id := <<"10000">>}, #{id := <<"last">>}], lists:nthtail(14, Rows)),
    Long = binary:copy(<<"x">>, 1000),
    Steps = [{N, Long} || N <- lists:seq(1, 100)],
    Paths = [[] | [[A | Rest] || A <- Steps, Rest <- [[] | [[B] || B <- Steps]]]],
    Problems = lists:duplicate(10000, #{path => Steps, field => Steps, module => m, reason => pid,
                                        remedy => Long, size => 1}),
    Largest = show(#{children => [(row(Path))#{name := Long, restarts := 1} || Path <- Paths],
                     not_carried => Problems, set_aside => Problems}),
    ?assertEqual(200, length(map_get(children, Largest))),
    ?assertEqual(nomatch, string:find(map_get(remedy, hd(map_get(not_carried, Largest))), "xx")),
    ?assert(erlang:external_size(Largest) < 200000).

a_malformed_description_is_refused(_) ->
    [?assertEqual(#{error => <<"malformed">>}, show(Bad))
     || Bad <- [#{children => [a | b]}, #{rollbacks => 1 bsl 64}, #{not_carried => [#{}]},
                #{children => [(row([]))#{status := ?KEY}]},
                #{children => [(row([]))#{restarts := ?KEY}]}]].

%% Helpers

%% A child is removed, another restarts, and a third keeps a reference.
troubled_session() ->
    Id = <<"user_session_1">>,
    Tabs = [?KEY | lists:seq(2, 15)],
    Call = fun(Child, Request) -> quorate:call({Id, Child}, Request, ?WAIT_MS) end,
    create(Id, {?SESSION, [closed | Tabs]}, []),
    {ok, ok} = Call({tab, closed}, {put, draft, ?KEY}),
    ok = ct_dashboard_shop:sleep(Id),
    ok = 'Elixir.Quorate':change_sandbox(Id, [{spec, {?SESSION, Tabs}}]),
    {ok, Cart} = Call(cart, pid),
    exit(Cart, kill),
    ?awaitMatch({ok, ok}, Call(cart, {watch, whereis(init)})),
    ?assertMatch({error, {not_carried, _}}, Call(uploads, {count, ?KEY})).

create(Id, Spec, Options) ->
    {ok, _} = 'Elixir.Quorate':create_sandbox(Id, Spec,
                                              [{tree, true}, {timeout, ?WAIT_MS} | Options]).

row(Path) ->
    #{path => Path, module => m, name => undefined, type => worker, status => carried,
      restarts => 0}.

show(Parts) ->
    Empty = #{children => [], not_carried => [], set_aside => [], rollbacks => 0},
    quorate_tree_details:show(maps:merge(Empty, Parts), terms).

screenshots(B, Name) ->
    [begin
         ok = ct_browser:emulate(B, Width, Scheme),
         ct_dashboard:screenshot(B, lists:concat(["tree-", Name, "-", Scheme, "-", Width]))
     end || {Width, Scheme} <- [{390, light}, {1280, dark}, {1280, light}]].
