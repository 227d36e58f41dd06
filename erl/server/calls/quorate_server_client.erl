%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls, casts and deletions of a server, in the caller's process: checks the options, and
%% repeats attempts until the request is answered or times out.
%%
%% Most servers exist, so it sends the request first, and creates the sandbox only after
%% `not_found'. A request is sent again only if it certainly didn't run, has an id, or is
%% `idempotent'.
%%
%% An attempt ends with a reply, with an error from the server (refused/2), or without an answer
%% from the server (failed/2). These two functions choose the next step: create the sandbox, wait in
%% this node's queue for a worker with capacity, try again after a pause, or give up. Once an
%% attempt may have run, giving up returns the error of that attempt, so that the caller knows the
%% outcome is unknown.
-module(quorate_server_client).

-include("../quorate_server.hrl").
-include("quorate_server_client.hrl").

-export([call/3, cast/3, delete/2, delete_by_id/2, outbox/4]).
-export([deliver/3]).

%% Inlined, because every call runs them.
-compile({inline, [prepare/3, with/3, pairs/1, with_options/3, send/2, noted/2, absence/1,
                   catch_up/3]}).

-define(TIMEOUT_MS, 5000).
-define(ATTEMPT_MAX_MS, 8000).
-define(PAUSE_MAX_MS, 200).
-define(IS_REPEATED(Meta), (is_map_key(id, Meta) orelse is_map_key(idempotent, Meta))).
%% A caller in the queue for capacity also tries out of turn: its server may have started.
-define(QUEUED_MS, 500).
-define(QUEUED_MAX_MS, 8000).
%% With less time left than this, a caller makes no further attempt.
-define(LAST_TRY_MS, 20).
-define(LOOK_MS, 100).

-spec call(term(), term(), term()) -> {ok, term()} | {error, quorate_server:reason()}.
call(Server, Request, Options) -> request(Server, {call, Request}, Options).

-spec cast(term(), term(), term()) -> ok | {error, quorate_server:reason()}.
cast(Server, Request, Options) -> without_reply(request(Server, {cast, Request}, Options)).

-spec delete(term(), term()) -> ok | {error, quorate_server:reason()}.
delete(Server, Options) ->
    without_reply(request(Server, delete, Options)).

%% @doc For a caller that may lack the server's module. It runs no code of the user's.
-spec delete_by_id(quorate_server_options:address(), pos_integer()) ->
          ok | {error, quorate_server:reason()}.
delete_by_id(Address, Ms) ->
    without_reply(attempt(#call{address = Address, body = delete, meta = #{force => true},
                                until = quorate_deadline:in(Ms)})).

%% @doc Makes a request to the outbox of a server (quorate_server_outbox_api).
-spec outbox(quorate_server_options:address(), term(), Creates :: boolean(), pos_integer()) ->
          {ok, term()} | {error, quorate_server:reason()}.
