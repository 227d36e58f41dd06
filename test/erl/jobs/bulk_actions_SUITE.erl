%% SPDX-License-Identifier: Apache-2.0
%% An action on many jobs changes each of them once, however it is interrupted and continued.
-module(bulk_actions_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).
-import(ct_outbox_group, [on/2]).
-import(quorate_server, [retry_jobs/2]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 1}]).
-define(KEYS, [1, 2, 3]).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [each_action_is_interrupted_at_every_point, a_cursor_of_a_killed_caller,
     a_loop_behind_a_limit_ends, a_late_request_is_not_repeated, ids_of_actions,
     a_printed_wait_matches, an_action_says_why_nothing_matches].

init_per_suite(Config) -> ct_outbox_group:start(local, Config).

end_per_suite(Config) -> ct_outbox_group:stop(local, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% Fails each time, so an action would select it again. Its error shows what was done to it.
bill(Cents) ->
    #{run := Run} = quorate_server:job(),
    exit({Cents, Run, quorate_server:step(charge, fun() -> Run end)}).

to_cents({Module, Function, [Euros]}) -> {Module, Function, [100 * Euros]}.

add(Key, Names, Options) ->
    act(Key, [], [{job, Name, {?MODULE, bill, [1]}, Options} || Name <- Names]).

listed() ->
    {ok, #{jobs := Jobs, next := undefined}} = quorate_server:jobs(all, #{limit => 1000}),
    Jobs.

amounts() -> [Cents || #{call := {_, _, [Cents]}} <- listed()].

%% Returns the errors of the kept jobs, once nothing else is left.
errors() ->
    ok = quorate_server:await_work(all, 60000),
    [Error || #{error := Error} <- listed()].

%% An action's only effects are its requests to servers, which are concurrent. So a point is the
%% set of servers that have taken theirs when the caller dies. The seed decides how many jobs each
%% server has, and whether the other requests are lost or arrive after the action has continued.
each_action_is_interrupted_at_every_point(Config) ->
    Seed = list_to_integer(os:getenv("SEED", "1")),
    on(Config, fun() ->
        _ = rand:seed(exsss, Seed),
        [interrupt(Action, Reached)
         || Action <- [{retry_jobs, #{}, [{1, 2, 1}]},
                       {retry_jobs, #{call => fun to_cents/1}, [{100, 2, 1}]},
                       {retry_jobs, #{forget => [charge]}, [{1, 2, 2}]},
                       {retry_jobs, #{job_options => #{timeout => 60000}}, [{1, 2, 1}]},
                       {fail_jobs, #{}, []}, {discard_jobs, #{}, []}],
            Reached <- subsets(?KEYS)]
    end).

subsets([]) -> [[]];
subsets([First | Rest]) -> [Head ++ Tail || Tail <- subsets(Rest), Head <- [[], [First]]].

interrupt({Function, Given, Left} = Action, Reached) ->
    Jobs = [{Key, Name} || Key <- ?KEYS, Name <- lists:seq(1, rand:uniform(3))],
    [add(Key, [Name], ?KEEP) || {Key, Name} <- Jobs],
    ?assertEqual([{1, 1, 1} || _ <- Jobs], errors()),
    Before = results(),
    Run = fun() -> quorate_server:Function(all, Given#{action_id => <<"repair">>}) end,
    Requests = intercept(?KEYS, Run),
    [deliver(Request) || {Key, Request} <- Requests, lists:member(Key, Reached)],
    _ = errors(),
    {ok, #{changed := Changed, errors := [], next := undefined}} = Run(),
    _ = errors(),
    [deliver(Request) || {_, Request} <- Requests, rand:uniform(2) =:= 1],
    ?assertEqual([Error || _ <- Jobs, Error <- Left], errors(), {Action, Reached}),
    ?assertEqual(length([Key || {Key, _} <- Jobs, not lists:member(Key, Reached)]), Changed),
    ?assertEqual([Job || Job <- Jobs, Function =:= fail_jobs], lists:sort(results() -- Before)),
    {ok, _} = quorate_server:discard_jobs(all).

results() -> [{Key, Name} || Key <- ?KEYS, {Name, {exit, _}} <- ct_outbox:items(Key)].

%% Runs an action until a callback of each server has taken its request out of the mailbox, and
%% then kills the caller.
intercept(Keys, Run) ->
    Test = self(),
    Take = fun(Key) ->
        Test ! {listening, Key},
        receive
            {'$gen_call', _, {_, {call, Operation}, _} = Request} when is_tuple(Operation) ->
                Test ! {request, Key, {self(), Request}}
        end
    end,
    [ok = quorate_server:cast({ct_outbox, Key}, {run, fun() -> Take(Key) end}) || Key <- Keys],
    [receive {listening, Key} -> ok end || Key <- Keys],
    {Caller, Monitor} = start(Run),
    Requests = [receive
                    {request, Key, Request} -> {Key, Request};
                    {'DOWN', Monitor, _, _, Result} -> error({ended, Result})
                end || Key <- Keys],
    exit(Caller, kill),
    Requests.

start(Run) ->
    Scope = quorate_server_table:scope(),
    spawn_monitor(fun() -> ok = quorate_server_table:adopt_scope(Scope), exit(Run()) end).

deliver({Server, Request}) ->
    {ok, Count} = gen_server:call(Server, Request, 60000),
    Count.

%% The jobs wait for a limit that doesn't exist, before and after the action.
behind_a_limit() ->
    [add(Key, [a, b, c], [{limit, old}]) || Key <- ?KEYS],
    #{status => queued, call => fun to_cents/1, job_options => #{limit => new}, max_queued => 2}.

a_cursor_of_a_killed_caller(Config) -> on(Config, fun() ->
    Options = behind_a_limit(),
    Test = self(),
    Die = fun(Progress) -> Test ! Progress, exit(self(), kill) end,
    _ = start(fun() -> retry_jobs(all, Options#{progress => Die}) end),
    Next = receive #{changed := 2, next := Cursor} -> Cursor end,
    {ok, #{next := undefined}} = retry_jobs(all, Options#{'after' => Next, max_queued := 9}),
    ?assertEqual(lists:duplicate(9, 100), amounts())
end).

%% The retried jobs fail again before the next call.
a_loop_behind_a_limit_ends(Config) -> on(Config, fun() ->
    ok = quorate_server:set_limit(l, #{concurrency => 1}),
    [add(Key, [a, b, c], [{limit, l} | ?KEEP]) || Key <- ?KEYS],
    Loop = fun Loop(Servers, After, Calls) when Calls > 0 ->
        _ = errors(),
        case retry_jobs(Servers, #{call => fun to_cents/1, max_queued => 2, timeout => 1,
                                   'after' => After}) of
            {ok, #{changed := Count, next := undefined}} -> Count;
            {ok, #{changed := Count, next := Next}} -> Count + Loop(Servers, Next, Calls - 1)
        end
    end,
    ?assertEqual(9, Loop(all, undefined, 9)),
    ?assertEqual(lists:duplicate(9, {100, 2, 1}), errors()),
    ?assertEqual(3, Loop(id(1), undefined, 3))
end).

%% A queued job doesn't run, so only the id shows the server that this request is outdated.
a_late_request_is_not_repeated(Config) -> on(Config, fun() ->
    add(1, [a], [{limit, unknown}]),
    Run = fun(Id) -> retry_jobs(all, #{status => queued, call => fun to_cents/1, action_id => Id})
          end,
    [{1, Late}] = intercept([1], fun() -> Run(first) end),
    [{ok, #{changed := 1}} = Run(Id) || Id <- [first, second]],
    ?assertEqual(0, deliver(Late)),
    ?assertEqual([10000], amounts())
end).

ids_of_actions(Config) -> on(Config, fun() ->
    Options = behind_a_limit(),
    {ok, #{action_id := Id, next := Next}} = retry_jobs(all, Options#{timeout => 1}),
    [?assertEqual({error, {badarg, action_id}},
                  retry_jobs(all, Options#{action_id => Bad, 'after' => Next}))
     || Bad <- [<<"another">>, <<>>, nil, {}, binary:copy(<<"x">>, 256)]],
    ok = ct_outbox:kill(1),
    ?assertMatch({ok, #{changed := 7, skipped := 2, action_id := Id}},
                 retry_jobs(all, Options#{action_id => Id, max_queued := 9})),
    ?assertMatch({ok, #{changed := 0, skipped := 9, hint := <<_/binary>>}},
                 retry_jobs(all, Options#{action_id => Id})),
    ?assertMatch({ok, #{changed := 9}}, retry_jobs(all, Options#{max_queued := 9}))
end).

awaiting(Key) ->
    act(Key, [], [ct_wait:job(j, [{await, [{approval, Key}]}])]),
    ct_wait:reached(Key, {approval, Key}).

a_printed_wait_matches(Config) -> on(Config, fun() ->
    [awaiting(Key) || Key <- [7, 8]],
    ?assertMatch({ok, #{jobs := [#{key := <<"7">>}]}},
                 quorate_server:jobs(all, #{wait => <<"{approval, 7}">>})),
    ?assertMatch({error, {badarg, _}}, quorate_server:jobs(all, #{wait => <<"{approval, ...}">>}))
end).

an_action_says_why_nothing_matches(Config) -> on(Config, fun() ->
    #{id := Id} = awaiting(7),
    [?assertMatch([_], ct_job:logged("has changed no job", fun() ->
         {ok, #{changed := 0, hint := Hint}} = quorate_server:Function(all, Options),
         ?assertMatch({_, _}, binary:match(Hint, Word))
     end))
     || {Function, Options, Word}
            <- [{retry_jobs, #{id => Id}, <<"awaiting">>},
                {retry_jobs, #{id => Id, status => waiting}, <<"awaiting">>},
                {discard_jobs, #{wait => approval}, <<"awaiting">>},
                {retry_jobs, #{id => Id, status => awaiting, forget => [<<"{approval, 7}">>]},
                 <<"forget">>}]],
    Last = quorate_server_job_cursor:encode(quorate_server:id({ct_outbox, 7}), all),
    {ok, Continued} = retry_jobs(all, #{id => Id, 'after' => Last}),
    ?assertNot(is_map_key(hint, Continued))
end).
