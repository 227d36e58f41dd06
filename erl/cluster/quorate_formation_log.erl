%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains why a node has no working cluster yet, or is in a different cluster than a
%% connected node: which nodes are present or missing, and what an operator should do. The member
%% knows the other members; only the node knows the connected nodes that have not joined. Pure.
-module(quorate_formation_log).

-export([new/0, next/4, is_waiting/1, is_beside_lost/2]).

-export_type([told/0, neighbours/0]).

%% Connected nodes that take part: their members, and what these tell.
-type neighbours() :: [{node(), quorate_merge:look()}].
-type line() :: {notice | warning | error, binary()}.
%% The lines that are true now: when each is to be logged next, and with which level.
-opaque told() :: #{line() => {At :: integer(), notice | warning | error}}.

%% Most of what is true for a shorter time is a step of forming the cluster.
-define(STEADY_MS, 1000).
%% The same for a cluster without a majority: an election, or a member that starts again.
-define(PATIENCE_MS, 10000).
%% The nodes of a new cluster start within this time. A notice that lasts longer becomes a warning.
-define(START_MS, 30000).
-define(AGAIN_MS, 60000).

-spec new() -> told().
new() -> #{}.

%% @doc Returns the lines to log now.
-spec next(quorate_merge:look(), neighbours(), Now :: integer(), told()) -> {[line()], told()}.
next(Mine, Neighbours, Now, Told) ->
    New = [{Line, Now + ?STEADY_MS} || Line <- waiting(Mine, Neighbours) ++ sizes(Mine, Neighbours)]
        ++ [{Line, Now + ?PATIENCE_MS} || Line <- hindered(Mine, Neighbours)],
    Plans = [{Line, maps:get(Line, Told, {At, Level})}
             || {{Level, _} = Line, At} <- lists:usort(New)],
    Due = [{Line, Level} || {Line, {At, Level}} <- Plans, At =< Now],
    {[{Level, Text} || {{_, Text}, Level} <- Due],
     maps:from_list(Plans ++ [{Line, again(Level, Now)} || {Line, Level} <- Due])}.

%% @doc Returns whether the node waits for others.
-spec is_waiting(quorate_merge:look() | undefined) -> boolean().
is_waiting(#{founders := #{}}) -> true;
is_waiting(#{stray := IsStray}) -> IsStray;
is_waiting(undefined) -> false.

%% @doc Returns whether a connected node belongs to another cluster that has lost its majority. This
%% node's cluster then looks healthy, but lacks the states of that one.
-spec is_beside_lost(quorate_merge:look(), neighbours()) -> boolean().
is_beside_lost(#{cluster := Ours}, Neighbours) ->
    [] =/= [Member || {Member, #{cluster := Cluster, quorum := false} = Theirs} <- Neighbours,
                      Cluster =/= none, Cluster =/= Ours, not is_waiting(Theirs)].

%% Internals

again(notice, Now) -> {Now + ?START_MS, warning};
again(Level, Now) -> {Now + ?AGAIN_MS, Level}.

waiting(#{founders := #{needed := [_ | _] = Needed}} = Mine, Neighbours) ->
    %% Unless our cluster was merged into the member's new cluster: then we follow.
    Restarted = [Member || {Member, Theirs} <- Neighbours, lists:member(Member, Needed),
                      not lists:member(quorate_merge:decide(Mine, Theirs), [same, merges])],
    [{error, stuck(Needed, Restarted)}];
waiting(#{founders := #{there := There, silent := Silent}, awaits := Size}, Neighbours) ->
    Outside = [Member || {Member, _} <- Neighbours] -- There,
    Unseen = max(0, Size - length(lists:usort(There ++ Silent ++ Outside))),
    case {Outside, Silent, Unseen} of
        {[], [], 0} ->
            [{notice, format("~b nodes have joined (cluster_size), and the cluster starts once "
                             "enough of them vote; a node with vote: false never does. Joined: ~ts",
                             [length(There), names(There)])}];
        _ ->
            [{notice,
              format("nothing is created before ~b nodes are one cluster (cluster_size); joined: "
                     "~ts; connected, but not joined: ~ts; joined, but unreachable: ~ts; not seen "
                     "yet: ~b",
                     [Size, names(There), names(Outside), names(Silent -- Outside), Unseen])}]
    end;
waiting(#{awaits_init := true}, _) ->
    []; % the member logs it
waiting(#{stray := true, is_listed := false}, Neighbours) ->
    [{notice,
      format("this node only joins a cluster, and no connected node has one with a majority; "
             "connected: ~ts",
             [names([Member || {Member, _} <- Neighbours])])}];
waiting(#{}, _) ->
    [].

stuck(Needed, []) ->
    format("this node's new cluster can't bootstrap without ~ts, which is unresponsive; start its "
           "node again, or if its disk is lost, ~ts", [names(Needed), remedy()]);
stuck(_, Restarted) ->
    format("this node's new cluster can't bootstrap: ~ts has lost the disk that it depends on, "
           "and has restarted as a new member; restore that disk, or ~ts",
           [names(Restarted), remedy()]).

remedy() ->
    "stop this node, move its data directory away, and start it again".

sizes(#{cluster_size := Ours} = Mine, Neighbours) ->
    [{warning, format("cluster_size is ~b here and ~b at ~ts; give all nodes the same one. ~ts",
                      [Ours, Theirs, Member, in_force(Mine)])}
     || {Member, #{cluster_size := Theirs}} <- Neighbours, is_integer(Theirs),
        max(1, Theirs) =/= max(1, Ours)];
sizes(#{}, _) ->
    [].

in_force(#{founders := #{}, awaits := Size}) ->
    io_lib:format("The cluster of this node waits for ~b", [Size]);
in_force(#{}) ->
    "It counts only for a new cluster, and the target cluster's number decides".

hindered(#{cluster := Ours} = Mine, Neighbours) when Ours =/= none ->
    [{warning, format("~ts belongs to another Quorate cluster (~ts), and the clusters can't merge "
                      "now: ~ts. Each may run a sandbox of the same id", [Member, Cluster, Why])}
     || {Member, #{cluster := Cluster} = Theirs} <- Neighbours, Cluster =/= none, Cluster =/= Ours,
        Why <- hindrance(Mine, Theirs)];
hindered(#{}, _) ->
    [].

hindrance(#{quorum := false}, _) ->
    ["the cluster of this node has no majority"];
hindrance(_, #{quorum := false}) ->
    ["the other cluster has no majority"];
hindrance(#{version := Ours} = Mine, #{version := Theirs} = Other) ->
    case quorate_merge:versions_fit(Mine, Other) of
        true -> [];
        false -> [io_lib:format("their versions are ~b here and ~b there; roll the older cluster "
                                "to 0.13 first, and release any hold", [Ours, Theirs])]
    end.

names([]) -> "none";
names(Members) -> lists:join(", ", [atom_to_binary(Member) || Member <- lists:sort(Members)]).

format(Format, Args) ->
    unicode:characters_to_binary(io_lib:format("quorate: " ++ Format, Args)).
