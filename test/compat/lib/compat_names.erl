%% SPDX-License-Identifier: Apache-2.0
%% The log events of the members that compat_cli has run, and the names of all metrics and findings.
-module(compat_names).
-export([events/1, metrics/1, findings/1]).
-import(compat, [holds/3, work/1]).
-import(compat_cli, [table/1]).

-define(EVENTS, "surface/events.txt").
-define(METRICS, "surface/metrics.txt").
-define(FINDINGS, "surface/findings.txt").

%% What was logged, with the keys of each event; and, of events that did not come about
%% here, whether the program knows their names.
events(Write) ->
    Logs = [Text || File <- filelib:wildcard(work("log of *")),
            {ok, Text} <- [file:read_file(File)]],
    Seen = lists:foldl(fun(Line, All) ->
        case re:run(Line, "(?:^| )([a-z_]+)=(?:\"(?:[^\"\\\\]|\\\\.)*\"|[^ ]*)",
                    [global, {capture, all_but_first, list}]) of
            {match, [["ts"], ["level"], ["event"] | Keys]} ->
                {match, [Event]} = re:run(Line, " event=([a-z_]+)",
                                          [{capture, all_but_first, list}]),
                %% Recorded are the keys of all lines, and a key is gone if no line has it.
                Own = lists:append(Keys) -- ["suppressed", "trace_id"],
                maps:update_with(Event, fun(Old) when Write -> Old -- (Old -- Own);
                                           (Old) -> lists:usort(Old ++ Own)
                                        end, Own, All);
            _ ->
                _ = holds(binary:match(Line, <<"ts=">>) =/= {0, 3},
                          "a line of the log has ts, level and event", Line),
                All
        end
    end, #{}, binary:split(iolist_to_binary(Logs), <<"\n">>, [global])),
    case Write of
        true ->
            {ok, Page} = file:read_file(compat:product() ++ "/docs/reference/log-events.md"),
            {match, Documented} = re:run(Page, "^\\| `([a-z_]+)` \\| (?:info|warn|error|debug) \\|",
                                         [global, multiline, {capture, all_but_first, list}]),
            %% The earlier record stays, and is checked below.
            Known = maps:merge_with(fun(_, Old, New) -> Old ++ New end,
                                    maps:from_list([{Event, string:lexemes(Keys, " ")}
                                                    || [Event, Keys] <- table(?EVENTS)]), Seen),
            ok = file:write_file(compat:here(?EVENTS),
                ["# EVENT | KEYS, where it comes about in this check. ",
                 "More may come, none may go.\n",
                 [[Event, " | ", lists:join(" ", lists:usort(maps:get(Event, Known, []))), "\n"]
                  || Event <- lists:usort(maps:keys(Known) ++ lists:append(Documented))]]);
        false -> ok
    end,
    {ok, Program} = file:read_file(filename:join([compat:product(), "priv", "quorate"])),
    _ = [case {Seen, Keys} of
             {#{Event := Found}, _} ->
                 Gone = string:lexemes(Keys, " ") -- Found,
                 holds(Gone =:= [], ["event ", Event], {keys_gone, Gone});
             _ ->
                 holds(binary:match(Program, iolist_to_binary([Event, 0])) =/= nomatch,
                       ["event ", Event], unknown)
         end || [Event, Keys] <- table(?EVENTS)],
    ok.

%% Some metrics appear only with TLS, receivers of alerts, or failures. Of these and all others, the
%% program must know the names.
metrics(Write) -> documented(Write, "metric", ?METRICS, "metrics.md", "^\\| `(quorate_\\w+)").

%% The findings and notes of health checks, which alerts and scripts select by name.
-spec findings(Write :: boolean()) -> [boolean()].
findings(Write) ->
    documented(Write, "finding", ?FINDINGS, "health-checks.md",
               "^\\| `(\\w+)` \\| (?:critical|warning|note)").

documented(Write, Kind, Record, PageName, Pattern) ->
    {ok, Program} = file:read_file(filename:join([compat:product(), "priv", "quorate"])),
    Write andalso
        begin
            {ok, Page} = file:read_file(compat:product() ++ "/docs/reference/" ++ PageName),
            {match, Names} = re:run(Page, Pattern,
                                    [global, multiline, {capture, all_but_first, binary}]),
            compat_shape:write_lines(compat:here(Record), [string:uppercase(Kind), "."], Names)
        end,
    [holds(binary:match(Program, <<Name/binary, 0>>) =/= nomatch, [Kind, " ", Name], unknown)
     || Name <- compat_shape:read_lines(compat:here(Record))].
