%% SPDX-License-Identifier: Apache-2.0
%% The application in a pod. Like a user's application it starts after Quorate, connects to the
%% nodes that a headless service lists (the file `service'), and calls sandboxes all the time.
-module(deploy_app).
-behaviour(application).

-export([boot/0, start/2, stop/1, set_stop_ms/1, fill/1, read_all/1, write_all/1, view/0]).

-define(CALL_MS, 250).
-define(WORKERS, 50).
-define(WRITE_MS, 1000).
-define(WRITE_ALL_MS, 120000).

%% The entry point of a pod. DEPLOY_SETTINGS: Quorate's settings, as a term.
-spec boot() -> ok.
boot() ->
    {ok, Tokens, _} = erl_scan:string(os:getenv("DEPLOY_SETTINGS") ++ "."),
    {ok, Settings} = erl_parse:parse_term(Tokens),
    ok = application:set_env([{quorate, Settings}], [{persistent, true}]),
    ok = application:load({application, dns_cluster, []}), % this module plays its part
    {ok, _} = application:ensure_all_started(?MODULE, permanent),
    ok.

-spec start(application:start_type(), term()) -> {ok, pid()}.
start(_, _) ->
    {ok, proc_lib:spawn_link(fun() ->
        _ = [spawn_link(fun() -> call_forever(list_to_integer(os:getenv("DEPLOY_STATES"))) end)
             || _ <- lists:seq(1, list_to_integer(os:getenv("WRITERS", "1")))],
        _ = os:getenv("FAILOVER", "") =/= "" andalso spawn_link(fun deploy_bank:pay_forever/0),
        _ = [spawn_link(fun deploy_upkeep:configure_forever/0)
             || os:getenv("FAILOVER") =:= "chaos"],
        Ms = list_to_integer(os:getenv("DISCOVERY_MS", "500")),
        ok = timer:sleep(Ms),
        discover_forever(listed(), Ms)
    end)}.

%% The application takes this long to stop.
-spec stop(term()) -> ok.
stop(_) ->
    timer:sleep(persistent_term:get(?MODULE, 0)).

-spec set_stop_ms(timeout()) -> ok.
set_stop_ms(Ms) ->
    persistent_term:put(?MODULE, Ms).

%% Creates all sandboxes, with one acknowledged write each.
-spec fill(pos_integer()) -> [{pos_integer(), non_neg_integer()}].
fill(Count) ->
    for_all(Count, fun add/1).

-spec read_all(pos_integer()) -> [{pos_integer(), non_neg_integer()}].
read_all(Count) ->
    for_all(Count, fun(N) -> quorate:call(deploy_counter:id(N), get) end).

%% Returns as soon as each sandbox has acknowledged a write.
-spec write_all(pos_integer()) -> [{pos_integer(), non_neg_integer()}].
write_all(Count) ->
    for_all(Count, fun(N) ->
        test_cluster:await({written, N}, fun() ->
            case quorate:call(deploy_counter:id(N), add, ?WRITE_MS) of
                {ok, Last} when is_integer(Last) -> {true, {ok, Last}};
                _ -> false
            end
        end, ?WRITE_ALL_MS)
    end).

%% What this node runs, and what it knows of its cluster.
-spec view() -> map().
view() ->
    Member = list_to_atom(lists:concat(["quorate-", node()])),
    {ok, #{cluster := Cluster}} = quorate_merge:look(Member),
    #{cluster => Cluster,
      owned => [Id || #{id := Id} <- quorate_node_table:list(), deploy_counter:is_id(Id)],
      workers => lists:sort([Name || #{name := Name, up := true} <- quorate:workers()])}.

%% Internals

%% As with a cache of DNS, a new pod is found in the second round, so it is alone for one round.
discover_forever(Before, Ms) ->
    Listed = listed(),
    _ = [spawn(net_kernel, connect_node, [Node])
         || lists:member(node(), Listed), Node <- Listed -- [node() | nodes()],
            lists:member(Node, Before), basename(Node) =:= basename(node())],
    ok = timer:sleep(Ms),
    discover_forever(Listed, Ms).

%% dns_cluster connects only nodes with the same basename.
basename(Node) -> hd(string:split(atom_to_list(Node), "@")).

listed() ->
    {ok, Text} = file:read_file(work("service")),
    binary_to_term(Text).

call_forever(Count) ->
    _ = filelib:is_regular(work("filled")) andalso lists:member(node(), listed())
        andalso add(rand:uniform(Count)),
    ok = timer:sleep(?CALL_MS),
    call_forever(Count).

add(N) ->
    case quorate:ensure_sandbox(deploy_counter:id(N), {deploy_counter, start_link, []}) of
        {ok, _} -> quorate:call(deploy_counter:id(N), add);
        {error, Reason} -> {error, Reason}
    end.

for_all(Count, Call) ->
    Runs = [erpc:send_request(node(), fun() ->
                [{N, until_answered(Call, N, 20)} || N <- lists:seq(First, Count, ?WORKERS)]
            end) || First <- lists:seq(1, min(Count, ?WORKERS))],
    lists:append([erpc:receive_response(Run) || Run <- Runs]).

until_answered(Call, N, Left) ->
    case Call(N) of
        {ok, Count} when is_integer(Count) -> Count;
        _ when Left > 0 -> ok = timer:sleep(500), until_answered(Call, N, Left - 1);
        Error -> error({no_answer, N, Error})
    end.

work(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name).
