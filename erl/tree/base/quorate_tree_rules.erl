%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the rule of a child, and the rules that can't apply. A stored rule takes precedence
%% over the configuration, and in each an id over a module. A name or a path is no key: 0.9.0
%% ignored such rules, and a stored `fresh' that began to act would drop a state.
-module(quorate_tree_rules).

-export([rule/4, id/2, from_init/3, mistakes/2, log_missing/1]).

-export_type([id/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

-type id() :: {id, term()} | root | none.

%% Their members register again as they start.
-define(BUILT_IN, #{?REGISTRY_SUPERVISOR => fresh, pg => fresh}).
-define(WORDS, [carry, fresh, keep, skip_terminate]).
-define(COMPARED_MAX, 100).

-spec rule(id(), module(), Above :: term(), Options :: map()) ->
          carry | fresh | keep | skip_terminate | {adapter, module()}.
rule(_, _, fresh, _) ->
    fresh;
rule(Id, Module, _, Options) ->
    case given(Id, Module, Options) of
        {from_init, _} -> carry;
        Word -> word(Word)
    end.

-spec id(quorate_tree:path(), #proc{}) -> id().
id([], _) -> root;
id(Path, #proc{has_id = true}) -> {id, lists:last(Path)};
id(_, _) -> none.

%% @doc Returns the fields that a child takes from its new `init'.
-spec from_init(id(), module(), Options :: map()) -> [quorate_tree_config:field()].
from_init(Id, Module, Options) ->
    case given(Id, Module, Options) of
        {from_init, Fields} -> Fields;
        _ -> []
    end.

-spec is_adapter(module()) -> boolean().
is_adapter(Module) -> exports(Module, save, 1) andalso exports(Module, restore, 2).

