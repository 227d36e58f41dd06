%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The locks of local mode, with the results of a member (c_src/node/locks/). Runs in the
%% process {@link quorate_local}, which passes on the messages that begin with this module's name.
%%
%% As in a cluster, a lock is stored as a sandbox with the option `lock'. Its holder ran on this
%% node, so all locks are free after a restart.
%%
%% Calls return `{Answer | later, Locks, Store}', and throw `{error, Reason}' before they change
%% anything.
-module(quorate_local_locks).

-export([is_stored_lock/1, new/2, counts/1, call/5, event/3]).

-export_type([locks/0]).

-record(lock, {id :: quorate:id(),
               number :: quorate_local_store:key() | ephemeral, % names its files
               epoch :: quorate:epoch(),
               seq = 0 :: non_neg_integer(),     % of the last write under that epoch
               ttl :: pos_integer(),
               holder :: term(),
               was_acquired :: boolean(),
               expiry :: reference() | undefined, % its timer, while it is held
               since :: integer() | undefined,    % when it was granted
               waiters = queue:new() :: queue:queue(reference()),
               standbys = [] :: [reference()]}).

%% A call of acquire_lock or await_unlock. Its key is the monitor of its caller, or of its ticket
%% (quorate_lock_renewer).
-record(waiter, {id :: quorate:id(),
                 from :: gen_server:from(),
                 options :: map(),
                 since :: integer(),
                 timer :: reference()}).

