%% SPDX-License-Identifier: Apache-2.0
%% Three to five Erlang nodes without settings are started at once, are connected in random
%% pairs at random moments, and some are killed and come back meanwhile. In the end they are one
%% cluster. A seed decides the steps of each node, though not how they meet. FORMS: so many
%% seeds, from SEED on (`make chaos FORM=1').
-module(forming_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(FORMS, "3").
-define(SHARED, 3).
-define(KILLED, 15). % one of so many steps is followed by a kill
-define(STEP_MS, 400).
-define(NODE_MS, 120000).
-define(ONE_MS, 60000).

suite() ->
    [{timetrap, {seconds, 60 + 60 * forms()}}].

all() ->
    [one_cluster_in_the_end].

init_per_suite(Config) ->
    [{context, quorate_ct:start(forming)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

one_cluster_in_the_end(Config) ->
    First = list_to_integer(os:getenv("SEED", "1")),
    Seeds = lists:seq(First, First + forms() - 1),
    Failed = [Seed || Seed <- Seeds, not forms_one(Seed, ?config(context, Config))],
    Failed =:= [] orelse ct:fail({length(Failed), failed, seeds, Failed}).

forms() -> list_to_integer(os:getenv("FORMS", ?FORMS)).

forms_one(Seed, #{work := Work} = Context) ->
    {Ms, Result} = quorate_ct:take_time(fun() ->
        [Result] = each(fun(_) -> form(Seed, Context) end, [Seed]),
        Result
    end),
    ok = quorate_ct:end_all(Context),
    %% The data is on a tmpfs, where that of 100 clusters would take more than 10 GB.
    _ = [file:del_dir_r(Home) || Home <- filelib:wildcard(filename:join(Work, "*-home"))],
    case Result of
        {ok, Nodes} ->
            say("seed ~b: ~b nodes, one cluster, ~b ms", [Seed, Nodes, Ms]),
            true;
        {error, Why} ->
            say("FAILED: make chaos FORM=1 SEED=~b~n~0p", [Seed, Why]),
            false
    end.

%% Also on the terminal, where a long run shows what it does.
say(Format, Args) ->
    ct:pal(Format, Args),
    io:format(user, "forming: " ++ Format ++ "~n", Args).

%% One run

form(Seed, Context) ->
    _ = rand:seed(exsss, Seed),
    Names = [lists:concat(["s", Seed, "n", N]) || N <- lists:seq(1, 2 + rand:uniform(3))],
    Lives = [{Name, {Seed, N, 0}, Names -- [Name]}
             || {N, Name} <- lists:zip(lists:seq(1, length(Names)), Names)],
    Lived = [case Result of
                 {ok, Life} -> Life;
                 {error, Why} -> exit(Why)
             end || Result <- each(fun(Life) -> live(Life, Context) end, Lives)],
    Nodes = [Node || {Node, _} <- Lived],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, ?ONE_MS),
    [ok = ct_nodes:await_member(Node, [Other]) || Node <- Nodes, Other <- Nodes],
    Counted = lists:append([Own || {_, Own} <- Lived]),
    [ok = kept(Id, [Counts || {Other, Counts} <- Counted, Other =:= Id], Nodes)
     || Id <- lists:usort([Id || {Id, _} <- Counted])],
    length(Nodes).

%% What a node does, and the counts of its sandboxes that were acknowledged.
live({Name, Seed, Others}, Context) ->
    _ = rand:seed(exsss, Seed),
    ok = pause(),
    Node = ct_nodes:boot(Context, Name),
    %% Some are connected before the application starts.
    _ = rand:uniform(4) =:= 1 andalso meet(Node, Others),
    _ = ct_nodes:run_application(Node, []),
    Ids = [{ct_nodes:id(Term), count(Name)}
           || Term <- [{own, Name} | [{shared, N} || N <- lists:seq(1, ?SHARED)]]],
    live(shuffle([meet, meet | Ids]), Node, Others, Context, []).

live([], Node, _, _, Counted) ->
    {Node, Counted};
live([Step | Steps], Node, Others, Context, Counted) ->
    ok = pause(),
    Counted1 = case Step of
                   meet -> _ = meet(Node, Others), Counted;
                   {Id, Count} -> create(Id, Count, Node) ++ Counted
               end,
    Next = case rand:uniform(?KILLED) of
               1 -> come_back(Node, Context);
               _ -> Node
           end,
    live(Steps, Next, Others, Context, Counted1).

%% The others may not be there yet.
meet(Node, Others) ->
    Other = lists:nth(rand:uniform(length(Others)), Others),
    quorate_ct:call(Node, net_adm, ping, [list_to_atom(Other ++ "@127.0.0.1")]).

come_back(#{name := Name} = Node, Context) ->
    ok = quorate_ct:kill_node(Context, Node),
    ok = pause(),
    ct_nodes:start(Context, Name).

pause() ->
    receive after rand:uniform(?STEP_MS) -> ok end.

shuffle(List) ->
    [Element || {_, Element} <- lists:sort([{rand:uniform(), Element} || Element <- List])].

%% Sandboxes

%% Each node counts to another number, so that the states of one id can be told apart.
count(Name) -> list_to_integer([lists:last(Name)]) + 1.

%% [{Id, {Acknowledged, Tried}}]; [] if another node has created it.
create(Id, Count, Node) ->
    Created = quorate_ct:await({created, Id}, fun() ->
        case quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_counter:spec()]) of
            {ok, #{pid := Pid}} -> {true, Pid};
            {error, {already_exists, _}} -> {true, other};
            {error, _} -> false % the clusters are becoming one
        end
    end, ?ONE_MS),
    [{Id, add(0, Count, Created, Node)} || is_pid(Created), is_fresh(Created, Node)].

%% A merge during the first start replaces a sandbox that never saved by that of another node.
is_fresh(Pid, Node) ->
    (catch quorate_ct:call(Node, ct_counter, get, [Pid])) =:= 0.

%% The sandbox may move meanwhile.
add(Count, Count, _, _) ->
    {Count, Count};
add(Done, Count, Pid, Node) ->
    try quorate_ct:call(Node, ct_counter, add, [Pid]) of
        {ok, Now} when Now =:= Done + 1 -> add(Now, Count, Pid, Node);
        {error, _} -> {Done, Done + 1}
    catch
        _:_ -> {Done, Done + 1}
    end.

%% All nodes know the same owner, and each state that was acknowledged is that of the sandbox
%% or a conflict copy.
kept(Id, Counts, [Node | _] = Nodes) ->
    true = quorate_ct:await({one_owner, Id}, fun() ->
        length(lists:usort([ct_nodes:owner(Any, Id) || Any <- Nodes])) =:= 1
    end),
    %% A copy may still be replacing the state of a sandbox that never saved.
    try quorate_ct:await({kept, Id}, fun() -> (catch check(Id, Counts, Node)) =:= ok end) of
        true -> ok
    catch
        throw:{failed, _} -> check(Id, Counts, Node) % says what is missing
    end.

check(Id, Counts, Node) ->
    Now = quorate_ct:call(Node, ct_counter, get, [ct_nodes:owner(Node, Id)]),
    Copies = [copy(Id, Copy, Node)
              || #{copy := Copy} <- quorate_ct:call(Node, quorate, copies, [Id])],
    Lost = [Range || {Acknowledged, Tried} = Range <- Counts, Acknowledged > 0,
                     not lists:any(fun(Count) ->
                         Count >= Acknowledged andalso Count =< Tried
                     end, [Now | Copies])],
    case Lost of
        [] -> ok;
        _ -> exit({lost, Id, Lost, #{state => Now, copies => Copies}})
    end.

copy(Id, Copy, Node) ->
    {ok, State, _} = quorate_ct:call(Node, quorate, copy, [Id, Copy]),
    State.

%% All at once; a failure ends only its own.
each(Fun, List) ->
    Runs = [spawn_monitor(fun() -> exit({done, Fun(Element)}) end) || Element <- List],
    [receive
         {'DOWN', Ref, process, Pid, {done, Result}} -> {ok, Result};
         {'DOWN', Ref, process, Pid, Why} -> {error, Why}
     after ?NODE_MS ->
         true = exit(Pid, kill),
         {error, timeout}
     end || {Pid, Ref} <- Runs].
