%% SPDX-License-Identifier: Apache-2.0
%% The bank under overload: `make chaos OVERLOAD=1'. This module is also the server, a branch that
%% passes cents along a route of branches. While the trouble lasts:
%%
%%   chain1 -> chain2 -> chain3 -> slow    full outboxes, since `slow' hangs in its callback
%%   left <-> right                        a cycle of full outboxes
%%   payroll -> good, bad                  `bad' raises for every message
%%
%% The table of the projections hangs, a subscriber on each worker reads nothing, and the clock of
%% the branches is set back by a day. The flags are files, so they outlast the workers.
-module(chaos_overload).
-behaviour(quorate_server).

-export([run/3, cause_trouble/0, measure/0, end_trouble/1, stall/0, read/1]).
-export([options/0, init/1, handle_call/3, handle_cast/2, handle_timer/3, handle_undelivered/4,
         view/1, project/3]).

-define(SCOPE, <<"chaos-server-overload-">>).
-define(KEYS, [<<"chain1">>, <<"chain2">>, <<"chain3">>, <<"slow">>, <<"left">>, <<"right">>,
               <<"payroll">>, <<"good">>, <<"bad">>]).
-define(FULL, 1000).
-define(SALARIES, 700).
-define(DAY_MS, 86400000).
-define(WAIT_MS, 60000).
-define(MAILBOX_MAX, 20000000).
-define(NODE_MAX, 200000000).

%% The server

options() -> #{name => "branch", project => true, sleep_after => 1000}.

init(Key) -> {ok, #{key => Key, cents => 0, given_back => [], ticks => 0}}.

handle_call({pay, Route, Count, Attempts}, _, Branch) ->
    {reply, ok, add(cents, -Count, Branch), lists:duplicate(Count, credit(Route, Attempts))};
handle_call(tick, _, Branch) ->
    {reply, ok, add(ticks, 1, Branch), [{timer, tick, {every, 2000}, none}]}.

handle_cast({credit, Route}, #{key := Key} = Branch) ->
    ok = trouble(Key),
    case Route of
        [] -> {noreply, add(cents, 1, Branch)};
        _ -> {noreply, Branch, [credit(Route, 1)]}
    end.

handle_timer(tick, none, Branch) -> {noreply, add(ticks, 1, Branch)}.

handle_undelivered({_, To}, _, _, #{given_back := Keys} = Branch) ->
    {noreply, add(cents, 1, Branch#{given_back := lists:usort([To | Keys])})}.

%% Large, so that unread views would soon take much memory.
view(#{cents := Cents}) -> {Cents, lists:seq(1, 10000)}.

project(_, _, _) -> hang_while(trouble).

credit([To | Rest], Attempts) -> {send, {?MODULE, To}, {credit, Rest}, [{max_attempts, Attempts}]}.

add(Field, Number, Branch) -> Branch#{Field := map_get(Field, Branch) + Number}.

trouble(<<"slow">>) -> hang_while(trouble);
trouble(<<"bad">>) -> raise_while(trouble);
trouble(Key) when Key =:= <<"left">>; Key =:= <<"right">> -> raise_while(filling);
trouble(_) -> ok.

hang_while(Flag) ->
    case filelib:is_file(flag(Flag)) of
        true -> receive after 200 -> hang_while(Flag) end;
        false -> ok
    end.

raise_while(Flag) ->
    case filelib:is_file(flag(Flag)) of
        true -> exit(Flag);
        false -> ok
    end.

flag(Name) -> filename:join(filename:dirname(os:getenv("CHAOS_CALLS")), Name).

%% In the controller

%% `Wait' lets the trouble last, with or without faults of the nodes.
-spec run(Client :: pid(), Wait :: fun(() -> term()), faults | no_faults) -> ok.
run(Client, Wait, Faults) ->
    OnWorker = fun(Function, Args) ->
        peer:call(Client, erpc, call, [chaos_api:worker(1), ?MODULE, Function, Args], 5 * ?WAIT_MS)
    end,
    try
        ok = OnWorker(cause_trouble, []),
        _ = Wait(),
        {Mailbox, Node} = OnWorker(measure, []),
        chaos_log:say("overload: the largest mailbox has ~b KB, the largest node ~b MB",
                      [Mailbox div 1000, Node div 1000000]),
        Ms = OnWorker(end_trouble, [Faults]),
        chaos_log:say("overload: all work has drained after ~b ms", [Ms])
    catch
        throw:{failed, Why} -> chaos_log:violation("overload: ~ts", [Why])
    end.

