%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The collector's part in watching starts: it decides which are watched, passes the events of
%% their processes to a quorate_tree_watcher, and bounds what that costs.
-module(quorate_tree_watches).

-export([new/1, request/3, event/3, exited/2, tidy/2, patterns/1, is_routed/2]).
-export([is_watched/1, watchers/0]).

-export_type([watches/0, request/0]).

%% `check' is watched without a limit on events.
-type request() :: {start, Code :: term(), cluster | development | check, Run :: fun(() -> ok)}
                 | {started, Wrapper :: pid(), [module()], Servers :: term(), on_crash() | none}.
-type on_crash() :: fun((pid(), module()) -> ok).
-type observers() :: #{pid() => [quorate_tree_trace:pattern()]}.

-record(watches, {trace :: quorate_tree_trace:trace(),
                  routes = #{} :: #{pid() => Watcher :: pid()},
                  events_left = #{} :: #{Watcher :: pid() => integer()},
                  starts = #{} :: #{Code :: term() => pos_integer()},
                  patterns = [] :: [quorate_tree_trace:pattern()], % that are set
                  found = #{} :: #{IsInCluster :: boolean() => [quorate_tree_trace:pattern()]},
                  on_crash = #{} :: #{module() => on_crash()}}).

-opaque watches() :: #watches{}.

-define(STARTS, 3).
-define(AT_A_TIME, 8).
-define(WITH_CRASHES, 100).
-define(EVENTS_MAX, 2000).
-define(CHECK_EVENTS_MAX, 1000000).
%% The trace copies each message, so a large one counts as several events.
-define(EVENT_WORDS, 1000).
%% A tenth of the backlog at which the collector gives up the timers of a process.
-define(BACKLOG_MAX, 20000).

%% In the collector

%% @doc The table has a row `{Wrapper, Watcher}' for each watcher that runs.
-spec new(quorate_tree_trace:trace()) -> watches().
new(Trace) ->
    ?MODULE = ets:new(?MODULE, [named_table]),
    #watches{trace = Trace}.

%% @doc Returns whether the tree is watched.
-spec request(request(), Caller :: pid(), watches()) -> {boolean(), watches()}.
request({start, Code, Mode, Run}, Wrapper, #watches{starts = Starts} = Given) ->
    Before = end_earlier(Wrapper, Given),
    Count = maps:get(Code, Starts, 0),
    HasRoom = Mode =:= development andalso count(Before) < ?AT_A_TIME,
    case Count < ?STARTS orelse HasRoom orelse Mode =:= check of
        true ->
            Limit = case Mode of check -> ?CHECK_EVENTS_MAX; _ -> ?EVENTS_MAX end,
            case put_patterns(Mode =:= cluster, Before) of
                {true, Watches} ->
                    {true, start(Wrapper, Run, Limit,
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
            _ = [Watcher ! incomplete || Watcher <- maps:keys(Watches#watches.events_left)],
            tidy(Observers, Watches#watches{routes = #{}});
        _ ->
            route(Event, Watches)
    end.

-spec exited(pid(), watches()) -> watches().
exited(Watcher, #watches{events_left = Left} = Watches) when is_map_key(Watcher, Left) ->
    true = ets:match_delete(?MODULE, {'_', Watcher}),
    without_routes(Watcher, Watches#watches{events_left = maps:remove(Watcher, Left)});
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

-spec watchers() -> [pid()].
watchers() ->
    try [Watcher || {_, Watcher} <- ets:tab2list(?MODULE)]
    catch error:badarg -> []
    end.

%% Internals

count(#watches{events_left = Left}) -> map_size(Left).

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

start(Pid, Run, Limit, #watches{routes = Routes, events_left = Left} = Watches) ->
    {Watcher, _} = spawn_monitor(Run),
    true = ets:insert(?MODULE, {Pid, Watcher}),
    Watches#watches{routes = Routes#{Pid => Watcher}, events_left = Left#{Watcher => Limit}}.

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
        true -> route(Event, start(Pid, fun() -> OnCrash(Pid, Module) end, ?EVENTS_MAX, Watches));
        false -> Watches
    end;
route(_, Watches) ->
    Watches.

pass_on(Event, Watcher, #watches{events_left = All} = Watches) ->
    case map_get(Watcher, All) - 1 - quorate_tree_otp:words(Event) div ?EVENT_WORDS of
        Left when Left >= 0 ->
            Watcher ! Event,
            Watches#watches{events_left = All#{Watcher := Left}};
        _ ->
            Watcher ! incomplete,
            without_routes(Watcher, Watches)
    end.

without_routes(Watcher, #watches{routes = Routes} = Watches) ->
    Watches#watches{routes = maps:filter(fun(_, To) -> To =/= Watcher end, Routes)}.
