%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The checkpoints of one sandbox: periodic, requested and final. This is a part of the
%% sandbox's process. Each checkpoint runs in a short-lived process, the saver, so that a child
%% that doesn't answer delays no stop. There is at most one saver at a time. A periodic checkpoint
%% first waits for its turn at {@link quorate_throttle}. While a tree keeps the saver waiting for a
%% slow callback, others get that turn, and the saver takes a new one before it encodes the state.
%%
%% A tree reports its changes. Its next checkpoint is then due once `pause' has passed since
%% the start of the last one, and is repeated until it succeeds.
%%
%% {@link quorate_writer} orders checkpoints and explicit writes. A checkpoint is skipped only
%% if the state equals that of the last checkpoint, or of a tree's last saved call, and no other
%% write has begun since.
-module(quorate_checkpoint_scheduler).

-export([new/2, configure/2, take_over/2, is_automatic/1, has_callback/1, reads/3]).
-export([handle/4, request/4, cancel/2, follow/2, started/1, add_losses/2]).
-export([start_final/4, is_in_callback/1, final/2, take/2, acknowledged/3]).
-export([changed/1, blocked/1]).

-export_type([checkpoints/0]).

%% For reading the state, and again for writing it. Doubles after each timeout, since a big
%% state may need a slow link.
-define(SAVE_MS, 5000).
-define(SAVE_MAX_MS, 80000).
-define(TAKE_MS, 2000).
%% While the sandbox is parked, only a safeguard.
-define(PARKED_MS, 3600000).

-type saved() :: {quorate_writer:mark(), Digest :: binary()} | undefined.
-type omitted() :: [Path :: [term()] | quorate_checkpoint_losses:loss()].
-type outcome() :: unchanged | {saved, saved(), omitted()} | superseded | {error, term()}.
-type waiter() :: {gen_server:from(), quorate_writer:mark(), Until :: integer()}.
-type step() :: {ok | stale, quorate_idleness:watch(), checkpoints()}.
%% `stale': the replicas know a newer epoch.

-record(checkpoints,
        {id :: quorate:id(),
         epoch :: quorate:epoch(),
         config = none :: quorate_spec:checkpoint() | manual | none,
         timer :: reference() | undefined,       % until the next checkpoint
         is_parked = false :: boolean(),         % the timer is a long one
         has_changes = false :: boolean(),       % since the last saver began
         saves_changes = false :: boolean(),     % that saver has some
         began :: quorate_deadline:deadline() | undefined, % the last saver with changes
         ticket :: quorate_throttle:ticket() | undefined,
         saver :: {pid(), reference(), Overdue :: integer()} | undefined,
         save_ms = ?SAVE_MS :: pos_integer(),
         saved :: saved(),                       % the last checkpoint
         losses = [] :: [quorate_checkpoint_losses:cause()], % reported since the child started
         since = start :: quorate_checkpoint:since(), % restarts before it undo nothing saved
         served = [] :: [waiter()],              % wait for the running saver
         waiting = [] :: [waiter()]}).           % came too late for the running saver

-opaque checkpoints() :: #checkpoints{}.

-spec new(quorate:id(), quorate:epoch()) -> checkpoints().
new(Id, Epoch) ->
    #checkpoints{id = Id, epoch = Epoch}.

