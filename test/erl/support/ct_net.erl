%% SPDX-License-Identifier: Apache-2.0
%% Members and Erlang nodes on the hosts of a test_net, without a port mapper.
-module(ct_net).

-export([skip/1, member/1, start_member/5, node/5]).

-define(PORT, "4370").

%% For init_per_suite/1, if the net can't be built.
-spec skip(string()) -> {skip, string()}.
skip(Why) ->
    Reason = "no network namespaces with nft here: " ++ Why,
    ct:pal("SKIPPED: ~ts", [Reason]),
    case os:getenv("QUORATE_REQUIRE_NETNS") of
        "1" -> ct:fail(Reason);
        _ -> {skip, Reason}
    end.

%% The node name of the member of a host.
-spec member(test_net:host()) -> string().
member(I) ->
    name(I) ++ "@" ++ test_net:address(I).

%% With further arguments.
-spec start_member(quorate_ct:context(), test_net:net(), test_net:host(), [test_net:host()],
                   [string()]) -> term().
start_member(#{work := Work} = Context, Net, I, Voters, Args) ->
    quorate_ct:process(Context, name(I), os:find_executable("ip"),
                       ["netns", "exec", test_net:ns(Net, I), quorate_ct:program(), "start",
                        "--name", member(I), "--cookie-file", filename:join(Work, "cookie"),
                        "--data-dir", filename:join(Work, name(I)), "--epmd=false",
                        "--listen", address(I)
                        | lists:append([["--member", entry(J)] || J <- Voters]) ++ Args]).

%% An Erlang node that finds these members.
-spec node(quorate_ct:context(), test_net:net(), string(), test_net:host(), [test_net:host()]) ->
          quorate_ct:peer().
node(Context, Net, Name, I, Members) ->
    Entries = lists:append(lists:join(",", [entry(J) || J <- Members])),
    quorate_ct:node(Context, Name,
                    #{netns => test_net:ns(Net, I), place => #{host => test_net:address(I)},
                      args => ["-epmd_module", "quorate_epmd"],
                      env => [{"QUORATE_EPMD_NODES", Entries}]}).

name(I) -> "q" ++ integer_to_list(I).

address(I) -> test_net:address(I) ++ ":" ++ ?PORT.

entry(I) -> member(I) ++ "=" ++ address(I).
