%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc One round of the search for peers: resolves the names in `peers', asks all hosts at the same
%% time, and connects to each node that has an embedded member and our cluster's name.
-module(quorate_peer_search).

-export([run/3]).

-export_type([finding/0, known/0]).

-type finding() :: {peer, node()} | {unanswered | refused, Where :: binary(), Why :: term()}.
%% What was found at each host, while its port mapper had these entries.
-type known() :: #{inet:ip_address() => {[quorate_peer_probe:entry()], [finding()]}}.

-define(DNS_MS, 3000).
%% Also for a host that sends its answers byte by byte.
-define(LIMIT_MS, 12000).
-define(CALL_MS, 3000).

%% @doc Returns the findings. A host in `Known' is asked again only if something has changed there.
-spec run([string()], #{own := node(), name := binary(), _ => _}, known()) ->
          {[finding()], known()}.
run(Names, Settings, Known) ->
    Resolved = each(fun resolve/1, Names),
    Addresses = lists:usort([Address || {_, {ok, Found}} <- Resolved, Address <- Found]),
    Hosts = each(fun(Address) -> visit(Address, Settings, Known) end, Addresses),
    {lists:usort([{unanswered, unicode:characters_to_binary(["DNS for ", Name]), Why}
                  || {Name, {unanswered, Why}} <- Resolved]
                 ++ [{unanswered, where(<<"epmd">>, Address), Why}
                     || {Address, {unanswered, Why}} <- Hosts]
                 ++ [Finding || {_, {ok, {_, Findings}}} <- Hosts, Finding <- Findings]),
     maps:from_list([{Address, Host} || {Address, {ok, Host}} <- Hosts])}.

%% Internals

each(Fun, Items) ->
    Until = quorate_deadline:in(?LIMIT_MS),
    Parent = self(),
    Jobs = [{Item, spawn_monitor(fun() -> Parent ! {self(), Fun(Item)} end)} || Item <- Items],
    [receive
         {Pid, Result} -> {Item, Result};
         {'DOWN', Ref, _, _, _} -> {Item, {unanswered, eproto}}
     after quorate_deadline:left(Until) ->
         true = exit(Pid, kill),
         {Item, {unanswered, timeout}}
     end || {Item, {Pid, Ref}} <- Jobs].

resolve(Name) ->
    case inet:parse_strict_address(Name) of
        {ok, Address} -> {ok, [Address]};
        {error, _} -> resolved(inet:getaddrs(Name, quorate_port_probe:family(), ?DNS_MS), Name)
    end.

%% The system's resolver reports a failing server as an unknown name, and so does a search through
%% several domains. So the server is asked again, for each full name.
resolved({ok, Addresses}, _) ->
    {ok, Addresses};
resolved({error, First}, Name) ->
    Absolute = lookup(Name), % also reads the search domains
    Names = [Name ++ "." ++ Domain || lists:last(Name) =/= $.,
                                      {search, Domains} <- inet:get_rc(), Domain <- Domains],
    Results = [Absolute | [Result || {_, Result} <- each(fun lookup/1, Names)]],
    Otherwise = case lists:member(First, [nxdomain, einval]) of
                    true -> {ok, []};
                    false -> {unanswered, First}
                end,
    hd([Found || {ok, [_ | _]} = Found <- Results] ++ [Late || {unanswered, _} = Late <- Results]
       ++ [Otherwise]).

lookup(Name) ->
    Type = case quorate_port_probe:family() of inet -> a; inet6 -> aaaa end,
    case inet_res:resolve(Name, in, Type, [], ?DNS_MS) of
        {ok, Message} ->
            {ok, [inet_dns:rr(Record, data) || Record <- inet_dns:msg(Message, anlist),
                                               inet_dns:rr(Record, type) =:= Type]};
        {error, {Why, _}} -> failed(Why);
        {error, Why} -> failed(Why)
    end.

%% Only a server that says so shows that a name has no addresses.
failed(nxdomain) -> {ok, []};
failed(Why) -> {unanswered, Why}.

visit(Address, Settings, Known) ->
    case {quorate_peer_probe:registered(Address), Known} of
        {{ok, Entries}, #{Address := {Entries, Findings}}} ->
            case lists:all(fun is_lasting/1, Findings) of
                true -> {ok, {Entries, Findings}};
                false -> {ok, {Entries, inspect(Address, Entries, Settings)}}
            end;
        {{ok, Entries}, _} ->
            {ok, {Entries, inspect(Address, Entries, Settings)}};
        {Failure, _} ->
            Failure
    end.

is_lasting({peer, Node}) -> lists:member(Node, nodes());
is_lasting({Kind, _, _}) -> Kind =:= refused.

%% A member is usually named after its node. If it isn't, any node of the host may be its node.
inspect(Address, All, #{own := Own, name := Cluster}) ->
    Ours = [alive(Name) || is_local(Address), Name <- [node(), Own]],
    Entries = [Entry || {_, Name, _} = Entry <- All, not lists:member(Name, Ours)],
    Members = [Entry || {c_node, _, _} = Entry <- Entries],
    {Paired, Others} =
        lists:partition(fun(Entry) -> lists:keymember(member_of(Entry), 2, Members) end,
                        Entries -- Members),
    Unpaired = without([member_of(Entry) || Entry <- Paired], Members),
    Answers = each(fun(Entry) -> ask(Address, Entry) end,
                   Paired ++ [Entry || Unpaired =/= [], Entry <- Others]),
    Unclaimed = without([alive(Member) || {_, {ok, _, _, Member}} <- Answers], Unpaired),
    Failures = [{Entry, case Answer of idle -> {unanswered, not_running}; _ -> Answer end}
                || {Entry, Answer} <- Answers, lists:member(Entry, Paired)]
        ++ [Late || Unclaimed =/= [], {_, {unanswered, _}} = Late <- Answers]
        ++ each(fun(Entry) -> quorate_peer_probe:ask(Address, Entry) end, Unclaimed),
    [connect(Node) || {_, {ok, Node, Theirs, _}} <- Answers, Theirs =:= Cluster, Node =/= node()]
        ++ [{Kind, where(Name, Address), Why} || {{_, Name, _}, {Kind, Why}} <- Failures].

%% A node that allows only certain names refuses the probe, but may be connected.
ask(Address, {_, Name, _} = Entry) ->
    case quorate_peer_probe:ask(Address, Entry) of
        {refused, _} = Refused ->
            ask_connected([Node || Node <- nodes(), alive(Node) =:= Name, is_at(Node, Address)],
                          Refused);
        Answer ->
            Answer
    end.

ask_connected([], Refused) ->
    Refused;
ask_connected([Node | _], _) ->
    {Module, Function, Args} = quorate_peer_probe:question(),
    Answer = rpc:call(Node, Module, Function, Args, ?CALL_MS), % allowed: killed at a deadline
    case quorate_peer_probe:settings(Answer) of
        {ok, Cluster, Member} -> {ok, Node, Cluster, Member};
        idle -> idle
    end.

connect(Node) ->
    case net_kernel:connect_node(Node) of
        true -> {peer, Node};
        _ -> {refused, atom_to_binary(Node), name}
    end.

is_at(Node, Address) ->
    [_, Host] = string:split(atom_to_list(Node), "@"),
    inet:getaddr(Host, quorate_port_probe:family(), ?DNS_MS) =:= {ok, Address}.

is_local({127, _, _, _}) ->
    true;
is_local(Address) ->
    case inet:getifaddrs() of
        {ok, Interfaces} ->
            lists:member(Address, [Own || {_, Options} <- Interfaces, {addr, Own} <- Options]);
        {error, _} ->
            false
    end.

without(Names, Entries) ->
    [Entry || {_, Name, _} = Entry <- Entries, not lists:member(Name, Names)].

member_of({_, Name, _}) -> <<"quorate-", Name/binary>>.

alive(Node) -> hd(binary:split(atom_to_binary(Node), <<"@">>)).

where(Name, Address) ->
    iolist_to_binary([quorate_untrusted:text(Name, 255), " at ", inet:ntoa(Address)]).
