%% SPDX-License-Identifier: Apache-2.0
%% The lease machine, without a process or a clock.
-module(quorate_lease_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-export([attaches_to_the_own_member_first/1, attach_without_answer_goes_elsewhere/1,
         acts_only_between_grant_and_end/1, renewal_moves_the_end/1,
         renewal_of_another_lease_is_ignored/1, late_renewal_does_not_save_the_lease/1,
         end_of_lease_kills_then_attaches_anew/1, lost_member_keeps_the_lease/1,
         member_is_left_in_time_after_a_renewal/1,
         silent_member_is_left_in_time/1, answer_of_an_earlier_attach_counts/1,
         later_attach_moves_the_lease/1, later_attach_is_not_disturbed/1,
         later_attach_may_stay_unanswered/1,
         answer_to_an_old_incarnation_is_ignored/1, grant_that_is_over_is_ignored/1,
         unused_grant_is_no_hung_worker/1, attaches_have_different_clocks/1,
         old_probe_cancels_a_new_attach/1,
         late_grant_is_renewed_at_once/1, first_grant_needs_time_for_a_renewal/1,
         lease_lost_starts_a_new_incarnation/1, old_claims_are_not_started/1,
         own_member_is_preferred_when_ready/1, members_come_and_go/1,
         member_that_is_ready_again_changes_nothing/1,
         waits_for_a_member_that_is_alone/1, waits_for_no_other_member/1,
         member_that_was_left_is_told/1, end_is_told_to_both/1, nothing_follows_after_leaving/1,
         others_are_asked_while_the_lease_lasts/1, knows_the_cluster_of_its_last_lease/1,
         spare_node_moves_to_its_standby/1, invariants_hold_in_random_runs/1]).

-define(TTL, 2500).
-define(OWN, 'own@host').
-define(OTHER, 'other@host').

all() ->
    [Name || {Name, 1} <- ?MODULE:module_info(exports), Name =/= module_info].

new() -> quorate_lease:new(?OWN, [?OTHER], 0).

body(Lease, Clock, Id) ->
    #{incarnation => quorate_lease:incarnation(Lease), lease => Id, clock => Clock,
      ttl_owner => ?TTL, keepalive_interval => 500, members => [?OWN, ?OTHER]}.

attached() -> attached(new(), 0, 10, 7).

attached(Lease, AskedAt, Now, Id) ->
    {_, Lease1} = quorate_lease:step(tick, AskedAt, Lease),
    {_, Lease2} = quorate_lease:step({attached, body(Lease1, AskedAt, Id)}, Now, Lease1),
    Lease2.

