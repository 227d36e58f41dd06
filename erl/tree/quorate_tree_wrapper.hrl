%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_tree_wrapper and its parts, which run in one process.

-record(call,
        {from :: gen_server:from(),
         %% `root' is a plain call to the sandbox, whose reply is passed on as it is.
         request :: quorate_tree_client:request() | {root, term()} | checkpoint,
         is_saved = false :: boolean(),
         ms :: pos_integer(),
         until :: quorate_deadline:deadline(),
         arrived :: quorate_tree_hook:stamp(),
         began = 0 :: quorate_tree_hook:stamp(),
         process :: pid() | undefined,             % that is called, or runs the function
         %% Until then it delays a handover.
         awaited = always :: quorate_deadline:deadline() | always}).

-record(wrapper,
        {parent :: pid(),
         host :: quorate_tree_host:host(),
         start :: {module(), atom(), [term()]},
         options :: quorate_tree_spec:options(),
         tree :: #tree{} | undefined,
         saved :: quorate_tree_value:value(),      % the last snapshot
         rollbacks = 0 :: non_neg_integer(),
         reported :: quorate_tree_report:summary() | undefined,
         mode = running :: running | {draining, [gen_server:from()]}
                         | {suspended, quorate_freeze:freeze()},
         resumed = 0 :: quorate_tree_hook:stamp(),
         look_at = never :: quorate_deadline:deadline() | never, % for callers of the frozen tree
         index = none :: #{term() => [{pid(), KnowsAliases :: boolean()}]} | none,
         waiting = [] :: [#call{}],                % the newest first
         active = #{} :: #{reference() => #call{}},
         %% The saved calls since the last snapshot: when the first began, how many are running,
         %% and the results of the others.
         unsaved_since = none :: quorate_tree_hook:stamp() | none,
         running = 0 :: non_neg_integer(),
         done = [] :: [{#call{}, Result :: term()}],
         %% At most one process works on the tree, and one writes.
         job = none :: {Kind :: atom(), pid(), reference(), quorate_tree_hook:stamp()} | none,
         write = none :: {reference(), [{#call{}, Result :: term()}]} | none,
         update_at = never :: quorate_deadline:deadline() | never,
         updated = 0 :: quorate_tree_hook:stamp(), % when the last complete update began
         attempts = 0 :: non_neg_integer(),        % incomplete updates in a row
         wake_at = never :: quorate_deadline:deadline() | never}).
