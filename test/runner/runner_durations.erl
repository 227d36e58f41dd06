%% SPDX-License-Identifier: Apache-2.0
%% Finds the cases that assert a duration, which PAUSES=1 leaves out: those from which calls
%% within the tests' own modules lead to ?assertWithin.
-module(runner_durations).

-export([asserts/2]).

-spec asserts(module(), atom()) -> boolean().
asserts(Suite, Case) ->
    reaches([{Suite, Case, 1}], [], #{}).

reaches([], _, _) ->
    false;
reaches([{test_time, within, 3} | _], _, _) ->
    true;
reaches([{Module, _, _} | _] = Open, Seen, Calls) when not is_map_key(Module, Calls) ->
    reaches(Open, Seen, Calls#{Module => calls(Module)});
reaches([{Module, Name, Arity} = Function | Open], Seen, Calls) ->
    Called = maps:get({Name, Arity}, map_get(Module, Calls), []),
    reaches(Open ++ (Called -- [Function | Seen ++ Open]), [Function | Seen], Calls).

%% The functions that each function of a test module calls.
calls(Module) ->
    Beam = code:which(Module),
    case is_list(Beam) andalso not lists:prefix(code:root_dir(), Beam)
             andalso not lists:prefix(os:getenv("QUORATE_EBIN"), Beam) of
        true ->
            {ok, {_, [{abstract_code, {_, Raw}}]}} = beam_lib:chunks(Beam, [abstract_code]),
            %% This also turns the calls of imported functions into remote calls.
            maps:from_list([{{Name, Arity}, lists:usort(called(Module, Clauses))}
                            || {function, _, Name, Arity, Clauses}
                                   <- erl_expand_records:module(Raw, [])]);
        false ->
            #{}
    end.

called(Module, {call, _, {atom, _, Name}, Args}) ->
    [{Module, Name, length(Args)} | called(Module, Args)];
called(Module, {call, _, {remote, _, {atom, _, Remote}, {atom, _, Name}}, Args}) ->
    [{Remote, Name, length(Args)} | called(Module, Args)];
called(Module, {'fun', _, {function, Name, Arity}}) ->
    [{Module, Name, Arity}];
called(Module, Form) when is_tuple(Form) ->
    called(Module, tuple_to_list(Form));
called(Module, Forms) when is_list(Forms) ->
    lists:flatmap(fun(Form) -> called(Module, Form) end, Forms);
called(_, _) ->
    [].
