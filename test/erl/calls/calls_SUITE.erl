%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes are called by their ids while their workers come and go.
-module(calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% A takeover from a worker that nobody saw end: its lease, and a busy machine.
-define(TAKEOVER_MS, 15000).
-define(WAIT_MS, 20000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [by_any_form_of_the_id, what_does_not_run_has_no_process, a_start_is_waited_for,
     many_callers_share_messages, a_killed_owner, a_frozen_owner, everything_is_started_again].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(calls), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:shared_workers(ct_cluster:names(Case, 2), #{}, [?MODULE, ct_counter], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

by_any_form_of_the_id(Config) ->
    [W1, W2] = ?config(workers, Config),
    {ok, #{pid := Pid}} = quorate_ct:call(W1, quorate, create_sandbox, [cart, ct_counter:spec()]),
    [begin
         Via = quorate_ct:call(W, quorate, via, [Id]),
         ?assertEqual(Pid, quorate_ct:call(W, quorate, whereis_name, [element(3, Via)])),
         ?assertEqual(0, quorate_ct:call(W, gen_server, call, [Via, get]))
     end || W <- [W1, W2], Id <- [cart, "cart", <<"cart">>]],
    %% Names are others: this one is free, and is not the sandbox's.
    ?assertEqual(undefined, quorate_ct:call(W1, quorate, whereis_name, [cart])),
    {via, quorate, Name} = quorate:via(cart),
    ?assertEqual(no, quorate_ct:call(W1, quorate, register_name, [Name, Pid])),
    ?assertEqual(ok, quorate_ct:call(W1, quorate, unregister_name, [Name])),
    ?assertEqual(Pid, quorate_ct:call(W1, quorate, send, [Name, nothing])).

what_does_not_run_has_no_process(Config) ->
    [W | _] = ?config(workers, Config),
    ?assertEqual({error, not_found}, quorate_ct:call(W, quorate, await_sandbox, [nobody])),
    {error, {start_failed, _}} =
        quorate_ct:call(W, quorate, create_sandbox,
                        [failed, ct_counter:spec(#{fail => no}), #{timeout => ?WAIT_MS}]),
    ?assertMatch({error, {start_failed, _}}, quorate_ct:call(W, quorate, await_sandbox, [failed])),
    [begin
         {Took, Answer} = quorate_ct:on(W, fun() ->
             quorate_ct:take_time(fun() -> catch gen_server:call(quorate:via(Id), get) end)
         end),
         ?assertMatch({'EXIT', {noproc, _}}, Answer),
         ?assertWithin(2000, Took)
     end || Id <- [nobody, failed]],
    ?assertMatch({'EXIT', {badarg, _}}, quorate_ct:on(W, fun() ->
        {via, quorate, Name} = quorate:via(nobody),
        catch quorate:send(Name, hello)
    end)),
    [?assertEqual({error, {badarg, What}}, quorate_ct:call(W, quorate, await_sandbox, [a, Options]))
     || {What, Options} <- [{timeout, #{timeout => 0}}, {options, none}]].

a_start_is_waited_for(Config) ->
    [W1, W2] = Workers = ?config(workers, Config),
    Args = [slow, {?MODULE, start_when_allowed, []}, #{timeout => ?WAIT_MS}],
    Self = self(),
    _ = spawn_link(fun() ->
        Self ! {created, quorate_ct:call(W1, quorate, create_sandbox, Args)}
    end),
    true = quorate_ct:await(starting, fun() ->
        quorate_ct:call(W2, quorate, sandbox, [slow]) =/= {error, not_found}
    end),
    %% At most for as long as the caller has said.
    {Took, Answer} = quorate_ct:on(W2, fun() ->
        quorate_ct:take_time(fun() -> catch gen_server:call(quorate:via(slow, 300), get) end)
    end),
    ?assertMatch({'EXIT', {noproc, _}}, Answer),
    ?assert(Took >= 300),
    ?assertWithin(1300, Took),
    [ok = quorate_ct:call(W, persistent_term, put, [allowed, true]) || W <- Workers],
    ?assertEqual(0, quorate_ct:call(W2, gen_server, call, [quorate:via(slow, ?WAIT_MS), get])),
    receive {created, Created} -> ?assertMatch({ok, #{status := running}}, Created) end.

start_when_allowed(Context) ->
    true = quorate_ct:await(allowed, fun() -> persistent_term:get(allowed, false) end),
    ct_counter:start_link(#{wait => 700}, Context).

%% Each gets its own answer, also beside requests that no member can read. A name is the same
%% one, whichever way it comes.
many_callers_share_messages(Config) ->
    [W | _] = ?config(workers, Config),
    Found = quorate_ct:on(W, fun() ->
        Here = [{here, self()}, 'Zoë', 'Ω', <<"Zoë"/utf8>>, <<5:3>>, 1.5, 1 bsl 70, -1, "abc",
                [a | b], make_ref(), hd(erlang:ports()), fun lists:map/2, {}, [], #{a => 1},
                maps:from_list([{N, N} || N <- lists:seq(1, 40)])],
        Own = [begin
                   {ok, Epoch} = quorate:register(Name, self(), #{}),
                   {Name, {ok, self(), Epoch}}
               end || Name <- Here],
        [Member | _] = quorate_node_table:members(),
        {Connection, Pending} = ct_batches:connection(Member),
        _ = erlang:trace(Connection, true, [send]),
        Names = [{nowhere, {error, not_found}},
                 {nested(600), {error, {badarg, {limit, depth}}}} | Own],
        Calls = [spawn_monitor(fun() ->
            exit({Name, lists:usort([quorate:whereis(Name) || _ <- lists:seq(1, 20)])})
        end) || _ <- lists:seq(1, 10), {Name, _} <- Names],
        Answers = [receive {'DOWN', Ref, process, Pid, Got} -> Got end || {Pid, Ref} <- Calls],
        _ = erlang:trace(Connection, false, [send]),
        [ok = quorate:unregister(Name, self()) || Name <- Here],
        {lists:usort(Answers) -- [{Name, [Answer]} || {Name, Answer} <- Names],
         atomics:get(Pending, 1), longest(0)}
    end),
    ct:pal("~p", [Found]),
    ?assertMatch({[], Pending, Longest} when abs(Pending) < 10 andalso Longest > 1,
                 Found).

nested(0) -> [];
nested(Depth) -> {nested(Depth - 1)}.

%% Of the messages that were sent: the most calls in one.
longest(Most) ->
    receive
        {trace, _, send, {quorate, 1, calls, [_ | Calls]}, _} -> longest(max(Most, length(Calls)));
        {trace, _, _, _, _} -> longest(Most)
    after 100 ->
        Most
    end.

a_killed_owner(Config) ->
    taken_over(Config, fun(Owner) ->
        quorate_ct:kill_node(?config(context, Config), Owner)
    end).

%% It doesn't answer, and who calls it by its process would wait in vain.
a_frozen_owner(Config) ->
    taken_over(Config, fun(#{os_pid := OsPid}) -> quorate_ct:signal(OsPid, "STOP") end).

taken_over(Config, Hit) ->
    Workers = ?config(workers, Config),
    {ok, #{pid := Pid, epoch := Epoch}} =
        quorate_ct:call(hd(Workers), quorate, create_sandbox, [moved, ct_counter:spec()]),
    {[Owner], [Other]} = lists:partition(fun(#{node := N}) -> N =:= node(Pid) end, Workers),
    {ok, 1} = quorate_ct:call(Other, ct_counter, add, [Pid]),
    ok = Hit(Owner),
    %% The first call reaches the next owner.
    ?assertEqual(1, quorate_ct:on(Other, fun() ->
        gen_server:call(quorate:via(moved, ?TAKEOVER_MS), get)
    end)),
    {ok, After} = quorate_ct:call(Other, quorate, ensure_sandbox, [moved, ct_counter:spec()]),
    #{worker := Worker, epoch := Later} = After,
    ?assertEqual({maps:get(node, Other), true}, {Worker, Later > Epoch}).

%% The members come back with a log that names processes which are gone.
everything_is_started_again(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    Workers = [W1 | _] = ?config(workers, Config),
    {ok, _} = quorate_ct:call(W1, quorate, create_sandbox, [kept, ct_counter:spec()]),
    {ok, 1} = quorate_ct:on(W1, fun() -> gen_server:call(quorate:via(kept), add) end),
    ok = lists:foreach(fun(W) -> quorate_ct:kill_node(Context, W) end, Workers),
    ok = lists:foreach(fun(M) -> quorate_ct:kill_member(Context, M) end, Members),
    _ = [quorate_ct:start_member(Context, M) || M <- Members],
    _ = quorate_ct:await_leader(Client, Members),
    Again = quorate_ct:worker(Context, "again", Members, #{}),
    ok = quorate_ct:load(Again, [ct_counter]),
    {ok, #{pid := Pid}} =
        quorate_ct:call(Again, quorate, ensure_sandbox,
                        [kept, ct_counter:spec(), #{timeout => ?TAKEOVER_MS}]),
    ?assertEqual(1, quorate_ct:call(Again, ct_counter, get, [Pid])),
    ok = quorate_ct:kill_node(Context, Again).
