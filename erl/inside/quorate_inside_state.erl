%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Encodes and decodes the state of an isolated sandbox, and refuses a state that the next
%% virtual machine might be unable to load.
%%
%% The encoded size says little about that: a byte of a string becomes 16 bytes of heap, and a
%% subterm that is shared here is decoded once for each use. Nor does it help that this machine
%% holds the state, since the garbage collector needs several times its size after a load.
-module(quorate_inside_state).

-export([encode/1, encode/2, decode/1, decode_all/1, fits/1]).

%% The address space that a load takes at its peak, for each byte on the heap and each encoded byte.
%% The case `largest_states' of isolation_bench_SUITE tries them with many shapes.
-define(HEAP_COPIES, 6).
-define(ENCODED_COPIES, 3).
-define(ATOM_BYTES, 128).
-define(MIB, 1048576).

-spec encode(term()) -> {ok, binary()} | error.
encode(State) ->
    case encode([State], 1) of
        {ok, [Bytes]} -> {ok, Bytes};
        error -> error
    end.

%% @doc Encodes the parts of one state, of which the sandbox keeps this many forms after a load.
-spec encode([term()], Forms :: pos_integer()) -> {ok, [binary()]} | error.
encode(Parts, Forms) ->
    #{state_max := Max, load_max := LoadMax} = quorate_inside:about(),
    try [quorate_untrusted:encode(Part) || Part <- Parts] of
        Encoded ->
            Size = iolist_size(Encoded),
            case Size =< Max of
                true -> check_cost(Encoded, Parts, Size, Forms, LoadMax);
                false -> error
            end
    catch
        error:system_limit -> error
    end.

%% A state that is above the limit, and has been loaded, must be able to shrink.
check_cost(Encoded, Parts, Size, Forms, LoadMax) ->
    Cost = cost(Parts, Size, Forms),
    case Cost =< LoadMax orelse cost(Parts, Size, 1) =< persistent_term:get(?MODULE, 0) of
        true -> {ok, Encoded};
        false -> refuse(Cost, LoadMax)
    end.

%% @doc Returns whether {@link encode/1} would take a state.
-spec fits(term()) -> boolean().
fits(State) ->
    #{state_max := Max, load_max := LoadMax} = quorate_inside:about(),
    Size = erlang:external_size(State),
    Size =< Max andalso cost([State], Size, 1) =< max(LoadMax, persistent_term:get(?MODULE, 0)).

%% @doc Returns the state with which the sandbox starts.
-spec decode(term()) -> term().
decode(Stored) -> map_get(state, decode_all(#{state => Stored})).

%% @doc As {@link decode/1}, for the parts of a server's value.
-spec decode_all(map()) -> map().
decode_all(Stored) ->
    Size = erlang:external_size(Stored),
    Parts = maps:map(fun(_, Part) -> quorate_untrusted:trust(Part) end, Stored),
    ok = persistent_term:put(?MODULE, cost(maps:values(Parts), Size, 1)),
    Parts.

%% Internals

cost(Parts, Size, Forms) ->
    Forms * ?HEAP_COPIES * words(Parts) * erlang:system_info(wordsize)
        + ?ENCODED_COPIES * Size + ?ATOM_BYTES * erlang:system_info(atom_count).

%% The states in the value of a tree are encoded once more (quorate_tree_value).
words([{'$quorate_tree', _, #{words := Words}}] = Parts) -> Words + erts_debug:flat_size(Parts);
words(Parts) -> erts_debug:flat_size(Parts).

refuse(Cost, Max) ->
    logger:error("quorate: the state is not saved, because loading it could take ~b MiB more than "
                 "the policy allows; keep less, or raise memory", [(Cost - Max) div ?MIB + 1]),
    error.
