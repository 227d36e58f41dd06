%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The jobs of a server: functions that are saved in its outbox, and attempted until a result
%% is saved. A part of the server's process.
%%
%% Each attempt runs as a task. It is counted in a write before it starts, so that an attempt that
%% crashes the node counts too; a job with a limit gets its permit before that
%% (quorate_server_permits). quorate_server_results gives the result to `handle_async/3'.
%%
%% In a job's item, `at' is the time of the next attempt, `running' once an attempt is counted, or
%% `queued' while it waits for a permit. `number' tells it from an earlier job with the same name.
%% `runs' counts all starts, and is absent for the first. `result' is set after a success or the
%% last attempt. change/2 alters the outbox in the batch; note/2 only in memory, until the next
%% write, which save_now/1 asks for.
-module(quorate_server_jobs).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([add/3, cancel/2, count_attempt/2, start/3, done/3, time_out/2, review/1, stop/1]).
-export([exists/2, must_wait/2, current/0, snooze/1]).

-import(quorate_server_outbox, [find/2, change/2, note/2, save_now/1]).

-type job() :: {quorate_outbox:key(), quorate_outbox:serial()}.

-define(SNOOZE, '$quorate_snooze').
-define(PAUSE_MAX_MS, 3600000).
-define(RESULT_MAX, (16 * 1024 * 1024)).
%% With this many bytes of results in the outbox, no job starts, and only small results are added.
-define(RESULTS_MAX, (16 * 1024 * 1024)).
-define(SMALL_RESULT, 1024).
-define(FULL_PAUSE_MS, 5000).

