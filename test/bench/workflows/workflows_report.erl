%% SPDX-License-Identifier: Apache-2.0
%% Prints the medians of the rounds. In each round and row, a system's fastest setting counts.
-module(workflows_report).
-export([main/1]).

-define(PAIRS, [{"quorate1", "restate1"}, {"quorate3", "restate3"}, {"quorate_pg", "dbos"}]).

-record(result, {rate, dirtied, device}).

main([File]) ->
    {ok, Text} = file:read_file(File),
    Results = [result(string:lexemes(Line, " "))
               || Line <- string:lexemes(binary_to_list(Text), "\n")],
    Best = maps:from_list(lists:sort(Results)),
    Rows = lists:usort([{System, Run, Row} || {System, Run, Row, _} <- maps:keys(Best)]),
    io:nl(),
    [print_rates(Ours, Other, rounds(Ours, {Other, Run, Row -- ["await", "timeline"]}, Best))
     || {System, Run, Row} = Ours <- Rows, {Paired, Other} <- ?PAIRS, Paired =:= System],
    [print_bytes(Random, rounds(Random, {System, Run, lists:sort(["ordered" | Row])}, Best))
     || {System, Run, Row} = Random <- Rows].

result([Round, System, _, Row, Rate, Dirtied, Device | _]) ->
    Run = string:trim(Round, leading, "0123456789"),
    {{System, Run, lists:sort(string:lexemes(Row, ":")), Round},
     #result{rate = list_to_float(Rate), dirtied = list_to_float(Dirtied),
             device = list_to_float(Device)}}.

%% The results of two rows, for each round that has both.
rounds(First, Second, Best) ->
    [{Result, Other} || {{System, Run, Row, Round}, Result} <- maps:to_list(Best),
                        {System, Run, Row} =:= First,
                        {ok, Other} <- [maps:find(erlang:append_element(Second, Round), Best)]].

print_rates(_, _, []) ->
    ok;
print_rates(Row, Other, Rounds) ->
    io:format("~-50s over ~-9s ~s~n", [name(Row), Other, compare(#result.rate, Rounds)]).

print_bytes(_, []) ->
    ok;
print_bytes(Row, Rounds) ->
    io:format("~-50s over ordered keys: KB dirtied ~s; KB to the device ~s~n",
              [name(Row), compare(#result.dirtied, Rounds), compare(#result.device, Rounds)]).

name({System, Run, Row}) -> lists:join(" ", [System | Row] ++ [Run]).

compare(Field, Rounds) ->
    {Firsts, Seconds} = lists:unzip([{element(Field, A), element(Field, B)} || {A, B} <- Rounds]),
    case [A / B || {A, B} <- lists:zip(Firsts, Seconds), B > 0] of
        [] ->
            "unknown";
        Ratios ->
            io_lib:format("~b / ~b = ~.2f [~.2f..~.2f]",
                          [round(median(Firsts)), round(median(Seconds)), median(Ratios),
                           lists:min(Ratios), lists:max(Ratios)])
    end.

median(Values) -> lists:nth((length(Values) + 1) div 2, lists:sort(Values)).
