%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Caches the processes that were found under names, so that the next call needs no lookup.
%% Misses are never cached.
%%
%% An entry is removed when its process exits or its node is lost, because this process monitors
%% it. (Beyond a limit it doesn't, since a monitor takes more memory than an entry.) With each
%% renewal of the lease, the member sends the agent all names that were unregistered (`names' in
%% c_src/node/workers/README.md). Each batch of these invalidations renews the cache for
%% one lease period, so an entry is never staler than that.
%%
%% ```
%%   caller --- round, find ------------> table, atomics
%%     |    --- the cluster is asked ---> member
%%     +------- remember -------> this process <--- updates, attached, clear --- agent
%% '''
%%
%% A lookup's result may be in flight while an invalidation arrives. So the caller reads the
%% `round' before it asks. Each batch of invalidations starts a new round, and results of earlier
%% rounds are not cached.
-module(quorate_name_cache).
-behaviour(gen_server).

-export([new/0, start_link/0, find/1, round/0, remember/4, forget/1]).
-export([index/0, attached/1, updates/2, clear/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([round/0, updates/0]).

%% The most remembered names, and how many go at once when there are more.
-define(NAMES_MAX, 1000000).
-define(FORGET_AT_ONCE, 1000).
%% The most monitored processes.
-define(MONITORS_MAX, 200000).

%% Atomics.
-define(UNTIL, 1).
-define(ROUND, 2).
-define(INDEX, 3).
-define(NEVER, -(1 bsl 63)).

-type round() :: integer() | none.
%% `none': nothing can be remembered now.
-type updates() :: {Index :: non_neg_integer(),
                 all | [{Name :: binary(), quorate:epoch()} | {node(), quorate:epoch()}]}.
%% What was freed in the log until this index: names, which had that epoch, and all names of
%% nodes that had lost their lease by then. `all': the member doesn't know it.

-record(state, {atomics :: atomics:atomics_ref(),
                cursor = none :: none | term()}). % where to forget next

%% @doc Makes room for what processes read without a message.
-spec new() -> ok.
new() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined -> persistent_term:put(?MODULE, atomics:new(3, [{signed, true}]));
        _ -> ok
    end,
    ok = atomics:put(persistent_term:get(?MODULE), ?INDEX, 0),
    atomics:put(persistent_term:get(?MODULE), ?UNTIL, ?NEVER).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [],
                          [{spawn_opt, [{message_queue_data, off_heap}]}]).

%% @doc Returns the remembered process.
-spec find(quorate:name()) -> pid() | undefined.
find(Name) ->
    try ets:lookup_element(?MODULE, Name, 2) of
        Pid -> if_valid(persistent_term:get(?MODULE), Pid)
    catch
        error:badarg -> undefined % there is no such name, or no table now
    end.

%% @doc Returns the round to be passed to {@link remember/4}. Call it before the lookup.
-spec round() -> round().
round() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined -> none;
        Ref -> if_valid(Ref, atomics:get(Ref, ?ROUND))
    end.

%% @doc Remembers what the cluster has answered.
-spec remember(round(), quorate:name(), pid(), quorate:epoch()) -> ok.
remember(none, _, _, _) ->
    ok;
remember(Round, Name, Pid, Epoch) ->
    gen_server:cast(?MODULE, {remember, Round, Name, Pid, Epoch}).

%% @doc Forgets a name that this node has freed.
-spec forget(quorate:name()) -> ok.
forget(Name) ->
    case find(Name) of
        undefined -> ok;
        _ -> call({forget, Name})
    end.

%% @doc Returns the index of the log up to which all invalidations have arrived; `none' if nothing
%% is cached on this node now.
-spec index() -> pos_integer() | none.
index() ->
    case whereis(?MODULE) of
        undefined ->
            none;
        _ ->
            case atomics:get(persistent_term:get(?MODULE), ?INDEX) of
                0 -> none;
                Index -> Index
            end
    end.

%% @doc Notes that this node received a lease, under this id. Nothing that was freed before
%% matters to it, unless it had the lease already.
-spec attached(quorate:epoch()) -> ok.
attached(Lease) ->
    gen_server:cast(?MODULE, {attached, Lease}).

%% @doc Applies invalidations. The remaining entries are valid for the given number of ms.
-spec updates(updates(), non_neg_integer()) -> ok.
updates(Updates, Left) ->
    gen_server:cast(?MODULE, {updates, Updates, quorate_deadline:in(Left)}).

%% @doc Forgets everything, because the lease is over.
-spec clear() -> ok.
clear() ->
    gen_server:cast(?MODULE, clear).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    {ok, #state{atomics = persistent_term:get(?MODULE)}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call({forget, Name}, _, State) ->
    {reply, forget_rows(ets:lookup(?MODULE, Name)), State};
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({remember, Round, Name, Pid, Epoch}, #state{atomics = Ref} = State) ->
    case atomics:get(Ref, ?ROUND) of
        Round -> {noreply, put_name(Name, Pid, Epoch, State)};
        _ -> {noreply, State}
    end;
handle_cast({attached, Lease}, #state{atomics = Ref} = State) ->
    _ = atomics:compare_exchange(Ref, ?INDEX, 0, Lease),
    {noreply, State};
handle_cast({updates, {Index, Freed}, Until}, #state{atomics = Ref} = State) ->
    ok = apply_updates(Freed, Ref),
    ok = atomics:put(Ref, ?INDEX, max(Index, atomics:get(Ref, ?INDEX))),
    ok = atomics:put(Ref, ?UNTIL, max(Until, atomics:get(Ref, ?UNTIL))),
    {noreply, State};
handle_cast(clear, #state{atomics = Ref} = State) ->
    ok = atomics:put(Ref, ?UNTIL, ?NEVER),
    ok = atomics:put(Ref, ?INDEX, 0),
    ok = atomics:add(Ref, ?ROUND, 1),
    ok = forget_all(),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({{ended, Name}, Monitor, process, _, _}, State) ->
    case ets:lookup(?MODULE, Name) of
        [{_, _, _, Monitor}] -> true = ets:delete(?MODULE, Name);
        _ -> true
    end,
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

%% Without this process nothing is remembered.
call(Request) ->
    try
        gen_server:call(?MODULE, Request)
    catch
        exit:_ -> ok
    end.

if_valid(Ref, Value) ->
    case quorate_deadline:now_ms() < atomics:get(Ref, ?UNTIL) of
        true -> Value;
        false when is_pid(Value) -> undefined;
        false -> none
    end.

put_name(Name, Pid, Epoch, State) ->
    case ets:lookup(?MODULE, Name) of
        [{_, Pid, _, Monitor}] ->
            true = ets:insert(?MODULE, {Name, Pid, Epoch, Monitor}),
            State;
        Before ->
            ok = unwatch([{Monitor, Old} || {_, Old, _, Monitor} <- Before]),
            true = ets:insert(?MODULE, {Name, Pid, Epoch, watch(Name, Pid)}),
            make_room(State)
    end.

watch(Name, Pid) ->
    case ets:info(?MODULE, size) < ?MONITORS_MAX of
        true -> quorate_remote:monitor(Pid, {ended, Name});
        false -> none
    end.

unwatch(Monitors) ->
    lists:foreach(fun({none, _}) -> ok;
                     ({Monitor, Pid}) -> ok = quorate_remote:demonitor(Monitor, Pid, [])
                  end, Monitors).

forget_rows(Rows) ->
    ok = unwatch([{Monitor, Pid} || {_, Pid, _, Monitor} <- Rows]),
    lists:foreach(fun({Name, _, _, _}) -> true = ets:delete(?MODULE, Name) end, Rows).

forget_all() ->
    Monitors = ets:select(?MODULE,
                          [{{'_', '$2', '_', '$1'}, [{'=/=', '$1', none}], [{{'$1', '$2'}}]}]),
    true = ets:delete_all_objects(?MODULE),
    unwatch(Monitors).

%% Forgets any names, in the order of the table.
make_room(#state{cursor = Cursor} = State) ->
    case ets:info(?MODULE, size) > ?NAMES_MAX of
        true ->
            case next_rows(Cursor) of
                '$end_of_table' ->
                    State#state{cursor = none};
                {Rows, Next} ->
                    ok = forget_rows(Rows),
                    State#state{cursor = Next}
            end;
        false ->
            State
    end.

next_rows(none) -> ets:match_object(?MODULE, '_', ?FORGET_AT_ONCE);
next_rows('$end_of_table') -> '$end_of_table';
next_rows(Cursor) -> ets:match_object(Cursor).

%% Updates

apply_updates([], _) ->
    ok;
apply_updates(Freed, Ref) ->
    ok = atomics:add(Ref, ?ROUND, 1),
    apply_updates(Freed).

apply_updates(all) ->
    ok = quorate_name_monitor:hide_all(),
    forget_all();
apply_updates(Freed) ->
    lists:foreach(fun({Node, Epoch}) when is_atom(Node) -> forget_node(Node, Epoch);
                     ({Name, Epoch}) -> forget_encoded(Name, Epoch)
                  end, Freed).

forget_node(Node, Epoch) ->
    Old = [{'=:=', {node, '$1'}, {const, Node}}, {'=<', '$2', Epoch}],
    forget_rows(ets:select(?MODULE, [{{'_', '$1', '$2', '_'}, Old, ['$_']}])).

%% A name with atoms that this node doesn't know is not remembered here.
forget_encoded(Encoded, Epoch) ->
    try quorate_etf:decode(Encoded, [safe]) of
        Name -> forget_name(Name, Epoch)
    catch
        error:badarg -> ok
    end.

forget_name(Name, Epoch) ->
    ok = quorate_name_monitor:hide_freed(Name, Epoch),
    forget_rows([Row || {_, _, Before, _} = Row <- ets:lookup(?MODULE, Name), Before =< Epoch]).
