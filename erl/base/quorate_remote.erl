%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends to, monitors and calls other nodes without blocking on a full connection.
%%
%% When a host vanishes, its connections stay open until `net_ticktime' has passed. Once about 1 MB
%% waits in one of them, the runtime suspends every process that signals through it, whatever the
%% timeout: a send, a reply, a monitor, a demonitor, a spawn. So a process that others wait for, or
%% that has a deadline, leaves such signals to a process that may block:
%%
%% <ul>
%% <li>A message goes out directly if it can, and otherwise waits in quorate_remote_server. The
%%     messages of one process to one node keep their order. Its exit may overtake them.</li>
%% <li>Monitors are set by one process for each node.</li>
%% <li>A call runs in a process of its own, which is killed at the timeout.</li>
%% </ul>
%%
%% The process flag `async_dist' is no alternative: it needs OTP 25.3, and has no limit.
-module(quorate_remote).

-compile({no_auto_import, [monitor/2, demonitor/3]}).
-compile({inline, [outcome/1, result/1]}).

-export([send/2, send/3, reply/2, flush/0, exit_reason/1]).
-export([monitor/2, demonitor/3]).
-export([call/3, erpc/5, multicall/5, any/5, request/5, run/2, start/1, await/2, await_local/2]).

-export_type([task/0]).

-type target() :: pid() | reference() | atom() | {atom(), node()}.
-type outcome() :: {ok, term()} | {error | exit | throw, term(), erlang:stacktrace()}.
-opaque task() :: {pid(), reference()} | {done, outcome()}.

%% The tags of calls.
-dialyzer({no_improper_lists, reply/2}).

-define(SERVER, quorate_remote_server).
%% In a sender's dictionary: the nodes for which its messages may be waiting, and whether it has
%% lost a message.
-define(QUEUED, '$quorate_queued_for').
-define(HAS_LOST, '$quorate_lost_message').
%% How much may wait for one node. Replies leave room for the messages of protocols.
-define(REPLY_BYTES_MAX, (64 bsl 20)).
-define(BYTES_MAX, (96 bsl 20)).
%% What a waiting message costs beside its size, since it may have a process.
-define(MESSAGE_BYTES, 4096).
-define(LOOK_MS, 5).

%% Messages

-spec send(target(), term()) -> ok.
send(To, Message) ->
    _ = send(To, Message, [nosuspend], ?BYTES_MAX),
    ok.

%% @doc As {@link send/2}, but doesn't connect. `unsent': there is no connection, or it has stalled
%% and its queue is full.
-spec send(target(), term(), noconnect) -> ok | unsent.
send(To, Message, noconnect) -> send(To, Message, [nosuspend, noconnect], ?BYTES_MAX).

%% @doc As gen_server:reply/2.
-spec reply(gen_server:from(), term()) -> ok.
reply({_, [alias | Alias] = Tag}, Reply) when node(Alias) =/= node() -> answer(Alias, {Tag, Reply});
reply({_, [alias | Alias] = Tag}, Reply) when is_reference(Alias) -> Alias ! {Tag, Reply}, ok;
reply({_, [[alias | Alias] | _] = Tag}, Reply) when is_reference(Alias) ->
    answer(Alias, {Tag, Reply});
reply({Pid, Tag}, Reply) when is_pid(Pid) -> answer(Pid, {Tag, Reply});
reply(From, Reply) -> gen_server:reply(From, Reply).

%% @doc Waits for the queued messages of the calling process, unless their connection has stalled.
%% Returns whether all of its messages have been sent.
-spec flush() -> boolean().
flush() ->
    lists:all(fun is_flushed/1, queued()) andalso get(?HAS_LOST) =:= undefined.

%% @doc Returns the reason with which a process that answers calls has to exit. Callers repeat their
%% requests after the two reasons of quorate_server.hrl, so these must not overtake a reply.
-spec exit_reason(term()) -> term().
exit_reason(Reason) ->
    case {flush(), Reason} of
        {false, {shutdown, Why}} when Why =:= quorate_handover; Why =:= quorate_delete ->
            {shutdown, {replies_unsent, Why}};
        _ ->
            Reason
    end.

%% Monitors

