%% SPDX-License-Identifier: Apache-2.0
%% The hints of check/3 and info/1 about trees that are saved whole.
-module(tree_hints_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [create/1, create/2, call/2, saved/2]).
-import(ct_waits, [on_node/2, seen/2]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).
-define(TREE, #{tree => true}).
-define(VIA(Id), {via, quorate_tree, Id}).

cases() ->
    [one_list_has_all_hints,
     handles_in_replies, handles_in_messages, a_monitor_of_another_tree,
     what_init_began_stays_ended, a_call_back, trees_call_each_other,
     a_call_in_one_direction, a_sandbox_has_the_same_id,
     a_missing_tree_is_explained, a_fresh_child_sends, a_monitor_of_nodes, a_timer_of_a_task,
     a_loop_wakes_forever, calls_bypass_quorate, no_false_hints,
     remedies_speak_the_modules_language,
     an_adapter_leaves_waits_out, a_looked_up_pid_is_passed_in].

one_list_has_all_hints(Config) -> on_node(Config, fun() ->
    Steps = [{keep, x, {apply, erlang, self, []}}],
    Exercise = fun(Root) -> [gen_server:call(Root, Each) || Each <- [Steps, {get, x}]] end,
    {ok, #{hints := Hints, advice := Advice, warnings := Warnings}} =
        quorate_tree:check(child(a), true, Exercise),
    ?assertMatch([#{reason := pid_handed_out, path := [], field := [], message := Text,
                    remedy := Text}, #{reason := own_pid}], Hints),
    ?assertEqual({[hd(Hints)], []}, {Advice, Warnings}),
    create(child(a)),
    [call(a, Each) || Each <- [Steps, {get, x}]],
    ?awaitMatch([pid_handed_out, own_pid], [Why || #{reason := Why} <- ct_trees:info(hints)])
end).

handles_in_replies(Config) -> on_node(Config, fun() ->
    [both(Reasons, child(a), #{}, [[{keep, x, Step}], {get, x}])
     || {Reasons, Step} <- [{[own_pid], {apply, erlang, self, []}},
                            {[own_reference], {monitor, self()}}, {[], {value, self()}}]],
    ?assertEqual([], quorate_server_findings:list(left_out))
end).

%% The likelier loss comes first.
handles_in_messages(Config) -> on_node(Config, fun() ->
    Page = ct_waits:member(),
    Again = {apply, quorate_tree, after_start, [join]},
    Join = do(fun() -> Page ! {joined, self()} end),
    ?assertEqual([own_pid, timer_for_other],
                 check(child(a), #{}, [[{timer, ?HOUR, Page, x}, Join]])),
    ?assertEqual([], check(child(a, [Again], #{join => [Join]}), #{}, [[Join]]))
end).

a_monitor_of_another_tree(Config) -> on_node(Config, fun() -> with_other(fun(Pid) ->
    both([monitors_tree], child(a), #{}, [[{monitor, Pid}]]),
    ByName = do(fun() -> monitor(process, quorate_tree:whereis_name(other)) end),
    both([], child(a), #{other_trees => true}, [[ByName]])
end) end).

a_looked_up_pid_is_passed_in(Config) -> on_node(Config, fun() -> with_other(fun(_) ->
    Given = [{monitor, quorate_tree:whereis_name(other)}],
    Own = [do(fun() -> monitor(process, quorate_tree:whereis_name(other)) end)],
    ?assertEqual([[looked_up_pid], []],
                 [check(child(a), #{other_trees => true}, [Each]) || Each <- [Given, Own]])
end) end).

what_init_began_stays_ended(Config) -> on_node(Config, fun() ->
    {ok, _} = pg:start(news),
    Group = fun(Name) -> do(fun() -> pg:Name(news, all, self()) end) end,
    [both([], child(a, [Begin], #{}), #{}, [[End]])
     || {Begin, End} <- [{Group(join), Group(leave)},
                         {{keep, x, {monitor, self()}}, {demonitor, x}}]],
    Later = {apply, timer, apply_after, [?HOUR, lists, sum, [[]]]},
    ?assertEqual([timer_starts_over], check(child(a, [Later], #{}), #{}, []))
end).

an_adapter_leaves_waits_out(Config) -> on_node(Config, fun() ->
    Timer = {timer, ?HOUR, close},
    Interval = {apply, timer, send_interval, [?HOUR, tick]},
    [both(Reasons, child(a, Init, #{}),
          #{tree => #{children => #{ct_waiter => ?MODULE}}}, [[Step]])
     || {Reasons, Init, Step} <-
            [{[], [Timer, Interval, {monitor, self()}], Timer},
             {[], [{apply, quorate_tree, after_start, [resume]}], Timer}]
            ++ [{[left_to_adapter], [], One} || One <- [Timer, Interval, {monitor, self()}]]],
    ?awaitMatch([_], quorate_server_findings:list(left_out)),
    ct_trees:remove()
end).

a_call_back(Config) -> on_node(Config, fun() ->
    {ok, Page} = ct_waiter:start_link(page, [], #{}),
    Child = child(a, [], #{greet => [do(fun() -> gen_server:call(page, get, infinity) end)]}),
    Join = [{then, {continue, greet}}],
    ?assertEqual([calls_its_caller], check(Child, #{}, fun(Root) ->
        gen_server:call(Page, [{apply, gen_server, call, [Root, Join]}])
    end)),
    create(Child),
    ct_trees:follow_log(),
    Page ! {do, join, [{apply, ct_trees, saved, [a, Join]}]},
    ct_trees:await_log("it calls a process that calls it"),
    unlink(Page),
    ct_trees:kill(Page)
end).

trees_call_each_other(Config) -> on_node(Config, fun() -> with_other(fun(_) ->
    Ask = fun(Id, Steps) -> do(fun() -> catch gen_server:call(?VIA(Id), Steps, 4000) end) end,
    true = ct_releases:sleep(other),
    ?assertEqual([calls_tree],
                 check(child(a), #{other_trees => true},
                       [[{apply, gen_server, call, [?VIA(other), get, 30000]}]])),
    create(named(tree)),
    ct_trees:follow_log(),
    ok = call([], [Ask(other, [{then, {continue, {do, back, [Ask(tree, get)]}}}])]),
    ct_trees:await_log("two trees that call each other"),
    ?awaitMatch([#{reason := calls_tree}],
                ct_trees:losses(map_get(hints, element(2, quorate_tree:info(other)))))
end) end).

a_call_in_one_direction(Config) -> on_node(Config, fun() -> with_other(fun(_) ->
    Ask = fun(_) -> gen_server:call(?VIA(other), get, 30000) end,
    Exercise = fun(Root) -> gen_server:call(Root, Ask, 30000) end,
    ?assertEqual([], check(ct_plant:server(a, 0), #{other_trees => true}, Exercise))
end) end).

%% An earlier test has left it, with a child that the tree under test doesn't have.
a_sandbox_has_the_same_id(Config) -> on_node(Config, fun() ->
    [Table, Ann] = [ct_plant:named(?VIA({tree, Key}), 0) || Key <- [table, ann]],
    create([Table, Ann]),
    true = ct_trees:sleep(),
    Exercise = fun(_) -> ?assertEqual(undefined, quorate_tree:whereis_name({tree, ann})) end,
    ?assertMatch({ok, _}, quorate_tree:check(ct_plant:tree([Table]), true, Exercise))
end).

a_missing_tree_is_explained(Config) -> on_node(Config, fun() ->
    Exercise = fun(Root) -> gen_server:call(Root, [{apply, gen_server, call, [?VIA(no), get]}]) end,
    ?assertMatch({error, {no_tree, ?VIA(no), _}}, quorate_tree:check(child(a), true, Exercise))
end).

a_fresh_child_sends(Config) -> on_node(Config, fun() ->
    Tree = ct_plant:tree([child(a, [{cast, ct_waits:member(), bids}], #{})]),
    ?assertEqual([fresh_init_sends], check(Tree, #{tree => #{children => #{a => fresh}}}, []))
end).

a_monitor_of_nodes(Config) -> on_node(Config, fun() ->
    [On, Off] = [{apply, net_kernel, monitor_nodes, [Flag]} || Flag <- [true, false]],
    both([node_monitor], child(a), #{}, [[On]]),
    both([], child(a), #{}, [[On], [Off]])
end).

a_timer_of_a_task(Config) -> on_node(Config, fun() ->
    both([timer_from_task], child(a), #{}, [[do(fun() ->
        {_, Ref} = spawn_monitor(fun() -> erlang:send_after(?HOUR, a, ring) end),
        receive {'DOWN', Ref, _, _, _} -> ok end,
        Delivered = erlang:trace_delivered(all),
        receive {trace_delivered, _, Delivered} -> ok end
    end)]])
end).

a_loop_wakes_forever(Config) -> on_node(Config, fun() ->
    Tick = {keep, x, {timer, ?HOUR, tick}},
    [both(Reasons, child(a, [First], #{tick => [Tick]}), ?TREE#{sleep_after => Ms}, [Steps, get])
     || {Reasons, Ms, First, Steps} <-
            [{[wakes_forever], 60000, Tick, [{cancel, x}, {send, tick}]},
             {[], 2 * ?HOUR, Tick, [{cancel, x}, {send, tick}]},
             {[wakes_forever], 60000, {apply, timer, send_interval, [?HOUR, tock]}, []}]]
end).

calls_bypass_quorate(Config) -> on_node(Config, fun() ->
    create([child(a), child(b)], ?TREE),
    ok = call(b, [{apply, gen_server, call, [a, get]}]),
    ?assertEqual([], info()),
    ByName = fun(_) -> gen_server:call(a, get) end,
    ?awaitMatch([bypasses_quorate], begin ByName(root), info() end),
    ?assertEqual([bypasses_quorate], check(child(a), #{}, ByName))
end).

remedies_speak_the_modules_language(_) ->
    Remedy = fun(Module, Reason) ->
        map_get(remedy, quorate_tree_report:problem([], Module, {Reason, []}))
    end,
    Has = fun(Text, Part) -> string:find(Text, Part) =/= nomatch end,
    [?assertEqual({Reason, true, false},
                  {Reason, Has(Remedy('Elixir.Room', Reason), "Quorate.Tree"),
                   Has(Remedy(room, Reason), "Quorate.Tree")})
     || Reason <- [sends_before_restore, exits_before_restore, own_pid, bypasses_quorate]],
    ?assert(Has(Remedy(room, sends_before_restore), "quorate_tree:restoring/0")),
    ?assert(Has(Remedy(room, own_pid), "quorate_tree:after_start/1")).

no_false_hints(Config) -> on_node(Config, fun() ->
    {ok, _} = pg:start(players),
    Group = fun(Name) -> do(fun() -> pg:Name(players, all, self()) end) end,
    Traps = {apply, erlang, process_flag, [trap_exit, true]},
    Steps = [Group(join), {apply, timer, send_interval, [?HOUR, tick]}],
    ?assertEqual([], check(child({a}, [Traps], #{terminate => [Group(leave)]}), #{}, [Steps])),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => ct_waits:member()}),
    ok = logger:set_primary_config(level, warning),
    Logged = check(child(a, [{apply, logger, error, ["it starts"]}], #{}), #{}, []),
    ok = logger:remove_handler(?MODULE),
    ?assertEqual([], Logged),
    Timed = ct_plant:named(a, fun() -> #{timer => erlang:send_after(?HOUR, self(), ring)} end),
    both([], Timed, #{}, [get]),
    Machine = {gen_fsm, start_link, [?MODULE, [], []]},
    ?assertMatch({ok, #{warnings := []}}, quorate_tree:check(Machine, true, fun(_) -> ok end))
end).

log(_, #{config := Pid}) -> Pid ! {logged, application:get_env(sasl, utc_log)}.

init([]) -> {ok, idle, []}.

save(State) -> State.

restore(State, _) -> State.

do(Fun) -> {apply, erlang, apply, [Fun, []]}.

both(Reasons, Spec, Options, Requests) ->
    Checked = check(Spec, Options, Requests),
    create(Spec, maps:remove(other_trees, Options)),
    _ = [call(a, Request) || Request <- Requests],
    ?assertEqual({Requests, Reasons, Reasons}, {Requests, Checked, info()}).

info() -> [Reason || {_, Reason} <- ct_waits:hints()].

check(Spec, Options, Requests) when is_list(Requests) ->
    check(Spec, Options, fun(Root) -> [gen_server:call(Root, Each, 30000) || Each <- Requests] end);
check(Spec, Options, Exercise) ->
    ok = ct_trees:remove(),
    {ok, #{hints := Hints, warnings := Warnings}} =
        quorate_tree:check(Spec, maps:merge(#{tree => true}, Options), Exercise),
    [Reason || #{reason := Reason} <- ct_trees:losses(Hints) -- Warnings].

named(Id) ->
    #{id => Id, start => {gen_server, start_link, [?VIA(Id), ct_waiter, {Id, [], #{}}, []]}}.

with_other(Fun) ->
    {ok, _} = quorate:create_sandbox(other, named(other),
                                     #{tree => true, timeout => 30000}),
    {ok, #{children := [#{pid := Pid}]}} = quorate_tree:info(other),
    try Fun(Pid)
    after quorate:stop_sandbox(other), ct_releases:await_status(other, not_found)
    end.
