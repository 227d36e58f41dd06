%% SPDX-License-Identifier: Apache-2.0
%% Drives the decisions of a tree's wrapper with random events, in virtual time. The tree is a
%% model: each call adds its number to one child when it is delivered, and to another when it ends.
%% A snapshot may have the first half of a call whose reply is deferred, but then an acknowledgement
%% needs both. SEED and RUNS choose the events.
-module(quorate_tree_control_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("../../../../erl/tree/quorate_tree_call.hrl").
-compile([export_all, nowarn_export_all]).

-define(EVENTS, 300).
-define(CHILDREN, [permanent, temporary, linked]).

all() -> [random_events].

random_events(_) ->
    [Seed, Runs] = [list_to_integer(os:getenv(Name, Default))
                    || {Name, Default} <- [{"SEED", "1"}, {"RUNS", "300"}]],
    Seen = lists:umerge([run({Seed, Run, 0}) || Run <- lists:seq(1, Runs)]),
    ?assertEqual([], [acknowledge, acknowledged, acknowledged_later, discard, has_callers,
                      interrupt, kill, leaving, reset, restart, roll_back, thaw] -- Seen).

run(Seed) ->
    rand:seed(exsss, Seed),
    put(log, []),
    %% A tree or a snapshot is a list of {Number, Child}, for saved calls only.
    New = #{control => quorate_tree_control:new(), now => 0, next => 1, tree => [], kept => [],
            stored => [], acknowledged => [], callers => #{}, running => #{}, job => none,
            read => none, write => none, is_frozen => false, is_whole => true, suspenders => 0,
            deferred => [], answered => []},
    try
        Last = lists:foldl(fun(_, World) -> check(happen(pick(events(World)), World)) end, New,
                           lists:seq(1, ?EVENTS)),
        come_to_rest(serve_others(step(resume, Last), 1000), 1000),
        lists:usort([name(Each) || Each <- get(log)])
    catch
        Class:Reason:Stack ->
            ct:pal("seed ~w ended with~n~p", [Seed, lists:reverse(lists:sublist(get(log), 40))]),
            erlang:raise(Class, Reason, Stack)
    end.

name({ask, Question}) -> name(Question);
name(Tuple) when is_tuple(Tuple) -> element(1, Tuple);
name(Atom) -> Atom.

log(Entry) -> put(log, [Entry | get(log)]).

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% What must hold

