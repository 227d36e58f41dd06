%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Renews job marks (quorate_server_job_mark) after a change whose outcome is unknown. A member
%% that was paused carries out such a change when it resumes, and so undoes the later ones. By then
%% the server may sleep, or run elsewhere, so this is a process of the node.
%%
%% It compares these marks with the stored outboxes, and has a server renew a wrong mark. A mark is
%% certain if it is right after all members have been answering for longer than they try a call.
-module(quorate_server_mark_repair).
-behaviour(gen_server).

-export([start_link/0, add/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% `waiting': the mark is right, and only a member that is silent now could change that.
-type doubt() :: {{due, Until :: integer()} | waiting, Expires :: integer()}.

-record(state, {doubts = #{} :: #{quorate:id() => doubt()},
                members = [] :: [node()], % that may have got one of the changes
                silent = [] :: [node()]}).

-define(PAUSE_MS, 1000).
-define(PROBE_MS, 1000).
-define(CALL_MS, quorate_client:timeout(#{})).
%% A member that is silent for this long is taken for dead.
-define(EXPIRY_MS, 86400000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Local mode keeps its calls in order, and lacks this process.
-spec add(quorate:id(), Members :: [node()]) -> ok.
add(Id, Members) -> gen_server:cast(?MODULE, {add, Id, Members}).

-spec init([]) -> {ok, #state{}}.
init([]) -> {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) -> {reply, {error, unknown}, State}.

-spec handle_cast({add, quorate:id(), [node()]}, #state{}) -> {noreply, #state{}}.
handle_cast({add, Id, Members}, #state{doubts = Doubts, members = Known} = State) ->
    case map_size(Doubts) of
        0 -> check_after(?PAUSE_MS);
        _ -> ok
    end,
    {noreply, State#state{doubts = Doubts#{Id => {due(), quorate_deadline:in(?EXPIRY_MS)}},
                          members = lists:usort(Members ++ Known)}}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(check, Before) ->
    Began = quorate_deadline:now_ms(),
    {HasQuorum, #state{doubts = Doubts, silent = Silent} = State} = probe(Before),
    Probed = quorate_deadline:now_ms(),
    Check = fun(Id, Doubt) -> check(Id, Doubt, Began, Silent) end,
    Left = case HasQuorum of
               true -> maps:filtermap(Check, Doubts);
               false -> Doubts
           end,
    case map_size(Left) of
        0 ->
            {noreply, #state{}, hibernate};
        _ ->
            %% Each comparison reads a state, so they get at most half of the time.
            ok = check_after(max(?PAUSE_MS, quorate_deadline:now_ms() - Probed)),
            {noreply, State#state{doubts = Left}}
    end;
handle_info(_, State) ->
    {noreply, State}.

%% Internals

check_after(Ms) ->
    _ = erlang:send_after(Ms, self(), check),
    ok.

due() -> {due, quorate_deadline:in(?CALL_MS + ?PAUSE_MS)}.

%% Also returns whether the cluster works, since each comparison would otherwise time out.
probe(#state{doubts = Doubts, members = Members, silent = Before} = State) ->
    Status = fun(Member) ->
                     quorate_call:at(Member, quorate, status, [#{consistency => local}], ?PROBE_MS)
             end,
    Answers = [{Member, Status(Member)}
               || Member <- lists:usort(Members ++ quorate_node_table:members())],
    Silent = [Member || {Member, {error, _}} <- Answers, lists:member(Member, Members)],
    Renewed = case Before -- Silent of
                  [] -> Doubts;
                  _Resumed -> maps:map(fun(_, {_, Expires}) -> {due(), Expires} end, Doubts)
              end,
    {[Member || {Member, #{quorum := true}} <- Answers] =/= [],
     State#state{doubts = Renewed, silent = Silent}}.

check(_, {_, Expires}, Now, _) when Now >= Expires ->
    false;
check(_, {waiting, _}, _, _) ->
    true;
check(Id, {{due, Until}, Expires}, Now, Silent) ->
    case repair(Id) of
        {error, Reason} when Reason =:= not_found; Reason =:= unsupported -> false;
        right when Now >= Until, Silent =:= [] -> false;
        right when Now >= Until -> {true, {waiting, Expires}};
        _ -> true
    end.

%% Only the server can set the mark in order with its writes.
repair(Id) ->
    case is_right(Id) of
        {ok, true} -> right;
        {ok, false} -> quorate_server_work:ask(Id, {jobs, retry, []});
        {error, Reason} -> {error, Reason}
    end.

is_right(Id) ->
    case {quorate_chain_store:read(Id, 0, ?CALL_MS), quorate_history_client:timers(Id, #{})} of
        {{ok, _, Options}, {ok, Timers}} ->
            {ok, quorate_server_job_mark:of_options(Options) =:= wanted(Timers)};
        {{error, Reason}, _} ->
            {error, Reason};
        {_, {error, Reason}} ->
            {error, Reason}
    end.

wanted([#{key := '$outbox', message := #{} = Counts} | _]) ->
    quorate_server_job_mark:wanted(Counts);
wanted([_ | Timers]) ->
    wanted(Timers);
wanted([]) ->
    none.
