%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Divides the time of a stop among the sandboxes of a node, and limits how many take their
%% final checkpoints at a time. If all began at once, the renewal of the lease would wait behind
%% their writes, and all would miss their deadlines together.
%%
%% Each sandbox has a deadline that counts from its own turn. So a node with many sandboxes uses
%% the whole time while it makes progress, and one sandbox that hangs doesn't.
%%
%% The window is the set of sandboxes that keep the node or the members busy. It grows while they
%% finish well within their deadlines, and stays small for big states. A sandbox that only waits,
%% for example in a long call, leaves the window.
-module(quorate_pacer).

-export([limits/1, patience/2, tasks_until/2, jobs_until/2, rest/1, each/3]).
-export([each_or_save/4, need_ms/1, covers/2, summary/0]).

-export_type([limits/0]).

-opaque limits() :: {Since :: integer(), PatienceMs :: non_neg_integer(), Until :: integer()}.
-type start() :: fun((Sandbox :: pid(), Until :: integer()) -> ok).
-type save() :: fun((quorate_sandbox_table:entry(), Until :: integer()) -> ok).

%% The time for one sandbox, unless half of the whole time is longer.
-define(PATIENCE_MS, 11000).
%% What it keeps of that, however long the steps before the first turn took.
-define(TURN_MIN_MS, 5000).
%% Time for a sandbox to say that it has missed its deadline.
-define(ANSWER_MS, 100).
%% The time for the tasks of servers, unless a fifth of the whole time is longer.
-define(TASKS_MS, 5000).
%% The wait for tasks leaves this time for handovers, beyond what need_ms/1 expects.
-define(HANDOVER_MS, 2000).
%% An estimate for the handover of a small tree, of which only a part can use further cores.
-define(SAVE_MS, 6).
-define(CORES_MAX, 4).
%% Of the time for all turns: after the first part their pace is known, and the last is a margin.
-define(PARTS, 8).
-define(WINDOW_MIN, 16).
-define(WINDOW_MAX, 128).
-define(LOOK_MS, 25).
%% With this many runnable processes, a sandbox that doesn't write may be waiting for the CPU.
-define(BUSY_QUEUE, 64).
-define(BUSY_MS, 500).

-record(pacer,
        {start :: start(),
         save = none :: save() | none,
         saved = [] :: [quorate_sandbox_table:entry()], % by that function
         count :: non_neg_integer(), % of all sandboxes that have to stop in this time
         begun = 0 :: non_neg_integer(),
         since :: integer(),
         rest :: [quorate_sandbox_table:entry()],
         open = #{} :: #{pid() => reference()},
         window = #{} :: #{pid() => {quorate:id(), Since :: integer()}},
         size = ?WINDOW_MIN :: pos_integer(),
         failed = 0 :: non_neg_integer(),
         turn_ms :: pos_integer(),
         look :: integer(),    % when the window is examined next
         last :: integer(),    % the deadline of the latest turn
         until :: integer()}).

%% @doc Returns the limits of a stop that begins now, and has this many ms in all.
-spec limits(integer()) -> limits().
limits(Ms) ->
    Now = quorate_deadline:now_ms(),
    {Now, max(0, min(Ms, max(?PATIENCE_MS, Ms div 2 - 1000))), Now + Ms}.

%% @doc Returns when this share of the time for one sandbox is over, counted from the beginning.
-spec patience(Percent :: 0..100, limits()) -> integer().
patience(Percent, {Since, PatienceMs, _}) ->
    Since + PatienceMs * Percent div 100.

%% @doc Returns how long tasks may run if the handovers after them need this time.
-spec tasks_until(NeedMs :: non_neg_integer(), limits()) -> integer().
tasks_until(NeedMs, {Since, _, Until}) ->
    Ms = Until - Since,
    min(Since + min(Ms div 2, max(?TASKS_MS, Ms div 5)), Until - ?HANDOVER_MS - NeedMs).

%% @doc As {@link tasks_until/2} for jobs, which get all that the rest of the stop doesn't need.
-spec jobs_until(NeedMs :: non_neg_integer(), limits()) -> integer().
jobs_until(NeedMs, {_, _, Until} = Limits) ->
    max(tasks_until(NeedMs, Limits), Until - quorate_leaving:reserve_ms() - ?HANDOVER_MS - NeedMs).

