%% SPDX-License-Identifier: Apache-2.0
%% Runs the command line on the controller's host, against a random member.
-module(chaos_cli).

-export([run/2]).

-export_type([context/0]).

-type context() :: #{net := test_net:net(), program := string(), work := file:filename(), _ => _}.

-define(CONTROLLER, 9).

%% Returns the standard output and the standard error as one text.
-spec run([string()], context()) -> {ok | error, string()}.
run(Args, #{net := Net, program := Program, work := Work}) ->
    Hosts = chaos_plan:hosts(),
    Host = lists:nth(rand:uniform(length(Hosts)), Hosts),
    Target = lists:concat([chaos_api:member(Host), "=", chaos_api:address(Host)]),
    Words = ["netns", "exec", test_net:ns(Net, ?CONTROLLER), Program | Args]
        ++ ["--cookie-file", filename:join(Work, "cookie"), "--target", Target],
    collect(open_port({spawn_executable, os:find_executable("ip")},
                      [{args, Words}, exit_status, stderr_to_stdout]), "").

collect(Port, Text) ->
    receive
        {Port, {data, More}} -> collect(Port, Text ++ More);
        {Port, {exit_status, 0}} -> {ok, string:trim(Text)};
        {Port, {exit_status, _}} -> {error, string:trim(Text)}
    end.
