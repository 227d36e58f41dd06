%% SPDX-License-Identifier: Apache-2.0
%% What the suites stand on: members, Erlang nodes and a port mapper of their
%% own, in a directory of their own.
%%
%% Erlang nodes are driven over their standard input and output (`peer'), so
%% this virtual machine is in none of the clusters and a node without a name, or
%% of another release, is driven in the same way. A keeper process owns all that
%% was started; whatever ends the suite ends it. If this virtual machine itself
%% is killed, members get a signal from the kernel and nodes an end of file.
-module(quorate_ct).
-behaviour(gen_server).

-export([start/1, with_postgres/1, stop/2, end_all/1, free_ports/1, top/0, program/0]).
-export([version/0]).
-export([members/2, members/3, member/4, start_member/2, failed_start/2, says/3,
         kill_member/2, is_running/2, stop_member/3, await_leader/2, log_of/2]).
-export([release/2, in_release/2, root/1, test_peer/2]).
-export([node/2, node/3, worker/4, attach/3, peers/1, others/2]).
-export([kill_node/2, signal/2, call/4, call/5, on/2,
         load/2]).
-export([ask/4, leader/2, settled/2, await_worker/3, clear/4, stop_sandboxes/2]).
-export([process/4, kill_process/3, os_pid/2, start_epmd/1, run/3, run/4, is_os_process/1]).
-export([await/2, await/3, retry/3, retry/4, take_time/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([context/0, member/0, peer/0]).

%% With `pki' all links are TLS, and `host' is localhost: see ct_tls.
-type context() :: #{keeper := pid(), work := string(), cookie := atom(),
                     epmd_port := inet:port_number(), env := [{string(), string()}],
                     host => string(), pki => file:filename(),
                     postgres => test_postgres:server()}.
