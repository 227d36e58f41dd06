%% SPDX-License-Identifier: Apache-2.0
%% The messages that callers and servers send each other, also between nodes of different releases.
%% Private to the modules below this folder.

-include("../base/servers/quorate_server_marks.hrl").

%% A call is `{?REQUEST, {call, Request} | delete | view | tasks | runs | {clock, Offset}, Meta}'.
%% The answer is `{ok, Reply}', `{error, Reason}', or `{retry, Reason}' if the request didn't run
%% and may succeed soon. A cast is `{?REQUEST, Request, Meta}'.
%%
%% With `subscriber' in Meta, `ok' has a third element: the version of the last notice. With
%% `nested', an error may come as `{?NESTED, Answer, Calls}', with what became of the callback's own
%% calls.
%%
%% `until' is the caller's deadline, on the monotonic clock of its node (quorate_caller_time).
%%
%% A call with a request `id' has `call => {Ref, Began, Timeout}', which is the same in all its
%% copies; their `timeout' is the time that is left. `has_run': a server has told the caller so.
-define(REQUEST, '$quorate_server').
-define(NESTED, '$quorate_nested').
%% The tag of the messages for a server's outbox, and the key of its durable timer.
-define(OUTBOX, '$outbox').
%% quorate_explore_hooks:is_explored/0, without the cost of a function call for each request.
-define(IS_EXPLORED, (get('$quorate_explore') =/= undefined)).

%% With these reasons a server exits after it has answered every request that it has read. So a
%% caller that sees one of them knows that its request didn't run.
-define(HANDED_OVER, {shutdown, quorate_handover}).
-define(REMOVED, {shutdown, quorate_delete}).
-define(HAS_NOT_RUN(Reason),
        (Reason =:= noproc orelse Reason =:= ?HANDED_OVER orelse Reason =:= ?REMOVED)).
