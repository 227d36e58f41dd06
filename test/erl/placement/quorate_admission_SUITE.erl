%% SPDX-License-Identifier: Apache-2.0
-module(quorate_admission_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [what_is_used_up_is_named, processors_count_only_if_set].

%% There is always some memory in use.
what_is_used_up_is_named(_) ->
    ?assertEqual({lacks, memory}, check(0, #{memory => 1}, 0)),
    ?assertEqual({lacks, sandboxes}, check(5, #{memory => 1}, 0)),
    ?assertEqual({lacks, sandboxes}, check(6, #{memory => 100}, 0)),
    ?assertEqual(ok, check(4, #{memory => 100}, 0)).

processors_count_only_if_set(_) ->
    ?assertEqual(ok, check(0, #{memory => 100}, 100)),
    ?assertEqual(ok, check(0, #{memory => 100, cpu => 90}, 89)),
    ?assertEqual({lacks, cpu}, check(0, #{memory => 100, cpu => 90}, 90)).

check(Count, MaxLoad, Cpu) ->
    Admission = quorate_admission:new(MaxLoad, {5, 1000000}, quorate_cgroup:find(memory)),
    {Answer, _} = quorate_admission:check(Count, quorate_admission:put_cpu(Cpu, Admission)),
    Answer.
