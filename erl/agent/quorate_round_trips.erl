%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Measures the round trip from this node to each connected node, for the placement option
%% `close_to'. The agent reports the results with a keep-alive. A node is measured when it
%% connects, and again every minute; nothing here opens a connection.
-module(quorate_round_trips).
-behaviour(gen_server).

-export([start_link/0, take/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([measure/1]).

-export_type([round_trips/0]).

-type round_trips() :: #{node() => Microseconds :: pos_integer()}.

-define(MEASURE_MS, 60000).
%% Reports are repeated, for members that have restarted or joined; after a change they are
%% repeated soon, since the members may be forming a cluster just then.
-define(REPORT_MIN_MS, 1000).
-define(REPORT_MAX_MS, 30000).
%% The shortest of these pings counts: the others have waited in some queue.
-define(PINGS, 5).
-define(PING_MS, 1000).
%% The nearest nodes that are reported.
-define(NODES_MAX, 256).

-record(state, {known = #{} :: round_trips(),
                timer :: reference() | undefined}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Returns what the next keep-alive is to report.
-spec take() -> #{round_trips => round_trips()}.
take() ->
    case quorate_node_table:take_round_trips() of
        {ok, RoundTrips} -> #{round_trips => RoundTrips};
        none -> #{}
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    _ = net_kernel:monitor_nodes(true, [{node_type, all}]),
    self() ! measure,
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(measure, State) ->
    _ = erlang:send_after(?MEASURE_MS, self(), measure),
    %% One after the other, so that the pings don't delay each other.
    _ = [erlang:send_after(10 * Position, self(), {nodeup, Node})
         || {Position, Node} <- lists:enumerate(nodes(connected))],
    {noreply, State};
handle_info({Event, Node, _}, State) when Event =:= nodeup; Event =:= nodedown ->
    handle_info({Event, Node}, State);
handle_info({nodeup, Node}, State) when Node =/= node() ->
    _ = try
            spawn_monitor(?MODULE, measure, [Node])
        catch
            error:system_limit -> measured_next_time
        end,
    {noreply, State};
handle_info({'DOWN', _, process, _, {round_trip, Node, Us}}, #state{known = Known} = State) ->
    State1 = State#state{known = maps:with(nodes(connected), Known#{Node => Us})},
    case is_map_key(Node, Known) of
        true -> {noreply, State1};
        false -> {noreply, report(?REPORT_MIN_MS, State1)}
    end;
handle_info({nodedown, Node}, #state{known = Known} = State) when is_map_key(Node, Known) ->
    {noreply, report(?REPORT_MIN_MS, State#state{known = maps:remove(Node, Known)})};
handle_info({timeout, Timer, Pause}, #state{timer = Timer} = State) ->
    {noreply, report(min(2 * Pause, ?REPORT_MAX_MS), State)};
handle_info(_, State) ->
    {noreply, State}.

%% @doc Exits with the shortest round trip, or normally if the node doesn't answer.
-spec measure(node()) -> no_return().
measure(Node) ->
    lists:member(Node, nodes()) orelse is_hidden_erlang_node(Node) orelse exit(normal),
    _ = process_flag(priority, high),
    exit({round_trip, Node, max(1, lists:min([ping(Node) || _ <- lists:seq(1, ?PINGS)]))}).

%% Internals

%% Other hidden nodes are members, or programs in C or Java that may not expect a ping. The runtime
%% refuses a spawn on such a program without sending it anything.
is_hidden_erlang_node(Node) ->
    try
        lists:member(Node, nodes(hidden) -- quorate_node_table:members())
            andalso quorate_remote:erpc(Node, erlang, is_alive, [], ?PING_MS) =:= true
    catch
        _:_ -> false
    end.

%% The request of net_adm:ping/1, which every kind of node answers.
ping(Node) ->
    Tag = make_ref(),
    Since = erlang:monotonic_time(microsecond),
    _ = erlang:send({net_kernel, Node}, {'$gen_call', {self(), Tag}, {is_auth, node()}},
                    [noconnect, nosuspend]),
    receive
        {Tag, _} -> erlang:monotonic_time(microsecond) - Since
    after ?PING_MS ->
        exit(normal)
    end.

report(Pause, #state{known = Known, timer = Timer} = State) ->
    _ = is_reference(Timer) andalso erlang:cancel_timer(Timer),
    Nearest = lists:sublist(lists:keysort(2, maps:to_list(Known)), ?NODES_MAX),
    ok = quorate_node_table:put_round_trips(maps:from_list(Nearest)),
    State#state{timer = erlang:start_timer(Pause, self(), Pause)}.
