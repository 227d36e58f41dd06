%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_tree_relay and its parts.

%% Nothing announces the deletion of a tree that doesn't run, so the relay asks, ever more rarely.
-define(PAUSE_MIN_MS, 4).
-define(PAUSE_MONITORED_MS, 5000).
-define(PAUSE_MAX_MS, 600000).

%% A message on its way to a tree.
-record(mail,
        {number = 0 :: non_neg_integer(),          % in the order of arrival
         sender :: pid() | unknown,
         action :: quorate_tree_relay_protocol:action(),
         %% Who waits for the result: a caller of OTP, quorate_tree_names, or quorate_tree_casts.
         asker = none :: {call, gen_server:from()} | {alias, reference()}
                       | {flush, pid() | reference()} | none,
         tick = 0 :: non_neg_integer()}).          % the relay's clock at its arrival

-define(HAS_CALLER(Mail), (Mail#mail.asker =/= none andalso element(1, Mail#mail.asker) =/= flush)).

-record(relay,
        {id :: quorate:id(),
         target :: quorate_tree_relay_protocol:target(),
         line :: binary(),                         % identifies it, since isolated trees get no pid
         table :: reference(),                     % the monitor of quorate_tree_name_table
         wrapper = none :: none | {watched | open | closing, pid(), reference()},
         former = {none, noproc} :: {pid() | none, ExitReason :: term()},
         last = 0 :: non_neg_integer(),            % the number of the newest mail
         queue = [] :: [#mail{}],                  % not sent, the newest first
         sent = #{} :: #{pos_integer() => #mail{}},
         stopped = [] :: [quorate_tree_relay_mail:stopped()],
         order = quorate_tree_relay_order:new() :: quorate_tree_relay_order:order(),
         %% A process that asks the members, and the last mail for which its answer is current.
         search = none :: {pid(), reference(), non_neg_integer()} | none,
         pause = ?PAUSE_MIN_MS :: pos_integer(),
         is_looked_up = false :: boolean(),
         %% The process that it stands for, with a monitor (quorate_tree_relay_child).
         child = unknown :: unknown | root | hidden | gone | {pid(), reference()},
         %% Which tree it stands for, and an epoch of that tree (quorate_tree_relay_life).
         birth = unknown :: quorate_birth:birth(),
         epoch = none :: quorate:epoch() | none,
         succession = none :: none | replaced | retired,
         reached_at :: integer(),                  % when that tree last got mail
         used_at = 0 :: integer(),
         offer = none :: none | made | accepted,   % to leave
         life = serving :: serving | leaving | {stopping, Reason :: term()},
         tick = 0 :: non_neg_integer(),
         is_ticking = false :: boolean(),
         timer = none :: reference() | none}).
