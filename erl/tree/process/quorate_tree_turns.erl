%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets suspended servers take turns until they have handled each other's messages, however
%% slowly. Only a server that keeps getting new mail is cut off, by its count of turns.
%%
%% If that mail is saved, cutting it off early loses nothing, and spares callers the wait. Mail
%% that may be lost gets more turns, and quick turns get a minimum of time.
-module(quorate_tree_turns).

-export([new/2, take/3, cut_off/1, has_taken/2]).

-export_type([turns/0]).

-record(turns, {since :: integer(),
                last :: quorate_deadline:deadline() | never,
                saves :: #{pid() => true},
                total = #{} :: #{pid() => pos_integer()},
                in_a_row = #{} :: #{pid() => pos_integer()},
                cut_off = [] :: [pid()]}).

-opaque turns() :: #turns{}.

%% The turns in a row, the turns in all, and the milliseconds.
-define(IF_SAVED, {2, 8, 10}).
-define(IF_LOST, {5, 20, 1000}).
-define(TURNS_MAX, 2000).

%% @doc `Saves' are the servers whose mail is saved. After `Last' all are cut off, because the tree
%% is about to stop with or without a snapshot.
-spec new(Saves :: [pid()], Last :: quorate_deadline:deadline() | never) -> turns().
new(Saves, Last) ->
    #turns{since = quorate_deadline:now_ms(), last = Last, saves = maps:from_keys(Saves, true)}.

%% @doc The calls of other processes stay in the mailboxes.
-spec take({ok | timeout, quorate_freeze:freeze()}, quorate_deadline:deadline(), turns()) ->
          {ok | timeout, quorate_freeze:freeze(), turns()}.
take({ok, Freeze}, Until, #turns{total = Total, in_a_row = InARow} = Before) ->
    Own = maps:from_keys(quorate_freeze:pids(Freeze), true),
    Mail = quorate_freeze:mail(fun({call, Caller}) -> is_map_key(Caller, Own); (_) -> true end,
                               Freeze),
    Busy = [Pid || {Pid, Sorted} <- Mail, lists:member(true, Sorted)],
    Now = quorate_deadline:now_ms(),
    case lists:partition(fun(Pid) -> is_cut_off(Pid, Now, Before) end, Busy) of
        {CutOff, []} ->
            {ok, Freeze, Before#turns{cut_off = CutOff}};
        {_, Due} ->
            Turns = Before#turns{total = count(Due, Total),
                                 in_a_row = count(Due, maps:with(Busy, InARow))},
            case Now < Until of
                true ->
                    take(quorate_freeze:turn(Due, {only, Own}, {await, Until}, Freeze), Until,
                         Turns);
                false ->
                    {timeout, Freeze, Turns} % they take that turn when they are thawed
            end
    end;
take({timeout, Freeze}, _, Turns) ->
    {timeout, Freeze, Turns}.

-spec cut_off(turns()) -> [pid()].
cut_off(#turns{cut_off = Pids}) -> Pids.

-spec has_taken(pid(), turns()) -> boolean().
has_taken(Pid, #turns{total = Total}) -> is_map_key(Pid, Total).

%% Internals

count(Pids, Counts) ->
    maps:merge(Counts, maps:from_list([{Pid, maps:get(Pid, Counts, 0) + 1} || Pid <- Pids])).

is_cut_off(Pid, Now, #turns{since = Since, total = All, in_a_row = Recent} = Turns) ->
    {InARow, Total} = {maps:get(Pid, Recent, 0), maps:get(Pid, All, 0)},
    Exceeds = fun({InARowMax, TotalMax, Ms}) ->
                      (InARow >= InARowMax orelse Total >= TotalMax) andalso Now - Since >= Ms
              end,
    Now >= Turns#turns.last orelse Total >= ?TURNS_MAX orelse Exceeds(?IF_LOST)
        orelse Exceeds(?IF_SAVED) andalso is_map_key(Pid, Turns#turns.saves) andalso is_plain(Pid).

is_plain(Pid) ->
    case process_info(Pid, messages) of
        {_, Messages} ->
            Mail = lists:filter(fun quorate_tree_otp:is_mail/1, Messages),
            quorate_tree_terms:handles(Mail) =:= [];
        undefined ->
            true
    end.
