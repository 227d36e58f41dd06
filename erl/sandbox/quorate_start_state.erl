%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The stored value with which the child of a sandbox starts, and who writes it afterwards.
%% A part of the sandbox's process.
%%
%% A plain state is written by its callers (quorate_writer). A chain has one writer: the child
%% itself if it is a server, else quorate_chain_writer.
-module(quorate_start_state).

-export([open/4, recover/4, value/1, hand_out/4, started/3, changed/4, take_over/4, close/2]).
-export([origin/1, vm/0]).

-export_type([value/0, start/0]).

-define(OF_THE_START, [is_suspect, unfinished_starts, follows_loss]).

-type value() :: {undefined | {ok, term()}, undefined | quorate:version()}.
-type start() :: value() | {chain, quorate_chain_store:store()}.

%% Enough for the largest state on a slow link.
-define(REVERT_MS, 70000).

%% @doc Reads the state in a start order. Raises `badarg' if this node can't, and throws
%% `{failed, Reason}' if the child must not get it.
-spec open(quorate:id(), quorate:epoch(), map(), Order :: map()) -> start().
open(Id, Epoch, Options, #{state := Stored} = Order) ->
    case {Epoch > 0 andalso quorate_chain:is_chained(Options), Stored} of
        {true, _} ->
            Store = quorate_chain_store:open(Id, Epoch, Options, Stored),
            {chain, admit(quorate_chain_store:restored(maps:get(restored_at, Order, 0), Store))};
        {false, none} -> {undefined, undefined};
        {false, {Version, Value}} -> {{ok, quorate_etf:decode(Value)}, Version}
    end.

%% @doc Reads the state for a child that restarts under the same epoch, after {@link close/2}. A
%% provisional sandbox has no acknowledged state.
-spec recover(quorate:id(), quorate:epoch(), map(), pos_integer()) ->
          {ok, start()} | {error, term()}.
recover(_, 0, _, _) ->
    {ok, {undefined, undefined}};
recover(Id, Epoch, Options, Timeout) ->
    %% A server adds the options itself, and may crash before this process has them.
    case quorate_chain:is_chained(Options) orelse quorate_writer:is_chained(Id, Epoch) of
        true -> recover_chain(Id, Epoch, Timeout);
        false ->
            case quorate_writer:recover(Id, Epoch, Timeout) of
                {ok, Value, Version} -> {ok, {{ok, Value}, Version}};
                {error, not_found} -> {ok, {undefined, undefined}};
                {error, Reason} -> {error, Reason}
            end
    end.

%% @doc Returns what a start order says about the origin of a tree (quorate_tree_origin).
-spec origin(Order :: map()) -> map().
origin(#{origin := Origin} = Order) ->
    maps:merge(Origin, maps:with([cluster, follows_loss], Order));
origin(#{}) ->
    #{}.

%% @doc After its restart, a node without a name gives the same pids to other processes.
-spec vm() -> integer().
vm() when node() =:= nonode@nohost -> erlang:phash2(quorate_os:identity());
vm() -> 0.

%% @doc Returns the state and its version. Raises `badarg' if this node can't decode the state.
-spec value(start()) -> value().
value({chain, Store}) -> {quorate_chain_store:state(Store), quorate_chain_store:version(Store)};
value(Value) -> Value.

%% @doc Gives a chain to its writer, and returns the context of the child.
-spec hand_out({quorate:id(), quorate:epoch()}, map(), quorate_spec:child(), start()) -> map().
hand_out({Id, Epoch}, Options, Child, Start) ->
    {State, Version} = value(Start),
    Context = (schema(Start))#{id => Id, epoch => Epoch, state => State, version => Version},
    Role = role(Epoch, Child),
    _ = case {Role, Start} of
            {open, {chain, Chain}} -> quorate_chain_writer:start(Id, Epoch, {Chain, Options});
            {server, _} -> quorate_writer:orphan(Id, Epoch, Version);
            _ -> ok
        end,
    ok = quorate_node_table:put_role(Id, Epoch, Role),
    case {Role, Start} of
        {server, {chain, Store}} ->
            maps:merge(Context#{chain => Store,
                                timers_held => quorate_chain_store:timers_held(Store),
                                written_by => quorate_chain_store:written_by(Store)},
                       maps:with([periodic_timers, job_options, job_states, job_status,
                                  long_request_ids | ?OF_THE_START], Options));
        {server, _} ->
            maps:merge(Context, maps:with([timers_held | ?OF_THE_START], Options));
        {open, {chain, Store}} when is_map_key(isolation, Options) ->
            Context#{timer_keys => maps:keys(quorate_chain_store:timers(Store))};
        _ -> Context
    end.

%% @doc The child gets the timers, unless it is a supervisor. The proxy of an isolated sandbox
%% asks for them itself.
-spec started(quorate:id(), map(), pid() | undefined) -> ok.
started(_, #{isolation := _}, _) ->
    ok;
started(Id, #{timers := _}, Child) when is_pid(Child) ->
    case quorate_node_table:writer(Id) of
        error -> ok;
        _ -> give_timers(Id, Child)
    end;
started(_, _, _) ->
    ok.

%% @doc Follows a change of the options. A server notices it at its next write.
-spec changed(quorate:id(), quorate:epoch(), map(), pid() | undefined) -> ok.
changed(Id, Epoch, Options, Child) ->
    case quorate_chain:is_chained(Options) of
        true ->
            ok = quorate_deployment_table:join(Id, Options),
            ok = quorate_chain_writer:start(Id, Epoch, unloaded),
            ok = quorate_chain_writer:tell(Id, {options, Options}),
            started(Id, Options, Child);
        false ->
            ok
    end.

%% @doc Continues under a new epoch, with the value of the replicas. So a timer that the child has
%% received, and no write has removed, fires again.
-spec take_over(quorate:id(), quorate:epoch(), map(), pid() | undefined) -> ok.
take_over(Id, Epoch, _, undefined) ->
    close(Id, Epoch);
take_over(Id, Epoch, Options, Child) ->
    Receiver = case quorate_chain_writer:receiver(Id, 100) of
                   {ok, _, Pid} when is_pid(Pid) -> Pid;
                   _ -> Child
               end,
    ok = quorate_chain_writer:stop(Id),
    ok = quorate_node_table:put_role(Id, Epoch, open),
    ok = changed(Id, Epoch, Options, undefined),
    started(Id, Options, Receiver).

%% @doc Ends the writer of a child that has exited. No other writer can begin until {@link
%% hand_out/4}.
-spec close(quorate:id(), quorate:epoch()) -> ok.
close(Id, Epoch) ->
    ok = quorate_node_table:put_role(Id, Epoch, closed),
    quorate_chain_writer:stop(Id).

%% Internals

give_timers(_, undefined) ->
    ok;
give_timers(Id, Pid) ->
    case quorate_process_kind:of_process(Pid) of
        supervisor -> ok;
        tree -> give_timers(Id, quorate_spec:root(Pid));
        _ -> quorate_chain_writer:tell(Id, {child, Pid})
    end.

%% A state that returns after a rollback or a restore is written before the child sees it.
admit(Opened) ->
    case quorate_chain_store:flush(?REVERT_MS, Opened) of
        {ok, Store} ->
            case quorate_chain_store:check(quorate_chain_store:origin(Store), Store) of
                ok -> Store;
                Reason -> throw({failed, Reason})
            end;
        {{error, Reason}, _} ->
            throw({failed, {rollback, Reason}})
    end.

role(_, #{start := {quorate_server, start_link, _}}) -> server;
role(0, _) -> closed;
role(_, _) -> open.

recover_chain(Id, Epoch, Timeout) ->
    case quorate_chain_store:load(Id, Epoch, #{}, Timeout) of
        {ok, Loaded, _} ->
            case quorate_chain_store:flush(Timeout, quorate_chain_store:supersede(Loaded)) of
                %% A full disk must not prevent restarts.
                {Result, Store} when Result =:= ok; Result =:= {error, no_space} ->
                    {ok, {chain, Store}};
                {Error, _} ->
                    Error
            end;
        {error, Reason} ->
            {error, Reason}
    end.

schema({chain, Store}) -> maps:with([schema], quorate_chain_store:origin(Store));
schema(_) -> #{}.
