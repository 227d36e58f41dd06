%% SPDX-License-Identifier: Apache-2.0
%% What a node remembers of names, and until when.
-module(quorate_name_cache_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_testcase/2, end_per_testcase/2]).
-export([it_is_good_for_a_term/1, nothing_before_the_first_updates/1,
         what_was_asked_before_news_is_not_remembered/1, freed_ones_are_forgotten/1,
         those_of_a_lost_lease_are_forgotten/1, ended_ones_are_forgotten/1,
         unknown_news_forget_all/1, news_go_on_from_the_lease/1, a_lost_lease_forgets_all/1]).

-define(LONG_MS, 60000).

all() ->
    [Name || {Name, 1} <- ?MODULE:module_info(exports), Name =/= module_info].

init_per_testcase(_, Config) ->
    ok = quorate_name_cache:new(),
    {ok, Pid} = quorate_name_cache:start_link(),
    true = unlink(Pid),
    [{remembered, Pid} | Config].

end_per_testcase(_, Config) ->
    gen_server:stop(proplists:get_value(remembered, Config)).

it_is_good_for_a_term(_) ->
    %% On a busy machine the term may be over before the lookup.
    true = quorate_ct:await(remembered, fun() ->
        ok = updates(2, [], 200),
        ok = remember(name, self(), 1),
        quorate_name_cache:find(name) =:= self()
    end),
    receive after 250 -> ok end,
    ?assertEqual(undefined, quorate_name_cache:find(name)),
    ?assertEqual(none, quorate_name_cache:round()),
    %% The next updates say that it has not changed.
    ok = updates(3, [], ?LONG_MS),
    ?assertEqual(self(), quorate_name_cache:find(name)).

nothing_before_the_first_updates(_) ->
    ?assertEqual(none, quorate_name_cache:index()),
    ok = remember(name, self(), 1),
    ok = updates(2, [], ?LONG_MS),
    ?assertEqual(undefined, quorate_name_cache:find(name)).

what_was_asked_before_news_is_not_remembered(_) ->
    ok = updates(2, [], ?LONG_MS),
    Round = quorate_name_cache:round(),
    ok = updates(4, [{term_to_binary(name), 1}], ?LONG_MS),
    ok = quorate_name_cache:remember(Round, name, self(), 1),
    ok = settle(),
    ?assertEqual(undefined, quorate_name_cache:find(name)),
    %% Updates without a change are none.
    Next = quorate_name_cache:round(),
    ok = updates(5, [], ?LONG_MS),
    ok = quorate_name_cache:remember(Next, name, self(), 5),
    ok = settle(),
    ?assertEqual(self(), quorate_name_cache:find(name)).

%% By their epochs, since the same name may have been registered again.
freed_ones_are_forgotten(_) ->
    ok = updates(2, [], ?LONG_MS),
    [ok = remember(Name, self(), Epoch) || {Name, Epoch} <- [{old, 1}, {new, 3}, {other, 1}]],
    Unknown = <<131, 119, 23, "an_atom_that_nobody_has">>,
    ok = updates(4, [{Unknown, 1} | [{term_to_binary(Name), 2} || Name <- [old, new]]], ?LONG_MS),
    ?assertEqual([undefined, self(), self()],
                 [quorate_name_cache:find(Name) || Name <- [old, new, other]]),
    ?assertEqual(4, quorate_name_cache:index()),
    ?assertError(badarg, binary_to_existing_atom(<<"an_atom_that_nobody_has">>)).

those_of_a_lost_lease_are_forgotten(_) ->
    ok = updates(2, [], ?LONG_MS),
    ok = remember(before, self(), 5),
    ok = remember(later, self(), 6),
    ok = updates(6, [{other@nowhere, 6}], ?LONG_MS),
    ?assertEqual(self(), quorate_name_cache:find(before)),
    ok = updates(7, [{node(), 5}], ?LONG_MS),
    ?assertEqual(undefined, quorate_name_cache:find(before)),
    ?assertEqual(self(), quorate_name_cache:find(later)).

ended_ones_are_forgotten(_) ->
    ok = updates(2, [], ?LONG_MS),
    {Pid, Ref} = spawn_monitor(fun() -> receive stop -> ok end end),
    ok = remember(name, Pid, 1),
    ok = remember(name, self(), 2),
    ok = remember(other, Pid, 1),
    Pid ! stop,
    receive {'DOWN', Ref, process, Pid, _} -> ok end,
    true = quorate_ct:await(forgotten, fun() ->
        quorate_name_cache:find(other) =:= undefined
    end),
    ?assertEqual(self(), quorate_name_cache:find(name)).

unknown_news_forget_all(_) ->
    ok = updates(2, [], ?LONG_MS),
    ok = remember(name, self(), 1),
    ok = updates(9, all, ?LONG_MS),
    ?assertEqual(undefined, quorate_name_cache:find(name)),
    ?assertEqual(9, quorate_name_cache:index()).

%% Nothing that was freed before it matters to a new lease; an old one continues.
news_go_on_from_the_lease(_) ->
    ok = quorate_name_cache:attached(7),
    ok = settle(),
    ?assertEqual(7, quorate_name_cache:index()),
    ok = updates(9, [], ?LONG_MS),
    ok = quorate_name_cache:attached(7),
    ok = settle(),
    ?assertEqual(9, quorate_name_cache:index()).

a_lost_lease_forgets_all(_) ->
    ok = updates(2, [], ?LONG_MS),
    Round = quorate_name_cache:round(),
    ok = remember(name, self(), 1),
    ok = quorate_name_cache:clear(),
    ok = quorate_name_cache:attached(8),
    ok = updates(9, [], ?LONG_MS),
    ok = quorate_name_cache:remember(Round, late, self(), 1),
    ok = settle(),
    ?assertEqual([undefined, undefined],
                 [quorate_name_cache:find(Name) || Name <- [name, late]]),
    ?assertEqual(9, quorate_name_cache:index()).

%% Internals

updates(Index, Freed, Left) ->
    ok = quorate_name_cache:updates({Index, Freed}, Left),
    settle().

remember(Name, Pid, Epoch) ->
    ok = quorate_name_cache:remember(quorate_name_cache:round(), Name, Pid, Epoch),
    settle().

settle() ->
    _ = sys:get_state(quorate_name_cache),
    ok.
