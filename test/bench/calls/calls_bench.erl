%% SPDX-License-Identifier: Apache-2.0
%% What one operation on a sandbox costs three default nodes. See ../README.md.
-module(calls_bench).
-export([main/0]).
-import(calls_kit, [call/4]).
-import(calls_box, [id/2, spec/0]).

-define(MANY, 32).
-define(CROWD, 50000).

main() ->
    All = calls_kit:cluster([1, 2, 3], #{lease_profile => patient, log_level => warn},
                            os:getenv("QUORATE_EBIN")),
    Leader = calls_kit:leader(All),
    [Own, Other] = All -- [Leader],
    Nodes = [Leader, Own, Other],
    [ok = call(Own, quorate, label_worker, [Node, #{at => At}])
     || {At, #{node := Node}} <- [{own, Own}, {other, Other}]],
    timer:sleep(1000),
    Before = calls_kit:sample(Nodes),
    timer:sleep(2000),
    Idle = calls_kit:minus(calls_kit:sample(Nodes), Before),
    io:format("~-32s~7s~9s |~9s~9s~9s |~7s~7s |~8s~8s~9s~9s~n",
              ["for one operation", "count", "p50 us", "cpu us", "members", "leader", "msgs",
               "leader", "entries", "flushes", "sent B", "disk B"]),
    Rows = maps:from_list([{Key, measure(Title, Work, Own, Nodes, Idle)}
                           || {Key, Title, Work} <- works(Own, Other)]),
    Leader = calls_kit:leader(All), % else the columns of the leader are wrong
    calls_kit:stop(All),
    Get = fun(Key, Column) -> maps:get(Column, maps:get(Key, Rows)) end,
    Cpu = fun(A, B) -> Get(A, cpu) / Get(B, cpu) end,
    Ratios = [{call_own_cpu, Cpu(call_own, pid_own)}, {via_own_cpu, Cpu(via_own, pid_own)},
              {global_other_cpu, Cpu(global_other, pid_other)},
              {call_other_cpu, Cpu(call_other, pid_other)},
              {via_other_cpu, Cpu(via_other, pid_other)},
              {call_other_many_cpu, Cpu(call_many, pid_many)},
              {call_other_messages, Get(call_other, messages) / Get(pid_other, messages)},
              {via_other_messages, Get(via_other, messages) / Get(pid_other, messages)},
              {call_other_leader_messages, Get(call_other, leader_messages)},
              {ensure_call_cpu, Cpu(ensure_other, pid_other)},
              {save_4k_cpu, Cpu(save_4k, pid_other)},
              {save_1m_disk_by_changed, Get(save_1m, written) / (1048576 div 100)},
              {create_flushes, Get(create, flushes)}, {wake_flushes, Get(wake, flushes)},
              {wake_by_create_cpu, Cpu(wake, create)}, {stop_in_crowd_cpu, Cpu(stop_crowd, stop)}],
    io:format("~s~n", [lists:join(" ", [io_lib:format("~s=~.2f", [K, V]) || {K, V} <- Ratios])]).

%% A work prepares itself, and returns {callers, most operations, the operation}.
works(Own, Other) ->
    Here = #{placement => #{required => #{at => own}}},
    There = #{placement => #{required => #{at => other}}},
    Make = fun(Id, Options) ->
                   {ok, #{pid := Pid}} = call(Own, quorate, create_sandbox, [Id, spec(), Options]),
                   yes = call(Own, global, register_name, [Id, Pid]),
                   Pid
           end,
    [call(N, global, sync, []) || N <- [Own, Other]],
    Near = Make(<<"near">>, Here),
    Far = Make(<<"far">>, There),
    Plain = fun(Callers, Op) -> fun() -> {Callers, 1 bsl 40, Op} end end,
    To = fun(Target) -> fun(_) -> pong = gen_server:call(Target, ping), ok end end,
    Call = fun(Id) -> {ok, pong} = quorate:call(Id, ping, 30000), ok end,
    ById = fun(Id) -> fun(_) -> Call(Id) end end,
    ViaNear = call(Own, quorate, via, [<<"near">>]),
    ViaFar = call(Own, quorate, via, [<<"far">>]),
    Save = fun(Bytes) ->
                   fun() ->
                           ok = call(Own, gen_server, call, [Near, {size, Bytes}]),
                           {1, 1 bsl 40, fun(_) -> gen_server:call(Near, save, 30000) end}
                   end
           end,
    Fill = fun(Prefix, Count, Options, Then) ->
                   One = fun(I) ->
                                 Id = id(Prefix, I),
                                 {ok, #{pid := Pid}} = quorate:create_sandbox(Id, spec(), Options),
                                 ok = gen_server:call(Pid, {size, 4096}),
                                 Then(Id)
                         end,
                   #{ok := Count} = call(Own, calls_box, each, [{1, Count}, 16, One])
           end,
    Stop = fun(Prefix, Crowd) ->
                   fun() ->
                           Fill(Prefix, 100, There, fun(_) -> ok end),
                           ok = call(Other, calls_box, crowd, [Crowd]),
                           {1, 100, fun(I) -> quorate:stop_sandbox(id(Prefix, I)) end}
                   end
           end,
    [{pid_own, "own node: pid", Plain(1, To(Near))},
     {global_own, "own node: global", Plain(1, To({global, <<"near">>}))},
     {via_own, "own node: via", Plain(1, To(ViaNear))},
     {call_own, "own node: quorate:call", Plain(1, ById(<<"near">>))},
     {pid_other, "other node: pid", Plain(1, To(Far))},
     {global_other, "other node: global", Plain(1, To({global, <<"far">>}))},
     {via_other, "other node: via", Plain(1, To(ViaFar))},
     {call_other, "other node: quorate:call", Plain(1, ById(<<"far">>))},
     {ensure_other, "other node: ensure + call",
      Plain(1, fun(_) ->
                       {ok, _} = quorate:ensure_sandbox(<<"far">>, spec(), There),
                       Call(<<"far">>)
               end)},
     {pid_many, "32 callers: pid", Plain(?MANY, To(Far))},
     {via_many, "32 callers: via", Plain(?MANY, To(ViaFar))},
     {call_many, "32 callers: quorate:call", Plain(?MANY, ById(<<"far">>))},
     {save_100, "call that saves 100 B", Save(100)},
     {save_4k, "call that saves 4 KiB", Save(4096)},
     {save_1m, "call that saves 1 MiB, 1 % new", Save(1048576)},
     {stop, "stop", Stop("few", 0)},
     {create, "create + first call",
      fun() -> {1, 300, fun(I) -> {ok, _} = quorate:create_sandbox(id("new", I), spec(), There),
                                  Call(id("new", I)) end} end},
     {wake, "call that wakes, 4 KiB",
      fun() ->
              Fill("asleep", 300, There#{checkpoint => #{}}, fun quorate:sleep/1),
              Sleeping = fun() -> maps:get(sandboxes_sleeping, calls_kit:metrics(Own)) end,
              ok = calls_kit:until(fun() -> Sleeping() =:= 300 end, 60000),
              {1, 300, fun(I) -> Call(id("asleep", I)) end}
      end},
     {stop_crowd, "stop beside 50,000 processes", Stop("many", ?CROWD)}].

measure(Title, Work, Own, Nodes, #{us := IdleUs} = Idle) ->
    {Callers, Max, Op} = Work(),
    Ms = list_to_integer(os:getenv("QUORATE_BENCH_MS", "1200")),
    Before = calls_kit:sample(Nodes),
    {Count, Median} = call(Own, calls_box, repeat, [{Ms, Max}, Callers, Op]),
    #{us := Us} = Used = calls_kit:minus(calls_kit:sample(Nodes), Before),
    Each = maps:map(fun(Key, Value) ->
                            max(0, Value - maps:get(Key, Idle) * Us / IdleUs) / Count
                    end, Used),
    Row = Each#{cpu => maps:get(beam_cpu, Each) + maps:get(member_cpu, Each)},
    io:format("~-32s~7b~9.1f |~9.1f~9.1f~9.1f |~7.1f~7.2f |~8.2f~8.2f~9b~9b~n",
              [Title, Count, Median]
              ++ [maps:get(K, Row) || K <- [cpu, member_cpu, leader_cpu, messages, leader_messages,
                                            entries, flushes]]
              ++ [round(maps:get(K, Row)) || K <- [sent, written]]),
    Row.
