%% SPDX-License-Identifier: Apache-2.0
%% Runs the steps of docs/operations/rotation.md, and looks at the links of nodes.
-module(ct_credentials).

-export([step/3, controller/2, relink/2, watch_links/1, await_down/2, start_calls/2, end_calls/1]).
-export([await_inspected/1, resumes_sessions/2, sign_by_intermediate/2, sign_for_servers_only/2]).
-export([sign_until/3]).

%% Runs the block of shell commands whose first line begins so, in the suite's directory.
-spec step(quorate_ct:context(), string(), [{string(), string()}]) -> binary().
step(#{work := Work} = Context, Title, Env) ->
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/operations/rotation.md")),
    {match, [Block]} = re:run(Page, ["```sh\n(# \\Q", Title, "\\E.*?)```"],
                              [dotall, {capture, [1], list}]),
    Script = "set -e; cd \"$1\"; PROGRAM=$2; quorate() { \"$PROGRAM\" \"$@\"; }\n" ++ Block,
    {0, Output, _} = quorate_ct:run(Context, "/bin/sh",
                                    ["-c", Script, "sh", Work, quorate_ct:program()],
                                    #{env => Env}),
    Output.

-spec controller(quorate_ct:peer(), node()) -> pid() | port() | undefined.
controller(Peer, Node) ->
    proplists:get_value(Node, quorate_ct:call(Peer, erlang, system_info, [dist_ctrl])).

%% Replaces the link between two nodes, with a single attempt.
-spec relink(quorate_ct:peer(), quorate_ct:peer()) -> pong | pang.
relink(#{node := From} = Peer, #{node := To} = Other) ->
    Old = controller(Other, From),
    _ = quorate_ct:call(Peer, erlang, disconnect_node, [To]),
    true = quorate_ct:await({unlinked, From, To}, fun() ->
        Old =:= undefined orelse controller(Other, From) =/= Old
    end),
    quorate_ct:call(Peer, net_adm, ping, [To]).

%% Notes when each link of a node first goes down. The clocks of the nodes are this host's.
-spec watch_links(quorate_ct:peer()) -> ok.
watch_links(Peer) ->
    quorate_ct:on(Peer, fun() ->
        Caller = self(),
        spawn(fun() ->
            ?MODULE = ets:new(?MODULE, [named_table]),
            ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
            Caller ! watching,
            note_downs()
        end),
        receive watching -> ok end
    end).

note_downs() ->
    receive
        {nodedown, Node, _} -> ets:insert_new(?MODULE, {Node, os:system_time(millisecond)});
        _ -> ok
    end,
    note_downs().

-spec await_down(quorate_ct:peer(), node()) -> UnixMs :: integer().
await_down(Peer, Node) ->
    quorate_ct:await({down, Node}, fun() ->
        case quorate_ct:call(Peer, ets, lookup, [?MODULE, Node]) of
            [{_, Time}] -> {true, Time};
            [] -> false
        end
    end).

%% Until quorate_credentials has read the certificate of the node's only link.
-spec await_inspected(quorate_ct:peer()) -> ok.
await_inspected(Peer) ->
    true = quorate_ct:await(inspected, fun() ->
        [{_, Controller}] = quorate_ct:call(Peer, erlang, system_info, [dist_ctrl]),
        State = quorate_ct:call(Peer, sys, get_state, [quorate_credentials]),
        [] =/= [ok || Link <- maps:values(element(tuple_size(State), State)),
                      {link, Found, _, _, Serial, _, _} <- [Link],
                      Found =:= Controller, is_integer(Serial)]
    end),
    ok.

%% Returns whether a node lets the holder of these files resume a session of TLS 1.2.
-spec resumes_sessions(quorate_ct:peer(), file:filename()) -> boolean().
resumes_sessions(#{node := Node} = Peer, Dir) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    {port, Port, _} = quorate_ct:call(Peer, erl_epmd, port_please, [Name, {127, 0, 0, 1}]),
    {ok, _} = application:ensure_all_started(ssl),
    Connect = fun(Reuse) ->
        {ok, Socket} = ssl:connect({127, 0, 0, 1}, Port,
                                   [Reuse, {versions, ['tlsv1.2']}, {verify, verify_none},
                                    {certfile, filename:join(Dir, "cert.pem")},
                                    {keyfile, filename:join(Dir, "key.pem")}], 30000),
        {ok, Session} = ssl:connection_information(Socket, [session_id, session_data]),
        _ = ssl:close(Socket),
        {proplists:get_value(session_id, Session), proplists:get_value(session_data, Session)}
    end,
    {Id, _} = Session = Connect({reuse_sessions, false}),
    Id =/= <<>> andalso element(1, Connect({reuse_session, Session})) =:= Id.

%% Puts an intermediate certificate between an authority and a node's certificate. The authorities
%% of `quorate pki' allow none, so this one is replaced, also in the files of its nodes.
-spec sign_by_intermediate(file:filename(), file:filename()) -> ok.
sign_by_intermediate(Dir, Pki) ->
    Key = read_key(Pki),
    Root = change_extension(read_certificate(Pki, "ca.pem"), {2, 5, 29, 19},
                            {'BasicConstraints', true, asn1_NOVALUE}),
    RootFile = filename:join(Pki, "ca.pem"),
    ok = write_certificates(RootFile, [{Root, Key}]),
    [{ok, _} = file:copy(RootFile, File) || File <- filelib:wildcard(Pki ++ "/*/ca.pem")],
    Name = {rdnSequence, [[{'AttributeTypeAndValue', {2, 5, 4, 3}, {utf8String, <<"between">>}}]]},
    OtherKey = public_key:generate_key({namedCurve, {1, 2, 840, 10045, 3, 1, 7}}),
    Public = setelement(3, element(8, Root), {'ECPoint', element(5, OtherKey)}),
    %% The serial number, the subject and its key; then the issuer.
    Between = setelement(3, setelement(7, setelement(8, Root, Public), Name), 1),
    Own = setelement(5, read_certificate(Dir, "cert.pem"), Name),
    write_certificates(filename:join(Dir, "cert.pem"),
                       [{without_key_ids(Own), OtherKey}, {without_key_ids(Between), Key}]).

without_key_ids(Certificate) ->
    setelement(11, Certificate, [Extension || {_, Id, _, _} = Extension <- element(11, Certificate),
                                              Id =/= {2, 5, 29, 14}, Id =/= {2, 5, 29, 35}]).

-spec sign_for_servers_only(file:filename(), file:filename()) -> ok.
sign_for_servers_only(Dir, Pki) ->
    Own = change_extension(read_certificate(Dir, "cert.pem"), {2, 5, 29, 37},
                           [{1, 3, 6, 1, 5, 5, 7, 3, 1}]),
    write_certificates(filename:join(Dir, "cert.pem"), [{Own, read_key(Pki)}]).

%% Gives a node's certificate another expiry.
-spec sign_until(file:filename(), file:filename(), UnixSeconds :: integer()) -> ok.
sign_until(Dir, Pki, Expiry) ->
    Own = read_certificate(Dir, "cert.pem"),
    [_, _ | Digits] = [C || C <- calendar:system_time_to_rfc3339(Expiry, [{offset, "Z"}]),
                            not lists:member(C, "-:T")],
    Validity = setelement(3, element(6, Own), {utcTime, Digits}),
    write_certificates(filename:join(Dir, "cert.pem"),
                       [{setelement(6, Own, Validity), read_key(Pki)}]).

read_key(Pki) ->
    {ok, Pem} = file:read_file(filename:join(Pki, "ca-key.pem")),
    public_key:pem_entry_decode(hd(public_key:pem_decode(Pem))).

%% Returns the signed part.
read_certificate(Dir, File) ->
    {ok, Pem} = file:read_file(filename:join(Dir, File)),
    [{'Certificate', Der, _}] = public_key:pem_decode(Pem),
    element(2, public_key:pkix_decode_cert(Der, otp)).

change_extension(Certificate, Id, Value) ->
    setelement(11, Certificate,
               lists:keystore(Id, 2, element(11, Certificate), {'Extension', Id, false, Value})).

write_certificates(File, Certificates) ->
    Entries = [{'Certificate', public_key:pkix_sign(One, Key), not_encrypted}
               || {One, Key} <- Certificates],
    file:write_file(File, public_key:pem_encode(Entries)).

%% Calls these counters in turn, each call with a write, until end_calls/1.
-spec start_calls(quorate_ct:peer(), [binary()]) -> ok.
start_calls(Peer, Ids) ->
    true = quorate_ct:on(Peer, fun() ->
        register(ct_caller, spawn(fun() -> call(Ids, 0, []) end))
    end),
    ok.

-spec end_calls(quorate_ct:peer()) -> {Count :: non_neg_integer(), Failures :: [term()]}.
end_calls(Peer) ->
    quorate_ct:on(Peer, fun() -> ct_caller ! {stop, self()}, receive {calls, All} -> All end end).

call([Id | Others], Count, Failures) ->
    receive
        {stop, From} -> From ! {calls, {Count, Failures}}
    after 20 ->
        case quorate:call(Id, add, 30000) of
            {ok, {ok, _}} -> call(Others ++ [Id], Count + 1, Failures);
            Failure -> call(Others ++ [Id], Count + 1, [{Id, Failure} | Failures])
        end
    end.
