%% SPDX-License-Identifier: Apache-2.0
%% The ways in which an earlier state of a server returns, and what a delete leaves of it. One
%% member, and a worker for each of two releases; the restore of the cluster replaces them.
-module(earlier_states_SUITE).
-behaviour(quorate_server).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).
-import(ct_reminder, [add/3, items/1]).
-import(ct_rollbacks, [await_removed/1, backup/2, deploy/3, is_running/2, json/2, member/3,
                       roll_back/1, run/2, short/0, sleep/1, sleep_and_wait/1, states/1, worker/4]).

-define(HOUR_MS, 3600000).
-define(SHORT_MS, 3000).
-define(SLOW, #{timeout => 30000}).
-define(DELETE, '$delete_after').
-define(SLEEPERS, 70).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_delete_drops_the_history, an_isolated_delete_drops_the_history, a_revert_to_a_time,
     the_state_is_shown, a_rollback, subscribers_of_a_sleeper,
     a_delete_keeps_only_the_base, one_expired_server,
     timers_for_a_server_without_them, a_periodic_timer_for_an_empty_server, a_merge, an_adoption,
     a_restored_cluster].

init_per_suite(Given) ->
    Context = quorate_ct:start(returning),
    Config = [{context, Context}, {client, quorate_ct:node(Context, "client")} | Given],
    Member = member("q1", [], Config),
    Workers = [{Name, worker(atom_to_list(Name), Vsn, Member, Config)}
               || {Name, Vsn} <- [{old, 1}, {new, 2}]],
    [{member, Member} | Workers ++ Config].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

%% This module is a server, too, which stays awake once it is woken.
options() -> #{delete_after => ?HOUR_MS, sleep_after => ?HOUR_MS}.
init(Key) -> ct_reminder:init(Key).
handle_call(Request, From, Items) -> ct_reminder:handle_call(Request, From, Items).
handle_timer(Name, Payload, Items) -> ct_reminder:handle_timer(Name, Payload, Items).

%% Deleting

%% The request id keeps the sandbox after the delete.
a_delete_drops_the_history(Config) ->
    with(#{name => "deleted", history => true}, Config, fun() ->
        {ok, ok} = add(1, secret, []),
        ok = quorate_server:delete({ct_reminder, 1}, ?SLOW),
        ?assertEqual([], states({ct_reminder, 1})),
        {ok, ok} = add(1, fresh, []),
        {ok, ok} = add(1, secret, [{timer, 'end', {in, 0}, fun(_) -> delete end}]),
        await(deleted, fun() -> states({ct_reminder, 1}) =:= [] end),
        {ok, ok} = add(1, fresh, []),
        {ok, ok} = add(1, fresher, []),
        ?assertEqual([[fresher, fresh], [fresh]], states({ct_reminder, 1})),
        {ok, {_, Bytes}, _} = quorate_chain_store:read(ct_reminder:id(1), 0, 30000),
        ?assertEqual(nomatch, binary:match(Bytes, <<"secret">>))
    end).

