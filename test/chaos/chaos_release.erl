%% SPDX-License-Identifier: Apache-2.0
%% Changes releases under the faults. Each worker has an operator, who starts, promotes, finishes
%% and rolls back deployments, and a client, who appends items to servers of the application.
%%
%% Every version has a higher schema than the version before. Hosts 1 to 3 have the odd versions,
%% and the others the even versions: a worker starts with the current version or the next one.
%% The file `releases' of each host has what its node saw, as terms:
%%
%%   {loaded, Id, Vsn, Schema}          code of this version got a state of this schema
%%   {added, Key, {Vsn, Epoch, Ref}}    an append of this version and owner was acknowledged
%%   {deployment, Number, Vsn, Status}  a deployment of this version has ended
-module(chaos_release).
-behaviour(quorate_server).

-export([install/1, client/0, start/1, check/2]).
-export([first/0, last/0]).
-export([options/0, init/1, handle_call/3, save/1, load/2]).

-define(APP, chaos_shop).
-define(KEYS, lists:seq(1, 12)).
-define(CALL_EVERY_MS, 150).
-define(STEP_EVERY_MS, 3000).
-define(CALL_MS, 3000).
-define(WAIT_MS, 60000).

%% The server

options() -> #{name => "chaos-server-release", app => ?APP, sleep_after => 700}.

init(_) -> {ok, []}.

save(Items) -> {vsn(), Items}.

load(_, {Schema, Items}) ->
    ok = note({loaded, quorate:sandbox_id(), vsn(), Schema}),
    Items.

handle_call({add, Ref}, _, Items) ->
    Item = {vsn(), quorate:epoch(), Ref},
    {reply, Item, [Item | Items]};
handle_call(items, _, Items) ->
    {reply, Items, Items}.

vsn() -> test_release:schema(?APP).

%% On a worker

%% Before Quorate starts. The first release that the cluster sees must be version 1.
-spec install(string()) -> ok.
install(Host) ->
    Parity = case list_to_integer(Host) =< 3 of true -> 1; false -> 0 end,
    case [list_to_integer(Vsn) || "current-" ++ Vsn <- filelib:wildcard("current-*", work())] of
        [] when Parity =:= 0 ->
            receive after 100 -> install(Host) end;
        Seen ->
            Current = lists:max([1 | Seen]),
            Vsn = Current + (Current + Parity) rem 2,
            persistent_term:put(?MODULE, filename:join(work(), "releases" ++ Host)),
            test_release:install(#{?APP => #{vsn => integer_to_list(Vsn), schema => Vsn,
                                             modules => [?MODULE, chaos_timers, chaos_expiring,
                                                         chaos_debtor]}})
    end.

work() -> filename:dirname(os:getenv("CHAOS_CALLS")).

%% Runs until it gets the message `quiet'.
-spec client() -> ok.
client() ->
    Operator = spawn_link(fun() -> operate([]) end),
    ok = append(),
    Ref = monitor(process, Operator),
    Operator ! quiet,
    receive {'DOWN', Ref, process, _, _} -> ok end.

append() ->
    receive
        quiet -> ok
    after rand:uniform(2 * ?CALL_EVERY_MS) ->
        _ = add(lists:nth(rand:uniform(length(?KEYS)), ?KEYS), ?CALL_MS),
        append()
    end.

