%% SPDX-License-Identifier: Apache-2.0
%% The functions for servers, history, timers, configuration, deployments, isolation, security,
%% traces and operations. They run on the cluster of compat_moves, in the same three forms; a form
%% that lacks a function leaves it out.
-module(compat_features).
-export([scenario/3, finish/1]).

-define(HOUR_MS, 3600000).

%% On a worker: [{Label, Answer}].
scenario(Form, Member, Nodes) ->
    put(answers, []),
    Id = <<"features ", (atom_to_binary(Form))/binary>>,
    _ = [Part(fun(Name, Arguments, Label) -> tell({Form, Member}, Area, Name, Arguments, Label) end)
         || {Area, Part} <- [{server, fun(Tell) -> servers(Tell, Form, Id) end},
                             {server, fun(Tell) -> compat_work:servers(Tell, Form, Id) end},
                             {server, fun(Tell) -> compat_jobs:servers(Tell, Form, Id) end},
                             {isolation, fun(Tell) -> compat_work:policies(Tell, Id) end},
                             {states, fun(Tell) -> states(Tell, Form, Id) end},
                             {checkpoints, fun(Tell) -> checkpoints(Tell, Id) end},
                             {isolation, fun(Tell) -> isolation(Tell, Id) end},
                             {config, fun(Tell) -> config(Tell, Id) end},
                             {deployment, fun(Tell) -> deployment(Tell, Id) end},
                             {security, fun(Tell) -> security(Tell, Nodes) end},
                             {tracing, fun(Tell) -> tracing(Tell, Id) end},
                             {consistency, fun consistency/1}, {backups, fun backups/1},
                             {store, fun store/1}, {health, fun health/1},
                             {recovery, fun recovery/1},
                             {quorate, fun(Tell) -> operations(Tell, Id) end}]],
    lists:reverse(get(answers)).

%% The end of a deployment, which can happen only once.
finish(Member) ->
    put(answers, []),
    {ok, _} = quorate_deployment:start(shop, rules(100)),
    ok = await_status(healthy),
    tell({member, Member}, deployment, finish, [shop], ""),
    _ = [tell({Form, Member}, deployment, forget, [shop], "") || Form <- [member, erlang, elixir]],
    lists:reverse(get(answers)).

servers(_, member, _) ->
    ok;
