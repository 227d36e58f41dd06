%% SPDX-License-Identifier: Apache-2.0
%% The hints that count only with the setting `defaults': what fires each, its cure, and harmless
%% code that resembles it. tree_advice_SUITE follows their advice on three nodes.
-module(tree_risks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [named/2]).
-import(ct_watched, [start/1, run/1, reasons/0, says/2]).

%% They read files.
-define(HOST_CASES, [the_source_shows_lines_and_cures, the_working_directory_is_gone,
                     only_one_tree_words_a_hint, each_exception_has_a_hint]).
-include("../ct_trees.hrl").

-define(QUERIES, 'Elixir.Ecto.Repo.Queryable').
-define(TASK, 'Elixir.Task').
-define(ROOT, {via, quorate_tree, tree}).

cases() ->
    [casts, subscriptions, work, awaited_work, local_storage, calls_by_pid, reads_of_a_start,
     looked_up_pids, a_second_child, one_cure_hides_no_other_fault, a_restore_shows_the_cure,
     all_hints_count, a_watch_is_longer_in_development].

on_node(Config, Fun) ->
    Node = ?config(node, Config),
    ct_elixir:load(Config),
    _ = quorate_ct:call(Node, erlang, module_loaded, [?QUERIES])
        orelse ct_trees:load_beam(Node, ct_watched:compile(?QUERIES, "all(_, _, _) -> [].")),
    ct_trees:on_node(Config, fun() -> lobby = ct_watched:lobby(), Fun() end).

casts(Config) -> on_node(Config, fun() ->
    start(init()),
    ok = quorate:cast(tree, fun(Same) -> Same end),
    run(fun() -> gen_server:cast(self(), fun add/1) end),
    ct_watched:root() ! {news, fun add/1},
    ok = ct_trees:call([], fun add/1),
    ?assertEqual({3, []}, {ct_trees:state([]), reasons()}),
    ct_trees:cycle(),
    ok = quorate:cast(tree, fun(Same) -> Same end),
    ?assertEqual({3, []}, {ct_trees:state([]), reasons()}),
    timer:sleep(2100), % beyond the marks of a start
    ok = quorate:cast(tree, fun add/1),
    ?assertEqual(4, ct_trees:state([])),
    says(unsaved_cast, ["handle_cast", "Use a call", "calls its sender", "can still be lost",
                        "after_start"]),
    start([named(a, 0), named(b, 0)]),
    ok = ct_trees:call(a, fun(State) -> gen_server:cast(b, fun add/1), State end),
    ?assertEqual({1, []}, {ct_trees:state(b), reasons()})
end).

subscriptions(Config) -> on_node(Config, fun() ->
    Join = fun() -> pg:join(rooms, self()) end,
    [begin
         start(init(Subscribe)),
         says(missed_broadcast, [Seen, "Seen in init", "by its name", "after_start"]),
         start(init(fun() -> Subscribe(), on_start(fun() -> gen_server:call(lobby, get) end) end)),
         is_silent()
     end || {Seen, Subscribe} <- [{"a group of pg", Join},
                                  {"a topic of topics",
                                   fun() -> 'Elixir.Registry':register(topics, rooms, []) end}]],
    start(init(fun() -> on_start(Join) end)),
    says(missed_broadcast, ["for the message started"]),
    start(init(fun() -> 'Elixir.Registry':register(names, room, []) end)),
    is_silent()
end).

work(Config) -> on_node(Config, fun() ->
    Wait = fun() -> timer:sleep(50) end,
    [begin
         start(init()),
         run(Start),
         ?awaitMatch([_], reasons()),
         says(Reason, ["after_start" | ["Seen in handle_call" || Reason =:= interrupted_work]]),
         start(init(fun() -> on_start(Start) end)),
         run(Start),
         is_silent()
     end || {Reason, Start} <-
                [{interrupted_work, fun() -> ?TASK:start(Wait) end},
                 {interrupted_work, fun() -> spawn(Wait) end},
                 {interrupted_work, fun() -> spawn_link(Wait) end},
                 {interrupted_work, fun() -> 'Elixir.Task.Supervisor':start_child(tasks, Wait) end},
                 {interrupted_work,
                   fun() -> 'Elixir.Task.Supervisor':async_nolink(tasks, Wait) end},
                 {ignored_down, fun() -> ?TASK:async(Wait) end}]],
    start(init()),
    run(fun() -> gen_server:start(ct_plant, 0, []) end),
    says(interrupted_work, ["no child of its tree"]),
    start(init(fun() -> ct_watched:once(fun() -> spawn(Wait) end) end)),
    says(interrupted_work, ["Seen in init", "arrives before that message"])
end).

%% Each start repeats the work of `init'.
awaited_work(Config) -> on_node(Config, fun() ->
    start(init(fun() -> spawn(fun() -> ok end) end)),
    run(fun() -> ?TASK:await(?TASK:async(fun() -> ok end)) end),
    run(fun() -> os:cmd("true") end),
    is_silent()
end).

