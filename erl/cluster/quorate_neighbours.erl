%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes one cluster of nodes that see each other. Each node tells the others of its
%% cluster, and the node of a cluster that goes over into another one starts that
%% (quorate_merge). Clusters that are to be one and can't become one by themselves are named
%% in a warning, again and again.
-module(quorate_neighbours).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([go/1, seek/2]).

-export_type([settings/0]).

%% `name': only clusters of the same name meet.
-type settings() :: #{own := node() | undefined, name := binary(), is_listed := boolean()}.
-type info() :: #{member := node(), name := binary(), look := quorate_merge:look()}.

%% How often the others are told: often for a while after a change, since they may not have
%% started yet.
-define(TELL_MS, 500).
%% A person may decide at any time that one of two clusters that stay apart goes over.
-define(TELL_APART_MS, 2000).
-define(TELL_IDLE_MS, 60000).
-define(ACTIVE_MS, 30000).
%% Time to hear of others, after the first cluster to go over into was found.
-define(CHOOSE_MS, 200).
-define(WARN_MS, 60000).
-define(WARN_CALL_MS, 1000).
-define(PAUSE_MIN_MS, 1000).
-define(PAUSE_MAX_MS, 60000).
%% The same while nothing runs until the other cluster answers.
-define(WAIT_MIN_MS, 100).
-define(WAIT_MAX_MS, 5000).

-record(state,
        {settings :: settings(),
         others = #{} :: #{node() => info()},       % by node, as they have told last
         look :: quorate_merge:look() | undefined,  % of the own cluster
         timer :: reference() | undefined,
         active_until = 0 :: integer(),
         merge :: {pid(), reference(), Hosts :: [node()]} | undefined,
         is_choosing = false :: boolean(),
         has_looked = false :: boolean(),
         pause = 0 :: non_neg_integer(),            % before the next try
         told = quorate_formation_log:new() :: quorate_formation_log:told(),
         warned = #{} :: #{binary() => integer()}}). % clusters, and when

-spec start_link(settings()) -> gen_server:start_ret().
start_link(Settings) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Settings, []).

-spec init(settings()) -> {ok, #state{}}.
init(Settings) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, tell_soon(#state{settings = Settings})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({cluster, Node, #{member := Member, name := Name, look := Look} = Info}, State)
  when is_atom(Node), is_atom(Member), is_binary(Name) ->
    case quorate_merge:is_look(Look) of
        true -> {noreply, told(Node, Info, State)};
        false -> {noreply, State}
    end;
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, _}, State) ->
    {noreply, tell_soon(State)};
handle_info({nodedown, Node}, #state{others = Others} = State) ->
    {noreply, State#state{others = maps:remove(Node, Others)}};
handle_info({timeout, Timer, tell}, #state{timer = Timer} = State) ->
    {noreply, tell(State#state{timer = undefined})};
handle_info(choose, State) ->
    %% The own member may have begun anew since the last look.
    {noreply, choose(look(State#state{is_choosing = false}))};
handle_info({'DOWN', Ref, process, Pid, Result}, #state{merge = {Pid, Ref, Hosts}} = State) ->
    ok = report(Result, Hosts),
    %% The own member may have to wait until the others take it in.
    ok = quorate_agent:know(Hosts),
    {noreply, tell_soon(paused(Result, State#state{merge = undefined}))};
handle_info(_, State) ->
    {noreply, State}.

%% Internals: telling

tell_soon(State) ->
    Until = erlang:monotonic_time(millisecond) + ?ACTIVE_MS,
    arm(0, State#state{active_until = Until}).

arm(Delay, #state{timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State#state{timer = erlang:start_timer(Delay, self(), tell)}.

tell(#state{settings = #{own := undefined}} = State) ->
    State; % the members run by themselves, and are what they were set up to be
tell(#state{settings = #{own := Own, name := Name}} = State) ->
    State1 = case look(State) of
                 #state{look = undefined} = Blind ->
                     Blind;
                 #state{look = Look} = Seeing ->
                     Info = #{member => Own, name => Name, look => Look},
                     _ = [erlang:send({?MODULE, Node}, {'$gen_cast', {cluster, node(), Info}},
                                      [noconnect, nosuspend]) || Node <- nodes()],
                     _ = State#state.has_looked orelse tell_if_alone(Look),
                     consider(tell_awaited(Seeing#state{has_looked = true}))
             end,
    arm(delay(State1), State1).

look(#state{settings = #{own := Own, is_listed := IsListed}} = State) ->
    case quorate_merge:look(Own) of
        {ok, Look} -> State#state{look = Look#{is_listed => IsListed}};
        {error, _} -> State#state{look = undefined}
    end.

tell_if_alone(#{leads := true, has_grown := false, is_listed := false, awaits := 0}) ->
    logger:notice("quorate: until this node is connected to the others, they may run sandboxes "
                  "of the same ids; the setting cluster_size prevents that");
tell_if_alone(_) ->
    ok.

tell_awaited(#state{look = Look, told = Told} = State) ->
    Neighbours = [{Member, Theirs} || {_, Member, Theirs} <- met(State)],
    {Lines, Told1} =
        quorate_formation_log:next(Look, Neighbours, erlang:monotonic_time(millisecond), Told),
    _ = [logger:log(Level, "~ts", [Text]) || {Level, Text} <- Lines],
    State#state{told = Told1}.

delay(#state{look = undefined}) ->
    ?TELL_MS; % the member may come back as one of another cluster
delay(#state{active_until = Until, look = Look} = State) ->
    Decisions = lists:usort([Decision || {Decision, _, _} <- met(State)]) -- [same],
    IsActive = erlang:monotonic_time(millisecond) < Until orelse has_to_seek(State)
        orelse quorate_formation_log:is_waiting(Look),
    case {IsActive, Decisions} of
        {false, []} -> ?TELL_IDLE_MS;
        {false, [apart]} -> ?TELL_APART_MS;
        _ -> ?TELL_MS
    end.

%% A cluster that is new here may not know ours either.
told(Node, Info, #state{others = Others} = State) ->
    State1 = State#state{others = Others#{Node => Info}},
    case maps:get(Node, Others, undefined) of
        undefined -> tell_soon(State1);
        _ -> consider(State1)
    end.

%% Internals: meeting

%% Those that are to be one cluster with ours.
met(#state{look = undefined}) ->
    [];
met(#state{settings = #{name := Name}, look = Mine, others = Others}) ->
    [{quorate_merge:decide(Mine, Look), Member, Look}
     || #{name := Theirs, member := Member, look := Look} <- maps:values(Others),
        Theirs =:= Name].

consider(#state{merge = undefined, is_choosing = false, pause = Pause} = State) ->
    Met = met(State),
    case lists:keymember(goes, 1, Met) orelse has_to_seek(State) of
        true ->
            _ = erlang:send_after(?CHOOSE_MS + Pause, self(), choose),
            State#state{is_choosing = true};
        false ->
            ok = stay(State),
            warn([{Member, Look} || {apart, Member, Look} <- Met], State)
    end;
consider(State) ->
    State.

%% The node of the member that leads carries out the steps, and this one doesn't.
stay(#state{settings = #{own := Own}, look = #{phase := stops, leads := true} = Look}) ->
    quorate_merge:stay(Own, Look);
stay(_) ->
    ok.

%% The own cluster waits for the answer of one that is known by its members only: since then
%% this node was started again, and it may never be connected to a node of the other cluster.
has_to_seek(#state{look = #{phase := waits, leads := true, host_members := Members}}) ->
    Members =/= [];
has_to_seek(_) ->
    false.

%% All choose the same one: a cluster that has several voters, or else the first by number.
choose(#state{settings = #{own := Own}, look = Mine} = State) ->
    Hosts = [{not maps:get(has_grown, Look), maps:get(awaits, Look) > 0,
              maps:get(cluster, Look), Member, Look}
             || {goes, Member, Look} <- met(State)],
    case lists:sort(Hosts) of
        [] ->
            seek(State);
        [{_, _, _, Host, Theirs} | _] ->
            ok = quorate_merge:reach(#{member => Host, look => Theirs}),
            logger:notice("quorate: the cluster of this node goes over into that of ~ts", [Host]),
            Plan = #{own => Own, host => Host, mine => Mine, theirs => Theirs},
            {Pid, Ref} = spawn_monitor(?MODULE, go, [Plan]),
            State#state{merge = {Pid, Ref, [Host]}}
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

%% Its reason to end is the result.
-spec go(quorate_merge:plan()) -> no_return().
go(Plan) ->
    exit({merge, quorate_merge:go(Plan)}).

-spec seek(node(), quorate_merge:look()) -> no_return().
seek(Own, Look) ->
    exit({merge, quorate_merge:seek(Own, Look)}).

report({merge, {remains, Reason}}, [Host]) when Reason =:= no_member; Reason =:= same_name;
                                                Reason =:= no_space; Reason =:= limit;
                                                Reason =:= forbidden ->
    logger:warning("quorate: the cluster of this node can't go over into that of ~ts, and tries it "
                   "again: ~ts. Until then each may run a sandbox of the same id",
                   [Host, obstacle(Reason)]);
report(Result, _) ->
    report(Result).

obstacle(no_member) ->
    "that member, or the own one, can't be reached; open its port (listen), and give all nodes "
    "the same cookie before the application starts";
obstacle(same_name) ->
    "the own member has that name too; give each node's member another name";
obstacle(no_space) ->
    "there is no room on the disks for the states";
obstacle(limit) ->
    "it has more sandboxes than can go over at once (docs/operations.md, \"Limits\")";
obstacle(forbidden) ->
    "this node lacks the right to manage, or its cluster has got several voters".

report({merge, gone}) ->
    logger:notice("quorate: this node belongs to the other cluster now");
report({merge, {remains, Reason}}) ->
    logger:notice("quorate: the cluster of this node works on, and tries it again: ~0tp",
                  [Reason]);
report({merge, {waits, Reason}}) ->
    logger:warning("quorate: the cluster of this node waits for the answer of the one that it "
                   "goes over into: ~0tp", [Reason]);
report(Reason) ->
    logger:error("quorate: going over into another cluster has failed: ~0tp", [Reason]).

%% A try that failed has ended sandboxes, maybe, so the next ones come later and later.
paused({merge, {remains, _}}, #state{pause = Pause} = State) ->
    State#state{pause = min(max(2 * Pause, ?PAUSE_MIN_MS), ?PAUSE_MAX_MS)};
paused({merge, {waits, _}}, #state{pause = Pause} = State) ->
    State#state{pause = min(max(2 * Pause, ?WAIT_MIN_MS), ?WAIT_MAX_MS)};
paused(_, State) ->
    State#state{pause = 0}.

%% Internals: clusters that stay apart

warn(_, #state{look = undefined} = State) ->
    State;
warn(Apart, #state{warned = Warned, settings = #{own := Own}} = State) ->
    Now = erlang:monotonic_time(millisecond),
    Members = maps:from_list([{Cluster, Member} || {Member, #{cluster := Cluster}} <- Apart]),
    Due = [Cluster || Cluster <- maps:keys(Members),
                      Now - maps:get(Cluster, Warned, Now - ?WARN_MS) >= ?WARN_MS],
    _ = [logger:warning("quorate: ~ts belongs to another Quorate cluster (~ts), and both have "
                        "several voters, so they don't become one by themselves. Each may run a "
                        "sandbox of the same id (docs/operations.md, \"Two clusters by mistake\")",
                        [maps:get(Cluster, Members), Cluster]) || Cluster <- Due],
    Lasting = maps:with(maps:keys(Members), Warned),
    _ = [quorate_call:at(Own, cluster_merger, apart,
                         [[{Cluster, 1} || Cluster <- maps:keys(Members)]], ?WARN_CALL_MS)
         || Due =/= [] orelse Lasting =/= Warned],
    State#state{warned = maps:merge(Lasting, maps:from_keys(Due, Now))}.
