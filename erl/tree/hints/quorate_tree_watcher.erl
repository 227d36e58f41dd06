%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Watches a tree for a while after one start, and reports what quorate_tree_effects
%% finds in its trace. The watcher is a child of the collector, so the tree never waits for it. See
%% "Watched starts" in ../README.md.
-module(quorate_tree_watcher).

-export([start/3, started/2, unmatched/2, await/0]).

-include("../quorate_tree.hrl").

%% Their start functions take the user's module.
-define(BEHAVIOURS, [gen_server, gen_statem, supervisor, 'Elixir.GenServer', 'Elixir.Supervisor',
                     'Elixir.DynamicSupervisor', 'Elixir.GenStateMachine', 'Elixir.Agent']).
%% As long as a restore waits for tasks.
-define(TASKS_MS, 2000).
-define(POLL_MS, 10).
-define(ANSWER_MS, 5000).

-record(watch, {tell :: fun((quorate_tree_hints:verdict()) -> ok),
                until :: quorate_deadline:deadline(),
                pending = [] :: [TraceMessage :: tuple()], % the last to arrive comes first
                effects :: quorate_tree_effects:effects()}).

%% @doc Runs in the wrapper, once it is traced. Its children inherit the flag `send'.
-spec start({module(), atom(), [term()]}, IsRestore :: boolean(), quorate_tree_host:host()) -> ok.
start({Module, _, Args}, IsRestore, Host) ->
    {Wrapper, Leader, Tell} = {self(), group_leader(), teller(Host)},
    Run = fun(Ms) -> run(Wrapper, Tell, quorate_tree_effects:new(Leader), Ms) end,
    Code = code(Module, Args),
    case quorate_tree_collector:is_following()
        andalso quorate_tree_collector:watch({start, {Code, IsRestore}, mode(Host), Run}) of
        true -> quorate_tree_trace:mark({sent, none}, true);
        false -> ok
    end.

%% @doc Takes new processes after their restore. The trace doesn't show their rules and names.
-spec started([#proc{}], Wrapper :: pid()) -> ok.
started(Procs, Wrapper) ->
    case quorate_tree_watches:is_watched(Wrapper) of
        true ->
            Servers = [{Pid, Module, guard(Proc, Wrapper)}
                       || #proc{kind = server, pid = Pid, module = Module, rule = Rule} = Proc
                              <- Procs, Rule =/= fresh],
            Modules = lists:usort([Module || {_, Module, _} <- Servers]),
            _ = quorate_tree_collector:watch({started, Wrapper, Modules, Servers,
                                              on_crash(quorate_tree_host:own())}),
            ok;
        false ->
            ok
    end.

%% @doc Takes the children that a start has added to the restored ones.
-spec unmatched([{pid(), module()}], Wrapper :: pid()) -> ok.
unmatched(Children, Wrapper) ->
    _ = [Watcher ! {unmatched, Children} || Watcher <- quorate_tree_watches:watcher(Wrapper)],
    ok.

%% @doc Returns once the watchers of this virtual machine have reported all that has happened so
%% far. It waits up to 2 s for the tasks that their servers have started with.
-spec await() -> ok.
await() -> await(quorate_deadline:in(?TASKS_MS)).

%% Internals: in the tree

code(Module, Args) ->
    Root = hd([Arg || lists:member(Module, ?BEHAVIOURS), Arg <- Args, is_atom(Arg)] ++ [Module]),
    case code:ensure_loaded(Root) of
        {module, _} -> {Root, erlang:get_module_info(Root, md5)};
        {error, _} -> {Root, missing}
    end.

mode(none) ->
    check;
mode(_) ->
    case {quorate_mode:is_development(), quorate_mode:is_local_or_development()} of
        {true, _} -> development;
        {false, true} -> local;
        {false, false} -> cluster
    end.

%% Whether `restoring/0' can be true for this server.
guard(#proc{rule = {adapter, _}}, _) ->
    adapter;
guard(#proc{pid = Pid, name = undefined}, Wrapper) ->
    case process_info(Pid, parent) of
        {_, Wrapper} -> works;
        _ -> no_name
    end;
guard(_, _) ->
    works.

teller(Host) ->
    To = case Host of
             none -> quorate_tree_checking:recorder();
             _ -> Host
         end,
    fun(Verdict) -> quorate_tree_hints:tell(Verdict, To) end.

%% For a server that crashes in any tree, long after its start. It has usually exited before anyone
%% can ask for its tree, so the hint names the last watched tree with its module.
on_crash(none) ->
    none;
on_crash(Host) ->
    fun(Pid, Module, Ms) ->
            run(Pid, teller(Host), quorate_tree_effects:of_crash(Pid, Module), Ms)
    end.

await(Until) ->
    _ = quorate_tree_watches:watchers() =/= [] andalso quorate_tree_collector:await_events(),
    case lists:member(busy, lists:map(fun ask/1, quorate_tree_watches:watchers()))
        andalso quorate_deadline:left(Until) > 0 of
        true -> ok = timer:sleep(?POLL_MS), await(Until);
        false -> ok
    end.

ask(Watcher) ->
    Alias = erlang:monitor(process, Watcher, [{alias, reply_demonitor}]),
    Watcher ! {await, Alias},
    receive
        {Alias, Answer} -> Answer;
        {'DOWN', Alias, process, _, _} -> idle
    after ?ANSWER_MS ->
        true = erlang:demonitor(Alias, [flush]),
        idle
    end.

%% Internals: in the watcher

run(Pid, Tell, Effects, Ms) ->
    _ = erlang:monitor(process, Pid),
    loop(#watch{tell = Tell, until = quorate_deadline:in(Ms), effects = Effects}).

loop(#watch{pending = Pending, until = Until} = Watch) ->
    receive
        {in_order, Time, News} -> handle(News, judge_until(Time, Watch));
        {'DOWN', _, process, _, _} -> after_events(stop, Watch);
        {incomplete, Ms} ->
            loop(judge(incomplete, Watch#watch{until = min(Until, quorate_deadline:in(Ms))}));
        Event when element(1, Event) =:= trace_ts, Pending =:= [] ->
            after_events(events, Watch#watch{pending = [Event]});
        Event when element(1, Event) =:= trace_ts -> loop(Watch#watch{pending = [Event | Pending]});
        News -> after_events(News, Watch)
    after quorate_deadline:left(Until) ->
        ok
    end.

handle(stop, _) -> ok;
handle(events, #watch{pending = []} = Watch) -> loop(Watch);
handle(events, Watch) -> after_events(events, Watch);
handle({await, Alias}, Watch) -> Alias ! {Alias, activity(Watch#watch.effects)}, loop(Watch);
handle(News, Watch) -> loop(judge(News, Watch)).

%% A message, or an event of another process, can overtake the events that were caused before it.
after_events(News, Watch) ->
    Time = erlang:monotonic_time(nanosecond),
    ok = quorate_tree_collector:await_events(),
    self() ! {in_order, Time, News},
    loop(Watch).

%% All events up to that time have arrived.
judge_until(Time, #watch{pending = Pending} = Watch) ->
    {Due, Later} = lists:partition(fun(Event) -> time(Event) =< Time end, Pending),
    Sorted = lists:sort(fun(A, B) -> time(A) =< time(B) end, lists:reverse(Due)),
    lists:foldl(fun judge/2, Watch#watch{pending = Later}, Sorted).

time(Event) -> element(tuple_size(Event), Event).

judge(Event, #watch{tell = Tell, effects = Before} = Watch) ->
    {Verdicts, Effects} = quorate_tree_effects:add(Event, Before),
    lists:foreach(Tell, Verdicts),
    Watch#watch{effects = Effects}.

activity(Effects) ->
    case quorate_tree_effects:has_tasks(Effects) of
        true -> busy;
        false -> idle
    end.
