%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Converts the application's settings from the forms that people type to the forms that
%% {@link quorate_app_settings} checks. Values often come from environment variables, so the rules
%% are those of a member's settings: blanks and line ends around a value are ignored; quotes around
%% it and `~' at the start of a path are refused; words, booleans, numbers and addresses may be
%% strings. Elixir's `nil' means unset. A value of any other type is passed on unchanged.
-module(quorate_setting).

-export([normalize/1, hide/1]).

-define(SECOND_US, 1000000).
-define(UNITS_US,
        #{"us" => 1, "ms" => 1000,
          "s" => ?SECOND_US, "sec" => ?SECOND_US, "second" => ?SECOND_US, "seconds" => ?SECOND_US,
          "m" => 60 * ?SECOND_US, "min" => 60 * ?SECOND_US, "minute" => 60 * ?SECOND_US,
          "minutes" => 60 * ?SECOND_US,
          "h" => 3600 * ?SECOND_US, "hour" => 3600 * ?SECOND_US, "hours" => 3600 * ?SECOND_US,
          "d" => 86400 * ?SECOND_US, "day" => 86400 * ?SECOND_US, "days" => 86400 * ?SECOND_US}).

%% @doc Returns the settings as a list of pairs, or an error in one line.
-spec normalize(term()) -> {ok, [{atom(), term()}] | term()} | {error, string()}.
normalize(Settings) ->
    try value(settings, all_fields(), Settings) of
        #{} = Map -> {ok, maps:to_list(Map)};
        Other -> {ok, Other}
    catch
        throw:{invalid, Text} -> {error, Text}
    end.

