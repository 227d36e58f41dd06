%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The collector's part in watching starts: it decides which are watched, passes the events of
%% their processes to a quorate_tree_watcher, and bounds what that costs.
-module(quorate_tree_watches).

-export([new/1, request/3, event/3, exited/2, tidy/2, patterns/1, is_routed/2]).
-export([is_watched/1, takes_events/1, watcher/1, watchers/0]).

-export_type([watches/0, request/0]).

%% `check' is watched without a limit on events. `development' is under Mix or rebar3.
-type request() :: {start, Code :: term(), cluster | local | development | check,
                    Run :: fun((Ms :: pos_integer()) -> ok)}
                 | {started, Wrapper :: pid(), [module()], Servers :: term(), on_crash() | none}.
-type on_crash() :: fun((pid(), module(), Ms :: pos_integer()) -> ok).
-type observers() :: #{pid() => [quorate_tree_trace:pattern()]}.

-record(watches, {trace :: quorate_tree_trace:trace(),
                  routes = #{} :: #{pid() => Watcher :: pid()},
                  events_left = #{} :: #{Watcher :: pid() => integer()},
                  long = #{} :: #{Watcher :: pid() => {Code :: term(), UsualEnd :: integer()}},
                  starts = #{} :: #{Code :: term() => pos_integer()},
                  patterns = [] :: [quorate_tree_trace:pattern()], % that are set
                  found = #{} :: #{IsInCluster :: boolean() => [quorate_tree_trace:pattern()]},
                  on_crash = #{} :: #{module() => on_crash()}}).

-opaque watches() :: #watches{}.

-define(STARTS, 3).
-define(AT_A_TIME, 8).
-define(WITH_CRASHES, 100).
-define(EVENTS_MAX, 2000).
-define(WATCH_MS, 60000).
%% In development, for ?STARTS trees of each module at a time.
-define(LONG_EVENTS_MAX, 200000).
-define(LONG_MS, 3600000).
-define(CHECK_EVENTS_MAX, 1000000).
%% The trace copies each message, so a large one counts as several events.
-define(EVENT_WORDS, 1000).
%% A tenth of the backlog at which the collector gives up the timers of a process.
-define(BACKLOG_MAX, 20000).

%% In the collector

%% @doc The table has a row `{Wrapper, Watcher}' for each watcher that runs, and a row
%% `{{events, Wrapper}, Watcher}' while that still gets events.
-spec new(quorate_tree_trace:trace()) -> watches().
new(Trace) ->
    ?MODULE = ets:new(?MODULE, [named_table]),
    #watches{trace = Trace}.

%% @doc Returns whether the tree is watched.
-spec request(request(), Caller :: pid(), watches()) -> {boolean(), watches()}.
request({start, Code, Mode, Run}, Wrapper, #watches{starts = Starts} = Given) ->
    Before = end_earlier(Wrapper, Given),
    Count = maps:get(Code, Starts, 0),
    HasRoom = lists:member(Mode, [local, development]) andalso count(Before) < ?AT_A_TIME,
    case Count < ?STARTS orelse HasRoom orelse Mode =:= check of
        true ->
            case put_patterns(Mode =:= cluster, Before) of
                {true, Watches} ->
                    {true, start({Mode, Code}, Wrapper, Run,
                                 Watches#watches{starts = Starts#{Code => Count + 1}})};
                Taken ->
                    Taken
            end;
        false ->
            {false, Before}
    end;
request({started, Wrapper, Modules, Servers, OnCrash}, _, #watches{trace = Trace} = Watches) ->
    Patterns = quorate_tree_trace:terminates(Modules),
    _ = quorate_tree_trace:put_patterns(Patterns, Trace),
    _ = [Watcher ! {started, Servers} || {_, Watcher} <- ets:lookup(?MODULE, Wrapper)],
    {true, case OnCrash of
               none -> Watches#watches{patterns = lists:uniq(Watches#watches.patterns ++ Patterns)};
               _ -> Watches#watches{on_crash = maps:merge(Watches#watches.on_crash,
                                                          maps:from_keys(Modules, OnCrash))}
           end}.

%% @doc A pattern applies to all trees, so any of them can flood the collector. That ends all
%% watches.
-spec event(TraceMessage :: tuple(), observers(), watches()) -> watches().
event(Event, _, #watches{patterns = []} = Watches) ->
    route(Event, Watches);
event(Event, Observers, Watches) ->
    case process_info(self(), message_queue_len) of
        {_, Count} when Count > ?BACKLOG_MAX ->
            tidy(Observers, lists:foldl(fun give_up/2, Watches#watches{routes = #{}},
                                        maps:keys(Watches#watches.events_left)));
        _ ->
            route(Event, Watches)
    end.

-spec exited(pid(), watches()) -> watches().
exited(Watcher, #watches{events_left = Left} = Watches) when is_map_key(Watcher, Left) ->
    true = ets:match_delete(?MODULE, {'_', Watcher}),
    without_routes(Watcher, Watches#watches{events_left = maps:remove(Watcher, Left),
                                            long = maps:remove(Watcher, Watches#watches.long)});
exited(_, Watches) ->
    Watches.

%% @doc Removes the patterns after the last watch. Setting them takes milliseconds, so the collector
%% does this only now and then.
-spec tidy(observers(), watches()) -> watches().
tidy(Observers, #watches{routes = None, patterns = Patterns} = Watches) when map_size(None) =:= 0 ->
    Tidy = Watches#watches{patterns = []},
    Used = patterns(Tidy) ++ lists:append(maps:values(Observers)),
    ok = quorate_tree_trace:delete_patterns(Patterns -- Used, Watches#watches.trace),
    Tidy;
tidy(_, Watches) ->
    Watches.

-spec patterns(watches()) -> [quorate_tree_trace:pattern()].
patterns(#watches{patterns = Patterns, on_crash = OnCrash}) ->
    Patterns ++ quorate_tree_trace:terminates(maps:keys(OnCrash)).

-spec is_routed(pid(), watches()) -> boolean().
is_routed(Pid, #watches{routes = Routes}) -> is_map_key(Pid, Routes).

%% Anywhere. Without a collector there is no table.

-spec is_watched(Wrapper :: pid()) -> boolean().
is_watched(Wrapper) ->
    try ets:member(?MODULE, Wrapper)
    catch error:badarg -> false
    end.

-spec takes_events(Wrapper :: pid()) -> boolean().
takes_events(Wrapper) ->
    try ets:member(?MODULE, {events, Wrapper})
    catch error:badarg -> false
    end.

-spec watcher(Wrapper :: pid()) -> [pid()].
watcher(Wrapper) ->
    try [Watcher || {_, Watcher} <- ets:lookup(?MODULE, Wrapper)]
    catch error:badarg -> []
    end.

-spec watchers() -> [pid()].
watchers() ->
    try [Watcher || {Wrapper, Watcher} <- ets:tab2list(?MODULE), is_pid(Wrapper)]
    catch error:badarg -> []
    end.

%% Internals

%% A long watch must not keep later starts from being watched.
count(#watches{events_left = Left, long = Long}) ->
    Now = quorate_deadline:now_ms(),
    map_size(Left) - length([End || {_, End} <- maps:values(Long), End < Now]).

%% A rollback starts the tree again under the same wrapper.
end_earlier(Wrapper, Watches) ->
    case ets:take(?MODULE, Wrapper) of
        [{_, Watcher}] -> Watcher ! stop, without_routes(Watcher, Watches);
        [] -> Watches
    end.

%% Returns false if a debugger has one of these functions.
put_patterns(IsInCluster, #watches{trace = Trace, found = Found} = Watches) ->
    Patterns = case Found of
                   #{IsInCluster := Known} -> Known;
                   #{} when IsInCluster -> quorate_tree_trace:effects();
                   #{} -> quorate_tree_trace:local_data() ++ quorate_tree_trace:effects()
               end,
    {quorate_tree_trace:put_patterns(Patterns, Trace)
         orelse quorate_tree_trace:put_patterns(Patterns, Trace),
     Watches#watches{patterns = lists:uniq(Patterns ++ Watches#watches.patterns),
                     found = Found#{IsInCluster => Patterns}}}.

start({development, Code}, Pid, Run, #watches{long = Long} = Before) ->
    case length([Same || {Same, _} <- maps:values(Long), Same =:= Code]) < ?STARTS of
        true ->
            {Watcher, Watches} = spawn_watcher(Pid, Run, {?LONG_EVENTS_MAX, ?LONG_MS}, Before),
            Watches#watches{long = Long#{Watcher => {Code, quorate_deadline:in(?WATCH_MS)}}};
        false ->
            start({local, Code}, Pid, Run, Before)
    end;
start({Mode, _}, Pid, Run, Watches) ->
    Events = case Mode of check -> ?CHECK_EVENTS_MAX; _ -> ?EVENTS_MAX end,
    element(2, spawn_watcher(Pid, Run, {Events, ?WATCH_MS}, Watches)).

spawn_watcher(Pid, Run, {Events, Ms}, #watches{routes = Routes, events_left = Left} = Watches) ->
    {Watcher, _} = spawn_monitor(erlang, apply, [Run, [Ms]]),
    true = ets:insert(?MODULE, [{Pid, Watcher}, {{events, Pid}, Watcher}]),
    {Watcher, Watches#watches{routes = Routes#{Pid => Watcher},
                              events_left = Left#{Watcher => Events}}}.

route({_, Pid, spawned, Parent, _, _} = Event, #watches{routes = Routes} = Watches)
  when is_map_key(Parent, Routes) ->
    Watcher = map_get(Parent, Routes),
    pass_on(Event, Watcher, Watches#watches{routes = Routes#{Pid => Watcher}});
route(Event, #watches{routes = Routes} = Watches) when is_map_key(element(2, Event), Routes) ->
    pass_on(Event, map_get(element(2, Event), Routes), Watches);
route({_, Pid, call, {Module, terminate, _}, crashed, _} = Event, Watches)
  when is_map_key(Module, Watches#watches.on_crash) ->
    OnCrash = map_get(Module, Watches#watches.on_crash),
    case count(Watches) < ?WITH_CRASHES of
        true ->
            Run = fun(Ms) -> OnCrash(Pid, Module, Ms) end,
            route(Event, start({crash, Module}, Pid, Run, Watches));
        false ->
            Watches
    end;
route(_, Watches) ->
    Watches.

pass_on(Event, Watcher, #watches{events_left = All} = Watches) ->
    case map_get(Watcher, All) - 1 - quorate_tree_otp:words(Event) div ?EVENT_WORDS of
        Left when Left >= 0 ->
            Watcher ! Event,
            Watches#watches{events_left = All#{Watcher := Left}};
        _ ->
            give_up(Watcher, Watches)
    end.

%% It may still hold findings about servers that have yet to be named.
give_up(Watcher, Watches) ->
    Watcher ! {incomplete, ?WATCH_MS},
    without_routes(Watcher, Watches).

without_routes(Watcher, #watches{routes = Routes} = Watches) ->
    true = ets:match_delete(?MODULE, {{events, '_'}, Watcher}),
    Watches#watches{routes = maps:filter(fun(_, To) -> To =/= Watcher end, Routes)}.
