%% SPDX-License-Identifier: Apache-2.0
%% Steady churn on a node with an embedded member: servers, trees, plain sandboxes, locks, names and
%% flags come, are used, and go. Each has a new id, and nothing but a few accounts stays, so
%% whatever remains in memory is a leak or a bounded table.
-module(ct_churn).

-export([prepare/0, kinds/0, life/2, operations/1]).

-define(WAIT_MS, 60000).
-define(WAIT, #{timeout => ?WAIT_MS}).
-define(ACCOUNTS, 8).

-type kind() :: server | stream | tree | sandbox | lock | name | flag | status.

%% Once on each node.
-spec prepare() -> ok.
prepare() ->
    {ok, Rooms} = quorate_supervisor:start_link(#{name => ?MODULE, registry => quorate_tree,
                                                  prefix => "room:", tree => #{durable => true}}),
    true = unlink(Rooms),
    ok.

-spec kinds() -> [kind()].
kinds() -> [server, stream, tree, sandbox, lock, name, flag, status].

%% The calls of Quorate's API in one life.
-spec operations(kind()) -> pos_integer().
operations(Kind) ->
    map_get(Kind, #{server => 8, stream => 4, tree => 7, sandbox => 5, lock => 6, name => 3,
                    flag => 2, status => 2}).

%% Runs in a new process, as a web request would. `I' must not repeat in the cluster.
-spec life(kind() | empty_sandbox, pos_integer()) -> ok.
life(Kind, I) ->
    {_, Ref} = spawn_monitor(fun() -> ok = live(Kind, I) end),
    receive {'DOWN', Ref, process, _, Reason} -> normal = Reason, ok
    after 3 * ?WAIT_MS -> error({hangs, Kind, I})
    end.

%% The subscriber exits while its relay is looking for the deleted server.
live(server, I) ->
    Server = {ct_churn_server, key(I)},
    Add = fun() -> call(Server, {add, {ct_churn_server, id("account", I rem ?ACCOUNTS)}}) end,
    1 = Add(),
    {ok, _} = quorate_server:subscribe(Server, ?WAIT),
    ok = await_work(Server, 1),
    ok = sleep(quorate_server:id(Server)),
    ok = quorate_server:unsubscribe(Server),
    2 = Add(),
    {ok, _} = quorate_server:subscribe(Server, ?WAIT),
    ok = await_work(Server, 2),
    quorate_server:delete(Server, ?WAIT_MS);
live(stream, I) ->
    Server = {ct_churn_server, key(I)},
    ok = call(Server, {stream, self()}),
    Job = receive {streaming, Pid} -> Pid end,
    {ok, _} = quorate_server:subscribe(Server, #{replay => true, timeout => ?WAIT_MS}),
    receive {quorate_server, _, {kept, _, [token]}} -> Job ! finish end,
    {ok, _} = quorate_server:peek(Server, ?WAIT),
    quorate_server:delete(Server, ?WAIT_MS);
live(tree, I) ->
    Id = id("room", I),
    Name = {via, quorate_tree, Id},
    Child = #{start => {ct_churn_room, start_link, [key(I)]}, restart => transient},
    {ok, _} = quorate_supervisor:start_child(?MODULE, Child),
    ok = gen_server:cast(Name, move),
    2 = gen_server:call(Name, move, ?WAIT_MS),
    ok = sleep(Id),
    3 = gen_server:call(Name, move, ?WAIT_MS),
    ok = move(Id, any_node(I)),
    gen_server:call(Name, close, ?WAIT_MS);
live(sandbox, I) ->
    Id = id("counter", I),
    {ok, _} = quorate:create_sandbox(Id, ct_counter:spec(), ?WAIT),
    {ok, {ok, 1}} = quorate:call(Id, add, ?WAIT_MS),
    ok = move(Id, any_node(I)),
    {ok, {ok, 2}} = quorate:call(Id, add, ?WAIT_MS),
    quorate:stop_sandbox(Id);
live(empty_sandbox, I) ->
    {ok, _} = quorate:create_sandbox(id("counter", I), ct_counter:spec(), ?WAIT),
    quorate:stop_sandbox(id("counter", I));
live(lock, I) ->
    Id = id("lock", I),
    {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{ttl => ?WAIT_MS, timeout => ?WAIT_MS}),
    {ok, _} = quorate:replicate_state(Id, Epoch, I, #{seq => 1, timeout => ?WAIT_MS}),
    ok = quorate:renew_lock(Id, Epoch, ?WAIT),
    ok = quorate:release_lock(Id, Epoch, ?WAIT),
    ok = quorate:await_unlock(Id, Epoch, ?WAIT),
    quorate:stop_sandbox(Id);
live(name, I) ->
    yes = quorate:register_name(id("name", I), self()),
    true = erpc:call(any_node(I), quorate, whereis_name, [id("name", I)]) =:= self(),
    quorate:unregister_name(id("name", I));
live(flag, I) ->
    {ok, _} = quorate_config_sync:set(#{id("flag", I) => I}),
    {ok, _} = quorate_config_sync:delete(id("flag", I)),
    ok;
live(status, _) ->
    #{quorum := true} = quorate:status(),
    #{} = quorate:perform_health_check(),
    ok.

call(Server, Request) ->
    {ok, Reply} = quorate_server:call(Server, Request, #{request_id => true, timeout => ?WAIT_MS}),
    Reply.

%% The job and the timer of each addition have reported.
await_work(Server, Count) ->
    receive
        {quorate_server, _, {changed, #{jobs := Count, timers := Count}}} -> ok
    after 200 ->
        case quorate_server:peek(Server, ?WAIT) of
            {ok, #{jobs := Count, timers := Count}} -> ok;
            {ok, _} -> await_work(Server, Count)
        end
    end.

%% The request is refused, or has no effect, while the sandbox is starting or has work.
sleep(Id) ->
    true = quorate_ct:await(sleeping, fun() ->
        case quorate:sandbox(Id, ?WAIT) of
            {ok, #{status := sleeping}} -> true;
            {ok, #{status := Status}} -> {Status, quorate:sleep(Id)}
        end
    end),
    ok.

%% A sandbox may answer calls before the log has its start.
move(Id, Node) ->
    {ok, _} = quorate_ct:retry(move, [moving], fun() -> quorate:move_sandbox(Id, Node, ?WAIT) end),
    ok.

id(Kind, I) -> iolist_to_binary([Kind, $:, key(I)]).

%% Of 16 lengths, so that the rounding of heap blocks wastes the same in any mix of lives.
key(I) -> iolist_to_binary([integer_to_list(I) | lists:duplicate(erlang:phash2(I, 16), $-)]).

any_node(I) ->
    Nodes = lists:sort([node() | nodes()]),
    lists:nth(1 + erlang:phash2(I, length(Nodes)), Nodes).
