%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of quorate_tree_otp:verify/0 that reads and cancels the timeout of a real
%% `gen_server'. If its loop had other arguments, trees would lose their timeouts in silence.
-module(quorate_tree_otp_loop).
-behaviour(gen_server).

-export([verify/0]).
-export([init/1, handle_call/3, handle_cast/2]).

%% It gets the same arguments of the loop as the function that the collector may be tracing.
-define(FUNCTION, {gen_server, system_get_state, 1}).
-define(TIMEOUT_MS, 3600000).

%% @doc Raises if the loop differs. `untraced': a debugger, or another such check, has the trace.
-spec verify() -> ok | untraced.
verify() ->
    {ok, Server} = gen_server:start_link(?MODULE, [], []),
    Result = case {erlang:trace_info(?FUNCTION, all), erlang:trace_info(Server, tracer)} of
                 {{all, false}, {tracer, []}} -> with_trace(Server);
                 _ -> untraced
             end,
    ok = gen_server:stop(Server),
    Result.

-spec init([]) -> {ok, first, timeout()}.
init([]) -> {ok, first, ?TIMEOUT_MS}.

-spec handle_call(get, gen_server:from(), State) -> {reply, State, State}.
handle_call(get, _, State) -> {reply, State, State}.

-spec handle_cast(term(), State) -> {noreply, State}.
handle_cast(_, State) -> {noreply, State}.

%% Internals

with_trace(Server) ->
    1 = erlang:trace_pattern(?FUNCTION, true, []),
    try
        1 = erlang:trace(Server, true, [call]),
        try_loop(Server)
    catch
        throw:untraced -> untraced
    after
        erlang:trace_pattern(?FUNCTION, false, [])
    end.

-dialyzer({no_return, cancel/1}).
cancel(Loop) ->
    fun(first) ->
            gen_server = quorate_tree_otp:own_behaviour(),
            quorate_tree_otp:cancel_timeout(Loop, second, fun(Idle, _, _) -> Idle end)
    end.

try_loop(Server) ->
    Parent = self(),
    #{ms := ?TIMEOUT_MS, message := timeout} = Loop = read(Server),
    ok = quorate_tree_otp:send_function(Server, cancel(Loop)),
    none = read(Server),
    second = gen_server:call(Server, get, infinity),
    {status, _, _, [_, running, Parent | _]} = sys:get_status(Server, infinity),
    ok.

read(Server) ->
    _ = sys:get_state(Server, infinity),
    ok = quorate_tree_runtime:await_trace(Server),
    receive
        {trace, Server, call, {gen_server, system_get_state, [Arguments]}} ->
            {_, Match} = quorate_tree_otp:loop_pattern(),
            {ok, Reported, _, _} = erlang:match_spec_test([function, Arguments], Match, trace),
            quorate_tree_otp:loop(Reported)
    after 0 ->
        throw(untraced)
    end.
