%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets the sandboxes of a stopping node finish their calls to each other, and then hands
%% them over one by one. A sandbox whose callee is gone would crash, and lose its changes
%% since the last checkpoint.
%%
%% ```
%%   1. all sandboxes finish the messages that they have now; the node works as usual
%%   2. the agent stops accepting sandboxes
%%   3. if no other worker accepts sandboxes, no callee would get a next owner: so all
%%      sandboxes are suspended together, and all are saved before the first one stops
%%   4. each sandbox is handed over
%% '''
%%
%% Servers whose tasks or jobs have time left keep running, and take steps 3 and 4 after the other
%% sandboxes. On a node that stops, no job begins. If no callee would get a next owner, step 1 also
%% waits for that work and for functions under a lock, as long as no final checkpoint and no
%% handover needs the time.
%%
%% The same holds for trees with running work. But if no callee would get a next owner, step 1
%% always waits for them, since they may call sandboxes that they have to be saved with.
%%
%% Stopping a sandbox costs more than saving it, and a kill can replace it. So while the handovers
%% are too slow for the time that is left, sandboxes are only saved, and stay suspended until all
%% others have had their turn.
%%
%% This runs in a process of its own, linked to the agent.
-module(quorate_node_drain).

-export([start_link/2]).
-export([run/3]).

%% If a sandbox is still busy after this time, the others take a checkpoint, so that little is
%% left to save when the wait ends.
-define(QUICK_MS, 250).
%% That many at a time. A sandbox that takes longer makes way for the next sandbox.
-define(EARLY_COUNT, 32).
-define(EARLY_MS, 500).
-define(ASK_MS, 1000).
%% While servers wait for their work, this many of those that have finished leave at a time.
-define(FINISHED_MAX, 128).
-define(LOOK_MS, 50).

%% @doc Sends the agent `{drain, Pid, stop_accepting}', which the agent answers with
%% `{accepts_none, Entries}'. The process exits normally when all these sandboxes have stopped, or
%% have missed their deadlines.
-spec start_link([quorate_sandbox_table:entry()], quorate_pacer:limits()) -> pid().
start_link(Entries, Limits) ->
    spawn_link(?MODULE, run, [self(), Entries, Limits]).

-spec run(pid(), [quorate_sandbox_table:entry()], quorate_pacer:limits()) -> ok.
run(Agent, Entries, Limits) ->
    {_, JobsUntil} = Deadlines = deadlines(Entries, Limits),
    _ = quorate_leaving:is_announced() andalso quorate_task_table:put_wait(stop, JobsUntil, self()),
    %% Sandboxes that are held have saved everything, and must not run again.
    IsHeld = quorate_hold:await(),
    _ = IsHeld orelse await_current_work(Entries, quorate_pacer:patience(0, Limits) + ?QUICK_MS,
                                         quorate_pacer:patience(33, Limits)),
    Working = case IsHeld of
                  true -> [];
                  false -> watch_trees(Deadlines)
              end,
    Marks = maps:from_list([{Id, Mark} || not IsHeld, Id <- quorate_task_table:ids(),
                                          Mark <- quorate_task_table:mark([Id])]),
    Rest = case {awaited_first(Marks, Working, Entries), not IsHeld andalso locks_first(Entries)} of
               {[], false} ->
                   Limits;
               {Awaited, AwaitsLocks} ->
                   Wait = fun() ->
                       _ = quorate_task_wait:await(Awaited, Deadlines),
                       AwaitsLocks andalso quorate_lock_sup:await_functions(JobsUntil)
                   end,
                   ok = with_checkpoints(Wait, Entries),
                   quorate_pacer:rest(Limits)
           end,
    Agent ! {drain, self(), stop_accepting},
    Current = receive {accepts_none, All} -> All end,
    {Last, First} = busy(Current, Marks, deadlines([], Limits)),
    Saved = hand_over(First, length(Last), Agent, IsHeld, Rest),
    {Left, Leaving} = await_work(Last, [], Marks, deadlines(Saved ++ Last, Limits), Limits),
    SavedLast = hand_over(Left, 0, Agent, IsHeld, quorate_pacer:rest(Limits)),
    _ = quorate_pacer:each(stop(leave), Saved ++ SavedLast, quorate_pacer:rest(Limits)),
    _ = quorate_pacer:each(fun(_, _) -> ok end, Leaving, quorate_pacer:rest(Limits)),
    ok.

%% Internals

%% A merge or a backup of the cluster waits for all nodes, so there jobs get no more than tasks.
deadlines(Waiting, Limits) ->
    NeedMs = quorate_pacer:need_ms(Waiting),
    TasksUntil = quorate_pacer:tasks_until(NeedMs, Limits),
    case quorate_leaving:is_announced() of
        true -> {TasksUntil, quorate_pacer:jobs_until(NeedMs, Limits)};
        false -> {TasksUntil, TasksUntil}
    end.

%% Returns the ids of the trees with work. If there is no time to wait, none is asked.
watch_trees({TasksUntil, JobsUntil}) ->
    Until = max(TasksUntil, min(JobsUntil, quorate_deadline:in(?ASK_MS))),
    Found = quorate_tree_tasks:find(quorate_tree_tasks:trees(), Until),
    lists:foreach(fun quorate_tree_tasks:watch/1, Found),
    [Id || {{Id, _}, _} <- Found].

awaited_first(Marks, [], Entries) ->
    [Mark || map_size(Marks) > 0, waits_first(Entries), Mark <- maps:values(Marks)];
awaited_first(Marks, Trees, _) ->
    [Mark || is_last_worker(), Mark <- maps:values(maps:with(Trees, Marks))].

locks_first(Entries) ->
    quorate_leaving:is_announced() andalso quorate_lock_sup:has_functions()
        andalso waits_first(Entries).

waits_first(Entries) ->
    not lists:any(fun(#{id := Id}) -> quorate_node_table:is_unsaved(Id) end, Entries)
        andalso (not quorate_leaving:is_announced() orelse is_last_worker()).

busy(Entries, Marks, Deadlines) ->
    lists:partition(fun(#{id := Id}) ->
                            is_map_key(Id, Marks)
                                andalso quorate_task_table:is_busy(map_get(Id, Marks), Deadlines)
                    end, Entries).

%% A server leaves when its own work has finished, since its next jobs wait for that. A handover
%% that hangs must not delay the others, so none is awaited here. Returns the servers that have yet
%% to be handed over, and those whose handover has begun.
await_work(Entries, Begun, Marks, Deadlines, Limits) ->
    Leaving = [Entry || #{sandbox := Sandbox} = Entry <- Begun, is_process_alive(Sandbox)],
    case busy(Entries, Marks, Deadlines) of
        {[], Finished} ->
            {Finished, Leaving};
        {Busy, Finished} ->
            Room = ?FINISHED_MAX - length(Leaving),
            {Now, Later} = lists:split(min(Room, length(Finished)), Finished),
            Until = quorate_pacer:patience(100, quorate_pacer:rest(Limits)),
            _ = [quorate_sandbox:hand_over(Sandbox, leave, Until) || #{sandbox := Sandbox} <- Now],
            receive after ?LOOK_MS -> ok end,
            await_work(Later ++ Busy, Now ++ Leaving, Marks, Deadlines, Limits)
    end.

%% Returns the sandboxes that have only been saved. To suspend a tree takes a snapshot, so with too
%% many trees step 3 would use up the time before the first write.
hand_over(Entries, Later, Agent, IsHeld, Limits) ->
    Children = children(Entries),
    Trees = [Entry || #{id := Id} = Entry <- Entries, quorate_node_table:is_tree(Id)],
    IsQuiesced = length(Children) > 1 andalso not IsHeld andalso is_last_worker()
        andalso quorate_pacer:covers(Trees, Limits)
        andalso quorate_handover:quiesce(Children, quorate_pacer:patience(75, Limits)) =:= ok,
    if
        IsQuiesced ->
            _ = quorate_pacer:each(stop(quiesced), save_first(Agent, Entries, Limits), Limits),
            [];
        IsHeld ->
            _ = quorate_pacer:each(stop(leave), Entries, Limits),
            [];
        true ->
            Save = fun(Entry, Until) -> only_save(Entry, Agent, Until) end,
            quorate_pacer:each_or_save({stop(leave), Save}, Entries, Later, Limits)
    end.

stop(Purpose) -> fun(Sandbox, Until) -> quorate_sandbox:hand_over(Sandbox, Purpose, Until) end.

%% Callers wait for the next owner. A sandbox that has nothing to save keeps answering.
only_save(#{id := Id, leader := Leader, sandbox := Sandbox}, Agent, Until) ->
    ok = case quorate_node_table:is_unsaved(Id) of
             true -> quorate_node_table:delete_child(Id, Leader);
             false -> ok
         end,
    quorate_sandbox:hold(Sandbox, Agent, leave, Until).

%% Returns the saved sandboxes last.
save_first(Agent, Entries, Limits) ->
    {Unsaved, Others} =
        lists:partition(fun(#{id := Id, mode := Mode, stopping := IsStopping}) ->
                                Mode =:= strong andalso not IsStopping
                                    andalso quorate_node_table:is_unsaved(Id)
                        end, Entries),
    Hold = fun(Sandbox, Until) -> quorate_sandbox:hold(Sandbox, Agent, quiesced, Until) end,
    _ = quorate_pacer:each(Hold, Unsaved, Limits),
    Others ++ Unsaved.

children(Entries) ->
    [Child || #{child := Child, stopping := false} <- Entries, is_pid(Child)].

await_current_work(Entries, Quick, Until) ->
    case quorate_handover:await_current_work(children(Entries), min(Quick, Until)) of
        ok ->
            ok;
        timeout ->
            Wait = fun() -> quorate_handover:await_current_work(children(Entries), Until) end,
            with_checkpoints(Wait, Entries)
    end.

with_checkpoints(Wait, Entries) ->
    Early = [spawn(fun() -> lists:foreach(fun checkpoint/1, Share) end)
             || Share <- shares([Sandbox || #{id := Id, sandbox := Sandbox} <- Entries,
                                            quorate_node_table:is_unsaved(Id)])],
    _ = Wait(),
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, Early).

shares(Sandboxes) ->
    maps:values(maps:groups_from_list(fun(Pid) -> erlang:phash2(Pid, ?EARLY_COUNT) end, Sandboxes)).

checkpoint(Sandbox) ->
    quorate_sandbox:checkpoint(Sandbox, ?EARLY_MS).

is_last_worker() ->
    case quorate_client:repeatable(quorate, workers, [], ?ASK_MS) of
        Workers when is_list(Workers) -> not lists:any(fun accepts/1, Workers);
        _ -> false
    end.

accepts(#{name := Name, up := Up} = Worker) ->
    Name =/= node() andalso Up andalso maps:get(serves, Worker, all) =:= all
        andalso maps:get(standing, Worker, open) =:= open.
