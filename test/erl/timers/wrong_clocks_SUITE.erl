%% SPDX-License-Identifier: Apache-2.0
%% Data that expires, on nodes whose clocks are set while they run.
-module(wrong_clocks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("../support/quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

-define(HOUR, 3600000).
-define(WRONG_S, 7200).
-define(KEEP_MS, 3000).
-define(KEY, {?MODULE, 1}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [only_most_clocks_delete, a_clock_that_is_behind_deletes_nothing_later,
     a_step_leaves_no_horizon, a_full_server_believes_a_step, an_operator_resets_a_horizon,
     an_isolated_server_follows_the_members].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

only_most_clocks_delete(Config) ->
    Node = cluster(Config, #{delete_after => ?HOUR, history => #{max_age => ?HOUR}}),
    Long = #{request_id => <<"hook">>, keep_for => ?HOUR},
    {ok, 1} = call(Node, add, Long),
    {ok, 2} = call(Node, add, #{}),
    [set(Config, Name, ?WRONG_S) || Name <- ["a", "q1"]],
    ok = ring(Node),
    ?assertEqual({ok, 2}, peek(Node)),
    ?assertEqual({ok, 1}, call(Node, add, Long)),
    ?assertEqual({ok, 3}, call(Node, add, #{request_id => quorate_server:request_id()})),
    {ok, Versions} = on(Node, fun() -> quorate_server:history(?KEY) end),
    States = [element(2, quorate_ct:call(Node, quorate_server, state_at, [?KEY, Version]))
              || #{version := Version} <- Versions],
    ?assertEqual([1, 2, 3], lists:usort(States)),
    [set(Config, Name, 2 * ?WRONG_S) || Name <- ["a", "q1"]],
    ok = ring(Node),
    set(Config, "q2", 2 * ?WRONG_S),
    ?awaitMatch({error, not_found}, peek(Node)).

a_clock_that_is_behind_deletes_nothing_later(Config) ->
    Node = cluster(Config, #{delete_after => ?HOUR}),
    [set(Config, Name, -?WRONG_S) || Name <- ["a", "q1"]],
    {ok, 1} = call(Node, add, #{}),
    [set(Config, Name, 0) || Name <- ["a", "q1"]],
    ok = ring(Node),
    ?assertEqual({ok, 1}, peek(Node)).

a_step_leaves_no_horizon(Config) ->
    Node = single(Config, 0, #{}),
    set(Config, "a", ?WRONG_S),
    ?assertEqual({ok, 2}, outlive_an_id(Node)),
    set(Config, "a", 0),
    ?assertEqual({ok, 3}, call(Node, add, #{request_id => true})).

a_full_server_believes_a_step(Config) ->
    Node = single(Config, 0, #{max_request_ids => 1}),
    set(Config, "a", ?WRONG_S),
    ?assertEqual({ok, 2}, outlive_an_id(Node)).

%% The only clock is wrong from the start, which nobody can see.
an_operator_resets_a_horizon(Config) ->
    Node = single(Config, ?WRONG_S, #{}),
    Reset = fun() -> on(Node, fun() -> quorate_server:reset_request_horizon(?MODULE) end) end,
    {ok, 2} = outlive_an_id(Node),
    set(Config, "a", 0),
    ok = sleep(Node),
    ?assertEqual({error, expired}, call(Node, add, #{request_id => true})),
    ?awaitMatch([_], notes(Node)),
    ok = sleep(Node),
    ?assertEqual({ok, 1}, Reset()),
    ?awaitMatch([], notes(Node)),
    ok = sleep(Node),
    ?assertEqual({ok, 3}, call(Node, add, #{request_id => true})),
    ?assertEqual({ok, 0}, Reset()).

%% Only the members are wrong, so the horizon shows that the server has taken their time.
an_isolated_server_follows_the_members(Config) ->
    Node = cluster(Config, #{}),
    Options = #{isolation => #{priority => normal}, keep_request_ids => ?KEEP_MS},
    Code = [io_lib:format("options() -> ~p.", [Options]), "init(_) -> {ok, 0}.",
            "handle_call(add, _, Count) -> {reply, node(), Count + 1}."],
    Dir = filename:join(maps:get(work, ?config(context, Config)), "ebin"),
    ok = file:make_dir(Dir),
    ok = quorate_ct:call(Node, ct_code, write, [tenant, Code, Dir]),
    Add = fun() ->
        quorate_ct:call(Node, quorate_server, call, [{tenant, 1}, add, #{request_id => true}])
    end,
    SetMembers = fun(Seconds) ->
        [set(Config, Name, Seconds) || Name <- ["q1", "q2", "q3"]],
        ?awaitMatch(true, abs(quorate_ct:call(Node, quorate_clock, read, [now]) div 1000
                              - os:system_time(second) - Seconds) < 60)
    end,
    SetMembers(?WRONG_S),
    ?awaitMatch({ok, nonode@nohost}, Add()),
    ok = timer:sleep(2 * ?KEEP_MS),
    ?awaitMatch({ok, _}, Add()),
    SetMembers(0),
    ?awaitMatch({{error, expired}, [_]}, {Add(), notes(Node)}),
    ?assertEqual({ok, 1}, quorate_ct:call(Node, quorate_server, reset_request_horizon, [all])),
    ?awaitMatch({ok, _}, Add()).

%% Three members, and the worker "a", which is attached to "q1".
cluster(Config, Options) ->
    Context = ?config(context, Config),
    Members = quorate_ct:members(ct_clock:settable(Context, "q2"), ["q1", "q2", "q3"]),
    [begin
         _ = quorate_ct:kill_member(Context, Member),
         quorate_ct:start_member(ct_clock:settable(Context, Name), Member)
     end || {Name, Member} <- lists:zip(["q1", "q2", "q3"], Members), Name =/= "q2"],
    Node = quorate_ct:worker(ct_clock:settable(Context, "a"), "a", Members, #{}),
    _ = quorate_ct:await_worker(Node, hd(Members), Node),
    ?awaitMatch({_, _, 3}, quorate_ct:call(Node, quorate_node_table, clock, [members])),
    configure(Node, Options).

single(Config, AheadS, Options) ->
    Context = ct_clock:settable(?config(context, Config), "a"),
    set(Config, "a", AheadS),
    Node = ct_nodes:start(Context, "a"),
    true = ct_nodes:await_one([Node]),
    {ok, 0} = call(configure(Node, Options#{keep_request_ids => ?KEEP_MS}), read, #{}),
    Node.

configure(Node, Options) ->
    ok = quorate_ct:call(Node, persistent_term, put, [?MODULE, Options]),
    Node.

set(Config, Name, Seconds) -> ok = ct_clock:set(?config(context, Config), Name, Seconds).

outlive_an_id(Node) ->
    {ok, 1} = call(Node, add, #{request_id => true}),
    ok = timer:sleep(?KEEP_MS + 200),
    call(Node, add, #{request_id => true}).

%% Has the server fire its due timers, which it otherwise looks at only after minutes.
ring(Node) -> on(Node, fun() ->
    {ok, #{pid := Pid}} = quorate:sandbox(quorate_server:id(?KEY)),
    {ok, ok} = gen_server:call(Pid, {'$quorate_server', {clock, 0}, #{}}, 30000),
    ok
end).

sleep(Node) -> on(Node, fun() -> quorate:sleep(quorate_server:id(?KEY)) end).

peek(Node) -> on(Node, fun() -> quorate_server:peek(?KEY) end).

call(Node, Request, Options) ->
    quorate_ct:call(Node, quorate_server, call, [?KEY, Request, Options#{timeout => 30000}]).

notes(Node) ->
    #{notes := Notes} = quorate_ct:call(Node, quorate, perform_health_check, []),
    [Note || #{name := request_horizon_ahead} = Note <- Notes].

%% The server

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, 0}.

handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call(read, _, Count) -> {reply, Count, Count}.