an_isolated_delete_drops_the_history(Config) ->
    Server = {ct_isolated_server, 1},
    on(?config(old, Config), fun() ->
        {ok, ok} = quorate_server:call(Server, {add, secret}, ?SLOW#{request_id => true}),
        ok = quorate_server:delete(Server, ?SLOW),
        {ok, ok} = quorate_server:call(Server, {add, fresh}, ?SLOW),
        ?assertMatch([_], states(Server))
    end),
    ?assertMatch(#{<<"state">> := [<<"fresh">>]},
                 json(["state", "show", quorate_server:id(Server)], Config)),
    ok = on(?config(old, Config), fun() -> quorate:stop_sandbox(quorate_server:id(Server)) end).

%% Reverting and reading

a_revert_to_a_time(Config) ->
    Server = {ct_reminder, 1},
    {Id, Time} = with(#{name => "timed", history => true}, Config, fun() ->
        Ms = await(a_gap, fun() -> write_until_gap(Server) end),
        {ok, _, #{version := Version, exact := false}} =
            quorate_server:state_at(Server, {time, Ms}),
        Before = items(1),
        Key = ct_reminder:id(1),
        [?assertEqual({error, Reason}, Revert(At, ?SLOW#{exact => Exact}))
         || Revert <- [fun(A, O) -> quorate_server:revert(Server, A, O) end,
                       fun(A, O) -> quorate:revert_state(Key, A, O) end],
            {At, Exact, Reason} <- [{{time, Ms}, true, {thinned, Version}},
                                    {{time, now_ms() + ?HOUR_MS}, false, {badarg, future_time}},
                                    {{time, Ms}, yes, {badarg, exact}},
                                    {{time, 1}, false, not_found}]],
        ?assertEqual({error, {thinned, Version}}, quorate_server:revert(Server, {time, Ms})),
        ok = quorate_server:revert(Server, {time, now_ms()}, ?SLOW),
        ?assertEqual(Before, items(1)),
        {Key, Ms}
    end),
    ?assertEqual({error, {badarg, future_time}},
                 quorate_ct:ask(?config(client, Config), ?config(member, Config),
                                {state_replicator, revert_state},
                                [Id, {time, now_ms() + ?HOUR_MS}])),
    {78, _, Refusal} = run(["state", "revert", Id, text(Time)], Config),
    ?assertNotEqual(nomatch, string:find(Refusal, "Nothing was reverted")),
    {64, _, Future} = run(["state", "revert", Id, text(now_ms() + ?HOUR_MS)], Config),
    ?assertNotEqual(nomatch, string:find(Future, "in the future")),
    {0, _, _} = run(["state", "revert", Id, text(now_ms()), "--timeout", "30s"], Config),
    on(?config(old, Config), fun() ->
        ok = logger:set_primary_config(level, warning),
        ok = logger:add_primary_filter(?MODULE, {fun(Event, Pid) -> Pid ! Event, stop end, self()}),
        {ok, ok} = add(1, later, []),
        {ok, Older, _} = quorate_server:state_at(Server, {time, Time}),
        ok = quorate_server:revert(Server, {time, Time}, #{exact => false}),
        ok = logger:remove_primary_filter(?MODULE),
        ?assertEqual(Older, items(1)),
        receive #{msg := {"quorate: the revert of" ++ _, [Id | _]}} -> ok
        after 0 -> error(no_warning)
        end
    end).

%% Returns a time whose version was dropped.
write_until_gap(Server) ->
    _ = [{ok, ok} = quorate_server:call(Server, {add, N, []}, ?SLOW) || N <- lists:seq(1, 140)],
    {ok, [_ | Rows]} = quorate_server:history(Server),
    case [Ms - 1 || {#{time := Ms, after_gap := true}, #{time := Before}}
                        <- lists:zip(lists:droplast(Rows), tl(Rows)), Before < Ms] of
        [] -> false;
        Times -> {true, lists:last(Times)}
    end.

the_state_is_shown(Config) ->
    Id = with(#{name => "shown", vsn => 3}, Config, fun() ->
        {ok, ok} = add(1, #{coupon => nil, nil => 1}, []),
        [] = items(2),
        ct_reminder:id(1)
    end),
    #{<<"state">> := State, <<"vsn">> := 3} = json(["state", "show", Id], Config),
    ?assertEqual([#{<<"coupon">> => null, <<"nil">> => 1}], State),
    {0, Text, _} = run(["state", "show", "shown/2"], Config),
    ?assertMatch([_, <<"no saved state">>], string:lexemes(iolist_to_binary(Text), "\n")).

%% Deployments

a_rollback(Config) ->
    #{node := New} = ?config(new, Config),
    with(#{name => "rolled", app => rolled, delete_after => ?HOUR_MS}, Config, fun() ->
        {ok, ok} = add(1, kept, [{timer, later, {in, ?HOUR_MS}, kept}]),
        {ok, Timers} = quorate_server:timers({ct_reminder, 1}),
        ok = deploy(rolled, 1, New),
        {ok, ok} = add(1, dropped, [{cancel, later}, {timer, other, {in, ?HOUR_MS}, dropped}]),
        Now = now_ms(),
        ok = roll_back(rolled),
        ?assertEqual([kept], returned_items(1)),
        %% A call would postpone the deletion, so this is the version that the rollback wrote.
        {ok, Rows} = quorate_server:history({ct_reminder, 1}),
        ?assertMatch([#{timers := 2}], [Row || #{reverted_to := _} = Row <- Rows]),
        ?assert(deletion({ct_reminder, 1}) >= Now + ?HOUR_MS),
        {ok, Returned} = quorate_server:timers({ct_reminder, 1}),
        ?assertEqual([Timer || #{key := later} = Timer <- Timers],
                     [Timer || #{key := Key} = Timer <- Returned, Key =/= ?DELETE])
    end).

subscribers_of_a_sleeper(Config) ->
    #{node := New} = ?config(new, Config),
    Server = {ct_reminder, 1},
    {Id, Page} = with(#{name => "watched", app => watched}, Config, fun() ->
        {ok, ok} = add(1, kept, []),
        Subscriber = page(Server),
        ok = deploy(watched, 1, New),
        {ok, ok} = add(1, dropped, []),
        ok = sleep_and_wait(ct_reminder:id(1)),
        await_page(Subscriber, [dropped, kept]),
        ok = roll_back(watched),
        await_page(Subscriber, [kept]),
        ?assertEqual({ok, [kept]}, quorate_server:peek(Server, ?SLOW)),
        {ct_reminder:id(1), Subscriber}
    end),
    _ = backup(["create"], Config),
    on(?config(old, Config), fun() -> ok = quorate:stop_sandbox(Id), await_page(Page, deleted) end),
    #{<<"outcome">> := <<"created">>} = backup(["restore", "--sandbox", Id], Config),
    on(?config(old, Config), fun() ->
        await_page(Page, [kept]),
        true = exit(Page, kill),
        ok = quorate:stop_sandbox(Id)
    end).

%% A subscriber that leaves its notices in its mailbox.
page(Server) ->
    Self = self(),
    Pid = spawn(fun() ->
        Self ! {self(), quorate_server:subscribe(Server, ?SLOW)},
        timer:sleep(infinity)
    end),
    receive {Pid, Result} -> {ok, _} = Result, Pid end.

await_page(Page, Shown) ->
    true = await({shown, Shown}, fun() ->
        {messages, Messages} = process_info(Page, messages),
        lists:member(lists:last([none | [Notice || {quorate_server, _, Notice} <- Messages]]),
                     [Shown, {changed, Shown}])
    end).

a_delete_keeps_only_the_base(Config) ->
    #{node := New} = ?config(new, Config),
    Server = {ct_reminder, 1},
    with(#{name => "based", app => based, history => true}, Config, fun() ->
        [{ok, ok} = add(1, Item, []) || Item <- [first, base]],
        ok = deploy(based, 1, New),
        {ok, ok} = add(1, secret, []),
        ok = quorate_server:delete(Server, ?SLOW),
        ?assertEqual([[base, first]], states(Server)),
        {ok, ok} = add(1, dropped, []),
        ok = roll_back(based),
        ?assertEqual([base, first], items(1)),
        %% The state that the rollback has dropped goes, too.
        ok = deploy(based, 1, New),
        ok = quorate_server:delete(Server, ?SLOW),
        ?assertEqual([[base, first]], states(Server)),
        {ok, ok} = add(1, fresh, []),
        ok = sleep(ct_reminder:id(1)),
        await(finished, fun() -> element(1, quorate_deployment:finish(based)) =:= ok end),
        await(base_is_gone, fun() ->
            {ok, ok} = add(1, fresh, []),
            not lists:member([base, first], states(Server))
        end)
    end).

%% Without a call, once the server has started again.
returned_items(Key) ->
    await(started, fun() -> is_running(ct_reminder:id(Key), node()) end),
    saved({ct_reminder, Key}).

%% Restores of one server

one_expired_server(Config) ->
    Server = {ct_reminder, 1},
    Id = with(#{name => "expired", delete_after => ?SHORT_MS}, Config, fun() ->
        {ok, ok} = quorate_server:call({?MODULE, "one"}, {add, pears, []}, ?SLOW),
        ok = sleep_and_wait(quorate_server:id({?MODULE, "one"})),
        {ok, ok} = quorate_server:call(Server, {add, apples, []}, ?SLOW),
        ct_reminder:id(1)
    end),
    _ = backup(["create"], Config),
    Sleeper = quorate_server:id({?MODULE, "one"}),
    on(?config(old, Config), fun() ->
        await_removed(Id),
        ok = quorate:stop_sandbox(Sleeper),
        await_removed(Sleeper)
    end),
    Now = now_ms(),
    [#{<<"outcome">> := <<"created">>} = backup(["restore", "--sandbox", Each], Config)
     || Each <- [Sleeper, Id]],
    on(?config(old, Config), fun() ->
        await_removed(Id),
        ?assert(now_ms() >= Now + ?SHORT_MS),
        ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(Sleeper)),
        ?assert(deletion({?MODULE, "one"}) >= Now + ?HOUR_MS),
        ?assertEqual({ok, [pears]}, quorate_server:call({?MODULE, "one"}, items, ?SLOW))
    end).

%% The module of the server that exists has neither handle_timer/3 nor `delete_after'.
timers_for_a_server_without_them(Config) ->
    Id = with(#{name => "untimed"}, Config, fun() ->
        {ok, ok} = add(1, apples, [{timer, later, {every, ?HOUR_MS}, x}]),
        ct_reminder:id(1)
    end),
    _ = backup(["create"], Config),
    on(?config(old, Config), fun() ->
        ok = quorate:stop_sandbox(Id),
        await_removed(Id),
        {ok, ok} = ct_server:run(1, fun(_, _) -> {reply, ok, [pears]} end)
    end),
    #{<<"outcome">> := <<"replaced">>} = backup(["restore", "--sandbox", Id], Config),
    on(?config(old, Config), fun() ->
        ?assertMatch({ok, [#{key := later, every := ?HOUR_MS}]},
                     quorate_server:timers({ct_reminder, 1})),
        {ok, _, Options} = quorate_chain_store:read(Id, 0, 30000),
        ?assertMatch(#{timers := true}, Options),
        ?assertEqual([apples], ct_server:saved(1))
    end).

%% A read has created the server again.
a_periodic_timer_for_an_empty_server(Config) ->
    Server = {?MODULE, "empty"},
    Id = quorate_server:id(Server),
    Call = fun(Request) -> {ok, _} = quorate_server:call(Server, Request, ?SLOW) end,
    Timers = [{timer, a, {every, ?HOUR_MS}, x}, {timer, b, {cron, "0 0 29 2 */7", "UTC"}, x}],
    on(?config(old, Config), fun() -> Call({add, apples, Timers}) end),
    _ = backup(["create"], Config),
    on(?config(old, Config), fun() ->
        ok = quorate:stop_sandbox(Id),
        await_removed(Id),
        Call(items)
    end),
    #{<<"outcome">> := <<"replaced">>} = backup(["restore", "--sandbox", Id], Config),
    on(?config(old, Config), fun() ->
        ?assertMatch({ok, _, #{timers := true}}, quorate_chain_store:read(Id, 0, 30000)),
        ?assertEqual([apples], saved(Server)),
        ok = quorate:stop_sandbox(Id)
    end).

%% Whole clusters

%% The label that one server needs stays behind, so it can't start.
a_merge(Config) ->
    Nodes = [ct_nodes:start(?config(context, Config), Name) || Name <- ["ann", "bob"]],
    [Target, Source] = ct_nodes:by_age(Nodes),
    Options = #{history => true, delete_after => ?HOUR_MS,
                placement => #{required => #{zone => a}}},
    [ok = on(Node, fun() -> ct_reminder:configure(Options) end) || Node <- Nodes],
    Call = fun(Request) ->
        quorate_server:call({?MODULE, "both"}, Request, ?SLOW#{request_id => true})
    end,
    {ok, []} = on(Target, fun() -> Call(items) end),
    Reads = fun() ->
        Server = {ct_reminder, 1},
        {ok, Timers} = quorate_server:timers(Server),
        {states(Server), [Timer || #{key := later} = Timer <- Timers],
         [element(2, quorate:F(ct_reminder:id(1))) || F <- [recover_state, get_state]]}
    end,
    Before = on(Source, fun() ->
        {ok, ok} = Call({add, saved, [{timer, later, {in, ?HOUR_MS}, x}]}),
        ok = quorate:label_worker(node(), #{zone => a}),
        [{ok, ok} = add(1, Item, [{timer, later, {in, ?HOUR_MS}, x}]) || Item <- [first, second]],
        Reads()
    end),
    ?assertMatch({[[second, first], [first]], [_], _}, Before),
    Now = now_ms(),
    Sleeper = {?MODULE, "sleeper"},
    Pages = [{Node, on(Node, fun() -> page(Sleeper) end)} || Node <- Nodes],
    Add = fun(Item) -> {ok, ok} = quorate_server:call(Sleeper, {add, Item, []}, ?SLOW) end,
    ok = on(Source, fun() -> Add(apart), sleep_and_wait(quorate_server:id(Sleeper)) end),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    [on(Node, fun() -> await_page(Page, [apart]) end) || {Node, Page} <- Pages],
    on(Target, fun() -> Add(merged) end),
    [on(Node, fun() -> await_page(Page, [merged, apart]) end) || {Node, Page} <- Pages],
    on(Target, fun() ->
        Both = {?MODULE, "both"},
        await(resolved, fun() -> saved(Both) =:= [saved] end),
        ?assertMatch({ok, [#{key := later}, #{key := ?DELETE}]}, quorate_server:timers(Both)),
        ?assert(deletion(Both) >= Now + ?HOUR_MS),
        ?assertEqual(Before, Reads()),
        ?assertMatch({ok, #{status := unplaced}}, quorate:sandbox(ct_reminder:id(1))),
        ok = quorate:label_worker(node(), #{zone => a}),
        await(started, fun() -> is_running(ct_reminder:id(1), node()) end),
        ?assert(deletion({ct_reminder, 1}) >= Now + ?HOUR_MS),
        ?assertEqual([second, first], items(1))
    end),
    [ok = quorate_ct:kill_node(?config(context, Config), Node) || Node <- Nodes].

an_adoption(Config) ->
    #{postgres := Server} = Context = quorate_ct:with_postgres(?config(context, Config)),
    File = filename:join(maps:get(work, Context), "adoption.url"),
    ok = file:write_file(File, test_postgres:url(Server)),
    ok = file:change_mode(File, 8#600),
    Args = ["--postgres-url-file", File, "--state-store", "postgres"],
    Ask = fun(Member, Function, Arguments) ->
        quorate_ct:ask(?config(client, Config), Member, {store_manager, Function}, Arguments)
    end,
    Lost = member("p1", Args, Config),
    Worker = worker("p1_worker", 1, Lost, Config),
    Due = on(Worker, fun fill/0),
    %% A change is answered once the entries before it are in the database.
    ok = on(Worker, fun() ->
        quorate:change_sandbox(quorate_server:id({?MODULE, 1}), #{priority => 7})
    end),
    #{cluster := Cluster} = Ask(Lost, status, []),
    ok = end_cluster(Lost, [Worker], Due, Config),
    New = member("p2", ["--await-restore", "true" | Args], Config),
    Now = now_ms(),
    await(adopted, fun() ->
        case Ask(New, adopt, [#{cluster => Cluster, force => true}]) of
            {ok, #{done := IsDone}} -> IsDone;
            {error, _} -> false
        end
    end),
    ok = check_filled(Now, New, Config),
    ok = quorate_ct:kill_member(Context, New),
    %% With STORE=postgres it is the server of the whole suite.
    test_postgres:is_chosen() orelse (ok = test_postgres:kill(Server)).

a_restored_cluster(Config) ->
    Old = ?config(old, Config),
    ok = on(?config(new, Config), fun() -> ct_reminder:configure(short()) end),
    Due = on(Old, fun fill/0),
    _ = backup(["create"], Config),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = backup(["list"], Config),
    ok = end_cluster(?config(member, Config), [Old, ?config(new, Config)], Due, Config),
    New = member("q2", ["--await-restore", "true"], Config),
    Now = now_ms(),
    _ = backup(["restore", "--cluster", Cluster], [{member, New} | Config]),
    check_filled(Now, New, Config).

%% Sleeping servers: most have no timer but that of `delete_after', one has a timer that is due
%% soon, and one is to be deleted soon. Returns when both are overdue.
fill() ->
    ok = ct_reminder:configure(short()),
    Put = fun(Server, Actions) ->
        {ok, ok} = quorate_server:call(Server, {add, saved, Actions}, ?SLOW),
        ok = sleep_and_wait(quorate_server:id(Server))
    end,
    _ = test_release:each(fun(Key) -> Put({?MODULE, Key}, []) end, lists:seq(1, ?SLEEPERS)),
    Put({?MODULE, "later"}, [{timer, later, {in, ?HOUR_MS div 2}, x}]),
    Put({?MODULE, "due"}, [{timer, due, {in, 2 * ?SHORT_MS}, x}]),
    Put({ct_reminder, 1}, []),
    deletion({ct_reminder, 1}).

end_cluster(Member, Workers, Due, Config) ->
    Context = ?config(context, Config),
    ok = quorate_ct:kill_member(Context, Member),
    [ok = quorate_ct:kill_node(Context, Worker) || Worker <- Workers],
    await(overdue, fun() -> now_ms() > Due end),
    ok.

check_filled(Since, #{port := Port} = Member, Config) ->
    Worker = worker("worker" ++ integer_to_list(Port), 1, Member, Config),
    on(Worker, fun() ->
        await(fired, fun() -> saved({?MODULE, "due"}) =:= [{due, x}, saved] end),
        await_removed(ct_reminder:id(1)),
        ?assert(now_ms() >= Since + 2 * ?SHORT_MS),
        Sleepers = [{?MODULE, Key} || Key <- ["later" | lists:seq(1, ?SLEEPERS)]],
        ?assertEqual([], [Row || Server <- Sleepers,
                                 {ok, Row} <- [quorate:sandbox(quorate_server:id(Server))],
                                 map_get(status, Row) =/= sleeping]),
        Deletion = deletion({?MODULE, 1}),
        ?assert(Deletion >= Since + ?HOUR_MS),
        ?assertMatch({ok, [#{key := later}, _]}, quorate_server:timers({?MODULE, "later"})),
        %% The owner stores the time that the members have shown.
        {ok, _} = quorate:wake(quorate_server:id({?MODULE, 1}), ?SLOW),
        ?assertMatch({ok, _, #{next_timer := Deletion}},
                     quorate_server:state_at({?MODULE, 1}, latest)),
        ?assertEqual([{ok, [saved]}],
                     lists:usort(test_release:each(fun(Server) ->
                         quorate_server:call(Server, items, ?SLOW)
                     end, Sleepers)))
    end),
    quorate_ct:kill_node(?config(context, Config), Worker).

%% On a worker

now_ms() -> os:system_time(millisecond).

saved(Server) ->
    case quorate_server:state_at(Server, latest) of
        {ok, State, _} -> State;
        {error, Reason} -> Reason
    end.

deletion(Server) ->
    {ok, Timers} = quorate_server:timers(Server),
    hd([At || #{key := ?DELETE, at := At} <- Timers]).

%% Nodes and commands

%% Runs a function on the old worker, with these options of the servers on both workers.
with(Options, Config, Fun) ->
    [on(?config(Name, Config), fun() ->
         ok = ct_reminder:configure(Options),
         ok = ct_server:configure(#{options => Options})
     end) || Name <- [old, new]],
    on(?config(old, Config), Fun).

text(Ms) -> calendar:system_time_to_rfc3339(Ms, [{unit, millisecond}, {offset, "Z"}]).
