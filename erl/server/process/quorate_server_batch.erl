%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The batch of a server: the changes that are not durable yet, and the replies and effects
%% that wait for them. A part of the server's process.
%%
%% The first change begins a batch. A commit saves it with one write, and then sends the replies; if
%% the write is refused, the server returns to its data from before the batch. Every reply goes
%% through this module, so that no caller learns of a state that may still be lost.
%%
%% A caller is `{From, How}'. `wrapped' gets `{ok, Reply}' or an error; `plain' has used
%% gen_server:call/3, and gets the bare reply; a `subscriber' also gets the version of the last
%% notice, which it then waits for. `Meta' is the map that came with a call, with its request `id'.
-module(quorate_server_batch).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([put_state/2, put_requests/2, remember/3, delete/1, effect/3]).
-export([expire_requests/1, expire_requests/2, settle_requests/2]).
-export([open/1, note_store/2, note_state/2, change_timers/2, keep_state/1, has_state/1]).
-export([answer/3, answer/4, fail/4, send/2, commit/1]).
-export([open_optional/1]).
-export([wait/4, answer_later/3, revoke_replies/1, expire_waiting/2, abandon_waiting/2]).
-export([reply/3, release/3, take_replies/1, exit_reason/1]).

%% Inlined, because every write runs them.
-compile({inline, [change/2, write/1, publish_empty/3, tell_test/1]}).