%% On a worker

-spec cause_trouble() -> ok.
cause_trouble() ->
    ok = quorate_server_table:adopt_scope(?SCOPE),
    _ = on_workers(quorate_server_clock, share, [?SCOPE, ?DAY_MS]),
    _ = on_workers(erlang, spawn, [?MODULE, stall, []]),
    [ok, ok] = [file:write_file(flag(Name), <<>>) || Name <- [trouble, filling]],
    ok = call(good, tick),
    [ok = call(From, {pay, Route, ?FULL, 99})
     || {From, Route} <- [{left, ["right", "left"]}, {right, ["left", "right"]}]],
    ok = file:delete(flag(filling)),
    [ok = call(From, {pay, Route, ?FULL, 1})
     || {From, Route} <- [{chain3, ["slow"]}, {chain2, ["chain3", "slow"]},
                          {chain1, ["chain2", "chain3", "slow"]}]],
    _ = on_workers(quorate_server_clock, share, [?SCOPE, 0]),
    _ = sys:replace_state(quorate_clock_watch, fun({state, Offset, _, _, _} = State) ->
        setelement(2, State, Offset + ?DAY_MS)
    end),
    [ok = call(payroll, {pay, [To], 5, 2})
     || _ <- lists:seq(1, ?SALARIES div 5), To <- ["good", "bad"]],
    true = await("the good receiver", fun() -> map_get(cents, state(good)) =:= ?SALARIES end),
    true = await("the bad receiver", fun() -> map_get(given_back, state(payroll)) =/= [] end),
    ok.

-spec measure() -> {Mailbox :: non_neg_integer(), Node :: pos_integer()}.
measure() ->
    Unread = fun() ->
        case whereis(?MODULE) of
            undefined -> 0;
            Pid -> 8 * erts_debug:flat_size(process_info(Pid, messages))
        end
    end,
    Mailbox = lists:max(on_workers(erlang, apply, [Unread, []])),
    Node = lists:max(on_workers(erlang, memory, [total])),
    ok = expect(Mailbox < ?MAILBOX_MAX andalso Node < ?NODE_MAX, {memory, Mailbox, Node}),
    {Mailbox, Node}.