%% @doc As erlang:monitor/3 with the option `tag'. The monitor of a remote process is set a moment
%% later, and may report before the last messages of that process have arrived. It also reports if
%% Quorate stops on this node. It has an alias, which OTP before 25.3 leaks if its process exits
%% (OTP-18496), so a short-lived process calls {@link demonitor/3} first.
-spec monitor(target(), Tag :: term()) -> reference().
monitor(Target, Tag) ->
    case watcher(node_of(Target)) of
        Watcher when is_pid(Watcher) ->
            Ref = erlang:monitor(process, Watcher, [{alias, reply_demonitor}, {tag, Tag}]),
            Watcher ! {monitor, self(), Ref, Tag, Target},
            Ref;
        _ ->
            erlang:monitor(process, Target, [{tag, Tag}])
    end.

-spec demonitor(reference(), target(), [flush]) -> ok.
demonitor(Ref, Target, Options) ->
    true = erlang:demonitor(Ref, Options),
    case node_of(Target) of
        Node when Node =:= node() -> ok;
        Node -> gen_server:cast(?SERVER, {Node, {demonitor, Ref}})
    end.

%% Calls

%% @doc As gen_server:call/3, but a remote server sees another process as its caller.
-spec call(target(), term(), non_neg_integer()) -> term().
call(Server, Request, Ms) ->
    case node_of(Server) =:= node() of
        true ->
            gen_server:call(Server, Request, Ms);
        false ->
            try run(fun() -> gen_server:call(Server, Request, Ms) end, Ms)
            catch error:{erpc, timeout} -> exit({timeout, {?MODULE, call, [Server, Request, Ms]}})
            end
    end.

%% @doc As erpc:call/5.
-spec erpc(node(), module(), atom(), [term()], timeout()) -> term().
erpc(Node, Module, Function, Args, Timeout) when Node =:= node() ->
    call_on(Node, Module, Function, Args, Timeout);
erpc(Node, Module, Function, Args, Timeout) ->
    run(fun() -> erpc:call(Node, Module, Function, Args, Timeout) end, Timeout).

%% @doc As erpc:multicall/5.
-spec multicall([node()], module(), atom(), [term()], non_neg_integer()) ->
          [{ok | error | exit | throw, term()}].
multicall(Nodes, Module, Function, Args, Ms) ->
    Until = quorate_deadline:in(Ms),
    Tasks = [request(Node, Module, Function, Args, Ms) || Node <- Nodes],
    [try {ok, await(Task, quorate_deadline:left(Until))} catch Class:Reason -> {Class, Reason} end
     || Task <- Tasks].

%% @doc Returns whether the function returns `true' on any of the nodes in time. The first `true'
%% ends the wait, because a lost host stays connected for a while.
-spec any([node()], module(), atom(), [term()], non_neg_integer()) -> boolean().
any(Nodes, Module, Function, Args, Ms) ->
    Until = quorate_deadline:in(Ms),
    Tasks = [request(Node, Module, Function, Args, Ms) || Node <- Nodes],
    Running = maps:from_list([{Ref, Pid} || {Pid, Ref} <- Tasks, is_pid(Pid)]),
    IsTrue = lists:member({done, {ok, true}}, Tasks) orelse await_true(Running, Until),
    ok = maps:foreach(fun cancel/2, Running),
    IsTrue.

%% @doc Starts {@link erpc/5}, for {@link await/2}.
-spec request(node(), module(), atom(), [term()], timeout()) -> task().
request(Node, Module, Function, Args, Timeout) ->
    start(fun() -> call_on(Node, Module, Function, Args, Timeout) end).

%% @doc As {@link start/1} and {@link await/2}, without a search of the caller's mailbox.
-spec run(fun(() -> Result), timeout()) -> Result.
run(Fun, Timeout) ->
    try spawn_monitor(erlang, apply, [fun exit_with/1, [Fun]]) of
        {Pid, Ref} -> await(Pid, Ref, Timeout)
    catch
        error:system_limit -> Fun()
    end.

%% @doc Runs a function that may block on a connection. It needs a timeout of its own, in case the
%% caller exits. If the node has no process left, the caller runs it.
-spec start(fun(() -> term())) -> task().
start(Fun) ->
    try spawn_monitor(erlang, apply, [fun exit_with/1, [Fun]])
    catch error:system_limit -> {done, outcome(Fun)}
    end.

%% @doc Returns the result of the function, or raises its exception, or `{erpc, timeout}'.
-spec await(task(), timeout()) -> term().
await({done, Outcome}, _) -> result(Outcome);
await({Pid, Ref}, Timeout) -> await(Pid, Ref, Timeout).

%% @doc As {@link await/2}, for a function that runs on this node. As with erpc, the function
%% continues after the timeout, and an exit signal that ends it raises `{signal, Reason}'.
-spec await_local(task(), timeout()) -> term().
await_local({done, Outcome}, _) ->
    result(Outcome);