local_storage(Config) -> on_node(Config, fun() ->
    Open = fun(Mode) -> {ok, File} = file:open("/dev/null", [Mode, raw]), ok = file:close(File) end,
    [begin
         start(init()),
         run(Write),
         says(local_storage, [Seen, "tree_risks_SUITE.erl:", "a database"])
     end || {Seen, Write} <-
                [{"file:write_file/2", fun() -> {file:write_file("/dev/null", "")} end},
                 {"file:open/2", fun() -> Open(append) end},
                 {"persistent_term:put/2", fun() -> {persistent_term:put(?MODULE, 1)} end}]],
    start(init()),
    run(fun() -> Open(read), persistent_term:get(?MODULE), logger:error("closed") end),
    is_silent()
end).

calls_by_pid(Config) -> on_node(Config, fun() ->
    start(named(?ROOT, 0)),
    1 = gen_server:call(?ROOT, add),
    2 = gen_server:call(quorate_tree:whereis_name(tree), add),
    ?assertEqual([], reasons()),
    3 = gen_server:call(ct_watched:root(), add),
    says(called_by_pid, ["handle_call, for the message add", "{via, quorate_tree, Id}"])
end).

reads_of_a_start(Config) -> on_node(Config, fun() ->
    Read = fun() -> ?QUERIES:all(lobby, query, []) end,
    start(fun() -> Read(), #{page => self()} end),
    says(state_from_database, ["reads from the database", "Seen in init", "after_start",
                               "change of an interrupted call"]),
    start(init(fun() -> Read(), on_start(Read) end)),
    is_silent(),
    start(init()),
    run(Read),
    is_silent(),
    ct_watched:start(init(Read), #{children => #{ct_watched => fresh}}),
    is_silent()
end).

looked_up_pids(Config) -> on_node(Config, fun() ->
    {ok, _} = quorate:create_sandbox(rival, named({via, quorate_tree, rival}, 0), #{tree => true}),
    Find = fun() -> quorate_tree:whereis_name(rival) end,
    start(init()),
    ok = ct_trees:call([], {join, Find()}),
    says(looked_up_pid, ["for the message join", "the key"]),
    start(init()),
    ok = ct_trees:call([], fun(_) -> #{rival => Find()} end),
    says(looked_up_pid, []),
    start(init()),
    ok = ct_trees:call([], {join, rival}),
    ok = ct_trees:call([], {join, self()}),
    ok = ct_trees:call([], fun(_) -> #{monitor(process, Find()) => Find()} end),
    is_silent(),
    ok = quorate:stop_sandbox(rival)
end).

a_second_child(Config) -> on_node(Config, fun() ->
    Restore = fun(Guard, Argument) ->
        Begin = fun() ->
            timer:sleep(300), % so that the supervisor has its hook
            Guard(fun() -> supervisor:start_child(traders, [Argument()]) end)
        end,
        start([ct_plant:dynamic(traders, temporary), named(leader, {continue, init(Begin)})]),
        ?assertEqual([], reasons()),
        ct_trees:cycle(),
        {length(ct_trees:states(traders)), reasons()}
    end,
    Always = fun(Start) -> Start() end,
    ?assertEqual({2, [duplicate_child]}, Restore(Always, fun erlang:unique_integer/0)),
    says(duplicate_child, ["handle_continue", "restoring()"]),
    ?assertEqual({1, []}, Restore(fun ct_watched:once/1, fun erlang:unique_integer/0)),
    ?assertEqual({1, []}, Restore(Always, fun() -> 1 end))
end).

one_cure_hides_no_other_fault(Config) -> on_node(Config, fun() ->
    Faults = fun() ->
        _ = {pg:monitor(rooms), ?TASK:async(timer, sleep, [50]), lobby ! {room, self()}}
    end,
    Read = fun() -> ?QUERIES:all(lobby, query, []) end,
    start(init(fun() -> Read(), on_start(Read) end)),
    run(Faults),
    ?assertEqual([ignored_down, pg_monitor, pid_handed_out], reasons()),
    start(init(fun() -> Read(), on_start(Faults) end)),
    run(Faults),
    says(state_from_database, ["hasn't seen this cure"])
end).

%% The state decides whether the clause acts, and no source shows what it would do.
a_restore_shows_the_cure(Config) -> on_node(Config, fun() ->
    Start = fun() -> spawn(fun() -> ok end) end,
    Resume = fun(State) -> _ = State =:= running andalso Start(), State end,
    start(init(fun() -> quorate_tree:after_start({started, Resume}) end)),
    ok = ct_trees:call([], fun(_) -> Start(), running end),
    ?assertEqual([interrupted_work], reasons()),
    ct_trees:cycle(),
    run(Start),
    ?assertEqual([], reasons())
end).

%% They reach the log in one warning.
all_hints_count(Config) -> on_node(Config, fun() ->
    Init = init(fun() -> pg:join(rooms, self()), ?QUERIES:all(lobby, query, []) end),
    Check = fun() ->
        {ok, #{advice := Advice}} = quorate_tree:check(ct_watched:spec(Init), #{},
                                                       fun(_) -> ok end),
        [Reason || #{reason := Reason} <- Advice]
    end,
    ?assertEqual([missed_broadcast, state_from_database], Check()),
    ct_trees:follow_log(),
    start(Init),
    ?assertEqual([missed_broadcast, state_from_database], reasons()),
    ct_trees:await_log("#{ct_watched => [missed_broadcast, state_from_database]}"),
    ?assertMatch(#{advice := [_, _]}, quorate_tree_details:read(<<"tree">>, atoms)),
    ?assertMatch(#{tree_hints := {2, _}}, quorate_server_findings:summary())
end).

a_watch_is_longer_in_development(Config) ->
    ct_trees:load_beam(?config(node, Config), ct_watched:compile(rebar3, "main() -> ok.")),
    on_node(Config, fun() ->
        try
            start(init()),
            run(fun() -> [{nobody, node()} ! Each || Each <- lists:seq(1, 3000)] end),
            run(fun() -> lobby ! {room, self()} end),
            ?assertEqual([pid_handed_out], reasons())
        after
            true = code:delete(rebar3)
        end
    end).

the_source_shows_lines_and_cures(Config) -> on_node(Config, fun() ->
    Try = fun(OnStart) ->
        Source = ["-module(poller). -compile([export_all, nowarn_export_all]).",
                  "init(_) -> quorate_tree:after_start(started), {ok, idle}.",
                  "handle_call(get, _, State) -> {reply, State, State};",
                  "handle_call(poll, _, _) -> {reply, poll(), running}.",
                  "handle_info(started, running) -> " ++ OnStart ++ ", {noreply, running};",
                  "handle_info(again, State) -> poll(), {noreply, State};",
                  "handle_info(_, State) -> {noreply, State}.",
                  "poll() -> is_pid(spawn(fun() -> ok end))."],
        ok = ct_watched:install(poller, lists:join("\n", Source), ?config(priv_dir, Config)),
        start({gen_server, start_link, [poller, [], []]}),
        true = ct_trees:call([], poll),
        reasons()
    end,
    ?assertEqual([interrupted_work], Try("erlang:send_after(1000, self(), tick)")),
    says(interrupted_work, ["Seen in handle_call, for the message poll, at ", "poller.erl:8. "]),
    ?assertEqual([[], []], [Try("poll()"), Try("self() ! again")])
end).

%% A deployment may delete the folder of a release that still runs.
the_working_directory_is_gone(Config) -> on_node(Config, fun() ->
    {ok, Before} = file:get_cwd(),
    Gone = filename:join(?config(priv_dir, Config), "gone"),
    ok = file:make_dir(Gone),
    ok = file:set_cwd(Gone),
    try
        ok = file:del_dir(Gone),
        start(init()),
        run(fun() -> {file:write_file("/dev/null", "")} end),
        says(local_storage, ["tree_risks_SUITE.erl:"])
    after
        ok = file:set_cwd(Before)
    end
end).

%% Thousands of trees can show a hint at once. Those that word it can't save meanwhile.
only_one_tree_words_a_hint(Config) -> on_node(Config, fun() ->
    start(named(?ROOT, 0)),
    {ok, _} = quorate:create_sandbox(rival, named({via, quorate_tree, rival}, 0),
                                     #{tree => true}),
    {ok, #{children := [#{pid := Rival}]}} = quorate_tree:info(rival),
    Root = ct_watched:root(),
    ok = sys:suspend(file_server_2), % a hint needs the working directory
    try
        0 = gen_server:call(Root, get),
        quorate_ct:await(wording, fun() ->
            {_, Calls} = process_info(whereis(file_server_2), messages),
            lists:keymember({get_cwd}, 3, Calls)
        end),
        0 = gen_server:call(Rival, get),
        ?assertMatch({ok, _}, quorate_tree:info(rival))
    after
        ok = sys:resume(file_server_2)
    end,
    says(called_by_pid, ["for the message get"]),
    ok = quorate:stop_sandbox(rival)
end).

%% Timers and the return to a saved state concern every tree.
each_exception_has_a_hint(_) ->
    Read = fun(Page) ->
        {ok, Text} = file:read_file(filename:join([quorate_ct:top(), "docs", Page])),
        Text
    end,
    [_, Trees] = string:split(Read("guarantees.md"), "\n## Trees\n"),
    Lines = string:split(hd(string:split(Trees, "\n## ")), "\n", all),
    [_Head, _Rule | Rows] = [Line || <<"|", _/binary>> = Line <- Lines],
    Checks = Read("reference/health-checks.md"),
    Hints = lists:map(fun atom_to_binary/1, quorate_tree_config:all_hints()),
    IsReported = fun(Name) ->
        lists:member(Name, Hints) orelse string:find(Checks, ["\n| `", Name, "` |"]) =/= nomatch
    end,
    Names = fun(Row) ->
        tl(string:split(lists:last(string:lexemes(Row, "|")), "`", all)) -- [<<", ">>, <<" ">>]
    end,
    ?assertMatch([<<"| A timer has changed", _/binary>>, <<"| A process returns to", _/binary>>],
                 [Row || Row <- Rows, not lists:any(IsReported, Names(Row))]),
    Named = [binary_to_atom(Name) || Row <- Rows, Name <- Names(Row)],
    ?assertEqual([], [unsaved_cast, missed_broadcast, interrupted_work, local_storage,
                      called_by_pid, looked_up_pid, duplicate_child] -- Named).

%% Helpers

init() -> init(fun() -> ok end).

init(Fun) -> fun() -> _ = Fun(), 0 end.

add(Count) -> Count + 1.

on_start(Fun) -> quorate_tree:after_start({started, fun(State) -> Fun(), State end}).

%% Also after a restore.
is_silent() ->
    ?assertEqual([], ct_watched:advice()),
    ct_trees:lose(),
    ?assertEqual([], ct_watched:advice()).
