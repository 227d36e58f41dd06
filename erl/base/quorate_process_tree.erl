%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Kills all processes of sandboxes, regardless of links, trapped exits, supervisors and
%% shutdown times. Call it through quorate_descendants, which also ends their programs.
%%
%% A process belongs to a sandbox if it has the sandbox's group leader, or if its parent
%% belongs to the sandbox. So parents are remembered after their exit. A process whose parent
%% exited before the search, and which has changed its group leader, is not found.
%%
%% The search is repeated until it finds nothing, and no process of the sandboxes was alive when
%% it began. It examines the candidates of {@link quorate_process_index}, or else all processes.
%% It runs in a process of its own, whose mailbox has only `DOWN' messages, so that its cost is
%% linear in the number of processes.
%%
%% Asking for the group leader of a process blocks while that process runs native code. So helper
%% processes ask. When a helper is stuck, a new helper takes its other processes. On a busy host
%% all helpers seem stuck now and then, so only a few run at a time: otherwise the repeated work
%% would grow faster than it is done.
-module(quorate_process_tree).

-export([reap/2, reap_all/1]).
-export([reaper/2, helper/2]).

-export_type([target/0, options/0, result/0]).

-type target() :: {Roots :: [pid()], Leader :: pid()}.
%% The known processes of a sandbox, alive or not, and its group leader.
-type options() :: #{spare => [pid()], patience => timeout(), timeout => timeout(),
                     is_urgent => boolean(), before_kill => fun(() -> term())}.
-type result() :: ok | {left, Leaders :: [pid()]}.
-type seen() :: {pid(), GroupLeader :: pid(), Parent :: pid() | undefined}.

%% Processes for one helper.
-define(BATCH, 500).
-define(HELPERS_MAX, 8).
-define(STUCK_MS, 20).
%% New processes can appear while the old ones are being killed.
-define(SEARCHES_MAX, 100).

-record(reap,
        {leaders :: #{pid() => true},
         spared :: #{pid() => true},
         known :: #{pid() => Leader :: pid()},      % killed
         alive :: #{pid() => Leader :: pid()},      % killed, and not exited yet
         helpers = #{} :: #{pid() => {[pid()], atomics:atomics_ref(), integer()}},
         stuck = #{} :: #{pid() => true},           % helpers that were replaced
         waiting = [] :: [pid()],                   % for a helper
         is_last = false :: boolean(),              % so far this search may be the last one
         searches = 0 :: non_neg_integer(),
         patience :: timeout(),
         before_kill :: fun(() -> term()) | none,
         is_urgent :: boolean()}).

%% @doc Kills all processes of the targets, except the caller and the group leaders. `ok' means
%% that all of them have exited. Otherwise any target may have processes left, and the caller has
%% to try again. The result names the targets whose killed processes have not exited.
%%
%% ```
%%   spare        further processes that stay
%%   patience     gives up after this many ms without progress
%%   timeout      gives up after this many ms in all
%%   is_urgent    runs at priority max, and examines all processes without asking the index
%%   before_kill  is called when the search finds its first process
%% '''
-spec reap([target()], options()) -> result().
reap([], _) ->
    ok;
reap(Targets, Options) ->
    Spare = [self() | maps:get(spare, Options, [])],
    Spared = maps:from_keys(Spare, true),
    Roots = [{Root, Leader} || {Some, Leader} <- Targets, Root <- Some,
                               not is_map_key(Root, Spared)],
    lists:foreach(fun({Root, _}) -> true = exit(Root, kill) end, Roots),
    Work = {Roots, [Leader || {_, Leader} <- Targets]},
    try spawn_opt(?MODULE, reaper, [Work, Options#{spare => Spare}],
                  [priority(maps:get(is_urgent, Options, false)),
                   {message_queue_data, off_heap}]) of
        Reaper -> await(Reaper, maps:get(timeout, Options, infinity))
    catch
        error:system_limit -> run(Work, Options#{spare => Spare})
    end.

%% @doc Kills all processes of the targets urgently. Waits until all have exited.
-spec reap_all([target()]) -> ok.
reap_all(Targets) ->
    case reap(Targets, #{is_urgent => true}) of
        ok -> ok;
        {left, _} -> reap_all(Targets)
    end.

%% @private
-spec reaper({[{pid(), pid()}], [pid()]}, options()) -> no_return().
reaper(Work, Options) ->
    %% The caller may belong to a target. Then the helpers must not inherit its group leader.
    _ = lists:member(group_leader(), element(2, Work))
        andalso group_leader(whereis(init), self()),
    receive monitored -> exit({reaped, run(Work, Options)}) end.

%% @private
-spec helper([pid()], atomics:atomics_ref()) -> no_return().
helper(Pids, Position) ->
    exit({seen, examine(Pids, Position)}).

%% Internals

priority(true) -> {priority, max};
priority(false) -> {priority, high}.

await(Reaper, Timeout) ->
    Ref = erlang:monitor(process, Reaper),
    Reaper ! monitored,
    receive
        {'DOWN', Ref, process, _, {reaped, Result}} -> Result;
        {'DOWN', Ref, process, _, _} -> {left, []}
    after Timeout ->
        true = erlang:demonitor(Ref, [flush]),
        true = exit(Reaper, kill),
        {left, []}
    end.

run({Roots, Leaders}, #{spare := Spare} = Options) ->
    lists:foreach(fun({Root, _}) -> watch(Root) end, Roots),
    Known = maps:from_list(Roots),
    search(without_exited(#reap{leaders = maps:from_keys(Leaders, true),
                                spared = maps:from_keys([self() | Spare], true),
                                known = Known, alive = Known,
                                patience = maps:get(patience, Options, infinity),
                                before_kill = maps:get(before_kill, Options, none),
                                is_urgent = maps:get(is_urgent, Options, false)})).

watch(Pid) ->
    erlang:monitor(process, Pid, [{tag, {?MODULE, exited}}]).

without_exited(#reap{alive = Alive} = Reap) ->
    receive
        {{?MODULE, exited}, _, process, Pid, _} ->
            without_exited(Reap#reap{alive = maps:remove(Pid, Alive)})
    after 0 ->
        Reap
    end.

search(#reap{searches = ?SEARCHES_MAX, patience = Patience}) when Patience =/= infinity ->
    {left, []};
search(#reap{leaders = Leaders, spared = Spared, known = Known, alive = Alive} = Reap) ->
    Pids = [Pid || Pid <- candidates(Reap), not is_map_key(Pid, Leaders),
                   not is_map_key(Pid, Known), not is_map_key(Pid, Spared)],
    loop(start_helpers(Pids, Reap#reap{is_last = map_size(Alive) =:= 0,
                                       searches = Reap#reap.searches + 1}), 0).

candidates(#reap{is_urgent = true}) ->
    processes();
candidates(#reap{leaders = Leaders, known = Known}) ->
    quorate_process_index:candidates(maps:keys(Leaders) ++ maps:keys(Known)).

%% `Quiet' is the time since the last progress.
loop(#reap{helpers = Helpers, stuck = Stuck, alive = Alive} = Reap, _)
  when map_size(Helpers) + map_size(Stuck) + map_size(Alive) =:= 0 ->
    case Reap#reap.is_last of
        true -> ok;
        false -> search(Reap)
    end;
loop(#reap{patience = Patience} = Reap, Quiet) when is_integer(Patience), Quiet >= Patience ->
    give_up(Reap);
loop(#reap{alive = Alive} = Reap, Quiet) ->
    receive
        {{?MODULE, exited}, _, process, Pid, _} ->
            loop(Reap#reap{alive = maps:remove(Pid, Alive)}, 0);
        {{?MODULE, helper}, _, process, Pid, {seen, Seen}} ->
            loop(without_helper(Pid, kill(Seen, Reap)), 0);
        {{?MODULE, helper}, _, process, Pid, _} ->
            loop(without_helper(Pid, Reap#reap{is_last = false}), 0)
    after ?STUCK_MS ->
        loop(unblock(Reap), Quiet + ?STUCK_MS)
    end.

give_up(#reap{helpers = Helpers, stuck = Stuck, alive = Alive}) ->
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, maps:keys(Helpers) ++ maps:keys(Stuck)),
    {left, lists:usort(maps:values(Alive))}.

kill(Seen, Reap) ->
    lists:foldl(fun kill_if_member/2, Reap, Seen).

kill_if_member({Pid, Leader, Parent}, #reap{leaders = Leaders, known = Known} = Reap) ->
    case Known of
        #{Pid := _} -> Reap;
        #{} when is_map_key(Leader, Leaders) -> kill(Pid, Leader, Reap);
        #{Parent := OfParent} -> kill(Pid, OfParent, Reap);
        #{} -> Reap
    end.

kill(Pid, Leader, #reap{before_kill = Before} = Reap) when Before =/= none ->
    _ = Before(),
    kill(Pid, Leader, Reap#reap{before_kill = none});
kill(Pid, Leader, #reap{known = Known, alive = Alive} = Reap) ->
    true = exit(Pid, kill),
    _ = watch(Pid),
    Reap#reap{known = Known#{Pid => Leader}, alive = Alive#{Pid => Leader}, is_last = false}.

%% Internals: helpers

start_helpers(Pids, #reap{waiting = Waiting} = Reap) ->
    start_helpers(Reap#reap{waiting = Pids ++ Waiting}).

start_helpers(#reap{waiting = [_ | _] = Waiting, helpers = Helpers} = Reap)
  when map_size(Helpers) < ?HELPERS_MAX ->
    {Batch, Rest} = take(?BATCH, Waiting, []),
    start_helpers(start_helper(Batch, Reap#reap{waiting = Rest}));
start_helpers(Reap) ->
    Reap.

without_helper(Pid, #reap{helpers = Helpers, stuck = Stuck} = Reap) ->
    start_helpers(Reap#reap{helpers = maps:remove(Pid, Helpers), stuck = maps:remove(Pid, Stuck)}).

take(Count, [Pid | Rest], Taken) when Count > 0 -> take(Count - 1, Rest, [Pid | Taken]);
take(_, Rest, Taken) -> {Taken, Rest}.

start_helper(Pids, #reap{helpers = Helpers, is_urgent = IsUrgent} = Reap) ->
    Position = atomics:new(1, []),
    try spawn_opt(?MODULE, helper, [Pids, Position],
                  [{monitor, [{tag, {?MODULE, helper}}]}, priority(IsUrgent)]) of
        {Helper, _} -> Reap#reap{helpers = Helpers#{Helper => {Pids, Position, -1}}}
    catch
        error:system_limit -> kill(examine(Pids, Position), Reap)
    end.

-spec examine([pid()], atomics:atomics_ref()) -> [seen()].
examine([], _) ->
    [];
examine([Pid | Rest], Position) ->
    Info = process_info(Pid, [group_leader, parent]),
    ok = atomics:add(Position, 1, 1),
    case Info of
        [{_, Leader}, {_, Parent}] -> [{Pid, Leader, Parent} | examine(Rest, Position)];
        undefined -> examine(Rest, Position)
    end.

%% A killed process exits when it is scheduled, which busy processes of a higher priority may
%% prevent. A process that is being examined is scheduled with the priority of the helper.
unblock(#reap{helpers = Helpers, stuck = Stuck, alive = Alive} = Reap)
  when map_size(Helpers) + map_size(Stuck) =:= 0 ->
    start_helpers(maps:keys(Alive), Reap);
unblock(#reap{helpers = Helpers} = Reap) ->
    maps:fold(fun unblock/3, Reap, Helpers).

unblock(Helper, {Pids, Position, Before}, #reap{helpers = Helpers, stuck = Stuck} = Reap) ->
    case atomics:get(Position, 1) of
        Before when Before < length(Pids) ->
            {Examined, [_ | Rest]} = lists:split(Before, Pids),
            start_helpers(Examined ++ Rest, Reap#reap{helpers = maps:remove(Helper, Helpers),
                                                      stuck = Stuck#{Helper => true}});
        Now ->
            Reap#reap{helpers = Helpers#{Helper := {Pids, Position, Now}}}
    end.
