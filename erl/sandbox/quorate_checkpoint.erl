%% SPDX-License-Identifier: Apache-2.0
%% @doc The default callback of checkpoints: reads the state of a sandbox's process. The start
%% function of the next owner gets the result.
%%
%% ```
%%   gen_server, Agent    its state
%%   gen_statem           {State, Data}
%%   gen_event            [{Handler, Id, State}]
%%   supervisor           #{ChildId => the child's state}
%%   DynamicSupervisor    a list of the children's states; also for Task.Supervisor, and for
%%                        the strategy simple_one_for_one
%% '''
%%
%% The supervisor's own state is left out, since it is about processes that will be gone. So is
%% a `Task', and a child that doesn't answer system messages. A child that is being restarted
%% makes the checkpoint fail: a checkpoint without the child would replace an older checkpoint
%% that has its state.
-module(quorate_checkpoint).

-export([take/2, can_suspend/1]).
-export([tree/2, tree/3, servers/1, omitted/1, read/2, read_wrapper/2, with_probe/3]).
-export([from_now/0, restarted/3]).

-export_type([tree/0, since/0]).

-type tree() :: {server | wrapper, pid()} | {named | nameless, pid(), [{Id :: term(), tree()}]}
              | task | plain | restarting.

-type since() :: start | (MonotonicSeconds :: integer()).

-type call() :: fun((Supervisor :: pid(), Request :: term(), Ms :: timeout()) -> term()).

%% @doc Returns the state of a process. Exits after `Timeout' ms.
-spec take(pid(), pos_integer()) -> term().
take(Pid, Timeout) ->
    Until = quorate_deadline:in(Timeout),
    read(tree(Pid, Until), Until).

%% @doc Returns whether {@link take/2} works while this process is suspended.
-spec can_suspend(pid()) -> boolean().
can_suspend(Pid) ->
    quorate_process_kind:of_process(Pid) =:= server.

%% @private Lists the processes of a supervision tree. The root is always asked for its state.
-spec tree(pid(), Until :: integer()) -> tree().
tree(Root, Until) ->
    case tree(Root, fun gen_server:call/3, Until) of
        Stateless when is_atom(Stateless) -> {server, Root};
        Tree -> Tree
    end.

%% @private
-spec tree(pid(), call(), Until :: integer()) -> tree().
tree(Pid, Call, Until) ->
    case quorate_process_kind:of_process(Pid) of
        supervisor -> supervisor(Pid, Call, Until);
        server -> {server, Pid};
        tree -> {wrapper, Pid};
        ended -> restarting;
        Kind -> Kind
    end.

%% @private Returns the processes that answer system messages.
-spec servers(tree()) -> [pid()].
servers({_, Pid}) -> [Pid];
servers({_, Pid, Children}) -> [Pid | [Server || {_, Tree} <- Children, Server <- servers(Tree)]];
servers(_) -> [].

%% @private Returns the paths of the children that may have a state, but can't be asked for it.
-spec omitted(tree()) -> [[term()]].
omitted(plain) -> [[]];
omitted({_, _, Children}) -> [[Id | Path] || {Id, Tree} <- Children, Path <- omitted(Tree)];
omitted(_) -> [].

%% @private
-spec read(tree(), Until :: integer()) -> term().
read({server, Pid}, Until) ->
    case get(?MODULE) of
        {Pid, Probe} -> sys:replace_state(Pid, fun(State) -> ok = Probe(), State end,
                                          quorate_deadline:left(Until));
        _ -> sys:get_state(Pid, quorate_deadline:left(Until))
    end;
read({wrapper, Pid}, Until) ->
    element(1, read_wrapper(Pid, Until));
read({named, _, Children}, Until) ->
    maps:from_list([{Id, State} || {Id, Tree} <- Children, State <- child(Id, Tree, Until)]);
read({nameless, _, Children}, Until) ->
    [State || {Id, Tree} <- Children,
              State <- unless_ended(root(Tree), fun() -> child(Id, Tree, Until) end)];
read(Stateless, _) ->
    exit({no_state, Stateless}).

%% @private Returns the snapshot of a sandbox with the option `tree', the processes that have to run
%% for it to change, and the version under which a saved call has stored just this value
%% (quorate_tree_client has the form of the call).
-spec read_wrapper(pid(), Until :: integer()) ->
          {term(), [pid()] | unknown, quorate:version() | none}.
