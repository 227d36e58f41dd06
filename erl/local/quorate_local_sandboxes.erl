%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandboxes and states of local mode: what a cluster with one worker would do with them.
%% Runs in the process {@link quorate_local}, and sends the orders to the agent.
%%
%% Calls return `{Answer | later, Sandboxes}', and throw `{error, Reason}' before they change
%% anything.
-module(quorate_local_sandboxes).
-compile({no_auto_import, [put/2]}).

-export([new/2, store/1, put_store/2, has/2, next_epoch/1, counts/1, servers/1]).
-export([specification/2]).
-export([create/6, stop/3, sleep/2, wake/3, retry/2, change/3, pin/3, get/2, list/2]).
-export([write/5, write_chain/5, stored/2, delete_state/3, revert/5]).
-export([attached/2, lost/1, report/4, timeout/3]).

-export_type([sandboxes/0]).

-record(entry, {id :: quorate:id(),
              number :: quorate_local_store:key(), % names its files
              spec :: binary(),
              options :: map(),
              epoch :: quorate:epoch(),
              seq = 0 :: non_neg_integer(),       % of the last write under that epoch
              %% `dozing': ordered to go to sleep.
              status :: unplaced | starting | running | dozing | stopping | sleeping
                      | {failed, term()},
              pid :: pid() | undefined,
              is_pinned = false :: boolean(),
              has_run = false :: boolean(),
              failures = 0 :: non_neg_integer(),
              alarm = infinity :: pos_integer() | infinity, % `sleeping': its earliest timer
              revert = none :: quorate_local_history:revert() | none, % for its next start
              hold_timers = false :: boolean() | pos_integer(),       % the option of that revert
              timer :: reference() | undefined,   % repeats the order, or ends a pause or sleep
              waiting = [] :: [gen_server:from()]}). % until it runs; if `stopping', is gone

-record(sandboxes, {entries :: gb_trees:tree(quorate:id(), #entry{}),
                    store :: quorate_local_store:store(),
                    agent = none :: pid() | none}). % none: it accepts no sandboxes

-opaque sandboxes() :: #sandboxes{}.
-type answer() :: {term() | later, sandboxes()}.

-define(SPEC_MAX, 65536).
-define(STATE_MAX, 64 * 1024 * 1024).
-define(LIST_MAX, 10000).
-define(REPEAT_MS, 1000).
-define(FIRST_STARTS, 5).
-define(PAUSE_MAX_MS, 5000).
%% The wall clock may be set, and a laptop may be suspended.
-define(LOOK_MS, 10000).

-spec new(quorate_local_store:store(), [{pos_integer(), map()}]) -> sandboxes().
new(Store, Records) ->
    Entries = [{Id, await_alarm(#entry{id = Id, number = Number, spec = Spec, options = Options,
                                   epoch = Epoch, is_pinned = IsPinned, has_run = true,
                                   alarm = maps:get(alarm, Record, infinity),
                                   status = case Sleeps of
                                                true -> sleeping;
                                                false -> unplaced
                                            end})}
             || {Number, #{id := Id, spec := Spec, options := Options, epoch := Epoch,
                           pinned := IsPinned, sleeps := Sleeps} = Record} <- Records],
    #sandboxes{entries = gb_trees:from_orddict(lists:ukeysort(1, Entries)), store = Store}.

-spec store(sandboxes()) -> quorate_local_store:store().
store(#sandboxes{store = Store}) -> Store.

%% @doc Takes the store back from quorate_local_locks, which draws epochs from it too.
-spec put_store(quorate_local_store:store(), sandboxes()) -> sandboxes().
put_store(Store, All) -> All#sandboxes{store = Store}.

-spec has(term(), sandboxes()) -> boolean().
has(Id, #sandboxes{entries = Entries}) -> gb_trees:is_defined(quorate_local_input:id(Id), Entries).

-spec next_epoch(sandboxes()) -> {quorate:epoch(), sandboxes()}.
next_epoch(#sandboxes{store = Store} = All) ->
    case quorate_local_store:next_epoch(Store) of
        {ok, Epoch, Next} -> {Epoch, All#sandboxes{store = Next}};
        {error, Reason} -> throw({error, Reason})
    end.

-spec counts(sandboxes()) -> #{atom() => non_neg_integer()}.
counts(#sandboxes{entries = Entries}) ->
    Statuses = [Status || #entry{status = Status} <- gb_trees:values(Entries)],
    #{sandboxes => length(Statuses),
      sandboxes_sleeping => length([sleeping || sleeping <- Statuses]),
      sandboxes_failed => length([failed || {failed, _} <- Statuses])}.

%% @doc Returns the servers outside the scopes of tests, in the order of their ids.
-spec servers(sandboxes()) -> [quorate:sandbox()].
servers(#sandboxes{entries = Entries}) ->
    [row(Entry) || #entry{spec = Spec} = Entry <- gb_trees:values(Entries),
                   #{start := {quorate_server, _, [#{scope := <<>>}]}}
                       <- [quorate_etf:decode(Spec)]].

%% Calls about sandboxes

-spec create(create_sandbox | ensure_sandbox, term(), term(), term(), gen_server:from(),
             sandboxes()) -> answer().
create(Function, AnyId, Spec, Given, From, #sandboxes{entries = Entries} = Before) ->
    Id = quorate_local_input:id(AnyId),
    Options = quorate_local_input:sandbox_options(create, Given),
    Bytes = quorate_local_input:bytes(Spec, ?SPEC_MAX, spec),
    case {gb_trees:lookup(Id, Entries), Function} of
        {{value, Entry}, create_sandbox} ->
            {{error, {already_exists, row(Entry)}}, Before};
        {{value, _}, ensure_sandbox} ->
            wake(Id, From, Before);
        {none, _} ->
            {Number, All} = next_epoch(Before),
            Entry = #entry{id = Id, number = quorate_local_store:key(Id, Number), spec = Bytes,
                           options = Options, epoch = Number, status = unplaced, waiting = [From]},
            {later, start(saved(Entry, All), All)}
    end.

-spec stop(term(), gen_server:from(), sandboxes()) -> answer().
stop(Id, From, All) ->
    case find(Id, All) of
        #entry{status = stopping, waiting = Waiting} = Entry ->
            {later, put(Entry#entry{waiting = [From | Waiting]}, All)};
        Entry ->
            %% From here on a restart of the node doesn't bring it back.
            ok = check(quorate_local_store:delete_sandbox(Entry#entry.number, All#sandboxes.store)),
            Stopping = (tell({error, not_found}, Entry))#entry{status = stopping, waiting = [From]},
            case is_placed(Entry) of
                true -> {later, order(Stopping, All)};
                false -> {later, remove(Stopping, All)}
            end
    end.

-spec sleep(term(), sandboxes()) -> answer().
sleep(Id, All) ->
    case find(Id, All) of
        #entry{options = Options} when not is_map_key(checkpoint, Options) ->
            {{error, {badarg, no_checkpoint}}, All};
        #entry{is_pinned = true} -> {{error, pinned}, All};
        #entry{status = running} = Entry -> {ok, order(Entry#entry{status = dozing}, All)};
        #entry{status = Status} when Status =:= sleeping; Status =:= dozing -> {ok, All};
        #entry{} -> {{error, busy}, All}
    end.

-spec wake(term(), gen_server:from(), sandboxes()) -> answer().
wake(Id, From, All) ->
    case find(Id, All) of
        #entry{status = running} = Entry -> {{ok, row(Entry)}, All};
        #entry{status = stopping} -> {{error, busy}, All};
        #entry{status = {failed, Reason}} -> {{error, {start_failed, Reason}}, All};
        #entry{status = sleeping} = Entry ->
            {later, start(saved(Entry#entry{status = unplaced, waiting = [From]}, All), All)};
        #entry{waiting = Waiting} = Entry ->
            {later, put(Entry#entry{waiting = [From | Waiting]}, All)}
    end.

-spec retry(term(), sandboxes()) -> answer().
retry(Id, All) ->
    case find(Id, All) of
        #entry{status = Status} = Entry when Status =:= unplaced; element(1, Status) =:= failed ->
            {ok, start(Entry#entry{failures = 0}, All)};
        #entry{} ->
            {ok, All}
    end.

-spec change(term(), term(), sandboxes()) -> answer().
change(Id, Given, All) ->
    Changes = quorate_local_input:sandbox_options(change, Given),
    #entry{options = Before, spec = Spec} = Entry = existing(Id, All),
    ok = check_digest(Changes, digest(Spec)),
    Options = maps:merge(Before, maps:without([spec, if_spec], Changes)),
    quorate_spec:sleep_after(Options) =:= {error, no_checkpoint}
        andalso throw({error, {badarg, no_checkpoint}}),
    Bytes = case Changes of
                #{spec := New} -> quorate_local_input:bytes(New, ?SPEC_MAX, spec);
                #{} -> Spec
            end,
    Changed = saved(Entry#entry{options = Options, spec = Bytes}, All),
    ok = say(options, #{options => term_to_binary(Options), spec => Bytes}, Changed, All),
    case Changed#entry.status of
        {failed, _} when Bytes =/= Spec -> {ok, start(Changed#entry{failures = 0}, All)};
        unplaced when Bytes =/= Spec -> {ok, start(Changed#entry{failures = 0}, All)};
        _ -> {ok, put(Changed, All)}
    end.

-spec pin(term(), boolean(), sandboxes()) -> answer().
pin(Id, IsPinned, All) ->
    {ok, put(saved((existing(Id, All))#entry{is_pinned = IsPinned}, All), All)}.

-spec get(term(), sandboxes()) -> quorate:sandbox().
get(Id, All) -> row(find(Id, All)).

-spec specification(term(), sandboxes()) ->
          #{spec := term(), options := map(), digest := integer()}.
specification(Id, All) ->
    #entry{spec = Spec, options = Options} = find(Id, All),
    #{spec => quorate_etf:decode(Spec), options => Options, digest => digest(Spec)}.

-spec list(map(), sandboxes()) -> [quorate:sandbox()].
list(Options, #sandboxes{entries = Entries}) ->
    ok = quorate_local_warnings:of_range(Options),
    [After, Prefix] = [case maps:get(Key, Options, <<>>) of
                           None when None =:= <<>>; None =:= [] -> <<>>;
                           Id -> quorate_local_input:id(Id)
                       end || Key <- ['after', prefix]],
    take(gb_trees:next(gb_trees:iterator_from(max(<<After/binary, 0>>, Prefix), Entries)),
         min(?LIST_MAX, maps:get(limit, Options, ?LIST_MAX)), Prefix, Options).

%% Calls about states

-spec write(term(), term(), term(), map(), sandboxes()) -> answer().
write(Id, Epoch, State, Options, #sandboxes{store = Store} = All) ->
    #entry{seq = Last, number = Number} = Entry = plain(current(Id, Epoch, All)),
    Seq = maps:get(seq, Options, Last + 1),
    Seq < Last andalso throw({error, {stale_version, {Epoch, Last}}}),
    Bytes = quorate_local_input:bytes(State, ?STATE_MAX, {limit, size}),
    _ = Seq =:= Last
        orelse check(quorate_local_store:put_state(Number, {Epoch, Seq}, Bytes, Store)),
    {{ok, #{version => {Epoch, Seq}, replicas => 1, durability => majority_disk}},
     put(Entry#entry{seq = Seq}, All)}.

-spec write_chain(term(), quorate:version(), binary(), Base :: term(), sandboxes()) -> answer().
write_chain(Id, {Epoch, Seq} = Version, Bytes, Base, #sandboxes{store = Store} = All) ->
    #entry{seq = Last, number = Number} = Entry = current(Id, Epoch, All),
    Seq < Last andalso throw({error, {stale_version, {Epoch, Last}}}),
    Before = case Base of none -> none; _ -> element(1, stored(Id, All)) end,
    Value = quorate_local_history:append(Before, Epoch, Bytes, Base),
    ok = check(quorate_local_store:put_state(Number, Version, Value, Store)),
    {{ok, 0, 1, none}, put(Entry#entry{seq = Seq}, All)}.

%% @doc Returns the stored value and the options of a sandbox.
-spec stored(term(), sandboxes()) -> {quorate_history:stored(), map()}.
stored(Id, All) ->
    #entry{options = Options} = Entry = find(Id, All),
    case state(Entry, All) of
        {ok, Stored} -> {Stored, Options};
        {error, not_found} -> {none, Options};
        {error, Reason} -> throw({error, Reason})
    end.

-spec revert(term(), term(), map(), gen_server:from(), sandboxes()) -> answer().
revert(Id, At, Given, From, All) ->
    {Stored, Options} = stored(Id, All),
    #entry{status = Status, waiting = Waiting} = Before = existing(Id, All),
    Entry = Before#entry{revert = quorate_local_history:find(Stored, At, Options),
                     hold_timers = maps:get(hold_timers, Given, true),
                     waiting = [From | Waiting], failures = 0},
    case Status of
        starting -> {{error, busy}, All};
        _ when Status =:= running; Status =:= dozing ->
            {later, order(Entry#entry{status = dozing}, All)};
        _ -> {later, start(saved(Entry#entry{status = unplaced}, All), All)}
    end.

-spec delete_state(term(), term(), sandboxes()) -> ok | {error, term()}.
delete_state(Id, Epoch, #sandboxes{store = Store} = All) ->
    quorate_local_store:delete_state((plain(current(Id, Epoch, All)))#entry.number, Store).

%% Events of the agent

%% @doc Starts what has no owner, or with `none' starts nothing any more.
-spec attached(pid() | none, sandboxes()) -> sandboxes().
attached(none, All) ->
    All#sandboxes{agent = none};
