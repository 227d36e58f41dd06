%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Provisional sandboxes, as their agent sees them: available ones that were started
%% without a majority.
%%
%% A member without a majority asks agents without a lease to start them, and gets the
%% results. Once the cluster has a majority again, the agent offers the running ones to the
%% member, a hundred at a time, until an order decides about each.
-module(quorate_provisional).

-export([order/4, answer/4, answers/3]).
-export([new/0, offer/4, is_due/2]).

-export_type([offers/0, answer/0]).

-type answer() :: {Member :: node(), {Number :: non_neg_integer(),
                                      started | exists | failed | refused,
                                      quorate:epoch(), term()}}.

%% The number of offers at once, and the time after which they are repeated.
-define(OFFERS_MAX, 100).
-define(OFFER_MS, 500).

-record(offers, {timer :: reference() | undefined,
                 last = <<>> :: binary()}). % the id that was offered last

-opaque offers() :: #offers{}.

%% @doc Decides about an order to start a provisional sandbox. The incarnation proves that it
%% comes from a member that this agent has asked for a lease.
-spec order(map(), quorate_boot:serves(), quorate_lease:lease(), quorate_sandbox_table:table()) ->
          ignore | {answer, answer()} | {wait, quorate_sandbox_table:table()}
        | {start, quorate_sandbox_table:asked(), map()}.
order(#{incarnation := I, member := Member, number := Number} = Order, Serves, Lease, Table) ->
    Asked = {Member, Number},
    case quorate_lease:incarnation(Lease) =:= I andalso is_integer(Number)
        andalso lists:member(Member, quorate_lease:members(Lease)) of
        false ->
            ignore;
        true ->
            case quorate_lease:until(Lease) of
                infinity when Serves =/= none -> begin_one(Order, Asked, Serves, Table);
                _ -> {answer, answer(Asked, refused, 0, leased)}
            end
    end.

-spec answer(quorate_sandbox_table:asked(), started | exists | failed | refused, quorate:epoch(),
             term()) -> answer().
answer({Member, Number}, Outcome, Epoch, Term) ->
    {Member, {Number, Outcome, Epoch, Term}}.

%% @doc Returns the answers for all members that wait for this start.
-spec answers(started | failed, term(), quorate_sandbox_table:entry()) -> [answer()].
answers(Outcome, Term, #{asked := Asked}) -> [answer(A, Outcome, 0, Term) || A <- Asked];
answers(_, _, _) -> [].

%% @doc Returns the state before the first offer.
-spec new() -> offers().
new() -> #offers{}.

%% @doc Returns the next offers for the member. A timer leads to further ones or repeats
%% them. Offers need no answer: an order decides about each sandbox.
-spec offer(node() | undefined, quorate_lease:incarnation(), quorate_sandbox_table:table(),
            offers()) -> {[term()], offers()}.
offer(Member, Incarnation, Table, #offers{timer = undefined, last = Last} = Offers)
  when Member =/= undefined ->
    case quorate_sandbox_table:offers(Last, ?OFFERS_MAX, Table) of
        [] ->
            {[], Offers};
        Some ->
            {Id, _, _} = lists:last(Some),
            {[{Incarnation, One, Child, Spec, Options} || {One, Child, {Spec, Options}} <- Some],
             #offers{timer = erlang:start_timer(?OFFER_MS, self(), offer), last = Id}}
    end;
offer(_, _, _, Offers) ->
    {[], Offers}.

%% @doc Returns whether the next offers are due.
-spec is_due(reference(), offers()) -> {true, offers()} | false.
is_due(Timer, #offers{timer = Timer} = Offers) -> {true, Offers#offers{timer = undefined}};
is_due(_, _) -> false.

%% Internals

%% While this node is starting, it accepts only sandboxes that it creates itself.
begin_one(#{id := Id} = Order, Asked, Serves, Table) ->
    Takes = Serves =:= all orelse quorate_node_table:is_created_here(Id),
    case quorate_sandbox_table:ask(Id, Asked, Table) of
        start when Takes -> {start, Asked, Order#{epoch => 0, mode => available, state => none}};
        start -> {answer, answer(Asked, refused, 0, busy)};
        busy -> {answer, answer(Asked, refused, 0, busy)};
        {exists, Epoch, Child} -> {answer, answer(Asked, exists, Epoch, Child)};
        {wait, Table1} -> {wait, Table1}
    end.
