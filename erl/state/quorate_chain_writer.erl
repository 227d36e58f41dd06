%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The one process that writes the chain of a sandbox, unless the sandbox is a server. It
%% decides the conditions of writes, lets waiting callers share a write, repeats a failed write
%% until it is acknowledged, and fires the timers (quorate_chain_timers).
%%
%% The sandbox's process starts it before the child, and kills it after the child. If a sandbox
%% gets its option while it runs, the first caller starts the writer, which then reads the value
%% from the replicas. The row in quorate_node_table lets only one writer begin.
%%
%% One write saves a state together with the changes of timers that belong to it:
%%
%% - A *plan* sets or cancels timers without a state. With periodic checkpoints it waits in memory,
%%   and asks for a checkpoint. Otherwise it is written at once.
%% - A *cut* is the changes that belong to a state at the moment it is taken: the plans so far, and
%%   the removal of the timers whose messages were received. An explicit write gets its cut here.
%% - A checkpoint reads its state some time before it writes. So it brings its own cut (cut/1), and
%%   a *mark*: the number of the last write that had begun. A later write supersedes the checkpoint.
%% - settle/2 writes a cut without a state, for a suspended sandbox that takes no checkpoints.
-module(quorate_chain_writer).
-behaviour(gen_server).

-export([start/3, stop/1, tell/2, request/4, receiver/2, options/1, cut/1, settle/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([request/0, update/0]).

%% `mark': the write is a checkpoint, and `timers' is its cut; see quorate_writer. `plain': the
%% write was sent as a plain state with this number, and the chain may have begun with it.
-type request() :: {write, #{state := binary(), timers => quorate_timers:changes(),
                             expect => quorate:version() | undefined, seq => pos_integer(),
                             mark => quorate_writer:mark(), plain => pos_integer()}}
                 | {plan | put_timers, quorate_timers:changes()} | {receive_timers, pid()}
                 | {add, patches}.
-type update() :: {options, map()} | {child, pid()}.

-record(state, {id :: quorate:id(),
                epoch :: quorate:epoch(),
                sandbox :: pid(),
                counters :: quorate_node_table:counters(),
                store :: quorate_chain_store:store() | unloaded,
                loaded :: quorate:version() | undefined, % of the value that this process has read
                options = #{} :: map(),
                delivery = quorate_chain_timers:new() :: quorate_chain_timers:delivery(),
                %% Until the next write is acknowledged; the newest first.
                waiting = [] :: [{gen_server:from(), Until :: integer(), Answer :: term()}],
                timer :: reference() | undefined,     % for the next durable timer, or a retry
                checkpoint :: reference() | undefined, % the one that was asked for, or a pause
                is_stale = false :: boolean()}).      % no write will succeed any more

-define(BATCH_MAX, 64).
-define(GRACE_MS, 500).
-define(RETRY_MS, 500).
%% For a read or write in the background: enough for the largest state on a slow link.
-define(WRITE_MS, 70000).
-define(CUT_MS, 1000).
-define(CHECKPOINT_MS, 30000).
-define(CHECKPOINT_PAUSE_MS, 20).
%% The wall clock may be set.
-define(LOOK_MS, 10000).
-define(HIBERNATE_MS, 5000).

%% @doc Starts the writer of a sandbox, in the sandbox's process. Callers may start it from now on.
-spec start(quorate:id(), quorate:epoch(), {quorate_chain_store:store(), map()} | unloaded) -> ok.
start(Id, Epoch, Store) ->
    case spawn_writer(Id, Epoch, Store) of
        {ok, _} -> ok;
        error when Store =:= unloaded -> ok;
        error -> ok = stop(Id), start(Id, Epoch, Store)
    end.

%% @doc Kills the writer, and waits for its exit. Its write may still arrive.
-spec stop(quorate:id()) -> ok.
stop(Id) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} ->
            Ref = erlang:monitor(process, Writer),
            true = unlink(Writer),
            true = exit(Writer, kill),
            receive {'DOWN', Ref, process, _, _} -> ok end,
            quorate_node_table:delete_writer(Id, Writer);
        error ->
            ok
    end.

