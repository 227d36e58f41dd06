%% SPDX-License-Identifier: Apache-2.0
%% What users of OTP expect of sandboxes that are neither servers nor trees. The two workers have
%% different releases of the same applications.
-module(plain_sandboxes_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).

-define(WAIT_MS, 30000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [get_or_start_after_an_exit, a_quick_child_runs_once, losers_wait_for_the_start,
     the_first_restart_is_noticed, an_isolated_restart_overwrites_nothing,
     lost_state_is_reported, another_supervisor_restarts, a_drain_names_failed_starts,
     close_to_a_hidden_node, a_release_names_standalone_members, restarts_pause_a_deployment,
     usual_restarts_pause_nothing, no_exit_in_a_rollback_is_final, a_new_spec_during_a_start,
     an_isolated_failed_call_restarts, close_to_a_member_says_why_not].

init_per_suite(Given) ->
    Context = quorate_ct:start(plain),
    [Member] = Members = quorate_ct:members(Context, ["q1"], ct_cluster:long_leases()),
    Config = ct_cluster:with(Context, Members, Given),
    Start = fun(Name, Vsn) ->
        Node = quorate_ct:node(Context, atom_to_list(Name)),
        Apps = maps:from_keys([broken, restless, undone], #{vsn => Vsn}),
        ok = quorate_ct:call(Node, test_release, install, [Apps]),
        _ = quorate_ct:await_worker(?config(client, Config), Member,
                                    quorate_ct:attach(Node, Members, #{})),
        on(Node, fun() -> await_offers(list_to_integer(Vsn)) end),
        {Name, Node}
    end,
    Old = Start(old, "1"),
    [Old, Start(new, "2") | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

end_per_testcase(_, Config) ->
    ok = on(?config(old, Config), fun() -> quorate:uncordon(node()) end),
    quorate_ct:stop_sandboxes(?config(client, Config), hd(?config(members, Config))).

get_or_start_after_an_exit(Config) ->
    on(?config(old, Config), fun() ->
        Options = #{restarts => #{max => 1000}, timeout => ?WAIT_MS},
        {ok, _} = quorate_supervisor:start_link(Options#{name => rooms}),
        Spec = #{id => room, start => {ct_plain, start_link, []}, restart => transient},
        Ways = [fun() -> quorate_supervisor:start_child(rooms, Spec) end,
                fun() -> quorate:ensure_sandbox(ensured, Spec, Options) end,
                fun() -> quorate:create_sandbox(created, Spec, Options) end],
        [?assertEqual(ok, gen_server:stop(pid(Get()), Reason, ?WAIT_MS))
         || Get <- Ways, _ <- lists:seq(1, 15), Reason <- [normal, crash]]
    end).

a_quick_child_runs_once(Config) ->
    on(?config(old, Config), fun() ->
        _ = [quorate:ensure_sandbox(N, {?MODULE, start_quick, [self()]}, #{timeout => ?WAIT_MS})
             || N <- [1, 2, 3]],
        ?assertEqual([<<"1">>, <<"2">>, <<"3">>], lists:sort([receive {ran, Id} -> Id end
                                                              || _ <- [1, 2, 3]])),
        receive {ran, Again} -> error({ran_twice, Again}) after 0 -> ok end
    end).

losers_wait_for_the_start(Config) ->
    on(?config(old, Config), fun() ->
        {ok, _} = quorate_supervisor:start_link(#{name => slow, await_start => true,
                                                  checkpoint => #{}, timeout => ?WAIT_MS}),
        Self = self(),
        Init = fun() -> Self ! {starts, self()}, receive continue -> ok end end,
        Spec = #{id => <<"a">>, start => {ct_plain, start_with, [Init]}},
        Start = fun(Options) -> quorate_supervisor:start_child(slow, Spec, Options) end,
        _ = [spawn_link(fun() -> Self ! {answer, Start(#{})} end) || _ <- [1, 2, 3]],
        Pid = receive {starts, Child} -> Child end,
        ?assertEqual({error, already_present}, Start(#{await_start => false})),
        ?assertEqual({error, timeout}, Start(#{timeout => 200})),
        Pid ! continue,
        Lost = {error, {already_started, Pid}},
        ?assertEqual([Lost, Lost, {ok, Pid}],
                     lists:sort([receive {answer, Answer} -> Answer end || _ <- [1, 2, 3]])),
        ct_releases:sleep(<<"slow/a">>),
        ?assertEqual({error, already_present}, Start(#{}))
    end).

lost_state_is_reported(Config) ->
    on(?config(old, Config), fun() ->
        Run = fun(Id, Fun) ->
            _ = gen_server:call(ct_plain:child(supervisor(Id, #{})), {run, Fun}),
            ok = quorate:checkpoint_now(Id, #{timeout => ?WAIT_MS})
        end,
        Run(whole, fun() -> {ets:new(empty, []), spawn_link(timer, sleep, [infinity])} end),
        Run(cache, fun() -> ets:insert(ets:new(rows, []), {key}) end),
        await_loss("cache", "ETS table"),
        Run(pool, fun() -> ct_plain:supervisor(0) end),
        await_loss("pool", "linked servers"),
        Bare = {quorate_supervisor, start_without_context, [ct_plain, start_link, []]},
        {ok, _} = quorate:create_sandbox(unsaved, Bare),
        {ok, _} = quorate:create_sandbox(bare, Bare, #{checkpoint => #{}}),
        await_loss("bare", "context: false"),
        await(no_other_note, fun() -> losses() =:= [] end)
    end).

%% The trace begins with the first plain sandbox of a node, and a busy node is slow to set it.
the_first_restart_is_noticed(Config) ->
    on(?config(old, Config), fun() ->
        {parent, Parent} = process_info(whereis(quorate_restart_watch), parent),
        ok = supervisor:terminate_child(Parent, quorate_restart_watch),
        {ok, Watch} = supervisor:restart_child(Parent, quorate_restart_watch),
        ok = sys:suspend(Watch),
        {ok, _} = timer:apply_after(1000, sys, resume, [Watch]),
        Root = supervisor(first, #{placement => #{close_to => node()}}),
        Ref = erlang:monitor(process, Root),
        true = exit(ct_plain:child(Root), kill),
        receive {'DOWN', Ref, _, _, _} -> ok after ?WAIT_MS -> error(not_restarted) end
    end).

an_isolated_restart_overwrites_nothing(Config) ->
    on(?config(old, Config), fun() ->
        Options = #{isolation => #{}, checkpoint => #{}, timeout => ?WAIT_MS},
        {ok, _} = quorate:create_sandbox(confined, {?MODULE, start_guarded, []}, Options),
        Save = fun() -> quorate:checkpoint_now(confined, #{timeout => ?WAIT_MS}) =:= ok end,
        Stored = fun() ->
            await(saved, Save),
            {ok, State, _} = quorate:recover_state(confined),
            quorate:decode_isolated(State)
        end,
        ?assertEqual({ok, #{a => 1}}, Stored()),
        {ok, ok} = quorate:call(confined, {terminate_child, trigger}, ?WAIT_MS),
        ?assertEqual({ok, #{a => 1}}, Stored())
    end).

another_supervisor_restarts(Config) ->
    on(?config(old, Config), fun() ->
        Root = pid(quorate:create_sandbox(other, {ct_other_supervisor, start_link, []})),
        Ref = erlang:monitor(process, Root),
        true = exit(ct_plain:child(Root), kill),
        receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(shutdown, Reason) end,
        ?assertMatch({ok, _}, quorate:await_sandbox(other, #{timeout => ?WAIT_MS}))
    end).

a_drain_names_failed_starts(Config) ->
    #{node := Node} = Old = ?config(old, Config),
    #{node := Other} = ?config(new, Config),
    on(Old, fun() ->
        Spec = {ct_plain, start_with, [fun() -> register(twin, self()) end]},
        [begin
             ok = quorate:cordon(Avoided),
             {ok, _} = quorate:create_sandbox(Id, Spec, #{timeout => ?WAIT_MS}),
             ok = quorate:uncordon(Avoided)
         end || {Id, Avoided} <- [{stays, Node}, {leaves, Other}]]
    end),
    Words = ["worker", "drain", atom_to_list(Node)],
    {0, <<>>, Told} = ct_cli:quorate(Config, Words),
    ?assertMatch({match, _}, re:run(Told, "the sandbox \"leaves\"")),
    {75, <<>>, Failed} = ct_cli:quorate(Config, Words ++ ["--await-starts"]),
    ?assertMatch({match, _}, re:run(Failed, "\"leaves\" fails to start: .*badarg")),
    on(Old, fun() ->
        ?assertEqual(ok, quorate:drain(Node)),
        ?assertMatch({error, {not_started, [{<<"leaves">>, _}]}},
                     quorate:drain(Node, #{await_starts => true})),
        ?assertEqual({error, {badarg, await_starts}}, quorate:drain(Node, #{await_starts => yes})),
        ok = quorate:stop_sandbox(stays),
        ok = quorate:retry_sandbox(leaves),
        await(started, fun() -> quorate:drain(Node, #{await_starts => true}) =:= ok end),
        ?assertMatch({ok, #{status := running, worker := Other}}, quorate:sandbox(leaves))
    end).

close_to_a_hidden_node(Config) ->
    #{node := Hidden} = quorate_ct:node(?config(context, Config), "hidden", #{args => ["-hidden"]}),
    on(?config(old, Config), fun() ->
        true = net_kernel:connect_node(Hidden),
        await(measured, fun() ->
            _ = supervisor(close, #{placement => #{close_to => Hidden}}),
            {ok, #{candidates := Rows}} = quorate:explain(close),
            ok = quorate:stop_sandbox(close),
            [Node || #{node := Node, round_trip_us := Us} <- Rows, is_integer(Us)] =:= [node()]
        end)
    end).

a_release_names_standalone_members(Config) ->
    #{env := Env, cookie := Cookie} = Context = ?config(context, Config),
    #{node := Node} = ?config(old, Config),
    Release = [{"RELEASE_NODE", atom_to_list(Node)}, {"RELEASE_COOKIE", atom_to_list(Cookie)}],
    {69, <<>>, Advice} = quorate_ct:run(Context, quorate, ["status"], #{env => Release ++ Env}),
    ?assertMatch({match, _}, re:run(Advice, "standalone.*QUORATE_TARGET")),
    [#{node := Member}] = ?config(members, Config),
    Named = [{"QUORATE_TARGET", atom_to_list(Member)} | Release ++ Env],
    ?assertMatch({0, _, _}, quorate_ct:run(Context, quorate, ["status"], #{env => Named})).

restarts_pause_a_deployment(Config) ->
    on(?config(old, Config), fun() ->
        _ = [unsaved_supervisor(N, broken) || N <- [1, 2, 3]],
        _ = ct_releases:healthy(broken, #{canary => 100}),
        crash_children(1),
        Status = await(judged, fun() ->
            {ok, #{status := Now} = All} = quorate_deployment:status(broken),
            not lists:member(Now, [healthy, observing]) andalso {true, All}
        end),
        ?assertMatch(#{status := paused, reason := <<"child_restarts: 3 in 3 ", _/binary>>},
                     Status),
        ct_releases:roll_back(broken, #{})
    end).

usual_restarts_pause_nothing(Config) ->
    on(?config(old, Config), fun() ->
        _ = [unsaved_supervisor(N, restless) || N <- [1, 2, 3]],
        crash_children(30),
        _ = ct_releases:healthy(restless, #{canary => 100}),
        crash_children(1),
        await(counted, fun() ->
            {ok, #{failures := Failures}} = quorate_deployment:status(restless),
            map_get(new, map_get(child_restarts, Failures)) =:= 3
        end),
        %% That begins a new observation, with the same counts.
        {ok, _} = quorate_deployment:pause(restless),
        {ok, _} = quorate_deployment:promote(restless, #{}),
        ?assertEqual(healthy, ct_releases:result(restless))
    end).

no_exit_in_a_rollback_is_final(Config) ->
    on(?config(old, Config), fun() ->
        Ids = [saved(Id, Options#{app => undone})
               || {Id, Options} <- [{plain, #{}}, {tree, #{tree => true}}]],
        _ = ct_releases:healthy(undone, #{canary => 100}),
        _ = [{ok, ok} = quorate:call(Id, {exit_when, hidden, normal}, Options#{timeout => ?WAIT_MS})
             || {Id, Options} <- lists:zip(Ids, [#{}, #{save => false}])],
        ct_releases:roll_back(undone, #{}),
        ?assertEqual([{ok, saved}, {ok, saved}], [quorate:call(Id, get, ?WAIT_MS) || Id <- Ids])
    end).

%% The change arrives while the second of the two workers tries the old specification.
a_new_spec_during_a_start(Config) ->
    on(?config(old, Config), fun() ->
        Request = erpc:send_request(node(), quorate, create_sandbox,
                                    [mended, {?MODULE, start_undefined, [self()]},
                                     #{timeout => ?WAIT_MS}]),
        receive {starts, First} -> First ! continue end,
        Second = receive {starts, Pid} -> Pid end,
        ok = quorate:change_sandbox(mended, #{spec => {ct_plain, start_link, []}}),
        Second ! continue,
        ?assertMatch({ok, #{status := running}}, erpc:receive_response(Request))
    end).

%% The worker turns a reason with a map into text.
an_isolated_failed_call_restarts(Config) ->
    on(?config(old, Config), fun() ->
        Id = saved(caller, #{isolation => #{}}),
        Ref = erlang:monitor(process, pid(quorate:sandbox(Id))),
        Reason = {shutdown, {gen_server, call, [other, #{}]}},
        {ok, ok} = quorate:call(Id, {exit_when, now, Reason}, ?WAIT_MS),
        receive {'DOWN', Ref, _, _, _} -> ok end,
        ?assertEqual({ok, saved}, quorate:call(Id, get, ?WAIT_MS))
    end).

close_to_a_member_says_why_not(Config) ->
    [#{node := Member}] = ?config(members, Config),
    on(?config(old, Config), fun() ->
        [supervisor(Id, #{placement => #{close_to => Node}})
         || {Id, Node} <- [{ignored, Member}, {heeded, node()}]]
    end),
    Says = fun(Id) ->
        {0, Text, _} = ct_cli:quorate(Config, ["explain", Id, "-o", "table"]),
        string:find(Text, "close_to had no effect") =/= nomatch
    end,
    ?assertEqual({true, false}, {Says("ignored"), Says("heeded")}).

%% Helpers, on a worker

saved(Id, Options) ->
    {ok, _} = quorate:create_sandbox(Id, #{start => {ct_plain, start_link, []},
                                           restart => transient},
                                     Options#{checkpoint => #{}, timeout => ?WAIT_MS}),
    {ok, ok} = quorate:call(Id, {put, saved}, ?WAIT_MS),
    ok = quorate:checkpoint_now(Id, #{timeout => ?WAIT_MS}),
    Id.

%% The counter `a' begins at 0, and gets 1 as if by a call. The stop of `trigger' crashes it.
start_guarded(#{state := Saved}) ->
    Count = case Saved of {ok, #{a := Last}} -> Last; undefined -> 0 end,
    Trigger = #{id => trigger, start => {?MODULE, start_trigger, []}, restart => temporary},
    {Module, Function, Args} = ct_plant:tree([ct_plant:named(a, Count), Trigger]),
    Started = apply(Module, Function, Args),
    _ = Saved =:= undefined andalso gen_server:call(a, add),
    Started.

start_trigger() ->
    {ok, spawn_link(fun() ->
                            process_flag(trap_exit, true),
                            receive {'EXIT', _, _} -> ct_trees:kill(whereis(a)) end
                    end)}.

start_undefined(Test, _) ->
    Test ! {starts, self()},
    receive continue -> {error, undef} end.

await_offers(Count) ->
    await(offered, fun() ->
        [length(Offered) || #{apps := Apps} <- [quorate_deployment:list()],
                            #{offered := Offered} <- Apps] =:= [Count, Count, Count]
    end).

pid({ok, Found}) -> pid(Found);
pid({error, {Exists, Found}}) when Exists =:= already_started; Exists =:= already_exists ->
    pid(Found);
pid(#{pid := Pid}) -> Pid;
pid(Pid) when is_pid(Pid) -> Pid.

start_quick(Test, #{id := Id}) ->
    Test ! {ran, Id},
    {ok, spawn_link(timer, sleep, [1])}.

supervisor(Id, Options) ->
    pid(quorate:create_sandbox(Id, {ct_plain, supervisor, [1000]},
                               Options#{checkpoint => #{}, timeout => ?WAIT_MS})).

%% With checkpoints, the restart of a child would restart the sandbox.
unsaved_supervisor(Id, App) ->
    pid(quorate:create_sandbox(Id, {ct_plain, supervisor, [1000]},
                               #{app => App, timeout => ?WAIT_MS})).

crash_children(Times) ->
    [ct_plain:crash(pid(quorate:await_sandbox(N))) || N <- [1, 2, 3], _ <- lists:seq(1, Times)].

losses() ->
    [Detail || #{name := checkpoints_lose_state, detail := Detail}
                   <- map_get(notes, quorate:perform_health_check())].

await_loss(Id, Cause) ->
    await({loss, Id}, fun() -> re:run(losses(), [Cause, "[^\"]*\"", Id]) =/= nomatch end),
    ok = quorate:stop_sandbox(Id).
