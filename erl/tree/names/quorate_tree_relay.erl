%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stands for one name of a tree on this node. OTP sends a call to whatever pid a name has, so
%% it takes a process in between to wait through a move. The relay passes each message to the tree's
%% wrapper, by the routes of `quorate:call/3', without waiting for the result of the one before.
%%
%% ```
%%   none --> open --> closing --> none        `closing': the wrapper has exited or is replaced,
%%     \--> watched --> open | none            and its last answers may be on their way
%% '''
%%
%% Nothing goes to a new wrapper before all mail to the old one is settled, which keeps the order.
%% A message is sent again only if the wrapper has returned it, so it arrives at most once.
%%
%% Once a lookup has returned its pid, the relay lasts as long as the tree, or until its node needs
%% room (quorate_tree_relay_limit). Otherwise it leaves when it is idle. It announces that in its
%% row and waits a moment, for callers that have just read the row. Later callers ask it to stay, so
%% a name never has two relays on a node.
-module(quorate_tree_relay).

-export([init/1, loop/1]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").
-include("quorate_tree_relay.hrl").

%% The clock runs only while there is mail.
-define(TICK_MS, 1000).
%% A caller that has exited may have had the default timeout.
-define(ABANDON_TICKS, (5000 div ?TICK_MS)).
-define(QUEUE_TICKS, (60000 div ?TICK_MS)).
%% While the tree runs, mail waits this long for the earlier casts of another node.
-define(FOLLOW_TICKS, (3000 div ?TICK_MS)).
-define(FIND_MS, 5000).
-define(RETRY_MS, 250).
-define(ROUTE_MS, 400).
-define(CLOSE_MS, 2000).
-define(IDLE_MS, 10000).
-define(LEAVE_MS, 1000).
-define(DELETED_MS, 20).
%% Nothing announces the deletion of a tree that doesn't run, so the relay asks, ever more rarely.
-define(PAUSE_MIN_MS, 4).
-define(PAUSE_MONITORED_MS, 5000).
-define(PAUSE_MAX_MS, 600000).

-record(relay,
        {id :: quorate:id(),
         target :: quorate_tree_relay_protocol:target(),
         line :: binary(),                         % identifies it, since isolated trees get no pid
         table :: reference(),                     % the monitor of quorate_tree_name_table
         wrapper = none :: none | {watched | open | closing, pid(), reference()},
         former = {none, noproc} :: {pid() | none, ExitReason :: term()},
         last = 0 :: non_neg_integer(),            % the number of the newest mail
         queue = [] :: [#mail{}],                  % not sent, the newest first
         sent = #{} :: #{pos_integer() => #mail{}},
         stopped = [] :: [quorate_tree_relay_mail:stopped()],
         %% Mail after that number waits for the exit of the process (quorate_tree_casts).
         follows = #{} :: #{reference() => {non_neg_integer(), pid(), TicksLeft :: integer()}},
         %% A process that asks the members, and the last mail for which its answer is current.
         search = none :: {pid(), reference(), non_neg_integer()} | none,
         pause = ?PAUSE_MIN_MS :: pos_integer(),
         is_looked_up = false :: boolean(),
         used_at = 0 :: integer(),
         offer = none :: none | made | accepted,   % to leave
         life = serving :: serving | leaving | {stopping, Reason :: term()},
         tick = 0 :: non_neg_integer(),
         is_ticking = false :: boolean(),
         timer = none :: reference() | none}).

-spec init({quorate:id(), quorate_tree_relay_protocol:target()}) -> no_return().
init({Id, Target}) ->
    loop(ticking(#relay{id = Id, target = Target, line = erlang:md5(term_to_binary(make_ref())),
                        table = erlang:monitor(process, quorate_tree_name_table, [{tag, ?TAG}])})).

-spec loop(#relay{}) -> no_return().
loop(#relay{life = {stopping, Reason}, queue = [], sent = Sent, stopped = []} = Relay)
  when map_size(Sent) =:= 0 ->
    leave(Reason, Relay);
loop(#relay{is_ticking = true} = Relay) ->
    receive Message -> loop(handle(Message, Relay)) end;
loop(Relay) ->
    receive Message -> loop(handle(Message, Relay))
    after ?IDLE_MS -> erlang:hibernate(?MODULE, loop, [idle(Relay)])
    end.

%% Internals

handle({{?TAG, Number}, Answer}, #relay{sent = Sent} = Relay) ->
    case maps:take(Number, Sent) of
        {Mail, Others} -> answered(Answer, Mail, Relay#relay{sent = Others});
        error -> Relay
    end;
handle({?TAG, Ref, process, _, Reason}, Relay) ->
    down(Ref, Reason, Relay);
handle({?TAG, {found, Finder, Wrapper}}, Before) ->
    Relay = found(Wrapper, Before),
    Finder ! {?TAG, done},
    Relay;
handle({?TAG, tick}, #relay{tick = Tick} = Relay) ->
    tick(maps:fold(fun count_down/3, expire(Relay#relay{tick = Tick + 1, is_ticking = false}),
                   Relay#relay.follows));
handle({timeout, Timer, {?TAG, Purpose}}, #relay{timer = Timer} = Relay) ->
    timeout(Purpose, Relay#relay{timer = none});
handle({timeout, _, {?TAG, _}}, Relay) ->
    Relay;
handle({?TAG, {flush, To}}, #relay{queue = Queue, sent = Sent} = Relay) ->
    case quorate_tree_relay_mail:flush(To, Queue ++ maps:values(Sent)) of
        done -> Relay;
        Mail -> add(Mail, Relay)
    end;
handle({?TAG, {follow, Pid}}, #relay{follows = Follows, last = Last} = Relay) ->
    Ref = quorate_remote:monitor(Pid, ?TAG),
    ticking(serving(Relay#relay{follows = Follows#{Ref => {Last, Pid, ?QUEUE_TICKS}}}));
%% Another node may have woken the tree since the last look.
handle({?TAG, make_room}, #relay{offer = made} = Relay) ->
    timeout(look, Relay#relay{offer = accepted});
handle({?TAG, make_room}, Relay) ->
    Relay;
handle({?TAG, last}, Relay) ->
    ticking(serving(Relay#relay{is_looked_up = true}));
handle({?TAG, {ask, _, _, stay}}, #relay{life = {stopping, _}} = Relay) ->
    Relay; % the caller waits for the exit
handle({?TAG, {ask, _, Alias, stay}}, Before) ->
    Relay = ticking(serving(Before)),
    Alias ! {Alias, {ok, ok}},
    Relay;
handle(Message, #relay{id = Id, target = Target} = Relay) ->
    add(quorate_tree_relay_mail:new(Message, {Id, Target}), Relay).

add(New, #relay{last = Last, queue = Queue, tick = Tick} = Relay) ->
    Mail = New#mail{number = Last + 1, tick = Tick},
    forward(ticking(serving(Relay#relay{last = Last + 1, queue = [Mail | Queue]}))).

%% Internals: the way there

forward(#relay{wrapper = {open, _, _}, follows = Follows} = Relay) when map_size(Follows) > 0 ->
    Relay;
forward(Relay) ->
    pass(Relay).

pass(#relay{queue = []} = Relay) ->
    Relay;
pass(#relay{search = {_, _, _}} = Relay) ->
    Relay;
pass(#relay{wrapper = {closing, _, _}} = Relay) ->
    Relay;
pass(#relay{id = Id, wrapper = {open, Wrapper, _}} = Before) ->
    case enter(Id, Wrapper) of
        {ok, Wrapper, Way} ->
            Relay = send_queue(Before),
            ok = quorate_gate:leave(Way),
            Relay;
        {ok, _, Way} ->
            ok = quorate_gate:leave(Way),
            find(0, Before);
        none ->
            find(0, Before)
    end;
pass(Relay) ->
    find(0, Relay).

%% A caller that has just seen the wrapper exit wants its successor, but the notice for this process
%% takes longer than that for the route.
enter(Id, Wrapper) ->
    case node(Wrapper) =:= node() orelse quorate_routes:find(Id, ?ROUTE_MS) =:= Wrapper of
        true -> quorate_gate:known(any, Id, ?ROUTE_MS);
        false -> none
    end.

send_queue(#relay{wrapper = {open, Wrapper, _}, line = Line, target = Target} = Relay) ->
    Send = fun(#mail{number = Number, sender = Sender, action = Action} = Mail, Sent) ->
                   Request = quorate_tree_relay_protocol:request({Line, Number}, Sender, Target,
                                                                  Action),
                   Call = ?CALL({self(), {?TAG, Number}}, Request),
                   ok = quorate_remote:send(Wrapper, Call),
                   Sent#{Number => Mail}
           end,
    Free = lists:min([all | [Number || {Number, _, _} <- maps:values(Relay#relay.follows)]]),
    {Later, Now} = lists:splitwith(fun(Mail) -> Mail#mail.number > Free end, Relay#relay.queue),
    Relay#relay{queue = Later, sent = lists:foldr(Send, Relay#relay.sent, Now)}.

%% The finder keeps a move waiting until the queue has been sent.
find(PauseMs, #relay{id = Id} = Relay) ->
    Self = self(),
    Offer = fun(Wrapper) ->
                    Self ! {?TAG, {found, self(), Wrapper}},
                    receive {?TAG, done} -> ok after ?FIND_MS -> ok end
            end,
    search(fun() ->
                   ok = timer:sleep(PauseMs),
                   quorate_owner_call:with_tree(Id, Offer, quorate_deadline:in(?FIND_MS))
           end, Relay).

search(Fun, #relay{search = none, last = Last} = Relay) ->
    try spawn_opt(erlang, apply, [fun exit_with/1, [Fun]], [{monitor, [{tag, ?TAG}]}]) of
        {Pid, Ref} -> Relay#relay{search = {Pid, Ref, Last}}
    catch
        error:system_limit -> searched({error, system_limit}, Last, Relay)
    end.

-spec exit_with(fun(() -> term())) -> no_return().
exit_with(Fun) -> exit({done, Fun()}).

found(_, #relay{wrapper = {closing, _, _}} = Relay) ->
    Relay;
found(Wrapper, #relay{wrapper = {_, Wrapper, Ref}} = Relay) ->
    send_queue(Relay#relay{wrapper = {open, Wrapper, Ref}, pause = ?PAUSE_MIN_MS});
%% It has exited since it was found. Only a lost connection can come back.
found(Wrapper, #relay{former = {Wrapper, Reason}} = Relay) when Reason =/= noconnection ->
    Relay;
found(_, #relay{wrapper = {open, _, _}, sent = Sent} = Relay) when map_size(Sent) > 0 ->
    close(Relay);
found(Wrapper, Relay) ->
    found(Wrapper, watch(Wrapper, Relay)).

watch(Wrapper, #relay{former = {Former, _}} = Before) ->
    Relay = case Wrapper of
                Former -> without_wrapper(Before);
                _ -> settle_stopped(kept, without_wrapper(Before))
            end,
    without_offer(Relay#relay{wrapper = {watched, Wrapper, quorate_remote:monitor(Wrapper, ?TAG)}}).

without_wrapper(#relay{wrapper = {_, Wrapper, Ref}} = Relay) ->
    ok = quorate_remote:demonitor(Ref, Wrapper, []),
    Relay#relay{wrapper = none};
without_wrapper(Relay) ->
    Relay.

searched({ok, ok}, _, Relay) ->
    next(Relay);
searched({exists, #{pid := Wrapper}}, _, #relay{wrapper = none} = Relay) when is_pid(Wrapper) ->
    next(watch(Wrapper, Relay));
searched({exists, #{status := Status}}, _, Relay) when Status =:= sleeping; is_tuple(Status) ->
    asleep(settle_stopped(kept, Relay));
searched({exists, _}, _, Relay) ->
    next(Relay); % it is starting, or being deleted
searched(unknown, _, Relay) ->
    next(settle_stopped(kept, Relay));
searched({error, timeout}, _, Relay) ->
    next(Relay); % each caller has its own
searched({error, Reason}, Last, Relay) ->
    IsEarlier = fun(#mail{number = Number}) -> Number =< Last end,
    case {quorate_tree_relay_mail:is_absent(Reason),
          quorate_tree_relay_mail:is_temporary(Reason)} of
        {true, _} ->
            deleted(settle_stopped(deleted, refuse(IsEarlier, Reason, Relay)));
        {_, true} ->
            case refuse(fun(Mail) -> IsEarlier(Mail) andalso ?HAS_CALLER(Mail) end, Reason,
                        Relay) of
                #relay{queue = []} = Empty -> next(Empty);
                WithCasts -> find(?RETRY_MS, WithCasts)
            end;
        _ ->
            next(refuse(IsEarlier, Reason, Relay))
    end.

refuse(Select, Reason, #relay{id = Id, queue = Queue} = Relay) ->
    {Refused, Others} = lists:partition(Select, Queue),
    _ = [quorate_tree_relay_mail:fail(Mail, Reason, Id) || Mail <- lists:reverse(Refused)],
    Relay#relay{queue = Others}.

%% Internals: the way back

answered({?TAG, {ok, _}}, #mail{asker = {flush, _}} = Mail, Relay) ->
    ok = quorate_tree_relay_mail:answer(Mail, ok),
    Relay;
answered({?TAG, {ok, _}}, #mail{action = find}, #relay{life = {stopping, _}} = Relay) ->
    Relay; % the caller asks the next relay
answered({?TAG, {ok, Value}}, #mail{action = find} = Mail, Relay) ->
    ok = quorate_tree_relay_mail:answer(Mail, Value),
    Relay#relay{is_looked_up = true};
answered({?TAG, {ok, Reply}}, Mail, Relay) ->
    ok = quorate_tree_relay_mail:answer(Mail, Reply),
    Relay;
answered({?TAG, retry}, Mail, #relay{queue = Queue} = Relay) ->
    close(Relay#relay{queue = [Mail | Queue]}); % closed/1 restores the order
answered({?TAG, {stopped, Reply, IsFinal}}, Mail, #relay{stopped = Stopped} = Relay) ->
    close(Relay#relay{stopped = [{Mail, Reply, IsFinal} | Stopped]});
%% `gen_server:stop/1' then waits for the exit of the pid that it has. A failure of a saved call
%% would roll the tree back, so the save is a second request.
answered({?TAG, {error, {ended, Why}}}, #mail{action = {stop, Reason}} = Mail, Relay)
  when Why =/= rolled_back ->
    ok = set_status(leaving, Relay),
    add(Mail#mail{action = {save, Reason}}, Relay#relay{life = {stopping, Reason}});
answered(Answer, Mail, #relay{id = Id} = Relay) ->
    Reason = case Answer of
                 {?TAG, {error, Why}} -> Why;
                 {error, {unsafe_reply, _} = Why} -> Why;
                 _ -> {unsafe_reply, malformed}
             end,
    ok = quorate_tree_relay_mail:fail(Mail, Reason, Id),
    Relay.

settle_stopped(_, #relay{wrapper = {closing, _, _}} = Relay) ->
    Relay;
settle_stopped(Fate, #relay{id = Id, stopped = Stopped} = Relay) ->
    _ = [quorate_tree_relay_mail:settle(Each, Fate, Id) || Each <- lists:reverse(Stopped)],
    Relay#relay{stopped = []}.

%% Internals: the end of a wrapper

down(Ref, _, #relay{table = Ref} = Relay) ->
    leave(shutdown, Relay);
down(Ref, _, #relay{follows = Follows} = Relay) when is_map_key(Ref, Follows) ->
    pass(Relay#relay{follows = maps:remove(Ref, Follows)});
down(Ref, {done, Result}, #relay{search = {_, Ref, Last}} = Relay) ->
    searched(Result, Last, Relay#relay{search = none});
down(Ref, Crash, #relay{search = {_, Ref, _}} = Relay) ->
    down(Ref, {done, {error, Crash}}, Relay);
down(Ref, _, #relay{wrapper = {Phase, Wrapper, Ref}, former = {Wrapper, _}} = Relay)
  when Phase =/= open ->
    closed(Relay);
down(Ref, Reason, #relay{wrapper = {_, Wrapper, Ref}, sent = Sent} = Before) ->
    Relay = Before#relay{former = {Wrapper, Reason}, pause = ?PAUSE_MIN_MS},
    case map_size(Sent) =:= 0 orelse Reason =:= noconnection of
        true ->
            closed(Relay);
        false ->
            %% The notice can overtake answers (quorate_remote). That of a second monitor can't.
            close(Relay#relay{wrapper = {open, Wrapper, quorate_remote:monitor(Wrapper, ?TAG)}})
    end;
down(_, _, Relay) ->
    Relay.

close(#relay{wrapper = {open, Wrapper, Ref}} = Relay) ->
    later(?CLOSE_MS, closed, Relay#relay{wrapper = {closing, Wrapper, Ref}});
close(#relay{wrapper = {closing, _, _}} = Relay) ->
    Relay.

%% Mail without an answer may have arrived. Only a lookup can be repeated.
closed(#relay{id = Id, wrapper = {_, Wrapper, _}, sent = Sent, queue = Queue} = Relay) ->
    Reason = case Relay#relay.former of
                 {Wrapper, Exit} when Exit =/= noconnection -> quorate_reason:short(Exit);
                 _ -> {nodedown, node(Wrapper)}
             end,
    {Lookups, Lost} = lists:partition(fun(Mail) -> Mail#mail.action =:= find end,
                                      maps:values(Sent)),
    Stopped = quorate_tree_relay_mail:lose(Lost, Reason, Id) ++ Relay#relay.stopped,
    Ordered = lists:reverse(lists:keysort(#mail.number, Lookups ++ Queue)),
    Emptied = Relay#relay{sent = #{}, queue = Ordered, stopped = Stopped},
    next(without_timer(without_wrapper(Emptied))).

%% Internals: waiting

next(#relay{queue = [_ | _]} = Relay) ->
    forward(Relay);
next(#relay{search = Search, follows = Follows} = Relay) when Search =/= none; Follows =/= #{} ->
    Relay;
next(#relay{wrapper = none, is_looked_up = false, stopped = []} = Relay) ->
    leaving(Relay);
next(#relay{wrapper = none, pause = Pause} = Relay) ->
    Max = case quorate_tree_relay_limit:is_held() of
              true -> ?PAUSE_MONITORED_MS;
              false -> ?PAUSE_MAX_MS
          end,
    later(min(Pause, Max), look, Relay#relay{pause = min(2 * Pause, Max)});
next(Relay) ->
    Relay.

asleep(#relay{wrapper = none, queue = [], life = serving, follows = Follows} = Relay)
  when Follows =:= #{} ->
    case {quorate_tree_relay_limit:is_held(), Relay} of
        {true, _} -> next(without_offer(Relay));
        {false, #relay{offer = accepted}} -> leaving(Relay);
        {false, #relay{used_at = At}} ->
            ok = quorate_tree_relay_limit:offer(At),
            next(Relay#relay{offer = made})
    end;
asleep(Relay) ->
    next(Relay).

idle(#relay{is_looked_up = false, stopped = []} = Relay) -> leaving(Relay);
idle(Relay) -> Relay.

timeout(closed, Relay) ->
    closed(Relay);
timeout(look, #relay{id = Id, wrapper = none, search = none} = Relay) ->
    search(fun() -> look(Id) end, Relay);
timeout(leave, #relay{life = leaving, offer = accepted} = Relay) ->
    case quorate_tree_relay_limit:is_held() of
        true -> next(serving(Relay));
        false -> leave(normal, Relay)
    end;
timeout(leave, #relay{life = leaving, former = {_, Reason}} = Relay) ->
    leave(Reason, Relay);
timeout(_, Relay) ->
    Relay.

look(Id) ->
    case quorate_client:sandbox(Id, #{timeout => ?FIND_MS}) of
        {ok, #{status := {failed, ended_in_deployment}}} -> {error, not_found};
        {ok, Sandbox} -> {exists, Sandbox};
        {error, not_found} -> {error, not_found};
        {error, _} -> unknown
    end.

ticking(#relay{is_ticking = true} = Relay) ->
    Relay;
ticking(Relay) ->
    _ = erlang:send_after(?TICK_MS, self(), {?TAG, tick}),
    Relay#relay{is_ticking = true}.

%% The row shows the owner that a caller is waiting, so that the tree stays awake.
tick(#relay{wrapper = {_, Wrapper, _}, sent = Sent} = Relay) when map_size(Sent) > 0 ->
    ok = quorate_route_calls:add(Wrapper),
    ticking(Relay);
tick(Relay) ->
    ok = quorate_route_calls:remove(self()),
    case Relay of
        #relay{queue = Queue, follows = Follows} when Queue =/= []; Follows =/= #{} ->
            ticking(Relay);
        #relay{wrapper = none, timer = none} -> ok = quorate_tree_casts:forget(), next(Relay);
        _ -> ok = quorate_tree_casts:forget(), Relay
    end.

count_down(Ref, {_, Pid, 0}, #relay{id = Id} = Relay) ->
    ok = quorate_remote:demonitor(Ref, Pid, []),
    logger:notice("quorate: messages to tree ~ts no longer wait for earlier casts from ~ts, and "
                  "may overtake them", [quorate_log:text(Id), node(Pid)]),
    down(Ref, timeout, Relay);
count_down(Ref, {Number, Pid, Ticks}, #relay{wrapper = Wrapper, follows = Follows} = Relay) ->
    Left = case Wrapper of
               {open, _, _} -> min(Ticks, ?FOLLOW_TICKS) - 1;
               _ -> Ticks - 1
           end,
    Relay#relay{follows = Follows#{Ref := {Number, Pid, Left}}}.

expire(#relay{id = Id, tick = Now, queue = Queue, sent = Sent} = Relay) ->
    IsOld = fun(#mail{tick = Tick}) -> Now - Tick > ?ABANDON_TICKS end,
    Mails = Queue ++ maps:values(Sent),
    Abandoned = case lists:any(IsOld, Mails) of
                    true -> lists:filter(IsOld, quorate_tree_relay_mail:abandoned(Mails));
                    false -> []
                end,
    _ = [quorate_tree_relay_mail:fail(Mail, timeout, Id) || Mail <- Abandoned],
    _ = [abandon(Number, Relay) || #mail{number = Number} <- Abandoned, is_map_key(Number, Sent)],
    refuse(fun(#mail{tick = Tick}) -> Now - Tick > ?QUEUE_TICKS end, timeout,
           Relay#relay{queue = quorate_tree_relay_mail:limit(Queue -- Abandoned, Now, Id),
                       sent = maps:without([Mail#mail.number || Mail <- Abandoned], Sent)}).

abandon(Number, #relay{wrapper = {_, Wrapper, _}, line = Line}) ->
    ok = quorate_unreachable:note(Wrapper, timeout),
    ok = quorate_deployment_table:timed_out(Wrapper, ?ABANDON_TICKS * ?TICK_MS),
    quorate_remote:send(Wrapper, {?TAG, {abandoned, {Line, Number}}}).

later(Ms, Purpose, Relay) ->
    (without_timer(Relay))#relay{timer = erlang:start_timer(Ms, self(), {?TAG, Purpose})}.

without_timer(#relay{timer = none} = Relay) ->
    Relay;
without_timer(#relay{timer = Timer} = Relay) ->
    _ = erlang:cancel_timer(Timer),
    Relay#relay{timer = none}.

%% Internals: leaving

%% Whoever monitors the pid from a lookup has to learn of the deletion, even if the name stays in
%% use. So that relay can't be asked to stay.
deleted(#relay{wrapper = none, is_looked_up = true, life = serving} = Relay) ->
    {_, Reason} = Relay#relay.former,
    ok = set_status(leaving, Relay),
    next(linger(quorate_deadline:in(?DELETED_MS), Relay#relay{life = {stopping, Reason}}));
deleted(Relay) ->
    next(Relay).

linger(Until, Relay) ->
    receive Message -> linger(Until, handle(Message, Relay))
    after quorate_deadline:left(Until) -> Relay
    end.

leaving(#relay{life = serving} = Relay) ->
    ok = set_status(leaving, Relay),
    leaving(Relay#relay{life = leaving});
leaving(Relay) ->
    later(?LEAVE_MS, leave, Relay).

serving(#relay{life = leaving} = Relay) ->
    ok = set_status(serving, Relay),
    serving(without_timer(Relay#relay{life = serving}));
serving(Relay) ->
    (without_offer(Relay))#relay{used_at = quorate_deadline:now_ms()}.

%% The next look, which repeats the offer, may be minutes away.
without_offer(#relay{offer = none} = Relay) ->
    Relay;
without_offer(#relay{used_at = At} = Relay) ->
    ok = quorate_tree_relay_limit:withdraw(At),
    later(?PAUSE_MONITORED_MS, look, Relay#relay{offer = none}).

set_status(Status, #relay{id = Id, target = Target}) ->
    quorate_tree_name_table:set_status({Id, Target}, Status).

-spec leave(term(), #relay{}) -> no_return().
leave(Reason, Relay) ->
    _ = without_offer(Relay),
    ok = quorate_tree_casts:forget(),
    ok = quorate_route_calls:remove(self()),
    exit(Reason).