read_wrapper(Pid, Until) ->
    Ms = quorate_deadline:timeout(Until),
    case gen_server:call(Pid, {'$quorate_tree', checkpoint, false, Ms}, Ms) of
        {_, {ok, Result}} -> Result;
        {_, {error, {badarg, state}}, _} -> exit({too_large, state}); % of an isolated tree
        {_, retry} -> exit({restarting, root});
        {_, {error, Reason}} -> exit({Reason, {?MODULE, read_wrapper, [Pid]}})
    end.

%% @private Whenever `Read' reads the state of this server, the server runs the probe.
-spec with_probe(pid() | none, Probe :: fun(() -> ok), Read :: fun(() -> Result)) -> Result.
with_probe(Server, Probe, Read) ->
    _ = put(?MODULE, {Server, Probe}),
    try Read()
    after erase(?MODULE)
    end.

%% @private Supervisors note their restarts in whole seconds.
-spec from_now() -> since().
from_now() -> erlang:monotonic_time(second) + 1.

%% @private Returns the supervisors that have restarted a child, which then has its first state.
-spec restarted(tree(), since(), Until :: integer()) -> [pid()].
restarted({_, Pid, Children}, Since, Until) ->
    Get = fun() -> restarts(sys:get_state(Pid, quorate_deadline:left(Until))) end,
    Own = [Pid || At <- unless_ended(Pid, Get), Since =:= start orelse At >= Since],
    lists:uniq(Own) ++ [Each || {_, Tree} <- Children, Each <- restarted(Tree, Since, Until)];
restarted(_, _, _) ->
    [].

%% Internals

%% In a supervisor's record they follow the intensity and the period, in all releases of OTP.
restarts(#{restarts := Times}) -> Times;
restarts(State) when is_tuple(State) -> after_limit(tuple_to_list(State));
restarts(_) -> [].

after_limit([Max, Period, Times | _]) when is_integer(Max), is_integer(Period), is_list(Times) ->
    Times;
after_limit([_ | Fields]) -> after_limit(Fields);
after_limit([]) -> [].

supervisor(Pid, Call, Until) ->
    Listed = Call(Pid, which_children, quorate_deadline:left(Until)),
    case has_ids(Pid, Listed, Until) of
        true ->
            {named, Pid, [{Id, subtree(Child, Call, Until)}
                          || {Id, Child, _, _} <- Listed, Child =/= undefined]};
        false ->
            {nameless, Pid, [{Id, Tree} || {Id, Child, _, _} <- Listed,
                                           Tree <- nameless(Child, Call, Until)]}
    end.

has_ids(_, [{Id, _, _, _} | _], _) when Id =/= undefined ->
    true;
has_ids(_, [_, _ | _] = Listed, _) ->
    lists:any(fun({Id, _, _, _}) -> Id =/= undefined end, Listed);
has_ids(Pid, _, Until) ->
    %% The state of a DynamicSupervisor is a map. That of a supervisor is a record with the
    %% strategy as its second field, in all releases of OTP.
    State = sys:get_state(Pid, quorate_deadline:left(Until)),
    is_tuple(State) andalso element(3, State) =/= simple_one_for_one.

subtree(Child, Call, Until) when is_pid(Child) -> tree(Child, Call, Until);
subtree(_, _, _) -> restarting.

%% Children without ids come and go, so a child that has just exited is left out.
nameless(Child, Call, Until) when is_pid(Child) ->
    unless_ended(Child, fun() -> [tree(Child, Call, Until)] -- [restarting] end);
nameless(_, _, _) ->
    [restarting].

child(Id, restarting, _) -> exit({restarting, Id});
child(_, Stateless, _) when is_atom(Stateless) -> [];
child(_, Tree, Until) -> [read(Tree, Until)].

root(Tree) when is_tuple(Tree) -> element(2, Tree);
root(_) -> undefined.

unless_ended(Pid, Fun) ->
    try
        Fun()
    catch
        exit:Reason ->
            case is_pid(Pid) andalso not is_process_alive(Pid) of
                true -> [];
                false -> exit(Reason)
            end
    end.