%% `program': if it is not the present one.
-type member() :: #{node := node(), port := inet:port_number(), dir := string(),
                    args := [string()], program => file:filename()}.
-type peer() :: #{node := node(), peer := pid(), os_pid := pos_integer()}.

-define(WAIT_MS, 40000).
-define(CALL_MS, 60000).

%% A directory, a keeper, a port mapper.
-spec start(atom()) -> context().
start(Suite) ->
    Base = os:getenv("TMPDIR", "/tmp"),
    Unique = erlang:unique_integer([positive]),
    Name = io_lib:format("quorate-~s-~s-~b", [Suite, os:getpid(), Unique]),
    Work = filename:join(Base, lists:flatten(Name)),
    ok = filelib:ensure_dir(filename:join(Work, "x")),
    {ok, Keeper} = gen_server:start(?MODULE, [], []),
    [EpmdPort] = free_ports(1),
    Cookie = list_to_atom("cookie" ++ integer_to_list(rand:uniform(1000000000))),
    CookieFile = filename:join(Work, "cookie"),
    ok = file:write_file(CookieFile, atom_to_list(Cookie)),
    ok = file:change_mode(CookieFile, 8#600),
    Context = #{keeper => Keeper, work => Work, cookie => Cookie, epmd_port => EpmdPort,
                env => [{"ERL_EPMD_PORT", integer_to_list(EpmdPort)},
                        {"ERL_EPMD_ADDRESS", "127.0.0.1"}, {"HOME", Work},
                        {"QUORATE_FOUND", "true"}, {"QUORATE_CONFIRM", "false"},
                        {"QUORATE_UNENCRYPTED", "true"}]},
    _ = start_epmd(Context),
    case test_postgres:is_chosen() of
        true ->
            %% The cases of these suites start one new cluster after another.
            #{env := Env} = Stored = with_postgres(Context),
            Stored#{env := [{"QUORATE_POSTGRES_HOLD", "false"} | Env]};
        false -> Context
    end.

%% Starts a PostgreSQL server, in which all members from now on keep their new states.
-spec with_postgres(context()) -> context().
with_postgres(#{postgres := _} = Context) ->
    Context;
with_postgres(#{work := Work, env := Env} = Context) ->
    Server = test_postgres:new(top(), filename:join(Work, "postgres")),
    Context#{postgres => Server, env := Env ++ test_postgres:env(Server)}.

%% Ends all that runs, and keeps what it logged.
-spec stop(context(), file:filename()) -> ok.
stop(#{keeper := Keeper, work := Work} = Context, LogDir) ->
    ok = gen_server:call(Keeper, {end_all, []}, ?CALL_MS),
    ok = gen_server:stop(Keeper),
    _ = [test_postgres:kill(Server) || #{postgres := Server} <- [Context]],
    _ = [file:copy(Log, filename:join(LogDir, filename:basename(Log)))
         || Log <- filelib:wildcard(filename:join(Work, "*.log"))],
    ok = ct_tls:forget(Context),
    %% An embedded member outlives its killed node for a moment, and may still create files.
    true = await(work_deleted, fun() ->
        _ = file:del_dir_r(Work),
        not filelib:is_dir(Work)
    end),
    ok.

%% Ends all members and nodes; the port mapper stays.
-spec end_all(context()) -> ok.
end_all(#{keeper := Keeper}) ->
    gen_server:call(Keeper, {end_all, ["epmd"]}, ?CALL_MS).

%% The top of the repository.
-spec top() -> file:filename().
top() ->
    case os:getenv("QUORATE_TOP") of
        false -> top(filename:dirname(code:which(?MODULE)));
        Top -> Top
    end.

top("/") ->
    ct:fail("the top of the repository was not found; set QUORATE_TOP");
top(Dir) ->
    case filelib:is_regular(filename:join(Dir, "test/lib/otp/setup")) of
        true -> Dir;
        false -> top(filename:dirname(Dir))
    end.

%% Another build of the member (with sanitizers, say) by QUORATE_PROGRAM.
-spec program() -> file:filename().
program() ->
    os:getenv("QUORATE_PROGRAM", filename:join([top(), "priv", "quorate"])).

%% The root in which another release of OTP runs, made by test/lib/otp/setup
%% (QUORATE_OTP27_ROOT says where; _build/otp27 by default). Where it cannot be had
%% the group is skipped with the reason, and fails with QUORATE_REQUIRE_OTP27=1.
-spec release(context(), string()) -> {ok, file:filename()} | {skip, string()}.
release(Context, Release) ->
    Root = root(Release),
    Setup = filename:join(top(), "test/lib/otp/setup"),
    case run(Context, Setup, [Release, Root], #{timeout => 840000}) of
        {0, _, _} ->
            {ok, Root};
        {_, _, Why} ->
            case os:getenv("QUORATE_REQUIRE_OTP" ++ Release) of
                "1" -> ct:fail(Why);
                _ -> {skip, unicode:characters_to_list(Why)}
            end
    end.

%% For init_per_group/2 of the groups otp25 (this release) to otp29: how
%% their nodes are started is under `options'.
-spec in_release(atom(), [tuple()]) -> [tuple()] | {skip, string()}.
in_release(otp25, Config) ->
    [{options, #{}} | Config];
in_release(Group, Config) ->
    "otp" ++ Release = atom_to_list(Group),
    case release(proplists:get_value(context, Config), Release) of
        {ok, Root} -> [{options, #{root => Root}} | Config];
        Skip -> Skip
    end.

-spec root(string()) -> file:filename().
root(Release) ->
    os:getenv("QUORATE_OTP" ++ Release ++ "_ROOT", filename:join(top(), "_build/otp" ++ Release)).

-spec free_ports(pos_integer()) -> [inet:port_number()].
free_ports(Count) ->
    test_cluster:free_ports(Count).

%% Members

%% Starts a set of voters; further arguments for each.
-spec members(context(), [string()]) -> [member()].
members(Context, Names) ->
    members(Context, Names, []).

-spec members(context(), [string()], [string()]) -> [member()].
members(Context, Names, Args) ->
    Voters = lists:zip(Names, free_ports(length(Names))),
    [start_member(Context, member(Context, Name, Voters, Args)) || Name <- Names].

%% One of a set, not started.
-spec member(context(), string(), [{string(), inet:port_number()}], [string()]) -> member().
member(#{work := Work} = Context, Name, Voters, Args) ->
    {Name, Port} = lists:keyfind(Name, 1, Voters),
    Settings = [["--member", io_lib:format("~s=127.0.0.1:~b", [node_name(Context, N), P])]
                || {N, P} <- Voters, length(Voters) > 1],
    #{node => node_name(Context, Name), port => Port, dir => filename:join(Work, Name),
      args => [lists:flatten(A) || A <- lists:append(Settings)] ++ Args}.

-spec start_member(context(), member()) -> member().
start_member(Context, M) ->
    _ = process(Context, name(M), maps:get(program, M, program()), start_args(Context, M)),
    M.

start_args(#{work := Work} = Context, #{node := Node, port := Port, dir := Dir, args := Args}) ->
    ["start", "--name", atom_to_list(Node), "--cookie-file", filename:join(Work, "cookie"),
     "--data-dir", Dir, "--listen", "127.0.0.1:" ++ integer_to_list(Port)
     | ct_tls:member_args(Context, Node) ++ Args].

%% One that is expected to give up: its exit status, and what it logged.
-spec failed_start(context(), member()) -> {integer(), binary()}.
failed_start(Context, M) ->
    {Status, <<>>, Log} = run(Context, maps:get(program, M, quorate), start_args(Context, M),
                              #{timeout => 20000}),
    {Status, Log}.

%% There is one line of that event, and it names these things.
-spec says(binary(), string(), [string()]) -> ok.
says(Log, Event, Names) ->
    Mark = list_to_binary(["event=", Event, " "]),
    [Line] = [L || L <- binary:split(Log, <<"\n">>, [global]), binary:match(L, Mark) =/= nomatch],
    [] = [{Name, Line} || Name <- Names, binary:match(Line, list_to_binary(Name)) =:= nomatch],
    ok.

-spec kill_member(context(), member()) -> ok.
kill_member(Context, M) ->
    _ = stop_member(Context, M, "KILL"),
    ok.

is_running(#{keeper := Keeper}, M) ->
    gen_server:call(Keeper, {os_pid, name(M)}) =/= error.

%% The exit status (128 + signal).
-spec stop_member(context(), member(), string()) -> integer().
stop_member(Context, M, Signal) ->
    kill_process(Context, name(M), Signal).

%% What a member wrote to standard error.
-spec log_of(context(), member()) -> binary().
log_of(#{work := Work}, M) ->
    {ok, Text} = file:read_file(filename:join(Work, name(M) ++ ".log")),
    Text.

name(#{node := Node}) ->
    hd(string:split(atom_to_list(Node), "@")).

%% What a member answers to a call from a node.
-spec ask(peer(), member(), {module(), atom()}, [term()]) -> term().
ask(Peer, #{node := Node}, {M, F}, A) ->
    call(Peer, rpc, call, [Node, M, F, A, 10000]).

%% Until all these members agree on one of them as the leader and see one another;
%% gives the leader.
-spec await_leader(peer(), [member()]) -> member().
await_leader(Client, Members) ->
    Up = length(Members),
    await({leader_of, [N || #{node := N} <- Members]}, fun() ->
        case [ask(Client, M, {quorate, status}, []) || M <- Members] of
            [#{leader := L, quorum := true, members_up := Count} | _] = All
              when L =/= undefined, Count >= Up ->
                %% One that was just killed leads until that is noticed.
                Same = [Other || #{leader := Other, members_up := N} <- All, Other =:= L, N >= Up],
                Known = [M || #{node := N} = M <- Members, N =:= L],
                length(Same) =:= Up andalso Known =/= [] andalso {true, hd(Known)};
            _ ->
                false
        end
    end).

%% The barrier after a fault or a change, and before a single read: these members agree on a leader,
%% no sandbox or replica is moving, and each has applied all that the leader had committed by then.
-spec settled(peer(), [member()]) -> member().
settled(Client, Members) ->
    await(settled, fun() ->
        Leader = await_leader(Client, Members),
        case ask(Client, Leader, {quorate, status}, []) of
            #{role := leader, commit_index := Index} = Status ->
                %% Older releases lack these counts.
                maps:get(moving, Status, 0) + maps:get(states_moving, Status, 0) =:= 0
                    andalso lists:all(fun(M) -> has_applied(Client, M, Index) end, Members)
                    andalso {true, Leader};
            _ ->
                false
        end
    end).

has_applied(Client, Member, Index) ->
    case ask(Client, Member, {quorate, status}, []) of
        #{applied_index := Applied} -> Applied >= Index;
        _ -> false
    end.

%% The leader as one of these members knows it.
-spec leader(peer(), [member()]) -> {member(), Others :: [member()]}.
leader(Client, Members) ->
    #{node := Node} = await_leader(Client, Members),
    {[Leader], Others} = lists:partition(fun(#{node := N}) -> N =:= Node end, Members),
    {Leader, Others}.

%% Erlang nodes

-spec node(context(), string()) -> peer().
node(Context, Name) ->
    node(Context, Name, #{}).

%% `root': of another system, for chroot; `cookie'; `name' => false: a node that
%% is not distributed; `place': other host and kind of name; `env', `args';
%% `ebin': of another version of the application; `prefix': a command that runs `erl'.
-spec node(context(), string(), map()) -> peer().
node(#{keeper := Keeper, work := Work, env := Env, cookie := Own} = Context, Name, Options) ->
    Cookie = maps:get(cookie, Options, Own),
    {Named, More} = case maps:get(name, Options, true) of
                        true -> ct_tls:node_options(Context, Name, Options);
                        false -> {#{}, []}
                    end,
    Args = ["-setcookie", atom_to_list(Cookie), "-start_epmd", "false", "-kernel", "logger_level",
            "critical", "-kernel", "prevent_overlapping_partitions", "false"
            | paths(Options) ++ More ++ maps:get(args, Options, [])],
    Place = maps:merge(Named, maps:get(place, Options, #{})),
    {ok, Peer, Node} =
        peer:start(maps:merge(Place, (program_of(Options))#{
            connection => standard_io, wait_boot => 30000, args => Args,
            env => [{"CT_LOG", filename:join(Work, Name ++ ".log")}
                    | Env ++ maps:get(env, Options, [])]})),
    OsPid = list_to_integer(peer:call(Peer, os, getpid, [], ?CALL_MS)),
    ok = gen_server:call(Keeper, {peer, Peer, OsPid}),
    #{node => Node, peer => Peer, os_pid => OsPid}.

%% Standard error, where also its embedded member writes, goes to NAME.log.
program_of(Options) ->
    Program = case Options of
                  #{root := Root, proc := true} -> with_proc(Root) ++ erl_in(Root);
                  #{root := Root} -> erl_in(Root);
                  #{netns := Ns} ->
                      [os:find_executable("ip"), "netns", "exec", Ns, os:find_executable("erl")];
                  _ -> maps:get(prefix, Options, []) ++ [os:find_executable("erl")]
              end,
    #{exec => {"/bin/sh", ["-c", "exec \"$0\" \"$@\" 2>>\"$CT_LOG\"" | Program]}}.

%% A changed root has no /proc. The mount ends with the node.
with_proc(Root) ->
    [os:find_executable("unshare"), "--mount", "/bin/sh", "-c",
     "mount --rbind /proc \"$0/proc\" && exec \"$@\"", Root].

erl_in(Root) ->
    case filelib:is_dir(filename:join(Root, "conda-meta")) of
        true -> [filename:join(Root, "bin/erl")];
        false -> [os:find_executable("chroot"), Root, "/usr/bin/erl"]
    end.

paths(#{root := _}) ->
    [];
paths(Options) ->
    %% rebar3 compiles test/lib into a folder of its own.
    Tests = lists:usort([filename:absname(filename:dirname(code:which(Module)))
                         || Module <- [?MODULE, test_time]]),
    ["-pa" | Tests] ++ ["-pa", maps:get(ebin, Options, ebin())].

ebin() ->
    filename:absname(filename:join(code:lib_dir(quorate), "ebin")).

%% A node that runs the application with members that run by themselves.
-spec worker(context(), string(), [member()], map()) -> peer().
worker(Context, Name, Members, Capacity) ->
    attach(node(Context, Name), Members, Capacity).

%% A node that was started already becomes a worker.
-spec attach(peer(), [member()], map()) -> peer().
attach(Peer, Members, Capacity) ->
    ok = call(Peer, application, load, [quorate]),
    ok = call(Peer, application, set_env,
              [[{quorate, [{member, {existing, [N || #{node := N} <- Members]}},
                           {capacity, Capacity}]}]]),
    {ok, _} = call(Peer, application, ensure_all_started, [quorate]),
    Peer.

%% Until a worker is attached, as a member sees it; gives its row.
-spec await_worker(peer(), member(), peer()) -> map().
await_worker(Client, Member, #{node := Worker}) ->
    await({attached, Worker}, fun() ->
        case ask(Client, Member, {quorate, workers}, []) of
            Rows when is_list(Rows) ->
                case [Row || #{name := N, up := true} = Row <- Rows, N =:= Worker] of
                    [Row] -> {true, Row};
                    [] -> false
                end;
            _ ->
                false
        end
    end).

%% The other end of a case: nothing of it runs in the next one, and what a case
%% that failed left killed is there again.
-spec clear(context(), peer(), [member()],
            [#{peer := pid(), os_pid := pos_integer(), _ => _}]) -> ok.
clear(Context, Client, [M | _] = Members, Workers) ->
    _ = [start_member(Context, Killed) || Killed <- Members, not is_running(Context, Killed)],
    ok = lists:foreach(fun(W) -> kill_node(Context, W) end,
                       [W || #{peer := Peer} = W <- Workers, is_process_alive(Peer)]),
    _ = await_leader(Client, Members),
    ok = stop_sandboxes(Client, M),
    true = await(no_worker_left, fun() ->
        [] =:= [W || #{up := true} = W <- ask(Client, M, {quorate, workers}, [])]
    end),
    _ = settled(Client, Members),
    ok.

-spec stop_sandboxes(peer(), member()) -> ok.
stop_sandboxes(Client, M) ->
    %% One whose worker died unseen has to wait for the end of a lease.
    lists:foreach(fun(#{id := Id}) ->
        true = await({stopped, Id}, fun() ->
            lists:member(ask(Client, M, {quorate, stop_sandbox}, [Id]), [ok, {error, not_found}])
        end)
    end, ask(Client, M, {quorate, sandboxes}, [])).

%% All nodes that were started and run.
-spec peers(context()) -> [peer()].
peers(#{keeper := Keeper}) ->
    [#{node => peer:call(Peer, erlang, node, []), peer => Peer, os_pid => OsPid}
     || {Peer, OsPid} <- gen_server:call(Keeper, peers)].

%% All nodes but this one, also those that are frozen and can't say their names.
-spec others(context(), peer()) -> [#{peer := pid(), os_pid := pos_integer()}].
others(#{keeper := Keeper}, #{peer := But}) ->
    [#{peer => Peer, os_pid => OsPid}
     || {Peer, OsPid} <- gen_server:call(Keeper, peers), Peer =/= But].

-spec kill_node(context(), #{peer := pid(), os_pid := pos_integer(), _ => _}) -> ok.
kill_node(_, #{peer := Peer, os_pid := OsPid}) ->
    Ref = erlang:monitor(process, Peer),
    ok = signal(OsPid, "KILL"),
    receive
        {'DOWN', Ref, process, Peer, _} -> ok
    after ?WAIT_MS -> ct:fail({still_there, OsPid})
    end.

-spec call(peer(), module(), atom(), [term()]) -> term().
call(Peer, M, F, A) ->
    call(Peer, M, F, A, ?CALL_MS).

%% `peer:call' returns `badarg' if an exit signal with a pair as its reason kills the process, as
%% the crash of a linked one does. A case that ignores the result would pass.
-spec call(peer(), module(), atom(), [term()], timeout()) -> term().
call(#{peer := Peer}, M, F, A, Timeout) ->
    case peer:call(Peer, M, F, A, Timeout) of
        badarg -> error({killed_by_exit_signal, {M, F, length(A)}});
        Result -> Result
    end.

%% Runs a function on a node, in a process of its own.
-spec on(peer(), fun(() -> Result)) -> Result.
on(Peer, Fun) ->
    call(Peer, erlang, apply, [Fun, []]).

%% The version of these sources.
-spec version() -> binary().
version() ->
    {ok, [{_, quorate, Keys}]} = file:consult(filename:join(top(), "erl/quorate.app.src")),
    list_to_binary(proplists:get_value(vsn, Keys)).

%% Gives modules to a node that sees other files than we do.
-spec load(peer(), [module()]) -> ok.
load(Peer, Modules) ->
    lists:foreach(fun(Module) ->
        {Module, Binary, File} = code:get_object_code(Module),
        {module, Module} = call(Peer, code, load_binary, [Module, File, Binary])
    end, Modules).

%% Processes of the operating system

%% Its output goes to NAME.log; it is killed when this virtual machine dies.
%% Under the name of one that has ended another may be started.
-spec process(context(), string(), file:filename(), [string()]) -> OsPid :: pos_integer().
process(#{keeper := Keeper, work := Work, env := Env}, Name, Program, Args) ->
    Log = filename:join(Work, Name ++ ".log"),
    %% A test may read the log before the shell has opened it.
    ok = file:write_file(Log, "", [append]),
    Script = "exec setpriv --pdeathsig KILL \"$0\" \"$@\" >>\"$CT_LOG\" 2>&1 </dev/null",
    gen_server:call(Keeper, {process, Name, ["-c", Script, Program | Args],
                             [{"CT_LOG", Log} | Env]}).

%% The peer that is made of a member's own dist/ and io/ (test/lib/peer), once epmd
%% knows it; QUORATE_PEER names another build.
-spec test_peer(context(), string()) -> node().
test_peer(#{work := Work} = Context, Name) ->
    Host = maps:get(host, Context, "127.0.0.1"),
    Program = os:getenv("QUORATE_PEER",
                        filename:join(top(), "_build/c/plain/peer/quorate_peer")),
    Node = Name ++ "@" ++ Host,
    Env = case Context of
              #{pki := _} -> [{"QUORATE_PEER_TLS", ct_tls:issue(Context, Node, "member")}];
              _ -> []
          end,
    #{env := Common} = Context,
    _ = process(Context#{env := Env ++ Common}, Name, Program,
                [Node, filename:join(Work, "cookie"), "127.0.0.1", "epmd"]),
    true = await({ready, Name}, fun() ->
        Log = log_of(Context, #{node => list_to_atom(Node)}),
        binary:match(Log, <<"epmd_registered">>) =/= nomatch
    end),
    list_to_atom(Node).

%% Sends a signal that ends it; the status it ends with.
-spec kill_process(context(), string(), string()) -> integer().
kill_process(#{keeper := Keeper} = Context, Name, Signal) ->
    ok = signal(os_pid(Context, Name), Signal),
    gen_server:call(Keeper, {await_exit, Name}, ?WAIT_MS).

-spec os_pid(context(), string()) -> pos_integer().
os_pid(#{keeper := Keeper}, Name) ->
    {ok, OsPid} = gen_server:call(Keeper, {os_pid, Name}),
    OsPid.

-spec start_epmd(context()) -> pos_integer().
start_epmd(#{epmd_port := Port} = Context) ->
    Epmd = os:find_executable("epmd"),
    OsPid = process(Context, "epmd", Epmd, ["-port", integer_to_list(Port)]),
    await(epmd, fun() ->
        case gen_tcp:connect({127, 0, 0, 1}, Port, []) of
            {ok, Socket} -> gen_tcp:close(Socket) =:= ok;
            {error, _} -> false
        end
    end),
    OsPid.

%% After STOP, threads run on until one of them has been scheduled and has taken the signal.
-spec signal(pos_integer(), string()) -> ok.
signal(OsPid, "STOP") ->
    ok = test_cluster:signal(OsPid, "STOP"),
    true = await({frozen, OsPid}, fun() -> not has_running_thread(OsPid) end),
    ok;
signal(OsPid, Signal) ->
    test_cluster:signal(OsPid, Signal).

has_running_thread(OsPid) ->
    Files = filelib:wildcard(lists:concat(["/proc/", OsPid, "/task/*/stat"])),
    [] =/= [File || File <- Files, {ok, Stat} <- [file:read_file(File)],
                    binary:match(Stat, [<<") R ">>, <<") S ">>]) =/= nomatch].

-spec is_os_process(pos_integer()) -> boolean().
is_os_process(OsPid) ->
    case file:read_file(io_lib:format("/proc/~b/stat", [OsPid])) of
        {ok, Text} -> binary:match(Text, <<") Z ">>) =:= nomatch;
        {error, _} -> false
    end.

%% Runs a program to its end: its exit status, standard output and error.
-spec run(context(), file:filename(), [string()]) -> {integer(), binary(), binary()}.
run(Context, Program, Args) ->
    run(Context, Program, Args, #{}).

-spec run(context(), file:filename() | quorate, [string()], map()) ->
          {integer(), binary(), binary()}.
run(Context, quorate, Args, Options) ->
    run(Context, program(), Args, Options);
run(#{work := Work, env := Env}, Program, Args, Options) ->
    Errors = filename:join(Work, io_lib:format("stderr~b", [erlang:unique_integer([positive])])),
    Script = "exec \"$0\" \"$@\" 2>\"$CT_ERRORS\" </dev/null",
    Port = open_port({spawn_executable, "/bin/sh"},
                     [{args, ["-c", Script, Program | Args]}, exit_status, binary,
                      {env, [{"CT_ERRORS", Errors} | Env ++ maps:get(env, Options, [])]}]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    {Status, Output} = output(Port, OsPid, <<>>, maps:get(timeout, Options, ?CALL_MS)),
    {ok, Text} = file:read_file(Errors),
    ok = file:delete(Errors),
    {Status, Output, Text}.

output(Port, OsPid, Text, Timeout) ->
    receive
        {Port, {data, More}} -> output(Port, OsPid, <<Text/binary, More/binary>>, Timeout);
        {Port, {exit_status, Status}} -> {Status, Text}
    after Timeout ->
        ok = signal(OsPid, "KILL"),
        ct:fail({no_end, Text})
    end.

%% Waiting

%% If the wait fails, its message has the last Seen.
-type check(Value) :: fun(() -> boolean() | {true, Value} | {last, Seen :: term()}).

-spec await(term(), check(Value)) -> true | Value.
await(What, Check) ->
    await(What, Check, ?WAIT_MS).

%% Until Check() gives true or {true, Value}.
-spec await(term(), check(Value), pos_integer()) -> true | Value.
await(What, Check, TimeoutMs) ->
    test_cluster:await(What, Check, TimeoutMs).

-spec retry(term(), [term()], fun(() -> Answer)) -> Answer.
retry(What, Reasons, Call) ->
    retry(What, Reasons, Call, ?WAIT_MS).

%% Repeats a call while it fails for one of these reasons, and returns its first other answer.
-spec retry(term(), [term()], fun(() -> Answer), pos_integer()) -> Answer.
retry(What, Reasons, Call, TimeoutMs) ->
    await(What, fun() ->
        Answer = Call(),
        not lists:member(Answer, [{error, Reason} || Reason <- Reasons]) andalso {true, Answer}
    end, TimeoutMs).

%% Milliseconds, and the result. Deadlines count whole milliseconds of this clock, so on a finer one
%% a wait of 300 ms can take 299.1.
-spec take_time(fun(() -> Result)) -> {non_neg_integer(), Result}.
take_time(Fun) ->
    Start = erlang:monotonic_time(millisecond),
    Result = Fun(),
    {erlang:monotonic_time(millisecond) - Start, Result}.

node_name(Context, Name) ->
    list_to_atom(Name ++ "@" ++ maps:get(host, Context, "127.0.0.1")).

%% The keeper

-record(state,
        {running = #{} :: #{port() => {Name :: string(), OsPid :: pos_integer()}},
         ended = #{} :: #{Name :: string() => integer()},
         waiting = [] :: [{Name :: string(), gen_server:from()}],
         peers = #{} :: #{pid() => pos_integer()}}).

init([]) ->
    {ok, #state{}}.

handle_call({process, Name, Args, Env}, _, #state{running = Running, ended = Ended} = State) ->
    error = find(Name, State),
    Port = open_port({spawn_executable, "/bin/sh"}, [{args, Args}, {env, Env}, exit_status]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    {reply, OsPid, State#state{running = Running#{Port => {Name, OsPid}},
                               ended = maps:remove(Name, Ended)}};
handle_call({os_pid, Name}, _, State) ->
    {reply, find(Name, State), State};
handle_call({peer, Peer, OsPid}, _, #state{peers = Peers} = State) ->
    _ = erlang:monitor(process, Peer),
    {reply, ok, State#state{peers = Peers#{Peer => OsPid}}};
handle_call(peers, _, #state{peers = Peers} = State) ->
    {reply, maps:to_list(Peers), State};
handle_call({await_exit, Name}, From, #state{ended = Ended, waiting = Waiting} = State) ->
    case Ended of
        #{Name := Status} -> {reply, Status, State};
        #{} -> {noreply, State#state{waiting = [{Name, From} | Waiting]}}
    end;
handle_call({end_all, Except}, _, #state{running = Running, peers = Peers} = State) ->
    Mine = [{Port, Name, OsPid} || {Port, {Name, OsPid}} <- maps:to_list(Running),
                                   not lists:member(Name, Except)],
    %% An embedded member outlives its node for a moment, and still writes to its directory.
    Below = ct_os:descendants(maps:values(Peers)),
    ok = lists:foreach(fun(OsPid) -> signal(OsPid, "KILL") end,
                       [OsPid || {_, _, OsPid} <- Mine] ++ maps:values(Peers) ++ Below),
    true = await({ended, Below}, fun() -> not lists:any(fun is_os_process/1, Below) end),
    Ended = [receive {Port, {exit_status, Status}} -> {Name, Status} end
             || {Port, Name, _} <- Mine],
    _ = [receive {'DOWN', _, process, Peer, _} -> ok end || Peer <- maps:keys(Peers)],
    {reply, ok, State#state{running = maps:without([Port || {Port, _, _} <- Mine], Running),
                            ended = maps:merge(State#state.ended, maps:from_list(Ended)),
                            peers = #{}}}.

handle_cast(_, State) ->
    {noreply, State}.

handle_info({Port, {exit_status, Status}}, State) ->
    #state{running = Running, ended = Ended, waiting = Waiting} = State,
    #{Port := {Name, _}} = Running,
    {Mine, Others} = lists:partition(fun({Waited, _}) -> Waited =:= Name end, Waiting),
    _ = [gen_server:reply(From, Status) || {_, From} <- Mine],
    {noreply, State#state{running = maps:remove(Port, Running), ended = Ended#{Name => Status},
                          waiting = Others}};
handle_info({'DOWN', _, process, Peer, _}, #state{peers = Peers} = State) ->
    {noreply, State#state{peers = maps:remove(Peer, Peers)}};
handle_info(_, State) ->
    {noreply, State}.

find(Name, #state{running = Running}) ->
    case [OsPid || {Running1, OsPid} <- maps:values(Running), Running1 =:= Name] of
        [OsPid] -> {ok, OsPid};
        [] -> error
    end.
