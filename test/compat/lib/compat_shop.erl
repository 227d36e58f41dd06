%% SPDX-License-Identifier: Apache-2.0
%% Releases of the application `shop', and workers that run them. Release N has the schema N.
-module(compat_shop).
-export([build/2, worker/4, await/2]).

%% Creates Dir/shop-N, and returns that directory.
build(Dir, N) ->
    Ebin = ebin(Dir, N),
    ok = filelib:ensure_path(Ebin),
    {ok, _} = file:copy(compat:work("ebin/compat_cart.beam"), Ebin ++ "/compat_cart.beam"),
    App = {application, shop, [{vsn, integer_to_list(N)}, {modules, [compat_cart]}]},
    ok = file:write_file(Ebin ++ "/shop.app", io_lib:format("~p.~n", [App])),
    Ebin.

worker(Name, Dir, N, Settings) ->
    compat:worker(Name, [{releases, [{shop, [{schema, N}]}]} | Settings], ["-pa", ebin(Dir, N)]).

%% Until the member knows N releases. The first of them becomes the current release.
await(Member, N) ->
    true = compat:await({releases, N}, fun() ->
        case compat:ask(Member, deployment, list, []) of
            #{apps := [#{current := #{}, offered := Offered}]} -> length(Offered) =:= N;
            Other -> Other
        end
    end),
    ok.

ebin(Dir, N) -> filename:join(Dir, "shop-" ++ integer_to_list(N)).
