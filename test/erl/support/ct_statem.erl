%% SPDX-License-Identifier: Apache-2.0
%% A `gen_statem' for the suites: a door that knows how often it was opened.
-module(ct_statem).
-behaviour(gen_statem).

-export([spec/0, start_link/1, push/1]).
-export([init/1, callback_mode/0, shut/3, open/3]).

%% As a sandbox of its own.
spec() ->
    #{id => door, start => {?MODULE, start_link, []}}.

start_link(#{state := undefined}) -> start_link({shut, 0});
start_link(#{state := {ok, Saved}}) -> start_link(Saved);
start_link({_, _} = Saved) -> gen_statem:start_link(?MODULE, Saved, []).

push(Pid) ->
    gen_statem:call(Pid, push).

init({Name, Count}) -> {ok, Name, Count}.

callback_mode() -> state_functions.

shut({call, From}, push, Count) -> {next_state, open, Count + 1, {reply, From, {open, Count + 1}}}.

open({call, From}, push, Count) -> {next_state, shut, Count, {reply, From, {shut, Count}}}.
