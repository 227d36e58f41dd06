%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes what the processes of an explored test report into the state of their schedule: who
%% they are, the gates at which they wait, and their notes. It decides nothing, and runs in the
%% scheduler's process (quorate_explore_schedule).
-module(quorate_explore_reports).

-include("quorate_explore.hrl").

-export([name/2, take/2, sorted/2, owner/2, who/2, active/2, finish/2, tell/2]).

-type report() :: quorate_explore_watch:event().

%% @doc Names the process if its report says what it is.
-spec name(report(), #schedule{}) -> #schedule{}.
name({Pid, _, {join, {server, Address, _}}}, #schedule{names = Names, servers = Servers} = S) ->
    S#schedule{names = Names#{Pid => {server, Address}},
               servers = quorate_explore_servers:started(Address, Pid, Servers)};
name({Pid, _, {join, {relay, #{id := Id} = Address}}}, #schedule{names = Names} = S) ->
    S#schedule{names = Names#{Pid => {relay, Address}}, relays = (S#schedule.relays)#{Id => Pid}};
name({Pid, _, {client, Number}}, #schedule{names = Names} = S) ->
    S#schedule{names = Names#{Pid => {client, Number}}};
name({Pid, _, {start, What, Name}}, S) ->
    name_run(Pid, {What, Name}, S);
name({Pid, _, {deliver, _, _, _}}, S) ->
    name_run(Pid, delivery, S);
name(_, S) ->
    S.

%% @doc Takes in the reports, and forgets the processes that have ended. The notes of servers
%% precede those of the test, which they may have caused.
%%
%% A process that dies with its server may or may not reach a gate before the exit signal arrives.
%% So the gates of dead processes must leave no trace, not even in the faults that are possible.
-spec take([report()], #schedule{}) -> #schedule{}.
take(Events, Before) ->
    {Notes, Gates} = lists:partition(fun({_, Gate, _}) -> Gate =:= note end, Events),
    Held = [Event || {Pid, _, _} = Event <- Gates, is_process_alive(Pid)],
    S = in_order(Held, in_order(Notes, Before)),
    IsAlive = fun(Pid, _) -> is_process_alive(Pid) end,
    S#schedule{gates = [Gate || #gate{pid = Pid} = Gate <- S#schedule.gates,
                                Pid =:= none orelse is_process_alive(Pid)],
               waiters = [Waiter || {_, #gate{pid = Pid}} = Waiter <- S#schedule.waiters,
                                    is_process_alive(Pid)],
               calls = maps:filter(IsAlive, S#schedule.calls),
               runs = maps:filter(IsAlive, S#schedule.runs),
               alarms = maps:filter(IsAlive, S#schedule.alarms),
               relays = maps:filter(fun(_, Pid) -> is_process_alive(Pid) end, S#schedule.relays),
               skips = [Skip || Skip <- S#schedule.skips, is_process_alive(Skip#skip.relay)],
               sleepy = lists:filter(fun erlang:is_process_alive/1, S#schedule.sleepy)}.

%% @doc The processes have run at the same time, so their reports get an order that is the same in
%% each run.
-spec sorted([report()], #schedule{}) -> [report()].
sorted([_, _ | _] = Events, S) ->
    [Event || {_, Event} <- lists:keysort(1, [{order(Event, S), Event} || Event <- Events])];
sorted(Events, _) ->
    Events.

%% @doc Returns the server for which a process works, or `test'.
-spec owner(pid(), #schedule{}) -> quorate:id() | test.
owner(Pid, #schedule{watch = Watch, names = Names}) ->
    {Root, _} = lists:last(quorate_explore_watch:lineage(Pid, Watch)),
    case Names of
        #{Root := {server, #{id := Id}}} -> Id;
        #{} -> test
    end.

%% @doc Returns how the story names a process.
-spec who(pid(), #schedule{}) -> quorate_explore_story:who().
who(Pid, #schedule{watch = Watch, names = Names}) ->
    Lineage = quorate_explore_watch:lineage(Pid, Watch),
    case [Each || {Each, _} <- Lineage, is_map_key(Each, Names)] of
        [Pid | _] -> map_get(Pid, Names);
        [Ancestor | _] -> {child, map_get(Ancestor, Names)};
        [] -> other
    end.

%% @doc Notes that a server has done something, so its crash and its sleep are choices again.
-spec active(quorate:id() | test, #schedule{}) -> #schedule{}.
active(test, S) ->
    S;
active(Id, #schedule{to_crash = ToCrash, to_sleep = ToSleep} = S) ->
    S#schedule{to_crash = lists:usort([Id | ToCrash]), to_sleep = lists:usort([Id | ToSleep])}.

%% @doc Ends the schedule. The first outcome counts.
-spec finish(quorate_explore_schedule:outcome(), #schedule{}) -> #schedule{}.
finish(Outcome, #schedule{outcome = none} = S) -> S#schedule{outcome = Outcome};
finish(_, S) -> S.

%% @doc Adds a line to the story.
-spec tell(quorate_explore_story:line(), #schedule{}) -> #schedule{}.
tell(Line, #schedule{story = Story} = S) -> S#schedule{story = [Line | Story]}.

%% Internals

name_run(Pid, What, #schedule{names = Names, runs = Runs, servers = Servers} = S) ->
    Id = owner(Pid, S),
    S#schedule{names = Names#{Pid => {What, quorate_explore_servers:address(Id, Servers)}},
               runs = Runs#{Pid => Id}}.

in_order(Events, S) -> lists:foldl(fun event/2, S, sorted(Events, S)).

%% A server starts its work in the order of keys, which may be random, or of permits, which race. So
%% messages and jobs go in the order in which callbacks have added them.
order({Pid, Gate, Event}, #schedule{watch = Watch, servers = Servers, names = Names} = S) ->
    {Lineage, Path} = lists:unzip(lists:reverse(quorate_explore_watch:lineage(Pid, Watch))),
    case owner(Pid, S) of
        test when Gate =:= note -> {last, 0, Path};
        test -> {0, 0, Path};
        Id ->
            Rank = case {Event, [maps:get(Each, Names, other) || Each <- tl(Lineage)]} of
                       {{deliver, _, Serial, _}, _} -> Serial;
                       {_, [{{job, Name}, _} | _]} ->
                           quorate_explore_servers:job_number(Id, Name, Servers);
                       {_, [{{project, _}, _} | _]} -> 1;
                       _ -> 0
                   end,
            {quorate_explore_servers:number(Id, Servers), Rank, Path}
    end.

event({Pid, note, Note}, S) ->
    note(Note, Pid, S);
event({Pid, Ref, settled}, #schedule{gates = Gates} = S) ->
    S#schedule{gates = [#gate{pid = Pid, ref = Ref, event = settled, owner = test} | Gates]};
event({Pid, Ref, refresh}, #schedule{refreshes = Refreshes} = S) ->
    Gate = #gate{pid = Pid, ref = Ref, event = refresh, owner = test},
    S#schedule{refreshes = Refreshes ++ [Gate]};
event({Pid, Ref, {stalled, _, _} = Event}, #schedule{gates = Gates, count = Count} = S) ->
    Gate = #gate{pid = Pid, ref = Ref, event = Event, owner = owner(Pid, S), delayed_at = Count},
    arrived(Gate, S#schedule{gates = Gates ++ [Gate]});
event({Pid, Ref, await}, #schedule{waiters = Waiters} = S) ->
    Gate = #gate{pid = Pid, ref = Ref, event = await, owner = owner(Pid, S)},
    S#schedule{waiters = Waiters ++ [{await, Gate}]};
event({Pid, Ref, Event}, #schedule{gates = Gates} = Before) ->
    Gate = #gate{pid = Pid, ref = Ref, event = Event, owner = owner(Pid, Before),
                 in_query = quorate_server_interrupt:is_in_query(Pid)},
    arrived(Gate, Before#schedule{gates = Gates ++ [Gate]}).

%% `{ran, _, true}': handle_call/3 has returned `noreply'. A reply is not saved until it is given,
%% so after a crash that call can't be sent again, unless it has `await'.
arrived(#gate{event = {ran, _, true}, owner = Id}, #schedule{calls = Calls} = S) ->
    Now = quorate_server_table:now(),
    S#schedule{calls = maps:map(fun(_, #call{target = To} = Call) when To =:= Id ->
                                        Call#call{may_repeat = Call#call.awaits, since = Now};
                                   (_, Call) ->
                                        Call
                                end, Calls)};
arrived(#gate{event = {ran, _, false}}, S) ->
    S;
arrived(#gate{event = {finish, _, Result}, pid = Pid, owner = Id}, S) ->
    active(Id, tell({who(Pid, S), {returns, Result}},
                    S#schedule{alarms = maps:remove(Pid, S#schedule.alarms)}));
arrived(#gate{owner = Owner}, S) ->
    active(Owner, S).

note({idle, Summary}, Pid, #schedule{servers = Servers} = S) ->
    S#schedule{servers = quorate_explore_servers:idle(owner(Pid, S), Summary, Servers)};
note({returned, Result}, Pid, #schedule{calls = Calls} = Before) ->
    S = case Result of
            {error, {exception, _, Reason, _}} -> unhandled(Reason, Pid, Before);
            _ -> Before
        end,
    tell({who(Pid, S), {returned, Result}}, S#schedule{calls = maps:remove(Pid, Calls)});
note({id_expired, Server, Id}, Pid, #schedule{options = #{extended := false}} = S) ->
    tell({who(Pid, S), {id_overdue, Server, Id}}, S);
note({Kind, _, _} = Event, Pid, S) when Kind =:= callback; Kind =:= job; Kind =:= id_expired ->
    tell({who(Pid, S), Event}, S);
note({in_transaction, _} = Event, Pid, S) ->
    tell({who(Pid, S), Event}, S);
note({raised, What, {exception, Class, Reason, Stack}}, Pid, Before) ->
    Who = who(Pid, Before),
    S = tell({Who, {raised, What, Class, Reason}}, Before),
    case is_expected(Class, Reason, Stack, S) of
        true -> S;
        false -> finish({failed, {{Who, What}, Class, Reason, Stack}}, S)
    end;
note({timeout, Ms}, Pid, #schedule{alarms = Alarms} = S) ->
    S#schedule{alarms = Alarms#{Pid => {quorate_server_table:now() + Ms, timeout}}};
note({rate, infinity, _}, Pid, #schedule{alarms = Alarms} = S) ->
    S#schedule{alarms = maps:remove(Pid, Alarms)};
note({rate, Ms, Message}, Pid, #schedule{alarms = Alarms} = S) ->
    S#schedule{alarms = Alarms#{Pid => {quorate_server_table:now() + max(1, Ms), {rate, Message}}}};
note({config, Key}, _, #schedule{config_keys = Keys} = S) ->
    S#schedule{config_keys = [Key | Keys]};
note(sleepy, Pid, #schedule{sleepy = Sleepy} = S) ->
    S#schedule{sleepy = lists:uniq(Sleepy ++ [Pid])};
note(set_up, _, S) ->
    S#schedule{is_set_up = true, to_crash = [], to_sleep = []};
note({ended, ok}, _, #schedule{plan = [_ | _]} = S) ->
    finish(diverged, S);
note({ended, Outcome}, Body, S) ->
    finish(Outcome, unhandled(Outcome, Body, S));
note({exit, Reason}, Body, #schedule{body = Body} = S) ->
    finish({failed, {test, exit, Reason, []}}, unhandled(Reason, Body, S));
note({exit, Reason}, Pid, S) ->
    unhandled(Reason, Pid, S);
note({join, _}, _, S) ->
    S.

%% Without `interrupt_calls' a test need not handle the errors of its calls.
unhandled(Failure, Pid, #schedule{spares_test = true, is_void = false} = S) ->
    S#schedule{is_void = owner(Pid, S) =:= test andalso contains(fun is_timeout/1, Failure)};
unhandled(_, _, S) ->
    S.

is_timeout({error, timeout}) -> true;
is_timeout(#{'__struct__' := 'Elixir.Quorate.Error', reason := timeout}) -> true;
is_timeout(_) -> false.

%% Code may raise for the error of a call: if a fault has crashed or stalled the server, or if a
%% callback has raised there, which was judged already.
is_expected(Class, Reason, Stack, #schedule{options = #{allow := Allow}} = S) ->
    IsPassedOn = fun({exception, _, _, Frames}) -> is_list(Frames);
                    ({ended, _}) -> S#schedule.has_crashed;
                    (reply_lost) -> S#schedule.has_crashed;
                    (Other) -> S#schedule.has_timed_out andalso is_timeout(Other)
                 end,
    contains(IsPassedOn, Reason) orelse Allow(Class, Reason, Stack).

contains(Fun, Term) ->
    Fun(Term) orelse case Term of
                         [Head | Tail] -> contains(Fun, Head) orelse contains(Fun, Tail);
                         _ when is_tuple(Term) -> contains(Fun, tuple_to_list(Term));
                         #{} -> contains(Fun, maps:values(Term));
                         _ -> false
                     end.
