%% SPDX-License-Identifier: Apache-2.0
%% Who looks a name up: this module is the `via' module, and notes what it is told.
-module(quorate_lookup_caller_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% To search such a stack takes a millisecond or more.
-define(DEEP, 2000000).
-define(CALLS, 2000).
-define(CALLS_MS, 1000).

all() ->
    [calls_and_starts_are_told_apart, also_through_other_modules, whatever_the_depth_of_traces,
     a_deep_stack_costs_nothing].

init_per_testcase(_, Config) ->
    true = register(?MODULE, spawn(fun serve/0)),
    Config.

end_per_testcase(_, _) ->
    Pid = whereis(?MODULE),
    true = unregister(?MODULE),
    exit(Pid, kill).

calls_and_starts_are_told_apart(_) ->
    ?assertEqual([call, start, other], askers(0)).

also_through_other_modules(_) ->
    ?assertEqual([call, start, other], askers(3)).

%% Where the trace can't show it, a start is checked as one.
whatever_the_depth_of_traces(_) ->
    Usual = erlang:system_flag(backtrace_depth, 20),
    try
        ?assertEqual([call, start, other], askers(0)),
        [begin
             _ = erlang:system_flag(backtrace_depth, Depth),
             ?assertMatch({Depth, [_, start, _]}, {Depth, askers(0)})
         end || Depth <- [0, 1, 2, 4, 5, 6, 7]]
    after
        erlang:system_flag(backtrace_depth, Usual)
    end.

%% As in a comprehension over many names.
a_deep_stack_costs_nothing(_) ->
    {Us, ?DEEP} = deep(?DEEP),
    ?assertWithin(?CALLS_MS, Us div 1000).

%% Internals

serve() ->
    receive {'$gen_call', From, request} -> gen_server:reply(From, ok) end,
    serve().

deep(0) ->
    Since = erlang:monotonic_time(microsecond),
    ok = call_often(?CALLS),
    {erlang:monotonic_time(microsecond) - Since, 0};
deep(Left) ->
    {Us, Depth} = deep(Left - 1),
    {Us, Depth + 1}.

call_often(0) ->
    ok;
call_often(Left) ->
    ok = gen_server:call({via, ?MODULE, 0}, request),
    call_often(Left - 1).

askers(Between) ->
    Via = {via, ?MODULE, Between},
    [begin _ = Ask(), erase(asker) end
     || Ask <- [fun() -> gen_server:call(Via, request) end,
                fun() -> gen_server:start(Via, ?MODULE, [], []) end,
                fun() -> whereis_name(Between) end]].

%% The name is the number of frames between OTP and the lookup.
whereis_name(0) ->
    _ = put(asker, quorate_lookup_caller:of_lookup()),
    whereis(?MODULE);
whereis_name(Between) when Between rem 2 =:= 0 ->
    true = is_pid(whereis_name(Between - 1)),
    whereis(?MODULE);
whereis_name(Between) ->
    node(whereis_name(Between - 1)) =:= node() andalso whereis(?MODULE).
