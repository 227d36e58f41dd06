%% SPDX-License-Identifier: Apache-2.0
%% What the runner prints of a job's logs. On a build server the files themselves may be gone by
%% the time somebody reads the output.
-module(runner_logs).

-export([format/1]).

-define(JOB_LINES, 60).
-define(NODE_LINES, 20).
-define(NODE_LOGS, 8).
-define(NODE_COLUMNS, 400).

-spec format(runner_result:result()) -> unicode:chardata().
format(#{log := Log, failed := Failed}) ->
    case {os:getenv("V", ""), Failed} of
        {"", []} -> [];
        {"", _} -> [nodes_of(Log), quote(last(?JOB_LINES, lines(Log))), "    log: ", Log, "\n"];
        _ -> [[Line, "\n"] || Line <- lines(Log)]
    end;
format(_) ->
    [].

%% test/runner/keep_logs has made a folder for each failure.
nodes_of(Log) ->
    Dir = filename:rootname(Log) ++ ".nodes",
    Ranked = lists:sort([{hd(filename:split(File)), -modified(filename:join(Dir, File)), File}
                         || File <- filelib:wildcard("**/*.log", Dir)]),
    [[["    the end of ", File, ":\n", node_tail(filename:join(Dir, File))]
      || {_, _, File} <- lists:sublist(Ranked, ?NODE_LOGS)],
     [["    logs of all nodes: ", Dir, "\n"] || Ranked =/= []]].

modified(File) -> calendar:datetime_to_gregorian_seconds(filelib:last_modified(File)).

node_tail(File) ->
    quote([string:slice(Line, 0, ?NODE_COLUMNS) || Line <- last(?NODE_LINES, lines(File))]).

lines(File) -> binary:split(runner_result:text(File), <<"\n">>, [global, trim]).

last(Count, List) -> lists:nthtail(max(0, length(List) - Count), List).

quote(Lines) -> [["    | ", Line, "\n"] || Line <- Lines].
