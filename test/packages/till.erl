%% SPDX-License-Identifier: Apache-2.0
%% The application of the script `relup'. Version 1 counts euros, and version 2 counts cents.
-module(till).
-vsn(?VSN).

-export([start/2, stop/1, open/0, sleep/0, wrong/1, start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, code_change/3]).

-define(TREES, [{running_tree, #{durable => true}}, {sleeping_tree, #{durable => true}},
                {sleeping_plain_tree, true}]).
-define(SERVERS, [{till_server, <<"running">>}, {till_server, <<"sleeping">>}]).
-define(MS, 30000).

start(_, _) ->
    Started = supervisor:start_link(till, supervisor),
    ok = file:write_file("started", <<>>),
    Started.

stop(_) -> ok.

%% Pays 5 euros into each till.
open() ->
    [{ok, _} = quorate:ensure_sandbox(Id, {till, start_link, [{via, quorate_tree, Id}]},
                                      #{tree => Tree, timeout => ?MS}) || {Id, Tree} <- ?TREES],
    [ok = call(Till, {add, 5}) || Till <- tills()],
    lists:foreach(fun sleep/1,
                  [sleeping_tree, sleeping_plain_tree, {till_server, <<"sleeping">>}]).

sleep() -> lists:foreach(fun sleep/1, tills() -- [plain]).

%% Returns the tills that don't have 5 euros under this version.
wrong(Vsn) ->
    [{Till, Seen} || Till <- tills(), Seen <- [call(Till, euros)], Seen =/= {Vsn, 5.0}].

start_link(Name) -> gen_server:start_link(Name, till, [], []).

init(supervisor) -> {ok, {#{}, [#{id => plain, start => {till, start_link, [{local, plain}]}}]}};
init([]) -> {ok, 0}.

handle_call({add, Euros}, _, Credit) -> {reply, ok, Credit + Euros * unit()};
handle_call(euros, _, Credit) -> {reply, {?VSN, Credit / unit()}, Credit}.

handle_cast(_, Credit) -> {noreply, Credit}.

code_change(_, Euros, _) -> {ok, Euros * 100}.

unit() -> element(?VSN, {1, 100}).

tills() -> [plain | [Id || {Id, _} <- ?TREES]] ++ ?SERVERS.

call(plain, Request) ->
    gen_server:call(plain, Request);
call({_, _} = Server, Request) ->
    {ok, Reply} = quorate_server:call(Server, Request, #{timeout => ?MS}),
    Reply;
call(Tree, Request) ->
    gen_server:call({via, quorate_tree, Tree}, Request, ?MS).

sleep({_, _} = Server) ->
    sleep(quorate_server:id(Server));
sleep(Id) ->
    case quorate:sandbox(Id) of
        {ok, #{status := sleeping}} -> ok;
        {ok, _} -> _ = quorate:sleep(Id), timer:sleep(50), sleep(Id)
    end.
