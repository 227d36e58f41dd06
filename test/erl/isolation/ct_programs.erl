%% SPDX-License-Identifier: Apache-2.0
%% An ordinary program in an isolated server: it compiles a module, logs, and fetches JSON by HTTPS
%% from a server of its test. That needs more machine code than the JIT's first block has.
-module(ct_programs).
-include_lib("stdlib/include/assert.hrl").

-export([check/0, log/2]).

-define(WAIT_MS, 60000).
-define(JSON, <<"{\"total\":42}">>).

%% Runs on a worker.
check() ->
    {ok, _} = application:ensure_all_started(ssl),
    {Port, Tls} = serve(),
    ok = logger:set_primary_config(level, notice),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self()}),
    Policy = ct_isolated:policy(#{network => [{"127.0.0.1", Port}], on_violation => stop}),
    ok = persistent_term:put(ct_isolated_server, #{isolation => Policy}),
    Server = {ct_isolated_server, atom_to_binary(node())},
    Run = fun(Fun) -> quorate_server:call(Server, {run, Fun}, ?WAIT_MS) end,
    try
        ?assertEqual({ok, 42}, quorate_ct:retry(first, [no_quorum],
                                                fun() -> Run(fun compiled/0) end)),
        ?assertEqual({ok, #{<<"total">> => 42}}, Run(fun() -> json(fetch(Port, Tls)) end)),
        ?assertEqual({ok, ok}, Run(fun load_all/0)),
        ?assertMatch({ok, {ok, [_ | _]}}, Run(fun inet:gethostname/0)),
        {ok, ok} = Run(fun() -> logger:warning("paid ~.2f for ~0p", [1.5, #{tea => 2}]) end),
        receive {logged, Text} -> ?assertMatch({match, _}, re:run(Text, "1.50 for #{tea => 2}"))
        end,
        %% It still can't start a program, and that is its only denial.
        _ = Run(fun() -> open_port({spawn_executable, "/bin/true"}, []), timer:sleep(infinity) end),
        Id = quorate_server:id(Server),
        ?assertEqual({quorate_halt, {violation, exec, <<"clone">>}},
                     quorate_ct:await(halted, fun() ->
                         case quorate:sandbox(Id) of
                             {ok, #{status := {failed, Why}}} -> {true, Why};
                             _ -> false
                         end
                     end)),
        _ = ct_isolated:violation(Id, exec, "clone"),
        ?assertEqual([exec], [Kind || #{kind := Kind} <- quorate:violations(Id)])
    after
        ok = logger:remove_handler(?MODULE),
        persistent_term:erase(ct_isolated_server)
    end.

%% The handler on the worker.
log(#{msg := {Format, Args}}, #{config := Test}) when is_list(Format) ->
    Text = unicode:characters_to_binary(io_lib:format(Format, Args)),
    _ = [Test ! {logged, Text} || binary:match(Text, <<"paid">>) =/= nomatch],
    ok;
log(_, _) ->
    ok.

serve() ->
    Key = [{key, {namedCurve, secp256r1}}, {digest, sha256},
           {validity, {{2000, 1, 1}, {9999, 1, 1}}}],
    Chain = #{root => Key, peer => Key},
    #{server_config := Server, client_config := Client} =
        public_key:pkix_test_data(#{server_chain => Chain, client_chain => Chain}),
    {ok, Listener} = ssl:listen(0, [binary, {active, false}, {ip, loopback} | Server]),
    {ok, {_, Port}} = ssl:sockname(Listener),
    _ = spawn(fun() ->
        {ok, Accepted} = ssl:transport_accept(Listener),
        {ok, Socket} = ssl:handshake(Accepted),
        {ok, <<"GET /total ", _/binary>>} = ssl:recv(Socket, 0),
        ok = ssl:send(Socket, ["HTTP/1.1 200 OK\r\ncontent-length: 12\r\n\r\n", ?JSON]),
        {error, _} = ssl:recv(Socket, 0)
    end),
    {Port, [{verify, verify_peer}, {server_name_indication, disable},
            lists:keyfind(cacerts, 1, Client)]}.

%% Inside

compiled() ->
    Forms = [Form || Line <- ["-module(script).", "-export([f/1]).", "f(N) -> 6 * N."],
                     {ok, Tokens, _} <- [erl_scan:string(Line)],
                     {ok, Form} <- [erl_parse:parse_form(Tokens)]],
    {ok, Module, Beam} = compile:forms(Forms),
    {module, _} = code:load_binary(Module, "script", Beam),
    Module:f(7).

load_all() ->
    code:ensure_modules_loaded([Module || App <- [ssl, public_key, compiler],
                                          _ <- [application:load(App)],
                                          Module <- element(2, application:get_key(App, modules))]).

%% isolation_SUITE tries httpc, which the roots of the other releases lack.
fetch(Port, Tls) ->
    {ok, Socket} = ssl:connect("127.0.0.1", Port, [binary, {active, false} | Tls], ?WAIT_MS),
    ok = ssl:send(Socket, "GET /total HTTP/1.1\r\nhost: localhost\r\n\r\n"),
    {ok, <<"HTTP/1.1 200 ", Response/binary>>} = ssl:recv(Socket, 0, ?WAIT_MS),
    ok = ssl:close(Socket),
    lists:last(binary:split(Response, <<"\r\n\r\n">>)).

%% OTP has the module since its release 27.
json(Text) ->
    case code:ensure_loaded(json) of
        {module, Json} ->
            Json:decode(iolist_to_binary(Json:encode(Json:decode(Text))));
        {error, _} ->
            {match, [Key, Digits]} = re:run(Text, "^{\"(\\w+)\":(\\d+)}$",
                                            [{capture, all_but_first, binary}]),
            #{Key => binary_to_integer(Digits)}
    end.
