%% SPDX-License-Identifier: Apache-2.0
%% The callbacks and the jobs of the generated servers, which do what their requests say
%% (sim_program).
%%
%% A server's state is its log: an entry for each callback, and for each action that it returns.
%% Both are saved in one write, so the final log says exactly what has taken effect, and in which
%% order. A server that deletes itself sends its log to `sim_archive'. Whatever happens outside a
%% write goes into the ledger.
-module(sim_app).

-export([install/0, names/0, server/1, name_in/1, call/3]).
-export([options/1, init/2, resume/3, view/2, save/2, load/3, project/4]).
-export([handle_call/4, handle_cast/3, handle_async/4, handle_timer/4, handle_undelivered/5]).
-export([update/2, run/2]).

-export_type([name/0, log/0]).

-type name() :: sim_a | sim_b | sim_c | sim_archive | sim_expiring.
-type log() :: [tuple()]. % the oldest first

%% `pending' has what the callbacks of timers, jobs and tasks are to do.
-record(state, {log = [] :: log(),
                pending = #{} :: #{sim_program:tag() => term()}}).

-define(FIRINGS, 2). % of a periodic timer
-define(SAVES_MAX, 40).

%% Each server has its own module, which passes its name to the functions of this module. `sim_c'
%% has no timers, so its writes are plain until it needs an outbox.
-spec install() -> ok.
install() ->
    lists:foreach(fun install/1, [sim_archive, sim_expiring | names()]).

-spec names() -> [name()].
names() -> [sim_a, sim_b, sim_c].

-spec server(name()) -> quorate_server:server().
server(Name) -> {Name, <<"1">>}.

-spec name_in(quorate:id()) -> name() | limiter.
name_in(Id) ->
    hd([Name || Name <- [sim_archive, sim_expiring | names()],
                binary:match(Id, atom_to_binary(Name)) =/= nomatch] ++ [limiter]).

%% Pauses between the attempts of a call take real time, which its timeout limits.
-spec call(name(), {sim_program:tag(), How :: atom(), Then :: tuple()}, map()) -> term().
call(Name, {Tag, How, _} = Request, Options) ->
    ok = sim_ledger:note({calls, Tag}),
    Result = quorate_server:call(server(Name), Request, Options#{timeout => 60}),
    ok = sim_ledger:note({answered, Tag, Name, How, Result}),
    Result.

%% Callbacks

options(Name) -> sim_ledger:get({options, Name}).

init(_, _) -> {ok, #state{}}.

%% Setting the timers again must not change whether they fire.
resume(_, #state{log = Log, pending = Pending} = State, _) ->
    Timers = case sim_ledger:get(resumes_timers) of
                 true -> maps:to_list(map_get(timers, sim_model:replay(Log)));
                 false -> []
             end,
    Began = sim_ledger:get(began),
    {ok, State, [{timer, Timer, {at, Began + Due}, {Tag, Time, map_get(Tag, Pending)}}
                 || {Timer, {Tag, {in, _} = Time, Due}} <- Timers]}.

view(_, #state{log = Log}) -> Log.

%% A failure refuses the write, or fails the load before it.
save(Name, State) ->
    case quorate_server_nested:is_server() andalso sim_ledger:count({saves, Name}) of
        Number when is_integer(Number), Number =< ?SAVES_MAX ->
            case sim_ledger:happens({save, Name, Number}, sim_ledger:get(save_faults)) of
                true -> ok = sim_ledger:note({fault, save, {Name, Number}}), error(planned);
                false -> State
            end;
        _ ->
            State
    end.

load(_, _, State) -> State.

project(Name, _, Change, Version) -> sim_ledger:note({projected, Name, Version, Change}).

handle_call(_, stop, _, State) ->
    {stop, normal, ok, State};
handle_call(Name, {Tag, How, {_, Deeds} = Then}, From, Before) ->
    case {act(Name, {called, Tag}, Then, Before), How} of
        {{delete, Log, Actions}, _} ->
            {delete, Log, Actions};
        {{noreply, #state{pending = Pending} = State, Actions}, _}
          when How =:= await; How =:= later ->
            Last = element(2, lists:last(Deeds)),
            {noreply, State#state{pending = Pending#{Last => {reply, From}}}, Actions};
        {{noreply, State, _} = Result, early} ->
            ok = gen_server:reply(From, State#state.log),
            Result;
        {{noreply, State, Actions}, _} ->
            {reply, State#state.log, State, Actions};
        {{stop, State, Actions}, _} ->
            {stop, normal, State#state.log, State, Actions}
    end.

handle_cast(Name, {archive, From, Log}, State) ->
    result(act(Name, {archived, From, Log}, {0, []}, State));
handle_cast(Name, {message, From, Tag, Then}, State) ->
    result(act(Name, {received, From, Tag}, Then, State));
handle_cast(Name, {Tag, cast, Then}, State) ->
    result(act(Name, {called, Tag}, Then, State)).

handle_undelivered(Name, {To, _}, {message, _, Tag, _}, _, State) ->
    ok = sim_ledger:note({came_back, Tag}),
    result(act(Name, {undelivered, To, Tag}, {0, []}, State)).

handle_timer(Name, Timer, {Tag, Time, Then}, #state{log = Log} = State) ->
    IsLast = element(1, Time) =/= in
        andalso length([Tag || {fired, _, Other, _} <- Log, Other =:= Tag]) + 1 >= ?FIRINGS,
    {Raises, Deeds} = Then,
    result(act(Name, {fired, Timer, Tag, clock()},
               {Raises, Deeds ++ [{cancel, Timer} || IsLast]}, State)).

handle_async(Name, {task, Tag}, _, State) ->
    finish(Name, {task_ended, Tag}, Tag, State);
handle_async(Name, Job, Result, State) ->
    #{id := Id} = quorate_server:ended_job(),
    Tag = tag_of(Job, Result, State),
    Outcome = case Result of {ok, {_, Run}} -> {ok, Run}; {exit, _} -> exit end,
    ok = sim_ledger:note({offered, Tag, Id, Outcome, quorate_server:ended_steps()}),
    finish(Name, {ended, Job, Tag, Outcome}, Tag, State).

update(_, #state{log = Log} = State) ->
    case lists:member({updated}, Log) of
        true -> same;
        false -> {ok, log({updated}, State)}
    end.

%% The function of a job

-spec run(sim_program:tag(), [sim_program:work()]) -> {sim_program:tag(), pos_integer()}.
run(Tag, Work) ->
    #{id := Id, attempt := Attempt} = quorate_server:job(),
    Run = sim_ledger:count({runs, Tag}),
    false = quorate_server:is_stopping(),
    ok = sim_ledger:note({began, Tag, Id, Run, Attempt}),
    lists:foreach(fun(Part) -> work(Part, Tag, Run) end, Work),
    ok = sim_ledger:note({returned, Tag, Run}),
    {Tag, Run}.

%% Internals

install(Name) ->
    Callbacks = [{Function, Arity - 1}
                 || {Function, Arity} <- ?MODULE:module_info(exports),
                    lists:member(Function, [options, init, resume, view, save, load, project])
                        orelse lists:prefix("handle_", atom_to_list(Function)),
                    {Name, Function} =/= {sim_c, handle_timer}],
    Forms = [{attribute, 0, module, Name}, {attribute, 0, export, Callbacks}
             | [delegate(Name, Callback) || Callback <- Callbacks]],
    {ok, Name, Code} = compile:forms(Forms),
    {module, Name} = code:load_binary(Name, "generated", Code).

delegate(Name, {Function, Arity}) ->
    Args = [{var, 0, list_to_atom([$A, $0 + Number])} || Number <- lists:seq(1, Arity)],
    Call = {call, 0, {remote, 0, {atom, 0, ?MODULE}, {atom, 0, Function}},
            [{atom, 0, Name} | Args]},
    {function, 0, Function, Arity, [{clause, 0, Args, [], [Call]}]}.

%% From the beginning of the schedule.
clock() -> quorate_server:now() - sim_ledger:get(began).

result({noreply, _, _} = Result) -> Result;
result({stop, State, Actions}) -> {stop, normal, State, Actions};
result({delete, _, Actions}) -> {delete, Actions}.

%% A failure doesn't say which job it belongs to, so it is taken for that of the oldest job.
tag_of(_, {ok, {Tag, _}}, _) -> Tag;
tag_of(Job, {exit, _}, #state{log = Log}) -> sim_model:first_job(Job, Log).

finish(Name, Entry, Tag, #state{pending = Pending} = Before) ->
    case maps:get(Tag, Pending) of
        {reply, From} ->
            {noreply, State, []} = act(Name, Entry, {0, []}, Before),
            {noreply, State, [{reply, From, State#state.log}]};
        Then ->
            result(act(Name, Entry, Then, Before))
    end.

act(Name, Entry, {Raises, Deeds}, Before) ->
    ok = raise(Raises, Entry),
    Entries = [{has_job, j1} || quorate_server:job_info(j1) =/= undefined] ++ [Entry],
    {Actions, State} = lists:mapfoldl(fun(Deed, S) -> deed(Deed, Name, S) end,
                                      lists:foldl(fun log/2, Before, Entries), Deeds),
    case lists:last([none | Deeds]) of
        delete ->
            Archive = {send, server(sim_archive), {archive, Name, State#state.log},
                       #{max_attempts => 1000}},
            {delete, State#state.log, lists:append(Actions) ++ [Archive]};
        stop -> {stop, State, lists:append(Actions)};
        _ -> {noreply, State, lists:append(Actions)}
    end.

raise(0, _) ->
    ok;
raise(always, _) ->
    error(planned);
raise({for, Ms}, {ended, _, Tag, _}) ->
    _ = sim_ledger:count({raises, Tag}) =:= 1 andalso sim_ledger:put({fixed, Tag}, clock() + Ms),
    case clock() < sim_ledger:get({fixed, Tag}) of true -> error(planned); false -> ok end;
raise(Times, Entry) ->
    Callback = case Entry of {_, _, Tag, _} -> Tag; _ -> Entry end,
    case sim_ledger:count({raises, Callback}) =< Times of true -> error(planned); false -> ok end.

log(Entry, #state{log = Log} = State) -> State#state{log = Log ++ [Entry]}.

pend(Tag, Then, #state{pending = Pending} = State) -> State#state{pending = Pending#{Tag => Then}}.

deed({timer, Tag, Timer, Time, Then}, _, State) ->
    {[{timer, Timer, Time, {Tag, Time, Then}}],
     pend(Tag, Then, log({timer, Timer, Tag, Time, clock()}, State))};
deed({job, Tag, Job, {Work, Options}, Then}, _, State) ->
    {[{job, Job, {?MODULE, run, [Tag, Work]}, Options}],
     pend(Tag, Then, log({job, Job, Tag, Options}, State))};
deed({send, Tag, To, Max, Then}, Name, State) ->
    {[{send, server(To), {message, Name, Tag, Then}, #{max_attempts => Max}}],
     log({sent, To, Tag}, State)};
deed({async, Tag, Then}, _, State) ->
    Task = fun() -> ok = sim_ledger:note({effect, {task, Tag}}), quorate_server:publish(Tag) end,
    {[{async, {task, Tag}, Task}], pend(Tag, Then, log({task, Tag}, State))};
deed({call, Tag, To}, _, State) ->
    _ = call_once(Tag, To),
    {[], State};
deed({signal, Tag, Job}, _, State) ->
    {[{signal, Job, go, Tag}], log({signal, Job, Tag, clock()}, State)};
deed({publish, Tag}, _, State) ->
    {[{publish, Tag}], log({published, Tag}, State)};
deed({cancel_task, Job} = Action, _, State) ->
    _ = [sim_ledger:note({read_kept, Events})
         || {ok, [_ | _] = Events} <- [quorate_server:kept_events(Job)]],
    {[Action], log(Action, State)};
deed({cancel, _} = Action, _, State) ->
    {[Action], log(Action, State)};
deed(after_save, Name, #state{log = Log} = State) ->
    {[{after_save, fun() -> sim_ledger:note({saw, after_save, Name, Log}) end}], State};
%% A large state is written as patches, and so is its view sent.
deed(grow, _, State) ->
    {[], log({grown, [binary:copy(<<Number:32>>, 250) || Number <- lists:seq(1, 20)]}, State)};
deed(delete, _, State) ->
    {[], log({deleted}, State)};
deed(stop, _, State) ->
    {[], State}.

%% Its id makes the call take effect once, however often its callback or job runs.
call_once(Tag, To) -> call(To, {Tag, id, {0, []}}, #{request_id => Tag}).

work({step, Step}, Tag, Run) ->
    saved(Tag, Step, quorate_server:step(Step, fun(Key) -> execute(Tag, Step, Key, Run) end));
work({failing_step, Step}, Tag, Run) ->
    Fail = fun(Key) -> error({planned, execute(Tag, Step, Key, Run)}) end,
    try quorate_server:step(Step, Fail, #{save_error => true})
    catch error:{planned, Value} -> saved(Tag, Step, Value)
    end;
work({raising_step, Step}, Tag, 1) ->
    quorate_server:step(Step, fun() -> work({fail, 1}, Tag, 1) end);
work({raising_step, Step}, Tag, Run) ->
    work({step, Step}, Tag, Run);
work({sleep, Step}, Tag, _) ->
    ok = sim_ledger:note({sleeps, Tag, Step, clock() + 2000}),
    ok = quorate_server:sleep(Step, 2000),
    sim_ledger:note({waited, Tag, Step, timeout, clock()});
work({await, Step, Ms}, Tag, _) ->
    ok = sim_ledger:note({awaits, Tag, Step, clock() + Ms}),
    Result = quorate_server:await(Step, #{signal => go, timeout => Ms}),
    sim_ledger:note({waited, Tag, Step, Result, clock()});
work({publish, Event}, Tag, Run) ->
    ok = sim_ledger:note({keeps, {Tag, Run, Event}}),
    ok = quorate_server:publish({Tag, Run, Event}, #{keep => true});
work({call, Step, To}, _, _) ->
    call_once(Step, To);
work({fail, Runs}, Tag, Run) when Run =< Runs ->
    ok = sim_ledger:note({failed, Tag}),
    error(planned);
work(snooze, _, 1) ->
    quorate_server:snooze(500);
work(_, _, _) ->
    ok.

execute(Tag, Step, Key, Run) ->
    Key = quorate_server:idempotency_key(map_get(id, quorate_server:job()), Step),
    ok = sim_ledger:note({executed, Tag, Step, Run}),
    Run.

saved(Tag, Step, Value) -> sim_ledger:note({stepped, Tag, Step, Value}).
