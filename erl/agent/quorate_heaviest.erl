%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the heaviest sandboxes of this node by memory, reductions per second, and
%% message queue length, and isolated sandboxes by CPU time. The agent reports them to its member.
%%
%% The weight of a sandbox is the sum over all processes with its group leader, without
%% shared binaries. All processes are examined every 5 s at low priority, at most 5,000
%% a second. Reading the memory of a process wakes it, which costs ten times as much as the rest.
%% So the memory is remembered, and only read again after the process has run.
%%
%% A process in native code doesn't answer. So helper processes ask, and processes that
%% block them are left out.
-module(quorate_heaviest).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([look/2, heaviest/2]).

-export_type([lists/0]).

-type lists() :: #{memory | reductions | messages | cpu => [{quorate:id(), pos_integer()}]}.
-type weights() :: #{Leader :: pid() =>
                         {quorate:id(), Memory :: non_neg_integer(),
                          Reductions :: non_neg_integer(), Messages :: non_neg_integer()}}.

%% {Pid, Reductions, Messages, Memory} of the last pass, and of this pass.
-type memory() :: {ets:table(), ets:table()}.

-define(EVERY_MS, 5000).
-define(AT_ONCE, 250).
-define(PAUSE_MS, 50).
-define(STUCK_MS, 250).
%% If more helpers are blocked in one pass, the node is overloaded, and the pass ends.
-define(STUCK_MAX, 30).
-define(HEAVIEST, 20).

