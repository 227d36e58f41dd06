%% SPDX-License-Identifier: Apache-2.0
%% A server of chaos_bank whose acknowledged writes are undone: by reverts, by the rollbacks of
%% chaos_release, and by the restores of chaos_backup. It tells account 1 of each loan, and of the
%% result of the loan's job. If work of a returned state were not held, a note would arrive twice.
-module(chaos_debtor).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, handle_async/3, view/1, project/3]).

options() ->
    #{name => "chaos-server-debtor", app => chaos_shop, history => true, project => true,
      sleep_after => 1000}.

init(_) -> {ok, #{stamp => {0, 0}, last => none}}.

handle_call({borrow, Loan}, _, Debtor) ->
    {State, Note} = note({borrowed, Loan}, Debtor),
    {reply, ok, State, [Note, {job, Loan, {timer, sleep, [100]}, [{max_attempts, 3}]}]}.

handle_async(Loan, _, Debtor) ->
    {State, Note} = note({checked, Loan}, Debtor),
    {noreply, State, [Note]}.

view(#{stamp := Stamp, last := Last}) -> {Stamp, Last}.

project(Key, Change, Version) -> chaos_bank:upsert({?MODULE, Key}, Change, Version).

note(Note, Debtor) ->
    {chaos_account:stamp(Debtor#{last := Note}), {send, {chaos_account, 1}, {note, Note}}}.
