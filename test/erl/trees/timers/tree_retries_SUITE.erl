%% SPDX-License-Identifier: Apache-2.0
%% Timers that crash their servers during an outage. The first
%% pause takes 8 s, so the trees of a case run side by side.
-module(tree_retries_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_poller, [create/3, call/2, info/2, await_pause/1, await_polls/1, findings/0]).

-include("../ct_trees.hrl").

-define(WAIT, #{timeout => 30000}).

cases() ->
    [loops_outlast_an_outage, pauses_grow, the_reference_cancels_it, only_crashed_timers_return].

loops_outlast_an_outage(Config) -> on_node(Config, fun() ->
    Ids = [create(Loop, Place, #{})
           || Loop <- [send_after, start_timer, of_init, interval, state_timeout],
              Place <- [root, child, strict_child]],
    ct_poller:outage(crash),
    lists:foreach(fun ct_poller:await_pause/1, Ids),
    ?awaitMatch([<<_/binary>> | _], findings()),
    ct_poller:outage(none),
    lists:foreach(fun ct_poller:await_polls/1, Ids),
    [?assertEqual({Id, []}, {Id, info(Id, set_aside)}) || Id <- Ids],
    [?awaitMatch({_, [_]}, {Id, info(Id, timers)}) || Id <- Ids],
    [ok = quorate:checkpoint_now(Id, ?WAIT) || Id <- Ids],
    ?awaitMatch([], findings())
end).

%% A kill or a sleep neither ends the pause nor begins the series again.
pauses_grow(Config) -> on_node(Config, fun() ->
    [_, Killed, Asleep] = Ids = [create(Loop, Place, #{})
                                 || {Loop, Place} <- [{send_after, child}, {send_after, root},
                                                      {of_init, child}]],
    ct_poller:outage(crash),
    First = lists:map(fun ct_poller:await_pause/1, Ids),
    [?awaitMatch([_], ct_poller:stored_retries(Id)) || Id <- Ids],
    {ok, #{pid := Wrapper}} = quorate:sandbox(Killed),
    ok = ct_trees:kill(Wrapper),
    true = ct_releases:sleep(Asleep),
    [begin
         [{_, Due, _, _}] = ?awaitMatch([{_, _, _, 4}], ct_poller:stored_retries(Id)),
         ?assert(Due >= Before + 15900, Id)
     end || {Id, Before} <- lists:zip(Ids, First)],
    ?awaitMatch([_, _, _], findings())
end).

the_reference_cancels_it(Config) -> on_node(Config, fun() ->
    Id = create(send_after, child, #{}),
    ct_poller:outage(crash),
    await_pause(Id),
    ?awaitMatch([<<"child poller (ct_poller): it crashes on a timer", _/binary>>], findings()),
    ?assertMatch(Left when is_integer(Left), call(Id, cancel)),
    ?awaitMatch([], findings()),
    ?assertEqual({[], []}, {info(Id, timers), ct_poller:stored_retries(Id)})
end).

only_crashed_timers_return(Config) -> on_node(Config, fun() ->
    Member = ct_waits:member(),
    Stopping = [create(send_after, Place, #{}) || Place <- [root, child]],
    Watching = create({monitor, Member}, child, #{}),
    ct_poller:outage(stop),
    exit(Member, kill),
    [begin
         ?awaitMatch({_, [#{reason := message}]}, {Id, catch info(Id, set_aside)}),
         ?assertEqual({Id, []}, {Id, info(Id, timers)})
     end || Id <- [Watching | Stopping]],
    ?awaitMatch([_, _], findings()),
    [?assertNotEqual(nomatch, string:find(Text, "on which it has stopped")) || Text <- findings()]
end).

on_node(Config, Fun) -> quorate_ct:on(?config(node, Config), fun() ->
    try Fun() of
        _ -> ok
    after
        ct_poller:remove_all()
    end
end).
