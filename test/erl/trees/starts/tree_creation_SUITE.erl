%% SPDX-License-Identifier: Apache-2.0
%% The option `tree' in creations and changes: through the library with a member and in local mode,
%% and by rpc. The member evicts every sleeping sandbox.
-module(tree_creation_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 30000).
-define(TREE, #{tree => true}).
-define(REFUSED(Why), {error, {badarg, {tree, Why}}}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, member}, {group, local}, {group, rpc}].

groups() ->
    Any = [each_form_starts, the_wrapper_keeps_what_was_given, bad_options_create_nothing,
           the_error_names_the_option, changes_keep_the_wrapper, a_failed_tree_gets_a_new_spec],
    Library = [a_missing_start_function_is_refused, children_of_a_supervisor,
               concurrent_changes_are_all_kept, a_checkpoint_is_adopted,
               a_refused_adoption_changes_nothing, health_has_the_whole_remedy],
    [{member, [], Any ++ Library ++ [an_isolated_tree]},
     {local, [], Any ++ Library},
     {rpc, [], Any ++ [an_isolated_tree, adoption_needs_the_library]}].

init_per_group(Way, Config) ->
    Context = quorate_ct:start(tree_creation),
    Node = quorate_ct:node(Context, atom_to_list(Way), #{name => Way =/= local}),
    _ = ct_nodes:run_application(Node, case Way of
                                           local -> [{member, local}];
                                           _ -> [{settings, #{sleeping_max => 0}}]
                                       end),
    [{context, Context}, {node, Node}, {way, Way} | Config].

end_per_group(_, Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Creation

each_form_starts(Config) -> on_node(Config, fun() ->
    Forms = [{0, ct_tally}, {1, {ct_tally, 1}}, {2, start(2)}, {3, #{start => start(3)}},
             {4, {id, start(4), permanent, 10, supervisor, []}}, {5, ?MODULE}, {6, {?MODULE, 6}}],
    [begin
         ?assertMatch({ok, _}, create(N, Spec, ?TREE)),
         ?assertEqual(N, call(N, get))
     end || {N, Spec} <- Forms],
    ?assertMatch({ok, _}, ask(ensure_sandbox, [7, start(7), #{tree => [], timeout => ?WAIT_MS}])),
    ?assertEqual(7, call(7, get))
end).

the_wrapper_keeps_what_was_given(Config) -> on_node(Config, fun() ->
    Tree = #{on_restart => fresh, children => #{b => fresh}},
    Keys = #{restart => temporary, shutdown => 10, type => supervisor},
    _ = create(untyped, start(0), #{tree => maps:to_list(Tree), sleep_after => 60000}),
    Mark = #{adopt => {durable, false}},
    ?assertEqual({#{start => {quorate_tree, start_link, [start(0), maps:merge(Mark, Tree)]}},
                  #{checkpoint => #{}, sleep_after => 60000, timers => true}}, stored(untyped)),
    [begin
         _ = create(Id, Spec, #{tree => true, checkpoint => #{interval => 9000}}),
         ?assertEqual({Keys#{start => {quorate_tree, start_link, [start(0), Mark]}},
                       #{checkpoint => #{interval => 9000}, timers => true}}, stored(Id))
     end || {Id, Spec} <- [{map, Keys#{id => x, start => start(0)}},
                           {tuple, {x, start(0), temporary, 10, supervisor, []}}]],
    {ok, _} = create(plain, ct_counter:spec(), #{tree => false}),
    ?assertEqual(ok, change(plain, #{tree => false})),
    ?assertEqual({ct_counter:spec(), #{}}, stored(plain))
end).

bad_options_create_nothing(Config) -> on_node(Config, fun() ->
    [?assertEqual(?REFUSED(Why), create(bad, ct_tally, #{tree => Tree}))
     || {Why, Tree} <- [{options, yes}, {options, [fresh]}, {on_restart, #{on_restart => keep}},
                        {children, #{children => [a]}}, {children, #{children => #{a => 1}}},
                        {children, #{children => #{a => true}}},
                        {{unknown_option, adopt}, #{adopt => true}}]],
    [?assertEqual(?REFUSED(checkpoint), create(bad, ct_tally, #{tree => true, checkpoint => Bad}))
     || Bad <- [manual, #{callback => {m, f}}]],
    ?assertEqual(?REFUSED(server), create(bad, {quorate_server, start_link, [#{}]}, ?TREE)),
    [?assertMatch({error, {badarg, _}}, create(bad, Spec, ?TREE))
     || Spec <- [1, "ab", #{}, #{start => ct_tally}, {m, f, a}, start(<<0:65536/unit:8>>)]],
    ?assertEqual({error, {badarg, no_checkpoint}},
                 create(bad, ct_counter:spec(), #{tree => false, sleep_after => 1000})),
    ?assertEqual({error, not_found}, change(bad, ?TREE))
end).

the_error_names_the_option(Config) -> on_node(Config, fun() ->
    {error, {start_failed, {error, undef, [{ct_tally, start_link, _, [{hint, Hint}]}]}}} =
        create(unwrapped, start(0), #{tree => false}),
    ?assertNotEqual(nomatch, string:find(Hint, "tree: true"))
end).

a_missing_start_function_is_refused(Config) -> on_node(Config, fun() ->
    ?assertMatch({error, {start_failed, {error, undef, [{ct_counter, start_link, 1, _}]}}},
                 create(missing, ct_counter:spec(), ?TREE)),
    ?assertEqual({error, not_found}, quorate:sandbox(missing))
end).

children_of_a_supervisor(Config) -> on_node(Config, fun() ->
    ?assertEqual({error, {badarg, tree}}, quorate_supervisor:start_link(#{name => s, tree => 1})),
    {ok, _} = quorate_supervisor:start_link(#{name => s, tree => true, context => false}),
    Start = fun(Id, Spec, Options) ->
                    quorate_supervisor:start_child(s, #{id => Id, start => Spec},
                                                   Options#{timeout => ?WAIT_MS})
            end,
    {ok, _} = Start(<<"tree">>, {ct_tally, start_link, []}, #{extra_arguments => [8]}),
    ?assertEqual(8, call(<<"s/tree">>, get)),
    {ok, Root} = Start(<<"plain">>, start(0), #{tree => false, checkpoint => #{}}),
    1 = gen_server:call(ct_tree:child(Root, a), add),
    ?assertEqual(ok, change(<<"s/plain">>, ?TREE)),
    ?assertEqual({start(0), #{adopt => true}}, unwrapped(<<"s/plain">>)),
    ?assertEqual(1, call(<<"s/plain">>, get))
end).

%% This module's child_spec/1 must run inside, where the node has no name.
an_isolated_tree(Config) -> on_node(Config, fun() ->
    Options = #{tree => true, isolation => ct_isolated:policy(#{})},
    {ok, _} = create(confined, {?MODULE, node}, Options),
    ?assertEqual(nonode@nohost, call(confined, get)),
    ?assertEqual(ok, change(confined, #{spec => {?MODULE, 1}})),
    ?assertEqual({{quorate_tree_spec, start_module, [?MODULE, [1]]}, #{}}, unwrapped(confined)),
    ?assertMatch({{quorate_isolated, start_link, [#{}]}, _}, stored(confined)),
    ok = application:set_env(quorate, tree_rules, #{ct_tally => {from_init, [typo]}}),
    true = ct_releases:sleep(confined),
    {ok, _} = quorate:wake(confined, #{timeout => ?WAIT_MS}),
    ok = application:unset_env(quorate, tree_rules),
    ?assertMatch({ok, #{hints := [#{reason := rule_field} | _]}}, quorate_tree:info(confined))
end).

%% Changes

changes_keep_the_wrapper(Config) -> on_node(Config, fun() ->
    {ok, _} = create(kept, start(0), #{tree => #{on_restart => fresh}}),
    1 = call(kept, add),
    ?assertEqual(ok, change(kept, #{spec => start(5)})),
    ?assertEqual({start(5), #{on_restart => fresh}}, unwrapped(kept)),
    evict(kept),
    ?assertEqual(ok, change(kept, #{spec => start(6)})),
    evict(kept),
    ?assertEqual(ok, change(kept, #{tree => #{children => #{b => fresh}}})),
    ?assertEqual({start(6), #{children => #{b => fresh}}}, unwrapped(kept)),
    ?assertEqual(1, call(kept, get)),
    ?assertEqual({ok, 6}, quorate:call({kept, b}, get, ?WAIT_MS))
end).

a_failed_tree_gets_a_new_spec(Config) -> on_node(Config, fun() ->
    {error, {start_failed, _}} = create(failed, start(fail), ?TREE),
    Internal = #{adopt => true, context => true, resets => []},
    ok = quorate_creation:change_tree_options(failed, fun(#{}) -> Internal end),
    Before = stored(failed),
    [?assertEqual(?REFUSED(Why), change(failed, Changes))
     || {Why, Changes} <- [{irreversible, #{tree => false}}, {options, #{tree => 1}},
                           {checkpoint, #{checkpoint => manual}},
                           {checkpoint, #{checkpoint => #{callback => {m, f}}}}]],
    ?assertEqual(ok, change(failed, ?TREE)),
    ?assertEqual(Before, stored(failed)),
    %% Each change has tried the start again.
    ?awaitMatch({ok, #{status := {failed, _}}}, quorate:sandbox(failed)),
    ?assertEqual(ok, change(failed, #{spec => start(3)})),
    ?assertEqual({start(3), maps:remove(context, Internal)}, unwrapped(failed)),
    ?awaitMatch({ok, 3}, quorate:call({failed, a}, get))
end).

concurrent_changes_are_all_kept(Config) -> on_node(Config, fun() ->
    _ = create(shared, ct_tally, #{tree => #{children => #{}}}),
    Add = fun(N) ->
                  fun(#{children := Rules} = Tree) -> Tree#{children := Rules#{N => keep}} end
          end,
    Tasks = [erpc:send_request(node(), quorate_creation, change_tree_options, [shared, Add(N)])
             || N <- [1, 2, 3, 4]],
    [ok = erpc:receive_response(Task) || Task <- Tasks],
    ?assertMatch({_, #{children := #{1 := _, 2 := _, 3 := _, 4 := _}}}, unwrapped(shared))
end).

%% Adoption

a_checkpoint_is_adopted(Config) -> on_node(Config, fun() ->
    Start = {ct_tally, start_with_context, []},
    [begin
         {ok, #{pid := Root}} = create(Id, Start, #{checkpoint => #{}}),
         1 = gen_server:call(ct_tree:child(Root, a), add),
         ?assertEqual(ok, change(Id, Changes#{tree => true})),
         ?assert(quorate_node_table:is_tree(Id)),
         ?assertEqual(Expected, unwrapped(Id)),
         ?assertEqual(2, call(Id, add))
     end || {Id, Changes, Expected}
                <- [{<<"same">>, #{}, {Start, #{adopt => true, context => true}}},
                    {<<"new">>, #{spec => start(9)}, {start(9), #{adopt => true}}}]]
end).

a_refused_adoption_changes_nothing(Config) -> on_node(Config, fun() ->
    {ok, _} = create(unsaved, ct_counter:spec(), #{}),
    {ok, _} = create(manual, ct_counter:spec(), #{checkpoint => manual}),
    {ok, _} = quorate_server:call({ct_count_server, 1}, add, ?WAIT_MS),
    [begin
         Before = stored(Id),
         ?assertEqual(?REFUSED(Why), change(Id, #{tree => true, priority => 1})),
         ?assertEqual({error, {badarg, not_a_tree}},
                      quorate_creation:change_tree_options(Id, fun(Tree) -> Tree end)),
         ?assertEqual(Before, stored(Id))
     end || {Id, Why} <- [{unsaved, no_checkpoint}, {manual, checkpoint},
                          {<<"ct_count_server/1">>, server}]]
end).

adoption_needs_the_library(Config) -> on_node(Config, fun() ->
    {ok, _} = create(remote, ct_counter:spec(), #{checkpoint => #{}}),
    ?REFUSED(Advice) = change(remote, ?TREE),
    ?assertNotEqual(nomatch, string:find(Advice, "quorate:change_sandbox/2")),
    ?assertEqual({ct_counter:spec(), #{checkpoint => #{}}}, stored(remote))
end).

%% Health

health_has_the_whole_remedy(Config) -> on_node(Config, fun() ->
    {ok, _} = create(noted, ct_counter:spec(), #{}),
    Text = binary:copy(<<"a b c">>, 51),
    Has = fun(Name, Part) ->
                  #{notes := Notes} = quorate:node_health_check(),
                  [] =/= [N || #{name := N, detail := Detail} <- Notes, N =:= Name,
                               string:find(Detail, Part) =/= nomatch]
          end,
    [begin
         ok = quorate_server_findings:report(<<"noted">>, Kind, Text),
         ?awaitMatch({true, true}, {Has(Name, Text), Has(Name, "\"noted\"")}),
         ok = quorate_server_findings:clear(<<"noted">>, Kind),
         ?awaitMatch(false, Has(Name, Text))
     end || {Kind, Name} <- [{tree, trees_not_carried}, {set_aside, tree_states_set_aside}]]
end).

%% Helpers

child_spec([]) -> child_spec(5);
child_spec(node) -> child_spec(node());
child_spec(First) -> #{id => ?MODULE, start => start(First), type => supervisor}.

start(First) -> {ct_tally, start_link, [First]}.

on_node(Config, Fun) ->
    Way = ?config(way, Config),
    Run = fun() -> _ = put(way, Way), _ = Fun(), ok end,
    quorate_ct:call(?config(node, Config), erlang, apply, [Run, []], infinity).

ask(Function, Args) ->
    case get(way) of
        rpc -> rpc:call(ct_nodes:own_member(node()), quorate, Function, Args);
        _ -> apply(quorate, Function, Args)
    end.

create(Id, Spec, Options) -> ask(create_sandbox, [Id, Spec, Options#{timeout => ?WAIT_MS}]).

change(Id, Changes) -> ask(change_sandbox, [Id, Changes]).

call(Id, Request) ->
    {ok, Reply} = quorate:call({Id, a}, Request, ?WAIT_MS),
    Reply.

stored(Id) ->
    {ok, #{spec := Spec, options := Options}} = quorate_client:read(quorate, specification, [Id]),
    Unmarked = case Spec of #{} -> maps:remove(quorate_birth, Spec); _ -> Spec end,
    {Unmarked, maps:remove(timeout, Options)}.

unwrapped(Id) ->
    {ok, #{start := Start}, Options} = quorate_tree_spec:unwrap(element(1, stored(Id))),
    {Start, Options}.

evict(Id) ->
    ok = quorate:sleep(Id),
    ?awaitMatch({ok, #{status := sleeping}}, quorate:sandbox(Id)),
    case get(way) of
        local -> ok;
        _ -> ?awaitMatch({error, not_in_memory},
                         quorate_client:sandbox(Id, #{consistency => local, in_memory => true}))
    end.
