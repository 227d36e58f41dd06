%% SPDX-License-Identifier: Apache-2.0
%% What reads the bytes of isolated sandboxes, and their policies. Starts no node.
-module(quorate_untrusted_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [reasons_run_no_code, the_internet_is_public,
     plain_terms_pass, other_terms_are_refused, text_is_printable, fuzzed_frames,
     policies_as_people_write_them, wrong_policies, stricter_policies, destinations].

init_per_testcase(_, Config) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Config.

end_per_testcase(_, _) -> ok.

decode(Term) -> quorate_untrusted:decode(quorate_untrusted:encode(Term)).

%% The process yields at changing points. At some of them `binary_to_term' of OTP 25.2 crashes.
plain_terms_pass(_) ->
    lists:foreach(fun(N) ->
        Term = term(3),
        true = erlang:bump_reductions(1 + N rem 50),
        ?assertEqual({ok, Term}, decode(Term))
    end, lists:seq(1, 20000)).

other_terms_are_refused(_) ->
    [?assertEqual({error, Why}, decode([{#{key => Term}} | tail]))
     || {Why, Term} <- [{pid, self()}, {reference, make_ref()}, {port, hd(erlang:ports())},
                        {function, fun erlang:halt/0}, {function, fun() -> ok end},
                        {too_large, 1 bsl 40000}, {too_large, binary:copy(<<0>>, 1 bsl 20)}]],
    [?assertEqual({error, Why}, quorate_untrusted:decode(Bytes))
     || {Why, Bytes} <- [{compressed, term_to_binary(lists:duplicate(9000, a), [compressed])},
                         {malformed, <<131, 108, 16#ffffffff:32, 106>>},
                         {malformed, <<131, 106, 106>>}, {malformed, <<>>},
                         {malformed, <<131, 116, 2:32, 97, 1, 106, 97, 1, 106>>},
                         {{unknown_atom, <<"no?such">>}, <<131, 119, 7, "no\esuch">>}]],
    Deep = iolist_to_binary([131, binary:copy(<<104, 1>>, 500000), 106]),
    ?assertMatch({ok, {_}}, quorate_untrusted:decode(Deep)).

text_is_printable(_) ->
    ?assertEqual(<<"a?[2J\nä???"/utf8>>,
                 quorate_untrusted:text(<<"a\e[2J\nä"/utf8, 255, 16#9b/utf8, "more">>, 11)).

%% Mutates frames of all kinds, and terms that must not pass. No input raises or makes an atom, and
%% what is accepted is plain data that its sender could have encoded.
fuzzed_frames(_) ->
    Count = list_to_integer(os:getenv("FUZZ_FRAMES", "30000")),
    Seeds = list_to_tuple([iolist_to_binary(Frame) || Frame <- seeds()]),
    Round = fun(N) -> fuzz(N, Seeds, #{}) end,
    ok = quorate_untrusted:learn_atoms([quorate_frame]),
    _ = Round(1000), % loads the modules
    Atoms = erlang:system_info(atom_count),
    Outcomes = Round(Count),
    ?assertEqual(Atoms, erlang:system_info(atom_count)),
    ct:pal("~0p", [Outcomes]),
    ?assertEqual([accepted, broken, message, refused], lists:sort(maps:keys(Outcomes))).

fuzz(0, _, Outcomes) ->
    Outcomes;
fuzz(Left, Seeds, Outcomes) ->
    Frame = mutate(rand:uniform(3), element(rand:uniform(tuple_size(Seeds)), Seeds), Seeds),
    Outcome = case quorate_frame:decode(Frame, []) of
                  error -> broken;
                  {message, _, Message, _} -> true = is_plain(Message, Frame), message;
                  {_, _, {ok, Term}, _} -> true = is_plain(Term, Frame), accepted;
                  {_, _, {error, _}, _} -> refused
              end,
    fuzz(Left - 1, Seeds, maps:update_with(Outcome, fun(N) -> N + 1 end, 1, Outcomes)).

seeds() ->
    Timer = {<<"key">>, 1700000000000, <<"message">>, 0},
    Unsafe = [self(), make_ref(), hd(erlang:ports()), fun erlang:halt/0, fun() -> ok end],
    [quorate_frame:message(7, Message, <<"tail">>)
     || Message <- [booted, {proof, eacces, eacces}, {suspended, true}, {no_state, failed},
                    {denied, <<"name">>}, {relocate, 2}, {failed, no_code}, {timers, [Timer]},
                    {write, #{seq => 1, expect => {1, 2}, timeout => 5}, [Timer], 3},
                    {server_write, {1, 2}, [Timer], {1, 2, 0}}, {connect, <<"host">>, 80, 5},
                    {with_outbox, 1, {server_write, {1, 2}, [], none}},
                    {outbox, {{deliver, {1, 0}, [{{1, 1}, 4}], 5}, <<"module">>, <<"key">>}},
                    {outbox, {removed, [{{<<"id">>, {1, 0}}, {1, 1}}]}},
                    {function, <<"name">>, 5}]]
        ++ [quorate_frame:reply(7, {term(2), Term}, none) || Term <- Unsafe]
        ++ [quorate_frame:reply(7, term(3), text) || _ <- lists:seq(1, 30)]
        ++ [quorate_frame:exit({shutdown, term(2)}, <<"text">>)].

mutate(0, Frame, _) ->
    Frame;
mutate(Times, Frame, Seeds) ->
    {Front, Back} = split_binary(Frame, rand:uniform(byte_size(Frame) + 1) - 1),
    Other = element(rand:uniform(tuple_size(Seeds)), Seeds),
    Byte = one_of([rand:uniform(256) - 1, 69 + rand:uniform(52), 0, 1, 255]),
    Changed = case {rand:uniform(6), Back} of
                  {1, _} -> Front;
                  {2, _} -> <<Front/binary, Byte, Back/binary>>;
                  {3, _} -> <<Front/binary, (binary_part(Other, byte_size(Other),
                                                         -rand:uniform(byte_size(Other))))/binary>>;
                  {4, <<_, Rest/binary>>} -> <<Front/binary, Rest/binary>>;
                  {_, <<_, Rest/binary>>} -> <<Front/binary, Byte, Rest/binary>>;
                  _ -> Frame
              end,
    mutate(Times - 1, case {rand:uniform(2), Changed} of
                          {1, <<Start:5/binary, _:32, Head/binary>>} ->
                              <<Start/binary, (byte_size(Head)):32, Head/binary>>;
                          _ -> Changed
                      end, Seeds).

is_plain(Term, Frame) -> is_plain(Term) andalso erts_debug:flat_size(Term) =< 8 * byte_size(Frame).

is_plain([Head | Tail]) -> is_plain(Head) andalso is_plain(Tail);
is_plain(Tuple) when is_tuple(Tuple) -> is_plain(tuple_to_list(Tuple));
is_plain(#{} = Map) -> is_plain(maps:to_list(Map));
is_plain(Term) -> is_atom(Term) orelse is_number(Term) orelse is_bitstring(Term) orelse Term =:= [].

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

term(0) ->
    one_of([ok, 'ä€', [], "text", <<"bytes">>, <<5:3>>, 1.5, 7, -300, 1 bsl 70, 1 bsl 2100]);
term(Depth) ->
    Terms = [term(rand:uniform(Depth) - 1) || _ <- lists:seq(1, rand:uniform(4))],
    one_of([Terms, list_to_tuple(Terms), maps:from_keys(Terms, hd(Terms)), Terms ++ term(0),
            erlang:make_tuple(256, [])]).

%% Policies

policies_as_people_write_them(_) ->
    {ok, Policy} = quorate_policy:parse([{read, " /srv//data/./ \r\n"}, {code, nil},
                                         {memory, <<"1 GiB">>}, {priority, "Normal"},
                                         {network, ["API.example.com:443 ", {{10, 0, 0, 1}, 80},
                                                    {"::1", 80}, <<"[fd00::/8]:53">>]},
                                         {functions, [{f, {m, f, []}}]}]),
    ?assertEqual(#{read => [<<"/srv/data">>], code => [], memory => 1024, priority => normal,
                   network => [<<"10.0.0.1:80">>, <<"::1:80">>, <<"[fd00::/8]:53">>,
                               <<"api.example.com:443">>],
                   functions => #{f => {m, f, []}}, cpu => infinity, on_violation => report},
                 Policy),
    ?assertEqual({ok, Policy}, quorate_policy:parse(Policy)),
    ?assertEqual(quorate_policy:parse(#{}), quorate_policy:parse([])).

wrong_policies(_) ->
    [?assertMatch({Value, {error, {isolation, {Key, <<_, _/binary>>}}}},
                  {Value, quorate_policy:parse(#{Key => Value})})
     || {Key, Values} <- [{read, [["data"], ["/a/../b"], ["/"], ["//proc/1"], ["/a\0b"], ["~/a"],
                                  [[-1]], 7, [a | b]]},
                          {network, ["example.com", "https://example.com:443", "a:0", "a:65536",
                                     "*:80", "a b:80", "10.0.0.0/33:80", "127.1:80", all,
                                     [{"a", "80"}]]},
                          {functions, [#{f => fun erlang:halt/0}, #{"f" => {m, f, []}}, none]},
                          {memory, [64, 268435456, "much", 256.0]}, {cpu, [0, 0.5]},
                          {priority, [high, 19]}, {on_violation, [restart]}, {write, [["/tmp"]]}],
        Value <- Values],
    ?assertMatch({error, {isolation, {policy, _}}}, quorate_policy:parse(false)).

%% Nothing is resolved or connected here.
stricter_policies(_) ->
    IsWithin = fun(Key, Inner, Outer) ->
                       [{ok, A}, {ok, B}] = [quorate_policy:parse(#{Key => Value})
                                             || Value <- [Inner, Outer]],
                       quorate_policy:is_within(A, B)
               end,
    [?assertEqual({Key, true, true, false}, {Key, IsWithin(Key, Weak, Weak),
                                             IsWithin(Key, Strict, Weak),
                                             IsWithin(Key, Weak, Strict)})
     || {Key, Strict, Weak} <- [{read, ["/a"], ["/b", "/a"]}, {code, [], ["/a"]},
                                {network, ["a:1"], ["a:1", "a:2"]},
                                {functions, #{}, #{f => {m, f, []}}}, {memory, 256, 512},
                                {cpu, 100, infinity}, {priority, low, normal},
                                {on_violation, stop, report}]],
    ?assertNot(IsWithin(functions, #{f => {m, f, [1]}}, #{f => {m, f, [2]}})).

destinations(_) ->
    {ok, Policy} = quorate_policy:parse(#{network => ["a.example:443", "*.b.example:443",
                                                      "10.1.0.0/16:443", "[fd00::5]:443"]}),
    [?assertEqual({Host, Expected}, {Host, quorate_policy:destination(Host, 443, Policy)})
     || {Host, Expected} <- [{<<"A.Example.">>, {name, <<"a.example">>}},
                             {<<"x.y.b.example">>, {name, <<"x.y.b.example">>}},
                             {<<"10.1.2.3">>, {address, {10, 1, 2, 3}}},
                             {<<"fd00::5">>, {address, {16#fd00, 0, 0, 0, 0, 0, 0, 5}}}]
            ++ [{Name, denied} || Name <- [<<"b.example">>, <<"xb.example">>, <<"x.a.example">>,
                                           <<"a.example\n">>, <<"x\0.b.example">>, <<"10.2.0.1">>,
                                           <<"167837955">>, <<255>>, <<>>]]],
    ?assertEqual(denied, quorate_policy:destination(<<"a.example">>, 80, Policy)),
    [?assertEqual({Text, IsAllowed},
                  {Text, quorate_policy:allows_address(<<"a.example">>, Address, 443, Policy)})
     || {IsAllowed, Texts} <- [{true, ["203.0.113.7", "2001:db8::1", "10.1.0.1", "172.32.0.1"]},
                               {false, ["127.0.0.1", "0.0.0.0", "10.2.0.1", "169.254.0.7", "::1",
                                        "172.31.0.1", "192.168.0.1", "100.64.0.1", "fe80::1",
                                        "::ffff:127.0.0.1", "64:ff9b::a00:1", "2002:a00:1::"]}],
        Text <- Texts, {ok, Address} <- [inet:parse_address(Text)]].

reasons_run_no_code(_) ->
    Stack = [{lists, sort, 1, [{error_info, #{module => erlang, function => put}}]}],
    Raised = {error, {exception, error, mark, Stack}},
    {error, {exception, error, Text, []}} = quorate_untrusted:server_reply(Raised),
    _ = erl_error:format_exception(error, Text, []),
    ?assertEqual(undefined, get(mark)),
    [?assertMatch({_, <<_/binary>>}, {Reason, quorate_untrusted:exit_reason(Reason)})
     || Reason <- [{mark, Stack}, [a | #{}], undef, {undef, []}, {error, undef, []},
                   {cannot_isolate, <<"forged">>}]],
    [?assertEqual(Reason, quorate_untrusted:exit_reason(Reason))
     || Reason <- [normal, {shutdown, quorate_delete}, {badarg, [{lists, sort, 1, []}]}]],
    ?assertMatch({retry, <<_/binary>>}, quorate_untrusted:server_reply({retry, Stack})),
    ?assertEqual({ok, #{}}, quorate_untrusted:server_reply({ok, #{}})).

the_internet_is_public(_) ->
    {ok, Policy} = quorate_policy:parse(#{network => ["0.0.0.0/0:80", "10.0.0.0/8:80"]}),
    ?assertEqual([<<"10.1.2.3">>, <<"203.0.113.1">>],
                 [Host || Host <- [<<"127.0.0.1">>, <<"169.254.0.7">>, <<"192.168.0.1">>,
                                   <<"10.1.2.3">>, <<"203.0.113.1">>],
                          quorate_policy:destination(Host, 80, Policy) =/= denied]).
