%% SPDX-License-Identifier: Apache-2.0
%% For the suites that use ct_agent.

-define(ID, <<"alice">>).
-define(WAIT_MS, 20000).
%% The default lease of a real member.
-define(TTL_MS, 2500).
-define(MANY_MS, 60000).
%% Longer than the agent waits for what it kills.
-define(REAPER_MS, 700).
