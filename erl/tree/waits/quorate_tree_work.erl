%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the *work* of a server in a tree: its tasks, spawned processes, sockets and
%% unanswered requests. Work can't move, so a restore tells the server that it has ended
%% (quorate_tree_interrupted). A process that holds data is never work. This runs in that server.
-module(quorate_tree_work).

-export([read/3, is_own/1, is_work/1, holds_data/1, describe/2, event/1]).

-export_type([work/0, type/0]).

-include("../quorate_tree_waits.hrl").

-type type() :: task | process | socket | request | reply.
%% It is stored. `is_finished': the owner has got the result, or has it in its mail.
-type work() :: #{handle := term(), type := type(), name := binary(),
                  monitors := [{reference(), Tag :: term()}], is_linked := boolean(),
                  is_finished := boolean(), is_of_init := boolean(), vm => integer()}.

%% A task exits right after its result, so only the last results can belong to running tasks.
-define(RESULTS, '$quorate_tree_results').
-define(RESULTS_MAX, 64).

%% @doc Returns the work, and hints about the spawned processes that hold data.
-spec read(Running :: [{term(), #wait{}}], {Links :: [term()], Mail :: [term()]}, #known{}) ->
          {[work()], [quorate_tree_value:problem()]}.
read(Running, {Links, Mail}, #known{durable = #{links := FirstLinks, sockets := Held}} = Known) ->
    Rows = maps:from_list([{Pid, {Began, Function}}
                           || {Pid, Began, Function} <- quorate_tree_work_table:of_owner(self())]),
    Monitors = monitors(Running, Rows),
    Linked = maps:from_keys(Links, true),
    Alive = lists:filter(fun quorate_tree_work_table:is_running/1, maps:keys(Rows) ++ Held),
    Tied = maps:keys(Monitors) ++ lists:filter(fun is_own/1, Links -- FirstLinks),
    {Data, Handles} = lists:partition(fun holds_data/1, lists:usort(Alive ++ Tied)),
    Results = maps:from_keys([Ref || {Ref, _} <- Mail, is_reference(Ref)] ++ results(), true),
    Describe = fun(Handle) ->
                       {Began, Function} = maps:get(Handle, Rows, {later, unknown}),
                       Own = maps:get(Handle, Monitors, []),
                       (describe(Handle, Function))#{
                         handle => Handle, monitors => Own, is_linked => is_map_key(Handle, Linked),
                         is_finished => [Ref || {Ref, _} <- Own, is_map_key(Ref, Results)] =/= [],
                         vm => quorate_tree_runtime:vm(),
                         is_of_init => Began < Known#known.hooked
                                           orelse lists:member(Handle, FirstLinks)}
               end,
    Holders = [Pid || Pid <- Data, #{Pid := {Began, _}} <- [Rows], Began > Known#known.hooked]
        ++ (quorate_tree_work_table:detached(self()) -- map_get(made, Known#known.durable)),
    Work = lists:map(Describe, Handles),
    ok = quorate_tree_evidence:saw_work(Work, results()),
    {Work ++ requests(Running),
     lists:usort([{spawned_holder, []} || Pid <- Holders, not is_map_key(Pid, Linked)])}.

%% @doc Returns whether the target of a link or monitor is work of the calling server, or has ended.
-spec is_own(term()) -> boolean().
is_own(Pid) when is_pid(Pid) ->
    case {quorate_tree_work_table:owner(Pid) =:= self(), node(Pid) =:= node()} of
        {true, _} -> not holds_data(Pid);
        {false, true} -> is_own(Pid, process_info(Pid, parent));
        {false, false} -> false
    end;
is_own(Other) ->
    is_port(Other).

%% @doc Examines a local process that the tree has started. This may take some milliseconds.
-spec is_work(pid()) -> boolean().
is_work(Pid) ->
    lists:member(quorate_process_kind:of_process(Pid), [task, plain, ended])
        andalso not holds_data(Pid).

-spec holds_data(Handle :: term()) -> boolean().
holds_data(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    quorate_process_kind:is_behaviour_now(Pid) orelse quorate_table_index:is_owner(Pid);
holds_data(_) ->
    false.

-spec describe(Handle :: term(), task | {module(), atom()} | unknown) ->
          #{type := type(), name := binary()}.
describe(_, {Module, Function}) ->
    #{type => process, name => name(Module, Function)};
describe(Pid, task) when node(Pid) =:= node() ->
    case proc_lib:translate_initial_call(Pid) of
        {proc_lib, _, _} -> #{type => task, name => <<>>};
        {Module, Function, _} -> #{type => task, name => name(Module, Function)}
    end;
describe(_, task) -> #{type => task, name => <<>>};
describe(Pid, _) when is_pid(Pid) -> #{type => process, name => <<>>};
describe(_, _) -> #{type => socket, name => <<>>}.

%% @doc Called by the hook for each message.
-spec event(quorate_tree_otp:message()) -> ok.
event({message, {Ref, _}}) when is_reference(Ref) ->
    _ = put(?RESULTS, lists:sublist([Ref | results()], ?RESULTS_MAX)),
    ok;
event(_) ->
    ok.

%% Internals

%% The rows include a process that has just exited, whose signal may still be under way.
monitors(Running, Rows) ->
    IsOfWork = fun({_, #wait{how = How, to = To, detail = Detail}}) when ?IS_MONITOR(How) ->
                       is_map_key(To, Rows) orelse Detail =/= none andalso is_own(To);
                  (_) ->
                       false
               end,
    maps:groups_from_list(fun({_, #wait{to = To}}) -> To end,
                          fun({Ref, #wait{message = Tag}}) -> {Ref, Tag} end,
                          lists:filter(IsOfWork, Running)).

%% A gap in the trace has hidden its start.
is_own(_, undefined) -> true;
is_own(Pid, {parent, Parent}) ->
    (Parent =:= self() orelse quorate_tree_otp:is_task_of(self(), Pid)) andalso is_work(Pid).

results() ->
    case get(?RESULTS) of
        undefined -> [];
        Refs -> Refs
    end.

%% The server that was asked lives on, but its reply goes to the old process.
requests(Running) ->
    [#{handle => To, type => request, name => <<>>, monitors => [{Ref, 'DOWN'}], is_linked => false,
       is_finished => false, is_of_init => How =:= first_monitor}
     || {Ref, #wait{how = How, to = To, detail = request}} <- Running, not is_own(To)].

name(Module, Function) ->
    case atom_to_binary(Module) of
        <<"Elixir.", Short/binary>> -> <<Short/binary, ".", (atom_to_binary(Function))/binary>>;
        Whole -> <<Whole/binary, ":", (atom_to_binary(Function))/binary>>
    end.
