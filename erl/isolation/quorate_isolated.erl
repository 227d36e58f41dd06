%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The proxy: the child of an isolated sandbox on its worker. The user's child runs in a
%% virtual machine of its own, and all that enters or leaves that machine passes this process
%% (c_src/keeper/README.md).
%%
%% To a handover it is one server. Its mailbox is empty while the child inside is still working, so
%% it acknowledges a suspension only after the steps below. In all modes it serves the machine,
%% and only while `running' does it take the messages of callers.
%%
%% ```
%%   starting -> running -> draining -> suspending -> suspended       any -> stopping
%%                  ^       calls are   the servers       |
%%                  |       answered    inside stop       |
%%                  +------------------- resume ----------+
%% '''
-module(quorate_isolated).

-export([start_link/3, take/1, describe/1]).
-export([init/4]).
-export([system_continue/3, system_terminate/4, system_get_state/1, system_replace_state/2,
         system_code_change/4]).

-type mode() :: starting | running | {draining, Until :: integer()} | {suspending, pos_integer()}
              | suspended | stopping.
-type task() :: {function | connection | {outbox, Queue :: term()},
                 Number :: non_neg_integer() | answered, reference() | none}.

-record(proxy, {id :: quorate:id(),
                epoch :: quorate:epoch(),
                parent :: pid(),
                keepers :: pid(),
                start :: {module(), atom(), [term()]},
                policy :: quorate_policy:policy(),
                vm :: quorate_isolated_vm:vm(),
                port :: port(),
                channel :: gen_tcp:socket(),
                store :: quorate_isolated_store:store(),
                mode = starting :: mode(),
                suspenders = [] :: [gen_server:from()],
                suspensions = 0 :: non_neg_integer(),
                calls = quorate_isolated_calls:new() :: quorate_isolated_calls:calls(),
                tasks = #{} :: #{pid() => task()},
                permits = #{} :: quorate_isolated_permits:permits(),
                has_receiver = false :: boolean(), % of timers, inside
                turn :: reference() | over,        % to boot (quorate_keepers)
                busy_until :: integer()}).         % see pace/2

%% Less than the time of a move, which also has to save.
-define(DRAIN_MS, 5000).
-define(DRAIN_LOOK_MS, 20).
-define(TAKE_MS, 30000).
-define(EXIT_MS, 1000).
-define(TURN_MS, 2000).
%% For a server that has not been suspended, and so has nothing to hand over.
-define(STOP_MS, 3000).
-define(DELETE_MAX_MS, 30000).
-define(FUNCTIONS_MAX, 16).
-define(CONNECTIONS_MAX, 64).
-define(TASKS_MAX, 192).
%% Frames that nobody has asked for use the worker's CPU. Each counts as this many microseconds,
%% and one more for these bytes; a machine may be this far ahead of the clock.
-define(FRAME_US, 200).
-define(COSTLY_US, 20000).
-define(BYTES_A_US, 32).
-define(BURST_US, 2000000).
-define(COLLECT_SIZE, 1048576).
-define(TEXT_MAX, 900).
%% In place of the tag of a call.
-define(IS_OWN(Tag), (is_tuple(Tag) andalso tuple_size(Tag) =:= 3
                      andalso (element(1, Tag) =:= checkpoint orelse element(1, Tag) =:= count))).

%% @doc Returns once the child runs inside. `{error, {cannot_isolate, Why}}' gives the sandbox back.
-spec start_link(quorate_spec:child(), Options :: map(), Context :: map()) ->
          {ok, pid()} | {error, term()}.
start_link(Child, #{isolation := Given} = Options, #{id := Id} = Context) ->
    case quorate_policy:parse(Given) of
        {ok, Stored} ->
            case quorate_server_policy:for_start(Id, Child, Stored) of
                {ok, Found, Policy} ->
                    proc_lib:start_link(?MODULE, init,
                                        [self(), Found, Options#{isolation := Policy}, Context]);
                {error, Reason} ->
                    {error, Reason}
            end;
        {error, Reason} ->
            {error, {badarg, Reason}}
    end.

%% @doc The checkpoint callback on the worker. The user's callback runs inside.
-spec take(pid()) -> quorate_untrusted:marked().
take(Proxy) ->
    case ask(Proxy, checkpoint, ?TAKE_MS) of
        {ok, Marked} -> Marked;
        {error, Reason} -> exit(Reason)
    end.

%% @doc Returns the policy of a sandbox that runs isolated on this node, with what enforces it.
-spec describe(quorate:id()) -> {ok, map()} | error.
describe(Id) ->
    case quorate_node_table:child(Id) of
        {ok, Pid, _} ->
            case proc_lib:translate_initial_call(Pid) of
                {?MODULE, _, _} -> try {ok, ask(Pid, describe, ?TAKE_MS)} catch exit:_ -> error end;
                _ -> error
            end;
        error ->
            error
    end.

-spec init(pid(), quorate_spec:child(), map(), map()) -> no_return().
init(Parent, #{start := Start} = Child, #{isolation := Policy} = Options, Context) ->
    _ = process_flag(trap_exit, true),
    #{id := Id, epoch := Epoch} = Context,
    {Vm, Keepers} = try
                        quorate_isolated_vm:boot(Policy)
                    catch
                        throw:{cannot_isolate, _} = Reason ->
                            ok = proc_lib:init_ack({error, Reason}),
                            exit(normal)
                    end,
    _ = code:ensure_loaded(quorate_tape), % a reply or a view may have the atoms of an excerpt
    {Store, Server} = quorate_isolated_store:new(Child, Context),
    Order = Server#{child => Child, settings => quorate_setting_values:live(),
                    health_window => quorate_health_config:window_ms(),
                    context => maps:with([id, epoch, state, version, written_by, timers_held,
                                          origin], Context),
                    options => inner_options(Options), code => quorate_isolated_vm:code(Vm),
                    state_max => quorate_policy:state_max(Policy),
                    load_max => quorate_isolated_vm:load_max(Policy, Vm),
                    applications => applications(Policy)},
    ok = quorate_isolated_vm:send({start, Order}, Vm),
    loop(#proxy{id = Id, epoch = Epoch, parent = Parent, keepers = Keepers, start = Start,
                policy = Policy, vm = Vm, port = quorate_isolated_vm:port(Vm),
                channel = quorate_isolated_vm:channel(Vm), store = Store, busy_until = now_us(),
                turn = later(?TURN_MS, end_turn)}).

-spec system_continue(pid(), [sys:dbg_opt()], #proxy{}) -> no_return().
system_continue(_, _, Proxy) -> loop(Proxy).

-spec system_terminate(term(), pid(), [sys:dbg_opt()], #proxy{}) -> no_return().
system_terminate(_, _, _, Proxy) -> loop(stop(Proxy)).

-spec system_get_state(#proxy{}) -> {ok, map()}.
system_get_state(Proxy) -> {ok, description(Proxy)}.

%% Handovers and checkpoints use this to run a function here.
-spec system_replace_state(fun((term()) -> term()), #proxy{}) -> {ok, map(), #proxy{}}.
system_replace_state(Fun, Proxy) ->
    _ = Fun(description(Proxy)),
    {ok, description(Proxy), Proxy}.

-spec system_code_change(#proxy{}, module(), term(), term()) -> {ok, #proxy{}}.
system_code_change(Proxy, _, _, _) -> {ok, Proxy}.

%% Internals: the loop

now_us() -> erlang:monotonic_time(microsecond).

later(Ms, Event) -> erlang:send_after(Ms, self(), {?MODULE, Event}).

ask(Proxy, Request, Timeout) ->
    Alias = erlang:monitor(process, Proxy, [{alias, reply_demonitor}]),
    Proxy ! {?MODULE, {Request, {self(), Alias}}},
    receive
        {Alias, Answer} -> Answer;
        {'DOWN', Alias, process, _, _} -> exit({restarting, isolated})
    after Timeout ->
        true = erlang:demonitor(Alias, [flush]),
        exit({timeout, {?MODULE, Request, []}})
    end.

tell({_, Alias}, Answer) ->
    Alias ! {Alias, Answer},
    ok.

inner_options(Options) -> maps:with([checkpoint, sleep_after], Options).

%% Code that connects expects those of these applications that the worker runs.
applications(#{network := []}) -> [];
applications(#{}) -> [App || {App, Name} <- [{ssl, ssl_sup}, {inets, inets_sup}],
                             is_pid(whereis(Name))].

description(#proxy{policy = Policy, vm = Vm}) ->
    #{isolation => Policy, enforcement => quorate_isolated_vm:enforcement(Vm)}.

send(Term, #proxy{vm = Vm} = Proxy) ->
    ok = quorate_isolated_vm:send(Term, Vm),
    Proxy.

-spec loop(#proxy{}) -> no_return().
loop(#proxy{mode = running} = Proxy) ->
    receive Message -> loop(handle(Message, Proxy)) end;
loop(#proxy{port = Port, channel = Channel, mode = Mode} = Proxy) ->
    receive
        Message when element(1, Message) =:= ?MODULE; element(1, Message) =:= Port;
                     element(2, Message) =:= Channel; element(1, Message) =:= 'EXIT';
                     element(1, Message) =:= system, Mode =/= starting, Mode =/= stopping ->
            loop(drain(handle(Message, Proxy)))
    after case Mode of {draining, _} -> ?DRAIN_LOOK_MS; _ -> infinity end ->
        loop(drain(Proxy))
    end.

handle({tcp, Channel, Frame}, #proxy{channel = Channel} = Proxy) ->
    _ = byte_size(Frame) < ?COLLECT_SIZE orelse erlang:garbage_collect(),
    frame(quorate_frame:decode(Frame, modules(Proxy)), Frame, Proxy);
handle({'$gen_call', {Caller, _} = From, Request}, #proxy{calls = Before} = Proxy)
  when is_pid(Caller) ->
    ok = quorate_server_use:used(),
    {Number, Calls} = quorate_isolated_calls:add(From, Request, Before),
    _ = case {Request, is_server(Proxy)} of
            {{'$quorate_server', delete, #{} = Meta}, true} ->
                later(min(maps:get(timeout, Meta, 5000) div 2, ?DELETE_MAX_MS), {delete, Number});
            _ ->
                ok
        end,
    send({call, Number, without_caller(Request, Caller)}, Proxy#proxy{calls = Calls});
handle({'$gen_cast', Request}, Proxy) ->
    ok = quorate_server_use:used(),
    pass({'$gen_cast', without_caller(Request, self())}, Proxy);
handle({tcp_passive, Channel}, #proxy{channel = Channel, vm = Vm} = Proxy) ->
    ok = quorate_isolated_vm:resume_reading(Vm),
    Proxy;
handle({tcp_closed, Channel}, #proxy{channel = Channel} = Proxy) ->
    finish(unknown, ?EXIT_MS, Proxy);
handle({tcp_error, Channel, emsgsize}, #proxy{channel = Channel} = Proxy) ->
    broken(<<"frame too large">>, Proxy);
handle({tcp_error, Channel, _}, #proxy{channel = Channel} = Proxy) ->
    finish(unknown, ?EXIT_MS, Proxy);
handle({Port, Message}, #proxy{port = Port} = Proxy) ->
    case quorate_isolated_vm:keeper_says(Message) of
        {ended, _} = Ended -> exit(reason(unknown, [Ended], Proxy));
        Report -> check(note(Report, Proxy), Proxy)
    end;
handle({'EXIT', Parent, _}, #proxy{parent = Parent} = Proxy) ->
    stop(Proxy);
handle({'EXIT', Keepers, _}, #proxy{keepers = Keepers} = Proxy) ->
    finish({isolated_vm, killed}, 0, Proxy);
handle({'EXIT', Pid, _}, Proxy) ->
    end_task(Pid, answer_task(Pid, {error, failed}, Proxy));
handle({?MODULE, Event}, Proxy) ->
    event(Event, Proxy);
handle({system, From, suspend}, Proxy) ->
    suspend(From, Proxy);
handle({system, From, resume}, Proxy) ->
    ok = quorate_remote:reply(From, ok),
    resume(Proxy);
handle({system, From, Request}, #proxy{parent = Parent} = Proxy) ->
    sys:handle_system_msg(Request, From, Parent, ?MODULE, [], Proxy);
handle({quorate_timer, Key, Message}, #proxy{store = Store} = Proxy) ->
    send({timer, Key, Message}, Proxy#proxy{store = quorate_isolated_store:deliver(Key, Store)});
handle(Message, Proxy) ->
    pass(Message, Proxy).

pass(Message, #proxy{store = Store} = Proxy) ->
    send({message, Message}, Proxy#proxy{store = quorate_isolated_store:pass(Store)}).

is_server(#proxy{start = {Module, _, _}}) -> Module =:= quorate_server.

%% The Logger metadata of a server's caller is not for the inside, nor is the pid of a tree's.
%% The inside has its own clock, so it gets the time that is `left' in place of a deadline.
without_caller({'$quorate_server' = Tag, Body, #{} = Meta}, Caller) ->
    Kept = maps:with([module, id, call, await, has_run, keep_for, idempotent, timeout, create,
                      force], Meta),
    case Meta of
        #{until := Until} -> {Tag, Body, Kept#{left => quorate_caller_time:left(Caller, Until)}};
        #{} -> {Tag, Body, Kept}
    end;
without_caller({'$quorate_tree' = Tag, {relayed, _, Mail}, IsSaved, Ms}, _) ->
    {Tag, {relayed, unknown, Mail}, IsSaved, Ms};
without_caller(Request, _) ->
    Request.

event({checkpoint, From}, #proxy{calls = Before} = Proxy) ->
    Asker = {element(1, From), {checkpoint, From,
                                quorate_isolated_store:delivered(Proxy#proxy.store)}},
    {Number, Calls} = quorate_isolated_calls:add(Asker, Before),
    send({checkpoint, Number}, Proxy#proxy{calls = Calls});
event({count, From}, #proxy{calls = Before, store = Store} = Proxy) ->
    Asker = {element(1, From), {count, From, quorate_isolated_store:passed(Store)}},
    {Number, Calls} = quorate_isolated_calls:add(Asker, Before),
    send({count, Number}, Proxy#proxy{calls = Calls});
event({delete, Number}, #proxy{calls = Calls} = Proxy) ->
    case quorate_isolated_calls:take(Number, Calls) of
        {From, Others} -> delete(From, Proxy#proxy{calls = Others});
        error -> Proxy
    end;
event(end_turn, Proxy) ->
    end_turn(Proxy);
event(kill, Proxy) ->
    finish(killed, 0, Proxy);
event({describe, From}, Proxy) ->
    ok = tell(From, description(Proxy)),
    Proxy;
event({options, Options}, Proxy) ->
    send({options, inner_options(Options)}, receive_timers(Proxy));
event({task, Pid, {answer, Answer}}, Proxy) ->
    answer_task(Pid, Answer, Proxy);
event({task, Pid, {denied, Object}}, Proxy) ->
    answer_task(Pid, {error, eacces}, violation(network, Object, Proxy));
event({task, Pid, {forbidden, Module}}, Proxy) ->
    answer_task(Pid, {error, forbidden}, violation(api, <<"send:", Module/binary>>, Proxy));
event({task, Pid, {socket, Descriptor}}, #proxy{vm = Vm} = Proxy) ->
    Passed = quorate_isolated_vm:pass_socket(Descriptor, Vm),
    Pid ! passed,
    answer_task(Pid, case Passed of ok -> socket; _ -> Passed end, Proxy);
event({overdue, Pid}, #proxy{tasks = Tasks} = Proxy) ->
    _ = is_map_key(Pid, Tasks) andalso exit(Pid, kill),
    answer_task(Pid, {error, timeout}, Proxy);
event(_, Proxy) ->
    Proxy.

end_turn(#proxy{turn = over} = Proxy) ->
    Proxy;
end_turn(#proxy{turn = Timer} = Proxy) ->
    _ = erlang:cancel_timer(Timer),
    ok = quorate_keepers:end_turn(),
    Proxy#proxy{turn = over}.

%% A server that doesn't get to the request is deleted from outside. Other callers need an answer,
%% since they would take the exit reason to mean that their requests have not run.
delete(From, #proxy{calls = Calls, store = Before} = Proxy) ->
    case quorate_isolated_store:delete(Before) of
        {ok, Reason, Store} ->
            _ = [quorate_remote:reply(Caller, {error, {ended, deleted}})
                 || {_, Tag} = Caller <- quorate_isolated_calls:askers(Calls), not ?IS_OWN(Tag)],
            ok = quorate_server_watchers:changed(Proxy#proxy.id, Proxy#proxy.epoch, deleted),
            ok = quorate_remote:reply(From, {ok, ok}),
            finish(Reason, 0, Proxy#proxy{store = Store});
        {error, Reason} ->
            ok = quorate_remote:reply(From, {error, {not_saved, Reason}}),
            Proxy
    end.

%% Internals: frames

frame({reply, Number, Decoded, Simpler}, Frame, #proxy{calls = Before} = Proxy) ->
    case quorate_isolated_calls:take(Number, Before) of
        {{_, Tag}, _} when ?IS_OWN(Tag) ->
            broken(<<"unexpected frame">>, Proxy);
        {From, Calls} ->
            ok = answer(From, case term(Decoded, Simpler) of
                                  {ok, Reply} -> reply(Reply, Proxy);
                                  {error, Why} -> {error, {unsafe_reply, Why}}
                              end),
            end_turn(Proxy#proxy{calls = Calls});
        error ->
            pace(Frame, ?FRAME_US, Proxy)
    end;
frame({exit, _, Decoded, Simpler}, _, Proxy) ->
    finish(case term(Decoded, Simpler) of
               {ok, Reason} -> {child, short_reason(quorate_untrusted:exit_reason(Reason))};
               {error, Why} -> {isolated_vm, {unsafe_reason, Why}}
           end, 0, Proxy);
frame({message, Number, Message, Tail}, Frame, Proxy) ->
    message(Message, Number, Tail, pace(Frame, cost_us(Message), Proxy));
frame(error, _, Proxy) ->
    broken(<<"malformed frame">>, Proxy).

answer(From, {'$quorate_tree', {error, {caller_exits, Reason}}}) ->
    quorate_tree_otp:fail_call(From, {quorate_tree, Reason});
answer(From, Reply) ->
    quorate_remote:reply(From, Reply).

%% The answer to a subscriber. Only the worker knows the versions of notices.
reply({ok, Reply, '$quorate_version'}, #proxy{id = Id, epoch = Epoch}) ->
    {ok, Reply, quorate_server_watchers:last_change(Id, Epoch)};
reply(Reply, #proxy{start = {quorate_server, _, _}}) -> quorate_untrusted:server_reply(Reply);
reply({'$quorate_tree' = Tag, Result}, _) -> {Tag, quorate_untrusted:tree_result(Result)};
reply(Reply, _) -> Reply.

term({error, _}, Simpler) when Simpler =/= <<>> -> quorate_untrusted:decode(Simpler);
term(Decoded, _) -> Decoded.

modules(#proxy{start = {quorate_server, _, [#{found := Module}]}}) ->
    [Module, quorate_server, elixir];
modules(#proxy{start = {quorate_tree, _, _} = Start}) ->
    [quorate_spec:user_module(Start), quorate_tree, elixir];
modules(#proxy{start = {Module, _, _}}) ->
    [Module, elixir].

%% A connection uses ports of the host, and the others ask the cluster for much.
cost_us({connect, _, _, _}) -> ?COSTLY_US;
cost_us({relocate, _}) -> ?COSTLY_US;
cost_us({had_outage, _}) -> ?COSTLY_US;
cost_us({outbox, {removed, Senders}}) -> ?COSTLY_US * (1 + length(Senders) div 4);
cost_us({outbox, {recall, _}}) -> ?COSTLY_US;
cost_us({kept, read, _}) -> ?COSTLY_US;
cost_us(recover) -> ?COSTLY_US;
cost_us(_) -> ?FRAME_US.

%% Waits while the machine has sent more than its share.
pace(Frame, Us, #proxy{busy_until = Before} = Proxy) ->
    Now = now_us(),
    Until = max(Before, Now) + Us + byte_size(Frame) div ?BYTES_A_US,
    _ = Until - Now > ?BURST_US andalso timer:sleep((Until - Now - ?BURST_US) div 1000 + 1),
    Proxy#proxy{busy_until = Until}.

message(started, _, _, #proxy{mode = starting} = Proxy) ->
    ok = quorate_server_watchers:started(Proxy#proxy.id),
    ok = proc_lib:init_ack({ok, self()}),
    true = erlang:garbage_collect(),
    Proxy#proxy{mode = running};
message(no_code, _, _, #proxy{mode = starting, start = {_, Function, Args} = Start} = Proxy) ->
    Module = quorate_spec:user_module(Start),
    finish({child, {error, undef, [{Module, Function, length(Args) + 1, []}]}}, 0, Proxy);
message({suspended, IsSuspended}, Number, _, #proxy{mode = {suspending, Number}} = Proxy) ->
    case IsSuspended of
        true -> acknowledge(Proxy#proxy{mode = suspended});
        false -> ask_suspension(Proxy)
    end;
message({suspended, _}, _, _, Proxy) ->
    Proxy;
message(state, Number, Bytes, Proxy) ->
    checkpointed(Number, {ok, quorate_untrusted:mark(Bytes)}, Proxy);
message({no_state, Why}, Number, Text, Proxy) ->
    checkpointed(Number, {error, case Why of
                                     restarting -> {restarting, isolated};
                                     timeout -> {timeout, {?MODULE, checkpoint, []}};
                                     _ -> {Why, quorate_untrusted:text(Text, ?TEXT_MAX)}
                                 end}, Proxy);
message(active, _, _, Proxy) ->
    Proxy; % its reductions keep the sandbox awake
message(idle, _, _, Proxy) ->
    end_turn(Proxy);
message({mailbox, Length}, Number, _, #proxy{calls = Before, store = Store} = Proxy) ->
    case quorate_isolated_calls:take(Number, Before) of
        {{_, {count, From, Passed}}, Calls} ->
            Counted = quorate_isolated_store:taken(Passed - Length, Store),
            ok = tell(From, ok),
            Proxy#proxy{calls = Calls, store = Counted};
        _ ->
            Proxy
    end;
message(receiver, _, _, Proxy) ->
    receive_timers(Proxy#proxy{has_receiver = true});
message({failed, Kind}, _, _, #proxy{id = Id} = Proxy) ->
    ok = quorate_deployment_table:count(Id, Kind),
    Proxy;
message({tree, Event}, _, _, #proxy{id = Id, start = {quorate_tree, _, _}} = Proxy) ->
    ok = quorate_tree_host:note(Id, Event),
    Proxy;
message({exception, Summary}, _, _, #proxy{id = Id, start = {quorate_server, _, Args}} = Proxy) ->
    %% The message may quote the state, of which the dashboard shows only the size.
    _ = [quorate_server_metrics:exception(Id, Summary#{message := <<>>})
         || #{scope := <<>>} <- Args],
    Proxy;
message({outcomes, Outcomes}, _, _, #proxy{id = Id, start = {quorate_server, _, Args}} = Proxy) ->
    _ = [quorate_server_metrics:outcomes(Id, Outcomes) || #{scope := <<>>} <- Args],
    Proxy;
message({gave_up, Job, Function, Reason, Attempts}, _, _,
        #proxy{id = Id, start = {quorate_server, _, [#{scope := Scope} | _]}} = Proxy) ->
    case Scope of
        <<>> -> ok = quorate_server_gave_up:add(Id, #{id => Job, function => Function,
                                                      reason => Reason, attempts => Attempts});
        _ -> ok
    end,
    Proxy;
message({loading, IsLoading}, _, _, #proxy{start = {quorate_server, _, _}} = Proxy) ->
    ok = quorate_server_worker:note_loading(IsLoading),
    Proxy;
message({tasks, Tasks}, _, _, #proxy{id = Id} = Proxy) ->
    ok = quorate_task_table:put(Id, Tasks),
    Proxy;
message({time, Kind, Ms}, Number, _, Proxy) ->
    send({answer, Number, quorate_clock:correct(Kind, Ms)}, Proxy);
message({had_outage, Epoch}, Number, _, #proxy{id = Id} = Proxy) ->
    send({answer, Number, quorate_server_stops:had_outage(Id, Epoch)}, Proxy);
message({jobs, is_stopping}, Number, _, #proxy{id = Id} = Proxy) ->
    send({answer, Number, quorate_server_stops:is_stopping(Id)}, Proxy);
message({jobs, may_begin}, Number, _, #proxy{id = Id} = Proxy) ->
    send({answer, Number, quorate_server_stops:may_begin_job(Id)}, Proxy);
message({jobs, What}, _, _, #proxy{id = Id, start = {quorate_server, _, Args}} = Proxy) ->
    _ = [quorate_server_metrics:job(What, Id) || #{scope := <<>>} <- Args],
    Proxy;
message({finding, Kind, Text}, _, _, #proxy{id = Id, start = {quorate_server, _, _}} = Proxy) ->
    ok = case Text of
             clear -> quorate_server_findings:clear(Id, Kind);
             _ -> quorate_server_findings:report(Id, Kind, Text)
         end,
    Proxy;
message(publish, _, Bytes, #proxy{id = Id, start = {quorate_server, _, _}} = Proxy) ->
    ok = quorate_isolated_feed:publish(Id, Proxy#proxy.epoch, Bytes, modules(Proxy)),
    Proxy;
message({keep, Run, Name}, _, Bytes, #proxy{id = Id, start = {quorate_server, _, _}} = Proxy) ->
    ok = quorate_isolated_feed:keep(Id, Proxy#proxy.epoch, {Run, Name}, Bytes, modules(Proxy)),
    Proxy;
message({kept, close, Run}, _, _, #proxy{id = Id, epoch = Epoch} = Proxy) ->
    ok = quorate_server_kept:close(quorate_isolated_feed:run(Id, Epoch, Run)),
    Proxy;
message({kept, read, Run}, Number, _, #proxy{id = Id, epoch = Epoch} = Proxy) ->
    send({answer, Number, quorate_server_kept:read(quorate_isolated_feed:run(Id, Epoch, Run))},
         Proxy);
message({time_zone, Zone, Seconds}, Number, _, Proxy) ->
    send({answer, Number, quorate_time_zone:offset(Zone, Seconds)}, Proxy);
message({denied, Function}, _, _, Proxy) ->
    violation(api, Function, Proxy);
message({function, Name, Ms}, Number, Argument, Proxy) ->
    #proxy{id = Id, epoch = Epoch, policy = #{functions := Functions}} = Proxy,
    case [Function || {Key, Function} <- maps:to_list(Functions), atom_to_binary(Key) =:= Name] of
        [Function] ->
            add_task({function, Number, Ms}, fun() ->
                quorate_isolated_tasks:function(Function, Argument, #{id => Id, epoch => Epoch},
                                                modules(Proxy))
            end, Proxy);
        [] ->
            send({answer, Number, {error, forbidden}}, violation(function, Name, Proxy))
    end;
message({outbox, Request}, Number, Tail, #proxy{start = {quorate_server, _, [Given]}} = Proxy) ->
    Sender = #{id => Proxy#proxy.id, epoch => Proxy#proxy.epoch, scope => map_get(scope, Given),
               policy => Proxy#proxy.policy, code => modules(Proxy)},
    Run = fun() -> quorate_isolated_messages:carry_out(Request, Tail, Sender) end,
    add_task({{outbox, quorate_isolated_messages:queue(Request)}, Number, infinity},
             fun() -> quorate_isolated_tasks:start(Run) end, Proxy);
message({permit, Ticket, release}, _, _, #proxy{permits = Permits} = Proxy) ->
    Proxy#proxy{permits = quorate_isolated_permits:release(Ticket, Permits)};
message({permit, Ticket, started}, _, _, #proxy{permits = Permits} = Proxy) ->
    ok = quorate_isolated_permits:report_start(Ticket, Permits),
    Proxy;
message({permit, Ticket, Asked}, _, _, #proxy{start = {quorate_server, _, [Given]}} = Proxy) ->
    #proxy{id = Id, policy = Policy, permits = Before} = Proxy,
    Request = Asked#{id => Id, scope => map_get(scope, Given)},
    case quorate_isolated_permits:request(Ticket, Request, Policy, Before) of
        {ok, Permits} ->
            Proxy#proxy{permits = Permits};
        {forbidden, Name} ->
            Event = {obstacle, <<"forbidden_limit ", Name/binary>>},
            pass({'$outbox', {permit, Ticket, Event}},
                 violation(api, <<"limit:", Name/binary>>, Proxy));
        error ->
            broken(<<"unexpected frame">>, Proxy)
    end;
message({connect, Host, Port, Ms}, Number, _, #proxy{policy = Policy} = Proxy) ->
    case quorate_policy:destination(Host, Port, Policy) of
        denied ->
            Object = <<Host/binary, ":", (integer_to_binary(Port))/binary>>,
            send({answer, Number, {error, eacces}}, violation(network, Object, Proxy));
        Destination ->
            add_task({connection, Number, infinity}, fun() ->
                quorate_isolated_tasks:connection(Destination, Port, Ms, Policy)
            end, Proxy)
    end;
message(Request, Number, Tail, #proxy{store = Before} = Proxy) ->
    case quorate_isolated_store:carry_out(Request, Tail, Before) of
        {Answer, Store} ->
            ok = quorate_isolated_feed:update(Proxy#proxy.id, Proxy#proxy.vm),
            send({answer, Number, Answer}, Proxy#proxy{store = Store});
        error -> broken(<<"unexpected frame">>, Proxy)
    end.

checkpointed(Number, Result, #proxy{calls = Before, store = Store} = Proxy) ->
    case quorate_isolated_calls:take(Number, Before) of
        {{_, {checkpoint, From, Timers}}, Calls} ->
            ok = tell(From, Result),
            Received = case Result of {ok, _} -> Timers; {error, _} -> none end,
            Proxy#proxy{calls = Calls, store = quorate_isolated_store:received(Received, Store)};
        _ ->
            Proxy
    end.

receive_timers(#proxy{id = Id, has_receiver = HasReceiver} = Proxy) ->
    _ = HasReceiver andalso quorate_chain_writer:tell(Id, {child, self()}),
    Proxy.

%% Internals: tasks

add_task({Kind, Number, Ms}, Start, #proxy{tasks = Tasks} = Proxy) ->
    case {Kind, length([Each || {Each, Asked, _} <- maps:values(Tasks), Each =:= Kind,
                               is_atom(Kind) orelse Asked =/= answered])} of
        {{outbox, _}, Count} when Count > 0; map_size(Tasks) >= ?TASKS_MAX ->
            send({answer, Number, {error, busy}}, Proxy);
        {function, Count} when Count >= ?FUNCTIONS_MAX ->
            send({answer, Number, {error, busy}}, Proxy);
        {connection, Count} when Count >= ?CONNECTIONS_MAX ->
            send({answer, Number, {error, emfile}}, Proxy);
        _ ->
            Pid = Start(),
            Timer = case Ms of
                        infinity -> none;
                        _ -> later(Ms, {overdue, Pid})
                    end,
            Proxy#proxy{tasks = Tasks#{Pid => {Kind, Number, Timer}}}
    end.

answer_task(Pid, Answer, #proxy{tasks = Tasks} = Proxy) ->
    case Tasks of
        #{Pid := {Kind, Number, Timer}} when Number =/= answered ->
            _ = Timer =:= none orelse erlang:cancel_timer(Timer),
            send({answer, Number, Answer},
                 Proxy#proxy{tasks = Tasks#{Pid := {Kind, answered, none}}});
        #{} ->
            Proxy
    end.

end_task(Pid, #proxy{tasks = Tasks} = Proxy) -> Proxy#proxy{tasks = maps:remove(Pid, Tasks)}.

%% Internals: suspending

suspend(From, #proxy{mode = Mode, suspenders = Suspenders} = Before) ->
    Proxy = Before#proxy{suspenders = [From | Suspenders]},
    case Mode of
        running ->
            drain(tell_tree(cut, Proxy#proxy{mode = {draining, quorate_deadline:in(?DRAIN_MS)}}));
        suspended -> acknowledge(Proxy);
        _ -> Proxy
    end.

drain(#proxy{mode = {draining, Until}, calls = Calls} = Proxy) ->
    case quorate_deadline:now_ms() < Until andalso quorate_isolated_calls:are_awaited(Calls) of
        true -> Proxy;
        false -> ask_suspension(Proxy#proxy{calls = quorate_isolated_calls:excuse(Calls)})
    end;
drain(Proxy) ->
    Proxy.

ask_suspension(#proxy{suspensions = Count} = Proxy) ->
    Number = Count + 1,
    send({suspend, Number}, Proxy#proxy{mode = {suspending, Number}, suspensions = Number}).

acknowledge(#proxy{suspenders = Suspenders} = Proxy) ->
    lists:foreach(fun(From) -> ok = quorate_remote:reply(From, ok) end, Suspenders),
    Proxy#proxy{suspenders = []}.

resume(#proxy{mode = running} = Proxy) -> Proxy;
resume(Proxy) -> send(resume, tell_tree(restore, acknowledge(Proxy#proxy{mode = running}))).

%% Inside, a suspension waits for a checkpoint, which may wait for the slow call that is to end.
tell_tree(Grace, #proxy{start = {quorate_tree, _, _}} = Proxy) ->
    pass({'$quorate_tree', {grace, Grace}}, Proxy);
tell_tree(_, Proxy) ->
    Proxy.

%% Internals: violations and the end

stop(#proxy{mode = Mode} = Proxy) ->
    _ = Mode =:= running andalso is_server(Proxy) andalso later(?STOP_MS, kill),
    send(stop, Proxy#proxy{mode = stopping}).

short_reason(Reason) ->
    case quorate_spec:restarts(transient, Reason) of
        true -> quorate_reason:short(Reason);
        false -> quorate_reason:short_exit(Reason)
    end.

violation(Kind, Object, Proxy) -> check(note({violation, Kind, Object, 1}, Proxy), Proxy).

check(ok, Proxy) -> Proxy;
check({halt, Reason}, Proxy) -> finish(Reason, 0, Proxy).

-spec broken(binary(), #proxy{}) -> no_return().
broken(What, Proxy) ->
    finish({isolated_vm, bad_frame}, 0, violation(channel, What, Proxy)).

note(Report, #proxy{id = Id, policy = Policy}) -> quorate_isolated_reports:note(Report, Id, Policy).

%% A restart begins only after the machine's processes have gone.
-spec finish(term(), Ms :: non_neg_integer(), #proxy{}) -> no_return().
finish(Known, Ms, #proxy{vm = Vm, mode = Mode} = Proxy) ->
    Reason = reason(Known, quorate_isolated_vm:close(Ms, Vm), Proxy),
    case Mode of
        starting -> ok = proc_lib:init_ack({error, Reason}), exit(normal);
        _ -> exit(quorate_remote:exit_reason(Reason))
    end.

reason(Known, Reports,
       #proxy{id = Id, policy = Policy, tasks = Tasks, mode = Mode, store = Store}) ->
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, maps:keys(Tasks)),
    Reason = quorate_isolated_reports:reason(Known, Reports, Id, Policy),
    _ = Mode =:= stopping orelse quorate_isolated_store:crashed(Reason, Store),
    Reason.
