%% SPDX-License-Identifier: Apache-2.0
%% What the suites about a tree's timers, mail and monitors share.
-module(ct_waits).
-compile([export_all, nowarn_export_all]).

%% The calling process becomes the witness of ct_waiter.
on_node(Config, Fun) ->
    ct_trees:on_node(Config, fun() ->
        true = register(witness, self()),
        try Fun()
        after unregister(witness), persistent_term:erase(flag)
        end
    end).

%% A tree that sleeps until it is called, so that a case decides when its timers meet a restore.
create(Spec) -> create(Spec, #{}).

create(Spec, Options) ->
    Tree = maps:merge(#{wake_for_timers => false}, maps:get(tree, Options, #{})),
    ct_trees:create(Spec, Options#{tree => Tree}).

%% Returns how many messages the server had logged before this one.
seen(Name, Message) ->
    receive {Name, Message, Count} -> Count
    after 20000 -> error({not_seen, Name, Message, flush()})
    end.

flush() -> receive {Name, Message, _} -> [{Name, Message} | flush()] after 0 -> [] end.

stored() ->
    {ok, Value, _} = quorate:recover_state(tree),
    Value.

format() ->
    ok = ct_trees:save(),
    element(2, stored()).

%% What a checkpoint finds, as `{Type, Term, DueUnixMs}'.
waits() ->
    ok = ct_trees:save(),
    {_, _, #{root := Root}} = stored(),
    [{quorate_tree_value:type(How), quorate_tree_handles:unpack(Term, #{}), Due}
     || {_, #{pending := Items}} <- quorate_tree_value:entries([], Root),
        {How, Due, _, Term} <- Items].

awaited() -> [Term || {_, Term, _} <- waits()].

hints() ->
    ok = ct_trees:save(),
    [{Path, Reason} || #{path := Path, reason := Reason} <- ct_trees:losses()].

member() -> spawn(timer, sleep, [120000]).

deploy(Children) ->
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree(Children)}),
    ct_trees:cycle().

set_flag(Value) -> persistent_term:put(flag, Value).
