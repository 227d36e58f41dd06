%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Terms from an isolated sandbox. A state is never decoded outside: it is stored as the pair
%% of {@link mark/1}. Other terms are decoded here, and never by `binary_to_term'. With `safe'
%% that still accepts funs, pids and compressed terms. And in OTP 25.2 it can crash the virtual
%% machine for a valid term, depending on where it yields (compare erlang/otp#11404).
-module(quorate_untrusted).

-export([mark/1, encode/1, key/1, trust/1, open/1, decode/1, decode/2, size_max/0, text/2]).
-export([learn_atoms/1]).
-export([exit_reason/1, server_reply/1, tree_result/1]).

-export_type([marked/0, why/0]).

-type marked() :: {'$quorate_isolated', binary()}.
-type why() :: too_large | compressed | malformed | function | pid | port | reference | tape
             | {unknown_atom, binary()}.

-define(MARK, '$quorate_isolated').
-define(SIZE_MAX, 1048576).
%% Printing an integer takes quadratic time.
-define(INTEGER_BYTES_MAX, 4096).

-spec mark(binary()) -> marked().
mark(Bytes) -> {?MARK, Bytes}.

%% @doc Encodes a term inside.
-spec encode(term()) -> binary().
encode(Term) -> term_to_binary(Term, [{minor_version, 2}]).

%% @doc As {@link encode/1}, with the same bytes for equal terms.
-spec key(term()) -> binary().
key(Term) -> term_to_binary(Term, [deterministic, {minor_version, 2}]).

%% @doc Returns the term of a stored value. Only for the sandbox that has written it. What it wrote
%% before it was isolated has no mark.
-spec trust(term()) -> term().
trust({?MARK, Bytes}) when is_binary(Bytes) -> quorate_etf:decode(Bytes);
trust(Term) -> Term.

%% @doc See {@link quorate:decode_isolated/1}.
-spec open(term()) -> {ok, term()} | {error, why()}.
open({?MARK, Bytes}) when is_binary(Bytes) ->
    case read(Bytes) of
        %% Its states are encoded once more, so quorate_tree:decode/1 has to check them too.
        {ok, {'$quorate_tree', _, #{} = Map} = Tree} ->
            {ok, setelement(3, Tree, Map#{is_untrusted => true})};
        Result ->
            Result
    end;
open(Term) ->
    {ok, Term}.

%% @doc Decodes a reply, or another term of at most 1 MiB.
-spec decode(binary()) -> {ok, term()} | {error, why()}.
decode(Bytes) when byte_size(Bytes) > ?SIZE_MAX -> {error, too_large};
decode(Bytes) -> read(Bytes).

%% @doc As {@link decode/1}, for a term that may have the atoms of these modules.
-spec decode(binary(), [module()]) -> {ok, term()} | {error, why()}.
decode(Bytes, Modules) ->
    case decode(Bytes) of
        {error, {unknown_atom, _}} -> ok = learn_atoms(Modules), decode(Bytes);
        Result -> Result
    end.

-spec size_max() -> pos_integer().
size_max() -> ?SIZE_MAX.

%% @doc Returns at most `Max' bytes as valid UTF-8, with `?' for control characters except line
%% ends.
-spec text(binary(), pos_integer()) -> binary().
text(Bytes, Max) -> printable(binary_part(Bytes, 0, min(Max, byte_size(Bytes))), <<>>).

%% @doc Creates the atoms of the modules in the directories of these modules, once, if this node's
%% code path has them. A node that loads code on demand doesn't know them otherwise, since these
%% modules only run inside.
-spec learn_atoms([module()]) -> ok.
learn_atoms(Modules) ->
    Dirs = [filename:dirname(File) || Module <- Modules, [_ | _] = File <- [code:which(Module)]],
    New = [Dir || Dir <- Dirs, not persistent_term:get({?MODULE, Dir}, false)],
    _ = [read_atoms(filename:join(Dir, File))
         || Dir <- New, File <- filelib:wildcard("*.beam", Dir)],
    lists:foreach(fun(Dir) -> persistent_term:put({?MODULE, Dir}, true) end, New).

%% @doc Returns a reason that is safe to format, and that members don't take for a worker's fault.
%% Formatting runs the module of an exception struct, and the function in a stack's `error_info'.
%% Both are maps, so a reason with a map becomes text.
-spec exit_reason(term()) -> term().
exit_reason({shutdown, {quorate_halt, Why}}) -> {shutdown, {quorate_halt, printed(Why)}};
exit_reason({shutdown, Why} = Reason) ->
    case quorate_spec:restarts(transient, Reason) of
        true -> without_maps(Reason); % a failed call; {shutdown, Text} would delete the sandbox
        false -> {shutdown, without_maps(Why)}
    end;
exit_reason(Reason) when Reason =:= undef; element(1, Reason) =:= undef;
                         element(2, Reason) =:= undef; element(1, Reason) =:= cannot_isolate ->
    printed(Reason);
exit_reason(Reason) -> without_maps(Reason).

%% @doc As {@link exit_reason/1}, for the errors of a server, which the caller formats.
-spec server_reply(term()) -> term().
server_reply({error, {exception, Class, Reason, Stack}} = Reply)
  when Class =:= error; Class =:= exit; Class =:= throw ->
    case has_map(Reply) of
        true -> {error, {exception, Class, printed({Reason, Stack}), []}};
        false -> Reply
    end;
server_reply({error, {not_saved, Reason}}) -> {error, {not_saved, without_maps(Reason)}};
server_reply({error, Reason}) -> {error, without_maps(Reason)};
server_reply({retry, Reason}) -> {retry, without_maps(Reason)};
%% An isolated server calls no other server, so this answer is forged (quorate_server_nested).
server_reply({'$quorate_nested', _, _}) -> {error, {unsafe_reply, malformed}};
server_reply(Reply) -> Reply.

%% @doc As {@link server_reply/1}, for the wrapper of a tree.
-spec tree_result(term()) -> term().
tree_result({error, {not_carried, Problems}}) when length(Problems) >= 0 ->
    Keys = [path, module, field, reason, remedy],
    {error, {not_carried, [maps:map(fun(_, Value) -> without_maps(Value) end, maps:with(Keys, Each))
                           || #{} = Each <- Problems]}};
tree_result({error, {exception, Class, Reason}}) when is_atom(Class) ->
    {error, {exception, Class, without_maps(Reason)}};
tree_result({error, {Kind, Reason}}) when Kind =:= ended; Kind =:= caller_exits ->
    {error, {Kind, without_maps(Reason)}};
tree_result({error, Reason}) -> {error, without_maps(Reason)};
tree_result(Result) -> Result.

%% Internals

without_maps(Term) ->
    case has_map(Term) of
        true -> printed(Term);
        false -> Term
    end.

has_map([Head | Tail]) -> has_map(Head) orelse has_map(Tail);
has_map(Tuple) when is_tuple(Tuple) -> has_map(tuple_to_list(Tuple));
has_map(Term) -> is_map(Term).

printed(Term) ->
    Text = io_lib:format("~0tP", [quorate_redact:term(Term), 40], [{chars_limit, 800}]),
    <<_/binary>> = Bytes = unicode:characters_to_binary(Text),
    text(Bytes, 900).

read(<<131, 80, _/binary>>) ->
    {error, compressed};
read(<<131, Raw/binary>>) ->
    try term(Raw) of
        {Term, <<>>} -> {ok, Term};
        {_, _} -> {error, malformed}
    catch
        throw:Why -> {error, Why}
    end;
read(_) ->
    {error, malformed}.

%% Nothing is allocated for a count, only for the terms that follow it.
term(<<97, Integer, Rest/binary>>) -> {Integer, Rest};
term(<<98, Integer:32/signed, Rest/binary>>) -> {Integer, Rest};
term(<<70, Float/float, Rest/binary>>) -> {Float, Rest};
term(<<106, Rest/binary>>) -> {[], Rest};
term(<<104, Count, Rest/binary>>) -> tuple(Count, Rest);
term(<<105, Count:32, Rest/binary>>) when Count < 1 bsl 24 -> tuple(Count, Rest);
term(<<108, Count:32, Rest/binary>>) -> list(Count, Rest);
term(<<116, Count:32, Rest/binary>>) -> map(Count, Rest, #{});
term(<<107, Size:16, Text:Size/binary, Rest/binary>>) -> {binary_to_list(Text), Rest};
term(<<109, Size:32, Bytes:Size/binary, Rest/binary>>) -> {binary:copy(Bytes), Rest};
term(<<77, Size:32, Last, Bytes:Size/binary, Rest/binary>>) when Size > 0, Last >= 1, Last =< 8 ->
    <<Bits:(Size * 8 - 8 + Last)/bitstring, _/bitstring>> = binary:copy(Bytes),
    {Bits, Rest};
term(<<110, Size, Sign, Digits:Size/binary, Rest/binary>>) -> {integer(Sign, Digits), Rest};
term(<<111, Size:32, _/binary>>) when Size > ?INTEGER_BYTES_MAX -> throw(too_large);
term(<<111, Size:32, Sign, Digits:Size/binary, Rest/binary>>) -> {integer(Sign, Digits), Rest};
term(<<119, Size, Name:Size/binary, Rest/binary>>) -> {atom(Name), Rest};
term(<<118, Size:16, Name:Size/binary, Rest/binary>>) -> {atom(Name), Rest};
term(<<Tag, _/binary>>) when Tag =:= 112; Tag =:= 113; Tag =:= 117 -> throw(function);
term(<<Tag, _/binary>>) when Tag =:= 88; Tag =:= 103 -> throw(pid);
term(<<Tag, _/binary>>) when Tag =:= 89; Tag =:= 102; Tag =:= 120 -> throw(port);
term(<<Tag, _/binary>>) when Tag =:= 90; Tag =:= 101; Tag =:= 114 -> throw(reference);
term(_) -> throw(malformed).

reversed_terms(0, Bytes, Terms) ->
    {Terms, Bytes};
reversed_terms(Count, Bytes, Terms) ->
    {Term, Rest} = term(Bytes),
    reversed_terms(Count - 1, Rest, [Term | Terms]).

tuple(Count, Bytes) ->
    {Elements, Rest} = reversed_terms(Count, Bytes, []),
    {list_to_tuple(lists:reverse(Elements)), Rest}.

list(Count, Bytes) ->
    {[Tail | Elements], Rest} = reversed_terms(Count + 1, Bytes, []),
    {lists:reverse(Elements, Tail), Rest}.

%% The functions of a tape would decode its blocks as trusted terms.
map(0, _, #{'__struct__' := 'Elixir.Quorate.Tape'}) ->
    throw(tape);
map(0, Bytes, Map) ->
    {Map, Bytes};
map(Count, Bytes, Map) ->
    case reversed_terms(2, Bytes, []) of
        {[_, Key], _} when is_map_key(Key, Map) -> throw(malformed);
        {[Value, Key], Rest} -> map(Count - 1, Rest, Map#{Key => Value})
    end.

integer(0, Digits) -> binary:decode_unsigned(Digits, little);
integer(_, Digits) -> -binary:decode_unsigned(Digits, little).

atom(Name) ->
    try
        binary_to_existing_atom(Name)
    catch
        error:_ -> throw({unknown_atom, text(Name, 255)})
    end.

printable(<<>>, Text) ->
    Text;
printable(<<Char/utf8, Rest/binary>>, Text)
  when Char >= 32, Char < 127; Char >= 160; Char =:= $\n ->
    printable(Rest, <<Text/binary, Char/utf8>>);
printable(<<_, Rest/binary>>, Text) ->
    printable(Rest, <<Text/binary, "?">>).

%% Runs none of the module's code. Since OTP 28 literals are not compressed.
read_atoms(File) ->
    case beam_lib:chunks(File, [atoms, "LitT"], [allow_missing_chunks]) of
        {ok, {_, [_, {_, <<0:32, _:32, Literals/binary>>}]}} -> read_literals(Literals);
        {ok, {_, [_, {_, <<_:32, Packed/binary>>}]}} ->
            <<_:32, Literals/binary>> = zlib:uncompress(Packed),
            read_literals(Literals);
        _ -> ok
    end.

read_literals(<<Size:32, Literal:Size/binary, Rest/binary>>) ->
    _ = quorate_etf:decode(Literal),
    read_literals(Rest);
read_literals(_) ->
    ok.
