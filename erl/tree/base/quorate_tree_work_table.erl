%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tasks and spawned processes of all trees of a virtual machine, by their owners. The
%% collector fills the table from its trace, so it also has those to which no link, monitor or state
%% leads. What such a process starts in turn has the same owner.
%%
%% The rows are `{{Owner, Pid}, Began, Function}' and `{Pid, Owner}'. A detached server is no work,
%% so its rows have the keys `{{detached, Owner}, Pid}' and `{detached, Pid}'. Without a collector
%% there is no table.
-module(quorate_tree_work_table).

-export([new/0, event/1, remove/1, is_empty/0]).
-export([of_owner/1, running/1, detached/1, has_started/1, owner/1, is_running/1]).

-export_type([row/0]).

-include("../quorate_tree_otp.hrl").

%% `Began' is monotonic, in nanoseconds.
-type row() :: {pid(), Began :: integer(), run | task | {module(), atom()}}.

%% In the collector

-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, ordered_set]),
    ok.

%% @doc The caller gets `{{?MODULE, Pid}, _, process, _, _}' when a listed process has exited.
-spec event(TraceMessage :: tuple()) -> ok.
event({_, Parent, spawn, Pid, Call, Now}) ->
    case {quorate_tree_runtime:spawned(Call), owner(Pid)} of
        {task, none} ->
            add(Pid, Parent, Now, task);
        {detached, _} ->
            add_detached(Pid, {detached, owner_for(Parent)});
        {{Module, Name}, none} ->
            case atom_to_binary(Module) of
                <<"quorate_", _/binary>> -> ok;
                _ -> add(Pid, Parent, Now, {Module, Name})
            end;
        _ ->
            ok
    end;
%% A task belongs to its caller rather than to its supervisor, which may be outside of the tree.
event({_, Caller, return_from, {?TASK_SUPERVISOR, _, _}, Result, Now}) ->
    case Result of
        {ok, Pid} when is_pid(Pid) -> add(Pid, Caller, Now, task);
        #{pid := Pid} when is_pid(Pid) -> add(Pid, Caller, Now, task);
        _ -> ok
    end;
event({_, Runner, call, {quorate_tree_trace, mark, 1}, {works_for, Wrapper}, Now}) ->
    add(Runner, Wrapper, Now, run);
event(_) ->
    ok.

-spec remove(pid()) -> ok.
remove(Pid) ->
    _ = [ets:delete(?MODULE, {Owner, Pid}) || Key <- [Pid, {detached, Pid}],
                                              {_, Owner} <- ets:take(?MODULE, Key)],
    ok.

-spec is_empty() -> boolean().
is_empty() -> ets:info(?MODULE, size) =:= 0.

%% Anywhere

%% @doc Includes the processes that have just exited.
-spec of_owner(pid()) -> [row()].
of_owner(Owner) ->
    try ets:select(?MODULE, [{{{Owner, '$1'}, '$2', '$3'}, [], [{{'$1', '$2', '$3'}}]}])
    catch error:badarg -> []
    end.

-spec running(Owner :: pid()) -> [row()].
running(Owner) -> [Row || {Pid, _, _} = Row <- of_owner(Owner), is_running(Pid)].

%% @doc Lists the named, unlinked servers that the owner has started, unless the tree carries them.
-spec detached(Owner :: pid()) -> [pid()].
detached(Owner) ->
    try ets:select(?MODULE, [{{{{detached, Owner}, '$1'}}, [], ['$1']}]) of
        Pids -> lists:filter(fun is_running/1, Pids)
    catch
        error:badarg -> []
    end.

%% @doc Returns whether {@link of_owner/1} or {@link detached/1} may list a process.
-spec has_started(Owner :: pid()) -> boolean().
has_started(Owner) -> has_rows(Owner) orelse has_rows({detached, Owner}).

-spec owner(pid()) -> pid() | none.
owner(Pid) ->
    try ets:lookup(?MODULE, Pid) of
        [{_, Owner}] -> Owner;
        [] -> none
    catch
        error:badarg -> none
    end.

%% @doc A reference is that of a socket of the module `socket'.
-spec is_running(pid() | port() | reference()) -> boolean().
is_running(Pid) when is_pid(Pid), node(Pid) =:= node() -> is_process_alive(Pid);
is_running(Pid) when is_pid(Pid) -> owner(Pid) =/= none;
is_running(Port) when is_port(Port) ->
    node(Port) =:= node() andalso is_list(erlang:port_info(Port));
is_running(Ref) -> quorate_tree_runtime:socket(Ref) =:= open.

%% Internals

%% Numbers sort before pids.
has_rows(Owner) ->
    try ets:next(?MODULE, {Owner, 0}) of
        {Owner, _} -> true;
        _ -> false
    catch
        error:badarg -> false
    end.

owner_for(Starter) ->
    case owner(Starter) of
        none -> Starter;
        Above -> Above
    end.

add_detached(Pid, Owner) ->
    _ = quorate_remote:monitor(Pid, {?MODULE, Pid}),
    true = ets:insert(?MODULE, [{{Owner, Pid}}, {{detached, Pid}, Owner}]),
    ok.

add(Pid, Starter, Began, Function) ->
    Owner = owner_for(Starter),
    _ = case owner(Pid) of
            none -> quorate_remote:monitor(Pid, {?MODULE, Pid});
            Earlier -> ets:delete(?MODULE, {Earlier, Pid})
        end,
    true = ets:insert(?MODULE, [{{Owner, Pid}, Began, Function}, {Pid, Owner}]),
    ok.
