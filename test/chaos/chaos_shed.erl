%% SPDX-License-Identifier: Apache-2.0
%% With SHED=1 the members shed load. Three hosts then seem to be short of memory, and the counters
%% of chaos_ledger, which the clients move there now and then, are heavy enough to be shed.
-module(chaos_shed).

-export([is_on/0, own_memory/2, add_weight/0, report/1]).

-define(TOTAL_KIB, 600000).
-define(WEIGHT_MIB, 35).

-spec is_on() -> boolean().
is_on() -> os:getenv("SHED") =:= "1".

%% Returns a shell command for the start of a host.
-spec own_memory(pos_integer(), map()) -> string().
own_memory(Host, #{work := Work}) ->
    case is_on() of
        true ->
            Path = filename:join(Work, lists:concat([meminfo, Host])),
            Free = case Host =< 3 of true -> 30; false -> 90 end,
            ok = file:write_file(Path, io_lib:format("MemTotal: ~b kB\nMemAvailable: ~b kB\n",
                                                     [?TOTAL_KIB, ?TOTAL_KIB * Free div 100])),
            "mount --bind " ++ Path ++ " /proc/meminfo; ";
        false ->
            ""
    end.

%% In a sandbox. A list takes 16 bytes for each element.
-spec add_weight() -> ok.
add_weight() ->
    case is_on() of
        true ->
            Row = lists:seq(1, 65536),
            true = ets:insert(ets:new(weight, []), [{N, Row} || N <- lists:seq(1, ?WEIGHT_MIB)]),
            ok;
        false ->
            ok
    end.

%% Reports the rounds. Shedding waits for calm, so a run with many faults may have none.
-spec report(file:filename()) -> ok.
report(Work) ->
    case is_on() of
        true ->
            Rounds = [Match || Path <- filelib:wildcard(filename:join(Work, "member*.log")),
                               {ok, Log} <- [file:read_file(Path)],
                               Match <- binary:matches(Log, <<"event=shedding_load">>)],
            chaos_log:say("~b rounds of shedding", [length(Rounds)]);
        false ->
            ok
    end.
