%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Looks after the casts that are still in a relay when their sender, or this node, stops.
%%
%% A tree that moves continues with the relays of its next node, whose mail could overtake those
%% casts. It can't wait for their delivery, because the receiver may be waiting for it. So after its
%% last save it makes the relays of the other workers wait instead:
%%
%% ```
%%   this node                                     each other worker
%%   a process waits for the relay's casts ------> the relay of that name monitors the process,
%%   the tree exits                                and keeps all later mail until it has exited
%% '''
%%
%% Mail only waits for older mail, so there is no cycle. A cast to a pid doesn't tell its sender, so
%% all casts of this node count, and the trees that stop together share one round.
%%
%% This server stops after the sandboxes and before the relays, and gives those time to deliver.
%%
%% The relays get half of what remains of `stop_timeout' for that.
-module(quorate_tree_casts).
-behaviour(gen_server).

-export([start_link/0, note/1, forget/0, keep_order/0, follow/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-include("../quorate_tree.hrl").

-type address() :: {quorate:id(), quorate_tree_relay_protocol:target()}.
-type callers() :: [gen_server:from()].

%% Casts to a running tree arrive sooner than the other workers could be told.
-define(USUAL_MS, 20).
-define(ASK_MS, 1000).
%% Less than the default shutdown time of a sandbox.
-define(CALL_MS, 3000).
-define(WATCH_MS, 60000).
-define(LOOK_MS, 250).
-define(LOGGED_IDS_MAX, 50).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 1000}]).

%% @doc For a relay that has received a cast.
-spec note(address()) -> ok.
note(Address) -> if_running(fun() -> ets:insert(?MODULE, {self(), Address}) end).

%% @doc For a relay without mail.
-spec forget() -> ok.
forget() -> if_running(fun() -> ets:delete(?MODULE, self()) end).

%% @doc For a tree whose processes have exited, before it may start elsewhere.
-spec keep_order() -> ok.
keep_order() ->
    try gen_server:call(?MODULE, keep_order, ?CALL_MS)
    catch exit:_ -> ok % an isolated tree has no relays, and the server logs what it can't do
    end.

%% @doc Other nodes call this, so it must not change.
-spec follow([{address(), Watcher :: pid()}]) -> ok.
follow(Watchers) ->
    _ = [Relay ! {?TAG, {follow, Watcher}}
         || {Address, Watcher} <- Watchers, {ok, Relay} <- [quorate_tree_names:relay(Address)]],
    ok.

-spec init([]) -> {ok, callers()}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ?MODULE = ets:new(?MODULE, [named_table, public, {write_concurrency, true}]),
    {ok, []}.

-spec handle_call(keep_order, gen_server:from(), callers()) -> {noreply, callers()}.
handle_call(keep_order, From, []) -> self() ! round, {noreply, [From]};
handle_call(keep_order, From, Callers) -> {noreply, [From | Callers]}.

-spec handle_cast(term(), callers()) -> {noreply, callers()}.
handle_cast(_, Callers) -> {noreply, Callers}.

-spec handle_info(term(), callers()) -> {noreply, callers()}.
handle_info(round, Callers) ->
    Relays = [Row || {Relay, _} <- ets:tab2list(?MODULE), Row <- ets:take(?MODULE, Relay)],
    Slow = await(ask(Relays), quorate_deadline:in(?USUAL_MS)),
    _ = [erlang:demonitor(Alias) || Alias <- maps:keys(Slow)],
    ok = announce(maps:values(Slow)),
    _ = [gen_server:reply(From, ok) || From <- Callers],
    {noreply, []};
handle_info(_, Callers) ->
    {noreply, Callers}.

%% The embedded member needs the other half of the time.
-spec terminate(term(), callers()) -> ok.
terminate(shutdown, _) ->
    Until = quorate_deadline:in(quorate_leaving:left_ms() div 2),
    Rest = deliver(ask(quorate_tree_name_table:relays()), Until),
    log_rest(lists:usort([Id || {_, {Id, _}} <- maps:values(Rest)]));
terminate(_, _) ->
    ok.

%% Internals

if_running(Fun) ->
    try Fun() of
        true -> ok
    catch
        error:badarg -> ok
    end.

ask(Relays) ->
    maps:from_list([begin
                        Alias = erlang:monitor(process, Relay, [{alias, reply_demonitor}]),
                        Relay ! {?TAG, {flush, Alias}},
                        {Alias, Row}
                    end || {Relay, _} = Row <- Relays]).

%% Returns the relays that still have some of those casts.
await(Asked, _) when map_size(Asked) =:= 0 ->
    Asked;
await(Asked, Until) ->
    receive
        {flushed, Alias} -> await(maps:remove(Alias, Asked), Until);
        {'DOWN', Alias, process, _, _} -> await(maps:remove(Alias, Asked), Until)
    after quorate_deadline:left(Until) ->
        Asked
    end.

announce([]) ->
    ok;
announce(Relays) ->
    Workers = other_workers(),
    Watchers = [{Address, Pid} || Workers =/= [], {Relay, Address} <- Relays, Pid <- watch(Relay)],
    Results = quorate_remote:multicall(Workers, ?MODULE, follow, [Watchers], ?ASK_MS),
    case [Worker || {Worker, Result} <- lists:zip(Workers, Results), Result =/= {ok, ok}] of
        [] ->
            ok;
        Missed ->
            logger:notice("quorate: casts of a tree that moves to ~0tp may overtake its earlier "
                          "casts, because these nodes don't answer", [Missed])
    end.

watch(Relay) ->
    Wait = fun() ->
                   _ = erlang:monitor(process, Relay),
                   receive _ -> ok after ?WATCH_MS -> ok end
           end,
    try spawn(Wait) of
        Watcher -> Relay ! {?TAG, {flush, Watcher}}, [Watcher]
    catch
        error:system_limit -> [] % the runtime logs that
    end.

%% It doesn't wait for receivers that can start nowhere.
deliver(Asked, Until) ->
    Rest = await(Asked, min(Until, quorate_deadline:in(?LOOK_MS))),
    MayArrive = map_size(Rest) > 0 andalso quorate_deadline:left(Until) > 0
        andalso (map_size(Rest) < map_size(Asked) orelse other_workers() =/= []),
    case MayArrive of
        true -> deliver(Rest, Until);
        false -> Rest
    end.

other_workers() ->
    case quorate_client:repeatable(quorate, workers, [], ?ASK_MS) of
        Workers when is_list(Workers) ->
            [Name || #{name := Name, up := true} = Worker <- Workers, Name =/= node(),
                     maps:get(serves, Worker, all) =/= none];
        _ ->
            nodes()
    end.

log_rest([]) ->
    ok;
log_rest(Ids) ->
    logger:warning("quorate: casts to ~b trees may be lost, because this node stops before they "
                   "could be delivered: ~0tP. Stop one node at a time, raise stop_timeout, or use "
                   "a call for a message that has to arrive", [length(Ids), Ids, ?LOGGED_IDS_MAX]).
