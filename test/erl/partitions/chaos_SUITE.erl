%% SPDX-License-Identifier: Apache-2.0
%% The short form of `make chaos' (test/chaos/README.md): some seconds of faults, with at
%% least one member that is lost permanently, and all checks at the end. Where there are no network
%% namespaces it is skipped, with the reason, and fails with QUORATE_REQUIRE_NETNS=1.
-module(chaos_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(RUN_MS, 270000).
%% What test/chaos/run ends with if something is missing here.
-define(MISSING, 2).

suite() ->
    [{timetrap, {seconds, 300}}].

all() ->
    [some_seconds_of_faults].

init_per_suite(Config) ->
    [{context, quorate_ct:start(chaos)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

some_seconds_of_faults(Config) ->
    Top = quorate_ct:top(),
    Seed = os:getenv("SEED", "1"),
    {Status, Output, Errors} =
        quorate_ct:run(?config(context, Config), filename:join(Top, "test/chaos/run"), [],
                       #{timeout => ?RUN_MS,
                         env => [{"SHORT", "1"}, {"EVICT", "1"}, {"SEED", Seed},
                                 {"QUORATE_EBIN", filename:dirname(code:which(quorate))}]}),
    ct:pal("~ts~ts", [Output, Errors]),
    case {Status, os:getenv("QUORATE_REQUIRE_NETNS")} of
        {0, _} -> ok;
        {?MISSING, Require} when Require =/= "1" -> {skip, unicode:characters_to_list(Errors)};
        _ -> ct:fail("make chaos SHORT=1 EVICT=1 SEED=" ++ Seed)
    end.
