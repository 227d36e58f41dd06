%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Final checkpoints on a node that keeps running, because the member that makes the majority
%% is about to exit. Strong sandboxes are killed at the end of the lease then, and would lose
%% whatever they answer after their checkpoint. So they stay suspended until this process exits:
%% when there is a majority again after the exit of all members that have asked.
%%
%% A node has at most one such process, since two would resume each other's sandboxes.
-module(quorate_hold).

-export([ask/3, await/0]).
-export([run/3]).

%% Of the time that a member gives, this much is left for the answer.
-define(ANSWER_MS, 200).
%% The longest wait for a member's exit and for the next majority, unless the member gives
%% more time: it waits for the slowest worker.
-define(HOLD_MS, 30000).
-define(QUORUM_LOOK_MS, 50).

-type answer() :: fun((Failed :: non_neg_integer()) -> ok).

%% @doc Called by the agent.
-spec ask([quorate_sandbox_table:entry()], {Member :: node(), Ms :: pos_integer()}, answer()) -> ok.
ask(Entries, {Member, Ms}, Answer) ->
    case whereis(?MODULE) of
        undefined ->
            Limits = quorate_pacer:limits(Ms - ?ANSWER_MS),
            Pid = spawn(?MODULE, run, [Entries, Limits, {ask, {Member, Ms}, Answer}]),
            true = register(?MODULE, Pid),
            Pid ! go,
            ok;
        Pid ->
            Pid ! {ask, {Member, Ms}, Answer},
            ok
    end.

%% @doc Returns whether the sandboxes of this node are held. Waits while they are being saved.
-spec await() -> boolean().
await() ->
    Ref = erlang:monitor(process, ?MODULE),
    Self = self(),
    _ = case whereis(?MODULE) of
            undefined -> ok;
            Pid -> Pid ! {ask, none, fun(_) -> Self ! Ref, ok end}
        end,
    receive
        Ref -> true = erlang:demonitor(Ref, [flush]);
        {'DOWN', Ref, process, _, _} -> false
    end.

%% A sandbox that is still starting has callers that wait for it, and would answer them.
-spec run([quorate_sandbox_table:entry()], quorate_pacer:limits(),
          {ask, {node(), pos_integer()}, answer()}) -> ok.
run(Entries, Limits, {ask, _, Answer} = Ask) ->
    receive go -> ok end,
    case [Entry || #{id := Id, stopping := false, child := Child} = Entry <- Entries,
                 Child =:= undefined orelse quorate_node_table:is_unsaved(Id)] of
        [] ->
            true = unregister(?MODULE),
            lists:foreach(fun(Each) -> ok = Each(0) end, [Answer | other_answers()]);
        Unsaved ->
            Failed = save(Unsaved, Limits),
            self() ! Ask,
            hold(0, Failed, quorate_deadline:in(?HOLD_MS))
    end.

%% Internals

other_answers() ->
    receive {ask, _, Answer} -> [Answer | other_answers()] after 0 -> [] end.

save(Entries, Limits) ->
    Children = [Child || #{child := Child} <- Entries, is_pid(Child)],
    IsQuiesced = length(Children) > 1
        andalso quorate_handover:quiesce(Children, quorate_pacer:patience(75, Limits)) =:= ok,
    Purpose = case IsQuiesced of
                  true -> quiesced;
                  false -> leave
              end,
    Hold = fun(Sandbox, Until) -> quorate_sandbox:hold(Sandbox, self(), Purpose, Until) end,
    quorate_pacer:each(Hold, Entries, Limits).

%% `Running' counts the members that have asked and have not exited yet.
hold(Running, Failed, Until) ->
    Left = quorate_deadline:left(Until),
    receive
        {ask, none, Answer} ->
            ok = Answer(Failed),
            hold(Running, Failed, Until);
        {ask, {Member, Ms}, Answer} ->
            _ = quorate_remote:monitor({quorate, Member}, exited),
            ok = Answer(Failed),
            hold(Running + 1, Failed, quorate_deadline:now_ms() + max(Ms, ?HOLD_MS));
        {exited, _, process, _, _} ->
            hold(Running - 1, Failed, Until);
        _ ->
            hold(Running, Failed, Until)
    after min(Left, ?QUORUM_LOOK_MS) ->
        case Left =:= 0 orelse (Running =:= 0 andalso has_majority()) of
            true -> ok;
            false -> hold(Running, Failed, Until)
        end
    end.

has_majority() ->
    element(1, quorate_client:token(#{timeout => 500})) =:= ok.
