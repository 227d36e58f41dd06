%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Forms one cluster from connected nodes. Each node sends its cluster info to the others,
%% and the node of a source cluster's leader starts the merge (quorate_merge). Clusters that stay
%% separate are logged repeatedly, and become a health finding.
-module(quorate_neighbours).
-behaviour(gen_server).

-export([start_link/1, member_ready/0, beside/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([run/1, seek/2]).

-export_type([settings/0]).

%% `name': only clusters of the same name merge. `wait_ms': see quorate_bootstrap.
-type settings() :: #{own := node() | undefined, name := binary(), is_listed := boolean(),
                      wait_ms := non_neg_integer(), peers := quorate_peers:settings(),
                      data_dir := file:filename_all() | undefined}.
-type info() :: #{member := node(), name := binary(), look := quorate_merge:look()}.

%% How often the info is sent: often for a while after a change, since the other nodes may not
%% have started yet.
-define(TELL_MS, 500).
-define(TELL_WAITING_MS, 200).
%% An operator may agree to a merge at any time.
-define(TELL_APART_MS, 2000).
-define(TELL_IDLE_MS, 60000).
-define(ACTIVE_MS, 30000).
%% Time to discover better targets, after the first target was found.
-define(CHOOSE_MS, 200).
%% Two running clusters that have not merged after this time are a health finding.
-define(UNMERGED_MS, 15000).
-define(WARN_MS, 60000).
-define(WARN_CALL_MS, 1000).
-define(PAUSE_MIN_MS, 1000).
-define(PAUSE_MAX_MS, 60000).
%% The same while nothing runs until the target answers.
-define(WAIT_MIN_MS, 100).
-define(WAIT_MAX_MS, 5000).
-define(BESIDE, {?MODULE, beside}).

-record(state,
        {settings :: settings(),                    % stays first: see quorate_peer_probe
         others = #{} :: #{node() => info()},       % by node, as last received
         look :: quorate_merge:look() | undefined,  % of this node's cluster
         timer :: reference() | undefined,
         active_until = 0 :: integer(),
         merge :: {pid(), reference(), Targets :: [node()]} | undefined,
         is_choosing = false :: boolean(),
         has_looked = false :: boolean(),
         pause = 0 :: non_neg_integer(),            % before the next attempt
         wait = over :: quorate_bootstrap:wait() | over,
         peers :: quorate_peers:peers(),
         logged = quorate_formation_log:new() :: quorate_formation_log:told(),
         seen = #{} :: #{binary() => integer()},    % other running clusters, and since when
         warned = #{} :: #{binary() => integer()}}). % clusters, and when

-spec start_link(settings()) -> gen_server:start_ret().
start_link(Settings) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Settings, []).

%% @doc Says that the embedded member has started, maybe in another cluster.
-spec member_ready() -> ok.
member_ready() ->
    gen_server:cast(?MODULE, member_ready).

%% @doc Returns whether other nodes take part. `lost': see {@link
%% quorate_formation_log:is_beside_lost/2}.
-spec beside() -> none | nodes | lost.
beside() -> persistent_term:get(?BESIDE, none).

-spec init(settings()) -> {ok, #state{}}.
init(#{wait_ms := WaitMs} = Settings) ->
    ok = net_kernel:monitor_nodes(true),
    Wait = case quorate_node_table:cluster() of
               undecided -> quorate_bootstrap:new(WaitMs, quorate_deadline:now_ms());
               _ -> over
           end,
    {ok, tell_soon(#state{settings = Settings, wait = Wait, peers = quorate_peers:new(Settings)})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({cluster, Node, #{member := Member, name := Name, look := Look} = Info}, State)
  when is_atom(Node), is_atom(Member), is_binary(Name) ->
    case quorate_merge:is_look(Look) of
        true -> {noreply, received(Node, Info, State)};
        false -> {noreply, State}
    end;
handle_cast(caller_waits, #state{wait = Wait} = State) when Wait =/= over ->
    {noreply, State#state{wait = quorate_bootstrap:caller_waits(Wait, quorate_deadline:now_ms())}};
handle_cast(member_ready, #state{look = Look} = State)
  when is_map_key(failover, Look); map_get(awaits_init, Look) ->
    {noreply, tell_soon(State)};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, _}, State) ->
    {noreply, tell_soon(State)};
handle_info({'DOWN', _, process, {?MODULE, Node}, _}, #state{others = Others} = State) ->
    {noreply, report_unmerged(review(State#state{others = maps:remove(Node, Others)}))};
handle_info({timeout, Timer, tell}, #state{timer = Timer} = State) ->
    {noreply, tell(State#state{timer = undefined})};
handle_info(choose, State) ->
    %% The embedded member may have restarted as a new member since the last look.
    {noreply, choose(review(look(State#state{is_choosing = false})))};
handle_info({'DOWN', Ref, process, Pid, Result}, #state{merge = {Pid, Ref, Targets}} = State) ->
    ok = log_result(Result, Targets),
    {noreply, tell_soon(paused(Result, State#state{merge = undefined}))};
handle_info(Message, #state{peers = Peers} = State) ->
    case quorate_peers:handle(Message, need(State), quorate_deadline:now_ms(), Peers) of
        {changed, Peers1} -> {noreply, arm(0, review(State#state{peers = Peers1}))};
        {same, Peers1} -> {noreply, State#state{peers = Peers1}}
    end.

%% @doc Carries out a merge. The exit reason has the result.
-spec run(quorate_merge_steps:plan()) -> no_return().
run(Plan) ->
    exit({merge, quorate_merge_steps:run(Plan)}).

-spec seek(node(), quorate_merge:look()) -> no_return().
seek(Own, Look) ->
    exit({merge, quorate_merge_steps:seek(Own, Look)}).

%% Internals: sending the cluster info

tell_soon(State) ->
    arm(0, State#state{active_until = quorate_deadline:in(?ACTIVE_MS)}).

arm(Delay, #state{timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State#state{timer = erlang:start_timer(Delay, self(), tell)}.

tell(#state{settings = #{own := undefined}} = State) ->
    State; % standalone members never merge automatically
tell(#state{settings = #{own := Own, name := Name}} = State) ->
    State1 = case look(State) of
                 #state{look = undefined} = Blind ->
                     Blind;
                 #state{look = Look} = Seeing ->
                     Info = #{member => Own, name => Name, look => Look},
                     _ = [erlang:send({?MODULE, Node}, {'$gen_cast', {cluster, node(), Info}},
                                      [noconnect, nosuspend]) || Node <- nodes()],
                     ok = introduce(Seeing),
                     ok = follow_member(Own, Look),
                     consider(log_awaited(log_if_alone(wait(review(Seeing)))))
             end,
    arm(delay(State1), State1).

look(#state{settings = #{own := Own, is_listed := IsListed}, wait = Wait} = State) ->
    case quorate_merge:look(Own) of
        {ok, Look} -> State#state{look = Look#{is_listed => IsListed, is_new => Wait =/= over}};
        {error, _} -> State#state{look = undefined}
    end.

log_if_alone(#state{has_looked = false, wait = over, look = Look} = State) ->
    case Look of
        #{failover := _} ->
            ok; % the database holds any other cluster
        #{founds := false} ->
            ok;
        #{leads := true, has_grown := false, is_listed := false, awaits := 0} ->
            quorate_log_queue:log(notice,
                "quorate: until this node is connected to the others, they may run "
                "sandboxes of the same ids; the setting cluster_size prevents that", []);
        _ ->
            ok
    end,
    State#state{has_looked = true};
log_if_alone(State) ->
    State.

log_awaited(#state{look = Look, logged = Logged} = State) ->
    Neighbours = [{Member, Theirs} || {_, Member, Theirs} <- discovered(State)],
    {Lines, Logged1} = quorate_formation_log:next(Look, Neighbours, quorate_deadline:now_ms(),
                                                  Logged),
    _ = [quorate_log_queue:log(Level, "~ts", [Text]) || {Level, Text} <- Lines],
    ok = persistent_term:put(?BESIDE, case quorate_formation_log:is_beside_lost(Look, Neighbours) of
                                          true -> lost;
                                          false when Neighbours =:= [] -> none;
                                          false -> nodes
                                      end),
    State#state{logged = Logged1}.

delay(#state{wait = Wait}) when Wait =/= over ->
    ?TELL_WAITING_MS;
delay(#state{look = undefined}) ->
    ?TELL_MS; % the member may come back in another cluster
delay(#state{look = #{failover := #{state := lapsed}}}) ->
    ?TELL_WAITING_MS; % others wait for this cluster to serve
delay(#state{active_until = Until, look = Look} = State) ->
    Decisions = lists:usort([Decision || {Decision, _, _} <- discovered(State)]) -- [same],
    IsActive = quorate_deadline:now_ms() < Until orelse has_to_seek(State)
        orelse quorate_formation_log:is_waiting(Look),
    case {IsActive, Decisions} of
        {false, []} -> ?TELL_IDLE_MS;
        {false, [apart]} -> ?TELL_APART_MS;
        _ -> ?TELL_MS
    end.

%% A node that is new here, or has another cluster now, may not have our current info either.
received(Node, #{look := #{cluster := Cluster}} = Info, #state{others = Others} = State) ->
    State1 = State#state{others = Others#{Node => Info}},
    case Others of
        #{Node := #{look := #{cluster := Cluster}}} -> consider(State1);
        #{Node := _} -> tell_soon(State1);
        #{} ->
            %% The application may stop there while the node stays connected.
            _ = quorate_remote:monitor({?MODULE, Node}, 'DOWN'),
            tell_soon(State1)
    end.

%% A member without a leader may know only members that were replaced since.
introduce(#state{settings = #{own := Own}, look = #{quorum := false}} = State) ->
    case [{Member, Look} || {same, Member, #{quorum := true} = Look} <- discovered(State)] of
        [] ->
            ok;
        Peers ->
            {Member, Look} = lists:nth(rand:uniform(length(Peers)), Peers),
            quorate_merge:introduce(Own, Member, Look)
    end;
introduce(_) ->
    ok.

%% A successor accepts the workers of its predecessor. A node that has missed several takeovers is
%% bound to an earlier cluster, so its next lease has to bind it again.
follow_member(Own, #{cluster := Cluster, failover := #{state := serves}}) ->
    Bound = quorate_node_table:cluster(),
    IsOutdated = is_integer(Bound) andalso Bound > 0
        andalso Bound =/= binary_to_integer(Cluster, 16) andalso not quorate_lease_end:is_ahead(),
    case IsOutdated of
        true -> quorate_agent:merged(Bound, Own);
        false -> ok
    end;
follow_member(_, _) ->
    ok.

%% Internals: the wait for peers

wait(#state{wait = over} = State) ->
    State;
wait(#state{merge = Merge} = State) ->
    Discovered = discovered(State),
    HasJoined = is_successor(State#state.look)
        orelse [ok || {same, _, Look} <- Discovered, is_established(Look)] =/= [],
    HasTarget = Merge =/= undefined
        orelse [ok || {Decision, _, Look} <- Discovered,
                      Decision =:= merges orelse is_established(Look)] =/= [],
    Facts = #{is_booting => quorate_node_table:is_booting(), has_target => HasTarget},
    case whereis(quorate_agent) of
        undefined -> State; % it starts after this process, and would miss the end of the wait
        _ -> step_wait(HasJoined, Facts, State)
    end.

%% The database shows that there is no other cluster, whatever the peers say.
is_successor(#{failover := #{state := serves}, ancestors := [_ | _]}) -> true;
is_successor(_) -> false.

step_wait(HasJoined, Facts, #state{wait = Wait, look = Mine, peers = Peers} = State) ->
    Next = quorate_bootstrap:step(Facts, quorate_deadline:now_ms(), Wait),
    case {HasJoined, Next, must_join(State)} of
        {true, _, _} ->
            end_wait(State);
        {false, over, false} ->
            _ = maps:get(stray, Mine) orelse quorate_peers:log_bootstrap(Peers),
            end_wait(State);
        {false, over, true} ->
            State;
        {false, Wait1, _} ->
            State#state{wait = Wait1}
    end.

end_wait(#state{settings = #{data_dir := Dir}} = State) ->
    ok = quorate_bootstrap:finish(Dir),
    State#state{wait = over}.

%% Whether this node may neither bootstrap a cluster, nor form one with other new nodes.
must_join(#state{wait = Wait, look = Mine}) when Wait =:= over; Mine =:= undefined ->
    false;
must_join(#state{look = Mine, peers = Peers} = State) ->
    Existing = [Look || {Decision, _, Look} <- discovered(State), Decision =/= same, exists(Look)],
    quorate_peers:forbids_bootstrap(#{has_cluster => Existing =/= [],
                                      awaits_restore => maps:get(awaits_restore, Mine, false)},
                                    quorate_deadline:now_ms(), Peers).

%% Also a cluster that has no majority now.
exists(#{cluster := none}) -> false;
exists(#{is_new := true} = Look) -> is_established(Look);
exists(Look) -> is_established(Look) orelse maps:get(has_data, Look, true).

%% Updates the verdict of the search, also for the embedded member.
review(#state{look = undefined} = State) ->
    State;
review(#state{others = Others, peers = Peers} = State) ->
    Peers1 = quorate_peers:review(maps:keys(Others), need(State), quorate_deadline:now_ms(), Peers),
    Clusters = [Cluster || {Decision, _, #{cluster := Cluster}} <- discovered(State),
                           Decision =/= same, Cluster =/= none],
    ok = quorate_node_table:put_peer_search(case quorate_peers:verdict(Peers1) of
                                                none when Clusters =/= [] -> other_cluster;
                                                Verdict -> Verdict
                                            end),
    State#state{peers = Peers1}.

need(#state{wait = Wait}) when Wait =/= over -> waits;
need(#state{look = #{stray := true}}) -> waits;
need(#state{look = #{has_grown := true, has_data := true, quorum := true}}) -> settled;
need(_) -> unsettled.

%% Not the cluster of another node that waits for peers.
is_established(#{cluster := none}) -> false;
is_established(#{has_grown := HasGrown} = Look) ->
    HasGrown orelse maps:get(leases, Look, 1) =/= 0.

%% Internals: merging

%% The nodes that are to be in one cluster with this node.
discovered(#state{look = undefined}) ->
    [];
discovered(#state{settings = #{name := Name}, look = Mine, others = Others}) ->
    Bound = quorate_node_table:cluster(),
    [{decide(Mine, Look, Bound), Member, Look}
     || #{name := Theirs, member := Member, look := Look} <- maps:values(Others),
        Theirs =:= Name].

%% The unjoined member of an established node joins only the node's cluster, or its successor.
decide(#{failover := _} = Mine, #{failover := #{state := serves}} = Look, _) ->
    quorate_merge:decide(Mine, Look);
decide(#{stray := true} = Mine, #{cluster := Theirs, wards := Merged} = Look, Bound)
  when is_integer(Bound), Bound > 0 ->
    Cluster = iolist_to_binary(io_lib:format("~16.16.0b", [Bound])),
    case Theirs =:= Cluster orelse lists:keymember(Cluster, 1, Merged) of
        true -> quorate_merge:decide(Mine, Look);
        false -> later
    end;
decide(Mine, Look, _) ->
    quorate_merge:decide(Mine, Look).

%% The clusters to merge into, the best first.
targets(State) ->
    MustJoin = must_join(State),
    lists:sort([{quorate_merge:rank(Look), Member, Look}
                || {merges, Member, Look} <- discovered(State), not MustJoin orelse exists(Look)]).

consider(#state{merge = undefined, is_choosing = false, pause = Pause} = State) ->
    case targets(State) =/= [] orelse has_to_seek(State) of
        true ->
            _ = erlang:send_after(?CHOOSE_MS + Pause, self(), choose),
            report_unmerged(State#state{is_choosing = true});
        false ->
            ok = resume(State),
            report_unmerged(State)
    end;
consider(State) ->
    report_unmerged(State).

%% This node would carry out the merge that has suspended its cluster, and it doesn't.
resume(#state{settings = #{own := Own}, look = #{phase := stops, leads := true} = Look}) ->
    quorate_merge_steps:resume(Own, Look);
resume(_) ->
    ok.

%% The cluster waits for the answer of a target that is known only by its members: this node has
%% restarted since, and may never be connected to a node of the target.
has_to_seek(#state{look = #{phase := waits, leads := true, host_members := Members}}) ->
    Members =/= [];
has_to_seek(_) ->
    false.

%% All sources choose the same target.
choose(#state{settings = #{own := Own}, look = Mine} = State) ->
    case targets(State) of
        [] ->
            seek(State);
        [{_, Target, Theirs} | _] ->
            ok = quorate_merge:reach(#{member => Target, look => Theirs}),
            _ = maps:get(has_data, Mine, true) andalso maps:get(leads, Mine) andalso
                quorate_log_queue:log(notice,
                    "quorate: this node's cluster merges into the cluster of ~ts",
                    [Target]),
            Plan = #{own => Own, target => Target, mine => Mine, theirs => Theirs},
            {Pid, Ref} = spawn_monitor(?MODULE, run, [Plan]),
            State#state{merge = {Pid, Ref, [Target]}}
    end.

seek(#state{settings = #{own := Own}, look = Look} = State) ->
    case has_to_seek(State) of
        true ->
            {Pid, Ref} = spawn_monitor(?MODULE, seek, [Own, Look]),
            #{host_members := Members} = Look,
            State#state{merge = {Pid, Ref, [Member || {Member, _} <- Members]}};
        false ->
            State
    end.

log_result({merge, joined}, Targets) ->
    quorate_log_queue:log(notice,
        "quorate: this node has joined the cluster of ~ts", [names(Targets)]);
log_result({merge, {resumed, Reason}}, Targets) ->
    case obstacle(Reason) of
        undefined ->
            quorate_log_queue:log(notice,
                "quorate: the merge into the cluster of ~ts was interrupted (~0tp), and "
                "is tried again", [names(Targets), Reason]);
        Text ->
            quorate_log_queue:log(warning,
                "quorate: the merge into the cluster of ~ts failed, and is tried again: "
                "~ts. Until then each cluster may run a sandbox of the same id",
                [names(Targets), Text])
    end;
log_result({merge, {waits, Reason}}, Targets) ->
    quorate_log_queue:log(warning,
        "quorate: the cluster merge is waiting for the target cluster (~0tp); nothing "
        "runs here until one of its members answers: ~ts", [Reason, names(Targets)]);
log_result(Reason, Targets) ->
    quorate_log_queue:log(error, "quorate: the merge into the cluster of ~ts crashed: ~0tp",
                          [names(Targets), Reason]).

names(Members) -> lists:join(", ", [atom_to_binary(Member) || Member <- Members]).

obstacle(no_member) ->
    "that member or the embedded member can't be reached; open its port (listen), and give all "
    "nodes the same cookie before the application starts";
obstacle(same_name) ->
    "the embedded member has the same name; give each node's member a different name";
obstacle(no_space) ->
    "the disks have no free space for the states";
obstacle(limit) ->
    "this cluster has more sandboxes than one merge can transfer (docs/operations/merging.md)";
obstacle(state_lost) ->
    "states of this cluster are lost, and would start empty there; `quorate backup create` lists "
    "them. Restore them, or accept their loss (docs/operations/recovery.md)";
obstacle(config_too_large) ->
    "the configurations of both clusters together exceed the limit; delete keys";
obstacle({policies_refused, too_many_policies}) ->
    "the enforced isolation policies of both clusters together exceed the limit; remove records";
obstacle({policies_refused, not_isolated}) ->
    "a policy is enforced here for an id whose sandbox there can't be isolated; remove the policy, "
    "or stop that sandbox, which deletes its state";
obstacle(forbidden) ->
    "this node lacks the right to manage, or its cluster now has several voters";
obstacle(_) ->
    undefined.

%% A failed attempt may have stopped sandboxes, so the next ones come later and later.
paused({merge, {waits, _}}, #state{pause = Pause} = State) ->
    State#state{pause = min(max(2 * Pause, ?WAIT_MIN_MS), ?WAIT_MAX_MS)};
paused({merge, joined}, State) ->
    State#state{pause = 0};
paused({merge, {resumed, not_empty}}, State) ->
    State#state{pause = 0};
paused(_, #state{pause = Pause} = State) ->
    State#state{pause = min(max(2 * Pause, ?PAUSE_MIN_MS), ?PAUSE_MAX_MS)}.

%% Internals: clusters that stay separate

%% Tells the member of them, for its health finding, and repeats that as long as it lasts.
report_unmerged(#state{look = undefined} = State) ->
    State;
report_unmerged(#state{settings = #{own := Own}, look = Mine, seen = Seen, warned = Warned} =
                    State) ->
    Now = quorate_deadline:now_ms(),
    Others = [{Cluster, Decision, Member}
              || {Decision, Member, #{cluster := Cluster} = Theirs} <- discovered(State),
                 Decision =:= apart orelse Decision =/= same andalso are_running(Mine, Theirs)],
    Seen1 = maps:from_list([{Cluster, maps:get(Cluster, Seen, Now)} || {Cluster, _, _} <- Others]),
    Unmerged = maps:from_list([{Cluster, {Decision, Member}}
                               || {Cluster, Decision, Member} <- Others,
                                  Decision =:= apart
                                      orelse Now - maps:get(Cluster, Seen1) >= ?UNMERGED_MS]),
    Due = [Cluster || Cluster <- maps:keys(Unmerged),
                      Now - maps:get(Cluster, Warned, Now - ?WARN_MS) >= ?WARN_MS],
    _ = [warn(Cluster, maps:get(Cluster, Unmerged)) || Cluster <- Due],
    Lasting = maps:with(maps:keys(Unmerged), Warned),
    _ = case Due =:= [] andalso Lasting =:= Warned of
            true -> ok;
            false -> quorate_call:at(Own, cluster_merger, apart,
                                     [[{Cluster, 1} || Cluster <- maps:keys(Unmerged)]],
                                     ?WARN_CALL_MS)
        end,
    State#state{seen = Seen1, warned = maps:merge(Lasting, maps:from_keys(Due, Now))}.

are_running(#{quorum := Ours}, #{quorum := Theirs, cluster := Cluster}) ->
    Ours andalso Theirs andalso Cluster =/= none.

warn(Cluster, {apart, Member}) ->
    quorate_log_queue:log(warning,
        "quorate: ~ts belongs to another Quorate cluster (~ts). Both clusters have "
        "several voters, or one was restored from a backup, so they don't merge "
        "automatically, and each may run a sandbox of the same id; see "
        "docs/operations/merging.md", [Member, Cluster]);
warn(Cluster, {_, Member}) ->
    quorate_log_queue:log(warning,
        "quorate: ~ts belongs to another Quorate cluster (~ts), and the merge has not "
        "completed. Each cluster may run a sandbox of the same id; the log of the "
        "source cluster's node has the cause", [Member, Cluster]).
