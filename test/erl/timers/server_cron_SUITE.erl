%% SPDX-License-Identifier: Apache-2.0
%% Cron timers of servers, with a member and in local mode. The server is that of ct_timers. Each
%% case first moves its clock to a Friday noon, far from any firing.
-module(server_cron_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_timers, [await_fired/1, call/1, fired/0, id/0, outage/1, set/2, timers/0]).

-define(SERVER, ct_timers).
-define(HOUR, 3600000).
-define(DAY, (24 * ?HOUR)).
%% Tokyo has no summer time, so this is 23:00 UTC from Sunday to Thursday.
-define(CRON, {cron, "0 8 * * mon-fri", "Asia/Tokyo"}).
-define(TO_SUNDAY, (2 * ?DAY + 11 * ?HOUR)).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, member}, {group, local}].

groups() ->
    Cases = [fires_and_is_set_again, set_by_resume, mistakes, a_node_without_the_zone,
             resume_replaces_a_lost_zone],
    [{member, [], Cases ++ [an_isolated_server]}, {local, [], Cases}].

init_per_group(Mode, Config) ->
    Context = quorate_ct:start(server_cron),
    Node = quorate_ct:node(Context, atom_to_list(Mode), #{name => Mode =:= member}),
    _ = ct_nodes:run_application(Node, [{time_zone_database, ct_tzdata}
                                        | [{member, local} || Mode =:= local]]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config].

end_per_group(Mode, Config) -> ct_timers:stop(Mode, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:call(?config(node, Config), quorate_setting_values, store,
                    [#{time_zone_database => ct_tzdata}]).

%% `Fun' gets the first time of ?CRON.
on_node(Config, Fun) ->
    ct_timers:on_node(Config, fun() ->
        Noon = friday_noon(),
        ok = quorate_server_table:put_offset(Noon - quorate_server:now()),
        Fun(Noon + ?TO_SUNDAY)
    end).

%% 1970 began on a Thursday.
friday_noon() -> (os:system_time(millisecond) div (7 * ?DAY) + 2) * 7 * ?DAY + ?DAY + 12 * ?HOUR.

advance(Ms) -> ok = quorate_server_clock:advance(Ms).

fires_and_is_set_again(Config) -> on_node(Config, fun(First) ->
    set(?CRON, a),
    ?assertEqual([#{key => name, at => First, message => a, failures => 0,
                    cron => <<"0 8 * * mon-fri">>, zone => <<"Asia/Tokyo">>}], timers()),
    advance(7 * ?DAY),
    ?assertEqual([a, a, a, a, a], fired()),
    set(?CRON, b),
    outage(70 * ?DAY),
    await_fired([b, a, a, a, a, a]),
    ?assertEqual([First + 77 * ?DAY], [At || #{at := At} <- timers()]),
    set({cron, "0 9 * * mon", "Asia/Tokyo"}, b),
    ?assertEqual([First + 77 * ?DAY + ?HOUR], [At || #{at := At} <- timers()]),
    {ok, ok} = call([{cancel, name}]),
    ?assertEqual([], timers())
end).

set_by_resume(Config) -> on_node(Config, fun(First) ->
    persistent_term:put(?SERVER, #{resume => [{timer, name, ?CRON, a}]}),
    {ok, ok} = call([]),
    outage(3 * ?DAY),
    await_fired([a]),
    ?assertEqual([First + ?DAY], [At || #{at := At} <- timers()])
end).

mistakes(Config) -> on_node(Config, fun(_) ->
    set(?CRON, a),
    [begin
         {error, Exception} = call([{timer, name, Time, b}]),
         {ok, Text} = quorate_server_mistakes:explain(Exception),
         ?assertNotEqual({Text, nomatch}, {Text, string:find(Text, Part)})
     end || {Time, Part} <- [{{cron, "0 8 * *", "UTC"}, "five fields"},
                             {{cron, "0 8 31 2 *", "UTC"}, "never fires"},
                             {{cron, "@daily"}, "expected {cron, Expression, Zone}"},
                             {{cron, "@daily", "Tokyo"}, "\"Tokyo\", which is unknown"}]],
    ?assertMatch([#{message := a}], timers())
end).

a_node_without_the_zone(Config) -> on_node(Config, fun(First) ->
    set(?CRON, a),
    ok = quorate_setting_values:store(#{}),
    outage(3 * ?DAY),
    true = await(failed, fun() -> map_get(failures, hd(timers())) > 0 end),
    ?assertEqual([], fired()),
    ok = quorate_setting_values:store(#{time_zone_database => ct_tzdata}),
    advance(2 * ?HOUR),
    await_fired([a]),
    ?assertMatch([#{failures := 0, at := At}] when At =:= First + ?DAY, timers())
end).

resume_replaces_a_lost_zone(Config) -> on_node(Config, fun(_) ->
    set(?CRON, a),
    ok = quorate_setting_values:store(#{}),
    persistent_term:put(?SERVER, #{resume => [{timer, name, {cron, "@daily", "UTC"}, a}]}),
    outage(3 * ?DAY),
    true = await(replaced, fun() -> map_get(zone, hd(timers())) =:= <<"UTC">> end)
end).

%% The clock of a test doesn't reach the virtual machine, so the server gets a scope in there.
an_isolated_server(Config) -> on_node(Config, fun(First) ->
    ok = quorate_server_table:adopt_scope(<<>>),
    persistent_term:put(?SERVER, #{options => #{isolation => #{priority => normal}}}),
    Go = fun(To) ->
        Request = {'$quorate_server', {clock, To - os:system_time(millisecond)}, #{}},
        {ok, {ok, ok}} = quorate:call(id(), Request, 60000)
    end,
    ?assertMatch({error, {exception, error, {bad_time_zone, {_, _, not_found}}, _}},
                 call([{timer, name, {cron, "@daily", "Tokyo"}, a}])),
    {ok, ok} = call(fun() -> quorate_server_table:adopt_scope(<<"inside-">>) end),
    Go(First - ?TO_SUNDAY),
    set(?CRON, a),
    ?assertMatch([#{at := First, zone := <<"Asia/Tokyo">>}], timers()),
    Go(First + ?HOUR),
    await_fired([a]),
    ?assertEqual([First + ?DAY], [At || #{at := At} <- timers()])
end).
