%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds a set of servers suspended between two messages, by the system messages of
%% {@link sys}, so that their states can be read at one point in time.
%%
%% Servers call each other, so a suspended server sometimes has to take a *turn*: it handles
%% the messages that are in its mailbox, and is suspended again. In a `full' turn it handles
%% all of them. In an `{only, Callers}' turn the calls of other processes stay in the mailbox,
%% so that nobody else gets a reply.
%%
%% One process does all of this, and must not be killed before {@link thaw/1}. It may get
%% messages `{{quorate_freeze, _, _}, ok}' afterwards, which it has to ignore.
-module(quorate_freeze).

-export([new/0, pids/1, is_held/2, add/3, turn/4, call/3, mail/2, thaw/1, thaw_held/1]).
-export([ask_gradually/3]).

-export_type([freeze/0, turn/0]).

%% The tag of a request that is answered by way of an alias.
-dialyzer({no_improper_lists, [unanswered/1, exclusive_turn/4]}).

-type set() :: #{pid() => true}.
-type turn() :: full | {only, Callers :: set()}.

-record(freeze, {ref :: reference(),
                 held = #{} :: set(),    % suspended
                 busy = #{} :: set()}).  % asked to suspend, no answer yet

-opaque freeze() :: #freeze{}.

-define(POLL_MAX_MS, 16).
%% A busy server may wait for a held server indirectly, through some other process. So all held
%% servers get a full turn after this time, and again at doubling intervals.
-define(STUCK_MS, 100).

-spec new() -> freeze().
new() ->
    #freeze{ref = make_ref()}.

-spec pids(freeze()) -> [pid()].
pids(#freeze{held = Held, busy = Busy}) ->
    maps:keys(Held) ++ maps:keys(Busy).

-spec is_held(pid(), freeze()) -> boolean().
is_held(Pid, #freeze{held = Held}) ->
    is_map_key(Pid, Held).

%% @doc Suspends more servers, after the messages that they have got so far.
-spec add([pid()], Until :: integer(), freeze()) -> {ok | timeout, freeze()}.
add(Pids, Until, #freeze{busy = Busy} = Freeze) ->
    lists:foreach(fun(Pid) -> Pid ! suspend(Pid, Freeze) end, Pids),
    await(Until, Freeze#freeze{busy = maps:merge(Busy, maps:from_keys(Pids, true))}).

%% @doc Asks servers whose suspension is costly, a few at a time. Servers that don't answer make way
%% for the next. A following {@link add/3} waits for the rest of the answers.
-spec ask_gradually([pid()], Until :: integer(), freeze()) -> {ok | timeout, freeze()}.
ask_gradually(Pids, Until, Freeze) ->
    Steps = #{send => fun ask_to_suspend/2, await => fun await_one/2,
              open => fun(#freeze{busy = Busy}) -> map_size(Busy) end},
    quorate_gradual:ask(Pids, Steps, Until, Freeze).

%% @doc Gives servers a turn. With `await' it returns when all servers are suspended again, and
%% any caller may get a reply meanwhile. With `nowait' the turn is just started.
-spec turn([pid()], turn(), {await | nowait, Until :: integer()}, freeze()) ->
          {ok | timeout, freeze()}.
turn(Pids, Turn, {await, Until}, Freeze) ->
    await(Until, start_turns(Pids, Turn, Until, Freeze));
turn(Pids, Turn, {nowait, Until}, Freeze) ->
    {ok, start_turns(Pids, Turn, Until, collect(0, Freeze))}.

%% @doc Calls a suspended supervisor, like `gen_server:call/3'. The supervisor is suspended again
%% right after its reply.
-spec call(pid(), term(), Until :: integer()) -> term().
call(Pid, Request, Until) ->
    Id = gen_server:send_request(Pid, Request),
    _ = exclusive_turn(Pid, #{self() => true}, unanswered(suspend), Until),
    case gen_server:receive_response(Id, quorate_deadline:left(Until)) of
        {reply, Reply} -> Reply;
        {error, {Reason, _}} -> exit({Reason, {?MODULE, call, [Pid, Request]}});
        timeout -> exit({timeout, {?MODULE, call, [Pid, Request]}})
    end.

%% @doc Returns the servers that have messages, each with what `Sort' makes of these messages:
%% of `{call, Caller}', `exit' or `other'.
-spec mail(fun(({call, pid()} | exit | other) -> Sorted), freeze()) -> [{pid(), [Sorted, ...]}].
mail(Sort, Freeze) ->
    [{Pid, Sorted} || Pid <- pids(Freeze),
                      {_, Count} <- [process_info(Pid, message_queue_len)], Count > 0,
                      {_, Messages} <- [process_info(Pid, messages)],
                      [_ | _] = Sorted <- [[Sort(Kind) || Message <- Messages,
                                                          Kind <- kind(Message)]]].

%% @doc Resumes all servers. Doesn't wait for them.
-spec thaw(freeze()) -> ok.
thaw(Freeze) ->
    lists:foreach(fun(Pid) -> Pid ! unanswered(resume) end, pids(Freeze)).

%% @doc Resumes the servers that are suspended, and keeps waiting for the others.
-spec thaw_held(freeze()) -> freeze().
thaw_held(Freeze) ->
    ok = thaw(Freeze#freeze{busy = #{}}),
    Freeze#freeze{held = #{}}.

%% Internals

ask_to_suspend(Pid, #freeze{busy = Busy} = Freeze) ->
    Pid ! suspend(Pid, Freeze),
    Freeze#freeze{busy = Busy#{Pid => true}}.

await_one(Ms, #freeze{ref = Ref} = Freeze) ->
    receive {{?MODULE, Ref, Pid}, _} -> {ok, held(Pid, Freeze)}
    after Ms -> timeout
    end.

held(Pid, #freeze{held = Held, busy = Busy} = Freeze) ->
    Freeze#freeze{held = Held#{Pid => true}, busy = maps:remove(Pid, Busy)}.

kind({'$gen_call', {Caller, _}, _}) -> [{call, Caller}];
kind({'EXIT', _, _}) -> [exit];
kind({system, _, _}) -> [];
kind(_) -> [other].

suspend(Pid, #freeze{ref = Ref}) ->
    {system, {self(), {?MODULE, Ref, Pid}}, suspend}.

%% The reply goes to a reference that is no alias, and is dropped.
unanswered(Request) ->
    {system, {self(), [alias | make_ref()]}, Request}.

await(Until, Freeze) ->
    await(Until, 1, {quorate_deadline:in(?STUCK_MS), ?STUCK_MS}, Freeze).

await(Until, Poll, {Stuck, Period} = Escalation, Freeze) ->
    #freeze{busy = Busy} = Freeze1 = collect(Poll, Freeze),
    Now = quorate_deadline:now_ms(),
    Poll1 = min(2 * Poll, ?POLL_MAX_MS),
    if
        map_size(Busy) =:= 0 ->
            {ok, Freeze1};
        Now >= Until ->
            {timeout, Freeze1};
        Now >= Stuck ->
            Waiting = [Pid || {Pid, _} <- mail(fun(_) -> true end, Freeze1)],
            await(Until, Poll1, {Now + 2 * Period, 2 * Period},
                  start_turns(Waiting, full, Until, Freeze1));
        true ->
            IsBusy = fun({call, Caller}) -> is_map_key(Caller, Busy); (_) -> false end,
            Called = [Pid || {Pid, Sorted} <- mail(IsBusy, Freeze1), lists:member(true, Sorted)],
            await(Until, case Called of [] -> Poll1; _ -> 1 end, Escalation,
                  start_turns(Called, {only, Busy}, Until, Freeze1))
    end.

%% Receives answers until none has come for `Ms'. Servers that have exited are dropped.
collect(_, #freeze{busy = Busy} = Freeze) when map_size(Busy) =:= 0 ->
    Freeze;
collect(Ms, #freeze{ref = Ref, busy = Busy} = Freeze) ->
    receive
        {{?MODULE, Ref, Pid}, _} ->
            collect(Ms, held(Pid, Freeze))
    after Ms ->
        Freeze#freeze{busy = maps:filter(fun(Pid, _) -> is_process_alive(Pid) end, Busy)}
    end.

start_turns(Pids, Turn, Until, Freeze) ->
    lists:foldl(fun(Pid, #freeze{held = Held, busy = Busy} = F) ->
                        case is_map_key(Pid, Held)
                            andalso start_turn(Pid, Turn, suspend(Pid, F), Until) of
                            true -> F#freeze{held = maps:remove(Pid, Held),
                                             busy = Busy#{Pid => true}};
                            false -> F
                        end
                end, Freeze, Pids).

start_turn(Pid, full, Suspend, _) ->
    Pid ! unanswered(resume),
    Pid ! Suspend,
    true;
start_turn(Pid, {only, Callers}, Suspend, Until) ->
    exclusive_turn(Pid, Callers, Suspend, Until).

%% The function of `replace_state' runs in the server. It sends the server `resume' and
%% `suspend', and then moves the calls of other processes behind them. It ends with a throw, so
%% the state is neither changed nor copied. An event manager calls it once for each handler.
%%
%% This waits for the function, because a later `resume' must come after its `suspend'.
exclusive_turn(Pid, Callers, Suspend, Until) ->
    Resume = unanswered(resume),
    Runs = atomics:new(1, []),
    Reorder = fun(State) ->
                      case atomics:add_get(Runs, 1, 1) of
                          1 -> ok = requeue([Resume, Suspend], Callers), throw(unchanged);
                          _ -> State
                      end
              end,
    Alias = erlang:monitor(process, Pid, [{alias, reply_demonitor}]),
    Pid ! {system, {self(), [alias | Alias]}, {replace_state, Reorder}},
    receive
        {[alias | Alias], _} -> ok;
        {'DOWN', Alias, process, _, _} -> ok
    after quorate_deadline:left(Until) ->
        true = erlang:demonitor(Alias, [flush]),
        ok
    end,
    %% A function that has not run by now does nothing any more.
    atomics:add_get(Runs, 1, 1) > 1.

requeue(Markers, Callers) ->
    lists:foreach(fun(Marker) -> self() ! Marker end, Markers),
    {_, Count} = process_info(self(), message_queue_len),
    lists:foreach(fun(Call) -> self() ! Call end, other_calls(Callers, Count)).

other_calls(_, 0) ->
    [];
other_calls(Callers, Count) ->
    receive
        {'$gen_call', {Caller, _}, _} = Call when not is_map_key(Caller, Callers) ->
            [Call | other_calls(Callers, Count - 1)]
    after 0 ->
        []
    end.
