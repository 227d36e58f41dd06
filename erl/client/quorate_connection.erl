%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls members, without a monitor for each call, and with one message for many of them.
%%
%% A monitor on a process of another node takes two messages, and much of the time of a short
%% call. So one process for each member monitors it, and callers monitor that process, which is on
%% their own node. It exits when the member becomes unreachable.
%%
%% ```
%%   caller ---- monitor ----> connection ---- monitor ----> member
%%     |                                                       |
%%     +------------------- request, answer -------------------+
%% '''
%%
%% A message to another node costs more than one within a node. So while many calls are under
%% way, callers give their requests to the connection, which sends all that have come together.
%% A single caller doesn't take that detour.
%%
%% The answers that are ready together come back in one message, too. The connection passes them
%% on before it learns that the member is lost. Large answers go directly to their callers.
-module(quorate_connection).
-behaviour(gen_server).

-export([start_link/0, open/1, call/4, call_directly/4, in_name_of/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([hold/2]).

-export_type([pending/0]).

%% Each call to a member runs these.
-compile({inline, [way/2, from/2, caller/0, send/5, encode/1]}).

%% Counts the calls under way.
-type pending() :: atomics:atomics_ref().
%% The cluster that a call is for; 0: any.
-type cluster() :: non_neg_integer().
-type from() :: {pid(), Tag :: nonempty_improper_list(term(), term())}.

%% The tag of calls that are answered by way of an alias.
-dialyzer({no_improper_lists, [from/2, deliver/1]}).

%% Up to this many concurrent calls are not batched.
-define(ALONE_MAX, 4).
%% Larger requests go alone, since they would be copied more often.
-define(SMALL_BYTES, 8192).
%% Calls in a message. The member takes 256.
-define(BATCH_MAX, 64).
%% Runnable processes may be about to call: from an answer to a server's next write it takes this
%% many turns of the scheduler. On an idle node they take no time; on a busy node one must do.
-define(YIELDS, 4).
-define(YIELDS_US, 500).
%% After this many messages with one call the count is corrected: a caller that was killed has not
%% counted its end.
-define(LONE_MAX, 100).

-record(hold, {member :: node(), monitor :: reference(), pending :: pending(),
               lone = 0 :: non_neg_integer()}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Starts the process for a member that has just answered.
-spec open(node()) -> ok.
open(Member) ->
    gen_server:cast(?MODULE, {open, Member}).

%% @doc Calls a member. `closed': there is no connection, or it is full; nothing was sent. `lost':
%% it broke, and the request may have been carried out.
-spec call(node(), cluster(), term(), timeout()) -> {answer, term()} | closed | lost | late.
call(Member, Cluster, Request, Timeout) ->
    case quorate_node_table:connection(Member) of
        undefined -> closed;
        {Connection, Pending} ->
            Way = way(atomics:add_get(Pending, 1, 1), Request),
            Outcome = call({Connection, Member}, Cluster, Request, Timeout, Way),
            ok = atomics:sub(Pending, 1, 1),
            Outcome
    end.

%% @doc As {@link call/4}, with a monitor on the member itself: for the first call, and to wait for
%% a full connection.
-spec call_directly(node(), cluster(), term(), timeout()) ->
          {answer, term()} | closed | lost | late.
call_directly(Member, Cluster, Request, Timeout) ->
    Way = {for, caller()},
    Call = fun() -> call({{quorate, Member}, Member}, Cluster, Request, Timeout, Way) end,
    try quorate_remote:run(Call, Timeout)
    catch error:{erpc, timeout} -> late
    end.

%% @doc Runs a function whose calls name another process as their caller. A member ends a long wait
%% when that process exits. The answers go to an alias, and so to the calling process.
-spec in_name_of(pid(), fun(() -> Result)) -> Result.
in_name_of(Pid, Fun) ->
    undefined = put(?MODULE, Pid),
    try Fun() after erase(?MODULE) end.

-spec init([]) -> {ok, undefined}.
init([]) ->
    %% A crash has ended those of the previous process.
    ok = quorate_node_table:delete_connections(),
    {ok, undefined}.

-spec handle_call(term(), gen_server:from(), undefined) -> {reply, term(), undefined}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), undefined) -> {noreply, undefined}.
handle_cast({open, Member}, State) ->
    _ = quorate_node_table:connection(Member) =:= undefined andalso connect(Member),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), undefined) -> {noreply, undefined}.
handle_info(_, State) ->
    {noreply, State}.

