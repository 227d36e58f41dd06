%% SPDX-License-Identifier: Apache-2.0
%% A bank: accounts that pay each other by messages (chaos_account), and debtors whose earlier
%% states keep returning (chaos_debtor). Each worker has a client, and a subscriber of all of them.
%% The file `bank' of each host has what its node saw, as terms:
%%
%%   {paid, From, To}                 a payment was acknowledged
%%   {seen, Server, View}             by the subscriber
%%   {backwards, Server, View}        it came after a later view
%%   {own_change, Server, Verdict}    whether the client had the notice when its call returned
%%   {row, Server, Version, Change}   of the projection; the table has the greatest version
-module(chaos_bank).

-export([install/1, client/0, upsert/3, ids/0, start/1, check/2, check_own_changes/1]).
-export([first/0, last_changes/0, at_rest/0, shown/0, hold/0, release/1]).

-define(CALL_EVERY_MS, 500).
-define(CALL_MS, 3000).
%% A delivery pauses for up to 30 s after an outage, and a projection for up to 60 s.
-define(REST_MS, 150000).
-define(WAIT_MS, 45000).
-define(CLOSED, {chaos_account, <<"closed">>}).
-define(DEBTOR, {chaos_debtor, <<"1">>}).

accounts() -> [{chaos_account, integer_to_binary(Key)} || Key <- lists:seq(1, 5)].

debtors() -> [?DEBTOR, {chaos_debtor, <<"2">>}].

servers() -> [?CLOSED | accounts() ++ debtors()].

%% Those that may be restored.
-spec ids() -> [quorate:id()].
ids() -> lists:map(fun quorate_server:id/1, debtors()).

%% On a worker

%% Before Quorate starts.
-spec install(string()) -> ok.
install(Host) ->
    Work = filename:dirname(os:getenv("CHAOS_CALLS")),
    persistent_term:put(?MODULE, filename:join(Work, "bank" ++ Host)).

note(Term) ->
    file:write_file(persistent_term:get(?MODULE), io_lib:format("~w.~n", [Term]), [append, raw]).

%% The database is slow, and fails now and then.
-spec upsert(quorate_server:server(), term(), binary()) -> ok.
upsert({Module, _} = Server, Change, Version) ->
    timer:sleep(100 + rand:uniform(200)),
    _ = Module =:= chaos_account andalso rand:uniform(40) =:= 1 andalso exit(database_is_down),
    note({row, Server, Version, Change}).

%% Runs until it gets the message `quiet'. The subscriber stays.
-spec client() -> ok.
client() ->
    Subscribe = fun() -> watch(maps:from_list([{S, subscribe(S)} || S <- servers()])) end,
    true = register(?MODULE, spawn(Subscribe)),
    work(#{}).

%% `Shown' has the newest stamp of each account to which the client itself has subscribed.
work(Shown) ->
    receive
        quiet -> ok
    after rand:uniform(2 * ?CALL_EVERY_MS) ->
        _ = case rand:uniform(20) of
                1 -> revert(one_of(debtors()));
                Dice when Dice =< 5 -> borrow(one_of(debtors()), rand:uniform(1 bsl 56));
                Dice -> pay(one_of(accounts()), one_of(accounts()), Dice =:= 20)
            end,
        work(own_change(one_of(accounts()), Shown))
    end.

own_change(Server, Shown) when is_map_key(Server, Shown) ->
    Result = call(Server, stamp),
    #{Server := Seen} = Read = read_notices(Shown),
    ok = case Result of
             {ok, Stamp} when Seen >= Stamp -> note({own_change, Server, seen});
             {ok, Stamp} -> note({own_change, Server, {missing, Stamp, Seen}});
             {error, _} -> ok
         end,
    Read;
own_change(Server, Shown) ->
    case quorate_server:subscribe(Server, ?CALL_MS) of
        {ok, {Stamp, _}} -> own_change(Server, Shown#{Server => Stamp});
        {error, _} -> Shown
    end.

read_notices(Shown) ->
    receive
        {quorate_server, Server, {changed, {Stamp, _}}} -> read_notices(Shown#{Server => Stamp})
    after 0 ->
        Shown
    end.

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

call(Server, Request) -> chaos_worker:call_server(Server, Request, #{timeout => ?CALL_MS}).

pay({_, From} = Server, {_, To}, IsFatal) ->
    call(Server, {pay, To, rand:uniform(100), IsFatal}) =:= {ok, ok}
        andalso note({paid, From, To}) =:= ok.

borrow(Server, Loan) -> call(Server, {borrow, Loan}) =:= {ok, ok}.

revert(Server) ->
    [quorate_server:revert(Server, one_of(Rows), ?CALL_MS)
     || {ok, [_ | _] = Rows} <- [quorate_server:history(Server)]].

subscribe(Server) ->
    case quorate_server:subscribe(Server) of
        {ok, {{0, 0}, _}} -> deleted;
        {ok, View} -> {changed, View};
        {error, _} -> receive after 500 -> subscribe(Server) end
    end.

watch(Shown) ->
    receive
        {quorate_server, {Module, _} = Server, Notice} ->
            _ = [ok = note({seen, Server, View}) || {changed, View} <- [Notice]],
            _ = Module =:= chaos_account andalso Server =/= ?CLOSED
                andalso Notice =< map_get(Server, Shown) andalso note({backwards, Server, Notice}),
            watch(Shown#{Server := Notice});
        {shown, From} ->
            From ! {?MODULE, Shown},
            watch(Shown)
    end.

-spec shown() -> map() | not_subscribed.
shown() ->
    ?MODULE ! {shown, self()},
    receive {?MODULE, Shown} -> Shown after 1000 -> not_subscribed end.

await(What, Check) -> test_cluster:await(What, Check, ?WAIT_MS).

%% Before the first deployment and the first backup.
-spec first() -> ok.
first() ->
    _ = test_release:each(fun(Server) ->
        await("a first change", fun() ->
            case Server of
                {chaos_debtor, _} -> borrow(Server, rand:uniform(1 bsl 56));
                {chaos_account, _} -> call(Server, {touch, false}) =:= {ok, ok}
            end
        end)
    end, servers()),
    ok.

%% Later changes hide a lost notice or row, so these come last: a change without a notice, a
%% change during a projection, a message without a receipt, and a deletion. The result of its
%% projection can still follow the first one, so subscriptions_SUITE has the test of a lost notice.
-spec last_changes() -> ok.
last_changes() ->
    [_, Silent, Busy, From, To] = accounts(),
    _ = call(Silent, {touch, true}),
    _ = [call(Busy, {touch, false}) || _ <- [1, 2]],
    true = await("a payment", fun() -> pay(From, To, true) end),
    true = await("a deletion", fun() -> quorate_server:delete(?CLOSED) =:= ok end),
    ok.

%% Returns the states once only held work is left. No server is woken for that.
-spec at_rest() -> #{quorate_server:server() => map() | deleted}.
at_rest() ->
    test_cluster:await("all work to be done", fun() ->
        timer:sleep(200),
        States = states(),
        Left = [{Server, Work} || Server <- servers(), Work <- unfinished(Server)]
            ++ [Pair || {_, {error, _}} = Pair <- maps:to_list(States)],
        case [Fault || #{faults := [Fault | _]} <- maps:values(States)] =/= []
            orelse (Left =:= [] andalso states() =:= States) of
            true -> {true, States};
            false -> {left, lists:sublist(Left, 3)}
        end
    end, ?REST_MS).

unfinished(Server) ->
    case quorate_server:work(Server) of
        {ok, Work} -> [Item || #{status := Status} = Item <- Work, Status =/= held];
        Error -> [Error]
    end.

states() -> maps:from_list([{Server, state(Server, latest)} || Server <- servers()]).

state(Server, At) ->
    case quorate_server:state_at(Server, At) of
        {ok, State, _} -> State;
        {error, not_found} -> deleted;
        Error -> Error
    end.

%% Under the faults all reverts may fail. This one returns to a state with a job that is done.
-spec hold() -> {Loan :: integer(), Discarded :: non_neg_integer()}.
hold() ->
    Discarded = await("the discard", fun() -> count(quorate_server:discard_work(chaos_debtor)) end),
    true = await("no held work", fun() -> quorate_server:held_work(chaos_debtor) =:= {ok, []} end),
    Held = await("a revert", fun() ->
        Loan = rand:uniform(1 bsl 56),
        _ = borrow(?DEBTOR, Loan) andalso await_results(Loan, 1),
        Rows = [Row || {ok, All} <- [quorate_server:history(?DEBTOR)], Row <- lists:sublist(All, 9),
                       #{last := Last} <- [state(?DEBTOR, Row)], Last =:= {borrowed, Loan}],
        Rows =/= [] andalso results(Loan) =:= 1
            andalso quorate_server:revert(?DEBTOR, lists:last(Rows)) =:= ok andalso {true, Loan}
    end),
    true = await("the report of held work", fun() ->
        quorate_server:held_work(chaos_debtor) =:= {ok, [quorate_server:id(?DEBTOR)]}
            andalso [] =/= [held || #{findings := Findings} <- [quorate:perform_health_check()],
                                    #{name := work_held} <- Findings]
    end),
    {Held, Discarded}.

-spec release(Loan :: integer()) -> true.
release(Loan) ->
    _ = await("the release", fun() -> count(quorate_server:release_work(?DEBTOR)) end),
    await_results(Loan, 2).

count({ok, Count}) -> {true, Count};
count(Error) -> Error.

await_results(Loan, Count) -> await("the result of a job", fun() -> results(Loan) =:= Count end).

results(Loan) ->
    length([Note || #{notes := Notes} <- [state(hd(accounts()), latest)], Note <- Notes,
                    Note =:= {checked, Loan}]).

%% In the controller

-spec start(Client :: pid()) -> ok.
start(Client) -> on_worker(Client, first, []).

on_worker(Client, Function, Args) ->
    peer:call(Client, erpc, call, [chaos_api:worker(1), ?MODULE, Function, Args], 2 * ?REST_MS).

%% When the clients, the restores and the deployments have ended.
-spec check(file:filename(), Client :: pid()) -> ok.
check(Work, Client) ->
    ok = check_own_changes(Work),
    try
        _ = compare(Work, Client),
        ok = on_worker(Client, last_changes, []),
        {Loan, Discarded} = on_worker(Client, hold, []),
        States = compare(Work, Client),
        true = on_worker(Client, release, [Loan]),
        chaos_log:say("bank: ~b payments with a message and a job, ~b views seen; "
                      "~b jobs and messages were held",
                      [lists:sum([Count || #{results := Count} <- maps:values(States)]),
                       length([seen || {seen, _, _} <- notes(Work)]), Discarded])
    catch
        throw:{failed, Why} -> chaos_log:violation("bank: ~ts", [Why])
    end.

-spec check_own_changes(file:filename()) -> ok.
check_own_changes(Work) ->
    All = [Note || {own_change, _, _} = Note <- notes(Work)],
    case [Note || {_, _, {missing, _, _}} = Note <- All] of
        [] -> chaos_log:say("bank: ~b calls of subscribers had their notices", [length(All)]);
        Missing -> chaos_log:violation("bank: calls returned before their notices: ~0p",
                                       [lists:sublist(Missing, 10)])
    end.

compare(Work, Client) ->
    States = on_worker(Client, at_rest, []),
    _ = [throw({failed, io_lib:format("~0p", [lists:sublist(Faults, 10)])})
         || [_ | _] = Faults <- [faults(maps:values(maps:with(accounts(), States)), notes(Work))]],
    Final = [{Server, case State of deleted -> deleted; _ -> {changed, Module:view(State)} end}
             || {{Module, _} = Server, State} <- maps:to_list(States)],
    ok = await_final("the table", Final, fun() ->
        [{table, maps:from_list([{Server, Change}
                                 || {row, Server, _, Change} <- lists:sort(notes(Work))])}]
    end),
    ok = await_final("the subscribers", Final, fun() ->
        peer:call(Client, chaos_api, on_workers, [?MODULE, shown, []], ?WAIT_MS)
    end),
    States.

await_final(What, Final, Read) ->
    true = await(What, fun() ->
        case [{Who, Server, wanted, View, has, Has}
              || {Who, Views} <- Read(), {Server, View} <- Final,
                 Has <- [case Views of #{Server := Found} -> Found; _ -> none end], Has =/= View] of
            [] -> true;
            [Wrong | _] -> timer:sleep(250), Wrong
        end
    end),
    ok.

%% A line may be in the middle of its write.
notes(Work) ->
    lists:append([await(File, fun() -> count(file:consult(File)) end)
                  || File <- filelib:wildcard(filename:join(Work, "bank?"))]).

faults(Accounts, Notes) ->
    Sum = lists:sum([Cents || #{cents := Cents} <- Accounts]),
    Sent = [{From, To, N} || #{key := From, sent := All} <- Accounts, {To, N} <- maps:to_list(All)],
    Got = [{From, To, N} || #{key := To, got := All} <- Accounts, {From, N} <- maps:to_list(All)],
    Payments = [{paid, From, To} || {From, To, N} <- Sent, _ <- lists:seq(1, N)],
    Views = lists:usort([{Server, View} || {seen, Server, View} <- Notes]
                        ++ [{Server, View} || {row, Server, _, {changed, View}} <- Notes]),
    Counts = [{Key, Count} || {{chaos_account, Key}, {{Count, _}, _}} <- Views],
    [Fault || #{faults := Faults} <- Accounts, Fault <- Faults]
        ++ [{sum, Sum} || Sum =/= 1000 * length(Accounts)]
        ++ [{undelivered, Pair} || Pair <- Sent -- Got]
        ++ [{lost, Paid} || Paid <- [Note || {paid, _, _} = Note <- Notes] -- Payments]
        ++ [{no_result, Job} || #{open := Open} <- Accounts, Job <- Open]
        ++ [{not_held, Note} || #{notes := All} <- Accounts, Note <- All -- lists:usort(All)]
        ++ [{not_durable, Count} || Count <- Counts -- lists:usort(Counts)]
        ++ [Note || {backwards, _, _} = Note <- Notes].
