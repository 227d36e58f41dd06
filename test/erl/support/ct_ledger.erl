%% SPDX-License-Identifier: Apache-2.0
%% A sandbox that keeps a list of items, the newest first, in one of these forms:
%%
%%   server   one gen_server, with the default checkpoints
%%   gated    the same with a checkpoint callback, which a test can pause after it has read
%%   manual   saves each change itself, in a format that differs from its state in memory
%%   tree     a supervisor: `front' gets the calls, and calls `store', which has the items and
%%            looks like an Elixir Agent; `helpers' is a supervisor without ids
-module(ct_ledger).
-behaviour(gen_server).

-export([spec/1, options/2, start_link/2, front/1, gated/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

spec(tree) -> #{id => ledger, start => {?MODULE, start_link, [tree]}, type => supervisor};
spec(Form) -> #{id => ledger, start => {?MODULE, start_link, [Form]}}.

options(Form, Interval) ->
    #{restarts => #{max => 1000},
      checkpoint => case Form of
                        manual -> manual;
                        gated -> #{interval => 3600000, callback => {?MODULE, gated}};
                        _ -> #{interval => Interval}
                    end}.

start_link(tree, #{state := Saved}) ->
    Items = case Saved of
                {ok, #{store := Stored}} -> Stored;
                _ -> []
            end,
    supervisor:start_link(?MODULE, {tree, Items});
start_link(Form, #{state := undefined}) ->
    gen_server:start_link(?MODULE, {Form, []}, []);
start_link(manual, #{state := {ok, {2, Items}}}) ->
    gen_server:start_link(?MODULE, {manual, Items}, []);
start_link(Form, #{state := {ok, Items}}) when Form =/= manual ->
    gen_server:start_link(?MODULE, {Form, Items}, []).

%% The process that gets the calls.
front(Pid) ->
    case erpc:call(node(Pid), proc_lib, translate_initial_call, [Pid]) of
        {supervisor, _, _} -> child(Pid, front);
        _ -> Pid
    end.

child(Tree, Id) ->
    element(2, lists:keyfind(Id, 1, supervisor:which_children(Tree))).

gated(Pid) ->
    case gen_server:call(Pid, read, infinity) of
        {Items, false} -> Items;
        {Items, true} -> receive resume -> Items end
    end.

init({tree, Items}) ->
    Child = fun(Id, Arg) -> #{id => Id, start => {gen_server, start_link, [?MODULE, Arg, []]}} end,
    Helpers = #{id => helpers, type => supervisor,
                start => {supervisor, start_link, [?MODULE, helpers]}},
    {ok, {#{strategy => one_for_all, intensity => 0},
          [Child(store, {store, Items}), Helpers, Child(front, {{front, self()}, []})]}};
init(helpers) ->
    {ok, {#{strategy => simple_one_for_one}, [#{id => any, start => {ct_tree, start_idle, []}}]}};
init({Form, Items}) ->
    _ = process_flag(trap_exit, true),
    _ = Form =:= store andalso put('$initial_call', {ct_merge_steps, '-start/0-fun-0-', 0}),
    undefined = put(form, Form),
    {ok, Items}.

handle_call(get, _, State) ->
    {reply, items(State), State};
handle_call({put, Items}, _, _) ->
    {reply, ok, Items};
handle_call({change, Change}, _, State) ->
    {reply, ok, change(Change, false, State)};
handle_call({save, Change}, _, State) ->
    {reply, ok, change(Change, true, State)};
%% These tell the test when they have begun.
handle_call({slowly, Change, Ms, Test}, _, State) ->
    Test ! begun,
    receive after Ms -> {reply, ok, change(Change, false, State)} end;
handle_call({later, Change, Ms, Test}, From, State) ->
    Test ! begun,
    _ = erlang:send_after(Ms, self(), {later, Change, From}),
    {noreply, State};
handle_call({after_calling, Change, Ms, Callee, Test}, _, State) ->
    Test ! begun,
    receive after Ms -> _ = gen_server:call(Callee, get) end,
    {reply, ok, change(Change, false, State)};
%% The next checkpoint pauses after it has read the state.
handle_call({pause, Test}, _, State) ->
    _ = put(pause, Test),
    {reply, ok, State};
handle_call(read, {Saver, _}, State) ->
    case erase(pause) of
        undefined ->
            {reply, {State, false}, State};
        Test ->
            _ = put(paused, Saver),
            Test ! begun,
            {reply, {State, true}, State}
    end;
handle_call(resume, _, State) ->
    {reply, resume(), State}.

handle_cast({exit, Reason}, State) ->
    {stop, Reason, State}.

handle_info({later, Change, From}, State) ->
    Changed = change(Change, false, State),
    gen_server:reply(From, ok),
    {noreply, Changed};
handle_info(_, State) ->
    {noreply, State}.

%% A paused checkpoint continues at the worst moment: after the final one.
terminate(_, _) ->
    resume().

resume() ->
    case erase(paused) of
        undefined ->
            ok;
        Saver ->
            Ref = monitor(process, Saver),
            Saver ! resume,
            receive {'DOWN', Ref, process, _, _} -> ok end
    end.

items(State) ->
    case get(form) of
        {front, Tree} -> gen_server:call(child(Tree, store), get, infinity);
        _ -> State
    end.

change(Change, Saves, State) ->
    Items = ct_worker_model:changed(Change, items(State)),
    _ = (Saves orelse get(form) =:= manual) andalso ({ok, _} = save(get(form), Items)),
    case get(form) of
        {front, Tree} -> ok = gen_server:call(child(Tree, store), {put, Items}, infinity), State;
        _ -> Items
    end.

save(manual, Items) -> quorate:replicate_state({2, Items});
save({front, _}, Items) -> quorate:replicate_state(#{store => Items});
save(_, Items) -> quorate:replicate_state(Items).
