%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tasks and spawned processes of all trees of a virtual machine, by their owners. The
%% collector fills the table from its trace, so it also has those to which no link, monitor or state
%% leads. What such a process starts in turn has the same owner.
%%
%% The rows are `{{Owner, Pid}, Began, Function}' and `{Pid, Owner}'. A detached server is no work,
%% so its rows have the keys `{{detached, Owner}, Pid}' and `{detached, Pid}'. Without a collector
%% there is no table.
%%
%% Rows cost the collector more than a short task costs its tree, so in a stream of tasks it would
%% fall ever further behind. Once it is behind, work that has already ended gets no rows. Only its
%% owner is remembered for a moment, for the processes that it has started.
-module(quorate_tree_work_table).

-export([new/0, event/3, age/1, remove/1, is_empty/0]).
-export([of_owner/1, running/1, detached/1, has_started/1, owner/1, is_running/1]).

-export_type([row/0, ended/0]).

-include("../quorate_tree_otp.hrl").

%% `Began' is monotonic, in nanoseconds.
-type row() :: {pid(), Began :: integer(), run | task | {module(), atom()}}.

-record(ended, {newer = #{} :: #{pid() => Owner :: pid()}, older = #{} :: #{pid() => pid()}}).

-opaque ended() :: #ended{}.

-define(BEHIND_NS, 1000000).
-define(AGE_MS, 20).

%% In the collector

-spec new() -> ended().
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, ordered_set]),
    #ended{}.

%% @doc The caller gets `{{?MODULE, Pid}, _, process, _, _}' when a listed process has exited, and
%% `{?MODULE, age}' when it has to call {@link age/1}. `ListsAll': even work that ended long ago.
-spec event(TraceMessage :: tuple(), ListsAll :: boolean(), ended()) -> ended().
event(Event, ListsAll, Ended) ->
    case work(Event) of
        {Pid, Starter, _, detached} ->
            ok = add_detached(Pid, {detached, owner_for(Starter, Ended)}),
            Ended;
        {Pid, Starter, Began, Function} ->
            Owner = owner_for(Starter, Ended),
            case not ListsAll andalso has_ended(Pid, Began) of
                true -> add_ended(Pid, Owner, Ended);
                false -> ok = add({Pid, Began, Function}, Owner), Ended
            end;
        none ->
            Ended
    end.

%% @doc Forgets the older owners. That message has queued behind the last events of their work.
-spec age(ended()) -> ended().
age(#ended{newer = Newer}) ->
    _ = map_size(Newer) > 0 andalso erlang:send_after(?AGE_MS, self(), {?MODULE, age}),
    #ended{older = Newer}.

-spec remove(pid()) -> ok.
remove(Pid) ->
    _ = [ets:delete(?MODULE, {Owner, Pid}) || Key <- [Pid, {detached, Pid}],
                                              {_, Owner} <- ets:take(?MODULE, Key)],
    ok.

-spec is_empty() -> boolean().
is_empty() -> ets:info(?MODULE, size) =:= 0.

%% Anywhere

%% @doc Includes the listed processes that have just exited.
-spec of_owner(pid()) -> [row()].
of_owner(Owner) -> select(Owner, {{{Owner, '$1'}, '$2', '$3'}, [], [{{'$1', '$2', '$3'}}]}).

-spec running(Owner :: pid()) -> [row()].
running(Owner) -> [Row || {Pid, _, _} = Row <- of_owner(Owner), is_running(Pid)].

%% @doc Lists the named, unlinked servers that the owner has started, unless the tree carries them.
-spec detached(Owner :: pid()) -> [pid()].
detached(Owner) ->
    Key = {detached, Owner},
    lists:filter(fun is_running/1, select(Key, {{{Key, '$1'}}, [], ['$1']})).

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

%% Most owners have no rows, and each reading would compile a match specification for nothing.
select(Owner, Clause) ->
    case has_rows(Owner) of
        true -> try ets:select(?MODULE, [Clause]) catch error:badarg -> [] end;
        false -> []
    end.

%% Numbers sort before pids.
has_rows(Owner) ->
    try ets:next(?MODULE, {Owner, 0}) of
        {Owner, _} -> true;
        _ -> false
    catch
        error:badarg -> false
    end.

work({_, Parent, spawn, Pid, Call, Now}) ->
    case {quorate_tree_runtime:spawned(Call), owner(Pid)} of
        {task, none} ->
            {Pid, Parent, Now, task};
        {detached, _} ->
            {Pid, Parent, Now, detached};
        {{Module, Name}, none} ->
            case atom_to_binary(Module) of
                <<"quorate_", _/binary>> -> none;
                _ -> {Pid, Parent, Now, {Module, Name}}
            end;
        _ ->
            none
    end;
%% A task belongs to its caller rather than to its supervisor, which may be outside of the tree.
work({_, Caller, return_from, {?TASK_SUPERVISOR, _, _}, Result, Now}) ->
    case Result of
        {ok, Pid} when is_pid(Pid) -> {Pid, Caller, Now, task};
        #{pid := Pid} when is_pid(Pid) -> {Pid, Caller, Now, task};
        _ -> none
    end;
work({_, Runner, call, {quorate_tree_trace, mark, 1}, {works_for, Wrapper}, Now}) ->
    {Runner, Wrapper, Now, run};
work(_) ->
    none.

has_ended(Pid, Began) ->
    erlang:monotonic_time(nanosecond) - Began > ?BEHIND_NS andalso node(Pid) =:= node()
        andalso not is_process_alive(Pid).

owner_for(Starter, #ended{newer = Newer, older = Older}) ->
    case {Newer, Older} of
        {#{Starter := Owner}, _} -> Owner;
        {_, #{Starter := Owner}} -> Owner;
        _ ->
            case owner(Starter) of
                none -> Starter;
                Above -> Above
            end
    end.

add_ended(Pid, Owner, #ended{newer = Newer} = Ended) ->
    _ = Ended =:= #ended{} andalso erlang:send_after(?AGE_MS, self(), {?MODULE, age}),
    Ended#ended{newer = Newer#{Pid => Owner}}.

add_detached(Pid, Owner) ->
    _ = quorate_remote:monitor(Pid, {?MODULE, Pid}),
    true = ets:insert(?MODULE, [{{Owner, Pid}}, {{detached, Pid}, Owner}]),
    ok.

add({Pid, Began, Function}, Owner) ->
    _ = case owner(Pid) of
            none -> quorate_remote:monitor(Pid, {?MODULE, Pid});
            Earlier -> ets:delete(?MODULE, {Earlier, Pid})
        end,
    true = ets:insert(?MODULE, [{{Owner, Pid}, Began, Function}, {Pid, Owner}]),
    ok.
