%% SPDX-License-Identifier: Apache-2.0
%% What the server of server_property_SUITE has to do. Pure. Times are whole hours.
%%
%% The state is the sorted list of all that has happened. resume/2 sets the timer `beat', and the
%% periodic timer `tick'.
-module(ct_server_model).

-export([new/0, call/2, finish/2, advance/2, fire/1, load/1, unload/1, restart/1, delete/1,
         revert/2, resume_actions/0]).

new() ->
    #{events => [], timers => #{}, renewal => none, tasks => #{}, ids => #{}, now => 0,
      nested => 0, is_loaded => false}.

resume_actions() -> [{timer, beat, {in, 5}}, {timer, tick, {every, 3}}].

%% Returns the reply of a call, and the next model.
call({{id, Id}, _}, #{ids := Ids} = Model) when is_map_key(Id, Ids) ->
    {map_get(Id, Ids), Model};
call({{id, Id}, Request}, Before) ->
    {Reply, #{ids := Ids} = Model} = call(Request, Before),
    {Reply, Model#{ids := Ids#{Id => Reply}}};
call(Request, Model) ->
    handle(Request, load(Model)).

finish(Name, Before) ->
    #{tasks := #{Name := N} = Tasks} = Model = load(Before),
    event({task, N}, Model#{tasks := maps:remove(Name, Tasks)}).

advance(Hours, #{now := Now} = Model) -> Model#{now := Now + Hours}.

%% Fires all timers that are due.
fire(#{timers := Timers, now := Now} = Model) ->
    case [Name || {Name, {At, _}} <- maps:to_list(Timers), At =< Now] of
        [] -> Model;
        [Name | _] -> fire(fire(Name, load(Model)))
    end.

load(#{is_loaded := true} = Model) ->
    Model;
load(#{timers := Timers, now := Now} = Before) ->
    [Beat, Tick] = resume_actions(),
    Model = action(Tick, Before#{is_loaded := true, renewal := none}),
    case Timers of
        #{beat := {At, _}} when At =< Now -> Model#{renewal := Beat};
        #{} -> action(Beat, Model)
    end.

%% After a change of the code.
unload(Model) -> Model#{is_loaded := false}.

%% After a crash or a sleep.
restart(Model) -> load(unload(Model#{tasks := #{}})).

delete(#{ids := Ids} = Model) ->
    unload(Model#{events := [], timers := #{}, tasks := #{},
                  ids := maps:map(fun(_, _) -> {error, reply_lost} end, Ids)}).

revert(Earlier, Model) -> restart(maps:merge(Model, maps:with([events, timers, ids], Earlier))).

%% Internals

handle({add, N}, Model) -> reply(event({add, N}, Model));
handle({actions, Actions}, Model) -> reply(lists:foldl(fun action/2, Model, Actions));
handle(nested, #{nested := Count} = Model) -> {{ok, Count + 1}, Model#{nested := Count + 1}};
handle(read, Model) -> reply(Model);
handle(raise, Model) -> {raised, Model};
handle({recompile, _}, Model) -> reply(unload(Model)).

reply(#{events := Events} = Model) -> {{ok, Events}, Model}.

event(Event, #{events := Events} = Model) -> Model#{events := lists:sort([Event | Events])}.

fire(Name, #{timers := Timers, now := Now} = Before) ->
    Model = event({timer, Name}, Before),
    case {map_get(Name, Timers), Model} of
        {_, #{renewal := {timer, Name, _} = Action}} -> action(Action, next(Name, Now, Model));
        _ -> next(Name, Now, Model)
    end.

next(Name, Now, #{timers := Timers} = Model) ->
    case map_get(Name, Timers) of
        {_, once} -> Model#{timers := maps:remove(Name, Timers)};
        {At, Every} when At > Now, is_integer(Every) -> Model;
        {At, Every} -> next(Name, Now, Model#{timers := Timers#{Name := {At + Every, Every}}})
    end.

action({timer, Name, Time}, #{timers := Timers, now := Now} = Model) ->
    Timer = case {Time, Timers} of
                {{in, Hours}, _} -> {Now + Hours, once};
                {{every, Hours}, #{Name := {_, Hours} = Same}} -> Same;
                {{every, Hours}, _} -> {Now + Hours, Hours}
            end,
    without_renewal(Name, Model#{timers := Timers#{Name => Timer}});
action({cancel, Name}, #{timers := Timers} = Model) ->
    without_renewal(Name, Model#{timers := maps:remove(Name, Timers)});
action({async, Name, N}, #{tasks := Tasks} = Model) ->
    Model#{tasks := Tasks#{Name => N}};
action({cancel_task, Name}, #{tasks := Tasks} = Model) ->
    Model#{tasks := maps:remove(Name, Tasks)}.

without_renewal(beat, Model) -> Model#{renewal := none};
without_renewal(_, Model) -> Model.
