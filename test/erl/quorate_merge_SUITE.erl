%% SPDX-License-Identifier: Apache-2.0
%% Which of two clusters goes over, from what their members tell of them.
-module(quorate_merge_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [the_greater_number_goes, several_voters_stay, who_agreed_goes,
     who_waits_for_a_cluster_that_went_over, who_is_taken_in_by_none, members_of_one_name].

the_greater_number_goes(_) ->
    ?assertEqual(goes, quorate_merge:decide(look(<<2>>, #{}), look(<<1>>, #{}))),
    ?assertEqual(stays, quorate_merge:decide(look(<<1>>, #{}), look(<<2>>, #{}))),
    ?assertEqual(same, quorate_merge:decide(look(<<1>>, #{}), look(<<1>>, #{}))),
    ?assertEqual(later, quorate_merge:decide(look(<<2>>, #{}), look(<<1>>, #{phase => stops}))).

several_voters_stay(_) ->
    Grown = #{has_grown => true},
    ?assertEqual(goes, quorate_merge:decide(look(<<1>>, #{}), look(<<2>>, Grown))),
    ?assertEqual(stays, quorate_merge:decide(look(<<2>>, Grown), look(<<1>>, #{}))),
    ?assertEqual(apart, quorate_merge:decide(look(<<2>>, Grown), look(<<1>>, Grown))).

%% The smaller number, too.
who_agreed_goes(_) ->
    Agrees = look(<<1>>, #{has_grown => true, agreed => <<2>>}),
    ?assertEqual(goes, quorate_merge:decide(Agrees, look(<<2>>, #{has_grown => true}))),
    ?assertEqual(stays, quorate_merge:decide(look(<<2>>, #{has_grown => true}), Agrees)),
    ?assertEqual(apart, quorate_merge:decide(Agrees, look(<<3>>, #{has_grown => true}))).

%% It has no log yet, so it knows neither a leader nor the version of its cluster. That one has
%% nobody left who could take it in.
who_waits_for_a_cluster_that_went_over(_) ->
    Waits = look(<<2>>, #{version => 1, leads => false, quorum => false}),
    ?assertEqual(later, quorate_merge:decide(Waits, look(<<1>>, #{}))),
    ?assertEqual(goes, quorate_merge:decide(Waits, look(<<1>>, #{wards => [{<<2>>, 7}]}))).

%% It may know members that went over into another cluster before they took it in.
who_is_taken_in_by_none(_) ->
    Waits = look(none, #{version => 1, leads => false, quorum => false}),
    ?assertEqual(later, quorate_merge:decide(Waits, look(<<1>>, #{}))),
    Stray = Waits#{stray => true},
    ?assertEqual(goes, quorate_merge:decide(Stray, look(<<1>>, #{}))),
    ?assertEqual(later, quorate_merge:decide(Stray, look(<<1>>, #{quorum => false}))).

%% On two hosts, where each node would reach its own one.
members_of_one_name(_) ->
    ?assertEqual({remains, same_name},
                 quorate_merge:go(#{own => q@localhost, mine => look(<<2>>, #{}),
                                    host => q@localhost, theirs => look(<<1>>, #{})})).

look(Cluster, Others) ->
    maps:merge(#{cluster => Cluster, version => 3, phase => works, host => none, agreed => none,
                 attempt => 0, leads => true, has_grown => false, awaits => 0, stray => false,
                 quorum => true, leases => 0, epoch => 1, wards => [], identity => <<>>}, Others).
