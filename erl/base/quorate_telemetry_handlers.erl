%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells whether any handler is attached below `[quorate, server]'.
%%
%% Publishing a call's events to no handler would cost a large part of a read, and polling would
%% miss the events right after `telemetry:attach/4'. The library has no notification, but all
%% changes pass through one process. So a debug function of `sys' in that process sets a flag before
%% each change, and corrects it afterwards. While there is no such process the flag is set.
-module(quorate_telemetry_handlers).
-behaviour(gen_server).

-export([start_link/0, any/0]).
-export([observe/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type state() :: {Library :: module(), atomics:atomics_ref()}.

-define(TABLE, telemetry_handler_table).
-define(RETRY_MS, 1000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, quorate_telemetry:find(), []).

%% @doc May be `true' without a handler, but is never `false' with one once Quorate has started.
-spec any() -> boolean().
any() ->
    case persistent_term:get(?MODULE, none) of
        none -> false;
        Flag -> atomics:get(Flag, 1) =:= 1
    end.

%% @doc Runs in the library's process. If it fails, `sys' removes it, and the flag stays set.
-spec observe(state(), sys:system_event(), term()) -> state().
observe({Library, Flag} = State, Event, _) ->
    ok = atomics:put(Flag, 1, 1),
    _ = element(1, Event) =/= in andalso Library:list_handlers([quorate, server]) =:= []
        andalso atomics:put(Flag, 1, 0),
    State.

-spec init(quorate_telemetry:library()) -> {ok, state()} | ignore.
init(off) ->
    ignore;
init({Library, _}) ->
    _ = process_flag(trap_exit, true),
    Flag = persistent_term:get(?MODULE, atomics:new(1, [])),
    ok = persistent_term:put(?MODULE, Flag),
    {ok, install({Library, Flag})}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, ok, state()}.
handle_call(_, _, State) -> {reply, ok, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(retry, State) -> {noreply, install(State)};
handle_info({'DOWN', _, process, _, _}, State) -> {noreply, install(State)};
handle_info(_, State) -> {noreply, State}.

-spec terminate(term(), state()) -> ok.
terminate(_, {_, Flag}) ->
    try sys:remove(?TABLE, ?MODULE, ?RETRY_MS)
    catch exit:_ -> ok
    end,
    atomics:put(Flag, 1, 1).

%% Internals

%% Detaching an unknown id changes nothing, and makes the debug function run.
install({Library, Flag} = State) ->
    ok = atomics:put(Flag, 1, 1),
    Monitor = monitor(process, ?TABLE),
    _ = try
            ok = sys:install(?TABLE, {?MODULE, fun ?MODULE:observe/3, State}, ?RETRY_MS),
            Library:detach(?MODULE)
        catch
            _:_ ->
                true = demonitor(Monitor, [flush]),
                erlang:send_after(?RETRY_MS, self(), retry)
        end,
    State.
