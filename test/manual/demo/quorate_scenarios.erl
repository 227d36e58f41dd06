%% SPDX-License-Identifier: Apache-2.0
%% The first part of `make demo': the six failures of docs/start/systems.md, with the tree in
%% session/, and then a lock. This node doesn't run Quorate, and uses only rpc.
-module(quorate_scenarios).

-import(demo_words, [say/2, claim/2]).
-import(demo_rpc, [call/1, show/1, show_when/2]).

-export([main/1]).

-define(WAIT_MS, 60000).
-define(PATIENT, #{timeout => ?WAIT_MS}).
-define(AS_TREE, #{tree => true, timeout => ?WAIT_MS}).

-spec main([string()]) -> no_return().
main(Arguments) -> quorate_demo:play(Arguments, fun story/1).

story(Context) ->
    say("~n=== Part 1: six failures, and a supervision tree that knows nothing of Quorate~n", []),
    say("   Three hosts are simulated on this machine. Each has a C node (q1, q2, q3) and an~n"
        "   Erlang node (w1, w2, w3). The tree is session_sup, in test/manual/demo/session:~n"
        "   its child `cart` has a state, `visits` an ETS table, and `reminder` a timer.", []),
    #{members := [Q1 | _]} = First = demo_hosts:start(Context),
    #{quorum := true} = show_when({Q1, quorum_manager, status, []}, fun is_complete/1),
    partition(First),
    Hosts = crash(First),
    overload(Hosts),
    silent_failure(Hosts),
    breakout(Hosts),
    name_conflict(Hosts),
    demo_lock:play(Hosts),
    _ = [test_postgres:kill(Server) || #{postgres := Server} <- [Context]],
    test_cluster:signal_all("KILL", maps:values(map_get(os_pids, Hosts))),
    0.

is_complete(#{quorum := true, members_up := 3}) -> true;
is_complete(_) -> false.

partition(#{members := [Q1, _, Q3] = Members, workers := [W1, W2, W3] = Workers}) ->
    say("~n== 1. The network splits, and both sides create the same tree", []),
    {ok, _} = call(create(Q1, ann)),
    {ok, _} = call({Q1, quorate, move_sandbox, [ann, W3, ?PATIENT]}),
    {ok, ok} = call(save(W1, {ann, cart}, {add, book})),
    say("   Ann's tree runs on w3. A relay now holds back all traffic to and from host 3.", []),
    demo_network:cut(),
    Takeover = erpc:send_request(node(), fun() ->
        await("the majority to start Ann's tree", fun() -> running_on([W1, W2], ann) =/= [] end),
        running_on([W3], ann)
    end),
    show_when({Q3, partition_detector, detect_partition, []}, major_partition),
    show_when(create(Q3, bob), {error, no_quorum}),
    {ok, _} = show(create(Q1, bob)),
    claim("only the majority has created Bob's tree", running_on([W3], bob) =:= []),
    claim("Ann's tree stopped on w3 before the majority restarted it, with her cart",
          erpc:receive_response(Takeover) =:= [] andalso call(items(W1, ann)) =:= {ok, [book]}),
    say("   The network heals.", []),
    demo_network:heal(),
    show_when({Q3, partition_detector, detect_partition, []}, no_partition),
    eventually("each tree runs once, and all three C nodes name its owner", fun() ->
        lists:all(fun(User) ->
            Owners = lists:usort([owner(Member, User) || Member <- Members]),
            length(Owners) =:= 1 andalso Owners =:= running_on(Workers, User)
        end, [ann, bob])
    end).

crash(#{members := [Q1 | _], workers := [W1, W2, _], os_pids := OsPids} = Hosts) ->
    say("~n== 2. A node crashes, with a tree's state in its memory", []),
    {ok, _} = call({Q1, quorate, move_sandbox, [bob, W2, ?PATIENT]}),
    {ok, ok} = show(save(W1, {bob, cart}, {add, lamp})),
    {ok, ok} = show(save(W1, {bob, visits}, {visit, checkout})),
    say("   Bob's tree runs on w2, which now gets kill -9.", []),
    test_cluster:kill(map_get(W2, OsPids)),
    await("w2 to exit", fun() -> not test_cluster:is_running(map_get(W2, OsPids)) end),
    Items = show(items(W1, bob)),
    Pages = show({W1, quorate, call, [{bob, visits}, pages, ?PATIENT]}),
    claim("the tree runs on another node, with its state and its ETS table",
          {Items, Pages} =:= {{ok, [lamp]}, {ok, [checkout]}} andalso owner(Q1, bob) =/= W2),
    say("   w2 starts again.", []),
    demo_hosts:start_worker(W2, Hosts).

%% The workers begin with equal shares, so that only the load explains a move.
overload(#{members := [Q1 | _], workers := [W1, W2, _] = Workers}) ->
    say("~n== 3. A node is overloaded", []),
    Users = lists:append([create_users_avoiding(Workers -- [Worker], Q1, lists:seq(N, 30, 3))
                          || {N, Worker} <- lists:enumerate(Workers)]),
    _ = [{ok, ok} = call(save(W2, {User, cart}, {add, User})) || User <- Users],
    Page = move_with_timer(Q1, W1, W2),
    say("   The load is simulated, since the nodes share this machine. They report these figures,~n"
        "   and the cluster takes some seconds to see that the load lasts.", []),
    demo_hosts:set_load(W1, 95, 90),
    await("a plan that relieves w1", fun() ->
        {ok, #{moves := Moves}} = call({Q1, load_rebalancer, plan, []}),
        lists:member(W1, [From || #{from := From, reason := hot_worker} <- Moves]) orelse Moves
    end),
    show_loads(Q1),
    {ok, Chosen} = show({Q1, node_selector, select_optimal_node, [#{cpu => 100}]}),
    Owners = [owner(Q1, User) || User <- create_users(Q1, lists:seq(31, 40))],
    claim("ten new trees have avoided w1", not lists:member(W1, [Chosen | Owners])),
    Before = [User || User <- Users, owner(Q1, User) =:= W1],
    ok = show({Q1, load_rebalancer, rebalance_cluster, []}),
    await("trees to leave w1", fun() ->
        lists:any(fun(User) -> running_on(Workers -- [W1], User) =/= [] end, Before)
    end),
    Carts = [call(items(W2, User)) || User <- Users],
    show_loads(Q1),
    claim("trees have left w1, and kept their carts", Carts =:= [{ok, [User]} || User <- Users]),
    await_reminder(Page, W2),
    demo_hosts:set_load(W1, 20, 30).

%% The timer runs while the cluster watches the load.
move_with_timer(Member, From, To) ->
    say("   First a page joins Ann's tree on w1, a timer starts, and the tree moves to w2.", []),
    _ = tree_on(Member, ann, From),
    {Pid, _} = Page = spawn_monitor(fun() -> receive Message -> exit(Message) end end),
    _ = [{ok, ok} = show({From, quorate, call, [{ann, reminder}, Request, ?PATIENT]})
         || Request <- [{join, Pid}, {remind_in, 5000}]],
    _ = tree_on(Member, ann, To),
    {Page, From}.

await_reminder({{_, Monitor}, Former}, Worker) ->
    {reminder_from, Node} = receive {'DOWN', Monitor, _, _, Got} -> Got after ?WAIT_MS -> none end,
    claim("Ann's timer has outlived the move, and has reminded her page", Node =/= Former),
    eventually("the tree still monitors that page, and sees it close", fun() ->
        call({Worker, quorate, call, [{ann, reminder}, pages, ?PATIENT]}) =:= {ok, []}
    end).

create_users_avoiding(Workers, Member, Numbers) ->
    _ = [ok = call({Member, quorate, cordon, [Worker]}) || Worker <- Workers],
    Users = create_users(Member, Numbers),
    _ = [ok = call({Member, quorate, uncordon, [Worker]}) || Worker <- Workers],
    Users.

create_users(Member, Numbers) ->
    Users = [list_to_atom("user" ++ integer_to_list(Number)) || Number <- Numbers],
    _ = [{ok, _} = call(create(Member, User)) || User <- Users],
    Users.

show_loads(Member) ->
    Rows = [[Name, Cpu, Memory, Count]
            || #{name := Name, sandboxes := Count, load := #{cpu := Cpu, memory := Memory}}
                   <- call({Member, quorate, workers, []})],
    lists:foreach(fun(Row) -> say("     ~s   CPU ~b %   memory ~b %   trees: ~b", Row) end,
                  lists:sort(Rows)).

silent_failure(#{members := [_, _, Q3], workers := [W1, W2, _]}) ->
    say("~n== 4. A start fails, and its creator tells nobody", []),
    say("   w1 creates Cy's tree with a wrong argument, and ignores the result.", []),
    Spec = {session_sup, start_link, ["cy"]},
    _ = call({W1, quorate, create_sandbox, [cy, Spec, ?AS_TREE]}),
    {error, {start_failed, Reason}} = show(items(W2, cy)),
    claim("a caller on host 2 gets the reason", mentions(Reason, "function_clause")),
    Health = show_when({Q3, health_checker, perform_health_check, []},
                       fun(Report) -> failed_starts(Report) =/= [] end),
    [Detail] = failed_starts(Health),
    say("   Among its findings is sandboxes_failed (~ts), with the remedy.", [Detail]),
    {ok, #{spans := Spans}} = call({Q3, tracing, correlate_traces, [cy]}),
    Errors = [Span || #{error := <<"start_failed">>} = Span <- Spans],
    say("   tracing:correlate_traces(cy) on q3 finds ~b spans with the error start_failed.",
        [length(Errors)]),
    claim("host 3 reports the failure, and finds it in the tree's traces",
          map_get(verdict, Health) =/= ok andalso Errors =/= []).

failed_starts(#{findings := Findings}) ->
    [Detail || #{name := sandboxes_failed, detail := Detail} <- Findings].

mentions(Term, Text) -> string:find(io_lib:format("~0p", [Term]), Text) =/= nomatch.

breakout(#{members := [Q1 | _]} = Hosts) ->
    say("~n== 5. Hostile code tries to break out of its tree", []),
    case show(create(Q1, eve, #{isolation => #{priority => normal}})) of
        {ok, _} ->
            try_to_escape(Hosts);
        {error, {start_failed, {cannot_isolate, _}}} ->
            say("   NOT SHOWN: this machine can't isolate code, for the reason above.~n"
                "   docs/guides/threat-model.md says what a host needs.", []),
            claim("the code doesn't run unconfined instead",
                  running_on(map_get(workers, Hosts), eve) =:= [])
    end.

%% Ann's tree shows that each attempt would succeed without isolation.
try_to_escape(#{members := [Q1 | _], workers := [W1, W2, _], work := Work} = Hosts) ->
    Cookie = map_get(cookie, Hosts),
    Run = fun(User, Code) ->
        {ok, Result} = call({W1, quorate_tree, run, [User, Code, ?PATIENT]}),
        Result
    end,
    Try = fun(What, Code) ->
        Result = Run(eve, Code),
        say("   Code in Eve's tree ~s: ~0p", [What, Result]),
        {Run(ann, Code), Result}
    end,
    {Known, nocookie} = Try("asks for the cookie", {erlang, get_cookie, []}),
    {{ok, _}, {error, _}} = Try("reads the cookie's file", {file, read_file, [Work ++ "/cookie"]}),
    {W2, {badrpc, _}} = Try("calls w2", {rpc, call, [W2, erlang, node, []]}),
    Connect = {gen_tcp, connect, [{127, 0, 0, 1}, demo_hosts:port(Hosts, Q1), []]},
    {{ok, _}, {error, _}} = Try("connects to q1's port", Connect),
    claim("all four attempts fail, though they succeed in Ann's tree, which isn't isolated",
          atom_to_list(Known) =:= Cookie),
    show_when({Q1, isolation_enforcer, violations, [eve]}, fun(Violations) ->
        lists:any(fun(#{kind := Kind}) -> Kind =:= network orelse Kind =:= socket end, Violations)
    end),
    {ok, ok} = call(save(W1, {eve, cart}, {add, book})),
    claim("the violations are reported, and the tree still does its work",
          call(items(W2, eve)) =:= {ok, [book]}).

name_conflict(#{members := Members, workers := [W1, W2, _]}) ->
    say("~n== 6. Two nodes register the same name at the same time", []),
    Pids = [tree_on(hd(Members), User, Worker) || {User, Worker} <- [{ann, W1}, {bob, W2}]],
    Calls = [{node(Pid), quorate, register_name, [admin, Pid]} || Pid <- Pids],
    Answers = lists:zipwith(fun demo_rpc:print/2, Calls, demo_rpc:at_once(Calls)),
    claim("exactly one process gets the name", lists:sort(Answers) =:= [no, yes]),
    {yes, Winner} = lists:keyfind(yes, 1, lists:zip(Answers, Pids)),
    Found = [show({Member, consistency_manager, whereis, [admin]}) || Member <- Members],
    claim("all three C nodes return that process",
          [Pid || {ok, Pid, _} <- Found] =:= [Winner, Winner, Winner]).

tree_on(Member, User, Worker) ->
    {ok, #{pid := Pid}} = call({Member, quorate, move_sandbox, [User, Worker, ?PATIENT]}),
    Pid.

%% Calls and checks

create(Member, User) -> create(Member, User, #{}).

create(Member, User, Options) ->
    {Member, quorate, create_sandbox,
     [User, {session_sup, User}, maps:merge(?AS_TREE, Options)]}.

%% A tree saves before it replies.
save(Worker, Child, Request) -> {Worker, quorate, call, [Child, Request, ?PATIENT]}.

items(Worker, User) -> {Worker, quorate, call, [{User, cart}, items, ?PATIENT]}.

owner(Member, User) ->
    {ok, #{worker := Worker}} = call({Member, quorate, sandbox, [User]}),
    Worker.

%% Looks for the supervisor itself, without asking Quorate.
running_on(Workers, User) ->
    [Worker || Worker <- Workers, is_pid(erpc:call(Worker, erlang, whereis, [User], ?WAIT_MS))].

eventually(Text, Check) -> claim(Text, await(Text, Check)).

await(What, Check) -> test_cluster:await(What, Check, ?WAIT_MS).
