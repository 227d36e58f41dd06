%% SPDX-License-Identifier: Apache-2.0
%% The route cache: calls by id to another node need no member, and are delivered at most once.
%% The first worker calls; the sandboxes run on the second.
-module(routes_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 30000).
%% Of a session (quorate_routes.hrl).
-define(UNTIL, 1).
-define(USED_AT, 3).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [calls_ask_no_member, an_undelivered_call_is_sent_again, exit_reason_noproc_is_no_proof,
     a_reply_to_the_pid_of_the_caller_arrives,
     no_route_to_a_dead_child, a_move_waits_for_a_cached_caller, moves_and_sleep_lose_no_call,
     via_follows_every_change, a_session_stays_warm, warm_sessions_are_limited,
     the_cache_is_bounded, listed_by_prefix_shown_and_stopped, a_wake_up_keeps_the_state,
     placed_close_to_a_node, a_frozen_caller_blocks_no_move,
     calls_reach_the_successor_of_a_frozen_owner].

init_per_suite(Config) ->
    %% A frozen worker is to stay.
    Config1 = ct_cluster:start(quorate_ct:start(routes), ["--on-hung-worker", "report"], Config),
    Config2 = ct_cluster:workers(["caller", "owner", "other"], #{}, [?MODULE], Config1),
    %% The rebalancer would take sandboxes away from the owner.
    ok = quorate_ct:call(hd(?config(workers, Config2)), quorate, pause_moves, [3600000]),
    Config2.

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    [Caller, #{node := Owner} | _] = ?config(workers, Config),
    Id = atom_to_binary(Case),
    Options = #{checkpoint => #{}, restarts => #{max => 1000}, timeout => ?WAIT_MS},
    {ok, _} = quorate_ct:call(Caller, quorate, create_sandbox,
                              [Id, {?MODULE, start_link, []}, Options]),
    {ok, _} = quorate_ct:call(Caller, ?MODULE, move, [Id, Owner]),
    [{id, Id} | Config].

end_per_testcase(_, _) ->
    ok.

calls_ask_no_member(Config) ->
    on_caller(Config, fun(Id, _) ->
        Calls = fun() ->
            [{{ok, 0}, 0} = {call(Id, get), gen_server:call(via(Id), get)}
             || _ <- lists:seq(1, 100)]
        end,
        %% A loaded machine may be late with a session, and then a member is asked.
        ?assert(lookups(Calls) < 20),
        ok = quorate_routes:clear(),
        ok = quorate_lookup:set(cluster),
        Uncached = lookups(Calls),
        ok = quorate_lookup:set(memory),
        ?assert(Uncached >= 200),
        ?assertEqual([], ets:lookup(quorate_routes, Id))
    end).

%% The holder is suspended until the call has met the dead process.
an_undelivered_call_is_sent_again(Config) ->
    on_caller(Config, fun(Id, _) ->
        {Pid, Holder} = cached(Id),
        ok = sys:suspend(Holder),
        [{route, _, _, _, _, Session}] = ets:lookup(quorate_routes, Id),
        [ok = atomics:put(Session, I, erlang:monotonic_time(millisecond) + 500) || I <- [1, 2]],
        Monitor = monitor(process, Pid),
        true = exit(Pid, kill),
        receive {'DOWN', Monitor, _, _, killed} -> ok end,
        Call = async(fun() -> call(Id, add) end),
        true = quorate_ct:await(asked, fun() ->
            lists:keymember('$gen_call', 1, mailbox(Holder))
        end),
        ok = sys:resume(Holder),
        ?assertEqual({ok, 1}, result(Call)),
        [begin
             ?assertEqual({error, {ended, crashed}}, call(Id, {exit, self(), crashed})),
             ?assertMatch({ok, _}, call(Id, get))
         end || _ <- lists:seq(1, 20)]
    end).

exit_reason_noproc_is_no_proof(Config) ->
    on_caller(Config, fun(Id, _) ->
        _ = cached(Id),
        ?assertEqual({error, {ended, noproc}}, call(Id, {exit, self(), noproc})),
        %% Until the restart, the next call may find the same dead process, with the same doubt.
        ?assertEqual({ok, 0}, quorate_ct:await(restarted, fun() ->
            Answer = call(Id, get),
            Answer =/= {error, {ended, noproc}} andalso {true, Answer}
        end)),
        ?assertEqual({messages, [delivered]}, process_info(self(), messages))
    end).

%% As from code that is older than aliases, and from a hand-written loop.
a_reply_to_the_pid_of_the_caller_arrives(Config) ->
    on_caller(Config, fun(Id, [Owner, _]) ->
        {Pid, _} = cached(Id),
        Watchers = fun() -> erpc:call(Owner, erlang, process_info, [Pid, monitored_by]) end,
        Count = fun() -> length([P || P <- element(2, Watchers()), node(P) =:= node()]) end,
        ?assertEqual({ok, by_pid}, quorate:call(Id, reply_by_pid, 10000)),
        true = quorate_ct:await(only_the_holder, fun() -> Count() =:= 1 end),
        ?assertEqual({messages, []}, process_info(self(), messages))
    end).

%% The case is the holder. The sandbox is suspended, so its child stays in the table of the node.
no_route_to_a_dead_child(Config) ->
    on_caller(Config, fun(Id, [Owner, _]) ->
        {Pid, _} = cached(Id),
        {links, [Sandbox]} = erpc:call(Owner, erlang, process_info, [Pid, links]),
        {ok, Grants} = erpc:call(Owner, quorate_route_grants, start, [self()]),
        IsGranted = fun() ->
            Grants ! {grant, Id, Pid, 0},
            receive {granted, Id, Pid, Answer} -> Answer end
        end,
        ?assert(IsGranted()),
        ok = sys:suspend(Sandbox),
        Monitor = monitor(process, Pid),
        true = exit(Pid, kill),
        receive {'DOWN', Monitor, _, _, killed} -> ok end,
        ?assertNot(IsGranted()),
        ok = sys:resume(Sandbox)
    end).

a_move_waits_for_a_cached_caller(Config) ->
    on_caller(Config, fun(Id, [_, Other]) ->
        {Pid, Way} = entered(Id),
        Move = async(fun() -> move(Id, Other) end),
        ok = await_revoked(Id),
        %% Far longer than the handover waits for calls that it doesn't know of.
        ok = timer:sleep(100),
        Tag = monitor(process, Pid),
        ok = quorate_gate:send(Way, Pid, {'$gen_call', {self(), Tag}, add}),
        ?assertEqual({Tag, 1}, receive First -> First end),
        ?assertMatch({ok, #{worker := Other}}, result(Move)),
        ?assertEqual({ok, 1}, call(Id, get))
    end).

moves_and_sleep_lose_no_call(Config) ->
    on_caller(Config, fun(Id, [Owner, Other]) ->
        Add = fun Add(Count) ->
            receive stop -> Count after 1 -> {ok, _} = call(Id, add), Add(Count + 1) end
        end,
        Callers = [async(fun() -> Add(0) end) || _ <- lists:seq(1, 4)],
        [begin
             _ = move(Id, To),
             _ = cached(Id),
             _ = quorate:sleep(Id),
             {ok, _} = quorate:wake(Id, #{timeout => ?WAIT_MS})
         end || _ <- lists:seq(1, 3), To <- [Other, Owner]],
        [Pid ! stop || {Pid, _} <- Callers],
        Count = lists:sum([result(Caller) || Caller <- Callers]),
        ?assertEqual({ok, Count}, call(Id, get))
    end).

via_follows_every_change(Config) ->
    on_caller(Config, fun(Id, [_, Other]) ->
        {via, quorate, Name} = via(Id),
        {First, _} = cached(Id),
        ?assertEqual(First, quorate:whereis_name(Name)),
        {ok, #{pid := Second}} = move(Id, Other),
        ?assertEqual(Second, quorate:whereis_name(Name)),
        %% The route is closed before the process exits, not because it has.
        Self = self(),
        {ok, ok} = call(Id, {at_exit, fun() ->
            Self ! {at_exit, erpc:call(node(Self), ets, lookup, [quorate_routes, Id])}
        end}),
        ok = quorate:stop_sandbox(Id),
        ?assertEqual([], receive {at_exit, Routes} -> Routes end),
        ?assertEqual(undefined, quorate:whereis_name(Name)),
        ?assertEqual({error, not_found}, call(Id, get)),
        ?assertEqual([], erpc:call(Other, ets, match, [quorate_route_grants, {{Id, '_', '_'}}]))
    end).

%% The time of the last call is set, so that the case doesn't depend on its own speed.
a_session_stays_warm(Config) ->
    on_caller(Config, fun(Id, _) ->
        Before = quorate_deadline:now_ms(),
        {Holder, Session} = session(Id),
        ?assert(atomics:get(Session, ?USED_AT) >= Before),
        ok = atomics:put(Session, ?USED_AT, quorate_deadline:in(3600000)),
        ok = await_warm(Holder),
        Later = quorate_deadline:in(600),
        true = quorate_ct:await(renewed, fun() -> atomics:get(Session, ?UNTIL) > Later end),
        ok = cool(Holder, Session),
        true = quorate_ct:await(expired, fun() ->
            atomics:get(Session, ?UNTIL) < quorate_deadline:in(-100)
        end)
    end).

warm_sessions_are_limited(Config) ->
    on_caller(Config, fun(Id, _) ->
        {Holder, Session} = session(Id),
        [ok = cool(Pid, Other) || {route, _, _, _, Pid, Other} <- ets:tab2list(quorate_routes)],
        true = quorate_ct:await(all_cold, fun() -> warm() =:= [] end),
        Others = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, 8)],
        true = ets:insert(quorate_route_holder,
                          [{{warm, Place}, Pid} || {Place, Pid} <- lists:enumerate(Others)]),
        ok = atomics:put(Session, ?USED_AT, quorate_deadline:in(3600000)),
        true = quorate_ct:await(renewed, fun() -> gen_server:call(Holder, renew, ?WAIT_MS) end),
        ?assertEqual(lists:sort(Others), lists:sort(warm())),
        [true = exit(Pid, kill) || Pid <- Others],
        ok = await_warm(Holder),
        ok = cool(Holder, Session)
    end).

the_cache_is_bounded(Config) ->
    on_caller(Config, fun(Id, [Owner, _]) ->
        {Pid, Holder} = cached(Id),
        [Route] = ets:lookup(quorate_routes, Id),
        ok = quorate_routes:clear(),
        Foreign = setelement(5, Route, self()),
        [ets:insert(quorate_routes, setelement(2, Foreign, N)) || N <- lists:seq(1, 100000)],
        _ = cached(Id),
        receive {'$gen_cast', {evict, _}} -> ok = quorate_routes:clear() end,
        _ = cached(Id),
        ok = gen_server:cast(Holder, {evict, Pid}),
        true = quorate_ct:await(released, fun() ->
            erpc:call(Owner, ets, match, [quorate_route_grants, {{Id, '_', '_'}}]) =:= []
        end),
        ?assertEqual([], ets:lookup(quorate_routes, Id)),
        ?assertEqual({ok, 0}, call(Id, get))
    end).

listed_by_prefix_shown_and_stopped(Config) ->
    on_caller(Config, fun(_, _) ->
        [{ok, _} = quorate:create_sandbox(Id, {?MODULE, start_link, []}, #{timeout => ?WAIT_MS})
         || Id <- ["cart", "cart/1", "cart/2", "cart0"]],
        List = fun(Options) ->
            [Id || #{id := Id} <- quorate:sandboxes(Options#{consistency => linearizable})]
        end,
        ?assertEqual([<<"cart/1">>, <<"cart/2">>], List(#{prefix => "cart/"})),
        ?assertEqual([<<"cart/2">>], List(#{prefix => "cart/", 'after' => "cart/1"})),
        ?assertEqual([<<"cart">>], List(#{prefix => cart, limit => 1})),
        ?assertEqual(List(#{}), List(#{prefix => <<>>})),
        ?assertEqual({error, {badarg, prefix}}, quorate:sandboxes(#{prefix => 1.5}))
    end),
    {0, Shown, _} = command(Config, ["sandbox", "show", "cart/1"]),
    ?assertMatch({match, _}, re:run(Shown, "status\\W+running")),
    ?assertMatch({0, _, _}, command(Config, ["sandbox", "stop", "cart/1"])),
    ?assertMatch({78, _, _}, command(Config, ["sandbox", "show", "cart/1"])),
    {0, Listed, _} = command(Config, ["sandboxes", "--prefix", "cart/"]),
    ?assertEqual({match, [["cart/2"]]}, re:run(Listed, "cart\\S*", [global, {capture, all, list}])).

%% A replica that is slow to answer makes the seal write, so this tries until none was.
a_wake_up_keeps_the_state(Config) ->
    on_caller(Config, fun(Id, _) ->
        {ok, 1} = call(Id, add),
        true = quorate_ct:await(kept, fun() ->
            true = quorate_ct:await(asleep, fun() ->
                _ = quorate:sleep(Id),
                {ok, #{status := Status}} = quorate:sandbox(Id),
                Status =:= sleeping
            end),
            {ok, #{epoch := Epoch, version := Version}} = call(Id, context),
            ?assertEqual({Epoch, 0}, Version),
            ?assertEqual({ok, 1, Version}, quorate:recover_state(Id)),
            case quorate:get_state(Id) of
                {ok, 1, Stored} -> Stored < Version;
                {error, not_found} -> false % this member's replica is the slow one
            end
        end)
    end).

%% The members get the round trips of a slow link as if the workers had measured them.
placed_close_to_a_node(Config) ->
    [#{node := Caller}, #{node := Owner}, #{node := Other}] = Workers = ?config(workers, Config),
    Explained = fun(Target) -> on_caller(Config, fun(_, _) -> explained(Target) end) end,
    true = quorate_ct:await(measured, fun() ->
        {_, #{Caller := {150.0, 0}} = Rows} = Explained(caller),
        is_integer(element(2, maps:get(Owner, Rows)))
    end),
    Far = [#{'db@far' => 200000}, #{'db@far' => 40000}, #{'db@far' => 400}],
    [ok = quorate_ct:call(W, sys, suspend, [quorate_round_trips]) || W <- Workers],
    [ok = quorate_ct:call(W, quorate_node_table, put_round_trips, [Trips])
     || {W, Trips} <- lists:zip(Workers, Far)],
    Expected = #{Caller => {0 / 1, 200000}, Owner => {30.0, 40000}, Other => {135.0, 400}},
    true = quorate_ct:await(reported, fun() -> Explained('db@far') =:= {Other, Expected} end),
    [ok = quorate_ct:call(W, sys, resume, [quorate_round_trips]) || W <- Workers],
    on_caller(Config, fun(_, _) ->
        ?assertEqual({error, {badarg, {placement, close_to}}},
                     quorate:create_sandbox(bad, {?MODULE, start_link, []},
                                            #{placement => #{close_to => nowhere}})),
        {ok, _} = quorate:create_sandbox(shown, {?MODULE, start_link, []},
                                         #{placement => #{close_to => caller}})
    end),
    {0, Table, _} = command(Config, ["explain", "shown"]),
    ?assertMatch({match, _}, re:run(Table, "CLOSENESS +ROUND_TRIP_US")).

a_frozen_caller_blocks_no_move(Config) ->
    [Caller, Owner, #{node := Other}] = ?config(workers, Config),
    Id = ?config(id, Config),
    _ = quorate_ct:call(Caller, ?MODULE, cached, [Id]),
    ok = quorate_ct:signal(maps:get(os_pid, Caller), "STOP"),
    Moved = quorate_ct:call(Owner, ?MODULE, move, [Id, Other]),
    ok = quorate_ct:signal(maps:get(os_pid, Caller), "CONT"),
    {ok, #{pid := Pid}} = Moved,
    ?assertEqual(Pid, quorate_ct:call(Caller, quorate, whereis_name, [element(3, via(Id))])).

%% The connection stays, and nothing revokes the route: the end of the session has to do.
calls_reach_the_successor_of_a_frozen_owner(Config) ->
    [Caller, #{node := Frozen} = Owner, _] = ?config(workers, Config),
    Id = ?config(id, Config),
    _ = quorate_ct:call(Caller, ?MODULE, cached, [Id]),
    ok = quorate_ct:signal(maps:get(os_pid, Owner), "STOP"),
    on_caller(Config, fun(_, _) ->
        true = quorate_ct:await(successor, fun() ->
            case quorate:sandbox(Id) of
                {ok, #{status := running, worker := Worker}} -> Worker =/= Frozen;
                _ -> false
            end
        end),
        ?assertNotEqual(Frozen, node(quorate:whereis_name(element(3, via(Id))))),
        ?assertEqual({ok, 1}, call(Id, add))
    end),
    ok = quorate_ct:signal(maps:get(os_pid, Owner), "CONT").

%% Helpers

on_caller(Config, Fun) ->
    [Caller | Others] = ?config(workers, Config),
    ok = quorate_ct:load(Caller, [quorate_ct]),
    Arguments = [?config(id, Config), [Node || #{node := Node} <- Others]],
    quorate_ct:call(Caller, erlang, apply, [Fun, Arguments]).

command(Config, Args) ->
    #{work := Work} = Context = ?config(context, Config),
    #{node := Node, port := Port} = hd(?config(members, Config)),
    quorate_ct:run(Context, quorate,
                   Args ++ ["--cookie-file", filename:join(Work, "cookie"), "--timeout", "30000",
                            "--target", lists:concat([Node, "=127.0.0.1:", Port])]).

call(Id, Request) -> quorate:call(Id, Request, ?WAIT_MS).

via(Id) -> quorate:via(Id, ?WAIT_MS).

move(Id, To) -> quorate:move_sandbox(Id, To, #{timeout => ?WAIT_MS}).

%% Calls until this node has a route, or owns the sandbox.
cached(Id) ->
    {ok, _} = call(Id, get),
    case {ets:lookup(quorate_routes, Id), quorate_lookup:own_sandbox(Id)} of
        {[{route, Id, Pid, _, Holder, _}], _} -> {Pid, Holder};
        {[], undefined} -> cached(Id);
        {[], Pid} -> {Pid, none}
    end.

session(Id) ->
    {_, {route, {route, _, _, _, Holder, Session}} = Way} = entered(Id),
    ok = quorate_gate:leave(Way),
    {Holder, Session}.

warm() -> [Holder || {{warm, _}, Holder} <- ets:tab2list(quorate_route_holder)].

await_warm(Holder) ->
    true = quorate_ct:await(warm, fun() ->
        gen_server:call(Holder, renew, ?WAIT_MS) andalso lists:member(Holder, warm())
    end),
    ok.

cool(Holder, Session) ->
    ok = atomics:put(Session, ?USED_AT, quorate_deadline:in(-60000)),
    true = quorate_ct:await(cold, fun() -> not lists:member(Holder, warm()) end),
    ok.

entered(Id) ->
    _ = cached(Id),
    case quorate_gate:known(any, Id, ?WAIT_MS) of
        {ok, Pid, Way} -> {Pid, Way};
        none -> entered(Id)
    end.

%% Returns the worker of a new sandbox, and the closeness and round trip of each worker.
explained(Target) ->
    {ok, #{worker := Worker}} =
        quorate:create_sandbox(close, {?MODULE, start_link, []},
                               #{placement => #{close_to => Target}, timeout => ?WAIT_MS}),
    {ok, #{candidates := Rows}} = quorate:explain(close),
    ok = quorate:stop_sandbox(close),
    {Worker, maps:from_list([{Node, {Points, Us}} || #{node := Node, closeness := Points,
                                                       round_trip_us := Us} <- Rows])}.

%% Renews the session meanwhile: the owner waits for callers only until 500 ms after its end.
await_revoked(Id) ->
    _ = quorate_routes:find(Id, ?WAIT_MS),
    case ets:member(quorate_routes, Id) of
        true -> receive after 1 -> await_revoked(Id) end;
        false -> ok
    end.

%% How often a function asks the members for an owner.
lookups(Fun) ->
    {module, _} = code:ensure_loaded(quorate_client),
    1 = erlang:trace_pattern({quorate_client, sandbox, 2}, true, [call_count]),
    _ = Fun(),
    {call_count, Count} = erlang:trace_info({quorate_client, sandbox, 2}, call_count),
    1 = erlang:trace_pattern({quorate_client, sandbox, 2}, false, [call_count]),
    Count.

mailbox(Pid) ->
    element(2, process_info(Pid, messages)).

async(Fun) ->
    spawn_monitor(fun() -> exit({result, Fun()}) end).

result({_, Monitor}) ->
    receive {'DOWN', Monitor, _, _, Reason} -> {result, Result} = Reason, Result end.

%% The sandbox: a counter that only checkpoints save.

start_link(Context) -> gen_server:start_link(?MODULE, Context, []).

init(#{state := Saved} = Context) ->
    _ = put(context, Context),
    _ = process_flag(trap_exit, true),
    case Saved of
        {ok, Count} -> {ok, Count};
        undefined -> {ok, 0}
    end.

handle_call(get, _, Count) -> {reply, Count, Count};
handle_call(reply_by_pid, {Pid, Tag}, Count) -> Pid ! {Tag, by_pid}, {noreply, Count};
handle_call(context, _, Count) -> {reply, erlang:get(context), Count};
handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call({at_exit, Fun}, _, Count) -> _ = put(at_exit, Fun), {reply, ok, Count};
handle_call({exit, Witness, Reason}, _, Count) -> Witness ! delivered, {stop, Reason, Count}.

terminate(_, _) ->
    is_function(erlang:get(at_exit)) andalso (erlang:get(at_exit))().
