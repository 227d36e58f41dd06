%% SPDX-License-Identifier: Apache-2.0
%% A sandbox that takes its node down, and a platform that replaces such nodes.
-module(ct_node_killer).
-include_lib("common_test/include/ct.hrl").

-export([start/2, replace_until/5]).

%% @doc Starts a counter that halts its node as soon as the file exists, and adds a byte to it.
-spec start(file:filename(), map()) -> {ok, pid()}.
start(File, Context) ->
    _ = spawn(fun Wait() ->
                  receive after 100 -> ok end,
                  prim_file:read_file(File) =:= {error, enoent} andalso Wait(),
                  ok = file:write_file(File, "x", [append, raw]),
                  erlang:halt(137, [{flush, false}])
              end),
    ct_counter:start_link(#{}, Context).

%% @doc Starts a new worker for each one that dies, until `IsDone' accepts the status of the
%% sandbox. Returns the workers that run then.
-spec replace_until(fun((term()) -> boolean()), binary(), [map()], map(), ct_cluster:config()) ->
    [map()].
replace_until(IsDone, Id, Workers, Capacity, Config) ->
    [Member | _] = Members = ?config(members, Config),
    Next = quorate_ct:await(a_death, fun() ->
        {ok, #{status := Status}} =
            quorate_ct:ask(?config(client, Config), Member, {quorate, sandbox}, [Id]),
        %% Members learn of a death from the kernel, which may be before `peer' does.
        case [W || #{os_pid := OsPid} = W <- Workers, not quorate_ct:is_os_process(OsPid)] of
            [Dead | _] -> {true, Dead};
            [] -> IsDone(Status) andalso {true, done}
        end
    end, 120000),
    case Next of
        done ->
            Workers;
        Dead ->
            Name = lists:concat([w, erlang:unique_integer([positive])]),
            New = quorate_ct:node(?config(context, Config), Name),
            _ = catch quorate_ct:attach(New, Members, Capacity), % it may die at once
            replace_until(IsDone, Id, [New | Workers -- [Dead]], Capacity, Config)
    end.
