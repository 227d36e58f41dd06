%% SPDX-License-Identifier: Apache-2.0
%% What the random operator can do to a site of three nodes, and how it undoes all of that.
%% random_operator_SUITE has the rules that must hold meanwhile.
-module(ct_operator).

-export([open/1, draw/1, act/2, undo_all/1, restart/4, keys/0, may_be_stranded/3, clocks/1]).
-export([pick/1]).

-export_type([run/0]).

-import(quorate_ct, [await/2, on/2]).

%% `faults' are those that are unrepaired. Each node also has its `vsn' and its `slots'.
-type run() :: #{site := ct_site:site(), nodes := [ct_site:site_node()], faults := [term()]}.

-define(WAIT_MS, 60000).
-define(CALL_MS, 2000).
-define(PROBES_MS, 20000).
-define(SLOTS, 1000).
-define(LIMITS, #{mill => #{concurrency => 1}}).

-spec open(ct_site:site()) -> run().
open(Site) ->
    Plain = #{vsn => "1", slots => ?SLOTS},
    [First | _] = Nodes = [maps:merge(Node, Plain)
                           || Node <- ct_site:start(Site, ["a", "b", "c"], options(Plain))],
    Run = #{site => Site, nodes => Nodes, faults => []},
    [ok = command(Run, ["worker", "label", name(Node), "gpu=yes"]) || Node <- Nodes],
    ok = on(First, fun() ->
        [ok = ct_shop:open_room(Key, #{}) || Key <- [hall, lobby, busy]],
        ok = ct_shop:open_room(gpu, #{placement => #{required => #{gpu => yes}}}),
        ok = ct_shop:open_room(till, #{app => shop}),
        [{ok, _} = ct_shop:call(server, Key, add, ?WAIT_MS) || Key <- [cart, order, busy]],
        ok = ct_shop:start_clock(clock, #{}),
        ct_shop:start_clock(mill, #{limit => mill})
    end),
    lists:foreach(fun start_client/1, Nodes),
    Run.

%% The keys, and how each is called.
-spec keys() -> [{id | name | pid | server, atom()}].
keys() -> [{name, hall}, {pid, lobby}, {id, gpu}, {id, till}, {server, cart}, {server, order}].

%% The events of ct_shop that have to keep happening.
-spec clocks(run()) -> [{timer | job, atom()}].
clocks(#{faults := Faults}) ->
    [{timer, clock}, {job, clock}, {timer, mill}
     | [{job, mill} || not lists:member(pause_limit, Faults)]]
        ++ [{job, forever} || lists:member({clock, forever}, Faults)].

%% The exceptions of the second rule. Cordons are none.
-spec may_be_stranded(atom(), Victim :: ct_site:site_node(), run()) -> boolean().
may_be_stranded(Key, #{name := Victim}, #{nodes := Nodes, faults := Faults}) ->
    Roomy = [Node || #{name := Name, slots := ?SLOTS} = Node <- Nodes, Name =/= Victim],
    [Vsn] = [Its || #{name := Name, vsn := Its} <- Nodes, Name =:= Victim],
    Fits = fun(#{name := Name}) when Key =:= gpu -> not lists:member({unlabel, Name}, Faults);
              (#{vsn := Its}) when Key =:= till -> Its =:= Vsn;
              (_) -> true
           end,
    not lists:any(Fits, Roomy).

%% Drawing

-spec draw(run()) -> term().
draw(#{site := #{context := Context}, faults := Faults}) ->
    [One, Other, _] = [Name || {_, Name} <- lists:sort([{rand:uniform(), [N]} || N <- "abc"])],
    Weighted = [{3, {cordon, [One]}}, {3, {pick([cordon, drain]), [One, Other]}},
                {2, {drain, [One]}}, {1, pause_moves}, {1, hold_work}, {1, {pin, hall}},
                {2, {unlabel, One}}, {1, {slots, One, pick([0, 2])}}, {1, pause_limit},
                {2, {deploy, One, pick([start, roll_back])}}, {2, {restart, One}},
                {2, {block_log, One}}, {5, {overload, One, pick([name, name, pid, id, server])}},
                {2, suspend_clock}, {5, {clock, refused}}, {2, {clock, forever}},
                {2, {raising_casts, One}}, {2, slow_receiver}, {2, {cut, [One, Other]}},
                {3 * length(Faults), undo_all}]
        ++ [{3, {expire, One}} || is_map_key(pki, Context)]
        ++ [{2, {database, How}} || is_map_key(postgres, Context), How <- [slow, hung]]
        ++ [{4, {database, How}} || is_map_key(postgres, Context), How <- [password, full]],
    pick([Action || {Weight, Action} <- Weighted, _ <- lists:seq(1, Weight)]).

-spec pick([Item, ...]) -> Item.
pick(Items) -> lists:nth(rand:uniform(length(Items)), Items).

%% Acting. A command may fail because of an earlier fault, as it would for a person.

-spec act(term(), run()) -> run().
act(undo_all, Run) ->
    undo_all(Run);
act({restart, Name}, Run) ->
    restart(node(Name, Run), "TERM", fun(_) -> ok end, mend_links(Run));
act({slots, Name, Slots}, Run) ->
    act({restart, Name}, note(slots, change(Name, #{slots => Slots}, Run)));
act({deploy, Name, Step}, Before) ->
    Run = act({restart, Name}, note(deployment, change(Name, #{vsn => "2"}, Before))),
    _ = command(Run, ["deploy", "start", "shop", "--blue-green", "--wait", "--timeout", "3s"]),
    _ = Step =:= roll_back andalso command(Run, ["deploy", "rollback", "shop"]),
    Run;
act(Action, Run) ->
    _ = cause(Action, Run),
    note(Action, Run).

cause({Command, Names}, Run) when Command =:= cordon; Command =:= drain ->
    [command(Run, ["worker", atom_to_list(Command), name(node(Name, Run)), "--timeout", "3s"])
     || Name <- Names];
cause(pause_moves, Run) ->
    ask(Run, fun() -> quorate:pause_moves(3600000) end);
cause(hold_work, Run) ->
    ask(Run, fun() ->
        Order = ct_shop:server(order),
        Act = fun(Action) -> ct_shop:call(server, order, {act, [Action]}, ?CALL_MS) end,
        _ = [Act({job, work, {ct_shop, job, [forever]}}), Act({cancel_task, work})],
        quorate_server:revert(Order, previous, ?CALL_MS)
    end);
cause({pin, Key}, Run) ->
    ask(Run, fun() -> quorate:pin(ct_shop:room(Key)) end);
cause({unlabel, Name}, Run) ->
    command(Run, ["worker", "label", name(node(Name, Run))]);
cause(pause_limit, Run) ->
    ask(Run, fun() -> quorate_server:pause_limit(mill) end);
%% The loss of its member gives the node something to log.
cause({block_log, Name}, #{site := Site} = Run) ->
    ok = ct_site:block_log(node(Name, Run)),
    ct_site:kill_member(Site, node(Name, Run));
cause({overload, Name, How}, Run) ->
    Calls = [{How, busy, {dawdle, 70}, 25}],
    on(node(Name, Run), fun() -> ct_shop:start_client(impatient, Calls) end);
cause(suspend_clock, Run) ->
    ask(Run, fun() -> catch sys:suspend(clock()) end);
%% All of its jobs give up, or its first job hangs.
cause({clock, Job}, Run) ->
    Timer = {timer, tick, {every, 250}, {Job, #{max_attempts => 1}}},
    ask(Run, fun() -> ct_shop:call(server, Job, {act, [Timer]}, ?CALL_MS) end);
cause({raising_casts, Name}, Run) ->
    on(node(Name, Run), fun() -> ct_shop:start_client(caster, [{cast, cart, raise, ?CALL_MS}]) end);
cause(slow_receiver, Run) ->
    Messages = lists:duplicate(900, {send, ct_shop:server(slow), dawdle}),
    ask(Run, fun() ->
        _ = ct_shop:call(server, slow, {put, 0}, ?CALL_MS),
        ct_shop:call(server, sender, {act, Messages}, ?CALL_MS)
    end);
cause({cut, [One, Other]}, Run) ->
    ok = ct_site:cut(node(One, Run), node(Other, Run)),
    let_probes_run(workers_apart, Run);
cause({expire, Name}, #{site := Site} = Run) ->
    ct_site:expire_certificate(Site, node(Name, Run));
cause({database, hung}, #{site := Site}) ->
    ct_site:signal_database(Site, "STOP");
%% A member closes a connection that it hasn't used for 30 s. Here the server does so, sooner.
cause({database, How}, #{site := Site} = Run) when How =:= password; How =:= full ->
    ok = ct_site:signal_database(Site, "CONT"),
    _ = ct_site:refuse_connections(Site, How),
    let_probes_run(postgres_cannot_connect, Run),
    ct_site:sql(Site, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename ="
                      " 'quorate' AND state = 'idle' AND state_change < now() - interval '3 s'");
cause({database, slow}, #{site := Site}) ->
    ok = ct_site:signal_database(Site, "CONT"),
    ct_site:sql(Site, "CREATE OR REPLACE FUNCTION quorate.dawdle() RETURNS trigger LANGUAGE plpgsql"
                      " AS 'BEGIN PERFORM pg_sleep(1.2); RETURN NULL; END';"
                      "CREATE OR REPLACE TRIGGER slow AFTER UPDATE ON quorate.states"
                      " EXECUTE FUNCTION quorate.dawdle()").

%% Stops a node, runs `Meanwhile' with the others, and starts the node again.
-spec restart(ct_site:site_node(), Signal :: string(), fun(([ct_site:site_node()]) -> ok), run()) ->
          run().
restart(#{name := Name} = Node, Signal, Meanwhile, #{site := Site, nodes := Nodes} = Run) ->
    Others = Nodes -- [Node],
    ok = ct_site:unblock_log(Node), % OTP itself logs when it stops
    ok = ct_site:stop_node(Site, Node, Signal),
    ok = Meanwhile(Others),
    New = maps:merge(Node, ct_site:start_node(Site, Node#{options := options(Node)}, Others)),
    true = ct_nodes:await_one([New | Others]),
    {0, _} = ct_site:gate(Site, New, "replicas", 60),
    ok = start_client(New),
    change(Name, New, Run).

%% Undoing

-spec undo_all(run()) -> run().
undo_all(Before) ->
    #{faults := Faults, nodes := Nodes} = Mended = mend_links(Before),
    {Late, Early} = lists:partition(fun needs_worker/1, Faults),
    lists:foreach(fun(Fault) -> undo(Fault, Mended) end, Early),
    Plain = #{vsn => "1", slots => ?SLOTS},
    Changed = [Name || #{name := Name} = Node <- Nodes, maps:with([vsn, slots], Node) =/= Plain],
    Run = lists:foldl(fun(Name, Acc) -> act({restart, Name}, change(Name, Plain, Acc)) end,
                      Mended, Changed),
    lists:foreach(fun(Fault) -> undo(Fault, Run) end, Late),
    Run#{faults := []}.

needs_worker({clock, _}) -> true;
needs_worker(Fault) -> Fault =:= hold_work orelse Fault =:= slow_receiver.

%% Without these repairs a node couldn't return.
mend_links(#{faults := Faults} = Run) ->
    {Links, Others} = lists:partition(fun({Kind, _}) -> lists:member(Kind, [expire, database, cut]);
                                         (_) -> false
                                      end, Faults),
    lists:foreach(fun(Fault) -> undo(Fault, Run) end, Links),
    Run#{faults := Others}.

undo({Command, Names}, Run) when Command =:= cordon; Command =:= drain ->
    [insist(Run, ["worker", "uncordon", name(node(Name, Run))]) || Name <- Names];
undo(pause_moves, Run) ->
    until_ok(Run, fun quorate:resume_moves/0);
undo(hold_work, Run) ->
    Order = ct_shop:server(order),
    until_ok(Run, fun() -> element(1, quorate_server:discard_work(Order)) end);
undo({pin, Key}, Run) ->
    until_ok(Run, fun() -> quorate:unpin(ct_shop:room(Key)) end);
undo({unlabel, Name}, Run) ->
    insist(Run, ["worker", "label", name(node(Name, Run)), "gpu=yes"]);
undo(pause_limit, Run) ->
    until_ok(Run, fun() -> quorate_server:resume_limit(mill) end);
undo({block_log, Name}, Run) ->
    ct_site:unblock_log(node(Name, Run));
undo({overload, Name, _}, Run) ->
    on(node(Name, Run), fun() -> ct_shop:stop_client(impatient) end);
undo(suspend_clock, Run) ->
    ask(Run, fun() -> catch sys:resume(clock()) end);
undo({clock, Job}, Run) ->
    Actions = [{cancel, tick}, {cancel_task, work}],
    until_ok(Run, fun() -> element(1, ct_shop:call(server, Job, {act, Actions}, ?CALL_MS)) end);
undo({raising_casts, Name}, Run) ->
    on(node(Name, Run), fun() -> ct_shop:stop_client(caster) end);
undo(slow_receiver, Run) ->
    until_ok(Run, fun() -> element(1, ct_shop:call(server, slow, {put, fast}, ?CALL_MS)) end);
undo({cut, [One, Other]}, Run) ->
    ct_site:mend(node(One, Run), node(Other, Run));
undo({expire, Name}, #{site := Site} = Run) ->
    ct_site:renew_certificate(Site, node(Name, Run));
undo({database, _}, #{site := Site, nodes := [Node | _]}) ->
    ok = ct_site:signal_database(Site, "CONT"),
    _ = ct_site:allow_connections(Site),
    _ = ct_site:gate(Site, Node, "tolerance", 2), % repeats rejected logins
    ct_site:sql(Site, "DROP FUNCTION IF EXISTS quorate.dawdle CASCADE");
undo(deployment, Run) ->
    await(not_open, fun() ->
        lists:member(command(Run, ["deploy", "rollback", "shop", "--force"]), [ok, 64])
    end);
undo(slots, _) ->
    by_restarts.

%% Internals

options(#{vsn := Vsn, slots := Slots}) ->
    %% A stop waits for a job that hangs.
    #{settings => [{capacity, #{sandboxes => Slots}}, {limits, ?LIMITS}, {stop_timeout, 12000}],
      prepare => fun() ->
          ok = persistent_term:put(ct_shop, #{history => true}),
          ct_shop:install(Vsn, 1)
      end}.

start_client(Node) ->
    Calls = [{How, Key, Request, ?CALL_MS}
             || {{How, Key}, Request} <- lists:zip(keys(), [get, get, get, get, add, get])],
    on(Node, fun() -> ct_shop:start_client(client, Calls) end).

%% The gates promise nothing about a connection that has failed only seconds ago. If the finding
%% never comes, the second rule shows whether that matters.
let_probes_run(Check, #{site := Site, nodes := Nodes}) ->
    Until = erlang:monotonic_time(millisecond) + ?PROBES_MS,
    await(probed, fun() ->
        ok = timer:sleep(500),
        erlang:monotonic_time(millisecond) > Until
            orelse lists:all(fun(Node) -> ct_site:details(Site, Node, Check) =/= [] end, Nodes)
    end).

clock() ->
    {ok, #{pid := Pid}} = quorate:sandbox(quorate_server:id(ct_shop:server(clock))),
    Pid.

note(Fault, #{faults := Faults} = Run) -> Run#{faults := [Fault | Faults -- [Fault]]}.

change(Name, Changes, #{nodes := Nodes} = Run) ->
    Run#{nodes := [case Node of #{name := Name} -> maps:merge(Node, Changes); _ -> Node end
                   || Node <- Nodes]}.

node(Name, #{nodes := Nodes}) -> hd([Node || #{name := Its} = Node <- Nodes, Its =:= Name]).

name(#{node := Node}) -> atom_to_list(Node).

ask(#{nodes := [Node | _]}, Fun) -> on(Node, Fun).

%% What a worker's certificate doesn't allow has not been done either.
until_ok(Run, Fun) ->
    await({undone, Fun}, fun() -> lists:member(ask(Run, Fun), [ok, {error, forbidden}]) end).

command(#{site := Site, nodes := [Node | _]}, Words) ->
    case ct_site:cli(Site, Node, Words) of
        {0, _} -> ok;
        {Code, Text} -> ct:log("~0p: ~b ~ts", [Words, Code, Text]), Code
    end.

insist(Run, Words) -> await(Words, fun() -> command(Run, Words) =:= ok end).
