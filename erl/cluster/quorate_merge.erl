%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Nodes that start without settings have a cluster each. When two clusters meet, one of
%% them, the guest, goes over into the other one, the host. The guest's node does it:
%%
%% ```
%%   bring     each sandbox with its state goes to the host, which keeps it apart; the guest
%%             works on meanwhile
%%   suspend   the guest grants nothing more; its nodes end their sandboxes, after a
%%             last checkpoint, and give their leases back
%%   bring     the rest: what was created or has changed since
%%   depart    from here on only the host's answer frees the guest
%%   admit     yes: the sandboxes are the host's, and start there
%%             no: the guest works on
%%   join      the guest's member puts its directory aside, and joins the host
%% '''
%%
%% The logs of the two clusters have the rules (c_src/registry/guests.h). This module finds the
%% next step, and quorate_merge_transfer what is to be brought.
%%
%% A host can't give a single sandbox back, only all that an attempt has brought. So if one was
%% removed since it was brought, another attempt begins, if possible before any sandbox has
%% ended. The last attempt brings nothing ahead, and can't fail in this way.
-module(quorate_merge).

-export([decide/2, look/1, is_look/1, has_rules/1, reach/1, go/1, stay/2, seek/2]).

-export_type([look/0, plan/0, guest/0]).

%% What a member tells of its cluster.
-type look() :: #{cluster := binary() | none, version := pos_integer(),
                  phase := works | stops | waits, host := binary() | none,
                  attempt := non_neg_integer(), leads := boolean(), has_grown := boolean(),
                  agreed := binary() | none,
                  awaits := non_neg_integer(), stray := boolean(),
                  quorum := boolean(), leases := non_neg_integer(), epoch := non_neg_integer(),
                  wards := [{binary(), pos_integer()}], identity := binary(),
                  attempts => [{binary(), pos_integer()}],
                  cluster_size => non_neg_integer(),
                  founders => none | #{there | silent | needed => [node()]},
                  %% Of the host, while this cluster waits.
                  host_members => [{node(), Address :: binary()}],
                  %% Told by the node: it was set up by a list of members.
                  is_listed => boolean(), atom() => term()}.
-type plan() :: #{own := node(), host := node(), mine := look(), theirs := look(),
                  staying => [binary()], workers => #{quorate:id() => node()}}.
-type guest() :: {Cluster :: binary(), Attempt :: pos_integer(), Host :: binary()}.

-define(CALL_MS, 5000).
-define(LOOK_MS, 1000).
%% Longer than a handover of sandboxes, and than a lease.
-define(STOP_MS, 20000).
%% Attempts that bring sandboxes ahead.
-define(AHEAD_MAX, 3).
%% The first version that has the rules.
-define(VERSION, 3).

%% @doc Decides about a cluster that was met. `goes': ours goes over into it; `apart': both
%% have several voters, and a person has to decide.
-spec decide(Ours :: look(), Theirs :: look()) -> same | goes | stays | later | apart.
decide(#{cluster := Same}, #{cluster := Same}) -> same;
decide(#{cluster := none, stray := true}, #{cluster := Theirs} = Other) when Theirs =/= none ->
    works(Other); % a member that only joins, and that no cluster takes in yet
decide(Mine, Other) ->
    case is_ward(Mine, Other) of
        true -> goes; % also a member that waited for ours, and doesn't know its version yet
        false -> decide_living(Mine, Other)
    end.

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
is_look(#{cluster := Cluster, version := Version, phase := Phase, host := Host, leads := Leads,
          has_grown := HasGrown, agreed := Agreed, awaits := Awaits, stray := IsStray,
          quorum := Quorum, wards := Wards, identity := Identity} = Look) ->
    lists:all(fun(Number) -> Number =:= none orelse is_binary(Number) end,
              [Cluster, Host, Agreed])
        andalso lists:member(Phase, [works, stops, waits])
        andalso lists:all(fun is_integer/1, [Version, Awaits])
        andalso lists:all(fun is_boolean/1, [Leads, HasGrown, Quorum, IsStray,
                                             maps:get(is_listed, Look, false)])
        andalso is_binary(Identity) andalso is_list(Wards)
        andalso length(Wards) >= 0
        andalso lists:all(fun({Ward, Attempt}) -> is_binary(Ward) andalso is_integer(Attempt);
                             (_) -> false
                          end, Wards);
is_look(_) ->
    false.

%% @doc Returns whether a cluster of this version can go over, or take another one in.
-spec has_rules(pos_integer()) -> boolean().
has_rules(Version) ->
    Version >= ?VERSION.

%% @doc Adds the address of another node's member to the table that replaces epmd, if this
%% node was started with it.
-spec reach(#{member := node(), look := look(), _ => _}) -> ok.
reach(#{member := Member, look := #{identity := Identity}}) ->
    case re:run(Identity, "^address (\\S+)$", [multiline, {capture, [1], list}]) of
        {match, [Address]} -> know_place(Member, Address);
        nomatch -> ok
    end.

%% @doc Goes over, or goes on with that. Returns when the own member joins the host, or the
%% cluster works on.
-spec go(plan()) -> gone | {remains, term()} | {waits, term()}.
go(#{mine := Mine, theirs := Theirs} = Plan) ->
    case is_ward(Mine, Theirs) orelse maps:get(cluster, Mine) =:= none of
        true -> follow(Plan);
        false -> go_on(Plan)
    end.

%% @doc Lets the own cluster work on if it was to go over and nobody goes on with that: this
%% node, or its member, was started again meanwhile.
-spec stay(node(), look()) -> ok.
stay(Own, #{cluster := Cluster, attempt := Attempt, host := Host}) ->
    _ = quorate_call:at(Own, cluster_merger, stay, [{Cluster, Attempt, Host}], ?LOOK_MS),
    ok.

%% @doc Goes on with the cluster that the own one waits for, though none of its nodes has been
%% heard of.
-spec seek(node(), look()) -> gone | {remains, term()} | {waits, term()}.
seek(Own, #{host_members := Members} = Mine) ->
    seek(Members, Own, Mine).

%% Internals: the phases

know_place(Member, Address) ->
    _ = case quorate_epmd:parse(atom_to_list(Member) ++ "=" ++ Address) of
            {[{_, Place}], []} -> quorate_epmd:put(Member, Place);
            _ -> unknown
        end,
    ok.

seek([], _, _) ->
    {waits, host_not_found};
seek([{Member, Address} | Others], Own, Mine) ->
    ok = know_place(Member, binary_to_list(Address)),
    case look(Member) of
        {ok, Theirs} ->
            case decide(Mine, Theirs) of
                goes -> go(#{own => Own, host => Member, mine => Mine, theirs => Theirs});
                _ -> seek(Others, Own, Mine)
            end;
        {error, _} ->
            seek(Others, Own, Mine)
    end.

%% Our cluster was taken over before, and this member has not heard it, or it was started on
%% an old copy of its data. The host has the sandboxes.
follow(#{mine := #{leads := true, phase := works}} = Plan) ->
    Guest = guest(erlang:system_time(millisecond), Plan),
    try
        ok = ask_own(suspend, [Guest], Plan),
        ok = end_workers(Plan),
        ok = depart(Guest, Plan)
    of
        ok -> join(Plan)
    catch
        throw:Reason -> remain(Guest, Reason, Plan)
    end;
follow(Plan) ->
    join(Plan).

go_on(#{mine := #{phase := works}, own := Same, host := Same}) ->
    {remains, same_name}; % every call would reach the own member
go_on(#{mine := #{phase := works}} = Plan) ->
    attempt(last_attempt(Plan), all, ?AHEAD_MAX, Plan);
go_on(#{mine := #{phase := stops, attempt := Attempt, host := Host}} = Plan) ->
    {Cluster, _, _} = guest(Attempt, Plan),
    remain({Cluster, Attempt, Host}, interrupted, Plan);
go_on(#{mine := #{phase := waits, cluster := Cluster, attempt := Attempt, host := Host}} = Plan) ->
    ask({Cluster, Attempt, Host}, Plan).

%% Internals: decisions

%% Whether our cluster has gone over into theirs, or into one that did. What is left of it
%% here follows.
is_ward(#{cluster := Ours}, #{wards := Wards}) ->
    lists:keymember(Ours, 1, Wards).

decide_living(#{cluster := Ours, version := OurVersion}, #{cluster := Theirs, version := Version})
  when Ours =:= none; Theirs =:= none; OurVersion < ?VERSION; Version < ?VERSION ->
    later;
%% Only the host can answer a cluster that waits, or the one that the host has gone over into.
decide_living(#{phase := waits, host := Host}, #{cluster := Theirs} = Other) ->
    case Theirs =:= Host orelse is_ward(#{cluster => Host}, Other) of
        true -> goes;
        false -> later
    end;
decide_living(Mine, Other) ->
    case {stays(Mine, Other), stays(Other, Mine), rank(Mine) > rank(Other)} of
        {true, true, _} -> apart;
        {true, false, _} -> stays;
        {false, true, _} -> goes(Mine, Other);
        {false, false, true} -> goes(Mine, Other);
        {false, false, false} -> stays
    end.

%% The node of the member that leads does it.
goes(#{leads := true}, Other) -> works(Other);
goes(#{leads := false}, _) -> stays.

%% One order of all clusters that may go over: those that still wait for their first members
%% go into others.
rank(#{cluster := Cluster, awaits := Awaits}) ->
    {Awaits > 0, Cluster}.

%% Unless a person wants it to go over into the other one.
stays(#{has_grown := HasGrown, agreed := Agreed} = Look, #{cluster := Other}) ->
    Agreed =/= Other andalso (HasGrown orelse maps:get(is_listed, Look, false)).

%% A cluster takes others in only while it works.
works(#{phase := works, quorum := true}) -> goes;
works(#{}) -> later.

guest(Attempt, #{mine := #{cluster := Guest}, theirs := #{cluster := Host}}) ->
    {Guest, Attempt, Host}.

%% Internals: until the guest waits

%% The host refuses numbers below those that it knows, and the clock may have been set back.
last_attempt(#{host := Host, mine := #{cluster := Ours}}) ->
    case look(Host) of
        {ok, #{attempts := Attempts}} -> proplists:get_value(Ours, Attempts, 0);
        _ -> 0
    end.

attempt(Last, Ahead, Left, Plan) ->
    Attempt = max(Last + 1, erlang:system_time(millisecond)),
    Guest = guest(Attempt, Plan),
    try leave(Guest, Ahead, Plan) of
        departed -> ask(Guest, Plan);
        %% Not those that were created meanwhile: they are the likeliest to be removed next.
        {removed, Lasting} when Left > 1 -> attempt(Attempt, Lasting, Left - 1, Plan);
        {removed, _} -> attempt(Attempt, [], 0, Plan);
        removed_late -> attempt(Attempt, [], 0, Plan)
    catch
        throw:Reason -> remain(Guest, Reason, Plan)
    end.

leave(Guest, Ahead, Plan) ->
    ok = ask_host(receive_guest, [Guest], Plan),
    Brought = quorate_merge_transfer:bring_ahead(Ahead, Guest,
                                                 quorate_merge_transfer:take_stock(Plan)),
    ok = ask_own(suspend, [Guest], Plan),
    %% The sandboxes still run, and from here on nobody can stop one.
    Suspended = quorate_merge_transfer:take_stock(Plan),
    case quorate_merge_transfer:lasting(Brought, Suspended) of
        all ->
            stop(Guest, Brought, Suspended);
        Lasting ->
            ok = ask_own(remain, [Guest], Plan),
            {removed, Lasting}
    end.

stop(Guest, Brought, Plan) ->
    ok = end_workers(Plan),
    case quorate_merge_transfer:bring_rest(Brought, Guest, Plan) of
        ok ->
            ok = depart(Guest, Plan),
            departed;
        removed -> % it has ended by itself
            ok = ask_own(remain, [Guest], Plan),
            removed_late
    end.

%% The member keeps where the host is: after a restart this node may not be connected to it.
depart(Guest, #{theirs := #{identity := Identity}} = Plan) ->
    ask_own(depart, [Guest, Identity], Plan).

%% A worker that can't be asked loses its lease after some seconds.
end_workers(#{own := Own}) ->
    Workers = [Name || #{name := Name, up := true}
                           <- quorate_merge_call:rows(Own, quorate, workers, [])],
    _ = gen_server:multi_call(Workers, quorate_agent, hand_back, ?STOP_MS),
    await_free(Own, quorate_merge_call:until(?STOP_MS)).

await_free(Own, Until) ->
    case look(Own) of
        {ok, #{leases := 0}} -> ok;
        _ -> quorate_merge_call:again(Until, fun() -> await_free(Own, Until) end)
    end.

%% Internals: the answer

ask(Guest, #{own := Own, host := Host} = Plan) ->
    try
        %% Not those of the plan: until it stopped, our cluster may have taken others in.
        {ok, #{epoch := Epoch, wards := Wards}} = look(Own),
        Count = quorate_merge_transfer:count(Plan),
        quorate_call:at(Host, cluster_merger, admit, [Guest, Epoch, Count, Wards], ?CALL_MS)
    of
        ok -> join(Plan);
        {error, refused} -> remain(Guest, refused, Plan);
        {error, Reason} -> {waits, Reason}
    catch
        throw:Reason -> {waits, Reason};
        error:{badmatch, {error, Reason}} -> {waits, Reason}
    end.

%% From here on the sandboxes are the host's. The conflict copies of our cluster follow before
%% its data are put aside; a call that fails is made again with the next attempt to join.
join(#{mine := #{leads := true}} = Plan) ->
    try quorate_merge_transfer:bring_copies(Plan) of
        ok -> join_host(Plan)
    catch
        throw:Reason -> {waits, Reason}
    end;
join(Plan) ->
    join_host(Plan).

join_host(#{own := Own, host := Host}) ->
    case look(Host) of
        {ok, #{identity := Identity}} ->
            case quorate_call:at(Own, cluster_merger, join, [Identity], ?CALL_MS) of
                ok -> gone;
                {error, Reason} -> {waits, Reason}
            end;
        {error, Reason} ->
            {waits, Reason}
    end.

%% The host may drop what it got: this attempt is over.
remain(Guest, Reason, #{own := Own, host := Host}) ->
    _ = quorate_call:at(Host, cluster_merger, dismiss, [Guest], ?CALL_MS),
    _ = quorate_call:at(Own, cluster_merger, remain, [Guest], ?CALL_MS),
    {remains, Reason}.

%% Internals: calls

ask_own(Function, Args, #{own := Own}) ->
    settled(Own, Function, Args).

ask_host(Function, Args, #{host := Host}) ->
    settled(Host, Function, Args).

settled(Member, Function, Args) ->
    quorate_merge_call:settled(Member, {cluster_merger, Function, Args}, ?CALL_MS, ?CALL_MS).
