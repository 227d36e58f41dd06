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
%% quorate_tree_relay_life says how long the relay lasts.
-module(quorate_tree_relay).

-export([init/1, loop/1]).

-import(quorate_tree_relay_life, [leaving/1, serving/1, stopping/2, without_offer/1, leave/2,
                                  later/3, without_timer/1]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").
-include("quorate_tree_relay.hrl").

%% The clock runs only while there is mail.
-define(TICK_MS, 1000).
%% A caller that has exited may have had the default timeout.
-define(ABANDON_TICKS, (5000 div ?TICK_MS)).
-define(QUEUE_TICKS, (60000 div ?TICK_MS)).
-define(FIND_MS, 5000).
-define(RETRY_MS, 250).
-define(ROUTE_MS, 400).
-define(CLOSE_MS, 2000).
-define(IDLE_MS, 10000).
-define(DELETED_MS, 20).

-spec init({quorate:id(), quorate_tree_relay_protocol:target()}) -> no_return().
init({Id, Target}) ->
    loop(ticking(#relay{id = Id, target = Target, line = erlang:md5(term_to_binary(make_ref())),
                        reached_at = erlang:monotonic_time(),
                        table = erlang:monitor(process, quorate_tree_name_table, [{tag, ?TAG}])})).

-spec loop(#relay{}) -> no_return().
loop(#relay{succession = replaced, queue = []} = Relay) ->
    loop(linger(quorate_deadline:in(?DELETED_MS), quorate_tree_relay_life:retire(Relay)));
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
handle({?TAG, {found, Finder, Wrapper, Birth}}, Before) ->
    Relay = found(Wrapper, identify(Birth, Before)),
    Finder ! {?TAG, done},
    Relay;
handle({?TAG, tick}, #relay{tick = Tick, order = Order} = Before) ->
    Relay = expire(Before#relay{tick = Tick + 1, is_ticking = false}),
    case is_following(Relay) of
        true -> tick(probe(forward(with_order(quorate_tree_relay_order:tick(Order), Relay))));
        false -> tick(Relay)
    end;
handle({timeout, Timer, {?TAG, Purpose}}, #relay{timer = Timer} = Relay) ->
    timeout(Purpose, Relay#relay{timer = none});
handle({timeout, _, {?TAG, _}}, Relay) ->
    Relay;
handle({?TAG, {flush, To}}, #relay{queue = Queue, sent = Sent} = Relay) ->
    case quorate_tree_relay_mail:flush(To, Queue ++ maps:values(Sent)) of
        done -> Relay;
        Mail -> add(Mail, Relay)
    end;
handle({?TAG, {follow, Pid}}, #relay{order = Order, last = Last} = Relay) ->
    Ref = quorate_remote:monitor(Pid, ?TAG),
    ticking(serving(Relay#relay{order = quorate_tree_relay_order:add(Ref, Pid, Last, Order)}));
handle({?TAG, make_room}, #relay{offer = made, child = hidden, wrapper = {_, _, _}} = Relay) ->
    find_child(Relay#relay{offer = none, child = unknown, used_at = quorate_deadline:now_ms()});
%% Another node may have woken the tree since the last look.
handle({?TAG, make_room}, #relay{offer = made} = Relay) ->
    timeout(look, Relay#relay{offer = accepted});
handle({?TAG, make_room}, Relay) ->
    Relay;
handle({?TAG, last}, #relay{birth = unknown, wrapper = none} = Relay) ->
    ticking(later(0, look, lasting(Relay)));
handle({?TAG, last}, Relay) ->
    ticking(lasting(Relay));
handle({?TAG, {ask, _, Alias, {identity, Request}}}, Before) ->
    {Answer, Relay} = identity(Request, Before),
    Alias ! {Alias, Answer},
    Relay;
handle({?TAG, {ask, _, Alias, has_mail}}, #relay{queue = Queue, sent = Sent} = Relay) ->
    Alias ! {Alias, {ok, lists:any(fun(Mail) -> Mail#mail.action =/= find end,
                                   Queue ++ maps:values(Sent))}},
    Relay;
handle({?TAG, {ask, _, Alias, stay}}, #relay{succession = retired} = Relay) ->
    Alias ! {Alias, {error, replaced}},
    Relay;
handle({?TAG, {ask, _, _, stay}}, #relay{life = {stopping, _}} = Relay) ->
    Relay; % the caller waits for the exit
handle({?TAG, {ask, _, Alias, stay}}, Before) ->
    Relay = ticking(serving(Before)),
    Alias ! {Alias, {ok, ok}},
    Relay;
handle(Message, #relay{id = Id, target = Target} = Relay) ->
    add(quorate_tree_relay_mail:new(Message, {Id, Target}), Relay).

%% It stands for the whole tree.
lasting(Relay) -> serving(quorate_tree_relay_child:found(root, Relay#relay{is_looked_up = true})).

add(New, #relay{last = Last, queue = Queue, tick = Tick} = Relay) ->
    Mail = New#mail{number = Last + 1, tick = Tick},
    forward(ticking(serving(Relay#relay{last = Last + 1, queue = [Mail | Queue]}))).

%% Internals: the way there

forward(#relay{wrapper = {open, _, _}} = Relay) ->
    case is_following(Relay) of
        true -> Relay;
        false -> pass(Relay)
    end;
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

send_queue(#relay{succession = none} = Relay) ->
    send_free(Relay#relay{reached_at = erlang:monotonic_time()});
send_queue(Relay) ->
    send_free(without_stale(Relay)).

send_free(#relay{wrapper = {open, Wrapper, _}, line = Line, target = Target} = Relay) ->
    Send = fun(#mail{number = Number, sender = Sender, action = Action} = Mail, Sent) ->
                   Request = quorate_tree_relay_protocol:request({Line, Number}, Sender, Target,
                                                                  Action),
                   Call = ?CALL({self(), {?TAG, Number}}, Request),
                   ok = quorate_remote:send(Wrapper, Call),
                   Sent#{Number => Mail}
           end,
    Free = quorate_tree_relay_order:last_free(Relay#relay.order),
    {Later, Now} = lists:splitwith(fun(Mail) -> Mail#mail.number > Free end, Relay#relay.queue),
    Relay#relay{queue = Later, sent = lists:foldr(Send, Relay#relay.sent, Now)}.

%% The finder keeps a move waiting until the queue has been sent.
find(PauseMs, #relay{id = Id} = Relay) ->
    Self = self(),
    Offer = fun(Wrapper) ->
                    Birth = quorate_birth:ask(Id, Wrapper, ?ROUTE_MS),
                    Self ! {?TAG, {found, self(), Wrapper, Birth}},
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
    Watching = Relay#relay{wrapper = {watched, Wrapper, quorate_remote:monitor(Wrapper, ?TAG)}},
    without_child(without_offer(Watching)).

%% The next tick looks for it again.
without_child(#relay{child = root} = Relay) -> Relay;
without_child(Relay) -> ticking(quorate_tree_relay_child:forget(Relay)).

without_wrapper(#relay{wrapper = {_, Wrapper, Ref}} = Relay) ->
    ok = quorate_remote:demonitor(Ref, Wrapper, []),
    Relay#relay{wrapper = none};
without_wrapper(Relay) ->
    Relay.

searched({ok, ok}, _, Relay) ->
    next(Relay);
searched({child, Wrapper, Result}, Last, #relay{wrapper = {_, Wrapper, _}, child = unknown} = Relay)
  when Result =/= gone; Relay#relay.last =:= Last ->
    next(with_child(quorate_tree_relay_child:found(Result, Relay)));
searched({child, _, _}, _, Relay) ->
    next(with_child(Relay)); % the answer is outdated
searched({probed, HasAnswered}, _, #relay{order = Order} = Relay) ->
    release(with_order(quorate_tree_relay_order:probed(HasAnswered, Order), Relay));
searched({born, Birth, #{epoch := Epoch} = Sandbox}, Last, Relay) ->
    searched({exists, Sandbox}, Last, identify(Birth, Relay#relay{epoch = Epoch}));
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
answered({?TAG, {ok, _}}, #mail{action = find} = Mail, #relay{id = Id} = Relay)
  when Relay#relay.succession =/= none ->
    ok = quorate_tree_relay_mail:fail(Mail, replaced, Id),
    Relay;
answered({?TAG, {ok, _}}, #mail{action = find}, #relay{life = {stopping, _}} = Relay) ->
    Relay; % the caller asks the next relay
answered({?TAG, {ok, Value}}, #mail{action = find} = Mail, Relay) ->
    ok = quorate_tree_relay_mail:answer(Mail, Value),
    case Relay#relay.child of
        gone -> Relay#relay{is_looked_up = true, child = unknown};
        _ -> Relay#relay{is_looked_up = true}
    end;
answered({?TAG, {ok, Reply}}, Mail, Relay) ->
    ok = quorate_tree_relay_mail:answer(Mail, Reply),
    Relay;
answered({?TAG, retry}, Mail, #relay{queue = Queue} = Relay) ->
    close(Relay#relay{queue = [Mail | Queue]}); % closed/1 restores the order
answered({?TAG, {stopped, Reply, true}}, Mail, #relay{stopped = Stopped} = Relay) ->
    close(Relay#relay{stopped = [{Mail, {reply, Reply}} | Stopped]});
%% `gen_server:stop/1' then waits for the exit of the pid that it has. A failure of a saved call
%% would roll the tree back, so the save is a second request.
answered({?TAG, {error, {ended, Why}}}, #mail{action = {stop, Reason}} = Mail, Relay)
  when Why =/= rolled_back ->
    add(Mail#mail{action = {save, Reason}}, stopping(Reason, Relay));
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
down(Ref, {done, Result}, #relay{search = {_, Ref, Last}} = Relay) ->
    searched(Result, Last, Relay#relay{search = none});
down(Ref, Crash, #relay{search = {_, Ref, _}} = Relay) ->
    down(Ref, {done, {error, Crash}}, Relay);
down(Ref, _, #relay{child = {_, Ref}} = Relay) ->
    ticking(Relay#relay{child = unknown});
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
down(Ref, _, #relay{order = Order} = Relay) ->
    case quorate_tree_relay_order:has(Ref, Order) of
        true -> pass(Relay#relay{order = quorate_tree_relay_order:remove(Ref, Order)});
        false -> Relay
    end.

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
next(#relay{wrapper = none, search = none} = Relay) ->
    case is_following(Relay) of
        true -> Relay;
        false -> without_tree(Relay)
    end;
next(Relay) ->
    Relay.

without_tree(#relay{is_looked_up = false, stopped = []} = Relay) ->
    leaving(Relay);
without_tree(#relay{pause = Pause} = Relay) ->
    Max = case quorate_tree_relay_limit:is_held() of
              true -> ?PAUSE_MONITORED_MS;
              false -> ?PAUSE_MAX_MS
          end,
    later(min(Pause, Max), look, Relay#relay{pause = min(2 * Pause, Max)}).

asleep(#relay{wrapper = none, queue = [], life = serving} = Relay) ->
    case {is_following(Relay) orelse quorate_tree_relay_limit:is_held(), Relay} of
        {true, _} -> next(without_offer(Relay));
        {false, #relay{offer = accepted}} -> leaving(Relay);
        {false, #relay{used_at = At}} ->
            ok = quorate_tree_relay_limit:offer(At),
            next(Relay#relay{offer = made})
    end;
asleep(Relay) ->
    next(Relay).

find_child(#relay{wrapper = {closing, _, _}} = Relay) ->
    Relay;
find_child(#relay{is_looked_up = true, child = unknown, wrapper = {_, Wrapper, _}, search = none,
                  target = Target} = Relay) ->
    Find = fun() -> {child, Wrapper, quorate_tree_relay_child:find(Wrapper, Target)} end,
    case search(Find, Relay) of
        #relay{search = none} = NoProcess -> ticking(NoProcess);
        Searching -> Searching
    end;
find_child(Relay) ->
    with_child(Relay).

with_child(#relay{is_looked_up = true, child = unknown, wrapper = {_, _, _}} = Relay) ->
    ticking(Relay);
with_child(#relay{is_looked_up = true, child = gone, life = serving} = Relay) ->
    leaving(Relay#relay{is_looked_up = false});
%% Nothing tells the end of that process, so a shortage has the relay ask.
with_child(#relay{child = hidden, offer = none, wrapper = {_, _, _}, used_at = At} = Relay) ->
    ok = quorate_tree_relay_limit:offer(At),
    Relay#relay{offer = made};
with_child(Relay) ->
    Relay.

idle(#relay{is_looked_up = false, stopped = []} = Relay) -> leaving(Relay);
idle(Relay) -> Relay.

timeout(closed, Relay) ->
    closed(Relay);
timeout(look, #relay{id = Id, epoch = Epoch, wrapper = none, search = none} = Relay) ->
    search(fun() -> look(Id, Epoch) end, Relay);
timeout(leave, #relay{life = leaving, offer = accepted} = Relay) ->
    case quorate_tree_relay_limit:is_held() of
        true -> next(serving(Relay));
        false -> leave(normal, Relay)
    end;
timeout(leave, #relay{life = leaving, child = gone} = Relay) ->
    leave(normal, Relay);
timeout(leave, #relay{life = leaving, former = {_, Reason}} = Relay) ->
    leave(Reason, Relay);
timeout(_, Relay) ->
    Relay.

look(Id, Known) ->
    case quorate_client:sandbox(Id, #{timeout => ?FIND_MS}) of
        {ok, #{status := {failed, ended_in_deployment}}} -> {error, not_found};
        {ok, #{epoch := Known} = Sandbox} -> {exists, Sandbox};
        {ok, Sandbox} -> with_birth(quorate_birth:read(Id), Sandbox);
        {error, not_found} -> {error, not_found};
        {error, _} -> unknown
    end.

with_birth({ok, Birth}, Sandbox) -> {born, Birth, Sandbox};
with_birth({error, not_found}, _) -> {error, not_found};
with_birth({error, _}, _) -> unknown.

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
    case {Relay#relay.queue =/= [] orelse is_following(Relay), Relay} of
        {true, _} -> ticking(Relay);
        {_, #relay{wrapper = none, timer = none}} -> ok = quorate_tree_casts:forget(), next(Relay);
        _ -> ok = quorate_tree_casts:forget(), find_child(Relay)
    end.

%% The mail waits for the casts of another node.
probe(#relay{wrapper = {open, _, _}, search = none, queue = [_ | _]} = Relay) ->
    #relay{id = Id, target = Target} = Relay,
    search(fun() -> {probed, quorate_tree_relay_order:probe(Id, Target)} end, Relay);
probe(Relay) ->
    Relay.

%% A wait may have ended meanwhile, which frees some of the mail.
release(#relay{queue = []} = Relay) -> next(Relay);
release(Relay) -> pass(Relay).

with_order(Order, #relay{id = Id} = Relay) ->
    Relay#relay{order = quorate_tree_relay_order:overdue(Id, Order)}.

is_following(#relay{order = Order}) -> not quorate_tree_relay_order:is_empty(Order).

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

%% Internals: leaving

%% Whoever monitors the pid from a lookup has to learn of the deletion, even if the name stays in
%% use. So that relay can't be asked to stay.
deleted(#relay{wrapper = none, is_looked_up = true, life = serving} = Relay) ->
    {_, Reason} = Relay#relay.former,
    next(linger(quorate_deadline:in(?DELETED_MS), stopping(Reason, Relay)));
deleted(Relay) ->
    next(Relay).

linger(Until, Relay) ->
    receive Message -> linger(Until, handle(Message, Relay))
    after quorate_deadline:left(Until) -> Relay
    end.

%% See quorate_tree_names:is_current/2.
identity(_, #relay{succession = Succession} = Relay) when Succession =/= none ->
    {{error, replaced}, Relay};
identity({of_row, Row}, #relay{birth = Birth} = Relay) ->
    case quorate_tree_relay_life:is_current(Row, Relay) of
        true -> {{ok, current}, Relay};
        false -> {{ok, Birth}, Relay}
    end;
identity({read, Known, Birth, Epoch}, #relay{birth = Known} = Relay) ->
    identity(done, identify(Birth, Relay#relay{epoch = Epoch}));
identity(_, Relay) ->
    {{ok, current}, Relay}.

identify(Birth, Before) ->
    case quorate_tree_relay_life:identify(Birth, Before) of
        #relay{succession = none} = Relay -> Relay;
        Replaced -> settle_stopped(deleted, without_stale(Replaced))
    end.

without_stale(Relay) ->
    refuse(fun(Mail) -> quorate_tree_stale_mail:is_stale(Mail, Relay) end, not_found, Relay).
