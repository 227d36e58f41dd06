%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Interprets the exit reason `shutdown'. A process may choose it to finish. But it is also the
%% reason of a supervisor that gives up, and of each process that is linked to a service, such as a
%% `Registry', while a supervisor restarts that service.
-module(quorate_tree_shutdown).

-export([is_deliberate/1]).

-include("../quorate_tree.hrl").

%% @doc Takes a process that has just exited with that reason. Without evidence it returns false.
-spec is_deliberate(#proc{}) -> boolean().
is_deliberate(#proc{kind = supervisor, first = #{stamps := Stamps}}) ->
    quorate_tree_hook:has_auto_shutdown(Stamps);
is_deliberate(#proc{kind = Kind, pid = Pid} = Proc) ->
    Kind =/= supervisor andalso node(Pid) =:= node() andalso not passes_on(Proc)
        andalso quorate_tree_collector:has_shut_down(Pid).

%% Internals

%% A server that traps exits often stops with the reason that it has received.
passes_on(#proc{pid = Pid, first = #{stamps := Stamps}, children = Children}) ->
    Exit = {'EXIT', Pid, shutdown},
    Signals = case lists:keymember(supervisor, #proc.kind, maps:values(Children)) of
                  true -> [Exit, {'DOWN', make_ref(), process, Pid, shutdown}];
                  false -> [Exit]
              end,
    lists:member(quorate_tree_hook:handling(Stamps),
                 lists:map(fun quorate_tree_init_timers:fingerprint/1, Signals));
passes_on(_) ->
    false.
