%% SPDX-License-Identifier: Apache-2.0
%% Draws the application of a seed: the options of its servers, and what its clients do.
%%
%% A request carries its own behaviour: a list of deeds, each of which has the deeds for its own
%% callback. Each has a tag, by which sim_oracle recognizes it. Names come from small sets, so that
%% timers and jobs replace, cancel and wait for each other.
-module(sim_program).

-export([new/1]).

-export_type([program/0, operation/0, deed/0, work/0, tag/0]).

-type tag() :: pos_integer().
%% What a callback does: it raises so many times, and then returns the actions for its deeds.
-type then() :: {Raises :: non_neg_integer() | always | {for, Ms :: pos_integer()}, [deed()]}.
-type deed() :: {timer, tag(), Name :: atom(), Time :: tuple(), then()}
              | {job, tag(), Name :: atom(), {[work()], Options :: map()}, then()}
              | {send, tag(), sim_app:name(), MaxAttempts :: pos_integer(), then()}
              | {async, tag(), then()}
              | {call, tag(), sim_app:name()}
              | {signal, tag(), Job :: atom()}
              | {cancel | cancel_task, Name :: atom()}
              | {publish, tag()} | after_save | grow | stop | delete.
%% The parts of a job's function.
-type work() :: {step | failing_step | raising_step | sleep | publish, tag()}
              | {await, tag(), timeout()}
              | {call, tag(), sim_app:name()} | {fail, Runs :: pos_integer()} | snooze.
-type how() :: plain | id | outside_id | long_id | await | later | early | subscribed | cast.
-type operation() :: {call, tag(), sim_app:name(), how(), then()}
                   | {peek | subscribe | deploy | read, sim_app:name()}
                   | {advance, Ms :: pos_integer()}.
-type program() :: #{options := #{sim_app:name() => map()},
                     resumes_timers := boolean(),
                     limit := map() | none,
                     pages := [sim_app:name()],
                     clients := [[operation()]],
                     write_faults := {Percent :: 0..100, [sim_member:kind()]},
                     save_faults := 0..100,
                     faults := {Percent :: 0..100, Without :: [atom()]}}.

-define(DEPTH, 2).

-spec new(Seed :: integer()) -> program().
new(Seed) ->
    _ = rand:seed(exsss, Seed),
    _ = put(tag, 0),
    Names = one_of([[sim_a], [sim_c], [sim_a, sim_b], [sim_a, sim_c], sim_app:names()]),
    _ = put(names, Names),
    %% Each seed has only some kinds of deeds and faults, so that these meet more often.
    _ = put(deeds, some(60, [timer, job, send, async, call, signal, cancel, other]) ++ [kind()]),
    _ = put(limit, one_of([#{concurrency => 1}, #{rate => {1, second}}
                           | lists:duplicate(10, none)])),
    Own = maps:from_list([{Name, options()} || Name <- Names]),
    #{options => Own#{sim_archive => #{}, sim_expiring => #{delete_after => 5000}},
      limit => get(limit),
      resumes_timers => one_of([false, false, true]),
      pages => some(25, Names),
      clients => times([1, 2, 2, 3], fun() -> times([1, 2, 3], fun operation/0) end),
      %% A limiter returns after the end of a lease by real timers, so such a seed wouldn't repeat.
      write_faults => {one_of([5, 15, 30]),
                       some(50, sim_member:kinds()) -- [lease || get(limit) =/= none]},
      save_faults => one_of([0, 0, 5, 15]),
      faults => {one_of([0, 3, 10, 20]),
                 some(30, [delay, crash, sleep, timer, fail, repeat, late, timeout, skip])}}.

%% Internals

