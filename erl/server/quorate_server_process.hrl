%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_server_process and its parts, which run in one process.

%% Messages in one batch.
-define(BATCH_MAX, 512).
%% In the tag of the `From' that a callback gets.
-define(LATER, '$quorate_server_reply').
%% The message of the Erlang timer for the earliest durable timer.
-define(ALARM, '$quorate_server_alarm').

%% `plain': by gen_server:call/3, which expects the reply as it is.
-type caller() :: {gen_server:from(), wrapped | plain}.
%% Whether a call has run in this batch, so that a rollback undoes all of it.
-type ran() :: now | earlier.
%% Of a call that is answered later.
-type ticket() :: {id, term()} | reference().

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
                replies = [] :: [{caller(), term(), ran()}]}). % newest first

%% What the process knows of its outbox beside the stored value. Times are monotonic.
-record(attempts, {running = #{} :: #{pid() => {quorate_outbox:key() | senders, About :: term()}},
                   confirmations = #{} :: #{quorate_outbox:key() =>
                                                {Receiver :: pid(), quorate_outbox:serial()}},
                   tickets = #{} :: #{quorate_outbox:sender() => binary()},
                   seen = none :: term(), % by the last step of quorate_server_dispatch
                   save_at = now :: integer() | now | none,
                   paused_until = none :: integer() | none,
                   alarm = none :: {reference(), Rings :: integer()} | none}).

-record(server, {parent :: pid(),
                 id :: quorate:id(),
                 epoch :: quorate:epoch(),
                 arguments :: quorate_server_options:arguments(),
                 module :: module(),
                 options :: quorate_server_options:options(),
                 code :: quorate_server_version:code() | undefined, % that has loaded the state
                 data :: #data{},
                 batch = none :: #batch{} | none,
                 effects = [] :: [{term(), quorate_server_callback:context()}], % newest first
                 %% Of those effects, how many belong to a batch that is committed.
                 committed = 0 :: non_neg_integer(),
                 waiting = #{} :: #{ticket() => {Until :: integer(), [caller()]}},
                 tasks = #{} :: #{pid() => {Name :: term(), quorate_server_callback:context(),
                                            Number :: pos_integer()}},
                 attempts = #attempts{} :: #attempts{},
                 %% For durable timers. It rings at `Rings', in monotonic time.
                 alarm = none :: {UnixMs :: integer() | paused, reference(), Rings :: integer()}
                               | none,
                 tick :: reference() | {rest, reference()} | undefined,
                 is_used = true :: boolean(),             % since the last tick
                 used_at :: integer(),
                 is_deleted = false :: boolean(),
                 relocation :: {At :: integer(), boolean()} | undefined,
                 dropped = 0 :: non_neg_integer()}).      % messages, from a full mailbox
