%% SPDX-License-Identifier: Apache-2.0
%% A tape costs what is appended or read, whatever its size: the reductions of its server, and the
%% bytes of writes and notices. tape_bench_SUITE measures times.
-module(tape_cost_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_tape, [call/2, fill/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_append, a_read, a_turn_with_a_job].

init_per_suite(Config) ->
    Context = quorate_ct:start(tape_cost),
    [Port, Http] = quorate_ct:free_ports(2),
    Settings = quorate_ct:member(Context, "q", [{"q", Port}], ct_metrics:listen(Http)),
    Member = quorate_ct:start_member(Context, Settings),
    Node = quorate_ct:worker(Context, "w", [Member], #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    [{context, Context}, {node, Node}, {http, Http} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

on(Config, Fun) -> quorate_ct:on(?config(node, Config), Fun).

%% The small tape is trimmed between the appends, so that it stays small.
an_append(Config) -> on(Config, fun() ->
    [{Small, _}, {Large, Bytes}] =
        [begin
             fill(KiB, KiB),
             Append = fun() -> call(KiB, {append, [ct_tape:message()]}) end,
             Append(),
             Costs = [begin
                          call(KiB, {trim, case KiB of 16 -> 8; _ -> KiB end}),
                          cost(KiB, Append, Config)
                      end || _ <- lists:seq(1, 70)],
             {Reductions, Written} = lists:unzip(Costs),
             {lists:sum(Reductions) div 70, lists:max(Written)}
         end || KiB <- [16, 16384]],
    ct:pal("reductions of an append: ~b and ~b; at most ~b bytes", [Small, Large, Bytes]),
    ?assert(Large =< 2 * Small),
    ?assert(Bytes > 2000 andalso Bytes < 8192)
end).

%% 50 small elements, behind all the others.
a_read(Config) -> on(Config, fun() ->
    Elements = [{N, rand:bytes(300)} || N <- lists:seq(1, 50)],
    [Small, Large] =
        [begin
             call(Key, {append, Elements}),
             fill(Key, KiB),
             Read = fun() -> ?assertEqual(Elements, ct_tape:read(Key, #{limit => 50})) end,
             lists:min([element(1, cost(Key, Read, Config)) || _ <- lists:seq(1, 10)])
         end || {Key, KiB} <- [{<<"small">>, 0}, {<<"large">>, 16384}]],
    ct:pal("reductions of a read: ~b and ~b", [Small, Large]),
    ?assert(Small > 500 andalso Large =< 2 * Small)
end).

%% Enough turns to include a compaction, which writes the whole tape.
a_turn_with_a_job(Config) -> on(Config, fun() ->
    Key = <<"turns">>,
    fill(Key, 1024),
    ct_tape:turn(Key),
    {ok, _} = quorate_server:subscribe({ct_tape, Key}, 60000),
    Turn = fun(_, Sent) ->
        ct_tape:turn(Key),
        ok = call(Key, {append, []}), % returns after the notices
        Sent + notices()
    end,
    Compacted = total("compacted", Config),
    Before = written(Config),
    Sent = lists:foldl(Turn, 0, lists:seq(1, 400)) div 400,
    Written = (written(Config) - Before) div 400,
    ct:pal("a turn writes ~b bytes, and sends a subscriber ~b", [Written, Sent]),
    ?assert(total("compacted", Config) > Compacted),
    ?assert(Written =< 10000),
    ?assert(Sent > 2000 andalso Sent =< 10000)
end).

notices() ->
    receive {quorate_server, _, _} = Notice -> erlang:external_size(Notice) + notices()
    after 0 -> 0
    end.

%% Returns the reductions of the server, and the bytes that it has written.
cost(Key, Fun, Config) ->
    Pid = call(Key, pid),
    Read = fun() -> {element(2, process_info(Pid, reductions)), written(Config)} end,
    {Reductions, Bytes} = Read(),
    Fun(),
    {LaterReductions, LaterBytes} = Read(),
    {LaterReductions - Reductions, LaterBytes - Bytes}.

written(Config) -> total("appended", Config) + total("compacted", Config).

total(Kind, Config) -> ct_metrics:metric("quorate_state_" ++ Kind ++ "_bytes_total ", Config).
