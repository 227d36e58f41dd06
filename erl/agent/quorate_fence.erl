%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Kills the sandboxes of this node when its lease expires, even if the agent hangs.
%%
%% The agent does the same, but it also takes orders, starts sandboxes and reads files, each
%% of which may delay it. This process does nothing else, and never waits for another process:
%% messages tell it what runs and until when, and it has its own timer. Its priority is `max', which
%% OTP reserves for the runtime, because a busy process at `max' would keep one at `high' from
%% running.
%%
%% ```
%%   agent --- guard, end_leased (wait) -------> fence --- exit kill ---> all
%%     |  ---- sandbox, child, release, lease ---> |
%%     |  <----------- fenced ---------------------+--- detach, fenced ---> member
%% '''
%%
%% When the last sandbox has ended, it tells the member itself (`detach'), because the agent
%% may be hanging. If a process does not end within the stop budget, it sends nothing:
%% {@link quorate_overrun} halts the virtual machine, or the member on this host kills it.
%%
%% Sandboxes in mode `available' keep running. The message is then `fenced', which means that all
%% other sandboxes have ended. Available sandboxes that are starting or stopping are killed like
%% strong sandboxes.
%%
%% The fence is linked to its agent. If the agent dies without handing over, nobody renews
%% the lease, so the fence ends everything.
%%
%% Timers use the monotonic clock, which stands still while a machine is suspended. The agent
%% reads the clock of leases afterwards, and ends what is overdue.
-module(quorate_fence).

-export([start_link/0, guard/3, sandbox/3, child/3, bind/2, name/2, release/2, lease/3,
         budget/2, has_names/1, end_leased/1, end_all/1]).
-export([init/1]).

-define(VERSION, 1).
%% The resolution of the clock of leases.
-define(CLOCK_STEP_MS, 10).
%% The pause before resending a message if the connection was busy.
-define(SAY_AGAIN_MS, 50).
-define(SAY_TRIES, 20).

-record(entry,
        {mode :: quorate_sandbox_table:mode(),
         sandbox :: pid() | undefined,
         child :: pid() | undefined}).

-type lease() :: {quorate_lease:incarnation(), Home :: node() | undefined}.