-spec tell(quorate:id(), update()) -> ok.
tell(Id, Update) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} -> gen_server:cast(Writer, Update);
        error -> ok
    end.

%% @doc Makes a request on the owner's node. `not_owner': the sandbox is a server.
-spec request(quorate:id(), quorate:epoch(), request(), pos_integer()) -> term().
request(Id, Epoch, Request, Timeout) ->
    Found = case quorate_node_table:writer(Id) of
                {ok, Pid, Epoch} -> {ok, Pid};
                _ -> on_demand(Id, Epoch)
            end,
    case Found of
        {ok, Writer} -> call(Writer, {Request, quorate_deadline:in(Timeout)}, Timeout + ?GRACE_MS);
        {error, Reason} -> {error, Reason}
    end.

%% @doc Returns the writer and the receiver of its timers, if the sandbox has timers.
-spec receiver(quorate:id(), timeout()) -> {ok, pid(), pid() | none} | none | {error, timeout}.
receiver(Id, Timeout) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} -> call(Writer, receiver, Timeout);
        error -> none
    end.

%% @doc Returns the options of a sandbox that has a writer, unless that is busy.
-spec options(quorate:id()) -> map().
options(Id) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} ->
            case call(Writer, options, ?CUT_MS) of
                {ok, Options} -> Options;
                {error, timeout} -> #{}
            end;
        error ->
            #{}
    end.

%% @doc Returns the changes of timers that belong to the caller's present state.
-spec cut(pid()) -> {ok, quorate_timers:changes()} | {error, timeout}.
cut(Writer) -> call(Writer, cut, ?CUT_MS).

%% @doc Removes the timers that were received, if the receiver is one of these suspended servers
%% and saves every change itself. Otherwise they would wake the sandbox again.
-spec settle(quorate:id(), [pid()]) -> ok.
settle(Id, Suspended) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, _} ->
            _ = call(Writer, {{settle, Suspended}, quorate_deadline:in(?CUT_MS)}, ?CUT_MS),
            ok;
        error ->
            ok
    end.

