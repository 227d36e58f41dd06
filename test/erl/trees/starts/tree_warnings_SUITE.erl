%% SPDX-License-Identifier: Apache-2.0
%% Mistakes in the options of trees, and a release of OTP that would lose their timeouts.
-module(tree_warnings_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2, create/2, follow_log/0]).

-include("../ct_trees.hrl").

cases() ->
    [another_loop_of_gen_server, a_change_drops_an_option, another_start_module,
     rules_of_missing_modules].

%% Changes what Quorate expects of the loop, since the node needs its gen_server.
another_loop_of_gen_server(Config) ->
    {Module, Beam, _} = code:get_object_code(quorate_tree_otp),
    {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(Beam, [abstract_code]),
    Changed = [case Form of
                   {function, _, loop, 1, Clauses} -> setelement(5, Form, [lists:last(Clauses)]);
                   _ -> Form
               end || Form <- Forms],
    on_node(Config, fun() ->
        Verify = fun(Code) ->
            {ok, _, Binary} = compile:forms(Code, [no_copt, no_ssa_opt]),
            {module, _} = code:load_binary(Module, "", Binary),
            _ = persistent_term:erase(Module),
            Module:verify()
        end,
        ?assertMatch([{error, {unsupported_otp, _}}, ok], lists:map(Verify, [Changed, Forms])),
        ?assertEqual(ok, persistent_term:get(Module))
    end).

a_change_drops_an_option(Config) -> on_node(Config, fun() ->
    create([ct_plant:server(a, 0)], #{tree => #{on_restart => fresh, wake_for_timers => false}}),
    follow_log(),
    [ok = quorate:change_sandbox(tree, #{tree => Tree})
     || Tree <- [#{on_restart => restore, carry => state}, #{children => #{a => keep}}]],
    next_line("drops \\[\\{carry,state\\}\\].*repeat")
end).

another_start_module(Config) -> on_node(Config, fun() ->
    create({ct_plant, 0}, #{}),
    follow_log(),
    [{ok, _} = quorate:ensure_sandbox(tree, Spec, #{tree => true, timeout => 30000})
     || Spec <- [{ct_plant, 1}, {ct_plant, start_link, [0]}, {ct_bank, north}]],
    next_line("runs ct_plant instead of ct_bank")
end).

rules_of_missing_modules(Config) -> on_node(Config, fun() ->
    follow_log(),
    Rules = #{'Elixir.An.Id' => keep, of_another_tree => keep, ct_door => no_such_adapter,
              'Elixir.Shop.Renamed.Long.Ago' => fresh},
    ok = application:set_env(quorate, tree_rules, Rules),
    create([ct_plant:server('Elixir.An.Id', 0)], #{}),
    ok = application:unset_env(quorate, tree_rules),
    next_line("tree_rules .*Renamed"),
    next_line("tree_rules .*no_such_adapter")
end).

next_line(Pattern) ->
    receive {logged, Text} -> ?assertMatch({match, _}, re:run(Text, Pattern, [unicode]), Text)
    after 10000 -> error({not_logged, Pattern})
    end.
