%% SPDX-License-Identifier: Apache-2.0
%% A request to a server, as its caller keeps it between attempts.

-define(TIMEOUT_MAX_MS, 3600000).
%% A call with an id is sent again after this time: its server may be frozen or cut off.
-define(ATTEMPT_MS, 1000).

-record(call, {address :: quorate_server_options:address(),
               body :: {call | cast | outbox, term()} | delete,
               meta :: map(),
               until :: integer(),
               traceparent = none :: term(),
               is_explored = unknown :: boolean() | unknown,
               attempt_ms = ?TIMEOUT_MAX_MS :: pos_integer(),
               %% How `not_found' is established. `guess': the nearest member's answer suffices,
               %% since the creation checks it. `check': the answer has to be certain.
               %% `unread': the server may be evicted, and the creation finds that out.
               absence = guess :: guess | check | unread,
               pause_ms = 0 :: non_neg_integer(),
               %% The place in the queue for capacity, and the longest wait before the next try.
               queued = none :: {quorate_capacity_queue:place(), Ms :: pos_integer()} | none,
               %% The request id was made for this call, and no server can have run it.
               is_id_unused = false :: boolean(),
               %% The error of an earlier attempt that may have run.
               unknown = none :: timeout | {ended, term()} | none}).