%% @private
-spec hold(node(), pending()) -> ok.
hold(Member, Pending) ->
    Monitor = erlang:monitor(process, {quorate, Member}), % allowed: its callers have timeouts
    hold_on(#hold{member = Member, monitor = Monitor, pending = Pending}).

%% Internals: the caller

way(Pending, Request) when Pending > ?ALONE_MAX ->
    case erlang:external_size(Request) =< ?SMALL_BYTES of
        true -> together;
        false -> alone
    end;
way(_, _) ->
    alone.

call({Connection, Member}, Cluster, Request, Timeout, Way) ->
    Ref = erlang:monitor(process, Connection, [{alias, reply_demonitor}]),
    case send(Way, Connection, Member, from(Ref, Cluster), Request) of
        ok ->
            receive
                {[[alias | Ref] | _], Answer} ->
                    {answer, Answer};
                {unsent, Ref} ->
                    closed;
                {'DOWN', Ref, process, {quorate, _}, noproc} ->
                    closed;
                {'DOWN', Ref, process, _, _} when is_tuple(Connection) ->
                    lost;
                {'DOWN', Ref, process, _, _} ->
                    ok = quorate_node_table:delete_connection(Member, Connection),
                    lost
            after Timeout ->
                late(Ref)
            end;
        Unsent when Unsent =:= noconnect; Unsent =:= nosuspend ->
            true = erlang:demonitor(Ref, [flush]),
            closed
    end.

%% The tag names the cluster that the call is for.
from(Ref, Cluster) -> {caller(), [[alias | Ref] | {cluster, Cluster}]}.

caller() ->
    case get(?MODULE) of
        undefined -> self();
        Pid -> Pid
    end.

%% Alone it is what gen_server:call/3 sends.
send(alone, _, Member, From, Request) ->
    erlang:send({quorate, Member}, {'$gen_call', From, Request}, [noconnect, nosuspend]);
send({for, Caller}, _, Member, {_, Tag}, Request) ->
    Call = {'$gen_call', {Caller, Tag}, Request},
    erlang:send({quorate, Member}, Call, [noconnect]); % allowed: not in the caller
send(together, Connection, _, From, Request) ->
    Connection ! {call, {From, encode(Request)}},
    ok.

%% Members compare names by their bytes, so these must be those that the runtime sends.
encode(Request) -> term_to_binary(Request, [{minor_version, 2}]).

late(Ref) ->
    true = erlang:demonitor(Ref, [flush]),
    receive
        {[[alias | Ref] | _], Answer} -> {answer, Answer};
        {unsent, Ref} -> closed
    after 0 ->
        late
    end.

%% Internals: the connection

connect(Member) ->
    Pending = atomics:new(1, [{signed, true}]),
    Pid = spawn_link(?MODULE, hold, [Member, Pending]),
    quorate_node_table:put_connection(Member, Pid, Pending).

send_together(Member, Calls) ->
    Batch = {quorate, 1, calls, Calls},
    erlang:send({quorate, Member}, Batch, [noconnect]). % allowed: its callers have timeouts

hold_on(#hold{member = Member, monitor = Monitor} = State) ->
    receive
        {call, Call} ->
            ok = let_others_run(?YIELDS, erlang:monotonic_time(microsecond) + ?YIELDS_US),
            hold_on(pass_on(gather([Call], 1), State));
        {quorate, 1, answers, Answers} ->
            ok = deliver(Answers),
            hold_on(State);
        {'DOWN', Monitor, process, _, _} ->
            quorate_node_table:delete_connection(Member, self());
        _ ->
            hold_on(State)
    end.

let_others_run(Yields, Until) ->
    true = erlang:yield(),
    case Yields > 1 andalso erlang:monotonic_time(microsecond) < Until of
        true -> let_others_run(Yields - 1, Until);
        false -> ok
    end.

deliver([{Ref, Answer} | Rest]) when is_reference(Ref) ->
    Ref ! {[[alias | Ref]], Answer},
    deliver(Rest);
deliver(_) ->
    ok.

-spec gather([{from(), binary()}], pos_integer()) -> [{from(), binary()}].
gather(Calls, ?BATCH_MAX) ->
    Calls;
gather(Calls, Count) ->
    receive
        {call, Call} -> gather([Call | Calls], Count + 1)
    after 0 ->
        Calls
    end.

pass_on(Calls, #hold{member = Member} = State) ->
    case send_together(Member, [{answers_to, self()} | lists:reverse(Calls)]) of
        ok -> ok;
        noconnect ->
            lists:foreach(fun({{_, [[alias | Ref] | _]}, _}) -> Ref ! {unsent, Ref} end, Calls)
    end,
    count_lone(Calls, State).

count_lone([_], #hold{lone = ?LONE_MAX, pending = Pending} = State) ->
    ok = correct(Pending),
    State#hold{lone = 0};
count_lone([_], #hold{lone = Lone} = State) ->
    State#hold{lone = Lone + 1};
count_lone(_, State) ->
    State#hold{lone = 0}.

%% Each caller monitors this process. Some begin or end a call just now.
correct(Pending) ->
    {monitored_by, Callers} = process_info(self(), monitored_by),
    case atomics:get(Pending, 1) - length(Callers) of
        Wrong when abs(Wrong) > ?ALONE_MAX -> atomics:sub(Pending, 1, Wrong);
        _ -> ok
    end.
