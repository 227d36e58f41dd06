%% SPDX-License-Identifier: Apache-2.0
%% The functions for trees, in Erlang and Elixir: a part of compat_api.
-module(compat_trees).
-export([answers/0]).

-define(ID, <<"tree">>).
-define(SPEC, {compat_tree, start_link, []}).

%% On a worker: [{Label, Answer}].
answers() -> answers(quorate, quorate_tree) ++ answers('Elixir.Quorate', 'Elixir.Quorate.Tree').

answers(Quorate, Tree) ->
    Saved = [{save, true}, {timeout, 30000}],
    {ok, _} = Quorate:create_sandbox(?ID, ?SPEC, [{tree, true}]),
    Answers = lists:map(fun answer/1,
                        [{Quorate, call, [{?ID, cash}, {add, 1}], " of a child"},
                         {Quorate, call, [{?ID, [cash]}, {add, 1}, Saved], " of a child, saved"},
                         {Quorate, call, [{?ID, nobody}, {add, 1}], " of no child"},
                         {Tree, run, [?ID, {erlang, abs, [1]}], ""},
                         {Tree, run, [?ID, {erlang, abs, [1]}, Saved], ""},
                         {Tree, reset, [?ID, cash], ""},
                         {Tree, info, [?ID], ""},
                         {Tree, discard, [?ID, all], ""},
                         {Tree, decode, [other], " of another state"},
                         {Tree, check, [?SPEC, true, fun(_) -> ok end], ""}]),
    {ok, Stored, _} = quorate:recover_state(?ID),
    ok = quorate:stop_sandbox(?ID),
    [answer({Tree, decode, [Stored], ""}) | Answers].

answer({Module, Function, Arguments, Label}) ->
    {io_lib:format("~s:~s/~b~s", [Module, Function, length(Arguments), Label]),
     compat_shape:loosen([state, tables], apply(Module, Function, Arguments))}.
