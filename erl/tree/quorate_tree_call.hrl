%% SPDX-License-Identifier: Apache-2.0
%% A request to a tree's wrapper. quorate_tree_control sets the fields from `until' on.

-record(call,
        {from :: gen_server:from(),
         %% `root' is a plain call to the sandbox, whose reply is passed on as it is.
         request :: quorate_tree_client:request() | {root, term()} | checkpoint,
         is_saved = false :: boolean(),
         ms :: pos_integer(),
         process :: pid() | undefined,             % that is called, or runs the function
         until = 0 :: quorate_deadline:deadline(),
         order = 0 :: non_neg_integer(),           % of its arrival
         next_job = 0 :: non_neg_integer(),        % the first job whose result is new enough for it
         %% Until then it delays a handover.
         awaited = always :: quorate_deadline:deadline() | always}).
