%% SPDX-License-Identifier: Apache-2.0
%% Which of two clusters is the source of a merge, from what their members tell of them.
-module(quorate_merge_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_merge, [decide/2]).

all() ->
    [the_greater_number_goes, several_voters_stay, who_agreed_goes,
     who_waits_for_a_cluster_that_went_over, who_is_taken_in_by_none, members_of_one_name,
     an_empty_member_leaves_a_lost_voter,
     voters_win_then_data_then_age, no_data_goes_to_an_old_cluster,
     a_restored_cluster_stays_apart_from_a_recovered_one, the_wait_for_peers_is_bounded].

the_greater_number_goes(_) ->
    ?assertEqual(merges, decide(look(<<2>>, #{}), look(<<1>>, #{}))),
    ?assertEqual(stays, decide(look(<<1>>, #{}), look(<<2>>, #{}))),
    ?assertEqual(same, decide(look(<<1>>, #{}), look(<<1>>, #{}))),
    ?assertEqual(later, decide(look(<<2>>, #{}), look(<<1>>, #{phase => stops}))).

several_voters_stay(_) ->
    Grown = #{has_grown => true},
    ?assertEqual(merges, decide(look(<<1>>, #{}), look(<<2>>, Grown))),
    ?assertEqual(stays, decide(look(<<2>>, Grown), look(<<1>>, #{}))),
    ?assertEqual(apart, decide(look(<<2>>, Grown), look(<<1>>, Grown))).

%% The smaller number, too.
who_agreed_goes(_) ->
    Agrees = look(<<1>>, #{has_grown => true, agreed => <<2>>}),
    ?assertEqual(merges, decide(Agrees, look(<<2>>, #{has_grown => true}))),
    ?assertEqual(stays, decide(look(<<2>>, #{has_grown => true}), Agrees)),
    ?assertEqual(apart, decide(Agrees, look(<<3>>, #{has_grown => true}))).

%% It has no log yet, so it knows neither a leader nor the version of its cluster. That one has
%% nobody left who could take it in.
who_waits_for_a_cluster_that_went_over(_) ->
    Waits = look(<<2>>, #{version => 1, leads => false, quorum => false}),
    ?assertEqual(later, decide(Waits, look(<<1>>, #{}))),
    ?assertEqual(merges, decide(Waits, look(<<1>>, #{wards => [{<<2>>, 7}]}))).

%% It may know members that merged into another cluster before they took it in.
who_is_taken_in_by_none(_) ->
    Waits = look(none, #{version => 1, leads => false, quorum => false}),
    ?assertEqual(later, decide(Waits, look(<<1>>, #{}))),
    Stray = Waits#{stray => true},
    ?assertEqual(merges, decide(Stray, look(<<1>>, #{}))),
    ?assertEqual(later, decide(Stray, look(<<1>>, #{quorum => false}))).

an_empty_member_leaves_a_lost_voter(_) ->
    Left = new(<<1>>, #{has_data => false, leads => false, quorum => false, born => 2}),
    ?assertEqual(merges, decide(Left, new(<<2>>, #{}))),
    ?assertEqual(later, decide(Left, new(<<2>>, #{quorum => false}))),
    ?assertEqual(stays, decide(Left, new(<<2>>, #{has_data => false, born => 1}))),
    [?assertEqual({Key, stays}, {Key, decide(Left#{Key => true}, new(<<2>>, #{born => 1}))})
     || Key <- [has_data, has_grown, quorum, is_listed]].

%% On two hosts, where each node would reach its own one.
members_of_one_name(_) ->
    ?assertEqual({resumed, same_name},
                 quorate_merge_steps:run(#{own => q@localhost, mine => look(<<2>>, #{}),
                                          target => q@localhost, theirs => look(<<1>>, #{})})).

%% Each cluster beats all later ones, although its id is greater.
voters_win_then_data_then_age(_) ->
    Ranked = [new(<<9>>, #{has_grown => true, has_data => false, born => 9}),
              new(<<8>>, #{born => 7}),
              new(<<7>>, #{born => 8}),
              new(<<6>>, #{has_data => false, born => 5}),
              new(<<5>>, #{has_data => false, born => 6}),
              new(<<4>>, #{has_data => false, born => 4, may_vote => false}),
              new(<<3>>, #{has_data => false, born => 3, awaits => 3, founders => #{}})],
    [?assertEqual({I, J, stays, merges}, {I, J, decide(Target, Source), decide(Source, Target)})
     || {I, Target} <- lists:enumerate(Ranked), {J, Source} <- lists:enumerate(Ranked), I < J].

no_data_goes_to_an_old_cluster(_) ->
    Old = new(<<1>>, #{version => 8, has_grown => true}),
    ?assertEqual(later, decide(new(<<2>>, #{}), Old)),
    ?assertEqual(merges, decide(new(<<2>>, #{has_data => false}), Old)),
    ?assertEqual(later, decide(new(<<2>>, #{version => 8}), Old#{version := 9})).

a_restored_cluster_stays_apart_from_a_recovered_one(_) ->
    Restored = new(<<1>>, #{ancestors => [<<2>>]}),
    Old = new(<<4>>, #{recovered_from => [<<3>>, <<2>>]}),
    ?assertEqual({apart, apart}, {decide(Restored, Old), decide(Old, Restored)}),
    ?assertEqual(merges, decide(Old#{recovered_from := [<<3>>]}, Restored)),
    ?assertNot(quorate_merge:is_look(Old#{recovered_from := none})).

the_wait_for_peers_is_bounded(_) ->
    Step = fun(IsBooting, HasTarget, Now, Wait) ->
        quorate_bootstrap:step(#{is_booting => IsBooting, has_target => HasTarget}, Now, Wait)
    end,
    New = quorate_bootstrap:new(3000, 0),
    ?assertNotEqual(over, Step(false, false, 2999, New)),
    ?assertEqual(over, Step(false, false, 3000, New)),
    ?assertNotEqual(over, Step(false, true, 20000, New)),
    ?assertEqual(over, Step(true, true, 33000, New)),
    Booting = Step(true, false, 10000, New),
    ?assertNotEqual(over, Step(false, false, 12999, Booting)),
    ?assertEqual(over, Step(false, false, 13000, Booting)),
    ?assertEqual(over, Step(true, false, 13000, quorate_bootstrap:caller_waits(Booting, 10000))).

new(Cluster, Others) ->
    look(Cluster, maps:merge(#{has_data => true, founders => none}, Others)).

look(Cluster, Others) ->
    maps:merge(#{cluster => Cluster, version => 9, phase => works, host => none, agreed => none,
                 attempt => 0, leads => true, has_grown => false, awaits => 0, stray => false,
                 quorum => true, leases => 0, epoch => 1, wards => [], identity => <<>>}, Others).
