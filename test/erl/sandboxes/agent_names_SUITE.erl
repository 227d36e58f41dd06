%% SPDX-License-Identifier: Apache-2.0
%% The names that the processes of a worker register, against a member's double.
-module(agent_names_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_agent, [stop/1, start/1, await_end/1, answer/2, start_expiring/1, let_expire/1,
                   lose_lease/1, new_incarnation/2, lease_again/1]).

all() ->
    [name_is_freed_when_its_process_ends, name_dies_with_the_lease, one_name_less_is_not_the_last,
     names_of_one_process_are_all_freed, caller_that_ends_leaves_no_name,
     name_that_comes_late_is_freed, name_that_was_not_given_is_not_watched,
     name_that_is_not_free_yet_is_watched, dead_processes_get_no_name,
     names_come_back_without_failures, only_a_lost_lease_is_no_failure,
     a_standby_answers_without_a_majority].

init_per_testcase(_, Config) -> ct_agent:set_up(Config).

end_per_testcase(_, _) -> ct_agent:clean_up().

name_is_freed_when_its_process_ends(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, F, Args) -> Test ! {F, Args}, ok end),
    Pid = spawn(fun() -> receive stop -> ok end end),
    ?assertEqual(yes, quorate:register_name(my_name, Pid)),
    Pid ! stop,
    receive {unregister, [my_name, Pid]} -> ok after ?WAIT_MS -> ct:fail(not_freed) end.

name_dies_with_the_lease(Config) ->
    _ = start_expiring(Config),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, _, _) -> ok end),
    Pid = spawn(fun() -> timer:sleep(infinity) end),
    ?assertEqual(yes, quorate:register_name(my_name, Pid)),
    _ = let_expire(Config),
    await_end(Pid).

