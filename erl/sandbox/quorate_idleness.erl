%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices that nobody uses a sandbox. Then it suspends the sandbox's timers, and after
%% `sleep_after' it asks the cluster to put the sandbox to sleep.
%%
%% A process that handles a message, or a timer of its own, uses reductions; one that waits uses
%% none. So a sandbox is idle while the reductions of its processes stay the same: its child, and
%% whatever is linked with it and belongs to the sandbox. Others that look at processes, such
%% as {@link quorate_heaviest}, take a few, and so do checkpoints, which are left out:
%%
%% ```
%%   look ... look  checkpoint  look ... look ... asleep
%%       used?                     used?     used?
%% '''
%%
%% Looking at a busy sandbox costs some microseconds every 20 s. A helper does it, since a
%% process in native code may not answer.
%%
%% An idle sandbox is parked: {@link quorate_idle_monitor} takes over its looks. It takes over its
%% periodic checkpoints too, if the saved state is known to be the current state. Reading the state
%% uses reductions, among which a message could hide. So the state is read again until a read
%% costs no more than the two or more reads before it.
%%
%% A server publishes when it has last run ({@link quorate_server_use}). So it needs one timer and
%% no looks, unless it turns out to be linked with other processes of its sandbox.
-module(quorate_idleness).

-export([watch/5, handle/2, start_save/3, saved/2, unpark/1, is_saved/1]).
-export([look/1, save/3]).

-export_type([watch/0, check/0]).

-define(LOOK_MAX_MS, 20000).
%% Within that time {@link quorate_heaviest} takes up to 5 reductions of a process, and a look
%% one. The cheapest message takes 9.
-define(NOISE, 8).
%% A garbage collection makes a read cost more.
-define(READS_MAX, 5).
-define(PARKED_MAX_MS, 3600000).
%% The most that the sleep of a server is late, so that it coincides with that of others.
-define(ROUND_MAX_MS, 100).

-record(watch,
        {id :: quorate:id(),
         'after' :: pos_integer() | infinity, % ms
         child :: pid(),
         use :: quorate_server_use:use() | none,
         sandbox :: pid(),                 % its own process
         since :: integer(),               % when it was last seen in use
         seen = #{} :: seen(),             % in the last look
         saves = false :: boolean(),       % a checkpoint is being taken
         parked :: {looks | checkpoints, quorate_idle_monitor:key()} | undefined,
         looker :: {pid(), reference()} | undefined,
         timer :: reference() | undefined}).

-type watch() :: #watch{} | none.
-type seen() :: #{pid() => {Reductions :: non_neg_integer(), Messages :: non_neg_integer()}}.
-type check() :: {Interval :: pos_integer(),
                  fun((Outcome :: term()) -> {ok, [pid()], quorate_idle_monitor:writes()} | false)}
               | none.
%% Reads the state again after a checkpoint. If it is the saved state, returns the processes that
%% have it. `none': the state may change while no process of the sandbox runs.

%% @doc Watches the child of a sandbox in place of an earlier one. Called by the process of the
%% sandbox, which gets the messages for {@link handle/2}.
-spec watch(quorate:id(), pos_integer() | infinity, pid() | undefined,
            quorate_server_use:use() | none, watch()) -> watch().
watch(Id, After, Child, Use, Before) when is_pid(Child) ->
    none = stop(Before),
    start_timer(#watch{id = Id, 'after' = After, child = Child, use = Use, sandbox = self(),
                       since = quorate_deadline:now_ms()});
watch(_, _, _, _, Before) ->
    stop(Before).

%% @doc Handles a message to the process of the sandbox, if it is one of these.
-spec handle(term(), watch()) -> watch().
handle({timeout, Timer, look}, #watch{timer = Timer, saves = true} = Watch) ->
    start_timer(Watch#watch{timer = undefined});
handle({timeout, Timer, look}, #watch{timer = Timer, use = Use} = Watch) when Use =/= none ->
    Since = max(Watch#watch.since, quorate_server_use:ran_at(Use)),
    start_timer(end_if_due(Watch#watch{timer = undefined, since = Since}));
handle({?MODULE, linked, Child}, #watch{child = Child} = Watch) ->
    restart_timer(Watch#watch{use = none});
handle({?MODULE, ask_cluster, Child}, #watch{id = Id, child = Child} = Watch) ->
    ok = ask_cluster(Id, [Child]),
    Watch;
handle({timeout, Timer, look}, #watch{timer = Timer} = Watch) ->
    start_look(Watch);
handle({quorate_idle_monitor, changed}, #watch{parked = {looks, _}, looker = undefined} = Watch) ->
    start_look(unpark(Watch));
handle({'DOWN', Ref, process, Pid, Result}, #watch{looker = {Pid, Ref}} = Watch) ->
    start_timer(sleep_if_due(park_looks(Result, looked(Result, Watch#watch{looker = undefined}))));
handle(_, Watch) ->
    Watch.

%% @doc Takes a checkpoint in a monitored process that exits with the result for {@link saved/2}.
-spec start_save(fun(() -> term()), check(), watch()) -> {{pid(), reference()}, watch()}.
start_save(Save, _, none) ->
    {spawn_monitor(?MODULE, save, [Save, none, none]), none};
start_save(Save, Check, Watch) ->
    {spawn_monitor(?MODULE, save, [Save, Check, Watch]),
     start_timer((unpark(without_looker(Watch)))#watch{saves = true, use = none})}.

%% @doc Returns what the function has returned; or why it failed. `undefined': nobody waits for it
%% any more.
-spec saved(term(), watch()) -> {term(), watch()}.
saved({looked, Result, Outcome, Seen, Saved}, #watch{saves = true} = Watch) ->
    Watch1 = (looked(Result, Watch))#watch{saves = false, seen = Seen},
    {Outcome, case Saved of
                  {Interval, Writes} -> park(checkpoints, Interval, Writes, Watch1);
                  false -> park_looks(Result, Watch1)
              end};
saved(Other, #watch{} = Watch) ->
    {outcome(Other), Watch#watch{saves = false, seen = #{}}};
saved(Other, none) ->
    {outcome(Other), none}.

%% @doc Returns whether the state is saved, and the sandbox gets a message when that may change.
-spec is_saved(watch()) -> boolean().
is_saved(#watch{parked = {checkpoints, _}}) -> true;
is_saved(_) -> false.

-spec unpark(watch()) -> watch().
unpark(#watch{parked = {_, Key}} = Watch) ->
    ok = quorate_idle_monitor:delete(Key),
    restart_timer(Watch#watch{parked = undefined});
unpark(Watch) ->
    Watch.

%% @private
-spec look(watch()) -> no_return().
look(Watch) ->
    exit(look_again(Watch)).

%% @private
-spec save(fun(() -> term()), check(), watch()) -> no_return().
save(Save, _, none) ->
    exit(Save());
save(Save, none, #watch{'after' = infinity}) ->
    exit(Save());
save(Save, Check, #watch{seen = Earlier} = Watch) ->
    {Use, Before} = Looked = look_again(Watch),
    Outcome = Save(),
    Seen = look_at_all(Watch),
    {Last, Saved} = case Check =/= none andalso (Use =:= idle orelse map_size(Earlier) =:= 0) of
                        true -> read_again(Outcome, Check, Seen, [costs(Before, Seen)], Watch);
                        false -> {Seen, false}
                    end,
    exit({looked, Looked, Outcome, Last, Saved}).

%% Internals

stop(none) ->
    none;
stop(Watch) ->
    _ = without_timer(unpark(without_looker(Watch))),
    none.

%% The options may have changed meanwhile.
outcome({looked, _, Outcome, _, _}) -> Outcome;
outcome(Outcome) -> Outcome.

read_again(_, _, Seen, Costs, _) when length(Costs) >= ?READS_MAX ->
    {Seen, false};
read_again(Outcome, {Interval, Read} = Check, Before, Costs, Watch) ->
    Result = Read(Outcome),
    Seen = look_at_all(Watch),
    Last = costs(Before, Seen),
    IsCheapest = fun(Pid) ->
                         Earlier = [Cost || #{Pid := Cost} <- Costs],
                         is_map_key(Pid, Last) andalso length(Earlier) >= 2
                             andalso map_get(Pid, Last) =< lists:min(Earlier)
                 end,
    case Result of
        {ok, Servers, Writes} ->
            case lists:all(IsCheapest, Servers) of
                true -> {Seen, {Interval, Writes}};
                false -> read_again(Outcome, Check, Seen, [Last | Costs], Watch)
            end;
        false ->
            {Seen, false}
    end.

%% The reductions between two looks, of the processes that have no messages waiting.
costs(Before, Now) ->
    maps:from_list([{Pid, Reductions - Earlier} || {Pid, {Reductions, 0}} <- maps:to_list(Now),
                                                   #{Pid := {Earlier, _}} <- [Before]]).

%% A look can't renew the reductions at which the state was saved.
park_looks(_, #watch{parked = {checkpoints, _}} = Watch) -> Watch;
park_looks(_, #watch{'after' = infinity} = Watch) -> Watch;
park_looks({idle, _}, Watch) -> park(looks, ?LOOK_MAX_MS, any, unpark(Watch));
park_looks(_, Watch) -> unpark(Watch).

park(_, _, _, #watch{seen = Seen} = Watch) when map_size(Seen) =:= 0 ->
    Watch;
park(What, Ms, Writes, #watch{seen = Seen} = Watch) ->
    Reductions = [{Pid, Count} || {Pid, {Count, _}} <- maps:to_list(Seen)],
    case quorate_idle_monitor:add(min(Ms, look_ms(Watch)), Reductions, Writes) of
        {ok, Key} -> restart_timer(Watch#watch{parked = {What, Key}});
        error -> Watch
    end.

start_look(Watch) ->
    (without_timer(Watch))#watch{looker = spawn_monitor(?MODULE, look, [Watch])}.

without_looker(#watch{looker = undefined} = Watch) ->
    Watch;
without_looker(#watch{looker = {Pid, Ref}} = Watch) ->
    true = erlang:demonitor(Ref, [flush]),
    true = exit(Pid, kill),
    Watch#watch{looker = undefined}.

without_timer(#watch{timer = Timer} = Watch) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    Watch#watch{timer = undefined}.

restart_timer(#watch{timer = undefined} = Watch) -> Watch;
restart_timer(Watch) -> start_timer(without_timer(Watch)).

start_timer(#watch{timer = undefined, 'after' = After} = Watch) when is_integer(After) ->
    Left = max(1, due(Watch) - quorate_deadline:now_ms()),
    Ms = case Watch#watch.parked of
             undefined when Watch#watch.use =:= none -> min(Left, look_ms(Watch));
             _ -> min(Left, ?PARKED_MAX_MS)
         end,
    Watch#watch{timer = erlang:start_timer(Ms, self(), look)};
start_timer(Watch) ->
    Watch.

%% Servers that sleep at the same moment share a search for leftover processes, a write of the
%% journal and a log entry. Until then they answer calls, so nobody waits for that.
due(#watch{'after' = After, since = Since, use = none}) ->
    Since + After;
due(#watch{'after' = After, since = Since}) ->
    Step = min(After div 20, ?ROUND_MAX_MS),
    Step * ceil((Since + After) / Step).

look_ms(#watch{'after' = infinity}) -> ?LOOK_MAX_MS;
look_ms(#watch{'after' = After}) -> min(?LOOK_MAX_MS, After div 2).

looked({idle, Seen}, Watch) -> Watch#watch{seen = Seen};
looked({used, Seen}, Watch) -> Watch#watch{seen = Seen, since = quorate_deadline:now_ms()};
looked(_, Watch) -> Watch#watch{since = quorate_deadline:now_ms()}.

%% Whatever the answer is, it asks again after a while, if the sandbox still runs and is idle.
sleep_if_due(#watch{id = Id, 'after' = After, since = Since, seen = Seen} = Watch) ->
    Now = quorate_deadline:now_ms(),
    case Now - Since >= After of
        true ->
            ok = ask_cluster(Id, maps:keys(Seen)),
            Watch#watch{since = Now - After + min(After, ?LOOK_MAX_MS)};
        false ->
            Watch
    end.

%% A sandbox that owes a caller a reply is in use.
ask_cluster(Id, Pids) ->
    _ = spawn(fun() -> quorate_callers:are_waiting(Pids) orelse quorate_tree_sleep:ask(Id) end),
    ok.

end_if_due(#watch{'after' = After, since = Since} = Watch) ->
    Now = quorate_deadline:now_ms(),
    case Now - Since >= After of
        true -> _ = spawn(fun() -> end_if_alone(Watch) end), Watch#watch{since = Now};
        false -> Watch
    end.

end_if_alone(#watch{id = Id, child = Child, sandbox = Sandbox} = Watch) ->
    case map_size(look_at_all(Watch)) of
        1 -> quorate_sleeper:end_if_idle(Id, Child, {Sandbox, {?MODULE, ask_cluster, Child}});
        _ -> Sandbox ! {?MODULE, linked, Child}
    end.

%% Looks at the known processes first: that wakes none of them, and most sandboxes are in use.
look_again(#watch{seen = Before} = Watch) ->
    Known = maps:map(fun(Pid, _) -> figures(Pid) end, Before),
    case is_idle(Before, Known) of
        true ->
            Seen = look_at_all(Watch),
            case is_idle(Before, Seen) of
                true -> {idle, Seen};
                false -> {used, Seen}
            end;
        false ->
            {used, maps:filter(fun(_, Figures) -> Figures =/= ended end, Known)}
    end.

figures(Pid) ->
    case process_info(Pid, [reductions, message_queue_len]) of
        [{_, Reductions}, {_, Messages}] -> {Reductions, Messages};
        undefined -> ended
    end.

is_idle(Before, Now) when map_size(Before) =:= map_size(Now) ->
    lists:all(fun({Pid, {Reductions, 0}}) ->
                      case Before of
                          #{Pid := {Earlier, _}} -> Reductions - Earlier =< ?NOISE;
                          #{} -> false
                      end;
                 (_) ->
                      false
              end, maps:to_list(Now));
is_idle(_, _) ->
    false.

%% Reading the links takes reductions of a process, so these are read afterwards.
look_at_all(#watch{child = Child, sandbox = Sandbox}) ->
    maps:from_list([{Pid, Figures}
                    || {Pid, own} <- maps:to_list(follow([Child], #{Sandbox => other})),
                       {_, _} = Figures <- [figures(Pid)]]).

follow([], Seen) ->
    Seen;
follow([Pid | More], Seen) when not is_pid(Pid); is_map_key(Pid, Seen); node(Pid) =/= node() ->
    follow(More, Seen);
follow([Pid | More], Seen) ->
    case quorate_process_kind:own_links(Pid) of
        {links, Links} -> follow(Links ++ More, Seen#{Pid => own});
        undefined -> follow(More, Seen#{Pid => other})
    end.
