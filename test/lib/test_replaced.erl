%% SPDX-License-Identifier: Apache-2.0
%% Hosts that are cut off while their replacements come up under the same node names.
%% Never may two copies of a sandbox be alive.
%%
%% Each of several clusters has one member, one sandbox and two hosts:
%%
%% ```
%%   host 1 (worker w1@127.0.0.1)  ---+
%%                                    +--- host 99 (member q1, and those of the others)
%%   host 2 (worker w1@127.0.0.1)  ---+
%% '''
%%
%% The cable of the one that owns the sandbox is pulled, and the other one starts. When the
%% first one has ended what it ran, it is the next replacement. A host has a network, processes,
%% an uptime and a boot id of its own, so that nothing shows the member that both are one
%% machine. The sandboxes write to a sink (test_sink), which no cut reaches: its record tells
%% who was alive when.
%%
%% A seed decides the moments and the uptimes. It takes root, `ip', `nft' and `unshare'.
-module(test_replaced).

-export([run/1, clear/1]).

-export_type([options/0, result/0]).

-type options() ::
    #{name := string(),              % of the net, short and nobody else's
      program := file:filename(),    % the member
      work := file:filename(),       % an empty directory
      clusters := pos_integer(),     % side by side
      rounds := pos_integer(),       % replacements in each
      seed := integer()}.
-type overlap() ::
    #{id := binary(), epoch := pos_integer(), next := pos_integer(), ms := pos_integer()}.
-type result() ::
    #{replaced := non_neg_integer(), two_owners := [overlap()], longest_gap_ms := integer()}.

-define(MEMBERS, 99).
%% Leases are short, but who hangs for a second after the end of one is still in time: on a busy
%% machine that happens, and is another fault.
-define(LEASE, ["--lease-profile", "fast", "--stop-budget-ms", "1300", "--ttl-leader-ms", "2600"]).
-define(LEASE_MS, 2600).
-define(KEEPALIVE_MS, 400).
-define(START_MS, 500).
-define(WAIT_MS, 30000).
-define(UPTIME_MAX_S, 100000).

-spec run(options()) -> {ok, result()} | {error, Why :: string()}.
run(#{name := Name, work := Work} = Options) ->
    ok = filelib:ensure_path(Work),
    case test_net:build(Name, hosts(Options)) of
        {ok, Net} ->
            Record = filename:join(Work, "record"),
            {_, Ref} = spawn_monitor(fun() -> exit({done, clusters(Net, Record, Options)}) end),
            End = receive {'DOWN', Ref, process, _, Reason} -> Reason end,
            ok = clear(Options),
            case End of
                {done, Takeovers} -> {ok, judge(Record, Takeovers)};
                _ -> error({broken, End})
            end;
        {error, Why} ->
            {error, Why}
    end.

%% All are linked: if one cannot continue, none does. Returns {Id, Epoch} of each takeover.
clusters(Net, Record, #{work := Work, clusters := Clusters, seed := Seed} = Options) ->
    Sink = filename:join(Work, "sink"),
    {ok, Server} = test_sink:start(Sink, Record),
    Self = self(),
    Runs = [spawn_link(fun() ->
                _ = rand:seed(exsss, {Seed, I, 0}),
                Self ! {self(), cluster(I, Net, Sink, Options)}
            end) || I <- lists:seq(1, Clusters)],
    Takeovers = lists:append([receive {Run, Result} -> Result end || Run <- Runs]),
    ok = test_sink:stop(Server),
    Takeovers.

%% Ends all that runs in the net, and takes it down: for whoever was ended while run/1 ran.
-spec clear(options()) -> ok.
clear(#{name := Name} = Options) ->
    Net = #{name => Name, hosts => hosts(Options)},
    _ = [os:cmd("ip netns pids " ++ test_net:ns(Net, Host) ++ " 2>/dev/null | xargs -r kill -KILL")
         || Host <- hosts(Options)],
    test_net:tear_down(Net).

hosts(#{clusters := Clusters}) ->
    [?MEMBERS | lists:seq(1, 2 * Clusters)].

%% One cluster

cluster(I, Net, Sink, #{rounds := Rounds, work := Work, program := Program}) ->
    Cookie = "cookie" ++ integer_to_list(rand:uniform(1 bsl 60)),
    Name = io_lib:format("~s/q~b", [Work, I]),
    ok = file:write_file([Name, ".cookie"], Cookie),
    ok = file:change_mode([Name, ".cookie"], 8#600),
    Address = lists:concat([test_net:address(?MEMBERS), ":", 4370 + I]),
    Node = lists:concat(["q", I, "@", test_net:address(?MEMBERS)]),
    _ = member(Net, [Program, "start", "--name", Node, "--cookie-file", [Name, ".cookie"],
                     "--data-dir", Name, "--listen", Address, "--epmd=false", "--found=true"
                     | ?LEASE],
               [Name, ".log"]),
    Context = #{net => Net, id => integer_to_binary(I), name => lists:concat(["w", I]),
                member => list_to_atom(Node), cookie => Cookie, work => Work,
                nodes => Node ++ "=" ++ Address},
    [First, _] = Hosts = [host(Host, Context) || Host <- [2 * I - 1, 2 * I]],
    ok = start(First, Context),
    ok = create(First, Sink, Context),
    {Takeovers, _} = lists:mapfoldl(fun(_, Pair) -> replace(Pair, Context) end, Hosts,
                                    lists:seq(1, Rounds)),
    lists:foreach(fun(#{peer := Peer}) -> ok = peer:stop(Peer) end, Hosts),
    Takeovers.

%% It ends with this virtual machine, if it is not ended before.
member(Net, Command, Log) ->
    Script = "exec setpriv --pdeathsig KILL \"$0\" \"$@\" 2>>\"$TEST_LOG\" </dev/null",
    open_port({spawn_executable, "/bin/sh"},
              [{args, ["-c", Script, "ip", "netns", "exec", test_net:ns(Net, ?MEMBERS)
                       | [lists:flatten(Word) || Word <- Command]]},
               {env, [{"TEST_LOG", lists:flatten(Log)}]}]).

host(Host, #{net := Net, name := Name, work := Work, cookie := Cookie, nodes := Nodes}) ->
    Boot = lists:concat([Work, "/boot", Host]),
    ok = file:write_file(Boot, boot_id()),
    %% What the mounts of a host hide is hidden there alone.
    Script = "mount --bind \"$TEST_BOOT\" /proc/sys/kernel/random/boot_id && exec \"$0\" \"$@\"",
    {ok, Peer, _} =
        peer:start_link(#{name => Name, host => "127.0.0.1", longnames => true,
                          connection => standard_io, wait_boot => ?WAIT_MS,
                          exec => {os:find_executable("ip"),
                                   ["netns", "exec", test_net:ns(Net, Host),
                                    "unshare", "--time", "--boottime",
                                    integer_to_list(rand:uniform(?UPTIME_MAX_S)),
                                    "--pid", "--fork", "--kill-child", "--mount-proc",
                                    "/bin/sh", "-c", Script, os:find_executable("erl")]},
                          args => ["+S", "1:1", "+A", "1", "+SDio", "1", "-setcookie", Cookie,
                                   "-start_epmd", "false", "-epmd_module", "quorate_epmd",
                                   "-kernel", "logger_level", "critical",
                                   "-pa", filename:dirname(code:which(?MODULE)),
                                   "-pa", filename:dirname(code:which(quorate))],
                          env => [{"QUORATE_EPMD_NODES", Nodes}, {"TEST_BOOT", Boot},
                                  {"HOME", Work}, {"ERL_CRASH_DUMP", "/dev/null"}]}),
    #{host => Host, peer => Peer}.

boot_id() ->
    [A, B, C, D, E] = [rand:uniform(1 bsl Bits) - 1 || Bits <- [32, 16, 16, 16, 48]],
    io_lib:format("~8.16.0b-~4.16.0b-~4.16.0b-~4.16.0b-~12.16.0b~n", [A, B, C, D, E]).

start(#{peer := Peer}, #{member := Member}) ->
    _ = peer:call(Peer, application, load, [quorate]),
    ok = peer:call(Peer, application, set_env,
                   [[{quorate, [{member, {existing, [Member]}}, {ownership_journal, off}]}]]),
    {ok, _} = peer:call(Peer, application, ensure_all_started, [quorate], ?WAIT_MS),
    ok.

create(#{peer := Peer}, Sink, #{id := Id}) ->
    Spec = test_sink_sandbox:spec(#{sink => Sink}),
    test_cluster:await({created, Id}, fun() ->
        case peer:call(Peer, quorate, ensure_sandbox, [Id, Spec], ?WAIT_MS) of
            {ok, _} -> {true, ok};
            _ -> false
        end
    end, ?WAIT_MS).

%% At any moment between two keep-alives, and soon after.
replace([Owner, #{peer := NextPeer} = Next], #{net := Net, id := Id, member := Member} = Context) ->
    #{host := Host, peer := Peer} = Owner,
    ok = pause(rand:uniform(?KEEPALIVE_MS)),
    ok = test_net:link(Net, Host, down),
    Cut = now_ms(),
    ok = pause(rand:uniform(?START_MS)),
    ok = start(Next, Context),
    New = test_cluster:await({taken_over, Id}, fun() ->
        case {peer:call(NextPeer, quorate, sandbox, [Id], ?WAIT_MS),
              peer:call(NextPeer, quorate_node_table, list, [], ?WAIT_MS)} of
            {{ok, #{status := running, epoch := Epoch}}, [#{epoch := Epoch}]} -> {true, Epoch};
            _ -> false
        end
    end, ?WAIT_MS),
    %% By then it has ended everything by itself.
    ok = pause(max(0, Cut + ?LEASE_MS - now_ms())),
    ok = peer:call(Peer, application, stop, [quorate], ?WAIT_MS),
    _ = peer:call(Peer, erlang, disconnect_node, [Member], ?WAIT_MS),
    ok = test_net:link(Net, Host, up),
    {{Id, New}, [Next, Owner]}.

pause(Ms) -> receive after Ms -> ok end.

now_ms() -> erlang:monotonic_time(millisecond).

%% The record

%% A host that stalls may lose its lease and start the sandbox again, which is no replacement.
judge(Record, Takeovers) ->
    Seen = test_sink:fold(fun(#{kind := write, id := Id, epoch := Epoch, at := At}, All) ->
                                  maps:update_with({Id, Epoch}, fun({First, _}) -> {First, At} end,
                                                   {At, At}, All);
                             (_, All) ->
                                  All
                          end, #{}, Record),
    Owners = lists:sort(maps:to_list(Seen)),
    %% From the last breath of one to the first one of the next.
    Gaps = [{Id, Epoch, Next, (First - Last) div 1000}
            || {{{Id, Epoch}, {_, Last}}, {{Same, Next}, {First, _}}}
                   <- lists:zip(lists:droplast(Owners), tl(Owners)), Same =:= Id],
    #{replaced => length([Id || {Id, _, Next, _} <- Gaps, lists:member({Id, Next}, Takeovers)]),
      longest_gap_ms => lists:max([0 | [Ms || {_, _, _, Ms} <- Gaps]]),
      two_owners => [#{id => Id, epoch => Epoch, next => Next, ms => -Ms}
                     || {Id, Epoch, Next, Ms} <- Gaps, Ms < 0]}.
