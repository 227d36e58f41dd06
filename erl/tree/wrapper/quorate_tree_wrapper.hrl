%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_tree_wrapper and its parts, which run in one process.

-include("../quorate_tree_call.hrl").

-record(wrapper,
        {parent :: pid(),
         host :: quorate_tree_host:host(),
         start :: {module(), atom(), [term()]},
         options :: quorate_tree_spec:options(),
         origin = #{} :: quorate_tree_origin:origin(),
         ending = #{} :: quorate_tree_ending:terms(),
         has_root_exited = false :: boolean(),
         control :: quorate_tree_control:control(),
         tree :: #tree{} | undefined,
         saved :: quorate_tree_value:value(),      % the last snapshot
         version = none :: quorate:version() | none, % of a write of just that value
         %% See quorate_tree_changes. `written_at' is the `read_at' of the last stored snapshot.
         is_acknowledged = false :: boolean(),
         changed_at = 0 :: quorate_tree_hook:stamp(),
         read_at = 0 :: quorate_tree_hook:stamp(),
         written_at = 0 :: quorate_tree_hook:stamp(),
         probe_at :: quorate_deadline:deadline() | undefined, % the earliest time of the next probe
         %% By the wrapper's monitors, with the stamps of the owners: see quorate_tree_running.
         work = #{} :: #{reference() => {term(), Until :: integer() | infinity, Stamps :: term()}},
         exited_owners = [] :: [{quorate_tree:path(), #proc{}}], % whose work may still run
         quick = none :: quorate_tree_incremental:quick(),
         is_too_large = false :: boolean(),        % that snapshot lacks a state for this reason
         rollbacks = 0 :: non_neg_integer(),
         %% The relays that have stopped a process and have yet to save that, with the root then.
         stops = #{} :: #{binary() => pid()},
         reported :: quorate_tree_report:summary() | undefined,
         index = none :: #{term() => [{pid(), KnowsAliases :: boolean()}]} | none,
         versions = [] :: quorate_tree_reload:versions(),
         is_too_new :: boolean() | undefined,      % as reported: a state, for the loaded code
         freeze = none :: quorate_freeze:freeze() | none,
         %% At most one process works on the tree, and one writes.
         job = none :: {quorate_tree_control:job(), pid() | quorate_tree_shortcut:request(),
                        reference()} | none,
         write = none :: reference() | none}).
