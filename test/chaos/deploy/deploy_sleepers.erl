%% SPDX-License-Identifier: Apache-2.0
%% Sleeping sandboxes that make a cluster large. They are imported as from a backup, which is far
%% quicker than running them. Each has a state of its own. This module runs in a pod.
-module(deploy_sleepers).

-export([fill/2, count_lost/2, start_link/1]).

-define(CALLERS_MAX, 512).
-define(BYTES_AT_ONCE, 8000000).
-define(CALL_MS, 60000).

-spec fill(non_neg_integer(), pos_integer()) -> ok.
fill(0, _) ->
    ok;
fill(Count, Size) ->
    [Before, After] = binary:split(template(), id(0)),
    0 = count_failing(Count, Size, fun(N) ->
        <<Kind, _:64, Rest/binary>> = Record = iolist_to_binary([Before, id(N), After]),
        {ok, Birth} = backups(import, #{run => 0, record => Record}, []),
        Born = <<Kind, Birth:64, Rest/binary>>,
        ok =:= backups(import_state, #{run => 0, record => Born}, [state(N, Size)])
    end),
    ok.

%% Reads every state from a majority of its replicas.
-spec count_lost(non_neg_integer(), pos_integer()) -> non_neg_integer().
count_lost(Count, Size) ->
    count_failing(Count, Size, fun(N) ->
        case repeat(fun() -> quorate:recover_state(id(N), ?CALL_MS) end) of
            {ok, State, _} -> State =:= state(N, Size);
            {error, _} -> false
        end
    end).

-spec start_link(map()) -> {ok, pid()}.
start_link(_) ->
    gen_event:start_link().

%% Internals

%% Not in the order of their creation.
id(N) -> <<"sleeper/", (integer_to_binary(100000000 + N * 61803399 rem 100000000))/binary>>.

state(N, Size) -> binary:copy(<<N:128>>, (Size + 15) div 16).

%% Returns the record of a sleeping sandbox.
template() ->
    {ok, _} = quorate:ensure_sandbox(id(0), {?MODULE, start_link, []},
                                     #{checkpoint => manual, timeout => ?CALL_MS}),
    ok = quorate:sleep(id(0)),
    true = test_cluster:await("a sandbox to sleep", fun() ->
        [sleeping] =:= [Status || {ok, #{status := Status}} <- [quorate:sandbox(id(0))]]
    end, ?CALL_MS),
    {ok, <<Size:32, Record:Size/binary, _/binary>>} =
        backups(list_sandboxes, #{'after' => <<"sleeper/">>}, []),
    Record.

backups(Function, Options, Args) ->
    repeat(fun() ->
        quorate_call:at(hd(quorate_node_table:members()), backup_manager, Function,
                        [Options#{timeout => ?CALL_MS} | Args], ?CALL_MS)
    end).

%% An election may interrupt a call.
repeat(Call) -> repeat(Call, 20).

repeat(Call, Left) ->
    case Call() of
        {error, Reason} when Left > 0, Reason =:= no_quorum orelse Reason =:= busy ->
            ok = timer:sleep(500),
            repeat(Call, Left - 1);
        Result ->
            Result
    end.

count_failing(Count, Size, Check) ->
    Callers = min(?CALLERS_MAX, 1 + ?BYTES_AT_ONCE div Size),
    Runs = [erpc:send_request(node(), fun() ->
                length([N || N <- lists:seq(First, Count, Callers), not Check(N)])
            end) || First <- lists:seq(1, min(Count, Callers))],
    lists:sum([erpc:receive_response(Run) || Run <- Runs]).
