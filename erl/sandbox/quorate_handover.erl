%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Prepares the end of a sandbox's process that is to go on elsewhere: everything that it
%% was told is in its saved state, and whoever called it has the answer.
%%
%% New callers are sent to the next owner by then, so there are fewer and fewer messages. Those
%% that are on their way come first (quorate_gate). The process is suspended while its state is
%% saved. If more messages have come meanwhile, it handles them, and its state is saved again.
%% In the end it is suspended, and has nothing left to do. A supervisor, a process with a
%% callback for checkpoints of its own, and one that doesn't answer system messages can't be
%% suspended. They count as done once their state doesn't change any more.
-module(quorate_handover).

-export([settle/3, resume/1]).

-export_type([save/0]).

%% Other calls that have found the process before the move began arrive within this time. A
%% busy machine delays them, and this process as well, which then waits for longer.
-define(GRACE_MS, 2).
-define(GRACE_MAX_MS, 50).
%% After that callers are cut off who never look up where the sandbox is.
-define(ROUNDS, 20).
-define(SUSPEND_MS, 5000).

-type save() :: fun((Saved :: term()) -> unchanged | {saved, Digest :: term()} | {error, term()}).
%% Saves the state, unless it is the one with this digest.

%% @doc Exits with `{settled, suspended | running}', or with `{settled, {error, Reason}}' if the
%% state can't be saved. After an error the caller has to {@link resume/1} the process.
-spec settle(pid(), {CanSuspend :: boolean(), Saved :: term()}, save()) -> no_return().
settle(Pid, {CanSuspend, Saved}, Save) ->
    ok = let_callers_arrive(),
    ok = await_callers(quorate_node_table:context(group_leader())),
    exit({settled, case CanSuspend andalso suspend(Pid) of
                       true -> suspended(Pid, Saved, Save, ?ROUNDS);
                       false -> running(Pid, Saved, Save, ?ROUNDS)
                   end}).

%% @doc Lets a suspended process go on. Has no effect on others, and doesn't wait.
-spec resume(pid()) -> ok.
resume(Pid) ->
    try
        sys:resume(Pid, 0)
    catch
        exit:_ -> ok % the message is on its way
    end.

%% Internals

let_callers_arrive() ->
    Since = erlang:monotonic_time(millisecond),
    receive after ?GRACE_MS -> ok end,
    %% One millisecond is due to rounding.
    Late = max(0, erlang:monotonic_time(millisecond) - Since - ?GRACE_MS - 1),
    receive after min(2 * Late, ?GRACE_MAX_MS) -> ok end.

await_callers({ok, Id, _}) -> quorate_gate:await_callers(Id);
await_callers(error) -> ok.

%% A busy process gets the time to finish what it does.
suspend(Pid) ->
    try
        quorate_checkpoint:can_suspend(Pid) andalso sys:suspend(Pid, ?SUSPEND_MS) =:= ok
    catch
        exit:{timeout, _} ->
            ok = resume(Pid),
            false
    end.

suspended(Pid, Saved, Save, Left) ->
    case {Save(Saved), process_info(Pid, message_queue_len)} of
        {{error, Reason}, _} -> {error, Reason};
        {_, undefined} -> {error, ended};
        {_, {_, 0}} -> suspended;
        {_, _} when Left =:= 0 -> suspended;
        {Outcome, _} ->
            ok = sys:resume(Pid, ?SUSPEND_MS),
            ok = sys:suspend(Pid, ?SUSPEND_MS),
            suspended(Pid, digest(Outcome, Saved), Save, Left - 1)
    end.

running(Pid, Saved, Save, Left) ->
    case {Save(Saved), process_info(Pid, message_queue_len)} of
        {{error, Reason}, _} -> {error, Reason};
        {_, undefined} -> {error, ended};
        {unchanged, {_, 0}} -> running;
        {_, _} when Left =:= 0 -> running;
        {Outcome, _} -> running(Pid, digest(Outcome, Saved), Save, Left - 1)
    end.

digest({saved, Digest}, _) -> Digest;
digest(unchanged, Saved) -> Saved.