-spec configure(quorate_spec:checkpoint() | manual | none, checkpoints()) -> checkpoints().
configure(Config, #checkpoints{config = Config} = Checkpoints) ->
    Checkpoints;
configure(Config, #checkpoints{id = Id, timer = Timer} = Checkpoints) ->
    _ = is_reference(Timer) andalso erlang:cancel_timer(Timer),
    ok = quorate_checkpoint_health:configured(Id, is_map(Config)),
    Changed = (renew_since(Checkpoints))#checkpoints{config = Config, timer = undefined,
                                                     saved = undefined},
    schedule(without_losses(Changed)).

%% @doc Notes that the child has started with its saved state.
-spec started(checkpoints()) -> checkpoints().
started(Checkpoints) -> without_losses(Checkpoints#checkpoints{since = start}).

%% @doc Reports each cause once, if Quorate takes the checkpoints.
-spec add_losses([quorate_checkpoint_losses:loss()], checkpoints()) -> checkpoints().
add_losses(Losses, #checkpoints{id = Id, epoch = Epoch, losses = Known} = Checkpoints) ->
    case [Loss || {Cause, _} = Loss <- Losses, not lists:member(Cause, Known)] of
        [_ | _] = New when is_map(Checkpoints#checkpoints.config) ->
            _ = [quorate_checkpoint_losses:log(Id, Epoch, Loss) || Loss <- New],
            Causes = Known ++ [Cause || {Cause, _} <- New],
            ok = quorate_checkpoint_losses:report(Id, Causes),
            Checkpoints#checkpoints{losses = Causes};
        _ ->
            Checkpoints
    end.

%% @doc Continues under a new epoch, after {@link cancel/2}.
-spec take_over(quorate:epoch(), checkpoints()) -> checkpoints().
take_over(Epoch, #checkpoints{id = Id, losses = Causes} = Checkpoints) ->
    ok = quorate_checkpoint_losses:report(Id, Causes),
    (renew_since(Checkpoints))#checkpoints{epoch = Epoch, saved = undefined}.

%% @doc Returns whether Quorate saves the state. A provisional sandbox has no replicas yet.
-spec is_automatic(checkpoints()) -> boolean().
is_automatic(#checkpoints{config = Config, epoch = Epoch}) ->
    is_map(Config) andalso Epoch > 0.

-spec has_callback(checkpoints()) -> boolean().
has_callback(#checkpoints{config = #{callback := {_, _}}}) -> true;
has_callback(_) -> false.

%% @doc Returns whether checkpoints may read the children of a supervisor. One that has exited has
%% given up, or belongs to an earlier start.
-spec reads(Supervisor :: pid(), Root :: pid(), checkpoints()) -> boolean().
reads(Supervisor, Root, Checkpoints) ->
    is_automatic(Checkpoints) andalso is_process_alive(Supervisor)
        andalso (has_callback(Checkpoints) orelse is_supervised(Supervisor, Root)).

%% @doc Handles a message to the sandbox's process. `Child' is undefined during a restart.
-spec handle(term(), pid() | undefined, quorate_idleness:watch(), checkpoints()) ->
          step() | unknown.
handle({timeout, Timer, checkpoint}, _, Watch, #checkpoints{timer = Timer} = Checkpoints) ->
    {ok, Watch, schedule(ask_for_turn(end_overdue(Checkpoints)))};
handle({?MODULE, changed}, _, Watch, Checkpoints) ->
    {ok, Watch, hasten(Checkpoints#checkpoints{has_changes = true})};
handle({?MODULE, blocked}, _, Watch, Checkpoints) ->
    {ok, Watch, give_up_turn(Checkpoints)};
handle({?MODULE, wants_turn}, _, Watch,
       #checkpoints{saver = {_, _, _}, ticket = undefined} = Checkpoints) ->
    {ok, Watch, Checkpoints#checkpoints{ticket = quorate_throttle:ask(saves, awaited)}};
handle({quorate_idle_monitor, changed}, _, Watch, #checkpoints{is_parked = true} = Checkpoints) ->
    {ok, quorate_idleness:unpark(Watch), ask_for_turn(Checkpoints)};
handle({quorate_throttle, Ticket, _, _, _}, _, Watch,
       #checkpoints{ticket = Ticket, saver = {Pid, _, _}} = Checkpoints) ->
    Pid ! {?MODULE, has_turn},
    {ok, Watch, Checkpoints};
handle({quorate_throttle, Ticket, _, _, _}, Child, Watch,
       #checkpoints{ticket = Ticket} = Checkpoints) ->
    start(Child, Watch, Checkpoints);
handle({'DOWN', Ref, process, Pid, Result}, Child, Watch,
       #checkpoints{saver = {Pid, Ref, _}} = Checkpoints) ->
    {Outcome, Watch1} = quorate_idleness:saved(Result, Watch),
    finished(outcome(Outcome), Child, Watch1, without_saver(outcome(Outcome), Checkpoints));
handle({?MODULE, Epoch, Saved}, _, Watch, #checkpoints{epoch = Epoch} = Checkpoints) ->
    {ok, Watch, Checkpoints#checkpoints{saved = Saved}};
handle(_, _, _, _) ->
    unknown.

%% @doc Tells the process of a sandbox that no checkpoint has to repeat this write. It is for an
%% isolated tree, whose own word can't be taken for that.
-spec acknowledged(quorate:id(), quorate:version(), State :: term()) -> ok.
acknowledged(Id, {Epoch, Seq}, State) ->
    case quorate_node_table:sandbox(Id) of
        {ok, Sandbox, _} -> Sandbox ! {?MODULE, Epoch, {Seq, digest({State, []})}}, ok;
        error -> ok
    end.

%% @doc Tells the process of a sandbox that its tree has a change to save.
-spec changed(quorate:id()) -> ok.
changed(Id) -> tell(Id, changed).

%% @doc Tells the process of a sandbox that a snapshot of its tree waits for the user's code.
-spec blocked(quorate:id()) -> ok.
blocked(Id) -> tell(Id, blocked).

%% @doc Suspends or resumes the periodic checkpoints, after any change of the watch.
-spec follow(quorate_idleness:watch(), checkpoints()) -> checkpoints().
follow(Watch, #checkpoints{is_parked = Before, timer = Timer} = Checkpoints) ->
    case quorate_idleness:is_saved(Watch) of
        Before ->
            Checkpoints;
        IsParked ->
            _ = is_reference(Timer) andalso erlang:cancel_timer(Timer),
            schedule(Checkpoints#checkpoints{is_parked = IsParked, timer = undefined})
    end.

%% @doc Takes a checkpoint now. The caller gets `ok' once a state from after this call is
%% acknowledged.
-spec request({gen_server:from(), Until :: integer()}, pid() | undefined,
              quorate_idleness:watch(), checkpoints()) -> step().
request({From, Until}, Child, Watch, #checkpoints{id = Id, epoch = Epoch} = Checkpoints) ->
    Waiters = [{From, quorate_writer:mark(Id, Epoch), Until}],
    case Checkpoints of
        #checkpoints{config = Config} when is_atom(Config) ->
            {reply(Waiters, {error, {badarg, no_checkpoint}}), Watch, Checkpoints};
        #checkpoints{epoch = 0} ->
            {reply(Waiters, {error, no_quorum}), Watch, Checkpoints};
        #checkpoints{} when Child =:= undefined ->
            {reply(Waiters, {error, busy}), Watch, Checkpoints};
        #checkpoints{waiting = Waiting} ->
            start(Child, Watch, Checkpoints#checkpoints{waiting = Waiters ++ current(Waiting)})
    end.

%% @doc Kills the saver, and waits for its exit. Its write may still arrive, but has a lower number
%% than all later writes.
-spec cancel(quorate_idleness:watch(), checkpoints()) -> {quorate_idleness:watch(), checkpoints()}.
cancel(Watch, #checkpoints{saver = undefined} = Checkpoints) ->
    {Watch, hasten(end_turn(Checkpoints))};
cancel(Watch, #checkpoints{saver = {Pid, Ref, _}, served = Served, waiting = Waiting} = Running) ->
    true = exit(Pid, kill),
    receive {'DOWN', Ref, process, Pid, _} -> ok end,
    ok = reply(Served ++ Waiting, {error, busy}),
    {_, Watch1} = quorate_idleness:saved(undefined, Watch),
    {Watch1, without_saver({error, busy}, Running#checkpoints{served = [], waiting = []})}.

%% @doc Starts the saver of a final checkpoint, after {@link cancel/2}. Its exit reason is for
%% {@link final/2}.
-spec start_final(pid(), quorate_checkpoint:tree(), Until :: integer(), checkpoints()) ->
          {pid(), reference()}.
start_final(Child, Tree, Until, Checkpoints) ->
    Timeout = fun() -> quorate_deadline:timeout(Until) end,
    spawn_for(fun() -> save_last(Child, Tree, Timeout, Checkpoints) end).

%% @doc Returns whether a saver is running the user's callback.
-spec is_in_callback(pid()) -> boolean().
is_in_callback(Saver) ->
    case process_info(Saver, dictionary) of
        {_, Dictionary} -> lists:keymember(?MODULE, 1, Dictionary);
        undefined -> false
    end.

-spec final(term(), checkpoints()) -> {unchanged | saved | {error, term()}, checkpoints()}.
final(Result, Checkpoints) ->
    case outcome(Result) of
        superseded -> {{error, superseded}, Checkpoints};
        {saved, _, _} = Outcome -> {saved, note(Outcome, Checkpoints)};
        Outcome -> {Outcome, note(Outcome, Checkpoints)}
    end.

%% @doc Reads the state of a duplicate, for its conflict copy.
-spec take(pid() | undefined, checkpoints()) -> #{state := undefined | {ok, term()}, why => atom()}.
take(_, #checkpoints{config = Config}) when is_atom(Config) ->
    #{state => undefined, why => no_checkpoint};
take(undefined, _) ->
    #{state => undefined, why => not_running};
take(Child, #checkpoints{config = Config}) ->
    {Pid, Ref} = spawn_for(fun() -> {taken, read(Child, unlisted, Config, ?TAKE_MS)} end),
    receive
        {'DOWN', Ref, process, Pid, {taken, {Value, _, _}}} -> #{state => {ok, Value}};
        {'DOWN', Ref, process, Pid, _} -> #{state => undefined, why => checkpoint_failed}
    after ?TAKE_MS ->
        true = erlang:demonitor(Ref, [flush]),
        true = exit(Pid, kill),
        #{state => undefined, why => checkpoint_timeout}
    end.

tell(Id, Event) ->
    case quorate_node_table:sandbox(Id) of
        {ok, Sandbox, _} -> Sandbox ! {?MODULE, Event}, ok;
        error -> ok
    end.

%% Internals: in the sandbox's process

%% The next checkpoint finds them again, if they remain.
without_losses(#checkpoints{losses = []} = Checkpoints) ->
    Checkpoints;
without_losses(#checkpoints{id = Id} = Checkpoints) ->
    ok = quorate_checkpoint_losses:report(Id, []),
    Checkpoints#checkpoints{losses = [], saved = undefined}.

renew_since(Checkpoints) ->
    case is_automatic(Checkpoints) of
        true -> Checkpoints;
        false -> Checkpoints#checkpoints{since = quorate_checkpoint:from_now()}
    end.

is_supervised(Pid, Root) ->
    quorate_process_kind:of_process(Pid) =:= supervisor
        andalso case process_info(Pid, parent) of
                    _ when Pid =:= Root -> true;
                    {parent, Parent} when node(Parent) =:= node() -> is_supervised(Parent, Root);
                    _ -> false
                end.

schedule(#checkpoints{config = #{interval := Interval} = Config} = Checkpoints) ->
    Ms = case Checkpoints of
             #checkpoints{has_changes = true, ticket = undefined, saver = undefined,
                          began = Last} ->
                 pause_left(Last, maps:get(pause, Config, Interval));
             #checkpoints{is_parked = true} -> max(Interval, ?PARKED_MS);
             #checkpoints{} -> Interval
         end,
    Checkpoints#checkpoints{timer = erlang:start_timer(Ms, self(), checkpoint)};
schedule(Checkpoints) ->
    Checkpoints.

pause_left(undefined, _) -> 0;
pause_left(Began, Ms) -> quorate_deadline:left(Began + Ms).

%% While a saver runs, the timer has to end it if it hangs.
hasten(#checkpoints{has_changes = true, saver = undefined, timer = Timer} = Checkpoints)
  when is_reference(Timer) ->
    _ = erlang:cancel_timer(Timer),
    schedule(Checkpoints);
hasten(Checkpoints) ->
    Checkpoints.

%% The write that supersedes a checkpoint may have an older snapshot.
without_saver(Outcome, #checkpoints{has_changes = HasNew, saves_changes = HadSome} = Checkpoints) ->
    IsSaved = case Outcome of {saved, _, _} -> true; _ -> Outcome =:= unchanged end,
    HasChanges = HasNew orelse HadSome andalso not IsSaved,
    hasten(end_turn(Checkpoints#checkpoints{saver = undefined, has_changes = HasChanges})).

take_changes(#checkpoints{has_changes = true} = Checkpoints) ->
    Checkpoints#checkpoints{has_changes = false, saves_changes = true,
                            began = quorate_deadline:now_ms()};
take_changes(Checkpoints) ->
    Checkpoints#checkpoints{saves_changes = false}.

ask_for_turn(#checkpoints{ticket = undefined, saver = undefined} = Checkpoints) ->
    Checkpoints#checkpoints{ticket = quorate_throttle:ask(saves)};
ask_for_turn(Checkpoints) ->
    Checkpoints.

end_turn(#checkpoints{ticket = undefined} = Checkpoints) ->
    Checkpoints;
end_turn(#checkpoints{ticket = Ticket} = Checkpoints) ->
    ok = quorate_throttle:done(Ticket),
    Checkpoints#checkpoints{ticket = undefined}.

give_up_turn(#checkpoints{saver = {Pid, _, _}, ticket = Ticket} = Checkpoints)
  when Ticket =/= undefined ->
    Pid ! {?MODULE, has_no_turn},
    end_turn(Checkpoints);
give_up_turn(Checkpoints) ->
    Checkpoints.

%% A callback that never returns would prevent all further checkpoints.
end_overdue(#checkpoints{saver = {Pid, _, Overdue}} = Checkpoints) ->
    _ = quorate_deadline:now_ms() > Overdue andalso exit(Pid, {error, timeout}),
    Checkpoints;
end_overdue(Checkpoints) ->
    Checkpoints.

start(Child, Watch, #checkpoints{saver = undefined, waiting = Waiting} = Checkpoints) ->
    case is_pid(Child) andalso is_automatic(Checkpoints) of
        true ->
            Ms = Checkpoints#checkpoints.save_ms,
            Bare = take_changes(Checkpoints#checkpoints{waiting = []}),
            {{Pid, Ref}, Watch1} =
                quorate_idleness:start_save(fun() -> save(Child, unlisted, fun() -> Ms end, Bare)
                                            end, check(Child, Bare), Watch),
            {ok, Watch1, Bare#checkpoints{saver = {Pid, Ref, quorate_deadline:now_ms() + 3 * Ms},
                                          served = Waiting}};
        false ->
            {reply(Waiting, {error, busy}), Watch, end_turn(Checkpoints#checkpoints{waiting = []})}
    end;
start(_, Watch, Checkpoints) ->
    {ok, Watch, Checkpoints}.

%% A tree that has just changed is rarely idle, so the further reads are left to its next periodic
%% checkpoint. A callback may read anything, for example a table that other processes write.
check(_, #checkpoints{saves_changes = true}) ->
    none;
check(Child, #checkpoints{config = #{callback := get_state, interval := Interval}} = Checkpoints) ->
    {Interval, fun(Outcome) -> is_saved(Child, Outcome, Checkpoints) end};
check(_, _) ->
    none.

-spec outcome(term()) -> outcome().
outcome(Outcome) when Outcome =:= unchanged; Outcome =:= superseded -> Outcome;
outcome({saved, _, _} = Saved) -> Saved;
outcome({error, _} = Error) -> Error;
outcome(Crash) -> {error, Crash}.

finished(Outcome, Child, Watch, #checkpoints{served = Served, waiting = Waiting} = Checkpoints) ->
    Noted = case Child of
                undefined -> Checkpoints; % the failure is due to the crash of the child
                _ -> note(Outcome, Checkpoints)
            end,
    %% After the note, so that a caller finds the problems of its checkpoint reported.
    Again = answer(Served, Outcome, Checkpoints),
    Checkpoints1 = Noted#checkpoints{served = [], waiting = current(Again ++ Waiting)},
    case {Outcome, Checkpoints1} of
        {{error, {stale_epoch, _}}, #checkpoints{waiting = Rest}} ->
            ok = reply(Rest, Outcome),
            {stale, Watch, Checkpoints1#checkpoints{waiting = []}};
        {_, #checkpoints{waiting = []}} ->
            {ok, Watch, Checkpoints1};
        _ ->
            start(Child, Watch, Checkpoints1)
    end.

%% Returns the waiters that need another checkpoint. An acknowledged write that has superseded
%% the checkpoint serves them as well.
answer(Served, superseded, #checkpoints{id = Id, epoch = Epoch}) ->
    {Done, Again} = lists:partition(fun({_, Mark, _}) ->
                                            quorate_writer:is_acknowledged_after(Mark, Id, Epoch)
                                    end, Served),
    ok = reply(Done, ok),
    Again;
answer(Served, {error, Reason}, _) ->
    ok = reply(Served, for_caller(Reason)),
    [];
answer(Served, _, _) ->
    ok = reply(Served, ok),
    [].

for_caller({Class, _, _} = Exception) when Class =:= error; Class =:= exit; Class =:= throw ->
    {error, {checkpoint_failed, quorate_reason:short(Exception)}};
for_caller({restarting, _}) ->
    {error, busy};
for_caller(Reason) ->
    {error, Reason}.

reply(Waiters, Reply) ->
    lists:foreach(fun({From, _, _}) -> gen_server:reply(From, Reply) end, Waiters).

current(Waiters) ->
    [Waiter || {_, _, Until} = Waiter <- Waiters, Until > quorate_deadline:now_ms()].

note({saved, Saved, Omitted}, #checkpoints{id = Id, epoch = Epoch} = Checkpoints) ->
    {Paths, Losses} = lists:partition(fun erlang:is_list/1, Omitted),
    ok = quorate_checkpoint_health:omitted(Id, Epoch, Paths),
    note(unchanged, add_losses(Losses, Checkpoints#checkpoints{saved = Saved}));
note({error, Reason}, #checkpoints{id = Id, epoch = Epoch, save_ms = Ms} = Checkpoints) ->
    ok = quorate_checkpoint_health:failed(Id, Epoch, Reason),
    case Reason of
        timeout -> Checkpoints#checkpoints{save_ms = min(2 * Ms, ?SAVE_MAX_MS)};
        _ -> Checkpoints
    end;
note(_, #checkpoints{id = Id} = Checkpoints) ->
    ok = quorate_checkpoint_health:succeeded(Id),
    Checkpoints.

%% The process exits with the result of the function.
spawn_for(Fun) ->
    spawn_monitor(erlang, apply, [fun exit_with/1, [Fun]]).

%% Internals: in the saver

-spec exit_with(fun(() -> term())) -> no_return().
exit_with(Fun) ->
    exit(Fun()).

%% A stop doesn't wait for patches, unless an earlier write has just asked for them.
save_last(Child, Tree, Timeout, #checkpoints{id = Id} = Checkpoints) ->
    case {save(Child, Tree, Timeout, false, Checkpoints), quorate_node_table:is_tree(Id)} of
        {superseded, true} -> save(Child, Tree, Timeout, true, Checkpoints);
        {Outcome, _} -> Outcome
    end.

save(Child, Tree, Timeout, #checkpoints{id = Id} = Checkpoints) ->
    save(Child, Tree, Timeout, quorate_node_table:is_tree(Id), Checkpoints).

save(Child, Tree, Timeout, MayPatch,
     #checkpoints{id = Id, epoch = Epoch, config = Config, saved = Saved, since = Since}) ->
    Mark = quorate_writer:mark(Id, Epoch),
    Read = fun() ->
                   ok = renew_turn(Id, 0),
                   Listed = listed(Child, Tree, Timeout),
                   Result = read(Child, Listed, Config, Timeout()),
                   ok = check_restarts(Listed, {Id, Since}, Timeout),
                   Result
           end,
    try quorate_checkpoint_timers:read(Id, Timeout(), Read, fun() -> blocked(Id) end) of
        {{Value, Omitted, Acknowledged}, Timers} ->
            ok = renew_turn(Id, 0),
            Digest = digest({Value, Omitted}),
            Latest = quorate_writer:mark(Id, Epoch),
            if
                Timers =:= #{}, Saved =:= {Latest, Digest} ->
                    unchanged;
                Timers =:= #{}, Acknowledged =:= {Epoch, Latest} ->
                    {saved, {Latest, Digest}, Omitted};
                true ->
                    case write(MayPatch, Mark, {Id, Epoch}, {Value, Timers}, Timeout) of
                        {ok, Written} ->
                            ok = tell_tree(Child, Tree, Value, {Epoch, Written}),
                            {saved, {Written, Digest}, Omitted};
                        Other ->
                            Other
                    end
            end
    catch
        exit:{timeout, {_, _, _}} -> {error, timeout};
        exit:{{badarg, _} = TooLarge, {_, read_wrapper, _}} -> {error, TooLarge};
        exit:{restarting, _} = Restarting -> {error, Restarting};
        Class:Reason:Stack -> {error, {Class, Reason, lists:sublist(Stack, 3)}}
    end.

listed(Child, unlisted, Timeout) -> quorate_checkpoint:tree(Child, quorate_deadline:in(Timeout()));
listed(_, Tree, _) -> Tree.

%% The notice of quorate_restart_watch may be late, and a debugger can prevent it.
check_restarts(Tree, {Id, Since}, Timeout) ->
    case quorate_checkpoint:restarted(Tree, Since, quorate_deadline:in(Timeout())) of
        [] ->
            ok;
        [Supervisor | _] ->
            _ = case quorate_node_table:sandbox(Id) of
                    {ok, Sandbox, _} -> Sandbox ! {child_restarted, Supervisor};
                    _ -> ok
                end,
            exit({restarting, Supervisor})
    end.

%% It has waited in the queue before, so it comes first. The sandbox kills a saver that is overdue.
renew_turn(Id, Ms) ->
    receive
        {?MODULE, has_no_turn} -> ok = tell(Id, wants_turn), renew_turn(Id, infinity);
        {?MODULE, has_turn} -> renew_turn(Id, 0)
    after Ms ->
        ok
    end.

%% Its next call then needs no write, unless it changes something.
tell_tree(Wrapper, unlisted, {'$quorate_tree' = Tag, 3, _} = Value, Version) ->
    Wrapper ! {Tag, {checkpointed, Value, Version}},
    ok;
tell_tree(_, _, _, _) ->
    ok.

write(true, Mark, {Id, Epoch}, {Value, _} = Content, Timeout) ->
    Write = fun() -> write(false, Mark, {Id, Epoch}, Content, Timeout) end,
    quorate_writer:with_patches(Id, Epoch, Value, Timeout(), Write);
write(false, Mark, {Id, Epoch}, Content, Timeout) ->
    quorate_writer:write_after(Mark, Id, Epoch, Content, Timeout()).

is_saved(Child, {saved, Saved, _}, Checkpoints) ->
    is_saved(Child, unchanged, Checkpoints#checkpoints{saved = Saved});
is_saved(Child, unchanged, #checkpoints{id = Id, epoch = Epoch, saved = {Mark, Digest}}) ->
    Until = quorate_deadline:in(?TAKE_MS),
    try
        {ok, Counters} = quorate_node_table:counters(Id, Epoch),
        {Read, Servers} = read_again(Child, quorate_checkpoint:tree(Child, Until), Until),
        is_list(Servers) andalso digest(Read) =:= Digest andalso {ok, Servers, {Counters, Mark}}
    catch
        _:_ -> false % the next checkpoint reports it
    end;
is_saved(_, _, _) ->
    false.

read_again(Child, {wrapper, _}, Until) ->
    {Value, Servers, _} = quorate_checkpoint:read_wrapper(Child, Until),
    {{Value, []}, Servers};
read_again(Child, Tree, _) ->
    {Value, Omitted, _} = read(Child, Tree, #{}, ?TAKE_MS),
    {{Value, Omitted}, quorate_checkpoint:servers(Tree)}.

digest(ValueAndOmitted) -> erlang:md5(term_to_binary(ValueAndOmitted)).

read(Child, _, #{callback := {Module, Function}}, _) ->
    _ = put(?MODULE, in_callback),
    Value = Module:Function(Child),
    _ = erase(?MODULE),
    {Value, [], none};
read(Child, Listed, _, Timeout) ->
    Until = quorate_deadline:in(Timeout),
    case Listed of
        unlisted -> read(quorate_checkpoint:tree(Child, Until), Until);
        _ -> read(Listed, Until)
    end.

read({wrapper, Pid}, Until) ->
    {Value, _, Acknowledged} = quorate_checkpoint:read_wrapper(Pid, Until),
    {Value, [], Acknowledged};
read(Tree, Until) ->
    Value = quorate_checkpoint:read(Tree, Until),
    Losses = lists:ukeysort(1, quorate_checkpoint_losses:find(Tree)),
    {Value, lists:usort(quorate_checkpoint:omitted(Tree)) ++ Losses, none}.