check(#{now := Now, callers := Callers, acknowledged := Numbers, stored := Stored} = World) ->
    ?assertEqual([], (Numbers ++ Numbers) -- [Number || {Number, _} <- Stored],
                 "acknowledged, but not stored"),
    %% A write has its own timeout.
    Late = [Number || {Number, {Until, IsSaved}} <- maps:to_list(Callers), Until < Now,
                      not IsSaved orelse map_get(write, World) =:= none],
    ?assertEqual([], Late, "no reply by the deadline"),
    World.

assert_no_half_call(Snapshot, #{deferred := Deferred}) ->
    Numbers = [Number || {Number, _} <- Snapshot, not lists:member(Number, Deferred)],
    ?assertEqual(2 * length(lists:usort(Numbers)), length(Numbers), "half a call").

%% No other caller waits for a deferred reply.
serve_others(#{deferred := Deferred, answered := Answered} = World, Left) when Left > 0 ->
    case progress(World) -- [{ends, Number} || Number <- Deferred] of
        [] -> ?assertEqual([], maps:keys(map_get(callers, World)) -- (Deferred -- Answered)), World;
        Events -> serve_others(check(happen(pick(Events), World)), Left - 1)
    end.

%% Without faults, no caller has to wait for a timeout.
come_to_rest(#{control := Control, callers := Callers} = World, Left) when Left > 0 ->
    case {progress(World), quorate_tree_control:is_at_rest(Control)} of
        {[], true} ->
            ?assertMatch(#{is_frozen := false, is_whole := true, suspenders := 0}, World),
            ?assertEqual(#{}, Callers);
        {[], false} ->
            ?assertEqual(#{}, Callers),
            come_to_rest(happen({wait, 100}, World), Left - 1);
        {Events, _} ->
            come_to_rest(check(happen(pick(Events), World)), Left - 1)
    end.

%% Events

%% A task can reply while the tree is frozen.
progress(#{running := Running, job := Job, write := Write, is_frozen := IsFrozen} = World) ->
    #{deferred := Deferred, answered := Answered} = World,
    [{ends, Number} || Number <- maps:keys(Running) -- Answered,
                       not IsFrozen orelse lists:member(Number, Deferred)]
        ++ [{defers, Number} || {Number, #call{request = {call, _, _}, is_saved = true}}
                                    <- maps:to_list(maps:without(Deferred, Running))]
        ++ [{job, ok} || Job =/= none] ++ [{write, ok, true} || Write =/= none].

events(#{control := Control} = World) ->
    Requests = case quorate_tree_control:is_running(Control) of
                   true -> [{request, pick([{call, a, add}, {run, add}]), pick([true, false])},
                            {request, {call, a, add}, true}, pick(other_requests())];
                   false -> [pick([resume, suspend, {request, checkpoint, false}]), {wait, 100}]
               end,
    [{wait, pick([1, 10, 100])}, pick(faults(World)) | Requests]
        ++ lists:append(lists:duplicate(3, progress(World))).

other_requests() ->
    [suspend, changed, {request, checkpoint, false}, {request, info, false},
     {request, {call, nobody, add}, true}, {request, {root, get}, pick([true, false])},
     {request, pick([{reset, token, a}, {discard, a}]), true}].

faults(#{running := Running, job := Job, write := Write}) ->
    [{wait, 7000}, {crash, pick(?CHILDREN)}, changed]
        ++ [{fails, pick(maps:keys(Running))} || Running =/= #{}]
        ++ [{job, pick([again, timeout, roll_back])} || Job =/= none]
        ++ [{write, {error, timeout}, pick([true, false])} || Write =/= none].

happen({request, Request, IsSaved}, #{next := Number, now := Now, callers := Callers} = World) ->
    Ms = pick([50, 1000, 30000]),
    Caller = {Now + Ms, IsSaved orelse Request =:= checkpoint},
    step({request, #call{from = Number, request = Request, is_saved = IsSaved, ms = Ms}},
         World#{next := Number + 1, callers := Callers#{Number => Caller}});
happen({ends, Number}, #{running := Running, answered := Answered} = World) ->
    step({ended, Number, {ok, Number}},
         add_half(map_get(Number, Running), World#{answered := [Number | Answered]}));
happen({defers, Number}, #{deferred := Deferred} = World) ->
    step({deferred, Number}, World#{deferred := [Number | Deferred]});
happen({fails, Number}, World) ->
    ?assertNot(lists:member(Number, map_get(answered, World)), "an exit undoes a reply"),
    step({ended, Number, {error, {ended, bug}}}, World);
%% That child alone returns to the last snapshot.
happen({crash, Child}, #{tree := Tree, kept := Kept} = World) ->
    Left = [Half || {_, In} = Half <- Tree, In =/= Child orelse lists:member(Half, Kept)],
    step(map_get(Child, #{permanent => restarted, temporary => {crashed, child, []},
                          linked => {crashed, linked, []}}),
         World#{tree := Left, is_whole := Child =/= permanent andalso map_get(is_whole, World)});
happen({job, ok}, #{job := {Kind, First}, tree := Last} = Before) ->
    World = Before#{job := none, read := pick([First, Last])},
    case Kind of
        update -> step({job, ok}, World#{read := none, is_whole := true});
        save -> step({job, {saved, [], unknown}}, World);
        info -> step({job, ok}, World);
        _ -> step({job, ok}, World#{is_frozen := true})
    end;
happen({job, timeout}, #{job := {update, _}} = World) ->
    happen({job, again}, World);
happen({job, Failure}, World) ->
    step({job, Failure}, World#{job := none, read := none});
happen({write, Outcome, IsStored}, World) ->
    step({written, Outcome}, end_write(IsStored, World));
happen({wait, Ms}, #{now := Now, control := Control} = World) ->
    case quorate_tree_control:wake_at(Control) of
        At when At > Now + Ms -> World#{now := Now + Ms};
        At when At > Now -> happen({wait, Now + Ms - At}, step(deadline, check(World#{now := At})))
    end;
happen(suspend, #{suspenders := Count} = World) ->
    step({suspend, handover}, World#{suspenders := Count + 1});
happen(Event, World) ->
    step(Event, World).

add_half(#call{is_saved = true, from = Number}, #{tree := Tree} = World) ->
    World#{tree := [{Number, pick(?CHILDREN)} | Tree]};
add_half(_, World) ->
    World.

end_write(true, #{write := Value} = World) -> World#{write := none, stored := Value};
end_write(false, World) -> World#{write := none}.

%% Effects

step(Event, World) -> step(Event, [], World).

step(Event, Earlier, #{control := Before, now := Now} = World) ->
    log(Event),
    {Control, Effects} = quorate_tree_control:step(Event, Now, Before),
    lists:foreach(fun log/1, Effects),
    carry_out(Earlier ++ Effects, World#{control := Control}).

carry_out([], World) ->
    World;
carry_out([{ask, {roll_back, _, leave}} | _], Before) ->
    #{stored := Stored} = World = step({leaving, rolled_back, none}, end_tree(Before)),
    ?assertEqual(#{}, map_get(callers, World)),
    World#{control := quorate_tree_control:new(), tree := Stored, kept := Stored, suspenders := 0};
carry_out([{ask, Question} | Rest], Before) ->
    {Answer, World} = answer(Question, Before),
    step({answer, Question, Answer}, Rest, World);
carry_out([Effect | Rest], World) ->
    carry_out(Rest, effect(Effect, World)).

answer({deliver, #call{request = {call, nobody, _}}, _}, World) ->
    {{error, no_child}, World};
answer({deliver, _, _}, #{is_whole := false} = World) ->
    {restarting, World};
answer({deliver, #call{from = Number, is_saved = IsSaved} = Call, _},
       #{is_frozen := false, running := Running, callers := Callers, now := Now} = World) ->
    Until = case {Call, map_get(Number, Callers)} of
                {#call{request = {run, _}, ms = Ms}, _} -> Now + Ms;
                {_, {At, true}} -> At + quorate_tree_config:handover_grace();
                {_, {At, false}} -> At
            end,
    {{ok, Number, child, Number},
     add_half(Call, World#{running := Running#{Number => Call},
                           callers := Callers#{Number := {Until, IsSaved}}})};
answer({discard, _}, World) -> {pick([{ok, ok}, {error, no_child}]), World};
answer({reset, _, _}, World) -> {pick([changed, {ok, ok}, {error, no_child}]), World};
answer(has_callers, #{is_frozen := true} = World) -> {pick([true, false]), World};
answer({roll_back, Cause, restart}, #{deferred := Deferred} = World) ->
    ?assertEqual([], [Number || {#call{from = Number}, timeout} <- [Cause],
                                lists:member(Number, Deferred)], "a deferred reply rolls back"),
    {ok, end_tree(World)};
answer(restart, World) -> {ok, end_tree(World)}.

end_tree(#{write := Write, kept := Kept} = World) ->
    Outcome = case Write of none -> none; _ -> pick([ok, {error, timeout}]) end,
    Ended = step({ending, rolled_back, Outcome}, end_write(Outcome =:= ok, World)),
    ?assertEqual(#{}, map_get(running, Ended)),
    Ended#{tree := Kept, job := none, is_frozen := false, is_whole := true}.

effect({reply, #call{from = Number, is_saved = IsSaved}, Result}, #{callers := Callers} = Before) ->
    ?assert(is_map_key(Number, Callers), "a second reply"),
    #{acknowledged := Numbers} = World = Before#{callers := maps:remove(Number, Callers)},
    case Result of
        {ok, Number} when IsSaved ->
            log(case lists:member(Number, map_get(deferred, World)) of
                    true -> acknowledged_later;
                    false -> acknowledged
                end),
            World#{acknowledged := [Number | Numbers]};
        _ ->
            World
    end;
effect({start, Job, _}, #{job := none, is_frozen := false, tree := Tree} = World) ->
    ?assert(name(Job) =:= update orelse map_get(write, World) =:= none),
    World#{job := {name(Job), Tree}};
effect(keep_snapshot, #{read := Snapshot} = World) ->
    assert_no_half_call(Snapshot, World),
    World#{kept := Snapshot, read := none};
effect({write, _}, #{write := none, kept := Kept} = World) ->
    World#{write := Kept};
effect({forget, Number}, #{running := Running} = World) ->
    World#{running := maps:remove(Number, Running)};
effect({acknowledge, _}, #{suspenders := Count, control := Control} = World) when Count > 0 ->
    ?assert(quorate_tree_control:is_running(Control) orelse map_get(is_frozen, World)),
    World#{suspenders := Count - 1};
effect(thaw, World) -> World#{is_frozen := false};
effect(interrupt, #{job := {_, _}} = World) -> World;
effect({Other, _}, World) when Other =:= kill; Other =:= count -> World.
