%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the ETS tables of a process, at a cost that doesn't grow with the node's other tables.
%% `ets:all/0' takes milliseconds with thousands of them.
%%
%% From the first question on, a meta trace reports each table that is created, renamed or given
%% away. The runtime also counts these calls, so a caller knows that the index is current if it has
%% followed as many. While a user traces these functions, all tables are examined instead.
-module(quorate_table_index).
-behaviour(gen_server).

-export([start_link/0, owned/1, owned_by_each/1, add/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([is_owner/1]).

%% Each call gives exactly one message.
-define(RESULT, [{'_', [], [{message, false}, {exception_trace}]}]).
-define(TRACED, [{{ets, new, 2}, ?RESULT}, {{ets, rename, 2}, ?RESULT}, {{ets, give_away, 3}, []}]).
%% The rows of deleted tables are dropped when there are this many more than twice the tables.
-define(DELETED_MAX, 1000).
-define(ANSWER_MS, 1000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec owned(pid()) -> [ets:tid()].
owned(Pid) -> hd(owned_by_each([Pid])).

%% @doc Checks only once that the index is current.
-spec owned_by_each([pid()]) -> [[ets:tid()]].
owned_by_each(Pids) ->
    [[Id || Table <- Tables, ets:info(Table, owner) =:= Pid, Id <- [ets:info(Table, id)],
            Id =/= undefined] || {Pid, Tables} <- candidates(Pids)].

%% @doc Returns whether a process owns a table, as of the last call of {@link owned/1} or later.
%% Checking that the index is current is too slow to repeat for many processes.
-spec is_owner(pid()) -> boolean().
is_owner(Pid) ->
    try ets:member(?MODULE, followed) of
        false -> owned(Pid) =/= [];
        true -> lists:any(fun(Table) -> ets:info(Table, owner) =:= Pid end, under(Pid, {Pid, 0}))
    catch
        error:badarg -> owned(Pid) =/= [] % Quorate doesn't run in this virtual machine
    end.

%% @doc Notes a table that a process has received. No trace shows that an heir has got one.
-spec add(pid(), ets:table()) -> ok.
add(Pid, Table) ->
    try ets:info(Table, id) =/= undefined
        andalso ets:insert(?MODULE, {{Pid, ets:info(Table, id)}}) of
        _ -> ok
    catch
        error:badarg -> ok % it is no table, or Quorate doesn't run
    end.

%% The rows are `{{Owner, Table}}', and `{followed, Calls}'.
-spec init([]) -> {ok, []}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    {ok, []}.

-spec handle_call(catch_up, gen_server:from(), []) -> {reply, boolean(), []}.
handle_call(catch_up, _, State) ->
    IsTraced = lists:all(fun is_ours/1, ?TRACED) andalso quorate_index_probe:is_intact(tables),
    case {IsTraced, lists:all(fun is_free/1, ?TRACED)} of
        {true, _} -> {reply, await_trace(), State};
        {false, true} -> {reply, build(), State};
        {false, false} -> true = ets:delete(?MODULE, followed), {reply, false, State}
    end.

-spec handle_cast(term(), []) -> {noreply, []}.
handle_cast(_, State) -> {noreply, State}.

-spec handle_info(term(), []) -> {noreply, []}.
handle_info(Message, State) ->
    ok = follow(Message),
    {noreply, State}.

-spec terminate(term(), []) -> ok.
terminate(_, _) -> untrace().

%% Internals: in callers

candidates(Pids) ->
    try is_current() orelse gen_server:call(?MODULE, catch_up, ?ANSWER_MS) of
        true -> [{Pid, under(Pid, {Pid, 0})} || Pid <- Pids];
        false -> with_all_tables(Pids)
    catch
        _:_ -> with_all_tables(Pids) % Quorate doesn't run in this virtual machine
    end.

with_all_tables(Pids) ->
    All = ets:all(),
    [{Pid, All} || Pid <- Pids].

is_current() -> quorate_index_probe:is_intact(tables) andalso has_followed_all().

has_followed_all() ->
    Followed = ets:lookup(?MODULE, followed),
    Counts = [element(2, erlang:trace_info(Function, call_count)) || {Function, _} <- ?TRACED],
    lists:all(fun erlang:is_integer/1, Counts) andalso Followed =:= [{followed, lists:sum(Counts)}].

under(Pid, Before) ->
    case ets:next(?MODULE, Before) of
        {Pid, Table} = Key -> [Table | under(Pid, Key)];
        _ -> []
    end.

%% Internals: in the server

is_ours({Function, _}) -> erlang:trace_info(Function, meta) =:= {meta, self()}.

is_free({Function, _} = Pattern) -> is_ours(Pattern) orelse quorate_process_index:is_free(Function).

untrace() ->
    _ = [erlang:trace_pattern(Function, false, [meta, call_count])
         || {Function, _} = Pattern <- ?TRACED, is_ours(Pattern)],
    ok.

%% The tables are listed after the trace has begun, so that none is missed.
build() ->
    ok = untrace(),
    true = await_trace(),
    true = ets:delete(?MODULE, followed),
    ok = quorate_index_probe:arm(tables),
    _ = [erlang:trace_pattern(Function, Match, [{meta, self()}, call_count])
         || {Function, Match} <- ?TRACED],
    _ = [add(Owner, Table) || Table <- ets:all(), Owner <- [ets:info(Table, owner)], is_pid(Owner)],
    ets:insert(?MODULE, {followed, 0}).

await_trace() -> await_trace(erlang:trace_delivered(all)).

await_trace(Ref) ->
    receive
        {trace_delivered, all, Ref} -> true;
        Message when element(1, Message) =:= trace_ts -> ok = follow(Message), await_trace(Ref)
    end.

follow({trace_ts, Pid, return_from, _, Table, _}) -> followed(add(Pid, Table));
follow({trace_ts, _, call, {_, _, [Table, Pid, _]}, _}) -> followed(add(Pid, Table));
follow({trace_ts, _, exception_from, _, _, _}) -> followed(ok);
follow(_) -> ok.

followed(ok) ->
    _ = ets:update_counter(?MODULE, followed, 1, {followed, 0}),
    case ets:info(?MODULE, size) > 2 * erlang:system_info(ets_count) + ?DELETED_MAX of
        true ->
            _ = [ets:delete(?MODULE, Key) || {{Pid, Table} = Key} <- ets:tab2list(?MODULE),
                                             ets:info(Table, owner) =/= Pid],
            ok;
        false ->
            ok
    end.
