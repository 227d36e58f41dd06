%% SPDX-License-Identifier: Apache-2.0
%% Many concurrent writes of plain states and chains, with members and workers of 0.4 and of
%% this version.
-module(batches_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(KEYS, 48).
-define(CALLS, 20).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [old_and_new_under_load].

init_per_suite(Config) -> [{context, quorate_ct:start(batches_upgrade)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

old_and_new_under_load(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["old", "new", "third"], quorate_ct:free_ports(3)),
    [First | Others] = [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters],
    [Old, New, Third] = Members = [quorate_ct:start_member(Context, Member)
                                   || Member <- [First#{program => old("priv/quorate")} | Others]],
    Workers = [quorate_ct:attach(quorate_ct:node(Context, Name, Options), [Member], #{})
               || {Name, Options, Member} <- [{"new_at_new", #{}, New}, {"new_at_old", #{}, Old},
                                              {"old_at_new", #{ebin => old("ebin")}, New}]],
    [quorate_ct:await_worker(Worker, New, Worker) || Worker <- Workers],
    true = quorate_ct:await(version, fun() ->
        case quorate_ct:ask(hd(Workers), New, {quorum_manager, cluster_version}, []) of
            #{version := 4} -> true;
            _ -> false
        end
    end),
    _ = quorate_ct:settled(hd(Workers), Members),
    each_key(Workers, fun create_here/1),
    each_key(Workers, fun(Key) -> add(Key, 1) end),
    %% Now each write needs a replica of each version.
    quorate_ct:kill_member(Context, Third),
    _ = quorate_ct:await_leader(hd(Workers), [Old, New]),
    each_key(Workers, fun(Key) -> add(Key, 1 + ?CALLS) end).

each_key([Worker | _] = Workers, Fun) ->
    quorate_ct:on(Worker, fun() ->
        Requests = [erpc:send_request(Node, fun() -> Fun(Key) end)
                    || Key <- lists:seq(1, ?KEYS),
                       #{node := Node} <- [lists:nth(1 + Key rem 3, Workers)]],
        lists:foreach(fun erpc:receive_response/1, Requests)
    end).

create_here(Key) ->
    {ok, 1} = ct_server:call(Key, {add, item(Key, 1)}),
    quorate_ct:await({moved, Key}, fun() ->
        _ = quorate:move_sandbox(quorate_server:id({ct_server, Key}), node(), #{timeout => 30000}),
        node(ct_server:pid(Key)) =:= node()
    end).

add(Key, Before) ->
    [?assertEqual({ok, N}, ct_server:call(Key, {add, item(Key, N)}))
     || N <- lists:seq(Before + 1, Before + ?CALLS)],
    ?assertEqual([item(Key, N) || N <- lists:seq(Before + ?CALLS, 1, -1)], ct_server:saved(Key)).

%% A large state becomes a chain.
item(Key, 1) when Key rem 2 =:= 0 -> binary:copy(<<Key>>, 20000);
item(Key, N) -> {Key, N}.

old(Path) -> upgrade_release:path("0.4", Path).
