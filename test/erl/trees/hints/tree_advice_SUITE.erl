%% SPDX-License-Identifier: Apache-2.0
%% Follows the advice of each hint on three nodes. Each server exists as it is written and as it is
%% advised. They all run on one node, are used before, during and after a move, and then their node
%% is killed. The first must get its hint. The second must get no hint at all, and lose nothing.
-module(tree_advice_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_crowd, [on/2]).

-define(WAIT, #{timeout => 60000}).

suite() -> [{timetrap, {seconds, 240}}].

all() -> [each_cure_holds_and_causes_no_hint].

%% In the sources, ?OR has the code as written and as advised. `use/1' gets the number of the round,
%% and `is_whole/0' has to become true. Both run on the node of the database.
servers() ->
    [{start_effect,
      "init(_) -> ?OR(true, not quorate_tree:restoring()) andalso db(cast, add), {ok, 0}.",
      "use(_) -> ok. is_whole() -> call(get) =:= 0 andalso db(call, get) =:= 1."},
     {founder,
      "init(Pid) -> ?OR(true, not quorate_tree:restoring()) andalso monitor(process, Pid), {ok, 0}.
       handle_info({'DOWN', _, _, _, _}, Count) -> db(call, add), {noreply, Count + 1}.",
      "use(_) -> catch exit(whereis(founder), kill), timer:sleep(100), call(get).
       is_whole() -> call(get) =:= 1 andalso db(call, get) =:= 1."},
     {pid_handed_out,
      "init(_) -> {ok, 0}. on(join, State) -> {?OR(self(), name()), State}.",
      "use(_) -> db(call, {put, call(join)}).
       is_whole() -> gen_server:call(db(call, get), get) =:= 0."},
     {monotonic_time,
      "init(_) -> {ok, #{began => clock()}}.
        on(age, State) -> {clock() - map_get(began, State), State}.
       clock() -> erlang:?OR(monotonic_time, system_time)(millisecond).",
      "use(_) -> db(call, {put, call(age)}). is_whole() -> call(age) > db(call, get)."},
     {anonymous_function,
      "init(_) -> {ok, none}.
       on({keep, N}, _) -> {ok, ?OR(fun() -> N end, {erlang, abs, [N]})}.",
      "use(N) -> call({keep, N}). is_whole() -> {M, F, A} = call(get), apply(M, F, A) =:= 3."},
     {outside_table,
      "init(_) -> {ok, ?OR(scores, ets:new(scores, []))}.
       on({add, N}, Table) -> {ets:update_counter(Table, ann, N, {ann, 0}), Table}.",
      "use(_) -> call({add, 1}). is_whole() -> call({add, 0}) =:= 3."},
     {local_registry,
      "init(_) -> {ok, 0}.
       on(say, State) -> {?OR('Elixir.Registry':dispatch(topics, db, fun(_) -> ok end),
                              [Pid ! {?MODULE, add} || Pid <- pg:get_members(db)]), State}.",
      "use(_) -> call(say). is_whole() -> db(call, get) =:= 3."},
     {pg_monitor,
      "init(_) -> ?OR(ok, quorate_tree:after_start(started)), {ok, none}.
       on(watch, none) -> {pg:monitor(?MODULE), []}; on(watch, State) -> {ok, State}.
       handle_info(started, none) -> {noreply, none};
       handle_info(started, _) -> {noreply, element(2, pg:monitor(?MODULE))};
       handle_info({_, _, _, Pids}, _) -> {noreply, Pids}.",
      "use(_) -> call(watch).
       is_whole() -> pg:join(?MODULE, whereis(db)), lists:member(whereis(db), call(get))."},
     {ignored_down,
      "init(_) -> ?OR(ok, quorate_tree:after_start(started)), {ok, idle}.
       on({poll, N}, _) -> {ok, poll(N)}.
       handle_info(started, {running, N}) -> {noreply, poll(N)};
       handle_info({_, done}, _) -> {noreply, done};
       handle_info(_, State) -> {noreply, State}.
       poll(N) -> 'Elixir.Task':async(fun() -> await(N) end), {running, N}.",
      "use(N) -> call({poll, N}). is_whole() -> db(call, {put, 3}), call(get) =:= done."},
     {interrupted_work,
      "init(_) -> ?OR(ok, quorate_tree:after_start(started)), {ok, idle}.
       on({poll, N}, _) -> {ok, poll(N)}.
       handle_info(started, {running, N}) -> {noreply, poll(N)};
       handle_info(done, _) -> {noreply, done};
       handle_info(_, State) -> {noreply, State}.
       poll(N) -> Self = self(), spawn(fun() -> Self ! await(N) end), {running, N}.",
      "use(N) -> call({poll, N}). is_whole() -> db(call, {put, 3}), call(get) =:= done."},
     {state_from_database,
      "init(_) -> ?OR(ok, quorate_tree:after_start(started)), {ok, load()}.
       handle_info(started, _) -> {noreply, load()}.
       load() -> hd('Elixir.Ecto.Repo.Queryable':all(?MODULE, query, [])).",
      "use(_) -> db(call, add). is_whole() -> call(get) =:= 3."},
     {terminate_effect,
      "init(_) -> {ok, 0}.
       terminate(Why, _) -> ?OR(true, Why =:= normal) andalso db(cast, add), Why.",
      "use(N) -> N =:= 1 andalso catch call(crash). is_whole() -> db(call, get) =:= 0."},
     {unsaved_cast,
      "init(_) -> {ok, 0}. on(add, Count) -> {ok, Count + 1}.
       handle_cast(add, Count) -> {noreply, Count + 1}.",
      "use(_) -> ?OR(gen_server:cast(name(), add), call(add)). is_whole() -> call(get) =:= 3."},
     {missed_broadcast,
      "init(_) -> ?OR(pg:join(?MODULE, self()), ok), {ok, 0}.
       handle_info(order, Count) -> {noreply, Count + 1}.",
      "use(_) -> ?OR(ok, quorate_tree:send(?MODULE, order)), call(get).
       is_whole() -> call(get) =:= 3."},
     {missed_broadcast,
      "init(_) -> pg:join(?MODULE, self()), ?OR(ok, quorate_tree:after_start(started)), {ok, 0}.
       handle_info(started, _) -> {noreply, db(call, get)};
       handle_info({price, N}, _) -> {noreply, N}.",
      "use(N) -> db(call, {put, N}), [Pid ! {price, N} || Pid <- pg:get_members(?MODULE)].
       is_whole() -> call(get) =:= 3."},
     {local_storage,
      "init(_) -> {ok, 0}. on({put, N}, _) -> {?OR(persistent_term:put(?MODULE, N), ok), N}.",
      "use(N) -> call({put, N}). is_whole() -> call(get) =:= 3."},
     {called_by_pid,
      "init(_) -> {ok, 0}. on(add, Count) -> {ok, Count + 1}.",
      "use(N) -> ?OR(N =:= 1 andalso gen_server:call(root(), add), call(add)), N.
       is_whole() -> call(get) =:= 3."},
     {looked_up_pid,
      "init(_) -> {ok, none}. on({bid, Buyer}, _) -> {ok, Buyer}.",
      "use(_) -> call({bid, ?OR(quorate_tree:whereis_name(?MODULE), ?MODULE)}).
       is_whole() -> call(get) =:= ?MODULE."},
     {duplicate_child,
      "spec(Server) -> ct_plant:tree([ct_plant:dynamic(?MODULE, temporary),
                                      #{id => leader, start => Server}]).
       init(_) -> {ok, none, {continue, first}}.
       handle_continue(first, _) ->
           timer:sleep(500),
           {noreply, ?OR(true, not quorate_tree:restoring())
                         andalso supervisor:start_child(?MODULE, [erlang:system_time()])}.
       on(traders, {ok, Pid}) -> {[Pid | supervisor:which_children(?MODULE)], {ok, Pid}}.",
      "use(_) -> call(get). is_whole() -> [Pid, {_, Same, _, _}] = call(traders), Pid =:= Same."}].

%% Work ends at once in the first two rounds.
common() ->
    "name() -> {via, quorate_tree, ?MODULE}.
     call(Request) -> gen_server:call(name(), Request, 60000).
     root() -> {ok, #{children := [#{pid := Pid}]}} = quorate_tree:info(?MODULE), Pid.
     db(How, Request) -> gen_server:How({global, db}, {?MODULE, Request}).
     await(N) -> case N < 3 orelse db(call, get) =:= 3 of
                     true -> done;
                     false -> timer:sleep(100), await(N)
                 end.
     handle_call(get, _, State) -> {reply, State, State};
     handle_call(Request, _, Old) -> {Reply, New} = ?MODULE:on(Request, Old), {reply, Reply, New}.".

each_cure_holds_and_causes_no_hint(Given) ->
    Config = [{context, quorate_ct:start(advice)} | Given],
    Dir = ?config(priv_dir, Config),
    Pairs = [{Reason, compile(N, written, Server, Dir), compile(N, advised, Server, Dir)}
             || {N, {Reason, _, _} = Server} <- lists:enumerate(servers())],
    ?assertEqual([], quorate_tree_config:all_hints() -- [Reason || {Reason, _, _} <- Pairs]),
    Modules = lists:append([[Written, Advised] || {_, Written, Advised} <- Pairs]),
    try
        Members = ct_crowd:members(["q1"], [], Config),
        [First, Second, Caller] = [worker(Name, Members, Config) || Name <- ["a", "b", "c"]],
        [A, B, C] = [Node || #{node := Node} <- [First, Second, Caller]],
        on(Caller, fun() ->
                        [ok = quorate:cordon(Node) || Node <- [B, C]],
                        begin_on(A, Modules)
                    end),
        Before = on(First, fun hints/0),
        on(Caller, fun() -> move_to(B, Modules) end),
        Missing = [{Written, Reason} || {Reason, Written, _} <- Pairs] -- Before,
        ?assertMatch([{_, duplicate_child}], Missing),
        ?awaitMatch([], Missing -- on(Second, fun hints/0)), % it follows the restore
        After = on(Second, fun hints/0),
        on(Caller, fun() -> use(3, Modules) end),
        quorate_ct:kill_node(?config(context, Config), Second),
        on(Caller, fun() ->
            [?awaitMatch({_, true}, {Advised, catch Advised:is_whole()})
              || {_, _, Advised} <- Pairs]
        end),
        ?assertEqual([], [Hint || {Module, _} = Hint <- Before ++ After ++ on(First, fun hints/0),
                                  lists:keymember(Module, 3, Pairs)])
    after
        ct_cluster:stop(Config)
    end.

compile(Number, Variant, {_, Server, Client}, Dir) ->
    Module = list_to_atom(lists:concat([Variant, "_", Number])),
    Or = case Variant of written -> "-define(OR(A, B), A)."; advised -> "-define(OR(A, B), B)." end,
    Head = lists:concat(["-module(", Module, "). -compile([export_all, nowarn_export_all])."]),
    ok = ct_watched:install(Module, lists:join("\n", [Head, Or, Server, Client, common()]), Dir),
    Module.

%% With the module `rebar3' a node is in development, where tables are traced too.
worker(Name, Members, Config) ->
    Worker = ct_crowd:worker(Name, Members, #{memory => 4096, sandboxes => 100}, [], Config),
    ct_elixir:load([{node, Worker}]),
    [ct_trees:load_beam(Worker, ct_watched:compile(Module, Text))
     || {Module, Text} <- [{rebar3, "main() -> ok."},
                           {'Elixir.Ecto.Repo.Queryable',
                            "all(Key, _, _) -> [gen_server:call({global, db}, {Key, get})]."}]],
    on(Worker, fun() ->
        true = code:add_patha(?config(priv_dir, Config)),
        Create = fun() -> ets:new(scores, [named_table, public]) end,
        {ok, _} = gen_server:start(ct_plant, Create, [])
    end),
    Worker.

begin_on(Node, Modules) ->
    [true = net_kernel:connect_node(Name) || #{name := Name} <- quorate:workers(), Name =/= node()],
    {ok, _} = gen_server:start({global, db}, ?MODULE, [], []),
    ok = global:sync(),
    true = register(founder, spawn(timer, sleep, [infinity])),
    [{ok, #{worker := Node}} = quorate:create_sandbox(Module, spec(Module),
                                                      ?WAIT#{tree => true})
     || Module <- Modules],
    use(1, Modules).

spec(Module) ->
    Server = {gen_server, start_link, [Module:name(), Module, whereis(founder), []]},
    case erlang:function_exported(Module, spec, 1) of
        true -> Module:spec(Server);
        false -> Server
    end.

move_to(Node, Modules) ->
    ok = quorate:uncordon(Node),
    [begin
         User = ct_trees:async(fun() -> Module:use(2) end),
         ?awaitMatch({ok, #{worker := Node}}, quorate:move_sandbox(Module, Node, ?WAIT)),
         ct_trees:result(User)
     end || Module <- Modules].

use(Round, Modules) -> [Module:use(Round) || Module <- Modules].

hints() ->
    [quorate_tree:info(Id) || {Id, _} <- quorate_tree_tasks:trees()],
    ok = quorate_tree_watcher:await(),
    Loaded = [Module || {Module, _} <- code:all_loaded()],
    [{Module, Reason}
     || #{module := Module, reason := Reason} <- quorate_tree_hint_table:of_modules(Loaded)].

%% The database, with one value for each module

init([]) ->
    true = register(db, self()),
    ok = pg:join(db, self()),
    {ok, #{}}.

handle_call({Key, get}, _, Rows) -> {reply, maps:get(Key, Rows, 0), Rows};
handle_call({Key, add}, _, Rows) -> {reply, ok, Rows#{Key => maps:get(Key, Rows, 0) + 1}};
handle_call({Key, {put, Value}}, _, Rows) -> {reply, ok, Rows#{Key => Value}}.

handle_cast(Request, Rows) -> {noreply, element(3, handle_call(Request, none, Rows))}.

handle_info(Request, Rows) -> handle_cast(Request, Rows).
