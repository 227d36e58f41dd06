%% SPDX-License-Identifier: Apache-2.0
%% A tree that knows nothing of Quorate. Each account has a list of bookings: `a' and the dynamic
%% `c' in their states, `b' in a table.
-module(ct_bank).

-export([start_link/1, open/1, transfer/4, bookings/1, kill/2, name/2]).
-export([init/1, handle_call/3, handle_cast/2]).

start_link(Bank) ->
    supervisor:start_link({local, name(Bank, root)}, ct_plant,
                          {children, #{intensity => 9999},
                           [child(Bank, a), child(Bank, b), ct_plant:server(auditor, Bank)]}).

open(Bank) -> element(1, supervisor:start_child(name(Bank, root), child(Bank, c))).

transfer(Bank, Key, From, To) ->
    ok = gen_server:call(name(Bank, From), {Key, -1}),
    timer:sleep(2),
    gen_server:cast(name(Bank, To), {Key, 1}).

bookings(Bank) -> lists:append([gen_server:call(name(Bank, Id), bookings) || Id <- [a, b, c]]).

kill(Bank, Id) -> exit(whereis(name(Bank, Id)), kill).

init(b) -> {ok, ets:new(bookings, [bag])};
init(_) -> {ok, []}.

handle_call(bookings, _, List) when is_list(List) -> {reply, List, List};
handle_call(bookings, _, Table) -> {reply, ets:tab2list(Table), Table};
handle_call(Booking, _, State) -> {reply, ok, book(Booking, State)}.

handle_cast(Booking, State) -> {noreply, book(Booking, State)}.

book(Booking, List) when is_list(List) -> [Booking | List];
book(Booking, Table) -> true = ets:insert(Table, Booking), Table.

child(Bank, Id) ->
    #{id => Id, start => {gen_server, start_link, [{local, name(Bank, Id)}, ?MODULE, Id, []]}}.

name(Bank, Id) -> list_to_atom(lists:concat([Bank, "_", Id])).