%% @doc Begins a batch, unless one is open.
-spec open(#server{}) -> #server{}.
open(#server{data = Data} = Server) -> change(Data, Server).

%% @doc Begins a batch for what was noted, to be committed at once. If its write is refused, that
%% returns `{error, skipped}', and nothing fails or is rolled back.
-spec open_optional(#server{}) -> #server{}.
open_optional(#server{batch = none} = Before) ->
    #server{batch = Batch} = Server = open(Before),
    Server#server{batch = Batch#batch{is_optional = true}}.

%% @doc Replaces the record of the stored value (quorate_server_value) without beginning a batch.
%% The next write has its changes.
-spec note_store(quorate_server_value:store(), #server{}) -> #server{}.
note_store(Store, #server{data = Data} = Server) -> Server#server{data = Data#data{store = Store}}.

%% @doc Takes the state that was just loaded, or drops the state from memory. Neither counts as a
%% change.
-spec note_state({loaded, term()} | unloaded, #server{}) -> #server{}.
note_state(State, #server{data = Data} = Server) ->
    Server#server{data = Data#data{state = State, renewals = #{}}}.

%% @doc Begins a batch if the state differs.
-spec put_state(term(), #server{}) -> #server{}.
put_state(State, #server{data = #data{state = {loaded, State}}} = Server) ->
    Server;
put_state(State, #server{data = Data} = Server) ->
    change(Data#data{state = {loaded, State}}, Server#server{is_deleted = false}).

-spec put_requests(quorate_server_requests:requests(), #server{}) -> #server{}.
put_requests(Requests, #server{data = Data} = Server) ->
    change(Data#data{requests = Requests}, Server).

-spec change_timers(quorate_timers:changes(), #server{}) -> #server{}.
change_timers(Changes, #server{data = #data{store = Store} = Data} = Server) ->
    change(Data#data{store = quorate_server_value:change_timers(Changes, Store)}, Server).

%% @doc Makes the batch save the state even if it is unchanged since `init/1'.
-spec keep_state(#server{}) -> #server{}.
keep_state(#server{data = #data{store = Store} = Data} = Server) ->
    change(Data#data{store = quorate_server_value:keep_state(Store)},
           Server#server{is_deleted = false}).

%% @doc Returns whether the server has a saved state, or will have after this batch.
-spec has_state(#server{}) -> boolean().
has_state(#server{data = #data{store = Store, state = State}, batch = Batch}) ->
    not quorate_server_value:is_empty(Store)
        orelse map_size(quorate_server_value:timers(Store)) > 0
        orelse (Batch =/= none andalso State =/= unloaded
                andalso (State =/= (Batch#batch.before)#data.state
                         orelse quorate_server_value:is_kept(Store))).

%% @doc Notes that a call has run, if it has a request id.
-spec remember(map(), quorate_server_requests:outcome(), #server{}) -> #server{}.
remember(#{id := Id} = Meta, Outcome, #server{data = #data{requests = Requests}} = Server) ->
    Time = quorate_server_requests:time(now) + maps:get(keep_for, Meta, 0),
    Kind = quorate_server_requests:kind(Meta),
    Known = quorate_server_requests:put(Id, Kind, Time, Outcome, Requests),
    case quorate_server_outside_ids:is_outside(Meta) of
        true -> put_requests(quorate_server_requests:mark_outside(element(1, Id), Known), Server);
        false -> put_requests(Known, Server)
    end;
remember(_, _, Server) ->
    Server.

%% @doc Notes that the calls with these request ids wait no longer.
-spec settle_requests([term()], #server{}) -> #server{}.
settle_requests([], Server) ->
    Server;
settle_requests(Ids, #server{options = Options, data = #data{requests = Requests}} = Server) ->
    Now = quorate_server_requests:time(now),
    Settle = fun(Id, Before) -> quorate_server_requests:settle(Id, Now, Options, Before) end,
    put_requests(lists:foldl(Settle, Requests, Ids), Server).

%% @doc Forgets old request ids. That needs no write of its own: the next write drops them.
-spec expire_requests(#server{}) -> #server{}.
expire_requests(#server{data = #data{requests = Requests}} = Server) ->
    case quorate_server_requests:is_empty(Requests) of
        true -> Server;
        false -> expire_requests(quorate_server_requests:time(steady), Server)
    end.

-spec expire_requests(Now :: integer(), #server{}) -> #server{}.
expire_requests(Now, #server{options = Options, waiting = Waiting, data = Data} = Server) ->
    Requests = quorate_server_requests:expire(Now, Waiting, Options, Data#data.requests),
    Server#server{data = Data#data{requests = Requests}}.

%% @doc Drops the state. The batch then counts as full, which ends it, so that no call meets a
%% half-deleted server.
-spec delete(#server{}) -> #server{}.
delete(#server{data = #data{requests = Requests}} = Before) ->
    #server{data = #data{store = Store} = Data} = Server =
        settle_requests(quorate_server_requests:pending(Requests), Before),
    Cleared = Data#data{state = unloaded, store = quorate_server_value:clear(Store),
                        renewals = #{}, must_write = true},
    Dropped = #{dropped => quorate_outbox:items(quorate_server_value:outbox(Store))},
    #server{batch = Batch} = Changed = effect(deleted, Dropped, change(Cleared, Server)),
    Changed#server{batch = Batch#batch{count = ?BATCH_MAX}}.

change(Data, #server{batch = none, data = Before} = Server) ->
    Server#server{data = Data, batch = #batch{before = Before, began = quorate_deadline:now_ms()}};
change(Data, Server) ->
    Server#server{data = Data}.

%% @doc Adds what is to be done once the batch is durable.
-spec effect(term(), quorate_server_callback:context(), #server{}) -> #server{}.
effect(Effect, Meta, #server{effects = Effects, data = Data} = Server) ->
    change(Data, Server#server{effects = [{Effect, Meta} | Effects]}).

%% @doc Replies at once, or after the write of the batch.
-spec answer(caller(), term(), #server{}) -> #server{}.
answer(Caller, Result, Server) -> answer(Caller, Result, now, Server).

%% @doc The third argument says when the call's callback ran: `now', in this batch, or `earlier', in
%% a batch that is saved. With `must_write' the store may differ from the data in memory, as after a
%% crash, so even a read waits for a write.
-spec answer(caller(), term(), ran(), #server{}) -> #server{}.
answer(Caller, Result, _, #server{batch = none, data = #data{must_write = false}} = Server) ->
    ok = send(Caller, Result),
    Server;
answer(Caller, Result, Ran, #server{batch = none} = Server) ->
    answer(Caller, Result, Ran, open(Server));
answer(Caller, Result, Ran, #server{batch = #batch{replies = Replies} = Batch} = Server) ->
    Server#server{batch = Batch#batch{replies = [{Caller, Result, Ran} | Replies]}}.

%% @doc Answers a call whose callback has failed. A caller with a request id may have sent copies
%% while it waited, and a failed call is not remembered. If the callback may have changed other
%% servers, the copies in the mailbox get the same answer, since they would repeat those calls.
-spec fail(caller(), {error | retry, term()}, Meta :: map(), #server{}) -> #server{}.
fail(Caller, {error, {exception, _, _, _} = Exception}, Meta, Before) ->
    Server = answer(Caller, quorate_server_nested:answer(Exception, Meta), Before),
    case {quorate_server_nested:has_effect(), Meta} of
        {true, #{id := {Id, _}}} -> fail_copies(Id, Exception, Server);
        _ -> Server
    end;
fail(Caller, Error, _, Server) ->
    answer(Caller, Error, Server).

fail_copies(Id, Exception, Server) ->
    receive
        {'$gen_call', From, {?REQUEST, {call, _}, #{id := {Id, _}} = Meta}} ->
            Answer = quorate_server_nested:answer(Exception, Meta),
            fail_copies(Id, Exception, answer({From, wrapped}, Answer, Server))
    after 0 ->
        Server
    end.

%% @doc Replies at once. Only for replies that reveal nothing about the state.
-spec send(caller(), term()) -> ok.
send({From, wrapped}, Result) -> quorate_remote:reply(From, Result);
send({From, {subscriber, Id, Epoch}}, {ok, Reply}) ->
    quorate_remote:reply(From, {ok, Reply, (quorate_host:watchers()):last_change(Id, Epoch)});
send({From, {subscriber, _, _}}, Error) -> quorate_remote:reply(From, Error);
send({From, plain}, Result) ->
    ok = quorate_server_metrics:plain_call(Result),
    quorate_remote:reply(From, case Result of {ok, Reply} -> Reply; {_, Why} -> {error, Why} end).

%% @doc Returns the reason with which the server exits. Some reasons tell callers that their
%% requests have not run. That would mislead a caller whose reply still waits for a stalled
%% connection. In that case the server exits with a different reason, and each unread request is
%% told to try again.
-spec exit_reason(term()) -> term().
exit_reason(Wanted) ->
    case quorate_remote:exit_reason(Wanted) of
        Wanted -> Wanted;
        Reason -> ok = refuse_unread(), Reason
    end.

refuse_unread() ->
    receive
        {'$gen_call', From, {?REQUEST, _, _}} ->
            ok = quorate_remote:reply(From, {retry, timeout}),
            refuse_unread()
    after 0 ->
        ok
    end.

%% @doc Writes, notifies the subscribers, and sends the replies. It doesn't run the effects, since
%% it may itself run inside a callback that calls another server. The field `committed' counts the
%% effects that are due, so that the rollback of a later batch keeps them.
-spec commit(#server{}) -> {ok, #server{}} | {{error, term()}, #server{} | unknown}.
commit(#server{batch = none} = Server) ->
    {ok, Server};
commit(#server{batch = #batch{before = Before, replies = Replies}, data = Data} = Server) ->
    #server{id = Id, effects = Effects} = Server,
    case write(Server) of
        {ok, Store} ->
            ok = publish_empty(Id, Before#data.store, Store),
            ok = tell_test(Server),
            ok = quorate_server_feed:committed(Store, Server),
            ok = send_oldest_first(Replies),
            Requests = quorate_server_requests:saved(Data#data.requests),
            Saved = Data#data{store = Store, requests = Requests, must_write = false},
            Next = Server#server{batch = none, committed = length(Effects), data = Saved},
            {ok, quorate_server_reload:add_structs(Before#data.state, Next)};
        {refused, _} when (Server#server.batch)#batch.is_optional ->
            {{error, skipped}, Server#server{batch = none, data = Before}};
        {refused, Reason} ->
            logger:error("quorate: server ~ts can't save its state, and returns to the last saved "
                         "state: ~ts", [quorate_log:text(Id), explain(Reason)]),
            {{error, Reason}, roll_back(Reason, Server)};
        {unknown, Reason} ->
            {{error, Reason}, unknown}
    end.

tell_test(#server{arguments = #{scope := <<>>}}) ->
    ok;
tell_test(#server{id = Id, arguments = #{scope := Scope}}) ->
    ok = quorate_server_table:touch(Scope, Id),
    quorate_explore_hooks:saved().

publish_empty(Id, Before, Store) ->
    IsEmpty = quorate_server_value:is_empty(Store),
    case quorate_server_value:is_empty(Before) of
        IsEmpty -> ok;
        _ -> quorate_server_table:put_empty(Id, IsEmpty)
    end.

send_oldest_first([{Caller, Result, _}]) ->
    send(Caller, Result);
send_oldest_first([{Caller, Result, _} | Earlier]) ->
    ok = send_oldest_first(Earlier),
    send(Caller, Result);
send_oldest_first([]) ->
    ok.

write(#server{code = Code, data = #data{state = State, requests = Requests} = Data}) ->
    case quorate_server_reload:save(State, Code, Data#data.store) of
        {ok, Saved} ->
            quorate_server_value:write(Saved, Requests, Data#data.must_write, Data#data.store);
        {error, Reason} ->
            quorate_server_telemetry:write(0, fun() -> {refused, Reason} end)
    end.

explain({exception, _, _, _} = Exception) ->
    ["save/1, or the round trip of dump/2, has failed\n",
     quorate_server_callback:describe(Exception)];
explain(Reason) ->
    io_lib:format("~0tP", [quorate_redact:term(Reason), 30]).

%% The next message loads the state from the store. A call that ran in an earlier batch has taken
%% effect, so it gets `ended' (outcome unknown) instead of `not_saved' (no effect).
roll_back(Reason, #server{batch = #batch{before = Before, replies = Replies}} = Server) ->
    #server{effects = Effects, committed = Committed} = Server,
    lists:foreach(fun({Caller, _, now}) -> ok = send(Caller, {error, {not_saved, Reason}});
                     ({Caller, _, earlier}) ->
                          ok = send(Caller, {error, {ended, {not_saved, Reason}}})
                  end, Replies),
    abandon_waiting({not_saved, Reason},
                    Server#server{batch = none, data = Before#data{state = unloaded},
                                  effects = lists:nthtail(length(Effects) - Committed, Effects)}).

%% Later replies

%% @doc Notes a caller that gets its reply later. Calls with the same request id share one
%% `CallRef', and all get the reply. A copy of a call replaces the earlier copy, or an hour's wait
%% would end with hundreds of replies.
-spec wait(call_ref(), caller(), map(), #server{}) -> #server{}.
wait(CallRef, Caller, Meta, #server{waiting = Waiting} = Server) ->
    Until = quorate_deadline:now_ms() + maps:get(timeout, Meta, ?CALL_MS),
    Call = maps:get(call, Meta, none),
    Waiter = #waiter{caller = Caller, call = Call, awaits = is_map_key(await, Meta)},
    Entry = case Waiting of
                #{CallRef := {Earlier, Others}} ->
                    {max(Earlier, Until), [Waiter | dismiss_copy(Call, Others)]};
                #{} ->
                    {Until, [Waiter]}
            end,
    Server#server{waiting = Waiting#{CallRef => Entry}}.

%% Copies may overtake each other, so the caller may still wait for this copy.
dismiss_copy(none, Waiters) ->
    Waiters;
dismiss_copy(Call, Waiters) ->
    case lists:keytake(Call, #waiter.call, Waiters) of
        {value, #waiter{caller = Caller}, Others} -> ok = send(Caller, {retry, timeout}), Others;
        false -> Waiters
    end.

%% @doc Carries out the action `reply'. A request id gets the reply even if nobody waits, since its
%% caller may not have found this process yet.
-spec reply(call_ref(), term(), #server{}) -> #server{}.
reply({id, Id} = CallRef, Reply, #server{options = Options, data = Data} = Server) ->
    case quorate_server_requests:reply(Id, Reply, Options, Data#data.requests) of
        {ok, Requests} -> release(CallRef, {ok, Reply}, put_requests(Requests, Server));
        same -> release(CallRef, {ok, Reply}, Server)
    end;
reply(CallRef, Reply, Server) ->
    release(CallRef, {ok, Reply}, Server).

%% @doc Takes a gen_server:reply/2. Without a waiting caller it is dropped, because it may come from
%% a callback that has failed.
-spec answer_later(call_ref(), term(), #server{}) -> #server{}.
answer_later(CallRef, Reply, #server{waiting = Waiting} = Server)
  when is_map_key(CallRef, Waiting) ->
    reply(CallRef, Reply, Server);
answer_later(_, _, Server) ->
    Server.

%% @doc Answers the callers that wait for a call.
-spec release(call_ref(), Result :: term(), #server{}) -> #server{}.
release(CallRef, Result, #server{waiting = Waiting} = Server) ->
    {_, Waiters} = maps:get(CallRef, Waiting, {0, []}),
    lists:foldl(fun(#waiter{caller = Caller}, S) -> answer(Caller, Result, earlier, S) end,
                Server#server{waiting = maps:remove(CallRef, Waiting)}, Waiters).

%% @doc Adds the replies that were given with gen_server:reply/2 to the batch. A deletion ends the
%% batch before it reads them, and would then tell their callers that no reply comes.
-spec take_replies(#server{}) -> #server{}.
take_replies(Server) -> fold_replies(fun answer_later/3, Server).

%% @doc Turns the replies that a failed callback has given with gen_server:reply/2 into errors. They
%% may report a change that the failure has undone.
-spec revoke_replies(#server{}) -> #server{}.
revoke_replies(Server) ->
    fold_replies(fun(CallRef, _, S) -> release(CallRef, {error, {ended, callback_failed}}, S) end,
                 Server).

fold_replies(_, #server{waiting = Waiting} = Server) when map_size(Waiting) =:= 0 ->
    Server;
fold_replies(Take, Server) ->
    receive
        {{?LATER, CallRef}, Reply} -> fold_replies(Take, Take(CallRef, Reply, Server))
    after 0 ->
        Server
    end.

%% @doc Forgets the callers whose timeouts have passed.
-spec expire_waiting(integer(), #server{}) -> #server{}.
expire_waiting(Now, #server{waiting = Waiting} = Server) ->
    lists:foldl(fun(CallRef, S) -> release(CallRef, {error, timeout}, S) end, Server,
                [CallRef || {CallRef, {Until, _}} <- maps:to_list(Waiting), Until < Now]).

-spec abandon_waiting(term(), #server{}) -> #server{}.
abandon_waiting(Reason, #server{waiting = Waiting} = Server) ->
    _ = [send(Caller, {error, abandoned(Reason, Awaits)})
         || {_, Waiters} <- maps:values(Waiting),
            #waiter{caller = Caller, awaits = Awaits} <- Waiters],
    Server#server{waiting = #{}}.

abandoned(deleted, true) -> reply_lost;
abandoned(Reason, _) -> {ended, Reason}.
