%% SPDX-License-Identifier: Apache-2.0
%% Counts which functions of erl/server and erl/state the seeds call. It leaves out the folders
%% that only tests or operators use. An exported function that is only called inline counts as
%% missed, so the figure is a lower bound.
-module(sim_reach).

-export([start/0, report/0]).

-define(LEFT_OUT, ["testing", "operator", "updates"]).

-spec start() -> ok.
start() ->
    lists:foreach(fun(Module) -> erlang:trace_pattern({Module, '_', '_'}, true, [call_count]) end,
                  modules()).

-spec report() -> ok.
report() ->
    All = [{Module, functions(Module)} || Module <- modules()],
    Missed = [{Module, [Function || Function <- Functions, not is_called(Module, Function)]}
              || {Module, Functions} <- All],
    [io:format("~s misses ~b: ~s~n",
               [Module, length(Functions),
                lists:join(" ", [io_lib:format("~s/~b", [F, A]) || {F, A} <- Functions])])
     || {Module, [_ | _] = Functions} <- Missed],
    Called = count(All) - count(Missed),
    io:format("called ~b of ~b functions: ~.1f %~n",
              [Called, count(All), 100 * Called / count(All)]).

%% Internals

modules() ->
    [list_to_atom(filename:basename(File, ".erl"))
     || File <- filelib:wildcard("erl/{server,state}/**/*.erl"),
        not lists:member(filename:basename(filename:dirname(File)), ?LEFT_OUT)].

%% Without the functions that the compiler adds.
functions(Module) ->
    [{Name, Arity} || {Name, Arity} <- Module:module_info(functions),
                      hd(atom_to_list(Name)) =/= $-,
                      not lists:member(Name, [module_info, behaviour_info])].

is_called(Module, {Name, Arity}) ->
    erlang:trace_info({Module, Name, Arity}, call_count) =/= {call_count, 0}.

count(Modules) -> lists:sum([length(Functions) || {_, Functions} <- Modules]).
