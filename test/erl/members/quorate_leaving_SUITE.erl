%% SPDX-License-Identifier: Apache-2.0
%% The time that a stopping node gives its sandboxes, and starts while the majority ends. The member
%% is a double, which writes states as slowly as a case needs.
-module(quorate_leaving_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 60000).
-define(CHECKPOINTS, #{checkpoint => #{interval => 3600000}}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [a_stop_lasts_while_it_makes_progress, unsaved_sandboxes_are_named,
     no_start_between_the_final_checkpoints_and_the_next_majority,
     a_starting_sandbox_is_held_too].

init_per_testcase(Case, Config) ->
    Double = quorate_member_double:start(peer:random_name(Case)),
    ok = quorate_member_double:set(Double, #{ttl => 2 * ?WAIT_MS}),
    [{double, Double} | Config].

end_per_testcase(_, Config) ->
    _ = logger:remove_handler(?MODULE),
    _ = [stop(Sup) || Sup <- [whereis(quorate_sup)], is_pid(Sup)],
    catch quorate_member_double:stop(double(Config)),
    ok.

%% The writes take 13 s in all, more than one sandbox gets by default.
a_stop_lasts_while_it_makes_progress(Config) ->
    Sup = start(Config, [{stop_timeout, 2 * ?WAIT_MS}]),
    Ids = fill(130, Config),
    ok = write(fun() -> receive after 100 -> {ok, #{}} end end, Config),
    ok = stop(Sup),
    ?assertEqual([{Id, 11, shutdown} || Id <- Ids], reports(handed_over, Ids)).

%% Most of them never get their turn.
unsaved_sandboxes_are_named(Config) ->
    Sup = start(Config, [{stop_timeout, 2000}]),
    Ids = fill(300, Config),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self()}),
    ok = write(fun() -> receive after infinity -> ok end end, Config),
    ok = stop(Sup),
    Named = [list_to_binary(Id)
             || Text <- errors(),
                {match, Found} <- [re:run(Text, "box-[0-9]+", [global, {capture, first, list}])],
                [Id] <- Found],
    ?assertEqual(Ids, lists:sort(Named)).

no_start_between_the_final_checkpoints_and_the_next_majority(Config) ->
    _ = start(Config, []),
    Member = ask_to_save(Config),
    ?assertMatch({_, _, _, 0}, report(answer)),
    ok = set(#{renew => false, tells_keepalives => true}, Config),
    Order = fun() ->
        ok = order(<<"late">>, ct_ledger:spec(server), Config),
        ok = await_keepalives(),
        ?assertEqual([], quorate_node_table:list())
    end,
    ok = Order(),
    true = exit(Member, kill),
    ok = Order(),
    ok = set(#{renew => true}, Config),
    ?assertMatch({<<"late">>, 11, _}, report(started)).

a_starting_sandbox_is_held_too(Config) ->
    _ = start(Config, []),
    ok = write(fun() -> {ok, #{}} end, Config),
    ok = order(<<"slow">>, {?MODULE, start_slowly, [self()]}, Config),
    Sandbox = receive {starting, Pid} -> Pid end,
    Member = ask_to_save(Config),
    true = quorate_ct:await(asked, fun() ->
        process_info(Sandbox, message_queue_len) =/= {message_queue_len, 0}
    end),
    Sandbox ! go,
    {_, _, Child} = report(started),
    ?assertMatch({_, _, _, 0}, report(answer)),
    ?assertMatch({status, _, _, [_, suspended | _]}, sys:get_status(Child)),
    ok = set(#{answer => fun(_, _, _) -> {ok, 1} end}, Config),
    true = exit(Member, kill),
    ?assertEqual([], gen_server:call(Child, get, ?WAIT_MS)).

start_slowly(Test, Context) ->
    Test ! {starting, self()},
    receive go -> ct_ledger:start_link(server, Context) end.

%% Helpers

double(Config) -> proplists:get_value(double, Config).

set(Settings, Config) -> quorate_member_double:set(double(Config), Settings).

start(Config, Settings) ->
    {ok, Sup} = quorate_sup:start_link([{member, {existing, [maps:get(node, double(Config))]}}
                                        | Settings]),
    true = unlink(Sup),
    ok = quorate_agent:await_attached(?WAIT_MS),
    Sup.

stop(Sup) ->
    Ref = monitor(process, Sup),
    true = exit(Sup, shutdown),
    receive {'DOWN', Ref, process, Sup, _} -> ok end.

order(Id, Spec, Config) ->
    quorate_member_double:order(double(Config), start,
                                #{id => Id, epoch => 11, spec => term_to_binary(Spec),
                                  options => term_to_binary(?CHECKPOINTS), state => none}).

fill(Count, Config) ->
    Ids = lists:sort([<<"box-", (integer_to_binary(N))/binary>> || N <- lists:seq(1, Count)]),
    _ = [order(Id, ct_ledger:spec(server), Config) || Id <- Ids],
    _ = reports(started, Ids),
    Ids.

write(Write, Config) ->
    set(#{answer => fun(state_replicator, replicate_state, _) -> Write();
                       (_, _, _) -> {error, not_found}
                    end}, Config).

%% Returns a process that stands for the member that is about to exit.
ask_to_save(Config) ->
    Member = spawn(timer, sleep, [infinity]),
    true = register(quorate, Member),
    ok = quorate_member_double:order(double(Config), ask, {1, 1, w, {save, node(), ?WAIT_MS}}),
    Member.

report(Kind) ->
    receive {double, _, {Kind, Body}} -> Body after ?WAIT_MS -> ct:fail({no, Kind}) end.

reports(Kind, Ids) ->
    lists:sort([report(Kind) || _ <- Ids]).

%% Afterwards the agent has handled all earlier orders and renewals.
await_keepalives() ->
    receive {double, _, {keepalive, _}} -> await_keepalives()
    after 0 ->
        _ = [report(keepalive) || _ <- [1, 2]],
        _ = sys:get_state(quorate_agent),
        ok
    end.

log(#{level := error, msg := {Format, Args}}, #{config := Test}) when is_list(Format) ->
    Test ! {error_text, lists:flatten(io_lib:format(Format, Args))};
log(_, _) ->
    ok.

errors() ->
    receive {error_text, Text} -> [Text | errors()] after 0 -> [] end.
