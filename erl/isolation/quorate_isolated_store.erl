%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes the states and timers of an isolated sandbox, in its proxy. All that the sandbox has
%% chosen is stored as marked bytes (quorate_untrusted): a state, the key and the message of a
%% timer, and the request ids of a server.
%%
%% The proxy is the receiver of the timers. A write removes the timers that are no longer in its
%% receiver's mailbox (quorate_chain_timers). So during a write the proxy's mailbox has a message
%% for each timer that the receiver inside has not taken yet.
-module(quorate_isolated_store).

-export([new/2, carry_out/3, deliver/2, delivered/1, received/2]).
-export([pass/1, passed/1, taken/2, delete/1, crashed/2]).

-export_type([store/0]).

-record(store, {id :: quorate:id(),
                epoch :: quorate:epoch(),
                server = none :: {quorate_server_writer:storage(), module()} | none,
                %% The server's timer whose callback has begun, and whose effect is not saved.
                firing = none :: {Key :: term(), quorate_timers:timer()} | none,
                %% The casts and messages for the server, and how many it had taken at least.
                passed = 0 :: non_neg_integer(),
                taken = 0 :: integer(),
                may_relocate = true :: boolean(),
                %% The keys of timers that were set before the sandbox was isolated.
                plain_keys = #{} :: #{binary() => term()},
                count = 0 :: non_neg_integer(),                  % of delivered timers
                unreceived = #{} :: #{term() => pos_integer()}}). % their numbers, by key

-opaque store() :: #store{}.

%% The proxy does nothing else during a write.
-define(WRITE_MAX_MS, 120000).
-define(OUTBOX, '$outbox').
-define(DELETE_AFTER, '$delete_after').

%% @doc Also returns what the inside has to know of a server.
-spec new(quorate_spec:child(), map()) -> {store(), map()}.
new(#{start := {quorate_server, start_link, [#{found := Module} = Arguments]}},
    #{id := Id, epoch := Epoch, state := State} = Context) ->
    Storage = follow(Id, Arguments, quorate_server_writer:new(Context)),
    IsEmpty = case State of
                  {ok, {quorate_server, _, #{} = Value}} -> not is_map_key(state, Value);
                  _ -> State =:= undefined
              end,
    Start = quorate_server_table:add(Id, IsEmpty),
    ok = quorate_server_table:put_isolated(Id),
    {#store{id = Id, epoch = Epoch, server = {Storage, Module}},
     #{server => Start, module => Module, restore => quorate_server_writer:restore(Storage),
       timers => timers(Storage)}};
new(_, #{id := Id, epoch := Epoch} = Context) ->
    Keys = [{quorate_untrusted:key(Key), Key} || Key <- maps:get(timer_keys, Context, [])],
    {#store{id = Id, epoch = Epoch, plain_keys = maps:from_list(Keys)}, #{}}.

%% @doc Returns the answer for the inside. Exits if the outcome of a server's write is unknown.
-spec carry_out(quorate_frame:message(), Tail :: binary(), store()) -> {term(), store()} | error.
carry_out({write, Given, Timers, Received}, Bytes, #store{server = none} = Before) ->
    #store{id = Id, epoch = Epoch} = Store = received(Received, Before),
    Limited = maps:map(fun(timeout, Ms) -> min(Ms, ?WRITE_MAX_MS);
                          (_, Value) -> Value
                       end, Given),
    Options = case Timers of
                  [] -> Limited;
                  _ -> Limited#{timers => changes(Timers, Store)}
              end,
    Write = fun() -> write_state(Id, Epoch, quorate_untrusted:mark(Bytes), Options) end,
    {case Received of
         none -> elsewhere(Write);
         _ -> as_receiver(Write, Store)
     end, Store};
carry_out({timers, Timers}, _, #store{id = Id, epoch = Epoch} = Store) ->
    {quorate_writer:change_timers(Id, Epoch, changes(Timers, Store)), Store};
carry_out({write, _, _, _}, _, Store) ->
    {{error, not_owner}, Store};
carry_out({server_write, _, _, _} = Write, Bytes, #store{server = {_, _}} = Store) ->
    write(Write, Bytes, #{}, Store);
carry_out({with_outbox, Size, Write}, Bytes, #store{server = {_, _}} = Store) ->
    {Outbox, Rest} = split_binary(Bytes, Size),
    write(Write, Rest, #{outbox => quorate_untrusted:mark(Outbox)}, Store);
carry_out({firing, Bytes}, _, #store{server = {Storage, _}} = Store) ->
    %% A timer from before the server was isolated has a plain key.
    Found = [{Key, Timer} || {Key, Timer} <- maps:to_list(timers(Storage)),
                             Key =:= quorate_untrusted:mark(Bytes)
                                 orelse quorate_untrusted:key(Key) =:= Bytes],
    {ok, Store#store{firing = hd(Found ++ [none])}};
carry_out({relocate, Vsn}, _, #store{id = Id, server = {_, Module}, may_relocate = May} = Store) ->
    IsMoving = not May orelse quorate_server_worker:relocate(Id, Module, Vsn),
    {IsMoving, Store#store{may_relocate = not IsMoving}};
carry_out(has_pins, _, #store{server = {Storage, _}} = Store) ->
    {quorate_server_writer:has_pins(Storage), Store};
carry_out(renew_job_mark, _, #store{server = {Storage, _}} = Store) ->
    {quorate_server_writer:renew_job_mark(Storage), Store};
carry_out(recover, _, #store{id = Id} = Store) ->
    {quorate:recover_state(Id), Store};
carry_out(check_epoch, _, #store{id = Id, epoch = Epoch} = Store) ->
    {quorate:check_epoch(Id, Epoch), Store};
carry_out(sleep, _, #store{id = Id, server = Server} = Store) ->
    Answer = quorate:sleep(Id),
    _ = Answer =:= ok orelse Server =:= none orelse quorate_sleeper:sleep(Id, true),
    {Answer, Store};
carry_out(_, _, _) ->
    error.

%% @doc Notes that a timer is passed inside.
-spec deliver(Key :: term(), store()) -> store().
deliver(Key, #store{count = Count, unreceived = Unreceived} = Store) ->
    Store#store{count = Count + 1, unreceived = Unreceived#{Key => Count + 1}}.

%% @doc Returns the number of timers that were passed inside.
-spec delivered(store()) -> non_neg_integer().
delivered(#store{count = Count}) -> Count.

%% @doc Notes that the receiver inside has taken this many timers.
-spec received(non_neg_integer() | none, store()) -> store().
received(none, Store) ->
    Store;
received(Count, #store{unreceived = Unreceived} = Store) ->
    Store#store{unreceived = maps:filter(fun(_, Number) -> Number > Count end, Unreceived)}.

%% @doc Notes that a cast or a message is passed inside.
-spec pass(store()) -> store().
pass(#store{server = none} = Store) -> Store;
pass(#store{passed = Passed} = Store) -> publish(Store#store{passed = Passed + 1}).

-spec passed(store()) -> non_neg_integer().
passed(#store{passed = Passed}) -> Passed.

%% @doc Notes that the server has taken this many of them.
-spec taken(integer(), store()) -> store().
taken(Count, Store) -> publish(Store#store{taken = Count}).

%% @doc Deletes the state and the timers of a server that doesn't answer. Returns the exit reason
%% for the proxy. The request ids stay for a new virtual machine, which lets them expire; so a
%% server with request ids is removed only if it had no state, and no long ids. Its messages stay,
%% too.
-spec delete(store()) -> {ok, Reason :: term(), store()} | {error, term()}.
delete(#store{id = Id} = Store) ->
    case quorate:recover_state(Id) of
        {ok, {quorate_server, 1, #{requests := Requests} = Fields} = Value, _} ->
            Kept = case is_map_key(state, Fields) orelse may_have_long_ids(Requests) of
                       true -> encoded(Requests);
                       false -> <<>>
                   end,
            delete(Kept, quorate_outbox_return:delete({ok, Value}), Store);
        {ok, Value, _} -> delete(<<>>, quorate_outbox_return:delete({ok, Value}), Store);
        {error, Reason} when Reason =/= not_found -> {error, Reason};
        _ -> delete(<<>>, #{}, Store)
    end.

%% @doc Counts a failure of the timer that was running when the virtual machine ended.
-spec crashed(Reason :: term(), store()) -> ok.
crashed(Reason, #store{id = Id, server = {Storage, _}, firing = {Key, Timer}})
  when Reason =/= {isolated_vm, lease_expired} ->
    case timers(Storage) of
        #{Key := Timer} ->
            Later = quorate_timers:failed(os:system_time(millisecond), Timer),
            Timers = quorate_timer_set:change(#{Key => Later},
                                              quorate_server_writer:timers(Storage)),
            Written = quorate_server_writer:write_timers(Timers, Storage),
            logger:error("quorate: the virtual machine of server ~ts has ended during a timer, "
                         "which ~ts: ~0tP",
                         [quorate_log:text(Id),
                          case Written of {ok, _} -> "is postponed"; _ -> "stays due" end,
                          quorate_redact:term(Reason), 20]);
        #{} ->
            ok
    end;
crashed(_, _) ->
    ok.

%% Internals

timers(Storage) -> quorate_timer_set:timers(quorate_server_writer:timers(Storage)).

write_state(Id, Epoch, State, Options) ->
    case quorate_node_table:is_tree(Id) of
        true -> write_tree(Id, Epoch, State, Options);
        false -> quorate_writer:write(Id, Epoch, State, Options)
    end.

write_tree(Id, Epoch, State, Options) ->
    Write = fun() -> quorate_writer:write(Id, Epoch, State, Options) end,
    case quorate_writer:with_patches(Id, Epoch, State, quorate_client:timeout(Options), Write) of
        {ok, #{version := Version}} = Written ->
            ok = quorate_checkpoint_scheduler:acknowledged(Id, Version, State),
            Written;
        Error ->
            Error
    end.

write({server_write, deleted, Timers, DeleteAfter}, Bytes, Outbox, Store) ->
    write_after(fun quorate_server_writer:delete_history/1,
                {server_write, none, Timers, DeleteAfter}, Bytes, Outbox, Store);
write({server_write, {same_state, State}, Timers, DeleteAfter}, Bytes, Outbox, Store) ->
    write_after(fun quorate_server_writer:same_state/1,
                {server_write, State, Timers, DeleteAfter}, Bytes, Outbox, Store);
write({server_write, State, Timers, DeleteAfter}, Bytes, Outbox,
      #store{id = Id, server = {Storage, Module}} = Store) ->
    Value = server_value(State, Bytes, Outbox),
    Marked = lists:map(fun stored_timer/1, Timers),
    All = case DeleteAfter of
              none -> maps:from_list(Marked);
              _ -> maps:from_list([{?DELETE_AFTER, DeleteAfter} | Marked])
          end,
    Changes = maps:merge(maps:from_keys(maps:keys(timers(Storage)), cancel), All),
    Set = quorate_timer_set:change(Changes, quorate_server_writer:timers(Storage)),
    case quorate_server_writer:write(Value, erlang:external_size(Value), Set, Storage) of
        {ok, Written} ->
            ok = quorate_server_table:put_empty(Id, State =:= none),
            {ok, Store#store{server = {Written, Module}}};
        {refused, Reason} -> {{refused, Reason}, Store};
        {unknown, Reason} -> exit({not_saved, Reason})
    end.

%% What `Prepare' notes for this write must not outlast its refusal.
write_after(Prepare, Write, Bytes, Outbox, #store{server = {Storage, Module}} = Store) ->
    case write(Write, Bytes, Outbox, Store#store{server = {Prepare(Storage), Module}}) of
        {ok, Written} -> {ok, Written};
        {Refused, _} -> {Refused, Store}
    end.

%% The timer of the outbox has only counts, which members and operators read.
stored_timer(Timer) ->
    [Key, At, Message | Rest] = tuple_to_list(Timer),
    IsCount = fun(Count) -> is_integer(Count) andalso Count >= 0 andalso Count < 1 bsl 32 end,
    Decoded = case quorate_untrusted:key(?OUTBOX) of
                  Key -> quorate_untrusted:decode(Message);
                  _ -> not_the_outbox
              end,
    case Decoded of
        {ok, #{} = Given} ->
            Counts = maps:with([jobs, messages, projections, held, failed, failing], Given),
            Checked = maps:filter(fun(_, Count) -> IsCount(Count) end, Counts),
            Needs = maps:filter(fun(_, Is) -> Is =:= true end,
                                maps:with([job_options, job_states], Given)),
            {?OUTBOX, {At, maps:merge(Checked, Needs), 0}};
        _ ->
            {mark(Key), list_to_tuple([At, mark(Message) | Rest])}
    end.

publish(#store{id = Id, passed = Passed, taken = Taken} = Store) ->
    ok = quorate_server_table:put_passed(Id, Passed - Taken),
    Store.

delete(Requests, Outbox, Before) ->
    case write({server_write, deleted, [], none}, Requests, Outbox, Before) of
        {ok, #store{server = {Storage, _}} = Store} ->
            {ok, case Requests =:= <<>> andalso Outbox =:= #{}
                     andalso not quorate_server_writer:has_pins(Storage) of
                     true -> {shutdown, quorate_delete};
                     false -> {isolated_vm, deleted}
                 end, Store};
        {{refused, Reason}, _} ->
            {error, Reason}
    end.

may_have_long_ids(Requests) ->
    Now = quorate_clock:read(steady),
    case quorate_untrusted:open(Requests) of
        {ok, {_, #{} = Ids}} -> [Time || {Time, _} <- maps:values(Ids), Time > Now] =/= [];
        {ok, _} -> false;
        {error, _} -> true
    end.

encoded({'$quorate_isolated', Bytes}) -> Bytes;
encoded(Plain) -> quorate_untrusted:encode(Plain).

%% A copy, so that a stored key doesn't keep its whole frame.
mark(Bytes) -> quorate_untrusted:mark(binary:copy(Bytes)).

%% The options come from the module on this node's code path, which callers load as well.
follow(Id, #{found := Module} = Arguments, Storage) ->
    try quorate_server_options:read(Module) of
        {ok, Options} ->
            ok = quorate_server_worker:follow(Id, Arguments, Module, Options),
            quorate_server_writer:configure(Options, Storage);
        {error, {badarg, {module_not_in_app, _, _}} = Reason} ->
            exit(Reason); % the inside knows no releases
        {error, _} ->
            Storage
    catch
        _:_ -> Storage % the server reports it
    end.

server_value(State, Bytes, Outbox) ->
    {Saved, Requests} = case State of
                            {Vsn, Size} ->
                                {Front, Rest} = split_binary(Bytes, Size),
                                {Outbox#{vsn => Vsn, state => quorate_untrusted:mark(Front)}, Rest};
                            none ->
                                {Outbox, Bytes}
                        end,
    {quorate_server, 1, case Requests of
                            <<>> -> Saved;
                            _ -> Saved#{requests => quorate_untrusted:mark(Requests)}
                        end}.

changes(Timers, #store{plain_keys = Plain}) ->
    maps:from_list([{maps:get(Key, Plain, mark(Key)),
                     case At of cancel -> cancel; _ -> {At, mark(Message)} end}
                    || {Key, At, Message, _} <- Timers]).

as_receiver(Write, #store{unreceived = Unreceived}) ->
    Tag = make_ref(),
    Keys = maps:keys(Unreceived),
    lists:foreach(fun(Key) -> self() ! {quorate_timer, Key, Tag} end, Keys),
    Answer = Write(),
    lists:foreach(fun(_) -> receive {quorate_timer, _, Tag} -> ok end end, Keys),
    Answer.

%% A write by another process than the receiver removes no timers.
elsewhere(Write) ->
    Proxy = self(),
    {Pid, Ref} = spawn_monitor(fun() -> Proxy ! {self(), Write()} end),
    receive
        {Pid, Answer} -> true = erlang:demonitor(Ref, [flush]), Answer;
        {'DOWN', Ref, process, Pid, _} -> {error, timeout}
    end.
