%% SPDX-License-Identifier: Apache-2.0
%% A case that passes, and leaves the log of a crashed member, for test/runner/selftest.
-module(crashed_member_SUITE).
-compile([export_all, nowarn_export_all]).

all() -> [passes].

passes(Config) ->
    Log = filename:join(proplists:get_value(priv_dir, Config), "q1.log"),
    ok = file:write_file(Log, "level=fatal event=ensure_failed at=planted.c:1\n").
