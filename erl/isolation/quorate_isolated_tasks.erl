%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the worker does in the outside world for an isolated sandbox: the functions and the
%% connections of its policy. Each task is a process of the sandbox, so the fence kills it with the
%% lease. A task also looks at the lease itself: after a pause it may run before the fence does.
%%
%% A task sends its proxy `{quorate_isolated, {task, Pid, Result}}', or exits.
-module(quorate_isolated_tasks).

-export([function/4, connection/4, start/1]).

-type result() :: {answer, term()} | {denied, Object :: binary()} | {socket, non_neg_integer()}
                | {forbidden, Module :: binary()}.
-export_type([result/0]).

-define(CONNECT_MAX_MS, 60000).
-define(LOOPBACK_MS, 5000).
-define(SEND_MS, 60000).
%% After one direction has ended, the other direction may be idle for this long.
-define(HALF_OPEN_MS, 60000).
-define(OPTIONS, [binary, {active, false}, {nodelay, true}, {exit_on_close, false},
                  {buffer, 32768}, {send_timeout, ?SEND_MS}]).

%% @doc Calls a function of the policy with the encoded argument. An exception may contain a
%% secret, so the inside only learns that there was one.
-spec function({module(), atom(), [term()]}, binary(), #{id := quorate:id(), _ => _},
               Code :: [module()]) -> pid().
function({Module, Function, Args}, Encoded, #{id := Id} = Context, Code) ->
    start(fun() ->
        case {quorate_lease_end:is_ahead(), quorate_untrusted:decode(Encoded, [Module | Code])} of
            {false, _} ->
                {answer, {error, not_owner}};
            {true, {error, Why}} ->
                {answer, {error, {badarg, Why}}};
            {true, {ok, Argument}} ->
                try
                    {answer, {ok, apply(Module, Function, Args ++ [Argument, Context])}}
                catch
                    Class:Reason ->
                        %% As text, so that Elixir's Logger doesn't inspect it.
                        Why = io_lib:format("~0tP", [{Class, quorate_redact:term(Reason)}, 20]),
                        logger:error("quorate: ~tp:~tp failed for the isolated sandbox ~ts: "
                                     "~ts", [Module, Function, quorate_log:text(Id), Why]),
                        {answer, {error, failed}}
                end
        end
    end).

%% @doc Connects to a destination of the policy, and relays its bytes to a loopback connection.
%% The proxy passes the other end of that inside, and then sends this task `passed'.
-spec connection({address, inet:ip_address()} | {name, binary()}, inet:port_number(),
                 non_neg_integer(), quorate_policy:policy()) -> pid().
connection(Destination, Port, Ms, Policy) ->
    Proxy = self(),
    Until = quorate_deadline:now_ms() + min(Ms, ?CONNECT_MAX_MS),
    spawn_link(fun() ->
        try
            Outer = connect(addresses(Destination, Port, Until, Policy), Port, Until, nxdomain),
            {Near, Far} = loopback(),
            ok = tell(Proxy, {socket, must(inet:getfd(Far))}),
            receive passed -> ok = gen_tcp:close(Far) end,
            relay(Outer, Near)
        catch
            throw:Result -> tell(Proxy, Result)
        end
    end).

%% @doc Starts any other task.
-spec start(fun(() -> result())) -> pid().
start(Task) ->
    Proxy = self(),
    spawn_link(fun() -> tell(Proxy, Task()) end).

%% Internals

tell(Proxy, Result) ->
    Proxy ! {quorate_isolated, {task, self(), Result}},
    ok.

must({ok, Value}) -> Value;
must({error, Reason}) -> throw({answer, {error, Reason}}).

addresses({address, Address}, _, _, _) ->
    [Address];
addresses({name, Name}, Port, Until, Policy) ->
    Found = [Address || Family <- [inet, inet6],
                        {ok, Addresses} <- [inet:getaddrs(binary_to_list(Name), Family,
                                                          quorate_deadline:left(Until))],
                        Address <- Addresses],
    case [Each || Each <- Found, quorate_policy:allows_address(Name, Each, Port, Policy)] of
        [] when Found =/= [] ->
            throw({denied, iolist_to_binary([Name, $:, integer_to_binary(Port), " at ",
                                             inet:ntoa(hd(Found))])});
        Allowed ->
            Allowed
    end.

connect([], _, _, Reason) ->
    throw({answer, {error, Reason}});
connect([Address | Others], Port, Until, _) ->
    quorate_lease_end:is_ahead() orelse throw({answer, {error, enetdown}}),
    Ms = quorate_deadline:left(Until) div (1 + min(1, length(Others))),
    case gen_tcp:connect(Address, Port, [{inet_backend, inet} | ?OPTIONS], Ms) of
        {ok, Socket} -> Socket;
        {error, Reason} -> connect(Others, Port, Until, Reason)
    end.

%% The real socket must stay outside: the machine could use it after its worker has died.
loopback() ->
    Loopback = {127, 0, 0, 1},
    Listener = must(gen_tcp:listen(0, [{inet_backend, inet}, {ip, Loopback} | ?OPTIONS])),
    Far = must(gen_tcp:connect(Loopback, must(inet:port(Listener)),
                               [{inet_backend, inet}, {active, false}], ?LOOPBACK_MS)),
    Near = accept(Listener, must(inet:sockname(Far)), quorate_deadline:in(?LOOPBACK_MS)),
    ok = gen_tcp:close(Listener),
    {Near, Far}.

%% Any process of this host may have connected.
accept(Listener, Expected, Until) ->
    Socket = must(gen_tcp:accept(Listener, quorate_deadline:left(Until))),
    case inet:peername(Socket) of
        {ok, Expected} -> Socket;
        _ -> ok = gen_tcp:close(Socket), accept(Listener, Expected, Until)
    end.

%% One process for each direction, so that a full buffer blocks only its own direction.
relay(Outer, Inner) ->
    Ended = atomics:new(1, []),
    {_, Ref} = spawn_opt(fun() -> pump(Inner, Outer, Ended) end, [link, monitor]),
    ok = pump(Outer, Inner, Ended),
    receive {'DOWN', Ref, process, _, _} -> ok end,
    ok = gen_tcp:close(Outer),
    gen_tcp:close(Inner).

pump(From, To, Ended) ->
    WasHalfOpen = atomics:get(Ended, 1) > 0,
    case gen_tcp:recv(From, 0, ?HALF_OPEN_MS) of
        {ok, Bytes} ->
            case quorate_lease_end:is_ahead() andalso gen_tcp:send(To, Bytes) =:= ok of
                true -> pump(From, To, Ended);
                false -> close(From, To)
            end;
        {error, timeout} when not WasHalfOpen ->
            pump(From, To, Ended);
        {error, closed} ->
            _ = gen_tcp:shutdown(To, write),
            atomics:add(Ended, 1, 1);
        {error, _} ->
            close(From, To)
    end.

close(One, Other) ->
    ok = gen_tcp:close(One),
    gen_tcp:close(Other).
