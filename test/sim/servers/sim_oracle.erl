%% SPDX-License-Identifier: Apache-2.0
%% Checks docs/guarantees.md at the end of a schedule, when all work has ended. It compares the
%% servers' logs (sim_app) with each other, and with what the ledger has seen. Pure.
-module(sim_oracle).

-export([check/3, require/2]).

-define(ATTEMPTS, 5). % the default of `max_attempts'

%% `Last' has the log that each server has now. Throws the first violation.
-spec check(Last :: #{sim_app:name() => sim_app:log()}, Notes :: [tuple()],
            Faults :: non_neg_integer()) -> ok.
check(Last, Notes, Faults) ->
    Archive = map_get(sim_archive, Last),
    Lives = maps:map(fun(Name, Log) -> [Old || {archived, Of, Old} <- Archive, Of =:= Name] ++ [Log]
                     end, Last),
    Logs = maps:map(fun(_, Own) -> lists:append(Own) end, Lives),
    Models = lists:map(fun sim_model:replay/1, maps:values(Logs)),
    lists:foreach(fun nothing_is_left/1, Models),
    calls(Logs, Notes),
    messages(Logs, Notes),
    views(Lives, Notes),
    _ = [first_kept(Events, Notes) || {read_kept, Events} <- Notes],
    effects(lists:append(maps:values(Logs)), Notes),
    Expiring = [Tag || {expiring, Tag, _, _} <- Notes],
    Added = lists:foldl(fun maps:merge/2, #{}, [Jobs || #{added := Jobs} <- Models]),
    [require(is_map_key(Tag, Added) orelse lists:member(Tag, Expiring), {job_was_not_saved, Tag})
     || {began, Tag, _, _, _} <- Notes],
    Ends = [{Tag, Outcome} || Log <- maps:values(Logs), {ended, _, Tag, Outcome} <- Log],
    Signals = lists:append([Own || #{signals := Own} <- Models]),
    maps:foreach(fun(Tag, Options) ->
        Own = [Note || Note <- Notes, element(2, Note) =:= Tag],
        Max = maps:get(max_attempts, Options, ?ATTEMPTS),
        attempts(Own, Max, proplists:get_value(Tag, Ends), Faults),
        result(Own, 0, Max),
        steps(Own),
        waits(Own, [{Signal, At} || {Job, Signal, At} <- Signals, Job =:= Tag])
    end, Added).

-spec require(boolean(), Violation :: tuple()) -> ok.
require(true, _) -> ok;
require(false, Violation) -> throw(Violation).

%% Internals

is_single(List) -> length(lists:usort(List)) =< 1.

%% Returns the notes after the first for which the function is true.
following(Fun, Notes) ->
    case lists:dropwhile(fun(Note) -> not Fun(Note) end, Notes) of
        [] -> [];
        [_ | Later] -> Later
    end.

nothing_is_left(#{timers := Timers, jobs := Jobs}) ->
    require(Timers =:= #{}, {timer_never_fired, Timers}),
    require(Jobs =:= #{}, {job_has_no_result, Jobs}).

%% Calls and request ids

calls(Logs, Notes) ->
    Called = [Tag || Log <- maps:values(Logs), {called, Tag} <- Log],
    require(Called -- lists:usort(Called) =:= [], {call_ran_twice, Called -- lists:usort(Called)}),
    Answers = maps:groups_from_list(fun({Tag, _}) -> Tag end, fun({_, Result}) -> Result end,
                                    [{Tag, Result} || {answered, Tag, Name, How, Result} <- Notes,
                                                      How =/= cast, Name =/= sim_expiring]),
    Begun = [Tag || {calls, Tag} <- Notes],
    maps:foreach(fun(Tag, Results) ->
        Outcomes = lists:usort(lists:map(fun outcome/1, Results)),
        %% A caller that is killed learns nothing.
        IsComplete = length([Tag || Each <- Begun, Each =:= Tag]) =:= length(Results),
        case lists:member(Tag, Called) of
            true -> require(Outcomes =/= [no_effect] orelse not IsComplete,
                            {refused_call_took_effect, Tag, Results});
            false -> require(not lists:member(took_effect, Outcomes), {call_is_lost, Tag, Results})
        end,
        require(is_single([Reply || {ok, Reply} <- Results]), {replies_differ, Tag, Results})
    end, Answers).

outcome({ok, _}) -> took_effect;
outcome({error, Reason}) -> quorate_server:outcome(Reason).

%% Messages

messages(Logs, Notes) ->
    Names = maps:keys(Logs) -- [sim_expiring],
    [begin
         Sent = [Tag || {sent, Receiver, Tag} <- map_get(From, Logs), Receiver =:= To],
         Back = [Tag || {undelivered, Receiver, Tag} <- map_get(From, Logs), Receiver =:= To],
         Got = [Tag || {received, Sender, Tag} <- map_get(To, Logs), Sender =:= From],
         require(Back -- Sent =:= [] andalso Got =:= Sent -- Back,
                 {messages_differ, From, To, #{sent => Sent, returned => Back, received => Got}})
     end || From <- Names, To <- Names],
    %% The only trace of a job in `sim_expiring' is the message that its result has sent, which
    %% arrives or comes back.
    [require(length([Tag || {received, _, Tag} <- map_get(sim_archive, Logs), Tag =:= Message])
                 =:= 1, {result_was_deleted, Job})
     || {expiring, Job, Message, {ok, _}} <- Notes, not lists:member({came_back, Message}, Notes)].

%% Replies, peeks, subscribers and projections

views(Lives, Notes) ->
    Seen = [{Name, How, View} || {saw, How, Name, View} <- Notes]
        ++ [{Name, reply, View} || {answered, _, Name, _, {ok, View}} <- Notes]
        ++ [{Name, project, View} || {projected, Name, _, {changed, View}} <- Notes],
    [require(position(View, map_get(Name, Lives)) =/= none, {state_was_undone, Name, How, View})
     || {Name, How, View} <- Seen, Name =/= sim_expiring],
    maps:foreach(fun(Name, Own) ->
        peeks(Name, Own, Notes),
        [require(latest(View, Own) >= position(Reply, Own), {own_change_is_missing, Name, View})
         || {caught_up, Of, Reply, View} <- Notes, Of =:= Name],
        [subscriber(Who, Name, Own, Notes) || {subscribed, Who, Of} <- Notes, Of =:= Name],
        [projection(Name, Own, Notes) || {projects, Of} <- Notes, Of =:= Name]
    end, Lives).

%% Returns how many entries the server had ever saved when this was its log.
position(View, [Log | Later]) ->
    case {lists:prefix(View, Log), position(View, Later)} of
        {true, _} -> length(View);
        {false, none} -> none;
        {false, Count} -> length(Log) + Count
    end;
position(_, []) ->
    none.

%% An empty view may be from after the last deletion.
latest([], Lives) -> length(lists:append(lists:droplast(Lives)));
latest(View, Lives) -> position(View, Lives).

%% A peek misses no write that was acknowledged before it began.
peeks(Name, Lives, Notes) ->
    [begin
         Earlier = lists:takewhile(fun(Note) -> Note =/= {peeks, Peek} end, Notes),
         Known = [position(Reply, Lives) || {answered, _, To, _, {ok, Reply}} <- Earlier,
                                            To =:= Name],
         require(latest(View, Lives) >= lists:max([0 | Known]), {peek_missed_a_write, Name, View})
     end || {saw, {peek, _} = Peek, Of, View} <- Notes, Of =:= Name].

subscriber(Who, Name, Lives, Notes) ->
    Views = [View || {saw, Own, Of, View} <- Notes, Own =:= Who, Of =:= Name],
    Positions = [position(View, Lives) || [_ | _] = View <- Views],
    require(Positions =:= lists:usort(Positions), {views_out_of_order, Name, Views}),
    require(lists:last(Views) =:= lists:last(Lives), {newest_view_is_missing, Name, Views}),
    Events = [Event || {event, Own, Of, Event} <- Notes, Own =:= Who, Of =:= Name],
    Published = [Tag || {Kind, Tag} <- lists:append(Lives),
                        Kind =:= published orelse Kind =:= task],
    require([Event || Event <- Events, is_integer(Event)] -- Published =:= [],
            {event_was_repeated_or_undone, Name, Events}),
    lists:foldl(fun(Notice, Runs) -> kept(Notice, Runs, Notes) end, #{},
                [Notice || {kept, Own, Notice} <- Notes, Own =:= Who]).

%% Until a gap, the kept events of a run are the first that it has published.
kept({started, Job}, Runs, _) ->
    Runs#{Job => []};
kept({kept, Job, New}, Runs, Notes) when is_map_key(Job, Runs) ->
    Runs#{Job := first_kept(map_get(Job, Runs) ++ New, Notes)};
kept(Notice, Runs, _) ->
    maps:remove(element(2, Notice), Runs).

first_kept([{Tag, Run, _} | _] = Events, Notes) ->
    All = [Event || {keeps, {Job, Of, _} = Event} <- Notes, {Job, Of} =:= {Tag, Run}],
    require(lists:prefix(Events, All), {kept_event_is_missing, Events}),
    Events.

projection(Name, Lives, Notes) ->
    Rows = lists:usort([{Version, Change} || {projected, Of, Version, Change} <- Notes,
                                            Of =:= Name]),
    Expected = case Lives of
                   [[]] -> none;
                   _ -> case lists:last(Lives) of [] -> deleted; Log -> {changed, Log} end
               end,
    Newest = lists:last([none | [Change || {_, Change} <- Rows]]),
    require(Newest =:= Expected orelse {Expected, Newest} =:= {deleted, none},
            {projection_is_behind, Name, Newest}).

%% A task starts only after its write, and at most once.
effects(Entries, Notes) ->
    Unsaved = [Effect || {effect, Effect} <- Notes] -- Entries,
    require(Unsaved =:= [], {task_was_repeated_or_undone, Unsaved}).

%% Jobs

attempts(Notes, Max, Outcome, Faults) ->
    %% A saved step or wait begins the count again.
    InARow = fun({failed, _}, [Count | _] = Counts) -> [Count + 1 | Counts];
                (Note, Counts) -> [0 || is_progress(Note)] ++ Counts
             end,
    Counts = lists:foldl(InARow, [0], Notes) ++ [Attempt || {began, _, _, _, Attempt} <- Notes],
    require(lists:max(Counts) =< Max, {too_many_attempts, Notes}),
    require(is_single([Id || {Kind, _, Id, _, _} <- Notes, Kind =:= began orelse Kind =:= offered]),
            {job_changed_its_id, Notes}),
    case Outcome of
        {ok, Run} -> require([Run || {returned, _, Each} <- Notes, Each =:= Run] =/= [],
                             {result_of_no_run, Notes});
        exit -> require(length([Tag || {failed, Tag} <- Notes]) + Faults >= Max,
                        {job_gave_up_early, Notes});
        undefined -> ok
    end.

is_progress(Note) -> lists:member(element(1, Note), [executed, awaits, sleeps]).

%% Only the first of several attempts may be repeated once its result has reached the callback.
result([{began, _, _, _, Attempt} | Later], _, Max) ->
    result(Later, Attempt, Max);
result([{offered, _, _, Outcome, _} | Later] = Notes, Attempt, Max)
  when Attempt > 1; Max =:= 1; Outcome =:= exit ->
    require(is_single([Each || {offered, _, _, Each, _} <- Notes])
                andalso not lists:keymember(began, 1, Later), {result_was_lost, Notes});
result([Note | Later], Attempt, Max) ->
    result(Later, case is_progress(Note) of true -> 1; false -> Attempt end, Max);
result([], _, _) ->
    ok.

%% Once a run has got the result of a step, that result is saved.
steps(Notes) ->
    [begin
         Later = following(fun(Note) -> Note =:= First end, Notes),
         require([Run || {executed, _, Other, Run} <- Later, Other =:= Step] =:= [],
                 {saved_step_ran_again, Step, Notes}),
         require(is_single([Value | [Each || {stepped, _, Other, Each} <- Notes, Other =:= Step]]
                           ++ [Each || {offered, _, _, _, #{Step := Each}} <- Later]),
                 {step_changed_its_result, Step, Notes})
     end || {stepped, _, Step, Value} = First <- Notes].

%% Waits take the signals in their order, and time out only if none came before the deadline.
waits(Notes, Signals) ->
    Ended = lists:uniq(fun({Step, _, _}) -> Step end,
                       [{Step, Result, At} || {waited, _, Step, Result, At} <- Notes]),
    lists:foldl(fun({Step, Result, At}, Kept) ->
        require(is_single([Each || {waited, _, Other, Each, _} <- Notes, Other =:= Step]),
                {wait_changed_its_result, Step, Notes}),
        [{Kind, Deadline} | _] = [{Kind, Time} || {Kind, _, Other, Time} <- Notes, Other =:= Step,
                                                  Kind =:= awaits orelse Kind =:= sleeps],
        require(Result =/= timeout orelse At >= Deadline, {wait_ended_early, Step, Notes}),
        case {Result, Kept} of
            {{ok, Signal}, [{Signal, _} | Later]} -> Later;
            {timeout, [{_, Sent} | _]} when Kind =:= sleeps; Sent >= Deadline -> Kept;
            {timeout, []} -> [];
            _ -> throw({signal_was_lost_or_repeated, Step, Signals, Notes})
        end
    end, Signals, Ended).
