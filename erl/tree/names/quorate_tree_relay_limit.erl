%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps lookups from filling a node. A relay that was looked up lasts as long as its tree, and
%% far more trees can sleep than a node has processes. So the relays of sleeping trees offer to
%% leave, and in a shortage this server accepts the offers of the least recently used. Programs
%% keep such pids, so they stay unless they are enough to matter.
-module(quorate_tree_relay_limit).
-behaviour(gen_server).

-export([start_link/1, offer/1, withdraw/1, is_held/0, queue_bytes/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("../quorate_tree.hrl").

%% Percent of the process limit. Idle servers are put to sleep only above these (quorate_admission).
-define(HIGH, 70).
-define(LOW, 60).
-define(ALWAYS_KEPT, 5).
%% Memory is short as for servers: this many percent below `max_load', or with this much left.
-define(MEMORY_MAX, 95).
-define(MEMORY_MARGIN, 5).
-define(RESERVE, (56 bsl 20)).
%% Fewer relays have too little memory to matter, as do those with a tenth of what is free.
-define(COUNT_MIN, 250).
-define(RELAY_BYTES, 3000).
-define(QUEUE_BYTES_MAX, (1 bsl 30)).
%% Each relay asks the members before it leaves.
-define(LEAVING_MAX, 10000).
%% Longer than a relay takes to leave.
-define(PASS_MS, 1500).

-record(state, {memory_max :: 1..100,
                groups :: [quorate_cgroup:group()],
                leaving = 0 :: non_neg_integer(),  % the relays that were asked since the last pass
                timer = none :: reference() | none}).

-spec start_link(MaxLoad :: map()) -> gen_server:start_ret().
start_link(MaxLoad) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, {MaxLoad, quorate_cgroup:find(memory)}, []).

%% @doc The calling relay may get `{?TAG, make_room}', once.
-spec offer(UsedAt :: integer()) -> ok.
offer(UsedAt) ->
    try ets:insert_new(?MODULE, {{UsedAt, self()}}) of
        true -> gen_server:cast(?MODULE, offered);
        false -> ok
    catch
        error:badarg -> ok % Quorate is stopping
    end.

-spec withdraw(UsedAt :: integer()) -> ok.
withdraw(UsedAt) ->
    try ets:delete(?MODULE, {UsedAt, self()}) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns whether anybody but quorate_tree_name_table would notice the calling relay's exit.
-spec is_held() -> boolean().
is_held() ->
    [{_, Watchers}, {_, Links}] = process_info(self(), [monitored_by, links]),
    length(lists:usort(Watchers)) > 1 orelse Links =/= [].

%% @doc Returns how much memory the node can spare for the queue of a relay.
-spec queue_bytes() -> non_neg_integer().
queue_bytes() ->
    try gen_server:call(?MODULE, queue_bytes)
    catch exit:_ -> 0
    end.

-spec init({MaxLoad :: map(), [quorate_cgroup:group()]}) -> {ok, #state{}}.
init({MaxLoad, Groups}) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    {ok, #state{memory_max = maps:get(memory, MaxLoad, ?MEMORY_MAX), groups = Groups}}.

-spec handle_call(queue_bytes, gen_server:from(), #state{}) -> {reply, non_neg_integer(), #state{}}.
handle_call(queue_bytes, _, #state{groups = Groups} = State) ->
    case quorate_os:memory(Groups) of
        {_, infinity} -> {reply, ?QUEUE_BYTES_MAX, State};
        {_, Free} -> {reply, min(?QUEUE_BYTES_MAX, Free div 4), State}
    end.

-spec handle_cast(offered, #state{}) -> {noreply, #state{}}.
handle_cast(offered, State) -> {noreply, with_timer(make_room(for_processes(State), State))}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({timeout, Timer, pass}, #state{timer = Timer} = Before) ->
    State = Before#state{leaving = 0, timer = none},
    case ets:info(?MODULE, size) of
        0 ->
            {noreply, State};
        Offers ->
            Count = max(for_processes(State), for_memory(Offers, State)),
            {noreply, with_timer(make_room(Count, State))}
    end;
handle_info(_, State) ->
    {noreply, State}.

%% Internals

for_processes(#state{leaving = Leaving}) ->
    Staying = erlang:system_info(process_count) - Leaving,
    Limit = erlang:system_info(process_limit),
    Surplus = max(0, ets:info(?MODULE, size) - Limit * ?ALWAYS_KEPT div 100),
    case Staying * 100 >= Limit * ?HIGH of
        true -> min(Surplus, Staying - Limit * ?LOW div 100);
        false -> 0
    end.

for_memory(Offers, _) when Offers =< ?COUNT_MIN ->
    0;
for_memory(Offers, #state{memory_max = Max, groups = Groups}) ->
    case quorate_os:memory(Groups) of
        {_, Free} when Free > 10 * Offers * ?RELAY_BYTES -> 0;
        {Percent, Free} when Percent >= Max - ?MEMORY_MARGIN; Free < ?RESERVE -> Offers div 4;
        _ -> 0
    end.

make_room(Count, #state{leaving = Leaving} = State) when Count =:= 0; Leaving >= ?LEAVING_MAX ->
    State;
make_room(Count, #state{leaving = Leaving} = State) ->
    case ets:first(?MODULE) of
        {_, Relay} = Key ->
            true = ets:delete(?MODULE, Key),
            Relay ! {?TAG, make_room},
            ok = log_once(),
            make_room(Count - 1, State#state{leaving = Leaving + 1});
        '$end_of_table' ->
            State
    end.

with_timer(#state{timer = none} = State) ->
    State#state{timer = erlang:start_timer(?PASS_MS, self(), pass)};
with_timer(State) ->
    State.

log_once() ->
    case quorate_log:is_first(?MODULE) of
        true ->
            logger:notice("quorate: this node is short of processes or memory, so looked-up pids "
                          "of sleeping trees exit. Call a tree by its name, or monitor a pid that "
                          "you keep");
        false ->
            ok
    end.