%% @doc Puts the URL of the database inside a fun, so that no report shows its password.
-spec hide(Settings) -> Settings when Settings :: term().
hide([{Key, Value} | Rest]) -> [{Key, hide(Key, Value)} | hide(Rest)];
hide([Other | Rest]) -> [Other | hide(Rest)];
hide(#{} = Settings) -> maps:map(fun hide/2, Settings);
hide(Other) -> Other.

%% Internals

hide(postgres_url, Url) when Url =/= nil, not is_function(Url) -> fun() -> Url end;
hide(member, {supervised, Own}) -> {supervised, hide(Own)};
hide(settings, Settings) -> hide(Settings);
hide(_, Value) -> Value.

all_fields() ->
    Forms = [{Name, Form} || {Name, #{form := Form}} <- quorate_setting_table:rows()],
    {fields, maps:from_list(Forms)}.

value(_, any, Value) ->
    Value;
value(Key, settings, Value) ->
    value(Key, {by_key, fun member_form/1}, Value);
value(Key, {fields, Forms}, Value) ->
    value(Key, {by_key, fun(Field) -> maps:get(Field, Forms, any) end}, Value);
value(Key, {map, Form}, Value) ->
    value(Key, {by_key, fun(_) -> Form end}, Value);
value(Key, {by_key, Form}, Pairs) when is_list(Pairs) ->
    try maps:from_list(Pairs) of
        Map -> value(Key, {by_key, Form}, Map)
    catch
        error:badarg -> off(Key, Pairs)
    end;
value(_, {by_key, Form}, #{} = Map) ->
    maps:from_list([{Key, value(Key, Form(Key), Value)}
                    || {Key, Value} <- maps:to_list(Map), is_set(Key, Value)]);
value(Key, {by_key, _}, Other) ->
    off(Key, Other);
value(Key, {list, Form}, Value) ->
    case text(Key, Value) of
        {ok, Text} -> [value(Key, Form, Part) || Part <- string:lexemes(Text, ", ")];
        error when length(Value) >= 0 -> [value(Key, Form, Part) || Part <- Value];
        error -> Value
    end;
value(Key, member, {existing, Nodes}) ->
    {existing, value(Key, {list, text}, Nodes)};
value(Key, member, {supervised, Own}) ->
    {supervised, value(Key, all_fields(), Own)};
value(Key, member, Other) ->
    value(Key, {word, [embedded, local]}, Other);
value(Key, named_address, {Name, Address}) ->
    {value(Key, text, Name), value(Key, address, Address)};
value(Key, address, {Host, Port}) ->
    {host(Key, value(Key, text, Host)), value(Key, integer, Port)};
value(_, boolean, Value) when Value =:= 0; Value =:= 1 ->
    Value =:= 1;
value(Key, Form, Value) ->
    case text(Key, Value) of
        {ok, Text} -> parse(Key, Form, Text, Value);
        error -> Value
    end.

%% os:getenv/1 returns `false' for a missing variable. As a name, that would put all such nodes into
%% one zone, or on one host.
is_set(Key, Value) when Key =:= zone; Key =:= host_id ->
    not lists:member(Value, [nil, undefined, false, true]);
is_set(_, Value) ->
    Value =/= nil.

%% The member parses its own settings, but only after its data directory has been created.
member_form(Key) when is_atom(Key) ->
    Name = atom_to_list(Key),
    case lists:suffix("_dir", Name) orelse lists:suffix("_file", Name) of
        true -> path;
        false -> any
    end;
member_form(_) ->
    any.

off(ownership_journal, Value) -> value(ownership_journal, {word, [off]}, Value);
off(_, Value) -> Value.

parse(_, text, Text, Given) ->
    as_given(Text, Given);
parse(Key, path, "", _) ->
    invalid("~0tp is empty; give a path", [Key]);
parse(Key, path, "~" ++ _ = Text, _) ->
    invalid("~0tp is ~0tp, but only a shell expands ~~; give the full path (Path.expand/1)",
            [Key, Text]);
parse(_, path, Text, Given) ->
    as_given(Text, Given);
parse(_, boolean, Text, Given) ->
    case string:lowercase(Text) of
        Word when Word =:= "true"; Word =:= "yes"; Word =:= "on"; Word =:= "1" -> true;
        Word when Word =:= "false"; Word =:= "no"; Word =:= "off"; Word =:= "0" -> false;
        _ -> Given
    end;
parse(_, {word, Words}, Text, Given) ->
    hd([Word || Word <- Words, string:equal(atom_to_list(Word), Text, true)] ++ [Given]);
parse(_, integer, Text, Given) ->
    case string:to_integer(Text) of
        {Integer, ""} -> Integer;
        _ -> Given
    end;
parse(_, size, Text, Given) ->
    case re:run(Text, "^([0-9]+) ?(?:([kmgt])i?)?b?$", [caseless, unicode, {capture, [1, 2], list}])
    of
        {match, [Digits, Unit]} -> list_to_integer(Digits) bsl shift(string:lowercase(Unit));
        nomatch -> Given
    end;
parse(_, milliseconds, Text, Given) ->
    case {string:to_integer(Text), microseconds(string:lowercase(Text))} of
        {{Ms, ""}, _} when Ms >= 0 -> Ms;
        {_, {ok, Us}} when Us rem 1000 =:= 0 -> Us div 1000;
        _ -> Given
    end;
parse(Key, address, Text, Given) ->
    case string:split(Text, ":", trailing) of
        [Host, Port] -> value(Key, address, {Host, Port});
        _ -> Given
    end;
parse(Key, named_address, Text, Given) ->
    case string:split(Text, "=") of
        [Name, Address] -> value(Key, named_address, {Name, Address});
        _ -> Given
    end.

%% One or more amounts, such as "1h30m" or "1.5 s", as a member reads them (settings/value.c).
microseconds(Text) ->
    case re:run(Text, "^([0-9]+)(?:\\.([0-9]+))?\\s*([a-z]+)\\s*(.*)$",
                [unicode, {capture, [1, 2, 3, 4], list}]) of
        {match, [Whole, Fraction, Unit, Rest]} when is_map_key(Unit, ?UNITS_US) ->
            Us = list_to_integer(Whole ++ Fraction) * maps:get(Unit, ?UNITS_US)
                div list_to_integer([$1 | [$0 || _ <- Fraction]]),
            add_microseconds(Us, Rest);
        _ ->
            error
    end.

add_microseconds(Us, "") ->
    {ok, Us};
add_microseconds(Us, Text) ->
    case microseconds(Text) of
        {ok, More} -> {ok, Us + More};
        error -> error
    end.

shift("") -> 0;
shift("k") -> 10;
shift("m") -> 20;
shift("g") -> 30;
shift("t") -> 40.

as_given(Text, Given) when is_binary(Given) -> unicode:characters_to_binary(Text);
as_given(Text, _) -> Text.

%% An IPv6 address becomes a tuple, which is written in brackets for the member.
host(Key, Host) ->
    case text(Key, Host) of
        {ok, Text} ->
            case {inet:parse_ipv6strict_address(string:trim(Text, both, "[]")),
                  re:run(Text, "^([\\w.-]+|\\[[\\w:.%]+\\])$", [unicode, {capture, none}])} of
                {{ok, Address}, nomatch} -> Address;
                {_, match} -> Host;
                _ -> invalid("~0tp in ~0tp is not a host name or an IP address", [Text, Key])
            end;
        error ->
            Host
    end.

%% Returns a string or a binary as a trimmed string. A list of strings is not one.
text(Key, Value) when is_binary(Value); is_integer(hd(Value)); Value =:= [] ->
    try unicode:characters_to_list(Value) of
        Text when is_list(Text) -> {ok, checked(Key, trimmed(Text))};
        _ -> error
    catch
        error:badarg -> error
    end;
text(_, _) ->
    error.

trimmed(Text) ->
    string:trim(Text, both, [$\s, $\t, $\r, $\n, "\r\n", 16#a0, 16#feff]).

checked(Key, [First | _] = Text)
  when First =:= $"; First =:= $'; First >= 16#2018, First =< 16#201f ->
    invalid("~0tp is ~0tp; remove the quotes inside the value", [Key, Text]);
checked(Key, Text) ->
    case [C || C <- Text, C < $\s orelse C =:= 16#7f, C =/= $\t] of
        [] -> Text;
        _ -> invalid("~0tp is ~0tp; remove the control character", [Key, Text])
    end.

-spec invalid(string(), [term()]) -> no_return().
invalid(Format, Args) ->
    throw({invalid, lists:flatten(io_lib:format("quorate: " ++ Format, Args))}).