%% @doc Estimates the time for the handover of these sandboxes.
-spec need_ms([quorate_sandbox_table:entry()]) -> non_neg_integer().
need_ms(Entries) ->
    Saves = length([Id || #{id := Id} <- Entries, quorate_node_table:is_unsaved(Id)]),
    saves_ms(Saves) + length(Entries) - Saves.

%% @doc Returns whether the time that is left should suffice for these sandboxes.
-spec covers([quorate_sandbox_table:entry()], limits()) -> boolean().
covers(Entries, {_, _, Until}) -> need_ms(Entries) =< quorate_deadline:left(Until).

%% @doc Returns the key for a keep-alive, if a stop would lack the time for all final checkpoints.
-spec summary() -> #{stop_timeout_short => {pos_integer(), binary()}}.
summary() ->
    Count = quorate_checkpoint_health:automatic_count(),
    Ms = saves_ms(Count),
    case Count > ?WINDOW_MAX andalso Ms + ?HANDOVER_MS > quorate_leaving:left_ms() of
        true ->
            Seconds = integer_to_binary(ceil((Ms + ?HANDOVER_MS) / 1000)),
            #{stop_timeout_short => {Count, <<Seconds/binary, " s">>}};
        false ->
            #{}
    end.

%% @doc Returns the limits for the time that is left.
-spec rest(limits()) -> limits().
rest({_, _, Until}) -> limits(Until - quorate_deadline:now_ms()).

%% @doc Calls `Start' with the process and the deadline of each sandbox. Waits until each has
%% exited or has sent `{held, Sandbox, IsSaved}', or until the last deadline. Returns how many have
%% sent `false', or have not finished.
-spec each(start(), [quorate_sandbox_table:entry()], limits()) -> non_neg_integer().
each(Start, Entries, Limits) ->
    #pacer{failed = Failed, open = Open, rest = Rest} = run(new(Start, Entries, Limits)),
    Failed + map_size(Open) + length(Rest).

%% @doc As {@link each/3}, but calls the cheaper `Save' instead while the pace is too slow for these
%% sandboxes and the `Later' ones. Returns the sandboxes for which it did.
-spec each_or_save({start(), save()}, [quorate_sandbox_table:entry()], Later :: non_neg_integer(),
                   limits()) -> [quorate_sandbox_table:entry()].
each_or_save({Start, Save}, Entries, Later, Limits) ->
    Pacer = new(Start, Entries, Limits),
    #pacer{saved = Saved} = run(Pacer#pacer{save = Save, count = Pacer#pacer.count + Later}),
    lists:reverse(Saved).

%% Internals

saves_ms(Count) -> Count * ?SAVE_MS div min(?CORES_MAX, erlang:system_info(schedulers_online)).

new(Start, Entries, {_, _, Until} = Limits) ->
    Now = quorate_deadline:now_ms(),
    #pacer{start = Start, rest = changed_first(Entries), count = length(Entries), since = Now,
           look = Now, last = Now, until = Until,
           turn_ms = max(?TURN_MIN_MS, patience(100, Limits) - Now)}.

%% If the time runs out, the sandboxes that are left have the least to lose.
changed_first(Entries) ->
    Saved = maps:from_keys(quorate_idle_monitor:saved(), true),
    {Last, First} = lists:partition(fun(#{sandbox := Pid}) -> is_map_key(Pid, Saved) end, Entries),
    First ++ Last.

run(Before) ->
    Now = quorate_deadline:now_ms(),
    Pacer = fill(Now, look(Now, Before)),
    case is_over(Now, Pacer) of
        true -> Pacer;
        false -> run(await(Pacer))
    end.

is_over(Now, #pacer{rest = [_ | _], until = Until}) when Now < Until -> false;
is_over(Now, #pacer{open = Open, last = Last}) ->
    map_size(Open) =:= 0 orelse Now > Last + ?ANSWER_MS.

fill(Now, #pacer{rest = [#{id := Id, sandbox := Sandbox} = Entry | Rest], window = Window,
                 size = Size, open = Open, turn_ms = TurnMs, until = Until} = Before)
  when map_size(Window) < Size, Now < Until ->
    Last = min(Now + TurnMs, Until),
    Pacer = begin_turn(is_late(Now, Before), Entry, Last, Before),
    fill(Now, Pacer#pacer{rest = Rest, last = Last, window = Window#{Sandbox => {Id, Now}},
                          open = Open#{Sandbox => erlang:monitor(process, Sandbox)}});
fill(_, Pacer) ->
    Pacer.

begin_turn(false, #{sandbox := Sandbox}, Until, #pacer{start = Start, begun = Begun} = Pacer) ->
    ok = Start(Sandbox, Until),
    Pacer#pacer{begun = Begun + 1};
begin_turn(true, Entry, Until, #pacer{save = Save, begun = Begun, saved = Saved} = Pacer) ->
    ok = Save(Entry, Until),
    Pacer#pacer{begun = Begun + 1, saved = [Entry | Saved]}.

is_late(_, #pacer{save = Save, count = Count}) when Save =:= none; Count =< ?WINDOW_MAX ->
    false;
is_late(Now, #pacer{count = Count, begun = Begun, since = Since, until = Until} = Pacer) ->
    {Spent, Part} = {Now - Since, (Until - Since) div ?PARTS},
    %% Mere saves make the pace look better than that of handovers, so they need a wider margin.
    AimMs = case Pacer#pacer.saved of
                [] -> (?PARTS - 1) * Part;
                _ -> ?PARTS div 2 * Part
            end,
    Spent > Part andalso Spent * Count > AimMs * (Begun - map_size(Pacer#pacer.window)).

await(#pacer{open = Open, failed = Failed} = Pacer) ->
    receive
        {held, Sandbox, IsSaved} when is_map_key(Sandbox, Open) ->
            true = erlang:demonitor(map_get(Sandbox, Open)),
            case IsSaved of
                true -> finished(Sandbox, Pacer);
                false -> finished(Sandbox, Pacer#pacer{failed = Failed + 1})
            end;
        {'DOWN', _, process, Sandbox, _} when is_map_key(Sandbox, Open) ->
            finished(Sandbox, Pacer)
    after ?LOOK_MS ->
        Pacer
    end.

finished(Sandbox, #pacer{open = Open} = Pacer) ->
    leave_window(Sandbox, quorate_deadline:now_ms(),
                 Pacer#pacer{open = maps:remove(Sandbox, Open)}).

leave_window(Sandbox, Now, #pacer{window = Window, size = Size, turn_ms = TurnMs} = Pacer) ->
    case maps:take(Sandbox, Window) of
        {{_, Since}, Others} when Now - Since < TurnMs div 4 ->
            Pacer#pacer{window = Others, size = min(Size + 1, ?WINDOW_MAX)};
        {_, Others} ->
            Pacer#pacer{window = Others, size = max(Size - 1, ?WINDOW_MIN)};
        error ->
            Pacer
    end.

look(Now, #pacer{look = Look} = Pacer) when Now < Look ->
    Pacer;
look(Now, #pacer{window = Window, turn_ms = TurnMs} = Pacer) ->
    WaitMs = case erlang:statistics(total_run_queue_lengths) < ?BUSY_QUEUE of
                 true -> ?LOOK_MS;
                 false -> ?BUSY_MS
             end,
    Waiting = [Sandbox || {Sandbox, {Id, Since}} <- maps:to_list(Window), Now - Since >= WaitMs,
                          Now - Since >= TurnMs div 2 orelse not is_writing(Id)],
    lists:foldl(fun(Sandbox, P) -> leave_window(Sandbox, Now, P) end,
                Pacer#pacer{look = Now + ?LOOK_MS}, Waiting).

is_writing(Id) ->
    case quorate_node_table:counters(Id) of
        {ok, Counters} ->
            quorate_node_table:writes(Counters, begun)
                > quorate_node_table:writes(Counters, acknowledged)
                andalso not quorate_checkpoint_health:is_failing(Id);
        error ->
            false
    end.
