%% SPDX-License-Identifier: Apache-2.0
%% A request to a tree's wrapper. quorate_tree_control sets the fields from `until' on.

%% With this, the request is `{call, Target, Action}' of quorate_tree_relay_protocol.
-record(relayed,
        {id :: quorate_tree_relay_protocol:mail_id(),
         sender :: integer() | unknown,            % a message to a pid doesn't tell its sender
         caller :: pid()}).

-record(call,
        {from :: {Caller :: pid(), Tag :: term()}, % the tag is `none' if nobody awaits a reply
         %% `root' is a plain call to the sandbox, whose reply is passed on as it is.
         request :: quorate_tree_client:request() | {root, term()} | checkpoint,
         is_saved = false :: boolean(),
         relayed = none :: #relayed{} | none,
         %% The `stop' that it follows.
         saves_stop_of = none :: {Relay :: binary(), quorate_tree_relay_protocol:target()} | none,
         ms :: pos_integer(),
         grace = quorate_tree_config:handover_grace() :: pos_integer(),
         %% While a handover cuts it: the full grace, and the deadline with that.
         uncut = none :: {pos_integer(), quorate_deadline:deadline() | never} | none,
         process :: pid() | undefined,             % that is called, or runs the function
         until = 0 :: quorate_deadline:deadline(),
         order = 0 :: non_neg_integer(),           % of its arrival
         next_job = 0 :: non_neg_integer(),        % the first job whose result is new enough for it
         began = 0 :: integer(),                   % the stamp of its delivery
         is_deferred = false :: boolean(),         % its callback has returned without a reply
         is_owed = false :: boolean(),             % the same for a call that isn't saved
         has_reply = false :: boolean(),           % that reply has come, and its monitor has ended
         is_abandoned = false :: boolean(),        % its caller has stopped waiting
         %% Until then its deferred reply counts as running work.
         work_until = always :: quorate_deadline:deadline() | always,
         %% Until then it delays a handover.
         awaited = always :: quorate_deadline:deadline() | always}).
