%% SPDX-License-Identifier: Apache-2.0
%% Lets a test act between the steps of a cluster that merges: each call that its node makes
%% at one certain member goes through a function of the test.
-module(ct_merge_steps).

-export([intercept/1, around/3]).

%% Gets the name of the function, its arguments, and the call itself.
-type hook() :: fun((atom(), [term()], fun(() -> term())) -> term()).

%% On the node, once. Loads quorate_call again, with at/5 under another name.
-spec intercept(hook()) -> ok.
intercept(Hook) ->
    ok = persistent_term:put(?MODULE, Hook),
    {ok, {_, [{abstract_code, {_, Forms}}]}} =
        beam_lib:chunks(code:which(quorate_call), [abstract_code]),
    {ok, Tokens, _} = erl_scan:string("at(N, M, F, A, T) -> "
                                      "ct_merge_steps:around(F, A, "
                                      "fun() -> real(N, M, F, A, T) end)."),
    {ok, At} = erl_parse:parse_form(Tokens),
    Changed = lists:flatmap(fun({function, Line, at, 5, Clauses}) ->
                                    [{function, Line, real, 5, Clauses}, At];
                               (Form) ->
                                    [Form]
                            end, Forms),
    {ok, quorate_call, Binary} = compile:forms(Changed, [no_ssa_opt, no_copt]),
    {module, quorate_call} = code:load_binary(quorate_call, "intercepted", Binary),
    ok.

-spec around(atom(), [term()], fun(() -> Answer)) -> Answer.
around(Function, Args, Call) ->
    (persistent_term:get(?MODULE))(Function, Args, Call).
