%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reports the spans of this node to its member, in batches. Spans wait here while there is
%% no member.
%%
%% Recording never blocks. Each class of spans has a budget per second, which the recording
%% process checks before it sends anything, and only this process renews. So the mailbox is
%% bounded even if this process is blocked. Dropped spans are counted.
-module(quorate_trace_buffer).
-behaviour(gen_server).

-export([new/0, start_link/0, has_space/1, add/2, flush/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type class() :: sampled | problem | event.

-define(FLUSH_MS, 100).
-define(BUDGET_MS, 1000).
%% For each class. A long span counts once for each 512 bytes.
-define(BUDGET, 5000).
-define(UNIT_BYTES, 512).
-define(WAITING_MAX, 3 * ?BUDGET).
%% Keep-alives share the connection, so messages are short.
-define(BATCH_MAX, 250).
-define(CLASSES, 3).
-define(DROPPED, 4).

-record(state, {spans = [] :: [{pos_integer(), quorate_trace:span()}], % newest first
                units = 0 :: non_neg_integer(),
                timer :: reference() | undefined,
                renewed_at :: integer()}).

-spec new() -> ok.
new() ->
    case persistent_term:get(?MODULE, none) of
        none -> persistent_term:put(?MODULE, atomics:new(?DROPPED, []));
        _ -> ok
    end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Returns whether a span would be accepted now. If not, it counts as dropped.
-spec has_space(class()) -> boolean().
has_space(Class) ->
    Budgets = persistent_term:get(?MODULE),
    atomics:get(Budgets, index(Class)) < ?BUDGET orelse drop(1) =/= ok.

-spec add(class(), quorate_trace:span()) -> ok | {error, busy}.
add(Class, Span) ->
    Units = 1 + erlang:external_size(Span) div ?UNIT_BYTES,
    case atomics:add_get(persistent_term:get(?MODULE), index(Class), Units) =< ?BUDGET of
        true -> gen_server:cast(?MODULE, {add, Units, Span});
        false -> ok = drop(1), {error, busy}
    end.

%% @doc Returns when the spans are on their way, so that later messages to the member follow them.
-spec flush(timeout()) -> ok | {error, timeout}.
flush(Timeout) ->
    try gen_server:call(?MODULE, flush, Timeout)
    catch exit:_ -> {error, timeout}
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    _ = process_flag(message_queue_data, off_heap),
    _ = renew(),
    {ok, #state{renewed_at = quorate_deadline:now_ms()}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok, #state{}}.
handle_call(_, _, State) ->
    {reply, ok, report(State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({add, Units, Span}, #state{spans = Spans, units = Waiting} = State)
  when Waiting + Units =< ?WAITING_MAX ->
    {noreply, arm(State#state{spans = [{Units, Span} | Spans], units = Waiting + Units})};
handle_cast(_, State) ->
    ok = drop(1),
    {noreply, arm(State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
handle_info({timeout, Timer, flush}, #state{timer = Timer, renewed_at = At} = Before) ->
    State = report(Before#state{timer = undefined}),
    Now = quorate_deadline:now_ms(),
    case Now - At >= ?BUDGET_MS of
        true ->
            case {renew(), State#state.spans} of
                {0, []} -> {noreply, State#state{renewed_at = Now}, hibernate};
                _ -> {noreply, arm(State#state{renewed_at = Now})}
            end;
        false ->
            {noreply, arm(State)}
    end;
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> #state{}.
terminate(_, State) ->
    report(State).

%% Internals

index(sampled) -> 1;
index(problem) -> 2;
index(event) -> 3.

drop(Count) -> atomics:add(persistent_term:get(?MODULE), ?DROPPED, Count).

%% Returns how much was used.
renew() ->
    Budgets = persistent_term:get(?MODULE),
    lists:sum([atomics:exchange(Budgets, Index, 0) || Index <- lists:seq(1, ?CLASSES)]).

arm(#state{timer = undefined} = State) ->
    State#state{timer = erlang:start_timer(?FLUSH_MS, self(), flush)};
arm(State) ->
    State.

report(#state{spans = Spans} = State) ->
    Left = case quorate_node_table:members() of
               [Member | _] -> send(Member, lists:reverse(Spans));
               [] -> lists:reverse(Spans)
           end,
    State#state{spans = lists:reverse(Left), units = lists:sum([Units || {Units, _} <- Left])}.

%% Returns the spans that were not sent.
send(Member, Spans) ->
    {Batch, Rest} = take(?BATCH_MAX, Spans, []),
    Dropped = atomics:exchange(persistent_term:get(?MODULE), ?DROPPED, 0),
    case {Dropped, Batch} of
        {0, []} ->
            [];
        _ ->
            case say(Member, {quorate, 1, spans, {Dropped, Batch}}) of
                ok when Rest =:= [] -> [];
                ok -> send(Member, Rest);
                unsent -> ok = drop(Dropped), Spans
            end
    end.

say(local, Message) ->
    case whereis(quorate_local) of
        undefined -> ok;
        Pid -> Pid ! Message, ok
    end;
say(Member, Message) ->
    quorate_remote:send({quorate, Member}, Message, noconnect).

take(Left, [{Units, Span} | Rest], Batch) when Left > 0 -> take(Left - Units, Rest, [Span | Batch]);
take(_, Rest, Batch) -> {lists:reverse(Batch), Rest}.
