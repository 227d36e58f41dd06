%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The time that this node has for killing its sandboxes after its lease has expired. A pure
%% module.
%%
%% The budget is the member's `stop_budget_ms' plus an extension that follows the number of
%% processes. Each keep-alive asks for the extension, and each renewal tells the one that is in the
%% log, for which the leader waits. A longer extension is used only after it was committed; a
%% shorter extension is used before it is asked for.
%%
%% A request for a shorter extension may still be under way when a longer one is committed. The log
%% ignores requests that are older than the last renewal. So only renewals that are newer than the
%% last such request count.
-module(quorate_stop_budget).

-export([new/1, attached/2, renewed/2, follow/2, request/2, is_request_due/1, covers/2, limit/1,
         processes_max/1]).

-export_type([budget/0, limit/0]).

%% Killing a process takes 10 to 30 us of CPU time, the most on a host whose caches are shared.
-define(PROCESS_US, 40).
-define(EXTENSION_MAX_MS, 60000).

-record(budget,
        {process_us :: pos_integer(),
         incarnation :: quorate_lease:incarnation() | undefined,
         base :: pos_integer() | undefined,     % local mode has none
         on_overrun = report :: kill | report,
         is_extensible = false :: boolean(),    % once the member has said so
         wanted = 0 :: non_neg_integer(),
         granted = 0 :: non_neg_integer(),      % at most `wanted'
         asked = {0, -1} :: {non_neg_integer(), quorate_lease:clock()}, % by the last keep-alive
         asked_less = -1 :: quorate_lease:clock()}). % the last request for less than `wanted'

-opaque budget() :: #budget{}.
-type limit() :: {Ms :: pos_integer(), OnOverrun :: kill | report} | none.

%% @doc Returns the budget of a node with this many thousandths of a core.
-spec new(pos_integer()) -> budget().
new(Cpu) ->
    #budget{process_us = ?PROCESS_US * 1000 div min(1000, Cpu)}.

%% @doc Handles the message `attached' of the current lease.
-spec attached(map(), budget()) -> budget().
attached(#{incarnation := Incarnation} = Body, #budget{incarnation = Before} = Budget) ->
    renewed(Body, Budget#budget{incarnation = Incarnation,
                                base = maps:get(stop_budget, Body, undefined),
                                on_overrun = maps:get(on_hung_worker, Body, report),
                                is_extensible = false,
                                granted = case Incarnation of
                                              Before -> Budget#budget.granted;
                                              _ -> 0
                                          end}).

%% @doc Handles the message `renewed' of the current lease.
-spec renewed(map(), budget()) -> budget().
renewed(#{stop_extension := Ms, clock := Clock}, #budget{base = Base} = Budget)
  when is_integer(Ms), is_integer(Base) ->
    case Clock > Budget#budget.asked_less of
        true -> Budget#budget{is_extensible = true, granted = min(Ms, Budget#budget.wanted)};
        false -> Budget#budget{is_extensible = true}
    end;
renewed(_, Budget) ->
    Budget.

%% @doc Adapts the wanted extension to the number of processes. It grows before it is needed, and
%% then covers 60 % more processes. It shrinks when it is twice as long as needed.
-spec follow(non_neg_integer(), budget()) -> budget().
follow(_, #budget{is_extensible = false} = Budget) ->
    Budget;
follow(Processes, #budget{base = Base, wanted = Wanted, asked = {_, Asked}} = Budget) ->
    Needed = needed(Processes, Budget),
    Next = max(0, min(?EXTENSION_MAX_MS, Needed * 8 div 5 - Base)),
    if
        Needed * 5 > (Base + Wanted) * 4, Next > Wanted ->
            Budget#budget{wanted = Next, asked_less = Asked};
        Needed * 2 < Base + Wanted, Next < Wanted ->
            Budget#budget{wanted = Next, granted = min(Next, Budget#budget.granted)};
        true ->
            Budget
    end.

%% @doc Returns the fields for the keep-alive with this clock.
-spec request(quorate_lease:clock(), budget()) ->
          {#{stop_extension => non_neg_integer()}, budget()}.
request(_, #budget{is_extensible = false} = Budget) ->
    {#{}, Budget};
request(Clock, #budget{wanted = Wanted} = Budget) ->
    {#{stop_extension => Wanted}, Budget#budget{asked = {Wanted, Clock}}}.

%% @doc Returns whether a longer extension is wanted than was asked for.
-spec is_request_due(budget()) -> boolean().
is_request_due(#budget{wanted = Wanted, asked = {Asked, _}}) -> Wanted > Asked.

%% @doc Returns whether further sandboxes may start beside this many processes. A cluster that can't
%% extend the budget yet doesn't limit them.
-spec covers(non_neg_integer(), budget()) -> boolean().
covers(_, #budget{is_extensible = false}) ->
    true;
covers(Processes, #budget{base = Base, granted = Granted} = Budget) ->
    needed(Processes, Budget) =< Base + Granted.

%% @doc Returns the budget that may be used now.
-spec limit(budget()) -> limit().
limit(#budget{base = undefined}) -> none;
limit(#budget{base = Base, granted = Granted, on_overrun = Action}) -> {Base + Granted, Action}.

%% @doc Returns the number of processes that the longest extension covers.
-spec processes_max(budget()) -> pos_integer().
processes_max(#budget{process_us = Us}) -> ?EXTENSION_MAX_MS * 1000 div Us.

%% Internals

needed(Processes, #budget{process_us = Us}) -> Processes * Us div 1000.
