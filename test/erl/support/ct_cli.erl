%% SPDX-License-Identifier: Apache-2.0
%% Runs the command line for a suite.
-module(ct_cli).
-include_lib("common_test/include/ct.hrl").

-export([quorate/2, verify/2, plan/2, recover/2]).

quorate(Config, Args) ->
    #{work := Work} = Context = ?config(context, Config),
    [#{node := Node, port := Port} | _] = ?config(members, Config),
    Target = lists:concat([Node, "=127.0.0.1:", Port]),
    quorate_ct:run(Context, quorate, Args ++ ["--cookie-file", filename:join(Work, "cookie"),
                                              "--target", Target]).

verify(Config, Words) ->
    {Status, Json, Errors} = quorate_ct:run(?config(context, Config), quorate,
                                            ["verify", "-o", "json" | Words]),
    ct:pal("~b ~ts~ts", [Status, Json, Errors]),
    {Status, ct_json:decode(Json)}.

plan(Config, Members) ->
    {0, Text} = recover(Config, ["plan", "-o", "json" | [Dir || #{dir := Dir} <- Members]]),
    ct_json:decode(Text).

recover(Config, Args) ->
    {Code, Out, Error} =
        quorate_ct:run(?config(context, Config), quorate, ["recover" | Args], #{}),
    {Code, <<Out/binary, Error/binary>>}.
