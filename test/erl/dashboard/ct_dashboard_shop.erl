%% SPDX-License-Identifier: Apache-2.0
%% Starts an application with the dashboard, drives the servers of shop.exs, and opens their views
%% in the browser.
-module(ct_dashboard_shop).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([start/3, install/3, compile/3, load/2]).
-export([api/3, await_texts/3, check_api/2, get/3, has/2]).
-export([busy_server/0, pay/0, call/2, sleep/1, on/3, open/3, screenshot/2]).

-define(HOSTS, [1, 2, 3]).
-define(MEMBER, {9470, "/"}).
-define(CART, 'Elixir.Shop.Cart').
-define(ITEM, <<"<img src=x>in-the-state">>).

%% Three members, the workers `web' and `caller' with Elixir, the node `local' in local mode, and a
%% browser on host 1. `Script' has the application.
start(Name, Script, Config) ->
    ct_dashboard:start(Name, ?HOSTS, fun(Context, Net) -> start(Context, Net, Script, Config) end).

start(Context, Net, Script, Config) ->
    Args = ["--http-listen", "127.0.0.1:9470", "--role", "*@viewer=client"],
    _ = [ct_net:start_member(Context, Net, I, ?HOSTS, Args) || I <- ?HOSTS],
    Nodes = [start_node(Context, Net, I) || I <- [1, 2]],
    Local = quorate_ct:node(Context, "laptop", #{name => false, netns => test_net:ns(Net, 1)}),
    ok = install(Local, Nodes, Script),
    _ = [quorate_ct:attach(Node, [#{node => list_to_atom(ct_net:member(J))}
                                  || J <- [I | ?HOSTS -- [I]]], #{})
         || {I, Node} <- lists:enumerate(Nodes)],
    Whole = [{context, Context}, {net, Net}, {web, hd(Nodes)}, {caller, lists:last(Nodes)},
             {local, Local}, {browser, ct_browser:start(Context, test_net:ns(Net, 1))} | Config],
    ok = on(Whole, web, fun() -> 'Elixir.Web':start(4000) end),
    ok = on(Whole, local, fun() ->
        ok = application:load(quorate),
        ok = application:set_env([{quorate, [{member, local}, {data_dir, temporary}]}]),
        {ok, _} = application:ensure_all_started(quorate),
        'Elixir.Web':start(4001)
    end),
    true = quorate_ct:await(workers, fun() ->
        #{<<"workers">> => 2, <<"members_up">> => 3,
          <<"cluster_version">> => ?NEWEST_VERSION} =:=
            maps:with([<<"workers">>, <<"members_up">>, <<"cluster_version">>],
                      api(Whole, ?MEMBER, "status"))
    end, 60000),
    Whole.

%% Unlike those of ct_net, these nodes find each other.
start_node(Context, Net, I) ->
    Entries = [[Name, "=", test_net:address(J), Port]
               || J <- ?HOSTS, {Name, Port} <- [{ct_net:member(J), ":4370"},
                                                {["shop@", test_net:address(J)], ":4380"}]],
    quorate_ct:node(Context, "shop",
                    #{netns => test_net:ns(Net, I), place => #{host => test_net:address(I)},
                      args => ["-epmd_module", "quorate_epmd"],
                      env => [{"QUORATE_EPMD_NODES", lists:flatten(lists:join(",", Entries))}]}).

%% Compiles the application on one node, and loads it on the others.
install(First, Others, Script) ->
    Elixir = os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))' 2>/dev/null") ++ "/ebin",
    Modules = quorate_ct:call(First, ?MODULE, compile, [Elixir, quorate_ct:top(), Script],
                              infinity),
    _ = [quorate_ct:call(Node, ?MODULE, load, [Elixir, Modules], infinity) || Node <- Others],
    ok.

compile(Elixir, Top, Script) ->
    [] = load(Elixir, []),
    lists:append(['Elixir.Code':compile_file(filename:join([Top, "test/erl/dashboard", File]))
                  || File <- [<<"web.exs">>, Script]]).

load(Elixir, Modules) ->
    true = code:add_pathz(Elixir),
    {ok, _} = application:ensure_all_started(elixir),
    [{module, _} = code:load_binary(Module, "", Beam) || {Module, Beam} <- Modules].

busy_server() ->
    {ok, ok} = call("busy", {add, ?ITEM}),
    {ok, ok} = call("busy", {act, [{timer, remind, {in, 0}, ?ITEM},
                                   {timer, {expire, ?ITEM}, {every, 7200000}, ?ITEM},
                                   {timer, ?ITEM, {in, 9000000}, ?ITEM},
                                   {timer, leap, {cron, "0 0 29 2 *", "Etc/UTC"}, ?ITEM},
                                   {job, invoice, {timer, sleep, [infinity]}},
                                   {send, {?CART, "user-7"}, {gift, ?ITEM}},
                                   {async, quote, fun() -> timer:sleep(infinity) end}]}),
    ok.

pay() ->
    {ok, ok} = call("user-7", {add, ?ITEM}),
    pay(0).

pay(N) ->
    _ = call("user-7", case N rem 5 of 0 -> {pay, coupon}; _ -> count end),
    timer:sleep(50),
    pay(N + 1).

call(Key, Request) -> quorate_server:call({?CART, Key}, Request, 60000).

sleep(Id) ->
    true = quorate_ct:await(asleep, fun() ->
        _ = quorate:sleep(Id),
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end),
    ok.

on(Config, Node, Fun) -> quorate_ct:call(?config(Node, Config), erlang, apply, [Fun, []], infinity).

open(Config, {Port, Base}, View) ->
    B = ?config(browser, Config),
    ct_browser:open(B, ["http://127.0.0.1:", integer_to_list(Port), Base, "#/", View]),
    B.

screenshot(B, Name) -> ct_dashboard:screenshot(B, "servers-" ++ Name).

await_texts(B, Selector, Texts) ->
    true = ct_browser:await(B, "JSON.stringify(texts(args[0])) === JSON.stringify(args[1])",
                            [list_to_binary(Selector), Texts]).

get(Config, {Port, Base}, Path) ->
    ct_browser:get(ct_dashboard:ns(Config, 1), Port,
                   [string:trim(Base, trailing, "/"), "/", Path], []).

api(Config, Site, Path) ->
    {200, _, Json} = get(Config, Site, ["api/", Path]),
    ct_json:decode(Json).

has(Text, Parts) -> binary:match(iolist_to_binary(Text), Parts) =/= nomatch.

%% A member's answers have nothing of the state, and only fields that the reference names.
check_api(Config, Paths) ->
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/reference/http-api.md")),
    lists:foreach(fun(Path) ->
        {200, _, Json} = get(Config, ?MEMBER, ["api/", Path]),
        ?assertNot(has(Json, [<<"in-the-state">>, <<"hidden-field">>, <<"coupon">>])),
        ?assertEqual([], [Key || Key <- ct_dashboard:keys(ct_json:decode(Json)),
                                 not has(Page, [<<"`", Key/binary, "`">>])])
    end, Paths).
