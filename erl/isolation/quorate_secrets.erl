%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The files and directories that no isolation policy may expose.
%%
%% Every setting whose name ends with `_file' or `_dir' counts, except for certificates. So a new
%% setting is covered without a change here. The embedded member's program prints its settings,
%% since they can come from options, the environment and a file.
-module(quorate_secrets).

-export([of_node/0, of_member/1]).

-define(OUTPUT_MS, 60000).

%% @doc Returns the secrets of this virtual machine, and of a standalone member on its host.
-spec of_node() -> [file:filename_all()].
of_node() ->
    Homes = [filename:join(Home, Name)
             || Home <- argument(home),
                Name <- [".erlang.cookie", ".config/erlang/.erlang.cookie", ".pgpass",
                         ".postgresql/postgresql.key"]],
    Releases = [filename:join(Root, "releases/COOKIE")
                || [_ | _] = Root <- [code:root_dir(), os:getenv("RELEASE_ROOT")]],
    Config = [File || Flag <- [config, args_file, ssl_dist_optfile], Name <- argument(Flag),
                      File <- [Name, Name ++ ".config"]],
    Named = [Path || {"QUORATE_" ++ Name, Value} <- os:env(),
                     Path <- paths(string:lowercase(Name), Value)],
    Postgres = [Path || Name <- ["PGPASSFILE", "PGSSLKEY"], [_ | _] = Path <- [os:getenv(Name)]],
    Homes ++ Releases ++ Config ++ Named ++ Postgres ++ quorate_dist_tls:key_files()
        ++ ["/etc/quorate", "/var/lib/quorate"].

%% @doc Returns the secrets of the member that this command starts.
-spec of_member({file:filename_all(), [file:filename_all()]}) ->
          {ok, [file:filename_all()]} | error.
of_member({Program, ["start" | Options]}) ->
    {Status, Output} = quorate_program:run(Program, ["settings", "--output", "json" | Options],
                                           ?OUTPUT_MS),
    Row = "{\"name\":\"(\\w+)\",\"value\":\"((?:[^\"\\\\]|\\\\.)*)\"",
    case re:run(Output, Row, [global, {capture, all_but_first, binary}]) of
        %% If a file is unusable at the moment, the program prints all settings and exits with 78.
        {match, Rows} when Status =:= 0; Status =:= 78 ->
            {ok, [File || {"--config", File} <- lists:zip(["start" | Options], Options ++ [""])]
                 ++ [Path || [Name, Value] <- Rows,
                             Path <- paths(binary_to_list(Name), unescape(Value))]};
        _ ->
            error
    end.

%% Internals

argument(Flag) ->
    case init:get_argument(Flag) of
        {ok, Lists} -> lists:append(Lists);
        error -> []
    end.

paths(_, "") ->
    [];
paths("config", Path) ->
    [Path];
paths("peer_cookie", Rules) ->
    [string:trim(Path) || Rule <- string:split(Rules, ",", all),
                          [_, Path] <- [string:split(Rule, "=")]];
paths(Name, Path) ->
    case re:run(Name, "(?<!_ca|_cert)_(file|dir)$") of
        nomatch -> [];
        _ -> [Path]
    end.

%% Control characters are escaped, and so are the bytes of a path that is not UTF-8.
unescape(<<"\\u00", Hex:2/binary, Rest/binary>>) ->
    <<(binary_to_integer(Hex, 16)), (unescape(Rest))/binary>>;
unescape(<<"\\u", Hex:4/binary, Rest/binary>>) ->
    <<(binary_to_integer(Hex, 16))/utf8, (unescape(Rest))/binary>>;
unescape(<<"\\", Byte, Rest/binary>>) ->
    <<Byte, (unescape(Rest))/binary>>;
unescape(<<Byte, Rest/binary>>) ->
    <<Byte, (unescape(Rest))/binary>>;
unescape(<<>>) ->
    <<>>.
