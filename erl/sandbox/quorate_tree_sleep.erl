%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the timers of a tree mean for its sleep. A part of the sandbox's process.
%%
%% The time to wake is written after the final checkpoint. If the node is lost between the two, the
%% tree doesn't count as sleeping, and so starts again anyway.
-module(quorate_tree_sleep).

-export([ask/1, announce/3, prepare/3]).

%% An `init' may act at once if its deadline has passed, so the tree starts a little before.
-define(AHEAD_MS, 2000).
-define(SLEEP_MIN_MS, 1000).
-define(WRITE_MS, 5000).

%% @doc Asks the cluster to put any sandbox to sleep, on behalf of `sleep_after'.
-spec ask(quorate:id()) -> ok.
ask(Id) ->
    _ = quorate_node_table:swap_idle(Id, true),
    case quorate_client:sleep(Id) of
        ok -> ok;
        {error, timeout} -> ok;
        {error, _} -> _ = quorate_node_table:swap_idle(Id, false), ok
    end.

%% @doc Tells a tree whether its next snapshot is the last before a sleep.
-spec announce(boolean(), quorate:id(), Child :: pid() | undefined) -> ok.
announce(Sleeps, Id, Child) ->
    case is_pid(Child) andalso quorate_node_table:is_tree(Id) of
        true -> Child ! {'$quorate_tree', {is_going_to_sleep, Sleeps}}, ok;
        false -> ok
    end.

%% @doc After the final checkpoint. `awake': it is waiting for something.
-spec prepare(quorate:id(), quorate:epoch(), Options :: map()) -> ok | awake | {error, term()}.
prepare(Id, Epoch, Options) ->
    Now = os:system_time(millisecond),
    IsIdle = quorate_node_table:swap_idle(Id, false),
    Wake = case quorate_node_table:wake(Id) of
               {awake, _} when IsIdle -> awake;
               {awake, Timer} -> Timer;
               Other -> Other
           end,
    case {Wake, IsIdle} of
        {awake, true} ->
            awake;
        {At, true} when At < Now + ?SLEEP_MIN_MS ->
            awake;
        {At, _} when is_integer(At) ->
            write(Id, Epoch, At - min(?AHEAD_MS, max(0, At - Now) div 2));
        _ when is_map_key(timers, Options) ->
            write(Id, Epoch, never);
        _ ->
            ok
    end.

%% Internals

write(Id, Epoch, At) ->
    Request = {put_timers, quorate_timers:wake(At)},
    case quorate_chain_writer:request(Id, Epoch, Request, ?WRITE_MS) of
        {error, Reason} -> {error, Reason};
        _ -> ok
    end.
