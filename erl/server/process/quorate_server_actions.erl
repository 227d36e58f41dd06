%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a callback of a server, and adds the new state and the actions that it returns to the
%% batch: the changes that the next write saves together. A part of the server's process.
%%
%% Every commit of a batch ends here, also a commit that a callback causes by calling another
%% server. So the alarm for the durable timers is set after each write.
-module(quorate_server_actions).

-include("../quorate_server_process.hrl").

-export([run/4, carry_out/3, commit/1]).

-export_type([run/0]).

%% Loads the state, and runs a callback with these arguments before it. quorate_server_process
%% passes it as a function, so that its parts needn't call back into that module.
-type run() :: fun((atom(), [term()], quorate_server_callback:context(), #server{}) ->
                       {{ok, quorate_server_callback:result()} | {error | retry, term()},
                        #server{}}).

-import(quorate_server_batch,
        [put_state/2, delete/1, effect/3, answer/3, reply/3, revoke_replies/1]).

%% Each write runs these.
-compile({inline, [write/1, committed/1]}).

%% @doc Runs code of the user's. If that calls another server, the open batch is committed first
%% (quorate_server_nested), and the server continues from the result of that commit. The callback
%% also fails if that write is refused, or if its jobs and messages don't fit into the outbox. After
%% a failure, the replies that it has given become errors. Exits if the outcome of a write is
%% unknown.
-spec run(atom(), quorate_server_callback:context(), fun(() -> Value), #server{}) ->
          {{ok, Value} | {error, quorate_server:reason()}, #server{}}.
run(What, #{in_transaction := Mark} = Meta, Fun, #server{data = #data{state = {_, State}}} = Server)
  when What =:= handle_call; What =:= handle_cast ->
    Run = fun() -> run(What, maps:remove(in_transaction, Meta), Fun, Server) end,
    quorate_server_transactions:watch(Mark, State, Run);
run(What, Meta, Fun, #server{batch = Batch, data = #data{store = Store}} = Before) ->
    Commit = case Batch of
                 none -> undefined;
                 _ -> fun() -> write(Before) end
             end,
    ok = quorate_server_nested:before_callback(Commit),
    Result = case quorate_server_value:outbox(Store) of
                 none -> quorate_server_callback:run(What, Meta, Fun);
                 Outbox -> with_jobs(Before#server.id, Outbox, What, Meta, Fun)
             end,
    Committed = case quorate_server_nested:after_callback() of
                    none -> {ok, Before};
                    Nested -> committed(Nested)
                end,
    case {Result, Committed} of
        {{ok, {_, Next, [_ | _] = Actions}}, {ok, Ran}} ->
            Server = quorate_server_outbox:measure(Ran),
            %% A deletion makes space, since it ends the jobs.
            After = case Next of delete -> delete(Server); _ -> Server end,
            case quorate_server_outbox:admit(What, Actions, Meta, After) of
                ok -> {Result, Server};
                Full -> {Full, revoke_replies(Server)}
            end;
        {{ok, _}, {ok, Server}} -> {Result, Server};
        {_, {ok, Server}} -> {Result, revoke_replies(Server)};
        {_, {{error, Reason}, Server}} -> {{error, {not_saved, Reason}}, revoke_replies(Server)}
    end.

%% @doc Adds the result of a callback to the batch. Timers, jobs, signals and messages are saved
%% with the state; replies and the other actions wait for the write.
-spec carry_out(quorate_server_callback:result(), quorate_server_callback:context(), #server{}) ->
          #server{}.
carry_out({_, {state, State}, []}, Meta, Server) when not is_map_key(trace, Meta) ->
    put_state(State, Server);
carry_out({_, Next, Actions}, Meta, Server) ->
    ok = quorate_server_warnings:of_cancels(Actions, fun has_work/2, Server),
    Changed = case Next of
                  {state, State} -> put_state(State, Server);
                  {stop, State} -> effect(sleep(Actions), Meta, put_state(State, Server));
                  delete -> delete(quorate_server_batch:take_replies(Server))
              end,
    ok = share_trace(Meta, Changed),
    %% ?LATER tags the `From' that this server gave to an earlier or the present callback.
    lists:foldl(fun({reply, {_, {?LATER, CallRef}}, Reply}, S) -> reply(CallRef, Reply, S);
                   ({reply, From, Reply}, S) -> answer({From, plain}, {ok, Reply}, S);
                   ({timer, _, _, _} = Timer, S) -> quorate_server_timers:action(Timer, S);
                   ({cancel, _} = Cancel, S) -> quorate_server_timers:action(Cancel, S);
                   ({job, _, _, _} = Job, S) -> quorate_server_jobs:add(Job, Meta, S);
                   ({signal, _, _, _} = Signal, S) -> quorate_server_waits:signal(Signal, S);
                   ({send, _, _, _, _} = Send, S) -> quorate_server_sender:add(Send, Meta, S);
                   ({cancel_task, Name} = Cancel, S) ->
                        effect(Cancel, Meta, quorate_server_jobs:cancel(Name, S));
                   (Effect, S) -> effect(Effect, Meta, S)
                end, Changed, Actions).

%% @doc Writes the batch. The caller runs its effects. Exits if the outcome of the write is unknown.
-spec commit(#server{}) -> {ok | {error, term()}, #server{}}.
commit(#server{id = Id} = Server) ->
    committed(quorate_trace:shared(save, Id, fun() -> write(Server) end)).

%% Internals

with_jobs(Id, Outbox, What, Meta, Fun) ->
    quorate_server_waits:with_jobs(Id, Outbox,
                                   fun() -> quorate_server_callback:run(What, Meta, Fun) end).

write(Server) -> quorate_server_batch:commit(quorate_server_timers:follow_waits(Server)).

has_work(Name, Server) ->
    quorate_server_tasks:exists(Name, Server) orelse quorate_server_jobs:exists(Name, Server).

%% A server that slept at once would cancel its new task, or be woken for its job or message.
sleep(Actions) ->
    case lists:any(fun(Action) -> quorate_server_action_table:has(is_work, Action) end, Actions) of
        true -> sleep_when_done;
        false -> sleep
    end.

%% The write of the batch will appear in the trace of each request that waits for it.
share_trace(#{trace := Trace}, #server{batch = #batch{}}) ->
    _ = quorate_trace:share(Trace),
    ok;
share_trace(_, _) ->
    ok.

%% After a refused write the timers pause, since those that have fired are due again.
committed({{error, Reason}, unknown}) ->
    exit({not_saved, Reason});
committed({ok, Server}) ->
    ok = quorate_server_outcomes:committed(succeeded, Server),
    {ok, quorate_server_timers:arm(Server)};
committed({{error, skipped}, _} = Skipped) ->
    Skipped;
committed({Error, Server}) ->
    ok = quorate_server_outcomes:committed(failed, Server),
    ok = (quorate_host:worker()):count_failure(failed_checkpoints),
    {Error, quorate_server_timers:pause(Server)}.
