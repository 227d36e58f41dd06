%% SPDX-License-Identifier: Apache-2.0
%% A run: faults, then a calm time in which everything must work, then the checks of the histories.
%% This node is on the router, so no cut affects it.
-module(locks_chaos).

-export([build_network/0, main/0]).

-define(WAIT_MS, 120000).
-define(ACHIEVEMENTS,
        [grants, ephemeral_grants, lines, renewals, waits, writes, writes_without_epoch, reads]).

-spec build_network() -> no_return().
build_network() ->
    #{name := Name, hosts := Hosts} = locks_faults:net(),
    {ok, _} = test_net:build(Name, Hosts),
    halt().

-spec main() -> no_return().
main() ->
    Work = os:getenv("CHAOS_WORK"),
    test_cluster:main(Work, fun() -> run(Work, number("SEED"), number("SECS")) end).

number(Name) -> list_to_integer(os:getenv(Name)).

run(Work, Seed, Seconds) ->
    io:format("locks: seed ~b, ~b s; repeat with: make chaos LOCKS=1 SEED=~b SECS=~b~n",
              [Seed, Seconds, Seed, Seconds]),
    _ = rand:seed(exsss, Seed),
    ok = chaos_log:open(Work),
    ok = file:write_file(filename:join(Work, "cookie"), "locks"),
    ok = file:change_mode(filename:join(Work, "cookie"), 8#600),
    Started = locks_faults:start(#{work => Work, seed => Seed,
                                   taken_at => test_sink:now_us() + 600000 * Seconds}),
    Hosts = locks_faults:inject(Started, Seconds),
    ok = await_progress(Work, test_sink:now_us()),
    _ = [throw({failed, io_lib:format("the process of host ~b has ended", [Host])})
         || Host <- locks_faults:ended(Hosts)],
    ok = locks_faults:stop_nodes(Hosts),
    ok = read_all(Work),
    judge(calls(Work), locks_faults:wakes(Hosts)).

calls(Work) ->
    lists:flatmap(fun locks_history:read/1, filelib:wildcard(Work ++ "/plain/history*")).

releases() ->
    [erlang:system_info(otp_release) | ["29" || os:getenv("CHAOS_OTP29") =/= ""]].

%% The nodes of each release must have done everything, and each id must work without faults.
await_progress(Work, RepairedUs) ->
    true = test_cluster:await("progress after the faults", fun() ->
        timer:sleep(500),
        Calls = calls(Work),
        Done = maps:keys(locks_check:counts(Calls)),
        Used = [Id || #{id := Id, result := {ok, _}, sent := Sent} <- Calls, Sent > RepairedUs],
        Wanted = [{library, functions}, {library, writes}
                  | [{Otp, Kind} || Otp <- releases(), Kind <- ?ACHIEVEMENTS]],
        Missing = (Wanted -- Done) ++ ((locks_node:ids() ++ locks_library:ids()) -- Used),
        Missing =:= [] orelse {missing, Missing}
    end, ?WAIT_MS),
    ok.

%% A lost write shows only if somebody reads afterwards.
read_all(Work) ->
    History = locks_history:open(Work ++ "/plain/history"),
    lists:foreach(fun({Id, Member}) ->
        test_cluster:await({read, Id, Member}, fun() ->
            case locks_node:call(History, Member, {Id, read}) of
                {ok, _, _} -> true;
                Other -> Other
            end
        end, ?WAIT_MS)
    end, [{Id, Member} || Id <- [counted | locks_node:ids_with_states()],
                          Member <- locks_faults:members()]).

judge(Calls, Wakes) ->
    {Term, _} = test_cluster:await("a leader", fun() ->
        Leader = locks_faults:leader(),
        Leader =/= none andalso {true, Leader}
    end, ?WAIT_MS),
    io:format("faults: ~0p; the last term is ~b~n", [chaos_log:counts(), Term]),
    Counts = maps:to_list(locks_check:counts(Calls)),
    _ = [io:format("~s: ~0p~n", [Name, [{Kind, N} || {{O, Kind}, N} <- Counts, O =:= Otp]])
         || {Name, Otp} <- [{"library", library} | [{"OTP " ++ R, R} || R <- releases()]]],
    case lists:filter(fun is_promised/1, locks_check:violations(Calls, Wakes)) of
        [] ->
            conclude(length(Calls), locks_check:missed_forgeries(Calls));
        Violations ->
            _ = [io:format("VIOLATION: ~s: ~s: ~0p~n", tuple_to_list(Violation))
                 || Violation <- lists:sublist(Violations, 20)],
            1
    end.

%% Each call for an id that may be evicted looks it up before it joins the queue, and those lookups
%% can end in any order. The simulator checks the order within the queue.
is_promised({overtaken, _, _}) -> os:getenv("EVICT") =/= "1";
is_promised(_) -> true.

conclude(Count, []) ->
    io:format("locks: ok, ~b calls are linearizable, and no promised times overlap~n", [Count]),
    0;
conclude(_, Missed) ->
    throw({failed, io_lib:format("the checks miss these forged faults: ~0p", [Missed])}).
