%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Monitors the processes of this node that have names in the cluster, and frees their names
%% when they exit, a few at a time. One supervisor may exit with a hundred thousand of them, so
%% the agent, which has a lease to renew, can't do this work.
%%
%% The name keeper learns of a name before the member is asked for it. Otherwise a caller
%% that is killed before it has the answer would leave the name registered until the lease
%% ends. The registration of such a name may come after the name was freed; so the name is
%% freed again until no member can have the registration any more.
%%
%% A name is always freed for one process, so freeing it late or twice takes it from nobody
%% else. The member frees it before it is forgotten here: a process stays watched while its
%% name could not be freed.
%%
%% Registered names are also in a table that every process of this node reads. A name is there
%% no earlier than it is registered, and no longer than it may belong to nobody else. If
%% another node frees it, it goes a moment later.
%%
%% This process ends with its agent. So does the fence, which then kills all processes with
%% names, since no process knows them any more.
-module(quorate_name_monitor).
-behaviour(gen_server).

-export([start_link/1, expect/2, confirm/4, drop/2, hide/2, hide_freed/2, hide_all/0,
         forget/2, names_of/1, find/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([attempt/2]).

%% The registered name, which other nodes call too.
-define(SERVER, quorate_namekeeper).
-define(AT_ONCE, 64).
-define(CALL_MS, 5000).
-define(RETRY_MS, 1000).
%% After this many tries without an answer the lease has ended, and the name with it.
-define(TRIES, 60).
%% After this many tries no member can have the registration any more.
-define(EXPECTED_TRIES, 8).

%% The fence, and its functions for a process that gets its first name or loses its last name.
-type fence() :: #{pid := pid(), name | release := fun((pid(), pid()) -> ok)}.

-record(item, {name :: quorate:name(), pid :: pid(), is_expected :: boolean(),
               tries :: non_neg_integer()}).
-record(state, {fence :: fence(),
                names = quorate_name_table:new() :: quorate_name_table:names(),
                waiting = queue:new() :: queue:queue(#item{}),
                active = #{} :: #{reference() => #item{}}}).

%% @doc Starts the name monitor. The monitor of a previous agent may still be exiting.
-spec start_link(fence()) -> pid().
start_link(Fence) ->
    case gen_server:start_link({local, ?SERVER}, ?MODULE, Fence,
                               [{spawn_opt, [{message_queue_data, off_heap}]}]) of
        {ok, Pid} ->
            Pid;
        {error, {already_started, Old}} ->
            Ref = erlang:monitor(process, Old),
            true = exit(Old, kill),
            receive {'DOWN', Ref, process, Old, _} -> start_link(Fence) end
    end.

%% @doc Announces the registration of a name for a process of this node. From now on the end
%% of the process frees the name, even if the caller has ended. Returns this name keeper.
-spec expect(quorate:name(), pid()) -> {ok, pid()} | {error, term()}.
expect(Name, Pid) ->
    case whereis(?SERVER) of
        undefined ->
            {error, {badarg, not_a_worker}};
        Keeper ->
            case call(Keeper, {expect, Name, Pid}) of
                ok -> {ok, Keeper};
                {error, Reason} -> {error, Reason}
            end
    end.

%% @doc Confirms a registration. `Expected' is the name keeper that has expected it, or
%% `none'. Returns an error if the process's node has no lease for the name any more: the
%% process must not keep it then.
-spec confirm(pid() | none, quorate:name(), quorate:epoch(), pid()) -> ok | {error, term()}.
confirm(Expected, Name, Epoch, Pid) ->
    %% The same name keeper means the same agent. So all that depends on its lease is known.
    case is_pid(Expected) andalso quorate_lease_end:has_granted(Epoch)
        andalso whereis(?SERVER) =:= Expected of
        true ->
            %% The caller may use the name at once. If the process has ended, the name keeper
            %% takes it out again.
            ok = show_name(Name, Epoch, Pid),
            gen_server:cast(Expected, {keep, Name, Epoch, Pid});
        false -> keep(Name, Epoch, Pid)
    end.

keep(Name, Epoch, Pid) ->
    case call({?SERVER, node(Pid)}, {keep, Name, Epoch, Pid}) of
        ok ->
            case may_act(node(Pid), Epoch) of
                true -> ok;
                false -> forget(Name, Pid), {error, {badarg, not_a_worker}}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% Whether the agent of a node holds the lease under which this epoch was granted.
may_act(Node, Epoch) ->
    try
        quorate_remote:call({quorate_agent, Node}, {may_act, Epoch}, ?CALL_MS)
    catch
        exit:_ -> false
    end.

%% @doc Drops an expected name whose registration failed.
-spec drop(quorate:name(), pid()) -> ok.
drop(Name, Pid) ->
    gen_server:cast(?SERVER, {drop, Name, Pid}).

%% @doc Takes the name of a process of this node out of the table, before it is freed.
-spec hide(quorate:name(), pid()) -> ok.
hide(Name, Pid) ->
    _ = call(?SERVER, {hide, Name, Pid}),
    ok.

%% @doc Takes a name out of the table that was freed in the log. It had this epoch.
-spec hide_freed(quorate:name(), quorate:epoch()) -> ok.
hide_freed(Name, Epoch) ->
    case find(Name) of
        undefined -> ok;
        _ -> gen_server:cast(?SERVER, {hide_freed, Name, Epoch})
    end.

%% @doc Takes all names out of the table, because any of them may have been freed.
-spec hide_all() -> ok.
hide_all() ->
    gen_server:cast(?SERVER, hide_all).

%% @doc Returns the process of this node that has the name. It may have ended.
-spec find(quorate:name()) -> pid() | undefined.
find(Name) ->
    try ets:lookup(?MODULE, Name) of
        [{_, Pid, _}] -> Pid;
        [] -> undefined
    catch
        error:badarg -> undefined % there is no name keeper
    end.

%% @doc Forgets a name that the process no longer has.
-spec forget(quorate:name(), pid()) -> ok.
forget(Name, Pid) when is_pid(Pid) ->
    quorate_remote:send({?SERVER, node(Pid)}, {'$gen_cast', {forget, Name, Pid}}).

%% @doc Returns the names of a process, as its node knows them.
-spec names_of(pid()) -> [quorate:name()].
names_of(Pid) ->
    case call({?SERVER, node(Pid)}, {names_of, Pid}) of
        Names when is_list(Names) -> Names;
        {error, _} -> []
    end.

-spec init(fence()) -> {ok, #state{}}.
init(Fence) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    {ok, #state{fence = Fence}}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({expect, Name, Pid}, _, State) ->
    case is_process_alive(Pid) of
        true -> {reply, ok, put_name(Name, expected, Pid, State)};
        false -> {reply, {error, {badarg, not_alive}}, State}
    end;
handle_call({keep, Name, Epoch, Pid}, From, Before) ->
    State = register_name(Name, Epoch, Pid, Before),
    ok = quorate_remote:reply(From, ok),
    {noreply, State};
handle_call({hide, Name, Pid}, _, State) ->
    ok = hide_name(Name, Pid),
    {reply, ok, State};
handle_call({names_of, Pid}, From, #state{names = Names} = State) ->
    Own = [Name || {Name, Epoch} <- quorate_name_table:of_process(Pid, Names), Epoch =/= expected],
    ok = quorate_remote:reply(From, Own),
    {noreply, State};
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({keep, Name, Epoch, Pid}, State) ->
    {noreply, register_name(Name, Epoch, Pid, State)};
handle_cast({forget, Name, Pid}, #state{names = Names} = State) ->
    ok = hide_name(Name, Pid),
    {noreply, let_go(Pid, quorate_name_table:remove(Name, Pid, Names), State)};
handle_cast({hide_freed, Name, Epoch}, State) ->
    _ = [true = ets:delete(?MODULE, Name)
         || {_, _, Before} <- ets:lookup(?MODULE, Name), Before =< Epoch],
    {noreply, State};
handle_cast(hide_all, State) ->
    true = ets:delete_all_objects(?MODULE),
    {noreply, State};
handle_cast({drop, Name, Pid}, #state{names = Names} = State) ->
    {noreply, let_go(Pid, quorate_name_table:drop_expected(Name, Pid, Names), State)};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({'DOWN', Ref, process, Pid, Outcome}, #state{names = Names} = State) ->
    case quorate_name_table:ended(Pid, Ref, Names) of
        {Own, Names1} ->
            lists:foreach(fun({Name, _}) -> ok = hide_name(Name, Pid) end, Own),
            ok = tell_fence(release, Pid, State),
            {noreply, free(Pid, Own, State#state{names = Names1})};
        error ->
            {noreply, attempted(Ref, Outcome, State)}
    end;
handle_info({again, Item}, #state{waiting = Waiting} = State) ->
    {noreply, begin_some(State#state{waiting = queue:in(Item, Waiting)})};
handle_info(_, State) ->
    {noreply, State}.

%% Internals: watching

call(Keeper, Request) ->
    try
        quorate_remote:call(Keeper, Request, ?CALL_MS)
    catch
        exit:_ -> {error, {badarg, not_a_worker}}
    end.

tell_fence(Event, Pid, #state{fence = #{pid := FencePid} = Fence}) ->
    (maps:get(Event, Fence))(FencePid, Pid).

%% Tells the fence of the process before anybody can find it by its name.
put_name(Name, Epoch, Pid, #state{names = Names} = State) ->
    case quorate_name_table:is_watched(Pid, Names) of
        true ->
            State#state{names = quorate_name_table:put(Name, Epoch, Pid, Names)};
        false ->
            ok = tell_fence(name, Pid, State),
            Watched = quorate_name_table:watch(Pid, erlang:monitor(process, Pid), Names),
            State#state{names = quorate_name_table:put(Name, Epoch, Pid, Watched)}
    end.

register_name(Name, Epoch, Pid, State) ->
    State1 = put_name(Name, Epoch, Pid, State),
    ok = show_name(Name, Epoch, Pid),
    State1.

%% A process that has ended may be confirmed late, after its successor.
show_name(Name, Epoch, Pid) ->
    try ets:lookup(?MODULE, Name) of
        [{_, _, Later}] when Later >= Epoch -> ok;
        _ -> true = ets:insert(?MODULE, {Name, Pid, Epoch}), ok
    catch
        error:badarg -> ok % the name keeper has ended
    end.

hide_name(Name, Pid) ->
    case ets:lookup(?MODULE, Name) of
        [{_, Pid, _}] -> true = ets:delete(?MODULE, Name), ok;
        _ -> ok
    end.

let_go(_, {used, Names}, State) ->
    State#state{names = Names};
let_go(Pid, {unused, Monitor, Names}, State) ->
    true = erlang:demonitor(Monitor, [flush]),
    ok = tell_fence(release, Pid, State),
    State#state{names = Names}.

%% Internals: freeing

free(Pid, Names, #state{waiting = Waiting} = State) ->
    Items = [item(Name, Epoch, Pid) || {Name, Epoch} <- Names],
    begin_some(State#state{waiting = lists:foldl(fun queue:in/2, Waiting, Items)}).

item(Name, expected, Pid) ->
    #item{name = Name, pid = Pid, is_expected = true, tries = ?EXPECTED_TRIES};
item(Name, _, Pid) ->
    #item{name = Name, pid = Pid, is_expected = false, tries = ?TRIES}.

begin_some(#state{active = Active} = State) when map_size(Active) >= ?AT_ONCE ->
    State;
begin_some(#state{waiting = Waiting, active = Active} = State) ->
    case queue:out(Waiting) of
        {{value, #item{name = Name, pid = Pid} = Item}, Rest} ->
            {_, Ref} = spawn_monitor(?MODULE, attempt, [Name, Pid]),
            begin_some(State#state{waiting = Rest, active = Active#{Ref => Item}});
        {empty, _} ->
            State
    end.

%% @private
-spec attempt(quorate:name(), pid()) -> no_return().
attempt(Name, Pid) ->
    exit({freed, quorate_call:repeatable(consistency_manager, unregister, [Name, Pid], ?CALL_MS)}).

attempted(Ref, Outcome, #state{active = Active} = State) ->
    case maps:take(Ref, Active) of
        {Item, Active1} ->
            ok = attempted(Outcome, Item),
            begin_some(State#state{active = Active1});
        error ->
            State
    end.

attempted({freed, ok}, _) ->
    ok;
attempted({freed, {error, not_found}}, #item{is_expected = false}) ->
    ok;
attempted(_, #item{tries = 0}) ->
    ok;
attempted(_, #item{tries = Tries} = Item) ->
    _ = erlang:send_after(?RETRY_MS, self(), {again, Item#item{tries = Tries - 1}}),
    ok.
