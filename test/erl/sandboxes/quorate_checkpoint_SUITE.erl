%% SPDX-License-Identifier: Apache-2.0
%% What a checkpoint takes of processes of each kind.
-module(quorate_checkpoint_SUITE).
-behaviour(supervisor).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init/1, start_failing/1]).
-export([processes_of_each_kind/1, trees_in_trees/1, children_without_ids/1,
         child_that_is_started_again/1, process_that_does_not_answer/1]).

-define(MS, 20000).

all() ->
    [processes_of_each_kind, trees_in_trees, children_without_ids, child_that_is_started_again,
     process_that_does_not_answer].

%% Supervisors of this suite are given what they are to be.
init({Flags, Children}) -> {ok, {Flags, Children}}.

tree(Flags, Children) ->
    {ok, Pid} = supervisor:start_link(?MODULE, {Flags, Children}),
    Pid.

counter(Count) ->
    {ct_counter, start_link, [#{}, #{state => {ok, Count}}]}.

idle() ->
    {ct_tree, start_idle, []}.

processes_of_each_kind(_) ->
    {ok, Counter} = ct_counter:start_link(#{}, #{state => {ok, 3}}),
    ?assertEqual(3, quorate_checkpoint:take(Counter, ?MS)),
    {ok, Door} = ct_statem:start_link({open, 2}),
    ?assertEqual({open, 2}, quorate_checkpoint:take(Door, ?MS)),
    {ok, Manager} = gen_event:start_link(),
    ?assertEqual([], quorate_checkpoint:take(Manager, ?MS)).

trees_in_trees(_) ->
    Inner = {supervisor, start_link, [?MODULE, {#{}, [#{id => {a, 1}, start => counter(1)},
                                                      #{id => idle, start => idle()}]}]},
    Tree = tree(#{}, [#{id => inner, type => supervisor, start => Inner},
                      #{id => b, start => counter(2)}, #{id => ended, start => counter(3)}]),
    ok = supervisor:terminate_child(Tree, ended),
    ?assertEqual(#{inner => #{{a, 1} => 1}, b => 2}, quorate_checkpoint:take(Tree, ?MS)).

children_without_ids(_) ->
    Tree = tree(#{strategy => simple_one_for_one},
                [#{id => any, start => {ct_counter, start_link, [#{}]}}]),
    ?assertEqual([], quorate_checkpoint:take(Tree, ?MS)),
    [{ok, _} = supervisor:start_child(Tree, [#{state => {ok, N}}]) || N <- [1, 2, 3]],
    ?assertEqual([1, 2, 3], lists:sort(quorate_checkpoint:take(Tree, ?MS))).

%% A checkpoint without its state would take the place of one that has it.
child_that_is_started_again(_) ->
    Starts = counters:new(1, []),
    Tree = tree(#{intensity => 1000000, period => 1},
                [#{id => lame, start => {?MODULE, start_failing, [Starts]}}]),
    [{lame, Pid, _, _}] = supervisor:which_children(Tree),
    true = unlink(Tree),
    true = exit(Pid, kill),
    ?assertExit({restarting, lame}, take_restarting(Tree)),
    true = exit(Tree, kill).

start_failing(Starts) ->
    ok = counters:add(Starts, 1, 1),
    case counters:get(Starts, 1) of
        1 -> ct_counter:start_link(#{}, #{state => undefined});
        _ -> {error, lame}
    end.

%% It is not seen to have ended at once.
take_restarting(Tree) ->
    case supervisor:which_children(Tree) of
        [{lame, restarting, _, _}] -> quorate_checkpoint:take(Tree, ?MS);
        _ -> take_restarting(Tree)
    end.

process_that_does_not_answer(_) ->
    {ok, Idle} = ct_tree:start_idle(),
    ?assertExit({timeout, _}, quorate_checkpoint:take(Idle, 50)).