-spec init({quorate:id(), quorate:epoch(), {quorate_chain_store:store(), map()} | unloaded}) ->
          {ok, #state{}, timeout()} | ignore.
init({Id, Epoch, Given}) ->
    case quorate_node_table:add_writer(Id, Epoch) of
        {ok, #{sandbox := Sandbox, leader := Leader}, Counters} ->
            true = group_leader(Leader, self()),
            true = link(Sandbox),
            State = #state{id = Id, epoch = Epoch, sandbox = Sandbox, counters = Counters,
                           store = unloaded},
            case {Given, quorate_node_table:role(Counters)} of
                {{Store, Options}, _} ->
                    {ok, retry_if_dirty(State#state{store = Store, options = Options}), infinity};
                {unloaded, open} ->
                    {ok, State, infinity};
                {unloaded, _} ->
                    ok = quorate_node_table:delete_writer(Id, self()),
                    ignore
            end;
        error ->
            ignore
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}, timeout()}.
handle_call(receiver, From, #state{options = Options, delivery = Delivery} = State) ->
    next(answer(From, case is_map_key(timers, Options) of
                          true -> {ok, self(), quorate_chain_timers:receiver(Delivery)};
                          false -> none
                      end, State));
handle_call(options, From, #state{options = Options} = State) ->
    next(answer(From, {ok, Options}, State));
handle_call(cut, {Pid, _} = From, #state{delivery = Delivery} = State) ->
    next(answer(From, {ok, quorate_chain_timers:cut(Pid, Delivery)}, State));
handle_call({Request, Until}, From, Before) ->
    Prepared = case Until > quorate_deadline:now_ms() of
                   true -> prepare(Request, Until, Before);
                   false -> {error, timeout}
               end,
    case Prepared of
        {ok, State} -> next(carry_out(Request, From, Until, State));
        {error, Reason} -> next(answer(From, {error, Reason}, Before))
    end.

-spec handle_cast(update(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast({options, Options}, #state{store = unloaded} = State) ->
    next(load_or_retry(State#state{options = Options}));
handle_cast({options, Options}, State) ->
    next(fire(configure(Options, State)));
handle_cast({child, Child}, #state{delivery = Delivery} = State) ->
    case quorate_chain_timers:receiver(Delivery) of
        none -> next(put_receiver(Child, State));
        _ -> next(State)
    end.

-spec handle_info(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_info(timeout, State) ->
    next(flush(State));
handle_info({timeout, Timer, look}, #state{timer = Timer, store = unloaded} = State) ->
    next(load_or_retry(State));
handle_info({timeout, Timer, look}, #state{timer = Timer} = State) ->
    next(flush(State));
handle_info({timeout, Pause, checkpoint}, #state{checkpoint = Pause} = State) ->
    next(ask_checkpoint(State#state{checkpoint = undefined}));
handle_info({'DOWN', Ref, process, _, Reason}, #state{checkpoint = Ref} = State) ->
    Ms = case Reason of ok -> ?CHECKPOINT_PAUSE_MS; _ -> ?RETRY_MS end,
    next(State#state{checkpoint = erlang:start_timer(Ms, self(), checkpoint)});
handle_info({'DOWN', Ref, process, _, _}, #state{delivery = Delivery} = State) ->
    next(State#state{delivery = quorate_chain_timers:down(Ref, Delivery)});
handle_info(_, State) ->
    next(State).

%% Internals: in callers

spawn_writer(Id, Epoch, Store) ->
    case gen_server:start(?MODULE, {Id, Epoch, Store}, [{hibernate_after, ?HIBERNATE_MS}]) of
        {ok, Writer} -> {ok, Writer};
        _ when Store =:= unloaded -> error;
        _ -> case quorate_node_table:writer(Id) of
                 {ok, _, _} -> error;
                 error -> {ok, none} % the sandbox has a later epoch by now
             end
    end.

on_demand(Id, Epoch) ->
    Role = case quorate_node_table:counters(Id, Epoch) of
               {ok, Counters} -> quorate_node_table:role(Counters);
               error -> closed
           end,
    case Role of
        open ->
            case spawn_writer(Id, Epoch, unloaded) of
                {ok, Writer} -> {ok, Writer};
                _ -> running_writer(Id, Epoch)
            end;
        server -> {error, not_owner};
        closed -> running_writer(Id, Epoch)
    end.

running_writer(Id, Epoch) ->
    case quorate_node_table:writer(Id) of
        {ok, Writer, Epoch} -> {ok, Writer};
        _ -> {error, busy} % the child is about to start
    end.

call(Writer, Request, Timeout) ->
    try gen_server:call(Writer, Request, Timeout)
    catch exit:_ -> {error, timeout}
    end.

%% Internals: requests

%% The write begins once no more requests are waiting.
next(#state{waiting = []} = State) -> {noreply, State, infinity};
next(#state{waiting = Waiting} = State) when length(Waiting) < ?BATCH_MAX -> {noreply, State, 0};
next(State) -> next(flush(State)).

answer(From, Answer, State) ->
    ok = gen_server:reply(From, Answer),
    State.

%% A caller may know of a change of the options before this process does.
prepare(Request, Until, #state{store = unloaded} = State) ->
    Wanted = case Request of
                 {write, #{expect := _}} -> #{patches => true};
                 {add, patches} -> #{patches => auto};
                 _ -> #{}
             end,
    case load(Wanted, quorate_deadline:timeout(Until), State) of
        {error, not_chained} -> {error, {badarg, no_timers}};
        {error, Reason} -> {error, Reason};
        {ok, Loaded} -> prepare(Request, Until, Loaded)
    end;
prepare(Request, Until, #state{id = Id, options = Options} = State) ->
    case not is_map_key(timers, Options) andalso needs_timers(Request) of
        true ->
            case quorate_chain_store:read(Id, 0, quorate_deadline:timeout(Until)) of
                {ok, _, #{timers := _} = Current} -> {ok, configure(Current, State)};
                {ok, _, _} -> {error, {badarg, no_timers}};
                {error, Reason} -> {error, Reason}
            end;
        false ->
            {ok, State}
    end.

needs_timers({write, Write}) -> maps:get(timers, Write, #{}) =/= #{};
needs_timers({Kind, _}) -> Kind =/= settle andalso Kind =/= add.

%% Under its number it is a repetition or stale, as at a replica, and can't take effect twice.
carry_out({write, #{plain := Seq} = Write}, From, Until, #state{loaded = Loaded} = State)
  when Loaded >= {State#state.epoch, Seq} ->
    write(Write#{seq => Seq}, #{}, {From, Until}, State);
carry_out({write, #{mark := Mark} = Write}, From, Until, #state{counters = Counters} = State) ->
    case quorate_node_table:writes(Counters, begun) of
        Mark -> write(Write, #{}, {From, Until}, State);
        _ -> answer(From, superseded, State)
    end;
carry_out({write, Write}, {Pid, _} = From, Until, #state{store = Store} = State) ->
    Cut = quorate_chain_timers:cut(Pid, State#state.delivery),
    IsExpected = not is_map_key(expect, Write)
        orelse quorate_chain_store:is_at(map_get(expect, Write), Store),
    %% After its timeout the caller may have received more timers.
    case {Until > quorate_deadline:now_ms(), IsExpected} of
        {false, _} ->
            answer(From, {error, timeout}, State);
        {true, true} ->
            write(Write, Cut, {From, Until}, State);
        {true, false} ->
            wait({From, Until, {error, {conflict, quorate_chain_store:version(Store)}}}, State)
    end;
carry_out({plan, Changes}, From, Until, #state{store = Store, delivery = Delivery} = State) ->
    Planned = quorate_chain_timers:plan(Changes, Delivery),
    All = quorate_timers:change(quorate_chain_timers:planned(Planned),
                                quorate_chain_store:timers(Store)),
    case {has_checkpoints(State), quorate_timers:encode(All)} of
        {_, {error, Limit}} -> answer(From, {error, {badarg, Limit}}, State);
        {true, _} -> ask_checkpoint(answer(From, ok, State#state{delivery = Planned}));
        {false, _} -> write(#{}, Changes, {From, Until}, State)
    end;
carry_out({put_timers, Changes}, From, Until, #state{store = Store} = State) ->
    Timers = quorate_chain_store:timers(Store),
    case quorate_timers:change(Changes, Timers) of
        Timers -> answer(From, ok, State);
        _ -> write(#{}, Changes, {From, Until}, State)
    end;
carry_out({add, patches}, From, _, State) ->
    answer(From, ok, State);
carry_out({receive_timers, Pid}, From, _, State) ->
    answer(From, ok, put_receiver(Pid, State));
carry_out({settle, Suspended}, From, Until, #state{options = Options} = State) ->
    Receiver = quorate_chain_timers:receiver(State#state.delivery),
    Cut = quorate_chain_timers:cut(Receiver, State#state.delivery),
    case Options of
        #{checkpoint := manual} when map_size(Cut) > 0 ->
            case lists:member(Receiver, Suspended) of
                true -> write(#{}, Cut, {From, Until}, State);
                false -> answer(From, ok, State)
            end;
        #{} ->
            answer(From, ok, State)
    end.

%% The timers of the write come after those of the cut.
write(Write, Cut, {From, Until}, #state{store = Store, delivery = Before} = State) ->
    Given = maps:get(timers, Write, #{}),
    Changes = maps:merge(Cut, Given),
    Delivery = quorate_chain_timers:saved(Given, quorate_chain_timers:saved(Cut, Before)),
    Timers = quorate_timer_set:change(Changes, quorate_chain_store:timer_set(Store)),
    case quorate_chain_store:put((maps:with([state, seq], Write))#{timers => Timers}, Store) of
        {ok, Next} ->
            #{version := Version} = quorate_chain_store:written(Next),
            wait({From, Until, {written, Version}},
                 State#state{store = Next, delivery = Delivery});
        {error, Reason} ->
            answer(From, {error, Reason}, State)
    end.

wait(Waiter, #state{waiting = Waiting} = State) -> State#state{waiting = [Waiter | Waiting]}.

%% Internals: the store

load(Wanted, Timeout, #state{id = Id, epoch = Epoch} = State) ->
    case quorate_chain_store:load(Id, Epoch, Wanted, Timeout) of
        {ok, Store, Options} ->
            #{version := Version} = quorate_chain_store:written(Store),
            {ok, fire(State#state{store = Store, loaded = Version, options = Options})};
        {error, Reason} ->
            {error, Reason}
    end.

load_or_retry(State) ->
    case load(#{}, ?WRITE_MS, State) of
        {ok, Loaded} -> Loaded;
        {error, _} -> look_in(?RETRY_MS, State)
    end.

configure(Options, #state{store = Store, options = Before} = State) ->
    Merged = maps:merge(Before, Options),
    State#state{store = quorate_chain_store:configure(Merged, Store), options = Merged}.

flush(#state{store = Store, waiting = Waiting} = State) ->
    Timeout = case Waiting of
                  [] -> ?WRITE_MS;
                  _ -> quorate_deadline:timeout(lists:max([Until || {_, Until, _} <- Waiting]))
              end,
    {Result, Next} = quorate_chain_store:flush(Timeout, Store),
    lists:foreach(fun({From, _, Answer}) -> gen_server:reply(From, result(Result, Answer, Next))
                  end, lists:reverse(Waiting)),
    retry_if_dirty(fire(State#state{store = Next, waiting = [], is_stale = is_stale(Result)})).

result(ok, {written, Version}, Store) ->
    {ok, (quorate_chain_store:written(Store))#{version := Version}};
result(ok, Answer, _) -> Answer;
result(Error, _, _) -> Error.

is_stale({error, {stale_epoch, _}}) -> true;
is_stale(Result) -> Result =:= {error, not_found}.

retry_if_dirty(#state{store = Store, is_stale = IsStale} = State) ->
    case quorate_chain_store:is_dirty(Store) andalso not IsStale of
        true -> look_in(?RETRY_MS, State);
        false -> State
    end.

%% Internals: timers

put_receiver(Pid, #state{delivery = Delivery} = State) ->
    fire(State#state{delivery = quorate_chain_timers:put_receiver(Pid, Delivery)}).

fire(#state{store = unloaded} = State) ->
    State;
fire(#state{store = Store, delivery = Delivery} = State) ->
    case quorate_chain_store:is_dirty(Store) of
        true ->
            State;
        false ->
            {Ms, Next} = quorate_chain_timers:fire(quorate_chain_store:timer_set(Store), Delivery),
            ask_checkpoint(look_in(Ms, State#state{delivery = Next}))
    end.

look_in(Ms, #state{timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State#state{timer = case Ms of
                            infinity -> undefined;
                            _ -> erlang:start_timer(min(Ms, ?LOOK_MS), self(), look)
                        end}.

has_checkpoints(#state{options = Options}) -> is_map(maps:get(checkpoint, Options, none)).

ask_checkpoint(#state{checkpoint = undefined, sandbox = Sandbox, is_stale = false} = State) ->
    case quorate_chain_timers:is_unsaved(State#state.delivery) andalso has_checkpoints(State) of
        true ->
            Request = {checkpoint, quorate_deadline:in(?CHECKPOINT_MS)},
            {_, Ref} = spawn_monitor(erlang, apply, [fun exit_with_answer/2, [Sandbox, Request]]),
            State#state{checkpoint = Ref};
        false ->
            State
    end;
ask_checkpoint(State) ->
    State.

-spec exit_with_answer(pid(), term()) -> no_return().
exit_with_answer(Sandbox, Request) -> exit(call(Sandbox, Request, ?CHECKPOINT_MS)).
