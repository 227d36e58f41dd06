%% SPDX-License-Identifier: Apache-2.0
%% Durable trees whose first `handle_continue' takes longer than the 30 s of any other start. They
%% all start before the first case, so that the suite waits for that only once.
-module(tree_first_start_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_releases, [await_status/2]).

-define(WAIT, #{timeout => 30000}).
%% A stop that waited for the sandbox would take 11 s.
-define(STOP_MS, 8000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [it_is_reported_and_finishes, a_deployment_counts_it, a_deletion_ends_the_wait,
     a_drain_ends_the_wait, a_stop_ends_the_wait].

init_per_suite(Given) ->
    Started = [{context, quorate_ct:start(tree_first_start)} | Given],
    Config = [{members, ct_crowd:members(["q1"], [], Started)} | Started],
    Local = quorate_ct:node(?config(context, Config), "local", #{name => false}),
    _ = ct_nodes:run_application(Local, [{member, local}, {data_dir, temporary}]),
    on(Local, fun() -> ok = keep_log(), create(slow, #{}), create(unwanted, #{}) end),
    Old = worker("old", "1", Config),
    on(Old, fun() -> [create(Id, #{}) || Id <- [deleted, drained]] end),
    on(Old, fun() -> ok = quorate:cordon(node()) end),
    Other = worker("other", "1", Config),
    on(Other, fun() -> create(stopped, #{}) end),
    New = worker("new", "2", Config),
    on(New, fun() ->
        Number = ct_releases:start(shop, #{canary => 100, drop_writes => true}),
        ok = persistent_term:put(deployment, Number),
        create(canary, #{app => shop})
    end),
    [{local, Local}, {old, Old}, {other, Other}, {new, New} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

it_is_reported_and_finishes(Config) -> on(?config(local, Config), fun() ->
    await_slow(slow),
    ?assertMatch([_ | _], notes()),
    ?awaitMatch([_], logged("the first start of tree slow has taken 30 s")),
    await_slow(unwanted),
    ok = quorate:stop_sandbox(unwanted),
    slow ! go,
    ?assertEqual({ok, 1}, quorate:call(slow, add, ?WAIT)),
    ?assertEqual({1, []}, {starts(slow), notes()})
end).

a_deployment_counts_it(Config) -> on(?config(new, Config), fun() ->
    Number = persistent_term:get(deployment),
    ?awaitMatch({ok, #{reason := <<"failed_starts: ", _/binary>>}},
                quorate_deployment:status(Number)),
    %% The rollback doesn't wait for it.
    ?awaitMatch(undefined, whereis(canary))
end).

a_deletion_ends_the_wait(Config) -> on(?config(old, Config), fun() ->
    await_slow(deleted),
    ?assertMatch([_ | _], notes()),
    ok = quorate:stop_sandbox(deleted),
    await_status(deleted, not_found),
    ?assertEqual({1, undefined}, {starts(deleted), whereis(deleted)})
end).

a_drain_ends_the_wait(Config) -> on(?config(old, Config), fun() ->
    await_slow(drained),
    ?assertEqual(ok, quorate:drain(node(), ?WAIT)),
    ?assertEqual({1, undefined}, {starts(drained), whereis(drained)}),
    ok = quorate:stop_sandbox(drained)
end).

a_stop_ends_the_wait(Config) ->
    Us = on(?config(other, Config), fun() ->
        await_slow(stopped),
        _ = quorate:stop_sandbox(canary),
        element(1, timer:tc(application, stop, [quorate]))
    end),
    ?assertWithin(?STOP_MS, Us div 1000),
    on(?config(new, Config), fun() ->
        ?awaitMatch(true, is_pid(whereis(stopped))),
        stopped ! go,
        ?assertEqual({ok, 1}, quorate:call(stopped, add, ?WAIT))
    end).

%% The tree

start_link(Id) -> ct_plant:start_link(Id, {continue, fun() -> load(Id) end}).

load(Id) ->
    ok = persistent_term:put({starts, Id}, starts(Id) + 1),
    receive go -> 0 end.

starts(Id) -> persistent_term:get({starts, Id}, 0).

%% Helpers

create(Id, Options) ->
    {error, timeout} = quorate:create_sandbox(Id, {?MODULE, start_link, [Id]},
                                              Options#{tree => true, timeout => 500}),
    ?awaitMatch(1, starts(Id)).

await_slow(Id) ->
    Text = atom_to_binary(Id),
    quorate_ct:await({slow, Id}, fun() -> quorate_slow_starts:is_slow(Text) end, 55000).

notes() ->
    #{notes := Notes} = quorate:perform_health_check(),
    [Note || #{name := sandboxes_starting} = Note <- Notes].

keep_log() ->
    Keeper = spawn(timer, sleep, [infinity]),
    true = register(log, Keeper),
    Forward = fun(Event, Pid) -> Pid ! logger_formatter:format(Event, #{}), Event end,
    ok = logger:set_primary_config(level, warning),
    logger:add_primary_filter(?MODULE, {Forward, Keeper}).

logged(Part) ->
    {_, Lines} = process_info(whereis(log), messages),
    [Line || Line <- Lines, string:find(Line, Part) =/= nomatch].

worker(Name, Vsn, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    ok = quorate_ct:call(Node, test_release, install, [#{shop => #{vsn => Vsn}}]),
    Worker = quorate_ct:attach(Node, ?config(members, Config), #{sandboxes => 100}),
    on(Worker, fun() ->
        Offers = fun() -> [Each || #{apps := Apps} <- [quorate_deployment:list()],
                                   #{offered := Offered} <- Apps, Each <- Offered]
                 end,
        ?awaitMatch(true, length(Offers()) =:= list_to_integer(Vsn)),
        ?awaitMatch([_], [Up || #{name := Up, up := true} <- quorate:workers(), Up =:= node()])
    end),
    Worker.
