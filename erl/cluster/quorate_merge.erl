%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether two clusters merge, and in which direction. Nodes that start without
%% settings bootstrap a cluster each. When two clusters discover each other, they exchange their
%% cluster info, from which both sides conclude which is the source and which the target.
%% quorate_merge_steps then merges the source into the target.
-module(quorate_merge).

-export([decide/2, rank/1, look/1, is_look/1, versions_fit/2]).
-export([was_succeeded/2, was_merged/2, is_abandoned/1, reach/1, know_address/2, introduce/3]).

-export_type([look/0, decision/0]).

%% Cluster info: what a member tells of its cluster.
-type look() :: #{cluster := binary() | none, version := pos_integer(),
                  phase := works | stops | waits, % as a source: not yet, suspended, departed
                  host := binary() | none, % the target, during a merge
                  attempt := non_neg_integer(), leads := boolean(),
                  has_grown := boolean(), % it has had several voters
                  agreed := binary() | none, % the target that an operator has agreed to
                  awaits := non_neg_integer(), % members, before it grants anything
                  stray := boolean(), % the member waits to join, and no cluster has answered
                  quorum := boolean(), leases := non_neg_integer(), epoch := non_neg_integer(),
                  wards := [{binary(), pos_integer()}], % clusters merged earlier
                  identity := binary(),
                  attempts => [{binary(), pos_integer()}],
                  cluster_size => non_neg_integer(), awaits_restore => boolean(),
                  founds => boolean(), awaits_init => boolean(),
                  founders => none | #{there | silent | needed => [node()]},
                  %% Members of the target, while this cluster waits for its answer.
                  host_members => [{node(), Address :: binary()}],
                  has_data => boolean(), may_vote => boolean(), members => non_neg_integer(),
                  born => non_neg_integer(), % its first epoch, which tells its age
                  ancestors => [binary()], % clusters whose backup it was restored from
                  recovered_from => [binary()], % its ids before recoveries
                  %% With `postgres_failover': its rows, and what the rule on leases allows.
                  failover => #{key | generation := non_neg_integer(),
                                state := off | serves | lapsed},
                  %% Added by the node: it was set up by a list of members; it waits for peers.
                  is_listed => boolean(), is_new => boolean(), atom() => term()}.
-type decision() :: same | merges | stays | later | apart.

-define(LOOK_MS, 1000).
%% The lowest cluster version that this release runs.
-define(VERSION_MIN, 9).
%% The lowest version of a target that admits an empty source.
-define(VERSION_ADMITS_EMPTY, 4).

%% @doc Decides about a discovered cluster. `merges': our cluster merges into it. `stays': it
%% doesn't, or not through this node. `later': one of the two isn't ready. `apart': both have
%% several voters, and an operator has to decide; or one was restored from the other.
-spec decide(Ours :: look(), Theirs :: look()) -> decision().
decide(Mine, Other) ->
    case relation(Mine, Other) of
        same_cluster -> same;
        theirs_lacks_database -> later;
        theirs_took_over -> merges;
        same_rows -> stays;
        ours_is_unjoined -> if_running(Other);
        ours_was_merged -> merges;
        separate -> decide_living(Mine, Other)
    end.

%% @doc Orders clusters: the lowest is the best target. Several voters win, then data, then age.
-spec rank(look()) -> tuple().
rank(#{cluster := Cluster, has_grown := HasGrown} = Look) ->
    {not HasGrown, not has_data(Look), maps:get(founders, Look, none) =/= none,
     not maps:get(may_vote, Look, true), maps:get(born, Look, 0), Cluster}.

%% @doc Asks a member about its cluster.
-spec look(node()) -> {ok, look()} | {error, term()}.
look(Member) ->
    case quorate_call:at(Member, cluster_merger, look, [], ?LOOK_MS) of
        #{cluster := _} = Look -> {ok, Look};
        {error, Reason} -> {error, Reason};
        Other -> {error, Other}
    end.

%% @doc Returns whether a term from another node is what {@link decide/2} needs.
-spec is_look(term()) -> boolean().
is_look(#{cluster := Cluster, version := Version, phase := Phase, host := Target, leads := Leads,
          has_grown := HasGrown, agreed := Agreed, awaits := Awaits, stray := IsUnjoined,
          quorum := Quorum, wards := Merged, identity := Identity} = Look) ->
    lists:all(fun(Number) -> Number =:= none orelse is_binary(Number) end,
              [Cluster, Target, Agreed])
        andalso lists:member(Phase, [works, stops, waits])
        andalso lists:all(fun is_integer/1, [Version, Awaits])
        andalso lists:all(fun is_boolean/1,
                          [Leads, HasGrown, Quorum, IsUnjoined
                           | maps:values(maps:with([is_listed, has_data, may_vote], Look))])
        andalso is_binary(Identity) andalso are_records(Merged)
        andalso are_binaries(ancestors(Look)) andalso are_binaries(recovered_from(Look))
        andalso is_failover(maps:get(failover, Look, none));
