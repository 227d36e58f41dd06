%% SPDX-License-Identifier: Apache-2.0
%% A server that keeps the payloads of its timers, and the functions that drive it on one node.
-module(ct_timers).
-behaviour(quorate_server).
-include_lib("common_test/include/ct.hrl").

-export([stop/2, on_node/2, options/0, init/1, resume/2, handle_call/3, handle_timer/3,
         handle_async/3, save/1, load/2, call/1, set/2, id/0, fired/0, await_fired/1, timers/0,
         outage/1]).

-import(quorate_ct, [await/2]).

stop(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Each case has its own keys and its own clock.
on_node(Config, Fun) ->
    Scope = <<(atom_to_binary(?config(test, Config)))/binary, "-">>,
    quorate_ct:on(?config(node, Config), fun() ->
        ok = quorate_server_table:put_scope(self(), Scope),
        ok = persistent_term:put(?MODULE, #{}),
        _ = Fun(),
        quorate:stop_sandbox(id())
    end).

%% The server: a list of the payloads of its timers. A payload may be a fun, which is run.

options() -> maps:merge(#{sleep_after => infinity}, configured(options, #{})).

init(_) -> {ok, []}.

resume(Fired, _) -> {ok, Fired, configured(resume, [])}.

handle_call(Fun, _, Fired) when is_function(Fun) -> {reply, Fun(), Fired};
handle_call(Actions, _, Fired) -> {reply, ok, Fired, Actions}.

handle_timer(_, Fun, Fired) when is_function(Fun) -> {noreply, [Fun() | Fired]};
handle_timer(_, Payload, Fired) -> {noreply, [Payload | Fired]}.

handle_async(_, {ok, Result}, Fired) -> {noreply, [Result | Fired]}.

save(Fired) -> false = lists:member(unsavable, Fired), Fired.

load(_, Fired) -> Fired.

configured(Key, Default) -> maps:get(Key, persistent_term:get(?MODULE, #{}), Default).

call(Request) -> quorate_server:call({?MODULE, 1}, Request, 30000).

set(Time, Payload) -> {ok, ok} = call([{timer, name, Time, Payload}]).

id() -> quorate_server:id({?MODULE, 1}).

fired() ->
    {ok, {quorate_server, 1, #{state := Fired}}, _} = quorate:recover_state(id()),
    quorate_untrusted:trust(Fired).

await_fired(Fired) -> true = await({fired, Fired}, fun() -> fired() =:= Fired end).

timers() ->
    {ok, Timers} = quorate_server:timers({?MODULE, 1}),
    Timers.

sleep() ->
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id()) end),
    true = await(asleep, fun() -> maps:get(status, element(2, quorate:sandbox(id()))) =:= sleeping
                         end).

%% The time passes while the server sleeps.
outage(Ms) ->
    sleep(),
    ok = quorate_server_table:put_offset(quorate_server_table:offset() + Ms),
    {ok, _} = quorate:wake(id(), #{timeout => 30000}).
