%% SPDX-License-Identifier: Apache-2.0
%% Times of a tape of 16 KiB and of MIB (16) MiB, on three default nodes. CPU time is that of all
%% nodes and members, without PostgreSQL. Each row has OPERATIONS (10,000) operations.
-module(tape_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_tape, [call/2, fill/2]).

%% So many appends go to one small tape, which has then doubled.
-define(PER_KEY, 8).

suite() -> [{timetrap, {minutes, 30}}].

all() -> [times].

init_per_suite(Config) ->
    Context = quorate_ct:start(tape_bench),
    Nodes = [ct_nodes:start(Context, Name) || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    OfNodes = [OsPid || #{os_pid := OsPid} <- Nodes],
    OsPids = OfNodes ++ ct_os:descendants(OfNodes),
    [{context, Context}, {node, hd(Nodes)}, {nodes, Nodes}, {os_pids, OsPids} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

times(Config) ->
    {KiB, Count} = {1024 * number("MIB", 16), number("OPERATIONS", 10000)},
    Message = ct_tape:message(),
    Append = fun(Key) -> call(Key, {append, [Message]}) end,
    %% The large tape grows by an eighth, and so has no compaction. The next row includes them.
    Appends = min(Count, KiB div 16),
    Keys = [1 + N div ?PER_KEY || N <- lists:seq(0, Appends - 1)],
    Same = fun(Key, Times) -> lists:duplicate(Times, Key) end,
    on(Config, fun() ->
        [fill(Key, 16) || Key <- [<<"small">> | lists:usort(Keys)]],
        fill(<<"large">>, KiB),
        [call(Key, {rotate, Message}) || Key <- [<<"small">>, <<"large">> | lists:usort(Keys)]]
    end),
    row("append 2 KB", Append, Keys, Same(<<"large">>, Appends), Config),
    row("append and trim", fun(Key) -> call(Key, {rotate, Message}) end,
        Same(<<"small">>, Count), Same(<<"large">>, Count), Config),
    Short = [{N, rand:bytes(300)} || N <- lists:seq(1, 50)],
    on(Config, fun() ->
        [call(Key, {append, Short}) || Key <- [<<"small">>, <<"large">>]],
        call(<<"small">>, {trim, 50})
    end),
    row("read 50", fun(Key) -> Short = ct_tape:read(Key, #{before => 1 bsl 40, limit => 50}) end,
        Same(<<"small">>, Count), Same(<<"large">>, Count), Config),
    Wakes = max(2, Count div 1000),
    row("sleep, wake and append", fun(Key) -> ct_tape:sleep(Key), Append(Key) end,
        Same(<<"small">>, Wakes), Same(<<"large">>, Wakes), Config).

on(Config, Fun) ->
    quorate_ct:call(?config(node, Config), erlang, apply, [fun() -> _ = Fun(), ok end, []], 900000).

row(Name, Operation, Small, Large, Config) ->
    [{SmallCpu, SmallTime}, {LargeCpu, LargeTime}] =
        [measure(Operation, Keys, Config) || Keys <- [Small, Large]],
    ct:pal("bench: ~s: CPU ~b and ~b us, ~.2f times; wall ~b and ~b us, ~.2f times",
           [Name, SmallCpu, LargeCpu, LargeCpu / max(1, SmallCpu), SmallTime, LargeTime,
            LargeTime / SmallTime]).

%% The caller is on the node of the first key, so that placement doesn't favor one size.
measure(Operation, Keys, Given) ->
    {ok, #{worker := Owner}} =
        quorate_ct:call(?config(node, Given), quorate, sandbox, [ct_tape:id(hd(Keys))]),
    Config = [{node, Node} || #{node := Name} = Node <- ?config(nodes, Given), Name =:= Owner]
        ++ Given,
    Cpu = fun() -> ct_os:cpu_ms(?config(os_pids, Config)) end,
    Before = Cpu(),
    {Us, ok} = timer:tc(fun() -> on(Config, fun() -> lists:foreach(Operation, Keys) end) end),
    {round(1000 * (Cpu() - Before) / length(Keys)), Us div length(Keys)}.