members_come_and_go(_) ->
    Lease = attached(),
    Told = fun(Members) ->
        #{incarnation => quorate_lease:incarnation(Lease), members => Members}
    end,
    {Effects, Grown} = quorate_lease:step({members, Told([?OWN, ?OTHER, 'third@host'])}, 20, Lease),
    ?assertEqual([{members, ?OWN, [?OTHER, 'third@host', ?OWN]}], Effects),
    {_, Shrunk} = quorate_lease:step({members, Told([?OWN, 'third@host'])}, 30, Grown),
    ?assertEqual(['third@host', ?OWN], quorate_lease:members(Shrunk)),
    %% The lease itself is as it was, and another incarnation is told nothing.
    ?assert(quorate_lease:may_act(100, ?TTL - 1, Shrunk)),
    ?assertEqual({[], Shrunk},
                 quorate_lease:step({members, #{incarnation => <<1:128>>, members => []}}, 40,
                                    Shrunk)).

%% Older members don't tell it.
knows_the_cluster_of_its_last_lease(_) ->
    ?assertEqual(0, quorate_lease:cluster(attached())),
    {_, Asked} = quorate_lease:step(tick, 0, new()),
    Body = (body(Asked, 0, 7))#{cluster => 1 bsl 63},
    {_, Lease} = quorate_lease:step({attached, Body}, 10, Asked),
    {_, Over} = quorate_lease:step(tick, ?TTL, Lease),
    ?assertEqual(infinity, quorate_lease:until(Over)),
    ?assertEqual([1 bsl 63, 1 bsl 63], [quorate_lease:cluster(L) || L <- [Lease, Over]]).

attaches_to_the_own_member_first(_) ->
    {Effects, Lease} = quorate_lease:step(tick, 0, new()),
    Incarnation = quorate_lease:incarnation(Lease),
    ?assertEqual([{monitor, ?OWN}, {attach, ?OWN, Incarnation, 0}], Effects),
    ?assertEqual(undefined, quorate_lease:member(Lease)).

attach_without_answer_goes_elsewhere(_) ->
    {_, Lease} = quorate_lease:step(tick, 0, new()),
    {Effects, _} = quorate_lease:step(tick, quorate_lease:deadline(Lease), Lease),
    ?assertMatch([{monitor, ?OTHER}, {attach, ?OTHER, _, _}], Effects).

acts_only_between_grant_and_end(_) ->
    ?assertNot(quorate_lease:may_act(100, 0, new())),
    Lease = attached(),
    ?assert(quorate_lease:may_act(100, ?TTL - 1, Lease)),
    ?assertNot(quorate_lease:may_act(100, ?TTL, Lease)).

%% The only member of the cluster, which this node runs.
absent() ->
    Lease = quorate_lease:new(?OWN, [], 0),
    {_, Asked} = quorate_lease:step(tick, 0, Lease),
    {_, Attached} = quorate_lease:step({attached, (body(Asked, 0, 7))#{members => [?OWN]}}, 10,
                                       Asked),
    {[], Exited} = quorate_lease:step({member_exited, ?OWN}, 1000, Attached),
    {_, Seeking} = quorate_lease:step({down, ?OWN}, 1001, Exited),
    Seeking.

waits_for_a_member_that_is_alone(_) ->
    Absent = absent(),
    Late = 10 * ?TTL,
    {Effects, Waiting} = quorate_lease:step(tick, Late, Absent),
    ?assertEqual([], [E || {kill_all, _} = E <- Effects]),
    ?assert(quorate_lease:may_act(100, Late, Waiting)),
    ?assertEqual(infinity, quorate_lease:ends(Waiting)),
    {_, Ready} = quorate_lease:step({member_ready, ?OWN}, Late, Waiting),
    {[], Leads} = quorate_lease:step({member_leads, ?OWN, Late - 20}, Late, Ready),
    ?assertEqual(Late - 20 + ?TTL, quorate_lease:ends(Leads)),
    {[{kill_all, expired} | _], _} = quorate_lease:step(tick, Late - 20 + ?TTL, Leads),
    {[], Ahead} = quorate_lease:step({member_leads, ?OWN, 100 * Late}, Late, Ready),
    ?assertEqual(Late + ?TTL, quorate_lease:ends(Ahead)),
    %% This node stood still meanwhile, and the member has ended the lease.
    {[], Over} = quorate_lease:step({member_leads, ?OWN, Late - 2 * ?TTL}, Late, Ready),
    ?assertMatch({[{kill_all, expired} | _], _}, quorate_lease:step(tick, Late, Over)),
    %% It does not come back.
    {[], Failed} = quorate_lease:step({member_failed, ?OWN}, Late, Waiting),
    ?assertMatch({[{kill_all, expired} | _], _}, quorate_lease:step(tick, Late, Failed)).

waits_for_no_other_member(_) ->
    {[], Lease} = quorate_lease:step({member_exited, ?OWN}, 1000, attached()),
    ?assertEqual(?TTL, quorate_lease:ends(Lease)),
    %% One that was over already stays so.
    {[{kill_all, expired} | _], Over} = quorate_lease:step({member_exited, ?OWN}, ?TTL, attached()),
    ?assertEqual(infinity, quorate_lease:until(Over)),
    ?assertNot(quorate_lease:may_act(100, ?TTL, Over)).

nothing_follows_after_leaving(_) ->
    Lease = attached(),
    I = quorate_lease:incarnation(Lease),
    {Effects, Left} = quorate_lease:step(leave, 20, Lease),
    ?assertEqual([{detach, ?OWN, I}], Effects),
    ?assertNot(quorate_lease:may_act(100, 30, Left)),
    ?assertEqual({undefined, undefined, infinity, infinity},
                 {quorate_lease:member(Left), quorate_lease:id(Left), quorate_lease:until(Left),
                  quorate_lease:deadline(Left)}),
    [?assertEqual({[], Left}, quorate_lease:step(Event, 100000, Left))
     || Event <- [tick, leave, {down, ?OWN}, {member_ready, ?OTHER}, {attached, body(Lease, 0, 8)},
                  {renewed, #{lease => 7, clock => 99999}}, {lease_lost, #{incarnation => I}}]],
    ?assertEqual({[{detach, ?OTHER, I}], Left},
                 quorate_lease:step({probe, #{incarnation => I, member => ?OTHER}}, 30, Left)),
    %% Without a member there is nobody to tell.
    ?assertMatch({[], _}, quorate_lease:step(leave, 0, new())).

renewal_moves_the_end(_) ->
    {_, Lease} = quorate_lease:step({renewed, #{lease => 7, clock => 1000}}, 1020, attached()),
    ?assert(quorate_lease:may_act(100, 1000 + ?TTL - 1, Lease)),
    ?assertNot(quorate_lease:may_act(100, 1000 + ?TTL, Lease)).

renewal_of_another_lease_is_ignored(_) ->
    {_, Lease} = quorate_lease:step({renewed, #{lease => 6, clock => 1000}}, 1020, attached()),
    ?assertNot(quorate_lease:may_act(100, ?TTL, Lease)).

late_renewal_does_not_save_the_lease(_) ->
    Renewed = {renewed, #{lease => 7, clock => 1000}},
    {Effects, Lease} = quorate_lease:step(Renewed, 3000, attached()),
    ?assertMatch([{kill_all, expired} | _], Effects),
    ?assertNot(quorate_lease:may_act(100, 3000, Lease)).

end_of_lease_kills_then_attaches_anew(_) ->
    Lease = attached(),
    Old = quorate_lease:incarnation(Lease),
    {Effects, Lease1} = quorate_lease:step(tick, ?TTL, Lease),
    New = quorate_lease:incarnation(Lease1),
    ?assertEqual([{kill_all, expired}, {detach, ?OWN, Old}, {attach, ?OWN, New, ?TTL}], Effects),
    ?assertNotEqual(Old, New).

lost_member_keeps_the_lease(_) ->
    Lease = attached(),
    {[{moving, ?OWN, down}], Lease1} = quorate_lease:step({down, ?OWN}, 600, Lease),
    {Effects, Lease2} = quorate_lease:step(tick, 600, Lease1),
    ?assertMatch([{monitor, ?OTHER}, {attach, ?OTHER, _, 600}], Effects),
    ?assertEqual(quorate_lease:incarnation(Lease), quorate_lease:incarnation(Lease2)),
    {_, Lease3} = quorate_lease:step({attached, body(Lease2, 600, 7)}, 620, Lease2),
    ?assertEqual(?OTHER, quorate_lease:member(Lease3)),
    ?assert(quorate_lease:may_act(8, 600 + ?TTL - 1, Lease3)).

silent_member_is_left_in_time(_) ->
    {Effects, Now} = run_until_moving(attached()),
    ?assert(Now < ?TTL - 500),
    ?assertMatch([{moving, ?OWN, silent}, {monitor, ?OTHER}, {attach, ?OTHER, _, _}], Effects).

%% The answer to a keepalive comes a little after its tick.
member_is_left_in_time_after_a_renewal(_) ->
    {[{keepalive, ?OWN, _, Asked}], Lease} = quorate_lease:step(tick, 510, attached()),
    {_, Renewed} = quorate_lease:step({renewed, #{lease => 7, clock => Asked}}, Asked + 5, Lease),
    {_, Now} = run_until_moving(Renewed),
    ?assertEqual(?TTL * 2 div 5 - 5, quorate_lease:until(Renewed) - Now).

%% The one that is asked next may be out of reach as well.
others_are_asked_while_the_lease_lasts(_) ->
    Others = ['a@host', 'b@host', 'c@host'],
    {_, Lease} = quorate_lease:step(tick, 0, quorate_lease:new(?OWN, Others, 0)),
    Body = (body(Lease, 0, 7))#{members => [?OWN | Others]},
    {_, Attached} = quorate_lease:step({attached, Body}, 10, Lease),
    ?assertEqual(Others ++ [?OWN], asked_until_the_end(Attached)).

spare_node_moves_to_its_standby(_) ->
    {_, Lease} = quorate_lease:step(tick, 0, quorate_lease:new(?OWN, [], 0)),
    {_, Asking} = quorate_lease:step({member_ready, ?OTHER}, 1, Lease),
    Moves = fun(Members) ->
        Body = (body(Asking, 1, 7))#{members => Members, standby => 'standby@host'},
        {Effects, _} = quorate_lease:step({attached, Body}, 10, Asking),
        [Member || {attach, Member, _, _} <- Effects]
    end,
    ?assertEqual(['standby@host'], Moves([?OTHER, 'standby@host'])),
    ?assertEqual([], Moves([?OWN, ?OTHER, 'standby@host'])).

asked_until_the_end(Lease) ->
    {Effects, Lease1} = quorate_lease:step(tick, quorate_lease:deadline(Lease), Lease),
    case lists:keymember(kill_all, 1, Effects) of
        true -> [];
        false -> [M || {attach, M, _, _} <- Effects] ++ asked_until_the_end(Lease1)
    end.

run_until_moving(Lease) ->
    Now = quorate_lease:deadline(Lease),
    case quorate_lease:step(tick, Now, Lease) of
        {[{moving, _, _} | _] = Effects, _} -> {Effects, Now};
        {[{keepalive, ?OWN, _, Now}], Lease1} -> run_until_moving(Lease1)
    end.

answer_of_an_earlier_attach_counts(_) ->
    {_, Lease} = quorate_lease:step(tick, 0, new()),
    {_, Lease1} = quorate_lease:step(tick, 1000, Lease),
    {Effects, Lease2} = quorate_lease:step({attached, body(Lease1, 0, 7)}, 1100, Lease1),
    ?assertMatch([{monitor, ?OWN}, {attached, ?OWN, _}], Effects),
    ?assertNot(quorate_lease:may_act(8, ?TTL, Lease2)).

%% The log keeps the member of the later attach, in whichever order the answers come.
later_attach_moves_the_lease(_) ->
    {_, Once} = quorate_lease:step(tick, 0, new()),
    {_, Twice} = quorate_lease:step(tick, 1000, Once),
    Answer = fun(Clock, Lease) ->
        element(2, quorate_lease:step({attached, body(Lease, Clock, 7)}, 1100, Lease))
    end,
    [?assertEqual(?OTHER, quorate_lease:member(lists:foldl(Answer, Twice, Clocks)))
     || Clocks <- [[0, 1000], [1000, 0]]].

%% Its member has failed after the log had the attach.
later_attach_may_stay_unanswered(_) ->
    {_, Once} = quorate_lease:step(tick, 0, new()),
    {_, Twice} = quorate_lease:step(tick, 1000, Once),
    {_, Lease} = quorate_lease:step({attached, body(Twice, 0, 7)}, 1100, Twice),
    I = quorate_lease:incarnation(Lease),
    Moved = {members, #{incarnation => I, members => [?OWN, ?OTHER], clock => 1000}},
    {[], Told} = quorate_lease:step(Moved, 1110, Lease),
    ?assertEqual(1310, quorate_lease:deadline(Told)),
    ?assertMatch({[{monitor, ?OTHER}, {attach, ?OTHER, I, 1310}], _},
                 quorate_lease:step(tick, 1310, Told)),
    %% Usually the answer comes, before that message or after it.
    Answer = {attached, body(Lease, 1000, 7)},
    {_, After} = quorate_lease:step(Answer, 1120, Told),
    ?assertEqual(?OTHER, quorate_lease:member(After)),
    {_, Before} = quorate_lease:step(Answer, 1105, Lease),
    ?assertEqual({[], Before}, quorate_lease:step(Moved, 1110, Before)).

%% A member drops an attach on `left', and an older member also on a keepalive.
later_attach_is_not_disturbed(_) ->
    Steps = fun(Events, First) ->
        lists:foldl(fun({Event, Now}, {_, Lease}) -> quorate_lease:step(Event, Now, Lease) end,
                    {[], First}, Events)
    end,
    Alone = quorate_lease:new(?OWN, [], 0),
    {_, Crossed} = Steps([{tick, 0}, {tick, 1000}, {{attached, body(Alone, 0, 7)}, 1001}], Alone),
    ?assertEqual(1501, quorate_lease:deadline(Crossed)),
    Home = attached(),
    {Effects, _} = Steps([{tick, 1510}, {tick, 2100}, {{attached, body(Home, 1510, 7)}, 2101}],
                         Home),
    ?assertMatch([{monitor, ?OTHER}, {attached, ?OTHER, _}], Effects).

answer_to_an_old_incarnation_is_ignored(_) ->
    {_, Lease} = quorate_lease:step(tick, 0, new()),
    Body = (body(Lease, 0, 7))#{incarnation := <<0:128>>},
    ?assertEqual({[], Lease}, quorate_lease:step({attached, Body}, 10, Lease)).

grant_that_is_over_is_ignored(_) ->
    {_, Lease} = quorate_lease:step(tick, 0, new()),
    ?assertEqual({[], Lease}, quorate_lease:step({attached, body(Lease, 0, 7)}, ?TTL, Lease)).

late_grant_is_renewed_at_once(_) ->
    Lease = attached(new(), 0, 1900, 7),
    ?assertEqual(1900, quorate_lease:deadline(Lease)),
    ?assertMatch({[{keepalive, ?OWN, _, 1900}], _}, quorate_lease:step(tick, 1900, Lease)).

first_grant_needs_time_for_a_renewal(_) ->
    Ignored = attached(new(), 0, ?TTL - 100, 7),
    ?assertEqual(infinity, quorate_lease:until(Ignored)),
    Next = attached(Ignored, ?TTL - 100, ?TTL - 90, 7),
    ?assertEqual(2 * ?TTL - 100, quorate_lease:until(Next)).

lease_lost_starts_a_new_incarnation(_) ->
    Lease = attached(),
    Old = quorate_lease:incarnation(Lease),
    {Effects, Lease1} = quorate_lease:step({lease_lost, #{incarnation => Old}}, 100, Lease),
    ?assertMatch([{kill_all, lease_lost}, {detach, ?OWN, Old}], Effects),
    ?assertEqual({[], Lease1},
                 quorate_lease:step({lease_lost, #{incarnation => Old}}, 101, Lease1)).

old_claims_are_not_started(_) ->
    Lease = attached(),
    ?assertNot(quorate_lease:may_act(7, 100, Lease)),
    ?assert(quorate_lease:may_act(8, 100, Lease)).

own_member_is_preferred_when_ready(_) ->
    {_, Lease} = quorate_lease:step({down, ?OWN}, 600, attached()),
    Elsewhere = attached(Lease, 600, 620, 7),
    ?assertEqual(?OTHER, quorate_lease:member(Elsewhere)),
    {Effects, _} = quorate_lease:step({member_ready, ?OWN}, 700, Elsewhere),
    ?assertMatch([{monitor, ?OWN}, {attach, ?OWN, _, 700}], Effects).

%% A member that does not know it yet must not judge this worker.
member_that_was_left_is_told(_) ->
    {_, Lost} = quorate_lease:step({down, ?OWN}, 600, attached()),
    {_, Asked} = quorate_lease:step(tick, 600, Lost),
    I = quorate_lease:incarnation(Asked),
    Probe = {probe, #{incarnation => I, member => ?OWN}},
    %% Whose lease it is does not change before another one has granted it.
    ?assertEqual({[], Asked}, quorate_lease:step(Probe, 610, Asked)),
    {Effects, Moved} = quorate_lease:step({attached, body(Asked, 600, 7)}, 620, Asked),
    ?assert(lists:member({left, ?OWN, I}, Effects)),
    ?assertEqual(?OTHER, quorate_lease:home(Moved)),
    ?assertEqual({[{left, ?OWN, I}], Moved}, quorate_lease:step(Probe, 630, Moved)),
    ?assertEqual({[], Moved},
                 quorate_lease:step({probe, #{incarnation => I, member => ?OTHER}}, 640, Moved)).

%% The answer came too late. Its member waits for keepalives, and would kill a silent worker.
unused_grant_is_no_hung_worker(_) ->
    Unused = attached(new(), 0, ?TTL - 10, 7),
    ?assertEqual(undefined, quorate_lease:home(Unused)),
    {_, Ready} = quorate_lease:step({member_ready, ?OWN}, ?TTL, Unused),
    I = quorate_lease:incarnation(Ready),
    {Effects, Left} = quorate_lease:step({probe, #{incarnation => I, member => ?OWN}}, ?TTL, Ready),
    ?assertEqual([{left, ?OWN, I}], Effects),
    %% That member forgets the worker, even if it has answered the second attach meanwhile.
    ?assertEqual({[], Left}, quorate_lease:step({attached, body(Left, ?TTL, 7)}, ?TTL + 5, Left)).

%% The probe is older than the attach, but `left' arrives after both.
old_probe_cancels_a_new_attach(_) ->
    {_, Asking} = quorate_lease:step({member_ready, ?OTHER}, 600, attached()),
    I = quorate_lease:incarnation(Asking),
    Probe = {probe, #{incarnation => I, member => ?OTHER}},
    {Effects, Left} = quorate_lease:step(Probe, 610, Asking),
    ?assertMatch([{left, ?OTHER, I}, {monitor, ?OWN}, {attach, ?OWN, I, 610}], Effects),
    ?assertEqual({[], Left}, quorate_lease:step({attached, body(Left, 600, 7)}, 611, Left)).

%% The answer of the first member would count as that of the second.
attaches_have_different_clocks(_) ->
    {_, Asked} = quorate_lease:step(tick, 0, quorate_lease:new(undefined, [?OTHER], 0)),
    {[], Ready} = quorate_lease:step({member_ready, ?OWN}, 0, Asked),
    ?assertEqual(1, quorate_lease:deadline(Ready)),
    {Effects, Both} = quorate_lease:step(tick, 1, Ready),
    ?assertMatch([{monitor, ?OWN}, {attach, ?OWN, _, 1}], Effects),
    {_, Lease} = quorate_lease:step({attached, body(Both, 0, 7)}, 5, Both),
    ?assertEqual(?OTHER, quorate_lease:home(Lease)).

%% At the end both the one that granted and the one that was asked are told.
end_is_told_to_both(_) ->
    {_, Lost} = quorate_lease:step({down, ?OWN}, 600, attached()),
    {_, Asked} = quorate_lease:step(tick, 600, Lost),
    I = quorate_lease:incarnation(Asked),
    {[{kill_all, expired} | Effects], Over} = quorate_lease:step({refused, busy}, ?TTL, Asked),
    ?assertEqual([{detach, ?OTHER, I}, {detach, ?OWN, I}],
                 lists:sort([E || {detach, _, _} = E <- Effects])),
    %% And again, if that was lost.
    {Again, _} = quorate_lease:step({probe, #{incarnation => I, member => ?OWN}}, ?TTL + 10, Over),
    ?assertEqual([{detach, ?OWN, I}], Again).

member_that_is_ready_again_changes_nothing(_) ->
    Lease = attached(),
    ?assertEqual({[], Lease}, quorate_lease:step({member_ready, ?OWN}, 700, Lease)).

%% Whatever happens, whoever answers: no act after ttl without a renewal, and
%% everything is killed before a new incarnation speaks.
invariants_hold_in_random_runs(_) ->
    lists:foreach(fun random_run/1, lists:seq(1, 200)).

random_run(Seed) ->
    Start = #{lease => new(), now => 0, until => -1, asked => []},
    try
        lists:foldl(fun random_step/2, {rand:seed_s(exsss, Seed), Start}, lists:seq(1, 300))
    catch
        Class:Reason:Stack -> ct:fail({seed, Seed, Class, Reason, Stack})
    end.

random_step(_, {Random, #{lease := Lease, now := Before} = State}) ->
    {Choice, Random1} = rand:uniform_s(8, Random),
    {Wait, Random2} = rand:uniform_s(700, Random1),
    Now = Before + 10 + Wait,
    {Event, Until} = event(Choice, Now, State),
    {Effects, Lease1} = quorate_lease:step(Event, Now, Lease),
    Asked = [Clock || {attach, _, _, Clock} <- Effects],
    Same = quorate_lease:incarnation(Lease) =:= quorate_lease:incarnation(Lease1),
    ?assertEqual(not Same, lists:keymember(kill_all, 1, Effects)),
    End = case Same of true -> Until; false -> -1 end,
    ?assert(not quorate_lease:may_act(1000, Now, Lease1) orelse Now < End),
    ?assert(quorate_lease:deadline(Lease1) =< max(Now + ?TTL, End)),
    {Random2, #{lease => Lease1, now => Now, until => End,
                asked => case Same of true -> Asked ++ maps:get(asked, State);
                                      false -> Asked end}}.

event(1, _, #{until := Until}) -> {{down, ?OWN}, Until};
event(2, _, #{until := Until}) -> {{down, ?OTHER}, Until};
event(3, Now, #{lease := Lease, asked := [Clock | _], until := Until}) when Now < Clock + ?TTL ->
    {{attached, body(Lease, Clock, 7)}, max(Until, Clock + ?TTL)};
event(4, Now, #{until := Until}) when Until > Now ->
    {{renewed, #{lease => 7, clock => Now - 5}}, max(Until, Now - 5 + ?TTL)};
event(5, _, #{until := Until}) -> {{member_ready, ?OWN}, Until};
event(_, _, #{until := Until}) -> {tick, Until}.
