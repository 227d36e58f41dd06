%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the callbacks of a server beside its batch, and adds their results to the batch. A part
%% of the server's process. Every commit ends here, also one that a callback causes by calling
%% another server, so that each commit arms the timers.
-module(quorate_server_actions).

-include("quorate_server_process.hrl").

-export([run/4, carry_out/3, commit/1]).

-export_type([run/0]).

%% Loads the state, and runs a callback with these arguments before it.
-type run() :: fun((atom(), [term()], quorate_server_callback:context(), #server{}) ->
                       {{ok, quorate_server_callback:result()} | {error | retry, term()},
                        #server{}}).

-import(quorate_server_batch,
        [put_state/2, delete/1, effect/3, answer/3, answer_later/3, revoke_replies/1]).

%% @doc Runs code of the user's. Exits if the outcome of a write is unknown.
-spec run(atom(), quorate_server_callback:context(), fun(() -> Value), #server{}) ->
          {{ok, Value} | {error, quorate_server:reason()}, #server{}}.
run(What, Meta, Fun, #server{batch = Batch} = Before) ->
    _ = Batch =:= none
        orelse quorate_server_nested:before_callback(
                 fun() -> quorate_server_batch:commit(Before) end),
    Result = quorate_server_callback:run(What, Meta, Fun),
    Committed = case quorate_server_nested:after_callback() of
                    none -> {ok, Before};
                    Nested -> committed(Nested)
                end,
    case {Result, Committed} of
        {{ok, {_, _, [_ | _] = Actions}}, {ok, Server}} ->
            case quorate_server_outbox:admit(What, Actions, Server) of
                ok -> {Result, Server};
                Full -> {Full, revoke_replies(Server)}
            end;
        {{ok, _}, {ok, Server}} -> {Result, Server};
        {_, {ok, Server}} -> {Result, revoke_replies(Server)};
        {_, {{error, Reason}, Server}} -> {{error, {not_saved, Reason}}, revoke_replies(Server)}
    end.

-spec carry_out(quorate_server_callback:result(), quorate_server_callback:context(), #server{}) ->
          #server{}.
carry_out({_, Next, Actions}, Meta, Server) ->
    Changed = case Next of
                  {state, State} -> put_state(State, Server);
                  {stop, State} -> effect(sleep, Meta, put_state(State, Server));
                  delete -> delete(Server)
              end,
    _ = [quorate_trace:share(Trace) || Changed#server.batch =/= none, #{trace := Trace} <- [Meta]],
    lists:foldl(fun({reply, {_, {?LATER, Ticket}}, Reply}, S) -> answer_later(Ticket, Reply, S);
                   ({reply, From, Reply}, S) -> answer({From, plain}, {ok, Reply}, S);
                   ({timer, _, _, _} = Timer, S) -> quorate_server_timers:action(Timer, S);
                   ({cancel, _} = Cancel, S) -> quorate_server_timers:action(Cancel, S);
                   ({job, _, _, _} = Job, S) -> quorate_server_jobs:add(Job, Meta, S);
                   ({send, _, _, _, _} = Send, S) -> quorate_server_messages:add(Send, S);
                   (Task, S) when element(1, Task) =:= async; element(1, Task) =:= cancel_task ->
                        effect(Task, Meta, quorate_server_jobs:cancel(element(2, Task), S));
                   (Effect, S) -> effect(Effect, Meta, S)
                end, Changed, Actions).

%% @doc Writes the batch, and leaves its effects. Exits if the outcome is unknown.
-spec commit(#server{}) -> {ok | {error, term()}, #server{}}.
commit(#server{id = Id} = Server) ->
    committed(quorate_trace:shared(save, Id, fun() -> quorate_server_batch:commit(Server) end)).

%% Internals

committed({{error, Reason}, unknown}) ->
    exit({not_saved, Reason});
committed({ok, Server}) ->
    {ok, quorate_server_timers:arm(with_new_structs(Server))};
committed({Error, Server}) ->
    ok = quorate_server_code:count_failure(failed_checkpoints),
    {Error, quorate_server_timers:pause(Server)}.

with_new_structs(#server{code = Code, data = #data{state = {loaded, State}}} = Server) ->
    Server#server{code = quorate_server_version:add_structs(State, Code)};
with_new_structs(Server) ->
    Server.
