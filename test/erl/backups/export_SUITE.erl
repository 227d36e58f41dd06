%% SPDX-License-Identifier: Apache-2.0
%% `quorate backup export' with random states and ids: each comes back exactly, or the command
%% fails and names the id. SEED chooses them.
-module(export_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(COUNT, 300).

suite() -> [{timetrap, {minutes, 2}}].

all() -> [states_come_back_or_are_named].

init_per_suite(Config) ->
    [{context, quorate_ct:start(export)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

states_come_back_or_are_named(Config) ->
    Known = [#{{1, 2} => x, {3, 4} => o}, 1798422269.374123, 20000000000000000001, 1.0, -0.0,
             #{a => 1, <<"a">> => 2}, #{1 => a, 1.0 => b}, -(1 bsl 2039), 1 bsl 2040, 5.0e-324,
             #{erlang:md5("a") => [erlang:md5("b")]}],
    States = maps:from_list(
               [{<<"a-", 233>>, 1}, {<<"a-", 233/utf8>>, 2},
                {<<"raw">>, <<255, 0>>}, {<<"alike">>, #{'$base64' => <<"/wA=">>}},
                {<<"ambiguous-">>, [<<255, 0>>, #{'$base64' => <<"/wA=">>}]}]
               ++ [{id(N), State}
                   || {N, State} <- lists:enumerate(Known ++ [term(3) || _ <- seq(?COUNT)])]),
    Export = back_up(States, Config),

    {0, Exact, <<>>} = Export(["--etf"]),
    ?assertEqual(lists:sort([{Id, bytes(State)} || {Id, State} <- maps:to_list(States)]),
                 lists:sort([{exact_id(Row), bytes(decode(State))}
                             || #{<<"state">> := State} = Row <- rows(Exact)])),

    {1, Output, Errors} = Export([]),
    Expected = maps:map(fun(<<"ambiguous-">>, _) -> lost;
                           (_, State) -> try json(State) catch throw:lost -> lost end
                        end, States),
    {Lost, Kept} = lists:partition(fun({_, Json}) -> Json =:= lost end, maps:to_list(Expected)),
    Rows = maps:from_list([{exact_id(Row), State}
                           || #{<<"state">> := State} = Row <- rows(Output)]),
    Encoded = [Id || #{<<"id">> := Id, <<"binary_encoding">> := <<"base64">>} <- rows(Output)],
    ?assertEqual([<<"alike">>], [<<"raw">>, <<"alike">>] -- Encoded),
    ?assertEqual(length(Kept), length(rows(Output))),
    [?assertEqual(bytes(Json), bytes(maps:get(Id, Rows)), {Json, maps:get(Id, Rows)})
     || {Id, Json} <- Kept],
    [?assertMatch({match, _}, re:run(Errors, ["'", hd(binary:split(Id, <<"-">>)),
                                              "-.* is left out: .*--etf"]), Id)
     || {Id, _} <- Lost],
    ?assert(length(Kept) > ?COUNT div 4).

%% Internals

%% Returns a function that exports the backup.
back_up(States, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [#{node := Node} = Member] = quorate_ct:members(Context, ["q"]),
    true = ct_backup:await_version(Client, [Member]),
    [ok = quorate_ct:call(Client, ct_backup, import, [Node, Id, sleeping, State, 60000])
     || {Id, State} <- maps:to_list(States)],
    Run = fun(Command, Args) ->
        ct_backup:run(Context, ct_backup:target(Context, Member),
                      ["backup", Command, filename:join(Work, "backups") | Args])
    end,
    ?assertMatch({0, _, _}, Run("create", [])),
    fun(Args) -> Run("export", Args) end.

rows(Output) -> [ct_json:decode(Line) || Line <- binary:split(Output, <<"\n">>, [global, trim])].

exact_id(#{<<"id">> := Id, <<"id_encoding">> := <<"etf">>}) -> decode(Id);
exact_id(#{<<"id">> := Id}) -> Id.

decode(Text) -> binary_to_term(base64:decode(Text)).

%% Tells 0.0 from -0.0.
bytes(Term) -> term_to_binary(Term, [deterministic]).

%% The conversions that copying.md names.
json(Atom) when Atom =:= nil; Atom =:= undefined -> null;
json(Boolean) when is_boolean(Boolean) -> Boolean;
json(Atom) when is_atom(Atom) -> atom_to_binary(Atom);
json(Float) when is_float(Float) -> Float;
json(Integer) when is_integer(Integer), abs(Integer) < 1 bsl 2040 -> Integer;
json(Binary) when is_binary(Binary) ->
    case unicode:characters_to_binary(Binary) of
        Binary -> Binary;
        _ -> #{<<"$base64">> => base64:encode(Binary)}
    end;
json(Tuple) when is_tuple(Tuple) -> json(tuple_to_list(Tuple));
json(List) when length(List) >= 0 -> [json(Element) || Element <- List];
json(#{} = Map) ->
    case maps:from_list([{key(Key), json(Value)} || {Key, Value} <- maps:to_list(Map)]) of
        Object when map_size(Object) =:= map_size(Map) -> Object;
        _ -> throw(lost)
    end;
json(_) -> throw(lost).

key(Atom) when is_atom(Atom) -> atom_to_binary(Atom);
key(Integer) when is_integer(Integer) -> integer_to_binary(json(Integer));
key(1.0) -> <<"1.0">>;
key(Binary) when is_binary(Binary) ->
    case json(Binary) of
        #{<<"$base64">> := Digits} -> <<"$base64:", Digits/binary>>;
        Text -> Text
    end;
key(_) -> throw(lost).

id(N) ->
    Rest = case rand:uniform(10) of
               1 -> rand:bytes(3);
               _ -> text()
           end,
    <<(integer_to_binary(N))/binary, "-", Rest/binary>>.

term(0) ->
    leaf();
term(Depth) ->
    Elements = [term(rand:uniform(Depth) - 1) || _ <- seq(rand:uniform(5) - 1)],
    case rand:uniform(3) of
        1 -> Elements;
        2 -> list_to_tuple(Elements);
        3 -> maps:from_list([{random_key(), Element} || Element <- Elements])
    end.

random_key() ->
    one_of([a, b, c, nil, <<"a">>, <<"1">>, <<>>, 1, 1.0, text(), text(), integer(), integer(),
            one_of([{1, 2}, "text", #{}, <<255>>])]).

leaf() ->
    case rand:uniform(30) of
        1 -> one_of([self(), make_ref(), fun erlang:node/0, <<1:3>>, [a | b], <<233>>]);
        _ -> one_of([integer(), random_float(), text(), "text", [],
                     one_of([nil, undefined, true, false, ok, '', 'a"b', list_to_atom([233])])])
    end.

integer() -> one_of([1, -1]) * (rand:uniform(1 bsl one_of([4, 31, 63, 64, 65, 500])) - 1).

random_float() ->
    case rand:bytes(8) of
        <<Float/float>> -> one_of([Float, rand:uniform(), float(rand:uniform(1000))]);
        _ -> random_float() % not finite
    end.

text() ->
    << <<(one_of([$a, $", $\\, $\n, 0, 27, 127, 233, 16#2028, 16#feff, 16#1f600]))/utf8>>
       || _ <- seq(rand:uniform(5) - 1) >>.

one_of(List) -> lists:nth(rand:uniform(length(List)), List).

seq(Count) -> lists:seq(1, Count).
