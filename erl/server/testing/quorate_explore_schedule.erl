%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a test once, in a scope of its own, with the faults of a plan. The scheduler is a
%% process that repeats three things: it waits until the test's processes have settled
%% (quorate_explore_watch), takes in what they have reported (quorate_explore_reports), and lets one
%% event happen.
%%
%% Each such decision is a *point*. Without a fault, the oldest gate opens, and a delayed gate only
%% if no other is left. Without gates, the clock moves to the end of the next pause. Without pauses
%% or other work, a process that waits for the servers continues.
%%
%% One event may release several processes: a crash all callers of a server, for example. Each of
%% them then waits for a *turn*. Turns are given one at a time, in a fixed order, and are no points.
-module(quorate_explore_schedule).

-include("../quorate_server.hrl").
-include("quorate_explore.hrl").

-export([run/4]).

-export_type([plan/0, chooser/0, point/0, outcome/0, result/0]).

-import(quorate_explore_reports, [sorted/2, owner/2, who/2, active/2, finish/2, tell/2]).

-type plan() :: [{Point :: non_neg_integer(), quorate_explore_faults:fault()}].
%% Quorate's own tests draw each fault from those that are possible at its point.
-type chooser() :: fun((Point :: non_neg_integer(), [quorate_explore_faults:fault()]) ->
                           quorate_explore_faults:fault() | none).
