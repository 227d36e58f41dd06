%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the relays of this node registered on all workers, since any of them may be the next
%% owner of a server.
%%
%% A worker forgets the relays of a node when their connection ends, and a new worker doesn't know
%% them. Nothing else may connect the two nodes: the relay of a sleeping server monitors nobody, and
%% `global' disconnects healthy nodes when a third node is cut off. So while this node has relays,
%% this process monitors quorate_server_watchers on each worker, and has the relays sent to each
%% worker that it doesn't monitor yet.
-module(quorate_server_greeter).
-behaviour(gen_server).

-export([start_link/0, add/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {relays = #{} :: #{pid() => reference()},
                greeted = #{} :: #{node() => reference()},
                timer = none :: reference() | none}).

-define(LOOK_MS, 1000).
%% After a lost connection.
-define(SOON_MS, 50).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Notes a relay of this node. Each refresh repeats it, in case this process has restarted.
-spec add(pid()) -> ok.
add(Relay) -> gen_server:cast(?MODULE, {add, Relay}).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) -> {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({add, Relay}, #state{relays = Relays} = Before) when not is_map_key(Relay, Relays) ->
    State = Before#state{relays = Relays#{Relay => monitor(process, Relay)}},
    {noreply, case State#state.timer of none -> look_in(?LOOK_MS, State); _ -> State end};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({timeout, Timer, look}, #state{timer = Timer, relays = Relays} = State) ->
    case map_size(Relays) of
        0 -> {noreply, State#state{timer = none}};
        _ -> {noreply, look_in(?LOOK_MS, lists:foldl(fun greet/2, State, workers()))}
    end;
handle_info({nodedown, _, _}, #state{timer = Timer} = State) when Timer =/= none ->
    _ = erlang:cancel_timer(Timer),
    {noreply, look_in(?SOON_MS, State)};
handle_info({{worker, Node}, _, process, _, _}, #state{greeted = Greeted} = State) ->
    {noreply, State#state{greeted = maps:remove(Node, Greeted)}};
handle_info({'DOWN', _, process, Relay, _}, #state{relays = Relays} = State) ->
    {noreply, State#state{relays = maps:remove(Relay, Relays)}};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

look_in(Ms, State) -> State#state{timer = erlang:start_timer(Ms, self(), look)}.

workers() ->
    case quorate:workers() of
        {error, _} -> [];
        Workers -> [Node || #{name := Node, up := true} <- Workers, Node =/= node()]
    end.

greet(Node, #state{greeted = Greeted} = State) when is_map_key(Node, Greeted) ->
    State;
greet(Node, #state{greeted = Greeted} = State) ->
    Monitor = quorate_remote:monitor({quorate_server_watchers, Node}, {worker, Node}),
    ok = quorate_server_watchers:greet(Node),
    State#state{greeted = Greeted#{Node => Monitor}}.
