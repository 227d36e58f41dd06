%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Local mode: this process takes the place of the members, for this node only.
%%
%% It answers the calls of the API, and speaks the members' protocol with the node's ordinary
%% agent (c_src/node/workers/README.md), which knows it as the member `local'. So sandboxes start,
%% restart, take checkpoints and sleep by the same code as in a cluster.
-module(quorate_local).
-behaviour(gen_server).

-export([start_link/1, retire/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% Nobody else can get the sandboxes, so the lease only has to outlast a suspended laptop.
-define(LEASE_MS, 30 * 24 * 3600 * 1000).
-define(KEEPALIVE_MS, 60000).
-define(ASK_MS, 5000).

-record(state, {sandboxes :: quorate_local_sandboxes:sandboxes(),
                locks :: quorate_local_locks:locks(),
                names = quorate_local_names:new() :: quorate_local_names:names(),
                traces = quorate_local_traces:new() :: quorate_local_traces:traces(),
                violations = quorate_local_violations:new()
                    :: quorate_local_violations:violations(),
                config :: quorate_local_config:config(),
                attachment :: map() | undefined,  % the agent's last `attach'
                lease = 0 :: non_neg_integer(),
                is_retired = false :: boolean()}).

-spec start_link(quorate_local_store:place()) -> gen_server:start_ret().
start_link(Place) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Place, []).

%% @doc Accepts no more calls, unless there are sandboxes, locks or names, which a member wouldn't
%% have.
-spec retire() -> ok | {in_use, Dir :: file:filename_all()}.
retire() ->
    gen_server:call(?MODULE, retire, infinity).

-spec init(quorate_local_store:place()) -> {ok, #state{}} | {stop, {shutdown, string()}}.
init(Place) ->
    _ = process_flag(trap_exit, true),
    case quorate_local_store:open(Place) of
        {ok, Store, Records} ->
            ok = net_kernel:monitor_nodes(true),
            lists:foreach(fun check_peer/1, nodes()),
            {Locks, Sandboxes} = lists:partition(fun quorate_local_locks:is_stored_lock/1, Records),
            {ok, #state{sandboxes = quorate_local_sandboxes:new(Store, Sandboxes),
                        locks = quorate_local_locks:new(Locks, Store),
                        config = quorate_local_config:new(quorate_local_store:config(Store))}};
        {error, Text} ->
            {stop, {shutdown, Text}}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call(retire, _, State) ->
    case read(status, [], State) of
        #{sandboxes := 0, locks := 0, names := 0} -> {reply, ok, State#state{is_retired = true}};
        _ -> {reply, {in_use, quorate_local_store:dir(store(State))}, State}
    end;
