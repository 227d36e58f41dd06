%% SPDX-License-Identifier: Apache-2.0
%% What sandboxes with the option `tree' cost three default nodes, beside plain sandboxes and
%% servers. CPU time is that of nodes and members together. The script `run' lists the variables.
-module(trees_bench).
-export([main/0]).
-import(quorate_bench, [ms/0, rounds/0, median/1, spread/2]).

-define(CALLERS, 64).
-define(WAIT_MS, 60000).

main() ->
    Count = list_to_integer(os:getenv("TREES", "1000")),
    Parts = string:lexemes(os:getenv("PARTS", "calls names tables sizes idle timers"), " ,"),
    io:format("~b trees, ~b callers~n", [Count, ?CALLERS]),
    [part(Part, Count) || Part <- Parts].

part("calls", Count) ->
    Nodes = cluster(1),
    [create(Kind, 0, Count, Nodes) || Kind <- [tree, plain, server]],
    [begin
         {Ours, Theirs} = lists:unzip([{measure(tree, Request, Count, Nodes),
                                        measure(Base, Request, Count, Nodes)}
                                       || _ <- lists:seq(1, rounds())]),
         compare(Title, Ours, Theirs)
     end || {Title, Request, Base} <- [{"a call to a child, over a plain sandbox", get, plain},
                                       {"a saved call, over a write of a server", add, server}]],
    calls_kit:stop(Nodes);
part("names", Count) ->
    Nodes = cluster(5),
    create(named, 0, Count, Nodes),
    _ = measure(named, by_name, Count, Nodes),
    {Ours, Theirs} = lists:unzip([{measure(named, by_name, Count, Nodes),
                                   measure(named, get, Count, Nodes)}
                                  || _ <- lists:seq(1, rounds())]),
    compare("a call by name, over a call to the child", Ours, Theirs),
    calls_kit:stop(Nodes);
part("tables", Count) ->
    [begin
         Nodes = cluster(I),
         [Few, Many] = [begin
                            create(Kind, From, To, Nodes),
                            [measure(Kind, add, To, Nodes) || _ <- lists:seq(1, rounds())]
                        end || {From, To} <- [{0, Count}, {Count, 10 * Count}]],
         compare(io_lib:format(Title, [10 * Count, Count]), Many, Few),
         calls_kit:stop(Nodes)
     end || {I, Kind, Title} <- [{2, table, "a saved call among ~b trees with a table, over ~b"},
                                 {11, server, "a write among ~b servers, over ~b"}]];
part("sizes", Count) ->
    [Node] = Nodes = calls_kit:cluster([40], #{lease_profile => patient, log_level => warn},
                                       os:getenv("QUORATE_EBIN")),
    Do = fun(Function, Args) -> calls_kit:call(Node, trees_large, Function, Args) end,
    Compare = fun(Title, Measure, Large, Small) ->
                      Rounds = [{Measure(Large), Measure(Small)} || _ <- lists:seq(1, rounds())],
                      {Ours, Theirs} = lists:unzip(Rounds),
                      compare([Title, " ", Large, ", over ", Small], Ours, Theirs)
              end,
    Small = Do(create, [children, 3]),
    [begin
         Id = Do(create, [Kind, Size]),
         Compare("a saved call in", fun(Each) -> saved_calls(Each, Calls, Nodes) end, Id, Small),
         io:format("  reductions of an idle child: ~.1f~n", [Do(neighbor, [Id])]),
         ok = calls_kit:call(Node, quorate, stop_sandbox, [Id])
     end || {Kind, Size, Calls} <- [{children, 3 * Count div 10, 512}, {children, 3 * Count, 128},
                                    {protected, 100 * Count, 128}, {public, 10 * Count, 64}]],
    Compare("a wake of", fun(Id) -> Do(wake, [Id]) end, Do(create, [rooms, Count]),
            Do(create, [rooms, Count div 10])),
    Compare("a transient child finishes in", fun(Id) -> Do(finish, [Id, 50 div rounds()]) end,
            Do(create, [pool, 10 * Count]), Do(create, [pool, 100])),
    io:format("~nms to refuse shared terms of 512 MiB: ~s~n",
              [spread("", [Do(refuse, [Small]) || _ <- lists:seq(1, rounds())])]),
    calls_kit:stop(Nodes);
part("release", Count) ->
    Clusters = servers_load:together([fun() -> cluster(6) end,
                                      fun() -> cluster(7, os:getenv("BASE_EBIN")) end]),
    [create(Kind, 0, Count, Nodes) || Kind <- [tree, server], Nodes <- Clusters],
    [begin
         Rounds = [list_to_tuple([measure(Kind, Request, Count, Nodes) || Nodes <- Clusters])
                   || _ <- lists:seq(1, rounds())],
         {Ours, Theirs} = lists:unzip(Rounds),
         compare([Title, ", over the other build"], Ours, Theirs)
     end || {Title, Kind, Request} <- [{"a call to a child", tree, get},
                                       {"a saved call", tree, add},
                                       {"a read of a server", server, get},
                                       {"a write of a server", server, add}]],
    calls_kit:stop(lists:append(Clusters));
part("timers", Count) ->
    [Node] = Nodes = calls_kit:cluster([41], #{lease_profile => patient, log_level => warn},
                                       os:getenv("QUORATE_EBIN")),
    trees_timers:cost(Node, Count),
    trees_timers:memory(Node, Count, 10 * list_to_integer(os:getenv("IDLE_S", "30"))),
    calls_kit:stop(Nodes);
