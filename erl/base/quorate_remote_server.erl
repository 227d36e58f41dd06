%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the messages that wait for a full connection, and the processes that block in place
%% of the users of quorate_remote. It never signals to another node itself.
%%
%% Each sender has its own queue, whose first message is in a process that sends it. So the senders
%% get the same share of a busy connection as if they blocked. The limit applies to all queues for a
%% node together. When the connection is lost, so are the messages.
%%
%% The watcher of a node, which has the monitors there, is not linked to this process. Their owners
%% could not tell which monitors they have lost, so the watcher outlives a restart.
-module(quorate_remote_server).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([watch/3]).

-type item() :: {erlang:send_destination(), Message :: term(), Bytes :: pos_integer()}.
%% By the owner's reference: the monitors of the target and of the owner.
-type monitors() :: #{reference() => [reference()]}.

%% `moved_at': when the last message was sent, or the first one had to wait.
-record(backlog, {queues = #{} :: #{Sender :: pid() => queue:queue(item())},
                  bytes = 0 :: non_neg_integer(),
                  moved_at :: integer(),
                  is_logged = false :: boolean()}).
%% A watcher comes with the number of monitors that it was asked for.
-record(state, {backlogs = #{} :: #{node() => #backlog{}},
                watchers = #{} :: #{node() => {pid(), pos_integer()}}}).

%% Nobody waits for a connection that has taken no message for this long.
-define(STALLED_MS, 500).
%% While the node has no process left.
-define(RETRY_MS, 50).

%% The agent's lease depends on these processes.
-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [],
                          [{hibernate_after, 5000}, {spawn_opt, [{priority, high}]}]).

-spec init([]) -> {ok, #state{}}.
init([]) -> {ok, #state{}}.

-spec handle_call({add, node(), item(), pos_integer()} | {progress | watcher, node()},
                  gen_server:from(), #state{}) ->
          {reply, ok | sent | moving | stalled | pid(), #state{}}.
handle_call({add, Node, Item, Max}, {Sender, _}, #state{backlogs = Backlogs} = State) ->
    case maps:get(Node, Backlogs, #backlog{moved_at = quorate_deadline:now_ms()}) of
        #backlog{bytes = Bytes} = Backlog when Bytes < Max ->
            {reply, ok, put_backlog(Node, add(Node, Sender, Item, Backlog), State)};
        Backlog ->
            case progress(Backlog) of
                moving -> {reply, moving, State};
                stalled -> {reply, stalled, put_backlog(Node, log_drop(Node, Backlog), State)}
            end
    end;
handle_call({progress, Node}, {Sender, _}, #state{backlogs = Backlogs} = State) ->
    case Backlogs of
        #{Node := #backlog{queues = #{Sender := _}} = Backlog} -> {reply, progress(Backlog), State};
        #{} -> {reply, sent, State}
    end;
%% If the node has no process left, this process gets the request, and reports a lost connection.
handle_call({watcher, Node}, _, #state{watchers = All} = State) ->
    try watcher(Node, All) of
        {Watcher, Count} ->
            {reply, Watcher, State#state{watchers = All#{Node => {Watcher, Count + 1}}}}
    catch
        error:system_limit -> {reply, self(), State}
    end.

-spec handle_cast({node(), tuple()}, #state{}) -> {noreply, #state{}}.
handle_cast({Node, {demonitor, _} = Request}, #state{watchers = All} = State) ->
    _ = case All of
            #{Node := {Watcher, _}} -> Watcher ! Request;
            #{} -> none
        end,
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({{sent, Node, Sender}, _, process, _, _}, #state{backlogs = Backlogs} = State) ->
    #backlog{queues = #{Sender := Queue} = Queues, bytes = Bytes} = Backlog =
        map_get(Node, Backlogs),
    {{value, {_, _, Sent}}, Rest} = queue:out(Queue),
    Left = case queue:peek(Rest) of
               {value, Item} -> ok = send(Node, Sender, Item), Queues#{Sender := Rest};
               empty -> maps:remove(Sender, Queues)
           end,
    {noreply, put_backlog(Node, Backlog#backlog{queues = Left, bytes = Bytes - Sent,
                                                moved_at = quorate_deadline:now_ms()}, State)};
handle_info({retry, Node, Sender, Item}, State) ->
    ok = send(Node, Sender, Item),
    {noreply, State};
handle_info({monitor, _, Ref, Tag, Target}, State) ->
    _ = erlang:send_after(?RETRY_MS, self(), {unwatched, Ref, Tag, Target}),
    {noreply, State};
handle_info({unwatched, Ref, Tag, Target}, State) ->
    Ref ! {Tag, Ref, process, Target, noconnection},
    {noreply, State};
handle_info({idle, Node, {Watcher, Count}}, #state{watchers = All} = State) ->
    case All of
        #{Node := {Watcher, Asked}} when Asked > Count -> % a further request is on its way to it
            {noreply, State};
        #{} ->
            Watcher ! stop,
            {noreply, forget_watcher(Node, Watcher, State)}
    end;
handle_info({{watcher, Node}, _, process, Watcher, _}, State) ->
    {noreply, forget_watcher(Node, Watcher, State)};
handle_info(_, State) ->
    {noreply, State}.

%% @private The watcher of a node has the monitors of its processes, and passes their reports on.
-spec watch(node(), Count :: non_neg_integer(), monitors()) -> ok.
watch(Node, Count, Monitors) ->
    receive
        {monitor, Owner, Ref, Tag, Target} ->
            Both = [erlang:monitor(process, Target, [{tag, {down, Ref, Tag}}]),
                    erlang:monitor(process, Owner, [{tag, {orphaned, Ref}}])],
            ?MODULE:watch(Node, Count + 1, Monitors#{Ref => Both});
        {{down, Ref, Tag}, _, process, Target, Reason} ->
            Ref ! {Tag, Ref, process, Target, Reason},
            unwatch(Ref, Node, Count, Monitors);
        {{orphaned, Ref}, _, process, _, _} ->
            unwatch(Ref, Node, Count, Monitors);
        {demonitor, Ref} ->
            unwatch(Ref, Node, Count, Monitors);
        stop ->
            ok
    end.

%% Internals

add(Node, Sender, {_, _, Size} = Item, #backlog{queues = Queues, bytes = Bytes} = Backlog) ->
    Queue = case Queues of
                #{Sender := Earlier} -> Earlier;
                #{} -> ok = send(Node, Sender, Item), queue:new()
            end,
    Backlog#backlog{queues = Queues#{Sender => queue:in(Item, Queue)}, bytes = Bytes + Size}.

send(Node, Sender, {To, Message, _} = Item) ->
    Options = [link, {monitor, [{tag, {sent, Node, Sender}}]}, {priority, high}],
    _ = try spawn_opt(erlang, send, [To, Message, [noconnect]], Options)
        catch
            error:system_limit -> erlang:send_after(?RETRY_MS, self(), {retry, Node, Sender, Item})
        end,
    ok.

progress(#backlog{moved_at = At}) ->
    case quorate_deadline:now_ms() - At < ?STALLED_MS of
        true -> moving;
        false -> stalled
    end.

log_drop(_, #backlog{is_logged = true} = Backlog) ->
    Backlog;
log_drop(Node, #backlog{bytes = Bytes} = Backlog) ->
    %% A handler of the logger may block.
    Format = "quorate: dropping messages to ~ts, because its connection has stalled and "
             "~b MiB wait for it; check that node and the network",
    try spawn(logger, warning, [Format, [Node, Bytes bsr 20]]) of
        _ -> Backlog#backlog{is_logged = true}
    catch
        error:system_limit -> Backlog
    end.

put_backlog(Node, #backlog{bytes = 0}, #state{backlogs = Backlogs} = State) ->
    State#state{backlogs = maps:remove(Node, Backlogs)};
put_backlog(Node, Backlog, #state{backlogs = Backlogs} = State) ->
    State#state{backlogs = Backlogs#{Node => Backlog}}.

watcher(Node, All) when is_map_key(Node, All) ->
    map_get(Node, All);
watcher(Node, _) ->
    Options = [{monitor, [{tag, {watcher, Node}}]}, {priority, high}],
    {Watcher, _} = spawn_opt(?MODULE, watch, [Node, 0, #{}], Options),
    {Watcher, 0}.

%% The node may have a later watcher.
forget_watcher(Node, Watcher, #state{watchers = All} = State) ->
    case All of
        #{Node := {Watcher, _}} -> State#state{watchers = maps:remove(Node, All)};
        #{} -> State
    end.

unwatch(Ref, Node, Count, Monitors) ->
    lists:foreach(fun erlang:demonitor/1, maps:get(Ref, Monitors, [])),
    Left = maps:remove(Ref, Monitors),
    case {map_size(Left), whereis(?MODULE)} of
        {0, undefined} -> ok;
        {0, Server} -> Server ! {idle, Node, {self(), Count}}, ?MODULE:watch(Node, Count, Left);
        _ -> ?MODULE:watch(Node, Count, Left)
    end.
