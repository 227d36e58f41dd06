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
%% The longest wait for a member's exit, and for the next majority.
-define(HOLD_MS, 30000).
-define(QUORUM_LOOK_MS, 50).

-type answer() :: fun((Failed :: non_neg_integer()) -> ok).

%% @doc Called by the agent.
-spec ask([quorate_sandbox_table:box()], {Member :: node(), Ms :: pos_integer()}, answer()) -> ok.
ask(Boxes, {Member, Ms}, Answer) ->
    case whereis(?MODULE) of
        undefined ->
            Until = erlang:monotonic_time(millisecond) + Ms - ?ANSWER_MS,
            Pid = spawn(?MODULE, run, [Boxes, Until, {Member, Answer}]),
            true = register(?MODULE, Pid),
            Pid ! go,
            ok;
        Pid ->
            Pid ! {ask, Member, Answer},
            ok
    end.

%% @doc Returns whether the sandboxes of this node are held. Waits while they are being saved.
-spec await() -> boolean().
await() ->
    Ref = erlang:monitor(process, ?MODULE),
    Self = self(),
    _ = [Pid ! {ask, none, fun(_) -> Self ! Ref, ok end} || Pid <- [whereis(?MODULE)], is_pid(Pid)],
    receive
        Ref -> true = erlang:demonitor(Ref, [flush]);
        {'DOWN', Ref, process, _, _} -> false
    end.

-spec run([quorate_sandbox_table:box()], integer(), {node(), answer()}) -> ok.
run(Boxes, Until, {Member, Answer}) ->
    receive go -> ok end,
    case [Box || #{id := Id, stopping := false} = Box <- Boxes,
                 quorate_node_table:is_unsaved(Id)] of
        [] ->
            true = unregister(?MODULE),
            lists:foreach(fun(Each) -> ok = Each(0) end, [Answer | other_answers()]);
        Unsaved ->
            self() ! {ask, Member, Answer},
            hold(0, save(Unsaved, Until), erlang:monotonic_time(millisecond) + ?HOLD_MS)
    end.

%% Internals

other_answers() ->
    receive {ask, _, Answer} -> [Answer | other_answers()] after 0 -> [] end.

save(Boxes, Until) ->
    Since = erlang:monotonic_time(millisecond),
    Children = [Child || #{child := Child} <- Boxes, is_pid(Child)],
    Purpose = case length(Children) > 1 andalso
                  quorate_handover:quiesce(Children, Since + 3 * (Until - Since) div 4) of
                  ok -> quiesced;
                  _ -> leave
              end,
    quorate_pacer:each(fun(Sandbox) -> quorate_sandbox:hold(Sandbox, Purpose, Until) end,
                       [Sandbox || #{sandbox := Sandbox} <- Boxes]).

%% `Running' counts the members that have asked and have not exited yet.
hold(Running, Failed, Until) ->
    Left = max(0, Until - erlang:monotonic_time(millisecond)),
    receive
        {ask, none, Answer} ->
            ok = Answer(Failed),
            hold(Running, Failed, Until);
        {ask, Member, Answer} ->
            _ = erlang:monitor(process, {quorate, Member}, [{tag, exited}]),
            ok = Answer(Failed),
            hold(Running + 1, Failed, erlang:monotonic_time(millisecond) + ?HOLD_MS);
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
