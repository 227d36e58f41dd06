%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the changes of timers that belong to the state of a checkpoint: those that were
%% planned before the state was read, and the removal of the timers that were received by then.
%%
%% The receiver of the timers asks the writer for this cut itself, in the system message that reads
%% its state. So no message falls between the two. If a callback reads the state in another way,
%% the cut is from just before it.
-module(quorate_checkpoint_timers).

-export([read/4]).

-dialyzer({no_improper_lists, [probe/4, await_probe/4]}).

-define(LOOK_MS, 20).

%% @doc Runs the function that reads the state, in the process that saves it. Exits with `{timeout,
%% _}' if the writer or the receiver doesn't answer. `OnBlocked' runs if a callback of the
%% receiver keeps it waiting.
-spec read(quorate:id(), Timeout :: pos_integer(), fun(() -> Result), fun(() -> ok)) ->
          {Result, quorate_timers:changes()}.
read(Id, Timeout, Read, OnBlocked) ->
    case quorate_chain_writer:receiver(Id, Timeout) of
        none ->
            {Read(), #{}};
        {ok, Writer, Receiver} ->
            Saver = self(),
            Probe = fun() -> Saver ! {?MODULE, quorate_chain_writer:cut(Writer)}, ok end,
            ok = case is_pid(Receiver)
                     andalso quorate_process_kind:of_process(Receiver) =:= server of
                     true -> probe(Receiver, Probe, Timeout, OnBlocked);
                     false -> Probe()
                 end,
            Result = quorate_checkpoint:with_probe(Receiver, Probe, Read),
            {Result, last_cut({ok, #{}})};
        {error, timeout} ->
            timeout()
    end.

%% Internals

probe(Receiver, Probe, Timeout, OnBlocked) ->
    Alias = erlang:monitor(process, Receiver, [{alias, reply_demonitor}]),
    Request = {replace_state, fun(State) -> ok = Probe(), State end},
    Receiver ! {system, {self(), [alias | Alias]}, Request},
    await_probe(Alias, Receiver, {?LOOK_MS, quorate_deadline:in(Timeout)}, OnBlocked).

%% It exits as `sys:replace_state/3' does. The looks become rarer.
await_probe(Alias, Receiver, {Ms, Until}, OnBlocked) ->
    receive
        {[alias | Alias], _} -> ok;
        {'DOWN', Alias, process, _, Reason} -> exit({Reason, {sys, replace_state, [Receiver]}})
    after min(Ms, quorate_deadline:left(Until)) ->
        ok = case {quorate_deadline:left(Until), quorate_process_kind:is_blocked(Receiver)} of
                 {0, _} -> exit({timeout, {sys, replace_state, [Receiver]}});
                 {_, true} -> OnBlocked();
                 {_, false} -> ok
             end,
        await_probe(Alias, Receiver, {2 * Ms, Until}, OnBlocked)
    end.

last_cut(Last) ->
    receive {?MODULE, Cut} -> last_cut(Cut)
    after 0 ->
        case Last of
            {ok, Changes} -> Changes;
            {error, timeout} -> timeout()
        end
    end.

-spec timeout() -> no_return().
timeout() -> exit({timeout, {quorate_chain_writer, cut, []}}).