add(Key, TimeoutMs) ->
    Request = {add, rand:uniform(1 bsl 56)},
    case chaos_worker:call_server({?MODULE, Key}, Request, #{timeout => TimeoutMs}) of
        {ok, Item} -> note({added, Key, Item});
        {error, _} = Error -> Error
    end.

%% Waits for the deployment of first/0.
operate(Noted) ->
    receive
        quiet -> ok
    after rand:uniform(case Noted of [] -> 500; _ -> 2 * ?STEP_EVERY_MS end) ->
        case quorate_deployment:list() of
            #{apps := [#{current := #{vsn := Vsn}}], deployments := Deployments} ->
                ok = file:write_file(filename:join(work(), <<"current-", Vsn/binary>>), <<>>),
                Rows = rows(Deployments),
                _ = [ok = note(Row) || Row <- Rows -- Noted],
                _ = Deployments =:= [] orelse step(Deployments, binary_to_integer(Vsn)),
                operate(Rows);
            _ ->
                operate(Noted)
        end
    end.

rows(Deployments) ->
    [{deployment, Number, binary_to_integer(Vsn), ending(Status)}
     || #{deployment := Number, to := #{vsn := Vsn}, status := Status} <- Deployments].

ending(Status) when Status =:= rolling_back; Status =:= rolled_back -> rolled_back;
ending(finished) -> finished;
ending(_) -> open.

%% Any of these may be refused, or come too late. The first attempts of a version are mostly rolled
%% back, and later attempts are mostly finished.
step([#{deployment := Number, status := Status, canary := Canary} | _] = Deployments, Current) ->
    Attempts = length([N || {deployment, N, Vsn, _} <- rows(Deployments), Vsn > Current]),
    case {ending(Status), rand:uniform(10)} of
        {open, Dice} when Dice =:= 1; Dice =< 5, Attempts =< 2 ->
            quorate_deployment:rollback(Number);
        {open, Dice} when Dice =< 7, Canary < 100; Dice =:= 7 -> quorate_deployment:promote(Number);
        {open, 8} -> quorate_deployment:pause(Number);
        {open, _} -> quorate_deployment:finish(Number);
        {_, Dice} ->
            _ = quorate_deployment:discard(Number),
            deploy(Current + 1, #{canary => 10 * Dice, auto_promote => Dice =:= 9})
    end.

deploy(Vsn, Options) ->
    quorate_deployment:start(?APP, Options#{to => integer_to_list(Vsn), drop_writes => true,
                                            min_healthy_time => 1000}).

note(Event) ->
    file:write_file(persistent_term:get(?MODULE), io_lib:format("~w.~n", [Event]), [append, raw]).

%% The faults begin during a deployment, with writes before it and under it.
-spec first() -> ok.
first() ->
    Add = fun() -> _ = test_release:each(fun(Key) -> add(Key, ?WAIT_MS) end, ?KEYS), ok end,
    ok = Add(),
    true = test_cluster:await("version 2", fun() ->
        case deploy(2, #{canary => 50}) of
            {ok, _} -> true;
            {error, {in_progress, _}} -> true;
            {error, _} -> false
        end
    end, ?WAIT_MS),
    Add().

%% Rolls an open deployment back, and finishes version 2 if the operators have not. Returns the
%% deployments and the items of all servers.
-spec last() -> {[tuple()], [{integer(), term()}]}.
last() ->
    true = test_cluster:await("the last rollback", fun() ->
        _ = quorate_deployment:rollback(?APP, #{force => true}),
        case quorate_deployment:status(?APP) of
            {ok, #{status := Status}} -> Status =:= finished orelse Status =:= rolled_back;
            {error, _} -> false
        end
    end, ?WAIT_MS),
    true = test_cluster:await("a finished deployment", fun finish/0, ?WAIT_MS),
    Items = [{Key, quorate_server:call({?MODULE, Key}, items, ?WAIT_MS)} || Key <- ?KEYS],
    #{deployments := Deployments} = quorate_deployment:list(),
    {rows(Deployments), Items}.

finish() ->
    case quorate_deployment:list() of
        #{apps := [#{current := #{vsn := <<"1">>}}]} ->
            _ = deploy(2, #{canary => 100}),
            _ = test_release:each(fun(Key) -> add(Key, ?CALL_MS) end, ?KEYS),
            _ = quorate_deployment:finish(?APP),
            false;
        Known ->
            is_map(Known)
    end.

%% In the controller

-spec start(Client :: pid()) -> ok.
start(Client) -> on_worker(Client, first).

on_worker(Client, Function) ->
    peer:call(Client, erpc, call, [chaos_api:worker(1), ?MODULE, Function, []], 3 * ?WAIT_MS).

%% When all is mended and the clients have ended.
-spec check(file:filename(), Client :: pid()) -> ok.
check(Work, Client) ->
    {Rows, Final} = on_worker(Client, last),
    Events = lists:append([Rows | [begin {ok, Terms} = file:consult(File), Terms end
                                   || File <- filelib:wildcard(filename:join(Work, "releases?"))]]),
    Ended = ended(Events),
    Added = [Item || {added, _, Item} <- Events],
    chaos_log:say("releases: ~b deployments rolled back, ~b finished; ~b states loaded; ~b appends "
                  "acknowledged, ~b of them dropped",
                  [length([N || {N, _, rolled_back} <- Ended]),
                   length([N || {N, _, finished} <- Ended]),
                   length([load || {loaded, _, _, _} <- Events]), length(Added),
                   length([Item || Item <- Added, is_dropped(Item, Ended)])]),
    case faults(Events, Final) of
        [] -> prove(Events, Final);
        Faults -> chaos_log:violation("releases: ~0p", [lists:sublist(Faults, 10)])
    end.

ended(Events) ->
    lists:usort([{Number, Vsn, Status} || {deployment, Number, Vsn, Status} <- Events,
                                          Status =/= open]).

%% The number of a deployment is below the epochs of its owners, and above those of earlier owners.
is_dropped({Vsn, Epoch, _}, Ended) ->
    case [Status || {Number, To, Status} <- Ended, To =:= Vsn, Number =< Epoch] of
        [] -> Vsn > 1;
        Statuses -> lists:last(Statuses) =:= rolled_back
    end.

faults(Events, Final) ->
    Ended = ended(Events),
    Stored = sets:from_list([{Key, Item} || {Key, {ok, Items}} <- Final, Item <- Items]),
    [{old_code_got_new_state, Event} || {loaded, _, Vsn, Schema} = Event <- Events, Schema > Vsn]
        ++ [{unreadable, Key, Reason} || {Key, {error, Reason}} <- Final]
        ++ [{lost, Key, Item} || {added, Key, Item} <- Events, not is_dropped(Item, Ended),
                                 not sets:is_element({Key, Item}, Stored)]
        ++ [{not_dropped, Key, Item} || {Key, Item} <- sets:to_list(Stored),
                                        is_dropped(Item, Ended)]
        ++ [{ended_twice, N} || {N, _, finished} <- Ended, {M, _, rolled_back} <- Ended, M =:= N]
        ++ [{nothing_was_finished} || not lists:keymember(finished, 3, Ended)].

%% Each check must find a fault that is planted in the records of this run.
prove(Events, [{Key, {ok, Items}} | Others] = Final) ->
    [{Number, Vsn, _} | _] = ended(Events),
    Ending = fun(N, Status) -> {deployment, N, Vsn, Status} end,
    Late = 1 bsl 64,
    lists:foreach(fun({Kind, Planted, Read}) ->
        lists:keymember(Kind, 1, faults(Planted, Read))
            orelse chaos_log:violation("the check of releases misses ~p", [Kind])
    end, [{old_code_got_new_state, [{loaded, Key, 1, 2} | Events], Final},
          {unreadable, Events, [{Key, {error, timeout}} | Others]},
          {lost, [{added, Key, {1, 1, planted}} | Events], Final},
          {not_dropped, [Ending(Late, rolled_back) | Events],
           [{Key, {ok, [{Vsn, Late, planted} | Items]}} | Others]},
          {ended_twice, [Ending(Number, finished), Ending(Number, rolled_back) | Events], Final},
          {nothing_was_finished, [], []}]).
