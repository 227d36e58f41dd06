%% SPDX-License-Identifier: Apache-2.0
%% What the timers of trees cost one node: a part of trees_bench, and the server that it measures.
%% The option `carry => state' turns the trace off, and so gives the cost without it.
-module(trees_timers).
-export([cost/2, memory/3, start_link/1, init/1, handle_call/3, handle_info/2]).

-define(TICK_MS, 50).
-define(WAIT, #{timeout => 60000}).

%% Prints the microseconds of CPU for each timer, with and without the trace.
cost(Node, Count) ->
    Rounds = [[measure(Node, Count, Carry) || Carry <- [all, state]]
              || _ <- lists:seq(1, quorate_bench:rounds())],
    io:format("~nCPU us for a timer, on OTP ~s~n  with the trace ~s~n  without        ~s~n"
              "  the difference ~s~n",
              [erlang:system_info(otp_release)
               | [quorate_bench:spread("", lists:map(Pick, Rounds))
                  || Pick <- [fun hd/1, fun lists:last/1, fun([A, B]) -> A - B end]]]).

memory(Node, Count, Seconds) ->
    Samples = with_trees(Node, Count, all, fun(_) ->
        [begin timer:sleep(100 * Seconds), calls_kit:call(Node, erlang, memory, [total]) bsr 20 end
         || _ <- lists:seq(1, 10)]
    end),
    io:format("~nMiB of a node whose ~b trees each set 20 timers a second, over ~b s~n  ~w~n",
              [Count, Seconds, Samples]).

measure(Node, Count, Carry) ->
    with_trees(Node, Count, Carry, fun(Counter) ->
        timer:sleep(min(2000, quorate_bench:ms())),
        {Before, Ticks} = {calls_kit:sample([Node]), Counter()},
        timer:sleep(quorate_bench:ms()),
        #{beam_cpu := Us} = calls_kit:minus(calls_kit:sample([Node]), Before),
        Us / max(1, Counter() - Ticks)
    end).

with_trees(Node, Count, Carry, Fun) ->
    On = fun(Work) -> calls_kit:call(Node, erlang, apply, [Work, []]) end,
    On(fun() -> persistent_term:put(?MODULE, counters:new(1, [])) end),
    Base = Count * erlang:unique_integer([positive]),
    Each = fun(Work) -> servers_load:run([Node], 64, Count, fun(I) -> Work(Base + I) end) end,
    Each(fun(Id) ->
                 {ok, _} = quorate:create_sandbox(Id, {?MODULE, start_link, [?TICK_MS]},
                                                  ?WAIT#{tree => #{carry => Carry}})
         end),
    Result = Fun(fun() -> On(fun() -> counters:get(persistent_term:get(?MODULE), 1) end) end),
    Each(fun(Id) -> ok = quorate:stop_sandbox(Id) end),
    Result.

start_link(Ms) -> gen_server:start_link(?MODULE, Ms, []).

init(Ms) -> {ok, {Ms, erlang:send_after(Ms, self(), tick)}}.

handle_call(get, _, State) -> {reply, ok, State}.

handle_info(tick, {Ms, _}) ->
    ok = counters:add(persistent_term:get(?MODULE), 1, 1),
    {noreply, {Ms, erlang:send_after(Ms, self(), tick)}}.
