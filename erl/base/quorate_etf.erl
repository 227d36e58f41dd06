%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decodes trusted terms. All modules call this in place of `binary_to_term', which can corrupt
%% the heap for a valid term (erlang/otp#11404, in all releases of OTP before August 2026).
%%
%% That function may yield while it builds the term. It prepares for that only if the input has
%% more bytes than its time slice has steps left, but a byte can take two steps, as in a list of
%% empty lists. So the input is padded to twice its size: then either the preparation is made, or
%% the term is finished in time. Terms in messages and tables are decoded without yielding.
-module(quorate_etf).

-export([decode/1, decode/2]).

%% More than the steps of a whole time slice: 4,000 reductions of 128 steps each.
-define(SLICE_STEPS, 524288).

%% @doc As `binary_to_term/1'.
-spec decode(binary()) -> term().
decode(Bytes) -> decode(Bytes, []).

%% @doc As `binary_to_term/2'.
-spec decode(binary(), [safe]) -> term().
decode(Bytes, Options) when byte_size(Bytes) > ?SLICE_STEPS ->
    binary_to_term(Bytes, Options);
decode(Bytes, Options) ->
    Size = byte_size(Bytes),
    Padding = min(Size, ?SLICE_STEPS - Size) + 8,
    %% The first segment has a size, so that the new binary is not one that can grow.
    case binary_to_term(<<Bytes:Size/binary, 0:Padding/unit:8>>, [used | Options]) of
        {Term, Used} when Used =< Size -> Term;
        {_, _} -> error(badarg)
    end.