%% A decision: its event's shape, the faults that were possible instead, and its line in the report.
%% Runs are compared by shapes, which leave out the user's data, since times and ids in it may
%% differ.
-type point() :: {Shape :: term(), [quorate_explore_faults:fault()], quorate_explore_story:line()}.
%% `diverged': a fault of the plan was not possible.
-type outcome() :: ok | diverged | {failed, quorate_explore:cause()}.
-type result() :: #{outcome := outcome(), points := [point()],
                    story := [quorate_explore_story:line()],
                    places := quorate_explore_watch:places()}.

-define(STOP_MS, 60000).
-define(LOOK_MS, 20).

-spec run(fun(), plan() | chooser(), quorate_explore_watch:places(), quorate_explore:options()) ->
          result().
run(Body, Plan, Places, #{cleanup := Cleanup} = Options) ->
    Scope = iolist_to_binary(io_lib:format("manual-~b-~b+explore~s:",
                                           [os:system_time(millisecond),
                                            erlang:unique_integer([positive]),
                                            case Options of #{replay := _} -> "+"; _ -> "" end])),
    Caller = self(),
    Callers = [Caller | case get('$callers') of undefined -> []; Known -> Known end],
    Test = [Scope, Callers, Body, Options],
    {Pid, Monitor} =
        spawn_opt(fun() -> Caller ! {self(), schedule(Scope, Test, Plan, Places, Options)} end,
                  [link, monitor, {min_heap_size, 32768}]),
    receive {'DOWN', Monitor, process, _, Reason} -> normal = Reason end,
    true = unlink(Pid),
    receive {'EXIT', Pid, _} -> ok after 0 -> ok end,
    case receive {Pid, {Result, Leftovers}} -> clean_up(Scope, Cleanup, Leftovers, Result) end of
        #{outcome := void} = Void -> Void#{outcome := ok};
        Final -> Final
    end.

%% Internals: beginning and end

schedule(Scope, Test, Plan, Places, Options) ->
    ok = quorate_server_table:adopt_scope(Scope),
    ok = quorate_server_table:put_scheduler(Scope),
    ok = quorate_server_table:put_test_value(extended, map_get(extended, Options)),
    ok = quorate_server_id_expiry:put_age(0),
    Body = spawn(erlang, apply, [fun test/4, Test]),
    Watch = quorate_explore_watch:await(infinity, quorate_explore_watch:new(Places)),
    S = loop(#schedule{options = Options, scope = Scope, body = Body, watch = Watch, plan = Plan,
                       servers = quorate_explore_servers:new(), names = #{Body => test},
                       until = deadline(Options)}),
    %% As in ExUnit, the processes that are linked to the test end with it.
    true = exit(Body, shutdown),
    {_, _, Ended} = quorate_explore_watch:settle(quorate_deadline:in(1000), S#schedule.watch),
    true = exit(Body, kill),
    Outcome = case quorate_explore_extended:is_void(S) of
                  true -> void;
                  false -> S#schedule.outcome
              end,
    {#{outcome => Outcome, points => lists:reverse(S#schedule.points),
       story => lists:reverse(S#schedule.story), places => quorate_explore_watch:places(Ended)},
     {Body, quorate_explore_watch:own(Ended), S#schedule.config_keys}}.

-spec test(Scope :: binary(), Callers :: [pid()], Body :: function(), map()) -> no_return().
test(Scope, Callers, Body, #{setup := Setup}) ->
    _ = put('$callers', Callers),
    ok = quorate_server_table:put_scope(self(), Scope),
    ok = quorate_explore_hooks:join(Scope, test),
    Outcome = try
                  Context = Setup(),
                  ok = quorate_explore_hooks:note(set_up),
                  _ = case is_function(Body, 0) of true -> Body(); false -> Body(Context) end,
                  quorate_explore_hooks:pass(Scope, await)
              catch
                  Class:Reason:Stack ->
                      {failed, {test, Class, Reason, lists:filter(fun is_users/1, Stack)}}
              end,
    _ = process_flag(trap_exit, false),
    ok = quorate_explore_hooks:note({ended, Outcome}),
    receive after infinity -> ok end.

is_users({Module, _, _, _}) -> Module =/= ?MODULE andalso Module =/= quorate_explore.

%% Ends the processes that the schedule has started, except registered ones: other tests may share
%% them.
clean_up(Scope, Cleanup, {Body, Own, ConfigKeys}, #{outcome := Outcome} = Result) ->
    ok = delete_servers(Scope),
    try Cleanup(Body) of
        _ -> Result
    catch
        Class:Reason:Stack when Outcome =:= ok ->
            Result#{outcome := {failed, {test, Class, Reason, Stack}}};
        _:_ ->
            Result
    after
        lists:foreach(fun(Pid) -> true = exit(Pid, shutdown) end,
                      [Pid || Pid <- Own, process_info(Pid, registered_name) =:= []]),
        _ = case ConfigKeys of
                [] -> none;
                _ -> quorate_config_sync:delete(lists:usort(ConfigKeys))
            end,
        quorate_server_table:delete_scope(Scope)
    end.

%% After a failure, the remaining work may still create servers.
delete_servers(Scope) ->
    case quorate:sandboxes(#{prefix => Scope}) of
        [_ | _] = Rows ->
            Stop = fun(Id) -> quorate_client:once(quorate, stop_sandbox, [Id], ?STOP_MS) end,
            Tasks = [quorate_remote:start(fun() -> Stop(Id) end) || #{id := Id} <- Rows],
            lists:foreach(fun(Task) -> quorate_remote:await(Task, infinity) end, Tasks),
            delete_servers(Scope);
        _ ->
            ok
    end.

deadline(#{timeout := Ms}) -> quorate_deadline:in(Ms).

loop(#schedule{outcome = none} = Before) ->
    {Result, S} = settle([], [], Before),
    case {S#schedule.outcome, Result, quorate_explore_servers:follow(S#schedule.servers)} of
        {none, timeout, _} -> loop(give_up(S));
        {none, settled, changing} -> loop(wait(1, S));
        {none, settled, {Asleep, Servers}} ->
            loop(decide(add_due(Asleep, S#schedule{servers = Servers})));
        _ -> S
    end;
loop(S) ->
    S.

%% Gives out turns until none is wanted, and then takes in all that was reported.
settle(Waiting, Earlier, #schedule{until = Until} = Before) ->
    {Result, New, Watch} = quorate_explore_watch:settle(Until, Before#schedule.watch),
    S = lists:foldl(fun quorate_explore_reports:name/2, Before#schedule{watch = Watch}, New),
    {Turns, Events} = lists:partition(fun({_, _, Event}) -> Event =:= turn end, New),
    case Waiting ++ sorted(Turns, S) of
        [{Pid, Ref, turn} | Rest] ->
            settle(Rest, Earlier ++ Events,
                   S#schedule{watch = quorate_explore_watch:release(Pid, Ref, go, Watch)});
        [] ->
            %% Servers that start again together do so in any order, so their reports are sorted
            %% together.
            case Result =:= settled andalso quorate_deadline:left(Until) > 0
                andalso quorate_explore_servers:follow(S#schedule.servers) =:= changing of
                true -> settle([], Earlier ++ Events,
                               S#schedule{watch = quorate_explore_watch:await(1, Watch)});
                false -> {Result, quorate_explore_reports:take(Earlier ++ Events, S)}
            end
    end.

%% Internals: the servers that are due

%% Adds a gate `due' for each server with a due timer, or that has fallen asleep with work. The
%% cluster would wake those by the real clock, which differs from the test's.
add_due(Asleep, #schedule{servers = Servers, gates = Gates} = S) ->
    Now = quorate_server_table:now(),
    Working = [Id || {Id, _, Status, _} <- quorate_explore_servers:work(Now, Servers),
                     Status =/= waiting, lists:member(Id, Asleep)],
    Free = [Id || Id <- quorate_explore_servers:due(Now, Servers), not is_in_callback(Id, S)],
    S#schedule{gates = Gates ++ due_gates(Working ++ Free, S)}.

is_in_callback(Id, #schedule{servers = Servers, gates = Gates, calls = Calls} = S) ->
    Pid = quorate_explore_servers:process(Id, Servers),
    is_pid(Pid) andalso
        (lists:keymember(Pid, #gate.pid, Gates) orelse is_map_key(Pid, Calls)
         orelse lists:member(Pid, quorate_explore_watch:unsure(S#schedule.watch))).

due_gates(Ids, #schedule{gates = Gates}) ->
    [#gate{event = due, owner = Id}
     || Id <- lists:uniq(Ids) -- [Owner || #gate{event = due, owner = Owner} <- Gates]].

%% Internals: decisions

decide(#schedule{gates = [#gate{event = settled} = Gate | _]} = S) ->
    open(Gate, go, S);
decide(#schedule{count = Count, options = #{max_events := Count}} = S) ->
    finish({failed, {endless, Count, unfinished(S)}}, S);
decide(#schedule{gates = Gates, refreshes = Refreshes} = S) ->
    %% A refresh by a relay's timer must not show a write before its notice.
    case {Refreshes, lists:keymember(saved, #gate.event, Gates)} of
        {[Gate | Rest], false} ->
            open(Gate, go, S#schedule{refreshes = Rest});
        _ ->
            case quorate_explore_extended:step(S) of
                none -> sleep_or_point(S);
                Next -> Next
            end
    end.

sleep_or_point(#schedule{sleepy = Sleepy} = S) ->
    case [Pid || Pid <- Sleepy, quorate_explore_faults:is_idle(owner(Pid, S), S)] of
        [Pid | _] -> sleep(owner(Pid, S), S#schedule{sleepy = Sleepy -- [Pid]});
        [] -> point(S)
    end.

point(#schedule{count = Count, plan = Plan} = Before) ->
    Goal = goal(Before),
    S = case Goal of none -> Before#schedule{clock_at = Count}; _ -> Before end,
    case next(Goal, S) of
        blocked ->
            blocked(S);
        Next ->
            Gate = case Next of #gate{} -> Next; _ -> none end,
            Faults = quorate_explore_faults:possible(Gate, S),
            Line = line(Next, S),
            Point = {shape(Next, S), Faults, Line},
            Counted = S#schedule{count = Count + 1, points = [Point | S#schedule.points],
                                 until = deadline(S#schedule.options)},
            case choose(Plan, Count, Faults) of
                {none, _} ->
                    go(Next, tell(Line, offered(Next, Faults, Counted)));
                {Fault, Rest} ->
                    case lists:member(Fault, Faults) of
                        true -> inject(Fault, Gate, Line, Counted#schedule{plan = Rest});
                        false -> finish(diverged, Counted)
                    end
            end
    end.

choose([{Point, Fault} | Rest], Point, _) -> {Fault, Rest};
choose(Plan, _, _) when is_list(Plan) -> {none, Plan};
choose(Chooser, Point, Faults) -> {Chooser(Point, Faults), Chooser}.

offered(Next, Faults, #schedule{servers = Servers, to_crash = ToCrash, to_sleep = ToSleep} = S) ->
    Slept = [quorate_explore_servers:id(Number, Servers) || {sleep, Number} <- Faults],
    S#schedule{to_crash = case is_urgent(Next) of true -> ToCrash; false -> [] end,
               to_sleep = ToSleep -- Slept}.

next(Goal, #schedule{gates = Gates, count = Count, clock_at = ClockAt} = S) ->
    {Fresh, Delayed} = lists:partition(fun(#gate{delayed_at = At}) -> At =:= none end, Gates),
    Overdue = [Gate || #gate{delayed_at = At} = Gate <- Delayed, Count - At >= ?DELAY_POINTS],
    case {lists:filter(fun is_urgent/1, Fresh) ++ Overdue, Fresh ++ Delayed} of
        {[Gate | _], _} -> Gate;
        {[], [Gate | _]} when Count - ClockAt < ?DELAY_POINTS -> Gate;
        _ when Goal =/= none -> Goal;
        _ -> without_goal(S)
    end.

%% These continue first: a server in the middle of a batch, and a process that blocks the database.
is_urgent(#gate{event = saved}) -> true;
is_urgent(#gate{event = {ran, _, _}}) -> true;
is_urgent(#gate{in_query = InQuery}) -> InQuery;
is_urgent(_) -> false.

%% What the clock has to do. For advance/1 it stops at each time on the way.
goal(#schedule{waiters = Waiters, servers = Servers, alarms = Alarms}) ->
    Now = quorate_server_table:now(),
    Times = quorate_explore_servers:times(Now, Servers),
    case lists:keysort(1, [Waiter || {At, _} = Waiter <- Waiters, is_integer(At)]) of
        [{At, Gate} | _] when At =< Now ->
            {resume, Gate};
        [{At, _} | _] ->
            {clock, lists:min([At | [element(1, Each) || Each <- Times ++ maps:values(Alarms)]])};
        [] ->
            earliest([At || {At, pause, _} <- Times]
                     ++ [At || {At, {rate, _}} <- maps:values(Alarms)], none)
    end.

%% If nothing else can happen, a timer may answer a call, or a job that hangs may time out.
without_goal(#schedule{waiters = Waiters, servers = Servers, calls = Calls, alarms = Alarms} = S) ->
    Now = quorate_server_table:now(),
    Unsure = [Pid || Pid <- quorate_explore_watch:unsure(S#schedule.watch), is_work(Pid, S)],
    IsDone = Unsure =:= [] andalso map_size(S#schedule.runs) =:= 0
        andalso quorate_explore_servers:work(Now, Servers) =:= []
        andalso [Id || #call{owner = Id} <- maps:values(Calls), Id =/= test] =:= [],
    Latest = lists:max([Now | [At + Ms || #call{since = At, left = Ms} <- maps:values(Calls)]]),
    case Waiters of
        [{await, Gate} | _] when IsDone -> {resume, Gate};
        _ when Unsure =/= [] -> blocked;
        _ -> earliest([At || {At, _, _} <- quorate_explore_servers:times(Now, Servers), At < Latest]
                      ++ [At || {At, timeout} <- maps:values(Alarms), Waiters =/= []
                                    orelse map_size(Calls) > 0], blocked)
    end.

is_work(Pid, S) ->
    case who(Pid, S) of
        {child, {server, _}} -> false;
        _ -> owner(Pid, S) =/= test
    end.

earliest([], None) -> None;
earliest(Times, _) -> {clock, lists:min(Times)}.

%% Only a process outside the schedule can still answer a call, so timeouts run in real time.
blocked(#schedule{calls = Calls, until = Until, options = Options, watch = Watch} = S) ->
    Waited = map_get(timeout, Options) - quorate_deadline:left(Until),
    case lists:sort([{Left, Point, Pid}
                     || {Pid, #call{left = Left, point = Point}} <- maps:to_list(Calls),
                        Left =< Waited, awaits_server(Pid, S)]) of
        [{Ms, _, Pid} | _] ->
            Spend = fun(_, Call) -> Call#call{left = Call#call.left - max(0, Ms)} end,
            S#schedule{watch = quorate_explore_watch:answer(Pid, {error, timeout}, Watch),
                       calls = maps:map(Spend, Calls), until = deadline(Options)};
        [] ->
            wait(?LOOK_MS, S)
    end.

awaits_server(Pid, #schedule{calls = Calls, servers = Servers, watch = Watch}) ->
    #{Pid := #call{target = Id}} = Calls,
    quorate_explore_watch:callee(Pid, Watch) =:= quorate_explore_servers:process(Id, Servers).

wait(Ms, #schedule{watch = Watch, until = Until} = S) ->
    case quorate_deadline:left(Until) of
        0 -> give_up(S);
        _ -> S#schedule{watch = quorate_explore_watch:await(Ms, Watch)}
    end.

give_up(#schedule{alarms = Alarms, options = Options} = S) ->
    case earliest([At || {At, timeout} <- maps:values(Alarms)], none) of
        {clock, At} -> move_clock(At, S#schedule{until = deadline(Options)});
        none -> finish({failed, {stuck, map_get(timeout, Options), unfinished(S)}}, S)
    end.

unfinished(#schedule{servers = Servers, waiters = Waiters, names = Names} = S) ->
    Work = quorate_explore_servers:work(quorate_server_table:now(), Servers),
    Waiting = [Pid || {_, #gate{pid = Pid}} <- Waiters],
    [{{server, quorate_explore_servers:address(Id, Servers)}, {work, Key, Status, Item}}
     || {Id, Key, Status, Item} <- Work]
        ++ [{who(Pid, S), {waits, Stack}}
            || Pid <- maps:keys(Names) -- Waiting,
               {current_stacktrace, Stack} <- [process_info(Pid, current_stacktrace)]].

line(#gate{pid = none, event = Event, owner = Id}, #schedule{servers = Servers}) ->
    {{server, quorate_explore_servers:address(Id, Servers)}, Event};
line(#gate{pid = Pid, event = Event}, S) ->
    {who(Pid, S), Event};
line({resume, #gate{pid = Pid}}, S) ->
    {who(Pid, S), resumes};
line({clock, At}, _) ->
    {other, {clock, At - quorate_server_table:now()}}.

shape(#gate{owner = test, event = Event}, _) ->
    shape(Event);
shape(#gate{owner = Id, event = Event}, #schedule{servers = Servers}) ->
    {quorate_explore_servers:number(Id, Servers), shape(Event)};
shape({Kind, _}, _) ->
    Kind.

shape({request, #{module := Module}, {Kind, Request}, _}) -> {Kind, Module, tag(Request)};
shape({deliver, #{module := Module}, _, _}) -> {deliver, Module};
shape({Kind, Detail}) -> {Kind, tag(Detail)};
shape({Kind, Detail, More}) -> {Kind, tag(Detail), tag(More)};
shape(Event) -> tag(Event).

tag(Atom) when is_atom(Atom) -> Atom;
tag(Tuple) when is_atom(element(1, Tuple)) -> element(1, Tuple);
tag(_) -> '_'.

%% Internals: events and faults

go({clock, At}, S) ->
    ok = quorate_explore_extended:age_ids(At, S),
    move_clock(At, S);
go({resume, Gate}, #schedule{waiters = Waiters} = S) ->
    ok = quorate_explore_extended:end_advance(Gate, S),
    open(Gate, go, S#schedule{waiters = lists:keydelete(Gate, 2, Waiters)});
go(#gate{event = due, owner = Id} = Gate, #schedule{scope = Scope, watch = Watch} = S) ->
    Request = {?REQUEST, {clock, quorate_server_table:offset()}, #{}},
    Pid = spawn(fun() -> tell_time(Id, Request, Scope) end),
    remove(Gate, S#schedule{watch = await_join(Pid, Watch)});
go(#gate{event = {advance, Ms}} = Gate, #schedule{waiters = Waiters} = S) ->
    Waiter = Gate#gate{event = {advancing, quorate_server_id_expiry:age() + Ms}},
    remove(Gate, S#schedule{waiters = Waiters ++ [{quorate_server_table:now() + Ms, Waiter}]});
go(#gate{event = {request, _, _, _}} = Gate, S) ->
    request(Gate, go, S);
go(#gate{event = {again, _, Pause}, pid = Pid} = Gate, #schedule{calls = Calls} = S) ->
    #{Pid := #call{left = Before} = Call} = Calls,
    Left = Before - max(1, Pause),
    open(Gate, case Left > 0 of true -> go; false -> fail end,
         S#schedule{calls = Calls#{Pid := Call#call{left = Left}}});
go(#gate{event = {ran, _, _}} = Gate, S) ->
    open(Gate, go, S);
go(#gate{owner = Owner} = Gate, S) ->
    open(Gate, go, active(Owner, S)).

request(#gate{event = {request, #{id := Id} = Address, Body, Options}, pid = Pid} = Gate, Verdict,
        #schedule{servers = Servers, calls = Calls} = S) ->
    Call = #call{owner = Gate#gate.owner, target = Id, in_query = Gate#gate.in_query,
                 may_repeat = is_map_key(id, Options) orelse is_map_key(idempotent, Options)
                     orelse lists:member(tag(Body), [cast, peek]),
                 awaits = is_map_key(await, Options),
                 point = S#schedule.count, left = maps:get(timeout, Options, ?CALL_MS),
                 since = quorate_server_table:now()},
    open(Gate, Verdict, S#schedule{servers = quorate_explore_servers:name(Address, Servers),
                                   calls = Calls#{Pid => Call}}).

open(#gate{pid = Pid, ref = Ref} = Gate, Verdict, #schedule{watch = Watch} = S) ->
    remove(Gate, S#schedule{watch = quorate_explore_watch:release(Pid, Ref, Verdict, Watch)}).

remove(Gate, #schedule{gates = Gates} = S) -> S#schedule{gates = lists:delete(Gate, Gates)}.

%% The call also wakes the server. It is repeated if a fault crashes the server.
tell_time(Id, Request, Scope) ->
    ok = quorate_explore_hooks:join(Scope, clock),
    case quorate:call(Id, Request, ?STOP_MS) of
        {error, {ended, _}} ->
            ok = quorate_explore_hooks:take_turn(Scope),
            tell_time(Id, Request, Scope);
        _ ->
            ok
    end.

await_join(Pid, Watch) ->
    case lists:member(Pid, quorate_explore_watch:own(Watch)) of
        true -> Watch;
        false -> await_join(Pid, quorate_explore_watch:await(infinity, Watch))
    end.

move_clock(At, #schedule{servers = Servers, alarms = Alarms, gates = Gates} = Before) ->
    Now = quorate_server_table:now(),
    Ids = [Id || {Time, _, Id} <- quorate_explore_servers:times(Now, Servers), Time =< At],
    ok = quorate_server_table:put_offset(quorate_server_table:offset() + At - Now),
    Rung = maps:filter(fun(_, {Time, _}) -> Time =< At end, Alarms),
    S = Before#schedule{gates = due_gates(Ids, Before) ++ Gates, clock_at = Before#schedule.count,
                        alarms = maps:without(maps:keys(Rung), Alarms)},
    lists:foldl(fun ring/2, S,
                sorted([{Pid, note, Alarm} || {Pid, {_, Alarm}} <- maps:to_list(Rung)], S)).

ring({Pid, _, {rate, Message}}, S) -> Pid ! Message, S;
ring({Pid, _, timeout}, S) -> end_attempt(timeout, Pid, tell({who(Pid, S), times_out}, S)).

%% Has the server kill the attempt to which a process belongs.
end_attempt(How, Pid, #schedule{watch = Watch, runs = Runs, servers = Servers} = S) ->
    _ = [Server ! {?OUTBOX, {How, Task}}
         || {Task, _} <- quorate_explore_watch:lineage(Pid, Watch), is_map_key(Task, Runs),
            Server <- [quorate_explore_servers:process(map_get(Task, Runs), Servers)]],
    S.

inject(delay, Gate, Line, #schedule{gates = Gates, count = Count} = S) ->
    Delayed = lists:delete(Gate, Gates) ++ [Gate#gate{delayed_at = Count}],
    tell({fault, delay, Line}, S#schedule{gates = Delayed});
inject(overtake, _, _, #schedule{servers = Servers} = S) ->
    Now = quorate_server_table:now(),
    {At, pause, _} = lists:keyfind(pause, 2, quorate_explore_servers:times(Now, Servers)),
    move_clock(At, tell({fault, overtake, {other, {clock, At - Now}}}, S));
inject(fail, #gate{event = {save_step, _}, pid = Pid}, Line, S) ->
    Lineage = quorate_explore_watch:lineage(Pid, S#schedule.watch),
    How = case lists:any(fun({Each, _}) -> is_map_key(Each, S#schedule.alarms) end, Lineage) of
              true -> timeout;
              false -> interrupt % the job has no timeout
          end,
    end_attempt(How, Pid, tell({fault, fail, Line}, S));
inject(late, Gate, Line, S) ->
    request(Gate, stall, tell(Line, tell({fault, late, Line}, S)));
inject(timeout, #gate{pid = Pid} = Gate, Line, Before) ->
    S = request(Gate, stall, tell(Line, tell({fault, timeout, Line}, Before))),
    quorate_explore_extended:will_time_out(Pid, S);
inject(skip, #gate{owner = Id} = Gate, Line, S) ->
    go(Gate, quorate_explore_extended:pause_relay(Id, tell({fault, skip, Line}, S)));
inject(Verdict, #gate{owner = Id} = Gate, Line, S) when Verdict =:= fail; Verdict =:= repeat ->
    open(Gate, Verdict, active(Id, tell({fault, Verdict, Line}, S)));
inject({timer, Number}, _, _, #schedule{servers = Servers} = S) ->
    {At, What, Id} = lists:nth(Number, quorate_explore_faults:timers(S)),
    Who = {server, quorate_explore_servers:address(Id, Servers)},
    move_clock(At, tell({fault, timer, {Who, {What, At - quorate_server_table:now()}}}, S));
inject({Kind, Number}, Gate, {_, Event}, #schedule{servers = Servers} = Before) ->
    Id = quorate_explore_servers:id(Number, Servers),
    Moment = case is_urgent(Gate) of true -> Event; false -> none end,
    Runs = lists:sort([who(Pid, Before) || {Pid, Of} <- maps:to_list(Before#schedule.runs),
                                           Of =:= Id]),
    Line = {fault, Kind, {{server, quorate_explore_servers:address(Id, Servers)}, {Moment, Runs}}},
    S = tell(Line, Before#schedule{to_crash = Before#schedule.to_crash -- [Id],
                                   to_sleep = Before#schedule.to_sleep -- [Id]}),
    case Kind of
        crash ->
            true = exit(quorate_explore_servers:process(Id, Servers), kill),
            S#schedule{has_crashed = true};
        sleep ->
            sleep(Id, S)
    end.

sleep(Id, #schedule{servers = Servers} = S) ->
    _ = quorate:sleep(Id),
    S#schedule{servers = quorate_explore_servers:leaving(Id, Servers)}.