await_local({_, Ref}, Timeout) ->
    receive
        {'DOWN', Ref, process, _, {?MODULE, Outcome}} -> result(Outcome);
        {'DOWN', Ref, process, _, Reason} -> exit({signal, Reason})
    after Timeout ->
        true = erlang:demonitor(Ref, [flush]),
        error({erpc, timeout})
    end.

%% Internals: messages

answer(To, Message) ->
    _ = send(To, Message, [nosuspend], ?REPLY_BYTES_MAX),
    ok.

send(To, Message, Options, Max) ->
    Result = case get(?QUEUED) =/= undefined andalso is_behind(node_of(To)) of
                 true -> nosuspend;
                 false -> erlang:send(To, Message, Options)
             end,
    case Result of
        ok -> ok;
        noconnect -> unsent;
        nosuspend -> enqueue({To, Message, erlang:external_size(Message) + ?MESSAGE_BYTES}, Max)
    end.

%% A full queue slows its senders down while its connection makes progress.
enqueue({To, Message, _} = Item, Max) ->
    Node = node_of(To),
    case ask({add, Node, Item, Max}) of
        ok -> _ = put(?QUEUED, lists:usort([Node | queued()])), ok;
        moving -> receive after ?LOOK_MS -> enqueue(Item, Max) end;
        stalled -> _ = put(?HAS_LOST, true), unsent;
        stopped -> _ = erlang:send(To, Message, [noconnect]), ok
    end.

is_behind(Node) -> lists:member(Node, queued()) andalso progress(Node) =/= sent.

is_flushed(Node) ->
    case progress(Node) of
        moving -> receive after ?LOOK_MS -> is_flushed(Node) end;
        Progress -> Progress =:= sent
    end.

progress(Node) ->
    case ask({progress, Node}) of
        sent -> forget(Node);
        stopped -> _ = put(?HAS_LOST, true), forget(Node);
        Progress -> Progress
    end.

forget(Node) ->
    _ = case lists:delete(Node, queued()) of
            [] -> erase(?QUEUED);
            Others -> put(?QUEUED, Others)
        end,
    sent.

queued() ->
    case get(?QUEUED) of
        undefined -> [];
        Nodes -> Nodes
    end.

watcher(Node) when Node =:= node() -> none;
watcher(Node) -> ask({watcher, Node}).

ask(Request) ->
    try gen_server:call(?SERVER, Request, infinity)
    catch exit:_ -> stopped
    end.

node_of({_, Node}) -> Node;
node_of(Name) when is_atom(Name) -> node();
node_of(PidOrAlias) -> node(PidOrAlias).

%% Internals: calls

%% For a local call with a timeout erpc uses spawn_request, after which quorate_process_index has to
%% be built again. Without a timeout it runs the function in the caller.
call_on(Node, Module, Function, Args, Timeout) when Node =:= node(), Timeout =/= infinity ->
    Call = fun() -> erpc:call(Node, Module, Function, Args, infinity) end,
    try spawn_monitor(erlang, apply, [fun exit_with/1, [Call]]) of
        Task -> await_local(Task, Timeout)
    catch
        error:system_limit -> error({erpc, system_limit})
    end;
call_on(Node, Module, Function, Args, Timeout) ->
    erpc:call(Node, Module, Function, Args, Timeout).

-spec exit_with(fun(() -> term())) -> no_return().
exit_with(Fun) -> exit({?MODULE, outcome(Fun)}).

outcome(Fun) ->
    try {ok, Fun()}
    catch Class:Reason:Stack -> {Class, Reason, Stack}
    end.

await(Pid, Ref, Timeout) ->
    receive
        {'DOWN', Ref, process, _, {?MODULE, Outcome}} -> result(Outcome);
        {'DOWN', Ref, process, _, _} -> error({erpc, timeout}) % somebody has killed it
    after Timeout ->
        true = cancel(Ref, Pid),
        error({erpc, timeout})
    end.

await_true(Running, _) when map_size(Running) =:= 0 ->
    false;
await_true(Running, Until) ->
    receive
        {'DOWN', Ref, process, _, Reason} when is_map_key(Ref, Running) ->
            Reason =:= {?MODULE, {ok, true}} orelse await_true(maps:remove(Ref, Running), Until)
    after quorate_deadline:left(Until) ->
        false
    end.

cancel(Ref, Pid) ->
    true = erlang:demonitor(Ref, [flush]),
    exit(Pid, kill).

result({ok, Value}) -> Value;
result({Class, Reason, Stack}) -> erlang:raise(Class, Reason, Stack).
