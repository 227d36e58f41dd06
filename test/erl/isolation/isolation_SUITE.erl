%% SPDX-License-Identifier: Apache-2.0
%% Isolated sandboxes on two workers: what works inside, and what comes out. confinement_SUITE has
%% the forbidden actions. Every file and server here is the suite's own.
-module(isolation_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_isolated, [create/2, create/3, run/2, call/2, violation/3, move/1, os_pid/1]).

-define(MIB, (1024 * 1024)).
-define(WAIT_MS, 60000).
-define(MARKED(Bytes), {'$quorate_isolated', Bytes}).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [calls_states_and_a_move, replies_are_checked, functions_keep_their_secret, allowed_connections,
     a_server, enforced_later, bad_policies, {group, further}].

groups() ->
    [{further, [],
      [checkpoints_and_sleep, a_tree_and_a_callback, no_call_is_lost_in_moves, timers,
       a_server_that_asks_later, large_states, tls_and_http, a_violation_stops, out_of_memory,
       floods_are_bounded, hostile_frames, own_code_stays_inside, paths_with_links,
       weakening_needs_the_right, a_server_with_a_new_policy, opaque_in_copies_and_backups]}].

init_per_suite(Config) ->
    Args = ct_cluster:long_leases() ++ ["--role", "web*@*=client", "--role", "w2*@*=worker"],
    ct_cluster:workers(["w1", "w2"], #{}, [],
                       ct_cluster:start(quorate_ct:start(isolation), Args, Config)).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

