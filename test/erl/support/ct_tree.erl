%% SPDX-License-Identifier: Apache-2.0
%% A supervision tree as a sandbox, which saves nothing itself: a counter, a door (see
%% ct_statem), and a process that has no state to give. Each begins with what the last
%% checkpoint took of it.
-module(ct_tree).
-behaviour(supervisor).

-export([spec/0, start_link/1, child/2, start_idle/0]).
-export([init/1]).

spec() ->
    #{id => tree, start => {?MODULE, start_link, []}, type => supervisor}.

start_link(#{state := undefined} = Context) ->
    supervisor:start_link(?MODULE, {#{}, Context});
start_link(#{state := {ok, Saved}} = Context) ->
    supervisor:start_link(?MODULE, {Saved, Context}).

child(Tree, Id) ->
    {Id, Pid, _, _} = lists:keyfind(Id, 1, supervisor:which_children(Tree)),
    Pid.

start_idle() ->
    {ok, spawn_link(timer, sleep, [infinity])}.

init({Saved, Context}) ->
    Counted = case Saved of
                  #{counter := Count} -> {ok, Count};
                  #{} -> undefined
              end,
    Counter = [#{save => false}, Context#{state => Counted}],
    {ok, {#{}, [#{id => counter, start => {ct_counter, start_link, Counter}},
                #{id => door, start => {ct_statem, start_link, [maps:get(door, Saved, {shut, 0})]}},
                #{id => idle, start => {?MODULE, start_idle, []}}]}}.
