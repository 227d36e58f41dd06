%% SPDX-License-Identifier: Apache-2.0
%% What the process of a server keeps in memory. Private to quorate_server_process and its parts:
%% the modules that run in that process, and take and return its `#server{}'.

%% Messages in one batch.
-define(BATCH_MAX, 512).
%% The default timeout of a call.
-define(CALL_MS, 5000).
%% In the tag of the `From' that a callback gets.
-define(LATER, '$quorate_server_reply').
%% The message of the Erlang timer for the earliest durable timer.
-define(ALARM, '$quorate_server_alarm').
%% The message of the timer in the field `tick'.
-define(TICK, '$quorate_server_tick').

%% `plain': by gen_server:call/3, which expects the reply as it is.
-type caller() :: {gen_server:from(),
                   wrapped | plain | {subscriber, quorate:id(), quorate:epoch()}}.
%% When the callback of a call ran. `now': in this batch, so a rollback undoes all of the call.
%% `earlier': in a batch that is saved, so the call has taken effect even after a rollback.
-type ran() :: now | earlier.
%% Identifies a call that is answered later: by its request id, if it has one.
-type call_ref() :: {id, term()} | reference().

%% A caller that waits for a later reply, with the keys `call' and `await' of its request.
-record(waiter, {caller :: caller(), call :: tuple() | none, awaits :: boolean()}).

%% What a write makes durable, and a rollback restores.
-record(data, {state = unloaded :: {loaded, term()} | unloaded,
               requests :: quorate_server_requests:requests(),
               store :: quorate_server_value:store(),
               %% What resume/2 has set in place of timers that have to fire first.
               renewals = #{} :: #{Name :: term() => quorate_server:action()},
               %% The store has to be written, even if it seems to have this value.
               must_write = false :: boolean()}).

-record(batch, {before :: #data{},
                began :: integer(),
                count = 0 :: non_neg_integer(),
                is_optional = false :: boolean(), % see quorate_server_batch:open_optional/1
                replies = [] :: [{caller(), term(), ran()}]}). % newest first

%% The Erlang timer that interrupts the wait for messages when a durable timer or the outbox is due.
-record(alarm, {timer :: reference(),
                rings_at :: integer(), % monotonic
                %% For durable timers: the Unix time of the earliest, or `paused' after a refused
                %% write. The alarm may ring before that, to look at the wall clock again.
                %% `callers_first': the timers wait for a moment after the start.
                due = none :: integer() | paused | callers_first | none}).

%% Each group of modules owns its fields, and the other groups use its functions. `make check' reads
%% the comments that begin with a folder, and rejects any other use.
-record(server, {%% process/ writes:
                 parent :: pid(),
                 id :: quorate:id(),
                 epoch :: quorate:epoch(),
                 written_by :: non_neg_integer(), % the epoch of the value at the start, or 0
                 data :: #data{},
                 batch = none :: #batch{} | none,
                 effects = [] :: [{term(), quorate_server_callback:context()}], % newest first
                 %% Of those effects, how many belong to a batch that is committed.
                 committed = 0 :: non_neg_integer(),
                 %% process/ only:
                 timers_held = 0 :: non_neg_integer(),    % see quorate_server_overdue
                 waiting = #{} :: #{call_ref() => {Until :: integer(), [#waiter{}]}},
                 awaited = none :: quorate_server_repeats:awaited(),
                 backlog = none :: quorate_server_backlog:backlog(),
                 started_at :: integer(),                 % monotonic
                 alarm = none :: #alarm{} | none,         % for durable timers
                 probation = none :: pid() | none,        % see quorate_server_probation
                 %% The timer that keeps the server from sleeping. `rest': with a longer interval.
                 tick :: {work | rest, reference()} | undefined,
                 is_used = true :: boolean(),             % since the last tick
                 used_at :: integer(),
                 is_deleted = false :: boolean(),
                 is_stopping = false :: boolean(),        % sleeps once its work has ended
                 dropped = 0 :: non_neg_integer(),        % messages, from a full mailbox
                 %% code/ writes:
                 arguments :: quorate_server_options:arguments(),
                 module :: module(),
                 options :: quorate_server_options:options(),
                 code :: quorate_server_reload:code() | undefined, % that has loaded the state
                 %% The last search for a worker that can load the state.
                 relocation :: {At :: integer(), IsMoving :: boolean()} | undefined,
                 %% outbox/ only:
                 attempts :: quorate_server_outbox:attempts(),
                 permits :: quorate_server_permits:permits(),
                 %% jobs/ only:
                 tasks :: quorate_server_tasks:tasks(),
                 %% At least the size of the results in the outbox, and the finished jobs whose
                 %% results don't fit beside them.
                 result_bytes = 0 :: non_neg_integer(),
                 unstored = #{} :: #{quorate_outbox:key() => quorate_outbox:item()},
                 %% Until this time of quorate_server_run:clock/0, no run can count as hung.
                 calm_until = none :: integer() | none,
                 %% messages/ only:
                 %% The receivers to tell once the removal of their messages is saved.
                 confirmations = #{} :: #{quorate_outbox:key() => {pid(), quorate_outbox:serial()}},
                 confirmed = none :: quorate_outbox:outbox() | none, % as saved at the last look
                 tickets = #{} :: #{quorate_outbox:sender() => binary()}}). % given to senders
