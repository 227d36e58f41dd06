%% SPDX-License-Identifier: Apache-2.0
%% A bank of servers. A payment takes cents from one account, sends them to another, and starts a
%% job. In the end the sum is unchanged, each job has finished, and no acknowledged payment is lost.
-module(deploy_bank).
-behaviour(quorate_server).

-export([pay_forever/0, close/0, audit/0, receipt/0]).
-export([options/0, init/1, handle_call/3, handle_cast/2, handle_async/3]).

-define(ACCOUNTS, 8).
-define(CENTS, 1000).
-define(PAY_MS, 200).
-define(CALL_MS, 3000).

-spec pay_forever() -> no_return().
pay_forever() ->
    ok = timer:sleep(?PAY_MS),
    _ = filelib:is_regular(work("filled")) andalso not filelib:is_regular(work("closed"))
        andalso pay(rand:uniform(?ACCOUNTS), rand:uniform(?ACCOUNTS)),
    pay_forever().

-spec close() -> ok.
close() ->
    file:write_file(work("closed"), <<>>).

%% Returns the number of payments, or what is wrong.
-spec audit() -> {ok, pos_integer()} | {wrong, map()}.
audit() ->
    Acknowledged = filelib:file_size(work("payments")),
    Accounts = [Account || Key <- lists:seq(1, ?ACCOUNTS),
                           {ok, Account} <- [quorate_server:call({?MODULE, Key}, get, ?CALL_MS)]],
    [Cents, Paid, Got, Receipts] = [lists:sum([map_get(Field, Account) || Account <- Accounts])
                                    || Field <- [cents, paid, got, receipts]],
    case {Cents, Got, Receipts} =:= {?ACCOUNTS * ?CENTS, Paid, Paid}
        andalso Paid >= Acknowledged andalso Acknowledged > 0 of
        true -> {ok, Paid};
        false -> {wrong, #{cents => Cents, paid => Paid, got => Got, receipts => Receipts,
                           acknowledged => Acknowledged}}
    end.

-spec receipt() -> ok.
receipt() -> timer:sleep(rand:uniform(500)).

-spec options() -> map().
options() -> #{sleep_after => 1000}.

-spec init(term()) -> {ok, map()}.
init(_) -> {ok, #{cents => ?CENTS, paid => 0, got => 0, receipts => 0}}.

-spec handle_call(term(), term(), map()) -> tuple().
handle_call({pay, To, Cents}, _, #{paid := Paid} = Account) ->
    {reply, ok, add(paid, 1, add(cents, -Cents, Account)),
     [{send, {?MODULE, To}, {credit, Cents}}, {job, Paid, {?MODULE, receipt, []}}]};
handle_call(get, _, Account) ->
    {reply, Account, Account}.

-spec handle_cast({credit, pos_integer()}, map()) -> {noreply, map()}.
handle_cast({credit, Cents}, Account) ->
    {noreply, add(got, 1, add(cents, Cents, Account))}.

-spec handle_async(term(), term(), map()) -> {noreply, map()}.
handle_async(_, _, Account) ->
    {noreply, add(receipts, 1, Account)}.

%% Internals

pay(From, To) ->
    case quorate_server:call({?MODULE, From}, {pay, To, rand:uniform(100)}, ?CALL_MS) of
        {ok, ok} -> ok = file:write_file(work("payments"), ".", [append, raw]);
        {error, _} -> ok
    end.

add(Field, Number, Account) -> Account#{Field := map_get(Field, Account) + Number}.

work(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name).