%% Returns how long the work took to drain.
-spec end_trouble(faults | no_faults) -> non_neg_integer().
end_trouble(Faults) ->
    ok = quorate_server_table:adopt_scope(?SCOPE),
    true = await("the report of the cycle", fun() ->
        Details = [Detail || #{findings := Findings} <- [quorate:perform_health_check()],
                             #{name := work_failing, detail := Detail} <- Findings],
        binary:match(iolist_to_binary(Details), <<"outbox_cycle">>) =/= nomatch
    end),
    #{ticks := Ticks} = state(good),
    ok = file:delete(flag(trouble)),
    Began = quorate_server:now(),
    PauseEnds = lists:max([Began | [At || #{at := At} <- work()]]),
    ok = expect(PauseEnds < Began + ?WAIT_MS, {pause_ms, PauseEnds - Began}),
    true = await("the remedy", fun() ->
        quorate_server:release_work({?MODULE, "left"}, waiting) =:= {ok, ?FULL}
    end),
    ok = await_drained(length(work()), PauseEnds + ?WAIT_MS),
    Took = quorate_server:now() - Began,
    States = [state(Key) || Key <- ?KEYS],
    ok = expect(lists:sum([Cents || #{cents := Cents} <- States]) =:= 0, {sum, States}),
    ok = expect(Faults =:= faults
                orelse [To || #{given_back := Keys} <- States, To <- Keys] =:= [<<"bad">>],
                {given_back, States}),
    true = await("the timer", fun() -> map_get(ticks, state(good)) > Ticks end),
    Final = maps:from_list([{Key, Cents} || #{key := Key, cents := Cents} <- States]),
    Ends = lists:usort(on_workers(?MODULE, read, [Final])),
    ok = expect(Ends =:= [ok] orelse Faults =:= faults andalso Ends -- [ok] =:= [gone],
                {subscribers, Ends}),
    Took.

%% The time depends on the machine, so each new minimum of the work extends the deadline.
await_drained(Least, Deadline) ->
    ok = timer:sleep(500),
    Now = quorate_server:now(),
    %% A message may have moved to a branch that was read before its sender.
    Work = case work() of
               [] -> work();
               Some -> Some
           end,
    case Work of
        [] ->
            ok;
        _ when length(Work) < Least ->
            await_drained(length(Work), max(Deadline, Now + ?WAIT_MS));
        [Left | _] ->
            ok = expect(Now < Deadline, {not_drained, Left}),
            await_drained(Least, Deadline)
    end.

-spec stall() -> ok.
stall() ->
    ok = quorate_server_table:adopt_scope(?SCOPE),
    true = register(?MODULE, self()),
    Subscribe = fun(Key) ->
        await("a subscription", fun() ->
            case quorate_server:subscribe({?MODULE, Key}) of
                {ok, {Cents, _}} -> {true, Cents};
                Error -> Error
            end
        end)
    end,
    Shown = maps:from_list([{Key, Subscribe(Key)} || Key <- ?KEYS]),
    receive {read, From, Final} -> From ! {?MODULE, read_until(Final, Shown)} end,
    ok.

%% Has the subscriber of this node read until it has the final views.
-spec read(Final :: map()) -> ok | gone | {stuck, map()}.
read(Final) ->
    case whereis(?MODULE) of
        undefined -> gone;
        Pid -> Pid ! {read, self(), Final}, receive {?MODULE, Result} -> Result end
    end.

read_until(Final, Final) ->
    ok;
read_until(Final, Shown) ->
    receive
        {quorate_server, {_, Key}, {changed, {Cents, _}}} -> read_until(Final, Shown#{Key := Cents})
    after 20000 ->
        {stuck, Shown}
    end.

on_workers(Module, Function, Args) ->
    [erpc:call(Node, Module, Function, Args, ?WAIT_MS) || Node <- chaos_api:workers()].

await(What, Check) -> test_cluster:await(What, Check, ?WAIT_MS).

expect(true, _) -> ok;
expect(false, Found) -> throw({failed, io_lib:format("~0p", [Found])}).

call(Key, Request) ->
    Options = #{request_id => quorate_server:request_id()},
    true = await("a call", fun() ->
        case quorate_server:call({?MODULE, atom_to_binary(Key)}, Request, Options) of
            {ok, ok} -> true;
            Error -> Error
        end
    end),
    ok.

state(Key) when is_atom(Key) ->
    state(atom_to_binary(Key));
state(Key) ->
    await("a state", fun() ->
        case quorate:recover_state(quorate_server:id({?MODULE, Key})) of
            {ok, {quorate_server, 1, #{state := State}}, _} -> {true, State};
            {ok, _, _} -> {true, element(2, init(Key))};
            {error, not_found} -> {true, element(2, init(Key))};
            Error -> Error
        end
    end).

work() ->
    Read = fun(Key) ->
        case quorate_server:work({?MODULE, Key}) of
            {ok, Work} -> {true, Work};
            Error -> Error
        end
    end,
    lists:append([await("the work", fun() -> Read(Key) end) || Key <- ?KEYS]).
