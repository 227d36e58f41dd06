%% SPDX-License-Identifier: Apache-2.0
%% Terms that make `binary_to_term' corrupt the heap, if it yields at the wrong point.
-module(quorate_etf_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {seconds, 60}}].

all() -> [at_each_point_of_a_time_slice, as_binary_to_term].

%% In another virtual machine, since the failure is a crash.
at_each_point_of_a_time_slice(_) ->
    {ok, Peer, _} = peer:start_link(#{connection => standard_io, wait_boot => 30000}),
    ok = peer:call(Peer, code, add_pathsa, [code:get_path()], infinity),
    ?assertEqual(ok, peer:call(Peer, ?MODULE, read_all, [], infinity)),
    peer:stop(Peer).

as_binary_to_term(_) ->
    [begin
         Bytes = term_to_binary(Term, Options),
         ?assertEqual(Term, quorate_etf:decode(Bytes)),
         ?assertEqual(Term, quorate_etf:decode(<<Bytes/binary, "more">>, [safe])),
         ?assertError(badarg, quorate_etf:decode(binary:part(Bytes, 0, byte_size(Bytes) - 1)))
     end || Term <- [[], 256, <<0, 0>>, {self(), make_ref(), fun lists:sort/1}, rota(31),
                     <<0:524270/unit:8>>, <<0:600000/unit:8>>],
            Options <- [[], [compressed]]],
    ?assertError(badarg, quorate_etf:decode(<<>>)),
    ?assertError(badarg, quorate_etf:decode(none)),
    ?assertError(badarg, quorate_etf:decode(<<131, 119, 14, "no such atom 1">>, [safe])).

rota(Days) ->
    #{at => 1798312284904, shifts => lists:duplicate(Days, lists:duplicate(24, []))}.

%% Reads a value of the configuration with each number of reductions that can matter. The damage
%% shows when the heap is used further, and collected.
read_all() ->
    _ = process_flag(min_heap_size, 100000),
    _ = [begin
             true = erlang:yield(),
             true = erlang:bump_reductions(4000 - Left),
             Read = quorate_config_items:term(Bytes),
             _ = lists:seq(1, 100),
             true = erlang:garbage_collect(),
             Term = Read
         end || Days <- [1, 31, 300], Term <- [rota(Days)],
                Bytes <- [quorate_config_items:bytes(Term)], Left <- lists:seq(1, 400)],
    ok.
