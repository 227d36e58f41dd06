%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs and shortens the reason why a sandbox failed. The Raft log has no room for everything
%% that a crash may contain, for example a state or the arguments of each call.
-module(quorate_reason).

-export([short/1, report/3]).

%% The limit of the members (REGISTRY_REASON_SIZE_MAX).
-define(SIZE_MAX, 1024).
-define(DEPTH, 60).
-define(CHARACTERS_MAX, 900).
-define(WIDE_CHARACTERS_MAX, 220). % of four bytes each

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

%% @doc Writes the reason to the log of this node.
-spec report(quorate:id(), quorate:epoch(), term()) -> ok.
report(Id, Epoch, Reason) ->
    logger:warning("quorate: sandbox ~ts, epoch ~b, failed here: ~ts", [Id, Epoch, text(Reason)]).

%% Internals

text(Reason) ->
    Text = io_lib:format("~0tP", [Reason, ?DEPTH], [{chars_limit, ?CHARACTERS_MAX}]),
    unicode:characters_to_binary(string:slice(Text, 0, ?CHARACTERS_MAX)).

fitting(Text) when byte_size(Text) < ?SIZE_MAX - 8 -> Text;
fitting(Text) -> string:slice(Text, 0, ?WIDE_CHARACTERS_MAX).
