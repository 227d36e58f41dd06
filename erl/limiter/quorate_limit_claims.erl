%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The work that waits for a limit or runs under it. A part of the limiter's process.
%%
%% Under a rate a grant is only a reservation: it becomes a start when the job begins, and is given
%% back if the permit exits before that.
%%
%% A job keeps its place while its server sleeps; at its turn a process holds the permit for it,
%% and wakes the server, which asks again.
-module(quorate_limit_claims).

-export([join/3, ask/4, started/2, gone/4, release/2, lose/2, release_all/2]).
-export([grant/1, expire/1, saver_answered/2, tell/2, rate_time/1]).

-include("quorate_limiter.hrl").

%% A reservation lasts for the period, but at least this long, so a server that hangs doesn't stop
%% the whole limit.
-define(RESERVED_MS, 60000).
-define(WAKE_MS, 5000).
%% For the request of a server that is awake again. Its node may have to find the limiter first.
-define(ASK_MS, 2000).

%% @doc Adds the permits of a client that has none here.
-spec join(Client :: pid(), [{Permit :: pid(), quorate_limiter:work(), waiting | granted}],
           #state{}) -> #state{}.
join(Client, Permits, State) ->
    lists:foldl(fun({Pid, Work, waiting}, S) -> ask(Client, Pid, Work, S);
                   ({Pid, Work, granted}, S) ->
                        hold(#claim{work = Work, client = Client, permit = Pid}, S)
                end, State, Permits).

-spec ask(Client :: pid(), Permit :: pid(), quorate_limiter:work(), #state{}) -> #state{}.
ask(Client, Pid, Work, #state{unexplained = Keys} = State) ->
    ask(#claim{work = Work, client = Client, permit = Pid},
        State#state{unexplained = case Keys of all -> all; _ -> [key(Work) | Keys] end}).

%% @doc The job of a permit has begun.
-spec started(Permit :: pid(), #state{}) -> #state{}.
started(Pid, #state{running = Running} = State) when is_map_key(Pid, Running) ->
    count_start(Pid, State);
started(_, State) ->
    State.

%% @doc A permit has exited.
-spec gone(Permit :: pid(), quorate_limiter:work(), released | asleep, #state{}) -> #state{}.
gone(Pid, Work, How, #state{waiting = Waiting, running = Running} = State) ->
    Key = key(Work),
    case Waiting of
        #{Key := #claim{permit = Pid} = Claim} ->
            case keeps_place(How, Work) of
                true -> State#state{waiting = Waiting#{Key := Claim#claim{client = none,
                                                                          permit = none}}};
                false -> dequeue(Key, State)
            end;
        #{} when is_map_key(Pid, Running) ->
            case keeps_place(How, Work) andalso not is_map_key(Key, Waiting) of
                true -> enqueue(#claim{work = Work}, release(Pid, State));
                false -> release(Pid, State)
            end;
        #{} ->
            State
    end.

%% @doc Frees the place of a permit, if it has one.
-spec release(Permit :: pid() | none, #state{}) -> #state{}.
release(Pid, #state{running = Running} = State) when not is_map_key(Pid, Running) ->
    State;
release(Pid, Before) ->
    #state{running = Running, queue = Queue, wakers = Wakers} = State = give_back(Pid, Before),
    {#claim{work = #{tenant := Tenant} = Work, client = Client}, Others} = maps:take(Pid, Running),
    State#state{running = Others, queue = quorate_limit_queue:leave(Tenant, Queue),
                wakers = case Client of
                             none -> maps:remove(key(Work), Wakers);
                             _ -> Wakers
                         end}.

%% @doc A client is out of reach, so its work waits no longer. The reports of its starts may be
%% lost, so its reservations count as starts.
-spec lose(Client :: pid(), #state{}) -> #state{}.
lose(Client, #state{waiting = Waiting} = State) ->
    Counted = lists:foldl(fun count_reserved/2, State, running_of(Client, State)),
    lists:foldl(fun dequeue/2, Counted,
                [Key || {Key, #claim{client = Own}} <- maps:to_list(Waiting), Own =:= Client]).

-spec release_all(Client :: pid(), #state{}) -> #state{}.
release_all(Client, State) -> lists:foldl(fun release/2, State, running_of(Client, State)).

%% @doc Grants all that the limit allows now. Returns after how long a rate may allow more.
-spec grant(#state{}) -> {pos_integer() | infinity, #state{}}.
grant(#state{queue = Before, waiting = Waiting} = State) ->
    Now = rate_time(quorate_server_table:offset()),
    case quorate_limit_queue:take(Now, Before) of
        {ok, {_, Key}, Queue} ->
            {Claim, Others} = maps:take(Key, Waiting),
            grant(start(granted(Claim#claim{is_reserved = true}),
                        State#state{queue = Queue, waiting = Others}));
        {wait, Ms, Queue} ->
            {Ms, State#state{queue = Queue}}
    end.

%% @doc Gives old reservations back.
-spec expire(#state{}) -> #state{}.
expire(#state{running = Running, limit = Limit} = State) ->
    Until = quorate_deadline:now_ms() - max(?RESERVED_MS, quorate_limit:longest_period(Limit)),
    lists:foldl(fun give_back/2, State,
                [Pid || {Pid, #claim{is_reserved = true, granted_at = At}} <- maps:to_list(Running),
                        At < Until]).

%% @doc Counts the starts that were read, or sends the grants whose starts were saved.
-spec saver_answered(Answer :: term(), #state{}) -> {ok, #state{}} | replaced.
saver_answered(Answer, #state{saver = Before, queue = Queue, running = Running} = State) ->
    case quorate_limit_saver:answered(Answer, Before) of
        {read, Saved, Saver} ->
            Now = quorate_deadline:now_ms(),
            Starts = [{Now - Age, Tenant, Count} || {Age, Tenant, Count} <- Saved],
            {ok, State#state{saver = Saver, queue = quorate_limit_queue:restore(Starts, Queue)}};
        {saved, Permits, Saver} ->
            %% A disconnected client may be about to join with these permits as waiting.
            lists:foreach(fun tell_grant/1,
                          [Claim || #claim{client = Client} = Claim
                                        <- maps:values(maps:with(Permits, Running)),
                                    not lists:member(Client, State#state.disconnected)]),
            {ok, State#state{saver = Saver}};
        replaced ->
            replaced
    end.

-spec tell(Client :: pid() | none, term()) -> ok.
tell(none, _) -> ok;
tell(Client, Message) -> quorate_remote:send(Client, {'$gen_cast', {limiter, self(), Message}}).

%% @doc Returns the time by which rates go. `Offset' is how far a test has advanced its clock. In an
%% explored test only that time passes.
-spec rate_time(Offset :: integer()) -> integer().
rate_time(Offset) ->
    case quorate_explore_hooks:is_explored() of
        true -> Offset;
        false -> quorate_deadline:now_ms() + Offset
    end.

%% Internals: claims

key(#{id := Id, for := For}) -> {Id, For}.

running_of(Client, #state{running = Running}) ->
    [Pid || {Pid, #claim{client = Own}} <- maps:to_list(Running), Own =:= Client].

%% Keys that failed last time take at most half of the places, but at least one.
ask(#claim{work = #{for := {project, Max}}} = Claim, #state{queue = Queue} = State) ->
    Limit = #{concurrency => Max,
              tenants => #{<<"failed">> => #{concurrency => max(1, Max div 2)}}},
    enqueue(Claim, State#state{queue = quorate_limit_queue:configure(Limit, Queue)});
ask(#claim{work = #{tenant := Tenant} = Work, client = Client, permit = Pid} = Claim,
    #state{wakers = Wakers, running = Running} = State) ->
    Key = key(Work),
    Waker = maps:get(Key, Wakers, none),
    case maps:take(Waker, Running) of
        {#claim{work = #{tenant := Tenant}} = Held, Others} ->
            offer(Held#claim{work = Work, client = Client, permit = Pid},
                  State#state{running = Others, wakers = maps:remove(Key, Wakers)});
        _ ->
            enqueue(Claim, release(Waker, State))
    end.

%% An earlier permit of the same work belongs to an earlier owner of its server. If that is wrong,
%% the refusal has it ask again. The new permit takes its entry over, so its tenant keeps its turn.
enqueue(#claim{work = #{tenant := Tenant, since := Since} = Work} = Claim,
        #state{queue = Queue, waiting = Waiting} = State) ->
    Key = key(Work),
    case Waiting of
        #{Key := #claim{work = #{tenant := Tenant, since := First}} = Earlier} ->
            ok = refuse(Earlier),
            State#state{waiting = Waiting#{Key := Claim#claim{work = Work#{since := First}}}};
        #{Key := Earlier} ->
            ok = refuse(Earlier),
            enqueue(Claim, dequeue(Key, State));
        #{} ->
            case quorate_limit_queue:add(Tenant, {Since, Key}, Queue) of
                {ok, Longer} -> State#state{queue = Longer, waiting = Waiting#{Key => Claim}};
                full -> ok = refuse(Claim), State
            end
    end.

refuse(#claim{client = Client, permit = Pid}) -> tell(Client, {refused, Pid}).

dequeue(Key, #state{waiting = Waiting, queue = Queue} = State) ->
    {#claim{work = #{tenant := Tenant, since := Since}}, Others} = maps:take(Key, Waiting),
    State#state{waiting = Others, queue = quorate_limit_queue:remove(Tenant, {Since, Key}, Queue)}.

%% A projection that sleeps may wake on another node, so it keeps no place.
keeps_place(How, #{for := For}) -> How =:= asleep andalso element(1, For) =:= job.

hold(#claim{work = #{tenant := Tenant}} = Claim, #state{queue = Queue} = State) ->
    put_running(granted(Claim), State#state{queue = quorate_limit_queue:enter(Tenant, Queue)}).

granted(Claim) ->
    Claim#claim{granted_at = quorate_deadline:now_ms(), offset = quorate_server_table:offset()}.

put_running(#claim{permit = Pid} = Claim, #state{running = Running} = State) ->
    State#state{running = Running#{Pid => Claim}}.

%% Internals: reservations

give_back(Pid, #state{running = Running, queue = Queue, saver = Saver} = State) ->
    case map_get(Pid, Running) of
        #claim{is_reserved = true, saved = Saved, work = #{tenant := Tenant}} = Claim ->
            put_running(Claim#claim{is_reserved = false, saved = none},
                        State#state{queue = quorate_limit_queue:unreserve(Tenant, Queue),
                                    saver = case Saved of
                                                none -> Saver;
                                                _ -> quorate_limit_saver:remove(Saved, Saver)
                                            end});
        #claim{} ->
            State
    end.

%% Replaces the permit's reservation, if it still has one, by a start of this moment.
count_start(Pid, Before) ->
    #claim{work = #{tenant := Tenant}, offset = Offset, saved = Saved} = Claim =
        map_get(Pid, Before#state.running),
    #state{queue = Queue} = State =
        case start_to_save(Tenant, Before) of
            Saved -> give_back(Pid, put_running(Claim#claim{saved = none}, Before));
            none -> give_back(Pid, Before);
            Start -> save(Start, [], give_back(Pid, Before))
        end,
    State#state{queue = quorate_limit_queue:count(Tenant, rate_time(Offset), Queue)}.

count_reserved(Pid, #state{running = Running} = State) ->
    case map_get(Pid, Running) of
        #claim{is_reserved = true} -> count_start(Pid, State);
        #claim{} -> State
    end.

start_to_save(Tenant, #state{saver = Saver, limit = Limit}) ->
    case Saver =/= none andalso quorate_limit_saver:is_needed(Limit) of
        true -> quorate_limit_saver:start_at(Tenant, Limit);
        false -> none
    end.

save(Start, Permits, #state{saver = Saver} = State) ->
    State#state{saver = quorate_limit_saver:add(Start, Permits, Saver)}.

%% Internals: granting

start(#claim{client = none, work = #{id := Id} = Work} = Claim, #state{wakers = Wakers} = State) ->
    {Waker, _} = spawn_opt(fun() -> wake(Id) end, [{monitor, [{tag, waker}]}]),
    put_running(Claim#claim{permit = Waker}, State#state{wakers = Wakers#{key(Work) => Waker}});
start(Claim, State) ->
    offer(Claim, State).

%% Passes a place on to a permit. A start that has to be saved is saved first.
offer(#claim{work = #{tenant := Tenant}, permit = Pid} = Claim, Before) ->
    Start = start_to_save(Tenant, Before),
    Reserved = put_running(Claim#claim{saved = Start}, Before),
    HasRate = quorate_limit:longest_period(Before#state.limit) > 0,
    State = case HasRate of
                true -> Reserved;
                false -> count_start(Pid, Reserved)
            end,
    case Start of
        none -> ok = tell_grant(map_get(Pid, State#state.running)), State;
        _ -> save(Start, [Pid], State)
    end.

tell_grant(#claim{is_reserved = true, client = Client, permit = Pid}) ->
    tell(Client, {reserved, Pid});
tell_grant(#claim{client = Client, permit = Pid}) ->
    tell(Client, {granted, Pid}).

%% If this fails, the timer of the server's outbox wakes it later.
wake(Id) ->
    case quorate:call(Id, quorate_outbox_client:request(save, #{}), ?WAKE_MS) of
        {ok, _} -> quorate_explore_hooks:sleep(Id, ?ASK_MS);
        {error, _} -> ok
    end.
