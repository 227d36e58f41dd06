%% SPDX-License-Identifier: Apache-2.0
%% One tree with the id `tree', on a node in local mode that may run another release of OTP.
-module(ct_trees).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT, #{timeout => 30000}).

start_node(Suite, Group, Given) ->
    case quorate_ct:in_release(Group, Given) of
        {skip, _} = Skip ->
            Skip;
        Config ->
            Node = quorate_ct:node(?config(context, Config), atom_to_list(Group),
                                   (?config(options, Config))#{name => false}),
            ok = case Group of
                     otp25 -> ok;
                     _ -> load(Node, test_modules(Suite))
                 end,
            _ = ct_nodes:run_application(Node, [{member, local}, {data_dir, temporary}]),
            [{node, Node} | Config]
    end.

%% With each `ct_' module that the suite names.
test_modules(Suite) ->
    {ok, {_, [{atoms, Atoms}]}} = beam_lib:chunks(code:which(Suite), [atoms]),
    Named = [Atom || {_, Atom} <- Atoms, lists:prefix("ct_", atom_to_list(Atom)),
                     code:which(Atom) =/= non_existing],
    lists:usort([Suite, ?MODULE, ct_plant, ct_door, ct_counter, ct_releases, quorate_ct,
                 ct_bare_tree, test_cluster, test_time, ct, ct_logs, ct_util | Named]).

%% That node sees other files.
load(Node, Tests) ->
    {ok, [{_, _, Keys} = App]} = file:consult(code:where_is_file("quorate.app")),
    Own = [Module || Module <- proplists:get_value(modules, Keys),
                     lists:prefix("quorate", atom_to_list(Module))],
    [load_beam(Node, code:get_object_code(Module)) || Module <- Own ++ Tests],
    quorate_ct:call(Node, application, load, [App]).

%% A later release doesn't load all that ours has compiled.
load_beam(Node, {Module, Beam, File}) ->
    case quorate_ct:call(Node, code, load_binary, [Module, File, Beam]) of
        {module, _} ->
            ok;
        {error, _} ->
            New = recompile(Node, Beam),
            {module, _} = quorate_ct:call(Node, code, load_binary, [Module, File, New])
    end.

