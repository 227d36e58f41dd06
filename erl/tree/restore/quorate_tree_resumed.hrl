%% SPDX-License-Identifier: Apache-2.0
%% What the restore of one server has begun so far (quorate_tree_waits_restore).

-record(resumed,
        {rules :: quorate_tree_plain_restore | quorate_tree_durable_restore,
         history :: map(),                                % the saved one, with `is_whole'
         known :: #known{},
         refs :: #{Old :: reference() => reference()},
         paired = #{} :: #{Saved :: term() => term()},    % waits that the new `init' has made again
         %% What arrives at once, the last first. A state machine sends its timeouts itself.
         due = [] :: [{message | timeout, term()} | {idle, {integer(), integer(), term()}}],
         expected = #{} :: quorate_tree_crashes:expected(),
         timeouts = [] :: [{Type :: term(), Due :: integer(), Message :: term()}],
         work = [] :: [quorate_tree_waits_stored:to_restore()], % that has ended
         loop = none :: quorate_tree_otp:loop() | none}). % if its timeout has to end