%% @doc Carries out the action `job'. Without a limit, the same write counts the first attempt.
-spec add({job, term(), Call :: binary(), quorate_server_job_options:fields()},
          quorate_server_callback:context(), #server{}) -> #server{}.
add({job, Name, Call, Fields}, Meta, Before) ->
    Key = key(Name),
    Now = quorate_server_table:now(),
    Job = case Fields of
              #{limit := _} ->
                  Fields#{at => queued, queued_at => Now, attempts => 0, runs => 0, call => Call};
              #{} -> Fields#{at => running, attempts => 1, call => Call}
          end,
    Server = change(fun(Earlier) ->
        {Next, Outbox} = quorate_outbox:number(Earlier),
        quorate_outbox:put(Key, quorate_outbox:item(Now, with_number(Next, Job)), Outbox)
    end, quorate_server_batch:effect({cancel_task, Name}, Meta, Before)),
    #{number := Number} = find(Key, Server),
    case Fields of
        %% A server without a saved state never sleeps, but should while its job is queued.
        #{limit := _} -> quorate_server_batch:keep_state(Server);
        #{} -> quorate_server_batch:effect({job, {Key, Number}}, Meta, Server)
    end.

%% @doc Removes the job with this name. The caller ends its task.
-spec cancel(Name :: term(), #server{}) -> #server{}.
cancel(Name, Server) ->
    case exists(Name, Server) of
        true -> change(fun(Outbox) -> quorate_outbox:remove(key(Name), Outbox) end, Server);
        false -> Server
    end.

-spec exists(Name :: term(), #server{}) -> boolean().
exists(Name, Server) -> has_job(Name, quorate_server_outbox:get(Server)).

%% @doc Has a further attempt start after the next write, unless its result would not fit.
-spec count_attempt({quorate_outbox:key(), quorate_outbox:item()}, #server{}) -> #server{}.
count_attempt({Key, Job}, #server{attempts = #attempts{result_bytes = Bytes}} = Server)
  when Bytes >= ?RESULTS_MAX ->
    Pause = quorate_outbox:shortened(?FULL_PAUSE_MS),
    put_job(Key, quorate_outbox:postpone(quorate_server_table:now(), Pause, Job), Server);
count_attempt({Key, #{number := Number, attempts := Attempts} = Job}, Server) ->
    Counted = Job#{at := running, attempts := Attempts + 1, runs => runs(Job) + 1},
    put_job(Key, maps:remove(queued_at, Counted),
            quorate_server_batch:effect({job, {Key, Number}}, #{}, Server)).

%% @doc Returns whether jobs are due or queued, and may not begin because the server is to stop.
-spec must_wait(Due :: [{quorate_outbox:key(), quorate_outbox:item()}], #server{}) -> boolean().
must_wait(Due, #server{id = Id} = Server) ->
    Jobs = [Job || {_, #{call := _} = Job} <- Due, not is_map_key(result, Job)],
    (Jobs =/= [] orelse quorate_outbox:queued(quorate_server_outbox:get(Server)) =/= [])
        andalso quorate_server_worker:is_stopping(Id).

%% @doc Starts the attempt that was counted, unless the same batch has ended the job. A server that
%% is to stop leaves the job to its next owner.
-spec start(job(), quorate_server_callback:context(), #server{}) -> #server{}.
start({Key, Number} = Job, Meta, #server{id = Id} = Server) ->
    case find(Key, Server) of
        #{number := Number} = Item ->
            case quorate_server_worker:may_begin_job(Id) of
                true -> run(Job, Item, Meta, Server);
                false -> save_now(uncount(Job, #{runs => runs(Item) - 1},
                                          quorate_server_tasks:publish(Server)))
            end;
        _ ->
            Server
    end.

%% @doc Notes the end of an attempt.
-spec done(job(), {ok | exit, term()}, #server{}) -> #server{}.
done({Key, Number}, Result, Server) ->
    case find(Key, Server) of
        #{number := Number} = Job ->
            ended(Result, quorate_server_table:now(), {Key, Job},
                  quorate_server_permits:release(Key, Server));
        _ ->
            Server
    end.

%% @doc Kills an attempt whose time is over, unless it has ended.
-spec time_out(Task :: pid(), #server{}) -> #server{}.
time_out(Task, #server{id = Id, tasks = Tasks} = Server) ->
    case Tasks of
        #{Task := #task{name = Name, meta = #{job := Job} = Meta}} ->
            {Attempt, Max} = quorate_server_callback:attempt(Meta),
            Cancelled = quorate_server_tasks:cancel(Name, Server),
            receive
                {quorate_server_callback, Task, Result} -> done(Job, Result, Cancelled)
            after 0 ->
                logger:error("quorate: the job ~0tP of server ~ts has exceeded its timeout, and "
                             "is killed (attempt ~b of ~b); ~ts",
                             [Name, 20, quorate_log:text(Id), Attempt, Max,
                              quorate_server_callback:next(Attempt, Max)]),
                done(Job, {exit, timeout}, Cancelled)
            end;
        #{} ->
            Server
    end.

%% @doc Moves results from memory into the outbox, as far as they fit by now (see store/3). Fails
%% the attempts that were counted and have neither a task nor such a result, as after a crash.
-spec review(#server{}) -> #server{}.
review(Before) ->
    Items = quorate_outbox:items(quorate_server_outbox:get(Before)),
    Server = store_results(lists:sum([byte_size(Bytes) || {_, #{result := Bytes}} <- Items]),
                           Before),
    case [{Key, Number} || {Key, #{at := running, number := Number}} <- Items] of
        [] ->
            Server;
        Counted ->
            lists:foldl(fun(Job, S) -> done(Job, {exit, interrupted}, S) end, Server,
                        Counted -- [Job || {_, _, Job} <- tasks(Server)] ++ unstored(Before))
    end.

%% @doc Ends the attempts at a graceful stop. Those without a stored result don't count.
-spec stop(#server{}) -> #server{}.
stop(Before) ->
    {Unfinished, Server} = lists:foldl(fun stop/2, {[], Before}, tasks(Before)),
    Cut = Unfinished ++ unstored(Server),
    ok = log_cut(Cut, Server),
    lists:foldl(fun(Job, S) -> uncount(Job, #{is_cut => true}, S) end, Server, Cut).

%% @doc See {@link quorate_server:job/0}.
-spec current() -> quorate_server:job() | undefined.
current() -> quorate_server_in_job:job().

%% @doc See {@link quorate_server:snooze/1}.
-spec snooze(non_neg_integer()) -> no_return().
snooze(Ms) when is_integer(Ms), Ms >= 0, Ms < 1 bsl 32 ->
    case quorate_server_in_job:is_own() of
        false -> error(not_in_job);
        true -> throw({?SNOOZE, Ms})
    end;
snooze(Ms) ->
    error({badarg, {snooze, Ms}}).

%% Internals

key(Name) -> {job, quorate_untrusted:key(Name)}.

runs(Job) -> maps:get(runs, Job, 1).

has_job(_, none) -> false;
has_job(Name, Outbox) -> quorate_outbox:find(key(Name), Outbox) =/= none.

put_job(Key, Job, Server) -> note(fun(Outbox) -> quorate_outbox:put(Key, Job, Outbox) end, Server).

%% The epochs of local mode begin at 0 in each data directory, so there a number may repeat.
%% The `salt' then keeps the job's id unique.
with_number(Number, Job) ->
    case quorate_node_table:members() of
        [local] -> Job#{number => Number, salt => <<(os:system_time()):64>>};
        _ -> Job#{number => Number}
    end.

