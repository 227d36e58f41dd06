%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the heaviest sandboxes of this node by memory, reductions per second, and
%% message queue length, and isolated sandboxes by CPU time. The agent reports them to its member.
%%
%% The weight of a sandbox is the sum over all processes with its group leader, without
%% shared binaries. All processes are examined every 5 s, at most 5,000
%% a second. Reading the memory of a process wakes it, which costs ten times as much as the rest.
%% So the memory is remembered, and only read again after the process has run. The rows of the
%% last pass are a sorted list, so an idle process costs no lookup in any table.
%%
%% A process in native code doesn't answer. So helper processes ask, and processes that
%% block them keep their last weight.
%%
%% None of them has the priority `low'. The runtime searches its whole run queue for such processes,
%% which takes quadratic time while the fence kills many sandboxes.
-module(quorate_heaviest).
-behaviour(gen_server).

-export([start_link/0, sample/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([look/1, heaviest/2]).

-export_type([lists/0]).

-type lists() :: #{memory | reductions | messages | cpu => [{quorate:id(), pos_integer()}]}.

%% `memory' is `none' outside of sandboxes. `gain': the reductions since the last pass.
-record(row, {pid :: pid(),
              leader :: pid() | undefined,
              reductions = 0 :: non_neg_integer(),
              gain = 0 :: integer(),
              messages = 0 :: non_neg_integer(),
              memory = none :: non_neg_integer() | none}).

-define(EVERY_MS, 5000).
-define(AT_ONCE, 250).
%% Between two pauses. Waking a scheduler costs as much as hundreds of processes.
-define(BATCHES, 8).
-define(PAUSE_MS, 400).
%% If fewer of these processes have run, the pause is twice as long.
-define(ACTIVE_MIN, 20).
-define(STUCK_MS, 250).
%% If more helpers are blocked in one pass, the node is overloaded, and the pass ends.
-define(STUCK_MAX, 30).
-define(HEAVIEST, 20).

%% The time between two passes, and the CPU time in it: of this node, and of isolated sandboxes.
-record(window, {from :: integer(),
                 ms :: pos_integer(),
                 cpu_us :: non_neg_integer(),
                 millicores :: #{pid() => non_neg_integer()}}).

-type answer() :: fun((map()) -> ok).

-record(state,
        {began = 0 :: integer(), % the look under way
         left = [] :: [pid()],   % to be looked at; none: the next look begins
         rows = [] :: [#row{}],  % the last pid first
         stuck = 0 :: non_neg_integer(),
         before = [] :: [#row{}], % of the last look
         machines = #{} :: quorate_isolated_usage:usage(), % likewise
         cpu_us = 0 :: non_neg_integer(), % of this node, at the end of the last look
         window :: #window{} | undefined, % of the gains in `before'
         asking :: {pos_integer(), answer()} | undefined,
         binaries = none :: quorate_load_sample:binaries(),
         before_began :: integer() | undefined}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Passes a sample of the `Count' heaviest sandboxes to `Answer', as soon as no pass is under
