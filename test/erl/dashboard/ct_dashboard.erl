%% SPDX-License-Identifier: Apache-2.0
%% Steps that the suites of the dashboard share, in the browser and in a shell.
-module(ct_dashboard).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").

-export([start/3, stop/1, browser_verdict/1]).
-export([keys/1, screenshot/2, ns/2, await_view/2, assert_readable/3, shell/2]).

-import(ct_browser, [await/3]).

%% Builds the network, or skips the suite. `Start' returns a Config with `context', `net' and
%% `browser'.
start(Name, Hosts, Start) ->
    case test_net:build("qd" ++ os:getpid(), Hosts) of
        {ok, Net} -> Start(quorate_ct:start(Name), Net);
        {error, Why} -> ct_net:skip(Why)
    end.

stop(Config) ->
    ok = ct_browser:stop(?config(browser, Config)),
    ok = quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)),
    test_net:tear_down(?config(net, Config)).

%% Fails a case during which the browser has reported errors.
browser_verdict(Config) ->
    case ct_browser:errors(?config(browser, Config)) of
        [] -> ok;
        Errors -> {fail, Errors}
    end.

%% Without keys that are data: labels, the fields of events, and node names.
keys(#{} = Map) ->
    [Key || Key <- maps:keys(Map), binary:match(Key, <<"@">>) =:= nomatch]
        ++ keys(maps:values(maps:without([<<"labels">>, <<"fields">>], Map)));
keys(List) when is_list(List) ->
    lists:flatmap(fun keys/1, List);
keys(_) ->
    [].

screenshot(B, Name) ->
    [ok = ct_browser:screenshot(B, filename:join(Dir, [Name, ".png"]))
     || Dir <- [os:getenv("QUORATE_SCREENSHOTS")], Dir =/= false].

ns(Config, I) -> test_net:ns(?config(net, Config), I).

await_view(B, Title) ->
    true = await(B, "!!$(`main[data-view=${args[0]}] h1`)", [list_to_binary(Title)]).

%% At each of these widths, nothing on the page is hidden, cut off, squeezed or without a name.
assert_readable(B, Name, Widths) ->
    {ok, Script} = file:read_file(filename:join(quorate_ct:top(),
                                                "test/erl/dashboard/unreadable.js")),
    Faults = lists:flatmap(fun(Width) ->
        ct_browser:emulate(B, Width, light),
        screenshot(B, ["readable-", Name, "-", integer_to_list(Width)]),
        [{Name, Width, Fault} || Fault <- ct_browser:run(B, ["(\n", Script, ")"], [])]
    end, Widths),
    ct_browser:emulate(B, 1280, light),
    ?assertEqual([], Faults).

%% Runs a command of the page on host 1, as if it was pasted into a shell.
shell(Config, Command) ->
    #{work := Work} = Context = ?config(context, Config),
    Script = filename:join(Work, "pasted"),
    ok = file:write_file(Script, ["quorate() { '", quorate_ct:program(), "' \"$@\"; }\n", Command]),
    quorate_ct:run(Context, os:find_executable("ip"),
                   ["netns", "exec", ns(Config, 1), "bash", Script],
                   #{env => [{"QUORATE_COOKIE_FILE", filename:join(Work, "cookie")},
                             {"QUORATE_OUTPUT", "json"}, {"QUORATE_TIMEOUT", "30s"}]}).
