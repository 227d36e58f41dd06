%% SPDX-License-Identifier: Apache-2.0
%% examples/plain on two nodes without Quorate's code, through each row of the table of events in
%% docs/guides/locks.md.
-module(plain_faults).

-import(demo_words, [say/2, claim/2]).

-export([main/1]).

-define(NODES, ['a@127.0.0.1', 'b@127.0.0.1']).
-define(MEMBERS, ['q1@127.0.0.1', 'q2@127.0.0.1', 'q3@127.0.0.1']).
-define(ID, <<"counter">>).
-define(SERVICES, 8).
-define(TTL_MS, 10000).
-define(WAIT_MS, 60000).

%% The OS processes, the node that has given the last number, and that number.
-record(run, {context :: map(),
              os_pids :: #{node() => pos_integer()},
              active :: node() | undefined,
              last = 0 :: non_neg_integer()}).

-spec main([string()]) -> no_return().
main([Program, Ebin, Work, Cookie]) ->
    Context = #{program => Program, ebin => Ebin, work => Work, cookie => Cookie},
    Steps = [fun start/1, fun crash_service/1, fun stop_gracefully/1, fun kill_holder/1,
             fun freeze_holder/1, fun cut_off_holder/1, fun lose_member/1],
    test_cluster:main(Work, fun() ->
        Members = test_cluster:start_members(Context, ["q1", "q2", "q3"]),
        Run = #run{context = Context, os_pids = maps:from_list(Members)},
        #run{} = lists:foldl(fun(Step, Before) -> Step(Before) end, Run, Steps),
        0
    end).

start(Run) ->
    say("two nodes start", []),
    Started = count(count(lists:foldl(fun start_node/2, Run, ?NODES))),
    claim("neither has Quorate's code",
          [erpc:call(Node, code, which, [quorate]) || Node <- ?NODES] =:=
              [non_existing, non_existing]),
    claim("only one runs the counter", service(standby(Started)) =:= undefined),
    Started.

