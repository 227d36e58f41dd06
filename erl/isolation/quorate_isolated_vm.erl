%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The virtual machine of an isolated sandbox, as its proxy sees it: the port of the keeper,
%% the channel, and the socket that passes connections in. A part of the proxy's process.
-module(quorate_isolated_vm).

-export([boot/1, port/1, channel/1, code/1, enforcement/1, load_max/2]).
-export([send/2, resume_reading/1, pass_socket/2, keeper_says/1, close/2]).

-export_type([vm/0, report/0]).

-record(vm, {port :: port(),
             channel :: gen_tcp:socket() | undefined,
             connections :: socket:socket() | undefined,
             code = [] :: [binary()],
             enforcement = #{} :: map()}).

-opaque vm() :: #vm{}.
-type report() :: {violation, atom(), Object :: binary(), Count :: pos_integer()}
              | {output | failure, binary()} | {ended, Why :: term()} | none.

%% For each step. Other machines may be using the CPU.
-define(BOOT_MS, 60000).
-define(CLOSE_MS, 5000).
%% Frames in the proxy's mailbox.
-define(FRAMES, 8).
%% A machine that leaves this many of the largest frames unread for this long is ended.
-define(BACKLOG, 2).
-define(UNREAD_MS, 30000).
-define(OUTPUT_MAX, 4000).
%% For the applications and modules that a start loads.
-define(CODE_MIB, 16).

%% @doc Returns a sealed machine that has proved denials, and has seen no code of the user's. Throws
%% `{cannot_isolate, Why}'. The pid is a linked process without which the machine must not run.
%% The caller has to end its turn (quorate_keepers).
-spec boot(quorate_policy:policy()) -> {vm(), pid()}.
boot(Policy) ->
    {Keepers, Settings} = quorate_keepers:await_turn(),
    #{keeper := Keeper, arguments := Arguments} = Plan =
        quorate_isolated_host:plan(Policy, Settings),
    Port = try open_port({spawn_executable, Keeper},
                         [{args, Arguments}, {packet, 4}, binary, exit_status])
           catch error:Reason -> quorate_isolated_host:cannot("~ts: ~0tp", [Keeper, Reason])
           end,
    ok = quorate_keepers:watch(Port),
    ok = quorate_descendants:spare_port(Port),
    <<$L, Name/binary>> = await($L, #vm{port = Port}),
    Vm = connect(Name, Policy, #vm{port = Port, code = maps:get(code, Plan)}),
    booted = await(frame, Vm),
    ok = quorate_keepers:command(Port, $S, 0),
    <<$S, Abi, Limits, OsPid:32>> = await($S, Vm),
    ok = prove(Vm),
    ok = quorate_keepers:booted(OsPid),
    Found = #{landlock => Abi, seccomp => true, os_pid => OsPid, worker => node(),
              cgroup => [Limit || {Limit, Bit} <- [{memory, 1}, {cpu, 2}], Limits band Bit =/= 0]},
    {Vm#vm{enforcement = maps:merge(Found, maps:with([bubblewrap, readable], Plan))}, Keepers}.

-spec port(vm()) -> port().
port(#vm{port = Port}) -> Port.

-spec channel(vm()) -> gen_tcp:socket().
channel(#vm{channel = Channel}) when Channel =/= undefined -> Channel.

%% @doc Returns the code path for the inside.
-spec code(vm()) -> [binary()].
code(#vm{code = Code}) -> Code.

-spec enforcement(vm()) -> map().
enforcement(#vm{enforcement = Enforcement}) -> Enforcement.

%% @doc Returns the bytes of address space that a machine which has just booted has for a state.
-spec load_max(quorate_policy:policy(), vm()) -> integer().
load_max(#{memory := Memory}, #vm{enforcement = #{os_pid := OsPid}}) ->
    ((Memory - ?CODE_MIB) bsl 20) - quorate_isolated_usage:address_space(OsPid).

%% @doc After a failure the proxy gets `tcp_closed'.
-spec send(term(), vm()) -> ok.
send(Term, #vm{channel = Channel}) ->
    case gen_tcp:send(Channel, term_to_iovec(Term)) of
        ok -> ok;
        {error, _} -> self() ! {tcp_closed, Channel}, ok
    end.

%% @doc After `tcp_passive'.
-spec resume_reading(vm()) -> ok.
resume_reading(#vm{channel = Channel}) ->
    _ = inet:setopts(Channel, [{active, ?FRAMES}]),
    ok.

%% @doc Gives the machine a copy of a descriptor, without waiting.
-spec pass_socket(non_neg_integer(), vm()) -> ok | {error, emfile}.
pass_socket(Descriptor, #vm{connections = Socket}) when Socket =/= undefined ->
    Rights = #{level => socket, type => rights, data => <<Descriptor:32/native>>},
    case socket:sendmsg(Socket, #{iov => [<<0>>], ctrl => [Rights]}, 0) of
        ok -> ok;
        _ -> {error, emfile}
    end.

%% @doc Reads a message of the keeper's port.
-spec keeper_says({data, binary()} | {exit_status, integer()}) -> report().
keeper_says({data, <<$V, Count:32, Rest/binary>>}) ->
    [Kind, Object] = binary:split(Rest, <<0>>),
    {violation, kind(Kind), Object, Count};
keeper_says({data, <<$O, Text/binary>>}) -> {output, quorate_untrusted:text(Text, ?OUTPUT_MAX)};
keeper_says({data, <<$F, Text/binary>>}) -> {failure, quorate_untrusted:text(Text, ?OUTPUT_MAX)};
keeper_says({data, <<"Xmemory">>}) -> {ended, out_of_memory};
keeper_says({data, <<"Xdeadline">>}) -> {ended, lease_expired};
keeper_says({data, <<"Xexit ", Status/binary>>}) ->
    {ended, {exit_status, binary_to_integer(Status)}};
keeper_says({data, <<$X, _/binary>>}) -> {ended, killed};
keeper_says({exit_status, Status}) -> {ended, {keeper_exited, Status}};
keeper_says({data, _}) -> none.

%% @doc Has the machine killed unless it exits within `Ms'. Returns the keeper's last reports, which
%% end with `ended' once no process of the machine is left.
-spec close(non_neg_integer(), vm()) -> [report()].
close(Ms, #vm{port = Port}) ->
    close(Port, quorate_deadline:in(Ms), running).

%% Internals

kind(<<"read">>) -> read;
kind(<<"write">>) -> write;
kind(<<"exec">>) -> exec;
kind(<<"socket">>) -> socket;
kind(<<"output">>) -> output;
kind(_) -> syscall.

close(Port, Until, Phase) ->
    receive
        {Port, Message} ->
            case keeper_says(Message) of
                {ended, _} = Ended -> [Ended];
                Report -> [Report | close(Port, Until, Phase)]
            end
    after quorate_deadline:left(Until) ->
        case Phase of
            running ->
                ok = quorate_keepers:command(Port, $Q, 0),
                close(Port, quorate_deadline:in(?CLOSE_MS), killed);
            killed ->
                [{ended, killed}]
        end
    end.

connect(Name, Policy, Vm) ->
    Max = quorate_policy:state_max(Policy) + quorate_untrusted:size_max() + 4096,
    Options = [binary, {packet, 4}, {packet_size, Max}, {active, ?FRAMES}, {buffer, 65536},
               {high_watermark, ?BACKLOG * Max}, {low_watermark, Max},
               {send_timeout, ?UNREAD_MS}, {send_timeout_close, true}],
    Channel = must(gen_tcp:connect({local, Name}, 0, [{inet_backend, inet} | Options], ?BOOT_MS)),
    Connections = must(socket:open(local, stream, default)),
    _ = must(socket:connect(Connections, #{family => local, path => Name}, ?BOOT_MS)),
    Vm#vm{channel = Channel, connections = Connections}.

must(ok) -> ok;
must({ok, Socket}) -> Socket;
must({error, Reason}) -> quorate_isolated_host:cannot("no socket to the keeper: ~0tp", [Reason]).

%% The machine tries to list the root directory, and to make a socket. Both the kernel's refusals
%% and the keeper's counts have to show that.
prove(#vm{port = Port} = Vm) ->
    ok = send(prove, Vm),
    Refusals = await(frame, Vm),
    ok = quorate_keepers:command(Port, $P, 0),
    case {Refusals, await($P, Vm)} of
        {{proof, eacces, eacces}, <<$P, Reads:32, Sockets:32>>} when Reads > 0, Sockets > 0 ->
            ok;
        {{proof, eacces, eacces}, <<$P, 0:32, Sockets:32>>} when Sockets > 0 ->
            quorate_isolated_host:cannot("the keeper can't read the memory of its child, so "
                                         "denied reads would not be reported", []);
        Other ->
            quorate_isolated_host:cannot("a forbidden action was not denied: ~0tp", [Other])
    end.

await(Wanted, Vm) -> await(Wanted, Vm, quorate_deadline:in(?BOOT_MS), []).

%% The keeper explains a closed channel.
await(Wanted, #vm{port = Port, channel = Channel} = Vm, Until, Said) ->
    receive
        {Port, {data, <<Wanted, _/binary>> = Message}} ->
            Message;
        {tcp, Channel, Frame} when Wanted =:= frame ->
            case quorate_frame:decode(Frame, []) of
                {message, _, Message, _} -> Message;
                _ -> quorate_isolated_host:cannot("the runtime inside is from another release", [])
            end;
        {Port, Message} ->
            case keeper_says(Message) of
                {failure, Text} -> quorate_isolated_host:cannot("~ts", [Text]);
                {output, Text} -> await(Wanted, Vm, Until, [Said, Text]);
                {ended, Why} -> quorate_isolated_host:cannot("the virtual machine has ended during "
                                                             "its boot (~0tp): ~ts", [Why, Said]);
                _ -> await(Wanted, Vm, Until, Said)
            end
    after quorate_deadline:left(Until) ->
        quorate_isolated_host:cannot("the virtual machine did not boot in ~b ms: ~ts",
                                     [?BOOT_MS, Said])
    end.
