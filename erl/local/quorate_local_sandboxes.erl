%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandboxes and states of local mode: what a cluster with one worker would do with them.
%% Runs in the process {@link quorate_local}, and sends the orders to the agent.
%%
%% Calls return `{Answer | later, Sandboxes}', and throw `{error, Reason}' before they change
%% anything.
-module(quorate_local_sandboxes).
-compile({no_auto_import, [put/2]}).

-export([new/2, store/1, next_epoch/1, counts/1]).
-export([create/6, stop/3, sleep/2, wake/3, retry/2, change/3, pin/3, get/2, list/2]).
-export([write/5, write_chain/5, stored/2, delete_state/3, revert/4]).
-export([attached/2, lost/1, report/4, timeout/3]).

-export_type([sandboxes/0]).

-record(box, {id :: quorate:id(),
              number :: pos_integer(),            % names its files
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
              timer :: reference() | undefined,   % repeats the order, or ends a pause or sleep
              waiting = [] :: [gen_server:from()]}). % until it runs; if `stopping', is gone

-record(sandboxes, {boxes :: gb_trees:tree(quorate:id(), #box{}),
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
    Boxes = [{Id, await_alarm(#box{id = Id, number = Number, spec = Spec, options = Options,
                                   epoch = Epoch, is_pinned = IsPinned, has_run = true,
                                   alarm = maps:get(alarm, Record, infinity),
                                   status = case Sleeps of
                                                true -> sleeping;
                                                false -> unplaced
                                            end})}
             || {Number, #{id := Id, spec := Spec, options := Options, epoch := Epoch,
                           pinned := IsPinned, sleeps := Sleeps} = Record} <- Records],
    #sandboxes{boxes = gb_trees:from_orddict(lists:ukeysort(1, Boxes)), store = Store}.

-spec store(sandboxes()) -> quorate_local_store:store().
store(#sandboxes{store = Store}) -> Store.

-spec next_epoch(sandboxes()) -> {quorate:epoch(), sandboxes()}.
next_epoch(#sandboxes{store = Store} = All) ->
    case quorate_local_store:next_epoch(Store) of
        {ok, Epoch, Next} -> {Epoch, All#sandboxes{store = Next}};
        {error, Reason} -> throw({error, Reason})
    end.

-spec counts(sandboxes()) -> #{atom() => non_neg_integer()}.
counts(#sandboxes{boxes = Boxes}) ->
    Statuses = [Status || #box{status = Status} <- gb_trees:values(Boxes)],
    #{sandboxes => length(Statuses),
      sandboxes_sleeping => length([sleeping || sleeping <- Statuses]),
      sandboxes_failed => length([failed || {failed, _} <- Statuses])}.

%% Calls about sandboxes

-spec create(create_sandbox | ensure_sandbox, term(), term(), term(), gen_server:from(),
             sandboxes()) -> answer().
create(Function, AnyId, Spec, Given, From, #sandboxes{boxes = Boxes} = Before) ->
    Id = quorate_local_input:id(AnyId),
    Options = quorate_local_input:sandbox_options(create, Given),
    Bytes = quorate_local_input:bytes(Spec, ?SPEC_MAX, spec),
    case {gb_trees:lookup(Id, Boxes), Function} of
        {{value, Box}, create_sandbox} ->
            {{error, {already_exists, row(Box)}}, Before};
        {{value, _}, ensure_sandbox} ->
            wake(Id, From, Before);
        {none, _} ->
            {Number, All} = next_epoch(Before),
            Box = #box{id = Id, number = Number, spec = Bytes, options = Options, epoch = Number,
                       status = unplaced, waiting = [From]},
            {later, start(saved(Box, All), All)}
    end.

-spec stop(term(), gen_server:from(), sandboxes()) -> answer().
stop(Id, From, All) ->
    case find(Id, All) of
        #box{status = stopping, waiting = Waiting} = Box ->
            {later, put(Box#box{waiting = [From | Waiting]}, All)};
        Box ->
            %% From here on a restart of the node doesn't bring it back.
            ok = check(quorate_local_store:delete_sandbox(Box#box.number, All#sandboxes.store)),
            Stopping = (tell({error, not_found}, Box))#box{status = stopping, waiting = [From]},
            case is_placed(Box) of
                true -> {later, order(Stopping, All)};
                false -> {later, remove(Stopping, All)}
            end
    end.

-spec sleep(term(), sandboxes()) -> answer().
sleep(Id, All) ->
    case find(Id, All) of
        #box{options = Options} when not is_map_key(checkpoint, Options) ->
            {{error, {badarg, no_checkpoint}}, All};
        #box{is_pinned = true} -> {{error, pinned}, All};
        #box{status = running} = Box -> {ok, order(Box#box{status = dozing}, All)};
        #box{status = Status} when Status =:= sleeping; Status =:= dozing -> {ok, All};
        #box{} -> {{error, busy}, All}
    end.

-spec wake(term(), gen_server:from(), sandboxes()) -> answer().
wake(Id, From, All) ->
    case find(Id, All) of
        #box{status = running} = Box -> {{ok, row(Box)}, All};
        #box{status = stopping} -> {{error, busy}, All};
        #box{status = {failed, Reason}} -> {{error, {start_failed, Reason}}, All};
        #box{status = sleeping} = Box ->
            {later, start(saved(Box#box{status = unplaced, waiting = [From]}, All), All)};
        #box{waiting = Waiting} = Box -> {later, put(Box#box{waiting = [From | Waiting]}, All)}
    end.

-spec retry(term(), sandboxes()) -> answer().
retry(Id, All) ->
    case find(Id, All) of
        #box{status = Status} = Box when Status =:= unplaced; element(1, Status) =:= failed ->
            {ok, start(Box#box{failures = 0}, All)};
        #box{} ->
            {ok, All}
    end.

-spec change(term(), term(), sandboxes()) -> answer().
change(Id, Given, All) ->
    Changes = quorate_local_input:sandbox_options(change, Given),
    #box{options = Before, spec = Spec} = Box = existing(Id, All),
    Options = maps:merge(Before, maps:remove(spec, Changes)),
    quorate_spec:sleep_after(Options) =:= {error, no_checkpoint}
        andalso throw({error, {badarg, no_checkpoint}}),
    Bytes = case Changes of
                #{spec := New} -> quorate_local_input:bytes(New, ?SPEC_MAX, spec);
                #{} -> Spec
            end,
    Changed = saved(Box#box{options = Options, spec = Bytes}, All),
    ok = say(options, #{options => term_to_binary(Options), spec => Bytes}, Changed, All),
    case Changed#box.status of
        {failed, _} when Bytes =/= Spec -> {ok, start(Changed#box{failures = 0}, All)};
        _ -> {ok, put(Changed, All)}
    end.

-spec pin(term(), boolean(), sandboxes()) -> answer().
pin(Id, IsPinned, All) ->
    {ok, put(saved((existing(Id, All))#box{is_pinned = IsPinned}, All), All)}.

-spec get(term(), sandboxes()) -> quorate:sandbox().
get(Id, All) -> row(find(Id, All)).

-spec list(map(), sandboxes()) -> [quorate:sandbox()].
list(Options, #sandboxes{boxes = Boxes}) ->
    [After, Prefix] = [case maps:get(Key, Options, <<>>) of
                           None when None =:= <<>>; None =:= [] -> <<>>;
                           Id -> quorate_local_input:id(Id)
                       end || Key <- ['after', prefix]],
    take(gb_trees:next(gb_trees:iterator_from(max(<<After/binary, 0>>, Prefix), Boxes)),
         min(?LIST_MAX, maps:get(limit, Options, ?LIST_MAX)), Prefix, Options).

%% Calls about states

-spec write(term(), term(), term(), map(), sandboxes()) -> answer().
write(Id, Epoch, State, Options, #sandboxes{store = Store} = All) ->
    #box{seq = Last, number = Number} = Box = plain(current(Id, Epoch, All)),
    Seq = maps:get(seq, Options, Last + 1),
    Seq < Last andalso throw({error, {stale_version, {Epoch, Last}}}),
    Bytes = quorate_local_input:bytes(State, ?STATE_MAX, {limit, size}),
    _ = Seq =:= Last
        orelse check(quorate_local_store:put_state(Number, {Epoch, Seq}, Bytes, Store)),
    {{ok, #{version => {Epoch, Seq}, replicas => 1, durability => majority_disk}},
     put(Box#box{seq = Seq}, All)}.

-spec write_chain(term(), quorate:version(), binary(), Base :: term(), sandboxes()) -> answer().
write_chain(Id, {Epoch, Seq} = Version, Bytes, Base, #sandboxes{store = Store} = All) ->
    #box{seq = Last, number = Number} = Box = current(Id, Epoch, All),
    Seq < Last andalso throw({error, {stale_version, {Epoch, Last}}}),
    Before = case Base of none -> none; _ -> element(1, stored(Id, All)) end,
    Value = quorate_local_history:append(Before, Epoch, Bytes, Base),
    ok = check(quorate_local_store:put_state(Number, Version, Value, Store)),
    {{ok, 0, 1, none}, put(Box#box{seq = Seq}, All)}.

%% @doc Returns the stored value and the options of a sandbox.
-spec stored(term(), sandboxes()) -> {quorate_history:stored(), map()}.
stored(Id, All) ->
    #box{options = Options} = Box = find(Id, All),
    case state(Box, All) of
        {ok, Stored} -> {Stored, Options};
        {error, not_found} -> {none, Options};
        {error, Reason} -> throw({error, Reason})
    end.

-spec revert(term(), term(), gen_server:from(), sandboxes()) -> answer().
revert(Id, At, From, All) ->
    {Stored, Options} = stored(Id, All),
    #box{status = Status, waiting = Waiting} = Before = existing(Id, All),
    Box = Before#box{revert = quorate_local_history:find(Stored, At, Options),
                     waiting = [From | Waiting], failures = 0},
    case Status of
        starting -> {{error, busy}, All};
        _ when Status =:= running; Status =:= dozing ->
            {later, order(Box#box{status = dozing}, All)};
        _ -> {later, start(saved(Box#box{status = unplaced}, All), All)}
    end.

-spec delete_state(term(), term(), sandboxes()) -> ok | {error, term()}.
delete_state(Id, Epoch, #sandboxes{store = Store} = All) ->
    quorate_local_store:delete_state((plain(current(Id, Epoch, All)))#box.number, Store).

%% Events of the agent

%% @doc Starts what has no owner, or with `none' starts nothing any more.
-spec attached(pid() | none, sandboxes()) -> sandboxes().
attached(none, All) ->
    All#sandboxes{agent = none};
