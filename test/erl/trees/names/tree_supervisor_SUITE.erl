%% SPDX-License-Identifier: Apache-2.0
%% A supervisor with the option `registry', on three nodes. The suite is also the room's module.
-module(tree_supervisor_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

-define(WAIT_MS, 60000).
-define(CASE, 'Elixir.Quorate.Case').
-define(SHARED, [1, 2, 3]).

suite() -> [{timetrap, {seconds, 240}}].

all() ->
    [a_refusal_reaches_each_caller, a_saved_state_survives_a_refusal, a_timeout_deletes_nothing,
     a_test_moves_its_tree, a_test_learns_why_its_tree_stays_awake,
     an_ended_room_is_not_listed, a_silent_owner_removes_no_room, a_first_call_keeps_its_timeout,
     a_module_by_rpc, many_sleepers_get_no_relays, three_nodes_through_a_rolling_restart].

init_per_suite(Given) ->
    Config = ct_cluster:start(quorate_ct:start(tree_supervisor), [], Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    [{workers, [worker(Name, Config) || Name <- ["a", "b", "c"]]} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

a_refusal_reaches_each_caller(Config) ->
    Reason = {too_long_for_the_log, binary:copy(<<"x">>, 5000)},
    on(first(Config), fun() ->
        Requests = [erpc:send_request(Node, ?MODULE, open, [banned, {stop, Reason}])
                    || #{node := Node} <- ?config(workers, Config), _ <- [1, 2]],
        [?assertEqual({error, Reason}, erpc:receive_response(Each)) || Each <- Requests],
        ?assertEqual({error, not_found}, quorate:sandbox("room:banned"))
    end).

a_saved_state_survives_a_refusal(Config) ->
    Nodes = [Node || #{node := Node} <- ?config(workers, Config)],
    Set = fun(Result) -> erpc:multicall(Nodes, persistent_term, put, [?MODULE, Result]) end,
    on(first(Config), fun() ->
        {ok, Pid} = open(saved, configured),
        1 = add(Pid),
        true = ct_releases:sleep("room:saved"),
        _ = Set({stop, closed}),
        ?assertMatch({error, {start_failed, closed}}, open(saved, configured)),
        _ = Set({ok, 0}),
        _ = quorate:retry_sandbox("room:saved"),
        ?awaitMatch({ok, #{status := running}}, quorate:sandbox("room:saved")),
        ?assertEqual(2, add(Pid)),
        ok = quorate_supervisor:terminate_child(rooms, saved)
    end).

a_timeout_deletes_nothing(Config) -> on(first(Config), fun() ->
    Spec = {?MODULE, start_link, [slow, {ask, self()}]},
    ?assertEqual({error, timeout}, quorate_supervisor:start_child(rooms, Spec, #{timeout => 2000})),
    [receive {starting, Pid} -> Pid ! {result, Result} after ?WAIT_MS -> error(deleted) end
     || Result <- [{stop, late}, {ok, 41}]],
    ?assertEqual(42, add({via, quorate_tree, "room:slow"})),
    ok = quorate_supervisor:terminate_child(rooms, slow)
end).

%% Quorate.Case, whose own tests have only one node.
a_test_moves_its_tree(Config) -> with_elixir(Config, fun() ->
    {ok, Pid} = open(moved, {ok, 0}),
    [begin
         From = gen_server:call(Pid, node, ?WAIT_MS),
         To = ?CASE:'move!'(Module, Id),
         ?assertNotEqual(From, To),
         ?assertEqual({To, Count}, {gen_server:call(Pid, node, ?WAIT_MS), add(Pid)})
     end || {Count, Module, Id} <- [{1, rooms, moved}, {2, 'Elixir.Quorate.Tree', id(moved)}]],
    ok = quorate_supervisor:terminate_child(rooms, moved)
end).

a_test_learns_why_its_tree_stays_awake(Config) -> with_elixir(Config, fun() ->
    {ok, Pid} = open(busy, {ok, 0}),
    ok = gen_server:call(Pid, start_task, ?WAIT_MS),
    ?assertError(#{message := <<"tree room:busy did not sleep in time, because a task", _/binary>>},
                 ?CASE:'sleep!'(rooms, busy)),
    ok = ?CASE:'crash!'(rooms, busy),
    ok = ?CASE:'sleep!'(rooms, busy),
    ok = quorate_supervisor:terminate_child(rooms, busy)
end).

%% The sandbox is held up, so the members don't learn of the exit until after the listing has begun.
an_ended_room_is_not_listed(Config) -> on(first(Config), fun() ->
    [begin
         Spec = #{start => {?MODULE, start_link, [Id, {ok, 0}]}, restart => transient},
         {ok, _} = quorate_supervisor:start_child(rooms, Spec),
         #{node := Node} = lists:last(?config(workers, Config)),
         {ok, #{pid := Wrapper}} = quorate:move_sandbox(id(Id), Node, #{timeout => ?WAIT_MS}),
         [{_, Relay, _, _}] = quorate_supervisor:which_children(rooms),
         ok = erpc:call(Node, ?MODULE, end_slowly, [id(Id), Wrapper, Reason]),
         ?assertEqual({Id, [Relay || Stays]}, {Id, List(Id)}),
         _ = quorate_supervisor:terminate_child(rooms, Id)
     end || {Kind, List} <- [{"listed", fun(_) -> pids() end}, {"found", fun look_up/1}],
            {Reason, Stays} <- [{normal, false}, {crash, true}],
            Id <- [Kind ++ atom_to_list(Reason)]]
end).

a_silent_owner_removes_no_room(Config) ->
    [First, #{node := Node} = Owner | _] = ?config(workers, Config),
    on(First, fun() ->
        [{ok, _} = open(Id, {ok, 0}) || Id <- [asleep, silent]],
        true = ct_releases:sleep(id(asleep)),
        {ok, _} = quorate:move_sandbox(id(silent), Node, #{timeout => ?WAIT_MS})
    end),
    OsPid = quorate_ct:call(Owner, os, getpid, []),
    "" = os:cmd("kill -STOP " ++ OsPid),
    Listed = try on(First, fun() -> quorate_supervisor:child_ids(rooms) end)
             after os:cmd("kill -CONT " ++ OsPid)
             end,
    ?assertEqual([<<"asleep">>, <<"silent">>], Listed),
    on(First, fun() ->
        ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(id(asleep))),
        [ok = quorate_supervisor:terminate_child(rooms, Id) || Id <- Listed]
    end).

%% The room doesn't finish its start, so nobody can be asked for its key.
a_first_call_keeps_its_timeout(Config) -> on(first(Config), fun() ->
    Spec = {?MODULE, start_link, [stuck, {ask, self()}]},
    {error, timeout} = quorate_supervisor:start_child(rooms, Spec, #{timeout => 500}),
    Room = receive {starting, Pid} -> Pid end,
    Name = {via, quorate_supervisor, {rooms, stuck}},
    {Us, Result} = timer:tc(fun() -> catch gen_server:call(Name, node, 200) end),
    ?assertMatch({'EXIT', {timeout, _}}, Result),
    ?assertWithin(3000, Us div 1000),
    Room ! {result, {ok, 0}},
    ?assertEqual(1, add(Name)),
    ok = quorate_supervisor:terminate_child(rooms, stuck)
end).

a_module_by_rpc(Config) -> on(first(Config), fun() ->
    [#{node := Member} | _] = ?config(members, Config),
    Create = fun(Module) ->
        rpc:call(Member, quorate, create_sandbox,
                 [tree, Module, #{timeout => ?WAIT_MS, sleep_after => 3600000}])
    end,
    {ok, _} = Create(ct_bare_tree),
    1 = ct_trees:call(a, add),
    ct_trees:lose(),
    ?assertEqual(1, ct_trees:state(a)),
    ok = ct_trees:remove(),
    ?assertMatch({error, {start_failed, _}}, Create(ct_counter)),
    ok = ct_trees:remove()
end).

many_sleepers_get_no_relays(Config) ->
    Ids = lists:sort([integer_to_binary(N) || N <- lists:seq(1, 1001)]),
    each(Ids, Config, fun(Id) ->
        {ok, _} = quorate:ensure_sandbox(id(Id), {?MODULE, start_link, [Id, {ok, 0}]},
                                         #{tree => true, timeout => ?WAIT_MS}),
        true = ct_releases:sleep(id(Id))
    end),
    on(first(Config), fun() ->
        ?awaitMatch([], relays()),
        ?assertEqual(Ids, quorate_supervisor:child_ids(rooms)),
        ?assertEqual([{Id, undefined, worker, dynamic} || Id <- Ids],
                     quorate_supervisor:which_children(rooms)),
        ?assertEqual([], relays())
    end),
    each(Ids, Config, fun(Id) -> ok = quorate_supervisor:terminate_child(rooms, Id) end).

three_nodes_through_a_rolling_restart(Config) ->
    Replace = fun(Name, {[{Old, _} = Leaving | Others], Count}) ->
                      New = start_user(worker(Name, Config)),
                      ok = on(Old, fun take_rooms/0),
                      Rounds = stop_user(Leaving),
                      ok = on(Old, fun() -> application:stop(quorate) end),
                      ok = quorate_ct:kill_node(?config(context, Config), Old),
                      {Others ++ [New], Count + Rounds}
              end,
    First = lists:map(fun start_user/1, ?config(workers, Config)),
    {Users, Earlier} = lists:foldl(Replace, {First, 0}, ["d", "e", "f"]),
    Total = Earlier + lists:sum(lists:map(fun stop_user/1, Users)),
    [Lister, Closer, _] = Workers = [Worker || {Worker, _} <- Users],
    [_, _, _] = Children = on(Lister, fun() -> quorate_supervisor:which_children(rooms) end),
    on(Closer, fun() ->
        [?assertEqual({Total + 1, ok}, add_and_close(Pid)) || {_, Pid, _, _} <- Children],
        ?assertEqual([], quorate_supervisor:child_ids(rooms))
    end),
    [on(Worker, fun() -> ?awaitMatch({[], []}, {relays(), tree_processes()}) end)
     || Worker <- Workers].

%% The room

start_link(Id, Init) -> gen_server:start_link({via, quorate_tree, id(Id)}, ?MODULE, Init, []).

init(configured) -> persistent_term:get(?MODULE, {ok, 0});
init({ask, Pid}) -> Pid ! {starting, self()}, receive {result, Result} -> Result end;
init(Result) -> Result.

handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call(node, _, Count) -> {reply, node(), Count};
handle_call(start_task, _, Count) ->
    _ = spawn_monitor(timer, sleep, [infinity]),
    {reply, ok, Count}.

handle_info({'DOWN', _, process, _, _}, Count) -> {noreply, Count}.

%% A user keeps opening the shared rooms, and opens and closes a room of its own.

start_user(Worker) ->
    Use = fun() -> use([{Id, pid(open(Id, {ok, 0}))} || Id <- ?SHARED], 1) end,
    Run = fun() ->
                  Result = try Use() catch Class:Reason:Stack -> {Class, Reason, Stack} end,
                  receive {result, From} -> From ! {self(), Result} end
          end,
    {Worker, on(Worker, fun() -> spawn(Run) end)}.

stop_user({Worker, User}) ->
    {ok, Rounds} = on(Worker, fun() ->
        User ! stop,
        User ! {result, self()},
        receive {User, Result} -> Result end
    end),
    Rounds.

use(Shared, Round) ->
    Children = quorate_supervisor:which_children(rooms),
    [begin
         ?assertEqual({error, {already_started, Pid}}, open(Id, {ok, 0})),
         ?assertEqual(Pid, quorate_tree:whereis_name(id(Id))),
         ?assertMatch({_, Pid, _, _}, lists:keyfind(integer_to_binary(Id), 1, Children)),
         add(Pid)
     end || {Id, Pid} <- Shared],
    ?assertEqual({error, banned}, open(node(), {stop, banned})),
    {ok, Own} = open(node(), {ok, 0}),
    ?assertEqual({1, ok}, add_and_close(Own)),
    ?assertNot(is_process_alive(Own)),
    receive stop -> {ok, Round} after 0 -> use(Shared, Round + 1) end.

%% Helpers

id(Id) ->
    {ok, Text} = quorate_tree_names:id(Id),
    <<"room:", Text/binary>>.

pids() -> [Pid || {_, Pid, _, _} <- quorate_supervisor:which_children(rooms)].

look_up(Id) -> [quorate_tree:whereis_name(id(Id))] -- [undefined].

end_slowly(Id, Wrapper, Reason) ->
    {ok, Sandbox, _} = quorate_node_table:sandbox(Id),
    ok = sys:suspend(Sandbox),
    {ok, _} = timer:apply_after(300, sys, resume, [Sandbox]),
    gen_server:stop(quorate_spec:root(Wrapper), Reason, ?WAIT_MS).

open(Id, Init) -> quorate_supervisor:start_child(rooms, {?MODULE, start_link, [Id, Init]}).

pid({ok, Pid}) -> Pid;
pid({error, {already_started, Pid}}) -> Pid.

add(Room) -> gen_server:call(Room, add, ?WAIT_MS).

add_and_close(Pid) ->
    Count = add(Pid),
    {Count, quorate_supervisor:terminate_child(rooms, Pid)}.

take_rooms() ->
    Node = node(),
    [?awaitMatch({ok, #{worker := Node}}, quorate:move_sandbox(id(Id), Node)) || Id <- ?SHARED],
    ok.

relays() ->
    [Pid || Pid <- processes(), quorate_tree_name_table:address(Pid) =/= error].

tree_processes() ->
    [Pid || Pid <- processes(), {Module, _, _} <- [proc_lib:translate_initial_call(Pid)],
            lists:member(Module, [?MODULE, quorate_tree_wrapper, quorate_sandbox])].

%% Fifty at a time.
each(Ids, Config, Fun) ->
    Batches = maps:groups_from_list(fun(Id) -> binary_to_integer(Id) div 50 end, Ids),
    [on(first(Config), fun() ->
         Requests = [erpc:send_request(node(), fun() -> Fun(Id) end) || Id <- Batch],
         lists:foreach(fun erpc:receive_response/1, Requests)
     end) || Batch <- maps:values(Batches)].

with_elixir(Config, Fun) ->
    Elixir = os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))' 2>/dev/null"),
    true = quorate_ct:call(first(Config), code, add_pathz, [filename:join(Elixir, "ebin")]),
    on(first(Config), Fun).

first(Config) -> hd(?config(workers, Config)).

worker(Name, Config) ->
    [Member | _] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), Name, Members,
                               #{cpu => 4000, memory => 4096, sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    true = on(Worker, fun() ->
        {ok, Pid} = quorate_supervisor:start_link(#{name => rooms, registry => quorate_tree,
                                                    prefix => "room:", timeout => ?WAIT_MS}),
        unlink(Pid)
    end),
    Worker.