is_look(_) ->
    false.

%% @doc Returns whether the cluster versions allow a merge. No data goes to a cluster that this
%% release can't join. An empty node tries all the same, because its member then exits and names the
%% remedy, whereas a node that stayed apart would begin a second cluster.
-spec versions_fit(Ours :: look(), Theirs :: look()) -> boolean().
versions_fit(#{version := Ours, has_data := false}, #{version := Theirs}) ->
    Ours >= ?VERSION_MIN andalso Theirs >= ?VERSION_ADMITS_EMPTY;
versions_fit(#{version := Ours}, #{version := Theirs}) ->
    min(Ours, Theirs) >= ?VERSION_MIN.

%% @doc Returns whether their cluster has taken over our rows. A member that is cut off from the
%% database learns it only in this way.
-spec was_succeeded(Ours :: look(), Theirs :: look()) -> boolean().
was_succeeded(#{failover := #{key := Key, generation := Ours, state := lapsed}},
              #{failover := #{key := Key, generation := Theirs, state := serves}}) ->
    Theirs > Ours;
was_succeeded(_, _) ->
    false.

%% @doc Returns whether our cluster was merged into theirs, directly or not. What is left of it
%% follows.
-spec was_merged(Ours :: #{cluster := binary() | none, _ => _}, Theirs :: look()) -> boolean().
was_merged(#{cluster := Ours}, #{wards := Merged}) ->
    lists:keymember(Ours, 1, Merged).

%% @doc Returns whether our member has nothing, and has lost the only voter of its cluster. It may
%% leave alone: if that voter returns, it merges without this member.
-spec is_abandoned(Ours :: look()) -> boolean().
is_abandoned(#{has_data := false, has_grown := false, leads := false, quorum := false,
               phase := works, awaits := 0}) -> true;
is_abandoned(_) -> false.

%% @doc Adds the address of another node's member to the table that replaces epmd, if this
%% node was started with it.
-spec reach(#{member := node(), look := look(), _ => _}) -> ok.
reach(#{member := Member, look := #{identity := Identity}}) ->
    case re:run(Identity, "^address (\\S+)$", [multiline, {capture, [1], list}]) of
        {match, [Address]} -> know_address(Member, Address);
        nomatch -> ok
    end.

%% @doc As {@link reach/1}, for a known address.
-spec know_address(node(), string()) -> ok.
know_address(Member, Address) ->
    _ = case quorate_epmd:parse(atom_to_list(Member) ++ "=" ++ Address) of
            {[{_, Place}], []} -> quorate_epmd:put(Member, Place);
            _ -> unknown
        end,
    ok.

%% @doc Tells the embedded member and the agent of another member of their cluster. All members
%% that they know may have been replaced.
-spec introduce(Own :: node(), Member :: node(), look()) -> ok.
introduce(Own, Member, #{identity := Identity} = Look) ->
    ok = reach(#{member => Member, look => Look}),
    ok = quorate_agent:know([Member]),
    _ = quorate_call:at(Own, cluster_merger, introduce, [Identity], ?LOOK_MS),
    ok.

%% Internals

are_records([{Cluster, Number} | Others]) when is_binary(Cluster), is_integer(Number) ->
    are_records(Others);
are_records(Rest) ->
    Rest =:= [].

are_binaries([Binary | Others]) when is_binary(Binary) -> are_binaries(Others);
are_binaries(Rest) -> Rest =:= [].

is_failover(#{key := Key, generation := Generation, state := State}) ->
    is_integer(Key) andalso is_integer(Generation) andalso is_atom(State);
is_failover(Other) ->
    Other =:= none.

relation(#{cluster := Same}, #{cluster := Same}) ->
    same_cluster;
relation(#{failover := _, phase := works}, #{failover := #{state := lapsed}}) ->
    theirs_lacks_database;
relation(#{failover := #{key := Key}} = Mine, #{failover := #{key := Key}} = Other)
  when Key =/= 0 ->
    case was_succeeded(Mine, Other) of
        true -> theirs_took_over;
        false -> same_rows
    end;
relation(#{stray := true}, #{cluster := Theirs}) when Theirs =/= none ->
    ours_is_unjoined;
%% Before any check of versions, which a member that waited for our cluster doesn't know.
relation(Mine, Other) ->
    case was_merged(Mine, Other) of
        true -> ours_was_merged;
        false -> separate
    end.

ancestors(Look) -> maps:get(ancestors, Look, []).

recovered_from(Look) -> maps:get(recovered_from, Look, []).

%% In the form in which ancestors have it. Unlike the id, it stays the same in a recovery.
first_epoch(#{born := Born}) when is_integer(Born), Born > 0 ->
    [iolist_to_binary(io_lib:format("~16.16.0b", [Born]))];
first_epoch(_) ->
    [].

%% Whether one cluster was restored from a backup of the other cluster, or both from backups of
%% the same cluster. A merge would bring back old states and erased sandboxes.
share_past(Mine, Other) ->
    descends(Mine, Other) orelse descends(Other, Mine).

descends(Look, #{cluster := Cluster, wards := Merged} = Other) ->
    Past = [Cluster | [Source || {Source, _} <- Merged]]
        ++ ancestors(Other) ++ recovered_from(Other) ++ first_epoch(Other),
    lists:any(fun(Ancestor) -> lists:member(Ancestor, Past) end, ancestors(Look)).

decide_living(#{cluster := Ours}, #{cluster := Theirs}) when Ours =:= none; Theirs =:= none ->
    later;
%% Only the target can answer a source that waits, or the cluster that the target has merged into.
decide_living(#{phase := waits, host := Target}, #{cluster := Theirs} = Other) ->
    case Theirs =:= Target orelse was_merged(#{cluster => Target}, Other) of
        true -> merges;
        false -> later
    end;
decide_living(#{failover := #{state := lapsed}}, _) ->
    later;
decide_living(Mine, Other) ->
    case {versions_fit(Mine, Other), share_past(Mine, Other)} of
        {false, _} -> later;
        {true, true} -> apart;
        {true, false} -> decide_unrelated(Mine, Other)
    end.

decide_unrelated(Mine, Other) ->
    case {must_stay(Mine, Other), must_stay(Other, Mine), ranks_after(Mine, Other)} of
        {true, true, _} -> apart;
        {true, false, _} -> stays;
        {false, true, _} -> if_leading(Mine, Other);
        {false, false, true} -> if_leading(Mine, Other);
        {false, false, false} -> stays
    end.

%% Of two empty clusters with `postgres_failover', the one with a row holds the other.
ranks_after(#{has_data := false, failover := #{key := Ours}},
            #{has_data := false, failover := #{key := Theirs}})
  when (Ours =:= 0) =/= (Theirs =:= 0) ->
    Ours =:= 0;
ranks_after(Mine, Other) ->
    rank(Mine) > rank(Other).

%% Unless an operator has agreed to a merge into the other cluster. A restored cluster stays,
%% since the target would not know its ancestors.
must_stay(#{has_grown := HasGrown, agreed := Agreed} = Look, #{cluster := Other}) ->
    Agreed =/= Other
        andalso (HasGrown orelse maps:get(is_listed, Look, false) orelse ancestors(Look) =/= []).

%% The node of the source's leader carries out the merge.
if_leading(#{leads := true}, Other) ->
    if_running(Other);
if_leading(Mine, Other) ->
    case is_abandoned(Mine) andalso (map_get(has_grown, Other) orelse has_data(Other)) of
        true -> if_running(Other);
        false -> stays
    end.

has_data(Look) -> maps:get(has_data, Look, true).

if_running(#{phase := works, quorum := true}) -> merges;
if_running(#{}) -> later.
