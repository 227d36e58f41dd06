%% SPDX-License-Identifier: Apache-2.0
%% The functions for locks, and for states without an owner: a part of compat_api.
-module(compat_lock_calls).
-export([of_member/1, answers/0]).

%% Calls a function, notes its answer under the label, and returns it.
-type tell() :: fun((Label :: string(), module(), atom(), [term()]) -> term()).

-define(ID, <<"lock">>).
-define(EPHEMERAL, <<"ephemeral">>).
-define(UNOWNED, <<"unowned">>).
-define(WAIT, #{timeout => 9000}).

-spec of_member(tell()) -> ok.
of_member(Tell) -> calls(Tell, quorum_manager, {state_replicator, replicate_state}).

%% On a worker: [{Label, Answer}].
-spec answers() -> [{iolist(), term()}].
answers() ->
    ok = compat:start_elixir(),
    Tell = fun(Label, Module, Function, Arguments) ->
        Answer = apply(Module, Function, Arguments),
        Text = io_lib:format("~s:~s/~b~s", [Module, Function, length(Arguments), Label]),
        _ = put(?MODULE, [{Text, Answer} | get(?MODULE)]),
        Answer
    end,
    _ = put(?MODULE, []),
    ok = calls(Tell, quorate, {quorate, save_state}),
    ok = calls(Tell, 'Elixir.Quorate.QuorumManager',
               {'Elixir.Quorate.StateReplicator', replicate_state}),
    ok = with_lock(Tell, quorate, #{state => true, wait => 9000, ttl => 60000, holder => me}),
    ok = with_lock(Tell, 'Elixir.Quorate', [{state, true}, {wait, infinity}, {rf, 1}]),
    erase(?MODULE).

with_lock(Tell, Module, Options) ->
    Lock = fun(Label, Arguments) -> Tell(Label, Module, with_lock, [?ID | Arguments]) end,
    Save = fun(Held) -> Module:save_lock_state(Held, 1) end,
    _ = Lock("", [fun() -> done end]),
    _ = Lock(" nested", [fun() -> Module:with_lock(?ID, fun() -> done end) end]),
    {ok, ok} = Lock(" saves", [Save, Options]),
    _ = Lock(" with a state", [fun(Held) -> maps:with([epoch, state], Held) end, Options]),
    quorate:stop_sandbox(?ID).

calls(Tell, Locks, {States, Save}) ->
    Lock = fun(Label, Function, Arguments) -> Tell(Label, Locks, Function, Arguments) end,
    {ok, #{epoch := First}} = Lock("", acquire_lock, [?ID, ?WAIT#{ttl => 60000, holder => me}]),
    _ = Lock(" held", acquire_lock, [?ID]),
    _ = Lock(" too short", acquire_lock, [?ID, #{ttl => 1}]),
    _ = Lock("", renew_lock, [?ID, First]),
    _ = Lock("", renew_lock, [?ID, First, ?WAIT]),
    _ = Lock(" held", await_unlock, [?ID, First, #{timeout => 100}]),
    _ = Lock("", locks, []),
    _ = Lock("", locks, [#{prefix => ?ID, limit => 1, consistency => linearizable}]),
    _ = Lock("", lock_info, [?ID]),
    _ = Lock(" nobody", lock_info, [<<"nobody">>]),
    _ = Tell(" of a lock", States, Save, [?ID, 1]),
    {ok, _} = Tell(" of a lock", States, replicate_state, [?ID, First, 1, #{seq => 1}]),
    ok = Lock("", release_lock, [?ID, First]),
    _ = Lock("", await_unlock, [?ID, First]),
    _ = Lock(" released", renew_lock, [?ID, First]),
    _ = Lock(" released", lock_info, [?ID]),
    {ok, #{epoch := Second}} = Lock(" with a state", acquire_lock, [?ID]),
    ok = Lock("", release_lock, [?ID, Second, ?WAIT]),
    {ok, #{epoch := Third}} =
        Lock(" ephemeral", acquire_lock, [?EPHEMERAL, #{ephemeral => true, wait => 9000}]),
    _ = Lock(" waits in vain", acquire_lock, [?EPHEMERAL, #{wait => 100}]),
    _ = Tell(" of an ephemeral lock", States, replicate_state, [?EPHEMERAL, Third, 1, #{seq => 1}]),
    ok = Lock("", release_lock, [?EPHEMERAL, Third]),
    {ok, _} = Tell(" without an owner", States, Save, [?UNOWNED, 1]),
    _ = Lock(" without an owner", lock_info, [?UNOWNED]),
    lists:foreach(fun(Id) -> ok = Tell(" of a lock", quorate, stop_sandbox, [Id]) end,
                  [?ID, ?UNOWNED]).
