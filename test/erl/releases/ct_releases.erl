%% SPDX-License-Identifier: Apache-2.0
%% Deploys the applications of test_release. These functions run on a worker.
-module(ct_releases).
-include_lib("stdlib/include/assert.hrl").

-export([fill/2, fill/3, start/2, result/1, healthy/2, roll_back/2, chosen/2, states/1,
         await_status/2, sleep/1]).
-export([await_offers/1]).

-import(quorate_ct, [await/2]).
-import(test_release, [call/2, each/2]).

-define(WAIT_MS, 60000).

%% Counters that have counted to 1.
fill(App, Count) -> fill(App, Count, #{}).

fill(App, Count, Options) ->
    each(fun(N) ->
                 Id = test_release:id(App, N),
                 {ok, _} = test_release:create(App, Id, Options),
                 {_, 1} = call(Id, add),
                 Id
         end, lists:seq(1, Count)).

start(App, Options) ->
    {ok, #{deployment := Number}} =
        quorate_deployment:start(App, maps:merge(#{min_healthy_time => 0}, Options)),
    Number.

result(Target) ->
    {ok, #{status := Status}} = quorate_deployment:await(Target, ?WAIT_MS),
    Status.

healthy(App, Options) ->
    Number = start(App, Options),
    ?assertEqual(healthy, result(Number)),
    Number.

roll_back(Target, Options) ->
    {ok, _} = quorate_deployment:rollback(Target, Options),
    ?assertEqual(rolled_back, result(Target)).

chosen(App, Canary) ->
    {ok, #{ids := Ids}} = quorate_deployment:plan(App, #{canary => Canary, limit => 10000}),
    Ids.

states(Ids) -> lists:usort(each(fun(Id) -> call(Id, get) end, Ids)).

await_status(Id, Status) ->
    await({Id, Status}, fun() ->
        case quorate:sandbox(Id) of
            {ok, #{status := Now}} -> Now =:= Status;
            {error, Reason} -> Reason =:= Status
        end
    end).

sleep(Id) ->
    ok = quorate:sleep(Id),
    await_status(Id, sleeping).

await_offers(Count) ->
    await(offered, fun() ->
        case quorate_deployment:list() of
            #{apps := [#{offered := Offered}]} -> length(Offered) =:= Count;
            _ -> false
        end
    end).
