%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the process for a call or a message: in the memory of this node if possible,
%% else by asking the cluster.
%%
%% An answer from memory says where to send, never who owns something. A process of this node is
%% found there while it lives and the lease lasts, because it is killed when the lease expires.
%% Only the child of an available sandbox keeps running, and is found without a lease. Names on
%% other nodes are cached ({@link quorate_name_cache}).
%%
%% Who asks ({@link quorate_lookup_caller}) decides how much is checked, because a check costs
%% as much as a call:
%%
%% ```
%%   for a call or a message   nothing: it fails if the process has just ended
%%   to start a process        by the cluster. Whoever has seen the last one end, here or
%%                             elsewhere, may start the next one at once
%%   otherwise                 whether a process of this node lives
%% '''
-module(quorate_lookup).

-export([set/1, is_in_memory/0, name/1, receiver/1, own_sandbox/1, own_child/1]).

-export_type([where/0]).

%% Each call runs these.
-compile({inline, [is_in_memory/0, valid_child/1, while_leased/1]}).

-type where() :: memory | cluster.

%% @doc Sets where to look: `cluster' means never in memory.
-spec set(where()) -> ok.
set(Where) ->
    persistent_term:put(?MODULE, Where).

%% @doc Returns whether lookups may use the memory of this node.
-spec is_in_memory() -> boolean().
is_in_memory() -> persistent_term:get(?MODULE, cluster) =:= memory.

%% @doc See {@link quorate:whereis_name/1}.
-spec name(quorate:name()) -> pid() | undefined.
name(Name) ->
    case in_memory(Name) of
        undefined -> ask(Name);
        Pid -> check(quorate_lookup_caller:of_lookup(), Pid, Name)
    end.

%% @doc Returns the process that a message to this name is for.
-spec receiver(quorate:name()) -> pid() | undefined.
receiver(Name) ->
    case in_memory(Name) of
        undefined -> ask(Name);
        Pid -> Pid
    end.

%% @doc Returns the process of a sandbox that this node owns, if it lives now. An available one
%% counts without a lease, too.
-spec own_sandbox(quorate:any_id()) -> pid() | undefined.
own_sandbox(Id) ->
    %% A call may come right after the end of the child, and is to wait for the next one.
    Pid = own_child(Id),
    case is_pid(Pid) andalso is_process_alive(Pid) of
        true -> Pid;
        false -> undefined
    end.

%% @doc As {@link own_sandbox/1}, but the process may have exited. Checking that costs as much as a
%% call.
-spec own_child(quorate:any_id()) -> pid() | undefined.
own_child(Id) ->
    case is_in_memory() of
        true -> valid_child(quorate_node_table:child(Id));
        false -> undefined
    end.

valid_child({ok, Pid, available}) -> Pid;
valid_child({ok, Pid, _}) -> while_leased(Pid);
valid_child(error) -> undefined.

while_leased(Pid) ->
    case quorate_lease_end:is_ahead() of
        true -> Pid;
        false -> undefined
    end.

%% Internals

in_memory(Name) ->
    case is_in_memory() of
        true ->
            case quorate_name_monitor:find(Name) of
                undefined -> quorate_name_cache:find(Name);
                Pid -> while_leased(Pid)
            end;
        false ->
            undefined
    end.

ask(Name) ->
    Round = quorate_name_cache:round(),
    case quorate_client:whereis(Name) of
        {ok, Pid, Epoch} ->
            ok = quorate_name_cache:remember(Round, Name, Pid, Epoch),
            quorate_name_client:if_alive(Pid);
        {error, _} ->
            undefined
    end.

check(call, Pid, _) ->
    Pid;
check(start, _, Name) ->
    ask(Name);
check(other, Pid, Name) when node(Pid) =:= node() ->
    case is_process_alive(Pid) of
        true -> Pid;
        false -> ask(Name)
    end;
check(other, Pid, _) ->
    Pid.