handle_call(_, _, #state{is_retired = true} = State) ->
    {reply, {error, no_member}, State};
handle_call({Module, _, _}, _, State) when Module =:= backup_manager; Module =:= deployment ->
    {reply, {error, unsupported}, State};
handle_call({config_sync, Function, Args}, From, #state{config = Config} = State) ->
    Server = self(),
    Commit = fun(Expected, Action, Patch) ->
                     gen_server:call(Server, {configure, Expected, Action, Patch}, infinity)
             end,
    _ = spawn(fun() ->
                      gen_server:reply(From,
                                       quorate_local_config:answer(Function, Args, Config, Commit))
              end),
    {noreply, State};
handle_call({configure, Expected, Action, Patch}, _,
            #state{config = #{revision := Expected}} = State) ->
    try configure(Action, Patch, State) of
        {Answer, Next} -> {reply, Answer, Next}
    catch
        throw:{error, Reason} -> {reply, {error, Reason}, State}
    end;
handle_call({configure, _, _, _}, _, #state{config = Config} = State) ->
    {reply, {stale, Config}, State};
handle_call({_, Function, Args}, From, State) when is_list(Args) ->
    try call(Function, Args, From, State) of
        {later, Next} -> {noreply, Next};
        {Answer, Next} -> {reply, Answer, Next}
    catch
        throw:{error, Reason} -> {reply, {error, Reason}, State}
    end;
handle_call(_, _, State) ->
    {reply, {error, unsupported}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({quorate, 1, Kind, Body}, State) ->
    {noreply, from_agent(Kind, Body, State)};
handle_info({timeout, _, {quorate_local_locks, _}} = Event, State) ->
    {noreply, lock_event(Event, State)};
handle_info({quorate_local_locks, _, process, _, _} = Event, State) ->
    {noreply, lock_event(Event, State)};
handle_info({timeout, Timer, Id}, #state{sandboxes = Sandboxes} = State) ->
    {noreply, State#state{sandboxes = quorate_local_sandboxes:timeout(Timer, Id, Sandboxes)}};
handle_info({'DOWN', Ref, process, _, _}, #state{traces = Traces} = State) ->
    {noreply, State#state{traces = quorate_local_traces:down(Ref, Traces)}};
handle_info({nodeup, Node}, State) when Node =/= node() ->
    _ = check_peer(Node),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_, State) ->
    quorate_local_store:close(store(State)).

%% Internals: the agent

store(#state{sandboxes = Sandboxes}) -> quorate_local_sandboxes:store(Sandboxes).

from_agent(attach, #{pid := Agent, incarnation := Run, clock := Clock} = Attach, Before) ->
    #state{lease = Lease} = State = case Before#state.attachment of
                                        #{incarnation := Run} -> Before;
                                        _ -> lease_over(Before)
                                    end,
    ok = send_config(Attach, State#state.config),
    Agent ! {quorate, 1, attached, #{incarnation => Run, lease => Lease, clock => Clock,
                                     ttl_owner => ?LEASE_MS, keepalive_interval => ?KEEPALIVE_MS,
                                     members => [local],
                                     tracing => quorate_local_traces:settings()}},
    serves(State#state{attachment = Attach});
from_agent(keepalive, #{incarnation := Run, clock := Clock},
           #state{attachment = #{incarnation := Run, pid := Agent}, lease = Lease} = State) ->
    Agent ! {quorate, 1, renewed, #{lease => Lease, clock => Clock}},
    State;
from_agent(serves, #{incarnation := Run, serves := Serves},
           #state{attachment = #{incarnation := Run} = Attach} = State) ->
    serves(State#state{attachment = Attach#{serves => Serves}});
from_agent(Kind, #{incarnation := Run}, #state{attachment = #{incarnation := Run}} = State)
  when Kind =:= detach; Kind =:= fenced ->
    lease_over(State);
from_agent(Kind, {Id, Epoch, Detail}, #state{sandboxes = Sandboxes} = State)
  when Kind =:= started; Kind =:= failed; Kind =:= stopped; Kind =:= handed_over; Kind =:= stays ->
    State#state{sandboxes = quorate_local_sandboxes:report(Kind, {Id, Epoch}, Detail, Sandboxes)};
from_agent(spans, {_, Spans}, #state{traces = Traces} = State) ->
    State#state{traces = lists:foldl(fun quorate_local_traces:add/2, Traces, Spans)};
from_agent(violations, Reports, #state{violations = Violations} = State) ->
    State#state{violations = quorate_local_violations:add(Reports, Violations)};
from_agent(all_started, Reports, State) ->
    lists:foldl(fun(Report, Acc) -> from_agent(started, Report, Acc) end, State, Reports);
from_agent(_, _, State) ->
    State.

send_config(#{pid := Agent, incarnation := Run}, Config) ->
    Agent ! {quorate, 1, config, quorate_local_config:message(Run, Config)},
    ok;
send_config(undefined, _) ->
    ok.

%% The agent accepts only epochs above the number of its lease.
lease_over(#state{sandboxes = Sandboxes} = State) ->
    State#state{sandboxes = quorate_local_sandboxes:lost(Sandboxes), attachment = undefined,
                names = quorate_local_names:new(),
                lease = quorate_local_store:last_epoch(store(State))}.

serves(#state{attachment = #{pid := Agent, serves := Serves}, sandboxes = Sandboxes} = State) ->
    Accepting = case Serves of
                    none -> none;
                    _ -> Agent
                end,
    State#state{sandboxes = quorate_local_sandboxes:attached(Accepting, Sandboxes)}.

check_peer(Node) ->
    spawn(fun() ->
                  try quorate_remote:erpc(Node, erlang, whereis, [quorate_agent], ?ASK_MS) of
                      Agent when is_pid(Agent) ->
                          logger:error("quorate: this node is in local mode, and is connected to "
                                       "~ts, which runs Quorate too. They share no sandboxes or "
                                       "names, so each id can have an owner on both. For a "
                                       "cluster, start each node with a name, on Linux, and "
                                       "without member => local", [Node]);
                      _ ->
                          ok
                  catch
                      _:_ -> ok % It has gone, or is no Erlang node.
                  end
          end).

%% Internals: locks

lock_event(Event, #state{locks = Before} = State) ->
    {Locks, Store} = quorate_local_locks:event(Event, Before, store(State)),
    with_locks(Locks, Store, State).

with_locks(Locks, Store, #state{sandboxes = Sandboxes} = State) ->
    State#state{locks = Locks, sandboxes = quorate_local_sandboxes:put_store(Store, Sandboxes)}.

%% Internals: calls

call(Function, Args, From, #state{sandboxes = Sandboxes, locks = Before} = State) ->
    IsSandbox = fun(Id) -> quorate_local_sandboxes:has(Id, Sandboxes) end,
    case quorate_local_locks:call({Function, Args}, From, IsSandbox, Before, store(State)) of
        {Answer, Locks, Store} -> {Answer, with_locks(Locks, Store, State)};
        none -> change(Function, Args, From, State)
    end.

change(register, [Name, Pid, Meta], _, #state{sandboxes = Before, names = Names} = State) ->
    {Epoch, Sandboxes} = quorate_local_sandboxes:next_epoch(Before),
    {Answer, Next} = quorate_local_names:register(Name, Pid, Meta, Epoch, Names),
    {Answer, State#state{sandboxes = Sandboxes, names = Next}};
change(update_meta, [Name, Pid, Meta], _, #state{names = Names} = State) ->
    {Answer, Next} = quorate_local_names:update(Name, Pid, Meta, Names),
    {Answer, State#state{names = Next}};
change(unregister, [Name, Pid], _, #state{names = Names} = State) ->
    {Answer, Next} = quorate_local_names:unregister(Name, Pid, Names),
    {Answer, State#state{names = Next}};
change(checkpoint_now, [Id, Given], From, #state{sandboxes = Sandboxes} = State) ->
    Timeout = quorate_client:timeout(options([Given], [])),
    {checkpoint(quorate_local_sandboxes:get(Id, Sandboxes), Timeout, From), State};
change(Function, Args, From, #state{sandboxes = Sandboxes} = State) ->
    case change_sandbox(Function, Args, From, Sandboxes) of
        {Answer, Next} -> {Answer, State#state{sandboxes = Next}};
        none -> answer(Function, Args, State)
    end.

configure(Action, Patch, #state{sandboxes = Before, config = Old} = State) ->
    {Revision, Sandboxes} = quorate_local_sandboxes:next_epoch(Before),
    Config = quorate_local_config:commit(Revision, Action, Patch, Old),
    case quorate_local_store:put_config(Config, store(State)) of
        ok ->
            ok = send_config(State#state.attachment, Config),
            {{ok, Revision}, State#state{sandboxes = Sandboxes, config = Config}};
        {error, Reason} ->
            {{error, Reason}, State#state{sandboxes = Sandboxes}}
    end.

answer(Function, Args, #state{traces = Traces} = State) ->
    case quorate_local_traces:answer(Function, Args, Traces) of
        {Answer, Next} -> {Answer, State#state{traces = Next}};
        none -> {read(Function, Args, State), State}
    end.

%% The agent first passes on the orders it has received, such as new options.
checkpoint(#{status := running, id := Id, epoch := Epoch}, Timeout, From) ->
    _ = spawn(fun() ->
                      _ = quorate_agent:run(),
                      gen_server:reply(From, quorate_checkpointer:here(Id, Epoch, Timeout))
              end),
    later;
checkpoint(#{status := sleeping}, _, _) -> ok;
checkpoint(#{}, _, _) -> {error, busy}.

change_sandbox(Function, [Id, Spec, Options], From, All)
  when Function =:= create_sandbox; Function =:= ensure_sandbox ->
    quorate_local_sandboxes:create(Function, Id, Spec, Options, From, All);
change_sandbox(stop_sandbox, [Id | _], From, All) -> quorate_local_sandboxes:stop(Id, From, All);
change_sandbox(sleep, [Id], _, All) -> quorate_local_sandboxes:sleep(Id, All);
change_sandbox(wake, [Id | _], From, All) -> quorate_local_sandboxes:wake(Id, From, All);
change_sandbox(move_sandbox, [Id, Worker | _], From, All) when Worker =:= node() ->
    quorate_local_sandboxes:wake(Id, From, All);
change_sandbox(retry_sandbox, [Id], _, All) -> quorate_local_sandboxes:retry(Id, All);
change_sandbox(change_sandbox, [Id, Options], _, All) ->
    quorate_local_sandboxes:change(Id, Options, All);
change_sandbox(enforce_sandbox_isolation, [_, _], _, All) -> {{error, unsupported}, All};
change_sandbox(enforced_policies, [], _, All) -> {[], All};
change_sandbox(remove_enforced_policy, [_], _, All) -> {{error, not_found}, All};
change_sandbox(pin, [Id], _, All) -> quorate_local_sandboxes:pin(Id, true, All);
change_sandbox(unpin, [Id], _, All) -> quorate_local_sandboxes:pin(Id, false, All);
change_sandbox(replicate_state, [Id, Epoch, Value | Options], _, All) ->
    quorate_local_sandboxes:write(Id, Epoch, Value, options(Options, [seq]), All);
change_sandbox(write_chain, [Id, Epoch, Bytes, Base, #{seq := Seq}], _, All) ->
    quorate_local_sandboxes:write_chain(Id, {Epoch, Seq}, Bytes, Base, All);
change_sandbox(revert_state, [Id, At | Options], From, All) ->
    quorate_local_sandboxes:revert(Id, At, options(Options, [hold_timers]), From, All);
change_sandbox(_, _, _, _) -> none.

options([], _) -> #{};
options([Options | _], Keys) -> quorate_local_input:options(Options, Keys).

read(sandbox, [Id | Options], #state{sandboxes = All}) ->
    _ = options(Options, [consistency, in_memory]),
    {ok, quorate_local_sandboxes:get(Id, All)};
read(specification, [Id], #state{sandboxes = All}) ->
    {ok, quorate_local_sandboxes:specification(Id, All)};
read(sandboxes, Options, #state{sandboxes = All}) ->
    Keys = [limit, 'after', prefix, worker, consistency, failed_jobs, with_alarm],
    quorate_local_sandboxes:list(options(Options, Keys), All);
read(move_sandbox, [Id | _], #state{sandboxes = All}) ->
    _ = quorate_local_sandboxes:get(Id, All),
    {error, unknown_worker};
read(Function, [Id | _], #state{sandboxes = All})
  when Function =:= recover_state; Function =:= get_state ->
    quorate_local_history:state(element(1, quorate_local_sandboxes:stored(Id, All)));
read(stored_value, [Id, 0, _], #state{sandboxes = All}) ->
    {Stored, Options} = quorate_local_sandboxes:stored(Id, All),
    {ok, Stored, term_to_binary(Options)};
read(state_history, [Id | Given], #state{sandboxes = All}) ->
    _ = options(Given, []),
    {Stored, Options} = quorate_local_sandboxes:stored(Id, All),
    quorate_local_history:versions(Stored, Options);
read(state_at, [Id, At | Given], #state{sandboxes = All}) ->
    _ = options(Given, []),
    {Stored, Options} = quorate_local_sandboxes:stored(Id, All),
    quorate_local_history:state_at(Stored, At, Options);
read(timers, [Id | _], #state{sandboxes = All}) ->
    quorate_local_history:timers(element(1, quorate_local_sandboxes:stored(Id, All)));
read(delete_state, [Id, Epoch], #state{sandboxes = All}) ->
    quorate_local_sandboxes:delete_state(Id, Epoch, All);
read(lookup, [Name | Options], #state{names = Names}) ->
    _ = options(Options, [consistency]),
    quorate_local_names:lookup(Name, Names);
read(whereis, Args, State) ->
    case read(lookup, Args, State) of
        {ok, #{pid := Pid, epoch := Epoch}} -> {ok, Pid, Epoch};
        {error, Reason} -> {error, Reason}
    end;
read(names, Options, #state{names = Names}) ->
    quorate_local_names:list(options(Options, [limit, 'after', worker, consistency]), Names);
read(token, Options, State) ->
    case options(Options, [required]) of
        #{required := Count} when Count > 1 -> {error, {too_few_members, 1}};
        #{} -> {ok, quorate_local_store:last_epoch(store(State)) + 1}
    end;
read(status, _, #state{sandboxes = All, locks = Locks, names = Names} = State) ->
    (maps:merge(quorate_local_sandboxes:counts(All), quorate_local_locks:counts(Locks)))#{
      name => local, mode => local, version => read(version, [], State), quorum => true,
      consistency => linearizable, members => 0, workers => 1, failure_tolerance => 0,
      names => quorate_local_names:count(Names),
      data_dir => unicode:characters_to_binary(quorate_local_store:dir(store(State)))};
read(workers, [], #state{attachment = #{capacity := Capacity, serves := Serves}} = State) ->
    #{sandboxes := Count, sandboxes_sleeping := Sleeping, sandboxes_failed := Failed} =
        quorate_local_sandboxes:counts(State#state.sandboxes),
    [#{name => node(), member => local, lease => State#state.lease, up => true, serves => Serves,
       standing => open, capacity => Capacity, sandboxes => Count - Sleeping - Failed,
       labels => #{}}];
read(version, [], _) ->
    {ok, Version} = application:get_key(quorate, vsn),
    list_to_binary(Version);
read(violations, Args, #state{violations = All}) -> quorate_local_violations:list(Args, All);
read(servers, [], #state{sandboxes = All}) -> quorate_local_sandboxes:servers(All);
read(has_quorum, [], _) -> true;
read(detect_partition, [], _) -> no_partition;
read(needs_rebalancing, [], _) -> false;
read(select_optimal_node, [_], _) -> {ok, node()};
read(Function, [], _) when Function =:= perform_health_check; Function =:= node_health_check ->
    quorate_local_health:report();
read(Function, _, _)
  when Function =:= members; Function =:= workers; Function =:= conflicts; Function =:= copies ->
    [];
read(_, _, _) -> {error, unsupported}.
