%% SPDX-License-Identifier: Apache-2.0
%% An operator's tasks in a real browser, set up as in production: three members with TLS and
%% PostgreSQL, two workers with the application of orders.exs, and Quorate.Dashboard with
%% `actions: true' behind HTTPS. The last two cases kill nodes.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves pictures
-module(dashboard_tasks_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-import(ct_browser, [await/2, await/3, click/2, press/2, run/3, texts/2]).
-import(ct_dashboard, [assert_readable/3, screenshot/2]).
-import(ct_dashboard_shop, [await_texts/3, on/3]).

-define(ORDER, 'Elixir.Shop.Order').
-define(ONCE, [{max_attempts, 1}]).
-define(LONG, (binary:copy(<<"0123456789ab">>, 7))). % with its module, 95 characters
-define(RAW, <<"raw", 255>>).
-define(TWIN, <<"rawÿ"/utf8>>). % is shown like ?RAW
-define(TAB, 16#E004).
-define(ENTER, 16#E007).
-define(ESCAPE, 16#E00C).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [long_ids_wrap, a_narrow_window_has_everything, fields_agree_with_their_list,
     a_slash_begins_a_search, the_focus_stays_with_its_control, the_focus_is_never_covered,
     links_to_keys_that_are_not_utf8, steps_are_in_the_order_of_their_runs,
     a_job_is_retried_by_keyboard, a_queued_job_says_why, a_dead_member_comes_first,
     a_lost_majority_is_the_cause].

init_per_suite(Config) ->
    Context = quorate_ct:with_postgres(ct_tls:over_tls(quorate_ct:start(dashboard_tasks))),
    [Own, Web | Ports] = quorate_ct:free_ports(5),
    Voters = lists:zip(["quorate-member-" ++ [N] || N <- "123"], Ports),
    Listen = fun(1) -> ["--http-listen", "127.0.0.1:" ++ integer_to_list(Own)];
                (_) -> []
             end,
    Members = [quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, Listen(I)))
               || {I, {Name, _}} <- lists:enumerate(Voters)],
    _ = ct_tls:issue(Context, "shop-2@localhost", "member"), % a worker may not set limits
    [First, Second] = Nodes = [quorate_ct:node(Context, Name) || Name <- ["shop-1", "shop-2"]],
    ok = ct_dashboard_shop:install(First, [Second], <<"orders.exs">>),
    _ = quorate_ct:attach(First, Members, #{}),
    _ = quorate_ct:attach(Second, tl(Members) ++ [hd(Members)], #{}),
    _ = [quorate_ct:await_worker(First, hd(Members), Node) || Node <- Nodes],
    _ = quorate_ct:settled(First, Members),
    Whole = [{context, Context}, {members, Members}, {web, First}, {second, Second},
             {sites, #{member => {Own, "/"}, plug => {Web, "/actions"}}},
             {browser, ct_browser:start(Context, own)} | Config],
    Files = ct_tls:in_dir(ct_tls:issue(Context, map_get(node, First), "worker")),
    Tls = [{certfile, map_get(cert_file, Files)}, {keyfile, map_get(key_file, Files)}],
    ok = on(Whole, web, fun() -> ok = 'Elixir.Web':start(Web, Tls), fill() end),
    Whole.

%% 60 failed jobs fill three pages, and 60 locks two. The long id is in each kind of table.
fill() ->
    Fulfil = {job, fulfil, {?ORDER, fulfil, [street, card]}, ?ONCE},
    _ = [act(Key, [Fulfil]) || Key <- [?LONG | lists:seq(10, 68)]],
    act(?LONG, [{job, notify, {?ORDER, notify, [#{}]}, [{on_failure, handle_async} | ?ONCE]},
                {job, {approve, ?LONG}, {?ORDER, approve, []}},
                {timer, binary_to_atom(?LONG), {in, 3600000}, none}]),
    {error, _} = quorate_server:call({?ORDER, ?LONG}, unknown, 60000),
    Checkout = {job, fulfill, {'Elixir.Shop.Checkout', run, [?LONG]}, [{backoff, 50}]},
    {ok, ok} = quorate_server:call({'Elixir.Shop.Checkout', 17}, [Checkout], 60000),
    ok = quorate_violations:report(<<"Shop.Order/", ?LONG/binary>>, file, ?LONG, 1),
    _ = [begin
             {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{timeout => 60000}),
             ok = quorate:release_lock(Id, Epoch)
         end || N <- lists:seq(10, 69), Id <- [<<?LONG/binary, (integer_to_binary(N))/binary>>]],
    true = quorate_ct:await(failed, fun() -> failed() =:= 60 end),
    ok.

end_per_suite(Config) ->
    ok = ct_browser:stop(?config(browser, Config)),
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    ct_browser:emulate(?config(browser, Config), 1280, light),
    ct_dashboard:browser_verdict(Config).

%% Layout

long_ids_wrap(Config) ->
    B = open(Config, plug, "jobs", ".gave-up .failure"),
    ?assertEqual([<<"Shop.Order/", ?LONG/binary>>], texts(B, ".gave-up a")),
    ?assert(run(B, "$('.gave-up [data-title=Error]').offsetWidth", []) >= 200),
    each_view(Config, fun(Name) -> assert_readable(B, Name, [1280, 880]) end).

a_narrow_window_has_everything(Config) ->
    B = ?config(browser, Config),
    each_view(Config, fun(Name) -> assert_readable(B, Name, [700, 400]) end),
    ct_browser:emulate(B, 400, light),
    go(B, "servers", ".modules"),
    click(B, ".modules th a[href*=awake]"),
    await_texts(B, ".modules td a", [<<"Shop.Order">>, <<"Shop.Checkout">>]),
    %% The ring has less room for a name than the matrix.
    Names = [<<"eu-", N, "-quorate-in-production@host">> || N <- "123"],
    Cluster = #{members => [#{name => Name} || Name <- Names], status => #{},
                partitions => #{expected => Names, groups => [], unheard => [], one_way => []}},
    ?assertMatch([_, _, _], lists:usort(await(B,
        "(await import($('script').src.replace('app', 'links'))).ring(args[0])"
        ".children[2].children.map((vertex) => vertex.children.at(-1).children[0])", [Cluster]))).

%% Each view, with an element that shows that it has its data.
each_view(Config, Check) ->
    Long = ["Shop.Order%2F", ?LONG],
    B = open(Config, plug, "", ".hero"),
    lists:foreach(fun({Name, View, Selector}) -> go(B, View, Selector), Check(Name) end,
                  [{"overview", "", ".hero .advice"}, {"servers", "servers", ".exception"},
                   {"module", "module?name=Shop.Order", ".keys"},
                   {"server", ["server?id=", Long], ".outbox td"},
                   {"jobs", "jobs", ".cards:has(.summary):has(.job) .gave-up td"},
                   {"timeline", "server?id=Shop.Checkout%2F17", ".story .lane"},
                   {"findings", "findings", ".finding"}, {"network", "network", ".matrix"},
                   {"workers", "workers", ".heaviest"}, {"sandboxes", "sandboxes", ".compact"},
                   {"violations", "violations", "[data-title=Object]"},
                   {"locks", "locks", "[data-title=Holder]"}, {"events", "events", ".events"},
                   {"capacity", "capacity", "[data-title=Trend]"},
                   {"operations", "operations", ".facts"}]).

%% Fields and the keyboard

fields_agree_with_their_list(Config) ->
    B = open(Config, member, "jobs", ".job"),
    Agrees = fun(Text, Heading, Option) ->
        true = await(B, "$('[name=servers]').value === args[0] && texts('.jobs h2')[0] === args[1]"
                        "&& texts('.command code')[0].startsWith(`quorate jobs retry ${args[2]}`)",
                     [Text, Heading, Option])
    end,
    _ = [begin
             ct_browser:type(B, "[name=servers]", "Shop.Order/17"),
             press(B, [?ENTER]),
             Agrees(<<"Shop.Order/17">>, <<"1 failed job">>, <<"Shop.Order/17">>),
             back(B),
             Agrees(<<>>, <<"60 failed jobs">>, <<"-t">>)
         end || _ <- [first, again]],
    %% A choice, and text that was never entered.
    _ = run(B, "$('select').focus()", []),
    press(B, "O"),
    await_texts(B, ".empty strong", [<<"No failed jobs">>]),
    back(B),
    true = await(B, "$('select').value === '0' && !!$('.job')"),
    go(B, "jobs?status=awaiting", ".job .pill.idle"),
    ct_browser:type(B, "[name=servers]", "Shop.Ord"),
    back(B),
    Agrees(<<>>, <<"60 failed jobs">>, <<"-t">>),
    go(B, "sandboxes?search=Checkout", ".compact"),
    go(B, "sandboxes?search=Order", "footer .more"),
    ct_browser:type(B, "input", "Order/17"),
    await_texts(B, ".rows a", [<<"Shop.Order/17">>]),
    back(B),
    true = await(B, "$('input').value === 'Checkout' && texts('.rows a')[0].includes('Checkout')"),
    %% Nor does a question outlast its list.
    B = open(Config, plug, "jobs", ".job"),
    go(B, "jobs?name=fulfil", ".tools > a"),
    click(B, ".jobs > header [name=discard]"),
    await_texts(B, ".action h2", [<<"Discard 60 jobs?">>]),
    back(B),
    true = await(B, "!$('.tools > a, .action')").

a_slash_begins_a_search(Config) ->
    B = open(Config, plug, "", ".hero"),
    press(B, "/"),
    await_focus(B, "[data-view=Sandboxes] input"),
    %% These keys arrive before the field, and the digits are also those of tabs.
    B = open(Config, plug, "", ".hero"),
    press(B, "/Order/17"),
    await_texts(B, ".rows a", [<<"Shop.Order/17">>]),
    B = open(Config, plug, "jobs", ".job"),
    press(B, "/"),
    await_focus(B, "[name=servers]").

the_focus_stays_with_its_control(Config) ->
    B = open(Config, plug, "jobs", ".job"),
    Turn = fun(Rows) ->
        [Top | _] = texts(B, Rows),
        press(B, [?ENTER]),
        true = await(B, "![args[1], undefined].includes(texts(args[0])[0])",
                     [list_to_binary(Rows), Top])
    end,
    _ = [begin
             go(B, View, Rows),
             focus(B, ".card > footer .more"),
             _ = [begin Turn(Rows), await_focus(B, ".card > footer .more") end || Pages =:= 3],
             %% The last page has no such link, so its list has the focus.
             Turn(Rows),
             await_focus(B, ".card:has(> footer)")
         end || {View, Rows, Pages} <- [{"jobs", ".job header a", 3},
                                        {"module?name=Shop.Order", ".keys a", 3},
                                        {"locks", "[data-view=Locks] td a", 2},
                                        {"sandboxes", "[data-view=Sandboxes] td a", 2}]],
    %% A row that appears above doesn't take the focus, and another view begins at its heading.
    go(B, "sandboxes?search=Order%2F6", ".rows a[href$='60']:not(tr + tr a)"),
    focus(B, ".rows a"),
    on(Config, web, fun() -> act(6, []) end),
    true = await(B, "texts('.rows a')[0] === 'Shop.Order/6'"),
    await_focus(B, ".rows a[href$='60']"),
    press(B, [?ENTER]),
    await_focus(B, "[data-view=Sandbox] h1").

the_focus_is_never_covered(Config) ->
    B = open(Config, member, "sandboxes", ".compact"),
    _ = [begin
             ct_browser:emulate(B, Width, light),
             focus(B, ".rows tr:nth-child(30) a"),
             %% The link before the focus is just under the tabs.
             _ = run(B, "scrollBy(0, $('.rows tr:nth-child(29) a').getBoundingClientRect().top"
                        " - $('.top').getBoundingClientRect().bottom + 25)", []),
             ct_browser:press_shifted(B, ?TAB),
             await_focus(B, ".rows tr:nth-child(29) a")
         end || Width <- [1280, 880]].

a_job_is_retried_by_keyboard(Config) ->
    B = open(Config, plug, "jobs?servers=Shop.Order%2F17", ".job"),
    ?assertEqual(<<"https:">>, run(B, "location.protocol", [])),
    focus(B, ".job [name=retry]"),
    press(B, [?ENTER]),
    await_focus(B, ".action[data-phase=asking] button"),
    press(B, [?ESCAPE]),
    await_focus(B, ".job [name=retry]"),
    ok = fix(Config, true),
    press(B, [?ENTER]),
    await_focus(B, ".action[data-phase=asking] button"),
    press(B, [?TAB, ?ENTER]),
    await_texts(B, ".action h2", [<<"1 job retried">>]),
    await_texts(B, ".empty strong", [<<"No failed jobs">>]),
    press(B, [?ESCAPE]),
    true = await(B, "!$('.action')"),
    true = quorate_ct:await(shipped, fun() ->
        on(Config, web, fun() -> quorate_server:call({?ORDER, 17}, get) end) =:= {ok, {shipped, 1}}
    end),
    ok = fix(Config, false),
    go(B, "operations", ".facts"),
    ?assertMatch({match, _}, re:run(hd(texts(B, ".facts dd")), "^[1-9]\\d+ in PostgreSQL")).

%% Links and steps

links_to_keys_that_are_not_utf8(Config) ->
    Id = <<"Shop.Order/", ?RAW/binary>>,
    on(Config, web, fun() ->
        act(?TWIN, []),
        %% The result becomes its state, and makes it the heaviest sandbox.
        act(?RAW, [{timer, raw, {in, 3600000}, none}, {job, grow, {lists, seq, [1, 50000]}}]),
        {error, _} = quorate_server:call({?ORDER, ?RAW}, {act, raises, too}, 60000),
        ok = quorate_violations:report(Id, file, <<"/etc">>, 1)
    end),
    _ = [begin
             Link = [Place, " a[href$='raw%FF']"],
             B = open(Config, Site, View, Link),
             click(B, Link),
             true = await(B, "texts('.timers .id').join() === 'raw'")
         end || Site <- [member, plug],
                {View, Place} <- [{"servers", ".exception"}, {"violations", ".rows"},
                                  {"workers", ".heaviest"}]],
    _ = open(Config, plug, "servers", ".exception:has(a[href$='raw%FF']) .message").

steps_are_in_the_order_of_their_runs(Config) ->
    on(Config, web, fun() ->
        act(91, [{job, bill, {?ORDER, bill, [street]}, ?ONCE}, {signal, bill, zip, 2134}])
    end),
    _ = [begin
             B = open(Config, Site, "jobs?servers=Shop.Order%2F91", ".job"),
             click(B, ".job .toggle"),
             await_texts(B, ".details .label", [Charge, <<"zip">>, <<"ship">>]),
             await_texts(B, ".values .id", Values)
         end || {Site, Charge, Values} <-
                    [{member, <<"{charge, ...}">>, []},
                     {plug, <<"{:charge, 1}">>, [<<"ship">>, <<"{:charge, 1}">>, <<"zip">>]}]],
    assert_readable(?config(browser, Config), "details", [1280, 400]).

%% Limits

a_queued_job_says_why(Config) ->
    on(Config, second, fun() ->
        ok = quorate_server:set_limit(mail, #{concurrency => 5, paused => true}),
        ok = quorate_server:set_limit(sms, #{rate => {1, day},
                                             per_tenant => #{rate => {2, 90000}}}),
        Jobs = [{job, Name, {erlang, node, []}, [{limit, Limit}]}
                || {Name, Limit} <- [{a, mail}, {b, sms}, {c, sms}, {d, mial}]],
        {ok, ok} = quorate_server:call({'Elixir.Shop.Checkout', 18}, Jobs, 60000)
    end),
    Reasons = [<<"for mail: it is paused">>, <<"for sms: its rate is used up until ">>,
               <<"for mial: no limit has this name">>],
    Settings = [<<"(5 at a time)">>, <<"(1 per day; for each tenant 2 per 90 seconds)">>],
    Server = "server?id=Shop.Checkout%2F18",
    _ = [begin
             B = open(Config, Site, View, Place),
             true = await(B, "args[1].every((text) => $(args[0]).textContent.includes(text))",
                          [list_to_binary(Place), Texts]),
             assert_readable(B, ["limits", Place], [1280, 400])
         end || {Site, View, Place, Texts} <-
                    [{plug, "jobs?status=queued", ".jobs", Reasons ++ Settings},
                     {member, "jobs?status=queued", ".jobs", Reasons ++ Settings},
                     {member, Server, ".outbox", Reasons ++ Settings},
                     {plug, Server, ".story", Reasons}]].

%% Failures

a_dead_member_comes_first(Config) ->
    B = open(Config, plug, "", ".hero"),
    true = await(B, "texts('.hero')[0].includes('Jobs of Shop.Order have failed')"),
    ok = kill_member(Config, 3),
    await_texts(B, ".hero h1", [<<"Member quorate-member-3 is down">>]),
    screenshot(B, "tasks-dead-member"),
    go(B, "findings", "[data-name=no_failure_tolerance] ~ [data-name=jobs_failed]").

a_lost_majority_is_the_cause(Config) ->
    ok = kill_member(Config, 3),
    {ok, _} = on(Config, web, fun() ->
        quorate:acquire_lock(<<"-billing">>, #{ttl => 60000, timeout => 60000})
    end),
    B = open(Config, member, "locks", ".pill.ok"),
    ok = quorate_ct:kill_node(?config(context, Config), ?config(second, Config)),
    ok = kill_member(Config, 2),
    _ = [begin
             B = open(Config, Site, "locks", ".banner.critical"),
             lists:foreach(fun({View, Title, Text}) ->
                 go(B, View, ["[data-view=", Title, "]"]),
                 true = await(B, "texts('main')[0].includes(args[0])", [list_to_binary(Text)]),
                 screenshot(B, ["tasks-minority-", Title]),
                 %% Only what this member sees for itself may be green.
                 ?assertEqual({Title, [<<"Up">> || Title =:= "Network"]},
                              {Title, texts(B, ".rows .ok, h1 .ok, .checks .ok, .owners .ok")})
             end, [{"locks", "Locks", "-billingLast seen locked"},
                   {"servers", "Servers", "Waiting workUnknownThere is no majority"},
                   {"module?name=Shop.Order", "Module", "Waiting workUnknown"},
                   {"jobs", "Jobs", "The jobs are unknownThis member has no majority"},
                   {"server?id=Shop.Order%2F20", "Server", "are unknownThis member has no"},
                   {"sandbox?id=new", "Sandbox", "is unknownThis member has no majority"},
                   {"sandboxes", "Sandboxes", "Last seen"}, {"workers", "Workers", "Last seen up"},
                   {"capacity", "Capacity", "is unknownThis member has no majority"},
                   {"network", "Network", "Minority"}, {"", "Overview", "No majority"}]),
             ?assertMatch([_, Same, Same, Same, Same], texts(B, ".tile > span"))
         end || Site <- [plug, member]],
    ?assertMatch(#{<<"message">> := <<"this member has no majority", _/binary>>},
                 await(B, "await fetch('api/jobs').then((answer) => answer.status === 503 &&"
                          " answer.json()).then((body) => /^this/.test(body.message) && body)")).

%% Helpers

act(Key, Actions) ->
    {ok, ok} = quorate_server:call({?ORDER, Key}, {act, Actions}, 60000),
    ok.

failed() ->
    {ok, #{count := Count}} = quorate_server:jobs(?ORDER, #{status => failed, summary => true}),
    Count.

fix(Config, IsFixed) ->
    Set = fun() -> application:set_env(shop, fixed, IsFixed) end,
    lists:foreach(fun(Node) -> ok = on(Config, Node, Set) end, [web, second]).

kill_member(Config, I) ->
    Context = ?config(context, Config),
    Member = lists:nth(I, ?config(members, Config)),
    _ = [quorate_ct:kill_member(Context, Member) || quorate_ct:is_running(Context, Member)],
    ok.

%% Loads a new page, and waits for an element.
open(Config, Site, View, Selector) ->
    B = ?config(browser, Config),
    #{Site := {Port, Base}} = ?config(sites, Config),
    ct_browser:open(B, "about:blank"),
    ct_browser:open(B, ["https://127.0.0.1:", integer_to_list(Port), Base, "#/", View]),
    await_element(B, Selector),
    B.

go(B, View, Selector) ->
    _ = run(B, "location.hash = args[0]", [iolist_to_binary(["#/", View])]),
    await_element(B, Selector).

back(B) -> run(B, "history.back()", []).

await_element(B, Selector) -> true = await(B, "!!$(args[0])", [iolist_to_binary(Selector)]).

%% As by the keyboard.
focus(B, Selector) ->
    await_element(B, Selector),
    press(B, [?ESCAPE]),
    run(B, "$(args[0]).focus()", [iolist_to_binary(Selector)]).

%% The element has the focus, shows that, and is neither outside the window nor covered.
await_focus(B, Selector) ->
    true = await(B, "((focused, {left, top} = focused.getBoundingClientRect()) =>"
                    "  focused.matches(args[0]) && focused.matches(':focus-visible') &&"
                    "  focused.contains(document.elementFromPoint(left + 8, top + 6)))"
                    "(document.activeElement)", [iolist_to_binary(Selector)]).
