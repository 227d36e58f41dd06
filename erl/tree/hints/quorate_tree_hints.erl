%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the user what a move of a durable tree would break: in the log, in health, and under
%% the key `advice' of `info/1' and `check/3'. See docs/reference/tree-hints.md.
%%
%% Nothing here waits for another process, but the logger may slow its caller down.
-module(quorate_tree_hints).

-export([report/4, clear/3, is_open/2, advice/1]).

-export_type([finding/0]).

-type finding() :: {module(), quorate_tree_config:hint(), quorate_tree_hint_text:evidence()}.

%% @doc Takes what a server of `Module' has done. Repeating that is harmless. `check/3' has no host,
%% and uses {@link advice/1}.
-spec report(quorate_tree_host:host(), module(), quorate_tree_config:hint(),
             quorate_tree_hint_text:evidence()) -> ok.
report(none, Module, Reason, Evidence) ->
    (quorate_tree_checking:recorder())({Module, Reason, Evidence});
report(Host, Module, Reason, Evidence) ->
    IsKnown = quorate_tree_config:accepts(Module, Reason)
        orelse is_open(Module, Reason) andalso not quorate_test_trees:is_testing(),
    case IsKnown of
        true -> ok;
        false -> add(Host, Module, hint(Module, Reason, Evidence))
    end.

%% @doc Ends a hint that a later start has refuted, such as a restore without the effect.
-spec clear(quorate_tree_host:host(), module(), quorate_tree_config:hint()) -> ok.
clear(none, Module, Reason) ->
    (quorate_tree_checking:recorder())({Module, Reason, refuted});
clear({Where, _} = Host, Module, Reason) ->
    _ = Where =:= inside andalso is_open(Module, Reason)
        andalso quorate_tree_host:tell({hint_cleared, name(Module), Reason}, Host),
    quorate_tree_hint_table:clear({module, Module}, {name(Module), Reason}).

-spec is_open(module(), quorate_tree_config:hint()) -> boolean().
is_open(Module, Reason) -> quorate_tree_hint_table:is_open({name(Module), Reason, code(Module)}).

%% @doc Words the first finding for each module and reason, unless a setting accepts it. A copy of
%% the state in a table of the node looks like a database.
-spec advice([finding()]) -> [quorate_tree:advice()].
advice(Findings) ->
    [#{module => Module, reason => Reason,
       message => quorate_tree_hint_text:message(Module, Reason, Evidence)}
     || {Module, Reason, Evidence} <- lists:uniq(fun({Of, Why, _}) -> {Of, Why} end, Findings),
        not quorate_tree_config:accepts(Module, Reason),
        Reason =/= state_from_database
            orelse [Of || {Of, outside_table, _} <- Findings, Of =:= Module] =:= []].

%% Internals

add({worker, Id}, Module, Hint) ->
    quorate_tree_host:add_hint(Id, Hint, {module, Module});
add({inside, Id} = Host, Module, Hint) ->
    #{name := Name, reason := Reason, code := Code, short := Short, message := Message} = Hint,
    _ = quorate_tree_hint_table:add(Hint, {module, Module}, Id),
    quorate_tree_host:tell({hint, Name, Reason, Code, Short, Message}, Host).

hint(Module, Reason, Evidence) ->
    #{name => name(Module), reason => Reason, code => code(Module),
      short => quorate_tree_hint_text:short(Module, Reason),
      message => quorate_tree_hint_text:message(Module, Reason, Evidence)}.

name(Module) -> quorate_untrusted:text(atom_to_binary(Module), 255).

code(Module) -> quorate_tree_hint_table:code(Module).
