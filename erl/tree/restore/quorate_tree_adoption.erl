%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns the default checkpoint of a plain sandbox into the value of a tree. Such a checkpoint
%% has only the states of children by their ids, so a sandbox that has more is refused.
-module(quorate_tree_adoption).

-export([check/2, convert/3]).

-include("../quorate_tree.hrl").

-define(READ_MS, 4000).

%% @doc Examines a running sandbox, and changes nothing in it. Other nodes call this.
-spec check(Root :: pid(), quorate_tree_spec:options()) ->
          ok | {error, busy | {not_carried, [quorate_tree:problem(), ...]}}.
check(Root, Options) ->
    Until = quorate_deadline:in(?READ_MS),
    try problems([], root, quorate_checkpoint:tree(Root, Until), {Options, Until}) of
        [] -> ok;
        Problems -> {error, {not_carried, lists:sublist(Problems, 10)}}
    catch
        exit:_ -> {error, busy}
    end.

%% @doc Only the tree that has just started tells which maps of a checkpoint stand for supervisors.
-spec convert(Root :: pid(), Checkpoint :: term(), #tree{}) -> quorate_tree_value:value().
convert(Root, Checkpoint, Empty) ->
    {ok, {?TAG, 1, Map} = Nothing} = quorate_tree_value:open(undefined),
    #tree{root = Proc} = quorate_tree_restore:start(Root, Nothing, Empty, usual),
    {?TAG, 1, Map#{root := entry([], Checkpoint, Proc)}}.

%% Internals

problems(_, _, restarting, _) ->
    exit(restarting);
problems(_, _, Stateless, _) when is_atom(Stateless) ->
    [];
problems(Path, Id, Tree, {Options, Until} = Context) ->
    Pid = element(2, Tree),
    {Kind, Module} = case quorate_tree_otp:kind(Pid) of
                         ended -> exit(restarting);
                         Found -> Found
                     end,
    Named = fun(Own) ->
                    [quorate_tree_report:problem(Path, Module, Each) || Each <- Own ++ tables(Pid)]
            end,
    case {quorate_tree_rules:rule(Id, Module, carry, Options), Tree} of
        {fresh, _} ->
            [];
        {Rule, {server, _}} when Kind =:= server ->
            State = quorate_checkpoint:read(Tree, Until),
            Named([{Type, lists:reverse(Place)}
                   || Rule =:= carry orelse Rule =:= skip_terminate,
                      {Handle, Place} <- quorate_tree_terms:handles(#{state => State}),
                      Type <- [quorate_tree_terms:type(Handle)]] ++ dictionary(Pid));
        {_, {named, _, Children}} ->
            Named([]) ++ [Problem || {Key, Child} <- Children,
                                     Problem <- problems(Path ++ [Key], {id, Key}, Child, Context)];
        {_, {nameless, _, Children}} ->
            Named(lists:usort([{not_in_checkpoint, [children]} || {_, Child} <- Children,
                                                                  is_tuple(Child)]));
        _ ->
            Named([{not_in_checkpoint, []}])
    end.

dictionary(Pid) ->
    case process_info(Pid, dictionary) of
        {_, Entries} ->
            [{not_in_checkpoint, [dictionary, Key]} || {Key, _} <- Entries,
                                                       quorate_tree_otp:is_users(Key)];
        undefined ->
            exit(restarting)
    end.

tables(Pid) ->
    [{not_in_checkpoint, [ets:info(Table, name)]} || Table <- quorate_table_index:owned(Pid),
                                                     ets:info(Table, size) > 0].

entry(_, _, #proc{rule = fresh, module = Module}) ->
    #{module => Module};
entry(_, State, #proc{kind = server, module = Module, first = #{shape := Shape}}) ->
    (quorate_tree_code:describe(Module))#{module => Module, shape => Shape, body => body(State)};
entry(Path, #{} = States, #proc{kind = supervisor, module = Module, children = Children}) ->
    Child = fun(Id, State) when is_map_key(Id, Children) ->
                    entry(Path ++ [Id], State, map_get(Id, Children));
               (_, State) ->
                    #{module => undefined, body => body(State)}
            end,
    #{module => Module, children => maps:map(Child, States)};
%% Children that were started after the check. They are set aside.
entry(_, States, #proc{kind = supervisor, module = Module}) when length(States) >= 0 ->
    Children = [{Key, #{module => undefined, hash => 0, body => body(State)}}
                || {Key, State} <- lists:enumerate(States)],
    #{module => Module, children => maps:from_list(Children), next => length(States) + 1};
entry(Path, _, _) ->
    throw({cannot_restore, Path, other_kind}).

body(State) -> element(1, quorate_tree_terms:encode(#{state => State})).