-record(locks, {records = #{} :: #{quorate:id() => #lock{}},
                waiters = #{} :: #{reference() => #waiter{}}}).

-opaque locks() :: #locks{}.
-type store() :: quorate_local_store:store().

-define(TTL_MS, 10000).
-define(TTL_MIN_MS, 1000).
-define(AWAIT_MS, 3600000).
-define(STATE_MAX, 64 * 1024 * 1024).
-define(LIST_MAX, 10000).
-define(FOR_SANDBOXES, [create_sandbox, ensure_sandbox, sandbox, specification, change_sandbox,
                        move_sandbox, checkpoint_now, pin, unpin, sleep, wake, write_chain,
                        delete_state, state_history, revert_state, timers]).
-define(NOT_A_SANDBOX, <<"this id has the state of a lock or of replicate_state/2; use another id, "
                         "or delete that state with quorate:stop_sandbox/1">>).

-spec is_stored_lock({pos_integer(), map()}) -> boolean().
is_stored_lock({_, #{options := Options}}) -> is_map_key(lock, Options).

%% @doc Takes the stored records. An ephemeral one has come with a backup.
-spec new([{pos_integer(), map()}], store()) -> locks().
new(Stored, Store) ->
    _ = [quorate_local_store:delete_sandbox(Number, Store)
         || {Number, #{options := #{lock := #{ephemeral := true}}}} <- Stored],
    Locks = [{Id, #lock{id = Id, number = Number, epoch = Epoch, ttl = map_get(ttl, Option),
                        was_acquired = map_get(was_acquired, Option)}}
             || {Number, #{id := Id, epoch := Epoch, options := #{lock := Option}}} <- Stored,
                not is_map_key(ephemeral, Option)],
    #locks{records = maps:from_list(Locks)}.

-spec counts(locks()) -> #{locks | locks_held => non_neg_integer()}.
counts(#locks{records = Records}) ->
    #{locks => map_size(Records),
      locks_held => length([Lock || Lock <- maps:values(Records), is_held(Lock)])}.

%% @doc Answers the functions of locks, and other calls that name a lock. `none': it is neither.
-spec call({atom(), [term()]}, gen_server:from(), IsSandbox :: fun((term()) -> boolean()), locks(),
           store()) -> {term() | later, locks(), store()} | none.
call({acquire_lock, [Id, Given]}, From, IsSandbox, Locks, Store) ->
    Options = quorate_local_input:options(Given, [ttl, holder, rf, wait, ephemeral, ticket]),
    ok = refuse_if(IsSandbox(Id), already_exists),
    acquire(quorate_local_input:id(Id), Options, From, Locks, Store);
call({replicate_state, [Id, State]}, _, IsSandbox, Locks, Store) ->
    ok = refuse_if(IsSandbox(Id), {badarg, needs_epoch}),
    write_unowned(quorate_local_input:id(Id), State, Locks, Store);
call({Function, [Id, Epoch, Given]}, From, _, Locks, Store)
  when Function =:= renew_lock; Function =:= release_lock; Function =:= await_unlock ->
    Lock = held(quorate_local_input:id(Id), quorate_local_input:epoch(Epoch), Locks),
    about_epoch({Function, quorate_local_input:options(Given, []), From}, Lock, Locks, Store);
call({locks, [Given]}, _, _, Locks, Store) ->
    Options = quorate_local_input:options(Given, [limit, 'after', prefix, consistency]),
    {list(Options, Locks), Locks, Store};
call({lock_info, [Id | _]}, _, IsSandbox, Locks, Store) ->
    ok = refuse_if(IsSandbox(Id),
                   {badarg, {not_a_lock, <<"this id is a sandbox; use quorate:sandbox/1">>}}),
    {{ok, row(find(Id, Locks))}, Locks, Store};
call({Function, [Id | Args]}, _, _, Locks, Store) ->
    case is_about_id(Function) andalso has(Id, Locks) of
        true -> about_record(Function, Args, find(Id, Locks), Locks, Store);
        false -> none
    end;
call(_, _, _, _, _) ->
    none.

%% @doc Handles the end of a lock, of a wait, or of a waiting process.
-spec event(tuple(), locks(), store()) -> {locks(), store()}.
event({timeout, Timer, {?MODULE, {expiry, Id}}}, #locks{records = Records} = Locks, Store) ->
    case Records of
        #{Id := #lock{expiry = Timer} = Lock} -> unlock(Lock, Locks, Store);
        #{} -> {Locks, Store}
    end;
event({timeout, _, {?MODULE, {wait, Monitor}}}, Locks, Store) ->
    {leave(Monitor, Locks), Store};
event({?MODULE, Monitor, process, _, _}, Locks, Store) ->
    {leave(Monitor, Locks), Store}.

%% Internals: records

refuse_if(true, Reason) -> throw({error, Reason});
refuse_if(false, _) -> ok.

check(ok) -> ok;
check({error, Reason}) -> throw({error, Reason}).

is_held(#lock{expiry = Timer}) -> Timer =/= undefined.

has(_, #locks{records = Records}) when map_size(Records) =:= 0 ->
    false;
has(Given, #locks{records = Records}) ->
    case quorate_node_table:id(quorate_input:id(Given)) of
        {ok, Id} -> is_map_key(Id, Records);
        error -> false
    end.

find(Id, #locks{records = Records}) ->
    case maps:find(quorate_local_input:id(Id), Records) of
        {ok, Lock} -> Lock;
        error -> throw({error, not_found})
    end.

held(Id, Epoch, #locks{records = Records}) ->
    case Records of
        #{Id := #lock{epoch = Epoch, expiry = Timer} = Lock} when Timer =/= undefined -> Lock;
        #{} -> ended
    end.

put_lock(#lock{id = Id} = Lock, #locks{records = Records} = Locks) ->
    Locks#locks{records = Records#{Id => Lock}}.

remove(#lock{id = Id}, #locks{records = Records} = Locks) ->
    Locks#locks{records = maps:remove(Id, Records)}.

%% Returns the record of an id under a new epoch. It is stored, unless it is ephemeral.
next_record(Id, #{ttl := Ttl, was_acquired := WasAcquired} = Option, IsEphemeral, Locks, Before) ->
    {Epoch, Store} = case quorate_local_store:next_epoch(Before) of
                         {ok, Next, After} -> {Next, After};
                         {error, Reason} -> throw({error, Reason})
                     end,
    Number = case Locks#locks.records of
                 #{Id := #lock{number = Known}} -> Known;
                 #{} when IsEphemeral -> ephemeral;
                 #{} -> quorate_local_store:key(Id, Epoch)
             end,
    Record = #{id => Id, spec => term_to_binary(quorate_lock), options => #{lock => Option},
               epoch => Epoch, pinned => false, sleeps => true},
    _ = Number =:= ephemeral orelse check(quorate_local_store:put_sandbox(Number, Record, Store)),
    {#lock{id = Id, number = Number, epoch = Epoch, ttl = Ttl, was_acquired = WasAcquired}, Store}.

row(#lock{number = Number} = Lock) ->
    Row = #{id => Lock#lock.id, status => unlocked, epoch => Lock#lock.epoch, holder => undefined,
            ttl => Lock#lock.ttl, was_acquired => Lock#lock.was_acquired},
    case is_held(Lock) of
        true when Number =:= ephemeral -> (held_row(Row, Lock))#{ephemeral => true};
        true -> held_row(Row, Lock);
        false -> Row
    end.

held_row(Row, #lock{holder = Holder, since = Since, waiters = Waiters}) ->
    Row#{status := locked, holder := Holder, age => quorate_deadline:now_ms() - Since,
         waiters => queue:len(Waiters)}.

list(Options, #locks{records = Records}) ->
    [After, Prefix] = [case maps:get(Key, Options, <<>>) of
                           None when None =:= <<>>; None =:= [] -> <<>>;
                           Id -> quorate_local_input:id(Id)
                       end || Key <- ['after', prefix]],
    Ids = [Id || Id <- lists:sort(maps:keys(Records)), Id > After,
                 binary:longest_common_prefix([Id, Prefix]) =:= byte_size(Prefix)],
    [row(map_get(Id, Records))
     || Id <- lists:sublist(Ids, min(maps:get(limit, Options, ?LIST_MAX), ?LIST_MAX))].

locked(#lock{epoch = Epoch, holder = Holder}) ->
    {error, {locked, #{epoch => Epoch, holder => Holder}}}.

%% Internals: holders

acquire(Id, Options, From, #locks{records = Records} = Locks, Store) ->
    Wait = maps:get(wait, Options, 0),
    case Records of
        #{Id := #lock{expiry = Timer} = Lock} when Timer =/= undefined, Wait =:= 0 ->
            {locked(Lock), Locks, Store};
        #{Id := #lock{expiry = Timer, waiters = Waiters} = Lock} when Timer =/= undefined ->
            {Key, Next} = add_waiter(Id, From, Options, Wait, Locks),
            {later, put_lock(Lock#lock{waiters = queue:in(Key, Waiters)}, Next), Store};
        #{} ->
            grant(Id, Options, 0, Locks, Store)
    end.

grant(Id, Options, Waited, Locks, Before) ->
    Option = #{ttl => maps:get(ttl, Options, ?TTL_MS), was_acquired => true},
    {Lock, Store} = next_record(Id, Option, maps:get(ephemeral, Options, false), Locks, Before),
    Extras = #{waited => Waited, ephemeral => Lock#lock.number =:= ephemeral},
    Asked = [Key || {Name, Key} <- [{wait, waited}, {ephemeral, ephemeral}],
                    is_map_key(Name, Options)],
    Grant = (maps:with(Asked, Extras))#{epoch => Lock#lock.epoch, ttl => Lock#lock.ttl},
    Answer = case state(Lock, Store) of
                 {ok, State, _} -> Grant#{state => State};
                 {error, not_found} -> Grant
             end,
    Held = extend(Lock#lock{holder = maps:get(holder, Options, undefined),
                            since = quorate_deadline:now_ms()}),
    {{ok, Answer}, put_lock(Held, Locks), Store}.

extend(#lock{id = Id, ttl = Ttl, expiry = Earlier} = Lock) ->
    _ = Earlier =:= undefined orelse erlang:cancel_timer(Earlier),
    Lock#lock{expiry = erlang:start_timer(Ttl, self(), {?MODULE, {expiry, Id}})}.

about_epoch({renew_lock, _, _}, ended, Locks, Store) ->
    {{error, expired}, Locks, Store};
about_epoch(_, ended, Locks, Store) ->
    {ok, Locks, Store};
about_epoch({renew_lock, _, _}, Lock, Locks, Store) ->
    {ok, put_lock(extend(Lock), Locks), Store};
about_epoch({release_lock, _, _}, Lock, Before, Store) ->
    {Locks, Next} = unlock(Lock, Before, Store),
    {ok, Locks, Next};
about_epoch({await_unlock, Options, From}, #lock{standbys = Others} = Lock, Locks, Store) ->
    {Key, Next} = add_waiter(Lock#lock.id, From, Options, ?AWAIT_MS, Locks),
    {later, put_lock(Lock#lock{standbys = [Key | Others]}, Next), Store}.

unlock(#lock{id = Id, number = Number, waiters = Waiters} = Lock, Before, Store) ->
    _ = erlang:cancel_timer(Lock#lock.expiry),
    Told = lists:foldl(fun(Key, Acc) -> answer(Key, ok, Acc) end, Before, Lock#lock.standbys),
    Locks = case Number of
                ephemeral -> remove(Lock, Told);
                _ -> put_lock(Lock#lock{expiry = undefined, waiters = queue:new(), standbys = []},
                              Told)
            end,
    pass_on(Id, queue:out(Waiters), Locks, Store).

pass_on(_, {empty, _}, Locks, Store) ->
    {Locks, Store};
pass_on(Id, {{value, Key}, Others}, Locks, Store) ->
    #waiter{options = Options, since = Since} = map_get(Key, Locks#locks.waiters),
    try grant(Id, Options, max(quorate_deadline:now_ms() - Since - 1, 0), Locks, Store) of
        {Answer, Granted, Next} ->
            Lock = find(Id, Granted),
            {answer(Key, Answer, put_lock(Lock#lock{waiters = Others}, Granted)), Next}
    catch
        throw:{error, _} = Error -> pass_on(Id, queue:out(Others), answer(Key, Error, Locks), Store)
    end.

%% Internals: waiters

add_waiter(Id, {Caller, _} = From, Options, Ms, #locks{waiters = Waiters} = Locks) ->
    Key = erlang:monitor(process, maps:get(ticket, Options, Caller), [{tag, ?MODULE}]),
    Timer = erlang:start_timer(min(Ms, maps:get(timeout, Options, Ms)), self(),
                               {?MODULE, {wait, Key}}),
    Waiter = #waiter{id = Id, from = From, options = Options, timer = Timer,
                     since = quorate_deadline:now_ms()},
    {Key, Locks#locks{waiters = Waiters#{Key => Waiter}}}.

answer(Key, Answer, #locks{waiters = Waiters} = Locks) ->
    {#waiter{from = From, timer = Timer}, Rest} = maps:take(Key, Waiters),
    true = erlang:demonitor(Key, [flush]),
    _ = erlang:cancel_timer(Timer),
    ok = gen_server:reply(From, Answer),
    Locks#locks{waiters = Rest}.

leave(Key, #locks{waiters = Waiters} = Locks) ->
    case Waiters of
        #{Key := #waiter{id = Id, options = Options}} ->
            #lock{waiters = Queue, standbys = Standbys} = Lock = find(Id, Locks),
            Left = Lock#lock{waiters = queue:delete(Key, Queue), standbys = Standbys -- [Key]},
            answer(Key, refusal(Options, Lock), put_lock(Left, Locks));
        #{} ->
            Locks
    end.

refusal(#{wait := Wait, timeout := Timeout}, _) when Timeout =< Wait -> {error, timeout};
refusal(#{wait := _}, Lock) -> locked(Lock);
refusal(#{}, _) -> {error, timeout}.

%% Internals: states

is_about_id(Function) ->
    lists:member(Function, [replicate_state, recover_state, get_state, stop_sandbox, retry_sandbox
                            | ?FOR_SANDBOXES]).

about_record(replicate_state, [Epoch, State | Given], Lock, Locks, Store) ->
    Options = quorate_local_input:options(hd(Given ++ [#{}]), [seq]),
    ok = refuse_if(Epoch =/= Lock#lock.epoch, {stale_epoch, Lock#lock.epoch}),
    ok = refuse_if(not is_map_key(seq, Options), {badarg, seq}),
    ok = refuse_if(not is_held(Lock), expired),
    ok = refuse_if(Lock#lock.number =:= ephemeral, {badarg, ephemeral}),
    write(Lock, map_get(seq, Options), encode(State), Locks, Store);
about_record(Function, _, Lock, Locks, Store)
  when Function =:= recover_state; Function =:= get_state ->
    {state(Lock, Store), Locks, Store};
about_record(stop_sandbox, _, #lock{expiry = undefined, number = Number} = Lock, Locks, Store) ->
    ok = check(quorate_local_store:delete_sandbox(Number, Store)),
    {ok, remove(Lock, Locks), Store};
about_record(stop_sandbox, _, Lock, Locks, Store) ->
    {locked(Lock), Locks, Store};
about_record(retry_sandbox, _, _, Locks, Store) ->
    {ok, Locks, Store};
about_record(_, _, _, _, _) ->
    throw({error, {badarg, {not_a_sandbox, ?NOT_A_SANDBOX}}}).

encode(State) -> quorate_local_input:bytes(State, ?STATE_MAX, {limit, size}).

write_unowned(Id, State, #locks{records = Records} = Locks, Before) ->
    Bytes = encode(State),
    case Records of
        #{Id := #lock{was_acquired = true}} ->
            throw({error, {badarg, needs_epoch}});
        #{} ->
            Option = #{ttl => ?TTL_MIN_MS, was_acquired => false},
            {Lock, Store} = next_record(Id, Option, false, Locks, Before),
            %% The record is stored now, even if its state can't be.
            try write(Lock, 1, Bytes, Locks, Store)
            catch throw:{error, _} = Error -> {Error, put_lock(Lock, Locks), Store}
            end
    end.

write(#lock{number = Number, epoch = Epoch, seq = Last} = Lock, Seq, Bytes, Locks, Store) ->
    ok = refuse_if(Seq < Last, {stale_version, {Epoch, Last}}),
    _ = Seq =:= Last
        orelse check(quorate_local_store:put_state(Number, {Epoch, Seq}, Bytes, Store)),
    {{ok, #{version => {Epoch, Seq}, replicas => 1, durability => majority_disk}},
     put_lock(Lock#lock{seq = Seq}, Locks), Store}.

%% As after a seal, a state has at least the epoch of its lock.
state(#lock{number = ephemeral}, _) ->
    {error, not_found};
state(#lock{number = Number, epoch = Epoch}, Store) ->
    case quorate_local_store:state(Number, Store) of
        {ok, {Version, Bytes}} -> quorate_local_history:state({max(Version, {Epoch, 0}), Bytes});
        {error, not_found} -> {error, not_found};
        {error, Reason} -> throw({error, Reason})
    end.
