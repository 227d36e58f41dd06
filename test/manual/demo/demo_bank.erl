%% SPDX-License-Identifier: Apache-2.0
%% Two accounts and their subscriber. The payer's node is killed while a transfer is on its way.
-module(demo_bank).
-behaviour(quorate_server).

-import(demo_words, [say/2, fail/2]).

-export([init/1, handle_call/3, handle_cast/2]).
-export([start/2, finish/1, watch/2]).

-define(ANN, {?MODULE, <<"ann">>}).
-define(BOB, {?MODULE, <<"bob">>}).
-define(WAIT_MS, 60000).

init(_Name) -> {ok, 0}.

handle_call({deposit, Cents}, _From, Balance) ->
    {reply, ok, Balance + Cents};
handle_call({pay, To, Cents, Node}, _From, Balance) ->
    {reply, ok, Balance - Cents, [{send, To, {credit, Cents, Node}}]}.

%% The receiver takes the money only once the payer's node is dead.
handle_cast({credit, Cents, Node}, Balance) ->
    false = lists:member(Node, [node() | nodes()]),
    {noreply, Balance + Cents}.

%% The payer runs on the node `Victim', the receiver and the subscriber on `Survivor'.
start(Victim, Survivor) ->
    Watcher = spawn_monitor(Survivor, ?MODULE, watch, [self(), Victim]),
    paid = answer(Watcher),
    say("   ann, on ~s, has paid 30 of her 100 to bob, who doesn't have them yet", [Victim]),
    Watcher.

finish({Pid, Ref} = Watcher) ->
    Pid ! finish,
    Seen = answer(Watcher),
    true = demonitor(Ref, [flush]),
    Seen =:= [{?ANN, 70}, {?BOB, 130}, {?ANN, 75}] orelse fail("the subscriber saw ~0p", [Seen]),
    say("   ok: the transfer arrived once, without a call; a subscriber on ~s saw", [node(Pid)]),
    say("       ann 70, bob 130, and after a deposit at her new owner ann 75", []).

answer({Pid, Ref}) ->
    receive
        {Pid, Answer} -> Answer;
        {'DOWN', Ref, process, Pid, Why} -> fail("the transfer failed: ~p", [Why])
    end.

watch(Teller, Victim) ->
    _ = [open(Account, Node) || {Account, Node} <- [{?ANN, Victim}, {?BOB, node()}]],
    call(?ANN, {pay, ?BOB, 30, Victim}),
    Paid = next(),
    Teller ! {self(), paid},
    receive finish -> ok end,
    Arrived = next(),
    test_cluster:await("an empty outbox", fun() -> quorate_server:work(?ANN) =:= {ok, []} end,
                       ?WAIT_MS),
    call(?ANN, {deposit, 5}),
    Teller ! {self(), [Paid, Arrived, next()]}.

open(Account, Node) ->
    call(Account, {deposit, 100}),
    {ok, #{worker := Node}} =
        quorate:move_sandbox(quorate_server:id(Account), Node, #{timeout => ?WAIT_MS}),
    {ok, 100} = quorate_server:subscribe(Account, ?WAIT_MS).

call(Account, Request) ->
    {ok, ok} = quorate_server:call(Account, Request, #{request_id => true, timeout => ?WAIT_MS}).

next() ->
    receive {quorate_server, Account, {changed, Balance}} -> {Account, Balance}
    after ?WAIT_MS -> exit(no_notice)
    end.
