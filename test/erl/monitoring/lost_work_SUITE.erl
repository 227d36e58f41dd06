%% SPDX-License-Identifier: Apache-2.0
%% Work that Quorate has accepted succeeds, or health warns. Health's times are a fifteenth of the
%% default. The cases mostly wait, so they run in parallel.
-module(lost_work_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_shop, [act/2]).
-import(ct_site, [details/3]).

-define(WINDOW_MS, 4000).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, cases}].

groups() ->
    [{cases, [parallel], [jobs_give_up_on_three_nodes, each_kind_counts, isolated_work_counts,
                          expected_failures_are_silent, three_senders_flood_a_server,
                          a_hung_run_drops_its_successors, operators_see_why_a_job_waits,
                          one_function_of_many_fails]}].

init_per_testcase(Case, Config) -> [{site, ct_site:open(Case, kind(Case))} | Config].

end_per_testcase(Case, Config) ->
    ct_site:close(?config(site, Config), filename:join(?config(priv_dir, Config), Case)).

kind(_) -> #{window_ms => ?WINDOW_MS}.

%% No node sees more than one of them. The warning ends by itself.
jobs_give_up_on_three_nodes(Config) ->
    {Site, Nodes} = start(Config, ["a", "b", "c"], []),
    [on(Node, fun() ->
         Key = list_to_atom(Name),
         {ok, ok} = act(Key, []),
         ok = move_here(Key),
         {ok, ok} = act(Key, [job(mail, refused, #{max_attempts => 3, backoff => {50, 50}})])
     end) || #{name := Name} = Node <- Nodes],
    [?awaitMatch([<<"3 of 3 jobs of the module ct_shop: ct_shop:job/1">>], given_up(Site, Node))
     || Node <- Nodes],
    Began = erlang:monotonic_time(millisecond),
    true = await(over, fun() -> timer:sleep(1000), given_up(Site, hd(Nodes)) =:= [] end),
    ?assert(erlang:monotonic_time(millisecond) - Began >= 5 * ?WINDOW_MS).

each_kind_counts(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    ok = on(Node, fun() -> fail_each_kind(shop) end),
    ?awaitMatch([<<"3 of 3 messages", _/binary>>, <<"3 of 3 tasks", _/binary>>,
                 <<"3 of 4 casts", _/binary>>, <<"3 of 4 jobs", _/binary>>],
                given_up(Site, Node)),
    %% A cast is also lost if its state can't be saved.
    ok = on(Node, fun() ->
        {ok, ok} = act(large, []),
        cast(large, {put, binary:copy(<<0>>, 65 bsl 20)})
    end),
    ?awaitMatch([_, _, _, <<"4 of 5 casts", _/binary>>], given_up(Site, Node)).

%% A single failure is enough, until that function has had a success. The isolated server has more
%% functions than a node tells apart.
one_function_of_many_fails(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    Once = #{max_attempts => 1},
    ok = on(Node, fun() ->
        Others = [{job, N, {erlang, abs, [N]}} || N <- lists:seq(1, 11)],
        {ok, ok} = act(order, [job(receipt, refused, Once), {async, fine, fun() -> ok end},
                               {async, {label, 17}, fun() -> error(refused) end} | Others]),
        ok
    end),
    Task = <<"1 of 1 tasks of the module ct_shop: label">>,
    ?awaitMatch([<<"1 of 1 jobs of the module ct_shop: ct_shop:job/1">>, Task],
                given_up(Site, Node)),
    {ok, ok} = on(Node, fun() -> act(order, [job(again, mail, Once)]) end),
    ?awaitMatch([Task], given_up(Site, Node)),
    Jobs = [{job, N, {erlang, abs, lists:seq(0, N)}, Once} || N <- lists:seq(1, 70)],
    {ok, ok} = on(Node, fun() -> quorate_server:call({?MODULE, 1}, Jobs, 60000) end),
    ?awaitMatch(true, lists:member(<<"6 of 6 jobs of the module lost_work_SUITE">>,
                                   given_up(Site, Node))).

isolated_work_counts(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{health_accepts, #{?MODULE => [job]}}]),
    ok = on(Node, fun() ->
        Server = {?MODULE, 1},
        Jobs = [{job, N, {erlang, error, [refused]}, #{max_attempts => 1}} || N <- [1, 2, 3]],
        {ok, ok} = quorate_server:call(Server, Jobs, 60000),
        ?awaitMatch([_, _, _], quorate_server_gave_up:list()),
        lists:foreach(fun(_) -> ok = quorate_server:cast(Server, raise) end, Jobs)
    end),
    ?awaitMatch([<<"3 of 3 casts of the module lost_work_SUITE">>], given_up(Site, Node)).

%% The counts of one node arrive in order, so the last warning shows that the others are absent.
expected_failures_are_silent(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{health_accepts, [{ct_shop, [cast, task, message]}]}]),
    ok = on(Node, fun() ->
        Retried = {job, retried, {?MODULE, fail_at_first, []}, #{backoff => {50, 50}}},
        Kept = job(kept, refused, #{max_attempts => 1, on_failure => keep}),
        [begin
             {ok, ok} = act(Key, [Retried, Kept, job(canceled, forever, #{})]),
             {ok, ok} = act(Key, [{cancel_task, canceled}]),
             ?awaitMatch({ok, [#{status := failed}]}, quorate_server:work(ct_shop:server(Key)))
         end || Key <- [a, b, c]],
        fail_each_kind(shop)
    end),
    ?awaitMatch([<<"3 of 4 jobs of the module ct_shop: ct_shop:job/1">>], given_up(Site, Node)),
    %% A kept job is lost once a new job replaces it.
    {ok, ok} = on(Node, fun() -> act(a, [job(kept, forever, #{if_exists => replace})]) end),
    ?awaitMatch([<<"4 of 5 jobs of the module ct_shop", _/binary>>], given_up(Site, Node)),
    {ok, ok} = on(Node, fun() -> act(a, [{cancel_task, kept}]) end),
    ?assertMatch({error, "quorate: health_accepts has the unknown kind jobs for mail" ++ _},
                 quorate_accepted:check_health(#{mail => [jobs]})).

%% Each delivery succeeds, so nothing fails.
three_senders_flood_a_server(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    Began = erlang:monotonic_time(millisecond),
    on(Node, fun() -> [{ok, ok} = ct_shop:flood(Key, slow, 500) || Key <- [a, b, c]] end),
    ?awaitMatch([{_, <<"a message to \"ct_shop/slow\" waits in \"ct_shop/a\"">>}, _, _],
                details(Site, Node, work_late)),
    ?assert(erlang:monotonic_time(millisecond) - Began >= 2 * ?WINDOW_MS),
    {ok, ok} = on(Node, fun() -> ct_shop:call(server, slow, {put, fast}, 60000) end),
    ?awaitMatch([], details(Site, Node, work_late)).

%% The other clocks have dropped firings for as long: one job has a timeout, one saves steps, and
%% one is queued.
a_hung_run_drops_its_successors(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{limits, #{mill => #{concurrency => 1}}}]),
    ok = on(Node, fun() ->
        Clock = fun(Options) -> {timer, tick, {every, 500}, {forever, Options}} end,
        {ok, ok} = act(a, [Clock(#{timeout => 600000, limit => mill})]),
        {ok, ok} = act(b, [{job, work, {?MODULE, take_steps, [1]}}, Clock(#{})]),
        ?awaitMatch({ok, [#{status := running}]}, quorate_server:work(ct_shop:server(a))),
        {ok, ok} = act(c, [Clock(#{limit => mill})]),
        ?awaitMatch({ok, [#{status := queued}]}, quorate_server:work(ct_shop:server(c))),
        ok = ct_shop:start_clock(healthy, #{}),
        ct_shop:start_clock(forever, #{})
    end),
    ?awaitMatch([_ | _], details(Site, Node, timers_failing)),
    ?assertMatch([{_, <<"a job hangs, and needs a timeout; its later runs are dropped in "
                        "\"ct_shop/forever\"">>}], details(Site, Node, timers_failing)),
    Accept = fun(Kinds) ->
        quorate_ct:call(Node, application, set_env, [quorate, health_accepts, #{ct_shop => Kinds}])
    end,
    ok = Accept([timer]),
    ?awaitMatch([], details(Site, Node, timers_failing)),
    ok = Accept([]),
    ?awaitMatch([_], details(Site, Node, timers_failing)),
    {ok, ok} = on(Node, fun() -> act(forever, [{cancel, tick}, {cancel_task, work}]) end),
    ?awaitMatch([], details(Site, Node, timers_failing)).

operators_see_why_a_job_waits(Config) ->
    Limit = #{concurrency => 5, per_tenant => #{rate => {1, day}}},
    {Site, [Node]} = start(Config, ["a"], [{limits, #{mail => Limit}}]),
    Details = fun() -> on(Node, fun() -> quorate_server_details:read(<<"ct_shop/a">>) end) end,
    ok = on(Node, fun() ->
        ok = persistent_term:put(ct_shop, #{timeline => true}),
        {ok, ok} = act(a, [job(N, mail, #{limit => {mail, acme}}) || N <- [1, 2]]),
        ?awaitMatch({ok, [#{rule := tenant_rate}]}, quorate_server:work(ct_shop:server(a))),
        ok
    end),
    [begin
         {0, Table} = ct_site:cli(Site, Node, Words ++ ["-o", "table"]),
         ?assertMatch({match, _}, re:run(Table, "queued: tenant_rate \\(limit mail, tenant "
                                                "acme\\), not before 2"), Table)
     end || Words <- [["jobs", "list", "ct_shop"], ["jobs", "list", "ct_shop", "--values"],
                      ["timeline", "ct_shop/a"], ["work", "list", "--status", "queued"]]],
    #{outbox := [#{rule := tenant_rate, until := _, settings := Settings} = Row]} = Details(),
    ?assertEqual(#{concurrency => 5, tenant_rate => 1, tenant_period_ms => 86400000}, Settings),
    ?assertNot(is_map_key(tenant, Row)),
    ok = on(Node, fun() -> ct_outbox:sleep(ct_shop:server(a)) end),
    ok = on(Node, fun() -> quorate_server:pause_limit(mail) end),
    ?assertMatch(#{outbox := [#{rule := paused}]}, Details()).

%% An isolated server

options() -> #{isolation => #{priority => normal}}.

init(_) -> {ok, 0}.

handle_call(Actions, _, Count) -> {reply, ok, Count + 1, Actions}.

handle_cast(raise, _) -> error(refused).

handle_async(_, _, Count) -> {noreply, Count}.

%% Jobs

fail_at_first() ->
    #{attempt := 2} = quorate_server:job(),
    ok.

take_steps(Number) ->
    ok = quorate_server:step(Number, fun() -> timer:sleep(500) end),
    take_steps(Number + 1).

%% Helpers

start(Config, Names, Settings) ->
    Site = ?config(site, Config),
    {Site, ct_site:start(Site, Names, ct_shop:site_options(Settings))}.

given_up(Site, Node) -> lists:sort([Text || {_, Text} <- details(Site, Node, work_given_up)]).

job(Name, What, Options) -> {job, Name, {ct_shop, job, [What]}, Options}.

cast(Key, Request) -> quorate_server:cast(ct_shop:server(Key), Request).

%% Three failures of each kind, the jobs last. One cast and one job succeed before theirs.
fail_each_kind(Key) ->
    Thrice = fun(Action) -> {ok, ok} = act(Key, lists:map(Action, [1, 2, 3])) end,
    Settle = fun() -> ?awaitMatch({ok, []}, quorate_server:work(ct_shop:server(Key))) end,
    Thrice(fun(N) -> {async, N, fun() -> error(refused) end} end),
    Thrice(fun(_) -> {send, ct_shop:server(receiver), raise, #{max_attempts => 1}} end),
    {ok, ok} = act(Key, [job(0, mail, #{})]),
    ok = cast(Key, add),
    Settle(),
    [ok = cast(Key, raise) || _ <- [1, 2, 3]],
    Thrice(fun(N) -> job(N, refused, #{max_attempts => 1}) end),
    ok.

move_here(Key) ->
    Id = quorate_server:id(ct_shop:server(Key)),
    true = await(moved, fun() ->
        _ = quorate:move_sandbox(Id, node()),
        quorate_server_table:process(Id) =/= none
    end),
    ok.