%% It must not outlive the lease with the other one.
one_name_less_is_not_the_last(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, _, _) -> ok end),
    Pid = spawn(fun() -> timer:sleep(infinity) end),
    [?assertEqual({ok, 30}, quorate:register(Name, Pid, #{})) || Name <- [one, two]],
    ?assertEqual(ok, quorate:unregister(one, Pid)),
    ?assertEqual([two], quorate_name_monitor:names_of(Pid)),
    _ = lose_lease(Config),
    await_end(Pid).

names_of_one_process_are_all_freed(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, F, Args) -> Test ! {F, Args}, ok end),
    Pid = spawn(fun() -> receive stop -> ok end end),
    [?assertEqual({ok, 30}, quorate:register(N, Pid, #{})) || N <- lists:seq(1, 200)],
    ?assertEqual(200, length(quorate_name_monitor:names_of(Pid))),
    Pid ! stop,
    [receive {unregister, [N, Pid]} -> ok after ?WAIT_MS -> ct:fail({not_freed, N}) end
     || N <- lists:seq(1, 200)],
    ?assertEqual([], quorate_name_monitor:names_of(Pid)).

%% It was registered when nobody was there any more to say so.
caller_that_ends_leaves_no_name(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(consistency_manager, register, _) ->
                                Test ! {asked, self()},
                                receive go_on -> {ok, 30} end;
                           (_, F, Args) -> Test ! {F, Args}, ok end),
    Pid = spawn(fun() -> quorate:register(name, self(), #{}) end),
    Double = receive {asked, From} -> From after ?WAIT_MS -> ct:fail(not_asked) end,
    true = exit(Pid, kill),
    await_end(Pid),
    Double ! go_on,
    receive {unregister, [name, Pid]} -> ok after ?WAIT_MS -> ct:fail(not_freed) end.

%% A registration may still be under way when the name is freed for the first time.
name_that_comes_late_is_freed(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(consistency_manager, register, _) -> {error, timeout};
                           (_, F, Args) ->
                                Test ! {F, Args},
                                case put(asked, true) of
                                    undefined -> {error, not_found};
                                    true -> ok
                                end
                        end),
    Pid = spawn(fun() -> receive stop -> ok end end),
    ?assertEqual({error, timeout}, quorate:register(late, Pid, #{})),
    Pid ! stop,
    [receive {unregister, [late, Pid]} -> ok after ?WAIT_MS -> ct:fail(not_freed) end
     || _ <- [first, second]].

name_that_was_not_given_is_not_watched(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(consistency_manager, register, _) -> {error, {already_exists, Test}};
                           (_, F, Args) -> Test ! {F, Args}, ok end),
    Pid = spawn(fun() -> timer:sleep(infinity) end),
    ?assertEqual(no, quorate:register_name(taken, Pid)),
    _ = sys:get_state(quorate_namekeeper),
    ?assertEqual({monitored_by, []}, process_info(Pid, monitored_by)),
    new_incarnation(Config, lose_lease(Config)),
    ?assert(is_process_alive(Pid)),
    exit(Pid, kill).

name_that_is_not_free_yet_is_watched(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, _, _) -> {error, no_quorum} end),
    Pid = spawn(fun() -> timer:sleep(infinity) end),
    ?assertEqual(yes, quorate:register_name(kept, Pid)),
    ?assertEqual({error, no_quorum}, quorate:unregister(kept, Pid)),
    ?assertEqual([kept], quorate_name_monitor:names_of(Pid)),
    _ = lose_lease(Config),
    await_end(Pid).

dead_processes_get_no_name(Config) ->
    _ = start(Config),
    Pid = spawn(fun() -> ok end),
    await_end(Pid),
    ?assertEqual({error, {badarg, not_alive}}, quorate:register(name, Pid, #{})),
    ?assertEqual(no, quorate:register_name(name, Pid)),
    ?assertEqual({error, {badarg, pid}}, quorate:register(name, not_a_pid, #{})),
    ?assertEqual({error, {badarg, pid}}, quorate:unregister(name, not_a_pid)).

%% Five at once are more than it would bear, and members may be away for longer than its
%% limits count.
names_come_back_without_failures(Config) ->
    _ = start_expiring(Config),
    {Sup, Names} = supervised_names(Config, 5),
    Before = [whereis(Name) || Name <- Names],
    _ = let_expire(Config),
    lists:foreach(fun ct_agent:await_end/1, Before),
    receive after 1200 -> ok end,
    ok = lease_again(Config),
    [true = quorate_ct:await({back, Name}, fun() -> is_pid(whereis(Name)) end) || Name <- Names],
    ?assert(is_process_alive(Sup)),
    ?assertEqual(5, proplists:get_value(active, supervisor:count_children(Sup))),
    ok = stop(Sup),
    ?assertEqual([], [Name || Name <- Names, whereis(Name) =/= undefined]).

only_a_lost_lease_is_no_failure(Config) ->
    _ = start(Config),
    {Sup, [Name]} = supervised_names(Config, 1),
    [{Name, Front, _, _}] = supervisor:which_children(Sup),
    First = whereis(Name),
    true = exit(First, kill),
    await_end(Front),
    true = quorate_ct:await(again, fun() ->
        is_pid(whereis(Name)) andalso whereis(Name) =/= First
    end),
    Second = whereis(Name),
    true = exit(Second, kill),
    await_end(Second),
    await_end(Sup).

%% release_handler asks each wrapper for its status and its child, and fails the relup after 5 s.
a_standby_answers_without_a_majority(Config) ->
    _ = start(Config),
    {Sup, [Name]} = supervised_names(Config, 1),
    [{Name, Front, supervisor, _}] = supervisor:which_children(Sup),
    Test = self(),
    ok = answer(Config, fun(quorum_manager, token, _) -> Test ! probed, {error, no_quorum};
                           (consistency_manager, register, _) -> Test ! started, {error, no_quorum};
                           (_, _, _) -> {error, no_quorum} end),
    _ = lose_lease(Config),
    [receive probed -> ok after ?WAIT_MS -> ct:fail(not_probed) end || _ <- [1, 2]],
    ?assertEqual([], supervisor:which_children(Front)),
    receive started -> ct:fail(started_without_majority) after 0 -> ok end,
    ok = stop(Sup).

supervised_names(Config, Count) ->
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (consistency_manager, unregister, _) -> ok;
                           (_, _, _) -> {error, not_found} end),
    ok = quorate_agent:await_attached(?WAIT_MS),
    Names = [list_to_atom("singleton" ++ integer_to_list(N)) || N <- lists:seq(1, Count)],
    Children = [quorate_singleton:child_spec(
                  #{id => Name, start => {gen_server, start_link,
                                          [{via, quorate, Name}, ct_agent, Name, []]}})
                || Name <- Names],
    {ok, Sup} = supervisor:start_link(ct_agent, {supervisor, Children}),
    true = unlink(Sup),
    {Sup, Names}.