attached(Agent, #sandboxes{boxes = Boxes} = All) ->
    lists:foldl(fun start/2, All#sandboxes{agent = Agent},
                [Box || #box{status = unplaced} = Box <- gb_trees:values(Boxes)]).

%% @doc The agent has killed all sandboxes.
-spec lost(sandboxes()) -> sandboxes().
lost(#sandboxes{boxes = Boxes} = All) ->
    lists:foldl(fun(Box, Acc) -> reported(handed_over, lease_over, Box, Acc) end,
                All#sandboxes{agent = none}, lists:filter(fun is_placed/1, gb_trees:values(Boxes))).

-spec report(atom(), {quorate:id(), quorate:epoch()}, term(), sandboxes()) -> sandboxes().
report(Kind, {Id, Epoch}, Detail, #sandboxes{boxes = Boxes} = All) ->
    case gb_trees:lookup(Id, Boxes) of
        {value, #box{epoch = Epoch} = Box} ->
            case is_placed(Box) of
                true -> reported(Kind, Detail, Box, All);
                false -> All
            end;
        _ ->
            All
    end.

-spec timeout(reference(), quorate:id(), sandboxes()) -> sandboxes().
timeout(Timer, Id, #sandboxes{boxes = Boxes} = All) ->
    case gb_trees:lookup(Id, Boxes) of
        {value, #box{timer = Timer, status = unplaced} = Box} -> start(Box, All);
        {value, #box{timer = Timer, status = sleeping} = Box} -> look_at_alarm(Box, All);
        {value, #box{timer = Timer} = Box} -> order(Box, All);
        _ -> All
    end.

%% Internals

check(ok) -> ok;
check({error, Reason}) -> throw({error, Reason}).

find(Id, #sandboxes{boxes = Boxes}) ->
    case gb_trees:lookup(quorate_local_input:id(Id), Boxes) of
        {value, Box} -> Box;
        none -> throw({error, not_found})
    end.

existing(Id, All) ->
    case find(Id, All) of
        #box{status = stopping} -> throw({error, not_found});
        Box -> Box
    end.

current(Id, Epoch, All) ->
    case find(Id, All) of
        #box{epoch = Epoch} = Box -> Box;
        #box{epoch = Current} -> throw({error, {stale_epoch, Current}})
    end.

plain(#box{options = Options} = Box) ->
    quorate_chain:is_chained(Options) andalso throw({error, not_owner}),
    Box.

await_alarm(#box{status = sleeping, alarm = Alarm} = Box) when is_integer(Alarm) ->
    in(max(0, min(?LOOK_MS, Alarm - os:system_time(millisecond))), Box);
await_alarm(Box) ->
    in(never, Box).

look_at_alarm(#box{alarm = Alarm} = Box, All) ->
    Woken = Box#box{status = unplaced},
    case Alarm =< os:system_time(millisecond) andalso save(Woken, All) of
        ok -> start(Woken, All);
        false -> put(await_alarm(Box), All);
        {error, _} -> put(in(?REPEAT_MS, Box), All)
    end.

put(#box{id = Id} = Box, #sandboxes{boxes = Boxes} = All) ->
    All#sandboxes{boxes = gb_trees:enter(Id, Box, Boxes)}.

remove(#box{id = Id, number = Number} = Box, #sandboxes{boxes = Boxes, store = Store} = All) ->
    _ = quorate_local_store:delete_sandbox(Number, Store),
    _ = tell(case Box#box.status of stopping -> ok; _ -> {error, not_found} end, in(never, Box)),
    All#sandboxes{boxes = gb_trees:delete(Id, Boxes)}.

saved(Box, All) ->
    ok = check(save(Box, All)),
    Box.

save(#box{number = Number} = Box, #sandboxes{store = Store}) ->
    quorate_local_store:put_sandbox(
      Number, #{id => Box#box.id, spec => Box#box.spec, options => Box#box.options,
                epoch => Box#box.epoch, pinned => Box#box.is_pinned,
                sleeps => Box#box.status =:= sleeping, alarm => Box#box.alarm}, Store).

%% As in a cluster, a new owner gets the state under its own epoch.
state(#box{number = Number, epoch = Epoch}, #sandboxes{store = Store}) ->
    case quorate_local_store:state(Number, Store) of
        {ok, {Version, Bytes}} -> {ok, {max(Version, {Epoch, 0}), Bytes}};
        {error, Reason} -> {error, Reason}
    end.

is_placed(#box{status = Status}) -> lists:member(Status, [starting, running, dozing, stopping]).

row(#box{id = Id, epoch = Epoch, status = Status, pid = Pid, is_pinned = IsPinned} = Box) ->
    maps:from_list([{id, Id}, {epoch, Epoch}, {pid, Pid},
                    {status, case Status of dozing -> running; _ -> Status end},
                    {worker, case is_placed(Box) of true -> node(); false -> undefined end}]
                   ++ [{moving, true} || Status =:= dozing] ++ [{pinned, true} || IsPinned]).

take({Id, Box, Iterator}, Left, Prefix, Options)
  when Left > 0, binary_part(Id, 0, byte_size(Prefix)) =:= Prefix ->
    #{worker := Worker} = Row = row(Box),
    case maps:get(worker, Options, Worker) of
        Worker -> [Row | take(gb_trees:next(Iterator), Left - 1, Prefix, Options)];
        _ -> take(gb_trees:next(Iterator), Left, Prefix, Options)
    end;
take(_, _, _, _) ->
    [].

tell(Answer, #box{waiting = Waiting} = Box) ->
    lists:foreach(fun(From) -> gen_server:reply(From, Answer) end, Waiting),
    Box#box{waiting = []}.

in(Ms, #box{id = Id, timer = Timer} = Box) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    Box#box{timer = case Ms of
                        never -> undefined;
                        _ -> erlang:start_timer(Ms, self(), Id)
                    end}.

say(_, _, _, #sandboxes{agent = none}) ->
    ok;
say(Kind, Body, #box{id = Id, epoch = Epoch}, #sandboxes{agent = Agent}) ->
    Agent ! {quorate, 1, Kind, Body#{id => Id, epoch => Epoch}},
    ok.

start(Box, #sandboxes{agent = none} = All) ->
    put(in(never, Box#box{status = unplaced}), All);
start(Box, #sandboxes{store = Store} = All) ->
    case quorate_local_store:next_epoch(Store) of
        {ok, Epoch, Next} ->
            Started = All#sandboxes{store = Next},
            order(reverted(Box#box{status = starting, epoch = Epoch, seq = 0}, Started), Started);
        {error, Reason} ->
            failed(Reason, Box, All)
    end.

reverted(#box{revert = none} = Box, _) ->
    Box;
reverted(#box{id = Id, number = Number, epoch = Epoch, revert = Revert} = Box, All) ->
    try
        {Stored, Options} = stored(Id, All),
        Value = quorate_local_history:revert(Stored, Revert, {Epoch, 1}, Options),
        ok = check(quorate_local_store:put_state(Number, {Epoch, 1}, Value, All#sandboxes.store)),
        Box#box{revert = none, seq = 1}
    catch
        throw:{error, Reason} -> tell({error, Reason}, Box#box{revert = none})
    end.

%% The agent drops orders that it can't carry out yet.
order(#box{status = starting} = Box, All) ->
    case state(Box, All) of
        {ok, State} -> order_start(State, Box, All);
        {error, not_found} -> order_start(none, Box, All);
        {error, Reason} -> failed({unreadable_state, Reason}, Box, All)
    end;
order(#box{status = dozing, revert = Revert} = Box, All) ->
    ok = say(stop, #{reason => restore, moves => Revert =:= none, sleeps => true}, Box, All),
    put(in(?REPEAT_MS, Box), All);
order(#box{status = stopping} = Box, All) ->
    ok = say(stop, #{reason => shutdown}, Box, All),
    put(in(?REPEAT_MS, Box), All).

order_start(State, #box{spec = Spec, options = Options} = Box, All) ->
    ok = say(start, #{spec => Spec, options => term_to_binary(Options), state => State,
                      restore => none, mode => strong, prior => none}, Box, All),
    put(in(?REPEAT_MS, Box), All).

reported(started, Pid, #box{status = starting} = Box, All) ->
    Running = in(never, Box#box{status = running, pid = Pid, has_run = true}),
    put(tell({ok, row(Running)}, Running), All);
reported(started, Pid, Box, All) ->
    put(Box#box{pid = Pid}, All);
reported(stays, _, #box{status = dozing, revert = none, pid = Pid} = Box, All) ->
    reported(started, Pid, Box#box{status = starting}, All);
reported(stays, _, _, All) ->
    All;
reported(_, _, #box{status = stopping} = Box, All) ->
    remove(Box, All);
reported(_, _, #box{status = dozing, revert = Revert} = Box, All) when Revert =/= none ->
    start(Box#box{pid = undefined}, All);
reported(failed, {quorate_halt, _} = Reason, Box, All) ->
    failed(Reason, Box, All);
reported(stopped, Reason, Box, All)
  when Reason =:= normal; Reason =:= shutdown; element(1, Reason) =:= shutdown ->
    remove(Box, All);
reported(_, {shutdown, {sleep, Alarm}}, #box{status = dozing, waiting = []} = Box, All) ->
    fall_asleep(Box#box{alarm = Alarm}, All);
reported(_, _, #box{status = dozing, waiting = [], options = Options} = Box, All)
  when not is_map_key(timers, Options) ->
    fall_asleep(Box, All);
reported(handed_over, {refused, _}, #box{has_run = false} = Box, All) ->
    remove(tell({error, no_capacity}, Box), All);
reported(handed_over, {refused, What}, Box, All) ->
    failed({refused, What}, tell({error, no_capacity}, Box), All);
reported(handed_over, _, Box, All) ->
    start(Box#box{pid = undefined}, All);
reported(_, Reason, Box, All) ->
    failed(Reason, Box, All).

fall_asleep(Box, All) ->
    Sleeping = await_alarm(Box#box{status = sleeping, pid = undefined, failures = 0}),
    _ = save(Sleeping, All),
    put(Sleeping, All).

failed({quorate_halt, _} = Reason, Box, All) ->
    give_up(Reason, Box, All);
failed(Reason, #box{failures = Before, has_run = HasRun} = Box, All) ->
    Failed = Box#box{status = unplaced, pid = undefined, failures = Before + 1},
    case Before + 1 >= ?FIRST_STARTS of
        false ->
            put(in(10 * Before, Failed), All);
        true when HasRun ->
            put(in(min(?PAUSE_MAX_MS, 50 * Before), tell({error, {start_failed, Reason}}, Failed)),
                All);
        true ->
            give_up(Reason, Failed, All)
    end.

give_up(Reason, Box, All) ->
    Failed = Box#box{status = {failed, Reason}, pid = undefined},
    put(in(never, tell({error, {start_failed, Reason}}, Failed)), All).
