%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The jobs of a server: functions that are saved in its outbox, and attempted until a result
%% is saved. A part of the server's process. It decides which move of quorate_server_job_states
%% follows each event, and starts the runs.
%%
%% Each attempt runs as a task. It is counted in a write before it starts, so that an attempt that
%% crashes the node counts too; a job with a limit gets its permit before that
%% (quorate_server_permits). quorate_server_results gives the result to `handle_async/3'.
-module(quorate_server_jobs).

-include("../quorate_server_process.hrl").
-include("quorate_server_run.hrl").

-export([add/3, keep_existing/1, cancel/2, count_attempt/2, start/3, done/3]).
-export([time_out/2, time_out_due/1]).
-export([interrupt/2, review/2, stop/1, exists/2, must_wait/2, is_working/1, report_hung/1]).

-export_type([job/0]).

-import(quorate_server_outbox, [find/2, find_job/2, change/2, note_item/3, save_now/1]).

-type job() :: {quorate_outbox:key(), quorate_outbox:serial()}.

-define(RESULT_MAX, (16 * 1024 * 1024)).
%% With this many bytes of results in the outbox, no job starts, and only small results are added.
-define(RESULTS_MAX, (16 * 1024 * 1024)).
-define(SMALL_RESULT, 1024).
-define(FULL_PAUSE_MS, 5000).
-define(HUNG_MS, 3600000).
%% A step alone doesn't make the scheduler look at the outbox, so a hung job is polled.
-define(HUNG_LOOK_MS, 5000).

%% @doc Carries out the action `job'.
-spec add({job, term(), Call :: binary(), quorate_server_job_options:fields()},
          quorate_server_callback:context(), #server{}) -> #server{}.
add({job, Name, Call, Given}, Meta, Server) ->
    Fields = maps:remove(if_exists, Given),
    case {exists(Name, Server), maps:get(if_exists, Given, wait)} of
        {true, wait} ->
            add_behind(Name, Call, Fields, Meta, Server);
        {true, IfExists} when IfExists =/= replace ->
            ok = quorate_server_failures:log_refused(IfExists, Name, find(key(Name), Server),
                                                     Server#server.id),
            drop(Name, Meta, Server);
        _ ->
            add_first(Name, Call, Fields, Meta, Server)
    end.

%% A call never gets here, since quorate_server_outbox:admit/4 has refused it.
add_behind(Name, Call, Given, Meta, Server) ->
    {job, Encoded} = key(Name),
    Origin = case Meta of
                 #{timer := Timer, is_periodic := true} -> {timer, Timer};
                 #{} -> none
             end,
    Now = quorate_server_table:now(),
    Job = quorate_server_job_states:new_unstarted(
            case Meta of #{holds_work := true} -> held; #{} -> Now end, Now, Call,
            quorate_server_failures:with_default(Given, Server)),
    Add = fun(Earlier) ->
        {Number, Outbox} = quorate_outbox:number(Earlier),
        quorate_server_namesakes:add({Encoded, Origin}, with_number(Number, Job), Now, Outbox)
    end,
    case quorate_server_namesakes:has_firing(Encoded, Origin, quorate_server_outbox:get(Server)) of
        true -> drop(Name, Meta, Server);
        false -> quorate_server_batch:keep_state(change(Add, Server))
    end.

drop(Name, Meta, Server) ->
    ok = tell_story(dropped, Name, Server),
    count_dropped(Name, Meta, Server).

%% Replaces all jobs of that name.
add_first(Name, Call, Given, Meta, #server{id = Id} = Before) ->
    Key = key(Name),
    Replaced = namesakes(Name, Before),
    ok = quorate_server_failures:log_dropped(Replaced, "a new job has the same name", Id),
    ok = tell_story(replaced, Name, Before),
    lists:foreach(fun({_, Item}) -> count_lost(Item, Before) end, Replaced),
    Fields = quorate_server_failures:with_default(Given, Before),
    Job = new(Call, count_replaced(Name, Meta, Fields, Before), Meta),
    Noted = quorate_server_doubt:note_canceled(Name, Before),
    Server = change(fun(Earlier) ->
        {Next, Outbox} = quorate_outbox:number(Earlier),
        Item = quorate_server_job_states:replacing(quorate_outbox:find(Key, Outbox), Job),
        quorate_outbox:put(Key, with_number(Next, Item), remove(Replaced, Outbox))
    end, quorate_server_batch:effect({cancel_task, Name}, Meta, Noted)),
    #{number := Number} = find(Key, Server),
    Start = {job, {Key, Number}},
    %% A server without a saved state never sleeps, but should with a queued or failed job. Its
    %% timeline would also be removed with it.
    case quorate_server_job_states:state(Job) of
        queued -> quorate_server_batch:keep_state(Server);
        held -> quorate_server_batch:keep_state(Server);
        running when map_get(on_failure, Fields) =:= keep;
                     is_map_key(timeline, Server#server.options) ->
            quorate_server_batch:effect(Start, Meta, quorate_server_batch:keep_state(Server));
        running -> quorate_server_batch:effect(Start, Meta, Server)
    end.

%% @doc For the result of resume/2, which runs at each load and so returns its jobs again.
-spec keep_existing(quorate_server_callback:result()) -> quorate_server_callback:result().
keep_existing({Reply, Next, Actions}) ->
    Keep = fun({job, Name, Call, Fields}) ->
                   {job, Name, Call, maps:merge(#{if_exists => keep}, Fields)};
              (Action) ->
                   Action
           end,
    {Reply, Next, lists:map(Keep, Actions)}.

%% @doc Removes the jobs with this name. The caller ends their task.
-spec cancel(Name :: term(), #server{}) -> #server{}.
cancel(Name, #server{id = Id} = Server) ->
    case namesakes(Name, Server) of
        [] ->
            Server;
        Jobs ->
            ok = quorate_server_failures:log_dropped(Jobs, "a callback has cancelled them", Id),
            ok = tell_story(canceled, Name, Server),
            change(fun(Outbox) -> remove(Jobs, Outbox) end,
                   quorate_server_doubt:note_canceled(Name, Server))
    end.

-spec exists(Name :: term(), #server{}) -> boolean().
exists(Name, Server) -> has_job(Name, quorate_server_outbox:get(Server)).

%% @doc Returns whether a job is running, a task is unfinished, or a result is only in memory.
-spec is_working(#server{}) -> boolean().
is_working(#server{unstored = Unstored}) when map_size(Unstored) > 0 -> true;
is_working(Server) -> not quorate_server_tasks:is_empty(Server).

%% @doc Reports the attempts that have run for an hour without a step. Returns the monotonic time
%% at which to call it again.
-spec report_hung(#server{}) -> {integer() | none, #server{}}.
report_hung(#server{calm_until = Until} = Server) ->
    Now = quorate_server_run:clock(),
    case is_integer(Until) andalso Now < Until andalso quorate_server_tasks:job_count(Server) > 0 of
        true -> {look_at(Until, Now), Server};
        false -> find_hung(Now, Server)
    end.

find_hung(Now, #server{id = Id} = Server) ->
    Runs = quorate_server_tasks:jobs(Server),
    Times = [{At + ?HUNG_MS, Name} || #run{progress_at = At, name = Name} <- Runs],
    ok = quorate_server_health:jobs_hung([Name || {At, Name} <- Times, At =< Now], Id),
    ok = report_dropped(Server),
    case Times of
        [] ->
            {none, Server#server{calm_until = none}};
        _ ->
            {First, _} = lists:min(Times),
            HasDropped = lists:any(fun(#run{dropped = Count}) -> Count > 0 end, Runs),
            {look_at(First, Now),
             Server#server{calm_until = case HasDropped of true -> none; false -> First end}}
    end.

look_at(At, Now) -> quorate_deadline:in(max(?HUNG_LOOK_MS, At - Now)).

%% @doc Has a further attempt start after the next write, unless its result would not fit.
-spec count_attempt({quorate_outbox:key(), quorate_outbox:item()}, #server{}) -> #server{}.
count_attempt({Key, Item}, #server{result_bytes = Bytes} = Server) when Bytes >= ?RESULTS_MAX ->
    note_item(Key, move({postpone, ?FULL_PAUSE_MS}, Item), Server);
count_attempt({Key, #{number := Number} = Item}, Server) ->
    note_item(Key, move(count, Item),
              quorate_server_batch:effect({job, {Key, Number}}, #{}, Server)).

%% @doc Returns whether jobs are due or queued, and may not begin because the server is to stop.
-spec must_wait(Due :: [{quorate_outbox:key(), quorate_outbox:item()}], #server{}) -> boolean().
must_wait(Due, #server{id = Id} = Server) ->
    (in_state(scheduled, Due) =/= []
     orelse quorate_outbox:count_in(queued, quorate_server_outbox:get(Server)) > 0)
        andalso (quorate_host:stops()):is_stopping(Id).

%% @doc Starts the attempt that was counted, unless the same batch has ended the job. A server that
%% is to stop leaves the job to its next owner.
-spec start(job(), quorate_server_callback:context(), #server{}) -> #server{}.
start({Key, _} = Job, Meta, #server{id = Id} = Server) ->
    case find_job(Job, Server) of
        none ->
            Server;
        Item ->
            case (quorate_host:stops()):may_begin_job(Id) of
                true -> run(Job, Item, Meta, quorate_server_permits:use(Key, Item, Server));
                false -> save_now(note_item(Key, move(withdraw, Item),
                                            quorate_server_tasks:publish(Server)))
            end
    end.

%% @doc Notes the end of an attempt.
-spec done(job(), {ok | exit, term()}, #server{}) -> #server{}.
done({Key, _} = Job, Result, Server) ->
    case find_job(Job, Server) of
        none -> Server;
        Item -> ended(Result, Key, Item, quorate_server_permits:release(Key, Server))
    end.

%% @doc Kills an attempt whose time is over, unless it has ended.
-spec time_out(Task :: pid(), #server{}) -> #server{}.
time_out(Task, #server{id = Id} = Before) ->
    case quorate_server_tasks:find(Task, Before) of
        #run{name = Name, job = Job} = Run ->
            case kill(Run, Before) of
                {ended, Server} ->
                    Server;
                {killed, Server} ->
                    {Attempt, Next} = quorate_server_run:describe_attempt(Run),
                    logger:error("quorate: the job ~0tP of server ~ts has exceeded its timeout, "
                                 "and is killed (~ts); ~ts",
                                 [quorate_redact:term(Name), 20, quorate_log:text(Id), Attempt,
                                  Next]),
                    ok = count_exit(timeout),
                    done(Job, {exit, timeout}, Server)
            end;
        none ->
            Before
    end.

%% @doc For an explored test: ends an attempt as a crash would.
-spec interrupt(Task :: pid(), #server{}) -> #server{}.
interrupt(Task, Before) ->
    case quorate_server_tasks:find(Task, Before) of
        #run{name = Name, job = Job} ->
            Server = quorate_server_tasks:cancel(Name, Before),
            interrupted(Job, quorate_server_doubt:note_lost(Job, Server));
        none ->
            Before
    end.

%% @doc Kills the attempts whose time is over by the clock of a test.
-spec time_out_due(#server{}) -> #server{}.
time_out_due(Server) ->
    Now = quorate_server_table:now(),
    lists:foldl(fun time_out/2, Server,
                [Task || #run{task = Task, deadline = At} <- quorate_server_tasks:jobs(Server),
                         At =< Now]).

%% @doc Moves results from memory into the outbox, as far as they fit by now (see store/3). Fails
%% the attempts that were counted and have neither a run nor such a result, as after a crash. Ends
%% the waits whose time is over, and lets jobs follow their namesakes.
-spec review(Now :: integer(), #server{}) -> #server{}.
review(Now, Before) ->
    Server = review_runs(Now, Before),
    Outbox = quorate_server_outbox:get(Server),
    case quorate_server_namesakes:advance(Now, Outbox) of
        Outbox -> Server;
        Advanced -> quorate_server_outbox:note(fun(_) -> Advanced end, Server)
    end.

%% Each run has its item, so none is lost if there are as many of both.
review_runs(Now, Before) ->
    Outbox = quorate_server_outbox:get(Before),
    Server = store_results(quorate_outbox:sum(results, Outbox),
                           quorate_server_waits:expire(Now, Before)),
    case quorate_outbox:count_in(running, Outbox) =:= quorate_server_tasks:job_count(Server) of
        true ->
            Server;
        false ->
            Counted = in_state(running, quorate_outbox:items(Outbox)),
            Alive = [Job || #run{job = Job} <- quorate_server_tasks:jobs(Server)],
            Lost = Counted -- (Alive ++ unstored(Before)),
            end_lost(Lost, lists:foldl(fun quorate_server_doubt:note_lost/2, Server, Lost))
    end.

%% @doc Ends the attempts at a graceful stop. Those without a stored result don't count.
-spec stop(#server{}) -> #server{}.
stop(Before) ->
    Runs = quorate_server_tasks:jobs(Before),
    {Outcomes, Server} = lists:mapfoldl(fun kill/2, Before, Runs),
    Cut = [Job || {killed, #run{job = Job}} <- lists:zip(Outcomes, Runs)] ++ unstored(Server),
    ok = log_cut(Cut, Server),
    lists:foldl(fun cut/2, Server, Cut).

%% Internals

key(Name) -> {job, quorate_untrusted:key(Name)}.

namesakes(Name, Server) ->
    quorate_server_namesakes:all(quorate_untrusted:key(Name), quorate_server_outbox:get(Server)).

remove(Jobs, Outbox) -> lists:foldl(fun quorate_outbox:remove/2, Outbox, [Key || {Key, _} <- Jobs]).

new(Call, Fields, #{holds_work := true}) ->
    quorate_server_job_states:new_unstarted(held, quorate_server_table:now(), Call, Fields);
new(Call, Fields, _) ->
    quorate_server_job_states:new(quorate_server_table:now(), Call, Fields).

tell_story(Fate, Name, Server) ->
    case quorate_explore_hooks:is_explored() andalso exists(Name, Server) of
        true -> quorate_explore_hooks:note({job, quorate_untrusted:key(Name), Fate});
        false -> ok
    end.

has_job(_, none) -> false;
has_job(Name, Outbox) -> quorate_outbox:find(key(Name), Outbox) =/= none.

%% Counts how often in a row a timer has replaced this job before it could finish, for a health
%% finding. The count is saved, since the server may sleep or move between two firings.
count_replaced(Name, #{timer := Timer}, Fields, #server{id = Id} = Server) ->
    case find(key(Name), Server) of
        none ->
            Fields;
        #{at := failed} ->
            Fields; % it has had its time
        Earlier ->
            Count = maps:get(replaced, Earlier, 0) + 1,
            ok = quorate_server_health:timer_replaced(Timer, {job, Name}, Count, Id),
            Fields#{replaced => Count}
    end;
count_replaced(_, _, Fields, _) ->
    Fields.

%% Health shows a failed job for as long as it is kept. It ends only when a new job replaces it.
count_lost(#{at := failed} = Job, Server) -> quorate_server_outcomes:job(Job, failed, Server);
count_lost(_, _) -> ok.

%% It is normal that a firing is dropped. But an attempt without a timeout that makes no progress
%% may never end, and neither would the drops.
count_dropped(Name, #{timer := _}, Before) ->
    case {quorate_server_tasks:find_named(Name, Before), find(key(Name), Before)} of
        {#run{progress_at = At, dropped = Earlier} = Run, #{} = Item}
          when not is_map_key(timeout, Item) ->
            Count = case quorate_server_run:clock() - At >= quorate_health_config:late_ms() of
                        true -> Earlier + 1;
                        false -> 0
                    end,
            Server = quorate_server_tasks:update(Run#run{dropped = Count}, Before),
            ok = report_dropped(Server),
            Server#server{calm_until = none};
        _ ->
            Before
    end;
count_dropped(_, _, Server) ->
    Server.

report_dropped(Server) ->
    quorate_server_health:firings_dropped(
      [{Name, Count} || #run{name = Name, dropped = Count} <- quorate_server_tasks:jobs(Server),
                        Count > 0], Server).

move(Move, Item) -> quorate_server_job_states:move(Move, quorate_server_table:now(), Item).

in_state(State, Items) ->
    [{Key, Number} || {{job, _} = Key, #{number := Number} = Item} <- Items,
                      quorate_server_job_states:state(Item) =:= State].

%% The epochs of local mode begin at 0 in each data directory, so there a number may repeat.
%% The `salt' then keeps the job's id unique.
with_number(Number, Job) ->
    case quorate_node_table:members() of
        [local] -> Job#{number => Number, salt => <<(os:system_time()):64>>};
        _ -> Job#{number => Number}
    end.

run({{job, Encoded}, _} = Job, #{call := Call, attempts := Attempt} = Item, Meta,
    #server{id = Id, epoch = Epoch, arguments = #{key := Key}} = Server) ->
    Name = quorate_etf:decode(Encoded),
    About = #{id => quorate_outbox:job_id(Id, Item), attempt => Attempt},
    Timeout = maps:get(timeout, Item, infinity),
    Run = (quorate_server_run:new(Id, Epoch, Name))#run{
            job = Job, module = Server#server.module, max_attempts = max_attempts(Item, Server),
            is_kept = is_map_key(on_failure, Item), deadline = test_deadline(Timeout),
            about = About#{run => quorate_server_job_states:runs(Item), key => Key}},
    Function = quorate_server_loader:update_call(quorate_etf:decode(Call), Server),
    Metadata = with_limit(Item, About#{name => Name}),
    Apply = fun() -> quorate_server_in_job:attempt(Function, Timeout) end,
    Fun = fun() -> quorate_server_telemetry:task(job, Metadata, Apply) end,
    quorate_server_tasks:start(Run, Fun, Meta, count_cut(Job, Item, Server)).

test_deadline(Timeout) ->
    case is_integer(Timeout) andalso quorate_server_table:has_flag(await_jobs) of
        true -> quorate_server_table:now() + Timeout;
        false -> infinity
    end.

with_limit(#{limit := {Name, Tenant}}, Metadata) -> Metadata#{limit => Name, tenant => Tenant};
with_limit(#{}, Metadata) -> Metadata.

%% The node that cuts a job usually exits before its metrics are read, so the next run counts it.
count_cut({Key, _}, #{is_cut := true} = Item, #server{id = Id} = Server) ->
    ok = (quorate_host:stops()):count_cut(Id),
    note_item(Key, maps:remove(is_cut, Item), Server);
count_cut(_, _, Server) ->
    Server.

%% Internals: the end of an attempt

ended({ok, {?SNOOZE, Ms}}, Key, Item, Server) ->
    save_now(note_item(Key, move({snooze, Ms}, Item), Server));
ended({ok, {?WAIT, Wait}}, Key, Item, Server) ->
    quorate_server_waits:park(Wait, Key, Item, Server);
ended({ok, _} = Result, Key, Item, #server{id = Id} = Server) ->
    ok = quorate_server_waits:warn_untaken(Key, Item, Server),
    case fits(Result) of
        true ->
            ok = quorate_server_outcomes:job(Item, succeeded, Server),
            store(Key, move({succeed, encode(Result)}, Item), Server);
        false ->
            ok = log_end(Key, "its result is larger than 16 MiB", {limit, size},
                         is_map_key(on_failure, Item), Id),
            save_now(give_up({limit, size}, Key, Item, Server))
    end;
ended({exit, Reason}, Key, Item, Server) ->
    save_now(case is_last_attempt(Item, Server) of
                 true -> give_up(Reason, Key, Item, Server);
                 false -> note_item(Key, move({fail, cause(Reason)}, with_error(Reason, Item)),
                                    Server)
             end).

is_last_attempt(none, _) -> false;
is_last_attempt(#{attempts := Attempts} = Item, Server) ->
    Attempts >= max_attempts(Item, Server).

%% Returns after which attempt a running job gives up. Further attempts don't bring a missing
%% function back, so a kept job then gives up at once.
max_attempts(#{on_failure := keep, call := Call, max := Max}, Server) ->
    {Module, Function, Args} = quorate_server_loader:update_call(quorate_etf:decode(Call), Server),
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, Function, length(Args)) of
        true -> Max;
        false -> 1
    end;
max_attempts(#{max := Max}, _) ->
    Max.

give_up(Reason, Key, #{on_failure := keep} = Item, Server) ->
    Noted = quorate_server_failures:note_saved_errors(Key, Item, Reason, Server),
    Failed = move({keep, cause(Reason)}, with_error(Reason, Noted)),
    ok = quorate_server_failures:gave_up(Key, Failed, Reason, Server),
    note_item(Key, Failed, Server);
give_up(Reason, Key, Item, Server) ->
    Noted = quorate_server_failures:note_saved_errors(Key, Item, Reason, Server),
    Finished = move({give_up, cause(Reason), encode({exit, Reason})}, Noted),
    ok = quorate_server_failures:gave_up(Key, Finished, Reason, Server),
    ok = quorate_server_outcomes:job(Item, failed, Server),
    store(Key, Finished, Server).

with_error(Reason, #{on_failure := keep} = Item) ->
    Item#{error => quorate_server_outbox:encode_reason(Reason)};
with_error(_, Item) ->
    Item.

%% The owner that has written the loaded value has counted these attempts. If an outage of the
%% database has ended it, they are cut short, as by a graceful stop.
end_lost([_ | _] = Jobs, #server{id = Id, epoch = Epoch, written_by = Writer} = Server)
  when Writer < Epoch ->
    case (quorate_host:stops()):had_outage(Id, Writer) of
        true -> lists:foldl(fun cut/2, Server, Jobs);
        false -> lists:foldl(fun crashed/2, Server, Jobs)
    end;
end_lost(Jobs, Server) ->
    lists:foldl(fun interrupted/2, Server, Jobs).

%% For quorate_server_suspects. The crashes of a test don't count, or its jobs would wait for those
%% of other tests.
crashed({Key, _} = Job, #server{arguments = #{scope := <<>>}} = Server) ->
    interrupted(Job, note_item(Key, move(crash, find_job(Job, Server)), Server));
crashed(Job, Server) ->
    interrupted(Job, Server).

interrupted({Key, _} = Job, #server{id = Id} = Server) ->
    Item = find_job(Job, Server),
    case is_last_attempt(Item, Server) of
        true -> log_end(Key, "a crash of the server or its node interrupted its last attempt",
                        interrupted, is_map_key(on_failure, Item), Id);
        false -> ok
    end,
    done(Job, {exit, interrupted}, Server).

%% For the ends that no run has logged.
log_end({job, Name}, Cause, Reason, IsKept, Id) ->
    Next = case IsKept of
               true -> "it is kept with the error ~0tp";
               false -> "handle_async/3 gets the error ~0tp"
           end,
    logger:error("quorate: the job ~0tP of server ~ts gives up, because ~ts; " ++ Next,
                 [quorate_redact:term(quorate_etf:decode(Name)), 20, quorate_log:text(Id), Cause,
                  Reason]),
    count_exit(Reason).

count_exit(Reason) -> (quorate_host:worker()):count_exception(job, {exception, exit, Reason, []}).

fits(Result) -> erlang:external_size(Result) =< ?RESULT_MAX.

cause({Reason, [{_, _, _, _} | _]}) -> Reason;
cause(Reason) -> Reason.

encode(Result) ->
    quorate_untrusted:encode(case fits(Result) of
                                 true -> Result;
                                 false -> {exit, {limit, size}}
                             end).

%% The results of jobs that were already running could together exceed the size of a write, which
%% would lose them all. So some stay in memory, in `unstored', and their jobs stay saved as running.
store(Key, #{result := Result} = Item, #server{result_bytes = Bytes} = Server)
  when Bytes < ?RESULTS_MAX; byte_size(Result) =< ?SMALL_RESULT ->
    note_item(Key, fit_steps(Key, Item, Server),
              Server#server{result_bytes = Bytes + byte_size(Result)});
store(Key, Item, #server{unstored = Unstored} = Server) ->
    Server#server{unstored = Unstored#{Key => Item}}.

%% A finished job keeps its steps for `handle_async/3', but they must not block its result.
fit_steps({job, Name}, #{steps := _, result := Result} = Item, #server{id = Id} = Server) ->
    #server{result_bytes = Others, data = #data{store = Store}} = Server,
    Size = byte_size(Result),
    FitsOutbox = Size =< ?SMALL_RESULT
        orelse Size + quorate_server_outbox:used_bytes(Server) =< quorate_server_outbox:size_max(),
    case FitsOutbox andalso Others + Size + ?SMALL_RESULT =< quorate_server_value:room(Store) of
        true ->
            Item;
        false ->
            logger:notice("quorate: the steps of the job ~0tP of server ~ts don't fit beside its "
                          "result, so ended_steps/0 lacks them; store large values elsewhere",
                          [quorate_redact:term(quorate_etf:decode(Name)), 20,
                           quorate_log:text(Id)]),
            maps:remove(steps, Item#{truncated => true})
    end;
fit_steps(_, Item, _) ->
    Item.

store_results(Bytes, #server{unstored = Unstored} = Server) when map_size(Unstored) =:= 0 ->
    Server#server{result_bytes = Bytes};
store_results(Bytes, #server{unstored = Unstored} = Server) ->
    maps:fold(fun(Key, #{number := Number} = Item, S) ->
                      case find_job({Key, Number}, S) of
                          none -> S;
                          _ -> store(Key, Item, S)
                      end
              end, Server#server{result_bytes = Bytes, unstored = #{}}, Unstored).

unstored(#server{unstored = Unstored}) ->
    [{Key, Number} || {Key, #{number := Number}} <- maps:to_list(Unstored)].

%% `ended': the run had already sent its result, which counts.
kill(#run{task = Task, name = Name, job = Job}, Before) ->
    Server = quorate_server_tasks:cancel(Name, quorate_server_doubt:note_end(Task, Before)),
    receive
        {quorate_server_callback, Task, Result} -> {ended, done(Job, Result, Server)}
    after 0 ->
        {killed, Server}
    end.

cut({Key, _} = Job, Server) ->
    case find_job(Job, Server) of
        none -> Server;
        Item -> note_item(Key, move(cut, Item), Server)
    end.

log_cut(Jobs, #server{id = Id}) ->
    case Jobs =:= [] orelse quorate_server_tasks:has_test_ended() of
        true -> ok;
        false -> logger:warning("quorate: server ~ts stops, and has cut short the jobs ~0tP, which "
                                "begin again unless it is deleted; keep their progress with steps, "
                                "or raise stop_timeout",
                                [quorate_log:text(Id),
                                 quorate_redact:term([quorate_etf:decode(Name)
                                                      || {{job, Name}, _} <- Jobs]),
                                 30])
    end.
