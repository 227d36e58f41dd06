%% SPDX-License-Identifier: Apache-2.0
%% The tables of the route cache (quorate_routes).

%% On the calling node: a #route{} for each cached sandbox.
-define(ROUTES, quorate_routes).
%% On the calling node: {{Senders, Alias}, Caller, Pid} for each call of quorate_route_calls, or
%% {Caller, Caller, Pid} if it can't share a monitor.
-define(CALLS, quorate_route_calls).
%% On the calling node: {Node, Holder}, and {{warm, Place}, Holder} for each holder that renews its
%% session between calls.
-define(HOLDERS, quorate_route_holder).
%% On the owner's node: {{Id, GrantingProcess, Pid}} for each route that another node holds.
-define(GRANTS, quorate_route_grants).

%% `senders': how many callers are about to send, plus ?CLOSED once the route is closed. Then
%% ?IS_ADOPTED, which is 1 until the owner has granted the route, and the ?USES until then.
%% ?IS_TREE is 1 once the process is known to be the wrapper of a tree.
%% `session': ?UNTIL and ?RENEW_AT, in monotonic ms, shared by all routes to one node. Then
%% ?USED_AT, the time of the last call.
-record(route, {id :: quorate:id(),
                pid :: pid(),
                senders :: atomics:atomics_ref(),
                holder :: pid(),
                session :: atomics:atomics_ref()}).

-define(CLOSED, (-(1 bsl 32))).
-define(IS_ADOPTED, 2).
-define(USES, 3).
-define(IS_TREE, 4).
-define(UNTIL, 1).
-define(RENEW_AT, 2).
-define(USED_AT, 3).
%% Before and after all values of the clock.
-define(NEVER, (-(1 bsl 58))).
-define(FOREVER, (1 bsl 58)).

%% The longest session.
-define(SESSION_MS, 500).
%% How long after the end of a session its requests may still be on their way.
-define(IN_FLIGHT_MS, 500).