end_per_testcase(_, Config) ->
    there(Config, fun() ->
        lists:foreach(fun(#{id := Id}) -> quorate:stop_sandbox(Id) end, quorate:sandboxes()),
        %% The next case uses the same ids.
        true = await(all_stopped, fun() -> quorate:sandboxes() =:= [] end),
        [ok = quorate:remove_enforced_policy(Id) || #{id := Id} <- quorate:enforced_policies()]
    end).

there(Config, Fun) -> quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Fun, []],
                                      infinity).

work(Config, Name) -> filename:join(maps:get(work, ?config(context, Config)), Name).

%% Life

calls_states_and_a_move(Config) ->
    there(Config, fun() ->
        {ok, #{epoch := Epoch}} = create(a, #{}),
        ?assertEqual({<<"a">>, Epoch, nonode@nohost, nocookie, false, undefined},
                     run(a, fun() -> {quorate:sandbox_id(), quorate:epoch(), node(),
                                      erlang:get_cookie(), os:getenv("CT_LOG"),
                                      application:get_env(quorate, member)}
                            end)),
        ok = call(a, {save, first}),
        {ok, ?MARKED(_) = Marked, _} = quorate:recover_state(a),
        ?assertEqual({ok, [first]}, quorate:decode_isolated(Marked)),
        ?assertMatch({ok, [first], _}, run(a, fun() -> quorate:recover_state(a) end)),
        ?assertEqual({error, {badarg, {unknown_option, colour}}},
                     run(a, fun() -> quorate:replicate_state(x, [{colour, red}]) end)),

        ?assertEqual([{error, forbidden}],
                     lists:usort(run(a, fun() -> [quorate:stop_sandbox(b), quorate:recover_state(b),
                                                  quorate:replicate_state(b, 1, x),
                                                  quorate_server:call({ct_server, b}, get)]
                                        end))),
        1 = violation(a, api, "quorate:stop_sandbox"),
        ?assertMatch({ok, #{isolation := #{memory := 256, network := [], priority := normal},
                            enforcement := #{landlock := Abi, seccomp := true}}} when Abi > 0,
                     quorate:explain(a)),

        First = os_pid(a),
        ok = gen_server:cast(quorate:via(a), {stop, crash}),
        true = await(restarted, fun() -> os_pid(a) =/= First end),
        ?assertNot(quorate_ct:is_os_process(First)),
        ok = move(a),
        ?assertEqual([first], call(a, get)),
        Last = os_pid(a),
        ok = gen_server:cast(quorate:via(a), {stop, normal}),
        true = await(deleted, fun() -> quorate:sandbox(a) =:= {error, not_found} end),
        ?assertNot(quorate_ct:is_os_process(Last))
    end),
    {ok, _} = there(Config, fun() -> create(shown, #{network => ["db.example:5432"]}) end),
    {0, Text, _} = cli(Config, ["explain", "shown"]),
    ?assertMatch({match, _}, re:run(Text, "isolation policy.*db.example:5432", [dotall])).

cli(Config, Args) ->
    [#{node := Member} | _] = ?config(members, Config),
    quorate_ct:run(?config(context, Config), quorate,
                   Args ++ ["-t", atom_to_list(Member), "--cookie-file", work(Config, "cookie")]).

checkpoints_and_sleep(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{}, #{checkpoint => #{interval => 100}}),
        %% A change that never passes the channel.
        ok = run(a, fun() -> _ = erlang:send_after(700, self(), {add, alone}), ok end),
        true = await(saved, fun() -> saved(a) =:= [alone] end),
        ok = gen_server:cast(quorate:via(a), {add, cast}),
        ok = quorate:change_sandbox(a, #{checkpoint => #{}, sleep_after => 300}),
        true = await(asleep, fun() -> status(a) =:= sleeping end),
        ?assertEqual([cast, alone], call(a, get))
    end).

saved(Id) ->
    case quorate:recover_state(Id, ?WAIT_MS) of
        {ok, ?MARKED(_) = Marked, _} -> element(2, {ok, _} = quorate:decode_isolated(Marked));
        _ -> none
    end.

status(Id) -> [Status || {ok, #{status := Status}} <- [quorate:sandbox(Id)]] =:= [sleeping]
                  andalso sleeping.

a_tree_and_a_callback(Config) ->
    there(Config, fun() ->
        Leaf = fun(Request) -> {start_child, #{id => once, restart => temporary,
                                               start => {?MODULE, to_leaf, [Request]}}}
               end,
        {ok, _} = create(tree, #{}, #{spec => {ct_isolated, start_tree, []}, checkpoint => #{}}),
        {ok, undefined} = call(tree, Leaf({add, one})),
        ok = move(tree),
        ?assertEqual(#{leaf => [one]}, saved(tree)),
        %% A supervisor that gives up is restarted, and keeps its state.
        First = os_pid(tree),
        _ = quorate:call(tree, Leaf({run, fun() -> exit(crash) end})),
        true = await(restarted, fun() -> os_pid(tree) =/= First end),
        ?assertEqual(#{leaf => [one]}, saved(tree)),

        {ok, _} = create(own, #{}, #{checkpoint => #{callback => {ct_isolated, doubled}}}),
        ok = call(own, {add, one}),
        ok = move(own),
        ?assertEqual([one, doubled], call(own, get))
    end).

to_leaf(Request) ->
    _ = gen_server:call(leaf, Request),
    ignore.

no_call_is_lost_in_moves(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{}, #{checkpoint => #{}}),
        {error, timeout} = quorate:call(a, never, 50),
        Self = self(),
        Add = fun Add(Caller, N) ->
                      receive stop -> Self ! {self(), [{Caller, M} || M <- lists:seq(1, N)]}
                      after 1 -> ok = call(a, {add, {Caller, N + 1}}), Add(Caller, N + 1)
                      end
              end,
        Callers = [spawn_link(fun() -> Add(Caller, 0) end) || Caller <- [1, 2, 3]],
        Late = gen_server:send_request(quorate:via(a), {later, 300}),
        _ = call(a, get),
        [ok = move(a) || _ <- [1, 2]],
        ?assertEqual({reply, late}, gen_server:receive_response(Late, ?WAIT_MS)),
        Added = lists:append([begin Pid ! stop, receive {Pid, Items} -> Items end end
                              || Pid <- Callers]),
        ?assertEqual(lists:sort([late | Added]), lists:sort(call(a, get)))
    end).

timers(Config) ->
    there(Config, fun() ->
        Far = {in, 3600000},
        {ok, _} = create(a, none, #{timers => true, checkpoint => manual}),
        ok = run(a, fun() -> quorate:set_timer(older, Far, x) end),
        ok = quorate:enforce_sandbox_isolation(a, ct_isolated:policy(#{})),
        ok = run(a, fun() -> quorate:cancel_timer(older) end),
        ?assertEqual({ok, []}, quorate:timers(a)),

        %% A write keeps a timer that is still in the mailbox, and removes those received.
        ?assertMatch({ok, _}, run(a, fun() ->
            ok = quorate:set_timer(waits, {in, 0}, unsaved),
            true = await(delivered, fun() -> process_info(self(), messages) =/= {messages, []} end),
            quorate:replicate_state([])
        end)),
        {ok, [#{key := ?MARKED(_) = Key, message := ?MARKED(_)}]} = quorate:timers(a),
        ?assertEqual({ok, waits}, quorate:decode_isolated(Key)),
        ok = call(a, {save, one}),
        ?assertEqual({ok, []}, quorate:timers(a)),
        ok = run(a, fun() -> quorate:set_timer(wakes, {in, 1000}, {save, woken}) end),
        _ = quorate:sleep(a),
        true = await(fired, fun() -> saved(a) =:= [{wakes, woken}, one, {waits, unsaved}] end),

        {ok, _} = create(b, #{}, #{timers => true, checkpoint => #{}}),
        ok = run(b, fun() -> quorate:set_timer(soon, {in, 10}, rang) end),
        true = await(checkpoint, fun() -> saved(b) =:= [{soon, rang}] end),
        true = await(removed, fun() -> quorate:timers(b) =:= {ok, []} end)
    end).

large_states(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{}),
        Write = fun(Size) -> fun() -> quorate:replicate_state(binary:copy(<<7>>, Size),
                                                              #{timeout => ?WAIT_MS})
                             end
                end,
        ?assertEqual({error, {badarg, state}}, run(a, Write(32 * ?MIB))),
        true = run(a, fun erlang:garbage_collect/0),
        ?assertMatch({ok, _}, run(a, Write(32 * ?MIB - 6))),
        ok = move(a),
        ?assertEqual({error, {unsafe_reply, too_large}}, quorate:call(a, get, ?WAIT_MS)),
        ?assertEqual(32 * ?MIB - 6, byte_size(saved(a)))
    end).

%% Servers

a_server(Config) ->
    there(Config, fun() ->
        Server = {ct_isolated_server, <<"one">>},
        Id = quorate_server:id(Server),
        Call = fun(Request) -> quorate_server:call(Server, Request, ?WAIT_MS) end,
        Once = #{request_id => quorate_server:request_id(), timeout => ?WAIT_MS},
        {ok, ok} = quorate_ct:retry(first, [no_quorum],
                                    fun() -> quorate_server:call(Server, {add, a}, Once) end),
        ok = logger:set_process_metadata(#{token => secret}),
        ?assertEqual({ok, {nonode@nohost, #{sandbox => Id}}},
                     Call({run, fun() -> {node(), logger:get_process_metadata()} end})),
        ?assertMatch({error, {exception, error, <<"{{no_good,", _/binary>>, []}}, Call(fail)),
        ?assertEqual({error, {unsafe_reply, pid}}, Call({run, fun erlang:self/0})),

        {ok, ok} = Call({remind, tea, 1000}),
        ?assertMatch({ok, ?MARKED(_), _}, quorate_server:state_at(Server, latest)),
        {ok, [Earlier | _]} = quorate_server:history(Server),
        _ = quorate:sleep(Id),
        true = await(fired, fun() -> quorate_server:timers(Server) =:= {ok, []} end),
        {ok, ok} = quorate_server:call(Server, {add, a}, Once),
        ?assertEqual({ok, [{tea, rang}, a]}, Call(get)),
        {ok, ok} = Call({add, b}),
        ?assertEqual({error, {badarg, timeout}}, quorate_server:revert(Server, Earlier, -1)),
        ?assertEqual(ok, quorate_server:revert(Server, Earlier)),
        true = await(fired_again, fun() -> Call(get) =:= {ok, [{tea, rang}, a]} end),
        ?assertEqual({ok, [<<"one">>]}, quorate_server:keys(ct_isolated_server)),
        ok = quorate_server:delete(Server, ?WAIT_MS),
        ?assertEqual({ok, []}, quorate_server:keys(ct_isolated_server))
    end).

a_server_that_asks_later(Config) ->
    Server = {ct_isolated_server, <<"two">>},
    Call = fun(Request) ->
                   there(Config, fun() -> quorate_server:call(Server, Request, #{request_id => true,
                                                                               timeout => ?WAIT_MS})
                                 end)
           end,
    Everywhere = fun(Function, Args) -> [quorate_ct:call(W, persistent_term, Function, Args)
                                         || W <- ?config(workers, Config)]
                 end,
    _ = Everywhere(put, [ct_isolated_server, #{}]),
    {ok, ok} = Call({add, a}),
    ?assertNotEqual({ok, nonode@nohost}, Call({run, fun erlang:node/0})),
    _ = Everywhere(erase, [ct_isolated_server]),
    ok = there(Config, fun() -> move(quorate_server:id(Server)) end),
    ?assertEqual({ok, nonode@nohost}, Call({run, fun erlang:node/0})),
    ?assertEqual({ok, [a]}, Call(get)).

%% Only the first worker has the right to manage.
a_server_with_a_new_policy(Config) ->
    [#{node := Manager}, #{node := Plain}] = Workers = ?config(workers, Config),
    [A, B, C] = [<<"localhost:", Port>> || Port <- "123"],
    Server = {ct_isolated_server, <<"three">>},
    Deploy = fun(Nodes, Network) ->
                     Options = #{isolation => ct_isolated:policy(#{network => Network})},
                     [ok = erpc:call(Node, persistent_term, put, [ct_isolated_server, Options])
                      || Node <- Nodes]
             end,
    try there(Config, fun() ->
        Id = quorate_server:id(Server),
        Call = fun(Request) ->
                       quorate_server:call(Server, Request, #{request_id => true,
                                                              timeout => ?WAIT_MS})
               end,
        Move = fun(To) -> quorate:move_sandbox(Id, To, #{timeout => ?WAIT_MS}) end,
        InForce = fun() ->
                          await(runs, fun() ->
                              case quorate:explain(Id) of
                                  {ok, #{isolation := #{network := Network},
                                         enforcement := #{worker := Worker}}} ->
                                      {true, {Worker, Network}};
                                  _ ->
                                      false
                              end
                          end)
                  end,
        _ = Deploy([Manager, Plain], [A, B]),
        {ok, ok} = Call({add, a}),
        {ok, _} = Move(Manager),

        _ = Deploy([Plain], [A]),
        {ok, _} = Move(Plain),
        ?assertEqual({Plain, [A]}, InForce()),
        {ok, _} = Move(Manager),
        ?assertEqual({Manager, [A, B]}, InForce()),

        %% Neither policy is within the other. One worker refuses it, and the other stores it.
        _ = Deploy([Manager, Plain], [A, C]),
        _ = Move(Plain),
        ?assertEqual({Manager, [A, C]}, InForce()),
        ?assertEqual({ok, [a]}, Call(get))
    end)
    after
        [quorate_ct:call(W, persistent_term, erase, [ct_isolated_server]) || W <- Workers]
    end.

%% What comes out

replies_are_checked(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{}),
        Refused = fun(Fun) ->
                          {error, {unsafe_reply, Why}} = quorate:call(a, {run, Fun}, ?WAIT_MS),
                          Why
                  end,
        ?assertEqual(pid, Refused(fun() -> [#{deep => {self()}}] end)),
        ?assertEqual(function, Refused(fun() -> fun os:cmd/1 end)),
        ?assertEqual(reference, Refused(fun erlang:make_ref/0)),
        ?assertEqual(port, Refused(fun erlang:ports/0)),
        ?assertEqual(too_large, Refused(fun() -> binary:copy(<<0>>, 40 * ?MIB) end)),
        ?assertEqual({unknown_atom, <<"never seen">>},
                     Refused(fun() -> binary_to_atom(binary:copy(<<"never seen">>)) end)),
        ?assertError(badarg, binary_to_existing_atom(<<"never seen">>)),
        ?assertMatch({error, {ended, <<"{gone,<0.", _/binary>>}},
                     quorate:call(a, {run, fun() -> exit(self(), {gone, self()}), timer:sleep(9000)
                                           end}, ?WAIT_MS))
    end).

floods_are_bounded(Config) ->
    Dir = work(Config, "flood"),
    ok = file:make_dir(Dir),
    there(Config, fun() ->
        {ok, _} = create(a, #{}),
        ok = run(a, fun() -> io:put_chars(binary:copy(<<"\e[2Jflood\n">>, 100000)) end),
        ?assert(violation(a, output, "bytes dropped") > 0),
        ok = run(a, fun() ->
            _ = [{error, eacces} = file:make_dir(lists:concat([Dir, "/", N]))
                 || N <- lists:seq(1, 1000)],
            ok
        end),
        true = await(all_counted, fun() ->
            1000 =:= lists:sum([Count || #{kind := write, count := Count} <- quorate:violations(a)])
        end),
        ?assert(length(quorate:violations(a)) < 100),
        %% The worker takes 10,000 frames at once, and then 5,000 a second.
        Began = erlang:monotonic_time(millisecond),
        ok = run(a, fun() ->
            lists:foreach(fun quorate_inside:tell/1, lists:duplicate(15000, active))
        end),
        ?assert(erlang:monotonic_time(millisecond) - Began >= 900)
    end).

hostile_frames(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{}, #{restarts => #{max => 100}}),
        Send = fun(Frame) ->
                       First = os_pid(a),
                       Fun = fun() -> quorate_inside:send(Frame()), timer:sleep(infinity) end,
                       ?assertEqual({error, {ended, {isolated_vm, bad_frame}}},
                                    quorate:call(a, {run, Fun}, ?WAIT_MS)),
                       true = await(restarted, fun() -> os_pid(a) =/= First end)
               end,
        Send(fun() -> Head = term_to_binary({denied, binary:copy(<<0>>, 255)}, [compressed]),
                      <<3, 0:32, (byte_size(Head)):32, Head/binary>>
             end),
        Send(fun() -> quorate_frame:message(1, {server_write, none, [], none}, <<>>) end),
        Send(fun() -> binary:copy(<<0>>, 40 * ?MIB) end),
        [1 = violation(a, channel, What)
         || What <- ["malformed frame", "unexpected frame", "frame too large"]]
    end).

out_of_memory(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, #{memory => "200 MiB"}),
        ok = call(a, {save, kept}),
        ?assertEqual({error, {ended, {isolated_vm, out_of_memory}}},
                     quorate:call(a, {run, fun() -> byte_size(binary:copy(<<1>>, 200 * ?MIB)) end},
                                  ?WAIT_MS)),
        1 = violation(a, memory, "200 MiB"),
        true = await(back, fun() -> quorate:call(a, get) =:= {ok, [kept]} end)
    end).

opaque_in_copies_and_backups(Config) ->
    Marked = there(Config, fun() ->
        {ok, #{epoch := Epoch}} = create(a, #{}, #{checkpoint => #{}}),
        {ok, _} = run(a, fun() ->
            quorate:replicate_state([binary_to_atom(binary:copy(<<"inner atom">>))])
        end),
        {ok, ?MARKED(_) = First, _} = quorate:recover_state(a),
        {ok, Copy} =
            quorate_client:once(conflict_resolver, keep_copy, [a, Epoch, First, #{}], ?WAIT_MS),
        ok = call(a, {add, replaced}),
        {ok, _} = quorate:restore_copy(a, Copy, #{timeout => ?WAIT_MS}),
        ?assertEqual({error, {unsafe_reply, {unknown_atom, <<"inner atom">>}}},
                     quorate:call(a, get, ?WAIT_MS)),
        ?assertMatch([{ok, ?MARKED(_), _}, {ok, ?MARKED(_), _}],
                     [quorate:copy(a, N) || #{copy := N} <- quorate:copies(a)]),
        First
    end),
    Repository = work(Config, "backups"),
    {0, _, _} = cli(Config, ["backup", "create", Repository]),
    ok = there(Config, fun() -> quorate:erase_sandbox(a) end),
    {0, _, _} = cli(Config, ["backup", "restore", Repository, "--sandbox", "a"]),
    there(Config, fun() ->
        ?assertEqual(nonode@nohost, run(a, fun erlang:node/0)),
        ?assertMatch({ok, Marked, _}, quorate:recover_state(a)),
        ok = quorate:erase_sandbox(a)
    end),
    [?assertEqual({error, {unknown_atom, <<"inner atom">>}},
                  quorate_ct:call(W, quorate, decode_isolated, [Marked]))
     || W <- ?config(workers, Config)].

%% Functions and connections

functions_keep_their_secret(Config) ->
    there(Config, fun() ->
        Functions = #{sign => {?MODULE, sign, [<<"key">>]}, hang => {?MODULE, hang, [self()]}},
        {ok, #{epoch := Epoch}} = create(a, #{functions => Functions}),
        Call = fun(Name, Argument, Ms) ->
                       run(a, fun() -> quorate:call_function(Name, Argument, Ms) end)
               end,
        ?assertEqual({ok, {erlang:md5(<<"keytext">>), #{id => <<"a">>, epoch => Epoch}}},
                     Call(sign, <<"text">>, ?WAIT_MS)),
        ?assertEqual({error, failed}, Call(sign, no_text, ?WAIT_MS)),
        ?assertEqual({error, {badarg, function}}, Call(sign, fun os:cmd/1, ?WAIT_MS)),
        ?assertEqual({error, forbidden}, Call(sig, x, ?WAIT_MS)),
        1 = violation(a, function, "sig"),
        ?assertEqual({error, timeout}, Call(hang, overdue, 1)),

        ok = run(a, fun() -> _ = spawn(quorate, call_function, [hang, held, infinity]), ok end),
        Ref = receive {held, Pid} -> erlang:monitor(process, Pid) end,
        ok = move(a),
        receive {'DOWN', Ref, process, _, _} -> ok end,
        ?assertMatch({ok, {_, #{epoch := Later}}} when Later > Epoch, Call(sign, <<>>, ?WAIT_MS))
    end).

sign(Key, Text, Context) -> {erlang:md5(<<Key/binary, Text/binary>>), Context}.

-spec hang(pid(), term(), map()) -> no_return().
hang(Test, Tag, _) ->
    Test ! {Tag, self()},
    timer:sleep(infinity).

listen() ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {active, false}, {ip, loopback},
                                        {exit_on_close, false}]),
    {ok, Port} = inet:port(Listener),
    {Listener, Port}.

allowed_connections(Config) ->
    there(Config, fun() ->
        [{Listener, Port}, {Other, Closed}] = [listen(), listen()],
        {ok, _} = create(a, #{network => [{"LocalHost", Port}]}),
        Request = gen_server:send_request(quorate:via(a), {run, fun() ->
            {ok, Socket} = gen_tcp:connect("localhost", Port, [inet, binary, {packet, line},
                                                               {nodelay, true}], ?WAIT_MS),
            ok = gen_tcp:send(Socket, "ping\n"),
            receive {tcp, Socket, Line} -> {gen_tcp:close(Socket), Line} end
        end}),
        {ok, Peer} = gen_tcp:accept(Listener, ?WAIT_MS),
        {ok, <<"ping\n">>} = gen_tcp:recv(Peer, 5, ?WAIT_MS),
        ok = gen_tcp:send(Peer, "pong\nmore"),
        ?assertEqual({reply, {ok, <<"pong\n">>}}, gen_server:receive_response(Request, ?WAIT_MS)),
        ?assertEqual({error, closed}, gen_tcp:recv(Peer, 0, ?WAIT_MS)),

        Connect = fun(Host, To) ->
                          run(a, fun() -> element(2, gen_tcp:connect(Host, To, [])) end)
                  end,
        ?assertEqual(eacces, Connect("localhost", Closed)),
        ?assertEqual(eacces, Connect({127, 0, 0, 1}, Port)),
        ?assertEqual({error, timeout}, gen_tcp:accept(Other, 0)),
        1 = violation(a, network, ["localhost:", integer_to_list(Closed)]),
        ?assertEqual([network], lists:usort([Kind || #{kind := Kind} <- quorate:violations(a),
                                                     Kind =/= api, Kind =/= function])),

        ok = run(a, fun() -> element(1, gen_tcp:connect(localhost, Port, [])) end),
        {ok, Held} = gen_tcp:accept(Listener, ?WAIT_MS),
        ok = quorate:stop_sandbox(a),
        ?assertEqual({error, closed}, gen_tcp:recv(Held, 0, ?WAIT_MS))
    end).

tls_and_http(Config) ->
    [{ok, _} = quorate_ct:call(W, application, ensure_all_started, [App])
     || W <- ?config(workers, Config), App <- [ssl, inets]],
    there(Config, fun() ->
        Key = [{key, {namedCurve, secp256r1}}, {digest, sha256}],
        Chain = #{root => Key, peer => Key},
        #{server_config := Server, client_config := Client} =
            public_key:pkix_test_data(#{server_chain => Chain, client_chain => Chain}),
        {ok, Listener} = ssl:listen(0, [binary, {active, false}, {ip, loopback} | Server]),
        {ok, {_, Port}} = ssl:sockname(Listener),
        Body = binary:copy(<<"page">>, 200000),
        Self = self(),
        Serve = spawn_link(fun() ->
            {ok, Accepted} = ssl:transport_accept(Listener),
            {ok, Socket} = ssl:handshake(Accepted),
            {ok, <<"GET /page ", _/binary>>} = ssl:recv(Socket, 0),
            ok = ssl:send(Socket, ["HTTP/1.1 200 OK\r\ncontent-length: 800000\r\n\r\n", Body]),
            receive Self -> ok end
        end),
        {ok, _} = create(https, #{network => ["127.0.0.0/8:" ++ integer_to_list(Port)]}),
        Tls = [{verify, verify_peer}, {server_name_indication, disable},
               lists:keyfind(cacerts, 1, Client)],
        ?assertMatch({ok, {{_, 200, _}, _, Body}}, run(https, fun() ->
            httpc:request(get, {lists:concat(["https://127.0.0.1:", Port, "/page"]), []},
                          [{ssl, Tls}], [{body_format, binary}])
        end)),
        Serve ! Self,
        ?assertEqual([], only_these(https))
    end).

%% Returns the violations so far. A denial that comes after them shows that all have arrived.
only_these(Id) ->
    {error, eacces} = run(Id, fun() -> gen_udp:open(0) end),
    1 = violation(Id, socket, "udp"),
    [{Kind, Object} || #{kind := Kind, object := Object} <- quorate:violations(Id),
                       Kind =/= socket orelse Object =/= <<"udp">>].

%% Policies

a_violation_stops(Config) ->
    File = work(Config, "cookie"),
    there(Config, fun() ->
        {ok, _} = create(strict, #{on_violation => stop}),
        ok = call(strict, {save, kept}),
        _ = quorate:call(strict, {run, fun() -> file:read_file(File) end}),
        Failed = {failed, {quorate_halt, {violation, read, list_to_binary(File)}}},
        true = await(halted, fun() ->
            [Failed] =:= [Status || {ok, #{status := Status}} <- [quorate:sandbox(strict)]]
        end),
        ok = quorate:retry_sandbox(strict),
        true = await(back, fun() -> quorate:call(strict, get) =:= {ok, [kept]} end)
    end).

enforced_later(Config) ->
    there(Config, fun() ->
        {ok, _} = create(a, none, #{checkpoint => #{}}),
        ok = call(a, {add, unsaved}),
        ?assertEqual(ok, quorate:enforce_sandbox_isolation(a, [{priority, "Normal"}])),
        ?assertEqual(nonode@nohost, run(a, fun erlang:node/0)),
        ok = call(a, {add, inside}),
        ?assertEqual(ok,
                     quorate:enforce_sandbox_isolation(a, ct_isolated:policy(#{memory => 300}))),
        ?assertEqual([inside, unsaved], call(a, get)),
        ?assertMatch({ok, #{isolation := #{memory := 300}}}, quorate:explain(a)),
        ?assertEqual({error, not_found}, quorate:enforce_sandbox_isolation(nobody, #{}))
    end).

bad_policies(Config) ->
    [#{node := Member} | _] = ?config(members, Config),
    there(Config, fun() ->
        Spec = {ct_isolated, start_link, []},
        Bare = fun(Options) -> erpc:call(Member, quorate, create_sandbox, [a, Spec, Options]) end,
        ?assertMatch({error, {badarg, {isolation, {netwrok, <<"unknown key; ", _/binary>>}}}},
                     create(a, #{netwrok => []})),
        ?assertMatch({error, {badarg, {isolation, {mode, _}}}},
                     create(a, #{}, #{mode => available})),
        ?assertMatch({error, {badarg, {isolation, {netwrok, _}}}},
                     Bare(#{isolation => #{netwrok => []}})),
        ?assertEqual({error, {badarg, isolation}}, Bare(#{isolation => #{}, mode => available})),
        ?assertEqual({error, {badarg, isolation}}, Bare(#{isolation => false})),
        ?assertMatch({error, {badarg, {isolation, {read, _}}}},
                     Bare(#{isolation => #{read => ["/"]}})),
        ?assertMatch({error, {start_failed, not_isolated}},
                     create(wrapped, none, #{spec => {quorate_isolated, start_link, [Spec]}})),
        {ok, _} = create(free, none, #{mode => available}),
        ?assertEqual({error, not_isolated},
                     erpc:call(Member, quorate, ensure_sandbox,
                               [free, Spec, #{isolation => #{}, timeout => ?WAIT_MS}])),
        ?assertEqual({error, {badarg, isolation}}, quorate:enforce_sandbox_isolation(free, #{}))
    end).

paths_with_links(Config) ->
    [Dir, Link] = [work(Config, Name) || Name <- ["data", "link"]],
    ok = file:make_dir(Dir),
    ok = file:write_file(filename:join(Dir, "file"), "text"),
    ok = file:make_symlink(Dir, Link),
    ok = file:write_file(work(Config, "outside"), "secret"),
    ok = file:make_symlink(work(Config, "outside"), filename:join(Dir, "out")),
    ok = file:write_file(work(Config, ".erlang.cookie"), "secret"),
    there(Config, fun() ->
        Refusal = fun(Id, Path) ->
                          {error, {start_failed, {cannot_isolate, Why}}} =
                              create(Id, #{read => [Path]}),
                          Why
                  end,
        ?assertMatch({match, _}, re:run(Refusal(link, Link), "symbolic link")),
        ?assertMatch({match, _}, re:run(Refusal(missing, Dir ++ "x"), "no such file")),
        ?assertMatch({match, _}, re:run(Refusal(home, filename:dirname(Dir)), "would expose")),
        {ok, _} = create(reader, #{read => Dir ++ "/"}),
        Read = fun(Name) -> run(reader, fun() -> file:read_file(filename:join(Dir, Name)) end) end,
        ?assertEqual({ok, <<"text">>}, Read("file")),
        ?assertMatch({error, _}, Read("out")),
        ?assertMatch({error, _}, Read("../outside")),
        1 = violation(reader, read, [Dir, "/out"])
    end).

own_code_stays_inside(Config) ->
    Dir = work(Config, "tenant"),
    Source = filename:join(Dir, "tenant.erl"),
    ok = filelib:ensure_dir(Source),
    ok = file:write_file(Source, "-module(tenant). -export([start/1]). "
                                 "start(Context) -> ct_isolated:start_link(Context)."),
    {ok, _} = compile:file(Source, [{outdir, Dir}]),
    there(Config, fun() ->
        Options = #{spec => {tenant, start, []}},
        ?assertMatch({error, {start_failed, {error, undef, [{tenant, start, 1, _}]}}},
                     create(without, #{}, Options)),
        {ok, _} = create(with, #{code => [Dir]}, Options),
        ?assertEqual([], call(with, get)),
        ?assertEqual(non_existing, code:which(tenant)),
        true = code:add_pathz(Dir),
        Changed = quorate:change_sandbox(with, Options),
        true = code:del_path(Dir),
        ?assertEqual({ok, false}, {Changed, code:is_loaded(tenant)})
    end).

weakening_needs_the_right(Config) ->
    [#{node := Member} | _] = ?config(members, Config),
    Web = quorate_ct:node(?config(context, Config), "web1"),
    Ask = fun(M, F, Args) -> quorate_ct:call(Web, erpc, call, [Member, M, F, Args]) end,
    Strict = ct_isolated:policy(#{}),
    Weak = Strict#{network => [<<"localhost:1">>]},
    {ok, _} = there(Config, fun() -> create(a, none, #{}) end),
    [?assertEqual(ok, Ask(isolation_enforcer, enforce_sandbox_isolation, [a, Strict]))
     || _ <- [1, 2]],
    ?assertEqual({error, already_isolated},
                 Ask(isolation_enforcer, enforce_sandbox_isolation, [a, Weak])),
    ?assertEqual({error, forbidden}, Ask(quorate, change_sandbox, [a, #{isolation => Weak}])),
    ?assertEqual({error, {badarg, {unknown_option, isolate}}},
                 Ask(quorate, change_sandbox, [a, #{isolate => Weak}])),
    ?assertEqual(ok, Ask(quorate, change_sandbox, [a, #{spec => {ct_isolated, start_link, []}}])),
    there(Config, fun() ->
        _ = os_pid(a),
        ok = move(a),
        ?assertEqual(nonode@nohost, run(a, fun erlang:node/0)),
        ?assertMatch({ok, #{isolation := #{network := []}}}, quorate:explain(a)),
        ?assertMatch({error, {badarg, _}}, quorate:change_sandbox(a, #{isolation => false})),
        ok = quorate:change_sandbox(a, #{isolation => Weak}),
        true = await(weaker, fun() ->
            [[<<"localhost:1">>]] =:= [N || {ok, #{isolation := #{network := N}, enforcement := _}}
                                                <- [quorate:explain(a)]]
        end)
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Web).