one_of(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

some(Percent, Choices) -> [Choice || Choice <- Choices, rand:uniform(100) =< Percent].

times(Counts, Draw) -> [Draw() || _ <- lists:seq(1, one_of(Counts))].

tag() -> put(tag, get(tag) + 1) + 1.

server() -> one_of(get(names)).

kind() -> one_of([timer, job, send]).

options() ->
    maps:from_list(some(20, [{history, one_of([true, #{max_size => 4096}])}, {timeline, true},
                             {project, true}])).

operation() ->
    case rand:uniform(24) of
        1 -> {advance, one_of([500, 3000, 70000])};
        2 -> {subscribe, server()};
        3 -> {deploy, server()};
        4 -> {read, server()};
        5 -> expiring();
        Number when Number =< 8 -> {peek, server()};
        _ -> call(one_of([plain, plain, id, id, outside_id, long_id, await, later, early,
                          subscribed, cast]))
    end.

%% The result of its job is refused for longer than the server may be idle.
expiring() ->
    Result = {{for, 20000}, [{send, tag(), sim_archive, 5, {0, []}}]},
    {call, tag(), sim_expiring, id, {0, [{job, tag(), tag(), {[], #{}}, Result}]}}.

call(How) ->
    Tag = tag(),
    Name = server(),
    Last = case How of
               await -> [{job, tag(), Tag, {[{step, tag()}], #{}}, {0, []}}];
               early -> [];
               later -> [{async, tag(), {0, []}}];
               _ -> one_of([[stop], [delete] | lists:duplicate(14, [])])
           end,
    Deeds = case Last of
                [delete] -> times([0, 1], fun() -> deed(send, Name, ?DEPTH) end);
                _ -> deeds([1, 1, 2, 3], Name, ?DEPTH)
            end,
    {call, Tag, Name, How, {one_of([1 | lists:duplicate(15, 0)]), Deeds ++ Last}}.

%% The clock may move during a call, so calls come before the deeds that read it.
deeds(Counts, Own, Depth) ->
    Deeds = times(Counts, fun() -> deed(one_of(get(deeds)), Own, Depth) end),
    {Calls, Others} = lists:partition(fun({call, _, _}) -> true; (_) -> false end, Deeds),
    Calls ++ Others.

then(_, 1) -> {raises(), []};
then(Own, Depth) -> {raises(), deeds([0, 0, 1, 2], Own, Depth - 1)}.

raises() -> one_of([0, 0, 0, 0, 0, 0, 1, 2]).

deed(timer, sim_c, Depth) ->
    deed(other, sim_c, Depth);
deed(timer, Own, Depth) ->
    Time = one_of([{in, 0}, {in, 1000}, {in, 1000}, {in, 40000}, {every, 2000},
                   {cron, "* * * * *", "Etc/UTC"}]),
    Then = case Time of {in, _} -> then(Own, Depth); _ -> {raises(), []} end,
    {timer, tag(), one_of([t1, t2]), Time, Then};
deed(job, Own, Depth) ->
    Options = [{max_attempts, one_of([1, 2, 3])}, {if_exists, one_of([replace, keep])}]
        ++ [{timeout, 60000}, {backoff, 300}],
    Given = maps:from_list(some(45, Options) ++ some(50, [{limit, sim} || get(limit) =/= none])),
    Tag = tag(),
    {Name, Kept} = one_of([{j1, #{}}, {j1, #{}}, {j2, #{}}, {Tag, #{on_failure => keep}}]),
    {job, Tag, Name, {times([0, 1, 2, 3], fun work/0), maps:merge(Given, Kept)},
     then(Own, Depth)};
deed(send, _, Depth) ->
    To = server(),
    Then = case rand:uniform(8) of 1 -> {always, []}; _ -> then(To, Depth) end,
    {send, tag(), To, one_of([1, 2, 3]), Then};
deed(async, Own, Depth) -> {async, tag(), then(Own, Depth)};
%% Calls go only to later servers, so they can't deadlock.
deed(call, Own, _) ->
    {call, tag(), one_of([Name || Name <- get(names), Name > Own] ++ [sim_archive])};
deed(signal, _, _) -> {signal, tag(), one_of([j1, j2])};
deed(cancel, _, _) -> one_of([{cancel, one_of([t1, t2])}, {cancel_task, one_of([j1, j2])}]);
deed(other, _, _) -> one_of([{publish, tag()}, after_save, grow]).

work() ->
    case rand:uniform(12) of
        1 -> {one_of([failing_step, raising_step]), tag()};
        2 -> {sleep, tag()};
        3 -> {publish, tag()};
        4 -> {call, tag(), server()};
        5 -> {fail, one_of([1, 2, 9])};
        6 -> snooze;
        Number when Number =< 9 -> {await, tag(), one_of([1000, 30000])};
        _ -> {step, tag()}
    end.
