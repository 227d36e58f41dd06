%% SPDX-License-Identifier: Apache-2.0
%% Makes each change that c_src/api/fate_table.h declares as kept, and reads it after takeovers.
-module(takeover_fates_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_database, [ask/4, sql/2]).
-import(ct_takeover, [await_serving/2, stop/2, kill/2]).

%% An application for each step of a deployment.
-define(APPS, [start, promote, pause, rollback, finish, discard]).

suite() -> [{timetrap, {seconds, 240}}].

all() ->
    [each_kept_function_has_an_example, each_part_of_the_state_has_a_fate,
     changes_outlive_a_graceful_takeover, changes_outlive_a_kill_and_further_takeovers].

init_per_suite(Config) -> ct_database:open(?MODULE, Config).

end_per_suite(Config) -> ct_database:close(Config).

end_per_testcase(_, Config) -> ct_takeover:clean_up(Config).

each_kept_function_has_an_example(_) ->
    Kept = matches(source("c_src/api/fate_table.h"), "#define FATE_OF_(\\w+) +FATE_KEPT"),
    Examples = [string:uppercase(atom_to_list(Name)) || Name <- [store_start_empty | examples()]],
    ?assertEqual({[], []}, {Kept -- Examples, Examples -- Kept}).

each_part_of_the_state_has_a_fate(_) ->
    Declared = matches(source("c_src/takeover/README.md"), "`(\\w+)`(?=.* \\| .* \\| )"),
    [begin
         [Body] = matches(source(File), ["(?s)\nstruct ", Struct, " {(.*?)\n};"]),
         Fields = matches(re:replace(Body, "(?s)/\\*.*?\\*/", "", [global]), "(\\w+)(?:\\[.*])?;"),
         ?assertEqual([], Fields -- Declared)
     end || {File, Struct} <- [{"c_src/command/command.h", "command_machine"},
                               {"c_src/registry/registry.h", "registry"}]].

changes_outlive_a_graceful_takeover(Config) ->
    {Node, Readings} = change_all(Config, resume_moves),
    stop(Config, Node),
    compare(Readings, start(Config)).

changes_outlive_a_kill_and_further_takeovers(Config) ->
    {Node, Readings} = change_all(Config, none),
    kill(Config, Node),
    Next = start(Config),
    compare(Readings, Next),
    compare(Readings, ct_takeover:deploy(Config, ct_takeover:deploy(Config, Next))).

