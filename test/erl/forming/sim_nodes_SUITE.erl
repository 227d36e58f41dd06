%% SPDX-License-Identifier: Apache-2.0
%% The nodes of the cluster simulator follow a C version of quorate_merge. This gives the Erlang
%% module the cluster info of each decision in some seeds, and requires the same results.
%% test/sim/cluster/nodes/decision.c prints the lines.
-module(sim_nodes_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-export([nodes_decide_on_merges_as_real_ones/1]).

all() -> [nodes_decide_on_merges_as_real_ones].

nodes_decide_on_merges_as_real_ones(_) ->
    Common = ["is_automatic=1", "has_nodes=1", "postgres=0", "duration_ms=20000"],
    Seen = replay([1, 2], ["inits=1" | Common])
        ++ replay([3, 4, 5, 6], ["inits=0", "members=3", "outgrow=100" | Common])
        ++ replay([7, 8], ["postgres=2", "members=2", "isolate_node=100", "duration_ms=15000"]),
    ?assertEqual([apart, later, merges, same, stays], lists:usort(Seen)).

%% Returns the decisions that have occurred.
replay(Seeds, Pins) ->
    lists:usort([compare(Seed, Line) || Seed <- Seeds, Line <- record(Seed, Pins)]).

compare(Seed, Line) ->
    [Decision, RanksAfter | Terms] = binary:split(Line, <<" ">>, [global]),
    [Mine, Other] = [binary_to_term(<<131, (binary:decode_hex(Term))/binary>>) || Term <- Terms],
    ?assert(quorate_merge:is_look(Other)),
    ?assertEqual({binary_to_atom(Decision), binary_to_atom(RanksAfter)},
                 {quorate_merge:decide(Mine, Other),
                  quorate_merge:rank(Mine) > quorate_merge:rank(Other)},
                 #{seed => Seed, mine => Mine, other => Other}),
    binary_to_atom(Decision).

record(Seed, Pins) ->
    Build = filename:join(quorate_ct:top(), os:getenv("BUILD", "_build/c")),
    Program = filename:join(Build, "plain/sim/cluster"),
    Script = filename:join(quorate_ct:top(), "test/sim/cluster/with_postgres.sh"),
    Port = open_port({spawn_executable, Script},
                     [{args, [Program, "--seed", integer_to_list(Seed), "--decisions" | Pins]},
                      {line, 32768}, binary, exit_status]),
    lists:usort(read_lines(Port)).

read_lines(Port) ->
    receive
        {Port, {data, {eol, Line}}} ->
            [Line | read_lines(Port)];
        {Port, {exit_status, Status}} ->
            ?assertEqual(0, Status),
            []
    end.
