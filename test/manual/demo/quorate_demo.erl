%% SPDX-License-Identifier: Apache-2.0
%% The second part of `make demo'. This node starts everything as operating
%% system processes, records what the sandboxes say, kills, and checks.
-module(quorate_demo).

-import(demo_words, [say/2, progress/2, claim/2, fail/2]).

-export([main/1, play/2]).

-define(SANDBOXES, 300).
-define(RACED, 50).
-define(WAIT_MS, 40000).

main(Arguments) ->
    true = register(?MODULE, self()),
    play(Arguments, fun story/1).

%% Runs a part with the arguments from `run', and halts.
-spec play([string()], fun((map()) -> 0)) -> no_return().
play([Program, Ebin, Work, Cookie | How], Story) ->
    State = #{program => Program, ebin => Ebin, work => Work, cookie => Cookie},
    test_cluster:main(Work, fun demo_words:say/2, fun() -> Story(how(State, How)) end).

%% `tls', `noepmd', `postgres' and `stay': see test/manual/demo/run.
how(State, []) ->
    State;
how(#{work := Work} = State, ["tls" | How]) ->
    say("~nAll links are TLS, with certificates by `quorate pki`.", []),
    how(State#{pki => filename:join(Work, "pki")}, How);
how(State, ["noepmd" | How]) ->
    say("~nNobody uses epmd; nodes find one another by quorate_epmd.", []),
    how(State, How);
how(#{work := Work} = State, ["postgres" | How]) ->
    Server = test_postgres:new(os:getenv("QUORATE_TOP"), filename:join(Work, "postgres")),
    _ = [true = os:putenv(Name, Value) || {Name, Value} <- test_postgres:env(Server)],
    say("~nAll states are kept in a PostgreSQL server on port ~b.", [maps:get(port, Server)]),
    how(State#{postgres => Server}, How);
how(State, ["stay" | How]) ->
    how(State#{stays => true}, How).

story(Given) ->
    State = with_ports(Given),
    Started = now_ms(),
    say("~n=== Part 2: a new cluster loses two nodes while hundreds of processes write", []),
    say("~n== 1. Three members (C nodes) and three workers (two run Erlang, one Elixir)", []),
    Members = start_members(State),
    Workers = start_workers(State, Members),
    await("three workers to be attached", fun() ->
        Rows = ask(Members, quorate, workers, []),
        is_list(Rows) andalso length([W || #{up := true} = W <- Rows]) =:= 3
    end),
    show_members(Members),
    show_dashboards(State),
    say("~n== 2. ~b sandboxes from three nodes at once; ~b ids from two nodes at the same time", [
        ?SANDBOXES, ?RACED
    ]),
    create_all(Workers),
    Owned = await_running(Members, ?SANDBOXES, []),
    show_table(Owned),
    Log0 = await_counting(new_log(), 3),
    say("~n== 3. kill -9 of one Erlang node", []),
    [{Victim, VictimPid}, {Survivor, _} | _] = Workers,
    Shopper = demo_cart:start(Victim, Survivor),
    Bank = demo_bank:start(Victim, Survivor),
    %% Placement avoids a node that was busy booting, but the victim must have something to lose.
    _ = [{ok, _} = demo_rpc:call({Survivor, quorate, move_sandbox, [Id, Victim]})
         || #{id := Id} <- lists:sublist(Owned, 10)],
    Lost = [Id || #{id := Id, worker := W} <- await_running(Members, ?SANDBOXES, []), W =:= Victim],
    Log1 = drain(Log0),
    T1 = now_ms(),
    test_cluster:kill(VictimPid),
    say("   ~s is dead; ~b sandboxes lost their owner", [Victim, length(Lost)]),
    Owned1 = await_running(Members, ?SANDBOXES, [Victim]),
    T2 = now_ms(),
    say("   all of them run elsewhere after ~b ms", [T2 - T1]),
    demo_cart:finish(Shopper),
    demo_bank:finish(Bank),
    show_table(Owned1),
    Log2 = await_counting(Log1, 3),
    say("~n== 4. kill -9 of the leading member", []),
    Leader = await_leader(Members),
    {Leader, LeaderPid} = lists:keyfind(Leader, 1, Members),
    Others = lists:keydelete(Leader, 1, Members),
    test_cluster:kill(LeaderPid),
    T3 = now_ms(),
    await("another member to lead", fun() ->
        case ask(Others, quorate, status, []) of
            #{leader := New, quorum := true} -> New =/= Leader andalso New =/= undefined;
            _ -> false
        end
    end),
    T4 = now_ms(),
    #{leader := New} = ask(Others, quorate, status, []),
    say("   ~s is dead; ~s leads after ~b ms", [Leader, New, T4 - T3]),
    _ = await_running(Others, ?SANDBOXES, [Victim]),
    {Log3, Owned2, Live} = census(await_counting(Log2, 3), Others, [Victim], now_ms() + ?WAIT_MS),
    show_table(Owned2),
    say("~n== 5. What was claimed, checked", []),
    verdict(Log3, Owned2, Live, Others),
    say("   this part took ~.1f s", [(now_ms() - Started) / 1000]),
    case State of
        #{stays := true} -> stay(State, Leader, Others);
        #{postgres := _} -> lose_all(State, Others ++ tl(Workers), Log3, Owned2);
        #{} -> say("~n`make demo STAY=1` keeps the cluster running, for its dashboard.", [])
    end,
    0.

%% Only the database is left.
lose_all(#{work := Work, postgres := Server} = State, Nodes, Log0, Before) ->
    say("~n== 6. kill -9 of all nodes, and rm -r of all members' directories", []),
    #{cluster := Cluster, on_members := 0} = ask(Nodes, store_manager, status, []),
    {ok, Items} = demo_cart:items(element(1, lists:last(Nodes))),
    ok = test_cluster:signal_all("KILL", [OsPid || {_, OsPid} <- Nodes]),
    await("all nodes to exit", fun() ->
        not lists:any(fun({Node, OsPid}) ->
            test_cluster:is_running(OsPid) orelse lists:member(Node, nodes(connected))
        end, Nodes)
    end),
    _ = [ok = file:del_dir_r(filename:join(Work, Name)) || Name <- ["q1", "q2", "q3"]],
    Members = start_members(State#{member_arguments => ["--await-restore", "true"]}),
    say("   a new, empty cluster runs; quorate store adopt --cluster ~s", [Cluster]),
    adopt(State, Members, Cluster),
    [{Worker, _} | _] = start_workers(State, Members),
    Owned = await_running(Members, ?SANDBOXES, []),
    Log = await_counting(Log0, 1),
    show_table(Owned),
    claim("every sandbox is back, and has lost no acknowledged count",
          maps:get(faults, Log) =:= []),
    claim("all epochs are above those of the old cluster",
          lists:min([E || #{epoch := E} <- Owned]) > lists:max([E || #{epoch := E} <- Before])),
    claim("the cart has all its items", demo_cart:items(Worker) =:= {ok, Items}),
    test_postgres:kill(Server).

adopt(#{program := Program, work := Work, voters := [{Name, Port} | _]} = State,
      [{Node, _} | _] = Members, Cluster) ->
    await("the members to reach the database", fun() ->
        [ready] =:= lists:usort([maps:get(postgres, ask([M], store_manager, status, []))
                                 || M <- Members])
    end),
    Command = open_port({spawn_executable, Program}, [
        {args, ["store", "adopt", "--cluster", Cluster, "--cookie-file",
                filename:join(Work, "cookie"), "-t", lists:concat([Node, "=127.0.0.1:", Port])
                | test_cluster:member_files(State, Name)]},
        {line, 200}, exit_status, stderr_to_stdout
    ]),
    show_output(Command).

show_output(Command) ->
    receive
        {Command, {data, {_, Line}}} -> say("      ~s", [Line]), show_output(Command);
        {Command, {exit_status, Status}} -> claim("nothing was left behind", Status =:= 0)
    end.

-spec stay(map(), node(), [{node(), pos_integer()}]) -> no_return().
stay(#{program := Program, work := Work} = State, Killed, [{Node, OsPid} | _]) ->
    say("~n== 6. ~s starts again, and the cluster keeps running until Ctrl-C", [Killed]),
    _ = start_member(State, hd(string:split(atom_to_list(Killed), "@"))),
    show_dashboards(State),
    say("   to freeze ~s: kill -STOP ~b; to let it continue: kill -CONT ~b", [Node, OsPid, OsPid]),
    is_map_key(pki, State) orelse
        say("   for the dashboard's commands: export PATH=~ts:$PATH QUORATE_COOKIE_FILE=~ts", [
            filename:dirname(Program), filename:join(Work, "cookie")
        ]),
    discard().

%% The sandboxes keep reporting.
discard() ->
    receive
        _ -> discard()
    end.

%% Members and workers.

with_ports(State) ->
    Voters = test_cluster:place(State, ["q1", "q2", "q3"]),
    {Names, Taken} = lists:unzip(Voters),
    Http = lists:sublist(test_cluster:free_ports(6) -- Taken, 3),
    State#{voters => Voters, http_ports => maps:from_list(lists:zip(Names, Http))}.

show_dashboards(#{http_ports := Ports} = State) ->
    Scheme = if is_map_key(pki, State) -> "https"; true -> "http" end,
    [
        say("   dashboard of ~s: ~s://~s:~b/", [Name, Scheme, test_cluster:host(State), Port])
     || {Name, Port} <- maps:to_list(Ports)
    ].

start_member(#{voters := Voters} = State, Name) ->
    {Name, Port} = lists:keyfind(Name, 1, Voters),
    Node = list_to_atom(Name ++ "@" ++ test_cluster:host(State)),
    {Node, test_cluster:start_member(State, Name, Port, Voters)}.

start_members(#{voters := [{First, Port} | _] = Voters} = State) ->
    Members = [start_member(State#{awaits_init => true}, Name) || {Name, _} <- Voters],
    ok = test_cluster:init(State, First, Port),
    _ = await_leader(Members),
    Members.

await_leader(Members) ->
    await("the members to elect a leader", fun() ->
        case ask(Members, quorate, status, []) of
            #{leader := L, quorum := true} -> L =/= undefined andalso {true, L};
            _ -> false
        end
    end).

start_workers(State, Members) ->
    Nodes = [N || {N, _} <- Members],
    [H1, H2, H3] = Nodes,
    _ = test_cluster:place(State, ["w1", "w2", "w3"]),
    Home = fun(First) ->
        Order = [First | lists:delete(First, Nodes)],
        ["-quorate", "member", io_lib:format("~0p", [{existing, Order}])]
    end,
    Erlang = "{ok, _} = application:ensure_all_started(quorate).",
    Elixir = "{:ok, _} = Application.ensure_all_started(:quorate)",
    [
        test_cluster:start_erl(State, "w1", Home(H1), Erlang),
        test_cluster:start_erl(State, "w2", Home(H2), Erlang),
        test_cluster:start_elixir(State, "w3", Home(H3), Elixir)
    ].

%% The first answer of any member.
ask([], _M, _F, _A) ->
    no_answer;
ask([{Node, _} | Rest], M, F, A) ->
    try erpc:call(Node, M, F, A, 3000) of
        Result -> Result
    catch
        _:_ -> ask(Rest, M, F, A)
    end.

%% The sandboxes.

create_all(Workers) ->
    Ids = [iolist_to_binary(io_lib:format("user-~3..0b", [N])) || N <- lists:seq(1, ?SANDBOXES)],
    Nodes = [N || {N, _} <- Workers],
    {Raced, _} = lists:split(?RACED, Ids),
    Jobs =
        [{lists:nth(1 + I rem 3, Nodes), Id} || {I, Id} <- lists:enumerate(Ids)] ++
            [{lists:nth(1 + (I + 1) rem 3, Nodes), Id} || {I, Id} <- lists:enumerate(Raced)],
    %% Raced ids first and side by side.
    Sorted = lists:keysort(2, Jobs),
    Self = self(),
    Refs = [
        spawn_monitor(fun() ->
            Mine = [Id || {N, Id} <- Sorted, N =:= Node],
            exit({results, erpc:call(Node, fun_create(Mine, node(Self)), 60000)})
        end)
     || Node <- Nodes
    ],
    Results = lists:append([collect(Ref) || Ref <- Refs]),
    Won = [Id || {Id, {ok, _}} <- Results],
    Told = [Id || {Id, {error, {already_exists, #{id := Same}}}} <- Results, Same =:= Id],
    Odd = [R || {Id, _} = R <- Results, not lists:member(Id, Won ++ Told)],
    Odd =:= [] orelse fail("unexpected answers: ~p", [lists:sublist(Odd, 3)]),
    length(Won) =:= ?SANDBOXES orelse
        fail("~b creations succeeded instead of ~b", [length(Won), ?SANDBOXES]),
    length(Told) =:= ?RACED orelse
        fail("~b racers were told already_exists instead of ~b", [length(Told), ?RACED]),
    say("   ~b created; ~b racers were told {error, {already_exists, _}}", [
        length(Won), length(Told)
    ]).

%% Runs on a worker: 20 callers at once.
fun_create(Ids, Recorder) ->
    Spec = #{id => demo_counter, start => {demo_counter, start_link, [Recorder]}},
    fun() ->
        Create = fun(Id) -> {Id, quorate:create_sandbox(Id, Spec, #{timeout => 20000})} end,
        Parent = self(),
        Parts = deal(Ids, 20),
        Pids = [
            spawn_link(fun() -> Parent ! {self(), lists:map(Create, Part)} end)
         || Part <- Parts
        ],
        lists:append([
            receive
                {Pid, R} -> R
            end
         || Pid <- Pids
        ])
    end.

deal(Ids, Ways) ->
    Numbered = lists:enumerate(Ids),
    Parts = [[Id || {I, Id} <- Numbered, I rem Ways =:= W] || W <- lists:seq(0, Ways - 1)],
    [Part || [_ | _] = Part <- Parts].

collect({Pid, Ref}) ->
    receive
        {'DOWN', Ref, process, Pid, {results, Results}} -> Results;
        {'DOWN', Ref, process, Pid, Reason} -> fail("creation failed: ~p", [Reason])
    end.

%% All of them run, none of them on a node that is gone.
await_running(Members, Count, Gone) ->
    Check = fun() ->
        case ask(Members, quorate, sandboxes, [#{prefix => <<"user-">>}]) of
            List when is_list(List) ->
                Running = [
                    S
                 || #{status := running, worker := W} = S <- List, not lists:member(W, Gone)
                ],
                progress("   ~b of ~b run", [length(Running), Count]),
                length(Running) =:= Count andalso {true, Running};
            _ ->
                false
        end
    end,
    await("all sandboxes to run", Check).

show_members(Members) ->
    [
        say("   ~-20s ~-9s ~s", [
            N,
            R,
            case U of
                true -> "up";
                false -> "down"
            end
        ])
     || #{name := N, role := R, up := U} <- ask(Members, quorate, members, [])
    ].

show_table(Owned) ->
    Counts = lists:foldl(
        fun(#{worker := W}, Map) -> maps:update_with(W, fun(N) -> N + 1 end, 1, Map) end,
        #{},
        Owned
    ),
    say("   ~-20s ~s", ["worker", "sandboxes"]),
    [
        say("   ~-20s ~9b ~s", [W, N, lists:duplicate(N div 5, $#)])
     || {W, N} <- lists:sort(maps:to_list(Counts))
    ].

%% What the sandboxes told: acknowledged => greatest count, starts => every
%% start with its epoch, count and process.

new_log() ->
    #{acknowledged => #{}, starts => [], faults => [], events => 0}.

drain(Log) ->
    receive
        Message when is_tuple(Message) -> drain(note(Message, Log))
    after 0 -> Log
    end.

note({acknowledged, Id, _Epoch, Count}, #{acknowledged := Acked, events := N} = Log) ->
    Log#{acknowledged := Acked#{Id => max(Count, maps:get(Id, Acked, 0))}, events := N + 1};
note({started, Id, Epoch, Count, Pid}, Log) ->
    #{acknowledged := Acked, starts := Starts, faults := Faults} = Log,
    Known = maps:get(Id, Acked, 0),
    More =
        [{lost, Id, Known, Count} || Count < Known] ++
            [{twice, Id, Epoch} || {I, E, P} <- Starts, I =:= Id, E =:= Epoch, P =/= Pid] ++
            [{epoch_went_back, Id, Epoch} || {I, E, _} <- Starts, I =:= Id, E > Epoch],
    Log#{starts := [{Id, Epoch, Pid} | Starts], faults := More ++ Faults};
note(_Other, Log) ->
    Log.

%% Until every sandbox had `More` further counts acknowledged.
await_counting(Log0, More) ->
    #{acknowledged := Before} = Log = drain(Log0),
    await_counting(Log, Before, More, now_ms() + ?WAIT_MS).

await_counting(Log0, Before, More, Deadline) ->
    Log = drain(Log0),
    Acked = maps:get(acknowledged, Log),
    Behind = ?SANDBOXES -
        length([Id || {Id, N} <- maps:to_list(Acked), N >= maps:get(Id, Before, 0) + More]),
    progress("   ~b counts acknowledged, ~b sandboxes still to count on", [
        lists:sum(maps:values(Acked)), Behind
    ]),
    case {Behind, now_ms() > Deadline} of
        {0, _} ->
            say("   every sandbox counts: ~b counts acknowledged", [
                lists:sum(maps:values(Acked))
            ]),
            Log;
        {_, true} ->
            fail("~b sandboxes do not count", [Behind]);
        {_, false} ->
            receive
                Message when is_tuple(Message) ->
                    await_counting(note(Message, Log), Before, More, Deadline)
            after 200 -> await_counting(Log, Before, More, Deadline)
            end
    end.

%% Returns the owners and the live processes of one moment. A slow election costs workers their
%% leases, so sandboxes may be restarting: then the owners change meanwhile, or are not alive.
census(Log0, Members, Gone, Deadline) ->
    Owned = await_running(Members, ?SANDBOXES, Gone),
    #{starts := Starts} = Log = drain(Log0),
    Live = [P || {_, _, P} <- Starts, is_live(P)],
    Owners = owners(Owned),
    IsCalm = Owners -- Live =:= []
        andalso Owners =:= owners(await_running(Members, ?SANDBOXES, Gone)),
    LiveIds = [Id || {Id, _, P} <- Starts, lists:member(P, Live)],
    HasDuplicate = length(LiveIds) > length(lists:usort(LiveIds)),
    case IsCalm orelse HasDuplicate orelse now_ms() > Deadline of
        true -> {Log, Owned, Live};
        false -> receive after 200 -> census(Log, Members, Gone, Deadline) end
    end.

owners(Owned) ->
    lists:sort([Pid || #{pid := Pid} <- Owned]).

now_ms() ->
    erlang:monotonic_time(millisecond).

verdict(Log0, Owned, Live, Members) ->
    Log = drain(Log0),
    #{faults := Faults, starts := Starts, acknowledged := Acked} = Log,
    claim("every sandbox runs", length(Owned) =:= ?SANDBOXES),
    Lost = [F || {lost, _, _, _} = F <- Faults],
    claim("no acknowledged count was lost at a restart", Lost =:= []),
    claim("no sandbox ran twice at one epoch", [F || {twice, _, _} = F <- Faults] =:= []),
    claim("epochs only grew", [F || {epoch_went_back, _, _} = F <- Faults] =:= []),
    Owners = owners(Owned),
    Unowned = Live -- Owners,
    Unowned =:= [] orelse say("   live and not owner: ~p", [lists:sublist(Unowned, 5)]),
    Dead = Owners -- Live,
    Dead =:= [] orelse say("   owner and not live: ~p", [lists:sublist(Dead, 5)]),
    claim("one live process for each sandbox", lists:sort(Live) =:= Owners),
    Stored = [
        Id
     || {Id, N} <- maps:to_list(Acked),
        case stored(Members, Id) of
            {ok, Count, _} -> Count < N;
            _ -> true
        end
    ],
    claim("the stored counts are not behind the acknowledged ones", Stored =:= []),
    say("   ~b starts, ~b acknowledged counts", [length(Starts), lists:sum(maps:values(Acked))]).

%% Two members are left, so a pause of either one interrupts the majority.
stored(Members, Id) ->
    await("a majority to answer", fun() ->
        Answer = ask(Members, state_replicator, recover_state, [Id]),
        not lists:member(Answer, [no_answer, {error, no_quorum}, {error, timeout}])
            andalso {true, Answer}
    end).

is_live(Pid) ->
    try
        erpc:call(node(Pid), erlang, is_process_alive, [Pid], 3000)
    catch
        _:_ -> false
    end.

await(What, Check) ->
    test_cluster:await(What, Check, ?WAIT_MS).