%% Earlier clusters leave workers, releases and a deployment for the examples. Some examples undo
%% others, so one of them can be left out.
change_all(Config, LeftOut) ->
    Dismissed = ct_takeover:start(Config, []),
    _ = counter(Dismissed, dismissed),
    ok = ct_database:stop(Dismissed),
    Held = [{settings, #{await_restore => true}},
            {data_dir, ct_database:path(Config, map_get(name, Dismissed))}],
    First = run(Dismissed, "1", [forget | ?APPS], Held),
    ?awaitMatch([_], predecessors(First)),
    StartEmpty = change(store_start_empty, First, #{}),
    leave(Config, await_serving(Config, First), label_worker, [#{<<"a">> => <<"b">>}]),
    Second = start(Config),
    {ok, _} = ask(Second, deployment, start, [discard]),
    leave(Config, Second, cordon, []),
    Node = start(Config),
    Given = #{config => Config, open => map_get(node, First), cordoned => map_get(node, Second)},
    Readers = [StartEmpty | [change(Name, Node, Given) || Name <- examples() -- [LeftOut]]],
    {Node, [{Name, Read, Read(Node)} || {Name, Read} <- Readers]}.

change(Name, Node, Given) ->
    ct:log("~p", [Name]),
    {Change, Read} = example(Name, Node, Given),
    Before = Read(Node),
    Answer = case Change of
                 {M, F, A} -> ask(Node, M, F, A);
                 _ -> Change()
             end,
    ?assert(Answer =:= ok orelse element(1, Answer) =:= ok, {Name, Answer}),
    ?assertNotEqual({Name, Before}, {Name, Read(Node)}),
    {Name, Read}.

compare(Readings, Node) ->
    ?assertEqual([], [{Name, Before, Now} || {Name, Read, Before} <- Readings,
                                             Now <- [Read(Node)], Now =/= Before]).

examples() ->
    [accept_loss, backup_import_state, backup_import_bytes, create_sandbox, ensure_sandbox,
     acquire_lock, replicate_unowned,
     replicate_state, delete_state, write_chain, checkpoint_now, stop_sandbox, retry_sandbox,
     change_sandbox, schedule_checkpoints, pin, unpin, revert_state, keep_copy, restore_copy,
     discard_copy, discard_copies, enforce_isolation, set_code_policy, remove_policy,
     backup_import_policies, backup_import_table, store_dismiss, deploy_start, deploy_promote,
     deploy_pause, deploy_rollback, deploy_finish, deploy_discard, deploy_forget, security_revoke,
     backup_note, backup_note_repository, pause_moves, resume_moves, config_restore, config_revert,
     config_merge, config_delete, config_set, drain, uncordon, label_worker, cordon].

%% Prepares a change. Returns it, and a function that reads its effect on a node.
example(Name, _, _) when Name =:= create_sandbox; Name =:= ensure_sandbox ->
    {{quorate, Name, [Name, ct_counter:spec()]}, exists(Name)};
example(replicate_state = Id, Node, _) ->
    {{state_replicator, Id, [Id, counter(Node, Id), 7, #{seq => 9}]}, state(Id)};
example(acquire_lock = Id, _, _) ->
    {{quorum_manager, Id, [Id]}, fun(At) -> ask(At, state_replicator, replicate_state, [Id, 7]) =:=
                                               {error, {badarg, needs_epoch}} end};
example(replicate_unowned = Id, _, _) ->
    {{state_replicator, replicate_state, [Id, 7]}, state(Id)};
example(delete_state = Id, Node, _) ->
    {{state_replicator, Id, [Id, counter(Node, Id)]}, state(Id)};
example(write_chain = Key, Node, _) ->
    {fun() -> ct_takeover:call(Node, Key, {act, [{timer, t, {in, 3600000}, never}]}) end,
     reader(state_replicator, timers, [ct_takeover:id(Key)])};
example(checkpoint_now = Id, Node, _) ->
    _ = counter(Node, Id, #{save => false}, #{checkpoint => #{interval => 3600000}}),
    {{state_checkpointer, Id, [Id]}, state(Id)};
example(stop_sandbox = Id, Node, _) ->
    _ = counter(Node, Id),
    {{quorate, Id, [Id]}, exists(Id)};
example(retry_sandbox = Id, Node, _) ->
    _ = counter(Node, Id),
    on(Node, fun() ->
        {ok, #{pid := Pid}} = quorate:sandbox(Id),
        exit(Pid, {shutdown, {quorate_halt, test}})
    end),
    HasFailed = fun(At) -> is_tuple((field(Id, status))(At)) end,
    ?awaitMatch(true, HasFailed(Node)),
    {{quorate, Id, [Id]}, HasFailed};
example(change_sandbox = Id, Node, _) ->
    _ = counter(Node, Id),
    {{quorate, change_sandbox, [Id, #{priority => 8}]}, settings(Id)};
example(schedule_checkpoints = Id, Node, _) ->
    _ = counter(Node, Id),
    {{state_checkpointer, Id, [Id, #{interval => 3600000}]}, settings(Id)};
example(Id, Node, _) when Id =:= pin; Id =:= unpin ->
    _ = counter(Node, Id),
    [ok = ask(Node, quorate, pin, [Id]) || Id =:= unpin],
    {{quorate, Id, [Id]}, settings(Id)};
example(revert_state = Id, Node, _) ->
    _ = counter(Node, Id, #{}, #{history => true}),
    {ok, 1, Version} = ask(Node, state_replicator, recover_state, [Id]),
    {ok, {ok, 2}} = quorate_ct:call(Node, quorate, call, [Id, add]),
    {{state_replicator, Id, [Id, Version]}, state(Id)};
example(keep_copy = Id, Node, _) ->
    {{conflict_resolver, Id, [Id, counter(Node, Id), 7, #{}]}, copies(Id)};
example(restore_copy = Id, Node, _) ->
    {{conflict_resolver, Id, [Id, copy(Node, Id)]},
     fun(At) -> {(state(Id))(At), (copies(Id))(At)} end};
example(discard_copy = Id, Node, _) ->
    {{conflict_resolver, Id, [Id, copy(Node, Id)]}, copies(Id)};
example(discard_copies = Id, Node, _) ->
    _ = copy(Node, Id),
    {{conflict_resolver, Id, [Id]}, copies(Id)};
example(enforce_isolation = Id, Node, _) ->
    {{isolation_enforcer, enforce_sandbox_isolation, [sleeper(Node, Id), #{}]}, policies()};
example(set_code_policy = Id, Node, _) ->
    {{isolation_enforcer, Id, [sleeper(Node, Id), #{}]}, settings(Id)};
example(remove_policy = Id, Node, _) ->
    ok = ask(Node, isolation_enforcer, enforce_sandbox_isolation, [sleeper(Node, Id), #{}]),
    {{isolation_enforcer, remove_enforced_policy, [Id]}, policies()};
example(backup_import_policies = Id, Node, _) ->
    {{backup_manager, import_policies, [#{bytes => policy_table(Node, Id)}]}, policies()};
example(backup_import_table = Id, Node, _) ->
    Table = #{name => <<"isolation_policies">>, bytes => policy_table(Node, Id)},
    {{backup_manager, import_table, [Table]}, policies()};
%% A state with a history is imported as bytes.
example(Id, Node, #{config := Config}) when Id =:= backup_import_state;
                                            Id =:= backup_import_bytes ->
    _ = counter(Node, Id, #{}, maps:from_list([{history, true} || Id =:= backup_import_bytes])),
    Url = ct_database:path(Config, map_get(name, Node) ++ "-backups"),
    {0, _} = ct_database:command(Config, Node, ["backup", "create", Url]),
    ok = ask(Node, quorate, stop_sandbox, [Id]),
    Restore = ["backup", "restore", Url, "--sandbox", atom_to_list(Id)],
    {fun() -> {0, _} = ct_database:command(Config, Node, Restore), ok end, state(Id)};
example(accept_loss = Id, Node, #{config := Config}) ->
    ct_takeover:evict(Node, sleeper(Node, Id)),
    sql(Config, "DELETE FROM quorate.evicted WHERE id = 'accept_loss';"
                "DELETE FROM quorate.states WHERE id = 'accept_loss'"),
    ?awaitMatch({error, state_lost}, ask(Node, quorate, sandbox, [Id])),
    {fun() ->
         {ok, ?awaitMatch(#{lost_buckets := 0},
                          ask(Node, quorum_manager, accept_lost_sandboxes, []))}
     end, exists(Id)};
example(store_start_empty, _, _) ->
    {{store_manager, start_empty, []}, fun predecessors/1};
%% Another heartbeat ends the dismissal by `start_empty'.
example(store_dismiss, Node, #{config := Config}) ->
    sql(Config, "UPDATE quorate.clusters SET seen = now()"),
    [Key] = ?awaitMatch([_], predecessors(Node)),
    {{store_manager, dismiss, [Key]}, fun predecessors/1};
example(deploy_start, _, _) ->
    {{deployment, start, [start]}, fun deployments/1};
example(deploy_promote, Node, _) -> step(Node, promote, #{}, #{canary => 50});
example(deploy_pause, Node, _) -> step(Node, pause, #{}, #{});
example(deploy_rollback, Node, _) -> step(Node, rollback, #{}, #{force => true});
example(deploy_finish, Node, _) -> step(Node, finish, #{canary => 100}, #{});
example(deploy_discard, Node, _) ->
    {ok, _} = ask(Node, deployment, rollback, [discard, #{force => true, revert_state => true}]),
    {{deployment, discard, [discard]}, fun deployments/1};
example(deploy_forget, _, _) ->
    {{deployment, forget, [forget]}, fun deployments/1};
example(security_revoke, _, _) ->
    {{security, revoke, [<<"0123abcd">>]}, reader(security, revoked, [])};
example(backup_note, _, _) ->
    {{backup_manager, note, [#{drill => true, failed => true}]}, fun backups/1};
example(backup_note_repository, _, _) ->
    {{backup_manager, note_repository,
      [#{run => 1, place => 2, location => <<"/elsewhere">>, name => <<"last">>}]}, fun backups/1};
example(pause_moves, _, _) ->
    {{load_rebalancer, pause, [3600000]}, fun ct_takeover:is_paused/1};
example(resume_moves, _, _) ->
    {{load_rebalancer, resume, []}, fun ct_takeover:is_paused/1};
example(config_set = Key, _, _) ->
    {{config_sync, set, [#{Key => 1}]}, value(Key)};
example(config_delete = Key, Node, _) ->
    {ok, _} = ask(Node, config_sync, set, [#{Key => 1}]),
    {{config_sync, delete, [[Key]]}, value(Key)};
example(config_revert = Key, Node, _) ->
    {{config_sync, revert, [element(1, earlier_config(Node, Key))]}, value(Key)};
example(config_merge = Key, Node, _) ->
    {{config_sync, merge, [element(2, earlier_config(Node, Key))]}, value(Key)};
example(config_restore = Key, Node, _) ->
    {{config_sync, restore, [element(2, earlier_config(Node, Key))]}, value(Key)};
example(drain, _, #{open := Worker}) ->
    {{quorate, drain, [Worker]}, worker(Worker)};
example(uncordon, _, #{cordoned := Worker}) ->
    {{quorate, uncordon, [Worker]}, worker(Worker)};
example(label_worker, #{node := Worker}, _) ->
    {{quorate, label_worker, [Worker, #{<<"disk">> => <<"ssd">>}]}, worker(Worker)};
example(cordon, #{node := Worker}, _) ->
    {{quorate, cordon, [Worker]}, worker(Worker)}.

%% Preparations

start(Config) -> await_serving(Config, run(ct_takeover:boot(Config), "2", ?APPS, [])).

run(Node, Vsn, Apps, Settings) ->
    Keys = [{vsn, Vsn}, {modules, [map_get(Vsn, #{"1" => queue, "2" => sets})]}],
    [ok = quorate_ct:call(Node, application, load, [{application, App, Keys}]) || App <- Apps],
    ct_takeover:run(Node, [{releases, Apps}, {settings, #{sleeping_max => 0}} | Settings]).

leave(Config, #{node := Worker} = Node, Function, Args) ->
    ?awaitMatch(ok, ask(Node, quorate, Function, [Worker | Args])),
    stop(Config, Node).

%% Returns the epoch of a counter that has counted to 1.
counter(Node, Id) -> counter(Node, Id, #{}, #{}).

counter(Node, Id, Behavior, Options) ->
    on(Node, fun() ->
        {ok, #{epoch := Epoch}} = quorate:create_sandbox(Id, ct_counter:spec(Behavior), Options),
        {ok, {ok, 1}} = quorate:call(Id, add),
        Epoch
    end).

sleeper(Node, Id) ->
    _ = counter(Node, Id, #{}, #{checkpoint => manual}),
    ct_takeover:sleep(Node, Id),
    Id.

copy(Node, Id) ->
    {ok, Copy} = ask(Node, conflict_resolver, keep_copy, [Id, counter(Node, Id), 7, #{}]),
    Copy.

%% Gives the first enforced policy to another id.
policy_table(Node, Id) ->
    {ok, <<Size, _:Size/binary, Length:16, Policy:Length/binary, _/binary>>} =
        ask(Node, backup_manager, policies, []),
    Name = atom_to_binary(Id),
    <<(byte_size(Name)), Name/binary, Length:16, Policy/binary>>.

step(Node, Step, Start, Options) ->
    {ok, _} = ask(Node, deployment, start, [Step, Start]),
    {fun() ->
         quorate_ct:retry(Step, [not_complete],
                          fun() -> ask(Node, deployment, Step, [Step, Options]) end)
     end, fun deployments/1}.

%% The revision and the table from before the deletion of a key.
earlier_config(Node, Key) ->
    {ok, #{revision := Revision}} = ask(Node, config_sync, set, [#{Key => 1}]),
    Table = ask(Node, config_sync, export, []),
    {ok, _} = ask(Node, config_sync, delete, [[Key]]),
    {Revision, Table}.

%% Readers

reader(M, F, A) -> fun(Node) -> ask(Node, M, F, A) end.

unversioned(M, F, A) ->
    fun(Node) -> case ask(Node, M, F, A) of {ok, Value, _} -> Value; Error -> Error end end.

state(Id) -> unversioned(state_replicator, recover_state, [Id]).

value(Key) -> unversioned(config_sync, get, [Key]).

copies(Id) -> reader(conflict_resolver, copies, [Id]).

policies() -> reader(isolation_enforcer, enforced_policies, []).

exists(Id) -> field(Id, id).

field(Id, Key) ->
    fun(Node) ->
        case ask(Node, quorate, sandbox, [Id]) of {ok, #{Key := Value}} -> Value; Error -> Error end
    end.

settings(Id) -> fun(Node) -> ct_takeover:options(Node, atom_to_binary(Id)) end.

predecessors(Node) ->
    #{other_clusters := Rows} = ask(Node, store_manager, status, []),
    [Key || #{key := Key, predecessor := true} <- Rows].

deployments(Node) ->
    #{apps := Apps, deployments := All} = ask(Node, deployment, list, []),
    {lists:sort([{App, Vsn} || #{app := App, current := #{vsn := Vsn}} <- Apps]),
     [{maps:with([deployment, canary, dropped], Each),
       [Status] -- [moving, observing, healthy, open]} || #{status := Status} = Each <- All]}.

backups(Node) ->
    maps:with([last_backup, last_drill, backup_failed_ms, drill_failed_ms, repositories],
              ask(Node, backup_manager, status, [])).

%% A successor knows a worker that is gone only if it has a cordon or labels.
worker(Worker) ->
    fun(Node) ->
        [{Standing =:= open, Labels}
         || #{name := Name, standing := Standing, labels := Labels}
                <- ask(Node, quorate, workers, []),
            Name =:= Worker, {Standing, Labels} =/= {open, #{}}]
    end.

source(Path) ->
    {ok, Text} = file:read_file(filename:join(quorate_ct:top(), Path)),
    Text.

matches(Text, Pattern) ->
    {match, All} = re:run(Text, Pattern, [global, {capture, all_but_first, list}]),
    lists:append(All).