-record(state,
        {agent :: pid(),
         overrun :: quorate_overrun:watchers(),
         budget = none :: quorate_stop_budget:limit(),
         lease :: lease() | undefined,
         over :: quorate_lease:incarnation() | undefined, % the last one that the fence ended
         until = infinity :: integer() | infinity,  % on the clock of leases
         due = infinity :: integer() | infinity,    % on the monotonic clock
         timer :: reference() | undefined,
         entries = #{} :: #{pid() => #entry{}},         % by group leader
         names = #{} :: #{pid() => true}}).

%% @doc Starts the fence of the calling process, its agent.
-spec start_link() -> pid().
start_link() ->
    proc_lib:spawn_opt(?MODULE, init, [self()],
                       [link, {priority, max}, {message_queue_data, off_heap}]).

%% @doc Announces a sandbox by its group leader, before its first process starts. `over'
%% means that the lease has ended and that no sandbox may start. So the fence knows every
%% sandbox whose start the journal has before the fence's own record.
-spec guard(pid(), pid(), quorate_sandbox_table:mode()) -> ok | over.
guard(Fence, Leader, Mode) -> ask(Fence, {guard, Leader, Mode}).

%% @doc Adds the first process of a sandbox.
-spec sandbox(pid(), pid(), pid()) -> ok.
sandbox(Fence, Leader, Sandbox) -> tell(Fence, {sandbox, Leader, Sandbox}).

-spec child(pid(), pid(), pid()) -> ok.
child(Fence, Leader, Child) -> tell(Fence, {child, Leader, Child}).

%% @doc Makes an ending sandbox end with the lease, whatever its mode.
-spec bind(pid(), pid()) -> ok.
bind(Fence, Leader) -> tell(Fence, {bind, Leader}).

%% @doc Adds a process with a registered name, which depends on the lease too. It is killed with
%% all that belongs to it (quorate_descendants).
-spec name(pid(), pid()) -> ok.
name(Fence, Pid) -> tell(Fence, {name, Pid}).

%% @doc Removes a sandbox, given by its group leader, or a named process, after its end.
-spec release(pid(), pid()) -> ok.
release(Fence, Pid) -> tell(Fence, {release, Pid}).

%% @doc Sets the lease, with the member that granted it, and its remaining time in ms.
-spec lease(pid(), lease(), non_neg_integer() | infinity) -> ok.
lease(Fence, Lease, infinity) ->
    tell(Fence, {lease, Lease, infinity, infinity});
lease(Fence, Lease, Left) ->
    tell(Fence, {lease, Lease, quorate_os:clock() + Left,
                 quorate_deadline:now_ms() + max(0, Left - ?CLOCK_STEP_MS)}).

%% @doc Sets the time for killing after the end of the lease.
-spec budget(pid(), quorate_stop_budget:limit()) -> ok.
budget(Fence, Limit) -> tell(Fence, {budget, Limit}).

%% @doc Returns whether there are processes with registered names.
-spec has_names(pid()) -> boolean().
has_names(Fence) -> ask(Fence, has_names).

%% @doc Ends everything that depends on the lease, and waits for it. Returns the group leaders of
%% the sandboxes that keep running.
-spec end_leased(pid()) -> [pid()].
end_leased(Fence) -> ask(Fence, end_leased).

%% @doc Ends all sandboxes and named processes, and waits for it. Returns the number of
%% sandboxes.
-spec end_all(pid()) -> non_neg_integer().
end_all(Fence) -> ask(Fence, end_all).

%% @private
-spec init(pid()) -> no_return().
init(Agent) ->
    _ = process_flag(trap_exit, true),
    ok = quorate_os:hold_clock(),
    %% Loads the code now, because the code server may not get to run later.
    ok = code:ensure_modules_loaded([quorate_descendants, quorate_process_tree,
                                     quorate_port_programs, quorate_os_files, string, timer]),
    loop(#state{agent = Agent, overrun = quorate_overrun:start_link()}).

%% Internals

tell(Fence, Message) ->
    Fence ! {?MODULE, Message},
    ok.

ask(Fence, Request) ->
    Ref = erlang:monitor(process, Fence),
    ok = tell(Fence, {Request, self(), Ref}),
    receive
        {Ref, Answer} ->
            true = erlang:demonitor(Ref, [flush]),
            Answer;
        {'DOWN', Ref, process, Fence, Reason} ->
            exit({fence, Reason})
    end.

loop(#state{timer = Timer, agent = Agent} = State) ->
    receive
        {timeout, Timer, over} -> loop(over(State#state{timer = undefined}));
        {?MODULE, Message} -> loop(on(Message, State));
        {'EXIT', Agent, _} -> _ = finish(killed, State#state.entries, State), exit(shutdown);
        _ -> loop(State)
    end.

on({{guard, Leader, Mode}, From, Ref}, #state{entries = Entries, over = undefined} = State) ->
    From ! {Ref, ok},
    State#state{entries = Entries#{Leader => #entry{mode = Mode}}};
on({{guard, _, _}, From, Ref}, State) ->
    From ! {Ref, over},
    State;
on({sandbox, Leader, Sandbox}, #state{entries = Entries} = State) ->
    %% The fence may have ended this sandbox before its process started; then the process
    %% must end too.
    Entry = maps:get(Leader, Entries, #entry{mode = strong}),
    late(Leader, State#state{entries = Entries#{Leader => Entry#entry{sandbox = Sandbox}}});
on({child, Leader, Child}, State) ->
    late(Leader, change(Leader, fun(Entry) -> Entry#entry{child = Child} end, State));
on({bind, Leader}, State) ->
    late(Leader, change(Leader, fun(Entry) -> Entry#entry{mode = strong} end, State));
on({name, Pid}, #state{names = Names} = State) ->
    late(Pid, State#state{names = Names#{Pid => true}});
on({release, Pid}, #state{entries = Entries, names = Names} = State) ->
    State#state{entries = maps:remove(Pid, Entries), names = maps:remove(Pid, Names)};
on({lease, {Over, _}, _, _}, #state{over = Over} = State) ->
    State;
on({lease, Lease, Clock, Until}, State) ->
    ok = watch(Until, State),
    arm(Until, State#state{lease = Lease, over = undefined, until = Clock, due = Until});
on({budget, Limit}, #state{timer = Timer, due = Due} = State) ->
    State1 = State#state{budget = Limit},
    _ = Timer =:= undefined orelse watch(Due, State1),
    State1;
on({has_names, From, Ref}, #state{names = Names} = State) ->
    From ! {Ref, map_size(Names) > 0},
    State;
on({end_leased, From, Ref}, State) ->
    #state{entries = Left} = State1 = finish_leased(State),
    From ! {Ref, maps:keys(Left)},
    State1;
on({end_all, From, Ref}, #state{entries = Entries} = State) ->
    State1 = finish(stopped, Entries, State),
    From ! {Ref, map_size(Entries)},
    State1;
on(_, State) ->
    State.

%% Changes the entry of a sandbox, unless the fence has ended it.
change(Leader, Change, #state{entries = Entries} = State) ->
    case Entries of
        #{Leader := Entry} -> State#state{entries = Entries#{Leader := Change(Entry)}};
        #{} -> State
    end.

%% Ends what the agent started before it knew of the end of the lease.
late(_, #state{over = undefined} = State) ->
    State;
late(Pid, #state{entries = Entries, names = Names} = State) ->
    case is_map_key(Pid, Names)
        orelse is_map_key(Pid, Entries) andalso not goes_on(map_get(Pid, Entries)) of
        true -> finish_leased(State);
        false -> State
    end.

arm(Until, #state{timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    case Until of
        infinity -> State#state{timer = undefined};
        _ -> State#state{timer = erlang:start_timer(Until, self(), over, [{abs, true}])}
    end.

%% Handles the end of the lease before the agent does.
over(#state{lease = {Incarnation, Home}, agent = Agent} = State) ->
    %% Tells the agent first, so that it doesn't mistake the kills for crashes.
    Agent ! {fenced, Incarnation},
    State1 = finish_leased(State#state{over = Incarnation}),
    Kind = case State1#state.entries of
               Left when map_size(Left) =:= 0 -> detach;
               _ -> fenced
           end,
    _ = Home =:= undefined orelse say(Kind, Home, Incarnation, ?SAY_TRIES),
    State1.

%% Ends everything except running available sandboxes.
finish_leased(#state{entries = Entries} = State) ->
    Bound = maps:filter(fun(_, Entry) -> not goes_on(Entry) end, Entries),
    case map_size(Bound) =:= map_size(Entries) of
        true -> finish(expired, Bound, State);
        false -> finish(fenced, Bound, State)
    end.

goes_on(#entry{mode = available, child = Child}) -> is_pid(Child);
goes_on(#entry{mode = strong}) -> false.

finish(Why, Bound, #state{entries = Entries, names = Names} = State) ->
    ok = watch(budget_begins(Why, State), State),
    ok = quorate_descendants:kill_urgently(lists:map(fun target/1, maps:to_list(Bound)),
                                           maps:keys(Names)),
    ok = watch(infinity, State),
    lists:foreach(fun(Leader) -> true = exit(Leader, kill) end, maps:keys(Bound)),
    ok = record(Why, map_size(Bound), State),
    State#state{entries = maps:without(maps:keys(Bound), Entries), names = #{}}.

target({Leader, #entry{sandbox = Sandbox, child = Child}}) ->
    {[Pid || Pid <- [Sandbox, Child], is_pid(Pid)], Leader}.

%% If the agent has stopped, the lease may have time left. Otherwise it may have ended early.
budget_begins(_, #state{due = infinity}) -> infinity;
budget_begins(Why, #state{due = Due}) when Why =:= stopped; Why =:= killed -> Due;
budget_begins(_, #state{due = Due}) -> min(Due, quorate_deadline:now_ms()).

watch(Begin, #state{overrun = Watchers, budget = Budget}) ->
    quorate_overrun:watch(Watchers, Begin, Budget).

record(_, 0, _) ->
    ok;
record(Why, Count, #state{lease = Lease, until = Until}) ->
    Run = case Lease of
              {Incarnation, _} -> Incarnation;
              undefined -> undefined
          end,
    quorate_journal:record(fenced, #{code => Why, run => Run, until => Until, count => Count}).

%% Sends without blocking on a busy connection.
say(_, _, _, 0) ->
    ok;
say(Kind, Member, Incarnation, Tries) ->
    Body = #{incarnation => Incarnation},
    case erlang:send(quorate_mode:address(Member), {quorate, ?VERSION, Kind, Body},
                     [nosuspend, noconnect]) of
        nosuspend ->
            receive after ?SAY_AGAIN_MS -> ok end,
            say(Kind, Member, Incarnation, Tries - 1);
        _ ->
            ok
    end.
