%% SPDX-License-Identifier: Apache-2.0
%% Mode `available' with members that evict at once, and the hosts and cuts of available_SUITE.
-module(evicted_available_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_partitioned, [ask/4, await_copies/3, count/3, ended/2, later/3, running/2, worker/3]).

%% Both are in bucket 0.
-define(STRONG, <<"s1949">>).
-define(NEW, <<"s16480">>).
-define(MERGED, #{conflict => ct_conflict}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_partition].

init_per_suite(Config) ->
    ct_partitioned:start([{member_args, ["--sleeping-max", "0"]} | Config]).

end_per_suite(Config) -> ct_partitioned:stop(Config).

%% The minority runs one sandbox from before the cut, and one provisional sandbox. The majority runs
%% the same ids, and evicts them.
a_partition(Given) ->
    Config = [{name, "evicted"} | Given],
    [Old, Offered] = Ids = [<<"merge-old">>, <<"merge-offered">>],
    A = worker(Config, "a", 1),
    #{pid := First, epoch := Epoch} = ct_partitioned:available(A, Old, ?MERGED),
    _ = ct_partitioned:create(A, ?STRONG, #{}),
    evict(A, [?STRONG], 1),
    B = worker(Config, "b", 2),
    [ok = quorate_ct:load(W, [ct_conflict]) || W <- [A, B]],
    ok = ct_partitioned:cut(Config),
    ?awaitMatch(false, quorate_ct:call(A, quorate, has_quorum, [])),
    Duplicates = [First, ct_provisional:provisional(A, Offered, ?MERGED)],
    [ok = count(A, Pid, 5) || Pid <- Duplicates],
    [?assertEqual({{error, no_quorum}, []},
                  {quorate_ct:retry(refused, [no_member, timeout],
                                    fun() -> ct_provisional:create(A, Id, #{}) end),
                   running([A], Id)}) || Id <- [?STRONG, ?NEW]],
    #{pid := Second} = later(Config, Old, Epoch),
    #{pid := Created} = ct_partitioned:available(B, Offered, ?MERGED),
    [ok = count(B, Pid, 7) || Pid <- [Second, Created]],
    evict(B, Ids, 3),
    ok = ct_partitioned:heal(Config),
    [ended(A, Pid) || Pid <- Duplicates],
    [begin
         ?assertMatch([#{outcome := #{kept := merged}}, _], await_copies(Config, Id, 2)),
         _ = ct_provisional:one_left(Config, [A, B], Id),
         ?awaitMatch({ok, 12, _}, ask(Config, state_replicator, recover_state, [Id]))
     end || Id <- Ids].

evict(Worker, Ids, Total) ->
    [ok = quorate_ct:call(Worker, quorate, sleep, [Id]) || Id <- Ids],
    ?awaitMatch(#{sandboxes_evicted := Total}, quorate_ct:call(Worker, quorate, status, [])).
