%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds a server whose resume/2 or timer kills its node, with `postgres_failover'. The members
%% can't: their evidence ends with each takeover. A part of the server's process.
%%
%% Such a timer is still due when the server starts again. So in a start after a crash, a server
%% raises a count in its sandbox's option `unfinished_starts', runs resume/2 and its due timers, and
%% clears the count. Options are in the database, so the next owner finds a count that was left.
%%
%% An innocent server is interrupted too if it starts beside the culprit, or if the platform kills
%% its node. So after two such starts, a server first pauses for a growing time, and these servers
%% then start one at a time. A start doesn't count if its node is still alive, as after an outage.
-module(quorate_server_probation).

-include("../quorate_server_process.hrl").

-export([start/4, finish/2, is_this_node/1]).

-define(ALONE_FROM, 2).
%% The first crash leaves no count, so the culprit has caused one more.
-define(STARTS_MAX, 6).
-define(PAUSE_MS, 1000).
%% A callback that hangs must not hold up the other suspects, or be blamed for a later crash.
-define(WATCH_MS, 30000).
-define(ASK_MS, 1000).
-define(MARK_MS, 5000).
-define(NO_NODE, 0).

%% @doc In place of quorate_server_loader:start/2. `Ring' fires some due timers, and saves the
%% result. Exits if the server is to be quarantined.
-spec start(map(), quorate_server_callback:context(), fun((#server{}) -> #server{}), #server{}) ->
          #server{}.
start(Context, Creator, Ring, #server{id = Id, arguments = Arguments} = Server) ->
    {Count, _} = Mark = maps:get(unfinished_starts, Context, {0, ?NO_NODE}),
    Module = quorate_server_finder:find(Id, Arguments),
    case Count > 0 orelse erlang:function_exported(Module, resume, 2)
        orelse quorate_server_timers:next_due(Server) =/= none of
        true ->
            Watcher = begin_start(Id, crashes(Mark)),
            Loaded = quorate_server_loader:start(Creator, Server),
            %% Once a crash has been counted, a call must not be able to cause the next one.
            case quorate_server_timers:arm_at_start(true, Loaded#server{probation = Watcher}) of
                #server{alarm = #alarm{due = callers_first}} = Held when Count =:= 0 -> Held;
                Armed -> finish(Ring, Armed)
            end;
        false ->
            quorate_server_timers:arm_at_start(true, quorate_server_loader:start(Creator, Server))
    end.

%% @doc Fires the timers that are due, and ends the probation.
-spec finish(Ring :: fun((#server{}) -> #server{}), #server{}) -> #server{}.
finish(Ring, #server{probation = Watcher} = Server) ->
    Started = fire(count_due(Server), Ring, Server#server{probation = none}),
    Watcher ! finished,
    Started.

-spec is_this_node(non_neg_integer()) -> boolean().
is_this_node(Node) -> Node =:= this_node().

%% Internals

%% Differs for each run of a node.
this_node() ->
    1 + erlang:phash2({node(), erlang:system_info(creation), os:getpid()}, 1 bsl 32).

%% Returns the starts in a row that ended with their node, and the pause before the next.
crashes({Count, Node}) when Count =:= 0; Node =:= ?NO_NODE ->
    {Count, 0};
crashes({Count, Node}) ->
    case is_this_node(Node)
        orelse quorate_remote:any(nodes(), ?MODULE, is_this_node, [Node], ?ASK_MS) of
        true -> {Count - 1, 0};
        false when Count < ?ALONE_FROM; Count >= ?STARTS_MAX -> {Count, 0};
        false -> {Count, ?PAUSE_MS bsl (Count - ?ALONE_FROM)}
    end.

%% An operator's retry gets one more start.
begin_start(Id, {Count, _}) when Count >= ?STARTS_MAX ->
    logger:error("quorate: server ~ts is quarantined, because its node crashed ~b times in a row "
                 "during its resume/2 or a timer; fix the cause, and run `quorate sandbox retry`",
                 [quorate_log:text(Id), Count]),
    ok = set(Id, {?STARTS_MAX - 1, ?NO_NODE}),
    exit({shutdown, {quorate_halt, {quarantined, Count + 1}}});
begin_start(Id, {Count, PauseMs}) ->
    Server = self(),
    {Watcher, Monitor} = spawn_monitor(fun() -> watch(Id, Count, PauseMs, Server) end),
    receive
        {Watcher, counted} -> true = demonitor(Monitor, [flush]), Watcher;
        {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
    end.

watch(Id, Count, PauseMs, Server) ->
    Monitor = monitor(process, Server),
    ok = timer:sleep(PauseMs),
    ok = await_turn(Count),
    ok = set(Id, {Count + 1, this_node()}),
    Server ! {self(), counted},
    receive
        finished -> ok;
        {'DOWN', Monitor, process, _, _} -> ok
    after ?WATCH_MS ->
        ok
    end,
    set(Id, {0, ?NO_NODE}).

%% The watcher whose turn it is has the name of this module, until it ends.
await_turn(Count) when Count < ?ALONE_FROM ->
    ok;
await_turn(Count) ->
    try register(?MODULE, self()) of
        true -> ok
    catch
        error:badarg ->
            Monitor = monitor(process, ?MODULE),
            receive {'DOWN', Monitor, process, _, _} -> await_turn(Count) end
    end.

%% Gives each timer that was due at the start its turn. A callback may set a timer to a time that
%% has passed, so the rounds are limited.
fire(Rounds, Ring, Before) ->
    Server = Ring(Before),
    case Rounds > 1 andalso quorate_server_timers:next_due(Server) =/= none of
        true -> fire(Rounds - 1, Ring, Server);
        false -> Server
    end.

count_due(#server{data = #data{store = Store}}) ->
    Timers = quorate_server_value:timer_set(Store),
    length(quorate_timer_set:due(quorate_server_table:now(), Timers)).

%% The server starts even if this fails. After `store_unavailable' the log has the change.
set(Id, Mark) ->
    case quorate_client:repeatable(quorate, change_sandbox, [Id, #{unfinished_starts => Mark}],
                                   ?MARK_MS) of
        ok -> ok;
        {error, Reason} ->
            logger:info("quorate: server ~ts could not record its start after a crash: ~0tp",
                        [quorate_log:text(Id), Reason])
    end.