attached(Agent, #sandboxes{entries = Entries} = All) ->
    lists:foldl(fun start/2, All#sandboxes{agent = Agent},
                [Entry || #entry{status = unplaced} = Entry <- gb_trees:values(Entries)]).

%% @doc The agent has killed all sandboxes.
-spec lost(sandboxes()) -> sandboxes().
lost(#sandboxes{entries = Entries} = All) ->
    lists:foldl(fun(Entry, Acc) -> reported(handed_over, lease_over, Entry, Acc) end,
                All#sandboxes{agent = none},
                lists:filter(fun is_placed/1, gb_trees:values(Entries))).

-spec report(atom(), {quorate:id(), quorate:epoch()}, term(), sandboxes()) -> sandboxes().
report(Kind, {Id, Epoch}, Detail, #sandboxes{entries = Entries} = All) ->
    case gb_trees:lookup(Id, Entries) of
        {value, #entry{epoch = Epoch} = Entry} ->
            case is_placed(Entry) of
                true -> reported(Kind, Detail, Entry, All);
                false -> All
            end;
        _ ->
            All
    end.

-spec timeout(reference(), quorate:id(), sandboxes()) -> sandboxes().
timeout(Timer, Id, #sandboxes{entries = Entries} = All) ->
    case gb_trees:lookup(Id, Entries) of
        {value, #entry{timer = Timer, status = unplaced} = Entry} -> start(Entry, All);
        {value, #entry{timer = Timer, status = sleeping} = Entry} -> look_at_alarm(Entry, All);
        {value, #entry{timer = Timer} = Entry} -> order(Entry, All);
        _ -> All
    end.

%% Internals

check(ok) -> ok;
check({error, Reason}) -> throw({error, Reason}).

digest(Spec) -> binary:decode_unsigned(binary_part(erlang:md5(Spec), 0, 8)).

check_digest(#{if_spec := Expected}, Digest) when Expected =/= Digest -> throw({error, busy});
check_digest(#{}, _) -> ok.

find(Id, #sandboxes{entries = Entries}) ->
    case gb_trees:lookup(quorate_local_input:id(Id), Entries) of
        {value, Entry} -> Entry;
        none -> throw({error, not_found})
    end.

existing(Id, All) ->
    case find(Id, All) of
        #entry{status = stopping} -> throw({error, not_found});
        Entry -> Entry
    end.

current(Id, Epoch, All) ->
    case find(Id, All) of
        #entry{epoch = Epoch} = Entry -> Entry;
        #entry{epoch = Current} -> throw({error, {stale_epoch, Current}})
    end.

plain(#entry{options = Options} = Entry) ->
    quorate_chain:is_chained(Options) andalso throw({error, not_owner}),
    Entry.

%% The servers of an explored test are woken by its scheduler, which has its own clock.
await_alarm(#entry{id = Id, status = sleeping, alarm = Alarm} = Entry) when is_integer(Alarm) ->
    case quorate_explore_hooks:is_explored(Id) of
        true -> in(never, Entry);
        false -> in(max(0, min(?LOOK_MS, Alarm - os:system_time(millisecond))), Entry)
    end;
await_alarm(Entry) ->
    in(never, Entry).

look_at_alarm(#entry{alarm = Alarm} = Entry, All) ->
    case Alarm =< os:system_time(millisecond) of
        true ->
            Woken = Entry#entry{status = unplaced},
            case save(Woken, All) of
                ok -> start(Woken, All);
                {error, _} -> put(in(?REPEAT_MS, Entry), All)
            end;
        false ->
            put(await_alarm(Entry), All)
    end.

put(#entry{id = Id} = Entry, #sandboxes{entries = Entries} = All) ->
    All#sandboxes{entries = gb_trees:enter(Id, Entry, Entries)}.

remove(#entry{id = Id, number = Number} = Entry,
       #sandboxes{entries = Entries, store = Store} = All) ->
    _ = quorate_local_store:delete_sandbox(Number, Store),
    _ = tell(case Entry#entry.status of stopping -> ok; _ -> {error, not_found} end,
             in(never, Entry)),
    All#sandboxes{entries = gb_trees:delete(Id, Entries)}.

saved(Entry, All) ->
    ok = check(save(Entry, All)),
    Entry.

save(#entry{number = Number} = Entry, #sandboxes{store = Store}) ->
    quorate_local_store:put_sandbox(
      Number, #{id => Entry#entry.id, spec => Entry#entry.spec, options => Entry#entry.options,
                epoch => Entry#entry.epoch, pinned => Entry#entry.is_pinned,
                sleeps => Entry#entry.status =:= sleeping, alarm => Entry#entry.alarm}, Store).

%% As in a cluster, a new owner gets the state under its own epoch.
state(#entry{number = Number, epoch = Epoch}, #sandboxes{store = Store}) ->
    case quorate_local_store:state(Number, Store) of
        {ok, {Version, Bytes}} -> {ok, {max(Version, {Epoch, 0}), Bytes}};
        {error, Reason} -> {error, Reason}
    end.

is_placed(#entry{status = Status}) -> lists:member(Status, [starting, running, dozing, stopping]).

row(#entry{id = Id, epoch = Epoch, status = Status, pid = Pid, is_pinned = IsPinned} = Entry) ->
    maps:from_list([{id, Id}, {epoch, Epoch}, {pid, Pid},
                    {status, case Status of dozing -> running; _ -> Status end},
                    {worker, case is_placed(Entry) of true -> node(); false -> undefined end}]
                   ++ [Flag || {_, true} = Flag <- [{moving, Status =:= dozing},
                                                    {pinned, IsPinned}]]).

take({Id, Entry, Iterator}, Left, Prefix, Options)
  when Left > 0, binary_part(Id, 0, byte_size(Prefix)) =:= Prefix ->
    #{worker := Worker} = Row = row(Entry),
    IsWanted = (not is_map_key(failed_jobs, Options) orelse has_job_mark(Entry))
        andalso (not is_map_key(with_alarm, Options) orelse may_wake(Entry)),
    case maps:get(worker, Options, Worker) of
        Worker when IsWanted ->
            [maps:merge(Row, maps:with([long_request_ids], Entry#entry.options))
             | take(gb_trees:next(Iterator), Left - 1, Prefix, Options)];
        _ ->
            take(gb_trees:next(Iterator), Left, Prefix, Options)
    end;
take(_, _, _, _) ->
    [].

has_job_mark(#entry{options = #{job_status := {Mark, _}}}) -> Mark =/= none;
has_job_mark(#entry{}) -> false.

may_wake(#entry{status = sleeping, alarm = Alarm}) -> Alarm =/= infinity;
may_wake(#entry{status = Status}) -> Status =/= running.

tell(Answer, #entry{waiting = Waiting} = Entry) ->
    lists:foreach(fun(From) -> gen_server:reply(From, Answer) end, Waiting),
    Entry#entry{waiting = []}.

in(Ms, #entry{id = Id, timer = Timer} = Entry) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    Entry#entry{timer = case Ms of
                        never -> undefined;
                        _ -> erlang:start_timer(Ms, self(), Id)
                    end}.

say(_, _, _, #sandboxes{agent = none}) ->
    ok;
say(Kind, Body, #entry{id = Id, epoch = Epoch}, #sandboxes{agent = Agent}) ->
    Agent ! {quorate, 1, Kind, Body#{id => Id, epoch => Epoch}},
    ok.

start(Entry, #sandboxes{agent = none} = All) ->
    put(in(never, Entry#entry{status = unplaced}), All);
start(Entry, #sandboxes{store = Store} = All) ->
    case quorate_local_store:next_epoch(Store) of
        {ok, Epoch, Next} ->
            Started = All#sandboxes{store = Next},
            order(reverted(Entry#entry{status = starting, epoch = Epoch, seq = 0}, Started),
                  Started);
        {error, Reason} ->
            failed(Reason, Entry, All)
    end.

reverted(#entry{revert = none} = Entry, _) ->
    Entry;
reverted(#entry{id = Id, number = Number, epoch = Epoch, revert = Revert} = Entry, All) ->
    try
        {Stored, Options} = stored(Id, All),
        Value = quorate_local_history:revert(Stored, Revert, {Epoch, 1}, Options),
        Held = hold_timers(Entry, All),
        ok = check(quorate_local_store:put_state(Number, {Epoch, 1}, Value, All#sandboxes.store)),
        Held#entry{revert = none, seq = 1}
    catch
        throw:{error, Reason} -> tell({error, Reason}, Entry#entry{revert = none})
    end.

hold_timers(#entry{hold_timers = false} = Entry, _) ->
    Entry;
hold_timers(#entry{hold_timers = Hold, options = Options} = Entry, All) ->
    saved(Entry#entry{options = Options#{timers_held => quorate_history_client:cutoff(Hold)}}, All).

%% The agent drops orders that it can't carry out yet.
order(#entry{status = starting} = Entry, All) ->
    case state(Entry, All) of
        {ok, State} -> order_start(State, Entry, All);
        {error, not_found} -> order_start(none, Entry, All);
        {error, Reason} -> failed({unreadable_state, Reason}, Entry, All)
    end;
order(#entry{status = dozing, revert = Revert} = Entry, All) ->
    ok = say(stop, #{reason => restore, moves => Revert =:= none, sleeps => true}, Entry, All),
    put(in(?REPEAT_MS, Entry), All);
order(#entry{status = stopping} = Entry, All) ->
    ok = say(stop, #{reason => shutdown}, Entry, All),
    put(in(?REPEAT_MS, Entry), All).

order_start(State, #entry{spec = Spec, options = Options} = Entry, All) ->
    ok = say(start, #{spec => Spec, options => term_to_binary(Options), state => State,
                      restore => none, mode => strong, prior => none}, Entry, All),
    put(in(?REPEAT_MS, Entry), All).

reported(started, Pid, #entry{status = starting} = Entry, All) ->
    Running = in(never, Entry#entry{status = running, pid = Pid, has_run = true}),
    put(tell({ok, row(Running)}, Running), All);
reported(started, Pid, Entry, All) ->
    put(Entry#entry{pid = Pid}, All);
reported(stays, _, #entry{status = dozing, revert = none, pid = Pid} = Entry, All) ->
    reported(started, Pid, Entry#entry{status = starting}, All);
reported(stays, _, _, All) ->
    All;
reported(_, _, #entry{status = stopping} = Entry, All) ->
    remove(Entry, All);
reported(_, _, #entry{status = dozing, revert = Revert} = Entry, All) when Revert =/= none ->
    start(Entry#entry{pid = undefined}, All);
reported(failed, {quorate_halt, _} = Reason, Entry, All) ->
    failed(Reason, Entry, All);
reported(stopped, Reason, Entry, All)
  when Reason =:= normal; Reason =:= shutdown; element(1, Reason) =:= shutdown ->
    remove(Entry, All);
reported(handed_over, {shutdown, {asleep, Alarm}}, #entry{waiting = []} = Entry, All) ->
    fall_asleep(Entry#entry{alarm = Alarm}, All);
reported(_, {shutdown, {sleep, Alarm}}, #entry{status = dozing, waiting = []} = Entry, All) ->
    fall_asleep(Entry#entry{alarm = Alarm}, All);
reported(_, _, #entry{status = dozing, waiting = [], options = Options} = Entry, All)
  when not is_map_key(timers, Options) ->
    fall_asleep(Entry, All);
reported(handed_over, {refused, _}, #entry{has_run = false} = Entry, All) ->
    remove(tell({error, no_capacity}, Entry), All);
reported(handed_over, {refused, What}, Entry, All) ->
    failed({refused, What}, tell({error, no_capacity}, Entry), All);
reported(handed_over, _, Entry, All) ->
    start(Entry#entry{pid = undefined}, All);
reported(_, Reason, Entry, All) ->
    failed(Reason, Entry, All).

fall_asleep(Entry, All) ->
    Sleeping = await_alarm(Entry#entry{status = sleeping, pid = undefined, failures = 0}),
    _ = save(Sleeping, All),
    put(Sleeping, All).

failed({quorate_halt, _} = Reason, Entry, All) ->
    give_up(Reason, Entry, All);
failed(Reason, #entry{failures = Before, has_run = HasRun} = Entry, All) ->
    Failed = Entry#entry{status = unplaced, pid = undefined, failures = Before + 1},
    case Before + 1 >= ?FIRST_STARTS of
        false ->
            put(in(10 * Before, Failed), All);
        true when HasRun ->
            put(in(min(?PAUSE_MAX_MS, 50 * Before), tell({error, {start_failed, Reason}}, Failed)),
                All);
        true ->
            give_up(Reason, Failed, All)
    end.

give_up(Reason, Entry, All) ->
    Failed = Entry#entry{status = {failed, Reason}, pid = undefined},
    put(in(never, tell({error, {start_failed, Reason}}, Failed)), All).
