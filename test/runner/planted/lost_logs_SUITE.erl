%% SPDX-License-Identifier: Apache-2.0
%% A case that fails, and whose cleanup deletes its node's log, for test/runner/selftest.
-module(lost_logs_SUITE).
-compile([export_all, nowarn_export_all]).

all() -> [fails, passes].

end_per_testcase(_, _) -> ok = file:delete(log()).

fails(_) ->
    ok = file:write_file(log(), "event=the_cause\n"),
    error(planted).

passes(_) -> ok = file:write_file(log(), "event=all_is_well\n").

log() -> filename:join(os:getenv("TMPDIR"), "q1.log").
