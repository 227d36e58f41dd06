%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes that an application starts while it boots.
-module(ensure_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [the_first_boot_of_a_cluster, a_failing_start_is_noted, a_note_in_local_mode,
     a_child_that_finishes_runs_once, a_failed_sandbox_is_retried].

init_per_testcase(_, Config) -> [{context, quorate_ct:start(ensure)} | Config].

end_per_testcase(_, Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

the_first_boot_of_a_cluster(Config) ->
    Tree = #{tree => #{durable => true}},
    Rooms = Tree#{name => rooms, registry => quorate_tree, prefix => "room:"},
    Hall = #{start => {?MODULE, start_room, [hall]}},
    Children = [quorate_ensure:child_spec(#{id => "scores", child => {ct_plant, start_link, [0]},
                                            options => Tree}),
                #{id => rooms, start => {quorate_supervisor, start_link, [Rooms]}},
                quorate_ensure:child_spec(#{supervisor => rooms, child => Hall})],
    [First, _, _] = Nodes = [begin
        Node = ct_nodes:start(?config(context, Config), Name, [{cluster_size, 3}]),
        ok = on(Node, fun() -> boot(Children) end),
        ?awaitMatch(#{boot_starts_failing := {2, _}},
                    quorate_ct:call(Node, quorate_boot_failures, summary, [])),
        Node
    end || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(Nodes),
    [?awaitMatch([rooms], on(Node, fun running/0)) || Node <- Nodes],
    [?awaitMatch({ok, 0}, quorate_ct:call(First, quorate, call, [Id, get]))
     || Id <- ["scores", "room:hall"]],
    ?awaitMatch([], on(First, fun notes/0)).

a_failing_start_is_noted(Config) -> is_noted([], Config).

a_note_in_local_mode(Config) -> is_noted([{member, local}], Config).

is_noted(Settings, Config) -> on(ct_nodes:start(?config(context, Config), "a", Settings), fun() ->
    Bad = #{id => 7, child => {ct_plant, start_link, [0]}, options => #{tree => maybe_not}},
    #{id := Id} = Child = quorate_ensure:child_spec(Bad),
    ok = ct_trees:follow_log(),
    ok = boot([Child]),
    ct_trees:await_log("the start of 7 at boot has failed, and is repeated: {badarg,"),
    ?awaitMatch([<<"badarg in \"7\"">>], notes()),
    ok = supervisor:terminate_child(top, Id),
    ?awaitMatch([], notes())
end).

a_child_that_finishes_runs_once(Config) ->
    Node = ct_nodes:start(?config(context, Config), "a", [{member, local}]),
    Rooms = #{name => rooms, registry => quorate_tree, prefix => "room:",
              tree => #{durable => true}},
    Child = fun(Key) -> #{start => {?MODULE, start_once, [Key]}, restart => transient} end,
    Children = [#{id => rooms, start => {quorate_supervisor, start_link, [Rooms]}},
                quorate_ensure:child_spec(#{supervisor => rooms, child => Child(room)}),
                quorate_ensure:child_spec(#{id => task, child => Child(task)})],
    ?assertEqual([{room}, {task}], on(Node, fun() ->
        ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag]),
        ok = boot(Children),
        ?awaitMatch([rooms], running()),
        ?awaitMatch([_, _ | _], lists:sort(ets:tab2list(?MODULE)))
    end)).

%% Five failed starts take two seconds, which a database can be absent for at a first boot.
a_failed_sandbox_is_retried(Config) ->
    on(ct_nodes:start(?config(context, Config), "a", []), fun is_retried/0).

is_retried() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag]),
    Start = fun(Id) -> {?MODULE, start_failing, [Id]} end,
    ?awaitMatch({error, {start_failed, {quorate_halt, _}}},
                quorate:ensure_sandbox(halted, Start(halted))),
    ok = boot([quorate_ensure:child_spec(#{id => Id, child => Start(Id)})
               || Id <- [halted, mailer]]),
    ?awaitMatch({ok, 0}, quorate:call(mailer, get)),
    ?assertEqual([{halted}], ets:lookup(?MODULE, halted)).

%% On a node

start_failing(Id, _Context) ->
    true = ets:insert(?MODULE, {Id}),
    case {Id, length(ets:lookup(?MODULE, Id))} of
        {halted, _} -> {error, {quorate_halt, planted}};
        {mailer, Starts} when Starts =< 5 -> {error, econnrefused};
        {mailer, _} -> ct_plant:start_link(0)
    end.

start_once(room) ->
    ct_plant:start_link({continue, fun() -> ets:insert(?MODULE, {room}), exit(normal) end}).

start_once(task, _Context) ->
    {ok, proc_lib:spawn_link(fun() -> ets:insert(?MODULE, {task}) end)}.

start_room(_) -> ct_plant:start_link({via, quorate_tree, "room:hall"}, 0).

boot(Children) ->
    {supervisor, start_link, Args} = ct_plant:tree(Children),
    {ok, Pid} = apply(supervisor, start_link, [{local, top} | Args]),
    true = unlink(Pid),
    ok.

running() -> [Id || {Id, Pid, _, _} <- supervisor:which_children(top), is_pid(Pid)].

notes() ->
    [Detail || #{name := boot_starts_failing, detail := Detail}
                   <- maps:get(notes, quorate:perform_health_check(), [])].
