%% SPDX-License-Identifier: Apache-2.0
%% The page of jobs in a real browser, and `quorate jobs', for the application of orders.exs.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves pictures, in light and dark
-module(dashboard_jobs_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-import(ct_browser, [await/2, click/2, texts/2]).
-import(ct_dashboard_shop, [api/3, await_texts/3, check_api/2, get/3, has/2, on/3, open/3]).

-define(MEMBER, {9470, "/"}).
-define(PLUG, {4000, "/admin/quorate"}).
-define(ACTIONS, {4000, "/actions"}).
-define(LOCAL, {4001, "/actions"}).
-define(TARGET, " -t q1@10.77.1.2=10.77.1.2:4370").
-define(ORDER, 'Elixir.Shop.Order').
-define(ADDRESS, <<"<img src=x>in-the-state">>).
-define(ONCE, [{max_attempts, 1}]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [a_failed_job_is_retried_from_the_banner, personal_data_needs_states, filters_and_pages,
     other_sites_are_refused, commands_list_jobs, commands_change_jobs,
     the_result_of_a_filter_is_changed, an_action_is_stopped, equal_findings_become_one,
     saved_values_are_shown, a_finished_job_is_retried, a_refusal_has_its_reason,
     a_wait_is_shown, a_key_that_cannot_load, an_isolated_job_gives_up, local_mode].

init_per_suite(Config) -> ct_dashboard_shop:start(dashboard_jobs, <<"orders.exs">>, Config).

end_per_suite(Config) -> ct_dashboard:stop(Config).

end_per_testcase(_, Config) -> ct_dashboard:browser_verdict(Config).

%% Cases

%% Leaves 30 failed jobs `fulfil', 2 without their function, and 1 that gave up.
a_failed_job_is_retried_from_the_banner(Config) ->
    ok = on(Config, caller, fun() ->
        ok = place(lists:seq(10, 39) ++ [<<"1 #?/%41 ", 255>>]),
        _ = [ok = start(Key, {job, invoice, {'Elixir.Shop.Billing', invoice, [Key]}})
             || Key <- [50, 51]],
        start(60, {job, notify, {?ORDER, notify, [#{to => ?ADDRESS}]},
                   [{on_failure, handle_async} | ?ONCE]})
    end),
    await_count(Config, caller, failed, 33),
    B = open(Config, ?ACTIONS, "servers"),
    await_texts(B, ".banner strong", [<<"Jobs of Shop.Order have failed.">>]),
    screenshots(B, "banner"),
    click(B, ".banner a[href*=jobs]"),
    await_texts(B, ".jobs h2", [<<"33 failed jobs">>]),
    true = await(B, "texts('.gave-up .failure').join().startsWith('KeyError key :email')"),
    true = await(B, "texts('main .banner strong').join() === 'Shop.Billing.invoice/1 is missing'"),
    click(B, ".job .toggle"),
    await_texts(B, ".details pre", [<<"[\"", ?ADDRESS/binary, "\", #Shop.Card<...>]">>,
                                    <<"ArgumentError no such address: ", ?ADDRESS/binary>>]),
    ?assertEqual([], texts(B, "main img")),
    screenshots(B, "failed"),
    ok = fix(Config, true),
    click(B, ".job [name=retry]"),
    true = await(B, "!!$('.action[data-phase=asking]')"),
    screenshots(B, "asking"),
    ?assertEqual(33, count(Config, caller, failed)),
    click(B, ".action .primary"),
    await_texts(B, ".action h2", [<<"1 job retried">>]),
    await_texts(B, ".jobs h2", [<<"32 failed jobs">>]),
    await_state(Config, caller, <<"1 #?/%41 ", 255>>, {shipped, 1}),
    click(B, ".action button"),
    ok = fix(Config, false),
    ?assertMatch([#{<<"peer">> := <<"shop@10.77.1.2">>, <<"result">> := <<"ok">>,
                    <<"arguments">> := <<_/binary>>}], audited(Config, <<"do=retry">>)).

personal_data_needs_states(Config) ->
    Requests = ["jobs?status=failed", "jobs?do=summary", "jobs?do=gave_up", "jobs?do=not_loading",
                "jobs?status=failed&details=true"],
    check_api(Config, Requests),
    _ = [begin
             Answer = term_to_binary(answer(Config, Site, Request)),
             ?assertNot(has(Answer, [<<"in-the-state">>, <<"arguments">>]))
         end || Site <- [?PLUG, ?MEMBER], Request <- Requests],
    B = ?config(browser, Config),
    _ = [begin
             B = open(Config, Site, "jobs?x;reboot="),
             click(B, ".job .toggle"),
             await_texts(B, ".details .label", [<<"charge">>, <<"{reserve, ...}">>]),
             true = await(B, "!!$('.gave-up .failure') && !$('.buttons button')"),
             ?assertEqual([<<"ArgumentError">>], texts(B, "pre")),
             ?assertMatch([<<"quorate jobs retry -t ", _/binary>>], texts(B, ".command code"))
         end || Site <- [?PLUG, ?MEMBER]],
    B = open(Config, {4000, "/unprotected"}, "jobs"),
    true = await(B, "!!$('.summary') && !!$('.job .buttons button')"),
    screenshots(B, "manual"),
    %% A string that equals an atom, and errors that resemble stack traces.
    Odd = [{job, <<"fulfil">>, {erlang, exit, [{unreachable, [{10, 0, 0, 1}]}]}, ?ONCE},
           {job, odd, {erlang, exit, [{unreachable, [{m, f, 0, []}, {10, 0, 0, 1}]}]}, ?ONCE}],
    _ = [ok = on(Config, caller, fun() -> start(70, Job) end) || Job <- Odd],
    await_count(Config, caller, failed, 34),
    ?assertMatch(#{<<"jobs">> := [_, _]}, answer(Config, ?ACTIONS, "jobs?servers=Shop.Order/70")),
    #{<<"groups">> := Groups} = answer(Config, ?PLUG, "jobs?do=summary&servers=Shop.Order/70"),
    ?assertEqual([<<"odd">>], [Name || #{<<"name">> := <<Name/binary>>} <- Groups]),
    ?assertMatch(#{<<"changed">> := 2}, json(Config, "discard Shop.Order/70 --yes")).

filters_and_pages(Config) ->
    B = open(Config, ?MEMBER, "jobs"),
    true = await(B, "texts('.job').length === 25"),
    click(B, ".jobs footer .more"),
    await_texts(B, ".job header a", ids([35, 36, 37, 38, 39, 50, 51])),
    click(B, ".summary a[href*=invoice]"),
    await_texts(B, ".job header a", ids([50, 51])),
    screenshots(B, "member"),
    ct_dashboard:assert_readable(B, "jobs-command", [360]),
    Enter = fun(Field, Text) ->
        ct_browser:type(B, ["[name=", Field, "]"], Text),
        ct_browser:press(B, [16#E007])
    end,
    Enter("error", "KeyError"),
    await_texts(B, ".empty strong", [<<"No failed jobs">>]),
    Enter("servers", "Shop.Oder"),
    await_texts(B, ".empty p", [<<"No server has the module \"Shop.Oder\".">>]),
    _ = [?assertMatch({Status, _, _}, get(Config, Site, ["api/jobs?", Query]))
         || Site <- [?MEMBER, ?ACTIONS],
            {Status, Query} <- [{400, "stauts=failed"}, {400, "status=faild"}, {400, "limit=x"},
                                {400, "after=z"}, {400, "older_than=-1"}, {400, "do=discard"},
                                {400, "do=count&name="}, {400, "do=count&limit=1"},
                                {400, "do=stop&run=1"}, {404, "run=1"}]].

other_sites_are_refused(Config) ->
    Post = fun(Base, Id, Fields) ->
        Path = [Base, "/api?jobs=do%3Ddiscard%26servers%3DShop.Order/", Id],
        element(1, ct_browser:post(ct_dashboard:ns(Config, 1), 4000, Path, Fields))
    end,
    Marked = {"X-Quorate-Action", "1"},
    Own = {"Sec-Fetch-Site", "same-origin"},
    _ = [?assertEqual(403, Post("/unprotected", "38", Fields))
         || Fields <- [[], [Own], [Marked], [Marked, {"Sec-Fetch-Site", "same-site"}],
                       [Marked, {"Sec-Fetch-Site", "cross-site"}, {"Origin", "http://127.0.0.1"}],
                       [Marked, {"Origin", "null"}], [Marked, {"Origin", "http://127.0.0.1:81"}]]],
    _ = [?assertMatch({error, {badarg, _}}, on(Config, web, fun() ->
             quorate_job_console:call(change, #{<<"do">> => <<"discard">>, Key => Value})
         end)) || {Key, Value} <- [{<<"limit">>, <<"1">>}, {<<"prefix">>, <<"a">>},
                                   {<<"after_id">>, <<"a">>}, {<<"servers">>, <<>>}]],
    ?assertEqual(405, Post("/admin/quorate", "38", [Marked, Own])),
    ?assertEqual(32, count(Config, caller, failed)),
    ?assertEqual(200, Post("/unprotected", "38", [Marked, Own])),
    ?assertEqual(200, Post("/unprotected", "39", [Marked, {"Origin", "http://127.0.0.1"}])),
    await_count(Config, caller, failed, 30).

commands_list_jobs(Config) ->
    #{<<"schema">> := <<"quorate.jobs/1">>, <<"jobs">> := [First, _], <<"next">> := Next} =
        json(Config, "list Shop.Order --status Failed,failing --name :fulfil --limit 2"),
    ?assertMatch(#{<<"server">> := <<"Shop.Order/10">>, <<"step_count">> := 2,
                   <<"reason">> := <<"ArgumentError">>, <<"message">> := <<"no such", _/binary>>},
                 First),
    Servers = fun(Words) ->
        [Id || #{<<"server">> := Id} <- map_get(<<"jobs">>, json(Config, Words))]
    end,
    ?assertEqual(ids([12]), Servers(["list --status failed --limit 1 --after ", Next])),
    ?assertEqual(ids([50, 51]), Servers("list --function Shop.Billing --newer-than 1h")),
    ?assertEqual(ids([10]), Servers(["list --id ", map_get(<<"id">>, First)])),
    ?assertMatch(#{<<"jobs">> := [#{<<"arguments">> := <<"[50]">>}]},
                 json(Config, "list Shop.Order/50")),
    {64, <<>>, Unknown} = jobs(Config, "list 'Shop.Order/\e[2J'"),
    ?assertNot(has(Unknown, [<<"\e">>]), Unknown),
    ?assertEqual([], Servers("list --older-than 1h")),
    {0, Table, _} = jobs(Config, "list --summary -o table"),
    ct:log("~ts~n~ts", [Table, element(2, jobs(Config, "list --limit 2 -o table"))]),
    ?assertMatch({match, _}, re:run(Table, "\n28 +Shop.Order +fulfil .*in all: 30\n"
                                           "Shop.Billing.invoice/1 is missing", [dotall])),
    _ = [begin
             {64, <<>>, Message} = jobs(Config, Words),
             ?assert(has(Message, [Hint]), Message)
         end || {Words, Hint} <- [{"list --status faild", <<"did you mean failed?">>},
                                  {"list --stauts failed", <<"did you mean '--status'?">>},
                                  {"retry Shop.Oder --yes", <<"no server has the module">>},
                                  {"retry Shop.Order/9 --yes", <<"no server has the id">>},
                                  {"discard --older-than 5 --yes", <<"give a unit">>},
                                  {"discard --error ' ' --yes", <<"empty">>},
                                  {"discard '' --yes", <<"empty">>},
                                  {"discard Shop.Order/ --yes", <<"empty">>},
                                  {"discard --status held --yes", <<"release_work">>},
                                  {"discard </dev/null", <<"30 jobs match; nothing was">>}]].

commands_change_jobs(Config) ->
    ?assertMatch(#{<<"matched">> := 30, <<"changed">> := 0}, json(Config, "discard --dry-run")),
    ?assertMatch(#{<<"matched">> := 0}, json(Config, "discard --error Nothing --yes")),
    {0, _, Told} = jobs(Config, "retry Shop.Order/50 --yes"),
    {match, [Id]} = re:run(Told, "--action-id (\\w+)", [{capture, [1], binary}]),
    await_count(Config, caller, failed, 30),
    ?assertMatch(#{<<"changed">> := 0, <<"skipped">> := 1, <<"action_id">> := Id},
                 json(Config, ["retry Shop.Order/50 --yes --action-id ", Id])),
    %% The name of a command has that of its host.
    AsClient = fun(Words) ->
        ct_dashboard:shell(Config, ["unshare --uts sh -c \"hostname viewer && '",
                                    quorate_ct:program(), "' jobs ", Words, ?TARGET, "\""])
    end,
    ?assertMatch({0, _, _}, AsClient("list")),
    {78, <<>>, Refusal} = AsClient("discard --yes"),
    ?assert(has(Refusal, [<<"the right to change states">>]), Refusal),
    ?assertEqual(30, count(Config, caller, failed)),
    ?assertMatch(#{<<"changed">> := 1}, json(Config, "fail Shop.Order/50 --name invoice --yes")),
    await_state(Config, caller, 50, refunded),
    ?assertMatch(#{<<"changed">> := 1}, json(Config, "discard --function Shop.Billing --yes")),
    await_state(Config, caller, 51, placed),
    ?assertMatch([#{<<"arguments">> := <<"do=fail servers=Shop.Order/50 name=(hidden)">>}],
                 audited(Config, <<"do=fail">>)),
    %% A job fails while the command waits for the answer on a terminal.
    [Screen, Go] = [filename:join(?config(priv_dir, Config), File) || File <- ["screen", "go"]],
    Shell = start_shell(Config, [
        "{ for i in {1..600}; do [ -e '", Go, "' ] && break; sleep 0.1; done; echo y; } | ",
        "script -qefc \"'", quorate_ct:program(), "' jobs discard", ?TARGET, "\" '", Screen, "'"]),
    true = quorate_ct:await(asked, fun() ->
        filelib:is_file(Screen) andalso has(element(2, file:read_file(Screen)), [<<"[y/N]">>])
    end),
    ok = on(Config, caller, fun() -> place([40]) end),
    await_count(Config, caller, failed, 29),
    ok = file:write_file(Go, <<>>),
    {64, Output, _} = await_shell(Shell),
    ?assert(has(Output, [<<"29 jobs match now">>]), Output),
    ?assertEqual(29, count(Config, caller, failed)).

the_result_of_a_filter_is_changed(Config) ->
    B = open(Config, ?ACTIONS, "jobs?name=fulfil"),
    click(B, ".jobs > header [name=discard]"),
    await_texts(B, ".action h2", [<<"Discard 29 jobs?">>]),
    screenshots(B, "discard"),
    ok = on(Config, caller, fun() -> place([41]) end),
    await_count(Config, caller, failed, 30),
    click(B, ".action .danger"),
    await_texts(B, ".action h2", [<<"Discard 30 jobs?">>]),
    ok = fix(Config, true),
    click(B, ".action button"),
    click(B, ".jobs > header [name=retry]"),
    await_texts(B, ".action h2", [<<"Retry 30 jobs?">>]),
    click(B, ".action .primary"),
    await_texts(B, ".action h2", [<<"30 jobs retried">>]),
    await_texts(B, ".empty strong", [<<"No failed jobs">>]),
    screenshots(B, "done"),
    await_state(Config, caller, 37, {shipped, 1}),
    click(B, ".action button"),
    fix(Config, false).

%% An action takes fewer than 300 servers at a time, and is held at the first of them.
an_action_is_stopped(Config) ->
    ct_browser:open(?config(browser, Config), "about:blank"), % or it keeps searching these jobs
    ok = on(Config, caller, fun() -> place(lists:seq(7000, 7299)) end),
    await_count(Config, caller, failed, 300),
    Server = on(Config, caller, fun() ->
        {ok, _} = quorate_server:call({?ORDER, 7000}, get, 60000),
        {ok, #{pid := Pid}} = quorate:sandbox(<<"Shop.Order/7000">>),
        ok = sys:suspend(Pid),
        Pid
    end),
    Holders = [on(Config, Node, fun() -> spawn(fun() -> hold_action(Server) end) end)
               || Node <- [web, caller]],
    {75, Output, _} = ct_dashboard:shell(Config, [
        "coproc { exec '", quorate_ct:program(), "' jobs discard --yes", ?TARGET, " 2>&1; }\n"
        "pid=$COPROC_PID; exec 5<&${COPROC[0]}\n"
        "while read -r line <&5 && [[ $line != *' of 300' ]]; do :; done\n"
        "kill -TERM $pid\n"
        "cat <&5; wait $pid"]),
    ct:log("~ts", [Output]),
    _ = on(Config, caller, fun() -> [exit(Holder, kill) || Holder <- Holders] end),
    {match, [Changed, Next]} = re:run(Output, "\"changed\":(\\d+).*continue with --after (\\w+)",
                                      [dotall, {capture, [1, 2], binary}]),
    Left = 300 - binary_to_integer(Changed),
    ?assert(Left > 0),
    ?assertEqual(Left, count(Config, caller, failed)),
    ?assertMatch(#{<<"changed">> := Left}, json(Config, ["discard --yes --after ", Next])).

%% Runs on each worker. A suspended server holds an action only until its request times out, so the
%% action's own process is then suspended until the stop has arrived. The worker answers the stop
%% after a second, so the report of progress at which the action ends is then due.
hold_action(Server) ->
    [Action] = quorate_ct:await(action, fun() ->
        Pids = [element(2, Run) || Run <- maps:values(sys:get_state(quorate_job_console)),
                                   is_pid(element(2, Run)), element(3, Run)],
        Pids =/= [] andalso {true, Pids}
    end, 120000),
    true = quorate_ct:await(request, fun() ->
        Messages = erpc:call(node(Server), erlang, process_info, [Server, messages]),
        has(term_to_binary(Messages), [<<"discard">>])
    end, 120000),
    true = erlang:suspend_process(Action),
    ok = sys:resume(Server),
    true = quorate_ct:await(stop, fun is_stop_recorded/0, 120000),
    erlang:resume_process(Action).

is_stop_recorded() ->
    Records = quorate_call:repeatable(quorate, audit_log, [], 5000),
    [] =/= [Each || #{arguments := <<"do=stop">>, result := <<"ok">>} = Each <- Records].

equal_findings_become_one(Config) ->
    ok = on(Config, caller, fun() ->
        lists:foreach(fun(Key) ->
            ok = start(Key, {job, notify, {?ORDER, notify, [#{}]},
                             [{backoff, 500}, {max_attempts, 10000}]})
        end, lists:seq(80, 85))
    end),
    await_count(Config, caller, failing, 6),
    B = open(Config, ?ACTIONS, "findings"),
    true = await(B, "texts('.reports .about').length >= 2 && !$('[data-name=jobs_failed]')"),
    ?assertEqual([<<"Jobs or messages keep failing">>], texts(B, "[data-name=work_failing] h2")),
    screenshots(B, "findings"),
    click(B, "[data-name=work_failing] .more"),
    await_texts(B, ".job header a", ids(lists:seq(80, 85))),
    screenshots(B, "failing"),
    true = quorate_ct:await(discarded, fun() ->
        _ = json(Config, "discard --status failing --yes"),
        count(Config, caller, failing) =:= 0
    end).

saved_values_are_shown(Config) ->
    Name = {bill, <<"a b">>},
    _ = [ok = on(Config, caller, fun() -> start(91, Action) end)
         || Action <- [{job, Name, {?ORDER, bill, [?ADDRESS]}, [{timeout, 60000} | ?ONCE]},
                       {signal, Name, <<"approval">>, ?ADDRESS}, {signal, Name, zip, 2134}]],
    B = open(Config, ?ACTIONS, "jobs?servers=Shop.Order%2F91"),
    await_texts(B, ".job .warning .id", [<<"ship">>]),
    click(B, ".job .toggle"),
    await_texts(B, ".values .id", [<<"ship">>, <<"\"approval\"">>, <<"{:charge, 1}">>, <<"zip">>]),
    [_, _, Charge, <<"{:ok, 2134}">>] = texts(B, ".values code"),
    ?assert(has(Charge, [<<"#Shop.Card<...>">>])),
    ?assertEqual([], texts(B, "main img")),
    await_texts(B, ".choices [aria-current] .muted", [<<"1">>]),
    screenshots(B, "values"),
    check_api(Config, ["jobs?servers=Shop.Order/91", "jobs?do=statuses"]),
    _ = [begin
             #{<<"jobs">> := [#{<<"signal_count">> := 1} = Job]} =
                 answer(Config, Site, "jobs?status=failed&status=held&name=%7B:bill,+%22a+b%22%7D"),
             ?assertEqual(#{}, maps:with([<<"values">>, <<"options">>], Job))
         end || Site <- [?PLUG, ?MEMBER]],
    _ = [begin
             {0, Text, _} = jobs(Config, ["list --name '{:bill, \"a b\"}' ", Flags]),
             ct:log("~ts", [Text]),
             ?assertEqual([], [Part || Part <- [<<"forget">> | Parts], not has(Text, [Part])]),
             ?assertNot(has(Text, [<<"hidden-field">>]))
         end || {Flags, Parts} <-
                    [{"-o table", [<<"{:bill, \"a b\"}">>, <<"signals: \"approval\"">>]},
                     {"-o table --values", [<<"step zip: {:ok, 2134}">>, <<"timeout 60000">>]},
                     {"-o json --values", [<<"\"jobs\":[">>, <<"{:ok, 2134}">>]}]],
    ?assertMatch(#{<<"changed">> := 1}, json(Config, "discard Shop.Order/91 --yes")).

a_finished_job_is_retried(Config) ->
    ok = fix(Config, false),
    ok = on(Config, caller, fun() ->
        ok = start(92, {job, receipt, {erlang, node, []}}),
        ct_job:lengthen_pause({?ORDER, 92})
    end),
    ?assertMatch({64, _, _}, jobs(Config, "discard --status finished --dry-run")),
    B = open(Config, ?ACTIONS, "jobs?status=finished"),
    await_texts(B, ".job .buttons button", [<<"Retry">>]),
    click(B, ".job [name=retry]"),
    click(B, ".action .primary"),
    await_texts(B, ".action h2", [<<"1 job retried">>]),
    click(B, ".action button"),
    ok = on(Config, caller, fun() -> ct_job:lengthen_pause({?ORDER, 92}) end),
    ok = fix(Config, true),
    ?assertMatch(#{<<"changed">> := 1}, json(Config, "retry --status Finished --yes")),
    await_count(Config, caller, finished, 0),
    fix(Config, false).

%% The page loses a header of its next action, as behind a proxy.
a_refusal_has_its_reason(Config) ->
    ok = on(Config, caller, fun() -> place([93]) end),
    B = open(Config, ?ACTIONS, "jobs?servers=Shop.Order%2F93"),
    await_texts(B, ".job header a", ids([93])),
    click(B, ".job [name=retry]"),
    _ = ct_browser:run(B, "!!(window.fetch = ((real) => (url, options) => {"
                          "  if (options.method === 'POST') {"
                          "    delete options.headers['X-Quorate-Action']; window.fetch = real;"
                          "  }"
                          "  return real(url, options); })(window.fetch))", []),
    click(B, ".action .primary"),
    true = await(B, "texts('.action p').join().includes('forward the header Host')"),
    click(B, ".action button"),
    ?assertMatch(#{<<"changed">> := 1}, json(Config, "discard Shop.Order/93 --yes")).

a_wait_is_shown(Config) ->
    _ = [ok = on(Config, caller, fun() -> start(90, {job, Name, {?ORDER, Name, []}}) end)
         || Name <- [approve, cool_off]],
    await_count(Config, caller, awaiting, 2),
    AreShown = "/Awaiting approval since .* times out in 3 days/.test($('main').textContent) &&"
               "/Sleeping cool_off since .* ends in 24 h/.test($('main').textContent)",
    B = open(Config, ?MEMBER, "server?id=Shop.Order%2F90"),
    true = await(B, AreShown),
    click(B, ".outbox .more"),
    true = await(B, ["!!$('.job') && ", AreShown]),
    screenshots(B, "awaiting"),
    check_api(Config, ["jobs?status=awaiting", "server?id=Shop.Order%2F90"]),
    {0, Table, _} = jobs(Config, "list --status awaiting -o table"),
    ?assert(has(Table, [<<"awaiting approval since 20">>]), Table),
    {0, Values, _} = jobs(Config, "list --status awaiting --values -o table"),
    ?assert(has(Values, [<<"sleep: cool_off\n  until: 20">>]), Values).

%% Its error stays inside.
an_isolated_job_gives_up(Config) ->
    ok = on(Config, caller, fun() ->
        {ok, 1} = ct_count_server:call(9, add),
        ok = quorate:change_sandbox(<<"ct_count_server/9">>, #{isolation => #{priority => normal}}),
        Node = {run, fun(_, Count) -> {reply, node(), Count} end},
        true = quorate_ct:await(isolated,
                                fun() -> ct_count_server:call(9, Node) =:= {ok, nonode@nohost} end),
        Jobs = [{job, Name, {erlang, exit, [{sold_out, ?ADDRESS}]}, [{on_failure, Name} | ?ONCE]}
                || Name <- [keep, handle_async]],
        {ok, ok} = ct_count_server:call(9, {run, fun(_, Count) -> {reply, ok, Count, Jobs} end}),
        ok
    end),
    _ = [quorate_ct:await(Query, fun() ->
             Answer = answer(Config, ?ACTIONS, ["jobs?servers=ct_count_server&", Query]),
             ?assertNot(has(term_to_binary(Answer), [<<"in-the-state">>])),
             Jobs = maps:get(<<"jobs">>, Answer, []),
             [<<"sold_out">>] =:= [Why || #{<<"reason">> := Why} <- Jobs]
         end) || Query <- ["do=gave_up", "status=failed"]],
    ok = on(Config, caller, fun() -> quorate:stop_sandbox(<<"ct_count_server/9">>) end).

a_key_that_cannot_load(Config) ->
    ok = set(Config, loads_fail, true),
    {error, _} = on(Config, caller, fun() ->
        ct_dashboard_shop:sleep(<<"Shop.Order/11">>),
        quorate_server:call({?ORDER, 11}, get, 60000)
    end),
    B = open(Config, ?MEMBER, "findings"),
    click(B, "[data-name=servers_not_loading] .more"),
    await_texts(B, ".keys a", [<<"11">>]),
    click(B, ".choices a"),
    true = await(B, "texts('.keys tr').length > 20 && texts('.keys .critical').length === 1"),
    screenshots(B, "keys"),
    click(B, ".keys tr:has(.critical) a"),
    await_texts(B, "h1 .pill", [<<"Can’t load"/utf8>>]),
    ok = set(Config, loads_fail, false),
    await_state(Config, caller, 11, {shipped, 1}),
    await_texts(B, "h1 .pill", [<<"Running">>]).

local_mode(Config) ->
    ok = on(Config, local, fun() -> place([1, 2]) end),
    await_count(Config, local, failed, 2),
    ok = fix(Config, true),
    B = open(Config, ?LOCAL, ""),
    click(B, ".tabs a[href$=jobs]"),
    await_texts(B, ".jobs h2", [<<"2 failed jobs">>]),
    ?assertMatch(#{<<"jobs">> := [], <<"silent">> := []},
                 answer(Config, ?LOCAL, "jobs?do=gave_up")),
    click(B, ".job [name=fail]"),
    click(B, ".action .danger"),
    await_state(Config, local, 1, refunded),
    await_texts(B, ".jobs h2", [<<"1 failed job">>]),
    click(B, ".jobs > header [name=retry]"),
    click(B, ".action .primary"),
    await_state(Config, local, 2, {shipped, 1}).

%% Helpers

place(Keys) ->
    Call = {?ORDER, fulfil, [?ADDRESS, 'Elixir.Shop.Card':'__struct__'()]},
    lists:foreach(fun(Key) -> ok = start(Key, {job, fulfil, Call, ?ONCE}) end, Keys).

start(Key, Job) ->
    {ok, Reply} = quorate_server:call({?ORDER, Key}, {act, [Job]}, 60000),
    Reply.

fix(Config, IsFixed) -> set(Config, fixed, IsFixed).

set(Config, Key, Value) ->
    Set = fun() -> application:set_env(shop, Key, Value) end,
    lists:foreach(fun(Node) -> on(Config, Node, Set) end, [web, caller, local]).

ids(Keys) -> [<<"Shop.Order/", (integer_to_binary(Key))/binary>> || Key <- Keys].

count(Config, Node, Status) ->
    Query = #{status => Status, limit => 1000},
    {ok, #{jobs := Jobs}} =
        on(Config, Node, fun() -> quorate_server:jobs(?ORDER, Query) end),
    length(Jobs).

await_count(Config, Node, Status, Count) ->
    true = quorate_ct:await({Status, Count}, fun() -> count(Config, Node, Status) =:= Count end).

await_state(Config, Node, Key, State) ->
    true = quorate_ct:await({Key, State}, fun() ->
        on(Config, Node, fun() -> quorate_server:call({?ORDER, Key}, get) end) =:= {ok, State}
    end).

%% Follows a request to its end.
answer(Config, Site, Path) ->
    case api(Config, Site, Path) of
        #{<<"status">> := <<"pending">>, <<"run">> := Run, <<"worker">> := Worker} ->
            answer(Config, Site, ["jobs?run=", Run, "&worker=", Worker]);
        Answer ->
            Answer
    end.

start_shell(Config, Script) ->
    Test = self(),
    spawn_link(fun() -> Test ! {self(), ct_dashboard:shell(Config, Script)} end).

await_shell(Pid) ->
    receive {Pid, Result} -> Result end.

jobs(Config, Words) ->
    ct_dashboard:shell(Config, ["quorate jobs ", Words, ?TARGET]).

json(Config, Words) ->
    {0, Json, _} = jobs(Config, Words),
    ct_json:decode(Json).

audited(Config, Text) ->
    quorate_ct:await(audited, fun() ->
        {0, Json, _} = ct_dashboard:shell(Config, ["quorate audit", ?TARGET]),
        Rows = [Row || #{<<"function">> := <<"quorate:change_jobs">>, <<"result">> := <<"ok">>,
                         <<"arguments">> := Arguments} = Row
                           <- map_get(<<"audit">>, ct_json:decode(Json)), has(Arguments, [Text])],
        Rows =/= [] andalso {true, Rows}
    end).

screenshots(B, Name) ->
    case os:getenv("QUORATE_SCREENSHOTS") of
        false ->
            ok;
        _ ->
            lists:foreach(fun(Scheme) ->
                ct_browser:emulate(B, 1280, Scheme),
                _ = ct_browser:run(B, "scrollTo(0, 0)", []),
                ct_dashboard:screenshot(B, ["jobs-", Name, "-", atom_to_list(Scheme)])
            end, [dark, light])
    end.
