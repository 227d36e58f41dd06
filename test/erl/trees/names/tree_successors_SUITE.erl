%% SPDX-License-Identifier: Apache-2.0
%% Rooms that are deleted and started again, or stop slowly, as other nodes see them. The workers
%% `a' and `b' have the supervisor, and `bare' hasn't. The suite is also the room's module.
-module(tree_successors_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(quorate_supervisor, [terminate_child/2, which_children/1, child_ids/1]).

-define(WAIT_MS, 30000).
-define(WAIT, #{timeout => ?WAIT_MS}).
%% Longer than mail waits for the casts of another node while its tree runs.
-define(TERMINATE_MS, 6000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [an_old_pid_is_dead, a_name_reaches_the_new_room, a_tree_without_a_supervisor,
     a_pid_outlasts_other_changes, a_start_outlasts_a_deletion, nothing_else_is_started_again,
     starts_race_with_deletions, the_name_of_a_child_works, a_node_without_the_supervisor,
     casts_outlast_a_slow_terminate, a_frozen_node_delays_briefly, no_node_has_the_supervisor].

init_per_suite(Given) ->
    Started = [{context, quorate_ct:start(tree_successors)} | Given],
    Config = [{members, ct_crowd:members(["q1"], [], Started)} | Started],
    Workers = [{Name, worker(Name, Config)} || Name <- [a, b, bare]],
    [on(Worker, fun start_supervisor/0) || {Name, Worker} <- Workers, Name =/= bare],
    Workers ++ Config.

end_per_suite(Config) -> ct_cluster:stop(Config).

%% Each use of the old pid has to notice that by itself, so the relay is kept from looking.
an_old_pid_is_dead(Config) -> on(?config(a, Config), fun() ->
    Other = node_of(b, Config),
    Uses = [fun(Old) -> ?assertEqual({error, not_found}, terminate_child(rooms, Old)) end,
            fun(Old) ->
                    Terminate = fun() -> terminate_child(rooms, Old) end,
                    ?assertEqual({error, not_found}, erpc:call(Other, Terminate))
            end,
            fun(Old) ->
                    ?assertExit({noproc, _}, call(other, add)),
                    ?assertExit(_, gen_server:call(Old, add, ?WAIT_MS))
            end,
            fun(Old) -> gen_server:cast(Old, {note, stale}) end,
            fun(Old) -> ?assertExit(_, gen_server:stop(Old)) end,
            fun(Old) -> ?assertMatch([{_, New, _, _}] when New =/= Old, which_children(rooms)) end,
            fun(Old) -> ?assertNotEqual(Old, quorate_tree:whereis_name(id(1))) end,
            fun(Old) -> ?assertMatch({error, {already_started, New}} when New =/= Old, open(1)) end,
            fun(_) -> ok end],
    [begin
         {ok, Old} = open(1),
         Ref = monitor(process, Old),
         unnoticed(Old, IsAsleep, fun() -> erpc:call(Other, fun() -> reopen(1, IsAsleep) end) end),
         Use(Old),
         receive {'DOWN', Ref, _, _, _} -> ok after ?WAIT_MS -> error({is_alive, N, IsAsleep}) end,
         ?assertEqual({N, 1, []}, {N, call(1, add), call(1, notes)}),
         ok = terminate_child(rooms, 1)
     end || IsAsleep <- [false, true], {N, Use} <- lists:enumerate(Uses)]
end).

a_name_reaches_the_new_room(Config) -> on(?config(a, Config), fun() ->
    Other = node_of(b, Config),
    [begin
         {ok, Old} = open(2),
         Poll = unnoticed(Old, IsAsleep, fun() ->
             erpc:call(Other, fun() -> reopen(2, false) end),
             [ok = gen_server:cast(name(2), {note, N}) || N <- [1, 2]],
             gen_server:send_request(name(2), wait)
         end),
         ok = gen_server:cast(name(2), {note, 3}),
         ?assertEqual([1, 2, 3], call(2, notes)),
         ?assertNotEqual(Old, quorate_tree:whereis_name(id(2))),
         ?assertMatch({error, not_found}, terminate_child(rooms, Old)),
         ok = gen_server:cast(name(2), release),
         ?assertEqual({reply, released}, gen_server:receive_response(Poll, ?WAIT_MS)),
         ?awaitMatch(false, is_process_alive(Old)),
         ok = terminate_child(rooms, 2)
     end || IsAsleep <- [false, true]]
end).

a_tree_without_a_supervisor(Config) -> on(?config(bare, Config), fun() ->
    Create = fun() -> {ok, _} = quorate:ensure_sandbox(id(3), spec(3), ?WAIT#{tree => true}) end,
    Create(),
    Old = quorate_tree:whereis_name(id(3)),
    unnoticed(Old, true, fun() -> ok = quorate:stop_sandbox(id(3)), Create() end),
    ?assertExit(_, gen_server:call(Old, add, ?WAIT_MS)),
    ?assertEqual(1, call(3, add)),
    ok = quorate:stop_sandbox(id(3))
end).

a_pid_outlasts_other_changes(Config) -> on(?config(a, Config), fun() ->
    {ok, Pid} = open(4),
    Changes = [fun() -> {ok, _} = quorate:move_sandbox(id(4), node_of(b, Config), ?WAIT) end,
               fun() -> ok = quorate:change_sandbox(id(4), #{tree => #{save_calls => true}}) end,
               fun() -> ok = quorate:change_sandbox(id(4), #{spec => spec(4)}) end],
    [begin
         Change(),
         true = ct_releases:sleep(id(4)),
         ?assertEqual([{<<"4">>, Pid, worker, dynamic}], which_children(rooms)),
         ?assertEqual(N, gen_server:call(Pid, add, ?WAIT_MS))
     end || {N, Change} <- lists:enumerate(Changes)],
    ok = terminate_child(rooms, Pid)
end).

a_start_outlasts_a_deletion(Config) -> on(?config(a, Config), fun() ->
    Self = self(),
    Starter = ct_trees:async(fun() -> open(5, {ask, Self}) end),
    _ = ct_trees:reached(),
    ok = terminate_child(rooms, 5),
    receive {reached, Again} -> Again ! {ok, {0, []}} after ?WAIT_MS -> error(gave_up) end,
    {ok, Pid} = ct_trees:result(Starter),
    ok = terminate_child(rooms, Pid)
end).

nothing_else_is_started_again(Config) -> on(?config(a, Config), fun() ->
    [begin
         Result = open(6, {tell, self(), Init}),
         ?assertEqual(Expected, case Result of {ok, _} -> ok; _ -> Result end),
         ct_releases:await_status(id(6), not_found),
         ?assertEqual([started], starts())
     end || _ <- lists:seq(1, 10),
            {Init, Expected} <- [{{stop, not_found}, {error, not_found}}, {ignore, ignore},
                                 {finish, ok}]]
end).

starts_race_with_deletions(Config) ->
    Play = fun() ->
                   [begin
                        Started = case open(7) of
                                      {ok, _} -> ok;
                                      {error, {already_started, _}} -> ok;
                                      Failure -> Failure
                                  end,
                        _ = terminate_child(rooms, 7),
                        Started
                    end || _ <- lists:seq(1, 40)]
           end,
    on(?config(a, Config), fun() ->
        Requests = [erpc:send_request(node_of(Name, Config), Play) || Name <- [a, a, b, b]],
        ?assertEqual([ok], lists:usort(lists:flatmap(fun erpc:receive_response/1, Requests)))
    end).

the_name_of_a_child_works(Config) -> on(?config(a, Config), fun() ->
    Via = {via, quorate_supervisor, {rooms, 8}},
    ?assertExit({noproc, _}, gen_server:call(Via, add, ?WAIT_MS)),
    {ok, Pid} = erpc:call(node_of(b, Config), fun() -> open(8) end),
    Uses = [fun() -> gen_server:call(Via, add, ?WAIT_MS) end,
            fun() -> element(2, quorate:call(Via, add, ?WAIT_MS)) end,
            fun() -> element(2, quorate:call({Via, []}, add, ?WAIT_MS)) end],
    [begin true = ct_releases:sleep(id(8)), ?assertEqual(N, Use()) end
     || {N, Use} <- lists:enumerate(Uses)],
    true = ct_releases:sleep(id(8)),
    ok = gen_server:cast(Via, {note, 1}),
    ok = quorate:cast(Via, {note, 2}),
    ?awaitMatch([1, 2], lists:sort(gen_server:call(Via, notes, ?WAIT_MS))),
    ?assertEqual({error, {already_started, quorate_supervisor:whereis_name({rooms, 8})}}, open(8)),
    ok = terminate_child(rooms, Pid),
    ?assertEqual(undefined, quorate_supervisor:whereis_name({rooms, 8}))
end).

a_node_without_the_supervisor(Config) ->
    {ok, _} = on(?config(a, Config), fun() ->
        {ok, Plain} = quorate_supervisor:start_link(#{name => plain}),
        true = unlink(Plain),
        open(9)
    end),
    on(?config(bare, Config), fun() ->
        [?assertMatch({Function, {error, {not_started, <<"rooms has the option", _/binary>>}}},
                      {Function, apply(quorate_supervisor, Function, [rooms | Args])})
         || {Function, Args} <- [{which_children, []}, {child_ids, []}, {count_children, []},
                                 {child, [9]}, {whereis, [9]}, {terminate_child, [9]}]],
        ?assertError({not_started, _}, quorate_supervisor:whereis_name({rooms, 9})),
        ?assertEqual({[], []}, {which_children(plain), child_ids(unknown)}),
        Ask = {quorate_supervisor_naming, ask_others, 1},
        1 = erlang:trace_pattern(Ask, true, [call_count]),
        ?assertEqual(undefined, quorate_supervisor:whereis_name({plain, 9})),
        ?assertEqual({call_count, 0}, erlang:trace_info(Ask, call_count))
    end),
    ok = on(?config(a, Config), fun() -> terminate_child(rooms, 9) end).

%% The sender moves while its casts wait for the receiver, and then casts from its next node.
casts_outlast_a_slow_terminate(Config) -> on(?config(bare, Config), fun() ->
    Old = node_of(a, Config),
    Home = node(),
    Move = fun(Id, Node) -> {ok, _} = quorate:move_sandbox(id(Id), Node, ?WAIT) end,
    [begin
         {ok, _} = quorate:create_sandbox(id(Id), #{start => spec(Id), shutdown => 20000},
                                          ?WAIT#{tree => true}),
         Move(Id, Old)
     end || Id <- [sender, receiver]],
    ok = call(receiver, {linger, self()}),
    ok = call(sender, {count, receiver}),
    _ = quorate_tree:whereis_name(id(receiver)),
    follow_notices(),
    Moving = ct_trees:async(fun() -> Move(receiver, Home) end),
    _ = ct_trees:reached(),
    Before = call(sender, count),
    ?awaitMatch(true, call(sender, count) > Before),
    Move(sender, Home),
    ct_trees:result(Moving),
    Sent = call(sender, stop_counting),
    ?awaitMatch(Sent, length(call(receiver, notes))),
    ?assertEqual(lists:seq(1, Sent), call(receiver, notes)),
    ?assertEqual([], logged("no longer wait")),
    [ok = quorate:stop_sandbox(id(Id)) || Id <- [sender, receiver]]
end).

%% Its watcher never exits.
a_frozen_node_delays_briefly(Config) -> on(?config(a, Config), fun() ->
    {ok, Pid} = open(10),
    follow_notices(),
    ok = quorate_tree_casts:follow([{{id(10), {name, id(10)}}, ct_waits:member()}]),
    ?assertEqual(1, gen_server:call(Pid, add, 20000)),
    ct_trees:await_log("no longer wait for earlier casts"),
    ok = terminate_child(rooms, Pid)
end).

no_node_has_the_supervisor(Config) ->
    Home = node_of(bare, Config),
    on(?config(a, Config), fun() ->
        {ok, _} = open(11),
        {ok, _} = quorate:move_sandbox(id(11), Home, ?WAIT)
    end),
    [ok = on(?config(Name, Config), fun() -> gen_server:stop(rooms) end) || Name <- [a, b]],
    ?assertMatch({error, {not_started, _}},
                 on(?config(bare, Config), fun() -> child_ids(rooms) end)).

%% The room

start_link(Id, Init) -> gen_server:start_link(name(Id), ?MODULE, Init, []).

init({ask, Pid}) -> Pid ! {reached, self()}, receive Result -> Result end;
init({tell, Pid, Then}) -> Pid ! started, init(Then);
init(finish) -> ok = quorate_tree:after_start(finish), {ok, {0, []}};
init({ok, _} = Result) -> _ = process_flag(trap_exit, true), Result;
init(Result) -> Result.

handle_call(add, _, {Count, Notes}) -> {reply, Count + 1, {Count + 1, Notes}};
handle_call(notes, _, {_, Notes} = State) -> {reply, lists:reverse(Notes), State};
handle_call(wait, From, State) -> _ = put('$waiting', From), {noreply, State};
handle_call({linger, Pid}, _, State) -> _ = put('$linger', Pid), {reply, ok, State};
handle_call(count, _, {Count, _} = State) -> {reply, Count, State};
handle_call({count, To}, _, State) -> _ = put(to, To), self() ! count, {reply, ok, State};
handle_call(stop_counting, _, {Count, _} = State) -> _ = erase(to), {reply, Count, State}.

handle_cast({note, Note}, {Count, Notes}) -> {noreply, {Count, [Note | Notes]}};
handle_cast(release, State) -> ok = gen_server:reply(get('$waiting'), released), {noreply, State}.

handle_info(finish, State) ->
    {stop, normal, State};
handle_info(count, {Count, Notes} = State) ->
    case get(to) of
        undefined ->
            {noreply, State};
        To ->
            ok = gen_server:cast(name(To), {note, Count + 1}),
            _ = erlang:send_after(10, self(), count),
            {noreply, {Count + 1, Notes}}
    end.

terminate(_, _) ->
    case get('$linger') of
        undefined -> ok;
        Test -> Test ! {reached, self()}, timer:sleep(?TERMINATE_MS)
    end.

%% Helpers

id(Id) ->
    {ok, Text} = quorate_tree_names:id(Id),
    <<"room:", Text/binary>>.

name(Id) -> {via, quorate_tree, id(Id)}.

call(Id, Request) -> gen_server:call(name(Id), Request, ?WAIT_MS).

spec(Id) -> {?MODULE, start_link, [Id, {ok, {0, []}}]}.

open(Id) -> open(Id, {ok, {0, []}}).

open(Id, Init) ->
    quorate_supervisor:start_child(rooms, #{start => {?MODULE, start_link, [Id, Init]},
                                            restart => transient}).

reopen(Id, FallsAsleep) ->
    ok = terminate_child(rooms, Id),
    {ok, _} = open(Id),
    FallsAsleep andalso ct_releases:sleep(id(Id)).

%% As on a busy node, or between two looks at a sleeping room.
unnoticed(Relay, IsAsleep, Fun) ->
    {ok, {Id, _}} = quorate_tree_name_table:address(Relay),
    true = erlang:suspend_process(Relay),
    _ = IsAsleep andalso ct_releases:sleep(Id),
    try Fun() after erlang:resume_process(Relay) end.

follow_notices() ->
    ct_trees:follow_log(),
    ok = logger:set_primary_config(level, notice).

logged(Part) ->
    receive {logged, Text} -> [Text || string:find(Text, Part) =/= nomatch] ++ logged(Part)
    after 0 -> []
    end.

starts() -> receive started -> [started | starts()] after 0 -> [] end.

node_of(Name, Config) -> map_get(node, ?config(Name, Config)).

start_supervisor() ->
    {ok, Pid} = quorate_supervisor:start_link(#{name => rooms, registry => quorate_tree,
                                                prefix => "room:", timeout => ?WAIT_MS}),
    unlink(Pid).

worker(Name, Config) ->
    Worker = quorate_ct:worker(?config(context, Config), atom_to_list(Name),
                               ?config(members, Config), #{sandboxes => 100}),
    on(Worker, fun() ->
        ?awaitMatch([_], [Up || #{name := Up, up := true} <- workers(), Up =:= node()])
    end),
    Worker.

workers() -> [Worker || Rows <- [quorate:workers()], is_list(Rows), Worker <- Rows].
