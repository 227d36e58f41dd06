%% SPDX-License-Identifier: Apache-2.0
%% Runs a list of steps on one ct_ledger, and compares it after each step with a model of what was
%% answered and what was acknowledged:
%%
%%   after a graceful stop   the sandbox has exactly the changes that it has answered
%%   after a crash           it has the last acknowledged state, or a later one
%%
%% This runs on a node that takes no sandboxes itself. The steps:
%%
%%   {change, C}, {save, C}   a call that changes the items, without or with replicate_state;
%%                            C is `add', or `toggle', which takes the last toggle back
%%   checkpoint               checkpoint_now
%%   pause, resume            a checkpoint that has read the state waits, and continues (`gated')
%%   crash, callee_stops      the sandbox is killed; a server that it calls shuts down
%%   {stop, How, During}      a graceful stop while something is going on
-module(ct_worker_model).

-export([run/4, changed/2]).

-define(WAIT_MS, 30000).
%% Long enough to be under way when the stop begins, on an idle machine. Otherwise a step finds
%% less, but never fails.
-define(SHORT_MS, 150).
-define(LONG_MS, 2500).

-record(model, {id :: binary(),
                form :: atom(),
                cluster :: map(),
                items = [] :: list(),       % as answered
                durable = [[]] :: [list()], % what a crash may leave
                is_paused = false :: boolean(),
                next = 1 :: pos_integer()}).

%% `Cluster' has the `workers', and `member', a function that stops the only member gracefully,
%% waits for the exit of a process, and starts the member again.
run(Form, Interval, Steps, Cluster) ->
    Id = integer_to_binary(erlang:unique_integer([positive])),
    {ok, _} = create(Id, Form, Interval),
    try lists:foldl(fun(Step, Model) -> checked(Step, Model) end,
                    #model{id = Id, form = Form, cluster = Cluster}, Steps) of
        _ -> ok
    catch
        throw:{failed, _, _} = Failed -> Failed
    after
        quorate:stop_sandbox(Id)
    end.

changed({add, Item}, Items) -> [Item | Items];
changed(toggle, [toggled | Items]) -> Items;
changed(toggle, Items) -> [toggled | Items].

create(Id, Form, Interval) ->
    quorate:create_sandbox(Id, ct_ledger:spec(Form),
                           (ct_ledger:options(Form, Interval))#{timeout => ?WAIT_MS}).

checked(Step, Model) ->
    try
        step(Step, Model)
    catch
        Class:Reason:Stack -> throw({failed, Step, {Class, Reason, hd(Stack)}})
    end.

step({change, Kind}, Model) ->
    {Change, Model1} = change(Kind, Model),
    ok = call(front(Model), {change, Change}),
    answered(Change, Model1);
step({save, Kind}, Model) ->
    {Change, Model1} = change(Kind, Model),
    ok = call(front(Model), {save, Change}),
    acknowledged(answered(Change, Model1));
step(checkpoint, #model{form = manual} = Model) ->
    Model;
step(checkpoint, #model{id = Id} = Model) ->
    Model1 = step(resume, Model),
    _ = front(Model1),
    ok = quorate:checkpoint_now(Id, #{timeout => ?WAIT_MS}),
    acknowledged(Model1);
step(pause, #model{id = Id, form = gated, is_paused = false} = Model) ->
    ok = call(front(Model), {pause, self()}),
    _ = spawn(quorate, checkpoint_now, [Id, #{timeout => ?WAIT_MS}]),
    ok = await(begun),
    Model#model{is_paused = true};
step(resume, #model{is_paused = true} = Model) ->
    ok = call(front(Model), resume),
    Model#model{is_paused = false};
step(Step, Model) when Step =:= pause; Step =:= resume ->
    Model;
step(crash, #model{durable = Durable} = Model) ->
    Root = root(Model),
    true = exit(ct_ledger:front(Root), kill),
    restarted(Root, Durable, Model);
step(callee_stops, #model{durable = Durable} = Model) ->
    Root = root(Model),
    Callee = spawn(fun() -> receive {'$gen_call', _, _} -> exit(shutdown) end end),
    Caller = send(ct_ledger:front(Root), {after_calling, toggle, 0, Callee, self()}),
    ok = await(begun),
    {error, _} = reply(Caller),
    restarted(Root, Durable, Model);
step({stop, How, During}, Model) ->
    Root = root(Model),
    {Finish, Model1} = during(During, ct_ledger:front(Root), Model),
    ok = stop(How, Root, Model1),
    {Possible, Model2} = Finish(Model1),
    acknowledged(restarted(Root, Possible, Model2)).

change(add, #model{next = Next} = Model) -> {{add, Next}, Model#model{next = Next + 1}};
change(toggle, Model) -> {toggle, Model}.

answered(Change, #model{form = Form, items = Items, durable = Durable} = Model) ->
    Changed = changed(Change, Items),
    Model#model{items = Changed, durable = [Changed | [Old || Old <- Durable, Form =/= manual]]}.

acknowledged(#model{items = Items} = Model) ->
    Model#model{durable = [Items]}.

restarted(Before, Possible, #model{durable = Durable} = Model) ->
    Ref = monitor(process, Before),
    receive {'DOWN', Ref, process, _, _} -> ok after ?WAIT_MS -> error(still_running) end,
    Items = call(front(Model), get),
    lists:member(Items, Possible) orelse error({has, Items, instead_of, Possible}),
    %% The first write of a sandbox may be in transit at a crash, and arrive later.
    Model#model{items = Items, is_paused = false,
                durable = [Items | [Old || Items =:= [], Old <- Durable]]}.

%% Starts what continues during a stop. The function that it returns waits for the end of that, and
%% returns the states that the next owner may have.
during(nothing, _, Model) ->
    {fun(#model{items = Items} = M) -> {[Items], M} end, Model};
during(deferred_reply, Front, Model) ->
    one_call(Front, fun(Change) -> {later, Change, ?SHORT_MS, self()} end, Model);
during(slow_call, Front, Model) ->
    one_call(Front, fun(Change) -> {slowly, Change, ?SHORT_MS, self()} end, Model);
during(long_call, Front, Model) ->
    one_call(Front, fun(Change) -> {slowly, Change, ?LONG_MS, self()} end, Model);
during(call_to_neighbour, Front, #model{id = Id} = Model) ->
    Neighbour = <<Id/binary, "-neighbour">>,
    {ok, _} = create(Neighbour, server, 3600000),
    {ok, _} = quorate:move_sandbox(Neighbour, node(Front), #{timeout => ?WAIT_MS}),
    Request = fun(Change) -> {after_calling, Change, ?SHORT_MS, quorate:via(Neighbour), self()} end,
    {Finish, Model1} = one_call(Front, Request, Model),
    {fun(M) -> try Finish(M) after quorate:stop_sandbox(Neighbour) end end, Model1};
%% A caller that has the pid, and calls until that fails. Its last call may have been carried out.
during(calls_by_pid, Front, #model{next = Next} = Model) ->
    Test = self(),
    Caller = spawn_monitor(fun() -> exit({ok, add_until_failure(Front, Next, Test)}) end),
    ok = await(begun),
    {fun(#model{items = Items} = M) ->
             {ok, Failed} = reply(Caller),
             Answered = lists:seq(Failed - 1, Next, -1) ++ Items,
             {[Answered, [Failed | Answered]], M#model{next = Failed + 1}}
     end, Model}.

one_call(Front, Request, Model) ->
    {Change, Model1} = change(add, Model),
    Caller = send(Front, Request(Change)),
    ok = await(begun),
    {fun(#model{items = Items} = M) -> {ok, ok} = reply(Caller), {[changed(Change, Items)], M} end,
     Model1}.

add_until_failure(Front, Item, Test) ->
    try call(Front, {change, {add, Item}}) of
        ok ->
            _ = is_pid(Test) andalso (Test ! begun),
            add_until_failure(Front, Item + 1, told)
    catch
        exit:_ -> Item
    end.

stop(move, Root, #model{id = Id, cluster = #{workers := Workers}}) ->
    {ok, _} = quorate:move_sandbox(Id, hd(Workers -- [node(Root)]), #{timeout => ?WAIT_MS}),
    ok;
stop(sleep, _, #model{id = Id}) ->
    quorate:sleep(Id);
stop(node, Root, _) ->
    ok = erpc:call(node(Root), application, stop, [quorate]),
    ok = erpc:call(node(Root), application, start, [quorate]),
    await_worker(node(Root));
stop(last_node, Root, #model{cluster = #{workers := Workers}} = Model) ->
    Others = Workers -- [node(Root)],
    [ok = quorate:cordon(Other) || Other <- Others],
    try stop(node, Root, Model) after [ok = quorate:uncordon(Other) || Other <- Others] end;
stop(majority, Root, #model{cluster = #{workers := Workers, member := Restart}}) ->
    ok = Restart(Root),
    lists:foreach(fun(Worker) -> ok = await_worker(Worker) end, Workers).

await_worker(Worker) ->
    quorate_ct:await({accepts, Worker}, fun() ->
        Rows = quorate:workers(),
        is_list(Rows) andalso [] =/= [N || #{name := N, up := true, serves := all} <- Rows,
                                           N =:= Worker] andalso {true, ok}
    end).

%% A member that has just restarted may not have a majority yet.
root(#model{id = Id}) ->
    Await = fun() -> quorate:await_sandbox(Id, #{timeout => ?WAIT_MS}) end,
    case quorate_ct:retry({runs, Id}, [no_member, no_quorum], Await, ?WAIT_MS) of
        {ok, #{pid := Pid}} -> Pid;
        {error, Reason} -> error(Reason)
    end.

front(Model) -> ct_ledger:front(root(Model)).

call(Pid, Request) -> gen_server:call(Pid, Request, ?WAIT_MS).

send(Pid, Request) ->
    spawn_monitor(fun() ->
        exit(try {ok, call(Pid, Request)} catch exit:Reason -> {error, Reason} end)
    end).

reply({Pid, Ref}) ->
    receive {'DOWN', Ref, process, Pid, Reply} -> Reply end.

await(Message) ->
    receive Message -> ok after ?WAIT_MS -> error({no, Message}) end.
