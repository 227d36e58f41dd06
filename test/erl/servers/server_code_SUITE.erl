%% SPDX-License-Identifier: Apache-2.0
%% Servers whose modules are loaded again or renamed while they run.
%% test/elixir/servers/code_test.exs has the cases about structs.
-module(server_code_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).

-define(INIT, "init(_) -> {ok, none}.").
%% Runs a fun as the callback.
-define(CALL, "handle_call(Fun, _, State) -> Fun(State).").
-define(TIMER, "handle_timer(_, _, _) -> {noreply, rang}.").
-define(SECOND, ["options() -> #{vsn => 2}.", ?INIT, ?CALL, "load(1, Old) -> {new, Old}."]).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [a_new_version, new_options, a_hot_upgrade, during_a_call, during_a_call_with_an_id,
     before_save, an_older_version, renamed_on_disk, two_modules_have_the_name].

init_per_suite(Config) ->
    Context = quorate_ct:start(server_code),
    Node = ct_nodes:start(Context, "node"),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_testcase(Case, Config) ->
    [{test, Case} | Config].

end_per_testcase(_, _) ->
    ok.

%% The module has the name of the case, and its server has the state `first'.
on_node(Config, Functions, Fun) ->
    Module = ?config(test, Config),
    quorate_ct:on(?config(node, Config), fun() ->
        ok = ct_code:load(Module, [?INIT, ?CALL | Functions]),
        {ok, ok} = put_state(Module, first),
        _ = Fun(Module),
        ok
    end).

call(Module, Fun) -> quorate_server:call({Module, 1}, Fun, 30000).

put_state(Module, State) -> call(Module, fun(_) -> {reply, ok, State} end).

state(Module) -> call(Module, fun(State) -> {reply, State, State} end).

id(Module) -> <<(atom_to_binary(Module))/binary, "/1">>.

stored(Module) ->
    {ok, {quorate_server, 1, #{vsn := Vsn, state := State}}, _} = quorate:recover_state(id(Module)),
    {Vsn, State}.

sandbox(Module) -> element(2, {ok, _} = quorate:sandbox(id(Module))).

sleep(Module) ->
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id(Module)) end),
    true = await(asleep, fun() -> map_get(status, sandbox(Module)) =:= sleeping end).

%% Cases

a_new_version(Config) -> on_node(Config, [], fun(Module) ->
    ok = ct_code:load(Module, ?SECOND),
    ?assertEqual({ok, {new, first}}, state(Module)),
    {ok, ok} = put_state(Module, {new, second}),
    ?assertEqual({2, {new, second}}, stored(Module)),
    sleep(Module),
    ?assertEqual({ok, {new, second}}, state(Module))
end).

%% The sandbox follows each change, also back to the options that it was started with.
new_options(Config) -> on_node(Config, [], fun(Module) ->
    [begin
         ok = ct_code:load(Module, [?INIT, ?CALL | Options]),
         {ok, first} = state(Module),
         true = await({priority, Priority}, fun() ->
             {ok, _, Stored} = quorate_chain_store:read(id(Module), 0, 30000),
             maps:get(priority, Stored, none) =:= Priority
         end)
     end || {Options, Priority} <- [{["options() -> #{priority => 8}."], 8}, {[], 5}]]
end).

%% As the release handler does it. A timer is the first to notice.
a_hot_upgrade(Config) -> on_node(Config, [?TIMER], fun(Module) ->
    Suspend = fun() -> self() ! {system, {self(), [alias | make_ref()]}, suspend} end,
    Actions = [{timer, name, {in, 50}, none}, {after_save, Suspend}],
    {ok, Pid} = call(Module, fun(State) -> {reply, self(), State, Actions} end),
    ok = sys:suspend(Pid, 30000),
    ok = ct_code:load(Module, ["handle_timer(_, _, State) -> {noreply, {rang, State}}." | ?SECOND]),
    ok = sys:change_code(Pid, Module, "1", [], 30000),
    ok = sys:resume(Pid, 30000),
    true = await(fired, fun() -> stored(Module) =:= {2, {rang, {new, first}}} end)
end).

%% Nobody knows which version the result has.
during_a_call(Config) -> on_node(Config, [], fun(Module) ->
    Load = fun(Functions) -> fun(_) -> ok = ct_code:load(Module, Functions), {reply, ok, x} end end,
    ?assertEqual({ok, ok}, call(Module, Load([?INIT, ?CALL, "same_vsn() -> true."]))),
    {ok, ok} = put_state(Module, first),
    ?assertEqual({error, {not_saved, code_changed}}, call(Module, Load(?SECOND))),
    ?assertEqual({{1, first}, {ok, {new, first}}}, {stored(Module), state(Module)})
end).

during_a_call_with_an_id(Config) -> on_node(Config, [], fun(Module) ->
    Fun = fun(first) -> ok = ct_code:load(Module, ?SECOND), {reply, first_run, x};
             ({new, first}) -> {reply, second_run, {new, second}}
          end,
    ?assertEqual({ok, second_run},
                 quorate_server:call({Module, 1}, Fun, #{request_id => true, timeout => 30000})),
    ?assertEqual({2, {new, second}}, stored(Module))
end).

%% The code changes after the callback, and before the write.
before_save(Config) ->
    Functions = ["load(1, Saved) -> Saved.",
                 "save(Fun) when is_function(Fun) -> Fun(), before_save:save(x); save(S) -> S."],
    on_node(Config, Functions, fun(Module) ->
        Load = fun() -> ct_code:load(Module, ["save(State) -> {new, State}." | ?SECOND]) end,
        ?assertEqual({error, {not_saved, code_changed}}, put_state(Module, Load)),
        ?assertEqual({{1, first}, {ok, {new, first}}}, {stored(Module), state(Module)})
    end).

an_older_version(Config) -> on_node(Config, ["options() -> #{vsn => 2}."], fun(Module) ->
    ok = ct_code:load(Module, [?INIT, ?CALL]),
    ?assertEqual({error, {newer_state, 2, 1}}, put_state(Module, old)),
    ?assertEqual({2, first}, stored(Module))
end).

%% Nobody calls the server, and nobody has loaded the new module.
renamed_on_disk(Config) -> on_node(Config, [], fun(Module) ->
    sleep(Module),
    ok = ct_code:remove(Module),
    ok = ct_code:write(new_name, ["options() -> #{name => renamed_on_disk}.", ?INIT, ?CALL,
                                  "resume(State, _) -> {ok, State, [{timer, a, {in, 0}, b}]}.",
                                  ?TIMER], ?config(priv_dir, Config)),
    {ok, _} = quorate:wake(id(Module), #{timeout => 30000}),
    true = await(fired, fun() -> stored(Module) =:= {1, rang} end)
end).

%% Then only a caller can say which module is meant.
two_modules_have_the_name(Config) -> on_node(Config, [], fun(Module) ->
    ok = ct_code:remove(Module),
    [ok = ct_code:load(New, ["options() -> #{name => two_modules_have_the_name}.", ?INIT,
                             io_lib:format("handle_call(_, _, S) -> {reply, ~p, S}.", [New])])
     || New <- [one, other]],
    ?assertEqual({ok, {error, {no_code, Module}}}, quorate:call(id(Module), which, 30000)),
    ?assertEqual({ok, other}, call(other, which))
end).
