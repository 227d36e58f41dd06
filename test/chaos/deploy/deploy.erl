%% SPDX-License-Identifier: Apache-2.0
%% `make chaos DEPLOY=1': runs the orderings of one seed with faults in between, and checks after
%% each that the cluster is whole, that no sandbox had two owners, and that no write is lost.
-module(deploy).

-export([build_network/0, main/0, number/2, chosen/3]).

-define(HOSTS_MIN, 7).

-spec build_network() -> no_return().
build_network() ->
    {ok, _} = test_net:build("deploy", maps:get(hosts, options())),
    halt(0).

-spec main() -> no_return().
main() ->
    #{seed := Seed} = Options = options(),
    _ = rand:seed(exsss, Seed),
    ok = chaos_log:open(os:getenv("DEPLOY_WORK")),
    ok = file:write_file(work("ledger"), <<>>),
    ok = file:change_mode(work("ledger"), 8#666),
    ok = test_dns:start(test_net:router(1)),
    try run(os:getenv("FAILOVER", ""), Options) of
        Writes ->
            io:format("deploy: seed ~b passed: ~b acknowledged writes~n", [Seed, Writes]),
            halt(0)
    catch
        Class:Reason:Stack ->
            _ = chaos_log:violation("~0p", [Reason]),
            _ = Class =:= throw orelse io:format("~p~n", [Stack]),
            io:format("deploy: FAILED: make chaos DEPLOY=1 SEED=~b~s~s~n",
                      [Seed, test_net:by_family("", " IPV6=1"),
                       [[" ", Name, "=", os:getenv(Name)]
                        || os:getenv("FAILOVER", "") =/= "", Name <- ["FAILOVER", "NODES"],
                           os:getenv(Name) =/= false]]),
            halt(1)
    end.

%% Internals

options() ->
    IsFull = os:getenv("FULL") =:= "1",
    Seed = number("SEED", 1),
    Nodes = number("NODES", case IsFull of true -> 25; false -> 5 end),
    #{seed => Seed, is_full => IsFull, nodes => Nodes,
      states => number("STATES", case IsFull of true -> 10000; false -> 60 end),
      sleepers => [number("SLEEPERS", 0), number("SIZE", 100)],
      is_shipped => number("SHIPPED", Seed rem 2) =:= 1,
      %% Old and new pods run side by side.
      hosts => lists:seq(1, max(2 * Nodes, ?HOSTS_MIN))}.

number(Name, Default) ->
    case os:getenv(Name, "") of
        "" -> Default;
        Text -> list_to_integer(Text)
    end.

%% A list of names; or this many, so that consecutive seeds cover them all; or all.
chosen(Name, All, Seed) ->
    case {os:getenv(Name, ""), string:to_integer(os:getenv(Name, ""))} of
        {"", _} ->
            deploy_platform:shuffle(All);
        {_, {Count, ""}} ->
            %% The shift varies the settings and the faults that an ordering meets.
            First = Seed * Count + Seed div length(All),
            deploy_platform:shuffle([lists:nth((First + N) rem length(All) + 1, All)
                                     || N <- lists:seq(1, Count)]);
        {Text, _} ->
            Names = [list_to_atom(Word) || Word <- string:lexemes(Text, ", ")],
            _ = [throw({unknown, Name, Unknown, All}) || Unknown <- Names -- All],
            Names
    end.

run("", Options) ->
    run(Options);
run(Mode, Options) ->
    ok = deploy_failover:run(Mode, Options),
    check().

run(#{seed := Seed, states := States, is_shipped := IsShipped} = Options) ->
    Orderings = chosen("ORDERINGS", deploy_orderings:all(), Seed),
    Faults = chosen("FAULTS", deploy_faults:all(), Seed),
    chaos_log:say("seed ~b: ~b states, ~s settings", [Seed, States, settings_name(IsShipped)]),
    Steps = alternate([{deploy_orderings, Name} || Name <- Orderings],
                      [{deploy_faults, Name} || Name <- Faults])
        ++ [{deploy_losses, Name} || Name <- losses(Seed)],
    Platform = lists:foldl(fun step/2, bootstrap(Options), Steps),
    [Pod | _] = deploy_platform:pods(Platform),
    %% The ledger compares each answer with the last acknowledged write.
    States = length(deploy_pod:call(Pod, deploy_app, read_all, [States])),
    [Sleepers, Size] = maps:get(sleepers, Options),
    Lost = deploy_pod:call(Pod, deploy_sleepers, count_lost, [Sleepers, Size]),
    _ = Sleepers > 0 andalso
        chaos_log:say("~b of ~b sleeping states of ~b bytes are lost", [Lost, Sleepers, Size]),
    _ = Lost =:= 0 orelse throw({lost_states, Lost}),
    %% Else the pods would write to their disks while these are being removed.
    _ = lists:foldl(fun deploy_platform:kill/2, Platform, deploy_platform:pods(Platform)),
    check().

%% A run of selected orderings has them only on request.
losses(Seed) ->
    case {os:getenv("LOSSES", ""), os:getenv("ORDERINGS", "")} of
        {"", [_ | _]} -> [];
        _ -> chosen("LOSSES", deploy_losses:all(), Seed)
    end.

alternate([], Others) -> Others;
alternate([First | Rest], Others) -> [First | alternate(Others, Rest)].

settings_name(true) -> "shipped";
settings_name(false) -> "default".

step({Module, Name}, Platform) ->
    chaos_log:say("~s", [Name]),
    Whole = deploy_platform:await_whole(Module:run(Name, Platform)),
    _ = check(),
    Whole.

check() ->
    case deploy_ledger:check() of
        {Writes, []} -> Writes;
        {_, [Fault | _]} -> throw(Fault)
    end.

%% The first deployment: three pods start in parallel.
bootstrap(#{states := States, hosts := Hosts, is_full := IsFull, is_shipped := IsShipped} =
              Options) ->
    %% Small runs don't wait a minute for a lost voter, and allow for a busy machine.
    Settings = [{settings, #{replace_after_ms => 8000, replace_well_ms => 2000}} || not IsFull]
        ++ [{stop_timeout, Ms} || Ms <- [number("STOP_TIMEOUT", 0)], Ms > 0],
    Later = [{bootstrap_wait, 30000} || not IsFull],
    Env = [{"DEPLOY_STATES", integer_to_list(States)} | [Pair || IsShipped, Pair <- shipped()]]
        ++ [{"QUORATE_FOUND", "false"} || IsShipped]
        ++ [{"QUORATE_ON_STOP", "keep_size"} || number("KEEP_SIZE", 0) =:= 1],
    New = deploy_platform:new(Options#{net => #{name => "deploy", hosts => Hosts},
                                       settings => Settings, env => Env}),
    Three = deploy_platform:await_whole((first_pods(IsShipped, New))#{states := 0}),
    ok = deploy_pod:call(hd(deploy_platform:pods(Three)), deploy_sleepers, fill,
                         maps:get(sleepers, Options)),
    _ = deploy_pod:call(hd(deploy_platform:pods(Three)), deploy_app, fill, [States]),
    ok = file:write_file(work("filled"), <<>>),
    deploy_platform:await_whole(Three#{states := States, settings := Later ++ Settings}).

%% Without QUORATE_FOUND=false the pods found a cluster themselves, since they aren't releases.
first_pods(false, Platform) ->
    deploy_platform:scale(3, Platform);
first_pods(true, Platform) ->
    {[First | _], _} = Started = deploy_platform:add(3, Platform),
    true = test_cluster:await("a cluster", fun() -> init(First) =:= {ok, exists} end, 120000),
    deploy_platform:await_ready(Started).

init(#{node := Node} = Pod) ->
    Member = list_to_atom("quorate-" ++ atom_to_list(Node)),
    catch deploy_pod:call(Pod, rpc, call, [Member, quorum_manager, init_cluster, [#{}]]).

%% The fixed values in the Deployment.
shipped() ->
    Path = filename:join(os:getenv("DEPLOY_TOP"), "deploy/kubernetes/deployment.yaml"),
    {ok, Text} = file:read_file(Path),
    {match, Pairs} = re:run(Text, "name: (QUORATE_\\w+)\\n +value: \"([^\"$]*)\"",
                            [global, {capture, all_but_first, list}]),
    [{Name, Value} || [Name, Value] <- Pairs].

work(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name).
