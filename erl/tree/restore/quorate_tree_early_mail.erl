%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Suspends new processes for their restore. They first handle what they have sent each other
%% since `init'. A loop of such messages never ends, and the saved mail has to replace its message.
%% A message doesn't show its sender, so the sends of these turns are traced.
-module(quorate_tree_early_mail).

-export([freeze/3]).

-include("../quorate_tree.hrl").

%% All that these turns change is overwritten.
-define(TURNS_MS, 2000).

%% @doc Also returns for each process the hashes of the messages that the saved mail replaces.
-spec freeze([#proc{}], #tree{}, quorate_deadline:deadline()) ->
          {quorate_freeze:freeze(), #{pid() => #{integer() => self | sibling}}}.
freeze(Procs, #tree{options = Options}, Until) ->
    Pids = [Pid || #proc{pid = Pid} <- Procs],
    {_, Held} = Stopped = quorate_freeze:add(Pids, Until, quorate_freeze:new()),
    Traced = [Proc || quorate_tree_spec:carries_all(Options),
                      quorate_freeze:mail(fun(Kind) -> Kind end, Held) =/= [],
                      #proc{rule = Rule, saved = {restore, #{at := _}}} = Proc <- Procs,
                      is_atom(Rule)],
    WithMail = [Pid || #proc{pid = Pid, saved = {_, Entry}} <- Traced,
                       lists:keymember(mail, 1, quorate_tree_waits_stored:items(Entry))],
    _ = ask(Traced, fun quorate_tree_waits_read:listen/0, Until),
    Turns = quorate_tree_turns:new(WithMail, quorate_deadline:in(?TURNS_MS)),
    {_, Freeze, _} = quorate_tree_turns:take(Stopped, Until, Turns),
    Sent = [{To, {Hash, case To of From -> self; _ -> sibling end}}
            || {From, {ok, Sends}} <- ask(Traced, fun quorate_tree_waits_read:sent/0, Until),
               {To, Hash} <- Sends, To =:= From orelse WithMail =/= []],
    ByPid = maps:groups_from_list(fun({To, _}) -> To end, fun({_, Send}) -> Send end, Sent),
    {Freeze, maps:map(fun(_, Sends) -> maps:from_list(Sends) end, ByPid)}.

%% Internals

ask(Procs, Fun, Until) ->
    Pids = [Pid || #proc{pid = Pid} <- Procs],
    lists:zip(Pids, quorate_tree_process:ask([{Pid, fun(_) -> {keep, Fun()} end} || Pid <- Pids],
                                             Until)).
