%% SPDX-License-Identifier: Apache-2.0
%% The views of servers in a real browser, from a member and from Quorate.Dashboard. Three members,
%% two workers with Elixir, and a node in local mode. The browser and the endpoints
%% (dashboard/web.exs) are on host 1, and the calls come from host 2.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves pictures
%%   QUORATE_MEASURE=1         adds the case `measure': a member's CPU time with 100,000 servers
-module(dashboard_servers_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-import(ct_browser, [await/2, await/3, click/2, texts/2]).
-import(ct_dashboard_shop, [call/2, on/3, open/3, screenshot/2, sleep/1]).
-import(ct_dashboard_shop, [api/3, await_texts/3, check_api/2, get/3, has/2]).

-define(HOSTS, [1, 2, 3]).
-define(MEMBER, {9470, "/"}).
-define(PLUG, {4000, "/admin/quorate"}).
-define(STATES, {4000, "/states/"}).
-define(LOCAL, {4001, "/states"}).
-define(CART, 'Elixir.Shop.Cart').
-define(ITEM, <<"<img src=x>in-the-state">>).
-define(HIDDEN, <<"hidden-field">>).
-define(MARKUP, <<"<b>'\"&amp; #?/%41 ü"/utf8>>).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [without_servers, calls_are_counted, keys_are_found, a_server_has_a_page,
     a_module_keeps_raising, states_are_shown, a_state_stays_hidden, an_isolated_server,
     the_plug_is_the_same_dashboard, local_mode]
        ++ [measure || os:getenv("QUORATE_MEASURE") =/= false] ++ [the_plug_outlives_a_member].

init_per_suite(Config) -> ct_dashboard_shop:start(dashboard_servers, <<"shop.exs">>, Config).

end_per_suite(Config) -> ct_dashboard:stop(Config).

end_per_testcase(_, Config) -> ct_dashboard:browser_verdict(Config).

%% Cases

without_servers(Config) ->
    {ok, _} = on(Config, caller,
                 fun() -> quorate:create_sandbox("no/server", ct_counter:spec()) end),
    B = open(Config, ?MEMBER, "servers"),
    true = await(B, "texts('.empty strong').join() === 'No servers yet'"),
    ?assertEqual([<<"q1@10.77.1.2">>], texts(B, ".source")),
    screenshot(B, "empty").

%% Member 1 learns of the calls from member 2, which alone exports them to Prometheus.
calls_are_counted(Config) ->
    on(Config, caller, fun() ->
        _ = [{ok, _} = quorate_server:call({ct_count_server, N rem 2}, Request, 60000)
             || {Request, Count} <- [{add, 2}, {get, 997}], N <- lists:seq(1, Count)],
        {ok, 1} = quorate:call(<<"ct_count_server/1">>, get),
        {error, not_found} = quorate_server:call({ct_count_server, 7}, get, [{create, false}]),
        {ok, ok} = call("slow", {wait, 250}),
        {error, timeout} = quorate_server:call({?CART, "slow"}, {wait, 5000}, 50),
        sleep(<<"ct_count_server/0">>)
    end),
    B = open(Config, ?MEMBER, "module?name=ct_count_server"),
    true = await(B, "texts('.tile strong').join('|') === '1 of 2|1,001|0|0'"),
    P99 = quorate_ct:await(timed, fun() ->
        case on(Config, web, fun quorate:server_modules/0) of
            [#{module := <<"Shop.Cart">>, errors := 1, raised := 0, p99_us := Us}, _] -> {true, Us};
            _ -> false
        end
    end),
    ?assert(is_integer(P99) andalso P99 > 200000),
    true = quorate_ct:await(exported, fun() ->
        1001 =:= lists:sum([metric(Config, I, "server_calls_total", "ct_count_server")
                            || I <- ?HOSTS])
    end),
    ?assertEqual(0, metric(Config, 3, "server_calls_total", "ct_count_server")),
    ?assertEqual(1, metric(Config, 1, "servers_asleep", "ct_count_server")),
    B = open(Config, ?MEMBER, ""),
    true = await(B, "texts('h2').includes('Calls to servers')").

keys_are_found(Config) ->
    Keys = [<<"user-", (integer_to_binary(N))/binary>> || N <- lists:seq(10, 39)],
    on(Config, caller, fun() ->
        _ = [{ok, ok} = call(Key, {add, book}) || Key <- [?MARKUP, <<255>> | Keys]],
        sleep(<<"Shop.Cart/user-33">>)
    end),
    B = open(Config, ?PLUG, "servers"),
    click(B, ".modules a[href$='Shop.Cart']"),
    ct_browser:type(B, "[data-view=Module] input", "user-"),
    await_texts(B, ".keys a", lists:sublist(Keys, 25)),
    click(B, ".card > footer .more"),
    await_texts(B, ".keys a", lists:nthtail(25, Keys)),
    click(B, ".choices a[href*=asleep]"),
    await_texts(B, ".keys a", [<<"user-33">>]),
    _ = [begin
             B = open(Config, ?PLUG, ["module?name=Shop.Cart&search=", Search]),
             await_texts(B, ".keys a", [Shown]),
             click(B, ".keys a"),
             true = await(B, "texts('.versions td').length === 3 && !$('main b')"),
             ?assertEqual([<<"Shop.Cart/", Shown/binary>>], texts(B, "h1 .id"))
         end || {Search, Shown} <- [{"%3Cb", ?MARKUP}, {"%FF", <<"ÿ"/utf8>>}]].

a_server_has_a_page(Config) ->
    ok = on(Config, caller, fun ct_dashboard_shop:busy_server/0),
    B = open(Config, ?MEMBER, "server?id=Shop.Cart%2Fbusy"),
    await_busy_server(B),
    ?assertEqual([], texts(B, "pre, .versions a")),
    screenshot(B, "server"),
    check_api(Config, ["server?id=Shop.Cart%2Fbusy", "server-keys"]).

await_busy_server(B) ->
    %% The place of the cron timer depends on the date.
    true = await(B, "texts('.timers td:first-child').filter((name) => name !== 'leap').join() === "
                    "'remind,{expire, ...},name hidden'"),
    true = await(B, "texts('.timers td').includes('0 0 29 2 * (Etc/UTC)')"),
    await_texts(B, ".outbox td:first-child", [<<"Job invoice">>, <<"Message to Shop.Cart">>]),
    true = await(B, "texts('.tasks td').includes('quote') && !!$('.timers .pill.warning') && "
                    "/^[1-9].*B$/.test(texts('.tile strong')[0]) && !!$('.versions td')").

%% A fifth of the calls raise, with the state in the reason and in the arguments of a frame.
a_module_keeps_raising(Config) ->
    Callers = [{Node, on(Config, Node, fun() -> spawn(ct_dashboard_shop, pay, []) end)}
               || Node <- [caller, local]],
    ct_browser:open(?config(browser, Config), "about:blank"),
    true = quorate_ct:await(finding, fun() ->
        timer:sleep(200),
        [] =/= [Each || #{<<"name">> := <<"server_calls_raising">>} = Each
                            <- maps:get(<<"findings">>, api(Config, ?MEMBER, "health"))]
    end, 60000),
    B = open(Config, ?MEMBER, "findings"),
    await_texts(B, "[data-name=server_calls_raising] h2", [<<"Calls to Shop.Cart keep raising">>]),
    click(B, "[data-name=server_calls_raising] .more"),
    true = await(B, "texts('.exception strong').includes('error: KeyError') && "
                    "texts('.stack li').some((t) => /^Shop.Cart.total.2 shop.exs:\\d+$/.test(t))"),
    ?assertEqual([], texts(B, "pre")),
    click(B, ".back"),
    await_texts(B, ".modules .pill", [<<"Raising">>, <<"1">>]),
    await_texts(B, ".modules td:last-child", [<<"2">>, <<"–"/utf8>>]),
    check_api(Config, ["servers", "health"]),
    {0, Top, _} = ct_dashboard:shell(Config, "quorate top --output table -t "
                                                "q1@10.77.1.2=10.77.1.2:4370"),
    ?assertMatch({match, _}, re:run(Top, "^Shop.Cart +\\d+ +1 +[0-9.]+ +[0-9.]+% +.*s +1 +2$",
                                    [multiline])),
    ct_browser:emulate(B, 360, dark),
    ?assert(ct_browser:run(B, "document.documentElement.scrollWidth", []) =< 360),
    screenshot(B, "phone"),
    ct_browser:emulate(B, 1280, light),
    _ = [begin
             B = open(Config, Site, "module?name=Shop.Cart"),
             true = await(B, "texts('.message').some((t) => t.includes('key :coupon not found') &&"
                             "t.includes(args[0])) && !!$('h1 .pill') && !$('main img')", [?ITEM]),
             ?assertNot(has(texts(B, "main"), [?HIDDEN])),
             screenshot(B, Name)
         end || {Site, Name} <- [{?STATES, "messages"}, {?LOCAL, "local"}]],
    _ = [on(Config, Node, fun() -> exit(Pid, kill) end) || {Node, Pid} <- Callers].

states_are_shown(Config) ->
    ok = on(Config, caller, fun sleeping_server/0),
    check_states(Config, ?STATES, caller),
    screenshot(?config(browser, Config), "state"),
    _ = [?assertMatch({Status, _, _}, get(Config, Site, ["api/", Path, "?id=Shop.Cart%2Fasleep"]))
         || {Site, Status} <- [{?PLUG, 403}, {?MEMBER, 404}], Path <- ["state", "message"]].

sleeping_server() ->
    _ = [{ok, ok} = call("asleep", {add, Item}) || Item <- [?ITEM, pen]],
    sleep(<<"Shop.Cart/asleep">>).

check_states(Config, Site, Node) ->
    Look = fun() -> quorate:sandbox(<<"Shop.Cart/asleep">>) end,
    {ok, #{status := sleeping}} = Before = on(Config, Node, Look),
    B = open(Config, Site, "server?id=Shop.Cart%2Fasleep"),
    await_texts(B, ".state", [<<"#Shop.Cart<items: [:pen, \"", ?ITEM/binary, "\"], ...>">>]),
    click(B, ".versions tbody tr:last-child a"),
    await_texts(B, ".state", [<<"#Shop.Cart<items: [\"", ?ITEM/binary, "\"], ...>">>]),
    ?assertEqual(Before, on(Config, Node, Look)).

a_state_stays_hidden(Config) ->
    Items = [{"gone", #{'__struct__' => 'Elixir.Gone', card => ?HIDDEN}, <<"unknown_struct">>},
             {"wider", #{'__struct__' => ?CART, items => [], card => ?HIDDEN, pin => 1},
              <<"unknown_struct">>},
             {"broken", #{'__struct__' => 'Elixir.Date', calendar => 1, year => ?HIDDEN, month => 1,
                          day => 1}, <<"failed">>}],
    _ = [begin
             {ok, ok} = on(Config, caller, fun() -> call(Key, {add, Item}) end),
             ?assertEqual(#{<<"hidden">> => Why}, state(Config, ["Shop.Cart/", Key]))
         end || {Key, Item, Why} <- Items],
    Fail = fun(Fails) ->
        on(Config, web, fun() -> application:set_env(shop, loads_fail, Fails) end)
    end,
    {ok, ok} = on(Config, caller, fun() -> call("unloadable", {add, pen}) end),
    ok = Fail(true),
    B = open(Config, ?STATES, "server?id=Shop.Cart%2Funloadable"),
    true = await(B, "/^A state of \\d+ Bload.2 or Inspect has raised/.test(texts('.empty')[0])"),
    ok = Fail(false),
    ?assertEqual(#{<<"hidden">> => <<"not_found">>}, state(Config, "no/server")).

%% Its state was saved before it was isolated.
an_isolated_server(Config) ->
    Id = <<"ct_count_server/9">>,
    {ok, 1} = on(Config, caller, fun() -> ct_count_server:call(9, add) end),
    ?assertEqual(#{<<"text">> => <<"1">>}, state(Config, Id)),
    {error, {exception, _, _, _}} = on(Config, caller, fun() ->
        ok = quorate:change_sandbox(Id, #{isolation => #{priority => normal}}),
        Node = {run, fun(_, Count) -> {reply, node(), Count} end},
        true = quorate_ct:await(isolated,
                                fun() -> ct_count_server:call(9, Node) =:= {ok, nonode@nohost} end),
        ct_count_server:call(9, {run, fun(_, _) -> throw({sold_out, ?ITEM}) end})
    end),
    ?assertEqual(#{<<"hidden">> => <<"isolated">>}, state(Config, Id)),
    B = open(Config, ?STATES, "module?name=ct_count_server"),
    await_texts(B, ".exception strong", [<<"throw: sold_out">>]),
    check_api(Config, ["servers"]),
    ok = on(Config, caller, fun() -> quorate:stop_sandbox(Id) end).

the_plug_is_the_same_dashboard(Config) ->
    B = open(Config, ?PLUG, ""),
    Tabs = await(B, "$('.hero') && [...document.querySelectorAll('.tabs a')].map((a) => "
                    "[a.hash, a.firstChild.data])"),
    ?assertEqual(12, length(Tabs)),
    _ = [await(B, "(location.hash = args[0], !!$(`main[data-view=${args[1]}] h1`))", Tab)
         || Tab <- Tabs],
    true = await(B, "$('.brand img').naturalWidth > 0 && "
                    "getComputedStyle($('main')).display === 'grid'"),
    ?assertEqual(405, await(B, "(await fetch('quorate/api', {method: 'POST'})).status")),
    Policy = fun(Site) ->
        maps:get(<<"content-security-policy">>, element(2, get(Config, Site, "")))
    end,
    ?assertEqual(Policy(?MEMBER), Policy(?PLUG)),
    {200, _, Page} = ct_browser:get(ns(Config, 1), 4000, "/admin/\"><b>", []),
    ?assertNot(has(Page, [<<"<b>">>])),
    _ = [?assertMatch({Status, _, _}, get(Config, ?STATES, Path))
         || {Status, Path} <- [{404, "../api.c"}, {404, "api/odd"}, {400, "api/state"},
                               {400, "api/state?id=a&version=1"}, {200, "api?get[]&member=%"},
                               {400, ["api/sandbox?id=", lists:duplicate(1100, $a)]}]],
    ?assertError(#{'__struct__' := 'Elixir.ArgumentError'},
                 on(Config, web, fun() -> 'Elixir.Quorate.Dashboard':init([{states, "no"}]) end)),
    ok = on(Config, web, fun() -> 'Elixir.Web':sign_in(false) end),
    true = await(B, "texts('.banner strong').join().endsWith('to sign in.') && !$('form')"),
    ok = on(Config, web, fun() -> 'Elixir.Web':sign_in(true) end).

local_mode(Config) ->
    ok = on(Config, local, fun() -> ok = ct_dashboard_shop:busy_server(), sleeping_server() end),
    B = open(Config, ?LOCAL, ""),
    click(B, ".modules a.id"),
    ?assertEqual([<<"Servers">>, <<"Jobs">>], texts(B, ".tabs a")),
    true = await(B, "texts('.choices a')[2] === 'Asleep1'"),
    click(B, ".keys a[href$=busy]"),
    await_busy_server(B),
    check_states(Config, ?LOCAL, local),
    Fields = fun(Site) -> lists:usort(ct_dashboard:keys(api(Config, Site, "servers"))) end,
    true = quorate_ct:await(same_fields, fun() -> Fields(?MEMBER) =:= Fields(?LOCAL) end).

measure(Config) -> dashboard_bench:run(Config, ?MEMBER, ?PLUG).

the_plug_outlives_a_member(Config) ->
    Asked = fun() ->
        {200, _, Json} = get(Config, ?PLUG, "api?member=q3@10.77.3.2&get[]=status"),
        #{<<"member">> := Name, <<"answers">> := [[200, #{<<"name">> := Name}]]} =
            ct_json:decode(Json),
        Name
    end,
    true = quorate_ct:await(chosen, fun() -> Asked() =:= <<"q3@10.77.3.2">> end),
    137 = quorate_ct:kill_process(?config(context, Config), "q3", "KILL"),
    ?assertNotEqual(<<"q3@10.77.3.2">>, Asked()).

%% Helpers

ns(Config, I) -> test_net:ns(?config(net, Config), I).

%% The page, too, asks again after a timeout.
state(Config, Id) ->
    quorate_ct:await(state, fun() ->
        Answer = api(Config, ?STATES, ["state?id=", Id]),
        Answer =/= #{<<"hidden">> => <<"timeout">>} andalso {true, Answer}
    end).

metric(Config, I, Name, Module) ->
    {200, _, Page} = ct_browser:get(ns(Config, I), element(1, ?MEMBER), "/metrics", []),
    case re:run(Page, ["^quorate_", Name, "{module=\"", Module, "\"} (\\d+)$"],
                [multiline, {capture, [1], binary}]) of
        {match, [Value]} -> binary_to_integer(Value);
        nomatch -> 0
    end.
