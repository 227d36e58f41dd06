%% SPDX-License-Identifier: Apache-2.0
%% The dashboard in a real browser: three hosts with a member and a worker each, and a router
%% that cuts their links. The browser runs on host 1, beside a member of another cluster that
%% has a token and 100,000 sandboxes.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves every view: healthy, partitioned and without a
%%                             majority; light and dark; wide and narrow
%%   QUORATE_MEASURE=1         also measures the member's CPU time with 100,000 sandboxes
-module(dashboard_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-import(ct_browser, [await/2, await/3, click/2, texts/2]).
-import(ct_dashboard, [await_view/2, keys/1, ns/2, screenshot/2, shell/2]).

-define(HOSTS, [1, 2, 3]).
-define(HTTP, 9470).
-define(BIG_HTTP, 9471).
-define(TOKEN, "a token of the test").
-define(SECRET, <<"not-for-browsers">>).
-define(MARKUP, <<"<img src=x onerror=alert(1)>'\"&amp; $(id) #?/%41 ü"/utf8>>).
-define(MARKUP_LOCK, <<?MARKUP/binary, "!">>).
-define(NOT_UTF8, <<"-raw", 255, 10>>).
-define(TARGET, "q1@10.77.1.2=10.77.1.2:4370").
-define(CARTS, 60).
-define(TAB, 16#E004).
-define(ENTER, 16#E007).

suite() ->
    [{timetrap, {minutes, 10}}].

all() ->
    [every_view_is_a_click_away, the_keyboard_is_enough, sandboxes_are_found,
     earlier_owners_are_shown, capacity_is_shown, backups_and_alerts_are_shown,
     timers_are_shown, text_stays_text, violations_are_shown, the_configuration_is_shown,
     the_store_is_shown, dangers_precede_work_and_standing_warnings,
     releases_are_shown, locks_are_shown, a_finding_has_its_command, no_secret_is_served,
     the_reference_names_every_field, other_origins_read_nothing, a_hidden_page_is_silent,
     themes_and_phones, partitions_are_shown, a_minority_still_shows, the_token_is_asked_for,
     a_hundred_thousand_are_searched]
        ++ [measure || os:getenv("QUORATE_MEASURE") =/= false] ++ [a_dead_member_is_named].

init_per_suite(Config) ->
    ct_dashboard:start(dashboard, ?HOSTS, fun(Context, Net) -> start(Context, Net, Config) end).

start(Context, Net, Config) ->
    _ = [start_member(Context, Net, I) || I <- ?HOSTS],
    Workers = [start_worker(Context, Net, I) || I <- ?HOSTS],
    Browser = ct_browser:start(Context, test_net:ns(Net, 1)),
    Whole = [{context, Context}, {net, Net}, {workers, Workers}, {browser, Browser} | Config],
    true = quorate_ct:await(workers, fun() ->
        3 =:= maps:get(<<"workers">>, api(Whole, "status"))
    end, 60000),
    Carts = [iolist_to_binary(io_lib:format("Shop.Cart/user-~3..0b", [N]))
             || N <- lists:seq(1, ?CARTS)],
    Spec = ct_counter:spec(#{secret => ?SECRET}),
    Options = #{timeout => 60000, resources => #{cpu => 20, memory => 8}},
    _ = [{ok, _} = call(Whole, create_sandbox, [Id, Spec, Options])
         || Id <- [?MARKUP, ?NOT_UTF8 | Carts]],
    _ = [ok = call(Whole, label_worker, [Node, #{zone => <<Zone>>}])
         || {#{node := Node}, Zone} <- lists:zip(Workers, "abc")],
    _ = [quorate_ct:call(hd(Workers), erlang, spawn, [?MODULE, shop, [Carts]])
         || os:getenv("QUORATE_SCREENSHOTS") =/= false],
    Whole.

start_member(#{work := Work} = Context, Net, I) ->
    Webhook = filename:join(Work, "webhook"),
    ok = file:write_file(Webhook, ["http://127.0.0.1:9472/", ?SECRET]),
    ok = file:change_mode(Webhook, 8#600),
    ct_net:start_member(Context, Net, I, ?HOSTS,
                        ["--lease-profile", "patient",
                         "--http-listen", "127.0.0.1:" ++ integer_to_list(?HTTP)
                         | ["--alert-webhook-url-file=" ++ Webhook || I =:= 1]]).

start_worker(Context, Net, I) ->
    Members = [#{node => list_to_atom(ct_net:member(J))} || J <- [I | ?HOSTS -- [I]]],
    quorate_ct:attach(ct_net:node(Context, Net, "shop", I, ?HOSTS), Members,
                      #{cpu => 4000, memory => 2048, sandboxes => 100}).

%% Traffic for the graphs of the screenshots.
shop(Carts) ->
    _ = case quorate:sandbox(lists:nth(rand:uniform(?CARTS), Carts)) of
            {ok, #{pid := Pid}} when is_pid(Pid), node(Pid) =:= node() -> catch ct_counter:add(Pid);
            _ -> elsewhere
        end,
    timer:sleep(rand:uniform(100)),
    shop(Carts).

end_per_suite(Config) -> ct_dashboard:stop(Config).

end_per_testcase(_, Config) ->
    ok = cut(Config, []),
    ct_dashboard:browser_verdict(Config).

%% Views

every_view_is_a_click_away(Config) ->
    B = open(Config, ""),
    true = await(B, "texts('.tile strong').slice(0, 3).join() === '3 of 3,3,62'"),
    true = await(B, "$('.hero').classList.contains("
                    "(await (await fetch('api/health')).json()).verdict)"),
    true = await(B, "document.querySelectorAll('.chart .line').length >= 4"),
    _ = [begin click(B, [".tabs a[href='#/", Path, "']"]), await_view(B, Title) end
         || {Path, Title} <- tabs()],
    click(B, ".tabs a[href='#/workers']"),
    true = await(B, "texts('.rows .label').join() === 'zone=a,zone=b,zone=c'"),
    {ok, #{worker := Owner}} = call(Config, sandbox, [?MARKUP]),
    click(B, [".rows a[href$='", lists:last(string:split(atom_to_list(Owner), "@")), "']"]),
    await_view(B, "Sandboxes"),
    ?assertEqual([atom_to_binary(Owner)], lists:usort(texts(B, ".rows .node"))),
    click(B, ".tabs a[href='#/events']"),
    await_view(B, "Events"),
    ct_browser:type(B, "input", "member up"),
    true = await(B, "[...new Set(texts('.events strong'))].join() === 'Member up'"),
    ?assert(lists:member(<<"member q2@10.77.2.2">>, texts(B, ".fields > span"))),
    Size = lists:sum([byte_size(element(3, {200, _, _} = get(Config, ["/", File], [])))
                      || File <- filelib:wildcard("*", www())]),
    ct:pal("the files have ~b bytes", [Size]),
    ?assert(Size > 0 andalso Size =< 180000).

the_keyboard_is_enough(Config) ->
    B = open(Config, ""),
    _ = [begin ct_browser:press(B, integer_to_list(N rem 10)), await_view(B, Title) end
         || {N, {_, Title}} <- lists:enumerate(lists:sublist(tabs(), 10))],
    ct_browser:press(B, "7"),
    await_view(B, "Sandboxes"),
    ct_browser:press(B, "/R-042"),
    true = await(B, "texts('.rows .id:not(.muted)').join() === 'Shop.Cart/user-042'"),
    %% Past the two filters.
    ct_browser:press(B, [?TAB, ?TAB, ?TAB, ?ENTER]),
    true = await(B, "texts('h1 .id').join() === 'Shop.Cart/user-042'").

sandboxes_are_found(Config) ->
    B = open(Config, "sandboxes?search=cart"),
    First = await(B, "texts('.rows a').length === 50 && texts('.rows a')"),
    click(B, ".card > footer .more"),
    Second = await(B, "texts('.rows a').length === 10 && texts('.rows a')"),
    ?assertEqual(lists:usort(First ++ Second), First ++ Second),
    ct_browser:type(B, "input", "nobody"),
    true = await(B, "texts('.empty strong').join() === 'No sandboxes'"),
    B = open(Config, "sandboxes?status=odd"),
    true = await(B, "texts('.empty p').join().startsWith('status must be')").

earlier_owners_are_shown(Config) ->
    Id = <<"Shop.Cart/user-007">>,
    ok = call(Config, pin, [Id]),
    {ok, #{worker := From, epoch := Epoch}} = call(Config, sandbox, [Id]),
    [To | _] = [Node || #{node := Node} <- ?config(workers, Config), Node =/= From],
    B = open(Config, "sandbox?id=Shop.Cart%2Fuser-007"),
    {ok, _} = call(Config, move_sandbox, [Id, To, #{timeout => 60000}]),
    true = await(B, "texts('.owners .node').slice(0, 2).join() === args[0] + ',' + args[1]",
                 [atom_to_binary(To), atom_to_binary(From)]),
    ?assertMatch([<<"Current owner">>, <<"Handed over">> | _], texts(B, ".owners .node + p")),
    ?assertEqual(<<"epoch ", (integer_to_binary(Epoch))/binary>>,
                 lists:nth(2, texts(B, ".owners .id"))),
    true = await(B, "texts('.trace summary .text').join().includes(args[0])",
                 [unicode:characters_to_binary(io_lib:format("Moved,~s → ~s", [From, To]))]),
    ?assert(lists:any(fun(Span) -> string:prefix(Span, "handover") =/= nomatch end,
                      texts(B, ".trace li"))).

capacity_is_shown(Config) ->
    B = open(Config, "capacity"),
    true = await(B, "texts('.checks strong').includes('Fits without zone a')"),
    true = await(B, "texts('.rows .meter').includes('62 of 300')").

%% Nothing listens at the webhook of member 1.
backups_and_alerts_are_shown(Config) ->
    #{work := Work} = ?config(context, Config),
    B = open(Config, "operations"),
    ?assert(lists:member(<<"No backup has succeeded yet">>, texts(B, ".empty strong"))),
    {0, _, _} = shell(Config, ["quorate backup create ", filename:join(Work, "backups"),
                               " -t ", ?TARGET]),
    true = await(B, "texts('.pair header .pill').join() === 'Succeeded' && "
                    "texts('.facts dd')[2] === '62'"),
    screenshot(B, "backups"),
    ?assertMatch([<<"Webhook 1">> | _], texts(B, ".rows tbody td")),
    {_, Json, _} = shell(Config, hd(texts(B, ".command code"))),
    ?assertMatch({match, _}, re:run(Json, "\"ok\":false")).

releases_are_shown(Config) ->
    B = open(Config, "releases"),
    await_view(B, "Releases"),
    true = await(B, "texts('.empty strong').join() === 'No applications'").

locks_are_shown(Config) ->
    Ask = fun(Function, Args) ->
        quorate_ct:ask(hd(?config(workers, Config)), #{node => list_to_atom(ct_net:member(1))},
                       Function, Args)
    end,
    #{sandboxes := Sandboxes} = Ask({quorate, status}, []),
    Held = [{<<"billing">>, 'shop@10.77.1.2'}, {?MARKUP_LOCK, #{host => ?MARKUP}}],
    Written = [<<"report-", (integer_to_binary(N))/binary>> || N <- lists:seq(10, 69)],
    [_, Epoch] =
        [map_get(epoch, element(2, {ok, _} = Ask({quorum_manager, acquire_lock},
                                                 [Id, #{holder => Holder, ttl => 60000}])))
         || {Id, Holder} <- Held],
    _ = [{ok, _} = Ask({state_replicator, replicate_state}, [Id, ?SECRET]) || Id <- Written],
    B = open(Config, ""),
    true = await(B, "texts('.tile strong').slice(2, 4).join() === `${args[0]},2 of 62`",
                 [Sandboxes]),
    screenshot(B, "locks-overview"),
    click(B, ".tile[href='#/locks']"),
    await_view(B, "Locks"),
    ?assertEqual([?MARKUP_LOCK, <<"billing">> | lists:sublist(Written, 48)], texts(B, ".rows a")),
    ?assertMatch([<<"Locked">>, <<"Locked">>, <<"Unlocked">> | _], texts(B, ".rows .pill")),
    true = await(B, "texts('[data-title=Waiters]').slice(0, 2).join() === '0,0'"),
    true = await(B, "/^\\d+ s$/.test(texts('[data-title=\"Held for\"]')[0])"),
    screenshot(B, "locks"),
    click(B, ".card > footer .more"),
    true = await(B, "texts('.rows a').length === 12"),
    go(B, "sandboxes", "Sandboxes"),
    screenshot(B, "locks-link"),
    go(B, "locks?search=billing", "Locks"),
    [_, Release] = await(B, "$('.command') && texts('.command code')"),
    screenshot(B, "locks-one"),
    ?assertMatch({0, _, _}, shell(Config, Release)),
    true = await(B, "texts('.rows .pill').join() === 'Unlocked'"),
    ?assertMatch({0, _, _}, shell(Config, lists:last(texts(B, ".command code")))),
    true = await(B, "texts('.empty strong').join() === 'No locks'"),
    ok = Ask({quorum_manager, release_lock}, [?MARKUP_LOCK, Epoch]),
    _ = [ok = call(Config, stop_sandbox, [Id]) || Id <- [?MARKUP_LOCK | Written]].

the_configuration_is_shown(Config) ->
    {ok, _} = quorate_ct:call(hd(?config(workers, Config)), quorate_config_sync, set,
                              [#{"<b>max" => ?SECRET}, #{label => "zone=a"}]),
    B = open(Config, "config"),
    true = await(B, "texts('td:first-child .id, .rows .text').join() === '<b>max,zone=a,<b>max'"),
    screenshot(B, "config"),
    #{<<"keys">> := [Row]} = api(Config, "config"),
    ?assertNot(is_map_key(<<"value">>, Row)),
    ?assertMatch({0, _, _}, shell(Config, hd(texts(B, ".command code")))).

%% These members have no database, so the page gets their answer with another status.
the_store_is_shown(Config) ->
    ?assertMatch(#{<<"postgres">> := <<"not_configured">>}, api(Config, "store")),
    B = open(Config, "operations"),
    ?assertNot(lists:member(<<"PostgreSQL">>, texts(B, "h2"))),
    _ = ct_browser:run(B, "void (window.realFetch = fetch, window.fetch = async (...given) => {"
                          "  const answer = await realFetch.apply(window, given);"
                          "  return given[0] !== 'api/store' ? answer : Response.json("
                          "    {...await answer.json(), postgres: 'suspect', why: '<b>lost'})})",
                       []),
    true = await(B, "texts('h2').includes('PostgreSQL') && texts('.text').includes('<b>lost')"),
    screenshot(B, "store"),
    _ = ct_browser:run(B, "void (window.fetch = realFetch)", []).

timers_are_shown(Config) ->
    Options = #{history => true, timers => true, checkpoint => #{}, timeout => 60000},
    {ok, #{worker := Owner, pid := Pid}} =
        call(Config, create_sandbox, [<<"alarm">>, ct_counter:spec(), Options]),
    [Worker] = [W || #{node := Node} = W <- ?config(workers, Config), Node =:= Owner],
    Set = fun(Count) -> ok = quorate:set_timer(?SECRET, 4102444800000, ?SECRET), Count end,
    0 = quorate_ct:call(Worker, sys, replace_state, [Pid, Set, 60000]),
    ok = call(Config, sleep, [<<"alarm">>]),
    B = open(Config, "sandbox?id=alarm"),
    true = await(B, "texts('.facts dd').some((text) => text.startsWith('It wakes at'))"),
    ?assertMatch(#{<<"sandbox">> := #{<<"history">> := true, <<"next_timer">> := 4102444800000}},
                 api(Config, "sandbox?id=alarm")),
    ?assertMatch({0, _, _}, shell(Config, lists:last(texts(B, ".command code")))),
    screenshot(B, "timers").

%% Also in a shell: each command names exactly its sandbox.
text_stays_text(Config) ->
    B = open(Config, "sandboxes"),
    lists:foreach(fun({Search, Shown}) ->
        ct_browser:type(B, "input", Search),
        true = await(B, "texts('.rows a').join() === args[0]", [Shown]),
        click(B, ".rows a"),
        true = await(B, "texts('h1 .id').join() === args[0] && !!$('.facts')", [Shown]),
        {0, Json, _} = shell(Config, hd(texts(B, ".command code"))),
        ?assertMatch(#{<<"id">> := Shown}, ct_json:decode(Json)),
        click(B, ".back")
    end, [{"<img src=x onerror=alert(1)>'\"&amp; $(id) #?/%41", ?MARKUP},
          {"-raw", <<"-rawÿ\n"/utf8>>}]),
    [#{node := Node} | _] = ?config(workers, Config),
    ok = call(Config, label_worker, [Node, #{zone => <<"<b>a</b>">>}]),
    click(B, ".tabs a[href='#/workers']"),
    true = await(B, "texts('.rows .label')[0] === 'zone=<b>a</b>' && !$('main b, main img')"),
    ok = call(Config, label_worker, [Node, #{zone => <<"a">>}]),
    ?assertEqual(<<"TypeError">>,
                 ct_browser:run(B, "(() => { try { $('main').innerHTML = '<b>'; } "
                                   "catch (error) { return error.name; } })()", [])),
    [_ | _] = quorate_ct:await(refusal_logged, fun() ->
        case ct_browser:errors(B) of [] -> false; Errors -> {true, Errors} end
    end).

a_finding_has_its_command(Config) ->
    ok = create_broken(Config),
    B = open(Config, "findings"),
    click(B, "[data-name=sandboxes_failed] .more"),
    true = await(B, "texts('.rows a').join() === 'broken'"),
    click(B, ".rows a"),
    await_view(B, "Sandbox"),
    ?assertMatch([<<"The sandbox failed there">> | _], texts(B, ".owners .node + p")),
    [Show, Retry | _] = texts(B, ".command code"),
    ?assertEqual(<<"quorate sandbox retry broken -t " ?TARGET>>, Retry),
    {0, Json, _} = shell(Config, Show),
    ?assertNotEqual(nomatch, binary:match(Json, ?SECRET)),
    click(B, ".command button"),
    true = await(B, "texts('.command button')[0] === 'Copied'").

create_broken(Config) ->
    {error, _} = call(Config, create_sandbox, [<<"broken">>, ct_counter:spec(#{fail => ?SECRET}),
                                               #{timeout => 60000}]),
    true = quorate_ct:await(failed, fun() ->
        1 =:= maps:get(<<"sandboxes_failed">>, api(Config, "status"))
    end, 60000),
    ok.

%% The API

%% The secret is in specifications, a state, a failure's reason, a webhook's URL, and the metadata
%% of a name and of a trace.
no_secret_is_served(Config) ->
    [#{node := Node} = Worker | _] = ?config(workers, Config),
    #{work := Work, cookie := Cookie} = ?config(context, Config),
    ok = create_broken(Config),
    {ok, #{epoch := Epoch}} = call(Config, sandbox, [?NOT_UTF8]),
    Ask = fun(M, F, A) -> quorate_ct:ask(Worker, #{node => 'q1@10.77.1.2'}, {M, F}, A) end,
    {ok, _} = Ask(state_replicator, replicate_state, [?NOT_UTF8, Epoch, ?SECRET]),
    Pid = quorate_ct:call(Worker, erlang, spawn, [Node, timer, sleep, [infinity]]),
    {ok, _} = Ask(consistency_manager, register, [named, Pid, ?SECRET]),
    ok = Ask(tracing, trace_operation, [<<"Shop.Cart/user-007">>, ?SECRET, #{name => ?SECRET}]),
    Paths = ["sandbox?id=broken", "traces?id=broken", "sandbox?id=alarm",
             "sandbox?id=-raw%FF%0A" | paths(Config)],
    All = iolist_to_binary([element(3, {200, _, _} = get(Config, I, ["/api/", Path], []))
                            || I <- ?HOSTS, Path <- Paths]),
    ?assertNotEqual(nomatch, binary:match(All, <<"\"event\":\"sandbox_failed\"">>)),
    ?assertEqual(nomatch, binary:match(All, [?SECRET, <<"ct_counter">>, list_to_binary(Work),
                                             atom_to_binary(Cookie)])),
    ok = call(Config, stop_sandbox, [<<"broken">>]).

violations_are_shown(Config) ->
    Id = <<"Shop.Cart/user-007">>,
    ok = quorate_ct:call(lists:last(?config(workers, Config)), quorate_violations, report,
                         [Id, file, <<"<img src=x>\e">>, 3]),
    B = open(Config, "sandboxes"),
    click(B, ".heading a[href='#/violations']"),
    await_view(B, "Violations"),
    IsShown = "texts('.rows span.id').join() === args[0] && !$('main img')",
    true = await(B, IsShown, [<<"<img src=x>\\x1B">>]),
    click(B, ".rows a"),
    await_view(B, "Sandbox"),
    true = await(B, IsShown, [<<"<img src=x>\\x1B">>]).

the_reference_names_every_field(Config) ->
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/reference/http-api.md")),
    Names = lists:usort(lists:append([[list_to_binary(["/api/", name(Path)])
                                       | keys(api(Config, Path))] || Path <- paths(Config)])),
    ?assertEqual([], [N || N <- Names, binary:match(Page, <<"`", N/binary, "`">>) =:= nomatch]).

%% All paths that the member has.
paths(Config) ->
    {404, _, Json} = get(Config, "/api/", []),
    #{<<"message">> := <<"there is /api/", Names/binary>>} = ct_json:decode(Json),
    [binary_to_list(Name) ++ parameters(Name)
     || Name <- binary:split(Names, <<" /api/">>, [global])].

parameters(<<"jobs">>) -> "?status=failed";
parameters(_) -> "?id=Shop.Cart%2Fuser-007".

other_origins_read_nothing(Config) ->
    B = browser(Config),
    ct_browser:open(B, ["http://rebound.test:", integer_to_list(?HTTP), "/"]),
    ?assertMatch([<<"403 Forbidden", _/binary>>], texts(B, "body")),
    Named = [{"Host", "q1.example:9470"}],
    ?assertMatch({403, _, _}, get(Config, "/api/sandboxes", Named)),
    _ = [?assertMatch({200, _, _}, get(Config, Path, Named)) || Path <- ["/metrics", "/livez"]],
    {200, Head, _} = get(Config, "/api/status", [{"Origin", "http://rebound.test"}]),
    ?assertMatch(#{<<"content-security-policy">> := <<"default-src 'self';", _/binary>>}, Head),
    ?assertEqual([], [Name || <<"access-control", _/binary>> = Name <- maps:keys(Head)]).

a_hidden_page_is_silent(Config) ->
    B = open(Config, ""),
    _ = ct_browser:run(B, "(window.seen = [], window.ask = fetch, window.fetch = (...all) => "
                          "(seen.push(document.hidden), ask(...all)), 0)", []),
    true = await(B, "seen.length > 0"),
    ct_browser:hide(B),
    %% Timers of the page that are due earlier would have fired.
    Count = await(B, "await new Promise((done) => setTimeout(() => done(seen.length), 1500))"),
    ct_browser:show(B),
    true = await(B, "seen.length > args[0]", [Count]),
    ?assertNot(lists:member(true, ct_browser:run(B, "seen", []))).

themes_and_phones(Config) ->
    B = open(Config, ""),
    Color = "getComputedStyle(document.body).backgroundColor",
    ct_browser:emulate(B, 360, dark),
    Dark = ct_browser:run(B, Color, []),
    click(B, ".top button"),
    Light = await(B, [Color, " !== args[0] && ", Color], [Dark]),
    ct_browser:open(B, "about:blank"),
    B = open(Config, ""),
    ?assertEqual(Light, ct_browser:run(B, Color, [])),
    click(B, ".top button"),
    lists:foreach(fun({Path, Title}) ->
        go(B, Path, Title),
        ct_dashboard:assert_readable(B, Title, [360])
    end, views()),
    ?assertEqual(Light, ct_browser:run(B, Color, [])),
    screenshots(B, "healthy").

%% Partitions

%% The cuts, and the cells of the matrix without its diagonal, row by row.
partitions() ->
    [{"partial", [{2, 3}, {3, 2}], "ok,ok,ok,cut,ok,cut"},
     {"one-way", [{2, 3}], "ok,ok,ok,cut,ok,one-way"},
     {"full", [{1, 3}, {3, 1}, {2, 3}, {3, 2}], "ok,cut,ok,cut,cut,cut"}].

partitions_are_shown(Config) ->
    B = open(Config, "network"),
    lists:foreach(fun({Kind, _, _} = Partition) ->
        ct:pal("~s: shown after ~b ms", [Kind, show_partition(Config, Partition)]),
        screenshots(B, Kind),
        go(B, "network", "Network")
    end, partitions()),
    true = await(B, "texts('.groups li').join() === 'Majorityq1, q2,Unreachableq3'"),
    click(B, ".tabs a[href='#/findings']"),
    Command = await(B, "texts('[data-name=member_silent] .command code')[0]"),
    {0, Json, _} = shell(Config, Command),
    ?assertMatch(#{<<"unheard">> := [<<"q3@10.77.3.2">>]}, ct_json:decode(Json)).

%% Heals, cuts, and returns the milliseconds until the page shows the partition.
show_partition(Config, {Kind, Cuts, Cells}) ->
    Show = fun(K, Links, States) ->
        ok = cut(Config, Links),
        true = await(browser(Config),
                     "[$('.partition').dataset.kind, ...[...document.querySelectorAll("
                     "'td[data-state]')].map((td) => td.dataset.state)].join() === args[0]",
                     [list_to_binary([K, ",", States])])
    end,
    true = Show("none", [], "ok,ok,ok,ok,ok,ok"),
    element(1, quorate_ct:take_time(fun() -> Show(Kind, Cuts, Cells) end)).

dangers_precede_work_and_standing_warnings(Config) ->
    Dangers = [<<"member_silent">>, <<"disk_filling">>, <<"replicas_stale">>, <<"worker_hung">>,
               <<"postgres_cannot_connect">>, <<"of_a_newer_release">>],
    Work = [<<"jobs_failed">>, <<"sandboxes_failed">>, <<"lock_stalled">>],
    Standing = [<<"few_voters">>, <<"names_filling">>, <<"certificate_ends">>, <<"drill_overdue">>],
    Findings = [#{name => Name, severity => Severity, detail => <<>>, advice => <<>>, about => <<>>}
                || {Names, Severity} <- [{Standing ++ Work ++ Dangers, <<"warning">>},
                                         {[<<"log_full">>], <<"critical">>}], Name <- Names],
    ?assertEqual([<<"log_full">> | Dangers ++ Work ++ Standing],
                 await(open(Config, ""),
                       "(await import($('script').src.replace('app', 'findings')))"
                       ".merged(args[0], {members: [], status: {name: 'q'}})"
                       ".map((each) => each.name)",
                       [Findings])).

a_minority_still_shows(Config) ->
    B = open(Config, "network"),
    _ = show_partition(Config, {"full", [{1, 2}, {2, 1}, {1, 3}, {3, 1}],
                                "cut,cut,cut,unknown,cut,unknown"}),
    true = await(B, "texts('.banner strong').join() === 'No majority.'"),
    go(B, "", "Overview"),
    true = await(B, "texts('.hero.critical h1').join() === 'No majority' && "
                    "!!$('.bars .critical')"),
    ?assertMatch([<<"quorate partitions -t q1@", _/binary>>], texts(B, ".hero .command code")),
    go(B, "sandboxes?search=user-001", "Sandboxes"),
    true = await(B, "texts('.rows a').join() === 'Shop.Cart/user-001' && !$('.rows .pill.ok')"),
    screenshots(B, "minority").

a_dead_member_is_named(Config) ->
    B = open(Config, ""),
    137 = quorate_ct:kill_process(?config(context, Config), "q1", "KILL"),
    true = await(B, "texts('.banner strong').join().startsWith('This member') && !!$('.stale')"),
    screenshot(B, "dead"),
    _ = start_member(?config(context, Config), ?config(net, Config), 1),
    true = await(B, "!$('.banner, .stale')").

%% The member with a token

the_token_is_asked_for(Config) ->
    B = browser(Config),
    ok = ensure_big_member(Config),
    %% With a token, a host name is fine.
    ct_browser:open(B, ["http://rebound.test:", integer_to_list(?BIG_HTTP), "/"]),
    ct_browser:type(B, "[name=token]", "wrong"),
    ct_browser:press(B, [?ENTER]),
    true = await(B, "texts('[role=alert]').join() === 'The member refuses this token.'"),
    screenshot(B, "token"),
    ct_browser:type(B, "[name=token]", [" ", ?TOKEN, " "]),
    click(B, "form button"),
    true = await(B, "texts('.tile strong')[2] === '100,000'"),
    ?assertEqual(<<>>, ct_browser:run(B, "document.cookie + location.search + location.hash", [])).

a_hundred_thousand_are_searched(Config) ->
    B = open_big(Config),
    go(B, "sandboxes", "Sandboxes"),
    ?assertEqual([iolist_to_binary(io_lib:format("sandbox-~8..0b", [N])) || N <- lists:seq(0, 49)],
                 texts(B, ".rows a")),
    ?assertEqual(<<"All100,000">>, hd(texts(B, ".choices a"))),
    ct_browser:type(B, "input", "99999"),
    true = await(B, "texts('.rows a').join() === 'sandbox-00099999'").

open_big(Config) ->
    B = browser(Config),
    ok = ensure_big_member(Config),
    ct_browser:open(B, ["http://127.0.0.1:", integer_to_list(?BIG_HTTP), "/"]),
    _ = ct_browser:run(B, "sessionStorage.setItem('token', args[0])", [<<?TOKEN>>]),
    await_view(B, "Overview"),
    B.

ensure_big_member(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [Dir, Token] = [filename:join(Work, Name) || Name <- ["big", "token"]],
    Start = fun() ->
        _ = quorate_ct:process(Context, "big", os:find_executable("ip"),
                               ["netns", "exec", ns(Config, 1), quorate_ct:program(), "start",
                                "--name", "big@127.0.0.1", "--data-dir", Dir, "--epmd=false",
                                "--cookie-file", filename:join(Work, "cookie"),
                                "--listen", "127.0.0.1:4371", "--http-token-file", Token,
                                "--http-listen", "127.0.0.1:" ++ integer_to_list(?BIG_HTTP)]),
        quorate_ct:await(big_member, fun() ->
            element(1, ct_browser:get(ns(Config, 1), ?BIG_HTTP, "/readyz", [])) =:= 200
        end, 60000)
    end,
    true = filelib:is_dir(Dir) orelse begin
        ok = file:write_file(Token, ?TOKEN),
        ok = file:change_mode(Token, 8#600),
        true = Start(),
        137 = quorate_ct:kill_process(Context, "big", "KILL"),
        Fill = filename:join(quorate_ct:top(), "_build/c/plain/bench/snapshot_bench"),
        {0, _, _} = quorate_ct:run(Context, Fill, [Dir, "100000", "big@127.0.0.1", "0"]),
        Start()
    end,
    ok.

%% Measurements

measure(Config) ->
    B = open_big(Config),
    Pid = integer_to_list(quorate_ct:os_pid(?config(context, Config), "big")),
    Used = fun() ->
        {ok, Text} = file:read_file(["/proc/", Pid, "/schedstat"]),
        element(1, string:to_integer(Text))
    end,
    Shares = fun(What, Ms) ->
        Percents = [begin Before = Used(), timer:sleep(Ms), (Used() - Before) / Ms / 1.0e4 end
                    || _ <- [1, 2, 3]],
        ct:pal("measured: ~s: ~w % of a core", [What, [round(P * 100) / 100 || P <- Percents]])
    end,
    _ = [begin go(B, Path, Title), Shares(Title, Ms) end
         || {Path, Title, Ms} <- [{"", "Overview", 3000}, {"sandboxes", "Sandboxes", 9000}]],
    ct_browser:hide(B),
    Shares("hidden", 3000),
    ct_browser:show(B).

screenshots(B, State) ->
    os:getenv("QUORATE_SCREENSHOTS") =:= false orelse begin
        %% Until findings with a delay have appeared, and graphs show the change.
        timer:sleep(5000),
        _ = [begin
                 go(B, Path, Title),
                 [begin
                      ct_browser:emulate(B, Width, Scheme),
                      screenshot(B, io_lib:format("~s-~s-~b-~s", [State, Title, Width, Scheme]))
                  end || Width <- [390, 1280], Scheme <- [dark, light]]
             end || {Path, Title} <- views(),
                    Path =:= "network" orelse not lists:member(State, ["partial", "one-way"])],
        true
    end.

%% Helpers

tabs() ->
    [{"", "Overview"}, {"servers", "Servers"}, {"jobs", "Jobs"},
     {"findings", "Findings"}, {"network", "Network"}, {"workers", "Workers"},
     {"sandboxes", "Sandboxes"}, {"events", "Events"}, {"capacity", "Capacity"},
     {"operations", "Operations"}, {"config", "Config"}].

views() ->
    [{"sandbox?id=Shop.Cart%2Fuser-007", "Sandbox"}, {"violations", "Violations"},
     {"locks", "Locks"} | tabs()].

www() -> filename:join(quorate_ct:top(), "c_src/node/dashboard/www").

browser(Config) -> ?config(browser, Config).

cut(Config, Cuts) -> test_net:rules(?config(net, Config), test_net:drop_all(Cuts)).

%% Shows a view of member 1. A page that is there is not loaded again.
open(Config, Path) ->
    B = browser(Config),
    ct_browser:open(B, ["http://127.0.0.1:", integer_to_list(?HTTP), "/#/", Path]),
    _ = ct_browser:run(B, "document.activeElement.blur()", []),
    true = await(B, "$('main[data-view]') && $('main').dataset.view.toLowerCase() === args[0]",
                 [list_to_binary(case Path of "" -> "overview"; _ -> name(Path) end)]),
    B.

name(Path) -> hd(string:split(Path, "?")).

go(B, Path, Title) ->
    _ = ct_browser:run(B, "location.hash = args[0]", [list_to_binary(["#/", Path])]),
    await_view(B, Title).

get(Config, Path, Fields) -> get(Config, 1, Path, Fields).

get(Config, I, Path, Fields) -> ct_browser:get(ns(Config, I), ?HTTP, Path, Fields).

api(Config, Path) ->
    {200, #{<<"content-type">> := <<"application/json">>}, Json} = get(Config, ["/api/", Path], []),
    ct_json:decode(Json).

call(Config, Function, Args) ->
    quorate_ct:call(hd(?config(workers, Config)), quorate, Function, Args, 90000).
