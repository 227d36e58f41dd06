%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The owner's side of the route cache ({@link quorate_routes}): a process for each calling
%% node grants routes, extends the session, and revokes routes. It serves one lease of this node.
%%
%% Other releases call {@link start/1} and exchange these messages, so they must not change:
%%
%% ```
%%   holder                                             this process
%%                                 <--  share_monitors (a holder of 0.13 waits for it)
%%     {renew, SentAt}             -->
%%                                 <--  {renewed, SentAt, Ms}
%%     {grant, Id, Pid, SentAt}    -->
%%                                 <--  {renewed, SentAt, Ms}, {granted, Id, Pid, IsGranted}
%%     {release, Id, Pid}          -->
%%                                 <--  {revoke, Pid, Ref}
%%     {revoked, Ref}              -->
%% '''
-module(quorate_route_grants).
-behaviour(gen_server).

-export([revoke/1, start/1, start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("quorate_routes.hrl").

-record(state, {holder :: pid(),
                lease :: quorate:epoch() | undefined,
                until = ?NEVER :: integer(), % the end of the session
                revoking = #{} :: #{reference() => gen_server:from()}}).

%% @doc Revokes the routes to a sandbox of this node, whose child has been removed from the node
%% table. Returns when the calling nodes have confirmed that their requests are sent, or their
%% sessions have expired: after one round trip usually, and after one second at most.
-spec revoke(quorate:id()) -> ok.
revoke(Id) ->
    Until = quorate_deadline:now_ms() + ?SESSION_MS + ?IN_FLIGHT_MS,
    Requests = [gen_server:send_request(Server, {revoke, Id, Pid}) || [Server, Pid] <- grants(Id)],
    lists:foreach(fun(Request) ->
                          _ = gen_server:receive_response(Request, quorate_deadline:left(Until))
                  end, Requests).

%% @doc Starts the process for a holder of another node.
-spec start(pid()) -> {ok, pid()} | error.
start(Holder) when is_pid(Holder) ->
    quorate_route_sup:start_child(?MODULE, Holder).

-spec start_link(pid()) -> gen_server:start_ret().
start_link(Holder) ->
    gen_server:start_link(?MODULE, Holder, []).

-spec init(pid()) -> {ok, #state{}}.
init(Holder) ->
    %% Its answers keep the sessions of a busy node from expiring.
    _ = process_flag(priority, high),
    _ = quorate_remote:monitor(Holder, 'DOWN'),
    State = #state{holder = Holder},
    ok = tell(share_monitors, State),
    {ok, State}.

-spec handle_call({revoke, quorate:id(), pid()}, gen_server:from(), #state{}) ->
          {noreply, #state{}}.
handle_call({revoke, Id, Pid}, From, #state{until = Until, revoking = Revoking} = State) ->
    true = ets:delete(?GRANTS, {Id, self(), Pid}),
    Ref = make_ref(),
    _ = erlang:send_after(quorate_deadline:left(Until + ?IN_FLIGHT_MS), self(), {revoked, Ref}),
    ok = tell({revoke, Pid, Ref}, State),
    {noreply, State#state{revoking = Revoking#{Ref => From}}}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_info({renew, SentAt}, State) ->
    renew(SentAt, State);
handle_info({grant, Id, Pid, SentAt}, State) ->
    case renew(SentAt, State) of
        {noreply, State1} ->
            ok = tell({granted, Id, Pid, grant(Id, Pid)}, State1),
            {noreply, State1};
        Stop ->
            Stop
    end;
handle_info({release, Id, Pid}, State) ->
    true = ets:delete(?GRANTS, {Id, self(), Pid}),
    {noreply, State};
handle_info({revoked, Ref}, #state{revoking = Revoking} = State) when is_map_key(Ref, Revoking) ->
    ok = gen_server:reply(map_get(Ref, Revoking), ok),
    {noreply, State#state{revoking = maps:remove(Ref, Revoking)}};
handle_info({'DOWN', _, process, _, _}, State) ->
    stop(State);
handle_info(_, State) ->
    {noreply, State}.

%% Internals

grants(Id) ->
    try
        ets:match(?GRANTS, {{Id, '$1', '$2'}})
    catch
        error:badarg -> [] % the application is stopping
    end.

%% The row comes first: a revocation that has not found it has already hidden the child. A child
%% that is exiting is still in the table, and may answer the holder's monitor only after the grant.
grant(Id, Pid) ->
    IsNew = ets:insert_new(?GRANTS, {{Id, self(), Pid}}),
    IsGranted = case quorate_node_table:child(Id) of
                    {ok, Pid, _} -> is_process_alive(Pid);
                    _ -> false
                end,
    _ = IsNew andalso not IsGranted andalso ets:delete(?GRANTS, {Id, self(), Pid}),
    IsGranted.

%% An available sandbox outlives the lease, and may have another owner by the next lease.
renew(SentAt, #state{holder = Holder, lease = Before, until = Until} = State) ->
    ok = quorate_caller_time:note(node(Holder), SentAt),
    case quorate_lease_end:left() of
        {Left, Lease} when Before =:= undefined; Before =:= Lease ->
            Ms = min(Left, ?SESSION_MS),
            ok = tell({renewed, SentAt, Ms}, State),
            {noreply, State#state{lease = Lease, until = max(Until, quorate_deadline:in(Ms))}};
        {_, _} ->
            stop(State);
        none ->
            ok = tell({renewed, SentAt, 0}, State),
            {noreply, State}
    end.

stop(State) ->
    true = ets:match_delete(?GRANTS, {{'_', self(), '_'}}),
    {stop, normal, State}.

tell(Message, #state{holder = Holder}) ->
    _ = quorate_remote:send(Holder, Message, noconnect),
    ok.
