%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_agent and its parts, which all run in its process.

%% Of the messages between agents and members.
-define(VERSION, 1).

-record(state,
        {lease :: quorate_lease:lease(),
         table = quorate_sandbox_table:new() :: quorate_sandbox_table:table(),
         namekeeper :: pid(),
         capacity :: map(),
         zone :: binary(),                             % empty: none
         os :: quorate_os:identity(),
         admission :: quorate_admission:admission(),
         budget :: quorate_stop_budget:budget(),
         sender :: pid(),
         fence :: pid(),
         fenced_until :: term(),                       % the last lease that it was told
         watched :: {reference(), node()} | undefined, % monitor of the member
         connecting = #{} :: #{node() => pid()},       % a process that sets up the link
         timer :: reference() | undefined,
         due :: integer() | undefined,                 % when the timer fires
         outlived = [] :: [quorate_lease:incarnation()], % that available sandboxes outlived
         waiting = [] :: [gen_server:from()],          % callers of await_attached
         offers = quorate_provisional:new() :: quorate_provisional:offers(),
         serves :: quorate_boot:serves(),
         is_serves_due = false :: boolean(),           % to be sent to the member
         boot :: pid() | undefined,                    % ends when this node has started
         held = #{} :: #{quorate:id() => map()},       % orders that wait for `boot', for
                                                       % a longer budget, or for `closing'
         %% The majority is about to end: how many members have said so and still run, and
         %% the time after which a renewal shows that there is a majority.
         closing :: {non_neg_integer(), quorate_lease:clock()} | undefined,
         restarts :: quorate_restarts:restarts(),
         turn_timer :: reference() | undefined,        % runs unless `restarts' is idle
         unsent :: {node(), [term(), ...]} | undefined, % reports of starts, newest first
         %% Reports that wait for a member, or for the timer: the latest of each ownership, and
         %% those of servers that have ended themselves.
         postponed = #{} :: #{{quorate:id(), quorate:epoch()} => quorate_sandbox_table:report(),
                              asleep => {asleep, [term(), ...]}},
         is_flush_due = false :: boolean(),            % a timer runs for these two
         leave_until :: integer() | undefined,         % undefined: this node doesn't leave
         leave_timer :: reference() | undefined,       % runs until the rest is killed
         drain :: pid() | undefined,                   % quorate_node_drain, while it runs
         leavers = [] :: [gen_server:from()],          % callers of leave
         returns = [] :: [gen_server:from() | member], % callers of hand_back
         too_old = [] :: [node()],                     % members of a release before 0.13
         refusal :: {term(), integer()} | undefined}). % the last one logged, and when
