%% SPDX-License-Identifier: Apache-2.0
%% The phase `update' of test/bench/keys: update_all/3 changes 1 % of the keys, first alone, and
%% then other keys beside callers. CONCURRENCY replaces the default of that option.
-module(keys_updates).
-export([run/1, fix/3]).
-import(keys_bench, [beside/2, p99/1, row/3, watch/2]).

-define(CALLERS, 16).
%% Beside callers only the last keys are updated, which keeps the run short.
-define(BESIDE_KEYS, 100000).

run(#{nodes := [First | _] = Nodes, keys := Keys} = C) ->
    %% These keys come before all others, and are not updated.
    Add = fun(I) -> keys_cluster:ask(<<"0-", (integer_to_binary(I))/binary>>, add) end,
    Call = fun(Ms) -> element(2, servers_load:run(Nodes, ?CALLERS, {ms, Ms}, Add)) end,
    _ = Call(500),
    Before = p99(Call(4000)),
    Where = case keys_cluster:sum(sandboxes_evicted, C) of
                0 -> "in memory";
                _ -> "evicted"
            end,
    Cpu = keys_cluster:cpu(C),
    {{Changed, Growth}, Seconds, MembersCpu, Heap} = watch(C, fun() -> update(First, 0, 0) end),
    Changed = Keys div 100,
    row("update_all, keys " ++ Where, "cpu ~b us a key (members ~b us), ~b keys a second",
        [round((keys_cluster:cpu(C) - Cpu) * 1.0e6 / Keys), round(MembersCpu * 1.0e6 / Keys),
         round(Keys / Seconds)]),
    row("  memory", "the calling node grows by at most ~b MB; a member's heap ~b MB",
        [Growth div 1000000, Heap]),
    {_, Times} = beside(fun() -> update(First, 50, max(0, Keys - ?BESIDE_KEYS)) end,
                        fun() -> Call(500) end),
    row("  p99 of the writes of 16 callers", "~.2f (~b us, before ~b us)",
        [p99(Times) / Before, p99(Times), Before]),
    C.

fix(Key, {1, Data}, Rest) ->
    case binary_to_integer(Key) rem 100 of
        Rest -> {ok, {2, Data}};
        _ -> same
    end;
fix(_, _, _) ->
    same.

%% Returns the number of changed keys, and by how many bytes the node has grown at most.
update(#{peer := Peer}, Rest, After) ->
    Options = [{'after', keys_cluster:key(After)}
               | [{concurrency, list_to_integer(N)} || [_ | _] = N <- [os:getenv("CONCURRENCY")]]],
    Update = fun() ->
        quorate_server:update_all(servers_counter, {?MODULE, fix, [Rest]}, Options)
    end,
    peer:call(Peer, erlang, apply, [fun() ->
        Before = erlang:memory(total),
        {{ok, #{changed := Changed, failed := []}}, Sizes} =
            beside(Update, fun() -> timer:sleep(200), [erlang:memory(total)] end),
        {Changed, lists:max(Sizes) - Before}
    end, []], infinity).
