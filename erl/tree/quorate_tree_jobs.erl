%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides what a tree's wrapper does next. Whatever may wait for the user's code or for the
%% cluster runs in a process of its own: an update of the records, a snapshot, or a write.
%%
%% No snapshot begins while a saved call runs, or while a write is under way. So a checkpoint never
%% gets an older state than a write that began before it (quorate_writer).
-module(quorate_tree_jobs).

-export([advance/1, finished/3, update_soon/1, suspend/2, resume/1, report/1]).

-include("quorate_tree.hrl").
-include("quorate_tree_wrapper.hrl").

-import(quorate_tree_root, [reply/3]).

%% Children that start and finish need nothing at once, and often come in numbers.
-define(UPDATE_MS, 50).
%% An update waits this long for a busy process, and longer with each attempt.
-define(PATIENCE_MS, 100).
-define(PATIENCE_MAX_MS, 5000).
%% How long a handover waits for a plain call. It is less than the time of a move.
-define(DRAIN_MS, 5000).
-define(FINAL_MS, 10000).
-define(LOOK_MS, 100).
%% Enough for the snapshot of a small tree without a garbage collection.
-define(HEAP_WORDS, 4185).

%% @doc Runs after each message.
-spec advance(#wrapper{}) -> #wrapper{}.
advance(#wrapper{mode = running, waiting = [], done = [], update_at = never, active = Active} =
            Wrapper) when map_size(Active) =:= 0 ->
    Wrapper#wrapper{wake_at = never};
advance(#wrapper{wake_at = At} = Wrapper) ->
    Now = quorate_deadline:now_ms(),
    case Now >= At of
        true -> start(Now, quorate_tree_calls:deliver(quorate_tree_calls:expire(Wrapper)));
        false -> start(Now, Wrapper)
    end.

%% @doc Takes the exit reason of a job or a write.
-spec finished(reference(), term(), #wrapper{}) -> #wrapper{}.
finished(Ref, {done, Outcome}, #wrapper{write = {Ref, _}} = Wrapper) ->
    quorate_tree_calls:deliver(quorate_tree_root:written(Outcome, Wrapper));
finished(Ref, Crash, #wrapper{write = {Ref, _}} = Wrapper) ->
    finished(Ref, {done, {error, Crash}}, Wrapper);
finished(Ref, {done, {Outcome, Tree}}, #wrapper{job = {Kind, _, Ref, Began}} = Before) ->
    Wrapper = report(Before#wrapper{job = none, tree = Tree, index = none}),
    case quorate_tree_calls:deliver(result(Kind, Outcome, Began, Wrapper)) of
        %% Ever new updates must not keep a snapshot waiting.
        #wrapper{running = 0, write = none, update_at = At} = Next
          when Kind =:= update, Outcome =:= ok, At =/= never ->
            quorate_tree_calls:update_now(at_rest(quorate_deadline:now_ms(), Next));
        Next ->
            Next
    end;
finished(Ref, roll_back, #wrapper{job = {_, _, Ref, _}} = Wrapper) ->
    quorate_tree_root:roll_back(Wrapper);
finished(Ref, Crash, #wrapper{job = {_, _, Ref, _}} = Wrapper) ->
    quorate_tree_root:fail(Crash, Wrapper).

-spec update_soon(#wrapper{}) -> #wrapper{}.
update_soon(#wrapper{update_at = At} = Wrapper) ->
    Wrapper#wrapper{update_at = min(At, quorate_deadline:in(?UPDATE_MS))}.

-spec suspend(gen_server:from(), #wrapper{}) -> #wrapper{}.
suspend(From, #wrapper{mode = running} = Wrapper) ->
    Wrapper#wrapper{mode = {draining, [From]}};
suspend(From, #wrapper{mode = {draining, Others}} = Wrapper) ->
    Wrapper#wrapper{mode = {draining, [From | Others]}};
suspend(From, Wrapper) ->
    ok = quorate_remote:reply(From, ok),
    Wrapper.

-spec resume(#wrapper{}) -> #wrapper{}.
resume(#wrapper{mode = {suspended, Freeze}} = Wrapper) ->
    ok = quorate_freeze:thaw(Freeze),
    Wrapper#wrapper{mode = running};
resume(Wrapper) ->
    (acknowledge(Wrapper))#wrapper{mode = running, resumed = quorate_tree_hook:now()}.

%% @doc Tells the worker what can't be carried, and what is set aside, if that has changed.
-spec report(#wrapper{}) -> #wrapper{}.
report(#wrapper{tree = Tree, reported = Before, host = Host} = Wrapper) ->
    case quorate_tree_report:summary(Tree) of
        Before -> Wrapper;
        Summary -> ok = quorate_tree_host:tell(Summary, Host), Wrapper#wrapper{reported = Summary}
    end.

%% Internals: the next job

start(_, #wrapper{job = {_, _, _, _}} = Wrapper) ->
    Wrapper;
start(Now, #wrapper{mode = {suspended, Freeze}} = Wrapper) ->
    while_suspended(Now, Freeze, Wrapper);
start(Now, #wrapper{update_at = At, attempts = Attempts} = Wrapper) when At =< Now ->
    Ms = min(?PATIENCE_MS bsl min(Attempts, 10), ?PATIENCE_MAX_MS),
    run(update, fun(Tree) -> update(Tree, Attempts, Ms) end, Wrapper#wrapper{update_at = never});
start(Now, #wrapper{running = 0, write = none, update_at = At} = Wrapper) ->
    at_rest(Now, quorate_tree_calls:wake(At, Wrapper));
start(_, #wrapper{update_at = At} = Wrapper) ->
    quorate_tree_calls:wake(At, Wrapper).

at_rest(_, #wrapper{mode = running, waiting = [], done = []} = Wrapper) ->
    Wrapper;
at_rest(Now, #wrapper{done = Done, waiting = Waiting, mode = Mode} = Wrapper) ->
    Of = fun(Kind) -> [Call || Call <- Waiting, kind(Call) =:= Kind] end,
    case {[Call || {Call, _} <- Done] ++ Of(checkpoint), Of(reset), Of(discard), Of(info)} of
        {_, [Call | _], _, _} when Done =:= [] -> run(reset, before_reset(Call), Wrapper);
        {_, _, [Call | _], _} -> at_rest(Now, discard(Call, without([Call], Wrapper)));
        {[_ | _] = Calls, _, _, _} ->
            run(save, snapshot(fun quorate_tree_save:save/1, Calls), Wrapper);
        {_, _, _, [_ | _] = Calls} ->
            run(info, snapshot(fun quorate_tree_save:inspect/1, Calls), Wrapper);
        _ when Mode =/= running, Waiting =:= [] -> drain(Now, Wrapper);
        _ -> Wrapper
    end.

kind(#call{request = Request}) when is_atom(Request) -> Request;
kind(#call{request = Request}) -> element(1, Request).

without(Calls, #wrapper{waiting = Waiting} = Wrapper) ->
    Wrapper#wrapper{waiting = Waiting -- Calls}.

%% A job only serves the requests that came before it.
served(Kind, Began, #wrapper{waiting = Waiting}) ->
    [Call || #call{arrived = At} = Call <- Waiting, At < Began, kind(Call) =:= Kind].

drain(Now, #wrapper{active = Before} = Wrapper) ->
    Active = maps:map(fun(_, #call{awaited = At} = Call) ->
                              Call#call{awaited = min(At, Now + ?DRAIN_MS)}
                      end, Before),
    case [At || #call{awaited = At} <- maps:values(Active), At > Now] of
        [] -> run(final, final(Now + ?FINAL_MS), Wrapper#wrapper{active = Active});
        Times -> quorate_tree_calls:wake(lists:max(Times), Wrapper#wrapper{active = Active})
    end.

%% A stopping node suspends all of its sandboxes before it saves any. Another of them may need an
%% answer from this tree to get there.
while_suspended(Now, Freeze, Before) ->
    Calls = served(checkpoint, quorate_tree_hook:now(), Before),
    _ = [reply(Call, checkpoint(Before), Before) || Call <- Calls],
    #wrapper{look_at = At} = Wrapper = without(Calls, Before),
    if
        Calls =/= []; At =:= never ->
            Wrapper#wrapper{look_at = never};
        Now < At ->
            quorate_tree_calls:wake(At, Wrapper);
        true ->
            Mail = quorate_freeze:mail(fun erlang:is_tuple/1, Freeze),
            case lists:any(fun({_, AreCalls}) -> lists:member(true, AreCalls) end, Mail) of
                true -> drain(Now, (resume(Wrapper))#wrapper{mode = {draining, []}});
                false -> while_suspended(Now, Freeze, Wrapper#wrapper{look_at = Now + ?LOOK_MS})
            end
    end.

discard(#call{request = {discard, Child}} = Call, #wrapper{tree = Before} = Wrapper) ->
    case quorate_tree_value:discard(Child, Before) of
        {ok, Tree} -> quorate_tree_calls:done(Call, {ok, ok}, Wrapper#wrapper{tree = Tree});
        Error -> ok = reply(Call, Error, Wrapper), quorate_tree_calls:deliver(Wrapper)
    end.

run(Kind, Fun, #wrapper{tree = Before, options = Options, done = Done} = Wrapper) ->
    Tree = quorate_tree_walk:with_options(Options, Before#tree{is_idle = Done =:= []}),
    Began = quorate_tree_hook:now(),
    {Pid, Ref} = spawn_for(fun() -> Fun(Tree) end, [{min_heap_size, ?HEAP_WORDS}]),
    Wrapper#wrapper{job = {Kind, Pid, Ref, Began}}.

spawn_for(Fun, Options) ->
    {_, _} =
        spawn_opt(erlang, apply, [fun exit_with/1, [Fun]], [{monitor, [{tag, ?TAG}]} | Options]).

%% Internals: in a job

-spec exit_with(fun(() -> term())) -> no_return().
exit_with(Fun) ->
    exit(try {done, Fun()}
         catch throw:Reason -> Reason
         end).

update(Before, Attempts, Ms) ->
    receive after min(Attempts, ?UPDATE_MS) -> ok end,
    Tree = quorate_tree_walk:update(Before, running, quorate_deadline:in(Ms)),
    {case Tree of #tree{is_complete = true} -> ok; _ -> again end,
     quorate_tree_restore:restore(Tree)}.

snapshot(Finish, Calls) ->
    Until = lists:max([At || #call{until = At} <- Calls]),
    fun(Tree) -> conclude(quorate_tree_snapshot:take(Tree, Until), Finish) end.

final(Until) ->
    fun(Tree) ->
            conclude(quorate_tree_snapshot:take_frozen(Tree, Until), fun quorate_tree_save:save/1)
    end.

before_reset(#call{request = {reset, _, Child}}) ->
    fun(Tree) -> conclude(quorate_tree_reset:snapshot(Child, Tree), fun(Saved) -> Saved end) end.

%% The wrapper must never get the record of a process that has yet to be restored.
conclude({Failure, Tree}, _) when Failure =:= again; Failure =:= timeout ->
    {Failure, quorate_tree_restore:restore(Tree)};
conclude({Success, Tree}, Finish) ->
    {Success, Finish(Tree)}.

%% Internals: results

result(update, ok, Began, Wrapper) ->
    Wrapper#wrapper{updated = Began, attempts = 0};
result(reset, Outcome, Began, Before) ->
    Wrapper = case Outcome of {ok, _} -> taken(Before); _ -> Before end,
    reset(served(reset, Began, Wrapper), Outcome, Wrapper);
result(_, again, _, #wrapper{attempts = Attempts} = Wrapper) ->
    quorate_tree_calls:update_now(Wrapper#wrapper{attempts = Attempts + 1});
result(_, timeout, _, Wrapper) ->
    Wrapper;
result(info, ok, Began, Wrapper) ->
    describe(Began, Wrapper);
result(save, ok, Began, #wrapper{done = Done, unsaved_since = Since, tree = Tree} = Before) ->
    Checkpoints = served(checkpoint, Began, Before),
    Wrapper = describe(Began, without(Checkpoints, taken(Before#wrapper{done = []}))),
    Saved = case quorate_tree_report:problems(quorate_tree_save:changed_since(Since, Tree)) of
                [] -> Done;
                Problems -> [{Call, {error, {not_carried, Problems}}} || {Call, _} <- Done]
            end,
    write(lists:reverse(Saved), [{Call, checkpoint(Wrapper)} || Call <- Checkpoints], Wrapper);
%% After a resumption, calls may have been delivered to the frozen tree.
result(final, {ok, Freeze}, Began, #wrapper{resumed = Resumed} = Wrapper) when Resumed > Began ->
    ok = quorate_freeze:thaw(Freeze),
    taken(Wrapper);
result(final, {ok, Freeze}, _, Wrapper) ->
    (acknowledge(taken(Wrapper)))#wrapper{mode = {suspended, Freeze},
                                          look_at = quorate_deadline:in(?LOOK_MS)}.

taken(#wrapper{tree = Tree, running = 0} = Wrapper) ->
    Wrapper#wrapper{saved = quorate_tree_value:store(Tree), unsaved_since = none}.

acknowledge(#wrapper{mode = {draining, Callers}} = Wrapper) ->
    _ = [quorate_remote:reply(From, ok) || From <- Callers],
    Wrapper;
acknowledge(Wrapper) ->
    Wrapper.

describe(Began, #wrapper{tree = Tree, rollbacks = Rollbacks, host = Host} = Wrapper) ->
    Calls = served(info, Began, Wrapper),
    _ = [reply(Call, {ok, quorate_tree_report:info(Tree, Rollbacks, Host)}, Wrapper)
         || Call <- Calls],
    without(Calls, Wrapper).

%% With the processes whose reductions show every change, if there are such (quorate_idleness).
checkpoint(#wrapper{saved = Value, tree = Tree}) ->
    Procs = quorate_tree_walk:procs(Tree),
    case lists:any(fun quorate_tree_poll:is_needed/1, Procs) of
        true -> {ok, {Value, unknown}};
        false -> {ok, {Value, [Pid || #proc{pid = Pid, reading = #{}} <- Procs]}}
    end.

write([], Checkpoints, Wrapper) ->
    _ = [reply(Call, Result, Wrapper) || {Call, Result} <- Checkpoints],
    Wrapper;
write(Calls, Checkpoints, #wrapper{saved = Value, host = Host} = Wrapper) ->
    Ms = lists:max([Each || {#call{ms = Each}, _} <- Calls]),
    {_, Ref} = spawn_for(fun() -> quorate_tree_host:write(Value, Ms, Host) end, []),
    Wrapper#wrapper{write = {Ref, Calls ++ Checkpoints}}.

reset([#call{request = {reset, Token, Child}} = Call | Others], Outcome, Before) ->
    #wrapper{saved = Saved} = Wrapper = without([Call], Before),
    case quorate_tree_value:reset(Token, Child, Saved) of
        {ok, Saved} ->
            reset([], Outcome, quorate_tree_calls:done(Call, {ok, ok}, Wrapper));
        {ok, Value} ->
            Restarted = case Outcome of
                            {ok, _} -> quorate_tree_root:restart(Wrapper#wrapper{saved = Value});
                            _ -> quorate_tree_root:roll_back(Wrapper#wrapper{saved = Value})
                        end,
            quorate_tree_calls:done(Call, {ok, ok}, Restarted);
        Error ->
            ok = reply(Call, Error, Wrapper),
            reset(Others, Outcome, Wrapper)
    end;
reset([], {ok, Freeze}, Wrapper) ->
    ok = quorate_freeze:thaw(Freeze),
    Wrapper;
reset([], _, Wrapper) ->
    Wrapper.
