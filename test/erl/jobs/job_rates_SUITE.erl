%% SPDX-License-Identifier: Apache-2.0
%% A limit counts the jobs that really start, and jobs keep their turn. The cases run outside a
%% test's scope, since only then are starts saved. This module is also a handler of the logger.
-module(job_rates_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, call/2, id/1]).
-import(quorate_server, [set_limit/2]).
-import(ct_limits, [await_places/1, finish/1, job/2, started/0, started/1]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_long_rate_outlasts_restarts, a_late_start_counts_late, deleted_jobs_use_no_turn,
     a_replaced_job_keeps_its_turn, a_cut_job_keeps_its_turn, saved_starts_are_bounded,
     a_replaced_limiter_saves_nothing, likely_mistakes_are_logged, a_stall_is_logged].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}, {stop_timeout, 2000},
                                        {data_dir, filename:join(map_get(work, Context), "data")}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {workers, [Node]} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

on(Config, Fun) ->
    Run = fun() -> true = register(?MODULE, self()), Fun() end,
    quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Run, []], 110000).

watch_log() ->
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_handler(?MODULE, ?MODULE, #{}).

log(#{msg := {Format, Args}}, _) when is_list(Format) ->
    ?MODULE ! {logged, lists:flatten(io_lib:format(Format, Args))};
log(_, _) ->
    ok.

await_log(Part) ->
    receive {logged, Text} ->
        case string:find(Text, Part) of nomatch -> await_log(Part); _ -> Text end
    after 70000 ->
        error({not_logged, Part})
    end.

restart() ->
    ok = application:stop(quorate),
    {ok, _} = application:ensure_all_started(quorate),
    true = quorate_ct:await(started, fun() -> call(0, {[], []}) =:= {ok, ok} end).

%% A job that may run after a restart, and tells its tag.
tell(Tag, Limit) ->
    {job, Tag, {erlang, send, [?MODULE, {started, Tag, none, none}]}, [{limit, Limit}]}.

a_long_rate_outlasts_restarts(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{rate => {5, day}, per_tenant => #{rate => {2, hour}}}),
    act(1, [], [tell({a, N}, {l, a}) || N <- [1, 2, 3]]),
    started(2),
    exit(ct_limits:limiter(), kill),
    act(2, [], [tell({b, N}, {l, b}) || N <- [1, 2, 3]]),
    [{{b, _}, _, _}, {{b, _}, _, _}] = started(2),
    restart(),
    [act(Key, [], []) || Key <- [1, 2]],
    await_places(2),
    started(0),
    act(3, [], [tell({c, N}, {l, c}) || N <- [1, 2]]),
    [{{c, _}, _, _}] = started(1)
end).

%% The turns of two suspended servers come, and their period passes.
a_late_start_counts_late(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [], [job(1, [{limit, l}])]),
    First = started(),
    [begin act(Key, [], [job(Key, [{limit, l}])]), await_places(Key - 1) end || Key <- [2, 3, 4]],
    Servers = [element(2, call(Key, fun erlang:self/0)) || Key <- [2, 3, 4]],
    lists:foreach(fun erlang:suspend_process/1, Servers),
    ok = set_limit(l, #{rate => {1, 500}}),
    finish(First),
    await_places(2),
    timer:sleep(1500),
    await_places(2),
    Resumed = erlang:monotonic_time(millisecond),
    lists:foreach(fun erlang:resume_process/1, Servers),
    [started() || _ <- Servers],
    ?assert(erlang:monotonic_time(millisecond) - Resumed >= 1000)
end).

deleted_jobs_use_no_turn(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 1, rate => {2, day}}),
    act(0, [], [job(0, [{limit, l}])]),
    First = started(),
    Keys = lists:seq(1, 100),
    [act(Key, [a], [job(Key, [{limit, l}])]) || Key <- Keys],
    await_places(100),
    lists:foreach(fun ct_outbox:sleep/1, Keys),
    [ok = quorate:stop_sandbox(id(Key)) || Key <- Keys],
    act(101, [], [job(new, [{limit, l}])]),
    finish(First),
    [{new, _, _}] = started(1)
end).

a_replaced_job_keeps_its_turn(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [], [job(1, [{limit, l}])]),
    First = started(),
    [begin act(Key, [], [job(Key, [{limit, {l, Key}}])]), await_places(Key - 1) end
     || Key <- [2, 3]],
    act(2, [], [job(2, [{limit, {l, 2}}, {if_exists, replace}])]),
    ct_outbox:sleep(2),
    act(2, [], [job(2, [{limit, {l, 2}}, {if_exists, replace}])]),
    finish(First),
    [{2, _, _}] = started(1)
end).

%% A rate that is used up keeps all three queued after the restart.
a_cut_job_keeps_its_turn(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{rate => {1, day}}),
    act(1, [], [job(1, [{limit, l}])]),
    started(1),
    [begin act(Key, [], [job(Key, [{limit, l}])]), await_places(Key - 1) end || Key <- [2, 3]],
    restart(),
    [act(Key, [], []) || Key <- [3, 2, 1]],
    await_places(3),
    ok = set_limit(l, #{concurrency => 1}),
    [{1, _, #{attempt := 1, run := 2}}] = started(1)
end).

saved_starts_are_bounded(_) ->
    {ok, New} = quorate_limit_starts:init(l),
    {reply, _, Read} = quorate_limit_starts:handle_call({read, <<"w">>}, none, New),
    Changes = maps:from_list([{{N div 2000, <<N:32>>}, 1} || N <- lists:seq(1, 150000)]),
    {reply, {forgot_tenants, _}, #{starts := Starts}} =
        quorate_limit_starts:handle_call({change, <<"w">>, 1, Changes, -1}, none, Read),
    ?assert(map_size(Starts) =< 100000),
    ?assertEqual(150000, lists:sum(maps:values(Starts))).

a_replaced_limiter_saves_nothing(Config) -> on(Config, fun() ->
    Ask = fun(Request) -> element(2, quorate_server:call({quorate_limit_starts, 1}, Request)) end,
    Change = {change, <<"old">>, 1, #{{5, none} => 1}, 0},
    ?assertEqual([{starts, #{}}, saved, saved, {starts, #{{5, none} => 1}}, replaced],
                 lists:map(Ask, [{read, <<"old">>}, Change, Change, {read, <<"new">>},
                                 setelement(3, Change, 2)]))
end).

likely_mistakes_are_logged(Config) -> on(Config, fun() ->
    watch_log(),
    ok = set_limit(l, [{rate, {500, 60}}]),
    await_log("limit l, the period of the rate is 60 milliseconds"),
    {ok, _} = quorate_limit:parse_all([{m, [{concurrency, nil}, {rate, {1, day}}]}]),
    await_log("limit m, concurrency is nil")
end).

a_stall_is_logged(Config) -> on(Config, fun() ->
    watch_log(),
    ok = set_limit(l, #{per_tenant => #{concurrency => 1}}),
    act(1, [], [job(parent, [{limit, l}]), job(unrelated, [{limit, {l, other}}])]),
    started(2),
    act(2, [], [job(child, [{limit, l}])]),
    ?assertMatch({match, _}, re:run(await_log("jobs wait for the limit l"),
                                    "by 1 jobs, such as parent of ct_outbox/1;"))
end).
