%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers calls and runs functions in a tree. A part of quorate_tree_wrapper.
%%
%% A call goes only to a process whose state has been restored. Saved calls run in groups: others
%% can join until one has ended, and all share the snapshot that follows the last.
-module(quorate_tree_calls).

-export([add/5, deliver/1, ended/3, await_down/2, expire/1, done/3]).
-export([restarted/1, update_now/1, wake/2]).

-include("quorate_tree.hrl").
-include("quorate_tree_wrapper.hrl").

-import(quorate_tree_root, [reply/3]).

%% A saved call that outlasts its caller's timeout may still end, which saves a rollback.
-define(GRACE_MS, 5000).

-spec add(gen_server:from(), term(), boolean(), pos_integer(), #wrapper{}) -> #wrapper{}.
add(From, Request, IsSaved, Ms, Wrapper) ->
    Until = quorate_deadline:in(Ms),
    try_call(#call{from = From, request = Request, is_saved = IsSaved, ms = Ms, until = Until,
                   arrived = quorate_tree_hook:now()}, wake(Until, Wrapper)).

%% @doc Delivers those waiting calls that can begin now. A checkpoint keeps later saved calls
%% waiting, or it might never find a moment without one.
-spec deliver(#wrapper{}) -> #wrapper{}.
deliver(#wrapper{waiting = Waiting} = Wrapper) ->
    lists:foldr(fun try_call/2, Wrapper#wrapper{waiting = []}, Waiting).

-spec ended(reference(), {ok, term()} | {error, term()}, #wrapper{}) -> #wrapper{}.
ended(Ref, Result, #wrapper{active = Active, running = Running, host = Host} = Before) ->
    true = erlang:demonitor(Ref, [flush]),
    {#call{is_saved = IsSaved} = Call, Rest} = maps:take(Ref, Active),
    Wrapper = Before#wrapper{active = Rest},
    case Result of
        {ok, _} when IsSaved ->
            done(Call, Result, Wrapper#wrapper{running = Running - 1});
        {error, Reason} when IsSaved ->
            ok = reply(Call, Result, Wrapper),
            ok = quorate_tree_host:tell(failure(Call, Reason), Host),
            quorate_tree_root:roll_back(Wrapper);
        _ ->
            ok = reply(Call, Result, Wrapper),
            Wrapper
    end.

%% @doc Adds a result to those that wait for the next write.
-spec done(#call{}, {ok, term()}, #wrapper{}) -> #wrapper{}.
done(Call, Result, #wrapper{done = Done} = Wrapper) ->
    Wrapper#wrapper{done = [{Call, Result} | Done]}.

%% @doc Lets the callers of a crashed child get its exit reason, before a rollback fails them.
-spec await_down(pid(), #wrapper{}) -> #wrapper{}.
await_down(Pid, #wrapper{active = Active} = Wrapper) ->
    case [Ref || {Ref, #call{process = Called}} <- maps:to_list(Active), Called =:= Pid] of
        [Ref | _] ->
            receive
                {[_ | Ref], Reply} -> await_down(Pid, ended(Ref, {ok, Reply}, Wrapper));
                {'DOWN', Ref, _, _, Why} ->
                    await_down(Pid, ended(Ref, {error, {ended, Why}}, Wrapper))
            end;
        [] ->
            Wrapper
    end.

%% @doc Ends what has passed its deadline, and plans the next look.
-spec expire(#wrapper{}) -> #wrapper{}.
expire(#wrapper{waiting = Waiting, active = Active, done = Done} = Before) ->
    Now = quorate_deadline:now_ms(),
    {Late, Rest} = lists:partition(fun(#call{until = Until}) -> Until =< Now end, Waiting),
    _ = [reply(Call, too_late(Call, Before), Before) || Call <- Late],
    Kept = [Each || {#call{until = Until}, _} = Each <- Done, Until > Now],
    Times = [Until || #call{until = Until} <- Rest ++ maps:values(Active), Until > Now]
        ++ [Until || {#call{until = Until}, _} <- Kept],
    lists:foldl(fun time_out/2,
                Before#wrapper{waiting = Rest, done = Kept, wake_at = lists:min([never | Times])},
                [Ref || {Ref, #call{until = Until}} <- maps:to_list(Active), Until =< Now]).

%% @doc Makes the waiting calls wait for an update that has seen this restart.
-spec restarted(#wrapper{}) -> #wrapper{}.
restarted(#wrapper{waiting = Waiting} = Wrapper) ->
    Now = quorate_tree_hook:now(),
    Delay = fun(#call{request = Request} = Call) when element(1, Request) =:= call;
                                                      element(1, Request) =:= run ->
                    Call#call{arrived = Now};
               (Other) ->
                    Other
            end,
    update_now(Wrapper#wrapper{waiting = lists:map(Delay, Waiting)}).

%% @doc Has the tree's records updated next, even if a snapshot is waiting for a slow child.
-spec update_now(#wrapper{}) -> #wrapper{}.
update_now(#wrapper{job = Job} = Wrapper) ->
    _ = case Job of
            {_, Pid, _, _} -> Pid ! interrupt;
            none -> ok
        end,
    Wrapper#wrapper{update_at = quorate_deadline:now_ms()}.

-spec wake(quorate_deadline:deadline() | never, #wrapper{}) -> #wrapper{}.
wake(At, #wrapper{wake_at = Before} = Wrapper) when At < Before -> Wrapper#wrapper{wake_at = At};
wake(_, Wrapper) -> Wrapper.

%% Internals

failure(#call{request = {call, _, _}}, {ended, _}) -> crashed;
failure(_, _) -> call_failed.

too_late(#call{request = info}, #wrapper{tree = Tree, rollbacks = Rollbacks, host = Host}) ->
    {ok, quorate_tree_report:info(Tree, Rollbacks, Host)};
too_late(_, _) ->
    {error, timeout}.

time_out(Ref, #wrapper{active = Active} = Wrapper) ->
    case Active of
        #{Ref := #call{request = {run, _}, process = Runner}} ->
            true = exit(Runner, kill),
            ended(Ref, {error, timeout}, Wrapper);
        #{Ref := _} ->
            ended(Ref, {error, timeout}, Wrapper);
        #{} ->
            Wrapper % a rollback has ended it
    end.

wait(Call, #wrapper{waiting = Waiting} = Wrapper) -> Wrapper#wrapper{waiting = [Call | Waiting]}.

try_call(#call{request = {root, Request}} = Call, #wrapper{tree = #tree{root = Root}} = Wrapper) ->
    send(address(Root), Request, Call, Wrapper);
try_call(#call{request = {call, _, _}, is_saved = false} = Call, Wrapper) ->
    begin_call(Call, Wrapper);
try_call(#call{request = Request, is_saved = IsSaved} = Call, Wrapper)
  when element(1, Request) =:= call; element(1, Request) =:= run ->
    case not IsSaved orelse may_join(Wrapper) of
        true ->
            case is_whole(Call, Wrapper) of
                true -> begin_call(Call#call{began = quorate_tree_hook:now()}, Wrapper);
                false -> wait(Call, update_now(Wrapper))
            end;
        false ->
            wait(Call, Wrapper)
    end;
try_call(Call, Wrapper) ->
    wait(Call, Wrapper). % for quorate_tree_jobs

may_join(#wrapper{job = Job, write = none, done = [], waiting = Waiting})
  when Job =:= none; element(1, Job) =:= update ->
    lists:all(fun(#call{request = Request}) -> not needs_rest(Request) end, Waiting);
may_join(_) ->
    false.

needs_rest(checkpoint) -> true;
needs_rest({reset, _, _}) -> true;
needs_rest({discard, _}) -> true;
needs_rest(_) -> false.

%% A function may call any process by its name, so none may be waiting for its state.
is_whole(#call{arrived = Arrived}, #wrapper{tree = Tree, updated = Updated}) ->
    lists:all(fun(#proc{kind = Kind}) when Kind =:= task; Kind =:= plain -> true;
                 %% Dynamic children may end faster than updates can follow.
                 (#proc{has_id = false}) when Updated > Arrived -> true;
                 (#proc{pid = Pid}) -> is_process_alive(Pid)
              end, quorate_tree_walk:procs(Tree)).

begin_call(#call{request = {run, Work}, ms = Ms} = Call, Wrapper) ->
    Self = self(),
    {Pid, Ref} =
        spawn_monitor(fun() -> receive Own -> Self ! {?TAG, {ran, Own, run(Work)}} end end),
    Pid ! Ref,
    %% Time that it has waited must not cause a rollback.
    activate(Ref, Call#call{process = Pid, until = quorate_deadline:in(Ms)}, Wrapper);
begin_call(Call, #wrapper{index = none, tree = Tree} = Wrapper) ->
    begin_call(Call, Wrapper#wrapper{index = index(Tree)});
begin_call(#call{request = {call, Child, Request}} = Call, #wrapper{index = Index} = Wrapper) ->
    case maps:get(Child, Index, []) of
        [{Pid, _} = Address] ->
            case is_process_alive(Pid) of
                true -> send(Address, Request, Call, Wrapper);
                false -> wait(Call, update_now(Wrapper))
            end;
        _ when Wrapper#wrapper.updated < Call#call.arrived ->
            wait(Call, update_now(Wrapper));
        [] ->
            ok = reply(Call, {error, no_child}, Wrapper),
            Wrapper;
        _ ->
            ok = reply(Call, {error, ambiguous}, Wrapper),
            Wrapper
    end.

run({Module, Function, Args}) ->
    try {ok, apply(Module, Function, Args)}
    catch Class:Reason -> {error, {exception, Class, Reason}}
    end.

index(Tree) ->
    Names = [{Name, address(Proc)}
             || {Path, #proc{pid = Pid} = Proc} <- quorate_tree_walk:list(Tree),
                node(Pid) =:= node(), Name <- quorate_tree_walk:names(Path, Proc)],
    maps:groups_from_list(fun({Name, _}) -> Name end, fun({_, Address}) -> Address end, Names).

address(#proc{pid = Pid, first = #{behaviour := other}}) -> {Pid, false};
address(#proc{pid = Pid, kind = Kind}) -> {Pid, Kind =/= plain}.

%% The child sees the real caller, unless it would send its reply there.
send({Pid, KnowsAliases}, Request, #call{from = {Caller, _}, until = Until} = Call, Wrapper) ->
    Ref = quorate_tree_otp:send_call(Pid, case KnowsAliases of true -> Caller; false -> self() end,
                                     Request),
    activate(Ref, case Call of
                      #call{is_saved = true} -> Call#call{process = Pid, until = Until + ?GRACE_MS};
                      _ -> Call#call{process = Pid}
                  end, Wrapper).

activate(Ref, #call{is_saved = true} = Call, #wrapper{active = Active} = Wrapper) ->
    Wrapper#wrapper{active = Active#{Ref => Call}, running = Wrapper#wrapper.running + 1,
                    unsaved_since = min(Call#call.began, Wrapper#wrapper.unsaved_since)};
activate(Ref, Call, #wrapper{active = Active} = Wrapper) ->
    Wrapper#wrapper{active = Active#{Ref => Call}}.
