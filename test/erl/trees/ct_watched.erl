%% SPDX-License-Identifier: Apache-2.0
%% A server like those of ct_plant, with `terminate' and without `handle_continue'. Also the tools
%% for the tests of watched starts.
-module(ct_watched).
-compile([export_all, nowarn_export_all]).

%% The server

spec(Init) -> #{id => watched, start => {gen_server, start_link, [?MODULE, Init, []]}}.

init(Init) -> {ok, Init()}.

handle_call({join, _}, _, State) -> {reply, ok, State};
handle_call(Request, From, State) -> ct_plant:handle_call(Request, From, State).

handle_cast(Fun, State) -> {noreply, Fun(State)}.

handle_info({Tag, Fun}, State) when is_function(Fun), is_atom(Tag) orelse is_reference(Tag) ->
    {noreply, Fun(State)};
handle_info(_, State) ->
    {noreply, State}.

terminate(Reason, #{terminate := Fun}) -> Fun(Reason);
terminate(_, _) -> ok.

%% The tools

%% Creates a tree, on a node that knows no hint.
start(Spec) -> start(Spec, #{}).

start(Init, Options) when is_function(Init) ->
    start(spec(Init), Options);
start(Spec, Options) ->
    ok = ct_trees:remove(),
    ok = quorate_tree_watcher:await(),
    true = ets:delete_all_objects(quorate_tree_hint_table),
    ct_trees:create(Spec, #{tree => Options}).

root() -> map_get(pid, hd(ct_trees:info(children))).

%% Runs a function in the root.
run(Fun) -> ct_trees:call([], fun(State) -> _ = Fun(), State end).

advice() ->
    ok = quorate_tree_watcher:await(),
    _ = ct_trees:info(children), % the results of tasks have been handled
    ok = quorate_tree_watcher:await(),
    ct_trees:info(advice).

reasons() -> lists:sort([Reason || #{reason := Reason} <- advice()]).

%% Asserts the only hint, and that its message has these parts.
says(Reason, Parts) ->
    [#{reason := Reason, message := Message}] = advice(),
    {[], _} = {[Part || Part <- Parts, string:find(Message, Part) =:= nomatch], Message},
    ok.

%% A server of the user outside of the tree.
lobby() ->
    _ = whereis(lobby) =:= undefined
        andalso gen_server:start({local, lobby}, ?MODULE, fun() -> 0 end, []),
    lobby.

announce() -> gen_server:cast(lobby, fun(_) -> announced end).

once(Fun) -> quorate_tree:restoring() orelse Fun().

%% Compiles a module with one function.
compile(Module, Text) ->
    {ok, Tokens, _} = erl_scan:string(Text),
    {ok, {function, _, Name, Arity, _} = Function} = erl_parse:parse_form(Tokens),
    {ok, _, Beam} = compile:forms([{attribute, 1, module, Module},
                                   {attribute, 1, export, [{Name, Arity}]}, Function],
                                  [debug_info]),
    {Module, Beam, ""}.

%% Compiles a module into a folder of the code path, with debug information, and loads it.
install(Module, Source, Dir) ->
    File = filename:join(Dir, atom_to_list(Module) ++ ".erl"),
    ok = file:write_file(File, Source),
    {ok, Module} = compile:file(File, [debug_info, report_errors, {outdir, Dir}]),
    true = code:add_patha(Dir),
    _ = code:purge(Module),
    {module, Module} = code:load_file(Module),
    ok.

%% Returns whether a process, or a function, is traced for a watch.
is_traced(Subject) ->
    {_, Session} = persistent_term:get(quorate_tree_collector),
    Item = case is_pid(Subject) of true -> flags; false -> traced end,
    {_, Value} = case Session of
                     none -> erlang:trace_info(Subject, Item);
                     _ -> apply(trace, info, [Session, Subject, Item])
                 end,
    Value =:= global orelse is_list(Value) andalso lists:member(send, Value).
