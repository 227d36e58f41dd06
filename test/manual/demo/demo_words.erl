%% SPDX-License-Identifier: Apache-2.0
%% How the demonstrations tell what they do.
-module(demo_words).

-export([say/2, progress/2, claim/2, fail/2, quorate/3]).

%% One line that is written over on a terminal, and nothing in a file.
progress(Format, Args) ->
    case os:getenv("QUORATE_DEMO_TTY") of
        false -> ok;
        _ -> io:format("\r\e[K" ++ Format, Args)
    end.

say(Format, Args) ->
    case os:getenv("QUORATE_DEMO_TTY") of
        false -> io:format(Format ++ "~n", Args);
        _ -> io:format("\r\e[K" ++ Format ++ "~n", Args)
    end.

claim(Text, true) -> say("   ok: ~s", [Text]);
claim(Text, false) -> fail("~s: NO", [Text]).

-spec fail(string(), list()) -> no_return().
fail(Format, Args) ->
    throw({failed, io_lib:format(Format, Args)}).

%% Shows a command and its output, and checks its exit code.
quorate(#{program := Program, members := [Member | _]}, Args, Expected) ->
    say("   $ quorate ~s", [lists:join(" ", Args)]),
    Env = [{"QUORATE_TARGET", atom_to_list(Member)}, {"QUORATE_COOKIE_FILE", "cookie"}],
    relay(open_port({spawn_executable, Program},
                    [{args, Args}, {env, Env}, {line, 4096}, exit_status, stderr_to_stdout]),
          Expected).

relay(Port, Expected) ->
    receive
        {Port, {data, {_, Line}}} -> say("   ~s", [Line]), relay(Port, Expected);
        {Port, {exit_status, Expected}} -> ok;
        {Port, {exit_status, Status}} -> fail("the command has the exit code ~b", [Status])
    end.