%% way. A later request replaces this one.
-spec sample(pos_integer(), answer()) -> ok.
sample(Count, Answer) -> gen_server:cast(?MODULE, {sample, Count, Answer}).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    self() ! look,
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
handle_cast({sample, Count, Answer}, State) ->
    {noreply, answer(State#state{asking = {Count, Answer}}), hibernate};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
handle_info(look, #state{left = []} = State) ->
    look_at_some(?BATCHES, State#state{began = clock(), left = lists:sort(processes()), stuck = 0});
handle_info(look, State) ->
    look_at_some(?BATCHES, State);
handle_info(_, State) ->
    {noreply, State}.

%% Internals

clock() -> quorate_deadline:now_ms().

look_at_some(_, #state{left = [], rows = Rows, began = Began} = State) ->
    Machines = quorate_isolated_usage:measure(),
    ok = publish(Machines, State),
    again(max(?PAUSE_MS, Began + ?EVERY_MS - clock())),
    CpuUs = quorate_cgroup:own_cpu_us(),
    Next = State#state{rows = [], before = lists:reverse(Rows), before_began = Began,
                       machines = Machines, cpu_us = CpuUs,
                       window = window(CpuUs, Machines, State)},
    {noreply, answer(Next), hibernate};
look_at_some(0, #state{rows = Rows} = State) ->
    Active = [Row || Row <- lists:sublist(Rows, ?BATCHES * ?AT_ONCE), Row#row.gain > 0],
    again(case length(Active) < ?ACTIVE_MIN of true -> 2 * ?PAUSE_MS; false -> ?PAUSE_MS end),
    {noreply, State};
look_at_some(Batches, #state{left = Left, before = Before, rows = Rows, stuck = Stuck} = State) ->
    {Batch, Rest, Later} = take(?AT_ONCE, Left, Before, []),
    {Seen, Stuck1} = weigh(Batch, Stuck),
    look_at_some(Batches - 1,
                 State#state{left = Rest, before = Later, rows = Seen ++ Rows, stuck = Stuck1}).

take(Count, Pids, Before, Taken) when Count =:= 0; Pids =:= [] ->
    {Taken, Pids, Before};
take(Count, [Pid | Pids], [#row{pid = Pid} = Row | Before], Taken) ->
    take(Count - 1, Pids, Before, [Row | Taken]);
take(Count, [Pid | _] = Pids, [#row{pid = Exited} | Before], Taken) when Exited < Pid ->
    take(Count, Pids, Before, Taken);
take(Count, [Pid | Pids], Before, Taken) ->
    take(Count - 1, Pids, Before, [#row{pid = Pid} | Taken]).

again(Ms) ->
    erlang:send_after(Ms, self(), look).

weigh(Rows, Stuck) when Stuck > ?STUCK_MAX ->
    {Rows, Stuck};
weigh(Rows, Stuck) ->
    try spawn_opt(?MODULE, look, [Rows], [monitor, {min_heap_size, 40 * ?AT_ONCE}]) of
        {Helper, Ref} ->
            receive
                {'DOWN', Ref, process, _, {rows, Seen}} -> {Seen, Stuck}
            after ?STUCK_MS ->
                true = erlang:demonitor(Ref, [flush]),
                true = exit(Helper, kill),
                weigh_halves(Rows, Stuck + 1)
            end
    catch
        error:system_limit -> {Rows, ?STUCK_MAX + 1} % ends the pass
    end.

%% Narrows down the process that doesn't answer, so that the others are counted.
weigh_halves([Row], Stuck) ->
    {[Row#row{gain = 0}], Stuck};
weigh_halves(Rows, Stuck) ->
    {Some, Others} = lists:split(length(Rows) div 2, Rows),
    {First, Stuck1} = weigh(Some, Stuck),
    {Second, Stuck2} = weigh(Others, Stuck1),
    {First ++ Second, Stuck2}.

%% @private
-spec look([#row{}]) -> no_return().
look(Rows) ->
    exit({rows, [update(Info, Row)
                 || #row{pid = Pid} = Row <- Rows,
                    [_ | _] = Info <- [process_info(Pid, [group_leader, reductions,
                                                          message_queue_len])]]}).

%% Reading the memory takes one reduction of the process.
update([{_, Leader}, {_, Reductions}, {_, Messages}],
       #row{leader = Leader, reductions = Before, messages = Messages} = Row)
  when Reductions - Before =< 1 ->
    Row#row{gain = 0};
update([{_, Leader}, {_, Reductions}, {_, Messages}], #row{pid = Pid, reductions = Before}) ->
    #row{pid = Pid, leader = Leader, reductions = Reductions, gain = Reductions - Before,
         messages = Messages, memory = case quorate_node_table:context(Leader) of
                                           {ok, _, _} -> read_memory(Pid);
                                           error -> none
                                       end}.

read_memory(Pid) ->
    case process_info(Pid, memory) of
        {_, Bytes} -> Bytes;
        undefined -> 0
    end.

%% A pass that was given up has no result.
publish(_, #state{stuck = Stuck}) when Stuck > ?STUCK_MAX ->
    ok;
publish(Machines, #state{rows = Rows} = State) ->
    All = by_sandbox(Rows),
    Bytes = isolated_bytes(Machines),
    Cpu = millicores(Machines, State),
    Weights = #{memory => fun({Leader, Sum}) -> Sum#row.memory + maps:get(Leader, Bytes, 0) end,
                reductions => fun({_, #row{gain = Gain}}) -> pace(Gain, State) end,
                messages => fun({_, #row{messages = Messages}}) -> Messages end,
                cpu => fun({Leader, _}) -> maps:get(Leader, Cpu, 0) end},
    quorate_node_table:put_heaviest(maps:map(fun(_, Weigh) -> with_ids(heaviest(Weigh, All)) end,
                                             Weights)).

window(_, _, #state{before_began = Then, stuck = Stuck})
  when Then =:= undefined; Stuck > ?STUCK_MAX ->
    undefined;
window(CpuUs, Machines, #state{before_began = Then, began = Now} = State) ->
    #window{from = Then, ms = max(1, Now - Then), cpu_us = max(0, CpuUs - State#state.cpu_us),
            millicores = millicores(Machines, State)}.

answer(#state{asking = {Count, Answer}, left = [], window = #window{}, before = Rows} = State) ->
    #window{from = From, ms = Ms, cpu_us = CpuUs, millicores = Millicores} = State#state.window,
    Processes = [{Row#row.pid, Row#row.leader} || Row <- Rows, Row#row.memory =/= none],
    Binaries = quorate_load_sample:binaries(Processes, State#state.binaries),
    Bytes = isolated_bytes(State#state.machines),
    PerSecond = fun(Amount) -> max(0, Amount) * 1000 div Ms end,
    Pass = #{age_ms => clock() - From,
             cpu => PerSecond(CpuUs),
             reductions => PerSecond(lists:sum([Gain || #row{gain = Gain} <- Rows])),
             sandboxes => [{Leader, PerSecond(Gain), 1000 * maps:get(Leader, Millicores, 0),
                            Memory + maps:get(Leader, Bytes, 0)}
                           || {Leader, #row{gain = Gain, memory = Memory}} <- by_sandbox(Rows)]},
    ok = Answer(quorate_load_sample:answer(Count, Pass, Binaries)),
    State#state{asking = undefined, binaries = Binaries};
answer(State) ->
    State.

isolated_bytes(Machines) ->
    maps:from_list([{Leader, Size} || {Leader, Size, _} <- maps:values(Machines)]).

by_sandbox(Rows) ->
    sums(lists:keysort(#row.leader, [Row || Row <- Rows, Row#row.memory =/= none])).

sums([#row{leader = Leader} = A, #row{leader = Leader} = B | Rest]) ->
    sums([A#row{gain = A#row.gain + B#row.gain, messages = A#row.messages + B#row.messages,
                memory = A#row.memory + B#row.memory} | Rest]);
sums([#row{leader = Leader} = Sum | Rest]) ->
    [{Leader, Sum} | sums(Rest)];
sums([]) ->
    [].

with_ids(Found) ->
    [{Id, Weight}
     || {Leader, Weight} <- Found, {ok, Id, _} <- [quorate_node_table:context(Leader)]].

millicores(_, #state{before_began = undefined}) ->
    #{};
millicores(Machines, #state{machines = Before, before_began = Then, began = Now}) ->
    maps:from_list(quorate_isolated_usage:cpu(Before, Machines, max(1, Now - Then))).

%% Reductions per second since the previous pass, without those of ended processes.
pace(_, #state{before_began = undefined}) -> 0;
pace(Gain, #state{before_began = Then, began = Now}) -> max(0, Gain) * 1000 div max(1, Now - Then).

%% @private
-spec heaviest(fun(({Key, Sum}) -> non_neg_integer()), [{Key, Sum}]) -> [{Key, pos_integer()}].
heaviest(Weigh, Rows) ->
    {_, Found} = lists:foldl(fun({Key, _} = Row, Kept) -> keep({Weigh(Row), Key}, Kept) end,
                             {0, []}, Rows),
    [{Key, Weight} || {Weight, Key} <- lists:reverse(Found)].

%% The lightest first, so that most items need only one comparison.
keep({0, _}, Kept) -> Kept;
keep(Row, {Count, Found}) when Count < ?HEAVIEST -> {Count + 1, lists:merge([Row], Found)};
keep({Weight, _} = Row, {Count, [{Least, _} | Found]}) when Weight > Least ->
    {Count, lists:merge([Row], Found)};
keep(_, Kept) -> Kept.
