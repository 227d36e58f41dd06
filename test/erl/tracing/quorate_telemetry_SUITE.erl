%% SPDX-License-Identifier: Apache-2.0
%% Events for the library `telemetry', which is brought by the cases here.
-module(quorate_telemetry_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WITHOUT, "-module(telemetry). -export([attach/4]). attach(_, _, _, _) -> ok.").

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [what_befalls_a_sandbox, one_that_sleeps, calls, without_the_library,
     an_application_that_does_not_run_yet, a_lease_that_is_over].

init_per_suite(Config) ->
    Context = quorate_ct:start(telemetry),
    [{context, Context}, {members, quorate_ct:members(Context, ["t1"])} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% A worker that has the library, and gets all sandboxes from now on.
worker(Name, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    ok = ct_telemetry:install(Node),
    #{node := Own} = Worker = quorate_ct:attach(Node, ?config(members, Config), #{}),
    [ok = quorate_ct:call(Worker, quorate, cordon, [Other])
     || #{name := Other} <- quorate_ct:call(Worker, quorate, workers, []), Other =/= Own],
    Worker.

%% Until that one has come; all that are about this sandbox.
events(Node, Id, Last) ->
    quorate_ct:await({event, Last}, fun() ->
        Of = [Event || {_, _, #{id := Of}} = Event
                           <- quorate_ct:call(Node, ct_telemetry, events, []),
                       Of =:= Id],
        lists:keymember(Last, 1, Of) andalso {true, Of}
    end).

what_befalls_a_sandbox(Config) ->
    Node = worker("w1", Config),
    {ok, #{pid := Pid, epoch := Epoch}} =
        quorate_ct:call(Node, quorate, create_sandbox, [cart, ct_counter:spec()]),
    {ok, 1} = quorate_ct:call(Node, ct_counter, add, [Pid]),
    true = quorate_ct:call(Node, erlang, exit, [Pid, kill]),
    Again = quorate_ct:await(again, fun() ->
        case quorate_ct:call(Node, quorate, whereis_name, [cart_id()]) of
            Other when is_pid(Other), Other =/= Pid -> {true, Other};
            _ -> false
        end
    end),
    ok = quorate_ct:call(Node, quorate, stop_sandbox, [cart]),
    Events = events(Node, <<"cart">>, [quorate, sandbox, stopped]),
    ?assertMatch(
       [{[quorate, sandbox, started], #{duration := _},
         #{epoch := Epoch, pid := Pid, version := undefined}},
        {[quorate, state, written], #{duration := _}, #{epoch := Epoch, version := {Epoch, 1}}},
        {[quorate, sandbox, crashed], #{count := 1},
         #{epoch := Epoch, reason := killed, next := restart}},
        {[quorate, sandbox, started], _, #{epoch := Epoch, pid := Again, version := {Epoch, 1}}},
        {[quorate, sandbox, stopped], #{count := 1}, #{epoch := Epoch, kind := stopped}}],
       Events),
    [?assert(Duration > 0) || {_, #{duration := Duration}, _} <- Events].

one_that_sleeps(Config) ->
    Node = worker("sleeps", Config),
    {ok, _} = quorate_ct:call(Node, quorate, create_sandbox,
                              [nap, ct_counter:spec(), #{checkpoint => #{}}]),
    ok = quorate_ct:call(Node, quorate, sleep, [nap]),
    ?assertMatch({_, _, #{kind := handed_over, reason := {shutdown, sleep}}},
                 lists:last(events(Node, <<"nap">>, [quorate, sandbox, stopped]))).

cart_id() ->
    {via, quorate, Name} = quorate:via(cart),
    Name.

calls(Config) ->
    Node = worker("w2", Config),
    #{} = quorate_ct:call(Node, quorate, status, []),
    {error, not_found} = quorate_ct:call(Node, quorate, sandbox, [nobody]),
    {error, {badarg, _}} = quorate_ct:call(Node, quorate, create_sandbox, [cart, nonsense]),
    Calls = [Metadata || {[quorate, call, stop], #{duration := _}, Metadata}
                             <- quorate_ct:call(Node, ct_telemetry, events, [])],
    ?assert(lists:member(#{module => quorate, function => status, result => ok}, Calls)),
    ?assert(lists:member(#{module => quorate, function => sandbox, result => not_found}, Calls)).

%% Whatever else is called `telemetry' is no reason to fail.
without_the_library(Config) ->
    Node = quorate_ct:node(?config(context, Config), "w3"),
    ?assertEqual(off, quorate_ct:call(Node, quorate_telemetry, now, [])),
    ok = ct_telemetry:load(Node, ?WITHOUT),
    ?assertEqual(off, quorate_ct:call(Node, quorate_telemetry, find, [])),
    End = [<<"a">>, 1, stopped, normal],
    ?assertEqual(ok, quorate_ct:call(Node, quorate_telemetry, ended, End)),
    ok = ct_telemetry:load(Node, ct_telemetry:source()),
    ?assertEqual(off, quorate_ct:call(Node, quorate_telemetry, now, [])),
    ?assertEqual({telemetry, none}, quorate_ct:call(Node, quorate_telemetry, find, [])).

%% Its own start may come after ours.
an_application_that_does_not_run_yet(Config) ->
    Node = quorate_ct:node(?config(context, Config), "w4"),
    Ebin = filename:join([?config(priv_dir, Config), "telemetry-1.0.0", "ebin"]),
    ok = filelib:ensure_dir(filename:join(Ebin, "x")),
    ok = file:write_file(filename:join(Ebin, "telemetry.beam"),
                         ct_telemetry:binary(ct_telemetry:source())),
    true = quorate_ct:call(Node, code, add_patha, [Ebin]),
    ok = quorate_ct:call(Node, ct_telemetry, listen, []),
    Tell = fun(Id) ->
        ok = quorate_ct:call(Node, quorate_telemetry, crashed, [Id, 1, why, restart])
    end,
    ok = Tell(early),
    ok = quorate_ct:on(Node, fun() ->
        Pid = spawn(fun() -> receive stop -> ok end end),
        true = register(telemetry_sup, Pid),
        ok
    end),
    ok = Tell(late),
    ?assertMatch([{[quorate, sandbox, crashed], _, #{id := late}}],
                 quorate_ct:call(Node, ct_telemetry, events, [])).

%% The last case: the member is gone for a while. A strong sandbox ends then, an available
%% one is taken over afterwards.
a_lease_that_is_over(Config) ->
    Context = ?config(context, Config),
    [Member] = ?config(members, Config),
    Node = worker("w5", Config),
    [{ok, #{epoch := Strong}}, {ok, #{epoch := Available}}] =
        [quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_counter:spec(), #{mode => Id}])
         || Id <- [strong, available]],
    ok = quorate_ct:kill_member(Context, Member),
    ?assertMatch([{[quorate, sandbox, started], _, _},
                  {[quorate, sandbox, stopped], _,
                   #{epoch := Strong, kind := killed, reason := lease_over}}],
                 events(Node, <<"strong">>, [quorate, sandbox, stopped])),
    _ = quorate_ct:start_member(Context, Member),
    [{[quorate, sandbox, started], _, _}, {[quorate, sandbox, taken_over], _, About}] =
        events(Node, <<"available">>, [quorate, sandbox, taken_over]),
    ?assertMatch(#{epoch := Epoch, epoch_before := Available} when Epoch > Available, About).
