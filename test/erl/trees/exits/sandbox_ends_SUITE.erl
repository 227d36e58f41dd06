%% SPDX-License-Identifier: Apache-2.0
%% What becomes of a saved state when the child of a sandbox exits or restarts, and which sandboxes
%% are trees without that option. The suite is also the module of the children that take a context.
-module(sandbox_ends_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_releases, [await_status/2]).
-import(ct_trees, [on_node/2, kill/1]).

-include("../ct_trees.hrl").

-define(WAIT, #{timeout => 30000}).
-define(CHECKPOINTS, #{checkpoint => #{interval => 3600000}}).

cases() ->
    [a_linked_service_deletes_nothing, a_temporary_child_keeps_its_state, these_exits_delete,
     a_restarted_child_gets_its_state_back, a_checkpoint_notices_a_restart,
     other_restarts_undo_nothing, a_function_without_context_is_a_tree,
     a_function_with_context_is_no_tree, checkpoints_without_context_make_a_tree].

a_linked_service_deletes_nothing(Config) -> on_node(Config, fun() ->
    [begin
         await_exit(saved(Keys), fun(Pid) -> exit(Pid, Reason) end),
         ?assertEqual({Keys, Reason, {ok, 1}}, {Keys, Reason, quorate:call(tree, get, ?WAIT)})
     end || Keys <- [#{}, #{restart => transient}, #{restart => temporary}],
            Reason <- [shutdown, {shutdown, closed}]]
end).

a_temporary_child_keeps_its_state(Config) -> on_node(Config, fun() ->
    kill(saved(#{restart => temporary})),
    await_status(tree, sleeping),
    ?assertEqual({ok, 1}, quorate:call(tree, get, ?WAIT))
end).

these_exits_delete(Config) -> on_node(Config, fun() ->
    [begin
         ok = gen_server:stop(saved(#{restart => Restart})),
         await_status(tree, not_found)
     end || Restart <- [transient, temporary]],
    [begin
         exit(create((counter())#{restart => Restart}, #{}), Reason),
         await_status(tree, not_found)
     end || {Restart, Reason} <- [{temporary, crash}, {transient, {shutdown, over}}]]
end).

a_restarted_child_gets_its_state_back(Config) -> on_node(Config, fun() ->
    [begin
         Root = with_saved_child(#{checkpoint => Checkpoint#{interval => 3600000}}),
         await_exit(Root, fun(_) -> kill(whereis(a)) end),
         ?assertEqual({#{a => 1}, 1}, {checkpoint(), gen_server:call(a, get)})
     end || Checkpoint <- [#{}, #{callback => {?MODULE, take}}]]
end).

%% The notice of the restart is late, or a debugger has taken its trace.
a_checkpoint_notices_a_restart(Config) -> on_node(Config, fun() ->
    [begin
         Root = with_saved_child(#{checkpoint => Checkpoint#{interval => 3600000}}),
         ok = sys:suspend(quorate_restart_watch),
         try
             restart_a(),
             await_exit(Root, fun(_) ->
                 ?assertEqual({error, busy}, quorate:checkpoint_now(tree, ?WAIT))
             end)
         after
             sys:resume(quorate_restart_watch)
         end,
         ?assertEqual(#{a => 1}, checkpoint())
     end || Checkpoint <- [#{}, #{callback => {?MODULE, take}}]]
end).

%% One came before there were checkpoints, and the other is of a pool that no checkpoint reads.
other_restarts_undo_nothing(Config) -> on_node(Config, fun() ->
    Root = create({?MODULE, start_supervisor, []}, #{}),
    restart_a(),
    1 = gen_server:call(a, add),
    _ = sys:get_state(quorate_restart_watch),
    ok = quorate:change_sandbox(tree, ?CHECKPOINTS),
    ?awaitMatch(ok, quorate:checkpoint_now(tree, ?WAIT)),
    ?assertEqual({#{a => 1}, true}, {checkpoint(), is_process_alive(Root)}),
    Server = create(counter(), ?CHECKPOINTS),
    ok = gen_server:call(Server,
                         fun(_) -> {ok, _} = start_supervisor(#{state => undefined}), 7 end),
    restart_a(),
    _ = sys:get_state(quorate_restart_watch),
    ?assertEqual({7, true}, {checkpoint(), is_process_alive(Server)})
end).

a_function_without_context_is_a_tree(Config) -> on_node(Config, fun() ->
    [begin
         ok = ct_trees:remove(),
         {ok, _} = quorate:Function(tree, Spec, ?WAIT),
         1 = ct_trees:call(a, add),
         ct_trees:lose(),
         ?assertEqual({Spec, 1}, {Spec, ct_trees:state(a)})
     end || Function <- [create_sandbox, ensure_sandbox],
            Spec <- [ct_bare_tree, {ct_bare_tree, 0}, {ct_bare_tree, start_link, [0]},
                     #{id => root, start => {ct_bare_tree, start_link, [0]}}]],
    ok = ct_trees:remove(),
    [?assertMatch({error, {start_failed, {error, undef, _}}},
                  quorate:create_sandbox(tree, {ct_bare_tree, start_link, [0]}, Options))
     || Options <- [#{tree => false}, #{checkpoint => manual}]]
end).

a_function_with_context_is_no_tree(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(Spec, #{}),
         ?assertEqual({error, {badarg, not_a_tree}}, quorate_tree:info(tree))
     end || Spec <- [counter(), {ct_counter, #{}}]]
end).

checkpoints_without_context_make_a_tree(Config) -> on_node(Config, fun() ->
    {ok, Supervisor} = quorate_supervisor:start_link(?WAIT#{name => bare, context => false,
                                                            checkpoint => #{}}),
    {ok, Pid} = quorate_supervisor:start_child(bare, ct_plant:server(a, 0)),
    {ok, Id} = quorate_supervisor:sandbox_id(bare, a),
    1 = gen_server:call(Pid, add),
    true = ct_releases:sleep(Id),
    ?assertEqual({ok, 1}, quorate:call(Id, get, ?WAIT)),
    ok = quorate:stop_sandbox(Id),
    ok = gen_server:stop(Supervisor)
end).

%% The children

counter() -> #{start => {?MODULE, start_counter, []}}.

start_counter(#{state := {ok, Count}}) -> ct_plant:start_link(Count);
start_counter(#{state := undefined}) -> ct_plant:start_link(0).

start_supervisor(#{state := undefined}) ->
    start_supervisor(#{state => {ok, #{a => 0}}});
start_supervisor(#{state := {ok, #{a := Count}}}) ->
    {Module, Function, Args} = ct_plant:tree([ct_plant:named(a, Count)]),
    apply(Module, Function, Args).

take(_) -> #{a => gen_server:call(a, get)}.

%% Helpers

create(Spec, Options) ->
    ok = ct_trees:remove(),
    {ok, #{pid := Pid}} = quorate:create_sandbox(tree, Spec, maps:merge(?WAIT, Options)),
    Pid.

saved(Keys) ->
    Pid = create(maps:merge(counter(), Keys), #{}),
    ok = gen_server:call(Pid, fun(_) -> {ok, _} = quorate:replicate_state(1), 1 end),
    Pid.

with_saved_child(Options) ->
    Root = create({?MODULE, start_supervisor, []}, Options),
    1 = gen_server:call(a, add),
    #{a := 1} = checkpoint(),
    Root.

restart_a() ->
    Old = whereis(a),
    kill(Old),
    ?awaitMatch(true, is_pid(whereis(a))).

checkpoint() ->
    ?awaitMatch(ok, quorate:checkpoint_now(tree, ?WAIT)),
    {ok, State, _} = quorate:recover_state(tree),
    State.

await_exit(Pid, Cause) ->
    Ref = monitor(process, Pid),
    Cause(Pid),
    receive {'DOWN', Ref, _, _, _} -> ok end.