%% @doc Takes all processes of a tree, the root first, each with its path and the terms by which a
%% user may name it. Returns the problems with the paths and modules that they concern.
-spec mistakes([{quorate_tree:path(), #proc{}, Names :: [term()]}], Options :: map()) ->
          [{quorate_tree:path(), module(), quorate_tree_value:problem()}].
mistakes(Procs, Options) ->
    Configured = quorate_tree_config:rules(),
    Keys = lists:usort([Key || {Path, Proc, _} <- Procs, Key <- keys(Path, Proc)]),
    Unused = [{Source, Key} || {Source, Rules} <- [{stored, stored(Options)}, {config, Configured}],
                               Key <- maps:keys(maps:without(Keys, Rules))],
    Kinds = lists:uniq(fun({Path, #proc{module = Module} = Proc, _}) ->
                               {Module, given(id(Path, Proc), Module, Options),
                                find(keys(Path, Proc), [Configured])}
                       end, Procs),
    lists:append([unused(Source, Key, Procs, Keys) || {Source, Key} <- Unused])
        ++ [{Path, Proc#proc.module, Problem}
            || {Path, Proc, _} <- Kinds,
               Problem <- of_adapter(Proc) ++ of_fields(Path, Proc, Configured, Options)].

%% @doc Logs once what `tree_rules' names, and neither this node nor this tree has. An isolated tree
%% sees only its own code.
-spec log_missing([{quorate_tree:path(), #proc{}}]) -> ok.
log_missing(Procs) ->
    New = [Rule || not quorate_tree_host:is_isolated(),
                   Rule <- maps:to_list(quorate_tree_config:rules()),
                   quorate_log:is_first({tree_rules, Rule})],
    Keys = [Key || New =/= [], {Path, Proc} <- Procs, Key <- keys(Path, Proc)],
    _ = [logger:log(level(atom_to_list(Key)),
                    "quorate: tree_rules names ~tw, but there is no such module. Unless it is the "
                    "id of a child, that rule has no effect; correct the name", [Key])
         || {Key, _} <- New, not lists:member(Key, Keys), is_missing(Key)],
    _ = [logger:warning("quorate: tree_rules names the adapter ~tw, but there is no such module; "
                        "correct the name, or use fresh, keep or skip_terminate", [Rule])
         || {Key, Rule} <- New, not lists:member(Key, Keys), not lists:member(Rule, ?WORDS),
            is_missing(Rule)],
    ok.

%% Internals

stored(Options) -> maps:get(children, Options, #{}).

given(Id, Module, Options) ->
    find(id_keys(Id) ++ [Module], [stored(Options), quorate_tree_config:rules(), ?BUILT_IN]).

find(Keys, Sources) -> hd([Rule || Rules <- Sources, Key <- Keys, #{Key := Rule} <- [Rules]]
                          ++ [carry]).

word(Word) ->
    case lists:member(Word, ?WORDS) of
        true -> Word;
        false -> {adapter, Word}
    end.

keys(Path, #proc{module = Module} = Proc) -> id_keys(id(Path, Proc)) ++ [Module].

id_keys({id, Id}) -> [Id];
id_keys(_) -> [].

exports(Module, Function, Arity) ->
    code:ensure_loaded(Module) =:= {module, Module}
        andalso erlang:function_exported(Module, Function, Arity).

%% Internals: mistakes

is_missing(Term) -> is_atom(Term) andalso code:which(Term) =:= non_existing.

%% A plain atom is as likely to be an id in another tree.
level("Elixir." ++ _) -> warning;
level(_) -> notice.

unused(_, {'$quorate_option', _, _}, _, _) ->
    [];
unused(Source, Key, [{_, Root, _} | _] = Procs, Keys) ->
    case [{Path, Proc} || {Path, Proc, Names} <- Procs, lists:member(name(Key), Names)] of
        [{Path, Proc} | _] -> [{Path, Proc#proc.module, {rule_key, [Key | keys(Path, Proc)]}}];
        [] -> [{[], Root#proc.module, Problem} || Problem <- without_child(Source, Key, Keys)]
    end.

name({via, _, Name}) -> Name;
name({Scope, Name}) when Scope =:= local; Scope =:= global -> Name;
name(Name) -> Name.

%% The child of a module may start later, and the configuration also has the ids of other trees.
without_child(Source, Key, Keys) ->
    Atoms = lists:sublist([Atom || Atom <- Keys, is_atom(Atom)], ?COMPARED_MAX),
    case is_atom(Key) andalso may_run(Key) of
        true -> [];
        false -> misspelt(Source, Key, quorate_wording:near(Key, Atoms))
    end.

may_run(Module) ->
    code:ensure_loaded(Module) =:= {module, Module}
        andalso lists:any(fun({Name, _}) -> lists:member(Name, [init, start_link, child_spec]) end,
                          Module:module_info(exports)).

misspelt(_, Key, {ok, Meant}) -> [{rule_unused, [Key, Meant]}];
misspelt(stored, Key, none) -> [{rule_unused, [Key]}];
misspelt(config, _, none) -> [].

of_adapter(#proc{rule = {adapter, Adapter}}) ->
    case is_adapter(Adapter) of
        true -> [];
        false -> [{rule_unknown, [Adapter]}]
    end;
of_adapter(_) ->
    [].

of_fields(_, #proc{rule = fresh}, _, _) ->
    [];
of_fields(Path, #proc{module = Module, first = First} = Proc, Configured, Options) ->
    case {find(keys(Path, Proc), [Configured]), from_init(id(Path, Proc), Module, Options)} of
        {{from_init, _}, []} -> [{rule_overridden, []}];
        {_, Fields} -> [{rule_field, Field} || Field <- Fields, not may_have(hd(Field), First)]
    end.

may_have(Key, #{shape := {map, Keys}}) -> not is_atom(Key) orelse lists:member(Key, Keys);
may_have(Key, #{shape := {struct, Module}}) ->
    not exports(Module, '__struct__', 0) orelse is_map_key(Key, Module:'__struct__'());
may_have(Key, #{shape := {record, _, Size}}) -> may_have(Key, #{shape => {tuple, Size}});
may_have(Key, #{shape := {tuple, Size}}) -> is_integer(Key) andalso Key >= 1 andalso Key =< Size;
may_have(_, #{shape := list}) -> true;
may_have(_, _) -> false.
