%% SPDX-License-Identifier: Apache-2.0
%% The functions for trees, in Erlang and Elixir: a part of compat_api.
-module(compat_trees).
-export([answers/0, open_room/0, configured_rules/0, local_key/0]).

-define(ID, <<"tree">>).
-define(ROOM, <<"room">>).
-define(SPEC, {compat_tree, start_link, []}).

%% On a worker: [{Label, Answer}].
answers() ->
    ok = compat:start_elixir(),
    answers(quorate, quorate_tree) ++ answers('Elixir.Quorate', 'Elixir.Quorate.Tree')
        ++ room() ++ registry() ++ durable() ++ advice() ++ ensured() ++ supervised().

%% Starts a tree with a timer, a monitor, and a timer that is left out.
-spec open_room() -> ok.
open_room() ->
    Tree = #{save_calls => true, wake_for_timers => true, carry => all},
    {ok, _} = quorate:create_sandbox(?ROOM, {compat_room, start_link, [?ROOM]}, #{tree => Tree}),
    ok = compat_room:call(?ROOM, {join, init}),
    compat_room:call(?ROOM, {timer, 3600000, late}).

%% On a worker with the setting `tree_rules': the children that start fresh.
-spec configured_rules() -> [[atom()]].
configured_rules() ->
    {ok, #{children := Children}} = quorate_tree:check(?SPEC, true, fun(_) -> ok end),
    [Path || #{path := Path, status := fresh} <- Children].

%% On a worker with the setting `local_keys': the answer of a process outside of any tree.
-spec local_key() -> term().
local_key() ->
    {ok, Pid} = compat_room:start_link(?ROOM),
    Answer = compat_room:call(?ROOM, {get, score}),
    ok = gen_server:stop(Pid),
    Answer.

answers(Quorate, Tree) ->
    Saved = [{save, true}, {timeout, 30000}],
    {ok, _} = Quorate:create_sandbox(?ID, ?SPEC, [{tree, true}]),
    Answers = lists:map(fun answer/1,
                        [{Quorate, call, [{?ID, cash}, {add, 1}], " of a child"},
                         {Quorate, call, [{?ID, [cash]}, {add, 1}, Saved], " of a child, saved"},
                         {Quorate, call, [{?ID, nobody}, {add, 1}], " of no child"},
                         {Tree, run, [?ID, {erlang, abs, [1]}], ""},
                         {Tree, run, [?ID, {erlang, abs, [1]}, Saved], ""},
                         {Quorate, cast, [{<<"nobody">>, cash}, hello], " to no tree"},
                         {Tree, resend, [?ID, all], " without a message"},
                         {Tree, reset, [?ID, cash], ""},
                         {Tree, info, [?ID], ""},
                         {Tree, discard, [?ID, all], ""},
                         {Tree, decode, [other], " of another state"},
                         {Tree, check, [?SPEC, true, fun(_) -> ok end], ""}]),
    {ok, Stored, _} = quorate:recover_state(?ID),
    ok = quorate:stop_sandbox(?ID),
    [answer({Tree, decode, [Stored], ""}) | Answers].

room() ->
    ok = open_room(),
    Answers = lists:map(fun answer/1,
                        [{quorate_tree, info, [?ROOM], " with timers, monitors and hints"},
                         {quorate_tree, whereis_name, [?ROOM], ""},
                         {quorate_tree, whereis_name, [{?ROOM, nobody}], " of no process"},
                         {quorate_tree, send, [?ROOM, hello], ""},
                         {quorate_tree, send_after, [3600000, late], ""},
                         {'Elixir.Quorate.Tree', send_after, [late, 3600000], ""},
                         {quorate, cast, [{?ROOM, []}, hello], ""},
                         {'Elixir.Quorate', cast, [{?ROOM, []}, hello], ""}]),
    ok = quorate:stop_sandbox(?ROOM),
    Answers.

registry() ->
    Registry = 'Elixir.Quorate.Tree.Registry',
    Options = [{keys, unique}, {name, rooms}, {sandbox_id, fun({Tree, _}) -> Tree end}],
    {ok, Pid} = Registry:start_link(Options),
    Key = {<<"registered">>, host},
    Name = {via, Registry, {rooms, Key, value}},
    Start = {gen_server, start_link, [Name, compat_room, [], []]},
    {ok, #{id := Id}} = quorate:create_sandbox(element(1, Key), Start, #{tree => true}),
    Answers = lists:map(fun answer/1,
                        [{Registry, lookup, [rooms, Key], ""},
                         {Registry, lookup, [rooms, {Id, nobody}], " of no process"},
                         {Registry, dispatch, [rooms, Key, fun(_) -> ok end], ""},
                         {Registry, send, [{rooms, Key}, hello], ""},
                         {gen_server, call, [Name, {get, received}, 30000], " by a tree's key"}]),
    ok = quorate:stop_sandbox(Id),
    ok = gen_server:stop(Pid),
    Answers.

durable() ->
    Id = <<"durable">>,
    Start = {compat_durable, start_link, [Id]},
    Durable = #{durable => true},
    Checked = quorate_tree:check(Start, Durable, fun(_) -> compat_room:call(Id, monitor) end),
    {ok, _} = quorate:create_sandbox(Id, Start, #{tree => Durable}),
    ok = compat_room:call(Id, join),
    Answers = lists:map(fun answer/1,
                        [{quorate_tree, info, [Id], " of a durable tree"},
                         {quorate, change_sandbox, [Id, #{tree => #{carry => state}}],
                          " that contradicts durable"},
                         {quorate_tree, restoring, [], ""},
                         {'Elixir.Quorate.Tree', 'restoring?', [], ""},
                         {quorate_tree, after_start, [started], ""},
                         {'Elixir.Quorate.Tree', after_start, [started], ""}]),
    ok = quorate:stop_sandbox(Id),
    [{"quorate_tree:check/3 with work", compat_shape:loosen([hints, warnings, advice], Checked)}
     | Answers].

advice() ->
    Id = <<"clock">>,
    Keep = fun(_) -> compat_room:call(Id, {put, since, erlang:monotonic_time()}) end,
    {ok, Report} = quorate_tree:check({compat_room, start_link, [Id]},
                                      #{durable => true, other_trees => false}, Keep),
    [{"quorate_tree:check/3 with advice", maps:with([advice], Report)}].

%% Only a supervisor reads these child specifications, so their effect is recorded.
ensured() ->
    Id = <<"ensured">>,
    Child = {compat_room, start_link, [Id]},
    [begin
         #{start := {M, F, Arguments}} = Module:child_spec(What),
         {ok, Pid} = apply(M, F, Arguments),
         Ref = monitor(process, Pid),
         receive {'DOWN', Ref, process, Pid, _} -> ok end,
         Answer = compat_room:call(Id, {get, score}),
         ok = quorate:stop_sandbox(Id),
         {[atom_to_list(Module), ":child_spec/1 starts a tree"], Answer}
     end || {Module, What} <-
                [{quorate_ensure, #{id => Id, child => Child, options => #{tree => true}}},
                 {'Elixir.Quorate.Ensure', [{id, Id}, {child, Child}, {tree, true}]}]].

supervised() ->
    {Registry, Supervisor} = {'Elixir.Quorate.Tree.Registry', 'Elixir.Quorate.Supervisor'},
    {ok, Names} = Registry:start_link([{keys, unique}, {name, games}, {prefix, <<"game:">>}]),
    {ok, Pid} = Supervisor:start_link([{name, lobby}, {registry, games},
                                       {key, fun({via, _, {_, Key}}) -> Key end}]),
    Start = {gen_server, start_link, [{via, Registry, {games, 7}}, compat_room, [], []]},
    Spec = #{id => ignored, start => Start},
    Answers = [answer({Module, Function, [lobby | Arguments], " with a registry" ++ Label})
               || {Module, Function, Arguments, Label} <-
                      [{Supervisor, start_child, [Spec], ""},
                       {Supervisor, start_child, [Spec], ", again"},
                       {Supervisor, which_children, [], ""},
                       {Supervisor, count_children, [], ""},
                       {Supervisor, child_ids, [], ""},
                       {quorate_supervisor, child_ids, [], ""},
                       {Supervisor, terminate_child, [<<"7">>], ""}]],
    lists:foreach(fun gen_server:stop/1, [Pid, Names]),
    Answers.

answer({Module, Function, Arguments, Label}) ->
    {io_lib:format("~s:~s/~b~s", [Module, Function, length(Arguments), Label]),
     compat_shape:loosen([state, tables, advice], apply(Module, Function, Arguments))}.
