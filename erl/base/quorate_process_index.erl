%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An index of this node's processes by group leader and parent, so that stopping a sandbox
%% doesn't have to examine all of them. It only names candidates for {@link quorate_process_tree},
%% and answers with all processes whenever it might be incomplete.
%%
%% A meta trace of the functions that spawn reports each new process. Unlike the tracing of a
%% process, it needs no trace flags, so users can trace any process with any tracer, on OTP 25
%% too. Helpers examine the new processes after each search, or when a batch is full; until then
%% they are candidates for every key.
%%
%% Listing the processes of even a small node costs as much as indexing a batch, since the runtime
%% walks its whole process table. So a small node has an index while searches are frequent. The
%% index is dropped when
%%
%% ```
%%   a user changes or clears one of these trace patterns (users' patterns are never replaced)
%%   a trace session ends in OTP 27 (quorate_index_probe)
%%   spawn_request starts a local process: its result doesn't tell the pid
%%   a process becomes sensitive: it is not traced any more
%%   processes are spawned faster than this server can follow
%%   a small node spawns a whole batch between two searches
%% '''
%%
%% A later stop builds it again, at most once in 5 s.
-module(quorate_process_index).
-behaviour(gen_server).

-export([start_link/0, candidates/1, is_free/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([examine/3]).

-define(PROCESSES_MIN, 2000).
-define(CHECK_SIZE_MS, 1000).
-define(REBUILD_MS, 5000).
%% Between two searches that make a small node build the index.
-define(FREQUENT_MS, 1000).
-define(BATCH, 250).
-define(BACKLOG_MAX, 50000).
-define(ANSWER_MS, 1000).
%% The index is built again when it has this many rows more than twice the number of processes.
-define(EXITED_MAX, 10000).

%% Reports only the result. The arguments may be large, and would be copied.
-define(RESULT, [{'_', [], [{message, false}, {return_trace}]}]).
-define(CALL, []).
-define(SPAWNS, [{{erlang, spawn, 3}, ?RESULT},
                 {{erlang, spawn_link, 3}, ?RESULT},
                 {{erlang, spawn_opt, 4}, ?RESULT},
                 {{erts_internal, spawn_request, 4}, ?RESULT},
                 %% The first function of a process that another node has spawned.
                 {{erts_internal, dist_spawn_init, 1}, ?CALL},
                 {{erlang, group_leader, 2}, ?CALL}]).
-define(SENSITIVE, [{{erlang, process_flag, 2}, [{[sensitive, true], [], []}]}]).

%% The rows are `{{Key, Pid}}'. The key is the group leader for a process of a sandbox, else the
%% parent. `{{Leader, untraced}}': the sandbox may have a sensitive process.
-record(state,
        {table :: ets:table(),
         is_complete = false :: boolean(),
         built :: integer() | undefined,
         scanned :: integer() | undefined,      % the last search without the index
         may_be_sensitive :: boolean(),         % a process of some sandbox
         new = [] :: [pid()],
         new_count = 0 :: non_neg_integer(),
         batches = #{} :: #{Helper :: pid() => [pid()]}}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    %% An off-heap mailbox may reorder messages of different senders.
    gen_server:start_link({local, ?MODULE}, ?MODULE, [],
                          [{spawn_opt, [{priority, high}, {message_queue_data, on_heap}]}]).

%% @doc Returns at least the processes whose group leader or parent is one of the keys.
-spec candidates([pid()]) -> [pid()].
candidates(Keys) ->
    case ask(Keys) of
        {ok, Pids} -> Pids;
        _ -> processes()
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    self() ! check_size,
    ok = quorate_index_probe:arm(processes),
    {ok, #state{table = ets:new(?MODULE, [ordered_set, public]),
                may_be_sensitive = not trace(?SENSITIVE) orelse quorate_node_table:list() =/= []}}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({candidates, Keys}, From, #state{is_complete = true} = State) ->
    ok = untrace_if_broken(),
    case is_traced(?SPAWNS ++ ?SENSITIVE) of
        true ->
            gen_server:reply(From, lookup(Keys, State)),
            {noreply, examine_new(State)};
        false ->
            {reply, all, drop(State)}
    end;
handle_call({candidates, _}, From, #state{built = Built, scanned = Scanned} = Before) ->
    gen_server:reply(From, all),
    State = Before#state{scanned = quorate_deadline:now_ms()},
    IsUseful = is_large() orelse is_within(?FREQUENT_MS, Scanned),
    case IsUseful andalso not is_within(?REBUILD_MS, Built) of
        true -> {noreply, build(State)};
        false -> {noreply, State}
    end;
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({trace_ts, _, call, {erlang, process_flag, _}, _}, State) ->
    {noreply, drop(State#state{may_be_sensitive = true})};
handle_info(check_size, #state{is_complete = IsComplete} = State) ->
    case is_large() of
        true when IsComplete ->
            {noreply, State};
        true ->
            {noreply, build(State)};
        false ->
            _ = erlang:send_after(?CHECK_SIZE_MS, self(), check_size),
            {noreply, State}
    end;
handle_info(_, #state{is_complete = false} = State) ->
    {noreply, State};
handle_info({trace_ts, Parent, return_from, _, Result, _}, State) when Parent =/= self() ->
    {noreply, case Result of
                  {Pid, _Monitor} -> add(Pid, State);
                  Pid when is_pid(Pid) -> add(Pid, State);
                  _Request -> drop(State)
              end};
handle_info({trace_ts, Pid, call, {erts_internal, dist_spawn_init, _}, _}, State) ->
    {noreply, add(Pid, State)};
handle_info({trace_ts, _, call, {erlang, group_leader, [Leader, Pid]}, _}, State)
  when is_pid(Pid), node(Pid) =:= node() ->
    true = ets:insert(State#state.table, {{Leader, Pid}}),
    {noreply, State};
handle_info({'EXIT', Helper, Reason}, #state{batches = Batches} = State)
  when is_map_key(Helper, Batches) ->
    case Reason of
        normal -> {noreply, State#state{batches = maps:remove(Helper, Batches)}};
        _ -> {noreply, drop(State)}
    end;
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_, _) ->
    untrace(?SPAWNS ++ ?SENSITIVE).

%% @private
-spec examine([pid()], ets:table(), boolean()) -> ok.
examine(Pids, Table, MayBeSensitive) ->
    true = ets:insert(Table, rows(Pids, MayBeSensitive)),
    ok.

%% Internals

is_large() -> erlang:system_info(process_count) >= ?PROCESSES_MIN.

is_within(_, undefined) -> false;
is_within(Ms, At) -> quorate_deadline:now_ms() - At < Ms.

%% Trace messages may be under way. A scheduler in native code delays them.
ask(Keys) ->
    Ref = erlang:trace_delivered(all),
    receive
        {trace_delivered, all, Ref} ->
            try gen_server:call(?MODULE, {candidates, Keys}, ?ANSWER_MS)
            catch exit:_ -> all
            end
    after ?ANSWER_MS ->
        all
    end.

lookup(Keys, #state{table = Table, new = New, batches = Batches}) ->
    Found = lists:foldl(fun(Key, Pids) -> under(Key, {Key, 0}, Table, Pids) end, [], Keys),
    case lists:member(untraced, Found) of
        true -> all;
        false -> {ok, lists:append([Found, New | maps:values(Batches)])}
    end.

under(Key, Before, Table, Pids) ->
    case ets:next(Table, Before) of
        {Key, Pid} = Row -> under(Key, Row, Table, [Pid | Pids]);
        _ -> Pids
    end.

rows([], _) ->
    [];
rows([Pid | Rest], MayBeSensitive) ->
    Rows = rows(Rest, MayBeSensitive),
    case process_info(Pid, [group_leader, parent]) of
        [{_, Leader}, {_, Parent}] ->
            case quorate_node_table:context(Leader) of
                {ok, _, _} ->
                    %% The dictionary of a sensitive process appears to be empty.
                    case MayBeSensitive
                        andalso process_info(Pid, dictionary) =:= {dictionary, []} of
                        true -> [{{Leader, Pid}}, {{Leader, untraced}} | Rows];
                        false -> [{{Leader, Pid}} | Rows]
                    end;
                error ->
                    [{{Parent, Pid}} | Rows]
            end;
        undefined ->
            Rows
    end.

add(Pid, #state{new = New, new_count = Count} = State) when Count + 1 < ?BATCH ->
    State#state{new = [Pid | New], new_count = Count + 1};
add(Pid, #state{new = New} = State) ->
    case is_large() of
        true -> examine_new(State#state{new = [Pid | New]});
        false -> drop(State)
    end.

examine_new(#state{table = Table, new = New, batches = Batches} = State) ->
    {_, Backlog} = process_info(self(), message_queue_len),
    Rows = ets:info(Table, size) + ?BATCH * map_size(Batches),
    RowsMax = 2 * erlang:system_info(process_count) + ?EXITED_MAX,
    if
        Backlog > ?BACKLOG_MAX -> drop(State);
        Rows > RowsMax -> build(State);
        true -> start_helpers(New, false, State#state{new = [], new_count = 0})
    end.

%% The processes are listed after the trace has begun, so that none is missed.
build(#state{may_be_sensitive = Before} = State) ->
    ok = untrace_if_broken(),
    MayBeSensitive = Before orelse not is_traced(?SENSITIVE),
    State1 = (clear(State))#state{built = quorate_deadline:now_ms(),
                                  may_be_sensitive = MayBeSensitive},
    case trace(?SENSITIVE ++ ?SPAWNS) of
        true -> start_helpers(processes(), MayBeSensitive, State1#state{is_complete = true});
        false -> drop(State1)
    end.

drop(State) ->
    ok = untrace(?SPAWNS),
    (clear(State))#state{is_complete = false}.

clear(#state{table = Table, batches = Batches} = State) ->
    lists:foreach(fun(Helper) -> true = exit(Helper, kill) end, maps:keys(Batches)),
    true = ets:delete_all_objects(Table),
    State#state{new = [], new_count = 0, batches = #{}}.

start_helpers([], _, State) ->
    State;
start_helpers(Pids, MayBeSensitive, #state{table = Table, batches = Batches} = State) ->
    {Batch, Rest} = take(?BATCH, Pids, []),
    try spawn_link(?MODULE, examine, [Batch, Table, MayBeSensitive]) of
        Helper ->
            start_helpers(Rest, MayBeSensitive, State#state{batches = Batches#{Helper => Batch}})
    catch
        error:system_limit -> drop(State)
    end.

take(Count, [Pid | Rest], Taken) when Count > 0 -> take(Count - 1, Rest, [Pid | Taken]);
take(_, Rest, Taken) -> {Taken, Rest}.

%% Internals: trace patterns

%% Returns false, and changes nothing, if a user traces one of the functions in a way that excludes
%% this meta trace.
trace(Patterns) ->
    Missing = [Pattern || Pattern <- Patterns, not is_traced([Pattern])],
    lists:all(fun({Function, _}) -> is_free(Function) end, Missing)
        andalso lists:all(fun({Function, Match}) ->
                                  erlang:trace_pattern(Function, Match, [{meta, self()}]) =:= 1
                          end, Missing).

untrace(Patterns) ->
    lists:foreach(fun({Function, _}) -> erlang:trace_pattern(Function, false, [meta]) end,
                  [Pattern || Pattern <- Patterns, is_traced([Pattern])]).

untrace_if_broken() ->
    case quorate_index_probe:is_intact(processes) of
        true -> ok;
        false -> ok = untrace(?SPAWNS ++ ?SENSITIVE), quorate_index_probe:arm(processes)
    end.

is_traced(Patterns) ->
    lists:all(fun({Function, _}) -> erlang:trace_info(Function, meta) =:= {meta, self()} end,
              Patterns).

%% @doc Returns whether a meta trace of this function would replace no pattern of a user.
-spec is_free(mfa()) -> boolean().
is_free(Function) ->
    erlang:trace_info(Function, traced) =/= {traced, global}
        andalso case erlang:trace_info(Function, meta) of
                    {meta, Tracer} when is_pid(Tracer) -> not is_process_alive(Tracer);
                    {meta, Tracer} -> Tracer =:= false orelse Tracer =:= []
                end.
