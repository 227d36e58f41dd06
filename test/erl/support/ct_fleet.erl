%% SPDX-License-Identifier: Apache-2.0
%% Default nodes as a platform treats them: started and stopped in groups, and probed.
-module(ct_fleet).
-include_lib("stdlib/include/assert.hrl").

-export([start/3, start/4, form/3, joiner/4, stop/1, await_exit/1, cli/3, log/2, await_log/3]).
-export([await_members/3, standings/1, await_own_member/1, await_complete/2]).
-export([fill/2, save_all/3, kept/2, each/2]).

-define(WAIT_MS, 60000).
-define(CALLERS, 20).

-type ct_node() :: ct_nodes:ct_node().

-spec start(quorate_ct:context(), [string()], [ct_node()]) -> [ct_node()].
start(Context, Names, Others) ->
    start(Context, Names, Others, []).

%% Starts nodes at the same time, connected to each other and to `Others'.
-spec start(quorate_ct:context(), [string()], [ct_node()], [{atom(), term()}]) -> [ct_node()].
start(Context, Names, Others, Settings) ->
    Nodes = [ct_nodes:boot(Context, Name) || Name <- Names],
    [true = quorate_ct:call(Node, net_kernel, connect_node, [Other])
     || Node <- Nodes, #{node := Other} <- (Nodes ++ Others) -- [Node]],
    each(fun(Node) -> ct_nodes:run_application(Node, Settings) end, Nodes).

%% Starts a cluster, and waits until its nodes are voters.
-spec form(quorate_ct:context(), [string()], [{atom(), term()}]) -> [ct_node()].
form(Context, Names, Settings) ->
    Nodes = start(Context, Names, [], Settings),
    true = ct_nodes:await_one(Nodes, ?WAIT_MS),
    [ok = await_members(Node, Nodes, []) || Node <- Nodes],
    Nodes.

%% Starts a standalone member that asks to be taken in.
-spec joiner(quorate_ct:context(), string(), quorate_ct:member(), [string()]) ->
          quorate_ct:member().
joiner(Context, Name, #{node := Node, port := Port}, Args) ->
    Join = lists:concat([Node, "=127.0.0.1:", Port]),
    quorate_ct:start_member(
      Context, quorate_ct:member(Context, Name, [{Name, hd(quorate_ct:free_ports(1))}],
                                 ["--voters", "3", "--join", Join | Args])).

%% Sends SIGTERM to all at once, and waits until they have exited.
-spec stop([ct_node()]) -> ok.
stop(Nodes) ->
    "" = os:cmd(["kill -TERM" | [[$\s | integer_to_list(Pid)] || #{os_pid := Pid} <- Nodes]]),
    await_exit(Nodes).

-spec await_exit([ct_node()]) -> ok.
await_exit(Nodes) ->
    true = quorate_ct:await(exited, fun() ->
        not lists:any(fun(#{os_pid := Pid}) -> quorate_ct:is_os_process(Pid) end, Nodes)
    end, ?WAIT_MS),
    ok.

%% Runs a command against the embedded member of a node.
-spec cli(quorate_ct:context(), ct_node(), [string()]) -> {integer(), binary(), binary()}.
cli(#{work := Work} = Context, #{node := Node}, Words) ->
    quorate_ct:run(Context, quorate, Words ++ ["-t", atom_to_list(ct_nodes:own_member(Node)),
                                               "--cookie-file", filename:join(Work, "cookie")]).

-spec log(quorate_ct:context(), ct_node()) -> binary().
log(Context, #{node := Node}) ->
    quorate_ct:log_of(Context, #{node => Node}).

-spec await_log(quorate_ct:context(), ct_node(), iodata()) -> ok.
await_log(Context, Node, Pattern) ->
    true = quorate_ct:await({logged, Pattern}, fun() ->
        re:run(log(Context, Node), Pattern, [{capture, none}]) =:= match
    end, ?WAIT_MS),
    ok.

%% Waits until a node sees exactly these voters and standbys, all of them up.
-spec await_members(ct_node(), [ct_node()], [ct_node()]) -> ok.
await_members(Node, Voters, Standbys) ->
    Wanted = lists:sort([{ct_nodes:own_member(Name), Standing, true}
                         || {Standing, Nodes} <- [{voter, Voters}, {learner, Standbys}],
                            #{node := Name} <- Nodes]),
    true = quorate_ct:await({members, Wanted}, fun() -> standings(Node) =:= Wanted end, ?WAIT_MS),
    ok.

-spec standings(ct_node()) -> [{node(), atom(), boolean()}].
standings(Node) ->
    Rows = quorate_ct:call(Node, quorate, members, []),
    lists:sort([{Name, Standing, Up}
                || is_list(Rows), #{name := Name, standing := Standing, up := Up} <- Rows]).

%% Waits until a node has its lease from its embedded member.
-spec await_own_member(ct_node()) -> ok.
await_own_member(#{node := Name} = Node) ->
    true = quorate_ct:await(own_member, fun() ->
        Rows = quorate_ct:call(Node, quorate, workers, []),
        [Member || is_list(Rows), #{name := Worker, member := Member} <- Rows, Worker =:= Name]
            =:= [ct_nodes:own_member(Name)]
    end, ?WAIT_MS),
    ok.

-spec await_complete(quorate_ct:context(), ct_node()) -> ok.
await_complete(Context, Node) ->
    ?assertMatch({0, _, _}, cli(Context, Node, ["wait", "--for", "replicas", "--timeout", "50"])).

%% Creates sandboxes that have each saved the state 1.
-spec fill(ct_node(), pos_integer()) -> ok.
fill(Node, Count) ->
    Create = fun(Id) ->
        {ok, #{pid := Pid}} =
            quorate:create_sandbox(Id, ct_counter:spec(), #{timeout => 30000}),
        ct_counter:add(Pid)
    end,
    ?assertEqual([{ok, 1}], quorate_ct:on(Node, fun() -> for_all(Create, Count) end)).

%% Gives all sandboxes of fill/2 another state; they must run on this node.
-spec save_all(ct_node(), pos_integer(), term()) -> ok.
save_all(Node, Count, State) ->
    Save = fun(Id) ->
        {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
        element(1, quorate:replicate_state(Id, Epoch, State))
    end,
    ?assertEqual([ok], quorate_ct:on(Node, fun() -> for_all(Save, Count) end)).

%% Asserts that all states of fill/2 can be read from a majority of their replicas.
-spec kept(ct_node(), pos_integer()) -> ok.
kept(Node, Count) ->
    %% An election may interrupt a read. A lost state fails every attempt.
    Read = fun(Id) ->
        case quorate_ct:retry({read, Id}, [no_quorum, timeout],
                              fun() -> quorate:recover_state(Id, 10000) end) of
            {ok, State, _} -> {ok, State};
            {error, Reason} -> exit({unreadable, Id, Reason})
        end
    end,
    true = quorate_ct:await(readable, fun() ->
        element(1, quorate_ct:call(Node, quorate, sandbox, [<<"1">>])) =:= ok
    end, ?WAIT_MS),
    ?assertEqual([{ok, 1}], quorate_ct:on(Node, fun() -> for_all(Read, Count) end)).

%% Maps in parallel.
-spec each(fun((A) -> B), [A]) -> [B].
each(Fun, Items) ->
    Monitors = [spawn_monitor(fun() -> exit({done, Fun(Item)}) end) || Item <- Items],
    [receive
         {'DOWN', Ref, _, _, {done, Result}} -> Result;
         {'DOWN', Ref, _, _, Reason} -> exit(Reason)
     end || {_, Ref} <- Monitors].

for_all(Fun, Count) ->
    Share = fun(First) -> [Fun(integer_to_binary(N)) || N <- lists:seq(First, Count, ?CALLERS)] end,
    lists:usort(lists:append(each(Share, lists:seq(1, min(Count, ?CALLERS))))).
