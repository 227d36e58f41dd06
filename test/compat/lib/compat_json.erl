%% SPDX-License-Identifier: Apache-2.0
%% JSON as terms: objects are maps with atoms as keys, null is an atom.
-module(compat_json).
-export([decode/1, rounded/1]).

decode(Text) ->
    try value(skip(Text)) of
        {Value, Rest} -> case skip(Rest) of <<>> -> {ok, Value}; _ -> error end
    catch _:_ -> error
    end.

%% JSON has one type of number: a load may be 0 now and 0.5 next time.
rounded(Json) when is_float(Json) -> round(Json);
rounded(Json) when is_list(Json) -> [rounded(Element) || Element <- Json];
rounded(Json) when is_map(Json) -> maps:map(fun(_, Value) -> rounded(Value) end, Json);
rounded(Json) -> Json.

value(<<"{", Rest/binary>>) -> object(skip(Rest), #{});
value(<<"[", Rest/binary>>) -> array(skip(Rest), []);
value(<<"\"", Rest/binary>>) -> string(Rest, <<>>);
value(<<"true", Rest/binary>>) -> {true, Rest};
value(<<"false", Rest/binary>>) -> {false, Rest};
value(<<"null", Rest/binary>>) -> {null, Rest};
value(Text) ->
    {match, [{0, Size}]} = re:run(Text, "^-?[0-9]+(\\.[0-9]+)?([eE][-+]?[0-9]+)?",
                                  [{capture, first}]),
    <<Digits:Size/binary, Rest/binary>> = Text,
    %% Erlang's floats need a fraction: 8e-06 is 8.0e-06.
    Float = re:replace(Digits, "^-?[0-9]+(?=[eE])", "&.0", [{return, binary}]),
    {try binary_to_integer(Digits) catch _:_ -> binary_to_float(Float) end, Rest}.

object(<<"}", Rest/binary>>, Map) -> {Map, Rest};
object(<<",", Rest/binary>>, Map) -> object(skip(Rest), Map);
object(<<"\"", Text/binary>>, Map) ->
    {Key, Rest} = string(Text, <<>>),
    <<":", Rest1/binary>> = skip(Rest),
    {Value, Rest2} = value(skip(Rest1)),
    object(skip(Rest2), Map#{binary_to_atom(Key) => Value}).

array(<<"]", Rest/binary>>, Values) -> {lists:reverse(Values), Rest};
array(<<",", Rest/binary>>, Values) -> array(skip(Rest), Values);
array(Text, Values) ->
    {Value, Rest} = value(Text),
    array(skip(Rest), [Value | Values]).

string(<<"\"", Rest/binary>>, All) -> {All, Rest};
string(<<"\\u", Hex:4/binary, Rest/binary>>, All) ->
    string(Rest, <<All/binary, (binary_to_integer(Hex, 16))/utf8>>);
string(<<"\\", Char, Rest/binary>>, All) -> string(Rest, <<All/binary, Char>>);
string(<<Char, Rest/binary>>, All) -> string(Rest, <<All/binary, Char>>).

skip(<<Char, Rest/binary>>) when Char =< 32 -> skip(Rest);
skip(Text) -> Text.
