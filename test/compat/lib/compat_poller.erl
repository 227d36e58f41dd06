%% SPDX-License-Identifier: Apache-2.0
%% A server that stops or crashes on its timers. The fixtures contain its name, its states and its
%% messages, so these must stay as they are. compat_room:call/2 calls it.
-module(compat_poller).
-export([start_link/1, start_guarded/1, reconnects/1, stop_again/1, next_pause/1]).
-export([has_failing_timer/0, advice/1, pid_of_deleted/1, listing/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(POLL_MS, 400).
-define(CALL_MS, 30000).

-spec start_link(binary()) -> gen_server:start_ret().
start_link(Id) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, [], []).

%% Only its first `init' begins its loop.
-spec start_guarded(binary()) -> gen_server:start_ret().
start_guarded(Id) -> gen_server:start_link({via, quorate_tree, Id}, ?MODULE, guarded, []).

%% A call that meets its stop exits.
-spec reconnects(binary()) -> true | not_yet.
reconnects(Id) -> (catch compat_room:call(Id, {get, received})) =:= poll orelse not_yet.

%% Lets it stop on another timer, and returns why things are set aside after its restart.
-spec stop_again(binary()) -> [atom()].
stop_again(Id) ->
    Before = compat_room:call(Id, pid),
    ok = compat_room:call(Id, {timer, ?POLL_MS, close}),
    true = compat:await(restart, fun() ->
        Pid = catch compat_room:call(Id, pid),
        is_pid(Pid) andalso Pid =/= Before
    end),
    {ok, #{set_aside := Aside}} = quorate_tree:info(Id),
    [Reason || #{reason := Reason} <- Aside].

%% Waits until its timer is postponed. A slow restart lengthens the pause, so that has a limit.
-spec next_pause(binary()) -> #{crashes := pos_integer(), seconds := 0..16} | not_yet.
next_pause(Id) ->
    case {quorate_tree:info(Id), events(crash)} of
        {{ok, #{timers := [#{at := At}]}}, [Last | _] = Crashes} when At > Last + ?POLL_MS ->
            #{crashes => length(Crashes), seconds => min(16, round((At - Last) / 1000))};
        _ ->
            not_yet
    end.

-spec has_failing_timer() -> true | not_yet.
has_failing_timer() ->
    #{findings := Findings} = quorate:perform_health_check(),
    lists:member(timers_failing, [Name || #{name := Name} <- Findings]) orelse not_yet.

-spec advice(binary()) -> [Reason :: atom()] | not_yet.
advice(Id) ->
    case quorate_tree:info(Id) of
        {ok, #{advice := [_ | _] = Advice}} -> [Reason || #{reason := Reason} <- Advice];
        _ -> not_yet
    end.

%% Lists the children of compat_durable's supervisor, without starting it.
-spec listing() -> not_started | term().
listing() ->
    case quorate_supervisor:child_ids(rooms) of
        {error, {not_started, _Remedy}} -> not_started;
        Other -> Other
    end.

%% Returns what the pid of a room answers after a sleep, and once another room has its id.
-spec pid_of_deleted(binary()) -> {AfterSleep :: term(), AfterDeletion :: term()}.
pid_of_deleted(Id) ->
    Pid = quorate_tree:whereis_name(Id),
    Score = fun() -> try gen_server:call(Pid, {get, score}, ?CALL_MS) catch exit:_ -> exits end end,
    _ = Score(),
    true = compat:await(sleep, fun() -> quorate:sleep(Id) =:= ok end),
    AfterSleep = Score(),
    ok = quorate:stop_sandbox(Id),
    {ok, _} = quorate:ensure_sandbox(Id, {compat_room, start_link, [Id]},
                                     #{tree => true, timeout => ?CALL_MS}),
    {AfterSleep, Score()}.

-spec init([] | guarded) -> {ok, map()}.
init([]) ->
    {ok, #{}};
init(guarded) ->
    _ = quorate_tree:restoring() orelse erlang:send_after(?POLL_MS, self(), poll),
    {ok, #{disconnect => guarded_disconnect}}.

-spec handle_call(term(), gen_server:from(), map()) -> tuple().
handle_call(pid, _, State) -> {reply, self(), State};
handle_call(Request, From, State) -> compat_room:handle_call(Request, From, State).

-spec handle_cast(term(), map()) -> {noreply, map()}.
handle_cast(_, State) -> {noreply, State}.

-spec handle_info(term(), map()) -> {noreply, map()} | {stop, {shutdown, closed}, map()}.
%% Its connection is closed at the first poll after its fixture was opened.
handle_info(poll, State) ->
    Disconnect = maps:get(disconnect, State, disconnect),
    case {compat_workflow:phase(), events(Disconnect)} of
        {writing, _} ->
            _ = erlang:send_after(?POLL_MS, self(), poll),
            {noreply, State};
        {opened, []} ->
            ok = note(Disconnect),
            {stop, {shutdown, closed}, State};
        {opened, [_]} ->
            {noreply, State#{received => poll}}
    end;
handle_info(close, State) ->
    {stop, {shutdown, closed}, State};
handle_info(crash, _) ->
    ok = note(crash),
    exit(econnrefused);
handle_info(Message, State) ->
    compat_room:handle_info(Message, State).

%% The times of an event on this node, the last one first.
events(Event) -> persistent_term:get({?MODULE, Event}, []).

note(Event) -> persistent_term:put({?MODULE, Event}, [os:system_time(millisecond) | events(Event)]).