outbox(#{module := Module} = Address, Operation, Creates, Ms) ->
    attempt(#call{address = Address, body = {outbox, Operation},
                  meta = #{module => Module, create => Creates}, until = quorate_deadline:in(Ms)}).

%% @doc Sends a cast on the node of its server, unless the mailbox is full.
-spec deliver(pid(), term(), pos_integer()) -> {ok, {ok, ok}} | {error, term()}.
deliver(Pid, Message, MaxQueue) ->
    case quorate_server_max_queue:admit(Pid, MaxQueue) of
        {ok, Id} ->
            %% Through the gate, or a server that is falling asleep would drop it.
            case quorate_gate:look(Id, Pid) of
                {alive, Way} -> {quorate_gate:send(Way, Pid, {'$gen_cast', Message}), {ok, ok}};
                _ -> {error, {ended, noproc}}
            end;
        full -> {ok, {error, busy}};
        noproc -> {error, {ended, noproc}}
    end.

%% Internals: arguments

without_reply({ok, _}) -> ok;
without_reply({error, Reason}) -> {error, Reason}.

request(Server, Body, Options) ->
    case prepare(Server, Body, Options) of
        {ok, #call{body = delete} = Call} -> observed(<<"delete">>, Call);
        {ok, #call{body = {cast, _}} = Call} -> observed(<<"cast">>, Call);
        {ok, #call{address = Address} = Call} ->
            Counted = quorate_server_metrics:begin_call(Address),
            quorate_server_metrics:end_call(Counted, observed(<<"call">>, Call));
        {error, Reason} -> {error, Reason}
    end.

%% A request from a server's callback is `nested': quorate_server_nested notes its outcome, and
%% checks a call for deadlocks.
request(#call{meta = Meta} = Call) ->
    case quorate_server_nested:is_nested() of
        true ->
            Nested = Call#call{meta = Meta#{nested => true}},
            quorate_server_nested:track(fun() -> from_server(Nested) end);
        false when Call#call.is_explored ->
            attempt(Call);
        false ->
            attempt(Call, maps:get(timeout, Meta, ?TIMEOUT_MS))
    end.

from_server(#call{body = {cast, _}} = Call) ->
    attempt(Call);
from_server(#call{address = #{id := Id}, until = Until} = Call) ->
    quorate_server_nested:call(Id, Until, fun() -> attempt(Call) end).

%% Runs a request inside its telemetry span and its trace span. In an explored test it first waits
%% for its turn, and the scheduler keeps its timeout.
observed(Name, #call{address = #{scope := Scope} = Address, is_explored = unknown} = Call)
  when Scope =/= <<>> ->
    Run = fun(IsExplored, Meta) ->
        Send = fun(Sent) -> observed(Name, in_test(IsExplored, Call#call{meta = Sent})) end,
        quorate_server_id_expiry:call(Address, Meta, Send)
    end,
    Marked = quorate_server_transactions:mark(Address, Call#call.body, Call#call.meta),
    quorate_explore_hooks:request(Address, Call#call.body, Marked, Run);
observed(Name, #call{address = Address, body = Body} = Call) ->
    case quorate_telemetry_handlers:any() of
        true -> quorate_server_telemetry:call(Address, Body, fun() -> traced(Name, Call) end);
        false -> traced(Name, Call)
    end.

in_test(false, Call) ->
    Call#call{is_explored = false};
in_test(true, Call) ->
    Call#call{is_explored = true, attempt_ms = ?TIMEOUT_MAX_MS,
              until = quorate_deadline:in(?TIMEOUT_MAX_MS)}.

traced(Name, #call{traceparent = none, address = #{id := Id}, meta = Meta} = Call) ->
    Run = fun(none) -> request(Call);
             (Trace) -> request(Call#call{meta = quorate_trace:pass_on(Trace, Meta)})
          end,
    quorate_trace:request(Name, Id, Run);
traced(Name, #call{traceparent = Given} = Call) ->
    quorate_trace:with(Given, fun() -> traced(Name, Call#call{traceparent = none}) end).

prepare(Server, Body, Options) ->
    case quorate_server_options:address(Server) of
        {ok, #{id := Id, module := Module} = Address} ->
            Own = case quorate_server_relay:is_subscribed(Id) of
                      true -> #{module => Module, subscriber => true};
                      false -> #{module => Module}
                  end,
            Meta = with(logger, logger:get_process_metadata(), with(callers, get('$callers'), Own)),
            Now = quorate_deadline:now_ms(),
            with_options(pairs(Options), Now,
                         #call{address = Address, body = Body, meta = Meta,
                               until = Now + ?TIMEOUT_MS});
        {error, Reason} ->
            {error, Reason}
    end.

%% Most calls have no option but their timeout.
with_options([], _, Call) ->
    {ok, Call};
with_options([{timeout, Ms}], Now, #call{meta = Meta} = Call)
  when is_integer(Ms), Ms > 0, Ms =< ?TIMEOUT_MAX_MS ->
    {ok, Call#call{until = Now + Ms, meta = Meta#{timeout => Ms}}};
with_options(Pairs, Now, Call) ->
    quorate_server_call_options:add(Pairs, Now, Call).

with(_, undefined, Meta) -> Meta;
with(Key, Value, Meta) -> Meta#{Key => Value}.

pairs(Options) when Options =:= #{} -> [];
pairs(#{timeout := Timeout} = Options) when map_size(Options) =:= 1 -> [{timeout, Timeout}];
pairs(#{} = Options) -> maps:to_list(Options);
pairs(Options) when is_list(Options) -> Options;
pairs(Timeout) -> [{timeout, Timeout}].

%% Internals: attempts

left(#call{until = Until}) -> Until - quorate_deadline:now_ms().

attempt(Call) -> attempt(Call, left(Call)).

attempt(#call{attempt_ms = Ms} = Call, Left) ->
    Timeout = if Left < 1 -> 1; Left < Ms -> Left; true -> Ms end,
    case noted(send(Call, Timeout), Call) of
        {ok, {ok, Reply}} -> catch_up(Reply, unknown, Call);
        {ok, {ok, Reply, {_, _} = Version}} -> catch_up(Reply, Version, Call);
        {ok, {retry, Reason}} -> again(Reason, Call);
        {ok, {error, Reason}} -> refused(Reason, Call);
        {ok, Other} -> {error, {ended, {not_a_server, Other}}};
        {error, Reason} -> failed(Reason, Call)
    end.

noted({error, not_in_memory} = Result, _) -> Result;
noted(Result, #call{meta = #{nested := true}}) -> quorate_server_nested:attempted(Result);
noted(Result, _) -> Result.

%% A subscriber gets the reply only after the notice of its change.
catch_up(Reply, _, #call{body = {cast, _}}) ->
    {ok, Reply};
catch_up(Reply, Version, #call{meta = #{subscriber := true}, address = #{id := Id}} = Call) ->
    case quorate_server_relay:catch_up(Id, Version, Call#call.until) of
        ok -> {ok, Reply};
        {error, timeout} -> {error, timeout}
    end;
catch_up(Reply, _, _) ->
    {ok, Reply}.

%% A cast is handed over by deliver/3 on the server's node, which can see a full mailbox.
send(#call{address = #{id := Id, module := Module}, body = {cast, Request}, meta = Meta}, Ms) ->
    ok = quorate_node_table:creating(Id),
    case {quorate_server_options:max_queue(Module),
          quorate:whereis_name({quorate_sandbox, Id, Ms})} of
        {{error, Reason}, _} ->
            {error, Reason};
        {_, undefined} ->
            {error, not_found};
        {{ok, Max}, Pid} ->
            Args = [Pid, {?REQUEST, Request, Meta#{caller => self()}}, Max],
            try quorate_remote:erpc(node(Pid), ?MODULE, deliver, Args, timeout_for(node(Pid), Ms))
            catch error:{erpc, Reason} -> {error, {ended, Reason}}
            end
    end;
%% With `await' it is normal that an attempt times out, unless it is the last one.
send(#call{address = #{id := Id}, body = Body, meta = #{await := true} = Meta} = Call, Ms)
  when Ms =:= Call#call.attempt_ms, Ms > ?ATTEMPT_MS, Ms =< ?ATTEMPT_MAX_MS ->
    quorate_owner_call:poll_server(Id, {?REQUEST, Body, Meta#{until => Call#call.until}}, Ms);
send(#call{address = #{id := Id}, body = Body, meta = Meta} = Call, Ms) ->
    Request = case Body of
                  {outbox, Operation} -> quorate_outbox_client:request(Operation, Meta);
                  _ -> {?REQUEST, Body, Meta#{until => Call#call.until}}
              end,
    %% Without an id each copy would run. So a `watched' call is not sent again to a slow server,
    %% only once that process has lost the sandbox.
    IsWatched = is_map_key(idempotent, Meta) andalso not is_map_key(id, Meta),
    case quorate_lookup:own_child(Id) of
        undefined ->
            %% The caller may be the start of an application, which a server must not wait for.
            ok = quorate_node_table:creating(Id),
            case IsWatched of
                true -> quorate_owner_call:call_watched(Id, Request, Ms, Call#call.until,
                                                        absence(Call));
                false -> quorate_owner_call:call_server(Id, Request, Ms, absence(Call))
            end;
        Pid when IsWatched ->
            send_here(Pid, Id, Request, max(1, left(Call)));
        Pid ->
            send_here(Pid, Id, Request, Ms)
    end.

absence(#call{body = delete}) -> check;
absence(#call{meta = #{create := false}}) -> check;
absence(#call{absence = Absence}) -> Absence.

%% Needs none of the precautions of quorate:call/3: a server's exit reason tells whether the
%% request has run.
send_here(Pid, Id, Request, Ms) ->
    try
        {ok, gen_server:call(Pid, Request, Ms)}
    catch
        exit:{noproc, _} -> quorate_owner_call:call(Id, Request, Ms);
        exit:{timeout, _} -> ok = quorate_deployment_table:timed_out(Pid, Ms), {error, timeout};
        exit:{Reason, _} -> {error, {ended, quorate_reason:short(Reason)}}
    end.

%% erpc runs a local call in the caller, without spawning a process, only if it has no timeout.
timeout_for(Node, _) when Node =:= node() -> infinity;
timeout_for(_, Ms) -> Ms.

%% The server looks the request id up before it runs the callback, so exceptions, `expired' and
%% `reply_lost' apply to earlier attempts, too. Other errors are final only if no earlier attempt
%% may have run. That includes `not_saved': a restarted server sends it without the write that would
%% supersede the last write of its predecessor.
refused({not_saved, _} = Reason, #call{meta = Meta} = Call) when not is_map_key(id, Meta) ->
    give_up(Reason, Call);
refused({exception, _, _, _} = Reason, _) -> {error, Reason};
refused({not_saved, _} = Reason, #call{unknown = none}) -> {error, Reason};
refused({not_saved, _} = Reason, _) -> {error, {ended, Reason}};
%% The id has grown old during an outage.
refused(expired, #call{is_id_unused = true} = Call) ->
    again(expired, quorate_server_call_options:renew_id(Call));
refused(Reason, _) when Reason =:= expired; Reason =:= reply_lost -> {error, Reason};
refused(Reason, #call{meta = #{await := true}} = Call)
  when Reason =:= timeout; element(1, Reason) =:= unsafe_reply ->
    failed(Reason, Call);
%% A server that stops says this to the callers whose calls it has saved.
refused({ended, shutdown} = Reason, #call{meta = #{await := true} = Meta} = Call) ->
    failed(Reason, Call#call{meta = Meta#{has_run => true}});
refused({ended, _} = Reason, #call{meta = Meta} = Call) when ?IS_REPEATED(Meta) ->
    failed(Reason, Call);
refused(Reason, #call{unknown = none}) -> {error, Reason};
refused(Reason, Call) -> again(Reason, Call).

failed(not_found, #call{body = delete}) ->
    {ok, ok};
failed(not_found, #call{meta = #{has_run := true}}) ->
    {error, reply_lost};
failed(not_found, #call{meta = #{create := false}} = Call) ->
    give_up(not_found, Call);
failed(not_found, Call) ->
    create(Call);
failed(not_in_memory, Call) ->
    create(Call#call{absence = unread});
%% The stored record of the evicted sandbox was lost, and an operator has adopted its state. The
%% creation supplies the missing specification.
failed({start_failed, entry_lost}, Call) ->
    create(Call);
%% The lookup was refused, as during a restore, so the request has not been sent.
failed(busy, Call) ->
    unless_late(busy, Call);
failed(not_sent, #call{meta = Meta} = Call) when ?IS_REPEATED(Meta) ->
    again(timeout, timed_out(Call));
failed(not_sent, Call) ->
    give_up(timeout, Call);
%% The server was gone, or has exited (to sleep, move or be removed) without reading the request.
failed({ended, Reason}, Call) when ?HAS_NOT_RUN(Reason) ->
    again(timeout, Call);
failed(timeout, #call{meta = Meta} = Call) when ?IS_REPEATED(Meta) ->
    again(timeout, next_copy(timed_out(Call)));
failed({ended, _} = Reason, #call{meta = Meta} = Call) when ?IS_REPEATED(Meta) ->
    again(Reason, next_copy(Call#call{unknown = Reason}));
failed({unsafe_reply, _} = Reason, #call{meta = #{await := true}}) ->
    {error, Reason};
failed(no_capacity, Call) ->
    await_capacity(wake, no_capacity, Call);
%% The workflow may have begun, and outlasts whatever keeps its server from running now.
failed(Reason, #call{meta = #{await := true}, unknown = Unknown} = Call)
  when Unknown =/= none, Reason =/= forbidden ->
    again(Reason, Call);
failed(Reason, #call{meta = Meta} = Call) ->
    case ?IS_REPEATED(Meta) andalso quorate_deadline:is_temporary(Reason, server_call) of
        true -> again(Reason, Call);
        false -> give_up(Reason, Call)
    end.

%% In an explored test the scheduler keeps the time.
timed_out(#call{is_explored = true} = Call) ->
    Call#call{unknown = timeout};
timed_out(#call{attempt_ms = Ms} = Call) ->
    Call#call{unknown = timeout, attempt_ms = min(2 * Ms, ?ATTEMPT_MAX_MS)}.

%% Tells the server how much time is left, so that it doesn't stay awake for a caller that has gone.
next_copy(#call{meta = Meta} = Call) ->
    Left = min(maps:get(timeout, Meta, ?TIMEOUT_MS), max(1, left(Call))),
    Call#call{meta = Meta#{timeout => Left}, is_id_unused = false}.

create(#call{address = #{id := Id, module := Module} = Address} = Call) ->
    case quorate_server_options:read(Module) of
        {ok, Options} ->
            {Spec, Given} = quorate_server_options:new_sandbox(Address, Options),
            Needed = (needed(Call, Given))#{timeout => max(1, left(Call))},
            case quorate_creation:ensure_server(Id, Spec, Needed) of
                %% Sends without a pause, since an idle server without a state is removed again.
                {ok, _} -> started(create, Call);
                %% The next step depends on whether the server exists.
                {error, Reason} when Call#call.absence =:= unread, Reason =/= timeout ->
                    again(Reason, Call);
                {error, no_capacity} -> await_capacity(create, no_capacity, Call);
                {error, {no_capacity, Counts} = Reason} ->
                    %% `Counts' says why workers were ruled out. Only for these reasons does waiting
                    %% help.
                    case maps:with([no_slot, no_cpu, no_memory, no_resource, refused], Counts) of
                        None when None =:= #{} -> give_up(Reason, Call);
                        _ -> await_capacity(create, Reason, Call)
                    end;
                %% An earlier sandbox with this id is being removed.
                {error, Reason} when Reason =:= busy; Reason =:= not_found -> again(busy, Call);
                %% A node with older code has just created it without isolation. The server will
                %% switch to isolation before it loads its state.
                {error, not_isolated} -> again(busy, Call);
                {error, timeout} -> unless_late(not_started(Call), Call);
                {error, {start_failed, entry_lost} = Reason} -> give_up(Reason, Call);
                {error, Reason} -> not_created(Reason, Call)
            end;
        {error, Reason} ->
            not_created(Reason, Call)
    end.

%% A node that can't create a server can still call it, if it exists after all.
not_created(Reason, #call{absence = unread} = Call) ->
    again(Reason, Call);
not_created(Reason, #call{absence = guess} = Call)
  when Reason =:= forbidden; Reason =:= unsupported; element(1, Reason) =:= badarg;
       element(1, Reason) =:= no_code ->
    again(Reason, Call);
not_created(Reason, Call) ->
    failed(Reason, Call).

%% A server that a message creates has to start on a worker with outboxes.
needed(#call{body = {outbox, _}}, Options) -> Options#{timers => true, outbox => true};
needed(_, Options) -> Options.

wake(#call{address = #{id := Id}} = Call) ->
    case quorate_client:wake(Id, #{timeout => max(1, left(Call))}) of
        {ok, _} -> started(wake, Call);
        {error, no_capacity} -> await_capacity(wake, no_capacity, Call);
        {error, _} -> unless_late(no_capacity, Call)
    end.

started(_, #call{queued = none} = Call) ->
    after_pause(timeout, Call#call{pause_ms = 0});
started(How, #call{address = #{module := Module}} = Call) ->
    _ = quorate_capacity_queue:succeeded({Module, How}),
    after_pause(timeout, Call#call{pause_ms = 0}).

%% With almost no time left, another attempt would end with `timeout'. That tells the caller that
%% the request may have run, although it certainly didn't.
unless_late(Reason, #call{pause_ms = Pause} = Call) ->
    case left(Call) > Pause + ?LAST_TRY_MS of
        true -> again(Reason, Call);
        false -> give_up(Reason, Call)
    end.

%% Names the error of a creation that has timed out. A sandbox that is `unplaced' still waits for a
%% worker, for example because its first worker has refused it: that is a lack of capacity.
not_started(#call{queued = {_, _}}) ->
    no_capacity;
not_started(#call{address = #{id := Id}}) ->
    case quorate_client:sandbox(Id, #{consistency => local, timeout => ?LOOK_MS}) of
        {ok, #{status := unplaced}} -> no_capacity;
        _ -> timeout
    end.

%% Existing servers have their own queue, so that they don't wait for a flood of unknown keys.
await_capacity(How, Reason, #call{queued = none} = Call) ->
    Place = erlang:unique_integer([monotonic]),
    await_capacity(How, Reason, Call#call{queued = {Place, ?QUEUED_MS}});
await_capacity(How, Reason, #call{address = #{module := Module}, queued = {Place, Ms}} = Call) ->
    ok = quorate_capacity_queue:await({Module, How}, Place, max(0, min(Ms, left(Call)))),
    Next = Call#call{queued = {Place, min(2 * Ms, ?QUEUED_MAX_MS)}},
    case {left(Call) > ?LAST_TRY_MS, How} of
        {true, create} -> create(Next);
        {true, wake} -> wake(Next);
        {false, _} -> give_up(Reason, Call)
    end.

%% When a server exits, all its callers repeat their requests. In an explored test, these must not
%% race.
again(Reason, #call{is_explored = true, address = Address, pause_ms = Pause} = Call) ->
    case quorate_explore_hooks:again(Address, Pause) of
        go -> after_pause(Reason, Call);
        fail -> give_up(Reason, Call)
    end;
again(Reason, #call{address = #{id := Id}} = Call) ->
    ok = quorate_explore_hooks:take_turn(Id),
    after_pause(Reason, Call).

after_pause(Reason, #call{pause_ms = Pause} = Call) ->
    Next = Call#call{pause_ms = min(2 * Pause + 1, ?PAUSE_MAX_MS), absence = check},
    case left(Call) > Pause of
        true -> receive after Pause -> attempt(Next) end;
        false -> give_up(Reason, Call)
    end.

give_up(Reason, #call{unknown = none}) -> {error, Reason};
give_up(_, #call{unknown = Unknown}) -> {error, Unknown}.
