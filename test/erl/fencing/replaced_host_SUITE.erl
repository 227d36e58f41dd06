%% SPDX-License-Identifier: Apache-2.0
%% A host is cut off, and its replacement has the same node name (test/lib/test_replaced.erl).
%% Where there are no network namespaces the suite is skipped, with the reason, and fails with
%% QUORATE_REQUIRE_NETNS=1. SEED: the same moments again.
-module(replaced_host_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CLUSTERS, 5).
-define(ROUNDS, 4).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [never_two_owners].

init_per_testcase(_, Config) ->
    #{work := Work} = Context = quorate_ct:start(replaced),
    Seed = list_to_integer(os:getenv("SEED", "1")),
    Program = os:getenv("QUORATE_PROGRAM", filename:join([quorate_ct:top(), "priv", "quorate"])),
    [{context, Context},
     {options, #{name => "qr" ++ os:getpid(), program => Program, work => Work,
                 clusters => ?CLUSTERS, rounds => ?ROUNDS, seed => Seed}} | Config].

end_per_testcase(_, Config) ->
    ok = test_replaced:clear(?config(options, Config)),
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

never_two_owners(Config) ->
    #{seed := Seed} = Options = ?config(options, Config),
    case quorate_ct:take_time(fun() -> test_replaced:run(Options) end) of
        {Ms, {ok, #{replaced := Replaced, two_owners := Two, longest_gap_ms := Gap} = Result}} ->
            ct:pal("SEED=~b: ~b replacements in ~b ms; two owners ~b times, for ~b ms at most; "
                   "none for ~b ms at most",
                   [Seed, Replaced, Ms, length(Two), lists:max([0 | [T || #{ms := T} <- Two]]),
                    Gap]),
            ?assertMatch(#{replaced := ?CLUSTERS * ?ROUNDS, two_owners := []}, Result);
        {_, {error, Why}} ->
            ct_net:skip(Why)
    end.