tasks(#server{tasks = Tasks}) ->
    [{Pid, Name, Job} || {Pid, #task{name = Name, meta = #{job := Job}}} <- maps:to_list(Tasks)].

with_limit(#{limit := {Name, Tenant}}, Metadata) -> Metadata#{limit => Name, tenant => Tenant};
with_limit(#{}, Metadata) -> Metadata.

run({{job, Name}, _} = Job, #{call := Call, attempts := Attempt, max := Max} = Item, Meta,
    #server{id = Id, arguments = #{key := Key}} = Server) ->
    About = #{id => quorate_outbox:job_id(Id, Item), attempt => Attempt},
    Function = quorate_server_loader:update_call(quorate_etf:decode(Call), Server),
    Given = quorate_etf:decode(Name),
    Owner = {Id, self()},
    Options = maps:with([timeout, limit], Item),
    Own = About#{run => runs(Item), key => Key},
    Apply = fun() -> attempt(Function, Own, Options, Owner) end,
    Metadata = with_limit(Options, About#{name => Given}),
    Run = fun() -> quorate_server_telemetry:task(job, Metadata, Apply) end,
    Context = quorate_server_callback:with_attempt(Attempt, Max, Meta#{job => Job}),
    quorate_server_tasks:start(Given, Run, Context, count_cut(Job, Item, Server)).

%% The node that cuts a job usually exits before its metrics are read, so the next run counts it.
count_cut({Key, _}, #{is_cut := true} = Item, #server{id = Id} = Server) ->
    ok = quorate_server_worker:count_cut(Id),
    put_job(Key, maps:remove(is_cut, Item), Server);
count_cut(_, _, Server) ->
    Server.

%% Internals: in the task

attempt({Module, Function, Args}, About, Options, {Id, Server}) ->
    ok = quorate_server_in_job:enter(About, Id, Server),
    ok = watch(Options, Server),
    try apply(Module, Function, Args)
    catch throw:{?SNOOZE, _} = Snooze -> Snooze
    end.

%% Tells the server when the attempt exceeds its timeout. The timer is a process that ends with the
%% task, so that it leaves the server no message.
watch(#{timeout := Ms}, Server) ->
    Task = self(),
    _ = spawn(fun() ->
                      Monitor = monitor(process, Task),
                      receive {'DOWN', Monitor, process, _, _} -> ok
                      after Ms -> Server ! {?OUTBOX, {timeout, Task}}
                      end
              end),
    ok;
watch(#{}, _) ->
    ok.

%% Internals: the end of an attempt

%% A snooze repeats the attempt without counting it. Its time may come from an external service,
%% such as a Retry-After header, so at most a tenth is taken off at random, not the usual half.
ended({ok, {?SNOOZE, Ms}}, Now, {Key, #{attempts := Attempts} = Job}, Server) ->
    Pause = Ms - Ms div 5 + quorate_outbox:shortened(Ms div 5),
    save_now(put_job(Key, quorate_outbox:postpone(Now, Pause, Job#{attempts := Attempts - 1}),
                     Server));
ended({ok, _} = Result, Now, {Key, Job}, Server) ->
    store(Key, Job#{at := Now, failures := 0, result => encode(Result)}, Server);
ended({exit, Reason} = Result, Now, {Key, #{attempts := Attempts, max := Max} = Job}, Server) ->
    Failed = failed(cause(Reason), Now, Job),
    save_now(case Attempts < Max of
                 true -> put_job(Key, Failed, Server);
                 false -> store(Key, Failed#{at := Now, result => encode(Result)}, Server)
             end).

failed(Reason, Now, Job) ->
    quorate_outbox:postpone(Now, pause(Job),
                            quorate_outbox:failed(Reason, Now, ?PAUSE_MAX_MS, Job)).

%% The default pauses are never shortened, because their sum is the outage that a job outlasts.
pause(#{backoff := {First, Max}, failures := Failures}) ->
    quorate_outbox:pause(Failures, First, Max);
pause(#{failures := Failures}) ->
    quorate_outbox:lengthened(quorate_outbox:whole_pause(Failures, ?PAUSE_MAX_MS)).

cause({Reason, [{_, _, _, _} | _]}) -> Reason;
cause(Reason) -> Reason.

encode(Result) ->
    quorate_untrusted:encode(case erlang:external_size(Result) =< ?RESULT_MAX of
                                 true -> Result;
                                 false -> {exit, {limit, size}}
                             end).

%% The results of jobs that were already running could together exceed the size of a write, which
%% would lose them all. So some stay in memory, and their jobs stay saved as running.
%% Those are the field `unstored'; `result_bytes' counts the results in the outbox.
store(Key, #{result := Result} = Job, #server{attempts = Attempts} = Server) ->
    #attempts{result_bytes = Bytes, unstored = Unstored} = Attempts,
    case Bytes < ?RESULTS_MAX orelse byte_size(Result) =< ?SMALL_RESULT of
        true ->
            Counted = Attempts#attempts{result_bytes = Bytes + byte_size(Result)},
            put_job(Key, maps:remove(steps, Job), Server#server{attempts = Counted});
        false ->
            Server#server{attempts = Attempts#attempts{unstored = Unstored#{Key => Job}}}
    end.

store_results(Bytes, #server{attempts = #attempts{unstored = Unstored} = Attempts} = Server)
  when map_size(Unstored) =:= 0 ->
    Server#server{attempts = Attempts#attempts{result_bytes = Bytes}};
store_results(Bytes, #server{attempts = #attempts{unstored = Unstored} = Attempts} = Server) ->
    maps:fold(fun(Key, #{number := Number} = Job, S) ->
                      case find(Key, S) of
                          #{number := Number} -> store(Key, Job, S);
                          _ -> S
                      end
              end,
              Server#server{attempts = Attempts#attempts{result_bytes = Bytes, unstored = #{}}},
              Unstored).

unstored(#server{attempts = #attempts{unstored = Unstored}}) ->
    [{Key, Number} || {Key, #{number := Number}} <- maps:to_list(Unstored)].

stop({Pid, Name, Job}, {Cut, Before}) ->
    Server = quorate_server_tasks:cancel(Name, Before),
    receive
        {quorate_server_callback, Pid, Result} -> {Cut, done(Job, Result, Server)}
    after 0 ->
        {[Job | Cut], Server}
    end.

log_cut(Jobs, #server{id = Id}) ->
    _ = Jobs =:= [] orelse quorate_server_tasks:has_test_ended() orelse
        logger:warning("quorate: server ~ts stops, and has cut short the jobs ~0tP, which begin "
                       "again unless it is deleted; keep their progress with steps, or raise "
                       "stop_timeout",
                       [quorate_log:text(Id),
                        [quorate_etf:decode(Name) || {{job, Name}, _} <- Jobs], 30]),
    ok.

%% Makes a job due, as if its present attempt had not begun.
uncount({Key, Number}, Fields, Server) ->
    case find(Key, Server) of
        #{number := Number, attempts := Attempts} = Item ->
            Due = Item#{at := quorate_server_table:now(), attempts := Attempts - 1},
            put_job(Key, maps:merge(Due, Fields), Server);
        _ ->
            Server
    end.
