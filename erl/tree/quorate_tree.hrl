%% SPDX-License-Identifier: Apache-2.0
%% What Quorate knows of the processes of a tree. README.md in this folder has an overview.

%% Marks the requests to a tree's wrapper, their answers, and its stored value.
-define(TAG, '$quorate_tree').
%% The reductions that a waiting process may use without running, as in quorate_idleness.
-define(NOISE, 8).
%% An entry that is set aside for one of these reasons has timers or mail, and no state.
-define(IS_MESSAGES(Why), (Why =:= message orelse Why =:= held)).

%% One process, with those below it. Its path is made of the keys that lead to it.
-record(proc,
        {pid :: pid(),
         kind :: quorate_tree_otp:kind(),
         module :: module(),
         name :: term(),
         rule :: carry | fresh | keep | skip_terminate | {adapter, module()},
         has_id = true :: boolean(),
         %% The same after a restart, and another after `start_child' or `restart_child'.
         token :: term(),
         %% Who has started it: the `init' of some process, or a request to its supervisor. With
         %% `either' the supervisor had no hook yet. With `unknown' it can't be started again.
         origin = init :: init | request | either | unknown,
         request = none :: quorate_tree_hook:request() | none,
         request_of_init = none :: quorate_tree_hook:request() | none, % only until it is matched
         restarts = 0 :: non_neg_integer(),
         is_released = false :: boolean(),         % see quorate_tree_after_start
         %% These are `none' for a process that has no hook.
         first = none :: quorate_tree_process:first() | none,
         listed_at = none :: quorate_tree_hook:stamp() | none,
         tables = [] :: [{quorate_tree_process:table_key(), ets:tid()}],
         reading = none :: quorate_tree_process:reading() | none,
         %% When the reading was last found to be current.
         reductions = 0 :: non_neg_integer() | unknown,
         %% What a hook can't watch: see quorate_tree_poll.
         polled = none :: term(),
         changed_at = none :: quorate_tree_hook:stamp() | none,
         problems = [] :: [quorate_tree_value:problem()],
         hints = [] :: [quorate_tree_value:problem()], % what is left out of a carried process
         %% Its entry in the last snapshot, without children. `{restore, _}' has yet to be put
         %% back, and includes the children that have no process yet.
         saved = none :: quorate_tree_value:entry() | {restore, quorate_tree_value:entry()} | none,
         is_saved = false :: boolean(),            % that entry has its reading, and no handles
         saves = 0 :: non_neg_integer(),           % see quorate_tree_state_hints
         children = #{} :: #{Key :: term() => #proc{}},
         %% The children without a process: stopped, or absent from this release.
         others = #{} :: #{Key :: term() => quorate_tree_value:entry()},
         next = 1 :: pos_integer()}).              % the key of the next child without an id

%% A task, or a plain process without a supervisor, if it has no tables (quorate_tree_work).
-define(IS_WORK(Proc),
        ((Proc#proc.kind =:= task orelse Proc#proc.kind =:= plain andalso is_pid(Proc#proc.token))
         andalso (Proc#proc.polled =:= [] orelse Proc#proc.polled =:= none))).

-record(tree,
        {root :: #proc{} | undefined,
         wrapper :: pid(),
         options :: map(),
         aside = [] :: [quorate_tree_value:aside()],
         resets = [] :: [term()],                  % the tokens of those that have been applied
         origin = #{} :: quorate_tree_origin:origin(),
         crashes = #{} :: quorate_tree_crashes:counts(), % under earlier wrappers
         %% Dead pids, which stand for saved processes that don't run.
         absent = #{} :: #{quorate_tree:path() => pid()},
         interrupted = [] :: [quorate_tree_interrupted:report()], % work that no entry has
         follows_loss = false :: boolean(),        % until its restore after a failover
         failed_starts = 0 :: 0 | 1,               % the root gave up while its children returned
         is_idle = true :: boolean(),              % the snapshot is not for a saved call
         is_part = false :: boolean(),             % only some processes (quorate_tree_incremental)
         %% What the last update has found.
         has_restarts = false :: boolean(),
         is_complete = true :: boolean(),
         awaited = [] :: quorate_tree:path()}).    % why it is not complete