%% That takes longer than most suites, so they share the results.
recompile(Node, Beam) ->
    Compiler = quorate_ct:call(Node, code, lib_dir, [compiler]),
    Hash = binary_to_list(binary:encode_hex(erlang:md5([Compiler, Beam]))),
    Path = filename:join([quorate_ct:top(), "_build/test/recompiled", Hash]),
    case file:read_file(Path) of
        {ok, Known} ->
            Known;
        {error, enoent} ->
            {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(Beam, [abstract_code]),
            {ok, _, New} = quorate_ct:call(Node, compile, forms, [Forms, [no_copt, no_ssa_opt]]),
            %% Jobs in different namespaces can have the same process id.
            Own = lists:concat([Path, ".", os:system_time()]),
            ok = filelib:ensure_dir(Own),
            ok = file:write_file(Own, New),
            ok = file:rename(Own, Path),
            New
    end.

on_node(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        try Fun() of
            _ -> ok
        after
            remove()
        end
    end).

%% On that node

create(Spec) -> create(Spec, #{}).

create(Children, Options) when is_list(Children) ->
    create(ct_plant:tree(Children), Options);
create(Spec, Options) ->
    ok = remove(),
    Defaults = ?WAIT#{tree => true, restarts => #{max => 1000},
                      checkpoint => #{interval => 3600000}},
    {ok, #{pid := Pid}} = quorate:create_sandbox(tree, Spec, maps:merge(Defaults, Options)),
    Pid.

%% With the specification and the options that 0.13 has stored for a plain tree.
create_plain(Children) when is_list(Children) -> create_plain(ct_plant:tree(Children));
create_plain(#{start := Start}) -> create_plain(Start);
create_plain(Start) ->
    create(#{start => {quorate_tree, start_link, [Start, #{}]}}, #{tree => false}).

%% A plain tree that sleeps with this stored value.
create_stored(Spec, Value) ->
    create_plain(Spec),
    true = sleep(),
    {ok, #{epoch := Epoch}} = quorate:sandbox(tree),
    {ok, _} = quorate_writer:write(tree, Epoch, Value, #{seq => 100}),
    ok.

remove() ->
    _ = quorate:stop_sandbox(tree),
    ct_releases:await_status(tree, not_found),
    ok.

call(Child, Request) ->
    {ok, Reply} = quorate:call({tree, Child}, Request, ?WAIT),
    Reply.

saved(Child, Request) -> quorate:call({tree, Child}, Request, ?WAIT#{save => true}).

%% Its reply waits for no snapshot, and the next one isn't due to it.
unsaved(Child, Request) ->
    {ok, Reply} = quorate:call({tree, Child}, Request, ?WAIT#{save => false}),
    Reply.

state(Child) -> call(Child, get).

run(Fun, Options) -> quorate_tree:run(tree, {erlang, apply, [Fun, []]}, maps:merge(?WAIT, Options)).

save() -> ok = quorate:checkpoint_now(tree, ?WAIT).

info(Key) ->
    {ok, Info} = quorate_tree:info(tree),
    map_get(Key, Info).

%% The hints that aren't logged. Those that are concern modules, which the cases share.
losses() -> losses(info(hints)).

losses(Hints) -> [Hint || Hint <- Hints, not is_map_key(message, Hint)].

options(Id) ->
    {ok, _, Options} = quorate_chain_store:read(atom_to_binary(Id), 0, 30000),
    Options.

problems() ->
    ok = save(),
    [{Path, Reason, Field}
     || #{path := Path, reason := Reason, field := Field} <- info(not_carried)].

aside() -> lists:sort([{Path, Why} || #{path := Path, reason := Why} <- info(set_aside)]).

pid(Child) -> call(Child, {ask, fun(_) -> self() end}).

states(Supervisor) ->
    {ok, States} = run(fun() ->
        [gen_server:call(Pid, get) || {_, Pid, _, _} <- supervisor:which_children(Supervisor)]
    end, #{}),
    lists:sort(States).

sleep() ->
    {ok, _} = quorate:await_sandbox(tree, ?WAIT),
    ct_releases:sleep(tree).

%% A graceful stop, and the next start.
cycle() ->
    true = sleep(),
    {ok, _} = quorate:await_sandbox(tree, ?WAIT).

%% Without a final checkpoint.
lose() ->
    {ok, #{pid := Old}} = quorate:await_sandbox(tree, ?WAIT),
    ok = kill(Old),
    ?awaitMatch(true, map_get(pid, element(2, quorate:await_sandbox(tree, ?WAIT))) =/= Old).

kill(Pid) ->
    Ref = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% From now on the caller can wait for a text in the log.
follow_log() ->
    Forward = fun(Event, Pid) -> Pid ! {logged, logger_formatter:format(Event, #{})}, Event end,
    ok = logger:set_primary_config(level, warning),
    _ = logger:remove_primary_filter(?MODULE),
    ok = logger:add_primary_filter(?MODULE, {Forward, self()}).

await_log(Part) ->
    receive {logged, Text} -> string:find(Text, Part) =/= nomatch orelse await_log(Part)
    after 10000 -> error({not_logged, Part})
    end.

async(Fun) -> spawn_monitor(fun() -> exit({result, Fun()}) end).

result({_, Ref}) -> receive {'DOWN', Ref, _, _, Why} -> {result, Result} = Why, Result end.

%% A function that blocks its caller. `reached/0' returns that process, which waits for `go'.
barrier() ->
    Self = self(),
    fun() -> Self ! {reached, self()}, receive go -> ok end end.

reached() -> receive {reached, Pid} -> Pid end.
