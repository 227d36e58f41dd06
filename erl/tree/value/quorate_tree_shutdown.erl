%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Interprets the exit reasons `shutdown' and `{shutdown, _}'. A process may choose them to
%% finish. But the first is also the reason of a supervisor that gives up, and a process gets either
%% from a linked service that stops, such as a `Registry' or a connection.
%% test/sim/models/tree_exits.py has the rules.
-module(quorate_tree_shutdown).

-export([is_deliberate/2, is_deliberate/3]).

-include("../quorate_tree.hrl").

-type reason() :: shutdown | {shutdown, term()}.

%% @doc Takes a process that has just exited with that reason. Without evidence it returns false.
-spec is_deliberate(reason(), #proc{}) -> boolean().
is_deliberate(Reason, Proc) -> is_deliberate(Reason, Proc, [raised, signaled]).

%% @doc `Ways' are those of quorate_tree_collector:shutdown_of/1 that count. A supervisor traps
%% exits, and has a reason with details only if somebody has stopped it with that.
-spec is_deliberate(reason(), #proc{}, Ways :: [raised | signaled]) -> boolean().
is_deliberate({shutdown, _}, #proc{kind = supervisor}, _) ->
    true;
is_deliberate(_, #proc{kind = supervisor, first = #{stamps := Stamps}}, _) ->
    quorate_tree_hook:has_auto_shutdown(Stamps);
is_deliberate(_, #proc{kind = Kind, pid = Pid}, _) when Kind =:= supervisor; node(Pid) =/= node() ->
    false;
is_deliberate(Reason, #proc{pid = Pid} = Proc, Ways) ->
    case quorate_tree_collector:shutdown_of(Pid) of
        none ->
            false;
        {How, At} ->
            lists:member(How, Ways) andalso not has_survived(How, At, Proc)
                andalso not passes_on(Reason, How, Proc)
    end.

%% Internals

%% Its own signal ends a process at once, unless that traps exits.
has_survived(signaled, At, #proc{first = #{stamps := Stamps}}) ->
    quorate_tree_hook:returned_at(Stamps) > At;
has_survived(_, _, _) ->
    false.

%% A server that traps exits often stops with the reason that it has received.
passes_on(Reason, How, #proc{pid = Pid, first = #{stamps := Stamps}, children = Children}) ->
    Exit = {'EXIT', Pid, Reason},
    HasSupervisor = lists:keymember(supervisor, #proc.kind, maps:values(Children)),
    Signals = case HasSupervisor orelse How =:= signaled of
                  true -> [Exit, {'DOWN', make_ref(), process, Pid, Reason}];
                  false -> [Exit]
              end,
    lists:member(quorate_tree_hook:handling(Stamps),
                 lists:map(fun quorate_tree_init_timers:fingerprint/1, Signals));
passes_on(_, _, _) ->
    false.