part("idle", Count) ->
    Clusters = servers_load:together([fun() -> cluster(I) end || I <- [3, 4, 8]]),
    Empty = [memory(Nodes) || Nodes <- Clusters],
    [create(Kind, 0, Count, Nodes)
     || {Kind, Nodes} <- lists:zip([tree, checkpointed, timed], Clusters)],
    [Ours, Theirs, Timed] =
        servers_load:together([fun() -> idle(Count, Bytes, Nodes) end
                               || {Bytes, Nodes} <- lists:zip(Empty, Clusters)]),
    compare("idle trees, over the same with plain checkpoints", [Ours], [Theirs]),
    compare("idle trees with a timer of an hour, over those without", [Timed], [Ours]),
    calls_kit:stop(lists:append(Clusters)).

cluster(I) -> cluster(I, os:getenv("QUORATE_EBIN")).

cluster(I, Ebin) ->
    Nodes = calls_kit:cluster(lists:seq(3 * I - 2, 3 * I),
                              #{lease_profile => patient, log_level => warn}, Ebin),
    ok = calls_kit:call(hd(Nodes), quorate, pause_moves, [3600000]),
    Nodes.

%% Afterwards each sandbox has a saved state, and each node a route to it.
create(Kind, From, To, Nodes) ->
    servers_load:run(Nodes, ?CALLERS, To - From, fun(I) -> create(Kind, From + I) end),
    [servers_load:run([N], ?CALLERS, To - From, fun(I) -> {ok, _} = call(Kind, From + I, get) end)
     || N <- Nodes],
    settle().

create(server, I) ->
    {ok, _} = call(server, I, add);
create(Kind, I) ->
    {Function, Arg, Options} = case Kind of
                                   tree -> {start_link, count, #{tree => true}};
                                   named -> {start_link, name(I), #{tree => true}};
                                   timed -> {start_link, timer, #{tree => true}};
                                   table -> {start_link, table, #{tree => true}};
                                   checkpointed -> {start_link, count, #{checkpoint => #{}}};
                                   plain -> {start_child, count, #{checkpoint => #{}}}
                               end,
    {ok, _} = quorate:create_sandbox(id(Kind, I), {trees_session, Function, [Arg]},
                                     Options#{timeout => ?WAIT_MS}),
    ok = quorate:checkpoint_now(id(Kind, I), #{timeout => ?WAIT_MS}).

id(Kind, I) -> <<(atom_to_binary(Kind))/binary, "-", (integer_to_binary(I))/binary>>.

name(I) -> {via, quorate_tree, id(named, I)}.

call(named, I, by_name) -> {ok, gen_server:call(name(I), get, ?WAIT_MS)};
call(server, I, Request) -> quorate_server:call({servers_counter, I}, Request, ?WAIT_MS);
call(plain, I, get) -> quorate:call(id(plain, I), get, ?WAIT_MS);
call(checkpointed, I, get) -> quorate:call(id(checkpointed, I), count_children, ?WAIT_MS);
call(Kind, I, get) -> quorate:call({id(Kind, I), a}, get, ?WAIT_MS);
call(Kind, I, add) -> quorate:call({id(Kind, I), a}, add, #{save => true, timeout => ?WAIT_MS}).

measure(Kind, Request, Count, Nodes) ->
    Before = calls_kit:sample(Nodes),
    {Calls, _} = servers_load:run(Nodes, ?CALLERS, {ms, ms()},
                                  fun(_) -> {ok, _} = call(Kind, rand:uniform(Count), Request) end),
    settle(),
    #{beam_cpu := Beams, member_cpu := Members, reductions := Reductions} =
        calls_kit:minus(calls_kit:sample(Nodes), Before),
    [{"cpu us", (Beams + Members) / Calls}, {"  of the nodes", Beams / Calls},
     {"reductions", Reductions / Calls}, {"a second", 1000 * Calls / ms()}].

saved_calls(Id, Calls, [Node] = Nodes) ->
    Before = calls_kit:sample(Nodes),
    ok = calls_kit:call(Node, trees_large, add, [Id, Calls]),
    #{beam_cpu := Beams, member_cpu := Members, reductions := Reductions, written := Bytes} =
        calls_kit:minus(calls_kit:sample(Nodes), Before),
    [{"cpu us", (Beams + Members) / Calls}, {"reductions", Reductions / Calls},
     {"bytes written", max(1, Bytes) / Calls}]. % a tmpfs counts none

%% The default time covers one interval of the checkpoints.
idle(Count, EmptyBytes, Nodes) ->
    Before = calls_kit:sample(Nodes),
    timer:sleep(1000 * list_to_integer(os:getenv("IDLE_S", "30"))),
    #{beam_cpu := Beams, member_cpu := Members, reductions := Reductions, us := Us,
      flushes := Flushes} = calls_kit:minus(calls_kit:sample(Nodes), Before),
    [{"bytes a tree", (memory(Nodes) - EmptyBytes) / Count},
     {"cpu us a second", 1.0e6 * (Beams + Members) / Us}, {"  of the nodes", 1.0e6 * Beams / Us},
     {"reductions a second", 1.0e6 * Reductions / Us}, {"flushes, plus one", Flushes + 1.0}].

memory(Nodes) ->
    lists:sum([Bytes || N <- Nodes,
                        {_, Bytes} <- calls_kit:call(N, erlang, memory,
                                                     [[processes_used, binary, ets]])]).

%% Work that follows the answers, such as the stores' commits, belongs to the measurement.
settle() -> timer:sleep(min(600, ms() div 3)).

compare(Title, [First | _] = Ours, Theirs) ->
    io:format("~n~s~n", [Title]),
    [begin
         [As, Bs] = [[proplists:get_value(Key, Round) || Round <- Rounds]
                     || Rounds <- [Ours, Theirs]],
         io:format("  ~-20s~12.1f over ~12.1f   ~s~n",
                   [Key, median(As), median(Bs),
                    spread("", [A / B || {A, B} <- lists:zip(As, Bs)])])
     end || {Key, _} <- First].
