%% SPDX-License-Identifier: Apache-2.0
%% A pod: a node and its embedded member in a network namespace and a process namespace, with an
%% init process. Its address and node name come from its host number, its disk is a folder. It
%% runs as nobody, without a home directory, and can write only to its disk.
-module(deploy_pod).

-export([start/1, terminate/1, kill/1, await_exit/1, signal/3, is_ready/1, call/4]).

-export_type([spec/0, pod/0]).

-type spec() :: #{host := test_net:host(), disk := string(), settings := [{atom(), term()}],
                  env := [{string(), string()}], _ => _}.
-type pod() :: #{host := test_net:host(), node := node(), keeper := pid(), _ => _}.

-define(GRACE_MS, 30000).
-define(PROBE_PORT, 9471).
-define(PROBE_MS, 2000).
-define(CALL_MS, 600000).

-spec start(spec()) -> pod().
start(#{host := Host, env := Env} = Spec) ->
    Basename = proplists:get_value("RELEASE_NAME", Env, "app"),
    Pod = Spec#{node => list_to_atom(Basename ++ "@" ++ test_net:address(Host))},
    Pod#{keeper => spawn_link(fun() -> keep(open(Pod), Pod) end)}.

%% SIGTERM now, and SIGKILL after the grace period.
-spec terminate(pod()) -> ok.
terminate(#{keeper := Keeper} = Pod) ->
    ok = signal(Pod, node, "TERM"),
    _ = erlang:send_after(?GRACE_MS, Keeper, kill),
    ok.

-spec kill(pod()) -> ok.
kill(#{keeper := Keeper} = Pod) ->
    Keeper ! kill,
    _ = await_exit(Pod),
    ok.

%% Returns the exit status; `killed' after SIGKILL.
-spec await_exit(pod()) -> non_neg_integer() | killed.
await_exit(#{keeper := Keeper}) ->
    Keeper ! {await_exit, self()},
    receive {Keeper, Status} -> Status end.

-spec signal(pod(), node | member | all, string()) -> ok.
signal(Pod, Whom, Signal) ->
    Programs = maps:get(Whom, #{node => [<<"beam.smp\n">>], member => [<<"quorate\n">>],
                                all => [<<"beam.smp\n">>, <<"quorate\n">>]}),
    Pids = [Pid || Pid <- os_pids(Pod), {ok, Program} <- [file:read_file(["/proc/", Pid, "/comm"])],
                   lists:member(Program, Programs)],
    _ = os:cmd(lists:flatten(["kill -", Signal, [[" ", Pid] || Pid <- Pids]])),
    ok.

%% The readiness probe, as a kubelet makes it.
-spec is_ready(pod()) -> boolean().
is_ready(#{host := Host}) ->
    {ok, Address} = inet:parse_address(test_net:address(Host)),
    case gen_tcp:connect(Address, ?PROBE_PORT, [binary, {active, false}], ?PROBE_MS) of
        {ok, Socket} ->
            _ = gen_tcp:send(Socket, <<"GET /readyz HTTP/1.1\r\nHost: pod\r\n\r\n">>),
            Answer = gen_tcp:recv(Socket, 12, ?PROBE_MS),
            ok = gen_tcp:close(Socket),
            Answer =:= {ok, <<"HTTP/1.1 200">>};
        {error, _} ->
            false
    end.

-spec call(pod(), module(), atom(), [term()]) -> term().
call(#{node := Node}, Module, Function, Args) ->
    erpc:call(Node, Module, Function, Args, ?CALL_MS).

%% Internals

namespace(#{host := Host}) -> test_net:ns(#{name => "deploy", hosts => []}, Host).

os_pids(Pod) -> string:lexemes(os:cmd("ip netns pids " ++ namespace(Pod)), "\n").

open(#{host := Host, node := Node, disk := Disk, settings := Settings, env := Env} = Pod) ->
    Dir = filename:join(os:getenv("DEPLOY_WORK"), Disk),
    Erl = ["erl", "-noinput", "+Bd", "+S", "1", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio",
           "none", "-name", atom_to_list(Node), "-setcookie", "deploy",
           "-pa", os:getenv("DEPLOY_CODE"), os:getenv("DEPLOY_EBIN"), "-s", "deploy_app", "boot"],
    %% The disk is mounted as by a kubelet, with fsGroup.
    Init = test_dns:prefix(os:getenv("DEPLOY_WORK"), test_net:router(1))
        ++ ["bash", "-c", "exec >>\"$0.log\" 2>&1; cd /; mkdir -p \"$0\"; chgrp -R 65534 \"$0\"; "
            "chmod -R g+rwX \"$0\"; HOME=/nonexistent $DEPLOY_AS \"$@\"; exit $?", Dir],
    Probe = lists:concat(["[", test_net:address(Host), "]:", ?PROBE_PORT]),
    open_port({spawn_executable, os:find_executable("ip")},
              [{args, ["netns", "exec", namespace(Pod), "unshare", "--pid", "--fork",
                       "--kill-child", "--mount-proc"] ++ Init ++ Erl},
               {env, [{"XDG_DATA_HOME", Dir}, {"QUORATE_PROBE_LISTEN", Probe},
                      {"DEPLOY_SETTINGS", lists:flatten(io_lib:format("~w", [Settings]))} | Env]},
               exit_status]).

keep(Port, Pod) ->
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    Status = receive
                 {Port, {exit_status, Code}} -> Code;
                 kill -> _ = os:cmd("kill -KILL " ++ integer_to_list(OsPid)), killed
             end,
    ok = await_empty(Pod),
    _ = erlang:disconnect_node(maps:get(node, Pod)),
    tell_exit(Status).

tell_exit(Status) ->
    receive {await_exit, From} -> From ! {self(), Status} end,
    tell_exit(Status).

await_empty(Pod) ->
    true = test_cluster:await("the pod's processes to exit", fun() -> os_pids(Pod) =:= [] end,
                              60000),
    ok.
