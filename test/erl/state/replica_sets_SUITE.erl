%% SPDX-License-Identifier: Apache-2.0
%% Members come, go and are lost permanently, and the states that they stored have all of
%% their replicas again, without a person and without a lost write. QUORATE_HOMES_STATES:
%% their number (200).
-module(replica_sets_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(GAP_MS, 2000).
-define(SAVERS, 50).
%% For calls with states of megabytes.
-define(PATIENT, #{timeout => 20000}).

suite() ->
    [{timetrap, {seconds, 90 + count() div 50}}].

all() ->
    [one_member_becomes_three, a_removed_member_is_replaced, a_new_leader_goes_on,
     a_damaged_replica_is_renewed, full_members_are_no_home, a_full_member_is_relieved,
     other_calls_go_on, the_scrub_repairs_values, the_biggest_are_known_during_a_scrub].

init_per_suite(Config) ->
    [{context, quorate_ct:start(homes)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Each case has members of its own: names that begin with the case's letter.
init_per_testcase(Case, Config) ->
    Letter = [$a + length(lists:takewhile(fun(Name) -> Name =/= Case end, all()))],
    [{letter, Letter}, {client, quorate_ct:node(?config(context, Config), Letter ++ "client")}
     | Config].

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% What was saved while there was one disk is soon on three; then the first one is lost.
one_member_becomes_three(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [First] = founders(Config, ["1"]),
    Worker = quorate_ct:worker(Context, "one_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    States = save(Config, First),
    Load = [ct_load:start(Client, {states, [node_of(First)], Id, create(Config, First, Id)})
            || Id <- [<<"busy-1">>, <<"busy-2">>, <<"busy-3">>]],
    [{Id1, Epoch1} | _] = States,
    {ok, Copy} = quorate_ct:ask(Client, First, {conflict_resolver, keep_copy},
                                [Id1, Epoch1, {Id1, copied}, #{}]),
    Others = [join(Config, Number, First) || Number <- ["2", "3"]],
    All = [First | Others],
    Before = ct_load:progress(Load),
    {Took, ok} = quorate_ct:take_time(fun() -> complete(Config, First) end),
    Meanwhile = ct_load:progress(Load) - Before,
    ct:pal("~b states have three replicas after ~b ms; ~b other writes a second meanwhile, the "
           "longest pause ~b ms",
           [count(), Took, Meanwhile * 1000 div max(1, Took), ct_load:longest_gap(Load)]),
    [?assertEqual(lists:sort([node_of(M) || M <- All]), replicas(Config, First, Id))
     || {Id, _} <- States],
    ?assertMatch(#{states := N, states_complete := N, states_moving := 0, states_waiting := 0},
                 quorate_ct:ask(Client, First, {quorate, status}, [])),
    true = quorate_ct:await(progress, fun() -> ct_load:progress(Load) > 100 end),
    ?assertWithin(?GAP_MS, ct_load:longest_gap(Load)),
    Acknowledged = [ct_load:stop(L) || L <- Load],
    ok = quorate_ct:kill_member(Context, First),
    _ = quorate_ct:await_leader(Client, Others),
    ?assertEqual([], missing(Config, hd(Others), States)),
    ?assertMatch({ok, {Id1, copied}, _},
                 quorate_ct:ask(Client, hd(Others), {conflict_resolver, copy}, [Id1, Copy])),
    [?assertEqual([], ct_load:lost(Client, [node_of(M) || M <- Others], A)) || A <- Acknowledged].

%% Four members have the states, three replicas each. One goes, and later another one is
%% lost: without new replicas some states would be on one disk.
a_removed_member_is_replaced(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [First | _] = Founders = founders(Config, ["1", "2", "3"]),
    Fourth = join(Config, "4", First),
    Worker = quorate_ct:worker(Context, "removed_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    States = save(Config, First),
    Gone = lists:last(Founders),
    ?assert(lists:any(fun({Id, _}) ->
        lists:member(node_of(Gone), replicas(Config, First, Id))
    end, States)),
    {ok, Left} = ct_cluster:remove_member(Client, First, Gone),
    ok = complete(Config, First),
    [?assertEqual(lists:sort(Left), replicas(Config, First, Id)) || {Id, _} <- States],
    Count = count(),
    [?assertMatch(#{states := Count, complete := Count, waiting := 0, stores := true}, Row)
     || Row <- quorate_ct:ask(Client, First, {quorate, replicas}, [])],
    ok = quorate_ct:kill_member(Context, Fourth),
    _ = quorate_ct:await_leader(Client, lists:droplast(Founders)),
    ?assertEqual([], missing(Config, First, States)).

%% The leader is killed while states move. Those that it left half-way can be written to
%% again soon, and all get there.
a_new_leader_goes_on(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [First] = founders(Config, ["1"]),
    Worker = quorate_ct:worker(Context, "next_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    States = save(Config, First),
    Others = [_, Third] = [join(Config, Number, First) || Number <- ["2", "3"]],
    _ = quorate_ct:await(some, fun() ->
        case quorate_ct:ask(Client, First, {quorate, status}, []) of
            #{states_complete := Count} when Count > 0 -> true;
            _ -> false
        end
    end),
    {Leader, _} = quorate_ct:leader(Client, [First | Others]),
    ok = quorate_ct:kill_member(Context, Leader),
    _ = quorate_ct:start_member(Context, Leader),
    _ = quorate_ct:await_leader(Client, [First | Others]),
    ok = complete(Config, Third),
    ?assertEqual([], missing(Config, Third, States)),
    Writes = quorate_ct:on(Client, fun() ->
        [rpc:call(node_of(Third), state_replicator, replicate_state, [Id, Epoch, again])
         || {Id, Epoch} <- States]
    end),
    ?assertEqual([], [W || W <- Writes, element(1, W) =/= ok]).

%% The disk of one member has forgotten what it promised for a state. Nobody writes to that
%% state; it gets its three replicas back all the same.
a_damaged_replica_is_renewed(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [First | _] = Members = founders(Config, ["1", "2", "3"]),
    Worker = quorate_ct:worker(Context, "damaged_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    Id = <<"a damaged record">>,
    {ok, _} = quorate_ct:ask(Client, First, {state_replicator, replicate_state},
                             [Id, create(Config, First, Id), {Id, kept}]),
    #{dir := Dir} = Third = lists:last(Members),
    true = quorate_ct:await(stored, fun() -> is_stored(Config, Third, Id) end),
    0 = quorate_ct:stop_member(Context, Third, "TERM"),
    File = filename:join(Dir, "state.mdb"),
    {ok, Bytes} = file:read_file(File),
    ok = file:write_file(File, lists:foldl(fun({At, Size}, In) ->
        Skipped = At + Size + 9,
        <<Before:Skipped/binary, Byte, After/binary>> = In,
        <<Before/binary, (Byte bxor 32), After/binary>>
    end, Bytes, binary:matches(Bytes, <<Id/binary, 0, 1, 3>>))),
    _ = quorate_ct:start_member(Context, Third),
    %% A leader that has just been elected ignores the report, which is repeated after 30 s.
    true = quorate_ct:await(renewed, fun() -> is_stored(Config, Third, Id) end, 50000).

%% The disks of new members are too small for the states. These stay where they are, and can
%% be written to all the same.
full_members_are_no_home(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [First] = founders(Config, ["1"]),
    Worker = quorate_ct:worker(Context, "full_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    #{node := Node} = First,
    Boxes = [{Id, create(Config, First, Id)} || Id <- [<<"big-1">>, <<"big-2">>]],
    Write = fun(Fill) ->
        quorate_ct:on(Client, fun() ->
            [rpc:call(Node, state_replicator, replicate_state,
                      [Id, Epoch, binary:copy(Fill, 20000000), ?PATIENT]) || {Id, Epoch} <- Boxes]
        end)
    end,
    [{ok, _}, {ok, _}] = Write(<<"a">>),
    Full = [join(Config, Number, First, ["--state-map-size", "16MiB"]) || Number <- ["2", "3"]],
    true = quorate_ct:await(not_moved, fun() ->
        lists:any(fun(M) -> has_logged(Config, M, <<"event=state_not_moved">>) end, [First | Full])
    end),
    [{ok, _}, {ok, _}] = Write(<<"b">>),
    ?assertMatch(#{states := 2, states_complete := 0},
                 quorate_ct:ask(Client, First, {quorate, status}, [])),
    ?assertEqual(["b", "b"], quorate_ct:on(Client, fun() ->
        [binary_to_list(Found, 1, 1)
         || {Id, _} <- Boxes,
            {ok, Found, _} <- [rpc:call(Node, state_replicator, recover_state, [Id, ?PATIENT])]]
    end)).

%% A member whose disk is full gives states to others, until the rest has capacity. Writes continue.
a_full_member_is_relieved(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [#{node := Node} = First | _] = founders(Config, ["1", "2", "3"]),
    #{node := Small} = join(Config, "4", First, ["--state-map-size", "16MiB"]),
    Worker = quorate_ct:worker(Context, "small_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    Boxes = [{Id, create(Config, First, Id)}
             || N <- lists:seq(1, 16), Id <- [<<"big-", (integer_to_binary(N))/binary>>]],
    OnSmall = fun() ->
        [{States, Complete}] = [{S, C} || #{name := N, states := S, complete := C}
                                              <- quorate_ct:ask(Client, First, {quorate, replicas},
                                                                []), N =:= Small],
        ct:pal("~p states there, ~p complete", [States, Complete]),
        States
    end,
    Before = OnSmall(),
    Write = fun(Fill) ->
        quorate_ct:on(Client, fun() ->
            [rpc:call(Node, state_replicator, replicate_state,
                      [Id, Epoch, binary:copy(Fill, 3000000), ?PATIENT]) || {Id, Epoch} <- Boxes]
        end)
    end,
    ?assertEqual([], [W || W <- Write(<<"a">>), element(1, W) =/= ok]),
    true = quorate_ct:await(relieved, fun() ->
        Status = quorate_ct:ask(Client, First, {quorate, status}, []),
        OnSmall() =< 5 andalso maps:get(states_complete, Status) =:= 16
    end, 50000), % each move that fails is followed by a pause of 10 s
    ?assert(Before > 5),
    ?assertEqual([], [W || W <- Write(<<"b">>), element(1, W) =/= ok]).

%% One caller saves a state, and another one reads, while the states get their replicas, and
%% afterwards in the same cluster.
other_calls_go_on(Config) ->
    Client = ?config(client, Config),
    [#{node := Node} = First] = founders(Config, ["1"]),
    Worker = quorate_ct:worker(?config(context, Config), "other_w", [First], #{}),
    _ = quorate_ct:await_worker(Client, First, Worker),
    _ = save(Config, First),
    _ = [join(Config, Number, First) || Number <- ["2", "3"]],
    Id = <<"other">>,
    Calls = [[Node, state_replicator, replicate_state, [Id, create(Config, First, Id), saved]],
             [Node, quorate, sandbox, [Id]]],
    {Took, Meanwhile} = quorate_ct:take_time(fun() ->
        p99s(Client, Calls, fun() -> complete(Config, First) end)
    end),
    Usual = p99s(Client, Calls, fun() -> receive after Took div 4 -> ok end end),
    ct:pal("~b states have three replicas after ~b ms; p99 of a write and a read in us: ~w "
           "meanwhile, ~w afterwards", [count(), Took, Meanwhile, Usual]),
    ?assertWithin(?GAP_MS * 1000, lists:max(Meanwhile)).

%% Many small ones in the table, and a large one beside it. Nobody reads them from the others.
the_scrub_repairs_values(Config) ->
    Context = ?config(context, Config),
    Ask = fun(Member, Function, Args) ->
        quorate_ct:ask(?config(client, Config), Member, {state_replicator, Function}, Args)
    end,
    [First, _, #{dir := Dir} = Third] = founders(Config, ["1", "2", "3"]),
    Worker = quorate_ct:worker(Context, "scrub_w", [First], #{}),
    _ = quorate_ct:await_worker(?config(client, Config), First, Worker),
    States = [{<<"large">>, <<"as it was saved", 0:20000/unit:8>>}
              | [{integer_to_binary(I), <<"as it was saved">>} || I <- lists:seq(1, 99)]],
    [{ok, _} = Ask(First, replicate_state, [Id, create(Config, First, Id), Value])
     || {Id, Value} <- States],
    AreWhole = fun() ->
        States =:= [{Id, Value} || {Id, _} <- States,
                                   {ok, Value, _} <- [Ask(Third, get_state, [Id])]]
    end,
    true = quorate_ct:await(stored, AreWhole),
    0 = quorate_ct:stop_member(Context, Third, "TERM"),
    [ok = damage(filename:join(Dir, Name)) || Name <- ["state.mdb", "state.journal"]],
    _ = quorate_ct:start_member(Context, Third),
    true = logs(Config, Third, <<"values=100">>),
    true = quorate_ct:await(repaired, AreWhole).

%% The scrub pauses for 6 s after the large one, and says at its end that the other is damaged.
the_biggest_are_known_during_a_scrub(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [#{dir := Dir, node := Node} = Member] = founders(Config, ["1"]),
    _ = quorate_ct:await_worker(Client, Member, quorate_ct:worker(Context, "big_w", [Member], #{})),
    [begin
         Epoch = create(Config, Member, Id),
         {ok, _} = quorate_ct:on(Client, fun() ->
             rpc:call(Node, state_replicator, replicate_state,
                      [Id, Epoch, binary:copy(Text, Count), #{timeout => 30000}])
         end)
     end || {Id, Text, Count} <- [{<<"a">>, <<"large">>, 12000000}, {<<"b">>, <<"saved">>, 1}]],
    0 = quorate_ct:stop_member(Context, Member, "TERM"),
    ok = damage(filename:join(Dir, "state.mdb")),
    _ = quorate_ct:start_member(Context, Member),
    true = quorate_ct:await(biggest, fun() ->
        case quorate_ct:ask(Client, Member, {quorate, heaviest}, []) of
            #{state := [#{id := <<"a">>} | _]} -> true;
            _ -> false
        end
    end),
    ?assertNot(has_logged(Config, Member, <<"scrub_found_damage">>)).

%% Internals

damage(File) ->
    {ok, Bytes} = file:read_file(File),
    file:write_file(File, binary:replace(Bytes, <<"saved">>, <<"sAved">>, [global])).

%% Of each call, which is made again and again while the function runs.
p99s(Client, Calls, Fun) ->
    Callers = quorate_ct:on(Client, fun() ->
        [spawn(fun() -> call_often(Call, []) end) || Call <- Calls]
    end),
    ok = Fun(),
    All = quorate_ct:on(Client, fun() ->
        [begin Pid ! {stop, self()}, receive {Pid, Us} -> Us end end || Pid <- Callers]
    end),
    [test_sink:percentile(Times, 99) || Times <- All].

call_often(Call, Before) ->
    {Us, {ok, _}} = timer:tc(rpc, call, Call),
    Times = [Us | Before],
    receive
        {stop, From} -> From ! {self(), Times}
    after 1 ->
        call_often(Call, Times)
    end.

logs(Config, Member, Text) ->
    quorate_ct:await(Text, fun() -> has_logged(Config, Member, Text) end).

has_logged(Config, #{node := Node}, Text) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    #{work := Work} = ?config(context, Config),
    {ok, Log} = file:read_file(filename:join(Work, Name ++ ".log")),
    binary:match(Log, Text) =/= nomatch.

is_stored(Config, Member, Id) ->
    case quorate_ct:ask(?config(client, Config), Member, {state_replicator, get_state}, [Id]) of
        {ok, {Id, kept}, _} -> true;
        _ -> false
    end.

node_of(#{node := Node}) -> Node.

founders(Config, Numbers) ->
    Members = quorate_ct:members(?config(context, Config),
                                 [?config(letter, Config) ++ N || N <- Numbers],
                                 ct_cluster:long_leases()),
    _ = quorate_ct:await_leader(?config(client, Config), Members),
    Members.

%% Another member, which gets a vote.
join(Config, Number, First) ->
    join(Config, Number, First, []).

join(Config, Number, #{node := Node, port := Port} = First, Args) ->
    Name = ?config(letter, Config) ++ Number,
    [OwnPort] = quorate_ct:free_ports(1),
    Known = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    Context = ?config(context, Config),
    All = ["--join", Known | Args] ++ ct_cluster:long_leases(),
    Member = quorate_ct:start_member(Context,
                                     quorate_ct:member(Context, Name, [{Name, OwnPort}], All)),
    true = quorate_ct:await(added, fun() ->
        case ct_cluster:add_member(?config(client, Config), First, Member) of
            {ok, _} -> true;
            {error, _} -> false
        end
    end),
    Member.

create(Config, Member, Id) ->
    {ok, #{epoch := Epoch}} = quorate_ct:ask(?config(client, Config), Member,
                                             {quorate, create_sandbox}, [Id, ct_counter:spec()]),
    Epoch.

%% Sandboxes, each with a state that names it; with their epochs.
save(Config, #{node := Node}) ->
    Spec = ct_counter:spec(),
    Numbers = lists:seq(1, count()),
    Save = fun(N) ->
        Id = <<"state-", (integer_to_binary(N))/binary>>,
        {ok, #{epoch := Epoch}} = rpc:call(Node, quorate, create_sandbox, [Id, Spec]),
        {ok, _} = rpc:call(Node, state_replicator, replicate_state,
                           [Id, Epoch, {Id, binary:copy(<<"x">>, 4096)}]),
        {Id, Epoch}
    end,
    SaveAll = fun() ->
        Self = self(),
        Savers = [spawn_link(fun() ->
            Self ! {self(), [Save(N) || N <- Numbers, N rem ?SAVERS =:= Part]}
        end) || Part <- lists:seq(0, ?SAVERS - 1)],
        lists:append([receive {Saver, Saved} -> Saved end || Saver <- Savers])
    end,
    quorate_ct:call(?config(client, Config), erlang, apply, [SaveAll, []], infinity).

count() ->
    list_to_integer(os:getenv("QUORATE_HOMES_STATES", "200")).

%% Those whose state isn't what was saved.
missing(Config, #{node := Node}, States) ->
    quorate_ct:on(?config(client, Config), fun() ->
        [{Id, Found} || {Id, _} <- States,
                        Found <- [rpc:call(Node, state_replicator, recover_state, [Id])],
                        not is_saved(Id, Found)]
    end).

is_saved(Id, {ok, {Id, _}, _}) -> true;
is_saved(_, _) -> false.

replicas(Config, Member, Id) ->
    {ok, Nodes} = quorate_ct:ask(?config(client, Config), Member, {state_replicator, replicas},
                                 [Id]),
    lists:sort(Nodes).

complete(Config, #{node := Node, port := Port}) ->
    #{work := Work} = Context = ?config(context, Config),
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    {0, <<>>, <<>>} =
        quorate_ct:run(Context, quorate,
                       ["wait", "--for", "replicas", "--timeout", "120", "--target", Target,
                        "--cookie-file", filename:join(Work, "cookie")], #{}),
    ok.
