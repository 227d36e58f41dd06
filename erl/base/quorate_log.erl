%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Prepares users' text for the log. A key often comes from a request, and `~ts' would let its
%% line ends forge log lines, and its escape sequences control a terminal. `~tp' escapes these
%% itself.
-module(quorate_log).

-export([text/1, lines/2, characters/1, utf8/1, is_first/1]).

-define(SUBJECTS_MAX, 4096).

%% @doc Returns one line of printable UTF-8. Other bytes, and the backslash, become `\xNN'.
-spec text(term()) -> binary().
text(Bytes) when is_binary(Bytes) -> iolist_to_binary(characters(Bytes));
text(Term) -> text(iolist_to_binary(bytes(io_lib:format("~0tp", [quorate_redact:term(Term)])))).

%% @doc For a text of several lines that may quote a user's text, such as an exception. Each line is
%% indented, so that none looks like a new entry of the log. Backslashes and tabs stay. What
%% follows the first `Max' bytes is left out.
-spec lines(unicode:chardata(), Max :: pos_integer()) -> binary().
lines(Text, Max) ->
    Bytes = iolist_to_binary(bytes(Text)),
    Lines = binary:split(binary_part(Bytes, 0, min(Max, byte_size(Bytes))), <<"\n">>,
                         [global, trim]),
    iolist_to_binary(lists:join("\n", [["  " | characters(Line, "\\\t")] || Line <- Lines])).

%% @doc As {@link text/1}, in pieces between which the text can be cut.
-spec characters(binary()) -> [binary()].
characters(Bytes) -> characters(Bytes, "").

%% @doc Writes the bytes that aren't UTF-8 as `\xNN', and changes nothing else.
-spec utf8(unicode:chardata()) -> binary().
utf8(Text) -> utf8(iolist_to_binary(bytes(Text)), <<>>).

%% @doc Returns whether this node warns of a subject for the first time. Subjects may come from
%% data, so only a limited number of their hashes is kept.
-spec is_first(Subject :: term()) -> boolean().
is_first(Subject) ->
    Key = {?MODULE, erlang:phash2(Subject, ?SUBJECTS_MAX)},
    case persistent_term:get(Key, first) of
        first -> ok = persistent_term:put(Key, logged), true;
        logged -> false
    end.

%% Internals

utf8(<<Character/utf8, Rest/binary>>, Text) -> utf8(Rest, <<Text/binary, Character/utf8>>);
utf8(<<Byte, Rest/binary>>, Text) -> utf8(Rest, <<Text/binary, (hex(Byte))/binary>>);
utf8(<<>>, Text) -> Text.

%% unicode:characters_to_binary/1 would refuse a binary that is not UTF-8.
bytes(Bytes) when is_binary(Bytes) -> Bytes;
bytes(Character) when is_integer(Character) -> <<Character/utf8>>;
bytes([Head | Tail]) -> [bytes(Head), bytes(Tail)];
bytes([]) -> [].

characters(<<>>, _) ->
    [];
characters(<<Character/utf8, Rest/binary>>, Allowed) ->
    case is_printable(Character) orelse lists:member(Character, Allowed) of
        true -> [<<Character/utf8>> | characters(Rest, Allowed)];
        false -> [hex(Byte) || <<Byte>> <= <<Character/utf8>>] ++ characters(Rest, Allowed)
    end;
characters(<<Byte, Rest/binary>>, Allowed) ->
    [hex(Byte) | characters(Rest, Allowed)].

hex(Byte) -> <<"\\x", (binary:encode_hex(<<Byte>>))/binary>>.

%% Not what controls a terminal, ends a line, or changes the direction of text.
is_printable(C) when C < 16#7f -> C >= 16#20 andalso C =/= $\\;
is_printable(C) ->
    not (C =< 16#9f orelse C =:= 16#61c orelse C =:= 16#feff
         orelse C >= 16#200b andalso C =< 16#200f orelse C >= 16#2028 andalso C =< 16#202e
         orelse C >= 16#2066 andalso C =< 16#2069).
