%% SPDX-License-Identifier: Apache-2.0
%% A server's timeline in a real browser, and `quorate timeline', for Shop.Checkout of orders.exs.
%%
%%   QUORATE_SCREENSHOTS=DIR   also saves pictures, in light and dark
-module(dashboard_timeline_SUITE).
-compile([export_all, nowarn_export_all]).

-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-import(ct_browser, [await/2, texts/2]).
-import(ct_dashboard_shop, [has/2, on/3, open/3]).

-define(MEMBER, {9470, "/"}).
-define(PLUG, {4000, "/admin/quorate"}).
-define(WITH_STATES, {4000, "/actions"}).
-define(LOCAL, {4001, "/actions"}).
-define(PAGE, "server?id=Shop.Checkout%2F17").
-define(SERVER, 'Elixir.Shop.Checkout').
-define(ADDRESS, <<"<img src=x>in-the-state">>).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [the_page_follows_a_workflow, values_need_states, the_command, a_gap_in_local_mode,
     a_failed_job_names_its_step_in_doubt].

init_per_suite(Config) -> ct_dashboard_shop:start(dashboard_timeline, <<"orders.exs">>, Config).

end_per_suite(Config) -> ct_dashboard:stop(Config).

end_per_testcase(_, Config) -> ct_dashboard:browser_verdict(Config).

%% The next two cases read this workflow.
the_page_follows_a_workflow(Config) ->
    act(Config, caller, [{job, fulfill, {?SERVER, run, [?ADDRESS]}, [{backoff, 500}]}]),
    B = open(Config, ?WITH_STATES, ?PAGE),
    true = await(B, "texts('.story strong').includes('Wait')"),
    act(Config, caller, [{signal, fulfill, approval, <<"Ann">>}]),
    true = await(B, "texts('.story strong').join() === 'State,Job,Run,Step,Error,Paused,Run,Step,"
                    "Wait,Signal,Wait ended,Run,Step,Result,Ended,State'"),
    Values = iolist_to_binary(texts(B, ".story code")),
    [?assert(has(Values, [Text]), Text) || Text <- [?ADDRESS, <<"ch_3Nq8">>, <<"{:shipped, #Sh">>]],
    ?assertNot(has(Values, [<<"hidden-field">>])),
    ?assertEqual([], texts(B, "main img")),
    ?assertMatch([<<"Step charge may have taken effect. Idempotency key: ", _:32/binary>>],
                 texts(B, ".story p")),
    ?assert(ct_browser:run(B, "parseFloat($('.story li:nth-child(8) i').style.width)", []) > 0),
    screenshots(B, "values").

values_need_states(Config) ->
    Request = "jobs?do=timeline&servers=Shop.Checkout/17&details=true",
    ct_dashboard_shop:check_api(Config, [Request]),
    [begin
         B = open(Config, Site, ?PAGE),
         true = await(B, "texts('.story .id').includes('{reserve, ...}')"),
         ?assertEqual([], texts(B, ".story code")),
         ?assertNot(has(term_to_binary(ct_dashboard_shop:api(Config, Site, Request)),
                        [<<"in-the-state">>, <<"ch_3Nq8">>, <<"declined">>]))
     end || Site <- [?PLUG, ?MEMBER]],
    screenshots(?config(browser, Config), "member").

the_command(Config) ->
    Run = fun(Words) ->
        ct_dashboard:shell(Config, ["quorate timeline -t q1@10.77.1.2=10.77.1.2:4370 ", Words])
    end,
    {0, Json, _} = Run("Shop.Checkout/17"),
    ?assertMatch([#{<<"run">> := 2, <<"duration">> := Ms}] when Ms >= 400,
                 [Row || #{<<"name">> := <<"charge">>} = Row
                             <- map_get(<<"timeline">>, ct_json:decode(Json))]),
    {0, Plain, _} = Run("Shop.Checkout/17 -o table"),
    {0, Values, _} = Run("Shop.Checkout/17 -o table --values"),
    ct:pal("~ts", [Values]),
    [[#{<<"idempotency_key">> := Key}]] =
        [Steps || #{<<"in_doubt">> := Steps} <- map_get(<<"timeline">>, ct_json:decode(Json))],
    Doubt = <<"step charge may have taken effect, with the idempotency key ", Key/binary>>,
    ?assert(has(Plain, [Doubt]) andalso has(Values, [Doubt])),
    ?assertEqual([true, false, true, false],
                 [has(Plain, [<<"step charge">>]), has(Plain, [<<"ch_3Nq8">>]),
                  has(Values, [<<"ch_3Nq8">>]), has(Values, [<<"hidden-field">>, <<"\e">>])]),
    {ok, ok} = on(Config, caller,
                  fun() -> quorate_server:call({'Elixir.Shop.Order', 1}, {act, []}, 60000) end),
    [begin
         {64, _, Error} = Run(Id),
         ?assert(has(Error, [Text]), Error)
     end || {Id, Text} <- [{"Shop.Checkout", <<"one server">>},
                           {"Shop.Checkout/1", <<"no server">>},
                           {"Shop.Order/1", <<"the option timeline">>}]].

a_gap_in_local_mode(Config) ->
    [act(Config, local, [{timer, t, {in, 3600000}, N}]) || N <- lists:seq(1, 200)],
    act(Config, local, [{job, fulfill, {?SERVER, run, [?ADDRESS]}, [{max_attempts, 1}]}]),
    B = open(Config, ?LOCAL, ?PAGE),
    true = await(B, "texts('.story strong').includes('Failed')"),
    ?assertEqual([<<"The history has dropped writes here">>], texts(B, ".story .gap")),
    screenshots(B, "gap"),
    ct_browser:emulate(B, 360, light),
    ?assert(ct_browser:run(B, "document.documentElement.scrollWidth", []) =< 360),
    ct_dashboard:screenshot(B, "timeline-phone").

a_failed_job_names_its_step_in_doubt(Config) ->
    act(Config, caller, [{job, fulfill, {?SERVER, run, [?ADDRESS]}, [{max_attempts, 1}]}]),
    B = open(Config, ?MEMBER, "jobs"),
    true = await(B, "texts('.job p').some((text) => text.startsWith('Step charge may have'))"),
    screenshots(B, "jobs"),
    [begin
         Command = ["quorate jobs list -t q1@10.77.1.2=10.77.1.2:4370 -o table", Option],
         {0, Table, _} = ct_dashboard:shell(Config, Command),
         ?assert(has(Table, [<<"step charge may have taken effect">>]), Table)
     end || Option <- ["", " --values"]].

act(Config, Node, Actions) ->
    {ok, ok} = on(Config, Node, fun() -> quorate_server:call({?SERVER, 17}, Actions, 60000) end).

screenshots(B, Name) ->
    [begin
         ct_browser:emulate(B, 1280, Scheme),
         ct_dashboard:screenshot(B, ["timeline-", Name, "-", atom_to_list(Scheme)])
     end || Scheme <- [dark, light]].
