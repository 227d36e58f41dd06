%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices that the wall clock of this node was set back, and then wakes the sleeping servers
%% that may wait for too long. The leader wakes a server at a stored time of the wall clock. Only
%% the server itself can limit that time to its pause or period (quorate_outbox:corrected/2,
%% quorate_timers:corrections/2).
%%
%% It also tells quorate_clock when a step forward has lasted long enough to be believed, and warns
%% of a clock that is ahead of the members' clocks.
-module(quorate_clock_watch).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOOK_MS, 5000).
%% A smaller step delays the sleeping servers by no more than itself, which isn't worth a search.
-define(STEP_MIN_MS, 60000).
-define(PAGE, 100).
-define(AGAIN_MS, 1000).
-define(DRIFT_MS, 1000).
-define(DOUBT_MS, 600000).

%% Offsets are those of the wall clock from the monotonic clock.
-record(state, {offset :: integer(), % at the last look
                steady :: integer(), % the last offset that was believed
                steady_at :: integer(),
                is_ahead = false :: boolean()}).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, #state{}, timeout()}.
init([]) ->
    Offset = offset(),
    State = #state{offset = Offset, steady = Offset, steady_at = quorate_deadline:now_ms()},
    {ok, follow(State), ?LOOK_MS}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, {error, unknown}, #state{}, timeout()}.
handle_call(_, _, State) -> {reply, {error, unknown}, State, ?LOOK_MS}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast(_, State) -> {noreply, State, ?LOOK_MS}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_info(_, Before) ->
    State = compare(follow(Before#state{offset = offset()})),
    ok = stepped_back(Before#state.offset - State#state.offset),
    {noreply, State, ?LOOK_MS}.

%% Internals

offset() -> os:system_time(millisecond) - quorate_deadline:now_ms().

follow(#state{offset = Offset, steady = Steady, steady_at = At} = State) ->
    Now = quorate_deadline:now_ms(),
    case Offset =< Steady + ?DRIFT_MS orelse Now - At >= ?DOUBT_MS of
        true ->
            ok = quorate_clock:put_steady(Offset),
            State#state{steady = Offset, steady_at = Now};
        false ->
            State
    end.

compare(#state{is_ahead = WasAhead} = State) ->
    Own = os:system_time(millisecond),
    Passed = quorate_clock:correct(passed, Own),
    IsAhead = Passed > 0 andalso Own - Passed >= ?STEP_MIN_MS,
    case IsAhead andalso not WasAhead of
        true -> logger:warning("quorate: the clock of this node is ~b s ahead of the members' "
                               "time, by which data expires; check the time synchronization of "
                               "all hosts", [(Own - Passed) div 1000]);
        false -> ok
    end,
    State#state{is_ahead = IsAhead}.

%% A time that was set before the step is now about a step away, or further.
stepped_back(Ms) when Ms >= ?STEP_MIN_MS ->
    logger:warning("quorate: the clock of this node was set back by ~b s; sleeping servers with "
                   "periodic timers or waiting work are woken to correct their times",
                   [Ms div 1000]),
    wake_all(os:system_time(millisecond) + Ms div 2);
stepped_back(_) ->
    ok.

wake_all(Far) ->
    Read = fun(Options) -> persist(fun() -> quorate_client:sandboxes(Options) end) end,
    Wake = fun(Rows, _) -> [wake(Id, Far) || #{id := Id, status := sleeping} <- Rows] end,
    _ = quorate_pagination:fold(Wake, [], quorate_pagination:new(Read, id, #{limit => ?PAGE})),
    ok.

wake(Id, Far) ->
    Timers = case persist(fun() -> quorate_history_client:timers(Id, #{}) end) of
                 {ok, Found} -> Found;
                 {error, _} -> []
             end,
    case [Timer || #{at := At} = Timer <- Timers, At > Far, is_relative(Timer)] of
        [] -> ok;
        [_ | _] -> persist(fun() -> quorate_client:wake(Id, #{}) end)
    end.

is_relative(#{key := '$outbox', at := At}) -> At =/= quorate_timers:never();
is_relative(#{every := _}) -> true;
is_relative(#{cron := _}) -> true;
is_relative(#{failures := Failures}) -> Failures > 0.

%% Outlasts an outage, since nobody else would wake these servers.
persist(Call) -> quorate_deadline:retry(Call, wake, ?AGAIN_MS, infinity).
