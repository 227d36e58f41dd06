%% SPDX-License-Identifier: Apache-2.0
%% Rolling deployments of default nodes, as "Deploying new code" in deploying.md describes them.
%% Each release has a tree, `room', and a server, `cart', in a folder of its own.
-module(broken_release_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

-define(KEYS, lists:seq(1, 6)).
-define(WAIT, #{timeout => 30000}).
%% A move, during which the leader may change.
-define(MOVE_MS, 4000).
-define(VERSIONS, "saved with vsn 2, but the code has vsn 1").
-define(ISOLATED, "isolation => #{priority => normal}, ").

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [three_nodes, two_nodes, only_idle_servers_fail, an_isolated_load_hangs,
     beside_earlier_failures, failures_on_another_node_count, other_code_ends_backoffs,
     retry_takes_all, a_crash_is_named, a_tree_is_rolled_back, a_server_is_rolled_back,
     the_rebalancer_avoids_broken_code, a_silent_worker_is_no_evidence,
     an_adapter_must_convert, trees_crash_after_their_start, a_prefix_is_changed,
     after_start_hangs, trees_keep_arriving].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

three_nodes(Config) ->
    [A, B, C] = cluster(Config, ["a", "b", "c"], []),
    Watcher = watch(C),
    Broken = replace(Config, A, broken, [B, C]),
    ?assertEqual({0, <<>>, <<>>}, wait(Config, Broken, "tolerance")),
    ok = refuses(Config, Broken),
    ?awaitMatch(#{verdict := ok, notes := [_ | _]}, health(C)),
    ?assertWithin(?MOVE_MS, longest_call(C, Watcher)),
    ok = says(0, ["c@\\S+ passes", "c@\\S+ is an old node", "a@\\S+ has other code, which fails"],
              wait(Config, C, "starts")),
    ok = says(0, ["--worker is ignored"],
              ct_fleet:cli(?config(context, Config), C, ["wait", "--worker", "a@127.0.0.1"])),
    Fixed = replace(Config, Broken, fixed, [B, C]),
    ok = says(0, ["^quorate: a@\\S+ passes: tried \\d saved state.*$"],
              wait(Config, Fixed, "starts")),
    ?awaitMatch(#{notes := []}, health(C)),
    ok = all_answer(C).

%% Nothing but the command brings the new node a state.
two_nodes(Config) ->
    [A, B] = cluster(Config, ["a", "b"], [{settings, #{rebalance => none}}]),
    Broken = replace(Config, A, broken_room, [B]),
    ok = quorate_ct:call(B, quorate, pause_moves, [60000]),
    ok = gives_up(Config, Broken, "no sandbox has moved"),
    ok = quorate_ct:call(B, quorate, resume_moves, []),
    ok = refuses(Config, Broken),
    ok = all_answer(B),
    Fixed = passes(Config, replace(Config, Broken, fixed, [B])),
    Last = passes(Config, replace(Config, B, fixed, [Fixed])),
    ok = all_answer(Last).

%% The code is the same, so no state is tried.
a_prefix_is_changed(Config) ->
    [A, B] = cluster(Config, ["a", "b"], []),
    true = supervise(A, "room "),
    _ = passes(Config, B),
    true = supervise(B, "game "),
    ok = says(75, ["room \\*", "the prefix of rooms changed to 'game '"],
              wait(Config, B, "starts")),
    ok = quorate_ct:call(B, gen_server, stop, [rooms]),
    true = supervise(B, "room "),
    _ = passes(Config, B).

supervise(Node, Prefix) ->
    Options = #{name => rooms, registry => quorate_tree, prefix => Prefix},
    on(Node, fun() -> {ok, Pid} = quorate_supervisor:start_link(Options), unlink(Pid) end).

%% The releases differ only in the attribute `vsn'.
a_tree_is_rolled_back(Config) ->
    {Undone, Last} = roll_back(Config, new_room),
    ok = refuses(Config, replace(Config, Last, first, [Undone])),
    ?awaitMatch([<<"Some were saved with a higher `vsn`", _/binary>>],
                [Advice || #{name := sandboxes_unplaced, advice := Advice}
                               <- map_get(findings, health(Undone))]).

a_server_is_rolled_back(Config) ->
    {Undone, Last} = roll_back(Config, new_cart),
    _ = passes(Config, replace(Config, Undone, new_cart, [Last])),
    ?awaitMatch(#{notes := []}, health(Last)).

%% Deploys a release to two nodes, and undoes it on the first.
roll_back(Config, Release) ->
    [A, B] = cluster(Config, ["a", "b"], [{settings, #{rebalance => none}}]),
    New = replace(Config, A, Release, [B]),
    ok = says(0, ["tried [1-6] saved state"], wait(Config, New, "starts")),
    ok = save_all(New),
    %% That brings the old node newer states, which is normal during a deployment.
    ok = says(0, ["is an old node"], wait(Config, B, "starts")),
    ?assertMatch([_ | _], quorate_ct:call(B, quorate_start_failures, list, [])),
    ?assertEqual(#{}, quorate_ct:call(B, quorate_start_failures, summary, [])),
    ok = says(0, ["^.* passes: .*$"], wait(Config, New, "starts")),
    Last = passes(Config, replace(Config, B, Release, [New])),
    ok = save_all(Last),
    Undone = replace(Config, New, first, [Last]),
    ok = says(75, [?VERSIONS, "only the newer release"], wait(Config, Undone, "starts")),
    ?awaitMatch(#{notes := [#{detail := <<"newer_state (", ?VERSIONS, _/binary>>} | _]},
                health(Last)),
    ok = all_answer(Last),
    {Undone, Last}.

%% One room fails, and the others then stay away from both broken nodes.
the_rebalancer_avoids_broken_code(Config) ->
    [A, B, C] = cluster(Config, ["a", "b", "c"], [{settings, #{rebalance => none}}]),
    ok = on(C, fun() ->
        [?awaitMatch({ok, _}, quorate:move_sandbox(Id, node(), ?WAIT))
         || #{id := Id, worker := Node} <- quorate:sandboxes(), Node =/= node()],
        ok
    end),
    #{node := Name} = First = replace(Config, A, broken_room, [B, C]),
    {0, _, _} = wait(Config, First, "tolerance"),
    Second = replace(Config, B, broken_room, [First, C]),
    Failures = fun(Node) -> quorate_ct:call(Node, quorate_start_failures, list, []) end,
    ?awaitMatch([_], begin
                         _ = quorate_ct:call(C, quorate, move_sandbox, [room(1), Name, ?WAIT]),
                         Failures(First)
                     end),
    ok = refuses(Config, First),
    ok = all_answer(C),
    ?awaitMatch([<<"cart">>], planned(C)),
    ?awaitMatch([], begin _ = quorate_ct:call(C, quorate, rebalance_cluster, []), planned(C) end),
    ?assertEqual([room(1)], lists:usort([Id || {Id, _, _} <- Failures(First) ++ Failures(Second)])),
    _ = replace(Config, First, fixed, [Second, C]),
    ?awaitMatch(true, lists:member(<<"room">>, planned(C))).

planned(Node) ->
    case quorate_ct:call(Node, quorate, plan_moves, []) of
        {ok, #{moves := Moves}} -> lists:usort([binary_part(Id, 0, 4) || #{id := Id} <- Moves]);
        {error, Reason} -> [Reason]
    end.

%% The worker keeps its lease, but waits for the lock on the identity of its code.
a_silent_worker_is_no_evidence(Config) ->
    [A, B] = cluster(Config, ["a", "b"], []),
    true = on(B, fun() ->
        _ = persistent_term:erase(quorate_code_identity),
        register(quorate_code_identity, spawn(fun() -> receive unlock -> ok end end))
    end),
    ok = gives_up(Config, A, "gets no answer from b@"),
    unlock = on(B, fun() -> quorate_code_identity ! unlock end),
    _ = passes(Config, A).

%% The module is its own adapter, which the release therefore changes.
an_adapter_must_convert(Config) ->
    [A] = cluster(Config, ["a"], []),
    Options = ?WAIT#{tree => #{children => #{room => room}}},
    {ok, _} = quorate_ct:call(A, quorate, create_sandbox, [lobby, {room, start_link, []}, Options]),
    New = replace(Config, A, edited_room, []),
    ok = says(75, ["lobby.*needs_converted_by"], wait(Config, New, "starts")).

trees_crash_after_their_start(Config) ->
    [A, B] = cluster(Config, ["a", "b"], [{settings, #{rebalance => none}}]),
    Broken = replace(Config, A, crashing_room, [B]),
    ok = says(75, ["room . with crashes after its start"], wait(Config, Broken, "starts")).

%% A slow callback only delays the command.
after_start_hangs(Config) ->
    [A, B] = cluster(Config, ["a", "b"], [{settings, #{rebalance => none}}]),
    Slow = passes(Config, replace(Config, A, slow_room, [B])),
    Hanging = replace(Config, Slow, hanging_room, [B]),
    ok = gives_up(Config, Hanging, "tree room . is still handling its message of after_start").

%% At any moment some tree is handling its message of `after_start'.
trees_keep_arriving(Config) ->
    [A] = cluster(Config, ["a"], connecting_room, []),
    _ = on(A, fun() -> spawn(fun() -> keep_creating(100) end) end),
    _ = passes(Config, A).

keep_creating(Key) ->
    _ = quorate:create_sandbox(room(Key), {room, start_link, []}, #{tree => true}),
    receive after 100 -> keep_creating(Key + 1) end.

only_idle_servers_fail(Config) ->
    [A, B] = cluster(Config, ["a", "b"], [{settings, #{rebalance => none}}]),
    Broken = replace(Config, A, broken_cart, [B]),
    ok = refuses(Config, Broken),
    ok = all_answer(B),
    ok = gives_up(Config, replace(Config, Broken, hanging_cart, [B]), "cart/. is still loading").

an_isolated_load_hangs(Config) ->
    [A, B] = cluster(Config, ["a", "b"], isolated, [{settings, #{rebalance => none}}]),
    ok = gives_up(Config, replace(Config, A, hanging_isolated, [B]), "cart/. is still loading").

beside_earlier_failures(Config) ->
    [A, B] = cluster(Config, ["a", "b"], []),
    ok = on(B, fun() ->
        ok = set(0, poison),
        [true = ct_releases:sleep(Id) || Id <- [room(0), <<"cart/0">>]],
        ?assertMatch({error, _}, quorate:call(room(0), get, 1000)),
        ?assertMatch({error, {exception, _, _, _}}, quorate_server:call({cart, 0}, get, ?WAIT))
    end),
    New = passes(Config, replace(Config, A, fixed, [B])),
    Last = passes(Config, replace(Config, B, fixed, [New])),
    ok = all_answer(Last),
    ?awaitMatch(#{notes := [_ | _]}, health(Last)),
    [ok = quorate_ct:call(Last, quorate, stop_sandbox, [Id]) || Id <- [room(0), <<"cart/0">>]],
    ?awaitMatch(#{notes := []}, health(Last)).

%% As when the first node was deployed without the command.
failures_on_another_node_count(Config) ->
    [A, B, C] = cluster(Config, ["a", "b", "c"], []),
    Watcher = watch(C),
    First = replace(Config, A, broken, [B, C]),
    {0, _, _} = wait(Config, First, "tolerance"),
    #{node := Name} = Second = replace(Config, B, broken, [First, C]),
    {0, _, _} = wait(Config, Second, "tolerance"),
    %% From there it must not alternate between the two empty nodes.
    _ = quorate_ct:call(C, quorate, move_sandbox, [room(1), map_get(node, First), ?WAIT]),
    ok = quorate_ct:call(C, quorate, cordon, [Name]),
    [begin
         Leader = ct_nodes:own_member(Node),
         _ = ct_cluster:transfer_leadership(C, #{node => Leader}, Leader),
         ok = refuses(Config, Second)
     end || #{node := Node} <- [C, Second]],
    ?assertWithin(?MOVE_MS, longest_call(C, Watcher)),
    _ = passes(Config, C).

other_code_ends_backoffs(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["m"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, quorate_ct:member(Context, "m", Voters, [])),
    Attach = fun(Name, Release) ->
        Worker = quorate_ct:attach(boot(Config, Name, Release), [Member], #{}),
        _ = quorate_ct:await_worker(Worker, Member, Worker),
        Worker
    end,
    Logged = fun(Text) -> length(binary:matches(quorate_ct:log_of(Context, Member), Text)) end,
    Old = Attach("old", first),
    ok = on(Old, fun() -> set(1, 7) end),
    ok = ct_fleet:stop([Old]),
    _ = Attach("a", broken),
    ?awaitMatch(1, Logged(<<"failures=8 ">>)),
    _ = Attach("same", broken),
    _ = Attach("other", broken_room),
    ?awaitMatch(1, Logged(<<"backoffs_ended worker=other">>)),
    ?awaitMatch(1, Logged(<<"failures=10 ">>)),
    %% That backoff takes 51 s. The earlier release is a correction too.
    Back = Attach("back", first),
    ?awaitMatch({ok, 7}, quorate_ct:call(Back, quorate, call, [room(1), get])),
    ?assertEqual({2, 0}, {Logged(<<"backoffs_ended">>), Logged(<<"failures=11 ">>)}).

retry_takes_all(Config) ->
    [Node] = cluster(Config, ["a"], []),
    Skipped = [entry_lost, {quorate_halt, budget}, quarantined, state_lost],
    ok = on(Node, fun() ->
        _ = ct_fleet:each(fun({Id, Reason}) ->
            {error, _} = quorate:create_sandbox(Id, {?MODULE, start_unless_broken, [Reason]}, ?WAIT)
        end, lists:enumerate([refused, undef | Skipped])),
        persistent_term:put(?MODULE, repaired)
    end),
    Context = ?config(context, Config),
    Retry = fun(Args) -> ct_fleet:cli(Context, Node, ["sandbox", "retry" | Args]) end,
    [?assertMatch({64, _, _}, Retry(Args)) || Args <- [[], ["1", "--all"], ["1", "--prefix", "1"]]],
    {0, Table, _} = Retry(["--all"]),
    ?assertEqual({match, [["retried"], ["retried"] | [["skipped"] || _ <- Skipped]]},
                 re:run(Table, "^\\d +(\\w+)", [global, multiline, {capture, [1], list}])),
    Status = fun(Id) -> map_get(status, element(2, quorate:sandbox(Id))) end,
    Expected = [running, running | [{failed, Reason} || Reason <- Skipped]],
    ?awaitMatch(Expected, on(Node, fun() -> lists:map(Status, lists:seq(1, 6)) end)).

%% That is how a root exits if a carried timer makes it raise.
a_crash_is_named(_) ->
    Reason = {#{'__struct__' => 'Elixir.RuntimeError'}, [{room, handle_info, 2, []}]},
    ok = quorate_start_failures:new(),
    ok = quorate_start_failures:failed(room(1), Reason, own),
    ?assertEqual([{room(1), <<"error: RuntimeError">>, own}], quorate_start_failures:list()).

start_unless_broken(Reason, _) ->
    case persistent_term:get(?MODULE, broken) of
        broken -> {error, Reason};
        repaired -> ct_tally:start_link()
    end.

%% Releases

modules(first) -> [room(1, "{ok, N}"), cart(1, "N")];
modules(fixed) -> [room(2, "{ok, N}"), cart(2, "N")];
modules(new_room) -> [room(2, "{ok, N}"), cart(1, "N")];
modules(edited_room) -> [room(2, "{ok, 100 * N}"), cart(1, "N")];
modules(new_cart) -> [room(1, "{ok, N}"), cart(2, "N")];
modules(broken) -> [room(2, "error(N)"), cart(2, "error(N)")];
modules(broken_room) -> [room(2, "error(N)"), cart(1, "N")];
modules(crashing_room) -> [resuming_room("error(N)"), cart(1, "N")];
modules(connecting_room) -> [resuming_room("timer:sleep(400)"), cart(1, "N")];
modules(slow_room) -> [resuming_room("timer:sleep(3000)"), cart(1, "N")];
modules(hanging_room) -> [resuming_room("timer:sleep(infinity)"), cart(1, "N")];
modules(broken_cart) -> [room(1, "{ok, N}"), cart(2, "error(N)")];
modules(hanging_cart) -> [room(1, "{ok, N}"), cart(2, "timer:sleep(infinity), N")];
modules(isolated) -> [room(1, "{ok, N}"), cart(1, ?ISOLATED, "N")];
modules(hanging_isolated) -> [room(1, "{ok, N}"), cart(2, ?ISOLATED, "timer:sleep(infinity), N")].

%% No release can start the state `poison'.
room(Vsn, Conversion) ->
    {room, ["-vsn(", integer_to_list(Vsn), "). code_change(_, N, _) -> ", Conversion, ". "
            "start_link() -> gen_server:start_link(room, [], []). "
            "save(N) -> N. restore(N, _) when N =/= poison -> N. "]}.

resuming_room(Body) ->
    {room, ["-vsn(1). start_link() -> gen_server:start_link(room, resume, []). "
            "handle_info(resume, N) -> ", Body, ", {noreply, N}. "]}.

cart(Vsn, Conversion) -> cart(Vsn, "", Conversion).

cart(Vsn, Options, Conversion) ->
    {cart, ["options() -> #{", Options, "vsn => ", integer_to_list(Vsn), "}. "
            "load(_, poison) -> error(poison); load(_, N) -> ", Conversion, ". "]}.

boot(Config, Name, Release) ->
    #{work := Work} = Context = ?config(context, Config),
    Dir = filename:join(Work, Release),
    _ = [compile(Dir, Module) || ok <- [file:make_dir(Dir)], Module <- modules(Release)],
    ct_nodes:boot(Context, Name, #{args => ["-pa", Dir]}).

compile(Dir, {Module, Functions}) ->
    File = filename:join(Dir, lists:concat([Module, ".erl"])),
    ok = file:write_file(File, ["-module(", atom_to_list(Module), "). ", Functions,
                                "init(resume) -> quorate_tree:after_start(resume), {ok, 0}; "
                                "init(_) -> {ok, 0}. handle_call(get, _, N) -> {reply, N, N}; "
                                "handle_call({set, N}, _, _) -> {reply, ok, N}.\n"]),
    {ok, _} = compile:file(File, [export_all, {outdir, Dir}]).

%% Nodes

cluster(Config, Names, Settings) -> cluster(Config, Names, first, Settings).

cluster(Config, Names, Release, Settings) ->
    Booted = [(boot(Config, Name, Release))#{settings => Settings} || Name <- Names],
    ok = ct_nodes:connect(Booted),
    [Node | _] = Nodes =
        ct_fleet:each(fun(Each) -> ct_nodes:run_application(Each, Settings) end, Booted),
    true = ct_nodes:await_one(Nodes),
    [{0, _, _} = wait(Config, Node, "tolerance") || length(Nodes) >= 3],
    ok = on(Node, fun() -> lists:foreach(fun(Key) -> set(Key, 7) end, ?KEYS) end),
    ok = ct_fleet:await_complete(?config(context, Config), Node),
    Nodes.

replace(Config, #{name := Name, settings := Settings} = Old, Release, Others) ->
    ok = ct_fleet:stop([Old]),
    New = (boot(Config, Name, Release))#{settings => Settings},
    ok = ct_nodes:connect([New | Others]),
    true = ct_nodes:await_one([ct_nodes:run_application(New, Settings) | Others]),
    ok = ct_fleet:await_complete(?config(context, Config), New),
    New.

wait(Config, Node, Condition) ->
    ct_fleet:cli(?config(context, Config), Node, ["wait", "--for", Condition, "--timeout", "50"]).

passes(Config, Node) ->
    ?assertMatch({0, _, _}, wait(Config, Node, "starts")),
    Node.

refuses(Config, Node) -> says(75, ["fails to start saved states"], wait(Config, Node, "starts")).

gives_up(Config, Node, Pattern) ->
    says(75, [Pattern], ct_fleet:cli(?config(context, Config), Node,
                                     ["wait", "--for", "starts", "--timeout", "15"])).

says(Expected, Patterns, {Code, Output, Text}) ->
    ct:log("~ts", [Text]),
    Missing = [Pattern || Pattern <- Patterns, re:run(Text, Pattern) =:= nomatch],
    ?assertMatch({Expected, <<>>, [], _}, {Code, Output, Missing, Text}).

health(Node) ->
    #{notes := Notes} = Health = quorate_ct:call(Node, quorate, perform_health_check, []),
    Health#{notes := [Note || #{name := states_not_starting} = Note <- Notes]}.

%% States

room(Key) -> <<"room ", (integer_to_binary(Key))/binary>>.

set(Key, State) ->
    Rules = maps:from_list([{room, room} || State =:= poison]),
    {ok, _} = quorate:ensure_sandbox(room(Key), {room, start_link, []},
                                     ?WAIT#{tree => #{children => Rules}}),
    {ok, ok} = quorate:call(room(Key), {set, State}, ?WAIT#{save => true}),
    {ok, ok} = quorate_server:call({cart, Key}, {set, State}, ?WAIT),
    ok.

%% A server writes only a state that has changed.
save_all(Node) -> on(Node, fun() -> _ = [set(Key, N) || N <- [8, 7], Key <- ?KEYS], ok end).

%% Returns the longest time that a call has taken.
call_all() ->
    Calls = [Call || Key <- ?KEYS,
                     Call <- [{quorate, [room(Key), get, ?WAIT]},
                              {quorate_server, [{cart, Key}, get, ?WAIT#{idempotent => true}]}]],
    lists:max([begin
                   {Us, Reply} = timer:tc(Module, call, Args),
                   ?assertEqual({Args, {ok, 7}}, {Args, Reply}),
                   Us div 1000
               end || {Module, Args} <- Calls]).

all_answer(Node) -> on(Node, fun() -> _ = call_all(), ok end).

watch(Node) -> on(Node, fun() -> spawn(fun() -> keep_calling(0) end) end).

keep_calling(Longest) ->
    receive
        {stop, From} -> From ! {longest, Longest}
    after 50 ->
        keep_calling(max(Longest, catch call_all())) % a failure is greater than any number
    end.

longest_call(Node, Watcher) ->
    Ms = on(Node, fun() -> Watcher ! {stop, self()}, receive {longest, Most} -> Most end end),
    ct:log("longest call: ~p ms", [Ms]),
    ?assert(is_integer(Ms), Ms),
    Ms.
