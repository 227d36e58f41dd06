%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether other nodes can be reached, without connecting to them.
%%
%% The application would see a new connection, and so would `global': it joins the meshes of both
%% nodes, and if it can't complete the result, it cuts sound links. So a node that isn't connected
%% only gets a socket that closes before the first byte, which it doesn't log.
%% That proves nothing about cookies and certificates.
-module(quorate_port_probe).

-export([silent/2, family/0, expect/0, filter_log/2]).

%% @doc Returns the nodes that neither answer over their connection, nor have an open port.
-spec silent([node()], Ms :: pos_integer()) -> [node()].
silent(Nodes, Ms) ->
    Until = quorate_deadline:in(Ms),
    Connected = nodes(connected),
    Start = fun(Node) ->
        quorate_remote:start(fun() -> probe(Node, lists:member(Node, Connected), Ms) end)
    end,
    Tasks = [{Node, Start(Node)} || Node <- Nodes],
    [Node || {Node, Task} <- Tasks, not has_answered(Task, Until)].

%% @doc Returns the address family of this node's distribution.
-spec family() -> inet | inet6.
family() ->
    case init:get_argument(proto_dist) of
        {ok, [["inet6_" ++ _ | _] | _]} -> inet6;
        _ -> inet
    end.

%% @doc Prepares this node for the probes of others. At the level `info', OTP 29 reports the start
%% of two processes for each socket that a distribution over TLS accepts.
-spec expect() -> ok.
expect() ->
    case quorate_dist_tls:is_on() of
        true -> _ = logger:add_primary_filter(?MODULE, {fun ?MODULE:filter_log/2, none}), ok;
        false -> ok
    end.

%% @doc Runs in the process that logs. The application's own TLS connections have other ancestors.
-spec filter_log(logger:log_event(), none) -> stop | ignore.
filter_log(#{msg := {report, #{label := {supervisor, progress}}}}, _) ->
    case get('$ancestors') of
        [_ | _] = Ancestors -> verdict(lists:member(ssl_dist_sup, Ancestors));
        _ -> ignore
    end;
filter_log(_, _) ->
    ignore.

%% Internals

verdict(true) -> stop;
verdict(false) -> ignore.

has_answered(Task, Until) ->
    try quorate_remote:await(Task, quorate_deadline:left(Until)) =:= ok
    catch _:_ -> false % the port mapper may be the user's
    end.

%% This is the question of net_adm:ping/1. Neither it nor its answer opens a lost connection.
probe(Node, true, Ms) ->
    Tag = make_ref(),
    Question = {'$gen_call', {self(), Tag}, {is_auth, node()}},
    Sent = quorate_remote:send({net_kernel, Node}, Question, noconnect),
    case {Sent, lists:member(Node, nodes(connected))} of
        {ok, _} -> receive {Tag, _} -> ok after Ms -> timeout end;
        {unsent, true} -> stalled;
        {unsent, false} -> probe(Node, false, Ms)
    end;
probe(Node, false, Ms) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    {Address, Port} = locate(net_kernel:epmd_module(), Name, Host),
    Options = application:get_env(kernel, inet_dist_connect_options, []),
    case gen_tcp:connect(Address, Port, [{active, false} | Options], Ms) of
        {ok, Socket} -> gen_tcp:close(Socket);
        {error, Why} -> Why
    end.

%% As the kernel does it. A port mapper's address_please/3 is optional.
locate(Epmd, Name, Host) ->
    Resolver = case erlang:function_exported(Epmd, address_please, 3) of
                   true -> Epmd;
                   false -> erl_epmd
               end,
    case Resolver:address_please(Name, Host, family()) of
        {ok, Address, Port, _} ->
            {Address, Port};
        {ok, Address} ->
            {port, Port, _} = Epmd:port_please(Name, Address),
            {Address, Port}
    end.
