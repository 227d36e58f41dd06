%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs and shortens the reason why a sandbox failed. The Raft log has no space for everything
%% that a crash may contain, for example a state or the arguments of each call.
-module(quorate_reason).

-export([short/1, short_exit/1, kind/1, newer_state/2, report/3]).

%% The limit of the members (REGISTRY_REASON_SIZE_MAX).
-define(SIZE_MAX, 1024).
-define(DEPTH, 60).
-define(CHARACTERS_MAX, 900).
-define(WIDE_CHARACTERS_MAX, 220). % of four bytes each
-define(KIND_MAX, 96).
-define(VSN_MAX, 20).

%% @doc Returns the reason, or its beginning as text if it is too long.
-spec short(term()) -> term().
short({quorate_halt, Why} = Reason) ->
    case erlang:external_size(Reason) =< ?SIZE_MAX of
        true -> Reason;
        false -> {quorate_halt, string:slice(text(Why), 0, ?WIDE_CHARACTERS_MAX)}
    end;
short(Reason) ->
    case erlang:external_size(Reason) =< ?SIZE_MAX of
        true -> Reason;
        false -> fitting(text(Reason))
    end.

%% @doc As {@link short/1}, but `{shutdown, _}' keeps its form, by which the members know that the
%% child has finished.
-spec short_exit(term()) -> term().
short_exit(Reason) ->
    case {short(Reason), Reason} of
        {<<_/binary>>, {shutdown, Why}} ->
            {shutdown, string:slice(text(Why), 0, ?WIDE_CHARACTERS_MAX)};
        {Short, _} ->
            Short
    end.

%% @doc Returns the class of an error, with its module or leading atom. The rest may contain a
%% state, which is not for those who may read the health.
-spec kind(term()) -> binary().
kind(Reason) ->
    Text = iolist_to_binary(lists:join(": ", words(Reason))),
    binary_part(Text, 0, min(byte_size(Text), ?KIND_MAX)).

%% @doc As {@link kind/1} for a state that is newer than the code, with both versions.
-spec newer_state(Saved :: term(), Own :: term()) -> binary().
newer_state(Saved, Own) ->
    unicode:characters_to_binary(["newer_state (saved with ", version(Saved), ", but the code has ",
                                  version(Own), ")"]).

%% @doc Writes the reason to the log of this node.
-spec report(quorate:id(), quorate:epoch(), term()) -> ok.
report(Id, Epoch, Reason) ->
    quorate_log_queue:log(warning, "quorate: sandbox ~ts, epoch ~b, failed here: ~ts",
                          [quorate_log:text(Id), Epoch, text(Reason)]).

%% Internals

version(undefined) -> "no vsn";
version({format, Number}) when is_integer(Number) -> ["format ", integer_to_list(Number)];
version(Vsn) when is_binary(Vsn) -> version(binary_to_list(Vsn));
version(Vsn) -> ["vsn ", string:slice(io_lib:format("~0p", [Vsn]), 0, ?VSN_MAX)].

words({exception, Class, Reason, _}) -> [leading(Class), leading(Reason)];
words({not_saved, Reason}) -> [<<"not_saved">> | words(Reason)];
words({start_failed, Reason}) -> [<<"start_failed">>, leading(Reason)];
words({no_code, Module}) -> [<<"no_code">>, leading(Module)];
words(Reason) -> [leading(Reason)].

leading(#{'__struct__' := Module}) when is_atom(Module) -> leading(Module);
leading(Tuple) when is_atom(element(1, Tuple)) -> leading(element(1, Tuple));
leading(Atom) when is_atom(Atom) ->
    case atom_to_binary(Atom) of
        <<"Elixir.", Name/binary>> -> Name;
        Name -> Name
    end;
leading(_) -> <<"other">>.

text(Reason) ->
    Text = io_lib:format("~0tP", [quorate_redact:term(Reason), ?DEPTH],
                         [{chars_limit, ?CHARACTERS_MAX}]),
    unicode:characters_to_binary(string:slice(Text, 0, ?CHARACTERS_MAX)).

fitting(Text) when byte_size(Text) < ?SIZE_MAX - 8 -> Text;
fitting(Text) -> string:slice(Text, 0, ?WIDE_CHARACTERS_MAX).
