%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Polls the reductions of idle sandboxes, which then need no timers. Reading reductions
%% doesn't wake a process, and costs a hundredth of a checkpoint.
%%
%% A sandbox gets the message `{quorate_idle_monitor, changed}' once, when one of its processes has
%% run or exited, or when its state was written. Spurious messages are possible.
-module(quorate_idle_monitor).
-behaviour(gen_server).

-export([start_link/0, add/3, delete/1, saved/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([poll/2]).

-export_type([key/0, writes/0]).

-opaque key() :: {Period :: pos_integer(), Sandbox :: pid()}.
-type writes() :: {quorate_node_table:counters(), quorate_writer:mark()} | any.
-type row() :: {key(), [{pid(), Reductions :: non_neg_integer()}], writes()}.

%% The sandboxes of one period are polled together.
-define(PERIODS, [20000, 10000, 5000, 2000, 1000, 500, 200, 100, 50, 20]).
-define(BATCH, 500).
-define(STUCK_MS, 250).
%% Reading the memory of a process takes one reduction of it. Any message takes more.
-define(NOISE, 1).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Polls for the calling sandbox, at least once in `Ms'. `error': the sandbox has to keep its
%% timers.
-spec add(non_neg_integer(), [{pid(), non_neg_integer()}], writes()) -> {ok, key()} | error.
add(Ms, Reductions, Writes) ->
    case lists:search(fun(Period) -> Period =< Ms end, ?PERIODS) of
        {value, Period} ->
            try ets:insert(?MODULE, {{Period, self()}, Reductions, Writes}) of
                true ->
                    ok = gen_server:cast(?MODULE, {added, Period}),
                    {ok, {Period, self()}}
            catch
                error:badarg -> error
            end;
        false ->
            error
    end.

-spec delete(key()) -> ok.
delete(Key) ->
    try ets:delete(?MODULE, Key) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns the sandboxes whose saved state was current at the last poll.
-spec saved() -> [pid()].
saved() ->
    try
        ets:select(?MODULE, [{{{'_', '$1'}, '_', {'_', '_'}}, [], ['$1']}])
    catch
        error:badarg -> []
    end.

%% The state is the list of the periods that are being polled.
-spec init([]) -> {ok, [pos_integer()]}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, ordered_set, public]),
    %% After a restart the rows are lost.
    _ = [Sandbox ! {?MODULE, changed} || #{sandbox := Sandbox} <- quorate_node_table:list()],
    {ok, []}.

-spec handle_call(term(), gen_server:from(), State) -> {reply, {error, unknown}, State}.
handle_call(_, _, Periods) ->
    {reply, {error, unknown}, Periods}.

-spec handle_cast(term(), [pos_integer()]) -> {noreply, [pos_integer()]}.
handle_cast({added, Period}, Periods) ->
    case lists:member(Period, Periods) of
        true ->
            {noreply, Periods};
        false ->
            _ = erlang:send_after(Period, self(), {pass, Period}),
            {noreply, [Period | Periods]}
    end;
handle_cast(_, Periods) ->
    {noreply, Periods}.

%% One batch for each message, so that a long pass doesn't delay shorter periods.
-spec handle_info(term(), [pos_integer()]) -> {noreply, [pos_integer()]}.
handle_info({pass, Period}, Periods) ->
    Next = quorate_deadline:in(Period),
    case ets:select(?MODULE, [{{{Period, '_'}, '_', '_'}, [], ['$_']}], ?BATCH) of
        '$end_of_table' -> {noreply, lists:delete(Period, Periods)};
        Selected -> batch(Selected, Period, Next), {noreply, Periods}
    end;
handle_info({batch, Continuation, Period, Next}, Periods) ->
    batch(ets:select(Continuation), Period, Next),
    {noreply, Periods};
handle_info(_, Periods) ->
    {noreply, Periods}.

%% @private
-spec poll([row()], atomics:atomics_ref()) -> ok.
poll(Rows, Position) ->
    lists:foreach(fun({Key, Reductions, Writes}) ->
                          _ = lists:all(fun is_idle/1, Reductions) andalso is_unwritten(Writes)
                              orelse wake(Key),
                          ok = atomics:add(Position, 1, 1)
                  end, Rows).

%% Internals

batch('$end_of_table', Period, Next) ->
    _ = erlang:send_after(Next, self(), {pass, Period}, [{abs, true}]),
    ok;
batch({Rows, Continuation}, Period, Next) ->
    self() ! {batch, Continuation, Period, Next},
    poll_in_helper(Rows).

%% A process in native code doesn't answer. It is not idle either.
poll_in_helper(Rows) ->
    Position = atomics:new(1, []),
    try spawn_monitor(?MODULE, poll, [Rows, Position]) of
        {Helper, Ref} ->
            receive {'DOWN', Ref, process, _, _} -> ok
            after ?STUCK_MS -> true = erlang:demonitor(Ref, [flush]), exit(Helper, kill)
            end,
            case lists:nthtail(atomics:get(Position, 1), Rows) of
                [] -> ok;
                [{Key, _, _} | Rest] -> ok = wake(Key), poll_in_helper(Rest)
            end
    catch
        error:system_limit -> poll(Rows, Position)
    end.

is_idle({Pid, Before}) ->
    case process_info(Pid, reductions) of
        {_, Reductions} -> Reductions - Before =< ?NOISE;
        undefined -> false
    end.

is_unwritten(any) -> true;
is_unwritten({Counters, Mark}) -> quorate_node_table:writes(Counters, begun) =:= Mark.

wake({_, Sandbox} = Key) ->
    ok = delete(Key),
    Sandbox ! {?MODULE, changed},
    ok.
