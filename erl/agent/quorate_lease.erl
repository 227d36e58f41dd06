%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The lease of this node as a pure state machine: which member the agent is attached
%% to, and until when this node may run sandboxes.
%%
%% ```
%%            attach            attached              3/5 of the ttl unheard
%%   seeking --------> attaching -------> attached ---------------+
%%      ^  ^               ^                  |                   |
%%      |  +--- down ------+------------------+                   |
%%      |                  +--------------------------------------+
%%      +--- lease over (ttl without renewal, or lease_lost): kill all,
%%           then a new incarnation
%% '''
%%
%% `leave' ends in a further state, `left': the lease is given back because this node stops
%% gracefully, and nothing follows.
%%
%% Each event comes with the time of a clock that also counts while the machine is suspended
%% (`quorate_os:clock/0'). The result is a list of effects, to be carried out in order.
%%
%% The loss of a member ends no sandbox: the agent tries another member with the same incarnation,
%% and the lease is valid until it expires. It tells the previous member (`left'), which would
%% otherwise mistake an unresponsive worker for a hung worker, and tells it again if it asks
%% (`probe').
%%
%% The first lease binds the node to its cluster. Each attach names that cluster, and only its
%% members accept it, or those of a cluster that continues it after a merge or a recovery.
%%
%% A member that is the only one of its cluster, and is run by this node, may need longer to
%% restart than the lease lasts. Nobody can end the lease while that member is down, so the
%% lease waits (`absent'), from the exit until the member leads again. Then it lasts as if it
%% had been renewed at that moment. A `limited' lease never waits, since another node may take
%% over through the database.
-module(quorate_lease).

-export([new/3, step/3, deadline/1, until/1, ends/1, id/1, may_act/3, granted_after/1,
         member/1, home/1, holders/1, members/1, incarnation/1, cluster/1, born/1]).
-export([is_asking/2, is_limited/1]).

-export_type([lease/0, event/0, effect/0, clock/0, incarnation/0]).

%% After this time an unanswered attach is sent again, to the next member.
-define(ATTACH_RETRY_MS, 1000).
%% Pause after all members have failed, and after a refusal.
-define(RETRY_MS, 200).
%% With more workers at its member, a worker without a local member spreads.
-define(CROWD, 4).
%% The most standbys that a cluster has.
-define(STANDBYS_MAX, 7).

-type clock() :: integer().
-type incarnation() :: <<_:128>>.

-record(lease,
        {phase = seeking :: seeking | attaching | attached | left,
         incarnation :: incarnation(),
         random :: rand:state(),
         own :: node() | undefined,        % the member on this host
         given :: [node()],                % those that the settings name
         has_spread = false :: boolean(),  % since it last lost a member
         standbys = [] :: [node()],        % that it has moved to since then, as a spare node
         members :: [node()],              % in the order of trying
         member :: node() | undefined,     % the current one
         home :: node() | undefined,       % the one that granted the lease
         pending = [] :: [{clock(), node()}], % unanswered attaches, newest first
         failures = 0 :: non_neg_integer(), % members lost in a row
         id :: non_neg_integer() | undefined,
         cluster = 0 :: non_neg_integer() | undecided, % that the node is bound to; 0: none
         born = 0 :: non_neg_integer(),    % the first epoch of that cluster; 0: unknown
         floor = 0 :: non_neg_integer(),   % older than all claims of this incarnation
         ttl = 0 :: non_neg_integer(),
         interval = ?ATTACH_RETRY_MS :: pos_integer(),
         until = infinity :: clock() | infinity, % infinity: holds no lease
         absent = no :: no | starts | ready,  % the only member is down, so the lease waits
         is_limited = false :: boolean(),
         heard = 0 :: clock(),             % the member's last sign of life
         next :: clock() | infinity}).     % when to send the next message

-opaque lease() :: #lease{}.

-type event() ::
    tick
  | {down, node()}
  | {member_ready, node()}
  | {member_exited, node()}            % this node's own; the only member of its cluster
  | {member_failed, node()}            % this node's own; others may have its data
  | {member_leads, node(), clock()}    % since this time; member_ready came first
  | {attached, map()}
  | {renewed, map()}
  | {members, map()}
  | {bind, non_neg_integer() | undecided | attaching} % undecided: no lease is asked for yet
  | {merged, Source :: non_neg_integer(), Target :: node()}
  | {know, [node()]}                   % further members
  | {too_old, node()}                  % this member must not grant the lease
  | {lease_lost, map()}
  | leave
  | {probe, map()}
  | {refused, term()}.

-type effect() ::
    {monitor, node()}
  | {attach, node(), incarnation(), clock()}
  | {keepalive, node(), incarnation(), clock()}
  | {detach, node(), incarnation()}
  | {left, node(), incarnation()}
  | {kill_all, expired | lease_lost}
  | {attached, node(), Members :: [node()]}
  | {members, node(), Members :: [node()]}
  | {names, quorate_name_cache:updates(), Until :: clock()}
  | {moving, From :: node(), Why :: down | silent}
  | {refused, term()}.

%% @doc Returns a new lease. `Own' is the member on this host, or undefined; `Others' are
%% tried after it.
-spec new(node() | undefined, [node()], clock()) -> lease().
new(Own, Others, Now) ->
    {Local, Remote} = lists:partition(fun is_local/1, lists:delete(Own, Others)),
    Members = if_known(Own) ++ Local ++ Remote,
    {Incarnation, Random} = rand:bytes_s(16, rand:seed_s(exsss)),
    #lease{own = Own, given = Others, members = Members, incarnation = Incarnation,
           random = Random, next = Now}.

%% @doc Handles an event at the time `Now'. The end of the lease comes first: a renewal that
%% arrives late, because this node was frozen, has no effect.
-spec step(event(), clock(), lease()) -> {[effect()], lease()}.
step(Event, Now, #lease{until = Until, absent = Absent} = Lease)
  when is_integer(Until), Now >= Until, Absent =/= starts ->
    {Ended, Lease1} = over(expired, Now, Lease),
    {Effects, Lease2} = on(Event, Now, Lease1),
    {Ended ++ Effects, Lease2};
step(Event, Now, Lease) ->
    on(Event, Now, Lease).

%% @doc Returns the time of the next `tick' event.
-spec deadline(lease()) -> clock() | infinity.
deadline(#lease{next = Next} = Lease) ->
    min(ends(Lease), Next).

%% @doc Returns when the lease ends; infinity without a lease.
-spec until(lease()) -> clock() | infinity.
until(#lease{until = Until}) -> Until.

%% @doc Returns when processes that depend on the lease must end; infinity while no clock
%% decides it.
-spec ends(lease()) -> clock() | infinity.
ends(#lease{absent = starts}) -> infinity;
ends(#lease{until = Until}) -> Until.

%% @doc Returns the id of the lease, or undefined without one.
-spec id(lease()) -> non_neg_integer() | undefined.
id(#lease{id = Id}) -> Id.

%% @doc Returns whether this node may start a sandbox with this epoch now.
-spec may_act(non_neg_integer(), clock(), lease()) -> boolean().
may_act(Epoch, Now, #lease{until = Until, floor = Floor} = Lease) ->
    is_integer(Until) andalso Now < ends(Lease) andalso Epoch > Floor.

%% @doc Returns an epoch that is older than all that were granted under this lease.
-spec granted_after(lease()) -> non_neg_integer().
granted_after(#lease{floor = Floor}) -> Floor.

%% @doc Returns the member that this node is attached to, or undefined.
-spec member(lease()) -> node() | undefined.
member(#lease{phase = attached, member = Member}) -> Member;
member(#lease{}) -> undefined.

%% @doc Returns the member that granted the lease, or undefined without a lease.
-spec home(lease()) -> node() | undefined.
home(#lease{home = Home}) -> Home.

%% @doc Returns the members that hold the lease or may be about to. There are several while the
%% node changes its member.
-spec holders(lease()) -> [node()].
holders(#lease{home = Home, pending = Pending}) ->
    lists:usort(if_known(Home) ++ [Member || {_, Member} <- Pending]).

%% @doc Returns all known members in the order in which they are tried.
-spec members(lease()) -> [node()].
members(#lease{members = Members}) -> Members.

-spec incarnation(lease()) -> incarnation().
incarnation(#lease{incarnation = Incarnation}) -> Incarnation.

%% @doc Returns the id of the cluster that this node is bound to. 0: there was no lease yet, or
%% this is local mode.
-spec cluster(lease()) -> non_neg_integer() | undecided.
cluster(#lease{cluster = Cluster}) -> Cluster.

%% @doc Returns the first epoch of that cluster, or 0. It tells the cluster from an empty successor
%% with the same list of members, which has the same id.
-spec born(lease()) -> non_neg_integer().
born(#lease{born = Born}) -> Born.

%% @doc Returns whether this node has kept asking for its lease until now. One that hangs has not.
-spec is_asking(clock(), lease()) -> boolean().
is_asking(Now, #lease{next = Next, ttl = Ttl}) -> is_integer(Next) andalso Now < Next + Ttl div 3.

%% @doc Returns whether the last lease was from a cluster with `postgres_failover'.
-spec is_limited(lease()) -> boolean().
is_limited(#lease{is_limited = IsLimited}) -> IsLimited.

%% Internals

on({probe, #{incarnation := I, member := Member}}, _, #lease{phase = left} = Lease) ->
    {[{detach, Member, I}], Lease};
on(_, _, #lease{phase = left} = Lease) ->
    {[], Lease};
on(leave, _, #lease{phase = attached, member = Member, incarnation = I} = Lease) ->
    {[{detach, Member, I}],
     Lease#lease{phase = left, id = undefined, home = undefined, until = infinity,
                 absent = no, next = infinity}};
on({member_exited, Member}, _,
   #lease{home = Member, members = [Member], is_limited = false} = Lease) ->
    {[], Lease#lease{absent = starts}};
on({member_failed, _}, _, Lease) ->
    {[], Lease#lease{absent = no}};
on({member_ready, _} = Ready, Now, #lease{absent = starts, ttl = Ttl} = Lease) ->
    on(Ready, Now, Lease#lease{absent = ready, until = Now + Ttl});
on({member_leads, _, Since}, Now, #lease{absent = ready, ttl = Ttl} = Lease) ->
    %% In some containers `/proc/uptime' differs from the clock that the member reads.
    {[], Lease#lease{absent = no, until = min(Since, Now) + Ttl}};
on(tick, Now, #lease{next = Next} = Lease) when Now < Next ->
    {[], Lease};
on(tick, Now, #lease{phase = attached} = Lease) ->
    keep_alive(Now, Lease);
on(tick, Now, Lease) ->
    attach(Now, Lease);
on({down, Member}, Now, #lease{member = Member} = Lease) ->
    lost_member(Now, Lease);
on({down, _}, _, Lease) ->
    {[], Lease};
on({member_ready, Member}, _, #lease{phase = attached, member = Member} = Lease) ->
    {[], Lease};
on({member_ready, Own}, Now, #lease{own = Own, members = [Own], cluster = Cluster} = Lease)
  when is_integer(Cluster) ->
    %% The cluster has no other member, so it is whatever this member's directory holds.
    attach(Now, Lease#lease{cluster = 0});
on({member_ready, Member}, Now, #lease{members = Members} = Lease) ->
    attach(Now, Lease#lease{members = [Member | lists:delete(Member, Members)], standbys = []});
on({attached, #{incarnation := I, lease := _, clock := _, ttl_owner := _,
                keepalive_interval := _, members := _} = Body},
   Now, #lease{incarnation = I} = Lease) ->
    spread(Body, Now, attached(Body, Now, Lease));
on({renewed, #{lease := Id, clock := Clock} = Body}, Now, #lease{id = Id} = Lease) ->
    Actions = case Body of
                  #{names := Updates} -> [{names, Updates, Clock + Lease#lease.ttl}];
                  #{} -> []
              end,
    {Actions, Lease#lease{until = later(Clock + Lease#lease.ttl, Lease#lease.until), heard = Now,
                          is_limited = is_map_key(limited, Body)}};
%% The attach with this clock has moved the lease away from the sender. If it is still unanswered,
%% its member may have failed, and nobody would renew the lease.
on({members, #{incarnation := I, clock := Clock}}, Now,
   #lease{incarnation = I, phase = attached, pending = Pending} = Lease) ->
    case lists:keymember(Clock, 1, Pending) of
        true -> {[], Lease#lease{phase = attaching, next = Now + ?RETRY_MS}};
        false -> {[], Lease}
    end;
on({members, #{incarnation := I, members := Members} = Body}, Now,
   #lease{incarnation = I, phase = attached, own = Own, member = Member} = Lease) ->
    Known = order(Own, Member, Members, []),
    spread(Body, Now, {[{members, Member, Known}], Lease#lease{members = Known}});
on({bind, Cluster}, Now, #lease{cluster = None} = Lease)
  when Cluster =/= attaching, None =:= 0 orelse None =:= undecided ->
    {[], Lease#lease{cluster = Cluster, next = Now}};
on({merged, Source, Target}, _, #lease{cluster = Cluster, members = Members} = Lease) ->
    %% The target cluster keeps no record of an empty source, so it would refuse that id. Its
    %% member comes first, since the embedded member has yet to join.
    {[], Lease#lease{members = [Target | lists:delete(Target, Members)],
                     cluster = case Cluster of
                                   Source -> 0;
                                   _ -> Cluster
                               end}};
on({know, Others}, _, #lease{members = Members} = Lease) ->
    {[], Lease#lease{members = Members ++ (lists:usort(Others) -- Members)}};
on({too_old, Member}, _, #lease{pending = Pending} = Lease) ->
    {[], Lease#lease{pending = [Attach || {_, Asked} = Attach <- Pending, Asked =/= Member]}};
on({lease_lost, #{incarnation := I}}, Now, #lease{incarnation = I} = Lease) ->
    over(lease_lost, Now, Lease);
%% The member has granted a lease whose answer came too late, or was lost. It would take the silence
%% for a hung worker. After `left' it no longer serves this worker, so its answers don't count.
on({probe, #{incarnation := I, member := Member}}, Now,
   #lease{incarnation = I, home = Home, pending = Pending} = Lease) when Member =/= Home ->
    case [Attach || {_, Asked} = Attach <- Pending, Asked =/= Member] of
        Others when Home =:= undefined; Others =:= Pending ->
            {[{left, Member, I}], Lease#lease{pending = Others}};
        Others ->
            %% That attach may have moved the lease there, and nobody would renew it.
            {Effects, Lease1} = attach(Now, Lease#lease{pending = Others}),
            {[{left, Member, I} | Effects], Lease1}
    end;
on({probe, #{incarnation := I, member := _}}, _, #lease{incarnation = I} = Lease) ->
    {[], Lease};
on({probe, #{incarnation := Old, member := Member}}, _, Lease) ->
    {[{detach, Member, Old}], Lease};
on({refused, Reason}, Now, #lease{phase = attaching} = Lease) ->
    {[{refused, Reason}], Lease#lease{next = Now + ?RETRY_MS}};
on(_, _, Lease) ->
    {[], Lease}.

%% Sends an attach to the first member and puts it last, so that the next
%% attempt goes elsewhere.
attach(Now, #lease{members = Members, cluster = Cluster} = Lease)
  when Members =:= []; Cluster =:= undecided ->
    {[], Lease#lease{next = Now + ?ATTACH_RETRY_MS}};
%% The clock identifies an attach, for this worker and for the members, so two can't share it.
attach(Now, #lease{pending = [{Now, _} | _]} = Lease) ->
    {[], Lease#lease{phase = attaching, next = Now + 1}};
attach(Now, #lease{members = [Member | Rest], incarnation = I} = Lease) ->
    Pending = lists:sublist([{Now, Member} | Lease#lease.pending], 8),
    {monitor_if_new(Member, Lease) ++ [{attach, Member, I, Now}],
     Lease#lease{phase = attaching, member = Member, pending = Pending,
                 members = Rest ++ [Member], next = Now + patience(Now, Lease)}}.

monitor_if_new(Member, #lease{member = Member}) -> [];
monitor_if_new(Member, #lease{}) -> [{monitor, Member}].

if_known(undefined) -> [];
if_known(Member) -> [Member].

%% With a lease, the time that is left must do for other members too.
patience(_, #lease{until = infinity}) -> ?ATTACH_RETRY_MS;
patience(Now, #lease{until = Until}) ->
    min(?ATTACH_RETRY_MS, max(?RETRY_MS, (Until - Now) div 2)).

%% The answer repeats the clock of the attach. It identifies the member that answers, and the
%% lease begins at that time.
%%
%% An attach that was delayed, for example by a partition, has used up part of its lease, so the
%% first renewal is due at once. If too little is left for that, a node without a lease waits for
%% the answer to its next attach: available sandboxes would get new epochs under a lease that
%% ends at once, and become their own duplicates.
attached(Body, Now, Lease) ->
    #{lease := Id, clock := Clock, ttl_owner := Ttl,
      keepalive_interval := Interval, members := Members} = Body,
    #lease{home = Home, incarnation = I} = Lease,
    Needed = case Lease#lease.until of
                 infinity -> Ttl div 5;
                 _ -> 0
             end,
    case lists:keyfind(Clock, 1, Lease#lease.pending) of
        {Clock, Member} when Now + Needed < Clock + Ttl ->
            Known = order(Lease#lease.own, Member, Members, Lease#lease.members),
            %% A later attach may still enter the log, and move the lease to its member. That member
            %% would drop it on `left'.
            Later = [Attach || {At, _} = Attach <- Lease#lease.pending, At > Clock],
            Next = case Now - Clock < Interval orelse lists:keymember(Member, 2, Later) of
                       true -> Now + Interval;
                       false -> Now
                   end,
            Left = case Home =:= undefined orelse Home =:= Member
                       orelse lists:keymember(Home, 2, Later) of
                       true -> [];
                       false -> [{left, Home, I}]
                   end,
            {monitor_if_new(Member, Lease) ++ Left ++ [{attached, Member, Known}],
             Lease#lease{phase = attached, member = Member, home = Member, members = Known,
                         pending = Later, failures = 0, id = Id, ttl = Ttl,
                         cluster = maps:get(cluster, Body, 0), born = maps:get(born, Body, 0),
                         floor = floor(Id, Lease), interval = Interval,
                         until = later(Clock + Ttl, Lease#lease.until), absent = no,
                         is_limited = is_map_key(limited, Body), heard = Now, next = Next}};
        _ ->
            {[], Lease}
    end.

%% Every claim under an incarnation is newer than its first lease.
floor(Id, #lease{id = undefined}) -> Id;
floor(_, #lease{floor = Floor}) -> Floor.

later(Until, infinity) -> Until;
later(Until, Before) -> max(Until, Before).

%% Puts the embedded member first and the current one last: if a member is needed, the current
%% member has just failed. An embedded member that has no place in the cluster answers no calls.
order(Own, Member, Told, Known) ->
    Others = lists:usort(Told ++ Known) -- [Own, Member],
    case {if_known(Own) -- [Member], lists:member(Own, Told)} of
        {First, true} -> First ++ Others ++ [Member];
        {Last, false} -> Others ++ Last ++ [Member]
    end.

%% Workers have the same list of members, and all try its first one. If that one is crowded,
%% each worker moves once, to the member that a hash of both names chooses. A node whose embedded
%% member has no place in the cluster moves to the standby that it is told, once for each.
spread(#{standby := Standby, members := Told} = Body, Now,
       {Effects, #lease{phase = attached, own = Own, standbys = Tried} = Lease} = Result)
  when Own =/= undefined ->
    case lists:member(Own, Told) orelse lists:member(Standby, Tried) of
        true ->
            spread(maps:remove(standby, Body), Now, Result);
        false ->
            Standbys = lists:sublist([Standby | Tried], ?STANDBYS_MAX),
            move_once(Standby, Now, {Effects, Lease#lease{standbys = Standbys}})
    end;
spread(#{workers := Count, members := Told}, Now,
       {_, #lease{phase = attached, has_spread = false, own = Own, given = Given,
                  member = Member}} = Result)
  when is_integer(Count), Count > ?CROWD, Member =/= Own ->
    Usable = [Name || Name <- Told, Own =/= undefined orelse lists:member(Name, Given)],
    {_, _, Chosen} = lists:max([{is_local(Name), erlang:phash2({node(), Name}), Name}
                                || Name <- [Member | Usable]]),
    move_once(Chosen, Now, Result);
spread(_, _, Result) ->
    Result.

move_once(Member, _, {Effects, #lease{member = Member} = Lease}) ->
    {Effects, Lease#lease{has_spread = true}};
move_once(Chosen, Now, {Effects, #lease{members = Members} = Lease}) ->
    {Next, Lease1} = attach(Now, Lease#lease{has_spread = true,
                                             members = [Chosen | Members -- [Chosen]]}),
    {Effects ++ Next, Lease1}.

is_local(Member) ->
    host(Member) =:= host(node()).

host(Node) ->
    lists:last(string:split(atom_to_list(Node), "@")).

%% A member that has not answered for 3/5 of the lease may be cut off from the others. The
%% remaining time is enough to ask another member. That moment has its own tick: answers come a
%% little after the ticks for keepalives, so the next of those would be nearly an interval late.
keep_alive(Now, #lease{member = Member, incarnation = I, heard = Heard, ttl = Ttl} = Lease) ->
    case Heard + Ttl * 3 div 5 of
        Silent when Now >= Silent ->
            {Effects, Lease1} = attach(Now, Lease),
            {[{moving, Member, silent} | Effects], Lease1};
        Silent ->
            {[{keepalive, Member, I, Now}],
             Lease#lease{next = min(Now + Lease#lease.interval, Silent)}}
    end.

lost_member(Now, #lease{phase = Phase, failures = Failures} = Lease) ->
    Next = case Failures + 1 < length(Lease#lease.members) of
               true -> Now;
               false -> Now + ?RETRY_MS
           end,
    {Actions, Standbys} = case Phase of
                              attached -> {[{moving, Lease#lease.member, down}], []};
                              _ -> {[], Lease#lease.standbys}
                          end,
    {Actions,
     Lease#lease{phase = seeking, member = undefined, failures = Failures + 1,
                 has_spread = Lease#lease.has_spread andalso Phase =/= attached,
                 standbys = Standbys, next = Next}}.

over(Why, Now, #lease{incarnation = Old, member = Member, home = Home} = Lease) ->
    {Incarnation, Random} = rand:bytes_s(16, Lease#lease.random),
    Members = if_known(Member) ++ lists:delete(Member, Lease#lease.members),
    {[{kill_all, Why}]
     ++ [{detach, Told, Old} || Told <- lists:usort([Member, Home]), Told =/= undefined],
     Lease#lease{phase = seeking, incarnation = Incarnation, random = Random,
                 members = Members, pending = [], id = undefined, floor = 0,
                 home = undefined, until = infinity, absent = no,
                 next = Now + pause(Why)}}.

%% Pauses after a revoked lease, so that a member that revokes each one is not asked in a
%% tight loop.
pause(expired) -> 0;
pause(lease_lost) -> ?RETRY_MS.
