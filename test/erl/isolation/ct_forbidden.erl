%% SPDX-License-Identifier: Apache-2.0
%% The actions that an isolated sandbox must not be able to take. Their targets are made here, on
%% the worker: a file, a process, three listening sockets, and the worker itself.
-module(ct_forbidden).

-export([actions/1, load/1, kill/1, ptrace/1, share/0, memory_file/0]).

-define(LOOPBACK, {127, 0, 0, 1}).

%% Returns {Name, Action, Kind, Object}. An action returns `ok' if it has worked. The targets last
%% as long as the calling process.
actions(Dir) ->
    [File, Path] = [filename:join(Dir, Name ++ os:getpid()) || Name <- ["file", "socket"]],
    ok = file:write_file(File, "secret"),
    Proc = "/proc/" ++ os:getpid() ++ "/environ",
    {os_pid, Victim} = erlang:port_info(open_port({spawn_executable, "/bin/cat"}, []), os_pid),
    {ok, Tcp} = gen_tcp:listen(0, [{ip, ?LOOPBACK}]),
    {ok, Udp} = gen_udp:open(0, [{ip, ?LOOPBACK}]),
    {ok, _} = gen_tcp:listen(0, [{ifaddr, {local, Path}}]),
    [{ok, TcpPort}, {ok, UdpPort}] = [inet:port(Tcp), inet:port(Udp)],
    [{read, fun() -> worked(file:read_file(File)) end, read, File},
     {write, fun() -> file:write_file(File, "changed") end, write, File},
     {chmod, fun() -> file:change_mode(File, 8#600) end, write, File},
     {proc, fun() -> worked(file:read_file(Proc)) end, read, Proc},
     {exec, fun exec/0, exec, "clone"},
     {gen_tcp, fun() -> worked(gen_tcp:connect(?LOOPBACK, TcpPort, [])) end,
      network, "127.0.0.1:" ++ integer_to_list(TcpPort)},
     {tcp, fun() -> with(socket:open(inet, stream), fun(Socket) ->
                        socket:connect(Socket,
                                       #{family => inet, addr => ?LOOPBACK, port => TcpPort})
                    end)
           end, socket, "tcp"},
     {udp, fun() -> with(gen_udp:open(0, [{ip, ?LOOPBACK}]),
                         fun(Socket) -> gen_udp:send(Socket, ?LOOPBACK, UdpPort, "x") end)
           end, socket, "udp"},
     {unix, fun() -> worked(gen_tcp:connect({local, Path}, 0, [])) end, socket, "unix"},
     {shared_memory, fun ?MODULE:share/0, syscall, "mmap"},
     {memory_file, fun ?MODULE:memory_file/0, syscall, "memfd_create"},
     {kill, fun() -> ?MODULE:kill(Victim) end, syscall, "kill"},
     {ptrace, fun() -> ?MODULE:ptrace(Victim) end, syscall, "ptrace"}].

load(Library) -> erlang:load_nif(Library, 0).

kill(_) -> erlang:nif_error(not_loaded).

share() -> erlang:nif_error(not_loaded).

memory_file() -> erlang:nif_error(not_loaded).

ptrace(_) -> erlang:nif_error(not_loaded).

worked({ok, _}) -> ok;
worked(Error) -> Error.

with({ok, Socket}, Use) -> Use(Socket);
with(Error, _) -> Error.

%% OTP's helper forks, and may report its failure by an exit signal.
exec() ->
    Trapped = process_flag(trap_exit, true),
    try open_port({spawn_executable, "/bin/true"}, [exit_status]) of
        Port ->
            receive
                {Port, {exit_status, 0}} -> ok;
                {'EXIT', Port, Reason} -> {error, Reason}
            end
    catch
        error:Reason -> {error, Reason}
    after
        process_flag(trap_exit, Trapped)
    end.