servers(Tell, _, Key) ->
    Server = {compat_server, Key},
    Tell(call, [Server, get, #{create => false}], " that may not create"),
    Tell(call, [Server, {add, 1}], ""),
    Id = Tell(request_id, [], ""),
    _ = [Tell(call, [Server, {add, 1}, #{request_id => Id, timeout => 30000}], Label)
         || Label <- [" with a request id", " with that id again"]],
    Tell(call, [Server, get, #{request_id => long, keep_for => ?HOUR_MS}], " with keep_for"),
    Tell(call, [Server, get, #{idempotent => true}], " that is idempotent"),
    Tell(call, [Server, fail], " that fails"),
    Tell(call, [Server, get, #{color => red}], " unknown option"),
    Tell(call, [{compat_server, undefined}, get], " bad key"),
    Tell(call, [Server, {actions, [{timer, name, {in, ?HOUR_MS}, payload}]}], " with a timer"),
    Tell(cast, [Server, nothing], ""),
    Tell(keys, [compat_server], ""),
    Tell(keys, [compat_server, #{limit => 1, 'after' => <<"a">>}], ""),
    _ = [Tell(Name, [Server], "") || Name <- [id, timers, history]],
    Tell(state_at, [Server, previous], ""),
    Tell(revert, [Server, previous], ""),
    Tell(history, [Server], " after a revert"),
    Tell(history, [{compat_server, "nobody"}], " nobody"),
    Tell(now, [], ""),
    _ = [Tell(outcome, [Reason], [" of ", atom_to_list(Reason)])
         || Reason <- [busy, timeout, expired, reply_lost]],
    Tell(delete, [Server], "").

states(Tell, Form, Id) ->
    {ok, #{pid := Pid}} = box(Id, #{history => true, timers => true}),
    _ = [{ok, _} = gen_server:call(Pid, {save, N, #{timers => #{key => {{in, ?HOUR_MS}, ring}}}})
         || N <- [1, 2]],
    Tell(timers, [Id], ""),
    Tell(state_history, [Id], ""),
    Tell(state_history, [<<"nobody">>, #{timeout => 9000}], " nobody"),
    Tell(state_at, [Id, previous], ""),
    Tell(state_at, [Id, latest, #{timeout => 9000}], ""),
    Tell(state_at, [Id, {time, 1}], " too early"),
    Tell(get_state, [<<"nobody">>], " nobody"),
    Tell(revert_state, [Id, previous, #{timeout => 30000}], ""),
    Tell(revert_state, [<<"nobody">>, previous], " nobody"),
    Tell(set_timer, [key, {in, 1}, ring], " outside"),
    Tell(cancel_timer, [key], " outside"),
    Tell(receive_timers, [], " outside"),
    {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
    _ = [Tell(replicate_state, [Id, Epoch, 3, #{expect => {1, 1}}], " with another version")
         || Form =/= member],
    ok = quorate:stop_sandbox(Id).

checkpoints(Tell, Id) ->
    {ok, _} = quorate:create_sandbox(Id, {compat_box, start_link, [x]},
                                     #{budget => #{memory => 64}, store => members}),
    Tell(checkpoint_now, [Id], " without the option"),
    Tell(schedule_checkpoints, [Id, #{interval => ?HOUR_MS}], ""),
    true = compat:await(checkpoints, fun() -> quorate:checkpoint_now(Id) =:= ok end),
    Tell(checkpoint_now, [Id, #{timeout => 30000}], "").

%% No virtual machine is started: that needs a host that can isolate.
isolation(Tell, Id) ->
    Tell(enforce_sandbox_isolation, [<<"nobody">>, #{}], " nobody"),
    Tell(enforce_sandbox_isolation, [Id, #{color => red}], " unknown key"),
    Tell(violations, [], ""),
    Tell(violations, [Id], " none"),
    Tell(call_function, [name, argument], " outside"),
    _ = [Tell(Name, [{'$quorate_isolated', term_to_binary([1])}], "")
         || Name <- [decode_isolated, decode]].

config(Tell, Id) ->
    Key = binary:replace(Id, <<" ">>, <<".">>),
    Wait = #{wait => 30000},
    {ok, #{revision := First}} = Tell(set, [#{Key => 1}, Wait], ""),
    Tell(set, [#{Key => 2}, Wait#{expect => First, validate => false}], " with expect"),
    Tell(set, [#{Key => 3}, #{expect => First}], " stale"),
    Tell(set, [#{<<"a b">> => 1}], " bad key"),
    Tell(get, [Key], ""),
    Tell(get, [nobody], " nobody"),
    Tell(value, [nobody, default], " nobody"),
    Tell(list, [#{prefix => Key}], ""),
    Tell(history, [#{limit => 1}], ""),
    Tell(diff, [First, current], ""),
    Tell(revert, [First, Wait], ""),
    Tell(sync_configuration_across_cluster, [Wait], ""),
    Tell(status, [], ""),
    _ = [Tell(Name, [Key], "") || Name <- [watch, unwatch]],
    _ = [Tell(Name, [compat_box], "") || Name <- [register, unregister]],
    Tell(apply_configuration, [#{Key => 4}], ""),
    Tell(delete, [[Key], Wait], "").

deployment(Tell, Key) ->
    {ok, _} = quorate_server:call({compat_cart, Key}, {add, 1}, 30000),
    Tell(plan, [shop, #{canary => 100, limit => 1}], ""),
    Tell(plan, [nothing], " unknown application"),
    Tell(start, [shop], " that may drop writes"),
    Tell(start, [shop, rules(99.99)], ""),
    Tell(start, [shop, rules(5)], " again"),
    ok = await_status(healthy),
    {ok, _} = quorate_server:call({compat_cart, Key}, {add, 1}, 30000),
    Tell(await, [shop, 30000], ""),
    Tell(status, [shop], ""),
    Tell(finish, [shop], " too early"),
    Tell(pause, [shop], ""),
    Tell(promote, [shop, #{canary => 1}], " to less"),
    Tell(promote, [shop], ""),
    Tell(rollback, [shop, #{revert_state => true}], ""),
    ok = await_status(rolled_back),
    Tell(status, [shop], " rolled back"),
    Tell(pause, [shop], " rolled back"),
    Tell(discard, [shop], ""),
    Tell(list, [], "").

rules(Canary) ->
    #{canary => Canary, auto_revert => false, min_healthy_time => 0, max_parallel => 8,
      healthy_deadline => ?HOUR_MS, progress_deadline => ?HOUR_MS, tolerance => 1}.

await_status(Status) ->
    true = compat:await(Status, fun() ->
        {ok, #{status := Found}} = quorate_deployment:status(shop),
        Found =:= Status orelse Found
    end),
    ok.

security(Tell, [Node | _]) ->
    Tell(setup_secure_cluster, [], ""),
    Tell(verify_node_identity, [Node], ""),
    Tell(verify_node_identity, ['nobody@127.0.0.1'], " nobody"),
    Tell(credentials, [], ""),
    Tell(revoke, [<<"0A1B">>], ""),
    Tell(revoke, [<<"no serial">>], " bad serial"),
    Tell(revoked, [], ""),
    Tell(disconnect_stale, [], "").

tracing(Tell, Id) ->
    Operation = <<"operation of ", Id/binary>>,
    Tell(trace_operation, [Operation, paid, #{cents => 1}], ""),
    true = compat:await(traced, fun() -> quorate_tracing:get_local_traces(Operation) =/= [] end),
    Tell(get_local_traces, [Operation], ""),
    Tell(correlate_traces, [Operation, #{timeout => 40000}], ""),
    Tell(slow_and_failed_requests, [], ""),
    Tell(traceparent, [], " outside"),
    Tell(with_traceparent, [<<"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01">>,
                            fun quorate_tracing:traceparent/0], "").

consistency(Tell) -> Tell(resolve_registry_conflicts, [#{timeout => 30000}], "").

backups(Tell) -> Tell(status, [], "").

store(Tell) ->
    Tell(status, [], ""),
    Tell(migrate, [postgres], " without a database"),
    Tell(accept, [], " without a database"),
    Tell(start_empty, [], " without a database"),
    Tell(dismiss, [<<"0123456789abcdef">>], " without a database").

recovery(Tell) ->
    Tell(accept_lost_sandboxes, [], " without a loss"),
    Tell(states_without_entry, [#{limit => 1}], " without a loss"),
    _ = [Tell(Name, [[<<"nobody">>]], " nobody") || Name <- [adopt_states, erase_states]].

health(Tell) -> Tell(probes, [], "").

operations(Tell, Id) ->
    _ = [Tell(Name, [], "") || Name <- [backups, capacity, alerts, test_alerts, server_modules]],
    Tell(audit_log, [#{limit => 5}], ""),
    Tell(sandboxes, [#{prefix => Id}], " with a prefix"),
    Tell(sandboxes, [#{prefix => Id, failed_jobs => true}], " with failed_jobs"),
    Tell(erase_sandbox, [Id], ""),
    _ = quorate:stop_sandbox(Id).

box(Id, Options) ->
    quorate:create_sandbox(Id, {compat_box, start_link, [x]}, Options#{checkpoint => manual}).

%% `note' records a term that is not the answer of one call, such as a message.
tell({Form, _}, _, note, [Term], Label) ->
    put(answers, [{io_lib:format("~s shape~s", [Form, Label]), Term} | get(answers)]);
tell({Form, Member}, Area, Name, Arguments, Label) ->
    Module = element(map_get(Form, #{member => 1, erlang => 2, elixir => 3}), modules(Area)),
    case call(Form, Member, Module, Name, Arguments) of
        missing ->
            missing;
        Answer ->
            Text = io_lib:format("~s ~s:~s/~b~s", [Form, Module, Name, length(Arguments), Label]),
            put(answers, [{Text, stable(Area, Name, Answer)} | get(answers)]),
            Answer
    end.

call(_, _, none, _, _) ->
    missing;
call(member, Member, Module, Name, Arguments) ->
    case rpc:call(Member, Module, Name, Arguments, 40000) of
        {badrpc, {'EXIT', {undef, _}}} -> missing;
        Answer -> Answer
    end;
call(_, _, Module, Name, Arguments) ->
    {module, Module} = code:ensure_loaded(Module),
    case erlang:function_exported(Module, Name, length(Arguments)) of
        true ->
            try apply(Module, Name, Arguments)
            catch
                _:#{'__struct__' := Exception} -> {raised, Exception};
                Class:Reason -> {Class, Reason}
            end;
        false -> missing
    end.

%% {of a member, of Erlang, of Elixir}
modules(server) -> {none, quorate_server, 'Elixir.Quorate.Server'};
modules(states) -> {state_replicator, quorate, 'Elixir.Quorate'};
modules(checkpoints) -> {state_checkpointer, quorate, 'Elixir.Quorate.StateCheckpointer'};
modules(isolation) -> {isolation_enforcer, quorate, 'Elixir.Quorate.IsolationEnforcer'};
modules(config) -> {config_sync, quorate_config_sync, 'Elixir.Quorate.ConfigSync'};
modules(deployment) -> {deployment, quorate_deployment, 'Elixir.Quorate.Deployment'};
modules(security) -> {security, quorate_security, 'Elixir.Quorate.Security'};
modules(tracing) -> {tracing, quorate_tracing, 'Elixir.Quorate.Tracing'};
modules(consistency) -> {consistency_manager, quorate, 'Elixir.Quorate.ConsistencyManager'};
modules(backups) -> {backup_manager, none, none};
modules(store) -> {store_manager, none, none};
modules(recovery) -> {quorum_manager, none, none};
modules(health) -> {health_checker, none, none};
modules(quorate) -> {quorate, quorate, 'Elixir.Quorate'}.

%% Without what depends on the moment or on the machine.
stable(server, call, {error, {exception, Class, Reason, _Stack}}) ->
    {error, {exception, Class, Reason, varies}};
stable(server, jobs, Answer) -> compat_shape:loosen([error], Answer);
stable(deployment, Name, Answer) when Name =:= start; Name =:= promote; Name =:= rollback ->
    compat_shape:loosen([status, reason, dropped, sandboxes, failures, writes, warning], Answer);
stable(deployment, _, Answer) -> compat_shape:loosen([failures, warning], Answer);
stable(config, apply_configuration, Answer) -> compat_shape:loosen([applied, silent], Answer);
stable(_, setup_secure_cluster, Answer) -> compat_shape:loosen([verdict, {rows, findings}], Answer);
stable(_, slow_and_failed_requests, Answer) ->
    compat_shape:loosen([spans, missing, clocks, truncated], Answer);
stable(_, correlate_traces, Answer) -> compat_shape:loosen([clocks], Answer);
stable(_, capacity, Answer) ->
    compat_shape:loosen([{rows, resources}, failover, failover_age_ms, not_evictable, disk_limit],
                        Answer);
stable(_, server_modules, [Row | _]) -> {words, lists:sort(maps:keys(Row))};
stable(_, audit_log, Answer) -> compat_shape:loosen([arguments], Answer);
stable(_, violations, Answer) -> compat_shape:loosen([object], Answer);
stable(_, alerts, Answer) -> compat_shape:loosen([alerts], Answer);
stable(_, _, Answer) -> Answer.
