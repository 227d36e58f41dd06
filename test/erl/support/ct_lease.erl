%% SPDX-License-Identifier: Apache-2.0
%% The lease of a worker is a wall-clock limit: a renewal that comes too late ends the sandboxes.
-module(ct_lease).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([left/1, watch/1, assert_kept/3, assert_runs/3]).

-export_type([watch/0]).

-opaque watch() :: {quorate_ct:peer(), pid()}.

-define(LOOK_MS, 10).
%% The fence ends a lease this much before its time, at most.
-define(EARLY_MS, 20).

%% The milliseconds that are left of a worker's lease, once it has one.
-spec left(quorate_ct:peer()) -> pos_integer().
left(Worker) ->
    quorate_ct:on(Worker, fun await_left/0).

%% Notes from now on whether the renewals of a worker come in time.
-spec watch(quorate_ct:peer()) -> watch().
watch(Worker) ->
    {Worker, quorate_ct:on(Worker, fun() ->
        Now = now_ms(),
        Left = await_left(),
        spawn_opt(fun() -> look(Now + Left, -Left) end, [{priority, high}])
    end)}.

%% Compares what has survived with what a kept lease lets survive. If they differ after a late
%% renewal, the case is too slow. A lease that ends before its time is no excuse. This takes values,
%% not the calls that fetch them, so that a failed call is never taken for an overrun.
-spec assert_kept(watch(), Expected :: term(), Found :: term()) -> ok.
assert_kept(_, Same, Same) ->
    ok;
assert_kept({Worker, Watcher}, Expected, Found) ->
    RenewalLate = ?EARLY_MS + quorate_ct:on(Worker, fun() ->
        Watcher ! {late, self()},
        receive {Watcher, Ms} -> Ms end
    end),
    case RenewalLate >= 0 of
        true -> ?assertWithin(0, RenewalLate);
        false -> ?assertEqual(Expected, Found)
    end.

%% The same for the answer to a read of a sandbox, which should still have this epoch and process.
-spec assert_runs(watch(), {pos_integer(), pid()}, {ok, quorate:sandbox()}) -> ok.
assert_runs(Watch, {Epoch, Pid}, {ok, Sandbox}) ->
    Expected = #{epoch => Epoch, pid => Pid, status => running},
    assert_kept(Watch, Expected, maps:with(maps:keys(Expected), Sandbox)).

%% On the worker

now_ms() -> erlang:monotonic_time(millisecond).

await_left() ->
    quorate_ct:await(lease, fun() ->
        case quorate_lease_end:left() of
            {Left, _} -> {true, Left};
            none -> false
        end
    end).

%% `Late' is the most by which the clock has passed the last known end of the lease.
look(End, Late) ->
    Askers = receive {late, From} -> [From] after ?LOOK_MS -> [] end,
    Now = now_ms(),
    Latest = max(Late, Now - End),
    _ = [Asker ! {self(), Latest} || Asker <- Askers],
    case quorate_lease_end:left() of
        {Left, _} -> look(Now + Left, Latest);
        none -> look(End, Latest)
    end.
