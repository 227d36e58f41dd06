%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Ends the work of a saved process (quorate_tree_work), and tells its owner as OTP would if
%% that work had exited with the reason `interrupted'. Nothing is started again.
-module(quorate_tree_interrupted).

-export([counterparts/1, renew_set_aside/1, awaits_init/1, kill/2]).
-export([has_ended/3, signals/2, report/2, log/2]).

-export_type([report/0]).

-include("../quorate_tree.hrl").

-type report() :: #{type := quorate_tree_work:type(), name := binary(), count := pos_integer(),
                    told := signal | after_start | nobody, atom() => term()}.

-define(KILL_MS, 1000).
-define(LOGGED_MAX, 5).

%% In the job

%% @doc Kills the work that these entries wait for, so that a retry never overlaps it. A task under
%% an outside supervisor may have outlived its owner. Returns a dead local handle for each that has
%% ended, because `is_process_alive/1' and the like raise for those of other nodes.
-spec counterparts([quorate_tree_value:entry()]) -> quorate_tree_handles:counterparts().
counterparts(All) ->
    Entries = [Entry || #{format := 3} = Entry <- All],
    Items = lists:flatmap(fun quorate_tree_waits_stored:items/1, Entries),
    Parts = lists:flatmap(fun quorate_tree_value:parts/1, Entries)
        ++ quorate_tree_item:terms(Items),
    Named = maps:from_list([{Handle, Vm}
                            || Part <- Parts, Names <- [quorate_tree_handles:names_in(Part)],
                               {Handle, {work, Vm}} <- maps:to_list(Names)]),
    Awaited = maps:from_list([{Handle, Vm} || #{handle := Handle, vm := Vm} = Work <- work(Items),
                                              is_awaited(Work)]),
    maps:foreach(fun kill_at/2,
                 maps:groups_from_list(fun(Pid) -> {node(Pid), map_get(Pid, Awaited)} end,
                                       lists:filter(fun erlang:is_pid/1, maps:keys(Awaited)))),
    maps:from_list([{{ended, Handle}, dead(Handle)}
                    || {Handle, Vm} <- maps:to_list(Named),
                       is_map_key(Handle, Awaited) orelse Vm =/= quorate_tree_runtime:vm()]).

%% @doc Before a restore: gives the monitors of the signals that are set aside local references.
%% `demonitor' raises for any other, and after `resend' they have to match the state.
-spec renew_set_aside(#tree{}) -> #tree{}.
renew_set_aside(#tree{aside = Before} = Given) ->
    {Aside, Tree} = lists:mapfoldl(fun renew/2, Given, Before),
    Tree#tree{aside = Aside}.

%% @doc Returns whether some saved process waits for the result of a task of its `init'.
-spec awaits_init(quorate_tree_value:entry()) -> boolean().
awaits_init(Root) ->
    [] =/= [Path || {Path, #{pending := Items}} <- quorate_tree_value:entries([], Root),
                    #{is_of_init := true, is_finished := false, monitors := [_ | _]}
                        <- work(Items)].

%% @doc Other nodes call this. The pids of an old state may be in use again, so it kills only work
%% whose owner has exited, or is on a node that doesn't answer.
-spec kill([pid()], Vm :: integer()) -> ok.
kill(Pids, Vm) ->
    IsOwnerHere = Vm =:= quorate_tree_runtime:vm(),
    ByOwner = maps:groups_from_list(fun(Pid) -> owner(Pid, IsOwnerHere) end, Pids),
    Orphans = [Pid || {Owner, Work} <- maps:to_list(ByOwner), is_pid(Owner),
                      quorate_name_client:life(Owner) =/= alive, Pid <- Work],
    Until = quorate_deadline:in(?KILL_MS),
    lists:foreach(fun(Pid) ->
                          Ref = erlang:monitor(process, Pid),
                          true = exit(Pid, kill),
                          receive {'DOWN', Ref, _, _, _} -> ok
                          after quorate_deadline:left(Until) -> ok
                          end
                  end, Orphans).

%% In the restored process

%% @doc Work lives on if nobody waits for it, or if the new `init' has begun it again.
-spec has_ended(quorate_tree_work:work(), MonitorsOfInit :: #{reference() => true},
                InitHasWork :: boolean()) -> boolean().
has_ended(#{monitors := [_ | _] = Monitors}, OfInit, _) ->
    not lists:any(fun({Ref, _}) -> is_map_key(Ref, OfInit) end, Monitors);
has_ended(#{handle := Handle, is_of_init := IsOfInit}, _, InitHasWork) ->
    not (quorate_tree_work_table:is_running(Handle) orelse IsOfInit andalso InitHasWork).

%% @doc A task whose result has reached its owner has ended normally.
-spec signals(quorate_tree_work:work(), TrapsExits :: boolean()) -> [tuple()].
signals(#{handle := Handle, monitors := Monitors, is_linked := IsLinked} = Work, TrapsExits) ->
    Reason = case Work of #{is_finished := true} -> normal; #{} -> interrupted end,
    Class = case is_port(Handle) of true -> port; false -> process end,
    Downs = [{Tag, Ref, Class, Handle, Reason} || {Ref, Tag} <- Monitors],
    case IsLinked andalso TrapsExits of
        true -> [{'EXIT', Handle, Reason} | Downs];
        false -> Downs
    end.

-spec report([quorate_tree_work:work()], TrapsExits :: boolean()) -> [report()].
report(Ended, TrapsExits) ->
    Row = fun(Work) ->
                  Told = quorate_tree_after_start:told(signals(Work, TrapsExits) =/= []),
                  (maps:with([type, name], Work))#{told => Told}
          end,
    Groups = maps:groups_from_list(Row, [Work || #{is_finished := false} = Work <- Ended]),
    [Each#{count => length(Alike)} || {Each, Alike} <- maps:to_list(Groups)].

-spec log(module(), [report()]) -> ok.
log(_, []) ->
    ok;
log(Module, Reports) ->
    case quorate_tree_host:own() of
        none ->
            ok;
        Host ->
            logger:warning("quorate: in tree ~ts, work of ~ts was interrupted: ~ts; "
                           "Quorate.Tree.info/1 lists all of it",
                           [quorate_tree_host:name(Host), quorate_log:text(Module),
                            lists:join(", ", lists:map(fun text/1,
                                                       lists:sublist(Reports, ?LOGGED_MAX)))])
    end.

%% Internals

work(Items) ->
    [quorate_tree_handles:unpack(quorate_tree_item:term(Item), #{})
     || Item <- quorate_tree_item:only(work, Items)].

renew({Path, message, #{pending := Items} = Signals} = Aside, Tree) ->
    New = maps:from_list([{Ref, make_ref()} || #{monitors := Monitors} <- work(Items),
                                               {Ref, _} <- Monitors]),
    Replace = fun(Old) -> maps:get(Old, New, Old) end,
    Rewrite = fun(Entry) -> quorate_tree_handles:rewrite(Replace, Entry) end,
    case lists:keyfind(Path, 1, quorate_tree_walk:list(Tree)) of
        {_, #proc{pid = Pid, saved = {restore, Entry}}} when map_size(New) > 0 ->
            Put = fun(Proc) when Proc#proc.pid =:= Pid ->
                          Proc#proc{saved = {restore, Rewrite(Entry)}};
                     (Proc) -> Proc
                  end,
            {{Path, message, Rewrite(Signals)}, quorate_tree_walk:map(Put, Tree)};
        _ ->
            {Aside, Tree}
    end;
renew(Aside, Tree) ->
    {Aside, Tree}.

is_awaited(#{monitors := Monitors, is_linked := IsLinked}) -> IsLinked orelse Monitors =/= [].

%% The trace doesn't show a task that another node has started here.
owner(Pid, true) ->
    quorate_tree_work_table:owner(Pid);
owner(Pid, false) ->
    case quorate_tree_runtime:callers(Pid) of
        [Caller | _] when node(Caller) =/= node() -> Caller;
        _ -> none
    end.

%% A restore must not wait to connect to a node that is probably lost.
kill_at({Node, Vm}, Pids) when Node =:= node() ->
    kill(Pids, Vm);
kill_at({Node, Vm}, Pids) ->
    try (lists:member(Node, nodes(connected)) orelse is_up(Node))
            andalso quorate_remote:erpc(Node, ?MODULE, kill, [Pids, Vm], ?KILL_MS)
    catch error:_ -> ok
    end.

is_up(Node) ->
    case quorate_client:repeatable(quorate, workers, [], ?KILL_MS) of
        Workers when is_list(Workers) ->
            lists:member(Node, [Name || #{name := Name, up := true} <- Workers]);
        _ ->
            false
    end.

dead(Pid) when is_pid(Pid) -> quorate_tree_handles:new_dead_pid();
dead(Port) when is_port(Port) -> quorate_tree_runtime:closed_port();
dead(_) -> make_ref().

text(#{type := Type, name := Name, count := Count, told := Told}) ->
    [integer_to_list(Count), " x ", string:trim([atom_to_list(Type), " ", Name]),
     map_get(Told, #{signal => " (reported by a signal)", after_start => " (left to after_start)",
                     nobody => " (nobody is told)"})].
