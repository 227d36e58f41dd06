%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Puts all writes of a sandbox's state into one order. A replica keeps the write with the
%% highest number, so the rule is: an older state never gets a higher number.
%%
%% An explicit write has its state already, and takes the next number. A checkpoint has to read
%% the state first, and the sandbox may write meanwhile. So a checkpoint takes a {@link mark/2}
%% before it reads, and gets the next number only if no other write has got one since:
%%
%% ```
%%   checkpoint   mark = 4 ...... reads the state ...... 4 -> 5 fails: superseded
%%   sandbox                 4 -> 5, writes
%% '''
%%
%% The numbers are two atomics of the sandbox on its owner's node. Writes run in the calling
%% process, so an idle sandbox has no process for them.
-module(quorate_writer).

-export([write/4, delete/2, mark/2, write_after/5, is_acknowledged_after/3, recover/3]).

-export_type([mark/0]).

-type mark() :: non_neg_integer().
%% The number of the latest write that has begun.

%% @doc See {@link quorate:replicate_state/4}.
-spec write(quorate:any_id(), quorate:epoch(), term(), map()) -> quorate:result(map()).
write(Id, Epoch, State, Options) when is_map(Options) ->
    case {quorate_node_table:counters(Id, Epoch), Options} of
        {{ok, Counters}, #{seq := Seq}} when is_integer(Seq), Seq > 0, Seq < 1 bsl 63 ->
            ok = quorate_node_table:raise(Counters, begun, Seq),
            send(Counters, [Id, Epoch, State], Options);
        {_, #{seq := _}} ->
            call(repeatable, [Id, Epoch, State], Options);
        {{ok, Counters}, _} ->
            Seq = quorate_node_table:next_write(Counters),
            write_next(Counters, [Id, Epoch, State], Options#{seq => Seq});
        {error, _} ->
            call(once, [Id, Epoch, State], Options)
    end;
write(_, _, _, _) ->
    {error, {badarg, options}}.

%% @doc See {@link quorate:delete_state/2}. A deletion counts as a write.
-spec delete(quorate:any_id(), quorate:epoch()) -> ok | {error, quorate:reason()}.
delete(Id, Epoch) ->
    _ = [quorate_node_table:next_write(Counters)
         || {ok, Counters} <- [quorate_node_table:counters(Id, Epoch)]],
    quorate_client:repeatable(state_replicator, delete_state, [Id, Epoch],
                              quorate_client:timeout(#{})).

%% @doc Returns the number of the latest write that has begun on this node.
-spec mark(quorate:id(), quorate:epoch()) -> mark().
mark(Id, Epoch) ->
    case quorate_node_table:counters(Id, Epoch) of
        {ok, Counters} -> quorate_node_table:writes(Counters, begun);
        error -> 0
    end.

%% @doc Writes a state that was read after `Mark' was taken, unless another write has begun
%% since then. Returns the mark after this write.
-spec write_after(mark(), quorate:id(), quorate:epoch(), term(), pos_integer()) ->
          {ok, mark()} | superseded | {error, quorate:reason()}.
write_after(Mark, Id, Epoch, State, Timeout) ->
    case quorate_node_table:counters(Id, Epoch) of
        {ok, Counters} ->
            Seq = Mark + 1,
            case quorate_node_table:replace_write(Counters, Mark, Seq)
                andalso send(Counters, [Id, Epoch, State], #{seq => Seq, timeout => Timeout}) of
                false -> superseded;
                {ok, _} -> {ok, Seq};
                {error, {stale_version, {Epoch, Stored}}} ->
                    ok = quorate_node_table:raise(Counters, begun, Stored),
                    superseded;
                {error, Reason} -> {error, Reason}
            end;
        error ->
            superseded % by a new epoch
    end.

%% @doc Returns whether a write that began after `Mark' has been acknowledged.
-spec is_acknowledged_after(mark(), quorate:id(), quorate:epoch()) -> boolean().
is_acknowledged_after(Mark, Id, Epoch) ->
    case quorate_node_table:counters(Id, Epoch) of
        {ok, Counters} -> quorate_node_table:writes(Counters, acknowledged) > Mark;
        error -> false
    end.

%% @doc Returns the state for a child that restarts under the same epoch. A write of the crashed
%% child may still be in transit, and would replace that state later. In that case the state is
%% written again, with a higher number.
-spec recover(quorate:id(), quorate:epoch(), pos_integer()) ->
          {ok, term(), quorate:version()} | {error, quorate:reason()}.
recover(Id, Epoch, Timeout) ->
    Mark = mark(Id, Epoch),
    case quorate_client:recover_state(Id, Timeout) of
        {ok, State, Version} when Mark > 0, Version < {Epoch, Mark} ->
            case write(Id, Epoch, State, #{timeout => Timeout}) of
                {ok, #{version := Written}} -> {ok, State, Written};
                {error, no_space} -> {ok, State, Version}; % a full disk must not prevent restarts
                {error, Reason} -> {error, Reason}
            end;
        Answer ->
            Answer
    end.

%% Internals

%% Members number the writes that come from other nodes, so such a write may have taken this
%% number. The caller learns that, and the next write continues after it.
write_next(Counters, [_, Epoch, _] = Args, Options) ->
    case send(Counters, Args, Options) of
        {error, {stale_version, {Epoch, Stored}}} = Stale ->
            ok = quorate_node_table:raise(Counters, begun, Stored),
            Stale;
        Answer ->
            Answer
    end.

send(Counters, Args, #{seq := Seq} = Options) ->
    case call(repeatable, Args, Options) of
        {ok, _} = Answer ->
            ok = quorate_node_table:raise(Counters, acknowledged, Seq),
            Answer;
        Error ->
            Error
    end.

call(repeatable, Args, Options) ->
    quorate_client:repeatable(state_replicator, replicate_state, Args ++ [Options],
                              quorate_client:timeout(Options));
call(once, Args, Options) ->
    quorate_client:once(state_replicator, replicate_state, Args ++ [Options],
                        quorate_client:timeout(Options)).
