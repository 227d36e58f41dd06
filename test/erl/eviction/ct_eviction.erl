%% SPDX-License-Identifier: Apache-2.0
%% Asks the first member of a suite about evictions and backups, and encodes a backup's records.
-module(ct_eviction).
-include_lib("common_test/include/ct.hrl").

-export([block/1, term/1, on_client/2, ask/4, manager/3]).
-export([keep/1, kill/1, await_loaded/2, stalls/1]).

-define(CALL_MS, 60000).

block(Bytes) -> [<<(iolist_size(Bytes)):32>>, Bytes].
term(Term) -> <<131, Raw/binary>> = term_to_binary(Term), block(Raw).

on_client(Fun, Config) ->
    case ?config(client, Config) of
        #{node := Node} when Node =:= node() -> Fun();
        Client -> quorate_ct:call(Client, erlang, apply, [Fun, []], 3 * ?CALL_MS)
    end.

ask(Module, Function, Args, Config) ->
    [#{node := Member} | _] = ?config(members, Config),
    quorate_ct:await(Function, fun() ->
        case on_client(fun() -> rpc:call(Member, Module, Function, Args, ?CALL_MS) end, Config) of
            {error, Why} when Why =:= busy; Why =:= no_quorum; Why =:= timeout;
                              Why =:= store_unavailable -> false;
            Answer -> {true, Answer}
        end
    end, ?CALL_MS).

manager(Function, Options, Config) -> ask(backup_manager, Function, [Options], Config).

keep(Count) -> ["--sleeping-max", integer_to_list(Count)].

kill(Config) -> ok = quorate_ct:kill_member(?config(context, Config), hd(?config(members, Config))).

await_loaded(Most, Config) ->
    true = quorate_ct:await({loaded, Most}, fun() ->
        #{sandboxes := All, sandboxes_evicted := Evicted} =
            ask(quorate, status, [#{consistency => linearizable}], Config),
        All - Evicted =< Most orelse timer:sleep(100)
    end, 60000).

stalls(Config) ->
    #{findings := Findings} = ask(health_checker, perform_health_check, [], Config),
    [Detail || #{name := eviction_stalled, detail := Detail} <- Findings].
