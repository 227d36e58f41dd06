%% SPDX-License-Identifier: Apache-2.0
%% What the group `locks' asks of each system, and what its callers do with that on plain nodes.
-module(bench_lock).

-export([caller/3, waiter/3, holder/3, standby/3, renewer/3]).

-export_type([system/0, result/0]).

%% A module with these callbacks, and the address of one of its members.
-type system() :: {module(), Address :: term()}.
-type lock() :: term().
-type result() :: #{renewals := non_neg_integer(), expired := non_neg_integer()}.

%% Once for each process.
-callback connect(Address :: term()) -> ok.
%% What a caller prepares once for an id, before it acquires the lock.
-callback new(Id :: binary(), TtlMs :: pos_integer()) -> lock().
%% Takes a free lock, and reads its state.
-callback acquire(lock()) -> {lock(), State :: binary() | none}.
%% The same for a lock that may be held.
-callback take_over(lock()) -> {lock(), State :: binary() | none}.
%% Takes a free lock that has no state.
-callback take(lock()) -> lock().
%% Queues for such a lock with one request, and releases it.
-callback take_turn(lock()) -> ok.
%% Fails unless the lock protects the write.
-callback write(lock(), binary()) -> lock().
-callback renew(lock()) -> ok | expired.
-callback release(lock()) -> ok.

-define(STATE_BYTES, 1024).
-define(LONG_TTL_MS, 60000).
%% Enough for a standby to begin waiting.
-define(HOLD_MS, 20).

%% Prepares, and then repeats its work until the time in the message `go'. Returns how often it
%% did, and its rate.
-spec caller(system(), binary(), cycle | write | ephemeral) ->
          {pos_integer(), PerSecond :: float()}.
caller({Module, Address}, Id, Work) ->
    ok = Module:connect(Address),
    First = prepare(Work, Module, Module:new(Id, ?LONG_TTL_MS)),
    Until = await_go(),
    Start = now_us(),
    {Count, Last} = repeat(fun(Held) -> work(Work, Module, Held) end, First, Until, 1),
    Rate = Count * 1.0e6 / (now_us() - Start),
    ok = Module:release(Last),
    {Count, Rate}.

prepare(ephemeral, Module, Free) ->
    Module:take(Free);
prepare(_, Module, Free) ->
    {Lock, _} = Module:acquire(Free),
    Module:write(Lock, next_state()).

work(ephemeral, Module, Lock) ->
    ok = Module:release(Lock),
    Module:take(Lock);
work(write, Module, Lock) ->
    Module:write(Lock, next_state());
work(cycle, Module, Lock) ->
    ok = Module:release(Lock),
    {Acquired, _} = Module:acquire(Lock),
    Module:write(Acquired, next_state()).

repeat(Work, Lock, Until, Count) ->
    Next = Work(Lock),
    case now_us() < Until of
        true -> repeat(Work, Next, Until, Count + 1);
        false -> {Count, Next}
    end.

%% The same for one of many callers that take turns on the id `Shared'.
-spec waiter(system(), binary(), Shared :: binary()) -> {pos_integer(), PerSecond :: float()}.
waiter({Module, Address}, _OwnId, Shared) ->
    ok = Module:connect(Address),
    Free = Module:new(Shared, ?LONG_TTL_MS),
    Until = await_go(),
    Start = now_us(),
    {Count, _} = repeat(fun(_) -> ok = Module:take_turn(Free) end, ok, Until, 1),
    {Count, Count * 1.0e6 / (now_us() - Start)}.

%% Holds the lock while a standby waits, and tells the driver when it has sent its last request.
%% After `renew' it stays, to be killed.
-spec holder(system(), binary(), {release | renew, TtlMs :: pos_integer()}) -> no_return().
holder({Module, Address}, Id, {Last, TtlMs}) ->
    ok = Module:connect(Address),
    hold(Module, Module:new(Id, TtlMs), Last).

hold(Module, Free, Last) ->
    {Driver, Standby} = receive {hold, From, To} -> {From, To} end,
    {Lock, _} = Module:acquire(Free),
    State = next_state(),
    Written = Module:write(Lock, State),
    Standby ! {take_over, Driver, State},
    timer:sleep(?HOLD_MS),
    SentAt = now_us(),
    ok = Module:Last(Written),
    Driver ! {self(), SentAt},
    hold(Module, Written, Last).

%% Tells the driver when it had the lock and the holder's state.
-spec standby(system(), binary(), none) -> no_return().
standby({Module, Address}, Id, none) ->
    ok = Module:connect(Address),
    stand_by(Module, Module:new(Id, ?LONG_TTL_MS)).

stand_by(Module, Free) ->
    {Driver, Expected} = receive {take_over, From, Saved} -> {From, Saved} end,
    {Lock, State} = Module:take_over(Free),
    HeldAt = now_us(),
    true = State =:= Expected orelse Module =:= bench_lock_global,
    ok = Module:release(Lock),
    Driver ! {self(), HeldAt},
    stand_by(Module, Lock).

%% Renews each of its locks once in every period, evenly spread. It acquires them during the first
%% periods, so that no system has to take them all at once. Counts the renewals of the others.
-spec renewer(system(), binary(), map()) -> result().
renewer({Module, Address}, Prefix, #{locks := Count, period_ms := PeriodMs, ttl_ms := TtlMs,
                                     filling := Filling, measured := Measured}) ->
    ok = Module:connect(Address),
    SlotUs = PeriodMs * 1000 div Count,
    Start = await_go() + rand:uniform(SlotUs),
    Visit = fun(Slot, {Locks, Result}) ->
        sleep_until(Start + Slot * SlotUs),
        {Period, N} = {Slot div Count, Slot rem Count},
        case Locks of
            #{N := Lock} ->
                {Locks, count(Module:renew(Lock), Period >= Filling, Result)};
            #{} when N rem Filling =:= Period ->
                Id = <<Prefix/binary, "-", (integer_to_binary(N))/binary>>,
                {Lock, none} = Module:acquire(Module:new(Id, TtlMs)),
                {Locks#{N => Lock}, Result};
            #{} ->
                {Locks, Result}
        end
    end,
    Slots = lists:seq(0, (Filling + Measured) * Count - 1),
    {_, Total} = lists:foldl(Visit, {#{}, #{renewals => 0, expired => 0}}, Slots),
    Total.

count(ok, true, #{renewals := Count} = Result) -> Result#{renewals := Count + 1};
count(ok, false, Result) -> Result;
count(expired, _, #{expired := Count} = Result) -> Result#{expired := Count + 1}.

%% The driver asks once this process is ready, and names a time when all are.
await_go() ->
    receive {ready, Driver} -> Driver ! {self(), ready} end,
    receive {go, Time} -> Time end.

next_state() -> bench_server:next_value(?STATE_BYTES).

sleep_until(Time) -> timer:sleep(max(0, (Time - now_us()) div 1000)).

%% All nodes share this machine's clock.
now_us() -> os:system_time(microsecond).
