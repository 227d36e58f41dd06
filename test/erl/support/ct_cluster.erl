%% SPDX-License-Identifier: Apache-2.0
%% What most suites share: members and a client that last as long as the suite, and
%% workers that last as long as a case. All of it is in the configuration of the
%% cases: `context', `members', `client', `workers'.
-module(ct_cluster).

-export([start/2, start/3, with/3, stop/1]).
-export([workers/4, shared_workers/4, names/2, settled/1, clear/1]).
-export([long_leases/0, add_member/3, remove_member/3]).
-export([transfer_leadership/3, drain_to_one/3]).

-type config() :: [{atom(), term()}].
-type change() :: {ok, Voters :: [node()]} | {error, term()}.

-define(CHANGE_MS, 30000).

%% @doc Three members, and an Erlang node beside them; when they have a leader.
-spec start(quorate_ct:context(), config()) -> config().
start(Context, Config) ->
    start(Context, [], Config).

%% @doc The same, with further arguments for each member.
-spec start(quorate_ct:context(), [string()], config()) -> config().
start(Context, Args, Config) ->
    with(Context, quorate_ct:members(Context, ["q1", "q2", "q3"], Args), Config).

%% @doc The same with members that were started already.
-spec with(quorate_ct:context(), [quorate_ct:member()], config()) -> config().
with(Context, Members, Config) ->
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:settled(Client, Members),
    [{context, Context}, {members, Members}, {client, Client} | Config].

-spec stop(config()) -> ok.
stop(Config) ->
    quorate_ct:stop(the(context, Config), the(priv_dir, Config)).

%% @doc Workers for a case, attached, so that what one case kills is not missed by the
%% next: two or three, each of which asks another member first, with these modules.
-spec workers([string()], map(), [module()], config()) -> config().
workers(Names, Capacity, Modules, Config) ->
    Context = the(context, Config),
    Client = the(client, Config),
    Members = [A, B, C] = the(members, Config),
    _ = quorate_ct:await_leader(Client, Members),
    Orders = lists:sublist([[A, B, C], [B, C, A], [C, A, B]], length(Names)),
    Workers = [quorate_ct:worker(Context, Name, Order, Capacity)
               || {Name, Order} <- lists:zip(Names, Orders)],
    _ = [quorate_ct:await_worker(Client, A, W) || W <- Workers],
    _ = quorate_ct:settled(Client, Members),
    [ok = quorate_ct:load(W, Modules) || W <- Workers, Modules =/= []],
    [{workers, Workers} | Config].

%% @doc The same, but the workers of the case before are used again if that case has passed, and has
%% left all nodes and leases as they were. For suites whose cases change nothing else on a worker.
-spec shared_workers([string()], map(), [module()], config()) -> config().
shared_workers(Names, Capacity, Modules, Config) ->
    Key = {?MODULE, maps:get(keeper, the(context, Config))},
    Workers = case persistent_term:get(Key, none) of
                  none -> the(workers, workers(Names, Capacity, Modules, Config));
                  Kept -> true = persistent_term:erase(Key), Kept
              end,
    [{workers, Workers}, {shared, {Key, Workers, setup(Config)}} | Config].

setup(Config) ->
    {Context, Client} = {the(context, Config), the(client, Config)},
    Rows = [quorate_ct:ask(Client, M, {quorate, workers}, []) || M <- the(members, Config)],
    {quorate_ct:others(Context, Client),
     [is_list(Seen) andalso [maps:with([name, lease, member, up, standing, labels], W) || W <- Seen]
      || Seen <- Rows]}.

%% @doc {@link quorate_ct:settled/2} for all members of the suite. Returns the leader.
-spec settled(config()) -> quorate_ct:member().
settled(Config) ->
    quorate_ct:settled(the(client, Config), the(members, Config)).

%% @doc Names of workers that no other case has.
-spec names(atom(), pos_integer()) -> [string()].
names(Case, Count) ->
    [lists:concat([Case, "_w", N]) || N <- lists:seq(1, Count)].

%% @doc The other end of a case, which may have started nodes of its own and failed.
-spec clear(config()) -> ok.
clear(Config) ->
    {Context, Client} = {the(context, Config), the(client, Config)},
    [Member | _] = Members = the(members, Config),
    case can_share(Config) of
        true ->
            {Key, Workers, _} = the(shared, Config),
            ok = quorate_ct:stop_sandboxes(Client, Member),
            _ = settled(Config),
            persistent_term:put(Key, Workers);
        false ->
            %% A failed case may have left a linked process in a call to a node that is killed now.
            _ = process_flag(trap_exit, true),
            quorate_ct:clear(Context, Client, Members, quorate_ct:others(Context, Client))
    end.

can_share(Config) ->
    case maps:from_list(Config) of
        #{tc_status := ok, shared := {_, Workers, Before}} ->
            setup(Config) =:= Before andalso lists:all(fun has_agent/1, Workers);
        #{} ->
            false
    end.

%% The members learn a moment later that a case has stopped the application.
has_agent(Worker) ->
    is_pid(catch quorate_ct:call(Worker, erlang, whereis, [quorate_agent])).

%% @doc Arguments of members for cases that rely on epochs and names to stay, and are not about
%% leases: no lease ends while the members restart or elect a leader.
-spec long_leases() -> [string()].
long_leases() ->
    ["--ttl-owner-ms", "60000", "--ttl-leader-ms", "64000"].

%% @doc Transfers the leadership through a member. The leader gives up on a successor that needs
%% more than an election timeout, which one slow fsync can use up. The successor may still take over
%% late, and be busy with that.
-spec transfer_leadership(quorate_ct:peer(), quorate_ct:member(), node()) -> term().
transfer_leadership(Client, Asked, To) ->
    quorate_ct:retry({taken_over, To}, [not_taken_over, busy], fun() ->
        quorate_ct:ask(Client, Asked, {quorum_manager, transfer_leadership}, [To])
    end).

%% @doc Returns the one sandbox that a drain leaves. On a slow machine more are left when the time
%% is over, or the leader misses the last 150 ms, in which it names them.
-spec drain_to_one(quorate_ct:peer(), node(), pos_integer()) -> [quorate:id()].
drain_to_one(Asking, Node, Timeout) ->
    quorate_ct:await(one_left, fun() ->
        case quorate_ct:call(Asking, quorate, drain, [Node, #{timeout => Timeout}]) of
            {error, {left, Left}} -> length(Left) =:= 1 andalso {true, Left};
            {error, timeout} -> false
        end
    end).

%% @doc Adds a member through another member, also if an election interrupts the change.
-spec add_member(quorate_ct:peer(), quorate_ct:member(), quorate_ct:member()) -> change().
add_member(Client, Asked, #{node := New, port := Port}) ->
    Address = list_to_binary("127.0.0.1:" ++ integer_to_list(Port)),
    change(Client, Asked, {add_member, New, #{address => Address}}, already_member).

%% @doc Removes a member in the same way.
-spec remove_member(quorate_ct:peer(), quorate_ct:member(), quorate_ct:member()) -> change().
remove_member(Client, Asked, #{node := Whom}) ->
    change(Client, Asked, {remove_member, Whom, #{}}, not_found).

%% The next leader may finish an interrupted change. Only then is the error `Done' a success.
change(Client, #{node := Node} = Asked, {Function, Whom, Options}, Done) ->
    Args = [Whom, Options#{timeout => ?CHANGE_MS}],
    Call = fun() ->
        quorate_ct:call(Client, rpc, call, [Node, quorum_manager, Function, Args])
    end,
    case Call() of
        {error, Why} when Why =:= timeout; Why =:= no_quorum ->
            ct:pal("~p of ~p is repeated after ~p", [Function, Whom, Why]),
            quorate_ct:await({Function, Whom}, fun() ->
                case Call() of
                    {error, Done} -> {true, {ok, voters(Client, Asked)}};
                    {error, R} when R =:= timeout; R =:= no_quorum; R =:= busy -> false;
                    Repeated -> {true, Repeated}
                end
            end);
        Answer ->
            Answer
    end.

voters(Client, Member) ->
    {ok, _} = quorate_ct:ask(Client, Member, {quorum_manager, token}, []),
    [Name || #{name := Name, standing := voter}
                 <- quorate_ct:ask(Client, Member, {quorate, members}, [])].

the(Key, Config) ->
    {Key, Value} = lists:keyfind(Key, 1, Config),
    Value.