-record(state,
        {began = 0 :: integer(), % the look under way
         left = [] :: [pid()],   % to be looked at; none: the next look begins
         weights = #{} :: weights(),
         stuck = 0 :: non_neg_integer(),
         memory :: memory(),
         before = #{} :: weights(), % of the last look
         machines = #{} :: quorate_isolated_usage:usage(), % likewise
         before_began :: integer() | undefined}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{spawn_opt, [{priority, low}]}]).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    self() ! look,
    {ok, #state{memory = {ets:new(?MODULE, [public]), ets:new(?MODULE, [public])}}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
handle_info(look, #state{left = []} = State) ->
    look_at_some(State#state{began = clock(), left = processes(), weights = #{}, stuck = 0});
handle_info(look, State) ->
    look_at_some(State);
handle_info(_, State) ->
    {noreply, State}.

%% Internals

clock() -> quorate_deadline:now_ms().

look_at_some(#state{left = Left, weights = Weights, stuck = Stuck, began = Began} = State) ->
    {Pids, Rest} = take(?AT_ONCE, Left, []),
    {Last, This} = Memory = State#state.memory,
    {Weights1, Stuck1} = weigh(Pids, Memory, {Weights, Stuck}),
    State1 = State#state{left = Rest, weights = Weights1, stuck = Stuck1},
    case Rest of
        [] ->
            Machines = quorate_isolated_usage:measure(),
            ok = publish(Machines, State1),
            true = ets:delete_all_objects(Last),
            again(max(?PAUSE_MS, Began + ?EVERY_MS - clock())),
            {noreply, State1#state{weights = #{}, before = Weights1, before_began = Began,
                                   memory = {This, Last}, machines = Machines}, hibernate};
        [_ | _] ->
            again(?PAUSE_MS),
            {noreply, State1}
    end.

take(Count, [Pid | Rest], Taken) when Count > 0 -> take(Count - 1, Rest, [Pid | Taken]);
take(_, Rest, Taken) -> {Taken, Rest}.

again(Ms) ->
    erlang:send_after(Ms, self(), look).

weigh([], _, Sum) ->
    Sum;
weigh(_, _, {_, Stuck} = Sum) when Stuck > ?STUCK_MAX ->
    Sum;
weigh(Pids, Memory, {Weights, Stuck}) ->
    try spawn_opt(?MODULE, look, [Pids, Memory], [monitor, {priority, low}]) of
        Helper -> await_helper(Helper, Pids, Memory, {Weights, Stuck})
    catch
        error:system_limit -> {Weights, ?STUCK_MAX + 1} % ends the pass
    end.

await_helper({Helper, Ref}, Pids, Memory, {Weights, Stuck}) ->
    receive
        {'DOWN', Ref, process, _, {weights, More}} ->
            {maps:merge_with(fun(_, A, B) -> add(A, B) end, Weights, More), Stuck}
    after ?STUCK_MS ->
        true = erlang:demonitor(Ref, [flush]),
        true = exit(Helper, kill),
        weigh_halves(Pids, Memory, {Weights, Stuck + 1})
    end.

%% Narrows down the process that doesn't answer, so that the others are counted.
weigh_halves([_], _, Sum) ->
    Sum;
weigh_halves(Pids, Memory, Sum) ->
    {Some, Others} = lists:split(length(Pids) div 2, Pids),
    weigh(Others, Memory, weigh(Some, Memory, Sum)).

add({Id, Memory1, Reductions1, Messages1}, {_, Memory2, Reductions2, Messages2}) ->
    {Id, Memory1 + Memory2, Reductions1 + Reductions2, Messages1 + Messages2}.

%% @private
-spec look([pid()], memory()) -> no_return().
look(Pids, Memory) ->
    Weigh = fun(Pid, Weights) -> weigh_one(Pid, Memory, Weights) end,
    exit({weights, lists:foldl(Weigh, #{}, Pids)}).

weigh_one(Pid, Memory, Weights) ->
    case process_info(Pid, [group_leader, reductions, message_queue_len]) of
        [{_, Leader}, {_, Reductions}, {_, Messages}] ->
            case quorate_node_table:context(Leader) of
                {ok, Id, _} ->
                    Weight = {Id, memory(Pid, Reductions, Messages, Memory), Reductions, Messages},
                    maps:update_with(Leader, fun(Sum) -> add(Sum, Weight) end, Weight, Weights);
                error ->
                    Weights
            end;
        undefined ->
            Weights
    end.

%% Reading the memory takes one reduction of the process.
memory(Pid, Reductions, Messages, {Last, This}) ->
    Row = case ets:take(Last, Pid) of
              [{_, Before, Messages, _} = Known] when Reductions - Before =< 1 -> Known;
              _ -> {Pid, Reductions, Messages, read_memory(Pid)}
          end,
    true = ets:insert(This, Row),
    element(4, Row).

read_memory(Pid) ->
    case process_info(Pid, memory) of
        {_, Bytes} -> Bytes;
        undefined -> 0
    end.

%% A pass that was given up has no result.
publish(_, #state{stuck = Stuck}) when Stuck > ?STUCK_MAX ->
    ok;
publish(Machines, #state{weights = Weights} = State) ->
    All = maps:to_list(Weights),
    Bytes = maps:from_list([{Leader, Size} || {Leader, Size, _} <- maps:values(Machines)]),
    Cpu = millicores(Machines, State),
    quorate_node_table:put_heaviest(
      #{memory => heaviest(fun({Leader, {_, Memory, _, _}}) -> Memory + maps:get(Leader, Bytes, 0)
                           end, All),
        reductions => heaviest(fun(Row) -> pace(Row, State) end, All),
        messages => heaviest(fun({_, {_, _, _, Messages}}) -> Messages end, All),
        cpu => heaviest(fun({Leader, _}) -> maps:get(Leader, Cpu, 0) end, All)}).

millicores(_, #state{before_began = undefined}) ->
    #{};
millicores(Machines, #state{machines = Before, before_began = Then, began = Now}) ->
    maps:from_list(quorate_isolated_usage:cpu(Before, Machines, max(1, Now - Then))).

%% Reductions per second since the previous pass, without those of ended processes.
pace(_, #state{before_began = undefined}) ->
    0;
pace({Leader, {_, _, Reductions, _}}, #state{before = Before, before_began = Then,
                                             began = Now}) ->
    Last = case Before of
               #{Leader := {_, _, Number, _}} -> Number;
               #{} -> 0
           end,
    max(0, Reductions - Last) * 1000 div max(1, Now - Then).

%% @private
-spec heaviest(fun((Row) -> non_neg_integer()), [Row]) -> [{quorate:id(), pos_integer()}]
              when Row :: {pid(), tuple()}.
heaviest(Weigh, Rows) ->
    {_, Found} = lists:foldl(fun({_, Sums} = Row, Kept) ->
                                     keep({Weigh(Row), element(1, Sums)}, Kept)
                             end, {0, []}, Rows),
    [{Id, Weight} || {Weight, Id} <- lists:reverse(Found)].

%% The lightest first, so that most items need only one comparison.
keep({0, _}, Kept) -> Kept;
keep(Row, {Count, Found}) when Count < ?HEAVIEST -> {Count + 1, lists:merge([Row], Found)};
keep(Row, {Count, [Least | Found]}) when Row > Least -> {Count, lists:merge([Row], Found)};
keep(_, Kept) -> Kept.
