%% SPDX-License-Identifier: Apache-2.0
%% Compares a tape with a list, and its encoding with the state that it stands for.
-module(quorate_tape_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_tape, [append/2, bookmark/1, last/2, read/2, since/2, to_list/1, trim/2]).

all() -> [a_tape_is_like_a_list, bookmarks_of_other_tapes, a_patch_has_only_the_change, bad_input].

init_per_testcase(_, Config) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Config.

end_per_testcase(_, _) -> ok.

%% The model has all elements that were ever appended, and the number of those that were trimmed.
a_tape_is_like_a_list(_) ->
    [lists:foldl(fun(_, {Before, Model, Encoded}) ->
                         {Tape, Next} = change(rand:uniform(10), Before, Model),
                         compare(Tape, Next),
                         {Tape, Next, element(2, write(#{log => Tape, n => any()}, Encoded))}
                 end, {quorate_tape:new(), {[], 0}, quorate_server_tapes:new()}, lists:seq(1, 60))
     || _ <- lists:seq(1, 12)],
    ok.

change(1, Tape, {All, Trimmed}) ->
    Keep = between(0, length(All) - Trimmed + 2),
    {trim(Tape, Keep), {All, max(Trimmed, length(All) - Keep)}};
change(2, Tape, {All, Trimmed}) ->
    Position = between(0, length(All)),
    {trim(Tape, mark(Position, All)), {All, max(Trimmed, Position)}};
change(_, Tape, {All, Trimmed}) ->
    Elements = [any() || _ <- lists:seq(1, between(0, 6))],
    {append(Tape, Elements), {All ++ Elements, Trimmed}}.

any() ->
    case rand:uniform(20) of
        1 -> rand:bytes(between(60000, 70000));
        N when N < 10 -> #{text => rand:bytes(between(0, 12000))};
        N -> {N, [atom, 1.5]}
    end.

between(Min, Max) -> Min + rand:uniform(Max - Min + 1) - 1.

%% A bookmark depends only on the elements up to it.
mark(Position, All) -> bookmark(quorate_tape:new(lists:sublist(All, Position))).

compare(Tape, {All, Trimmed}) ->
    End = length(All),
    Range = fun(From, To) -> [E || {N, E} <- lists:enumerate(All), N > max(From, Trimmed), N =< To]
            end,
    ?assert(Range(0, End) =:= to_list(Tape)),
    ?assertEqual({End - Trimmed, mark(End, All)}, {quorate_tape:count(Tape), bookmark(Tape)}),
    ?assertEqual(iolist_size(map_get(blocks, Tape)), map_get(bytes, Tape)),
    ?assert(Trimmed > 0 orelse Tape =:= quorate_tape:new(All)),
    {Count, Position} = {between(1, 12), between(0, End)},
    Mark = mark(Position, All),
    Last = last(Tape, Count),
    ?assert(Range(End - Count, End) =:= to_list(Last)),
    case since(Last, Mark) of
        gap -> ?assert(Position < max(Trimmed, End - Count));
        {ok, New} -> ?assert(lists:nthtail(Position, All) =:= to_list(New)),
                     ?assertEqual(bookmark(Tape), bookmark(New))
    end,
    case read(Tape, #{'after' => Mark, limit => Count}) of
        {ok, Page} ->
            ?assert(Position >= Trimmed),
            ?assert(Range(Position, Position + Count) =:= to_list(Page)),
            [?assertEqual(mark(Position + 1, All), First)
             || {_, First} <- lists:sublist(quorate_tape:with_bookmarks(Page), 1)],
            ?assertEqual(mark(min(End, Position + Count), All), bookmark(Page));
        Error ->
            ?assertEqual({true, {error, {trimmed, Trimmed + 1}}}, {Position < Trimmed, Error})
    end,
    {ok, Earlier} = read(Tape, #{before => Position, limit => Count}),
    ?assert(Range(Position - 1 - Count, Position - 1) =:= to_list(Earlier)).

%% Returns the size of the patch for a new state, once that patch has given the state.
write(State, Before) ->
    Encoded = quorate_server_tapes:encode(State, Before),
    [Old, New] = [quorate_server_tapes:bytes(Each) || Each <- [Before, Encoded]],
    {Size, Bytes} = case quorate_patch:diff(Old, New) of
                        {ok, Patch} ->
                            {byte_size(Patch),
                             quorate_patch:apply(Patch, quorate_patch:flatten(Old))};
                        none ->
                            {quorate_patch:size(New), quorate_patch:flatten(New)}
                    end,
    ?assertEqual(byte_size(Bytes), quorate_patch:size(New)),
    ?assert(State =:= quorate_etf:decode(<<131, Bytes/binary>>)),
    {Size, Encoded}.

bookmarks_of_other_tapes(_) ->
    Tape = quorate_tape:new([a, b, c]),
    [begin
         Mark = bookmark(quorate_tape:new(Other)),
         ?assertEqual({reset, {error, reset}, Tape},
                      {since(last(Tape, 3), Mark), read(Tape, #{'after' => Mark}),
                       trim(Tape, Mark)})
     end || Other <- [[x, b], [b, a, c]]],
    %% A view that a read has overtaken looks like that of a reverted tape.
    Ahead = bookmark(quorate_tape:new([a, b, c, d])),
    ?assertEqual({gap, {error, reset}, Tape},
                 {since(last(Tape, 3), Ahead), read(Tape, #{'after' => Ahead}),
                  trim(Tape, Ahead)}).

%% Also when a block fills up, and while the tape is trimmed at its other end.
a_patch_has_only_the_change(_) ->
    Full = quorate_tape:new([rand:bytes(2000) || _ <- lists:seq(1, 200)]),
    Other = rand:bytes(100000),
    {_, First} = write(#{log => Full, other => Other}, quorate_server_tapes:new()),
    lists:foldl(fun(N, {Before, Encoded}) ->
                        Tape = trim(append(Before, [rand:bytes(2000)]), 240),
                        {Size, Next} = write(#{log => Tape, other => Other, n => N}, Encoded),
                        ?assertMatch(Small when Small < 4500, Size),
                        {Tape, Next}
                end, {Full, First}, lists:seq(1, 120)),
    ok.

bad_input(_) ->
    Tape = quorate_tape:new([a]),
    [?assertEqual({error, {badarg, What}}, read(Tape, Options))
     || {What, Options} <- [{limit, #{limit => 0}}, {bookmark, #{'after' => <<"1">>}},
                            {bookmark, #{before => {-1, 0}}}, {{unknown_option, a}, #{a => 1}}]],
    ?assertError(function_clause, append(Tape, element)),
    %% A block of a later release is written back, and never misread.
    Later = Tape#{blocks := [<<2, 0:200>>]},
    _ = write(#{log => Later}, quorate_server_tapes:new()),
    ?assertError(function_clause, to_list(Later)),
    ?assertEqual({error, tape}, quorate_untrusted:decode(quorate_untrusted:encode({ok, Tape}))),
    ?assertEqual(<<"#Elixir.Quorate.Tape<...>">>, quorate_redact:term(Tape)).
