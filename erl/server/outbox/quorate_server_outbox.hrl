%% SPDX-License-Identifier: Apache-2.0
%% The attempts of an outbox that are under way, and the scheduler's plans. Times are monotonic.
-record(attempts, {running = #{} :: #{pid() => {quorate_outbox:key() | senders, About :: term()}},
                   %% See quorate_server_suspects.
                   turns = #{} :: #{quorate_outbox:key() => {waiting | granted, pid()}},
                   %% What quorate_server_scheduler saw last. It is idle until that changes.
                   seen = none :: term(),
                   %% When changes of the outbox get a write of their own.
                   save_at = now :: integer() | now | none,
                   paused_until = none :: integer() | none, % after a refused write
                   alarm = none :: #alarm{} | none}).
