%% SPDX-License-Identifier: Apache-2.0
%% A suite whose setup crashes on purpose, for test/runner/selftest.
-module(no_setup_SUITE).
-compile([export_all, nowarn_export_all]).

all() -> [never_reached].

init_per_suite(_) -> error(planted).

end_per_suite(_) -> ok.

never_reached(_) -> ok.
