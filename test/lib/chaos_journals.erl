%% SPDX-License-Identifier: Apache-2.0
%% Which results of `quorate verify' a chaos run accepts.
-module(chaos_journals).

-export([are_accepted/2]).

%% A record waits for up to 50 ms. The rest is for the start itself, and for noticing the exit.
-define(UNWRITTEN_MS, 500).
%% The command shows no more findings of one kind.
-define(SHOWN_MAX, 100).

%% `late' is a worker that its member could not kill, being frozen itself.
-spec are_accepted(string(), [{Host :: pos_integer(), KilledMs :: integer()}]) -> boolean().
are_accepted(Output, Kills) ->
    case matches(Output, "^verdict: (\\w+)") of
        [["ok"]] -> true;
        [["late"]] -> true;
        [["incomplete"]] -> lacks_only_last_starts(Output, Kills);
        _ -> false
    end.

%% A worker reports a start without waiting for its journal, so a kill can lose that record.
lacks_only_last_starts(Output, Kills) ->
    Findings = matches(Output, "^(violation|undecided|incomplete) \\("),
    Claims = matches(Output, "its worker's journal has no record of that\\n.*\\n"
                             " +\\S+ (\\d+) claimed .* worker=w(\\d+)@"),
    Last = [Ms || [Ms, Host] <- Claims,
                  is_near_a_kill(list_to_integer(Host), list_to_integer(Ms), Kills)],
    Last =/= [] andalso length(Last) =:= length(Findings) andalso length(Last) < ?SHOWN_MAX.

%% A member may apply the claim only after the kill.
is_near_a_kill(Host, ClaimMs, Kills) ->
    lists:any(fun({Killed, Ms}) -> Killed =:= Host andalso abs(Ms - ClaimMs) =< ?UNWRITTEN_MS end,
              Kills).

matches(Text, Pattern) ->
    case re:run(Text, Pattern, [global, multiline, unicode, {capture, all_but_first, list}]) of
        {match, Matches} -> Matches;
        nomatch -> []
    end.
