%% SPDX-License-Identifier: Apache-2.0
%% The case `measure' of dashboard_servers_SUITE: what counting adds to a call, and the CPU time of
%% a member with 100,000 servers in 20 modules, with and without an open dashboard.
-module(dashboard_bench).
-export([run/3]).

-import(ct_dashboard_shop, [on/3, open/3, screenshot/2]).

-define(SERVERS, 100000).
-define(IMPORTERS, 256).
-define(SAMPLE_MS, 8000).
-define(CALLS, 100000).
%% Beside Shop.Cart.
-define(NAMES, ["Shop.Order", "Shop.Inventory", "Shop.Auction", "Shop.Coupon", "Shop.Wishlist",
                "Chat.Room", "Chat.Assistant", "Chat.Inbox", "Billing.Account", "Billing.Invoice",
                "Billing.Subscription", "Accounts.Session", "Accounts.RateLimit", "Docs.Page",
                "Docs.Whiteboard", "Fleet.Vehicle", "Fleet.Route", "Game.Lobby", "Game.Match"]).

run(Config, Member, Plug) ->
    {Counting, Call} = on(Config, local, fun call_cost/0),
    ct:pal("measured: counting takes ~b ns of a local read of ~b ns", [Counting, Call]),
    [Modules, _] = [on(Config, Node, fun define/0) || Node <- [web, caller]],
    ok = on(Config, caller, fun() -> fill(Modules) end),
    case os:getenv("QUORATE_SCREENSHOTS") of
        false -> measure(Config, Member, Plug);
        _ -> pictures(Config, Member)
    end.

%% The callers only read, so that the member's other work is small and steady.
measure(Config, Member, Plug) ->
    B = proplists:get_value(browser, Config),
    Pid = integer_to_list(quorate_ct:os_pid(proplists:get_value(context, Config), "q1")),
    Sample = fun(What) ->
        Before = cpu_ns(Pid),
        timer:sleep(?SAMPLE_MS),
        ct:pal("measured: ~s: ~.2f % of a core",
               [What, (cpu_ns(Pid) - Before) / ?SAMPLE_MS / 1.0e4])
    end,
    timer:sleep(?SAMPLE_MS),
    Sample("no dashboard"),
    _ = [begin show(Config, Site, View, Title), Sample([Title, Note]) end
         || {Site, View, Title, Note} <-
                [{Member, "", "Overview", ""}, {Member, "servers", "Servers", ""},
                 {Member, "module?name=Game.Match&status=awake", "Module", ", the awake keys"},
                 {Member, "server?id=Shop.Cart%2Fbusy", "Server", ""},
                 {Plug, "servers", "Servers", ", through the Plug"}]],
    ct_browser:open(B, "about:blank"),
    Sample("no dashboard").

pictures(Config, Member) ->
    %% The percentiles cover a minute, which should begin after the import.
    timer:sleep(70000),
    _ = [screenshot(show(Config, Member, View, Title), "100000-" ++ Title)
         || {View, Title} <- [{"", "Overview"}, {"module?name=Chat.Room", "Module"},
                              {"servers", "Servers"}]],
    ok.

show(Config, Site, View, Title) ->
    B = open(Config, Site, View),
    true = ct_dashboard:await_view(B, Title),
    B.

cpu_ns(Pid) ->
    lists:sum([element(1, string:to_integer(Text))
               || File <- filelib:wildcard("/proc/" ++ Pid ++ "/task/*/schedstat"),
                  {ok, Text} <- [file:read_file(File)]]).

call_cost() ->
    Server = {'Elixir.Shop.Cart', "read"},
    {ok, Address} = quorate_server_options:address(Server),
    Count = fun() -> quorate_server_metrics:end_call(quorate_server_metrics:begin_call(Address), ok)
            end,
    {best_ns(Count), best_ns(fun() -> {ok, _} = quorate_server:call(Server, count) end)}.

best_ns(Fun) ->
    Repeat = fun Again(0) -> ok; Again(N) -> _ = Fun(), Again(N - 1) end,
    lists:min([element(1, timer:tc(Repeat, [?CALLS])) || _ <- [1, 2, 3]]) * 1000 div ?CALLS.

define() ->
    [begin
         [{Module, _}] = 'Elixir.Code':compile_string(iolist_to_binary(
             ["defmodule ", Name, " do\n use Quorate.Server\n def init(_), do: {:ok, 0}\n"
              "def handle_call(:add, _, n), do: {:reply, n, n + 1}\n"
              "def handle_call(:get, _, n), do: {:reply, n, n}\n end"])),
         Module
     end || Name <- ?NAMES].

%% Sleeping servers are imported as by a restore, which is much quicker than calling each of them.
%% The first modules get the most servers and calls.
fill(Modules) ->
    Templates = list_to_tuple(lists:map(fun template/1, Modules)),
    ok = ct_dashboard_shop:busy_server(),
    _ = spawn(fun ct_dashboard_shop:pay/0),
    _ = [spawn(fun() -> read(Module, 3 * Rank, 1 + 60 div Rank) end)
         || {Rank, Module} <- lists:enumerate(Modules)],
    Import = fun(N) ->
        Rank = 1 + trunc(math:pow((N - 1) / ?SERVERS, 2) * tuple_size(Templates)),
        import(element(Rank, Templates), key(N))
    end,
    Refs = [element(2, spawn_monitor(lists, foreach, [Import, lists:seq(N, ?SERVERS, ?IMPORTERS)]))
            || N <- lists:seq(1, ?IMPORTERS)],
    lists:foreach(fun(Ref) -> receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end end, Refs).

read(Module, PauseMs, Keys) ->
    _ = quorate_server:call({Module, rand:uniform(Keys)}, get),
    timer:sleep(rand:uniform(4 * PauseMs)),
    read(Module, PauseMs, Keys).

key(N) -> integer_to_binary(100000000 + N * 61803399 rem 100000000).

template(Module) ->
    Id = quorate_server:id({Module, key(0)}),
    {ok, _} = quorate_server:call({Module, key(0)}, add, 60000),
    ok = ct_dashboard_shop:sleep(Id),
    Before = binary_part(Id, 0, byte_size(Id) - 1),
    {ok, <<Size:32, Record:Size/binary, _/binary>>} =
        backups(list_sandboxes, #{'after' => Before}, []),
    {ok, State, _} = quorate:recover_state(Id),
    {Record, State}.

import({Template, State}, Key) ->
    <<Format, _:64, Rest/binary>> = Record = binary:replace(Template, key(0), Key, [global]),
    {ok, Birth} = backups(import, #{run => 0, record => Record}, []),
    ok = backups(import_state, #{run => 0, record => <<Format, Birth:64, Rest/binary>>}, [State]).

backups(Function, Options, Args) ->
    quorate_call:at(hd(quorate_node_table:members()), backup_manager, Function,
                    [Options#{timeout => 60000} | Args], 60000).