crash_service(#run{active = Active} = Run) ->
    say("the service crashes", []),
    Epoch = epoch(),
    ok = gen_server:stop(service(Active), crashed, ?WAIT_MS),
    Next = count(Run),
    claim("it runs again, under a new epoch", epoch() > Epoch),
    Next.

stop_gracefully(#run{active = Active} = Run) ->
    say("the active application stops", []),
    Epoch = epoch(),
    ok = erpc:call(Active, application, stop, [counter]),
    claim("it has released the lock", ask(quorum_manager, renew_lock, [?ID, Epoch]) =:=
                                          {error, expired}),
    Next = fail_over(Run),
    ok = erpc:call(Active, application, start, [counter]),
    Next.

kill_holder(#run{active = Active} = Run) ->
    say("the active node is killed", []),
    kill(Active, Run),
    start_node(Active, fail_over(Run)).

%% The request waits in the frozen node's socket, so it races with the holder's deadline.
freeze_holder(#run{active = Active} = Run) ->
    say("the active node freezes", []),
    Service = service(Active),
    signal(Active, "STOP", Run),
    Next = fail_over(Run),
    Request = gen_server:send_request(Service, next),
    signal(Active, "CONT", Run),
    {error, {Reason, _}} = gen_server:receive_response(Request, ?WAIT_MS),
    say("   ok: after it wakes up, its service ends without a reply: ~0p", [Reason]),
    count(Next).

%% No member can tell this holder that its lock has expired.
cut_off_holder(#run{active = Active, context = #{cookie := Cookie}} = Run) ->
    say("the active node, with ~b more services, is cut off from all members", [?SERVICES]),
    Service = service(Active),
    Supervisor = erpc:call(Active, plain_services, start, [?MEMBERS, ?SERVICES]),
    await_workers(Active, ?SERVICES),
    hd(erpc:call(Active, plain_services, workers, [])) ! block,
    set_cookie(Active, wrong),
    _ = [erpc:call(Active, erlang, disconnect_node, [Member]) || Member <- ?MEMBERS],
    await("the standby to start", fun() -> is_pid(service(standby(Run))) end),
    claim("its service has stopped before the standby's starts",
          not erpc:call(Active, erlang, is_process_alive, [Service])),
    Next = fail_over(Run),
    await_workers(Active, 0),
    set_cookie(Active, list_to_atom(Cookie)),
    await_workers(Active, ?SERVICES),
    say("   ok: the workers of the other services have ended, and run again", []),
    ok = gen_server:stop(Supervisor),
    Next.

await_workers(Node, Count) ->
    await({workers, Count}, fun() ->
        length(erpc:call(Node, plain_services, workers, [])) =:= Count
    end).

%% A new holder calls q1 first. A frozen member leaves its calls unanswered.
lose_member(Run) ->
    say("the holder's member, which leads, freezes and is then killed", []),
    [Member | _] = ?MEMBERS,
    await("q1 to lead", fun() ->
        ask(quorum_manager, transfer_leadership, [Member]) =:= {ok, Member}
    end),
    #run{active = Active} = Fresh = restart_both(Run),
    Before = {service(Active), epoch()},
    signal(Member, "STOP", Run),
    Counted = count_until(erlang:monotonic_time(millisecond) + ?TTL_MS, Fresh),
    kill(Member, Run),
    Next = count(Counted),
    claim("the same process has counted for a whole ttl, under the same epoch",
          {service(Active), epoch()} =:= Before),
    Next.

restart_both(#run{active = Active} = Run) ->
    _ = [ok = erpc:call(Node, application, Action, [counter])
         || Action <- [stop, start], Node <- [standby(Run), Active]],
    count(Run).

%% Numbers

fail_over(Run) ->
    Next = count([standby(Run)], Run),
    say("   ok: the standby continues with ~b", [Next#run.last]),
    Next.

count(Run) -> count(?NODES, Run).

%% A call that takes over 5 s is repeated, which skips a number.
count(Nodes, #run{last = Last} = Run) ->
    case counter:next(Nodes) of
        {ok, Number, Node} when Number > Last -> Run#run{active = Node, last = Number};
        Other -> demo_words:fail("after the number ~b, the counter returns ~p", [Last, Other])
    end.

count_until(Time, Run) ->
    case erlang:monotonic_time(millisecond) < Time of
        true -> receive after 200 -> count_until(Time, count(Run)) end;
        false -> Run
    end.

%% Nodes and members

start_node(Node, #run{context = Context, os_pids = OsPids} = Run) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    {Node, OsPid} = test_cluster:start_erl(Context, Name, [],
                                           "{ok, _} = application:ensure_all_started(counter)."),
    await("the application to start", fun() ->
        case rpc:call(Node, application, which_applications, []) of
            Running when is_list(Running) -> lists:keymember(counter, 1, Running);
            Error -> Error
        end
    end),
    Run#run{os_pids = OsPids#{Node => OsPid}}.

standby(#run{active = Active}) -> hd(?NODES -- [Active]).

service(Node) -> erpc:call(Node, erlang, whereis, [counter]).

set_cookie(Node, Cookie) ->
    lists:foreach(fun(Member) -> true = erpc:call(Node, erlang, set_cookie, [Member, Cookie]) end,
                  ?MEMBERS).

signal(Node, Signal, #run{os_pids = OsPids}) -> test_cluster:signal(map_get(Node, OsPids), Signal).

kill(Node, #run{os_pids = OsPids} = Run) ->
    signal(Node, "KILL", Run),
    await("the process to exit", fun() -> not test_cluster:is_running(map_get(Node, OsPids)) end).

%% The epoch under which the last number was saved.
epoch() ->
    {ok, _, {Epoch, _}} = ask(state_replicator, recover_state, [?ID]),
    Epoch.

ask(Module, Function, Args) ->
    await(Function, fun() ->
        case erpc:call(lists:last(?MEMBERS), Module, Function, Args) of
            {error, Reason} = Error when Reason =:= timeout; Reason =:= no_quorum -> Error;
            Answer -> {true, Answer}
        end
    end).

await(What, Check) -> test_cluster:await(What, Check, ?WAIT_MS).
